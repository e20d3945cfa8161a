//! What a restore would bring back, and what not.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use vltava_client::admin::partitions::TopicPartition;

use super::{
    PointChoice, Problem, Risk, Target, access::Original, choice::choose, point_plan::Sources,
};
use crate::{
    base::{Offset, PartitionId, Uuid, civil::Civil},
    config::tier::{BACKUP_AGE, ENCRYPTION_KEY, URL},
    metadata::{
        Record,
        record::decode_batch,
        tiers::{ENABLE, Head, Key, State, is_tiered},
    },
    net::bucket::StoreError,
    pb::tier::{Backup, Commit, Config, PartitionHead, Topic},
    tier::{
        Tier,
        names::{self, PartitionPrefix},
    },
};

/// Partitions that are looked at together.
pub(super) const CONCURRENCY: usize = 16;

/// The offsets of each group.
pub(super) type GroupOffsets = BTreeMap<String, BTreeMap<TopicPartition, Offset>>;

/// What the operator has chosen.
#[derive(Debug, Clone, Default)]
pub(crate) struct Choices {
    /// `--undelete`: the deleted topics that are to be restored.
    pub(crate) undeleted: Vec<String>,
    /// `--tiered`: backups that are not compacted stay in the bucket.
    pub(crate) makes_tiered: bool,
    /// `--point`.
    pub(crate) point: Option<PointChoice>,
    /// `--no-points`.
    pub(crate) ignores_points: bool,
    /// `--topic` and `--as`.
    pub(crate) copy: Option<(String, String)>,
    /// `--accept`.
    pub(crate) accepted: Vec<Risk>,
}

/// See the file's header.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// Its heads are those of the newest lists in the bucket.
    pub(super) backup: Backup,
    pub(super) records: Vec<Record>,
    /// Of each group, within the restored partitions.
    pub(super) offsets: GroupOffsets,
    pub(super) share_offsets: GroupOffsets,
    /// Topics that were neither tiered nor backed up.
    pub(super) unsaved: Vec<String>,
    /// Transactions that the end of a partition cuts, or may.
    pub(super) cuts: Vec<String>,
    /// Offsets that were beyond the end of their partition.
    pub(super) lowered: usize,
    /// What is left out or changed.
    pub(super) notes: Vec<String>,
    /// What stops the restore, unless the operator accepts it.
    pub(super) problems: Vec<Problem>,
    /// Whether the old cluster had ACLs.
    pub(super) had_acls: bool,
    /// Of a copy, and of undeleted topics: those return without their ACLs.
    pub(super) originals: Vec<Original>,
    /// Only of a restore from points, whose heads merely say where the partitions start and end.
    pub(super) sources: Option<Sources>,
}

pub(super) fn id_of(topic: &Topic) -> Uuid {
    topic.id[..].try_into().map_or(Uuid::ZERO, Uuid)
}

pub(super) fn has_acls(records: &[Record]) -> bool {
    records.iter().any(|record| matches!(record, Record::Acl { .. }))
}

pub(super) fn is_topic_tiered(topic: &Topic) -> bool {
    is_tiered(
        &topic.name,
        &topic.configs.iter().map(|c| (c.key.clone(), c.value.clone())).collect(),
    )
}

pub(super) fn head_of(topic: &Topic, partition: PartitionId) -> Option<&Head> {
    topic
        .heads
        .get(topic.heads.binary_search_by_key(&partition, |h| h.partition).ok()?)?
        .head
        .as_ref()
}

/// What the bucket has of a partition.
struct Found {
    head: Option<Head>,
    problems: Vec<String>,
}

