//! What goes into a shard and what comes out: calls, replies, effects. They stand between the wire
//! and the machine, so that the machine knows no API version but the few that change its rules. What
//! each kind of call carries stands with its subject. Synchronous.

use std::sync::Arc;

use super::{
    classic::calls::{
        HeartbeatCall, JoinCall, JoinReply, LeaveCall, LeaveReply, SyncCall, SyncReply,
    },
    consumer::calls::{ConsumerHeartbeatCall, ConsumerHeartbeatReply, Rebalance, Regexes},
    offsets::calls::{
        CommitCall, CommitReply, DeleteOffsetsCall, DeleteOffsetsReply, EndTxnCall, FetchCall,
        FetchReply, TxnCommitCall, TxnWrite,
    },
    records::Record,
    share::calls::{
        AlterShareOffsetsCall, AlterShareOffsetsReply, DeleteShareOffsetsCall,
        DeleteShareOffsetsReply, ShareDeletions, ShareHeartbeatCall, ShareHeartbeatReply,
        ShareInitialization,
    },
    streams::calls::{DescribeTopologyCall, StreamsHeartbeatCall, StreamsHeartbeatReply},
};
use crate::{
    base::{ErrorCode, Uuid},
    coordinator::runtime::calls::{Ticket, Token},
    metadata::Image,
};

/// Who sends a request, as group descriptions show it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Client {
    /// `client.id`; may be empty.
    pub id: Arc<str>,
    /// The peer's address as Java prints it: `/127.0.0.1`.
    pub host: Arc<str>,
    /// Which topics they see; kept by nobody but members that are here.
    pub topic_filter: TopicFilter,
}

impl Client {
    /// A client that sees all topics.
    #[must_use]
    pub fn new(id: Arc<str>, host: Arc<str>) -> Self {
        Self { id, host, topic_filter: TopicFilter::default() }
    }
}

type TopicPredicate = dyn Fn(&str) -> bool + Send + Sync;

/// Which topics somebody sees, by their names; all, unless it is said. It is no part of what they are.
#[derive(Clone, Default)]
pub struct TopicFilter(Option<Arc<TopicPredicate>>);

impl TopicFilter {
    /// The topics that `can_see` accepts.
    pub fn of(can_see: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(can_see)))
    }

    /// Whether they see this topic.
    #[must_use]
    pub fn has(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|can_see| can_see(topic))
    }
}

impl PartialEq for TopicFilter {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for TopicFilter {}

impl std::fmt::Debug for TopicFilter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.0.is_some() { "Some" } else { "All" })
    }
}

/// A request to one shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Call {
    /// JoinGroup.
    Join(JoinCall),
    /// SyncGroup.
    Sync(SyncCall),
    /// Heartbeat.
    Heartbeat(HeartbeatCall),
    /// LeaveGroup.
    Leave(LeaveCall),
    /// ConsumerGroupHeartbeat.
    ConsumerHeartbeat(Box<ConsumerHeartbeatCall>),
    /// OffsetCommit.
    Commit(CommitCall),
    /// OffsetFetch, one group of it.
    Fetch(FetchCall),
    /// DeleteGroups, those of this shard.
    DeleteGroups(Vec<Arc<str>>),
    /// OffsetDelete.
    DeleteOffsets(DeleteOffsetsCall),
    /// These topics are gone: their offsets go too.
    TopicsDeleted(Vec<(Arc<str>, Uuid)>),
    /// TxnOffsetCommit; same reply as OffsetCommit.
    TxnCommit(TxnCommitCall),
    /// WriteTxnMarkers, for this partition.
    EndTxn(EndTxnCall),
    /// ShareGroupHeartbeat.
    ShareHeartbeat(Box<ShareHeartbeatCall>),
    /// AlterShareGroupOffsets; replies when the share coordinators have done it.
    AlterShareOffsets(AlterShareOffsetsCall),
    /// DeleteShareGroupOffsets, before the share coordinators are called.
    DeleteShareOffsets(DeleteShareOffsetsCall),
    /// The share coordinators have forgotten these topics of a group.
    ShareOffsetsDeleted(Arc<str>, Vec<Uuid>),
    /// DeleteGroups, before the share coordinators are called.
    BeginShareDeletions(Vec<Arc<str>>),
    /// StreamsGroupHeartbeat.
    StreamsHeartbeat(Box<StreamsHeartbeatCall>),
    /// StreamsGroupTopologyDescriptionUpdate.
    DescribeTopology(DescribeTopologyCall),
}

