use std::fs;

use super::{AUTHORIZER, apply, assert_says, cluster_config, topic, vltava_with};
use crate::{
    harness::{Cluster, Node, eventually},
    healing::{assert_fails, assert_has, placement, tool, write},
};

#[test]
fn the_manuals_files_apply_once_and_survive_an_export() {
    let settings = format!(
        "{AUTHORIZER}super.users=User:ANONYMOUS\nvltava.registry.anonymous=all\n\
         vltava.registry.listener=127.0.0.1:HTTP\n"
    );
    let [first, second] = [(); 2].map(|()| Node::alone(&settings));
    let run = |node: &Node, password, line: &str| {
        let line = format!(
            "{line} --bootstrap-server {} --registry-url http://127.0.0.1:{}",
            node.address(),
            node.http
        );
        vltava_with(
            &[("SECRET_SHOP_PASSWORD", password)],
            &line.replace("DIR", first.dir.to_str().unwrap()),
        )
    };
    let manual = include_str!("../../../docs/apply.md")
        .split("```")
        .find_map(|part| part.strip_prefix("yaml"))
        .unwrap();
    let referring = "---\napiVersion: vltava/v1\nkind: Schema\nmetadata: {name: a}\nspec:\n  \
        schema: '[\"null\", \"Order\"]'\n  references: [{name: Order, subject: orders-value}]\n";
    fs::write(first.dir.join("a.yaml"), [manual, referring].concat()).unwrap();
    assert_says(run(&first, "s3cret", "apply -f DIR/a.yaml --dry-run"), "Would make 12 change");
    assert_fails(run(&first, "s3cret", "apply -f DIR/a.yaml --check"), "in 12 place");
    assert!(!run(&first, "s3cret", "apply -f DIR/a.yaml").unwrap().contains("s3cret"));
    assert_says(run(&first, "s3cret", "apply -f DIR/a.yaml --check"), "matches the files");
    assert_says(run(&first, "other", "apply -f DIR/a.yaml"), "~ user shop: SCRAM-SHA-512 password");

    for scope in [":.__GLOBAL:", ":.c:", "unborn"] {
        let url = format!("--url http://127.0.0.1:{}", first.http);
        vltava_with(&[], &format!("schemas {url} config {scope} --compatibility FULL")).unwrap();
    }
    assert_eq!(run(&first, "", "export").unwrap().matches("versions: []").count(), 3);
    run(&first, "", "export --dir DIR/out").unwrap();
    assert_says(run(&first, "other", "apply -f DIR/out"), "matches the files");
    run(&second, "other", "apply -f DIR/out").unwrap();
    assert_eq!(run(&first, "", "export").unwrap(), run(&second, "", "export").unwrap());

    fs::write(
        first.dir.join("a.yaml"),
        manual.replace("\"long\"", "\"int\"").replace("partitions: 6", "partitions: 7"),
    )
    .unwrap();
    assert_fails(
        run(&first, "other", "apply -f DIR/a.yaml"),
        "spec.schema: is not BACKWARD compatible",
    );
    assert_eq!(placement(&first, "orders").len(), 6);
    fs::write(first.dir.join("a.yaml"), topic("t", "")).unwrap();
    run(&first, "", "apply -f DIR/a.yaml --prune topics=.* --prune users=shop --prune schemas=.*")
        .unwrap();
    let left = run(&first, "", "export").unwrap();
    assert!(
        !left.contains("orders") && !left.contains("shop") && left.contains("User:*"),
        "{left}"
    );
}

#[test]
fn nothing_changes_unless_everything_is_valid() {
    let node = Node::alone("");
    node.create("old", 2);
    for (bad, options, error) in [
        (
            topic("b", "config: {retention.ms: soon}"),
            "",
            "all.yaml:10: spec.config.retention.ms: Invalid value soon",
        ),
        (topic("b", "replicas: 2"), "", "all.yaml:10: spec.replicas: Unable to replicate"),
        (topic("old", "replicas: 2"), "", "spec.replicas: Cannot give old-0 2 replicas"),
        (topic("old", "partitions: 1"), "", "partitions cannot be removed"),
        (cluster_config("retention.ms: 1"), "", "did you mean log.retention.ms?"),
        (cluster_config("vltava.policy.topic.name: x"), "", "vltava.policy.topic.name allows x"),
        (
            cluster_config("vltava.policy.topic.protected: old"),
            "--prune topics=.*",
            "cannot prune topic old",
        ),
        (String::new(), "--prune topics", "expected KIND=REGEX"),
    ] {
        assert_fails(apply(&node, &(topic("a", "") + &bad), options), error);
    }
    assert_fails(apply(&node, "# empty", "--prune topics=.*"), "no KafkaTopic");
    assert_eq!(tool(&node, "topics --list").unwrap(), "old\n");
}

