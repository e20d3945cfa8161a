//! More odd requests: of consumer and share groups, transactions, and partitions.

use vltava_app::wire::api::{
    cluster::*, consumer_groups::*, partitions::*, share_fetch::*, share_groups::*, txn::*,
};

use super::odd::{Judge, s};

pub(super) async fn of_new_groups(judge: &mut Judge) {
    let beat = |group: &str, member: &str, member_epoch| ConsumerGroupHeartbeatRequest {
        group_id: s(group),
        member_id: s(member),
        member_epoch,
        rebalance_timeout_ms: 1000,
        subscribed_topic_names: Some(vec![s("t")]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    for (what, request, expected) in [
        ("an empty group", beat("", "m", 0), "InvalidRequest"),
        ("no member", beat("new", "", 0), "InvalidRequest"),
        ("an epoch of no group", beat("none", "m", 1), "GroupIdNotFound"),
        ("leaving no group", beat("none", "m", -1), "GroupIdNotFound"),
        ("epoch -5", beat("none", "m", -5), "InvalidRequest"),
        (
            "an unknown assignor",
            ConsumerGroupHeartbeatRequest {
                server_assignor: Some(s("none")),
                ..beat("new", "m", 0)
            },
            "UnsupportedAssignor",
        ),
        (
            "no regular expression",
            ConsumerGroupHeartbeatRequest {
                subscribed_topic_regex: Some(s("(")),
                ..beat("new", "m", 0)
            },
            "InvalidRegularExpression",
        ),
    ] {
        judge.call(&format!("ConsumerGroupHeartbeat: {what}"), 1, request, expected).await;
    }
    let request =
        ConsumerGroupDescribeRequest { group_ids: vec![s(""), s("none")], ..Default::default() };
    judge.call("ConsumerGroupDescribe", 1, request, "InvalidGroupId GroupIdNotFound").await;

    let beat = |group: &str, member: &str, member_epoch, topics: Option<&str>| {
        ShareGroupHeartbeatRequest {
            group_id: s(group),
            member_id: s(member),
            member_epoch,
            rack_id: None,
            subscribed_topic_names: topics.map(|t| vec![s(t)]),
        }
    };
    for (what, request, expected) in [
        ("an empty group", beat("", "m", 0, Some("t")), "InvalidRequest"),
        ("no member", beat("new", "", 0, Some("t")), "InvalidRequest"),
        ("no topics", beat("new", "m", 0, None), "InvalidRequest"),
        ("an epoch of no group", beat("none", "m", 1, None), "GroupIdNotFound"),
        ("leaving no group", beat("none", "m", -1, None), "GroupIdNotFound"),
    ] {
        judge.call(&format!("ShareGroupHeartbeat: {what}"), 1, request, expected).await;
    }
    let fetch = |member: &str, share_session_epoch| ShareFetchRequest {
        group_id: Some(s("s")),
        member_id: Some(s(member)),
        share_session_epoch,
        max_records: 10,
        batch_size: 10,
        max_bytes: 1000,
        ..Default::default()
    };
    for (what, request, expected) in [
        ("no member", fetch("", 0), "InvalidRequest"),
        ("a long member id", fetch(&"m".repeat(40), 0), "InvalidRequest"),
        ("no session", fetch("AAAAAAAAAAAAAAAAAAAABA", 1), "ShareSessionNotFound"),
        ("no session to end", fetch("AAAAAAAAAAAAAAAAAAAABA", -1), "ShareSessionNotFound"),
    ] {
        judge.call(&format!("ShareFetch: {what}"), 1, request, expected).await;
    }
    let acknowledge = |share_session_epoch| ShareAcknowledgeRequest {
        group_id: Some(s("s")),
        member_id: Some(s("AAAAAAAAAAAAAAAAAAAABA")),
        share_session_epoch,
        ..Default::default()
    };
    judge.call("ShareAcknowledge: no session", 1, acknowledge(1), "ShareSessionNotFound").await;
    judge.call("ShareAcknowledge: epoch 0", 1, acknowledge(0), "InvalidShareSessionEpoch").await;
    let request =
        ShareGroupDescribeRequest { group_ids: vec![s(""), s("none")], ..Default::default() };
    judge.call("ShareGroupDescribe", 1, request, "InvalidGroupId GroupIdNotFound").await;
    let group = |group: &str| DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup { group_id: s(group), topics: None }],
    };
    judge.call("DescribeShareGroupOffsets: no group", 0, group("none"), "").await;
    judge.call("DescribeShareGroupOffsets: an empty group", 0, group(""), "").await;
    let delete = |group: &str| DeleteShareGroupOffsetsRequest {
        group_id: s(group),
        topics: vec![DeleteShareGroupOffsetsRequestTopic { topic_name: s("t") }],
    };
    judge.call("DeleteShareGroupOffsets: no group", 0, delete("none"), "GroupIdNotFound").await;
    judge.call("DeleteShareGroupOffsets: an empty group", 0, delete(""), "InvalidGroupId").await;
    let alter = |group: &str, topic: &str| AlterShareGroupOffsetsRequest {
        group_id: s(group),
        topics: vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: s(topic),
            partitions: vec![AlterShareGroupOffsetsRequestPartition {
                partition_index: 7,
                start_offset: 0,
            }],
        }],
    };
    judge.call("AlterShareGroupOffsets: an empty group", 0, alter("", "t"), "InvalidGroupId").await;
    judge
        .call("AlterShareGroupOffsets: partition 7", 0, alter("s", "t"), "UnknownTopicOrPartition")
        .await;
}

