//! Does `doctor` say "nothing is wrong" only if every check has run and passed?

use std::fs;

use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use vltava_app::{base::ErrorCode, testing::batches::Batch};

use crate::{
    harness::{
        CLUSTER_ID, Cluster, Node, Roles, WAIT_TIMEOUT, eventually, ports::free_port, requests,
    },
    healing::{assert_fails, tool, vltava},
    tiered::{Bucket, now_ms},
};

const ALL_CLEAR: &str = "nothing is wrong";
const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";

#[track_caller]
fn assert_well(node: &Node) {
    let text = tool(node, "doctor --strict").unwrap();
    assert!(text.contains(ALL_CLEAR) && !text.contains("not checked"), "{text}");
}

/// Internal topics and new brokers take a moment to get their replicas in sync.
fn await_well(node: &Node) {
    eventually("nothing is wrong", || tool(node, "doctor --strict").is_ok());
    assert_well(node);
}

#[track_caller]
fn write(node: &Node, topic: &str, batch: &Batch, id: Option<&str>, acks: i16) {
    let mut request = requests::produce(topic, batch, id);
    request.acks = acks;
    eventually("the batch is written", || {
        node.call(&request, 9).responses[0].partition_responses[0].error_code == ErrorCode::None
    });
}

fn health(node: &Node) -> String {
    let (status, text) = node.get("/healthz", "*/*").unwrap();
    assert_eq!(status, 200, "{text}");
    text
}

#[test]
fn a_hanging_transaction_is_named_and_a_legal_one_is_not() {
    let settings = "transaction.partition.verification.enable=false\n\
                    vltava.http.listener=127.0.0.1:HTTP\n";
    let mut cluster = Cluster::with(&[Roles::Both, Roles::Broker], settings);
    for topic in ["legal", "hangs"] {
        cluster.node(1).make(&requests::place(topic, &[&[1]]));
    }
    // Their coordinators are on both brokers.
    let producers = ["a", "b", "c"].map(|id| {
        let mut config = cluster.client();
        config.set("transactional.id", id).set("transaction.timeout.ms", "900000");
        let producer: BaseProducer = config.create().unwrap();
        producer.init_transactions(WAIT_TIMEOUT).unwrap();
        producer.begin_transaction().unwrap();
        producer.send(BaseRecord::<(), _>::to("legal").payload("open")).unwrap();
        producer.flush(WAIT_TIMEOUT).unwrap();
        producer
    });
    await_well(cluster.node(2));

    let batch = Batch::of(2, 10, now_ms()).by(7777, 0, 0).in_txn();
    write(cluster.node(1), "hangs", &batch, Some("forgotten"), -1);
    let text = tool(cluster.node(2), "doctor").unwrap_err();
    assert!(text.contains("hangs-0 has a hanging transaction at offset 0"), "{text}");
    assert!(!text.contains("legal-0"), "{text}");
    eventually("/healthz warns", || health(cluster.node(1)).contains("1 (hangs-0 at offset 0)"));

    // A clean start does not load the log.
    drop(producers);
    cluster.node_mut(1).stop();
    cluster.node_mut(1).restart();
    cluster.await_brokers();
    eventually("it is found again", || {
        tool(cluster.node(2), "doctor").is_err_and(|text| text.contains("hangs-0 has a hanging"))
    });

    let servers = cluster.node(1).address();
    let abort = "abort --topic hangs --partition 0 --start-offset 0";
    vltava(&format!("transactions --bootstrap-server {servers} {abort}")).unwrap();
    await_well(cluster.node(2));
}

fn factors(node: &Node, topic: &str) -> Vec<usize> {
    let topics = node.metadata().unwrap().topics;
    let found = topics.into_iter().find(|t| t.name.as_deref() == Some(topic));
    found.iter().flat_map(|t| &t.partitions).map(|p| p.replica_nodes.len()).collect()
}

