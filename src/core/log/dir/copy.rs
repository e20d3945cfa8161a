//! Tells a file-by-file copy of a directory in use from the directory itself.
//!
//! The manifest, the checkpoints and the metadata log's flushed position prove what other files must
//! hold. `cp`, `tar` and `rsync` read each file at another time, so in a copy of a running node they
//! prove nothing. Each start therefore creates `.vltava_running`, which holds its own inode number
//! and birth time, and a clean shutdown removes it. A file that names another inode was copied while
//! the node ran, or after a crash.
//!
//! Invariants:
//! - A copy of a cleanly stopped node has no such file, and is checked like the original.
//! - A copy stays one until [`LogDir::mark_running`], so a start that is interrupted is repeated.
//! - A file that is missing or corrupt means "no copy", which only makes the checks stricter.
//!
//! The directory's own inode would miss a restore into an emptied mount point, and the device number
//! changes with a remount. A block-level snapshot keeps the inode, and rightly counts as a power cut.

use std::{io, sync::atomic::Ordering};

use super::{CLEAN_LOGS, CLEAN_MARKER, LogDir, OffsetFile, SMALL_FILE_BYTES_MAX};
use crate::{
    base::ports::OpenMode,
    log::{
        LogError,
        checkpoint::{checksummed, verified},
        integrity::MANIFEST,
    },
};

const FILE: &str = ".vltava_running";
/// The identity of no file.
const DECLARED: &str = "copy";

impl LogDir {
    /// Whether the directory is a copy of one that was in use, and no start has loaded it yet.
    #[doc(hidden)]
    #[must_use]
    pub fn is_copy(&self) -> bool {
        self.is_copy.load(Ordering::Acquire)
    }

    pub(super) fn detect_copy(&self) {
        let path = self.path.join(FILE);
        let bytes = self.fs.read(&path, SMALL_FILE_BYTES_MAX).unwrap_or_default();
        let is_copy = str::from_utf8(&bytes).ok().and_then(verified).is_some_and(|recorded| {
            recorded == DECLARED || self.fs.file_id(&path).is_some_and(|id| id != recorded)
        });
        self.is_copy.store(is_copy, Ordering::Release);
    }

    /// Durably makes the directory a copy, on the operator's word. Returns its state as such.
    ///
    /// # Errors
    /// `Full`, `Io`.
    #[doc(hidden)]
    pub fn declare_copy(&self) -> Result<super::DirState, LogError> {
        self.write_atomic(&self.path.join(FILE), &checksummed(DECLARED))?;
        self.read_state()
    }

    /// Records that this process uses the directory. In a copy, what it holds must be loaded by now.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    #[doc(hidden)]
    pub fn mark_running(&self) -> Result<(), LogError> {
        self.check()?;
        let remove = |name: &str| {
            let path = self.path.join(name);
            self.fs.remove_file(&path).map_err(|e| self.fault("removing", &path, e))
        };
        if self.is_copy() {
            // The next start would believe them.
            let checkpoints =
                [OffsetFile::RecoveryPoint, OffsetFile::Cleaner].map(OffsetFile::name);
            [MANIFEST, CLEAN_MARKER, CLEAN_LOGS]
                .into_iter()
                .chain(checkpoints)
                .try_for_each(remove)?;
            self.sync_dir(&self.path)?;
            remove(FILE)?;
            self.sync_dir(&self.path)?;
            self.is_copy.store(false, Ordering::Release);
        }
        // A new inode for each run also shows a backup of an earlier run that overwrote the file.
        remove(FILE)?;
        if let Err(e) = self.write_identity() {
            tracing::warn!(
                "Failed to write {}: {e}. A copy of this directory will need `vltava storage \
                 accept-copy`",
                self.path.join(FILE).display()
            );
        }
        Ok(())
    }

    /// Not synced: the start that follows a power cut writes it again.
    fn write_identity(&self) -> io::Result<()> {
        if self.fs.file_id(&self.path).is_none() {
            return Ok(());
        }
        let path = self.path.join(FILE);
        let file = self.fs.open(&path, OpenMode::Create)?;
        let id = self.fs.file_id(&path).ok_or(io::ErrorKind::NotFound)?;
        file.write_all_at(&[checksummed(&id).as_bytes()], 0)
    }

    /// Records that the files no longer change, unless this is a copy that was never loaded.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    #[doc(hidden)]
    pub fn mark_stopped(&self) -> Result<(), LogError> {
        self.check()?;
        if self.is_copy() {
            return Ok(());
        }
        let path = self.path.join(FILE);
        self.fs.remove_file(&path).map_err(|e| self.fault("removing", &path, e))
    }
}
