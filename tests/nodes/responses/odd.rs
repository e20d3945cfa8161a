//! Odd requests, and Apache Kafka 4.3.1's responses to them. With `BOOTSTRAP=port` the same
//! requests go to whatever listens on that port of this machine: do it with a real Apache Kafka
//! (`offsets.topic.num.partitions=1`, `transaction.state.log.num.partitions=1`) when one is added.

use std::{fmt::Debug, time::Instant};

use vltava_app::{
    base::Uuid,
    testing::batches::Batch,
    wire::{
        Records,
        api::{
            cluster::InitProducerIdRequest, fetch::*, group_offsets::*, groups::*, metadata::*,
            offsets::*, topics::*, versions::*,
        },
        message::Request,
    },
};

use super::{
    Named, fetch, named,
    odd_rest::{of_new_groups, of_partitions, of_transactions},
    produce,
};
use crate::harness::{Node, Raw, WAIT_TIMEOUT, requests};

const UNKNOWN_ID: Uuid = Uuid([9; 16]);

/// Sends one request after the other, each on its own connection, and keeps the responses that are
/// not as expected.
pub(super) struct Judge {
    port: u16,
    wrong: Vec<String>,
}

impl Judge {
    /// `expected` are the names of all codes in the response but NONE, in order; `closed` if there
    /// is no response.
    pub(super) async fn call<R: Request>(
        &mut self,
        what: &str,
        version: i16,
        request: R,
        expected: &str,
    ) {
        let mut raw = Raw::dial(self.port, WAIT_TIMEOUT).await.unwrap();
        raw.send(&request, version).await;
        let output = match raw.receive::<R>(version).await {
            Ok(response) => codes(&response),
            Err(_) => "closed".to_owned(),
        };
        if output != expected {
            self.wrong.push(format!("{what}: `{output}` instead of `{expected}`"));
        }
    }
}

fn codes(response: &impl Debug) -> String {
    let text = format!("{response:?}");
    let all = text.split("error_code: ").skip(1);
    let all = all.filter_map(|rest| rest.split(|c: char| !c.is_alphanumeric()).next());
    all.filter(|code| *code != "None").collect::<Vec<_>>().join(" ")
}

pub(super) fn s(text: &str) -> String {
    text.to_owned()
}

