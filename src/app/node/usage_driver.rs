//! Reports this broker's replica sizes and disk usage to the active controller: the
//! input of the balancer, and the signal to purge deleted topics early.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use crate::{
    base::{Mono, Offset, PartitionId, Uuid, space::purge_helps},
    metadata::Image,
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
/// An unchanged report is left out so many times. It must be repeated: a controller that loses its
/// majority for a moment forgets all reports, and may become active again in the same epoch.
const SKIPS_MAX: u32 = 3;
/// Replicas in one report, which keeps it below the controller's message size limit.
const REPLICAS_MAX: usize = 200_000;
/// Free space is rounded down to this part of the disk, or any write would cause a report.
const SPACE_STEPS: u64 = 1000;

/// Rates are averages over this time, so that a burst or a failover moves no leaders.
const AVERAGE_OVER: Duration = Duration::from_secs(60);
/// A rate is unknown until it covers this time.
const OBSERVED_MIN: Duration = Duration::from_secs(5);

/// An in-sync replica at the last report. What another one copies is no traffic of producers.
#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Mono,
    high_watermark: Offset,
    bytes: u64,
    rate: f64,
    /// The time that `rate` covers.
    observed: Duration,
}

impl Sample {
    /// The sample after `self`, of a log with records of `record_bytes` on average.
    fn then(self, at: Mono, high_watermark: Offset, bytes: u64, record_bytes: u64) -> Self {
        // Retention hides growth in bytes, and compaction hides the size of records.
        let records = high_watermark.saturating_sub(self.high_watermark).max(0).unsigned_abs();
        let grown = records.saturating_mul(record_bytes).max(bytes.saturating_sub(self.bytes));
        let elapsed = at.since(self.at).max(POLL);
        let observed = (self.observed + elapsed).min(AVERAGE_OVER.max(elapsed));
        let earlier = self.rate * (observed - elapsed).as_secs_f64();
        let rate = (earlier + grown as f64) / observed.as_secs_f64();
        Self { at, high_watermark, bytes, rate, observed }
    }

    /// Rounded down to KiB, so that the reports of an idle broker stop changing.
    fn known_rate(self) -> Option<u64> {
        (self.observed >= OBSERVED_MIN).then_some(self.rate as u64 & !1023)
    }
}

type Samples = BTreeMap<(Uuid, PartitionId), Sample>;

fn id_bytes(id: Uuid) -> Bytes {
    Bytes::copy_from_slice(&id.0)
}

fn dir_usage(dir: &Dir, image: &Image) -> Option<pb::DirUsage> {
    let log_dir = &dir.log_dir;
    // In the order in which bytes are freed, so that none are missed on their way.
    let mut deleted = BTreeMap::<Uuid, (u64, Vec<PartitionId>)>::new();
    for ((topic, partition), bytes) in log_dir.trashed() {
        let (sum, partitions) = deleted.entry(topic).or_default();
        *sum += bytes;
        partitions.extend((bytes > 0).then_some(partition));
    }
    let held = log_dir.account();
    let space = log_dir.fs().space(log_dir.path()).ok()?;
    let step = (space.total / SPACE_STEPS).max(1);
    // The controller purges only what is needed beyond that which the broker frees itself.
    let frees_quarantine = !image.holds_deletion() && purge_helps(space, held.quarantine);
    let freeing = held.removing + if frees_quarantine { held.quarantine } else { 0 };
    deleted.extend((freeing > 0).then_some((Uuid::ZERO, (freeing, Vec::new()))));
    let topic =
        |(id, (bytes, partitions))| pb::TopicBytes { topic_id: id_bytes(id), bytes, partitions };
    Some(pb::DirUsage {
        id: id_bytes(dir.id),
        path: dir.name.clone(),
        total_bytes: space.total,
        free_bytes: if log_dir.is_full() { 0 } else { space.usable / step * step },
        deleted: deleted.into_iter().map(topic).collect(),
        file_system: log_dir.fs().device(log_dir.path()).unwrap_or(0),
        held: Some(pb::HeldSpace {
            preallocated_bytes: held.preallocated,
            removing_bytes: held.removing,
            quarantine_bytes: held.quarantine,
            stray_bytes: held.stray,
            strays: held.strays,
        }),
    })
}

