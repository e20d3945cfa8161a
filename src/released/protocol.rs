//! Released paths: protocol.

use vltava_app as internal;

released! {
    net [AddressRates ConnInfo ConnLimits ConnectionLimits ConnectionQuota Credentials Descriptors
        Dispatch Listener ListenerConfig ListenerHandle ListenerLimits Memory NetError Payer
        PeerClient PeerConfig Response Service Shared Stream Tickets Tokens begin fetch nonce
        serve_accepted] {
        bucket [Call Store StoreError UPLOAD_BYTES_MAX Upload open]
        credentials [Credentials]
        descriptors [Descriptors]
        fetch [Failure Session fetch fetch_authorized]
        handshake [Failure accept accept_or_tell connect]
        limits [ConnectionLimits ListenerLimits configure]
        listener [Accepted Listener ListenerConfig ListenerHandle Shared serve_accepted]
        memory [Memory]
        peer [PeerClient PeerConfig]
        quota [AddressRates ConnectionLimits ConnectionQuota]
        service [ConnInfo ConnLimits Dispatch Payer PendingResponse Response Service]
        standby [runtime_builder]
        stream [Stream]
        tokens [Tokens]
    }
    pb [] {
        controller [Acl AclFilter AddVoter AllocateProducerIds AllocateProducerIdsReply
            AlterClientQuotas AlterConfigs AlterConfigsReply AlterConfigsResource AlterConfigsResult
            AlterOp AlterPartition AlterPartitionItem AlterPartitionReassignments
            AlterPartitionReassignmentsReply AlterPartitionReply AlterPartitionResult
            AlterScramCredentials AssignReplicasToDirs AssignReplicasToDirsReply BrokerLoad
            ChangeDelegationToken ChangeTier ChangeVotersReply ConfigEntry ConfigResource
            CreatableTopic CreatableTopicConfig CreatableTopicResult CreateAcls
            CreateDelegationToken CreatePartitions CreatePartitionsReply CreatePartitionsTopic
            CreateTopics CreateTopicsReply DelegationToken DeleteAcls DeleteAclsReply
            DeleteTopicResult DeleteTopics DeleteTopicsReply DeletedAcls DescribeQuorum
            DescribeQuorumReply DirAssignment DirAssignmentResult DirList DirUsage ElectLeaders
            ElectLeadersReply Endpoint EpochStart FeatureRange FeatureResult FeatureUpdate
            HeartbeatReply HeartbeatRequest IncrementalAlterConfigs IncrementalAlterConfigsResource
            IsrMember ListPartitionReassignments ListPartitionReassignmentsReply LogPosition Manage
            ManageReply NodeList NodeRemoval OngoingReassignment OngoingTopicReassignment
            PartitionMove PartitionResult QuorumNode QuorumReplica QuotaAlteration QuotaEntity
            QuotaOp ReassignablePartition ReassignableTopic RegisterBroker RegisterBrokerReply
            RegisterController RegisterControllerReply RemoveVoter ReplicaAssignment ReplicaId
            ReplicaReport ReplicaUsage ReportUsage RestorableTopic Result Results ScramDeletion
            ScramUpsertion SubmitReply SubmitRequest TopicBytes TopicPartitionResults
            TopicPartitions TopicResult UnregisterBroker UnregisterBrokerReply UnregisterController
            UpdateFeatures UpdateFeaturesReply UpdateVoter WitnessReport] {
            controller_client [ControllerClient]
            controller_server [Controller ControllerServer SERVICE_NAME]
            manage [Action]
            submit_reply [Reply]
            submit_request [Command]
        }
        metadata [AccessControlEntry BalanceRun BrokerRegistrationChange ClearElr ClientQuota Config
            Decommission DecommissionState DelegationToken DeletedConfig DeletedTopic Endpoint
            FeatureLevel FeatureRange ForgetDeletedTopic MoveState NoOp NodeList Partition
            PartitionChange ProducerIds QuotaEntity Record RecordBatch RegisterBroker
            RegisterController RemoveAccessControlEntry RemoveDelegationToken RemoveScramCredential
            RemoveTopic ReplicaMove ScramCredential Topic UnregisterBroker UnregisterController
            UuidList] {
            record [Kind]
        }
        quorum [AppendReply AppendRequest AttendReply AttendRequest CheckpointBytes CheckpointHeader
            CheckpointPart CheckpointReply Done EnrolReply EnrolRequest LeaderNews LogId Observation
            ObserverPosition Partial RecallReply RecallRequest TransferReply TransferRequest Vote
            VoteReply VoteRequest VoterNode VoterSet Voters] {
            append_reply [Result]
            observation [What]
            observers_client [ObserversClient]
            observers_server [Observers ObserversServer SERVICE_NAME]
            raft_client [RaftClient]
            raft_server [Raft RaftServer SERVICE_NAME]
        }
        tier [Abort Backup Chunk Commit Config Epoch Extent Head Layout List Offsets Page
            PartitionHead Segment Summary Topic] {
            head [State]
        }
    }
    security [] {
        audit [Attempt Totals count_denial log_decision log_handshake_failure sanitize totals]
        authorizer [Asker Authorizer Decision Why]
        kerberos [Acceptor Credential Initiator Keytab Krb5Conf Proof Refused ReplayCache Service
            Stamp Step TicketExchange]
        login [Client Exchange Identity Known Progress Refusal]
        oauth [Bearer KeySet Refused basic_authorization check denied granted issued message request
            token_of unsigned]
        plain [Refused message user]
        quota [Limited Quotas Window]
        scram [Asked Challenge Client ITERATIONS_MIN LEGACY_NONCE Refused credential salted]
        sealed [open seal]
        tls [Certificate Certificates Client Renewal Server TlsError explain]
        tokens [credential found hmac password]
    }
    wire [ApiKey Chunk DecodeError EncodeError Message Reader Records Request RequestHeader Ver
        Writer] {
        api [] {
            acls [AclCreation AclCreationResult AclDescription CreateAclsRequest CreateAclsResponse
                DeleteAclsFilter DeleteAclsFilterResult DeleteAclsMatchingAcl DeleteAclsRequest
                DeleteAclsResponse DescribeAclsRequest DescribeAclsResource DescribeAclsResponse]
            client_metrics [GetTelemetrySubscriptionsRequest GetTelemetrySubscriptionsResponse
                PushTelemetryRequest PushTelemetryResponse]
            cluster [AlterReplicaLogDir AlterReplicaLogDirPartitionResult AlterReplicaLogDirTopic
                AlterReplicaLogDirTopicResult AlterReplicaLogDirsRequest AlterReplicaLogDirsResponse
                DescribableLogDirTopic DescribeLogDirsPartition DescribeLogDirsRequest
                DescribeLogDirsResponse DescribeLogDirsResult DescribeLogDirsTopic FeatureUpdateKey
                InitProducerIdRequest InitProducerIdResponse UnregisterBrokerRequest
                UnregisterBrokerResponse UnregisterControllerRequest UnregisterControllerResponse
                UpdatableFeatureResult UpdateFeaturesRequest UpdateFeaturesResponse]
            configs [AlterConfigsRequest AlterConfigsResource AlterConfigsResourceResponse
                AlterConfigsResponse AlterableConfig ConfigResource DescribeConfigsRequest
                DescribeConfigsResource DescribeConfigsResourceResult DescribeConfigsResponse
                DescribeConfigsResult DescribeConfigsSynonym IncrementalAlterConfigsRequest
                IncrementalAlterConfigsResource IncrementalAlterConfigsResponse
                IncrementalAlterableConfig ListConfigResourcesRequest ListConfigResourcesResponse]
            consumer_groups [ConsumerGroupDescribeRequest ConsumerGroupDescribeResponse
                ConsumerGroupDescribed ConsumerGroupHeartbeatRequest ConsumerGroupHeartbeatResponse
                ConsumerGroupMember DescribedAssignment DescribedTopicPartitions HeartbeatAssignment
                HeartbeatTopicPartitions]
            controllers [AllocateProducerIdsRequest AllocateProducerIdsResponse
                AlterPartitionPartition AlterPartitionRequest AlterPartitionResponse
                AlterPartitionTopic AlteredPartition AlteredPartitionTopic
                AssignReplicasToDirsRequest AssignReplicasToDirsResponse AssignedDirectory
                AssignedPartition AssignedTopic BrokerHeartbeatRequest BrokerHeartbeatResponse
                BrokerRegistrationRequest BrokerRegistrationResponse ControllerEndpoint
                DirectoryPartition DirectoryReplicas DirectoryTopic EnvelopeRequest EnvelopeResponse
                FetchSnapshotRequest FetchSnapshotResponse FetchedSnapshot FetchedSnapshotTopic
                IsrMember KnownLeader PrincipalData RegisteredFeature RegisteredListener
                SnapshotPartition SnapshotTopic WantedSnapshot]
            fetch [AbortedTransaction EpochEndOffset FetchPartition FetchRequest FetchResponse
                FetchTopic FetchableTopicResponse ForgottenTopic PartitionData ReplicaState
                SnapshotId]
            group_offsets [OffsetCommitRequest OffsetCommitRequestPartition OffsetCommitRequestTopic
                OffsetCommitResponse OffsetCommitResponsePartition OffsetCommitResponseTopic
                OffsetDeleteRequest OffsetDeleteRequestPartition OffsetDeleteRequestTopic
                OffsetDeleteResponse OffsetDeleteResponsePartition OffsetDeleteResponseTopic
                OffsetFetchRequest OffsetFetchRequestGroup OffsetFetchRequestTopic
                OffsetFetchRequestTopics OffsetFetchResponse OffsetFetchResponseGroup
                OffsetFetchResponsePartition OffsetFetchResponsePartitions OffsetFetchResponseTopic
                OffsetFetchResponseTopics]
            groups [Coordinator DeletableGroupResult DeleteGroupsRequest DeleteGroupsResponse
                DescribeGroupsRequest DescribeGroupsResponse DescribedGroup DescribedGroupMember
                FindCoordinatorRequest FindCoordinatorResponse HeartbeatRequest HeartbeatResponse
                JoinGroupRequest JoinGroupRequestProtocol JoinGroupResponse JoinGroupResponseMember
                LeaveGroupRequest LeaveGroupResponse ListGroupsRequest ListGroupsResponse
                ListedGroup MemberIdentity MemberResponse SyncGroupRequest
                SyncGroupRequestAssignment SyncGroupResponse]
            metadata [Cursor DescribeClusterBroker DescribeClusterRequest DescribeClusterResponse
                DescribeTopicPartitionsRequest DescribeTopicPartitionsResponse
                DescribeTopicPartitionsResponsePartition DescribeTopicPartitionsResponseTopic
                MetadataRequest MetadataRequestTopic MetadataResponse MetadataResponseBroker
                MetadataResponsePartition MetadataResponseTopic TopicRequest]
            offsets [DeleteRecordsPartition DeleteRecordsPartitionResult DeleteRecordsRequest
                DeleteRecordsResponse DeleteRecordsTopic DeleteRecordsTopicResult
                DescribeProducersPartitionResult DescribeProducersRequest DescribeProducersResponse
                DescribeProducersTopic DescribeProducersTopicResult EpochEndOffset
                ListOffsetsPartition ListOffsetsPartitionResponse ListOffsetsRequest
                ListOffsetsResponse ListOffsetsTopic ListOffsetsTopicResponse
                OffsetForLeaderEpochRequest OffsetForLeaderEpochResponse OffsetForLeaderPartition
                OffsetForLeaderTopic OffsetForLeaderTopicResult ProducerState]
            partitions [AlterPartitionReassignmentsRequest AlterPartitionReassignmentsResponse
                ElectLeadersRequest ElectLeadersResponse ListPartitionReassignmentsRequest
                ListPartitionReassignmentsResponse ListPartitionReassignmentsTopics
                OngoingPartitionReassignment OngoingTopicReassignment PartitionResult
                ReassignablePartition ReassignablePartitionResponse ReassignableTopic
                ReassignableTopicResponse ReplicaElectionResult TopicPartitions]
            produce [BatchIndexAndErrorMessage LeaderIdAndEpoch NodeEndpoint PartitionProduceData
                PartitionProduceResponse ProduceRequest ProduceResponse TopicProduceData
                TopicProduceResponse]
            quorum [AddRaftVoterRequest AddRaftVoterResponse CurrentLeader DescribeQuorumRequest
                DescribeQuorumResponse KRaftVersionFeature QuorumListener QuorumNode QuorumPartition
                QuorumPartitionRequest QuorumReplica QuorumTopic QuorumTopicRequest
                RemoveRaftVoterRequest RemoveRaftVoterResponse UpdateRaftVoterRequest
                UpdateRaftVoterResponse]
            quotas [AlterClientQuotasRequest AlterClientQuotasResponse DescribeClientQuotasRequest
                DescribeClientQuotasResponse QuotaAlteration QuotaAlterationResult QuotaEntity
                QuotaEntry QuotaFilterComponent QuotaOp QuotaValue]
            sasl [AlterUserScramCredentialsRequest AlterUserScramCredentialsResponse
                AlterUserScramCredentialsResult DescribeUserScramCredentialsRequest
                DescribeUserScramCredentialsResponse DescribeUserScramCredentialsResult
                SaslAuthenticateRequest SaslAuthenticateResponse SaslHandshakeRequest
                SaslHandshakeResponse ScramCredentialDeletion ScramCredentialInfo
                ScramCredentialUpsertion ScramUserName]
            share_fetch [AcknowledgePartition AcknowledgeTopic AcknowledgementBatch AcquiredRecords
                ShareAcknowledgePartitionData ShareAcknowledgeRequest ShareAcknowledgeResponse
                ShareAcknowledgeTopicResponse ShareFetchPartition ShareFetchRequest
                ShareFetchResponse ShareFetchTopic ShareFetchableTopicResponse ShareForgottenTopic
                ShareLeader SharePartitionData]
            share_groups [AlterShareGroupOffsetsRequest AlterShareGroupOffsetsRequestPartition
                AlterShareGroupOffsetsRequestTopic AlterShareGroupOffsetsResponse
                AlterShareGroupOffsetsResponsePartition AlterShareGroupOffsetsResponseTopic
                DeleteShareGroupOffsetsRequest DeleteShareGroupOffsetsRequestTopic
                DeleteShareGroupOffsetsResponse DeleteShareGroupOffsetsResponseTopic
                DescribeShareGroupOffsetsRequest DescribeShareGroupOffsetsRequestGroup
                DescribeShareGroupOffsetsRequestTopic DescribeShareGroupOffsetsResponse
                DescribeShareGroupOffsetsResponseGroup DescribeShareGroupOffsetsResponsePartition
                DescribeShareGroupOffsetsResponseTopic ShareGroupAssignment
                ShareGroupDescribeRequest ShareGroupDescribeResponse ShareGroupDescribed
                ShareGroupHeartbeatRequest ShareGroupHeartbeatResponse ShareGroupMember
                ShareGroupTopicPartitions ShareHeartbeatAssignment ShareHeartbeatTopicPartitions]
            share_state [DeleteShareGroupStateRequest DeleteShareGroupStateResponse DeleteStateData
                DeleteStatePartition InitializeShareGroupStateRequest
                InitializeShareGroupStateResponse InitializeStateData InitializeStatePartition
                ReadShareGroupStateRequest ReadShareGroupStateResponse
                ReadShareGroupStateSummaryRequest ReadShareGroupStateSummaryResponse ReadStateData
                ReadStatePartition ReadStatePartitionResult ReadStateResult
                ReadStateSummaryPartitionResult ReadStateSummaryResult ShareStateBatch
                StatePartitionResult StateResult WriteShareGroupStateRequest
                WriteShareGroupStateResponse WriteStateData WriteStatePartition]
            streams_groups [StreamsAssignment StreamsCopartitionGroup StreamsDescribedSubtopology
                StreamsDescribedTopology StreamsEndpoint StreamsEndpointPartitions
                StreamsGlobalStore StreamsGroupDescribeRequest StreamsGroupDescribeResponse
                StreamsGroupDescribed StreamsGroupHeartbeatRequest StreamsGroupHeartbeatResponse
                StreamsGroupMember StreamsGroupTopologyDescriptionUpdateRequest
                StreamsGroupTopologyDescriptionUpdateResponse StreamsKeyValue StreamsNode
                StreamsStatus StreamsSubtopology StreamsSubtopologyDescription StreamsTaskIds
                StreamsTaskOffset StreamsTopicInfo StreamsTopicPartitions StreamsTopology
                StreamsTopologyDescription]
            tokens [CreatableRenewers CreateDelegationTokenRequest CreateDelegationTokenResponse
                DescribeDelegationTokenOwner DescribeDelegationTokenRequest
                DescribeDelegationTokenResponse DescribedDelegationToken
                DescribedDelegationTokenRenewer ExpireDelegationTokenRequest
                ExpireDelegationTokenResponse RenewDelegationTokenRequest
                RenewDelegationTokenResponse]
            topics [CreatableReplicaAssignment CreatableTopic CreatableTopicConfig
                CreatableTopicConfigs CreatableTopicResult CreatePartitionsAssignment
                CreatePartitionsRequest CreatePartitionsResponse CreatePartitionsTopic
                CreatePartitionsTopicResult CreateTopicsRequest CreateTopicsResponse
                DeletableTopicResult DeleteTopicState DeleteTopicsRequest DeleteTopicsResponse]
            txn [AddOffsetsToTxnRequest AddOffsetsToTxnResponse AddPartitionsToTxnPartitionResult
                AddPartitionsToTxnRequest AddPartitionsToTxnResponse AddPartitionsToTxnResult
                AddPartitionsToTxnTopic AddPartitionsToTxnTopicResult AddPartitionsToTxnTransaction
                DescribeTransactionsRequest DescribeTransactionsResponse DescribedTransactionState
                DescribedTransactionTopic EndTxnRequest EndTxnResponse ListTransactionsRequest
                ListTransactionsResponse ListedTransactionState STATES TxnOffsetCommitRequest
                TxnOffsetCommitRequestPartition TxnOffsetCommitRequestTopic TxnOffsetCommitResponse
                TxnOffsetCommitResponsePartition TxnOffsetCommitResponseTopic WritableTxnMarker
                WritableTxnMarkerPartitionResult WritableTxnMarkerResult WritableTxnMarkerTopic
                WritableTxnMarkerTopicResult WriteTxnMarkersRequest WriteTxnMarkersResponse]
            versions [ApiVersion ApiVersionsRequest ApiVersionsResponse FinalizedFeatureKey
                SupportedFeatureKey]
        }
        codec [Chunk DecodeError EncodeError Reader Ver Writer to_bytes]
        fields [Field Nullable]
        frame [ApiKey RequestHeader api_key_of decode_request_header decode_response
            decode_response_header encode_request encode_response]
        manage [BrokerLoad ManageRequest ManageResponse NodeRemoval PartitionMove RestorableTopic
            SOFTWARE] {
            action [CANCEL CANCEL_DECOMMISSION DECOMMISSION PLAN PURGE RUN STATUS UNDELETE]
        }
        message [Message Request]
        metadata_log [AccessControlEntryRecord BrokerRegistrationChangeRecord ClearElrRecord
            ClientQuotaRecord ConfigRecord DelegationTokenRecord FeatureLevelRecord
            FenceBrokerRecord Framed MetadataRecord PartitionChangeRecord PartitionRecord
            ProducerIdsRecord RecordedEndpoint RecordedEntity RecordedFeature RegisterBrokerRecord
            RemoveAccessControlEntryRecord RemoveDelegationTokenRecord RemoveTopicRecord
            RemoveUserScramCredentialRecord TopicRecord UnfenceBrokerRecord UnregisterBrokerRecord
            UnregisterControllerRecord UserScramCredentialRecord ZkMigrationStateRecord framed]
        records [Records]
        #[cfg(feature = "sim")]
        sample [Sample Source Visitor]
        scrub [DIGEST_BYTES METADATA_TOPIC SOFTWARE ScrubCorruption ScrubEpoch ScrubRange
            ScrubRangeResult ScrubRequest ScrubResponse] {
            action [DESCRIBE DIGEST DISTRUST READ SKIP START]
        }
        tier [TierRequest TierResponse TieredTopic] {
            action [PROBE RESTORE STATUS]
        }
    }
}
