//! ShareFetch and ShareAcknowledge (KIP-932): members of share groups acquire records of partitions
//! that this broker leads, and say what became of them (`KafkaApis.handleShareFetchRequest`,
//! `handleShareAcknowledgeRequest`).

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::sync::oneshot;

use crate::{
    base::{ErrorCode, Uuid},
    metadata::{
        Image,
        acls::{Operation, ResourceKind},
        features::SHARE_VERSION,
    },
    replica::read::read_driver::Seen,
    security::quota::Limited,
    server::{
        api::leaders::Leaders,
        context::{Broker, Caller},
        dispatch::Outcome,
        scheduling::unless_congested,
    },
    share::{
        acknowledge::{AckBatch, AckType, Rejection},
        acquire::AcquireMode,
        fetch_driver::{AcquiredSlice, ShareFetch, ShareFetchParams},
        session::{FINAL_EPOCH, INITIAL_EPOCH, PartitionKey, PartitionSummary, SessionKey},
        table_driver::Acked,
    },
    wire::{
        api::{
            produce::LeaderIdAndEpoch,
            share_fetch::{
                AcknowledgementBatch, AcquiredRecords, ShareAcknowledgePartitionData,
                ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
                ShareFetchRequest, ShareFetchResponse, ShareFetchableTopicResponse, ShareLeader,
                SharePartitionData,
            },
        },
        records::Records,
    },
};

/// Longest id of a member, in characters: that of a UUID.
const MEMBER_ID_LEN_MAX: usize = 36;
/// From this version on locks can be renewed (KIP-1222).
const RENEWS_FROM: i16 = 2;

/// ShareFetch.
pub(crate) fn share_fetch(
    broker: &Arc<Broker>,
    caller: Caller,
    request: ShareFetchRequest,
) -> Outcome {
    let refused = |error_code| ShareFetchResponse { error_code, ..Default::default() };
    let (session, mode) = match checked(broker, &request) {
        Ok(checked) => checked,
        Err(code) => return caller.ready(&refused(code)),
    };
    let epoch = request.share_session_epoch;
    let of_topic = |id: Uuid| move |p: i32| (id, p);
    let named: Vec<PartitionKey> = request
        .topics
        .iter()
        .flat_map(|t| t.partitions.iter().map(|p| p.partition_index).map(of_topic(t.topic_id)))
        .collect();
    let forgotten: Vec<PartitionKey> = request
        .forgotten_topics_data
        .iter()
        .flat_map(|t| t.partitions.iter().copied().map(of_topic(t.topic_id)))
        .collect();
    let mut given = request.topics.iter().flat_map(|t| &t.partitions);
    let has_acks = given.any(|p| !p.acknowledgement_batches.is_empty());
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let begun =
        broker.share.begin_fetch(&session, epoch, has_acks, &named, &forgotten, caller.conn);
    let partitions = match begun {
        Ok(partitions) => partitions,
        // So that the client does not retry at once.
        Err(code @ ErrorCode::ShareSessionLimitReached) => {
            return Outcome::Later(Box::pin(async move {
                tokio::time::sleep(wait).await;
                caller.chunks(&refused(code))
            }));
        }
        Err(code) => return caller.ready(&refused(code)),
    };
    let image = broker.image();
    let opts = AckOptions { version: caller.version, is_renew: request.is_renew_ack };
    let acks = if has_acks {
        let given = request.topics.iter().flat_map(|t| {
            t.partitions
                .iter()
                .map(|p| ((t.topic_id, p.partition_index), &p.acknowledgement_batches[..]))
        });
        acknowledge(broker, &caller, &image, &session, given, opts)
    } else {
        Vec::new()
    };
    let (known, wrong) = sort_out(&caller, &image, partitions);
    let renews = caller.version >= RENEWS_FROM && request.is_renew_ack;
    let is_withheld = caller.allowance.as_ref().is_some_and(|a| a.withholds_records());
    let known = if renews || is_withheld { Vec::new() } else { known };
    let params = fetch_params(broker, &caller, &request, session.clone(), mode, known);
    let wrong = if renews { BTreeMap::new() } else { wrong };
    let response = Responder { session, epoch, wrong };

    let is_congested = |broker: &Broker, params: &ShareFetchParams| {
        broker.replicas.is_any_congested(params.partitions.iter().copied())
    };
    unless_congested(broker, params, is_congested, move |broker, params| {
        let (mut fetch, seen) = broker.share.fetch(params);
        if matches!(seen, Seen::Enough) && acks.is_empty() {
            return caller.ready(&response.of_fetch(broker, &caller, fetch, BTreeMap::new()));
        }
        let broker = Arc::clone(broker);
        Outcome::Later(Box::pin(async move {
            fetch.finish(seen, wait).await;
            let acked = results(acks).await;
            caller.chunks(&response.of_fetch(&broker, &caller, fetch, acked))
        }))
    })
}

