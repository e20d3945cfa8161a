//! The balancer and decommissions. `usage` keeps what brokers report of their disks, `model` joins
//! it with the image, `planner` decides on moves, `moves` makes them a few at a time, `capacity`
//! keeps them within the disks, `blockers` says what blocks them, and `requests` serves
//! operators. Only started moves are in the metadata: a new controller plans the rest again.
//! `factor` changes replication factors on request, and `growth` raises those that are defaults.
//!
//! # Balancing and decommissions
//! 1. `node/usage_driver` reports sizes, rates and free space. They are soft state of the active
//!    controller.
//! 2. `controller/balance/planner` turns a model of the cluster into steps, and
//!    `controller/balance/moves` starts a few at a time: a reassignment and a `ReplicaMove` record,
//!    which carries the throttle. A new controller plans the rest again.
//!    `controller/balance/capacity` counts space per file system for the plan, at the start of a
//!    move and while it copies, and reverts what no longer fits.
//! 3. The receiving broker throttles its fetches, or moves the replica between its directories, and
//!    stops copying at 90 % (`replica/dirs/balanced`).
//! 4. The tools and the console use VltavaManage (`wire/manage`), which only they see in
//!    ApiVersions.
//!
//! # Goals
//! | goal, in order | moves start when |
//! |---|---|
//! | `evacuate` | a replica is on a dead or decommissioned broker, or in a failed log directory |
//! | `racks` | a partition spans fewer racks than it could, and all brokers have `broker.rack` |
//! | `full-disk` | a disk is over 90 % full; it is emptied to 85 % |
//! | `replicas`, `bytes`, `leaders` | a broker differs from the mean by 8 % |
//! | `traffic` | the bytes produced to a broker differ from the mean by 20 % and 1 MiB/s |
//! | `directories` | a log directory differs by 10 % from its share, by its disk's size |
//!
//! The `auto` mode ignores an imbalance that retention or compaction may undo. The balancer skips a
//! partition that an operator is reassigning, and does not touch Kafka's throttle configs. A move
//! that copies nothing for two minutes, as when a broker is down, is planned again.

mod blockers;
mod capacity;
mod decommission;
mod factor;
mod growth;
mod model;
mod moves;
mod placement;
mod planner;
#[cfg(test)]
mod planner_test;
mod replacements;
mod requests;
mod sizes;
mod usage;

use std::collections::{BTreeMap, VecDeque};

pub(crate) use self::decommission::{VoterState, Voters};
use self::{
    blockers::{Blocker, Reverted},
    growth::Growth,
    model::State,
    planner::Step,
    usage::Usage,
};
use super::{command::ApiError, context::CommandContext, index::PartitionKey};
use crate::{
    base::{Mono, NodeId, Uuid},
    metadata::{
        ConfigResource, Delta, Image, Record, ResourceType, features::RECORDS_VERSION_MANAGEMENT,
    },
};

/// What the controller does by itself. Cluster-wide dynamic configs override the first four.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// `vltava.balancer.mode=auto`.
    pub is_auto: bool,
    /// `vltava.balancer.throttle.bytes.per.second`.
    pub throttle: u64,
    /// `vltava.balancer.dead.broker.ms`.
    pub dead_broker_ms: i64,
    /// `vltava.topic.undelete.ms`.
    pub undelete_ms: i64,
    /// Whether that key is unset.
    pub is_undelete_default: bool,
    /// Whether witnesses can have a broker fenced before its session ends.
    pub trusts_witnesses: bool,
    /// The id that a metadata history without one gets.
    pub history_id: Option<Uuid>,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            is_auto: false,
            throttle: 50 << 20,
            dead_broker_ms: 1_800_000,
            undelete_ms: 0,
            is_undelete_default: false,
            trusts_witnesses: false,
            history_id: None,
        }
    }
}

impl Policy {
    /// With the dynamic configs of `image`.
    #[must_use]
    pub fn under(self, image: &Image) -> Self {
        fn number<T: std::str::FromStr>(text: Option<&str>, otherwise: T) -> T {
            text.and_then(|text| text.parse().ok()).unwrap_or(otherwise)
        }
        let all = image.configs().keys_of(&ConfigResource::all_brokers());
        let value = |key: &str| all.get(key).map(|value| value.trim());
        Self {
            is_auto: value("vltava.balancer.mode").map_or(self.is_auto, |mode| mode == "auto")
                && !image.holds_deletion(),
            throttle: number(value("vltava.balancer.throttle.bytes.per.second"), self.throttle),
            dead_broker_ms: number(value("vltava.balancer.dead.broker.ms"), self.dead_broker_ms),
            undelete_ms: number(value("vltava.topic.undelete.ms"), self.undelete_ms),
            is_undelete_default: self.is_undelete_default
                && value("vltava.topic.undelete.ms").is_none(),
            ..self
        }
    }
}

