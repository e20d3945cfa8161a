//! The bookkeeping of a journal, without I/O: which file is written, how full it is, and which
//! segments depend on each.

use std::{
    collections::BTreeMap,
    ops::Bound,
    path::{Path, PathBuf},
};

use super::format::{self, Anchor, HEADER_PAGES};
use crate::log::{files::FileRef, log::flush::Unsynced};

/// With more waiting for one commit, writing them twice costs more than it saves.
const PENDING_BYTES_MAX: usize = 2 << 20;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Status {
    /// There are no files, and no log has requested them.
    #[default]
    Unused,
    /// The files are to be created.
    Wanted,
    Open,
    /// There was no space for it, or the directory is being closed.
    Closed,
}

/// Where a commit is to be written.
pub(super) struct Place {
    pub(super) generation: u64,
    pub(super) page: usize,
}

/// The index of the file that holds a generation.
pub(super) const fn file_of(generation: u64) -> usize {
    (generation % 2) as usize
}

#[derive(Default)]
pub(super) struct State {
    pub(super) status: Status,
    /// Of the file that is being written. It never repeats within a process.
    pub(super) generation: u64,
    file_pages: usize,
    next_page: usize,
    /// Entries that no commit has taken yet. They fit into the current file.
    pending: Vec<u8>,
    /// The segments with entries in each file, pending ones included.
    covered: [BTreeMap<PathBuf, FileRef>; 2],
}

impl State {
    pub(super) fn open(&mut self, generation: u64, file_pages: usize) {
        let (status, next_page) = (Status::Open, HEADER_PAGES);
        *self = Self { status, generation, file_pages, next_page, ..Self::default() };
    }

    /// Returns whether the entry was accepted.
    pub(super) fn push(&mut self, partition: &str, anchor: &Anchor, batch: &[&[u8]]) -> bool {
        if self.status == Status::Unused {
            self.status = Status::Wanted;
        }
        let before = self.pending.len();
        if self.status != Status::Open || before > PENDING_BYTES_MAX {
            return false;
        }
        format::push_entry(&mut self.pending, partition, anchor, batch);
        let fits = self.used_pages() <= self.file_pages;
        if !fits {
            self.pending.truncate(before);
        }
        fits
    }

    fn used_pages(&self) -> usize {
        self.next_page + format::pages_for(self.pending.len())
    }

    pub(super) fn cover(&mut self, segment: Unsynced) {
        self.covered[file_of(self.generation)].insert(segment.path, segment.file);
    }

    /// Whether `path` is a segment with entries, or the directory of one.
    pub(super) fn covers(&self, path: &Path) -> bool {
        self.covered.iter().any(|segments| {
            let mut from = segments.range::<Path, _>((Bound::Included(path), Bound::Unbounded));
            from.next().is_some_and(|(next, _)| next.starts_with(path))
        })
    }

    pub(super) fn has_entries(&self) -> bool {
        self.covered.iter().any(|segments| !segments.is_empty())
    }

    /// The last quarter takes the commits until the checkpoint begins.
    pub(super) fn is_nearly_full(&self) -> bool {
        self.status == Status::Open && self.used_pages() * 4 >= self.file_pages * 3
    }

    /// Moves the pending entries into `commit`.
    pub(super) fn take(&mut self, commit: &mut Vec<u8>) -> Place {
        let place = Place { generation: self.generation, page: self.next_page };
        self.next_page = self.used_pages();
        commit.clear();
        std::mem::swap(commit, &mut self.pending);
        place
    }

    /// Goes on in the other file. Nothing may be pending.
    pub(super) fn switch(&mut self) {
        self.generation += 1;
        self.next_page = HEADER_PAGES;
    }

    pub(super) fn segments(&self, file: usize) -> Vec<Unsynced> {
        let all = self.covered[file].iter();
        all.map(|(path, file)| Unsynced { path: path.clone(), file: file.clone() }).collect()
    }

    /// The entries in `file` can no longer be replayed.
    pub(super) fn release(&mut self, file: usize) {
        self.covered[file].clear();
    }
}
