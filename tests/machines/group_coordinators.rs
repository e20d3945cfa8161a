//! `Coordinators` over a log in memory: the group and offset APIs from wire to wire, elections and
//! resignations.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures::FutureExt as _;
use vltava_app::{
    base::{ErrorCode, NodeId, PartitionId, Uuid},
    coordinator::{
        Client, Coordinators, Settings, ShardLog as _,
        group::{
            consumer::calls::ChangedTopics,
            records::{OffsetAndMetadata, Record},
        },
    },
    metadata::{self, Delta, Image, PartitionRegistration, record::Partition},
    os::clock::{OsClock, OsEntropy},
    record::{BatchBuilder, Compression, batch},
    replica::txn::Origin,
    server::TopicNames,
    testing::clock::SimClock,
    wire::api::{
        consumer_groups::{ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest},
        group_offsets::{
            OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
            OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
            OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic,
            OffsetFetchRequestTopics,
        },
        groups::{
            DeleteGroupsRequest, DescribeGroupsRequest, HeartbeatRequest, JoinGroupRequest,
            JoinGroupRequestProtocol, LeaveGroupRequest, ListGroupsRequest, SyncGroupRequest,
            SyncGroupRequestAssignment,
        },
        streams_groups::StreamsGroupHeartbeatRequest,
    },
};

use crate::memory_log::MemoryLog;

/// Topic `t` with one partition.
struct OneTopic;

const TOPIC_ID: Uuid = Uuid([7; 16]);

impl TopicNames for OneTopic {
    fn id_of(&self, name: &str) -> Result<Uuid, ErrorCode> {
        if name == "t" { Ok(TOPIC_ID) } else { Err(ErrorCode::UnknownTopicOrPartition) }
    }

    fn name_of(&self, id: Uuid) -> Result<Arc<str>, ErrorCode> {
        if id == TOPIC_ID { Ok("t".into()) } else { Err(ErrorCode::UnknownTopicId) }
    }

    fn has_partition(&self, name: &str, partition: PartitionId) -> bool {
        name == "t" && partition == 0
    }
}

fn start(log: &Arc<MemoryLog>) -> Coordinators {
    let settings = Settings { initial_rebalance_delay_ms: 0, ..Settings::default() };
    Coordinators::start(log.clone(), Arc::new(OsClock::new()), Arc::new(OsEntropy), settings)
}

async fn elect(coordinators: &Coordinators, epoch: i32) {
    coordinators.elected(coordinators.partition_of("g"), epoch);
    while fetch(coordinators, 7).await.1 == ErrorCode::CoordinatorLoadInProgress {
        tokio::task::yield_now().await;
    }
}

/// The offset of t-0 in group g, as a client of `version` sees it, and the group's error.
async fn fetch(coordinators: &Coordinators, version: i16) -> (i64, ErrorCode) {
    let mut request = OffsetFetchRequest::default();
    if version < 8 {
        request.group_id = "g".into();
        request.topics =
            Some(vec![OffsetFetchRequestTopic { name: "t".into(), partition_indexes: vec![0] }]);
    } else {
        request.groups = vec![OffsetFetchRequestGroup {
            group_id: "g".into(),
            topics: Some(vec![OffsetFetchRequestTopics {
                name: if version < 10 { "t".into() } else { String::new() },
                topic_id: if version < 10 { Uuid::ZERO } else { TOPIC_ID },
                partition_indexes: vec![0],
            }]),
            ..Default::default()
        }];
    }
    let r = coordinators.offset_fetch(request, version, &OneTopic).await;
    if version < 8 {
        let found = r.topics.first().map_or(-1, |t| t.partitions[0].committed_offset);
        (found, r.error_code)
    } else {
        let group = &r.groups[0];
        let found = group.topics.first().map_or(-1, |t| t.partitions[0].committed_offset);
        (found, group.error_code)
    }
}

