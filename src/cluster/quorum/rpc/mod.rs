//! Messages between controllers. `network` calls and `service` responds; `listener` and `dial` are
//! the two ends of a connection, `peers` knows where the others listen, and `peer_check` and
//! `foreign_peer` identify who is at the other end, and `unknown_host` whether it is a node.

pub(super) mod dial;
pub(super) mod distance;
pub(super) mod foreign_peer;
pub(super) mod listener;
pub(super) mod login;
pub(super) mod network;
pub(super) mod peer_check;
pub(super) mod peers;
pub(super) mod probe;
pub(super) mod service;
pub(super) mod unknown_host;
