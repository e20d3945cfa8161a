//! How much clients may do: limits by user, client id, or both, and what was counted against them
//! (`ClientQuotaManager`, `QuotaUtils`, `Rate`, `TokenBucket`). Each broker counts for itself.

use std::{
    collections::{BTreeMap, VecDeque},
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use crate::{
    base::Mono,
    metadata::quotas::{ClientQuotas, EntityKind, QuotaEntity},
};

/// What is limited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Limited {
    /// Bytes of Produce requests a second.
    Produce,
    /// Bytes of Fetch responses a second.
    Consume,
    /// Time of a thread, in per cent.
    Requests,
    /// Partitions made and deleted a second.
    Mutations,
}

impl Limited {
    /// The key of the limit.
    #[must_use]
    pub const fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Consume => "consumer_byte_rate",
            Self::Requests => "request_percentage",
            Self::Mutations => "controller_mutation_rate",
        }
    }
}

/// Who shares what is counted: a user, a client id, or the pair.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Sharing {
    what: Limited,
    user: Option<Arc<str>>,
    client: Option<Arc<str>>,
}

/// A limit, and who shares it.
type Found = (Sharing, f64);

/// The limit that holds for a client: the nearest (`ClientQuotaManager.DefaultQuotaCallback`).
fn limit_of(
    quotas: &ClientQuotas,
    what: Limited,
    user: &Arc<str>,
    client: &Arc<str>,
) -> Option<Found> {
    type Name<'a> = Option<Option<&'a Arc<str>>>;
    let levels: [(Name<'_>, Name<'_>); 8] = [
        (Some(Some(user)), Some(Some(client))),
        (Some(Some(user)), Some(None)),
        (Some(Some(user)), None),
        (Some(None), Some(Some(client))),
        (Some(None), Some(None)),
        (Some(None), None),
        (None, Some(Some(client))),
        (None, Some(None)),
    ];
    levels.into_iter().find_map(|(by_user, by_client)| {
        let part = |kind, name: Name<'_>| name.map(|name| (kind, name.map(Arc::clone)));
        let parts = [part(EntityKind::User, by_user), part(EntityKind::ClientId, by_client)];
        let entity: QuotaEntity = parts.into_iter().flatten().collect();
        let limit = quotas.get(&entity)?.get(what.key())?.0;
        let sharing = Sharing {
            what,
            user: by_user.map(|_| Arc::clone(user)),
            client: by_client.map(|_| Arc::clone(client)),
        };
        Some((sharing, limit))
    })
}

/// The samples that a rate is taken of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    /// How many, at least one (`quota.window.num`).
    pub samples: u32,
    /// How long each is (`quota.window.size.seconds`).
    pub length: Duration,
}

impl Default for Window {
    /// Kafka's.
    fn default() -> Self {
        Self { samples: 11, length: Duration::from_secs(1) }
    }
}

/// What was counted lately.
#[derive(Debug, Default)]
struct Meter {
    /// When each sample began, and its sum.
    samples: VecDeque<(Mono, f64)>,
}

impl Meter {
    fn record(&mut self, value: f64, now: Mono, window: Window) {
        match self.samples.back_mut().filter(|(start, _)| now.since(*start) < window.length) {
            Some((_, sum)) => *sum += value,
            None => self.samples.push_back((now, value)),
        }
        let kept = window.length.saturating_mul(window.samples);
        while self.samples.front().is_some_and(|(start, _)| now.since(*start) >= kept) {
            self.samples.pop_front();
        }
    }

    /// How long nothing may be counted until no more than `limit` a second was; zero if it is so.
    fn excess(&self, limit: f64, now: Mono, window: Window) -> Duration {
        let Some((oldest, _)) = self.samples.front() else { return Duration::ZERO };
        // A client that has just come is judged as if it had been silent for all samples but one.
        let elapsed = now.since(*oldest);
        let length = window.length.as_nanos().max(1);
        let whole = u32::try_from(elapsed.as_nanos() / length).unwrap_or(u32::MAX);
        let missing = window.samples.saturating_sub(1).saturating_sub(whole);
        let seconds = (elapsed + window.length.saturating_mul(missing)).as_secs_f64();
        let sum: f64 = self.samples.iter().map(|(_, sum)| sum).sum();
        // (sum / seconds - limit) / limit * seconds
        let over = sum / limit - seconds;
        if over > 0.0 {
            Duration::try_from_secs_f64(over).unwrap_or(Duration::MAX)
        } else {
            Duration::ZERO
        }
    }
}

