//! Finds what another cluster wrote while it had the bucket, before this one took it back.

use std::collections::BTreeMap;

use super::{Plan, Problem, Risk, choice::Chosen};
use crate::{
    backup::Bucket,
    metadata::tiers::{Head, Key},
    net::bucket::StoreError,
    tier::{Tier, names::WriterTag, owner_driver::Owner, ownership::Token},
};

/// The one of `owners` that has written the list `name`.
pub(crate) fn writer_of<'a>(name: &str, owners: &'a [Owner]) -> Option<&'a Owner> {
    let tag = WriterTag::of_list(name)?;
    owners.iter().rfind(|owner| WriterTag::of_lineage(Token::parse(&owner.token).lineage) == tag)
}

/// Whether one of the points `earlier` than that of the timeline `chosen` has the timeline `newest`.
/// A restore begins a new timeline, so only a claim returns to an old one.
async fn interrupts<E>(
    (chosen, newest): (u64, u64),
    mut earlier: &[u64],
    timeline_of: impl AsyncFn(u64) -> Result<u64, E>,
) -> Result<bool, E> {
    if chosen == newest {
        return Ok(false);
    }
    // Every other timeline descends from the first, whose points may have expired.
    if newest == 0 {
        return Ok(true);
    }

    // Each read is of a whole point, so a binary search skips the run of each timeline.
    while let Some(last) = earlier.last() {
        let timeline = timeline_of(*last).await?;
        if timeline == newest {
            return Ok(true);
        }
        let (mut low, mut high) = (0, earlier.len() - 1);
        while low < high {
            let middle = low.midpoint(high);
            match timeline_of(earlier[middle]).await? {
                found if found == newest => return Ok(true),
                found if found == timeline => high = middle,
                _ => low = middle + 1,
            }
        }
        earlier = &earlier[..low];
    }
    Ok(false)
}

/// The problem with a point that the other cluster has written.
pub(super) async fn check_point(tier: &Tier, chosen: &Chosen) -> Option<Problem> {
    let Chosen { point, newest, earlier, .. } = chosen;
    let timeline_of = async |number| Bucket(tier).point(number).await.map(|p| p.body.timeline);
    let found = interrupts((point.body.timeline, newest.body.timeline), earlier, timeline_of).await;

    let number = point.header.number;
    let text = match found {
        Ok(true) => format!(
            "point {number} was written by another cluster while that had the bucket, and has its \
             records. Choose a point from before it took the bucket, or after `vltava bucket claim`"
        ),
        // An earlier point that has expired or is corrupt must not stop a restore.
        Ok(false) | Err(StoreError::Missing(_) | StoreError::Corrupt(..)) => return None,
        Err(why) => format!("cannot check whether another cluster wrote point {number}: {why}"),
    };
    Some(Risk::OtherCluster.problem(text))
}

impl Plan {
    /// The root of each partition.
    pub(super) fn roots(&self) -> BTreeMap<Key, String> {
        self.keyed_heads().map(|(_, key, head)| (key, head.root.clone())).collect()
    }

    /// For a plan without points, whose metadata has the roots `known`. That metadata has all
    /// uploads from before its claim, so a newer one of an earlier owner is not its own.
    pub(super) async fn check_uploads(
        &mut self,
        tier: &Tier,
        known: &BTreeMap<Key, String>,
    ) -> Result<(), StoreError> {
        let owners = tier.owners().await?;
        let is_own = |owner: &Owner| Token::parse(&owner.token).lineage == self.backup.lineage;
        let earlier = &owners[..owners.iter().position(is_own).unwrap_or(0)];

        let problem = |(name, key, head): (String, Key, &Head)| {
            known.get(&key).filter(|root| **root != head.root)?;
            let id = &writer_of(&head.root, earlier)?.cluster_id;
            Some(Risk::OtherCluster.problem(format!(
                "{name} would get the records that cluster {id} uploaded before the bucket was \
                 claimed. If the claiming cluster still runs, run `vltava bucket clean --execute \
                 --discard-records` there"
            )))
        };
        let problems: Vec<_> = self.keyed_heads().filter_map(problem).collect();
        self.problems.extend(problems);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    /// The points that are another cluster's, given the timeline of each.
    fn foreign(timelines: &[u64]) -> Vec<usize> {
        let numbers: Vec<u64> = (0..).take(timelines.len()).collect();
        let timeline_of = async |n| Ok::<_, ()>(timelines[usize::try_from(n).unwrap()]);
        let is_foreign = |at: &usize| {
            let pair = (timelines[*at], *timelines.last().unwrap());
            interrupts(pair, &numbers[..*at], timeline_of).now_or_never() == Some(Ok(true))
        };
        (0..timelines.len()).filter(is_foreign).collect()
    }

    #[test]
    fn only_points_between_those_of_the_newest_timeline_are_foreign() {
        assert_eq!(foreign(&[0, 0, 7, 7, 9]), [0; 0]);
        assert_eq!(foreign(&[7, 7, 0]), [0, 1]);
        assert_eq!(foreign(&[0, 0, 0, 0, 0, 7, 9, 9, 9, 7]), [6, 7, 8]);
        assert_eq!(foreign(&[0, 7, 8, 8, 8, 8, 9, 9, 7]), [2, 3, 4, 5, 6, 7]);
    }
}
