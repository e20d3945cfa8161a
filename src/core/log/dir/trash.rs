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
        names::{self, LeftoverKind},
    },
};

/// The trashed logs, by topic id and partition.
pub(super) type Trash = BTreeMap<(Uuid, PartitionId), TrashedLog>;

/// A trashed log.
#[derive(Debug, Clone)]
pub(super) struct TrashedLog {
    /// The name of its directory.
    name: String,
    bytes: u64,
    /// Kept in memory too, so that a log whose files were removed is not taken for an empty one.
    marks: TrashMarks,
}

/// What is needed to open a trashed log. The default is safe, but slow.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TrashMarks {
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

impl TrashMarks {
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
    /// The id in its name: the topic's, if it was trashed.
    #[must_use]
    pub fn id(&self) -> Option<Uuid> {
        let hex = self.name.rsplit_once('.')?.1.get(..32)?;
        u128::from_str_radix(hex, 16).ok().map(|id| Uuid(id.to_be_bytes()))
    }
}

impl LogDir {
    /// Moves logs with no open file to the trash. A log without a directory needs no move.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`: the remaining logs stay where they are.
    pub fn move_to_trash(
        &self,
        logs: &[(TopicPartition, Uuid, TrashMarks)],
    ) -> Result<(), LogError> {
        self.check()?;
        for (tp, topic_id, marks) in logs {
            let (from, name) =
                (self.partition_dir(tp), names::doomed_dir(tp, *topic_id, LeftoverKind::Delete));
            if !marks.is_clean {
                self.sync_segments_in(&from, marks.recovery_point)?;
            }
            let file = self.fs.open(&from.join(names::TRASHED), OpenMode::Truncate);
            // On a full disk the default marks must do.
            _ = file.and_then(|file| file.write_all_at(&[marks.text().as_bytes()], 0));
            match self.fs.rename(&from, &self.path.join(&name)) {
                Err(e) if is_missing(&e) => continue,
                done => done.map_err(|e| self.fault("renaming", &from, e))?,
            }
            self.add_to_trash((*topic_id, tp.partition), name, *marks);
        }
        self.sync_dir(&self.path)
    }

    /// Syncs the segments in `partition_dir` from `offset` on. Nothing else would before a clean shutdown,
    /// which promises that all records are on disk.
    fn sync_segments_in(&self, partition_dir: &Path, offset: Offset) -> Result<(), LogError> {
        let fatal = |e| self.fatal("syncing a deleted topic in", e);
        let entries = match self.fs.read_dir(partition_dir) {
            Err(e) if is_missing(&e) => return Ok(()),
            listed => listed.map_err(fatal)?,
        };
        let files = entries.iter().filter_map(|entry| names::parse_file(&entry.name));
        let bases: Vec<_> =
            files.filter(|(_, suffix)| *suffix == names::LOG).map(|(base, _)| base).collect();
        let first = bases.iter().copied().filter(|base| *base <= offset).max().unwrap_or(0);

        for base in bases.into_iter().filter(|base| *base >= first) {
            let path = partition_dir.join(names::file(base, names::LOG));
            match self.fs.open(&path, OpenMode::ReadWrite) {
                Err(e) if is_missing(&e) => {}
                file => self.sync_log_file(&*file.map_err(fatal)?, &path)?,
            }
        }
        match self.fs.sync_dir(partition_dir) {
            Err(e) if is_missing(&e) => Ok(()),
            done => done.map_err(fatal),
        }
    }

    /// Takes over the directory `name`, which an earlier run has trashed.
    pub fn adopt_trashed(&self, key: (Uuid, PartitionId), name: String) {
        let text = self.fs.read(&self.path.join(&name).join(names::TRASHED), SMALL_FILE_BYTES_MAX);
        let marks = text.ok().and_then(|text| TrashMarks::parse(str::from_utf8(&text).ok()?));
        self.add_to_trash(key, name, marks.unwrap_or_default());
    }

    fn add_to_trash(&self, key: (Uuid, PartitionId), name: String, marks: TrashMarks) {
        let bytes = self.bytes_in(&self.path.join(&name));
        self.trash.lock().insert(key, TrashedLog { name, bytes, marks });
    }

    /// Stops counting the bytes of logs that an operator has removed: no purge can free them.
    pub(super) fn refresh_trash(&self) {
        let trash = self.trash.lock().clone();
        for (key, log) in trash {
            if log.bytes > 0 && self.is_gone(&self.path.join(&log.name)) {
                self.trash.lock().entry(key).and_modify(|log| log.bytes = 0);
            }
        }
    }

    /// Whether the log of this topic id and partition is trashed here.
    #[must_use]
    pub fn is_trashed(&self, key: (Uuid, PartitionId)) -> bool {
        self.trash.lock().contains_key(&key)
    }

    /// The trashed logs, with their bytes.
    #[must_use]
    pub fn trashed(&self) -> Vec<((Uuid, PartitionId), u64)> {
        self.trash.lock().iter().map(|(key, log)| (*key, log.bytes)).collect()
    }

    /// Opens a trashed log as `tp`, whose name must be free. Returns its high watermark too. If its
    /// files were removed, its records are a corrupt range, which other replicas can repair.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`, and those of [`Log::open`].
    pub fn restore_from_trash(
        self: &Arc<Self>,
        tp: TopicPartition,
        topic_id: Uuid,
        config: Arc<LogConfig>,
        now: Now,
    ) -> Result<Option<(Log, Offset)>, LogError> {
        self.check()?;
        let key = (topic_id, tp.partition);
        let Some(TrashedLog { name, marks, .. }) = self.trash.lock().get(&key).cloned() else {
            return Ok(None);
        };
        let (from, to) = (self.path.join(name), self.partition_dir(&tp));
        let file = from.join(names::TRASHED);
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
        self.trash.lock().remove(&key);
        self.sync_dir(&self.path)?;
        let TrashMarks { log_start, high_watermark, recovery_point, first_dirty, .. } = marks;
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

    /// Removes trashed logs. Each comes with a fresh id for its name, so that no start takes what
    /// is left of it for a whole log.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`.
    pub fn delete_trashed(
        &self,
        logs: &[((Uuid, PartitionId), Uuid)],
        reason: Reason,
        now: Mono,
    ) -> Result<(), LogError> {
        self.check()?;
        let mut renamed = Vec::new();
        for (key, unique) in logs {
            let Some(TrashedLog { name, .. }) = self.trash.lock().get(key).cloned() else {
                continue;
            };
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
            self.trash.lock().remove(key);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_read_back_and_corrupt_ones_are_not() {
        for first_dirty in [None, Some(7)] {
            let marks = TrashMarks {
                log_start: 3,
                high_watermark: 9,
                is_clean: true,
                recovery_point: 10,
                first_dirty,
            };
            assert_eq!(TrashMarks::parse(&marks.text()), Some(marks));
            assert_eq!(TrashMarks::parse(&marks.text().replace("3 9", "4 9")), None);
        }
    }
}
