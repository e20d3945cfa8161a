//! Metadata and DescribeTopicPartitions: served from the published image.

use std::{collections::BTreeSet, sync::Arc};

use tokio::time::{Instant, sleep_until};

use crate::{
    base::{ErrorCode, NodeId, Uuid, limits::TOPIC_NAME_LEN_MAX},
    metadata::{
        BrokerRegistration, Image, PartitionRegistration, Topic,
        acls::{Operation, ResourceKind},
    },
    sched::{memory::SMALL_BYTES, pool::METADATA},
    server::{
        api::{allowed, creation, is_internal, isolated},
        context::{Admin as _, Broker, Caller},
        dispatch::Outcome,
        offload,
    },
    wire::api::metadata::{
        Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
        DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
        MetadataRequest, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
        MetadataResponseTopic, TopicRequest,
    },
};

/// The first version that may query by id, though the field is older.
const TOPIC_IDS_FROM: i16 = 12;

/// Whether a topic may have this name (`Topic.java`).
pub(crate) fn valid_topic_name(name: &str) -> bool {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    (1..=TOPIC_NAME_LEN_MAX).contains(&name.len())
        && name != "."
        && name != ".."
        && name.chars().all(legal)
}

/// Metadata. Topics that are named and missing are created first where that is allowed. A response
/// that would name a leader whose connection broke just now waits for the controller's decision.
pub(crate) fn metadata(broker: &Arc<Broker>, caller: Caller, request: MetadataRequest) -> Outcome {
    if isolated::must_disconnect(broker, &caller) {
        return Outcome::Close;
    }
    if caller.version < TOPIC_IDS_FROM && names_by_id(&request) {
        return caller.ready(&refused(request));
    }
    let request = crate::server::budget::distinct_topics(request);
    if to_create(broker, &caller, &request).is_empty()
        && in_doubt(broker, &caller, &request).is_none()
    {
        return respond(broker, caller, request);
    }
    let broker = Arc::clone(broker);
    Outcome::Deferred(Box::pin(async move {
        decided(&broker, &caller, &request).await;
        let missing = to_create(&broker, &caller, &request);
        if !missing.is_empty() {
            creation::create_for(&broker, &caller, &missing).await;
        }
        respond(&broker, caller, request)
    }))
}

/// All topics of a large cluster take a second, which the worker's other tasks must not wait for.
fn respond(broker: &Arc<Broker>, caller: Caller, request: MetadataRequest) -> Outcome {
    let bytes = expected_bytes(&broker.image(), &caller, &request);
    if bytes <= SMALL_BYTES {
        return caller.ready(&build_response(broker, &caller, &request));
    }
    let broker = Arc::clone(broker);
    offload::respond(&METADATA, bytes, caller, move |caller| {
        build_response(&broker, caller, &request)
    })
}

fn expected_bytes(image: &Image, caller: &Caller, request: &MetadataRequest) -> usize {
    /// With three replicas.
    const PARTITION_BYTES: usize = 44;
    let topics = image.topics();
    let Some(named) = request.topics.as_ref().filter(|t| caller.version > 0 || !t.is_empty())
    else {
        return topics.partition_count() * PARTITION_BYTES;
    };

    let found =
        named.iter().map(|t| topics.by_id(t.topic_id).or_else(|| topics.by_name(t.name.as_ref()?)));
    found
        .map(|topic| {
            topic.map_or(1, |topic| topic.partition_count().unsigned_abs() as usize)
                * PARTITION_BYTES
        })
        .sum()
}

/// Whether some topic is not named by its name.
fn names_by_id(request: &MetadataRequest) -> bool {
    request.topics.iter().flatten().any(|t| t.name.is_none() || !t.topic_id.is_zero())
}

/// The response to a request that its version does not allow.
fn refused(request: MetadataRequest) -> MetadataResponse {
    let topics = request.topics.into_iter().flatten().map(|t| MetadataResponseTopic {
        error_code: ErrorCode::InvalidRequest,
        name: Some(t.name.unwrap_or_default()),
        topic_id: t.topic_id,
        ..Default::default()
    });
    MetadataResponse { topics: topics.collect(), ..Default::default() }
}

/// Until when the response waits for the controller to decide about a leader that it would name.
fn in_doubt(broker: &Broker, caller: &Caller, request: &MetadataRequest) -> Option<Instant> {
    let image = broker.image();
    let topics = requested_topics(caller, request, &image).filter_map(Result::ok);
    let leaders = topics.flat_map(Topic::iter).filter_map(|(_, partition)| partition.leader);
    broker.lost_leaders.in_doubt(leaders)
}

