//! Share state (KIP-932) from end to end, with real nodes: by raw frames as brokers send them, through
//! kill -9, snapshots and pruning; and through the persister, from outside a cluster of three that
//! loses a coordinator.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt as _, join_all, ready};
use vltava_app::{
    base::{ErrorCode, NodeId, Offset, PartitionId},
    coordinator::{
        Appended, Bounds, Chunk, ShardLog, SharePersister, ShareStates,
        share_state::{
            persister::{ShareKey, ShareState, ShareSummary, ShareWrite, StateBatch},
            persister_driver::Persister,
            ports::{PrunedLog, ShareBroker, ShareCoordinator},
            settings::ShareSettings,
        },
    },
    net::PeerConfig,
    os::clock::OsClock,
    replica::txn::Origin,
    wire::api::{
        metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse},
        offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        share_state::{
            DeleteShareGroupStateRequest, DeleteStateData, DeleteStatePartition,
            InitializeShareGroupStateRequest, InitializeStateData, InitializeStatePartition,
            ReadShareGroupStateRequest, ReadShareGroupStateSummaryRequest, ReadStateData,
            ReadStatePartition, ReadStatePartitionResult, ShareStateBatch,
            WriteShareGroupStateRequest, WriteStateData, WriteStatePartition,
        },
        topics::{DeleteTopicState, DeleteTopicsRequest},
    },
};

use crate::harness::{Cluster, Raw, WAIT_TIMEOUT, requests};

const STATE_TOPIC: &str = "__share_group_state";

