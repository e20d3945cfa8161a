//! Unclean recovery (KIP-966): when no replica is known to hold all committed records, the
//! controller compares the logs that the brokers report and elects the most complete one.
//!
//! It always waits for the last known leader, as Kafka does: that replica alone may hold the newest
//! records. From then on it waits a bounded time for the others, or a cluster that restarts without
//! one of its brokers would stay down. But time alone never elects a log that is known to lack
//! records: that takes the missing replicas, or an unclean election.
//!
//! A log is known to lack records if it ends below a reported high watermark or below a tail that the
//! last leader has lost, or if its broker has no records at all while no majority of the replicas has
//! reported.
//!
//! A replica that returns on a new disk stays offline while its partition has no leader, so that the
//! metadata remembers the loss. If the last leader is such a replica, the other logs are known to
//! lack records, unless `min.insync.replicas` has put every record on one of them.
//!
//! The most complete log may have been offline during a DeleteRecords. So the winner first takes
//! over the last leader's log start offset, which is synced and covers every acknowledged deletion.
//! Another replica's start may be the result of a wrong clock, and does not count.

use std::cmp::Reverse;

use super::{Advice, Election, Recovery, Rules, elections::Effect};
use crate::{
    base::{LeaderEpoch, Mutant, NodeId, Offset, mutant},
    controller::{brokers::reports::Fitness, context::CommandContext, index::PartitionKey},
    metadata::{PartitionRegistration, Record, record::PartitionChange, reverts},
    pb::controller::{LogPosition, WantedStart},
};

/// Longest wait for missing replicas, however long broker sessions are.
const WAIT_MS_MAX: i64 = 30_000;

/// How complete a log is. Fields are compared in order, and the greatest wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// It reaches every reported high watermark, if only with a corrupt range. Electing a shorter
    /// log would assign committed offsets again, without any error.
    covers_committed: bool,
    /// A leader commits records of older epochs without writing any in its own, so a newer epoch
    /// does not make a log better if it branches off the last leader's.
    agrees_with_last_leader: bool,
    last_epoch: LeaderEpoch,
    intact_end: Offset,
}

fn last_epoch(log: &LogPosition) -> Option<LeaderEpoch> {
    log.epochs.first().map(|e| e.epoch)
}

fn branches_off(log: &LogPosition, base: &LogPosition) -> bool {
    last_epoch(base).is_some_and(|last| {
        log.epochs.iter().any(|e| e.epoch > last && e.start_offset < base.intact_end)
    })
}

/// The true epoch and the offset of the last batch of `log`, if a flipped bit has raised its epoch
/// above the partition's. No CRC covers it, and the broker's own metadata may be too old to tell.
fn flipped_epoch(
    p: &PartitionRegistration,
    log: &LogPosition,
    logs: &[(NodeId, &LogPosition)],
) -> Option<(LeaderEpoch, Offset)> {
    let last = log.epochs.first().filter(|last| last.epoch > p.leader_epoch)?;
    let mut all = logs.iter().flat_map(|(_, other)| &other.epochs);
    // Then it is the controller's metadata that is old.
    let is_shared = all.clone().filter(|e| e.epoch == last.epoch).count() > 1;
    if is_shared || log.high_watermark > last.start_offset {
        return None;
    }

    let original = all.find(|e| {
        e.start_offset == last.start_offset
            && e.epoch <= p.leader_epoch
            && (e.epoch ^ last.epoch).count_ones() == 1
    })?;
    Some((original.epoch, last.start_offset))
}

fn committed_end(p: &PartitionRegistration, logs: &[(NodeId, &LogPosition)]) -> Offset {
    // An unclean election voids the high watermarks from before it.
    let current = logs.iter().filter(|(_, log)| last_epoch(log) >= p.unclean_epoch());
    current.map(|(_, log)| log.high_watermark).max().unwrap_or(0)
}

