//! Making a log durable. The slow part, the syncs, is a [`FlushTicket`] that needs no access to
//! the log, so that appends go on meanwhile; whoever ran it reports back with [`Log::flushed`].
//!
//! In the active segment only batches are synced: recovery rebuilds the rest from the recovery
//! point on. So the recovery point never passes a closed segment whose indexes are not durable,
//! nor a leader epoch that the epoch file does not record.

use std::{path::PathBuf, sync::Arc};

use super::{Log, Presence, SegmentPaths};
use crate::{
    base::{Now, Offset},
    log::{dir::LogDir, error::LogError, files::FileRef, names, segment::Segment},
};

/// What a flush covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FlushMark {
    /// Everything below this offset is durable once the ticket was synced.
    pub upto: Offset,
    /// Indexes of segments below this offset are durable, too.
    closed_below: Offset,
    entries_changed: u32,
    truncations: u32,
}

/// How much a ticket takes along.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// Batches, and the indexes of closed segments.
    Batches,
    /// These, and the epoch file.
    Usual,
    /// All there is: for a clean close.
    All,
}

/// A file to sync. It holds no descriptor: a flush may cover more files than the process can open.
#[derive(Debug, Clone)]
pub(in crate::log) struct Unsynced {
    pub(in crate::log) path: PathBuf,
    pub(in crate::log) file: FileRef,
}

impl Unsynced {
    pub(in crate::log) fn at(path: PathBuf) -> Self {
        Self { path, file: FileRef::default() }
    }
}

/// Files and directories to sync for one log.
#[derive(Debug, Clone)]
pub struct FlushTicket {
    /// What the ticket covers.
    pub mark: FlushMark,
    pub(in crate::log) log_id: u64,
    dir: Arc<LogDir>,
    files: Vec<Unsynced>,
    dirs: Vec<PathBuf>,
}

impl FlushTicket {
    /// Syncs. A failure takes the directory offline; it is never tried again.
    ///
    /// # Errors
    /// `Io`, or `Offline` if the directory failed before.
    pub fn sync(&self) -> Result<FlushMark, LogError> {
        match self.is_journaled() {
            true => self.dir.commit_journal()?,
            false => self.dir.sync_files(&self.files, &self.dirs)?,
        }
        Ok(self.mark)
    }

    /// Whether it needs only a commit of the journal.
    pub(in crate::log) fn is_journaled(&self) -> bool {
        self.files.is_empty() && self.dirs.is_empty()
    }

    /// Whether a sync of the directory's file system covers it.
    pub(in crate::log) fn is_on_volume(&self) -> bool {
        self.dir.is_on_volume(self.files.iter().map(|file| &file.path).chain(&self.dirs))
    }

    pub(in crate::log) fn files(&self) -> &[Unsynced] {
        &self.files
    }

    pub(in crate::log) fn dirs(&self) -> &[PathBuf] {
        &self.dirs
    }

    pub(in crate::log) fn dir(&self) -> &Arc<LogDir> {
        &self.dir
    }

    /// The mark, unless the directory is offline.
    pub(in crate::log) fn offline(&self) -> Result<FlushMark, LogError> {
        self.dir.check().map(|()| self.mark)
    }
}

impl Log {
    /// Everything below this offset survives a power cut.
    #[must_use]
    pub fn flushed_offset(&self) -> Offset {
        self.flushed
    }

    /// Everything below this offset needs no scan after a crash.
    #[must_use]
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    /// The recovery point, to be written to `recovery-point-offset-checkpoint` right away.
    pub fn checkpoint_recovery_point(&mut self) -> Offset {
        self.checkpointed = self.recovery_point;
        self.integrity.checkpoint_due = false;
        self.recovery_point
    }

    /// Whether the checkpoint promises more than is true: after a truncation, or when recovery
    /// found less than promised. It must then be written before the next append, or a crash could
    /// trust bytes that were never synced.
    #[must_use]
    pub fn checkpoint_due(&self) -> bool {
        self.checkpointed > self.recovery_point || self.integrity.checkpoint_due
    }

    /// Records that were appended since the last flush.
    #[must_use]
    pub fn unflushed_messages(&self) -> i64 {
        self.end - self.flushed
    }

    /// Whether `flush.messages` or `flush.ms` requires a flush.
    #[must_use]
    pub fn flush_due(&self, now: Now) -> bool {
        let unflushed = self.unflushed_messages();
        unflushed > 0
            && (unflushed >= self.config.flush_messages
                || now.wall_ms.saturating_sub(self.last_flush_ms) >= self.config.flush_ms)
    }

