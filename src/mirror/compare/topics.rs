//! Topics: which exist, their partitions and replicas, where their logs start, and their records.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use super::{
    Comparison, Effort,
    records::{Auditor, Extent, Verdict},
};
use crate::{
    admin::{
        Admin, AdminError,
        partitions::{EARLIEST, LATEST, TopicPartition, found},
    },
    base::ErrorCode,
    config::mirror::REPORT,
    freshness::STALE_NOTICE,
    named, plan,
    promotion::WAITING,
    replicas::factor,
    state,
    wire::api::metadata::{MetadataResponse, MetadataResponseTopic},
};

fn by_name(cluster: &MetadataResponse) -> BTreeMap<&String, &MetadataResponseTopic> {
    cluster.topics.iter().filter_map(|topic| Some((topic.name.as_ref()?, topic))).collect()
}

impl Comparison {
    /// Returns the topics that are on both sides, as source and copy.
    pub(super) fn topics(
        &mut self,
        (there, known): (&MetadataResponse, &MetadataResponse),
        copies: &BTreeSet<String>,
        selected: &BTreeSet<String>,
        hidden: &BTreeSet<String>,
        registry_topic: &str,
    ) -> BTreeSet<String> {
        let plan = plan::plan(there, known, copies, selected);
        let (mut copied, mut left_out) = (BTreeSet::new(), Vec::new());
        let mut differs =
            |name: &str, why: &str| self.differences.push(format!("topic {name} {why}"));
        plan.create.iter().for_each(|t| differs(&t.name, "is not mirrored: see the broker's log"));
        plan.grow.iter().for_each(|(name, _)| differs(name, "has more partitions at the source"));
        plan.without_id
            .iter()
            .for_each(|name| differs(name, "is not mirrored: it has no topic id"));
        for name in &plan.others {
            differs(name, plan::conflict(copies.contains(name)));
        }
        for topic in there.topics.iter().filter(|t| !t.is_internal) {
            let name = topic.name.clone().unwrap_or_default();
            if topic.error_code != ErrorCode::None && selected.contains(&name) {
                differs(
                    &name,
                    &format!("cannot be read at the source: {}", topic.error_code.name()),
                );
            } else if !plan::is_copied(topic, selected) {
                left_out.push(name);
            } else if copies.contains(&name) && !plan.others.contains(&name) {
                copied.insert(name);
            }
        }
        let at_source: BTreeSet<_> = there.topics.iter().filter_map(|t| t.name.as_ref()).collect();
        for name in hidden {
            differs(name, "is not mirrored: the mirror's user may not describe it at the source");
        }
        for name in copies.difference(hidden).filter(|name| !at_source.contains(name)) {
            differs(
                name,
                "was deleted at the source, or lost there, so this may be its last copy: keep it \
                 with --accept-differences, or delete it here if it is no longer needed",
            );
        }
        if copied.iter().all(|name| name == registry_topic) && !left_out.is_empty() {
            self.differences.push(
                "no topic is mirrored: the --topics regular expression must match the whole name"
                    .to_owned(),
            );
        }
        if !left_out.is_empty() {
            self.notes.push(format!(
                "not mirrored (excluded by --topics or a leading __): {}",
                named(&left_out)
            ));
        }
        copied
    }

    /// The partitions and replicas of the `copied` topics, in a cluster with so many `brokers`.
    pub(super) fn layouts(
        &mut self,
        (there, known): (&MetadataResponse, &MetadataResponse),
        copied: &BTreeSet<String>,
        brokers: usize,
    ) {
        let (there, known) = (by_name(there), by_name(known));
        let mut notes = BTreeMap::<String, Vec<String>>::new();
        for name in copied {
            let Some((theirs, ours)) = there.get(name).zip(known.get(name)) else { continue };
            if ours.partitions.len() > theirs.partitions.len() {
                self.differences.push(format!(
                    "topic {name} has {} partitions here and {} at the source",
                    ours.partitions.len(),
                    theirs.partitions.len()
                ));
            }
            let mut note = |text: String| notes.entry(text).or_default().push(name.clone());
            if ours.partitions.iter().any(|p| p.isr_nodes.len() < p.replica_nodes.len()) {
                note("replicas are out of sync here".to_owned());
            }
            let (ours, theirs) = (factor(ours), factor(theirs));
            if ours < theirs.min(brokers) {
                self.differences.push(format!(
                    "topic {name} has {ours} replicas here and {theirs} at the source: start all \
                     brokers here, and the mirror adds the rest"
                ));
            } else if ours != theirs {
                note(format!("the replication factor is {ours} here and {theirs} at the source"));
            }
        }
        self.notes.extend(notes.iter().map(|(note, topics)| format!("{note} ({})", named(topics))));
    }

