//! Requests about the cluster itself: most are allowed or refused as a whole.

use std::sync::Arc;

use super::{Access, Guarded, Verdict};
use crate::{
    base::ErrorCode::{self, ClusterAuthorizationFailed},
    metadata::acls::{CLUSTER, Operation, ResourceKind},
    server::context::Role,
    wire::api::{
        acls::{
            AclCreationResult, CreateAclsRequest, CreateAclsResponse, DeleteAclsFilterResult,
            DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest, DescribeAclsResponse,
        },
        client_metrics::{
            GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
            PushTelemetryRequest, PushTelemetryResponse,
        },
        cluster::{
            AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
            AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, DescribeLogDirsRequest,
            DescribeLogDirsResponse, UnregisterBrokerRequest, UnregisterBrokerResponse,
            UnregisterControllerRequest, UnregisterControllerResponse, UpdateFeaturesRequest,
            UpdateFeaturesResponse,
        },
        configs::{ListConfigResourcesRequest, ListConfigResourcesResponse},
        metadata::{DescribeClusterRequest, DescribeClusterResponse},
        partitions::{
            AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
            ElectLeadersRequest, ElectLeadersResponse, ListPartitionReassignmentsRequest,
            ListPartitionReassignmentsResponse, PartitionResult, ReassignablePartitionResponse,
            ReassignableTopicResponse, ReplicaElectionResult,
        },
        quorum::{
            AddRaftVoterRequest, AddRaftVoterResponse, DescribeQuorumRequest,
            DescribeQuorumResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
            UpdateRaftVoterRequest, UpdateRaftVoterResponse,
        },
        quotas::{
            AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
            DescribeClientQuotasResponse, QuotaAlterationResult,
        },
        sasl::{
            AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
            AlterUserScramCredentialsResult, DescribeUserScramCredentialsRequest,
            DescribeUserScramCredentialsResponse, DescribeUserScramCredentialsResult,
            SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
            SaslHandshakeResponse,
        },
        tokens::{
            CreateDelegationTokenRequest, CreateDelegationTokenResponse,
            DescribeDelegationTokenRequest, DescribeDelegationTokenResponse,
            ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
            RenewDelegationTokenRequest, RenewDelegationTokenResponse,
        },
        versions::{ApiVersionsRequest, ApiVersionsResponse},
    },
    wire::manage::{self, ManageRequest, ManageResponse},
    wire::safe_copy::{SyncReplica, SyncRequest, SyncResponse},
    wire::schemas::{SchemasRequest, SchemasResponse},
    wire::scrub::{ScrubRange, ScrubRequest, ScrubResponse, action},
    wire::tier::{self, TierRequest, TierResponse},
    wire::users::{PasswordsRequest, PasswordsResponse},
};

/// Requests that are refused as a whole, with one error.
macro_rules! of_cluster {
    ($($request:ident => $response:ident: $operation:ident;)*) => { $(
        impl Guarded for $request {
            fn guard(&mut self, access: &Arc<Access>) -> Verdict<$response> {
                if access.cluster(Operation::$operation) {
                    return Verdict::Pass;
                }
                let error_code = ClusterAuthorizationFailed;
                Verdict::Rejected($response { error_code, ..Default::default() })
            }
        }
    )* };
}

of_cluster! {
    UpdateFeaturesRequest => UpdateFeaturesResponse: Alter;
    PasswordsRequest => PasswordsResponse: Alter;
    UnregisterBrokerRequest => UnregisterBrokerResponse: Alter;
    UnregisterControllerRequest => UnregisterControllerResponse: Alter;
    ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse: Describe;
    DescribeLogDirsRequest => DescribeLogDirsResponse: Describe;
    DescribeQuorumRequest => DescribeQuorumResponse: Describe;
    AddRaftVoterRequest => AddRaftVoterResponse: Alter;
    RemoveRaftVoterRequest => RemoveRaftVoterResponse: Alter;
    UpdateRaftVoterRequest => UpdateRaftVoterResponse: ClusterAction;
    ListConfigResourcesRequest => ListConfigResourcesResponse: DescribeConfigs;
    DescribeAclsRequest => DescribeAclsResponse: Describe;
    DescribeClientQuotasRequest => DescribeClientQuotasResponse: DescribeConfigs;
}

