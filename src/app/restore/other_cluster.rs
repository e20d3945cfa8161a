//! Finds what another cluster wrote while it had the bucket, before this one took it back.

use std::collections::BTreeMap;

use vltava_client::partial::Gap;

use super::{
    Plan, Problem, Risk,
    choice::Chosen,
    plan::{head_of, id_of},
};
use crate::{
    backup::{Bucket, point::Point},
    metadata::tiers::{Head, Key},
    net::bucket::StoreError,
    recover::{newest_roots, writer_of},
    tier::{Tier, owner_driver::Owner, ownership::Token},
    tools::output,
};

/// More than a cluster writes between the loss of its bucket and its next check.
const LATE_POINTS_MAX: usize = 4;

/// Whether one of the points `earlier` than that of the timeline `chosen` has the timeline `newest`.
/// A restore from points begins a new timeline, and a claim returns to an old one.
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

fn position_of(lineage: &str, owners: &[Owner]) -> Option<usize> {
    owners.iter().position(|owner| Token::parse(&owner.token).lineage == lineage)
}

fn writer_position(point: &Point, owners: &[Owner]) -> Option<usize> {
    position_of(&point.body.metadata.as_ref()?.lineage, owners)
}

/// The point of a later owner that comes just before `newest`. A cluster notices only after some
/// seconds that it has lost the bucket, and can write a point meanwhile.
async fn overtaken(
    tier: &Tier,
    chosen: &Chosen,
    owners: &[Owner],
) -> Result<Option<Point>, StoreError> {
    let writer = writer_position(&chosen.newest, owners);
    if writer.is_none_or(|at| at + 1 == owners.len()) {
        return Ok(None);
    }

    for number in chosen.before(&chosen.newest).iter().rev().take(LATE_POINTS_MAX) {
        let point = Bucket(tier).point(*number).await?;
        if writer_position(&point, owners) > writer {
            return Ok(Some(point));
        }
    }
    Ok(None)
}

/// Whether a point may have another cluster's records.
enum Verdict {
    Own,
    /// With the fix.
    Foreign(String),
    /// With the reason.
    Unknown(String),
}

/// Judges the point `number` of a restored cluster, which is `owners[writer]` and has written the
/// newest readable point too. Only a point of a later owner would show which history continues.
fn judge_by_owners(number: u64, writer: usize, owners: &[Owner]) -> Verdict {
    let (earlier, later) = owners.split_at(writer);
    let Some((writer, later)) = later.split_first() else { return Verdict::Own };
    let lineage = Token::parse(&writer.token).lineage;
    let later = later.iter().filter(|owner| Token::parse(&owner.token).lineage != lineage);
    let mut ids = later.map(|owner| &owner.cluster_id);

    let has_returned =
        |id: &&String| **id != writer.cluster_id && earlier.iter().any(|o| o.cluster_id == **id);
    if let Some(id) = ids.clone().find(has_returned) {
        return Verdict::Foreign(format!(
            "point {number} was written by cluster {}, from which cluster {id} has taken the \
             bucket back. Choose a point from before the former took the bucket",
            writer.cluster_id
        ));
    }
    ids.next().map_or(Verdict::Own, |id| {
        Verdict::Unknown(format!(
            "a restored cluster wrote it, and cluster {id} took the bucket later, but has no \
             readable point. That is harmless after an unfinished restore. After `vltava bucket \
             claim`, choose a point from before the restored cluster's"
        ))
    })
}

async fn judge(tier: &Tier, chosen: &Chosen) -> Result<Verdict, StoreError> {
    let Chosen { point, newest, .. } = chosen;
    let number = point.header.number;
    let owners = tier.owners().await?;
    let overtaken = overtaken(tier, chosen, &owners).await?;
    let own = overtaken.as_ref().unwrap_or(newest);
    if number > own.header.number {
        return Ok(Verdict::Foreign(format!(
            "point {number} was written by a cluster that had just lost the bucket. Pass --point \
             {} for the newest point of the cluster that took it",
            own.header.number
        )));
    }

    let timeline_of = async |number| Bucket(tier).point(number).await.map(|p| p.body.timeline);
    let timeline = point.body.timeline;
    if interrupts((timeline, own.body.timeline), chosen.before(point), timeline_of).await? {
        return Ok(Verdict::Foreign(format!(
            "point {number} is not in the history of the newest point, so it may have the records \
             of another cluster that had the bucket then. Choose a point from before that cluster \
             took the bucket, or from after `vltava bucket claim`"
        )));
    }

    let is_restored = timeline != 0 && timeline == own.body.timeline;
    let writer = writer_position(own, &owners).filter(|_| is_restored);
    Ok(writer.map_or(Verdict::Own, |writer| judge_by_owners(number, writer, &owners)))
}

