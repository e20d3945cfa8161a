//! What a restore would bring back, and what not.

use std::{collections::BTreeMap, fmt};

use futures::{StreamExt as _, stream};
use vltava_client::admin::partitions::TopicPartition;

use super::Target;
use crate::{
    base::{Offset, PartitionId, Uuid, civil::Civil},
    config::tier::{ENCRYPTION_KEY, URL},
    metadata::{
        Record,
        record::decode_batch,
        tiers::{Head, is_tiered},
    },
    net::bucket::StoreError,
    pb::tier::{Backup, PartitionHead, Topic},
    tier::{
        Tier,
        names::{self, Folder},
    },
};

/// Partitions that are looked at together.
const CONCURRENCY: usize = 16;

/// See the file's header.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// Its heads are those of the newest lists in the bucket.
    pub(super) backup: Backup,
    pub(super) records: Vec<Record>,
    /// Of each group, within the restored partitions.
    pub(super) offsets: BTreeMap<String, BTreeMap<TopicPartition, Offset>>,
    /// Offsets that were beyond the end of their partition.
    lowered: usize,
    /// What is left out or changed.
    pub(super) notes: Vec<String>,
    /// Objects that are missing or truncated, and topics that would expire.
    pub(crate) problems: Vec<String>,
}

fn id_of(topic: &Topic) -> Uuid {
    topic.id[..].try_into().map_or(Uuid::ZERO, Uuid)
}

fn is_topic_tiered(topic: &Topic) -> bool {
    is_tiered(
        &topic.name,
        &topic.configs.iter().map(|c| (c.key.clone(), c.value.clone())).collect(),
    )
}

fn head_of(topic: &Topic, partition: PartitionId) -> Option<&Head> {
    topic
        .heads
        .get(topic.heads.binary_search_by_key(&partition, |h| h.partition).ok()?)?
        .head
        .as_ref()
}

/// The head of a partition by the bucket, which may be ahead of the backup.
async fn find(
    tier: &Tier,
    topic: &Topic,
    partition: PartitionId,
) -> Result<(Option<Head>, Vec<String>), String> {
    let (known, name) = (head_of(topic, partition), format!("{}-{partition}", topic.name));
    if known.is_some_and(|head| head.state() == crate::metadata::tiers::State::TakenOver) {
        return Ok((
            None,
            vec![format!("{name}: its segments from Apache Kafka were never listed")],
        ));
    }
    let folder = Folder {
        topic: known.map_or(&topic.name, |head| &head.folder).clone(),
        key: (id_of(topic), partition),
    };
    let newest = tier.newest(&folder).await.map_err(|e| e.to_string())?;
    let (start, end) = known.map_or((0, 0), |head| (head.start, head.end()));
    let sequence = newest.sequence.max(known.map_or(0, |head| head.sequence)) + 1;
    let mut problems = newest.problems;
    let head = match newest.found.map(|(head, ..)| head).filter(|head| head.end() > start) {
        Some(head) if head.start >= start => Head { sequence, ..head },
        Some(head) => Head { sequence, start, start_epoch: -1, ..head },
        None => Head::empty(&folder.topic, end, sequence),
    };
    if let Some(known) =
        known.filter(|known| known.has_segments() && (head.end() < end || !head.has_segments()))
    {
        problems.push(StoreError::Missing(tier.store.url(&folder.list(&known.root))));
    }
    Ok((Some(head), problems.iter().map(|e| format!("{name}: {e}")).collect()))
}

