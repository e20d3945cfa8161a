//! A shard of a coordinator, of any kind, as a simulated broker drives it: what the shells of the
//! product know of each kind, in the words of the simulation.

use std::sync::Arc;

use vltava_app::{
    base::{ErrorCode, Now, Offset},
    coordinator::{
        group::{
            calls::{Effect, Reply},
            consumer::calls::ChangedTopics,
            shard::Shard,
        },
        runtime::{load::Load, machine::Machine, table::Table},
        share_state::{
            calls::{ShareEffect, ShareReply},
            shard::ShareShard,
        },
        transaction::{
            calls::{At, Markers, TxnEffect, TxnReply},
            shard::TxnShard,
        },
    },
    metadata::Image,
    node::offsets_log::{OFFSETS_TOPIC, ReplicaOffsetsLog, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC},
};

use crate::{broker::led_shards::LedShards, net::Place, plan::MS};

/// Which coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Groups,
    Txns,
    Shares,
}

/// Who waits for a reply.
#[derive(Debug, Clone, Copy)]
pub struct Waiter {
    pub to: Place,
    pub req: u64,
}

/// A coordinator's reply.
#[derive(Debug, Clone)]
pub enum ShardReply {
    Txn(TxnReply),
    Group(Reply),
    Share(ShareReply),
    /// To a marker for a partition that is no coordinator's.
    Marked(ErrorCode),
    Rejected(ErrorCode),
}

impl ShardReply {
    /// The error that stands for the whole reply.
    pub fn error(&self) -> ErrorCode {
        match self {
            Self::Txn(TxnReply::Producer(Ok(_)) | TxnReply::Verified(Ok(_))) => ErrorCode::None,
            Self::Txn(TxnReply::Producer(Err(e)) | TxnReply::Verified(Err(e)))
            | Self::Txn(TxnReply::Added(e))
            | Self::Marked(e)
            | Self::Rejected(e)
            | Self::Group(Reply::Heartbeat(e) | Reply::EndTxn(e) | Reply::TopicsDeleted(e)) => *e,
            Self::Share(r) => r.error().unwrap_or_default(),
            Self::Group(Reply::Join(r)) => r.error,
            Self::Group(Reply::Sync(r)) => r.error,
            Self::Group(Reply::Leave(r)) => r.error,
            Self::Group(Reply::ConsumerHeartbeat(r)) => r.error,
            Self::Group(Reply::Fetch(r)) => r.error,
            Self::Group(Reply::Commit(r)) => {
                let all = r.topics.iter().flat_map(|(_, _, codes)| codes).map(|(_, e)| *e);
                let first = all.into_iter().find(|e| *e != ErrorCode::None);
                if r.error == ErrorCode::None { first.unwrap_or_default() } else { r.error }
            }
            // No simulated client requests more.
            Self::Group(_) => ErrorCode::None,
        }
    }
}

/// What only a shard's host can do.
pub enum Own {
    Mark(Markers),
    WantProducerId,
    Resolve(Effect),
    /// What lies below is not needed any more.
    Prune(Offset),
    Nothing,
}

/// A shard that is being loaded.
pub enum Loading {
    Groups(Box<Load<Shard>>),
    Txns(Box<Load<TxnShard>>),
    Shares(Box<Load<ShareShard>>),
}

/// A shard in a simulated broker.
pub trait Simulated: Machine {
    const KIND: Kind;
    const TOPIC: &'static str;
    /// Until the next step of loading at most, in microseconds.
    const LOAD_US: u64;

    fn led_shards(all: &LedShards) -> (&Table<Waiter, Self>, &ReplicaOffsetsLog);
    fn at(at: At) -> Self::At;
    fn wrap_reply(reply: Self::Reply) -> ShardReply;
    fn own(effect: Self::Effect) -> Own;
    fn fresh(led_shards: &LedShards, run: u64) -> Self;
    fn loading(load: Box<Load<Self>>) -> Loading;
    fn going_on(loading: Loading) -> Option<Box<Load<Self>>>;
    /// It is loaded.
    fn begin(&mut self, image: &Arc<Image>, at: At, out: &mut Vec<Self::Effect>);
}

