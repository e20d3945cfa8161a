//! A controller core with brokers that have disks, and report them as `node/usage_driver` does.

use std::collections::BTreeMap;

use bytes::Bytes;
use vltava_app::{
    base::{NodeId, Uuid},
    controller::command::{SubmitBody, SubmitCommand},
    metadata::management::{Goal, ReplicaMove},
    pb::controller::{self as pb, manage::Action},
};

use super::world::{World, dir, numbers};

pub(crate) const MIB: u64 = 1 << 20;

pub(crate) fn bytes(id: Uuid) -> Bytes {
    Bytes::copy_from_slice(&id.0)
}

/// The file system that both log directories of a broker are on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Disk {
    pub(crate) total: u64,
    /// Bytes that are no replicas.
    pub(crate) other: u64,
}

/// Brokers with one topic, `t`.
pub(crate) struct Fleet {
    pub(crate) w: World,
    /// Of the running brokers.
    pub(crate) disks: BTreeMap<i32, Disk>,
    /// Of each partition.
    pub(crate) sizes: Vec<u64>,
    /// What a replica outside the ISR has copied, in percent.
    pub(crate) copied: u64,
    pub(crate) bytes_per_second: u64,
    pub(crate) internal_topics: Vec<pb::InternalTopic>,
}

impl Fleet {
    /// Brokers 1, 2, ... in `racks`, where "" is none, with partitions of `size` in their first
    /// directories.
    pub(crate) fn new(racks: &[&str], assignments: &[&[i32]], size: u64) -> Self {
        let (mut w, mut disks) = (World::new(true), BTreeMap::new());
        w.reads_back = true;
        for (broker, rack) in (1..).zip(racks) {
            w.start_in(broker, Some(*rack).filter(|rack| !rack.is_empty()));
            disks.insert(broker, Disk { total: 1 << 40, other: 0 });
        }
        w.create("t", assignments);
        for (partition, replicas) in (0..).zip(assignments) {
            replicas.iter().for_each(|b| w.assign_dir("t", partition, *b, dir(*b, 1)));
        }
        let (sizes, internal_topics) = (vec![size; assignments.len()], Vec::new());
        Self { w, disks, sizes, copied: 0, bytes_per_second: 0, internal_topics }
    }

    /// Broker 1 with the partitions of `t`, which has the default replication factor.
    pub(crate) fn with_defaults(partitions: i32) -> Self {
        let mut w = World::with_empty_files(&[]);
        w.reads_back = true;
        let (sizes, disks) = (vec![MIB / 2; partitions as usize], BTreeMap::new());
        let mut fleet =
            Self { w, disks, sizes, copied: 0, bytes_per_second: 0, internal_topics: Vec::new() };
        fleet.join(1);
        fleet.w.create_default("t", partitions);
        (0..partitions).for_each(|partition| fleet.w.assign_dir("t", partition, 1, dir(1, 1)));
        fleet
    }

    pub(crate) fn join(&mut self, broker: i32) {
        self.w.start(broker);
        self.disks.insert(broker, Disk { total: 1 << 40, other: 0 });
    }

    fn report(&mut self, broker: i32, disk: Disk) {
        let topic = self.w.image().topics().by_name("t");
        let all = topic.iter().flat_map(|t| t.iter().map(|(number, p)| (t.id, number, p)));
        let own = all.zip(&self.sizes).filter(|((.., p), _)| p.has_replica(NodeId(broker)));
        let replicas: Vec<_> = own
            .map(|((id, partition, p), size)| pb::ReplicaUsage {
                topic_id: bytes(id),
                partition,
                bytes: if p.isr.contains(&NodeId(broker)) {
                    *size
                } else {
                    size * self.copied / 100
                },
                bytes_per_second: Some(self.bytes_per_second),
                ..Default::default()
            })
            .collect();
        let used = disk.other + replicas.iter().map(|r| r.bytes).sum::<u64>();
        let registered = self.w.image().brokers().get(NodeId(broker)).unwrap();
        let dirs = registered.log_dirs.iter().map(|id| pb::DirUsage {
            id: bytes(*id),
            path: "/data".to_owned(),
            total_bytes: disk.total,
            free_bytes: disk.total.saturating_sub(used),
            file_system: 7,
            ..Default::default()
        });
        let report = pb::ReportUsage {
            broker_id: broker,
            broker_epoch: registered.epoch,
            dirs: dirs.collect(),
            replicas,
            internal_topics: self.internal_topics.clone(),
        };
        assert_eq!(self.w.submit(SubmitCommand::ReportUsage(report)).error, 0);
    }

    /// All brokers report, and `ms` pass.
    pub(crate) fn live(&mut self, ms: u64) {
        let image = self.w.image().clone();
        self.disks.retain(|broker, _| image.brokers().get(NodeId(*broker)).is_some());
        self.disks.clone().into_iter().for_each(|(broker, disk)| self.report(broker, disk));
        self.w.live(ms, &self.disks.keys().copied().collect::<Vec<_>>());
    }

    /// The reply, or the error message.
    pub(crate) fn send(&mut self, request: pb::Manage) -> Result<pb::ManageReply, String> {
        self.live(0);
        let reply = self.w.submit(SubmitCommand::Manage(request));
        match reply.reply {
            Some(SubmitBody::Manage(body)) => Ok(body),
            _ => Err(reply.error_message.unwrap()),
        }
    }

    pub(crate) fn manage(&mut self, action: Action, node: i32) -> Result<pb::ManageReply, String> {
        self.send(pb::Manage {
            action: action.into(),
            node,
            lose_deleted_topics: true,
            ..Default::default()
        })
    }

    pub(crate) fn blockers(&mut self) -> String {
        self.manage(Action::Status, -1).unwrap().blockers.join("\n")
    }

    /// Completes every started move. Returns how many of them copied from a leader.
    pub(crate) fn catch_up(&mut self) -> usize {
        let moves = self.w.image().management().moves().clone();
        moves.into_iter().filter(|((_, partition), m)| self.complete(*partition, m)).count()
    }

    /// Returns whether the move copied from a leader.
    pub(crate) fn complete(&mut self, partition: i32, m: &ReplicaMove) -> bool {
        if let Some((broker, dir)) = m.directory.filter(|_| m.goal != Goal::Evacuate) {
            self.w.assign_dir("t", partition, broker.0, dir);
            return false;
        }

        let replicas = numbers(&self.w.partition("t", partition).replicas);
        self.w.isr("t", partition, &replicas);
        if !self.w.partition("t", partition).removing().is_empty() {
            self.w.confirm("t", partition);
        }
        true
    }

    /// Lets moves complete for `seconds`, and returns their number.
    pub(crate) fn settle(&mut self, seconds: usize) -> usize {
        let second = |_| {
            self.live(1000);
            self.catch_up()
        };
        (0..seconds).map(second).sum()
    }

    /// The replicas of `t` on `broker`.
    pub(crate) fn count_on(&self, broker: i32) -> usize {
        let topic = self.w.image().topics().by_name("t").unwrap();
        topic.iter().filter(|(_, p)| p.has_replica(NodeId(broker))).count()
    }

    /// The first log directory of `broker` fails.
    pub(crate) fn fail_dir(&mut self, broker: i32) {
        let offline_log_dirs = vec![bytes(dir(broker, 1))];
        self.w.beat_with(pb::HeartbeatRequest { offline_log_dirs, ..self.w.heartbeat(broker) });
    }
}
