//! A record of an image as Apache Kafka writes it, in the version that belongs to a metadata version
//! (`MetadataVersion.java`).

use bytes::Bytes;

use crate::{
    base::{NodeId, Principal, Uuid},
    metadata::{
        Endpoint, Record, VersionRange,
        features::{METADATA_VERSION_CORDONED, METADATA_VERSION_DIRECTORIES},
        record::{Partition, RegisterBroker},
        topics::Exceptional,
    },
    wire::{
        EncodeError,
        metadata_log::{
            AccessControlEntryRecord, ClientQuotaRecord, ConfigRecord, DelegationTokenRecord,
            FeatureLevelRecord, PartitionRecord, ProducerIdsRecord, RecordedEndpoint,
            RecordedEntity, RecordedFeature, RegisterBrokerRecord, TopicRecord,
            UserScramCredentialRecord, framed,
        },
    },
};

/// From this metadata version on (3.4-IV0), registrations can be of brokers that come from ZooKeeper.
const METADATA_VERSION_MIGRATING: i16 = 8;
/// From this metadata version on (4.0-IV1), partitions can have eligible leader replicas.
const METADATA_VERSION_ELR: i16 = 23;

/// The record without what came after metadata version `version`, whose readers would not find it again.
pub(in crate::takeover) fn known_at(version: i16, mut record: Record) -> Record {
    match &mut record {
        Record::RegisterBroker(broker) => {
            if version < METADATA_VERSION_DIRECTORIES {
                broker.log_dirs.clear();
            }
            if version < METADATA_VERSION_CORDONED {
                broker.cordoned_dirs = None;
            }
        }
        Record::Partition(Partition { state, .. }) => {
            if version < METADATA_VERSION_DIRECTORIES {
                state.directories.fill(Uuid::ZERO);
            }
            if version < METADATA_VERSION_ELR {
                let (adding, removing) = (state.adding().to_vec(), state.removing().to_vec());
                state.set_exceptional(Exceptional { adding, removing, ..Exceptional::default() });
            }
        }
        _ => {}
    }
    record
}

/// The record as the value of one of Kafka's, for a snapshot at metadata version `version`; `None` for
/// controllers, which re-register, and for changes, which no snapshot has.
pub(in crate::takeover) fn value(
    record: &Record,
    version: i16,
) -> Result<Option<Bytes>, EncodeError> {
    let value = match record {
        Record::FeatureLevel { name, level } => {
            framed(&FeatureLevelRecord { name: name.to_string(), feature_level: *level }, 0)
        }
        Record::RegisterBroker(broker) => {
            let steps = [METADATA_VERSION_MIGRATING, METADATA_VERSION_DIRECTORIES];
            let steps = steps.into_iter().chain([METADATA_VERSION_CORDONED]);
            framed(&registration(broker), 1 + passed(steps, version))
        }
        Record::Topic { name, id } => {
            framed(&TopicRecord { name: name.to_string(), topic_id: *id }, 0)
        }
        Record::Partition(p) => {
            let steps = [METADATA_VERSION_DIRECTORIES, METADATA_VERSION_ELR];
            framed(&partition(p), passed(steps, version))
        }
        Record::Config { resource, key, value } => {
            let config = ConfigRecord {
                resource_type: resource.kind.code(),
                resource_name: resource.name.to_string(),
                name: key.clone(),
                value: value.clone(),
            };
            framed(&config, 0)
        }
        Record::ProducerIds { broker, epoch, next } => {
            let ids = ProducerIdsRecord {
                broker_id: broker.0,
                broker_epoch: *epoch,
                next_producer_id: *next,
            };
            framed(&ids, 0)
        }
        other => return security(other),
    };
    value.map(Some)
}

