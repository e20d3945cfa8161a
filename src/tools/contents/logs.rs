//! The records of a running cluster, read from their leaders.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use crate::{
    admin::{
        Address, Admin, AdminError,
        partitions::{EARLIEST, EARLIEST_LOCAL, LATEST, TopicPartition, leaders},
    },
    base::{ErrorCode::UnsupportedVersion, Offset, Uuid},
    new_offsets::found,
    record::{
        BatchError, LogDigest,
        batch::{batches, check_crc},
    },
    wire::api::{
        fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData},
        metadata::MetadataResponse,
    },
};

/// Partitions that are read at a time.
const AT_A_TIME: usize = 100;
/// Bytes that one answer may have.
const ANSWER_BYTES: i32 = 16 << 20;
const PARTITION_BYTES: i32 = 1 << 20;
const BUCKET_TIMEOUT: Duration = Duration::from_secs(30);

/// How far a log is read, and up to where it will be.
#[derive(Debug)]
struct Reading {
    topic_id: Uuid,
    next: Offset,
    end: Offset,
    digest: LogDigest,
}

/// A line for each partition.
pub(super) async fn list(
    admin: &mut Admin,
    known: &MetadataResponse,
) -> Result<Vec<String>, AdminError> {
    let all = known.topics.iter().flat_map(|topic| {
        let name = topic.name.as_deref().unwrap_or_default();
        let of = topic.partitions.iter();
        of.map(move |p| (TopicPartition::new(name, p.partition_index), topic.topic_id))
    });
    let ids: BTreeMap<TopicPartition, Uuid> = all.collect();
    let all = ids.keys().cloned().collect();
    let starts = found(admin.offsets(&all, EARLIEST).await?)?;
    let ends = found(admin.offsets(&all, LATEST).await?)?;
    let mut lines = Vec::with_capacity(ids.len());
    for (leader, led) in leaders(known, &all) {
        let led: Vec<TopicPartition> = led.into_iter().collect();
        for some in led.chunks(AT_A_TIME) {
            let reading = some.iter().filter_map(|tp| {
                let (topic_id, next, end) = (*ids.get(tp)?, *starts.get(tp)?, *ends.get(tp)?);
                let digest = LogDigest::new(next);
                Some((tp.clone(), Reading { topic_id, next, end, digest }))
            });
            read(admin, &leader, reading.collect(), &mut lines).await?;
        }
    }
    Ok(lines)
}

async fn read(
    admin: &mut Admin,
    leader: &Address,
    mut open: BTreeMap<TopicPartition, Reading>,
    lines: &mut Vec<String>,
) -> Result<(), AdminError> {
    let mut advanced_at = Instant::now();
    loop {
        let mut is_further = false;
        let done = open.extract_if(.., |_, log| log.next >= log.end);
        for (tp, mut log) in done {
            log.digest.reach(log.end);
            if !log.digest.is_untouched() {
                lines.push(format!("log {tp} {}", log.digest));
            }
            is_further = true;
        }
        if open.is_empty() {
            return Ok(());
        }
        let answer = admin.ask_node(leader, &request(&open)).await?;
        AdminError::check(answer.error_code, None)?;
        for topic in answer.responses {
            for data in topic.partitions {
                let is_it = |(tp, log): &(&TopicPartition, &mut Reading)| {
                    // Old versions have names, new ones ids.
                    let is_topic = match topic.topic.as_str() {
                        "" => log.topic_id == topic.topic_id,
                        name => tp.topic == name,
                    };
                    is_topic && tp.partition == data.partition_index
                };
                if let Some((tp, log)) = open.iter_mut().find(is_it) {
                    is_further |= take_in(tp, log, &data)?;
                }
            }
        }
        if let Ok(ms @ 1..) = u64::try_from(answer.throttle_time_ms) {
            // A quota holds back records, too.
            tokio::time::sleep(Duration::from_millis(ms)).await;
        } else if is_further {
            advanced_at = Instant::now();
        } else {
            let mut local = admin.offsets(&open.keys().cloned().collect(), EARLIEST_LOCAL).await?;
            // Brokers that are too old for this have no tiered storage.
            local.retain(|_, start| {
                !matches!(start, Err(AdminError::Refused { code: UnsupportedVersion, .. }))
            });
            let local = found(local)?;
            for (tp, log) in &mut open {
                if local.get(tp).is_none_or(|start| *start <= log.next) {
                    // Compaction has taken what was last, or it is not confirmed any more.
                    log.next = log.end;
                } else if advanced_at.elapsed() > BUCKET_TIMEOUT {
                    return Err(AdminError::usage(format!(
                        "offset {} of {tp} has not come from tiered storage within \
                         {BUCKET_TIMEOUT:?}: see the broker's log",
                        log.next
                    )));
                }
            }
        }
    }
}

/// Whether there was something new.
fn take_in(
    tp: &TopicPartition,
    log: &mut Reading,
    data: &PartitionData,
) -> Result<bool, AdminError> {
    AdminError::check(data.error_code, Some(format!("{tp} cannot be read")))?;
    let damaged = |e: BatchError| AdminError::usage(format!("records of {tp} are corrupt: {e}"));
    let before = log.next;
    for batch in data.records.bytes().into_iter().flat_map(|bytes| batches(bytes)) {
        let (header, bytes) = match batch {
            Ok(whole) => whole,
            // An answer may end within a batch.
            Err(BatchError::Truncated { .. }) => break,
            Err(e) => return Err(damaged(e)),
        };
        if header.base_offset >= log.end {
            log.next = log.end;
            break;
        }
        check_crc(&header, bytes).map_err(damaged)?;
        log.digest.add(&header);
        log.next = header.next_offset();
    }
    Ok(log.next > before)
}

fn request(open: &BTreeMap<TopicPartition, Reading>) -> FetchRequest {
    let mut topics: BTreeMap<&str, FetchTopic> = BTreeMap::new();
    for (tp, log) in open {
        let topic = topics.entry(&tp.topic).or_insert_with(|| FetchTopic {
            topic: tp.topic.clone(),
            topic_id: log.topic_id,
            partitions: Vec::new(),
        });
        topic.partitions.push(FetchPartition {
            partition: tp.partition,
            fetch_offset: log.next,
            partition_max_bytes: PARTITION_BYTES,
            ..FetchPartition::default()
        });
    }
    FetchRequest {
        max_bytes: ANSWER_BYTES,
        topics: topics.into_values().collect(),
        ..FetchRequest::default()
    }
}
