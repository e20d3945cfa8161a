//! A member of a group with the consumer protocol (KIP-848, `ConsumerMembershipManager`), as a
//! state machine. No I/O and no clock.
//!
//! Early heartbeats slow down without `base::Backoff`, because each response sets their maximum.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use super::{
    handover::{Change, Handover, Owned},
    settings::{Settings, millis},
};
use crate::{
    ClientError,
    base::{ErrorCode, Uuid},
    wire::api::consumer_groups::{
        ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatTopicPartitions,
    },
};

#[derive(Debug)]
pub(super) struct Member {
    settings: Settings,
    pub(super) handover: Handover,
    pub(super) id: String,
    /// 0 before it has joined.
    pub(super) epoch: i32,
    topics: BTreeSet<String>,
    /// The topics and partitions in the last heartbeat that had a response.
    reported: Option<(BTreeSet<String>, Owned)>,
    /// The coordinator's assignment, by topic id.
    target: Option<BTreeSet<(Uuid, i32)>>,
    names: BTreeMap<Uuid, Arc<str>>,
    /// What the consumer was last given.
    assigned: Option<Owned>,
    interval: Duration,
    /// The pause of a member that still waits for partitions; it doubles each time.
    soon: Duration,
}

impl Member {
    pub(super) fn new(settings: Settings, id: String) -> Self {
        Self {
            settings,
            handover: Handover::default(),
            id,
            epoch: 0,
            topics: BTreeSet::new(),
            reported: None,
            target: None,
            names: BTreeMap::new(),
            assigned: None,
            interval: Duration::from_secs(5),
            soon: Duration::from_millis(50),
        }
    }

    pub(super) fn subscribe(&mut self, topics: &BTreeSet<String>) {
        self.topics.clone_from(topics);
    }

    /// Whether a heartbeat should not wait for the interval.
    pub(super) fn has_news(&self) -> bool {
        let is_known =
            |(topics, owned): &(_, _)| *topics == self.topics && *owned == self.handover.owned;
        !self.reported.as_ref().is_some_and(is_known)
    }

    /// `None` while a fenced member has yet to give up its partitions.
    pub(super) fn heartbeat_request(&mut self) -> Option<ConsumerGroupHeartbeatRequest> {
        if self.handover.is_lost() {
            return None;
        }
        // Only changes are sent, and everything again after a heartbeat without a response.
        let (is_full, has_news) = (self.reported.is_none(), self.has_news());
        let settings = &self.settings;
        self.reported = None;
        Some(ConsumerGroupHeartbeatRequest {
            group_id: settings.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: settings.instance.clone().filter(|_| is_full),
            rack_id: settings.rack.clone().filter(|_| is_full),
            rebalance_timeout_ms: if is_full { millis(settings.rebalance_timeout) } else { -1 },
            subscribed_topic_names: has_news.then(|| self.topics.iter().cloned().collect()),
            subscribed_topic_regex: None,
            server_assignor: settings.remote_assignor.clone().filter(|_| is_full),
            topic_partitions: has_news.then(|| by_topic(&self.handover.owned)),
        })
    }

