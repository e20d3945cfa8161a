//! Released paths: storage.

use vltava_app as internal;

released! {
    base [Durations ErrorCode LeaderEpoch Mono Mutant NodeId Now Offset PartitionId Principal
        TopicPartition Uuid mutant] {
        blocking [CHECK_INTERVAL Hook Mutex MutexGuard Replaceable call is_abandoned lock
            lock_unless set_hook]
        civil [Civil]
        counters [CLEANED_BYTES CLEANER_FAILURES CLEANINGS Counter ELECTIONS UNCLEAN_ELECTIONS
            count_error errors]
        durations [BOUNDS_MICROS Counted Durations]
        error_code [ErrorCode]
        ids [BadUuid LeaderEpoch NodeId Offset PartitionId TopicPartition Uuid]
        limits [BATCH_HEADER_BYTES IN_FLIGHT_PER_CONNECTION_MAX LOG_OVERHEAD_BYTES
            METADATA_BATCH_BYTES_MAX PARTITIONS_PER_CREATE_MAX PRODUCER_BATCHES_RETAINED
            PRODUCER_ID_BLOCK TOPIC_NAME_LEN_MAX descriptors_for_clients descriptors_for_nodes
            open_log_files_max suspicion_slack]
        mutant [Mutant mutant #[cfg(feature = "mutants")] plant]
        ports [Clock DirEntry Entropy File FileLock FileSlice Fs OpenMode Space Volume]
        principal [NoPrincipal Principal USER]
        re2 [expand_quotes]
        repeats [Counted Origin Repeats]
        time [Mono Now]
    }
    config [CompressionType ConfigSource Endpoint Layers Listener Problem Problems SecurityProtocol
        ServerConfig Settings ShareGroupSettings ShareReset Sources TimestampType TopicConfig
        TopicConfigError Voter] {
        client_metrics [Subscription describe is_list validate]
        describe [ConfigEntry Synonym describe_broker describe_cluster_default describe_topic]
        docs [markdown]
        dynamic [VALUE_UNITS_MAX check_cordoned check_length check_pools validate_broker_configs]
        endpoint [Endpoint SecurityProtocol Voter check_distinct listener_prefix parse_host_port
            parse_http_listener parse_ip_limits parse_listener parse_protocol_map parse_reachable
            parse_voter]
        group [describe_group validate]
        http [AnonymousAccess HTTPS Https SCHEMA_REGISTRY SchemaRegistry SignInMethods]
        #[deprecated = "moved to `config::keys::ignored`"]
        ignored [Ignored find]
        jaas [LoginModule Secret Sections expand_properties file_of java_property parse_module
            parse_sections]
        kerberos [KerberosLogin KerberosTerms NameRules SERVICE_NAME]
        keys [Beside Key Kind Mode Rule Scope Shape is_group_or_subscription_key nearest server_key
            server_keys server_synonyms topic_key topic_keys] {
            client_metrics []
            cluster [ClusterConfig]
            group_coordinator [GroupConfig]
            groups [ShareGroupSettings]
            http [HttpConfig]
            ignored [Ignored find]
            logging [LoggingConfig]
            logs [LogsConfig]
            network [NetConfig]
            node []
            quorum [QuorumConfig]
            replication [ReplicaConfig]
            security [SecurityConfig]
            share_coordinator [ShareCoordinatorConfig]
            share_groups [ShareConfig]
            streams_groups [StreamsConfig]
            tier [TierKeys]
            topics [TopicConfig]
            transactions [TransactionConfig]
        }
        layers [ConfigSource Layers]
        legacy [DEFAULTS Release TIMESTAMP_BOUNDS TIMESTAMP_DIFFERENCE raised release
            split_timestamp_difference stored_value translate_topic]
        load [Loaded Origin Problem Problems Setting Settings Sources is_custom_class key_of load
            raw split_listener_prefix] {
            container [Container Formatting InitialTopic TAKEOVER account check_cluster_id edits
                expand_files explain formatting initial_topics mounted_file wants_takeover
                without_volume zookeeper_address]
            given [client_properties]
            java [OPTIONS properties_in property system_properties]
            properties [Entry decode line parse read strict]
            text [UNREADABLE decode is_invisible is_odd_blank]
        }
        meta_properties [DirState Ensemble Identity IdentityError METADATA_LOG META_PROPERTIES
            META_PROPERTIES_BYTES_MAX MetaProperties]
        mirror [CLIENT LATE Mirror ORIGIN Origin PROMOTE REPORT SOURCE STAGE Stage TOPICS UNFINISHED
            WATCH is_below_leap is_mirror_key]
        oauth [TokenClient TokenSource TokenTerms] {
            strimzi [JwksCredential OVERRIDES StrimziTerms UsernameClaim overrides]
        }
        principals [Pattern PrincipalRules]
        #[deprecated = "moved to `config::load::properties`"]
        properties [BadEscape Entry decode line parse read strict]
        sasl [ListenerSasl Login Mechanism]
        #[deprecated = "moved to `config::keys`"]
        sections [ClusterConfig GroupConfig LoggingConfig LogsConfig NetConfig QuorumConfig
            ReplicaConfig ShareConfig ShareCoordinatorConfig TransactionConfig]
        server [Listener ReplicationRates Roles ServerConfig]
        share_group [ShareGroupSettings ShareReset check_dead_letter_topic]
        tier [ENCRYPTION_KEY KAFKA_METADATA_TOPIC Location Service TierConfig TierKeys URL
            check_disabling is_never_tiered]
        tls [Broken ClientAuth Place SUITES Store Tls Version]
        topic [Cleanup CompressionType TimestampType TopicConfig TopicConfigError
            validate_topic_configs]
        value [FromValue Value split_list]
    }
    log [AbortEntry AbortedTxn Appended Assignment CleanEntry CleanError CleanStats CleanTerms
        Cleaning Closing CorruptLogs CorruptRange DeletionReason DirState Dirt EpochEnd Expired
        FileCache FlushDone FlushDriver FlushMark FlushTicket FoundBatch FoundPartition Leftover Log
        LogConfig LogDir LogError LogInit OffsetFile OpenTxn Origin ProducerEntry RATIO_WHOLE
        ReadSlices Recovery SLOT_BYTES Scanner ShelfMarks Span VerificationGuard Ward] {
        checkpoint [BadCheckpoint CHECKPOINT_BYTES_MAX lines offsets_text parse_offsets text]
        dir [LogDir METADATA_LOG OffsetFile] {
            flush_driver [FlushDone FlushDriver]
        }
        epochs [EpochEnd]
        error [LogError]
        files [FileCache FileRef]
        #[deprecated = "moved to `log::dir::flush_driver`"]
        flush_driver [FlushDone FlushDriver]
        integrity [Expected Interrupted LogAccess MANIFEST Manifest ManifestEntry PeerRead Peers
            Repaired ScrubScope digest read_for_peer repair scrub scrub_offline]
        names [CLEANED CORRUPT DELETED EPOCHS Fate INDEX KAFKA_EPOCHS LOG PARTITION_METADATA SHELVED
            SNAPSHOT START_MARKER SUMMARY SWAP TIME_INDEX TMP TXN_INDEX doomed_dir file
            parse_doomed_dir parse_file quarantined topic_id_in]
        producers [AbortedTxn OpenTxn ProducerEntry SeenBatch] {
            snapshot [SNAPSHOT_BYTES_MAX decode encode]
        }
        #[deprecated = "moved to `log`"]
        retention [DeletionReason Expired]
        settings [LogConfig]
        #[deprecated = "moved to `log::producers::snapshot`"]
        snapshot [SNAPSHOT_BYTES_MAX decode encode]
    }
    metadata [BrokerRegistration ConfigResource ControllerRegistration Delta Endpoint History Image
        LeaderRecoveryState Loader PartitionDiff PartitionRegistration Position Record RecordError
        ReplayError ResourceType Topic Update VersionRange] {
        acls [Acl AclFilter Acls CLUSTER Operation PatternKind Permission ResourceKind
            ResourcePattern WILDCARD of_principal]
        brokers [BrokerRegistration Brokers ControllerRegistration Endpoint SupportedFeatures
            VersionRange]
        configs [ConfigResource Configs Properties ResourceType]
        credentials [DelegationToken DelegationTokens ScramCredential ScramCredentials
            ScramMechanism]
        delta [Delta PartitionDiff ReplayError]
        features [ELR_VERSION FEATURES Feature Features GROUP_VERSION KRAFT_VERSION Level
            METADATA_VERSION METADATA_VERSIONS METADATA_VERSION_CORDONED
            METADATA_VERSION_DIRECTORIES METADATA_VERSION_MAX METADATA_VERSION_MIN
            METADATA_VERSION_QUIET_SHRINK METADATA_VERSION_SCRAM METADATA_VERSION_TOKENS
            METADATA_VERSION_UNREGISTER MetadataVersion RECORDS_VERSION RECORDS_VERSION_MANAGEMENT
            RECORDS_VERSION_PRODUCER_ID_RESTART RECORDS_VERSION_SECURITY RECORDS_VERSION_TIERS
            REMOTE_STORAGE SHARE_VERSION STREAMS_VERSION TRANSACTION_VERSION feature
            metadata_version metadata_version_of_release oldest_release supported
            supported_of_kafka]
        image [Image Position]
        listing [Thing]
        loader [LoadError Loader Update image_of]
        management [Decommission DeletedTopic Goal Management ManagementRecord ReplicaMove Retained]
        quotas [ClientQuotas EntityKind Limit Limits QuotaEntity]
        record [BrokerRegistrationChange Partition PartitionChange Record RecordError RegisterBroker
            RegisterController decode_batch encode_batch encoded_len]
        tiers [ENABLE Head Key State Summary TAKEN_OVER_OWNER TierRecord Tiers is_plain_name
            is_tiered unsettled]
        topics [Exceptional LeaderRecoveryState PartitionRegistration Topic Topics]
    }
    os [OsClock OsEntropy OsFs PatientFs] {
        access [Owner check_writable is_own_connection lock_holder user]
        clock [OsClock OsEntropy]
        fs [OsFs]
        limits [host_name raise_open_files]
        patient [PatientFs is_passing]
        process [Process Signal Usage become_owner check_writable detach disk_bytes
            keep_files_private listener_on processes signal usage user]
        service [notify]
    }
    record [BatchBuilder BatchError BatchFull BatchHeader Codec Compression ControlType EndTxnMarker
        Filtered Horizon InflateError Left LogDigest ProduceContext Record RecordError RecordIssue
        Records Refusal Retainer Rules Scratch TimestampType Validated inflate validate] {
        batch [BATCH_BODY_AT BatchError BatchHeader CRC_FROM Crc32c MAGIC assign batches check_crc
            claims_transaction crc32c stamp_append_time stamp_max_timestamp]
        bootstrap [BOOTSTRAP_BYTES_MAX BOOTSTRAP_CHECKPOINT BootstrapError BootstrapFile
            DynamicVoter FIRST_CHECKPOINT ScramUser encode_bootstrap encode_first encode_voters
            snapshot_footer snapshot_header]
        builder [BatchBuilder BatchFull RecordHeader]
        compress [Codec Compression InflateError Scratch compress inflate]
        control [ControlType EndTxnMarker control_batch]
        digest [LogDigest]
        records [Record RecordError Records section]
        retain [Filtered Horizon Left Retainer emptied]
        rules [ProduceContext RecordIssue Refusal Rules TimestampType]
        validate [Validated validate]
    }
    telemetry [AUDIT_CHANGES AUDIT_REJECTED REQUESTS TelemetryError change_level init level_of
        reopen]
    #[cfg(feature = "sim")]
    testing [] {
        batches [Batch]
        clock [Seeded SimClock SimEntropy]
        corruption [Corruption]
        fs [Op SimFs]
    }
}
