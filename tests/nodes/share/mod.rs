//! Share groups (KIP-932) on real nodes, by raw frames.

mod dead_letters;
mod faults;
mod fetch;
mod groups;
mod metrics;
mod quota;
mod state;

use std::time::{Duration, Instant};

use vltava_app::{
    base::{ErrorCode, Uuid},
    testing::batches::Batch,
    wire::api::{
        metadata::{MetadataRequest, MetadataRequestTopic},
        share_state::{
            InitializeShareGroupStateRequest, InitializeStateData, InitializeStatePartition,
        },
    },
};

use crate::harness::{Raw, WAIT_TIMEOUT, requests};

const GROUP: &str = "g";

/// Creates a topic that the group reads from its start.
async fn make_shared(raw: &mut Raw, name: &str, replicas: i16) -> Uuid {
    let topic_id = raw.make(&requests::create(name, 1, replicas)).await;
    let p = InitializeStatePartition { partition: 0, state_epoch: 1, start_offset: 0 };
    let topic = InitializeStateData { topic_id, partitions: vec![p] };
    let request =
        InitializeShareGroupStateRequest { group_id: GROUP.to_owned(), topics: vec![topic] };
    let start = Instant::now();
    loop {
        let coordinator = raw.coordinator(2, &format!("{GROUP}:{topic_id}:0")).await;
        let port = u16::try_from(coordinator.port).unwrap();
        let mut coordinator = Raw::dial(port, WAIT_TIMEOUT).await.unwrap();
        let done = coordinator.call(&request, 0).await.results.remove(0).partitions.remove(0);
        if done.error_code == ErrorCode::None {
            return topic_id;
        }
        assert!(start.elapsed() < WAIT_TIMEOUT, "{done:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// The place of the node that leads the topic's partition, once it is another than `not`.
async fn leader(raw: &mut Raw, topic: &str, not: Option<usize>) -> usize {
    let named = MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![named]), ..Default::default() };
    let start = Instant::now();
    loop {
        let response = raw.call(&request, 12).await;
        let partition = response.topics[0].partitions.first();
        let leader = partition.and_then(|p| usize::try_from(p.leader_id - 1).ok());
        match leader.filter(|l| Some(*l) != not) {
            Some(leader) => return leader,
            None => assert!(start.elapsed() < WAIT_TIMEOUT, "{response:?}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

pub(crate) async fn append(raw: &mut Raw, topic: &str, batch: Batch) {
    append_as(raw, topic, batch, None).await;
}

async fn append_as(raw: &mut Raw, topic: &str, batch: Batch, id: Option<&str>) {
    let done = raw.call(&requests::produce(topic, &batch, id), 12).await;
    assert_eq!(done.responses[0].partition_responses[0].error_code, ErrorCode::None);
}