#[test]
fn topics_with_one_replica_are_named_with_the_command_that_replicates_them() {
    let roles = [Roles::Both, Roles::Broker, Roles::Broker];
    let cluster = Cluster::with(&roles, "offsets.topic.replication.factor=1\n");
    let node = cluster.node(1);
    node.make(&requests::place("_schemas", &[&[2]]));
    node.make(&requests::place("orders", &[&[1], &[3]]));
    node.make(&requests::place("safe", &[&[1, 2]]));
    write(node, "orders", &Batch::of(3, 10, now_ms()), None, -1);
    // The search for a coordinator creates its topic.
    _ = tool(node, "consumer-groups --describe --group g");
    eventually("there is an offsets topic", || factors(node, "__consumer_offsets") == [1; 3]);
    await_well(node);

    let text = tool(node, "doctor --strict").unwrap();
    assert!(text.contains("single replica: __consumer_offsets, _schemas, orders\n"), "{text}");
    assert!(text.ends_with("but one lost disk would destroy the topics above\n"), "{text}");
    let (_, command) = text.split_once("run: vltava ").unwrap();
    vltava(command.lines().next().unwrap()).unwrap();

    for topic in ["__consumer_offsets", "_schemas", "orders"] {
        eventually("it has three replicas", || factors(node, topic).iter().all(|n| *n == 3));
    }
    assert_eq!(factors(node, "safe"), [2]);
    eventually("no note is left", || {
        tool(node, "doctor").is_ok_and(|text| text.ends_with("nothing is wrong\n"))
    });
}

#[test]
fn a_default_topic_that_cannot_grow_is_a_problem() {
    let mut cluster = Cluster::with_brokers(1, "");
    cluster.node(2).make(&requests::create("t", 1, -1));
    cluster.node_mut(2).stop();
    cluster.add(3, Roles::Broker, "").await_listening();

    eventually("doctor names it", || {
        tool(cluster.node(3), "doctor").is_err_and(|text| text.contains("cannot grow: t-0 has 1"))
    });
}

#[test]
fn a_factor_is_lowered_below_min_isr_only_if_that_is_the_default() {
    let cluster = Cluster::with(&[Roles::Both, Roles::Broker, Roles::Broker], "");
    let node = cluster.node(1);
    node.make(&requests::place("plain", &[&[1, 2, 3]]));
    cluster.create("strict", 1);

    let both = "topic alter plain strict --replication-factor";
    assert_fails(tool(node, &format!("{both} 1")), "below min.insync.replicas=2 of topic strict");
    assert_fails(tool(node, &format!("{both} 4 -p 2")), "4 replicas");
    assert_fails(tool(node, &format!("{both} 2 absent")), "absent does not exist");
    assert_eq!([factors(node, "plain"), factors(node, "strict")], [[3], [3]]);

    tool(node, "topic alter plain -r 1").unwrap();
    tool(node, "topic alter strict -r 1 -p 2 -c min.insync.replicas=1").unwrap();
    eventually("all have one replica", || {
        factors(node, "plain") == [1] && factors(node, "strict") == [1, 1]
    });
}

/// Two brokers that authenticate to each other as the SCRAM user `node`.
fn nodes_with_a_user(super_users: &str, controller_protocol: &str) -> Cluster {
    let jaas = "org.apache.kafka.common.security.scram.ScramLoginModule required username=node \
                password=n;";
    let mut cluster = Cluster::unformatted(&[Roles::Both, Roles::Broker]);
    let settings = cluster.settings(&format!(
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:{controller_protocol},\
         SAFE:SASL_PLAINTEXT\n\
         inter.broker.listener.name=SAFE\nsasl.enabled.mechanisms=SCRAM-SHA-256\n\
         sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\n\
         sasl.mechanism.controller.protocol=SCRAM-SHA-256\n\
         listener.name.safe.scram-sha-256.sasl.jaas.config={jaas}\n\
         listener.name.controller.scram-sha-256.sasl.jaas.config={jaas}\n\
         {AUTHORIZER}super.users={super_users}\n"
    ));
    for node in &mut cluster.nodes {
        let mut listeners = format!("PLAINTEXT://{},SAFE://127.0.0.1:HTTP", node.address());
        if node.is_controller() {
            listeners += &format!(",CONTROLLER://{}", node.controller_address());
        }
        node.configure(&format!("{settings}listeners={listeners}\n"));
        node.format(CLUSTER_ID, &["--add-scram", "SCRAM-SHA-256=[name=node,password=n]"]);
        node.start();
    }
    cluster.nodes.iter().for_each(Node::await_listening);
    cluster.await_brokers();
    cluster
}