#[tokio::test]
async fn odd_requests_are_answered_as_by_kafka() {
    let other = std::env::var("BOOTSTRAP").ok().map(|port| port.parse().unwrap());
    let settings = "offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\n";
    let own = other.is_none().then(|| Node::alone(settings));
    let port = other.or_else(|| own.as_ref().map(|node| node.port)).unwrap();
    let mut raw = Raw::dial(port, WAIT_TIMEOUT).await.unwrap();
    let id = raw.make(&requests::create("t", 1, 1)).await;
    raw.make(&requests::create("a_b", 1, 1)).await;
    for (name, config) in
        [("compact", ("cleanup.policy", "compact")), ("small", ("max.message.bytes", "100"))]
    {
        raw.make(&requests::with(requests::create(name, 1, 1), &[config])).await;
    }
    let start = Instant::now();
    for (key_type, key) in [(0, "g"), (1, "x")] {
        raw.coordinator(key_type, key).await;
    }
    // The first producer may have to wait for ids.
    let init = InitProducerIdRequest { transaction_timeout_ms: 1000, ..Default::default() };
    let init = InitProducerIdRequest { producer_epoch: -1, ..init };
    while !codes(&raw.call(&init, 4).await).is_empty() {
        assert!(start.elapsed() < WAIT_TIMEOUT, "no ids for producers");
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    let batch = Batch::of(3, 10, 1);
    while !codes(&raw.call(&produce(named("t"), 0, -1, &batch), 9).await).is_empty() {
        assert!(start.elapsed() < WAIT_TIMEOUT, "no leader");
    }
    let mut judge = Judge { port, wrong: Vec::new() };
    of_produce(&mut judge).await;
    of_fetch(&mut judge, id).await;
    of_offsets(&mut judge).await;
    of_metadata(&mut judge, id).await;
    of_topics(&mut judge, id).await;
    of_groups(&mut judge).await;
    of_group_offsets(&mut judge, id).await;
    of_new_groups(&mut judge).await;
    of_transactions(&mut judge).await;
    of_partitions(&mut judge).await;
    assert!(judge.wrong.is_empty(), "{}", judge.wrong.join("\n"));
}

async fn of_produce(judge: &mut Judge) {
    let good = Batch::of(1, 10, 1);
    let raw = |records: Vec<u8>| {
        let mut request = produce(named("t"), 0, -1, &good);
        request.topic_data[0].partition_data[0].records = Records::Bytes(records.into());
        request
    };
    let with = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut bytes = good.bytes();
        change(&mut bytes);
        raw(bytes)
    };
    let marked = |attributes| Batch { attributes, ..good.clone() };
    for (what, version, request, expected) in [
        ("acks=2", 9, produce(named("t"), 0, 2, &good), "InvalidRequiredAcks"),
        ("no partition 7", 9, produce(named("t"), 7, -1, &good), "UnknownTopicOrPartition"),
        ("partition -1", 9, produce(named("t"), -1, -1, &good), "UnknownTopicOrPartition"),
        ("no topic", 9, produce(named("none"), 0, -1, &good), "UnknownTopicOrPartition"),
        ("an empty name", 9, produce(named(""), 0, -1, &good), "UnknownTopicOrPartition"),
        (
            "an internal topic",
            9,
            produce(named("__consumer_offsets"), 0, -1, &good),
            "InvalidTopicException",
        ),
        ("no bytes", 9, raw(Vec::new()), "InvalidRecord"),
        ("a few bytes", 9, raw(vec![0; 10]), "InvalidRecord"),
        ("a part of a batch", 9, with(&|b| b.truncate(70)), "InvalidRecord"),
        ("a wrong CRC", 9, with(&|b| b[70] ^= 1), "CorruptMessage"),
        ("magic 1", 9, with(&|b| b[16] = 1), "InvalidRecord"),
        ("magic 9", 9, with(&|b| b[16] = 9), "CorruptMessage"),
        ("two batches", 9, with(&|b| b.extend(good.bytes())), "InvalidRecord"),
        ("without keys", 9, produce(named("compact"), 0, -1, &good), "InvalidRecord"),
        ("too large", 9, produce(named("small"), 0, -1, &Batch::of(1, 500, 1)), "MessageTooLarge"),
        ("a marker", 9, produce(named("t"), 0, -1, &marked(0x20)), "InvalidRecord"),
        (
            "zstd by an old client",
            6,
            produce(named("t"), 0, -1, &marked(4)),
            "UnsupportedCompressionType",
        ),
        (
            "far in the future",
            9,
            produce(named("t"), 0, -1, &Batch::of(1, 10, 99_999_999_999_999)),
            "InvalidTimestamp",
        ),
        (
            "a transaction without an id",
            9,
            produce(named("t"), 0, -1, &good.clone().by(7, 0, 0).in_txn()),
            "TransactionalIdAuthorizationFailed",
        ),
    ] {
        judge.call(&format!("Produce: {what}"), version, request, expected).await;
    }
}

