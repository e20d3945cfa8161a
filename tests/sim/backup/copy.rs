//! Two topics are restored into the running cluster under other names, with a bad bucket, changing
//! leaders, and a broker that is short of disk space.

use std::time::Duration;

use tokio::time::sleep;
use vltava_app::{
    backup::{
        point::{self, Point},
        restore::COPIED_PRODUCER_BIT,
    },
    base::{NodeId, Uuid},
    metadata::{
        backup::{Backups, Restore},
        tiers::{Head, Key},
    },
    pb::{
        backup::{Partition, Selection, change},
        tier::Topic,
    },
};

use super::{
    STEP_MS, World,
    cluster::{Cluster, PLAIN, TIERED},
    oracle::{self, Records, frozen},
    settle, submit,
};
use crate::tiered::cluster::NODES;

pub const TIERED_COPY: Key = (Uuid([14; 16]), 0);
const PLAIN_COPY: Key = (Uuid([13; 16]), 0);

fn selection(point: &Point, original: Key, copy: Key, name: &str) -> Selection {
    let topic = point.topics().iter().find(|topic| topic.id[..] == original.0.0).unwrap();
    let renamed = Topic { name: name.to_owned(), id: copy.0.0.to_vec().into(), ..topic.clone() };
    Selection { topic: Some(renamed), source: Some(point.source()), source_id: topic.id.clone() }
}

fn expected(cluster: &Cluster, point: &Point, original: Key) -> Records {
    let mut records = oracle::load(&frozen(cluster), point, original);
    for record in records.values_mut() {
        // That leaves -1 as it is.
        record.producer |= COPIED_PRODUCER_BIT;
    }
    records
}

/// What tiered storage has of the copy. `point` only lends its form.
fn remote_records(cluster: &Cluster, point: &Point) -> Records {
    let head = Head::clone(cluster.image().tiers().heads().get(&TIERED_COPY).unwrap());
    let topic_id = TIERED_COPY.0.0.to_vec().into();
    let entry = Partition { topic_id, start: head.start, head: Some(head), ..Partition::default() };

    let mut point = point.clone();
    point.body.partitions = vec![entry];
    oracle::load(&frozen(cluster), &point, TIERED_COPY)
}

/// Whether broker `id` stores any of `records` for the partition `key`.
fn stores(cluster: &Cluster, id: NodeId, key: Key, records: &Records) -> bool {
    let Some(slot) = cluster.broker(id).table.by_id(key.0, key.1) else { return false };
    let partition = slot.lock();
    let local = partition.log.log_start_offset()..partition.log.log_end_offset();
    records.keys().any(|offset| local.contains(offset))
}

impl World {
    fn change_leader(&mut self, key: Key) {
        let Some(state) = self.cluster.state(key) else { return };
        let next = state.isr[self.rng.below(state.isr.len())];
        self.deafen(state.leader.unwrap());
        self.cluster.change(key, Some(next), state.isr.to_vec(), None);
    }

    pub(super) async fn restore_copies(&mut self) {
        let cluster = self.cluster.clone();
        let point = self.oracle.points.last_key_value().unwrap().1.0.clone();
        let plain = expected(&cluster, &point, PLAIN);
        let tiered = expected(&cluster, &point, TIERED);

        // Of 1 TiB, so that writes still succeed.
        let short = NODES[self.rng.below(3)];
        cluster.broker(short).fs.set_room(Some(900 << 20));
        let topics = vec![
            selection(&point, PLAIN, PLAIN_COPY, "a-copy"),
            selection(&point, TIERED, TIERED_COPY, "t-copy"),
        ];
        let restore = Restore { id: 8, source: Some(point.source()), topics, ..Restore::default() };
        submit(&cluster, change::Kind::Begin(restore));

        for step in 0..200 {
            cluster.store.set_stormy(step % 40 >= 20);
            sleep(Duration::from_millis(STEP_MS)).await;
            settle(&cluster);
            if self.rng.one_in(10) {
                let key = [PLAIN_COPY, TIERED_COPY][self.rng.below(2)];
                self.change_leader(key);
            }

            assert!(!stores(&cluster, short, PLAIN_COPY, &plain), "broker {short} lacks the space");
            for id in NODES {
                assert!(
                    !stores(&cluster, id, TIERED_COPY, &tiered),
                    "broker {id} has tiered records"
                );
            }
        }

        cluster.store.set_stormy(false);
        cluster.broker(short).fs.free_disk();
        let end = |key| point::end(point.partition(key).unwrap());
        let is_open = |copy, original| {
            cluster.leader(copy).is_some_and(|slot| slot.lock().high_watermark() >= end(original))
        };
        let deadline_ms = cluster.time.ms() + 180_000;
        while Backups::of(cluster.image().tiers()).restore().is_some()
            || !is_open(PLAIN_COPY, PLAIN)
            || !is_open(TIERED_COPY, TIERED)
        {
            assert!(cluster.time.ms() < deadline_ms, "no copies by {deadline_ms} ms");
            sleep(Duration::from_millis(STEP_MS)).await;
            settle(&cluster);
        }

        // Markers of the transactions that were open follow the end.
        let mut local = oracle::read(&cluster, &cluster.leader(PLAIN_COPY).unwrap(), 0);
        local.split_off(&end(PLAIN));
        assert_eq!(local, plain);
        let mut remote = remote_records(&cluster, &point);
        remote.split_off(&end(TIERED));
        assert_eq!(remote, tiered);
    }
}
