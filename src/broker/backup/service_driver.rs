//! A broker's backup: what it knows of the newest point, and the tasks that write, sweep and restore.

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

use tokio::{
    sync::{Notify, watch},
    task::{AbortHandle, JoinSet},
    time::{sleep, timeout},
};

use super::{
    Bucket, Host, chain,
    check_driver::Checks,
    member_driver::Session,
    point::{self, Point},
    progress::Progress,
    restore_driver::Restoring,
    round::RoundError,
    schedule::{self, WriterSchedule},
    sweep_driver::Housekeeping,
    writer_driver::{Trigger, WriteError, Written, millis},
};
use crate::{
    base::{Mono, NodeId, Now, Uuid, blocking::Mutex},
    config::{mirror::ORIGIN, tier::is_never_tiered},
    metadata::{Image, backup::Backups, tiers::Key},
    net::bucket::{Call, StoreError},
    pb::backup::{Change, Empty, Report, change, request::Step},
    pb::tier::Backup,
    replica::{partition::backup::Saved, table::ReplicaTable},
    tier::{
        NotOwner, Tier, TierError, backup_driver::ReadError, hold::Kept, points_driver::Points,
    },
};

const LOOK_EVERY: Duration = Duration::from_millis(50);
/// After a failure to read the bucket, or to start with points.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(3600);
const HOUSEKEEPING_RETRY: Duration = Duration::from_secs(30);

/// What a broker knows of the bucket's points.
#[derive(Debug, Clone)]
pub(super) struct Known {
    /// The newest that can be read.
    pub(super) point: Option<Arc<Point>>,
    /// The highest number that was ever seen; 0 if there is none. Names are not used twice.
    pub(super) number: u64,
    /// The lowest at the last listing.
    pub(super) lowest: Option<u64>,
    /// When it was learned, and an upper bound for the age of its cut then.
    at: Mono,
    age_then_ms: u64,
    mirror_topics: Vec<Uuid>,
}

impl Known {
    /// Without a point: for how long there has been none.
    pub(super) fn age_ms(&self, now: Mono) -> u64 {
        self.age_then_ms.saturating_add(millis(now.since(self.at)))
    }

    /// Whether a mirror topic has been promoted since the point, which has none of its records.
    pub(super) fn lacks_promoted(&self, image: &Image) -> bool {
        let mut topics = self.mirror_topics.iter().filter_map(|id| image.topics().by_id(*id));
        topics.any(|topic| !image.configs().topic(&topic.name).contains_key(ORIGIN))
    }

    /// The point whose chains the next one may name.
    pub(super) fn parent(&self) -> Option<&Point> {
        self.point.as_deref().filter(|point| point.header.number == self.number)
    }
}

/// What the tasks share. Its lock is never held across a wait, nor while another is taken.
#[derive(Debug, Default)]
pub(super) struct Memory {
    pub(super) known: Option<Known>,
    /// Since when this broker has expected points.
    pub(super) on_since: Option<Mono>,
    /// A writer sent a request lately, so points go on even if this broker's file lacks the age.
    invited_until: Mono,
    /// Why this broker's last attempt to write a point has failed.
    pub(super) failure: Option<String>,
    pub(super) housekeeping_failure: Option<String>,
    /// When this broker has last written the marker that the bucket has points.
    pub(super) marked_at: Option<Mono>,
    /// The partitions whose chains the next round is to replace.
    pub(super) defective: BTreeSet<Key>,
    pub(super) commit_delay: Duration,
    /// The incarnations of the brokers that have announced their stop. An epoch names no broker:
    /// those that register in one batch share it.
    pub(super) stopping: BTreeSet<Uuid>,
    /// This broker stops without a point.
    pub(super) has_last_point_failed: bool,
    pub(super) restoring: Restoring,
    /// Operators' orders by ticket; `None` while one runs.
    pub(super) orders: BTreeMap<u64, Option<Result<Report, String>>>,
}