async fn of_fetch(judge: &mut Judge, id: Uuid) {
    let t = Named { name: "t", id };
    let with = |change: &dyn Fn(&mut FetchPartition)| {
        let mut request = fetch(&[t], 0);
        change(&mut request.topics[0].partitions[0]);
        request
    };
    let whole = |change: &dyn Fn(&mut FetchRequest)| {
        let mut request = fetch(&[t], 0);
        change(&mut request);
        request
    };
    for (what, version, request, expected) in [
        ("beyond the end", 12, with(&|p| p.fetch_offset = 99), "OffsetOutOfRange"),
        ("offset -1", 12, with(&|p| p.fetch_offset = -1), "OffsetOutOfRange"),
        ("partition 7", 12, with(&|p| p.partition = 7), "UnknownTopicOrPartition"),
        ("partition 7 by id", 13, with(&|p| p.partition = 7), "UnknownTopicOrPartition"),
        ("a later epoch", 12, with(&|p| p.current_leader_epoch = 9), "UnknownLeaderEpoch"),
        ("epoch -2", 12, with(&|p| p.current_leader_epoch = -2), ""),
        ("a later last epoch", 12, with(&|p| p.last_fetched_epoch = 9), "OffsetOutOfRange"),
        ("no bytes", 12, with(&|p| p.partition_max_bytes = 0), ""),
        ("as no follower", 12, whole(&|r| r.replica_id = 77), "NotLeaderOrFollower"),
        ("as -2", 12, whole(&|r| r.replica_id = -2), ""),
        (
            "no such session",
            12,
            whole(&|r| (r.session_id, r.session_epoch) = (5, 1)),
            "FetchSessionIdNotFound",
        ),
        (
            "session 0 at 1",
            12,
            whole(&|r| (r.session_id, r.session_epoch) = (0, 1)),
            "FetchSessionIdNotFound",
        ),
    ] {
        judge.call(&format!("Fetch: {what}"), version, request, expected).await;
    }
}

async fn of_offsets(judge: &mut Judge) {
    let list = |name: &str, replica_id, p: ListOffsetsPartition| ListOffsetsRequest {
        replica_id,
        topics: vec![ListOffsetsTopic { name: s(name), partitions: vec![p] }],
        ..Default::default()
    };
    let at = |timestamp| ListOffsetsPartition { timestamp, ..Default::default() };
    let epoch = |current_leader_epoch| ListOffsetsPartition { current_leader_epoch, ..at(-1) };
    for (what, version, request, expected) in [
        ("no topic", 7, list("none", -1, at(-1)), "UnknownTopicOrPartition"),
        ("-3 before its time", 6, list("t", -1, at(-3)), "UnsupportedVersion"),
        ("-5 before its time", 8, list("t", -1, at(-5)), "UnsupportedVersion"),
        ("-5", 9, list("t", -1, at(-5)), ""),
        ("-6", 11, list("t", -1, at(-6)), ""),
        ("-7", 11, list("t", -1, at(-7)), "UnsupportedVersion"),
        ("as no follower", 7, list("t", 77, at(-1)), ""),
        ("as -2", 7, list("t", -2, at(-1)), ""),
        ("a later epoch", 7, list("t", -1, epoch(9)), "UnknownLeaderEpoch"),
    ] {
        judge.call(&format!("ListOffsets: {what}"), version, request, expected).await;
    }
    let epoch = |name: &str, current_leader_epoch, leader_epoch| {
        let p = OffsetForLeaderPartition { partition: 0, current_leader_epoch, leader_epoch };
        let topics = vec![OffsetForLeaderTopic { topic: s(name), partitions: vec![p] }];
        OffsetForLeaderEpochRequest { replica_id: -2, topics }
    };
    for (what, request, expected) in [
        ("no topic", epoch("none", -1, 0), "UnknownTopicOrPartition"),
        ("epoch -1", epoch("t", -1, -1), ""),
        ("a later epoch", epoch("t", -1, 9), ""),
        ("within a later epoch", epoch("t", 9, 0), "UnknownLeaderEpoch"),
    ] {
        judge.call(&format!("OffsetForLeaderEpoch: {what}"), 4, request, expected).await;
    }
    let delete = |name: &str, offset| DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: s(name),
            partitions: vec![DeleteRecordsPartition { partition_index: 0, offset }],
        }],
        timeout_ms: 1000,
    };
    for (what, request, expected) in [
        ("no topic", delete("none", 0), "UnknownTopicOrPartition"),
        ("no internal topic", delete("__share_group_state", 0), "UnknownTopicOrPartition"),
        ("an internal topic", delete("__consumer_offsets", 0), "InvalidTopicException"),
        ("beyond the end", delete("t", 99), "OffsetOutOfRange"),
        ("offset -2", delete("t", -2), "OffsetOutOfRange"),
        ("a compacted topic", delete("compact", 0), "PolicyViolation"),
    ] {
        judge.call(&format!("DeleteRecords: {what}"), 2, request, expected).await;
    }
    for (name, p, expected) in [
        ("none", 0, "UnknownTopicOrPartition"),
        ("t", 7, "UnknownTopicOrPartition"),
        ("a b", 0, "InvalidTopicException"),
    ] {
        let topic = DescribeProducersTopic { name: s(name), partition_indexes: vec![p] };
        let request = DescribeProducersRequest { topics: vec![topic] };
        judge.call(&format!("DescribeProducers: {name} {p}"), 0, request, expected).await;
    }
}

