//! Brokers in the cluster, topics that are created, elections.

use super::row::keys;

/// Why policies are `refused`.
const JAVA: &str = "Java classes are not loaded, so this policy would not be enforced (the \
                    vltava.policy.* keys replace it)";

keys! {
    /// The broker's life with the controller, and the controller's decisions.
    pub struct ClusterConfig;

    /// Rack of this broker, used for rack-aware replica placement and follower fetching.
    "broker.rack": string().broker().name() => rack: Option<String>;
    /// Interval, in milliseconds, between heartbeats of a broker to the controller.
    "broker.heartbeat.interval.ms": int(2000).broker() => heartbeat_interval_ms: i32;
    /// Time, in milliseconds, without a heartbeat after which the controller fences a broker. A
    /// broker whose process died is fenced immediately; Kafka waits for the timeout in that case
    /// too. Unless this key or `broker.heartbeat.interval.ms` is set, a broker that no other
    /// broker can reach either is fenced after about a second.
    "broker.session.timeout.ms": int(9000).controller() => session_timeout_ms: i32;
    /// How long, in milliseconds, a starting broker tries to register before it shuts down. Unless
    /// this key is set, it first waits for an active controller without a limit; Kafka does not.
    "initial.broker.registration.timeout.ms": int(60_000).broker()
        => initial_registration_timeout_ms: i32;
    /// Socket timeout, in milliseconds, for requests from a broker to the controller.
    "controller.socket.timeout.ms": int(30_000).broker()
        .unused("`controller.quorum.request.timeout.ms` applies to these requests");
    /// Whether a broker transfers leadership of its partitions before it shuts down.
    "controlled.shutdown.enable": boolean(true).broker() => controlled_shutdown: bool;
    /// Whether a broker shuts down without waiting for other replicas to catch up, even if a
    /// partition falls below `min.insync.replicas`.
    "vltava.controlled.shutdown.force": boolean(false).broker() => controlled_shutdown_force: bool;
    /// How long, in milliseconds, a broker waits while the controller delays its shutdown because
    /// partitions would fall below `min.insync.replicas`; a second signal ends the wait. It also
    /// limits the wait for the ownership of the bucket before a last restore point.
    "vltava.controlled.shutdown.wait.ms": long(15_000).min(0).broker()
        => controlled_shutdown_wait_ms: i64;
    /// The most partitions that the cluster may have, not counting internal topics. The active
    /// controller rejects topics and partitions beyond it with POLICY_VIOLATION.
    "vltava.cluster.max.partitions": int(2_000_000).min(1).controller() => max_partitions: usize;
    /// With `auto` the controller keeps the cluster balanced, and re-replicates the partitions of
    /// dead brokers. With `off` replicas move only for `vltava balance run` and
    /// `vltava decommission`.
    "vltava.balancer.mode": string("off").one_of(&["off", "auto"]).cluster_wide()
        => balancer_mode: String;
    /// Bytes a second that the balancer copies into one broker, on top of what producers write to
    /// the moving partitions.
    "vltava.balancer.throttle.bytes.per.second": long(52_428_800).min(102_400).cluster_wide()
        => balancer_throttle: i64;
    /// How long, in milliseconds, a broker must be fenced before the balancer in `auto` mode
    /// re-replicates its partitions.
    "vltava.balancer.dead.broker.ms": long(1_800_000).min(1000).cluster_wide()
        => balancer_dead_broker_ms: i64;
    /// How long, in milliseconds, a deleted topic can be restored with `vltava undelete`; 0 for
    /// not at all. The controllers apply it. If it is unset, a deleted topic is purged early when a
    /// disk fills, and holds up no decommission or rollback.
    "vltava.topic.undelete.ms": long(86_400_000).min(0).cluster_wide() => undelete_ms: i64;
    /// Lets a disk that is over 90 % full purge deleted topics from all brokers before they expire.
    /// If it is unset, that happens only to topics that were deleted while
    /// `vltava.topic.undelete.ms` was unset. It applies only as a cluster-wide dynamic config, not
    /// in a file.
    "vltava.topic.undelete.purge.early": boolean(false).cluster_wide();
    /// Pauses retention, compaction, bucket cleanup, the expiry of deleted topics and of committed
    /// offsets, and the balancer's `auto` mode. `vltava recover run` sets it and `vltava recover
    /// confirm` lifts it. It applies only as a cluster-wide dynamic config, not in a file.
    "vltava.deletion.hold": boolean(false).cluster_wide();
    /// A directory of YAML files that the broker applies at each start, as `vltava apply` does. It
    /// reports ready only after that.
    "vltava.apply.dir": string().path().broker();
    /// A directory with the passwords for those files, as `SECRET/KEY`.
    "vltava.apply.secrets.dir": string().path().broker();
    /// Whether a metadata request for an unknown topic may create it.
    "auto.create.topics.enable": boolean(true).broker() => auto_create_topics: bool;
    /// Whether topics may be deleted.
    "delete.topic.enable": boolean(true).controller() => delete_topics: bool;
    /// Default number of partitions for new topics. A broker that sets it uses its own value for the
    /// topics that it auto-creates.
    "num.partitions": int(1).min(1) => num_partitions: i32;
    /// Default replication factor for new topics. Unset, a topic gets one replica for each broker,
    /// up to three, and more as brokers join. A broker that sets it uses its own value for the
    /// topics that it auto-creates. Otherwise the controller's value applies, or else the highest
    /// of the brokers' values.
    "default.replication.factor": int(3) => default_replication_factor: i32;
    /// Minimum number of in-sync replicas required to acknowledge a write with acks=all. Unset, it
    /// is 2 for partitions with three or more replicas, and otherwise 1. The highest value in any
    /// node's file applies to the cluster, unless a cluster-wide dynamic config sets it.
    "min.insync.replicas": int(2).min(1).cluster_wide() => min_insync_replicas: i32;
    /// Java policy class that validates topic creation.
    "create.topic.policy.class.name": class().controller().refused(JAVA);
    /// Java policy class that validates configuration changes.
    "alter.config.policy.class.name": class().controller().refused(JAVA);
    /// Maximum number of partitions in one DescribeTopicPartitions response.
    "max.request.partition.size.limit": int(2000).min(1).broker() => max_request_partitions: i32;
    /// Whether leadership automatically moves back to the preferred replica.
    "auto.leader.rebalance.enable": boolean(true).controller() => auto_leader_rebalance: bool;
    /// Interval, in seconds, between leader imbalance checks.
    "leader.imbalance.check.interval.seconds": long(300).min(1).controller()
        => leader_imbalance_check_interval_seconds: i64;
    /// Whether a replica outside the ISR may be elected leader, at the risk of data loss.
    "unclean.leader.election.enable": boolean(false).cluster_wide()
        => unclean_leader_election: bool;
    /// Interval, in milliseconds, between checks for partitions that need an unclean election.
    "unclean.leader.election.interval.ms": long(300_000).min(1).controller().internal()
        => unclean_leader_election_interval_ms: i64;
}
