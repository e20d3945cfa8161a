//! Writes what a crash left in the journal into the segments, before anything reads them.
//!
//! The journal may be outdated: after a kill, Apache Kafka or an older version can have run here
//! without knowing it, and a copy of a running node has files of different ages. So a batch is only
//! written behind the batch that it followed, never over another intact one, and never if a later
//! segment has its offsets.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
    sync::Arc,
};

use super::{
    FILE_BYTES, FILES,
    format::{self, Anchor, Contents, Entry},
    marker::MARKER,
};
use crate::{
    base::{
        Offset, TopicPartition,
        ports::{File, Fs, OpenMode},
    },
    log::{
        FileCache, LogDir, LogError,
        dir::{Opener, barrier, buffered::RING_FILE},
        error::{is_full, is_missing},
        log::flush::Unsynced,
        names,
    },
    record::{
        BatchHeader,
        batch::{BATCH_BODY_AT, check_crc},
    },
};

/// Where entries are from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::log::dir) enum Origin {
    /// They were durable, and so is the name of their segment.
    Journal,
    /// Buffered appends (`dir/buffered`), which a power cut may lose.
    Ring,
}

impl Origin {
    const fn name(self) -> &'static str {
        match self {
            Self::Journal => "the journal",
            Self::Ring => "held-back appends",
        }
    }
}

/// The partition of an entry, unless its name leads out of the directory.
pub(in crate::log::dir) fn partition_named(name: &str) -> Option<TopicPartition> {
    TopicPartition::from_dir_name(name).filter(|_| !name.contains(['/', '\0']))
}

#[derive(Default)]
pub(in crate::log::dir) struct Replayed<'a> {
    /// Batches that were missing.
    pub(in crate::log::dir) restored: usize,
    /// Partitions with a batch whose predecessor is missing.
    pub(in crate::log::dir) incomplete: BTreeSet<&'a str>,
    /// Those of them that lack the whole segment.
    missing: BTreeSet<&'a str>,
}

impl LogDir {
    /// Replays the journal and the buffered appends at `path`. For tools that use the segments of a
    /// stopped node without opening its directories.
    ///
    /// # Errors
    /// As [`LogDir::open`].
    pub fn complete_segments(fs: &Arc<dyn Fs>, path: &Path) -> Result<(), LogError> {
        let is_absent = |name: &str| matches!(fs.stat(&path.join(name)), Ok(None));
        if FILES.into_iter().chain([MARKER, RING_FILE]).chain(barrier::ALL).all(is_absent) {
            return Ok(());
        }
        Opener::Tool.open(Arc::clone(fs), path, Arc::new(FileCache::new(1))).map(drop)
    }

    /// Replays the journal, syncs the segments and removes it. A failure leaves it for the next start.
    pub(in crate::log::dir) fn replay_journal(
        &self,
        opener: Opener,
        is_clean: bool,
    ) -> Result<(), LogError> {
        let mut files = Vec::new();
        for path in FILES.map(|name| self.path.join(name)) {
            match self.fs.read(&path, FILE_BYTES) {
                Ok(bytes) => files.push((path, Contents::parse(&bytes))),
                Err(e) if is_missing(&e) => {}
                Err(e) => return Err(self.fault("reading", &path, e)),
            }
        }
        self.check_journal_marker(files.len(), is_clean)?;
        if files.is_empty() {
            return Ok(());
        }
        let dir = self.path.display();
        if is_clean {
            tracing::warn!(%dir, "Discarding the journal: another version has run here since");
            return self.remove_journal();
        }
        files.sort_by_key(|(_, contents)| contents.generation);
        let mut by_segment: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (_, contents) in &files {
            for entry in contents.commits.iter().flat_map(|commit| format::entries(commit)) {
                by_segment.entry((entry.partition, entry.anchor.segment)).or_default().push(entry);
            }
        }
        let Replayed { restored, incomplete, missing } =
            match self.restore_all(&by_segment, Origin::Journal) {
                Err(LogError::Full(_)) => {
                    files.iter().for_each(|(path, contents)| self.trim_journal(path, contents));
                    self.restore_all(&by_segment, Origin::Journal)
                }
                done => done,
            }?;
        if restored > 0 {
            tracing::info!(%dir, batches = restored, "Restored record batches from the journal");
        }
        // The files of a copy were read while they changed.
        if let Some((path, _)) = files.iter().find(|(_, c)| c.is_corrupt && !self.is_copy()) {
            // If no batch was missing, the segments have survived, and need no journal.
            if restored > 0 || !incomplete.is_empty() {
                // The loss is reported here, and moving the files away accepts it.
                self.remove_journal_marker()?;
                let known = incomplete.iter().take(20).copied().collect::<Vec<_>>().join(", ");
                let why = format!(
                    "it is corrupt, so acknowledged records of synced topics may be missing \
                     (known gaps: [{known}]). Check the disk. To start without them, move both \
                     .vltava_journal files away; other replicas then restore what they have"
                );
                return Err(self.fault("replaying", path, io::Error::other(why)));
            }
            tracing::error!("{} is corrupt: check the disk", path.display());
        }
        opener.check_loss(self, &self.path.join(FILES[0]), &missing)?;
        self.remove_journal()
    }

