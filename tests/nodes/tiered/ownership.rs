//! Does only one live cluster write to a bucket?

use super::{restore::filled, *};

const READ_ONLY: &str = "vltava.remote.storage.read.only=true\n";

#[test]
fn a_clone_beside_its_original_changes_nothing_even_once_that_is_down() {
    let (mut cluster, bucket) = filled("");
    let (node, before) = (cluster.node_mut(1), bucket.objects(".log"));
    let snapshot = node.dir.join("snapshot");
    node.freeze();
    copy(&node.data, &snapshot);
    node.thaw();
    let clone = clone_of(&snapshot, &bucket.settings());
    await_offset(clone.node(1), LATEST, 400);
    tool(clone.node(1), "topics --delete --topic t").unwrap();
    tool(clone.node(1), "undelete t --purge").unwrap();
    await_doctor(clone.node(1), "this cluster is a copy");
    assert_fails(tool(clone.node(1), "bucket claim"), "another cluster is using");
    // Its own restart takes as long as the clone would wait.
    node.kill_and_restart();
    write(node, 400..500);
    await_offset(node, LOCAL, 450);
    assert!(before.iter().all(|path| path.exists()));
    assert_reads(&cluster, 0..500);
}

/// Waits until the broker has recorded its log directory, and returns that object's prefix.
fn await_disk(bucket: &Bucket) -> PathBuf {
    let disks = bucket.path().join("vltava/disks");
    let is_whole = |entry: fs::DirEntry| !entry.file_name().to_string_lossy().contains('#');
    eventually("the disk is recorded", || {
        disks.read_dir().into_iter().flatten().flatten().any(is_whole)
    });
    disks
}

#[test]
fn a_clone_of_a_stopped_cluster_deletes_nothing_until_it_claims_the_bucket() {
    let (mut cluster, bucket) = filled("");
    await_disk(&bucket);
    cluster.node_mut(1).stop();
    let before = bucket.objects(".log");

    let clone = clone_of(&cluster.node(1).data, &bucket.settings());
    await_offset(clone.node(1), LATEST, 400);
    delete_records(clone.node(1), SEGMENT);
    await_doctor(clone.node(1), "this cluster is a copy");
    assert_eq!(bucket.objects(".log"), before);

    tool(clone.node(1), "bucket claim").unwrap();
    eventually("the first segment is gone", || !before[0].exists());
}

#[test]
fn a_claim_right_after_a_move_to_new_disks_takes_the_bucket() {
    let (mut cluster, bucket) = filled("");
    await_disk(&bucket);
    cluster.node_mut(1).stop();
    let before = bucket.objects(".log");

    let moved = clone_of(&cluster.node(1).data, &bucket.settings());
    let output = tool(moved.node(1), "bucket claim").unwrap();
    assert!(output.contains("now owns"), "{output}");

    await_offset(moved.node(1), LATEST, 400);
    delete_records(moved.node(1), SEGMENT);
    eventually("the first segment is gone", || !before[0].exists());
}

/// Restarts the node as if its disk had last been on another host.
fn move_to_another_host(node: &mut Node, bucket: &Bucket) {
    await_disk(bucket);
    node.stop();
    for site in bucket.path().join("vltava/sites").read_dir().unwrap().flatten() {
        fs::write(site.path(), "production 127.0.0.1 2064\n").unwrap();
    }
    node.restart();
}

#[test]
fn a_snapshot_on_another_host_uploads_but_deletes_nothing_until_it_claims_the_bucket() {
    let (mut cluster, bucket) = filled("");
    move_to_another_host(cluster.node_mut(1), &bucket);
    let advice = "If it has only moved, run `vltava bucket claim`";
    cluster.node(1).await_log(advice);
    let mut before = bucket.objects("");
    let backups = bucket.path().join("vltava/metadata").read_dir().into_iter().flatten();
    before.extend(backups.flatten().map(|entry| entry.path()));
    before.retain(|path| !path.to_string_lossy().contains('#'));
    let first = bucket.objects(".log").remove(0);

    await_offset(cluster.node(1), LATEST, 400);
    delete_records(cluster.node(1), SEGMENT);
    // The mark outlasts a restart on the new host.
    cluster.node_mut(1).kill_and_restart();
    let node = cluster.node(1);
    write(node, 400..500);
    await_offset(node, LOCAL, 450);
    assert_reads(&cluster, SEGMENT..500);
    await_doctor(node, advice);
    assert_fails(tool(node, "bucket clean --execute"), advice);
    // Five times the delay of a deletion.
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert_eq!(before.iter().find(|path| !path.exists()), None);

    assert!(tool(node, "bucket claim").unwrap().contains("now owns"));
    eventually("the first segment is gone", || !first.exists());
    eventually("nothing is wrong", || tool(node, "doctor").is_ok());
}

#[test]
fn a_claim_right_after_a_move_to_another_host_is_not_lost() {
    let (mut cluster, bucket) = filled("");
    move_to_another_host(cluster.node_mut(1), &bucket);
    let (node, first) = (cluster.node(1), bucket.objects(".log").remove(0));

    assert!(tool(node, "bucket claim").unwrap().contains("now owns"));
    await_offset(node, LATEST, 400);
    delete_records(node, SEGMENT);
    eventually("the first segment is gone", || !first.exists());
}

