//! Every key that may change while a broker runs is changed in one that does, and seen where it
//! works: at what the log, the cleaner, the throttles were given.

use std::{collections::BTreeSet, path::Path, sync::Arc};

use super::{
    boot::{self, World},
    broker::{self, RunningBroker},
};
use crate::{
    base::{ErrorCode, Principal, ports::Fs as _},
    config::{
        ServerConfig, Sources,
        keys::{self, Mode},
        meta_properties::{META_PROPERTIES, MetaProperties},
    },
    os::{OsClock, OsEntropy, OsFs},
    pb::controller::{
        ConfigEntry, CreatableTopic, CreateTopics, submit_reply::Reply, submit_request::Command,
    },
    security::tls::Certificates,
    server::{api::configs::incremental_alter_configs, context::Caller},
    wire::api::configs::{
        IncrementalAlterConfigsRequest, IncrementalAlterConfigsResource, IncrementalAlterableConfig,
    },
};

#[path = "../../../tests/nodes/harness/ports.rs"]
mod ports;

/// A key, its values for all brokers and for this one alone, and what is then said where it works.
/// No value for this one: there is one minimum for all, as replicas may lead that are not in sync.
const ROWS: &[(&str, &str, &str, &str)] = &[
    ("log.segment.bytes", "2000001", "2000002", "segment_bytes: {},"),
    ("log.roll.ms", "600001", "600002", "segment_ms: {},"),
    ("log.roll.jitter.ms", "11", "12", "segment_jitter_ms: {},"),
    ("log.retention.ms", "700001", "-1", "retention_ms: {},"),
    ("log.retention.bytes", "800001", "800002", "retention_bytes: {},"),
    ("log.cleanup.policy", "compact", "compact,delete", "delete: {},"),
    ("log.index.size.max.bytes", "4001", "4002", "segment_index_bytes: {},"),
    ("log.index.interval.bytes", "21", "22", "index_interval_bytes: {},"),
    ("log.flush.interval.messages", "31", "32", "flush_messages: {},"),
    ("log.flush.interval.ms", "41", "42", "flush_ms: {},"),
    ("log.segment.delete.delay.ms", "51", "52", "file_delete_delay_ms: {},"),
    ("log.preallocate", "true", "false", "preallocate: {}"),
    ("num.recovery.threads.per.data.dir", "3", "4", "recovery threads {},"),
    ("log.message.timestamp.type", "LogAppendTime", "CreateTime", "timestamp_type: {},"),
    ("log.message.timestamp.before.max.ms", "61", "62", "before_max_ms: {},"),
    ("log.message.timestamp.after.max.ms", "71", "72", "after_max_ms: {},"),
    ("message.max.bytes", "5001", "5002", "batch_bytes_max: {},"),
    ("max.decompressed.message.bytes", "5003", "5004", "record_bytes_max: {}"),
    ("compression.type", "snappy", "uncompressed", "compression: {},"),
    ("compression.gzip.level", "2", "3", "Gzip({})"),
    ("compression.lz4.level", "4", "5", "Lz4({})"),
    ("compression.zstd.level", "6", "7", "Zstd({})"),
    ("log.cleaner.threads", "2", "3", "{ threads: {},"),
    ("log.cleaner.dedupe.buffer.size", "9000001", "9000002", "dedupe_bytes: {},"),
    ("log.cleaner.io.buffer.size", "600001", "600002", " buffer_bytes: {},"),
    ("log.cleaner.io.buffer.load.factor", "0.7", "0.8", "load_factor: {},"),
    ("log.cleaner.io.max.bytes.per.second", "81.5", "82.5", "bytes_per_second: {},"),
    ("log.cleaner.backoff.ms", "91", "92", "backoff: {}ms"),
    ("log.cleaner.min.cleanable.ratio", "0.25", "0.75", "min_cleanable_ratio: {},"),
    ("log.cleaner.delete.retention.ms", "101", "102", "delete_retention_ms: {},"),
    ("log.cleaner.min.compaction.lag.ms", "111", "112", "min_compaction_lag_ms: {},"),
    ("log.cleaner.max.compaction.lag.ms", "121", "122", "max_compaction_lag_ms: {},"),
    ("min.insync.replicas", "2", "", "min_insync_replicas: Some({}),"),
    ("leader.replication.throttled.rate", "131", "132", "bound: {},"),
    ("follower.replication.throttled.rate", "141", "142", "bound: {},"),
    ("replica.alter.log.dirs.io.max.bytes.per.second", "151", "152", "bound: {},"),
    ("transaction.partition.verification.enable", "false", "true", "verify_transactions: {},"),
    ("max.connections", "171", "172", "{ total: {},"),
    ("max.connections.per.ip", "181", "182", "per_ip: {},"),
    ("max.connections.per.ip.overrides", "127.0.0.3:5", "127.0.0.3:6", "overrides: {{}}"),
    ("max.connection.creation.rate", "191", "192", "per_second: {},"),
    ("producer.id.expiration.ms", "161", "162", "producer_id_expiration_ms: {},"),
];

