//! The records of the metadata log as JSON, under the names that Kafka's have (`MetadataJsonConverters`).
//! What the node itself writes, and what Apache Kafka wrote before a takeover.

use std::fmt::Display;

use bytes::Bytes;

use crate::{
    base::{NodeId, Uuid},
    config::{keys::Key, load::key_of},
    metadata::{
        Record, ResourceType,
        backup::BackupRecord,
        brokers::{Endpoint, VersionRange},
        management::ManagementRecord,
        record::decode_batch,
        tiers::TierRecord,
    },
    takeover::kafka::decode,
    tools::schema::quoted,
};

/// What Kafka puts before each record; our own begin with another byte.
const KAFKAS_FRAME: u8 = 1;
/// Kinds of Kafka's of which only the name is shown, by their numbers.
const WITHOUT_STATE: [(u32, &str); 7] = [
    (20, "NO_OP"),
    (21, "ZK_MIGRATION_STATE"),
    (23, "BEGIN_TRANSACTION"),
    (24, "END_TRANSACTION"),
    (25, "ABORT_TRANSACTION"),
    (27, "REGISTER_CONTROLLER"),
    (29, "UNREGISTER_CONTROLLER"),
];

/// The records in the value of one log record, each as JSON.
///
/// # Errors
/// Why they cannot be read.
pub(super) fn json(value: &[u8]) -> Result<Vec<String>, String> {
    if value.first() == Some(&KAFKAS_FRAME) {
        return kafkas(value).map(|one| vec![one]);
    }
    let records = decode_batch(value.to_vec()).map_err(|e| e.to_string())?;
    Ok(records.iter().map(|record| one(record, 0)).collect())
}

/// A record that Apache Kafka wrote, or that was written for it.
fn kafkas(value: &[u8]) -> Result<String, String> {
    let (kind, version, record) =
        decode::alone(&Bytes::copy_from_slice(value)).map_err(|e| e.to_string())?;
    Ok(match record {
        Some(record) => one(&record, version),
        None => {
            let name = WITHOUT_STATE.iter().find(|(number, _)| *number == kind);
            let name = name.map_or_else(|| kind.to_string(), |(_, name)| format!("{name}_RECORD"));
            Object::new().text("type", &name).raw("version", version).done()
        }
    })
}

/// An object whose fields come one after the other.
struct Object(String);

impl Object {
    fn new() -> Self {
        Self(String::from("{"))
    }

    fn raw(mut self, name: &str, value: impl Display) -> Self {
        let comma = if self.0.len() == 1 { "" } else { "," };
        self.0 += &format!("{comma}\"{name}\":{value}");
        self
    }

    fn text(self, name: &str, value: &str) -> Self {
        self.raw(name, quoted(value))
    }

    fn uuid(self, name: &str, value: Uuid) -> Self {
        self.raw(name, format_args!("\"{value}\""))
    }

    /// A field that is left out where nothing changes.
    fn maybe(self, name: &str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.raw(name, value),
            None => self,
        }
    }

    fn done(self) -> String {
        self.0 + "}"
    }
}

fn list<T>(items: &[T], each: impl Fn(&T) -> String) -> String {
    format!("[{}]", items.iter().map(each).collect::<Vec<_>>().join(","))
}

fn nodes(ids: &[NodeId]) -> String {
    list(ids, |id| id.0.to_string())
}

fn uuids(ids: &[Uuid]) -> String {
    list(ids, |id| format!("\"{id}\""))
}

fn endpoints(all: &[Endpoint]) -> String {
    list(all, |e| {
        let object = Object::new().text("name", &e.name).text("host", &e.host);
        object.raw("port", e.port).raw("securityProtocol", e.security_protocol).done()
    })
}

fn features(all: &[(std::sync::Arc<str>, VersionRange)]) -> String {
    list(all, |(name, range)| {
        let object = Object::new().text("name", name).raw("minSupportedVersion", range.min);
        object.raw("maxSupportedVersion", range.max).done()
    })
}

