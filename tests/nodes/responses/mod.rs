//! How real nodes respond to raw requests, where clients rely on Kafka's response: codes,
//! who is redirected, and what waits.

mod alone;
mod cluster;
mod odd;
mod odd_rest;
mod parity;

use vltava_app::{
    base::Uuid,
    testing::batches::Batch,
    wire::api::{
        fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData},
        produce::{PartitionProduceResponse, ProduceRequest, ProduceResponse},
    },
};

use crate::harness::requests;

/// A topic as requests of different versions name it.
#[derive(Clone, Copy, Default)]
struct Named<'a> {
    name: &'a str,
    id: Uuid,
}

fn named(name: &str) -> Named<'_> {
    Named { name, ..Named::default() }
}

fn produce(topic: Named<'_>, index: i32, acks: i16, batch: &Batch) -> ProduceRequest {
    let mut request = ProduceRequest { acks, ..requests::produce(topic.name, batch, None) };
    request.topic_data[0].topic_id = topic.id;
    request.topic_data[0].partition_data[0].index = index;
    request
}

fn only(response: &ProduceResponse) -> &PartitionProduceResponse {
    &response.responses[0].partition_responses[0]
}

/// A fetch of the first partitions of these topics, from their starts, that waits for `max_wait_ms`.
fn fetch(topics: &[Named<'_>], max_wait_ms: i32) -> FetchRequest {
    let topics = topics.iter().map(|topic| FetchTopic {
        topic: topic.name.to_owned(),
        topic_id: topic.id,
        partitions: vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }],
    });
    FetchRequest { max_wait_ms, min_bytes: 1, topics: topics.collect(), ..Default::default() }
}

/// What a fetch says of its partitions, in order of their topics.
fn partitions_of(response: &FetchResponse) -> Vec<&PartitionData> {
    response.responses.iter().flat_map(|topic| &topic.partitions).collect()
}
