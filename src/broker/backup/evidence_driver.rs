//! What a command reads of the bucket before it vouches for anything. A broker's memory of the newest
//! point is enough for the next round, but not for an all-clear.

use std::{collections::BTreeSet, ops::Range};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, future::BoxFuture, stream};

use super::{
    Bucket, LoadError, Loader, Service, Sink,
    check_driver::Findings,
    names,
    point::{self, Point},
    status::name_in,
};
use crate::{
    base::Offset,
    metadata::backup::Backups,
    net::bucket::StoreError,
    pb::backup::Partition,
    record::batch::{BATCH_BODY_AT, BatchHeader},
    tier::{backup_driver::ReadError, hold::Kept, list::Summarized as _, names::PartitionPrefix},
};

/// Partitions that are looked at together.
const CONCURRENCY: usize = 16;
/// So many partitions or topics are named.
const LINES_MAX: usize = 10;

/// For a loader that only checks.
#[derive(Debug)]
pub struct Discard;

impl Sink for Discard {
    fn take(&mut self, _: Bytes, _: Range<Offset>) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }
}

impl Bucket<'_> {
    /// What the tiered segments of `point` lack, by a listing, or with `reads` by their content.
    /// Unlike a chain, no round uploads them again.
    pub(super) async fn tier_defects(
        self,
        point: &Point,
        reads: bool,
    ) -> Result<Vec<StoreError>, StoreError> {
        let entries = &point.body.partitions;
        let defects = |at: usize| async move {
            let entry = &Partition { chain: None, next: None, ..entries[at].clone() };
            if !reads {
                return self.audit_tier(entry).await;
            }
            let loader = Loader { tier: self.0, entry, from: entry.start, skips_defects: true };
            match loader.run(&mut Discard).await {
                Ok(loaded) => Ok(loaded.skipped),
                Err(LoadError::Defect(defect)) => Ok(vec![defect]),
                Err(LoadError::Failed(why)) => Err(StoreError::Failed(self.0.store.url(""), why)),
            }
        };
        let tiered: Vec<_> = (0..entries.len()).filter(|at| entries[*at].head.is_some()).collect();
        stream::iter(tiered).map(defects).buffered(CONCURRENCY).try_concat().await
    }

    /// The points from `oldest` on that this broker has no key for. A key that was removed too early
    /// is that of the oldest, so the others are read only then.
    async fn key_problem(self, oldest: u64) -> Result<Option<String>, StoreError> {
        let mut numbers = self.numbers().await?;
        numbers.retain(|number| *number >= oldest);
        let Some(&first) = numbers.first() else { return Ok(None) };
        let Err(ReadError::Key(why) | ReadError::WrongKey(why)) = self.hashed_header(first).await
        else {
            return Ok(None);
        };

        let count = self.headers(&numbers).await.iter().filter(|header| header.is_err()).count();
        Ok(Some(format!(
            "{count} of {} restore points cannot be read: {why}. To give them up, see `vltava \
             restore list` and `vltava backup expire`",
            numbers.len()
        )))
    }

    /// The offsets of the oldest batch or tiered segment of `entry`, if its log start is within that.
    async fn straddling(self, entry: &Partition) -> Result<Option<(Offset, Offset)>, StoreError> {
        if entry.start == 0 || entry.start == point::end(entry) {
            return Ok(None);
        }

        let first = if let Some(head) = entry.head.as_ref().filter(|head| head.has_segments()) {
            let prefix = PartitionPrefix::of(point::key_of(entry), head);
            let segments = self.0.segments_of(&prefix, head, entry.start).await?;
            segments.first().map(|segment| (segment.base, segment.sum().end))
        } else if let Some(link) = entry.chain.as_ref().and_then(|chain| chain.links.first()) {
            let Some(piece) = self.pieces_of(*link).await?.into_iter().next() else {
                return Ok(None);
            };
            let range = piece.position..piece.position.saturating_add(BATCH_BODY_AT as u64);
            let header =
                self.0.store.get(&names::object(names::object_of(&piece)), Some(range)).await?;
            BatchHeader::read(&header).ok().map(|header| (header.base_offset, header.next_offset()))
        } else {
            None
        };
        Ok(first.filter(|(base, _)| *base < entry.start))
    }
}

