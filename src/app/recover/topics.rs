//! The topics of the recovered metadata. An old ISR proves nothing, so every partition starts
//! without a leader, and the controller compares the logs as after an unclean shutdown of all
//! replicas. What is on a disk but not in the metadata is added.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    outcome::{Gaps, derived_id},
    replicas::Replica,
    some,
    survey::Survey,
    topic_outcomes::{self, Known, TopicOutcome},
};
use crate::{
    base::{NodeId, Offset, PartitionId, Uuid},
    metadata::{
        ConfigResource, Image, PartitionRegistration, Record,
        configs::Properties,
        features::{METADATA_VERSION_DIRECTORIES, RECORDS_VERSION, RECORDS_VERSION_MANAGEMENT},
        management::{DeletedTopic, ManagementRecord},
        record::Partition,
        topics::Exceptional,
    },
};

/// A higher number in a directory's name is no partition's.
const PARTITIONS_MAX: PartitionId = 2_000_000;
/// For a deleted topic whose expiry is lost.
const KEPT_DAYS: i64 = 7;

/// By topic, the end of each partition's best surveyed log.
pub(super) type Ends = BTreeMap<Arc<str>, Vec<Offset>>;
/// The directories of one topic, by partition.
pub(super) type Holders<'a> = BTreeMap<PartitionId, Vec<(NodeId, &'a Replica)>>;

#[derive(Default)]
pub(super) struct Topics {
    pub(super) records: Vec<Record>,
    pub(super) ends: Ends,
    pub(super) report: Vec<String>,
}

struct Recovery<'a> {
    image: &'a Image,
    surveys: &'a [Survey],
    gaps: Gaps,
    out: Topics,
    /// Partitions whose complete replicas are all on nodes without a survey.
    waiting: Vec<String>,
    /// Partitions whose complete replicas were all on lost disks.
    at_risk: Vec<String>,
}

pub(super) fn recover(image: &Image, surveys: &[Survey], gaps: Gaps) -> Result<Topics, String> {
    let mut on_disk = BTreeMap::<Uuid, Holders<'_>>::new();
    for (node, r) in surveys.iter().flat_map(|s| s.replicas.iter().map(|r| (s.node, r))) {
        if !(0..PARTITIONS_MAX).contains(&r.partition) {
            let (topic, partition) = (&r.topic, r.partition);
            return Err(format!(
                "node {node} has a directory {topic}-{partition}, which cannot be a partition: \
                 move it away, and run `vltava recover plan` there again"
            ));
        }
        let assigned_dir = Some(Uuid(r.topic_id)).filter(|id| !id.is_zero());
        let id = assigned_dir
            .or_else(|| image.topics().id_of(&r.topic))
            .unwrap_or_else(|| derived_id(&r.topic));
        on_disk.entry(id).or_default().entry(r.partition).or_default().push((NodeId(node), r));
    }
    let (out, waiting, at_risk) = Default::default();
    let mut recovery = Recovery { image, surveys, gaps, out, waiting, at_risk };
    for (id, fate) in topic_outcomes::decide(image, surveys, &on_disk)? {
        let holders = on_disk.remove(&id).unwrap_or_default();
        match fate {
            TopicOutcome::Live { name, wanted } => recovery.keep_live(id, &name, &wanted, &holders),
            TopicOutcome::Deleted { name } => recovery.keep_deleted(id, name, &holders),
        }
    }
    let Recovery { mut out, waiting, at_risk, .. } = recovery;
    if !at_risk.is_empty() {
        let names = some(at_risk);
        out.report.push(format!(
            "may be lost: records of {names}, whose in-sync replicas were all on lost disks"
        ));
    }
    if !waiting.is_empty() {
        let names = some(waiting);
        out.report.push(format!(
            "offline until a node without a survey starts, or an unclean election is run: {names}"
        ));
    }
    Ok(out)
}

/// Whether the disks show that a deleted topic was restored and used after `known`.
fn has_changed(known: &[Arc<PartitionRegistration>], holders: &Holders<'_>) -> bool {
    holders.iter().any(|(partition, here)| {
        let old = usize::try_from(*partition).ok().and_then(|at| known.get(at));
        old.is_none_or(|old| {
            here.iter().any(|(id, log)| log.last_epoch > old.leader_epoch || !old.has_replica(*id))
        })
    })
}

