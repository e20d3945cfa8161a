//! Reads partitions from their leaders, each leader by a task of its own, so that the next records come
//! while these are worked on (`Fetcher`). A partition without a leader or a position does not delay
//! the others. Uses `cluster`, `fetched`, `group`, `positions`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{sync::mpsc, task::JoinSet};

use super::{
    ClientError, Partition,
    cluster::Cluster,
    connection::Connection,
    fetched::{Part, Wanted},
    group::{Coordinator, Offsets},
    positions::{Start, look_up},
    sensors,
};
use crate::{
    base::{Backoff, ErrorCode, Offset},
    wire::api::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData},
};

/// The last version of Fetch that names topics, for clusters without topic ids.
const FETCH_BY_NAME_MAX: i16 = 12;
/// The longest pause between attempts for a partition that stays unreadable.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The parameters of a fetch.
#[derive(Debug, Clone, Copy)]
pub(super) struct FetchConfig {
    pub(super) max_wait_ms: i32,
    pub(super) min_bytes: i32,
    pub(super) max_bytes: i32,
    pub(super) partition_max_bytes: i32,
    pub(super) committed_only: bool,
    pub(super) check_crcs: bool,
    /// `auto.offset.reset`; `None` for `none`.
    pub(super) reset: Option<Start>,
}

/// Where a partition is read from.
#[derive(Debug, Clone, Copy)]
pub(super) enum Position {
    /// The consumer knows this offset.
    Known(Offset),
    /// The consumer is yet to be notified of the offset.
    From(Start),
    /// The group's committed offset, or else this.
    Committed(Option<Start>),
}

type Positions = BTreeMap<Partition, Position>;

/// What came of it.
#[derive(Debug)]
pub(super) enum Found {
    /// Records.
    Parts(Vec<Part>),
    /// Where these partitions begin, or begin again after a reset.
    Positions(Offsets),
    /// What a retry does not fix.
    Failed(ClientError),
}

/// The partitions that are not being read: with the last error, or `None` before the first attempt.
#[derive(Debug, Clone)]
struct Stalled(Arc<Mutex<BTreeMap<Partition, Option<ClientError>>>>);

impl Stalled {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Partition, Option<ClientError>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes a retriable error, and returns any other.
    fn note<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a Partition>,
        error: ClientError,
    ) -> Result<(), ClientError> {
        if !error.is_retriable() {
            return Err(error);
        }
        self.lock().extend(partitions.into_iter().map(|p| (p.clone(), Some(error.clone()))));
        Ok(())
    }
}

/// The tasks of some positions. They end with it.
#[derive(Debug)]
pub(super) struct Fetchers {
    _task: JoinSet<()>,
    found: mpsc::Receiver<Found>,
    stalled: Stalled,
}

impl Fetchers {
    /// Reads from `positions`, and retries whatever may succeed later.
    pub(super) fn start(
        cluster: Cluster,
        coordinator: Option<Coordinator>,
        positions: Positions,
        opts: FetchConfig,
    ) -> Self {
        let (sender, found) = mpsc::channel(1);
        let stalled = positions.keys().map(|partition| (partition.clone(), None)).collect();
        let stalled = Stalled(Arc::new(Mutex::new(stalled)));
        let reader = Reader { cluster, coordinator, opts, found: sender, stalled: stalled.clone() };
        let mut task = JoinSet::new();
        task.spawn(async move {
            if let Err(e) = Box::pin(reader.supervise(positions)).await {
                reader.send(Found::Failed(e)).await;
            }
        });
        Self { _task: task, found, stalled }
    }

    /// What comes next. Dropping the future loses nothing.
    pub(super) async fn next(&mut self) -> Found {
        let ended = || Found::Failed(ClientError::Usage("the fetcher has ended".to_owned()));
        self.found.recv().await.unwrap_or_else(ended)
    }

    /// Why a partition is not being read at the moment.
    pub(super) fn obstacle(&self) -> Option<ClientError> {
        let stalled = self.stalled.lock();
        let ((topic, index), error) = stalled.iter().min_by_key(|(_, error)| error.is_none())?;
        let why = error.as_ref().map_or_else(|| "no response yet".to_owned(), ToString::to_string);
        Some(ClientError::Network(format!("Failed to read {topic}-{index}: {why}")))
    }
}

#[derive(Debug, Clone)]
struct Reader {
    cluster: Cluster,
    coordinator: Option<Coordinator>,
    opts: FetchConfig,
    found: mpsc::Sender<Found>,
    stalled: Stalled,
}

