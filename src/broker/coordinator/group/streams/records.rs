//! The records of streams groups in `__consumer_offsets` (KIP-1071; `StreamsGroup*{Key,Value}.json` of
//! Kafka 4.4): keys of types 17 and 19 to 23, values of version 0, byte for byte Kafka's. Synchronous.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;

use super::topology::{Copartition, InternalTopic, Subtopology, Topology};
use crate::{
    base::PartitionId,
    coordinator::{
        group::{
            calls::Client,
            consumer::records::{TargetEpoch, value_writer},
        },
        runtime::codec::{Reader, RecordError, Writer},
    },
};

/// Tasks: partitions by the id of their subtopology. No subtopology stands without a partition.
pub type Tasks = BTreeMap<Arc<str>, BTreeSet<PartitionId>>;

/// Tasks, each with the epoch in which its member got it: what commits of that member are checked
/// against.
pub type TaskEpochs = BTreeMap<Arc<str>, BTreeMap<PartitionId, i32>>;

/// Tasks by what they are for.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TaskSets<A = Tasks> {
    /// They process.
    pub active: A,
    /// They follow the changelog, to take over quickly.
    pub standby: Tasks,
    /// They follow the changelog, to become active.
    pub warmup: Tasks,
}

/// What a member has.
pub type OwnedTasks = TaskSets<TaskEpochs>;

/// Names and values in their order.
pub type Pairs = Vec<(Arc<str>, Arc<str>)>;

/// One change of a streams group's durable state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsRecord {
    /// The group.
    pub group: Arc<str>,
    /// What changes.
    pub change: StreamsChange,
}

/// What changes; no value means that it is gone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamsChange {
    /// The group's epoch (type 17).
    Epoch(Option<StreamsEpoch>),
    /// What a member says about itself (type 19).
    Member(Arc<str>, Option<StreamsMemberValue>),
    /// The epoch of the target assignment (type 20).
    TargetEpoch(Option<TargetEpoch>),
    /// What a member shall have (type 21).
    Target(Arc<str>, Option<Arc<TaskSets>>),
    /// What a member has (type 22).
    Current(Arc<str>, Option<StreamsCurrentValue>),
    /// The application's topology (type 23).
    Topology(Option<Arc<Topology>>),
}

/// `StreamsGroupMetadataValue`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsEpoch {
    /// Grows whenever members, topics or what assignments rest on change.
    pub epoch: i32,
    /// Of the topics that the topology names; 0 if there are none.
    pub metadata_hash: i64,
    /// The epoch of the topology whose topics were last found in order; -1 if they are not.
    pub validated: i32,
    /// The settings that assignments rest on.
    pub configs: Option<Pairs>,
}

/// `StreamsGroupMemberMetadataValue`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsMemberValue {
    /// Of a static member.
    pub instance_id: Option<Arc<str>>,
    /// `client.rack`.
    pub rack: Option<Arc<str>>,
    /// The client.
    pub client: Client,
    /// How long it may take to revoke, in milliseconds; -1 if it never said.
    pub rebalance_timeout_ms: i32,
    /// The epoch of the topology that it runs.
    pub topology_epoch: i32,
    /// The application instance that it is a thread of.
    pub process_id: Arc<str>,
    /// `application.server`.
    pub endpoint: Option<Endpoint>,
    /// `client.tag.*`.
    pub tags: Pairs,
}

/// Where an application instance serves interactive queries: host and port.
pub type Endpoint = (Arc<str>, u16);

/// `StreamsGroupCurrentMemberAssignmentValue`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsCurrentValue {
    /// The epoch that the member is at.
    pub epoch: i32,
    /// The one before, in which the member may still call.
    pub previous_epoch: i32,
    /// Kafka's number of the member's state.
    pub state: i8,
    /// What it may use.
    pub assigned: OwnedTasks,
    /// What it must give back.
    pub revoking: OwnedTasks,
}

const EPOCH: i16 = 17;
const MEMBER: i16 = 19;
const TARGET_EPOCH: i16 = 20;
const TARGET: i16 = 21;
const CURRENT: i16 = 22;
const TOPOLOGY: i16 = 23;

