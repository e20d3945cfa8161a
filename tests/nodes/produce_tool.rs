//! `vltava produce` with a record above the topic's limit.

use std::fs;

use crate::{
    harness::{Cluster, Node, requests},
    healing::{assert_fails, tool},
};

fn produce(node: &Node, options: &str) -> Result<String, String> {
    node.make(&requests::place("t", &[&[2]]));
    let file = node.dir.join("lines");
    fs::write(&file, format!("first\n{}\nlast\n", "ab".repeat(600_000))).unwrap();
    tool(node, &format!("produce t --file {} --value-schema none{options}", file.display()))
}

#[test]
fn a_record_that_only_fits_compressed_is_written() {
    let cluster = Cluster::with_brokers(1, "");
    let output = produce(cluster.node(2), "").unwrap();
    assert!(output.contains("Wrote 3 records"), "{output}");
    assert!(tool(cluster.node(2), "consume t").unwrap().contains(&"ab".repeat(600_000)));
}

#[test]
fn nothing_follows_a_rejected_record_in_its_partition() {
    let cluster = Cluster::with_brokers(1, "");
    let result = produce(cluster.node(2), " --command-property compression.type=none");
    assert_fails(result, "line 2: MESSAGE_TOO_LARGE");

    let read = tool(cluster.node(2), "consume t").unwrap();
    assert!(read.contains("first") && !read.contains("last"), "{read}");
}
