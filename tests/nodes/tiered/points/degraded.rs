//! Do the backup's commands claim, and expire, only what a degraded cluster bears out?

use std::{
    io::{BufRead as _, BufReader, Lines},
    process::{Child, ChildStderr, Command, Stdio},
};

use super::*;

const TWO: [Roles; 2] = [Roles::Both, Roles::Broker];

/// The topic `t` has two partitions, each with a piece of ten records.
fn two_partitions(node: &Node) -> u64 {
    node.make(&requests::place("t", &[&[1], &[1]]));
    await_first_point(node);
    write_at(node, 0, 0..10, now_ms());
    point(node);
    write_at(node, 1, 0..10, now_ms());
    point(node)
}

#[test]
fn no_history_expires_while_a_restored_partition_is_in_no_later_point() {
    let short = "vltava.remote.storage.backup.retention.ms=0\n";
    let (old, bucket) =
        start(1, &format!("{POINTS}vltava.remote.storage.backup.retention.ms=3000\n"));
    let first = two_partitions(old.node(1));
    drop(old);

    // Without the age it writes no point before the broker is gone.
    let mut new = Cluster::with(&TWO, &(bucket.settings() + short));
    run(new.node(1), " --force").unwrap();
    new.node_mut(2).stop();
    let node = new.node(1);
    node.alter((requests::BROKER, ""), &[("vltava.remote.storage.backup.age.ms", Some("400"))]);

    // Each point counts as at most 200 ms.
    let later = first + 20;
    let newest = || metric(node, "vltava_restore_point_number");
    eventually("points are written", || tool(node, "backup status").is_err());
    eventually("the retention has passed", || newest() >= later as f64);
    let expire = format!("backup expire --before {later} --execute");
    assert_fails(tool(node, &expire), "lacks partitions");
    let output = restore(node, &format!("verify --point {first}")).unwrap();
    assert!(output.contains("verified: 20 records"), "{output}");

    new.node_mut(2).restart();
    eventually("it expires", || restore(new.node(1), &format!("plan --point {first}")).is_err());
}

#[test]
fn a_restore_does_not_silently_prefer_an_older_backup_to_incomplete_points() {
    let bucket = Bucket::new();
    let mut cluster = Cluster::with(&TWO, &bucket.settings());
    let node = cluster.node(1);
    node.make(&tiered(requests::place("t", &[&[1]]), &[]));
    node.make(&requests::place("offline", &[&[2]]));
    write(node, 0..100);
    await_saved(node, "t-0", 90);

    cluster.node_mut(2).stop();
    let node = cluster.node(1);
    node.alter((requests::BROKER, ""), &[("vltava.remote.storage.backup.age.ms", Some("400"))]);

    eventually("the operator must choose", || {
        plan(node).is_err_and(|output| output.contains("no point is complete"))
    });
    assert!(restore(node, "plan --no-points").unwrap().contains("t-0"));
}

#[test]
fn a_point_without_acknowledged_records_below_min_isr_is_not_exact() {
    let bucket = Bucket::new();
    let mut cluster = Cluster::with(&TWO, &(bucket.settings() + POINTS));
    plain(cluster.node(1), &[1, 2], &[("min.insync.replicas", "2")]);
    await_first_point(cluster.node(1));
    write(cluster.node(1), 0..10);
    cluster.node_mut(2).stop();
    point(cluster.node(1));

    let mut request = requests::produce("t", &Batch::of(20, 10, -1), None);
    request.acks = 1;
    let response = cluster.node(1).call(&request, 9);
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::None);
    assert_fails(tool(cluster.node(1), "backup now"), "t-0 is below min.insync.replicas");

    cluster.node_mut(2).restart();
    await_offset(cluster.node(1), LATEST, 30);
    point(cluster.node(1));
}

#[test]
fn the_last_exact_point_outlasts_an_offline_partition() {
    let bucket = Bucket::new();
    let short = "vltava.remote.storage.backup.retention.ms=0\n";
    let mut cluster = Cluster::with(&TWO, &(bucket.settings() + POINTS + short));
    plain(cluster.node(1), &[2], &[]);
    write(cluster.node(2), 0..10);
    eventually("a point is exact", || tool(cluster.node(1), "backup now").is_ok());
    cluster.node_mut(2).stop();

    let node = cluster.node(1);
    let inexact = number_in(&tool(node, "backup now").unwrap_err());
    let has_exact = || restore(node, "list").unwrap().contains("  exact");
    assert!(has_exact());
    eventually("the status names the stopped broker", || {
        let output = tool(node, "backup status --json").unwrap_or_else(|output| output);
        output.contains("broker 2 is down")
    });

    let expire = format!("backup expire --before {inexact} --execute");
    assert_fails(tool(node, &expire), "--discard-last-exact");
    tool(node, &format!("{expire} --discard-last-exact")).unwrap();
    assert!(!has_exact());
}

