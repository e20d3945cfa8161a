//! Writes what a crash left in the ring into the segments, by the rules of the journal's replay:
//! only behind the batch that it followed, and never over another intact one.
//!
//! After a power cut, any part of the ring and of the segments may be missing. After a kill none
//! may, so the same finding is damage. The manifest tells the two apart: were a power cut inferred
//! from what the replay finds, one lost file would excuse the losses of the whole directory.

use std::{collections::BTreeMap, io};

use super::{RING_FILE, format::Contents};
use crate::{
    base::{Offset, ports::OpenMode},
    log::{
        LogDir, LogError,
        dir::{
            Opener,
            journal::{
                format,
                replay::{Origin, partition_named},
            },
        },
        error::is_missing,
        integrity::Manifest,
        names,
    },
};

/// Far above what any version writes.
const FILE_BYTES_MAX: u64 = 256 << 20;

impl LogDir {
    /// Replays the ring and removes it. A failure leaves it for the next start.
    pub(in crate::log::dir) fn replay_ring(
        &self,
        opener: Opener,
        is_clean: bool,
    ) -> Result<(), LogError> {
        let path = self.path.join(RING_FILE);
        let dir = self.path.display();
        let was_killed = !is_clean && Manifest::was_killed_buffering(self)?;

        let file = match self.fs.read(&path, FILE_BYTES_MAX) {
            Err(e) if is_missing(&e) && was_killed => return self.give_up_ring(opener),
            Err(e) if is_missing(&e) => return Ok(()),
            read => read.map_err(|e| self.fault("reading", &path, e))?,
        };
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
        by_segment.keys().for_each(|(partition, base)| self.trim_replayed(partition, *base));

        if was_killed && !contents.is_whole {
            let why = "it is corrupt, so the last acknowledged records may be missing. Check the \
                       disk. To start without them, delete the file; other replicas then restore \
                       what they have";
            return Err(self.fault("replaying", &path, io::Error::other(why)));
        }
        if was_killed {
            opener.check_loss(self, &path, &replayed.incomplete)?;
            for partition in replayed.incomplete {
                tracing::error!(
                    partition,
                    "Cannot replay held-back appends: their segment is missing or truncated. Other \
                     replicas restore what they have"
                );
            }
        } else if !self.is_copy() && (!contents.is_whole || !replayed.incomplete.is_empty()) {
            tracing::warn!(
                %dir,
                "Some held-back appends cannot be restored. A power failure explains that; if \
                 there was none, check the disk"
            );
        }

        if contents.is_whole { self.retire_ring() } else { self.remove_ring() }
    }

    /// The ring is missing after a kill. As with a missing segment, only a start accepts the loss.
    fn give_up_ring(&self, opener: Opener) -> Result<(), LogError> {
        let loss = format!("{RING_FILE} is missing, so the last acknowledged records may be too");
        if opener == Opener::Tool {
            let why = format!(
                "{loss}. If you have moved it, put it back. Otherwise start the node once, which \
                 gives those records up; other replicas then restore what they have"
            );
            return Err(self.fault("opening", &self.path, io::Error::other(why)));
        }

        tracing::warn!(dir = %self.path.display(), "{loss}. This start counts as a power failure");
        match Manifest::forget_cache(self) {
            // The old label counts as a power cut too.
            Err(LogError::Full(_)) => Ok(()),
            forgotten => forgotten,
        }
    }

    /// Frees what the last run has preallocated for a segment, as no budget counts it any more.
    fn trim_replayed(&self, partition: &str, base: Offset) {
        let Some(tp) = partition_named(partition) else { return };
        let path = self.partition_dir(&tp).join(names::file(base, names::LOG));
        let file = self.fs.open(&path, OpenMode::ReadWrite);
        // If it fails, the space is freed when the segment is closed or idle.
        _ = file.and_then(|file| file.set_len(file.len()?));
    }
}
