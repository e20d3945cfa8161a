//! Files and directories that wait for their removal, and removing them little by little: a file
//! system that gives back gigabytes at once keeps every `fdatasync` waiting meanwhile (half a second
//! for a GB on ext4 with `discard`).

use std::{
    io,
    path::{Path, PathBuf},
};

use super::LogDir;
use crate::{
    base::{
        Mono,
        ports::{DirEntry, OpenMode},
    },
    log::{error::LogError, gate::Permit},
};

/// Bytes that [`LogDir::remove_some`] gives back at a time: some milliseconds' work.
const STEP_BYTES: u64 = 4 << 20;
/// What the removal of a file counts at least.
const FILE_BYTES_MIN: u64 = 64 << 10;

/// Files or directories that vanish when their time has come.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Removal {
    /// What to remove.
    pub paths: Vec<PathBuf>,
    /// Whether the paths are directories.
    pub dirs: bool,
    /// When.
    pub due: Mono,
}

/// The removals of a directory.
#[derive(Debug, Default)]
pub(super) struct Removals {
    /// Each with the bytes that it has yet to free.
    waiting: Vec<(Removal, u64)>,
    /// Those bytes, with the ones of the removal that is being worked on.
    bytes: u64,
    /// How many logs were renamed, and how many of those durably.
    pub(super) renames: u64,
    synced_renames: u64,
}

/// One call of [`LogDir::remove_some`].
struct Step {
    /// The work that it may still do, in bytes.
    left: u64,
    freed: u64,
}

impl LogDir {
    /// Has files removed when `due` has come.
    pub(in crate::log) fn schedule_files(&self, _: &Permit, paths: Vec<PathBuf>, due: Mono) {
        let bytes = paths.iter().filter_map(|path| Some(self.fs().stat(path).ok()??.len)).sum();
        self.enqueue(Removal { paths, dirs: false, due }, bytes);
    }

    /// Has directories removed when `due` has come.
    pub(in crate::log) fn schedule_dirs(&self, _: &Permit, paths: Vec<PathBuf>, due: Mono) {
        let bytes = paths.iter().map(|path| self.bytes_in(path)).sum();
        self.enqueue(Removal { paths, dirs: true, due }, bytes);
    }

    /// Makes the new names of deleted logs durable.
    ///
    /// # Errors
    /// `Io`.
    pub fn sync_renames(&self) -> Result<(), LogError> {
        let Removals { renames, synced_renames, .. } = *self.removals.lock();
        if synced_renames < renames {
            self.sync_dir(&self.path)?;
            self.removals.lock().synced_renames = renames;
        }
        Ok(())
    }

    fn enqueue(&self, removal: Removal, bytes: u64) {
        if !removal.paths.is_empty() {
            let mut removals = self.removals.lock();
            removals.bytes += bytes;
            removals.waiting.push((removal, bytes));
        }
    }

    /// The bytes that scheduled removals have yet to free.
    pub(super) fn removing_bytes(&self) -> u64 {
        self.removals.lock().bytes
    }

    /// Makes every scheduled removal due.
    pub(super) fn hasten_removals(&self, now: Mono) {
        self.removals.lock().waiting.iter_mut().for_each(|(r, _)| r.due = r.due.min(now));
    }

    /// When [`LogDir::remove_some`] next has something to do.
    #[must_use]
    pub(crate) fn next_removal(&self) -> Mono {
        self.removals.lock().waiting.iter().map(|(r, _)| r.due).min().unwrap_or(Mono::NEVER)
    }

    /// Removes a part of what is due and returns whether there is more. Who calls it again should
    /// leave the disk to others for a while.
    ///
    /// # Errors
    /// `Io`: what could not be removed is dropped from the list.
    pub fn remove_some(&self, now: Mono) -> Result<bool, LogError> {
        self.check()?;
        let mut step = Step { left: STEP_BYTES, freed: 0 };
        while step.left > 0 {
            let due = self.removals.lock().waiting.extract_if(.., |(r, _)| r.due <= now).next();
            let Some((removal, bytes)) = due else { return Ok(false) };
            // After a crash, half a log must not be back under its old name.
            let rest = self.sync_renames().and_then(|()| self.go_on(removal, &mut step));
            let unfreed = bytes.saturating_sub(std::mem::take(&mut step.freed));
            let done = rest.map(|rest| self.enqueue(rest, unfreed));
            self.removals.lock().bytes -= bytes;
            done?;
        }
        Ok(self.next_removal() <= now)
    }