fn management(record: &ManagementRecord) -> (&'static str, Object) {
    let o = Object::new();
    match record {
        ManagementRecord::BalanceRun(throttle) => ("BALANCE_RUN", o.maybe("throttle", *throttle)),
        ManagementRecord::Move((topic, partition), state) => {
            let o = o.uuid("topicId", *topic).raw("partitionId", partition);
            let o = o.maybe("goal", state.map(|m| quoted(m.goal.name())));
            ("REPLICA_MOVE", o.maybe("throttle", state.map(|m| m.throttle)))
        }
        ManagementRecord::Decommission(node, state) => {
            let o = o.raw("nodeId", node.0);
            ("DECOMMISSION", o.maybe("done", state.as_ref().map(|d| d.is_done)))
        }
        ManagementRecord::DeletedTopic(topic) => {
            let o = o.text("name", &topic.name).uuid("topicId", topic.id);
            ("DELETED_TOPIC", o.raw("expirationTimestamp", topic.expires_ms))
        }
        ManagementRecord::DeletedPartition(p) => {
            let o = o.uuid("topicId", p.topic_id).raw("partitionId", p.partition);
            ("DELETED_PARTITION", o.raw("replicas", nodes(&p.state.replicas)))
        }
        ManagementRecord::ForgetDeletedTopic(id) => {
            ("FORGET_DELETED_TOPIC", o.uuid("topicId", *id))
        }
        ManagementRecord::KeptMarker(m) => {
            let o = o.uuid("topicId", m.topic_id).raw("producerId", m.producer_id);
            ("KEPT_MARKER", o.raw("producerEpoch", m.producer_epoch).raw("commit", m.commit))
        }
        ManagementRecord::FormerName(n) => {
            ("FORMER_TOPIC_NAME", o.text("name", &n.name).uuid("topicId", n.topic_id))
        }
    }
}

