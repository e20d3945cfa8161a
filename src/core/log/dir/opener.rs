//! Who opens a log directory, which decides about records that its journal or ring cannot put back.
//!
//! A replay ends by deleting its file, the only trace of such records. A node must start without a
//! partition that an operator has deleted. But a tool that deleted the trace would go on to report
//! success, and the operator may only have moved the partition for a moment.

use std::{collections::BTreeSet, io, path::Path, sync::Arc};

use super::{DirState, LogDir};
use crate::{
    base::ports::Fs,
    log::{FileCache, LogError},
};

/// An error names at most so many partitions.
const NAMED_MAX: usize = 20;

/// Who opens a log directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Opener {
    /// It logs the loss, and goes on.
    Node,
    /// A command on a stopped node. It fails, and leaves the file.
    Tool,
    /// The operator says that the files were copied while they changed, so none need fit another.
    AcceptCopy,
}

impl Opener {
    /// As [`LogDir::open`].
    ///
    /// # Errors
    /// As there.
    pub fn open(
        self,
        fs: Arc<dyn Fs>,
        path: &Path,
        files: Arc<FileCache>,
    ) -> Result<(Arc<LogDir>, DirState), LogError> {
        LogDir::open_by(self, fs, path, files)
    }

    /// Fails unless it may give up the records that `file` has of `partitions`.
    pub(super) fn check_loss(
        self,
        dir: &LogDir,
        file: &Path,
        partitions: &BTreeSet<&str>,
    ) -> Result<(), LogError> {
        if self != Self::Tool || partitions.is_empty() || dir.is_copy() {
            return Ok(());
        }

        let named = partitions.iter().take(NAMED_MAX).copied().collect::<Vec<_>>().join(", ");
        let why = format!(
            "it has the last records of {named}, whose segments are missing or truncated. If you \
             have moved them, put them back. Otherwise start the node once, which gives those \
             records up; other replicas then restore what they have"
        );
        Err(dir.fault("replaying", file, io::Error::other(why)))
    }
}
