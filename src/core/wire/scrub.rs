//! VltavaScrub, an API that Kafka does not have: `vltava scrub` and the repair between replicas.
//! Kafka's Fetch cannot serve for repair, as a leader must be able to read from a follower.

use std::fmt;

use bytes::Bytes;

use crate::base::{ErrorCode, Uuid};

/// The API is advertised only to a client of this software name, so that all others see Kafka's APIs.
pub const SOFTWARE: &str = "vltava-scrub";
/// The topic under which corruption in the metadata directory is reported.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
/// The most bytes that one request digests, shared equally among its ranges. Equal requests therefore
/// stop at equal offsets on equal replicas.
pub const DIGEST_BYTES: i64 = 128 << 20;

/// The values of [`ScrubRequest::action`].
pub mod action {
    /// Returns the corrupt ranges and the progress of the last requested scrub.
    pub const DESCRIBE: i8 = 0;
    /// Starts a scrub of `topic`, then responds as to `DESCRIBE`.
    pub const START: i8 = 1;
    /// Returns the first batches of a single range, with the replica's epochs and corrupt ranges.
    pub const READ: i8 = 2;
    /// Returns a digest of the beginning of each range. An empty range returns only the log's bounds.
    pub const DIGEST: i8 = 3;
    /// Gives up the corrupt records in each range that no reachable replica has.
    pub const SKIP: i8 = 4;
    /// Marks the segments of each range corrupt, because the majority of replicas differs from them.
    pub const DISTRUST: i8 = 5;
    /// Between brokers: returns what the coordinators here have to end for `producer_ids`.
    pub const TRANSACTIONS: i8 = 6;
}

