//! Paths and functions of earlier releases. Nothing in this repository uses them.

use std::{
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::channel::oneshot::Receiver;

use super::{
    partition::{Committed, Found, Partition, Receipt, Refusal},
    read::session::{FetchContext, FetchSessions, Look},
    table::{Acks, ReplicaTable, Slot},
    txn::Origin,
    wake_up::{Listeners, WakeUp},
};
use crate::{
    base::{ErrorCode, Now, Offset},
    log::VerificationGuard,
    record::Validated,
};

impl WakeUp {
    #[deprecated = "renamed to `poll_woken`"]
    pub fn poll_rung(&self, request: u64, cx: &mut Context<'_>) -> Poll<()> {
        self.poll_woken(request, cx)
    }
}

impl Listeners {
    #[deprecated = "renamed to `wake`"]
    pub fn ring(&mut self) {
        self.wake();
    }
}

impl FetchSessions {
    #[deprecated = "renamed to `woken`"]
    pub fn rang(&mut self, context: &FetchContext, ids: &[u64]) -> Vec<Look> {
        self.woken(context, ids)
    }
}

impl ReplicaTable {
    #[deprecated = "use `append_from`"]
    pub fn append_own(
        &self,
        slot: &Arc<Slot>,
        batch: &Validated,
        leader_epoch: i32,
    ) -> Result<(Offset, Offset), Refusal> {
        self.append_from(slot, batch, Some(leader_epoch), Origin::Group(None))
    }

    #[deprecated = "renamed to `produce`"]
    pub fn produce_in_txn(
        &self,
        slot: &Arc<Slot>,
        records: &Bytes,
        guard: Option<VerificationGuard>,
        acks: Acks,
        api_version: i16,
        now: Now,
    ) -> Result<(Receipt, Option<Receiver<Committed>>), Refusal> {
        self.produce(slot, records, guard, acks, api_version, now)
    }
}

impl Partition {
    #[deprecated = "a fetch registers itself"]
    pub fn listen(&mut self, wake_up: &Arc<WakeUp>, id: u64) {
        self.readers.add(wake_up, id);
    }

    #[deprecated = "a fetch registers itself"]
    pub fn listen_as_follower(&mut self, wake_up: &Arc<WakeUp>, id: u64) {
        self.followers.add(wake_up, id);
    }

    #[deprecated = "use `marks`"]
    pub fn nothing(&mut self, now: Now) -> Result<Found, Refusal> {
        self.marks(now).map(Found::nothing)
    }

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
