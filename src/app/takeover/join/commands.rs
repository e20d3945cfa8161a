//! A broker's commands to the active controller as Apache Kafka's controller requests, and their
//! responses as ours. Uses `wire`, `pb`.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{
    base::{ErrorCode, Principal, Uuid},
    controller::command::SubmitBody,
    pb::controller as pb,
    wire::{
        EncodeError, Ver, Writer,
        api::{controllers as theirs, topics},
        codec::to_bytes,
        fields::Field as _,
    },
};

fn uuid(bytes: &[u8]) -> Uuid {
    bytes.try_into().map(Uuid).unwrap_or_default()
}

fn uuids(ids: &[Bytes]) -> Vec<Uuid> {
    ids.iter().map(|id| uuid(id)).collect()
}

fn bytes(id: Uuid) -> Bytes {
    Bytes::copy_from_slice(&id.0)
}

fn number(code: ErrorCode) -> i32 {
    code.code().into()
}

/// Numbers that were 16 bits wide before they came here.
fn short(number: i32) -> i16 {
    i16::try_from(number).unwrap_or(i16::MAX)
}

pub(super) fn registration(r: pb::RegisterBroker) -> theirs::BrokerRegistrationRequest {
    let listener = |e: pb::Endpoint| theirs::RegisteredListener {
        name: e.name,
        host: e.host,
        port: u16::try_from(e.port).unwrap_or(0),
        security_protocol: short(e.security_protocol),
    };
    let feature = |f: pb::FeatureRange| theirs::RegisteredFeature {
        name: f.name,
        min_supported_version: short(f.min),
        max_supported_version: short(f.max),
    };
    theirs::BrokerRegistrationRequest {
        broker_id: r.broker_id,
        cluster_id: r.cluster_id,
        incarnation_id: uuid(&r.incarnation_id),
        listeners: r.endpoints.into_iter().map(listener).collect(),
        features: r.features.into_iter().map(feature).collect(),
        rack: r.rack,
        is_migrating_zk_broker: false,
        log_dirs: uuids(&r.log_dirs),
        previous_broker_epoch: r.previous_broker_epoch,
    }
}

pub(super) fn registered(r: &theirs::BrokerRegistrationResponse) -> SubmitBody {
    let message = match r.error_code {
        ErrorCode::DuplicateBrokerRegistration => Some(
            "another process with this node.id is registered. Apache Kafka's controllers keep a \
             stopped broker's session for broker.session.timeout.ms: retrying"
                .to_owned(),
        ),
        _ => None,
    };
    SubmitBody::RegisterBroker(pb::RegisterBrokerReply {
        error: number(r.error_code),
        error_message: message,
        broker_epoch: r.broker_epoch,
    })
}

pub(super) fn heartbeat(h: &pb::HeartbeatRequest) -> theirs::BrokerHeartbeatRequest {
    theirs::BrokerHeartbeatRequest {
        broker_id: h.broker_id,
        broker_epoch: h.broker_epoch,
        current_metadata_offset: h.metadata_offset,
        want_fence: h.want_fence,
        want_shut_down: h.want_shut_down,
        offline_log_dirs: uuids(&h.offline_log_dirs),
        cordoned_log_dirs: h.cordoned_log_dirs.as_ref().map(|dirs| uuids(&dirs.ids)),
    }
}

pub(super) fn heartbeat_reply(r: &theirs::BrokerHeartbeatResponse) -> pb::HeartbeatReply {
    pb::HeartbeatReply {
        error: number(r.error_code),
        is_caught_up: r.is_caught_up,
        is_fenced: r.is_fenced,
        should_shut_down: r.should_shut_down,
        ..pb::HeartbeatReply::default()
    }
}

