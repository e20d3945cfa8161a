//! Syncs the files of a flush, in a time that hardly grows with their number.
//!
//! Every closed segment adds up to five files to the next flush. Synced one after another on a slow
//! disk, they take longer than the log needs to close as many again, and the backlog grows without
//! bound. So a backlog is synced by one sync of the file system where that is cheaper, and otherwise
//! side by side, which lets the file system commit its journal once for several files.
//!
//! Rejected: delaying a roll until the previous segment is synced. That makes retention and
//! compaction depend on the disk's speed, and does not help a log that rolls by size.

use std::{
    io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

use super::{LogDir, volume::WHOLE_FROM};
use crate::{
    base::{
        Mutant, mutant,
        ports::{File, OpenMode},
    },
    log::{
        error::{LogError, is_missing},
        log::flush::Unsynced,
    },
};

/// What one roll leaves to be synced. More is a backlog.
const FILES_PER_SEGMENT: usize = 5;
/// The threads that all flushes of a directory may add together. They are in `vltava_threads_max`.
const HELPERS_MAX: usize = 15;

impl LogDir {
    /// Syncs these. A failure takes the directory offline.
    pub(in crate::log) fn sync_files(
        &self,
        files: &[Unsynced],
        dirs: &[PathBuf],
    ) -> Result<(), LogError> {
        self.check()?;
        let segments = files.len().div_ceil(FILES_PER_SEGMENT);
        let paths = files.iter().map(|file| &file.path).chain(dirs);
        // Behind much else to write, that one sync would show no progress, and look like a stall.
        let is_cheaper = segments >= WHOLE_FROM && self.is_volume_quiet();
        if is_cheaper && self.is_on_volume(paths) && self.sync_volume() {
            return self.check();
        }

        let missing = match segments > 1 && self.monitor.has_threads() {
            true => self.sync_side_by_side(files)?,
            false => self.sync_one_by_one(files.iter())?,
        };
        self.sync_dirs(dirs, &missing)
    }

    /// As [`LogDir::sync_files`], but another sync waits for one file's pages at most.
    pub(super) fn sync_files_one_by_one(&self, files: &[Unsynced]) -> Result<(), LogError> {
        self.check()?;
        let missing = self.sync_one_by_one(files.iter())?;
        self.sync_dirs(&[], &missing)
    }

    /// Returns the files that no longer exist.
    fn sync_one_by_one<'a>(
        &self,
        files: impl Iterator<Item = &'a Unsynced>,
    ) -> Result<Vec<&'a Path>, LogError> {
        let mut missing = Vec::new();
        for Unsynced { path, file } in files {
            if !mutant(Mutant::BufferUnsynced) {
                self.buffers.write_out(path).map_err(|e| self.fault("writing", path, e))?;
            }
            let cached =
                self.files().get(&mut file.clone(), || Err(io::ErrorKind::NotFound.into()));
            match cached.or_else(|_| self.fs().open(path, OpenMode::ReadWrite)) {
                Ok(file) => self.sync_log_file(&*file, path)?,
                Err(e) if is_missing(&e) => missing.push(path.as_path()),
                Err(e) => return Err(self.fatal("opening a file in", e)),
            }
        }
        Ok(missing)
    }

    /// As [`LogDir::sync_one_by_one`]. This thread takes part, so it needs no helper to finish.
    fn sync_side_by_side<'a>(&self, files: &'a [Unsynced]) -> Result<Vec<&'a Path>, LogError> {
        let next = AtomicUsize::new(0);
        let share = || {
            let take = || files.get(next.fetch_add(1, Ordering::Relaxed));
            self.sync_one_by_one(std::iter::from_fn(take))
        };

        thread::scope(|scope| {
            let spawn = |_| {
                let helper = Helper::hire(&self.sync_helpers)?;
                let work = move || {
                    let _hired = helper;
                    share()
                };
                thread::Builder::new().name("log-sync".to_owned()).spawn_scoped(scope, work).ok()
            };
            let helpers: Vec<_> = (1..files.len()).map_while(spawn).collect();

            let mut missing = share()?;
            for helper in helpers {
                missing.extend(helper.join().unwrap_or_else(|e| std::panic::resume_unwind(e))?);
            }
            Ok(missing)
        })
    }

    /// Also syncs the directories of the `missing` files: a crash must not bring one back unsynced.
    fn sync_dirs(&self, dirs: &[PathBuf], missing: &[&Path]) -> Result<(), LogError> {
        let mut dirs: Vec<&Path> = dirs.iter().map(PathBuf::as_path).collect();
        for dir_path in missing.iter().filter_map(|path| path.parent()) {
            if !dirs.contains(&dir_path) {
                dirs.push(dir_path);
            }
        }

        for dir_path in dirs {
            match self.fs().sync_dir(dir_path) {
                // The partition was deleted or moved meanwhile: nobody rests on its entries
                // (KAFKA-15391).
                Err(e)
                    if is_missing(&e)
                        && dir_path != self.path()
                        && !mutant(Mutant::FlushAfterDeletion) => {}
                done => done.map_err(|e| self.fatal("syncing", e))?,
            }
        }
        Ok(())
    }

    pub(in crate::log) fn sync_file(&self, file: &dyn File) -> Result<(), LogError> {
        match file.sync() {
            Err(_) if mutant(Mutant::RetryFailedSync) && file.sync().is_ok() => Ok(()),
            done => done.map_err(|e| self.fatal("syncing a file in", e)),
        }
    }

    /// Even a full disk is final here: what was written before can be lost.
    pub(in crate::log) fn fatal(&self, doing: &str, e: io::Error) -> LogError {
        let context = format!("{doing} {}", self.path().display());
        self.fail(format!("{context}: {e}"));
        LogError::Io { context, source: e }
    }
}

