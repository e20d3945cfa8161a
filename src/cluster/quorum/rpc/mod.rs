//! Messages between controllers. `network` calls and `service` answers; `listener` and `dial` are the
//! two ends of a connection, `peers` knows where the others listen, and `peer_check` and `stranger`
//! tell who is at the other end.

pub(super) mod dial;
pub(super) mod distance;
pub(super) mod listener;
pub(super) mod login;
pub(super) mod network;
pub(super) mod peer_check;
pub(super) mod peers;
pub(super) mod probe;
pub(super) mod service;
pub(super) mod stranger;
