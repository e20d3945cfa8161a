//! Does a cluster with the backup of 0.4.0 change to points without a gap?

use super::*;

#[test]
fn the_old_backup_runs_until_points_are_enabled_and_stays_until_it_is_cleaned() {
    let old_way = format!("{OFTEN}vltava.remote.storage.backup.start.with.points=false\n");
    let (mut cluster, bucket) = start(1, &old_way);
    let settings = cluster.settings(&(bucket.settings() + OFTEN));
    let node = cluster.node_mut(1);
    plain(node, &[1], &[]);
    write(node, 0..100);
    await_saved(node, "t-0", 100);

    node.stop();
    node.configure(&settings);
    node.restart();
    write(node, 100..110);
    await_saved(node, "t-0", 110);
    await_doctor(node, "`vltava backup enable`");
    assert_fails(tool(node, "backup now"), "vltava backup enable");
    assert_eq!(bucket.of_points("points"), [] as [PathBuf; 0]);

    tool(node, "backup enable").unwrap();
    write(node, 110..120);
    delete_records(node, 115);
    await_saved(node, "t-0", 120);
    await_doctor(node, "stays until `vltava bucket clean`");
    assert!(restore(node, "verify --no-points").unwrap().contains("verified: 110 records"));

    tool(node, "bucket clean --execute").unwrap();
    eventually("the old backup is gone", || bucket.objects(".log").is_empty());
    assert_fails(restore(node, "plan --no-points"), "has no backup");
    restore(node, "verify").unwrap();
}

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
    // Until the first point the age applies to the tier, which may have uploaded the active segment.
    eventually("only the tier is left", || matches!(saved_end(node, "t-0"), Some(90 | 100)));
}

#[test]
fn the_old_backup_is_cleaned_right_after_points_are_enabled() {
    let old_way = format!("{OFTEN}vltava.remote.storage.backup.start.with.points=false\n");
    // So slow that the order comes before the round that pauses the old backup.
    let bucket = Bucket::new();
    let slow = bucket.settings().replace("task.interval.ms=100", "task.interval.ms=2000");
    let cluster = Cluster::of(1, &(slow + &old_way));
    let node = cluster.node(1);
    plain(node, &[1], &[]);
    write(node, 0..10);
    await_saved(node, "t-0", 10);

    tool(node, "backup enable").unwrap();
    tool(node, "bucket clean --execute").unwrap();
}