/// One of a directory's [`HELPERS_MAX`] threads, until it is dropped.
struct Helper<'a>(&'a AtomicUsize);

impl<'a> Helper<'a> {
    fn hire(hired: &'a AtomicUsize) -> Option<Self> {
        let one_more = |count| (count < HELPERS_MAX).then_some(count + 1);
        hired.try_update(Ordering::Relaxed, Ordering::Relaxed, one_more).ok()?;
        Some(Self(hired))
    }
}

impl Drop for Helper<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{
        log::{
            Log, Recovery,
            fixture::{append, at, dir, new_log, open, sim, small},
        },
        testing::{
            batches::Batch,
            fs::{Op, SimFs},
        },
    };

    const BATCHES: i64 = 80;

    /// Forty segments that were never synced.
    fn with_backlog(fs: &SimFs) -> Log {
        let mut log = new_log(fs, &small());
        for n in 0..BATCHES {
            append(&mut log, &Batch::of(1, 1500, n), n).unwrap();
        }
        log
    }

    fn without_volume(log: &Log) {
        log.dir().volume_failed.store(true, Ordering::Release);
        log.dir().start_monitor(Duration::from_secs(3600)).unwrap();
    }

    fn end_after_power_cut(fs: &SimFs) -> i64 {
        let recovery = Recovery::Unclean { recovery_point: 0 };
        open(&dir(&fs.crash()), &small(), recovery).unwrap().log_end_offset()
    }

    #[test]
    fn a_backlog_of_segments_takes_one_sync() {
        let fs = sim(1);
        let mut log = with_backlog(&fs);
        let ticket = log.flush_ticket().unwrap().unwrap();
        _ = fs.take_trace();

        ticket.sync().unwrap();
        assert_eq!(fs.take_trace(), ["syncfs /data"]);
        assert_eq!(end_after_power_cut(&fs), BATCHES);
    }

    #[test]
    fn helpers_sync_every_file_of_a_backlog_and_leave() {
        for seed in 0..10 {
            let fs = sim(seed);
            let mut log = with_backlog(&fs);
            without_volume(&log);

            log.flush(at(0)).unwrap();
            assert_eq!(log.dir().sync_helpers.load(Ordering::Relaxed), 0);
            assert_eq!(end_after_power_cut(&fs), BATCHES);
        }
    }

    #[test]
    fn a_failure_of_any_helper_fails_the_flush() {
        for base in [0, 2, 40, 78] {
            let fs = sim(1);
            let mut log = with_backlog(&fs);
            without_volume(&log);

            fs.fail_next(Op::Sync, &format!("{base:020}.log"), io::ErrorKind::Other);
            assert!(log.flush(at(0)).is_err());
            assert_eq!(log.flushed_offset(), 0);
            assert!(log.dir().offline_reason().is_some());
        }
    }
}
