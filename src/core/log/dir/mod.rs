//! A log directory: its lock, what it holds, its checkpoint files, the clean-shutdown marker, the
//! names that wait for removal, and whether it is still usable (`LogManager.java`,
//! `CleanShutdownFileHandler.java`).
//!
//! A failed write or sync takes the directory offline for good: the page cache no longer says what
//! the disk holds, so that nothing is ever tried again.

pub(super) mod assigned;
mod barrier;
pub mod buffered;
mod copy;
pub mod created;
mod disk_full;
mod failed_sync;
pub(crate) mod flush_driver;
pub mod future;
pub(super) mod journal;
mod opener;
pub(super) mod removal;
pub(super) mod space;
mod stall;
pub(super) mod state;
mod sync_driver;
mod tail;
pub(super) mod trash;
mod volume;

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
};

pub use self::opener::Opener;
use self::{
    buffered::AppendBuffers,
    disk_full::DiskFullState,
    future::Futures,
    journal::Journal,
    removal::Removals,
    space::Ledger,
    stall::{Monitor, MonitoredFs},
    state::{CleanEntry, DirState, Leftover},
    trash::Trash,
};
use super::{
    checkpoint::{self, CHECKPOINT_BYTES_MAX},
    error::{LogError, is_full, is_missing},
    files::FileCache,
    gate::Reason,
    integrity::corrupt::CorruptLogs,
    names::{self, LeftoverKind},
};
use crate::{
    base::{
        Mono, Offset, TopicPartition, Uuid, blocking,
        ports::{FileLock, Fs, Space, Volume},
    },
    record::batch::crc32c,
};

const LOCK: &str = ".lock";
pub(super) const CLEAN_MARKER: &str = ".kafka_cleanshutdown";
pub(super) const CLEAN_LOGS: &str = ".vltava_clean_logs";
/// The name of the metadata log's directory.
pub const METADATA_LOG: &str = "__cluster_metadata-0";
/// Syncing the files of so many logs takes longer than whatever else waits to be written.
const MANY_LOGS: usize = 256;
/// Small files beside the logs: markers and `partition.metadata`.
pub(super) const SMALL_FILE_BYTES_MAX: u64 = 4096;

/// The checkpoint files of offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetFile {
    /// Flushed up to here.
    RecoveryPoint,
    /// High watermarks.
    HighWatermark,
    /// Log start offsets that lie above the first segment's base.
    LogStart,
    /// First dirty offsets of compacted logs.
    Cleaner,
}

impl OffsetFile {
    /// The file's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::RecoveryPoint => "recovery-point-offset-checkpoint",
            Self::HighWatermark => "replication-offset-checkpoint",
            Self::LogStart => "log-start-offset-checkpoint",
            Self::Cleaner => "cleaner-offset-checkpoint",
        }
    }
}

/// A log directory in use by this process. Shared by its logs.
#[derive(Debug)]
pub struct LogDir {
    fs: Arc<dyn Fs>,
    path: PathBuf,
    files: Arc<FileCache>,
    volume: Option<Box<dyn Volume>>,
    /// The volume has reported a failed write, which it does once.
    volume_failed: AtomicBool,
    /// Of two syncs at once, only one would get the error.
    volume_syncing: blocking::Mutex<()>,
    /// The threads that help a flush now.
    sync_helpers: AtomicUsize,
    offline: OnceLock<String>,
    is_copy: AtomicBool,
    disk_full: DiskFullState,
    monitor: Arc<Monitor>,
    corrupt_logs: CorruptLogs,
    removals: blocking::Mutex<Removals>,
    ledger: Ledger,
    journal: Journal,
    pub(super) buffers: AppendBuffers,
    /// Held while the manifest is written.
    pub(super) manifest_lock: blocking::Mutex<()>,
    pub(super) futures: Mutex<Futures>,
    trash: blocking::Mutex<Trash>,
    next_log_id: AtomicU64,
    /// The open logs that have files, by their ids.
    stored: blocking::Mutex<BTreeMap<u64, TopicPartition>>,
    _lock: Box<dyn FileLock>,
}

impl LogDir {
    /// Locks and reads the directory at `path`, which must exist, and replays its journals. Before
    /// the first log is changed, [`LogDir::take_marker`] and [`LogDir::settle`] are to follow.
    ///
    /// # Errors
    /// `Locked`, `Io` if the directory cannot be read, or `Full` if the replay finds no space.
    pub fn open(
        fs: Arc<dyn Fs>,
        path: &Path,
        files: Arc<FileCache>,
    ) -> Result<(Arc<Self>, DirState), LogError> {
        Self::open_by(Opener::Node, fs, path, files)
    }