impl StreamsRecord {
    /// Bytes in it, about.
    pub(crate) fn len_about(&self) -> usize {
        let tasks = |t: &Tasks| t.iter().map(|(id, p)| id.len() + 4 * p.len() + 2).sum::<usize>();
        let epochs =
            |t: &TaskEpochs| t.iter().map(|(id, p)| id.len() + 8 * p.len() + 4).sum::<usize>();
        let held = |h: &OwnedTasks| epochs(&h.active) + tasks(&h.standby) + tasks(&h.warmup);
        let own = match &self.change {
            StreamsChange::Epoch(_) | StreamsChange::TargetEpoch(_) => 32,
            StreamsChange::Member(id, _) => id.len() + 128,
            StreamsChange::Target(id, v) => {
                let all =
                    |v: &Arc<TaskSets>| tasks(&v.active) + tasks(&v.standby) + tasks(&v.warmup);
                id.len() + v.as_ref().map_or(0, all)
            }
            StreamsChange::Current(id, v) => {
                id.len() + v.as_ref().map_or(0, |v| held(&v.assigned) + held(&v.revoking))
            }
            StreamsChange::Topology(v) => v.as_ref().map_or(0, |v| v.len_about()),
        };
        self.group.len() + own
    }

    /// Key and value as they stand in the log; no value is a tombstone.
    ///
    /// # Errors
    /// `TooLong` if a name in the key has more than 32767 bytes.
    pub(crate) fn encode(&self) -> Result<(Bytes, Option<Bytes>), RecordError> {
        let key = |kind: i16, member: Option<&str>| {
            let mut key = Writer::default();
            key.i16(kind);
            key.string("group", &self.group)?;
            if let Some(member) = member {
                key.string("member", member)?;
            }
            Ok(key.done())
        };
        Ok(match &self.change {
            StreamsChange::Epoch(v) => (key(EPOCH, None)?, v.as_ref().map(StreamsEpoch::encode)),
            StreamsChange::Member(id, v) => {
                (key(MEMBER, Some(id))?, v.as_ref().map(StreamsMemberValue::encode))
            }
            StreamsChange::TargetEpoch(v) => {
                (key(TARGET_EPOCH, None)?, v.as_ref().map(TargetEpoch::encode))
            }
            StreamsChange::Target(id, v) => {
                (key(TARGET, Some(id))?, v.as_deref().map(encode_target))
            }
            StreamsChange::Current(id, v) => {
                (key(CURRENT, Some(id))?, v.as_ref().map(StreamsCurrentValue::encode))
            }
            StreamsChange::Topology(v) => (key(TOPOLOGY, None)?, v.as_deref().map(encode_topology)),
        })
    }

    /// Reads what follows the key's type; `None` for a type of another kind of group.
    ///
    /// # Errors
    /// `Malformed`, `UnknownVersion`.
    pub(crate) fn decode(
        kind: i16,
        key: &mut Reader<'_>,
        value: Option<&[u8]>,
    ) -> Result<Option<Self>, RecordError> {
        if !matches!(kind, EPOCH | MEMBER..=TOPOLOGY) {
            return Ok(None);
        }
        let group = key.string("group")?;
        let change = match kind {
            EPOCH => StreamsChange::Epoch(value.map(StreamsEpoch::decode).transpose()?),
            MEMBER => {
                let id = key.string("member")?;
                StreamsChange::Member(id, value.map(StreamsMemberValue::decode).transpose()?)
            }
            TARGET_EPOCH => StreamsChange::TargetEpoch(value.map(TargetEpoch::decode).transpose()?),
            TARGET => {
                let id = key.string("member")?;
                StreamsChange::Target(id, value.map(decode_target).transpose()?.map(Arc::new))
            }
            CURRENT => {
                let id = key.string("member")?;
                StreamsChange::Current(id, value.map(StreamsCurrentValue::decode).transpose()?)
            }
            _ => StreamsChange::Topology(value.map(decode_topology).transpose()?.map(Arc::new)),
        };
        Ok(Some(Self { group, change }))
    }
}

impl StreamsEpoch {
    fn encode(&self) -> Bytes {
        let mut out = value_writer();
        out.i32(self.epoch);
        out.i64(self.metadata_hash);
        let configs = self.configs.as_ref().map(|configs| {
            let mut body = Writer::default();
            encode_pairs(&mut body, configs);
            body.done()
        });
        let validated = (self.validated != -1).then(|| self.validated.to_be_bytes());
        out.uvarint(u32::from(validated.is_some()) + u32::from(configs.is_some()));
        if let Some(validated) = validated {
            out.tagged(0, &validated);
        }
        if let Some(configs) = configs {
            out.tagged(1, &configs);
        }
        out.done()
    }

    fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut value = Reader::flexible_value(bytes)?;
        let (epoch, metadata_hash) = (value.i32("epoch")?, value.i64("metadataHash")?);
        let (mut validated, mut configs) = (-1, None);
        value.tags(|tag, bytes| {
            let mut body = Reader::flexible(bytes);
            match tag {
                0 => validated = body.i32("validatedTopologyEpoch")?,
                1 if body.peek_is_not_null() => configs = Some(decode_pairs(&mut body)?),
                _ => {}
            }
            Ok(())
        })?;
        Ok(Self { epoch, metadata_hash, validated, configs })
    }
}

