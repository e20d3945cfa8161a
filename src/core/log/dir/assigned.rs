//! A note of the metadata under which the logs in a directory were last assigned to this broker.
//!
//! A broker that returns may find a log that the metadata gives to others. Only if that metadata is
//! a later state of the noted history has the cluster itself moved the replica away. Recovered or
//! restored metadata may just have forgotten the assignment, and then the log may be the last copy.
//! The stored image is no help: it is up to 30 s behind, and a start replaces it before the logs
//! are read. A note that is missing or corrupt only means that such logs are kept as strays.
//!
//! During a deletion hold, a returning broker does not delete its reassigned replicas.

use super::{LogDir, SMALL_FILE_BYTES_MAX};
use crate::{
    base::{Offset, ports::OpenMode},
    log::checkpoint::{checksummed, field, verified},
};

const FILE: &str = ".vltava_assigned";

/// A position in a metadata history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AssignedAt {
    /// The identity of the history, as one word.
    pub history: String,
    /// The offset of the image.
    pub offset: Offset,
}

impl AssignedAt {
    /// Whether this comes after `earlier` in the same history.
    #[must_use]
    pub fn follows(&self, earlier: &Self) -> bool {
        self.history == earlier.history && self.offset > earlier.offset
    }
}

impl LogDir {
    /// The note that an earlier run left.
    #[must_use]
    pub fn assigned_at(&self) -> Option<AssignedAt> {
        let bytes = self.fs.read(&self.path.join(FILE), SMALL_FILE_BYTES_MAX).ok()?;
        let words = &mut verified(str::from_utf8(&bytes).ok()?)?.split_whitespace();
        Some(AssignedAt { history: field(words)?, offset: field(words)? })
    }

    /// Replaces the note, without a sync.
    ///
    /// # Errors
    /// The old note stays.
    pub fn note_assigned(&self, at: &AssignedAt) -> std::io::Result<()> {
        let (path, text) = (self.path.join(FILE), format!("{} {}\n", at.history, at.offset));
        let tmp = path.with_extension("tmp");
        let file = self.fs.open(&tmp, OpenMode::Truncate)?;
        file.write_all_at(&[checksummed(&text).as_bytes()], 0)?;
        self.fs.rename(&tmp, &path)
    }
}