    fn open_by(
        opener: Opener,
        fs: Arc<dyn Fs>,
        path: &Path,
        files: Arc<FileCache>,
    ) -> Result<(Arc<Self>, DirState), LogError> {
        let path = fs.canonical(path).map_err(|e| io_error("opening", path, e))?;
        let lock = match fs.lock(&path.join(LOCK)) {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Err(LogError::Locked(path)),
            done => done.map_err(|e| io_error("locking", &path, e))?,
        };
        let monitor = Monitor::new(Arc::clone(&fs));
        let dir = Arc::new_cyclic(|dir| Self {
            volume: fs.volume(&path),
            ledger: Ledger::new(fs.device(&path)),
            volume_failed: AtomicBool::new(false),
            fs: Arc::new(MonitoredFs::new(Arc::clone(&monitor), dir.clone())),
            path,
            files,
            offline: OnceLock::new(),
            is_copy: AtomicBool::new(false),
            disk_full: DiskFullState::default(),
            monitor,
            corrupt_logs: CorruptLogs::default(),
            removals: blocking::Mutex::default(),
            futures: Mutex::default(),
            trash: blocking::Mutex::default(),
            next_log_id: AtomicU64::new(0),
            stored: blocking::Mutex::default(),
            volume_syncing: blocking::Mutex::default(),
            sync_helpers: AtomicUsize::new(0),
            journal: Journal::default(),
            buffers: AppendBuffers::default(),
            manifest_lock: blocking::Mutex::default(),
            _lock: lock,
        });
        let state = dir.read_state()?;
        dir.is_copy.fetch_or(opener == Opener::AcceptCopy, Ordering::AcqRel);
        if opener == Opener::Node {
            dir.rewrite_failed_syncs()?;
        }
        dir.replay_journal(opener, state.clean)?;
        dir.replay_ring(opener, state.clean)?;
        // An operator or an older version may have removed their files.
        barrier::ALL.into_iter().try_for_each(|name| dir.lift_barrier(name))?;
        state.partitions.iter().for_each(|found| dir.expect_quarantined(&found.tp));
        let strays = state.leftovers.iter().filter(|leftover| leftover.fate == LeftoverKind::Stray);
        strays.for_each(|stray| dir.note_stray(&stray.name));
        Ok((dir, state))
    }

    /// The canonical path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The file system.
    #[must_use]
    pub fn fs(&self) -> &Arc<dyn Fs> {
        &self.fs
    }

    /// The cache of open files.
    #[must_use]
    pub fn files(&self) -> &FileCache {
        &self.files
    }

    /// The logs here that are known to be corrupt.
    #[must_use]
    pub fn corrupt_logs(&self) -> &CorruptLogs {
        &self.corrupt_logs
    }

