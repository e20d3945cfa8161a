//! `vltava undelete`.

use std::{fs, os::unix::fs::FileExt as _};

use rdkafka::Offset;
use vltava_app::testing::batches::Batch;

use super::{
    assert_fails, assert_has, balance::internal_factor, commit, committed, entries, placement,
    tool, write,
};
use crate::harness::{Cluster, Node, Roles, eventually, requests};

const KEY: &str = "vltava.topic.undelete.ms";

fn delete(cluster: &Cluster) {
    tool(cluster.node(1), "topics --delete --topic t").unwrap();
    assert_eq!(placement(cluster.node(1), "t"), []);
}

fn deleted_dirs(node: &Node) -> usize {
    entries(node, "data").iter().filter(|name| name.ends_with("-delete")).count()
}

#[test]
fn records_configs_and_offsets_come_back_after_restarts_and_under_another_name() {
    let mut cluster = Cluster::of(3, &format!("{KEY}=3600000\n"));
    cluster.create("t", 3);
    cluster.node(1).alter((requests::TOPIC, "t"), &[("retention.ms", Some("123456789"))]);
    write(&cluster, "t", 3, 0..300);
    commit(&cluster, "t", 42);
    delete(&cluster);
    eventually("the offset is gone", || committed(&cluster, "t") == Offset::Invalid);
    assert!(
        !tool(cluster.node(1), "consumer-groups --describe --group g").unwrap().contains("deleted")
    );
    tool(cluster.node(2), "undelete t").unwrap();
    assert_has(&cluster, "t", 3, 300);
    eventually("the offset is back", || committed(&cluster, "t") == Offset::Offset(42));

    // Node 3 misses the deletion, the new topic and the undelete.
    write(&cluster, "t", 3, 300..600);
    cluster.node_mut(3).kill();
    delete(&cluster);
    cluster.node(1).make(&requests::create("t", 1, 2));
    write(&cluster, "t", 1, 0..5);
    commit(&cluster, "t", 3);
    cluster.node_mut(1).kill_and_restart();
    cluster.node_mut(2).kill_and_restart();
    assert_fails(tool(cluster.node(1), "undelete t"), "--as NAME");
    eventually("its last leader is back", || tool(cluster.node(1), "undelete t --as old").is_ok());
    cluster.node_mut(3).restart();
    assert_has(&cluster, "old", 3, 600);
    assert_has(&cluster, "t", 1, 5);
    eventually("the offset has moved", || committed(&cluster, "old") == Offset::Offset(42));
    assert_eq!(committed(&cluster, "t"), Offset::Offset(3));
    assert!(tool(cluster.node(1), "configs --describe --topic old").unwrap().contains("123456789"));
    let names = entries(cluster.node(3), "data");
    assert!(
        names.contains(&"old-2".to_owned()) && !names.iter().any(|n| n.ends_with("-stray")),
        "{names:?}"
    );
    assert_fails(tool(cluster.node(1), "undelete t"), "No deleted topic t");
}

#[test]
fn deleted_topics_are_purged_on_request_and_when_they_expire() {
    let cluster = Cluster::of(1, "");
    let node = cluster.node(1);
    for (keep_ms, is_purged) in [("3600000", true), ("1500", false)] {
        assert_eq!(node.alter((requests::BROKER, ""), &[(KEY, Some(keep_ms))]).error_message, None);
        cluster.create("t", 2);
        write(&cluster, "t", 2, 0..10);
        delete(&cluster);
        if is_purged {
            assert_eq!(
                (deleted_dirs(node), tool(node, "undelete").unwrap().lines().count()),
                (2, 2)
            );
            tool(node, "undelete --purge t").unwrap();
        }
        eventually("its files are gone", || deleted_dirs(node) == 0);
        assert!(tool(node, "undelete").unwrap().starts_with("No topic can be restored"));
    }
}

#[test]
fn a_restart_respects_the_delay_of_an_ordinary_deletion() {
    let mut cluster = Cluster::of(1, &format!("{KEY}=0\nlog.segment.delete.delay.ms=3600000\n"));
    cluster.create("t", 1);
    write(&cluster, "t", 1, 0..10);
    delete(&cluster);
    cluster.node_mut(1).kill_and_restart();
    // Removals are looked for once a second.
    std::thread::sleep(std::time::Duration::from_millis(2500));
    assert_eq!(deleted_dirs(cluster.node(1)), 1);
    assert_fails(tool(cluster.node(1), "undelete t"), KEY);
}

