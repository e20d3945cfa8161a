//! VltavaSchemas, an API that Kafka does not have: brokers read and write the schema registry's log
//! at its leader. Produce has no condition, and an older leader would ignore one. It is not advertised.

use bytes::Bytes;

use crate::base::{ErrorCode, Uuid};

/// The values of [`SchemasRequest::action`].
pub mod action {
    /// Reads from `offset`.
    pub const READ: i8 = 0;
    /// Waits for some seconds, or until `offset` is committed.
    pub const WAIT: i8 = 1;
    /// Appends and commits `records`, if the log ends at `offset` and has the `leader_epoch`.
    pub const APPEND: i8 = 2;
    /// For any broker: lists the groups in which other registries elect their writer.
    pub const GROUPS: i8 = 3;
}

messages! {
    /// Key 22095.
    request SchemasRequest(VltavaSchemas) => SchemasResponse {
        action: i8;
        topic_id: Uuid;
        /// Of the last response.
        leader_epoch: i32;
        offset: i64;
        /// Of the batch before `offset`.
        last_epoch: i32;
        records: Bytes;
    }

    /// After an append, only REQUEST_TIMED_OUT and KAFKA_STORAGE_ERROR leave its outcome open.
    response SchemasResponse(VltavaSchemas) {
        error_code: ErrorCode;
        leader_epoch: i32;
        high_watermark: i64;
        /// Whether the log lacks what was read before. The records are then its first.
        restarts: bool;
        /// Whether an earlier leader may have committed more.
        is_lagging: bool;
        records: Bytes;
        groups: Vec<String>;
    }
}
