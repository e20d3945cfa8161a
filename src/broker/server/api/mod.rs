//! The handlers, one file a family of APIs, mirroring `wire/api`, and THE table of APIs: what is
//! not in it is neither served nor advertised.

mod client_metrics;
pub(crate) mod cluster;
pub mod configs;
pub mod creation;
mod describe_cluster;
pub(crate) mod fetch;
pub(crate) mod groups;
mod isolated;
mod leaders;
mod loggers;
pub(crate) mod metadata;
pub(crate) mod offsets;
pub(crate) mod partitions;
mod preprocess;
pub(crate) mod produce;
mod produce_append;
pub mod produce_schemas;
mod produce_txn;
pub(crate) mod quorum;
mod sasl;
mod security;
pub(crate) mod share_fetch;
pub(crate) mod share_state;
pub(crate) mod topics;
pub(crate) mod topics_delete;
pub(crate) mod txn;
pub(crate) mod txn_markers;
pub(crate) mod versions;

use std::sync::Arc;

use crate::{
    sched::pool,
    server::{
        audit,
        context::{Admin, Broker, Caller, Role},
        dispatch::Outcome,
        forward::Forward,
        guard::{self, Verdict},
        offload,
    },
    wire::{
        codec::{DecodeError, Reader},
        frame::ApiKey,
        message::Message,
    },
};

