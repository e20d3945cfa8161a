//! What operators look at: metrics and health of real nodes, while they work and while they do not.

use std::{
    process::Command,
    thread,
    time::{Duration, SystemTime},
};

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use vltava_app::{
    base::ErrorCode,
    wire::api::{
        topics::{DeleteTopicState, DeleteTopicsRequest},
        versions::ApiVersionsRequest,
    },
};

use crate::harness::{Cluster, Node, WAIT_TIMEOUT, eventually, requests};

const HTTP: &str = "vltava.http.listener=127.0.0.1:HTTP\n";

fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    i64::try_from(now.as_millis()).unwrap()
}

impl Node {
    fn metrics(&self) -> String {
        let (status, text) = self.get("/metrics", "*/*").unwrap();
        assert_eq!(status, 200, "{text}");
        text
    }

    /// The value of one series here, if there is one.
    fn series(&self, series: &str) -> Option<f64> {
        let text = self.metrics();
        let value = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        value.map(|value| value.parse().unwrap())
    }

    fn commit(&self, group: &str, topic: &str, offset: i64) {
        let consumer: BaseConsumer = self.client().set("group.id", group).create().unwrap();
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(topic, 0, Offset::Offset(offset)).unwrap();
        consumer.commit(&offsets, CommitMode::Sync).unwrap();
    }
}

/// Sends a record for each of `ages`, in seconds; gives their timestamps.
fn send(producer: &BaseProducer, topic: &str, ages: &[i64]) -> Vec<i64> {
    let one = |age: &i64| {
        let timestamp = now_ms() - age * 1000;
        let record = BaseRecord::<str, str>::to(topic).partition(0).payload("x");
        producer.send(record.timestamp(timestamp)).map_err(|(e, _)| e).unwrap();
        timestamp
    };
    let sent = ages.iter().map(one).collect();
    producer.flush(WAIT_TIMEOUT).unwrap();
    sent
}

/// The value of a series that one node of all has, and only one.
fn one(cluster: &Cluster, series: &str) -> Option<f64> {
    let found: Vec<f64> = cluster.nodes.iter().filter_map(|n| n.series(series)).collect();
    assert!(found.len() <= 1, "{series} is told twice: {found:?}");
    found.first().copied()
}

#[test]
fn lag_is_told_in_records_and_in_seconds() {
    let cluster = Cluster::of(2, HTTP);
    cluster.create("t", 1);
    let producer: BaseProducer = cluster.client().create().unwrap();
    let sent = send(&producer, "t", &[500, 400, 300, 200]);
    for (group, offset) in [("new", 0), ("late", 2), ("done", 4)] {
        cluster.nodes[0].commit(group, "t", offset);
    }
    let lag = |group: &str| {
        let labels = format!("{{consumergroup=\"{group}\",topic=\"t\",partition=\"0\"}}");
        let records = one(&cluster, &format!("kafka_consumergroup_lag{labels}"))?;
        Some((records, one(&cluster, &format!("vltava_consumergroup_lag_seconds{labels}"))?))
    };
    // Before the broker has loaded its groups, they are not known, and not 0.
    eventually("the lag is known", || lag("new").is_some());
    // The next record that the group will read is of this time.
    let is = |group: &str, records: f64, next_ms: i64| {
        let waited = || (now_ms() - next_ms) as f64 / 1000.0;
        let (least, (behind, waits), most) = (waited(), lag(group).unwrap(), waited());
        assert_eq!(behind, records, "{group}");
        assert!((least..=most).contains(&waits), "{group}: {least} <= {waits} <= {most}");
    };
    is("new", 4.0, sent[0]);
    is("late", 2.0, sent[2]);
    assert_eq!(lag("done"), Some((0.0, 0.0)));

    // What a transaction has not committed yet, or took back, is not there to be read.
    let mut config = cluster.client();
    let transactional: BaseProducer = config.set("transactional.id", "x").create().unwrap();
    transactional.init_transactions(WAIT_TIMEOUT).unwrap();
    transactional.begin_transaction().unwrap();
    send(&transactional, "t", &[100, 90]);
    assert_eq!(lag("done"), Some((0.0, 0.0)));
    is("late", 2.0, sent[2]);
    let held = "vltava_topic_partition_unstable_records{topic=\"t\",partition=\"0\"}";
    eventually("two records are held back", || one(&cluster, held) == Some(2.0));
    transactional.abort_transaction(WAIT_TIMEOUT).unwrap();
    eventually("nothing is held back", || one(&cluster, held).is_none());
    assert_eq!(lag("done"), Some((0.0, 0.0)));
    let last = send(&producer, "t", &[50]);
    is("done", 4.0, last[0]);
}

