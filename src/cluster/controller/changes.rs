//! What the active controller logs of committed metadata: topics, leaders, brokers, configs, features.
//! Pure. The audit log says who requested a change.

use std::collections::BTreeMap;

use crate::{
    base::NodeId,
    metadata::{
        BrokerRegistration, Delta, History, Image, PartitionRegistration,
        features::{
            METADATA_VERSION, RECORDS_VERSION, RECORDS_VERSION_MANAGEMENT,
            RECORDS_VERSION_SECURITY, SHARE_VERSION, STREAMS_VERSION,
        },
    },
};

/// Objects that one line names. A broker failure moves thousands of leaders at once.
const NAMED: usize = 20;

/// The log lines for one delta.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Changes {
    pub(super) lines: Vec<String>,
    pub(super) warnings: Vec<String>,
    pub(super) elections: u64,
    pub(super) unclean_elections: u64,
}

/// How many objects there are, and the first of them.
#[derive(Debug, Default)]
struct Names(usize, Vec<String>);

impl Names {
    fn add(&mut self, name: impl FnOnce() -> String) {
        self.0 += 1;
        if self.1.len() < NAMED {
            self.1.push(name());
        }
    }

    fn text(&self) -> String {
        match self.0 - self.1.len() {
            0 => self.1.join(", "),
            more => format!("{} and {more} more", self.1.join(", ")),
        }
    }
}

fn broker_change(
    old: Option<&BrokerRegistration>,
    new: Option<&BrokerRegistration>,
) -> Option<&'static str> {
    let Some(new) = new else { return Some("was unregistered") };
    let Some(old) = old.filter(|old| old.epoch == new.epoch) else { return Some("registered") };
    match (old.fenced, new.fenced) {
        (false, true) if old.in_controlled_shutdown => {
            Some("was fenced after its controlled shutdown")
        }
        (false, true) => Some("was fenced: it stopped, failed, or sent no heartbeat in time"),
        (true, false) => Some("was unfenced"),
        _ => (new.in_controlled_shutdown && !old.in_controlled_shutdown)
            .then_some("began a controlled shutdown"),
    }
}

/// Why the leader of a partition changed, as far as the metadata shows it.
fn cause(image: &Image, old: &PartitionRegistration, new: &PartitionRegistration) -> &'static str {
    let Some(before) = old.leader else { return "a replica is available again" };
    match image.brokers().get(before) {
        None => "the old leader was unregistered",
        Some(broker) if broker.in_controlled_shutdown => "the old leader is shutting down",
        Some(broker) if broker.fenced => "the old leader was fenced",
        Some(_) if !new.has_replica(before) => "the partition was reassigned",
        Some(_) if !new.isr.contains(&before) => {
            "the old leader's replica is offline, stalled or corrupt, or no broker can reach it"
        }
        Some(_) if new.leader == new.replicas.first().copied() => "preferred leader election",
        Some(_) => "the old leader resigned",
    }
}

impl Changes {
    pub(super) fn of(delta: &Delta) -> Self {
        let mut out = Self::default();
        for (id, old, new) in delta.changed_brokers() {
            out.lines.extend(broker_change(old, new).map(|what| format!("Broker {id} {what}")));
        }
        let (mut created, mut deleted, mut configs) =
            (Names::default(), Names::default(), Names::default());
        for topic in delta.created_topics() {
            created.add(|| {
                format!("{} (id {}, {} partitions)", topic.name, topic.id, topic.partition_count())
            });
        }
        delta
            .deleted_topics()
            .for_each(|topic| deleted.add(|| format!("{} (id {})", topic.name, topic.id)));
        let is_new_or_gone =
            |name: &str| delta.base().topics().id_of(name) != delta.image().topics().id_of(name);
        let changed = delta.changed_configs().filter(|resource| !History::is_stored_in(resource));
        for resource in changed.filter(|resource| !is_new_or_gone(&resource.name)) {
            configs.add(|| resource.to_string().escape_debug().to_string().replace("\\'", "'"));
        }
        for (what, names) in [
            ("Created topic", created),
            ("Deleted topic", deleted),
            ("Updated the configs of", configs),
        ] {
            out.lines.extend((names.0 > 0).then(|| format!("{what} {}", names.text())));
        }
        out.leaders(delta);
        out.isr_removals(delta);
        if delta.management_changed() {
            out.management(delta);
        }
        if delta.features_changed() {
            out.features(delta);
        }
        out
    }