pub(super) fn alteration(a: pb::AlterPartition) -> theirs::AlterPartitionRequest {
    let mut by_topic: BTreeMap<Uuid, Vec<_>> = BTreeMap::new();
    for p in a.partitions {
        let member = |m: pb::IsrMember| theirs::IsrMember {
            broker_id: m.broker_id,
            broker_epoch: m.broker_epoch,
        };
        let wanted = theirs::AlterPartitionPartition {
            partition_index: p.partition,
            leader_epoch: p.leader_epoch,
            new_isr_with_epochs: p.isr.into_iter().map(member).collect(),
            leader_recovery_state: i8::try_from(p.leader_recovery_state).unwrap_or(0),
            partition_epoch: p.partition_epoch,
        };
        by_topic.entry(uuid(&p.topic_id)).or_default().push(wanted);
    }
    let topic = |(topic_id, partitions)| theirs::AlterPartitionTopic { topic_id, partitions };
    theirs::AlterPartitionRequest {
        broker_id: a.broker_id,
        broker_epoch: a.broker_epoch,
        topics: by_topic.into_iter().map(topic).collect(),
    }
}

/// The reply, with its partitions in the order of `requested`.
pub(super) fn altered(requested: &[(Bytes, i32)], r: theirs::AlterPartitionResponse) -> SubmitBody {
    let topics = r.topics.into_iter();
    let responses = topics.flat_map(|t| t.partitions.into_iter().map(move |p| (t.topic_id, p)));
    let mut responses: BTreeMap<_, _> =
        responses.map(|(topic, p)| ((topic, p.partition_index), p)).collect();
    let result = |(topic_id, partition): &(Bytes, i32)| {
        let response = responses.remove(&(uuid(topic_id), *partition));
        let response = response.unwrap_or_else(|| theirs::AlteredPartition {
            error_code: ErrorCode::UnknownServerError,
            ..theirs::AlteredPartition::default()
        });
        pb::AlterPartitionResult {
            topic_id: topic_id.clone(),
            partition: *partition,
            error: number(response.error_code),
            leader: response.leader_id,
            leader_epoch: response.leader_epoch,
            isr: response.isr,
            leader_recovery_state: response.leader_recovery_state.into(),
            partition_epoch: response.partition_epoch,
        }
    };
    SubmitBody::AlterPartition(pb::AlterPartitionReply {
        error: number(r.error_code),
        partitions: requested.iter().map(result).collect(),
    })
}

pub(super) fn assignment(a: pb::AssignReplicasToDirs) -> theirs::AssignReplicasToDirsRequest {
    let mut dirs: BTreeMap<Uuid, BTreeMap<Uuid, Vec<_>>> = BTreeMap::new();
    for r in a.assignments {
        let topics = dirs.entry(uuid(&r.directory_id)).or_default();
        let partition = theirs::DirectoryPartition { partition_index: r.partition };
        topics.entry(uuid(&r.topic_id)).or_default().push(partition);
    }
    let topic = |(topic_id, partitions)| theirs::DirectoryTopic { topic_id, partitions };
    let dir = |(id, topics): (_, BTreeMap<_, _>)| theirs::DirectoryReplicas {
        id,
        topics: topics.into_iter().map(topic).collect(),
    };
    theirs::AssignReplicasToDirsRequest {
        broker_id: a.broker_id,
        broker_epoch: a.broker_epoch,
        directories: dirs.into_iter().map(dir).collect(),
    }
}

pub(super) fn assigned(r: theirs::AssignReplicasToDirsResponse) -> SubmitBody {
    let mut results = Vec::new();
    for dir in r.directories {
        for topic in dir.topics {
            results.extend(topic.partitions.into_iter().map(|p| pb::DirAssignmentResult {
                topic_id: bytes(topic.topic_id),
                partition: p.partition_index,
                directory_id: bytes(dir.id),
                error: number(p.error_code),
            }));
        }
    }
    SubmitBody::AssignReplicasToDirs(pb::AssignReplicasToDirsReply {
        error: number(r.error_code),
        results,
    })
}

pub(super) fn allocated(r: &theirs::AllocateProducerIdsResponse) -> SubmitBody {
    SubmitBody::AllocateProducerIds(pb::AllocateProducerIdsReply {
        error: number(r.error_code),
        first: r.producer_id_start,
        count: r.producer_id_len,
    })
}

