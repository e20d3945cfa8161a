//! A broker's part in a restore: the steps that `restore` names, and the loads of the partitions
//! that it is elected to lead.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    future::{BoxFuture, join_all},
    stream,
};
use tokio::time::sleep;

use super::{
    Bucket, Loader, OFFSETS_TOPIC, SHARE_STATE_TOPIC, Service, Sink,
    destination_driver::Measured,
    load_driver::LoadError,
    names,
    point::{self, Point},
    restore::{self, Step},
    schedule,
    transfer_driver::Elected,
};
use crate::{
    base::{Mono, Offset},
    metadata::{
        Record,
        backup::{Backups, Load, Restore, Stage},
        record::{decode_batch, encode_batch},
        tiers::Key,
    },
    net::bucket::StoreError,
    pb::backup::{
        Change, Group, Leadership, Selection, Source,
        change::{Abort, Advance, Create, Kind, Loaded},
        request, response,
    },
    replica::partition::Partition,
    tier::{
        NotOwner,
        names::{PartitionPrefix, sequence_of},
        owner_driver::Owner,
        ownership::{Ownership, Token},
    },
};

const LOOK_EVERY: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Each further broker takes a step over once it has been pending for so much longer.
const TAKE_OVER_MS: i64 = 10_000;
/// Metadata records in one change.
const RECORDS_MAX: usize = 1000;
/// Topics, groups or partitions that are worked on at a time.
const CONCURRENCY: usize = 8;

/// What a broker remembers of the restore `id`. All of it can be found out again.
#[derive(Debug, Default)]
pub(super) struct Restoring {
    id: u64,
    /// The groups whose offsets this broker has committed.
    groups: BTreeSet<u32>,
    /// Those that any has, as far as reported to this one.
    reported: BTreeSet<u32>,
    pub(super) problem: Option<String>,
    pub(super) load_errors: BTreeMap<Key, LoadError>,
    /// The bytes in the remote log of each running transfer, with its unfinished segment.
    pub(super) transferred: BTreeMap<Key, u64>,
    pub(super) measured: Measured,
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

fn user_of(record: &Record) -> Option<&Arc<str>> {
    match record {
        Record::ScramCredential { user, .. } => Some(user),
        _ => None,
    }
}

/// `None` unless `partition` waits for records, and has space for them.
fn elected(key: Key, partition: &Partition) -> Option<Elected> {
    let log_end = partition.awaited_offset().filter(|_| partition.restore_pause().is_none())?;
    let config = Arc::clone(partition.log.config());
    Some(Elected { key, leader_epoch: partition.leader_epoch(), log_end, config })
}

impl Service {
    pub(super) fn restoring<T>(&self, id: u64, job: impl FnOnce(&mut Restoring) -> T) -> T {
        let restoring = &mut self.memory.lock().restoring;
        if restoring.id != id {
            *restoring = Restoring { id, ..Restoring::default() };
        }
        job(restoring)
    }

    pub(super) async fn source(&self, source: Option<Source>) -> Result<Arc<Point>, StoreError> {
        let source = source.unwrap_or_default();
        let mut sources = self.sources.lock().await;
        if let Some(point) = sources.iter().find(|point| point.source() == source) {
            return Ok(Arc::clone(point));
        }
        let point = Arc::new(Bucket(&self.tier).point_of(source).await?);
        sources.push(Arc::clone(&point));
        Ok(point)
    }

    async fn change(&self, kind: Kind) -> Result<(), String> {
        self.host.submit(Change { kind: Some(kind) }).await
    }