/// See the file's header.
pub struct Service {
    pub(super) host: Box<dyn Host>,
    pub(super) tier: Arc<Tier>,
    pub(super) table: Arc<ReplicaTable>,
    /// Random: distinguishes this process's leaderships from those of another with the same epochs.
    pub(super) process: u64,
    pub(super) memory: Mutex<Memory>,
    /// Taken before `progress` and `tasks`.
    pub(super) session: Mutex<Option<Session>>,
    pub(super) progress: Mutex<Progress>,
    /// Held while this broker is the writer of a round.
    pub(super) writing: tokio::sync::Mutex<()>,
    /// Held while the replicas are notified of a point, so that they see points in order.
    learning: tokio::sync::Mutex<()>,
    /// The points that a restore reads.
    pub(super) sources: tokio::sync::Mutex<Vec<Arc<Point>>>,
    pub(super) housekeeping: Notify,
    pub(super) checks: watch::Sender<Checks>,
    tasks: Mutex<JoinSet<()>>,
}

/// Ends the tasks of a service, which keep it alive.
struct Stop<'a>(&'a Service);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.tasks.lock().abort_all();
    }
}

impl Points for Service {
    fn newest_metadata(&self) -> Call<'_, Option<Backup>> {
        Box::pin(async {
            Ok(Bucket(&self.tier).newest().await?.point.and_then(|p| p.body.metadata))
        })
    }

    fn has_replaced_old_backup(&self) -> bool {
        Backups::of(self.host.image().tiers()).is_active()
            && self.newest().is_some_and(|point| point.header.was_complete)
    }
}

impl Service {
    /// Sends nothing yet. It must exist before the cleaner starts, which waits for it.
    #[must_use]
    pub fn new(host: Box<dyn Host>, tier: Arc<Tier>, table: Arc<ReplicaTable>) -> Arc<Self> {
        let service = Arc::new(Self {
            host,
            process: tier.entropy.u64(),
            tier,
            table,
            memory: Mutex::default(),
            session: Mutex::default(),
            progress: Mutex::default(),
            writing: tokio::sync::Mutex::default(),
            learning: tokio::sync::Mutex::default(),
            sources: tokio::sync::Mutex::default(),
            housekeeping: Notify::new(),
            checks: watch::Sender::new(Checks::default()),
            tasks: Mutex::default(),
        });
        let weak: Weak<dyn Points> = Arc::<Self>::downgrade(&service);
        _ = service.tier.backup.set(weak);
        service.follow_settings();
        service
    }

    /// That of the broker with this `table`, if it has a bucket.
    #[must_use]
    pub fn of(table: &ReplicaTable) -> Option<Arc<Self>> {
        let points: Arc<dyn Any + Send + Sync> =
            table.tiered.tier.get()?.backup.get()?.upgrade()?;
        points.downcast().ok()
    }

    /// Works until the task is dropped.
    pub async fn run(self: Arc<Self>) {
        let _stop = Stop(&self);
        let follow = async {
            loop {
                self.follow_settings();
                sleep(LOOK_EVERY * 2).await;
            }
        };
        let writes = Box::pin(self.run_writes());
        let housekeeping = Box::pin(self.run_housekeeping());
        let restores = Box::pin(self.run_restores());
        let (loads, stand_ins) = (Box::pin(self.run_loads()), Box::pin(self.run_stand_ins()));
        let checks = Box::pin(self.run_checks());
        tokio::join!(
            follow,
            writes,
            housekeeping,
            restores,
            loads,
            self.report_loads(),
            stand_ins,
            checks
        );
    }

    /// While this broker is the keeper and cannot reach the bucket, has another renew the ownership.
    /// Otherwise no restarted broker could upload.
    async fn run_stand_ins(self: &Arc<Self>) {
        loop {
            sleep(RETRY_PAUSE).await;
            let image = self.host.image();
            let has_failed = self.tier.round_failures.lock()[0].is_some();
            if !has_failed || Backups::of(image.tiers()).state().is_none() {
                continue;
            }
            for broker in schedule::members(&image) {
                let step = Step::StandIn(Empty {});
                if broker != self.table.node_id && self.call(broker, 0, step).await.is_ok() {
                    break;
                }
            }
        }
    }

    pub(super) fn now(&self) -> Now {
        self.tier.clock.now()
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(task)
    }

    pub(super) fn name_of(&self, key: Key) -> String {
        let image = self.host.image();
        let topic = image.topics().by_id(key.0).map(|topic| topic.name.to_string());
        format!("{}-{}", topic.unwrap_or_else(|| key.0.to_string()), key.1)
    }

