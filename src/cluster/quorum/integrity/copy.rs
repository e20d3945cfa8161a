//! The metadata of a node that was copied while it ran. Blocking.
//!
//! `flushed-position` and `quorum-state` may be newer than the segments, so what they prove was never
//! part of the copy. They may also be older than the node's last vote and acknowledgement.
//!
//! Invariants:
//! - A voter from a copy has *forgotten*, like one with a new disk (`voters/status`): it votes only
//!   once the others have said what it owes. That is durable before any evidence goes. Owing the
//!   flushed position instead would be too little, and would block a quorum that is restored whole.
//! - Only the operator gives up valid entries that lie behind a gap or a corrupt checkpoint.
//! - A broker's stored image may be ahead of restored controllers, so it is set aside.

use std::{io, ops::Range, path::Path, sync::Arc};

use super::{
    mark,
    repair::move_aside,
    survey::{Checkpoints, Survey},
};
use crate::{
    base::{NodeId, Offset, ports::Fs},
    quorum::{
        settings::{METADATA_DIR_NAME, QuorumError},
        storage::{
            image_store::{self, StorePlace},
            vote_file,
        },
        types,
    },
};

/// Who found that a directory is a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyFoundBy {
    /// The start of the node.
    Start,
    /// `vltava storage accept-copy`.
    Operator,
}

/// Takes the metadata in `metadata_dir` as it is. `voter` is the node, if it is a controller that has
/// metadata. Returns the offsets that were given up, which may be none.
///
/// # Errors
/// `Storage`, or `Corrupt` if the operator's copy has no usable metadata.
pub fn accept_copy(
    fs: &Arc<dyn Fs>,
    metadata_dir: &Path,
    voter: Option<NodeId>,
    by: CopyFoundBy,
) -> Result<Range<Offset>, QuorumError> {
    let partition_dir = metadata_dir.join(METADATA_DIR_NAME);
    let storage = |source| QuorumError::Storage { path: partition_dir.clone(), source };
    let mut given_up = 0..0;
    if let Some(node) = voter {
        let mut survey = Survey::take(fs, &partition_dir, Checkpoints::Newest).map_err(storage)?;
        let is_empty = survey.reached.is_none() && survey.lost.is_some();
        if is_empty && by == CopyFoundBy::Operator {
            return Err(QuorumError::Corrupt(format!(
                "{} has neither a valid checkpoint nor the start of the metadata log. Start the \
                 node with the other controllers, use another copy, or run `vltava recover`",
                partition_dir.display()
            )));
        }
        // The entries that name the other voters are among the missing ones.
        let would_elect_itself = survey.mark.has_peers && survey.voters == [node];
        let is_only_short = !is_empty && survey.is_prefix();
        if !would_elect_itself && (is_only_short || by == CopyFoundBy::Operator) {
            given_up = survey.give_up(&**fs).map_err(storage)?;
        } else {
            survey.forget_vote(&**fs).map_err(storage)?;
        }
    }
    move_aside(&**fs, &partition_dir, &partition_dir.join(image_store::FILE_NAME))
        .map_err(storage)?;
    StorePlace::new(Arc::clone(fs), &partition_dir).remove().map_err(storage)?;
    Ok(given_up)
}

impl Survey {
    /// Whether all that is valid can be used.
    fn is_prefix(&self) -> bool {
        self.segments_end <= self.reached_end() && self.corrupt_checkpoints.is_empty()
    }

    fn reached_end(&self) -> Offset {
        types::position(self.reached.as_ref()).offset + 1
    }

    fn give_up(&mut self, fs: &dyn Fs) -> io::Result<Range<Offset>> {
        let owed_end = self.state.owed.take().map_or(0, |owed| owed.offset + 1);
        (self.state.forgot, self.state_changed) = (true, true);
        self.repair(fs)?;
        fs.remove_file(&self.partition_dir.join(mark::FILE_NAME))?;
        fs.sync_dir(&self.partition_dir)?;
        Ok(self.reached_end()..owed_end)
    }

    /// Leaves the evidence, so that the start repairs the log from other voters, or refuses.
    fn forget_vote(&mut self, fs: &dyn Fs) -> io::Result<()> {
        self.state.forgot = true;
        let path = self.partition_dir.join(vote_file::FILE_NAME);
        fs.write_atomic(&path, self.state.encode().as_bytes())
    }
}