/// Waits until no leader in the response is suspect.
async fn decided(broker: &Broker, caller: &Caller, request: &MetadataRequest) {
    let (mut published, mut lost) = (broker.published.subscribe(), broker.lost_leaders.watch());
    while let Some(until) = in_doubt(broker, caller, request) {
        tokio::select! {
            _ = published.changed() => {}
            _ = lost.changed() => {}
            () = sleep_until(until) => {}
        }
    }
}

/// Whether topics that are named and missing are to be created.
fn creates(broker: &Broker, request: &MetadataRequest) -> bool {
    request.allow_auto_topic_creation && broker.settings.cluster.auto_create_topics
}

fn to_create(broker: &Broker, caller: &Caller, request: &MetadataRequest) -> Vec<String> {
    if !creates(broker, request) {
        return Vec::new();
    }
    let image = broker.image();
    let named = request.topics.iter().flatten().filter(|t| t.topic_id.is_zero());
    let names: BTreeSet<&String> = named.filter_map(|t| t.name.as_ref()).collect();
    let missing = names.into_iter().filter(|n| image.topics().id_of(n).is_none());
    let missing = missing.filter(|n| valid_topic_name(n) && caller.can_see_topic(n));
    missing.filter(|n| caller.may_create(n)).cloned().collect()
}

fn build_response(broker: &Broker, caller: &Caller, request: &MetadataRequest) -> MetadataResponse {
    let image = broker.image();
    let topics = requested_topics(caller, request, &image).map(|requested| match requested {
        Ok(topic) => topic_metadata(caller, request, &image, topic),
        Err(Missing { name, id, is_hidden })
            if is_hidden
                || creates(broker, request) && name.is_some_and(|n| !caller.may_create(n)) =>
        {
            MetadataResponseTopic {
                error_code: ErrorCode::TopicAuthorizationFailed,
                name: name.cloned(),
                topic_id: id,
                ..Default::default()
            }
        }
        Err(Missing { name, id, .. }) => MetadataResponseTopic {
            topic_authorized_operations: match name {
                Some(name) => topic_operations(caller, request, name),
                None => allowed::NOT_REQUESTED,
            },
            ..unknown(name.cloned(), id)
        },
    });
    let mut response = MetadataResponse {
        throttle_time_ms: 0,
        brokers: brokers(&image, broker.node_id, &caller.listener),
        cluster_id: Some(broker.cluster_id.to_string()),
        controller_id: broker.controller_for_clients(),
        topics: topics.collect(),
        cluster_authorized_operations: if request.include_cluster_authorized_operations {
            caller.cluster_operations()
        } else {
            allowed::NOT_REQUESTED
        },
        error_code: ErrorCode::None,
    };
    super::leaders::name_successors(broker, &mut response);
    isolated::disown(broker, caller, &mut response);
    response
}

/// The brokers that clients of `listener` can reach. The last one is fenced while it shuts down, and names
/// itself still: librdkafka from 2.10 on forgets unlisted brokers, and would never come back.
fn brokers(image: &Image, own: NodeId, listener: &str) -> Vec<MetadataResponseBroker> {
    let describe = |b: &Arc<BrokerRegistration>| {
        let at = b.endpoint(listener)?;
        Some(MetadataResponseBroker {
            node_id: b.id.0,
            host: at.host.to_string(),
            port: i32::from(at.port),
            rack: b.rack.as_deref().map(str::to_owned),
        })
    };
    let mut known: Vec<_> = image.brokers().alive().filter_map(describe).collect();
    if known.is_empty() {
        known.extend(image.brokers().get(own).and_then(describe));
    }
    known
}

/// A topic that is requested and not shown, by the name or id that the request gives.
struct Missing<'a> {
    name: Option<&'a String>,
    id: Uuid,
    /// Whether they may not see it, if it is there or not.
    is_hidden: bool,
}

/// The topics that a request is about, as far as they may be seen.
fn requested_topics<'a>(
    caller: &'a Caller,
    request: &'a MetadataRequest,
    image: &'a Image,
) -> impl Iterator<Item = Result<&'a Topic, Missing<'a>>> {
    let all = match &request.topics {
        None => true,
        Some(list) => caller.version == 0 && list.is_empty(),
    };
    let every = all.then(|| image.topics().iter()).into_iter().flatten();
    let every = every.filter(|topic| caller.can_see_topic(&topic.name)).map(Ok);
    let named = request.topics.iter().flatten().map(|t| {
        // Kafka's own consumers send an empty name with an id.
        let name = t.name.as_ref().filter(|_| t.topic_id.is_zero());
        let found = match name {
            Some(name) => image.topics().by_name(name),
            None => image.topics().by_id(t.topic_id),
        };
        let meant = name.map(String::as_str).or_else(|| found.map(|topic| &*topic.name));
        let may = |name: &str| caller.may(Operation::Describe, ResourceKind::Topic, name);
        let is_hidden = meant.is_some_and(|name| !may(name));
        found.filter(|_| !is_hidden).ok_or(Missing { name, id: t.topic_id, is_hidden })
    });
    every.chain(named)
}