fn commit_request(offset: i64, version: i16) -> OffsetCommitRequest {
    let topic = |name: &str, topic_id, partitions: &[i32]| OffsetCommitRequestTopic {
        name: if version < 10 { name.into() } else { String::new() },
        topic_id: if version < 10 { Uuid::ZERO } else { topic_id },
        partitions: partitions
            .iter()
            .map(|p| OffsetCommitRequestPartition {
                partition_index: *p,
                committed_offset: offset,
                ..Default::default()
            })
            .collect(),
    };
    OffsetCommitRequest {
        group_id: "g".into(),
        topics: vec![topic("gone", Uuid([8; 16]), &[0]), topic("t", TOPIC_ID, &[1, 0])],
        ..Default::default()
    }
}

async fn commit(coordinators: &Coordinators, offset: i64, version: i16) -> Vec<ErrorCode> {
    let request = commit_request(offset, version);
    let r = coordinators.offset_commit(request, version, &OneTopic).await;
    r.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code).collect()
}

fn join(member_id: &str) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        member_id: member_id.into(),
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".into(),
            metadata: Bytes::from_static(&[0, 0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 0]),
        }],
        ..Default::default()
    }
}

fn sync_request(member_id: &str) -> SyncGroupRequest {
    SyncGroupRequest {
        group_id: "g".into(),
        generation_id: 1,
        member_id: member_id.to_owned(),
        protocol_type: Some("consumer".into()),
        assignments: vec![SyncGroupRequestAssignment {
            member_id: member_id.to_owned(),
            assignment: Bytes::from_static(b"all"),
        }],
        ..Default::default()
    }
}

#[tokio::test]
async fn a_group_lives_its_life_over_the_wire() {
    use ErrorCode as E;
    let log = MemoryLog::new();
    let c = start(&log);
    let client = Client::new("c".into(), "/127.0.0.1".into());
    assert_eq!(c.join_group(join(""), 9, &client).await.error_code, E::NotCoordinator);
    assert_eq!(fetch(&c, 1).await.1, E::None, "version 1 has errors in partitions only");
    assert_eq!(fetch(&c, 8).await.1, E::NotCoordinator);
    elect(&c, 1).await;

    let first = c.join_group(join(""), 9, &client).await;
    assert_eq!(first.error_code, E::MemberIdRequired);
    let joined = c.join_group(join(&first.member_id), 9, &client).await;
    assert_eq!((joined.error_code, joined.generation_id), (E::None, 1));
    assert_eq!((joined.members.len(), &joined.leader), (1, &first.member_id));
    let sync = sync_request(&first.member_id);
    let nameless = c.sync_group(sync.clone(), 5).await;
    assert_eq!(nameless.error_code, E::InconsistentGroupProtocol);
    let synced = c.sync_group(sync, 4).await;
    assert_eq!((synced.error_code, &*synced.assignment), (E::None, &b"all"[..]));
    let beat = HeartbeatRequest {
        group_id: "g".into(),
        generation_id: 1,
        member_id: first.member_id.clone(),
        ..Default::default()
    };
    assert_eq!(c.heartbeat(beat).await.error_code, E::None);

    let listed = c.list_groups(ListGroupsRequest {
        states_filter: vec!["stable".into()],
        types_filter: vec!["Classic".into()],
    });
    assert_eq!((listed.groups.len(), &*listed.groups[0].group_state), (1, "Stable"));
    let describe = |groups: &[&str]| DescribeGroupsRequest {
        groups: groups.iter().map(|g| (*g).to_owned()).collect(),
        ..Default::default()
    };
    let described = c.describe_groups(describe(&["g"]), 6);
    let member = &described.groups[0].members[0];
    assert_eq!((&*member.client_id, &*member.member_assignment), ("c", &b"all"[..]));
    // A group of the same partition that nobody knows.
    let unknown = (0..).map(|n| format!("u{n}"));
    let unknown = unknown.into_iter().find(|u| c.partition_of(u) == c.partition_of("g"));
    let unknown = unknown.unwrap();
    let old = c.describe_groups(describe(&[&unknown]), 5);
    assert_eq!((old.groups[0].error_code, &*old.groups[0].group_state), (E::None, "Dead"));
    let new = c.describe_groups(describe(&[&unknown]), 6);
    assert_eq!(new.groups[0].error_code, E::GroupIdNotFound);

    let names = DeleteGroupsRequest { groups_names: vec!["g".into(), unknown.clone(), "g".into()] };
    let deleted = c.delete_groups(names).await;
    let codes: Vec<_> = deleted.results.iter().map(|r| r.error_code).collect();
    assert_eq!(codes, [E::NonEmptyGroup, E::GroupIdNotFound]);
    let leave = LeaveGroupRequest {
        group_id: "g".into(),
        member_id: first.member_id.clone(),
        ..Default::default()
    };
    assert_eq!(c.leave_group(leave.clone(), 2).await.error_code, E::None);
    assert_eq!(c.leave_group(leave, 2).await.error_code, E::UnknownMemberId);
    let deleted = c.delete_groups(DeleteGroupsRequest { groups_names: vec!["g".into()] }).await;
    assert_eq!(deleted.results[0].error_code, E::None);
    c.stop();
    assert_eq!(fetch(&c, 8).await.1, E::NotCoordinator);
}