    fn trim_journal(&self, path: &Path, contents: &Contents) {
        let file = self.fs.open(path, OpenMode::ReadWrite);
        // If it fails, so does the replay, for lack of space.
        _ = file.and_then(|file| file.set_len(contents.used_bytes as u64));
    }

    pub(in crate::log::dir) fn restore_all<'a>(
        &self,
        by_segment: &BTreeMap<(&'a str, Offset), Vec<Entry<'_>>>,
        origin: Origin,
    ) -> Result<Replayed<'a>, LogError> {
        let (mut out, mut segments) = (Replayed::default(), Vec::new());
        for (&(partition, base), entries) in by_segment {
            let Some(tp) = partition_named(partition) else { continue };
            let bases: Vec<_> = self.segment_sizes(&tp)?.into_iter().map(|(b, _)| b).collect();
            if !bases.contains(&base) {
                let last = entries.iter().map(|entry| entry.header.last_offset()).max();
                if origin == Origin::Journal {
                    tracing::error!(
                        partition,
                        base,
                        last,
                        "Cannot replay the journal: a segment is missing"
                    );
                }
                out.missing.insert(partition);
                out.incomplete.insert(partition);
                continue;
            }
            let next = bases.into_iter().filter(|other| *other > base).min();
            let path = self.partition_dir(&tp).join(names::file(base, names::LOG));
            let fault = |e| self.fault(&format!("replaying {} into", origin.name()), &path, e);
            let file = self.fs.open(&path, OpenMode::ReadWrite).map_err(fault)?;
            for entry in entries.iter().filter(|e| next.is_none_or(|n| e.header.base_offset < n)) {
                match restore(&*file, entry).map_err(fault)? {
                    Some(was_missing) => out.restored += usize::from(was_missing),
                    None => _ = out.incomplete.insert(partition),
                }
            }
            segments.push(Unsynced::at(path));
        }
        if origin == Origin::Journal {
            self.sync_segments(&segments)?;
        }
        Ok(out)
    }
}

/// Returns whether the batch was missing; `None` if its predecessor is.
fn restore(file: &dyn File, entry: &Entry<'_>) -> io::Result<Option<bool>> {
    let (anchor, size) = (entry.anchor, file.len()?);
    let read = |position: u64, len: usize| {
        let mut bytes = vec![0; if position + len as u64 <= size { len } else { 0 }];
        file.read_exact_at(&mut bytes, position).map(|()| bytes)
    };
    let header_at = |at| read(at, BATCH_BODY_AT).map(|bytes| BatchHeader::read(&bytes).ok());
    let is_anchor = |header| Anchor::new(anchor.segment, anchor.position, &header) == anchor;
    if anchor.end() > size || !header_at(anchor.position)?.is_some_and(is_anchor) {
        return Ok(None);
    }
    let mut is_present = false;
    if let Some(header) = header_at(anchor.end())? {
        let found = read(anchor.end(), header.size)?;
        is_present = found == entry.batch;
        // A torn write can also zero the offset or the epoch, which the CRC does not cover.
        let is_same = header.crc == entry.header.crc
            && header.partition_leader_epoch <= entry.header.partition_leader_epoch;
        if !is_same && !found.is_empty() && check_crc(&header, &found).is_ok() {
            return Ok(Some(false));
        }
    }
    // Also if it is present: after a failed sync, the page cache has bytes that the disk lacks.
    match file.write_all_at(&[entry.batch], anchor.end()) {
        Err(e) if is_present && is_full(&e) => Ok(Some(false)),
        written => written.map(|()| Some(!is_present)),
    }
}
