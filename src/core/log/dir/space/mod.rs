//! The one owner of what a log directory holds besides live replicas.
//!
//! Five things take space that no log's size shows. When each had a rule of its own, a disk filled
//! up while most of it could have been freed, and deleted topics were purged to free space for
//! preallocation. They are counted in one [`Account`], and given up in one order, cheapest loss
//! first. The levels are in `base/space`.
//!
//! | free | freed | by |
//! |---|---|---|
//! | 20 % | preallocation | each log, under its lock (`preallocation`) |
//! | 15 % | deleted files that wait for `file.delete.delay.ms` | [`LogDir::free_space`] |
//! | 10 % | quarantine files, oldest first | [`LogDir::free_space`] (`quarantine`) |
//! | 10 % | deleted topics, oldest first, if the above is too little | the controller |
//! | never | strays: no decision explains them, so they may be the last copy | the operator |
//!
//! Invariants:
//! - [`LogDir::account`] does no I/O, so health checks and metrics work on a stalled disk.
//! - Bytes that move from one item to another are added before they are subtracted. The controller
//!   may see too much as being freed, and purge a report later, but never too little.
//! - No lock of this module is held across I/O, or while a partition's is taken.
//!
//! A periodic `du` would need no bookkeeping, but takes minutes with many partitions, and cannot
//! tell preallocated blocks from written ones on every file system.
//!
//! Preallocation takes at most 2 % of the file system. Quarantine files and deleted topics are
//! purged until 15 % of the disk is free. They are kept if purging them all would neither free 1 %
//! of the disk nor double its free space.

mod preallocation;
mod quarantine;

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering},
};

pub(in crate::log) use self::preallocation::Grant;
use self::{preallocation::Budget, quarantine::Quarantine};
use super::{LogDir, METADATA_LOG};
use crate::{
    base::{
        Now, TopicPartition, blocking,
        ports::Space,
        space::{RELEASE_PERCENT, choose, select, shortfall},
    },
    log::gate::Reason,
};

/// The bytes that a log directory holds besides live replicas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Account {
    /// An upper bound: appends use it up between two grants.
    pub preallocated: u64,
    /// Deleted files that are not removed yet.
    pub removing: u64,
    /// Old files of repaired segments, and truncated records that may have been committed.
    pub quarantine: u64,
    /// Topics that are kept for undelete.
    pub deleted_topics: u64,
    /// Replicas that the metadata does not explain.
    pub stray: u64,
    /// How many of those there are.
    pub strays: u64,
}

impl Account {
    /// Each item, by its label in metrics.
    #[must_use]
    pub const fn items(&self) -> [(&'static str, u64); 5] {
        [
            ("preallocated", self.preallocated),
            ("removing", self.removing),
            ("quarantine", self.quarantine),
            ("deleted_topics", self.deleted_topics),
            ("stray", self.stray),
        ]
    }
}

/// The state of this module in one directory.
#[derive(Debug)]
pub(super) struct Ledger {
    budget: Budget,
    quarantine: blocking::Mutex<Quarantine>,
    /// The bytes of each stray directory, by its name.
    strays: blocking::Mutex<BTreeMap<String, u64>>,
    /// The free bytes that a repair lacked since the last pass.
    wanted: AtomicU64,
}

impl Ledger {
    pub(super) fn new(device: Option<u64>) -> Self {
        Self {
            budget: Budget::of(device),
            quarantine: blocking::Mutex::default(),
            strays: blocking::Mutex::default(),
            wanted: AtomicU64::new(0),
        }
    }
}

impl LogDir {
    /// Whether the directory of `tp` is a stray that has kept its name.
    #[must_use]
    pub fn is_stray(&self, tp: &TopicPartition) -> bool {
        self.ledger.strays.lock().contains_key(&tp.to_string())
    }

    /// What it holds besides live replicas. Does no I/O.
    #[must_use]
    pub fn account(&self) -> Account {
        let deleted_topics = self.trashed().iter().map(|(_, bytes)| bytes).sum();
        let quarantine = self.ledger.quarantine.lock().bytes();
        let strays = self.ledger.strays.lock();
        Account {
            preallocated: self.ledger.budget.granted_here(),
            removing: self.removing_bytes(),
            quarantine,
            deleted_topics,
            stray: strays.values().sum(),
            strays: strays.len() as u64,
        }
    }

    /// Counts the directory `name` as a stray for as long as it exists.
    pub fn note_stray(&self, name: &str) {
        // What a quorum recovery has kept of the old metadata is no replica.
        if !name.starts_with(METADATA_LOG) {
            let bytes = self.bytes_in(&self.path.join(name));
            self.ledger.strays.lock().insert(name.to_owned(), bytes);
        }
    }

    pub(super) fn forget_stray(&self, name: &str) {
        self.ledger.strays.lock().remove(name);
    }

    /// Has the next pass free space until `bytes` are free, if it can.
    pub(in crate::log) fn want_space(&self, bytes: u64) {
        self.ledger.wanted.fetch_max(bytes, Ordering::Relaxed);
    }

    /// Brings the account up to date with the disk, where an operator may have removed things.
    pub fn refresh_account(&self) {
        self.refresh_quarantine();
        self.refresh_trash();
        let strays: Vec<_> = self.ledger.strays.lock().keys().cloned().collect();
        for name in strays.iter().filter(|name| self.is_gone(&self.path.join(name))) {
            self.forget_stray(name);
        }
    }

    /// Expires quarantine files by the `retention_ms` of their partitions, and frees what a nearly
    /// full disk or a repair needs. With `keeps_records` no new deletion is decided.
    pub fn free_space(
        &self,
        keeps_records: bool,
        retention_ms: &dyn Fn(&TopicPartition) -> Option<i64>,
        now: Now,
    ) {
        if !keeps_records {
            self.expire_quarantine(retention_ms, now);
        }
        let wanted = self.ledger.wanted.swap(0, Ordering::Relaxed);
        let removing = self.removing_bytes();
        let Ok(space) = self.fs.space(&self.path) else { return };
        if shortfall(space, RELEASE_PERCENT) == 0 && wanted <= space.usable && !self.is_full() {
            return;
        }
        self.hasten_removals(now.mono);
        if keeps_records {
            return;
        }
        let soon = Space { usable: space.usable.saturating_add(removing), ..space };
        let files = self.ledger.quarantine.lock().oldest_first();
        let sizes: Vec<_> = files.iter().map(|file| file.bytes).collect();
        let for_repair = select(&sizes, wanted.saturating_sub(soon.usable));
        let chosen = for_repair.filter(|chosen| !chosen.is_empty());
        let reason = Reason::DiskFull { free: space.usable, total: space.total };
        for at in chosen.unwrap_or_else(|| choose(soon, &sizes)) {
            self.delete_quarantined(&files[at], reason, now);
        }
    }

    pub(super) fn is_gone(&self, path: &std::path::Path) -> bool {
        matches!(self.fs.stat(path), Ok(None))
    }

    /// The bytes of the files in `partition_dir`; 0 if it cannot be listed.
    pub(super) fn bytes_in(&self, partition_dir: &std::path::Path) -> u64 {
        self.fs.read_dir(partition_dir).unwrap_or_default().iter().map(|file| file.len).sum()
    }
}