messages! {
    /// Concerns the replicas on the broker that receives it, leaders or not. Key 22092.
    request ScrubRequest(VltavaScrub) => ScrubResponse {
        action: i8;
        /// For `START`; empty for all topics.
        topic: String;
        /// For `START`; -1 for all partitions.
        partition: i32, default -1;
        /// For `START`: the rate for each log directory; 0 for no limit. `DIGEST` reads one second's
        /// worth, and the client pauses according to `bytes_done`.
        bytes_per_second: i64;
        ranges: Vec<ScrubRange>;
        /// For `DESCRIBE`: the broker also runs the checks of [`NodeReport`], which can take seconds.
        wants_report: bool = 0.., tag 0;
        /// For `TRANSACTIONS`.
        producer_ids: Vec<i64> = 0.., tag 1;
    }

    /// Offsets of one partition; `to` is exclusive.
    part ScrubRange {
        topic_id: Uuid;
        partition: i32;
        from: i64;
        to: i64;
    }

    /// The state of a broker's replicas, or the results for the requested ranges.
    response ScrubResponse(VltavaScrub) {
        error_code: ErrorCode;
        error_message: Option<String>, null 0..;
        /// Identifies the last requested scrub; 0 if there was none since the start.
        run_id: i64;
        running: bool;
        partitions_done: i64;
        partitions_total: i64;
        bytes_done: i64;
        bytes_total: i64;
        /// What that scrub could not check, and why.
        failures: Vec<String>;
        /// This and the next two count from the start of the broker.
        rebuilt_files: i64;
        repaired_segments: i64;
        repair_bytes: i64;
        corrupt: Vec<ScrubCorruption>;
        /// The first ranges that were repaired since the last requested scrub began.
        repaired: Vec<ScrubCorruption>;
        stalled_dirs: Vec<String>;
        full_dirs: Vec<String>;
        /// In the order of the request.
        ranges: Vec<ScrubRangeResult>;
        report: NodeReport = 0.., tag 0;
        /// This and the next are for `TRANSACTIONS`: the partitions of `__transaction_state` that
        /// were searched.
        coordinated: Vec<i32> = 0.., tag 1;
        awaited_markers: Vec<AwaitedMarker> = 0.., tag 2;
        /// For `DESCRIBE`: every resource, short or not.
        resources: Vec<ResourceLoad> = 0.., tag 3;
    }

    /// Something that requests can wait for.
    part ResourceLoad {
        /// As in the metric `vltava_overloaded`. Later versions may add names.
        name: String;
        /// Requests that have waited for it lately; 0 unless it is short.
        waiting: i64;
        /// This and the next are its heaviest users while it is short, the heaviest first.
        principals: Vec<ResourceUser>;
        clients: Vec<ResourceUser>;
    }

    /// A user of a resource. Both names are untrusted text.
    part ResourceUser {
        /// Empty for connections that have not authenticated yet.
        principal: String;
        /// Empty in [`ResourceLoad::principals`].
        client_id: String;
        /// Of what all connections use.
        percent: i8;
    }

    /// What only a broker can report to `vltava doctor`.
    part NodeReport {
        /// Empty from a version before 0.5.0, which has checked nothing.
        version: String;
        has_authorizer: bool;
        /// In the metadata, whether they are enforced or not.
        acls: i64;
        /// Topics that the caller may not describe. Since 0.6.0 also without `wants_report`.
        hidden_topics: i64;
        /// Their partitions that lack a leader or an in-sync replica.
        hidden_degraded_partitions: i64;
        /// The unfenced brokers, this one included, and the voters.
        peers: Vec<PeerReport>;
        /// In the partitions that this broker leads.
        hanging: Vec<HangingTransaction>;
        /// Why `hanging` may be incomplete.
        hanging_unknown: Option<String>, null 0..;
        /// The listeners with a CRL that has expired.
        expired_crls: Vec<String>;
        /// The listeners whose CRL file cannot be loaded, or is older than the lists in force.
        unloaded_crls: Vec<String>;
        /// What its OAuth listeners leave unchecked, each with its fix.
        token_warnings: Vec<String>;
        /// Of the controller in its process, if the last syncs of the metadata log were slow.
        slow_sync_ms: i64 = 0.., tag 0;
        /// The moves to its log directories that wait for space, each with the cause.
        paused_moves: Vec<String> = 0.., tag 1;
    }

    /// The outcome of a new connection to a node.
    part PeerReport {
        id: i32;
        is_controller: bool;
        /// Of a controller, by its registration: empty before 0.5.0, null if it has none.
        version: Option<String>, null 0..;
        /// Null if the node responded.
        failure: Option<String>, null 0..;
        /// The failure is one of SASL or TLS.
        is_rejected: bool;
        /// The reporting broker has authenticated there, but lacks ClusterAction.
        is_denied: bool;
    }

    /// A transaction that is open in a partition, and that no coordinator will end.
    part HangingTransaction {
        /// Empty if the caller may not describe it.
        topic: String;
        partition: i32;
        first_offset: i64;
    }

    /// A partition in which a coordinator has yet to end a producer's transaction.
    part AwaitedMarker {
        producer_id: i64;
        topic: String;
        partition: i32;
    }

    /// A corrupt range; `to` is exclusive.
    part ScrubCorruption {
        topic: String;
        partition: i32;
        from: i64;
        to: i64;
        file: String;
        cause: String;
        /// Why the last repair left it; null while the first one is pending.
        unrepaired: Option<String>, null 0..;
    }

    /// The result for one range.
    part ScrubRangeResult {
        error_code: ErrorCode;
        error_message: Option<String>, null 0..;
        log_start: i64;
        log_end: i64;
        /// This and the next two are for `DIGEST`.
        high_watermark: i64;
        /// Replicas must be equal from the highest of these to their lowest high watermark.
        uncompacted_from: i64;
        digest: i64;
        /// The offset up to which the digest or the records reach.
        next: i64;
        records: Bytes;
        epochs: Vec<ScrubEpoch>;
        corrupt: Vec<ScrubRange>;
    }

    /// Where a leader epoch begins.
    part ScrubEpoch {
        epoch: i32;
        start: i64;
    }
}

impl ScrubCorruption {
    /// `10 to 19`; `none` for a file without records.
    #[must_use]
    pub fn offsets(&self) -> String {
        match self.from < self.to {
            true => format!("{} to {}", self.from, self.to.saturating_sub(1)),
            false => "none".to_owned(),
        }
    }

    /// What the operator should do.
    #[must_use]
    pub fn next_step(&self) -> &str {
        self.unrepaired.as_deref().unwrap_or("wait: a repair is in progress")
    }
}

impl HangingTransaction {
    /// What the operator should do.
    pub const FIX: &str = "stop its producer, whose next transaction would decide these records \
        too, and run `vltava transactions abort --topic TOPIC --partition N --start-offset OFFSET`";
}

impl fmt::Display for ScrubCorruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}: ", self.topic, self.partition)?;
        if self.from < self.to {
            write!(f, "offsets {} in ", self.offsets())?;
        }
        write!(f, "{}: {}", self.file, self.cause)
    }
}
