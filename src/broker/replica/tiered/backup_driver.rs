//! The steps that only a backup has. It is the remote log of a topic that is not tiered: the
//! replicas keep every record, no reader uses it, and a restore copies it back into them.
//!
//! It grows by the same uploads as a tiered log. Compaction stays below its end
//! (`Partition::cleanable_below`), so it gets every tombstone and marker, and replaying it gives
//! the state that the log had. When most of it is obsolete, or it has missed changes, the local log
//! is uploaded again, and one commit swaps the lists.

use std::ops::Range;

use super::{
    Backlog,
    plan::LeaderView,
    worker_driver::{Worker, text},
};
use crate::{
    base::{Mono, Offset},
    metadata::tiers::Head,
    net::bucket::StoreError,
    pb::tier::{List, Segment},
    replica::partition::Partition,
    tier::{
        Edit, SKIP_DEFECTS, TierError,
        list::{Summarized as _, epochs_between},
        names::Folder,
    },
};

/// A backup that is being rewritten.
#[derive(Debug)]
pub(super) struct Rewrite {
    pub(super) segments: Vec<Segment>,
    start: Offset,
    /// It is complete once it reaches this offset, and the end of the old backup.
    target: Offset,
    began: Mono,
    /// What compaction had done then.
    cleaned: Option<Offset>,
}

