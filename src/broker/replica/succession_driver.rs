//! Queries other replicas for the leaders of this broker's partitions: see `replica/succession`.
//!
//! The query is a follower's Fetch in this leader's own epoch. No other broker leads in that epoch,
//! so each rejects it at once, and names the leader that it knows (KIP-951). Older versions and
//! Kafka's brokers do that too. Metadata would not do: a broker leads before it shows that image.
//!
//! Each peer has a task with one query under way, and the next takes the checks that came
//! meanwhile. The added load is therefore bounded by the peer's pace, not by the clients'. A slow
//! query continues without the clients that waited for it, so a distant peer does get connected.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use futures::{
    FutureExt as _, StreamExt as _,
    channel::mpsc::{self, UnboundedReceiver},
    future::join_all,
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{
    handover::driver::HandoverDriver,
    succession::{self, Check, Epochs, Successor},
    table::ReplicaTable,
};
use crate::{
    base::{NodeId, blocking},
    net::{PeerClient, PeerConfig},
    wire::{
        api::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, ReplicaState},
        frame::{decode_response, encode_request},
    },
};

/// The first in which Kafka's brokers name the leader.
const FETCH_VERSION: i16 = 16;
/// Clients wait no longer for a query.
const SLOW_QUERY: Duration = Duration::from_millis(500);
/// The pause after a failure on a new connection.
const BACKOFF: Duration = Duration::from_secs(1);
/// A connection is closed after this time without a query.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const SWEEP_PAUSE_MIN: Duration = Duration::from_millis(500);
const SWEEP_PAUSE_MAX: Duration = Duration::from_secs(5);
/// The pause after a sweep, in multiples of its duration: the broker may be behind from overload.
const SWEEP_PAUSE_FACTOR: u32 = 10;
/// Partitions in one query of a sweep.
const SWEEP_BATCH: usize = 1000;
/// A sweep continues without a peer that takes longer for one query.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts the tasks, which end when the result is dropped.
pub(super) fn start(driver: &Arc<HandoverDriver>) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    let (sender, checks) = mpsc::unbounded();
    if driver.table.brokers.succession.checks.set(sender).is_ok() {
        tasks.spawn(route(Arc::clone(driver), checks));
        tasks.spawn(sweep(Arc::clone(&driver.table)));
    }
    tasks
}

/// Consumers and producers of a former leader send no ListOffsets, and would stay with it.
async fn sweep(table: Arc<ReplicaTable>) {
    let mut pause = SWEEP_PAUSE_MIN;
    loop {
        sleep(pause).await;
        if succession::has_successors(&table) {
            blocking::call(|| succession::forget_successors(&table));
        }

        let began = Instant::now();
        if is_behind(&table) {
            let queries = blocking::call(|| succession::epoch_queries(&table.all()));
            join_all(queries.into_iter().map(|(peer, all)| sweep_peer(&table, peer, all))).await;
        }
        pause = (began.elapsed() * SWEEP_PAUSE_FACTOR).clamp(SWEEP_PAUSE_MIN, SWEEP_PAUSE_MAX);
    }
}

fn is_behind(table: &ReplicaTable) -> bool {
    let brokers = &table.brokers;
    brokers.succession.awaits_metadata.load(SeqCst) && !brokers.has_lease(table.clock.now().mono)
}

async fn sweep_peer(table: &ReplicaTable, peer: NodeId, mut epochs: Epochs) {
    while !epochs.is_empty() && is_behind(table) {
        let batch: Epochs = std::iter::from_fn(|| epochs.pop_first()).take(SWEEP_BATCH).collect();
        let checked = succession::check(table, peer, batch, false);
        if timeout(SWEEP_TIMEOUT, checked).await.is_err() {
            return;
        }
    }
}

async fn route(driver: Arc<HandoverDriver>, mut checks: UnboundedReceiver<Check>) {
    let (mut queues, mut tasks) = (BTreeMap::new(), JoinSet::new());
    while let Some(check) = checks.next().await {
        let peer = check.peer;
        let queue = queues.entry(peer).or_insert_with(|| {
            let (sender, receiver) = mpsc::unbounded();
            tasks.spawn(serve_peer(Arc::clone(&driver), peer, receiver));
            sender
        });
        // That task ends only with this one.
        _ = queue.unbounded_send(check);
    }
}

