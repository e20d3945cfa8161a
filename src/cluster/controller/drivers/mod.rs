//! What waits for the controller's decisions or carries them.
//!
//! On controllers `core_driver` runs the core; `service_driver` takes broker requests,
//! `lines_driver` and `stall_detector_driver` distinguish a dead broker from a silent one and from
//! a pause of this process, `quorum_driver` handles what concerns the quorum, and `handover_driver`
//! waits for leaders to hand over. On other nodes `client_driver` finds the active controller, and
//! `lifecycle_driver`, `heartbeat_driver` and `registration_driver` keep the node known to it;
//! `transport_driver` is the way to controllers that are not ours. `release_driver` keeps this
//! release apart from those before 0.6.0.

pub(super) mod client_driver;
pub(super) mod core_driver;
mod handover_driver;
mod heartbeat_driver;
pub(super) mod lifecycle_driver;
mod lines_driver;
mod quorum_driver;
pub(super) mod registration_driver;
pub(super) mod release_driver;
pub mod service_driver;
mod stall_detector_driver;
pub(super) mod transport_driver;