impl Reader {
    async fn send(&self, found: Found) {
        // The receiver ends this task when it goes.
        let _ = self.found.send(found).await;
    }

    /// Gives idle partitions to tasks for their leaders. A task returns them after an error.
    async fn supervise(&self, mut idle: Positions) -> Result<(), ClientError> {
        let first = self.cluster.common.retry_backoff;
        let mut backoff = Backoff::new(first, BACKOFF_MAX.max(first));
        let mut leaders = JoinSet::new();
        loop {
            match self.prepare(&mut idle).await {
                Ok(()) => {
                    for (node, mut positions) in self.take_led(&mut idle)? {
                        let reader = self.clone();
                        leaders.spawn(async move {
                            if let Err(e) = Box::pin(reader.fetch(node, &mut positions)).await {
                                reader.stalled.note(positions.keys(), e)?;
                            }
                            Ok::<_, ClientError>(positions)
                        });
                    }
                }
                Err(e) => self.stalled.note(idle.keys(), e)?,
            }
            let mut ended = if idle.is_empty() { leaders.join_next().await } else { None };
            if ended.is_some() {
                backoff.reset();
            }
            tokio::time::sleep(backoff.next_delay()).await;
            while let Some(task) = ended.take().or_else(|| leaders.try_join_next()) {
                idle.extend(task.map_err(|e| ClientError::Usage(e.to_string()))??);
            }
        }
    }

    /// Looks up leaders and committed offsets.
    async fn prepare(&self, idle: &mut Positions) -> Result<(), ClientError> {
        let names: BTreeSet<&str> = idle.keys().map(|(name, _)| &**name).collect();
        self.cluster.refresh(&names.into_iter().map(str::to_owned).collect::<Vec<_>>()).await?;
        let requested = idle.iter().filter(|(_, at)| matches!(at, Position::Committed(_)));
        let requested: Vec<Partition> = requested.map(|(partition, _)| partition.clone()).collect();
        let Some(coordinator) = self.coordinator.as_ref().filter(|_| !requested.is_empty()) else {
            return Ok(());
        };
        let committed = match coordinator.committed(requested.clone()).await {
            Ok(committed) => committed,
            Err(e) => return self.stalled.note(&requested, e),
        };
        for (partition, position) in idle {
            if let Position::Committed(otherwise) = *position {
                let start = committed.get(partition).copied().map(Start::At).or(otherwise);
                *position = Position::From(start.ok_or_else(|| no_reset(partition))?);
            }
        }
        Ok(())
    }

    /// Takes the partitions that can be read out of `idle`, by leader.
    fn take_led(&self, idle: &mut Positions) -> Result<BTreeMap<i32, Positions>, ClientError> {
        let mut by_leader: BTreeMap<i32, Positions> = BTreeMap::new();
        for (partition, position) in std::mem::take(idle) {
            match (self.cluster.leader(&partition), position) {
                (_, Position::Committed(_)) => _ = idle.insert(partition, position),
                (Some(node), _) => {
                    _ = by_leader.entry(node).or_default().insert(partition, position)
                }
                (None, _) => {
                    let why = "the partition has no leader, or does not exist".to_owned();
                    self.stalled.note([&partition], ClientError::Network(why))?;
                    idle.insert(partition, position);
                }
            }
        }
        Ok(by_leader)
    }

    /// Reads from one leader until a partition has a retriable error, or the request has any.
    async fn fetch(&self, node: i32, positions: &mut Positions) -> Result<(), ClientError> {
        let mut leader = self.cluster.connect(node).await?;
        let has_ids = positions.keys().all(|(name, _)| !self.cluster.id_of(name).is_zero());
        let version_max = if has_ids { i16::MAX } else { FETCH_BY_NAME_MAX };
        loop {
            let is_complete = self.resolve(&mut leader, positions).await?;
            let request = request(&self.cluster, positions, self.opts);
            if request.topics.is_empty() {
                return Ok(());
            }
            let response = leader.call_up_to(&request, version_max).await?;
            let mut parts = Vec::new();
            let is_clean = self.accept(response, positions, &mut parts);
            if !parts.is_empty() {
                self.send(Found::Parts(parts)).await;
            }
            if !(is_clean? && is_complete) {
                return Ok(());
            }
        }
    }

