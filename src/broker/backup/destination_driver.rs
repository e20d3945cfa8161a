//! What a broker reports as the destination of a restore: its defaults and free space beforehand,
//! and its progress and pauses meanwhile.
//!
//! Progress is measured from the replicas. A count of downloaded bytes would grow with every retry,
//! and start again with every process.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use tokio::time::sleep;

use super::{Service, names, restore};
use crate::{
    base::NodeId,
    metadata::{
        backup::{Backups, Restore, Stage},
        tiers::Key,
    },
    net::bucket::StoreError,
    pb::backup::{Destination, Empty, Status, request::Step, response::Kind},
    replica::{
        partition::restore::{LowSpace, available_bytes},
        table::ReplicaTable,
    },
};

const MEASURE_EVERY: Duration = Duration::from_millis(500);

/// This broker's part in the restore that is under way.
#[derive(Debug, Clone, Default)]
pub(super) struct Measured {
    /// Of the partitions that it leads.
    copied_bytes: u64,
    /// One of its replicas that waits for disk space.
    pause: Option<(Key, LowSpace)>,
}

/// A replica whose load has not ended.
struct Loading {
    key: Key,
    /// What the restore copies for it; 0 on a follower.
    total_bytes: u64,
    /// What the restore has uploaded of that.
    remote_bytes: u64,
}

/// May wait for the disks.
fn measure_replicas(table: &ReplicaTable, replicas: &[Loading], done_bytes: u64) -> Measured {
    let mut measured = Measured { copied_bytes: done_bytes, pause: None };
    for replica in replicas {
        let found = table.with_partition(replica.key, |p, _| (p.log.size(), p.restore_pause()));
        let (local_bytes, pause) = found.unwrap_or_default();
        measured.copied_bytes += replica.total_bytes.min(replica.remote_bytes + local_bytes);
        if let Some(why) = pause {
            measured.pause = Some((replica.key, why));
        }
    }
    measured
}

/// What a restore may take of each file system. May wait for the disks.
fn available_space(table: &ReplicaTable) -> Vec<u64> {
    let mut by_device = BTreeMap::new();
    for (at, dir) in table.dirs().iter().map(|dir| &dir.log_dir).enumerate() {
        if !dir.is_stalled()
            && dir.offline_reason().is_none()
            && let Ok(space) = dir.fs().space(dir.path())
        {
            let available = available_bytes(space, space.usable);
            // A directory on an unknown device counts as a file system of its own.
            by_device.insert(dir.fs().device(dir.path()).ok_or(at), available);
        }
    }
    by_device.into_values().collect()
}

impl Service {
    pub(super) async fn describe_destination(&self) -> Destination {
        let table = Arc::clone(&self.table);
        let available_bytes = self.tier.offload(move || available_space(&table)).await;
        let is_paused = self.memory.lock().restoring.measured.pause.is_some();

        Destination {
            retention: self.host.retention(),
            allows_everyone: self.host.allows_everyone(),
            is_read_only: self.tier.is_read_only(),
            available_bytes,
            is_paused,
        }
    }

    /// Adds the progress to `status`, and a pause with its cause.
    pub(super) fn describe_progress(&self, status: &mut Status) {
        let measured = self.memory.lock().restoring.measured.clone();
        status.loaded_bytes = measured.copied_bytes;

        if let Some((key, why)) = measured.pause.filter(|_| status.loading > 0) {
            let partition = self.name_of(key);
            let broker = self.table.node_id;
            let line = format!("the restore of {partition} is paused on broker {broker}: {why}");
            status.problems.push(line.clone());
            status.restore_problem = line;
        }
    }

    /// Whether a follower of any of `keys` is out of sync, and waits for disk space. One that is
    /// down or does not respond holds nothing up.
    pub(super) async fn has_paused_follower(self: &Arc<Self>, keys: &[Key]) -> bool {
        let image = self.host.image();
        let lags = |id: &NodeId| {
            let mut states = keys.iter().filter_map(|key| image.topics().partition(key.0, key.1));
            states.any(|state| state.replicas.contains(id) && !state.isr.contains(id))
        };
        let lagging: Vec<_> = image.brokers().alive().map(|b| b.id).filter(lags).collect();

        let send = |broker| self.call(broker, 0, Step::DescribeDestination(Empty {}));
        let responses = join_all(lagging.into_iter().map(send)).await;
        responses.iter().any(|r| matches!(r, Ok(Kind::Destination(found)) if found.is_paused))
    }

    async fn measure_restore(&self, restore: &Restore) -> Result<Measured, StoreError> {
        let image = self.host.image();
        let transferred = self.memory.lock().restoring.transferred.clone();
        let mut replicas = Vec::new();
        let mut done_bytes = 0;

        for selection in &restore.topics {
            let Some(topic) = &selection.topic else { continue };
            let point = self.source(selection.source).await?;
            let is_copy = restore::is_copy(selection);

            for entry in point.partitions_of(names::uuid(&selection.source_id)) {
                let key = names::key(&topic.id, entry.index);
                let leader = image.topics().partition(key.0, key.1).and_then(|p| p.leader);
                let leads = leader == Some(self.table.node_id);
                let total_bytes = if leads { restore::copied_bytes(entry, is_copy) } else { 0 };
                if !Backups::of(image.tiers()).loads().contains_key(&key) {
                    done_bytes += total_bytes;
                    continue;
                }

                let is_new = !restore::keeps_segments(entry, is_copy);
                let head = image.tiers().heads().get(&key).filter(|_| is_new);
                let committed = head.map_or(0, |head| head.summary().bytes);
                let remote_bytes = transferred.get(&key).copied().unwrap_or(committed);
                replicas.push(Loading { key, total_bytes, remote_bytes });
            }
        }

        let table = Arc::clone(&self.table);
        Ok(self.tier.offload(move || measure_replicas(&table, &replicas, done_bytes)).await)
    }

    /// Keeps the measurement current, until the task is dropped.
    pub(super) async fn measure_restores(&self) {
        loop {
            sleep(MEASURE_EVERY).await;
            let restore = Backups::of(self.host.image().tiers()).restore().cloned();
            let Some(restore) = restore.filter(|r| r.stage() == Stage::Loading) else { continue };

            // The loads report a point that cannot be read.
            if let Ok(measured) = self.measure_restore(&restore).await {
                self.restoring(restore.id, |restoring| restoring.measured = measured);
            }
        }
    }
}
