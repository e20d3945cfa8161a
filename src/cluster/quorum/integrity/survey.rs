//! Compares what a controller's files can still give (the newest valid checkpoint and the entries
//! that follow it) with what they prove it once had. Blocking, read-only.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    MetadataFinding, if_present, in_file,
    mark::{self, Mark},
    segments::{Piece, Scan, Segment},
};
use crate::{
    base::{
        NodeId, Offset,
        ports::{Fs, OpenMode},
    },
    log::names,
    metadata::{Image, Position},
    quorum::{
        settings::QuorumError,
        storage::{
            checkpoint::{CheckpointDir, CheckpointError, CheckpointFile, Header},
            vote_file::{self, QuorumState},
        },
        types::{self, LogId},
    },
};

/// Which checkpoints are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Checkpoints {
    /// Up to the first valid one, which is all that a start needs.
    Newest,
    /// All of them, and every file from the disk instead of the page cache.
    All,
}

/// The state of a metadata directory.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(super) partition_dir: PathBuf,
    pub(crate) findings: Vec<MetadataFinding>,
    /// The newest valid checkpoint.
    pub(crate) checkpoint: Option<(CheckpointFile, Header, Image)>,
    /// What `quorum-state` must say for the log that remains.
    pub(crate) state: QuorumState,
    pub(super) state_changed: bool,
    pub(super) state_corrupt: bool,
    pub(crate) mark: Mark,
    /// The last entry that can be recovered.
    pub(crate) reached: Option<LogId>,
    /// The last entry that was here, if it cannot be recovered.
    pub(crate) lost: Option<LogId>,
    /// The newest voters that any file names.
    pub(crate) voters: Vec<NodeId>,
    /// The parts of the segments that remain.
    pub(crate) pieces: Vec<Piece>,
    pub(super) segments: Vec<Segment>,
    /// The offset after the last valid entry in any segment.
    pub(super) segments_end: Offset,
    pub(super) corrupt_checkpoints: Vec<PathBuf>,
}

fn evict(fs: &dyn Fs, partition_dir: &Path) -> io::Result<()> {
    for entry in if_present(fs.read_dir(partition_dir))?.iter().flatten().filter(|e| !e.is_dir) {
        let path = partition_dir.join(&entry.name);
        if let Some(file) = if_present(fs.open(&path, OpenMode::Read)).map_err(in_file(&path))? {
            file.evict(0, entry.len);
        }
    }
    Ok(())
}

impl Survey {
    pub(crate) fn take(
        fs: &Arc<dyn Fs>,
        partition_dir: &Path,
        which: Checkpoints,
    ) -> io::Result<Self> {
        if which == Checkpoints::All {
            evict(&**fs, partition_dir)?;
        }
        // In this order a running member's writes only add to what the earlier files promise.
        let mark = Mark::read(&**fs, partition_dir)?.unwrap_or_default();
        let mut survey = Self { partition_dir: partition_dir.to_owned(), mark, ..Self::default() };
        let stored = survey.read_state(&**fs)?;
        let named = survey.read_checkpoints(fs, which)?;
        let header = survey.checkpoint.as_ref().map(|(_, h, _)| h.clone()).unwrap_or_default();
        let covered = header.position();
        let mut scan =
            Scan::read(&**fs, partition_dir, covered, types::position(mark.flushed.as_ref()))?;
        survey.findings.append(&mut scan.findings);
        survey.segments = scan.segments;
        survey.segments_end = types::position(scan.newest.as_ref()).offset + 1;
        survey.voters = match scan.voters {
            Some((offset, voters)) if offset > covered.offset => voters,
            _ => header.voters.voter_ids().collect(),
        };
        scan.runs
            .retain(|run| run.first - 1 <= covered.offset && run.last.offset >= covered.offset);
        let run = scan.runs.into_iter().max_by_key(|run| run.last.offset);
        let last = run.as_ref().and_then(|run| types::log_id_at(run.last));
        let before_run = run.as_ref().map_or(covered.offset, |run| run.first - 1);
        survey.pieces = run.map(|run| run.pieces).unwrap_or_default();
        survey.reached = last.max(header.last_log_id);

        let purged = survey.state.purged.unwrap_or(Position::START);
        let known = mark.flushed.max(scan.newest).max(named).max(types::log_id_at(purged));
        survey.lost = known.filter(|_| known > survey.reached);
        // The log must not start before its first valid entry, nor after the checkpoint. Purged
        // entries that are still in a segment stand in for a checkpoint that is gone.
        if !(before_run..=covered.offset).contains(&purged.offset) {
            survey.state.purged = header.last_log_id.map(|_| covered);
        }
        if purged.offset > covered.offset && survey.corrupt_checkpoints.is_empty() {
            let cause = format!("the checkpoint that covers offset {} is missing", purged.offset);
            survey.findings.push(MetadataFinding::new(partition_dir, cause));
        }
        survey.check_vote(stored, last);
        let flushed = mark.flushed.filter(|id| Some(*id) > types::log_id_at(purged));
        survey.check_end(scan.tail, scan.newest, flushed);
        if survey.findings.is_empty() {
            let lost_from = survey.lost.map(|_| types::position(survey.reached.as_ref()).offset);
            let short = (purged.offset < before_run && last.is_some()).then_some(purged.offset);
            if let Some(after) = lost_from.or(short) {
                let cause = format!("the segment that holds offset {} is missing", after + 1);
                survey.findings.push(MetadataFinding::new(partition_dir, cause));
            }
        }
        let owed = survey.lost.max(survey.state.owed.and_then(types::log_id_at));
        survey.state.owed = owed.map(|id| types::position(Some(&id)));
        survey.state_changed =
            survey.state_corrupt || survey.state != stored.unwrap_or(QuorumState::FORGOTTEN);
        Ok(survey)
    }