fn unknown(name: Option<String>, topic_id: Uuid) -> MetadataResponseTopic {
    let error_code = match &name {
        None => ErrorCode::UnknownTopicId,
        Some(n) if !valid_topic_name(n) => ErrorCode::InvalidTopicException,
        Some(_) => ErrorCode::UnknownTopicOrPartition,
    };
    let is_internal = name.as_deref().is_some_and(is_internal);
    MetadataResponseTopic { error_code, name, topic_id, is_internal, ..Default::default() }
}

fn topic_metadata(
    caller: &Caller,
    request: &MetadataRequest,
    image: &Image,
    topic: &Topic,
) -> MetadataResponseTopic {
    let partitions = topic.iter().map(|(p, r)| partition_metadata(caller, image, p, r));
    MetadataResponseTopic {
        error_code: ErrorCode::None,
        name: Some(topic.name.to_string()),
        topic_id: topic.id,
        is_internal: is_internal(&topic.name),
        partitions: partitions.collect(),
        topic_authorized_operations: topic_operations(caller, request, &topic.name),
    }
}

/// What they may do to a topic, if requested; it need not be there.
fn topic_operations(caller: &Caller, request: &MetadataRequest, name: &str) -> i32 {
    match request.include_topic_authorized_operations {
        true => caller.topic_operations(name),
        false => allowed::NOT_REQUESTED,
    }
}

fn partition_metadata(
    caller: &Caller,
    image: &Image,
    partition_index: i32,
    r: &PartitionRegistration,
) -> MetadataResponsePartition {
    // Clients of version 0 take every replica for one that they can reach.
    let shown = |nodes: &[NodeId]| -> Vec<i32> {
        let known = |n: &&NodeId| caller.version > 0 || reachable(image, &caller.listener, **n);
        nodes.iter().filter(known).map(|n| n.0).collect()
    };
    let (replica_nodes, isr_nodes) = (shown(&r.replicas), shown(&r.isr));
    let whole = replica_nodes.len() == r.replicas.len() && isr_nodes.len() == r.isr.len();
    let (error_code, leader_id) = match leader(image, caller, r) {
        Ok(id) if whole => (ErrorCode::None, id),
        Ok(id) => (ErrorCode::ReplicaNotAvailable, id),
        Err(code) => (code, -1),
    };
    MetadataResponsePartition {
        error_code,
        partition_index,
        leader_id,
        leader_epoch: r.leader_epoch,
        replica_nodes,
        isr_nodes,
        offline_replicas: offline(image, &caller.listener, r),
    }
}

fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|n| n.0).collect()
}

/// Whether clients of `listener` can reach that broker.
fn reachable(image: &Image, listener: &str, node: NodeId) -> bool {
    let broker = image.brokers().get(node).filter(|b| !b.fenced);
    broker.is_some_and(|b| b.endpoint(listener).is_some())
}

/// The leader if clients of that listener can reach it; otherwise why not.
fn leader(image: &Image, caller: &Caller, p: &PartitionRegistration) -> Result<i32, ErrorCode> {
    match p.leader {
        Some(leader) if reachable(image, &caller.listener, leader) => Ok(leader.0),
        Some(leader) if caller.version >= 6 && image.brokers().get(leader).is_some() => {
            Err(ErrorCode::ListenerNotFound)
        }
        Some(_) | None => Err(ErrorCode::LeaderNotAvailable),
    }
}

fn offline(image: &Image, listener: &str, p: &PartitionRegistration) -> Vec<i32> {
    let up = |node: NodeId| {
        let dir = p.directory(node).unwrap_or(Uuid::UNASSIGNED_DIR);
        reachable(image, listener, node)
            && image.brokers().get(node).is_some_and(|b| b.has_online_dir(dir))
    };
    p.replicas.iter().filter(|n| !up(**n)).map(|n| n.0).collect()
}

