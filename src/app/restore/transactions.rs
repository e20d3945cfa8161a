//! The transactions that a restore cuts. Partitions are uploaded independently, so they end at
//! different times, and a transaction may have records beyond the end of some.
//!
//! One that is open at a partition's end is aborted there, and shows nothing. One that has committed
//! is whole if its marker is older than the time up to which every partition is complete. A later
//! one may lack a whole partition, and no object says which partitions it had. So each is named.
//! Hiding them would mean cutting every log at that time, with the records of no transaction.

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{Plan, plan::CONCURRENCY};
use crate::{
    base::{Offset, Uuid, civil::Civil},
    log::producers::is_commit_marker,
    metadata::tiers::{Head, Key},
    net::bucket::StoreError,
    pb::tier::Coverage,
    record::batch::batches,
    tier::{Tier, list::Summarized as _, names::PartitionPrefix},
};

/// Of one partition, at most so much is searched for commit markers.
const SEARCHED_BYTES_MAX: u64 = 256 << 20;

/// For each partition, the log ends that brokers have seen in the bucket, and when.
fn by_partition(all: Vec<Coverage>) -> BTreeMap<Key, Vec<(Offset, i64)>> {
    let mut ends = BTreeMap::<_, Vec<_>>::new();
    for topic in all.into_iter().flat_map(|coverage| coverage.topics) {
        let id = topic.id[..].try_into().map_or(Uuid::ZERO, Uuid);
        for p in topic.partitions {
            ends.entry((id, p.index)).or_default().push((p.end, p.at_ms));
        }
    }
    ends
}

/// The offsets of the commit markers that are newer than `since_ms`, by producer id, and the offset
/// below which the search has given up.
async fn commits_since(
    tier: &Tier,
    prefix: &PartitionPrefix,
    head: &Head,
    since_ms: i64,
) -> Result<(BTreeMap<i64, Vec<Offset>>, Option<Offset>), StoreError> {
    let (mut commits, mut searched) = (BTreeMap::<_, Vec<_>>::new(), 0);
    let segments = tier.segments_of(prefix, head, head.start).await?;
    for segment in segments.iter().rev().filter(|segment| segment.sum().max_timestamp > since_ms) {
        if searched > SEARCHED_BYTES_MAX {
            return Ok((commits, Some(segment.sum().end)));
        }
        let index = tier.load_index(prefix, segment).await?;
        let chunks = index.layout.chunks.iter().enumerate();
        for (number, _) in chunks.filter(|(_, chunk)| chunk.max_timestamp > since_ms) {
            let chunk = tier.load_chunk(prefix, segment, &index, number).await?;
            searched += chunk.len() as u64;
            for (h, bytes) in batches(&chunk).map_while(Result::ok) {
                let is_restored = (head.start..segment.sum().end).contains(&h.base_offset);
                if is_restored && h.max_timestamp > since_ms && is_commit_marker(&h, bytes) {
                    commits.entry(h.producer_id).or_default().push(h.base_offset);
                }
            }
        }
    }
    Ok((commits, None))
}

/// The lines for one partition. All others are complete up to `complete_ms`.
async fn cuts_of(
    tier: &Tier,
    (name, key, head): (String, Key, &Head),
    complete_ms: i64,
) -> Result<Vec<String>, StoreError> {
    let prefix = PartitionPrefix::of(key, head);
    let search = async {
        let (producers, mut lines) = (tier.load_producers(&prefix, head).await?, Vec::new());
        for (id, producer) in &producers {
            lines.extend(producer.txn_first_offset.map(|first| {
                format!(
                    "{name}: the transaction of producer {id} from offset {first} on is aborted, \
                     as its end was not uploaded. It may be committed in other partitions"
                )
            }));
        }
        if producers.iter().any(|(_, p)| p.coordinator_epoch >= 0 && p.last_timestamp > complete_ms)
        {
            let (commits, unsearched) = commits_since(tier, &prefix, head, complete_ms).await?;
            for (id, mut offsets) in commits {
                offsets.sort_unstable();
                lines.push(format!(
                    "{name}: the transactions of producer {id} that commit at the offsets \
                     {offsets:?} may lack their records in other partitions"
                ));
            }
            lines.extend(unsearched.map(|end| format!("{name}: not searched below offset {end}")));
        }
        Ok(lines)
    };
    match search.await {
        Err(e @ (StoreError::Missing(_) | StoreError::Corrupt(..))) => {
            Ok(vec![format!("{name}: its last transactions are unknown: {e}")])
        }
        done => done,
    }
}

impl Plan {
    pub(super) async fn find_cuts(&mut self, tier: &Tier) -> Result<(), StoreError> {
        let ends = by_partition(tier.all_coverage().await?);
        let complete_ms = |key: &Key, head: &Head| {
            let reached = ends.get(key).into_iter().flatten().filter(|(end, _)| *end <= head.end());
            // Without a broker's word, only the newest record shows how far it goes.
            reached.map(|(_, ms)| *ms).max().unwrap_or_else(|| head.summary().newest_ms)
        };
        let mut times: Vec<_> = self
            .keyed_heads()
            .map(|(name, key, head)| (complete_ms(&key, head), name, key))
            .collect();
        times.sort();
        let of_others =
            |own: Key| times.iter().find(|(.., key)| *key != own).map_or(i64::MAX, |t| t.0);
        let heads = self.keyed_heads().filter(|(.., head)| head.has_segments());
        let each = heads.map(|head| {
            let complete_ms = of_others(head.1);
            cuts_of(tier, head, complete_ms)
        });
        let cuts: Vec<_> = stream::iter(each).buffered(CONCURRENCY).try_collect().await?;
        self.cuts = cuts.concat();
        if let Some((ms, name, _)) = times.first().filter(|_| !ends.is_empty()) {
            self.notes.push(match ms {
                ..0 => format!("it is unknown up to when {name} is complete"),
                _ => format!(
                    "every partition above is complete up to {}, and {name} perhaps no further",
                    Civil::from_unix_ms(*ms).java_date()
                ),
            });
        }
        Ok(())
    }
}
