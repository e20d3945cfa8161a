//! Follows the log, and carries requests out on it.

use std::{
    cell::RefCell,
    sync::{
        Arc, Once,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use bytes::Bytes;
use serde_json::json;
use tokio::{
    sync::Mutex,
    task::spawn_blocking,
    time::{Instant, sleep, timeout, timeout_at},
};

use crate::{
    access::User,
    api::{Call, Decided, Outcome},
    base::Offset,
    config::registry::Validation,
    error::{Error, FORBIDDEN, fail},
    limits::Limits,
    metrics::{Metrics, Responses},
    port::{Appended, Chunk, Position, SchemaLog, Server},
    record::{
        BatchBuilder, Compression, Records, Scratch,
        batch::{batches, check_crc},
        records::section,
    },
    records::Setting,
    request::{Request, Route, View},
    sched::pool,
    security::audit::sanitize,
    store::Store,
    telemetry,
    throttle_driver::Throttle,
    validation::{Cache, Checker, Rejection},
    worker_driver,
};

/// How long a request waits for a leader, or for its commit.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The same for a request that the last state can serve.
const SHORT_TIMEOUT: Duration = Duration::from_secs(1);
/// For parsing and comparing schemas.
const WORK_MAX: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// A node that was away for so long reads the log again: compaction may have removed tombstones.
const AWAY_MAX: Duration = Duration::from_secs(600);
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
/// Marks the records of this registry.
const OWN_HEADER: &[u8] = b"vltava";

thread_local! {
    static SCRATCH: RefCell<Scratch> = RefCell::default();
}

#[derive(Debug, Clone, Default)]
struct State {
    store: Store,
    position: Position,
    /// The timestamp of the last record that another program wrote.
    foreign_ms: Option<i64>,
    /// The timestamp of the last batch.
    written_ms: Option<i64>,
}

impl State {
    fn with(mut self, chunk: &Chunk) -> Result<Self, String> {
        if chunk.restarts {
            self = Self { store: self.store.emptied(), ..Self::default() };
        }
        let (at, scratch) = (&mut self.position, &mut Scratch::default());
        let from = at.offset;
        (at.topic_id, at.leader_epoch) = (chunk.topic_id, chunk.leader_epoch);
        for batch in batches(&chunk.records) {
            let (header, bytes) = batch.map_err(|e| e.to_string())?;
            if header.next_offset() > chunk.high_watermark {
                break;
            }
            check_crc(&header, bytes).map_err(|e| e.to_string())?;
            // A placeholder for lost records. A batch that compaction has emptied keeps its time.
            if header.records_count == 0 && header.max_timestamp < 0 {
                self.store.note_gap();
            }
            let bytes = section(&header, bytes, DECOMPRESSED_BYTES_MAX, scratch)
                .map_err(|e| e.to_string())?;
            for record in
                Records::new(&bytes, header.records_count).filter(|_| !header.is_control())
            {
                let record = record.map_err(|e| e.to_string())?;
                let offset = header.base_offset + Offset::from(record.offset_delta);
                match self.store.apply(offset, record.key.unwrap_or_default(), record.value) {
                    Ok(None) => {}
                    Ok(Some(warning)) => tracing::warn!(offset, "{warning}"),
                    Err(e) => {
                        tracing::warn!(offset, "The schema registry skips a malformed record: {e}")
                    }
                }
                if !record.headers().any(|(key, _)| key == OWN_HEADER) {
                    self.foreign_ms = Some(header.max_timestamp);
                    self.store.note_foreign();
                }
            }
            (at.offset, at.last_epoch) = (header.next_offset(), header.partition_leader_epoch);
            self.written_ms = Some(header.max_timestamp);
        }
        if at.offset == from {
            // Compaction has left nothing in between.
            at.offset = from.max(chunk.high_watermark);
        }
        Ok(self)
    }
}

/// The state that is being read, which requests see once it has reached the high watermark.
#[derive(Default)]
struct Reader {
    state: State,
    /// When the last successful catch-up began. It serves all earlier requests.
    caught_up: Option<Instant>,
    /// The end of the log at the first catch-up.
    first_end: Option<Offset>,
}

impl Reader {
    /// At the end of the log: if nothing was written since this node's files were copied, their
    /// original may have gone on. Only the first end counts, or a slow clock would make each skip
    /// cause the next.
    fn check_copy(&mut self, copied_ms: Option<i64>) {
        let State { store, position, written_ms, .. } = &mut self.state;
        let is_first_end = *self.first_end.get_or_insert(position.offset) == position.offset;

        if is_first_end && written_ms.zip(copied_ms).is_some_and(|(last, copied)| last < copied) {
            store.note_gap();
        }
    }
}

/// The registry of one broker. It reads nothing before its first use.
pub struct Registry {
    log: Box<dyn SchemaLog>,
    state: ArcSwap<State>,
    reader: Mutex<Reader>,
    /// As `Reader::caught_up`, for the controller.
    confirmed: Mutex<Option<Instant>>,
    /// One node's writes would only overtake each other.
    writing: Mutex<()>,
    is_failing: AtomicBool,
    following: Once,
    warned_of_level: Once,
    cache: Cache,
    limits: Limits,
    throttle: Throttle,
    responses: Responses,
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Registry").field(&self.state.load().position).finish()
    }
}

fn unavailable(why: &str) -> Error {
    Error::new(Error::STORE, format!("The schema registry's topic is unavailable: {why}."))
}

impl Registry {
    /// The registry in `log`.
    pub fn new(log: impl SchemaLog + 'static, limits: Limits) -> Arc<Self> {
        Arc::new(Self {
            log: Box::new(log),
            state: ArcSwap::default(),
            reader: Mutex::default(),
            confirmed: Mutex::default(),
            writing: Mutex::default(),
            is_failing: AtomicBool::default(),
            following: Once::new(),
            warned_of_level: Once::new(),
            cache: Cache::default(),
            limits,
            throttle: Throttle::default(),
            responses: Responses::default(),
        })
    }

    /// Its numbers for the metrics page.
    pub fn metrics(&self) -> Metrics {
        let store = &self.state.load().store;
        Metrics {
            bytes: store.bytes(),
            versions: store.version_count(),
            is_read_only: self.log.is_read_only(),
            is_available: !self.is_failing.load(Ordering::Relaxed),
            responses: self.responses.counts(),
        }
    }

    /// Counts a response of the listener, which also rejects requests by itself.
    pub fn count_response(&self, status: u16) {
        self.responses.count(status);
    }

    /// Keeps up with the log from now on.
    pub fn follow(self: &Arc<Self>) {
        self.following.call_once(|| {
            let registry = Arc::downgrade(self);
            tokio::spawn(async move {
                while let Some(registry) = registry.upgrade() {
                    match registry.read_to_end().await {
                        Ok(state) => {
                            registry.check_default_level(&state);
                            registry.skip_ids(&state).await;
                            registry.log.wait(state.position).await;
                        }
                        Err(_) => sleep(2 * RETRY_PAUSE).await,
                    }
                }
            });
        });
    }

    /// Confluent's `schema.compatibility.level` and its like are in no record.
    fn check_default_level(&self, state: &State) {
        if state.store.lacks_level("") {
            self.warned_of_level.call_once(|| {
                tracing::warn!(
                    "The schema registry's topic is from another registry, and has no default \
                     compatibility level, so FULL_TRANSITIVE applies. To set the level of that \
                     registry's file, run vltava schemas config --compatibility LEVEL"
                );
            });
        }
    }

    /// Stores a skip at once: the lineage may change back, or the log be copied again.
    async fn skip_ids(&self, state: &State) {
        if self.log.is_claimed() && state.store.may_lack_ids(&self.log.lineage()) {
            let call = Arc::new((Request::internal(Route::SkipIds), User::unrestricted()));
            // It is tried again with the next read, and any registration does it too.
            if self.carry_out(&call).await.is_ok_and(|outcome| !outcome.records.is_empty()) {
                tracing::info!("New schema ids skip ahead, as the registry may have lost some");
            }
        }
    }

    /// A state with all that was committed before this call.
    async fn read_to_end(&self) -> Result<Arc<State>, String> {
        let requested_at = Instant::now();
        let mut reader = self.reader.lock().await;
        if reader.caught_up.take_if(|at| at.elapsed() > AWAY_MAX).is_some() {
            reader.state = State { store: reader.state.store.emptied(), ..State::default() };
        }
        while reader.caught_up.is_none_or(|at| at < requested_at) {
            let began = Instant::now();
            let chunk = self.log.read(reader.state.position).await;
            self.is_failing.store(!chunk.as_ref().is_ok_and(|c| !c.is_lagging), Ordering::Relaxed);
            let (chunk, state) = (chunk?, reader.state.clone());
            let Chunk { high_watermark, is_lagging, .. } = chunk;
            reader.state = match chunk.records.len() {
                ..16_384 => state.with(&chunk)?,
                _ => spawn_blocking(move || state.with(&chunk))
                    .await
                    .map_err(|e| e.to_string())??,
            };
            if reader.state.position.offset >= high_watermark {
                if !is_lagging {
                    reader.check_copy(self.log.copied_ms());
                }
                self.state.store(Arc::new(reader.state.clone()));
                if is_lagging {
                    return Err("its new leader waits for in-sync replicas".to_owned());
                }
                reader.caught_up = Some(began);
            }
        }
        Ok(self.state.load_full())
    }

    /// Retries until `deadline`. If it `confirms`, a replaced leader cannot mislead it.
    async fn catch_up(&self, confirms: bool, deadline: Instant) -> Result<Arc<State>, Error> {
        let (requested, mut reason) = (Instant::now(), "no response in time".to_owned());
        let attempt = || async {
            if confirms {
                let (mut confirmed, began) = (self.confirmed.lock().await, Instant::now());
                if confirmed.is_none_or(|at| at < requested) {
                    self.log.confirm_leader().await?;
                    *confirmed = Some(began);
                }
            }
            self.read_to_end().await
        };
        while Instant::now() < deadline {
            match timeout_at(deadline, attempt()).await {
                Ok(Ok(state)) => return Ok(state),
                Ok(Err(why)) => reason = why,
                Err(_) => break,
            }
            sleep(RETRY_PAUSE).await;
        }
        Err(unavailable(&reason))
    }

    async fn decide(&self, state: &Arc<State>, call: &Arc<(Request, User)>) -> Decided {
        let reads_schema = matches!(call.0.route, Route::ById(..) | Route::Version(..));
        let is_quick = match call.0.route {
            Route::ById(_, view) | Route::Version(_, view) => {
                matches!(view, View::Whole | View::Text) && call.0.value("format").is_empty()
            }
            route => matches!(route, Route::Root | Route::Types | Route::Get(_)),
        };
        let limits = self.limits;
        let is_read_only = call.0.route == Route::Get(Setting::Mode) && self.log.is_read_only();
        let (state, call) = (Arc::clone(state), Arc::clone(call));
        let work = move |lineage: &str, foreign_id_max, now_ms, is_inline| {
            let (began, (request, user)) = (Instant::now(), &*call);
            let is_late = &|| began.elapsed() > WORK_MAX;
            let store = &state.store;
            Call {
                store,
                request,
                user,
                lineage,
                foreign_id_max,
                now_ms,
                is_read_only,
                is_inline,
                limits,
                is_late,
            }
            .decide()
        };

        if is_quick {
            match work("", 0, 0, true) {
                // A record name or a reference may still allow it.
                Err(e) if e.code == FORBIDDEN && reads_schema => {}
                decided => return decided,
            }
        }
        let lineage = self.log.lineage();
        let foreign_id_max = self.log.foreign_id_max();
        let now_ms = self.log.now_ms();
        let work = move || work(&lineage, foreign_id_max, now_ms, false);
        worker_driver::run(&pool::SCHEMA_REQUESTS, work)
            .await
            .map_err(|why| Error::new(Error::STORE, why))?
    }

    fn describe_server(&self, route: Route) -> Option<String> {
        let Server { cluster_id, version, commit } = match route {
            Route::ClusterId | Route::ServerVersion => self.log.server(),
            _ => return None,
        };
        // The second is the default name of a Confluent registry.
        let clusters =
            json!({"kafka-cluster": cluster_id, "schema-registry-cluster": "schema-registry"});
        let body = match route {
            Route::ClusterId => json!({"scope": {"path": [], "clusters": clusters}}),
            _ => json!({"version": version, "commitId": commit}),
        };
        Some(body.to_string())
    }

    /// The body of the response; empty for 204.
    ///
    /// # Errors
    /// Any other response.
    pub async fn handle(self: &Arc<Self>, request: Request, user: User) -> Result<String, Error> {
        let (route, call) = (request.route, Arc::new((request, user)));
        if let Some(body) = self.describe_server(route) {
            return Ok(body);
        }
        if let Route::Root | Route::Types | Route::ById(_, View::Whole | View::Text) = route
            && let Ok(outcome) = self.decide(&self.state.load_full(), &call).await
        {
            return Ok(outcome.body);
        }
        let registry = Arc::clone(self);
        // A client must not keep a change out of the audit log by disconnecting.
        let task = tokio::spawn(async move {
            let done = registry.carry_out(&call).await;
            audit(&call.0, &call.1, &done);
            done.map(|outcome| outcome.body)
        });
        task.await.unwrap_or_else(|_| Err(unavailable("the node is shutting down")))
    }

    async fn carry_out(&self, call: &Arc<(Request, User)>) -> Decided {
        let deadline = Instant::now() + TIMEOUT;
        let mut decided = None;
        if let Route::Lookup | Route::Register | Route::ByMetadata | Route::Version(..) =
            call.0.route
        {
            if !self.is_failing.load(Ordering::Relaxed) {
                _ = timeout(SHORT_TIMEOUT, self.read_to_end()).await;
            }
            let state = self.state.load_full();
            match self.decide(&state, call).await {
                Ok(outcome) if outcome.records.is_empty() => return Ok(outcome),
                Ok(outcome) => return self.write(call, state, outcome, deadline).await,
                Err(e) => decided = Some((state.position, e)),
            }
        }
        let state = self.catch_up(true, deadline).await?;
        if let Some((_, e)) = decided.filter(|(position, _)| *position == state.position) {
            return Err(e);
        }
        let outcome = self.decide(&state, call).await?;
        if outcome.records.is_empty() {
            Ok(outcome)
        } else {
            self.write(call, state, outcome, deadline).await
        }
    }

    /// Commits `outcome`, or what the request comes to on a later state.
    async fn write(
        &self,
        call: &Arc<(Request, User)>,
        mut state: Arc<State>,
        mut outcome: Outcome,
        deadline: Instant,
    ) -> Decided {
        // Before the lock, so that a throttled user holds nobody up.
        if call.0.route != Route::SkipIds {
            let user = &call.1.principal;
            let records = outcome.records.iter();
            let bytes = records.map(|(k, v)| k.len() + v.as_ref().map_or(0, String::len)).sum();
            self.throttle
                .admit(user, self.log.quota(user), || self.log.charge(user, bytes))
                .await?;
        }

        let mut failure = unavailable("checks and other writes took all the time; retry");
        let Ok(_guard) = timeout_at(deadline, self.writing.lock()).await else {
            return Err(failure);
        };
        while Instant::now() < deadline {
            let is_unknown = failure.code == Error::TIMEOUT;
            let current = match self.catch_up(false, deadline).await {
                Err(_) if is_unknown => break,
                current => current?,
            };
            if current.position != state.position {
                let again = self.decide(&current, call).await?;
                if again.records.is_empty() {
                    // It may be the earlier attempt that it finds, which is then audited.
                    return Ok(if is_unknown {
                        Outcome { body: again.body, ..outcome }
                    } else {
                        again
                    });
                }
                (state, outcome) = (current, again);
            }
            self.log.claim(state.foreign_ms).await?;
            match self.log.append(state.position, self.batch(&outcome)?).await? {
                Appended::Committed => {
                    // So that this node does not serve by its id what was just deleted.
                    _ = timeout(SHORT_TIMEOUT, self.read_to_end()).await;
                    return Ok(outcome);
                }
                Appended::Overtaken => continue,
                Appended::Failed(_) if is_unknown => {}
                Appended::Failed(why) => failure = unavailable(&why),
                Appended::Unknown(why) => {
                    let text = format!("It is unknown whether the change was stored: {why}.");
                    failure = Error::new(Error::TIMEOUT, text);
                    // A second deletion of `latest` would take another version.
                    if !matches!(call.0.route, Route::Register | Route::Put(_)) {
                        break;
                    }
                }
            }
            sleep(RETRY_PAUSE).await;
        }
        Err(failure)
    }

    /// One batch, so that a change is never half applied.
    fn batch(&self, outcome: &Outcome) -> Result<Bytes, Error> {
        let (mut batch, now_ms) = (BatchBuilder::new(Compression::None), self.log.now_ms());
        for (key, value) in &outcome.records {
            let value = value.as_deref().map(str::as_bytes);
            if let Err(e) = batch.append(now_ms, Some(key), value, &[(OWN_HEADER, None)]) {
                return fail(Error::TOO_LARGE, e.to_string());
            }
        }
        Ok(batch.finish())
    }

    /// Whether `batch` passes by what is in memory. If not, [`Registry::validate`] decides.
    pub fn is_known_valid(&self, topic: &str, rules: Validation, batch: &[u8]) -> bool {
        let (store, cache) = (&self.state.load().store, &self.cache);
        let checker = Checker { store, cache, topic, rules, is_inline: true, producer: None };
        SCRATCH.with_borrow_mut(|scratch| checker.issues(batch, scratch)).is_empty()
    }

    /// # Errors
    /// Why `batch` may not be appended to `topic`.
    pub async fn validate(
        self: Arc<Self>,
        topic: Arc<str>,
        rules: Validation,
        batch: Bytes,
        producer: User,
    ) -> Result<(), Rejection> {
        self.follow();
        let issues = |state: Arc<State>| {
            let (registry, topic, batch) = (Arc::clone(&self), Arc::clone(&topic), batch.clone());
            let producer = producer.clone();
            worker_driver::run(&pool::SCHEMA_VALIDATION, move || {
                let (store, cache, producer) = (&state.store, &registry.cache, Some(&producer));
                let checker =
                    Checker { store, cache, topic: &topic, rules, is_inline: false, producer };
                checker.issues(&batch, &mut Scratch::default())
            })
        };
        let known = self.state.load_full();
        let mut found = issues(Arc::clone(&known)).await.map_err(Rejection::Unavailable)?;
        if !found.is_empty() {
            let state = self.catch_up(true, Instant::now() + TIMEOUT / 3).await;
            let state = state.map_err(|e| Rejection::Unavailable(e.message))?;
            if state.position != known.position {
                found = issues(state).await.map_err(Rejection::Unavailable)?;
            }
        }
        if found.is_empty() { Ok(()) } else { Err(Rejection::Invalid(found)) }
    }
}

fn audit(request: &Request, user: &User, done: &Decided) {
    let Some(operation) = request.route.operation() else { return };
    macro_rules! emit {
        ($target:expr, $outcome:expr, $detail:expr) => {
            tracing::info!(
                target: $target,
                operation,
                resource = sanitize(&format!("Subject:{}", request.subject)),
                outcome = $outcome,
                principal = sanitize(&user.principal.to_string()),
                address = user.host.to_canonical().to_string(),
                detail = sanitize($detail),
                "Audit"
            )
        };
    }
    match done {
        Ok(outcome) if outcome.records.is_empty() => {}
        Ok(outcome) => emit!(telemetry::AUDIT_CHANGES, "SUCCESS", &outcome.detail),
        Err(e) if e.code == Error::TIMEOUT => {
            emit!(telemetry::AUDIT_CHANGES, "UNKNOWN", &e.message)
        }
        Err(e) => emit!(telemetry::AUDIT_REJECTED, e.code.to_string(), &e.message),
    }
}
