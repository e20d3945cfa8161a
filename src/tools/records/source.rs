//! Offsets and committed records of one topic. A partition that cannot be read is an error.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use tokio::time::{Instant, sleep};

use super::Connection;
use crate::{
    admin::{
        Admin, AdminError, Bootstrap, ClientProperties,
        configs::Kind,
        partitions::{EARLIEST, TopicPartition},
    },
    base::{ErrorCode, Uuid},
    client::{
        fetched::Part,
        range::{self, Cause, Fetched, Position, Query, RESPONSE_BYTES_MAX},
        settings::Properties,
    },
};

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Offsets by partition.
pub(super) type Spans = BTreeMap<i32, Range<i64>>;

pub(super) struct Source {
    pub(super) admin: Admin,
    topic: String,
    id: Option<Uuid>,
    /// How many the topic had at the last refresh.
    pub(super) partitions: i32,
    timeout: Duration,
    epochs: BTreeMap<i32, Epochs>,
}

/// The offsets and the leader epoch of each batch in a partition's furthest response. After an unclean
/// election the log can be as long as before, and only the epoch shows that it has other records.
#[derive(Default)]
struct Epochs(Vec<(Range<i64>, i32)>);

impl Epochs {
    fn note(&mut self, fetched: &Fetched) {
        let headers = fetched.batches().map(|(header, _)| header);
        let spans = headers.map(|h| (h.base_offset..h.next_offset(), h.partition_leader_epoch));
        let new = Self(spans.collect());
        if new.end() >= self.end() {
            *self = new;
        }
    }

    fn end(&self) -> Option<i64> {
        self.0.last().map(|(offsets, _)| offsets.end)
    }

    fn before(&self, offset: i64) -> Option<i32> {
        self.0.iter().rfind(|(offsets, _)| offsets.contains(&(offset - 1))).map(|(_, epoch)| *epoch)
    }
}

fn is_retriable(error: &AdminError) -> bool {
    error.code().is_some_and(ErrorCode::is_retriable)
}

impl Source {
    pub(super) async fn open(
        topic: &str,
        connection: &Connection,
        properties: &Properties,
    ) -> Result<Self, String> {
        let servers = properties.get("bootstrap.servers");
        let servers =
            servers.ok_or("No cluster is named: pass --bootstrap-server or --profile.")?;
        let admin = Admin::new(
            &Bootstrap::Servers(servers.clone()),
            ClientProperties::of(properties.clone())?,
        );

        let mut source = Self {
            admin: admin.map_err(|e| e.to_string())?,
            topic: topic.to_owned(),
            id: None,
            partitions: 0,
            timeout: Duration::from_secs(connection.timeout),
            epochs: BTreeMap::new(),
        };
        source.refresh().await?;
        Ok(source)
    }

    /// Counts the partitions, and checks that the topic is still the same.
    pub(super) async fn refresh(&mut self) -> Result<(), String> {
        let name = self.topic.as_str();
        let found = match Box::pin(self.admin.topics(&[name].into())).await {
            Ok(mut topics) => topics.remove(name),
            Err(e) if e.code() == Some(ErrorCode::UnknownTopicOrPartition) => None,
            Err(e) => return Err(format!("Failed to describe topic {name}: {e}")),
        };

        let topic = match (found, self.id) {
            (None, None) => return Err(format!("Topic {name} does not exist.")),
            (Some(topic), id) if id.is_none_or(|id| id == topic.topic_id) => topic,
            _ => return Err(format!("Topic {name} was deleted in the meantime.")),
        };
        self.id = Some(topic.topic_id);
        self.partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        Ok(())
    }

    /// The topic's configs; `None` if the user may not see them.
    pub(super) async fn configs(&mut self) -> Result<Option<BTreeMap<String, String>>, String> {
        match Box::pin(self.admin.configs(Kind::Topic, &self.topic, false)).await {
            Ok(all) => Ok(Some(all.into_iter().filter_map(|e| Some((e.name, e.value?))).collect())),
            Err(e) if e.code() == Some(ErrorCode::TopicAuthorizationFailed) => Ok(None),
            Err(e) => Err(format!("Failed to read the configs of topic {}: {e}", self.topic)),
        }
    }

    pub(super) fn check_partition(&self, partition: i32) -> Result<i32, String> {
        if (0..self.partitions).contains(&partition) {
            return Ok(partition);
        }
        let last = self.partitions - 1;
        Err(format!("Partition {partition} of {} does not exist: use 0 to {last}.", self.topic))
    }

