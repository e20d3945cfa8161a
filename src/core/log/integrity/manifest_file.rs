//! The two files of a directory's manifest.
//!
//! [`MANIFEST`] is replaced every second without a sync, so a power cut can leave it empty or torn,
//! just when it is needed. Each checkpoint therefore also writes [`SYNCED`] durably, which a start
//! reads if the first is corrupt. An older manifest only expects less.
//!
//! Invariants:
//! - A write that takes back a promise is durable, and replaces both files.
//! - Who removes [`MANIFEST`] means both: the copy is never read alone.
//! - The copy does not outlive a run of an older version, which would not keep it up to date. It has
//!   the name of their temporary file, so their first write consumes it.

use std::collections::BTreeSet;

use super::expected::{BUFFERING, MANIFEST, Manifest, ManifestEntry, label};
use crate::{
    base::{TopicPartition, blocking, ports::OpenMode},
    log::{
        LogDir, LogError,
        checkpoint::{CHECKPOINT_BYTES_MAX, checksummed, verified},
    },
};

/// The manifest as of the last checkpoint.
pub(in crate::log) const SYNCED: &str = ".vltava_manifest.tmp";
const UNFINISHED: &str = ".vltava_manifest.new.tmp";

/// What a directory has of its manifest.
pub(super) enum Stored {
    Missing,
    Corrupt,
    Latest(Manifest),
    /// The latest is corrupt, and this is the last checkpoint's.
    Synced(Manifest),
}

fn read_text(dir: &LogDir, name: &str) -> Result<Option<String>, LogError> {
    dir.read_text(&dir.path().join(name), CHECKPOINT_BYTES_MAX)
}

pub(super) fn remove(dir: &LogDir, name: &str) -> Result<(), LogError> {
    let path = dir.path().join(name);
    dir.fs().remove_file(&path).map_err(|e| dir.fault("removing", &path, e))
}

/// Replaces [`MANIFEST`]. Only with `sync` can a power cut not tear it.
fn replace(dir: &LogDir, text: &str, sync: bool) -> Result<(), LogError> {
    let (unfinished, path) = (dir.path().join(UNFINISHED), dir.path().join(MANIFEST));
    let fault = |e| dir.fault("writing", &path, e);

    let file = dir.fs().open(&unfinished, OpenMode::Truncate).map_err(fault)?;
    file.write_all_at(&[text.as_bytes()], 0).map_err(fault)?;
    if sync {
        file.sync().map_err(fault)?;
    }
    dir.fs().rename(&unfinished, &path).map_err(fault)
}

impl Manifest {
    pub(super) fn stored(dir: &LogDir) -> Result<Stored, LogError> {
        let cache_id = dir.fs().cache_id(dir.path());
        let latest = read_text(dir, MANIFEST)?;
        if let Some(manifest) = latest.and_then(|text| Self::parse(&text, cache_id.as_deref())) {
            return Ok(Stored::Latest(manifest));
        }

        let path = dir.path().join(MANIFEST);
        if dir.fs().stat(&path).map_err(|e| dir.fault("reading", &path, e))?.is_none() {
            return Ok(Stored::Missing);
        }

        // Without a reboot since the checkpoint, no power cut explains this, or a short log.
        let synced = read_text(dir, SYNCED)?;
        let synced = synced.and_then(|text| Self::parse(&text, cache_id.as_deref()));
        Ok(synced.map_or(Stored::Corrupt, Stored::Synced))
    }

    /// Replaces the manifest of `dir`. It must be `durable` if it takes back a promise.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`.
    pub fn write(
        dir: &LogDir,
        logs: &[(TopicPartition, ManifestEntry)],
        durable: bool,
    ) -> Result<(), LogError> {
        dir.check()?;
        let _guard = blocking::lock(&dir.manifest_lock);
        let cache_id = dir.fs().cache_id(dir.path()).unwrap_or_default();
        Self::store(dir, &Self::text(&(cache_id + label(dir)), logs), durable)
    }