#[tokio::test]
async fn offsets_go_by_name_and_by_id_and_can_be_deleted() {
    use ErrorCode as E;
    let log = MemoryLog::new();
    let c = start(&log);
    elect(&c, 1).await;
    let by_name = [E::UnknownTopicOrPartition, E::UnknownTopicOrPartition, E::None];
    assert_eq!(commit(&c, 5, 9).await, by_name);
    let by_id = [E::UnknownTopicId, E::UnknownTopicOrPartition, E::None];
    assert_eq!(commit(&c, 6, 10).await, by_id);
    for version in [1, 7, 8, 9, 10] {
        assert_eq!(fetch(&c, version).await, (6, E::None), "version {version}");
    }
    let all = OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: "g".into(),
            topics: None,
            ..Default::default()
        }],
        ..Default::default()
    };
    let all = c.offset_fetch(all, 10, &OneTopic).await;
    assert_eq!(all.groups[0].topics[0].topic_id, TOPIC_ID);
    let delete = OffsetDeleteRequest {
        group_id: "g".into(),
        topics: vec![OffsetDeleteRequestTopic {
            name: "t".into(),
            partitions: [1, 0]
                .map(|partition_index| OffsetDeleteRequestPartition { partition_index })
                .to_vec(),
        }],
    };
    let deleted = c.offset_delete(delete, &OneTopic).await;
    let codes: Vec<_> = deleted.topics[0].partitions.iter().map(|p| p.error_code).collect();
    assert_eq!(codes, [E::UnknownTopicOrPartition, E::None]);
    assert_eq!(fetch(&c, 10).await, (-1, E::None));
    c.stop();
}

#[tokio::test]
async fn what_is_led_is_loaded_once_the_broker_serves() {
    let coordinators = start(&MemoryLog::new());
    coordinators.hold();
    coordinators.elected(coordinators.partition_of("g"), 1);
    for _ in 0..100 {
        tokio::task::yield_now().await;
        assert_eq!(fetch(&coordinators, 7).await.1, ErrorCode::CoordinatorLoadInProgress);
    }
    coordinators.serve();
    elect(&coordinators, 1).await;
    assert_eq!(fetch(&coordinators, 7).await, (-1, ErrorCode::None));
    coordinators.stop();
}

