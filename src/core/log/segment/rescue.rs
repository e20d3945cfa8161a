//! Saves a segment that was deleted under a running broker, while its descriptor is still open.
//!
//! The copy is made without the log's lock, which is taken only for the last appends and the rename.
//! If it does not fit, the descriptor is closed all the same: the segment was probably deleted to
//! free space, and only a recorded loss is repaired from other replicas. Bad sectors are copied as
//! corrupt bytes, which the scrub then records like those of any other segment. An error in writing
//! the copy may pass, so it ends the scrub and leaves the descriptor open.
//!
//! So does a lack of space on a partition's sole replica, which nothing could repair. Retention,
//! DeleteRecords and a restart still free that space.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    Segment,
    window::{Access, Window},
};
use crate::{
    base::{
        Offset,
        ports::{File, Fs, OpenMode},
    },
    log::{
        Log, LogDir, LogError,
        error::is_full,
        integrity::{Interrupted, LogAccess},
        log::SegmentPaths,
        names,
    },
};

/// Bytes that are copied at once, and that may be left to copy under the lock.
const COPY_BYTES: usize = 1 << 20;
/// How often the copy tries to catch up with appends, before it makes them wait.
const ROUNDS_MAX: usize = 16;

/// A segment that only its descriptor still has.
pub(in crate::log) struct Deleted {
    dir: Arc<LogDir>,
    /// The log's id and its count of truncations: under both, the segment only grows.
    version: (u64, u32),
    base: Offset,
    path: PathBuf,
    /// Keeps the records, even if the cache closes its descriptor.
    file: Arc<dyn File>,
    size: u64,
    is_sole_replica: bool,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("only {0} bytes are free")]
    NoSpace(u64),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
}

/// What follows a round of copying.
enum Next {
    Restored,
    /// The segment was removed or replaced meanwhile.
    Obsolete,
    /// The segment has grown to this size.
    CatchUp(Arc<dyn File>, u64),
}

impl Log {
    /// Records whether no other replica could repair this log.
    pub const fn set_sole_replica(&mut self, is_sole_replica: bool) {
        self.integrity.is_sole_replica = is_sole_replica;
    }

    /// Those of the segments at `positions` that only their descriptors still have.
    pub(in crate::log) fn find_deleted(
        &mut self,
        positions: Range<usize>,
    ) -> Result<Vec<Deleted>, LogError> {
        let (paths, version) = (SegmentPaths::of(&self.dir, &self.tp), (self.id, self.truncations));
        let is_open = |s: &&mut Segment| s.file.is_open() || s.buffered_file().is_some();
        let is_sole_replica = self.integrity.is_sole_replica;
        let mut found = Vec::new();
        for segment in self.segments[positions].iter_mut().filter(is_open) {
            let (base, size, file) = (segment.base, segment.size, segment.log_file(paths)?);
            let path = paths.path(base, names::LOG);
            let fault = |e| paths.dir.fault("checking", &path, e);
            if size > 0
                && is_gone(&**paths.dir.fs(), &path).map_err(fault)?
                && !file.is_empty().map_err(fault)?
            {
                paths.restore_dir()?;
                let dir = Arc::clone(&self.dir);
                found.push(Deleted { dir, version, base, path, file, size, is_sole_replica });
            }
        }
        if is_sole_replica {
            // The first that does not fit ends the scrub.
            found.sort_by_key(|deleted| deleted.size);
        }
        Ok(found)
    }
}

