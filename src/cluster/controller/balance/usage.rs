//! What brokers report of their disks and replicas.

use std::collections::BTreeMap;

use crate::{
    base::{Mono, NodeId, PartitionId, Uuid},
    controller::{
        command::{Outcome, SubmitBody},
        index::PartitionKey,
        turn::{Turn, uuid_of},
    },
    pb::controller as pb,
};

/// A partition as its leader last reported it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Size {
    pub(super) bytes: u64,
    pub(super) bytes_per_second: u64,
}

#[derive(Debug, Default)]
pub(super) struct Usage {
    /// Not by broker: a partition keeps its size while it moves between two reports.
    sizes: BTreeMap<PartitionKey, Size>,
    /// Bytes of the new replicas of started moves.
    copied: BTreeMap<(PartitionKey, NodeId), u64>,
    dirs: BTreeMap<NodeId, Vec<pb::DirUsage>>,
    /// Directories whose free space does not yet show what has left them, and until when.
    pub(super) settling: BTreeMap<Uuid, Mono>,
}

impl Usage {
    pub(super) fn size(&self, key: PartitionKey) -> Size {
        self.sizes.get(&key).copied().unwrap_or_default()
    }

    pub(super) fn copied(&self, key: PartitionKey) -> u64 {
        let all = self.copied.range((key, NodeId(i32::MIN))..=(key, NodeId(i32::MAX)));
        all.map(|(_, bytes)| *bytes).fold(0, u64::saturating_add)
    }

    /// `None` until the broker has reported to this controller.
    pub(super) fn dirs(&self, broker: NodeId) -> Option<&[pb::DirUsage]> {
        self.dirs.get(&broker).map(Vec::as_slice)
    }

    /// The bytes of each deleted topic, on all brokers.
    pub(super) fn deleted_bytes(&self) -> BTreeMap<Uuid, u64> {
        let mut out = BTreeMap::<Uuid, u64>::new();
        for topic in self.dirs.values().flatten().flat_map(|dir| &dir.deleted) {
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

    pub(super) fn forget_move(&mut self, key: PartitionKey) {
        let range = (key, NodeId(i32::MIN))..=(key, NodeId(i32::MAX));
        self.copied.extract_if(range, |_, _| true).for_each(drop);
    }
}

/// No real replica or disk is larger, and sums of millions of these do not overflow.
const BYTES_MAX: u64 = 1 << 42;

impl Turn<'_> {
    pub(in crate::controller) fn report_usage(&mut self, report: pb::ReportUsage) -> Outcome {
        let broker = NodeId(report.broker_id);
        if let Err(refusal) = self.broker_at(broker, report.broker_epoch) {
            return Outcome::refused(&refusal);
        }
        let (image, usage) = (self.draft.image(), &mut self.balancer.usage);
        for replica in &report.replicas {
            let key = (uuid_of(&replica.topic_id), replica.partition);
            let Some(p) = image.topics().partition(key.0, key.1) else { continue };
            let known = usage.size(key).bytes_per_second;
            let size = Size {
                bytes: replica.bytes.min(BYTES_MAX),
                bytes_per_second: replica.bytes_per_second.unwrap_or(known).min(BYTES_MAX),
            };
            if p.leader == Some(broker) {
                usage.sizes.insert(key, size);
            } else if p.isr.contains(&broker) {
                usage.sizes.entry(key).or_insert(size);
            }
            match image.management().moves().get(&key).map(|m| m.directory) {
                Some(None) if p.adding().contains(&broker) => {
                    usage.copied.insert((key, broker), size.bytes);
                }
                Some(Some((mover, _))) if mover == broker => {
                    usage.copied.insert((key, broker), replica.copied_bytes);
                }
                _ => {}
            }
        }
        self.reclaim(&report.dirs);
        self.balancer.usage.dirs.insert(broker, report.dirs);
        Outcome::submit(0, None, SubmitBody::Results(pb::Results::default()))
    }
}
