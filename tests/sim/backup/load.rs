//! The applications: one with transactions, one that commits its offset after its output, which
//! it writes with `acks=all` or `acks=1`, and two that only write.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use tokio::{task::JoinSet, time::sleep};
use vltava_app::{
    base::{Offset, ports::Clock as _},
    log::Origin,
    metadata::tiers::Key,
    record::{Scratch, Validated},
    replica::partition::backup::acknowledge,
    testing::batches::Batch,
};

use super::cluster::{COMPACTED, Cluster, FORKING, PLAIN, TIERED, TRANSACTIONS};
use crate::records;

/// The group whose offset is the end of its output in [`PLAIN`].
pub const AT_LEAST_ONCE: &str = "at-least-once";
/// The group whose offset is the number of its last transaction.
pub const EXACTLY_ONCE: &str = "exactly-once";
const PRODUCER: i64 = 1;

/// What the applications of all clusters share.
#[derive(Default)]
pub struct Load {
    values: AtomicU64,
    /// The number of each committed transaction, which is the value of both its records.
    pub committed: Mutex<Vec<u64>>,
}

fn marker(commits: bool) -> Bytes {
    Batch::marker(PRODUCER, 0, commits, 1_700_000_000_000).bytes().into()
}

async fn pause(cluster: &Cluster, ms: usize) {
    sleep(Duration::from_millis(1 + cluster.below(ms) as u64)).await;
}

/// Writes what `make` builds of the producer's next sequence. Returns the offset after it, if it is
/// known to be committed.
async fn write(cluster: &Cluster, key: Key, make: impl FnOnce(i32) -> Bytes) -> Option<Offset> {
    pause(cluster, 10).await;
    let (slot, now) = (cluster.leader(key)?, cluster.time.now());
    let (epoch, end) = {
        let mut partition = slot.lock();
        let own = partition.log.producers(now).unwrap().find(|(id, _)| *id == PRODUCER);
        let batch = make(own.map_or(0, |(_, entry)| entry.last_sequence() + 1));
        let epoch = partition.leader_epoch();
        match Validated::built(batch.clone()).ok().filter(|_| batch[22] & 0x20 != 0) {
            Some(marker) => {
                let origin = Origin::Marker { transaction_version: 1 };
                partition.append_own(&marker, epoch, origin, now).ok().map(drop)?;
            }
            None => partition
                .produce(&batch, None, false, 11, now, &mut Scratch::default())
                .ok()
                .map(drop)?,
        }
        (epoch, partition.log.log_end_offset())
    };

    loop {
        pause(cluster, 10).await;
        cluster.replicate(key);
        let slot = cluster.leader(key).filter(|slot| slot.lock().leader_epoch() == epoch)?;
        if slot.lock().high_watermark() >= end {
            return Some(end);
        }
    }
}

/// Writes to [`PLAIN`] with `acks=1` while its followers lag, and returns the offset after `batch`.
/// No fault loses it: they strike only when all is replicated.
fn write_to_leader(cluster: &Cluster, batch: &Bytes) -> Option<Offset> {
    let slot = cluster.leader(PLAIN)?;
    let now = cluster.time.now();
    *cluster.lags_until.lock().unwrap() = now.mono.after_ms(cluster.below(400) as i64);

    let mut partition = slot.lock();
    partition.produce(batch, None, false, 11, now, &mut Scratch::default()).ok()?;
    acknowledge(&mut partition, now.mono).then(|| partition.log.log_end_offset())
}

impl Load {
    fn value(&self) -> u64 {
        self.values.fetch_add(4, Relaxed) + 1
    }

    /// One record for the leader, without waiting.
    pub fn append(&self, cluster: &Cluster, key: Key) {
        let batch = records::keyed_batch(self.value(), &[(cluster.below(12), false)], -1, -1, -1);
        let slot = cluster.leader(key).unwrap();
        _ = slot.lock().produce(
            &batch,
            None,
            false,
            11,
            cluster.time.now(),
            &mut Scratch::default(),
        );
    }

    async fn transact(&self, cluster: &Cluster) {
        let value = self.value();
        let mut commits = cluster.below(5) > 0;
        for key in [PLAIN, TIERED] {
            let batch = |sequence| records::txn_batch(value, 1, PRODUCER, 0, sequence);
            commits &= write(cluster, key, batch).await.is_some();
        }

        while commits && cluster.committing.lock().unwrap().is_none() {
            let coordinator = cluster.broker(cluster.state(TRANSACTIONS).unwrap().leader.unwrap());
            let now = cluster.time.now().mono;
            if cluster.leader(TRANSACTIONS).is_some()
                && coordinator.gate.lock().unwrap().pass(now).is_ok()
            {
                *cluster.committing.lock().unwrap() = Some(now);
                self.committed.lock().unwrap().push(value);
            } else {
                pause(cluster, 10).await;
            }
        }
        for key in [PLAIN, TIERED] {
            pause(cluster, if cluster.below(20) == 0 { 1500 } else { 60 }).await;
            while write(cluster, key, |_| marker(commits)).await.is_none() {}
        }
        if commits {
            cluster.offsets.lock().unwrap().insert(EXACTLY_ONCE.into(), value as Offset);
            *cluster.committing.lock().unwrap() = None;
        }
    }

    async fn act(&self, cluster: &Cluster, application: usize) {
        let (value, count) = (self.value(), 1 + cluster.below(3));
        let plain = |_: i32| records::batch(value, count, -1, -1, -1);
        match application {
            0 => self.transact(cluster).await,
            1 => {
                let end = match cluster.below(8) {
                    0 => write_to_leader(cluster, &plain(0)),
                    _ => write(cluster, PLAIN, plain).await,
                };
                if let Some(end) = end {
                    cluster.offsets.lock().unwrap().insert(AT_LEAST_ONCE.into(), end);
                }
            }
            2 => _ = write(cluster, FORKING, plain).await,
            _ => {
                let keys: Vec<_> =
                    (0..count).map(|_| (cluster.below(12), cluster.below(3) == 0)).collect();
                write(cluster, COMPACTED, |_| records::keyed_batch(value, &keys, -1, -1, -1)).await;
            }
        }
    }

    /// Runs until the tasks are dropped.
    pub fn start(self: &Arc<Self>, cluster: &Arc<Cluster>) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for application in 0..4 {
            let (load, cluster) = (self.clone(), cluster.clone());
            tasks.spawn(async move {
                // As a coordinator does for a new producer.
                for key in [PLAIN, TIERED].into_iter().filter(|_| application == 0) {
                    while write(&cluster, key, |_| marker(false)).await.is_none() {}
                }
                loop {
                    load.act(&cluster, application).await;
                    pause(&cluster, 300).await;
                }
            });
        }
        tasks
    }
}