#[test]
fn a_topic_that_is_restored_after_decommissions_works_or_says_what_it_lacks() {
    let roles = [Roles::Both, Roles::Broker, Roles::Broker, Roles::Broker];
    let mut cluster = Cluster::with(&roles, &format!("{KEY}=3600000\n{}", internal_factor(2)));
    let topic = requests::place("t", &[&[3, 4, 1], &[1, 3, 4]]);
    cluster.node(1).make(&requests::with(topic, &[("min.insync.replicas", "2")]));
    write(&cluster, "t", 2, 0..100);
    delete(&cluster);
    let removed = [4, 3].map(|id| {
        let output =
            tool(cluster.node(1), &format!("decommission {id} --lose-deleted-topics")).unwrap();
        assert!(output.contains("keep its disks"), "{output}");
        cluster.nodes.pop().unwrap()
    });
    let output = tool(cluster.node(1), "undelete t").unwrap();
    assert!(
        output.contains("Restored topic t") && output.contains("2 replica(s) instead of 3"),
        "{output}"
    );
    let metadata = cluster.node(1).metadata().unwrap();
    let mut partitions = metadata.topics.iter().flat_map(|t| &t.partitions);
    assert!(partitions.all(|p| p.isr_nodes.len() == 2 && p.replica_nodes.len() == 2));
    write(&cluster, "t", 2, 100..200);
    assert_has(&cluster, "t", 2, 200);
    assert!(removed.iter().all(|node| !node.log().contains("is no longer kept here")));

    delete(&cluster);
    cluster.node_mut(2).stop();
    assert_fails(tool(cluster.node(1), "undelete t --timeout 1"), "t-0 has 1 in-sync replica(s)");
}

#[test]
fn the_last_holder_of_a_deleted_topic_is_unregistered_only_with_a_flag() {
    let roles = [Roles::Both, Roles::Broker, Roles::Broker];
    let mut cluster = Cluster::with(&roles, &format!("{KEY}=3600000\n"));
    cluster.node(1).make(&requests::place("t", &[&[2, 3]]));
    delete(&cluster);
    cluster.node_mut(2).stop();
    let needed = "no other active broker has a complete replica of 1 deleted";
    assert_fails(tool(cluster.node(1), "cluster unregister --id 3"), needed);

    tool(cluster.node(1), "cluster unregister --id 2").unwrap();
    cluster.node_mut(3).stop();
    let node = cluster.node(1);
    assert_fails(tool(node, "cluster unregister --id 3"), needed);

    let output = tool(node, "cluster unregister --id 3 --lose-deleted-topics").unwrap();
    assert!(output.contains("Broker 3 is no longer registered"), "{output}");
}

fn remove_deleted_dirs(node: &Node) {
    eventually("its log is kept", || deleted_dirs(node) > 0);
    for name in entries(node, "data").iter().filter(|name| name.ends_with("-delete")) {
        fs::remove_dir_all(node.data.join(name)).unwrap();
    }
}

#[test]
fn the_command_says_what_it_has_not_checked_and_fails_without_the_files() {
    let cluster = Cluster::of(1, &format!("{KEY}=3600000\n"));
    let node = cluster.node(1);
    cluster.create("t", 1);
    write(&cluster, "t", 1, 0..50);
    delete(&cluster);
    let output = tool(node, "undelete t").unwrap();
    assert!(output.contains("not checked: whether") && output.contains("add up to 50"), "{output}");
    delete(&cluster);
    remove_deleted_dirs(node);
    assert_fails(tool(node, "undelete t --timeout 2"), "corrupt replica of t-0");
}

