//! Writes a point: runs a [`Round`] over the network, and creates the result.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, join_all},
    stream::FuturesUnordered,
};
use tokio::time::{sleep, timeout};

use super::{
    Bucket, Service,
    expiry::{ERASE_AFTER_MS, clock_after},
    member_driver::KEY_CHECK,
    names,
    point::{Draft, Point, is_exact},
    round::{Collected, Effect, Input, Round, RoundError, RoundOptions},
    schedule,
    service_driver::Known,
};
use crate::{
    base::{Mono, Mutant, NodeId, mutant},
    metadata::{Image, backup::Backups, tiers::Key},
    net::bucket::StoreError,
    pb::backup::{
        Change, Empty, Header, Leadership, Prepare, Request, Upload, change, request::Step,
        response::Kind,
    },
    tier::{
        NotOwner, backup_driver::ReadError, keeper_driver::awaits_token_for_points,
        ownership::holds_objects,
    },
};

/// Below the time after which a broker leaves a silent round.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);
/// A keeper that cannot reach the bucket never issues the token that the first point waits for.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(5);
const TOKEN_POLL: Duration = Duration::from_millis(20);
/// However short the interval, uploads get this long: a point should be late rather than behind.
const WINDOW_MS_MIN: i64 = 10_000;

/// Why no point was written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum WriteError {
    #[error(
        "the backup is off: set vltava.remote.storage.backup.age.ms, and not \
         vltava.remote.storage.read.only"
    )]
    Off,
    #[error("this cluster does not use restore points yet: run `vltava backup enable`")]
    NotEnabled,
    #[error("a restore of this cluster is unfinished, or was aborted: see `vltava backup status`")]
    Incomplete,
    #[error(transparent)]
    NotOwner(NotOwner),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Round(#[from] RoundError),
    #[error("another broker has written point {0} meanwhile")]
    Overtaken(u64),
}

/// Why a point is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trigger {
    Due,
    /// `vltava backup now`.
    Manual,
    /// `vltava backup now --rewrite`: replace what was written before this backup time, or before
    /// this point if there is none.
    Rewrite(Option<i64>),
    Shutdown,
}

/// A point that was written.
#[derive(Debug)]
pub(super) struct Written {
    pub(super) point: Arc<Point>,
    pub(super) uploaded_bytes: u64,
}

/// The first point that an unfinished restore reads.
pub(super) fn first_needed(image: &Image) -> Option<u64> {
    let backups = Backups::of(image.tiers());
    let selections = backups.restore().into_iter().flat_map(|restore| &restore.topics);
    let own = backups.restore().and_then(|restore| restore.source);
    selections.filter_map(|selection| selection.source).chain(own).map(|s| s.number).min()
}

impl Service {
    /// Has `broker`, which may be this one, carry out `step`.
    pub(super) async fn call(
        self: &Arc<Self>,
        broker: NodeId,
        round: u64,
        step: Step,
    ) -> Result<Kind, String> {
        let request = Request { round, step: Some(step) };
        let call = match broker == self.table.node_id {
            true => self.handle_boxed(request),
            false => self.host.call(broker, request),
        };
        let late = |_| format!("no response within {} s", CALL_TIMEOUT.as_secs());
        let response = timeout(CALL_TIMEOUT, call).await.map_err(late)??;
        response.kind.ok_or_else(|| "its response is unknown to this version".to_owned())
    }