/// Requests that everybody may send. Delegation tokens have rules of their own, by who owns them.
macro_rules! free {
    ($($request:ident => $response:ident;)*) => { $(
        impl Guarded for $request {
            fn guard(&mut self, _: &Arc<Access>) -> Verdict<$response> {
                Verdict::Pass
            }
        }
    )* };
}

free! {
    ApiVersionsRequest => ApiVersionsResponse;
    SaslHandshakeRequest => SaslHandshakeResponse;
    SaslAuthenticateRequest => SaslAuthenticateResponse;
    GetTelemetrySubscriptionsRequest => GetTelemetrySubscriptionsResponse;
    PushTelemetryRequest => PushTelemetryResponse;
    CreateDelegationTokenRequest => CreateDelegationTokenResponse;
    RenewDelegationTokenRequest => RenewDelegationTokenResponse;
    ExpireDelegationTokenRequest => ExpireDelegationTokenResponse;
    DescribeDelegationTokenRequest => DescribeDelegationTokenResponse;
}

impl Guarded for DescribeClusterRequest {
    /// Brokers show their addresses to everybody; a controller only to operators.
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<DescribeClusterResponse> {
        if access.role == Role::Broker || access.cluster(Operation::Alter) {
            return Verdict::Pass;
        }
        let error_code = ClusterAuthorizationFailed;
        Verdict::Rejected(DescribeClusterResponse { error_code, ..Default::default() })
    }
}

impl Guarded for ElectLeadersRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<ElectLeadersResponse> {
        if access.cluster(Operation::Alter) {
            return Verdict::Pass;
        }
        let error_code = ClusterAuthorizationFailed;
        let refused =
            |id: &i32| PartitionResult { partition_id: *id, error_code, error_message: None };
        let topics = self.topic_partitions.iter().flatten().map(|topic| ReplicaElectionResult {
            topic: topic.topic.clone(),
            partition_result: topic.partitions.iter().map(refused).collect(),
        });
        let replica_election_results = topics.collect();
        Verdict::Rejected(ElectLeadersResponse {
            error_code,
            replica_election_results,
            ..Default::default()
        })
    }
}

impl Guarded for AlterPartitionReassignmentsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<AlterPartitionReassignmentsResponse> {
        if access.cluster(Operation::Alter) {
            return Verdict::Pass;
        }
        let error_code = ClusterAuthorizationFailed;
        let topics = self.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|p| ReassignablePartitionResponse {
                partition_index: p.partition_index,
                error_code,
                error_message: None,
            });
            let partitions = partitions.collect();
            ReassignableTopicResponse { name: topic.name.clone(), partitions }
        });
        let responses = topics.collect();
        Verdict::Rejected(AlterPartitionReassignmentsResponse {
            error_code,
            responses,
            ..Default::default()
        })
    }
}

impl Guarded for CreateAclsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<CreateAclsResponse> {
        if access.cluster(Operation::Alter) {
            return Verdict::Pass;
        }
        let refused =
            AclCreationResult { error_code: ClusterAuthorizationFailed, error_message: None };
        let results = vec![refused; self.creations.len()];
        Verdict::Rejected(CreateAclsResponse { throttle_time_ms: 0, results })
    }
}

impl Guarded for DeleteAclsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<DeleteAclsResponse> {
        if access.cluster(Operation::Alter) {
            return Verdict::Pass;
        }
        let error_code = ClusterAuthorizationFailed;
        let refused = DeleteAclsFilterResult { error_code, ..Default::default() };
        let filter_results = vec![refused; self.filters.len()];
        Verdict::Rejected(DeleteAclsResponse { throttle_time_ms: 0, filter_results })
    }
}