#[test]
fn a_topic_that_was_corrupted_while_it_was_deleted_is_not_called_restored() {
    let cluster = Cluster::of(1, &format!("{KEY}=3600000\n"));
    let node = cluster.node(1);
    // Several batches, since loading a log verifies the last ones.
    node.make(&requests::create("t", 1, 1));
    for _ in 0..4 {
        node.call(&requests::produce("t", &Batch::of(1, 10_000, -1), None), 9);
    }
    let path = node.data.join("t-0/00000000000000000000.log");
    let segment = fs::File::options().write(true).open(path).unwrap();
    delete(&cluster);
    segment.write_all_at(b"rot", 5000).unwrap();

    assert_fails(tool(node, "undelete t"), "corrupt replica");
}

#[test]
fn a_broker_that_started_without_the_files_does_not_count_as_a_copy() {
    let roles = [Roles::Both, Roles::Broker, Roles::Broker];
    let mut cluster = Cluster::with(&roles, &format!("{KEY}=3600000\n{}", internal_factor(1)));
    cluster.node(1).make(&requests::place("t", &[&[2, 3]]));
    write(&cluster, "t", 1, 0..50);
    delete(&cluster);
    eventually("its log is kept", || deleted_dirs(cluster.node(2)) > 0);
    cluster.node_mut(2).stop();
    remove_deleted_dirs(cluster.node(2));
    cluster.node_mut(2).restart();
    cluster.await_brokers();
    let node = cluster.node(1);
    eventually("broker 3 has reported it", || tool(node, "undelete").unwrap().contains("KiB"));
    tool(node, "decommission 3 --no-wait --lose-deleted-topics").unwrap();
    eventually("it is blocked", || tool(node, "balance status").unwrap().contains("last copy"));
    tool(node, "undelete t").unwrap();
    assert_has(&cluster, "t", 1, 50);
}

#[test]
fn a_validated_topic_is_not_called_restored_under_a_name_without_subjects() {
    let cluster =
        Cluster::of(1, &format!("{KEY}=3600000\nvltava.registry.listener=127.0.0.1:HTTP\n"));
    let node = cluster.node(1);
    let validation = [("confluent.value.schema.validation", "true")];
    node.make(&requests::with(requests::create("t", 1, 1), &validation));

    delete(&cluster);
    assert!(tool(node, "undelete t").unwrap().contains("Restored topic t"));

    delete(&cluster);
    let text = tool(node, "undelete t --as u").unwrap();
    assert!(!text.contains("Restored"), "{text}");
    assert!(text.contains("is incomplete: the topic could not be checked"), "{text}");
    assert!(text.contains(r#"PUT /config/u-value with {"alias": "t-value"}"#), "{text}");
}

#[test]
fn by_default_a_name_deletes_only_its_topic_and_that_can_be_undone_for_a_day() {
    let cluster = Cluster::of(1, "");
    let node = cluster.node(1);
    ["pay.v1", "pay-v1", "tmp1"].into_iter().for_each(|topic| cluster.create(topic, 1));
    write(&cluster, "pay.v1", 1, 0..50);

    tool(node, "topics --alter --topic pay.v1 --partitions 2").unwrap();
    tool(node, "topics --delete --topic pay.v1,tmp.*").unwrap();
    assert_fails(tool(node, "topics --delete --topic pay.v1"), "does not exist");
    tool(node, "topics --delete --topic other,pay.v1 --if-exists").unwrap();
    assert_eq!(tool(node, "topics --list").unwrap().trim(), "pay-v1");
    assert_eq!(placement(node, "pay-v1").len(), 1);

    let listed = tool(node, "undelete").unwrap();
    assert!(listed.contains("in 23 h") || listed.contains("in 1 d"), "{listed}");
    assert!(tool(node, "undelete pay.v1").unwrap().contains("add up to 50"));
}

#[test]
fn by_default_a_deleted_topic_is_reported_but_keeps_no_broker_from_leaving() {
    let roles = [Roles::Both, Roles::Broker, Roles::Broker];
    let mut cluster = Cluster::with(&roles, &internal_factor(1));
    cluster.node(1).make(&requests::place("t", &[&[2], &[3]]));
    delete(&cluster);

    let output = tool(cluster.node(1), "decommission 2").unwrap();
    assert!(output.contains("keep its disks while you may still undelete"), "{output}");
    cluster.node_mut(3).stop();
    let output = tool(cluster.node(1), "cluster unregister --id 3").unwrap();
    assert!(output.contains("only complete replicas of the deleted topic(s) t."), "{output}");
}
