//! What a broker reports to the controller about its replicas: which are unfit to serve, and the log
//! positions that an unclean recovery compares.

use std::sync::Arc;

use bytes::Bytes;

use super::Partition;
use crate::{
    base::{Now, Offset, Uuid},
    log::{LogDir, LogError, gate::Reason},
    pb::controller as pb,
    replica::{
        succession::Cause,
        table::{ReplicaTable, Slot},
    },
};

/// Leader epochs reported for one log. Replicas that compete differ in the last few only.
const EPOCHS_MAX: usize = 4;
/// Entries in each list of a report, which keeps it below the controller's message size limit.
const ENTRIES_MAX: usize = 150_000;

/// Why the controller needs a replica's log position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReportReason {
    /// The partition is waiting for unclean recovery.
    Recovery,
    /// The leader lacks committed records of this replica, and has committed none in their place.
    ShortLeader,
}

fn id_bytes(id: Uuid) -> Bytes {
    Bytes::copy_from_slice(&id.0)
}

impl Partition {
    pub(super) fn set_report_reason(&mut self, reason: Option<ReportReason>) {
        if std::mem::replace(&mut self.report_reason, reason) != reason {
            self.brokers.set_reporting(self.log.topic_partition(), reason.is_some());
        }
    }

    /// This replica of a partition without a leader is empty, and its old directory is gone. The
    /// report shows the controller that an unclean election could take it.
    pub(in crate::replica) fn report_emptied(&mut self) {
        self.set_report_reason(Some(ReportReason::Recovery));
    }

    fn log_position(&mut self, topic_id: Uuid, now: Now) -> Result<pb::LogPosition, LogError> {
        // Loads the log, which may find it corrupt.
        self.log.latest_epoch(now)?;
        let intact_end = self.log.intact_end();
        Ok(pb::LogPosition {
            topic_id: id_bytes(topic_id),
            partition: self.log.topic_partition().partition,
            leader_epoch: self.leader_epoch,
            epochs: self.epochs_before(intact_end, now)?,
            intact_end,
            log_end: self.log.log_end_offset().max(self.log.log_start_offset()),
            high_watermark: self.high_watermark,
            deleted_epoch: self.log.deleted_epoch(),
            log_start: (!self.is_tiered()).then(|| self.log.log_start_offset()),
            leader_is_short: self.report_reason == Some(ReportReason::ShortLeader),
        })
    }

    /// Applies the last leader's deletions, if the recovery that `wanted` belongs to still runs.
    fn adopt_start(&mut self, wanted: &pb::WantedStart, now: Now) -> Result<(), LogError> {
        if self.report_reason != Some(ReportReason::Recovery)
            || self.leader_epoch != wanted.leader_epoch
        {
            return Ok(());
        }

        let start = wanted.log_start;
        self.log.delete_below(start, Reason::LeaderLogStart(start), now)?;
        // Only committed records are ever deleted.
        self.high_watermark = self.high_watermark.max(start);
        Ok(())
    }

    /// The last epochs that have records below `end`, newest first.
    fn epochs_before(
        &mut self,
        mut end: Offset,
        now: Now,
    ) -> Result<Vec<pb::EpochStart>, LogError> {
        let mut epochs = Vec::new();
        while epochs.len() < EPOCHS_MAX
            && let Some(epoch) = self.log.epoch_at(end - 1, now)?
        {
            end = self.log.end_offset_for(epoch - 1, now)?.map_or(0, |previous| previous.end);
            epochs.push(pb::EpochStart { epoch, start_offset: end });
        }
        Ok(epochs)
    }
}

impl Slot {
    /// The replica's log position, if the controller needs it. May wait for the disk.
    #[must_use]
    pub fn log_position(&self, now: Now) -> Option<pb::LogPosition> {
        let mut partition = self.lock_for_io().ok()?;
        partition.report_reason?;
        // To the controller an unreadable log is a missing replica, never an empty one.
        let position = partition.log_position(self.topic_id, now);
        let log = |e: &LogError| {
            tracing::warn!(partition = %self.id(), "Failed to report the log for an election: {e}");
        };
        position.inspect_err(log).ok()
    }

    /// Applies a deletion that this replica has missed. May wait for the disk. The controller
    /// repeats its request until a report shows the result.
    pub fn adopt_start(&self, wanted: &pb::WantedStart, now: Now) {
        let Ok(mut partition) = self.lock_for_io() else { return };
        if let Err(e) = partition.adopt_start(wanted, now) {
            tracing::warn!(partition = %self.id(), "Failed to delete records for an election: {e}");
        }
    }
}

impl ReplicaTable {
    /// The replicas whose [`Slot::log_position`] the controller needs. Takes no partition lock.
    #[must_use]
    pub fn reporting(&self) -> Vec<Arc<Slot>> {
        let all = self.brokers.reporting();
        all.iter().filter_map(|tp| self.by_name(&tp.topic, tp.partition)).collect()
    }

    /// The replica that `wanted` names.
    #[must_use]
    pub fn slot_of(&self, wanted: &pb::WantedStart) -> Option<Arc<Slot>> {
        self.by_id(Uuid(wanted.topic_id[..].try_into().ok()?), wanted.partition)
    }

    /// The report for the controller, with these `logs`. Takes no partition lock and does no I/O.
    #[must_use]
    pub fn report(&self, logs: impl Iterator<Item = pb::LogPosition>) -> pb::ReplicaReport {
        let dirs_where = |is: fn(&LogDir) -> bool| {
            self.dirs().iter().filter(|dir| is(&dir.log_dir)).map(|dir| id_bytes(dir.id)).collect()
        };
        let corrupt = self.dirs().iter().enumerate().flat_map(|(at, dir)| {
            let logs = dir.log_dir.corrupt_logs().all().into_keys();
            let slots = logs.filter_map(|tp| self.by_name(&tp.topic, tp.partition));
            // A corrupt future replica does not make the current one unfit.
            slots.filter(move |slot| slot.dir() == at)
        });
        let corrupt = corrupt.map(|slot| pb::ReplicaId {
            topic_id: id_bytes(slot.topic_id),
            partition: slot.partition,
        });
        let report = pb::ReplicaReport {
            full_dirs: dirs_where(LogDir::is_full),
            stalled_dirs: dirs_where(LogDir::is_stalled),
            corrupt: corrupt.take(ENTRIES_MAX).collect(),
            logs: logs.take(ENTRIES_MAX).collect(),
        };

        let is_fit = report.full_dirs.is_empty()
            && report.stalled_dirs.is_empty()
            && report.corrupt.is_empty();
        self.brokers.succession.suspicion.set(Cause::Unfit, !is_fit, self.clock.now().mono);
        report
    }
}
