//! A member of a share group (KIP-932, `KafkaShareConsumer`): acquires records of all partitions that it
//! is assigned, and acknowledges each. Uses `cluster`, `connection`, `fetched`, `settings`.
//!
//! Early heartbeats slow down without `base::Backoff`, because each response sets their maximum.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tokio::time::Instant;

use super::{
    ClientError, Partition,
    cluster::{Cluster, KeyType},
    connection::Connection,
    fetched::{Message, Part, Wanted},
    notice::note,
    sensors::{self, Metrics},
    settings::{Common, Properties, Reader},
};
use crate::{
    base::{ErrorCode, Offset, Uuid, ports::Entropy as _},
    os::OsEntropy,
    wire::api::{
        share_fetch::{
            AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, AcquiredRecords,
            ShareAcknowledgeRequest, ShareFetchPartition, ShareFetchRequest, ShareFetchTopic,
            SharePartitionData,
        },
        share_groups::ShareGroupHeartbeatRequest,
    },
};

/// How often partitions that cannot be read are tried again, while others are being read.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);

/// The acknowledge type of an offset without a record.
const GAP: i8 = 0;

/// What becomes of an acquired record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It is done with.
    Accept,
    /// Somebody may get it once more.
    Release,
    /// Nobody gets it any more.
    Reject,
}

impl Verdict {
    fn code(self) -> i8 {
        match self {
            Self::Accept => 1,
            Self::Release => 2,
            Self::Reject => 3,
        }
    }
}

/// Acquired records of one partition.
#[derive(Debug)]
pub struct Acquired {
    part: Part,
    ranges: Vec<AcquiredRecords>,
}

impl Acquired {
    /// The partition.
    pub fn partition(&self) -> &Partition {
        &self.part.partition
    }

    /// The records.
    pub fn messages(&self) -> impl Iterator<Item = Result<Message<'_>, ClientError>> {
        self.part.acquired(&self.ranges)
    }

    /// Acknowledges the acquired offsets that have no record: transaction markers, and what
    /// compaction removed. Unacknowledged, they would hold the share partition's start offset back.
    fn gaps(&self) -> Result<Vec<AcknowledgementBatch>, ClientError> {
        let offsets: Vec<_> =
            self.messages().map(|m| Ok(m?.offset)).collect::<Result<_, ClientError>>()?;
        let mut gaps = Vec::new();
        for range in &self.ranges {
            // Nothing is known of offsets behind the last whole batch.
            let end = range.last_offset.saturating_add(1).min(self.part.next);
            let mut from = range.first_offset;
            let records = offsets[offsets.partition_point(|at| *at < from)..].iter().copied();
            for at in records.take_while(|at| *at < end).chain([end]) {
                if from < at {
                    gaps.push(AcknowledgementBatch {
                        first_offset: from,
                        last_offset: at - 1,
                        acknowledge_types: vec![GAP],
                    });
                }
                from = at.saturating_add(1);
            }
        }
        Ok(gaps)
    }

    /// The number of acquired records, and the bytes of their batches.
    fn volume(&self) -> (usize, usize) {
        (self.messages().take_while(Result::is_ok).count(), self.part.volume().1)
    }
}

/// A session with the leader of some partitions.
#[derive(Debug)]
struct Session {
    open: Connection,
    /// The number of the next request; 0 begins the session.
    epoch: i32,
    partitions: BTreeSet<(Uuid, i32)>,
}

type Verdicts = BTreeMap<(Uuid, i32), Vec<AcknowledgementBatch>>;

/// Takes the acknowledgements of a partition, in the ascending order that the leader requires.
fn take_verdicts(verdicts: &mut Verdicts, of: (Uuid, i32)) -> Option<Vec<AcknowledgementBatch>> {
    let mut batches = verdicts.remove(&of)?;
    batches.sort_by_key(|batch| batch.first_offset);
    Some(batches)
}

/// Reads records of a share group.
#[derive(Debug)]
pub struct ShareConsumer {
    cluster: Cluster,
    group: String,
    topics: Vec<String>,
    member: String,
    /// 0 before it has joined.
    epoch: i32,
    heartbeat: Instant,
    /// How long a member that has no partitions waits before it retries; longer each time.
    soon: Duration,
    coordinator: Option<Connection>,
    assigned: BTreeSet<(Uuid, i32)>,
    sessions: BTreeMap<i32, Session>,
    verdicts: Verdicts,
    /// The error of the last attempt.
    failure: Option<ClientError>,
    /// Why some assigned partitions are in no session, and when they are tried again.
    skipped: Option<(ClientError, Instant)>,
    opts: ShareFetchConfig,
}

