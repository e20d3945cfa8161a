//! Streams groups (KIP-1071) as applications and administrators see them, in the versions of Kafka 4.4.
//! Uses `base`.

use crate::base::ErrorCode;

messages! {
    /// A thread of an application joins, stays in, or leaves. Null says that nothing changed. Key 88.
    request StreamsGroupHeartbeatRequest(StreamsGroupHeartbeat) => StreamsGroupHeartbeatResponse {
        group_id: String;
        /// The client's own.
        member_id: String;
        /// 0 joins, -1 leaves, -2 leaves for a while.
        member_epoch: i32;
        endpoint_information_epoch: i32;
        instance_id: Option<String>;
        rack_id: Option<String>;
        rebalance_timeout_ms: i32, default -1;
        /// Only of a member that joins.
        topology: Option<StreamsTopology>;
        active_tasks: Option<Vec<StreamsTaskIds>>;
        standby_tasks: Option<Vec<StreamsTaskIds>>;
        warmup_tasks: Option<Vec<StreamsTaskIds>>;
        process_id: Option<String>;
        user_endpoint: Option<StreamsEndpoint>;
        client_tags: Option<Vec<StreamsKeyValue>>;
        task_offsets: Option<Vec<StreamsTaskOffset>>;
        task_end_offsets: Option<Vec<StreamsTaskOffset>>;
        shutdown_application: bool;
    }

    /// What an application runs.
    part StreamsTopology {
        epoch: i32;
        subtopologies: Vec<StreamsSubtopology>;
    }

    /// A part of it that is connected to others by repartition topics alone.
    part StreamsSubtopology {
        subtopology_id: String;
        source_topics: Vec<String>;
        source_topic_regex: Vec<String>;
        state_changelog_topics: Vec<StreamsTopicInfo>;
        repartition_sink_topics: Vec<String>;
        repartition_source_topics: Vec<StreamsTopicInfo>;
        copartition_groups: Vec<StreamsCopartitionGroup>;
    }

    /// A topic that belongs to the application.
    part StreamsTopicInfo {
        name: String;
        /// 0 if the coordinator decides.
        partitions: i32;
        replication_factor: i16;
        topic_configs: Vec<StreamsKeyValue>;
    }

    /// Topics that must have the same number of partitions, by their place in the lists above.
    part StreamsCopartitionGroup {
        source_topics: Vec<i16>;
        source_topic_regex: Vec<i16>;
        repartition_source_topics: Vec<i16>;
    }

    /// A name and its value.
    part StreamsKeyValue {
        key: String;
        value: String;
    }

    /// Tasks of one subtopology.
    part StreamsTaskIds {
        subtopology_id: String;
        partitions: Vec<i32>;
    }

    /// Where an instance serves queries.
    part StreamsEndpoint {
        host: String;
        port: u16;
    }

    /// An offset of a task, added up over its changelogs.
    part StreamsTaskOffset {
        subtopology_id: String;
        partition: i32;
        offset: i64;
    }

    /// The member's epoch, its tasks if these changed, and what holds the group up.
    response StreamsGroupHeartbeatResponse(StreamsGroupHeartbeat) {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        member_id: String;
        member_epoch: i32;
        heartbeat_interval_ms: i32;
        acceptable_recovery_lag_legacy: i32 = 0..1;
        task_offset_interval_ms: i32;
        acceptable_recovery_lag: i64 = 1.., default -1;
        status: Option<Vec<StreamsStatus>>;
        active_tasks: Option<Vec<StreamsTaskIds>>;
        standby_tasks: Option<Vec<StreamsTaskIds>>;
        warmup_tasks: Option<Vec<StreamsTaskIds>>;
        topology_description_required: bool = 1..;
        endpoint_information_epoch: i32;
        partitions_by_user_endpoint: Option<Vec<StreamsEndpointPartitions>>;
    }

    /// Something that holds the group up, or ends it.
    part StreamsStatus {
        status_code: i8;
        status_detail: String;
    }

    /// What an instance can be queried about.
    part StreamsEndpointPartitions {
        user_endpoint: StreamsEndpoint;
        active_partitions: Vec<StreamsTopicPartitions>;
        standby_partitions: Vec<StreamsTopicPartitions>;
    }

    /// Partitions of one topic.
    part StreamsTopicPartitions {
        topic: String;
        partitions: Vec<i32>;
    }

    /// Describes streams groups. Key 89.
    request StreamsGroupDescribeRequest(StreamsGroupDescribe) => StreamsGroupDescribeResponse {
        group_ids: Vec<String>;
        include_authorized_operations: bool;
        include_topology_description: bool = 1..;
    }

    /// Streams groups in full.
    response StreamsGroupDescribeResponse(StreamsGroupDescribe) {
        throttle_time_ms: i32;
        groups: Vec<StreamsGroupDescribed>;
    }

    /// A streams group.
    part StreamsGroupDescribed {
        error_code: ErrorCode;
        error_message: Option<String>;
        group_id: String;
        group_state: String;
        group_epoch: i32;
        assignment_epoch: i32;
        /// Never null without an error: Kafka's admin client fails on that.
        topology: Option<StreamsDescribedTopology>;
        members: Vec<StreamsGroupMember>;
        authorized_operations: i32, default i32::MIN;
        topology_description: Option<StreamsTopologyDescription> = 1..;
        /// 0 not requested, 1 not kept, 2 an error, 3 there.
        topology_description_status: i8 = 1..;
        assignor_name: Option<String> = 1..;
    }

    /// What a group runs.
    part StreamsDescribedTopology {
        epoch: i32;
        subtopologies: Option<Vec<StreamsDescribedSubtopology>>;
    }

    /// A part of it.
    part StreamsDescribedSubtopology {
        subtopology_id: String;
        source_topics: Vec<String>;
        repartition_sink_topics: Vec<String>;
        state_changelog_topics: Vec<StreamsTopicInfo>;
        repartition_source_topics: Vec<StreamsTopicInfo>;
    }

    /// A thread of the application.
    part StreamsGroupMember {
        member_id: String;
        member_epoch: i32;
        instance_id: Option<String>;
        rack_id: Option<String>;
        client_id: String;
        client_host: String;
        topology_epoch: i32;
        process_id: String;
        user_endpoint: Option<StreamsEndpoint>;
        client_tags: Vec<StreamsKeyValue>;
        task_offsets: Vec<StreamsTaskOffset>;
        task_end_offsets: Vec<StreamsTaskOffset>;
        assignment: StreamsAssignment;
        target_assignment: StreamsAssignment;
        is_classic: bool;
    }

    /// What a thread has, or shall have.
    part StreamsAssignment {
        active_tasks: Vec<StreamsTaskIds>;
        standby_tasks: Vec<StreamsTaskIds>;
        warmup_tasks: Vec<StreamsTaskIds>;
    }

    /// Describes the topology that a group runs (KIP-1331). Key 93.
    request StreamsGroupTopologyDescriptionUpdateRequest(StreamsGroupTopologyDescriptionUpdate)
        => StreamsGroupTopologyDescriptionUpdateResponse
    {
        group_id: String;
        member_id: String;
        topology_epoch: i32;
        topology_description: StreamsTopologyDescription;
    }

    /// Whether it is kept.
    response StreamsGroupTopologyDescriptionUpdateResponse(StreamsGroupTopologyDescriptionUpdate) {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
    }

    /// The nodes of a topology, as its application knows them (KIP-1331).
    part StreamsTopologyDescription {
        subtopologies: Vec<StreamsSubtopologyDescription>;
        global_stores: Vec<StreamsGlobalStore>;
    }

    /// Those of one part.
    part StreamsSubtopologyDescription {
        subtopology_id: String;
        nodes: Vec<StreamsNode>;
    }

    /// A node.
    part StreamsNode {
        name: String;
        /// 1 source, 2 processor, 3 sink.
        node_type: i8;
        source_topics: Vec<String>;
        sink_topic: Option<String>;
        stores: Vec<String>;
        successors: Vec<String>;
    }

    /// A store that every instance has whole.
    part StreamsGlobalStore {
        source: StreamsNode;
        processor: StreamsNode;
    }
}

/// It holds text and small numbers alone.
impl Eq for StreamsTopologyDescription {}
