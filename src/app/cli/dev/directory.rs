//! The cluster's directory: that of `--dir`, or a temporary one.

use std::{
    fs::{DirBuilder, File, TryLockError},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use super::reaper::Reaper;
use crate::{
    base::ports::{Entropy as _, Fs as _},
    os::{OsEntropy, OsFs},
    tools::output::note,
};

const PREFIX: &str = "vltava-dev-";
const FALLBACK_PARENT: &str = "/tmp";

/// A temporary one is removed when this is dropped.
pub(super) struct Directory {
    /// Absolute, and fit for `log.dirs`.
    path: PathBuf,
    is_temporary: bool,
    pub(super) reaper: Reaper,
    /// Of a `--dir`. The nodes' own locks would come too late for two runs that both create it.
    _lock: Option<File>,
}

impl Directory {
    /// The directory of `--dir`, or a new temporary one.
    pub(super) fn open(given: Option<&Path>) -> Result<Self, String> {
        let Some(given) = given else { return Self::temporary() };
        let invalid = |why: &dyn std::fmt::Display| format!("--dir {}: {why}", given.display());

        let path = std::path::absolute(given).map_err(|e| invalid(&e))?;
        check_fits_log_dirs(&path).map_err(|why| invalid(&why))?;

        OsFs.create_dir_all(&path).map_err(|e| invalid(&e))?;
        #[expect(clippy::disallowed_methods, reason = "the Fs port locks only files")]
        let lock = File::open(&path).map_err(|e| invalid(&e))?;
        // Any other error means a file system without such locks.
        if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
            return Err(invalid(&"its cluster is already running: stop it, or use another --dir"));
        }
        Ok(Self { path, is_temporary: false, reaper: Reaper::start(None)?, _lock: Some(lock) })
    }

    fn temporary() -> Result<Self, String> {
        // This fails for an empty TMPDIR, which is meant as none.
        let mut parent =
            std::path::absolute(std::env::temp_dir()).unwrap_or_else(|_| FALLBACK_PARENT.into());
        if let Err(why) = check_fits_log_dirs(&parent) {
            note(&format!("note: TMPDIR {}: {why}; using {FALLBACK_PARENT}", parent.display()));
            parent = FALLBACK_PARENT.into();
        }
        let path = parent.join(format!("{PREFIX}{}", OsEntropy.uuid()));

        // The reaper first: there is no moment in which the directory has none.
        let reaper = Reaper::start(Some(&path))?;
        let directory = Self { path, is_temporary: true, reaper, _lock: None };
        DirBuilder::new().recursive(true).mode(0o700).create(&directory.path).map_err(|e| {
            format!(
                "cannot create a directory in {}: {e}. Set TMPDIR to a writable directory, or pass \
                 --dir",
                parent.display()
            )
        })?;
        Ok(directory)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) const fn is_temporary(&self) -> bool {
        self.is_temporary
    }

    /// Leaves the directory where it is.
    pub(super) fn keep(&mut self) {
        self.is_temporary = false;
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if self.is_temporary()
            && let Err(why) = remove(&self.path)
        {
            note(&why);
        }
    }
}

pub(super) fn remove(path: &Path) -> Result<(), String> {
    let name = path.file_name().and_then(|name| name.to_str());
    if !name.is_some_and(|name| name.starts_with(PREFIX)) {
        return Err(format!("{} is not a temporary directory of vltava dev", path.display()));
    }
    OsFs.remove_dir_all(path).map_err(|e| format!("cannot remove {}: {e}", path.display()))
}

fn check_fits_log_dirs(path: &Path) -> Result<(), &'static str> {
    match path.to_str() {
        None => Err("a path in log.dirs must be UTF-8"),
        Some(text) if text.contains(',') => Err("a path in log.dirs cannot contain a comma"),
        Some(_) => Ok(()),
    }
}
