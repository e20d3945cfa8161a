//! Do a follower's tasks rest once its Raft has stopped?

use std::sync::Arc;

use tokio::{runtime::Builder, sync::Notify, time::timeout};
use vltava_app::{
    log::LogDir,
    os::{OsClock, OsFs},
    quorum::{LogPolicy, MetadataSource as _, Quorum, serve},
};

use crate::cluster::{Cluster, LONG, Member, commit, files, leader, set, together};

/// A shutdown aborts the tasks a moment after Raft. A failed disk stops only Raft, so that state lasts.
async fn fail_a_follower(idle: &Notify) {
    let (cluster, listeners) = Cluster::of(3, LogPolicy::default()).await;
    let (mut members, mut dirs) = (Vec::new(), Vec::new());
    for (listener, id) in listeners.into_iter().zip(1..) {
        let (dir, _) = LogDir::open(Arc::new(OsFs), &cluster.dir(id), files()).unwrap();
        dirs.push(Arc::clone(&dir));
        let quorum = Quorum::start(0, cluster.settings(id), dir, Arc::new(OsClock::new()));
        let quorum = Arc::new(quorum.await.unwrap());
        let listener = serve(listener, None, None, quorum.routes(), Arc::new(|_, _| {})).unwrap();
        members.push(Member { quorum, listener, controller: None });
    }
    together(&members).await;

    let n = (leader(&members).await.0 + 1) % members.len();
    let follower = members.remove(n);
    dirs[n].fail("the disk is gone");
    commit(&members, &set("a", "1")).await;
    let mut leadership = follower.quorum.leadership();
    let closed = async { while leadership.changed().await.is_ok() {} };
    timeout(LONG, closed).await.expect("Raft stops");

    // A task that spins keeps the only thread from parking.
    commit(&members, &set("a", "2")).await;
    timeout(LONG, idle.notified()).await.expect("the runtime becomes idle");
    for member in members.into_iter().chain([follower]) {
        member.stop().await;
    }
}

#[test]
fn no_task_of_a_follower_spins_after_its_raft_has_stopped() {
    let idle = Arc::new(Notify::new());
    let parked = Arc::clone(&idle);
    let mut builder = Builder::new_current_thread();
    builder.enable_all().on_thread_park(move || parked.notify_waiters());
    builder.build().unwrap().block_on(fail_a_follower(&idle));
}
