//! A consumer by Java's properties (`KafkaConsumer`): of partitions that are named, or as a member of a
//! group. Uses `cluster`, `fetched`, `fetcher`, `group`, `positions`, `settings`.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use tokio::time::Instant;

use super::{
    ClientError, Partition,
    cluster::Cluster,
    fetcher::{FetchConfig, Fetchers, Found, Position},
    group::{Change, Membership, Offsets, Owned, Reply, Settings},
    sensors::{self, Metrics},
    settings::{Common, Properties, Reader, bad},
};
pub use super::{fetched::Part, group::Topics, positions::Start};
use crate::{base::Offset, notice::note};

/// What a consumer got.
#[derive(Debug)]
pub enum Event {
    /// Records, each partition's in order.
    Records(Vec<Part>),
    /// Partitions that it reads from now on, besides those that it has.
    Assigned(Vec<Partition>),
    /// Partitions that others read from now on.
    Revoked(Vec<Partition>),
    /// Nothing came.
    Nothing,
}

/// Reads records.
#[derive(Debug)]
pub struct Consumer {
    cluster: Cluster,
    opts: FetchConfig,
    group: Option<Group>,
    /// Where the next record of each partition is.
    positions: BTreeMap<Partition, Position>,
    fetchers: Option<Fetchers>,
    events: VecDeque<Event>,
}

#[derive(Debug)]
struct Group {
    settings: Settings,
    membership: Option<Membership>,
    /// How often to commit by itself.
    auto_commit: Option<Duration>,
    next_commit: Instant,
    committed: Offsets,
    /// The automatic commit in flight.
    committing: Option<(Offsets, Reply<()>)>,
    owned: Owned,
    /// The positions before an eager rebalance. A partition that comes back without a committed
    /// offset continues there, and does not repeat or skip records by a reset.
    suspended: Offsets,
}

impl Consumer {
    /// A consumer that reads nothing yet.
    ///
    /// # Errors
    /// `Usage`: a property is none.
    pub fn new(properties: &Properties) -> Result<Self, ClientError> {
        let read = Reader(properties);
        let resets =
            [("earliest", Some(Start::Earliest)), ("latest", Some(Start::Latest)), ("none", None)];
        let levels = [("read_uncommitted", false), ("read_committed", true)];
        let wait = read.ms("fetch.max.wait.ms", 500)?.as_millis();
        let opts = FetchConfig {
            max_wait_ms: i32::try_from(wait).unwrap_or(i32::MAX),
            min_bytes: read.get("fetch.min.bytes", 1)?,
            max_bytes: read.get("fetch.max.bytes", 52_428_800)?,
            partition_max_bytes: read.get("max.partition.fetch.bytes", 1_048_576)?,
            committed_only: read.one_of("isolation.level", &levels, false)?,
            check_crcs: read.flag("check.crcs", true)?,
            reset: read.one_of("auto.offset.reset", &resets, Some(Start::Latest))?,
        };
        let cluster = Cluster::new(Common::new(properties, "consumer")?)?;
        if cluster.common.request_timeout.as_millis() <= wait {
            let text = wait.to_string();
            return Err(bad("fetch.max.wait.ms", &text, "it must be less than request.timeout.ms"));
        }
        let group = properties.get("group.id").filter(|id| !id.is_empty());
        let group = group.map(|id| Group::new(id, read)).transpose()?;
        Ok(Self {
            cluster,
            opts,
            group,
            positions: BTreeMap::new(),
            fetchers: None,
            events: VecDeque::new(),
        })
    }

    /// The partitions of a topic, which is awaited `within` this time.
    ///
    /// # Errors
    /// `TimedOut`, or why it cannot be there.
    pub async fn partitions(
        &self,
        topic: &str,
        within: Duration,
    ) -> Result<Vec<Partition>, ClientError> {
        let topic = self.cluster.await_topic(topic, within).await?;
        let count = i32::try_from(topic.leaders.len()).unwrap_or(i32::MAX);
        Ok((0..count).map(|p| (topic.name.clone(), p)).collect())
    }

    /// Reads these partitions, without a group.
    pub fn assign(&mut self, starts: BTreeMap<Partition, Start>) {
        self.positions = starts.into_iter().map(|(p, start)| (p, Position::From(start))).collect();
        (self.fetchers, self.group) = (None, None);
    }