    /// The newest point that this broker has read.
    #[must_use]
    pub fn newest(&self) -> Option<Arc<Point>> {
        self.memory.lock().known.as_ref()?.point.clone()
    }

    pub(super) fn note_invited(&self, until: Mono) {
        if !self.host.settings().is_on() {
            self.memory.lock().invited_until = until;
        }
        self.follow_settings();
    }

    /// Has compaction and the tier wait for the points while any are expected.
    fn follow_settings(&self) {
        let now = self.now().mono;
        let is_enabled = Backups::of(self.host.image().tiers()).state().is_some();
        let is_configured = self.host.settings().is_on();

        let mut memory = self.memory.lock();
        let is_on = is_enabled && (is_configured || now < memory.invited_until);
        memory.on_since = is_on.then(|| memory.on_since.unwrap_or(now));
        self.table.brokers.set_writes_points(is_on);
        drop(memory);

        let mut kept = self.tier.kept.lock();
        if is_on && matches!(*kept, Kept::None) {
            *kept = Kept::Unknown;
        }
    }

    /// An upper bound for the age of `point`'s cut. Only a broker that missed its round has to
    /// trust the wall clock.
    fn age_of(&self, point: &Point) -> u64 {
        let now = self.now();
        let session = self.session.lock();
        match session.as_ref().filter(|session| session.round == point.header.round) {
            Some(session) => millis(now.mono.since(session.began)) + 1,
            None => {
                let by_clock = now.wall_ms.saturating_sub(point.header.taken_ms).max(0);
                by_clock.unsigned_abs().saturating_add(point.header.cut_ms)
            }
        }
    }

    /// Takes `point` for the newest, unless a newer one is known.
    pub(super) async fn learn(&self, point: Arc<Point>) {
        let _learning = self.learning.lock().await;
        let number = point.header.number;
        if self.newest().is_some_and(|newest| newest.header.number >= number) {
            return;
        }

        let before = self.memory.lock().known.clone();
        let known = Known {
            number: before.as_ref().map_or(0, |known| known.number).max(number),
            lowest: before.and_then(|known| known.lowest),
            at: self.now().mono,
            age_then_ms: self.age_of(&point),
            mirror_topics: point.mirror_topics(),
            point: Some(point),
        };
        self.adopt(known).await;
    }

    /// The caller holds `learning`.
    async fn adopt(&self, known: Known) {
        let table = Arc::clone(&self.table);
        let Known { at, age_then_ms, .. } = known;
        let timeline = Backups::of(self.host.image().tiers()).state().map(|state| state.timeline);
        let point = known.point.clone().filter(|point| Some(point.body.timeline) == timeline);
        let notify = move || {
            table.each_partition(|key, partition| {
                let entry = point.as_ref().and_then(|point| point.partition(key));
                let saved = Saved {
                    end: entry.map_or(Some(0), |e| (!e.is_stale).then(|| point::end(e))),
                    at,
                    age_ms: age_then_ms.saturating_add(entry.map_or(0, |entry| entry.behind_ms)),
                };
                partition.note_point(entry.map_or(0, chain::cleanable_below), saved);
            });
        };
        self.tier.offload(notify).await;
        self.memory.lock().known = Some(known);
        self.housekeeping.notify_one();
    }

    /// Whether the bucket still has `point` and its oldest, and none after it.
    async fn is_newest(&self, point: &Point) -> Result<bool, StoreError> {
        let bucket = Bucket(&self.tier);
        let number = point.header.number;
        match bucket.hashed_header(point.header.oldest).await {
            Err(ReadError::Store(StoreError::Missing(_))) => return Ok(false),
            Err(ReadError::Store(failed)) if failed.is_request_failure() => return Err(failed),
            _ => {}
        }
        // In this order: the successor cannot have expired while this point exists.
        match bucket.hashed_header(number + 1).await {
            Err(ReadError::Store(StoreError::Missing(_))) => {}
            Err(ReadError::Store(failed)) if failed.is_request_failure() => return Err(failed),
            _ => return Ok(false),
        }
        match bucket.hashed_header(number).await {
            Err(ReadError::Store(failed)) if failed.is_request_failure() => Err(failed),
            found => Ok(found.is_ok_and(|(_, hash)| hash == point.hash)),
        }
    }

