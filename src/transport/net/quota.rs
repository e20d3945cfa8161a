//! How many connections there may be: in all, by listener, from one address; and how many new ones a
//! second, also from one address (`SocketServer.ConnectionQuotas`). Where there are too many, those go
//! that were idle longest.

use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{sync::Notify, task::AbortHandle, time::Instant};

pub use super::limits::ConnectionLimits;
use super::limits::ListenerLimits;

/// So much of the past counts for the rate: 10 of Kafka's samples of a second each.
const RATE_WINDOW: Duration = Duration::from_secs(10);
/// A new connection waits no longer than this for its rate (`quota.window.size.seconds`).
const RATE_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Out of descriptors, a connection is closed that was idle for so long.
const IDLE_ENOUGH: Duration = Duration::from_secs(10);
/// Descriptors that were not short for so long are enough.
const SHORTAGE_OVER: Duration = Duration::from_secs(60);
/// Connections are gone through for idle ones no more often than this.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// The least that is closed at a time to make room.
const CLOSED_MIN: usize = 8;

/// New connections at a rate.
#[derive(Debug, Default)]
struct Pace {
    /// When the next would come if all came evenly.
    next: Option<Instant>,
}

impl Pace {
    /// When the next connection may come.
    fn free_at(&self, per_second: usize, now: Instant) -> Instant {
        let due = self.due(per_second, now);
        if due <= now { now } else { due.min(now + RATE_PAUSE_MAX) }
    }

    fn due(&self, per_second: usize, now: Instant) -> Instant {
        let oldest = now.checked_sub(RATE_WINDOW).unwrap_or(now);
        let step = Duration::from_secs(1) / u32::try_from(per_second.max(1)).unwrap_or(u32::MAX);
        self.next.unwrap_or(oldest).max(oldest) + step
    }

    fn came(&mut self, per_second: usize, now: Instant) {
        self.next = Some(self.due(per_second, now).min(now + RATE_PAUSE_MAX));
    }
}

/// Since when a connection waits for its peer and owes nothing, as its task reports.
#[derive(Debug)]
pub(super) struct IdleSince {
    born: Instant,
    /// Milliseconds since `born`, and one; 0 while it is busy.
    ms: AtomicU64,
}

impl IdleSince {
    fn new(now: Instant) -> Self {
        Self { born: now, ms: AtomicU64::new(1) }
    }

    /// `None`: it is busy.
    pub(super) fn set(&self, at: Option<Instant>) {
        let ms = |at: Instant| at.saturating_duration_since(self.born).as_millis();
        let ms = at.map_or(0, |at| u64::try_from(ms(at)).unwrap_or(u64::MAX - 1) + 1);
        self.ms.store(ms, Ordering::Relaxed);
    }

    fn get(&self) -> Option<Instant> {
        let ms = self.ms.load(Ordering::Relaxed).checked_sub(1)?;
        Some(self.born + Duration::from_millis(ms))
    }
}

#[derive(Debug)]
struct Live {
    listener: Arc<str>,
    ip: IpAddr,
    idle: Arc<IdleSince>,
    /// Ends it; `None` until its task runs.
    task: Option<AbortHandle>,
}

#[derive(Debug, Default)]
struct OfListener {
    open: usize,
    pace: Pace,
}

#[derive(Debug, Default)]
struct State {
    limits: ConnectionLimits,
    pace: Pace,
    live: BTreeMap<u64, Live>,
    by_ip: HashMap<IpAddr, usize>,
    rates: AddressRates,
    /// Of addresses that have a rate, and connected a while ago at most.
    pace_by_ip: HashMap<IpAddr, Pace>,
    by_listener: BTreeMap<Arc<str>, OfListener>,
    last_id: u64,
    /// When idle connections were last looked for to make room.
    looked_at: Option<Instant>,
    /// `None` while there are enough descriptors.
    shortage: Option<Shortage>,
}