/// The reply to a [`Call`], variant for variant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// To [`Call::Join`].
    Join(JoinReply),
    /// To [`Call::Sync`].
    Sync(SyncReply),
    /// To [`Call::Heartbeat`].
    Heartbeat(ErrorCode),
    /// To [`Call::Leave`].
    Leave(LeaveReply),
    /// To [`Call::ConsumerHeartbeat`].
    ConsumerHeartbeat(ConsumerHeartbeatReply),
    /// To [`Call::Commit`].
    Commit(CommitReply),
    /// To [`Call::Fetch`].
    Fetch(FetchReply),
    /// To [`Call::DeleteGroups`]: one code a group.
    DeleteGroups(Vec<(Arc<str>, ErrorCode)>),
    /// To [`Call::DeleteOffsets`].
    DeleteOffsets(DeleteOffsetsReply),
    /// To [`Call::TopicsDeleted`].
    TopicsDeleted(ErrorCode),
    /// To [`Call::EndTxn`].
    EndTxn(ErrorCode),
    /// To [`Call::ShareHeartbeat`].
    ShareHeartbeat(ShareHeartbeatReply),
    /// To [`Call::AlterShareOffsets`].
    AlterShareOffsets(AlterShareOffsetsReply),
    /// To [`Call::DeleteShareOffsets`].
    DeleteShareOffsets(DeleteShareOffsetsReply),
    /// To [`Call::ShareOffsetsDeleted`].
    ShareOffsetsDeleted(ErrorCode),
    /// To [`Call::BeginShareDeletions`].
    ShareDeletions(ShareDeletions),
    /// To [`Call::StreamsHeartbeat`].
    StreamsHeartbeat(Box<StreamsHeartbeatReply>),
    /// To [`Call::DescribeTopology`], with why in words.
    DescribeTopology((ErrorCode, Option<String>)),
}

/// A group in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedGroup {
    /// Its id.
    pub group: Arc<str>,
    /// Empty for a group without membership.
    pub protocol_type: Arc<str>,
    /// As Kafka spells it, such as `PreparingRebalance`.
    pub state: &'static str,
    /// `classic`, `consumer`, `share` or `streams`.
    pub group_type: &'static str,
}

/// What a shard wants done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Reply to the caller. A token that has been replied to before is ignored.
    Reply {
        /// Who waits.
        token: Token,
        /// With what.
        reply: Reply,
    },
    /// Append these records as one batch, then notify the shard by `Shard::appended`, before any
    /// other call.
    Append {
        /// Given back with the result.
        ticket: Ticket,
        /// Not empty.
        records: Arc<[Record]>,
    },
    /// As [`Effect::Append`], within a transaction.
    AppendInTxn {
        /// Given back with the result.
        ticket: Ticket,
        /// What to append.
        write: TxnWrite,
    },
    /// Look up what these regular expressions match, by `regexes::resolve`, and notify the shard
    /// by `Shard::regexes_resolved`, at any time.
    ResolveRegexes {
        /// The requesting group.
        group: Arc<str>,
        /// The member whose heartbeat was the trigger.
        member: Arc<str>,
        /// The expressions.
        regexes: Regexes,
        /// The metadata to look in.
        image: Arc<Image>,
        /// Which topics that member sees.
        topic_filter: TopicFilter,
    },
    /// Have the share coordinators reinitialize these partitions, and notify the shard by
    /// `Shard::shares_initialized`, at any time.
    InitializeShares(ShareInitialization),
    /// For the log of the broker: a group rebalances, and why.
    Rebalance(Rebalance),
}
