//! Dead-letter queues of share groups (KIP-1191; `ShareGroupDLQStateManager`): records that a group
//! is done with although nobody accepted them go to a topic that the group names. They wait for as
//! long as the queue is unavailable or misconfigured, and the group's start offset with them. They
//! are archived without a dead letter only if the group gives its queue up, or they are too large.
//!
//! A record may come twice, where a response was lost or the partition's leader changed meanwhile.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::{
    api::creation,
    context::{self, Broker},
};
use crate::{
    base::{Backoff, ErrorCode, Offset, PartitionId, Uuid},
    config::{Layers, ShareGroupSettings},
    coordinator::share_state::persister::ShareKey,
    metadata::{ConfigResource, Image, ResourceType},
    net::{NetError, PeerClient, PeerConfig},
    pb::controller as pb,
    record::{
        BatchBuilder, Compression, Records, Rules, Scratch,
        batch::{batches, check_crc},
        builder::RecordHeader,
        records::section,
    },
    share::dead_letters::{Cause, DeadLetters},
    wire::{
        DecodeError, EncodeError,
        api::produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData},
        frame::{decode_response, encode_request},
        records,
    },
};

/// The version that brokers of this cluster speak: topics go by id.
const VERSION: i16 = 13;
const CLIENT_ID: &str = "share-group-dlq";
/// The pause after the first failure; each further one is twice as long, up to the longest.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
const PRODUCE_TIMEOUT_MS: i32 = 15_000;
/// Bytes read of the log at a time, and written at a time, about.
const ROUND_BYTES: usize = 512 * 1024;
/// Bytes that compressed records may take here: the most that any log accepts.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 30;

