//! Where partitions of the cluster end, as their leaders say, and what a group has yet to read of them:
//! one ListOffsets a broker (`NetworkPartitionMetadataClient`).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use tokio::time::timeout;

use crate::{
    base::{ErrorCode, NodeId, Offset, PartitionId},
    net::{NetError, PeerClient, PeerConfig},
    replica::partition::timed::NONE_YET,
    server::{
        api::offsets::{self, UNREAD_FROM},
        context::Broker,
    },
    wire::{
        DecodeError, EncodeError,
        api::offsets::{
            ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
        },
        frame::{decode_response, encode_request},
    },
};

/// The version that brokers of this cluster speak.
const VERSION: i16 = 9;
/// ListOffsets: the high watermark.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// A leader that has not answered by then is taken for dead.
pub(crate) const PATIENCE: Duration = Duration::from_secs(5);

/// The high watermark of a partition, or why it cannot be told.
pub type Ends = Result<Offset, ErrorCode>;
/// A topic and a partition.
pub type Name = (Arc<str>, PartitionId);
/// What one request asks: a timestamp of each partition.
type Questions = Vec<(Name, i64)>;

#[derive(Debug, thiserror::Error)]
enum Unanswered {
    #[error(transparent)]
    Net(#[from] NetError),
    #[error("failed to decode the response: {0}")]
    Unreadable(#[from] DecodeError),
    #[error("failed to encode the request: {0}")]
    Unwritable(#[from] EncodeError),
    #[error("the leader does not respond")]
    Late,
}

/// What a group has yet to read of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unread {
    /// Timestamp of the next record that it will see, -1 if that has none; `None` if there is no record.
    pub next_ms: Option<i64>,
    /// Up to where `read_committed` consumers may read.
    pub last_stable: Offset,
}

/// What those have yet to read who have read the partitions up to those offsets. Leaders that do not
/// answer within `patience` are left out, and what they lead.
pub async fn unread(
    broker: &Broker,
    read: BTreeSet<(Name, Offset)>,
    patience: Duration,
) -> BTreeMap<(Name, Offset), Unread> {
    let image = broker.image();
    let mut by_leader: BTreeMap<NodeId, Vec<Questions>> = BTreeMap::new();
    let (mut last, mut nth) = (None, 0);
    for (name, offset) in read {
        let known = image.topics().by_name(&name.0).and_then(|t| t.partition(name.1));
        let Some(leader) = known.and_then(|p| p.leader) else { continue };
        // A request names a partition once.
        nth = if last.as_ref() == Some(&name) { nth + 1 } else { 0 };
        last = Some(name.clone());
        let requests = by_leader.entry(leader).or_default();
        requests.resize_with(requests.len().max(nth + 1), Questions::new);
        requests[nth].push((name, UNREAD_FROM.saturating_add(offset)));
    }
    let asked = by_leader.into_iter().map(|(leader, requests)| async move {
        let found = ask(broker, leader, &requests, patience).await.unwrap_or_default();
        let mut unread = Vec::new();
        for (questions, response) in requests.into_iter().zip(&found) {
            let answers = answers(response);
            unread.extend(questions.into_iter().filter_map(|(name, timestamp)| {
                let (next_ms, last_stable) = (*answers.get(&(&*name.0, name.1))?).ok()?;
                let next_ms = Some(next_ms).filter(|ms| *ms != NONE_YET);
                Some(((name, timestamp - UNREAD_FROM), Unread { next_ms, last_stable }))
            }));
        }
        unread
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// The high watermarks of `partitions`, as far as leaders tell them within `patience`.
pub async fn latest(
    broker: &Broker,
    partitions: Vec<Name>,
    patience: Duration,
) -> BTreeMap<Name, Ends> {
    listed(broker, partitions, LATEST, patience).await
}

/// The same for their log start offsets.
pub async fn earliest(
    broker: &Broker,
    partitions: Vec<Name>,
    patience: Duration,
) -> BTreeMap<Name, Ends> {
    listed(broker, partitions, EARLIEST, patience).await
}

async fn listed(
    broker: &Broker,
    partitions: Vec<Name>,
    timestamp: i64,
    patience: Duration,
) -> BTreeMap<Name, Ends> {
    let image = broker.image();
    let mut ends: BTreeMap<Name, Ends> = BTreeMap::new();
    let mut by_leader: BTreeMap<NodeId, Vec<Name>> = BTreeMap::new();
    for (topic, partition) in partitions {
        let known = image.topics().by_name(&topic).and_then(|t| t.partition(partition));
        match known.map(|p| p.leader) {
            None => _ = ends.insert((topic, partition), Err(ErrorCode::UnknownTopicOrPartition)),
            Some(None) => _ = ends.insert((topic, partition), Err(ErrorCode::LeaderNotAvailable)),
            Some(Some(leader)) if leader == broker.node_id && timestamp == LATEST => {
                let end = offsets::latest(broker, &topic, partition);
                ends.insert((topic, partition), end);
            }
            Some(Some(leader)) => by_leader.entry(leader).or_default().push((topic, partition)),
        }
    }
    let asked = by_leader.into_iter().map(|(leader, names)| async move {
        let asked = [names.into_iter().map(|name| (name, timestamp)).collect::<Questions>()];
        let found = ask(broker, leader, &asked, patience).await;
        let [names] = asked;
        (leader, names, found)
    });
    for (leader, names, found) in join_all(asked).await {
        let found = found.inspect_err(|error| {
            tracing::debug!(leader = leader.0, %error, "Failed to fetch log end offsets");
        });
        let answers = found.as_ref().map(|found| found.first().map(answers).unwrap_or_default());
        for (name, _) in names {
            let end = match &answers {
                Ok(answers) => match answers.get(&(&*name.0, name.1)) {
                    Some(found) => found.map(|(_, end)| end),
                    None => Err(ErrorCode::UnknownServerError),
                },
                Err(_) => Err(ErrorCode::NetworkException),
            };
            ends.insert(name, end);
        }
    }
    ends
}

/// Puts requests to a leader, one after the other.
async fn ask(
    broker: &Broker,
    leader: NodeId,
    requests: &[Questions],
    patience: Duration,
) -> Result<Vec<ListOffsetsResponse>, Unanswered> {
    let image = broker.image();
    let at = image.brokers().get(leader).filter(|b| !b.fenced);
    let endpoint = at.and_then(|b| b.endpoint(&broker.settings.inter_broker_listener));
    let Some(endpoint) = endpoint else { return Err(Unanswered::Late) };
    let talk = async {
        let (host, port) = (&*endpoint.host, endpoint.port);
        let config = PeerConfig { credentials: broker.credentials.clone(), ..PeerConfig::new() };
        let mut peer = PeerClient::connect(host, port, &config).await?;
        let mut answers = Vec::with_capacity(requests.len());
        for questions in requests {
            let frame = encode_request(0, Some("end-offsets"), &request(questions), VERSION)?;
            answers.push(decode_response(&peer.call(frame).await?, VERSION)?.1);
        }
        Ok(answers)
    };
    timeout(patience, talk).await.unwrap_or(Err(Unanswered::Late))
}

fn request(questions: &Questions) -> ListOffsetsRequest {
    let mut topics: Vec<ListOffsetsTopic> = Vec::new();
    for ((topic, partition), timestamp) in questions {
        let asked = ListOffsetsPartition {
            partition_index: *partition,
            timestamp: *timestamp,
            ..Default::default()
        };
        match topics.last_mut() {
            Some(last) if *last.name == **topic => last.partitions.push(asked),
            _ => topics.push(ListOffsetsTopic { name: topic.to_string(), partitions: vec![asked] }),
        }
    }
    ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }
}

/// Timestamp and offset of each partition.
type Found<'a> = BTreeMap<(&'a str, PartitionId), Result<(i64, Offset), ErrorCode>>;

/// What the response has for each partition.
fn answers(response: &ListOffsetsResponse) -> Found<'_> {
    let all = response.topics.iter().flat_map(|t| t.partitions.iter().map(|p| (&*t.name, p)));
    all.map(|(topic, p)| {
        let found = match p.error_code {
            ErrorCode::None => Ok((p.timestamp, p.offset)),
            error => Err(error),
        };
        ((topic, p.partition_index), found)
    })
    .collect()
}