/// What is said where `value` works.
fn sign(template: &str, value: &str) -> String {
    let message = match value {
        "compact" => "false, compact: true",
        "compact,delete" => "true, compact: true",
        "snappy" => "Some(Snappy)",
        "uncompressed" => "Some(None)",
        "127.0.0.3:5" => "127.0.0.3: 5",
        "127.0.0.3:6" => "127.0.0.3: 6",
        "0.25" => "250000000",
        "0.75" => "750000000",
        plain => plain,
    };
    template.replace("{}", message)
}

/// Keys whose effect another test shows: the file, the test, and the keys.
const ELSEWHERE: &[(&str, &str, &[&str])] = &[
    (
        "tests/nodes/tls.rs",
        "certificates_are_renewed_while_nodes_run",
        &[
            "ssl.key.password",
            "ssl.keystore.certificate.chain",
            "ssl.keystore.key",
            "ssl.keystore.location",
            "ssl.keystore.password",
            "ssl.keystore.type",
            "ssl.truststore.certificates",
            "ssl.truststore.location",
            "ssl.truststore.password",
            "ssl.truststore.type",
        ],
    ),
    (
        "tests/nodes/healing/balance.rs",
        "auto_mode_replaces_the_replicas_of_a_dead_broker",
        &[
            "vltava.balancer.dead.broker.ms",
            "vltava.balancer.mode",
            "vltava.balancer.throttle.bytes.per.second",
        ],
    ),
    (
        "tests/nodes/tiered/features.rs",
        "copying_waits_for_its_lag_its_quota_and_its_switch_but_not_beyond_the_age",
        &["remote.log.manager.copy.max.bytes.per.second", "vltava.remote.storage.max.age.ms"],
    ),
    (
        "tests/nodes/tiered/features.rs",
        "broker_defaults_and_limits_on_reads_change_while_brokers_run",
        &[
            "log.local.retention.bytes",
            "log.local.retention.ms",
            "log.remote.copy.lag.bytes",
            "log.remote.copy.lag.ms",
            "remote.fetch.max.wait.ms",
            "remote.list.offsets.request.timeout.ms",
            "remote.log.manager.fetch.max.bytes.per.second",
        ],
    ),
    (
        "tests/nodes/healing/undelete.rs",
        "deleted_topics_are_purged_on_request_and_when_they_expire",
        &["vltava.topic.undelete.ms"],
    ),
    (
        "tests/nodes/integrity/space.rs",
        "a_full_disk_purges_deleted_topics_only_once_that_is_allowed",
        &["vltava.topic.undelete.purge.early"],
    ),
    (
        "tests/nodes/healing/hold.rs",
        "the_hold_keeps_what_would_be_compacted_or_purged_until_it_is_lifted",
        &["vltava.deletion.hold"],
    ),
    (
        "tests/nodes/daily/policies.rs",
        "policies_judge_the_resulting_state_on_every_path",
        &[
            "vltava.policy.mode",
            "vltava.policy.topic.name",
            "vltava.policy.topic.partitions",
            "vltava.policy.topic.replicas",
            "vltava.policy.topic.configs",
            "vltava.policy.topic.fixed",
            "vltava.policy.topic.protected",
            "vltava.policy.topic.exempt",
        ],
    ),
    (
        "tests/nodes/replicas/directories.rs",
        "cordoned_directories_take_no_new_replicas",
        &["cordoned.log.dirs"],
    ),
    (
        "tests/machines/placement/leadership.rs",
        "unclean_election_waits_for_permission",
        &["unclean.leader.election.enable"],
    ),
    (
        "tests/nodes/replicas/dynamic.rs",
        "what_changes_while_brokers_run_takes_effect",
        &["num.replica.fetchers"],
    ),
    (
        "tests/nodes/mirror/mod.rs",
        "a_cluster_is_copied_and_promoted",
        &[
            "vltava.mirror.source",
            "vltava.mirror.client",
            "vltava.mirror.topics",
            "vltava.mirror.stage",
        ],
    ),
    (
        "src/broker/coordinator/group/consumer/pace.rs",
        "assignment_intervals_change_for_one_broker_or_for_all",
        &[
            "group.consumer.assignment.interval.ms",
            "group.share.assignment.interval.ms",
            "group.streams.assignment.interval.ms",
        ],
    ),
    (
        "tests/nodes/tiered/points/upgrade.rs",
        "a_cluster_with_only_tiered_topics_begins_its_backup_with_points",
        &["vltava.remote.storage.backup.age.ms"],
    ),
    (
        "tests/nodes/tiered/points/history.rs",
        "deleted_records_leave_the_bucket_with_the_retention_of_the_points",
        &["vltava.remote.storage.backup.retention.ms"],
    ),
    (
        "tests/nodes/tiered/ownership.rs",
        "the_grace_period_of_a_deleted_topic_changes_at_runtime",
        &["vltava.remote.storage.delete.grace.ms"],
    ),
    (
        "tests/nodes/share/dead_letters.rs",
        "dead_letters_wait_until_their_queue_may_be_one",
        &[
            "errors.deadletterqueue.auto.create.topics.enable",
            "errors.deadletterqueue.topic.name.prefix",
        ],
    ),
    (
        "tests/nodes/rights/hosts.rs",
        "a_new_host_is_admitted_by_the_key_and_its_broker_returns_from_any_address",
        &["vltava.controller.allowed.hosts"],
    ),
    (
        "tests/nodes/mirror/replaced.rs",
        "another_cluster_at_the_address_stops_the_mirror",
        &["vltava.mirror.source.cluster.id"],
    ),
    (
        "tests/nodes/mirror/mod.rs",
        "promote_compares_the_clusters_and_reports_late_records",
        &[
            "vltava.mirror.promote",
            "vltava.mirror.report",
            "vltava.mirror.watch.until.ms",
            "vltava.mirror.late",
        ],
    ),
];

