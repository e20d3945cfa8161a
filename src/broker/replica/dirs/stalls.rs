//! What replicas do when their log directory stalls and when it recovers.

use std::sync::Arc;

use crate::{base::ErrorCode, log::LogDir, replica::table::ReplicaTable};

impl ReplicaTable {
    /// The directories that are not stalled, with their indexes.
    pub(crate) fn responsive_dirs(&self) -> impl Iterator<Item = (usize, &Arc<LogDir>)> {
        self.dirs().iter().map(|d| &d.log_dir).enumerate().filter(|(_, d)| !d.is_stalled())
    }

    /// Fails the requests that wait for a directory which has stalled.
    pub fn dir_stalled(&self, dir: usize) {
        for slot in self.in_dir(dir) {
            slot.update(|partition| {
                partition.dismiss(ErrorCode::KafkaStorageError);
                // The stall would last until the cleaning is complete.
                partition.log.abort_cleaning();
            });
        }
    }
}