/// Why records did not get there.
#[derive(Debug, thiserror::Error)]
enum Failure {
    /// It will be so again.
    #[error("{0}")]
    Final(String),
    /// Time or an operator can end it.
    #[error("{0}")]
    Passing(String),
    /// Keys and values cannot be read until the log is repaired.
    #[error("failed to read the source partition: {0}")]
    Source(String),
    /// The next leader carries them.
    #[error("another broker is now the partition leader")]
    Left,
    #[error(transparent)]
    Net(#[from] NetError),
    #[error("failed to decode the response: {0}")]
    Unreadable(#[from] DecodeError),
    #[error("failed to encode the request: {0}")]
    Unwritable(#[from] EncodeError),
}

/// Where the records of one partition go.
struct Destination {
    topic: Uuid,
    partition: PartitionId,
    host: Arc<str>,
    port: u16,
    /// Whether keys and values go there, too.
    copies: bool,
    /// Largest batch that the topic takes.
    batch_bytes: usize,
    /// Whether the topic stores a compressed batch as it is.
    keeps_compression: bool,
}

/// Carries records to the queue of their group; ends when they are there, or cannot get there.
/// Each attempt takes one of `permits`, so that a queue that waits holds up no other.
pub async fn put(
    broker: &Arc<Broker>,
    key: &ShareKey,
    epoch: i32,
    letters: Vec<DeadLetters>,
    permits: &Semaphore,
) {
    let mut left = VecDeque::from(letters);
    let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
    let why = loop {
        let before = left.front().copied();
        let attempt = async {
            // It is never closed.
            let _permit = permits.acquire().await;
            try_put(broker, key, epoch, &mut left).await
        };
        let why = match attempt.await {
            Ok(()) | Err(Failure::Left) => return,
            Err(Failure::Final(why)) => break why,
            Err(passing) => passing.to_string(),
        };
        let (group, topic, partition) = (&*key.group, key.topic, key.partition);
        tracing::warn!(group, %topic, partition, "Dead letters are delayed: {why}");

        if left.front().copied() != before {
            backoff.reset();
        }
        tokio::time::sleep(backoff.next_delay()).await;
    };
    let (group, partition) = (&*key.group, key.partition);
    tracing::warn!(
        group,
        topic = %key.topic,
        partition,
        first = left.front().map_or(-1, |letters| letters.first),
        last = left.back().map_or(-1, |letters| letters.last),
        "Archiving records that could not be written to the group's dead-letter queue: {why}"
    );
}

/// Takes from `left` what is there.
async fn try_put(
    broker: &Arc<Broker>,
    key: &ShareKey,
    epoch: i32,
    left: &mut VecDeque<DeadLetters>,
) -> Result<(), Failure> {
    let to = Arc::new(destination(broker, key, epoch).await?);
    let config = PeerConfig { credentials: broker.credentials.clone(), ..PeerConfig::of_broker() };
    let mut peer = PeerClient::connect(&to.host, to.port, &config).await?;
    while let Some(letters) = left.front().copied() {
        let (broker, key, at) = (Arc::clone(broker), key.clone(), Arc::clone(&to));
        // The disk may have to be waited for.
        let reading =
            tokio::task::spawn_blocking(move || round(&broker, &key, epoch, &letters, &at));
        let (batch, next) = reading.await.map_err(|e| Failure::Passing(e.to_string()))??;
        if let Some(batch) = batch {
            produce(&mut peer, &to, batch).await?;
        }
        match left.front_mut() {
            Some(letters) if next <= letters.last => letters.first = next,
            _ => _ = left.pop_front(),
        }
    }
    Ok(())
}

/// The settings of a group as they are now.
#[must_use]
pub fn settings_of(broker: &Broker, image: &Image, group: &str) -> ShareGroupSettings {
    let resource = ConfigResource { kind: ResourceType::Group, name: group.into() };
    let own = image.configs().get(&resource).map(|p| context::owned(p)).unwrap_or_default();
    ShareGroupSettings::of(&own, &context::layers(&broker.settings, broker.node_id, image))
}

async fn destination(
    broker: &Arc<Broker>,
    key: &ShareKey,
    epoch: i32,
) -> Result<Destination, Failure> {
    let image = broker.image();
    let source = image.topics().by_id(key.topic).and_then(|topic| topic.partition(key.partition));
    if source.is_none_or(|partition| partition.leader_epoch > epoch) {
        return Err(Failure::Left);
    }

    let of_group = settings_of(broker, &image, &key.group);
    let name = of_group.dead_letter_topic.as_str();
    if name.is_empty() {
        return Err(Failure::Final("the group no longer has a dead-letter topic".to_owned()));
    }
    let layers = context::layers(&broker.settings, broker.node_id, &image);
    check_name(name, &layers.get::<String>("errors.deadletterqueue.topic.name.prefix"))?;
    let Some(topic) = image.topics().by_name(name) else {
        return Err(make(broker, &layers, name).await);
    };
    let config =
        image.configs().value(&ConfigResource::topic(name), "errors.deadletterqueue.group.enable");
    if config != Some("true") {
        return Err(Failure::Passing(format!(
            "topic {name} does not accept dead letters: set \
             errors.deadletterqueue.group.enable=true"
        )));
    }
    let partition = key.partition.checked_rem(topic.partition_count()).unwrap_or(0);
    let leader = topic.partition(partition).and_then(|p| p.leader);
    let node = leader.and_then(|l| image.brokers().get(l)).filter(|b| !b.fenced);
    let at = node.and_then(|n| n.endpoint(&broker.settings.inter_broker_listener));
    let at = at.ok_or_else(|| Failure::Passing(format!("{name}-{partition} has no leader")))?;
    let largest = image.configs().value(&ConfigResource::topic(name), "max.message.bytes");
    let largest = largest.and_then(|v| v.parse().ok());
    let codec = image.configs().value(&ConfigResource::topic(name), "compression.type");
    let codec = codec.map_or_else(|| layers.get::<String>("compression.type"), str::to_owned);
    Ok(Destination {
        topic: topic.id,
        partition,
        host: Arc::clone(&at.host),
        port: at.port,
        copies: of_group.copies_dead_letters,
        batch_bytes: largest.unwrap_or_else(|| layers.get("message.max.bytes")),
        keeps_compression: matches!(&*codec, "producer" | "lz4"),
    })
}

fn check_name(name: &str, prefix: &str) -> Result<(), Failure> {
    let wrong = if name.starts_with("__") {
        "names that start with __ are reserved for internal topics".to_owned()
    } else if !name.starts_with(prefix) {
        format!("its name must start with {prefix} (errors.deadletterqueue.topic.name.prefix)")
    } else {
        return Ok(());
    };
    Err(Failure::Passing(format!("{name} cannot be a dead-letter queue: {wrong}")))
}

/// Has the topic made, if that is allowed; the next attempt finds it.
async fn make(broker: &Arc<Broker>, layers: &Layers, name: &str) -> Failure {
    if !layers.get::<bool>("errors.deadletterqueue.auto.create.topics.enable") {
        return Failure::Passing(format!(
            "topic {name} does not exist: create it with errors.deadletterqueue.group.enable=true, \
             or set errors.deadletterqueue.auto.create.topics.enable=true for the cluster"
        ));
    }
    let entry = |name: &str, value: &str| pb::ConfigEntry {
        name: name.to_owned(),
        value: Some(value.to_owned()),
    };
    let topic = pb::CreatableTopic {
        configs: vec![
            entry("errors.deadletterqueue.group.enable", "true"),
            entry("message.timestamp.type", "CreateTime"),
        ],
        ..creation::with_defaults(broker, name)
    };
    creation::create_topics(broker, None, vec![topic]).await;
    Failure::Passing(
        broker.creations.why(name).unwrap_or_else(|| format!("{name} is being created")),
    )
}

/// The next records as one batch for the queue, and the offset after them. What the log does not
/// have any more goes without key and value.
fn round(
    broker: &Broker,
    key: &ShareKey,
    epoch: i32,
    letters: &DeadLetters,
    to: &Destination,
) -> Result<(Option<Bytes>, Offset), Failure> {
    let from = letters.first;
    let now = broker.clock.now();
    let replica = broker.replicas.by_id(key.topic, key.partition).ok_or(Failure::Left)?;
    let read = match replica.read(epoch, from, ROUND_BYTES, now) {
        Err(rejection) if rejection.code == ErrorCode::NotLeaderOrFollower => {
            return Err(Failure::Left);
        }
        Err(rejection) if to.copies && rejection.code != ErrorCode::OffsetOutOfRange => {
            return Err(Failure::Source(rejection.code.to_string()));
        }
        read => read.ok(),
    };
    let image = broker.image();
    let source = image.topics().by_id(key.topic).map_or("<UNKNOWN>", |t| &*t.name);
    let mut writer = Writer {
        batch: BatchBuilder::new(Compression::None).limit(to.batch_bytes),
        source,
        key,
        letters,
        copies: to.copies,
        now_ms: now.wall_ms,
        compressed_bytes_max: to.keeps_compression.then_some(to.batch_bytes),
        compressed: None,
    };
    let mut next = from;
    let mut scratch = Scratch::default();
    for found in read.iter().flat_map(|(bytes, _)| batches(bytes)) {
        let (header, bytes) = match found.and_then(|(h, b)| check_crc(&h, b).map(|()| (h, b))) {
            Ok(found) => found,
            Err(e) if to.copies && next == from => return Err(Failure::Source(e.to_string())),
            Err(_) => break,
        };
        if header.base_offset > letters.last {
            // The log has no more of them.
            return Ok((writer.done(), letters.last + 1));
        }
        let Ok(section) = section(&header, bytes, DECOMPRESSED_BYTES_MAX, &mut scratch) else {
            break;
        };
        for record in Records::new(&section, header.records_count) {
            let Ok(record) = record else { break };
            let offset = header.base_offset.saturating_add(i64::from(record.offset_delta));
            if header.is_control() || !(next..=letters.last).contains(&offset) {
                continue;
            }
            if !writer.add(offset, record.key, record.value) {
                return Ok((writer.done(), offset));
            }
            next = offset + 1;
        }
        next = next.max(header.next_offset());
    }
    if next == from {
        // It could not be read: what is known of it goes all the same.
        // Records from the log start on are still there.
        let start = replica.bounds(epoch).map_or(from, |(start, _)| start);
        let last = if start > from { letters.last.min(start - 1) } else { letters.last };
        while next <= last && writer.add(next, None, None) {
            next += 1;
        }
        next = next.max(from + 1);
    }
    Ok((writer.done(), next))
}

struct Writer<'a> {
    batch: BatchBuilder,
    source: &'a str,
    key: &'a ShareKey,
    letters: &'a DeadLetters,
    copies: bool,
    now_ms: i64,
    /// Largest compressed batch that the topic takes, if it takes any.
    compressed_bytes_max: Option<usize>,
    /// Instead of `batch`: one record that only fits compressed.
    compressed: Option<Bytes>,
}

impl Writer<'_> {
    /// Adds the record at `offset`; `false` if the batch is full. One that is too large by itself,
    /// even compressed, goes without key and value, and not at all where the queue takes next to nothing.
    fn add(&mut self, offset: Offset, key: Option<&[u8]>, value: Option<&[u8]>) -> bool {
        if self.compressed.is_some() || self.batch.size() >= ROUND_BYTES {
            return false;
        }
        let (partition, offset) = (self.key.partition.to_string(), offset.to_string());
        let deliveries = self.letters.deliveries.to_string();
        let mut headers = vec![
            ("__dlq.errors.topic", self.source),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &offset),
            ("__dlq.errors.group", &self.key.group),
            ("__dlq.errors.delivery.count", &deliveries),
        ];
        if let Some(cause) = self.letters.cause {
            let why = match cause {
                Cause::Rejected => "Offset rejected by client.",
                Cause::Deliveries => "Offset delivery count exceeded the threshold.",
            };
            headers.push(("__dlq.errors.message", why));
        }
        let headers: Vec<RecordHeader<'_>> =
            headers.iter().map(|(k, v)| (k.as_bytes(), Some(v.as_bytes()))).collect();
        let [key, value] = if self.copies { [key, value] } else { [None, None] };
        let (batch, now_ms) = (&mut self.batch, self.now_ms);
        if batch.append(now_ms, key, value, &headers).is_ok() {
            return true;
        }
        if !batch.is_empty() {
            return false;
        }
        self.compressed = self.compressed_bytes_max.and_then(|max| {
            let mut alone =
                BatchBuilder::new(Compression::Lz4(9)).limit(Rules::decompressed_bytes_for(max));
            alone.append(now_ms, key, value, &headers).ok()?;
            Some(alone.finish()).filter(|batch| batch.len() <= max)
        });
        if self.compressed.is_none() {
            tracing::warn!(
                group = &*self.key.group,
                "Dropping key and value of the dead letter for {}-{partition} offset {offset}: it \
                 exceeds max.message.bytes of the dead-letter topic",
                self.source
            );
            // If that does not fit either, the batch stays empty.
            let _ = batch.append(now_ms, None, None, &headers);
        }
        true
    }

