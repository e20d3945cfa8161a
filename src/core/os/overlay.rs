//! A file system for dry runs: it reads another one, and keeps all changes to itself.
//!
//! A command that runs on it prints exactly what it would do, which a second implementation of log
//! recovery could not promise. Written bytes go to one scratch file, as a repair writes whole
//! segments.

use std::{
    collections::BTreeMap,
    fs::DirBuilder,
    io,
    ops::Range,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use super::OsFs;
use crate::base::ports::{DirEntry, File, FileLock, Fs, OpenMode, Space};

/// Changes nothing in the file system below it, except that its locks are real.
#[derive(Debug)]
pub struct OverlayFs {
    lower: Arc<dyn Fs>,
    scratch: Arc<Scratch>,
    /// A path without a node is what the nearest ancestor with one says, or else unchanged.
    nodes: Mutex<BTreeMap<PathBuf, Node>>,
}

#[derive(Debug)]
struct Scratch {
    file: Arc<dyn File>,
    len: AtomicU64,
}

#[derive(Debug, Clone)]
enum Node {
    Removed,
    NewDir,
    /// Whatever the lower file system has at this path, if anything.
    Lower(PathBuf),
    File(Arc<Mutex<Content>>),
}

#[derive(Debug, Default)]
struct Content {
    /// The lower file, of which the first `origin_len` bytes are left.
    origin: Option<PathBuf>,
    origin_len: u64,
    len: u64,
    /// Oldest first, each with its position in the scratch file.
    writes: Vec<(Range<u64>, u64)>,
}

#[derive(Debug)]
struct OverlayFile {
    origin: Option<Arc<dyn File>>,
    scratch: Arc<Scratch>,
    content: Arc<Mutex<Content>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// `path`, which is `from` or lies in it, after a rename of that to `to`.
fn rebase(path: &Path, from: &Path, to: &Path) -> PathBuf {
    to.components().chain(path.components().skip(from.components().count())).collect()
}

impl OverlayFs {
    /// Creates its scratch file in the new directory `temporary`, and unlinks both at once.
    ///
    /// # Errors
    /// That failed.
    pub fn new(lower: Arc<dyn Fs>, temporary: &Path) -> io::Result<Self> {
        // The file will hold records, so no other user may open it.
        DirBuilder::new().mode(0o700).create(temporary)?;
        let file = OsFs.open(&temporary.join("scratch"), OpenMode::Create)?;
        OsFs.remove_dir_all(temporary)?;

        let scratch = Arc::new(Scratch { file, len: AtomicU64::new(0) });
        Ok(Self { lower, scratch, nodes: Mutex::default() })
    }

    fn node(&self, path: &Path) -> Node {
        let nodes = lock(&self.nodes);
        match path.ancestors().find_map(|ancestor| Some((ancestor, nodes.get(ancestor)?))) {
            None => Node::Lower(path.to_owned()),
            Some((ancestor, node)) if ancestor == path => node.clone(),
            Some((ancestor, Node::Lower(origin))) => Node::Lower(rebase(path, ancestor, origin)),
            Some(_) => Node::Removed,
        }
    }

    /// The paths with a node that lie in the directory `path`, at any depth.
    fn below(&self, path: &Path) -> Vec<PathBuf> {
        let nodes = lock(&self.nodes);
        let later = nodes.range(path.to_owned()..).map(|(other, _)| other);
        let inside = later.take_while(|other| other.starts_with(path));
        inside.filter(|other| other.as_path() != path).cloned().collect()
    }

    /// Returns the nodes that were below `path`.
    fn replace(&self, path: &Path, node: Node) -> Vec<(PathBuf, Node)> {
        let below = self.below(path);
        let mut nodes = lock(&self.nodes);
        nodes.insert(path.to_owned(), node);
        below.iter().filter_map(|path| nodes.remove_entry(path)).collect()
    }

    fn require(&self, path: &Path) -> io::Result<DirEntry> {
        self.stat(path)?.ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Fs for OverlayFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let content = match (self.node(path), self.stat(path)?) {
            (_, Some(entry)) if entry.is_dir => return Err(io::ErrorKind::IsADirectory.into()),
            (Node::File(content), _) => content,
            (Node::Lower(origin), Some(DirEntry { len, .. })) => {
                let origin = Some(origin);
                Arc::new(Mutex::new(Content { origin, origin_len: len, len, writes: Vec::new() }))
            }
            _ if matches!(mode, OpenMode::Create | OpenMode::Truncate) => {
                self.require(path.parent().unwrap_or(path))?;
                Arc::default()
            }
            _ => return Err(io::ErrorKind::NotFound.into()),
        };
        self.replace(path, Node::File(Arc::clone(&content)));

        let origin = lock(&content).origin.clone();
        let origin = origin.map(|path| self.lower.open(&path, OpenMode::Read)).transpose()?;
        let file = OverlayFile { origin, scratch: Arc::clone(&self.scratch), content };
        if mode == OpenMode::Truncate {
            file.set_len(0)?;
        }
        Ok(Arc::new(file))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        if let Some(parent) = path.parent()
            && self.stat(path)?.is_none()
        {
            self.create_dir_all(parent)?;
            self.replace(path, Node::NewDir);
        }
        Ok(())
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = match self.node(path) {
            Node::Lower(origin) => self.lower.read_dir(&origin)?,
            Node::NewDir => Vec::new(),
            Node::Removed => return Err(io::ErrorKind::NotFound.into()),
            Node::File(_) => return Err(io::ErrorKind::NotADirectory.into()),
        };

        entries.retain(|entry| !lock(&self.nodes).contains_key(&path.join(&entry.name)));
        for child in self.below(path).iter().filter(|other| other.parent() == Some(path)) {
            entries.extend(self.stat(child)?);
        }
        entries.sort();
        Ok(entries)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<DirEntry>> {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(match self.node(path) {
            Node::Removed => None,
            Node::NewDir => Some(DirEntry { name, is_dir: true, len: 0 }),
            Node::Lower(origin) => {
                self.lower.stat(&origin)?.map(|entry| DirEntry { name, ..entry })
            }
            Node::File(content) => Some(DirEntry { name, is_dir: false, len: lock(&content).len }),
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.require(from)?;
        let node = self.node(from);
        let below = self.replace(from, Node::Removed);

        self.replace(to, node);
        let moved = below.into_iter().map(|(path, node)| (rebase(&path, from, to), node));
        lock(&self.nodes).extend(moved);
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.replace(path, Node::Removed);
        Ok(())
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.remove_file(path)
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>> {
        self.lower.lock(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.lower.space(path)
    }

    fn cache_id(&self, path: &Path) -> Option<String> {
        self.lower.cache_id(path)
    }

    fn file_id(&self, path: &Path) -> Option<String> {
        let origin = match self.node(path) {
            Node::Lower(origin) => origin,
            Node::File(content) => lock(&content).origin.clone()?,
            Node::Removed | Node::NewDir => return None,
        };
        self.lower.file_id(&origin)
    }

    fn canonical(&self, path: &Path) -> io::Result<PathBuf> {
        // Nodes go by their paths, so a file must not get a second one.
        self.require(path).map(|_| path.to_owned())
    }
}

impl File for OverlayFile {
    fn read_at(&self, buf: &mut [u8], pos: u64) -> io::Result<usize> {
        let content = lock(&self.content);
        let end = content.len.clamp(pos, pos.saturating_add(buf.len() as u64));
        let count = (end - pos) as usize;
        buf[..count].fill(0);

        let origin = self.origin.iter().map(|file| (file, 0..content.origin_len, 0));
        let writes =
            content.writes.iter().map(|(range, at)| (&self.scratch.file, range.clone(), *at));
        for (file, range, at) in origin.chain(writes) {
            let common = range.start.max(pos)..range.end.min(end);
            if !common.is_empty() {
                let part = &mut buf[(common.start - pos) as usize..(common.end - pos) as usize];
                file.read_exact_at(part, at + (common.start - range.start))?;
            }
        }
        Ok(count)
    }

    fn write_all_at(&self, parts: &[&[u8]], pos: u64) -> io::Result<()> {
        let len: u64 = parts.iter().map(|part| part.len() as u64).sum();
        let at = self.scratch.len.fetch_add(len, Ordering::Relaxed);
        // A full scratch disk must not pass for a full log directory, which callers may tolerate.
        let written = self.scratch.file.write_all_at(parts, at);
        written.map_err(|e| io::Error::other(format!("the dry run's temporary file: {e}")))?;

        let mut content = lock(&self.content);
        content.writes.push((pos..pos + len, at));
        content.len = content.len.max(pos + len);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.content).len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut content = lock(&self.content);
        content.len = len;
        content.origin_len = content.origin_len.min(len);
        content.writes.retain_mut(|(range, _)| {
            range.end = range.end.min(len);
            range.start < range.end
        });
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn modified_ms(&self) -> io::Result<i64> {
        self.origin.as_ref().unwrap_or(&self.scratch.file).modified_ms()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_visible_only_through_the_overlay() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().join(name);
        OsFs.create_dir_all(&at("a")).unwrap();
        for name in ["a/edited", "a/kept", "a/removed"] {
            OsFs.write_atomic(&at(name), b"012345").unwrap();
        }
        let before = OsFs.read_dir(&at("a")).unwrap();

        let fs = OverlayFs::new(Arc::new(OsFs), &at("scratch")).unwrap();
        let file = fs.open(&at("a/edited"), OpenMode::ReadWrite).unwrap();
        file.write_all_at(&[b"xyz"], 1).unwrap();
        file.set_len(3).unwrap();
        file.write_all_at(&[b"!"], 4).unwrap();
        fs.remove_file(&at("a/removed")).unwrap();
        fs.write_atomic(&at("a/new"), b"new").unwrap();
        fs.rename(&at("a"), &at("b")).unwrap();

        let names: Vec<_> = fs.read_dir(&at("b")).unwrap().into_iter().map(|e| e.name).collect();
        assert_eq!(names, ["edited", "kept", "new"]);
        assert_eq!(fs.read(&at("b/edited"), 9).unwrap(), b"0xy\0!");
        assert_eq!(fs.read(&at("b/kept"), 9).unwrap(), b"012345");
        assert_eq!(fs.stat(&at("a/kept")).unwrap(), None);

        assert_eq!(OsFs.read_dir(&at("a")).unwrap(), before);
        assert_eq!(OsFs.read(&at("a/edited"), 9).unwrap(), b"012345");
    }
}