    fn store(dir: &LogDir, text: &str, durable: bool) -> Result<(), LogError> {
        // Comparing with the files keeps an idle directory idle, and replaces corrupt ones.
        let is_current = |name| read_text(dir, name).map(|old| old.as_deref() == Some(text));
        if !is_current(MANIFEST)? {
            replace(dir, text, false)?;
        }
        if !durable {
            return Ok(());
        }

        // Both sync the directory, so that the older manifest cannot come back.
        match is_current(SYNCED)? {
            true => dir.sync_dir(dir.path()),
            false => dir.write_atomic(&dir.path().join(SYNCED), text),
        }
    }

    /// Replaces the manifest by a shorter one, which needs no free space. A crash can leave a mix of
    /// both, which fails its checksum and so expects nothing.
    fn overwrite(dir: &LogDir, text: &str) -> Result<(), LogError> {
        remove(dir, SYNCED)?;
        dir.sync_dir(dir.path())?;

        let path = dir.path().join(MANIFEST);
        let fault = |e| dir.fault("writing", &path, e);
        let file = dir.fs().open(&path, OpenMode::ReadWrite).map_err(fault)?;
        file.set_len(text.len() as u64).map_err(fault)?;
        file.write_all_at(&[text.as_bytes()], 0).map_err(fault)?;
        dir.sync_file(&*file)
    }

    /// The first line of the manifest of `dir`, and the others.
    fn split(dir: &LogDir) -> Result<Option<(String, String)>, LogError> {
        let text = read_text(dir, MANIFEST)?;
        let parts = text.as_deref().and_then(verified).and_then(|body| body.split_once('\n'));
        Ok(parts.map(|(first, logs)| (first.to_owned(), logs.to_owned())))
    }

    /// Records whether `dir` may buffer appends now.
    pub(in crate::log) fn relabel(dir: &LogDir) -> Result<(), LogError> {
        Self::replace_first_line(dir, |first| {
            format!("{}{}", first.strip_suffix(BUFFERING).unwrap_or(first), label(dir))
        })
    }

    /// Has the end of the last run count as a power cut.
    pub(in crate::log) fn forget_cache(dir: &LogDir) -> Result<(), LogError> {
        Self::replace_first_line(dir, |_| String::new())
    }

    fn replace_first_line(dir: &LogDir, new: impl FnOnce(&str) -> String) -> Result<(), LogError> {
        let _guard = blocking::lock(&dir.manifest_lock);
        let Some((first, logs)) = Self::split(dir)? else { return Ok(()) };

        let text = checksummed(&format!("{}\n{logs}", new(&first)));
        replace(dir, &text, true)?;
        dir.sync_dir(dir.path())
    }

    /// Whether the last run buffered appends in these very files, and only its process has ended.
    pub(in crate::log) fn was_killed_buffering(dir: &LogDir) -> Result<bool, LogError> {
        let Some(cache_id) = dir.fs().cache_id(dir.path()).filter(|_| !dir.is_copy()) else {
            return Ok(false);
        };
        Ok(Self::split(dir)?.is_some_and(|(first, _)| first == cache_id + BUFFERING))
    }

    /// Durably removes `logs` from the manifest of `dir`. What it says of the others stays, so this may
    /// precede their recovery.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`.
    pub fn forget(dir: &LogDir, logs: &BTreeSet<TopicPartition>) -> Result<(), LogError> {
        dir.check()?;
        let _guard = blocking::lock(&dir.manifest_lock);
        let (Stored::Latest(manifest) | Stored::Synced(manifest)) = Self::stored(dir)? else {
            return Ok(());
        };

        let kept: Vec<_> = manifest.logs.into_iter().filter(|(tp, _)| !logs.contains(tp)).collect();
        let (first_line, _) = Self::split(dir)?.unwrap_or_default();
        let text = Self::text(&first_line, &kept);
        match Self::store(dir, &text, true) {
            // Replicas are moved away because their disk is full.
            Err(LogError::Full(_)) => Self::overwrite(dir, &text),
            done => done,
        }
    }
}