#[test]
fn brokers_whose_user_lacks_cluster_action_are_named() {
    let cluster = nodes_with_a_user("User:ANONYMOUS", "PLAINTEXT");
    let node = cluster.node(1);
    assert_fails(tool(node, "doctor"), "to broker 2: their user lacks ClusterAction");

    tool(node, "acls --add --allow-principal User:node --cluster --operation ClusterAction")
        .unwrap();
    await_well(node);
}

#[test]
fn nodes_whose_user_was_deleted_are_named_while_their_connections_work() {
    let cluster = nodes_with_a_user("User:node;User:ANONYMOUS", "SASL_PLAINTEXT");
    cluster.create("t", 2);
    let node = cluster.node(1);
    await_well(node);

    tool(node, "configs --alter --user node --delete-config SCRAM-SHA-256").unwrap();
    let text = tool(node, "doctor").unwrap_err();
    for target in ["broker 1", "controller 1"] {
        assert!(text.contains(&format!("brokers 1,2 cannot authenticate to {target}")), "{text}");
    }

    tool(node, "configs --alter --user node --add-config SCRAM-SHA-256=[password=n]").unwrap();
    await_well(node);
}

#[test]
fn hidden_topics_denied_requests_and_unenforced_acls_get_no_all_clear() {
    let mut cluster = Cluster::of(1, &format!("{AUTHORIZER}allow.everyone.if.no.acl.found=true\n"));
    cluster.create("secret", 1);
    let node = cluster.node(1);
    assert_well(node);

    tool(node, "acls --add --allow-principal User:bob --operation Read --topic secret").unwrap();
    let text = tool(node, "doctor").unwrap();
    assert!(text.contains("not checked: 1 topics that ACLs hide"), "{text}");
    assert!(!text.contains(ALL_CLEAR) && !text.contains("secret"), "{text}");
    assert_fails(tool(node, "doctor --strict"), "incomplete: ");

    // The checks after a denied one still run.
    tool(node, "acls --add --allow-principal User:bob --operation Describe --cluster").unwrap();
    let text = tool(node, "doctor").unwrap_err();
    for subject in ["the quorum", "the deletion hold", "topic policies"] {
        assert!(text.contains(&format!("not checked: {subject}: ")), "{text}");
    }

    let settings = cluster.settings("");
    let node = cluster.node_mut(1);
    node.stop();
    node.configure(&settings);
    node.restart();
    cluster.await_brokers();
    assert_fails(tool(cluster.node(1), "doctor"), "has 2 ACLs, but brokers 1 have no authorizer");
}

