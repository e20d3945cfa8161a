//! VltavaManage, an API that Kafka does not have: `vltava balance`, `decommission` and `undelete`.

use crate::base::{ErrorCode, Uuid};

/// The API is advertised only to a client of this software name, so that all others see Kafka's
/// APIs.
pub const SOFTWARE: &str = "vltava-manage";

/// The values of [`ManageRequest::action`]. Those for the active controller are also in
/// `Manage.Action` of `controller.proto`.
pub mod action {
    /// Changes nothing.
    pub const STATUS: i8 = 0;
    /// Changes nothing, and returns the moves that a run would make.
    pub const PLAN: i8 = 1;
    /// Starts a balancer run.
    pub const RUN: i8 = 2;
    /// Ends the run and reverts its unfinished moves.
    pub const CANCEL: i8 = 3;
    /// Starts to remove `node`.
    pub const DECOMMISSION: i8 = 4;
    /// Ends or forgets the decommission of `node`.
    pub const CANCEL_DECOMMISSION: i8 = 5;
    /// Restores the deleted topic `topic_id` as `name`.
    pub const UNDELETE: i8 = 6;
    /// Removes the data of the deleted topic `topic_id`.
    pub const PURGE: i8 = 7;
    /// Starts the next moves that give the topics in `name`, separated by commas, the replication
    /// factor in `node`. `moves_left` counts the partitions that do not have it yet.
    pub const SET_FACTOR: i8 = 8;
    /// Changes nothing, and fails if [`SET_FACTOR`] would.
    pub const CHECK_FACTOR: i8 = 9;
    /// Cancels the reassignment of partition `node` of topic `name`, without a read-back.
    pub const ABORT_MOVE: i8 = 10;
    /// Changes nothing. `blockers` says what an undelete would lose without the broker `node`. The
    /// receiver responds from its own metadata.
    pub const CHECK_UNREGISTER: i8 = 11;
}

messages! {
    /// For the active controller; brokers forward it. Key 22093.
    request ManageRequest(VltavaManage) => ManageResponse {
        action: i8;
        node: i32, default -1;
        topic_id: Uuid;
        name: String;
        /// Bytes a second into each broker; 0 for the configured rate.
        throttle: i64;
        /// For `DECOMMISSION`.
        allow_fewer_racks: bool;
        /// For `DECOMMISSION`: replicas of deleted topics may stay behind.
        lose_deleted_topics: bool = 0.., tag 0;
    }

    /// The state after the action.
    response ManageResponse(VltavaManage) {
        error_code: ErrorCode;
        error_message: Option<String>, null 0..;
        /// An operator's run is active.
        is_running: bool;
        is_auto: bool;
        /// Planned and started moves; `moves` has the first of them.
        moves_left: i64;
        bytes_left: i64;
        seconds_left: i64;
        /// What keeps the balancer from a goal.
        blockers: Vec<String>;
        brokers: Vec<BrokerLoad>;
        moves: Vec<PartitionMove>;
        decommissions: Vec<NodeRemoval>;
        deleted: Vec<RestorableTopic>;
        directories: Vec<DirectorySpace> = 0.., tag 0;
        /// The oldest data format whose versions can read the metadata; 0 if unknown.
        format_level: i8 = 0.., tag 1;
        /// Moves complete only with safe copies. Only the tools of 0.6.0 read it.
        verifies_copies: bool = 0.., tag 2;
        /// Why topics with the default replication factor cannot get their missing replicas.
        growth_blockers: Vec<String> = 0.., tag 3;
    }

    /// The space of a log directory, as its broker last reported it.
    part DirectorySpace {
        broker: i32;
        path: String;
        total_bytes: i64;
        free_bytes: i64;
        /// Of topics that are kept for undelete.
        deleted_bytes: i64;
        /// They will be purged early if the disk fills a little more.
        is_purge_near: bool;
        /// This and the following are -1 if the broker does not report them.
        preallocated_bytes: i64;
        removing_bytes: i64;
        quarantine_bytes: i64;
        stray_bytes: i64;
        strays: i64;
    }

    /// A broker's share of the cluster.
    part BrokerLoad {
        id: i32;
        rack: String;
        /// `up`, `down`, `dead` or `leaving`.
        state: String;
        replicas: i64;
        leaders: i64;
        bytes: i64;
        /// Produced to the partitions that it leads.
        bytes_per_second: i64;
        /// Of its fullest log directory; -1 if unknown.
        disk_percent: i32;
        /// This and the next two: when all moves have ended.
        planned_replicas: i64;
        planned_leaders: i64;
        planned_bytes: i64;
    }

    /// A change of one partition.
    part PartitionMove {
        topic: String;
        partition: i32;
        from: Vec<i32>;
        to: Vec<i32>;
        /// For a move within a broker: `BROKER:PATH`.
        directory: String;
        goal: String;
        bytes: i64;
        /// -1 before it starts.
        copied: i64;
    }

    /// A decommission.
    part NodeRemoval {
        node: i32;
        is_done: bool;
        replicas: i64;
        is_voter: bool;
        blockers: Vec<String>;
    }

    /// A deleted topic.
    part RestorableTopic {
        name: String;
        topic_id: Uuid;
        partitions: i32;
        /// On all brokers together.
        bytes: i64;
        deleted_ms: i64;
        expires_ms: i64;
    }
}
