//! Deleted topics that are kept for `vltava.topic.undelete.ms`. Clients see an ordinary deletion;
//! brokers keep the logs, and coordinators the offsets, for as long as the metadata lists the topic
//! as deleted.
//!
//! While that key is unset, topics are kept *by default*, which must cost nobody an operation: no
//! deletion fails for it, such a topic holds up no decommission or rollback, and `reclaim` purges it
//! when space runs short.
//!
//! # Undelete
//! The metadata keeps the topic's configs and partitions (`controller/topics/undelete`). Brokers
//! *trash* its logs: closed, and renamed like any deleted log but with the topic id
//! (`log/dir/trash`). Coordinators move its offsets to the name `deleted:ID`
//! (`coordinator/group/offsets/deleted`). Both follow the image alone, so a node that was down
//! catches up. A transaction that ends meanwhile commits its marker to the metadata, and the
//! restored partition's leader writes it before any other batch (`metadata/kept_markers`). After a
//! quorum recovery, coordinators repeat the last decisions that name a deleted topic
//! (`coordinator/transaction/recheck`).
//!
//! Each partition is restored from a running broker that was in sync at the deletion. One that has
//! crashed since then does not qualify while another such broker is registered.

use std::sync::Arc;

use super::INTERNAL_TOPICS;
use crate::{
    base::{ErrorCode, LeaderEpoch, NodeId, Uuid},
    config::{mirror::ORIGIN, policy::TopicState},
    controller::{backlog::Task, command::ApiError, context::CommandContext},
    metadata::{
        ConfigResource, PartitionRegistration, Record, Topic,
        features::RECORDS_VERSION_MANAGEMENT,
        management::{DeletedTopic, ManagementRecord, Retained},
        record::Partition,
        reverts::is_reverting,
        topics::Exceptional,
    },
};

/// Continues the reassignment of `old` if `state` has one of its new replicas. Otherwise the old and
/// the new replicas would all stay, and raise the replication factor.
fn resume_reassignment(old: &PartitionRegistration, state: &mut PartitionRegistration) {
    let present = |nodes: &[NodeId]| -> Vec<NodeId> {
        nodes.iter().copied().filter(|id| state.has_replica(*id)).collect()
    };
    let (mut adding, mut removing) = (present(old.adding()), present(old.removing()));
    if adding.is_empty() {
        return;
    }

    if !is_reverting(old) {
        // The old replicas also wait for the replacements of new ones whose brokers were removed.
        let replacements = state.replicas.iter().filter(|id| !old.has_replica(**id));
        adding.extend(replacements.take(old.adding().len() - adding.len()));
        adding.sort_unstable();

        // An old replica stays for each new one that no broker could take, if possible one in sync.
        let factor = old.replicas.len().saturating_sub(old.removing().len());
        removing.sort_by_key(|id| state.isr.contains(id));
        removing.truncate(state.replicas.len().saturating_sub(factor));
        removing.sort_unstable();
    }

    let rest = state.exceptional.as_deref().cloned().unwrap_or_default();
    state.set_exceptional(Exceptional { adding, removing, ..rest });
}