fn rank_logs(
    p: &PartitionRegistration,
    logs: &[(NodeId, &LogPosition)],
    last_leader: Option<&LogPosition>,
) -> Vec<(NodeId, Rank)> {
    let all = || logs.iter().map(|(_, log)| *log);
    let committed = committed_end(p, logs);
    // An unclean election may have chosen records of an older epoch, but not over the last leader's.
    let deleted_epoch = |log: &LogPosition| {
        let is_last_leader = last_leader.is_some_and(|last| std::ptr::eq(last, log));
        log.deleted_epoch.filter(|e| is_last_leader || Some(*e) >= p.unclean_epoch())
    };
    let rank = |log: &LogPosition| {
        // A log whose records all expired knows at most a lower bound of its epoch. All that it had
        // was committed, so no shorter log is better.
        let shorter = all().filter(|other| other.intact_end <= log.intact_end);
        let shorter =
            shorter.filter_map(|other| last_epoch(other).or_else(|| deleted_epoch(other)));
        let epoch = last_epoch(log).or_else(|| shorter.max());
        let (last_epoch, intact_end) =
            flipped_epoch(p, log, logs).unwrap_or_else(|| (epoch.unwrap_or(-1), log.intact_end));
        Rank {
            covers_committed: log.log_end >= committed,
            agrees_with_last_leader: !last_leader.is_some_and(|base| branches_off(log, base)),
            last_epoch,
            intact_end,
        }
    };
    logs.iter().map(|(id, log)| (*id, rank(log))).collect()
}

