//! The handlers, one file a family of APIs, mirroring `wire/api`, and THE table of APIs: what is
//! not in it is neither served nor advertised.

mod client_metrics;
pub(crate) mod cluster;
pub mod configs;
pub mod creation;
pub(crate) mod fetch;
pub(crate) mod groups;
mod leaders;
mod loggers;
pub(crate) mod metadata;
pub(crate) mod offsets;
pub(crate) mod partitions;
mod preprocess;
pub(crate) mod produce;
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
    server::{
        context::{Admin, Broker, Caller, Role},
        dispatch::Outcome,
        guard::{self, Verdict},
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

/// A handler that answers at once; on brokers unless another kind of [`Run`] is named.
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

/// A handler that may wait; on brokers unless another kind of [`Run`] is named.
macro_rules! in_time {
    ($handler:path) => {
        in_time!(Broker, $handler)
    };
    ($run:ident, $handler:path) => {
        Run::$run(|node, caller, r| {
            let mut request = Message::decode(r, caller.version)?;
            let verdict = guard::guard(&mut request, &caller);
            if let Verdict::Refused(response) = verdict {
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
            if let Some(response) = guard::refusal(&request, &caller) {
                return Ok(caller.ready(&response));
            }
            Ok($handler(broker, caller, request))
        })
    };
}

/// All APIs that clients are served, by number.
pub(crate) static ROWS: &[Row] = &[
    Row { key: ApiKey::Produce, run: by_itself!(produce::produce) },
    Row { key: ApiKey::Fetch, run: by_itself!(fetch::fetch) },
    Row { key: ApiKey::ListOffsets, run: by_itself!(offsets::list_offsets) },
    Row { key: ApiKey::Metadata, run: by_itself!(metadata::metadata) },
    Row { key: ApiKey::OffsetCommit, run: in_time!(groups::offsets::offset_commit) },
    Row { key: ApiKey::OffsetFetch, run: in_time!(groups::offsets::offset_fetch) },
    Row { key: ApiKey::FindCoordinator, run: in_time!(groups::find::find_coordinator) },
    Row { key: ApiKey::JoinGroup, run: in_time!(groups::classic::join_group) },
    Row { key: ApiKey::Heartbeat, run: in_time!(groups::classic::heartbeat) },
    Row { key: ApiKey::LeaveGroup, run: in_time!(groups::classic::leave_group) },
    Row { key: ApiKey::SyncGroup, run: in_time!(groups::classic::sync_group) },
    Row { key: ApiKey::DescribeGroups, run: at_once!(groups::admin::describe_groups) },
    Row { key: ApiKey::ListGroups, run: at_once!(groups::admin::list_groups) },
    Row { key: ApiKey::SaslHandshake, run: at_once!(Admin, sasl::handshake) },
    Row { key: ApiKey::ApiVersions, run: at_once!(Admin, versions::api_versions) },
    Row { key: ApiKey::CreateTopics, run: in_time!(Admin, topics::create_topics) },
    Row { key: ApiKey::DeleteTopics, run: in_time!(Admin, topics_delete::delete_topics) },
    Row { key: ApiKey::DeleteRecords, run: by_itself!(offsets::delete_records) },
    Row { key: ApiKey::InitProducerId, run: in_time!(cluster::init_producer_id) },
    Row { key: ApiKey::OffsetForLeaderEpoch, run: at_once!(offsets::offset_for_leader_epoch) },
    Row { key: ApiKey::AddPartitionsToTxn, run: in_time!(txn::add_partitions_to_txn) },
    Row { key: ApiKey::AddOffsetsToTxn, run: in_time!(txn::add_offsets_to_txn) },
    Row { key: ApiKey::EndTxn, run: in_time!(txn::end_txn) },
    Row { key: ApiKey::WriteTxnMarkers, run: in_time!(txn_markers::write_txn_markers) },
    Row { key: ApiKey::TxnOffsetCommit, run: by_itself!(groups::txn_offsets::txn_offset_commit) },
    Row { key: ApiKey::DescribeAcls, run: at_once!(Admin, security::acls::describe_acls) },
    Row { key: ApiKey::CreateAcls, run: in_time!(Admin, security::acls::create_acls) },
    Row { key: ApiKey::DeleteAcls, run: in_time!(Admin, security::acls::delete_acls) },
    Row { key: ApiKey::DescribeConfigs, run: at_once!(Admin, configs::describe_configs) },
    Row { key: ApiKey::AlterConfigs, run: in_time!(Admin, configs::alter_configs) },
    Row { key: ApiKey::AlterReplicaLogDirs, run: at_once!(cluster::alter_replica_log_dirs) },
    Row { key: ApiKey::DescribeLogDirs, run: at_once!(cluster::describe_log_dirs) },
    Row { key: ApiKey::SaslAuthenticate, run: at_once!(Admin, sasl::authenticate) },
    Row { key: ApiKey::CreatePartitions, run: in_time!(Admin, topics::create_partitions) },
    Row {
        key: ApiKey::CreateDelegationToken,
        run: in_time!(Admin, security::tokens::create_delegation_token),
    },
    Row {
        key: ApiKey::RenewDelegationToken,
        run: in_time!(Admin, security::tokens::renew_delegation_token),
    },
    Row {
        key: ApiKey::ExpireDelegationToken,
        run: in_time!(Admin, security::tokens::expire_delegation_token),
    },
    Row {
        key: ApiKey::DescribeDelegationToken,
        run: at_once!(Admin, security::tokens::describe_delegation_token),
    },
    Row { key: ApiKey::DeleteGroups, run: in_time!(groups::admin::delete_groups) },
    Row { key: ApiKey::ElectLeaders, run: in_time!(Admin, partitions::elect_leaders) },
    Row {
        key: ApiKey::IncrementalAlterConfigs,
        run: in_time!(Admin, configs::incremental_alter_configs),
    },
    Row {
        key: ApiKey::AlterPartitionReassignments,
        run: in_time!(Admin, partitions::alter_partition_reassignments),
    },
    Row {
        key: ApiKey::ListPartitionReassignments,
        run: in_time!(Admin, partitions::list_partition_reassignments),
    },
    Row { key: ApiKey::OffsetDelete, run: in_time!(groups::offsets::offset_delete) },
    Row {
        key: ApiKey::DescribeClientQuotas,
        run: at_once!(Admin, security::quotas::describe_client_quotas),
    },
    Row {
        key: ApiKey::AlterClientQuotas,
        run: in_time!(Admin, security::quotas::alter_client_quotas),
    },
    Row {
        key: ApiKey::DescribeUserScramCredentials,
        run: at_once!(Admin, security::scram::describe_user_scram_credentials),
    },
    Row {
        key: ApiKey::AlterUserScramCredentials,
        run: in_time!(Admin, security::scram::alter_user_scram_credentials),
    },
    Row { key: ApiKey::DescribeQuorum, run: in_time!(Admin, quorum::describe_quorum) },
    Row { key: ApiKey::UpdateFeatures, run: in_time!(Admin, cluster::update_features) },
    Row { key: ApiKey::DescribeCluster, run: at_once!(Admin, metadata::describe_cluster) },
    Row { key: ApiKey::DescribeProducers, run: at_once!(offsets::describe_producers) },
    Row { key: ApiKey::UnregisterBroker, run: in_time!(Admin, cluster::unregister_broker) },
    Row { key: ApiKey::DescribeTransactions, run: at_once!(txn::describe_transactions) },
    Row { key: ApiKey::ListTransactions, run: at_once!(txn::list_transactions) },
    Row {
        key: ApiKey::ConsumerGroupHeartbeat,
        run: in_time!(groups::consumer::consumer_group_heartbeat),
    },
    Row {
        key: ApiKey::ConsumerGroupDescribe,
        run: at_once!(groups::consumer::consumer_group_describe),
    },
    Row { key: ApiKey::GetTelemetrySubscriptions, run: at_once!(client_metrics::subscriptions) },
    Row { key: ApiKey::PushTelemetry, run: at_once!(client_metrics::push) },
    Row { key: ApiKey::ListConfigResources, run: at_once!(configs::list_config_resources) },
    Row {
        key: ApiKey::DescribeTopicPartitions,
        run: at_once!(metadata::describe_topic_partitions),
    },
    Row { key: ApiKey::ShareGroupHeartbeat, run: in_time!(groups::share::share_group_heartbeat) },
    Row { key: ApiKey::ShareGroupDescribe, run: at_once!(groups::share::share_group_describe) },
    Row { key: ApiKey::ShareFetch, run: by_itself!(share_fetch::share_fetch) },
    Row { key: ApiKey::ShareAcknowledge, run: by_itself!(share_fetch::share_acknowledge) },
    Row { key: ApiKey::AddRaftVoter, run: in_time!(Admin, quorum::add_raft_voter) },
    Row { key: ApiKey::RemoveRaftVoter, run: in_time!(Admin, quorum::remove_raft_voter) },
    Row { key: ApiKey::UpdateRaftVoter, run: in_time!(Controller, quorum::update_raft_voter) },
    Row { key: ApiKey::InitializeShareGroupState, run: in_time!(share_state::initialize) },
    Row { key: ApiKey::ReadShareGroupState, run: in_time!(share_state::read) },
    Row { key: ApiKey::WriteShareGroupState, run: in_time!(share_state::write) },
    Row { key: ApiKey::DeleteShareGroupState, run: in_time!(share_state::delete) },
    Row { key: ApiKey::ReadShareGroupStateSummary, run: in_time!(share_state::summary) },
    Row {
        key: ApiKey::StreamsGroupHeartbeat,
        run: by_itself!(groups::streams::streams_group_heartbeat),
    },
    Row {
        key: ApiKey::StreamsGroupDescribe,
        run: at_once!(groups::streams::streams_group_describe),
    },
    Row {
        key: ApiKey::DescribeShareGroupOffsets,
        run: in_time!(groups::share_offsets::describe_share_group_offsets),
    },
    Row {
        key: ApiKey::AlterShareGroupOffsets,
        run: in_time!(groups::share_offsets::alter_share_group_offsets),
    },
    Row {
        key: ApiKey::DeleteShareGroupOffsets,
        run: in_time!(groups::share_offsets::delete_share_group_offsets),
    },
    Row {
        key: ApiKey::StreamsGroupTopologyDescriptionUpdate,
        run: in_time!(groups::topologies::update),
    },
    Row { key: ApiKey::UnregisterController, run: in_time!(Admin, cluster::unregister_controller) },
    Row { key: ApiKey::VltavaScrub, run: in_time!(super::integrity::scrub) },
    Row { key: ApiKey::VltavaManage, run: in_time!(Admin, super::manage::manage) },
    Row { key: ApiKey::VltavaTier, run: in_time!(super::tier::tier) },
];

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
    /// It was not asked for.
    pub(crate) const NOT_ASKED: i32 = i32::MIN;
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
