//! Dead-letter queues of share groups (KIP-1191) on real nodes: what a group gives up is in the
//! topic that it names, once it is written, and after a kill -9, too.

use std::{ops::Range, time::Duration};

use rdkafka::{
    ClientConfig, Message as _,
    message::{Headers as _, OwnedMessage},
};
use vltava_app::{base::ErrorCode, testing::batches::Batch};

use super::{
    GROUP, append,
    fetch::{ACCEPT, Member, REJECT, RELEASE},
    make_shared,
};
use crate::harness::{Cluster, Node, Roles, eventually, read, requests};

const MAKES: &str = "errors.deadletterqueue.auto.create.topics.enable=true\n";

fn text_of(record: &OwnedMessage, name: &str) -> String {
    let mut headers = record.headers().unwrap().iter();
    let header = headers.find(|h| h.key == name).unwrap_or_else(|| panic!("{name} of {record:?}"));
    String::from_utf8(header.value.unwrap().to_vec()).unwrap()
}

/// Waits for these offsets of `orders`; gives how often each was handed out, with the reason.
fn letters(node: &Node, topic: &str, offsets: Range<i64>) -> Vec<(i64, String, String)> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", format!("127.0.0.1:{}", node.port));
    let count = usize::try_from(offsets.end - offsets.start).unwrap();
    let found = read(config, topic, 1, count);
    let mut found: Vec<_> = found
        .iter()
        .map(|r| {
            assert_eq!(text_of(r, "__dlq.errors.topic"), "orders");
            assert_eq!(text_of(r, "__dlq.errors.partition"), "0");
            assert_eq!(text_of(r, "__dlq.errors.group"), GROUP);
            let offset = text_of(r, "__dlq.errors.offset").parse().unwrap();
            let times = text_of(r, "__dlq.errors.delivery.count");
            (offset, times, text_of(r, "__dlq.errors.message"))
        })
        .collect();
    found.sort();
    assert!(found.iter().map(|l| l.0).eq(offsets), "{found:?}");
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_group_gives_up_is_in_its_queue() {
    let mut node = Node::alone(MAKES);
    let group = [
        ("errors.deadletterqueue.topic.name", Some("dlq.orders")),
        ("errors.deadletterqueue.copy.record.enable", Some("true")),
        ("share.delivery.count.limit", Some("2")),
    ];
    assert_eq!(node.alter((requests::GROUP, GROUP), &group).error_code, ErrorCode::None);
    let mut a = Member::of(&node, "a").await;
    let topic = make_shared(&mut a.raw, "orders", 1).await;
    append(&mut a.raw, "orders", Batch::of(10, 20, 0)).await;
    assert_eq!(a.fetch(topic, 10).await, [(0, 9, 1)]);
    assert_eq!(a.say(topic, &[(0, 3, &[REJECT]), (4, 6, &[RELEASE])]).await, ErrorCode::None);
    assert_eq!(a.say(topic, &[(7, 9, &[ACCEPT])]).await, ErrorCode::None);
    assert_eq!(a.fetch(topic, 10).await, [(4, 6, 2)]);
    let rejected = letters(&node, "dlq.orders", 0..4);
    assert!(rejected.iter().all(|(_, times, why)| times == "1" && why.contains("rejected")));

    // The second time was the last one.
    assert_eq!(a.say(topic, &[(4, 6, &[RELEASE])]).await, ErrorCode::None);
    let all = letters(&node, "dlq.orders", 0..7);
    assert!(all[4..].iter().all(|(_, times, why)| times == "2" && why.contains("delivery count")));
    assert!(a.finds_nothing(topic).await);
    node.kill_and_restart();
    let mut b = Member::of(&node, "b").await;
    assert!(b.finds_nothing(topic).await);
    letters(&node, "dlq.orders", 0..7);
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_wait_until_their_queue_may_be_one() {
    let node = Node::alone("");
    node.create("dlq.plain", 1);
    let mut a = Member::of(&node, "a").await;
    let topic = make_shared(&mut a.raw, "orders", 1).await;
    let alter = |resource, key, value| {
        assert_eq!(node.alter(resource, &[(key, value)]).error_code, ErrorCode::None);
    };
    let name_queue =
        |queue| alter((requests::GROUP, GROUP), "errors.deadletterqueue.topic.name", queue);
    let mut reject = async |n, queue, why| {
        name_queue(Some(queue));
        append(&mut a.raw, "orders", Batch::of(1, 20, 0)).await;
        assert_eq!(a.fetch(topic, 1).await, [(n, n, 1)]);
        assert_eq!(a.say(topic, &[(n, n, &[REJECT])]).await, ErrorCode::None);
        eventually(why, || node.log().contains(why));
    };

    reject(0, "dlq.plain", "does not accept dead letters").await;
    alter((2, "dlq.plain"), "errors.deadletterqueue.group.enable", Some("true"));
    letters(&node, "dlq.plain", 0..1);

    reject(1, "dlq.none", "topic dlq.none does not exist").await;
    alter((4, ""), "errors.deadletterqueue.auto.create.topics.enable", Some("true"));
    eventually("the queue", || node.data.join("dlq.none-0").exists());
    letters(&node, "dlq.none", 1..2);

    reject(2, "other", "must start with dlq.").await;
    alter((4, ""), "errors.deadletterqueue.topic.name.prefix", Some("oth"));
    eventually("the queue", || node.data.join("other-0").exists());
    letters(&node, "other", 2..3);
    assert!(!node.log().contains("Archiving records"));

    reject(3, "typo", "must start with oth").await;
    name_queue(None);
    eventually("the group gives its queue up", || node.log().contains("first=3"));
    assert!(a.finds_nothing(topic).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn large_dead_letters_keep_key_and_value() {
    let node = Node::alone(MAKES);
    let group = [
        ("errors.deadletterqueue.topic.name", Some("dlq.orders")),
        ("errors.deadletterqueue.copy.record.enable", Some("true")),
    ];
    assert_eq!(node.alter((requests::GROUP, GROUP), &group).error_code, ErrorCode::None);
    let mut a = Member::of(&node, "a").await;
    let topic = make_shared(&mut a.raw, "orders", 1).await;
    // With its headers the second one only fits compressed.
    let sizes = [900_000, 1_048_500, 10];
    for (n, size) in (0..).zip(sizes) {
        append(&mut a.raw, "orders", Batch { key: Some(b"k".to_vec()), ..Batch::of(1, size, 0) })
            .await;
        assert_eq!(a.fetch(topic, 1).await, [(n, n, 1)]);
    }
    assert_eq!(a.say(topic, &[(0, 2, &[REJECT])]).await, ErrorCode::None);
    let found = read(node.client(), "dlq.orders", 1, 3);
    let found: Vec<_> = found.iter().map(|r| (r.key(), r.payload().map(<[u8]>::len))).collect();
    assert_eq!(found, sizes.map(|size| (Some(&b"k"[..]), Some(size))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_waits_for_its_value_in_tiered_storage() {
    let bucket = crate::tiered::Bucket::new();
    let node = Node::alone(&(bucket.settings() + MAKES));
    let group = [
        ("errors.deadletterqueue.topic.name", Some("dlq.orders")),
        ("errors.deadletterqueue.copy.record.enable", Some("true")),
    ];
    assert_eq!(node.alter((requests::GROUP, GROUP), &group).error_code, ErrorCode::None);
    let mut a = Member::of(&node, "a").await;
    let topic = make_shared(&mut a.raw, "orders", 1).await;
    append(&mut a.raw, "orders", Batch::of(1, 20, crate::tiered::now_ms())).await;
    assert_eq!(a.fetch(topic, 1).await, [(0, 0, 1)]);
    let tiered = [("remote.storage.enable", Some("true")), ("local.retention.ms", Some("1"))];
    assert_eq!(node.alter((requests::TOPIC, "orders"), &tiered).error_code, ErrorCode::None);
    let local = || crate::healing::tool(&node, "get-offsets --topic orders --time earliest-local");
    eventually("the record is remote", || local().unwrap() == "orders:0:1\n");
    assert_eq!(a.say(topic, &[(0, 0, &[REJECT])]).await, ErrorCode::None);
    assert_eq!(read(node.client(), "dlq.orders", 1, 1)[0].payload().map(<[u8]>::len), Some(20));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_outlasts_an_outage_of_its_queue() {
    let mut cluster = Cluster::with(&[Roles::Both, Roles::Broker], "");
    let node = cluster.node(1);
    let enable = [("errors.deadletterqueue.group.enable", "true")];
    node.make(&requests::with(requests::place("dlq.orders", &[&[2]]), &enable));
    let queue = [("errors.deadletterqueue.topic.name", Some("dlq.orders"))];
    assert_eq!(node.alter((requests::GROUP, GROUP), &queue).error_code, ErrorCode::None);
    for topic in ["__consumer_offsets", "__share_group_state"] {
        node.make(&requests::place(topic, &[&[1]]));
    }
    cluster.node_mut(2).stop();

    let mut a = Member::of(cluster.node(1), "a").await;
    let topic = make_shared(&mut a.raw, "orders", 1).await;
    append(&mut a.raw, "orders", Batch::of(1, 20, 0)).await;
    assert_eq!(a.fetch(topic, 1).await, [(0, 0, 1)]);
    assert_eq!(a.say(topic, &[(0, 0, &[REJECT])]).await, ErrorCode::None);
    // Longer than five attempts.
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(!cluster.node(1).log().contains("Archiving records"));

    cluster.node_mut(2).restart();
    letters(cluster.node(1), "dlq.orders", 0..1);
}
