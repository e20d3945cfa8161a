//! Paths and functions of earlier releases. Nothing in this repository uses them.

use super::{partition::Partition, table::Slot};
use crate::base::{ErrorCode, Now};

impl Partition {
    #[deprecated = "without effect: the connection repeats an error for the batches in flight"]
    pub fn turn_away(&mut self, _producer: (i64, i16), _code: ErrorCode, _now: Now) {}
}

impl Slot {
    #[deprecated = "without effect: the connection repeats an error for the batches in flight"]
    pub fn turn_away(&self, _producer: (i64, i16), _code: ErrorCode, _now: Now) {}
}

#[deprecated = "moved to `replica::wake_up`"]
pub mod bell {
    pub use crate::replica::wake_up::{WakeUp as Bell, *};
}
#[deprecated = "moved to `replica::fetcher::fetch_driver`"]
pub mod fetch_driver {
    pub use crate::replica::fetcher::fetch_driver::*;
}
#[deprecated = "moved to `replica::fetcher::frames`"]
pub mod fetch_frames {
    pub use crate::replica::fetcher::frames::*;
}
#[deprecated = "moved to `replica::fetcher::plan`"]
pub mod fetch_plan {
    pub use crate::replica::fetcher::plan::*;
}
#[deprecated = "moved to `replica::read::session`"]
pub mod fetch_session {
    pub use crate::replica::read::session::*;
}
#[deprecated = "moved to `replica::partition::follower`"]
pub mod follower {
    pub use crate::replica::partition::follower::*;
}
#[deprecated = "moved to `replica::partition::leader`"]
pub mod leader {
    pub use crate::replica::partition::leader::*;
}
#[deprecated = "moved to `replica::dirs::moves`"]
pub mod moves {
    pub use crate::replica::dirs::moves::*;
}
#[deprecated = "moved to `replica::dirs::moves_driver`"]
pub mod moves_driver {
    pub use crate::replica::dirs::moves_driver::*;
}
#[deprecated = "moved to `replica::partition::lead`"]
pub mod partition_lead {
    pub use crate::replica::partition::lead::{FollowerRead as FollowerFound, *};
}
