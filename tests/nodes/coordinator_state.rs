//! What a group coordinator stores for unusual groups, and what it finds when it loads.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use bytes::Bytes;
use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
};
use vltava_app::{
    base::{ErrorCode, Uuid},
    coordinator::group::records::{OffsetAndMetadata, Record},
    testing::batches::Batch,
    wire::{
        api::{
            group_offsets::{
                OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
                OffsetCommitResponse,
            },
            groups::{JoinGroupRequest, JoinGroupRequestProtocol, SyncGroupRequest},
            offsets::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
            topics::DeleteTopicsRequest,
        },
        codec::to_bytes,
        frame::{decode_response, encode_request},
    },
};

use crate::{
    harness::{Cluster, Node, Roles, WAIT_TIMEOUT, eventually, requests},
    tiered::now_ms,
};

fn consumer(node: &Node) -> BaseConsumer {
    node.client().set("group.id", "g").set("enable.auto.commit", "false").create().unwrap()
}

fn at(topic: &str, offset: i64) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, 0, Offset::Offset(offset)).unwrap();
    list
}

fn committed(node: &Node, topic: &str) -> Offset {
    consumer(node).committed_offsets(at(topic, 0), WAIT_TIMEOUT).unwrap().elements()[0].offset()
}

#[test]
fn offsets_do_not_apply_to_a_topic_that_was_created_again_while_their_coordinator_was_down() {
    let mut cluster = Cluster::with(&[Roles::Both, Roles::Broker], "vltava.topic.undelete.ms=0\n");
    cluster.await_brokers();
    let node = cluster.node(1);
    node.make(&requests::place("__consumer_offsets", &[&[2]]));
    for topic in ["again", "stays"] {
        node.make(&requests::place(topic, &[&[1]]));
        consumer(node).commit(&at(topic, 50), CommitMode::Sync).unwrap();
    }

    cluster.node_mut(2).stop();
    let node = cluster.node(1);
    let delete = DeleteTopicsRequest {
        topic_names: vec!["again".to_owned()],
        timeout_ms: 30_000,
        ..Default::default()
    };
    assert_eq!(node.call(&delete, 5).responses[0].error_code, ErrorCode::None);
    node.make(&requests::place("again", &[&[1]]));

    cluster.node_mut(2).restart();
    assert_eq!(committed(cluster.node(1), "stays"), Offset::Offset(50));
    assert_eq!(committed(cluster.node(1), "again"), Offset::Invalid);
}

