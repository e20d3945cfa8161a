//! Requests ISR changes from the controller (AlterPartition): at once where a follower caught up,
//! every half `replica.lag.time.max.ms` where one lags. One request is under way at a time; what
//! comes meanwhile goes together in the next (`DefaultAlterPartitionManager`).

use std::{future::poll_fn, sync::Arc, time::Duration};

use tokio::{sync::watch, task::JoinSet, time::Instant};

use super::{
    partition::leader::{CommittedIsr, IsrProposal},
    table::{ReplicaTable, Slot},
};
use crate::{
    base::{Backoff, ErrorCode, NodeId},
    controller::{
        ControllerClient,
        command::{SubmitBody, SubmitCommand},
    },
    net::adaptive_timeout::AdaptiveTimeout,
    pb::controller as pb,
};

/// Partitions in one request.
const BATCH_MAX: usize = 2000;
/// Changes of one response that get a log line each. A broker that returns joins every ISR.
const LOGGED_MAX: usize = 100;
/// First pause after a request that has to be made again; it doubles up to [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// What the driver works with.
#[derive(Debug)]
pub struct IsrDriver {
    /// The replicas.
    pub table: Arc<ReplicaTable>,
    /// The way to the controller.
    pub client: ControllerClient,
    /// This broker's epoch; -1 while it is not registered.
    pub epoch: watch::Receiver<i64>,
    /// `replica.lag.time.max.ms`.
    pub lag_max: Duration,
}

/// A partition, its proposal, and the ISR that the proposal replaces.
type PendingProposal = (Arc<Slot>, IsrProposal, Vec<i32>);

impl IsrDriver {
    /// Starts the task; it ends when `stop` turns true.
    pub fn start(self, tasks: &mut JoinSet<()>, mut stop: watch::Receiver<bool>) {
        tasks.spawn(async move {
            tokio::select! {
                () = self.run() => {}
                _ = stop.wait_for(|s| *s) => {}
            }
        });
    }

    async fn run(self) {
        let every = (self.lag_max / 2).max(Duration::from_millis(1));
        let (mut tick, mut retry) = (Instant::now() + every, Instant::now());
        let (mut queue, mut again) = (Vec::new(), Vec::new());
        let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
        let mut adaptive_timeout = AdaptiveTimeout::default();
        loop {
            tokio::select! {
                due = poll_fn(|cx| self.table.isr.poll_due(cx)) => queue.extend(due),
                () = tokio::time::sleep_until(tick) => {
                    queue.extend(lagging(&self.table));
                    tick = Instant::now() + every;
                }
                () = tokio::time::sleep_until(retry), if !again.is_empty() => {
                    queue.append(&mut again);
                }
            }
            while !queue.is_empty() {
                let failed = self.send(self.collect(&mut queue), &mut adaptive_timeout).await;
                if failed.is_empty() {
                    backoff.reset();
                } else {
                    retry = Instant::now() + backoff.next_delay();
                }
                again.extend(failed);
            }
        }
    }

    /// The proposals of the partitions in `queue`, for one request.
    fn collect(&self, queue: &mut Vec<Arc<Slot>>) -> Vec<PendingProposal> {
        let now = self.table.clock.now();
        let mut pending = Vec::new();
        while pending.len() < BATCH_MAX
            && let Some(slot) = queue.pop()
        {
            // Followers cannot fetch from a stalled leader, which must not remove them for that.
            let Ok(mut partition) = slot.lock_for_io() else { continue };
            let before: Vec<i32> = isr_of(partition.leader().map_or(&[], |l| l.isr()));
            let Some(proposal) = partition.isr_proposal(now) else { continue };
            drop(partition);
            let isr: Vec<i32> = proposal.isr.iter().map(|(id, _)| id.0).collect();
            tracing::debug!(partition = %slot.id(), ?before, ?isr, "Requesting an ISR change");
            pending.push((slot, proposal, before));
        }
        pending
    }

    /// Sends one request; returns the partitions that want to retry.
    async fn send(
        &self,
        pending: Vec<PendingProposal>,
        adaptive_timeout: &mut AdaptiveTimeout,
    ) -> Vec<Arc<Slot>> {
        if pending.is_empty() {
            return Vec::new();
        }
        let began = Instant::now();
        let responses = self.send_proposals(&pending, adaptive_timeout.timeout()).await;
        adaptive_timeout.record(began.elapsed());

        let now = self.table.clock.now();
        let (mut again, mut changed) = (Vec::new(), 0);
        for (at, (slot, proposal, before)) in pending.into_iter().enumerate() {
            let result = match &responses {
                Ok(responses) => {
                    responses.get(at).map_or(Err(ErrorCode::UnknownServerError), committed_isr)
                }
                Err(code) => Err(*code),
            };
            if let Err(code @ (ErrorCode::IneligibleReplica | ErrorCode::NewLeaderElected)) =
                &result
            {
                // Expected while a follower's directory is full or stalled, and after a reassignment.
                tracing::debug!(partition = %slot.id(), %code, "Failed to alter the ISR");
            } else if let Err(code) = &result {
                tracing::info!(partition = %slot.id(), %code, "Failed to alter the ISR");
            }
            // Not by comparing the partition: the metadata often gets there before the response.
            if let Ok(result) = &result {
                self.table.replication.isr_changed(before.len(), result.isr.len());
                changed += 1;
                if changed <= LOGGED_MAX {
                    log_change(&slot, &before, &proposal, &isr_of(&result.isr));
                }
            }
            let outcome = slot.update(move |p| p.on_isr_response(&proposal, result, now));
            if outcome == Some(true) {
                again.push(slot);
            }
        }
        if changed > LOGGED_MAX {
            tracing::info!("Changed the ISR of {} more partitions", changed - LOGGED_MAX);
        }
        again
    }