#[test]
fn an_original_notices_a_clone_that_ran_meanwhile_and_takes_its_bucket_back() {
    let grace = "vltava.remote.storage.delete.grace.ms=3600000\n";
    let (mut cluster, bucket) = filled("");
    let node = cluster.node_mut(1);
    // As with a snapshot on a host with the same name and device, nothing tells the clone from the original.
    fs::remove_dir_all(await_disk(&bucket)).unwrap();
    node.stop();
    let clone = clone_of(&node.data, &(bucket.settings() + grace));
    (0..30).for_each(|_| send(clone.node(1), 0, &Batch::of(10, 1000, now_ms())));
    await_offset(clone.node(1), LOCAL, 630);
    tool(clone.node(1), "topics --delete --topic t").unwrap();
    tool(clone.node(1), "undelete t --purge").unwrap();
    // Five times the delay of a purge without a grace period.
    std::thread::sleep(std::time::Duration::from_secs(1));
    drop(clone);
    node.restart();
    await_doctor(node, "a copy of this cluster has used");
    assert_reads(&cluster, 0..400);
    let node = cluster.node(1);
    tool(node, "bucket claim").unwrap();
    await_doctor(node, "has records up to offset 629 that this log lacks");
    tool(node, "bucket clean --execute --discard-records").unwrap();
    write(node, 400..500);
    await_offset(node, LOCAL, 450);
    assert_reads(&cluster, 0..500);
    tool(node, "doctor").unwrap();
}

#[test]
fn a_restore_takes_the_bucket_of_a_live_cluster_only_by_force_which_can_be_undone() {
    let (production, bucket) = filled("");
    let staging = Cluster::of(1, &bucket.settings());
    let (old, new) = (production.node(1), staging.node(1));
    assert_fails(run(new, ""), "is running");
    assert_fails(tool(new, "bucket claim"), "has the backup of another cluster");
    run(new, " --force").unwrap();
    write(new, 360..600);
    await_offset(new, LOCAL, 540);
    eventually("production's list is gone", || bucket.objects(".root").len() == 1);
    await_doctor(old, "was restored from");
    assert_reads(&production, 0..400);
    assert_fails(tool(old, "bucket claim"), "pass --force");
    tool(old, "bucket claim --force").unwrap();
    await_doctor(new, "take the bucket back");
    await_doctor(old, "that this log lacks");
    assert_fails(tool(old, "bucket clean --execute"), "--discard-records");
    tool(old, "bucket clean --execute --discard-records").unwrap();
    write(old, 400..500);
    await_offset(old, LOCAL, 450);
    assert_reads(&production, 0..500);
}

#[test]
fn a_recovery_does_not_take_the_list_of_a_cluster_that_had_the_bucket_meanwhile() {
    let (mut production, bucket) = filled("");
    let own = bucket.objects(".root").remove(0);
    let content = fs::read(&own).unwrap();

    let staging = Cluster::of(1, &bucket.settings());
    run(staging.node(1), " --force").unwrap();
    write(staging.node(1), 360..600);
    await_offset(staging.node(1), LOCAL, 540);
    drop(staging);
    let foreign = bucket.objects(".root").pop().unwrap();
    let stale = fs::read(&foreign).unwrap();
    // Restore points would keep both roots.
    fs::write(&own, content).unwrap();

    let node = production.node_mut(1);
    eventually("it takes the bucket back", || tool(node, "bucket claim --force").is_ok());
    await_doctor(node, "that this log lacks");
    tool(node, "bucket clean --execute --discard-records").unwrap();
    node.stop();
    fs::write(&foreign, stale).unwrap();
    node.restart();
    write(node, 400..500);
    await_offset(node, LOCAL, 450);
    assert!(bucket.objects(".root").pop().unwrap() > foreign);

    node.stop();
    recover_stopped(node);
    node.restart();
    assert_reads(&production, 0..500);
}

#[test]
fn a_read_only_cluster_serves_beside_production_and_follows_its_retention() {
    let (production, bucket) = filled("");
    let staging = Cluster::of(1, &(bucket.settings() + READ_ONLY));
    let (old, new) = (production.node(1), staging.node(1));
    assert!(run(new, "").unwrap().contains("only reads the bucket"));
    write(old, 400..500);
    await_offset(old, LOCAL, 450);
    delete_records(old, SEGMENT);
    eventually("the first segment is gone", || bucket.objects(".log").len() == 4);
    eventually("the restored list is gone", || bucket.objects(".root").len() == 1);
    let before = bucket.objects("");
    write(new, 360..600);
    await_offset(new, EARLIEST, SEGMENT);
    assert_reads(&staging, SEGMENT..600);
    tool(new, "doctor").unwrap();
    tool(new, "topics --delete --topic t").unwrap();
    tool(new, "undelete t --purge").unwrap();
    assert_fails(tool(new, "bucket clean --execute"), "read.only=true");
    assert_eq!(bucket.objects(""), before);
    assert_reads(&production, SEGMENT..500);
}