/// Descriptors are short.
#[derive(Debug)]
struct Shortage {
    /// When that was last so.
    seen_at: Instant,
    /// Connections that were turned away for it.
    turned_away: u64,
}

/// Counts connections; shared by all listeners.
#[derive(Debug, Default)]
pub struct ConnectionQuota {
    state: Mutex<State>,
    freed: Notify,
}

/// A place for one connection, counted while it lives.
#[derive(Debug)]
pub(super) struct Slot {
    quota: Arc<ConnectionQuota>,
    id: u64,
    /// To be updated by the connection's task.
    pub(super) idle: Arc<IdleSince>,
}

/// Why there is no place.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NoPlace {
    /// There are too many; there will be one ([`ConnectionQuota::room`]).
    Yet,
    /// The address has as many as it may have.
    OfAddress(usize),
    /// The address connects more often than it may; it may again at this time.
    TooSoon(Instant),
}

/// How many connections a second single addresses may begin (`connection_creation_rate`).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AddressRates {
    /// For all others; `None`: any number.
    pub default: Option<usize>,
    /// For some.
    pub by_ip: BTreeMap<IpAddr, usize>,
}

impl AddressRates {
    fn of(&self, ip: IpAddr) -> Option<usize> {
        self.by_ip.get(&ip).copied().or(self.default)
    }
}