/// The problem with a point that the other cluster has written. Warns if that is unknown.
pub(super) async fn check_point(tier: &Tier, chosen: &Chosen) -> Option<Problem> {
    let subject = format!("whether another cluster wrote point {}", chosen.point.header.number);
    let verdict = judge(tier, chosen).await.unwrap_or_else(|why| match why {
        // An earlier point that has expired or is corrupt must not stop a restore.
        StoreError::Missing(_) | StoreError::Corrupt(..) => Verdict::Unknown(why.to_string()),
        _ => Verdict::Foreign(format!("cannot check {subject}: {why}")),
    });

    match verdict {
        Verdict::Own => None,
        Verdict::Foreign(text) => Some(Risk::OtherCluster.problem(text)),
        Verdict::Unknown(why) => {
            output::warn([Gap::OutOfReach(format!("{subject} could not be checked: {why}"))]);
            None
        }
    }
}

impl Plan {
    /// The root of each partition in the metadata; empty if it has none.
    pub(super) fn known_roots(&self) -> BTreeMap<Key, String> {
        let mut roots = BTreeMap::new();
        for topic in self.backup.topics.iter().chain(&self.backup.deleted) {
            for partition in 0..topic.partitions {
                let root = head_of(topic, partition).map(|head| head.root.clone());
                roots.insert((id_of(topic), partition), root.unwrap_or_default());
            }
        }
        roots
    }

    /// For a plan without points, whose metadata has the roots `known`. That metadata has all
    /// uploads from before its claim, so a newer one of an earlier owner is not its own. `lists`
    /// are the bucket's.
    pub(super) async fn check_uploads(
        &mut self,
        tier: &Tier,
        lists: &[String],
        known: &BTreeMap<Key, String>,
    ) -> Result<(), StoreError> {
        let owners = tier.owners().await?;
        let earlier = &owners[..position_of(&self.backup.lineage, &owners).unwrap_or(0)];
        let newest = newest_roots(lists);

        let problem = |(name, key, head): (String, Key, &Head)| {
            // The plan's root is another than the newest if it was rebuilt.
            let (known, newest) = (known.get(&key)?, newest.get(&key)?);
            let is_new = head.has_segments() && head.root != *known && newest != known;
            let id = &writer_of(newest, earlier).filter(|_| is_new)?.cluster_id;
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
    fn a_cluster_that_took_the_bucket_back_is_found_behind_later_owners() {
        let verdict = |ids: &[&str]| {
            let owner = |(generation, id): (u64, &&str)| Owner {
                generation,
                cluster_id: (*id).to_owned(),
                token: format!("lineage{generation}"),
            };
            judge_by_owners(5, 1, &(1..).zip(ids).map(owner).collect::<Vec<_>>())
        };

        assert!(matches!(verdict(&["a", "b"]), Verdict::Own));
        assert!(matches!(verdict(&["a", "b", "a"]), Verdict::Foreign(_)));
        assert!(matches!(verdict(&["a", "b", "a", "c"]), Verdict::Foreign(_)));
        assert!(matches!(verdict(&["a", "b", "c"]), Verdict::Unknown(_)));
        assert!(matches!(verdict(&["a", "a", "a"]), Verdict::Unknown(_)));
    }

    #[test]
    fn only_points_between_those_of_the_newest_timeline_are_foreign() {
        assert_eq!(foreign(&[0, 0, 7, 7, 9]), [0; 0]);
        assert_eq!(foreign(&[7, 7, 0]), [0, 1]);
        assert_eq!(foreign(&[0, 0, 0, 0, 0, 7, 9, 9, 9, 7]), [6, 7, 8]);
        assert_eq!(foreign(&[0, 7, 8, 8, 8, 8, 9, 9, 7]), [2, 3, 4, 5, 6, 7]);
    }
}
