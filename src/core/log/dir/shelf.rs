//! The logs of deleted topics that can still be restored. Each is closed and renamed like any
//! deleted log, but with its topic id in the name. So older versions and Kafka simply remove it.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use super::{LogDir, SMALL_FILE_BYTES_MAX, state::Leftover};
use crate::{
    base::{Mono, Now, Offset, PartitionId, TopicPartition, Uuid, ports::OpenMode},
    log::{
        Log, LogConfig, LogInit, Recovery,
        checkpoint::{checksummed, field, verified},
        error::{LogError, is_missing},
        gate::Reason,
        integrity::Expected,
        names::{self, Fate},
    },
};

/// The shelved logs, by topic id and partition.
pub(super) type Shelf = BTreeMap<(Uuid, PartitionId), Shelved>;

/// A shelved log.
#[derive(Debug, Clone)]
pub(super) struct Shelved {
    /// The name of its directory.
    name: String,
    bytes: u64,
    /// Kept in memory too, so that a log whose files were removed is not taken for an empty one.
    marks: ShelfMarks,
}

/// What is needed to open a shelved log. The default is safe, but slow.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ShelfMarks {
    /// The log start offset.
    pub log_start: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// It needs no recovery.
    pub is_clean: bool,
    /// Otherwise, where the recovery starts.
    pub recovery_point: Offset,
    /// See [`Log::first_dirty`].
    pub first_dirty: Option<Offset>,
}

impl ShelfMarks {
    fn text(&self) -> String {
        let Self { log_start, high_watermark, is_clean, recovery_point, first_dirty } = self;
        let dirty = first_dirty.map(|at| format!(" {at}")).unwrap_or_default();
        checksummed(&format!("{log_start} {high_watermark} {is_clean} {recovery_point}{dirty}\n"))
    }

    /// `None` if the file is corrupt.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let w = &mut verified(text)?.split_whitespace();
        let marks = Self {
            log_start: field(w)?,
            high_watermark: field(w)?,
            is_clean: field(w)?,
            recovery_point: field(w)?,
            first_dirty: field(w),
        };
        let offsets = [marks.log_start, marks.high_watermark, marks.recovery_point];
        offsets.iter().all(|at| (0..=Offset::MAX / 2).contains(at)).then_some(marks)
    }
}

impl Leftover {
    /// The id in its name: the topic's, if it was shelved.
    #[must_use]
    pub fn id(&self) -> Option<Uuid> {
        let hex = self.name.rsplit_once('.')?.1.get(..32)?;
        u128::from_str_radix(hex, 16).ok().map(|id| Uuid(id.to_be_bytes()))
    }
}

impl LogDir {
    /// Shelves logs of which no file is open. A log without a directory needs no shelf.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`: the remaining logs stay where they are.
    pub fn shelve(&self, logs: &[(TopicPartition, Uuid, ShelfMarks)]) -> Result<(), LogError> {
        self.check()?;
        for (tp, topic_id, marks) in logs {
            let (from, name) = (self.folder(tp), names::doomed_dir(tp, *topic_id, Fate::Delete));
            if !marks.is_clean {
                self.sync_segments_in(&from, marks.recovery_point)?;
            }
            let file = self.fs.open(&from.join(names::SHELVED), OpenMode::Truncate);
            // On a full disk the default marks must do.
            _ = file.and_then(|file| file.write_all_at(&[marks.text().as_bytes()], 0));
            match self.fs.rename(&from, &self.path.join(&name)) {
                Err(e) if is_missing(&e) => continue,
                done => done.map_err(|e| self.fault("renaming", &from, e))?,
            }
            self.put_on_shelf((*topic_id, tp.partition), name, *marks);
        }
        self.sync_dir(&self.path)
    }

    /// Syncs the segments in `folder` from `offset` on. Nothing else would before a clean shutdown,
    /// which promises that all records are on disk.
    fn sync_segments_in(&self, folder: &Path, offset: Offset) -> Result<(), LogError> {
        let fatal = |e| self.fatal("syncing a deleted topic in", e);
        let entries = match self.fs.read_dir(folder) {
            Err(e) if is_missing(&e) => return Ok(()),
            listed => listed.map_err(fatal)?,
        };
        let files = entries.iter().filter_map(|entry| names::parse_file(&entry.name));
        let bases: Vec<_> =
            files.filter(|(_, suffix)| *suffix == names::LOG).map(|(base, _)| base).collect();
        let first = bases.iter().copied().filter(|base| *base <= offset).max().unwrap_or(0);

        for base in bases.into_iter().filter(|base| *base >= first) {
            let path = folder.join(names::file(base, names::LOG));
            match self.fs.open(&path, OpenMode::ReadWrite) {
                Err(e) if is_missing(&e) => {}
                file => self.sync_log_file(&*file.map_err(fatal)?, &path)?,
            }
        }
        match self.fs.sync_dir(folder) {
            Err(e) if is_missing(&e) => Ok(()),
            done => done.map_err(fatal),
        }
    }

    /// Takes over the directory `name`, which an earlier run has shelved.
    pub fn adopt_shelved(&self, key: (Uuid, PartitionId), name: String) {
        let text = self.fs.read(&self.path.join(&name).join(names::SHELVED), SMALL_FILE_BYTES_MAX);
        let marks = text.ok().and_then(|text| ShelfMarks::parse(str::from_utf8(&text).ok()?));
        self.put_on_shelf(key, name, marks.unwrap_or_default());
    }

