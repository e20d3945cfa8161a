//! One record of Apache Kafka's metadata log as a record of ours. What its records mean is read from the
//! `replay` methods of Kafka's `metadata/…/image/*Delta.java` and `PartitionRegistration.merge`.

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    base::{NodeId, Principal, Uuid},
    metadata::{
        ConfigResource, Endpoint, Image, PartitionRegistration, Record, VersionRange,
        acls::{Acl, Operation, PatternKind, Permission, ResourceKind, ResourcePattern},
        configs::ResourceType,
        credentials::{DelegationToken, ScramCredential, ScramMechanism},
        quotas::{EntityKind, Limit},
        record::{BrokerRegistrationChange, Partition, PartitionChange, RegisterBroker},
        topics::{Exceptional, LeaderRecoveryState},
    },
    wire::{
        DecodeError,
        metadata_log::{
            AccessControlEntryRecord, BrokerRegistrationChangeRecord, ClearElrRecord,
            ClientQuotaRecord, ConfigRecord, DelegationTokenRecord, FeatureLevelRecord,
            FenceBrokerRecord, Framed, MetadataRecord as _, PartitionChangeRecord, PartitionRecord,
            ProducerIdsRecord, RecordedEndpoint, RecordedFeature, RegisterBrokerRecord,
            RemoveAccessControlEntryRecord, RemoveDelegationTokenRecord, RemoveTopicRecord,
            RemoveUserScramCredentialRecord, TopicRecord, UnfenceBrokerRecord,
            UnregisterBrokerRecord, UserScramCredentialRecord, ZkMigrationStateRecord,
        },
    },
};

/// Kinds without fields that matter here.
const NO_OP: u32 = 20;
const BEGIN_TRANSACTION: u32 = 23;
const END_TRANSACTION: u32 = 24;
const ABORT_TRANSACTION: u32 = 25;
/// Controllers re-register with whoever leads.
const REGISTER_CONTROLLER: u32 = 27;
const UNREGISTER_CONTROLLER: u32 = 29;

/// No leader, and no change of the leader.
const NO_LEADER: i32 = -1;
const SAME_LEADER: i32 = -2;

/// What a record of Kafka's does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    /// It changes the metadata.
    Apply(Record),
    /// What follows counts only once it ends.
    Begin,
    /// What came since the beginning counts.
    End,
    /// What came since the beginning never was.
    Abort,
    /// A migration from ZooKeeper is so far.
    ZkMigration(i8),
    /// Nothing that matters here.
    Nothing,
}

/// Why a record cannot be taken.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UnknownRecord {
    /// Its kind is not known.
    #[error("a record of type {0}, which only a newer Apache Kafka writes")]
    Kind(u32),
    /// It does not have the fields of its kind.
    #[error("a record of type {kind}, version {version}: {cause}")]
    Fields {
        /// Kafka's number of its kind.
        kind: u32,
        /// Its version.
        version: i16,
        /// What is wrong.
        cause: DecodeError,
    },
    /// There is no frame.
    #[error("a record with an invalid frame: {0}")]
    Frame(#[from] DecodeError),
    /// A field has a value that is not known.
    #[error("a record with unknown {field} {value}")]
    Value {
        /// The field.
        field: &'static str,
        /// Its value.
        value: String,
    },
}

fn value<T>(
    field: &'static str,
    value: impl ToString,
    found: Option<T>,
) -> Result<T, UnknownRecord> {
    found.ok_or_else(|| UnknownRecord::Value { field, value: value.to_string() })
}

/// What the record `bytes` does to `image`.
pub(super) fn step(bytes: &Bytes, image: &Image) -> Result<Step, UnknownRecord> {
    let framed = Framed::open(bytes)?;
    fields(&framed, image)
}

