//! Makes the requests of this broker's handovers: VltavaSync to brokers, HandOver to the controller.
//! One request is under way to each, and what comes meanwhile goes together in the next.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::poll_fn,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use tokio::{sync::watch, task::JoinSet};

use super::{
    drain::Drain,
    schedule::{self, Schedule, SyncCall},
};
use crate::{
    base::{ErrorCode, NodeId, PartitionId, Uuid, blocking},
    controller::{
        ControllerClient,
        command::{SubmitBody, SubmitCommand},
    },
    net::{Credentials, PeerClient, PeerConfig},
    pb::controller as pb,
    replica::{
        integrity::Scrubber, safe_copy_driver, succession::Cause, succession_driver,
        table::ReplicaTable,
    },
    wire::{
        frame::{decode_response, encode_request},
        safe_copy::{REPLICAS_MAX, SyncRequest, SyncResponse, SyncResult},
    },
};

/// Partitions in one proposal.
const PROPOSALS_MAX: usize = 2000;
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A new replica may have gigabytes in the page cache.
const SYNC_TIMEOUT: Duration = Duration::from_secs(60);
const LONGEST_WAIT: Duration = Duration::from_secs(3600);
const DRAIN_POLL: Duration = Duration::from_millis(2);
/// Each step of a finished drain visits every partition.
const DRAINED_POLL: Duration = Duration::from_millis(250);

/// What the driver works with.
#[derive(Debug)]
pub struct HandoverDriver {
    pub table: Arc<ReplicaTable>,
    pub scrubber: Arc<Scrubber>,
    pub client: ControllerClient,
    /// This broker's epoch.
    pub epoch: watch::Receiver<i64>,
    /// The name of the inter-broker listener.
    pub listener: String,
    pub credentials: Credentials,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Peer {
    Controller,
    Broker(NodeId),
}

/// Queued requests. A later one for a partition replaces the earlier.
#[derive(Debug, Default)]
struct Queues {
    syncs: BTreeMap<NodeId, BTreeMap<(Uuid, PartitionId), SyncCall>>,
    proposals: BTreeMap<(Bytes, PartitionId), pb::HandOverItem>,
    busy: BTreeSet<Peer>,
}

fn take_some<K: Ord, V>(queue: &mut BTreeMap<K, V>, most: usize) -> Vec<V> {
    std::iter::from_fn(|| queue.pop_first()).map(|(_, value)| value).take(most).collect()
}

impl HandoverDriver {
    /// Runs until the heartbeats end, which bring `wanted`. So does `replica/succession_driver`.
    pub async fn run(self, mut wanted: watch::Receiver<Vec<pb::WantedLeader>>) {
        let driver = Arc::new(self);
        let _succession = succession_driver::start(&driver);
        let table = &driver.table;
        let mut schedule = Schedule::default();
        let mut queues = Queues::default();
        let mut calls = JoinSet::new();
        loop {
            let wait = schedule.next_deadline().since(table.clock.now().mono).min(LONGEST_WAIT);
            tokio::select! {
                () = poll_fn(|cx| table.brokers.handovers.poll_woken(cx)) => {}
                () = tokio::time::sleep(wait) => {}
                Some(Ok(peer)) = calls.join_next() => {
                    queues.busy.remove(&peer);
                }
                changed = wanted.changed() => {
                    let Ok(()) = changed else { return };
                    let wanted = wanted.borrow_and_update().clone();
                    schedule::want(table, &wanted);
                }
            }

            let requests = blocking::call(|| schedule.run(table));
            for call in requests.syncs {
                let key = (call.replica.topic_id, call.replica.partition);
                queues.syncs.entry(call.broker).or_default().insert(key, call);
            }
            for item in requests.proposals {
                queues.proposals.insert((item.topic_id.clone(), item.partition), item);
            }
            driver.dispatch(&mut queues, &mut calls);
        }
    }

    fn dispatch(self: &Arc<Self>, queues: &mut Queues, calls: &mut JoinSet<Peer>) {
        queues.syncs.retain(|broker, queue| {
            if queues.busy.insert(Peer::Broker(*broker)) {
                calls.spawn(Arc::clone(self).sync(*broker, take_some(queue, REPLICAS_MAX)));
            }
            !queue.is_empty()
        });

        if !queues.proposals.is_empty() && queues.busy.insert(Peer::Controller) {
            calls.spawn(Arc::clone(self).propose(take_some(&mut queues.proposals, PROPOSALS_MAX)));
        }
    }

