//! [`ManagementRecord`] to and from protobuf.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    management::{Decommission, DeletedTopic, Goal, ManagementRecord, ReplicaMove},
    record_codec::{Check, RecordError, partition_to_pb},
};
use crate::{
    base::Uuid,
    pb::metadata::{self as pb, record::Kind},
};

fn bytes(id: &Uuid) -> Bytes {
    Bytes::copy_from_slice(&id.0)
}

pub(super) fn to_pb(record: &ManagementRecord) -> Kind {
    match record {
        ManagementRecord::BalanceRun(throttle) => {
            Kind::BalanceRun(pb::BalanceRun { throttle: *throttle })
        }
        ManagementRecord::Move((topic_id, partition), state) => {
            let state = state.map(|m| pb::MoveState {
                goal: m.goal as u32,
                throttle: m.throttle,
                inflow: m.inflow,
                broker_id: m.directory.map(|(broker, _)| broker.0),
                directory_id: m.directory.map(|(_, dir)| bytes(&dir)).unwrap_or_default(),
            });
            let (topic_id, partition) = (bytes(topic_id), *partition);
            Kind::ReplicaMove(pb::ReplicaMove { topic_id, partition, state })
        }
        ManagementRecord::Decommission(node, state) => {
            let state = state.as_ref().map(|d| pb::DecommissionState {
                throttle: d.throttle,
                is_done: d.is_done,
                log_dirs: d.log_dirs.iter().map(bytes).collect(),
            });
            Kind::Decommission(pb::Decommission { node_id: node.0, state })
        }
        ManagementRecord::DeletedTopic(topic) => {
            let config = |(key, value): (&String, &String)| pb::DeletedConfig {
                key: key.clone(),
                value: value.clone(),
            };
            Kind::DeletedTopic(pb::DeletedTopic {
                topic_id: bytes(&topic.id),
                name: topic.name.to_string(),
                configs: topic.configs.iter().map(config).collect(),
                deleted_ms: topic.deleted_ms,
                expires_ms: topic.expires_ms,
                is_default: topic.is_default,
            })
        }
        ManagementRecord::DeletedPartition(p) => Kind::DeletedPartition(partition_to_pb(p)),
        ManagementRecord::ForgetDeletedTopic(id) => {
            Kind::ForgetDeletedTopic(pb::ForgetDeletedTopic { topic_id: bytes(id) })
        }
        ManagementRecord::KeptMarker(marker) => Kind::KeptMarker((*marker).into()),
        ManagementRecord::FormerName(name) => Kind::FormerTopicName(name.into()),
    }
}

pub(super) fn move_from_pb(r: pb::ReplicaMove) -> Result<ManagementRecord, RecordError> {
    let c = Check("ReplicaMove");
    let state = |m: pb::MoveState| {
        let goal = usize::try_from(m.goal).ok().and_then(|at| Goal::ALL.get(at));
        let goal = *goal.ok_or_else(|| c.wrong("goal", "is unknown"))?;
        let directory = |id| -> Result<_, RecordError> {
            Ok((c.node("broker_id", id)?, c.uuid("directory_id", &m.directory_id)?))
        };
        let directory = m.broker_id.map(directory).transpose()?;
        Ok(ReplicaMove { goal, throttle: m.throttle, inflow: m.inflow, directory })
    };
    let key = (c.uuid("topic_id", &r.topic_id)?, c.partition(r.partition)?);
    Ok(ManagementRecord::Move(key, r.state.map(state).transpose()?))
}

pub(super) fn decommission_from_pb(r: pb::Decommission) -> Result<ManagementRecord, RecordError> {
    let c = Check("Decommission");
    let state = |d: pb::DecommissionState| {
        let log_dirs = c.uuids("log_dirs", &d.log_dirs)?;
        Ok(Decommission { throttle: d.throttle, is_done: d.is_done, log_dirs })
    };
    let node = c.node("node_id", r.node_id)?;
    Ok(ManagementRecord::Decommission(node, r.state.map(state).transpose()?))
}

pub(super) fn deleted_from_pb(r: pb::DeletedTopic) -> Result<ManagementRecord, RecordError> {
    Ok(ManagementRecord::DeletedTopic(Arc::new(DeletedTopic {
        id: Check("DeletedTopic").uuid("topic_id", &r.topic_id)?,
        name: r.name.into(),
        configs: Arc::new(r.configs.into_iter().map(|c| (c.key, c.value)).collect()),
        deleted_ms: r.deleted_ms,
        expires_ms: r.expires_ms,
        is_default: r.is_default,
    })))
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn a_deleted_topic_is_kept_by_default_only_with_the_field_of_format_16() {
        let old = [&[0x0a, 16][..], &[7; 16], b"\x12\x01t\x20\x01\x28\x02"].concat();
        let new = [&old[..], b"\x30\x01"].concat();
        for (sample, is_default) in [(old, false), (new, true)] {
            let record = deleted_from_pb(pb::DeletedTopic::decode(&sample[..]).unwrap()).unwrap();
            let ManagementRecord::DeletedTopic(topic) = record else { panic!("{record:?}") };
            assert_eq!((&*topic.name, topic.expires_ms, topic.is_default), ("t", 2, is_default));
        }
    }
}
