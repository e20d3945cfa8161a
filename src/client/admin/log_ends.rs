//! The log ends of replicas on a broker without VltavaSync, by Kafka's own APIs.

use std::collections::BTreeMap;

use super::{Admin, AdminError, partitions::LATEST};
use crate::{
    base::ErrorCode,
    wire::{
        api::offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        safe_copy::{SyncReplica, SyncResult},
    },
};

/// ListOffsets returns the log end for this replica id, on a follower too.
const DEBUGGING_REPLICA_ID: i32 = -2;
/// For this one it returns the high watermark, on the leader only.
const CONSUMER_REPLICA_ID: i32 = -1;

type Offsets = BTreeMap<(String, i32), Result<i64, ErrorCode>>;

/// What VltavaSync would report of `replicas`, without epochs. None is safe, as none is synced.
pub(super) async fn describe(
    broker: &mut Admin,
    replicas: &[SyncReplica],
) -> Result<Vec<SyncResult>, AdminError> {
    let topics = broker.metadata(None).await?.topics.into_iter();
    let names: BTreeMap<_, _> = topics.filter_map(|t| Some((t.topic_id, t.name?))).collect();
    let key =
        |replica: &SyncReplica| Some((names.get(&replica.topic_id)?.clone(), replica.partition));
    let keys: Vec<_> = replicas.iter().map(key).collect();

    let log_ends = list(broker, DEBUGGING_REPLICA_ID, &keys).await?;
    let high_watermarks = list(broker, CONSUMER_REPLICA_ID, &keys).await?;
    let result = |key: &Option<(String, i32)>| {
        let of = |all: &Offsets| {
            let found = key.as_ref().and_then(|key| all.get(key).copied());
            found.unwrap_or(Err(ErrorCode::ReplicaNotAvailable))
        };
        SyncResult {
            error_message: None,
            error_code: of(&log_ends).err().unwrap_or(ErrorCode::None),
            is_leader: of(&high_watermarks).is_ok(),
            is_safe: false,
            log_end: of(&log_ends).unwrap_or(-1),
            last_epoch: -1,
            high_watermark: of(&high_watermarks).unwrap_or(-1),
        }
    };
    Ok(keys.iter().map(result).collect())
}

async fn list(
    broker: &mut Admin,
    replica_id: i32,
    keys: &[Option<(String, i32)>],
) -> Result<Offsets, AdminError> {
    let mut topics: BTreeMap<&String, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for (name, partition) in keys.iter().flatten() {
        topics.entry(name).or_default().push(ListOffsetsPartition {
            partition_index: *partition,
            timestamp: LATEST,
            ..Default::default()
        });
    }
    let topics = topics.into_iter();
    let topics =
        topics.map(|(name, partitions)| ListOffsetsTopic { name: name.clone(), partitions });
    let request = ListOffsetsRequest { replica_id, topics: topics.collect(), ..Default::default() };

    let mut offsets = Offsets::new();
    for topic in broker.call(&request, |_| ErrorCode::None).await?.topics {
        for p in topic.partitions {
            let offset = (p.error_code == ErrorCode::None).then_some(p.offset).ok_or(p.error_code);
            offsets.insert((topic.name.clone(), p.partition_index), offset);
        }
    }
    Ok(offsets)
}
