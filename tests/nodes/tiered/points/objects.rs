//! Is an object that is lost or corrupt noticed, and replaced?

use super::*;

fn flip(path: &Path) {
    let mut content = fs::read(path).unwrap();
    let at = content.len() / 2;
    content[at] ^= 1;
    fs::write(path, content).unwrap();
}

#[test]
fn a_corrupt_piece_fails_the_check_and_is_uploaded_again() {
    let (cluster, bucket, _) = saved("", &[], 100);
    let node = cluster.node(1);
    flip(&bucket.of_points("data")[0]);
    assert_fails(restore(node, "verify"), "is corrupt");

    assert!(tool(node, "backup now --verify").unwrap().contains("t-0 is uploaded again"));
    assert!(restore(node, "verify").unwrap().contains("verified: 100 records"));
}

#[test]
fn history_is_not_expired_in_favor_of_a_corrupt_point() {
    let (cluster, bucket, first) = saved("", &[], 100);
    let node = cluster.node(1);
    write(node, 100..200);
    let second = point(node);
    flip(bucket.of_points("data").last().unwrap());

    assert_fails(tool(node, &format!("backup expire --before {second} --execute")), "is corrupt");
    let output = restore(node, &format!("verify --point {first}")).unwrap();
    assert!(output.contains("verified: 100 records"), "{output}");
}

#[test]
fn lost_objects_are_noticed_and_written_again() {
    let (cluster, bucket) = start(1, OFTEN);
    let node = cluster.node(1);
    plain(node, &[1], &[]);
    write(node, 0..100);
    commit(node, "g", 7);

    for subdir in ["data", "points"] {
        eventually("all is saved", || {
            let is_whole =
                |output: String| output.contains("100 records") && output.contains("1 groups");
            restore(node, "verify").is_ok_and(is_whole)
        });
        node.freeze();
        bucket.of_points(subdir).iter().for_each(|path| fs::remove_file(path).unwrap());
        assert!(plan(node).is_err(), "without {subdir}");
        node.thaw();
    }
    await_saved(node, "t-0", 100);
    restore(node, "verify").unwrap();
}

#[test]
fn a_corrupt_newest_point_is_not_passed_over_in_silence() {
    let (cluster, bucket, number) = saved("", &[], 100);
    let node = cluster.node(1);
    write(node, 100..110);
    point(node);
    flip(bucket.of_points("points").last().unwrap());

    assert_fails(plan(node), &format!("Pass --point {number}"));
    restore(node, &format!("verify --point {number}")).unwrap();
}

#[test]
fn a_new_encryption_key_leaves_nothing_stale_and_the_old_one_still_restores() {
    let key = |c: &str| format!("vltava.remote.storage.encryption.key={}\n", c.repeat(32));
    let (mut cluster, bucket, old) = saved(&key("a"), &[], 100);
    commit(cluster.node(1), "g", 7);
    let settings = cluster.settings(&(bucket.settings() + POINTS + &key("b")));
    let node = cluster.node_mut(1);
    node.stop();
    node.configure(&settings);
    assert_fails(plan(node), "encryption.key");

    node.restart();
    point(node);
    let verified = restore(node, "verify").unwrap();
    assert!(verified.contains("100 records") && verified.contains("1 groups"), "{verified}");

    for _ in 0..8 {
        point(node);
    }
    let verify_old = format!("verify --point {old}");
    let error = restore(node, &verify_old).unwrap_err();
    assert!(error.contains("decryption.keys") && !error.contains("corrupt"), "{error}");
    for command in ["backup status", "doctor"] {
        assert_fails(tool(node, command), "restore points cannot be read");
    }

    node.stop();
    node.configure(&settings.replace(&key("b"), &key("a")));
    assert!(restore(node, &verify_old).unwrap().contains("100 records"));

    let others = ["c", "a"].map(|c| c.repeat(32)).join(", ");
    node.configure(&format!("{settings}\nvltava.remote.storage.decryption.keys={others}\n"));
    node.restart();
    run(node, &format!(" --point {old} --topic t --as old")).unwrap();
    eventually("all is well", || tool(node, "backup status").is_ok());
    assert_eq!(offsets_of(&cluster, "old"), all(0..100));
}