    fn handle_boxed(
        self: &Arc<Self>,
        request: Request,
    ) -> BoxFuture<'_, Result<crate::pb::backup::Response, String>> {
        self.handle(request).boxed()
    }

    /// Also returns when the last attempt's cut had ended.
    async fn run_round(
        self: &Arc<Self>,
        id: u64,
        opts: RoundOptions,
    ) -> Result<(Box<Collected>, crate::base::Now), RoundError> {
        let mut effects = Vec::new();
        let mut round = Round::start(opts, &mut effects);
        let mut pending = FuturesUnordered::<BoxFuture<'_, Input>>::new();
        let mut cut_at = self.now();
        loop {
            for effect in effects.drain(..) {
                match effect {
                    Effect::Call(broker, step) => pending.push(Box::pin(async move {
                        Input::Reply(broker, self.call(broker, id, step).await)
                    })),
                    Effect::Confirm => {
                        cut_at = self.now();
                        pending.push(Box::pin(async {
                            let confirmed = timeout(CONFIRM_TIMEOUT, self.host.catch_up()).await;
                            let confirmed = confirmed.unwrap_or_else(|_| Err("timeout".to_owned()));
                            Input::Confirmed(self.host.image(), confirmed)
                        }));
                    }
                    Effect::End(result) => return result.map(|collected| (collected, cut_at)),
                }
            }

            match pending.next().await {
                Some(input) => round.step(input, self.now().mono, &mut effects),
                None => {
                    assert!(round.next_deadline() < Mono::NEVER, "a round waits for nothing");
                    sleep(round.next_deadline().since(self.now().mono)).await;
                    round.on_deadline(self.now().mono, &mut effects);
                }
            }
        }
    }

    /// Fails unless this cluster is to write points now.
    pub(super) fn check_enabled(&self, image: &Image) -> Result<(), WriteError> {
        let backups = Backups::of(image.tiers());
        if backups.is_incomplete() {
            Err(WriteError::Incomplete)
        } else if !self.host.settings().is_on() {
            Err(WriteError::Off)
        } else if backups.state().is_none() {
            Err(WriteError::NotEnabled)
        } else {
            Ok(())
        }
    }

    pub(super) async fn check_writer(&self) -> Result<(), WriteError> {
        let image = self.host.image();
        self.check_enabled(&image)?;
        self.tier.check_owner(image.tiers()).await.map_err(WriteError::NotOwner)
    }

    /// Under its first token, a cluster takes an emptied or unmounted bucket for a new one. So
    /// the first point waits for the second token, which the keeper issues at once.
    async fn await_token_for_points(&self) {
        loop {
            let image = self.host.image();
            match self.tier.check_owner(image.tiers()).await {
                Ok(()) if awaits_token_for_points(image.tiers()) => {}
                Err(NotOwner::Waiting) => {}
                Ok(()) | Err(NotOwner::Denied(_)) => return,
            }
            sleep(TOKEN_POLL).await;
        }
    }

    /// Writes the next point. `None` at a shutdown if it would be inexact, and would add nothing.
    /// The caller holds `writing`, and has just refreshed `known`.
    pub(super) async fn write(
        self: &Arc<Self>,
        known: &Known,
        trigger: Trigger,
    ) -> Result<Option<Written>, WriteError> {
        self.check_writer().await?;
        if known.number == 0 && awaits_token_for_points(self.host.image().tiers()) {
            _ = timeout(TOKEN_TIMEOUT, Box::pin(self.await_token_for_points())).await;
            self.check_writer().await?;
        }

        let brokers = schedule::members(&self.host.image());
        let round = self.tier.entropy.u64();
        let written = Box::pin(self.write_round(known, trigger, round, &brokers)).await;

        let point = written.as_ref().ok().and_then(Option::as_ref).map(|written| &written.point);
        // A round that needs no point ends with its parent, so that retention does not wait for one.
        let last = point.map(Arc::as_ref).or_else(|| known.parent().filter(|_| written.is_ok()));
        self.announce(&brokers, round, last.map_or(0, |point| point.header.number)).await;
        if point.is_some() {
            self.mark_points(known.parent().is_none()).await;
        }
        if point.is_some_and(|point| point.header.behind == 0 && point.is_complete())
            && !Backups::of(self.host.image().tiers()).is_active()
        {
            // After a failure the next point retries.
            _ = self.host.submit(Change { kind: Some(change::Kind::Activate(Empty {})) }).await;
        }
        written
    }

    /// Ends `round` on `brokers`. One that misses this learns of the point in the next round.
    pub(super) async fn announce(self: &Arc<Self>, brokers: &[NodeId], round: u64, number: u64) {
        let finish = |broker: &NodeId| self.call(*broker, round, Step::Finish(number));
        _ = timeout(FINISH_TIMEOUT, join_all(brokers.iter().map(finish))).await;
    }

    async fn write_round(
        self: &Arc<Self>,
        known: &Known,
        trigger: Trigger,
        round: u64,
        brokers: &[NodeId],
    ) -> Result<Option<Written>, WriteError> {
        // A running broker remembers the last number, also if the bucket has no point left.
        let had_points = known.number > 0 || Bucket(&self.tier).note_total_loss().await?;

        let settings = self.host.settings();
        let before = self.host.image();
        let began = self.now();
        let number = known.number + 1;
        let ancestor = known.point.as_deref();
        let parent = known.parent();

        let elapsed_ms = i64::try_from(known.age_ms(began.mono)).unwrap_or(i64::MAX);
        let clock_ms = match ancestor.map(|point| point.header) {
            Some(old) if mutant(Mutant::ExpiryByWallClock) => {
                old.clock_ms + (began.wall_ms - old.taken_ms).max(1)
            }
            Some(old) => clock_after(old.clock_ms, elapsed_ms, settings.interval_ms()),
            None => 1,
        };
        let erase_before_ms = match trigger {
            Trigger::Rewrite(before_ms) => before_ms.unwrap_or(clock_ms).min(clock_ms),
            _ => clock_ms - ERASE_AFTER_MS,
        };
        let erase_before_ms = erase_before_ms.max(ancestor.map_or(0, |p| p.body.erase_before_ms));
        let timeline = Backups::of(before.tiers()).state().map_or(0, |state| state.timeline);
        let defective: BTreeSet<Key> = self.memory.lock().defective.clone();

        let named = |key: &Key| Leadership {
            topic_id: names::id_bytes(key.0),
            partition: key.1,
            ..Leadership::default()
        };
        let opts = RoundOptions {
            brokers: brokers.to_vec(),
            image: Arc::clone(&before),
            prepare: Prepare {
                number,
                parent: parent.map(|parent| parent.hash),
                metadata_offset: before.position.offset,
                interval_ms: settings.interval_ms(),
                key_check: self.tier.seal(KEY_CHECK, &Empty {})?.into(),
            },
            upload: Upload {
                clock_ms,
                erase_before_ms,
                window_ms: match trigger {
                    Trigger::Shutdown => WINDOW_MS_MIN,
                    _ => (settings.interval_ms() / 5 * 4).max(WINDOW_MS_MIN),
                },
                tidies: matches!(trigger, Trigger::Due | Trigger::Rewrite(_)),
                is_new_timeline: parent.is_some_and(|parent| parent.body.timeline != timeline),
                skipped: Vec::new(),
                defective: defective.iter().map(named).collect(),
            },
        };
        let (collected, cut_at) = self.run_round(round, opts).await?;

        let uploaded_bytes = collected.uploads.values().flatten().map(|up| up.bytes).sum();
        let now = self.host.image();
        let is_held = holds_objects(&now);
        let draft = Draft {
            header: Header {
                number,
                taken_ms: cut_at.wall_ms,
                cut_ms: millis(cut_at.mono.since(began.mono)) + 1,
                clock_ms,
                writer: self.table.node_id.0,
                round,
                age_ms: settings.age_ms,
                ..Header::default()
            },
            parent,
            ancestor,
            lowest: known.lowest.unwrap_or_else(|| ancestor.map_or(number, |_| 0)),
            had_points,
            since_ms: known.age_ms(cut_at.mono),
            erase_before_ms,
            timeline,
            retention_ms: settings.retention_ms,
            needed: if is_held { 0 } else { first_needed(&now).unwrap_or(number) },
            defective: &defective,
        };
        let metadata = self.host.metadata(&collected.cut.image);
        let (header, body) = draft.finish(&before, metadata, *collected);

        let point = Point { header, body, hash: Default::default() };
        let adds_nothing = parent.is_some_and(|parent| point.has_nothing_beyond(parent));
        if trigger == Trigger::Shutdown && !is_exact(&header) && adds_nothing {
            return Ok(None);
        }
        let point = Arc::new(self.create(point, parent).await?);

        self.memory.lock().defective.retain(|key| !defective.contains(key));
        self.learn(Arc::clone(&point)).await;
        Ok(Some(Written { point, uploaded_bytes }))
    }

    async fn create(&self, point: Point, parent: Option<&Point>) -> Result<Point, WriteError> {
        self.check_writer().await?;
        let bucket = Bucket(&self.tier);
        let overtaken = WriteError::Overtaken(point.header.number);
        let point =
            bucket.create(point.header, point.body).await?.ok_or_else(|| overtaken.clone())?;

        // A writer that stood still for long finds its number free again, as that has expired.
        match parent {
            None => Ok(point),
            Some(parent) => match bucket.hashed_header(parent.header.number).await {
                Err(ReadError::Store(StoreError::Missing(_))) => Err(overtaken),
                Err(ReadError::Store(failed)) if failed.is_request_failure() => Err(failed.into()),
                _ => Ok(point),
            },
        }
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
