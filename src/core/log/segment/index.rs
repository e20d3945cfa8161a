//! Files of fixed-size sorted entries: the offset index and the time index of a segment
//! (`AbstractIndex.java`), without a map into memory.
//!
//! New entries gather in memory and go out in one write when there are many, when the segment is
//! sealed, or never if the process dies: recovery rebuilds them. A full disk only means that
//! they stay in memory longer.
//!
//! Only reading keeps the file open. A partition that is consumed at its end takes one descriptor,
//! however long it has been written to.

use std::{io, sync::Arc};

use crate::{
    base::{
        Offset,
        ports::{File, FileSlice, OpenMode},
    },
    log::{
        error::LogError,
        files::{FileCache, FileRef},
        log::{SegmentPaths, flush::Unsynced},
        names,
    },
};

/// Entries that gather before they are written.
const PENDING_ENTRIES: usize = 512;
/// Entries that a search reads at once.
const BLOCK_ENTRIES: u32 = 256;
/// Entries before the place of the last search that the next one looks at first, too.
const NEAR_ENTRIES: u32 = 8;

/// Offset index: relative offset of a batch's last record, position of the batch.
pub(super) type OffsetIndex = EntryFile<8>;
/// Time index: largest timestamp so far, relative offset of the last record of its batch.
pub(super) type TimeIndex = EntryFile<12>;

/// An index file of entries of `N` bytes.
#[derive(Debug, Default)]
pub(super) struct EntryFile<const N: usize> {
    stored: u32,
    pending: Vec<u8>,
    created: bool,
    /// The last entry in the file, if this process wrote it: every append needs it.
    last_stored: Option<[u8; N]>,
    /// Where the next search begins: who reads a log in order looks behind the last place.
    near: u32,
    file: FileRef,
}

/// Where a search ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Split<const N: usize> {
    /// How many entries lie before.
    pub(super) n: u32,
    /// The last entry before, if there is one.
    pub(super) before: Option<[u8; N]>,
    /// The first entry behind, if there is one.
    pub(super) behind: Option<[u8; N]>,
}

impl<const N: usize> Split<N> {
    /// The split of `entries`, the first of which has number `first`.
    fn of(entries: &[[u8; N]], first: u32, below: impl Fn(&[u8; N]) -> bool) -> Self {
        let n = entries.partition_point(below);
        Self {
            n: first + u32::try_from(n).unwrap_or(u32::MAX),
            before: n.checked_sub(1).and_then(|n| entries.get(n)).copied(),
            behind: entries.get(n).copied(),
        }
    }
}

impl<const N: usize> EntryFile<N> {
    const SUFFIX: &'static str = if N == 8 { names::INDEX } else { names::TIME_INDEX };

    /// An index that is on disk with `bytes` bytes; `None` if they are no whole entries.
    pub(super) fn found(bytes: u64) -> Option<Self> {
        let whole = bytes.is_multiple_of(N as u64);
        let stored = u32::try_from(bytes / N as u64).ok().filter(|_| whole)?;
        Some(Self { stored, created: true, ..Self::default() })
    }

    /// How many entries there are.
    pub(super) fn len(&self) -> u32 {
        self.stored + self.pending_len()
    }

    /// Whether the file on disk has all entries.
    pub(super) fn is_stored(&self) -> bool {
        self.created && self.pending.is_empty()
    }

    pub(super) fn push(&mut self, entry: [u8; N]) {
        self.pending.extend_from_slice(&entry);
    }

    /// Writes the gathered entries if they are many. A full disk is no error.
    pub(super) fn spill(&mut self, paths: SegmentPaths<'_>, base: Offset) -> Result<(), LogError> {
        if self.pending.is_empty() || !self.pending.len().is_multiple_of(PENDING_ENTRIES * N) {
            return Ok(());
        }
        match self.store(paths, base) {
            Err(LogError::Full(_)) => Ok(()),
            done => done,
        }
    }

    /// Whether many entries are only in memory.
    pub(super) fn is_heavy(&self) -> bool {
        self.pending.len() > 32 * N
    }

    /// Writes the gathered entries and creates the file even if there are none.
    pub(super) fn store(&mut self, paths: SegmentPaths<'_>, base: Offset) -> Result<(), LogError> {
        if self.is_stored() {
            return Ok(());
        }
        let is_being_read = self.file.is_open();
        let file = self.open(paths, base, OpenMode::Create)?;
        if !is_being_read {
            self.close(paths.dir.files());
        }

        let at = u64::from(self.stored) * N as u64;
        let written = if self.created { Ok(()) } else { file.set_len(at) };
        written
            .and_then(|()| file.write_all_at(&[&self.pending], at))
            .map_err(|e| paths.fault("writing", base, Self::SUFFIX, e))?;
        self.stored += self.pending_len();
        self.created = true;
        self.last_stored = self.pending.last_chunk().copied();
        self.pending = Vec::new();
        Ok(())
    }