/// Topics that a broker makes by itself.
pub(super) fn creation(c: pb::CreateTopics) -> topics::CreateTopicsRequest {
    let assignment = |a: pb::ReplicaAssignment| topics::CreatableReplicaAssignment {
        partition_index: a.partition,
        broker_ids: a.broker_ids,
    };
    let config = |c: pb::ConfigEntry| topics::CreatableTopicConfig { name: c.name, value: c.value };
    let topic = |t: pb::CreatableTopic| topics::CreatableTopic {
        name: t.name,
        num_partitions: t.num_partitions,
        replication_factor: short(t.replication_factor),
        assignments: t.assignments.into_iter().map(assignment).collect(),
        configs: t.configs.into_iter().map(config).collect(),
    };
    topics::CreateTopicsRequest {
        topics: c.topics.into_iter().map(topic).collect(),
        validate_only: c.validate_only,
        ..topics::CreateTopicsRequest::default()
    }
}

pub(super) fn created(r: topics::CreateTopicsResponse) -> SubmitBody {
    let topic = |t: topics::CreatableTopicResult| pb::CreatableTopicResult {
        name: t.name,
        topic_id: bytes(t.topic_id),
        error: number(t.error_code),
        error_message: t.error_message,
        num_partitions: t.num_partitions,
        replication_factor: t.replication_factor.into(),
        ..pb::CreatableTopicResult::default()
    };
    let topics = r.topics.into_iter().map(topic).collect();
    SubmitBody::CreateTopics(pb::CreateTopicsReply { topics })
}

/// Who sent a request, as an envelope names them (`DefaultKafkaPrincipalBuilder.serialize`).
pub(super) fn principal(who: &Principal, by_token: bool) -> Result<Bytes, EncodeError> {
    const VERSION: Ver = Ver { v: 0, flexible: true };
    let who = theirs::PrincipalData {
        kind: who.kind.to_string(),
        name: who.name.to_string(),
        token_authenticated: by_token,
    };
    let mut w = Writer::new();
    VERSION.v.write(&mut w, VERSION);
    who.write(&mut w, VERSION);
    to_bytes(&w.finish()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_stand_in_the_order_of_the_questions() {
        let (a, b) = (bytes(Uuid([1; 16])), bytes(Uuid([2; 16])));
        let item = |topic: &Bytes, partition| pb::AlterPartitionItem {
            topic_id: topic.clone(),
            partition,
            isr: vec![pb::IsrMember { broker_id: 1, broker_epoch: 9 }],
            ..pb::AlterPartitionItem::default()
        };
        let partitions = vec![item(&b, 3), item(&a, 0), item(&b, 1)];
        let requested: Vec<_> =
            partitions.iter().map(|p| (p.topic_id.clone(), p.partition)).collect();
        let request = alteration(pb::AlterPartition { partitions, ..Default::default() });
        let respond = |t: &theirs::AlterPartitionTopic| theirs::AlteredPartitionTopic {
            topic_id: t.topic_id,
            // The last one has no result.
            partitions: t
                .partitions
                .iter()
                .filter(|p| p.partition_index != 1)
                .map(|p| theirs::AlteredPartition {
                    partition_index: p.partition_index,
                    partition_epoch: p.partition_index + 10,
                    ..theirs::AlteredPartition::default()
                })
                .collect(),
        };
        let response = theirs::AlterPartitionResponse {
            topics: request.topics.iter().map(respond).collect(),
            ..theirs::AlterPartitionResponse::default()
        };
        let SubmitBody::AlterPartition(actual) = altered(&requested, response) else { panic!() };
        let actual: Vec<_> =
            actual.partitions.iter().map(|p| (p.partition_epoch, p.error)).collect();
        assert_eq!(actual, [(13, 0), (10, 0), (0, -1)]);
    }

    #[test]
    fn a_principal_is_kafkas_bytes() {
        let actual = principal(&Principal::user("ab"), true).unwrap();
        assert_eq!(actual[..], *b"\0\0\x05User\x03ab\x01\0");
        let long = principal(&Principal::user("x".repeat(200)), false).unwrap();
        assert_eq!(long[7..9], [0xc9, 0x01]);
    }
}
