//! The replicas of topics that are kept for undelete: their logs are trashed when the topic is
//! deleted, opened again when it is restored, and removed when the metadata forgets it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    base::{TopicPartition, Uuid},
    log::{TrashMarks, gate::Reason},
    metadata::{Delta, Image},
    replica::{
        close_driver::close_logs,
        fetcher::plan::Key,
        partition::{Partition, made_durable},
        publish::Published,
        settings::PartitionSettings,
        table::{ReplicaTable, Slot},
    },
};

impl ReplicaTable {
    /// Whether a trashed log of this partition is of use under `image`.
    #[must_use]
    pub fn keeps_trashed(&self, (topic, partition): Key, image: &Image) -> bool {
        let live = image.topics().partition(topic, partition);
        // A decommission does not move the log, so it may be the only intact copy.
        let is_leaving = image.management().decommission(self.node_id).is_some();
        image.management().deleted().contains_key(&topic)
            || live.is_some_and(|p| is_leaving || p.has_replica(self.node_id))
    }

    /// The directory whose trash has the log of `key`.
    #[must_use]
    pub fn trash_dir_of(&self, key: Key) -> Option<usize> {
        self.dirs().iter().position(|dir| dir.log_dir.is_trashed(key))
    }

    /// Trashes the replicas of topics that `delta` deletes but keeps, or restores under another
    /// name.
    pub(in crate::replica) fn trash_deleted(&self, delta: &Delta, published: &mut Published) {
        let (before, after) = (delta.base().topics(), delta.image());
        let leaves = |id: &Uuid| match (before.by_id(*id), after.topics().by_id(*id)) {
            (Some(old), Some(new)) => old.name != new.name,
            (Some(_), None) => after.management().deleted().contains_key(id),
            (None, _) => false,
        };
        let mut by_dir = BTreeMap::<usize, Vec<Arc<Slot>>>::new();
        for slot in delta.changed_topics().filter(leaves).flat_map(|id| self.of_topic(id)) {
            let key = (slot.topic_id, slot.partition);
            // Trashing gives up no records, and a future replica may be their only intact copy.
            self.take_out(key, None, published);
            by_dir.entry(slot.dir()).or_default().push(slot);
        }
        for (dir, slots) in by_dir {
            let (log_dir, now) = (Arc::clone(&self.dirs()[dir].log_dir), self.clock.now());
            self.dirs()[dir].log_dir.run(move || {
                let closed = close_logs(&log_dir, &slots, now);
                let logs = slots.iter().zip(closed).map(|(slot, closed)| {
                    let mut partition = slot.lock();
                    partition.log.detach();
                    let marks = TrashMarks {
                        log_start: partition.log.log_start_offset(),
                        high_watermark: partition.high_watermark(),
                        is_clean: matches!(closed, Some(Ok(Some(_)))),
                        recovery_point: partition.log.recovery_point(),
                        first_dirty: partition.log.first_dirty(),
                    };
                    (slot.id(), slot.topic_id, marks)
                });
                if let Err(e) = log_dir.move_to_trash(&logs.collect::<Vec<_>>()) {
                    tracing::error!(
                        "Failed to set aside the replicas of a deleted topic: {e}. Fix the disk \
                         and restart this broker before you undelete it or reuse its name"
                    );
                }
            });
        }
    }

    /// Adds the replica from the trash in `dir`. Returns `None` if that is stalled.
    pub(in crate::replica) fn restore_from_trash(
        &self,
        id: &TopicPartition,
        topic_id: Uuid,
        dir: usize,
        settings: Arc<PartitionSettings>,
    ) -> Option<()> {
        let (log_dir, now) = (&self.dirs()[dir].log_dir, self.clock.now());
        let (owned, tp, opts) = (Arc::clone(log_dir), id.clone(), Arc::clone(&settings));
        let open = move || {
            let found = owned.restore_from_trash(tp, topic_id, Arc::clone(&opts.log), now)?;
            found
                .map(|(log, mark)| made_durable(log, &opts, now).map(|log| (log, mark)))
                .transpose()
        };
        match log_dir.run(open)? {
            Ok(Some((log, mark))) => {
                let partition = Partition::new(Arc::clone(&self.brokers), log, settings, mark);
                self.add(id, topic_id, dir, partition);
            }
            Ok(None) => {}
            Err(e) => tracing::error!(partition = %id, "Failed to restore the replica: {e}"),
        }
        Some(())
    }

    /// Removes the trashed logs that `image` has no use for.
    pub(in crate::replica) fn purge_trash(&self, image: &Image) {
        for (index, dir) in self.dirs().iter().enumerate() {
            let keys = dir.log_dir.trashed().into_iter().map(|(key, _)| key);
            let is_spare =
                |key: &Key| !self.keeps_trashed(*key, image) || self.by_id(key.0, key.1).is_some();
            let logs: Vec<_> = keys.filter(is_spare).map(|k| (k, self.entropy.uuid())).collect();
            if logs.is_empty() {
                continue;
            }

            // An undelete without this replica ends its move, and it may be assigned back.
            let undeleted = logs.iter().filter_map(|&((topic_id, partition), _)| {
                let topic = image.topics().by_id(topic_id)?;
                let is_gone = self.by_id(topic_id, partition).is_none();
                is_gone.then(|| TopicPartition::new(Arc::clone(&topic.name), partition))
            });
            let undeleted: BTreeSet<_> = undeleted.collect();
            if !undeleted.is_empty() {
                self.drop_from_manifest(index, undeleted);
            }

            let (log_dir, now) = (Arc::clone(&dir.log_dir), self.clock.now().mono);
            let reason = Reason::TopicPurged { metadata_offset: image.position.offset };
            if let Some(Err(e)) =
                dir.log_dir.run(move || log_dir.delete_trashed(&logs, reason, now))
            {
                tracing::error!(dir = %dir.name, "Failed to remove a deleted topic: {e}");
            }
        }
    }
}