    /// The file, for a sync.
    pub(super) fn unsynced(&self, paths: SegmentPaths<'_>, base: Offset) -> Unsynced {
        Unsynced { path: paths.path(base, Self::SUFFIX), file: self.file.clone() }
    }

    pub(super) fn stored_bytes(&self) -> Option<u64> {
        self.created.then(|| u64::from(self.stored) * N as u64)
    }

    /// Replaces all entries. The file is opened again, as it may have been deleted.
    pub(super) fn replace(&mut self, files: &FileCache, entries: Vec<u8>) {
        self.close(files);
        self.reset();
        self.pending = entries;
    }

    /// Entry `n`, which must be there.
    pub(super) fn get(
        &mut self,
        paths: SegmentPaths<'_>,
        base: Offset,
        n: u32,
    ) -> Result<[u8; N], LogError> {
        let mut out = [0; N];
        match n.checked_sub(self.stored) {
            Some(at) => out.copy_from_slice(&self.pending[at as usize * N..][..N]),
            None => self.read(paths, base, n, &mut out)?,
        }
        Ok(out)
    }

    /// The last entry.
    pub(super) fn last(
        &mut self,
        paths: SegmentPaths<'_>,
        base: Offset,
    ) -> Result<Option<[u8; N]>, LogError> {
        if let Some(last) = self.pending.last_chunk().copied().or(self.last_stored) {
            return Ok(Some(last));
        }
        match self.len().checked_sub(1) {
            Some(n) => self.get(paths, base, n).map(Some),
            None => Ok(None),
        }
    }

    /// Splits the entries behind the last for which `below` holds; it must hold for all before.
    pub(super) fn split(
        &mut self,
        paths: SegmentPaths<'_>,
        base: Offset,
        below: impl Fn(&[u8; N]) -> bool,
    ) -> Result<Split<N>, LogError> {
        let (pending, _) = self.pending.as_chunks::<N>();
        if self.stored == 0 || pending.first().is_some_and(&below) {
            return Ok(Split::of(pending, self.stored, below));
        }
        let mut block = [[0; N]; BLOCK_ENTRIES as usize];
        let (mut before, mut behind) = (None, pending.first().copied());
        let (mut from, mut to) = (0, self.stored);
        let mut start = self.near.min(to - 1);
        loop {
            let end = to.min(start + BLOCK_ENTRIES);
            let entries = &mut block[..(end - start) as usize];
            self.read(paths, base, start, entries.as_flattened_mut())?;
            let found = Split::of(entries, start, &below);
            if found.before.is_none() && start > from {
                (to, behind) = (start, found.behind);
            } else if found.behind.is_none() && end < to {
                (from, before) = (end, found.before);
            } else {
                self.near = found.n.saturating_sub(NEAR_ENTRIES);
                let (before, behind) = (found.before.or(before), found.behind.or(behind));
                return Ok(Split { n: found.n, before, behind });
            }
            start = from + (to - from).saturating_sub(BLOCK_ENTRIES) / 2;
        }
    }

    /// Keeps the first `n` entries.
    pub(super) fn truncate(
        &mut self,
        paths: SegmentPaths<'_>,
        base: Offset,
        n: u32,
    ) -> Result<(), LogError> {
        if let Some(kept) = n.checked_sub(self.stored) {
            self.pending.truncate(kept as usize * N);
            return Ok(());
        }
        self.pending = Vec::new();
        self.last_stored = None;
        let file = self.open(paths, base, OpenMode::ReadWrite)?;
        file.set_len(u64::from(n) * N as u64)
            .map_err(|e| paths.fault("cutting", base, Self::SUFFIX, e))?;
        self.stored = n;
        Ok(())
    }

    /// Drops all entries; the file, if any, is emptied when entries are stored.
    pub(super) fn reset(&mut self) {
        (self.stored, self.created) = (0, false);
        self.last_stored = None;
        self.pending = Vec::new();
    }

    pub(super) fn close(&mut self, files: &FileCache) {
        files.forget(&mut self.file);
    }

    fn pending_len(&self) -> u32 {
        u32::try_from(self.pending.len() / N).unwrap_or(u32::MAX)
    }