    fn leaders(&mut self, delta: &Delta) {
        let mut moves = BTreeMap::<(Option<NodeId>, Option<NodeId>, bool, &str), Names>::new();
        for diff in delta.changed_partitions() {
            let Some((old, new)) =
                diff.old.zip(diff.new).filter(|(old, new)| old.leader != new.leader)
            else {
                continue;
            };
            let is_unclean = new.leader.is_some() && new.unclean_epoch() == Some(new.leader_epoch);
            self.elections += u64::from(new.leader.is_some());
            self.unclean_elections += u64::from(is_unclean);
            let key = (old.leader, new.leader, is_unclean, cause(delta.image(), old, new));
            moves.entry(key).or_default().add(|| format!("{}-{}", diff.topic, diff.partition));
        }
        for ((from, to, is_unclean, cause), names) in moves {
            let (from, names) =
                (from.map_or_else(|| "none".to_owned(), |id| id.to_string()), names.text());
            match to {
                None => self.warnings.push(format!(
                    "Partitions are offline, as {cause} (broker {from}) and no replica is \
                     eligible: {names}"
                )),
                Some(to) if is_unclean => self.warnings.push(format!(
                    "Unclean leader election of broker {to}, so committed records may be lost: \
                     {names}"
                )),
                Some(to) => self
                    .lines
                    .push(format!("Leader changed from {from} to {to} ({cause}): {names}")),
            }
        }
    }

    /// Removals that the controller decides. A leader logs those that it requests.
    fn isr_removals(&mut self, delta: &Delta) {
        let mut removals = BTreeMap::<(NodeId, &str), Names>::new();
        for diff in delta.changed_partitions() {
            let Some((old, new)) = diff.old.zip(diff.new) else { continue };
            for id in old.isr.iter().filter(|id| !new.isr.contains(id)) {
                let cause = match delta.image().brokers().get(*id) {
                    None => "was unregistered",
                    Some(broker) if broker.in_controlled_shutdown => "is shutting down",
                    Some(broker) if broker.fenced => "was fenced",
                    Some(_) => continue,
                };
                let name = || format!("{}-{}", diff.topic, diff.partition);
                removals.entry((*id, cause)).or_default().add(name);
            }
        }
        for ((id, cause), names) in removals {
            self.lines.push(format!("Shrinking ISR, as broker {id} {cause}: {}", names.text()));
        }
    }

    fn management(&mut self, delta: &Delta) {
        let (old, new) = (delta.base().management(), delta.image().management());
        match (old.run(), new.run()) {
            (None, Some(_)) => self.lines.push("Started a balancer run".to_owned()),
            (Some(_), None) => self.lines.push("Ended the balancer run".to_owned()),
            _ => {}
        }
        for (node, state) in new.decommissions() {
            if old.decommission(node).is_none_or(|before| before.is_done != state.is_done) {
                let verb = if state.is_done { "Completed" } else { "Started" };
                self.lines.push(format!("{verb} the decommission of node {node}"));
            }
        }
        let cancelled = old.leaving().filter(|node| new.decommission(*node).is_none());
        self.lines
            .extend(cancelled.map(|node| format!("Cancelled the decommission of node {node}")));
        let mut started = BTreeMap::<&str, Names>::new();
        for (key, m) in new.moves().iter().filter(|(key, _)| !old.moves().contains_key(*key)) {
            let topic = delta.image().topics().by_id(key.0).map_or("", |topic| &topic.name);
            started.entry(m.goal.name()).or_default().add(|| format!("{topic}-{}", key.1));
        }
        for (goal, names) in started {
            self.lines.push(format!("Moving replicas (goal: {goal}) of {}", names.text()));
        }
        for (id, kept) in old.deleted().iter().filter(|(id, _)| !new.deleted().contains_key(*id)) {
            let name = &kept.topic.name;
            self.lines.push(match delta.image().topics().by_id(*id) {
                Some(topic) => format!("Restored the deleted topic {name} as {}", topic.name),
                None => format!(
                    "Purged the deleted topic {name} (id {id}): it expired, an operator asked, a \
                     disk is over 90 % full, or too many are kept"
                ),
            });
        }
    }

