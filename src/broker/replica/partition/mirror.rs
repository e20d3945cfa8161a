//! A partition whose topic is a copy of another cluster's. Its leader here follows the leader there, as
//! a consumer that keeps offsets, epochs and bytes; its followers here follow it as always. Here and
//! there differ in this:
//!
//! * Batches keep the epochs that they have there. The leader's own epoch lies above all of them, and
//!   does not begin in the log before clients write here.
//! * What was read there is committed there: only the replicas here decide the high watermark.

use super::{ApiError, Partition, Role, follower::Follower};
use crate::{
    base::{ErrorCode, LeaderEpoch, NodeId, Now, Offset},
    log::Origin,
    record::{control::EndTxnMarker, validate::Validated},
    replica::settings::Writers,
};

impl Partition {
    /// Follows this leader of the source, in its epoch there; nobody if `None`. Returns whether
    /// fetching restarts or ends. Only a leader of a copy follows anybody there.
    pub fn mirror(&mut self, source: Option<(NodeId, LeaderEpoch)>) -> bool {
        let source = source.filter(|_| self.leads() && self.settings.writers == Writers::Source);
        let known = self.upstream.as_ref().map(|f| (f.leader(), f.leader_epoch()));
        if known == source.map(|(leader, epoch)| (Some(leader), epoch)) {
            return false;
        }
        self.upstream = source.map(|(leader, epoch)| Box::new(Follower::new(Some(leader), epoch)));
        true
    }

    /// The leader that it follows: of this cluster, or the one at the source of a copy.
    #[must_use]
    pub(crate) fn fetch_source(&self, from_source: bool) -> Option<NodeId> {
        if from_source { self.upstream.as_ref()?.leader() } else { self.follows() }
    }

    pub(super) fn follower(&self) -> Option<&Follower> {
        match &self.role {
            Role::Follower(follower) => Some(follower),
            Role::Leader(_) => self.upstream.as_deref(),
            Role::None => None,
        }
    }

    pub(super) fn follower_mut(&mut self) -> Option<&mut Follower> {
        match &mut self.role {
            Role::Follower(follower) => Some(follower),
            Role::Leader(_) => self.upstream.as_deref_mut(),
            Role::None => None,
        }
    }

    /// The highest epoch of a batch that may be taken from a leader of `leader_epoch`.
    pub(super) fn epoch_max(&self, leader_epoch: LeaderEpoch) -> LeaderEpoch {
        if self.leads() { self.leader_epoch.saturating_sub(1) } else { leader_epoch }
    }

    /// A leader of a copy appended, and its log had ended at `old_end`.
    pub(super) fn copied(&mut self, old_end: Offset, now: Now) {
        if let Role::Leader(leader) = &mut self.role
            && self.log.log_end_offset() > old_end
        {
            leader.appended(old_end, now.mono);
            self.followers.wake();
            self.advance(now.mono);
        }
    }

    /// Whether a cut to `end` would leave nothing of a copy: then the source lost its disks, and the copy
    /// is what remains. It is left as it is, and reads no more.
    pub(super) fn outlives(&mut self, end: Offset) -> bool {
        let log = &self.log;
        let is_all = self.leads() && !log.is_empty() && end <= log.log_start_offset();
        if is_all {
            tracing::error!(
                partition = %log.topic_partition(),
                log_end = log.log_end_offset(),
                "Keeping the mirror topic, although the source has lost all its records: `vltava \
                 mirror failover` makes it writable",
            );
            if let Some(follower) = self.follower_mut() {
                follower.fail();
            }
        }
        is_all
    }

    /// A leader of a copy lost records that are no more at the source.
    pub(super) fn copy_cut(&mut self, end: Offset) {
        if let Role::Leader(leader) = &mut self.role {
            leader.cut(end);
            self.followers.wake();
        }
    }

    /// The settings have the new writers; the old ones are `before`.
    pub(super) fn writers_changed(&mut self, before: Writers) {
        if self.settings.writers != Writers::Source {
            self.upstream = None;
        }
        let clients = Writers::Clients;
        if self.leads() && before != clients && self.settings.writers == clients {
            self.log.begin_epoch(self.leader_epoch);
        }
    }

    /// Whether clients may write.
    pub(super) fn check_writers(&self) -> Result<(), ApiError> {
        if self.settings.writers == Writers::Clients {
            return Ok(());
        }
        let text = "The topic is a read-only mirror topic: produce to the source cluster until \
             vltava mirror promote has finished.";
        let message = Some(text.to_owned());
        Err(ApiError { message, ..ErrorCode::PolicyViolation.into() })
    }

    /// Aborts the open transactions, whose markers can no longer come.
    pub(super) fn abort_open(&mut self, now: Now) -> Result<(), ApiError> {
        self.abort_open_below(Offset::MAX, now)
    }

    /// The same for those that began below `end`.
    pub(super) fn abort_open_below(&mut self, end: Offset, now: Now) -> Result<(), ApiError> {
        let open = self.log.producers(now)?;
        let open = open.filter(|(_, p)| p.txn_first_offset.is_some_and(|first| first < end));
        let open: Vec<_> = open.map(|(id, p)| (id, p.epoch, p.coordinator_epoch)).collect();
        for (id, epoch, coordinator_epoch) in open {
            let coordinator_epoch = coordinator_epoch.max(0);
            let marker = EndTxnMarker { commit: false, coordinator_epoch };
            let batch = Validated::built(marker.batch(id, epoch, now.wall_ms));
            let batch = batch.map_err(|_| ErrorCode::UnknownServerError)?;
            let origin = Origin::Marker { transaction_version: 1 };
            self.append(&batch, origin, now)?;
            tracing::warn!(
                partition = %self.log.topic_partition(),
                producer_id = id,
                "Aborting a transaction that was open where the copied records end",
            );
        }
        Ok(())
    }
}
