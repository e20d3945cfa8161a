//! Requests about partitions: who leads them, and what only their leaders know.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use tokio::time::Instant;

use super::{Address, Admin, AdminError};
use crate::{
    base::ErrorCode,
    wire::{
        Request,
        api::{
            metadata::{
                DescribeClusterBroker, DescribeClusterResponse, MetadataRequest,
                MetadataRequestTopic, MetadataResponse, MetadataResponseTopic,
            },
            offsets::{
                DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
                ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
            },
        },
    },
};

/// ListOffsets' timestamp that stands for the end of a log.
pub const LATEST: i64 = -1;
/// ListOffsets' timestamp that stands for the start of a log.
pub const EARLIEST: i64 = -2;
/// The timestamp that stands for the first offset that is not only in tiered storage.
pub const EARLIEST_LOCAL: i64 = -4;

/// A partition, shown as `topic-0`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    pub topic: String,
    pub partition: i32,
}

impl TopicPartition {
    pub fn new(topic: impl Into<String>, partition: i32) -> Self {
        Self { topic: topic.into(), partition }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// `partitions` by topic, as most requests have them.
pub fn by_topic<'a, T>(
    partitions: impl IntoIterator<Item = (&'a TopicPartition, T)>,
) -> BTreeMap<&'a str, Vec<(i32, T)>> {
    let mut out: BTreeMap<&str, Vec<(i32, T)>> = BTreeMap::new();
    for (tp, value) in partitions {
        out.entry(&tp.topic).or_default().push((tp.partition, value));
    }
    out
}

/// Where `broker` is.
///
/// # Errors
/// `Usage` if its port is none.
pub fn address(broker: &DescribeClusterBroker) -> Result<Address, AdminError> {
    let port = u16::try_from(broker.port);
    let port =
        port.map_err(|_| AdminError::usage(format!("{} is not a valid port", broker.port)))?;
    Ok((broker.host.clone(), port))
}

/// The leader's result for each partition.
pub type PartitionResults<A> = BTreeMap<TopicPartition, Result<A, AdminError>>;

impl Admin {
    /// What DescribeCluster would return, from Kafka before 2.8.
    pub(super) async fn cluster_by_metadata(
        &mut self,
    ) -> Result<DescribeClusterResponse, AdminError> {
        let known = self.metadata(Some(&BTreeSet::new())).await?;
        let brokers = known.brokers.into_iter().map(|b| DescribeClusterBroker {
            broker_id: b.node_id,
            host: b.host,
            port: b.port,
            rack: b.rack,
            is_fenced: false,
        });
        Ok(DescribeClusterResponse {
            cluster_id: known.cluster_id.unwrap_or_default(),
            controller_id: known.controller_id,
            brokers: brokers.collect(),
            ..Default::default()
        })
    }