/// ShareAcknowledge.
pub(crate) fn share_acknowledge(
    broker: &Arc<Broker>,
    caller: Caller,
    request: ShareAcknowledgeRequest,
) -> Outcome {
    let refused = |error_code| ShareAcknowledgeResponse { error_code, ..Default::default() };
    let epoch = request.share_session_epoch;
    let (group, member) = (request.group_id.as_deref(), request.member_id.as_deref());
    let begun = member_of(broker, group, member).and_then(|session| {
        broker.share.sessions().acknowledge(&session, epoch)?;
        Ok(session)
    });
    let session = match begun {
        Ok(session) => session,
        Err(code) => return caller.ready(&refused(code)),
    };
    let given = request.topics.iter().flat_map(|t| {
        t.partitions
            .iter()
            .map(|p| ((t.topic_id, p.partition_index), &p.acknowledgement_batches[..]))
    });
    let opts = AckOptions { version: caller.version, is_renew: request.is_renew_ack };
    let acks = acknowledge(broker, &caller, &broker.image(), &session, given, opts);
    let broker = Arc::clone(broker);
    Outcome::Later(Box::pin(async move {
        let acked = results(acks).await;
        let response = acknowledged(&broker, &caller, &session, acked);
        if epoch == FINAL_EPOCH {
            broker.share.end_session(&session);
        }
        caller.chunks(&response)
    }))
}