#[test]
fn lag_is_of_records_that_are_there_and_of_groups_that_read() {
    let node = Node::alone(&format!("{HTTP}log.cleaner.backoff.ms=20\n"));
    let eager = [("cleanup.policy", "compact"), ("segment.ms", "1")];
    let eager = [&eager[..], &[("min.cleanable.dirty.ratio", "0")]].concat();
    node.make(&requests::with(requests::create("compacted", 1, 1), &eager));
    node.create("gone", 1);
    let producer: BaseProducer = node.client().create().unwrap();
    send(&producer, "gone", &[500]);
    let mut kept = 0;
    for (key, age) in [("a", 500), ("a", 400), ("a", 300), ("b", 200)] {
        let timestamp = now_ms() - age * 1000;
        let record = BaseRecord::to("compacted").partition(0).key(key).payload("x");
        producer.send(record.timestamp(timestamp)).map_err(|(e, _)| e).unwrap();
        producer.flush(WAIT_TIMEOUT).unwrap();
        kept = if age == 300 { timestamp } else { kept };
    }
    node.commit("g", "compacted", 0);
    node.commit("g", "gone", 0);
    // It is in the group, and has committed nothing.
    let mut config = node.client();
    config.set("group.id", "idle").set("enable.auto.commit", "false");
    let idle: BaseConsumer = config.create().unwrap();
    idle.subscribe(&["compacted"]).unwrap();
    eventually("the idle group is known", || {
        _ = idle.poll(Duration::from_millis(10));
        // librdkafka deadlocks if it is closed before it has applied its assignment.
        idle.assignment().unwrap().count() > 0
            && node.series("kafka_consumergroup_members{consumergroup=\"idle\"}") == Some(1.0)
    });
    assert!(!node.metrics().contains("current_offset{consumergroup=\"idle\""), "no commit");
    assert!(node.metrics().contains("kafka_consumergroup_lag{consumergroup=\"idle\""));

    let waits = |topic: &str| {
        let labels = format!("{{consumergroup=\"g\",topic=\"{topic}\",partition=\"0\"}}");
        node.series(&format!("vltava_consumergroup_lag_seconds{labels}"))
    };
    eventually("the oldest record of the compacted topic is the one that is left", || {
        waits("compacted").unwrap() < (now_ms() - kept) as f64 / 1000.0 + 1.0
    });
    assert!(waits("compacted").unwrap() > 300.0 && waits("gone").unwrap() > 499.0);
    let request = DeleteTopicsRequest {
        topics: vec![DeleteTopicState { name: Some("gone".to_owned()), ..Default::default() }],
        timeout_ms: 10_000,
        ..Default::default()
    };
    node.call(&request, 6);
    eventually("nothing is told of the deleted topic", || !node.metrics().contains("\"gone\""));
    assert!(waits("compacted").is_some());
}

#[test]
fn describing_all_groups_takes_fewer_requests_than_there_are_groups() {
    let node = Node::alone(HTTP);
    node.create("t", 1);
    (0..20).for_each(|n| node.commit(&format!("g{n}"), "t", n));
    let requests = || -> f64 {
        let text = node.metrics();
        let counts =
            text.lines().filter(|l| l.starts_with("vltava_request_duration_seconds_count"));
        counts.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
    };
    let before = requests();
    let mut tool = Command::new(env!("CARGO_BIN_EXE_vltava"));
    tool.args(["consumer-groups", "--describe", "--all-groups", "--bootstrap-server"]);
    let text = String::from_utf8(tool.arg(node.address()).output().unwrap().stdout).unwrap();
    for n in 0..20 {
        let row = [format!("g{n}"), "t".into(), "0".into(), n.to_string()];
        assert!(text.lines().any(|line| line.split_whitespace().take(4).eq(&row)), "{text}");
    }
    let sent = requests() - before;
    assert!(sent < 20.0, "{sent} requests");
}

#[test]
fn refused_changes_of_configuration_are_counted() {
    let node = Node::alone(HTTP);
    node.create("t", 1);
    let refused = || node.series("vltava_config_refusals_total");
    for (value, count) in [("9000", 0.0), ("soon", 1.0)] {
        node.alter((requests::TOPIC, "t"), &[("retention.ms", Some(value))]);
        assert_eq!(refused(), Some(count), "{value}");
    }
}

#[test]
fn clients_send_numbers_of_themselves_and_are_shown_by_their_labels() {
    let node = Node::alone(HTTP);
    let keys = [("metrics", "org.apache.kafka."), ("interval.ms", "100")];
    let keys = [keys[0], keys[1], ("match", "client_software_name=librdkafka,client_id=a.*")];
    let done = node.alter((requests::CLIENT_METRICS, "all"), &keys.map(|(k, v)| (k, Some(v))));
    assert_eq!(done.error_code, ErrorCode::None, "{done:?}");
    let client = |id: &str| -> BaseProducer {
        let mut config = node.client();
        config.set("client.id", id).set("client.rack", "r\\1").create().unwrap()
    };
    let _others = [client("a\"\u{1b}b"), client("not asked")];
    let line = || {
        let text = node.metrics();
        let name = "org_apache_kafka_producer_connection_creation_total{";
        let lines: Vec<_> = text.lines().filter(|line| line.starts_with(name)).collect();
        assert!(lines.len() <= 1, "{lines:?}");
        lines.first().map(|line| (*line).to_owned())
    };
    eventually("the client is shown", || line().is_some());
    let line = line().unwrap();
    let labels = r#",client_id="a\"\\u{1b}b",client_rack="r\\1"} "#;
    let (_, value) = line.split_once(labels).unwrap_or_else(|| panic!("{line}"));
    assert!(value.parse::<f64>().unwrap() >= 1.0, "{line}");
    let info = r#"client_software_name="librdkafka",client_software_version=""#;
    assert!(node.metrics().contains(info), "{}", node.metrics());
}

