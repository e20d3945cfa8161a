//! What a quorum member has on disk: the metadata log, the vote file, and a file that keeps some
//! space in reserve, so that a full disk does not stop metadata, without which nothing could be
//! deleted. Blocking. Uses `base`, `log`, `record`.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use tokio::sync::Notify;

use super::{
    checkpoint::{CheckpointDir, CheckpointFile, Header},
    image_store::{ImageStore, StorePlace},
    vote_file::{QuorumState, VoteFile},
};
use crate::{
    base::{
        LeaderEpoch, NodeId, Offset, TopicPartition, Uuid,
        ports::{Clock, Fs, OpenMode},
    },
    log::{Log, LogConfig, LogDir, LogError, LogInit, Recovery, gate::Reason, names},
    metadata::{Image, Position},
    quorum::{
        entry::voters_named,
        integrity::{
            MetadataFinding,
            mark::{Mark, MarkFile},
            repair::move_aside,
            survey::{Checkpoints, Survey},
        },
        settings::{LogPolicy, METADATA_DIR_NAME, QuorumError},
        types::{self, LogId, Vote},
    },
    record::{BatchHeader, batch::batches},
};

/// The file that keeps space in reserve.
const RESERVE: &str = "reserve";
/// How much: some ten thousand records, and all that elections write.
const RESERVE_BYTES: usize = 4 * 1024 * 1024;
/// Pause before a write is tried again that found no space.
const FULL_PAUSE: Duration = Duration::from_millis(500);

/// What a member finds on its disk.
pub(crate) struct Found {
    pub(crate) disk: Disk,
    pub(crate) checkpoints: Arc<CheckpointDir>,
    /// The newest checkpoint.
    pub(crate) checkpoint: Option<(CheckpointFile, Header)>,
    /// Where the image stands.
    pub(crate) header: Header,
    /// The newest image there is without reading the log: the checkpoint's, or the stored one.
    pub(crate) image: Image,
    pub(crate) place: StorePlace,
    /// The image's store, if `image` is from there.
    pub(crate) store: Option<Arc<ImageStore>>,
}

/// See the file's head.
#[derive(Debug)]
pub(crate) struct Disk {
    log: Mutex<Log>,
    votes: Mutex<VoteFile>,
    fs: Arc<dyn Fs>,
    pub(crate) dir: Arc<LogDir>,
    pub(crate) partition_dir: PathBuf,
    policy: LogPolicy,
    mark: Mutex<MarkFile>,
    /// Held while files change, so that a scrub can see them at rest.
    writing: Mutex<()>,
    /// Set from when a scrub finds corruption until the log is reopened.
    corrupt: AtomicBool,
    /// Notified when a read fails: a scrub is due.
    pub(crate) suspect: Arc<Notify>,
    clock: Arc<dyn Clock>,
    /// Set when nothing more will be written: waiting for space ends.
    closing: AtomicBool,
}

fn lock<T>(of: &Mutex<T>) -> MutexGuard<'_, T> {
    // A panic aborts the process in production; in tests the value is as good as before.
    of.lock().unwrap_or_else(PoisonError::into_inner)
}

fn to_io(e: LogError) -> io::Error {
    match e {
        LogError::Io { context, source } => {
            io::Error::new(source.kind(), format!("{context}: {source}"))
        }
        LogError::Full(_) => io::Error::new(io::ErrorKind::StorageFull, e),
        other => io::Error::other(other),
    }
}

