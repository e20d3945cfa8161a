//! Calls and replies of classic groups. Synchronous.

use std::sync::Arc;

use bytes::Bytes;

use crate::{base::ErrorCode, coordinator::group::calls::Client};

/// One protocol a member offers, with what it says about itself under it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Protocol {
    /// For consumers the assignor, such as `range`.
    pub name: Arc<str>,
    /// For consumers the subscription (`ConsumerProtocolSubscription`).
    pub metadata: Bytes,
}

/// JoinGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinCall {
    /// Not empty.
    pub group: Arc<str>,
    /// The requesting client.
    pub client: Client,
    /// Empty for a member that has no id yet.
    pub member_id: Arc<str>,
    /// `group.instance.id` of a static member (KIP-345).
    pub instance_id: Option<Arc<str>>,
    /// `consumer`, `connect`, …
    pub protocol_type: Arc<str>,
    /// In the member's order of preference.
    pub protocols: Vec<Protocol>,
    /// Within the configured bounds.
    pub session_timeout_ms: i32,
    /// How long the member may take to rejoin.
    pub rebalance_timeout_ms: i32,
    /// From version 4 a dynamic member must come back with the id it is given (KIP-394).
    pub must_know_id: bool,
    /// From version 9 a returning leader can be instructed to skip the assignment (KIP-814).
    pub can_skip_assignment: bool,
    /// Random bytes for the new member's id; a machine draws none itself.
    pub unique: [u8; 16],
}

/// SyncGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncCall {
    /// Not empty.
    pub group: Arc<str>,
    /// Of the join whose reply the caller received.
    pub generation: i32,
    /// The caller.
    pub member_id: Arc<str>,
    /// Of a static member.
    pub instance_id: Option<Arc<str>>,
    /// Checked if given (version 5).
    pub protocol_type: Option<Arc<str>>,
    /// Checked if given (version 5).
    pub protocol: Option<Arc<str>>,
    /// From the leader: what each member gets.
    pub assignments: Vec<(Arc<str>, Bytes)>,
}

/// Heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatCall {
    /// Not empty.
    pub group: Arc<str>,
    /// The generation the caller lives in.
    pub generation: i32,
    /// The caller.
    pub member_id: Arc<str>,
    /// Of a static member.
    pub instance_id: Option<Arc<str>>,
}

/// LeaveGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaveCall {
    /// Not empty.
    pub group: Arc<str>,
    /// Who leaves: a member id, or an empty one and an instance id (admin removal).
    pub members: Vec<Leaving>,
}

/// One member that leaves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leaving {
    /// May be empty if the instance id is given.
    pub member_id: Arc<str>,
    /// Of a static member.
    pub instance_id: Option<Arc<str>>,
}

/// The reply to JoinGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinReply {
    /// `None` if the caller is in.
    pub error: ErrorCode,
    /// -1 with an error.
    pub generation: i32,
    /// The group's.
    pub protocol_type: Option<Arc<str>>,
    /// The chosen one.
    pub protocol: Option<Arc<str>>,
    /// Member id of the leader; empty with an error.
    pub leader: Arc<str>,
    /// The leader shall not reassign (KIP-814).
    pub skip_assignment: bool,
    /// The caller's id.
    pub member_id: Arc<str>,
    /// All members, for the leader alone.
    pub members: Vec<JoinedMember>,
}

impl JoinReply {
    /// An error reply.
    #[must_use]
    pub fn error(member_id: impl Into<Arc<str>>, error: ErrorCode) -> Self {
        Self {
            error,
            generation: -1,
            protocol_type: None,
            protocol: None,
            leader: Arc::default(),
            skip_assignment: false,
            member_id: member_id.into(),
            members: Vec::new(),
        }
    }
}

/// A member as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    /// Its id.
    pub member_id: Arc<str>,
    /// Of a static member.
    pub instance_id: Option<Arc<str>>,
    /// What it said under the chosen protocol.
    pub metadata: Bytes,
}

/// The reply to SyncGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncReply {
    /// `None` if the assignment is valid.
    pub error: ErrorCode,
    /// The group's.
    pub protocol_type: Option<Arc<str>>,
    /// The chosen one.
    pub protocol: Option<Arc<str>>,
    /// The caller's share; may be empty.
    pub assignment: Bytes,
}

impl SyncReply {
    /// An error reply.
    #[must_use]
    pub const fn error(error: ErrorCode) -> Self {
        Self { error, protocol_type: None, protocol: None, assignment: Bytes::new() }
    }
}

/// The reply to LeaveGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaveReply {
    /// Of the request as a whole.
    pub error: ErrorCode,
    /// One code for each [`Leaving`], in order; empty if `error` is set.
    pub members: Vec<(Leaving, ErrorCode)>,
}

impl LeaveReply {
    /// An error reply.
    #[must_use]
    pub const fn error(error: ErrorCode) -> Self {
        Self { error, members: Vec::new() }
    }
}

/// A group in full.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedGroup {
    /// Its id.
    pub group: Arc<str>,
    /// Why there is no such group, in words; its state is `Dead` then.
    pub missing: Option<String>,
    /// As Kafka spells it.
    pub state: &'static str,
    /// Empty for a group without membership.
    pub protocol_type: Arc<str>,
    /// The chosen protocol, if the group is stable.
    pub protocol: Arc<str>,
    /// By member id.
    pub members: Vec<DescribedMember>,
}

/// A member of a [`DescribedGroup`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedMember {
    /// Its id.
    pub member_id: Arc<str>,
    /// Of a static member.
    pub instance_id: Option<Arc<str>>,
    /// Where it connects from.
    pub client: Client,
    /// What it said under the chosen protocol; empty unless the group is stable.
    pub metadata: Bytes,
    /// Its share; empty during a rebalance.
    pub assignment: Bytes,
}
