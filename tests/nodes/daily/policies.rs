use vltava_app::{
    base::ErrorCode,
    wire::api::{
        configs::{AlterConfigsRequest, AlterConfigsResource},
        metadata::{MetadataRequest, MetadataRequestTopic},
    },
};

use super::{apply, assert_says, cluster_config, topic};
use crate::{
    harness::{Cluster, Node, eventually},
    healing::{assert_fails, tool},
};

const POLICIES: &str = "P.name: 'ok-.*', P.partitions: 1..4, P.replicas: 1, P.exempt: free, \
    P.configs: 'retention.ms:..1000', P.fixed: [segment.ms], P.protected: ok-1";

#[test]
fn an_older_topic_gets_more_partitions_on_its_way_to_a_policy() {
    let node = Node::alone("");
    node.create("older", 1);
    apply(&node, &cluster_config("vltava.policy.topic.partitions: 6..8"), "").unwrap();

    tool(&node, "topics --alter --topic older --partitions 3").unwrap();
    assert!(tool(&node, "topics --alter --topic older --partitions 9").is_err());
}

#[test]
fn policies_judge_the_resulting_state_on_every_path() {
    let node = Node::alone("vltava.topic.undelete.ms=600000\n");
    node.create("older", 9);
    apply(&node, &cluster_config(&POLICIES.replace("P.", "vltava.policy.topic.")), "").unwrap();
    for allowed in [
        "topics --create --topic ok-1 --config retention.ms=1000",
        "topics --create --topic free --partitions 9",
        "topics --delete --topic free",
        "configs --alter --topic older --add-config flush.ms=5",
    ] {
        tool(&node, allowed).unwrap();
    }
    let file = node.dir.join("records.json");
    std::fs::write(&file, r#"{"partitions":[{"topic":"ok-1","partition":0,"offset":-1}]}"#)
        .unwrap();
    for (line, rule) in [
        ("topics --create --topic no", "topic.name allows ok-.*"),
        ("topics --create --topic ok-2", "retention.ms is 604800000, but"),
        ("topics --create --topic ok-2 --replica-assignment 1,1,1,1,1", "allows 1..4"),
        ("topics --alter --topic ok-1 --partitions 5", "allows 1..4"),
        ("configs --alter --topic ok-1 --delete-config retention.ms", "allows ..1000"),
        ("configs --alter --topic ok-1 --add-config segment.ms=5", "only the default"),
        ("configs --alter --broker-defaults --add-config log.retention.ms=-1", "(unlimited)"),
        ("configs --alter --broker 1 --add-config log.retention.ms=5000", "allows ..1000"),
        ("configs --alter --broker 1 --add-config log.roll.ms=5", "only the default"),
        ("configs --alter --broker 1 --add-config vltava.policy.mode=log", "--entity-default"),
        (
            "configs --alter --broker-defaults --add-config vltava.policy.topic.name=(",
            "invalid pattern",
        ),
        ("undelete free --as ok-2", "allows 1..4"),
        ("topics --delete --topic ok-1", "topic.protected=ok-1"),
        (&format!("delete-records --offset-json-file {}", file.display()), "PolicyViolation"),
        (&format!("delete-records --offset-json-file {}", file.display()), "topic.protected=ok-1"),
        ("doctor", "topic older violates a policy"),
    ] {
        assert_fails(tool(&node, line), rule);
    }
    let topics =
        Some(vec![MetadataRequestTopic { name: Some("auto".into()), ..Default::default() }]);
    let response = node.call(
        &MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() },
        12,
    );
    assert!(response.topics[0].partitions.is_empty());
    node.await_log("Topic 'auto' violates a policy");

    apply(&node, &cluster_config("vltava.policy.mode: log"), "").unwrap();
    tool(&node, "topics --create --topic no").unwrap();
    node.await_log("Allowed by vltava.policy.mode=log: Topic 'no'");
    let in_file = format!("config check {} --override vltava.policy.topic.name=x", node.config());
    assert_fails(crate::healing::vltava(&in_file), "cluster-wide dynamic config");
}

