//! The ports through which logic meets the world: clock, entropy, files. `os` makes them real,
//! `testing` makes them seeded and crashable. Nothing else differs between production and
//! simulation.

use std::{
    fmt, io,
    os::fd::BorrowedFd,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::time::Now;

/// Reads both clocks.
pub trait Clock: Send + Sync + fmt::Debug {
    /// The present.
    fn now(&self) -> Now;
}

/// A source of random bytes.
pub trait Entropy: Send + Sync + fmt::Debug {
    /// Fills `buf` with random bytes.
    fn fill(&self, buf: &mut [u8]);

    /// A random number.
    fn u64(&self) -> u64 {
        let mut b = [0; 8];
        self.fill(&mut b);
        u64::from_le_bytes(b)
    }

    /// A random type-4 id as `kafka-storage random-uuid` draws it.
    fn uuid(&self) -> super::Uuid {
        loop {
            let mut b = [0; 16];
            self.fill(&mut b);
            if let Some(id) = super::Uuid::random_from(b) {
                return id;
            }
        }
    }
}

/// How [`Fs::open`] opens a file. All modes but `Read` allow reading and writing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing file, for reading.
    Read,
    /// An existing file.
    ReadWrite,
    /// Created if absent, kept if present.
    Create,
    /// Created, or emptied if present.
    Truncate,
}

fn fill(
    mut buf: &mut [u8],
    mut pos: u64,
    read: impl Fn(&mut [u8], u64) -> io::Result<usize>,
) -> io::Result<()> {
    while !buf.is_empty() {
        match read(buf, pos)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            n => {
                buf = buf.split_at_mut(n).1;
                pos += n as u64;
            }
        }
    }
    Ok(())
}

// The wrapper in `log/dir/stall/fs.rs` must forward every method, including those with a default
// body.
/// An open file. All calls are positional; none moves a cursor, so that one handle serves many.
pub trait File: Send + Sync + fmt::Debug {
    /// Reads at most `buf.len()` bytes from `pos`; 0 at the end of the file.
    fn read_at(&self, buf: &mut [u8], pos: u64) -> io::Result<usize>;

    /// As [`File::read_at`], but returns `WouldBlock` instead of waiting for the disk.
    fn read_at_nowait(&self, buf: &mut [u8], pos: u64) -> io::Result<usize> {
        self.read_at(buf, pos)
    }

    /// Waits until `len` bytes from `pos` are in memory, as far as they fit, and has what
    /// follows read meanwhile. Nothing to do where reading never waits for a disk.
    fn prefetch(&self, _pos: u64, _len: usize) -> io::Result<()> {
        Ok(())
    }

    /// Drops the clean cached pages of `len` bytes from `pos`, so that the next read comes from the
    /// disk. Only a hint.
    fn evict(&self, _pos: u64, _len: u64) {}

    /// Turns direct I/O on or off, where the file system has it. Buffers, positions and lengths must
    /// then be aligned to its blocks.
    fn bypass_cache(&self, _is_direct: bool) {}

    /// Fills `buf` from `pos`.
    ///
    /// # Errors
    /// `UnexpectedEof` if the file ends first.
    fn read_exact_at(&self, buf: &mut [u8], pos: u64) -> io::Result<()> {
        fill(buf, pos, |buf, pos| self.read_at(buf, pos))
    }

    /// As [`File::read_exact_at`], but unless it `may_wait` for the disk it returns `WouldBlock`
    /// instead.
    fn read_exact_at_if(&self, may_wait: bool, buf: &mut [u8], pos: u64) -> io::Result<()> {
        match may_wait {
            true => self.read_exact_at(buf, pos),
            false => fill(buf, pos, |buf, pos| self.read_at_nowait(buf, pos)),
        }
    }

    /// Writes all of `parts`, one after the other, at `pos`. On an error some bytes may be there.
    fn write_all_at(&self, parts: &[&[u8]], pos: u64) -> io::Result<()>;

    /// As [`File::write_all_at`], for bytes that [`File::read_tail`] will soon read.
    fn write_tail(&self, parts: &[&[u8]], pos: u64) -> io::Result<()> {
        self.write_all_at(parts, pos)
    }

    /// Fills `buf` from `pos` without waiting for the disk. It may return a copy of what
    /// [`File::write_tail`] wrote, so it cannot show that the file is intact.
    ///
    /// # Errors
    /// As [`File::read_exact_at_if`].
    fn read_tail(&self, buf: &mut [u8], pos: u64) -> io::Result<()> {
        self.read_exact_at_if(false, buf, pos)
    }

