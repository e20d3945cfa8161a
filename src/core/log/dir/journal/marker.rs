//! Distinguishes a directory that has lost its journal from one that had none.
//!
//! The journal's files are hidden, so `cp -a dir/*` and `mv dir/*` leave them behind, together with
//! the manifest that would show the loss. The marker is visible, and so travels with the segments.
//!
//! Invariants:
//! - The marker is durable only while both files are, and before they take an entry.
//! - Apache Kafka and older versions ignore it. 0.4.0 replays and removes the journal, and leaves the
//!   marker: a clean shutdown, or the identity of a later run, shows that it is outdated.
//!
//! Visible names for the files themselves would hide them from 0.4.0 after a rollback.

use std::io;

use super::FILES;
use crate::log::{
    LogDir, LogError,
    dir::{SMALL_FILE_BYTES_MAX, barrier},
};

pub(super) const MARKER: &str = "vltava-journal-required";
/// For whoever finds the file. The identity of the run follows it.
const NOTICE: &str = "The hidden files .vltava_journal.0 and .1 hold acknowledged records. Copy \
                      this directory with them: cp -a DIR/. TARGET\n";

impl LogDir {
    pub(super) fn write_journal_marker(&self) -> io::Result<()> {
        self.raise_barrier(barrier::JOURNAL)?;
        let text = format!("{NOTICE}{}", self.run_identity().unwrap_or_default());
        self.fs.write_atomic(&self.path.join(MARKER), text.as_bytes())
    }

    pub(super) fn remove_journal_marker(&self) -> Result<(), LogError> {
        let path = self.path.join(MARKER);
        let fatal = |e| self.fatal("removing the journal's marker in", e);
        if self.fs.stat(&path).map_err(fatal)?.is_none() {
            return Ok(());
        }

        self.fs.remove_file(&path).map_err(fatal)?;
        self.sync_files(&[], std::slice::from_ref(&self.path))
    }

    /// Fails if the marker requires a journal of which only `found` files are here.
    pub(super) fn check_journal_marker(
        &self,
        found: usize,
        is_clean: bool,
    ) -> Result<(), LogError> {
        if found == FILES.len() {
            return Ok(());
        }
        let path = self.path.join(MARKER);
        let Some(text) = self.read_text(&path, SMALL_FILE_BYTES_MAX)? else { return Ok(()) };

        let writer = text.split_once('\n').map(|(_, run)| run).filter(|run| !run.is_empty());
        let has_run_since = writer.zip(self.run_identity()).is_some_and(|(then, now)| then != now);
        if is_clean || has_run_since {
            tracing::warn!(
                dir = %self.path.display(),
                "Starting without the journal: another version has run here since it was written"
            );
            return self.remove_journal_marker();
        }

        let why = format!(
            "the journal ({}) is missing, so acknowledged records of synced topics may be too. \
             `cp dir/*` skips hidden files: copy the directory again with `cp -a dir/. target`. To \
             start without the journal, delete {}; other replicas then restore what they have",
            FILES.join(" and "),
            path.display()
        );
        Err(self.fault("opening", &self.path, io::Error::other(why)))
    }
}