fn is_full(e: &io::Error) -> bool {
    matches!(e.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

fn offset(index: u64) -> Offset {
    i64::try_from(index).unwrap_or(i64::MAX)
}

fn log_config(policy: LogPolicy) -> LogConfig {
    LogConfig {
        segment_bytes: u64::from(policy.segment_bytes),
        segment_ms: i64::MAX,
        // Entries go behind a checkpoint, never by age or size.
        retention_ms: -1,
        retention_bytes: -1,
        ..LogConfig::default()
    }
}

/// Opens segments that were just verified.
fn open_log(
    dir: &Arc<LogDir>,
    policy: LogPolicy,
    state: QuorumState,
    clock: &dyn Clock,
) -> io::Result<Log> {
    let tp = TopicPartition::new("__cluster_metadata", 0);
    if dir.topic_id(&tp).map_err(to_io)?.is_some_and(|id| id != Uuid::ONE) {
        let partition_dir = dir.path().join(METADATA_DIR_NAME);
        move_aside(&**dir.fs(), &partition_dir, &partition_dir.join(names::PARTITION_METADATA))?;
    }
    let start = state.purged.map_or(0, |p| p.offset + 1);
    let init = LogInit {
        tp,
        topic_id: Some(Uuid::ONE),
        config: Arc::new(log_config(policy)),
        log_start: start,
        first_dirty: None,
        // All indexes and epochs are rebuilt.
        recovery: Recovery::Unclean { recovery_point: 0 },
    };
    let mut log = Log::open(Arc::clone(dir), init, clock.now()).map_err(to_io)?;
    let active = dir.path().join(METADATA_DIR_NAME).join(names::file(start, names::LOG));
    if start > 0 && log.size() == 0 && dir.fs().stat(&active)?.is_none() {
        // With an active segment at all times, a scrub can tell that it is missing.
        match log.truncate_fully(start, None, Reason::MetadataSnapshot, clock.now()) {
            Ok(_) | Err(LogError::Full(_)) => {}
            Err(e) => return Err(to_io(e)),
        }
    }
    Ok(log)
}

fn report(survey: &Survey) {
    for finding in &survey.findings {
        tracing::error!("Found corrupt metadata: {finding}");
    }
    if let Some(lost) = survey.lost {
        tracing::warn!(
            "The metadata log is incomplete up to offset {}: this controller fetches the rest from \
             the leader, and until then votes only for a candidate that has it. If no voter has \
             it, restore a backup, or give it up: stop them and run `vltava storage accept-copy -c \
             FILE` on each",
            lost.index,
        );
    } else if !survey.findings.is_empty() {
        tracing::info!("Recovered all metadata from the remaining files");
    }
}

impl Disk {
    /// Opens all of it for `node`, whose first voters were `voters`. Corrupt parts are set aside, and
    /// entries that are lost with them are owed.
    ///
    /// # Errors
    /// `Storage`, or `Corrupt` if entries are lost and there is no other voter.
    pub(crate) fn open(
        dir: Arc<LogDir>,
        policy: LogPolicy,
        clock: Arc<dyn Clock>,
        node: NodeId,
        voters: &[NodeId],
    ) -> Result<Found, QuorumError> {
        let partition_dir = dir.path().join(METADATA_DIR_NAME);
        let fs = Arc::clone(dir.fs());
        let storage = |source| QuorumError::Storage { path: partition_dir.clone(), source };
        let survey = Survey::take(&fs, &partition_dir, Checkpoints::Newest).map_err(storage)?;
        let voters = if survey.voters.is_empty() { voters } else { &survey.voters };
        let owes = survey.state.owed.and_then(types::log_id_at) > survey.reached;
        let has_peers = voters != [node] || (owes && survey.mark.has_peers);
        if survey.lost.is_some() && !has_peers {
            return Err(survey.loss_error());
        }
        survey.repair(&*fs).map_err(storage)?;
        report(&survey);
        let votes = VoteFile::open(Arc::clone(&fs), &partition_dir).map_err(storage)?;
        let log = open_log(&dir, policy, votes.state(), &*clock).map_err(storage)?;
        let flushed = survey.mark.flushed.min(survey.reached);
        let mark = Mark { flushed, epoch: votes.state().epoch(), has_peers };
        let mark = MarkFile::new(Arc::clone(&fs), &partition_dir, mark, survey.reached);
        let checkpoints = Arc::new(CheckpointDir::new(Arc::clone(&fs), &partition_dir));
        let (checkpoint, mut header, mut image) = match survey.checkpoint {
            Some((file, header, image)) => (Some((file, header.clone())), header, image),
            None => (None, Header::default(), Image::default()),
        };
        checkpoints.remove_parts().map_err(storage)?;
        let covered = header.position();
        let place = StorePlace::new(Arc::clone(&fs), &partition_dir);
        let stored = place.load().map_err(storage)?.filter(|(_, header, _)| {
            let at = header.position().offset;
            at > covered.offset && at < log.log_end_offset()
        });
        let store = match stored {
            Some((store, newer, newer_image)) => {
                (header, image) = (newer, newer_image);
                Some(Arc::new(store))
            }
            None => {
                place.remove().map_err(storage)?;
                None
            }
        };
        let closing = AtomicBool::new(false);
        let (log, votes) = (Mutex::new(log), Mutex::new(votes));
        let disk = Self {
            log,
            votes,
            fs,
            dir,
            partition_dir,
            policy,
            mark: Mutex::new(mark),
            writing: Mutex::default(),
            corrupt: AtomicBool::new(false),
            suspect: Arc::default(),
            clock,
            closing,
        };
        Ok(Found { disk, checkpoints, checkpoint, header, image, place, store })
    }

    /// To be held around every change of the log or the vote.
    pub(crate) fn writing(&self) -> MutexGuard<'_, ()> {
        lock(&self.writing)
    }

    /// Restores `quorum-state` and the mark from memory.
    pub(crate) fn scrub_vote(&self) -> Option<MetadataFinding> {
        lock(&self.mark).save();
        lock(&self.votes).scrub(&self.partition_dir)
    }

    /// Verifies segments and checkpoints. Writes only wait while a finding is confirmed.
    pub(crate) fn find_corruption(&self) -> io::Result<Option<Survey>> {
        let survey = || {
            let (end, has_segment) = {
                let log = lock(&self.log);
                (log.log_end_offset(), log.is_on_disk() && log.log_end_offset() > 0)
            };
            let mut survey = Survey::take(&self.fs, &self.partition_dir, Checkpoints::All)?;
            // Even if nothing is lost yet, appends would go to a file that no start can read.
            if survey.findings.is_empty() && has_segment && !survey.segments_reach(end) {
                let cause = "the active segment is truncated, outdated or missing";
                survey.findings.push(MetadataFinding::new(&self.partition_dir, cause));
            }
            io::Result::Ok(Some(survey).filter(|s| !s.findings.is_empty()))
        };
        if matches!(survey(), Ok(None)) {
            return Ok(None);
        }
        let _writing = self.writing();
        let found = survey()?;
        self.corrupt.store(found.is_some(), Ordering::Relaxed);
        Ok(found)
    }

    fn bounds(&self) -> (Offset, Offset) {
        let log = lock(&self.log);
        (log.log_start_offset(), log.log_end_offset())
    }

    /// Sets corrupt segments aside and reopens the log. `false`, with nothing changed, if Raft still
    /// needs an entry that would go with them.
    pub(crate) fn reopen(&self) -> io::Result<bool> {
        let _writing = self.writing();
        if self.closing.load(Ordering::Relaxed) {
            return Err(io::Error::other("the node is stopping"));
        }
        let survey = Survey::take(&self.fs, &self.partition_dir, Checkpoints::Newest)?;
        let end = types::position(survey.reached.as_ref()).offset + 1;
        if survey.lost.is_some()
            || survey.state.purged != self.state().purged
            || end != self.bounds().1
        {
            return Ok(false);
        }
        let mut log = lock(&self.log);
        log.close_files();
        survey.repair(&*self.fs)?;
        *log = open_log(&self.dir, self.policy, survey.state, &*self.clock)?;
        self.corrupt.store(false, Ordering::Relaxed);
        Ok(true)
    }

    /// What was promised and purged.
    pub(crate) fn state(&self) -> QuorumState {
        lock(&self.votes).state()
    }

    /// Whether what was promised is known.
    pub(crate) fn remembers(&self) -> bool {
        !self.state().forgot
    }

    /// Makes durable what is owed. Waits while the disk is full.
    pub(crate) fn save_owed(&self, owed: Option<Position>) -> io::Result<()> {
        self.with_space(|| {
            self.ensure_dir()?;
            lock(&self.votes).save_owed(owed)
        })
    }

    /// The id of the last entry, if there are any.
    pub(crate) fn last_entry(&self) -> io::Result<Option<LogId>> {
        let (start, end) = self.bounds();
        let Ok(last) = u64::try_from(end - 1) else { return Ok(None) };
        if start >= end {
            return Ok(None);
        }
        let batches = self.read(last, last + 1, 1)?;
        let header = batches.first().and_then(|b| BatchHeader::read(b).ok());
        let header = header.ok_or_else(|| io::Error::other("the last entry cannot be read"))?;
        Ok(Some(types::log_id(header.partition_leader_epoch, last)))
    }

    /// The batches of entries `from..to`, about `max` bytes but at least one.
    pub(crate) fn read(&self, from: u64, to: u64, max: usize) -> io::Result<Vec<Bytes>> {
        let now = self.clock.now();
        let found = lock(&self.log).read(offset(from), offset(to), max, true, now);
        let found = found.map_err(to_io)?;
        let mut bytes = BytesMut::zeroed(found.bytes);
        let mut at = 0;
        for slice in &found.slices {
            let part = bytes.get_mut(at..at + slice.len).ok_or(io::ErrorKind::UnexpectedEof)?;
            slice.file.read_exact_at(part, slice.pos)?;
            at += slice.len;
        }
        let bytes = bytes.freeze();
        let cut = batches(&bytes).map(|b| b.map(|(_, b)| bytes.slice_ref(b)));
        let cut: Result<Vec<_>, _> = cut.collect();
        let cut = cut.map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))?;
        if cut.is_empty() {
            return Err(io::Error::other(format!("entry {from} is not in the log")));
        }
        // The epoch lies outside the CRC, and an entry with a wrong one is applied as if it were empty.
        let mut log = lock(&self.log);
        for (header, _) in batches(&bytes).flatten() {
            let at = header.base_offset;
            if log
                .epoch_at(at, now)
                .map_err(to_io)?
                .is_some_and(|e| e != header.partition_leader_epoch)
            {
                return Err(io::Error::other(format!("entry {at} has a corrupt leader epoch")));
            }
        }
        Ok(cut)
    }

    /// Writes batches to the end of the log; they are not durable yet. Waits while the disk is
    /// full.
    pub(crate) fn append(&self, batches: &[Bytes]) -> io::Result<()> {
        self.with_space(|| {
            let mut log = lock(&self.log);
            // An earlier attempt may have written some before the disk was full.
            let end = log.log_end_offset();
            let is_new = |b: &&Bytes| BatchHeader::read(b).is_ok_and(|h| h.base_offset >= end);
            let mut new = batches.iter().filter(is_new);
            let (first, rest) = (new.next(), new.next());
            let bytes = match (first, rest) {
                (None, _) => return Ok(()),
                (Some(one), None) => one.clone(),
                (Some(_), Some(_)) => batches.iter().filter(is_new).flatten().copied().collect(),
            };
            let now = self.clock.now();
            log.append_follower(&bytes, LeaderEpoch::MAX, now).map_err(to_io).map(|_| ())
        })?;
        let mut file = lock(&self.mark);
        for batch in batches {
            let header = BatchHeader::read(batch).map_err(io::Error::other)?;
            let (offset, epoch) = (header.base_offset, header.partition_leader_epoch);
            file.appended = types::log_id_at(Position { offset, epoch });
            if header.is_control()
                && let Some(voters) = voters_named(batch).map_err(io::Error::other)?
            {
                file.mark.has_peers = voters.len() > 1;
            }
        }
        Ok(())
    }

    /// Makes the log durable.
    pub(crate) fn flush(&self) -> io::Result<()> {
        let ticket = lock(&self.log).flush_ticket_batches().map_err(to_io)?;
        if let Some(ticket) = ticket {
            let mark = ticket.sync().map_err(to_io)?;
            lock(&self.log).flushed(mark, self.clock.now());
            let mut file = lock(&self.mark);
            file.mark.flushed = file.appended;
            file.save();
        }
        Ok(())
    }

    /// Makes a vote durable. Waits while the disk is full.
    pub(crate) fn save_vote(&self, vote: Vote) -> io::Result<()> {
        self.with_space(|| {
            self.ensure_dir()?;
            lock(&self.votes).save_vote(vote)
        })?;
        let mut file = lock(&self.mark);
        file.mark.epoch = vote.leader_id.term;
        file.save();
        Ok(())
    }

    /// Drops the entries from `next` on.
    pub(crate) fn truncate(&self, next: u64) -> io::Result<()> {
        let now = self.clock.now();
        self.with_space(|| lock(&self.mark).withdraw())?;
        lock(&self.log)
            .truncate(offset(next), Reason::QuorumConflict, now)
            .map_err(to_io)
            .map(|_| ())?;
        self.flush()
    }

    /// Drops the entries up to `upto`, which a checkpoint covers; whole segments at a time.
    pub(crate) fn purge(&self, upto: &LogId) -> io::Result<()> {
        let position = types::position(Some(upto));
        self.with_space(|| {
            self.ensure_dir()?;
            lock(&self.votes).save_purged(position)
        })?;
        let (start, now) = (position.offset + 1, self.clock.now());
        let mut log = lock(&self.log);
        if log.log_end_offset() < start {
            return log
                .truncate_fully(start, None, Reason::MetadataSnapshot, now)
                .map_err(to_io)
                .map(|_| ());
        }
        if self.corrupt.load(Ordering::Relaxed) {
            // The repair keeps the corrupt segments, and a missing one must not fail the directory.
            return Ok(());
        }
        log.delete_below(start, Reason::MetadataSnapshot, now).map_err(to_io)?;
        let end = log.log_end_offset();
        log.delete_expired(end, now).map_err(to_io).map(|_| ())
    }

    /// Ends waiting for space; a request made from now on fails where it would wait.
    pub(crate) fn begin_close(&self) {
        self.closing.store(true, Ordering::Relaxed);
    }

    /// Lets go of the files.
    pub(crate) fn close(&self) {
        if let Err(e) = lock(&self.log).close_clean(self.clock.now()) {
            tracing::error!("Failed to close the metadata log cleanly: {e}");
        }
    }

    /// Takes space in reserve, if there is enough and it is not taken yet. To be called when there
    /// is nothing else to do.
    pub(crate) fn reserve(&self) -> io::Result<()> {
        let path = self.reserve_path();
        let enough = |s: crate::base::ports::Space| s.usable > 16 * RESERVE_BYTES as u64;
        let taken = self.fs.stat(&path)?.is_some_and(|e| e.len == RESERVE_BYTES as u64);
        if taken || !self.fs.space(&self.partition_dir).is_ok_and(enough) {
            return Ok(());
        }
        let file = self.fs.open(&path, OpenMode::Truncate)?;
        // Zeros, written: a hole would reserve nothing.
        let zeros = vec![0; 64 * 1024];
        for at in (0..RESERVE_BYTES).step_by(zeros.len()) {
            file.write_all_at(&[&zeros], at as u64)?;
        }
        Ok(())
    }

    fn reserve_path(&self) -> PathBuf {
        self.partition_dir.join(RESERVE)
    }

    /// The directory's own name is made durable before the first vote file, and not trusted without
    /// one: a process may have been killed right after it made the directory.
    fn ensure_dir(&self) -> io::Result<()> {
        if !lock(&self.votes).is_there() {
            self.fs.create_dir_all(&self.partition_dir)?;
            self.fs.sync_dir(self.partition_dir.parent().unwrap_or_else(|| Path::new(".")))?;
        }
        Ok(())
    }

    /// Does `what`; if the disk is full, gives up the reserve and tries again, then waits.
    fn with_space(&self, what: impl Fn() -> io::Result<()>) -> io::Result<()> {
        let mut is_logged = false;
        loop {
            match what() {
                Err(e) if is_full(&e) => {
                    let had_reserve = self.fs.stat(&self.reserve_path())?.is_some();
                    if had_reserve {
                        tracing::warn!(
                            "The disk is full: writing metadata into the reserved space"
                        );
                        self.fs.remove_file(&self.reserve_path())?;
                        continue;
                    }
                    if self.closing.load(Ordering::Relaxed) {
                        return Err(e);
                    }
                    if !is_logged {
                        tracing::error!("Metadata writes are waiting for disk space: {e}");
                        is_logged = true;
                    }
                    std::thread::sleep(FULL_PAUSE);
                }
                done => return done,
            }
        }
    }
}

#[cfg(test)]
#[path = "disk_test.rs"]
mod tests;