impl CommandContext<'_> {
    /// What the brokers' reports mean for an election in `p`.
    pub(super) fn advice(
        &self,
        key: PartitionKey,
        p: &PartitionRegistration,
        rules: Rules,
        effect: Effect,
    ) -> Advice {
        let all = p.replicas.iter().map(|n| (*n, self.fitness(key, p, *n)));
        let is_lost =
            |n: &NodeId| self.image().brokers().get(*n).is_none() || self.is_offline(p, *n);
        Advice {
            lost: p.replicas.iter().copied().filter(is_lost).collect(),
            unfit: all.filter(|(_, fitness)| *fitness != Fitness::Fit).collect(),
            recovery: self.recovery(key, p, rules.election == Election::Unclean, effect),
        }
    }

    /// The replica on a new disk that an unclean election must take, for want of any other.
    pub(super) fn emptied_candidate(
        &self,
        key: PartitionKey,
        p: &PartitionRegistration,
        rules: Rules,
        effect: Effect,
    ) -> Option<NodeId> {
        let mut replicas = p.replicas.iter().copied();
        if rules.election != Election::Unclean
            || p.leader.is_some()
            || replicas.clone().any(|n| self.may_lead(p, n, effect))
        {
            return None;
        }

        let is_active = |n| self.image().brokers().is_active(n) && !effect.takes(n);
        replicas.find(|n| is_active(*n) && self.has_reported_log(key, *n))
    }

    /// How long a recovery waits for missing replicas.
    pub(in crate::controller) fn recovery_wait_ms(&self) -> i64 {
        self.settings.session_timeout_ms.min(WAIT_MS_MAX)
    }

    /// The log that `broker` has reported since `p` lost its leader.
    fn position_of(
        &self,
        key: PartitionKey,
        p: &PartitionRegistration,
        broker: NodeId,
    ) -> Option<&LogPosition> {
        let log = &self.report_of(broker)?.logs.get(&key)?.position;
        (log.leader_epoch == p.leader_epoch).then_some(log)
    }

    /// The last leader's log start offset, if `broker` still has records below it.
    fn missed_start(
        &self,
        key: PartitionKey,
        p: &PartitionRegistration,
        broker: NodeId,
    ) -> Option<Offset> {
        let last = self.position_of(key, p, *p.last_known_elr().first()?)?;
        let own = self.position_of(key, p, broker)?;
        let start = last.log_start?.min(own.log_end);
        (own.log_start? < start).then_some(start)
    }

    /// The deletions that keep `broker` from being elected.
    pub(in crate::controller) fn wanted_starts(&self, broker: NodeId) -> Vec<WantedStart> {
        let logs = self.report_of(broker).into_iter().flat_map(|report| &report.logs);
        let wanted = logs.filter_map(|(key, log)| {
            let p = self.image().topics().partition(key.0, key.1)?;
            let log_start = self.missed_start(*key, p, broker)?;
            let wins = self.compare_logs(*key, p, false, Effect::default());
            (wins == Recovery::Elect(broker)).then(|| WantedStart {
                topic_id: log.position.topic_id.clone(),
                partition: key.1,
                leader_epoch: p.leader_epoch,
                log_start,
            })
        });
        wanted.collect()
    }

    fn recovery(
        &self,
        key: PartitionKey,
        p: &PartitionRegistration,
        unclean: bool,
        effect: Effect,
    ) -> Recovery {
        match self.compare_logs(key, p, unclean, effect) {
            Recovery::Elect(n) if !unclean && self.missed_start(key, p, n).is_some() => {
                Recovery::Wait
            }
            decided => decided,
        }
    }

    fn compare_logs(
        &self,
        key: PartitionKey,
        p: &PartitionRegistration,
        unclean: bool,
        effect: Effect,
    ) -> Recovery {
        if p.leader.is_some() {
            return Recovery::Wait;
        }
        let last = p.last_known_elr().first().copied().filter(|n| p.has_replica(*n));
        if p.replicas.len() == 1 || mutant(Mutant::ShortReplicaElected) {
            return Recovery::LastLeader;
        }
        // A log does not change while the partition has no leader, unless its broker restarts.
        let log_of = |n: NodeId| {
            let log = self.report_of(n).filter(|_| effect.unclean != Some(n))?.logs.get(&key)?;
            (log.position.leader_epoch == p.leader_epoch).then_some(log)
        };
        let logs: Vec<_> =
            p.replicas.iter().filter_map(|n| Some((*n, &log_of(*n)?.position))).collect();
        let last_log = last.and_then(log_of);
        let ranks = rank_logs(p, &logs, last_log.map(|log| &log.position));
        let available = ranks.iter().filter(|(n, _)| self.may_lead(p, *n, effect));
        let best = available
            .min_by_key(|(n, rank)| (Reverse(*rank), self.fitness(key, p, *n), Some(*n) != last));
        let Some(&(winner, best)) = best else {
            return if unclean { Recovery::LastLeader } else { Recovery::Wait };
        };
        if unclean {
            let silent = last_log.is_none() && last.is_some_and(|n| self.may_lead(p, n, effect));
            return if silent { Recovery::LastLeader } else { Recovery::Elect(winner) };
        }
        let all_reported = p.replicas.iter().all(|n| log_of(*n).is_some());
        if ranks.iter().any(|(_, rank)| *rank > best) {
            return Recovery::Wait;
        }
        if last.is_some_and(|n| self.is_offline(p, n)) {
            let lost = p.replicas.iter().filter(|n| self.is_offline(p, **n)).count();
            let topic = self.image().topics().by_id(key.0).map_or("", |topic| &topic.name);
            let copies = self.min_isr(topic, reverts::replication_factor(p));
            if lost >= copies || !all_reported {
                return Recovery::Wait;
            }
        }
        if all_reported {
            return Recovery::Elect(winner);
        }

        // A broker without any record has probably lost its disk, unless a majority is as empty.
        let has_records = self.report_of(winner).is_some_and(|report| report.has_records);
        let has_lost_disk = !has_records && logs.len() * 2 <= p.replicas.len();
        let lost_tail =
            last_log.map(|log| &log.position).filter(|log| log.intact_end < log.log_end);
        let known_end = committed_end(p, &logs).max(lost_tail.map_or(0, |log| log.log_end));
        let is_short = has_lost_disk || best.intact_end < known_end;

        let wait = self.recovery_wait_ms();
        let timed_out = last_log.is_some_and(|log| log.since.after_ms(wait) <= self.now.mono);
        if timed_out && !is_short { Recovery::Elect(winner) } else { Recovery::Wait }
    }

    /// `follower` holds committed records that the leader of `leader_epoch` lacks. That disproves
    /// what the ISR and ELR promise, so the partition goes through unclean recovery.
    pub(in crate::controller) fn depose_short_leader(
        &mut self,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        follower: NodeId,
    ) {
        let Some(p) = self.image().topics().partition(key.0, key.1) else { return };
        let Some(leader) = p.leader else { return };
        if p.leader_epoch != leader_epoch || !p.has_replica(follower) {
            return;
        }
        let mut change = PartitionChange::of(key.0, key.1);
        change.leader = Some(None);
        change.isr = Some(if self.image().elr_enabled() { Vec::new() } else { vec![leader] });
        change.elr = Some(Vec::new());
        change.last_known_elr = Some(vec![leader]);
        self.draft.push(Record::PartitionChange(change));
    }
}
