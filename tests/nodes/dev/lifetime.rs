//! However `vltava dev` or its parent ends, no node and no temporary directory stays.

use std::{fs, os::unix::process::CommandExt as _, process::Command};

use serde_json::json;

use super::{
    kill, ports_in_a_row,
    program::{BINARY, Controlled, command, consume, failure, is_empty, produce, state_of},
};
use crate::harness::eventually;

fn is_gone(dev: &Controlled) -> bool {
    dev.pids().into_iter().all(|pid| state_of(pid).is_none()) && !dev.directory().exists()
}

#[test]
fn the_end_of_input_and_sigterm_clean_up_before_the_exit() {
    let parent = tempfile::tempdir().unwrap();
    for (name, is_used) in [("a b'c", true), ("a,b", false)] {
        let temporary = parent.path().join(name);
        fs::create_dir(&temporary).unwrap();
        let mut dev = Controlled::of(command("").env("TMPDIR", &temporary));
        assert_eq!(dev.directory().starts_with(&temporary), is_used, "{}", dev.notes());

        dev.on_node("pause", 1);
        match is_used {
            true => drop(dev.process.stdin.take()),
            false => kill("-TERM", &dev.process.id().to_string()),
        }
        assert!(dev.ended().success());
        assert!(is_gone(&dev) && is_empty(&temporary));
    }
}

#[test]
fn sigkill_of_its_process_group_leaves_nothing() {
    let mut dev = Controlled::of(command("--nodes 2").process_group(0));
    dev.on_node("pause", 2);

    kill("-KILL", &format!("-{}", dev.process.id()));
    eventually("the nodes and the directory are gone", || is_gone(&dev));
}

#[test]
fn it_ends_with_its_parent_although_its_input_stays_open() {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#""$0" dev --control; exit"#, BINARY]);
    let mut dev = Controlled::of(&mut shell);

    dev.process.kill().unwrap();
    eventually("the nodes and the directory are gone", || is_gone(&dev));
}

#[test]
fn a_given_directory_keeps_its_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let in_dir = |words: &str| {
        let mut command = command(words);
        command.arg("--dir").arg(dir.path());
        command
    };

    let port = ports_in_a_row(15_000);
    let mut first = Controlled::of(&mut in_dir(&format!("--port {port}")));
    assert_eq!(first.text("bootstrapServers"), format!("127.0.0.1:{port}"));
    first.ok(json!({"request": "createTopic", "name": "t"}));
    produce(first.client(), "t", "kept").unwrap();
    assert!(failure(&mut in_dir("")).contains("is already running"));
    let pid = first.pids()[0];
    first.process.kill().unwrap();
    drop(first);
    // Its threads may outlast the first one, and they hold the lock.
    eventually("the node is gone", || {
        fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count) <= 1
            && state_of(pid).is_none()
    });

    assert!(failure(&mut in_dir("--secure")).contains("created without --secure"));
    let mut second = Controlled::of(&mut in_dir(""));
    assert_eq!(consume(second.client(), "t", 1), ["kept"]);

    second.on_node("pause", 1);
    second.ok(json!({"request": "shutdown"}));
    assert!(second.ended().success());
    let log = fs::read_to_string(dir.path().join("node-1/server.log")).unwrap();
    assert!(log.lines().last().unwrap().contains("stopped"), "{log}");
}

#[test]
fn a_directory_serves_one_run_at_a_time_even_while_no_node_runs() {
    let dir = tempfile::tempdir().unwrap();
    let words = format!("--dir {}", dir.path().display());
    let mut first = Controlled::start(1, &words);
    first.on_node("stop", 1);

    let error = failure(&mut command(&words));
    assert!(error.contains("its cluster is already running"), "{error}");
    first.on_node("restart", 1);
}

#[test]
fn what_is_left_in_a_directory_is_not_taken_for_a_new_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let words = format!("--dir {}", dir.path().display());
    drop(Controlled::start(2, &format!("--secure {words}")));

    fs::remove_dir_all(dir.path().join("node-1")).unwrap();
    let error = failure(&mut command(&format!("--nodes 2 {words}")));
    assert!(error.contains("node-1/server.properties is missing, although"), "{error}");

    fs::remove_dir_all(dir.path().join("node-2")).unwrap();
    let error = failure(&mut command(&format!("--secure {words}")));
    assert!(error.contains("secrets exists"), "{error}");
}

#[test]
fn a_later_run_finds_its_topics_and_takes_another_config() {
    let dir = tempfile::tempdir().unwrap();
    let words = format!("--dir {} --topic t --config", dir.path().display());
    // A run fails if a stored value shadows its own.
    for value in [1, 1, 2] {
        let mut dev = Controlled::start(1, &format!("{words} min.insync.replicas={value}"));
        assert_eq!(dev.leader("t"), 1);
    }
}

#[test]
fn a_foreign_file_does_not_make_an_open_cluster_pass_for_secure() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("secrets")).unwrap();
    let foreign = "schema.registry.basic.auth.user.info=me:mine\n";
    fs::write(dir.path().join("secrets/admin.properties"), foreign).unwrap();
    let words = format!("--dir {}", dir.path().display());
    drop(Controlled::start(1, &words));

    let error = failure(&mut command(&format!("--secure {words}")));
    assert!(error.contains("created without --secure"), "{error}");
}

#[test]
fn a_dynamic_config_that_overrides_a_synonym_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let words = format!("--dir {}", dir.path().display());
    let alter = "configs --alter --entity-type brokers --entity-default --add-config";
    Controlled::start(1, &words).tool(&format!("{alter} log.retention.ms=1000"));

    let error = failure(&mut command(&format!("{words} --config log.retention.hours=1")));
    assert!(error.contains("the dynamic config log.retention.ms=1000"), "{error}");
}