#[test]
fn a_frozen_broker_is_named_and_the_others_are_checked() {
    let cluster = Cluster::with_brokers(2, "");
    let node = cluster.node(2);
    await_well(node);

    let text = vltava(&format!("doctor {}", cluster.node(1).config())).unwrap_or_else(|text| text);
    assert!(text.contains("not checked: the cluster: this node is no broker"), "{text}");

    cluster.node(3).freeze();
    let text = tool(node, "doctor").unwrap_err();
    cluster.node(3).thaw();
    for part in [
        "brokers 2 cannot connect to broker 3: no response",
        "not checked: the disks, transactions and connections of broker 3",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn a_paused_or_dead_broker_is_not_taken_for_a_wrong_address() {
    // The controller is the one that fails, so nobody fences it.
    let mut cluster = Cluster::with(&[Roles::Both, Roles::Broker], "");
    let file = cluster.node(2).dir.join("client.properties");
    fs::write(&file, "request.timeout.ms=1000\ndefault.api.timeout.ms=1000\n").unwrap();
    let line = format!("doctor --command-config {}", file.display());
    // On a busy host, broker 2 can miss the short timeout too.
    let await_verdict = |node: &Node| {
        eventually("the cause is named", || {
            let text = tool(node, &line).unwrap_err();
            text.contains("node 1 is probably stopped, paused")
                && !text.contains("advertised.listeners")
        });
    };

    cluster.node(1).freeze();
    await_verdict(cluster.node(2));
    cluster.node_mut(1).kill();
    await_verdict(cluster.node(2));
}

#[test]
fn the_wrong_address_of_a_running_broker_is_named() {
    let mut cluster = Cluster::with(&[Roles::Both, Roles::Broker], "");
    let wrong = format!("advertised.listeners=PLAINTEXT://127.0.0.1:{}\n", free_port());
    let settings = cluster.settings(&wrong);
    let node = cluster.node_mut(2);
    node.stop();
    node.configure(&settings);
    node.restart();

    eventually("the address is named", || {
        tool(cluster.node(2), "doctor")
            .is_err_and(|text| text.contains("set advertised.listeners of node 2"))
    });
}

#[test]
fn without_a_quorum_a_dead_broker_is_not_taken_for_a_lost_disk() {
    let bucket = Bucket::new();
    let settings = "vltava.remote.storage.backup.age.ms=3600000\nmetadata.log.dir=DIR/metadata\n";
    let mut cluster = Cluster::with(&[Roles::Both, Roles::Broker], &(bucket.settings() + settings));
    for (topic, broker) in [("lost", 1), ("intact", 2)] {
        cluster.node(1).make(&requests::place(topic, &[&[broker]]));
    }

    // A new disk leaves the partition offline on a broker that is not fenced.
    let node = cluster.node_mut(1);
    node.stop();
    fs::remove_dir_all(&node.data).unwrap();
    node.format(CLUSTER_ID, &["--ignore-formatted"]);
    node.restart();
    let (unclean, all_saved) = ("--election-type unclean", "no record waits for its upload.");
    eventually("the lost disk is named", || {
        let output = tool(cluster.node(2), "doctor");
        output.is_err_and(|text| text.contains(unclean) && text.contains(all_saved))
    });

    cluster.node_mut(1).kill();
    let node = cluster.node(2);
    let file = node.dir.join("client.properties");
    fs::write(&file, "request.timeout.ms=1000\ndefault.api.timeout.ms=1000\n").unwrap();
    let parts = [
        "not checked: the quorum",
        "start brokers 1, with all their disks",
        "no record waits for its upload on the brokers that respond",
    ];
    // On a busy host, broker 2 can miss the short timeout too.
    eventually("the dead broker is named", || {
        let text = tool(node, &format!("doctor --command-config {}", file.display())).unwrap_err();
        assert!(!text.contains(unclean) && !text.contains(all_saved), "{text}");
        parts.iter().all(|part| text.contains(*part))
    });
}

#[test]
fn a_member_of_the_isr_that_does_not_fetch_is_named() {
    // Its fetcher has requested at least a gigabyte, and waits.
    let settings = "replica.fetch.min.bytes=1000000000\nreplica.fetch.wait.max.ms=25000\n";
    let cluster = Cluster::of(2, settings);
    let node = cluster.node(1);
    node.make(&requests::place("t", &[&[1, 2]]));

    eventually("doctor names it", || {
        write(node, "t", &Batch::of(1, 10, now_ms()), None, 1);
        let text = tool(node, "doctor").unwrap_or_else(|text| text);
        text.contains("broker 2 is in the ISR of 1 partitions whose last records it does not fetch")
    });
}