    /// Takes the steps of each restore, until the task is dropped.
    pub(super) async fn run_restores(self: &Arc<Self>) {
        // The step that is pending, and since when.
        let mut pending: Option<((u64, Step), Mono)> = None;
        loop {
            sleep(LOOK_EVERY).await;
            let image = self.host.image();
            let Some(restore) = Backups::of(image.tiers()).restore() else { continue };
            let step = restore::next_step(&image, restore);
            let now = self.now().mono;

            pending.take_if(|(before, _)| *before != (restore.id, step));
            let since = pending.get_or_insert(((restore.id, step), now)).1;
            let rank = schedule::rank(&image, None, self.table.node_id);
            let delay_ms = rank.map(|rank| TAKE_OVER_MS * rank as i64);
            if step == Step::Wait || delay_ms.is_none_or(|ms| now < since.after_ms(ms)) {
                self.restoring(restore.id, |restoring| restoring.problem = None);
                continue;
            }

            let problem = Box::pin(self.take_step(restore, step)).await.err();
            if problem.is_some() {
                sleep(RETRY_PAUSE).await;
            }
            let before = self.restoring(restore.id, |restoring| {
                std::mem::replace(&mut restoring.problem, problem.clone())
            });
            if let Some(why) = problem.filter(|_| before.is_none()) {
                tracing::warn!("A step of the restore failed, and will be retried: {why}");
            }
        }
    }

    async fn take_step(self: &Arc<Self>, restore: &Restore, step: Step) -> Result<(), String> {
        let is_ours = match step {
            Step::Claim => self.claim(restore).await?,
            Step::Create => self.create_all(restore).await.map(|()| true)?,
            Step::Finish if !restore.token.is_empty() => self.still_owns().await?,
            Step::Finish | Step::Wait => true,
        };

        let kind = match is_ours {
            true => Kind::Advance(Advance { restore: restore.id, from: restore.stage }),
            false => {
                let url = self.tier.store.url("");
                let failure = format!("another cluster has taken {url}");
                Kind::Abort(Abort { restore: restore.id, failure })
            }
        };
        self.change(kind).await
    }

    /// Returns whether the bucket is this cluster's now.
    async fn claim(&self, restore: &Restore) -> Result<bool, String> {
        let (cluster_id, token) = (self.tier.cluster_id(), &restore.token);
        let generation = restore.owner_generation;
        let before = Owner { generation, cluster_id: String::new(), token: String::new() };
        let owner = self.tier.claim(Some(&before), cluster_id, token).await.map_err(text)?;
        // Another broker may have got further, so that the keeper has replaced the token.
        Ok(owner.is_some_and(|owner| Token::parse(&owner.token).lineage == token))
    }

    async fn still_owns(&self) -> Result<bool, String> {
        let image = self.host.image();
        let token = Token::parse(image.tiers().owner().map_or("", |token| token));
        if self.tier.ownership_of(token).await.map_err(text)? == Ownership::Foreign {
            return Ok(false);
        }
        match self.tier.check_owner(image.tiers()).await {
            Err(NotOwner::Denied(why)) => Err(why),
            Ok(()) | Err(NotOwner::Waiting) => Ok(true),
        }
    }

    async fn create_all(self: &Arc<Self>, restore: &Restore) -> Result<(), String> {
        // Before the topics, so that none is open to all meanwhile.
        if restore.is_whole {
            self.create_records(restore).await?;
        }

        let create = |at: usize| self.create_topic(restore, &restore.topics[at]);
        let all = stream::iter(0..restore.topics.len()).map(create).buffer_unordered(CONCURRENCY);
        all.try_collect::<()>().await?;

        let groups = self.groups_of(restore).await?;
        let count = groups.len();
        if count == 0 {
            return Ok(());
        }
        let brokers = schedule::members(&self.host.image());
        let send = |broker| self.call(broker, 0, request::Step::RestoreOffsets(restore.id));
        let replies = join_all(brokers.iter().copied().map(send)).await;

        let mut problem = "their coordinators are not loaded yet".to_owned();
        for (broker, reply) in brokers.iter().zip(replies) {
            match reply {
                Ok(response::Kind::Restored(restored)) => {
                    self.restoring(restore.id, |r| r.reported.extend(restored.groups));
                }
                Ok(_) => {}
                Err(why) => problem = format!("broker {broker}: {why}"),
            }
        }
        let left = count - self.restoring(restore.id, |r| r.reported.len()).min(count);
        if left > 0 {
            return Err(format!("the offsets of {left} groups are not committed: {problem}"));
        }

        // A share group's state may have reached another broker after that one's sync.
        if groups.iter().any(|group| group.is_share) {
            let replies = join_all(brokers.iter().copied().map(send)).await;
            for (broker, reply) in brokers.iter().zip(replies) {
                reply
                    .map_err(|why| format!("broker {broker} has not synced its offsets: {why}"))?;
            }
        }
        Ok(())
    }

