//! Every broker's side of a round: the steps that `round` requests, and what it notes between them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    task::AbortHandle,
    time::{sleep, timeout},
};

use super::{
    Bucket, OFFSETS_TOPIC, Offsets, SHARE_STATE_TOPIC, Service, TRANSACTIONS_TOPIC,
    chain::Noted,
    names,
    point::{self, Point},
    upload_driver::{Uploader, keys_of},
};
use crate::{
    base::{Mono, PartitionId, Uuid},
    metadata::tiers::Key,
    pb::backup::{
        Author, Empty, Leadership, Prepare, Prepared, Released, Request, Response, Source, Upload,
        Uploaded, prepared::Outcome, request::Step, response::Kind,
    },
    replica::{partition::backup::Start, table::ReplicaTable},
    tier::NotOwner,
};

/// The name under which [`Prepare::key_check`] is sealed.
pub(super) const KEY_CHECK: &str = "key-check";
/// A writer that is silent for so long has given up its round.
const SESSION_MS: i64 = 12_000;
/// A commit that has lacked a marker for so long will not get it within a pause.
const STUCK_MS: i64 = 1000;
const PAUSE_MS_MAX: i64 = 1000;
const DRAIN_POLL: Duration = Duration::from_millis(1);
/// For the writer's metadata, and for an owner token that covers this broker.
const READY_TIMEOUT: Duration = Duration::from_secs(3);
const READY_POLL: Duration = Duration::from_millis(5);
/// For followers to fetch acknowledged records. With [`COLLECT_WAIT`] it must fit into one call.
const REPLICATION_MS_MAX: i64 = 5000;
const REPLICATION_POLL: Duration = Duration::from_millis(10);
/// A poll for the uploads waits so long.
const COLLECT_WAIT: Duration = Duration::from_secs(2);
/// Retention waits for the uploads of one point for an interval, and so long more. After that the
/// disk counts for more than the backup.
const PIN_GRACE_MS: i64 = 60_000;

/// One round, as this broker takes part in it.
pub(super) struct Session {
    pub(super) round: u64,
    /// When the round's first request came. Its cut is later.
    pub(super) began: Mono,
    /// `None` once the round has ended.
    last_contact: Option<Mono>,
    number: u64,
    /// When the first request for this number came.
    first_requested: Mono,
    parent: Option<Arc<Point>>,
    attempt: Attempt,
    upload: Option<Running>,
}

/// What the steps of one attempt have noted.
#[derive(Default)]
struct Attempt {
    starts: BTreeMap<Key, Start>,
    paused_at: Option<Mono>,
    /// The count of commits when none was under way, and the coordinators that were loaded then.
    quiet: Option<u64>,
    transaction_shards: Vec<PartitionId>,
    offsets: Option<Offsets>,
    noted: Arc<BTreeMap<Key, Noted>>,
}

struct Running {
    uploader: Arc<Uploader>,
    task: AbortHandle,
    is_done: watch::Receiver<bool>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Session {
    pub(super) fn is_live(&self, now: Mono) -> bool {
        self.last_contact.is_some_and(|last_contact| now < last_contact.after_ms(SESSION_MS))
    }
}

/// Raises the end of `log` to its acknowledged records if they are committed. Returns whether they
/// are still awaited.
fn raise_end(table: &ReplicaTable, key: Key, log: &mut Noted) -> bool {
    let epoch = log.author.leader_epoch;
    let committed = table.with_partition(key, |partition, _| {
        partition.check_leader(epoch).map(|()| partition.high_watermark())
    });
    let Ok(Ok(committed)) = committed else { return false };

    if committed >= log.end.acked_end {
        log.end.high_watermark = log.end.acked_end;
    }
    log.lacks_acked()
}

const DONE: Kind = Kind::Done(Empty {});

impl Service {
    /// Carries out one step for the requesting broker.
    ///
    /// # Errors
    /// Why it has not.
    pub async fn handle(self: &Arc<Self>, request: Request) -> Result<Response, String> {
        let round = request.round;
        let kind = match request.step.ok_or("the step is unknown to this version")? {
            Step::Prepare(prepare) => Kind::Prepared(self.prepare(round, prepare).await?),
            Step::Pause(ms) => self.pause(round, ms).await.map(|()| DONE)?,
            Step::ReadOffsets(_) => self.read_offsets(round).await.map(|()| DONE)?,
            Step::ReadEnds(_) => self.read_ends(round).await.map(|()| DONE)?,
            Step::Release(_) => Kind::Released(self.release(round).await?),
            Step::Upload(upload) => {
                self.await_acked(round, &upload).await?;
                self.begin_upload(round, upload)?;
                Kind::Uploaded(self.collect(round, false).await?)
            }
            Step::Collect(stops) => Kind::Uploaded(self.collect(round, stops).await?),
            Step::Finish(number) => self.finish(round, number).await.map(|()| DONE)?,
            Step::RestoreOffsets(id) => Kind::Restored(self.restore_offsets(id).await?),
            Step::DescribeDestination(_) => Kind::Destination(self.describe_destination().await),
            Step::StandIn(_) => self.host.stand_in().await.map(|()| DONE)?,
            Step::Stopping(incarnation) => {
                let id = incarnation[..].try_into().map_err(|_| "the incarnation id is invalid")?;
                self.note_stopping(Uuid(id), false).await;
                DONE
            }
        };
        Ok(Response { kind: Some(kind) })
    }

