//! VltavaTier, an API that Kafka does not have: the state of tiered storage, and `vltava restore`.
//! It is advertised to the clients of [`super::manage::SOFTWARE`].

use bytes::Bytes;

use crate::base::ErrorCode;

/// The values of [`TierRequest::action`].
pub mod action {
    /// What the broker knows.
    pub const STATUS: i8 = 0;
    /// The same, after it has written, read and deleted an object.
    pub const PROBE: i8 = 1;
    /// Passes a part of a backup to the controller.
    pub const RESTORE: i8 = 2;
}

messages! {
    /// For one broker. Key 22094.
    request TierRequest(VltavaTier) => TierResponse {
        action: i8;
        /// A `Backup` of `proto/tier.proto`.
        backup: Bytes;
    }

    /// The state of the broker's bucket, and of the tiered partitions that it leads.
    response TierResponse(VltavaTier) {
        error_code: ErrorCode;
        error_message: Option<String>, null 0..;
        /// Empty if the broker has no bucket.
        url: String;
        /// Whether the bucket names this cluster as its owner.
        is_owner: bool;
        /// What is wrong with the bucket; empty if nothing is.
        problem: String;
        topics: Vec<TieredTopic>;
    }

    /// Sums over the partitions of a topic that the broker leads.
    part TieredTopic {
        name: String;
        local_bytes: i64;
        remote_bytes: i64;
        remote_segments: i64;
        /// Of the segments that are due for upload.
        lag_bytes: i64;
        lag_segments: i64;
        /// For how long a segment has been due without any upload.
        lag_seconds: i64;
        /// Steps that have failed, and objects that are missing or corrupt.
        problems: Vec<String>;
    }
}
