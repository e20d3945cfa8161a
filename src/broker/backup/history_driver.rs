//! Finds the points that something else has deleted, such as a lifecycle rule. The brokers go on
//! writing, so the newest point alone would show nothing.
//!
//! Points have consecutive numbers, and each says whether the oldest went before their time. An
//! operator's expiry looks the same, so it leaves an object that tells the two apart. Only the
//! check reads that object: no deletion depends on it.
//!
//! The loss of the oldest points is a problem: the history is shorter than configured, and an expiry
//! that deletes nothing more acknowledges it. A gap between points is only a note, as the points
//! around it are intact, and only their deletion would close it.
//!
//! If all points go while no broker runs, only a marker outside their prefix shows that there were
//! any. No deletion depends on it either. The metadata cannot show it, as points are active before
//! the first is written. A local file would miss an expiry while its broker is down.

use std::ops::RangeInclusive;

use super::{Bucket, Service};
use crate::{log::gate::Reason, net::bucket::StoreError};

const EXPIRED: &str = "vltava/expired";
/// Exists from a cluster's first point until `backup expire --all`, and has the cluster's id.
const MARKER: &str = "vltava/has-points";
/// A lifecycle rule would delete a marker that is written only once.
const MARK_EVERY_MS: i64 = 3_600_000;
/// So many gaps are named.
const GAPS_MAX: usize = 5;

/// The last `backup expire --execute`.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Expired {
    pub(super) before: u64,
    /// No point was left, so the numbers may begin again at 1.
    pub(super) is_all: bool,
}

impl Expired {
    fn parse(content: &[u8]) -> Option<Self> {
        let (before, is_all) = str::from_utf8(content).ok()?.trim_end().split_once(' ')?;
        Some(Self { before: before.parse().ok()?, is_all: is_all.parse().ok()? })
    }

    fn content(self) -> String {
        format!("{} {}\n", self.before, self.is_all)
    }

    /// The point before which all were deleted on purpose, or 0.
    fn boundary(self, newest: u64) -> u64 {
        if self.before <= newest { self.before } else { u64::from(self.is_all) }
    }
}

/// The points that should still be kept, and are not in the bucket.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Losses {
    /// The oldest point that is left, if earlier ones are lost.
    first_left: Option<u64>,
    /// Between the points that are left.
    gaps: Vec<RangeInclusive<u64>>,
}

impl Losses {
    /// `numbers` are listed, and the newest point says that they begin at `oldest`, and that those
    /// before `shortened` went early.
    fn find(numbers: &[u64], oldest: u64, shortened: u64, expired: Expired) -> Self {
        let kept = &numbers[numbers.partition_point(|number| *number < oldest)..];
        let Some((&first, &last)) = kept.first().zip(kept.last()) else { return Self::default() };
        let boundary = expired.boundary(last);

        let is_shortened = first > oldest.max(boundary).max(1) || shortened > boundary;
        let between = kept.windows(2).map(|pair| (pair[0] + 1).max(boundary)..=pair[1] - 1);
        Self {
            first_left: is_shortened.then_some(first),
            gaps: between.filter(|gap| !gap.is_empty()).collect(),
        }
    }

    pub(super) fn problem(&self) -> Option<String> {
        let number = self.first_left?;
        let lost = match number {
            1 => "all earlier restore points".to_owned(),
            _ => format!("restore points from before number {number}"),
        };
        Some(format!(
            "{lost} were deleted before their time: check the bucket's lifecycle rules. To \
             acknowledge that, run `vltava backup expire --before {number} --execute`, which keeps \
             the remaining points"
        ))
    }

    pub(super) fn note(&self) -> Option<String> {
        let name = |gap: &RangeInclusive<u64>| match gap.start() == gap.end() {
            true => gap.start().to_string(),
            false => format!("{} to {}", gap.start(), gap.end()),
        };
        let mut named: Vec<_> = self.gaps.iter().take(GAPS_MAX).map(name).collect();
        let more = self.gaps.len() - named.len();
        named.extend((more > 0).then(|| format!("and {more} more ranges")));

        (!named.is_empty()).then(|| {
            format!(
                "these restore points were deleted before their time: {}. The others do not \
                 depend on them. Check who can delete objects in the bucket",
                named.join(", ")
            )
        })
    }
}

fn marker_of(cluster_id: &str) -> String {
    format!("{cluster_id}\n")
}

impl Service {
    /// Writes the marker after a point, if that `has_no_parent` or the marker is old.
    pub(super) async fn mark_points(&self, has_no_parent: bool) {
        let now = self.now().mono;
        let marked_at = self.memory.lock().marked_at;
        if has_no_parent || marked_at.is_none_or(|at| at.after_ms(MARK_EVERY_MS) <= now) {
            // After a failure the next point tries again.
            let put = self.tier.store.put(MARKER, marker_of(self.tier.cluster_id()).into()).await;
            self.memory.lock().marked_at = put.is_ok().then_some(now);
        }
    }
}

