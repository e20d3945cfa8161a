//! FindCoordinator: who leads the partition that keeps a group, a transactional id or the state of a
//! share partition.

use crate::{
    base::ErrorCode,
    coordinator::share_state::persister::ShareKey,
    metadata::Image,
    replica::isolation,
    server::{
        api::{creation, groups::OFFSETS_TOPIC, leaders, share_state},
        context::{Broker, Caller},
    },
    wire::api::groups::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse},
};

const TRANSACTIONS_TOPIC: &str = "__transaction_state";
const SHARE_STATE_TOPIC: &str = share_state::TOPIC;
const KEY_TYPE_GROUP: i8 = 0;
const KEY_TYPE_TRANSACTION: i8 = 1;
const KEY_TYPE_SHARE: i8 = 2;
/// The first version that knows share partitions.
const SHARE_VERSION_MIN: i16 = 6;

/// FindCoordinator. The topic that keeps groups, transactions, or share state is created at the first
/// request.
pub(crate) async fn find_coordinator(
    broker: &Broker,
    caller: &Caller,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let keys = if caller.version >= 4 { request.coordinator_keys } else { vec![request.key] };
    let topic = match request.key_type {
        KEY_TYPE_GROUP => Some(OFFSETS_TOPIC),
        KEY_TYPE_TRANSACTION => Some(TRANSACTIONS_TOPIC),
        KEY_TYPE_SHARE if caller.version >= SHARE_VERSION_MIN => Some(SHARE_STATE_TOPIC),
        _ => None,
    };
    let is_meant =
        |key: &String| topic != Some(SHARE_STATE_TOPIC) || ShareKey::parse(key).is_some();
    if let Some(topic) = topic
        && keys.iter().any(is_meant)
        && broker.image().topics().by_name(topic).is_none()
    {
        creation::create(broker, vec![topic.to_owned()]).await;
    }
    let image = broker.image();
    let found = keys.into_iter().map(|key| {
        if let Some(topic) = topic {
            coordinator_of(broker, caller, &image, topic, key)
        } else {
            let why = format!("Coordinators of type {} are not supported.", request.key_type);
            nobody(key, ErrorCode::InvalidRequest, Some(why))
        }
    });
    let mut coordinators: Vec<Coordinator> = found.collect();
    if caller.version >= 4 {
        return FindCoordinatorResponse { coordinators, ..Default::default() };
    }
    let only = coordinators.pop().unwrap_or_default();
    FindCoordinatorResponse {
        throttle_time_ms: 0,
        error_code: only.error_code,
        error_message: only.error_message,
        node_id: only.node_id,
        host: only.host,
        port: only.port,
        coordinators: Vec::new(),
    }
}

fn nobody(key: String, error_code: ErrorCode, error_message: Option<String>) -> Coordinator {
    Coordinator { key, node_id: -1, host: String::new(), port: -1, error_code, error_message }
}

fn coordinator_of(
    broker: &Broker,
    caller: &Caller,
    image: &Image,
    topic: &str,
    key: String,
) -> Coordinator {
    let partition = match topic {
        TRANSACTIONS_TOPIC => broker.transactions.partition_of(&key),
        SHARE_STATE_TOPIC => match ShareKey::parse(&key) {
            Some(of) => broker.share_states.partition_of(&of.to_string()),
            None => return nobody(key, ErrorCode::InvalidRequest, None),
        },
        _ => broker.groups.partition_of(&key),
    };
    let successor = leaders::successor(broker, image, topic, partition);
    let topic = image.topics().by_name(topic);
    let topic = topic.filter(|t| !isolation::disowns(&broker.replicas, t.id, partition));
    let leader = topic.and_then(|t| t.partition(partition)).and_then(|p| p.leader);
    let leader = successor.map_or(leader, |successor| successor.leader);
    match leader.and_then(|l| leaders::endpoint(image, l, &caller.listener)) {
        Some(at) => Coordinator {
            key,
            node_id: at.node_id,
            host: at.host,
            port: at.port,
            error_code: ErrorCode::None,
            error_message: None,
        },
        None => nobody(key, ErrorCode::CoordinatorNotAvailable, None),
    }
}
