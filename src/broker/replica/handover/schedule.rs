//! Steps the handovers of this broker's partitions when they are due. Synchronous, so that the
//! simulation runs it too. A partition without a handover costs nothing here.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::task::AtomicWaker;

use super::machine::Effect;
use crate::{
    base::{Mono, NodeId, Now, TopicPartition, Uuid},
    pb::controller as pb,
    replica::{
        partition::{Partition, safe_copy::LogEnd},
        table::{ReplicaTable, Slot},
    },
    wire::safe_copy::SyncReplica,
};

/// The pause for a partition whose disk is stalled or has failed.
const STALLED_PAUSE_MS: i64 = 1000;

/// What the partitions share with the schedule.
#[derive(Debug, Default)]
pub(in crate::replica) struct Shared {
    /// Partitions with news. They list themselves here under their own lock.
    woken: Mutex<BTreeSet<TopicPartition>>,
    waker: AtomicWaker,
    /// The broker is stopping: see `drain`. Never reset.
    is_leaving: AtomicBool,
    /// The proposals of the drain that are yet to be sent.
    notices: Mutex<Vec<pb::HandOverItem>>,
}

impl Shared {
    pub(in crate::replica) fn wake(&self, tp: &TopicPartition) {
        self.woken.lock().unwrap_or_else(PoisonError::into_inner).insert(tp.clone());
        self.waker.wake();
    }

    /// Notifies the controller, once, that the replicas `behind` lack acknowledged records.
    pub(super) fn report_behind(&self, slot: &Slot, partition: &Partition, behind: &[NodeId]) {
        let behind = behind.iter().map(|id| id.0).collect();
        let notice = pb::HandOverItem { behind, ..proposal(slot, partition) };
        self.notices.lock().unwrap_or_else(PoisonError::into_inner).push(notice);
        self.wake(&slot.id());
    }

    fn take_notices(&self) -> Vec<pb::HandOverItem> {
        std::mem::take(&mut self.notices.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn take_woken(&self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut self.woken.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn poll_woken(&self, cx: &Context<'_>) -> Poll<()> {
        self.waker.register(cx.waker());
        let is_idle = self.woken.lock().unwrap_or_else(PoisonError::into_inner).is_empty();
        if is_idle { Poll::Pending } else { Poll::Ready(()) }
    }

    pub(super) fn begin_leaving(&self) {
        self.is_leaving.store(true, Ordering::SeqCst);
    }

    pub(in crate::replica) fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::SeqCst)
    }
}

/// A request for a safe copy.
#[derive(Debug, Clone)]
pub struct SyncCall {
    /// May be this broker.
    pub broker: NodeId,
    pub replica: SyncReplica,
    partition_epoch: i32,
}

impl SyncCall {
    /// The broker's read-back has failed with `error`. This leader may be able to replace the object.
    pub(super) fn note_failure(&self, table: &ReplicaTable, error: &str) {
        let Some(slot) = table.by_id(self.replica.topic_id, self.replica.partition) else { return };
        if slot.try_lock().is_ok_and(|mut partition| partition.suspect_segment(error)) {
            table.tiered.hurry_read_back((slot.topic_id, slot.partition));
        }
    }

