//! Metrics of the metadata quorum, and those of the cluster that the active controller reports.

use std::{collections::BTreeMap, fmt};

use super::{page::Page, recent::Recent, subject::Subject, table as t};
use crate::{
    base::{NodeId, counters},
    metadata::{History, Image},
    quorum::{Election, MetadataSource as _, Quorum, STATISTICS},
};

pub(super) fn write(subject: &Subject, recent: Option<Recent>, page: &mut Page<'_>) -> fmt::Result {
    let Some(source) = subject.metadata.get() else { return Ok(()) };
    let leader = subject.active_controller();
    let election = subject.quorum.get().map(|quorum| quorum.election());
    let state = state(subject.settings.node_id, leader, election);
    let id = |node: Option<NodeId>| Some(node.map_or(-1, |node| node.0));
    page.each(&t::QUORUM_STATE, [([("current_state", state)], 1)])?;
    page.one(&t::QUORUM_LEADER, id(leader))?;
    page.one(&t::QUORUM_VOTE, id(election.and_then(|e| e.voted_for)))?;
    let epoch = source.leadership().borrow().epoch;
    page.one(&t::QUORUM_EPOCH, Some(epoch))?;
    page.one(&t::APPEND_RATE, recent.map(|r| r.appends_per_second))?;
    page.one(&t::FETCH_RATE, recent.map(|r| r.fetches_per_second))?;
    page.one(&t::COMMIT_LATENCY, recent.map(|r| r.commit_ms))?;
    page.one(&t::CHANNEL_IN, Some(STATISTICS.bytes_in.get()))?;
    page.one(&t::CHANNEL_OUT, Some(STATISTICS.bytes_out.get()))?;
    page.one(&t::CHANNEL_REQUESTS, Some(STATISTICS.requests.get()))?;
    page.one(&t::CHANNEL_RESPONSES, Some(STATISTICS.responses.get()))?;
    match subject.quorum.get() {
        Some(quorum) => write_controller(subject, quorum, page),
        None => {
            let committed = Some(source.high_watermark()).filter(|end| *end != i64::MAX);
            page.one(&t::QUORUM_COMMITTED, committed)?;
            page.one(&t::QUORUM_END, Some(source.image().position.offset + 1))
        }
    }
}

/// Kafka's name for the node's state. `election` is `None` on a node that is only a broker.
fn state(own: NodeId, leader: Option<NodeId>, election: Option<Election>) -> &'static str {
    match (leader, election.filter(|e| e.is_voter)) {
        (Some(leader), Some(_)) if leader == own => "leader",
        (_, None) => "observer",
        (Some(_), _) => "follower",
        (None, Some(election)) if election.is_candidate => "candidate",
        (None, _) => "unattached",
    }
}

fn write_controller(subject: &Subject, quorum: &Quorum, page: &mut Page<'_>) -> fmt::Result {
    let node = subject.settings.node_id;
    let leads = quorum.leadership().borrow().is_self;
    page.one(&t::ACTIVE, Some(leads))?;
    page.one(&t::ELECTIONS, Some(counters::ELECTIONS.get()))?;
    page.one(&t::UNCLEAN_ELECTIONS, Some(counters::UNCLEAN_ELECTIONS.get()))?;
    let seen = quorum.describe();
    page.one(&t::QUORUM_COMMITTED, Some(seen.high_watermark))?;
    let end = seen.voters.iter().chain(&seen.observers).find(|v| v.id == node);
    let end = end.map(|own| own.log_end_offset);
    page.one(&t::QUORUM_END, end)?;
    if !leads {
        return Ok(());
    }
    write_cluster(&quorum.image(), page)?;
    let silence_ms = i64::try_from(subject.silence_max().as_millis()).unwrap_or(i64::MAX);
    let contact_since = subject.now().wall_ms.saturating_sub(silence_ms);
    let voters =
        || seen.voters.iter().map(|v| (v, v.id == node || v.last_fetch_ms >= contact_since));
    page.each(&t::VOTER_UP, voters().map(|(v, is_up)| ([("voter", v.id.0)], is_up)))?;
    // The last position of a dead voter would show it as caught up.
    let responsive = voters().filter(|(v, is_up)| *is_up && v.id != node);
    let lags = responsive.filter_map(|(v, _)| {
        Some(([("voter", v.id.0)], end?.saturating_sub(v.log_end_offset).max(0)))
    });
    page.each(&t::VOTER_LAG, lags)
}

fn write_cluster(image: &Image, page: &mut Page<'_>) -> fmt::Result {
    let partitions = || image.topics().iter().flat_map(|topic| topic.partitions.iter());
    let leaderless = partitions().filter(|p| p.leader.is_none()).count();
    page.one(&t::OFFLINE_PARTITIONS, Some(leaderless))?;
    page.one(&t::TOPICS, Some(image.topics().len()))?;
    page.one(&t::PARTITIONS, Some(image.topics().partition_count()))?;
    let elsewhere = partitions().filter(|p| p.leader != p.replicas.first().copied()).count();
    page.one(&t::IMBALANCE, Some(elsewhere))?;
    let mut replicas: BTreeMap<_, usize> = image.brokers().iter().map(|b| (b.id, 0)).collect();
    partitions().flat_map(|p| &p.replicas).for_each(|id| *replicas.entry(*id).or_default() += 1);
    page.each(&t::BROKER_REPLICAS, replicas.into_iter().map(|(id, n)| ([("broker", id.0)], n)))?;
    let management = image.management();
    page.one(&t::BALANCER_RUNNING, Some(management.run().is_some()))?;
    page.one(&t::BALANCER_MOVES, Some(management.moves().len()))?;
    page.one(&t::DECOMMISSIONS, Some(management.leaving().count()))?;
    page.one(&t::DELETED_TOPICS, Some(management.deleted().len()))?;
    page.one(&t::RECOVERIES, Some(History::of(image).map_or(0, |h| i64::from(h.generation))))?;
    let alive = image.brokers().alive().count();
    page.one(&t::ACTIVE_BROKERS, Some(alive))?;
    page.one(&t::FENCED_BROKERS, Some(image.brokers().len() - alive))?;
    page.each(&t::BROKER_FENCED, image.brokers().iter().map(|b| ([("broker", b.id.0)], b.fenced)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_have_kafkas_names() {
        let voter = Election { is_voter: true, is_candidate: false, voted_for: Some(NodeId(1)) };
        let of = |leader: Option<i32>, election| state(NodeId(1), leader.map(NodeId), election);
        assert_eq!(of(Some(1), Some(voter)), "leader");
        assert_eq!(of(Some(2), Some(voter)), "follower");
        assert_eq!(of(None, Some(voter)), "unattached");
        assert_eq!(of(None, Some(Election { is_candidate: true, ..voter })), "candidate");
        assert_eq!(of(Some(2), Some(Election { is_voter: false, ..voter })), "observer");
        assert_eq!(of(None, None), "observer");
    }
}
