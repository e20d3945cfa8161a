//! Does a node with a lost or corrupt metadata log leave its partitions intact?
//! `tests/quorum/corruption.rs` has every file under every fault, and scrubbing.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use vltava_app::{base::ErrorCode, testing::batches::Batch};

use crate::harness::{CLUSTER_ID, Cluster, Node, Roles, eventually, read, requests};

const OWN_DISK: &str = "metadata.log.dir=DIR/meta\n";
const SEGMENT: &str = "00000000000000000000.log";

fn file(node: &Node, name: &str) -> PathBuf {
    node.dir.join("meta/__cluster_metadata-0").join(name)
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

/// Flips a bit wherever the file has `text`.
fn flip(path: &Path, text: &str) {
    edit(path, |bytes| {
        let found: Vec<_> =
            (0..bytes.len()).filter(|at| bytes[*at..].starts_with(text.as_bytes())).collect();
        assert!(!found.is_empty());
        found.into_iter().for_each(|at| bytes[at] ^= 1);
    });
}

/// Creates a topic whose ten records only `node` has.
fn fill(node: &Node, topic: &str) {
    node.make(&requests::with(requests::place(topic, &[&[node.id]]), &[("retention.ms", "-1")]));
    eventually("the records are written", || {
        let response = node.call(&requests::produce(topic, &Batch::of(10, 20, 0), None), 12);
        response.responses[0].partition_responses[0].error_code == ErrorCode::None
    });
}

fn assert_intact(node: &Node, topics: &[&str]) {
    let names =
        node.data.read_dir().unwrap().map(|e| e.unwrap().file_name().into_string().unwrap());
    let renamed: Vec<_> =
        names.filter(|n| n.ends_with("-stray") || n.ends_with("-delete")).collect();
    assert!(renamed.is_empty(), "{renamed:?}");
    for topic in topics {
        assert_eq!(read(node.client(), topic, 1, 10).len(), 10, "{topic}");
    }
}

#[test]
fn a_combined_node_touches_no_partition_before_it_has_the_leaders_metadata() {
    let mut cluster = Cluster::of(3, OWN_DISK);
    let settings = cluster.settings(OWN_DISK);
    let node = &mut cluster.nodes[2];
    fill(node, "earlier");
    // A checkpoint is an image that is there at once, before any leader is heard.
    for more in ["metadata.log.max.record.bytes.between.snapshots=1", ""] {
        node.stop();
        node.configure(&format!("{settings}{more}"));
        node.restart();
        node.await_log("Wrote a metadata snapshot");
    }
    fill(node, "later");
    let faults: [&dyn Fn(&Node); 4] = [
        &|node| flip(&file(node, SEGMENT), "later"),
        &|node| {
            // As after a restore, no file shows that there was more.
            fs::remove_file(file(node, SEGMENT)).unwrap();
            fs::write(file(node, "flushed-position"), "").unwrap();
        },
        &|node| flip(&file(node, "quorum-state"), "AAAAAAAAAAAAAAAAAAAAAA"),
        &|node| {
            node.lose("meta");
            node.format(CLUSTER_ID, &["-g"]);
        },
    ];
    for fault in faults {
        node.stop();
        fault(node);
        node.restart();
        assert_intact(node, &["earlier", "later"]);
    }
}

#[test]
fn a_sole_controller_names_the_corrupt_file_and_a_fix_that_works() {
    let mut node = Node::alone(OWN_DISK);
    fill(&node, "earlier");
    fill(&node, "later");
    node.stop();
    edit(&file(&node, "00000000000000000000-0000000000.checkpoint"), |bytes| bytes[70] ^= 1);
    node.restart();
    assert_intact(&node, &["earlier", "later"]);
    node.stop();

    let segment = file(&node, SEGMENT);
    flip(&segment, "later");
    let rejection = node.rejection();
    assert!(
        rejection.contains(SEGMENT) && rejection.contains("corrupt batch at byte"),
        "{rejection}"
    );
    assert_intact(&node, &[]);
    let length = rejection.split("truncate -s ").nth(1).unwrap().split(' ').next().unwrap();
    edit(&segment, |bytes| bytes.truncate(length.parse().unwrap()));
    for name in ["flushed-position", "quorum-state"] {
        fs::remove_file(file(&node, name)).unwrap();
    }
    node.restart();
    assert_eq!(read(node.client(), "earlier", 1, 10).len(), 10);
}

/// What is left of its log, like its bootstrap checkpoint, names it as the only voter.
#[test]
fn the_founder_of_a_dynamic_quorum_does_not_elect_itself_with_a_truncated_log() {
    let mut cluster = Cluster::unformatted(&[Roles::Both, Roles::Controller, Roles::Controller]);
    let servers: Vec<_> = cluster.nodes.iter().map(Node::controller_address).collect();
    let servers = format!("controller.quorum.bootstrap.servers={}", servers.join(","));
    for node in &mut cluster.nodes {
        node.configure(&format!("{OWN_DISK}{servers}\ncontroller.quorum.auto.join.enable=true"));
        node.format(
            CLUSTER_ID,
            &[if node.id == 1 { "--standalone" } else { "--no-initial-controllers" }],
        );
        node.restart();
    }
    let node = &mut cluster.nodes[0];
    eventually("all are voters", || {
        let changes = node.log_lines("The members of the quorum changed");
        changes.last().is_some_and(|l| {
            ["learners:[]", "2:Peer", "3:Peer"].iter().all(|part| l.contains(part))
        })
    });
    fill(node, "later");
    for length in [300, 0] {
        node.stop();
        edit(&file(node, SEGMENT), |bytes| bytes.truncate(length));
        node.restart();
        assert_intact(node, &["later"]);
    }
}

fn acls(node: &Node, args: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vltava"));
    command.args(["acls", "--bootstrap-server", &node.address()]).args(args.split(' '));
    String::from_utf8(command.output().unwrap().stdout).unwrap()
}

#[test]
fn a_broker_has_all_metadata_whatever_became_of_its_stored_image() {
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let settings = format!("{OWN_DISK}{authorizer}\nsuper.users=User:ANONYMOUS\n");
    let mut cluster = Cluster::with(&[Roles::Controller, Roles::Broker], &settings);
    let node = &mut cluster.nodes[1];
    fill(node, "earlier");
    node.stop();
    let (store, checksum) = (file(node, "image.redb"), file(node, "image.redb.crc"));
    let older = [&store, &checksum].map(|path| (path, fs::read(path).unwrap()));
    node.restart();
    fill(node, "later");
    acls(node, "--add --deny-principal User:eve --operation Read --topic later");
    let faults: [&dyn Fn(); 7] = [
        &|| {},
        &|| older.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap()),
        &|| flip(&store, "later"),
        &|| edit(&store, |bytes| bytes[4096..8192].fill(0)),
        &|| edit(&store, |bytes| bytes.truncate(bytes.len() / 2)),
        &|| fs::remove_file(&store).unwrap(),
        &|| fs::remove_file(&checksum).unwrap(),
    ];
    for (case, fault) in faults.into_iter().enumerate() {
        node.stop();
        fault();
        node.restart();
        assert_intact(node, &["earlier", "later"]);
        assert!(acls(node, "--list").contains("User:eve"), "case {case}");
    }
    assert!(file(node, "quarantine/image.redb.1").exists());
}
