//! Followers, fetches and quotas.

use super::row::{Constraint::AtMost, keys};

// Why keys are `unused`.
const PURGATORY: &str = "delayed requests are removed as soon as they complete";

keys! {
    /// Replication and fetching.
    pub struct ReplicaConfig;

    /// Time, in milliseconds, that a follower may lag before it is removed from the ISR.
    "replica.lag.time.max.ms": long(30_000).broker() => lag_time_max_ms: i64;
    /// Maximum bytes per partition in a follower fetch.
    "replica.fetch.max.bytes": int(1_048_576).min(0).broker() => fetch_max_bytes: i32;
    /// Maximum time, in milliseconds, that a follower fetch waits for new records.
    "replica.fetch.wait.max.ms": int(500)
        .beside(&[AtMost("replica.socket.timeout.ms"), AtMost("replica.lag.time.max.ms")]).broker()
        => fetch_wait_max_ms: i32;
    /// Minimum bytes that a follower fetch waits for.
    "replica.fetch.min.bytes": int(1).broker() => fetch_min_bytes: i32;
    /// Maximum bytes in an entire follower fetch response.
    "replica.fetch.response.max.bytes": int(10_485_760).min(0).broker()
        => fetch_response_max_bytes: i32;
    /// Backoff, in milliseconds, after a failed fetch of a partition.
    "replica.fetch.backoff.ms": int(1000).min(0).broker() => fetch_backoff_ms: i32;
    /// Number of replica fetchers per source broker.
    "num.replica.fetchers": int(1).min(1).pool().broker() => fetchers: usize;
    /// Socket timeout, in milliseconds, for follower requests.
    "replica.socket.timeout.ms": int(30_000).broker() => socket_timeout_ms: i32;
    /// Receive buffer of a follower's socket in bytes. If not set, the OS tunes it; Kafka applies
    /// this default, which slows fetches over high-latency links.
    "replica.socket.receive.buffer.bytes": int(65_536).broker() => socket_receive_buffer_bytes: i32;
    /// Interval, in milliseconds, between writes of the high watermarks.
    "replica.high.watermark.checkpoint.interval.ms": long(5000).broker()
        => high_watermark_checkpoint_interval_ms: i64;
    /// Chooses the replica that a consumer reads from: a name ending in `RackAwareReplicaSelector`
    /// picks one in its rack, `LeaderSelector` the leader. Kafka loads other Java classes, too.
    "replica.selector.class": string().broker() => selector: Option<String>;
    /// Purge interval, in requests, of the fetch purgatory.
    "fetch.purgatory.purge.interval.requests": int(1000).broker().unused(PURGATORY);
    /// Purge interval, in requests, of the produce purgatory.
    "producer.purgatory.purge.interval.requests": int(1000).broker().unused(PURGATORY);
    /// Purge interval, in requests, of the DeleteRecords purgatory.
    "delete.records.purgatory.purge.interval.requests": int(1).broker().unused(PURGATORY);
    /// Number of samples retained for client quotas.
    "quota.window.num": int(11).min(1) => client_quota_samples: usize;
    /// Length of one sample of a client quota in seconds.
    "quota.window.size.seconds": int(1).min(1) => client_quota_sample_seconds: i32;
    /// Number of samples retained for the replication throttle.
    "replication.quota.window.num": int(11).min(1).broker() => quota_samples: usize;
    /// Length of one sample of the replication throttle in seconds.
    "replication.quota.window.size.seconds": int(1).min(1).broker() => quota_sample_seconds: i32;
    /// Number of samples retained for the throttle on moves between log directories.
    "alter.log.dirs.replication.quota.window.num": int(11).min(1).broker()
        => moves_quota_samples: usize;
    /// Length of one sample of the throttle of moves between directories in seconds.
    "alter.log.dirs.replication.quota.window.size.seconds": int(1).min(1).broker()
        => moves_quota_sample_seconds: i32;
    /// Number of samples retained for controller mutation quotas. Brokers count those, so set it
    /// there. When not set: `quota.window.num`.
    "controller.quota.window.num": int(11).min(1);
    /// Length of one such sample in seconds. When not set: `quota.window.size.seconds`.
    "controller.quota.window.size.seconds": int(1).min(1);
    /// Maximum bytes per second that throttled leader replicas send.
    "leader.replication.throttled.rate": long(9_223_372_036_854_775_807)
        .min(0).cluster_wide().broker().unlisted();
    /// Maximum bytes per second that throttled follower replicas fetch.
    "follower.replication.throttled.rate": long(9_223_372_036_854_775_807)
        .min(0).cluster_wide().broker().unlisted();
    /// Maximum bytes per second for moves between log directories.
    "replica.alter.log.dirs.io.max.bytes.per.second": long(9_223_372_036_854_775_807)
        .min(0).cluster_wide().broker().unlisted();
    /// Maximum bytes in one fetch response, regardless of what the client requests.
    "fetch.max.bytes": int(57_671_680).min(1024).broker() => client_fetch_max_bytes: i32;
    /// Bootstrap servers of the source cluster. `vltava mirror` sets all `vltava.mirror.*` keys
    /// cluster-wide; they have no effect in a file.
    "vltava.mirror.source": string().cluster_wide().broker();
    /// The cluster id of the source. The mirror stops while a cluster with another id has its address.
    "vltava.mirror.source.cluster.id": string().literal().cluster_wide().broker();
    /// Client properties for connecting to the source cluster, as JSON.
    "vltava.mirror.client": password().literal().cluster_wide().broker();
    /// Pattern for the names of the mirrored topics; all topics if empty.
    "vltava.mirror.topics": string().literal().cluster_wide().broker();
    /// Current stage of the mirror.
    "vltava.mirror.stage": string().one_of(&["copy", "promote", "end"]).cluster_wide().broker();
    /// The options of `vltava mirror promote`, as JSON.
    "vltava.mirror.promote": string().literal().cluster_wide().broker();
    /// The findings of the last `promote` or `failover`.
    "vltava.mirror.report": string().literal().cluster_wide().broker();
    /// Time until which the source is monitored after a switch, in milliseconds since the Unix
    /// epoch.
    "vltava.mirror.watch.until.ms": long().cluster_wide().broker();
    /// What the source has and this cluster lacks: topics that are not mirrored, what the mirror
    /// cannot see, and after a switch records.
    "vltava.mirror.late": string().literal().cluster_wide().broker();
    /// Maximum number of cached incremental fetch sessions.
    "max.incremental.fetch.session.cache.slots": int(1000).min(0).broker()
        => fetch_session_slots: usize;
    /// A log directory is stalled when a write has been blocked for this long and no other write
    /// completed; for reads and fsync the limit is 15 times as long. Its partitions return a
    /// retriable error and their leaders move until it responds again.
    "vltava.log.dir.stall.timeout.ms": int(2000).min(100) => dir_stall_timeout_ms: usize;
    /// Whether a busy broker with one log directory combines small appends for about 100 ms. They are
    /// copied to a memory-mapped file meanwhile, and so survive `kill -9`.
    "vltava.log.hold.appends.enable": boolean(true).broker() => hold_appends: bool;
    /// The small appends a second from which a broker combines them. With 0 it does so at any rate,
    /// which costs CPU on a quiet broker, but shows the behavior in a test cluster.
    "vltava.log.hold.appends.min.rate": int(2000).min(0).broker() => hold_appends_rate: usize;
}

/// What the class name of a replica selector ends with that picks by rack (KIP-392).
const BY_RACK: &str = "RackAwareReplicaSelector";
/// The one that picks the leader.
const BY_LEADERSHIP: &str = "LeaderSelector";

impl ReplicaConfig {
    /// Whether consumers are sent to a replica in their rack.
    #[must_use]
    pub fn selects_by_rack(&self) -> bool {
        self.selector.as_deref().is_some_and(|class| class.ends_with(BY_RACK))
    }

    /// Whether the replica selector is one that exists here.
    pub(in crate::config) fn selector_is_known(&self) -> bool {
        let known = |class: &str| class.ends_with(BY_RACK) || class.ends_with(BY_LEADERSHIP);
        self.selector.as_deref().is_none_or(|class| class.is_empty() || known(class))
    }
}
