//! The corrupt ranges of one segment, and the `.corrupt` file that keeps them across restarts. The
//! next read or scrub would find the ranges again, but not what was derived while they were unreadable.

use std::{
    fmt::{self, Write as _},
    ops::Range,
    sync::Arc,
};

use super::Segment;
use crate::{
    base::Offset,
    log::{
        CorruptRange,
        checkpoint::{CHECKPOINT_BYTES_MAX, checksummed, field, verified},
        error::LogError,
        log::SegmentPaths,
        names,
    },
};

/// The `.corrupt` file has a cause only as text, so these words are part of its format.
const WRONG_EPOCH: &str = "wrong leader epoch at position ";

/// Why a hole cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::log) enum Cause {
    /// The batches from `position` on are valid by themselves.
    WrongEpoch { position: u64 },
    /// Only for the operator.
    Other(String),
}

impl Cause {
    fn parse(text: &str) -> Self {
        let position = text.strip_prefix(WRONG_EPOCH).and_then(|rest| rest.parse().ok());
        position
            .map_or_else(|| Self::Other(text.to_owned()), |position| Self::WrongEpoch { position })
    }
}

impl From<String> for Cause {
    fn from(text: String) -> Self {
        Self::Other(text)
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WrongEpoch { position } => write!(f, "{WRONG_EPOCH}{position}"),
            Self::Other(text) => f.write_str(text),
        }
    }
}

/// What was derived from a log while a hole was in it, and must be rebuilt after the repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::log) enum Taint {
    None,
    /// The segment's transaction index.
    TxnIndex,
    /// The producer state, and with it all later snapshots and transaction indexes.
    Producers,
}

/// Offsets of a segment that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::log) struct Hole {
    pub(in crate::log) offsets: Range<Offset>,
    /// The corrupt bytes; empty if they are missing.
    pub(in crate::log) bytes: Range<u64>,
    pub(in crate::log) cause: Cause,
    pub(in crate::log) taint: Taint,
    /// The first offset of a transaction whose marker may be in the hole and in no index. Until the
    /// repair, `read_committed` cannot be served from there up to the hole.
    pub(in crate::log) undecided_from: Offset,
}

impl Hole {
    pub(in crate::log) fn new(
        offsets: Range<Offset>,
        bytes: Range<u64>,
        cause: impl Into<Cause>,
    ) -> Self {
        let cause = cause.into();
        Self { undecided_from: offsets.start, offsets, bytes, cause, taint: Taint::None }
    }

    /// Batches that should follow the end of a file of `size` bytes.
    pub(in crate::log) fn missing(offsets: Range<Offset>, size: u64) -> Self {
        let cause = match size {
            0 => "the file was deleted or emptied".to_owned(),
            _ => format!("the file was truncated to {size} bytes, or the next segment was deleted"),
        };
        Self::new(offsets, size..size, cause)
    }

    /// Whether its batches are valid by themselves, but of another leader epoch than the log's.
    pub(in crate::log) const fn has_wrong_epoch(&self) -> bool {
        matches!(self.cause, Cause::WrongEpoch { .. })
    }

    pub(in crate::log) fn overlaps(&self, other: &Range<Offset>) -> bool {
        self.offsets.start < other.end && other.start < self.offsets.end
    }

    pub(in crate::log) fn range(&self, paths: SegmentPaths<'_>, base: Offset) -> CorruptRange {
        let Range { start: from, end: to } = self.offsets;
        CorruptRange { from, to, file: paths.path(base, names::LOG), cause: self.cause.to_string() }
    }

    pub(in crate::log) fn error(&self, paths: SegmentPaths<'_>, base: Offset) -> LogError {
        LogError::Unreadable(Box::new(self.range(paths, base)))
    }
}

fn text(holes: &[Hole]) -> String {
    let mut body = String::new();
    for Hole { offsets: o, bytes: b, cause, taint, undecided_from } in holes {
        let taint = *taint as u8;
        _ = writeln!(
            body,
            "{} {} {} {} {taint} {undecided_from} {cause}",
            o.start, o.end, b.start, b.end
        );
    }
    checksummed(&body)
}

pub(in crate::log) fn parse(text: &str) -> Option<Vec<Hole>> {
    let hole = |line: &str| {
        let w = &mut line.splitn(7, ' ');
        Some(Hole {
            offsets: field(w)?..field(w)?,
            bytes: field(w)?..field(w)?,
            taint: *[Taint::None, Taint::TxnIndex, Taint::Producers].get(field::<usize>(w)?)?,
            undecided_from: field(w)?,
            cause: Cause::parse(w.next()?),
        })
    };
    verified(text)?.lines().map(hole).collect()
}

/// The holes of a segment that has any.
#[derive(Debug)]
pub(super) struct Holes {
    list: Vec<Hole>,
    /// The `.corrupt` file has them. A full disk can prevent that.
    is_stored: bool,
    /// Keeps the entry in the directory's registry alive.
    _registered: Arc<[CorruptRange]>,
}

impl Segment {
    pub(in crate::log) fn holes(&self) -> &[Hole] {
        self.holes.as_ref().map_or(&[], |holes| &holes.list)
    }

    /// This segment replaces `old`, and counts as corrupt until its holes are set.
    pub(in crate::log) fn inherit_holes(&mut self, old: &mut Self) {
        self.holes = old.holes.take();
        self.suspect = self.holes.is_some();
    }