    /// Joins the group, and reads what it assigns.
    ///
    /// # Errors
    /// `Usage`: there is no group, or the pattern is invalid.
    pub async fn subscribe(&mut self, topics: Topics) -> Result<(), ClientError> {
        let Some(group) = &mut self.group else {
            let text = "To use the group management or offset commit APIs, you must provide a \
                        valid group.id in the consumer configuration.";
            return Err(ClientError::Usage(text.to_owned()));
        };
        let settings = group.settings.clone();
        group.membership = Some(Membership::join(self.cluster.clone(), settings, topics)?);
        Ok(())
    }

    /// Waits for records, or for a change of partitions. Dropping the future loses nothing. Records
    /// count as read with the next call.
    ///
    /// # Errors
    /// What cannot get better.
    pub async fn poll(&mut self, wait: Duration) -> Result<Event, ClientError> {
        let deadline = Instant::now() + wait;
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            if self.fetchers.is_none() && !self.positions.is_empty() {
                self.start();
            }
            let next_commit = self.group.as_mut().and_then(|g| g.commit_if_due(&self.positions));
            let membership = self.group.as_mut().and_then(|group| group.membership.as_mut());
            tokio::select! {
                // Records of partitions that were taken away must not come first.
                biased;
                change = next_change(membership) => self.rebalance(change?).await,
                found = next_found(&mut self.fetchers) => match found {
                    Found::Parts(parts) => {
                        for part in &parts {
                            let next = Position::Known(part.next);
                            self.positions.insert(part.partition.clone(), next);
                        }
                        let volumes = parts.iter().map(|part| (&part.partition, part.volume()));
                        self.cluster.common.metrics.record_fetched(volumes);
                        return Ok(Event::Records(parts));
                    }
                    Found::Positions(all) => {
                        let known = all.into_iter().map(|(p, at)| (p, Position::Known(at)));
                        self.positions.extend(known);
                    }
                    Found::Failed(e) => {
                        self.fetchers = None;
                        return Err(e);
                    }
                },
                () = tokio::time::sleep_until(deadline) => return Ok(Event::Nothing),
                () = at(next_commit) => {}
            }
        }
    }

    /// What keeps the consumer from reading at the moment, and is being retried. Without an
    /// obstacle, a poll that gives nothing means that there are no records.
    pub fn obstacle(&self) -> Option<ClientError> {
        match &self.fetchers {
            Some(fetchers) => fetchers.obstacle(),
            None => self.group.as_ref()?.membership.as_ref()?.obstacle(),
        }
    }

    /// Its measurements, which continue to be updated.
    pub fn metrics(&self) -> Metrics {
        self.cluster.common.metrics.clone()
    }

    fn start(&mut self) {
        let membership = self.group.as_ref().and_then(|group| group.membership.as_ref());
        let coordinator = membership.map(|membership| membership.coordinator.clone());
        // An assigned topic that is missing was deleted.
        let cluster = match coordinator {
            Some(_) => self.cluster.without_topic_creation(),
            None => self.cluster.clone(),
        };
        let positions = self.positions.clone();
        self.fetchers = Some(Fetchers::start(cluster, coordinator, positions, self.opts));
    }

    /// Takes on what the group assigns, after what goes to others was committed.
    async fn rebalance(&mut self, change: Change) {
        let Some(group) = &self.group else { return };
        let owned = if let Change::Assign(owned) = &change { owned.clone() } else { Owned::new() };
        let without = |all: &Owned, others: &Owned| -> Vec<Partition> {
            all.difference(others).map(|(partition, _)| partition.clone()).collect()
        };
        let (revoked, assigned) = (without(&group.owned, &owned), without(&owned, &group.owned));
        let commits = group.auto_commit.is_some() && change != Change::Lose && !revoked.is_empty();
        if commits && let Err(e) = self.commit().await {
            note(&format!(
                "WARN Offset commit before the rebalance failed, records may repeat: {e}"
            ));
        }
        let Some(group) = &mut self.group else { return };
        let suspended = std::mem::take(&mut group.suspended);
        if change == Change::RevokeAll {
            group.suspended = known(&self.positions).collect();
        }
        for partition in &revoked {
            self.positions.remove(partition);
            group.committed.remove(partition);
        }
        for partition in &assigned {
            let otherwise = suspended.get(partition).copied().map(Start::At).or(self.opts.reset);
            self.positions.insert(partition.clone(), Position::Committed(otherwise));
        }
        if !(revoked.is_empty() && assigned.is_empty()) {
            (self.fetchers, group.committing) = (None, None);
        }
        self.cluster.common.metrics.record(sensors::ASSIGNED, sensors::number(owned.len()));
        group.owned = owned;
        group.membership.iter().for_each(Membership::confirm);
        self.events.extend((!revoked.is_empty()).then_some(Event::Revoked(revoked)));
        self.events
            .extend(matches!(change, Change::Assign(_)).then_some(Event::Assigned(assigned)));
    }

    /// Goes to an offset of a partition that it has.
    pub fn seek(&mut self, partition: &Partition, offset: Offset) {
        if let Some(at) = self.positions.get_mut(partition) {
            *at = Position::Known(offset);
            self.fetchers = None;
        }
    }

    /// Goes back to the start of polled records that were not processed, so that they are not committed.
    pub fn rewind(&mut self, parts: &[Part]) {
        for part in parts.iter().rev() {
            self.seek(&part.partition, part.from);
        }
    }

    /// Commits where the next records are, if that is new.
    ///
    /// # Errors
    /// What the coordinator says, or that it says nothing.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        let Some(group) = &mut self.group else { return Ok(()) };
        let new = group.take_uncommitted(&self.positions);
        if let Some(membership) = group.membership.as_ref().filter(|_| !new.is_empty()) {
            let common = &self.cluster.common;
            membership
                .coordinator
                .commit(&new, common.request_timeout, common.retry_backoff)
                .await?;
            group.committed.extend(new);
        }
        Ok(())
    }

    /// Commits, if it does so by itself, and leaves the group.
    ///
    /// # Errors
    /// Of the commit; the group is left all the same.
    pub async fn close(mut self) -> Result<(), ClientError> {
        let commits = self.group.as_ref().is_some_and(|group| group.auto_commit.is_some());
        self.fetchers = None;
        let done = if commits { self.commit().await } else { Ok(()) };
        if let Some(membership) = self.group.take().and_then(|group| group.membership) {
            membership.leave().await;
        }
        done
    }
}