impl StreamsMemberValue {
    fn encode(&self) -> Bytes {
        let mut out = value_writer();
        out.compact_nullable_string(self.instance_id.as_deref());
        out.compact_nullable_string(self.rack.as_deref());
        out.compact_string(&self.client.id);
        out.compact_string(&self.client.host);
        out.i32(self.rebalance_timeout_ms);
        out.i32(self.topology_epoch);
        out.compact_string(&self.process_id);
        match &self.endpoint {
            None => out.i8(-1),
            Some((host, port)) => {
                out.i8(1);
                out.compact_string(host);
                out.raw(&port.to_be_bytes());
                out.uvarint(0);
            }
        }
        encode_pairs(&mut out, &self.tags);
        out.uvarint(0);
        out.done()
    }

    fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut value = Reader::flexible_value(bytes)?;
        let instance_id = value.nullable_string("instanceId")?;
        let rack = value.nullable_string("rackId")?;
        let client = Client::new(value.string("clientId")?, value.string("clientHost")?);
        let rebalance_timeout_ms = value.i32("rebalanceTimeoutMs")?;
        let topology_epoch = value.i32("topologyEpoch")?;
        let process_id = value.string("processId")?;
        let endpoint = match value.i8("userEndpoint")? {
            ..0 => None,
            _ => {
                let host = value.string("host")?;
                let port = u16::from_be_bytes(value.i16("port")?.to_be_bytes());
                value.tags(|_, _| Ok(()))?;
                Some((host, port))
            }
        };
        let tags = decode_pairs(&mut value)?;
        value.tags(|_, _| Ok(()))?;
        Ok(Self {
            instance_id,
            rack,
            client,
            rebalance_timeout_ms,
            topology_epoch,
            process_id,
            endpoint,
            tags,
        })
    }
}

impl StreamsCurrentValue {
    fn encode(&self) -> Bytes {
        let mut out = value_writer();
        out.i32(self.epoch);
        out.i32(self.previous_epoch);
        out.i8(self.state);
        for held in [&self.assigned, &self.revoking] {
            out.compact_length(held.active.len());
            for (id, partitions) in &held.active {
                out.compact_string(id);
                encode_list(&mut out, partitions.keys());
                let mut epochs = Writer::default();
                encode_list(&mut epochs, partitions.values());
                out.tag_0(&epochs.done());
            }
            encode_tasks(&mut out, &held.standby);
            encode_tasks(&mut out, &held.warmup);
        }
        out.uvarint(0);
        out.done()
    }

    fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut value = Reader::flexible_value(bytes)?;
        let epoch = value.i32("memberEpoch")?;
        let previous_epoch = value.i32("previousMemberEpoch")?;
        let state = value.i8("state")?;
        let assigned = decode_held(&mut value, epoch)?;
        let revoking = decode_held(&mut value, epoch)?;
        value.tags(|_, _| Ok(()))?;
        Ok(Self { epoch, previous_epoch, state, assigned, revoking })
    }
}

/// Epochs that are missing, or not one a partition, are the member's.
fn decode_held(value: &mut Reader<'_>, epoch: i32) -> Result<OwnedTasks, RecordError> {
    let active = value.list("activeTasks", |v| {
        let id = v.string("subtopologyId")?;
        let partitions = v.list("partitions", |v| v.i32("partition"))?;
        let mut epochs = Vec::new();
        v.tags(|tag, bytes| {
            let mut body = Reader::flexible(bytes);
            if tag == 0 && body.peek_is_not_null() {
                epochs = body.list("assignmentEpochs", |v| v.i32("epoch"))?;
            }
            Ok(())
        })?;
        if epochs.len() != partitions.len() {
            epochs = vec![epoch; partitions.len()];
        }
        Ok((id, partitions.into_iter().zip(epochs).collect::<BTreeMap<_, _>>()))
    })?;
    Ok(OwnedTasks {
        active: active.into_iter().filter(|(_, p)| !p.is_empty()).collect(),
        standby: decode_tasks(value)?,
        warmup: decode_tasks(value)?,
    })
}

fn encode_list<'a>(out: &mut Writer, numbers: impl ExactSizeIterator<Item = &'a i32>) {
    out.compact_length(numbers.len());
    numbers.for_each(|n| out.i32(*n));
}

fn encode_tasks(out: &mut Writer, tasks: &Tasks) {
    out.compact_length(tasks.len());
    for (id, partitions) in tasks {
        out.compact_string(id);
        encode_list(out, partitions.iter());
        out.uvarint(0);
    }
}