/// One record without those before it: Kafka's number of its kind, its version, and what it says. `None`: it
/// changes nothing that another system needs.
///
/// # Errors
/// It is none of Kafka's, or of a newer one.
pub(crate) fn alone(bytes: &Bytes) -> Result<(u32, i16, Option<Record>), UnknownRecord> {
    let framed = Framed::open(bytes)?;
    let record = match fields(&framed, &Image::default())? {
        Step::Apply(record) => Some(record),
        _ => None,
    };
    Ok((framed.kind, framed.version, record))
}

fn fields(f: &Framed<'_>, image: &Image) -> Result<Step, UnknownRecord> {
    let wrong = |cause| UnknownRecord::Fields { kind: f.kind, version: f.version, cause };
    /// The record of this type.
    macro_rules! read {
        ($t:ty) => {
            f.read::<$t>().map_err(wrong)?
        };
    }
    Ok(Step::Apply(match f.kind {
        RegisterBrokerRecord::KIND => {
            Record::RegisterBroker(register_broker(read!(RegisterBrokerRecord)))
        }
        UnregisterBrokerRecord::KIND => {
            let r = read!(UnregisterBrokerRecord);
            Record::UnregisterBroker { broker: NodeId(r.broker_id), epoch: r.broker_epoch }
        }
        TopicRecord::KIND => {
            let r = read!(TopicRecord);
            Record::Topic { name: r.name.into(), id: r.topic_id }
        }
        PartitionRecord::KIND => Record::Partition(partition(read!(PartitionRecord))?),
        ConfigRecord::KIND => {
            let r = read!(ConfigRecord);
            let kind = ResourceType::from_code(r.resource_type.into());
            let kind = value("resource type", r.resource_type, kind)?;
            let resource = ConfigResource { kind, name: r.resource_name.into() };
            Record::Config { resource, key: r.name, value: r.value }
        }
        PartitionChangeRecord::KIND => {
            Record::PartitionChange(partition_change(read!(PartitionChangeRecord))?)
        }
        FenceBrokerRecord::KIND => {
            let r = read!(FenceBrokerRecord);
            fence(r.id, r.epoch, true)
        }
        UnfenceBrokerRecord::KIND => {
            let r = read!(UnfenceBrokerRecord);
            fence(r.id, r.epoch, false)
        }
        RemoveTopicRecord::KIND => Record::RemoveTopic { id: read!(RemoveTopicRecord).topic_id },
        FeatureLevelRecord::KIND => {
            let r = read!(FeatureLevelRecord);
            Record::FeatureLevel { name: r.name.into(), level: r.feature_level }
        }
        ProducerIdsRecord::KIND => {
            let r = read!(ProducerIdsRecord);
            let broker = NodeId(r.broker_id);
            Record::ProducerIds { broker, epoch: r.broker_epoch, next: r.next_producer_id }
        }
        BrokerRegistrationChangeRecord::KIND => {
            let r = read!(BrokerRegistrationChangeRecord);
            // 1 sets a flag, -1 takes it away, 0 leaves it.
            let flag = |code: i8| (code != 0).then_some(code > 0);
            let dirs = sorted(r.log_dirs);
            Record::BrokerRegistrationChange(BrokerRegistrationChange {
                fenced: flag(r.fenced),
                in_controlled_shutdown: flag(r.in_controlled_shutdown),
                log_dirs: (!dirs.is_empty()).then_some(dirs),
                cordoned_dirs: r.cordoned_log_dirs.map(sorted),
                ..BrokerRegistrationChange::of(NodeId(r.broker_id), r.broker_epoch)
            })
        }
        ClearElrRecord::KIND => {
            let name = read!(ClearElrRecord).topic_name;
            let topic = image.topics().id_of(&name);
            if topic.is_none() && !name.is_empty() {
                // It stands before the topic that is made in the same batch, and has none yet.
                return Ok(Step::Nothing);
            }
            Record::ClearElr { topic }
        }
        NO_OP | REGISTER_CONTROLLER | UNREGISTER_CONTROLLER => return Ok(Step::Nothing),
        BEGIN_TRANSACTION => return Ok(Step::Begin),
        END_TRANSACTION => return Ok(Step::End),
        ABORT_TRANSACTION => return Ok(Step::Abort),
        ZkMigrationStateRecord::KIND => {
            return Ok(Step::ZkMigration(read!(ZkMigrationStateRecord).zk_migration_state));
        }
        _ => return security(f),
    }))
}