/// The result of SyncGroup for one member with a subscription of 1.2 MB.
fn form_a_large_group(node: &Node) -> ErrorCode {
    let metadata = Bytes::from("a-topic-name".repeat(100_000));
    let join = JoinGroupRequest {
        group_id: "large".to_owned(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "connect".to_owned(),
        protocols: vec![JoinGroupRequestProtocol { name: "p".to_owned(), metadata }],
        ..Default::default()
    };
    let mut joined = None;
    eventually("the member joins", || {
        node.call(&requests::find(0, "large"), 4);
        joined = Some(node.call(&join, 3)).filter(|r| r.error_code == ErrorCode::None);
        joined.is_some()
    });

    let joined = joined.unwrap();
    let sync = SyncGroupRequest {
        group_id: join.group_id,
        generation_id: joined.generation_id,
        member_id: joined.member_id,
        ..Default::default()
    };
    node.call(&sync, 3).error_code
}

#[test]
fn a_group_above_the_batch_limit_forms_with_a_codec_and_is_named_without() {
    let plain = Node::alone("");
    assert_eq!(form_a_large_group(&plain), ErrorCode::UnknownServerError);
    plain.await_log("is too large. Set offsets.topic.compression.codec");

    for codec in 1..=4 {
        let mut node = Node::alone(&format!("offsets.topic.compression.codec={codec}\n"));
        assert_eq!(form_a_large_group(&node), ErrorCode::None, "codec {codec}");

        node.create("t", 1);
        consumer(&node).commit(&at("t", 7), CommitMode::Sync).unwrap();
        node.kill_and_restart();
        assert_eq!(committed(&node, "t"), Offset::Offset(7), "codec {codec}");
    }
}

#[test]
fn a_client_id_and_commit_metadata_in_latin_1_are_served() {
    let node = Node::alone("");
    node.create("t", 1);
    assert_eq!(committed(&node, "t"), Offset::Invalid);

    let partition = OffsetCommitRequestPartition {
        committed_offset: 7,
        committed_metadata: Some("M?ller".to_owned()),
        ..Default::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: "t".to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    let commit =
        OffsetCommitRequest { group_id: "g".to_owned(), topics: vec![topic], ..Default::default() };
    let mut frame =
        to_bytes(&encode_request(1, Some("M?ller"), &commit, 7).unwrap()).unwrap().to_vec();
    for byte in frame[4..].iter_mut().filter(|byte| **byte == b'?') {
        *byte = 0xfc;
    }

    let mut stream = TcpStream::connect(node.address()).unwrap();
    stream.write_all(&frame).unwrap();
    let mut length = [0; 4];
    stream.read_exact(&mut length).expect("the connection stays open");
    let mut frame = vec![0; usize::try_from(i32::from_be_bytes(length)).unwrap()];
    stream.read_exact(&mut frame).unwrap();
    let response: OffsetCommitResponse = decode_response(&Bytes::from(frame), 7).unwrap().1;
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::None);

    let found = consumer(&node).committed_offsets(at("t", 0), WAIT_TIMEOUT).unwrap();
    assert_eq!(found.elements()[0].offset(), Offset::Offset(7));
    assert_eq!(found.elements()[0].metadata(), "M\u{fffd}ller");
}

/// Writes a commit of eight days ago into the coordinator's log, for its next load.
fn commit_last_week(coordinator: &Node, topic: &str, offset: i64) {
    let value = Some(OffsetAndMetadata {
        offset,
        leader_epoch: -1,
        metadata: "".into(),
        commit_ms: now_ms() - 8 * 86_400_000,
        expire_ms: None,
        topic_id: Uuid::ZERO,
    });
    let record = Record::Offset { group: "g".into(), topic: topic.into(), partition: 0, value };
    let (key, value) = record.encode().unwrap();
    let (key, values) = (Some(key[..].to_owned()), vec![value.unwrap()[..].to_owned()]);
    let batch = Batch { key, values, timestamp: now_ms(), ..Batch::default() };

    let request = requests::produce("__consumer_offsets", &batch, None);
    let mut stream = TcpStream::connect(coordinator.address()).unwrap();
    let frame = encode_request(0, Some("__admin_client"), &request, 9).unwrap();
    stream.write_all(&to_bytes(&frame).unwrap()).unwrap();
    stream.read_exact(&mut [0; 4]).unwrap();
}

#[test]
fn an_idle_group_keeps_its_offset_while_another_broker_has_the_record() {
    let often = "offsets.retention.check.interval.ms=100\n";
    let mut cluster = Cluster::with(&[Roles::Both, Roles::Broker], often);
    let node = cluster.node(1);
    node.make(&requests::place("__consumer_offsets", &[&[2]]));
    for topic in ["unread", "deleted"] {
        node.make(&requests::place(topic, &[&[1]]));
        consumer(node).commit(&at(topic, 0), CommitMode::Sync).unwrap();
        node.call(&requests::produce(topic, &Batch::of(10, 10, now_ms()), None), 9);
        commit_last_week(cluster.node(2), topic, 4);
    }
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 5 }];
    let topics = vec![DeleteRecordsTopic { name: "deleted".to_owned(), partitions }];
    node.call(&DeleteRecordsRequest { topics, timeout_ms: 30_000 }, 2);

    cluster.node_mut(2).stop();
    cluster.node_mut(2).restart();
    eventually("one expires", || committed(cluster.node(1), "deleted") == Offset::Invalid);
    assert_eq!(committed(cluster.node(1), "unread"), Offset::Offset(4));

    let explicit = cluster.settings(&format!("{often}offsets.retention.minutes=10080\n"));
    cluster.node_mut(2).stop();
    cluster.node(2).configure(&explicit);
    cluster.node_mut(2).restart();
    eventually("the key applies", || committed(cluster.node(1), "unread") == Offset::Invalid);
}