/// The head of a partition by the bucket, which may be ahead of the backup.
async fn find(tier: &Tier, topic: &Topic, partition: PartitionId) -> Result<Found, StoreError> {
    let (known, name) = (head_of(topic, partition), format!("{}-{partition}", topic.name));
    if known.is_some_and(|head| head.state() == State::TakenOver) {
        let problems = vec![format!("{name}: its segments from Apache Kafka were never listed")];
        return Ok(Found { head: None, problems });
    }
    let known = known.cloned().unwrap_or_else(|| Head::empty(&topic.name, 0, 0));
    let prefix = PartitionPrefix::of((id_of(topic), partition), &known);
    let start = if known.is_discarded { known.end() } else { known.start };
    let is_start_known = known.sequence > 0 && (known.is_discarded || !known.is_unexplored());
    let newest = tier.newest_after(&prefix, is_start_known.then_some(start..start), &known).await?;
    let sequence = newest.sequence.max(known.sequence) + 1;
    let mut problems: Vec<_> = newest.problems.iter().map(ToString::to_string).collect();
    let head = match newest.found {
        Some((head, ..)) => Head { sequence, ..head },
        None => Head::empty(&prefix.topic, known.end(), sequence),
    };
    let end = if head.has_segments() { head.end() } else { start };
    if end < known.end() && problems.is_empty() {
        let url = tier.store.url(&prefix.segments());
        problems.push(format!("{url} lacks the offsets {end} to {}", known.end() - 1));
    }
    // What the restore leaves out, it does not release.
    let released = known.released().min(start);
    let head = Head {
        released_below: (released < head.start).then_some(released),
        restored: known.restored,
        ..head
    };
    let problems = problems.iter().map(|why| format!("{name}: {why}")).collect();
    Ok(Found { head: Some(head), problems })
}

/// The number of partitions of each topic that has lists. Some may be newer than the backup.
fn listed_topics(lists: &[String]) -> BTreeMap<Uuid, PartitionId> {
    let mut counts = BTreeMap::<Uuid, PartitionId>::new();
    for (id, partition) in lists.iter().filter_map(|name| names::key_of_list(name)) {
        let count = counts.entry(id).or_default();
        *count = (*count).max(partition.min(u16::MAX.into()) + 1);
    }
    counts
}

impl Plan {
    /// Adds the topics that have lists, but are not in the backup, to the deleted ones. Their configs
    /// are unknown, so nothing of them expires.
    async fn add_unknown(
        &mut self,
        tier: &Tier,
        listed: &BTreeMap<Uuid, PartitionId>,
    ) -> Result<(), StoreError> {
        let Backup { topics, deleted, .. } = &mut self.backup;
        let known: BTreeSet<_> = topics.iter().chain(&*deleted).map(id_of).collect();
        let replication_factor = topics.iter().map(|t| t.replication_factor).max().unwrap_or(1);
        for (id, partitions) in listed.iter().filter(|(id, _)| !known.contains(id)) {
            let name = tier.newest_root((*id, partitions - 1)).await?.folder;
            deleted.extend((!name.is_empty()).then(|| Topic {
                name,
                id: id.0.to_vec().into(),
                partitions: *partitions,
                replication_factor,
                configs: vec![Config { key: "retention.ms".into(), value: "-1".into() }],
                ..Topic::default()
            }));
        }
        Ok(())
    }

    /// Moves the deleted topics that were requested among the others.
    fn undelete(&mut self, wanted: &[String]) -> Result<(), String> {
        let Backup { topics, deleted, .. } = &mut self.backup;
        for word in wanted {
            let is_meant = |t: &mut Topic| t.name == *word || id_of(t).to_string() == *word;
            let found: Vec<_> = deleted.extract_if(.., is_meant).collect();
            let [topic] = <[Topic; 1]>::try_from(found).map_err(|found| {
                format!("--undelete {word}: {} deleted topics have that name or id", found.len())
            })?;
            if topics.iter().any(|other| other.name == topic.name) {
                return Err(format!("--undelete {word}: another topic has its name"));
            }
            topics.push(topic);
        }
        self.notes.extend(deleted.iter().map(|topic| {
            format!(
                "topic {} (id {}) was deleted, or is newer than the metadata's backup: to restore \
                 it, pass --undelete {0}",
                topic.name,
                id_of(topic)
            )
        }));
        Ok(())
    }