#[derive(Debug, Clone, Copy)]
struct ShareFetchConfig {
    wait: Duration,
    min_bytes: i32,
    max_bytes: i32,
    max_records: i32,
    check_crcs: bool,
}

impl ShareConsumer {
    /// A member that joins with its first poll.
    ///
    /// # Errors
    /// `Usage`: a property is none.
    pub fn new(properties: &Properties, topic: &str) -> Result<Self, ClientError> {
        let read = Reader(properties);
        Ok(Self {
            cluster: Cluster::new(Common::new(properties, "consumer-share")?)?,
            group: read.get("group.id", String::new())?,
            topics: vec![topic.to_owned()],
            member: OsEntropy.uuid().to_string(),
            epoch: 0,
            heartbeat: Instant::now(),
            soon: Duration::from_millis(50),
            coordinator: None,
            assigned: BTreeSet::new(),
            sessions: BTreeMap::new(),
            verdicts: Verdicts::new(),
            failure: None,
            skipped: None,
            opts: ShareFetchConfig {
                wait: read.ms("fetch.max.wait.ms", 500)?,
                min_bytes: read.get("fetch.min.bytes", 1)?,
                max_bytes: read.get("fetch.max.bytes", 52_428_800)?,
                max_records: read.get("max.poll.records", 500)?,
                check_crcs: read.flag("check.crcs", true)?,
            },
        })
    }

