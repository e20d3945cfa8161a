//! Access to the files of one log.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::{
    base::{
        Offset, TopicPartition,
        ports::{File, FileSlice, OpenMode},
    },
    log::{
        dir::LogDir,
        error::{LogError, is_full, is_missing},
        files::FileRef,
        names,
        segment::absent::Absent,
    },
};

/// Where a segment's files are: everything needed to open one, borrowed from the log.
#[derive(Debug, Clone, Copy)]
pub(in crate::log) struct SegmentPaths<'a> {
    pub(in crate::log) dir: &'a LogDir,
    pub(in crate::log) tp: &'a TopicPartition,
    /// Whether reading may wait for the disk; it fails with [`LogError::Cold`] otherwise.
    pub(in crate::log) may_wait: bool,
}

impl<'a> SegmentPaths<'a> {
    pub(in crate::log) const fn of(dir: &'a LogDir, tp: &'a TopicPartition) -> Self {
        Self { dir, tp, may_wait: true }
    }

    /// What a failed read of `slice` means: that it would have to wait, or that the disk failed.
    pub(in crate::log) fn unread(
        &self,
        base: Offset,
        suffix: &str,
        slice: FileSlice,
        e: io::Error,
    ) -> LogError {
        if !self.may_wait && e.kind() == io::ErrorKind::WouldBlock {
            return LogError::Cold(slice);
        }
        self.fault("reading", base, suffix, e)
    }

    pub(in crate::log) fn path(&self, base: Offset, suffix: &str) -> PathBuf {
        self.dir.partition_dir(self.tp).join(names::file(base, suffix))
    }

    pub(in crate::log) fn fault(
        &self,
        doing: &str,
        base: Offset,
        suffix: &str,
        e: io::Error,
    ) -> LogError {
        self.dir.fault(doing, &self.path(base, suffix), e)
    }

    /// Opens a file of a segment. One that somebody deleted is created empty, which makes it a fault
    /// of this segment and not of the whole log directory.
    pub(in crate::log) fn open(
        &self,
        base: Offset,
        suffix: &str,
        mode: OpenMode,
    ) -> io::Result<Arc<dyn File>> {
        self.open_path(&self.path(base, suffix), mode)
    }

    /// Creates or empties a file in the partition's directory, which somebody may have deleted.
    pub(in crate::log) fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.open_path(path, OpenMode::Truncate)
    }

    fn open_path(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        match self.dir.fs().open(path, mode) {
            Err(e) if is_missing(&e) => {
                self.create_dir()?;
                self.dir.fs().open(path, OpenMode::Create)
            }
            opened => opened,
        }
    }

    /// As [`SegmentPaths::open`], through the cache of descriptors.
    pub(in crate::log) fn open_cached(
        &self,
        file: &mut FileRef,
        base: Offset,
        suffix: &str,
        mode: OpenMode,
    ) -> Result<Arc<dyn File>, LogError> {
        let is_gone = || matches!(self.dir.fs().stat(&self.path(base, suffix)), Ok(None));
        match self.dir.files().get(file, || self.open(base, suffix, mode)) {
            // Not cached, so that the next use tries again.
            Err(e) if is_full(&e) && is_gone() => Ok(Arc::new(Absent)),
            opened => opened.map_err(|e| self.fault("opening", base, suffix, e)),
        }
    }

    /// Removes a file that is derived from the records.
    pub(in crate::log) fn remove(&self, base: Offset, suffix: &str) -> Result<(), LogError> {
        debug_assert_ne!(suffix, names::LOG, "records go through the gate");
        let removed = self.dir.fs().remove_file(&self.path(base, suffix));
        removed.map_err(|e| self.fault("removing", base, suffix, e))
    }

    /// Syncs the partition's directory. If somebody has deleted it, that is a fault of this log alone.
    pub(in crate::log) fn sync_dir(&self) -> Result<(), LogError> {
        let partition_dir = self.dir.partition_dir(self.tp);
        match self.dir.fs().sync_dir(&partition_dir) {
            Err(e) if is_missing(&e) => self.dir.sync_dir(self.dir.path()),
            synced => synced.map_err(|e| self.dir.fault("syncing", &partition_dir, e)),
        }
    }

    /// Creates the partition's directory again if somebody deleted it. If the log directory itself is
    /// gone or was unmounted, that fails instead.
    pub(in crate::log) fn restore_dir(&self) -> Result<(), LogError> {
        self.create_dir()
            .map_err(|e| self.dir.fault("opening", &self.dir.partition_dir(self.tp), e))
    }

    fn create_dir(&self) -> io::Result<()> {
        let (fs, partition_dir) = (self.dir.fs(), self.dir.partition_dir(self.tp));
        let has = |name| fs.stat(&self.dir.path().join(name)).map(|found| found.is_some());
        match fs.stat(&partition_dir)? {
            Some(_) => Ok(()),
            None if has(".lock")? || has("meta.properties")? => {
                self.dir.corrupt_logs().suspect(self.tp);
                fs.create_dir_all(&partition_dir)
            }
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }
}
