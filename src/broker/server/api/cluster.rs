//! AlterReplicaLogDirs, DescribeLogDirs, UpdateFeatures, InitProducerId, UnregisterBroker,
//! UnregisterController.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
};

use crate::{
    base::ErrorCode,
    coordinator::transaction::calls::{InitCall, Producer},
    metadata::features::METADATA_VERSION_CORDONED,
    pb::controller::{self as pb, submit_reply::Reply, submit_request::Command},
    replica::{slot::Usage, table::Dir},
    server::{
        context::{Admin, Broker, Caller},
        forward::{Failure, code},
    },
    wire::api::cluster::{
        AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
        AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, DescribeLogDirsPartition,
        DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult,
        DescribeLogDirsTopic, InitProducerIdRequest, InitProducerIdResponse,
        UnregisterBrokerRequest, UnregisterBrokerResponse, UnregisterControllerRequest,
        UnregisterControllerResponse, UpdatableFeatureResult, UpdateFeaturesRequest,
        UpdateFeaturesResponse,
    },
};

/// How long a broker's removal may take; the request carries no time of its own.
const UNREGISTER_TIMEOUT_MS: i32 = 30_000;

/// AlterReplicaLogDirs: begins to move replicas between directories of this broker.
pub(crate) fn alter_replica_log_dirs(
    broker: &Broker,
    _caller: &Caller,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let image = broker.image();
    let is_known = |topic: &str, partition| {
        image.topics().by_name(topic).is_some_and(|t| t.partition(partition).is_some())
    };
    let mut results: BTreeMap<String, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for wanted in request.dirs {
        let dirs = broker.replicas.dirs();
        let path = Path::new(&wanted.path);
        let dir = dirs.iter().position(|d| Path::new(&d.name) == path || d.log_dir.path() == path);
        for topic in wanted.topics {
            let begin = |partition: &i32| {
                let begun = match dir {
                    Some(dir) => broker.replicas.alter_dir(&topic.name, *partition, dir),
                    None => Err(ErrorCode::LogDirNotFound),
                };
                let begun = begun.map_err(|code| match code {
                    ErrorCode::ReplicaNotAvailable if !is_known(&topic.name, *partition) => {
                        ErrorCode::UnknownTopicOrPartition
                    }
                    code => code,
                });
                AlterReplicaLogDirPartitionResult {
                    partition_index: *partition,
                    error_code: begun.err().unwrap_or(ErrorCode::None),
                }
            };
            let done: Vec<_> = topic.partitions.iter().map(begin).collect();
            results.entry(topic.name).or_default().extend(done);
        }
    }
    let results = results
        .into_iter()
        .map(|(topic_name, partitions)| AlterReplicaLogDirTopicResult { topic_name, partitions });
    AlterReplicaLogDirsResponse { throttle_time_ms: 0, results: results.collect() }
}

/// DescribeLogDirs.
pub(crate) fn describe_log_dirs(
    broker: &Broker,
    _caller: &Caller,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let slots = match request.topics {
        None => {
            let mut all = broker.replicas.all();
            all.sort_by_cached_key(|slot| Arc::clone(&slot.topic));
            all
        }
        Some(topics) => {
            let named = topics.iter().flat_map(|t| t.partitions.iter().map(|p| (&t.topic, *p)));
            let named: BTreeSet<_> = named.collect();
            named.into_iter().filter_map(|(topic, p)| broker.replicas.by_name(topic, p)).collect()
        }
    };
    let mut by_dir = vec![Vec::<DescribeLogDirsTopic>::new(); broker.replicas.dirs().len()];
    for slot in slots {
        for Usage { dir, bytes, lag, is_copy } in slot.usage() {
            let partition = DescribeLogDirsPartition {
                partition_index: slot.partition,
                partition_size: i64::try_from(bytes).unwrap_or(i64::MAX),
                offset_lag: lag,
                is_future_key: is_copy,
            };
            match by_dir[dir].last_mut() {
                Some(topic) if *topic.name == *slot.topic => topic.partitions.push(partition),
                _ => by_dir[dir].push(DescribeLogDirsTopic {
                    name: (*slot.topic).to_owned(),
                    partitions: vec![partition],
                }),
            }
        }
    }
    // Below that version the controller does not know of cordons, and places replicas regardless.
    let has_cordons =
        broker.image().features().metadata_version() >= Some(METADATA_VERSION_CORDONED);
    let offline = |path: &Path| DescribeLogDirsResult {
        error_code: ErrorCode::KafkaStorageError,
        log_dir: path.display().to_string(),
        total_bytes: -1,
        usable_bytes: -1,
        ..Default::default()
    };
    let dirs = broker.replicas.dirs();
    let opened = dirs.iter().zip(by_dir).map(|(Dir { log_dir, id, .. }, topics)| {
        let is_cordoned = has_cordons && broker.replicas.is_cordoned(*id);
        if log_dir.offline_reason().is_some() {
            return DescribeLogDirsResult { is_cordoned, ..offline(log_dir.path()) };
        }

        // A stalled file system may not return.
        let space =
            if log_dir.is_stalled() { None } else { log_dir.fs().space(log_dir.path()).ok() };
        let bytes = |n: Option<u64>| n.and_then(|n| i64::try_from(n).ok()).unwrap_or(-1);
        DescribeLogDirsResult {
            error_code: ErrorCode::None,
            log_dir: log_dir.path().display().to_string(),
            topics,
            total_bytes: bytes(space.map(|s| s.total)),
            usable_bytes: bytes(space.map(|s| s.usable)),
            is_cordoned,
        }
    });

    let is_open = |path: &Path| dirs.iter().any(|dir| Path::new(&dir.name) == path);
    let failed_at_startup = broker.settings.log_dirs.iter().filter(|path| !is_open(path));
    let results = opened.chain(failed_at_startup.map(|path| offline(path))).collect();
    DescribeLogDirsResponse { results, ..Default::default() }
}