/// The requester.
///
/// # Errors
/// `UnsupportedVersion` where share groups are not enabled, `InvalidRequest` without a group or with
/// a member id that is none.
fn member_of(
    broker: &Broker,
    group: Option<&str>,
    member: Option<&str>,
) -> Result<SessionKey, ErrorCode> {
    if broker.image().features().level(SHARE_VERSION) < 1 {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let group = group.ok_or(ErrorCode::InvalidRequest)?;
    let is_valid = |id: &&str| !id.is_empty() && id.encode_utf16().count() <= MEMBER_ID_LEN_MAX;
    let member = member.filter(is_valid).ok_or(ErrorCode::InvalidRequest)?;
    Ok(SessionKey { group: group.into(), member: member.into() })
}

fn checked(
    broker: &Broker,
    request: &ShareFetchRequest,
) -> Result<(SessionKey, AcquireMode), ErrorCode> {
    let (group, member) = (request.group_id.as_deref(), request.member_id.as_deref());
    let session = member_of(broker, group, member)?;
    let wants = [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms];
    if request.is_renew_ack && wants != [0; 4] {
        return Err(ErrorCode::InvalidRequest);
    }
    let mode = AcquireMode::from_id(request.share_acquire_mode);
    Ok((session, mode.ok_or(ErrorCode::UnknownServerError)?))
}

/// The partitions that exist, and the results for the others.
fn sort_out(
    caller: &Caller,
    image: &Image,
    partitions: Vec<PartitionKey>,
) -> (Vec<PartitionKey>, BTreeMap<PartitionKey, ErrorCode>) {
    let (mut known, mut wrong) = (Vec::new(), BTreeMap::new());
    for key in partitions {
        match exists(caller, image, key) {
            Ok(()) => known.push(key),
            Err(code) => _ = wrong.insert(key, code),
        }
    }
    (known, wrong)
}

/// Whether there is such a partition that the caller may read.
fn exists(
    caller: &Caller,
    image: &Image,
    (topic, partition): PartitionKey,
) -> Result<(), ErrorCode> {
    let topic = image.topics().by_id(topic).ok_or(ErrorCode::UnknownTopicId)?;
    if !caller.may(Operation::Read, ResourceKind::Topic, &topic.name) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    topic.partition(partition).map(|_| ()).ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn fetch_params(
    broker: &Broker,
    caller: &Caller,
    request: &ShareFetchRequest,
    session: SessionKey,
    mode: AcquireMode,
    mut partitions: Vec<PartitionKey>,
) -> ShareFetchParams {
    // Each request of a session begins with another partition (`PartitionRotateStrategy`).
    if let Ok(epoch @ 1..) = usize::try_from(request.share_session_epoch)
        && !partitions.is_empty()
    {
        let by = epoch % partitions.len();
        partitions.rotate_left(by);
    }
    let size = |n: i32| usize::try_from(n).unwrap_or(0);
    let bytes_max =
        size(request.max_bytes).min(size(broker.settings.replica.client_fetch_max_bytes));
    // A larger response would throttle the client for longer than the quota window.
    let burst = caller.allowance.as_ref().and_then(|allowance| allowance.sendable());
    let bytes_max = bytes_max.min(burst.unwrap_or(usize::MAX));
    ShareFetchParams {
        session,
        partitions,
        bytes_min: size(request.min_bytes).min(bytes_max),
        bytes_max,
        records_max: request.max_records,
        batch_size: request.batch_size,
        mode,
    }
}

/// How acknowledgements are read.
#[derive(Clone, Copy)]
struct AckOptions {
    version: i16,
    /// Whether the request says that it renews locks.
    is_renew: bool,
}

impl AckOptions {
    /// What a member says of one partition (`KafkaApis.validateAcknowledgementBatches`).
    fn read(self, batches: &[AcknowledgementBatch]) -> Result<Vec<AckBatch>, ErrorCode> {
        let mut spoken_to = -1;
        let read = |b: &AcknowledgementBatch| {
            let types = b.acknowledge_types.iter().map(|id| self.kind(*id));
            let types: Option<Vec<_>> = types.collect();
            let batch = AckBatch { first: b.first_offset, last: b.last_offset, types: types? };
            let in_order = batch.first >= spoken_to;
            spoken_to = batch.last;
            (in_order && batch.is_sound()).then_some(batch)
        };
        let all: Option<Vec<_>> = batches.iter().map(read).collect();
        all.ok_or(ErrorCode::InvalidRequest)
    }

    fn kind(self, id: i8) -> Option<AckType> {
        let renews = self.version >= RENEWS_FROM && self.is_renew;
        AckType::from_id(id).filter(|kind| *kind != AckType::Renew || renews)
    }
}

/// What becomes of the acknowledgements of one partition.
type AckUnderWay = (PartitionKey, Result<Option<oneshot::Receiver<Acked>>, Rejection>);

fn acknowledge<'a>(
    broker: &Broker,
    caller: &Caller,
    image: &Image,
    session: &SessionKey,
    given: impl Iterator<Item = (PartitionKey, &'a [AcknowledgementBatch])>,
    opts: AckOptions,
) -> Vec<AckUnderWay> {
    let one = |(key, batches): (PartitionKey, &[AcknowledgementBatch])| {
        let begun = match exists(caller, image, key) {
            Err(code @ (ErrorCode::UnknownTopicId | ErrorCode::TopicAuthorizationFailed)) => {
                Err(code.into())
            }
            exists => opts.read(batches).map_err(Rejection::from).and_then(|acks| {
                exists?;
                let some = !acks.is_empty();
                some.then(|| broker.share.acknowledge(session, key, &acks)).transpose()
            }),
        };
        (key, begun)
    };
    given.map(one).collect()
}

/// The error code of each partition's acknowledgements, and its message.
type AckResults = BTreeMap<PartitionKey, (ErrorCode, Option<String>)>;

async fn results(acks: Vec<AckUnderWay>) -> AckResults {
    let mut out = BTreeMap::new();
    for (key, under_way) in acks {
        let (done, message) = match under_way {
            Ok(Some(reply_rx)) => {
                (reply_rx.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)), None)
            }
            Ok(None) => (Ok(()), None),
            Err(why) => (Err(why.code), why.message.map(str::to_owned)),
        };
        out.insert(key, (done.err().unwrap_or(ErrorCode::None), message));
    }
    out
}

/// Builds a fetch's response.
struct Responder {
    session: SessionKey,
    epoch: i32,
    /// Partitions that do not exist.
    wrong: BTreeMap<PartitionKey, ErrorCode>,
}