    async fn create_records(&self, restore: &Restore) -> Result<(), String> {
        let point = self.source(restore.source).await.map_err(text)?;
        let batch = point.body.metadata.as_ref().map(|metadata| metadata.records.clone());
        let mut records = decode_batch(batch.unwrap_or_default()).map_err(text)?;

        // An old password must not replace a new one, with which the brokers may authenticate.
        let present = self.host.image().to_records().filter_map(|r| user_of(&r).cloned()).collect();
        let present: BTreeSet<_> = present;
        records.retain(|record| user_of(record).is_none_or(|user| !present.contains(user)));

        // A user's credentials go together, as a repeated step leaves that user out.
        let is_same_user =
            |a: &Record, b: &Record| user_of(a).is_some() && user_of(a) == user_of(b);
        let runs: Vec<_> = records.chunk_by(is_same_user).collect();
        for some in runs.chunks(RECORDS_MAX) {
            let records = encode_batch(&some.concat());
            self.change(Kind::Create(Create { restore: restore.id, records, ..Create::default() }))
                .await?;
        }
        Ok(())
    }

    async fn create_topic(&self, restore: &Restore, selection: &Selection) -> Result<(), String> {
        let Some(topic) = &selection.topic else { return Ok(()) };
        let id = names::uuid(&topic.id);
        if self.host.image().topics().by_id(id).is_some() {
            return Ok(());
        }
        let point = self.source(selection.source).await.map_err(text)?;

        // New lists must sort after those that the old cluster wrote after the point.
        let mut sequences = BTreeMap::new();
        if restore::is_topic_tiered(topic) && !restore::is_copy(selection) {
            for index in 0..topic.partitions {
                let prefix = PartitionPrefix { topic: String::new(), key: (id, index) };
                let lists = self.tier.lists_of(&prefix).await.map_err(text)?;
                sequences
                    .extend(lists.iter().filter_map(|n| sequence_of(n)).max().map(|n| (index, n)));
            }
        }

        let (topic, loads) = restore::creation(restore, selection, &point, &sequences);
        let create = Create { restore: restore.id, topic: Some(topic), loads, ..Create::default() };
        self.change(Kind::Create(create)).await
    }

    /// The groups of `restore`, in the same order on every broker.
    async fn groups_of(&self, restore: &Restore) -> Result<Vec<Group>, String> {
        let mut by_source = BTreeMap::<u64, (Option<Source>, BTreeSet<&[u8]>)>::new();
        for selection in restore.topics.iter().filter(|selection| !restore::is_copy(selection)) {
            let number = selection.source.map_or(0, |source| source.number);
            let (_, ids) = by_source.entry(number).or_insert((selection.source, BTreeSet::new()));
            ids.insert(&selection.source_id);
        }

        let mut groups = BTreeMap::new();
        for (source, ids) in by_source.into_values() {
            let point = self.source(source).await.map_err(text)?;
            restore::add_offsets(&mut groups, &point, |id| ids.contains(id));
        }
        let group = |((is_share, name), commits)| Group { name, is_share, shard: 0, commits };
        Ok(groups.into_iter().map(group).collect())
    }