    /// Brokers and topics: those of `names`, or all. Topics that are not there have an error.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn metadata(
        &mut self,
        names: Option<&BTreeSet<&str>>,
    ) -> Result<MetadataResponse, AdminError> {
        let topic = |name: &&str| MetadataRequestTopic {
            name: Some((*name).to_owned()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: names.map(|names| names.iter().map(topic).collect()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let response = self.call(&request, |r| r.error_code).await?;
        AdminError::check(response.error_code, None)?;
        Ok(response)
    }

    /// These topics, by name.
    ///
    /// # Errors
    /// See [`AdminError`]; `Rejected` if one is not there.
    pub async fn topics(
        &mut self,
        names: &BTreeSet<&str>,
    ) -> Result<BTreeMap<String, MetadataResponseTopic>, AdminError> {
        if names.is_empty() {
            return Ok(BTreeMap::new());
        }
        let found = self.metadata(Some(names)).await?.topics.into_iter().map(|t| {
            AdminError::check(t.error_code, None)?;
            Ok((t.name.clone().unwrap_or_default(), t))
        });
        found.collect()
    }

    /// Calls the leader of each partition, and again where it moved meanwhile. `request` makes the
    /// request about some of them, `results` reads its response.
    ///
    /// # Errors
    /// See [`AdminError`]. Per-partition errors are in the results.
    pub async fn call_leaders<R: Request, A>(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
        request: impl Fn(&BTreeSet<TopicPartition>) -> R,
        results: impl Fn(R::Response) -> Vec<(TopicPartition, ErrorCode, A)>,
    ) -> Result<PartitionResults<A>, AdminError> {
        self.call_leaders_retrying(partitions, None, request, results).await
    }

    /// As [`Self::call_leaders`], and again while a partition gets the error `retried`.
    async fn call_leaders_retrying<R: Request, A>(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
        retried: Option<ErrorCode>,
        request: impl Fn(&BTreeSet<TopicPartition>) -> R,
        results: impl Fn(R::Response) -> Vec<(TopicPartition, ErrorCode, A)>,
    ) -> Result<PartitionResults<A>, AdminError> {
        let deadline = Instant::now() + self.properties.api_timeout;
        let mut left = partitions.clone();
        let mut responses = PartitionResults::new();
        while !left.is_empty() {
            let topics: BTreeSet<&str> = left.iter().map(|tp| tp.topic.as_str()).collect();
            let metadata = self.metadata(Some(&topics)).await?;
            for (tp, code) in unknown(&metadata, &left) {
                left.remove(&tp);
                responses.insert(tp, Err(AdminError::Rejected { code, message: None }));
            }
            for (node, requested) in leaders(&metadata, &left) {
                let Some(response) = self.call_once(&node, &request(&requested)).await? else {
                    continue;
                };
                for (tp, code, reply) in results(response) {
                    if code == ErrorCode::NotLeaderOrFollower || !left.contains(&tp) {
                        continue;
                    }
                    if Some(code) != retried {
                        left.remove(&tp);
                    }
                    responses.insert(tp, AdminError::check(code, None).map(|()| reply));
                }
            }
            let again = Instant::now() + self.properties.retry_backoff;
            if again >= deadline {
                let code = ErrorCode::LeaderNotAvailable;
                for tp in left {
                    responses
                        .entry(tp)
                        .or_insert(Err(AdminError::Rejected { code, message: None }));
                }
                break;
            }
            if !left.is_empty() {
                tokio::time::sleep_until(again).await;
            }
        }
        Ok(responses)
    }

    /// The offsets that ListOffsets finds for these timestamps; -1 where it finds none.
    ///
    /// # Errors
    /// See [`AdminError`]. Per-partition errors are in the results.
    pub async fn offsets(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
        timestamp: i64,
    ) -> Result<PartitionResults<i64>, AdminError> {
        self.offsets_seen(partitions, timestamp, 0).await
    }

    /// Up to where `read_committed` consumers see the partitions.
    ///
    /// # Errors
    /// See [`Self::offsets`].
    pub async fn stable_ends(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<PartitionResults<i64>, AdminError> {
        self.offsets_seen(partitions, LATEST, 1).await
    }

    async fn offsets_seen(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
        timestamp: i64,
        isolation_level: i8,
    ) -> Result<PartitionResults<i64>, AdminError> {
        let request = |requested: &BTreeSet<TopicPartition>| {
            let topics = by_topic(requested.iter().map(|tp| (tp, ())));
            let partition = |(partition_index, ())| ListOffsetsPartition {
                partition_index,
                timestamp,
                ..Default::default()
            };
            let topics = topics.into_iter().map(|(name, list)| ListOffsetsTopic {
                name: name.to_owned(),
                partitions: list.into_iter().map(partition).collect(),
            });
            ListOffsetsRequest {
                replica_id: -1,
                isolation_level,
                topics: topics.collect(),
                timeout_ms: 30_000,
            }
        };
        // Kafka sometimes gives this error at once for a search in tiered storage. Its client retries.
        let retried = Some(ErrorCode::RequestTimedOut);
        self.call_leaders_retrying(partitions, retried, request, |response| {
            let of = response.topics.into_iter().flat_map(|t| {
                let name = t.name;
                t.partitions.into_iter().map(move |p| {
                    (TopicPartition::new(name.clone(), p.partition_index), p.error_code, p.offset)
                })
            });
            of.collect()
        })
        .await
    }
}

/// The partitions that do not exist, and why they cannot be queried.
fn unknown(
    metadata: &MetadataResponse,
    partitions: &BTreeSet<TopicPartition>,
) -> Vec<(TopicPartition, ErrorCode)> {
    let numbers = |t: &MetadataResponseTopic| -> BTreeSet<i32> {
        t.partitions.iter().map(|p| p.partition_index).collect()
    };
    let topics = metadata.topics.iter().map(|t| (t.name.as_deref(), (t.error_code, numbers(t))));
    let topics: BTreeMap<_, _> = topics.collect();
    let why = |tp: &TopicPartition| {
        let topic = topics.get(&Some(tp.topic.as_str()));
        match topic.map(|(code, numbers)| (*code, numbers.contains(&tp.partition))) {
            Some((ErrorCode::None, true)) => None,
            Some((ErrorCode::None, false)) | None => Some(ErrorCode::UnknownTopicOrPartition),
            Some((code, _)) => Some(code),
        }
    };
    partitions.iter().filter_map(|tp| Some((tp.clone(), why(tp)?))).collect()
}

/// The partitions that have a leader now, by where it is.
pub fn leaders(
    metadata: &MetadataResponse,
    partitions: &BTreeSet<TopicPartition>,
) -> BTreeMap<Address, BTreeSet<TopicPartition>> {
    let nodes: BTreeMap<i32, Address> = metadata
        .brokers
        .iter()
        .filter_map(|b| Some((b.node_id, (b.host.clone(), u16::try_from(b.port).ok()?))))
        .collect();
    let mut out: BTreeMap<Address, BTreeSet<TopicPartition>> = BTreeMap::new();
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for p in &topic.partitions {
            let tp = TopicPartition::new(name, p.partition_index);
            if let Some(node) = nodes.get(&p.leader_id).filter(|_| partitions.contains(&tp)) {
                out.entry(node.clone()).or_default().insert(tp);
            }
        }
    }
    out
}

/// The offset of each partition.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// The offsets, if there is one for each partition.
///
/// # Errors
/// What the first partition was refused.
pub fn found(results: PartitionResults<i64>) -> Result<Offsets, AdminError> {
    results.into_iter().map(|(tp, offset)| Ok((tp, offset?))).collect()
}

/// Deletes the records before `starts`, and returns the low watermarks.
///
/// # Errors
/// See [`AdminError`]. Per-partition errors are in the results.
pub async fn delete_records(
    admin: &mut Admin,
    starts: &BTreeMap<TopicPartition, i64>,
) -> Result<PartitionResults<i64>, AdminError> {
    let request = |requested: &BTreeSet<TopicPartition>| {
        let requested = starts.iter().filter(|(tp, _)| requested.contains(tp));
        let partition = |(partition_index, offset): (i32, &i64)| DeleteRecordsPartition {
            partition_index,
            offset: *offset,
        };
        let topics = by_topic(requested).into_iter().map(|(name, list)| DeleteRecordsTopic {
            name: name.to_owned(),
            partitions: list.into_iter().map(partition).collect(),
        });
        DeleteRecordsRequest { topics: topics.collect(), timeout_ms: 30_000 }
    };
    let partitions = starts.keys().cloned().collect();
    admin
        .call_leaders(&partitions, request, |response| {
            let of = response.topics.into_iter().flat_map(|t| {
                let name = t.name;
                t.partitions.into_iter().map(move |p| {
                    let tp = TopicPartition::new(name.clone(), p.partition_index);
                    (tp, p.error_code, p.low_watermark)
                })
            });
            of.collect()
        })
        .await
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;
    use crate::{
        admin::{Bootstrap, ClientProperties},
        wire::{
            ApiKey, Reader,
            api::{
                metadata::{MetadataResponseBroker, MetadataResponsePartition},
                offsets::{
                    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
                },
                versions::{ApiVersion, ApiVersionsResponse},
            },
            codec::to_bytes,
            frame::{decode_request_header, encode_response},
        },
    };

    fn versions() -> ApiVersionsResponse {
        let served =
            |api: ApiKey| ApiVersion { api_key: api.code(), min_version: 1, max_version: 7 };
        let api_keys = [ApiKey::Metadata, ApiKey::ListOffsets].map(served).into();
        ApiVersionsResponse { api_keys, ..Default::default() }
    }

    fn metadata(port: u16) -> MetadataResponse {
        let host = "127.0.0.1".to_owned();
        let broker = MetadataResponseBroker { node_id: 1, host, port: port.into(), rack: None };
        let topic = MetadataResponseTopic {
            name: Some("t".to_owned()),
            partitions: vec![MetadataResponsePartition { leader_id: 1, ..Default::default() }],
            ..Default::default()
        };
        MetadataResponse { brokers: vec![broker], topics: vec![topic], ..Default::default() }
    }

    fn offsets(error_code: ErrorCode) -> ListOffsetsResponse {
        let partition =
            ListOffsetsPartitionResponse { error_code, offset: 7, ..Default::default() };
        let topic = ListOffsetsTopicResponse { name: "t".to_owned(), partitions: vec![partition] };
        ListOffsetsResponse { topics: vec![topic], ..Default::default() }
    }

    /// Leads `t-0`, and responds to ListOffsets with each of `errors` in turn.
    async fn serve(listener: TcpListener, mut errors: impl Iterator<Item = ErrorCode>) {
        let port = listener.local_addr().unwrap().port();
        while let Ok((mut stream, _)) = listener.accept().await {
            while let Ok(len) = stream.read_u32().await {
                let mut request = vec![0; len as usize];
                stream.read_exact(&mut request).await.unwrap();
                let header =
                    decode_request_header(&mut Reader::new(&Bytes::from(request))).unwrap();

                let id = header.correlation_id;
                let version = header.version;
                let response = match header.api().unwrap() {
                    ApiKey::ApiVersions => encode_response(id, &versions(), version),
                    ApiKey::Metadata => encode_response(id, &metadata(port), version),
                    _ => encode_response(id, &offsets(errors.next().unwrap()), version),
                };
                stream.write_all(&to_bytes(&response.unwrap()).unwrap()).await.unwrap();
            }
        }
    }

    async fn offset_after(
        errors: impl Iterator<Item = ErrorCode> + Send + 'static,
        timeout_ms: u64,
    ) -> Result<i64, AdminError> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let servers = Bootstrap::Servers(listener.local_addr().unwrap().to_string());
        tokio::spawn(serve(listener, errors));

        let properties = ClientProperties::read(None).unwrap().within(timeout_ms);
        let mut admin = Admin::new(&servers, properties).unwrap();
        let partition = TopicPartition::new("t", 0);
        admin.offsets(&[partition.clone()].into(), 1).await.unwrap().remove(&partition).unwrap()
    }

    #[tokio::test]
    async fn a_search_that_the_broker_times_out_is_retried_until_the_deadline() {
        let once = [ErrorCode::RequestTimedOut, ErrorCode::None];
        assert_eq!(offset_after(once.into_iter(), 60_000).await.unwrap(), 7);

        for error in [ErrorCode::RequestTimedOut, ErrorCode::TopicAuthorizationFailed] {
            let last = offset_after(std::iter::repeat(error), 3_000).await;
            assert!(
                matches!(last, Err(AdminError::Rejected { code, .. }) if code == error),
                "{last:?}"
            );
        }
    }
}