    /// Gives `topic` the heads that the bucket has. `listed` partitions have lists there.
    async fn find_heads(
        &mut self,
        tier: &Tier,
        topic: &mut Topic,
        listed: Option<PartitionId>,
        choices: &Choices,
    ) -> Result<(), StoreError> {
        let known = || topic.heads.iter().filter_map(|h| h.head.as_ref());
        // Other heads are those of a topic whose tiering was turned off.
        let is_backup =
            known().any(|head| head.is_backup) || (known().next().is_none() && listed.is_some());
        let is_tiered = is_topic_tiered(topic);
        if !is_tiered && !is_backup {
            topic.heads.clear();
            self.unsaved.push(topic.name.clone());
            return Ok(());
        }
        if known().any(|head| head.is_paused) {
            self.notes
                .push(format!("the backup of topic {} was turned off, or had stopped", topic.name));
        }
        let mut configs = topic.configs.iter().chain(&self.backup.retention);
        let policy = configs.find(|config| config.key == "cleanup.policy");
        let becomes_tiered = !is_tiered
            && choices.makes_tiered
            && policy.is_none_or(|p| !p.value.contains("compact"));
        topic.partitions = topic.partitions.max(listed.unwrap_or(0));
        let all = stream::iter(0..topic.partitions).map(|partition| find(tier, topic, partition));
        let found: Vec<_> = all.buffered(CONCURRENCY).collect().await;
        topic.heads.clear();
        for (partition, found) in (0..).zip(found) {
            let Found { head, problems } = found?;
            self.problems.extend(problems.into_iter().map(Problem::missing));
            let Some(head) = head else { continue };
            topic.leader_epoch = topic.leader_epoch.max(head.end_epoch);
            let is_backup = !is_tiered && !becomes_tiered;
            let head = Head { is_backup, is_restoring: is_backup, ..head };
            topic.heads.push(PartitionHead::of((id_of(topic), partition), Some(head)));
        }
        if becomes_tiered {
            topic.configs.retain(|config| config.key != ENABLE);
            topic.configs.push(Config { key: ENABLE.into(), value: "true".into() });
        }
        Ok(())
    }

    /// The `commits` of restored partitions, lowered to their ends.
    fn within(&mut self, commits: impl IntoIterator<Item = Commit>) -> GroupOffsets {
        let topics: BTreeMap<_, _> = self.backup.topics.iter().map(|t| (&t.name, t)).collect();
        let by_id: BTreeMap<_, _> = self.backup.topics.iter().map(|t| (&t.id[..], t)).collect();
        let mut offsets = GroupOffsets::new();
        for commit in commits {
            // While a coordinator is down its offsets are not uploaded, and the name may change hands.
            let topic = match commit.topic_id.is_empty() {
                true => topics.get(&commit.topic),
                false => by_id.get(&commit.topic_id[..]),
            };
            let Some(topic) = topic.filter(|topic| commit.partition < topic.partitions) else {
                continue;
            };
            let end = head_of(topic, commit.partition).map_or(0, Head::end);
            self.lowered += usize::from(commit.offset > end);
            let partition = TopicPartition::new(topic.name.clone(), commit.partition);
            offsets.entry(commit.group).or_default().insert(partition, commit.offset.min(end));
        }
        offsets
    }

    async fn read_contents(
        &mut self,
        tier: &Tier,
        listed: &BTreeMap<Uuid, PartitionId>,
        choices: &Choices,
    ) -> Result<(), StoreError> {
        let mut topics = std::mem::take(&mut self.backup.topics);
        for topic in &mut topics {
            self.find_heads(tier, topic, listed.get(&id_of(topic)).copied(), choices).await?;
        }
        self.backup.topics = topics;
        let ((groups, bad), (shares, more)) =
            (tier.all_offsets().await?, tier.all_share_offsets().await?);
        let unreadable = bad.iter().chain(&more).map(|e| format!("group offsets: {e}"));
        self.problems.extend(unreadable.map(Problem::missing));
        self.offsets = self.within(groups.into_values().flatten());
        self.share_offsets = self.within(shares);
        self.find_cuts(tier).await
    }