#[test]
fn a_lost_owner_object_returns_by_itself_or_by_a_claim() {
    let (mut cluster, bucket) = filled("");
    let node = cluster.node_mut(1);
    let owners = bucket.path().join("vltava/owner");
    fs::remove_dir_all(&owners).unwrap();
    write(node, 400..500);
    await_offset(node, LOCAL, 450);
    eventually("the owner object is back", || owners.exists());
    node.stop();
    fs::remove_dir_all(bucket.path().join("vltava")).unwrap();
    node.restart();
    await_doctor(node, "if the object was deleted, run `vltava bucket claim`");
    tool(node, "bucket claim").unwrap();
    write(node, 500..600);
    await_saved(node, "t-0", 540);
    assert_reads(&cluster, 0..600);
}

/// Removes the owner object, and makes the store reject its replacement. Returns what does that.
fn lose_owner_and_reject_it(node: &Node, bucket: &Bucket) -> PathBuf {
    let owners = bucket.path().join("vltava/owner");
    let obstacle = owners.join("0000000001");
    eventually("the metadata is backed up", || bucket.path().join("vltava/metadata").exists());

    node.freeze();
    fs::remove_dir_all(&owners).unwrap();
    fs::create_dir_all(&obstacle).unwrap();
    node.thaw();
    node.await_log("was lost, and is written again");
    node.await_log("failed to renew the ownership");
    obstacle
}

#[test]
fn an_owner_object_that_is_lost_while_the_store_rejects_it_returns_by_itself() {
    let (cluster, bucket) = start(1, "");
    let node = cluster.node(1);
    create(node, &[]);

    fs::remove_dir(lose_owner_and_reject_it(node, &bucket)).unwrap();
    write(node, 0..200);
    await_offset(node, LOCAL, 180);
    assert_reads(&cluster, 0..200);
}

#[test]
fn a_claim_knows_the_clusters_own_backup_without_owner_object_and_heartbeat() {
    let (cluster, bucket) = start(1, "");
    let node = cluster.node(1);
    create(node, &[]);

    let obstacle = lose_owner_and_reject_it(node, &bucket);
    node.freeze();
    fs::remove_file(bucket.path().join("vltava/heartbeat")).unwrap();
    node.thaw();
    await_doctor(node, "run `vltava bucket claim`");
    fs::remove_dir(obstacle).unwrap();

    tool(node, "bucket claim").unwrap();
    write(node, 0..200);
    await_offset(node, LOCAL, 180);
}

#[test]
fn a_first_token_without_its_object_keeps_its_lineage_and_gets_its_backup() {
    let (mut cluster, bucket) = start(1, "");
    let (node, own) = (cluster.node_mut(1), bucket.path().join("vltava"));
    create(node, &[]);
    let lineage = || {
        eventually("the metadata is backed up", || own.join("metadata").exists());
        // Uploads may begin between the owner object and the first heartbeat.
        eventually("there is a heartbeat", || own.join("heartbeat").exists());
        // The restarted broker publishes the first token and then replaces it, with its object.
        let heartbeat = fs::read_to_string(own.join("heartbeat")).unwrap();
        heartbeat.split('.').next().unwrap().to_owned()
    };
    let first = lineage();
    node.stop();
    fs::remove_dir_all(&own).unwrap();
    node.restart();
    assert_eq!(lineage(), first);
    // A broker that keeps running must not take its earlier uploads for granted.
    node.freeze();
    fs::remove_dir_all(&own).unwrap();
    node.thaw();
    eventually("the metadata is backed up again", || own.join("metadata").exists());
}

#[test]
fn doctor_finds_brokers_with_another_store_or_key() {
    let (mut cluster, bucket) = start(1, "");
    let key = "vltava.remote.storage.encryption.key=0123456789abcdef0123456789abcdef\n";
    cluster.add(2, Roles::Broker, &(bucket.settings() + key));
    cluster.await_brokers();
    assert_fails(
        tool(cluster.node(1), "doctor"),
        "give all the same vltava.remote.storage.encryption",
    );
    let other = Bucket::new();
    cluster.add(3, Roles::Broker, &other.settings());
    cluster.await_brokers();
    assert_fails(
        tool(cluster.node(1), "doctor"),
        "does not see what another broker has just written",
    );
}

#[test]
fn the_grace_period_of_a_deleted_topic_changes_at_runtime() {
    let (cluster, bucket) = filled("");
    let (node, before) = (cluster.node(1), bucket.objects(".log"));
    let grace = |ms| {
        let keys = [("vltava.remote.storage.delete.grace.ms", Some(ms))];
        assert_eq!(node.alter((requests::BROKER, ""), &keys).error_message, None);
    };
    grace("3600000");
    tool(node, "topics --delete --topic t").unwrap();
    tool(node, "undelete t --purge").unwrap();
    // Five times the delay of a purge without a grace period.
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert!(!before.is_empty() && before.iter().all(|path| path.exists()));
    grace("0");
    eventually("the objects are deleted", || bucket.objects(".log").is_empty());
}