impl Worker<'_> {
    /// Uploads the next part of the local log, or replaces the backup by those parts.
    pub(super) async fn rewrite(
        &self,
        view: &LeaderView,
        head: &Head,
        backlog: &mut Backlog,
    ) -> Result<bool, TierError> {
        self.check_owner().await?;
        let (now, cleaned) = self.with(|p, now| (now.mono, p.log.first_dirty())).await?;
        let end_of = |r: &Rewrite| r.segments.last().map_or(r.start, |last| last.sum().end);
        // A key that was uploaded early would outlive a tombstone that compaction has since removed.
        let is_outdated = |r: &mut Rewrite| {
            let is_slow = view.tombstone_ms.is_some_and(|ms| r.began.after_ms(ms) <= now);
            (is_slow && r.cleaned != cleaned) || end_of(r) < view.local_start
        };
        backlog.rewrite.take_if(is_outdated);
        let (start, target) = (view.local_start, view.log_end);
        let fresh = || Rewrite { segments: Vec::new(), start, target, began: now, cleaned };
        let rewrite = backlog.rewrite.get_or_insert_with(fresh);
        let (start, from) = (rewrite.start, end_of(rewrite));
        let target = rewrite.target.max(if head.is_paused { 0 } else { head.end() });
        if from < target {
            let part = move |p: &mut Partition, now| p.tier_part(from, now);
            let Some((span, view)) = self.with(part).await?.map_err(text)? else {
                return Ok(false);
            };
            let closed = Some(span).filter(|span| !span.is_active && span.end <= view.stable);
            let Some(span) = closed.or_else(|| view.up_to_cut(from, &span)) else {
                return Ok(false);
            };
            let facts = self.facts(&view, from, span).await?;
            let history = epochs_between(&facts.epochs, start, from);
            let segment = self.send(&view, (head, &history), (facts, span.bytes), backlog).await?;
            backlog.rewrite.iter_mut().for_each(|rewrite| rewrite.segments.push(segment.clone()));
            return Ok(true);
        }
        let segments = backlog.rewrite.take().map(|rewrite| rewrite.segments).unwrap_or_default();
        let epochs = self.with(|p, now| p.log.epoch_starts(now)).await?.map_err(text)?;
        let epochs = epochs_between(&super::worker_driver::epochs(epochs), start, from);
        let (folder, list) =
            (Folder::of(self.key, head), List { segments, start, epochs, ..List::default() });
        let edit = Edit::replacing(self.tier, folder, head, (0, view.leader_epoch), list);
        let new = head.followed_by(edit.finish().await.map_err(text)?.0, head.listed_end());
        self.commit(view, Some(Head { is_paused: false, ..new })).await.map(|()| true)
    }

    /// The backup becomes the remote log of a tiered topic, as far as the survey has confirmed it.
    pub(super) async fn become_tiered(
        &self,
        view: &LeaderView,
        head: &Head,
    ) -> Result<bool, TierError> {
        let continues = head.has_segments() && !head.is_paused && head.end() >= view.local_start;
        let next = match continues {
            false => {
                let empty = Head::empty(&head.folder, view.local_start, head.sequence + 1);
                head.followed_by(empty, head.listed_end())
            }
            true if view.local_start > head.start => {
                LeaderView::starting_at(head, view.local_start, view.local_start)
            }
            true => head.again(),
        };
        let next = Head { is_backup: false, is_paused: false, ..next };
        // The root says so too, before any local segment goes.
        self.check_owner().await?;
        let next = Head { sequence: head.sequence, ..next };
        let edit = Edit::of(self.tier, Folder::of(self.key, head), &next, view.leader_epoch).await;
        let (next, _) = edit.map_err(text)?.finish().await.map_err(text)?;
        self.commit(view, Some(next)).await.map(|()| true)
    }

    /// The inner error is the bucket's.
    async fn download_segment(
        &self,
        folder: &Folder,
        segment: &Segment,
        from: Offset,
        offsets: Range<Offset>,
    ) -> Result<Result<(), StoreError>, String> {
        let index = match self.tier.load_index(folder, segment).await {
            Ok(index) => index,
            Err(e) => return Ok(Err(e)),
        };
        let first = index.layout.chunks.partition_point(|chunk| chunk.offset <= from);
        for number in first.saturating_sub(1)..index.layout.chunks.len() {
            let (chunk, offsets) = match self.tier.load_chunk(folder, segment, &index, number).await
            {
                Ok(chunk) => (chunk, offsets.clone()),
                Err(e) => return Ok(Err(e)),
            };
            let bytes = chunk.len() as u64;
            self.with(move |p, _| p.admit_restored(bytes)).await?.map_err(text)?;
            self.with(move |p, now| p.append_restored(&chunk, offsets, now))
                .await?
                .map_err(text)?;
        }
        Ok(Ok(()))
    }

    /// Copies the backup into the log of a restored partition's leader.
    pub(super) async fn download(&self, head: &Head, log_end: Offset) -> Result<(), String> {
        let done = self.download_from(head, log_end).await;

        let defect = match &done {
            Err(DownloadError::Defect(why)) => Some(why.clone()),
            Ok(()) | Err(DownloadError::Failed(_)) => None,
        };
        self.with(move |p, _| p.tiered.get_or_insert_default().restore_defect = defect).await?;

        done.map_err(|(DownloadError::Defect(why) | DownloadError::Failed(why))| why)
    }

    async fn download_from(&self, head: &Head, log_end: Offset) -> Result<(), DownloadError> {
        let (folder, start) = (Folder::of(self.key, head), head.start);
        let from = log_end.max(start);
        for segment in self.tier.segments_of(&folder, head, from).await.map_err(text)? {
            let offsets = start..segment.sum().end;
            match self.download_segment(&folder, &segment, from, offsets.clone()).await? {
                Ok(()) => {}
                Err(e) if e.is_request_failure() => return Err(text(e).into()),
                Err(e) if head.skips_defects => tracing::error!(
                    "Restoring without the records from there to offset {}: {e}",
                    offsets.end - 1
                ),
                Err(e) => {
                    let why = format!("{e}: put it back, or {SKIP_DEFECTS}");
                    return Err(DownloadError::Defect(why));
                }
            }
            self.with(move |p, now| p.skip_restored(offsets, now)).await?.map_err(text)?;
        }
        let end = head.end();
        Ok(self.with(move |p, now| p.skip_restored(start..end, now)).await?.map_err(text)?)
    }
}

/// Why a backup was not copied into a log.
enum DownloadError {
    /// An object is missing or corrupt: only the operator can decide to go on without it.
    Defect(String),
    /// Another attempt may succeed.
    Failed(String),
}

impl From<String> for DownloadError {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}
