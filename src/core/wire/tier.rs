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
    /// Makes this cluster the bucket's owner. Retry until the response says that it is.
    pub const CLAIM: i8 = 3;
    /// Rebuilds the lists of the partitions of a topic that the broker leads. Without a topic it
    /// lists the topics in the bucket.
    pub const REPAIR: i8 = 4;
    /// Removes their unknown objects, or without a topic those of unknown topics.
    pub const CLEAN: i8 = 5;
    /// The `Status` of restore points and of the last restore.
    pub const BACKUP_STATUS: i8 = 6;
    /// An operator's `Order`, and its `Report`.
    pub const BACKUP_ORDER: i8 = 7;
    /// Another broker's `Request`, and its `Response`.
    pub const BACKUP_STEP: i8 = 8;
}

messages! {
    /// For one broker. Key 22094.
    request TierRequest(VltavaTier) => TierResponse {
        action: i8;
        /// A `Backup` of `proto/tier.proto`, or the action's message of `proto/backup.proto`.
        backup: Bytes;
        /// For REPAIR and CLEAN.
        topic: String = 0.., tag 0;
        /// For REPAIR and CLEAN: give up records. For CLAIM: take the bucket from a live owner. For
        /// PROBE: write the `nonce`, which is read otherwise.
        execute: bool = 0.., tag 1;
        /// For REPAIR: readers are to skip missing and corrupt segments. For CLEAN: also remove
        /// records that the cluster lacks.
        skip: bool = 0.., tag 2;
        /// For PROBE: shows that brokers share a store and a key.
        nonce: String = 0.., tag 3;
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
        /// What is no problem but worth knowing, or what an action has done.
        notes: Vec<String> = 0.., tag 0;
        /// What an action has left to be fixed, or what is wrong with the bucket's content.
        problems: Vec<String> = 0.., tag 1;
        is_read_only: bool = 0.., tag 2;
        /// `vltava.remote.storage.backup.age.ms`.
        backup_age_ms: i64 = 0.., tag 3, default -1;
        /// Whether it has written the request's nonce.
        has_written: bool = 0.., tag 4;
        /// The action's message of `proto/backup.proto`.
        backup: Bytes = 0.., tag 5;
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
        /// The age of the oldest record that is not in the bucket.
        unsaved_ms: i64 = 0.., tag 0;
        /// Objects that no list names, and that no decision has deleted.
        unknown_objects: i64 = 0.., tag 1;
        /// Why a restore cannot go on unless it skips records; empty if it can.
        restore_defect: String = 0.., tag 2;
        /// The problems that are missing or corrupt objects.
        defects: Option<Vec<String>> = 0.., tag 3;
    }
}
