//! Nothing is deleted that nobody named.

use vltava_app::{base::ErrorCode, testing::batches::Batch};

use super::replicas::Source;
use crate::{
    harness::{Cluster, Roles, eventually, read, requests},
    healing::{assert_has, tool, write},
};

const SOURCES: [Source; 3] = [Source::Guide, Source::Files, Source::EntryPoint];

#[test]
fn fresh_records_with_old_timestamps_outlast_a_retention_check() {
    const NOVEMBER_2023: i64 = 1_700_000_000_000;
    for source in SOURCES {
        let mut cluster = Cluster::unformatted(&[Roles::Both]);
        let timers = "log.retention.check.interval.ms=100\nlog.initial.task.delay.ms=0\n";
        source.start_all(&mut cluster, timers);
        let node = cluster.node(1);

        // The expiry of each brief topic shows a check, and the second began after the append.
        for (topic, retention) in [("t", None), ("brief", Some("1")), ("later", Some("1"))] {
            let configs = retention.map(|ms| ("retention.ms", ms));
            node.make(&requests::with(requests::create(topic, 1, -1), configs.as_slice()));
            let request = requests::produce(topic, &Batch::of(10, 10, NOVEMBER_2023), None);
            let response = node.call(&request, 9);
            assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::None);

            let start = || tool(node, &format!("get-offsets --topic {topic} --time earliest"));
            eventually("it expires", || retention.is_none() || start().unwrap().contains(":0:10"));
        }
        assert_eq!(read(cluster.client(), "t", 1, 0).len(), 10);
    }
}

#[test]
fn a_deletion_takes_only_the_named_topic_and_can_be_undone() {
    for source in SOURCES {
        let mut cluster = Cluster::unformatted(&[Roles::Both]);
        source.start_all(&mut cluster, "");
        let node = cluster.node(1);
        for topic in ["pay.v1", "pay-v1"] {
            node.make(&requests::create(topic, 1, -1));
            write(&cluster, topic, 1, 0..10);
        }

        tool(node, "topics --delete --topic pay.v1").unwrap();
        assert_eq!(tool(node, "topics --list").unwrap().trim(), "pay-v1");
        tool(node, "undelete pay.v1").unwrap();
        assert_has(&cluster, "pay.v1", 1, 10);
    }
}
