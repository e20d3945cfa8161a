//! Writes to a bucket that is a directory.
//!
//! `object_store` creates every missing parent of a file, and so the bucket itself if that is gone.
//! Segments would then be uploaded to a new, empty bucket, and deleted locally. A check before each
//! write cannot prevent that, since the bucket can go while an upload is under way. So directories are
//! created here, one level at a time, and only below the bucket.
//!
//! The files are those that `object_store` writes: an object is staged as `NAME#NUMBER`.
#![expect(clippy::disallowed_methods, reason = "the Fs port has no exclusive create or hard link")]

use std::{
    fs::{self, File},
    io::{self, ErrorKind, Write as _},
    path::{Path, PathBuf},
};

/// An object that does not exist under its name yet. Dropping it removes what was written.
#[derive(Debug)]
pub(super) struct Staged {
    file: File,
    /// `None` once the file is renamed: another writer may then use the name.
    staging: Option<PathBuf>,
    target: PathBuf,
}

impl Staged {
    /// Begins the object `name` in the bucket `root`.
    pub(super) fn begin(root: &Path, name: &str) -> io::Result<Self> {
        create_parents(root, Path::new(name))?;

        let mut number = 1_u64;
        loop {
            let staging = root.join(format!("{name}#{number}"));
            match File::create_new(&staging) {
                Ok(file) => {
                    return Ok(Self { file, staging: Some(staging), target: root.join(name) });
                }
                Err(e) if e.kind() == ErrorKind::AlreadyExists => number += 1,
                Err(e) => return Err(e),
            }
        }
    }

    pub(super) fn write(&mut self, piece: &[u8]) -> io::Result<()> {
        self.file.write_all(piece)
    }

    /// Makes the object durable under its name, in place of any other.
    pub(super) fn replace(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        if let Some(staging) = &self.staging {
            fs::rename(staging, &self.target)?;
        }
        self.staging = None;
        sync_parent(&self.target)
    }

    /// As [`Self::replace`], but an object that exists is kept.
    pub(super) fn create(self) -> io::Result<()> {
        self.file.sync_all()?;
        if let Some(staging) = &self.staging {
            exists_is_fine(fs::hard_link(staging, &self.target))?;
        }
        sync_parent(&self.target)
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        if let Some(staging) = &self.staging {
            // A file that stays is no object, as after a kill.
            _ = fs::remove_file(staging);
        }
    }
}

/// Whether the entry was created.
fn exists_is_fine(created: io::Result<()>) -> io::Result<bool> {
    match created {
        Ok(()) => Ok(true),
        Err(e) if e.kind() == ErrorKind::AlreadyExists => Ok(false),
        Err(e) => Err(e),
    }
}

fn create_parents(root: &Path, name: &Path) -> io::Result<()> {
    let mut directory = root.to_owned();
    for part in name.parent().into_iter().flatten() {
        directory.push(part);
        if exists_is_fine(fs::create_dir(&directory))? {
            sync_parent(&directory)?;
        }
    }
    Ok(())
}

fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}