impl Deleted {
    /// Writes the file again. If that does not fit, and the partition has another replica, it
    /// leaves it to the scrub to record the loss.
    pub(in crate::log) fn rescue(self, access: &impl LogAccess) -> Result<(), Interrupted> {
        let path = self.path.display();
        match self.restore(access) {
            Ok(false) => Ok(()),
            Ok(true) => {
                tracing::warn!(
                    "Restored {path}, which was deleted while in use. To free space, lower the \
                     retention"
                );
                let mut parents = self.path.ancestors().skip(1).take(2);
                Ok(parents.try_for_each(|parent| self.dir.sync_dir(parent))?)
            }
            Err(Failure::Interrupted(e)) => Err(e),
            Err(Failure::Io(source)) if self.is_sole_replica || !is_full(&source) => {
                self.keep_open(access, source)
            }
            Err(Failure::NoSpace(usable)) if self.is_sole_replica => {
                let text = format!(
                    "it has no other replica, and needs {} free bytes, but the disk has {usable}",
                    self.size * 2
                );
                self.keep_open(access, io::Error::other(text))
            }
            Err(e) => {
                tracing::error!(
                    "Failed to restore {path}, which was deleted while in use: {e}. Its records \
                     count as lost on this replica. To free space, lower the retention"
                );
                access.with(|log| {
                    if let Some(segment) = self.segment(log) {
                        segment.suspect = true;
                        segment.close_files(self.dir.files());
                    }
                    Ok(())
                })
            }
        }
    }

    /// Ends the scrub, which would close the descriptor.
    fn keep_open(&self, access: &impl LogAccess, source: io::Error) -> Result<(), Interrupted> {
        let path = self.path.display();
        tracing::error!(
            "Failed to restore {path}, which was deleted while in use: {source}. Fix that \
             and run `vltava scrub`. After a restart its records count as lost on this \
             replica"
        );
        // The first retry comes at once, as the cache may close the descriptor.
        access.with(|log| {
            let tp = log.tp.clone();
            if let Some(segment) = self.segment(log) {
                segment.request_scrub(SegmentPaths::of(&self.dir, &tp));
            }
            Ok(())
        })?;
        Err(LogError::Io { context: format!("restoring {path}"), source }.into())
    }

    /// Returns whether the file was still needed.
    fn restore(&self, access: &impl LogAccess) -> Result<bool, Failure> {
        // Twice its size, so that appends do not meet a full disk meanwhile.
        let fs = &**self.dir.fs();
        let usable = fs.space(self.dir.path()).map_or(u64::MAX, |space| space.usable);
        if usable / 2 < self.size {
            return Err(Failure::NoSpace(usable));
        }

        // Two scrubs may run at once.
        let tmp = self.path.with_extension(format!("{}{}", self.dir.log_id(), names::TMP));
        write_copy(fs, &tmp, |target| {
            let (mut source, mut bytes) = (Arc::clone(&self.file), 0..self.size);
            let mut rounds = 0;
            loop {
                copy_synced(&source, target, bytes.clone())?;
                rounds += 1;
                let rest_max = if rounds < ROUNDS_MAX { COPY_BYTES as u64 } else { u64::MAX };
                match access
                    .with(|log| Ok(self.finish(log, target, &tmp, bytes.end, rest_max)))??
                {
                    Next::Restored => return Ok(true),
                    Next::Obsolete => return Ok(false),
                    Next::CatchUp(file, size) => (source, bytes) = (file, bytes.end..size),
                }
            }
        })
    }

    /// Puts the copy, which has the first `copied` bytes, in place unless it lacks over `rest_max`.
    fn finish(
        &self,
        log: &mut Log,
        target: &dyn File,
        tmp: &Path,
        copied: u64,
        rest_max: u64,
    ) -> Result<Next, Failure> {
        if !Arc::ptr_eq(&log.dir, &self.dir) || (log.id, log.truncations) != self.version {
            return Err(Interrupted::Changed.into());
        }
        let (fs, tp) = (&**self.dir.fs(), log.tp.clone());
        let Some(segment) = self.segment(log) else { return Ok(Next::Obsolete) };
        if segment.size < copied || !is_gone(fs, &self.path)? {
            return Ok(Next::Obsolete);
        }

        if segment.size > copied {
            // The file that was found may lack buffered appends.
            let file =
                segment.log_file(SegmentPaths::of(&self.dir, &tp)).map_err(Interrupted::Log)?;
            if segment.size - copied > rest_max {
                return Ok(Next::CatchUp(file, segment.size));
            }
            copy_synced(&file, target, copied..segment.size)?;
        }

        fs.rename(tmp, &self.path)?;
        segment.close_files(self.dir.files());
        // A scrub of only the suspects has to read the copy too.
        segment.request_scrub(SegmentPaths::of(&self.dir, &tp));
        Ok(Next::Restored)
    }