    fn in_session<T>(&self, round: u64, job: impl FnOnce(&mut Session) -> T) -> Result<T, String> {
        let mut session = self.session.lock();
        let session = session.as_mut().filter(|s| s.round == round && s.last_contact.is_some());
        let session = session.ok_or("it has restarted, or has joined another round")?;
        session.last_contact = Some(self.now().mono);
        Ok(job(session))
    }

    /// Waits until this broker can vouch for what it notes and uploads. Returns the parent.
    async fn get_ready(self: &Arc<Self>, prepare: &Prepare) -> Result<Option<Arc<Point>>, String> {
        let caught_up = async {
            while self.host.image().position.offset < prepare.metadata_offset {
                sleep(READY_POLL).await;
            }
        };
        timeout(READY_TIMEOUT, caught_up).await.map_err(|_| "its metadata is behind")?;

        let Some(hash) = prepare.parent else {
            // Otherwise the parent shows that this broker has the writer's bucket.
            let owned = async {
                loop {
                    match self.tier.check_owner(self.host.image().tiers()).await {
                        Err(NotOwner::Waiting) => sleep(READY_POLL).await,
                        checked => return checked,
                    }
                }
            };
            let checked = timeout(READY_TIMEOUT, owned).await.unwrap_or(Err(NotOwner::Waiting));
            return checked.map(|()| None).map_err(|e| e.to_string());
        };
        let source = Source { number: prepare.number.saturating_sub(1), hash: Some(hash) };
        if let Some(point) = self.newest().filter(|point| point.source() == source) {
            return Ok(Some(point));
        }
        let point = Bucket(&self.tier).point_of(source).await.map_err(|e| e.to_string())?;
        let point = Arc::new(point);
        self.learn(Arc::clone(&point)).await;
        Ok(Some(point))
    }

    async fn prepare(self: &Arc<Self>, round: u64, prepare: Prepare) -> Result<Prepared, String> {
        let refused =
            |outcome: Outcome| Prepared { outcome: outcome.into(), ..Prepared::default() };
        let is_busy = |session: &Option<Session>| {
            session.as_ref().is_some_and(|s| s.round != round && s.is_live(self.now().mono))
        };
        if self.tier.unseal::<Empty>(KEY_CHECK, &prepare.key_check).is_err() {
            return Ok(refused(Outcome::OtherKey));
        }
        if is_busy(&self.session.lock()) {
            return Ok(refused(Outcome::Busy));
        }
        let parent = self.get_ready(&prepare).await?;

        let now = self.now().mono;
        let first_requested = {
            let mut session = self.session.lock();
            if is_busy(&session) {
                return Ok(refused(Outcome::Busy));
            }
            let last = session.take().filter(|last| last.number == prepare.number);
            let first_requested = last.as_ref().map_or(now, |last| last.first_requested);
            *session = Some(Session {
                round,
                began: last.filter(|last| last.round == round).map_or(now, |last| last.began),
                last_contact: Some(now),
                number: prepare.number,
                first_requested,
                parent: parent.clone(),
                attempt: Attempt::default(),
                upload: None,
            });
            first_requested
        };
        self.note_invited(now.after_ms(prepare.interval_ms.saturating_mul(10)));

        let pinned_until = first_requested.after_ms(prepare.interval_ms).after_ms(PIN_GRACE_MS);
        let starts = self.note_starts(parent, pinned_until).await;
        self.in_session(round, |session| session.attempt.starts = starts)?;

        let busy_since = self.host.commits().0.busy_since;
        Ok(Prepared {
            outcome: Outcome::Ready.into(),
            has_stuck_commit: busy_since.is_some_and(|since| since.after_ms(STUCK_MS) <= now),
            retention: self.host.retention(),
        })
    }