#[test]
fn a_status_is_incomplete_if_a_broker_does_not_respond() {
    let bucket = Bucket::new();
    // The frozen broker must stay in the list of brokers.
    let unfenced = "broker.session.timeout.ms=600000\n";
    let cluster = Cluster::with(&TWO, &(bucket.settings() + POINTS + unfenced));
    cluster.node(2).freeze();
    assert_fails(tool(cluster.node(1), "backup status"), "incomplete: the request to broker 2");
}

#[test]
fn a_loss_of_all_points_can_be_acknowledged_although_the_next_is_incomplete() {
    let bucket = Bucket::new();
    let mut cluster = Cluster::with(&TWO, &(bucket.settings() + POINTS));
    plain(cluster.node(1), &[2], &[]);
    write(cluster.node(2), 0..10);
    eventually("a point is exact", || tool(cluster.node(1), "backup now").is_ok());
    cluster.node_mut(2).stop();
    bucket.of_points("points").iter().for_each(|path| fs::remove_file(path).unwrap());
    assert_fails(tool(cluster.node(1), "backup now"), "wrote an inexact restore point");

    cluster.node_mut(2).restart();
    let node = cluster.node(1);
    eventually("a point is exact", || tool(node, "backup now").is_ok());
    let oldest = bucket.of_points("points").remove(0);
    let oldest: u64 = oldest.file_name().unwrap().to_str().unwrap().parse().unwrap();
    let advice = format!("backup expire --before {oldest} --execute");
    assert_fails(tool(node, "backup status"), &advice);

    tool(node, &advice).unwrap();
    eventually("all is well", || tool(node, "backup status").is_ok());
}

/// A `restore run` in the background.
pub(super) struct Watcher {
    child: Child,
    progress: Lines<BufReader<ChildStderr>>,
}

impl Watcher {
    pub(super) fn start(node: &Node, more: &str) -> Self {
        let line = format!("restore run -c {}{more} --bootstrap-server", node.config());
        let mut command = Command::new(env!("CARGO_BIN_EXE_vltava"));
        command.args(line.split(' ')).arg(node.address());
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();

        let progress = BufReader::new(child.stderr.take().unwrap()).lines();
        Self { child, progress }
    }

    /// Returns once it has attached to the unfinished restore.
    fn attach(node: &Node, more: &str) -> Self {
        let mut watcher = Self::start(node, more);
        watcher.await_line("Waiting for the restore");
        watcher
    }

    fn await_line(&mut self, part: &str) {
        assert!(self.progress.any(|line| line.unwrap().contains(part)), "{part}");
    }

    /// The next "MiB copied" that it prints, other than 0.
    pub(super) fn await_copied_mib(&mut self) -> u64 {
        let figure = |line: String| -> Option<u64> {
            line.strip_prefix("Restoring: ")?.split_once(" MiB copied")?.0.parse().ok()
        };
        let mut figures = self.progress.by_ref().map(Result::unwrap).filter_map(figure);
        figures.find(|mib| *mib > 0).expect("a line of progress")
    }

    pub(super) fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    pub(super) fn end(self) -> Result<String, String> {
        let progress: String = self.progress.map(Result::unwrap).collect();
        let output = self.child.wait_with_output().unwrap();
        let text = progress + &String::from_utf8(output.stdout).unwrap();
        if output.status.success() { Ok(text) } else { Err(text) }
    }
}

#[test]
fn a_run_that_only_watches_tells_that_problems_were_ignored() {
    let bucket = Bucket::new();
    let mut cluster = Cluster::with(&TWO, &(bucket.settings() + POINTS));
    plain(cluster.node(1), &[1, 2], &[("min.insync.replicas", "2")]);
    await_first_point(cluster.node(1));
    for first in [0, 10, 20] {
        write(cluster.node(1), first..first + 10);
        point(cluster.node(1));
    }
    spoil(&bucket);
    assert_fails(run(cluster.node(1), " --topic t --as x"), "is corrupt");

    // Below the minimum ISR the restore cannot end.
    cluster.node_mut(2).stop();
    let ignoring = Watcher::attach(cluster.node(1), " --topic t --as x --ignore-problems");
    cluster.node(1).await_log("Restoring without the records of");
    let watching = Watcher::attach(cluster.node(1), " --topic t --as x");
    cluster.node_mut(2).restart();

    for output in [ignoring.end().unwrap(), watching.end().unwrap()] {
        assert!(output.contains("records may be missing"), "{output}");
    }
}

