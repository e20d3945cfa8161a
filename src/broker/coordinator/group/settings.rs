//! The broker keys that groups and offsets live by, as one value. Synchronous.

use super::assignor::Assignor;
use crate::{
    base::NodeId,
    config::keys::{
        group_coordinator::GroupConfig, share_groups::ShareConfig, streams_groups::StreamsConfig,
    },
};

/// Times in milliseconds, sizes in bytes. The names are those of the broker keys.
#[derive(Debug, Clone, PartialEq)]
pub struct Settings {
    /// This broker, some of whose keys change while it runs.
    pub node_id: NodeId,
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`: how long the first join of an empty group waits.
    pub initial_rebalance_delay_ms: i32,
    /// `group.max.size`: members of one group.
    pub max_size: usize,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.minutes` is not set: an offset stays longer while its record does.
    pub keeps_usable_offsets: bool,
    /// `offsets.retention.check.interval.ms`: time between two sweeps of a shard.
    pub retention_check_interval_ms: i64,
    /// `offsets.commit.timeout.ms`: how long an append may wait for the high watermark.
    pub commit_timeout_ms: i64,
    /// `offset.metadata.max.bytes`; as in Kafka it counts UTF-16 code units.
    pub metadata_max: usize,
    /// `offsets.load.buffer.size`: bytes requested per read while a shard loads.
    pub load_buffer_bytes: usize,
    /// Consumer groups (KIP-848).
    pub consumer: ConsumerSettings,
    /// Share groups (KIP-932).
    pub share: ShareConfig,
    /// Streams groups (KIP-1071).
    pub streams: StreamsConfig,
    /// `offsets.topic.num.partitions`, until the topic exists and has its own count.
    pub partitions: i32,
}

impl Settings {
    /// What the broker's keys say.
    #[must_use]
    pub fn new(
        node_id: NodeId,
        keys: &GroupConfig,
        share: ShareConfig,
        streams: StreamsConfig,
    ) -> Self {
        Self {
            node_id,
            min_session_timeout_ms: keys.min_session_timeout_ms,
            max_session_timeout_ms: keys.max_session_timeout_ms,
            initial_rebalance_delay_ms: keys.initial_rebalance_delay_ms,
            max_size: keys.max_size,
            offsets_retention_ms: i64::from(keys.offsets_retention_minutes).saturating_mul(60_000),
            keeps_usable_offsets: true,
            retention_check_interval_ms: keys.offsets_retention_check_interval_ms,
            commit_timeout_ms: i64::from(keys.offsets_commit_timeout_ms),
            metadata_max: usize::try_from(keys.offset_metadata_max_bytes).unwrap_or(0),
            load_buffer_bytes: keys.offsets_load_buffer_bytes,
            consumer: ConsumerSettings::from(keys),
            share,
            streams,
            partitions: keys.offsets_partitions,
        }
    }
}

/// The defaults.
impl Default for Settings {
    fn default() -> Self {
        Self::new(
            NodeId(0),
            &GroupConfig::default(),
            ShareConfig::default(),
            StreamsConfig::default(),
        )
    }
}

/// Which way groups may change between the protocols while they have members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// Neither way.
    Disabled,
    /// From classic to consumer.
    Upgrade,
    /// From consumer to classic.
    Downgrade,
    /// Both ways.
    Bidirectional,
}

impl MigrationPolicy {
    /// The policy of that name, without regard to case.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "disabled" => Some(Self::Disabled),
            "upgrade" => Some(Self::Upgrade),
            "downgrade" => Some(Self::Downgrade),
            "bidirectional" => Some(Self::Bidirectional),
            _ => None,
        }
    }

    pub(super) const fn upgrades(self) -> bool {
        matches!(self, Self::Upgrade | Self::Bidirectional)
    }

    pub(super) const fn downgrades(self) -> bool {
        matches!(self, Self::Downgrade | Self::Bidirectional)
    }
}

/// The keys `group.consumer.*`; times in milliseconds. What a group may set for itself stays within
/// the bounds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerSettings {
    /// `group.consumer.session.timeout.ms`.
    pub session_timeout_ms: i32,
    /// `group.consumer.min.session.timeout.ms`.
    pub min_session_timeout_ms: i32,
    /// `group.consumer.max.session.timeout.ms`.
    pub max_session_timeout_ms: i32,
    /// `group.consumer.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: i32,
    /// `group.consumer.min.heartbeat.interval.ms`.
    pub min_heartbeat_interval_ms: i32,
    /// `group.consumer.max.heartbeat.interval.ms`.
    pub max_heartbeat_interval_ms: i32,
    /// `group.consumer.assignment.interval.ms`: between two targets of a group.
    pub assignment_interval_ms: i32,
    /// `group.consumer.min.assignment.interval.ms`.
    pub min_assignment_interval_ms: i32,
    /// `group.consumer.max.assignment.interval.ms`.
    pub max_assignment_interval_ms: i32,
    /// `group.consumer.max.size`: members of one group.
    pub max_size: usize,
    /// `group.consumer.assignors`; the first is the default.
    pub assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy`.
    pub migration_policy: MigrationPolicy,
    /// `group.consumer.regex.refresh.interval.ms`.
    pub regex_refresh_interval_ms: i64,
}

impl From<&GroupConfig> for ConsumerSettings {
    fn from(keys: &GroupConfig) -> Self {
        let known = keys.consumer_assignors.iter().filter_map(|name| Assignor::from_name(name));
        let policy = MigrationPolicy::from_name(&keys.consumer_migration_policy);
        Self {
            session_timeout_ms: keys.consumer_session_timeout_ms,
            min_session_timeout_ms: keys.consumer_min_session_timeout_ms,
            max_session_timeout_ms: keys.consumer_max_session_timeout_ms,
            heartbeat_interval_ms: keys.consumer_heartbeat_interval_ms,
            min_heartbeat_interval_ms: keys.consumer_min_heartbeat_interval_ms,
            max_heartbeat_interval_ms: keys.consumer_max_heartbeat_interval_ms,
            assignment_interval_ms: keys.consumer_assignment_interval_ms,
            min_assignment_interval_ms: keys.consumer_min_assignment_interval_ms,
            max_assignment_interval_ms: keys.consumer_max_assignment_interval_ms,
            max_size: keys.consumer_max_size,
            assignors: known.collect(),
            migration_policy: policy.unwrap_or(MigrationPolicy::Bidirectional),
            regex_refresh_interval_ms: i64::from(keys.consumer_regex_refresh_interval_ms),
        }
    }
}

/// Kafka's defaults.
impl Default for ConsumerSettings {
    fn default() -> Self {
        Self::from(&GroupConfig::default())
    }
}

impl ConsumerSettings {
    /// The assignor of groups whose members want none.
    #[must_use]
    pub(crate) fn default_assignor(&self) -> Assignor {
        self.assignors.first().copied().unwrap_or(Assignor::Uniform)
    }
}
