//! Produce to topics with schema validation, and to the registry's own. A batch whose schemas are not
//! in memory waits for the registry, and with it all that its connection produces later.

use std::{net::IpAddr, sync::Arc};

use bytes::Bytes;
use futures::future::BoxFuture;

use super::produce::{Admitted, may_write, named};
use crate::{
    base::{ErrorCode, Principal},
    config::registry::{EXCLUSIVE, PROTECTION, Validation},
    metadata::{ConfigResource, acls::Acls},
    replica::{partition::ApiError, table::TopicRef},
    security::authorizer::Authorizer,
    server::{
        context::{Broker, Caller},
        dispatch::Outcome,
    },
    wire::api::produce::ProduceRequest,
};

/// Checks records against the schema registry.
pub trait SchemaValidator: std::fmt::Debug + Send + Sync {
    /// `None` if `batch` is known to be valid; otherwise the verdict, which takes time.
    /// `producer` is `None` without an authorizer.
    fn check(
        &self,
        topic: &Arc<str>,
        rules: Validation,
        batch: &Bytes,
        producer: &dyn Fn() -> Option<Identity>,
    ) -> Option<Verdict>;
}

/// A producer, and what decides which schemas a rejection may describe to it.
#[derive(Debug)]
pub struct Identity {
    /// The authenticated principal.
    pub principal: Principal,
    /// The client's address.
    pub host: IpAddr,
    /// The broker's authorizer.
    pub authorizer: Arc<Authorizer>,
    /// The ACLs when the request arrived.
    pub acls: Acls,
}

/// Whether a batch may be appended.
pub type Verdict = BoxFuture<'static, Result<(), ApiError>>;

/// Calls `next` with the batches that are rejected.
pub(super) fn screen(
    broker: &Arc<Broker>,
    caller: Caller,
    request: ProduceRequest,
    next: impl FnOnce(&Arc<Broker>, Caller, ProduceRequest, Admitted) -> Outcome + Send + 'static,
) -> Outcome {
    let pending = verdicts(broker, &caller, &request);
    // No producer has this epoch.
    let line = (caller.conn.cast_signed(), i16::MIN);
    if pending.is_empty() && !broker.producer_queues.is_taken(line) {
        return next(broker, caller, request, Admitted::new());
    }
    let (mut queued, broker) = (broker.producer_queues.take(line), Arc::clone(broker));
    Outcome::Deferred(Box::pin(async move {
        let (places, verdicts): (Vec<_>, Vec<_>) = pending.into_iter().unzip();
        let verdicts = places.into_iter().zip(futures::future::join_all(verdicts).await);
        let rejected = verdicts.filter_map(|(place, verdict)| Some((place, Err(verdict.err()?))));
        queued.reached().await;
        next(&broker, caller, request, rejected.collect()).holding(queued)
    }))
}

/// By the positions of topic and partition in the request.
fn verdicts(
    broker: &Broker,
    caller: &Caller,
    request: &ProduceRequest,
) -> Vec<((usize, usize), Verdict)> {
    let (image, mut pending) = (broker.image.load(), Vec::new());
    let reject = |code: ErrorCode, message: Option<&str>| -> Option<Verdict> {
        let error = ApiError { message: message.map(Into::into), ..code.into() };
        Some(Box::pin(std::future::ready(Err(error))))
    };
    for (at, data) in request.topic_data.iter().enumerate() {
        let named = named(data, caller.version);
        let topic = match named {
            TopicRef::Id(id) => image.topics().by_id(id),
            TopicRef::Name(name) => image.topics().by_name(name),
        };
        let configs =
            topic.and_then(|t| image.configs().get(&ConfigResource::topic(Arc::clone(&t.name))));
        let get = |key: &str| configs?.get(key).map(|value| value.trim());
        let (rules, is_closed) = (Validation::of(get), get(PROTECTION) == Some(EXCLUSIVE));
        if (topic.is_some() && rules.is_none() && !is_closed)
            || may_write(broker, caller, named).is_err()
        {
            continue;
        }
        for (n, partition) in data.partition_data.iter().enumerate() {
            let Some(batch) = partition.records.bytes() else { continue };
            let verdict = match (topic, rules, broker.schemas.get()) {
                _ if is_closed => reject(
                    ErrorCode::PolicyViolation,
                    Some(
                        "Only the built-in schema registry writes to this topic: use its REST API.",
                    ),
                ),
                (Some(topic), Some(rules), Some(schemas)) => {
                    let producer = || caller.access.as_ref().map(|access| access.identity());
                    schemas.check(&topic.name, rules, batch, &producer)
                }
                _ if broker.replicas.find(named, partition.index, &broker.image).is_err() => None,
                // A new replica leads a moment before its topic's configs are published.
                _ => reject(ErrorCode::NotLeaderOrFollower, None),
            };
            pending.extend(verdict.map(|verdict| ((at, n), verdict)));
        }
    }
    pending
}