impl Service {
    /// The points that the bucket has lost, and what it lacks of the newest. The objects of that
    /// one are listed, and the oldest of all points probed.
    pub(super) async fn examine(&self) -> Result<Findings, StoreError> {
        if self.check_enabled(&self.host.image()).is_err() {
            return Ok(Findings::default());
        }
        let bucket = Bucket(&self.tier);
        let Some(known) = self.newest() else {
            let problems = Vec::from_iter(bucket.problem_without_point().await?);
            return Ok(Findings { problems, notes: Vec::new() });
        };
        let number = known.header.number;

        let mut defects = match bucket.point(number).await {
            Err(failed) if failed.is_request_failure() => return Err(failed),
            unreadable => Vec::from_iter(unreadable.err()),
        };
        let sizes = bucket.data_sizes().await?;
        let of_chains = bucket.audit_listed(&known.body.partitions, &sizes, false).await?;
        defects.extend(of_chains.into_values().flatten());
        defects.extend(bucket.tier_defects(&known, false).await?);

        // A sweep may have taken what only that point named.
        let has_expired = self.newest().is_some_and(|newest| newest.header.oldest > number);
        let line = |defect| {
            format!("restore point {number} cannot be restored: {defect}. Run `vltava backup now`")
        };
        let mut problems = Vec::from_iter(defects.first().filter(|_| !has_expired).map(line));

        // Points can be kept longer than records, so the newest may name no old object.
        let probed = match bucket.probe_oldest(&sizes).await {
            Ok(()) => self.tier.probe_object(&names::point(known.header.oldest)).await,
            failed => failed,
        };
        problems.extend(probed.err().map(|why| {
            format!(
                "not all restore points can be restored: {why}. For a new point that needs no \
                 archived object, run `vltava backup now --verify`"
            )
        }));

        problems.extend(Box::pin(bucket.key_problem(known.header.oldest)).await?);

        let losses = Box::pin(bucket.lost_history()).await?;
        problems.extend(losses.problem());
        Ok(Findings { problems, notes: Vec::from_iter(losses.note()) })
    }

    /// Whether kept points may name tiered objects that this cluster's metadata does not know, as
    /// after a restore, a claim or a recovery.
    pub(super) fn has_foreign_points(&self, oldest: u64) -> bool {
        self.newest().is_some_and(|newest| {
            !newest.is_continued_by(&self.host.image()) || oldest < newest.body.own_from
        })
    }

    /// The same by the bucket as it is now. If so, the tier holds everything from now on.
    ///
    /// # Errors
    /// A request failed.
    pub(crate) async fn hold_for_foreign_points(&self) -> Result<bool, StoreError> {
        if Backups::of(self.host.image().tiers()).state().is_none() {
            return Ok(false);
        }
        let known = self.refresh().await?;
        let Some(oldest) = Bucket(&self.tier).numbers().await?.first().copied() else {
            return Ok(false);
        };

        let is_held =
            known.point.is_none_or(|p| self.has_foreign_points(oldest.max(p.header.oldest)));
        if is_held {
            self.set_kept(Kept::Unknown);
        }
        Ok(is_held)
    }

    /// A line for each topic with tiered segments that no head names, as a restore leaves them.
    async fn unknown_segments(&self) -> Result<Vec<String>, StoreError> {
        let mut keys = Vec::from_iter(self.tier.listed_partitions().await?);
        let image = self.host.image();
        keys.retain(|key| !image.tiers().heads().contains_key(key));
        keys.dedup_by_key(|key| key.0);

        let mut lines = Vec::new();
        for key in keys {
            let topic = self.tier.newest_root(key).await?.folder;
            let fix = match image.topics().by_id(key.0) {
                Some(_) => "see `vltava doctor`",
                None => "run `vltava bucket clean` after `vltava backup expire`",
            };
            lines.push(format!(
                "the bucket has tiered segments of topic {topic}, which this cluster does not \
                 serve: {fix}"
            ));
        }
        Ok(lines)
    }

    /// Notes on what the store itself keeps of erased objects. Its lifecycle rules cannot be read.
    pub(super) async fn version_notes(&self) -> Vec<String> {
        match self.tier.examine_store().await {
            Ok(notes) => notes.iter().map(|note| format!("note: {note}")).collect(),
            Err(why) => vec![format!("note: the bucket may keep noncurrent versions: {why}")],
        }
    }

    /// The deleted records that stay in the bucket even if only `point` is kept.
    pub(super) async fn unerased(&self, point: &Point) -> Result<Vec<String>, StoreError> {
        let entries = &point.body.partitions;
        let line = |at: usize| async move {
            let entry = &entries[at];
            let found = Bucket(&self.tier).straddling(entry).await?;
            Ok::<_, StoreError>(found.map(|(base, end)| {
                format!(
                    "offsets {base} to {} of {} share a batch or a tiered segment with later \
                     records: delete the records before offset {end}, and run this again",
                    entry.start - 1,
                    name_in(point, entry)
                )
            }))
        };
        let lines = stream::iter(0..entries.len()).map(line).buffered(CONCURRENCY);
        let mut lines: Vec<_> =
            lines.try_collect::<Vec<_>>().await?.into_iter().flatten().collect();

        let image = self.host.image();
        let heads = image.tiers().heads();
        if heads.values().any(|head| head.is_backup) {
            let old = "the backup from before the points stays until `vltava bucket clean \
                       --execute` and file.delete.delay.ms";
            lines.insert(0, old.to_owned());
        }
        let gone = heads.iter().filter(|(key, _)| image.topics().by_id(key.0).is_none());
        let gone: BTreeSet<_> = gone.map(|(_, head)| head.folder.clone()).collect();
        lines.extend(gone.iter().map(|topic| {
            format!(
                "the tiered segments of the deleted topic {topic} stay while it can be undeleted, \
                 for vltava.remote.storage.delete.grace.ms, and while an earlier point is kept"
            )
        }));

        lines.extend(self.unknown_segments().await?);

        let more = lines.len().saturating_sub(LINES_MAX);
        lines.truncate(LINES_MAX);
        lines.extend((more > 0).then(|| format!("the same of {more} more partitions or topics")));
        Ok(lines)
    }
}