impl ConnectionQuota {
    /// Counts by `limits`.
    #[must_use]
    pub fn new(limits: ConnectionLimits) -> Self {
        let quota = Self::default();
        quota.set_limits(limits);
        quota
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The limits that hold.
    #[must_use]
    pub fn limits(&self) -> ConnectionLimits {
        self.state().limits.clone()
    }

    /// Changes the limits. Connections that are too many in all are closed as soon as they are idle.
    pub fn set_limits(&self, limits: ConnectionLimits) {
        self.state().limits = limits;
        self.settle();
        self.freed.notify_waiters();
    }

    /// As [`Self::set_limits`], unless others than `old` hold by now.
    pub(super) fn replace_limits(&self, old: &ConnectionLimits, new: ConnectionLimits) {
        let same = self.state().limits == *old;
        if same {
            self.set_limits(new);
        }
    }

    /// Changes how often addresses may connect.
    pub fn set_rates(&self, rates: AddressRates) {
        self.state().rates = rates;
    }

    /// Whether `listener` is the one between brokers, beside others.
    pub(super) fn is_protected(&self, listener: &str) -> bool {
        self.state().limits.is_protected(listener)
    }

    /// Takes note that descriptors are short, and whether a connection was turned away for it. True if
    /// there were enough until here.
    pub(super) fn short_of_descriptors(&self, turned_away: bool) -> bool {
        let (mut state, seen_at) = (self.state(), Instant::now());
        let began = state.shortage.is_none();
        let shortage = state.shortage.get_or_insert(Shortage { seen_at, turned_away: 0 });
        shortage.seen_at = seen_at;
        shortage.turned_away += u64::from(turned_away);
        began
    }

    /// Whether a shortage of descriptors has ended a while ago: then, and once, how many connections
    /// were turned away for it.
    pub(super) fn shortage_ended(&self) -> Option<u64> {
        let now = Instant::now();
        let ended = self.state().shortage.take_if(|s| now >= s.seen_at + SHORTAGE_OVER);
        ended.map(|s| s.turned_away)
    }

    /// Connections open now.
    #[must_use]
    pub fn open(&self) -> usize {
        self.state().live.len()
    }

    /// Connections open now, by listener.
    #[must_use]
    pub fn open_by_listener(&self) -> Vec<(Arc<str>, usize)> {
        self.state().by_listener.iter().map(|(name, of)| (Arc::clone(name), of.open)).collect()
    }

    /// Closes idle connections above `max.connections`, but those between brokers, and forgets addresses
    /// that did not connect for long.
    pub(super) fn settle(&self) {
        let (mut state, now) = (self.state(), Instant::now());
        state.pace_by_ip.retain(|_, pace| pace.next.is_some_and(|next| next + RATE_WINDOW > now));
        let excess = state.live.len().saturating_sub(state.limits.total);
        if excess > 0 {
            let protected = state.limits.protected.as_deref();
            state.close(excess, |live, _| (Some(&*live.listener) != protected).then_some(0));
        }
    }

    /// Closes connections that were idle for long, so that one from `ip` may take the place: first
    /// those of addresses that have most. An address that has over twice as many as `ip` gives way at
    /// once. False if there was none.
    pub(super) fn make_room(&self, ip: IpAddr) -> bool {
        let now = Instant::now();
        let mut state = self.state();
        if state.looked_at.is_some_and(|at| now < at + LOOK_AGAIN) {
            return false;
        }
        state.looked_at = Some(now);
        let count = |ip: &IpAddr| state.by_ip.get(ip).copied().unwrap_or(0);
        let own = count(&ip.to_canonical());
        let n = CLOSED_MIN.max(state.live.len() / 16);
        state.close(n, |live, since| {
            let theirs = count(&live.ip);
            (theirs > own * 2 || now >= since + IDLE_ENOUGH).then_some(theirs)
        }) > 0
    }

    /// A place for a connection from `ip` that came in by `listener`.
    pub(super) fn enter(
        self: &Arc<Self>,
        listener: &Arc<str>,
        ip: IpAddr,
    ) -> Result<Slot, NoPlace> {
        // An IPv4 peer of an IPv6 socket is the IPv4 address that the overrides name.
        let (ip, now) = (ip.to_canonical(), Instant::now());
        let mut guard = self.state();
        let state = &mut *guard;
        if state.free_at(listener, now).is_none_or(|at| at > now) {
            return Err(NoPlace::Yet);
        }
        let limits = &state.limits;
        let max = limits.overrides.get(&ip).copied().unwrap_or(limits.per_ip);
        if state.by_ip.get(&ip).copied().unwrap_or(0) >= max {
            return Err(NoPlace::OfAddress(max));
        }
        if let Some(rate) = state.rates.of(ip) {
            let pace = state.pace_by_ip.entry(ip).or_default();
            let at = if rate == 0 { now + RATE_PAUSE_MAX } else { pace.free_at(rate, now) };
            if at > now {
                return Err(NoPlace::TooSoon(at));
            }
            pace.came(rate, now);
        }
        *state.by_ip.entry(ip).or_default() += 1;
        let of = state.by_listener.entry(Arc::clone(listener)).or_default();
        of.open += 1;
        of.pace.came(limits.listener(listener).per_second, now);
        if !limits.is_protected(listener) {
            state.pace.came(limits.per_second, now);
        }
        state.last_id += 1;
        let (id, idle) = (state.last_id, Arc::new(IdleSince::new(now)));
        let live = Live { listener: Arc::clone(listener), ip, idle: Arc::clone(&idle), task: None };
        state.live.insert(id, live);
        drop(guard);
        self.settle();
        Ok(Slot { quota: Arc::clone(self), id, idle })
    }

    /// Says how connection `id` is ended. It may have ended by itself.
    pub(super) fn runs(&self, id: u64, task: AbortHandle) {
        if let Some(live) = self.state().live.get_mut(&id) {
            live.task = Some(task);
        }
    }

    /// Waits until one more may come in by `listener`.
    pub(super) async fn room(&self, listener: &str) {
        loop {
            let mut freed = std::pin::pin!(self.freed.notified());
            freed.as_mut().enable();
            let now = Instant::now();
            let free_at = self.state().free_at(listener, now);
            match free_at {
                Some(at) if at <= now => return,
                Some(at) => _ = tokio::time::timeout_at(at, freed).await,
                None => freed.await,
            }
        }
    }
}

impl State {
    /// When one more may come in by `listener`; `None`: once another has gone.
    fn free_at(&self, listener: &str, now: Instant) -> Option<Instant> {
        let ListenerLimits { total, per_second } = self.limits.listener(listener);
        let of = self.by_listener.get(listener);
        if of.map_or(0, |of| of.open) >= total {
            return None;
        }
        let at = of.map_or(now, |of| of.pace.free_at(per_second, now));
        if self.limits.is_protected(listener) {
            return Some(at);
        }
        let free = self.live.len() < self.limits.total;
        free.then(|| at.max(self.pace.free_at(self.limits.per_second, now)))
    }

