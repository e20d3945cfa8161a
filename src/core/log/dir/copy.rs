//! Distinguishes a file-by-file copy of a directory in use from the directory itself.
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
        integrity::{MANIFEST, manifest_file::SYNCED},
    },
};

const FILE: &str = ".vltava_running";
/// The identity of no file.
const DECLARED: &str = "copy";
/// The birth time in the identity of a file that has none.
const NO_BIRTH: &str = "0.000000000";

/// Compares two results of `Fs::file_id`. Whether a file system reports birth times can change with
/// the kernel, so they count only if both have one.
fn is_same_file(one: &str, other: &str) -> bool {
    match one.split_once(' ').zip(other.split_once(' ')) {
        Some(((inode, birth), (other_inode, other_birth))) => {
            inode == other_inode
                && (birth == other_birth || [birth, other_birth].contains(&NO_BIRTH))
        }
        None => one == other,
    }
}

impl LogDir {
    /// Whether the directory is a copy of one that was in use, and no start has loaded it yet.
    #[must_use]
    pub fn is_copy(&self) -> bool {
        self.is_copy.load(Ordering::Acquire)
    }

    pub(super) fn detect_copy(&self) {
        let path = self.path.join(FILE);
        let is_copy = self.run_identity().is_some_and(|recorded| {
            recorded == DECLARED
                || self.fs.file_id(&path).is_some_and(|id| !is_same_file(&id, &recorded))
        });
        self.is_copy.store(is_copy, Ordering::Release);
    }

    /// What the last start has recorded. It differs from run to run.
    pub(super) fn run_identity(&self) -> Option<String> {
        let bytes = self.fs.read(&self.path.join(FILE), SMALL_FILE_BYTES_MAX).ok()?;
        verified(str::from_utf8(&bytes).ok()?).map(str::to_owned)
    }

    /// Durably makes the directory a copy, on the operator's word. Returns its state as such.
    ///
    /// # Errors
    /// `Full`, `Io`.
    pub fn declare_copy(&self) -> Result<super::DirState, LogError> {
        self.write_atomic(&self.path.join(FILE), &checksummed(DECLARED))?;
        self.read_state()
    }

    /// Records that this process uses the directory. In a copy, what it holds must be loaded by now.
    ///
    /// # Errors
    /// `Io`, `Offline`.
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
            [MANIFEST, SYNCED, CLEAN_MARKER, CLEAN_LOGS]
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
    pub fn mark_stopped(&self) -> Result<(), LogError> {
        self.check()?;
        if self.is_copy() {
            return Ok(());
        }
        let path = self.path.join(FILE);
        self.fs.remove_file(&path).map_err(|e| self.fault("removing", &path, e))
    }
}

#[cfg(test)]
mod tests {
    use super::is_same_file;

    #[test]
    fn birth_times_count_only_if_both_are_known() {
        assert!(is_same_file("7 5.000000001", "7 5.000000001"));
        assert!(is_same_file("7 0.000000000", "7 5.000000001"));
        assert!(is_same_file("7 5.000000001", "7 0.000000000"));
        assert!(!is_same_file("7 5.000000001", "7 5.000000002"));
        assert!(!is_same_file("7 0.000000000", "8 0.000000000"));
    }
}