    fn read_state(&mut self, fs: &dyn Fs) -> io::Result<Option<QuorumState>> {
        let path = self.partition_dir.join(vote_file::FILE_NAME);
        let stored = match QuorumState::read(fs, &path) {
            Err(e) if e.kind() == io::ErrorKind::InvalidData => {
                self.findings.push(MetadataFinding::new(&path, e));
                self.state_corrupt = true;
                None
            }
            read => read.map_err(in_file(&path))?,
        };
        self.state = stored.unwrap_or(QuorumState::FORGOTTEN);
        Ok(stored)
    }

    /// Returns the newest position that a checkpoint is named after, valid or not.
    fn read_checkpoints(
        &mut self,
        fs: &Arc<dyn Fs>,
        which: Checkpoints,
    ) -> io::Result<Option<LogId>> {
        let dir = CheckpointDir::new(Arc::clone(fs), &self.partition_dir);
        let all = dir.list()?;
        for at in &all {
            if self.checkpoint.is_some() && which == Checkpoints::Newest {
                break;
            }
            let path = dir.path(*at);
            // A running member deletes old ones.
            let Some(file) = if_present(dir.open(*at)).map_err(in_file(&path))? else { continue };
            match file.load() {
                Ok((header, image)) => _ = self.checkpoint.get_or_insert((file, header, image)),
                Err(CheckpointError::Io(e)) => return Err(in_file(&path)(e)),
                Err(e) => {
                    let offsets = Some(0..at.offset.saturating_add(1));
                    self.findings
                        .push(MetadataFinding { offsets, ..MetadataFinding::new(&path, e) });
                    self.corrupt_checkpoints.push(path);
                }
            }
        }
        Ok(all.first().copied().and_then(types::log_id_at))
    }

    /// A vote is synced before any entry of its epoch is written.
    fn check_vote(&mut self, stored: Option<QuorumState>, last: Option<LogId>) {
        let proven = self.mark.epoch.max(last.as_ref().map_or(0, types::term));
        let epoch = self.state.epoch();
        if epoch >= proven || self.state_corrupt || stored.is_some_and(|s| s.forgot) {
            return;
        }
        let cause = match stored {
            Some(_) => {
                format!("it is outdated: it has epoch {epoch}, but epoch {proven} was reached")
            }
            None => "the file is missing".to_owned(),
        };
        self.findings
            .push(MetadataFinding::new(&self.partition_dir.join(vote_file::FILE_NAME), cause));
        (self.state.forgot, self.state_corrupt) = (true, true);
    }

    /// Reports the end of the log unless a crash explains it.
    fn check_end(
        &mut self,
        tail: Option<MetadataFinding>,
        newest: Option<LogId>,
        flushed: Option<LogId>,
    ) {
        // Purged entries may be gone, but not half gone.
        let flushed = if tail.is_some() { self.mark.flushed } else { flushed };
        if flushed <= newest {
            return;
        }
        let [from, to] = [newest, flushed].map(|id| types::position(id.as_ref()).offset + 1);
        let finding = tail.unwrap_or_else(|| {
            let missing = || self.partition_dir.join(names::file(from, names::LOG));
            let path = self.segments.last().map_or_else(missing, |s| s.path.clone());
            let cause = "synced entries are missing: a segment is truncated, outdated or missing";
            MetadataFinding::new(&path, cause)
        });
        self.findings.push(MetadataFinding { offsets: Some(from..to.max(from + 1)), ..finding });
    }

    /// Whether the segments themselves, without a checkpoint, go up to the log end offset `end`.
    pub(crate) fn segments_reach(&self, end: Offset) -> bool {
        self.segments_end >= end || self.segments.last().is_some_and(|s| s.base >= end)
    }

    /// The error for entries that are [lost](Survey::lost) and that no other voter can send.
    pub(crate) fn loss_error(&self) -> QuorumError {
        let findings: Vec<_> = self.findings.iter().map(ToString::to_string).collect();
        let [reached, lost] =
            [self.reached, self.lost].map(|id| types::position(id.as_ref()).offset);
        let give_up = self.pieces.last().map(|piece| {
            format!(
                ". Or discard those changes (partitions created by them become stray): copy the \
                 directory, run `truncate -s {} {}`, and remove {}, {} and all segments and \
                 checkpoints above offset {reached}",
                piece.bytes.end,
                piece.path.display(),
                mark::FILE_NAME,
                vote_file::FILE_NAME,
            )
        });
        QuorumError::Corrupt(format!(
            "{}. Offsets {} to {lost} cannot be recovered from this node's files. Nothing was \
             changed. Restore {} from a backup or, if it is a copy of a running node, run `vltava \
             storage accept-copy -c FILE`{}",
            findings.join("; "),
            reached + 1,
            self.partition_dir.display(),
            give_up.unwrap_or_default(),
        ))
    }
}