impl Group {
    fn new(id: &str, read: Reader<'_>) -> Result<Self, ClientError> {
        let every = read.ms("auto.commit.interval.ms", 5000)?;
        let auto_commit = read.flag("enable.auto.commit", true)?.then_some(every);
        Ok(Self {
            settings: Settings::new(id, read)?,
            membership: None,
            auto_commit,
            next_commit: Instant::now() + every,
            committed: Offsets::new(),
            committing: None,
            owned: Owned::new(),
            suspended: Offsets::new(),
        })
    }

    /// The positions that are not known to be committed, for a commit that starts now.
    fn take_uncommitted(&mut self, positions: &BTreeMap<Partition, Position>) -> Offsets {
        let interval = self.auto_commit.unwrap_or_default().max(Duration::from_millis(1));
        self.next_commit = Instant::now() + interval;
        if let Some((offsets, mut reply)) = self.committing.take()
            && reply.try_recv() == Ok(Ok(()))
        {
            self.committed.extend(offsets);
        }
        let new: Offsets =
            known(positions).filter(|(p, offset)| self.committed.get(p) != Some(offset)).collect();
        self.committed.retain(|partition, _| !new.contains_key(partition));
        new
    }

    /// Starts the automatic commit without waiting for it: if it fails, the next one includes its
    /// offsets. Returns when that is due.
    fn commit_if_due(&mut self, positions: &BTreeMap<Partition, Position>) -> Option<Instant> {
        self.auto_commit?;
        if self.next_commit <= Instant::now() {
            let new = self.take_uncommitted(positions);
            if let Some(membership) = self.membership.as_ref().filter(|_| !new.is_empty()) {
                self.committing = Some((new.clone(), membership.coordinator.start_commit(new)));
            }
        }
        Some(self.next_commit)
    }
}

fn known(positions: &BTreeMap<Partition, Position>) -> impl Iterator<Item = (Partition, Offset)> {
    positions.iter().filter_map(|(partition, position)| match position {
        Position::Known(offset) => Some((partition.clone(), *offset)),
        _ => None,
    })
}

async fn next_found(fetchers: &mut Option<Fetchers>) -> Found {
    match fetchers {
        Some(fetchers) => fetchers.next().await,
        None => std::future::pending().await,
    }
}

/// Waits until then; forever, if there is no such time.
async fn at(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}

async fn next_change(membership: Option<&mut Membership>) -> Result<Change, ClientError> {
    match membership {
        Some(membership) => membership.next_change().await,
        None => std::future::pending().await,
    }
}
