//! Calls and replies of streams groups (KIP-1071), beside those of other groups. Synchronous.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    records::{Endpoint, OwnedTasks, Pairs, TaskSets},
    topology::{Configured, InternalTopic, Topology},
};
use crate::{
    base::{ErrorCode, PartitionId},
    coordinator::group::calls::Client,
    wire::api::streams_groups::StreamsTopologyDescription,
};

/// Offsets in the changelogs of tasks, added up, by subtopology and partition.
pub type TaskOffsets = BTreeMap<(Arc<str>, PartitionId), i64>;

/// StreamsGroupHeartbeat. Absent values have not changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsHeartbeatCall {
    /// Not empty.
    pub group: Arc<str>,
    /// The requesting client.
    pub client: Client,
    /// Made by the client; not empty.
    pub member_id: Arc<str>,
    /// 0 joins, -1 leaves, -2 leaves for a while.
    pub epoch: i32,
    /// What the client knows of where others serve queries; -1 for nothing.
    pub endpoint_epoch: i32,
    /// Of a static member.
    pub instance_id: Option<Arc<str>>,
    /// `client.rack`.
    pub rack: Option<Arc<str>>,
    /// In milliseconds.
    pub rebalance_timeout_ms: Option<i32>,
    /// There if the member joins.
    pub topology: Option<Arc<Topology>>,
    /// The application instance that it is a thread of.
    pub process_id: Option<Arc<str>>,
    /// `application.server`.
    pub endpoint: Option<Endpoint>,
    /// `client.tag.*`.
    pub tags: Option<Pairs>,
    /// What the member has, in all roles or not at all.
    pub owned: Option<TaskSets>,
    /// How far the member's state on disk is.
    pub offsets: Option<TaskOffsets>,
    /// How far it could be.
    pub end_offsets: Option<TaskOffsets>,
    /// All members shall stop.
    pub shutdown: bool,
    /// The client knows how to describe its topology.
    pub can_describe: bool,
}

/// StreamsGroupTopologyDescriptionUpdate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeTopologyCall {
    /// Not empty.
    pub group: Arc<str>,
    /// Not empty.
    pub member_id: Arc<str>,
    /// Of the topology that is described.
    pub epoch: i32,
    /// What only clients read.
    pub description: Arc<StreamsTopologyDescription>,
}

/// The group status sent to a member (`StreamsGroupHeartbeatResponse.Status`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// The member runs an older topology than the group.
    StaleTopology = 0,
    /// Topics that others write do not exist.
    MissingSourceTopics = 1,
    /// Topics do not have the number of partitions that they need.
    IncorrectlyPartitionedTopics = 2,
    /// Internal topics are yet to be made.
    MissingInternalTopics = 3,
    /// A member requested shutdown of all.
    ShutdownApplication = 4,
    /// Tasks are shared out soon.
    AssignmentDelayed = 5,
    /// The member lacks client tags that `streams.rack.aware.assignment.tags` names.
    MissingClientTags = 6,
}

/// The reply to StreamsGroupHeartbeat.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StreamsHeartbeatReply {
    /// `None` if the member is in.
    pub error: ErrorCode,
    /// Why, in words.
    pub message: Option<String>,
    /// Empty with an error.
    pub member_id: Arc<str>,
    /// The epoch that the member is at.
    pub epoch: i32,
    /// When to call again, in milliseconds; 0 to one that left.
    pub heartbeat_interval_ms: i32,
    /// How often to report task offsets, in milliseconds.
    pub task_offset_interval_ms: i32,
    /// Records that a task may lack and count as caught up.
    pub acceptable_recovery_lag: i64,
    /// What holds the group up, or ends it.
    pub status: Vec<(Status, String)>,
    /// What the member may use; `None` if that has not changed.
    pub tasks: Option<TaskSets>,
    /// The epoch of `endpoints`.
    pub endpoint_epoch: i32,
    /// Who serves queries about which partitions; `None` if the member knows.
    pub endpoints: Option<Vec<EndpointPartitions>>,
    /// Topics that are to be made in the client's name.
    pub missing: Arc<[InternalTopic]>,
    /// The member is to describe its topology.
    pub describe: bool,
}

impl StreamsHeartbeatReply {
    /// An error reply.
    #[must_use]
    pub fn error(error: ErrorCode, message: Option<String>) -> Self {
        Self { error, message, acceptable_recovery_lag: -1, ..Self::default() }
    }
}

/// Partitions by topic.
pub type TopicPartitions = BTreeMap<Arc<str>, Vec<PartitionId>>;

/// The partitions that an application instance can be queried for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointPartitions {
    /// Where it is.
    pub endpoint: Endpoint,
    /// Those it processes.
    pub active: TopicPartitions,
    /// Those it follows.
    pub standby: TopicPartitions,
}

/// A streams group in full.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedStreamsGroup {
    /// Its id.
    pub group: Arc<str>,
    /// As Kafka spells it.
    pub state: &'static str,
    /// The group's epoch.
    pub epoch: i32,
    /// The epoch of the target; -1 if there is none.
    pub target_epoch: i32,
    /// What it runs; `None` before its first member.
    pub topology: Option<Arc<Topology>>,
    /// What the topology comes to.
    pub configured: Configured,
    /// What the application says of the topology's nodes, if requested.
    pub description: Option<Arc<StreamsTopologyDescription>>,
    /// By member id.
    pub members: Vec<DescribedStreamsMember>,
}

/// A member of a [`DescribedStreamsGroup`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedStreamsMember {
    /// Its id.
    pub member_id: Arc<str>,
    /// Of a static member.
    pub instance_id: Option<Arc<str>>,
    /// `client.rack`.
    pub rack: Option<Arc<str>>,
    /// The epoch it is at.
    pub epoch: i32,
    /// Where it connects from.
    pub client: Client,
    /// The epoch of the topology that it runs.
    pub topology_epoch: i32,
    /// The application instance that it is a thread of.
    pub process_id: Arc<str>,
    /// `application.server`.
    pub endpoint: Option<Endpoint>,
    /// `client.tag.*`.
    pub tags: Pairs,
    /// How far its state on disk was when it last said so.
    pub offsets: Arc<TaskOffsets>,
    /// How far it could be.
    pub end_offsets: Arc<TaskOffsets>,
    /// What it has.
    pub assigned: OwnedTasks,
    /// What it shall have.
    pub target: Arc<TaskSets>,
}
