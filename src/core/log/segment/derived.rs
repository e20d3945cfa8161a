//! The files that are derived from a segment's batches: checking and replacing its summary, its
//! transaction index and its offset and time indexes.

use super::{
    Segment, Stamp,
    holes::Hole,
    summary::{Contents, Summary},
    txn_index::{self, TxnEntry},
    walk::Item,
};
use crate::{
    base::{Mutant, Offset, mutant, ports::OpenMode},
    log::{
        checkpoint::CHECKPOINT_BYTES_MAX,
        error::{LogError, is_missing},
        log::SegmentPaths,
        names,
        settings::LogConfig,
    },
};

impl Segment {
    /// The summary on disk; `None` if it is missing or corrupt.
    pub(in crate::log) fn read_summary(
        &self,
        paths: SegmentPaths<'_>,
    ) -> Result<Option<Summary>, LogError> {
        let text =
            paths.dir.read_text(&paths.path(self.base, names::SUMMARY), CHECKPOINT_BYTES_MAX)?;
        Ok(text.as_deref().and_then(Summary::parse).filter(|s| s.base == self.base))
    }

    /// Takes over what is known of the batches.
    pub(in crate::log) fn adopt(&mut self, contents: Contents, max: Stamp) {
        (*self.contents, self.max) = (contents, Some(max));
    }

    pub(in crate::log) fn summary(&mut self, paths: SegmentPaths<'_>) -> Result<Summary, LogError> {
        Ok(Summary {
            base: self.base,
            size: self.size,
            next: self.next,
            index_bytes: self.index_bytes(),
            max: self.max_stamp(paths)?,
            // The next start then builds the index again, and so finds the hole and the transactions
            // that it may end, even without the `.corrupt` file.
            txn_sum: self.txn_sum.filter(|_| !self.txns_incomplete),
            snapshot: self.snapshot,
            contents: Box::as_ref(&self.contents).clone(),
        })
    }

    /// Writes the summary unless the file has it already: writing would expose a durable one to a
    /// power cut again.
    pub(in crate::log) fn update_summary(
        &mut self,
        paths: SegmentPaths<'_>,
    ) -> Result<(), LogError> {
        if self.read_summary(paths)? == Some(self.summary(paths)?) {
            return Ok(());
        }
        self.write_summary(paths)
    }

    /// A full disk is no error: the scrubber writes the summary later.
    pub(in crate::log) fn write_summary(
        &mut self,
        paths: SegmentPaths<'_>,
    ) -> Result<(), LogError> {
        let text = self.summary(paths)?.text();
        let file = paths.dir.fs().open(&paths.path(self.base, names::SUMMARY), OpenMode::Truncate);
        let written = match file.and_then(|f| f.write_all_at(&[text.as_bytes()], 0)) {
            Err(e) if is_missing(&e) => Ok(()),
            done => done.map_err(|e| paths.fault("writing", self.base, names::SUMMARY, e)),
        };
        match written {
            Err(LogError::Full(_)) => Ok(()),
            done => done,
        }
    }

    /// The aborted transactions whose marker lies in this segment; `None` if the index must be
    /// rebuilt first.
    pub(in crate::log) fn txn_entries(
        &mut self,
        paths: SegmentPaths<'_>,
    ) -> Result<Option<Vec<TxnEntry>>, LogError> {
        let mut entries =
            if self.has_txns { txn_index::read(paths, self.base)? } else { Some(Vec::new()) };
        if let Some(entries) = &mut entries {
            entries.extend_from_slice(&self.txns_unstored);
        }
        if mutant(Mutant::TxnIndexTrusted) {
            return Ok(Some(entries.unwrap_or_default()));
        }
        let entries = entries.filter(|all| {
            !self.txns_stale && self.txn_sum.is_none_or(|sum| sum == txn_index::sum(all))
        });
        self.txns_stale = entries.is_none();
        if let Some(entries) = &entries {
            self.last_abort = entries.last().map_or(-1, |last| last.last_offset);
        }
        Ok(entries)
    }

    /// Whether it has aborted transactions, or corruption that may hide some.
    pub(in crate::log) fn may_have_txns(&self) -> bool {
        let is_empty = !self.has_txns && self.txns_unstored.is_empty();
        let should_be_empty = self.txn_sum.is_none_or(|sum| sum == 0);
        !(is_empty && should_be_empty) || self.txns_stale || !self.holes().is_empty()
    }

    /// Whether an abort marker may lie at or above `offset`. A live consumer is past the last one,
    /// and need not read the whole index with each fetch.
    pub(in crate::log) fn may_abort_from(&self, offset: Offset) -> bool {
        self.txns_stale || self.last_abort >= offset
    }

    /// Counts a hole that lies at the end, as [`Segment::note`] does a batch.
    pub(in crate::log) fn note_hole(&mut self, hole: &Hole) {
        self.size = hole.bytes.end;
        self.contents.add_unknown(hole.offsets.end);
    }

    /// Rebuilds the offset and time indexes from the batches.
    pub(in crate::log) fn rebuild_indexes(
        &mut self,
        paths: SegmentPaths<'_>,
        config: &LogConfig,
    ) -> Result<(), LogError> {
        self.offsets.close(paths.dir.files());
        self.times.close(paths.dir.files());
        let mut walk = self.walk(paths, self.base)?;
        walk.expect_bytes(usize::MAX);
        let (size, known) = (self.size, self.contents.clone());
        self.start_over();
        while let Some(item) = self.step(paths, &mut walk)? {
            match item {
                Item::Batch(_, h) => self.note(paths, &h, config)?,
                Item::Corrupt(hole) => {
                    self.contents.copy_epochs(&known, &hole.offsets);
                    self.note_hole(&hole);
                }
            }
        }
        self.size = size;
        if known.complete {
            self.contents = known;
        }
        self.seal(paths)
    }

    /// Replaces the offset and time indexes by these entries.
    pub(in crate::log) fn install_indexes(
        &mut self,
        paths: SegmentPaths<'_>,
        offsets: Vec<u8>,
        times: Vec<u8>,
    ) -> Result<(), LogError> {
        self.offsets.replace(paths.dir.files(), offsets);
        self.times.replace(paths.dir.files(), times);
        self.index_unsynced = true;
        self.store(paths)
    }

    /// Bytes that the offset index file and the time index file should have; `None` for a file that
    /// need not exist yet.
    pub(in crate::log) fn stored_index_bytes(&self) -> [Option<u64>; 2] {
        [self.offsets.stored_bytes(), self.times.stored_bytes()]
    }

    /// Forgets what was derived from the batches, to count them again.
    pub(in crate::log) fn start_over(&mut self) {
        self.size = 0;
        *self.contents = Contents::empty(self.base);
        self.reset_indexes();
    }

    /// Removes the transaction index entries from `end` on.
    pub(super) fn truncate_txns(
        &mut self,
        paths: SegmentPaths<'_>,
        end: Offset,
    ) -> Result<(), LogError> {
        let Some(mut entries) = self.txn_entries(paths)? else { return Ok(()) };
        entries.retain(|t| t.last_offset < end);
        self.txn_sum = self.txn_sum.map(|_| txn_index::sum(&entries));
        self.txns_unstored.retain(|t| t.last_offset < end);
        match self.has_txns {
            true => txn_index::truncate(paths, self.base, entries.len() - self.txns_unstored.len()),
            false => Ok(()),
        }
    }
}
