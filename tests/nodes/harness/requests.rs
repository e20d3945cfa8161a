//! Requests that many tests make, in the wire's own schemas.

use vltava_app::{
    testing::batches::Batch,
    wire::{
        api::{
            configs::{
                IncrementalAlterConfigsRequest, IncrementalAlterConfigsResource,
                IncrementalAlterableConfig,
            },
            groups::FindCoordinatorRequest,
            produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
            topics::{
                CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
                CreateTopicsRequest,
            },
        },
        records::Records,
    },
};

/// Makes a topic.
pub(crate) fn create(name: &str, partitions: i32, replicas: i16) -> CreateTopicsRequest {
    let topic = CreatableTopic {
        name: name.to_owned(),
        num_partitions: partitions,
        replication_factor: replicas,
        ..CreatableTopic::default()
    };
    CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() }
}

/// Makes a topic with a partition for each list of replicas.
pub(crate) fn place(name: &str, replicas: &[&[i32]]) -> CreateTopicsRequest {
    let assignments = (0..).zip(replicas).map(|(partition_index, ids)| {
        CreatableReplicaAssignment { partition_index, broker_ids: ids.to_vec() }
    });
    let mut request = create(name, -1, -1);
    request.topics[0].assignments = assignments.collect();
    request
}

/// The same with settings of the topic.
pub(crate) fn with(
    mut request: CreateTopicsRequest,
    configs: &[(&str, &str)],
) -> CreateTopicsRequest {
    request.topics[0].configs = configs
        .iter()
        .map(|(name, value)| CreatableTopicConfig {
            name: (*name).to_owned(),
            value: Some((*value).to_owned()),
        })
        .collect();
    request
}

pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
pub(crate) const CLIENT_METRICS: i8 = 16;
pub(crate) const GROUP: i8 = 32;

/// Sets keys of a resource of this type and name; `None` takes the key away.
pub(crate) fn alter(
    (resource_type, name): (i8, &str),
    keys: &[(&str, Option<&str>)],
) -> IncrementalAlterConfigsRequest {
    let set = |(name, value): &(&str, Option<&str>)| IncrementalAlterableConfig {
        name: (*name).to_owned(),
        config_operation: i8::from(value.is_none()),
        value: value.map(str::to_owned),
    };
    let resource = IncrementalAlterConfigsResource {
        resource_type,
        resource_name: name.to_owned(),
        configs: keys.iter().map(set).collect(),
    };
    IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
}

/// A request for the coordinator of a group (0), a transaction (1) or a share partition (2).
pub(crate) fn find(key_type: i8, key: &str) -> FindCoordinatorRequest {
    FindCoordinatorRequest {
        key_type,
        coordinator_keys: vec![key.to_owned()],
        ..FindCoordinatorRequest::default()
    }
}

/// Appends a batch to partition 0, acknowledged by all in sync. `id`: of its transaction.
pub(crate) fn produce(topic: &str, batch: &Batch, id: Option<&str>) -> ProduceRequest {
    let records = Records::Bytes(batch.bytes().into());
    let topic = TopicProduceData {
        name: topic.to_owned(),
        partition_data: vec![PartitionProduceData { index: 0, records }],
        ..TopicProduceData::default()
    };
    ProduceRequest {
        transactional_id: id.map(str::to_owned),
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![topic],
    }
}
