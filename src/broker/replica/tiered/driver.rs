//! Schedules the steps of tiered partitions in four lanes, so that DeleteRecords, a new replica and
//! local retention wait neither for uploads nor for each other.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    future::poll_fn,
    sync::{Arc, atomic::Ordering},
    task::Poll,
    time::Duration,
};

use futures::future::BoxFuture;
use tokio::{
    sync::watch,
    task::{JoinSet, spawn_blocking},
    time::{MissedTickBehavior, interval, sleep},
};

use super::{Backlog, Host, Job, Worker, status::Ordered};
use crate::{
    base::{LeaderEpoch, Mono, NodeId},
    controller::ControllerClient,
    metadata::{
        Image,
        tiers::{Head, Key, Tiers},
    },
    pb::{controller as pb, controller::submit_request::Command, tier::PartitionHead},
    replica::table::ReplicaTable,
    tier::{Tier, TierError, hold::Hold, keeper_driver::submit, ownership::holds_objects},
};

/// Steps that run at a time in each lane.
const STEPS_MAX: usize = 16;
/// After a failure a partition's lane rests for so long.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const LOG_EVERY_MS: i64 = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lane {
    Start,
    CatchUp,
    Trim,
    Copy,
}

pub(super) type Trims = tokio::sync::broadcast::Sender<Key>;

const LANES: [Lane; 4] = [Lane::Start, Lane::CatchUp, Lane::Trim, Lane::Copy];

/// What the driver needs of its broker.
pub struct TierDriver {
    /// The replicas.
    pub table: Arc<ReplicaTable>,
    /// The bucket.
    pub tier: Arc<Tier>,
    /// The way to the controller, and to the metadata.
    pub client: ControllerClient,
    /// This broker's epoch.
    pub epoch: watch::Receiver<i64>,
    /// `remote.log.manager.task.interval.ms`.
    pub interval: Duration,
    /// `log.segment.delete.delay.ms`: uploads of a deleted topic have ended by then.
    pub purge_delay_ms: i64,
}

impl Host for TierDriver {
    fn node_id(&self) -> NodeId {
        self.table.node_id
    }

    fn tiers(&self) -> Tiers {
        Tiers::clone(&self.table.tiered.tiers.load())
    }

    fn run(&self, key: Key, job: Job) -> BoxFuture<'_, ()> {
        let table = Arc::clone(&self.table);
        let run = move || {
            let slot = table.by_id(key.0, key.1)?;
            job(&mut *slot.lock_for_io().ok()?, table.clock.now());
            Some(())
        };
        Box::pin(async { _ = spawn_blocking(run).await })
    }

    fn settle(&self, key: Key) -> BoxFuture<'_, ()> {
        let table = Arc::clone(&self.table);
        let settle = move || table.settle(key);
        Box::pin(async { _ = spawn_blocking(settle).await })
    }

    fn commit(
        &self,
        key: Key,
        leader_epoch: LeaderEpoch,
        previous: u64,
        head: Option<Head>,
    ) -> BoxFuture<'_, Result<(), TierError>> {
        let (broker_id, broker_epoch) = (self.table.node_id.0, *self.epoch.borrow());
        let change = Some(PartitionHead::of(key, head).into());
        let command = Command::ChangeTier(pb::ChangeTier {
            broker_id,
            broker_epoch,
            leader_epoch,
            previous,
            change,
        });
        Box::pin(submit(&self.client, command))
    }
}

/// The partitions of one lane, each at most once.
#[derive(Debug, Default)]
struct Queue {
    order: VecDeque<Key>,
    queued: BTreeSet<Key>,
    /// Whether each was requested again since its step began.
    running: BTreeMap<Key, bool>,
}

impl Queue {
    fn add(&mut self, key: Key) {
        if let Some(again) = self.running.get_mut(&key) {
            *again = true;
        } else if self.queued.insert(key) {
            self.order.push_back(key);
        }
    }

