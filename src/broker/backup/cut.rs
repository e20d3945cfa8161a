//! What the brokers' reports of one attempt are worth. A report counts only if the controller
//! confirms that its broker led the partition in that epoch: a deposed leader does not know it.
//!
//! A point is inexact if, for example, a partition is offline or changes its leader, or if it has
//! `acks=1` records that wait for `min.insync.replicas`, or too long for a follower.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, names};
use crate::{
    base::{Mutant, NodeId, PartitionId, mutant},
    config::{mirror::ORIGIN, tier::is_never_tiered},
    metadata::{Image, Topic, backup::Backups, tiers::Key},
    pb::{
        backup::{Group, Leadership, Prepared, Released},
        tier::Config,
    },
};

/// What the brokers have replied in one attempt.
#[derive(Debug, Default)]
pub(super) struct Reports {
    pub(super) prepared: BTreeMap<NodeId, Prepared>,
    pub(super) unprepared: BTreeMap<NodeId, String>,
    /// Those that have failed after they were prepared.
    pub(super) lost: BTreeMap<NodeId, String>,
    pub(super) released: BTreeMap<NodeId, Released>,
}

/// Why a cut is not exact.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(super) enum Inexactness {
    #[error("broker {0} took no part: {1}")]
    Absent(NodeId, String),
    #[error("broker {0} failed during the round: {1}")]
    Lost(NodeId, String),
    #[error("the controller did not confirm the leaders: {0}")]
    Unconfirmed(String),
    #[error("a commit on broker {0} waits for a partition that cannot take its marker")]
    StuckCommit(NodeId),
    #[error("commits on broker {0} did not pause in time")]
    Commits(NodeId),
    #[error("partitions of topic {0} have no leader")]
    Offline(Arc<str>),
    #[error(
        "partitions of topic {0} have changed their leader, or have not caught up with a change"
    )]
    Unsettled(Arc<str>),
}

impl Inexactness {
    const fn may_pass(&self) -> bool {
        matches!(self, Self::Lost(..) | Self::Commits(_) | Self::Unsettled(_))
    }
}

/// How a partition is in the cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Share {
    /// This broker has read its end.
    Led(NodeId),
    /// This broker leads it, but may not know all that is committed.
    Unsettled(NodeId),
    /// It was created during the round, and its leader did not know of it yet.
    Empty,
    Missing,
}

/// See the file's header.
#[derive(Debug)]
pub(super) struct Cut {
    /// The metadata after it.
    pub(super) image: Arc<Image>,
    /// All partitions whose records belong in a point.
    pub(super) partitions: BTreeMap<Key, Share>,
    /// The offsets in the shards that were read.
    pub(super) groups: Vec<Group>,
    /// The others, each with whether it is of share groups.
    pub(super) unread_shards: BTreeSet<(bool, PartitionId)>,
    /// Whether transactions and group offsets agree with the ends that were read.
    pub(super) is_consistent: bool,
    pub(super) doubts: BTreeSet<Inexactness>,
    /// Of each broker that took part.
    pub(super) retention: Vec<Vec<Config>>,
}

fn has_records_saved(image: &Image, topic: &Topic) -> bool {
    !is_never_tiered(&topic.name)
        && !image.configs().topic(&topic.name).contains_key(ORIGIN)
        && !Backups::of(image.tiers()).is_loading(topic.id)
}

