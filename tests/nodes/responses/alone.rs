//! One node.

use std::time::{Duration, Instant};

use vltava_app::{
    base::{ErrorCode, Uuid},
    testing::batches::Batch,
    wire::api::{
        cluster::{AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest},
        consumer_groups::{ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest},
        fetch::FetchRequest,
        groups::DescribeGroupsRequest,
        metadata::{Cursor, DescribeTopicPartitionsRequest, TopicRequest},
        offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        produce::ProduceRequest,
    },
};

use super::{Named, fetch, named, only, partitions_of, produce};
use crate::harness::{Node, Raw, WAIT_TIMEOUT, requests};

#[tokio::test]
async fn topics_of_every_codec_are_read_by_the_oldest_fetch() {
    let node = Node::alone("");
    let mut raw = Raw::connect(&node).await;
    for codec in ["gzip", "lz4", "snappy", "zstd"] {
        let configs = [("compression.type", codec)];
        raw.make(&requests::with(requests::create(codec, 1, 1), &configs)).await;
        let batch = Batch::of(3, 100, 1);
        let done = raw.call(&produce(named(codec), 0, -1, &batch), 3).await;
        assert_eq!(only(&done).error_code, ErrorCode::None, "{codec}");
        let received = raw.call(&fetch(&[named(codec)], 0), 4).await;
        let received = partitions_of(&received)[0];
        assert_eq!(received.error_code, ErrorCode::None, "{codec}");
        assert!(!received.records.is_empty(), "{codec}");
    }
}

#[tokio::test]
async fn a_topic_has_its_own_level_of_compression() {
    let node = Node::alone("");
    let mut raw = Raw::connect(&node).await;
    let value =
        |n: u64| format!("{{\"id\":{n},\"amount\":{}}}", n * n * 7919 % 10_007).into_bytes();
    let batch = Batch { values: (0..5000).map(value).collect(), ..Batch::default() };
    // By default lz4 has the level 9, which stands for the fast compressor.
    for (codec, weaker, stronger) in [("gzip", "1", "9"), ("lz4", "9", "12"), ("zstd", "1", "19")] {
        let key = format!("compression.{codec}.level");
        let mut sizes = Vec::new();
        for level in [weaker, stronger] {
            let name = format!("{codec}-{level}");
            let configs = [("compression.type", codec), (key.as_str(), level)];
            raw.make(&requests::with(requests::create(&name, 1, 1), &configs)).await;
            let done = raw.call(&produce(named(&name), 0, -1, &batch), 9).await;
            assert_eq!(only(&done).error_code, ErrorCode::None, "{name}");
            sizes.push(
                partitions_of(&raw.call(&fetch(&[named(&name)], 0), 12).await)[0].records.len(),
            );
        }
        assert!(sizes[0] > sizes[1] && sizes[1] > 0, "{codec}: {sizes:?}");
    }
}

#[tokio::test]
async fn an_unknown_topic_does_not_hurry_a_fetch_of_others() {
    const WAIT: Duration = Duration::from_millis(300);
    let node = Node::alone("");
    let mut raw = Raw::connect(&node).await;
    let id = raw.make(&requests::create("t", 1, 1)).await;
    let wait_ms = i32::try_from(WAIT.as_millis()).unwrap();
    let unknown = Named { name: "none", id: Uuid([9; 16]) };
    let codes = [(12, ErrorCode::UnknownTopicOrPartition), (13, ErrorCode::UnknownTopicId)];
    for (version, code) in codes {
        let request = fetch(&[unknown, Named { name: "t", id }], wait_ms);
        let start = Instant::now();
        let received = raw.call(&request, version).await;
        assert!(start.elapsed() >= WAIT, "v{version}: the client would ask in circles");
        assert_eq!(
            partitions_of(&received).iter().map(|p| p.error_code).collect::<Vec<_>>(),
            [code, ErrorCode::None]
        );
        // With nothing to wait for, the response comes at once.
        let alone = fetch(&[unknown], 60_000);
        let start = Instant::now();
        assert_eq!(partitions_of(&raw.call(&alone, version).await)[0].error_code, code);
        assert!(start.elapsed() < Duration::from_secs(30));
    }
}

#[tokio::test]
async fn a_fetch_does_not_wait_for_more_than_it_can_get_at_once() {
    const MIB: i32 = 1 << 20;
    let node = Node::alone("");
    let mut raw = Raw::connect(&node).await;
    // Whole batches stay below the least that is wanted: by the limit, or by the end of a segment.
    for (name, segment) in [("limit", "1073741824"), ("segment", "1048576")] {
        let configs = [("segment.bytes", segment)];
        raw.make(&requests::with(requests::create(name, 1, 1), &configs)).await;
        for _ in 0..5 {
            let done = raw.call(&produce(named(name), 0, -1, &Batch::of(3, 100_000, 1)), 9).await;
            assert_eq!(only(&done).error_code, ErrorCode::None);
        }
        let patient = FetchRequest { min_bytes: MIB, ..fetch(&[named(name)], 60_000) };
        let start = Instant::now();
        let received = raw.call(&patient, 12).await;
        assert!(partitions_of(&received)[0].records.len() > 800_000, "{name}");
        assert!(start.elapsed() < Duration::from_secs(30), "{name}: it waited");
    }
}