impl Plan {
    pub(crate) async fn read(tier: &Tier, target: &Target) -> Result<Self, String> {
        let (backup, skipped) = tier.newest_backup().await.map_err(|e| e.to_string())?;
        let mut problems: Vec<_> = skipped.iter().map(ToString::to_string).collect();
        let none =
            || format!("{} has no backup of a cluster's metadata: check {URL}", tier.store.url(""));
        let mut backup = backup.ok_or_else(|| problems.first().cloned().unwrap_or_else(none))?;
        let records = decode_batch(backup.records.clone())
            .map_err(|e| format!("the backup cannot be read: {e}"))?;
        // Partitions may have been added since the backup.
        let mut counts = BTreeMap::<Uuid, PartitionId>::new();
        for name in tier
            .store
            .list(names::LISTS, &|name| name.ends_with(names::ROOT))
            .await
            .map_err(|e| e.to_string())?
        {
            let mut parts = name.split('/');
            let key = parts
                .next()
                .and_then(|id| id.parse().ok())
                .zip(parts.next().and_then(|n| n.parse::<u16>().ok()));
            if let Some((id, partition)) = key {
                let count = counts.entry(id).or_default();
                *count = (*count).max(PartitionId::from(partition) + 1);
            }
        }
        for topic in &mut backup.topics {
            let (id, listed) = (id_of(topic), counts.remove(&id_of(topic)));
            if !is_topic_tiered(topic) {
                topic.heads.clear();
                continue;
            }
            topic.partitions = topic.partitions.max(listed.unwrap_or(0));
            let all =
                stream::iter(0..topic.partitions).map(|partition| find(tier, topic, partition));
            let found: Vec<_> = all.buffered(CONCURRENCY).collect().await;
            topic.heads.clear();
            for (partition, found) in (0..).zip(found) {
                let (head, more) = found?;
                problems.extend(more);
                topic.leader_epoch =
                    topic.leader_epoch.max(head.as_ref().map_or(0, |head| head.end_epoch));
                topic.heads.extend(head.map(|head| PartitionHead::of((id, partition), Some(head))));
            }
        }
        let (groups, unreadable) = tier.all_offsets().await.map_err(|e| e.to_string())?;
        problems.extend(unreadable.iter().map(|e| format!("group offsets: {e}")));
        let topics: BTreeMap<_, _> =
            backup.topics.iter().map(|topic| (&topic.name, topic)).collect();
        let (mut offsets, mut lowered) = (BTreeMap::<_, BTreeMap<_, _>>::new(), 0);
        for commit in groups.into_values().flatten() {
            let Some(topic) =
                topics.get(&commit.topic).filter(|topic| commit.partition < topic.partitions)
            else {
                continue;
            };
            let end = head_of(topic, commit.partition).map_or(0, Head::end);
            lowered += usize::from(commit.offset > end);
            let partition = TopicPartition::new(commit.topic, commit.partition);
            offsets.entry(commit.group).or_default().insert(partition, commit.offset.min(end));
        }
        let unknown = counts.keys().map(|id| {
            format!("topic {id} is not restored: it was deleted, or is newer than the backup")
        });
        let notes = unknown.collect();
        let mut plan = Self { backup, records, offsets, lowered, problems, notes };
        plan.keep_retention(target);
        Ok(plan)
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

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Backup { cluster_id, taken_ms, topics, omitted_credentials, .. } = &self.backup;
        let date = |ms: i64| Civil::from_unix_ms(ms).java_date();
        let count =
            |kind: fn(&Record) -> bool| self.records.iter().filter(|record| kind(record)).count();
        writeln!(f, "cluster {cluster_id}, with its metadata as of {}", date(*taken_ms))?;
        writeln!(
            f,
            "{} topics, {} ACLs, {} SCRAM credentials, {} quotas, {} groups ({} offsets lowered \
             to the end of their partition)",
            topics.len(),
            count(|record| matches!(record, Record::Acl { .. })),
            count(|record| matches!(record, Record::ScramCredential { .. })),
            count(|record| matches!(record, Record::ClientQuota { .. })),
            self.offsets.len(),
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
            let newest = if head.has_segments() { date(all.newest_ms) } else { "-".to_owned() };
            writeln!(
                f,
                "{partition:width$} {:>14} {:>14} {:>10}  {newest}",
                head.start,
                all.end,
                all.bytes.div_ceil(1 << 20)
            )?;
        }
        writeln!(f)?;
        for topic in topics.iter().filter(|topic| !is_topic_tiered(topic)) {
            writeln!(f, "not tiered, so restored empty: {}", topic.name)?;
        }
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
