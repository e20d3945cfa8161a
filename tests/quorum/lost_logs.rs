//! Members whose disk was replaced, or whose machine was restored from a snapshot.

use std::{path::Path, time::Duration};

use tokio::time::timeout;
use vltava_app::quorum::{LogPolicy, MetadataSource as _};

use super::cluster::{Cluster, Member, commit, leader, reaches, set, timeouts, together};

/// Copies a stopped or running member's metadata log, as a snapshot of its machine would.
fn copy_log(from: &Path, to: &Path) {
    let _ = std::fs::remove_dir_all(to);
    std::fs::create_dir_all(to.join("__cluster_metadata-0")).unwrap();
    for file in std::fs::read_dir(from.join("__cluster_metadata-0")).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), to.join("__cluster_metadata-0").join(file.file_name())).unwrap();
    }
}

pub(crate) async fn three() -> (Cluster, Vec<Member>) {
    let (cluster, listeners) = Cluster::of(3, LogPolicy::default()).await;
    let mut members = Vec::new();
    for (listener, id) in listeners.into_iter().zip(1..) {
        members.push(cluster.start(id, listener).await);
    }
    together(&members).await;
    (cluster, members)
}

/// The leader that knew the old log sends it again: no change of the leader is needed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_whose_log_is_empty_or_older_is_sent_it_again() {
    let (cluster, mut members) = three().await;
    commit(&members, &set("a", "1")).await;
    let (n, epoch) = leader(&members).await;
    let follower = (n + 1) % 3;
    let restored = i32::try_from(follower).unwrap() + 1;
    let old = cluster.dirs.path().join("snapshot");
    let offset = commit(&members, &set("b", "2")).await;
    reaches(&*members[follower].quorum, offset).await;
    copy_log(&cluster.dir(restored), &old);
    for (n, from) in [("empty", None), ("older", Some(&old))] {
        let mut offset = 0;
        for value in 0..20 {
            offset = commit(&members, &set(n, &value.to_string())).await;
        }
        reaches(&*members[follower].quorum, offset).await;
        members.remove(follower).kill().await;
        std::fs::remove_dir_all(cluster.dir(restored)).unwrap();
        if let Some(from) = from {
            copy_log(from, &cluster.dir(restored));
        }
        members.insert(follower, cluster.restart(restored).await);
        reaches(&*members[follower].quorum, offset).await;
        assert_eq!(members[follower].config(n).as_deref(), Some("19"));
        assert_eq!(leader(&members).await, (n_of(&members, epoch), epoch), "the same one leads");
    }
    // It votes again: without the old leader it is one of two.
    members.remove(n).kill().await;
    let offset = commit(&members, &set("c", "3")).await;
    for m in &members {
        reaches(&*m.quorum, offset).await;
        assert_eq!(m.config("b").as_deref(), Some("2"));
    }
    for m in members {
        m.stop().await;
    }
}

fn n_of(members: &[Member], epoch: i32) -> usize {
    let leads = |m: &Member| {
        let led = *m.quorum.leadership().borrow();
        led.is_self && led.epoch == epoch
    };
    members.iter().position(leads).expect("the leader of before leads")
}

/// One voter was away, one confirmed an entry and lost it, and only the leader has it: the other two
/// are a majority, and yet must not elect one another.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_lost_what_it_confirmed_does_not_vote_it_away() {
    let (cluster, mut members) = three().await;
    commit(&members, &set("a", "1")).await;
    let (n, _) = leader(&members).await;
    let [leads, loses, away] = [n, (n + 1) % 3, (n + 2) % 3].map(|n| i32::try_from(n).unwrap() + 1);
    let mut by_id: std::collections::BTreeMap<_, _> = (1..).zip(members.drain(..)).collect();
    by_id.remove(&away).unwrap().kill().await;
    let rest = [by_id.remove(&leads).unwrap(), by_id.remove(&loses).unwrap()];
    commit(&rest, &set("b", "2")).await;
    let [leader_, loser] = rest;
    loser.kill().await;
    std::fs::remove_dir_all(cluster.dir(loses)).unwrap();
    leader_.kill().await;

    let mut members = vec![cluster.restart(away).await, cluster.restart(loses).await];
    // The old leader is still believed in for a moment.
    let new = |m: &Member| m.quorum.leadership().borrow().leader.is_some_and(|l| l.0 != leads);
    let elected = async {
        while !members.iter().any(new) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    assert!(timeout(timeouts().fetch * 5, elected).await.is_err(), "they elected one another");
    members.push(cluster.restart(leads).await);
    let offset = commit(&members, &set("c", "3")).await;
    for m in &members {
        reaches(&*m.quorum, offset).await;
        assert_eq!(m.config("b").as_deref(), Some("2"), "what was committed is there");
    }
    for m in members {
        m.stop().await;
    }
}