impl Bucket<'_> {
    async fn is_marked(self) -> Result<bool, StoreError> {
        match self.0.store.get(MARKER, None).await {
            Ok(content) => Ok(content == marker_of(self.0.cluster_id())),
            Err(StoreError::Missing(_) | StoreError::Corrupt(..)) => Ok(false),
            Err(StoreError::Archived(..)) => Ok(true),
            Err(failed @ StoreError::Failed(..)) => Err(failed),
        }
    }

    pub(super) async fn delete_marker(self) -> Result<(), StoreError> {
        let reason = Reason::PointsExpired { oldest: u64::MAX };
        self.0.delete_objects("backup", &[MARKER.to_owned()], reason).await
    }

    /// For a writer that has found no point: whether there were any. If so, the last expiry is
    /// forgotten, as it would excuse the loss once the numbers begin again. A failure must fail the
    /// round: after the first point, the marker proves nothing.
    pub(super) async fn note_total_loss(self) -> Result<bool, StoreError> {
        let is_lost = self.is_marked().await?;
        if is_lost {
            self.put_expired(Expired::default()).await?;
        }
        Ok(is_lost)
    }

    /// What is lost, for a broker that knows no point.
    pub(super) async fn problem_without_point(self) -> Result<Option<String>, StoreError> {
        // In this order: the marker is written after the first point.
        if self.is_marked().await? && self.numbers().await?.is_empty() {
            let problem = "all restore points were deleted before their time: check the bucket's \
                           lifecycle rules, and run `vltava backup now`";
            return Ok(Some(problem.to_owned()));
        }
        Ok(Box::pin(self.lost_history()).await?.problem())
    }

    pub(super) async fn put_expired(self, expired: Expired) -> Result<(), StoreError> {
        self.0.store.put(EXPIRED, expired.content().into()).await
    }

    pub(super) async fn lost_history(self) -> Result<Losses, StoreError> {
        // In this order: whatever allows a deletion is written before it.
        let numbers = self.numbers().await?;
        let Some(newest) = self.newest().await?.point else { return Ok(Losses::default()) };
        let expired = match self.0.store.get(EXPIRED, None).await {
            Ok(content) => Expired::parse(&content).unwrap_or_default(),
            Err(failed) if failed.is_request_failure() => return Err(failed),
            Err(_) => Expired::default(),
        };

        let shortened = newest.body.shortened.map_or(0, |shortened| shortened.before);
        Ok(Losses::find(&numbers, newest.header.oldest, shortened, expired))
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::pb::backup::{Point, Shortened};

    const fn before(before: u64) -> Expired {
        Expired { before, is_all: false }
    }

    #[test]
    fn only_retention_and_operators_may_delete_points() {
        let none = Losses::default();
        let from = |number| Losses { first_left: Some(number), gaps: Vec::new() };

        assert_eq!(Losses::find(&[2, 5, 6], 5, 0, before(0)), none, "during a sweep");
        assert_eq!(Losses::find(&[5, 7, 8], 5, 0, before(7)), none, "during an expiry");
        for (oldest, shortened) in [(5, 0), (7, 7)] {
            assert_eq!(Losses::find(&[7, 8], oldest, shortened, before(6)), from(7));
            assert_eq!(Losses::find(&[7, 8], oldest, shortened, before(7)), none);
        }

        assert_eq!(Losses::find(&[1], 1, 1, before(9)), from(1));
        assert_eq!(Losses::find(&[1], 1, 1, Expired { before: 9, is_all: true }), none);
    }

    #[test]
    fn no_advice_deletes_an_intact_point() {
        let numbers = [5, 7, 8, 12];
        let gaps = Losses::find(&numbers, 5, 0, before(0));
        assert_eq!(gaps.problem(), None);
        assert!(gaps.note().unwrap().contains("their time: 6, 9 to 11. "));

        let both = Losses::find(&numbers, 3, 0, before(0));
        assert!(both.problem().unwrap().contains("--before 5 "));
        assert_eq!(both.note(), gaps.note());
    }

    #[test]
    fn the_samples_of_format_13_are_read() {
        let sample = include_str!("../../../tests/golden/format-13.expired");
        let expired = Expired::parse(sample.as_bytes()).unwrap();
        assert_eq!((expired.before, expired.is_all), (851, true));
        assert_eq!(expired.content(), sample);

        let sample = include_str!("../../../tests/golden/format-13.has-points");
        assert_eq!(marker_of("hwEq1gZIRtirTVlTszZV0Q"), sample);

        // The body of a point, without its checksum or encryption.
        let sample = include_bytes!("../../../tests/golden/format-13.point");
        let point = Point::decode(&sample[..]).unwrap();
        assert_eq!(point.shortened, Some(Shortened { before: 851, until_ms: 259_200_000 }));
        let links = &point.partitions[0].chain.as_ref().unwrap().links;
        let key_ids: Vec<_> = links.iter().map(|link| link.key_id).collect();
        assert_eq!(key_ids, [None, Some(0x1234_5678), Some(0)]);
    }
}