fn one(record: &Record, version: i16) -> String {
    let o = Object::new();
    let (kind, data) = match record {
        Record::NoOp => ("NO_OP", o),
        Record::Receipt(receipt) => ("RECEIPT", o.uuid("requestId", receipt.request_id)),
        Record::FeatureLevel { name, level } => {
            ("FEATURE_LEVEL", o.text("name", name).raw("featureLevel", level))
        }
        Record::RegisterBroker(b) => {
            let o = o.raw("brokerId", b.id.0).uuid("incarnationId", b.incarnation);
            let o = o.maybe("brokerEpoch", b.epoch).raw("endPoints", endpoints(&b.endpoints));
            let o = o.raw("features", features(&b.features));
            let rack = b.rack.as_deref().map_or_else(|| "null".to_owned(), quoted);
            let o = o.raw("rack", rack).raw("fenced", b.fenced);
            let o = o.raw("inControlledShutdown", b.in_controlled_shutdown);
            let o = o.raw("logDirs", uuids(&b.log_dirs));
            let cordoned = b.cordoned_dirs.as_deref().map(uuids);
            ("REGISTER_BROKER", o.maybe("cordonedLogDirs", cordoned))
        }
        Record::BrokerRegistrationChange(c) => {
            let o = o.raw("brokerId", c.id.0).raw("brokerEpoch", c.epoch);
            // Kafka's numbers: 1 sets it, -1 takes it away.
            let sign = |flag: Option<bool>| flag.map(|set| if set { 1 } else { -1 });
            let o = o.maybe("fenced", sign(c.fenced));
            let o = o.maybe("inControlledShutdown", sign(c.in_controlled_shutdown));
            let o = o.maybe("logDirs", c.log_dirs.as_deref().map(uuids));
            let cordoned = c.cordoned_dirs.as_deref().map(uuids);
            ("BROKER_REGISTRATION_CHANGE", o.maybe("cordonedLogDirs", cordoned))
        }
        Record::UnregisterBroker { broker, epoch } => {
            ("UNREGISTER_BROKER", o.raw("brokerId", broker.0).raw("brokerEpoch", epoch))
        }
        Record::RegisterController(c) => {
            let o = o.raw("controllerId", c.id.0).uuid("incarnationId", c.incarnation);
            let o = o.raw("endPoints", endpoints(&c.endpoints));
            ("REGISTER_CONTROLLER", o.raw("features", features(&c.features)))
        }
        Record::UnregisterController { id } => {
            ("UNREGISTER_CONTROLLER", o.raw("controllerId", id.0))
        }
        Record::Topic { name, id } => ("TOPIC", o.text("name", name).uuid("topicId", *id)),
        Record::Partition(p) => {
            let s = &p.state;
            let o = o.raw("partitionId", p.partition).uuid("topicId", p.topic_id);
            let o = o.raw("replicas", nodes(&s.replicas)).raw("isr", nodes(&s.isr));
            let o = o.raw("removingReplicas", nodes(s.removing()));
            let o = o.raw("addingReplicas", nodes(s.adding()));
            let o = o.raw("leader", s.leader.map_or(-1, |n| n.0));
            let recovery = Some(s.recovery.code()).filter(|code| *code != 0);
            let o = o.maybe("leaderRecoveryState", recovery);
            let o = o.raw("leaderEpoch", s.leader_epoch).raw("partitionEpoch", s.partition_epoch);
            let o = o.raw("directories", uuids(&s.directories));
            let some = |ids: &[NodeId]| (!ids.is_empty()).then(|| nodes(ids));
            let o = o.maybe("eligibleLeaderReplicas", some(s.elr()));
            ("PARTITION", o.maybe("lastKnownElr", some(s.last_known_elr())))
        }
        Record::PartitionChange(c) => {
            let nodes = |ids: &Option<Vec<NodeId>>| ids.as_deref().map(nodes);
            let o = o.raw("partitionId", c.partition).uuid("topicId", c.topic_id);
            let o = o.maybe("isr", nodes(&c.isr));
            let o = o.maybe("leader", c.leader.map(|leader| leader.map_or(-1, |n| n.0)));
            let o = o.maybe("replicas", nodes(&c.replicas));
            let o = o.maybe("removingReplicas", nodes(&c.removing));
            let o = o.maybe("addingReplicas", nodes(&c.adding));
            let o = o.maybe("leaderRecoveryState", c.recovery.map(|r| r.code()));
            let o = o.maybe("directories", c.directories.as_deref().map(uuids));
            let o = o.maybe("eligibleLeaderReplicas", nodes(&c.elr));
            ("PARTITION_CHANGE", o.maybe("lastKnownElr", nodes(&c.last_known_elr)))
        }
        Record::RemoveTopic { id } => ("REMOVE_TOPIC", o.uuid("topicId", *id)),
        Record::Config { resource, key, value } => {
            let o = o.raw("resourceType", resource.kind.code());
            let o = o.text("resourceName", &resource.name).text("name", key);
            // As in DescribeConfigs, an unknown broker key may hold a secret.
            let is_secret =
                resource.kind == ResourceType::Broker && key_of(key).is_none_or(Key::is_sensitive);
            let value = value.as_deref().map(|value| if is_secret { "[hidden]" } else { value });
            let value = value.map_or_else(|| "null".to_owned(), quoted);
            ("CONFIG", o.raw("value", value))
        }
        Record::ClearElr { topic } => {
            let topic = topic.map(|id| format!("\"{id}\""));
            ("CLEAR_ELR", o.maybe("topicId", topic))
        }
        Record::ProducerIds { broker, epoch, next } => {
            let o = o.raw("brokerId", broker.0).raw("brokerEpoch", epoch);
            ("PRODUCER_IDS", o.raw("nextProducerId", next))
        }
        Record::ClientQuota { entity, key, limit } => {
            let parts: Vec<_> = entity.iter().collect();
            let entity = list(&parts, |(kind, name)| {
                let name = name.as_deref().map_or_else(|| "null".to_owned(), quoted);
                Object::new().text("entityType", kind.name()).raw("entityName", name).done()
            });
            let value = limit.map_or(0.0, |limit| limit.0);
            let o = o.raw("entity", entity).text("key", key).raw("value", value);
            ("CLIENT_QUOTA", o.raw("remove", limit.is_none()))
        }
        // Of credentials only what logs may show.
        Record::ScramCredential { user, mechanism, credential } => {
            let o = o.text("name", user).raw("mechanism", mechanism.code());
            ("USER_SCRAM_CREDENTIAL", o.raw("iterations", credential.iterations))
        }
        Record::RemoveScramCredential { user, mechanism } => {
            let o = o.text("name", user).raw("mechanism", mechanism.code());
            ("REMOVE_USER_SCRAM_CREDENTIAL", o)
        }
        Record::Acl { id, acl } => {
            let o = o.uuid("id", *id).raw("resourceType", acl.resource.kind.code());
            let o = o.text("resourceName", &acl.resource.name);
            let o = o.raw("patternType", acl.resource.pattern.code());
            let o = o.text("principal", &acl.principal.to_string()).text("host", &acl.host);
            let o = o.raw("operation", acl.operation.code());
            ("ACCESS_CONTROL_ENTRY", o.raw("permissionType", acl.permission.code()))
        }
        Record::RemoveAcl { id } => ("REMOVE_ACCESS_CONTROL_ENTRY", o.uuid("id", *id)),
        Record::DelegationToken(t) => {
            let o = o.text("owner", &t.owner.to_string());
            let o = o.text("requester", &t.requester.to_string());
            let o = o.raw("renewers", list(&t.renewers, |r| quoted(&r.to_string())));
            let o = o.raw("issueTimestamp", t.issued_ms).raw("maxTimestamp", t.max_ms);
            let o = o.raw("expirationTimestamp", t.expires_ms);
            ("DELEGATION_TOKEN", o.text("tokenId", &t.id))
        }
        Record::RemoveDelegationToken { id } => ("REMOVE_DELEGATION_TOKEN", o.text("tokenId", id)),
        Record::Tier(TierRecord::Owner(_)) => ("TIER_OWNER", Object::new()),
        Record::Tier(TierRecord::Head((topic, partition), head)) => {
            let o = Object::new().uuid("topicId", *topic).raw("partitionId", partition.to_string());
            let o = o.maybe("sequence", head.as_ref().map(|head| head.sequence));
            let o = o.maybe("logStartOffset", head.as_ref().map(|head| head.start));
            ("TIER_HEAD", o.maybe("endOffset", head.as_ref().map(|head| head.end())))
        }
        Record::Tier(TierRecord::Backup(BackupRecord::State(state))) => {
            ("BACKUP_STATE", Object::new().text("stage", state.stage().as_str_name()))
        }
        Record::Tier(TierRecord::Backup(BackupRecord::Restore(restore))) => {
            let o = Object::new().text("stage", restore.stage().as_str_name());
            ("RESTORE", o.maybe("point", restore.source.map(|source| source.number)))
        }
        Record::Tier(TierRecord::Backup(BackupRecord::Load((topic, partition), load))) => {
            let o = Object::new().uuid("topicId", *topic).raw("partitionId", partition.to_string());
            ("PARTITION_LOAD", o.maybe("endOffset", load.as_ref().map(|load| load.end)))
        }
        Record::Management(record) => management(record),
    };
    let data = data.done();
    let kind = format!("{kind}_RECORD");
    Object::new().text("type", &kind).raw("version", version).raw("data", data).done()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::record::encode_batch;

    #[test]
    fn records_have_kafkas_names() {
        let id = Uuid([1; 16]);
        let records = [
            Record::Topic { name: "t".into(), id },
            Record::FeatureLevel { name: "group.version".into(), level: 1 },
        ];
        let want = [
            r#"{"type":"TOPIC_RECORD","version":0,"data":{"name":"t","topicId":"AQEBAQEBAQEBAQEBAQEBAQ"}}"#,
            r#"{"type":"FEATURE_LEVEL_RECORD","version":0,"data":{"name":"group.version","featureLevel":1}}"#,
        ];
        assert_eq!(json(&encode_batch(&records)).unwrap(), want);
        // As Kafka frames it.
        let framed = [1, 12, 0, 2, b'f', 0, 1, 0];
        assert!(json(&framed).unwrap()[0].ends_with(r#""data":{"name":"f","featureLevel":1}}"#));
        assert!(json(&framed[..5]).is_err());
        assert!(json(&[1, 99, 0]).unwrap_err().contains("type 99"));
        assert_eq!(json(&[1, 20, 0, 0]).unwrap(), [r#"{"type":"NO_OP_RECORD","version":0}"#]);
    }
}