impl Cut {
    /// `before` is what all brokers knew when they were prepared. Takes the groups out of `reports`.
    pub(super) fn judge(
        before: &Image,
        image: Arc<Image>,
        confirmed: Result<(), String>,
        reports: &mut Reports,
    ) -> Self {
        let is_confirmed = confirmed.is_ok();
        let mut cut = Self {
            image: Arc::clone(&image),
            partitions: BTreeMap::new(),
            groups: Vec::new(),
            unread_shards: BTreeSet::new(),
            is_consistent: is_confirmed,
            doubts: confirmed.err().map(Inexactness::Unconfirmed).into_iter().collect(),
            retention: reports.prepared.values().map(|p| p.retention.clone()).collect(),
        };
        cut.judge_commits(reports);

        let mut led = BTreeMap::new();
        for (broker, report) in &reports.released {
            let claim = |l: &Leadership| (names::key(&l.topic_id, l.partition), l.leader_epoch);
            led.extend(report.led.iter().map(|l| ((*broker, claim(l)), l.is_settled)));
        }
        let mut readers = BTreeSet::new();
        for topic in image.topics().iter() {
            let is_share = &*topic.name == SHARE_STATE_TOPIC;
            let has_groups = is_share || &*topic.name == OFFSETS_TOPIC;
            let is_internal = has_groups || &*topic.name == TRANSACTIONS_TOPIC;
            if !is_internal && !has_records_saved(&image, topic) {
                continue;
            }

            for (index, p) in topic.iter() {
                let key = (topic.id, index);
                let claim =
                    p.leader.and_then(|id| Some((id, led.get(&(id, (key, p.leader_epoch)))?)));
                let is_new =
                    p.leader_epoch == 0 && before.topics().partition(key.0, key.1).is_none();
                let has_replied = p.leader.is_some_and(|id| reports.released.contains_key(&id));
                let share = match claim {
                    Some((broker, true)) => Share::Led(broker),
                    Some((broker, false)) => Share::Unsettled(broker),
                    None if is_new && has_replied && !is_internal => Share::Empty,
                    None => Share::Missing,
                };

                let is_exact = matches!(share, Share::Led(_) | Share::Empty);
                if !is_exact {
                    cut.doubts.insert(doubt_of(topic, p.leader, reports));
                    cut.is_consistent &= !is_internal;
                }
                match share {
                    // A deposed leader lacks what its successor has acknowledged.
                    Share::Led(broker) if !is_internal && !is_confirmed => {
                        cut.partitions.insert(key, Share::Unsettled(broker));
                    }
                    _ if !is_internal => _ = cut.partitions.insert(key, share),
                    Share::Led(broker) | Share::Unsettled(broker) if has_groups => {
                        readers.insert((broker, is_share, index));
                    }
                    _ if has_groups => _ = cut.unread_shards.insert((is_share, index)),
                    _ => {}
                }
            }
        }

        for (broker, report) in &mut reports.released {
            let is_read = |group: &Group| readers.contains(&(*broker, group.is_share, group.shard));
            cut.groups.extend(std::mem::take(&mut report.groups).into_iter().filter(is_read));
        }
        cut
    }

    fn judge_commits(&mut self, reports: &Reports) {
        let stuck = reports.prepared.iter().find(|(_, prepared)| prepared.has_stuck_commit);
        for (broker, _) in reports.released.iter().filter(|(_, report)| !report.was_quiet) {
            if mutant(Mutant::CutIgnoresCommits) {
                return;
            }
            self.is_consistent = false;
            self.doubts.insert(match stuck {
                Some((stuck, _)) => Inexactness::StuckCommit(*stuck),
                None => Inexactness::Commits(*broker),
            });
        }
    }

    /// Whether another attempt may give a better cut.
    pub(super) fn may_improve(&self) -> bool {
        self.doubts.iter().any(Inexactness::may_pass)
    }

    /// The partitions in the `report` of `broker` that it is not to upload.
    pub(super) fn skipped(&self, broker: NodeId, report: &Released) -> Vec<Leadership> {
        let is_skipped = |l: &&Leadership| {
            let share = self.partitions.get(&names::key(&l.topic_id, l.partition));
            !matches!(share, Some(Share::Led(id) | Share::Unsettled(id)) if *id == broker)
        };
        report.led.iter().filter(is_skipped).cloned().collect()
    }
}

/// Why a partition of `topic` with this `leader` is not in the cut.
fn doubt_of(topic: &Topic, leader: Option<NodeId>, reports: &Reports) -> Inexactness {
    let Some(leader) = leader else { return Inexactness::Offline(Arc::clone(&topic.name)) };
    if let Some(why) = reports.unprepared.get(&leader) {
        Inexactness::Absent(leader, why.clone())
    } else if let Some(why) = reports.lost.get(&leader) {
        Inexactness::Lost(leader, why.clone())
    } else if reports.released.contains_key(&leader) {
        Inexactness::Unsettled(Arc::clone(&topic.name))
    } else {
        Inexactness::Absent(leader, "it has only just started, or has no bucket".to_owned())
    }
}
