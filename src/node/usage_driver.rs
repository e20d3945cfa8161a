//! Tells the active controller how large this broker's replicas are and how full its disks: the
//! input of the balancer, and the signal to purge deleted topics early.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use crate::{
    base::{Mono, Offset, PartitionId, Uuid},
    pb::controller::{self as pb, submit_request::Command},
    replica::table::{Dir, ReplicaTable},
    server::Broker,
};

/// How soon a new controller gets a report.
const POLL: Duration = Duration::from_millis(250);
/// Between two reports, plus [`PER_REPLICA`] for each replica in them.
const INTERVAL: Duration = Duration::from_secs(1);
const PER_REPLICA: Duration = Duration::from_micros(500);
const TIMEOUT: Duration = Duration::from_secs(5);
/// Replicas in one report, which keeps it below the controller's message size limit.
const REPLICAS_MAX: usize = 200_000;
/// Free space is rounded down to this part of the disk, or any write would cause a report.
const SPACE_STEPS: u64 = 1000;

/// A replica at the last report.
#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Mono,
    high_watermark: Offset,
    bytes: u64,
    rate: u64,
}

type Samples = BTreeMap<(Uuid, PartitionId), Sample>;

fn id_bytes(id: Uuid) -> Bytes {
    Bytes::copy_from_slice(&id.0)
}

fn dir_usage(dir: &Dir, now: Mono) -> Option<pb::DirUsage> {
    let log_dir = &dir.log_dir;
    let space = log_dir.fs().space(log_dir.path()).ok()?;
    let step = (space.total / SPACE_STEPS).max(1);
    let mut deleted = BTreeMap::<Uuid, u64>::new();
    for ((topic, _), bytes) in log_dir.shelved() {
        *deleted.entry(topic).or_default() += bytes;
    }
    // An unknown topic keeps the controller from purging more while space is being freed.
    deleted.extend(log_dir.is_freeing(now).then_some((Uuid::ZERO, 1)));
    let topic = |(id, bytes)| pb::TopicBytes { topic_id: id_bytes(id), bytes };
    Some(pb::DirUsage {
        id: id_bytes(dir.id),
        path: dir.name.clone(),
        total_bytes: space.total,
        free_bytes: if log_dir.is_full() { 0 } else { space.usable / step * step },
        deleted: deleted.into_iter().map(topic).collect(),
    })
}

/// May wait for the disks.
fn measure(table: &ReplicaTable, before: &Samples) -> (pb::ReportUsage, Samples) {
    let (now, mut samples) = (table.clock.now(), Samples::new());
    let usable = |dir: &&Dir| !dir.log_dir.is_stalled() && dir.log_dir.offline_reason().is_none();
    let dirs = table.dirs().iter().filter(usable).filter_map(|dir| dir_usage(dir, now.mono));
    let mut report = pb::ReportUsage { dirs: dirs.collect(), ..Default::default() };
    for slot in table.stored().iter().take(REPLICAS_MAX) {
        let Some(log) = slot.try_standing(now) else { continue };
        let (key, high_watermark, bytes) =
            ((slot.topic_id, slot.partition), log.high_watermark, log.bytes);
        let rate = before.get(&key).map_or(0, |old| {
            // Retention hides growth in bytes, and compaction hides the size of records.
            let record = bytes / high_watermark.abs_diff(log.log_start).max(1);
            let records = high_watermark.saturating_sub(old.high_watermark).max(0).unsigned_abs();
            let grown = records.saturating_mul(record).max(bytes.saturating_sub(old.bytes));
            let seconds = now.mono.since(old.at).max(POLL).as_secs_f64();
            old.rate.midpoint((grown as f64 / seconds) as u64)
        });
        samples.insert(key, Sample { at: now.mono, high_watermark, bytes, rate });
        let copy = slot.usage().into_iter().find(|usage| usage.is_copy);
        report.replicas.push(pb::ReplicaUsage {
            topic_id: id_bytes(slot.topic_id),
            partition: slot.partition,
            bytes,
            bytes_per_second: rate,
            copied_bytes: copy.map_or(0, |copy| copy.bytes),
        });
    }
    (report, samples)
}

/// Reports until the task is dropped.
pub(super) async fn run(broker: Arc<Broker>) {
    let (mut samples, mut due) = (Arc::new(Samples::new()), Instant::now());
    // The quorum epoch and the report that the controller has.
    let mut sent = (-1, pb::ReportUsage::default());
    let epoch = broker.lifecycle.watch_epoch();
    loop {
        sleep(POLL).await;
        let (leadership, broker_epoch) =
            (*broker.controller.source().leadership().borrow(), *epoch.borrow());
        let is_known = (leadership.epoch, broker_epoch) == (sent.0, sent.1.broker_epoch);
        let is_heard = leadership.leader.is_some() && broker.controller.carrier().is_none();
        if !is_heard || broker_epoch < 0 || (is_known && Instant::now() < due) {
            continue;
        }
        let (table, before) = (Arc::clone(&broker.replicas), Arc::clone(&samples));
        let measured = tokio::task::spawn_blocking(move || measure(&table, &before)).await;
        let Ok((report, after)) = measured else { return };
        due = Instant::now() + INTERVAL + PER_REPLICA * after.len() as u32;
        samples = Arc::new(after);
        let report = pb::ReportUsage { broker_id: broker.node_id.0, broker_epoch, ..report };
        // A full disk is reported again and again: each report purges one deleted topic.
        let is_urgent =
            |d: &pb::DirUsage| d.free_bytes <= d.total_bytes / 10 && !d.deleted.is_empty();
        if is_known && report == sent.1 && !report.dirs.iter().any(is_urgent) {
            continue;
        }
        match broker.controller.submit(Command::ReportUsage(report.clone()), TIMEOUT).await {
            Ok(reply) if reply.error == 0 => sent = (leadership.epoch, report),
            // An older controller rejects it. The next one is asked again.
            other => {
                tracing::debug!("The controller did not take the usage report: {other:?}");
                sleep(TIMEOUT).await;
            }
        }
    }
}
