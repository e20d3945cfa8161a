//! Redirects clients that called the wrong broker (KIP-951; `KafkaApis.getCurrentLeader`).

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    base::{ErrorCode, NodeId, PartitionId, Uuid},
    metadata::Image,
    replica::succession::{self, Successor},
    server::context::{Broker, Caller},
    wire::api::{
        metadata::MetadataResponse,
        produce::{LeaderIdAndEpoch, NodeEndpoint},
    },
};

/// The leaders that one response names.
pub(super) struct Leaders<'a> {
    broker: &'a Broker,
    image: Arc<Image>,
    listener: &'a str,
    named: BTreeSet<NodeId>,
    /// Where they listen.
    pub(super) endpoints: Vec<NodeEndpoint>,
    /// Whether the image still says that this broker leads a partition whose replica has resigned:
    /// the next one is about to be shown.
    pub(super) is_behind: bool,
}

impl<'a> Leaders<'a> {
    pub(super) fn new(broker: &'a Broker, caller: &'a Caller) -> Self {
        let (named, endpoints) = (BTreeSet::new(), Vec::new());
        let (image, listener) = (broker.image(), &*caller.listener);
        Self { broker, image, listener, named, endpoints, is_behind: false }
    }

    /// Whether `code` redirects a client to another leader.
    pub(super) const fn sends_away(code: ErrorCode) -> bool {
        matches!(code, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch)
    }

    /// The leader of a partition whose topic was named by id or by name, for a client that gets
    /// `code`: -1 where nobody leads, or it is not known who.
    pub(super) fn of(
        &mut self,
        (id, name): (Uuid, &str),
        partition: PartitionId,
        code: ErrorCode,
    ) -> LeaderIdAndEpoch {
        let topics = self.image.topics();
        let id = if id.is_zero() { topics.id_of(name) } else { Some(id) };
        let Some(id) = id.filter(|_| Self::sends_away(code)) else {
            return LeaderIdAndEpoch::default();
        };
        let known = topics.partition(id, partition).map(|p| (p.leader, p.leader_epoch));
        // A replica hears of a new leader before the image is shown.
        let reported = self.broker.replicas.by_id(id, partition).and_then(|slot| slot.leader());
        let reported = reported.map(|(leader, epoch)| (Some(leader), epoch));
        let Some((leader, leader_epoch)) = reported.or(known) else {
            return LeaderIdAndEpoch::default();
        };
        let successor = succession::successor(&self.broker.replicas, (id, partition), leader_epoch);
        let (leader, leader_epoch) =
            successor.map_or((leader, leader_epoch), |s| (s.leader, s.epoch));
        // This broker has just said that it does not lead.
        let is_wrong = |leader: &NodeId| {
            *leader == self.broker.node_id && code == ErrorCode::NotLeaderOrFollower
        };
        if leader.as_ref().is_some_and(is_wrong) {
            self.is_behind |= reported.is_none();
            return LeaderIdAndEpoch::default();
        }
        if let Some(leader) = leader
            && self.named.insert(leader)
        {
            self.endpoints.extend(endpoint(&self.image, leader, self.listener));
        }
        LeaderIdAndEpoch { leader_id: leader.map_or(-1, |l| l.0), leader_epoch }
    }
}

/// Who has replaced this broker as the leader of a partition, although `image` does not show it.
pub(super) fn successor(
    broker: &Broker,
    image: &Image,
    topic: &str,
    partition: PartitionId,
) -> Option<Successor> {
    if !succession::has_successors(&broker.replicas) {
        return None;
    }

    let topic = image.topics().by_name(topic)?;
    let known = topic.partition(partition)?.leader_epoch;
    succession::successor(&broker.replicas, (topic.id, partition), known)
}

/// Takes this broker's successors into `response`, so that clients go to them.
pub(super) fn name_successors(broker: &Broker, response: &mut MetadataResponse) {
    if !succession::has_successors(&broker.replicas) {
        return;
    }

    for topic in &mut response.topics {
        for p in &mut topic.partitions {
            let key = (topic.topic_id, p.partition_index);
            let Some(next) = succession::successor(&broker.replicas, key, p.leader_epoch) else {
                continue;
            };
            let is_listed = |id: &NodeId| response.brokers.iter().any(|b| b.node_id == id.0);
            p.leader_epoch = next.epoch;
            match next.leader.filter(is_listed) {
                Some(leader) => p.leader_id = leader.0,
                None => (p.leader_id, p.error_code) = (-1, ErrorCode::LeaderNotAvailable),
            }
        }
    }
}

/// Where `node` listens for clients of `listener`.
pub(super) fn endpoint(image: &Image, node: NodeId, listener: &str) -> Option<NodeEndpoint> {
    let broker = image.brokers().get(node).filter(|b| !b.fenced)?;
    let at = broker.endpoint(listener)?;
    Some(NodeEndpoint {
        node_id: node.0,
        host: at.host.to_string(),
        port: i32::from(at.port),
        rack: broker.rack.as_deref().map(str::to_owned),
    })
}