    /// Whether a write failed for lack of space and no space was freed since. Takes no lock and does
    /// no I/O.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.disk_full.is_full()
    }

    /// Why the directory is offline; `None` while it is well.
    #[must_use]
    pub fn offline_reason(&self) -> Option<&str> {
        self.offline.get().map(String::as_str)
    }

    /// Takes the directory offline. The first reason stays.
    pub fn fail(&self, reason: impl Into<String>) {
        let reason = reason.into();
        if self.offline.set(reason.clone()).is_ok() {
            tracing::error!(dir = %self.path.display(), reason, "Log directory is offline");
        }
    }

    /// # Errors
    /// `Offline` once the directory failed.
    pub fn check(&self) -> Result<(), LogError> {
        match self.offline.get() {
            None => Ok(()),
            Some(r) => Err(LogError::Offline { path: self.path.clone(), reason: r.clone() }),
        }
    }

    /// The error for `e`: a full disk is retriable, anything else takes the directory offline.
    pub(super) fn fault(&self, doing: &str, at: &Path, e: io::Error) -> LogError {
        let context = format!("{doing} {}", at.display());
        if is_full(&e) {
            self.disk_full.is_short(&*self.fs, &self.path);
            return LogError::Full(context);
        }
        self.fail(format!("{context}: {e}"));
        LogError::Io { context, source: e }
    }

    /// Size and free space of the file system.
    ///
    /// # Errors
    /// `Io`.
    pub fn space(&self) -> Result<Space, LogError> {
        self.fs
            .space(&self.path)
            .map_err(|e| self.fault("checking the free space of", &self.path, e))
    }

    /// Whether the file system has space to spare; false if it does not say.
    #[must_use]
    pub fn is_roomy(&self) -> bool {
        self.fs.space(&self.path).is_ok_and(|s| s.is_roomy())
    }

    /// A number that no other log of this directory has.
    pub(super) fn log_id(&self) -> u64 {
        self.next_log_id.fetch_add(1, Ordering::Relaxed)
    }

    /// The partitions whose open logs have files here, future replicas included. Periodic work looks
    /// only at these, so that a partition that was never written costs nothing.
    #[must_use]
    pub fn stored_logs(&self) -> Vec<TopicPartition> {
        self.stored.lock().values().cloned().collect()
    }

    pub(super) fn add_stored(&self, log_id: u64, tp: &TopicPartition) {
        self.stored.lock().insert(log_id, tp.clone());
    }

    pub(super) fn remove_stored(&self, log_id: u64) {
        self.stored.lock().remove(&log_id);
    }

    /// The topic id in `partition.metadata`; `None` if the file is absent or unreadable.
    ///
    /// # Errors
    /// `Io` if reading fails.
    pub fn topic_id(&self, tp: &TopicPartition) -> Result<Option<Uuid>, LogError> {
        let path = self.partition_dir(tp).join(names::PARTITION_METADATA);
        let Some(text) = self.read_text(&path, SMALL_FILE_BYTES_MAX)? else { return Ok(None) };
        Ok(names::topic_id_in(&text))
    }

    /// Writes an offset checkpoint atomically and durably.
    ///
    /// # Errors
    /// `Full`: the old file stays; the caller tries again at the next round. `Io`: offline.
    pub fn write_offsets(
        &self,
        file: OffsetFile,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), LogError> {
        self.check()?;
        self.write_atomic(&self.path.join(file.name()), &checkpoint::offsets_text(offsets))
    }

    /// The last act of a clean stop, after every log was closed and the checkpoints were written:
    /// remembers the logs, then leaves the marker.
    ///
    /// # Errors
    /// `Full` or `Io`: the next start recovers.
    pub fn mark_clean(
        &self,
        broker_epoch: i64,
        logs: &BTreeMap<TopicPartition, CleanEntry>,
    ) -> Result<(), LogError> {
        self.close_ring()?;
        self.close_journal()?;
        self.mark_stopped()?;
        let seal = self.seal()?;
        let text = checkpoint::text(logs.iter().map(|(tp, e)| {
            format!(
                "{} {} {} {} {} {}",
                tp.topic, tp.partition, e.topic_id, e.log_start, e.end, e.size
            )
        }));
        self.write_atomic(&self.path.join(CLEAN_LOGS), &format!("{seal}\n{text}"))?;
        let marker = format!("{{\"version\":0,\"brokerEpoch\":{broker_epoch}}}");
        self.write_atomic(&self.path.join(CLEAN_MARKER), &marker)
    }

    /// Renames the directory of `tp` to `*-delete`, and removes it when `due` has come. `unique` is a
    /// fresh id. The files of the partition's `Log` must be closed.
    ///
    /// # Errors
    /// `Full` or `Io`. A directory that does not exist is no error.
    pub fn delete_log(
        &self,
        tp: &TopicPartition,
        reason: Reason,
        unique: Uuid,
        due: Mono,
    ) -> Result<(), LogError> {
        self.delete_log_unsynced(tp, reason, unique, due)?;
        self.sync_renames()
    }

    /// For many logs, which then share one [`LogDir::sync_renames`].
    ///
    /// # Errors
    /// As [`LogDir::delete_log`].
    pub fn delete_log_unsynced(
        &self,
        tp: &TopicPartition,
        reason: Reason,
        unique: Uuid,
        due: Mono,
    ) -> Result<(), LogError> {
        if self.check().is_ok() && self.is_gone(&self.path.join(tp.to_string())) {
            return Ok(());
        }
        let permit = reason.permit(tp, format_args!("the log in {}", self.path.display()));
        if let Some(name) = self.rename_log(tp, LeftoverKind::Delete, unique)? {
            self.schedule_dirs(&permit, vec![self.path.join(name)], due);
        }
        Ok(())
    }

    /// Renames the directory of `tp` to `*-stray`, which is kept and reported.
    ///
    /// # Errors
    /// As [`LogDir::delete_log`].
    pub fn keep_as_stray(&self, tp: &TopicPartition, unique: Uuid) -> Result<(), LogError> {
        if let Some(name) = self.rename_log(tp, LeftoverKind::Stray, unique)? {
            self.note_stray(&name);
        }
        self.sync_renames()
    }

    /// Returns the new name; `None` if there is no such directory. It is not synced yet.
    pub(super) fn rename_log(
        &self,
        tp: &TopicPartition,
        fate: LeftoverKind,
        unique: Uuid,
    ) -> Result<Option<String>, LogError> {
        self.check()?;
        let (from, name) = (self.path.join(tp.to_string()), names::doomed_dir(tp, unique, fate));
        match self.fs.rename(&from, &self.path.join(&name)) {
            Err(e) if is_missing(&e) => return Ok(None),
            done => done.map_err(|e| self.fault("renaming", &from, e))?,
        }
        self.forget_stray(&tp.to_string());
        self.removals.lock().renames += 1;
        Ok(Some(name))
    }

    /// Removes a directory that an earlier run renamed, when `due` has come.
    pub fn delete_leftover(&self, leftover: &Leftover, reason: Reason, due: Mono) {
        let path = self.path.join(&leftover.name);
        let permit = reason.permit(&leftover.tp, format_args!("{}", path.display()));
        self.schedule_dirs(&permit, vec![path], due);
    }

    pub(super) fn write_atomic(&self, path: &Path, text: &str) -> Result<(), LogError> {
        let done = self.fs.write_atomic(path, text.as_bytes());
        done.map_err(|e| self.fault("writing", path, e))?;
        self.disk_full.look(&*self.fs, &self.path);
        Ok(())
    }

    pub(super) fn sync_dir(&self, path: &Path) -> Result<(), LogError> {
        self.fs.sync_dir(path).map_err(|e| self.fault("syncing", path, e))
    }

    /// The text of a file; `None` if it is absent or not UTF-8.
    pub(super) fn read_text(&self, path: &Path, max: u64) -> Result<Option<String>, LogError> {
        match self.fs.read(path, max) {
            Ok(bytes) => Ok(String::from_utf8(bytes).ok()),
            Err(e) if is_missing(&e) => Ok(None),
            Err(e) => Err(self.fault("reading", path, e)),
        }
    }

    /// What binds the remembered logs to their checkpoint: another broker that ran on the
    /// directory since has rewritten that.
    pub(super) fn seal(&self) -> Result<u32, LogError> {
        let path = self.path.join(OffsetFile::RecoveryPoint.name());
        let text = self.read_text(&path, CHECKPOINT_BYTES_MAX)?.unwrap_or_default();
        Ok(crc32c(text.as_bytes()))
    }
}