    /// Finds the newest point. A listing costs a request for each thousand, so it comes last.
    pub(super) async fn refresh(&self) -> Result<Known, StoreError> {
        let before = self.memory.lock().known.clone();
        if let Some(known) = &before
            && let Some(parent) = known.parent()
            && self.is_newest(parent).await?
        {
            return Ok(known.clone());
        }

        let listed = Bucket(&self.tier).newest().await?;
        let _learning = self.learning.lock().await;
        let (current, on_since) = {
            let memory = self.memory.lock();
            (memory.known.clone(), memory.on_since)
        };
        // A point that was learned during the listing is newer than it.
        let number_of = |known: &Option<Known>| known.as_ref().map(|known| known.number);
        if let Some(current) = current.clone().filter(|_| number_of(&current) > number_of(&before))
        {
            return Ok(current);
        }

        let now = self.now().mono;
        let highest = listed.numbers.last().copied().unwrap_or(0);
        let number = highest.max(current.as_ref().map_or(0, |known| known.number));
        let lowest = listed.numbers.first().copied();
        let source = |point: Option<&Point>| point.map(Point::source);
        if let Some(same) =
            current.filter(|k| source(k.point.as_deref()) == source(listed.point.as_ref()))
        {
            let known = Known { number, lowest, ..same };
            self.memory.lock().known = Some(known.clone());
            return Ok(known);
        }

        if let Some(problem) = listed.problems.first() {
            tracing::error!(
                "The newest restore point cannot be read, so all is uploaded again: {problem}"
            );
        }
        let without = || on_since.map_or(0, |since| millis(now.since(since)));
        let age_then_ms = listed.point.as_ref().map_or_else(without, |point| self.age_of(point));
        let mirror_topics = listed.point.as_ref().map(Point::mirror_topics).unwrap_or_default();
        let known = Known {
            mirror_topics,
            point: listed.point.map(Arc::new),
            number,
            lowest,
            at: now,
            age_then_ms,
        };
        self.adopt(known.clone()).await;
        Ok(known)
    }

    /// When this broker is to write, by what it knows.
    fn due(&self, image: &Image, known: &Known, failed_at: Option<Mono>) -> Mono {
        let writer = known.point.as_ref().map(|point| NodeId(point.header.writer));
        let Some(rank) = schedule::rank(image, writer, self.table.node_id) else {
            return Mono::NEVER;
        };
        // After a restore or a claim, the newest point can be another cluster's.
        let age_ms = match known.parent() {
            Some(point) if point.is_since_last_claim(image) && !known.lacks_promoted(image) => {
                i64::try_from(known.age_then_ms).unwrap_or(i64::MAX)
            }
            _ => i64::MAX,
        };
        let interval_ms = self.host.settings().interval_ms();
        WriterSchedule { rank, interval_ms, learned_at: known.at, age_ms, failed_at }.due()
    }

    fn note_failure(&self, failure: Option<String>) {
        self.tier.backups.count(failure.is_none().then_some(0));
        let before = std::mem::replace(&mut self.memory.lock().failure, failure.clone());
        if let Some(why) = failure.filter(|_| before.is_none()) {
            tracing::warn!("Failed to write a restore point, which will be retried: {why}");
        }
    }

