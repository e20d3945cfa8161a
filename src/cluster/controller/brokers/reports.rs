//! What brokers report about their replicas with heartbeats: which are unfit to serve, and where the
//! logs of partitions in unclean recovery end. Only the active controller holds the reports; brokers
//! send them again to the next one.

use std::collections::{BTreeMap, BTreeSet};

use super::reachability::Reachability;
use crate::{
    base::{Mono, NodeId, Uuid},
    controller::{
        backlog::Task,
        context::{CommandContext, uuid_of},
        index::PartitionKey,
    },
    metadata::{BrokerRegistration, PartitionRegistration},
    pb::controller as pb,
};

/// How well a replica can serve, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::controller) enum Fitness {
    Fit,
    /// Accepts writes, but some offsets are unreadable.
    Corrupt,
    /// Follows, but no other broker can fetch from it.
    Unreachable,
    /// Serves reads only.
    Full,
    /// Serves nothing.
    Stalled,
}

/// A reported log.
#[derive(Debug)]
pub(in crate::controller) struct ReportedLog {
    pub(in crate::controller) position: pb::LogPosition,
    /// When it was first reported for its leader epoch.
    pub(in crate::controller) since: Mono,
}

/// The latest report of one broker incarnation.
#[derive(Debug, Default)]
pub(in crate::controller) struct Report {
    broker_epoch: i64,
    version: u64,
    dirs: BTreeMap<Uuid, Fitness>,
    corrupt: BTreeSet<PartitionKey>,
    pub(in crate::controller) logs: BTreeMap<PartitionKey, ReportedLog>,
    /// Whether this incarnation has reported any log that is not empty.
    pub(in crate::controller) has_records: bool,
    /// What the other brokers report of this incarnation.
    pub(super) reachability: Reachability,
}

impl Report {
    fn dir_fitness(&self, dir: Uuid) -> Fitness {
        self.dirs.get(&dir).copied().unwrap_or(Fitness::Fit)
    }
}

/// The reports of all brokers.
#[derive(Debug, Default)]
pub(in crate::controller) struct Reports {
    by_broker: BTreeMap<NodeId, Report>,
    /// When unclean recoveries stop waiting for missing replicas.
    deadlines: BTreeSet<Mono>,
}

impl Reports {
    pub(in crate::controller) fn next_deadline(&self) -> Mono {
        self.deadlines.first().copied().unwrap_or(Mono::NEVER)
    }

    /// Removes the deadlines that have passed, and returns whether there were any.
    pub(in crate::controller) fn take_due(&mut self, now: Mono) -> bool {
        let due = self.next_deadline() <= now;
        self.deadlines.retain(|at| *at > now);
        due
    }

    pub(super) fn set_reachability(&mut self, broker: NodeId, reachability: Reachability) {
        if let Some(report) = self.by_broker.get_mut(&broker) {
            report.reachability = reachability;
        }
    }

    pub(in crate::controller) fn forget(&mut self, broker: NodeId) {
        self.by_broker.remove(&broker);
    }
}

impl CommandContext<'_> {
    /// The report of the broker's current incarnation; `None` until this controller has one.
    pub(in crate::controller) fn report_of(&self, broker: NodeId) -> Option<&Report> {
        let report = self.reports.by_broker.get(&broker)?;
        (self.image().brokers().get(broker)?.epoch == report.broker_epoch).then_some(report)
    }

    pub(in crate::controller) fn has_reported_log(
        &self,
        key: PartitionKey,
        broker: NodeId,
    ) -> bool {
        self.report_of(broker).is_some_and(|report| report.logs.contains_key(&key))
    }

    pub(super) fn report_version(&self, broker: NodeId) -> u64 {
        self.report_of(broker).map_or(0, |report| report.version)
    }

    /// The fitness of the broker's best directory, which is where a new replica would go.
    pub(in crate::controller) fn broker_fitness(&self, broker: NodeId) -> Fitness {
        let best = self.report_of(broker).and_then(|report| {
            let dirs = &self.image().brokers().get(broker)?.log_dirs;
            dirs.iter().map(|dir| report.dir_fitness(*dir)).min()
        });
        best.unwrap_or(Fitness::Fit)
    }

    pub(in crate::controller) fn fitness(
        &self,
        key: PartitionKey,
        p: &PartitionRegistration,
        broker: NodeId,
    ) -> Fitness {
        let Some(report) = self.report_of(broker) else { return Fitness::Fit };
        let of_dir = match p.directory(broker).filter(|dir| !dir.is_reserved()) {
            Some(dir) => report.dir_fitness(dir),
            None => self.broker_fitness(broker),
        };
        if report.reachability == Reachability::Unreachable {
            return of_dir.max(Fitness::Unreachable);
        }
        if report.corrupt.contains(&key) { of_dir.max(Fitness::Corrupt) } else { of_dir }
    }

    /// Stores the report of a heartbeat, and revisits the partitions for which it has news.
    pub(super) fn apply_report(&mut self, broker: &BrokerRegistration, r: &pb::HeartbeatRequest) {
        let known = self.report_of(broker.id).is_some_and(|held| held.version >= r.report_version);
        if known || r.report.is_none() {
            return;
        }
        let old = self.reports.by_broker.remove(&broker.id);
        let old = old.filter(|old| old.broker_epoch == broker.epoch).unwrap_or_default();
        let new = read_report(r, &old, self.now.mono);
        let mut changed: BTreeSet<_> =
            new.corrupt.symmetric_difference(&old.corrupt).copied().collect();
        if new.dirs != old.dirs {
            changed.extend(self.in_isr_of(broker.id));
        }
        let mut disputes = Vec::new();
        for (key, log) in &new.logs {
            if old.logs.get(key).is_some_and(|old| old.position == log.position) {
                continue;
            }
            changed.insert(*key);
            if log.position.leader_is_short {
                disputes.push((*key, log.position.leader_epoch));
            }
        }
        if new.logs.values().any(|log| log.since == self.now.mono) {
            let deadline = self.now.mono.after_ms(self.recovery_wait_ms());
            self.reports.deadlines.insert(deadline);
        }
        self.reports.by_broker.insert(broker.id, new);
        for (key, leader_epoch) in disputes {
            self.depose_short_leader(key, leader_epoch, broker.id);
        }
        self.begin(Task::Review, changed.into_iter().collect());
    }
}

fn read_report(r: &pb::HeartbeatRequest, old: &Report, now: Mono) -> Report {
    let empty = pb::ReplicaReport::default();
    let report = r.report.as_ref().unwrap_or(&empty);
    let full = report.full_dirs.iter().map(|dir| (uuid_of(dir), Fitness::Full));
    let stalled = report.stalled_dirs.iter().map(|dir| (uuid_of(dir), Fitness::Stalled));
    let logs = report.logs.iter().map(|log| {
        let key = (uuid_of(&log.topic_id), log.partition);
        let before = old.logs.get(&key).filter(|b| b.position.leader_epoch == log.leader_epoch);
        (key, ReportedLog { position: log.clone(), since: before.map_or(now, |b| b.since) })
    });
    Report {
        broker_epoch: r.broker_epoch,
        version: r.report_version,
        dirs: full.chain(stalled).collect(),
        corrupt: report.corrupt.iter().map(|c| (uuid_of(&c.topic_id), c.partition)).collect(),
        logs: logs.collect(),
        has_records: old.has_records || report.logs.iter().any(|log| log.log_end > 0),
        reachability: old.reachability,
    }
}
