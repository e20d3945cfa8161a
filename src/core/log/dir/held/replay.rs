//! Writes what a crash left in the ring into the segments, by the rules of the journal's replay:
//! only behind the batch that it followed, and never over another intact one.

use std::collections::BTreeMap;

use super::{RING_FILE, format::Contents};
use crate::log::{
    LogDir, LogError,
    dir::journal::{format, replay::Origin},
    error::is_missing,
};

/// Far above what any version writes.
const FILE_BYTES_MAX: u64 = 256 << 20;

impl LogDir {
    /// Replays the ring and removes it. A failure leaves it for the next start.
    pub(in crate::log::dir) fn replay_ring(&self, is_clean: bool) -> Result<(), LogError> {
        let path = self.path.join(RING_FILE);
        let file = match self.fs.read(&path, FILE_BYTES_MAX) {
            Err(e) if is_missing(&e) => return Ok(()),
            read => read.map_err(|e| self.fault("reading", &path, e))?,
        };

        let dir = self.path.display();
        if is_clean {
            tracing::warn!(%dir, "Discarding {RING_FILE}: another version has run here since");
            return self.remove_ring();
        }

        let contents = Contents::parse(&file, format::head_bytes);
        let mut by_segment: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for entry in contents.records.iter().flat_map(|record| format::run(record)) {
            by_segment.entry((entry.partition, entry.anchor.segment)).or_default().push(entry);
        }

        let replayed = self.restore_all(&by_segment, Origin::Ring)?;
        if replayed.restored > 0 {
            tracing::info!(%dir, batches = replayed.restored, "Restored held-back appends");
        }

        if contents.is_whole && replayed.incomplete.is_empty() {
            return self.retire_ring();
        }
        self.remove_ring()
    }
}
