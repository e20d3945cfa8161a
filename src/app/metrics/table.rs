//! THE table of metrics. Whoever writes one names its row, and `docs/metrics.md` is made of the rows. The
//! names are those that people's dashboards have: what the JMX exporter makes of Kafka's beans by the
//! usual rules, and those of `kafka_exporter`. What neither has begins with `vltava_`.

/// What kind of number it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// It goes up and down.
    Gauge,
    /// It only grows; its name ends with `_total`.
    Counter,
    /// Durations in seconds, counted by length.
    Histogram,
}

/// One row.
#[derive(Debug, Clone, Copy)]
pub struct Metric {
    /// Its name, without `_total`.
    pub name: &'static str,
    /// What it is.
    pub kind: Kind,
    /// Labels that its samples may have.
    pub labels: &'static [&'static str],
    /// Its description, as its doc comment has it.
    pub doc: &'static str,
    /// The JMX bean or the exporter that it stands for; empty if there was none.
    pub replaces: &'static str,
}

impl Metric {
    /// Its description, in one line.
    #[must_use]
    pub(crate) fn help(&self) -> &'static str {
        self.doc.trim_start()
    }

    /// The name that queries use.
    #[must_use]
    pub fn full_name(&self) -> String {
        match self.kind {
            Kind::Counter => format!("{}_total", self.name),
            Kind::Gauge | Kind::Histogram => self.name.to_owned(),
        }
    }
}

/// What all names of the table begin with.
const BEGINNINGS: [&str; 3] = ["kafka_", "process_", "vltava_"];

/// Whether a name could be one of the table, now or some day.
#[must_use]
pub(super) fn is_ours(name: &str) -> bool {
    BEGINNINGS.iter().any(|beginning| name.starts_with(beginning))
}

