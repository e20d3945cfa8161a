//! Which batches of a log are in its directory's journal (`dir/journal`), and whether a commit of
//! that therefore flushes the log.

use super::{Log, SegmentPaths};
use crate::{base::Offset, log::dir::journal::Anchor, record::BatchHeader};

/// A larger write is not copied: that would cost more than the segment's own sync.
const WRITE_BYTES_MAX: usize = 128 << 10;

#[derive(Debug)]
pub(in crate::log) struct Journaled {
    /// The name of the partition's directory.
    partition: String,
    run: Option<Run>,
}

/// Consecutive batches at the end of the active segment.
#[derive(Debug)]
struct Run {
    /// The journal has accepted every batch of these offsets. There may be none.
    from: Offset,
    end: Offset,
    last: Anchor,
    /// The journal's generation that accepted the last batch.
    generation: Option<u64>,
    /// [`Log::rewrites`] at that time.
    rewrites: (u32, u64),
}

impl Log {
    /// Offers all further batches to the journal, for as long as `flush.messages` is 1. The owner
    /// must flush through a [`FlushDriver`](crate::log::FlushDriver), which maintains the journal.
    pub fn use_journal(&mut self) {
        if self.journaled.is_none() {
            self.journaled =
                Some(Box::new(Journaled { partition: self.tp.to_string(), run: None }));
        }
    }

    /// Changes whenever the segments do, other than by an append.
    pub(super) fn rewrites(&self) -> (u32, u64) {
        (self.truncations, self.integrity.generation)
    }

    /// Offers the journal a batch that is written, as part of `write_bytes`, but not yet counted.
    pub(super) fn journal(&mut self, header: &BatchHeader, batch: &[&[u8]], write_bytes: usize) {
        if self.journaled.is_none() || self.config.flush_messages != 1 {
            self.journaled = None;
            return;
        }
        let (rewrites, end) = (self.rewrites(), header.next_offset());
        let (Some(journaled), Some(active)) = (&mut self.journaled, self.segments.last()) else {
            return;
        };
        // A replay finds the segment by its name, which must be durable.
        let pays = write_bytes <= WRITE_BYTES_MAX && self.entries_changed == self.entries_synced;
        let continued = journaled.run.as_ref().filter(|run| {
            let place = (run.last.segment, run.last.end(), run.end, run.rewrites);
            pays && place == (active.base, active.size, self.end, rewrites)
        });
        let generation = continued.and_then(|run| {
            let segment = || active.data_file(SegmentPaths::of(&self.dir, &self.tp));
            self.dir.journal_batch(&journaled.partition, &run.last, batch, run.generation, segment)
        });
        let from = generation.and(continued).map_or(end, |run| run.from);
        let last = Anchor::new(active.base, active.size, header);
        journaled.run = Some(Run { from, end, last, generation, rewrites });
    }

    /// Whether the journal has accepted every batch that is not flushed.
    pub(super) fn is_journaled(&self) -> bool {
        let run = self.journaled.as_ref().and_then(|journaled| journaled.run.as_ref());
        run.is_some_and(|run| {
            run.from <= self.flushed && run.end == self.end && run.rewrites == self.rewrites()
        })
    }
}