/// Who comes in, as whom, and what they may do.
fn security(f: &Framed<'_>) -> Result<Step, UnknownRecord> {
    let wrong = |cause| UnknownRecord::Fields { kind: f.kind, version: f.version, cause };
    let mechanism = |code: i8| value("mechanism", code, ScramMechanism::from_code(code.into()));
    Ok(Step::Apply(match f.kind {
        DelegationTokenRecord::KIND => {
            let r = f.read::<DelegationTokenRecord>().map_err(wrong)?;
            let renewers =
                r.renewers.iter().map(|name| principal(name)).collect::<Result<_, _>>()?;
            Record::DelegationToken(Arc::new(DelegationToken {
                id: r.token_id.into(),
                owner: principal(&r.owner)?,
                requester: principal(&r.requester)?,
                renewers,
                issued_ms: r.issue_timestamp,
                max_ms: r.max_timestamp,
                expires_ms: r.expiration_timestamp,
            }))
        }
        RemoveDelegationTokenRecord::KIND => {
            let r = f.read::<RemoveDelegationTokenRecord>().map_err(wrong)?;
            Record::RemoveDelegationToken { id: r.token_id.into() }
        }
        UserScramCredentialRecord::KIND => {
            let r = f.read::<UserScramCredentialRecord>().map_err(wrong)?;
            let credential = ScramCredential {
                salt: r.salt.to_vec(),
                stored_key: r.stored_key.to_vec(),
                server_key: r.server_key.to_vec(),
                iterations: value("iterations", r.iterations, r.iterations.try_into().ok())?,
            };
            Record::ScramCredential {
                user: r.name.into(),
                mechanism: mechanism(r.mechanism)?,
                credential: Arc::new(credential),
            }
        }
        RemoveUserScramCredentialRecord::KIND => {
            let r = f.read::<RemoveUserScramCredentialRecord>().map_err(wrong)?;
            let mechanism = mechanism(r.mechanism)?;
            Record::RemoveScramCredential { user: r.name.into(), mechanism }
        }
        ClientQuotaRecord::KIND => {
            let r = f.read::<ClientQuotaRecord>().map_err(wrong)?;
            let part = |e: crate::wire::metadata_log::RecordedEntity| {
                let kind = EntityKind::from_name(&e.entity_type);
                Ok((value("entity type", e.entity_type, kind)?, e.entity_name.map(Into::into)))
            };
            let entity = r.entity.into_iter().map(part).collect::<Result<_, UnknownRecord>>()?;
            let limit = (!r.remove).then_some(Limit(r.value));
            Record::ClientQuota { entity, key: r.key, limit }
        }
        AccessControlEntryRecord::KIND => {
            let r = f.read::<AccessControlEntryRecord>().map_err(wrong)?;
            Record::Acl { id: r.id, acl: Arc::new(acl(&r)?) }
        }
        RemoveAccessControlEntryRecord::KIND => {
            let r = f.read::<RemoveAccessControlEntryRecord>().map_err(wrong)?;
            Record::RemoveAcl { id: r.id }
        }
        other => return Err(UnknownRecord::Kind(other)),
    }))
}

fn principal(text: &str) -> Result<Principal, UnknownRecord> {
    value("principal", text, text.parse().ok())
}

fn acl(r: &AccessControlEntryRecord) -> Result<Acl, UnknownRecord> {
    let kind = ResourceKind::from_code(r.resource_type.into());
    let pattern = PatternKind::from_code(r.pattern_type.into());
    let permission = Permission::from_code(r.permission_type.into());
    Ok(Acl {
        resource: ResourcePattern {
            kind: value("resource type", r.resource_type, kind)?,
            pattern: value("pattern type", r.pattern_type, pattern)?,
            name: r.resource_name.as_str().into(),
        },
        principal: principal(&r.principal)?,
        host: r.host.as_str().into(),
        operation: value("operation", r.operation, Operation::from_code(r.operation.into()))?,
        permission: value("permission", r.permission_type, permission)?,
    })
}

