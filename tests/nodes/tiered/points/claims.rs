//! Does a cluster that takes its bucket back keep its own records?

use super::*;
use crate::harness::CLUSTER_ID;

/// Production has the offsets up to 100, and a restored cluster has uploaded others after them.
fn taken(settings: &str, staging_id: &str) -> (Cluster, Bucket) {
    let (production, _staging, bucket) = with_staging(settings, staging_id);
    (production, bucket)
}

fn with_staging(settings: &str, staging_id: &str) -> (Cluster, Cluster, Bucket) {
    let (production, bucket) = start(1, settings);
    create(production.node(1), &[]);
    write(production.node(1), 0..100);
    await_offset(production.node(1), LOCAL, SEGMENT);
    match settings {
        POINTS => _ = point(production.node(1)),
        _ => await_saved(production.node(1), "t-0", SEGMENT),
    }

    let mut staging = Cluster::unformatted(&[Roles::Both]);
    let all = staging.settings(&(bucket.settings() + settings));
    staging.node_mut(1).configure(&all);
    staging.node(1).format(staging_id, &[]);
    staging.node_mut(1).restart();
    run(staging.node(1), " --force").unwrap();
    write(staging.node(1), 1000..1300);
    await_offset(staging.node(1), LOCAL, 4 * SEGMENT);
    if settings == POINTS {
        point(staging.node(1));
    }
    (production, staging, bucket)
}

fn claim(node: &Node) {
    eventually("it takes the bucket back", || {
        tool(node, "bucket claim --force").is_ok_and(|output| output.contains("now owns"))
    });
}

#[test]
fn a_recovery_adopts_no_upload_from_before_the_claim() {
    for settings in [POINTS, ""] {
        let (mut production, _bucket) = taken(settings, CLUSTER_ID);
        let node = production.node_mut(1);
        claim(node);
        await_doctor(node, "that this log lacks");
        write(node, 100..150);

        node.stop();
        recover_stopped(node);
        node.restart();

        await_offset(node, LATEST, 150);
        assert_reads(&production, 0..150);
    }
}

#[test]
fn a_recovery_without_the_claim_adopts_no_upload_of_another_cluster_id() {
    let (mut production, _bucket) = taken(POINTS, "AAAAAAAAAAAAAAAAAAAACA");
    let node = production.node_mut(1);
    write(node, 100..150);

    node.stop();
    recover_stopped(node);
    node.restart();

    await_offset(node, LATEST, 150);
    assert_reads(&production, 0..150);
}

#[test]
fn a_recovery_does_not_tier_a_topic_that_only_the_other_cluster_has_tiered() {
    let (mut production, bucket, _) = saved("", &[], 100);
    let staging = Cluster::of(1, &(bucket.settings() + POINTS));
    run(staging.node(1), " --force").unwrap();
    let tiering = [("remote.storage.enable", "true"), ("local.retention.bytes", "1")];
    assert_eq!(alter(staging.node(1), &tiering), None);
    write(staging.node(1), 1000..1300);
    await_offset(staging.node(1), LOCAL, 4 * SEGMENT);
    drop(staging);

    let node = production.node_mut(1);
    claim(node);
    write(node, 100..150);
    node.stop();
    recover_stopped(node);
    node.restart();

    await_offset(node, LATEST, 150);
    assert!(!tool(node, "configs --describe --topic t").unwrap().contains("remote.storage"));
    assert_reads(&production, 0..150);
}

#[test]
fn a_point_follows_the_claim_at_once() {
    let (production, _bucket) = taken(POINTS, CLUSTER_ID);
    write(production.node(1), 100..150);

    claim(production.node(1));

    await_saved(production.node(1), "t-0", 150);
}

#[test]
fn a_recovery_without_the_claim_quarantines_the_records_that_it_replaces() {
    let (mut production, _bucket) = taken(POINTS, CLUSTER_ID);
    let node = production.node_mut(1);
    write(node, 100..150);

    node.stop();
    recover_replacing(node, "Those uploads are adopted");
    node.restart();

    await_offset(node, LATEST, 4 * SEGMENT);
    let files = fs::read_dir(node.data.join("t-0")).unwrap().map(|file| file.unwrap().path());
    let is_quarantined = |path: &PathBuf| path.to_string_lossy().contains("/quarantine-");
    let kept: Vec<u8> = files.filter(is_quarantined).flat_map(|f| fs::read(f).unwrap()).collect();
    assert!(kept.windows(1000).any(|window| window == value(149)));
}