#[test]
fn clients_are_not_asked_for_numbers_that_nobody_can_read() {
    let node = Node::alone("");
    let request = ApiVersionsRequest {
        client_software_name: "test".to_owned(),
        client_software_version: "1".to_owned(),
        ..Default::default()
    };
    let served = node.call(&request, 4).api_keys;
    assert!(served.iter().all(|api| api.api_key != 71 && api.api_key != 72));
}

#[test]
fn health_says_what_is_wrong_and_readiness_what_is_awaited() {
    let mut cluster = Cluster::of(3, HTTP);
    cluster.create("t", 1);
    let query = |node: &Node, path: &str| node.get(path, "*/*").unwrap();
    for node in &cluster.nodes {
        eventually("it is ready", || query(node, "/readyz").0 == 200);
    }
    let (status, text) = query(&cluster.nodes[0], "/healthz?isr&disk");
    assert!(status == 200 && text.contains("[+] isr: ") && !text.contains("quorum"), "{text}");

    // Numbers are right under load.
    let client = cluster.client();
    let load = thread::spawn(move || {
        let producer: BaseProducer = client.create().unwrap();
        (0..50).for_each(|_| _ = send(&producer, "t", &[0; 100]));
    });
    let written =
        |series: &str| -> f64 { cluster.nodes.iter().filter_map(|node| node.series(series)).sum() };
    let (series, mut last) = ("kafka_server_brokertopicmetrics_messagesin_total{topic=\"t\"}", 0.0);
    while !load.is_finished() {
        let now = written(series);
        assert!(now >= last, "{now} after {last}");
        last = now;
    }
    load.join().unwrap();
    assert_eq!(written(series), 5000.0);
    let open =
        cluster.nodes[0].get("/metrics?detail=node", "application/openmetrics-text").unwrap();
    assert!(open.1.ends_with("# EOF\n") && !open.1.contains("topic="), "{}", open.1);
    assert!(open.1.contains("vltava_request_duration_seconds_count{request=\"Metadata\"}"));
    assert_eq!(query(&cluster.nodes[0], "/metrics?detail=all").0, 400);

    cluster.nodes[2].kill();
    eventually("the partition lacks a replica", || {
        let (status, text) = query(&cluster.nodes[0], "/healthz?isr");
        status == 503 && text.contains("next: start the offline brokers: 3")
    });
    assert_eq!(query(&cluster.nodes[0], "/readyz").0, 200, "it serves all the same");

    let active = "kafka_controller_kafkacontroller_activecontrollercount";
    let mut leads = None;
    eventually("one of the two leads", || {
        leads = (0..2).find(|at| cluster.nodes[*at].series(active) == Some(1.0));
        leads.is_some()
    });
    let leads = leads.unwrap();
    eventually("the dead voter is down, and has no lag", || {
        let of = |name: &str| cluster.nodes[leads].series(&format!("{name}{{voter=\"3\"}}"));
        of("vltava_quorum_voter_up") == Some(0.0) && of("vltava_quorum_voter_lag").is_none()
    });
    cluster.nodes[leads].kill();
    eventually("the last one knows that it is alone", || {
        let (status, text) = query(&cluster.nodes[1 - leads], "/healthz?quorum");
        status == 503 && text.contains("no leader: controllers 1, 2, 3 cannot form a majority")
    });
    let last = &cluster.nodes[1 - leads];
    let (status, text) = query(last, "/healthz?isr");
    assert!(status == 503 && text.contains("unknown without an active controller"), "{text}");
    assert_eq!(last.series("kafka_server_raftmetrics_current_leader"), Some(-1.0));
    cluster.nodes[1 - leads].kill();
    cluster.nodes[2].start();
    let node = &cluster.nodes[2];
    eventually("it lives, and waits for the others", || {
        let Some((503, text)) = node.get("/readyz", "*/*") else { return false };
        text.contains("[-] metadata: no active controller is known")
    });
    assert_eq!(query(node, "/livez"), (200, "ok\n".to_owned()));
    cluster.nodes[0].start();
    cluster.nodes[1].start();
    for node in &cluster.nodes {
        let ready = || node.get("/readyz", "application/json").is_some_and(|(code, _)| code == 200);
        eventually("it is ready again", ready);
    }
}
