//! Keeps Apache Kafka out of a log directory whose segments may lack acknowledged records.
//!
//! Kafka ignores unknown files, such as the journal and the buffered appends, and would assign
//! their offsets again. But it does not start beside a directory that is not named like a
//! partition, and its error quotes the name. So each of those files has an empty directory while it
//! exists.

use std::io;

use super::LogDir;
use crate::log::LogError;

pub(super) const JOURNAL: &str = "vltava_must_replay_its_journal";
pub(super) const RING: &str = "vltava_must_replay_its_held_appends";
pub(super) const ALL: [&str; 2] = [JOURNAL, RING];

impl LogDir {
    /// It is durable with the next sync of the log directory.
    pub(super) fn raise_barrier(&self, name: &str) -> io::Result<()> {
        self.fs.create_dir_all(&self.path.join(name))
    }

    pub(super) fn lift_barrier(&self, name: &str) -> Result<(), LogError> {
        let path = self.path.join(name);
        if self.is_gone(&path) {
            return Ok(());
        }
        self.fs.remove_dir_all(&path).map_err(|e| self.fault("removing", &path, e))
    }
}