    pub(super) fn on_heartbeat(
        &mut self,
        response: ConsumerGroupHeartbeatResponse,
    ) -> Result<(), ClientError> {
        match response.error_code {
            ErrorCode::None => {}
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => {
                (self.epoch, self.target, self.assigned) = (0, None, None);
                self.handover.withdraw(Change::Lose);
                return Ok(());
            }
            code => {
                let group = || format!("group {}", self.settings.group);
                return ClientError::check(code, response.error_message.or_else(|| Some(group())));
            }
        }
        self.reported = Some((self.topics.clone(), self.handover.owned.clone()));
        self.epoch = response.member_epoch;
        let interval = u64::try_from(response.heartbeat_interval_ms).unwrap_or(5000);
        self.interval = Duration::from_millis(interval);
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            let all = topics.flat_map(|t| t.partitions.into_iter().map(move |p| (t.topic_id, p)));
            self.target = Some(all.collect());
        }
        Ok(())
    }

    /// The assigned topics whose names are not known yet.
    pub(super) fn unnamed(&self) -> BTreeSet<Uuid> {
        let ids = self.target.iter().flatten().map(|(id, _)| *id);
        ids.filter(|id| !self.names.contains_key(id)).collect()
    }

    /// Hands the assignment to the consumer, as far as its topics have names. The coordinator sends
    /// it only once, so the rest is kept until a broker's metadata has them.
    pub(super) fn reconcile(&mut self, name_of: impl Fn(Uuid) -> Option<Arc<str>>) {
        let named = self.unnamed().into_iter().filter_map(|id| Some((id, name_of(id)?)));
        self.names.extend(named);
        let Some(target) = &self.target else { return };
        let named =
            target.iter().filter_map(|(id, p)| Some(((self.names.get(id)?.clone(), *p), *id)));
        let owned: Owned = named.collect();
        if self.assigned.as_ref() != Some(&owned) {
            self.assigned = Some(owned.clone());
            self.handover.push(Change::Assign(owned));
        }
    }

    /// The time until the next heartbeat.
    pub(super) fn next_pause(&mut self) -> Duration {
        if self.assigned.as_ref().is_some_and(|owned| !owned.is_empty())
            && self.unnamed().is_empty()
        {
            return self.interval;
        }
        // What other members give up is assigned with a later heartbeat.
        self.soon = (self.soon * 2).min(self.interval);
        self.soon
    }

    pub(super) fn leave_request(&self) -> Option<ConsumerGroupHeartbeatRequest> {
        (self.epoch > 0).then(|| ConsumerGroupHeartbeatRequest {
            group_id: self.settings.group.clone(),
            member_id: self.id.clone(),
            // A static member leaves temporarily.
            member_epoch: if self.settings.instance.is_some() { -2 } else { -1 },
            instance_id: self.settings.instance.clone(),
            rebalance_timeout_ms: -1,
            ..ConsumerGroupHeartbeatRequest::default()
        })
    }
}

fn by_topic(owned: &Owned) -> Vec<HeartbeatTopicPartitions> {
    let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    for ((_, partition), id) in owned {
        topics.entry(*id).or_default().push(*partition);
    }
    let topics = topics.into_iter();
    topics.map(|(topic_id, partitions)| HeartbeatTopicPartitions { topic_id, partitions }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::settings::tests::of;

    const ID: Uuid = Uuid([1; 16]);

    fn assigned() -> Member {
        let mut member = Member::new(of("").unwrap(), "m".to_owned());
        member.subscribe(&["t".to_owned()].into());
        assert_eq!(member.heartbeat_request().unwrap().subscribed_topic_names.unwrap(), ["t"]);
        let mut response = ConsumerGroupHeartbeatResponse { member_epoch: 1, ..Default::default() };
        let topic = HeartbeatTopicPartitions { topic_id: ID, partitions: vec![0] };
        response.assignment.get_or_insert_default().topic_partitions.push(topic);
        member.on_heartbeat(response).unwrap();
        member
    }

    #[test]
    fn an_assignment_waits_for_the_name_of_its_topic() {
        let mut member = assigned();
        member.reconcile(|_| None);
        member.reconcile(|_| Some("t".into()));
        member.reconcile(|_| None);
        let changes = Vec::from_iter(std::iter::from_fn(|| member.handover.next_unsent()));
        assert_eq!(changes, [Owned::new(), [(("t".into(), 0), ID)].into()].map(Change::Assign));
        assert!(!member.has_news(), "it is acknowledged only when the consumer has it");
        member.handover.on_applied();
        member.handover.on_applied();
        assert_eq!(
            member.heartbeat_request().unwrap().topic_partitions.unwrap()[0].partitions,
            [0]
        );
    }

    #[test]
    fn a_fenced_member_rejoins_after_the_consumer_has_stopped_reading() {
        let mut member = assigned();
        member.reconcile(|_| Some("t".into()));
        member.handover.on_applied();
        member.heartbeat_request();
        let error_code = ErrorCode::FencedMemberEpoch;
        let fenced = ConsumerGroupHeartbeatResponse { error_code, ..Default::default() };
        member.on_heartbeat(fenced).unwrap();
        assert!(member.heartbeat_request().is_none());
        member.handover.on_applied();
        let join = member.heartbeat_request().unwrap();
        assert_eq!((join.member_epoch, join.topic_partitions), (0, Some(Vec::new())));
    }
}
