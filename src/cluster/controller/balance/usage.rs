//! What brokers report of their disks and replicas.

use std::collections::BTreeMap;

use super::{
    moves::{is_local, receivers},
    sizes::Size,
};
use crate::{
    base::{Mono, NodeId, PartitionId, Uuid},
    controller::{
        command::{Outcome, SubmitBody},
        context::{CommandContext, uuid_of},
        index::PartitionKey,
    },
    metadata::{Image, PartitionRegistration, management::DeletedTopic},
    pb::controller as pb,
};

/// A broker's last report, without its replicas.
#[derive(Debug)]
struct Report {
    broker_epoch: i64,
    /// When this incarnation first reported, in milliseconds since the Unix epoch.
    since_ms: i64,
    dirs: Vec<pb::DirUsage>,
    internal_topics: Vec<pb::InternalTopic>,
    /// The deleted topics of which it had no open log, each with the time of its deletion.
    closed: BTreeMap<Uuid, i64>,
}

#[derive(Debug, Default)]
pub(super) struct Usage {
    /// Not by broker: a partition keeps its size while it moves between two reports.
    sizes: BTreeMap<PartitionKey, Size>,
    /// Bytes of the replicas that are being copied. An entry outlasts its move until the broker's
    /// next report, which is the first to include the whole replica in the used space.
    copied: BTreeMap<(PartitionKey, NodeId), u64>,
    reports: BTreeMap<NodeId, Report>,
    /// Directories whose free space does not yet show what has left them, and until when.
    pub(super) settling: BTreeMap<Uuid, Mono>,
}

impl Usage {
    pub(super) fn known_size(&self, key: PartitionKey) -> Option<Size> {
        self.sizes.get(&key).copied()
    }

    pub(super) fn size(&self, key: PartitionKey) -> Size {
        self.known_size(key).unwrap_or_default()
    }

    pub(super) fn copied(&self, key: PartitionKey) -> u64 {
        let all = self.copied.range((key, NodeId(i32::MIN))..=(key, NodeId(i32::MAX)));
        all.map(|(_, bytes)| *bytes).fold(0, u64::saturating_add)
    }

    pub(super) fn copied_to(&self, key: PartitionKey, broker: NodeId) -> u64 {
        self.copied.get(&(key, broker)).copied().unwrap_or(0)
    }

    /// The replicas that the last report of their broker may not include in full.
    pub(super) fn arriving(&self) -> impl Iterator<Item = (PartitionKey, NodeId)> + '_ {
        self.copied.keys().copied()
    }

    /// `None` until the broker has reported to this controller.
    pub(super) fn dirs(&self, broker: NodeId) -> Option<&[pb::DirUsage]> {
        self.reports.get(&broker).map(|report| report.dirs.as_slice())
    }

    /// Whether this incarnation of the broker has reported: a restart may have changed its disks.
    pub(super) fn has_report(&self, broker: NodeId, epoch: i64) -> bool {
        self.reports.get(&broker).is_some_and(|report| report.broker_epoch == epoch)
    }

    pub(super) fn internal_topics(&self, broker: NodeId) -> &[pb::InternalTopic] {
        self.reports.get(&broker).map_or(&[], |report| &report.internal_topics)
    }

    /// The average size of a replica of the deleted topic `id`, on the broker where it is largest.
    pub(super) fn deleted_replica_bytes(&self, id: Uuid, all: &[PartitionRegistration]) -> u64 {
        let average = |(broker, report): (&NodeId, &Report)| {
            let topics = report.dirs.iter().flat_map(|dir| &dir.deleted);
            let bytes = topics.filter(|t| uuid_of(&t.topic_id) == id).map(|t| t.bytes);
            let replicas = all.iter().filter(|p| p.has_replica(*broker)).count();
            bytes.fold(0, u64::saturating_add).checked_div(replicas as u64)
        };
        self.reports.iter().filter_map(average).max().unwrap_or(0).min(BYTES_MAX)
    }

    /// Whether the broker has reported files of a deleted topic's partition.
    pub(super) fn keeps(&self, broker: NodeId, (id, partition): PartitionKey) -> bool {
        let mut topics = self.dirs(broker).into_iter().flatten().flat_map(|dir| &dir.deleted);
        topics.any(|t| {
            uuid_of(&t.topic_id) == id
                && t.bytes > 0
                && t.partitions.binary_search(&partition).is_ok()
        })
    }

    /// Whether the broker is known to have outlived the deletion of `topic`, which syncs its logs.
    /// A member of the ISR may have lost power just before, and not be fenced yet.
    pub(super) fn has_closed(&self, broker: NodeId, topic: &DeletedTopic) -> bool {
        let report = self.reports.get(&broker);
        report.and_then(|report| report.closed.get(&topic.id)) == Some(&topic.deleted_ms)
    }

    /// The bytes of each deleted topic, on all brokers.
    pub(super) fn deleted_bytes(&self) -> BTreeMap<Uuid, u64> {
        let mut out = BTreeMap::<Uuid, u64>::new();
        for topic in self.reports.values().flat_map(|r| &r.dirs).flat_map(|dir| &dir.deleted) {
            let sum = out.entry(uuid_of(&topic.topic_id)).or_default();
            *sum = sum.saturating_add(topic.bytes);
        }
        out
    }

    /// The last report of each of these brokers' directories.
    pub(super) fn reports(&self, brokers: &[pb::BrokerLoad]) -> Vec<pb::BrokerDirs> {
        let report = |broker: &pb::BrokerLoad| {
            let mut dirs = self.dirs(NodeId(broker.id))?.to_vec();
            for dir in &mut dirs {
                // Their sum is enough, and keeps the response small.
                let topics = dir.deleted.iter().filter(|t| !uuid_of(&t.topic_id).is_zero());
                let bytes = topics.map(|t| t.bytes).fold(0, u64::saturating_add);
                dir.deleted = vec![pb::TopicBytes { bytes, ..Default::default() }];
            }
            Some(pb::BrokerDirs { broker: broker.id, dirs })
        };
        brokers.iter().filter_map(report).collect()
    }

    pub(super) fn forget_topic(&mut self, id: Uuid) {
        let range = (id, PartitionId::MIN)..=(id, PartitionId::MAX);
        self.sizes.extract_if(range, |_, _| true).for_each(drop);
    }

    pub(super) fn begin_move(&mut self, key: PartitionKey, receivers: &[NodeId]) {
        self.forget_move(key);
        self.copied.extend(receivers.iter().map(|broker| ((key, *broker), 0)));
    }

    pub(super) fn forget_move(&mut self, key: PartitionKey) {
        let range = (key, NodeId(i32::MIN))..=(key, NodeId(i32::MAX));
        self.copied.extract_if(range, |_, _| true).for_each(drop);
    }
}

