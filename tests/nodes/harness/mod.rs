//! Real processes for tests: nodes in any roles and with any settings, clients of them (librdkafka and
//! raw frames), and faults.
//!
//! ```text
//! let mut cluster = Cluster::of(3, "min.insync.replicas=2\n");   // or Node::alone(""), Cluster::with(&roles, "")
//! cluster.create("t", 1);
//! cluster.nodes[0].kill_and_restart();   // freeze and thaw, terminate, stop, lose a directory
//! let seen = read(cluster.client(), "t", 1, 10);
//! let response = cluster.nodes[1].call(&requests::find(0, "group"), 6);
//! let mut raw = Raw::connect(&cluster.nodes[1]).await;
//! ```
//!
//! `make`, `create`, `alter` and `restart` of a broker return when every live broker has the change;
//! `propagation.rs` has the exceptions.

pub(crate) mod authority;
mod clients;
mod cluster;
mod node;
pub(crate) mod ports;
mod propagation;
mod raw;
pub(crate) mod requests;

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

pub(crate) use clients::read;
pub(crate) use cluster::Cluster;
pub(crate) use node::{CLUSTER_ID, Node, Roles, binary, call_at};
pub(crate) use raw::Raw;

/// For what takes a moment, and far longer where the machine is slow.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until it is so.
pub(crate) fn eventually(what: &str, mut is: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is() {
        assert!(start.elapsed() < WAIT_TIMEOUT, "not in time: {what}");
        sleep(Duration::from_millis(10));
    }
}

/// For a test that this host cannot run: says so past cargo's capture, and fails under `CI`.
pub(crate) fn cannot_run(why: &str) {
    use std::io::Write as _;
    assert!(std::env::var_os("CI").is_none_or(|ci| ci.is_empty()), "not run: {why}");
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    std::io::stderr().write_all(format!("not run: {test} {why}\n").as_bytes()).unwrap();
}
