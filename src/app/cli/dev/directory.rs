//! The cluster's directory, and the janitor that removes a temporary one after a SIGKILL.
//!
//! The janitor is a process outside our process group that reads a pipe to its end. This process
//! and every node hold the other end, so nothing can write to the directory when it is removed.
//! Sweeping old directories at the next start would leave the last one, and have to guess which
//! are still in use.

use std::{
    fs::{DirBuilder, File, TryLockError},
    io::{self, PipeWriter},
    os::unix::{fs::DirBuilderExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Child, Command, ExitCode, Stdio},
};

use crate::{
    base::ports::{Entropy as _, Fs as _},
    os::{OsEntropy, OsFs},
    tools::output::{fail, note},
};

/// The argument that makes `vltava dev` the janitor; not for people.
pub(super) const JANITOR: &str = "--janitor";
const PREFIX: &str = "vltava-dev-";
const FALLBACK_PARENT: &str = "/tmp";

/// A temporary one is removed when this is dropped.
pub(super) struct Directory {
    /// Absolute, and fit for `log.dirs`.
    path: PathBuf,
    /// There is one as long as the directory is to be removed.
    janitor: Option<Janitor>,
    /// Of a `--dir`. The nodes' own locks would come too late for two runs that both create it.
    _lock: Option<File>,
}

struct Janitor {
    process: Child,
    lifeline: PipeWriter,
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
        Ok(Self { path, janitor: None, _lock: Some(lock) })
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

        // The janitor first: there is no moment in which the directory has none.
        let janitor = Janitor::spawn(&path).map_err(|e| {
            format!("cannot start the process that removes {}: {e}", path.display())
        })?;
        let directory = Self { path, janitor: Some(janitor), _lock: None };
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
        self.janitor.is_some()
    }

    /// The standard input for a node, which never reads it. The janitor waits until it is closed.
    pub(super) fn lifeline(&self) -> io::Result<Stdio> {
        match &self.janitor {
            Some(janitor) => Ok(janitor.lifeline.try_clone()?.into()),
            None => Ok(Stdio::null()),
        }
    }

    /// Leaves the directory where it is.
    pub(super) fn keep(&mut self) {
        if let Some(mut janitor) = self.janitor.take() {
            // Before its pipe is closed. It may have been killed already.
            _ = janitor.process.kill();
            _ = janitor.process.wait();
        }
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if self.is_temporary()
            && let Err(why) = remove(&self.path)
        {
            note(&why);
        }
        self.keep();
    }
}

impl Janitor {
    fn spawn(path: &Path) -> io::Result<Self> {
        let (reader, lifeline) = io::pipe()?;
        // Whoever reads our output to its end must not wait for the janitor.
        let process = Command::new(std::env::current_exe()?)
            .args(["dev", JANITOR])
            .arg(path)
            .stdin(reader)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        Ok(Self { process, lifeline })
    }
}

/// Removes `path` when standard input has ended.
pub(super) fn run_janitor(path: &Path) -> ExitCode {
    let removed = io::copy(&mut io::stdin(), &mut io::sink())
        .map_err(|e| format!("cannot read standard input: {e}"))
        .and_then(|_| remove(path));
    removed.map_or_else(|why| fail(&why), |()| ExitCode::SUCCESS)
}

fn remove(path: &Path) -> Result<(), String> {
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
