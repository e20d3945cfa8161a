//! What brokers request of Apache Kafka's controllers: to register, heartbeats, changes of ISRs,
//! directories of replicas, producer ids, snapshots of the metadata, and the envelope that carries
//! clients' requests. Sent only, never served. Uses `base`.

use bytes::Bytes;

use crate::base::{ErrorCode, Uuid};

messages! {
    /// Changes the ISRs of partitions that a broker leads. Key 56.
    request AlterPartitionRequest(AlterPartition) => AlterPartitionResponse {
        broker_id: i32;
        broker_epoch: i64, default -1;
        topics: Vec<AlterPartitionTopic>;
    }

    /// The partitions of one topic.
    part AlterPartitionTopic {
        topic_id: Uuid;
        partitions: Vec<AlterPartitionPartition>;
    }

    /// One partition, and the ISR that it shall have.
    part AlterPartitionPartition {
        partition_index: i32;
        leader_epoch: i32;
        new_isr_with_epochs: Vec<IsrMember>;
        leader_recovery_state: i8;
        partition_epoch: i32;
    }

    /// A replica in sync.
    part IsrMember {
        broker_id: i32;
        broker_epoch: i64, default -1;
    }

    /// What the partitions are now.
    response AlterPartitionResponse(AlterPartition) {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        topics: Vec<AlteredPartitionTopic>;
    }

    /// The partitions of one topic.
    part AlteredPartitionTopic {
        topic_id: Uuid;
        partitions: Vec<AlteredPartition>;
    }

    /// One partition as it is now.
    part AlteredPartition {
        partition_index: i32;
        error_code: ErrorCode;
        leader_id: i32;
        leader_epoch: i32;
        isr: Vec<i32>;
        leader_recovery_state: i8;
        partition_epoch: i32;
    }

    /// A client's request, and who sent it. Key 58.
    request EnvelopeRequest(Envelope) => EnvelopeResponse {
        /// With its header.
        request_data: Bytes;
        request_principal: Option<Bytes>;
        client_host_address: Bytes;
    }

    /// Who sent the client's request.
    part PrincipalData {
        kind: String;
        name: String;
        token_authenticated: bool;
    }

    /// The response to the client's request.
    response EnvelopeResponse(Envelope) {
        /// With its header.
        response_data: Option<Bytes>;
        error_code: ErrorCode;
    }

    /// Reads a part of a snapshot (KIP-630). Key 59.
    request FetchSnapshotRequest(FetchSnapshot) => FetchSnapshotResponse {
        cluster_id: Option<String> = 0.., tag 0;
        replica_id: i32, default -1;
        max_bytes: i32, default i32::MAX;
        topics: Vec<SnapshotTopic>;
    }

    /// The topic: `__cluster_metadata`.
    part SnapshotTopic {
        name: String;
        partitions: Vec<SnapshotPartition>;
    }

    /// Which snapshot, and from where on.
    part SnapshotPartition {
        partition: i32;
        current_leader_epoch: i32;
        snapshot_id: WantedSnapshot;
        position: i64;
        replica_directory_id: Uuid = 1.., tag 0;
    }

    /// Names a snapshot.
    part WantedSnapshot {
        end_offset: i64;
        epoch: i32;
    }

    /// A part of a snapshot.
    response FetchSnapshotResponse(FetchSnapshot) {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        topics: Vec<FetchedSnapshotTopic>;
        node_endpoints: Vec<ControllerEndpoint> = 1.., tag 0;
    }

    /// The topic.
    part FetchedSnapshotTopic {
        name: String;
        partitions: Vec<FetchedSnapshot>;
    }

    /// The bytes at `position`; they may begin and end within a batch.
    part FetchedSnapshot {
        index: i32;
        error_code: ErrorCode;
        snapshot_id: WantedSnapshot;
        current_leader: KnownLeader = 0.., tag 0;
        size: i64;
        position: i64;
        unaligned_records: Bytes;
    }

    /// Who leads the quorum.
    part KnownLeader {
        leader_id: i32;
        leader_epoch: i32;
    }

    /// Where a controller listens.
    part ControllerEndpoint {
        node_id: i32;
        host: String;
        port: u16;
    }

    /// A broker registers. Key 62.
    request BrokerRegistrationRequest(BrokerRegistration) => BrokerRegistrationResponse {
        broker_id: i32;
        cluster_id: String;
        incarnation_id: Uuid;
        listeners: Vec<RegisteredListener>;
        features: Vec<RegisteredFeature>;
        rack: Option<String>;
        is_migrating_zk_broker: bool;
        log_dirs: Vec<Uuid>;
        previous_broker_epoch: i64, default -1;
    }

    /// Where the broker listens.
    part RegisteredListener {
        name: String;
        host: String;
        port: u16;
        security_protocol: i16;
    }

    /// What the broker supports.
    part RegisteredFeature {
        name: String;
        min_supported_version: i16;
        max_supported_version: i16;
    }

    /// The epoch of the registration.
    response BrokerRegistrationResponse(BrokerRegistration) {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        broker_epoch: i64, default -1;
    }

    /// A broker lives. Key 63.
    request BrokerHeartbeatRequest(BrokerHeartbeat) => BrokerHeartbeatResponse {
        broker_id: i32;
        broker_epoch: i64, default -1;
        current_metadata_offset: i64;
        want_fence: bool;
        want_shut_down: bool;
        offline_log_dirs: Vec<Uuid> = 1.., tag 0;
        cordoned_log_dirs: Option<Vec<Uuid>> = 2.., tag 1;
    }

    /// What the broker may do.
    response BrokerHeartbeatResponse(BrokerHeartbeat) {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        is_caught_up: bool;
        is_fenced: bool, default true;
        should_shut_down: bool;
    }

    /// Requests a block of producer ids. Key 67.
    request AllocateProducerIdsRequest(AllocateProducerIds) => AllocateProducerIdsResponse {
        broker_id: i32;
        broker_epoch: i64, default -1;
    }

    /// The block.
    response AllocateProducerIdsResponse(AllocateProducerIds) {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        producer_id_start: i64;
        producer_id_len: i32;
    }

    /// Says in which directories the replicas of a broker lie (KIP-858). Key 73.
    request AssignReplicasToDirsRequest(AssignReplicasToDirs) => AssignReplicasToDirsResponse {
        broker_id: i32;
        broker_epoch: i64, default -1;
        directories: Vec<DirectoryReplicas>;
    }

    /// One directory.
    part DirectoryReplicas {
        id: Uuid;
        topics: Vec<DirectoryTopic>;
    }

    /// The partitions of one topic there.
    part DirectoryTopic {
        topic_id: Uuid;
        partitions: Vec<DirectoryPartition>;
    }

    /// A partition.
    part DirectoryPartition {
        partition_index: i32;
    }

    /// What was taken in.
    response AssignReplicasToDirsResponse(AssignReplicasToDirs) {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        directories: Vec<AssignedDirectory>;
    }

    /// One directory.
    part AssignedDirectory {
        id: Uuid;
        topics: Vec<AssignedTopic>;
    }

    /// The partitions of one topic there.
    part AssignedTopic {
        topic_id: Uuid;
        partitions: Vec<AssignedPartition>;
    }

    /// A partition, and why it was not taken in.
    part AssignedPartition {
        partition_index: i32;
        error_code: ErrorCode;
    }
}
