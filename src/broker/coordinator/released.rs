//! Paths and functions of earlier releases.

use super::{
    Coordinators,
    group::shard::Shard,
    runtime::{
        calls::{Ticket, Token},
        machine::Machine,
        ports::Appended,
    },
    transaction::shard::TxnShard,
};
use crate::base::{ErrorCode, Mono, Offset, PartitionId};

type At<M> = <M as Machine>::At;
type Effects<M> = Vec<<M as Machine>::Effect>;

/// Methods of [`Machine`] that callers of 0.1.0 use without importing the trait.
macro_rules! inherent {
    ($shard:ty: $($name:ident($($argument:ident: $kind:ty),*);)*) => {
        impl $shard {
            $(pub fn $name(&mut self, $($argument: $kind),*) {
                Machine::$name(self, $($argument),*);
            })*
        }
    };
    ($shard:ty) => {
        inherent! { $shard:
            handle(token: Token, call: <Self as Machine>::Call, at: At<Self>,
                out: &mut Effects<Self>);
            appended(ticket: Ticket, result: Result<Appended, ErrorCode>, at: At<Self>,
                out: &mut Effects<Self>);
            committed(high_watermark: Offset, at: At<Self>, out: &mut Effects<Self>);
            on_deadline(at: At<Self>, out: &mut Effects<Self>);
        }

        impl $shard {
            pub fn first_uncommitted(&self) -> Option<Offset> {
                Machine::first_uncommitted(self)
            }

            pub fn next_deadline(&self) -> Mono {
                Machine::next_deadline(self)
            }
        }
    };
}

inherent!(Shard);
inherent!(TxnShard);
inherent! { Shard:
    commit_lost(error: ErrorCode, at: At<Self>, out: &mut Effects<Self>);
    replay_end_txn(producer_id: i64, commit: bool);
}

impl Coordinators {
    #[deprecated = "renamed to `served`"]
    #[must_use]
    pub fn coordinated(&self) -> Vec<PartitionId> {
        self.served()
    }
}

#[deprecated = "moved to `coordinator::group::assignor`"]
pub mod assignor {
    pub use crate::coordinator::group::assignor::*;
}
#[deprecated = "moved to `coordinator::group::batches`"]
pub mod batches {
    pub use crate::coordinator::group::batches::*;
    pub use crate::coordinator::runtime::load::ReplayError;
}
#[deprecated = "moved to `coordinator::group::calls`"]
pub mod calls {
    pub use crate::coordinator::group::calls::*;
    pub use crate::coordinator::group::{classic::calls::*, offsets::calls::*};
    pub use crate::coordinator::runtime::calls::*;
}
#[deprecated = "moved to `coordinator::group::consumer::calls`"]
pub mod calls_consumer {
    pub use crate::coordinator::group::consumer::calls::*;
}
#[deprecated = "moved to `coordinator::group::share::calls`"]
pub mod calls_share_groups {
    pub use crate::coordinator::group::share::calls::*;
}
#[deprecated = "moved to `coordinator::group::consumer::records`"]
pub mod consumer_records {
    pub use crate::coordinator::group::consumer::records::*;
}
#[deprecated = "moved to `coordinator::group::driver`"]
pub mod driver {
    pub use crate::coordinator::group::driver::*;
}
#[deprecated = "moved to `coordinator::runtime`"]
pub mod machine {
    pub use crate::coordinator::runtime::{load::*, machine::*};
}
#[deprecated = "moved to `coordinator::runtime::ports`"]
pub mod ports {
    pub use crate::coordinator::ShardLog as OffsetsLog;
    pub use crate::coordinator::runtime::ports::*;
}
#[deprecated = "moved to `coordinator::group::records`"]
pub mod records {
    pub use crate::coordinator::group::records::*;
}
#[deprecated = "moved to `coordinator::group::settings`"]
pub mod settings {
    pub use crate::coordinator::group::settings::*;
}
#[deprecated = "moved to `coordinator::group::shard`"]
pub mod shard {
    pub use crate::coordinator::group::shard::*;
}
#[deprecated = "moved to `coordinator::share_state::calls`"]
pub mod share_calls {
    pub use crate::coordinator::share_state::calls::*;
}
#[deprecated = "moved to `coordinator::share_state::driver`"]
pub mod share_driver {
    pub use crate::coordinator::share_state::driver::*;
}
#[deprecated = "moved to `coordinator::group::share::records`"]
pub mod share_group_records {
    pub use crate::coordinator::group::share::records::*;
}
#[deprecated = "moved to `coordinator::share_state::persister`"]
pub mod share_persister {
    pub use crate::coordinator::share_state::persister::*;
}
#[deprecated = "moved to `coordinator::share_state::persister_driver`"]
pub mod share_persister_driver {
    pub use crate::coordinator::share_state::persister_driver::*;
}
#[deprecated = "moved to `coordinator::share_state::ports`"]
pub mod share_ports {
    pub use crate::coordinator::share_state::ports::*;
}
#[deprecated = "moved to `coordinator::share_state::records`"]
pub mod share_records {
    pub use crate::coordinator::share_state::records::*;
}
#[deprecated = "moved to `coordinator::share_state::settings`"]
pub mod share_settings {
    pub use crate::coordinator::share_state::settings::*;
}
#[deprecated = "moved to `coordinator::share_state::shard`"]
pub mod share_shard {
    pub use crate::coordinator::share_state::shard::*;
}
#[deprecated = "moved to `coordinator::runtime::table`"]
pub mod table {
    pub use crate::coordinator::runtime::table::*;
}
#[deprecated = "moved to `coordinator::group::regexes`"]
pub mod topic_regex {
    pub use crate::coordinator::group::regexes::*;
}
#[deprecated = "moved to `coordinator::transaction::driver`"]
pub mod transactions_driver {
    pub use crate::coordinator::transaction::driver::*;
}
#[deprecated = "moved to `coordinator::transaction::records::encode`"]
pub mod txn_batches {
    pub use crate::coordinator::transaction::records::encode;
}
#[deprecated = "moved to `coordinator::transaction::calls`"]
pub mod txn_calls {
    pub use crate::coordinator::transaction::calls::*;
}
#[deprecated = "moved to `coordinator::transaction::ports`"]
pub mod txn_ports {
    pub use crate::coordinator::transaction::ports::*;
}
#[deprecated = "moved to `coordinator::transaction::records`"]
pub mod txn_records {
    pub use crate::coordinator::transaction::records::*;
}
#[deprecated = "moved to `coordinator::transaction::settings`"]
pub mod txn_settings {
    pub use crate::coordinator::transaction::settings::*;
}
#[deprecated = "moved to `coordinator::transaction::shard`"]
pub mod txn_shard {
    pub use crate::coordinator::transaction::shard::*;
}
pub use super::ShardLog as OffsetsLog;
