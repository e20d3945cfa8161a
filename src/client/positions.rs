//! Where reading begins: offsets by time, queried from leaders (`OffsetFetcher`). Uses
//! `connection`.

use std::collections::BTreeMap;

use super::{ClientError, Partition, connection::Connection};
use crate::{
    base::Offset,
    wire::api::offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
};

/// Where reading begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    Earliest,
    Latest,
    At(Offset),
}

impl Start {
    /// The timestamp that stands for it in ListOffsets.
    fn timestamp(self) -> i64 {
        if self == Self::Earliest { -2 } else { -1 }
    }
}

/// Queries a leader for where its partitions begin or end. With `committed_only` the end is that
/// for readers of committed records.
///
/// # Errors
/// Of the request. The error of a partition is its result.
pub(super) async fn look_up(
    leader: &mut Connection,
    starts: &BTreeMap<Partition, Start>,
    committed_only: bool,
) -> Result<BTreeMap<Partition, Result<Offset, ClientError>>, ClientError> {
    let mut out = BTreeMap::new();
    let mut topics: BTreeMap<&str, ListOffsetsTopic> = BTreeMap::new();
    for (partition, start) in starts {
        if let Start::At(offset) = start {
            out.insert(partition.clone(), Ok(*offset));
            continue;
        }
        let missing = ClientError::Network("the leader returned no offset".to_owned());
        out.insert(partition.clone(), Err(missing));
        let name = &*partition.0;
        let topic = topics
            .entry(name)
            .or_insert_with(|| ListOffsetsTopic { name: name.to_owned(), partitions: Vec::new() });
        topic.partitions.push(ListOffsetsPartition {
            partition_index: partition.1,
            timestamp: start.timestamp(),
            ..ListOffsetsPartition::default()
        });
    }
    if topics.is_empty() {
        return Ok(out);
    }
    let request = ListOffsetsRequest {
        replica_id: -1,
        isolation_level: i8::from(committed_only),
        topics: topics.into_values().collect(),
        timeout_ms: 30_000,
    };
    for topic in leader.call(&request).await?.topics {
        for p in topic.partitions {
            if let Some(result) = out.get_mut(&(topic.name.as_str().into(), p.partition_index)) {
                *result = ClientError::check(p.error_code, None).map(|()| p.offset);
            }
        }
    }
    Ok(out)
}
