//! Records that a share group is done with although nobody accepted them (KIP-1191): what a share
//! partition gives to the group's dead-letter queue, and the way there. Synchronous.

use std::fmt;

use futures::future::BoxFuture;

use super::Permits;
use crate::{base::Offset, coordinator::share_state::persister::ShareKey};

/// Why records are given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// A member rejected them.
    Rejected,
    /// They were handed out too often.
    Deliveries,
}

/// Records in a row that are given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeadLetters {
    /// Offset of the first record.
    pub first: Offset,
    /// Offset of the last record, inclusive.
    pub last: Offset,
    /// How often they were handed out.
    pub deliveries: i16,
    /// `None` if an earlier leader gave them up.
    pub cause: Option<Cause>,
}

/// The way to the dead-letter queues.
pub trait DeadLetterQueues: Send + Sync + fmt::Debug {
    /// Carries records of a partition, which this broker leads in `leader_epoch`, to the queue of
    /// the group. Ends when they are there, or cannot get there. It holds one of `permits` while it
    /// works, but not while it waits for the queue.
    fn put(
        &self,
        key: ShareKey,
        leader_epoch: i32,
        letters: Vec<DeadLetters>,
        permits: Permits,
    ) -> BoxFuture<'static, ()>;
}
