//! From metadata to replicas: what a delta means for this broker. Synchronous but for the logs' files.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    fetcher::plan::Key,
    maintenance_driver::write_recovery_points_in,
    partition::Partition,
    settings::{PartitionSettings, Writers},
    table::{ReplicaTable, Slot},
};
use crate::{
    base::{LeaderEpoch, NodeId, Now, PartitionId, TopicPartition, Uuid},
    log::{Log, gate::Reason},
    metadata::backup::Backups,
    metadata::{Delta, Image, PartitionDiff, PartitionRegistration, reverts::is_abandoned},
};

/// A partition that this broker began or ceased to lead: coordinators live on those.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeadershipChange {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionId,
    /// The epoch it leads under, or of the leader that follows it.
    pub leader_epoch: i32,
    /// Whether it leads.
    pub leads: bool,
}

/// A replica whose fetching is to change.
#[derive(Debug, Clone)]
pub struct Following {
    /// The replica.
    pub slot: Arc<Slot>,
    /// Whom to fetch from; `None`: from nobody, any longer or for now.
    pub leader: Option<NodeId>,
    /// The leader's epoch.
    pub leader_epoch: i32,
}

/// What a delta means outside of the replicas.
#[derive(Debug, Default)]
pub struct Published {
    /// For the coordinators.
    pub leadership_changes: Vec<LeadershipChange>,
    /// For the fetchers.
    pub following: Vec<Following>,
    /// The directories whose checkpoints lack a restored log.
    restored_in: BTreeSet<usize>,
}

impl ReplicaTable {
    /// Brings the replicas in line with `delta`, whose result is `image`: makes new ones, gives and
    /// begins to lead, retires those that went. `settings` gives the settings of a topic.
    pub fn publish(
        &self,
        delta: &Delta,
        image: &Image,
        settings: &mut dyn FnMut(&str) -> Arc<PartitionSettings>,
    ) -> Published {
        self.refresh_brokers(image.brokers());
        self.brokers.set_kept_markers(image.management().kept_markers());
        let admitted = self.incarnation_gate.admit(self.node_id, image.brokers());
        let mut published = Published::default();
        self.throttle_moves(image);
        self.publish_heads(delta, image);
        self.trash_deleted(delta, &mut published);
        // A recovered quorum may have forgotten an assignment.
        let decided = |reason| (!delta.crosses_recovery()).then_some(reason);
        let metadata_offset = image.position.offset;
        let deleted = decided(Reason::TopicDeleted { metadata_offset });
        let reassigned = decided(Reason::Reassigned { metadata_offset });
        let mut moved = BTreeMap::<usize, Vec<Arc<Slot>>>::new();
        let mut renamed_in = BTreeSet::new();
        let take_out = |diff: &PartitionDiff<'_>, reason, published: &mut Published| {
            diff.old.filter(|p| p.has_replica(self.node_id))?;
            self.take_out((diff.topic_id, diff.partition), reason, published)
        };