async fn of_metadata(judge: &mut Judge, id: Uuid) {
    let of = |name: Option<&str>, topic_id| MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { topic_id, name: name.map(str::to_owned) }]),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    for (what, version, request, expected) in [
        ("no topic", 4, of(Some("none"), Uuid::ZERO), "UnknownTopicOrPartition"),
        ("no name that can be", 9, of(Some("a b"), Uuid::ZERO), "InvalidTopicException"),
        ("an empty name", 9, of(Some(""), Uuid::ZERO), "InvalidTopicException"),
        ("by an id too early", 11, of(Some("t"), id), "InvalidRequest"),
        ("without a name too early", 11, of(None, Uuid::ZERO), "InvalidRequest"),
        ("no such id", 12, of(None, UNKNOWN_ID), "UnknownTopicId"),
        ("another name than the id's", 12, of(Some("none"), id), ""),
    ] {
        judge.call(&format!("Metadata: {what}"), version, request, expected).await;
    }
    for (endpoint_type, version, expected) in
        [(1, 1, ""), (2, 1, "MismatchedEndpointType"), (3, 1, "UnsupportedEndpointType")]
    {
        let request = DescribeClusterRequest { endpoint_type, ..Default::default() };
        judge.call(&format!("DescribeCluster: {endpoint_type}"), version, request, expected).await;
    }
    let me = |name: &str| ApiVersionsRequest {
        client_software_name: s(name),
        client_software_version: s("1"),
        ..Default::default()
    };
    judge.call("ApiVersions: a name", 3, me("a-b"), "").await;
    judge.call("ApiVersions: no name", 3, me(""), "InvalidRequest").await;
    judge.call("ApiVersions: no name that can be", 3, me("a b"), "InvalidRequest").await;
    let to = |cluster: Option<&str>, node_id| ApiVersionsRequest {
        cluster_id: cluster.map(s),
        node_id,
        ..me("a")
    };
    judge.call("ApiVersions: a node without its cluster", 5, to(None, 1), "InvalidRequest").await;
    let other = to(Some("another"), 1);
    judge.call("ApiVersions: another cluster", 5, other, "RebootstrapRequired").await;
}