    /// Records a hole that a walk found.
    pub(in crate::log) fn add_hole(
        &mut self,
        paths: SegmentPaths<'_>,
        mut hole: Hole,
    ) -> Result<(), LogError> {
        let (same, mut holes): (Vec<_>, Vec<_>) =
            self.holes().iter().cloned().partition(|h| h.overlaps(&hole.offsets));
        // Its markers are in no index if a whole segment is gone.
        self.txns_stale |= same.is_empty() && hole.bytes.is_empty() && hole.taint == Taint::None;
        for known in same {
            hole.offsets = known.offsets.start.min(hole.offsets.start)
                ..known.offsets.end.max(hole.offsets.end);
            hole.bytes =
                known.bytes.start.min(hole.bytes.start)..known.bytes.end.max(hole.bytes.end);
            hole.cause = known.cause;
        }
        holes.push(hole);
        self.set_holes(paths, holes)
    }

    /// Replaces the holes. They inherit the taint of those that they overlap.
    pub(in crate::log) fn set_holes(
        &mut self,
        paths: SegmentPaths<'_>,
        mut holes: Vec<Hole>,
    ) -> Result<(), LogError> {
        holes.retain(|h| h.offsets.end > self.deleted_below.max(h.offsets.start));
        holes.sort_by_key(|h| h.offsets.start);
        for hole in &mut holes {
            let (offsets, mut is_new) = (hole.offsets.clone(), true);
            for known in self.holes().iter().filter(|h| h.overlaps(&offsets)) {
                is_new = false;
                hole.taint = hole.taint.max(known.taint);
                if known.undecided_from < known.offsets.start {
                    hole.undecided_from = hole.undecided_from.min(known.undecided_from);
                }
            }
            if is_new && self.may_be_tainted {
                hole.taint = Taint::Producers;
            }
            if is_new {
                tracing::error!(
                    partition = %paths.tp,
                    "Replica is corrupt: {}. The records will be fetched from another replica; if \
                     none has them, see `vltava scrub --help`, or `vltava storage accept-copy` \
                     after a restore from a copy of a running node",
                    hole.range(paths, self.base),
                );
            }
        }
        if holes == self.holes() {
            return Ok(());
        }
        let ranges: Arc<[_]> = holes.iter().map(|h| h.range(paths, self.base)).collect();
        if holes.is_empty() {
            self.holes = None;
            return paths.remove(self.base, names::CORRUPT);
        }
        paths.dir.corrupt_logs().register(paths.tp, self.base, &ranges);
        self.holes = Some(Box::new(Holes { list: holes, is_stored: false, _registered: ranges }));
        self.suspect = true;
        self.write_holes(paths)
    }

    /// Records that the producer state was derived across the holes.
    pub(in crate::log) fn taint_producers(
        &mut self,
        paths: SegmentPaths<'_>,
    ) -> Result<(), LogError> {
        let taint = |hole: &Hole| Hole { taint: Taint::Producers, ..hole.clone() };
        self.set_holes(paths, self.holes().iter().map(taint).collect())
    }

    /// Writes again what shows that records are missing, if it is gone too. The next start would
    /// take them for compacted.
    pub(in crate::log) fn restore_evidence(
        &mut self,
        paths: SegmentPaths<'_>,
    ) -> Result<(), LogError> {
        let path = paths.path(self.base, names::CORRUPT);
        if !self.holes().is_empty()
            && paths.dir.read_text(&path, CHECKPOINT_BYTES_MAX)? != Some(text(self.holes()))
        {
            self.write_holes(paths)?;
        }
        if self.next.is_some() && self.max.is_some() && self.read_summary(paths)?.is_none() {
            self.write_summary(paths)?;
        }
        Ok(())
    }

    /// Whether the next start will know that the producer state was derived across a hole here, if
    /// it was. Tries again to record that.
    pub(in crate::log) fn store_taint(
        &mut self,
        paths: SegmentPaths<'_>,
    ) -> Result<bool, LogError> {
        let is_pending = |segment: &Self| {
            let unstored = segment.holes.as_ref().filter(|holes| !holes.is_stored);
            unstored.is_some_and(|holes| holes.list.iter().any(|h| h.taint == Taint::Producers))
        };
        if is_pending(self) {
            self.write_holes(paths)?;
        }
        Ok(!is_pending(self))
    }

    fn write_holes(&mut self, paths: SegmentPaths<'_>) -> Result<(), LogError> {
        let Some(holes) = &mut self.holes else { return Ok(()) };
        let path = paths.path(self.base, names::CORRUPT);
        let written =
            paths.restore_dir().and_then(|()| paths.dir.write_atomic(&path, &text(&holes.list)));
        holes.is_stored = written.is_ok();
        match written {
            Err(LogError::Full(_)) => Ok(()),
            done => done,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_epoch_is_stored_as_version_0_5_0_did() {
        let stored = checksummed(
            "3 5 70 90 0 3 wrong leader epoch at position 70\n\
             8 9 120 140 0 8 CRC mismatch at position 120\n",
        );
        let holes = parse(&stored).unwrap();

        assert_eq!(holes[0].cause, Cause::WrongEpoch { position: 70 });
        assert!(!holes[1].has_wrong_epoch());
        assert_eq!(text(&holes), stored);
    }
}