/// UpdateFeatures.
pub(crate) async fn update_features(
    node: &dyn Admin,
    caller: &Caller,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    let updates = request.feature_updates.into_iter().map(|u| pb::FeatureUpdate {
        name: u.feature,
        level: i32::from(u.max_version_level),
        upgrade_type: if u.allow_downgrade { 2 } else { i32::from(u.upgrade_type) },
    });
    let command = pb::UpdateFeatures {
        updates: updates.collect(),
        validate_only: request.validate_only,
        // From version 2 on one result is for all of them.
        each: caller.version < 2,
        voters_unknown: None,
    };
    match node.submit(Command::UpdateFeatures(command), request.timeout_ms).await {
        Ok(Reply::UpdateFeatures(reply)) => UpdateFeaturesResponse {
            throttle_time_ms: 0,
            error_code: code(reply.error),
            error_message: reply.error_message,
            results: reply
                .results
                .into_iter()
                .map(|r| UpdatableFeatureResult {
                    feature: r.name,
                    error_code: code(r.error),
                    error_message: r.error_message,
                })
                .collect(),
        },
        other => {
            let failure = Failure::of(other);
            UpdateFeaturesResponse {
                error_code: failure.code,
                error_message: failure.message,
                ..Default::default()
            }
        }
    }
}

/// InitProducerId: a fresh id for an idempotent producer, or what the coordinator gives to a
/// transactional one.
pub(crate) async fn init_producer_id(
    broker: &Broker,
    caller: &Caller,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let done = match (request.producer_id, request.producer_epoch) {
        (-1, -1) => producer(broker, request, None).await,
        (-1, _) | (_, -1) => Err(ErrorCode::InvalidRequest),
        (id, epoch) => producer(broker, request, Some(Producer { id, epoch })).await,
    };
    let (error_code, producer) = match done {
        Ok(producer) => (ErrorCode::None, producer),
        // Older clients do not know the newer code.
        Err(ErrorCode::ProducerFenced) if caller.version < 4 => {
            (ErrorCode::InvalidProducerEpoch, Producer::NONE)
        }
        Err(error) => (error, Producer::NONE),
    };
    InitProducerIdResponse {
        throttle_time_ms: 0,
        error_code,
        producer_id: producer.id,
        producer_epoch: producer.epoch,
    }
}

async fn producer(
    broker: &Broker,
    request: InitProducerIdRequest,
    expected: Option<Producer>,
) -> Result<Producer, ErrorCode> {
    let Some(id) = request.transactional_id else {
        return Ok(Producer { id: broker.producer_ids.next(broker).await?, epoch: 0 });
    };
    let timeout_ms = request.transaction_timeout_ms;
    broker.transactions.init(InitCall { id: id.into(), timeout_ms, expected }).await
}

/// UnregisterBroker.
pub(crate) async fn unregister_broker(
    node: &dyn Admin,
    _caller: &Caller,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let command = pb::UnregisterBroker { broker_id: request.broker_id };
    let done = node.submit(Command::UnregisterBroker(command), UNREGISTER_TIMEOUT_MS).await;
    let (error_code, error_message) = match done {
        Ok(Reply::UnregisterBroker(reply)) => (code(reply.error), reply.error_message),
        other => {
            let failure = Failure::of(other);
            (failure.code, failure.message)
        }
    };
    UnregisterBrokerResponse { throttle_time_ms: 0, error_code, error_message }
}

/// UnregisterController.
pub(crate) async fn unregister_controller(
    node: &dyn Admin,
    _caller: &Caller,
    request: UnregisterControllerRequest,
) -> UnregisterControllerResponse {
    let command = pb::UnregisterController { controller_id: request.controller_id };
    let done = node.submit(Command::UnregisterController(command), UNREGISTER_TIMEOUT_MS).await;
    let (error_code, error_message) = match done {
        Ok(Reply::UnregisterController(reply)) => (code(reply.error), reply.error_message),
        other => {
            let failure = Failure::of(other);
            (failure.code, failure.message)
        }
    };
    UnregisterControllerResponse { throttle_time_ms: 0, error_code, error_message }
}
