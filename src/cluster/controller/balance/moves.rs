//! Makes the planned moves a few at a time, as ordinary reassignments, and watches them.
//!
//! The replicas of a failed log directory are rebuilt in another directory of their broker if
//! possible. Such a rebuild cannot be reverted, so it waits for space.
//!
//! A new replica in the ISR counts towards `min.insync.replicas`. While too few original replicas
//! are in the ISR or eligible, a cancelled move completes with that replica, and drops only the new
//! replicas that are behind. If that replica has since left the ISR, it is dropped after two
//! minutes without progress, so that the partition can be repaired.

use std::collections::{BTreeMap, VecDeque};

use super::{
    blockers::Blocker,
    blockers::is_read_back,
    capacity::{Capacity, bound},
    has_work,
    model::{Model, State},
    planner::{self, Change, Scope, Step},
};
use crate::{
    base::{ErrorCode, Mono, NodeId, limits::suspicion_slack},
    controller::{
        backlog::Task,
        command::ApiError,
        context::CommandContext,
        index::{PartitionKey, is_reassigning},
    },
    metadata::{
        PartitionRegistration,
        management::{Goal, ManagementRecord, ReplicaMove},
        reverts::is_reverting,
    },
};

const BUSY_TICK_MS: i64 = 100;
const IDLE_TICK_MS: i64 = 1000;
/// After a plan without moves: the pause while an operator waits, and the one in `auto` mode.
const RETRY_MS: i64 = 2000;
const AUTO_INTERVAL_MS: i64 = 60_000;
/// In `auto` mode brokers that join one after the other are planned for together.
const SETTLE_MS: i64 = 10_000;
/// An evacuation waits so long for a broker that may only be restarting.
const RESTART_MS: i64 = 60_000;
/// A move that copies nothing for so long is reverted, and planned again.
const STALL_MS: i64 = 120_000;
/// A move between directories reports no progress while it is read back, at this rate or faster.
const READ_BACK_BYTES_PER_MS: u64 = 5 << 10;
/// Twice the default of `file.delete.delay.ms`.
pub(super) const FREED_AFTER_MS: i64 = 120_000;
/// Sizes change during a run, so it ends after so many plans even if another would move more.
const PASSES_MAX: u32 = 5;
/// A broker sends or receives five large replicas at a time, or 500 small ones.
const BUDGET: u32 = 500;
const LARGE_COST: u32 = 100;
const LARGE_BYTES: u64 = 1 << 20;
/// Planned steps that one tick looks at.
const LOOKAHEAD: usize = 2000;

type Spent = BTreeMap<NodeId, u32>;

const fn cost(bytes: u64) -> u32 {
    if bytes < LARGE_BYTES { 1 } else { LARGE_COST }
}

/// The brokers that a started move copies to.
pub(super) fn receivers(m: &ReplicaMove, p: &PartitionRegistration) -> Vec<NodeId> {
    m.directory.map_or_else(|| p.adding().to_vec(), |(broker, _)| vec![broker])
}

/// Whether a broker copies the replica from one of its directories to another.
pub(super) fn is_local(m: &ReplicaMove) -> bool {
    m.directory.is_some() && m.goal != Goal::Evacuate
}

fn state_of(states: &[(NodeId, State)], id: NodeId) -> State {
    states.iter().find(|(other, _)| *other == id).map_or(State::Dead, |(_, state)| *state)
}