        // Deleted topics go first: another topic in this delta may need the name, for its directory
        // and for its coordinators.
        for diff in delta.changed_partitions().filter(|diff| diff.new.is_none()) {
            if let Some(slot) = take_out(&diff, deleted, &mut published) {
                renamed_in.insert(slot.dir());
                self.let_go(slot, deleted);
            }
        }
        for diff in delta.changed_partitions() {
            let Some(new) = diff.new else { continue };
            if new.has_replica(self.node_id) {
                self.take_on(&diff, new, settings, &mut published);
            } else if let Some(slot) = take_out(&diff, reassigned, &mut published) {
                moved.entry(slot.dir()).or_default().push(slot);
            }
        }
        for (dir, slots) in moved {
            self.drop_from_manifest(dir, slots.iter().map(|slot| slot.id()).collect());
            slots.into_iter().for_each(|slot| self.let_go(slot, reassigned));
            renamed_in.insert(dir);
        }
        // Once, as later metadata waits for this: a former leader keeps serving until then.
        for log_dir in renamed_in.into_iter().map(|dir| &self.dirs()[dir].log_dir) {
            let owned = Arc::clone(log_dir);
            if let Some(Err(e)) = log_dir.run(move || owned.sync_renames()) {
                tracing::error!("Failed to delete replicas: {e}");
            }
        }
        if admitted {
            self.apply_leadership(image, settings, &mut published);
        }
        for dir in std::mem::take(&mut published.restored_in) {
            if !self.dirs()[dir].log_dir.is_stalled() {
                write_recovery_points_in(self, dir);
            }
        }
        if delta.management_changed() {
            self.follow_directory_moves(delta);
        }
        if delta.management_changed() || delta.created_topics().next().is_some() {
            self.purge_trash(image);
        }
        published
    }

    /// Leads what `image` says that this broker leads, now that it may.
    fn apply_leadership(
        &self,
        image: &Image,
        settings: &mut dyn FnMut(&str) -> Arc<PartitionSettings>,
        published: &mut Published,
    ) {
        let all = Delta::between(&Image::default(), image);
        for diff in all.changed_partitions() {
            let leads = diff.new.filter(|p| p.leader == Some(self.node_id));
            let slot = self.by_id(diff.topic_id, diff.partition);
            if let (Some(new), Some(slot)) = (leads, slot)
                && !slot.try_lock().is_ok_and(|partition| partition.leads())
            {
                self.take_on(&diff, new, settings, published);
            }
        }
    }

    /// Catches up on what was skipped while the directory `dir` was stalled. `all` is the whole
    /// current image as a delta. Every partition that is led there is reported as newly led.
    pub fn dir_recovered(
        &self,
        dir: usize,
        all: &Delta,
        settings: &mut dyn FnMut(&str) -> Arc<PartitionSettings>,
    ) -> Published {
        let (mut published, now) = (Published::default(), self.clock.now());
        for diff in all.changed_partitions() {
            let postponed = self.postponed.lock().contains_key(&(diff.topic_id, diff.partition));
            if let Some(new) = diff.new.filter(|_| postponed) {
                self.take_on(&diff, new, settings, &mut published);
            }
        }
        for slot in self.all().iter().filter(|s| s.dir() == dir || s.target() == dir) {
            let Ok(mut partition) = slot.try_lock() else { continue };
            partition.advance(now.mono);
            if partition.leads() {
                published.leadership_changes.push(LeadershipChange {
                    topic: Arc::clone(&slot.topic),
                    partition: slot.partition,
                    leader_epoch: partition.leader_epoch(),
                    leads: true,
                });
            }
            let flush = self.look_after(slot, &mut partition, now);
            drop(partition);
            if flush {
                self.flush_isolated(slot);
            }
        }
        published
    }

    fn take_on(
        &self,
        diff: &PartitionDiff<'_>,
        new: &PartitionRegistration,
        settings: &mut dyn FnMut(&str) -> Arc<PartitionSettings>,
        published: &mut Published,
    ) {
        self.drop_if_rebuilt((diff.topic_id, diff.partition), new, published);
        self.note_adding((diff.topic_id, diff.partition), new);
        if self.by_id(diff.topic_id, diff.partition).is_none() {
            let id = TopicPartition::new(Arc::clone(diff.topic), diff.partition);
            let assigned_dir = new.directory(self.node_id).unwrap_or_default();
            let is_new = diff.old.is_none_or(|old| !old.has_replica(self.node_id));
            let key = (diff.topic_id, diff.partition);
            let is_new = self.postponed.lock().remove(&key).unwrap_or(is_new);
            let preferred = self.moves.take_preferred(&id);
            let trash_dir = self.trash_dir_of(key);
            published.restored_in.extend(trash_dir);
            match trash_dir.or_else(|| self.dir_for(assigned_dir, is_new, preferred)) {
                Some(dir) => {
                    if self.make(&id, diff.topic_id, dir, settings(diff.topic)).is_none() {
                        self.postponed.lock().insert(key, is_new);
                    }
                }
                None => tracing::error!(
                    partition = %id,
                    "Not creating the replica: its log may be in an offline log directory"
                ),
            }
        }
        let Some(slot) = self.by_id(diff.topic_id, diff.partition) else { return };
        let leads = new.leader == Some(self.node_id) && self.incarnation_gate.may_lead();
        let (now, mut registration) = (self.clock.now(), new.clone());
        // If this broker may not lead yet, nobody does until then.
        registration.leader.take_if(|leader| *leader == self.node_id && !leads);
        registration.leader.take_if(|_| is_abandoned(new, self.node_id));
        // Records that it fetched before the controller knows its new directory would pass for
        // those of the old one after a restart, and with them its empty replicas (`misplaced`).
        let is_gone = |dir: Uuid| !dir.is_reserved() && self.dirs().iter().all(|own| own.id != dir);
        registration.leader.take_if(|_| !leads && new.directory(self.node_id).is_some_and(is_gone));
        let source = registration.leader.filter(|leader| *leader != self.node_id);
        let key = (diff.topic_id, diff.partition);
        let head = self.tiered.tiers.load().heads().get(&key).cloned();
        let (tier, has_head) =
            (head.as_ref().and_then(|_| self.tiered.tier.get()).cloned(), head.is_some());
        let load = Backups::of(&self.tiered.tiers.load()).loads().get(&key).cloned();
        let is_copying = |n: &NodeId| new.adding().contains(n) && !new.isr.contains(n);
        let is_sole_replica = new.replicas.iter().all(|n| *n == self.node_id || is_copying(n));
        let applied = slot.update(move |partition| {
            partition.log.set_sole_replica(is_sole_replica);
            partition.set_head(tier.as_ref(), head);
            partition.set_load(load);
            let led = partition.leads();
            let news = led != leads || partition.leader_epoch() != registration.leader_epoch;
            let mut anew = led != leads;
            match leads {
                true => partition.lead(&registration, now),
                false => anew |= partition.follow(&registration),
            }
            (led, news, anew)
        });
        // Fetchers and coordinators tolerate a change that turns out to be none.
        let (led, news, anew) = applied.unwrap_or((true, true, true));
        if leads && slot.try_lock().is_ok_and(|mut p| self.look_after(&slot, &mut p, now)) {
            self.flush_isolated(&slot);
        }
        if leads && has_head {
            self.tiered.hurry(key);
        }
        if anew {
            published.following.push(Following {
                slot: Arc::clone(&slot),
                leader: source,
                leader_epoch: new.leader_epoch,
            });
        }
        if news && (led || leads) {
            published.leadership_changes.push(LeadershipChange {
                topic: Arc::clone(diff.topic),
                partition: diff.partition,
                leader_epoch: new.leader_epoch,
                leads,
            });
        }
    }

    /// A leader's first steps: its followers may lag from the start, an election may have to be
    /// confirmed, and in the durable mode what it has must get to the disk before it counts:
    /// returns whether a flush is due.
    pub(super) fn look_after(&self, slot: &Arc<Slot>, partition: &mut Partition, now: Now) -> bool {
        if partition.begins_to_lag(now) {
            self.isr.watch(slot);
        }
        if partition.wants_proposal(now) {
            self.isr.propose(slot);
        }
        partition.flush_due(now)
    }

    /// Returns `None` if the directory is stalled.
    fn make(
        &self,
        id: &TopicPartition,
        topic_id: Uuid,
        dir: usize,
        settings: Arc<PartitionSettings>,
    ) -> Option<()> {
        if !self.make_way(id, topic_id, dir, settings.writers)? {
            return Some(());
        }
        if self.dirs()[dir].log_dir.is_trashed((topic_id, id.partition)) {
            return self.restore_from_trash(id, topic_id, dir, settings);
        }
        let log_dir = Arc::clone(&self.dirs()[dir].log_dir);
        let config = Arc::clone(&settings.log);
        let log = Log::create(log_dir, id.clone(), Some(topic_id), config, self.clock.now());
        self.add(id, topic_id, dir, Partition::new(Arc::clone(&self.brokers), log, settings, 0));
        Some(())
    }

    /// Whether a new log may take its place. What another topic of the same name left there is set
    /// aside; a log of this very topic is there because it could not be opened, and must not give
    /// way to an empty one. Only a mirror creates a deleted topic again with the same id.
    fn make_way(
        &self,
        id: &TopicPartition,
        topic_id: Uuid,
        dir: usize,
        writers: Writers,
    ) -> Option<bool> {
        let log_dir = &self.dirs()[dir].log_dir;
        if log_dir.is_stalled() {
            return None;
        }
        let there = log_dir.fs().stat(&log_dir.path().join(id.to_string()));
        if !matches!(there, Ok(Some(_))) {
            return Some(true);
        }
        let is_old_copy = writers == Writers::Source && log_dir.is_stray(id);
        if !is_old_copy && log_dir.topic_id(id).is_ok_and(|on_disk| on_disk == Some(topic_id)) {
            tracing::error!(
                partition = %id,
                "Not recreating the replica: its log exists but failed to open"
            );
            return Some(false);
        }
        tracing::warn!(
            partition = %id,
            "Renaming the directory to *-stray: a new topic has the same name"
        );
        let (dir, id, unique) = (Arc::clone(log_dir), id.clone(), self.entropy.uuid());
        log_dir.run(move || dir.keep_as_stray(&id, unique).is_ok())
    }

    /// Takes a replica out of service. Its files stay where they are. A future replica is deleted
    /// if a committed decision gives the replica up, and is otherwise kept as a stray.
    pub(super) fn take_out(
        &self,
        key: Key,
        decision: Option<Reason>,
        published: &mut Published,
    ) -> Option<Arc<Slot>> {
        self.postponed.lock().remove(&key);
        self.moves.adding.end(key);
        // First, as a read-back would find no replica, or a new and empty one.
        let slot = self.by_id(key.0, key.1)?;
        if let Ok(mut partition) = slot.try_lock() {
            self.give_up(&slot, &mut partition, self.clock.now());
        }
        self.end_cancelled(key, decision);

        let slot = self.remove(key.0, key.1)?;
        published.following.push(Following {
            slot: Arc::clone(&slot),
            leader: None,
            leader_epoch: i32::MAX,
        });
        let led = slot.update(|partition| {
            let led = partition.leads().then(|| partition.leader_epoch());
            partition.resign(i32::MAX);
            led
        });
        if let Some(leader_epoch) = led.unwrap_or(Some(i32::MAX)) {
            published.leadership_changes.push(LeadershipChange {
                topic: Arc::clone(&slot.topic),
                partition: slot.partition,
                leader_epoch,
                leads: false,
            });
        }

        // A request may have begun another move meanwhile.
        if let Ok(mut partition) = slot.try_lock() {
            self.give_up(&slot, &mut partition, self.clock.now());
        }
        Some(slot)
    }

    /// Deletes the log of a replica that was taken out. Without a `reason` it is kept as a stray.
    fn let_go(&self, slot: Arc<Slot>, reason: Option<Reason>) {
        let (now, unique) = (self.clock.now(), self.entropy.uuid());
        Arc::clone(&slot).run(move || {
            let mut partition = slot.lock();
            partition.log.detach();
            if slot.has_successor_in(slot.log_dir()) {
                return;
            }
            let due = now.mono.after_ms(partition.log.config().file_delete_delay_ms);
            let done = match reason {
                Some(reason) => slot.log_dir().delete_log_unsynced(&slot.id(), reason, unique, due),
                None => slot.log_dir().keep_as_stray(&slot.id(), unique),
            };
            if let Err(e) = done {
                tracing::error!(partition = %slot.id(), "Failed to delete the replica: {e}");
            }
        });
    }

    /// Gives changed settings to the replicas of `topic`.
    pub fn configure(&self, topic: Uuid, settings: &Arc<PartitionSettings>) {
        for slot in self.of_topic(topic) {
            let settings = Arc::clone(settings);
            let after = settings.writers;
            // The end of a copy begins a leader epoch, which writes.
            let ends_copy =
                |p: &Partition| ![Writers::Clients, after].contains(&p.settings().writers);
            // Records from before the change must not wait for the next tick.
            let is_durable = settings.durable();
            let begins_sync = |p: &Partition| is_durable && !p.settings().durable();
            let configure = move |partition: &mut Partition| {
                // A future replica's disk may be stalled. It gets the settings with its next step.
                let future = partition.future.take();
                partition.configure(settings);
                partition.future = future;
            };
            if slot.try_lock().is_ok_and(|p| !ends_copy(&p) && !begins_sync(&p))
                && !slot.is_stalled()
            {
                slot.update(configure);
            } else {
                self.write_isolated(&slot, configure);
            }
        }
    }

    /// Has the leaders here of topics that are copies follow those at the source, `leaders`, and gives
    /// what changed, for the fetchers.
    pub fn mirror(&self, leaders: &BTreeMap<Key, (NodeId, LeaderEpoch)>) -> Vec<Following> {
        let follow = |slot: Arc<Slot>| {
            let source = leaders.get(&(slot.topic_id, slot.partition)).copied();
            let mirrored = slot
                .update(move |partition| (partition.mirror(source), partition.fetch_source(true)));
            let (anew, leader) =
                mirrored.unwrap_or_else(|| (true, source.map(|(leader, _)| leader)));
            let leader_epoch = source.map_or(-1, |(_, epoch)| epoch);
            anew.then_some(Following { slot, leader, leader_epoch })
        };
        self.all().into_iter().filter_map(follow).collect()
    }

    /// Makes a change that may append, without hanging on the disk.
    fn write_isolated(
        &self,
        slot: &Arc<Slot>,
        write: impl FnOnce(&mut Partition) + Send + 'static,
    ) {
        let (now, owned) = (self.clock.now(), Arc::clone(slot));
        slot.run(move || write(&mut owned.lock()));
        let Ok(mut partition) = slot.try_lock() else { return };
        let (lags, flush) = (partition.begins_to_lag(now), partition.flush_due(now));
        drop(partition);
        if lags {
            self.isr.watch(slot);
        }
        if flush {
            self.flush_isolated(slot);
        }
    }
}