/// DescribeTopicPartitions (KIP-966): topics in order of their names, a page at a time.
pub(crate) fn describe_topic_partitions(
    broker: &Broker,
    caller: &Caller,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let image = broker.image();
    let cap = broker.settings.cluster.max_request_partitions.max(1);
    let mut room = usize::try_from(request.response_partition_limit.clamp(1, cap)).unwrap_or(1);
    let mut response = DescribeTopicPartitionsResponse::default();
    if request.cursor.as_ref().is_some_and(|cursor| is_astray(cursor, &request.topics)) {
        let refused = request.topics.into_iter().map(|t| DescribeTopicPartitionsResponseTopic {
            error_code: ErrorCode::InvalidRequest,
            name: Some(t.name),
            ..Default::default()
        });
        return DescribeTopicPartitionsResponse { topics: refused.collect(), ..response };
    }
    let (from, first) =
        request.cursor.map_or((String::new(), 0), |c| (c.topic_name, c.partition_index));
    let names: BTreeSet<String> = if request.topics.is_empty() {
        let all = image.topics().names_from(&from).map(|(n, _)| n.to_string());
        // Each fills a place, except perhaps the cursor's; one more is the next cursor.
        all.filter(|name| caller.can_see_topic(name)).take(room + 2).collect()
    } else {
        request.topics.into_iter().map(|t| t.name).filter(|n| *n >= from).collect()
    };
    for name in names {
        if room == 0 {
            response.next_cursor = Some(Cursor { topic_name: name, partition_index: 0 });
            break;
        }
        let start = if name == from { first } else { 0 };
        if !caller.may(Operation::Describe, ResourceKind::Topic, &name) {
            response.topics.push(DescribeTopicPartitionsResponseTopic {
                error_code: ErrorCode::TopicAuthorizationFailed,
                name: Some(name),
                ..Default::default()
            });
            continue;
        }
        let Some(topic) = image.topics().by_name(&name) else {
            response.topics.push(DescribeTopicPartitionsResponseTopic {
                error_code: unknown(Some(name.clone()), Uuid::ZERO).error_code,
                topic_authorized_operations: caller.topic_operations(&name),
                name: Some(name),
                ..Default::default()
            });
            continue;
        };
        let rest = topic.iter().filter(|(p, _)| *p >= start);
        let partitions: Vec<_> =
            rest.take(room).map(|(p, r)| described(&image, caller, p, r)).collect();
        room -= partitions.len();
        let next = partitions.last().map_or(start, |p| p.partition_index + 1);
        response.topics.push(DescribeTopicPartitionsResponseTopic {
            error_code: ErrorCode::None,
            name: Some(name.clone()),
            topic_id: topic.id,
            is_internal: is_internal(&name),
            partitions,
            topic_authorized_operations: caller.topic_operations(&name),
        });
        if next < topic.partition_count() {
            response.next_cursor = Some(Cursor { topic_name: name, partition_index: next });
            break;
        }
    }
    response
}

/// Whether a cursor is at no partition of the requested topics; of none if all are.
fn is_astray(cursor: &Cursor, topics: &[TopicRequest]) -> bool {
    let among = topics.is_empty() || topics.iter().any(|t| t.name == cursor.topic_name);
    !among || cursor.partition_index < 0
}