impl Recovery<'_> {
    fn survey(&self, node: NodeId) -> Option<&Survey> {
        self.surveys.iter().find(|survey| survey.node == node.0)
    }

    /// Coordinators move offsets to another name, and brokers keep deleted logs, only from this
    /// feature level on.
    fn enable_undelete(&mut self) {
        let level = self.image.features().level(RECORDS_VERSION).max(RECORDS_VERSION_MANAGEMENT);
        self.out.records.push(Record::FeatureLevel { name: RECORDS_VERSION.into(), level });
    }

    /// Keeps a deleted topic restorable, or brokers would remove its logs.
    fn keep_deleted(&mut self, id: Uuid, name: Arc<str>, holders: &Holders<'_>) {
        let known = Known::of(self.image, id);
        let partitions = known.as_ref().map_or(&[][..], |known| &known.partitions);
        let kept = self.image.management().deleted().get(&id);
        if kept.is_some() && !has_changed(partitions, holders) {
            return;
        }

        // The record of a deletion takes the partitions from a topic.
        let interim: Arc<str> = format!("deleted:{id}").into();
        let count = self.add(&interim, id, partitions, holders);
        self.out.ends.remove(&interim);
        if let Some(kept) = kept {
            let kept = ManagementRecord::DeletedTopic(Arc::clone(&kept.topic));
            self.out.records.extend([kept.into(), Record::RemoveTopic { id }]);
            return;
        }

        self.out.report.push(format!(
            "found on disk: deleted topic {name} with {count} partition(s). It can be restored \
             for {KEPT_DAYS} days, {} its configs",
            if known.is_some() { "with" } else { "without" }
        ));
        let configs = known.map_or_else(|| keeping_all("delete"), |known| known.configs);
        let deleted_ms = self.surveys.iter().map(|survey| survey.taken_ms).max().unwrap_or(0);
        let expires_ms = deleted_ms.saturating_add(KEPT_DAYS * 86_400_000);
        let kept = DeletedTopic { id, name, configs, deleted_ms, expires_ms, is_default: false };
        self.enable_undelete();
        self.out.records.extend([
            ManagementRecord::DeletedTopic(Arc::new(kept)).into(),
            Record::RemoveTopic { id },
        ]);
    }

    /// Adds a topic under `name`. That differs from `wanted` if another topic has that name.
    fn keep_live(&mut self, id: Uuid, name: &Arc<str>, wanted: &str, holders: &Holders<'_>) {
        let mut known = Known::of(self.image, id);
        if let Some(known) = known.as_mut().filter(|known| known.is_deleted) {
            self.replace_removed(&mut known.partitions, holders);
        }
        let partitions = known.as_ref().map_or(&[][..], |known| &known.partitions);
        let count = self.add(name, id, partitions, holders);

        let is_internal = self.surveys.iter().any(|s| s.internal_partitions.contains_key(&**name));
        let policy =
            if is_internal && &**name != "__share_group_state" { "compact" } else { "delete" };
        let configs =
            known.as_ref().map_or_else(|| keeping_all(policy), |known| Arc::clone(&known.configs));
        self.out.records.extend(configs.iter().map(|(key, value)| Record::Config {
            resource: ConfigResource::topic(Arc::clone(name)),
            key: key.clone(),
            value: Some(value.clone()),
        }));
        if known.as_ref().is_some_and(|known| known.is_deleted) {
            self.out.records.push(ManagementRecord::ForgetDeletedTopic(id).into());
        }
        let renamed = match &known {
            _ if **name != *wanted => {
                format!(" (it was {wanted}, but another topic has that name)")
            }
            Some(known) if known.name != *name => format!(" (restored from {})", known.name),
            _ => String::new(),
        };
        if !renamed.is_empty() {
            self.enable_undelete();
        }
        let advice = match known.is_some() || is_internal {
            true => "",
            false => {
                ". It keeps all records until you set its configs again; check its partition count"
            }
        };
        if !renamed.is_empty() || known.as_ref().is_none_or(|known| known.is_deleted) {
            self.out.report.push(format!(
                "found on disk: topic {name}{renamed} with {count} partition(s){advice}"
            ));
        } else if count > partitions.len() {
            let line = format!("found on disk: topic {name} has {count} or more partitions");
            self.out.report.push(line);
        }
    }

    /// Replaces the replicas on brokers that were removed while the topic was deleted, as its undelete
    /// did. Brokers that have a log come first.
    fn replace_removed(&self, known: &mut [Arc<PartitionRegistration>], holders: &Holders<'_>) {
        let is_removed =
            |id: NodeId| self.image.brokers().get(id).is_none() && self.survey(id).is_none();
        for (partition, (at, p)) in (0..).zip(known.iter_mut().enumerate()) {
            let here = holders.get(&partition).map_or(&[][..], Vec::as_slice);
            // An undelete waits for a removed broker that has the only complete replica.
            let mut complete = p.isr.iter().chain(p.elr()).chain(p.last_known_elr());
            if complete.all(|id| is_removed(*id))
                && here.iter().all(|(_, log)| log.last_epoch <= p.leader_epoch)
            {
                continue;
            }

            let brokers = self.assign(at, here, usize::MAX).replicas;
            let mut spare = brokers.iter().copied().filter(|id| !p.has_replica(*id));
            let replace = |id: &NodeId| if is_removed(*id) { spare.next() } else { Some(*id) };
            let replicas: Box<[_]> = p.replicas.iter().filter_map(replace).collect();
            if replicas.is_empty() || replicas == p.replicas {
                continue;
            }

            let directory = |id: &NodeId| p.directory(*id).unwrap_or(Uuid::UNASSIGNED_DIR);
            let directories = replicas.iter().map(directory).collect();
            let mut rest = p.exceptional.as_deref().cloned().unwrap_or_default();
            (rest.adding, rest.removing) = (Vec::new(), Vec::new());
            let mut replaced = PartitionRegistration { replicas, directories, ..(**p).clone() };
            replaced.set_exceptional(rest);
            *p = Arc::new(replaced);
        }
    }

    /// Returns the topic's partition count.
    fn add(
        &mut self,
        name: &Arc<str>,
        id: Uuid,
        known: &[Arc<PartitionRegistration>],
        holders: &Holders<'_>,
    ) -> usize {
        // A partition that was never written has no directory.
        let configured = self.surveys.iter().filter(|s| !s.log_dirs.is_empty() && known.is_empty());
        let configured = configured.filter_map(|s| s.internal_partitions.get(&**name)).max();
        let last = holders.keys().next_back().map_or(0, |last| last + 1);
        let count =
            known.len().max(last.max(configured.map_or(0, |n| *n.min(&PARTITIONS_MAX))) as usize);
        let factor =
            holders.values().map(Vec::len).chain(known.first().map(|p| p.replicas.len())).max();
        self.out.records.push(Record::Topic { name: Arc::clone(name), id });
        let mut ends = Vec::with_capacity(count);
        for (partition, at) in (0..).zip(0..count) {
            let here = holders.get(&partition).map_or(&[][..], Vec::as_slice);
            let old = known
                .get(at)
                .map_or_else(|| self.assign(at, here, factor.unwrap_or(1)), |p| (**p).clone());
            let state = self.leaderless(format!("{name}-{partition}"), old, here);
            ends.push(best(here).map_or(0, |(_, replica)| replica.end));
            self.out.records.push(Record::Partition(Partition { topic_id: id, partition, state }));
        }
        self.out.ends.insert(Arc::clone(name), ends);
        count
    }

    /// An assignment for a partition that the metadata lacks.
    fn assign(
        &self,
        at: usize,
        holders: &[(NodeId, &Replica)],
        factor: usize,
    ) -> PartitionRegistration {
        let brokers =
            self.surveys.iter().filter(|s| !s.log_dirs.is_empty()).map(|s| NodeId(s.node));
        let mut spare: Vec<_> = brokers.collect();
        let rotation = at % spare.len().max(1);
        spare.rotate_left(rotation);
        spare.sort_by_key(|id| holders.iter().all(|(holder, _)| holder != id));
        spare.truncate(factor);
        PartitionRegistration::new(&spare, &vec![Uuid::ZERO; spare.len()], &spare)
    }

    /// The directory that the metadata names for a replica.
    fn directory(
        &self,
        node: NodeId,
        assigned_dir: Option<Uuid>,
        holders: &[(NodeId, &Replica)],
    ) -> Uuid {
        if self.image.features().metadata_version() < Some(METADATA_VERSION_DIRECTORIES) {
            return Uuid::ZERO;
        }
        let found = || holders.iter().filter(|(id, _)| *id == node).map(|(_, r)| Uuid(r.directory));
        let exists = |dir: &Uuid| self.survey(node).is_none_or(|s| s.log_dirs.contains(&dir.0));
        let confirmed = found().find(|dir| Some(*dir) == assigned_dir).or_else(|| found().next());
        confirmed.or_else(|| assigned_dir.filter(exists)).unwrap_or(Uuid::UNASSIGNED_DIR)
    }

    fn leaderless(
        &mut self,
        name: String,
        old: PartitionRegistration,
        holders: &[(NodeId, &Replica)],
    ) -> PartitionRegistration {
        let holds = |id: &NodeId| holders.iter().any(|(holder, _)| holder == id);
        let assigned: Vec<_> =
            holders.iter().copied().filter(|(id, _)| old.has_replica(*id)).collect();
        let rank = |found: Option<(NodeId, &Replica)>| found.map(|(_, r)| (r.last_epoch, r.end));
        let was_moved = rank(best(holders)) > rank(best(&assigned));
        let (mut replicas, mut rest) = (old.replicas.to_vec(), Exceptional::default());
        if was_moved {
            replicas.retain(|id| holds(id) || self.survey(*id).is_none());
            let added = holders.iter().map(|(id, _)| *id).filter(|id| !old.has_replica(*id));
            replicas.extend(added.collect::<BTreeSet<_>>());
        } else {
            (rest.adding, rest.removing) = (old.adding().to_vec(), old.removing().to_vec());
        }
        let best = best(if was_moved { holders } else { &assigned });
        let disk_epoch = best.map_or(-1, |(_, replica)| replica.last_epoch);

        let complete = || old.isr.iter().chain(old.elr()).chain(old.last_known_elr()).copied();
        let has_its_disk = |id: NodeId| {
            let dir = old.directory(id).filter(|dir| !dir.is_reserved());
            self.survey(id)
                .is_some_and(|s| holds(&id) || dir.is_none_or(|dir| s.log_dirs.contains(&dir.0)))
        };
        let is_covered = was_moved || disk_epoch > old.leader_epoch || complete().any(has_its_disk);
        let absent =
            complete().find(|id| !is_covered && old.has_replica(*id) && self.survey(*id).is_none());
        let present = replicas.iter().copied().find(|id| self.survey(*id).is_some());
        // The controller waits for this replica's log before it elects any.
        let last = absent
            .or_else(|| best.map(|(id, _)| id))
            .or(present)
            .or_else(|| replicas.first().copied());
        match (absent, is_covered) {
            (Some(_), _) => self.waiting.push(name),
            (None, false) => self.at_risk.push(name),
            (None, true) => {}
        }
        let dirs: Vec<_> =
            replicas.iter().map(|id| self.directory(*id, old.directory(*id), holders)).collect();
        let isr: Vec<_> = last.filter(|_| !self.image.elr_enabled()).into_iter().collect();
        let mut state = PartitionRegistration {
            leader: None,
            leader_epoch: self.gaps.epoch(old.leader_epoch.max(disk_epoch)),
            partition_epoch: self.gaps.epoch(old.partition_epoch),
            ..PartitionRegistration::new(&replicas, &dirs, &isr)
        };
        let last_known_elr = last.into_iter().collect();
        state.set_exceptional(Exceptional {
            last_known_elr,
            unclean_epoch: old.unclean_epoch(),
            ..rest
        });
        state
    }
}

/// The configs of a topic whose own are lost.
fn keeping_all(policy: &str) -> Arc<Properties> {
    let configs = [("cleanup.policy", policy), ("retention.ms", "-1"), ("retention.bytes", "-1")];
    Arc::new(configs.map(|(key, value)| (key.to_owned(), value.to_owned())).into())
}

/// The log with the newest epoch, and the longest of those.
fn best<'a>(holders: &[(NodeId, &'a Replica)]) -> Option<(NodeId, &'a Replica)> {
    holders.iter().copied().max_by_key(|(_, replica)| (replica.last_epoch, replica.end))
}