    fn next(&mut self) -> Option<Key> {
        let key = (self.running.len() < STEPS_MAX).then(|| self.order.pop_front())??;
        self.queued.remove(&key);
        self.running.insert(key, false);
        Some(key)
    }
}

/// Whether the broker that deletes the objects of deleted topics, and uploads the metadata, is
/// `me`.
#[must_use]
pub fn runs_cleanup(image: &Image, me: NodeId) -> bool {
    let able = image
        .brokers()
        .alive()
        .filter(|b| b.features.contains_key(crate::metadata::features::REMOTE_STORAGE));
    able.map(|b| b.id).min() == Some(me)
}

pub(crate) fn is_gone(image: &Image, (topic, _): Key) -> bool {
    image.topics().by_id(topic).is_none() && !image.management().deleted().contains_key(&topic)
}

impl TierDriver {
    /// Deletes the objects of a topic that is gone for good, after the grace period. That is in
    /// the head, so that restarts do not prolong it for ever.
    async fn purge(&self, worker: &Worker<'_>, head: &Arc<Head>) -> Result<(), TierError> {
        let (key, now_ms) = (worker.key, self.table.clock.now().wall_ms);
        let grace_ms = self.tier.delete_grace_ms.load(Ordering::Relaxed).max(self.purge_delay_ms);
        if self.tier.is_read_only() {
            self.commit(key, -1, head.sequence, None).await
        } else if head.gone_ms == 0 {
            self.commit(key, -1, head.sequence, Some(Head { gone_ms: now_ms, ..head.again() }))
                .await
        } else if head.gone_ms.saturating_add(grace_ms) <= now_ms
            && worker.hold(head) == Hold::Nothing
            && !(head.is_backup && self.tier.needs_old_backup())
        {
            worker.purge(head).await
        } else {
            Ok(())
        }
    }

    async fn step(&self, lane: Lane, key: Key, backlog: &mut Backlog) -> Result<bool, String> {
        let (worker, image) =
            (Worker { host: self, tier: &self.tier, key }, self.client.source().image());
        let take = || self.table.tiered.orders.lock().remove(&key);
        let orders = (lane == Lane::Copy).then(take).flatten().unwrap_or_default();
        // Nobody waits any more for an order that has timed out, so it must not run.
        for Ordered { order, reply } in orders {
            if !reply.is_canceled() {
                _ = reply.send(Box::pin(worker.obey(order, backlog)).await);
            }
        }
        if let Some(head) =
            image.tiers().heads().get(&key).filter(|_| lane == Lane::Copy && is_gone(&image, key))
        {
            let is_due = !holds_objects(&image) && runs_cleanup(&image, self.table.node_id);
            let done = if is_due { self.purge(&worker, head).await } else { Ok(()) };
            return done
                .map(|()| false)
                .or_else(|why| if why.is_waiting() { Ok(false) } else { Err(why.to_string()) });
        }
        drop(image);
        let Some(slot) = self.table.by_id(key.0, key.1) else { return Ok(false) };
        let epoch = slot.leader();
        let done = match lane {
            Lane::Start => worker.move_start().await,
            Lane::CatchUp => Box::pin(worker.catch_up()).await,
            Lane::Trim => Box::pin(worker.trim()).await.map_err(TierError::from),
            Lane::Copy => Box::pin(worker.write(backlog)).await,
        };
        let follows = epoch.is_some_and(|(leader, _)| leader != self.table.node_id);
        if lane == Lane::Trim && follows && done == Ok(true) {
            _ = self.table.tiered.trims().send(key);
        }
        // A change of the leader explains any failure.
        let is_same = slot.leader() == epoch && self.table.by_id(key.0, key.1).is_some();
        let done = done.or_else(|why| {
            if is_same && !why.is_waiting() { Err(why.to_string()) } else { Ok(false) }
        });
        let problem = done.as_ref().err().cloned();
        slot.update(move |p| {
            p.tiered
                .iter_mut()
                .for_each(|tiered| tiered.problems[lane as usize].clone_from(&problem))
        });
        done.map_err(|why| format!("{}: {why}", slot.id()))
    }