impl CommandContext<'_> {
    pub(super) fn delete(&mut self, topic: &Topic) -> Result<(), ApiError> {
        let (id, policy) = (topic.id, self.policy());
        let (keep_ms, is_default) = (policy.undelete_ms, policy.is_undelete_default);
        let configs = self.image().configs().topic(&topic.name);
        super::protected::forbid(&configs, "delete it")?;
        self.check_deletion_policy(&topic.name)?;
        // A mirror creates its topics again, under the same ids.
        if configs.contains_key(ORIGIN) {
            self.sessions.copy_removed(id, self.draft.image());
        }
        let is_final = keep_ms == 0
            || INTERNAL_TOPICS.contains(&&*topic.name)
            || configs.contains_key(ORIGIN)
            || (is_default && self.management_unsupported().is_some());
        if is_final {
            self.draft.push(Record::RemoveTopic { id });
            return Ok(());
        }
        let (name, deleted_ms) = (Arc::clone(&topic.name), self.now.wall_ms);
        let expires_ms = deleted_ms.saturating_add(keep_ms);
        let kept = Arc::new(DeletedTopic { id, name, configs, deleted_ms, expires_ms, is_default });
        let records = vec![ManagementRecord::DeletedTopic(kept).into(), Record::RemoveTopic { id }];
        let what = "Deletions under vltava.topic.undelete.ms (set it to 0 to delete for good)";
        self.write_gated(RECORDS_VERSION_MANAGEMENT, what, records)
    }

    fn retained(&self, id: Uuid) -> Result<Retained, ApiError> {
        let text = || format!("No deleted topic has the id {id}: it has expired, or was restored.");
        let kept = self.image().management().deleted().get(&id).cloned();
        kept.ok_or_else(|| ApiError::new(ErrorCode::UnknownTopicId, text()))
    }

    /// Returns a warning if the topic comes back with fewer replicas.
    pub(in crate::controller) fn undelete(
        &mut self,
        id: Uuid,
        name: &str,
    ) -> Result<Option<String>, ApiError> {
        // The response to an earlier attempt may have been lost.
        if self.image().topics().id_of(name) == Some(id) {
            return Ok(None);
        }
        let kept = self.retained(id)?;
        if INTERNAL_TOPICS.contains(&name) {
            let text = format!("Topic name '{name}' is reserved for an internal topic.");
            return Err(ApiError::new(ErrorCode::InvalidTopicException, text));
        }
        self.check_loaded(id)?;
        self.check_name(name, &Default::default())?;
        self.check_partition_limit(name, kept.partitions.len(), 0)?;
        let old = TopicState {
            name: Some(&kept.topic.name),
            partitions: Some(kept.partitions.len()),
            replicas: kept.partitions.iter().map(|p| p.replicas.len()).min(),
            configs: &kept.topic.configs,
        };
        self.check_policies(Some(old), TopicState { name: Some(name), ..old })?;
        let mut records = vec![Record::Topic { name: name.into(), id }];
        records.extend(kept.topic.configs.iter().map(|(key, value)| Record::Config {
            resource: ConfigResource::topic(name),
            key: key.clone(),
            value: Some(value.clone()),
        }));
        // One epoch for all partitions separates what was written before the deletion from what
        // follows.
        let last_epoch = kept.partitions.iter().map(|p| p.leader_epoch).max().unwrap_or(0);
        let mut states = Vec::with_capacity(kept.partitions.len());
        for (partition, old) in (0..).zip(&kept.partitions) {
            let emptied = self.emptied_replicas((id, partition), old, kept.topic.deleted_ms);
            let state = self.revived(old, last_epoch, &emptied).ok_or_else(|| {
                let complete = old.isr.iter().chain(old.elr()).filter(|id| !emptied.contains(id));
                let text = format!(
                    "Cannot restore {}-{partition}: no broker that had all its records ({:?}) is \
                     running with the log directory that it had then. Start one of them.",
                    kept.topic.name,
                    complete.map(|id| id.0).collect::<Vec<_>>(),
                );
                ApiError::new(ErrorCode::BrokerNotAvailable, text)
            })?;
            states.push(state);
        }
        let factors: Vec<_> = states.iter().map(|state| state.replicas.len()).collect();
        self.replace_unregistered(id, &mut states)?;
        for ((partition, state), old) in (0..).zip(&mut states).zip(&kept.partitions) {
            resume_reassignment(old, state);
            self.keep_eligible(&kept, partition, state);
        }
        let counts = states.iter().map(|state| state.replicas.len()).zip(factors).enumerate();
        let short: Vec<_> = counts.filter(|(_, (count, factor))| count < factor).collect();
        let warning = short.first().map(|(partition, (count, factor))| {
            format!(
                "{name}-{partition} has {count} replica(s) instead of {factor} ({} partition(s) \
                 have fewer): their brokers were removed, and no other broker is available and has \
                 space. Add one, and raise the factor with `vltava reassign-partitions`",
                short.len()
            )
        });
        let partition = |(partition, state)| Partition { topic_id: id, partition, state };
        records.extend((0..).zip(states).map(partition).map(Record::Partition));
        records.push(ManagementRecord::ForgetDeletedTopic(id).into());
        self.draft.push_group(records)?;
        self.keep_former_name(&kept.topic, name);
        let keys = (0..).zip(&kept.partitions).map(|(partition, _)| (id, partition));
        self.begin(Task::Prefer, keys.collect());
        Ok(warning)
    }

    /// `old` in new epochs, led by a replica that had all committed records. It keeps the new
    /// replicas of a reassignment only if one of them may be needed as such a replica.
    fn revived(
        &self,
        old: &PartitionRegistration,
        last_epoch: LeaderEpoch,
        emptied: &[NodeId],
    ) -> Option<PartitionRegistration> {
        let serves = |id: &NodeId| {
            let broker =
                self.image().brokers().get(*id).filter(|b| b.is_active() && !emptied.contains(id));
            broker.zip(old.directory(*id)).is_some_and(|(b, dir)| b.has_online_dir(dir))
        };
        let complete = old.isr.iter().chain(old.elr()).copied();
        let mut isr: Vec<_> = old.isr.iter().copied().filter(serves).collect();
        let is_leaderless = old.needs_unclean_recovery();
        if is_leaderless {
            old.replicas.iter().find(|id| self.image().brokers().get(**id).is_some())?;
            isr = old.isr.to_vec();
        } else if isr.is_empty() {
            isr.push(complete.clone().find(serves)?);
        }

        let is_moving = is_leaderless || old.adding().iter().any(|id| isr.contains(id));
        // A removed broker that the reassignment was to leave needs no replacement.
        let has_left = |id: &NodeId| {
            let is_awaited = isr.contains(id) || is_leaderless && old.last_known_elr().contains(id);
            old.removing().contains(id) && !is_awaited && self.image().brokers().get(*id).is_none()
        };
        let stays =
            |id: &NodeId| if is_moving { !has_left(id) } else { !old.adding().contains(id) };
        let replicas: Vec<_> = old.replicas.iter().copied().filter(stays).collect();
        let dirs: Vec<_> = replicas.iter().filter_map(|id| old.directory(*id)).collect();
        let mut state = PartitionRegistration {
            leader_epoch: last_epoch.checked_add(1)?,
            partition_epoch: old.partition_epoch.checked_add(1)?,
            ..PartitionRegistration::new(&replicas, &dirs, &isr)
        };
        let unclean_epoch = old.unclean_epoch();
        // Its logs are still to be compared.
        let last_known_elr = if is_leaderless { old.last_known_elr().to_vec() } else { Vec::new() };
        state.leader.take_if(|_| is_leaderless);
        state.set_exceptional(Exceptional {
            unclean_epoch,
            last_known_elr,
            ..Exceptional::default()
        });
        Some(state)
    }

    /// Below `min.insync.replicas`, the other complete replicas stay eligible: the leader may have lost
    /// power, which the controller learns only when it registers again.
    fn keep_eligible(&self, kept: &Retained, partition: i32, state: &mut PartitionRegistration) {
        let Some(old) = usize::try_from(partition).ok().and_then(|at| kept.partitions.get(at))
        else {
            return;
        };
        let configured = kept.topic.configs.get("min.insync.replicas");
        let configured = configured.and_then(|value| value.trim().parse().ok());
        // The topic has no configs of its own in the image yet, so this is the cluster's default.
        let min_isr = configured.unwrap_or_else(|| self.min_isr("", state.replicas.len()));
        let is_below = state.isr.len() < min_isr.min(state.replicas.len());
        if !is_below || state.leader.is_none() || !self.image().elr_enabled() {
            return;
        }

        let emptied = self.emptied_replicas((kept.topic.id, partition), old, kept.topic.deleted_ms);
        let is_eligible = |id: &NodeId| {
            state.has_replica(*id)
                && !state.isr.contains(id)
                && !emptied.contains(id)
                && self.image().brokers().get(*id).is_some()
        };
        let elr = old.isr.iter().chain(old.elr()).copied().filter(is_eligible).collect();
        let rest = state.exceptional.as_deref().cloned().unwrap_or_default();
        state.set_exceptional(Exceptional { elr, ..rest });
    }

    /// `broker` has restarted uncleanly, perhaps before it had synced the logs of a deleted topic.
    /// So it does not lead them after an undelete, unless no other replica can.
    pub(in crate::controller) fn distrust_deleted(&mut self, broker: NodeId) {
        let complete = |p: &PartitionRegistration| [&p.isr[..], p.elr()].concat();
        let changes =
            |p: &PartitionRegistration| complete(p).contains(&broker) && complete(p).len() > 1;
        let deleted = self.image().management().deleted().clone();
        for kept in deleted.values().filter(|kept| kept.partitions.iter().any(|p| changes(p))) {
            let mut records = vec![ManagementRecord::DeletedTopic(Arc::clone(&kept.topic)).into()];
            for (partition, old) in (0..).zip(&kept.partitions) {
                let mut state = PartitionRegistration::clone(old);
                if changes(old) {
                    let mut rest = old.exceptional.as_deref().cloned().unwrap_or_default();
                    rest.elr.retain(|id| *id != broker);
                    // Brokers that were removed may never return, so this copy stays eligible.
                    let is_gone = |id: NodeId| self.image().brokers().get(id).is_none();
                    if complete(old).into_iter().filter(|id| *id != broker).all(is_gone) {
                        rest.elr.push(broker);
                    }
                    state.set_exceptional(rest);
                    state.isr = old.isr.iter().copied().filter(|id| *id != broker).collect();
                    state.leader = None;
                }
                let partition = Partition { topic_id: kept.topic.id, partition, state };
                records.push(ManagementRecord::DeletedPartition(partition).into());
            }
            // A topic that does not fit cannot be restored either.
            _ = self.draft.push_group(records);
        }
    }

    pub(in crate::controller) fn purge(&mut self, id: Uuid) -> Result<(), ApiError> {
        self.retained(id)?;
        self.draft.push(ManagementRecord::ForgetDeletedTopic(id).into());
        Ok(())
    }

    pub(in crate::controller) fn purge_expired(&mut self) {
        if self.image().holds_deletion() {
            return;
        }
        let deleted = self.image().management().deleted().clone();
        for kept in deleted.values().filter(|kept| kept.topic.expires_ms <= self.now.wall_ms) {
            self.draft.push(ManagementRecord::ForgetDeletedTopic(kept.topic.id).into());
        }
    }
}