pub(super) async fn of_transactions(judge: &mut Judge) {
    let init = |id: Option<&str>, transaction_timeout_ms, producer_id, producer_epoch| {
        InitProducerIdRequest {
            transactional_id: id.map(str::to_owned),
            transaction_timeout_ms,
            producer_id,
            producer_epoch,
        }
    };
    for (what, request, expected) in [
        ("an empty id", init(Some(""), 1000, -1, -1), "InvalidRequest"),
        ("no time", init(Some("x"), 0, -1, -1), "InvalidTransactionTimeout"),
        ("too much time", init(Some("x"), i32::MAX, -1, -1), "InvalidTransactionTimeout"),
        ("an epoch alone", init(Some("x"), 1000, -1, 1), "InvalidRequest"),
        ("an unknown producer", init(Some("y"), 1000, 77, 1), ""),
    ] {
        judge.call(&format!("InitProducerId: {what}"), 4, request, expected).await;
    }
    let add = |id: &str, name: &str, partitions: &[i32]| AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: s(id),
        v3_and_below_topics: vec![AddPartitionsToTxnTopic {
            name: s(name),
            partitions: partitions.to_vec(),
        }],
        ..Default::default()
    };
    for (what, request, expected) in [
        ("an unknown id", add("none", "t", &[0]), "InvalidProducerIdMapping"),
        ("an empty id", add("", "t", &[0]), "InvalidRequest"),
        (
            "no partition 7",
            add("none", "t", &[0, 7]),
            "OperationNotAttempted UnknownTopicOrPartition",
        ),
    ] {
        judge.call(&format!("AddPartitionsToTxn: {what}"), 3, request, expected).await;
    }
    let end = |id: &str| EndTxnRequest { transactional_id: s(id), ..Default::default() };
    judge.call("EndTxn: an unknown id", 4, end("none"), "InvalidProducerIdMapping").await;
    judge.call("EndTxn: an empty id", 4, end(""), "InvalidRequest").await;
    let offsets = |id: &str| AddOffsetsToTxnRequest {
        transactional_id: s(id),
        group_id: s("g"),
        ..Default::default()
    };
    judge.call("AddOffsetsToTxn", 3, offsets("none"), "InvalidProducerIdMapping").await;
    let commit = |id: &str, group: &str, name: &str| TxnOffsetCommitRequest {
        transactional_id: s(id),
        group_id: s(group),
        topics: vec![TxnOffsetCommitRequestTopic {
            name: s(name),
            partitions: vec![TxnOffsetCommitRequestPartition::default()],
            ..Default::default()
        }],
        ..Default::default()
    };
    for (what, request, expected) in [
        ("an unknown id", commit("none", "g", "t"), "InvalidProducerIdMapping"),
        ("an empty group", commit("none", "", "t"), "InvalidGroupId"),
        ("no topic", commit("none", "g", "none"), "UnknownTopicOrPartition"),
    ] {
        judge.call(&format!("TxnOffsetCommit: {what}"), 3, request, expected).await;
    }
    let marker = WritableTxnMarker {
        topics: vec![WritableTxnMarkerTopic { name: s("none"), partition_indexes: vec![0] }],
        ..Default::default()
    };
    let request = WriteTxnMarkersRequest { markers: vec![marker] };
    judge.call("WriteTxnMarkers: no topic", 1, request, "UnknownTopicOrPartition").await;
    let request = DescribeTransactionsRequest { transactional_ids: vec![s("none"), s("")] };
    judge.call("DescribeTransactions", 0, request, "TransactionalIdNotFound InvalidRequest").await;
    let pattern = |pattern: &str| ListTransactionsRequest {
        state_filters: vec![s("no")],
        transactional_id_pattern: Some(s(pattern)),
        ..Default::default()
    };
    judge.call("ListTransactions: an unknown state", 2, pattern("a"), "").await;
    judge.call("ListTransactions: no pattern", 2, pattern("("), "InvalidRegularExpression").await;
}