impl Simulated for Shard {
    const KIND: Kind = Kind::Groups;
    const TOPIC: &'static str = OFFSETS_TOPIC;
    const LOAD_US: u64 = 5 * MS;

    fn led_shards(all: &LedShards) -> (&Table<Waiter, Self>, &ReplicaOffsetsLog) {
        (&all.groups, &all.groups_log)
    }

    fn at(at: At) -> Now {
        at.now
    }

    fn wrap_reply(reply: Reply) -> ShardReply {
        ShardReply::Group(reply)
    }

    fn own(effect: Effect) -> Own {
        match effect {
            Effect::ResolveRegexes { .. } => Own::Resolve(effect),
            _ => Own::Nothing,
        }
    }

    fn fresh(led_shards: &LedShards, _: u64) -> Self {
        Self::new(Arc::clone(&led_shards.settings))
    }

    fn loading(load: Box<Load<Self>>) -> Loading {
        Loading::Groups(load)
    }

    fn going_on(loading: Loading) -> Option<Box<Load<Self>>> {
        if let Loading::Groups(load) = loading { Some(load) } else { None }
    }

    fn begin(&mut self, image: &Arc<Image>, at: At, out: &mut Vec<Effect>) {
        self.metadata_changed(Arc::clone(image), &ChangedTopics::default());
        self.loaded(at.now, out);
    }
}

impl Simulated for TxnShard {
    const KIND: Kind = Kind::Txns;
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;
    const LOAD_US: u64 = 10 * MS;

    fn led_shards(all: &LedShards) -> (&Table<Waiter, Self>, &ReplicaOffsetsLog) {
        (&all.txns, &all.txns_log)
    }

    fn at(at: At) -> At {
        at
    }

    fn wrap_reply(reply: TxnReply) -> ShardReply {
        ShardReply::Txn(reply)
    }

    fn own(effect: TxnEffect) -> Own {
        match effect {
            TxnEffect::Mark(markers) => Own::Mark(markers),
            TxnEffect::WantProducerId => Own::WantProducerId,
            TxnEffect::Reply { .. } | TxnEffect::Append { .. } => Own::Nothing,
        }
    }

    fn fresh(led_shards: &LedShards, run: u64) -> Self {
        Self::new(Arc::clone(&led_shards.txn_settings), run)
    }

    fn loading(load: Box<Load<Self>>) -> Loading {
        Loading::Txns(load)
    }

    fn going_on(loading: Loading) -> Option<Box<Load<Self>>> {
        if let Loading::Txns(load) = loading { Some(load) } else { None }
    }

    fn begin(&mut self, _: &Arc<Image>, at: At, out: &mut Vec<TxnEffect>) {
        self.loaded(at, out);
    }
}

impl Simulated for ShareShard {
    const KIND: Kind = Kind::Shares;
    const TOPIC: &'static str = SHARE_STATE_TOPIC;
    const LOAD_US: u64 = 10 * MS;

    fn led_shards(all: &LedShards) -> (&Table<Waiter, Self>, &ReplicaOffsetsLog) {
        (&all.shares, &all.shares_log)
    }

    fn at(at: At) -> Now {
        at.now
    }

    fn wrap_reply(reply: ShareReply) -> ShardReply {
        ShardReply::Share(reply)
    }

    fn own(effect: ShareEffect) -> Own {
        match effect {
            ShareEffect::Prune(offset) => Own::Prune(offset),
            ShareEffect::Reply { .. } | ShareEffect::Append { .. } => Own::Nothing,
        }
    }

    fn fresh(led_shards: &LedShards, _: u64) -> Self {
        Self::new(Arc::clone(&led_shards.share_settings))
    }

    fn loading(load: Box<Load<Self>>) -> Loading {
        Loading::Shares(load)
    }

    fn going_on(loading: Loading) -> Option<Box<Load<Self>>> {
        if let Loading::Shares(load) = loading { Some(load) } else { None }
    }

    fn begin(&mut self, image: &Arc<Image>, at: At, out: &mut Vec<ShareEffect>) {
        self.loaded(|topic| image.topics().by_id(topic).is_some(), at.now, out);
    }
}
