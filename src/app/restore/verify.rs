//! What a listing of the bucket does not show: objects that are archived, and corrupt ones.

use std::collections::BTreeSet;

use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{Plan, Problem, Risk, plan::CONCURRENCY};
use crate::{
    backup::{Bucket, point::key_of},
    metadata::tiers::{Head, Key},
    net::bucket::StoreError,
    pb::{backup::Partition, tier::Segment},
    record::batch::batches,
    tier::{
        Tier,
        list::{Summarized as _, is_skipped},
        names::{MANIFEST, PartitionPrefix},
    },
};

/// Requests for one byte that are in flight.
const PROBES_MAX: usize = 64;
/// `run` reads the tiered segments that it takes over up to this size. More prolongs an outage.
const CHECKED_BYTES_MAX: u64 = 1 << 30;

/// The number of records in `segment`, transaction markers included.
async fn read(tier: &Tier, prefix: &PartitionPrefix, segment: &Segment) -> Result<u64, StoreError> {
    let (index, mut records) = (tier.load_index(prefix, segment).await?, 0);
    for number in 0..index.layout.chunks.len() {
        let chunk = tier.load_chunk(prefix, segment, &index, number).await?;
        let counts = batches(&chunk).map_while(Result::ok).map(|(header, _)| header.records_count);
        records += counts.map(|count| u64::from(count.unsigned_abs())).sum::<u64>();
    }
    Ok(records)
}

/// Adds what cannot be read to the problems of `plan`, and returns a line about what can.
pub(crate) async fn verify(tier: &Tier, plan: &mut Plan) -> Result<String, String> {
    if plan.sources.is_some() {
        return plan.verify_points(tier).await;
    }
    let (mut segments, mut records, mut bare) = (0, 0, 0);
    let mut problems = Vec::new();
    for (name, key, head) in plan.keyed_heads() {
        let prefix = PartitionPrefix::of(key, head);
        let mut all =
            tier.segments_of(&prefix, head, head.start).await.map_err(|e| e.to_string())?;
        all.retain(|segment| !is_skipped(segment));
        let each = all.iter().map(async |segment| {
            let manifest = tier.store.get(&prefix.object(segment, MANIFEST), Some(0..1)).await;
            Ok::<_, String>((read(tier, &prefix, segment).await, manifest.is_ok()))
        });
        for (read, has_manifest) in
            stream::iter(each).buffered(CONCURRENCY).try_collect::<Vec<_>>().await?
        {
            match read {
                Ok(count) => (segments, records) = (segments + 1, records + count),
                Err(e) => problems.push(Problem::missing(format!("{name}: {e}"))),
            }
            bare += usize::from(!has_manifest);
        }
    }
    problems.retain(|problem| !plan.problems.contains(problem));
    plan.problems.extend(problems);
    plan.notes.extend((bare > 0).then(|| {
        format!("{bare} segments lack their manifest, which Apache Kafka and a rebuilt list need")
    }));
    Ok(format!("{records} records in {segments} segments match their checksums"))
}

/// A partition that has only the segments of `head`.
fn entry_of((topic, index): Key, head: &Head) -> Partition {
    let topic_id = topic.0.to_vec().into();
    Partition {
        topic_id,
        index,
        start: head.start,
        head: Some(head.clone()),
        ..Partition::default()
    }
}

/// Fails only if the request did: the plan's listing has reported what is missing or truncated.
fn unless_listed<T: Default>(result: Result<T, StoreError>) -> Result<T, StoreError> {
    match result {
        Err(StoreError::Missing(_) | StoreError::Corrupt(..)) => Ok(T::default()),
        other => other,
    }
}

/// Reads a byte of every object. The oldest alone would not do: lifecycle rules also go by an
/// object's size and last access.
async fn probe(tier: &Tier, entries: &[Partition]) -> Result<(), StoreError> {
    let list = async |entry: &Partition| unless_listed(Bucket(tier).record_objects(entry).await);
    let names: Vec<String> =
        stream::iter(entries).map(list).buffered(CONCURRENCY).try_concat().await?;

    let get = async |name: String| unless_listed(tier.store.get(&name, Some(0..1)).await.map(drop));
    let distinct: BTreeSet<_> = names.into_iter().collect();
    stream::iter(distinct).map(get).buffered(PROBES_MAX).try_collect().await
}

