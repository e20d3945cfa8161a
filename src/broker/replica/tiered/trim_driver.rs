//! Reads remote segments back, on every replica, before local retention or a move deletes another
//! copy of their records. `partition/local_copy` has the rules.

use std::ops::Range;

use super::worker_driver::{Worker, text};
use crate::{
    base::Offset,
    log::integrity::read_back::{self, RemoteReadBack},
    metadata::tiers::Head,
    net::bucket::StoreError,
    pb::tier::Segment,
    replica::partition::{
        Partition,
        local_copy::{BadSegment, ReadBackWork, within_local_retention},
    },
    tier::{list::Summarized as _, names::PartitionPrefix},
};

/// A bad segment may be put back, so it is read again and again, at about 4 MB/s on average.
const RECHECK_BYTES_PER_MS: u64 = 4000;
const RECHECK_MS_MIN: i64 = 1000;

/// What a step has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Trimmed {
    Nothing,
    /// More may be due at once.
    Advanced,
    /// The leader should upload a segment again.
    FoundBad,
}

impl Worker<'_> {
    /// Deletes one local segment, and checks one remote segment for a move. Returns whether this
    /// or the uploads may have more to do.
    pub(super) async fn trim(&self) -> Result<bool, String> {
        let Some(work) = self.with(Partition::read_back_work).await?.map_err(text)? else {
            return Ok(false);
        };

        let mut done = self.recheck(&work.head, false).await?;
        if let Some(unread) = work.for_move.clone() {
            done = done.max(self.check_for_move(&work, unread).await?);
        }
        if let Some(offsets) = work.expired.clone() {
            done = done.max(self.delete_local(&work.head, offsets).await?);
        }
        Ok(done != Trimmed::Nothing)
    }

    async fn listed(&self, head: &Head, from: Offset) -> Result<Vec<Segment>, String> {
        let prefix = PartitionPrefix::of(self.key, head);
        self.tier
            .segments_of(&prefix, head, from.max(head.start))
            .await
            .map_err(|e| self.stalled(&e))
    }

    fn stalled(&self, error: &StoreError) -> String {
        self.tier.fetches.count(None);
        format!("local segments stay until they can be read back from the bucket: {error}")
    }

    /// Whether `segment` has `offsets` intact. Otherwise it becomes the partition's bad segment.
    async fn verify(
        &self,
        head: &Head,
        segment: &Segment,
        offsets: Range<Offset>,
    ) -> Result<bool, String> {
        let prefix = PartitionPrefix::of(self.key, head);
        let why = match self.tier.read_back(&prefix, segment, offsets).await {
            Ok(()) => return Ok(true),
            Err(failed) if failed.is_request_failure() => return Err(self.stalled(&failed)),
            Err(defect) => self.stalled(&defect),
        };
        let pause_ms = RECHECK_MS_MIN + (segment.sum().bytes / RECHECK_BYTES_PER_MS) as i64;
        let recheck_at = Some(self.tier.clock.now().mono.after_ms(pause_ms));
        let (id, base) = (segment.id.clone(), segment.base);
        let bad = BadSegment { id, base, why: why.clone(), recheck_at };
        self.with(move |p, _| p.set_bad_segment(Some(bad))).await?;

        // Only now, so that whoever reads this line finds the segment in `doctor`.
        tracing::warn!(
            topic = %head.folder, partition = self.key.1,
            "Found a bad remote segment: {why}"
        );
        Ok(false)
    }

    pub(super) async fn bad_segment(&self) -> Result<Option<BadSegment>, String> {
        self.with(|p, _| p.bad_segment().cloned()).await
    }

    /// Forgets the bad segment once it was replaced, put back or given up.
    pub(super) async fn recheck(&self, head: &Head, at_once: bool) -> Result<Trimmed, String> {
        let Some(bad) = self.bad_segment().await? else { return Ok(Trimmed::Nothing) };
        let listed = self.listed(head, bad.base).await?;
        if let Some(segment) = listed.iter().find(|segment| segment.id == bad.id) {
            if !at_once && bad.recheck_at > Some(self.tier.clock.now().mono) {
                return Ok(Trimmed::Nothing);
            }
            if !self.verify(head, segment, head.start..segment.sum().end).await? {
                return Ok(Trimmed::FoundBad);
            }
        }
        self.with(|p, _| p.set_bad_segment(None)).await?;
        Ok(Trimmed::Nothing)
    }

    /// The proof that the `listed` segments, of which the first reaches `offsets`, have them all.
    /// Otherwise, how the step ends.
    async fn read_back(
        &self,
        head: &Head,
        listed: &[Segment],
        mut offsets: Range<Offset>,
    ) -> Result<Result<RemoteReadBack, Trimmed>, String> {
        let needed = listed.partition_point(|segment| segment.sum().end < offsets.end) + 1;
        let listed = &listed[..needed.min(listed.len())];
        if self.bad_segment().await?.is_some_and(|bad| listed.iter().any(|s| s.id == bad.id)) {
            return Ok(Err(Trimmed::Nothing));
        }

        for segment in listed {
            let end = segment.sum().end.min(offsets.end);
            if !self.verify(head, segment, offsets.start..end).await? {
                return Ok(Err(Trimmed::FoundBad));
            }
            offsets.start = end;
        }
        Ok(if offsets.is_empty() {
            Ok(read_back::confirm_remote(offsets.end))
        } else {
            Err(Trimmed::Nothing)
        })
    }

    async fn delete_local(&self, head: &Head, offsets: Range<Offset>) -> Result<Trimmed, String> {
        let listed = self.listed(head, offsets.start).await?;
        let from = offsets.start;
        let read_back =
            match self.read_back(head, &listed, from.max(head.start)..offsets.end).await? {
                Ok(read_back) => read_back,
                Err(done) => return Ok(done),
            };

        let deleted = self.with(move |p, now| p.delete_read_back(from, read_back, now)).await?;
        Ok(if deleted.map_err(text)? { Trimmed::Advanced } else { Trimmed::Nothing })
    }

    async fn check_for_move(
        &self,
        work: &ReadBackWork,
        mut unread: Range<Offset>,
    ) -> Result<Trimmed, String> {
        let listed = self.listed(&work.head, unread.start).await?;
        let now_ms = self.tier.clock.now().wall_ms;
        if within_local_retention(&listed, &work.config, now_ms).len() < listed.len() {
            unread.end = listed[0].sum().end;
            if let Err(done) = self.read_back(&work.head, &listed, unread.clone()).await? {
                return Ok(done);
            }
        }

        self.with(move |p, _| p.advance_move_check(&unread)).await?;
        Ok(Trimmed::Advanced)
    }
}
