//! The controllers' quorum and the metadata log.

use super::row::keys;

// Why keys are `unused`.
const QUORUM: &str = "the quorum manages its own timing and batch sizes";
const CHECKPOINTS: &str =
    "the metadata log keeps 1,000 entries before its latest checkpoint, whatever their size";

keys! {
    /// The controllers' quorum and the metadata log.
    pub struct QuorumConfig;

    /// Voters of a static quorum, as `id@host:port` entries; empty with a dynamic quorum.
    "controller.quorum.voters": list("");
    /// Addresses used to discover a dynamic quorum, as `host:port` entries.
    "controller.quorum.bootstrap.servers": list("");
    /// Whether a controller that is not a voter joins the voter set automatically.
    "controller.quorum.auto.join.enable": boolean(false).controller() => auto_join: bool;
    /// Maximum time, in milliseconds, to wait for an election result before starting a new
    /// election.
    "controller.quorum.election.timeout.ms": int(1000).min(0).controller()
        => election_timeout_ms: i32;
    /// Time, in milliseconds, without a successful fetch after which a quorum follower starts an
    /// election and a leader without a majority resigns. A leader whose process died is replaced
    /// immediately; Kafka waits for the timeout in that case too.
    "controller.quorum.fetch.timeout.ms": int(2000).min(0).controller() => fetch_timeout_ms: i32;
    /// Maximum random backoff, in milliseconds, before a new election.
    "controller.quorum.election.backoff.max.ms": int(1000).min(0).controller().unused(QUORUM);
    /// How long, in milliseconds, the quorum leader batches records before writing them.
    "controller.quorum.append.linger.ms": int(25).min(0).controller().unused(QUORUM);
    /// Timeout, in milliseconds, for requests to the quorum.
    "controller.quorum.request.timeout.ms": int(2000).min(0) => request_timeout_ms: i32;
    /// Backoff, in milliseconds, before a failed request to the quorum is retried.
    "controller.quorum.retry.backoff.ms": int(20).min(0) => retry_backoff_ms: i32;
    /// Maximum bytes of metadata records in one response from the quorum leader.
    "controller.quorum.fetch.max.bytes": int(1_048_576).min(1).controller().unused(QUORUM);
    /// Maximum bytes of a metadata checkpoint in one response from the quorum leader.
    "controller.quorum.fetch.snapshot.max.bytes": int(1_048_576).min(1).controller().unused(QUORUM);
    /// Whether the active controller rejects the decommission of a voter, and the upgrade to a
    /// dynamic quorum. It is always on under Strimzi, whose operator relies on its list of voters.
    "vltava.quorum.fixed.voters": boolean(false);
    /// Whether this broker joins an Apache Kafka cluster and runs under its controllers until they
    /// are also taken over (`docs/takeover.md`).
    "vltava.takeover.join": boolean(false).broker() => takeover_join: bool;
    /// Directory of the metadata log; the first log directory when not set.
    "metadata.log.dir": string().path();
    /// Size, in bytes, at which a segment of the metadata log is rolled.
    "metadata.log.segment.bytes": int(1_073_741_824).min(8_388_608) => segment_bytes: i32;
    /// Age, in milliseconds, at which a segment of the metadata log is rolled.
    "metadata.log.segment.ms": long(604_800_000).unused(CHECKPOINTS);
    /// Maximum combined size, in bytes, of the metadata log and checkpoints.
    "metadata.max.retention.bytes": long(104_857_600).unused(CHECKPOINTS);
    /// How long, in milliseconds, metadata log and checkpoints are kept.
    "metadata.max.retention.ms": long(604_800_000).unused(CHECKPOINTS);
    /// Bytes of metadata records after which a new checkpoint is written. Unlike in Kafka, it is
    /// written sooner if the records outgrow the last checkpoint, to keep startup fast.
    "metadata.log.max.record.bytes.between.snapshots": long(20_971_520).min(1)
        => max_record_bytes_between_snapshots: i64;
    /// Maximum time, in milliseconds, between checkpoints while records arrive; 0 disables the
    /// timer.
    "metadata.log.max.snapshot.interval.ms": long(3_600_000).min(0)
        => max_snapshot_interval_ms: i64;
    /// Interval, in milliseconds, at which an idle controller writes a no-op record; 0 disables
    /// them.
    "metadata.max.idle.interval.ms": int(500).min(0).controller().unused(QUORUM);
}