    /// The partitions that have work in some lane, each with whether that may be any but the last.
    fn round(&self) -> Vec<(Key, bool)> {
        let image = self.client.source().image();
        let has_work = |slot: &Arc<crate::replica::table::Slot>| {
            slot.try_lock().is_ok_and(|p| {
                // The cluster's first head starts the uploads of its metadata, also if nothing is written.
                let is_used = p.any_head().is_some() || p.log.is_on_disk() || slot.partition == 0;
                let is_in_bucket = p.is_uploaded() || p.any_head().is_some();
                p.awaits_read_back()
                    || (is_in_bucket && (p.awaits_tier() || (p.leads() && is_used)))
            })
        };
        let slots = self.table.tiered_slots(&image).into_iter().filter(has_work);
        let mut all: Vec<_> = slots.map(|slot| ((slot.topic_id, slot.partition), true)).collect();
        if runs_cleanup(&image, self.table.node_id) {
            all.extend(
                image
                    .tiers()
                    .heads()
                    .keys()
                    .filter(|key| is_gone(&image, **key))
                    .map(|key| (*key, false)),
            );
        }
        all
    }

    /// Works until the task is dropped.
    pub async fn run(self) {
        let (driver, mut steps) = (Arc::new(self), JoinSet::new());
        let (mut queues, mut backlogs) = (<[Queue; 4]>::default(), BTreeMap::<Key, Backlog>::new());
        let (mut rounds, mut logged_until) = (interval(driver.interval), Mono(0));
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            for (lane, queue) in LANES.into_iter().zip(&mut queues) {
                while let Some(key) = queue.next() {
                    let taken = (lane == Lane::Copy).then(|| backlogs.remove(&key)).flatten();
                    let (driver, mut backlog) = (Arc::clone(&driver), taken.unwrap_or_default());
                    steps.spawn(async move {
                        let done = driver.step(lane, key, &mut backlog).await;
                        if done.is_err() {
                            sleep(RETRY_PAUSE.min(driver.interval)).await;
                        }
                        (lane, key, backlog, done)
                    });
                }
            }
            let work = &driver.table.tiered;
            let urgent = poll_fn(|cx| {
                work.waker.register(cx.waker());
                let keys = std::mem::take(&mut *work.urgent.lock());
                if keys.is_empty() { Poll::Pending } else { Poll::Ready(keys) }
            });
            tokio::select! {
                keys = urgent => for key in keys {
                    let lanes = if work.orders.lock().contains_key(&key) { 4 } else { 2 };
                    queues[..lanes].iter_mut().for_each(|queue| queue.add(key));
                },
                _ = rounds.tick() => {
                    let own = Arc::clone(&driver);
                    let all = spawn_blocking(move || own.round()).await.unwrap_or_default();
                    let keys: BTreeSet<_> = all.iter().map(|(key, _)| *key).collect();
                    backlogs.retain(|key, _| keys.contains(key));
                    for (key, is_replica) in all {
                        let first = if is_replica { Lane::Start } else { Lane::Copy };
                        queues[first as usize..].iter_mut().for_each(|queue| queue.add(key));
                    }
                }
                Some(Ok((lane, key, backlog, done))) = steps.join_next() => {
                    let again = queues[lane as usize].running.remove(&key) == Some(true);
                    let is_urgent = matches!(lane, Lane::Start | Lane::CatchUp);
                    if again || done == Ok(true) || (done.is_err() && is_urgent) {
                        queues[lane as usize].add(key);
                    }
                    if lane == Lane::Copy {
                        backlogs.insert(key, backlog);
                    } else if done == Ok(true) {
                        queues[Lane::Copy as usize].add(key);
                    }
                    let now = driver.table.clock.now().mono;
                    if let Some(why) = done.err().filter(|_| logged_until <= now) {
                        tracing::warn!("Tiered storage failed, and will be retried: {why}");
                        logged_until = now.after_ms(LOG_EVERY_MS);
                    }
                }
            }
        }
    }
}