    async fn note_starts(&self, parent: Option<Arc<Point>>, until: Mono) -> BTreeMap<Key, Start> {
        let table = Arc::clone(&self.table);
        let note = move || {
            let mut starts = BTreeMap::new();
            table.each_partition(|key, partition| {
                let Some(start) = partition.backup_start() else { return };
                let entry = parent.as_ref().and_then(|parent| parent.partition(key));
                // A backlog can last for any time.
                if partition.is_in_points() && entry.is_none_or(|entry| !entry.is_behind) {
                    partition.pin(entry.map_or(0, point::end).max(start.floor()), until);
                }
                starts.insert(key, start);
            });
            starts
        };
        self.tier.offload(note).await
    }

    async fn pause(&self, round: u64, ms: i64) -> Result<(), String> {
        let began = self.now().mono;
        let until = began.after_ms(ms.clamp(0, PAUSE_MS_MAX));
        self.in_session(round, |session| session.attempt.paused_at = Some(began))?;
        self.host.pause_commits(round, until);

        let (quiet, shards) = loop {
            let (commits, shards) = self.host.commits();
            match commits.busy_since {
                None => break (Some(commits.passed), shards),
                Some(_) if until <= self.now().mono => break (None, shards),
                Some(_) => sleep(DRAIN_POLL).await,
            }
        };
        self.in_session(round, |session| {
            session.attempt.quiet = quiet;
            session.attempt.transaction_shards = shards;
        })
    }

    async fn read_offsets(self: &Arc<Self>, round: u64) -> Result<(), String> {
        let service = Arc::clone(self);
        let offsets = self.tier.offload(move || service.host.offsets()).await;
        self.in_session(round, |session| session.attempt.offsets = Some(offsets))
    }

    async fn read_ends(&self, round: u64) -> Result<(), String> {
        let mut starts = self.in_session(round, |s| std::mem::take(&mut s.attempt.starts))?;
        let table = Arc::clone(&self.table);
        let process = self.process;
        let read = move || {
            let mut noted = BTreeMap::new();
            table.each_partition(|key, partition| {
                let Some(now) = partition.backup_start() else { return };
                let start = match starts.remove(&key).filter(|s| s.leader_epoch == now.leader_epoch)
                {
                    Some(start) => start,
                    // It is new, or has been elected since. Nothing has left a log that begins at 0.
                    None if now.floor() == 0 && partition.is_in_points() => now,
                    None => Start { is_settled: false, ..now },
                };
                let author = Author { process, leader_epoch: start.leader_epoch };
                noted.insert(key, Noted { author, start, end: partition.backup_end() });
            });
            noted
        };
        let noted = Arc::new(self.tier.offload(read).await);
        self.in_session(round, |session| session.attempt.noted = noted)
    }

    async fn release(&self, round: u64) -> Result<Released, String> {
        // First, as a commit that passes later cannot have a marker below any end.
        let passed = self.host.commits().0.passed;
        self.host.resume_commits(round);
        let (attempt, noted) = self.in_session(round, |session| {
            let noted = Arc::clone(&session.attempt.noted);
            let kept = Attempt { noted: Arc::clone(&noted), ..Attempt::default() };
            (std::mem::replace(&mut session.attempt, kept), noted)
        })?;
        if let Some(began) = attempt.paused_at {
            self.memory.lock().commit_delay = self.now().mono.since(began);
        }

        let Offsets { group_shards, share_shards, groups } =
            attempt.offsets.ok_or("it has not read the offsets")?;
        let image = self.host.image();
        let loaded = [
            (OFFSETS_TOPIC, group_shards),
            (SHARE_STATE_TOPIC, share_shards),
            (TRANSACTIONS_TOPIC, attempt.transaction_shards),
        ];
        let loaded: BTreeMap<_, _> = loaded
            .into_iter()
            .filter_map(|(topic, shards)| Some((image.topics().id_of(topic)?, shards)))
            .collect();

        let is_loaded = |key: &Key| loaded.get(&key.0).is_none_or(|shards| shards.contains(&key.1));
        let led = noted.iter().filter(|(key, _)| is_loaded(key)).map(|(key, log)| Leadership {
            topic_id: names::id_bytes(key.0),
            partition: key.1,
            leader_epoch: log.start.leader_epoch,
            is_settled: log.start.is_settled,
        });
        Ok(Released {
            was_quiet: attempt.quiet == Some(passed),
            led: led.collect(),
            groups: self.tier.offload(groups).await,
        })
    }

