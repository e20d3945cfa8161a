//! The records of a running cluster, read from their leaders.

use std::{collections::BTreeMap, time::Duration};

use crate::{
    admin::{
        Admin, AdminError,
        partitions::{EARLIEST, LATEST, TopicPartition, leaders},
    },
    base::{Offset, Uuid},
    client::range::{self, Fetched, Position, Query},
    new_offsets::found,
    record::LogDigest,
    wire::api::metadata::MetadataResponse,
};

/// Partitions that are read at a time.
const AT_A_TIME: usize = 100;
const PARTITION_BYTES: usize = 1 << 20;
/// For records that a quota or tiered storage delays.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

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
    for led in leaders(known, &all).into_values() {
        let led: Vec<TopicPartition> = led.into_iter().collect();
        for some in led.chunks(AT_A_TIME) {
            let reading = some.iter().filter_map(|tp| {
                let (topic_id, next, end) = (*ids.get(tp)?, *starts.get(tp)?, *ends.get(tp)?);
                let digest = LogDigest::new(next);
                Some((tp.clone(), Reading { topic_id, next, end, digest }))
            });
            read(admin, reading.collect(), &mut lines).await?;
        }
    }
    Ok(lines)
}

async fn read(
    admin: &mut Admin,
    mut open: BTreeMap<TopicPartition, Reading>,
    lines: &mut Vec<String>,
) -> Result<(), AdminError> {
    loop {
        let done = open.extract_if(.., |_, log| log.next >= log.end);
        for (tp, mut log) in done {
            log.digest.reach(log.end);
            if !log.digest.is_untouched() {
                lines.push(format!("log {tp} {}", log.digest));
            }
        }
        if open.is_empty() {
            return Ok(());
        }

        let positions =
            open.iter().map(|(tp, log)| (tp.clone(), Position::new(log.topic_id, log.next)));
        let query = Query {
            positions: positions.collect(),
            is_committed: false,
            bytes_max: PARTITION_BYTES,
            may_be_empty: true,
            timeout: READ_TIMEOUT,
        };
        for (tp, fetched) in range::read(admin, &query).await? {
            open.entry(tp).and_modify(|log| log.accept(&fetched));
        }
    }
}

impl Reading {
    fn accept(&mut self, fetched: &Fetched) {
        // Without a batch, compaction has taken what was last, or it is not confirmed any more.
        self.next = self.end;
        for (header, _) in fetched.batches().take_while(|(header, _)| header.base_offset < self.end)
        {
            self.digest.add(&header);
            self.next = header.next_offset();
        }
    }
}