    /// Compares where the partitions start. Returns what both sides have of each.
    pub(super) async fn extents(
        &mut self,
        (source, here): (&mut Admin, &mut Admin),
        known: &MetadataResponse,
        all: &BTreeSet<TopicPartition>,
        compacted: &BTreeSet<String>,
    ) -> Result<BTreeMap<TopicPartition, Extent>, AdminError> {
        let starts = found(here.offsets(all, EARLIEST).await?)?;
        let ends = found(here.offsets(all, LATEST).await?)?;
        let (topics, mut extents) = (by_name(known), BTreeMap::new());
        for (tp, there) in found(source.offsets(all, EARLIEST).await?)? {
            let (Some(here), Some(end), Some(topic)) =
                (starts.get(&tp), ends.get(&tp), topics.get(&tp.topic))
            else {
                continue;
            };
            if *here != there {
                self.differences
                    .push(format!("{tp} starts at offset {here} here and {there} at the source"));
            }
            let (offsets, is_compacted) = (there.max(*here)..*end, compacted.contains(&tp.topic));
            extents.insert(tp, Extent { topic_id: topic.topic_id, offsets, is_compacted });
        }
        Ok(extents)
    }

    pub(super) async fn records(
        &mut self,
        (source, here): (&mut Admin, &mut Admin),
        extents: &BTreeMap<TopicPartition, Extent>,
        effort: &Effort,
        auditor: &mut Auditor,
    ) -> Result<(), AdminError> {
        let is_required =
            |tp: &TopicPartition| effort.reads_all || effort.in_doubt.contains(&tp.topic);
        let mut order: Vec<_> = extents.iter().collect();
        order.sort_by_key(|(tp, e)| (!is_required(tp), e.offsets.end - e.offsets.start));
        let unread = order.iter().find(|(tp, e)| is_required(tp) && auditor.known(tp, e).is_none());
        if let Some((tp, _)) = unread.filter(|_| effort.deadline.is_some()) {
            let why = format!("{WAITING}the records of {tp} are being compared, within --timeout");
            state::change(here, [(REPORT, Some(why))]).await?;
        }
        let mut budget: Option<Instant> = None;
        let mut verdicts = BTreeMap::new();
        for (tp, extent) in order {
            let deadline = effort.deadline.filter(|_| is_required(tp));
            let deadline =
                deadline.unwrap_or_else(|| *budget.get_or_insert_with(Auditor::optional_deadline));
            verdicts.insert(tp, auditor.compare((source, here), tp, extent, deadline).await?);
        }
        let mut verified: BTreeSet<_> = extents.keys().map(|tp| tp.topic.clone()).collect();
        let mut skipped = Vec::new();
        for (tp, verdict) in verdicts {
            let (topic, again) = (&tp.topic, "Delete the topic here, and it is copied again");
            let why = match verdict {
                Verdict::Same => continue,
                Verdict::Different { .. } => "",
                Verdict::TooManyKeys => "it has too many keys",
                Verdict::OutOfTime => "time ran out",
            };
            let is_first = verified.remove(topic);
            match verdict {
                Verdict::Different { here, source } => self.differences.push(format!(
                    "{tp} has other records than at the source: {here} are current here and \
                     {source} there. {again}"
                )),
                _ if effort.in_doubt.contains(topic) => self.differences.push(format!(
                    "{tp} {STALE_NOTICE}. Its records are not compared: {why}. {again}"
                )),
                _ if effort.reads_all => {
                    self.differences.push(format!("the records of {tp} are not compared: {why}"));
                }
                _ if is_first => skipped.push(topic.clone()),
                _ => {}
            }
        }
        if !skipped.is_empty() {
            let topics = named(&skipped);
            self.not_compared.push(format!("the records of {topics}: add --compare-records"));
        }
        self.verified = verified;
        Ok(())
    }
}
