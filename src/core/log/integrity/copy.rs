//! The logs of a directory that was copied while in use (`dir/copy`).
//!
//! Such a log simply ends where its last segment does. But a segment that was rolled, deleted or
//! compacted during the copy leaves a *gap* before later segments, and recovery records that as a
//! corrupt range. Truncating there could discard almost the whole log.
//!
//! Invariants:
//! - A gap that another replica or the bucket may fill stays, and is repaired. Skipping it would put
//!   a replica that lacks records into the ISR.
//! - Any other gap is skipped, as Kafka does, and reported.
//! - Bytes that are present but invalid are no gap: copying does not cause them.

use std::{cell::RefCell, collections::BTreeSet, ops::Range, sync::Arc};

use super::{Interrupted, Manifest, PeerRead, Peers, repair};
use crate::{
    base::{Now, Offset, TopicPartition, Uuid},
    log::{CorruptRange, DirState, Log, LogDir, LogError, gate::Reason, log::SegmentPaths},
};

/// Where else the records of a partition may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OtherCopies {
    /// On other brokers, or it is unknown.
    Replicas,
    /// In the bucket, below this offset.
    Below(Offset),
}

impl OtherCopies {
    /// This is the only replica, and nothing is in the bucket.
    pub const NOWHERE: Self = Self::Below(0);

    fn may_have(self, offset: Offset) -> bool {
        match self {
            Self::Replicas => true,
            Self::Below(end) => offset < end,
        }
    }
}

/// What accepting a copy did to one log.
#[derive(Debug)]
pub struct Accepted {
    /// Which log.
    pub tp: TopicPartition,
    /// Gaps that consumers now skip.
    pub skipped: Vec<Range<Offset>>,
    /// Committed offsets behind the end of the log; may be empty.
    pub tail: Range<Offset>,
    /// What is still unreadable.
    pub corrupt: Vec<CorruptRange>,
}

struct NoPeers;

impl Peers for NoPeers {
    fn count(&self) -> usize {
        0
    }

    fn read(&mut self, _: usize, _: Range<Offset>) -> Option<PeerRead> {
        None
    }
}

impl Log {
    /// The corrupt ranges whose bytes are missing at the end of a segment.
    fn gaps(&mut self) -> Result<Vec<Range<Offset>>, LogError> {
        let (paths, mut gaps) = (SegmentPaths::of(&self.dir, &self.tp), Vec::new());
        for segment in &mut self.segments {
            let last = segment.holes().last().filter(|hole| hole.bytes.end == segment.size);
            let Some(hole) = last.cloned() else { continue };
            let mut walk = segment.walk(paths, segment.base)?;
            let partial = walk.is_partial_write(hole.bytes.start);
            if partial.map_err(|e| segment.read_error(paths, &walk, e))? || self.config.preallocate
            {
                gaps.push(hole.offsets);
            }
        }
        Ok(gaps)
    }
}

/// Gives up the gaps of a log that cannot be filled from `elsewhere`, and returns them.
///
/// # Errors
/// [`Interrupted`]; the remaining gaps stay corrupt ranges.
pub fn skip_gaps(
    log: &RefCell<Log>,
    elsewhere: OtherCopies,
    now: Now,
) -> Result<Vec<Range<Offset>>, Interrupted> {
    let mut gaps = log.borrow_mut().gaps()?;
    gaps.retain(|gap| !elsewhere.may_have(gap.start));
    if !gaps.is_empty() {
        repair(log, &mut NoPeers, &gaps, now)?;
    }
    Ok(gaps)
}

/// Accepts every log of a directory that [was declared a copy](LogDir::declare_copy), and reports
/// each one to `done`. With `force`, gaps are skipped wherever else the records may be.
///
/// # Errors
/// The directory cannot be read or written.
pub fn accept_offline(
    dir: &Arc<LogDir>,
    state: &DirState,
    elsewhere: &dyn Fn(Uuid, &TopicPartition) -> OtherCopies,
    force: bool,
    now: Now,
    done: &mut dyn FnMut(Accepted),
) -> Result<(), Interrupted> {
    let manifest = Manifest::read(dir, state)?;
    let found = state.partitions.iter().map(|found| &found.tp);
    for tp in found.chain(manifest.logs.keys()).collect::<BTreeSet<_>>() {
        let topic_id = dir.topic_id(tp)?.or_else(|| manifest.logs.get(tp).map(|e| e.topic_id));
        let (init, expected) = manifest.plan(state, tp, topic_id, None, manifest.config(tp));
        let mut log = Log::open_expecting(Arc::clone(dir), init, expected, now)?;
        let topic_id = topic_id.unwrap_or(Uuid::ZERO);
        let committed = manifest.marks(state, tp, topic_id).high_watermark.max(log.end);
        let elsewhere = elsewhere(topic_id, tp);
        // A replica that is merely short fetches the rest from its leader.
        if elsewhere == OtherCopies::Replicas && log.intact_end() < log.end {
            log.truncate(log.intact_end(), Reason::LostTail, now)?;
        }
        let log = RefCell::new(log);
        let skipped = skip_gaps(&log, if force { OtherCopies::NOWHERE } else { elsewhere }, now)?;
        let mut log = log.into_inner();
        log.close_clean(now)?;
        done(Accepted {
            tp: tp.clone(),
            skipped,
            tail: log.end..committed,
            corrupt: log.corruption(),
        });
    }
    Ok(())
}