fn described(
    image: &Image,
    caller: &Caller,
    partition_index: i32,
    r: &PartitionRegistration,
) -> DescribeTopicPartitionsResponsePartition {
    DescribeTopicPartitionsResponsePartition {
        // A missing leader is no error here: the client sees that there is none.
        error_code: ErrorCode::None,
        partition_index,
        leader_id: leader(image, caller, r).unwrap_or(-1),
        leader_epoch: r.leader_epoch,
        replica_nodes: ids(&r.replicas),
        isr_nodes: ids(&r.isr),
        eligible_leader_replicas: Some(ids(r.elr())),
        last_known_elr: Some(ids(r.last_known_elr())),
        offline_replicas: offline(image, &caller.listener, r),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::Principal,
        metadata::{
            Endpoint, Loader, Position, Record,
            record::{Partition, RegisterBroker},
        },
        server::{api::describe_cluster::wrong_endpoint, context::Role},
    };

    const TOPIC: Uuid = Uuid([7; 16]);
    const DIR: Uuid = Uuid([9; 16]);

    fn broker(id: i32, listeners: &[&str], fenced: bool) -> Record {
        let endpoint = |name: &&str| Endpoint {
            name: (*name).into(),
            host: "h".into(),
            port: 9092,
            security_protocol: 0,
        };
        Record::RegisterBroker(RegisterBroker {
            id: NodeId(id),
            incarnation: Uuid::ONE,
            epoch: None,
            endpoints: listeners.iter().map(endpoint).collect(),
            features: Vec::new(),
            rack: None,
            log_dirs: vec![DIR],
            fenced,
            in_controlled_shutdown: false,
            cordoned_dirs: None,
        })
    }

    /// Partition p is led by broker p on 1 and p; broker 1 has both listeners, 2 lacks ONE, 3 is
    /// fenced, 4 is not registered.
    fn image() -> Arc<Image> {
        let mut records = vec![
            Record::FeatureLevel { name: "metadata.version".into(), level: 30 },
            broker(1, &["ONE", "TWO"], false),
            broker(2, &["TWO"], false),
            broker(3, &["ONE", "TWO"], true),
            Record::Topic { name: "t".into(), id: TOPIC },
        ];
        for p in 0..5 {
            let nodes = [NodeId(1), NodeId(p.max(2))];
            let mut state = PartitionRegistration::new(&nodes, &[DIR, DIR], &nodes);
            state.leader = (p > 0).then_some(NodeId(p));
            records.push(Record::Partition(Partition { topic_id: TOPIC, partition: p, state }));
        }
        let mut loader = Loader::default();
        loader.load_batch(Position { offset: 0, epoch: 1 }, &records).unwrap().unwrap().image
    }

    fn caller(version: i16) -> Caller {
        Caller {
            listener: "ONE".into(),
            conn: 1,
            host: "/h".into(),
            principal: Principal::anonymous(),
            by_token: false,
            port: 9,
            client_id: "".into(),
            software: Arc::default(),
            version,
            correlation_id: 1,
            access: None,
            allowance: None,
            pipeline: Arc::default(),
        }
    }

    fn partition_summary(version: i16, p: i32) -> (ErrorCode, i32, Vec<i32>, Vec<i32>) {
        let image = image();
        let topic = image.topics().by_id(TOPIC).unwrap();
        let (_, r) = topic.iter().find(|(at, _)| *at == p).unwrap();
        let m = partition_metadata(&caller(version), &image, p, r);
        (m.error_code, m.leader_id, m.replica_nodes, m.offline_replicas)
    }

    #[test]
    fn a_client_is_told_of_what_it_can_reach_by_its_listener() {
        use ErrorCode::{LeaderNotAvailable, ListenerNotFound, None, ReplicaNotAvailable};
        assert_eq!(partition_summary(13, 0), (LeaderNotAvailable, -1, vec![1, 2], vec![2]));
        assert_eq!(partition_summary(13, 1), (None, 1, vec![1, 2], vec![2]));
        assert_eq!(partition_summary(13, 2), (ListenerNotFound, -1, vec![1, 2], vec![2]));
        assert_eq!(partition_summary(13, 3), (ListenerNotFound, -1, vec![1, 3], vec![3]));
        assert_eq!(partition_summary(13, 4), (LeaderNotAvailable, -1, vec![1, 4], vec![4]));
        assert_eq!(partition_summary(5, 2), (LeaderNotAvailable, -1, vec![1, 2], vec![2]));
        assert_eq!(partition_summary(0, 1), (ReplicaNotAvailable, 1, vec![1], vec![2]));
    }

    #[test]
    fn a_client_is_never_left_without_any_broker() {
        let named = |own, listener| {
            let reported = brokers(&image(), NodeId(own), listener);
            reported.into_iter().map(|b| b.node_id).collect::<Vec<_>>()
        };
        assert_eq!(named(3, "TWO"), [1, 2]);
        let mut loader = Loader::default();
        let records = [
            Record::FeatureLevel { name: "metadata.version".into(), level: 30 },
            broker(1, &["ONE"], true),
            broker(2, &["ONE"], true),
        ];
        let all_fenced = loader.load_batch(Position { offset: 0, epoch: 1 }, &records);
        let all_fenced = all_fenced.unwrap().unwrap().image;
        let reported = brokers(&all_fenced, NodeId(2), "ONE");
        assert_eq!(reported.iter().map(|b| b.node_id).collect::<Vec<_>>(), [2]);
    }

    #[test]
    fn each_kind_of_listener_describes_its_own_kind_of_node() {
        let wrong = |role, version, requested| {
            wrong_endpoint(role, &caller(version), requested).map(|(code, _)| code)
        };
        assert_eq!(wrong(Role::Broker, 2, 1), None);
        assert_eq!(wrong(Role::Controller, 2, 2), None);
        assert_eq!(wrong(Role::Broker, 2, 2), Some(ErrorCode::MismatchedEndpointType));
        assert_eq!(wrong(Role::Controller, 1, 1), Some(ErrorCode::MismatchedEndpointType));
        assert_eq!(wrong(Role::Controller, 0, 1), Some(ErrorCode::InvalidRequest));
        assert_eq!(wrong(Role::Broker, 1, 3), Some(ErrorCode::UnsupportedEndpointType));
    }
}