macro_rules! metrics {
    ($($subject:literal {$(
        $(#[doc = $doc:literal])+
        $id:ident: $kind:ident $name:literal $([$($label:literal),+])? $(for $jmx:literal)?;
    )+})+) => {
        $($(
            $(#[doc = $doc])+
            pub const $id: Metric = Metric {
                name: $name,
                kind: Kind::$kind,
                labels: &[$($($label),+)?],
                doc: concat!($($doc),+),
                replaces: concat!($($jmx)?),
            };
        )+)+
        /// All rows by subject.
        pub const SUBJECTS: &[(&str, &[Metric])] = &[$(($subject, &[$($id),+])),+];
    };
}

metrics! {
    "Process" {
        /// Cluster id and node id; always 1. The alerts and the dashboard find the nodes by it.
        NODE_INFO: Gauge "vltava_node_info" ["cluster_id", "node_id"]
            for "kafka.server:type=KafkaServer,name=ClusterId";
        /// Process start time, in seconds since the Unix epoch.
        BEGAN: Gauge "process_start_time_seconds" for "java.lang:type=Runtime,name=StartTime";
        /// Resident memory, in bytes.
        MEMORY: Gauge "process_resident_memory_bytes" for "java.lang:type=Memory";
        /// Open file descriptors, including sockets.
        OPEN_FILES: Gauge "process_open_fds"
            for "java.lang:type=OperatingSystem,name=OpenFileDescriptorCount";
        /// CPU time, in seconds.
        CPU: Counter "process_cpu_seconds" for "java.lang:type=OperatingSystem,name=ProcessCpuTime";
        /// Bytes that the process has read from storage, not from the page cache. It only grows.
        DISK_READ: Gauge "kafka_server_kafkaserver_linux_disk_read_bytes"
            for "kafka.server:type=KafkaServer,name=linux-disk-read-bytes";
        /// Bytes that the process has written to storage. It only grows.
        DISK_WRITTEN: Gauge "kafka_server_kafkaserver_linux_disk_write_bytes"
            for "kafka.server:type=KafkaServer,name=linux-disk-write-bytes";
        /// Time from process start until the node was ready for clients, in seconds.
        START: Gauge "vltava_start_seconds";
        /// The oldest data format whose releases can read the metadata. It limits a rollback.
        FORMAT_LEVEL: Gauge "vltava_metadata_format_level";
        /// Logs found at startup, in all log directories.
        LOGS_FOUND: Gauge "vltava_recovery_logs_found"
            for "kafka.log:type=LogManager,name=remainingLogsToRecover";
        /// Logs whose loading has finished at startup.
        LOGS_OPENED: Gauge "vltava_recovery_logs_opened"
            for "kafka.log:type=LogManager,name=remainingLogsToRecover";
        /// Configuration warnings, which are logged at startup.
        CONFIG_WARNINGS: Gauge "vltava_config_warnings";
    }
    "Broker" {
        /// Configuration changes from clients that this broker rejected.
        CONFIG_REJECTIONS: Counter "vltava_config_refusals";
        /// Broker state. 1: starting, 2: recovery, 3: running, 6: pending controlled shutdown, 7:
        /// shutting down.
        BROKER_STATE: Gauge "kafka_server_kafkaserver_brokerstate"
            for "kafka.server:type=KafkaServer,name=BrokerState";
        /// Broker id and advertised address; always 1.
        BROKER_INFO: Gauge "kafka_broker_info" ["id", "address"] for "kafka_exporter";
        /// Replicas on this broker.
        REPLICAS: Gauge "kafka_server_replicamanager_partitioncount"
            for "kafka.server:type=ReplicaManager,name=PartitionCount";
        /// Partitions led by this broker.
        LEADERS: Gauge "kafka_server_replicamanager_leadercount"
            for "kafka.server:type=ReplicaManager,name=LeaderCount";
        /// Partitions led by this broker whose ISR is smaller than the replication factor.
        /// Replicas that a reassignment is adding do not count.
        UNDER_REPLICATED: Gauge "kafka_server_replicamanager_underreplicatedpartitions"
            for "kafka.server:type=ReplicaManager,name=UnderReplicatedPartitions";
        /// Those partitions, by the broker whose replica is not in the ISR. Omitted when 0.
        OUT_OF_SYNC: Gauge "vltava_replicas_out_of_sync" ["broker"];
        /// Partitions led by this broker whose ISR is smaller than `min.insync.replicas`. They
        /// reject writes with acks=all.
        UNDER_MIN_ISR: Gauge "kafka_server_replicamanager_underminisrpartitioncount"
            for "kafka.server:type=ReplicaManager,name=UnderMinIsrPartitionCount";
        /// Partitions led by this broker whose ISR size equals `min.insync.replicas`.
        AT_MIN_ISR: Gauge "kafka_server_replicamanager_atminisrpartitioncount"
            for "kafka.server:type=ReplicaManager,name=AtMinIsrPartitionCount";
        /// Replicas in offline log directories.
        OFFLINE_REPLICAS: Gauge "kafka_server_replicamanager_offlinereplicacount"
            for "kafka.server:type=ReplicaManager,name=OfflineReplicaCount";
        /// ISR shrinks of partitions led by this broker.
        ISR_SHRINKS: Counter "kafka_server_replicamanager_isrshrinks"
            for "kafka.server:type=ReplicaManager,name=IsrShrinksPerSec";
        /// ISR expansions of partitions led by this broker.
        ISR_EXPANDS: Counter "kafka_server_replicamanager_isrexpands"
            for "kafka.server:type=ReplicaManager,name=IsrExpandsPerSec";
        /// Bytes of records fetched from other brokers.
        REPLICATION_IN: Counter "kafka_server_brokertopicmetrics_replicationbytesin"
            for "kafka.server:type=BrokerTopicMetrics,name=ReplicationBytesInPerSec";
        /// Bytes of records sent to other brokers.
        REPLICATION_OUT: Counter "kafka_server_brokertopicmetrics_replicationbytesout"
            for "kafka.server:type=BrokerTopicMetrics,name=ReplicationBytesOutPerSec";
        /// Configured replication quotas (`leader`, `follower`, `moves`), in bytes per second.
        QUOTA: Gauge "vltava_replication_quota_bytes_per_second" ["quota"];
        /// Current rate counted against each replication quota, in bytes per second. Replication is
        /// throttled above the quota.
        QUOTA_RATE: Gauge "vltava_replication_throttled_bytes_per_second" ["quota"]
            for "kafka.server:type=LeaderReplication and FollowerReplication, byte-rate";
    }
    "Requests and connections" {
        /// Total request time by API, including waits for other replicas or for records to fetch.
        REQUESTS: Histogram "vltava_request_duration_seconds" ["request"]
            for "kafka.network:type=RequestMetrics,name=TotalTimeMs and RequestsPerSec";
        /// Requests that closed their connection because they were malformed or used an unsupported
        /// API or version.
        UNSERVED: Counter "vltava_requests_unserved";
        /// Error codes in responses. A response counts once for each partition or resource with an error.
        ERRORS: Counter "kafka_network_requestmetrics_errors" ["error"]
            for "kafka.network:type=RequestMetrics,name=ErrorsPerSec";
        /// Idle share of the worker threads in the last 30 s, from 0 to 1.
        NETWORK_IDLE: Gauge "kafka_network_socketserver_networkprocessoravgidle_percent"
            for "kafka.network:type=SocketServer,name=NetworkProcessorAvgIdlePercent";
        /// The same value: one pool of threads serves the network and handles requests.
        HANDLER_IDLE: Gauge "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent"
            for "kafka.server:type=KafkaRequestHandlerPool,name=RequestHandlerAvgIdlePercent";
        /// Open connections.
        CONNECTIONS: Gauge "kafka_server_socket_server_metrics_connection_count" ["listener"]
            for "kafka.server:type=socket-server-metrics, connection-count";
        /// Expiry time of the listener's certificate, in seconds since the Unix epoch.
        CERTIFICATE_ENDS: Gauge "vltava_certificate_expiry_timestamp_seconds" ["listener"];
        /// When the first of the listener's CRLs expires, in seconds since the Unix epoch.
        CRL_EXPIRY: Gauge "vltava_crl_expiry_timestamp_seconds" ["listener"];
        /// 1 while the listener's CRL file cannot be loaded, or has an older CRL than the one in force.
        CRL_RELOAD_FAILED: Gauge "vltava_crl_reload_failed" ["listener"];
        /// Token introspections to which the OAuth provider gave no usable response.
        INTROSPECTION_FAILURES: Counter "vltava_oauth_introspection_failures" ["listener"];
        /// Responses of the schema registry, by HTTP status.
        REGISTRY_RESPONSES: Counter "vltava_registry_responses" ["status"];
        /// Versions of all subjects in the schema registry, with the soft-deleted ones.
        REGISTRY_VERSIONS: Gauge "vltava_registry_versions";
        /// 1 while the schema registry is a mirror's, or has `vltava.registry.protection=off`.
        REGISTRY_READ_ONLY: Gauge "vltava_registry_read_only";
        /// 0 while the schema registry cannot read its topic, and serves only what it knows.
        REGISTRY_AVAILABLE: Gauge "vltava_registry_available";
        /// Estimated memory of the schema registry's schemas and settings, in bytes.
        REGISTRY_BYTES: Gauge "vltava_registry_bytes";
        /// `vltava.registry.max.bytes`, on a broker that serves the schema registry.
        REGISTRY_MAX_BYTES: Gauge "vltava_registry_max_bytes";
        /// Failed authentications: SASL, TLS handshakes, nodes at a controller, web console sign-ins.
        FAILED_AUTHENTICATIONS: Counter "kafka_server_socket_server_metrics_failed_authentication"
            ["listener"] for "kafka.server:type=socket-server-metrics, failed-authentication-total";
        /// Operations that the authorizer denied. Entries filtered from a list are not counted.
        DENIALS: Counter "vltava_authorization_denials" ["resource_type"];
    }
    "Overload" {
        /// 1 if requests waited for the resource during at least half of the last 5 s, else 0. The
        /// resources are `cpu`, `disk`, `request_memory` and `response_memory`.
        OVERLOADED: Gauge "vltava_overloaded" ["resource"];
        /// Requests that wait for the resource: the median of the last 5 s.
        OVERLOAD_WAITING: Gauge "vltava_overload_waiting_requests" ["resource"];
        /// The memory budget for requests, responses, tiered storage and compaction, in bytes.
        MEMORY_BUDGET: Gauge "vltava_memory_budget_bytes";
        /// Bytes of the budget that large requests or large responses hold.
        MEMORY_USED: Gauge "vltava_memory_used_bytes" ["resource"];
        /// Bytes of the budget that are set aside for large requests or large responses.
        MEMORY_LIMIT: Gauge "vltava_memory_limit_bytes" ["resource"];
        /// Threads of the process.
        THREADS: Gauge "process_threads";
        /// The maximum number of threads of the process.
        THREADS_MAX: Gauge "vltava_threads_max";
    }
    "Topics" {
        /// Records written by producers. The sample without a topic is the total, as in Kafka.
        RECORDS_IN: Counter "kafka_server_brokertopicmetrics_messagesin" ["topic"]
            for "kafka.server:type=BrokerTopicMetrics,name=MessagesInPerSec";
        /// Bytes written by producers.
        BYTES_IN: Counter "kafka_server_brokertopicmetrics_bytesin" ["topic"]
            for "kafka.server:type=BrokerTopicMetrics,name=BytesInPerSec";
        /// Bytes sent to consumers.
        BYTES_OUT: Counter "kafka_server_brokertopicmetrics_bytesout" ["topic"]
            for "kafka.server:type=BrokerTopicMetrics,name=BytesOutPerSec";
        /// Batches received from producers.
        PRODUCES: Counter "kafka_server_brokertopicmetrics_totalproducerequests" ["topic"]
            for "kafka.server:type=BrokerTopicMetrics,name=TotalProduceRequestsPerSec";
        /// Batches from producers that were rejected, except because the leader has moved.
        REFUSED: Counter "kafka_server_brokertopicmetrics_failedproducerequests" ["topic"]
            for "kafka.server:type=BrokerTopicMetrics,name=FailedProduceRequestsPerSec";
        /// Consumer fetch requests, counted per partition.
        FETCHES: Counter "kafka_server_brokertopicmetrics_totalfetchrequests" ["topic"]
            for "kafka.server:type=BrokerTopicMetrics,name=TotalFetchRequestsPerSec";
        /// Fetches by consumers and followers that failed on corrupt or unreadable records, counted
        /// per partition.
        FAILED_FETCHES: Counter "kafka_server_brokertopicmetrics_failedfetchrequests" ["topic"]
            for "kafka.server:type=BrokerTopicMetrics,name=FailedFetchRequestsPerSec";
        /// Partitions of the topic. Reported by the leader of its first partition.
        TOPIC_PARTITIONS: Gauge "kafka_topic_partitions" ["topic"] for "kafka_exporter";
    }
    "Partitions" {
        /// High watermark: the offset after the last record that consumers can read. The leader
        /// reports the partition metrics, unless a row says otherwise.
        END_OFFSET: Gauge "kafka_topic_partition_current_offset" ["topic", "partition"]
            for "kafka_exporter; kafka.log:type=Log,name=LogEndOffset";
        /// Log start offset.
        START_OFFSET: Gauge "kafka_topic_partition_oldest_offset" ["topic", "partition"]
            for "kafka_exporter; kafka.log:type=Log,name=LogStartOffset";
        /// Records that an open transaction withholds from `read_committed` consumers. Omitted when
        /// 0.
        UNSTABLE: Gauge "vltava_topic_partition_unstable_records" ["topic", "partition"]
            for "kafka.cluster:type=Partition,name=LastStableOffsetLag";
        /// Records of a mirror topic not yet fetched from the source (`vltava mirror`); -1 while
        /// the source sends no response, or errors.
        MIRROR_BEHIND: Gauge "vltava_mirror_records_behind" ["topic", "partition"];
        /// 1 if a compacted mirror topic may have missed tombstones or transaction markers.
        MIRROR_STALE: Gauge "vltava_mirror_topic_stale" ["topic"];
        /// Number of replicas.
        PARTITION_REPLICAS: Gauge "kafka_topic_partition_replicas" ["topic", "partition"]
            for "kafka_exporter";
        /// Replication factor on the leader, and 0 on followers, as in Kafka.
        REPLICATION_FACTOR: Gauge "kafka_cluster_partition_replicascount" ["topic", "partition"]
            for "kafka.cluster:type=Partition,name=ReplicasCount";
        /// Number of in-sync replicas.
        PARTITION_ISR: Gauge "kafka_topic_partition_in_sync_replica" ["topic", "partition"]
            for "kafka_exporter; kafka.cluster:type=Partition,name=InSyncReplicasCount";
        /// 1 if the preferred replica is the leader, else 0.
        PREFERRED: Gauge "kafka_topic_partition_leader_is_preferred" ["topic", "partition"]
            for "kafka_exporter";
        /// 1 if the partition is under-replicated, else 0.
        PARTITION_UNDER_REPLICATED: Gauge "kafka_topic_partition_under_replicated_partition"
            ["topic", "partition"]
            for "kafka_exporter; kafka.cluster:type=Partition,name=UnderReplicated";
        /// 1 if the ISR is smaller than `min.insync.replicas`, else 0.
        PARTITION_UNDER_MIN_ISR: Gauge "kafka_cluster_partition_underminisr" ["topic", "partition"]
            for "kafka.cluster:type=Partition,name=UnderMinIsr";
        /// 1 if the ISR size equals `min.insync.replicas`, else 0.
        PARTITION_AT_MIN_ISR: Gauge "kafka_cluster_partition_atminisr" ["topic", "partition"]
            for "kafka.cluster:type=Partition,name=AtMinIsr";
        /// Log size of each replica on this broker, in bytes.
        LOG_SIZE: Gauge "kafka_log_log_size" ["topic", "partition"]
            for "kafka.log:type=Log,name=Size";
    }
    "Groups" {
        /// Members of the group. The group's coordinator reports all group metrics.
        MEMBERS: Gauge "kafka_consumergroup_members" ["consumergroup"] for "kafka_exporter";
        /// State and type of the group; always 1.
        GROUP_STATE: Gauge "vltava_consumergroup_state" ["consumergroup", "state", "type"]
            for "kafka.server:type=group-coordinator-metrics, group-count";
        /// Rebalances of the group since this broker became its coordinator, by reason.
        REBALANCES: Counter "vltava_consumergroup_rebalances" ["consumergroup", "reason"]
            for "kafka.server:type=group-coordinator-metrics, consumer-group-rebalance-count";
        /// Lag of the group on a topic, in records.
        TOPIC_LAG: Gauge "kafka_consumergroup_lag_sum" ["consumergroup", "topic"]
            for "kafka_exporter";
        /// Age of the group's oldest unconsumed record in a topic, in seconds.
        TOPIC_LAG_SECONDS: Gauge "vltava_consumergroup_lag_seconds_max" ["consumergroup", "topic"];
        /// Committed offset of the group.
        COMMITTED: Gauge "kafka_consumergroup_current_offset"
            ["consumergroup", "topic", "partition"]
            for "kafka_exporter";
        /// Lag of the group on a partition, in records, up to the last stable offset. Records
        /// withheld by an open transaction are not counted. An assigned partition without a commit
        /// counts from its log start offset.
        LAG: Gauge "kafka_consumergroup_lag" ["consumergroup", "topic", "partition"]
            for "kafka_exporter";
        /// Age of the group's next unconsumed record, by its timestamp, in seconds; 0 without lag.
        LAG_SECONDS: Gauge "vltava_consumergroup_lag_seconds"
            ["consumergroup", "topic", "partition"];
    }
    "Share groups" {
        /// Records of a topic that the share group has yet to finish. Reported by its coordinator,
        /// like its members, state and rebalances, which are among the metrics of groups.
        SHARE_TOPIC_LAG: Gauge "vltava_sharegroup_lag_sum" ["group", "topic"];
        /// The same for a partition. Absent until the group has a start offset there.
        SHARE_LAG: Gauge "vltava_sharegroup_lag" ["group", "topic", "partition"]
            for "kafka-share-groups.sh --describe";
        /// Records that members have acknowledged: `Accept`, `Release`, `Reject` or `Renew`.
        SHARE_ACKNOWLEDGED: Counter "kafka_server_sharegroupmetrics_recordacknowledgements"
            ["ackType"] for "kafka.server:type=ShareGroupMetrics,name=RecordAcknowledgementsPerSec";
        /// Records from the start offset to the last acquired one. Reported by the partition's
        /// leader while the group has a share session there.
        SHARE_IN_FLIGHT: Gauge "kafka_server_sharepartitionmetrics_inflightmessagecount"
            ["group", "topic", "partition"]
            for "kafka.server:type=SharePartitionMetrics,name=InFlightMessageCount";
        /// Batches in which those records were acquired.
        SHARE_BATCHES: Gauge "kafka_server_sharepartitionmetrics_inflightbatchcount"
            ["group", "topic", "partition"]
            for "kafka.server:type=SharePartitionMetrics,name=InFlightBatchCount";
        /// Records whose acquisition lock has expired since the leader loaded the share partition.
        SHARE_LOCK_TIMEOUTS: Counter "kafka_server_sharepartitionmetrics_acquisitionlocktimeout"
            ["group", "topic", "partition"]
            for "kafka.server:type=SharePartitionMetrics,name=AcquisitionLockTimeoutPerSec";
        /// Share sessions on this broker; `group.share.max.share.sessions` limits them.
        SHARE_SESSIONS: Gauge "kafka_server_sharesessioncache_sharesessionscount"
            for "kafka.server:type=ShareSessionCache,name=ShareSessionsCount";
        /// Partitions in those sessions.
        SHARE_SESSION_PARTITIONS: Gauge "kafka_server_sharesessioncache_sharepartitionscount"
            for "kafka.server:type=ShareSessionCache,name=SharePartitionsCount";
    }
    "Clients" {
        /// Clients that push metrics to this broker, with their software and address; always 1.
        CLIENT_INFO: Gauge "vltava_client_info"
            [
                "client_instance_id",
                "client_id",
                "client_software_name",
                "client_software_version",
                "client_source_address"
            ]
            for "kafka.server:type=client-metrics, instance-count";
        /// Client metrics that were dropped: too many, too long, or histograms.
        CLIENT_LEFT_OUT: Counter "vltava_client_numbers_left_out";
    }
    "Disks" {
        /// Time from a flush request (`flush.messages`, `flush.ms`, rolled segments) to its
        /// completion, in seconds.
        FLUSHES: Histogram "vltava_log_flush_duration_seconds" ["logDirectory"]
            for "kafka.log:type=LogFlushStats,name=LogFlushRateAndTimeMs";
        /// 1 if the log directory is offline, else 0.
        DIR_OFFLINE: Gauge "kafka_log_logmanager_logdirectoryoffline" ["logDirectory"]
            for "kafka.log:type=LogManager,name=LogDirectoryOffline";
        /// Offline log directories.
        DIRS_OFFLINE: Gauge "kafka_log_logmanager_offlinelogdirectorycount"
            for "kafka.log:type=LogManager,name=OfflineLogDirectoryCount";
        /// Size of all logs in the directory, in bytes.
        DIR_BYTES: Gauge "vltava_log_directory_bytes" ["logDirectory"];
        /// Bytes in the directory besides live logs, by `kind`: `preallocated`, `removing`,
        /// `quarantine`, `deleted_topics` or `stray`.
        DIR_HELD: Gauge "vltava_log_directory_held_bytes" ["logDirectory", "kind"];
        /// Free space on the directory's disk, in bytes.
        DIR_FREE: Gauge "vltava_log_directory_free_bytes" ["logDirectory"];
        /// Size of the directory's disk, in bytes, without the blocks reserved for root.
        DIR_TOTAL: Gauge "vltava_log_directory_total_bytes" ["logDirectory"];
        /// Size of the directory's disk, in bytes, with the blocks reserved for root.
        DIR_DISK: Gauge "vltava_log_directory_disk_bytes" ["logDirectory"];
        /// 1 while I/O in the directory does not complete, else 0. Includes the metadata directory.
        DIR_STALLED: Gauge "vltava_log_directory_stalled" ["logDirectory"];
        /// I/O stalls of the directory.
        DIR_STALLS: Counter "vltava_log_directory_stalls" ["logDirectory"];
        /// 1 while the directory rejects writes for lack of space, else 0.
        DIR_FULL: Gauge "vltava_log_directory_full" ["logDirectory"];
    }
    "Tiered storage" {
        /// Bytes of segments that were uploaded.
        REMOTE_COPY_BYTES: Counter "kafka_server_brokertopicmetrics_remotecopybytes"
            for "kafka.server:type=BrokerTopicMetrics,name=RemoteCopyBytesPerSec";
        /// Attempts to upload a segment.
        REMOTE_COPY_REQUESTS: Counter "kafka_server_brokertopicmetrics_remotecopyrequests"
            for "kafka.server:type=BrokerTopicMetrics,name=RemoteCopyRequestsPerSec";
        /// Those that failed.
        REMOTE_COPY_ERRORS: Counter "kafka_server_brokertopicmetrics_remotecopyerrors"
            for "kafka.server:type=BrokerTopicMetrics,name=RemoteCopyErrorsPerSec";
        /// Bytes of records that were downloaded.
        REMOTE_FETCH_BYTES: Counter "kafka_server_brokertopicmetrics_remotefetchbytes"
            for "kafka.server:type=BrokerTopicMetrics,name=RemoteFetchBytesPerSec";
        /// Downloads of records, indexes and lists for readers.
        REMOTE_FETCH_REQUESTS: Counter "kafka_server_brokertopicmetrics_remotefetchrequests"
            for "kafka.server:type=BrokerTopicMetrics,name=RemoteFetchRequestsPerSec";
        /// Those that failed.
        REMOTE_FETCH_ERRORS: Counter "kafka_server_brokertopicmetrics_remotefetcherrors"
            for "kafka.server:type=BrokerTopicMetrics,name=RemoteFetchErrorsPerSec";
        /// Attempts to delete objects.
        REMOTE_DELETE_REQUESTS: Counter "kafka_server_brokertopicmetrics_remotedeleterequests"
            for "kafka.server:type=BrokerTopicMetrics,name=RemoteDeleteRequestsPerSec";
        /// Those that failed.
        REMOTE_DELETE_ERRORS: Counter "kafka_server_brokertopicmetrics_remotedeleteerrors"
            for "kafka.server:type=BrokerTopicMetrics,name=RemoteDeleteErrorsPerSec";
        /// Failed attempts to upload the metadata or group offsets.
        REMOTE_BACKUP_ERRORS: Counter "vltava_remote_backup_errors";
        /// Bytes in the cache of remote records.
        REMOTE_CACHE_BYTES: Gauge "vltava_remote_cache_bytes";
        /// Bytes in the bucket of the partitions that this broker leads.
        REMOTE_SIZE: Gauge "kafka_server_brokertopicmetrics_remotelogsizebytes" ["topic"]
            for "kafka.server:type=BrokerTopicMetrics,name=RemoteLogSizeBytes";
        /// Their remote segments.
        REMOTE_SEGMENTS: Gauge "kafka_server_brokertopicmetrics_remotelogmetadatacount" ["topic"]
            for "kafka.server:type=BrokerTopicMetrics,name=RemoteLogMetadataCount";
        /// Bytes of their segments that are due for upload.
        REMOTE_LAG_BYTES: Gauge "kafka_server_brokertopicmetrics_remotecopylagbytes" ["topic"]
            for "kafka.server:type=BrokerTopicMetrics,name=RemoteCopyLagBytes";
        /// The number of those segments.
        REMOTE_LAG_SEGMENTS: Gauge "kafka_server_brokertopicmetrics_remotecopylagsegments" ["topic"]
            for "kafka.server:type=BrokerTopicMetrics,name=RemoteCopyLagSegments";
        /// The longest time for which one of them has had a segment due, and uploaded none.
        REMOTE_LAG_SECONDS: Gauge "vltava_remote_copy_lag_seconds" ["topic"];
        /// The age of their oldest record that is not in the bucket, and that a restore would lose.
        REMOTE_UNSAVED_SECONDS: Gauge "vltava_remote_unsaved_seconds" ["topic"];
        /// Their objects that no list names, and that stay until `vltava bucket clean`.
        REMOTE_UNKNOWN_OBJECTS: Gauge "vltava_remote_unknown_objects" ["topic"];
        /// Their uploads that have failed or stopped, and objects that are missing or corrupt; at most 10.
        REMOTE_PROBLEMS: Gauge "vltava_remote_problems" ["topic"];
        /// `vltava.remote.storage.backup.age.ms` in seconds, if it is set.
        REMOTE_BACKUP_AGE_SECONDS: Gauge "vltava_remote_backup_age_seconds";
    }
    "Restore points" {
        /// The number of the newest point that this broker has read; 0 if there is none.
        POINT_NUMBER: Gauge "vltava_restore_point_number";
        /// A restore from it lacks nothing that is older. Without one, the time since one was due;
        /// ten years while a partition is in none.
        POINT_AGE_SECONDS: Gauge "vltava_restore_point_age_seconds";
        /// The same for the newest exact point.
        POINT_EXACT_AGE_SECONDS: Gauge "vltava_restore_point_exact_age_seconds";
        /// The partitions whose newest records the newest point lacks.
        POINT_BEHIND: Gauge "vltava_restore_point_partitions_behind";
        /// The partitions whose logs have lost records that a kept point has.
        POINT_FORKED: Gauge "vltava_restore_point_partitions_forked";
        /// For how long the last point delayed the commits of transactions on this broker.
        POINT_COMMIT_DELAY_SECONDS: Gauge "vltava_restore_point_commit_delay_seconds";
    }
    "Log cleaner" {
        /// Compactions of a partition's log.
        CLEANINGS: Counter "vltava_log_cleaner_runs";
        /// Bytes that compaction has freed.
        CLEANED_BYTES: Counter "vltava_log_cleaner_freed_bytes";
        /// Compactions that failed; the log names the partition.
        CLEANER_FAILURES: Counter "vltava_log_cleaner_failures";
    }
    "Elections" {
        /// Partition leader elections while this node was the active controller.
        ELECTIONS: Counter "vltava_leader_elections";
        /// Unclean leader elections, which may lose committed records.
        UNCLEAN_ELECTIONS: Counter "kafka_controller_controllerstats_uncleanleaderelections"
            for "kafka.controller:type=ControllerStats,name=UncleanLeaderElectionsPerSec";
    }
    "Data integrity" {
        /// Replicas on this node with unrepaired corruption. The metadata log counts as one.
        CORRUPT_REPLICAS: Gauge "vltava_corrupt_replicas";
        /// 1 for each corrupt offset range, up to 100 ranges.
        CORRUPT_RANGE: Gauge "vltava_corrupt_range_info" ["topic", "partition", "file", "offsets"];
        /// Bytes that scrubs have verified.
        SCRUB_BYTES: Counter "vltava_scrub_bytes";
        /// Completed background scrubs, counted per log directory.
        SCRUB_CYCLES: Counter "vltava_scrub_cycles";
        /// Missing or corrupt indexes, snapshots and other derived files that were rebuilt.
        REBUILT_FILES: Counter "vltava_repair_rebuilt_files";
        /// Segments that repairs have replaced.
        REPAIRED_SEGMENTS: Counter "vltava_repair_segments";
        /// Bytes that repairs have fetched from other replicas.
        REPAIR_BYTES: Counter "vltava_repair_fetched_bytes";
    }
    "Controllers" {
        /// 1 on the active controller, 0 on others.
        ACTIVE: Gauge "kafka_controller_kafkacontroller_activecontrollercount"
            for "kafka.controller:type=KafkaController,name=ActiveControllerCount";
        /// Partitions without a leader, which cannot be written or read. Only the active controller
        /// reports this and the following topic, partition and broker counts.
        OFFLINE_PARTITIONS: Gauge "kafka_controller_kafkacontroller_offlinepartitionscount"
            for "kafka.controller:type=KafkaController,name=OfflinePartitionsCount";
        /// Topics in the cluster.
        TOPICS: Gauge "kafka_controller_kafkacontroller_globaltopiccount"
            for "kafka.controller:type=KafkaController,name=GlobalTopicCount";
        /// Partitions in the cluster.
        PARTITIONS: Gauge "kafka_controller_kafkacontroller_globalpartitioncount"
            for "kafka.controller:type=KafkaController,name=GlobalPartitionCount";
        /// Partitions whose leader is not the preferred replica.
        IMBALANCE: Gauge "kafka_controller_kafkacontroller_preferredreplicaimbalancecount"
            for "kafka.controller:type=KafkaController,name=PreferredReplicaImbalanceCount";
        /// Registered brokers that are active.
        ACTIVE_BROKERS: Gauge "kafka_controller_kafkacontroller_activebrokercount"
            for "kafka.controller:type=KafkaController,name=ActiveBrokerCount";
        /// Registered brokers that are fenced.
        FENCED_BROKERS: Gauge "kafka_controller_kafkacontroller_fencedbrokercount"
            for "kafka.controller:type=KafkaController,name=FencedBrokerCount";
        /// 1 if the registered broker is fenced, else 0.
        BROKER_FENCED: Gauge "vltava_broker_fenced" ["broker"];
        /// Replicas that are assigned to the broker.
        BROKER_REPLICAS: Gauge "vltava_broker_replicas" ["broker"];
        /// 1 while the balancer is in a run that an operator has started, else 0.
        BALANCER_RUNNING: Gauge "vltava_balancer_running";
        /// Replica moves that the balancer has started and that are not complete.
        BALANCER_MOVES: Gauge "vltava_balancer_moves";
        /// Nodes that are being decommissioned.
        DECOMMISSIONS: Gauge "vltava_decommissioning_nodes";
        /// Deleted topics that can be restored.
        DELETED_TOPICS: Gauge "vltava_restorable_topics";
        /// How often the quorum was rebuilt by `vltava recover`.
        RECOVERIES: Gauge "vltava_quorum_recoveries";
    }
    "Metadata quorum" {
        /// State of the node: `leader`, `follower`, `candidate`, `unattached` (a voter without a
        /// leader) or `observer`; always 1. Brokers report the quorum metrics too, as observers.
        QUORUM_STATE: Gauge "kafka_server_raftmetrics_current_state" ["current_state"]
            for "kafka.server:type=raft-metrics, current-state";
        /// Node id of the quorum leader; -1 if this node does not hear from one.
        QUORUM_LEADER: Gauge "kafka_server_raftmetrics_current_leader"
            for "kafka.server:type=raft-metrics, current-leader";
        /// Node that this controller voted for, or accepted as the leader, in this epoch; else -1.
        QUORUM_VOTE: Gauge "kafka_server_raftmetrics_current_vote"
            for "kafka.server:type=raft-metrics, current-vote";
        /// Current quorum epoch.
        QUORUM_EPOCH: Gauge "kafka_server_raftmetrics_current_epoch"
            for "kafka.server:type=raft-metrics, current-epoch";
        /// High watermark of the metadata log.
        QUORUM_COMMITTED: Gauge "kafka_server_raftmetrics_high_watermark"
            for "kafka.server:type=raft-metrics, high-watermark";
        /// End offset of this node's metadata log.
        QUORUM_END: Gauge "kafka_server_raftmetrics_log_end_offset"
            for "kafka.server:type=raft-metrics, log-end-offset";
        /// Metadata records per second that this node appended as the leader, in the last 30 s. One
        /// record holds all changes of a commit, and an idle cluster writes none.
        APPEND_RATE: Gauge "kafka_server_raftmetrics_append_records_rate"
            for "kafka.server:type=raft-metrics, append-records-rate";
        /// Metadata records per second received from the leader, in the last 30 s.
        FETCH_RATE: Gauge "kafka_server_raftmetrics_fetch_records_rate"
            for "kafka.server:type=raft-metrics, fetch-records-rate";
        /// Average time to commit a metadata record in the last 30 s, in milliseconds; NaN if this
        /// node committed none, as in Kafka.
        COMMIT_LATENCY: Gauge "kafka_server_raftmetrics_commit_latency_avg"
            for "kafka.server:type=raft-metrics, commit-latency-avg";
        /// Bytes read on the quorum connections that this node opened.
        CHANNEL_IN: Counter "kafka_server_raftchannelmetrics_incoming_byte"
            for "kafka.server:type=raft-channel-metrics, incoming-byte-total";
        /// Bytes written on those connections.
        CHANNEL_OUT: Counter "kafka_server_raftchannelmetrics_outgoing_byte"
            for "kafka.server:type=raft-channel-metrics, outgoing-byte-total";
        /// Requests sent on them. The leader sends the log to the voters; in Kafka they fetch it.
        CHANNEL_REQUESTS: Counter "kafka_server_raftchannelmetrics_request"
            for "kafka.server:type=raft-channel-metrics, request-total";
        /// Responses received on them.
        CHANNEL_RESPONSES: Counter "kafka_server_raftchannelmetrics_response"
            for "kafka.server:type=raft-channel-metrics, response-total";
        /// 1 if the voter responds to the leader, else 0. Reported by the leader.
        VOTER_UP: Gauge "vltava_quorum_voter_up" ["voter"];
        /// Lag of a voter, in metadata records. Reported by the leader for the voters it hears
        /// from.
        VOTER_LAG: Gauge "vltava_quorum_voter_lag" ["voter"]
            for "kafka-metadata-quorum.sh describe --replication";
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_row_is_sound() {
        let mut names = BTreeSet::new();
        for metric in SUBJECTS.iter().flat_map(|(_, rows)| *rows) {
            let name = metric.name;
            assert!(names.insert(name), "{name} stands twice");
            assert!(is_ours(name), "{name}: a client could send it");
            assert!(name.chars().all(|c| c.is_ascii_lowercase() || c == '_'), "{name}");
            assert!(!name.ends_with("_total"), "{name}: the ending comes by itself");
            assert!(metric.help().len() > 7 && metric.help().ends_with('.'), "{name}: doc");
            assert!(!metric.help().contains(['\n', '\\']), "{name}: one plain line");
        }
    }
}