    async fn send_proposals(
        &self,
        pending: &[PendingProposal],
        timeout: Duration,
    ) -> Result<Vec<pb::AlterPartitionResult>, ErrorCode> {
        let broker_epoch = *self.epoch.borrow();
        if broker_epoch < 0 {
            return Err(ErrorCode::StaleBrokerEpoch);
        }
        let command = SubmitCommand::AlterPartition(pb::AlterPartition {
            broker_id: self.table.node_id.0,
            broker_epoch,
            partitions: pending.iter().map(item).collect(),
        });
        let reply = self.client.submit(command, timeout).await;
        let reply = reply.map_err(|e| {
            tracing::warn!("Failed to send AlterPartition to the controller: {e}");
            ErrorCode::RequestTimedOut
        })?;
        check(reply.error)?;
        match reply.reply {
            Some(SubmitBody::AlterPartition(body)) => {
                check(body.error)?;
                Ok(body.partitions)
            }
            _ => Err(ErrorCode::UnknownServerError),
        }
    }
}

/// Logs a change that the controller has accepted.
fn log_change(slot: &Slot, before: &[i32], proposal: &IsrProposal, after: &[i32]) {
    let only_in = |all: &[i32], others: &[i32]| -> Vec<i32> {
        all.iter().filter(|id| !others.contains(id)).copied().collect()
    };
    let (removed, added) = (only_in(before, after), only_in(after, before));
    let was_proposed = |id: &i32| proposal.isr.iter().any(|(node, _)| node.0 == *id);
    if !removed.is_empty() && removed.iter().all(was_proposed) {
        tracing::info!(
            partition = %slot.id(),
            "Changing ISR from {before:?} to {after:?}: the reassignment is complete"
        );
    } else if !removed.is_empty() {
        tracing::info!(
            partition = %slot.id(),
            "Shrinking ISR from {before:?} to {after:?}. Out of sync replicas: {removed:?} did \
             not catch up within replica.lag.time.max.ms"
        );
    } else if !added.is_empty() {
        tracing::info!(
            partition = %slot.id(),
            "Expanding ISR from {before:?} to {after:?}: {added:?} caught up"
        );
    }
}

/// Partitions where a follower lags; those that need to be looked at again stay in the queue.
fn lagging(table: &ReplicaTable) -> Vec<Arc<Slot>> {
    let now = table.clock.now();
    let watched = table.isr.take_watched();
    for slot in &watched {
        let lags = slot.try_lock().map_or(true, |mut p| p.look_after(now));
        if lags {
            table.isr.watch(slot);
        }
    }
    watched
}

fn isr_of(isr: &[NodeId]) -> Vec<i32> {
    isr.iter().map(|id| id.0).collect()
}

fn code(number: i32) -> ErrorCode {
    i16::try_from(number).map_or(ErrorCode::UnknownServerError, ErrorCode::from_code)
}

fn check(number: i32) -> Result<(), ErrorCode> {
    if number == 0 { Ok(()) } else { Err(code(number)) }
}

fn item((slot, proposal, _): &PendingProposal) -> pb::AlterPartitionItem {
    let member =
        |(id, epoch): &(NodeId, i64)| pb::IsrMember { broker_id: id.0, broker_epoch: *epoch };
    pb::AlterPartitionItem {
        topic_id: slot.topic_id.0.to_vec().into(),
        partition: slot.partition,
        leader_epoch: proposal.leader_epoch,
        partition_epoch: proposal.partition_epoch,
        isr: proposal.isr.iter().map(member).collect(),
        leader_recovery_state: proposal.recovery.code().into(),
    }
}

fn committed_isr(result: &pb::AlterPartitionResult) -> Result<CommittedIsr, ErrorCode> {
    check(result.error)?;
    Ok(CommittedIsr {
        leader_epoch: result.leader_epoch,
        partition_epoch: result.partition_epoch,
        isr: result.isr.iter().map(|id| NodeId(*id)).collect(),
    })
}
