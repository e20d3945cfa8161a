//! Transactions that are open when a topic is deleted keep their outcome through an undelete.

use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    consumer::Consumer as _,
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use super::{
    assert_fails, commit, committed, group,
    hold::{back_up_metadata, recover_from_backup},
    tool,
};
use crate::harness::{Cluster, Roles, WAIT_TIMEOUT, eventually, read, requests};

fn cluster(nodes: usize) -> Cluster {
    let cluster = Cluster::of(nodes, "vltava.topic.undelete.ms=3600000\n");
    cluster.create("t", 1);
    cluster
}

fn run(cluster: &Cluster, line: &str) {
    tool(cluster.node(1), line).unwrap();
}

/// A producer whose transaction has written `value` to `topic`.
fn begin(cluster: &Cluster, id: &str, topic: &str, value: &str) -> BaseProducer {
    let producer: BaseProducer = cluster.client().set("transactional.id", id).create().unwrap();
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    write(&producer, topic, value);
    producer
}

fn write(producer: &BaseProducer, topic: &str, value: &str) {
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<(), _>::to(topic).partition(0).payload(value)).unwrap();
    producer.flush(WAIT_TIMEOUT).unwrap();
}

fn end(producer: &BaseProducer, commits: bool) {
    match commits {
        true => producer.commit_transaction(WAIT_TIMEOUT).unwrap(),
        false => producer.abort_transaction(WAIT_TIMEOUT).unwrap(),
    }
}

/// Returns once the coordinator has completed the last transaction of `id`.
fn await_complete(cluster: &Cluster, id: &str) {
    let line = format!("transactions describe --transactional-id {id}");
    let address = cluster.node(1).address();
    let line = line.replacen(' ', &format!(" --bootstrap-server {address} "), 1);
    eventually("it is complete", || super::vltava(&line).is_ok_and(|out| out.contains("Complete")));
}

#[track_caller]
fn assert_committed(cluster: &Cluster, topic: &str, expected: &[&str]) {
    let mut client = cluster.client();
    client.set("isolation.level", "read_committed");
    let records = read(client, topic, 1, expected.len());
    let values = records.iter().map(|r| str::from_utf8(r.payload().unwrap()).unwrap());
    assert_eq!(values.collect::<Vec<_>>(), expected);
}

#[test]
fn the_next_transaction_does_not_decide_the_one_that_ended_meanwhile() {
    let mut cluster = cluster(3);
    let open = [("aborted", false), ("committed", true)];
    let producers = open.map(|(id, _)| begin(&cluster, id, "t", id));
    run(&cluster, "topics --delete --topic t");
    for (producer, (id, commits)) in producers.iter().zip(open) {
        end(producer, commits);
        await_complete(&cluster, id);
    }
    drop(producers);
    cluster.node_mut(2).kill_and_restart();
    cluster.await_brokers();
    eventually("it is restored", || tool(cluster.node(1), "undelete t").is_ok());
    assert_committed(&cluster, "t", &["committed"]);
    for (id, commits) in open {
        end(&begin(&cluster, id, "t", &format!("after {id}")), !commits);
    }
    assert_committed(&cluster, "t", &["committed", "after aborted"]);
}

#[test]
fn a_new_topic_of_the_same_name_does_not_take_the_marker_away() {
    let cluster = cluster(1);
    let [early, late] = ["early", "late"].map(|id| begin(&cluster, id, "t", id));
    run(&cluster, "topics --delete --topic t");
    cluster.create("t", 1);
    end(&early, true);
    await_complete(&cluster, "early");
    end(&begin(&cluster, "early", "t", "new"), false);
    run(&cluster, "undelete t --as old");
    end(&late, true);
    assert_committed(&cluster, "old", &["early", "late"]);
}

#[test]
fn a_kept_marker_does_not_end_a_later_transaction() {
    let mut cluster = cluster(1);
    let first = begin(&cluster, "x", "t", "aborted");
    run(&cluster, "topics --delete --topic t");
    end(&first, false);
    await_complete(&cluster, "x");
    run(&cluster, "undelete t");
    write(&first, "t", "committed");
    cluster.node_mut(1).kill_and_restart();
    end(&first, true);
    assert_committed(&cluster, "t", &["committed"]);
}

#[test]
fn offsets_that_a_transaction_commits_meanwhile_come_back() {
    let mut cluster = cluster(1);
    cluster.create("out", 1);
    commit(&cluster, "t", 1);
    let producer = begin(&cluster, "x", "out", "result");
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset("t", 0, Offset::Offset(7)).unwrap();
    let metadata = group(cluster.client()).group_metadata().unwrap();
    producer.send_offsets_to_transaction(&offsets, &metadata, WAIT_TIMEOUT).unwrap();
    cluster.node_mut(1).kill_and_restart();
    eventually("it is deleted", || tool(cluster.node(1), "topics --delete --topic t").is_ok());
    eventually("the offset is gone", || committed(&cluster, "t") == Offset::Invalid);
    end(&producer, true);
    await_complete(&cluster, "x");
    run(&cluster, "undelete t");
    eventually("the offset is back", || committed(&cluster, "t") != Offset::Invalid);
    assert_eq!(committed(&cluster, "t"), Offset::Offset(7));
}

#[test]
fn outcomes_that_a_recovery_lost_come_from_the_coordinator_or_are_named() {
    let mut cluster =
        Cluster::of(1, "vltava.topic.undelete.ms=3600000\nmetadata.log.dir=DIR/meta\n");
    _ = ["t", "u", "other"].map(|topic| cluster.create(topic, 1));
    back_up_metadata(cluster.node_mut(1));
    let open = [("aborted", "t", false), ("committed", "t", true), ("goes-on", "u", true)];
    let producers = open.map(|(id, topic, _)| begin(&cluster, id, topic, id));
    run(&cluster, "topics --delete --topic t,u");
    for (producer, (id, _, commits)) in producers.iter().zip(open) {
        end(producer, commits);
        await_complete(&cluster, id);
    }
    write(&producers[2], "other", "next");
    end(&producers[2], true);
    drop(producers);
    recover_from_backup(cluster.node_mut(1));
    open.iter().for_each(|(id, ..)| await_complete(&cluster, id));
    run(&cluster, "undelete t");
    assert_committed(&cluster, "t", &["committed"]);
    assert_fails(tool(cluster.node(1), "undelete u --timeout 2"), "u-0 has a hanging transaction");
}

#[test]
fn a_transaction_whose_coordinator_is_down_is_not_called_hanging() {
    let settings = "vltava.topic.undelete.ms=3600000\ntransaction.state.log.min.isr=1\n";
    let mut cluster = Cluster::with(&[Roles::Both, Roles::Broker], settings);
    cluster.node(1).make(&requests::place("__transaction_state", &[&[2], &[2], &[2]]));
    cluster.node(1).make(&requests::place("t", &[&[1]]));
    let producer = begin(&cluster, "x", "t", "kept");
    cluster.node_mut(2).stop();

    let address = cluster.node(1).address();
    let find = "find-hanging --topic t --max-transaction-timeout 0";
    let found = super::vltava(&format!("transactions --bootstrap-server {address} {find}"));
    assert_fails(found, "it is unknown whether a transaction hangs");
    run(&cluster, "topics --delete --topic t");
    let output = tool(cluster.node(1), "undelete t").unwrap_or_else(|output| output);
    assert!(output.contains("a transaction coordinator is down"), "{output}");

    cluster.node_mut(2).restart();
    end(&producer, true);
    assert_committed(&cluster, "t", &["kept"]);
}