#[test]
fn the_balancer_changes_the_replication_factor() {
    let cluster = Cluster::of(3, "");
    let node = cluster.node(1);
    apply(node, &topic("t", "partitions: 6, replicas: 1"), "").unwrap();
    write(&cluster, "t", 6, 0..600);
    let with =
        |factor| topic("t", &format!("replicas: {factor}, config: {{min.insync.replicas: 2}}"));
    for factor in [3, 2] {
        apply(node, &with(factor), "").unwrap();
        assert!(placement(node, "t").iter().all(|(_, replicas)| replicas.len() == factor));
        assert_has(&cluster, "t", 6, 600);
    }
    assert_fails(apply(node, &with(1), ""), "below min.insync.replicas=2");
    apply(node, &cluster_config("vltava.policy.topic.replicas: 2"), "").unwrap();
    let plan = node.dir.join("plan.json");
    fs::write(&plan, r#"{"partitions":[{"topic":"t","partition":0,"replicas":[1]}]}"#).unwrap();
    assert_fails(
        tool(
            node,
            &format!("reassign-partitions --execute --reassignment-json-file {}", plan.display()),
        ),
        "replicas allows 2",
    );
}

#[test]
fn a_broker_is_ready_only_when_its_files_are_applied() {
    let node = Node::alone("vltava.apply.dir=DIR/files\nvltava.http.listener=127.0.0.1:HTTP\n");
    node.await_log("Failed to apply vltava.apply.dir");
    let (status, text) = node.get("/readyz", "*/*").unwrap();
    assert!(status == 503 && text.contains("[+] broker:") && text.contains("[-] apply:"), "{text}");
    let config =
        vltava_app::tools::server_file::load(node.config().as_ref(), Vec::new()).unwrap().0;
    assert!(vltava_app::tools::health_check::probe(&config).unwrap_err().contains("not applied"));
    assert_fails(vltava_with(&[], &format!("doctor {}", node.config())), "is not applied yet");
    fs::create_dir(node.dir.join("files")).unwrap();
    fs::write(node.dir.join("files/t.yml"), topic("t", "partitions: 3")).unwrap();
    eventually("it is healthy", || vltava_app::tools::health_check::probe(&config).is_ok());
    assert_eq!((node.get("/readyz", "*/*").unwrap().0, placement(&node, "t").len()), (200, 3));
}

#[test]
fn a_scope_with_hidden_topics_is_not_a_match() {
    let node = Node::alone(&format!("{AUTHORIZER}allow.everyone.if.no.acl.found=true\n"));
    for name in ["shop-a", "hr-a"] {
        node.create(name, 1);
    }
    let acl = "acls --add --allow-principal User:hr --topic hr- --resource-pattern-type prefixed";
    tool(&node, acl).unwrap();
    eventually("it is hidden", || !tool(&node, "topics --list").unwrap().contains("hr-a"));
    let check =
        |scope| apply(&node, &topic("shop-a", ""), &format!("--check --prune topics={scope}"));
    assert_says(check("shop-.*"), "matches the files");
    assert_fails(check("shop-.*|hr-.*"), "topics that this user cannot see");
    assert_fails(check(".*"), "topics that this user cannot see");
}

#[test]
fn a_misspelt_cluster_prunes_nothing_and_a_former_principal_is_drift() {
    let node = Node::alone(&format!("{AUTHORIZER}super.users=User:ANONYMOUS\n"));
    let labeled = topic("t, labels: {strimzi.io/cluster: prod}", "") + &cluster_config("");
    apply(&node, &labeled, "--cluster prod").unwrap();
    assert_fails(apply(&node, &labeled, "--cluster prdo --prune topics=t"), "is only prod");
    assert_eq!(tool(&node, "topics --list").unwrap(), "t\n");

    tool(&node, "configs --alter --user carl --add-config SCRAM-SHA-512=[password=old]").unwrap();
    let carl = "apiVersion: kafka.strimzi.io/v1\nkind: KafkaUser\nmetadata: {name: carl}\n\
        spec: {authentication: {type: tls}}";
    assert_says(apply(&node, carl, ""), "! user carl: SCRAM-SHA-512 password");
}

#[test]
fn a_broker_that_has_just_frozen_does_not_keep_the_only_replica() {
    let cluster = Cluster::of(3, "");
    let node = cluster.node(1);
    tool(node, "topics --create --topic t --replica-assignment 3:1:2,1:2:3").unwrap();
    write(&cluster, "t", 2, 0..100);
    let one = topic("t", "replicas: 1, config: {min.insync.replicas: 1}");
    apply(node, &one, "--dry-run").unwrap();
    cluster.node(3).freeze();
    apply(node, &one, "").unwrap();
    assert!(
        placement(node, "t").iter().all(|(_, replicas)| replicas.len() == 1 && replicas[0] != 3)
    );
}

#[test]
fn files_that_went_missing_prune_nothing() {
    let node = Node::alone("");
    node.create("old", 1);
    let dir = node.dir.join("files");
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("a.yaml"), topic("a", "")).unwrap();
    let prune = || tool(&node, &format!("apply -f {} --prune topics=old", dir.display()));
    std::os::unix::fs::symlink("../gone", dir.join("team")).unwrap();
    assert_fails(prune(), "team: the symbolic link is broken");
    fs::remove_file(dir.join("team")).unwrap();
    fs::write(dir.join("rendered.json"), "").unwrap();
    assert_fails(prune(), "rendered.json: the file is empty");
    assert_eq!(tool(&node, "topics --list").unwrap(), "old\n");

    let user = "apiVersion: kafka.strimzi.io/v1\nkind: KafkaUser\n\
        metadata: {name: u, namespace: prod}\nspec: {authentication: {type: scram-sha-512}}\n---\n\
        apiVersion: v1\nkind: Secret\nmetadata: {name: u, namespace: test}\n\
        stringData: {password: p}";
    assert_fails(apply(&node, user, ""), "the password is missing");
    assert_says(apply(&node, &user.replace("test", "prod"), ""), "+ user u");
}

#[test]
fn an_export_does_not_pin_a_factor_that_grows() {
    let node = Node::alone("");
    let topics = topic("grows", "partitions: 1") + &topic("pinned", "partitions: 1, replicas: 1");
    apply(&node, &topics, "").unwrap();

    assert!(!tool(&node, "export --topics grows").unwrap().contains("replicas"));
    assert!(tool(&node, "export --topics pinned").unwrap().contains("replicas: 1\n"));
    assert!(
        !tool(&node, "configs --describe --topic grows --all").unwrap().contains("vltava.grows")
    );
}