#[test]
fn a_restore_fails_if_a_partition_is_lost_after_its_load() {
    let (old, bucket) = start(1, POINTS);
    two_partitions(old.node(1));
    drop(old);
    let (path, content) = spoil(&bucket);
    let roles = [Roles::Controller, Roles::Broker, Roles::Broker, Roles::Broker];
    let mut new = Cluster::with(&roles, &(bucket.settings() + READ_ONLY));
    assert_fails(run(new.node(2), " --topic t --as t"), "t-1");

    let topics = new.node(2).metadata().unwrap().topics;
    let [lost, late] = [0, 1].map(|at| topics[0].partitions[at].replica_nodes[0]);
    let spare = (2..=4).find(|id| ![lost, late].contains(id)).unwrap();
    new.node_mut(late).stop();
    fs::write(path, content).unwrap();
    let mut watcher = Watcher::attach(new.node(spare), " --topic t --as t");
    watcher.await_line("1 partitions left (t-1 has 0 of 1 replicas in sync");

    new.node_mut(lost).stop();
    new.node_mut(late).restart();
    assert_fails(watcher.end(), "The restore has ended: see `vltava doctor`");
}

#[test]
fn a_restore_of_an_emptied_partition_ends_only_when_its_followers_have_its_start() {
    let bucket = Bucket::new();
    let roles = [Roles::Controller, Roles::Broker, Roles::Broker];
    let mut cluster = Cluster::with(&roles, &(bucket.settings() + POINTS));
    plain(cluster.node(2), &[2, 3], &[]);
    await_first_point(cluster.node(2));
    write(cluster.node(2), 0..200);
    assert_eq!(alter(cluster.node(2), &[("retention.ms", "1")]), None);
    await_offset(cluster.node(2), EARLIEST, 200);
    point(cluster.node(2));
    tool(cluster.node(2), "topics --delete --topic t").unwrap();
    // The restore may check with either broker that the name is free.
    eventually("the topic is gone", || cluster.brokers().all(|n| n.partition("t", 0).is_none()));

    run(cluster.node(2), " --topic t --as t").unwrap();
    let topics = cluster.node(2).metadata().unwrap().topics;
    let leader = topics[0].partitions[0].leader_id;
    cluster.node_mut(leader).kill();
    await_offset(cluster.node(5 - leader), LATEST, 200);
}

/// Brokers that register in one batch have the same epoch.
#[test]
fn a_stop_closes_no_partition_of_a_broker_that_registered_with_it() {
    let (mut cluster, bucket) = start(1, POINTS);
    cluster.node(1).create("first", 1);
    await_first_point(cluster.node(1));
    let ids = 2..=6;
    cluster.node(1).freeze();
    for id in ids.clone() {
        cluster.add(id, Roles::Broker, &(bucket.settings() + POINTS));
    }
    ids.clone().for_each(|id| cluster.node(id).await_log("Starting Vltava"));
    cluster.node(1).thaw();
    cluster.await_brokers();

    // No test can force a common batch, so any pair will do without one.
    let epoch = |id: i32| {
        let line = cluster.node(id).log_lines("Successfully registered").remove(0);
        line.split_once("epoch=").unwrap().1.to_owned()
    };
    let mut pairs = ids.flat_map(|a| (2..a).map(move |b| (a, b)));
    let (stays, stops) = pairs.find(|(a, b)| epoch(*a) == epoch(*b)).unwrap_or((2, 3));
    plain(cluster.node(stays), &[stays], &[]);
    write(cluster.node(stays), 0..10);

    cluster.node_mut(stops).stop();
    write(cluster.node(stays), 10..20);
}

#[test]
fn retention_does_not_wait_for_the_point_that_a_stop_has_skipped() {
    let bucket = Bucket::new();
    let roles = [Roles::Controller, Roles::Broker, Roles::Broker, Roles::Broker];
    let mut cluster = Cluster::with(&roles, &(bucket.settings() + POINTS));
    plain(cluster.node(2), &[2], &[("retention.ms", "1")]);
    cluster.node(2).make(&requests::place("offline", &[&[3]]));
    await_first_point(cluster.node(2));
    let number = point(cluster.node(2));

    // The stop's point would be inexact, and have nothing new.
    cluster.node_mut(3).kill();
    eventually("it is offline", || {
        cluster.node(2).partition("offline", 0).is_some_and(|p| p.leader_id < 0)
    });
    cluster.node_mut(4).stop();
    assert!(bucket.of_points("points").pop().unwrap().ends_with(format!("{number:020}")));

    write(cluster.node(2), 0..200);
    await_offset(cluster.node(2), EARLIEST, 200);
}