#[test]
fn every_dynamic_key_has_a_row() {
    let elsewhere = ELSEWHERE.iter().flat_map(|(.., keys)| keys.iter().copied());
    let rows = ROWS.iter().map(|r| r.0).chain(elsewhere);
    let rows: BTreeSet<_> = rows.collect();
    let used = keys::server_keys().filter(|k| k.unused.is_none());
    let dynamic = used.filter(|k| k.changes() != Mode::ReadOnly).map(|k| k.name);
    assert_eq!(rows, dynamic.collect(), "a key that may change needs a test that shows its effect");
    for (file, test, keys) in ELSEWHERE {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(file);
        let text = String::from_utf8(OsFs.read(&path, 1 << 20).unwrap()).unwrap();
        assert!(text.contains(&format!("fn {test}(")), "{keys:?}: {file} has no {test}");
    }
}

/// What the parts of the broker go by.
fn seen(node: &RunningBroker) -> String {
    let broker = &node.broker;
    let mut out = String::new();
    for topic in ["plain", "gzip", "lz4", "zstd"] {
        let slot = broker.replicas.by_name(topic, 0).unwrap();
        out += &format!("{:?}\n", slot.lock().settings());
    }
    let threads = broker::recovery_threads(&broker.settings, &broker.image());
    out += &format!("recovery threads {threads},\n{:?}\n", node.cleaner.settings());
    out + &format!("{:?}\n{:?}", broker.replicas.quotas, broker.connections.limits())
}