    fn done(self) -> Option<Bytes> {
        self.compressed.or_else(|| (!self.batch.is_empty()).then(|| self.batch.finish()))
    }
}

async fn produce(peer: &mut PeerClient, to: &Destination, batch: Bytes) -> Result<(), Failure> {
    let partition =
        PartitionProduceData { index: to.partition, records: records::Records::Bytes(batch) };
    let topic = TopicProduceData {
        topic_id: to.topic,
        partition_data: vec![partition],
        ..Default::default()
    };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: PRODUCE_TIMEOUT_MS,
        topic_data: vec![topic],
        ..Default::default()
    };
    let response = peer.call(encode_request(0, Some(CLIENT_ID), &request, VERSION)?).await?;
    let (_, response): (_, ProduceResponse) = decode_response(&response, VERSION)?;
    let result = response.responses.into_iter().flat_map(|t| t.partition_responses).next();
    let code = result.as_ref().map_or(ErrorCode::UnknownServerError, |r| r.error_code);
    let message = result.and_then(|r| r.error_message).unwrap_or_default();
    match code {
        ErrorCode::None => Ok(()),
        ErrorCode::MessageTooLarge => Err(Failure::Final(format!("{code} {message}"))),
        _ => Err(Failure::Passing(format!("{code} {message}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_has_the_name_that_the_cluster_asks_for() {
        assert!(check_name("dlq.orders", "dlq.").is_ok());
        assert!(check_name("orders", "").is_ok());
        for (name, prefix) in [("orders", "dlq."), ("__consumer_offsets", "")] {
            assert!(matches!(check_name(name, prefix), Err(Failure::Passing(_))), "{name}");
        }
    }

    #[test]
    fn letters_say_where_they_come_from() {
        let key = ShareKey { group: "g".into(), topic: Uuid([1; 16]), partition: 3 };
        let letters =
            DeadLetters { first: 7, last: 8, deliveries: 5, cause: Some(Cause::Deliveries) };
        let write = |copies, bytes: usize| {
            let mut writer = Writer {
                batch: BatchBuilder::new(Compression::None).limit(1000),
                source: "orders",
                key: &key,
                letters: &letters,
                copies,
                now_ms: 9,
                compressed_bytes_max: None,
                compressed: None,
            };
            assert!(writer.add(7, Some(b"k"), Some(&vec![b'v'; bytes])));
            let batch = writer.done().unwrap();
            let (header, bytes) = batches(&batch).next().unwrap().unwrap();
            let mut scratch = Scratch::default();
            let section = section(&header, bytes, 1000, &mut scratch).unwrap().into_owned();
            let record = Records::new(&section, 1).next().unwrap().unwrap();
            let headers: Vec<String> = record
                .headers()
                .map(|(k, v)| String::from_utf8([k, b"=", v.unwrap()].concat()).unwrap())
                .collect();
            (record.key.map(<[u8]>::to_vec), headers)
        };
        let (copied, headers) = write(true, 1);
        assert_eq!(copied, Some(b"k".to_vec()));
        assert_eq!(
            headers,
            [
                "__dlq.errors.topic=orders",
                "__dlq.errors.partition=3",
                "__dlq.errors.offset=7",
                "__dlq.errors.group=g",
                "__dlq.errors.delivery.count=5",
                "__dlq.errors.message=Offset delivery count exceeded the threshold.",
            ]
        );
        assert_eq!(write(false, 1).0, None);
        assert_eq!(write(true, 5000).0, None, "one that is too large goes without its content");
    }
}