    /// Acquires records, and acknowledges earlier ones to the leaders. Waits `wait`, or a little
    /// more.
    ///
    /// # Errors
    /// What cannot get better.
    pub async fn poll(&mut self, wait: Duration) -> Result<Vec<Acquired>, ClientError> {
        let deadline = Instant::now() + wait;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let attempt = self.attempt(left).await;
            self.failure = attempt.as_ref().err().cloned();
            let failed = match attempt {
                Ok(found) if !found.is_empty() || left.is_zero() => return Ok(found),
                Ok(_) => continue,
                Err(e) if e.is_retriable() => e,
                Err(e) => return Err(e),
            };
            if left.is_zero() {
                return Ok(Vec::new());
            }
            if matches!(failed, ClientError::Network(_)) {
                self.coordinator = None;
            }
            // Whatever the leaders had locked comes back when the sessions are gone.
            self.sessions.clear();
            self.verdicts.clear();
            tokio::time::sleep(self.cluster.common.retry_backoff.min(left)).await;
        }
    }

    /// What keeps the consumer from reading at the moment, and is being retried.
    pub fn obstacle(&self) -> Option<ClientError> {
        self.failure.clone().or_else(|| self.skipped.as_ref().map(|(why, _)| why.clone()))
    }

    /// Its measurements, which continue to be updated.
    pub fn metrics(&self) -> Metrics {
        self.cluster.common.metrics.clone()
    }

    async fn attempt(&mut self, left: Duration) -> Result<Vec<Acquired>, ClientError> {
        if self.heartbeat <= Instant::now() {
            self.beat(self.epoch).await?;
        }
        if self.assigned.is_empty() {
            let next = self.heartbeat.saturating_duration_since(Instant::now());
            tokio::time::sleep(left.min(next)).await;
            return Ok(Vec::new());
        }
        if self.skipped.as_ref().is_some_and(|(_, again)| *again <= Instant::now()) {
            warn(self.close_sessions().await);
        }
        if self.sessions.is_empty() {
            self.open_sessions().await?;
        }
        let leaders: Vec<i32> = self.sessions.keys().copied().collect();
        let share = u32::try_from(leaders.len()).unwrap_or(u32::MAX);
        let wait = self.opts.wait.min(left) / share.max(1);
        let mut out = Vec::new();
        for node in leaders {
            // Who has records is not kept waiting by who has none.
            let wait = if out.is_empty() { wait } else { Duration::ZERO };
            out.extend(self.fetch(node, wait).await?);
        }
        Ok(out)
    }

    /// Joins, stays, or leaves with an epoch of -1.
    async fn beat(&mut self, epoch: i32) -> Result<(), ClientError> {
        let joins = epoch == 0;
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.member.clone(),
            member_epoch: epoch,
            rack_id: None,
            subscribed_topic_names: joins.then(|| self.topics.clone()),
        };
        let mut open = match self.coordinator.take() {
            Some(open) => open,
            None => self.cluster.connect_coordinator(KeyType::Group, &self.group).await?,
        };
        let response = open.call(&request).await?;
        match response.error_code {
            ErrorCode::None => self.coordinator = Some(open),
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => {
                self.epoch = 0;
                self.assigned.clear();
                self.sessions.clear();
                self.verdicts.clear();
                return Ok(());
            }
            code => return ClientError::check(code, response.error_message),
        }
        self.epoch = response.member_epoch;
        let interval = u64::try_from(response.heartbeat_interval_ms).unwrap_or(5000);
        let interval = Duration::from_millis(interval);
        if let Some(assignment) = response.assignment {
            let parts = assignment.topic_partitions.into_iter();
            let parts = parts.flat_map(|t| t.partitions.into_iter().map(move |p| (t.topic_id, p)));
            let assigned: BTreeSet<(Uuid, i32)> = parts.collect();
            if assigned != self.assigned {
                warn(self.close_sessions().await);
                (self.assigned, self.skipped) = (assigned, None);
            }
        }
        // The coordinator makes partitions ready for the group after it has responded.
        self.soon = (self.soon * 2).min(interval);
        let wait = if self.assigned.is_empty() { self.soon } else { interval };
        self.heartbeat = Instant::now() + wait;
        Ok(())
    }

    async fn open_sessions(&mut self) -> Result<(), ClientError> {
        let ids: BTreeSet<Uuid> = self.assigned.iter().map(|(id, _)| *id).collect();
        self.cluster.refresh_ids(&ids.into_iter().collect::<Vec<_>>()).await?;
        let mut by_leader: BTreeMap<i32, BTreeSet<(Uuid, i32)>> = BTreeMap::new();
        let mut skipped = None;
        for (id, partition) in &self.assigned {
            let name = self.cluster.name_of(*id);
            let leader = name.and_then(|name| self.cluster.leader(&(name, *partition)));
            match leader {
                Some(leader) => _ = by_leader.entry(leader).or_default().insert((*id, *partition)),
                None => {
                    let name =
                        self.cluster.name_of(*id).map_or_else(|| id.to_string(), |n| n.to_string());
                    skipped =
                        Some(ClientError::Network(format!("{name}-{partition} has no leader")));
                }
            }
        }
        for (node, partitions) in by_leader {
            match self.cluster.connect(node).await {
                Ok(open) => _ = self.sessions.insert(node, Session { open, epoch: 0, partitions }),
                Err(e) if e.is_retriable() => skipped = Some(e),
                Err(e) => return Err(e),
            }
        }
        self.skipped = skipped.clone().map(|why| (why, Instant::now() + REOPEN_INTERVAL));
        skipped.filter(|_| self.sessions.is_empty()).map_or(Ok(()), Err)
    }

    async fn fetch(&mut self, node: i32, wait: Duration) -> Result<Vec<Acquired>, ClientError> {
        let Some(session) = self.sessions.get_mut(&node) else { return Ok(Vec::new()) };
        let mut topics: BTreeMap<Uuid, Vec<ShareFetchPartition>> = BTreeMap::new();
        for (id, partition) in &session.partitions {
            let verdicts = take_verdicts(&mut self.verdicts, (*id, *partition)).unwrap_or_default();
            count_acknowledgements(&self.cluster, &verdicts);
            // The leader remembers the partitions of the session.
            if session.epoch == 0 || !verdicts.is_empty() {
                topics.entry(*id).or_default().push(ShareFetchPartition {
                    partition_index: *partition,
                    acknowledgement_batches: verdicts,
                });
            }
        }
        let topics = topics.into_iter();
        let request = ShareFetchRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.member.clone()),
            share_session_epoch: session.epoch,
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: self.opts.min_bytes,
            max_bytes: self.opts.max_bytes,
            max_records: self.opts.max_records,
            batch_size: self.opts.max_records,
            topics: topics
                .map(|(topic_id, partitions)| ShareFetchTopic { topic_id, partitions })
                .collect(),
            ..ShareFetchRequest::default()
        };
        let response = session.open.call(&request).await?;
        ClientError::check(response.error_code, response.error_message)?;
        let measured = &self.cluster.common.metrics;
        measured.record(sensors::FETCH_THROTTLE, response.throttle_time_ms.into());
        session.epoch = if session.epoch == i32::MAX { 1 } else { session.epoch + 1 };
        let mut out = Vec::new();
        for topic in response.responses {
            let Some(name) = self.cluster.name_of(topic.topic_id) else { continue };
            for data in topic.partitions {
                ClientError::check(data.error_code, data.error_message.clone())?;
                warn(ClientError::check(
                    data.acknowledge_error_code,
                    data.acknowledge_error_message.clone(),
                ));
                let of = (topic.topic_id, data.partition_index);
                let found = acquired((name.clone(), of.1), data, self.opts.check_crcs)?;
                let Some(found) = found else { continue };
                // The caller meets the error of a record that cannot be decoded.
                let gaps = found.gaps().unwrap_or_default();
                if !gaps.is_empty() {
                    self.verdicts.entry(of).or_default().extend(gaps);
                }
                if found.messages().next().is_some() {
                    out.push(found);
                }
            }
        }
        measured.record_fetched(out.iter().map(|part| (part.partition(), part.volume())));
        Ok(out)
    }

    /// Says what became of a record. The leader hears it with the next poll, or at the end.
    pub fn acknowledge(&mut self, partition: &Partition, offset: Offset, verdict: Verdict) {
        let of = (self.cluster.id_of(&partition.0), partition.1);
        let all = self.verdicts.entry(of).or_default();
        let code = vec![verdict.code()];
        match all.last_mut() {
            Some(last) if last.last_offset + 1 == offset && last.acknowledge_types == code => {
                last.last_offset = offset;
            }
            _ => all.push(AcknowledgementBatch {
                first_offset: offset,
                last_offset: offset,
                acknowledge_types: code,
            }),
        }
    }

    /// Ends the sessions, with what is to be said still. What was not acknowledged is released.
    async fn close_sessions(&mut self) -> Result<(), ClientError> {
        let mut outcome = Ok(());
        for (_, mut session) in std::mem::take(&mut self.sessions) {
            let mut topics: BTreeMap<Uuid, Vec<AcknowledgePartition>> = BTreeMap::new();
            for of in session.partitions {
                let Some(acknowledgement_batches) = take_verdicts(&mut self.verdicts, of) else {
                    continue;
                };
                count_acknowledgements(&self.cluster, &acknowledgement_batches);
                let partition =
                    AcknowledgePartition { partition_index: of.1, acknowledgement_batches };
                topics.entry(of.0).or_default().push(partition);
            }
            let topics = topics.into_iter();
            let request = ShareAcknowledgeRequest {
                group_id: Some(self.group.clone()),
                member_id: Some(self.member.clone()),
                share_session_epoch: -1,
                topics: topics
                    .map(|(topic_id, partitions)| AcknowledgeTopic { topic_id, partitions })
                    .collect(),
                ..ShareAcknowledgeRequest::default()
            };
            if session.epoch > 0 {
                let done = session.open.call(&request).await.and_then(|response| {
                    ClientError::check(response.error_code, response.error_message)?;
                    let mut all = response.responses.into_iter().flat_map(|topic| topic.partitions);
                    all.try_for_each(|p| ClientError::check(p.error_code, p.error_message))
                });
                // Without acknowledgements nothing is lost: the locks expire.
                if !request.topics.is_empty() {
                    outcome = outcome.and(done);
                }
            }
        }
        outcome
    }

    /// Acknowledges the last records, and leaves the group.
    ///
    /// # Errors
    /// An acknowledgement failed, so its records will be delivered again.
    pub async fn close(mut self) -> Result<(), ClientError> {
        let done = self.close_sessions().await;
        if self.epoch > 0 {
            let _ = self.beat(-1).await;
        }
        done
    }
}

fn warn(acknowledged: Result<(), ClientError>) {
    if let Err(e) = acknowledged {
        note(&format!("WARN Failed to acknowledge records, they will be delivered again: {e}"));
    }
}

fn count_acknowledgements(cluster: &Cluster, batches: &[AcknowledgementBatch]) {
    let size = |b: &AcknowledgementBatch| usize::try_from(b.last_offset - b.first_offset + 1);
    let count = batches.iter().flat_map(size).sum();
    cluster.common.metrics.record(sensors::ACKS_SENT, sensors::number(count));
}

fn acquired(
    partition: Partition,
    data: SharePartitionData,
    check_crcs: bool,
) -> Result<Option<Acquired>, ClientError> {
    if data.acquired_records.is_empty() {
        return Ok(None);
    }
    let bytes = data.records.bytes().cloned().unwrap_or_default();
    let part = Part::read(partition, &bytes, Wanted { check_crcs, ..Wanted::default() })?;
    Ok(Some(Acquired { part, ranges: data.acquired_records }))
}
