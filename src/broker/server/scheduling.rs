//! Reports to the scheduler who sends a connection's requests, and of which kind they are.

use std::sync::Arc;

use super::{
    context::{Broker, Caller},
    dispatch::{Outcome, is_exempt},
};
use crate::{
    sched::{Class, Flow, Mute, OnClose, memory::SMALL_BYTES, time_slice},
    wire::frame::ApiKey,
};

/// The client id of the probes between brokers.
pub const WITNESS_CLIENT_ID: &str = "witness";
/// A larger request keeps its memory while it waits, as its decoded form is large too.
const WAITING_REQUEST_BYTES_MAX: usize = 8 << 20;

/// The scheduler's side of a session.
#[derive(Debug)]
pub(super) struct Scheduling {
    flow: Arc<Flow>,
    /// The principal's name and the client id that `flow` has.
    identity: Option<(Arc<str>, Arc<str>)>,
}

impl Scheduling {
    pub(super) fn new() -> Self {
        Self { flow: Flow::current().unwrap_or_else(Flow::new), identity: None }
    }

    /// To be called before the handler. That of Fetch recognizes followers.
    pub(super) fn on_request(&mut self, key: ApiKey, caller: &Caller) {
        let (name, client_id) = (&caller.principal.name, &caller.client_id);
        if self.identity.as_ref().is_none_or(|known| known.0 != *name || known.1 != *client_id) {
            self.flow.identify(&caller.principal, client_id);
            self.identity = Some((Arc::clone(name), Arc::clone(client_id)));
        }

        self.flow.set_class(class_of(key, caller));
    }

    /// Frees the memory of a request before it waits for other requests, which may need that memory.
    pub(super) fn free_early(&self, key: ApiKey, bytes: usize, outcome: Outcome) -> Outcome {
        let waits_for_others = match key {
            ApiKey::Produce => true,
            ApiKey::Fetch | ApiKey::JoinGroup | ApiKey::SyncGroup => {
                bytes <= WAITING_REQUEST_BYTES_MAX
            }
            _ => false,
        };
        if !waits_for_others || bytes + size_of::<i32>() <= SMALL_BYTES {
            return outcome;
        }
        outcome.holding(self.flow.take_request_memory())
    }
}

fn class_of(key: ApiKey, caller: &Caller) -> Class {
    match key {
        ApiKey::Heartbeat
        | ApiKey::ConsumerGroupHeartbeat
        | ApiKey::ShareGroupHeartbeat
        | ApiKey::StreamsGroupHeartbeat
        | ApiKey::JoinGroup
        | ApiKey::SyncGroup
        | ApiKey::OffsetCommit
        | ApiKey::OffsetFetch => Class::Coordination,
        ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::ShareAcknowledge => Class::Consumption,
        ApiKey::AddPartitionsToTxn if caller.version >= 4 => Class::InterBroker,
        ApiKey::ApiVersions if &*caller.client_id == WITNESS_CLIENT_ID => Class::InterBroker,
        _ if is_exempt(key) => Class::InterBroker,
        _ => Class::Bulk,
    }
}

/// Runs `handle` once the partitions that `request` will lock are not congested.
pub(super) fn unless_congested<R: Send + Sync + 'static>(
    broker: &Arc<Broker>,
    request: R,
    is_congested: fn(&Broker, &R) -> bool,
    handle: impl FnOnce(&Arc<Broker>, R) -> Outcome + Send + 'static,
) -> Outcome {
    if !is_congested(broker, &request) {
        return handle(broker, request);
    }

    let (broker, mute) = (Arc::clone(broker), Mute::new(OnClose::Cancel));
    Outcome::Deferred(Box::pin(async move {
        let _mute = mute;
        time_slice::wait_while(|| is_congested(&broker, &request)).await;
        handle(&broker, request)
    }))
}
