//! Reads every segment of the metadata log into runs of valid entries, and resumes after corrupt
//! bytes. Offset and epoch lie outside a batch's CRC, so they are checked against the entry before:
//! offsets are consecutive, and only a leader change raises the epoch. Blocking, read-only.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;

use super::{MetadataFinding, if_present, in_file};
use crate::{
    base::{
        NodeId, Offset,
        limits::BATCH_HEADER_BYTES,
        ports::{File, Fs, OpenMode},
    },
    log::{Scanner, names},
    metadata::Position,
    quorum::{
        entry::voters_named,
        rpc::network::MESSAGE_BYTES_MAX,
        types::{self, LogId},
    },
    record::{BatchHeader, batch::check_crc},
};

/// Bytes that are read at a time.
pub(super) const WINDOW: usize = 256 * 1024;

#[derive(Debug, Clone)]
pub(super) struct Segment {
    pub(super) path: PathBuf,
    pub(super) base: Offset,
    pub(super) len: u64,
}

/// The part of a run that lies in one segment.
#[derive(Debug, Clone)]
pub(crate) struct Piece {
    pub(crate) path: PathBuf,
    pub(crate) bytes: Range<u64>,
    pub(super) first: Offset,
}

/// Consecutive valid entries.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) first: Offset,
    pub(super) last: Position,
    pub(super) pieces: Vec<Piece>,
}

/// What the segments hold.
#[derive(Debug, Default)]
pub(super) struct Scan {
    pub(super) segments: Vec<Segment>,
    pub(super) runs: Vec<Run>,
    /// Faults that valid entries follow.
    pub(super) findings: Vec<MetadataFinding>,
    /// The fault that no valid entry follows: a torn tail, unless more is known to have been there.
    pub(super) tail: Option<MetadataFinding>,
    /// The newest entry that was seen.
    pub(super) newest: Option<LogId>,
    /// The newest voters that were seen, and their offset.
    pub(super) voters: Option<(Offset, Vec<NodeId>)>,
    /// A leader change that is not in its run yet, as only the next entry confirms its epoch.
    held: Option<(Position, Piece)>,
    /// The entry before, unless a fault lies between.
    previous: Option<Position>,
    /// Whether the last run may be extended.
    in_run: bool,
}

impl Scan {
    /// Reads the segments in `partition_dir`. `checkpoint` and `flushed` are positions with trusted epochs.
    pub(super) fn read(
        fs: &dyn Fs,
        partition_dir: &Path,
        checkpoint: Position,
        flushed: Position,
    ) -> io::Result<Self> {
        let mut scan = Self::default();
        for entry in if_present(fs.read_dir(partition_dir))?.unwrap_or_default() {
            let Some((base, names::LOG)) = names::parse_file(&entry.name) else { continue };
            let segment = Segment { path: partition_dir.join(&entry.name), base, len: entry.len };
            scan.segment(fs, &segment, checkpoint, flushed).map_err(in_file(&segment.path))?;
            scan.segments.push(segment);
        }
        scan.release();
        Ok(scan)
    }

    fn segment(
        &mut self,
        fs: &dyn Fs,
        segment: &Segment,
        checkpoint: Position,
        flushed: Position,
    ) -> io::Result<()> {
        let Segment { path, base, len } = segment;
        if *len > 0
            && let Some(next) = self.previous.map(|p| p.offset + 1).filter(|next| next != base)
        {
            let cause = "the segment before this one is missing or truncated";
            self.fault(path, next, cause.to_owned());
        }
        let file = fs.open(path, OpenMode::Read)?;
        let mut scanner = Scanner::new(Arc::clone(&file), 0, *len, WINDOW);
        let mut next = *base;
        while scanner.pos() < *len {
            let pos = scanner.pos();
            let checked = read_batch(&mut scanner)?.and_then(|batch| {
                self.check(&batch, next, checkpoint, flushed)?;
                Ok(batch)
            });
            match checked {
                Ok(batch) => {
                    let bytes = pos..scanner.pos();
                    self.accept(batch, Piece { path: path.clone(), bytes, first: next });
                    next += 1;
                }
                Err(cause) => {
                    self.fault(path, next, format!("corrupt batch at byte {pos}: {cause}"));
                    let Some((at, offset)) = resume(&file, pos + 1..*len, next)? else { break };
                    (scanner, next) = (Scanner::new(Arc::clone(&file), at, *len, WINDOW), offset);
                }
            }
        }
        Ok(())
    }

