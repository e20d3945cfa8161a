//! The metrics of share groups: sessions, acknowledgements, records in flight, expired locks and lag.

use std::time::{Duration, Instant};

use vltava_app::{
    base::ErrorCode,
    testing::batches::Batch,
    wire::api::share_groups::{
        AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
        AlterShareGroupOffsetsRequestTopic,
    },
};

use super::{
    GROUP, append,
    fetch::{ACCEPT, Member, REJECT, RELEASE},
};
use crate::harness::{Node, WAIT_TIMEOUT, eventually, requests::create};

const PARTITION: &str = r#"{group="g",topic="orders",partition="0"}"#;

fn await_samples(node: &Node, detail: &str, samples: &[&str]) -> String {
    let mut page = String::new();
    for sample in samples {
        eventually(sample, || {
            page = node.get(&format!("/metrics?detail={detail}"), "*/*").unwrap_or_default().1;
            page.lines().any(|line| line == *sample)
        });
    }
    page
}

#[tokio::test(flavor = "multi_thread")]
async fn a_share_group_is_measured_with_and_without_members() {
    let node = Node::alone(
        "vltava.http.listener=127.0.0.1:HTTP\ngroup.share.min.record.lock.duration.ms=1000\n",
    );
    let mut member = Member::of(&node, "a").await;
    let topic = member.raw.make(&create("orders", 1, 1)).await;
    append(&mut member.raw, "orders", Batch::of(10, 20, 0)).await;
    member.raw.coordinator(0, GROUP).await;
    let partitions = vec![AlterShareGroupOffsetsRequestPartition::default()];
    let topics =
        vec![AlterShareGroupOffsetsRequestTopic { topic_name: "orders".into(), partitions }];
    let (reset, start) =
        (AlterShareGroupOffsetsRequest { group_id: GROUP.into(), topics }, Instant::now());
    loop {
        let done = member.raw.call(&reset, 0).await;
        let mut codes = done.responses.iter().flat_map(|t| &t.partitions).map(|p| p.error_code);
        if (done.error_code, codes.next()) == (ErrorCode::None, Some(ErrorCode::None)) {
            break;
        }
        assert!(start.elapsed() < WAIT_TIMEOUT, "{done:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let lag = |records: i64| format!("vltava_sharegroup_lag{PARTITION} {records}");
    let of_partition =
        |name: &str, n: i64| format!("kafka_server_sharepartitionmetrics_{name}{PARTITION} {n}");
    await_samples(&node, "partition", &[&lag(10)]);

    assert_eq!(member.fetch(topic, 10).await, [(0, 9, 1)]);
    let acks: [(i64, i64, &[i8]); 2] = [(0, 2, &[ACCEPT]), (3, 5, &[REJECT, RELEASE, RELEASE])];
    assert_eq!(member.say(topic, &acks).await, ErrorCode::None);
    assert_eq!(member.say(topic, &acks).await, ErrorCode::InvalidRecordState);
    let acknowledged = |kind: &str, n: i64| {
        format!(
            "kafka_server_sharegroupmetrics_recordacknowledgements_total{{ackType=\"{kind}\"}} {n}"
        )
    };
    let page = await_samples(
        &node,
        "node",
        &[
            &acknowledged("Accept", 3),
            &acknowledged("Reject", 1),
            &acknowledged("Release", 2),
            "kafka_server_sharesessioncache_sharesessionscount 1",
            "kafka_server_sharesessioncache_sharepartitionscount 1",
        ],
    );
    assert!(!page.contains("orders"), "{page}");
    let in_flight =
        [of_partition("inflightmessagecount", 6), of_partition("inflightbatchcount", 1)];
    await_samples(&node, "partition", &[&lag(6), &in_flight[0], &in_flight[1]]);
    let page = await_samples(
        &node,
        "topic",
        &[r#"vltava_sharegroup_lag_sum{group="g",topic="orders"} 6"#],
    );
    assert!(!page.contains(PARTITION), "{page}");

    // Only the two released records are acquired under the short lock.
    let set = node.alter((32, GROUP), &[("share.record.lock.duration.ms", Some("1000"))]);
    assert_eq!(set.error_code, ErrorCode::None, "{set:?}");
    assert_eq!(member.say(topic, &[(6, 9, &[ACCEPT])]).await, ErrorCode::None);
    assert_eq!(member.fetch(topic, 10).await, [(4, 5, 2)]);
    await_samples(&node, "partition", &[&of_partition("acquisitionlocktimeout_total", 2), &lag(2)]);
    drop(member);
    await_samples(
        &node,
        "partition",
        &["kafka_server_sharesessioncache_sharesessionscount 0", &lag(2)],
    );
}