    /// Starts with points once the cluster has something to back up.
    async fn start_points(&self, image: &Image) {
        let has_topics = || image.topics().iter().any(|topic| !is_never_tiered(&topic.name));
        if self.tier.awaits_points(image) && has_topics() {
            let start = change::Kind::Start(change::Start::default());
            let failure = self.host.submit(Change { kind: Some(start) }).await.err();
            let has_failed = failure.is_some();
            self.note_failure(failure);
            if has_failed {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Writes a point if this broker is scheduled to. Returns when it has last failed.
    async fn write_if_due(self: &Arc<Self>, failed_at: Option<Mono>) -> Option<Mono> {
        let is_due = |known: Option<&Known>| {
            let now = self.now().mono;
            let is_busy = self.session.lock().as_ref().is_some_and(|session| session.is_live(now));
            let unknown = failed_at.map_or(Mono(0), |at| at.after(RETRY_PAUSE));
            let due = known.map_or(unknown, |known| self.due(&self.host.image(), known, failed_at));
            due <= now && !is_busy
        };
        let known = self.memory.lock().known.clone();
        if !is_due(known.as_ref()) {
            return failed_at;
        }

        let _writing = self.writing.lock().await;
        let written = match self.refresh().await {
            Ok(known) if !is_due(Some(&known)) => return failed_at,
            Ok(known) => self.write(&known, Trigger::Due).await,
            Err(error) => Err(error.into()),
        };
        match written {
            Ok(_) => {
                self.note_failure(None);
                return None;
            }
            Err(WriteError::NotOwner(NotOwner::Waiting)) => {
                sleep(RETRY_PAUSE / 4).await;
                return failed_at;
            }
            Err(WriteError::Round(RoundError::Busy(_)) | WriteError::Overtaken(_)) => {}
            Err(error) => self.note_failure(Some(error.to_string())),
        }
        Some(self.now().mono)
    }

    async fn run_writes(self: &Arc<Self>) {
        let mut failed_at = None;
        loop {
            sleep(LOOK_EVERY).await;
            let image = self.host.image();
            match self.check_enabled(&image) {
                Ok(()) => failed_at = self.write_if_due(failed_at).await,
                Err(WriteError::NotEnabled) => self.start_points(&image).await,
                Err(_) => sleep(LOOK_EVERY).await,
            }
        }
    }

    /// Writes a point off schedule, and waits for the rounds of others until `limit` has passed.
    pub(super) async fn write_now(
        self: &Arc<Self>,
        trigger: Trigger,
        limit: Duration,
    ) -> Result<Option<Written>, WriteError> {
        let requested_at = self.now().mono;
        let _writing = self.writing.lock().await;
        loop {
            let known = self.refresh().await?;
            // All brokers of a cluster that stops request one at once, and one round serves them.
            let session = self.session.lock().as_ref().map(|s| (s.round, s.began));
            let is_served = known.parent().zip(session).is_some_and(|(point, (round, began))| {
                point.header.round == round && requested_at <= began
            });
            if trigger == Trigger::Shutdown && is_served {
                return Ok(None);
            }

            let error = match self.write(&known, trigger).await {
                Ok(written) => return Ok(written),
                Err(error) => error,
            };
            let may_pass = match &error {
                WriteError::Round(RoundError::Busy(_)) | WriteError::Overtaken(_) => true,
                WriteError::NotOwner(NotOwner::Waiting) => trigger != Trigger::Shutdown,
                _ => false,
            };
            if !may_pass || requested_at.after(limit) <= self.now().mono {
                return Err(error);
            }
            // Random, so that two who collide do not do so again.
            sleep(Duration::from_millis(20 + self.tier.entropy.u64() % 200)).await;
        }
    }

    async fn do_housekeeping(&self, housekeeping: &mut Housekeeping) -> Result<(), TierError> {
        let image = self.host.image();
        let backups = Backups::of(image.tiers());
        if backups.state().is_none() || backups.is_incomplete() || self.tier.is_read_only() {
            return Ok(());
        }
        let is_on = self.host.settings().is_on();
        if !is_on {
            self.refresh().await.map_err(|e| e.to_string())?;
        }

        let kept = self.update_kept(housekeeping).await.map_err(TierError::from);
        let is_own = |point: &Arc<Point>| {
            let round = self.session.lock().as_ref().map(|session| session.round);
            (point.header.writer, Some(point.header.round)) == (self.table.node_id.0, round)
        };
        match self.newest().filter(is_own).filter(|_| is_on) {
            Some(point) => self.writer_housekeeping(&point, housekeeping).await.and(kept),
            None => kept,
        }
    }

    async fn run_housekeeping(&self) {
        let mut housekeeping = Housekeeping::default();
        loop {
            let failure =
                self.do_housekeeping(&mut housekeeping).await.err().filter(|e| !e.is_waiting());
            let failure = failure.map(|e| e.to_string());
            let pause = if failure.is_some() { HOUSEKEEPING_RETRY } else { HOUSEKEEPING_INTERVAL };
            let before =
                std::mem::replace(&mut self.memory.lock().housekeeping_failure, failure.clone());
            if let Some(why) = failure.filter(|_| before.is_none()) {
                tracing::warn!("Failed to check or expire restore points: {why}");
            }
            _ = timeout(pause, self.housekeeping.notified()).await;
        }
    }
}
