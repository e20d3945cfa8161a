//! The bucket as one more replica, from which a corrupt local segment is repaired.

use std::ops::Range;

use super::{
    Tier,
    list::{Summarized as _, is_skipped},
    names::PartitionPrefix,
};
use crate::{
    base::Offset,
    log::integrity::PeerRead,
    metadata::tiers::{Head, Key},
    net::bucket::StoreError,
    record::batch::batches,
};

impl Tier {
    /// The first batches of `offsets`.
    ///
    /// # Errors
    /// As the store's.
    pub(crate) async fn read_for_repair(
        &self,
        key: Key,
        head: &Head,
        offsets: Range<Offset>,
    ) -> Result<PeerRead, StoreError> {
        let prefix = PartitionPrefix::of(key, head);
        let mut root = self.list_or_rebuilt(&prefix, head, &head.root).await?;
        let epochs = root.epochs.iter().map(|e| (e.epoch, e.start)).collect();
        let mut read = PeerRead {
            log_start: head.start,
            log_end: head.end(),
            epochs,
            next: offsets.start,
            ..PeerRead::default()
        };
        if offsets.is_empty() || !(head.start..head.end()).contains(&offsets.start) {
            return Ok(read);
        }
        // Only the page with the offset is needed.
        root.pages.truncate(root.pages.partition_point(|page| page.sum().end <= offsets.start) + 1);
        let segments = self.load_segments(&prefix, &root, offsets.start).await?;
        let Some(segment) = segments.first().filter(|s| !is_skipped(s)) else { return Ok(read) };
        let (index, end) =
            (self.load_index(&prefix, segment).await?, offsets.end.min(segment.sum().end));
        let first = index.layout.chunks.partition_point(|chunk| chunk.offset <= offsets.start);
        for number in first.saturating_sub(1)..index.layout.chunks.len() {
            let chunk = self.load_chunk(&prefix, segment, &index, number).await?;
            let (mut start, mut stop) = (0, 0);
            for (h, _) in batches(&chunk).map_while(Result::ok) {
                if h.next_offset() > end {
                    return Ok(PeerRead { records: chunk.slice(start..stop), ..read });
                }
                stop += h.size;
                match h.last_offset() < offsets.start {
                    true => start = stop,
                    false => read.next = h.next_offset(),
                }
            }
            if stop > start {
                return Ok(PeerRead { records: chunk.slice(start..stop), ..read });
            }
        }
        // Compaction has left nothing here.
        Ok(PeerRead { next: end, ..read })
    }
}
