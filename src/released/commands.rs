//! Released paths: commands.

use vltava_app as internal;

released! {
    cli [run]
    histcheck [Checker HistoryError Point Verdict Violation Window excerpt]
    http [Bound HttpListener bind]
    metrics [Detail Format Subject default_detail printable sample scrape] {
        docs [markdown]
        subject [Subject]
        table [ACTIVE ACTIVE_BROKERS APPEND_RATE AT_MIN_ISR BALANCER_MOVES BALANCER_RUNNING BEGAN
            BROKER_FENCED BROKER_INFO BROKER_REPLICAS BROKER_STATE BYTES_IN BYTES_OUT
            CERTIFICATE_ENDS CHANNEL_IN CHANNEL_OUT CHANNEL_REQUESTS CHANNEL_RESPONSES CLEANED_BYTES
            CLEANER_FAILURES CLEANINGS CLIENT_INFO CLIENT_LEFT_OUT COMMITTED COMMIT_LATENCY
            CONFIG_REFUSALS CONFIG_WARNINGS CONNECTIONS CORRUPT_RANGE CORRUPT_REPLICAS CPU
            DECOMMISSIONS DELETED_TOPICS DENIALS DIRS_OFFLINE DIR_BYTES DIR_FREE DIR_FULL
            DIR_OFFLINE DIR_STALLED DIR_STALLS DIR_TOTAL DISK_READ DISK_WRITTEN ELECTIONS END_OFFSET
            ERRORS FAILED_AUTHENTICATIONS FAILED_FETCHES FENCED_BROKERS FETCHES FETCH_RATE FLUSHES
            FORMAT_LEVEL GROUP_STATE HANDLER_IDLE IMBALANCE ISR_EXPANDS ISR_SHRINKS Kind LAG
            LAG_SECONDS LEADERS LOGS_FOUND LOGS_OPENED LOG_SIZE MEMBERS MEMORY MIRROR_BEHIND Metric
            NETWORK_IDLE NODE_INFO OFFLINE_PARTITIONS OFFLINE_REPLICAS OPEN_FILES OUT_OF_SYNC
            PARTITIONS PARTITION_AT_MIN_ISR PARTITION_ISR PARTITION_REPLICAS PARTITION_UNDER_MIN_ISR
            PARTITION_UNDER_REPLICATED PREFERRED PRODUCES QUORUM_COMMITTED QUORUM_END QUORUM_EPOCH
            QUORUM_LEADER QUORUM_STATE QUORUM_VOTE QUOTA QUOTA_RATE REBALANCES REBUILT_FILES
            RECORDS_IN RECOVERIES REFUSED REMOTE_BACKUP_ERRORS REMOTE_CACHE_BYTES REMOTE_COPY_BYTES
            REMOTE_COPY_ERRORS REMOTE_COPY_REQUESTS REMOTE_DELETE_ERRORS REMOTE_DELETE_REQUESTS
            REMOTE_FETCH_BYTES REMOTE_FETCH_ERRORS REMOTE_FETCH_REQUESTS REMOTE_LAG_BYTES
            REMOTE_LAG_SECONDS REMOTE_LAG_SEGMENTS REMOTE_SEGMENTS REMOTE_SIZE REPAIRED_SEGMENTS
            REPAIR_BYTES REPLICAS REPLICATION_FACTOR REPLICATION_IN REPLICATION_OUT REQUESTS
            SCRUB_BYTES SCRUB_CYCLES START START_OFFSET SUBJECTS TOPICS TOPIC_LAG TOPIC_LAG_SECONDS
            TOPIC_PARTITIONS UNCLEAN_ELECTIONS UNDER_MIN_ISR UNDER_REPLICATED UNSERVED UNSTABLE
            VOTER_LAG VOTER_UP]
    }
    node [NodeError run] {
        loading [load_all]
        offsets_log [OFFSETS_TOPIC ReplicaOffsetsLog SHARE_STATE_TOPIC TRANSACTIONS_TOPIC]
    }
    takeover [Finding Findings Plan StoppedNode TakeoverError Weight has_metadata] {
        join [Joined]
        kafka [] {
            decode [UnknownRecord alone]
            fold [Fault LogFold SnapshotFold snapshot_of]
            log [KafkaLogError KafkaMetadata read read_snapshot]
            snapshot [SnapshotId encode version_of]
        }
        swap [LEDGER Ledger Swap Way ledger meta_properties put_aside upgraded]
        zookeeper [ROOTS Znode Znodes ZookeeperError cluster_id read]
    }
    tools [COMMANDS] {
        args [KAFKA_VERSION environment options parse read_properties read_text]
        command [Command]
        contents [UNLISTED contents]
        health_check [ask create_topic]
        mirror [Copier Ending Leaders Source Watch]
        output [fail note print]
        page [Account Answer CONTENT_SECURITY_POLICY Page Reasons Viewer asset] {
            schemas [Format Schema Source]
            sign_in [Credential parse_form render_form]
        }
        progress [Progress]
        releases [dependencies name_and_level of_level release version_mapping]
        schema [Schema Unreadable Written quoted uvarint]
        server_file [CONFIG_BYTES_MAX check_built load load_for_storage]
    }
}
