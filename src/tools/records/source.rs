//! Offsets and committed records of one topic. A partition that cannot be read is an error.
//!
//! The client's consumer does not fit: it has no end offsets, cannot hold back one partition for a merge,
//! and continues in a new topic of the same name.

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
        fetched::{Part, Wanted},
        settings::Properties,
    },
    record::batch::batches,
    wire::api::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic},
};

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// What is fetched of all partitions together before it is printed.
const BUFFER_BYTES: i32 = 16 << 20;

/// Offsets by partition.
pub(super) type Spans = BTreeMap<i32, Range<i64>>;

pub(super) struct Source {
    admin: Admin,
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
    fn note(&mut self, response: &[u8]) {
        let headers = batches(response).map_while(Result::ok).map(|(header, _)| header);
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
        let named = self.named(spans.keys());
        let topic = FetchTopic {
            topic: self.topic.clone(),
            topic_id: self.id.unwrap_or(Uuid::ZERO),
            partitions: Vec::new(),
        };
        let bytes_max = (BUFFER_BYTES / self.partitions.max(1)).clamp(32 << 10, 1 << 20);
        let epochs: BTreeMap<_, _> = spans
            .iter()
            .filter_map(|(index, span)| Some((*index, self.epochs.get(index)?.before(span.start)?)))
            .collect();
        let request =
            |led: &BTreeSet<TopicPartition>| request(&topic, led, spans, &epochs, bytes_max);
        let results = |response: FetchResponse| {
            let all = response.responses.into_iter().flat_map(|topic| topic.partitions);
            all.map(|data| {
                (TopicPartition::new(&topic.topic, data.partition_index), data.error_code, data)
            })
            .collect()
        };

        let deadline = Instant::now() + self.timeout;
        loop {
            let responses = Box::pin(self.admin.ask_leaders(&named, request, results)).await;
            let is_late = Instant::now() + 2 * RETRY_PAUSE >= deadline;

            let mut parts = Vec::new();
            for (tp, response) in responses.map_err(|e| e.to_string())? {
                let from = spans[&tp.partition].start;
                let data = match response {
                    Ok(data) => data,
                    Err(e) if e.code() == Some(ErrorCode::OffsetOutOfRange) => {
                        return Err(self.explain_loss(&tp, from).await?);
                    }
                    Err(e) if is_retriable(&e) && !is_late => continue,
                    Err(e) => return Err(format!("Failed to read {tp} at offset {from}: {e}")),
                };
                if let end @ 0.. = data.diverging_epoch.end_offset {
                    return Err(format!(
                        "{tp} was truncated to offset {end} or below, but was read up to {from}."
                    ));
                }

                let bytes = data.records.bytes().cloned().unwrap_or_default();
                self.epochs.entry(tp.partition).or_default().note(&bytes);
                let wanted = Wanted::committed(from, data.aborted_transactions.unwrap_or_default());
                let part = Part::read((tp.topic.into(), tp.partition), &bytes, wanted);
                parts
                    .extend(Some(part.map_err(|e| e.to_string())?).filter(|part| part.next > from));
            }
            if !parts.is_empty() {
                return Ok(parts);
            } else if is_late {
                return Err(format!("The leaders returned no records for {}.", describe(spans)));
            }

            sleep(RETRY_PAUSE).await;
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

fn request(
    topic: &FetchTopic,
    led: &BTreeSet<TopicPartition>,
    spans: &Spans,
    epochs: &BTreeMap<i32, i32>,
    partition_max_bytes: i32,
) -> FetchRequest {
    let partitions = led.iter().map(|tp| FetchPartition {
        partition: tp.partition,
        fetch_offset: spans[&tp.partition].start,
        last_fetched_epoch: epochs.get(&tp.partition).copied().unwrap_or(-1),
        partition_max_bytes,
        ..FetchPartition::default()
    });
    FetchRequest {
        // The records exist, but may have to come from tiered storage.
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: BUFFER_BYTES,
        isolation_level: 1,
        topics: vec![FetchTopic { partitions: partitions.collect(), ..topic.clone() }],
        ..FetchRequest::default()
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