#[test]
fn a_compacted_topic_returns_with_the_values_of_each_point() {
    let compact = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "1"),
    ];
    let (cluster, _bucket, _) = saved("", &compact, 0);
    let node = cluster.node(1);
    let put = |key: u8, value: u8| {
        let (key, values) = (Some(vec![key]), vec![vec![value; 10_000]]);
        send(node, 0, &Batch { key, values, timestamp: now_ms(), ..Batch::default() });
    };
    let mut points = Vec::new();
    for value in 0..3 {
        (0..40).for_each(|n| put(n % 4, value));
        points.push(point(node));
    }
    eventually("it is compacted", || read(cluster.client(), "t", 1, 4).len() < 30);
    points.push(point(node));

    for (number, value) in points.into_iter().zip([0, 1, 2, 2]) {
        run(node, &format!(" --point {number} --topic t --as at-{number}")).unwrap();
        let records = read(cluster.client(), &format!("at-{number}"), 1, 4);
        let last = records.iter().map(|r| (r.key().unwrap()[0], r.payload().unwrap()[0]));
        let state: std::collections::BTreeMap<_, _> = last.collect();
        assert_eq!(state, (0..4).map(|key| (key, value)).collect());
    }
}

#[test]
fn no_command_vouches_for_a_point_that_the_bucket_has_lost() {
    let (cluster, bucket, _) = saved("", &[], 100);
    let node = cluster.node(1);
    for subdir in ["data", "points"] {
        bucket.of_points(subdir).iter().for_each(|path| fs::remove_file(path).unwrap());
        assert_fails(tool(node, "backup status"), "cannot be restored");
        assert_fails(tool(node, "doctor"), "cannot be restored");

        point(node);
        assert!(restore(node, "verify").unwrap().contains("verified: 100 records"));
    }

    let next = point(node);
    assert_fails(tool(node, "backup status"), "were deleted before their time");
    tool(node, &format!("backup expire --before {next} --execute")).unwrap();
    eventually("all is well", || tool(node, "backup status").is_ok());
}

#[test]
fn points_that_are_deleted_while_every_broker_is_stopped_are_reported() {
    let lost = "were deleted before their time";
    let (mut cluster, bucket, number) = saved("", &[], 100);
    let node = cluster.node_mut(1);
    // This expiry must not excuse the loss when the new numbers reach it.
    tool(node, &format!("backup expire --before {number} --execute")).unwrap();
    node.stop();
    fs::remove_dir_all(bucket.path().join("vltava/backup")).unwrap();
    node.restart();
    await_doctor(node, lost);

    while point(node) < number {}
    assert_fails(tool(node, "doctor"), lost);
    assert_fails(tool(node, "backup status"), "`vltava backup expire --before 1 --execute`");

    tool(node, "backup expire --before 1 --execute").unwrap();
    eventually("all is well", || tool(node, "backup status").is_ok());
    assert!(restore(node, "verify").unwrap().contains("verified: 100 records"));
}

#[test]
fn a_failed_request_does_not_hide_that_all_points_were_deleted() {
    let (mut cluster, bucket, _) = saved("", &[], 100);
    let node = cluster.node_mut(1);
    node.stop();
    fs::remove_dir_all(bucket.path().join("vltava/backup")).unwrap();

    // A link to itself cannot be read, even by root.
    let marker = bucket.path().join("vltava/has-points");
    let content = fs::read(&marker).unwrap();
    fs::remove_file(&marker).unwrap();
    std::os::unix::fs::symlink(&marker, &marker).unwrap();
    node.restart();
    eventually("the point fails", || {
        tool(node, "backup now").is_err_and(|output| output.contains("has-points"))
    });

    fs::remove_file(&marker).unwrap();
    fs::write(&marker, content).unwrap();
    point(node);
    assert_fails(tool(node, "backup status"), "were deleted before their time");
}

#[test]
fn points_that_an_operator_has_expired_are_not_reported_after_a_restart() {
    let age = "vltava.remote.storage.backup.age.ms";
    let (mut cluster, _bucket, _) = saved("", &[], 100);
    let node = cluster.node_mut(1);
    node.alter((requests::BROKER, ""), &[(age, Some("-1"))]);
    eventually("they are removed", || tool(node, "backup expire --all --execute").is_ok());
    node.stop();
    node.restart();

    node.alter((requests::BROKER, ""), &[(age, None)]);
    await_first_point(node);
}

#[test]
fn after_a_start_from_old_disks_nothing_is_cleaned_that_a_point_needs() {
    let (mut cluster, _bucket) = start(1, POINTS);
    let node = cluster.node_mut(1);
    create(node, &[]);
    write(node, 0..100);
    await_offset(node, LOCAL, 90);
    node.stop();
    let old = node.dir.join("old");
    copy(&node.data, &old);
    node.restart();
    write(node, 100..400);
    await_offset(node, LOCAL, 360);
    let number = point(node);
    node.kill();
    copy(&old, &node.data);
    node.restart();

    await_doctor(node, "bucket claim");
    tool(node, "bucket claim").unwrap();
    for _ in 0..2 {
        assert_fails(tool(node, "bucket clean --execute"), "restore points from before");
        assert!(
            restore(node, &format!("verify --point {number}")).unwrap().contains("400 records")
        );
        point(node);
    }
    tool(node, &format!("backup expire --before {} --execute", point(node))).unwrap();
    eventually("it is cleaned", || tool(node, "bucket clean --execute --discard-records").is_ok());
}