#[tokio::test]
async fn a_resignation_ends_the_waiting_and_the_next_election_reads_the_log() {
    use ErrorCode as E;
    let log = MemoryLog::new();
    // Written by someone who compresses, among records of other kinds.
    let mut batch = BatchBuilder::new(Compression::Lz4(9));
    let value = OffsetAndMetadata {
        offset: 41,
        leader_epoch: -1,
        metadata: "".into(),
        commit_ms: 1,
        expire_ms: None,
        topic_id: Uuid::ZERO,
    };
    let record =
        Record::Offset { group: "g".into(), topic: "t".into(), partition: 0, value: Some(value) };
    let (key, value) = record.encode().unwrap();
    batch.append(1, Some(&[0, 11, 0, 1, b'g']), Some(&[0, 0]), &[]).unwrap();
    batch.append(1, Some(&key), value.as_deref(), &[]).unwrap();
    batch.append(1, None, None, &[]).unwrap();
    log.append(0, 0, batch.finish(), Origin::Group(None)).unwrap();

    let c = start(&log);
    elect(&c, 3).await;
    assert_eq!(fetch(&c, 9).await, (41, E::None));
    log.hold(true);
    let waits = {
        let c = c.clone();
        tokio::spawn(async move { commit(&c, 42, 9).await })
    };
    while *log.end.borrow() == 3 {
        tokio::task::yield_now().await;
    }
    assert_eq!(fetch(&c, 9).await, (41, E::None), "not committed yet");
    c.resigned(c.partition_of("g"), Some(2));
    assert_eq!(fetch(&c, 9).await.1, E::None, "an older resignation");
    c.resigned(c.partition_of("g"), Some(4));
    assert_eq!(waits.await.unwrap().last(), Some(&E::NotCoordinator));
    assert_eq!(fetch(&c, 9).await.1, E::NotCoordinator);

    c.elected(c.partition_of("g"), 5);
    while c.list_groups(ListGroupsRequest::default()).error_code == E::CoordinatorLoadInProgress {
        tokio::task::yield_now().await;
    }
    let mut asked = Box::pin(fetch(&c, 9));
    assert_eq!((&mut asked).now_or_never(), None, "above the high watermark");
    log.hold(false);
    assert_eq!(asked.await, (42, E::None));
    c.topics_deleted(&[("t".into(), TOPIC_ID)]);
    assert_eq!(fetch(&c, 9).await, (-1, E::None));
    c.stop();
}

/// Metadata with topic `t` of two partitions.
fn image() -> Arc<Image> {
    let mut delta = Delta::new(&Image::default());
    let state = PartitionRegistration::new(&[NodeId(1)], &[Uuid([9; 16])], &[NodeId(1)]);
    let partition = |partition| {
        let state = state.clone();
        metadata::Record::Partition(Partition { topic_id: TOPIC_ID, partition, state })
    };
    let topic = metadata::Record::Topic { name: "t".into(), id: TOPIC_ID };
    for record in [topic, partition(0), partition(1)] {
        delta.replay(&record, 0).unwrap();
    }
    Arc::new(delta.apply())
}