    /// Looks up the missing offsets. Returns whether all are known now.
    async fn resolve(
        &self,
        leader: &mut Connection,
        positions: &mut Positions,
    ) -> Result<bool, ClientError> {
        let starts = positions.iter().filter_map(|(partition, position)| match position {
            Position::From(start) => Some((partition.clone(), *start)),
            _ => None,
        });
        let starts: BTreeMap<Partition, Start> = starts.collect();
        let mut known = Offsets::new();
        for (partition, offset) in look_up(leader, &starts, self.opts.committed_only).await? {
            match offset {
                Ok(offset) => _ = known.insert(partition, offset),
                Err(e) => self.stalled.note([&partition], e)?,
            }
        }
        let is_complete = known.len() == starts.len();
        positions.extend(known.iter().map(|(p, offset)| (p.clone(), Position::Known(*offset))));
        if !known.is_empty() {
            self.send(Found::Positions(known)).await;
        }
        // The first fetch may wait for records; that is no obstacle.
        self.stalled.lock().retain(|p, error| error.is_some() || !positions.contains_key(p));
        Ok(is_complete)
    }

    /// Advances `positions` by a response. Returns whether no partition had a retriable error.
    fn accept(
        &self,
        response: FetchResponse,
        positions: &mut Positions,
        parts: &mut Vec<Part>,
    ) -> Result<bool, ClientError> {
        let metrics = &self.cluster.common.metrics;
        metrics.record(sensors::FETCH_THROTTLE, response.throttle_time_ms.into());
        ClientError::check(response.error_code, None)?;
        let mut is_clean = true;
        for topic in response.responses {
            let name: Option<Arc<str>> = match topic.topic.is_empty() {
                true => self.cluster.name_of(topic.topic_id),
                false => Some(topic.topic.into()),
            };
            let Some(name) = name else {
                is_clean = false;
                continue;
            };
            for data in topic.partitions {
                let partition = (Arc::clone(&name), data.partition_index);
                let Some(&Position::Known(from)) = positions.get(&partition) else { continue };
                if data.error_code == ErrorCode::OffsetOutOfRange {
                    let reset = self.opts.reset.ok_or_else(|| no_reset(&partition))?;
                    positions.insert(partition, Position::From(reset));
                    continue;
                }
                if data.error_code != ErrorCode::None {
                    let message = Some(format!("{name}-{}", data.partition_index));
                    let error = ClientError::Rejected { code: data.error_code, message };
                    self.stalled.note([&partition], error)?;
                    is_clean = false;
                    continue;
                }
                self.stalled.lock().remove(&partition);
                let is_stable_end = self.opts.committed_only;
                let end = if is_stable_end { data.last_stable_offset } else { data.high_watermark };
                let start = data.log_start_offset;
                // The same corrupt bytes would come again.
                let part = read(partition, from, data, self.opts);
                let part = part.map_err(|e| ClientError::Usage(e.to_string()))?;
                if part.next > from {
                    let (lag, lead) =
                        (end.saturating_sub(part.next), part.next.saturating_sub(start));
                    metrics.record_position(&part.partition, lag, lead);
                    positions.insert(part.partition.clone(), Position::Known(part.next));
                    parts.push(part);
                }
            }
        }
        Ok(is_clean)
    }
}

fn no_reset((topic, partition): &Partition) -> ClientError {
    ClientError::Usage(format!(
        "Undefined offset with no reset policy for partitions: [{topic}-{partition}]"
    ))
}

fn read(
    partition: Partition,
    from: Offset,
    data: PartitionData,
    opts: FetchConfig,
) -> Result<Part, ClientError> {
    let aborted = opts.committed_only.then(|| data.aborted_transactions.unwrap_or_default());
    let wanted = Wanted { from, aborted, check_crcs: opts.check_crcs };
    let bytes = data.records.bytes().cloned().unwrap_or_default();
    Part::read(partition, &bytes, wanted)
}

fn request(cluster: &Cluster, positions: &Positions, opts: FetchConfig) -> FetchRequest {
    let mut topics: BTreeMap<&Arc<str>, FetchTopic> = BTreeMap::new();
    for ((name, partition), position) in positions {
        let Position::Known(offset) = position else { continue };
        let topic = topics.entry(name).or_insert_with(|| FetchTopic {
            topic: (**name).to_owned(),
            topic_id: cluster.id_of(name),
            partitions: Vec::new(),
        });
        topic.partitions.push(FetchPartition {
            partition: *partition,
            fetch_offset: *offset,
            partition_max_bytes: opts.partition_max_bytes,
            ..FetchPartition::default()
        });
    }
    FetchRequest {
        max_wait_ms: opts.max_wait_ms,
        min_bytes: opts.min_bytes,
        max_bytes: opts.max_bytes,
        isolation_level: i8::from(opts.committed_only),
        topics: topics.into_values().collect(),
        ..FetchRequest::default()
    }
}