    /// What to sync so that everything appended so far is durable; `None` if it is.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn flush_ticket(&mut self) -> Result<Option<FlushTicket>, LogError> {
        self.ticket(Offset::MAX)
    }

    /// As [`Log::flush_ticket`], without the epoch file: for a log whose owner does not rest on
    /// [`Log::recovery_point`], which stays below the first epoch that is not on disk.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn flush_ticket_batches(&mut self) -> Result<Option<FlushTicket>, LogError> {
        self.ticket_of(Offset::MAX, Scope::Batches)
    }

    /// As [`Log::flush_ticket`], for the closed segments only: what is due after a roll, when
    /// nobody waits for the active one.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn flush_ticket_closed(&mut self) -> Result<Option<FlushTicket>, LogError> {
        let active = self.segments.last().map_or(self.end, |s| s.base);
        self.ticket(active)
    }

    /// What to sync so that the batches below `upto` are durable; `None` if they are.
    pub(in crate::log) fn flush_ticket_below(
        &mut self,
        upto: Offset,
    ) -> Result<Option<FlushTicket>, LogError> {
        if upto <= self.flushed { Ok(None) } else { self.ticket_of(upto, Scope::Batches) }
    }

    /// Takes note of a ticket that was synced.
    pub fn flushed(&mut self, mark: FlushMark, now: Now) {
        self.last_flush_ms = now.wall_ms;
        if mark.truncations != self.truncations {
            return;
        }
        self.flushed = self.flushed.max(mark.upto);
        self.entries_synced = mark.entries_changed;
        if self.closed_unsynced {
            for segment in &mut self.segments {
                if segment.base < mark.closed_below && segment.is_stored() {
                    segment.index_unsynced = false;
                }
            }
            self.closed_unsynced = self.closed().iter().any(|s| s.index_unsynced);
        }
        self.recovery_point = self.recovery_point.max(self.reliable());
    }

    /// The offset below which everything on disk is durable and complete, indexes and epochs
    /// included. Never the log end while the active segment has records: it may be closed right
    /// there, with index entries that no sync has seen.
    pub(in crate::log) fn reliable(&self) -> Offset {
        let mut out = self.flushed.min(self.epochs.unsaved_from());
        if self.segments.last().is_some_and(|active| active.size > 0) {
            out = out.min(self.end - 1);
        }
        if self.closed_unsynced {
            let unsynced = self.closed().iter().find(|s| s.index_unsynced);
            out = unsynced.map_or(out, |s| out.min(s.base));
        }
        out
    }

    /// Flushes at once, waiting for the disk.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn flush(&mut self, now: Now) -> Result<(), LogError> {
        if let Some(ticket) = self.flush_ticket()? {
            let mark = ticket.sync()?;
            self.flushed(mark, now);
        }
        Ok(())
    }

    fn ticket(&mut self, upto: Offset) -> Result<Option<FlushTicket>, LogError> {
        self.ticket_of(upto, Scope::Usual)
    }

    pub(super) fn ticket_of(
        &mut self,
        upto: Offset,
        scope: Scope,
    ) -> Result<Option<FlushTicket>, LogError> {
        self.dir.check()?;
        let all = scope == Scope::All;
        let upto = upto.min(self.end);
        let entries = self.entries_changed != self.entries_synced;
        let indexes = self.closed_unsynced;
        if self.presence != Presence::Loaded
            || (upto <= self.flushed && !entries && !indexes && !all)
        {
            return Ok(None);
        }
        if scope != Scope::Batches {
            self.save_epochs(upto, all)?;
        }
        let is_journaled = !entries && !indexes && !all && self.is_journaled();
        let (mut files, small) =
            (Vec::new(), |name: &str| Unsynced::at(self.partition_dir().join(name)));
        // Before any record: without its id, a log is taken for that of a later topic of its name.
        files.extend((entries || all).then(|| small(names::PARTITION_METADATA)));
        files.extend(all.then(|| small(&names::file(self.end, names::SNAPSHOT))));
        if !is_journaled {
            files.append(&mut self.data_files(upto));
        }
        files.append(&mut self.index_files(all)?);
        let mut dirs = Vec::new();
        if entries || all {
            dirs.push(self.partition_dir());
            dirs.push(self.dir.path().to_owned());
        }
        if files.is_empty() && dirs.is_empty() && !is_journaled {
            return Ok(None);
        }
        let (log_id, dir) = (self.id, Arc::clone(&self.dir));
        Ok(Some(FlushTicket { mark: self.mark(upto, scope), log_id, dir, files, dirs }))
    }

    pub(super) fn mark(&self, upto: Offset, scope: Scope) -> FlushMark {
        let active = self.segments.last().map_or(self.end, |s| s.base);
        FlushMark {
            upto,
            closed_below: if scope == Scope::All { Offset::MAX } else { active },
            entries_changed: self.entries_changed,
            truncations: self.truncations,
        }
    }

    fn closed(&self) -> &[Segment] {
        self.segments.split_last().map_or(&[], |(_, closed)| closed)
    }

    /// The batches' files that hold offsets from the flushed one up to `upto`.
    fn data_files(&self, upto: Offset) -> Vec<Unsynced> {
        let first = self.segment_at(self.flushed).unwrap_or(0);
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        self.segments
            .iter()
            .skip(first)
            .take_while(|s| s.base < upto)
            .map(|s| s.data_file(paths))
            .collect()
    }

    fn index_files(&mut self, all: bool) -> Result<Vec<Unsynced>, LogError> {
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        let last = self.segments.len().saturating_sub(1);
        let mut out = Vec::new();
        if !all && !self.closed_unsynced {
            return Ok(out);
        }
        for (at, segment) in self.segments.iter_mut().enumerate() {
            if segment.index_unsynced && (at < last || all) {
                // A full disk may have kept a part of it in memory until now.
                if !segment.is_stored() {
                    segment.seal(paths)?;
                }
                out.append(&mut segment.index_files(paths));
            }
        }
        Ok(out)
    }

    /// Writes the epoch file if records below `upto` depend on it, or if it is stale and `all`
    /// is to be in order. A full disk is no error: the
    /// recovery point then stays below.
    pub(in crate::log) fn save_epochs(&mut self, upto: Offset, all: bool) -> Result<(), LogError> {
        if self.epochs.unsaved_from() >= upto && !(all && self.epochs.is_stale()) {
            return Ok(());
        }
        SegmentPaths::of(&self.dir, &self.tp).restore_dir()?;
        let path = self.partition_dir().join(names::EPOCHS);
        match self.dir.write_atomic(&path, &self.epochs.text()) {
            Ok(()) => self.epochs.saved(),
            Err(LogError::Full(_)) => {}
            Err(e) => return Err(e),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::{io, path::Path};

    use super::*;
    use crate::base::ports::Fs;
    use crate::base::{TopicPartition, Uuid};
    use crate::log::Recovery;
    use crate::log::fixture::{append, at, dir, new_log, open, sim, small};
    use crate::log::gate::Reason;
    use crate::testing::{
        batches::Batch,
        fs::{Op, SimFs},
    };

    fn filled(fs: &SimFs, batches: usize) -> Log {
        let mut log = new_log(fs, &small());
        for n in 0..batches {
            append(&mut log, &Batch::of(1, 1500, n as i64), n as i64).unwrap();
        }
        log
    }

    #[test]
    fn a_ticket_covers_what_was_appended_before_it() {
        let fs = sim(1);
        let mut log = filled(&fs, 1);
        let ticket = log.flush_ticket().unwrap().unwrap();
        append(&mut log, &Batch::of(1, 10, 0), 0).unwrap();
        _ = fs.take_trace();
        let mark = ticket.sync().unwrap();
        let want = [
            "sync /data/t-0/partition.metadata",
            "sync /data/t-0/00000000000000000000.log",
            "syncdir /data/t-0",
            "syncdir /data",
        ];
        assert_eq!(fs.take_trace(), want);
        log.flushed(mark, at(5));
        assert_eq!((log.flushed_offset(), log.unflushed_messages()), (1, 1));
        log.flush(at(6)).unwrap();
        assert_eq!(fs.take_trace(), ["sync /data/t-0/00000000000000000000.log"]);
        assert!(log.flush_ticket().unwrap().is_none());
    }

    #[test]
    fn flushed_records_never_outlive_their_topic_id() {
        for seed in 0..30 {
            let fs = sim(seed);
            filled(&fs, 1).flush(at(0)).unwrap();
            let text = fs.crash().read(Path::new("/data/t-0/partition.metadata"), 99).unwrap();
            assert!(names::topic_id_in(&String::from_utf8_lossy(&text)).is_some(), "seed {seed}");
        }
    }

    #[test]
    fn the_recovery_point_waits_for_the_indexes_of_closed_segments() {
        let fs = sim(1);
        let mut log = filled(&fs, 2);
        let ticket = log.flush_ticket().unwrap().unwrap();
        append(&mut log, &Batch::of(1, 1500, 2), 2).unwrap();
        log.flushed(ticket.sync().unwrap(), at(0));
        assert_eq!((log.flushed_offset(), log.recovery_point()), (2, 0));
        let ticket = log.flush_ticket_closed().unwrap().unwrap();
        _ = fs.take_trace();
        log.flushed(ticket.sync().unwrap(), at(0));
        assert_eq!((log.flushed_offset(), log.recovery_point()), (2, 2));
        let synced = fs.take_trace().join(" ");
        assert!(synced.contains("000.index") && synced.contains("000.timeindex"), "{synced}");
        assert!(!synced.contains("2.log"), "nobody waits for the active segment: {synced}");
    }

    #[test]
    fn a_flush_from_before_a_truncation_proves_nothing() {
        let fs = sim(1);
        let mut log = filled(&fs, 3);
        let ticket = log.flush_ticket().unwrap().unwrap();
        log.truncate(1, Reason::LostTail, at(0)).unwrap();
        append(&mut log, &Batch::of(1, 10, 0), 0).unwrap();
        log.flushed(ticket.sync().unwrap(), at(0));
        assert!(log.flushed_offset() <= 1);
    }

    #[test]
    fn a_clean_close_is_complete_before_the_marker_can_be_written() {
        let fs = sim(3);
        let mut log = filled(&fs, 3);
        append(&mut log, &Batch::of(1, 10, 7).by(4, 0, 0).at(0, 2), 7).unwrap();
        _ = fs.take_trace();
        let entry = log.close_clean(at(9)).unwrap().unwrap();
        assert_eq!((entry.end, entry.log_start), (4, 0));
        let trace = fs.take_trace();
        let pos = |what: &str| trace.iter().position(|t| t == what).expect(what);
        for name in ["02.index", "02.timeindex", "04.snapshot"] {
            let path = format!("/data/t-0/000000000000000000{name}");
            assert!(pos(&format!("write {path}")) < pos(&format!("sync {path}")));
            assert!(pos(&format!("create {path}")) < pos("syncdir /data/t-0"));
        }
        assert!(pos("sync /data/t-0/leader-epoch-checkpoint.tmp") < pos("syncdir /data/t-0"));
        let last_write = trace.iter().rposition(|t| t.starts_with("write")).unwrap();
        let first_sync = trace.iter().position(|t| t.starts_with("sync /data/t-0/0")).unwrap();
        assert!(last_write < first_sync, "{trace:#?}");
        let left = fs.crash();
        let log = open(&dir(&left), &small(), Recovery::Clean).unwrap();
        assert_eq!(log.log_end_offset(), 4);
    }

    #[test]
    fn files_after_a_clean_close() {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        for n in 0..3 {
            append(&mut log, &Batch::of(2, 100, 1000 + n * 10).at(0, 5), 0).unwrap();
        }
        log.close_clean(at(0)).unwrap();
        let read = |name: &str| fs.read(&Path::new("/data/t-0").join(name), 9999).unwrap();
        // Batches of 279 bytes: the third is the first after more than 300.
        assert_eq!(read("00000000000000000000.index"), [0, 0, 0, 5, 0, 0, 2, 46]);
        let time = [0, 0, 0, 0, 0, 0, 3, 0xfd, 0, 0, 0, 5];
        assert_eq!(read("00000000000000000000.timeindex"), time);
        assert_eq!(read("leader-epoch-checkpoint"), b"0\n1\n5 0\n");
    }

    #[test]
    fn a_failed_sync_is_final() {
        let fs = sim(1);
        let mut log = filled(&fs, 1);
        let ticket = log.flush_ticket().unwrap().unwrap();
        fs.fail_next(Op::Sync, ".log", io::ErrorKind::StorageFull);
        assert!(matches!(ticket.sync(), Err(LogError::Io { .. })), "even for want of space");
        assert!(matches!(ticket.sync(), Err(LogError::Offline { .. })));
        assert!(log.dir().offline_reason().is_some());
        assert!(append(&mut log, &Batch::of(1, 1, 0), 0).is_err());
        assert!(log.close_clean(at(0)).is_err());
    }

    #[test]
    fn a_flush_that_is_under_way_when_its_partition_goes_harms_nobody() {
        let fs = sim(1);
        let mut log = filled(&fs, 2);
        let ticket = log.flush_ticket_closed().unwrap().unwrap();
        let dir = Arc::clone(log.dir());
        drop(log);
        let reason = Reason::TopicDeleted { metadata_offset: 9 };
        dir.delete_log(&TopicPartition::new("t", 0), reason, Uuid([3; 16]), at(0).mono).unwrap();
        ticket.sync().unwrap();
        assert_eq!(dir.offline_reason(), None);
        fs.remove_dir_all(dir.path()).unwrap();
        assert!(ticket.sync().is_err(), "the whole log directory is another matter");
    }
}
