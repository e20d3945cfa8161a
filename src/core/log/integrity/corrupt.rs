//! Corrupt offset ranges, and the registry of a log directory's corrupt logs.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::PathBuf,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use crate::base::{Offset, TopicPartition};

/// Offsets whose records a replica should have but cannot read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CorruptRange {
    /// The first unreadable offset.
    pub from: Offset,
    /// The offset after the last unreadable one.
    pub to: Offset,
    /// The segment file that should hold them.
    pub file: PathBuf,
    /// What is wrong with the file.
    pub cause: String,
}

impl fmt::Display for CorruptRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "offsets {} to {} in {} cannot be read: {}",
            self.from,
            self.to - 1,
            self.file.display(),
            self.cause
        )
    }
}

#[derive(Debug, Default)]
struct Registry {
    /// By segment, which owns the ranges: they disappear with it.
    ranges: BTreeMap<(TopicPartition, Offset), Weak<[CorruptRange]>>,
    suspects: BTreeSet<TopicPartition>,
    rebuilt_files: u64,
}

/// The corrupt logs of one directory. Reading it takes no partition lock and no I/O, so health
/// checks can poll it.
#[derive(Debug, Default)]
pub struct CorruptLogs(Mutex<Registry>, AtomicU64);

impl CorruptLogs {
    /// Every corrupt log with its ranges, in offset order.
    #[must_use]
    pub fn all(&self) -> BTreeMap<TopicPartition, Vec<CorruptRange>> {
        let mut out: BTreeMap<_, Vec<_>> = BTreeMap::new();
        self.lock().ranges.retain(|(tp, _), ranges| {
            let Some(ranges) = ranges.upgrade() else { return false };
            out.entry(tp.clone()).or_default().extend_from_slice(&ranges);
            true
        });
        out
    }

    /// Takes the logs in which a lookup met a wrong index entry.
    pub fn take_suspects(&self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut self.lock().suspects)
    }

    /// How many missing or corrupt derived files were rebuilt since the directory was opened.
    #[must_use]
    pub fn rebuilt_files(&self) -> u64 {
        self.lock().rebuilt_files
    }

    pub(in crate::log) fn register(
        &self,
        tp: &TopicPartition,
        base: Offset,
        ranges: &Arc<[CorruptRange]>,
    ) {
        self.lock().ranges.insert((tp.clone(), base), Arc::downgrade(ranges));
        self.1.fetch_add(1, Ordering::Relaxed);
    }

    /// Changes whenever a segment in this directory gets a corrupt range.
    pub(in crate::log) fn version(&self) -> u64 {
        self.1.load(Ordering::Relaxed)
    }

    pub(in crate::log) fn suspect(&self, tp: &TopicPartition) {
        self.lock().suspects.insert(tp.clone());
    }

    pub(super) fn count_rebuilt(&self) {
        self.lock().rebuilt_files += 1;
    }

    fn lock(&self) -> MutexGuard<'_, Registry> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
