//! The last point before a clean stop.
//!
//! A record acknowledged after that point's cut is in no point, unless its partition goes on
//! with another leader. So the partitions that go offline with the stop first reject producers.
//! Brokers announce their stops to each other, as the metadata shows one only once the leaders have
//! moved. The last to announce closes the partitions on all of them, and its point follows that.
//!
//! A process that outlasts its grace period is killed before its leaders have moved, which is worse
//! than a missing point. So a stop does not begin a wait that it cannot finish, and after a failure
//! it accepts producers again and tries no second point.
//!
//! Rejected: closing every partition, which would pause all producers in a rolling restart.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::{
    Service, schedule,
    writer_driver::{Trigger, WriteError},
};
use crate::{
    base::{NodeId, Uuid},
    metadata::BrokerRegistration,
    pb::backup::request::Step,
    tier::NotOwner,
};

const POINT_TIMEOUT: Duration = Duration::from_secs(15);
/// For a broker or a controller, which may have stopped already.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
const OWNERSHIP_POLL: Duration = Duration::from_millis(200);

/// How a broker stops.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StopOptions {
    /// The stop will not wait for other replicas.
    pub(crate) is_forced: bool,
    /// `vltava.controlled.shutdown.wait.ms`, to which operators fit their grace periods.
    pub(crate) wait_max: Duration,
    /// For how long the keeper watches the heartbeat after a restart of all brokers.
    pub(crate) watch: Duration,
}

impl StopOptions {
    /// Whether the ownership can return in time for a broker that has run for `uptime`.
    fn awaits_ownership(self, uptime: Duration) -> bool {
        self.watch.saturating_sub(uptime) < self.wait_max
    }
}

impl Service {
    /// Writes a point before this broker stops, as it may be the last that runs.
    pub(crate) async fn write_last(self: &Arc<Self>, opts: StopOptions) {
        let image = self.host.image();
        let Some(incarnation) = image.brokers().get(self.table.node_id).map(|me| me.incarnation)
        else {
            return;
        };
        let has_failed = self.memory.lock().has_last_point_failed;
        if has_failed || self.check_enabled(&image).is_err() {
            return;
        }

        let is_first = !self.memory.lock().stopping.contains(&incarnation);
        let on_since = self.memory.lock().on_since;
        let uptime = on_since.map_or(Duration::ZERO, |since| self.now().mono.since(since));
        if is_first && opts.awaits_ownership(uptime) {
            _ = timeout(opts.wait_max, self.await_ownership()).await;
        }

        let last = async {
            if is_first {
                self.announce_stop(incarnation).await?;
            }
            let has_closed = self.note_stopping(incarnation, opts.is_forced).await;
            if is_first || has_closed {
                self.write_now(Trigger::Shutdown, POINT_TIMEOUT).await?;
            }
            Ok::<_, WriteError>(())
        };
        let why = match timeout(POINT_TIMEOUT, Box::pin(last)).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it took more than {} s", POINT_TIMEOUT.as_secs()),
        };

        tracing::warn!("Stopping without a new restore point: {why}");
        self.memory.lock().has_last_point_failed = true;
        let table = Arc::clone(&self.table);
        let reopen = move || table.each_partition(|_, partition| partition.reopen_to_producers());
        self.tier.offload(reopen).await;
    }

    /// Tries the bucket first, so that one that is down rejects no producer.
    async fn announce_stop(self: &Arc<Self>, incarnation: Uuid) -> Result<(), WriteError> {
        self.check_writer().await?;
        self.refresh().await?;

        let members = schedule::members(&self.host.image());
        let mut calls = Vec::new();
        for broker in members {
            calls.push(self.call(broker, 0, Step::Stopping(incarnation.0.to_vec().into())));
        }
        _ = timeout(PEER_TIMEOUT, join_all(calls)).await;
        Ok(())
    }

    /// Waits while the keeper watches for a copy of the cluster, after a restart of all brokers.
    async fn await_ownership(&self) {
        let mut is_logged = false;
        loop {
            let image = self.host.image();
            let owned = timeout(PEER_TIMEOUT, self.tier.check_owner(image.tiers())).await;
            if !matches!(owned, Ok(Err(NotOwner::Waiting))) {
                return;
            }
            // The keeper needs the controller for a new token.
            if !matches!(timeout(PEER_TIMEOUT, self.host.catch_up()).await, Ok(Ok(()))) {
                return;
            }

            if !std::mem::replace(&mut is_logged, true) {
                tracing::info!("Delaying the shutdown for a restore point: {}", NotOwner::Waiting);
            }
            sleep(OWNERSHIP_POLL).await;
        }
    }

    /// Notes that the broker with `incarnation` stops. If this one does too, closes the partitions
    /// that go offline. Returns whether any of them was open.
    pub(super) async fn note_stopping(&self, incarnation: Uuid, is_forced: bool) -> bool {
        let image = self.host.image();
        let stopping = {
            let mut memory = self.memory.lock();
            if memory.has_last_point_failed {
                return false;
            }
            memory.stopping.retain(|known| image.brokers().iter().any(|b| b.incarnation == *known));
            memory.stopping.insert(incarnation);
            memory.stopping.clone()
        };
        if image
            .brokers()
            .get(self.table.node_id)
            .is_none_or(|me| !stopping.contains(&me.incarnation))
        {
            return false;
        }

        let table = Arc::clone(&self.table);
        let close = move || {
            let brokers = image.brokers();
            let stops = |b: &Arc<BrokerRegistration>| {
                b.in_controlled_shutdown || stopping.contains(&b.incarnation)
            };
            let stays = |id: &NodeId| brokers.alive().any(|b| b.id == *id && !stops(b));
            // Otherwise the controller delays the stop, and a replica that is down may return.
            let is_imminent = is_forced || brokers.iter().all(stops);

            let mut has_closed = false;
            table.each_partition(|key, partition| {
                let Some(state) = image.topics().partition(key.0, key.1) else { return };
                let goes_offline =
                    state.replicas.len() == 1 || (is_imminent && !state.replicas.iter().any(stays));
                if goes_offline && partition.is_in_points() {
                    has_closed |= partition.close_for_last_point();
                }
            });
            has_closed
        };
        self.tier.offload(close).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_waits_for_the_ownership_only_if_that_returns_in_time() {
        let waits = |wait_max: u64, uptime: u64| {
            let wait_max = Duration::from_secs(wait_max);
            let opts = StopOptions { is_forced: false, wait_max, watch: Duration::from_secs(31) };
            opts.awaits_ownership(Duration::from_secs(uptime))
        };
        assert!(!waits(15, 1) && !waits(0, 3600));
        assert!(waits(15, 20) && waits(40, 0));
    }
}
