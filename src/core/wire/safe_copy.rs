//! VltavaSync, an API that Kafka does not have: whether a replica is a safe copy, as
//! `replica/partition/safe_copy` defines it. ISRs and high watermarks do not show it.

use crate::base::{ErrorCode, Uuid};

/// The most replicas in one request.
pub const REPLICAS_MAX: usize = 10_000;

messages! {
    /// Concerns the replicas on the broker that receives it, leaders or not. Key 22098.
    request SyncRequest(VltavaSync) => SyncResponse {
        replicas: Vec<SyncReplica>;
    }

    /// One replica, and the leader's log end that it must have.
    part SyncReplica {
        topic_id: Uuid;
        partition: i32;
        /// As in the leader's [`SyncResult`]. With -1 the replica only reports its own log end.
        log_end: i64, default -1;
        last_epoch: i32, default -1;
        /// Also scrub its log, and check its objects in the bucket. Needs ClusterAction.
        reads_back: bool;
    }

    /// Sent when the syncs have completed.
    response SyncResponse(VltavaSync) {
        error_code: ErrorCode;
        error_message: Option<String>, null 0..;
        /// In the order of the request.
        replicas: Vec<SyncResult>;
    }

    /// The state of one replica.
    part SyncResult {
        /// CORRUPT_MESSAGE if the log has a known corrupt range.
        error_code: ErrorCode;
        /// Why a read-back has failed.
        error_message: Option<String>, null 0..;
        is_leader: bool;
        /// It has the requested log end, and has synced it.
        is_safe: bool;
        log_end: i64;
        /// The leader epoch of the record before `log_end`; -1 if the log is empty.
        last_epoch: i32;
        high_watermark: i64;
    }
}