async fn of_topics(judge: &mut Judge, id: Uuid) {
    let new = |name: &str, num_partitions, replication_factor| CreatableTopic {
        name: s(name),
        num_partitions,
        replication_factor,
        ..Default::default()
    };
    let placed = |places: &[(i32, &[i32])]| CreatableTopic {
        assignments: places
            .iter()
            .map(|(partition_index, ids)| CreatableReplicaAssignment {
                partition_index: *partition_index,
                broker_ids: ids.to_vec(),
            })
            .collect(),
        ..new("new", -1, -1)
    };
    let with = |name: &str, value: Option<&str>| CreatableTopic {
        configs: vec![CreatableTopicConfig { name: s(name), value: value.map(str::to_owned) }],
        ..new("new", 1, 1)
    };
    for (what, topics, expected) in [
        ("one that is there", vec![new("t", 1, 1)], "TopicAlreadyExists"),
        ("an empty name", vec![new("", 1, 1)], "InvalidTopicException"),
        ("a name with a space", vec![new("a b", 1, 1)], "InvalidTopicException"),
        ("the metadata's", vec![new("__cluster_metadata", 1, 1)], "InvalidRequest"),
        ("a long name", vec![new(&"a".repeat(250), 1, 1)], "InvalidTopicException"),
        ("no partitions", vec![new("new", 0, 1)], "InvalidPartitions"),
        ("-2 partitions", vec![new("new", -2, 1)], "InvalidPartitions"),
        ("no replicas", vec![new("new", 1, 0)], "InvalidReplicationFactor"),
        ("five replicas", vec![new("new", 1, 5)], "InvalidReplicationFactor"),
        ("twice", vec![new("new", 1, 1), new("new", 1, 1)], "InvalidRequest"),
        ("a partition 1 alone", vec![placed(&[(1, &[1])])], "InvalidReplicaAssignment"),
        ("on no broker", vec![placed(&[(0, &[])])], "InvalidReplicaAssignment"),
        ("on an unknown broker", vec![placed(&[(0, &[7])])], "InvalidReplicaAssignment"),
        ("twice on a broker", vec![placed(&[(0, &[1, 1])])], "InvalidReplicaAssignment"),
        (
            "places and a number",
            vec![CreatableTopic { num_partitions: 1, ..placed(&[(0, &[1])]) }],
            "InvalidRequest",
        ),
        ("an unknown key", vec![with("none", Some("1"))], "InvalidConfig"),
        ("a wrong value", vec![with("retention.ms", Some("a"))], "InvalidConfig"),
        ("a null value", vec![with("retention.ms", None)], "InvalidConfig"),
        ("much like another", vec![new("a.b", 1, 1)], "InvalidTopicException"),
    ] {
        let request = CreateTopicsRequest { topics, validate_only: true, ..Default::default() };
        judge.call(&format!("CreateTopics: {what}"), 7, request, expected).await;
    }
    let gone =
        |name: Option<&str>, topic_id| DeleteTopicState { name: name.map(str::to_owned), topic_id };
    for (what, topics, expected) in [
        ("no topic", vec![gone(Some("none"), Uuid::ZERO)], "UnknownTopicOrPartition"),
        ("no such id", vec![gone(None, UNKNOWN_ID)], "UnknownTopicId"),
        ("neither", vec![gone(None, Uuid::ZERO)], "InvalidRequest"),
        ("both", vec![gone(Some("t"), id)], "InvalidRequest"),
        (
            "twice",
            vec![gone(Some("none"), Uuid::ZERO), gone(Some("none"), Uuid::ZERO)],
            "InvalidRequest",
        ),
    ] {
        let request = DeleteTopicsRequest { topics, timeout_ms: 1000, ..Default::default() };
        judge.call(&format!("DeleteTopics: {what}"), 6, request, expected).await;
    }
    let more = |name: &str, count, to: Option<&[&[i32]]>| CreatePartitionsTopic {
        name: s(name),
        count,
        assignments: to.map(|to| {
            let place = |ids: &&[i32]| CreatePartitionsAssignment { broker_ids: ids.to_vec() };
            to.iter().map(place).collect()
        }),
    };
    for (what, topics, expected) in [
        ("no topic", vec![more("none", 2, None)], "UnknownTopicOrPartition"),
        ("as many", vec![more("t", 1, None)], "InvalidPartitions"),
        ("-1", vec![more("t", -1, None)], "InvalidPartitions"),
        ("too few places", vec![more("t", 3, Some(&[&[1]]))], "InvalidReplicaAssignment"),
        ("an unknown broker", vec![more("t", 2, Some(&[&[7]]))], "InvalidReplicaAssignment"),
        ("twice", vec![more("t", 2, None), more("t", 2, None)], "InvalidRequest"),
    ] {
        let request = CreatePartitionsRequest { topics, timeout_ms: 1000, validate_only: true };
        judge.call(&format!("CreatePartitions: {what}"), 3, request, expected).await;
    }
}