    fn named<'a>(&self, partitions: impl IntoIterator<Item = &'a i32>) -> BTreeSet<TopicPartition> {
        partitions.into_iter().map(|index| TopicPartition::new(&self.topic, *index)).collect()
    }

    /// The offset for a timestamp of ListOffsets, or else the last stable offset, of every one of
    /// `partitions`.
    pub(super) async fn offsets(
        &mut self,
        partitions: &[i32],
        timestamp: Option<i64>,
    ) -> Result<BTreeMap<i32, i64>, String> {
        let named = self.named(partitions);
        let deadline = Instant::now() + self.timeout;
        loop {
            let responses = match timestamp {
                Some(timestamp) => Box::pin(self.admin.offsets(&named, timestamp)).await,
                None => Box::pin(self.admin.stable_ends(&named)).await,
            };

            let mut offsets = BTreeMap::new();
            let mut failures = Vec::new();
            let mut is_final = Instant::now() + 2 * RETRY_PAUSE >= deadline;
            for (tp, response) in responses.map_err(|e| e.to_string())? {
                match response {
                    Ok(offset) => _ = offsets.insert(tp.partition, offset),
                    Err(e) => {
                        is_final |= !is_retriable(&e);
                        failures.push(format!("Failed to read {tp}: {e}"));
                    }
                }
            }
            if failures.is_empty() {
                return Ok(offsets);
            } else if is_final {
                return Err(failures.join("\n"));
            }

            sleep(RETRY_PAUSE).await;
            self.refresh().await?;
        }
    }

    /// The next batches of at least one of `spans`, none of which is empty.
    pub(super) async fn fetch(&mut self, spans: &Spans) -> Result<Vec<Part>, String> {
        let topic_id = self.id.unwrap_or(Uuid::ZERO);
        let positions = spans.iter().map(|(index, span)| {
            let last_epoch = self.epochs.get(index).and_then(|epochs| epochs.before(span.start));
            (
                TopicPartition::new(&self.topic, *index),
                Position { topic_id, offset: span.start, last_epoch },
            )
        });
        // All partitions are in memory together, until they are printed.
        let share = RESPONSE_BYTES_MAX / self.partitions.max(1) as usize;
        let query = Query {
            positions: positions.collect(),
            is_committed: true,
            bytes_max: share.clamp(32 << 10, 1 << 20),
            may_be_empty: false,
            timeout: self.timeout,
        };

        let mut parts = Vec::new();
        for (tp, fetched) in self.read(&query).await? {
            self.epochs.entry(tp.partition).or_default().note(&fetched);
            let part = fetched.into_part(&tp, spans[&tp.partition].start);
            parts.push(part.map_err(|e| e.to_string())?);
        }
        Ok(parts)
    }

    /// Waits for a partition that is unavailable, as long as its topic exists.
    async fn read(&mut self, query: &Query) -> Result<BTreeMap<TopicPartition, Fetched>, String> {
        let deadline = Instant::now() + self.timeout;
        loop {
            let error = match range::read(&mut self.admin, query).await {
                Ok(fetched) => return Ok(fetched),
                Err(error) => error,
            };
            let is_late = Instant::now() + 2 * RETRY_PAUSE >= deadline;
            match &error.cause {
                Cause::Failed(e) if e.code() == Some(ErrorCode::OffsetOutOfRange) => {
                    return Err(self.explain_loss(&error.partition, error.offset).await?);
                }
                Cause::Failed(e) if is_retriable(e) && !is_late => sleep(RETRY_PAUSE).await,
                _ => return Err(error.to_string()),
            }
            self.refresh().await?;
        }
    }

    /// Fetches `spans` only for their epochs, since the first pass may read nothing of a partition.
    pub(super) async fn learn_epochs(&mut self, mut spans: Spans) -> Result<(), String> {
        while !spans.is_empty() {
            match self.fetch(&spans).await {
                Ok(parts) => parts.iter().for_each(|part| _ = spans.remove(&part.partition.1)),
                Err(why) => {
                    // Only retention is an excuse.
                    let partitions: Vec<_> = spans.keys().copied().collect();
                    let starts = self.offsets(&partitions, Some(EARLIEST)).await?;
                    spans.retain(|partition, span| starts[partition] <= span.start);
                    if spans.len() == partitions.len() {
                        return Err(why);
                    }
                }
            }
        }
        Ok(())
    }

    async fn explain_loss(&mut self, tp: &TopicPartition, from: i64) -> Result<String, String> {
        let start = self.offsets(&[tp.partition], Some(EARLIEST)).await?[&tp.partition];
        Ok(if start > from {
            format!("Offsets {from} to {} of {tp} were deleted before they were read.", start - 1)
        } else {
            format!("{tp} was truncated below offset {from} while it was read.")
        })
    }
}

/// The spans that are not empty, for people.
pub(super) fn describe(spans: &Spans) -> String {
    let left = spans.iter().filter(|(_, span)| !span.is_empty());
    let texts = left.map(|(partition, span)| {
        format!("offsets {} to {} of partition {partition}", span.start, span.end - 1)
    });
    texts.collect::<Vec<_>>().join(", ")
}