    /// The broker has responded that its copy is safe.
    pub fn confirm(&self, table: &ReplicaTable) {
        let Some(slot) = table.by_id(self.replica.topic_id, self.replica.partition) else { return };
        // Without the lock the request is repeated.
        let Ok(mut partition) = slot.try_lock() else { return };

        if self.replica.reads_back && !partition.check_move(self.broker, self.partition_epoch) {
            drop(partition);
            table.tiered.hurry_read_back((slot.topic_id, slot.partition));
            return;
        }

        let end = LogEnd { offset: self.replica.log_end, last_epoch: self.replica.last_epoch };
        if let Some(handover) = &mut partition.handover {
            handover.synced(self.broker, self.partition_epoch, end);
        }
        partition.wake_handover();
    }
}

/// The requests to make. One that is lost is repeated.
#[derive(Debug, Default)]
pub struct Requests {
    pub syncs: Vec<SyncCall>,
    pub proposals: Vec<pb::HandOverItem>,
}

/// Starts the handovers that the controller wants.
pub fn want(table: &ReplicaTable, all: &[pb::WantedLeader]) {
    for wanted in all {
        let topic_id = wanted.topic_id.as_ref().try_into().map(Uuid);
        let Some(slot) = topic_id.ok().and_then(|id| table.by_id(id, wanted.partition)) else {
            continue;
        };
        if let Ok(mut partition) = slot.lock_led(wanted.leader_epoch) {
            partition.hand_over(|handover| handover.want(NodeId(wanted.successor)));
        }
    }
}

/// When each handover is due.
#[derive(Debug, Default)]
pub struct Schedule {
    due: BTreeMap<TopicPartition, Mono>,
    /// The entries of `due`, by time.
    order: BTreeSet<(Mono, TopicPartition)>,
}

impl Schedule {
    /// When [`Schedule::run`] has work, unless a partition has news before.
    #[must_use]
    pub fn next_deadline(&self) -> Mono {
        self.order.first().map_or(Mono::NEVER, |(at, _)| *at)
    }

    /// Steps the handovers that are due or have news. May wait for the disk, to load logs.
    pub fn run(&mut self, table: &ReplicaTable) -> Requests {
        let now = table.clock.now();
        let mut ready = table.brokers.handovers.take_woken();
        let due = self.order.iter().take_while(|(at, _)| *at <= now.mono);
        ready.extend(due.map(|(_, tp)| tp.clone()));

        let mut requests = Requests::default();
        for tp in ready {
            if let Some(at) = self.due.remove(&tp) {
                self.order.remove(&(at, tp.clone()));
            }
            let slot = table.by_name(&tp.topic, tp.partition);
            if let Some(at) = slot.and_then(|slot| step(&slot, now, &mut requests)) {
                self.due.insert(tp.clone(), at);
                self.order.insert((at, tp));
            }
        }
        requests.proposals.extend(table.brokers.handovers.take_notices());
        assert_eq!(self.due.len(), self.order.len());
        requests
    }
}

fn step(slot: &Slot, now: Now, requests: &mut Requests) -> Option<Mono> {
    let retry = Some(now.mono.after_ms(STALLED_PAUSE_MS));
    let Ok(mut partition) = slot.lock_for_io() else { return retry };
    partition.handover.as_ref()?;

    let mut effects = Vec::new();
    let next = partition.step_handover(now, &mut effects).unwrap_or(retry);
    for effect in effects {
        match effect {
            Effect::Sync { broker, end } => requests.syncs.push(SyncCall {
                broker,
                replica: SyncReplica {
                    topic_id: slot.topic_id,
                    partition: slot.partition,
                    log_end: end.offset,
                    last_epoch: end.last_epoch,
                    reads_back: true,
                },
                partition_epoch: partition.partition_epoch,
            }),
            Effect::Propose { safe_copies, successor } => {
                requests.proposals.push(pb::HandOverItem {
                    safe_copies: safe_copies.iter().map(|id| member(&partition, *id)).collect(),
                    successor: successor.map(|id| member(&partition, id)),
                    ..proposal(slot, &partition)
                });
            }
            Effect::GaveUp(lagging) => tracing::warn!(
                partition = %slot.id(),
                "Failed to hand over the leadership, and keeping it: {lagging}. Check its log and \
                 its connection to this broker"
            ),
        }
    }
    next
}

/// An empty proposal in the current epochs.
fn proposal(slot: &Slot, partition: &Partition) -> pb::HandOverItem {
    pb::HandOverItem {
        topic_id: Bytes::copy_from_slice(&slot.topic_id.0),
        partition: slot.partition,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        ..pb::HandOverItem::default()
    }
}

/// With the broker epoch of its fetches: a later incarnation may have lost what those reported.
fn member(partition: &Partition, id: NodeId) -> pb::IsrMember {
    let epoch = partition.leader().map(|leader| leader.broker_epoch(id, &partition.brokers));
    pb::IsrMember { broker_id: id.0, broker_epoch: epoch.unwrap_or(-1) }
}