async fn create_topics(node: &RunningBroker) {
    let topic = |name: &str| {
        let codec = ConfigEntry { name: "compression.type".into(), value: Some(name.into()) };
        CreatableTopic {
            name: name.to_owned(),
            num_partitions: 1,
            replication_factor: 1,
            configs: if name == "plain" { vec![] } else { vec![codec] },
            ..CreatableTopic::default()
        }
    };
    let topics = ["plain", "gzip", "lz4", "zstd"].map(topic).to_vec();
    let create = CreateTopics { topics, ..CreateTopics::default() };
    let done = node.broker.submit(Command::CreateTopics(create), 30_000).await;
    let Ok(Reply::CreateTopics(done)) = done else { panic!("no topics") };
    assert!(done.topics.iter().all(|t| t.error == 0), "{done:?}");
}

/// Sets keys, or takes them away, of the broker with this name or of all.
async fn alter(node: &RunningBroker, name: &str, keys: Vec<(&str, Option<&str>)>) {
    let change = |(name, value): (&str, Option<&str>)| IncrementalAlterableConfig {
        name: name.to_owned(),
        config_operation: i8::from(value.is_none()),
        value: value.map(str::to_owned),
    };
    let resource = IncrementalAlterConfigsResource {
        resource_type: 4,
        resource_name: name.to_owned(),
        configs: keys.into_iter().map(change).collect(),
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let caller = Caller {
        listener: "PLAINTEXT".into(),
        conn: 1,
        host: "/127.0.0.1".into(),
        port: 9,
        principal: Principal::anonymous(),
        by_token: false,
        client_id: "".into(),
        software: Arc::default(),
        version: 1,
        correlation_id: 1,
        access: None,
        allowance: None,
        pipeline: Arc::default(),
    };
    let done = incremental_alter_configs(&*node.broker, &caller, request).await;
    assert_eq!(done.responses[0].error_code, ErrorCode::None, "{done:?}");
}

#[test]
fn every_dynamic_key_takes_effect_while_the_broker_runs() {
    let dir = tempfile::tempdir().unwrap();
    let port = ports::free_port();
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=C\n\
         listeners=PLAINTEXT://127.0.0.1:0,C://127.0.0.1:{port}\nlog.dirs={}\n\
         listener.security.protocol.map=C:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         controller.quorum.voters=1@127.0.0.1:{port}\n",
        dir.path().display(),
    );
    let sources = Sources { path: "f", text: &text, ..Sources::default() };
    let config = Arc::new(ServerConfig::load(&sources).unwrap().0);
    let meta =
        MetaProperties::new("AAAAAAAAAAAAAAAAAAAABA", config.node_id, crate::base::Uuid([7; 16]));
    OsFs.write_atomic(&dir.path().join(META_PROPERTIES), meta.text(0).as_bytes()).unwrap();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let world = World {
            fs: Arc::new(OsFs),
            clock: Arc::new(OsClock::new()),
            entropy: Arc::new(OsEntropy),
            issuers: Arc::default(),
            certificates: Arc::new(Certificates::open(&config, Arc::new(OsFs)).unwrap()),
            subject: None,
        };
        let (mut node, dirs) = boot::begin(&config, &world).await.unwrap();
        boot::join(&config, &world, &mut node, dirs).await.unwrap();
        let node = node.broker.as_ref().unwrap();
        create_topics(node).await;
        let before = seen(node);
        let check = |round: &str, signs: Vec<String>| {
            let now = seen(node);
            let lacks: Vec<_> = signs.into_iter().filter(|s| !now.contains(s)).collect();
            assert!(lacks.is_empty(), "{round}: {lacks:?} in\n{now}");
        };
        let all = || ROWS.iter().map(|(_, value, _, template)| sign(template, value)).collect();
        let own = || ROWS.iter().filter(|(_, _, own, _)| !own.is_empty());
        alter(node, "", ROWS.iter().map(|r| (r.0, Some(r.1))).collect()).await;
        check("for all brokers", all());
        alter(node, "1", own().map(|r| (r.0, Some(r.2))).collect()).await;
        check("for this one", own().map(|(_, _, own, template)| sign(template, own)).collect());
        alter(node, "1", own().map(|r| (r.0, None)).collect()).await;
        check("for all brokers again", all());
        alter(node, "", own().map(|r| (r.0, None)).collect()).await;
        alter(node, "", vec![("min.insync.replicas", None)]).await;
        assert_eq!(seen(node), before);
    });
    runtime.shutdown_background();
}
