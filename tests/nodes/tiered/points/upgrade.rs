//! Does a running cluster begin with points?

use super::*;

#[test]
fn a_cluster_with_only_tiered_topics_begins_its_backup_with_points() {
    let (cluster, _bucket) = start(1, "");
    let node = cluster.node(1);
    create(node, &[]);
    node.create("other", 1);
    write(node, 0..100);
    await_saved(node, "t-0", 90);
    assert_fails(tool(node, "backup status"), "the backup is off");

    let age =
        |ms| node.alter((requests::BROKER, ""), &[("vltava.remote.storage.backup.age.ms", ms)]);
    age(Some("1000"));
    await_first_point(node);
    await_saved(node, "t-0", 100);
    tool(node, "backup now").unwrap();
    write(node, 100..110);
    await_saved(node, "t-0", 110);

    age(None);
    eventually("the points are outdated", || plan(node).is_err_and(|e| e.contains("--no-points")));
    eventually("they are removed", || tool(node, "backup expire --all --execute").is_ok());
    eventually("only the tier is left", || saved_end(node, "t-0") == Some(90));
}

#[test]
fn the_backup_needs_a_bucket() {
    let age = [("vltava.remote.storage.backup.age.ms", Some("1"))];
    let rejected = Node::alone("").alter((requests::BROKER, ""), &age);
    assert!(rejected.error_message.unwrap().contains("needs a bucket"));
}