fn security(record: &Record) -> Result<Option<Bytes>, EncodeError> {
    let value = match record {
        Record::ClientQuota { entity, key, limit: Some(limit) } => {
            let part = |(kind, name): (&crate::metadata::quotas::EntityKind, &Option<_>)| {
                let entity_name = name.as_ref().map(ToString::to_string);
                RecordedEntity { entity_type: kind.name().to_owned(), entity_name }
            };
            let entity = entity.iter().map(part).collect();
            let quota =
                ClientQuotaRecord { entity, key: key.clone(), value: limit.0, remove: false };
            framed(&quota, 0)
        }
        Record::ScramCredential { user, mechanism, credential } => {
            let record = UserScramCredentialRecord {
                name: user.to_string(),
                mechanism: mechanism.code(),
                salt: Bytes::copy_from_slice(&credential.salt),
                stored_key: Bytes::copy_from_slice(&credential.stored_key),
                server_key: Bytes::copy_from_slice(&credential.server_key),
                iterations: i32::try_from(credential.iterations)
                    .map_err(|_| EncodeError::TooLong)?,
            };
            framed(&record, 0)
        }
        Record::Acl { id, acl } => {
            let record = AccessControlEntryRecord {
                id: *id,
                resource_type: acl.resource.kind.code(),
                resource_name: acl.resource.name.to_string(),
                pattern_type: acl.resource.pattern.code(),
                principal: acl.principal.to_string(),
                host: acl.host.to_string(),
                operation: acl.operation.code(),
                permission_type: acl.permission.code(),
            };
            framed(&record, 0)
        }
        Record::DelegationToken(token) => {
            let record = DelegationTokenRecord {
                owner: token.owner.to_string(),
                requester: token.requester.to_string(),
                renewers: token.renewers.iter().map(Principal::to_string).collect(),
                issue_timestamp: token.issued_ms,
                max_timestamp: token.max_ms,
                expiration_timestamp: token.expires_ms,
                token_id: token.id.to_string(),
            };
            framed(&record, 0)
        }
        _ => return Ok(None),
    };
    value.map(Some)
}

/// How many of `steps` the metadata version has reached.
fn passed(steps: impl IntoIterator<Item = i16>, version: i16) -> i16 {
    steps.into_iter().filter(|step| version >= *step).map(|_| 1).sum()
}

fn numbers(ids: &[NodeId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}

fn registration(b: &RegisterBroker) -> RegisterBrokerRecord {
    let endpoint = |e: &Endpoint| RecordedEndpoint {
        name: e.name.to_string(),
        host: e.host.to_string(),
        port: e.port,
        security_protocol: e.security_protocol,
    };
    let feature = |(name, range): &(_, VersionRange)| RecordedFeature {
        name: ToString::to_string(name),
        min_supported_version: range.min,
        max_supported_version: range.max,
    };
    RegisterBrokerRecord {
        broker_id: b.id.0,
        is_migrating_zk_broker: false,
        incarnation_id: b.incarnation,
        broker_epoch: b.epoch.unwrap_or(-1),
        end_points: b.endpoints.iter().map(endpoint).collect(),
        features: b.features.iter().map(feature).collect(),
        rack: b.rack.as_ref().map(ToString::to_string),
        fenced: b.fenced,
        in_controlled_shutdown: b.in_controlled_shutdown,
        log_dirs: b.log_dirs.clone(),
        cordoned_log_dirs: b.cordoned_dirs.clone(),
    }
}

fn partition(p: &Partition) -> PartitionRecord {
    let some = |ids: &[NodeId]| (!ids.is_empty()).then(|| numbers(ids));
    PartitionRecord {
        partition_id: p.partition,
        topic_id: p.topic_id,
        replicas: numbers(&p.state.replicas),
        isr: numbers(&p.state.isr),
        removing_replicas: numbers(p.state.removing()),
        adding_replicas: numbers(p.state.adding()),
        leader: p.state.leader.map_or(-1, |id| id.0),
        leader_recovery_state: p.state.recovery.code(),
        leader_epoch: p.state.leader_epoch,
        partition_epoch: p.state.partition_epoch,
        directories: p.state.directories.to_vec(),
        eligible_leader_replicas: some(p.state.elr()),
        last_known_elr: some(p.state.last_known_elr()),
    }
}