    /// Raises each end to what was acknowledged at the cut, once the followers have that. Commits
    /// need not wait: those records were in the log at the cut, so no later marker is among them.
    async fn await_acked(&self, round: u64, upload: &Upload) -> Result<(), String> {
        let mut noted = self.in_session(round, |session| Arc::clone(&session.attempt.noted))?;
        let skipped = keys_of(&upload.skipped);
        let mut waiting = Vec::new();
        for (key, log) in noted.iter() {
            let may_be_exact = log.start.is_settled && !log.end.has_uncommitted;
            if log.lacks_acked() && may_be_exact && !skipped.contains(key) {
                waiting.push(*key);
            }
        }

        let until = self.now().mono.after_ms(REPLICATION_MS_MAX);
        while !waiting.is_empty() && self.now().mono < until {
            sleep(REPLICATION_POLL).await;
            let table = Arc::clone(&self.table);
            let poll = move || {
                let logs = Arc::make_mut(&mut noted);
                waiting.retain(|key| {
                    logs.get_mut(key).is_some_and(|log| raise_end(&table, *key, log))
                });
                (noted, waiting)
            };
            (noted, waiting) = self.tier.offload(poll).await;
        }
        self.in_session(round, |session| session.attempt.noted = noted)
    }

    fn begin_upload(self: &Arc<Self>, round: u64, upload: Upload) -> Result<(), String> {
        self.in_session(round, |session| {
            if session.upload.is_some() {
                return;
            }
            let noted = Arc::clone(&session.attempt.noted);
            let point = (session.number, session.parent.clone());
            let uploader = Arc::new(Uploader::new(self, round, point, noted, upload));

            let (done, is_done) = watch::channel(false);
            let (service, own) = (Arc::clone(self), Arc::clone(&uploader));
            let task = self.spawn(async move {
                own.run(&service).await;
                done.send_replace(true);
            });
            session.upload = Some(Running { uploader, task, is_done });
        })
    }

    async fn collect(&self, round: u64, stops: bool) -> Result<Uploaded, String> {
        let running = self.in_session(round, |session| {
            session.upload.as_ref().map(|up| (Arc::clone(&up.uploader), up.is_done.clone()))
        })?;
        let (uploader, mut is_done) = running.ok_or("it has not been asked to upload")?;

        let wait = if stops { Duration::ZERO } else { COLLECT_WAIT };
        let is_done = timeout(wait, is_done.wait_for(|done| *done)).await.is_ok();
        match is_done || stops {
            true => self.in_session(round, |_| uploader.report(self)),
            false => Ok(Uploaded { is_running: true, ..Uploaded::default() }),
        }
    }

    /// After a round that needed no point.
    async fn unpin_saved(&self, noted: Arc<BTreeMap<Key, Noted>>) {
        let table = Arc::clone(&self.table);
        let unpin = move || {
            table.each_partition(|key, partition| {
                if let Some(log) = noted.get(&key) {
                    partition.unpin_if_saved(log.end.high_watermark);
                }
            });
        };
        self.tier.offload(unpin).await;
    }

    async fn finish(self: &Arc<Self>, round: u64, number: u64) -> Result<(), String> {
        self.host.resume_commits(round);
        let is_known = self.newest().is_some_and(|point| point.header.number >= number);
        let learned = async {
            if number > 0 && !is_known {
                self.learn(Arc::new(Bucket(&self.tier).point(number).await?)).await;
            }
            Ok::<_, crate::net::bucket::StoreError>(())
        };
        // Before the session ends, or this broker would take the next point for overdue.
        let learned = learned.await;
        let skipped = self.in_session(round, |session| {
            (1..session.number).contains(&number).then(|| Arc::clone(&session.attempt.noted))
        });
        if let Ok(Some(noted)) = skipped {
            self.unpin_saved(noted).await;
        }
        _ = self.in_session(round, |session| {
            session.last_contact = None;
            session.upload = None;
            session.attempt = Attempt::default();
            session.parent = None;
        });
        self.housekeeping.notify_one();
        learned.map_err(|e| e.to_string())
    }
}