    /// Commits the offsets of the groups that this broker coordinates.
    pub(super) async fn restore_offsets(&self, id: u64) -> Result<response::Restored, String> {
        self.host.catch_up().await?;
        let is_current =
            |restore: &&Arc<Restore>| (restore.id, restore.stage()) == (id, Stage::Creating);
        let current =
            || Backups::of(self.host.image().tiers()).restore().filter(is_current).cloned();
        let restore = current().ok_or("the restore is past its group offsets")?;
        let groups = &self.groups_of(&restore).await?;

        let commit = |index: u32| async move {
            let group = &groups[index as usize];
            // Once partitions open, consumers commit too.
            if self.restoring(id, |r| r.groups.contains(&index)) || current().is_none() {
                return Ok(());
            }
            let is_done = self.host.commit_offsets(group).await;
            if is_done.map_err(|why| format!("group {}: {why}", group.name))? {
                self.restoring(id, |restoring| restoring.groups.insert(index));
            }
            Ok::<_, String>(())
        };
        let all = stream::iter((0..).take(groups.len())).map(commit).buffer_unordered(CONCURRENCY);
        let results: Vec<_> = all.collect().await;
        results.into_iter().collect::<Result<(), _>>()?;

        if !groups.is_empty() {
            self.sync_offsets().await?;
        }
        Ok(response::Restored {
            groups: self.restoring(id, |r| r.groups.iter().copied().collect()),
        })
    }

    /// No later stage commits the offsets again, so they must survive a power cut.
    async fn sync_offsets(&self) -> Result<(), String> {
        let table = Arc::clone(&self.table);
        let sync = move || {
            let mut slots = table.all();
            slots.retain(|slot| [OFFSETS_TOPIC, SHARE_STATE_TOPIC].contains(&&*slot.topic));
            // A follower on a stalled disk must not hold up the restore.
            slots.retain(|slot| slot.leader().is_some_and(|(id, _)| id == table.node_id));

            slots.iter().try_for_each(|slot| {
                let key = (slot.topic_id, slot.partition);
                let flush = |partition: &mut Partition, now| partition.log.flush(now);
                table.with_partition(key, flush).map_err(text)?.map_err(text)
            })
        };
        self.tier.offload(sync).await
    }

    /// The loads that may begin, of the partitions that this broker is to lead.
    fn own_loads(&self) -> Vec<(Key, Arc<Load>)> {
        let image = self.host.image();
        let backups = Backups::of(image.tiers());
        let is_own = |(key, load): &(&Key, &Arc<Load>)| {
            let leader = image.topics().partition(key.0, key.1).and_then(|p| p.leader);
            leader == Some(self.table.node_id) && restore::is_released(backups, load)
        };
        backups.loads().iter().filter(is_own).map(|(key, load)| (*key, Arc::clone(load))).collect()
    }

