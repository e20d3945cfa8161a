//! In an exact point, is every transaction whole or absent, and do the offsets agree?

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use super::*;
use crate::harness::WAIT_TIMEOUT;

/// Each transaction writes its number to `a` and `b`, with an old timestamp, and commits the next
/// as the offset of `t`. Every fifth is aborted first.
fn copy_until(cluster: &Cluster, stops: &AtomicBool) {
    let producer: BaseProducer =
        cluster.client().set("transactional.id", "x").set("linger.ms", "0").create().unwrap();
    let group: BaseConsumer = cluster.client().set("group.id", "g").create().unwrap();
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    for number in (0..2000).take_while(|_| !stops.load(Relaxed)) {
        for commits in [false, true].into_iter().skip(usize::from(number % 5 > 0)) {
            producer.begin_transaction().unwrap();
            for topic in ["a", "b"] {
                let (value, time) = (number.to_string(), now_ms() - 3_600_000);
                producer
                    .send(BaseRecord::to(topic).key("k").payload(&value).timestamp(time))
                    .unwrap();
            }
            producer.flush(WAIT_TIMEOUT).unwrap();
            let mut offsets = TopicPartitionList::new();
            offsets.add_partition_offset("t", 0, Offset::Offset(number + 1)).unwrap();
            let metadata = group.group_metadata().unwrap();
            producer.send_offsets_to_transaction(&offsets, &metadata, WAIT_TIMEOUT).unwrap();
            match commits {
                true => producer.commit_transaction(WAIT_TIMEOUT).unwrap(),
                false => producer.abort_transaction(WAIT_TIMEOUT).unwrap(),
            }
        }
    }
}

fn numbers(cluster: &Cluster, topic: &str) -> Vec<i64> {
    let records = read(cluster.client(), topic, 1, 0);
    records.iter().map(|r| str::from_utf8(r.payload().unwrap()).unwrap().parse().unwrap()).collect()
}

#[test]
fn every_point_under_load_has_whole_transactions_and_their_offsets() {
    let (old, bucket) = start(3, POINTS);
    let node = old.node(1);
    plain(node, &[1, 2], &[]);
    node.make(&requests::place("a", &[&[2, 3]]));
    node.make(&requests::place("b", &[&[3, 1]]));
    await_first_point(node);
    write(node, 0..2000);

    let stops = AtomicBool::new(false);
    let points: Vec<_> = std::thread::scope(|scope| {
        scope.spawn(|| copy_until(&old, &stops));
        eventually("the load runs", || committed(node, "g").is_some());
        let points = (0..4).map(|_| tool(node, "backup now")).collect();
        stops.store(true, Relaxed);
        points
    });
    drop(old);

    for output in points {
        let number = number_in(&output.unwrap());
        let new = Cluster::of(1, &(bucket.settings() + READ_ONLY));
        run(new.node(1), &format!(" --point {number} --max-replication-factor 1")).unwrap();
        let done = committed(new.node(1), "g").unwrap();
        assert_eq!([numbers(&new, "a"), numbers(&new, "b")], [all(0..done), all(0..done)]);
    }
}

#[test]
fn a_point_with_an_offline_partition_is_not_called_exact() {
    let (mut cluster, _bucket) = start(3, POINTS);
    plain(cluster.node(1), &[3], &[]);
    cluster.node(1).make(&requests::place("a", &[&[1]]));
    await_first_point(cluster.node(1));
    write(cluster.node(3), 0..10);
    let exact = point(cluster.node(1));
    write(cluster.node(3), 10..20);
    cluster.node_mut(3).kill();

    let node = cluster.node(1);
    assert_fails(tool(node, "backup now"), "1 partitions lack their newest records, such as t-0");
    assert_eq!(metric(node, "vltava_restore_point_partitions_behind"), 1.0);
    assert_fails(restore(node, "verify"), &format!("--point {exact} for the last exact one"));
    restore(node, "verify --topic a --as b").unwrap();
}

#[test]
fn a_copy_aborts_an_open_transaction_and_leaves_the_live_one_alone() {
    let (cluster, _bucket, _) = saved("", &[], 0);
    let node = cluster.node(1);
    let producer: BaseProducer = cluster.client().set("transactional.id", "x").create().unwrap();
    let send = |topic, value: &str| {
        producer.send(BaseRecord::to(topic).key("k").payload(value)).unwrap();
        producer.flush(WAIT_TIMEOUT).unwrap();
    };
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    send("t", "1");
    point(node);

    run(node, " --topic t --as copy").unwrap();
    send("copy", "2");
    producer.commit_transaction(WAIT_TIMEOUT).unwrap();

    eventually("it is committed", || numbers(&cluster, "t") == [1]);
    eventually("the copy has only its own", || numbers(&cluster, "copy") == [2]);
}