pub(super) async fn of_partitions(judge: &mut Judge) {
    let elect = |election_type, name: &str, p| ElectLeadersRequest {
        election_type,
        topic_partitions: Some(vec![TopicPartitions { topic: s(name), partitions: vec![p] }]),
        timeout_ms: 5000,
    };
    for (what, request, expected) in [
        ("no topic", elect(0, "none", 0), "UnknownTopicOrPartition"),
        ("no partition 7", elect(0, "t", 7), "UnknownTopicOrPartition"),
        ("a leader that is right", elect(0, "t", 0), "ElectionNotNeeded"),
        ("a leader that is there", elect(1, "t", 0), "ElectionNotNeeded"),
        ("type 5", elect(5, "t", 0), "InvalidRequest InvalidRequest"),
    ] {
        judge.call(&format!("ElectLeaders: {what}"), 2, request, expected).await;
    }
    let place = |name: &str, p, replicas: Option<&[i32]>| AlterPartitionReassignmentsRequest {
        topics: vec![ReassignableTopic {
            name: s(name),
            partitions: vec![ReassignablePartition {
                partition_index: p,
                replicas: replicas.map(<[i32]>::to_vec),
            }],
        }],
        timeout_ms: 5000,
        ..Default::default()
    };
    for (what, request, expected) in [
        ("no topic", place("none", 0, Some(&[1])), "UnknownTopicOrPartition"),
        ("no partition 7", place("t", 7, Some(&[1])), "UnknownTopicOrPartition"),
        ("no replicas", place("t", 0, Some(&[])), "InvalidReplicaAssignment"),
        ("twice on a broker", place("t", 0, Some(&[1, 1])), "InvalidReplicaAssignment"),
        ("an unknown broker", place("t", 0, Some(&[7])), "InvalidReplicaAssignment"),
        ("nothing to give up", place("t", 0, None), "NoReassignmentInProgress"),
    ] {
        judge.call(&format!("AlterPartitionReassignments: {what}"), 0, request, expected).await;
    }
    let list = ListPartitionReassignmentsRequest {
        topics: Some(vec![ListPartitionReassignmentsTopics {
            name: s("none"),
            partition_indexes: vec![0],
        }]),
        timeout_ms: 5000,
    };
    judge.call("ListPartitionReassignments: no topic", 0, list, "").await;
    let dirs = AlterReplicaLogDirsRequest {
        dirs: vec![AlterReplicaLogDir {
            path: s("/none"),
            topics: vec![AlterReplicaLogDirTopic { name: s("t"), partitions: vec![0] }],
        }],
    };
    judge.call("AlterReplicaLogDirs: no directory", 2, dirs, "LogDirNotFound").await;
    let request = UnregisterBrokerRequest { broker_id: 77 };
    judge.call("UnregisterBroker: no broker", 0, request, "BrokerIdNotRegistered").await;
}