/// Decodes a request and carries it out, and thereby says on which listeners an API is served
/// (facts: column "listeners" of Kafka's message JSON).
pub(crate) enum Run {
    /// On brokers only.
    Broker(fn(&Arc<Broker>, Caller, &mut Reader<'_>) -> Result<Outcome, DecodeError>),
    /// On brokers and controllers.
    Admin(RunAdmin),
    /// On controllers only.
    Controller(RunAdmin),
}

/// What serves an API that controllers have.
pub(crate) type RunAdmin =
    fn(&Arc<dyn Admin>, Caller, &mut Reader<'_>) -> Result<Outcome, DecodeError>;

/// One API.
pub(crate) struct Row {
    /// Which.
    pub(crate) key: ApiKey,
    /// What serves it.
    pub(crate) run: Run,
    /// Begins the audit of a request; `None` if the API changes nothing that is audited.
    pub(super) audit: Option<audit::Begin>,
    /// Whether Apache Kafka's controllers decide it, while a broker runs under them.
    pub(super) forward: Forward,
}

impl Row {
    /// The row of `key`, if it is served anywhere.
    pub(crate) fn of(key: ApiKey) -> Option<&'static Self> {
        ROWS.binary_search_by_key(&key.code(), |r| r.key.code()).ok().map(|i| &ROWS[i])
    }

    /// Whether listeners of `role` serve it.
    pub(crate) fn is_served_by(&self, role: Role) -> bool {
        match self.run {
            Run::Broker(_) => role == Role::Broker,
            Run::Admin(_) => true,
            Run::Controller(_) => role == Role::Controller,
        }
    }
}

/// A handler that responds at once; on brokers unless another kind of [`Run`] is named.
macro_rules! at_once {
    ($handler:path) => {
        at_once!(Broker, $handler)
    };
    ($run:ident, $handler:path) => {
        Run::$run(|node, caller, r| {
            let mut request = Message::decode(r, caller.version)?;
            let verdict = guard::guard(&mut request, &caller);
            Ok(caller.ready(&verdict.settle(|| $handler(&**node, &caller, request))))
        })
    };
}

/// As `at_once`, for a handler whose work grows with the cluster. It must not wait for a disk.
macro_rules! in_pool {
    ($pool:ident, $handler:path) => {
        in_pool!($pool, Broker, $handler)
    };
    ($pool:ident, $run:ident, $handler:path) => {
        Run::$run(|node, caller, r| {
            let mut request = Message::decode(r, caller.version)?;
            let node = Arc::clone(node);
            Ok(offload::respond(&pool::$pool, 0, caller, move |caller| {
                let verdict = guard::guard(&mut request, caller);
                verdict.settle(|| $handler(&*node, caller, request))
            }))
        })
    };
}

/// A handler that may wait; on brokers unless another kind of [`Run`] is named.
macro_rules! in_time {
    ($handler:path) => {
        in_time!(Broker, $handler)
    };
    ($run:ident, $handler:path) => {
        Run::$run(|node, caller, r| {
            let mut request = Message::decode(r, caller.version)?;
            let verdict = guard::guard(&mut request, &caller);
            if let Verdict::Rejected(response) = verdict {
                return Ok(caller.ready(&response));
            }
            let node = Arc::clone(node);
            Ok(Outcome::Later(Box::pin(async move {
                let mut response = $handler(&*node, &caller, request).await;
                verdict.complete(&mut response);
                caller.chunks(&response)
            })))
        })
    };
}

/// A broker's handler that knows itself whether it must wait.
macro_rules! by_itself {
    ($handler:path) => {
        Run::Broker(|broker, caller, r| {
            let request = Message::decode(r, caller.version)?;
            if let Some(response) = guard::rejection(&request, &caller) {
                return Ok(caller.ready(&response));
            }
            Ok($handler(broker, caller, request))
        })
    };
}

/// A row names its audit and its forwarding, or it does not compile.
macro_rules! rows {
    ($($key:ident: $audit:ident, $forward:ident, $run:expr;)*) => {
        &[$(Row {
            key: ApiKey::$key,
            run: $run,
            audit: rows!(@$audit $key),
            forward: Forward::$forward,
        }),*]
    };
    (@audited $key:ident) => { Some(audit::begin::<audit::requests::$key>) };
    (@unaudited $key:ident) => { None };
}

/// All APIs that clients are served, by number. Unaudited are reads, the ordinary work of producers
/// and consumers, and requests between nodes.
pub(crate) static ROWS: &[Row] = rows! {
    Produce: unaudited, Never, by_itself!(produce::produce);
    Fetch: unaudited, Never, by_itself!(fetch::fetch);
    ListOffsets: unaudited, Never, by_itself!(offsets::list_offsets);
    Metadata: unaudited, Never, by_itself!(metadata::metadata);
    OffsetCommit: unaudited, Never, in_time!(groups::offsets::offset_commit);
    OffsetFetch: unaudited, Never, in_time!(groups::offsets::offset_fetch);
    FindCoordinator: unaudited, Never, in_time!(groups::find::find_coordinator);
    JoinGroup: unaudited, Never, in_time!(groups::classic::join_group);
    Heartbeat: unaudited, Never, in_time!(groups::classic::heartbeat);
    LeaveGroup: unaudited, Never, in_time!(groups::classic::leave_group);
    SyncGroup: unaudited, Never, in_time!(groups::classic::sync_group);
    DescribeGroups: unaudited, Never, in_pool!(DESCRIPTIONS, groups::admin::describe_groups);
    ListGroups: unaudited, Never, in_pool!(DESCRIPTIONS, groups::admin::list_groups);
    SaslHandshake: unaudited, Never, at_once!(Admin, sasl::handshake);
    ApiVersions: unaudited, Never, at_once!(Admin, versions::api_versions);
    CreateTopics: audited, Always, in_time!(Admin, topics::create_topics);
    DeleteTopics: audited, Always, in_time!(Admin, topics_delete::delete_topics);
    DeleteRecords: audited, Never, by_itself!(offsets::delete_records);
    InitProducerId: unaudited, Never, in_time!(cluster::init_producer_id);
    OffsetForLeaderEpoch: unaudited, Never, at_once!(offsets::offset_for_leader_epoch);
    AddPartitionsToTxn: unaudited, Never, in_time!(txn::add_partitions_to_txn);
    AddOffsetsToTxn: unaudited, Never, in_time!(txn::add_offsets_to_txn);
    EndTxn: unaudited, Never, in_time!(txn::end_txn);
    WriteTxnMarkers: audited, Never, in_time!(txn_markers::write_txn_markers);
    TxnOffsetCommit: unaudited, Never, by_itself!(groups::txn_offsets::txn_offset_commit);
    DescribeAcls: unaudited, Never, in_pool!(METADATA, Admin, security::acls::describe_acls);
    CreateAcls: audited, Always, in_time!(Admin, security::acls::create_acls);
    DeleteAcls: audited, Always, in_time!(Admin, security::acls::delete_acls);
    DescribeConfigs: unaudited, Never, in_pool!(METADATA, Admin, configs::describe_configs);
    AlterConfigs: audited, UnlessLoggers, in_time!(Admin, configs::alter_configs);
    AlterReplicaLogDirs: audited, Never, at_once!(cluster::alter_replica_log_dirs);
    DescribeLogDirs: unaudited, Never, at_once!(cluster::describe_log_dirs);
    SaslAuthenticate: unaudited, Never, at_once!(Admin, sasl::authenticate);
    CreatePartitions: audited, Always, in_time!(Admin, topics::create_partitions);
    CreateDelegationToken: audited, Always,
        in_time!(Admin, security::tokens::create_delegation_token);
    RenewDelegationToken: audited, Always,
        in_time!(Admin, security::tokens::renew_delegation_token);
    ExpireDelegationToken: audited, Always,
        in_time!(Admin, security::tokens::expire_delegation_token);
    DescribeDelegationToken: unaudited, Never,
        at_once!(Admin, security::tokens::describe_delegation_token);
    DeleteGroups: audited, Never, in_time!(groups::admin::delete_groups);
    ElectLeaders: audited, Always, in_time!(Admin, partitions::elect_leaders);
    IncrementalAlterConfigs: audited, UnlessLoggers,
        in_time!(Admin, configs::incremental_alter_configs);
    AlterPartitionReassignments: audited, Always,
        in_time!(Admin, partitions::alter_partition_reassignments);
    ListPartitionReassignments: unaudited, Always,
        in_time!(Admin, partitions::list_partition_reassignments);
    OffsetDelete: audited, Never, in_time!(groups::offsets::offset_delete);
    DescribeClientQuotas: unaudited, Never,
        at_once!(Admin, security::quotas::describe_client_quotas);
    AlterClientQuotas: audited, Always, in_time!(Admin, security::quotas::alter_client_quotas);
    DescribeUserScramCredentials: unaudited, Never,
        at_once!(Admin, security::scram::describe_user_scram_credentials);
    AlterUserScramCredentials: audited, Always,
        in_time!(Admin, security::scram::alter_user_scram_credentials);
    DescribeQuorum: unaudited, Always, in_time!(Admin, quorum::describe_quorum);
    UpdateFeatures: audited, Always, in_time!(Admin, cluster::update_features);
    DescribeCluster: unaudited, Never, in_time!(Admin, describe_cluster::describe_cluster);
    DescribeProducers: unaudited, Never, at_once!(offsets::describe_producers);
    UnregisterBroker: audited, Always, in_time!(Admin, cluster::unregister_broker);
    DescribeTransactions: unaudited, Never, in_pool!(DESCRIPTIONS, txn::describe_transactions);
    ListTransactions: unaudited, Never, in_pool!(DESCRIPTIONS, txn::list_transactions);
    ConsumerGroupHeartbeat: unaudited, Never, in_time!(groups::consumer::consumer_group_heartbeat);
    ConsumerGroupDescribe: unaudited, Never,
        in_pool!(DESCRIPTIONS, groups::consumer::consumer_group_describe);
    GetTelemetrySubscriptions: unaudited, Never, at_once!(client_metrics::subscriptions);
    PushTelemetry: unaudited, Never, at_once!(client_metrics::push);
    ListConfigResources: unaudited, Never, in_pool!(METADATA, configs::list_config_resources);
    DescribeTopicPartitions: unaudited, Never,
        in_pool!(METADATA, metadata::describe_topic_partitions);
    ShareGroupHeartbeat: unaudited, Never, in_time!(groups::share::share_group_heartbeat);
    ShareGroupDescribe: unaudited, Never,
        in_pool!(DESCRIPTIONS, groups::share::share_group_describe);
    ShareFetch: unaudited, Never, by_itself!(share_fetch::share_fetch);
    ShareAcknowledge: unaudited, Never, by_itself!(share_fetch::share_acknowledge);
    AddRaftVoter: audited, Always, in_time!(Admin, quorum::add_raft_voter);
    RemoveRaftVoter: audited, Always, in_time!(Admin, quorum::remove_raft_voter);
    UpdateRaftVoter: unaudited, Never, in_time!(Controller, quorum::update_raft_voter);
    InitializeShareGroupState: unaudited, Never, in_time!(share_state::initialize);
    ReadShareGroupState: unaudited, Never, in_time!(share_state::read);
    WriteShareGroupState: unaudited, Never, in_time!(share_state::write);
    DeleteShareGroupState: unaudited, Never, in_time!(share_state::delete);
    ReadShareGroupStateSummary: unaudited, Never, in_time!(share_state::summary);
    StreamsGroupHeartbeat: unaudited, Never, by_itself!(groups::streams::streams_group_heartbeat);
    StreamsGroupDescribe: unaudited, Never,
        in_pool!(DESCRIPTIONS, groups::streams::streams_group_describe);
    DescribeShareGroupOffsets: unaudited, Never,
        in_time!(groups::share_offsets::describe_share_group_offsets);
    AlterShareGroupOffsets: audited, Never,
        in_time!(groups::share_offsets::alter_share_group_offsets);
    DeleteShareGroupOffsets: audited, Never,
        in_time!(groups::share_offsets::delete_share_group_offsets);
    StreamsGroupTopologyDescriptionUpdate: unaudited, Never, in_time!(groups::topologies::update);
    UnregisterController: audited, Always, in_time!(Admin, cluster::unregister_controller);
    VltavaScrub: audited, Never, in_time!(super::integrity::scrub);
    VltavaManage: audited, Never, in_time!(Admin, super::manage::manage);
    VltavaTier: audited, Never, in_time!(super::tier::tier);
    VltavaSchemas: unaudited, Never, in_time!(super::schemas::schemas);
    VltavaPasswords: unaudited, Never, at_once!(super::users::passwords);
    VltavaSync: unaudited, Never, in_time!(super::safe_copy::sync);
};

/// Topics that brokers keep for themselves (`Topic.java`).
pub(crate) fn is_internal(topic: &str) -> bool {
    matches!(topic, "__consumer_offsets" | "__transaction_state" | "__share_group_state")
}

/// What everybody may do where no authorizer is set, as bits by the number of the operation
/// (`AclEntry.supportedOperations`).
pub(crate) mod allowed {
    /// Read, write, create, delete, alter, describe, describe and alter configs.
    pub(crate) const TOPIC: i32 = 0b1101_1111_1000;
    /// Create, alter, describe, cluster action, describe and alter configs, idempotent write.
    pub(crate) const CLUSTER: i32 = 0b1_1111_1010_0000;
    /// Read, delete, describe, describe and alter configs.
    pub(crate) const GROUP: i32 = 0b1101_0100_1000;
    /// It was not requested.
    pub(crate) const NOT_REQUESTED: i32 = i32::MIN;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_in_order_and_finds_every_row() {
        assert!(ROWS.is_sorted_by_key(|r| r.key.code()));
        for row in ROWS {
            assert_eq!(Row::of(row.key).map(|r| r.key), Some(row.key));
        }
    }

    #[test]
    fn each_listener_serves_its_own() {
        let on = |key, role| Row::of(key).is_some_and(|r| r.is_served_by(role));
        for (key, broker, controller) in [
            (ApiKey::Produce, true, false),
            (ApiKey::Metadata, true, false),
            (ApiKey::DescribeQuorum, true, true),
            (ApiKey::UpdateRaftVoter, false, true),
        ] {
            assert_eq!((on(key, Role::Broker), on(key, Role::Controller)), (broker, controller));
        }
    }
}