/// No real replica or disk is larger, and sums of millions of these do not overflow.
const BYTES_MAX: u64 = 1 << 42;

/// Whether a replica of `key` is being copied to `broker`, for the balancer or for an operator.
fn is_arriving(image: &Image, key: PartitionKey, broker: NodeId) -> bool {
    let Some(p) = image.topics().partition(key.0, key.1) else { return false };
    let started = image.management().moves().get(&key);
    p.adding().contains(&broker) || started.is_some_and(|m| receivers(m, p).contains(&broker))
}

impl CommandContext<'_> {
    /// The replicas of a deleted partition that started without its files, although a replica that
    /// was in sync has some. They cannot distinguish that from a partition that was never written.
    pub(in crate::controller) fn emptied_replicas(
        &self,
        key: PartitionKey,
        old: &PartitionRegistration,
        deleted_ms: i64,
    ) -> Vec<NodeId> {
        let usage = &self.balancer.usage;
        let complete = || old.isr.iter().chain(old.elr()).copied();
        let is_registered = |id| self.image().brokers().get(id).is_some();
        if !complete().any(|id| is_registered(id) && usage.keeps(id, key)) {
            return Vec::new();
        }
        // A report of the incarnation that saw the deletion may be older than that.
        let is_later = |id: &NodeId| usage.reports.get(id).is_some_and(|r| r.since_ms > deleted_ms);
        complete().filter(|id| is_later(id) && !usage.keeps(*id, key)).collect()
    }

    pub(in crate::controller) fn report_usage(&mut self, report: pb::ReportUsage) -> Outcome {
        let broker = NodeId(report.broker_id);
        if let Err(rejection) = self.broker_at(broker, report.broker_epoch) {
            return Outcome::refused(&rejection);
        }
        let (image, usage) = (self.draft.image(), &mut self.balancer.usage);
        let now = self.now.mono;
        usage.copied.retain(|(key, on), _| *on != broker || is_arriving(image, *key, broker));
        let deleted = image.management().deleted().values();
        let mut closed: BTreeMap<Uuid, i64> =
            deleted.map(|kept| (kept.topic.id, kept.topic.deleted_ms)).collect();
        for replica in &report.replicas {
            let key = (uuid_of(&replica.topic_id), replica.partition);
            closed.remove(&key.0);
            let Some(p) = image.topics().partition(key.0, key.1) else { continue };
            let bytes = replica.bytes.min(BYTES_MAX);
            let is_first = p.isr.contains(&broker) && !usage.sizes.contains_key(&key);
            if p.leader == Some(broker) || is_first {
                let rate = replica.bytes_per_second.map(|rate| rate.min(BYTES_MAX));
                usage.sizes.entry(key).or_insert_with(|| Size::new(now)).update(bytes, rate, now);
            }
            if is_arriving(image, key, broker) {
                let is_local = image.management().moves().get(&key).is_some_and(is_local);
                let copied = if is_local { replica.copied_bytes } else { bytes };
                // A broker reports no future replica while the partition is locked.
                if copied > 0 {
                    usage.copied.insert((key, broker), copied);
                }
            }
        }
        self.reclaim(&report.dirs);
        let pb::ReportUsage { broker_epoch, dirs, internal_topics, .. } = report;
        let reports = &mut self.balancer.usage.reports;
        let earlier = reports.get(&broker).filter(|report| report.broker_epoch == broker_epoch);
        let since_ms = earlier.map_or(self.now.wall_ms, |report| report.since_ms);
        reports.insert(broker, Report { broker_epoch, since_ms, dirs, internal_topics, closed });
        Outcome::submit(0, None, SubmitBody::Results(pb::Results::default()))
    }
}