impl CommandContext<'_> {
    pub(in crate::controller) fn balance_if_due(&mut self) {
        self.grow_if_due();
        let now = self.now.mono;
        if now < self.balancer.next_tick {
            return;
        }
        self.purge_expired();
        self.balancer.elects &= self.awaits_handovers();
        let states = self.broker_states();
        if states != self.balancer.states {
            let is_awaited = self.is_awaited() || states.iter().any(|(_, s)| *s == State::Dead);
            self.balancer.queue.clear();
            self.balancer.next_plan = now.after_ms(if is_awaited { 0 } else { SETTLE_MS });
            self.balancer.states.clone_from(&states);
        }
        let spent = self.watch_moves(&states);
        let capacity = self.revert_overflowing();
        if !self.balances() && !self.is_awaited() {
            self.balancer.queue.clear();
        } else if self.balancer.queue.is_empty() && self.balancer.next_plan <= now {
            self.make_plan(&states);
        }
        self.start_moves(spent, capacity);
        self.advance_decommissions();
        let is_busy = !self.image().management().moves().is_empty()
            || self.is_awaited()
            || self.balancer.elects;
        self.balancer.next_tick = match is_busy || !self.balancer.queue.is_empty() {
            true => now.after_ms(BUSY_TICK_MS),
            false if has_work(self.image(), self.policy) => now.after_ms(IDLE_TICK_MS),
            false => Mono::NEVER,
        };
    }

    /// Whether all goals count, not only decommissions.
    pub(super) fn balances(&self) -> bool {
        self.image().management().run().is_some() || self.policy().is_auto
    }

    /// Whether an operator has requested moves.
    fn is_awaited(&self) -> bool {
        let management = self.image().management();
        management.run().is_some() || management.leaving().next().is_some()
    }

    /// The highest rate that an operator has requested, else the configured one.
    pub(super) fn throttle(&self) -> u64 {
        let management = self.image().management();
        let removals = management.decommissions().filter(|(_, d)| !d.is_done);
        let requested = removals.map(|(_, d)| d.throttle).chain(management.run()).max();
        requested.filter(|rate| *rate > 0).unwrap_or_else(|| self.policy().throttle)
    }

    /// Ends the moves that are complete, stalled or no longer wanted. Returns what the others
    /// spend.
    pub(super) fn watch_moves(&mut self, states: &[(NodeId, State)]) -> Spent {
        let (mut spent, mut complete) = (Spent::new(), Vec::new());
        let (now, throttle, balances) = (self.now.mono, self.throttle(), self.balances());
        let moves = self.image().management().moves().clone();
        self.balancer.progress.retain(|key, _| moves.contains_key(key));
        for (key, m) in moves {
            let Some(p) = self.image().topics().partition(key.0, key.1).cloned() else { continue };
            let (size, copied) = (self.balancer.usage.size(key), self.balancer.usage.copied(key));
            let progress = self.balancer.progress.entry(key).or_insert((copied, now));
            if progress.0 != copied {
                *progress = (copied, now);
            }
            let read_back_ms = if is_local(&m) { copied / READ_BACK_BYTES_PER_MS } else { 0 };
            let is_stalled = progress.1.after_ms(STALL_MS + read_back_ms.cast_signed()) <= now
                && !is_read_back(&p);
            let leaves =
                |id: &NodeId| matches!(state_of(states, *id), State::Leaving | State::Dead);
            let is_lost = |id: &NodeId| leaves(id) || self.is_offline(&p, *id);
            let is_complete = match m.directory {
                Some((broker, dir)) if is_local(&m) => p.directory(broker).is_none_or(|d| d == dir),
                // A replica that is being rebuilt has nowhere to go back to.
                Some((broker, dir)) => {
                    p.isr.contains(&broker) || p.directory(broker) != Some(dir) || is_lost(&broker)
                }
                None => !is_reassigning(&p),
            };
            let raises_factor = m.directory.is_none() && p.removing().is_empty();
            let is_wanted = !receivers(&m, &p).iter().any(is_lost)
                && (raises_factor
                    || p.removing().iter().any(|id| state_of(states, *id) == State::Leaving)
                    || (balances
                        && (m.goal != Goal::Evacuate || p.removing().iter().any(is_lost))));
            if is_complete {
                complete.extend((balances && m.directory.is_none()).then_some(key));
                self.draft.push(ManagementRecord::Move(key, None).into());
                continue;
            }
            // No plan replaces a replica of a moving partition. The next one has this move again.
            let lost = self.awaited_replicas(key).into_iter().find(is_lost);
            if let Some(change) = lost.and_then(|lost| self.remove_instead(key, lost)) {
                self.draft.push(change);
                continue;
            }
            if (is_stalled || !is_wanted || is_reverting(&p)) && self.revert(key, &m) {
                continue;
            }
            let inflow = size.bytes_per_second;
            if m.throttle != throttle || inflow > m.inflow + throttle / 10 {
                let faster = ReplicaMove { throttle, inflow: inflow.max(m.inflow), ..m };
                self.draft.push(ManagementRecord::Move(key, Some(faster)).into());
            }
            for broker in receivers(&m, &p).into_iter().chain(p.leader) {
                *spent.entry(broker).or_default() += cost(size.bytes);
            }
            let mover = m.directory.filter(|_| is_local(&m)).map(|(broker, _)| broker);
            let left = p.removing().iter().copied().chain(mover);
            for dir in left.filter_map(|broker| p.directory(broker)) {
                self.balancer.usage.settling.insert(dir, now.after_ms(FREED_AFTER_MS));
            }
        }
        self.begin(Task::Prefer, complete);
        spent
    }

    /// Ends a move where it began, if that is possible. A broker gives up a move between its
    /// directories when the record goes. The record of a reassignment stays during its read-back.
    pub(super) fn revert(&mut self, key: PartitionKey, m: &ReplicaMove) -> bool {
        let progress = self.balancer.progress.get(&key);
        let is_stalled = progress.is_some_and(|(_, at)| at.after_ms(STALL_MS) <= self.now.mono);
        let is_reverted =
            is_local(m) || (m.directory.is_none() && self.revert_reassignment(key, is_stalled));
        if is_reverted {
            self.balancer.usage.forget_move(key);
            let p = self.image().topics().partition(key.0, key.1);
            if !p.is_some_and(|p| is_reverting(p)) {
                self.draft.push(ManagementRecord::Move(key, None).into());
            }
        }
        is_reverted
    }

    /// Why no plan can be made yet.
    fn unreported(&self, states: &[(NodeId, State)]) -> Option<String> {
        let up = states.iter().filter(|(_, state)| *state == State::Up);
        let mut up = up.filter_map(|(id, _)| self.image().brokers().get(*id));
        let id = up.find(|b| !self.balancer.usage.has_report(b.id, b.epoch))?.id;
        Some(format!("broker {id} has not reported the sizes of its replicas: it has just started"))
    }

    /// The tools send a request again that is rejected here.
    pub(super) fn require_reports(&self, states: &[(NodeId, State)]) -> Result<(), ApiError> {
        self.unreported(states).map_or(Ok(()), |why| {
            Err(ApiError::new(ErrorCode::BrokerNotAvailable, format!("No plan yet: {why}.")))
        })
    }

    /// Why only evacuations can be planned.
    pub(super) fn down_broker(states: &[(NodeId, State)]) -> Option<String> {
        let (id, _) = states.iter().find(|(_, state)| *state == State::Down)?;
        Some(format!("broker {id} is down: start it, or run `vltava decommission {id}`"))
    }

    fn make_plan(&mut self, states: &[(NodeId, State)]) {
        let (now, balances) = (self.now.mono, self.balances());
        let is_moving = !self.image().management().moves().is_empty();
        let down = Self::down_broker(states);
        let is_restarting = |(id, state): &(NodeId, State)| {
            let since = self.balancer.down_since.get(id);
            *state == State::Down && since.is_none_or(|at| now < at.after_ms(RESTART_MS))
        };
        let waits = down.clone().filter(|_| states.iter().any(is_restarting));
        let unsupported = || self.management_unsupported();
        if let Some(why) = waits.or_else(|| self.unreported(states)).or_else(unsupported) {
            self.balancer.blockers = vec![Blocker::general(why)];
            return;
        }
        let is_run = self.image().management().run().is_some();
        let mut model = self.model(states);
        let (scope, next_due) = match (is_run, balances) {
            (true, _) => (Scope::Run, Mono::NEVER),
            (false, true) => (Scope::Auto, self.postpone_offline(&mut model)),
            (false, false) => (Scope::Drain, Mono::NEVER),
        };
        let plan = planner::plan(model, scope);
        self.balancer.blockers = self.plan_blockers(&plan);
        self.balancer.blockers.extend(down.clone().filter(|_| balances).map(Blocker::general));
        // The next plan follows the last move. Before that it would see sizes that are changing.
        let pause = if self.is_awaited() { RETRY_MS } else { AUTO_INTERVAL_MS };
        let slack = suspicion_slack(plan.after.partitions.len());
        self.balancer.next_plan = now.after_ms(pause).after(slack).min(next_due);
        let is_over = plan.steps.is_empty() || self.balancer.passes >= PASSES_MAX;
        // A plan beside running moves is no pass, so changing sizes could prolong a run for ever.
        let can_wait = is_moving && plan.steps.iter().all(|step| step.goal >= Goal::Bytes);
        if is_run && is_over && !is_moving && down.is_none() {
            self.draft.push(ManagementRecord::BalanceRun(None).into());
            self.elect_preferred();
            self.balancer.elects = true;
        } else if !is_run || !(is_over || can_wait) {
            self.balancer.passes += u32::from(is_run && !is_moving && down.is_none());
            self.balancer.queue = plan.steps.into();
        }
    }

    /// Gives a failed log directory as long to come back as a dead broker. Returns when the next
    /// one is due.
    fn postpone_offline(&mut self, model: &mut Model) -> Mono {
        let (now, wait_ms) = (self.now.mono, self.policy().dead_broker_ms);
        let before = std::mem::take(&mut self.balancer.offline_since);
        let mut next_due = Mono::NEVER;
        model.offline.retain(|replica| {
            let dir = (model.brokers[replica.broker].id, replica.dir);
            let since = before.get(&dir).copied().unwrap_or(now);
            self.balancer.offline_since.insert(dir, since);
            let due = since.after_ms(wait_ms);
            if now < due {
                next_due = next_due.min(due);
            }
            due <= now
        });
        next_due
    }

    pub(super) fn start_moves(&mut self, mut spent: Spent, mut capacity: Capacity) {
        let (mut waiting, mut reordered) = (VecDeque::new(), Vec::new());
        for _ in 0..LOOKAHEAD {
            let Some(step) = self.balancer.queue.pop_front() else { break };
            let (key, receivers) = (step.key, step.receivers());
            let Some(p) = self.image().topics().partition(key.0, key.1).cloned() else { continue };
            let involved = || receivers.iter().copied().chain(p.leader);
            let is_spent = |id| spent.get(&id).is_some_and(|n| n + cost(step.bytes) > BUDGET);
            let is_moving = self.image().management().moves().contains_key(&key);
            if is_moving || (!receivers.is_empty() && involved().any(is_spent)) {
                waiting.push_back(step);
            } else if !capacity.claim(
                &step.targets(),
                self.balancer.usage.size(key).bytes,
                bound(step.goal),
            ) {
                // The next plan finds another target, or names the obstacle.
                continue;
            } else if self.start(&step, &p) {
                match receivers.is_empty() {
                    true => reordered.push(key),
                    false => {
                        involved().for_each(|id| *spent.entry(id).or_default() += cost(step.bytes))
                    }
                }
            }
        }
        waiting.into_iter().rev().for_each(|step| self.balancer.queue.push_front(step));
        self.begin(Task::Prefer, reordered);
    }

    /// Returns `false` if the partition has changed since the plan; the next plan has it again.
    fn start(&mut self, step: &Step, p: &PartitionRegistration) -> bool {
        let (key, receivers) = (step.key, step.receivers());
        let (is_unchanged, directory) = match step.change {
            Change::Replicas { ref from, .. } => (**from == *p.replicas, None),
            Change::Directory(broker, dir) => (p.has_replica(broker), Some((broker, dir))),
        };
        if !is_unchanged || is_reassigning(p) || p.leader.is_none() {
            return false;
        }
        let inflow = self.balancer.usage.size(key).bytes_per_second;
        let state = ReplicaMove { goal: step.goal, throttle: self.throttle(), inflow, directory };
        let mut records = Vec::new();
        if !receivers.is_empty() {
            records.push(ManagementRecord::Move(key, Some(state)).into());
        }
        match step.change {
            Change::Replicas { ref to, .. } => records.extend(self.reassignment(key, to)),
            Change::Directory(..) if is_local(&state) => {}
            Change::Directory(broker, dir) => match self.rebuild(key, broker, dir) {
                Some(changes) => records.extend(changes),
                None => return false,
            },
        }
        let is_started = self.write_managed(records).is_ok();
        if is_started && !receivers.is_empty() {
            self.balancer.usage.begin_move(key, &receivers);
            self.balancer.progress.insert(key, (0, self.now.mono));
            self.balancer.reverted.retain(|reverted| reverted.key != key);
        }
        is_started
    }
}
