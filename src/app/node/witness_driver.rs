//! Probes the other brokers, and names those that have stopped responding in this broker's
//! heartbeats.
//! The controller fences a broker early only if all its witnesses agree
//! (`controller/brokers/witnesses`).

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{
    sync::{Notify, watch},
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, sleep_until},
};

use crate::{
    base::{Backoff, NodeId, limits::suspicion_slack},
    config::ServerConfig,
    metadata::{Endpoint, Image},
    net::{PeerClient, PeerConfig},
    replica::cut_off_driver::reject_waiting,
    sched::threads,
    server::{Broker, scheduling::WITNESS_CLIENT_ID},
    wire::{api::versions::ApiVersionsRequest, frame::encode_request},
};

const PROBE_INTERVAL: Duration = Duration::from_millis(200);
const SILENCE: Duration = Duration::from_secs(1);
/// A slow broker keeps its connection: a handshake would cost it more than a probe.
const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);
/// A timer that is later than this shows that this process was paused, not the others.
const LATE: Duration = Duration::from_millis(300);
/// By then the others have elected new leaders, if this broker is the one that is cut off.
const CUT_OFF: Duration = Duration::from_millis(1500);

/// Whether the operator has left the timeouts to the cluster.
pub(super) fn is_enabled(config: &ServerConfig) -> bool {
    let keys = ["broker.session.timeout.ms", "broker.heartbeat.interval.ms"];
    keys.iter().all(|key| config.layers.given(key).is_none())
}

struct Peer {
    /// `None` until its first response.
    last_contact: watch::Receiver<Option<Instant>>,
    probed_since: Instant,
    task: AbortHandle,
    redial: Arc<Notify>,
}

async fn probe(
    at: Endpoint,
    config: PeerConfig,
    last_contact: watch::Sender<Option<Instant>>,
    redial: Arc<Notify>,
) {
    loop {
        tokio::select! {
            () = keep_probing(&at, &config, &last_contact) => {}
            () = redial.notified() => {}
        }
    }
}

async fn keep_probing(
    at: &Endpoint,
    config: &PeerConfig,
    last_contact: &watch::Sender<Option<Instant>>,
) {
    let mut backoff = Backoff::new(PROBE_INTERVAL, RETRY_PAUSE_MAX);
    loop {
        if let Ok(mut peer) = PeerClient::connect(&at.host, at.port, config).await {
            let request =
                || encode_request(0, Some(WITNESS_CLIENT_ID), &ApiVersionsRequest::default(), 0);
            while let Ok(frame) = request()
                && peer.call(frame).await.is_ok()
            {
                last_contact.send_replace(Some(Instant::now()));
                backoff = Backoff::new(PROBE_INTERVAL / 2, RETRY_PAUSE_MAX);
                sleep(PROBE_INTERVAL).await;
            }
        }
        sleep(backoff.next_delay()).await;
    }
}

struct Witness {
    broker: Arc<Broker>,
    /// By id and broker epoch.
    peers: BTreeMap<(NodeId, i64), Peer>,
    tasks: JoinSet<()>,
}

impl Witness {
    /// Probes the brokers that are unfenced in `image`, and no others.
    fn follow(&mut self, image: &Image) {
        let broker = &self.broker;
        let is_witness = broker.controller.transport().is_none();
        let others = image.brokers().alive().filter(|b| is_witness && b.id != broker.node_id);
        let listener = &broker.settings.inter_broker_listener;
        let others: BTreeMap<_, _> =
            others.filter_map(|b| Some(((b.id, b.epoch), b.endpoint(listener)?))).collect();
        let gone = self.peers.extract_if(.., |key, _| !others.contains_key(key));
        gone.for_each(|(_, peer)| peer.task.abort());
        while self.tasks.try_join_next().is_some() {}
        for (key, at) in others {
            self.peers.entry(key).or_insert_with(|| {
                let config = PeerConfig {
                    connect_timeout: TIMEOUT,
                    request_timeout: TIMEOUT,
                    credentials: broker.credentials.clone(),
                    ..PeerConfig::default()
                };
                let (sender, last_contact) = watch::channel(None);
                let redial = Arc::new(Notify::new());
                Peer {
                    last_contact,
                    probed_since: Instant::now(),
                    task: self.tasks.spawn(probe(at.clone(), config, sender, Arc::clone(&redial))),
                    redial,
                }
            });
        }
    }
}

/// A broker that fails while it is named here keeps its whole session, so this explains a slow
/// failover.
fn log_silent(brokers: &[i32]) {
    match brokers {
        [] => tracing::info!("All unfenced brokers respond to probes"),
        _ => tracing::info!("Brokers {brokers:?} do not respond to probes"),
    }
}

/// Probes until the task is dropped. `unreachable` has the silent brokers while no controller
/// responds either.
pub(super) async fn run(broker: Arc<Broker>, unreachable: watch::Sender<Vec<NodeId>>) {
    let last_response = broker.lifecycle.last_response();
    let mut witness =
        Witness { broker: Arc::clone(&broker), peers: BTreeMap::new(), tasks: JoinSet::new() };
    let (mut next, mut awake_since) = (Instant::now(), Instant::now());
    let mut was_alone = false;
    let mut logged = Vec::new();
    let mut turning_away = JoinSet::new();
    loop {
        sleep_until(next).await;
        let (now, image) = (Instant::now(), broker.image());
        if now > next + LATE {
            awake_since = now;
        }
        witness.follow(&image);
        let slack = suspicion_slack(image.topics().partition_count());
        let mut silent = Vec::new();
        next = now + PROBE_INTERVAL;
        // A listener that has never responded proves nothing unless this broker reaches another.
        let can_dial = witness.peers.values().any(|peer| peer.last_contact.borrow().is_some());
        for (key, peer) in &witness.peers {
            let last_contact =
                peer.last_contact.borrow().or(can_dial.then_some(peer.probed_since + TIMEOUT));
            match last_contact.map(|at| at.max(awake_since) + SILENCE + slack) {
                Some(due) if due <= now => silent.push(*key),
                Some(due) => next = next.min(due),
                None => {}
            }
        }
        broker.lifecycle.set_silent_brokers((!witness.peers.is_empty()).then_some(&silent));
        let ids: Vec<_> = silent.iter().map(|(id, _)| id.0).collect();
        if ids != logged {
            log_silent(&ids);
            logged = ids;
        }

        let is_alone = last_response.borrow().is_some_and(|at| at + CUT_OFF + slack <= now);
        // The old connections would wait for their timeouts. Meanwhile this broker would name healthy
        // ones, and so keep the controller from fencing them early.
        if std::mem::replace(&mut was_alone, is_alone) && !is_alone {
            let stale = silent.iter().filter_map(|key| witness.peers.get(key));
            stale.for_each(|peer| peer.redial.notify_one());
        }

        let lost: Vec<_> = silent.iter().map(|(id, _)| *id).filter(|_| is_alone).collect();
        if *unreachable.borrow() != lost {
            unreachable.send_replace(lost);
        }
        turning_away.try_join_next();
        if is_alone && !silent.is_empty() && turning_away.is_empty() {
            // It takes the locks of partitions.
            let table = Arc::clone(&broker.replicas);
            let task = async move { reject_waiting(&table, CUT_OFF + slack) };
            turning_away.spawn_on(task, &threads::requests());
        }
    }
}
