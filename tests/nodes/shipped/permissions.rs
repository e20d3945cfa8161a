//! Other users of the host can read nothing of a node, and its group keeps its permissions.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path, process::Command};

use crate::{
    harness::{CLUSTER_ID, Cluster, Roles, binary, eventually},
    healing,
    tiered::Bucket,
};

/// The binary, under the umask of a user who shares files with a group.
fn vltava(args: &[&str]) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", "umask 002; exec \"$0\" \"$@\""]).arg(binary()).args(args);
    command
}

/// What `find` prints of all below `dir`. A file may go while it looks.
fn find(dir: &Path, test: &[&str]) -> String {
    let ran = Command::new("find").arg(dir).args(["-mindepth", "1"]).args(test).output().unwrap();
    String::from_utf8(ran.stdout).unwrap()
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[test]
fn a_node_creates_nothing_that_others_can_read() {
    let (mut cluster, bucket) = (Cluster::unformatted(&[Roles::Both]), Bucket::new());
    let more = format!("{}vltava.remote.storage.backup.age.ms=3600000\n", bucket.settings());
    let settings = cluster.settings(&more);
    let node = cluster.node_mut(1);
    node.configure(&settings);
    let config = node.config();
    let formatted = vltava(&["storage", "format", "-t", CLUSTER_ID, "-c", &config]).output();
    assert!(formatted.unwrap().status.success());
    node.start_by(&mut vltava(&["server", "start", &config]));
    node.await_listening();
    cluster.await_brokers();

    cluster.create("t", 1);
    healing::write(&cluster, "t", 1, 0..10);
    let node = cluster.node_mut(1);
    eventually("a restore point", || healing::tool(node, "backup now").is_ok());
    node.stop();

    assert_ne!(find(&bucket.path(), &["-type", "f"]), "");
    for dir in [&node.dir, &bucket.path()] {
        assert_eq!(find(dir, &["-perm", "/o=rwx", "!", "-name", "server.properties"]), "");
    }
    assert_eq!(mode(&node.data.join("t-0")), 0o770);
    assert_eq!(mode(&node.data.join("t-0/00000000000000000000.log")), 0o660);
    assert_eq!(mode(&node.dir.join("node.log")), 0o660);
}

#[test]
fn a_start_closes_what_an_earlier_release_left_open() {
    let mut cluster = Cluster::of(1, "");
    cluster.create("t", 1);
    healing::write(&cluster, "t", 1, 0..1);
    let node = cluster.node_mut(1);
    node.stop();
    let opened = Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(&node.data).status();
    assert!(opened.unwrap().success());

    node.restart();

    assert_eq!(find(&node.data, &["-maxdepth", "1", "-perm", "/o=rwx"]), "");
    assert_eq!(mode(&node.data.join("t-0")), 0o750);
    assert_eq!(mode(&node.data), 0o755, "it may be shared");
}