#[tokio::test]
async fn a_consumer_group_from_wire_to_wire() {
    let log = MemoryLog::new();
    let coordinators = start(&log);
    coordinators.metadata_changed(&image(), &ChangedTopics::default());
    elect(&coordinators, 1).await;
    let client = Client::new("c".into(), "/h".into());
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 1_000,
        subscribed_topic_regex: Some("t|u".into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let joined = coordinators.consumer_group_heartbeat(request.clone(), 1, &client).await;
    assert_eq!((joined.error_code, joined.member_epoch), (ErrorCode::None, 1));
    // What the expression stands for is looked up beside.
    (request.rebalance_timeout_ms, request.subscribed_topic_regex) = (-1, None);
    (request.topic_partitions, request.member_epoch) = (None, 1);
    let assigned = loop {
        let reply = coordinators.consumer_group_heartbeat(request.clone(), 1, &client).await;
        match reply.assignment {
            Some(assignment) if !assignment.topic_partitions.is_empty() => break assignment,
            _ => tokio::task::yield_now().await,
        }
    };
    assert_eq!(assigned.topic_partitions[0].topic_id, TOPIC_ID);
    assert_eq!(assigned.topic_partitions[0].partitions, [0, 1]);

    // The next leader knows it all.
    coordinators.resigned(coordinators.partition_of("g"), Some(2));
    elect(&coordinators, 3).await;
    let ask = ConsumerGroupDescribeRequest {
        group_ids: vec!["g".into(), "nobody".into(), String::new()],
        ..Default::default()
    };
    let shown = coordinators.consumer_group_describe(&ask).groups;
    let codes: Vec<_> = shown.iter().map(|g| g.error_code).collect();
    // The coordinator of "nobody" is another.
    assert_eq!(codes, [ErrorCode::None, ErrorCode::NotCoordinator, ErrorCode::InvalidGroupId]);
    assert_eq!((&*shown[0].group_state, shown[0].group_epoch), ("Stable", 2));
    let member = &shown[0].members[0];
    assert_eq!((&*member.member_id, member.member_type), ("m", 1));
    assert_eq!(member.subscribed_topic_regex.as_deref(), Some("t|u"));
    assert_eq!(member.assignment, member.target_assignment);
    assert_eq!(member.assignment.topic_partitions[0].topic_name, "t");
    let listed = coordinators.list_groups(ListGroupsRequest::default());
    assert_eq!(
        (&*listed.groups[0].group_type, &*listed.groups[0].group_state),
        ("consumer", "Stable")
    );
    coordinators.stop();
}

#[tokio::test(start_paused = true)]
async fn a_shard_serves_nothing_of_a_corrupt_log_and_loads_once_it_is_repaired_or_skipped() {
    // The base offset upwards and downwards, and a byte under the CRC.
    for (byte, skipped) in [(5, false), (7, false), (70, false), (70, true)] {
        let log = MemoryLog::new();
        let coordinators = start(&log);
        elect(&coordinators, 1).await;
        for offset in 1..=3 {
            commit(&coordinators, offset, 8).await;
        }
        let partition = coordinators.partition_of("g");
        coordinators.resigned(partition, Some(2));
        let intact = log.batches.lock().unwrap()[1].1.to_vec();
        let put = |bytes: Vec<u8>| log.batches.lock().unwrap()[1].1 = bytes.into();
        let mut corrupt = intact.clone();
        corrupt[byte] ^= 1;
        put(corrupt);
        coordinators.elected(partition, 3);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(fetch(&coordinators, 8).await, (-1, ErrorCode::CoordinatorLoadInProgress));
        let mut empty = batch::BatchHeader::read(&intact).unwrap();
        (empty.size, empty.records_count) = (empty.to_bytes().len(), 0);
        empty.crc = batch::crc32c(&empty.to_bytes()[21..]);
        put(if skipped { empty.to_bytes().to_vec() } else { intact });
        tokio::time::sleep(Duration::from_secs(6)).await;
        assert_eq!(fetch(&coordinators, 8).await, (3, ErrorCode::None));
        coordinators.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_was_cut_off_while_it_loaded_serves_without_another_election() {
    let log = MemoryLog::new();
    let coordinators = start(&log);
    elect(&coordinators, 1).await;
    commit(&coordinators, 1, 8).await;
    let partition = coordinators.partition_of("g");
    coordinators.resigned(partition, Some(2));

    log.is_cut_off.store(true, Ordering::SeqCst);
    coordinators.elected(partition, 3);
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(fetch(&coordinators, 8).await, (-1, ErrorCode::NotCoordinator));

    log.is_cut_off.store(false, Ordering::SeqCst);
    tokio::time::sleep(Duration::from_secs(6)).await;
    assert_eq!(fetch(&coordinators, 8).await, (1, ErrorCode::None));
    coordinators.stop();
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_was_cut_off_waits_for_its_writes_again_without_a_request() {
    let log = MemoryLog::new();
    let coordinators = start(&log);
    elect(&coordinators, 1).await;
    log.hold(true);
    log.is_cut_off.store(true, Ordering::SeqCst);
    assert!(commit(&coordinators, 1, 8).await.contains(&ErrorCode::NotCoordinator));

    log.is_cut_off.store(false, Ordering::SeqCst);
    tokio::time::sleep(Duration::from_millis(500)).await;

    assert!(log.is_watched());
    coordinators.stop();
}

/// Joins (epoch 0) or leaves (-1) as the only member of a consumer or streams group that reads `t`.
async fn heartbeat(coordinators: &Coordinators, streams: bool, member_epoch: i32) -> ErrorCode {
    let (client, joins) = (Client::default(), member_epoch == 0);
    let (group_id, member_id, rebalance_timeout_ms) = ("g".into(), "m".into(), 1_000);
    if !streams {
        let request = ConsumerGroupHeartbeatRequest {
            group_id,
            member_id,
            member_epoch,
            rebalance_timeout_ms,
            subscribed_topic_names: Some(vec!["t".into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        return coordinators.consumer_group_heartbeat(request, 1, &client).await.error_code;
    }
    let mut request = StreamsGroupHeartbeatRequest {
        group_id,
        member_id,
        member_epoch,
        rebalance_timeout_ms,
        topology: joins.then(Default::default),
        process_id: Some("p".into()),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    };
    if let Some(topology) = &mut request.topology {
        topology.subtopologies.push(Default::default());
        topology.subtopologies[0].subtopology_id = "0".into();
        topology.subtopologies[0].source_topics = vec!["t".into()];
    }
    coordinators.streams_group_heartbeat(request, &client, true).await.error
}

#[tokio::test(start_paused = true)]
async fn offsets_of_a_quiet_group_are_retained_from_when_it_became_empty() {
    const DAY_MS: i64 = 86_400_000;
    for streams in [false, true] {
        let clock = Arc::new(SimClock::new(0));
        let settings = Settings {
            offsets_retention_ms: 7 * DAY_MS,
            keeps_usable_offsets: false,
            retention_check_interval_ms: 10,
            ..Settings::default()
        };
        let coordinators =
            Coordinators::start(MemoryLog::new(), clock.clone(), Arc::new(OsEntropy), settings);
        coordinators.metadata_changed(&image(), &ChangedTopics::default());
        let offset_on_day = async |day: i64| {
            clock.set_wall_ms(day * DAY_MS);
            clock.advance_ms(10);
            tokio::time::sleep(Duration::from_millis(50)).await;
            fetch(&coordinators, 8).await.0
        };
        elect(&coordinators, 1).await;
        commit(&coordinators, 5, 8).await;
        assert_eq!(heartbeat(&coordinators, streams, 0).await, ErrorCode::None);
        assert_eq!(offset_on_day(30).await, 5);
        assert_eq!(heartbeat(&coordinators, streams, -1).await, ErrorCode::None);
        assert_eq!(offset_on_day(35).await, 5);
        // The next coordinator counts from the same day.
        coordinators.resigned(coordinators.partition_of("g"), Some(2));
        elect(&coordinators, 3).await;
        assert_eq!(offset_on_day(36).await, 5);
        let mut held = Delta::new(&image());
        held.replay(&metadata::hold::record(), 1).unwrap();
        coordinators.metadata_changed(&Arc::new(held.apply()), &ChangedTopics::default());
        assert_eq!(offset_on_day(38).await, 5);
        coordinators.metadata_changed(&image(), &ChangedTopics::default());
        assert_eq!(offset_on_day(38).await, -1);
        coordinators.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_group_keeps_its_offset_while_the_record_is_in_the_log() {
    const DAY_MS: i64 = 86_400_000;
    // The group's kind, the log start on day 40, and the first day without the offset.
    let kinds = [None, Some(false), Some(true)];
    let ends = [(Some(6), 40), (Some(5), 365), (None, 365)];
    for (streams, (start, last_day)) in kinds.into_iter().flat_map(|k| ends.map(|end| (k, end))) {
        let clock = Arc::new(SimClock::new(0));
        let settings = Settings { retention_check_interval_ms: 10, ..Settings::default() };
        let coordinators =
            Coordinators::start(MemoryLog::new(), clock.clone(), Arc::new(OsEntropy), settings);
        coordinators.metadata_changed(&image(), &ChangedTopics::default());
        let offset_on_day = async |day: i64| {
            clock.set_wall_ms(day * DAY_MS);
            clock.advance_ms(10);
            tokio::time::sleep(Duration::from_millis(50)).await;
            fetch(&coordinators, 8).await.0
        };
        elect(&coordinators, 1).await;
        commit(&coordinators, 5, 8).await;
        if let Some(streams) = streams {
            assert_eq!(heartbeat(&coordinators, streams, 0).await, ErrorCode::None);
            assert_eq!(heartbeat(&coordinators, streams, -1).await, ErrorCode::None);
        }

        assert_eq!(offset_on_day(6).await, 5);
        assert!(coordinators.wanted_log_starts().is_empty(), "no leader is queried yet");
        assert_eq!(offset_on_day(39).await, 5, "unknown is not gone");
        let wanted = coordinators.wanted_log_starts().into_iter();
        coordinators.set_log_starts(&wanted.filter_map(|name| Some((name, start?))).collect());
        for day in [40, 364, 365] {
            let expected = if day < last_day { 5 } else { -1 };
            assert_eq!(offset_on_day(day).await, expected, "{streams:?} {start:?} on day {day}");
        }
        coordinators.stop();
    }
}