    pub(crate) async fn read(
        tier: &Tier,
        target: &Target,
        choices: &Choices,
    ) -> Result<Self, String> {
        let chosen =
            if choices.ignores_points { None } else { choose(tier, choices.point).await? };
        let mut plan = match chosen {
            Some(chosen) => Box::pin(Self::of_points(tier, chosen, target, choices)).await,
            None if choices.copy.is_some() => Err(format!(
                "--topic needs restore points, and {} has no complete one: see `vltava \
                 backup status`",
                tier.store.url("")
            )),
            None => Box::pin(Self::without_points(tier, target, choices)).await,
        }?;
        Box::pin(plan.note_skipped(tier)).await;
        Ok(plan)
    }

    async fn without_points(
        tier: &Tier,
        target: &Target,
        choices: &Choices,
    ) -> Result<Self, String> {
        let (backup, skipped) = tier.newest_backup().await.map_err(|e| e.to_string())?;
        let problems: Vec<_> = skipped.iter().map(ToString::to_string).collect();
        let none = || {
            format!(
                "{} has no backup of a cluster's metadata: check {URL}, or wait for the \
                 first backup if it was just turned on",
                tier.store.url("")
            )
        };
        let backup = backup.ok_or_else(|| problems.first().cloned().unwrap_or_else(none))?;
        let records = decode_batch(backup.records.clone())
            .map_err(|e| format!("the backup cannot be read: {e}"))?;
        let had_acls = has_acls(&records);
        let problems = problems.into_iter().map(Problem::missing).collect();
        let mut plan = Self { backup, records, problems, had_acls, ..Self::default() };
        let lists = tier.store.list(names::LISTS, &|name| name.ends_with(names::ROOT)).await;
        let lists = lists.map_err(|e| e.to_string())?;
        let (listed, known) = (listed_topics(&lists), plan.known_roots());
        plan.add_unknown(tier, &listed).await.map_err(|e| e.to_string())?;
        plan.undelete(&choices.undeleted)?;
        plan.read_contents(tier, &listed, choices).await.map_err(|e| e.to_string())?;
        plan.check_uploads(tier, &lists, &known).await.map_err(|e| e.to_string())?;
        let (defaults, unreadable) = tier.all_defaults().await.map_err(|e| e.to_string())?;
        plan.notes.extend(unreadable.iter().map(ToString::to_string));
        plan.merge_retention(&defaults);
        plan.keep_retention(target);
        Ok(plan)
    }

    /// The partitions that have heads, with their names.
    pub(super) fn keyed_heads(&self) -> impl Iterator<Item = (String, Key, &Head)> {
        self.backup.topics.iter().flat_map(|topic| {
            topic.heads.iter().filter_map(|h| {
                let name = format!("{}-{}", topic.name, h.partition);
                Some((name, (id_of(topic), h.partition), h.head.as_ref()?))
            })
        })
    }

    /// Where each tiered partition starts and ends.
    pub(super) fn heads(&self) -> impl Iterator<Item = (TopicPartition, &Head)> {
        self.backup.topics.iter().flat_map(|topic| {
            topic.heads.iter().filter_map(|h| {
                Some((TopicPartition::new(topic.name.as_str(), h.partition), h.head.as_ref()?))
            })
        })
    }
}