    /// Removes for as long as `step` has work left, and says what is still to do.
    fn go_on(&self, mut removal: Removal, step: &mut Step) -> Result<Removal, LogError> {
        while step.left > 0
            && let Some(path) = removal.paths.last()
        {
            let gone = if removal.dirs { self.empty(path, step) } else { self.file(path, step) };
            if gone.map_err(|e| self.fault("removing", path, e))? {
                removal.paths.pop();
            }
        }
        Ok(removal)
    }

    /// Removes files of a directory for as long as `step` has work left, then the directory itself.
    /// Returns whether it is gone.
    fn empty(&self, partition_dir: &Path, step: &mut Step) -> io::Result<bool> {
        let entries = match self.fs().read_dir(partition_dir) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(true),
            done => done?,
        };
        for entry in entries.iter().filter(|e| !e.is_dir) {
            if step.left == 0 || !self.shrink(&partition_dir.join(&entry.name), entry, step)? {
                return Ok(false);
            }
        }
        self.fs().remove_dir_all(partition_dir)?;
        Ok(true)
    }

    fn file(&self, path: &Path, step: &mut Step) -> io::Result<bool> {
        match self.fs().stat(path)? {
            Some(entry) => self.shrink(path, &entry, step),
            None => Ok(true),
        }
    }

    /// Removes a file, or cuts off its end if it is too large for `step`. Returns whether it is
    /// gone.
    fn shrink(&self, path: &Path, entry: &DirEntry, step: &mut Step) -> io::Result<bool> {
        // Who still reads the file must find all of it: then it goes as a whole, when they are done.
        if entry.len > step.left
            && let Ok(file) = self.fs().open(path, OpenMode::ReadWrite)
            && file.is_sole()
            && file.set_len(entry.len - step.left).is_ok()
        {
            step.freed += std::mem::take(&mut step.left);
            return Ok(false);
        }
        self.fs().remove_file(path)?;
        step.freed += entry.len;
        step.left = step.left.saturating_sub(entry.len.max(FILE_BYTES_MIN));
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{base::ports::Fs as _, log::FileCache, testing::fs::SimFs};

    #[test]
    fn large_files_go_little_by_little_unless_somebody_reads_them() {
        let fs = SimFs::new(7);
        let partition_dir = Path::new("/data/a-0.1-delete");
        fs.create_dir_all(partition_dir).unwrap();
        let put = |name: &str, len: u64| {
            let file = fs.open(&partition_dir.join(name), OpenMode::Truncate).unwrap();
            file.set_len(len).unwrap();
            file
        };
        let files = Arc::new(FileCache::new(9));
        let (dir, _) = LogDir::open(Arc::new(fs.clone()), Path::new("/data"), files).unwrap();
        drop(put("0.log", 2 * STEP_BYTES + 1));
        drop(put("1.index", 10));
        let read = put("2.log", 3 * STEP_BYTES);
        let permit = crate::log::gate::Reason::Resumed.permit(&"a-0", format_args!("its files"));
        dir.schedule_dirs(&permit, vec![partition_dir.to_owned()], Mono(5));
        assert!(!dir.remove_some(Mono(4)).unwrap());
        let lens = || -> Vec<u64> {
            fs.read_dir(partition_dir).map_or(Vec::new(), |all| all.iter().map(|e| e.len).collect())
        };
        let mut seen = Vec::new();
        while dir.remove_some(Mono(5)).unwrap() {
            assert_eq!(dir.account().removing, lens().iter().sum::<u64>());
            seen.push(lens());
        }
        let (step, whole) = (STEP_BYTES, 3 * STEP_BYTES);
        assert_eq!(seen, [vec![step + 1, 10, whole], vec![1, 10, whole]]);
        assert_eq!(read.len().unwrap(), whole);
        assert_eq!(fs.stat(partition_dir).unwrap(), None);
        assert_eq!(dir.next_removal(), Mono::NEVER);
    }
}