    fn segment<'a>(&self, log: &'a mut Log) -> Option<&'a mut Segment> {
        let at = log.segments.binary_search_by_key(&self.base, |segment| segment.base).ok()?;
        log.segments.get_mut(at).filter(|_| Arc::ptr_eq(&log.dir, &self.dir))
    }
}

/// Opening a deleted file by its path creates it empty.
fn is_gone(fs: &dyn Fs, path: &Path) -> io::Result<bool> {
    Ok(fs.stat(path)?.is_none_or(|entry| entry.len == 0))
}

/// Has `fill` write the file `tmp`, and removes that unless `fill` says that it has renamed it.
fn write_copy(
    fs: &dyn Fs,
    tmp: &Path,
    fill: impl FnOnce(&dyn File) -> Result<bool, Failure>,
) -> Result<bool, Failure> {
    let target = fs.open(tmp, OpenMode::Truncate)?;
    let renamed = fill(&*target);
    if !matches!(renamed, Ok(true)) {
        _ = fs.remove_file(tmp);
    }
    renamed
}

/// Copies as much of `bytes` as `source` has. The scrub finds what is missing.
fn copy_synced(source: &Arc<dyn File>, target: &dyn File, bytes: Range<u64>) -> io::Result<()> {
    let end = bytes.end.min(source.len()?);
    let mut buffer = vec![0; COPY_BYTES];
    for position in (bytes.start..end).step_by(COPY_BYTES) {
        buffer.truncate(usize::try_from(end - position).unwrap_or(COPY_BYTES));
        if source.read_exact_at(&mut buffer, position).is_err() {
            // Only the pages that fail again are given up.
            let mut window = Window::new(Arc::clone(source), end, Access::Salvaging);
            buffer = window.bytes(position, buffer.len())?.to_vec();
        }
        target.write_all_at(&[&buffer], position)?;
    }
    target.sync()
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;
    use crate::{
        log::{
            LogConfig,
            fixture::{append, at, new_log, sim, small},
            integrity::{ScrubScope, scrub},
        },
        testing::{
            batches::Batch,
            fs::{Op, SimFs},
        },
    };

    const FILE: &str = "/data/t-0/00000000000000000000.log";

    /// A log with three records, whose only segment is deleted.
    fn deleted() -> (SimFs, RefCell<Log>) {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        append(&mut log, &Batch::of(3, 60, 0), 0).unwrap();
        fs.remove_file(Path::new(FILE)).unwrap();
        (fs, RefCell::new(log))
    }

    fn scrub_all(log: &RefCell<Log>) {
        scrub(log, ScrubScope::All, at(50_000), &mut |_| true).unwrap();
    }

    #[test]
    fn a_rescue_that_does_not_fit_leaves_a_recorded_loss() {
        let faults: [fn(&SimFs, u64); 2] = [
            |fs, size| fs.set_room(Some(size * 2 - 1)),
            |fs, _| fs.fail_next(Op::Write, names::TMP, io::ErrorKind::StorageFull),
        ];
        for fault in faults {
            let (fs, log) = deleted();
            fault(&fs, log.borrow().size());
            let found = log.borrow_mut().find_deleted(0..1).unwrap();
            assert_eq!(found.len(), 1);
            found.into_iter().try_for_each(|deleted| deleted.rescue(&log)).unwrap();

            fs.free_disk();
            scrub_all(&log);
            assert_eq!(log.borrow().corruption().first().map(|range| range.from), Some(0));
            let files = fs.read_dir(Path::new("/data/t-0")).unwrap();
            assert!(files.iter().all(|file| !file.name.ends_with(names::TMP)));
        }
    }

    #[test]
    fn a_sole_replica_keeps_a_deleted_segment_open_until_it_fits() {
        let faults: [fn(&SimFs, u64); 2] = [
            |fs, size| fs.set_room(Some(size * 2 - 1)),
            |fs, _| fs.fail_next(Op::Write, names::TMP, io::ErrorKind::StorageFull),
        ];
        for fault in faults {
            let (fs, log) = deleted();
            log.borrow_mut().set_sole_replica(true);
            fault(&fs, log.borrow().size());
            let found = log.borrow_mut().find_deleted(0..1).unwrap();
            assert!(found.into_iter().try_for_each(|deleted| deleted.rescue(&log)).is_err());

            fs.free_disk();
            scrub_all(&log);
            assert_eq!(fs.stat(Path::new(FILE)).unwrap().unwrap().len, log.borrow().size());
            assert!(log.borrow().corruption().is_empty());
        }
    }

    #[test]
    fn a_rescue_that_fails_for_another_reason_is_retried() {
        let (fs, log) = deleted();
        fs.fail_next(Op::Write, names::TMP, io::ErrorKind::OutOfMemory);
        let found = log.borrow_mut().find_deleted(0..1).unwrap();
        assert!(found.into_iter().try_for_each(|deleted| deleted.rescue(&log)).is_err());
        assert_eq!(log.borrow().dir.corrupt_logs().take_suspects().len(), 1);

        scrub(&log, ScrubScope::Suspects, at(50_000), &mut |_| true).unwrap();
        assert_eq!(fs.stat(Path::new(FILE)).unwrap().unwrap().len, log.borrow().size());
        assert!(log.borrow().corruption().is_empty());
    }

    #[test]
    fn only_a_lasting_read_error_becomes_a_recorded_loss() {
        for lasts in [false, true] {
            let (fs, log) = deleted();
            let found = log.borrow_mut().find_deleted(0..1).unwrap();
            match lasts {
                true => fs.fail_always(Op::Read, FILE, io::ErrorKind::Other),
                false => fs.fail_next(Op::Read, FILE, io::ErrorKind::Other),
            }
            found.into_iter().try_for_each(|deleted| deleted.rescue(&log)).unwrap();

            // The copy is on other sectors.
            fs.heal();
            scrub(&log, ScrubScope::Suspects, at(50_000), &mut |_| true).unwrap();
            let lost_from = log.borrow().corruption().first().map(|range| range.from);
            assert_eq!(lost_from, lasts.then_some(0));
        }
    }

    /// A log that grows by more than `COPY_BYTES` whenever it is not locked.
    struct Busy(RefCell<Log>);

    impl LogAccess for Busy {
        fn with<R>(
            &self,
            f: impl FnOnce(&mut Log) -> Result<R, LogError>,
        ) -> Result<R, Interrupted> {
            append(&mut self.0.borrow_mut(), &Batch::of(1, COPY_BYTES, 0), 0).unwrap();
            self.0.with(f)
        }
    }

    #[test]
    fn a_rescue_that_appends_outpace_ends_under_the_lock() {
        let fs = sim(1);
        let mut log = new_log(&fs, &LogConfig { segment_bytes: 1 << 30, ..small() });
        append(&mut log, &Batch::of(3, 60, 0), 0).unwrap();
        fs.remove_file(Path::new(FILE)).unwrap();
        let found = log.find_deleted(0..1).unwrap();

        let busy = Busy(RefCell::new(log));
        found.into_iter().try_for_each(|deleted| deleted.rescue(&busy)).unwrap();

        let Busy(log) = busy;
        assert_eq!(fs.stat(Path::new(FILE)).unwrap().unwrap().len, log.borrow().size());
        scrub_all(&log);
        assert!(log.borrow().corruption().is_empty());
    }

    #[test]
    fn a_rescue_includes_what_is_appended_meanwhile() {
        let (fs, log) = deleted();
        let found = log.borrow_mut().find_deleted(0..1).unwrap();
        append(&mut log.borrow_mut(), &Batch::of(3, 60, 1), 1).unwrap();
        found.into_iter().try_for_each(|deleted| deleted.rescue(&log)).unwrap();

        assert_eq!(fs.stat(Path::new(FILE)).unwrap().unwrap().len, log.borrow().size());
        scrub_all(&log);
        assert!(log.borrow().corruption().is_empty());
    }
}
