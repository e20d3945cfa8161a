//! A cluster that manages itself while faults strike: balancer runs and auto mode, decommissions,
//! witnesses, and the deletion and restoration of a topic that is being written.

use bytes::Bytes;
use vltava_app::{
    base::{NodeId, Uuid},
    controller::{Command, Policy, command::SubmitCommand},
    metadata::features,
    pb::controller::{self as pb, manage::Action},
};

use crate::{
    clients::TOPIC,
    net::{Message, Place},
    quorum::SEATS,
    world::World,
};

fn bytes(id: Uuid) -> Bytes {
    Bytes::copy_from_slice(&id.0)
}

impl World {
    pub fn policy(&self) -> Policy {
        if !self.plan.is_managed() {
            return Policy::default();
        }
        Policy {
            is_auto: self.plan.seed.is_multiple_of(3),
            dead_broker_ms: 1000,
            // No jump of a wall clock reaches it.
            undelete_ms: i64::MAX / 4,
            trusts_witnesses: true,
            history_id: Some(Uuid([7; 16])),
            ..Policy::default()
        }
    }

    /// Whether the topic that clients write to is `name`, and is deleted.
    pub fn is_restorable(&self, name: &str) -> bool {
        let mut deleted = self.quorum.image().management().deleted().values();
        name == TOPIC && deleted.any(|kept| &*kept.topic.name == TOPIC)
    }

    /// A witness names every broker that it cannot reach at this moment, with no timeout.
    pub fn witness(&self, b: usize) -> Option<pb::WitnessReport> {
        let is_silent = |other: usize| {
            let (here, there) = (Place::Broker(b), Place::Broker(other));
            let broker = &self.brokers[other];
            broker.life.is_none() || broker.paused_until > self.now || self.net.is_cut(there, here)
        };
        let all = self.quorum.image().brokers().alive().filter(|o| is_silent(self.index_of(o.id)));
        let silent = all.map(|o| pb::IsrMember { broker_id: o.id.0, broker_epoch: o.epoch });
        self.plan.is_managed().then(|| pb::WitnessReport { silent: silent.collect() })
    }

    pub fn report_usage(&mut self, b: usize) {
        let Some(life) = self.brokers[b].life.as_ref().filter(|_| self.plan.is_managed()) else {
            return;
        };
        let replicas = life.seen.iter().map(|(key, seen)| pb::ReplicaUsage {
            topic_id: bytes(key.0),
            partition: key.1,
            // Large enough to count.
            bytes: (seen.end - seen.start).unsigned_abs() << 16,
            ..Default::default()
        });
        let (id, total_bytes) = (bytes(self.brokers[b].dir_id), 1 << 40);
        let dirs =
            vec![pb::DirUsage { id, total_bytes, free_bytes: total_bytes, ..Default::default() }];
        let (broker_id, broker_epoch, seat) = (self.brokers[b].id.0, life.epoch, life.seat);
        let replicas = replicas.collect();
        let report =
            pb::ReportUsage { broker_id, broker_epoch, dirs, replicas, ..Default::default() };
        let (req, command) = (self.request(), Command::Submit(SubmitCommand::ReportUsage(report)));
        self.send(Place::Broker(b), Place::Seat(seat), Message::Request { req, command });
    }

    /// The operator's next step.
    pub fn manage(&mut self, client: usize) {
        let image = self.quorum.image().clone();
        let mut seats = (1000..).take(SEATS);
        if let Some(id) = seats.find(|id| image.brokers().controller(NodeId(*id)).is_none()) {
            let range = |(name, r): (&str, vltava_app::metadata::VersionRange)| pb::FeatureRange {
                name: name.to_owned(),
                min: r.min.into(),
                max: r.max.into(),
            };
            let registration = pb::RegisterController {
                controller_id: id,
                features: features::supported().map(range).collect(),
                ..Default::default()
            };
            return self.command(client, SubmitCommand::RegisterController(registration));
        }
        let request = |action: Action, node| pb::Manage {
            action: action.into(),
            node,
            allow_fewer_racks: true,
            lose_deleted_topics: true,
            ..Default::default()
        };
        let (management, node) = (image.management(), self.rng.below(self.brokers.len()) as i32);
        let removed = management.decommissions().next().map(|(node, _)| node.0);
        let kept = management.deleted().values().find(|kept| &*kept.topic.name == TOPIC);
        let has_groups = self.plan.share_members + self.plan.txn_partitions > 0;
        let is_healing = self.healing_since.is_some();
        let request = match (self.rng.below(60), kept, removed) {
            (n, Some(kept), _) if is_healing || n < 10 => {
                let (topic_id, name) = (bytes(kept.topic.id), TOPIC.to_owned());
                pb::Manage { topic_id, name, ..request(Action::Undelete, -1) }
            }
            (n, _, Some(node)) if is_healing || n == 10 => {
                request(Action::CancelDecommission, node)
            }
            _ if is_healing => return,
            (11..=13, ..) => request(Action::Decommission, node),
            (14..=17, ..) => request(Action::Run, -1),
            (18, ..) => request(Action::Cancel, -1),
            // The oracles of groups know no time in which the offsets are gone.
            (19, ..) if !has_groups => {
                let topic_ids = image.topics().id_of(TOPIC).map(bytes).into_iter().collect();
                return self
                    .command(client, SubmitCommand::DeleteTopics(pb::DeleteTopics { topic_ids }));
            }
            _ => return,
        };
        self.command(client, SubmitCommand::Manage(request));
    }

    /// What has not come to its end.
    pub fn management_left(&self) -> Option<String> {
        let management = self.quorum.image().management();
        let is_busy = management.run().is_some()
            || !management.moves().is_empty()
            || management.decommissions().next().is_some()
            || self.is_restorable(TOPIC);
        is_busy.then(|| format!("{management:?}"))
    }
}