async fn serve_peer(
    driver: Arc<HandoverDriver>,
    peer: NodeId,
    mut checks: UnboundedReceiver<Check>,
) {
    let mut client = None;
    let mut next: Vec<Check> = Vec::new();
    loop {
        if next.is_empty() {
            match timeout(IDLE_TIMEOUT, checks.next()).await {
                Ok(Some(check)) => next.push(check),
                Ok(None) => return,
                Err(_) => client = None,
            }
        }
        let mut round = std::mem::take(&mut next);
        round.extend(std::iter::from_fn(|| checks.next().now_or_never().flatten()));
        round.retain(|check| !check.done.is_canceled());
        let mut epochs = Epochs::new();
        round.iter().for_each(|check| epochs.extend(&check.epochs));
        if epochs.is_empty() {
            continue;
        }

        let mut querying = pin!(query(&driver, peer, client.take(), &epochs));
        client = tokio::select! {
            client = &mut querying => client,
            () = until_slow() => {
                round.retain(|check| !check.is_urgent);
                without_clients(querying, &mut checks, &mut next).await
            }
        };
        drop(round);

        if client.is_none() {
            without_clients(sleep(BACKOFF), &mut checks, &mut next).await;
        }
    }
}

/// In two steps, so that a pause of this process does not count as the peer's.
async fn until_slow() {
    sleep(SLOW_QUERY / 2).await;
    sleep(SLOW_QUERY / 2).await;
}

/// Waits for `work`. Meanwhile urgent checks are dropped, and the others go into `kept`.
async fn without_clients<T>(
    work: impl Future<Output = T>,
    checks: &mut UnboundedReceiver<Check>,
    kept: &mut Vec<Check>,
) -> T {
    let mut work = pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return done,
            Some(check) = checks.next() => kept.extend((!check.is_urgent).then_some(check)),
        }
    }
}

/// Returns the connection, unless the query has failed.
async fn query(
    driver: &HandoverDriver,
    peer: NodeId,
    mut kept: Option<PeerClient>,
    epochs: &Epochs,
) -> Option<PeerClient> {
    let request = request(driver, epochs);
    loop {
        // The peer may have closed a connection that was kept.
        let may_retry = kept.is_some();
        match call(driver, peer, kept.take(), &request).await {
            Ok((client, response)) => {
                blocking::call(|| apply(&driver.table, peer, epochs, &response));
                return Some(client);
            }
            Err(_) if may_retry => {}
            Err(why) => {
                tracing::debug!("Failed to query broker {peer} for newer leaders: {why}");
                return None;
            }
        }
    }
}

async fn call(
    driver: &HandoverDriver,
    peer: NodeId,
    kept: Option<PeerClient>,
    request: &FetchRequest,
) -> Result<(PeerClient, FetchResponse), String> {
    let mut client = match kept {
        Some(client) => client,
        None => connect(driver, peer).await?,
    };

    let frame = encode_request(0, Some("leader-check"), request, FETCH_VERSION);
    let frame = frame.map_err(|e| e.to_string())?;
    let frame = client.call(frame).await.map_err(|e| e.to_string())?;
    let (_, response) = decode_response(&frame, FETCH_VERSION).map_err(|e| e.to_string())?;
    Ok((client, response))
}

async fn connect(driver: &HandoverDriver, peer: NodeId) -> Result<PeerClient, String> {
    let image = driver.client.source().image();
    let registration = image.brokers().get(peer).ok_or("it is not registered")?;
    let at = registration.endpoint(&driver.listener).ok_or("it has no inter-broker listener")?;

    let config = PeerConfig { credentials: driver.credentials.clone(), ..PeerConfig::new() };
    PeerClient::connect(&at.host, at.port, &config).await.map_err(|e| e.to_string())
}

fn request(driver: &HandoverDriver, epochs: &Epochs) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for (&(topic_id, partition), &current_leader_epoch) in epochs {
        let requested = FetchPartition { partition, current_leader_epoch, ..Default::default() };
        match topics.last_mut() {
            Some(last) if last.topic_id == topic_id => last.partitions.push(requested),
            _ => {
                topics.push(FetchTopic {
                    topic_id,
                    partitions: vec![requested],
                    ..Default::default()
                });
            }
        }
    }

    let (replica_id, replica_epoch) = (driver.table.node_id.0, *driver.epoch.borrow());
    let replica_state = ReplicaState { replica_id, replica_epoch };
    FetchRequest { replica_state, topics, ..Default::default() }
}

fn apply(table: &ReplicaTable, peer: NodeId, epochs: &Epochs, response: &FetchResponse) {
    let mut lost = 0_usize;
    for topic in &response.responses {
        for p in &topic.partitions {
            let key = (topic.topic_id, p.partition_index);
            let (id, epoch) = (p.current_leader.leader_id, p.current_leader.leader_epoch);
            if epochs.get(&key).is_some_and(|own| epoch > *own) {
                let successor = Successor { leader: (id >= 0).then_some(NodeId(id)), epoch };
                lost += usize::from(succession::learn(table, key, successor));
            }
        }
    }

    if lost > 0 {
        tracing::info!(
            partitions = lost,
            "Broker {peer} reports leader changes that this broker's metadata lacks: sending the \
             clients of those partitions to the new leaders"
        );
    }
}