impl Plan {
    /// What its text says, for `--output json`.
    pub(crate) fn to_json(&self) -> Value {
        let count =
            |kind: fn(&Record) -> bool| self.records.iter().filter(|record| kind(record)).count();
        let point =
            self.sources.as_ref().map(|sources| super::choice::describe(&sources.point.header));
        let partitions = self.heads().map(|(partition, head)| {
            let all = head.summary();
            let has_time = head.has_segments() && all.newest_ms < i64::MAX;
            json!({
                "topic": &*partition.topic, "partition": partition.partition,
                "startOffset": head.start, "endOffset": all.end, "bytes": all.bytes,
                "newestRecordMs": has_time.then_some(all.newest_ms),
            })
        });

        json!({
            "clusterId": self.backup.cluster_id,
            "metadataMs": self.backup.taken_ms,
            "point": point,
            "partitions": partitions.collect::<Value>(),
            "acls": count(|record| matches!(record, Record::Acl { .. })),
            "credentials": count(|record| matches!(record, Record::ScramCredential { .. })),
            "omittedCredentials": self.backup.omitted_credentials,
            "quotas": count(|record| matches!(record, Record::ClientQuota { .. })),
            "groups": self.offsets.len() + self.share_offsets.len(),
            "loweredOffsets": self.lowered,
            "topicsRestoredEmpty": self.unsaved,
            "cutTransactions": self.cuts,
            "notes": self.notes,
            "problems": self.problems.iter().map(ToString::to_string).collect::<Value>(),
        })
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Backup { cluster_id, taken_ms, topics, omitted_credentials, .. } = &self.backup;
        let date = |ms: i64| Civil::from_unix_ms(ms).java_date();
        let count =
            |kind: fn(&Record) -> bool| self.records.iter().filter(|record| kind(record)).count();
        writeln!(f, "cluster {cluster_id}, with its metadata as of {}", date(*taken_ms))?;
        self.sources.iter().try_for_each(|sources| writeln!(f, "{sources}"))?;
        writeln!(
            f,
            "{} topics, {} ACLs, {} SCRAM credentials, {} quotas, {} groups ({} offsets lowered \
             to the end of their partition)",
            topics.len(),
            count(|record| matches!(record, Record::Acl { .. })),
            count(|record| matches!(record, Record::ScramCredential { .. })),
            count(|record| matches!(record, Record::ClientQuota { .. })),
            self.offsets.len() + self.share_offsets.len(),
            self.lowered,
        )?;
        let width =
            self.heads().map(|(partition, _)| partition.to_string().len()).fold(9, usize::max);
        writeln!(
            f,
            "\n{:width$} {:>14} {:>14} {:>10}  NEWEST RECORD",
            "PARTITION", "START", "END", "MIB"
        )?;
        for (partition, head) in self.heads() {
            let (partition, all) = (partition.to_string(), head.summary());
            let has_time = head.has_segments() && all.newest_ms < i64::MAX;
            let newest = if has_time { date(all.newest_ms) } else { "-".to_owned() };
            writeln!(
                f,
                "{partition:width$} {:>14} {:>14} {:>10}  {newest}",
                head.start,
                all.end,
                all.bytes.div_ceil(1 << 20)
            )?;
        }
        writeln!(f)?;
        for name in &self.unsaved {
            writeln!(f, "not tiered, so restored empty: {name}")?;
        }
        if !self.unsaved.is_empty() {
            writeln!(
                f,
                "note: transactions that wrote to those topics too are restored in part. \
                 {BACKUP_AGE} backs up every topic"
            )?;
        }
        self.cuts.iter().try_for_each(|line| writeln!(f, "cut: {line}"))?;
        if *omitted_credentials > 0 {
            writeln!(
                f,
                "not restored: {omitted_credentials} SCRAM credentials, as the old cluster had no \
                 {ENCRYPTION_KEY}"
            )?;
        }
        self.notes.iter().try_for_each(|line| writeln!(f, "note: {line}"))?;
        self.problems.iter().try_for_each(|problem| writeln!(f, "problem: {problem}"))
    }
}