impl Guarded for AlterClientQuotasRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<AlterClientQuotasResponse> {
        if access.cluster(Operation::AlterConfigs) {
            return Verdict::Pass;
        }
        let refused = self.entries.iter().map(|entry| QuotaAlterationResult {
            error_code: ClusterAuthorizationFailed,
            error_message: None,
            entity: entry.entity.clone(),
        });
        let entries = refused.collect();
        Verdict::Rejected(AlterClientQuotasResponse { throttle_time_ms: 0, entries })
    }
}

impl Guarded for DescribeUserScramCredentialsRequest {
    /// As in Kafka there is an error for each user that was named, without the name.
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<DescribeUserScramCredentialsResponse> {
        if access.cluster(Operation::Describe) {
            return Verdict::Pass;
        }
        let error_code = ClusterAuthorizationFailed;
        let refused = DescribeUserScramCredentialsResult { error_code, ..Default::default() };
        let results = vec![refused; self.users.as_ref().map_or(0, Vec::len)];
        Verdict::Rejected(DescribeUserScramCredentialsResponse {
            error_code,
            results,
            ..Default::default()
        })
    }
}

impl Guarded for AlterUserScramCredentialsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<AlterUserScramCredentialsResponse> {
        if access.cluster(Operation::Alter) {
            return Verdict::Pass;
        }
        let users = self.deletions.iter().map(|d| &d.name);
        let mut users: Vec<_> = users.chain(self.upsertions.iter().map(|u| &u.name)).collect();
        users.sort();
        users.dedup();
        let refused = users.into_iter().map(|user| AlterUserScramCredentialsResult {
            user: user.clone(),
            error_code: ClusterAuthorizationFailed,
            error_message: None,
        });
        let results = refused.collect();
        Verdict::Rejected(AlterUserScramCredentialsResponse { throttle_time_ms: 0, results })
    }
}

impl Guarded for AlterReplicaLogDirsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<AlterReplicaLogDirsResponse> {
        if access.cluster(Operation::Alter) {
            return Verdict::Pass;
        }
        let error_code: ErrorCode = ClusterAuthorizationFailed;
        let refused = |partition: &i32| AlterReplicaLogDirPartitionResult {
            partition_index: *partition,
            error_code,
        };
        let topics = self.dirs.iter().flat_map(|dir| &dir.topics);
        let results = topics.map(|topic| AlterReplicaLogDirTopicResult {
            topic_name: topic.name.clone(),
            partitions: topic.partitions.iter().map(refused).collect(),
        });
        let results = results.collect();
        Verdict::Rejected(AlterReplicaLogDirsResponse { throttle_time_ms: 0, results })
    }
}

/// A restore creates topics, users and ACLs, and sets what only brokers may set. The other changes
/// can give up the records of any topic.
impl Guarded for TierRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<TierResponse> {
        let needed: &[Operation] = match self.action {
            tier::action::STATUS | tier::action::PROBE => &[Operation::Describe],
            // It names topics, as the brokers' own requests do.
            tier::action::BACKUP_STATUS | tier::action::BACKUP_STEP => &[Operation::ClusterAction],
            _ => &[Operation::Alter, Operation::ClusterAction],
        };
        if needed.iter().all(|operation| access.cluster(*operation)) {
            return Verdict::Pass;
        }
        let error_message = Some(format!("This needs the ACLs {needed:?} on the cluster."));
        Verdict::Rejected(TierResponse {
            error_code: ClusterAuthorizationFailed,
            error_message,
            ..Default::default()
        })
    }
}

/// The broker that sends it has authorized and audited the registry's client.
impl Guarded for SchemasRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<SchemasResponse> {
        match access.cluster(Operation::ClusterAction) {
            true => Verdict::Pass,
            false => Verdict::Rejected(SchemasResponse {
                error_code: ClusterAuthorizationFailed,
                ..Default::default()
            }),
        }
    }
}