/// Broker requests to a coordinator.
impl Raw {
    async fn metadata(&mut self, topic: &str) -> MetadataResponse {
        let named = MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() };
        let request = MetadataRequest { topics: Some(vec![named]), ..Default::default() };
        self.call(&request, 12).await
    }

    async fn initialize(&mut self, key: &ShareKey, state_epoch: i32, start: i64) -> ErrorCode {
        let partition = key.partition;
        let p = InitializeStatePartition { partition, state_epoch, start_offset: start };
        let topic = InitializeStateData { topic_id: key.topic, partitions: vec![p] };
        let group_id = key.group.to_string();
        let request = InitializeShareGroupStateRequest { group_id, topics: vec![topic] };
        let response = self.call(&request, 0).await;
        assert_eq!(response.results[0].topic_id, key.topic);
        response.results[0].partitions[0].error_code
    }

    async fn write(&mut self, key: &ShareKey, write: &ShareWrite) -> ErrorCode {
        let batches = write.batches.iter().map(|b| ShareStateBatch {
            first_offset: b.first,
            last_offset: b.last,
            delivery_state: b.state,
            delivery_count: b.delivery_count,
        });
        let p = WriteStatePartition {
            partition: key.partition,
            state_epoch: write.state_epoch,
            leader_epoch: write.leader_epoch,
            start_offset: write.start_offset,
            delivery_complete_count: write.delivery_complete,
            state_batches: batches.collect(),
        };
        let topic = WriteStateData { topic_id: key.topic, partitions: vec![p] };
        let group_id = key.group.to_string();
        let request = WriteShareGroupStateRequest { group_id, topics: vec![topic] };
        self.call(&request, 1).await.results[0].partitions[0].error_code
    }

    async fn read(&mut self, key: &ShareKey, leader_epoch: i32) -> ReadStatePartitionResult {
        let request = ReadShareGroupStateRequest {
            group_id: key.group.to_string(),
            topics: who(key, leader_epoch),
        };
        self.call(&request, 0).await.results[0].partitions.remove(0)
    }

    /// Reads as soon as the coordinator has loaded.
    async fn read_loaded(&mut self, key: &ShareKey) -> ReadStatePartitionResult {
        let start = Instant::now();
        loop {
            let read = self.read(key, 5).await;
            if !matches!(
                read.error_code,
                ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress
            ) {
                return read;
            }
            assert!(start.elapsed() < WAIT_TIMEOUT, "{read:?}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// State epoch, leader epoch, start offset, records that are finished with.
    async fn summary(&mut self, key: &ShareKey) -> (i32, i32, i64, i32) {
        let group_id = key.group.to_string();
        let request = ReadShareGroupStateSummaryRequest { group_id, topics: who(key, -1) };
        let p = self.call(&request, 1).await.results[0].partitions.remove(0);
        assert_eq!(p.error_code, ErrorCode::None);
        (p.state_epoch, p.leader_epoch, p.start_offset, p.delivery_complete_count)
    }

    async fn delete(&mut self, key: &ShareKey) -> ErrorCode {
        let p = DeleteStatePartition { partition: key.partition };
        let topic = DeleteStateData { topic_id: key.topic, partitions: vec![p] };
        let group_id = key.group.to_string();
        let request = DeleteShareGroupStateRequest { group_id, topics: vec![topic] };
        self.call(&request, 0).await.results[0].partitions[0].error_code
    }

    /// The first offset that a partition still has.
    async fn log_start(&mut self, topic: &str, partition: i32) -> i64 {
        let p = ListOffsetsPartition {
            partition_index: partition,
            current_leader_epoch: -1,
            timestamp: -2,
        };
        let topic = ListOffsetsTopic { name: topic.to_owned(), partitions: vec![p] };
        let request =
            ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
        let response = self.call(&request, 7).await;
        assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::None);
        response.topics[0].partitions[0].offset
    }
}

fn who(key: &ShareKey, leader_epoch: i32) -> Vec<ReadStateData> {
    let p = ReadStatePartition { partition: key.partition, leader_epoch };
    vec![ReadStateData { topic_id: key.topic, partitions: vec![p] }]
}

fn batch(first: Offset, last: Offset, state: i8, delivery_count: i16) -> StateBatch {
    StateBatch { first, last, state, delivery_count }
}

fn change(start_offset: Offset, batches: &[StateBatch]) -> ShareWrite {
    ShareWrite {
        state_epoch: 1,
        leader_epoch: 5,
        start_offset,
        delivery_complete: 3,
        batches: batches.to_vec(),
    }
}

/// State epoch, start offset, batches.
type Read = (i32, i64, Vec<(i64, i64, i8, i16)>);

fn offsets(read: &ReadStatePartitionResult) -> Read {
    let batches = read
        .state_batches
        .iter()
        .map(|b| (b.first_offset, b.last_offset, b.delivery_state, b.delivery_count));
    (read.state_epoch, read.start_offset, batches.collect())
}

#[tokio::test]
async fn state_is_kept_through_kill_9_snapshots_and_pruning() {
    let extra = "share.coordinator.snapshot.update.records.per.snapshot=3\n\
                 share.coordinator.state.topic.prune.interval.ms=100\n\
                 vltava.topic.undelete.ms=0\n";
    let mut cluster = Cluster::of(1, extra);
    let mut raw = Raw::connect(&cluster.nodes[0]).await;
    let topic = raw.make(&requests::create("orders", 2, 1)).await;
    let key = ShareKey { group: "a:group".into(), topic, partition: 1 };
    let text = format!("a:group:{topic}:1");

    // Who keeps it.
    for (key, version) in [(&*text, 5), ("a:group:1", 6)] {
        let found = raw.call(&requests::find(2, key), version).await.coordinators.remove(0);
        assert_eq!(found.error_code, ErrorCode::InvalidRequest, "{key} {version}");
    }
    assert_eq!(raw.coordinator(2, &text).await.node_id, 1);
    let made = raw.metadata(STATE_TOPIC).await;
    assert_eq!((made.topics[0].partitions.len(), made.topics[0].is_internal), (3, true));

    // What is refused.
    assert_eq!(raw.read_loaded(&key).await.error_code, ErrorCode::InvalidRequest, "not there yet");
    assert_eq!(raw.write(&key, &change(-1, &[])).await, ErrorCode::InvalidRequest);
    assert_eq!(raw.summary(&key).await, (0, 0, -1, -1));
    let nowhere = ShareKey { partition: 2, ..key.clone() };
    let unknown = ErrorCode::UnknownTopicOrPartition;
    // This key may belong to another partition of the state topic, which loads separately.
    raw.read_loaded(&nowhere).await;
    assert_eq!(raw.initialize(&nowhere, 1, -1).await, unknown);
    let unasked = ReadShareGroupStateRequest { group_id: String::new(), topics: who(&key, -1) };
    assert_eq!(raw.call(&unasked, 0).await.results, []);

    // Set, read by a leader, changed.
    assert_eq!(raw.initialize(&key, 1, -1).await, ErrorCode::None);
    assert_eq!(raw.summary(&key).await, (1, 0, -1, -1));
    assert_eq!(offsets(&raw.read(&key, 5).await), (1, -1, vec![]));
    let first = change(10, &[batch(10, 14, 2, 1), batch(15, 19, 0, 1)]);
    assert_eq!(raw.write(&key, &first).await, ErrorCode::None);
    assert_eq!(raw.write(&key, &change(-1, &[batch(15, 16, 4, 2)])).await, ErrorCode::None);
    let state = (1, 10, vec![(10, 14, 2, 1), (15, 16, 4, 2), (17, 19, 0, 1)]);
    assert_eq!(offsets(&raw.read(&key, 5).await), state);
    assert_eq!(raw.summary(&key).await, (1, 5, 10, 3));

    // Who comes too late.
    let stale = ShareWrite { leader_epoch: 4, ..change(-1, &[]) };
    assert_eq!(raw.write(&key, &stale).await, ErrorCode::FencedLeaderEpoch);
    assert_eq!(raw.read(&key, 4).await.error_code, ErrorCode::FencedLeaderEpoch);
    let stale = ShareWrite { state_epoch: 0, ..change(-1, &[]) };
    assert_eq!(raw.write(&key, &stale).await, ErrorCode::FencedStateEpoch);
    assert_eq!(raw.initialize(&key, 0, 7).await, ErrorCode::FencedStateEpoch);
    assert_eq!(raw.read(&key, -1).await.error_code, ErrorCode::InvalidRequest);
    assert_eq!(raw.initialize(&key, -1, 7).await, ErrorCode::InvalidRequest);
    let backwards = change(-1, &[batch(9, 8, 0, 1)]);
    assert_eq!(raw.write(&key, &backwards).await, ErrorCode::InvalidRequest);

    // kill -9, before and after the update that becomes a snapshot.
    cluster.nodes[0].kill_and_restart();
    let mut raw = Raw::connect(&cluster.nodes[0]).await;
    assert_eq!(offsets(&raw.read_loaded(&key).await), state);
    assert_eq!(raw.read(&key, 4).await.error_code, ErrorCode::FencedLeaderEpoch, "still");
    assert_eq!(raw.write(&key, &change(15, &[batch(20, 20, 2, 1)])).await, ErrorCode::None);
    let state = (1, 15, vec![(15, 16, 4, 2), (17, 19, 0, 1), (20, 20, 2, 1)]);
    assert_eq!(offsets(&raw.read(&key, 5).await), state);
    let place = key.state_partition(3);
    let start = Instant::now();
    while raw.log_start(STATE_TOPIC, place).await == 0 {
        assert!(start.elapsed() < WAIT_TIMEOUT, "nothing is given up");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    cluster.nodes[0].kill_and_restart();
    let mut raw = Raw::connect(&cluster.nodes[0]).await;
    assert_eq!(offsets(&raw.read_loaded(&key).await), state);

    // Forgotten, and with its topic.
    assert_eq!(raw.delete(&key).await, ErrorCode::None);
    assert_eq!(raw.delete(&key).await, ErrorCode::None, "again");
    assert_eq!(raw.read(&key, 5).await.error_code, ErrorCode::InvalidRequest);
    assert_eq!(raw.initialize(&key, 0, 3).await, ErrorCode::None, "the epochs are forgotten, too");
    assert_eq!(raw.summary(&key).await, (0, 0, 3, 0));
    let gone = DeleteTopicState { name: Some("orders".to_owned()), ..Default::default() };
    let request =
        DeleteTopicsRequest { topics: vec![gone], timeout_ms: 30_000, ..Default::default() };
    assert_eq!(raw.call(&request, 6).await.responses[0].error_code, ErrorCode::None);
    let start = Instant::now();
    while raw.read(&key, 5).await.error_code != ErrorCode::InvalidRequest {
        assert!(start.elapsed() < WAIT_TIMEOUT, "state of a topic that is gone");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// A broker that leads nothing.
#[derive(Debug)]
struct NoLog;

const NOT_HERE: ErrorCode = ErrorCode::NotLeaderOrFollower;

impl ShardLog for NoLog {
    fn append(&self, _: i32, _: i32, _: Bytes, _: Origin) -> Result<Appended, ErrorCode> {
        Err(NOT_HERE)
    }

    fn committed(
        &self,
        _: i32,
        _: i32,
        _: Offset,
    ) -> BoxFuture<'static, Result<Offset, ErrorCode>> {
        ready(Err(NOT_HERE)).boxed()
    }

    fn bounds(&self, _: i32, _: i32) -> Result<Bounds, ErrorCode> {
        Err(NOT_HERE)
    }

    fn read(
        &self,
        _: i32,
        _: i32,
        _: Offset,
        _: usize,
    ) -> BoxFuture<'static, Result<Chunk, ErrorCode>> {
        ready(Err(NOT_HERE)).boxed()
    }
}

impl PrunedLog for NoLog {
    fn delete_before(&self, _: i32, _: i32, _: Offset) -> Result<(), ErrorCode> {
        Err(NOT_HERE)
    }
}

/// Knows the coordinators from what a node last said of `__share_group_state`.
#[derive(Debug, Default)]
struct Outside {
    leaders: Mutex<Vec<Option<(NodeId, u16)>>>,
}

impl Outside {
    async fn look(&self, raw: &mut Raw) {
        let output = raw.metadata(STATE_TOPIC).await;
        let mut partitions = output.topics[0].partitions.clone();
        partitions.sort_by_key(|p| p.partition_index);
        let leaders = partitions.iter().map(|p| {
            let broker = output.brokers.iter().find(|b| b.node_id == p.leader_id)?;
            Some((NodeId(broker.node_id), u16::try_from(broker.port).unwrap()))
        });
        *self.leaders.lock().unwrap() = leaders.collect();
    }
}

impl ShareBroker for Outside {
    fn coordinator(&self, place: &dyn Fn(i32) -> PartitionId) -> ShareCoordinator {
        let leaders = self.leaders.lock().unwrap();
        let place = usize::try_from(place(i32::try_from(leaders.len()).unwrap())).unwrap();
        match leaders.get(place).copied().flatten() {
            Some((node, port)) => ShareCoordinator::At { node, host: "127.0.0.1".into(), port },
            None => ShareCoordinator::Unknown,
        }
    }

    fn create_topic(&self) -> BoxFuture<'static, ()> {
        ready(()).boxed()
    }
}

#[tokio::test]
async fn the_persister_reaches_every_coordinator_and_survives_the_loss_of_one() {
    const PARTITIONS: i32 = 40;
    let mut cluster = Cluster::of(3, "");
    let mut raw = Raw::connect(&cluster.nodes[0]).await;
    let topic = raw.make(&requests::create("orders", PARTITIONS, 3)).await;
    let keys: Vec<_> = ["g", "h"]
        .into_iter()
        .flat_map(|g| (0..PARTITIONS).map(move |p| (g, p)))
        .map(|(group, partition)| ShareKey { group: group.into(), topic, partition })
        .collect();
    raw.coordinator(2, &format!("g:{topic}:0")).await;
    let outside = Arc::new(Outside::default());
    outside.look(&mut raw).await;
    let clock = Arc::new(OsClock::new());
    let states = ShareStates::start(Arc::new(NoLog), clock, ShareSettings::default());
    let peers = PeerConfig { request_timeout: Duration::from_secs(5), ..PeerConfig::new() };
    let persister = Persister::start(states.clone(), outside.clone(), peers);

    let all =
        |done: Vec<Result<(), ErrorCode>>| assert!(done.iter().all(|d| *d == Ok(())), "{done:?}");
    all(join_all(keys.iter().map(|k| persister.initialize(k.clone(), 1, 100))).await);
    let write = |k: &ShareKey, n: Offset| {
        let write = change(-1, &[batch(100 + n, 100 + n, 2, 1)]);
        persister.write(k.clone(), write)
    };
    // Several for one share partition at once.
    let writes = (0..5).flat_map(|n| keys.iter().map(move |k| (k, n)));
    all(join_all(writes.map(|(k, n)| write(k, n))).await);
    let state = |last| ShareState {
        state_epoch: 1,
        start_offset: 100,
        batches: vec![batch(100, last, 2, 1)],
    };
    let read = join_all(keys.iter().map(|k| persister.read(k.clone(), 5))).await;
    assert!(read.iter().all(|r| *r == Ok(state(104))), "{read:?}");
    let other = ShareKey { group: "nobody".into(), ..keys[0].clone() };
    assert_eq!(persister.read(other, 5).await, Err(ErrorCode::InvalidRequest));

    // A coordinator is lost, under way and before.
    let mut raw = Raw::connect(&cluster.nodes[1]).await;
    let writes = join_all(keys.iter().map(|k| write(k, 5)));
    let lose = async {
        cluster.nodes[0].kill();
        let start = Instant::now();
        loop {
            outside.look(&mut raw).await;
            let leaders = outside.leaders.lock().unwrap().clone();
            if leaders.iter().all(|l| l.is_some_and(|(node, _)| node != NodeId(1))) {
                break;
            }
            assert!(start.elapsed() < WAIT_TIMEOUT, "no new leaders");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let (done, ()) = futures::future::join(writes, lose).await;
    all(done);
    let read = join_all(keys.iter().map(|k| persister.read(k.clone(), 6))).await;
    assert!(read.iter().all(|r| *r == Ok(state(105))), "{read:?}");
    let summary = persister.summary(keys[3].clone(), 6).await;
    let expected =
        ShareSummary { state_epoch: 1, leader_epoch: 6, start_offset: 100, delivery_complete: 3 };
    assert_eq!(summary, Ok(expected));
    assert_eq!(write(&keys[7], 6).await, Err(ErrorCode::FencedLeaderEpoch), "of epoch 5");

    all(join_all(keys.iter().map(|k| persister.delete(k.clone()))).await);
    let gone = persister.read(keys[9].clone(), 6).await;
    assert_eq!(gone, Err(ErrorCode::InvalidRequest));
    states.stop();
    let stopped = persister.read(keys[9].clone(), 6).await;
    assert_eq!(stopped, Err(ErrorCode::CoordinatorNotAvailable));
}