/// Tokens that come at a rate, and may be owed.
#[derive(Debug)]
struct Bucket {
    tokens: f64,
    filled: Mono,
}

impl Bucket {
    fn fill(&mut self, rate: f64, now: Mono, window: Window) {
        let most = rate * (window.length * window.samples).as_secs_f64();
        self.tokens = (self.tokens + rate * now.since(self.filled).as_secs_f64()).min(most);
        self.filled = now;
    }

    fn debt(&self, rate: f64) -> Duration {
        Duration::try_from_secs_f64((-self.tokens / rate).max(0.0)).unwrap_or(Duration::MAX)
    }
}

/// The meters of some clients, on cache lines of their own.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Shard(Mutex<BTreeMap<Sharing, Meter>>);

/// Every request under a quota locks its meter, and should not wait for those of other quotas.
const SHARDS: usize = 32;

/// With more than this many clients counted, those that were silent are forgotten first.
const CLIENTS_MAX: usize = 10_000;

/// What clients of one broker have used of their limits.
#[derive(Debug, Default)]
pub struct Quotas {
    window: Window,
    /// Its length decides how many partitions a client can change at once.
    mutation_window: Window,
    meters: Box<[Shard; SHARDS]>,
    buckets: Mutex<BTreeMap<Sharing, Bucket>>,
}

/// The limit that holds for a client, if any does.
#[must_use]
pub fn rate_of(
    limits: &ClientQuotas,
    (user, client): (&Arc<str>, &Arc<str>),
    what: Limited,
) -> Option<f64> {
    limit_of(limits, what, user, client).map(|(_, rate)| rate)
}

impl Quotas {
    /// Counts in samples of `window`, and controller mutations in those of `mutation_window`.
    #[must_use]
    pub fn new(window: Window, mutation_window: Window) -> Self {
        Self { window, mutation_window, ..Self::default() }
    }

    fn lock_meters(&self, of: &Sharing) -> MutexGuard<'_, BTreeMap<Sharing, Meter>> {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((&of.user, &of.client));
        self.meters[hash as usize % SHARDS].0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The most that may be counted at once by a client that was silent; `None` without a limit.
    #[must_use]
    pub fn burst(
        &self,
        limits: &ClientQuotas,
        (user, client): (&Arc<str>, &Arc<str>),
        what: Limited,
    ) -> Option<usize> {
        let (_, limit) = limit_of(limits, what, user, client)?;
        let whole = self.window.length * self.window.samples.saturating_sub(1).max(1);
        // Beyond what a number of bytes can be, there is no limit.
        (limit < 1e15).then_some((limit * whole.as_secs_f64()).max(1.0) as usize)
    }

    /// Counts `amount`, and returns how long the client has to pause for it.
    pub fn record(
        &self,
        limits: &ClientQuotas,
        (user, client): (&Arc<str>, &Arc<str>),
        what: Limited,
        amount: f64,
        now: Mono,
    ) -> Duration {
        let Some((sharing, limit)) = limit_of(limits, what, user, client) else {
            return Duration::ZERO;
        };
        let (window, mut meters) = (self.window, self.lock_meters(&sharing));
        if meters.len() >= CLIENTS_MAX / SHARDS && !meters.contains_key(&sharing) {
            let kept = window.length.saturating_mul(window.samples);
            let speaks = |m: &Meter| m.samples.back().is_some_and(|(at, _)| now.since(*at) < kept);
            meters.retain(|_, meter| speaks(meter));
        }
        let meter = meters.entry(sharing).or_default();
        meter.record(amount, now, window);
        meter.excess(limit, now, window)
    }

