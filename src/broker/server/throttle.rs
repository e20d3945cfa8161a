//! Client quotas while a request is served: usage is counted, the response says how long the client
//! is to pause, and the connection is not read for so long (`ClientRequestQuotaManager`, KIP-219).

use std::{
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use tokio::time::Instant;

use crate::{
    base::Mono,
    metadata::Image,
    net::QuotaAccount,
    security::quota::{Limited, Quotas},
    server::context::{Broker, Caller},
};

/// A pause for the time of threads is never longer.
const REQUESTS_PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct Used {
    /// How long threads were at work on it.
    busy: Duration,
    /// Since when one is now.
    since: Option<Instant>,
    pause: Duration,
}

/// What one request uses of its sender's limits.
#[derive(Debug)]
pub struct Allowance {
    quotas: Arc<Quotas>,
    image: Arc<Image>,
    user: Arc<str>,
    client: Arc<str>,
    /// When the request came, by both clocks.
    came: (Mono, Instant),
    /// Whether the request is the first Fetch or ShareFetch of its connection.
    is_first_fetch: bool,
    used: Mutex<Used>,
}

impl Allowance {
    /// Of `caller`; `None` while nobody is limited.
    pub(super) fn of(broker: &Broker, caller: &Caller, is_first_fetch: bool) -> Option<Arc<Self>> {
        let image = broker.image.load();
        if image.quotas().is_empty() {
            return None;
        }
        let came = (broker.clock.now().mono, Instant::now());
        let used = Used { since: Some(came.1), ..Used::default() };
        Some(Arc::new(Self {
            quotas: Arc::clone(&broker.quotas),
            image: Arc::clone(&image),
            user: Arc::clone(&caller.principal.name),
            client: Arc::clone(&caller.client_id),
            came,
            is_first_fetch,
            used: Mutex::new(used),
        }))
    }

    fn used(&self) -> MutexGuard<'_, Used> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Mono {
        self.came.0.after(self.came.1.elapsed())
    }

    fn record(&self, what: Limited, amount: f64) -> Duration {
        let who = (&self.user, &self.client);
        self.quotas.record(self.image.quotas(), who, what, amount, self.now())
    }

    /// Counts `bytes`; the client is to pause if they are too many.
    pub(crate) fn spend(&self, what: Limited, bytes: usize) {
        let pause = self.record(what, bytes as f64);
        let mut used = self.used();
        used.pause = used.pause.max(pause);
    }

    /// Whether this fetch gets a pause instead of records. A pause holds only the connection that
    /// was notified, so a new one first waits for what its client has already read. Older ones
    /// have paused, and are always served: consumers that share a quota cannot starve each other.
    pub(crate) fn withholds_records(&self) -> bool {
        if self.is_first_fetch {
            self.spend(Limited::Consume, 0);
        }
        // Clients take an empty response for a pause only if it has a throttle time.
        self.is_first_fetch && self.reported_pause().as_millis() > 0
    }

    /// The most bytes that may be sent at once; `None` where they are not limited.
    pub(crate) fn sendable(&self) -> Option<usize> {
        self.quotas.burst(self.image.quotas(), (&self.user, &self.client), Limited::Consume)
    }

    /// Counts `partitions` that are made or deleted. False if the client has used up its limit, and
    /// understands that error (`is_strict`).
    pub(crate) fn may_mutate(&self, partitions: usize, is_strict: bool) -> bool {
        let who = (&self.user, &self.client);
        let done = self.quotas.mutate(self.image.quotas(), who, partitions as f64, self.now());
        let (Ok(pause) | Err(pause)) = done;
        let mut used = self.used();
        used.pause = used.pause.max(pause);
        done.is_ok() || !is_strict
    }

    /// How long the client is to pause, as the response is built: with the time of threads so far.
    pub(super) fn pause(&self) -> Duration {
        let busy = {
            let mut used = self.used();
            let now = Instant::now();
            let running = used.since.replace(now).map_or(Duration::ZERO, |since| now - since);
            std::mem::take(&mut used.busy) + running
        };
        let pause = self.record(Limited::Requests, busy.as_secs_f64() * 100.0);
        let mut used = self.used();
        used.pause = used.pause.max(pause.min(REQUESTS_PAUSE_MAX));
        used.pause
    }

    /// The pause reported to the client.
    pub(super) fn reported_pause(&self) -> Duration {
        self.used().pause
    }

    /// Counts the time of another thread.
    pub(super) fn worked(&self, busy: Duration) {
        self.used().busy += busy;
    }

    fn works(&self, at_work: bool) {
        let mut used = self.used();
        let now = Instant::now();
        if let Some(since) = used.since.take() {
            used.busy += now - since;
        }
        used.since = at_work.then_some(now);
    }

    /// The same future, with the time of threads counted.
    pub(super) fn timed<F: Future + Unpin>(self: Arc<Self>, future: F) -> Timed<F> {
        self.works(false);
        Timed { allowance: self, future }
    }
}

impl QuotaAccount for Allowance {
    /// Counts as the time of threads, too, for the client's next request (`recordNoThrottle`).
    fn sending_took(&self, busy: Duration) {
        self.record(Limited::Requests, busy.as_secs_f64() * 100.0);
    }
}

/// See [`Allowance::timed`].
pub(super) struct Timed<F> {
    allowance: Arc<Allowance>,
    future: F,
}

impl<F: Future + Unpin> Future for Timed<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        self.allowance.works(true);
        let polled = Pin::new(&mut self.future).poll(cx);
        self.allowance.works(false);
        polled
    }
}