    /// Closes up to `n` idle connections of those that `weight` gives one for, the heaviest first and
    /// then those idle longest. Says how many.
    fn close(&self, n: usize, weight: impl Fn(&Live, Instant) -> Option<usize>) -> usize {
        let mut found: Vec<_> = self
            .live
            .values()
            .filter_map(|live| {
                let (task, since) = (live.task.as_ref()?, live.idle.get()?);
                // One that was signalled to end may be here still.
                let weight = weight(live, since).filter(|_| !task.is_finished())?;
                Some((std::cmp::Reverse(weight), since, task))
            })
            .collect();
        found.sort_by_key(|(weight, since, _)| (*weight, *since));
        found.truncate(n);
        found.iter().for_each(|(.., task)| task.abort());
        found.len()
    }
}

impl Slot {
    /// Which connection it is.
    pub(super) fn id(&self) -> u64 {
        self.id
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.quota.state();
        if let Some(live) = state.live.remove(&self.id) {
            if let Some(of) = state.by_listener.get_mut(&live.listener) {
                of.open = of.open.saturating_sub(1);
            }
            if let Some(count) = state.by_ip.get_mut(&live.ip) {
                *count = count.saturating_sub(1);
                if *count == 0 {
                    state.by_ip.remove(&live.ip);
                }
            }
        }
        drop(state);
        self.quota.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota(limits: ConnectionLimits) -> Arc<ConnectionQuota> {
        Arc::new(ConnectionQuota::new(limits))
    }

    fn ip(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[tokio::test]
    async fn addresses_have_their_own_limits() {
        let limits = ConnectionLimits {
            total: 4,
            per_ip: 1,
            overrides: [(ip(2), 2)].into_iter().collect(),
            ..ConnectionLimits::default()
        };
        let quota = quota(limits);
        let open = |ip: IpAddr| quota.enter(&"A".into(), ip);
        let first = open(ip(1)).unwrap();
        let mapped: IpAddr = "::ffff:10.0.0.1".parse().unwrap();
        assert_eq!(open(mapped).unwrap_err(), NoPlace::OfAddress(1));
        let (_x, _y) = (open(ip(2)).unwrap(), open(ip(2)).unwrap());
        assert_eq!(open(ip(2)).unwrap_err(), NoPlace::OfAddress(2));
        assert_eq!(quota.open(), 3);
        drop(first);
        let _again = open(ip(1)).unwrap();
        let _last = open(ip(3)).unwrap();
        assert_eq!(open(ip(4)).unwrap_err(), NoPlace::Yet);
    }

    #[tokio::test(start_paused = true)]
    async fn addresses_connect_at_their_own_rates() {
        let quota = quota(ConnectionLimits::default());
        let by_ip = [(ip(2), 100), (ip(3), 0)].into_iter().collect();
        quota.set_rates(AddressRates { default: Some(5), by_ip });
        let in_a_while = async |ip: IpAddr| {
            let (end, mut came) = (Instant::now() + Duration::from_secs(20), 0);
            while Instant::now() < end {
                match quota.enter(&"A".into(), ip) {
                    Ok(_) => came += 1,
                    Err(NoPlace::TooSoon(at)) => tokio::time::sleep_until(at).await,
                    Err(e) => panic!("{e:?}"),
                }
            }
            came
        };
        // What an address did not use in ten seconds it may at once.
        for (ip, rate) in [(ip(1), 5), (ip(2), 100)] {
            let came = in_a_while(ip).await;
            assert!((rate * 30 - 1..=rate * 30).contains(&came), "{rate}: {came}");
        }
        assert_eq!(in_a_while(ip(3)).await, 0);
        tokio::time::advance(RATE_WINDOW * 2).await;
        quota.settle();
        assert!(quota.state().pace_by_ip.is_empty(), "nothing is kept of who is gone");
    }

    #[tokio::test(start_paused = true)]
    async fn listeners_have_their_own_limits_and_brokers_their_way_in() {
        let two = ListenerLimits { total: 2, ..ListenerLimits::default() };
        let quota = quota(ConnectionLimits {
            total: 3,
            listeners: [("A".to_owned(), two)].into_iter().collect(),
            protected: Some("B".to_owned()),
            ..ConnectionLimits::default()
        });
        let open = |name: &str| quota.enter(&name.into(), ip(1));
        let _two = (open("A").unwrap(), open("A").unwrap());
        assert_eq!(open("A").unwrap_err(), NoPlace::Yet);
        let c = open("C").unwrap();
        assert_eq!(open("C").unwrap_err(), NoPlace::Yet);
        // A broker comes in all the same, and another goes for it.
        let task = tokio::spawn(async move {
            let _held = c;
            std::future::pending::<()>().await;
        });
        quota.runs(3, task.abort_handle());
        let _b = open("B").unwrap();
        assert!(task.await.unwrap_err().is_cancelled());
        assert_eq!(quota.open(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn new_connections_come_at_a_rate() {
        let limits = ConnectionLimits { per_second: 5, ..ConnectionLimits::default() };
        let (quota, name) = (quota(limits), "A".into());
        let began = Instant::now();
        for _ in 0..100 {
            quota.room("A").await;
            _ = quota.enter(&name, ip(1)).unwrap();
        }
        // What was not used of the last ten seconds comes at once.
        assert_eq!(began.elapsed().as_secs(), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn who_has_most_gives_way() {
        let quota = quota(ConnectionLimits::default());
        let open = |from: IpAddr| {
            let slot = quota.enter(&"A".into(), from).unwrap();
            let (id, idle) = (slot.id(), Arc::clone(&slot.idle));
            let task = tokio::spawn(async move {
                let _held = slot;
                std::future::pending::<()>().await;
            });
            quota.runs(id, task.abort_handle());
            (task, idle)
        };
        let (good, _) = open(ip(1));
        let mut leaked: Vec<_> = (0..20).map(|_| open(ip(2))).collect();
        leaked[0].1.set(None);
        assert!(!quota.make_room(ip(2)), "all are young, and it has most itself");
        tokio::time::advance(LOOK_AGAIN).await;
        assert!(quota.make_room(ip(1)));
        for (task, _) in leaked.drain(1..=CLOSED_MIN) {
            assert!(task.await.unwrap_err().is_cancelled());
        }
        assert!(!good.is_finished() && !leaked[0].0.is_finished(), "that one is busy");
        tokio::time::advance(IDLE_ENOUGH).await;
        assert!(quota.make_room(ip(2)));
        tokio::task::yield_now().await;
        assert!(!good.is_finished());
    }

    #[tokio::test(start_paused = true)]
    async fn a_shortage_is_told_when_it_begins_and_when_it_is_over() {
        let quota = quota(ConnectionLimits::default());
        assert!(quota.short_of_descriptors(true));
        for _ in 0..100 {
            tokio::time::advance(Duration::from_secs(50)).await;
            assert!(!quota.short_of_descriptors(true) && quota.shortage_ended().is_none());
        }
        tokio::time::advance(SHORTAGE_OVER).await;
        assert_eq!((quota.shortage_ended(), quota.shortage_ended()), (Some(101), None));
        assert!(quota.short_of_descriptors(false));
    }
}