    /// The file's length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file has no byte.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Cuts or extends (with zeros) the file to `len` bytes.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Has the file system set space aside from `pos` on, without changing the file's length: what is
    /// written there later costs less. [`File::set_len`] gives back what was not used.
    ///
    /// # Errors
    /// Where there is no such thing, or no space. Writing works all the same.
    fn reserve(&self, _pos: u64, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Whether nobody else has the file open, so that nobody misses what is cut off it. Call it
    /// last before that: the result is valid no longer than this handle.
    fn is_sole(&self) -> bool {
        false
    }

    /// Makes what was written durable (`fdatasync`). A failure is final for this file's directory:
    /// it must never be tried again as though it could succeed.
    fn sync(&self) -> io::Result<()>;

    /// When the content last changed, in milliseconds since the Unix epoch.
    fn modified_ms(&self) -> io::Result<i64>;

    /// All its bytes, if it is only memory.
    fn in_memory(&self) -> Option<&bytes::Bytes> {
        None
    }

    /// The descriptor, for `sendfile`; `None` where there is none (simulation).
    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

/// A run of bytes in a file. Holds the file open, so that deletion cannot take the bytes away.
#[derive(Debug, Clone)]
pub struct FileSlice {
    /// The file.
    pub file: Arc<dyn File>,
    /// Where the run begins.
    pub pos: u64,
    /// Its length in bytes.
    pub len: usize,
}

impl FileSlice {
    /// Up to this length a slice is sent by [`File::read_tail`]: the copy costs less than the three
    /// system calls that `sendfile` needs.
    pub const SHORT_BYTES: usize = 32 << 10;
}

/// What [`Fs::read_dir`] finds.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// The last part of the path; an entry whose name is not UTF-8 is not listed.
    pub name: String,
    /// Whether it is a directory.
    pub is_dir: bool,
    /// Its length in bytes (0 for a directory).
    pub len: u64,
}

/// Bytes of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// Its size, without the blocks that are reserved for root.
    pub total: u64,
    /// What this process may still use.
    pub usable: u64,
}

impl Space {
    /// Whether more than a tenth is free.
    #[must_use]
    pub const fn is_roomy(&self) -> bool {
        self.usable > self.total / 10
    }
}

/// A file system as a whole.
pub trait Volume: Send + Sync + fmt::Debug {
    /// Makes everything durable that was written to any of its files: cheaper than [`File::sync`] of
    /// several, unless others write there, too.
    ///
    /// # Errors
    /// A write of any process failed since the last call. Only the files show which.
    fn sync(&self) -> io::Result<()>;

    /// Bytes that wait in memory to be written, to this and to other file systems.
    fn dirty(&self) -> io::Result<u64>;
}

/// A lock on a file; dropping it releases the lock.
pub trait FileLock: Send + Sync + fmt::Debug {}

// The wrappers in `log/dir/stall/fs.rs` and `os/retrying.rs` must forward every method, including
// those with a default body.
/// A file system.
pub trait Fs: Send + Sync + fmt::Debug {
    /// Opens the file at `path`.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;
    /// Makes a directory and its missing parents.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// The entries of a directory, sorted by name.
    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>>;
    /// What is at `path`; `None` if nothing is.
    fn stat(&self, path: &Path) -> io::Result<Option<DirEntry>>;
    /// Renames a file or directory, replacing a file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file. A file that is already gone is no error.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory with all in it. One that is already gone is no error.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Makes the entries of a directory durable (`fsync` of the directory).
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Takes the exclusive lock on the file at `path`, creating it if absent.
    ///
    /// # Errors
    /// `WouldBlock` if another process holds it.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>>;
    /// Size and free space of the file system that holds `path`.
    fn space(&self, path: &Path) -> io::Result<Space>;
    /// The file system that holds the directory `path`; `None` where it cannot be synced as a whole,
    /// or a failure could go unnoticed.
    fn volume(&self, _path: &Path) -> Option<Box<dyn Volume>> {
        None
    }
    /// Identifies the page cache behind `path`. While it is unchanged there was no reboot and no
    /// remount, so unsynced writes cannot have been lost. `None` if it is unknown.
    fn cache_id(&self, _path: &Path) -> Option<String> {
        None
    }
    /// Identifies the file at `path` across reboots and remounts; a copy of it has another id. `None`
    /// if it is unknown.
    fn file_id(&self, _path: &Path) -> Option<String> {
        None
    }
    /// Identifies the file system that holds `path` among those of this host. `None` if it is unknown.
    fn device(&self, _path: &Path) -> Option<u64> {
        None
    }
    /// The absolute path of `path`, without symbolic links.
    fn canonical(&self, path: &Path) -> io::Result<PathBuf>;

    /// The whole content of a file of at most `max` bytes.
    ///
    /// # Errors
    /// `FileTooLarge` if it is longer than `max`.
    fn read(&self, path: &Path, max: u64) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenMode::Read)?;
        let len = file.len()?;
        if len > max {
            return Err(io::Error::new(
                io::ErrorKind::FileTooLarge,
                format!("{} is {len} bytes, which exceeds the limit of {max}", path.display()),
            ));
        }
        let mut out = vec![0; usize::try_from(len).map_err(io::Error::other)?];
        file.read_exact_at(&mut out, 0)?;
        Ok(out)
    }

    /// Replaces the file at `path` by `content` such that a crash leaves the old or the new one:
    /// write `<path>.tmp`, sync, rename, sync the directory.
    fn write_atomic(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        let mut tmp = path.as_os_str().to_owned();
        tmp.push(".tmp");
        let tmp = PathBuf::from(tmp);
        let file = self.open(&tmp, OpenMode::Truncate)?;
        file.write_all_at(&[content], 0)?;
        file.sync()?;
        drop(file);
        self.rename(&tmp, path)?;
        self.sync_dir(path.parent().unwrap_or_else(|| Path::new(".")))
    }
}
