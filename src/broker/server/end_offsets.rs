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
/// A leader that has not responded by then is taken for dead.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);

/// The high watermark of a partition, or why it is unknown.
pub type Ends = Result<Offset, ErrorCode>;
/// A topic and a partition.
pub type Name = (Arc<str>, PartitionId);
/// What one request queries: a timestamp of each partition.
type OffsetQueries = Vec<(Name, i64)>;

#[derive(Debug, thiserror::Error)]
enum NoResponse {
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
/// respond within `max_wait` are left out, and what they lead.
pub async fn unread(
    broker: &Broker,
    read: BTreeSet<(Name, Offset)>,
    max_wait: Duration,
) -> BTreeMap<(Name, Offset), Unread> {
    let image = broker.image();
    let mut by_leader: BTreeMap<NodeId, Vec<OffsetQueries>> = BTreeMap::new();
    let (mut last, mut nth) = (None, 0);
    for (name, offset) in read {
        let known = image.topics().by_name(&name.0).and_then(|t| t.partition(name.1));
        let Some(leader) = known.and_then(|p| p.leader) else { continue };
        // A request names a partition once.
        nth = if last.as_ref() == Some(&name) { nth + 1 } else { 0 };
        last = Some(name.clone());
        let requests = by_leader.entry(leader).or_default();
        requests.resize_with(requests.len().max(nth + 1), OffsetQueries::new);
        requests[nth].push((name, UNREAD_FROM.saturating_add(offset)));
    }
    let queries = by_leader.into_iter().map(|(leader, requests)| async move {
        let found = query(broker, leader, &requests, max_wait).await.unwrap_or_default();
        let mut unread = Vec::new();
        for (batch, response) in requests.into_iter().zip(&found) {
            let responses = results_of(response);
            unread.extend(batch.into_iter().filter_map(|(name, timestamp)| {
                let (next_ms, last_stable) = (*responses.get(&(&*name.0, name.1))?).ok()?;
                let next_ms = Some(next_ms).filter(|ms| *ms != NONE_YET);
                Some(((name, timestamp - UNREAD_FROM), Unread { next_ms, last_stable }))
            }));
        }
        unread
    });
    join_all(queries).await.into_iter().flatten().collect()
}

/// The high watermarks of `partitions`, as far as leaders report them within `max_wait`.
pub async fn latest(
    broker: &Broker,
    partitions: Vec<Name>,
    max_wait: Duration,
) -> BTreeMap<Name, Ends> {
    listed(broker, partitions, LATEST, max_wait).await
}

/// The same for their log start offsets.
pub async fn earliest(
    broker: &Broker,
    partitions: Vec<Name>,
    max_wait: Duration,
) -> BTreeMap<Name, Ends> {
    listed(broker, partitions, EARLIEST, max_wait).await
}

async fn listed(
    broker: &Broker,
    partitions: Vec<Name>,
    timestamp: i64,
    max_wait: Duration,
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
    let queries = by_leader.into_iter().map(|(leader, names)| async move {
        let queries = [names.into_iter().map(|name| (name, timestamp)).collect::<OffsetQueries>()];
        let found = query(broker, leader, &queries, max_wait).await;
        let [names] = queries;
        (leader, names, found)
    });
    for (leader, names, found) in join_all(queries).await {
        let found = found.inspect_err(|error| {
            tracing::debug!(leader = leader.0, %error, "Failed to fetch log end offsets");
        });
        let responses =
            found.as_ref().map(|found| found.first().map(results_of).unwrap_or_default());
        for (name, _) in names {
            let end = match &responses {
                Ok(responses) => match responses.get(&(&*name.0, name.1)) {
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
async fn query(
    broker: &Broker,
    leader: NodeId,
    requests: &[OffsetQueries],
    max_wait: Duration,
) -> Result<Vec<ListOffsetsResponse>, NoResponse> {
    let image = broker.image();
    let at = image.brokers().get(leader).filter(|b| !b.fenced);
    let endpoint = at.and_then(|b| b.endpoint(&broker.settings.inter_broker_listener));
    let Some(endpoint) = endpoint else { return Err(NoResponse::Late) };
    let talk = async {
        let (host, port) = (&*endpoint.host, endpoint.port);
        let config =
            PeerConfig { credentials: broker.credentials.clone(), ..PeerConfig::of_broker() };
        let mut peer = PeerClient::connect(host, port, &config).await?;
        let mut responses = Vec::with_capacity(requests.len());
        for batch in requests {
            let frame = encode_request(0, Some("end-offsets"), &request(batch), VERSION)?;
            responses.push(decode_response(&peer.call(frame).await?, VERSION)?.1);
        }
        Ok(responses)
    };
    timeout(max_wait, talk).await.unwrap_or(Err(NoResponse::Late))
}

fn request(batch: &OffsetQueries) -> ListOffsetsRequest {
    let mut topics: Vec<ListOffsetsTopic> = Vec::new();
    for ((topic, partition), timestamp) in batch {
        let queries = ListOffsetsPartition {
            partition_index: *partition,
            timestamp: *timestamp,
            ..Default::default()
        };
        match topics.last_mut() {
            Some(last) if *last.name == **topic => last.partitions.push(queries),
            _ => {
                topics.push(ListOffsetsTopic { name: topic.to_string(), partitions: vec![queries] })
            }
        }
    }
    ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }
}

/// Timestamp and offset of each partition.
type Found<'a> = BTreeMap<(&'a str, PartitionId), Result<(i64, Offset), ErrorCode>>;

/// What the response has for each partition.
fn results_of(response: &ListOffsetsResponse) -> Found<'_> {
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