/// What only the active controller knows of the balancer.
#[derive(Debug)]
pub(super) struct Balancer {
    usage: Usage,
    /// When each fenced broker was fenced, or this controller became active.
    down_since: BTreeMap<NodeId, Mono>,
    /// When `auto` mode first found replicas in each failed log directory.
    offline_since: BTreeMap<(NodeId, Uuid), Mono>,
    /// The brokers as the last plan saw them.
    states: Vec<(NodeId, State)>,
    /// Planned moves that have not started.
    queue: VecDeque<Step>,
    /// How much each started move has copied, and since when.
    progress: BTreeMap<PartitionKey, (u64, Mono)>,
    /// What the last plan could not do.
    blockers: Vec<Blocker>,
    /// The last few, newest first.
    reverted: Vec<Reverted>,
    /// Plans that the operator's run has completed.
    passes: u32,
    /// That run is over but for its elections.
    elects: bool,
    next_plan: Mono,
    next_tick: Mono,
    growth: Growth,
    /// A drained node that the quorum is to remove.
    pub(super) voter_to_remove: Option<NodeId>,
}

fn has_work(image: &Image, policy: Policy) -> bool {
    let management = image.management();
    policy.under(image).is_auto
        || management.run().is_some()
        || management.leaving().next().is_some()
        || !management.moves().is_empty()
        || !management.deleted().is_empty()
}

impl Balancer {
    pub(super) fn new(image: &Image, policy: Policy, now: Mono) -> Self {
        let fenced = image.brokers().iter().filter(|b| b.fenced);
        Self {
            usage: Usage::default(),
            down_since: fenced.map(|b| (b.id, now)).collect(),
            offline_since: BTreeMap::new(),
            states: Vec::new(),
            queue: VecDeque::new(),
            progress: BTreeMap::new(),
            blockers: Vec::new(),
            reverted: Vec::new(),
            passes: 0,
            elects: false,
            next_plan: now,
            next_tick: if has_work(image, policy) { now } else { Mono::NEVER },
            growth: Growth::new(image, now),
            voter_to_remove: None,
        }
    }

    pub(super) fn committed(&mut self, delta: &Delta, policy: Policy) {
        self.growth.committed(delta);
        // An undelete needs the sizes to place replacements.
        let (image, was_kept) = (delta.image(), delta.base().management().deleted());
        let purged = delta.management_changed().then(|| was_kept.keys().copied());
        for id in delta.deleted_topics().map(|topic| topic.id).chain(purged.into_iter().flatten()) {
            if image.topics().by_id(id).is_none() && !image.management().deleted().contains_key(&id)
            {
                self.usage.forget_topic(id);
            }
        }
        let has_lost_dir = delta.changed_brokers().any(|(_, old, new)| {
            old.zip(new).is_some_and(|(a, b)| a.epoch == b.epoch && a.log_dirs != b.log_dirs)
        });
        if has_lost_dir {
            self.queue.clear();
            self.next_plan = Mono(0);
        }
        let is_news = delta.management_changed()
            || delta.changed_configs().any(|c| c.kind == ResourceType::Broker);
        if is_news && self.next_tick == Mono::NEVER && has_work(delta.image(), policy) {
            self.next_tick = Mono(0);
        }
    }

    pub(super) fn next_deadline(&self) -> Mono {
        self.next_tick.min(self.growth.next_pass)
    }

    /// The goals have changed.
    fn plan_again(&mut self, now: Mono) {
        self.queue.clear();
        self.blockers.clear();
        self.reverted.clear();
        (self.passes, self.next_plan, self.next_tick) = (0, now, now);
    }
}

impl CommandContext<'_> {
    pub(super) fn policy(&self) -> Policy {
        self.policy.under(self.image())
    }

    /// Writes records of [`RECORDS_VERSION_MANAGEMENT`], all or none.
    pub(super) fn write_managed(&mut self, records: Vec<Record>) -> Result<(), ApiError> {
        let what = "The balancer, decommissions and undelete";
        self.write_gated(RECORDS_VERSION_MANAGEMENT, what, records)
    }
}