    async fn sync(self: Arc<Self>, broker: NodeId, calls: Vec<SyncCall>) -> Peer {
        let request = SyncRequest { replicas: calls.iter().map(|c| c.replica.clone()).collect() };
        let results = match broker == self.table.node_id {
            true => safe_copy_driver::sync(&self.table, &self.scrubber, request.replicas)
                .await
                .map_err(|code| code.to_string()),
            false => self.call(broker, &request).await,
        };

        let warn = |why: &str| {
            tracing::warn!(
                "A reassignment waits for broker {broker} to confirm a safe copy: {why}"
            );
        };
        match results {
            Ok(results) => {
                for (call, result) in calls.iter().zip(results) {
                    match result.error_code {
                        ErrorCode::None if result.is_safe => call.confirm(&self.table),
                        ErrorCode::None => {}
                        code => {
                            call.note_failure(
                                &self.table,
                                result.error_message.as_deref().unwrap_or_default(),
                            );
                            warn(&result.error_message.unwrap_or_else(|| {
                                format!("{code}. Check it with `vltava doctor`")
                            }))
                        }
                    }
                }
            }
            Err(why) => warn(&why),
        }
        Peer::Broker(broker)
    }

    async fn call(&self, broker: NodeId, request: &SyncRequest) -> Result<Vec<SyncResult>, String> {
        let image = self.client.source().image();
        let registration = image.brokers().get(broker).ok_or("it is not registered")?;
        let at = registration.endpoint(&self.listener).ok_or("it has no inter-broker listener")?;
        let config = PeerConfig {
            connect_timeout: CONNECT_TIMEOUT,
            request_timeout: SYNC_TIMEOUT,
            credentials: self.credentials.clone(),
            ..PeerConfig::default()
        };

        let frame = encode_request(0, Some("handover"), request, 0).map_err(|e| e.to_string())?;
        let peer = PeerClient::connect(&at.host, at.port, &config).await;
        let frame = peer.map_err(|e| e.to_string())?.call(frame).await;
        let frame = frame.map_err(|e| e.to_string())?;

        let (_, response): (_, SyncResponse) =
            decode_response(&frame, 0).map_err(|e| e.to_string())?;
        match response.error_code {
            ErrorCode::None => Ok(response.replicas),
            code => Err(response.error_message.unwrap_or_else(|| code.to_string())),
        }
    }

    /// The outcome comes with the metadata, so the response is only logged.
    async fn propose(self: Arc<Self>, partitions: Vec<pb::HandOverItem>) -> Peer {
        let broker_epoch = *self.epoch.borrow();
        let command = pb::HandOver { broker_id: self.table.node_id.0, broker_epoch, partitions };

        let suspicion = &self.table.brokers.succession.suspicion;
        suspicion.set(Cause::Handover, true, self.table.clock.now().mono);
        let reply = self.client.submit(SubmitCommand::HandOver(command), PROPOSAL_TIMEOUT).await;
        suspicion.set(Cause::Handover, false, self.table.clock.now().mono);

        match reply {
            Ok(pb::SubmitReply { reply: Some(SubmitBody::Results(body)), .. }) => {
                // The others have no message: their partition changed first.
                if let Some(why) = body.results.into_iter().find_map(|r| r.error_message) {
                    tracing::warn!("The controller rejected a handover: {why}");
                }
            }
            Ok(reply) => {
                let why = reply.error_message.unwrap_or_default();
                tracing::warn!(error = reply.error, "The controller rejected a handover: {why}");
            }
            Err(e) => tracing::warn!("Failed to propose a handover to the controller: {e}"),
        }
        Peer::Controller
    }
}

/// Waits until this broker can stop without losing an acknowledged record, or its followers have
/// stopped catching up. See [`Drain`].
pub async fn drain(table: &ReplicaTable) {
    let mut drain = Drain::begin(table);
    while blocking::call(|| drain.step(table)) {
        tokio::time::sleep(DRAIN_POLL).await;
    }
}

/// Continues a finished [`drain`] for what the broker acknowledges while it waits to stop. Never
/// ends.
pub async fn keep_draining(table: &ReplicaTable) {
    let mut drain = Drain::begin(table);
    loop {
        tokio::time::sleep(DRAINED_POLL).await;
        blocking::call(|| drain.step(table));
    }
}