#[test]
fn a_bad_tiered_segment_of_a_point_is_named() {
    let (cluster, bucket) = start(1, POINTS);
    let node = cluster.node(1);
    create(node, &[]);
    write(node, 0..200);
    await_offset(node, LOCAL, 180);
    let number = point(node);

    let segment = bucket.objects(".log").remove(0);
    flip(&segment);
    assert_fails(tool(node, "backup now --verify"), "is corrupt");
    fs::remove_file(segment).unwrap();
    for command in ["status", "now", &format!("expire --before {number}")] {
        assert_fails(tool(node, &format!("backup {command}")), "does not exist");
    }
}

#[test]
fn an_empty_mount_point_is_not_taken_for_a_new_bucket() {
    let (mut cluster, bucket, _) = saved("", &[], 10);
    let node = cluster.node_mut(1);
    node.stop();
    bucket.unmount();
    fs::create_dir(bucket.path()).unwrap();
    node.restart();

    for command in ["backup now", "backup status", "doctor"] {
        assert_fails(tool(node, command), "Check that it is mounted");
    }
    assert_fails(tool(node, "bucket claim"), "lacks this cluster's restore points");

    // This fails unless the directory is still empty.
    bucket.mount();
    eventually("points go on", || tool(node, "backup now").is_ok());
}

#[test]
fn a_bucket_that_is_emptied_while_running_fails_the_checks_until_a_claim() {
    let (cluster, bucket, _) = saved("", &[], 10);
    let node = cluster.node(1);
    node.freeze();
    bucket.empty();
    node.thaw();

    assert!(tool(node, "backup status").is_err());
    await_doctor(node, "lacks this cluster's object");
    // Until the broker has noticed, this would write a complete point.
    assert!(tool(node, "backup now").is_err());
    assert_fails(tool(node, "bucket claim"), "lacks this cluster's restore points");

    tool(node, "bucket claim --force").unwrap();
    eventually("points go on", || tool(node, "backup now").is_ok());
    assert!(restore(node, "verify").unwrap().contains("verified: 10 records"));
}

#[test]
fn a_point_that_is_lost_between_others_costs_no_other() {
    let (cluster, bucket, first) = saved("", &[], 100);
    let node = cluster.node(1);
    let lost = point(node);
    point(node);
    fs::remove_file(bucket.path().join(format!("vltava/backup/points/{lost:020}"))).unwrap();

    let doctor = tool(node, "doctor").unwrap_or_else(|output| output);
    for output in [tool(node, "backup status").unwrap(), doctor] {
        assert!(output.contains(&format!("before their time: {lost}. ")), "{output}");
        assert!(!output.contains("backup expire"), "{output}");
    }
    restore(node, &format!("verify --point {first}")).unwrap();
}

#[test]
fn exact_points_go_on_during_a_rolling_key_rotation() {
    let key = |c: &str| format!("vltava.remote.storage.encryption.key={}\n", c.repeat(32));
    let other = |c: &str| format!("vltava.remote.storage.decryption.keys={}\n", c.repeat(32));
    let (mut cluster, bucket) = start(3, &format!("{POINTS}{}", key("a")));
    plain(cluster.node(1), &[1, 2, 3], &[]);
    await_first_point(cluster.node(1));
    write(cluster.node(1), 0..100);
    let old = point(cluster.node(1));

    for keys in [key("a") + &other("b"), key("b") + &other("a")] {
        let settings = cluster.settings(&(bucket.settings() + POINTS + &keys));
        for id in 1..=3 {
            let node = cluster.node_mut(id);
            node.stop();
            node.configure(&settings);
            node.restart();
            cluster.await_brokers();
            eventually("an exact point", || tool(cluster.node(id), "backup now").is_ok());
        }
    }
    let verify_old = format!("verify --point {old}");
    assert!(restore(cluster.node(1), &verify_old).unwrap().contains("verified: 100 records"));

    let settings = cluster.settings(&(bucket.settings() + POINTS + &key("b")));
    let node = cluster.node_mut(1);
    node.configure(&settings);
    assert!(restore(node, "verify").unwrap().contains("verified: 100 records"));
    assert_fails(restore(node, &verify_old), "decryption.keys");
}