    fn features(&mut self, delta: &Delta) {
        let (old, new) = (delta.base().features(), delta.image().features());
        for (name, level) in old.iter().filter(|(name, _)| new.iter().all(|(n, _)| n != *name)) {
            self.lines.push(format!("Feature {name} changed from level {level} to 0"));
        }
        let mut causes = Vec::new();
        for (name, level) in new.iter().filter(|(name, level)| old.level(name) != *level) {
            let before = old.level(name);
            self.lines.push(format!("Feature {name} changed from level {before} to {level}"));
            causes.extend(match (&**name, level) {
                (RECORDS_VERSION, RECORDS_VERSION_SECURITY) => {
                    Some(first_security_record(delta.image()).to_owned())
                }
                (RECORDS_VERSION, RECORDS_VERSION_MANAGEMENT) => {
                    Some("the first balancer run, decommission or restorable topic".to_owned())
                }
                (RECORDS_VERSION, crate::metadata::features::RECORDS_VERSION_TIERS) => {
                    Some("the first tiered partition".to_owned())
                }
                (RECORDS_VERSION, crate::metadata::features::RECORDS_VERSION_KEPT_MARKERS) => {
                    Some("a backup, a restorable topic's transaction, or `undelete --as`".into())
                }
                (RECORDS_VERSION, crate::metadata::features::RECORDS_VERSION_POINTS) => {
                    Some("restore points".to_owned())
                }
                (RECORDS_VERSION, _) => Some("a producer id reset".to_owned()),
                (METADATA_VERSION | SHARE_VERSION | STREAMS_VERSION, _) => {
                    Some(format!("{name}={level}"))
                }
                _ => None,
            });
        }
        let (before, level) = (old.format_level(), new.format_level());
        // A new cluster has no older binary to return to.
        if level > before && old.metadata_version().is_some() {
            self.warnings.push(format!(
                "Metadata format level rose from {before} to {level} because of {}: Vltava \
                 releases of an older data format can no longer read the metadata",
                causes.join(", ")
            ));
        }
    }
}

fn first_security_record(image: &Image) -> &'static str {
    if !image.quotas().is_empty() {
        "the first quota"
    } else if !image.acls().is_empty() {
        "the first ACL"
    } else if !image.tokens().is_empty() {
        "the first delegation token"
    } else {
        "the first SCRAM user"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::Uuid,
        metadata::{Position, Record, loader::image_of, record::Partition},
    };

    fn image(leader: i32) -> Image {
        let (id, replicas) = (Uuid([7; 16]), [NodeId(1), NodeId(2)]);
        let partition = |partition| {
            let mut state = PartitionRegistration::new(&replicas, &[Uuid::ZERO; 2], &replicas);
            state.leader = Some(NodeId(leader));
            Record::Partition(Partition { topic_id: id, partition, state })
        };
        let records =
            [Record::Topic { name: "t".into(), id }].into_iter().chain((0..5000).map(partition));
        image_of(Position::START, records).unwrap()
    }

    #[test]
    fn thousands_of_elections_are_one_line() {
        let changes = Changes::of(&Delta::between(&image(1), &image(2)));
        let [line] = &changes.lines[..] else { panic!("{changes:?}") };
        assert!(line.starts_with(
            "Leader changed from 1 to 2 (the old leader was unregistered): t-0, t-1,"
        ));
        assert!(line.ends_with("t-19 and 4980 more"));
        assert_eq!((changes.elections, changes.unclean_elections), (5000, 0));
    }
}
