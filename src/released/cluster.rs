//! Released paths: cluster.

use vltava_app as internal;

released! {
    controller [BrokerLifecycle BrokerSettings BrokerState Carrier ClientError ClientRequest Command
        ConfigSchema ControllerClient ControllerDriver ControllerHandle ControllerRegistration
        ControllerSettings Core Draft EffectiveConfig Outcome Policy Refusal Reply Settings
        TopicDefaults VoterState Voters] {
        command [Command Outcome Refusal Reply SubmitBody SubmitCommand]
        service_driver [add_to]
    }
    coordinator [Appended Bounds Chunk Client ConsumerSettings Coordinators GroupStanding
        MigrationPolicy OffsetsLog Settings ShardLog SharePersister ShareStates Transactions
        partition_for] {
        #[deprecated = "moved to `coordinator::group::assignor`"]
        assignor [Assignor MemberSpec Spec Subscriptions Target]
        #[deprecated = "moved to `coordinator::group::batches`"]
        batches [ReplayError encode encode_in_txn]
        #[deprecated = "moved to `coordinator::group::calls`"]
        calls [Call Client Codes CommitCall CommitPartition CommitReply CommitTopic
            DeleteOffsetsCall DeleteOffsetsReply DescribedGroup DescribedMember Effect EndTxnCall
            FetchCall FetchReply FetchTopic FetchedPartition FetchedTopic HeartbeatCall JoinCall
            JoinReply JoinedMember LeaveCall LeaveReply Leaving ListedGroup Protocol Reply Sight
            SyncCall SyncReply Ticket Token TxnCommitCall TxnWrite]
        #[deprecated = "moved to `coordinator::group::consumer::calls`"]
        calls_consumer [ChangedTopics ConsumerHeartbeatCall ConsumerHeartbeatReply DescribedConsumer
            DescribedConsumerGroup Rebalance Regexes ResolvedRegexes]
        #[deprecated = "moved to `coordinator::group::share::calls`"]
        calls_share_groups [AlterShareOffsetsCall AlterShareOffsetsReply DeleteShareOffsetsCall
            DeleteShareOffsetsReply DescribedShareGroup DescribedShareMember Kept ShareDeletions
            ShareHeartbeatCall ShareHeartbeatReply ShareInitialization]
        #[deprecated = "moved to `coordinator::group::consumer::records`"]
        consumer_records [Change ClassicMember ConsumerRecord CurrentValue Epochs GroupEpoch
            MemberValue Partitions ResolvedRegex TargetEpoch]
        #[deprecated = "moved to `coordinator::group::driver`"]
        driver [Coordinators GroupHost]
        group [] {
            assignor [Assignor MemberSpec Spec Subscriptions Target]
            batches [encode encode_in_txn]
            calls [Call Client Effect ListedGroup Reply Sight]
            classic [] {
                calls [DescribedGroup DescribedMember HeartbeatCall JoinCall JoinReply JoinedMember
                    LeaveCall LeaveReply Leaving Protocol SyncCall SyncReply]
            }
            consumer [] {
                calls [ChangedTopics ConsumerHeartbeatCall ConsumerHeartbeatReply DescribedConsumer
                    DescribedConsumerGroup Rebalance Regexes ResolvedRegexes]
                records [Change ClassicMember ConsumerRecord CurrentValue Epochs GroupEpoch
                    MemberValue Partitions ResolvedRegex TargetEpoch]
            }
            driver [Coordinators GroupHost]
            offsets [] {
                calls [Codes CommitCall CommitPartition CommitReply CommitTopic DeleteOffsetsCall
                    DeleteOffsetsReply EndTxnCall FetchCall FetchReply FetchTopic FetchedPartition
                    FetchedTopic TxnCommitCall TxnWrite]
                deleted [kept_name]
            }
            records [GroupMetadata MemberMetadata Names OffsetAndMetadata Record RecordError
                subscribed_topics]
            regexes [resolve]
            settings [ConsumerSettings MigrationPolicy Settings]
            shard [Shard]
            share [] {
                calls [AlterShareOffsetsCall AlterShareOffsetsReply DeleteShareOffsetsCall
                    DeleteShareOffsetsReply DescribedShareGroup DescribedShareMember Kept
                    ShareDeletions ShareHeartbeatCall ShareHeartbeatReply ShareInitialization]
                records [ShareChange ShareCurrentValue ShareMemberValue ShareRecord ShareStateTopics
                    StateTopic]
            }
            standing [GroupStanding]
            streams [] {
                calls [DescribeTopologyCall DescribedStreamsGroup DescribedStreamsMember
                    EndpointPartitions Status StreamsHeartbeatCall StreamsHeartbeatReply TaskOffsets
                    TopicPartitions]
                records [Endpoint Held Pairs StreamsChange StreamsCurrentValue StreamsEpoch
                    StreamsMemberValue StreamsRecord TaskEpochs TaskSets Tasks]
                topology [Configured Copartition InternalTopic Subtopology Topology Trouble]
            }
        }
        #[deprecated = "moved to `coordinator::runtime`"]
        machine [Found Job Load LoadStep Machine ReplayError]
        #[deprecated = "moved to `coordinator::runtime::ports`"]
        ports [Appended Bounds Chunk OffsetsLog ShardLog]
        #[deprecated = "moved to `coordinator::group::records`"]
        records [GroupMetadata MemberMetadata Names OffsetAndMetadata Record RecordError
            subscribed_topics]
        runtime [] {
            calls [Ticket Token]
            load [Found Load LoadStep ReplayError]
            machine [Job Machine]
            ports [Appended Bounds Chunk ShardLog]
            shell_driver [Host Shared Shell Waiter]
            table [Role SharedSlot Slot Table partition_for]
        }
        #[deprecated = "moved to `coordinator::group::settings`"]
        settings [ConsumerSettings MigrationPolicy Settings]
        #[deprecated = "moved to `coordinator::group::shard`"]
        shard [Shard]
        #[deprecated = "moved to `coordinator::share_state::calls`"]
        share_calls [ShareAsk ShareCall ShareEffect ShareReply]
        #[deprecated = "moved to `coordinator::share_state::driver`"]
        share_driver [ShareHost ShareStates]
        #[deprecated = "moved to `coordinator::group::share::records`"]
        share_group_records [ShareChange ShareCurrentValue ShareMemberValue ShareRecord
            ShareStateTopics StateTopic]
        #[deprecated = "moved to `coordinator::share_state::persister`"]
        share_persister [ShareKey SharePersister ShareState ShareSummary ShareWrite StateBatch]
        #[deprecated = "moved to `coordinator::share_state::persister_driver`"]
        share_persister_driver [Persister]
        #[deprecated = "moved to `coordinator::share_state::ports`"]
        share_ports [PrunedLog ShareBroker ShareCoordinator]
        #[deprecated = "moved to `coordinator::share_state::records`"]
        share_records [RecordError ShareRecord ShareValue Snapshot Update encode]
        #[deprecated = "moved to `coordinator::share_state::settings`"]
        share_settings [ShareSettings]
        #[deprecated = "moved to `coordinator::share_state::shard`"]
        share_shard [ShareShard]
        share_state [] {
            calls [ShareAsk ShareCall ShareEffect ShareReply]
            driver [ShareHost ShareStates]
            persister [ShareKey SharePersister ShareState ShareSummary ShareWrite StateBatch]
            persister_driver [Persister]
            ports [PrunedLog ShareBroker ShareCoordinator]
            records [RecordError ShareRecord ShareValue Snapshot Update encode]
            settings [ShareSettings]
            shard [ShareShard]
        }
        #[deprecated = "moved to `coordinator::runtime::table`"]
        table [Role SharedSlot Slot Table partition_for]
        #[deprecated = "moved to `coordinator::group::regexes`"]
        topic_regex [resolve]
        transaction [] {
            calls [AddCall At DescribedTxn EndCall InitCall ListedTxn MarkerAnswer Markers Producer
                TxnCall TxnEffect TxnReply]
            driver [Transactions TxnHost]
            ports [Leader TxnBroker]
            records [NO_PRODUCER_EPOCH NO_PRODUCER_ID RecordError TopicPartition TxnRecord TxnState
                TxnValue encode]
            settings [TxnSettings]
            shard [TxnShard]
        }
        #[deprecated = "moved to `coordinator::transaction::driver`"]
        transactions_driver [Transactions TxnHost]
        #[deprecated = "moved to `coordinator::transaction::records::encode`"]
        txn_batches [encode]
        #[deprecated = "moved to `coordinator::transaction::calls`"]
        txn_calls [AddCall At DescribedTxn EndCall InitCall ListedTxn MarkerAnswer Markers Producer
            TxnCall TxnEffect TxnReply]
        #[deprecated = "moved to `coordinator::transaction::ports`"]
        txn_ports [Leader TxnBroker]
        #[deprecated = "moved to `coordinator::transaction::records`"]
        txn_records [NO_PRODUCER_EPOCH NO_PRODUCER_ID RecordError TopicPartition TxnRecord TxnState
            TxnValue encode]
        #[deprecated = "moved to `coordinator::transaction::settings`"]
        txn_settings [TxnSettings]
        #[deprecated = "moved to `coordinator::transaction::shard`"]
        txn_shard [TxnShard]
    }
    quorum [Address AtRest Caller Connection ControllerEndpoint ControllerListener Dial Doorman
        DynamicVoters Election EntryError Gate KafkaConnections Leadership LogPolicy LoginDial
        METADATA_DIR_NAME MetadataFinding MetadataSource Observer ObserverSettings PeerCheck
        ProposeError Quorum QuorumDescription QuorumError QuorumSettings QuorumTimeouts Relay
        ReplicaDescription STATISTICS Salvage Statistics Subscription TcpDial TlsDial Voter
        VoterChangeError VoterKey begin_with has_metadata read_at_rest salvage serve
        set_aside_corrupt_bootstrap verify_at_rest voters_named]
    replica [] {
        #[deprecated = "moved to `replica::wake_up`"]
        bell [Bell Listeners WakeUp]
        brokers [Brokers]
        cleaner_driver [CleanerDriver CleanerSettings]
        cut_off_driver [start turn_away]
        dirs [Misplaced] {
            moves [FutureReplica]
            moves_driver [Said start]
        }
        #[deprecated = "moved to `replica::fetcher::fetch_driver`"]
        fetch_driver [FetchTerms Fetchers]
        #[deprecated = "moved to `replica::fetcher::frames`"]
        fetch_frames [AskedBounds Asker Bound FETCH_VERSION FetchSize LIST_OFFSETS_VERSION
            bounds_request fetch_request fetched fetcher_of]
        #[deprecated = "moved to `replica::fetcher::plan`"]
        fetch_plan [Answer Ask FetchPlan Key]
        #[deprecated = "moved to `replica::read::session`"]
        fetch_session [FINAL_EPOCH FetchContext FetchSessions INITIAL_EPOCH Look NO_SESSION
            PartitionFetch SessionAsk Told]
        fetcher [] {
            fetch_driver [FetchTerms Fetchers]
            frames [AskedBounds Asker Bound FETCH_VERSION FetchSize LIST_OFFSETS_VERSION
                bounds_request fetch_request fetched fetcher_of]
            plan [Answer Ask FetchPlan Key]
        }
        #[deprecated = "moved to `replica::partition::follower`"]
        follower [FetchPosition FetchedPartition Followed Follower LeaderBounds]
        integrity [ScrubSettings ScrubTotals Scrubber ScrubberInit]
        isr_driver [IsrDriver]
        isr_queue [IsrQueue]
        late_txns_driver [LateTxns start]
        #[deprecated = "moved to `replica::partition::leader`"]
        leader [FollowerAt IsrAnswer IsrNext IsrProposal Leader Remote Standing]
        life [Life]
        lost_driver [LostLeaders]
        #[deprecated = "moved to `replica::dirs::moves`"]
        moves [FutureReplica]
        #[deprecated = "moved to `replica::dirs::moves_driver`"]
        moves_driver [Said start]
        partition [AWAITS_BUCKET Committed Found Isolation Marks Partition Reading Receipt Refusal
            Role Served TimedOffset] {
            follower [FetchPosition FetchedPartition Followed Follower LeaderBounds]
            lead [FollowerRead]
            leader [FollowerAt IsrAnswer IsrNext IsrProposal Leader Remote Standing]
            timed [NONE_YET]
        }
        #[deprecated = "moved to `replica::partition::lead`"]
        partition_lead [FollowerFound FollowerRead]
        publish [Following LeadershipChange Office Published]
        quota [Quota Quotas Rate Throttled ThrottledReplicas]
        read [] {
            fetch [Allowed Fetch FetchAsk Reader]
            read_driver [Pass Seen finish]
            session [FINAL_EPOCH FetchContext FetchSessions INITIAL_EPOCH Look NO_SESSION
                PartitionFetch SessionAsk Told]
        }
        settings [PartitionSettings Writers]
        slot [Awaited Led Slot Standing Usage]
        table [Acks Dir Recovery ReplicaTable Slot TopicRef]
        tiered [Backlog Host Job TopicStatus Work Worker] {
            driver [TierDriver is_janitor]
            plan [Lag View]
        }
        traffic [Counted Replication Traffic]
        txn [Origin VerificationGuard]
        upkeep_driver [Intervals Work close_clean close_responsive retention_of start
            write_cleaner_points write_manifests write_recovery_points write_recovery_points_in]
        waiters [Waiters]
        wake_up [Listeners WakeUp]
    }
    server [Broker Clients Controller Requests TopicNames] {
        api [] {
            configs [incremental_alter_configs]
            creation [Creations create]
        }
        client_metrics [Asked Client ClientMetrics Sample]
        context [Admin Broker Caller NodeAddress Role Software layers owned]
        dead_letters [put settings_of]
        dispatch [Clients Session]
        end_offsets [Ends Name Unread latest unread]
        integrity [MetadataScrubber ScrubCorruption metadata_corruption]
        issuers [Issuers]
        members [Members]
        pipeline [Pipeline]
        producer_ids [ProducerIds]
        requests [Requests]
        throttle [Allowance]
        turns [Turns]
        txn_verifier [Verifier]
    }
    share [SharePartitions] {
        acknowledge [AckBatch AckType]
        acquire [Acquire AcquireMode Acquired]
        batches [LogBatch Unread aborted cut headers part_of]
        dead_letters [Cause DeadLetterQueues DeadLetters]
        fetch_driver [Got ShareFetch ShareFetchAsk]
        #[deprecated = "moved to `share::removed_partitions::RemovedPartitions`"]
        leavers [Leavers]
        partition [SharePartition WriteNo]
        removed_partitions [RemovedPartitions]
        session [Disconnected Ended FINAL_EPOCH INITIAL_EPOCH PartitionKey SessionKey ShareSessions
            Told]
        settings [GroupSettings OffsetReset ShareSettings]
        table_driver [Acked SharePartitions]
    }
    tier [Counter Edit Miss Newest Pace Remote RemoteRead SegmentIndex Settings Tier] {
        adopt [Candidate chain]
        backup_driver [backup_of]
        build [Builder Built CHUNK_BYTES Facts]
        foreign [Described Frames Manifest]
        list [Expiry Summarized decode epoch_at epochs_between total]
        names [Folder INDEXES LISTS LOG MANIFEST PAGE ROOT SUFFIXES is_intact is_root list_name
            parse_object sequence_of]
        owner_driver [CHECK_LASTS_MS Owner]
    }
}