fn decode_tasks(value: &mut Reader<'_>) -> Result<Tasks, RecordError> {
    let tasks = value.list("tasks", |v| {
        let id = v.string("subtopologyId")?;
        let partitions = v.list("partitions", |v| v.i32("partition"))?;
        v.tags(|_, _| Ok(()))?;
        Ok((id, partitions.into_iter().collect::<BTreeSet<_>>()))
    })?;
    Ok(tasks.into_iter().filter(|(_, p)| !p.is_empty()).collect())
}

fn encode_target(tasks: &TaskSets) -> Bytes {
    let mut out = value_writer();
    for tasks in [&tasks.active, &tasks.standby, &tasks.warmup] {
        encode_tasks(&mut out, tasks);
    }
    out.uvarint(0);
    out.done()
}

fn decode_target(bytes: &[u8]) -> Result<TaskSets, RecordError> {
    let mut value = Reader::flexible_value(bytes)?;
    let tasks = TaskSets {
        active: decode_tasks(&mut value)?,
        standby: decode_tasks(&mut value)?,
        warmup: decode_tasks(&mut value)?,
    };
    value.tags(|_, _| Ok(()))?;
    Ok(tasks)
}

fn encode_pairs(out: &mut Writer, pairs: &Pairs) {
    out.compact_length(pairs.len());
    for (key, value) in pairs {
        out.compact_string(key);
        out.compact_string(value);
        out.uvarint(0);
    }
}

fn decode_pairs(value: &mut Reader<'_>) -> Result<Pairs, RecordError> {
    value.list("pairs", |v| {
        let pair = (v.string("key")?, v.string("value")?);
        v.tags(|_, _| Ok(()))?;
        Ok(pair)
    })
}

// The topology.

fn encode_topology(topology: &Topology) -> Bytes {
    let names = |out: &mut Writer, names: &[Arc<str>]| {
        out.compact_length(names.len());
        names.iter().for_each(|name| out.compact_string(name));
    };
    let topics = |out: &mut Writer, topics: &[InternalTopic]| {
        out.compact_length(topics.len());
        for topic in topics {
            out.compact_string(&topic.name);
            out.i32(topic.partitions);
            out.i16(topic.replication_factor);
            encode_pairs(out, &topic.configs);
            out.uvarint(0);
        }
    };
    let mut out = value_writer();
    out.i32(topology.epoch);
    out.compact_length(topology.subtopologies.len());
    for sub in &topology.subtopologies {
        out.compact_string(&sub.id);
        names(&mut out, &sub.sources);
        names(&mut out, &sub.source_regexes);
        topics(&mut out, &sub.changelogs);
        names(&mut out, &sub.sinks);
        topics(&mut out, &sub.repartitions);
        out.compact_length(sub.copartitions.len());
        for group in &sub.copartitions {
            for indexes in [&group.sources, &group.source_regexes, &group.repartitions] {
                out.compact_length(indexes.len());
                indexes.iter().for_each(|index| out.i16(*index));
            }
            out.uvarint(0);
        }
        out.uvarint(0);
    }
    out.uvarint(0);
    out.done()
}

fn decode_topology(bytes: &[u8]) -> Result<Topology, RecordError> {
    let names = |v: &mut Reader<'_>| v.list("topics", |v| v.string("topic"));
    let topics = |v: &mut Reader<'_>| {
        v.list("topics", |v| {
            let topic = InternalTopic {
                name: v.string("name")?,
                partitions: v.i32("partitions")?,
                replication_factor: v.i16("replicationFactor")?,
                configs: decode_pairs(v)?,
            };
            v.tags(|_, _| Ok(()))?;
            Ok(topic)
        })
    };
    let indexes = |v: &mut Reader<'_>| v.list("indexes", |v| v.i16("index"));
    let mut value = Reader::flexible_value(bytes)?;
    let epoch = value.i32("epoch")?;
    let subtopologies = value.list("subtopologies", |v| {
        let sub = Subtopology {
            id: v.string("subtopologyId")?,
            sources: names(v)?,
            source_regexes: names(v)?,
            changelogs: topics(v)?,
            sinks: names(v)?,
            repartitions: topics(v)?,
            copartitions: v.list("copartitionGroups", |v| {
                let group = Copartition {
                    sources: indexes(v)?,
                    source_regexes: indexes(v)?,
                    repartitions: indexes(v)?,
                };
                v.tags(|_, _| Ok(()))?;
                Ok(group)
            })?,
        };
        v.tags(|_, _| Ok(()))?;
        Ok(sub)
    })?;
    value.tags(|_, _| Ok(()))?;
    Ok(Topology { epoch, subtopologies })
}