async fn of_groups(judge: &mut Judge) {
    let find = |key_type, key: &str| FindCoordinatorRequest {
        key_type,
        key: s(key),
        coordinator_keys: vec![s(key)],
    };
    for (what, version, request, expected) in [
        ("type 5", 4, find(5, "g"), "InvalidRequest"),
        ("share too early", 5, find(2, "g:AAAAAAAAAAAAAAAAAAAABA:0"), "InvalidRequest"),
        ("no share partition", 6, find(2, "g"), "InvalidRequest"),
        ("an empty group", 4, find(0, ""), ""),
    ] {
        judge.call(&format!("FindCoordinator: {what}"), version, request, expected).await;
    }
    let join = |group: &str, member: &str, session_timeout_ms, protocol: Option<&str>| {
        let protocols = protocol
            .map(|name| JoinGroupRequestProtocol { name: s(name), metadata: Default::default() });
        JoinGroupRequest {
            group_id: s(group),
            session_timeout_ms,
            rebalance_timeout_ms: 1000,
            member_id: s(member),
            protocol_type: s("consumer"),
            protocols: protocols.into_iter().collect(),
            ..Default::default()
        }
    };
    for (what, version, request, expected) in [
        ("an empty group", 7, join("", "", 10_000, Some("range")), "InvalidGroupId"),
        ("a short session", 7, join("g", "", 1, Some("range")), "InvalidSessionTimeout"),
        ("a long session", 7, join("g", "", i32::MAX, Some("range")), "InvalidSessionTimeout"),
        ("no protocol", 7, join("g", "", 10_000, None), "InconsistentGroupProtocol"),
        ("an unknown member", 7, join("g", "m", 10_000, Some("range")), "UnknownMemberId"),
        ("a new member", 7, join("g", "", 10_000, Some("range")), "MemberIdRequired"),
    ] {
        judge.call(&format!("JoinGroup: {what}"), version, request, expected).await;
    }
    let sync = |group: &str, protocol: Option<&str>| SyncGroupRequest {
        group_id: s(group),
        member_id: s("m"),
        protocol_type: protocol.map(str::to_owned),
        protocol_name: protocol.map(str::to_owned),
        ..Default::default()
    };
    judge.call("SyncGroup: no protocol", 5, sync("g", None), "InconsistentGroupProtocol").await;
    judge.call("SyncGroup: an empty group", 5, sync("", Some("a")), "InvalidGroupId").await;
    judge.call("SyncGroup: no group", 5, sync("none", Some("a")), "UnknownMemberId").await;
    let beat = |group: &str| HeartbeatRequest { group_id: s(group), ..Default::default() };
    judge.call("Heartbeat: no group", 4, beat("none"), "UnknownMemberId").await;
    judge.call("Heartbeat: an empty group", 4, beat(""), "InvalidGroupId").await;
    let leave = |group: &str, member: &str| LeaveGroupRequest {
        group_id: s(group),
        member_id: s(member),
        members: vec![MemberIdentity { member_id: s(member), ..Default::default() }],
    };
    judge.call("LeaveGroup: no group", 4, leave("none", "m"), "UnknownMemberId").await;
    judge.call("LeaveGroup: no group, once", 2, leave("none", "m"), "UnknownMemberId").await;
    judge.call("LeaveGroup: an empty group", 4, leave("", "m"), "InvalidGroupId").await;
    let of = |groups: &[&str]| groups.iter().map(|g| s(g)).collect::<Vec<_>>();
    for (version, groups, expected) in
        [(5, of(&["none"]), ""), (6, of(&["none"]), "GroupIdNotFound"), (5, of(&[""]), "")]
    {
        let request = DescribeGroupsRequest { groups, ..Default::default() };
        judge.call(&format!("DescribeGroups {version}"), version, request, expected).await;
    }
    let groups_names = of(&["none", "", "none"]);
    let request = DeleteGroupsRequest { groups_names };
    judge.call("DeleteGroups", 2, request, "GroupIdNotFound GroupIdNotFound").await;
    let list = ListGroupsRequest { states_filter: of(&["no"]), types_filter: of(&["no"]) };
    judge.call("ListGroups: unknown filters", 5, list, "").await;
}

