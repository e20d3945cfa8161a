//! Is the old backup of 0.4.0 restored, and does it stay until restore points have replaced it?
//! The samples of formats 7 and 9 have one, with the topics `plain` and `kept`, and a backup age.

use super::*;
use crate::formats;

const KEYS: &str = "vltava.remote.storage.encryption.key=0123456789abcdef0123456789abcdef\n\
                    log.retention.ms=-1\n";
const MOVING: &str = "until the first restore point is complete";

/// The bucket of that sample, and the settings of a node that uses it.
fn sample(format: u32) -> (Bucket, String) {
    let bucket = Bucket::new();
    formats::extract(format, bucket.0.path());
    let settings = bucket.settings() + formats::SETTINGS + KEYS;
    (bucket, settings)
}

fn segments_of(bucket: &Bucket, topic: &str) -> Vec<PathBuf> {
    let prefix = format!("{}/{topic}-", bucket.path().display());
    let mut all = bucket.objects(".log");
    all.retain(|path| path.to_str().unwrap().starts_with(&prefix));
    all
}

fn verify(node: &Node, more: &str) -> Result<String, String> {
    vltava(&format!("restore verify -c {}{more}", node.config()))
}

#[track_caller]
fn await_replaced(node: &Node) {
    eventually("points have replaced the old backup", || {
        tool(node, "backup status")
            .is_ok_and(|output| output.contains("stays until `vltava bucket"))
    });
}

#[test]
fn an_old_backup_is_restored_and_the_new_cluster_writes_points() {
    for format in [7, 9] {
        let (_bucket, settings) = sample(format);
        let new = Cluster::of(1, &settings);
        let node = new.node(1);

        run(node, "").unwrap();

        formats::check(node);
        assert!(
            !tool(node, "configs --describe --topic plain").unwrap().contains("remote.storage")
        );
        await_replaced(node);
    }
}

#[test]
fn a_corrupt_segment_of_an_old_backup_stops_the_restore_until_it_is_given_up() {
    let (bucket, settings) = sample(9);
    let segment = segments_of(&bucket, "plain").remove(0);
    fs::write(&segment, vec![0; fs::read(&segment).unwrap().len()]).unwrap();
    let new = Cluster::of(1, &settings);

    assert_fails(run(new.node(1), ""), &format!("{} is corrupt", segment.display()));

    let output = run(new.node(1), " --ignore-problems").unwrap();
    assert!(output.contains("Warning: ignoring a problem (missing-records)"), "{output}");
    assert!(output.contains("records may be missing"), "{output}");
    assert!(!read(new.client(), "kept", 1, 1).is_empty());
}

#[test]
fn a_cluster_moves_to_points_by_itself_and_keeps_its_old_backup_until_one_is_complete() {
    let (bucket, settings) = sample(7);
    let old = [segments_of(&bucket, "plain"), segments_of(&bucket, "kept")].concat();
    // No point can have records while a file has the name of their directory.
    let obstacle = bucket.path().join("vltava/backup/data");
    fs::create_dir(obstacle.parent().unwrap()).unwrap();
    fs::write(&obstacle, "").unwrap();
    let ignored = "vltava.remote.storage.backup.start.with.points=false\n";
    let mut cluster = Cluster::unformatted(&[Roles::Both]);
    cluster.nodes[0].configure(&cluster.settings(&(settings + ignored)));
    let node = cluster.node_mut(1);
    formats::extract(7, &node.dir);
    node.restart();

    await_doctor(node, MOVING);
    assert_fails(tool(node, "backup status"), MOVING);
    let tiering = [("remote.storage.enable", Some("true")), ("local.retention.ms", Some("1"))];
    assert_eq!(node.alter((requests::TOPIC, "plain"), &tiering).error_message, None);
    eventually("it is not cleaned", || {
        let (Ok(output) | Err(output)) = tool(node, "bucket clean --execute");
        output.contains("stays until a restore point is complete")
    });
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert!(old.iter().all(|path| path.exists()));
    assert!(verify(node, " --no-points").unwrap().contains("verified: 553 records"));

    fs::remove_file(obstacle).unwrap();
    await_replaced(node);
    eventually("the topic is tiered", || {
        tool(node, "get-offsets --topic plain --time earliest-local").unwrap() == "plain:0:533\n"
    });
    formats::check(node);

    tool(node, "bucket clean --execute").unwrap();
    eventually("the old backup is gone", || segments_of(&bucket, "kept").is_empty());
    assert_fails(verify(node, " --no-points"), "has no backup");
    assert!(verify(node, "").unwrap().contains("verified: 553 records"));
}