fn sorted(mut ids: Vec<Uuid>) -> Vec<Uuid> {
    ids.sort_unstable();
    ids
}

fn nodes(ids: Vec<i32>) -> Vec<NodeId> {
    ids.into_iter().map(NodeId).collect()
}

fn endpoint(e: RecordedEndpoint) -> Endpoint {
    Endpoint {
        name: e.name.into(),
        host: e.host.into(),
        port: e.port,
        security_protocol: e.security_protocol,
    }
}

fn register_broker(r: RegisterBrokerRecord) -> RegisterBroker {
    let range = |f: RecordedFeature| {
        let range = VersionRange { min: f.min_supported_version, max: f.max_supported_version };
        (f.name.into(), range)
    };
    RegisterBroker {
        id: NodeId(r.broker_id),
        incarnation: r.incarnation_id,
        epoch: Some(r.broker_epoch),
        endpoints: r.end_points.into_iter().map(endpoint).collect(),
        features: r.features.into_iter().map(range).collect(),
        rack: r.rack.map(Into::into),
        log_dirs: sorted(r.log_dirs),
        fenced: r.fenced,
        in_controlled_shutdown: r.in_controlled_shutdown,
        cordoned_dirs: r.cordoned_log_dirs.map(sorted),
    }
}

fn recovery(code: i8) -> Result<LeaderRecoveryState, UnknownRecord> {
    value("leader recovery state", code, LeaderRecoveryState::from_code(code.into()))
}

fn partition(r: PartitionRecord) -> Result<Partition, UnknownRecord> {
    // Before metadata.version 17 nobody says where a replica lies.
    let directories = match r.directories {
        none if none.is_empty() => vec![Uuid::ZERO; r.replicas.len()],
        named => named,
    };
    let mut state = PartitionRegistration {
        replicas: nodes(r.replicas).into(),
        directories: directories.into(),
        isr: nodes(r.isr).into(),
        leader: (r.leader != NO_LEADER).then_some(NodeId(r.leader)),
        leader_epoch: r.leader_epoch,
        partition_epoch: r.partition_epoch,
        recovery: recovery(r.leader_recovery_state)?,
        exceptional: None,
    };
    state.set_exceptional(Exceptional {
        adding: nodes(r.adding_replicas),
        removing: nodes(r.removing_replicas),
        elr: nodes(r.eligible_leader_replicas.unwrap_or_default()),
        last_known_elr: nodes(r.last_known_elr.unwrap_or_default()),
        unclean_epoch: None,
    });
    Ok(Partition { topic_id: r.topic_id, partition: r.partition_id, state })
}

fn partition_change(r: PartitionChangeRecord) -> Result<PartitionChange, UnknownRecord> {
    let unnamed = r.replicas.as_ref().map(|ids| vec![Uuid::ZERO; ids.len()]);
    Ok(PartitionChange {
        topic_id: r.topic_id,
        partition: r.partition_id,
        replicas: r.replicas.map(nodes),
        directories: r.directories.or(unnamed),
        isr: r.isr.map(nodes),
        adding: r.adding_replicas.map(nodes),
        removing: r.removing_replicas.map(nodes),
        leader: match r.leader {
            SAME_LEADER => None,
            NO_LEADER => Some(None),
            id => Some(Some(NodeId(id))),
        },
        recovery: (r.leader_recovery_state >= 0)
            .then(|| recovery(r.leader_recovery_state))
            .transpose()?,
        elr: r.eligible_leader_replicas.map(nodes),
        last_known_elr: r.last_known_elr.map(nodes),
    })
}

fn fence(id: i32, epoch: i64, fenced: bool) -> Record {
    Record::BrokerRegistrationChange(BrokerRegistrationChange {
        fenced: Some(fenced),
        ..BrokerRegistrationChange::of(NodeId(id), epoch)
    })
}