    fn put_on_shelf(&self, key: (Uuid, PartitionId), name: String, marks: ShelfMarks) {
        let bytes = self.bytes_in(&self.path.join(&name));
        self.shelf.lock().insert(key, Shelved { name, bytes, marks });
    }

    /// Stops counting the bytes of logs that an operator has removed: no purge can free them.
    pub(super) fn refresh_shelf(&self) {
        let shelf = self.shelf.lock().clone();
        for (key, log) in shelf {
            if log.bytes > 0 && self.is_gone(&self.path.join(&log.name)) {
                self.shelf.lock().entry(key).and_modify(|log| log.bytes = 0);
            }
        }
    }

    /// Whether the log of this topic id and partition is shelved here.
    #[must_use]
    pub fn is_shelved(&self, key: (Uuid, PartitionId)) -> bool {
        self.shelf.lock().contains_key(&key)
    }

    /// The shelved logs, with their bytes.
    #[must_use]
    pub fn shelved(&self) -> Vec<((Uuid, PartitionId), u64)> {
        self.shelf.lock().iter().map(|(key, log)| (*key, log.bytes)).collect()
    }

    /// Opens a shelved log as `tp`, whose name must be free. Returns its high watermark too. If its
    /// files were removed, its records are a corrupt range, which other replicas can repair.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`, and those of [`Log::open`].
    pub fn unshelve(
        self: &Arc<Self>,
        tp: TopicPartition,
        topic_id: Uuid,
        config: Arc<LogConfig>,
        now: Now,
    ) -> Result<Option<(Log, Offset)>, LogError> {
        self.check()?;
        let key = (topic_id, tp.partition);
        let Some(Shelved { name, marks, .. }) = self.shelf.lock().get(&key).cloned() else {
            return Ok(None);
        };
        let (from, to) = (self.path.join(name), self.folder(&tp));
        let file = from.join(names::SHELVED);
        // The marks must not come back after the next append.
        let unmarked = self.fs.remove_file(&file).and_then(|()| self.fs.sync_dir(&from));
        let is_lost = match unmarked.and_then(|()| self.fs.rename(&from, &to)) {
            Ok(()) => false,
            Err(e) if is_missing(&e) => true,
            Err(e) => return Err(self.fault("restoring", &from, e)),
        };
        if is_lost {
            let from = from.display();
            tracing::error!(partition = %tp, "Failed to restore the replica: {from} was removed");
        }
        self.expect_quarantined(&tp);
        self.shelf.lock().remove(&key);
        self.sync_dir(&self.path)?;
        let ShelfMarks { log_start, high_watermark, recovery_point, first_dirty, .. } = marks;
        let is_known = marks.is_clean || is_lost;
        let (recovery, end) = match is_known {
            true => (Recovery::Clean, high_watermark),
            false => (Recovery::Unclean { recovery_point }, 0),
        };
        let start = is_known.then_some(log_start);
        let expected = Expected { start, end, acknowledged: end, ..Expected::default() };
        let topic_id = Some(topic_id);
        let init = LogInit { tp, topic_id, config, log_start, first_dirty, recovery };
        Ok(Some((Log::open_expecting(Arc::clone(self), init, expected, now)?, high_watermark)))
    }

    /// Removes shelved logs. Each comes with a fresh id for its name, so that no start takes what
    /// is left of it for a whole log.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`.
    pub fn delete_shelved(
        &self,
        logs: &[((Uuid, PartitionId), Uuid)],
        reason: Reason,
        now: Mono,
    ) -> Result<(), LogError> {
        self.check()?;
        let mut renamed = Vec::new();
        for (key, unique) in logs {
            let Some(Shelved { name, .. }) = self.shelf.lock().get(key).cloned() else { continue };
            let Some((tp, fate)) = names::parse_doomed_dir(&name) else { continue };
            let to = self.path.join(names::doomed_dir(&tp, *unique, fate));
            let from = self.path.join(name);
            let permit = reason.permit(&tp, format_args!("{}", from.display()));
            match self.fs.rename(&from, &to) {
                Err(e) if is_missing(&e) => {}
                done => done.map_err(|e| self.fault("renaming", &from, e))?,
            }
            renamed.push((key, permit, to));
        }
        self.sync_dir(&self.path)?;
        for (key, permit, path) in renamed {
            self.schedule_dirs(&permit, vec![path], now);
            self.shelf.lock().remove(key);
        }
        Ok(())
    }

    /// Whether deleted files are being removed now, so that the free space is about to grow.
    #[must_use]
    pub fn is_freeing(&self, now: Mono) -> bool {
        self.next_removal() <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_read_back_and_corrupt_ones_are_not() {
        for first_dirty in [None, Some(7)] {
            let marks = ShelfMarks {
                log_start: 3,
                high_watermark: 9,
                is_clean: true,
                recovery_point: 10,
                first_dirty,
            };
            assert_eq!(ShelfMarks::parse(&marks.text()), Some(marks));
            assert_eq!(ShelfMarks::parse(&marks.text().replace("3 9", "4 9")), None);
        }
    }
}