#[test]
fn a_protected_topic_keeps_its_retention() {
    let node = Node::alone("");
    let rules = cluster_config("vltava.policy.topic.protected: ledger.*, log.retention.ms: -1");
    let topics = topic("ledger", "config: {retention.ms: -1}") + &topic("ledger-2", "");
    apply(&node, &(rules + &topics + &topic("free", "")), "").unwrap();
    let alter = |change: &str| tool(&node, &format!("configs --alter {change}"));
    let assert_protected = |change: &str| assert_fails(alter(change), "from that pattern first");
    for change in [
        "--topic ledger --add-config retention.ms=9999999999",
        "--topic ledger --add-config retention.bytes=0",
        "--topic ledger --add-config cleanup.policy=compact",
        "--broker-defaults --add-config log.retention.ms=1",
        "--broker-defaults --add-config log.cleanup.policy=[compact,delete]",
        "--broker-defaults --delete-config log.retention.ms",
        "--broker-defaults --delete-config log.retention.ms,vltava.policy.topic.protected",
        "--broker 1 --add-config log.retention.bytes=1",
    ] {
        assert_protected(change);
    }
    let replace_by_nothing = |resource_type, name: &str| {
        let resource_name = name.to_owned();
        let resource = AlterConfigsResource { resource_type, resource_name, configs: Vec::new() };
        let request = AlterConfigsRequest { resources: vec![resource], validate_only: false };
        node.call(&request, 2).responses[0].error_code
    };

    // A default may fall once no protected topic inherits it, also that of one broker.
    alter("--topic free --add-config retention.ms=1").unwrap();
    alter("--topic ledger-2 --add-config retention.ms=-1").unwrap();
    alter("--broker 1 --add-config log.retention.ms=5").unwrap();
    assert_protected("--topic ledger --delete-config retention.ms");
    assert_eq!(replace_by_nothing(2, "ledger"), ErrorCode::PolicyViolation);

    alter("--broker 1 --delete-config log.retention.ms").unwrap();
    alter("--broker-defaults --add-config log.retention.ms=5").unwrap();
    let prune =
        |more: &str| apply(&node, &(topic("ledger", "") + more), "--prune topic-configs=.*");
    let lifted = cluster_config("vltava.policy.topic.protected: other");
    assert_fails(prune(""), "from that pattern first");
    assert_fails(prune(&lifted), "Nothing was changed");
    apply(&node, &lifted, "").unwrap();
    assert_says(prune(""), "; removes records: retention.ms goes from unlimited to 5");
}

#[test]
fn a_protected_topic_keeps_its_mirror() {
    let [source, target] = [(); 2].map(|()| Node::alone(""));
    for name in ["ledger", "orders"] {
        source.create(name, 1);
    }
    tool(&target, &format!("mirror create --source {}", source.address())).unwrap();
    eventually("both are copied", || tool(&target, "topics --list").unwrap().contains("orders"));
    apply(&target, &cluster_config("vltava.policy.topic.protected: ledger"), "").unwrap();
    eventually("it is refused", || tool(&target, "mirror delete").is_err());
    assert_fails(tool(&target, "mirror delete --execute"), "Nothing was changed");
    assert!(tool(&target, "topics --list").unwrap().contains("orders"));
}

#[test]
fn an_unset_minimum_is_judged_by_the_replication_factor() {
    let cluster = Cluster::of(3, "");
    let node = cluster.node(1);
    tool(node, "topics --create --topic older --replication-factor 1").unwrap();
    let rule = "vltava.policy.topic.configs: 'min.insync.replicas:2..'";
    apply(node, &cluster_config(rule), "").unwrap();

    tool(node, "topics --create --topic three").unwrap();
    tool(node, "topics --create --topic two --replication-factor 2 --config min.insync.replicas=2")
        .unwrap();
    for line in [
        "topics --create --topic other --replication-factor 2",
        "configs --alter --topic two --delete-config min.insync.replicas",
        "configs --alter --broker-defaults --add-config min.insync.replicas=1",
        "topic alter three --replication-factor 2",
    ] {
        assert_fails(tool(node, line), "min.insync.replicas is 1, but");
    }

    let report = tool(node, "doctor").unwrap_err();
    assert!(
        report.contains("topic older violates") && !report.contains("three violates"),
        "{report}"
    );
}