    /// Fills the logs that wait for it, until the task is dropped.
    pub(super) async fn run_loads(self: &Arc<Self>) {
        loop {
            sleep(LOOK_EVERY).await;
            let loads = self.own_loads();
            let keys: BTreeSet<_> = loads.iter().map(|(key, _)| *key).collect();
            self.memory.lock().restoring.load_errors.retain(|key, _| keys.contains(key));
            if loads.is_empty() && Backups::of(self.host.image().tiers()).restore().is_none() {
                self.sources.lock().await.clear();
            }

            let load = |(key, load): (Key, Arc<Load>)| async move {
                let error = Box::pin(self.load(key, &load)).await.err();
                let errors = &mut self.memory.lock().restoring.load_errors;
                match error {
                    None => _ = errors.remove(&key),
                    Some(error) if errors.insert(key, error.clone()).is_none() => {
                        let partition = self.name_of(key);
                        tracing::warn!(%partition, "Retrying the restore: {error}");
                    }
                    Some(_) => {}
                }
            };
            stream::iter(loads).for_each_concurrent(CONCURRENCY, load).await;
            if !self.memory.lock().restoring.load_errors.is_empty() {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    async fn load(self: &Arc<Self>, key: Key, load: &Load) -> Result<(), LoadError> {
        let table = Arc::clone(&self.table);
        let awaited = move || table.with_partition(key, |partition, _| elected(key, partition));
        let Ok(Some(replica)) = self.tier.offload(awaited).await else { return Ok(()) };

        let point = self.source(load.source).await?;
        let source = (names::uuid(&load.source_id), key.1);
        let lacks =
            || self.tier.corrupt(&names::point(point.header.number), "it lacks the partition");
        let entry = point.partition(source).ok_or_else(lacks)?;

        let image = self.host.image();
        let restore = Backups::of(image.tiers()).last_restore().filter(|r| r.id == load.restore);
        let skips_defects = restore.is_some_and(|restore| restore.skips_defects);
        let loader = Loader { tier: &self.tier, entry, from: replica.log_end, skips_defects };
        if Box::pin(self.transfer(&replica, loader)).await? {
            return Ok(());
        }
        loader.run(&mut LogSink { service: self, key, is_copy: source != key }).await?;

        let (table, offsets) = (Arc::clone(&self.table), entry.start..point::end(entry));
        let open = move || {
            let opened =
                table.with_partition(key, |partition, now| partition.open_loaded(offsets, now));
            table.settle(key);
            opened
                .map_err(text)?
                .map_err(|rejection| rejection.message.unwrap_or_else(|| text(rejection.code)))
        };
        self.tier.offload(open).await.map_err(LoadError::Failed)
    }

    pub(super) fn log_skipped(&self, key: Key, defect: &StoreError) {
        let partition = self.name_of(key);
        tracing::error!(%partition, "Restoring without the records of: {defect}");
    }

    /// Reports on the loads, until the task is dropped.
    pub(super) async fn report_loads(self: &Arc<Self>) {
        tokio::join!(Box::pin(self.end_loads()), Box::pin(self.measure_restores()));
    }

    /// Notifies the controller of the loads that are committed.
    async fn end_loads(self: &Arc<Self>) {
        loop {
            sleep(LOOK_EVERY).await;
            let loads = self.own_loads();
            if loads.is_empty() {
                continue;
            }

            let table = Arc::clone(&self.table);
            let done = move || {
                let of = |(key, _): (Key, _)| {
                    let epoch = table.with_partition(key, |p, now| p.loaded_epoch(now)).ok()??;
                    let topic_id = names::id_bytes(key.0);
                    Some(Leadership {
                        topic_id,
                        partition: key.1,
                        leader_epoch: epoch,
                        is_settled: true,
                    })
                };
                loads.into_iter().filter_map(of).collect::<Vec<_>>()
            };
            let partitions = self.tier.offload(done).await;

            let keys: Vec<_> =
                partitions.iter().map(|p| names::key(&p.topic_id, p.partition)).collect();
            if self.has_paused_follower(&keys).await {
                // The restore would end with a replica that cannot catch up.
                sleep(RETRY_PAUSE).await;
            } else if !partitions.is_empty() {
                // After a failure the next look finds them again.
                let loaded = Loaded { broker_id: self.table.node_id.0, partitions };
                _ = self.change(Kind::Loaded(loaded)).await;
            }
        }
    }
}

/// The log of a partition that waits for its records.
struct LogSink<'a> {
    service: &'a Service,
    key: Key,
    is_copy: bool,
}

impl Sink for LogSink<'_> {
    fn take(&mut self, chunk: Bytes, offsets: Range<Offset>) -> BoxFuture<'_, Result<(), String>> {
        let Self { service, key, is_copy } = *self;
        let table = Arc::clone(&service.table);

        let append = move || {
            let chunk = if is_copy { restore::with_copied_producers(&chunk) } else { chunk };
            let appended = table.with_partition(key, |partition, now| {
                partition.awaited_offset().ok_or("its leader has changed")?;
                partition.admit_restored(chunk.len() as u64).map_err(text)?;
                partition.append_loaded(&chunk, offsets, now).map_err(text)
            });
            table.settle(key);
            appended.map_err(text)?
        };
        Box::pin(service.tier.offload(append))
    }

    fn note_skipped(&mut self, defect: &StoreError) {
        self.service.log_skipped(self.key, defect);
    }
}
