//! The file system of a log directory: reports every operation that can block to the monitor,
//! connects its files to the tail cache, has the journal release a path before it changes, and
//! writes out buffered appends before their path is read.
//!
//! Known limit: on a hung device, `stat`, `statvfs` and `sendfile` can block their caller.

use std::{
    io,
    os::fd::BorrowedFd,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use super::{Kind, Monitor};
use crate::{
    base::{
        blocking::Mutex,
        ports::{DirEntry, File, FileLock, Fs, OpenMode, Space, Volume},
    },
    log::dir::{
        LogDir,
        tail::{Tail, TailCache},
    },
};

#[derive(Debug)]
pub(in crate::log::dir) struct MonitoredFs {
    monitor: Arc<Monitor>,
    cache: Arc<TailCache>,
    dir: Weak<LogDir>,
}

impl MonitoredFs {
    pub(in crate::log::dir) fn new(monitor: Arc<Monitor>, dir: Weak<LogDir>) -> Self {
        Self { monitor, cache: Arc::default(), dir }
    }

    fn uncover(&self, path: &Path) -> io::Result<()> {
        self.dir.upgrade().map_or(Ok(()), |dir| dir.uncover(path).map_err(io::Error::other))
    }

    fn write_out(&self, path: &Path) -> io::Result<()> {
        self.dir.upgrade().map_or(Ok(()), |dir| dir.buffers.write_out(path))
    }
}

impl Fs for MonitoredFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if mode == OpenMode::Truncate {
            self.uncover(path)?;
        }
        self.write_out(path)?;
        let file = self.monitor.track(Kind::Other, || self.monitor.fs.open(path, mode))?;
        let (monitor, cache) = (Arc::clone(&self.monitor), Arc::clone(&self.cache));
        Ok(Arc::new(MonitoredFile { file: Some(file), monitor, cache, tail: Mutex::default() }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.monitor.track(Kind::Other, || self.monitor.fs.create_dir_all(path))
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.write_out(path)?;
        self.monitor.track(Kind::Other, || self.monitor.fs.read_dir(path))
    }

    fn stat(&self, path: &Path) -> io::Result<Option<DirEntry>> {
        self.write_out(path)?;
        self.monitor.track(Kind::Other, || self.monitor.fs.stat(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.uncover(from)?;
        self.uncover(to)?;
        self.monitor.track(Kind::Other, || self.monitor.fs.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.uncover(path)?;
        self.monitor.track(Kind::Other, || self.monitor.fs.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.uncover(path)?;
        self.monitor.track(Kind::Other, || self.monitor.fs.remove_dir_all(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.monitor.track(Kind::Sync, || self.monitor.fs.sync_dir(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>> {
        self.monitor.track(Kind::Other, || self.monitor.fs.lock(path))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.monitor.track(Kind::Other, || self.monitor.fs.space(path))
    }

    fn volume(&self, path: &Path) -> Option<Box<dyn Volume>> {
        self.monitor.fs.volume(path)
    }

    fn cache_id(&self, path: &Path) -> Option<String> {
        self.monitor.fs.cache_id(path)
    }

    fn file_id(&self, path: &Path) -> Option<String> {
        self.monitor.track(Kind::Other, || self.monitor.fs.file_id(path))
    }

    fn device(&self, path: &Path) -> Option<u64> {
        self.monitor.track(Kind::Other, || self.monitor.fs.device(path))
    }

    fn canonical(&self, path: &Path) -> io::Result<PathBuf> {
        self.monitor.track(Kind::Other, || self.monitor.fs.canonical(path))
    }
}

#[derive(Debug)]
struct MonitoredFile {
    /// `None` while it is dropped.
    file: Option<Arc<dyn File>>,
    monitor: Arc<Monitor>,
    cache: Arc<TailCache>,
    tail: Mutex<Tail>,
}

impl MonitoredFile {
    fn file(&self) -> io::Result<&dyn File> {
        self.file.as_deref().ok_or_else(|| io::Error::other("the file is closed"))
    }
}

impl Drop for MonitoredFile {
    /// Closing can free blocks, and the shared file cache closes files on behalf of any directory.
    fn drop(&mut self) {
        let mut file = self.file.take();
        let close = move || drop(file.take());
        match self.monitor.is_stalled() {
            true => self.monitor.defer(close),
            false => self.monitor.track(Kind::Other, close),
        }
    }
}

impl File for MonitoredFile {
    fn read_at(&self, buf: &mut [u8], pos: u64) -> io::Result<usize> {
        self.monitor.track(Kind::Other, || self.file()?.read_at(buf, pos))
    }

    fn read_at_nowait(&self, buf: &mut [u8], pos: u64) -> io::Result<usize> {
        self.file()?.read_at_nowait(buf, pos)
    }

    fn prefetch(&self, pos: u64, len: usize) -> io::Result<()> {
        self.monitor.track(Kind::Other, || self.file()?.prefetch(pos, len))
    }

    fn write_all_at(&self, parts: &[&[u8]], pos: u64) -> io::Result<()> {
        self.tail.lock().clear();
        self.monitor.track(Kind::Write, || self.file()?.write_all_at(parts, pos))
    }

    fn write_tail(&self, parts: &[&[u8]], pos: u64) -> io::Result<()> {
        let written = self.monitor.track(Kind::Write, || self.file()?.write_all_at(parts, pos));
        match written {
            Ok(()) => self.tail.lock().push(&self.cache, parts, pos),
            Err(_) => self.tail.lock().clear(),
        }
        written
    }

    fn read_tail(&self, buf: &mut [u8], pos: u64) -> io::Result<()> {
        let cached = self.tail.lock().read(&self.cache, buf, pos);
        cached.map_or_else(|| self.read_exact_at_if(false, buf, pos), Ok)
    }

    fn len(&self) -> io::Result<u64> {
        self.file()?.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.tail.lock().clear();
        self.monitor.track(Kind::Other, || self.file()?.set_len(len))
    }

    fn reserve(&self, pos: u64, len: u64) -> io::Result<()> {
        self.monitor.track(Kind::Other, || self.file()?.reserve(pos, len))
    }

    fn sync(&self) -> io::Result<()> {
        self.monitor.track(Kind::Sync, || self.file()?.sync())
    }

    fn modified_ms(&self) -> io::Result<i64> {
        self.file()?.modified_ms()
    }

    fn evict(&self, pos: u64, len: u64) {
        if let Some(file) = &self.file {
            self.monitor.track(Kind::Other, || file.evict(pos, len));
        }
    }

    fn bypass_cache(&self, is_direct: bool) {
        self.file.iter().for_each(|file| file.bypass_cache(is_direct));
    }

    fn is_sole(&self) -> bool {
        self.file().is_ok_and(File::is_sole)
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.file.as_ref()?.fd()
    }
}
