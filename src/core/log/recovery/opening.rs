//! When a log's files are loaded: at the start, at its first use, or once its disk has space.
//!
//! A log that has lost files needs new ones to record that. If a full disk prevents it, the log stays
//! unloaded, and each use tries again. Giving up would leave the replica offline until a restart,
//! and an election might wait for it for ever.

use crate::{
    base::Now,
    log::{
        LogError, Recovery,
        integrity::Expected,
        log::{Log, Presence},
    },
};

impl Log {
    /// Whether a full disk has kept this log from being loaded, so that it may end later than it
    /// says.
    #[must_use]
    pub fn is_postponed(&self) -> bool {
        self.integrity.postponed.is_some()
    }

    /// Loads a log of which nothing is known yet. After an error it is deferred.
    pub(in crate::log) fn open_files(
        &mut self,
        recovery: Recovery,
        now: Now,
    ) -> Result<(), LogError> {
        let (start, expected) = (self.log_start, self.integrity.expected);
        self.integrity.postponed = None;
        (self.presence, self.end) = (Presence::Absent, start);

        let loaded = self.load_files(recovery, now);
        if loaded.is_err() {
            self.close_files();
            self.segments.clear();
            self.integrity.postponed = Some(recovery);
            self.integrity.expected = expected;
            (self.presence, self.log_start) = (Presence::Deferred, start);

            self.end = expected.end.max(start);
            self.recovery_point = match recovery {
                Recovery::Unclean { recovery_point } => recovery_point.min(self.end),
                Recovery::Clean | Recovery::Known(_) => self.end,
            };
            (self.flushed, self.checkpointed) = (self.recovery_point, self.recovery_point);
        }
        loaded
    }

    fn load_files(&mut self, recovery: Recovery, now: Now) -> Result<(), LogError> {
        let partition_dir = self.partition_dir();
        let found = self
            .dir
            .fs()
            .stat(&partition_dir)
            .map_err(|e| self.fault("opening", &partition_dir, e))?;
        // A log whose records were all deleted must still keep its end offset.
        let Expected { start, end, .. } = self.integrity.expected;
        if found.is_none() && end <= self.log_start && start.unwrap_or(0) == 0 {
            (self.flushed, self.recovery_point, self.checkpointed) = (self.end, self.end, self.end);
            return Ok(());
        }

        if found.is_none() {
            self.ensure_dir()?;
        }
        self.verify_topic_id(now)?;
        match recovery {
            Recovery::Unclean { recovery_point } => self.recover(recovery_point, now),
            Recovery::Clean | Recovery::Known(_) => self.load_clean(now),
        }
    }

    /// Loads a log whose start and end a clean shutdown has recorded.
    pub(in crate::log) fn load_known(&mut self, now: Now) -> Result<(), LogError> {
        self.verify_topic_id(now)?;
        let end = self.end;
        // A full disk can stop it halfway. The next use starts again.
        self.load_clean(now).inspect_err(|_| (self.presence, self.end) = (Presence::Deferred, end))
    }
}