async fn of_group_offsets(judge: &mut Judge, id: Uuid) {
    let commit = |group: &str, member: &str, generation, topic: Named<'_>, p, metadata: usize| {
        let partition = OffsetCommitRequestPartition {
            partition_index: p,
            committed_metadata: Some("m".repeat(metadata)),
            ..Default::default()
        };
        OffsetCommitRequest {
            group_id: s(group),
            member_id: s(member),
            generation_id_or_member_epoch: generation,
            topics: vec![OffsetCommitRequestTopic {
                name: s(topic.name),
                topic_id: topic.id,
                partitions: vec![partition],
            }],
            ..Default::default()
        }
    };
    let t = Named { name: "t", id };
    let none = Named { name: "none", id: UNKNOWN_ID };
    for (what, version, request, expected) in [
        ("an empty group", 8, commit("", "", -1, t, 0, 0), ""),
        ("no topic", 8, commit("o", "", -1, none, 0, 0), "UnknownTopicOrPartition"),
        ("no such id", 10, commit("o", "", -1, none, 0, 0), "UnknownTopicId"),
        ("no partition 7", 10, commit("o", "", -1, t, 7, 0), "UnknownTopicOrPartition"),
        ("much metadata", 8, commit("o", "", -1, t, 0, 5000), "OffsetMetadataTooLarge"),
        ("a generation of no group", 8, commit("none", "m", 1, t, 0, 0), "IllegalGeneration"),
        ("an epoch of no group", 9, commit("none", "m", 1, t, 0, 0), "GroupIdNotFound"),
    ] {
        judge.call(&format!("OffsetCommit: {what}"), version, request, expected).await;
    }
    let get = |group: &str, member: Option<&str>, topic: Named<'_>| OffsetFetchRequest {
        group_id: s(group),
        topics: None,
        groups: vec![OffsetFetchRequestGroup {
            group_id: s(group),
            member_id: member.map(str::to_owned),
            member_epoch: if member.is_some() { 1 } else { -1 },
            topics: Some(vec![OffsetFetchRequestTopics {
                name: s(topic.name),
                topic_id: topic.id,
                partition_indexes: vec![0],
            }]),
        }],
        require_stable: false,
    };
    for (what, version, request, expected) in [
        ("an empty group", 8, get("", None, t), ""),
        ("an empty group, alone", 7, get("", None, t), ""),
        ("no group", 8, get("none", None, t), ""),
        ("a member of no group", 9, get("none", Some("m"), t), ""),
        ("no topic", 9, get("none", None, none), ""),
        ("no such id", 10, get("none", None, none), "UnknownTopicId"),
    ] {
        judge.call(&format!("OffsetFetch: {what}"), version, request, expected).await;
    }
    for (group, name, expected) in [("none", "t", "GroupIdNotFound"), ("", "t", "InvalidGroupId")] {
        let partitions = vec![OffsetDeleteRequestPartition { partition_index: 0 }];
        let topics = vec![OffsetDeleteRequestTopic { name: s(name), partitions }];
        let request = OffsetDeleteRequest { group_id: s(group), topics };
        judge.call(&format!("OffsetDelete: `{group}`"), 0, request, expected).await;
    }
}
