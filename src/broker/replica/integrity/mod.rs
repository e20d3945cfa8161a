//! Scrubbing and repair of this broker's replicas. `log::integrity` works on one log; here are the
//! threads (two for each log directory, so that a stalled one holds up no other), the schedule, the
//! connections to other replicas and the VltavaScrub API.

mod peers_driver;
mod read_back_driver;
mod repair_driver;
mod schedule;
mod scrub_driver;
mod service;
mod strays_driver;

pub(super) use read_back_driver::ReadBack;
pub use schedule::ScrubSettings;
pub use scrub_driver::{Scrubber, ScrubberInit};
