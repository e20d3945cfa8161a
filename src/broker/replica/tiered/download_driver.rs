//! The restore of a topic from an *old backup*, which versions up to 0.6.0 could write instead of
//! restore points: the remote log of a topic that is not tiered. No reader uses it, so the leader
//! copies it into its log.

use std::ops::Range;

use super::worker_driver::{Worker, text};
use crate::{
    base::Offset,
    metadata::tiers::Head,
    net::bucket::StoreError,
    pb::tier::Segment,
    tier::{SKIP_DEFECTS, list::Summarized as _, names::PartitionPrefix},
};

impl Worker<'_> {
    /// The inner error is the bucket's.
    async fn download_segment(
        &self,
        prefix: &PartitionPrefix,
        segment: &Segment,
        from: Offset,
        offsets: Range<Offset>,
    ) -> Result<Result<(), StoreError>, String> {
        let index = match self.tier.load_index(prefix, segment).await {
            Ok(index) => index,
            Err(e) => return Ok(Err(e)),
        };
        let first = index.layout.chunks.partition_point(|chunk| chunk.offset <= from);
        for number in first.saturating_sub(1)..index.layout.chunks.len() {
            let (chunk, offsets) = match self.tier.load_chunk(prefix, segment, &index, number).await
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
        let (prefix, start) = (PartitionPrefix::of(self.key, head), head.start);
        let from = log_end.max(start);
        for segment in self.tier.segments_of(&prefix, head, from).await.map_err(text)? {
            let offsets = start..segment.sum().end;
            match self.download_segment(&prefix, &segment, from, offsets.clone()).await? {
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