impl Guarded for ManageRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<ManageResponse> {
        let operation = match self.action {
            manage::action::STATUS | manage::action::PLAN => Operation::Describe,
            _ => Operation::Alter,
        };
        let denied = match access.cluster(operation) {
            true => topic_denial(self, access),
            false => Some((ClusterAuthorizationFailed, format!("{operation:?} on the cluster"))),
        };
        if let Some((error_code, needed)) = denied {
            let error_message =
                Some(format!("authorization failed: {} needs {needed}", access.principal));
            return Verdict::Rejected(ManageResponse {
                error_code,
                error_message,
                ..Default::default()
            });
        }
        let can_see = access.topic_filter();
        // They stay in the list, since tools warn by their number and expiry.
        Verdict::Partly(Box::new(move |response: &mut ManageResponse| {
            for topic in response.deleted.iter_mut().filter(|topic| !can_see(&topic.name)) {
                "<hidden>".clone_into(&mut topic.name);
            }
        }))
    }
}

/// A purge deletes a topic and an undelete creates one. Under another name its records come under
/// other ACLs, which is as good as reading them.
fn topic_denial(request: &ManageRequest, access: &Access) -> Option<(ErrorCode, String)> {
    if !matches!(request.action, manage::action::PURGE | manage::action::UNDELETE) {
        return None;
    }
    let (image, id) = (&access.image, request.topic_id);
    let kept = image.management().deleted().get(&id).map(|kept| &*kept.topic.name);
    // This node may be behind the controller. What it does not know takes the right to all topics.
    let old = kept.or_else(|| image.topics().by_id(id).map(|topic| &*topic.name)).unwrap_or("*");
    let needed = if request.action == manage::action::PURGE {
        (!access.cluster_or_topic(Operation::Delete, old)).then_some("Delete on the deleted topic")
    } else if !access.cluster_or_topic(Operation::Create, &request.name) {
        Some("Create on the topic")
    } else {
        (old != request.name && !access.topic(Operation::Read, old))
            .then_some("Read on the deleted topic")
    };
    needed.map(|needed| (ErrorCode::TopicAuthorizationFailed, needed.to_owned()))
}

impl Guarded for ScrubRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<ScrubResponse> {
        let (operation, name) = match self.action {
            action::DESCRIBE => (Operation::Describe, "Describe"),
            action::START | action::DIGEST | action::SKIP | action::DISTRUST => {
                (Operation::Alter, "Alter")
            }
            // READ returns the records of any topic, as a follower's fetch does.
            _ => (Operation::ClusterAction, "ClusterAction"),
        };
        let may_delete = |range: &ScrubRange| {
            let topic = access.image.topics().by_id(range.topic_id);
            topic.is_some_and(|topic| access.topic(Operation::Delete, &topic.name))
        };
        let (error_code, needed) = if !access.cluster(operation) {
            (ClusterAuthorizationFailed, format!("{name} on the cluster"))
        } else if matches!(self.action, action::SKIP | action::DISTRUST)
            && !self.ranges.iter().all(may_delete)
        {
            (ErrorCode::TopicAuthorizationFailed, "Delete on the topic".to_owned())
        } else {
            return Verdict::Pass;
        };
        let error_message =
            Some(format!("authorization failed: {} needs {needed}", access.principal));
        Verdict::Rejected(ScrubResponse { error_code, error_message, ..Default::default() })
    }
}

/// It changes no data, and shows the offsets that ListOffsets does.
impl Guarded for SyncRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<SyncResponse> {
        // Not audited, as a tool that lacks it is not denied for that.
        if access.decide(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER).allowed {
            return Verdict::Pass;
        }

        // Only a move needs that, and it costs much.
        self.replicas.iter_mut().for_each(|replica| replica.reads_back = false);

        // This node may have the replica before its image has the topic.
        let may_describe = |replica: &SyncReplica| {
            let topic = access.image.topics().by_id(replica.topic_id);
            access.topic(Operation::Describe, topic.map_or("*", |topic| &topic.name))
        };
        let (error_code, resource) = if !access.cluster(Operation::Describe) {
            (ClusterAuthorizationFailed, "the cluster")
        } else if !self.replicas.iter().all(may_describe) {
            (ErrorCode::TopicAuthorizationFailed, "the topics")
        } else {
            return Verdict::Pass;
        };

        let message =
            format!("authorization failed: {} needs Describe on {resource}", access.principal);
        Verdict::Rejected(SyncResponse {
            error_code,
            error_message: Some(message),
            replicas: vec![],
        })
    }
}
