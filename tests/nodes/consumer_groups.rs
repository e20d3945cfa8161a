//! Consumer groups (KIP-848) of a real client, librdkafka, on a real node: members share the
//! partitions, the coordinator dies in the middle, and classic members live among them.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    error::RDKafkaErrorCode,
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use vltava_app::wire::api::topics::DeleteTopicsRequest;

use crate::harness::{Node, eventually};

const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

/// Members are heard of often, so that a rebalance takes no seconds.
const QUICK: &str = "group.consumer.min.heartbeat.interval.ms=200\n\
    group.consumer.heartbeat.interval.ms=200\ngroup.consumer.assignment.interval.ms=0\n";

impl Node {
    fn send(&self, topic: &str, from: i32, to: i32) {
        let mut config = self.client();
        config.set("enable.idempotence", "true").set("linger.ms", "1");
        let producer: BaseProducer = config.create().unwrap();
        for n in from..to {
            let value = n.to_string();
            let record = BaseRecord::to(topic).key(&value).payload(&value);
            producer.send(record).map_err(|(e, _)| e).unwrap();
        }
        producer.flush(WAIT_TIMEOUT).unwrap();
    }

    fn member(&self, protocol: &str, topics: &[&str]) -> BaseConsumer {
        let mut config = self.client();
        config.set("topic.metadata.refresh.interval.ms", "1000");
        config.set("group.id", "g").set("group.protocol", protocol);
        config.set("auto.offset.reset", "earliest").set("enable.auto.commit", "false");
        if protocol == "classic" {
            config.set("partition.assignment.strategy", "range");
            config.set("session.timeout.ms", "10000").set("heartbeat.interval.ms", "200");
        }
        let consumer: BaseConsumer = config.create().unwrap();
        consumer.subscribe(topics).unwrap();
        consumer
    }
}

fn share(consumer: &BaseConsumer) -> BTreeSet<(String, i32)> {
    let assigned = consumer.assignment().unwrap();
    assigned.elements().iter().map(|e| (e.topic().to_owned(), e.partition())).collect()
}

/// Polls all members, committing what they read, until `done` holds of what was read and of the
/// members' shares.
fn poll_until(
    what: &str,
    members: &[&BaseConsumer],
    seen: &mut BTreeSet<String>,
    done: impl Fn(&BTreeSet<String>, &[BTreeSet<(String, i32)>]) -> bool,
) {
    let start = Instant::now();
    loop {
        for member in members {
            if let Some(Ok(message)) = member.poll(Duration::from_millis(20)) {
                seen.insert(String::from_utf8(message.payload().unwrap().to_vec()).unwrap());
                // Refused during a rebalance; then somebody reads it again.
                let _ = member.commit_message(&message, CommitMode::Async);
            }
        }
        let shares: Vec<_> = members.iter().map(|m| share(m)).collect();
        if done(seen, &shares) {
            return;
        }
        assert!(start.elapsed() < WAIT_TIMEOUT, "{what}: {} read, shares {shares:?}", seen.len());
    }
}

fn sizes(shares: &[BTreeSet<(String, i32)>]) -> Vec<usize> {
    let mut sizes: Vec<_> = shares.iter().map(BTreeSet::len).collect();
    sizes.sort_unstable();
    sizes
}

fn disjoint(shares: &[BTreeSet<(String, i32)>]) -> bool {
    let all: BTreeSet<_> = shares.iter().flatten().collect();
    all.len() == shares.iter().map(BTreeSet::len).sum::<usize>()
}

#[test]
fn members_share_partitions_and_go_on_when_their_coordinator_dies() {
    let mut node = Node::alone(QUICK);
    node.create("t", 6);
    node.send("t", 0, 500);
    let mut seen = BTreeSet::new();
    let a = node.member("consumer", &["t"]);
    poll_until("one member", &[&a], &mut seen, |_, s| sizes(s) == [6]);
    let b = node.member("consumer", &["t"]);
    poll_until("two members", &[&a, &b], &mut seen, |_, s| sizes(s) == [3, 3] && disjoint(s));
    let before = [share(&a), share(&b)];

    node.kill_and_restart();
    node.send("t", 500, 1_000);
    poll_until("after the restart", &[&a, &b], &mut seen, |seen, _| seen.len() == 1_000);
    assert_eq!([share(&a), share(&b)], before, "nobody had to rejoin");

    let c = node.member("consumer", &["t"]);
    poll_until("three members", &[&a, &b, &c], &mut seen, |_, s| {
        sizes(s) == [2, 2, 2] && disjoint(s)
    });
    drop(b);
    poll_until("one has left", &[&a, &c], &mut seen, |_, s| sizes(s) == [3, 3] && disjoint(s));
}

#[test]
fn classic_members_live_in_a_consumer_group_until_the_last_consumer_leaves() {
    let node = Node::alone(QUICK);
    node.create("t", 4);
    node.send("t", 0, 200);
    let mut seen = BTreeSet::new();
    let old = node.member("classic", &["t"]);
    poll_until("a classic group", &[&old], &mut seen, |seen, s| {
        sizes(s) == [4] && seen.len() == 200
    });
    let new = node.member("consumer", &["t"]);
    poll_until("upgraded", &[&old, &new], &mut seen, |_, s| sizes(s) == [2, 2] && disjoint(s));
    node.send("t", 200, 400);
    poll_until("both read", &[&old, &new], &mut seen, |seen, _| seen.len() == 400);
    drop(new);
    poll_until("downgraded", &[&old], &mut seen, |_, s| sizes(s) == [4]);
    node.send("t", 400, 500);
    poll_until("reads on", &[&old], &mut seen, |seen, _| seen.len() == 500);
}

#[test]
fn a_regular_expression_finds_topics_that_come_later() {
    let node = Node::alone(QUICK);
    node.create("r1", 1);
    node.create("s1", 1);
    let mut seen = BTreeSet::new();
    let member = node.member("consumer", &["^r.*"]);
    poll_until("one topic", &[&member], &mut seen, |_, s| sizes(s) == [1]);
    node.create("r2", 2);
    poll_until("two topics", &[&member], &mut seen, |_, s| sizes(s) == [3]);
}

#[test]
fn a_member_cannot_commit_its_old_offset_to_a_recreated_topic() {
    let node = Node::alone(QUICK);
    node.create("t", 1);
    node.send("t", 0, 50);
    let member = node.member("classic", &["t"]);
    poll_until("all is read", &[&member], &mut BTreeSet::new(), |seen, _| seen.len() == 50);
    let commit = |client: &BaseConsumer, offset| {
        let mut list = TopicPartitionList::new();
        list.add_partition_offset("t", 0, Offset::Offset(offset)).unwrap();
        client.commit(&list, CommitMode::Sync).map_err(|e| e.rdkafka_error_code())
    };
    commit(&member, 50).unwrap();

    node.call(
        &DeleteTopicsRequest {
            topic_names: vec!["t".to_owned()],
            timeout_ms: 30_000,
            ..Default::default()
        },
        5,
    );
    eventually("it is deleted", || {
        node.metadata().unwrap().topics.iter().all(|t| t.name.as_deref() != Some("t"))
    });
    node.create("t", 1);
    node.send("t", 0, 10);

    assert_eq!(commit(&member, 50), Err(Some(RDKafkaErrorCode::OffsetOutOfRange)));
    eventually("the member commits what it can have read", || {
        member.poll(Duration::from_millis(20));
        commit(&member, 10).is_ok()
    });
    let tool: BaseConsumer = node.client().set("group.id", "empty").create().unwrap();
    commit(&tool, 50).unwrap();
}