fn io_error(doing: &str, at: &Path, source: io::Error) -> LogError {
    LogError::Io { context: format!("{doing} {}", at.display()), source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{Now, ports::OpenMode};
    use crate::log::FoundPartition;
    use crate::testing::fs::SimFs;

    fn open(fs: &SimFs) -> (Arc<LogDir>, DirState) {
        let files = Arc::new(FileCache::new(100));
        LogDir::open(Arc::new(fs.clone()), Path::new("/data"), files).unwrap()
    }

    fn sim() -> SimFs {
        let fs = SimFs::new(7);
        fs.create_dir_all(Path::new("/data")).unwrap();
        fs.sync_dir(Path::new("/")).unwrap();
        fs
    }

    fn put(fs: &SimFs, path: &str, content: &str) {
        let file = fs.open(Path::new(path), OpenMode::Truncate).unwrap();
        file.write_all_at(&[content.as_bytes()], 0).unwrap();
    }

    fn entry(end: Offset) -> CleanEntry {
        CleanEntry { topic_id: Uuid([9; 16]), log_start: 0, end, size: 100 }
    }

    #[test]
    fn a_clean_stop_is_remembered_once() {
        let fs = sim();
        let tp = TopicPartition::new("a", 0);
        {
            let (dir, state) = open(&fs);
            assert!(!state.clean);
            fs.create_dir_all(Path::new("/data/a-0")).unwrap();
            let points = BTreeMap::from([(tp.clone(), 5)]);
            dir.write_offsets(OffsetFile::RecoveryPoint, &points).unwrap();
            dir.mark_clean(77, &BTreeMap::from([(tp.clone(), entry(5))])).unwrap();
            let text = fs.read(Path::new("/data/.kafka_cleanshutdown"), 100).unwrap();
            assert_eq!(text, br#"{"version":0,"brokerEpoch":77}"#);
        }
        let (_, state) = open(&fs.crash());
        assert!(state.clean, "what the marker says is durable");
        let (dir, state) = open(&fs);
        assert_eq!((state.clean, state.broker_epoch), (true, Some(77)));
        assert_eq!(state.partitions, [FoundPartition { tp, known: Some(entry(5)) }]);
        drop(dir);
        let (dir, state) = open(&fs);
        assert!(state.clean, "to look at it changes nothing");
        dir.take_marker().unwrap();
        drop(dir);
        let (_, state) = open(&fs.crash());
        assert!(!state.clean, "taking the marker is durable");
    }

    #[test]
    fn another_broker_in_between_voids_what_was_remembered() {
        let fs = sim();
        let tp = TopicPartition::new("a", 0);
        let (dir, _) = open(&fs);
        fs.create_dir_all(Path::new("/data/a-0")).unwrap();
        dir.write_offsets(OffsetFile::RecoveryPoint, &BTreeMap::from([(tp.clone(), 5)])).unwrap();
        dir.mark_clean(1, &BTreeMap::from([(tp, entry(5))])).unwrap();
        drop(dir);
        put(&fs, "/data/recovery-point-offset-checkpoint", "0\n2\na 0 5\nb 0 1\n");
        let (_, state) = open(&fs);
        assert!(state.clean);
        assert_eq!(state.partitions[0].known, None);
    }

    #[test]
    fn the_lock_is_exclusive_and_the_listing_sorted_out() {
        let fs = sim();
        let (a, _) = open(&fs);
        let again =
            LogDir::open(Arc::new(fs.clone()), Path::new("/data"), Arc::new(FileCache::new(1)));
        assert!(matches!(again, Err(LogError::Locked(_))));
        let tp = TopicPartition::new("gone", 1);
        for name in ["gone-1", "__cluster_metadata-0", "x-0.1-delete", "lost+found"] {
            fs.create_dir_all(&Path::new("/data").join(name)).unwrap();
        }
        put(&fs, "/data/replication-offset-checkpoint", "0\n9\n");
        let now = Now { mono: Mono(5), wall_ms: 0 };
        let reason = Reason::TopicDeleted { metadata_offset: 9 };
        a.delete_log(&tp, reason, Uuid([1; 16]), now.mono.after_ms(60_000)).unwrap();
        a.delete_log(&tp, reason, Uuid([2; 16]), now.mono.after_ms(60_000)).unwrap();
        assert_eq!(a.next_removal(), now.mono.after_ms(60_000));
        drop(a);
        let (b, state) = open(&fs);
        assert!(state.has_metadata_log && state.high_watermarks.is_empty());
        assert_eq!(state.partitions, []);
        assert_eq!((&state.leftovers[0].tp, state.leftovers[0].fate), (&tp, LeftoverKind::Delete));
        b.delete_leftover(&state.leftovers[0], Reason::Resumed, Mono(1));
        assert!(!b.remove_some(Mono(0)).unwrap());
        assert_eq!(b.next_removal(), Mono(1));
        assert!(!b.remove_some(Mono(1)).unwrap());
        drop(b);
        assert!(open(&fs).1.leftovers.is_empty());
    }

    #[test]
    fn partition_metadata() {
        let fs = sim();
        let (dir, _) = open(&fs);
        let tp = TopicPartition::new("a", 0);
        assert_eq!(dir.topic_id(&tp).unwrap(), None);
        fs.create_dir_all(Path::new("/data/a-0")).unwrap();
        let path = "/data/a-0/partition.metadata";
        put(&fs, path, "version: 0\ntopic_id: AQEBAQEBAQEBAQEBAQEBAQ\n");
        assert_eq!(dir.topic_id(&tp).unwrap(), Some(Uuid([1; 16])));
        put(&fs, path, "");
        assert_eq!(dir.topic_id(&tp).unwrap(), None, "torn by a power cut");
    }

    #[test]
    fn a_fault_takes_the_directory_offline_and_a_full_disk_does_not() {
        let fs = sim();
        let (dir, _) = open(&fs);
        let none = BTreeMap::new();
        fs.fill_disk();
        let full = dir.write_offsets(
            OffsetFile::LogStart,
            &BTreeMap::from([(TopicPartition::new("a", 0), 1)]),
        );
        assert!(matches!(full, Err(LogError::Full(_))), "{full:?}");
        assert_eq!(dir.offline_reason(), None);
        assert!(dir.disk_full.is_full(), "said once, until there is room again");
        fs.free_disk();
        dir.write_offsets(OffsetFile::LogStart, &none).unwrap();
        assert!(!dir.disk_full.is_full());
        fs.fail_next(crate::testing::fs::Op::Sync, "log-start", io::ErrorKind::Other);
        let failed = dir.write_offsets(OffsetFile::LogStart, &none);
        assert!(matches!(failed, Err(LogError::Io { .. })));
        assert!(dir.offline_reason().unwrap().contains("log-start"));
        let after = dir.write_offsets(OffsetFile::LogStart, &none);
        assert!(matches!(after, Err(LogError::Offline { .. })), "never tried again");
    }
}