    fn check(
        &mut self,
        batch: &Batch,
        next: Offset,
        checkpoint: Position,
        flushed: Position,
    ) -> Result<(), String> {
        let Position { offset, epoch } = batch.at;
        if offset != next {
            return Err(format!("found offset {offset}, expected {next}"));
        }
        let follows_checkpoint = offset > 0 && offset - 1 == checkpoint.offset;
        let before = self.previous.or_else(|| follows_checkpoint.then_some(checkpoint));
        let before = before.map(|p| p.epoch);
        let follows = match batch.is_leader_change {
            true => before.is_none_or(|before| before <= epoch),
            // The first voters are written before any election.
            false => before.map_or(offset > 0 || epoch == 0, |before| before == epoch),
        };
        if !follows {
            // Either of the two epochs may be the corrupt one.
            self.held = None;
        }
        let differs = [checkpoint, flushed].iter().any(|p| p.offset == offset && p.epoch != epoch);
        match follows && !differs && epoch >= 0 {
            true => Ok(()),
            false => Err(format!("leader epoch {epoch} is inconsistent with the adjacent entries")),
        }
    }

    fn accept(&mut self, batch: Batch, piece: Piece) {
        if let Some(mut finding) = self.tail.take() {
            finding.offsets = finding.offsets.map(|o| o.start..o.end.max(batch.at.offset));
            self.findings.push(finding);
        }
        if let Some(voters) = batch.voters {
            self.voters = Some((batch.at.offset, voters));
        }
        self.release();
        self.previous = Some(batch.at);
        self.held = Some((batch.at, piece));
        if !batch.is_leader_change {
            self.release();
        }
    }

    /// Adds the `held` entry to its run.
    fn release(&mut self) {
        let Some((at, piece)) = self.held.take() else { return };
        self.newest = types::log_id_at(at);
        let in_run = std::mem::replace(&mut self.in_run, true);
        let Some(run) = self.runs.last_mut().filter(|_| in_run) else {
            return self.runs.push(Run { first: at.offset, last: at, pieces: vec![piece] });
        };
        run.last = at;
        match run.pieces.last_mut().filter(|_| piece.bytes.start > 0) {
            Some(last) => last.bytes.end = piece.bytes.end,
            None => run.pieces.push(piece),
        }
    }

    fn fault(&mut self, path: &Path, offset: Offset, cause: String) {
        self.release();
        (self.previous, self.in_run) = (None, false);
        let offsets = Some(offset..offset + 1);
        self.tail.get_or_insert_with(|| MetadataFinding {
            offsets,
            ..MetadataFinding::new(path, cause)
        });
    }
}

/// A batch whose CRC is right.
struct Batch {
    at: Position,
    is_leader_change: bool,
    voters: Option<Vec<NodeId>>,
}

fn read_batch(scanner: &mut Scanner) -> io::Result<Result<Batch, String>> {
    let (pos, header) = match scanner.next_batch()?.ok_or(io::ErrorKind::UnexpectedEof)? {
        Ok(found) => found,
        Err(e) => return Ok(Err(e.to_string())),
    };
    if header.size > MESSAGE_BYTES_MAX {
        return Ok(Err(format!("invalid entry size of {} bytes", header.size)));
    }
    let bytes = scanner.body(pos, &header)?;
    let voters = match header.is_control() {
        true => voters_named(&Bytes::copy_from_slice(bytes)),
        false => check_crc(&header, bytes).map(|()| None).map_err(Into::into),
    };
    Ok(voters.map_err(|e| e.to_string()).map(|voters| Batch {
        at: Position { offset: header.base_offset, epoch: header.partition_leader_epoch },
        is_leader_change: header.is_control() && voters.is_none(),
        voters: voters.map(|all| all.into_iter().map(|(id, _)| id).collect()),
    }))
}

/// Position and offset of the first valid batch in `bytes` whose offset is above `after`.
fn resume(
    file: &Arc<dyn File>,
    bytes: Range<u64>,
    after: Offset,
) -> io::Result<Option<(u64, Offset)>> {
    let offsets = after + 1..after.saturating_add(i32::MAX.into());
    let plausible = |h: BatchHeader| h.records_count == 1 && offsets.contains(&h.base_offset);
    for start in bytes.clone().step_by(WINDOW) {
        let left = usize::try_from(bytes.end - start).unwrap_or(usize::MAX);
        let mut window = vec![0; left.min(WINDOW + BATCH_HEADER_BYTES)];
        file.read_exact_at(&mut window, start)?;
        for (pos, header) in (start..).zip(window.windows(BATCH_HEADER_BYTES)) {
            if BatchHeader::read(header).is_ok_and(plausible)
                && let Ok(batch) =
                    read_batch(&mut Scanner::new(Arc::clone(file), pos, bytes.end, 0))?
            {
                return Ok(Some((pos, batch.at.offset)));
            }
        }
    }
    Ok(None)
}