    fn read(
        &mut self,
        paths: SegmentPaths<'_>,
        base: Offset,
        n: u32,
        out: &mut [u8],
    ) -> Result<(), LogError> {
        if out.is_empty() {
            return Ok(());
        }
        let file = self.open(paths, base, OpenMode::ReadWrite)?;
        let pos = u64::from(n) * N as u64;
        let read = file.read_exact_at_if(paths.may_wait, out, pos);
        if read.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::UnexpectedEof) {
            // The file was truncated. No batch confirms these entries, which gets it rebuilt.
            out.fill(0);
            return Ok(());
        }
        // A search looks at places all over the file.
        let all = FileSlice { file, pos: 0, len: self.stored as usize * N };
        read.map_err(|e| paths.unread(base, Self::SUFFIX, all, e))
    }

    fn open(
        &mut self,
        paths: SegmentPaths<'_>,
        base: Offset,
        mode: OpenMode,
    ) -> Result<Arc<dyn File>, LogError> {
        paths.open_cached(&mut self.file, base, Self::SUFFIX, mode)
    }
}

/// An entry of the offset index.
pub(in crate::log) fn offset_entry(base: Offset, last_offset: Offset, pos: u64) -> [u8; 8] {
    // A segment is rolled before either could leave 31 bits.
    let relative = u32::try_from(last_offset.saturating_sub(base)).unwrap_or(u32::MAX);
    let pos = u32::try_from(pos).unwrap_or(u32::MAX);
    let mut out = [0; 8];
    out[..4].copy_from_slice(&relative.to_be_bytes());
    out[4..].copy_from_slice(&pos.to_be_bytes());
    out
}

/// Last offset and position of an entry of the offset index.
pub(in crate::log) fn read_offset_entry(base: Offset, e: &[u8; 8]) -> (Offset, u64) {
    let [a, b, c, d, p @ ..] = *e;
    (base + i64::from(u32::from_be_bytes([a, b, c, d])), u64::from(u32::from_be_bytes(p)))
}

/// An entry of the time index.
pub(in crate::log) fn time_entry(base: Offset, timestamp: i64, offset: Offset) -> [u8; 12] {
    let mut out = [0; 12];
    out[..8].copy_from_slice(&timestamp.to_be_bytes());
    let relative = u32::try_from(offset.saturating_sub(base)).unwrap_or(u32::MAX);
    out[8..].copy_from_slice(&relative.to_be_bytes());
    out
}

/// Timestamp and offset of an entry of the time index.
pub(in crate::log) fn read_time_entry(base: Offset, e: &[u8; 12]) -> (i64, Offset) {
    let [a, b, c, d, f, g, h, i, o @ ..] = *e;
    let timestamp = i64::from_be_bytes([a, b, c, d, f, g, h, i]);
    (timestamp, base + i64::from(u32::from_be_bytes(o)))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::base::{TopicPartition, ports::Fs as _};
    use crate::log::fixture::{dir, sim};

    #[test]
    fn only_reading_keeps_the_file_open() {
        let fs = sim(1);
        fs.create_dir_all(Path::new("/data/t-0")).unwrap();
        let (dir, tp) = (dir(&fs), TopicPartition::new("t", 0));
        let paths = SegmentPaths::of(&dir, &tp);
        let mut index = OffsetIndex::default();

        index.push([1; 8]);
        index.store(paths, 0).unwrap();
        assert_eq!(index.last(paths, 0).unwrap(), Some([1; 8]));
        assert_eq!(dir.files().open_files(), 0);

        index.split(paths, 0, |_| true).unwrap();
        index.push([2; 8]);
        index.store(paths, 0).unwrap();
        assert_eq!(dir.files().open_files(), 1);

        index.truncate(paths, 0, 1).unwrap();
        assert_eq!(index.last(paths, 0).unwrap(), Some([1; 8]));
    }

    #[test]
    fn searches_from_any_place_find_the_same() {
        let fs = sim(1);
        fs.create_dir_all(Path::new("/data/t-0")).unwrap();
        let (dir, tp) = (dir(&fs), TopicPartition::new("t", 0));
        let paths = SegmentPaths::of(&dir, &tp);
        for (stored, pending) in [(0, 0), (0, 3), (1, 0), (255, 1), (256, 0), (257, 2), (3000, 5)] {
            let entry = |n: u32| (2 * u64::from(n) + 1).to_be_bytes();
            let entry_before = |n: u32| n.checked_sub(1).map(entry);
            let mut index = OffsetIndex::default();
            (0..stored).for_each(|n| index.push(entry(n)));
            index.store(paths, 0).unwrap();
            (stored..stored + pending).for_each(|n| index.push(entry(n)));
            let len = stored + pending;
            // In order, and from there to places far away.
            for n in (0..=len).flat_map(|n| [n, n * 7919 % (len + 1)]) {
                let split = index.split(paths, 0, |e| *e < (2 * u64::from(n)).to_be_bytes());
                let behind = (n < len).then(|| entry(n));
                let want = Split { n, before: entry_before(n), behind };
                assert_eq!(split.unwrap(), want, "{stored} and {pending}");
            }
        }
    }
}