/// May wait for the disks.
fn measure(table: &ReplicaTable, image: &Image, before: &Samples) -> (pb::ReportUsage, Samples) {
    let (now, mut samples) = (table.clock.now(), Samples::new());
    let usable = |dir: &&Dir| !dir.log_dir.is_stalled() && dir.log_dir.offline_reason().is_none();
    let dirs = table.dirs().iter().filter(usable).filter_map(|dir| dir_usage(dir, image));
    let mut report = pb::ReportUsage { dirs: dirs.collect(), ..Default::default() };
    for slot in table.stored().iter().take(REPLICAS_MAX) {
        let Some(log) = slot.try_status(now) else { continue };
        let (key, high_watermark, bytes) =
            ((slot.topic_id, slot.partition), log.high_watermark, log.bytes);
        let first =
            Sample { at: now.mono, high_watermark, bytes, rate: 0.0, observed: Duration::ZERO };
        let record_bytes = bytes / high_watermark.abs_diff(log.local_start).max(1);
        let sample = before
            .get(&key)
            .map_or(first, |old| old.then(now.mono, high_watermark, bytes, record_bytes));
        let registration = image.topics().partition(key.0, key.1);
        let sample = registration.filter(|p| p.isr.contains(&table.node_id)).map(|_| sample);
        samples.extend(sample.map(|sample| (key, sample)));
        let copy = slot.usage().into_iter().find(|usage| usage.is_copy);
        report.replicas.push(pb::ReplicaUsage {
            topic_id: id_bytes(slot.topic_id),
            partition: slot.partition,
            bytes,
            bytes_per_second: sample.and_then(Sample::known_rate),
            copied_bytes: copy.map_or(0, |copy| copy.bytes),
        });
    }
    (report, samples)
}

/// Those whose replication factor is set. The default fits any number of brokers.
fn internal_topics(broker: &Broker) -> Vec<pb::InternalTopic> {
    let topic = |(name, prefix): (&str, &str)| {
        let key = format!("{prefix}.replication.factor");
        let factor = crate::metadata::defaults::given(&broker.settings.layers, &key)?;
        let replication_factor = factor.try_into().ok()?;
        Some(pb::InternalTopic { name: name.to_owned(), replication_factor, key })
    };
    let all = [
        ("__consumer_offsets", "offsets.topic"),
        ("__transaction_state", "transaction.state.log"),
        ("__share_group_state", "share.coordinator.state.topic"),
    ];
    all.into_iter().filter_map(topic).collect()
}

/// Reports until the task is dropped.
pub(super) async fn run(broker: Arc<Broker>) {
    let (mut samples, mut due) = (Arc::new(Samples::new()), Instant::now());
    // The quorum epoch and the report that the controller has.
    let mut sent = (-1, pb::ReportUsage::default());
    let (epoch, mut skips) = (broker.lifecycle.watch_epoch(), 0);
    loop {
        sleep(POLL).await;
        let (leadership, broker_epoch) =
            (*broker.controller.source().leadership().borrow(), *epoch.borrow());
        let is_known = (leadership.epoch, broker_epoch) == (sent.0, sent.1.broker_epoch);
        let is_reachable = leadership.leader.is_some() && broker.controller.transport().is_none();
        if !is_reachable || broker_epoch < 0 || (is_known && Instant::now() < due) {
            continue;
        }
        let (table, before) = (Arc::clone(&broker.replicas), Arc::clone(&samples));
        let image = broker.image();
        let measured = tokio::task::spawn_blocking(move || measure(&table, &image, &before)).await;
        let Ok((report, after)) = measured else { return };
        due = Instant::now() + INTERVAL + PER_REPLICA * report.replicas.len() as u32;
        samples = Arc::new(after);
        let (broker_id, internal_topics) = (broker.node_id.0, internal_topics(&broker));
        let report = pb::ReportUsage { broker_id, broker_epoch, internal_topics, ..report };
        // A full disk is reported again and again: the controller purges only on a report.
        let is_urgent =
            |d: &pb::DirUsage| d.free_bytes <= d.total_bytes / 10 && !d.deleted.is_empty();
        let is_unchanged = is_known && report == sent.1 && !report.dirs.iter().any(is_urgent);
        skips = if is_unchanged && skips < SKIPS_MAX { skips + 1 } else { 0 };
        if skips > 0 {
            continue;
        }
        match broker.controller.submit(Command::ReportUsage(report.clone()), TIMEOUT).await {
            Ok(reply) if reply.error == 0 => sent = (leadership.epoch, report),
            other => {
                tracing::debug!("The controller did not take the usage report: {other:?}");
                sleep(TIMEOUT).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_unknown_at_first_and_a_burst_hardly_changes_it() {
        let observed = Duration::ZERO;
        let mut sample = Sample { at: Mono(0), high_watermark: 0, bytes: 0, rate: 0.0, observed };
        let mut append = |records: i64| {
            let end = sample.high_watermark + records;
            sample = sample.then(sample.at.after_ms(1000), end, end as u64 * 1024, 1024);
            sample.known_rate().map(|rate| rate / 1024)
        };
        let rates: Vec<_> = (0..60).map(|_| append(1000)).collect();
        assert_eq!((rates[3], rates[4], rates[59]), (None, Some(1000), Some(1000)));
        assert_eq!(append(7000), Some(1100));
    }
}