    /// Whether the client may change so many partitions now: then they are counted. If not, how long
    /// until it may change any.
    ///
    /// # Errors
    /// It has used up its limit.
    pub fn mutate(
        &self,
        limits: &ClientQuotas,
        (user, client): (&Arc<str>, &Arc<str>),
        partitions: f64,
        now: Mono,
    ) -> Result<Duration, Duration> {
        let found = limit_of(limits, Limited::Mutations, user, client);
        let Some((sharing, rate)) = found else { return Ok(Duration::ZERO) };
        let window = self.mutation_window;
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        if buckets.len() >= CLIENTS_MAX {
            buckets.retain(|_, bucket| bucket.tokens < 0.0);
        }
        let new = Bucket { tokens: f64::MAX, filled: now };
        let bucket = buckets.entry(sharing).or_insert(new);
        bucket.fill(rate, now, window);
        if bucket.tokens < 0.0 {
            return Err(bucket.debt(rate));
        }
        bucket.tokens -= partitions;
        Ok(bucket.debt(rate))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{Delta, Image, Record, quotas::Limit};

    /// User and client id, `Some(None)` for the default; what is limited, and to how much.
    type Row<'a> = (Option<Option<&'a str>>, Option<Option<&'a str>>, Limited, f64);

    fn quotas(list: &[Row<'_>]) -> ClientQuotas {
        let mut delta = Delta::new(&Image::default());
        for (user, client, what, limit) in list {
            let part = |kind, name: &Option<Option<&str>>| Some((kind, (*name)?.map(Into::into)));
            let parts = [part(EntityKind::User, user), part(EntityKind::ClientId, client)];
            let entity = parts.into_iter().flatten().collect();
            let (key, limit) = (what.key().to_owned(), Some(Limit(*limit)));
            delta.replay(&Record::ClientQuota { entity, key, limit }, 0).unwrap();
        }
        delta.image().quotas().clone()
    }

    #[test]
    fn the_nearest_limit_holds() {
        let what = Limited::Produce;
        let all = quotas(&[
            (Some(Some("a")), Some(Some("c")), what, 1.0),
            (Some(Some("a")), None, what, 3.0),
            (Some(None), Some(None), what, 5.0),
            (None, Some(Some("c")), what, 7.0),
            (None, Some(None), Limited::Consume, 8.0),
        ]);
        let of = |user: &str, client: &str, what| {
            let found = limit_of(&all, what, &user.into(), &client.into())?;
            Some((found.1, found.0.user.is_some(), found.0.client.is_some()))
        };
        assert_eq!(of("a", "c", what), Some((1.0, true, true)));
        assert_eq!(of("a", "d", what), Some((3.0, true, false)));
        assert_eq!(of("b", "c", what), Some((5.0, true, true)));
        assert_eq!(of("b", "c", Limited::Consume), Some((8.0, false, true)));
        assert_eq!(of("b", "c", Limited::Requests), None);
    }

    /// A client that pauses as instructed keeps to its limit.
    #[test]
    fn a_client_that_obeys_is_held_to_its_limit() {
        let limits = quotas(&[(Some(Some("a")), None, Limited::Produce, 1000.0)]);
        let (user, client): (Arc<str>, Arc<str>) = ("a".into(), "c".into());
        let quotas = Quotas::default();
        let (mut now, mut sent) = (Mono::default(), 0.0);
        let send =
            |amount, now| quotas.record(&limits, (&user, &client), Limited::Produce, amount, now);
        while now < Mono::default().after(Duration::from_secs(60)) {
            let pause = send(700.0, now);
            sent += 700.0;
            now = now.after(pause + Duration::from_millis(5));
        }
        let rate = sent / now.since(Mono::default()).as_secs_f64();
        assert!((950.0..=1250.0).contains(&rate), "{rate}");
    }

    #[test]
    fn partitions_may_be_owed_once() {
        let limits = quotas(&[(Some(Some("a")), None, Limited::Mutations, 1.0)]);
        let (user, client): (Arc<str>, Arc<str>) = ("a".into(), "c".into());
        let quotas = Quotas::default();
        let now = Mono::default();
        let send = |count, now| quotas.mutate(&limits, (&user, &client), count, now);
        assert_eq!(send(15.0, now), Ok(Duration::from_secs(4)));
        assert_eq!(send(1.0, now), Err(Duration::from_secs(4)));
        assert_eq!(send(1.0, now.after(Duration::from_secs(5))), Ok(Duration::ZERO));
    }
}