async fn skipped_notes(tier: &Tier, name: String, entry: Partition) -> Vec<String> {
    let Some(head) = &entry.head else { return Vec::new() };
    let prefix = PartitionPrefix::of(key_of(&entry), head);
    let segments = match tier.segments_of(&prefix, head, entry.start).await {
        Ok(segments) => segments,
        Err(why) => return vec![format!("{name} was not checked for skipped offsets: {why}")],
    };

    let note = |run: &[Segment]| {
        let first = run.first().filter(|first| is_skipped(first))?.base.max(entry.start);
        let last = run.last()?.sum().end - 1;
        Some(format!("{name} lacks offsets {first} to {last}, which an operator has given up"))
    };
    segments.chunk_by(|a, b| is_skipped(a) == is_skipped(b)).filter_map(note).collect()
}

impl Plan {
    /// The partitions whose tiered segments the cluster takes over, without reading them.
    fn kept_entries(&self) -> Vec<Partition> {
        let Some(sources) = &self.sources else {
            let kept = self.keyed_heads().filter(|(.., head)| !head.is_restoring);
            return kept.map(|(_, key, head)| entry_of(key, head)).collect();
        };
        sources.kept_entries()
    }

    /// Notes the offsets that an operator has given up, which a partition's start and end hide.
    pub(super) async fn note_skipped(&mut self, tier: &Tier) {
        let entries: Vec<(String, Partition)> = match self.sources {
            Some(_) => self.entries().into_iter().map(|(name, e)| (name, e.clone())).collect(),
            None => {
                self.keyed_heads().map(|(name, key, head)| (name, entry_of(key, head))).collect()
            }
        };
        let each = stream::iter(entries).map(|(name, entry)| skipped_notes(tier, name, entry));
        self.notes.extend(each.buffered(CONCURRENCY).concat().await);
    }

    /// Adds a problem if an object cannot be read, as when it is archived.
    pub(crate) async fn check_readable(&mut self, tier: &Tier) {
        let entries: Vec<_> = match self.sources {
            Some(_) => self.entries().into_iter().map(|(_, entry)| entry.clone()).collect(),
            None => self.keyed_heads().map(|(_, key, head)| entry_of(key, head)).collect(),
        };
        if let Err(why) = Box::pin(probe(tier, &entries)).await {
            let text = format!("{why}. Further objects may be unreadable too");
            self.problems.push(Risk::UnreadableObjects.problem(text));
        }
    }

    /// Reads the tiered segments that no broker reads in the restore, or notes that it does not.
    pub(super) async fn check_kept_segments(&mut self, tier: &Tier) -> Result<(), StoreError> {
        let entries = self.kept_entries();
        let heads =
            || entries.iter().filter_map(|entry| Some((key_of(entry), entry.head.as_ref()?)));
        let bytes: u64 = heads().map(|(_, head)| head.summary().bytes).sum();
        if bytes > CHECKED_BYTES_MAX {
            self.notes.push(format!(
                "the checksums of {} MiB of tiered segments were not checked: `vltava restore \
                 verify` reads them, also after the restore",
                bytes >> 20
            ));
            return Ok(());
        }

        let check = async |(key, head): (Key, &Head)| {
            let prefix = PartitionPrefix::of(key, head);
            let mut problems = Vec::new();
            for segment in tier.segments_of(&prefix, head, head.start).await? {
                let (risk, why) = match read(tier, &prefix, &segment).await {
                    // The listing has reported it, or a running owner has expired it since.
                    Ok(_) | Err(StoreError::Missing(_)) => continue,
                    Err(why @ StoreError::Corrupt(..)) => (Risk::MissingRecords, why),
                    Err(why) => (Risk::UnreadableObjects, why),
                };
                problems.push(risk.problem(format!("{}-{}: {why}", head.folder, key.1)));
            }
            Ok::<_, StoreError>(problems)
        };
        let all = stream::iter(heads()).map(check).buffered(CONCURRENCY);
        let problems: Vec<Problem> = all.try_concat().await?;
        self.problems.extend(problems);
        Ok(())
    }
}