impl Responder {
    fn of_fetch(
        self,
        broker: &Broker,
        caller: &Caller,
        fetch: ShareFetch,
        acked: AckResults,
    ) -> ShareFetchResponse {
        let Self { session, epoch, wrong } = self;
        let mut response = ShareFetchResponse {
            acquisition_lock_timeout_ms: broker.share.settings_of(&session.group).lock_duration_ms,
            ..Default::default()
        };
        let mut data: Vec<(PartitionKey, SharePartitionData)> = fetch
            .done()
            .chain(wrong.into_iter().map(|(key, code)| (key, Err(code))))
            .map(|(key, result)| (key, partition_data(key, result)))
            .collect();
        if epoch != INITIAL_EPOCH && epoch != FINAL_EPOCH {
            let mut sessions = broker.share.sessions();
            if sessions.is_current(&session, epoch) {
                data.retain(|(key, data)| {
                    let records = !data.acquired_records.is_empty();
                    let error = data.error_code != ErrorCode::None;
                    sessions.should_include(&session, *key, PartitionSummary { records, error })
                });
            } else {
                response.error_code = ErrorCode::InvalidShareSessionEpoch;
                data.clear();
            }
        }
        if let Some(allowance) = &caller.allowance {
            allowance.spend(Limited::Consume, data.iter().map(|(_, d)| d.records.len()).sum());
        }
        add_acks(&mut data, acked);
        let mut places: BTreeMap<Uuid, usize> = BTreeMap::new();
        let mut leaders = Leaders::new(broker, caller);
        for (key, mut data) in data {
            data.current_leader = pointed(&mut leaders, key, data.error_code);
            let at = *places.entry(key.0).or_insert_with(|| {
                let topic_id = key.0;
                let topic = ShareFetchableTopicResponse { topic_id, ..Default::default() };
                response.responses.push(topic);
                response.responses.len() - 1
            });
            response.responses[at].partitions.push(data);
        }
        response.node_endpoints = leaders.endpoints;
        if epoch == FINAL_EPOCH {
            broker.share.end_session(&session);
        }
        response
    }
}

fn partition_data(
    key: PartitionKey,
    result: Result<AcquiredSlice, ErrorCode>,
) -> SharePartitionData {
    let partition_index = key.1;
    match result {
        Ok(actual) if !actual.acquired.is_empty() => SharePartitionData {
            partition_index,
            records: Records::from_slices(actual.records),
            acquired_records: actual
                .acquired
                .iter()
                .map(|a| AcquiredRecords {
                    first_offset: a.first,
                    last_offset: a.last,
                    delivery_count: a.deliveries,
                })
                .collect(),
            ..Default::default()
        },
        other => SharePartitionData {
            partition_index,
            error_code: other.err().unwrap_or(ErrorCode::None),
            records: Records::EMPTY,
            ..Default::default()
        },
    }
}

/// Adds each partition's acknowledgement result.
fn add_acks(data: &mut Vec<(PartitionKey, SharePartitionData)>, mut acked: AckResults) {
    for (key, data) in data.iter_mut() {
        if let Some(result) = acked.remove(key) {
            (data.acknowledge_error_code, data.acknowledge_error_message) = result;
        }
    }
    data.extend(acked.into_iter().map(|(key, result)| {
        let mut data = partition_data(key, Ok(AcquiredSlice::default()));
        (data.acknowledge_error_code, data.acknowledge_error_message) = result;
        (key, data)
    }));
}

fn acknowledged(
    broker: &Broker,
    caller: &Caller,
    session: &SessionKey,
    acked: AckResults,
) -> ShareAcknowledgeResponse {
    let mut leaders = Leaders::new(broker, caller);
    let mut responses: Vec<ShareAcknowledgeTopicResponse> = Vec::new();
    for (key, (error_code, error_message)) in acked {
        let partition = ShareAcknowledgePartitionData {
            partition_index: key.1,
            error_code,
            error_message,
            current_leader: pointed(&mut leaders, key, error_code),
        };
        match responses.last_mut().filter(|t| t.topic_id == key.0) {
            Some(topic) => topic.partitions.push(partition),
            None => responses.push(ShareAcknowledgeTopicResponse {
                topic_id: key.0,
                partitions: vec![partition],
            }),
        }
    }
    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: broker.share.settings_of(&session.group).lock_duration_ms,
        responses,
        node_endpoints: leaders.endpoints,
        ..Default::default()
    }
}

/// The leader of a partition that gets `code`; nothing if that is no redirect.
fn pointed(leaders: &mut Leaders<'_>, key: PartitionKey, code: ErrorCode) -> ShareLeader {
    if !Leaders::sends_away(code) {
        return ShareLeader::default();
    }
    let LeaderIdAndEpoch { leader_id, leader_epoch } = leaders.of((key.0, ""), key.1, code);
    ShareLeader { leader_id, leader_epoch }
}