#[tokio::test]
async fn a_fetch_response_has_the_order_of_its_request() {
    let node = Node::alone("");
    let mut raw = Raw::connect(&node).await;
    for name in ["a", "b"] {
        raw.make(&requests::create(name, 2, 1)).await;
    }
    let mut request = fetch(&[named("a"), named("b"), named("a")], 0);
    request.topics[2].partitions[0].partition = 1;
    let topics = raw.call(&request, 12).await.responses;
    assert_eq!(topics.iter().map(|t| &t.topic).collect::<Vec<_>>(), ["a", "b", "a"]);
}

#[tokio::test]
async fn a_repeated_batch_has_the_time_at_which_it_was_appended() {
    let node = Node::alone("");
    let mut raw = Raw::connect(&node).await;
    let configs = [("message.timestamp.type", "LogAppendTime")];
    raw.make(&requests::with(requests::create("t", 1, 1), &configs)).await;
    let request = produce(named("t"), 0, -1, &Batch::of(2, 10, 5).by(7, 0, 0));
    let first = only(&raw.call(&request, 9).await).clone();
    assert!(first.log_append_time_ms > 5);
    tokio::time::sleep(Duration::from_millis(20)).await;
    assert_eq!(*only(&raw.call(&request, 9).await), first);
}

#[tokio::test]
async fn codes_are_those_of_kafka() {
    let node = Node::alone("");
    let mut raw = Raw::connect(&node).await;
    let id = raw.make(&requests::create("t", 1, 1)).await;
    let batch = Batch::of(1, 10, 1);

    let t = Named { name: "t", id };
    let none = Named { name: "none", id: Uuid([9; 16]) };
    for (topic, index, code) in [
        (t, 0, ErrorCode::None),
        (t, 1, ErrorCode::UnknownTopicOrPartition),
        (none, 0, ErrorCode::UnknownTopicId),
    ] {
        let done = raw.call(&produce(topic, index, -1, &batch), 13).await;
        assert_eq!(only(&done).error_code, code, "{index}");
    }

    let end = |partition_index| ListOffsetsPartition {
        partition_index,
        timestamp: -1,
        ..Default::default()
    };
    let partitions = vec![end(0), end(1), end(0)];
    let topics = vec![ListOffsetsTopic { name: "t".to_owned(), partitions }];
    let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let mut found = raw.call(&request, 9).await.topics.remove(0).partitions;
    found.sort_by_key(|p| p.partition_index);
    assert_eq!(
        found.iter().map(|p| (p.partition_index, p.error_code)).collect::<Vec<_>>(),
        [(0, ErrorCode::InvalidRequest), (1, ErrorCode::UnknownTopicOrPartition)]
    );

    let dir = |name: &str| AlterReplicaLogDirsRequest {
        dirs: vec![AlterReplicaLogDir {
            path: node.data.display().to_string(),
            topics: vec![AlterReplicaLogDirTopic { name: name.to_owned(), partitions: vec![0] }],
        }],
    };
    for (name, code) in [("t", ErrorCode::None), ("none", ErrorCode::UnknownTopicOrPartition)] {
        let moved = raw.call(&dir(name), 2).await;
        assert_eq!(moved.results[0].partitions[0].error_code, code);
    }

    for (cursor, code) in [
        (("t", 0), ErrorCode::None),
        (("t", -1), ErrorCode::InvalidRequest),
        (("s", 0), ErrorCode::InvalidRequest),
    ] {
        let request = DescribeTopicPartitionsRequest {
            topics: vec![TopicRequest { name: "t".to_owned() }],
            response_partition_limit: 10,
            cursor: Some(Cursor { topic_name: cursor.0.to_owned(), partition_index: cursor.1 }),
        };
        let page = raw.call(&request, 0).await;
        assert_eq!(page.topics[0].error_code, code, "{cursor:?}");
    }
}

#[tokio::test]
async fn who_wants_no_answer_is_told_by_the_end_of_the_connection() {
    let node = Node::alone("");
    let mut raw = Raw::connect(&node).await;
    raw.make(&requests::create("t", 1, 1)).await;
    let batch = Batch::of(1, 10, 1).by(7, 0, 0).in_txn();
    // Without a transactional id, and with one that no coordinator knows.
    for id in [None, Some("unknown".to_owned())] {
        let mut raw = Raw::connect(&node).await;
        let request =
            ProduceRequest { transactional_id: id.clone(), ..produce(named("t"), 0, 0, &batch) };
        raw.send(&request, 9).await;
        assert!(raw.receive::<ProduceRequest>(9).await.is_err(), "{id:?}");
    }
}

#[tokio::test]
async fn a_missing_group_is_described_in_the_words_of_kafka() {
    let node = Node::alone("");
    let mut raw = Raw::connect(&node).await;
    raw.coordinator(0, "g").await;
    let request = DescribeGroupsRequest { groups: vec!["g".to_owned()], ..Default::default() };
    let start = Instant::now();
    let classic = loop {
        let group = raw.call(&request, 6).await.groups.remove(0);
        if group.error_code == ErrorCode::GroupIdNotFound {
            break group;
        }
        assert!(start.elapsed() < WAIT_TIMEOUT, "{group:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    assert_eq!(classic.error_message.as_deref(), Some("Group g not found."));
    let request =
        ConsumerGroupDescribeRequest { group_ids: vec!["g".to_owned()], ..Default::default() };
    let group = raw.call(&request, 0).await.groups.remove(0);
    assert_eq!(group.error_code, ErrorCode::GroupIdNotFound);
    assert_eq!(group.error_message.as_deref(), Some("Group g not found."));
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: "m".to_owned(),
        member_epoch: 1,
        ..Default::default()
    };
    let beat = raw.call(&request, 1).await;
    assert_eq!(beat.error_message.as_deref(), Some("Consumer group g not found."));
}