#[test]
fn a_restore_refuses_a_point_of_the_other_cluster() {
    let (production, _bucket) = taken(POINTS, CLUSTER_ID);
    let node = production.node(1);
    let listed = restore(node, "list --output json").unwrap();
    let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
    let points = listed["points"].as_array().unwrap();
    let (own, foreign) = (&points[0]["number"], &points.last().unwrap()["number"]);

    claim(node);
    await_saved(node, "t-0", 100);

    restore(node, &format!("plan --point {own}")).unwrap();
    for words in ["plan", "plan --topic t --as copy"] {
        let words = format!("{words} --point {foreign}");
        assert_fails(restore(node, &words), "--accept other-cluster");
        restore(node, &format!("{words} --accept other-cluster")).unwrap();
    }
}

#[test]
fn a_restore_doubts_the_other_cluster_if_the_points_after_the_claim_are_lost() {
    let cases = [
        ("AAAAAAAAAAAAAAAAAAAACA", "--accept other-cluster"),
        (CLUSTER_ID, "incomplete: whether another cluster wrote point"),
    ];
    for (staging_id, doubt) in cases {
        let (mut production, bucket) = taken(POINTS, staging_id);
        let node = production.node_mut(1);
        let before = bucket.of_points("points");
        assert!(!plan(node).unwrap().contains("incomplete"));

        claim(node);
        await_saved(node, "t-0", 100);
        node.kill();
        for lost in bucket.of_points("points").iter().filter(|point| !before.contains(point)) {
            fs::remove_file(lost).unwrap();
        }

        let output = plan(node).unwrap_or_else(|output| output);
        assert!(output.contains(doubt), "{output}");
    }
}

#[test]
fn a_restore_without_points_refuses_uploads_from_before_the_claim() {
    let (production, _bucket) = taken("", CLUSTER_ID);
    let node = production.node(1);

    claim(node);

    eventually("it refuses", || plan(node).is_err_and(|e| e.contains("--accept other-cluster")));
    await_doctor(node, "that this log lacks");
    tool(node, "bucket clean --execute --discard-records").unwrap();
    await_saved(node, "t-0", SEGMENT);
}

#[test]
fn a_restore_refuses_a_point_that_the_other_cluster_wrote_after_the_claim() {
    let (mut production, staging, bucket) = with_staging(POINTS, CLUSTER_ID);
    let (node, late) = (production.node_mut(1), staging.node(1));
    let owners = bucket.path().join("vltava/owner");
    let owner_objects = || owners.read_dir().unwrap().map(|entry| entry.unwrap().path());
    late.freeze();
    let before: Vec<_> = owner_objects().collect();
    claim(node);
    await_saved(node, "t-0", 100);
    node.stop();

    // Staging does not see the claim, as if its last check were still valid.
    let claims = owner_objects().filter(|path| !before.contains(path));
    let claims: Vec<_> = claims.map(|path| (fs::read(&path).unwrap(), path)).collect();
    claims.iter().for_each(|(_, path)| fs::remove_file(path).unwrap());
    late.thaw();
    eventually("staging writes a point", || tool(late, "backup now").is_ok());
    drop(staging);
    claims.iter().for_each(|(content, path)| fs::write(path, content).unwrap());

    assert_fails(plan(node), "had just lost the bucket");

    // Only the point before it shows that.
    let points = bucket.of_points("points");
    fs::write(&points[points.len() - 2], "corrupt").unwrap();
    let output = plan(node).unwrap_or_else(|output| output);
    assert!(output.contains("incomplete: whether another cluster wrote point"), "{output}");
}

#[test]
fn a_recovery_without_metadata_names_the_other_cluster() {
    const STAGING_ID: &str = "AAAAAAAAAAAAAAAAAAAACA";
    let (mut production, _bucket) = taken(POINTS, STAGING_ID);
    let node = production.node_mut(1);
    node.stop();
    fs::remove_dir_all(node.data.join("__cluster_metadata-0")).unwrap();

    recover_replacing(node, STAGING_ID);
}
