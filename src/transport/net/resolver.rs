//! Name look-ups that outlive the requests that need them.
//!
//! A look-up takes 5 s for each name server that is down, which is longer than most timeouts between
//! nodes. So it runs on a thread of its own, once for all callers, and its result is kept: a retry
//! finds it, and later connections use it while DNS is slow or fails.
//!
//! There is no TTL. While DNS responds within [`WAIT_IF_KNOWN`], every connection has a new result.
//! A DNS client library would not see what `nsswitch.conf` configures.

use std::{
    collections::{BTreeMap, VecDeque},
    env, io,
    net::{IpAddr, SocketAddr, ToSocketAddrs as _},
    sync::{Arc, LazyLock, OnceLock},
    thread,
    time::Duration,
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use crate::{base::blocking::Mutex, config::load::java, sched::threads::RESOLVER_THREADS};

/// A look-up that takes longer leaves its callers with the previous result, if there is one.
const WAIT_IF_KNOWN: Duration = Duration::from_millis(100);
/// As [`WAIT_IF_KNOWN`], for decisions about access. Well below the timeout of a quorum request.
const WAIT_FOR_ACCESS: Duration = Duration::from_millis(500);
/// An outcome is reused for so long, so that retries and unknown peers cannot multiply queries.
const REUSE: Duration = Duration::from_millis(500);
const PREFETCH_INTERVAL: Duration = Duration::from_secs(30);
const PREFETCH_RETRY: Duration = Duration::from_secs(5);
const SLOW: Duration = Duration::from_secs(1);
/// Beyond so many names, the one that was looked up longest ago is dropped.
const NAMES_MAX: usize = 4096;
/// `EAI_NONAME` and `EAI_NODATA` in glibc, musl and macOS. The standard library keeps only the text,
/// which is never translated, since the process sets no locale.
const NO_SUCH_NAME: [&str; 5] = [
    "Name or service not known",
    "No address associated with",
    "Name does not resolve",
    "Name has no usable address",
    "nodename nor servname provided",
];

static SYSTEM: LazyLock<Arc<Resolver>> = LazyLock::new(|| Resolver::new(query_system));
/// Overrides the variables of the process.
static IS_IPV4_ONLY: OnceLock<bool> = OnceLock::new();

/// The addresses of `host`: those of the last successful look-up, if this one is slow or fails.
///
/// # Errors
/// No look-up of the name has succeeded yet, and this one failed.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    SYSTEM.resolve(host, port).await
}

/// The addresses that `host` has now, however long that takes.
///
/// # Errors
/// The look-up failed. `NotFound` means that the name has no address; after any other error it may
/// have one.
pub async fn resolve_current(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    SYSTEM.resolve_current(host, port).await
}

/// Whether `address` belongs to `host`, for decisions about access. While DNS is slow or fails, its
/// last result applies, also if that was "no such name".
pub async fn resolves_to(host: &str, address: IpAddr) -> bool {
    SYSTEM.resolves_to(host, address.to_canonical()).await
}

/// As [`resolves_to`], by the last look-up. Otherwise it starts one, which a retry will find.
#[must_use]
pub fn resolved_to(host: &str, address: IpAddr) -> bool {
    let address = address.to_canonical();
    if let Some(literal) = literal(host) {
        return literal.to_canonical() == address;
    }

    let has_address = SYSTEM.inspect(host, |name| name.has(address));
    if !has_address {
        SYSTEM.look_up(host);
    }
    has_address
}

/// Whether `host` had `address` until it went missing together with most of `witnesses`, which are
/// names that must exist. A resolver that falls back to a server without the zone reports that.
#[must_use]
pub fn was_lost_with(host: &str, address: IpAddr, witnesses: &[String]) -> bool {
    SYSTEM.was_lost_with(host, address.to_canonical(), witnesses)
}

/// Waits until one of `servers` has an address, or all their look-ups have failed. For use before a
/// short timeout: a tool that has just started knows no name, and may make only one attempt.
pub async fn await_any(servers: &[(String, u16)]) {
    let mut look_ups = FuturesUnordered::new();
    for (host, port) in servers {
        look_ups.push(resolve(host, *port));
    }
    while let Some(outcome) = look_ups.next().await {
        if outcome.is_ok() {
            return;
        }
    }
}

/// Starts a look-up unless there was a recent one, so that a failover will not wait for DNS.
pub fn prefetch(host: &str) {
    let is_recent = |name: &Name| {
        let interval = if name.failure.is_some() { PREFETCH_RETRY } else { PREFETCH_INTERVAL };
        name.began.elapsed() < interval
    };
    if literal(host).is_none() && !SYSTEM.inspect(host, is_recent) {
        SYSTEM.look_up(host);
    }
}

/// The reason for a timeout, if a connection to `host` is still waiting for DNS.
#[must_use]
pub fn explain_timeout(host: &str) -> Option<String> {
    let waits = SYSTEM.inspect(host, |name| name.ended.is_none() && name.addresses.is_empty());
    waits.then(|| format!("the DNS look-up of {host} has not finished; check the name servers"))
}

/// Whether `java.net.preferIPv4Stack` is set, with which Kafka uses no IPv6.
pub(super) fn is_ipv4_only() -> bool {
    static IS_SET: LazyLock<bool> = LazyLock::new(|| {
        let text = |word: &std::ffi::OsStr| word.to_string_lossy().into_owned();
        let all: Vec<_> = env::vars_os().map(|(name, value)| (text(&name), text(&value))).collect();
        prefers_ipv4(&all)
    });
    IS_IPV4_ONLY.get().copied().unwrap_or_else(|| *IS_SET)
}

/// Takes `java.net.preferIPv4Stack` from `environment`, since a container's variables can come from
/// files such as `KAFKA_OPTS_FILE`. Only the first call counts.
pub fn configure(environment: &[(String, String)]) {
    _ = IS_IPV4_ONLY.set(prefers_ipv4(environment));
}

fn prefers_ipv4(environment: &[(String, String)]) -> bool {
    java::property(environment, "java.net.preferIPv4Stack")
        .is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// `host` without the brackets of an IPv6 address.
#[must_use]
pub fn unbracketed(host: &str) -> &str {
    host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host)
}

pub(super) fn literal(host: &str) -> Option<IpAddr> {
    unbracketed(host).parse().ok()
}

fn query_system(host: &str) -> io::Result<Vec<SocketAddr>> {
    let found = (unbracketed(host), 0).to_socket_addrs().map_err(classify)?;
    keep_usable(found, is_ipv4_only())
}

/// Gives the kind `NotFound` to "no such name", and to no other failure of the system's look-up.
fn classify(error: io::Error) -> io::Error {
    let text = error.to_string();
    match NO_SUCH_NAME.iter().any(|known| text.contains(known)) {
        true => io::Error::new(io::ErrorKind::NotFound, text),
        false => io::Error::other(text),
    }
}

fn keep_usable(
    found: impl Iterator<Item = SocketAddr>,
    ipv4_only: bool,
) -> io::Result<Vec<SocketAddr>> {
    let usable: Vec<_> = found.filter(|at| at.is_ipv4() || !ipv4_only).collect();
    if usable.is_empty() {
        let why = "no IPv4 address, and java.net.preferIPv4Stack is set";
        return Err(io::Error::new(io::ErrorKind::NotFound, why));
    }
    Ok(usable)
}

/// What is known of one name.
#[derive(Debug)]
struct Name {
    /// Of the last look-up that succeeded. The ports mean nothing.
    addresses: Vec<SocketAddr>,
    began: Instant,
    /// `None` while the last look-up is queued or running.
    ended: Option<Instant>,
    /// Of the last look-up that ended.
    failure: Option<io::Error>,
    /// When DNS first said "no such name" after it gave `addresses`.
    deleted_at: Option<Instant>,
    /// When DNS last gave `addresses`.
    found_at: Option<Instant>,
    was_slow: bool,
}

impl Name {
    fn at_port(&self, port: u16) -> Vec<SocketAddr> {
        let mut addresses = self.addresses.clone();
        addresses.iter_mut().for_each(|address| address.set_port(port));
        addresses
    }

    fn has(&self, address: IpAddr) -> bool {
        self.deleted_at.is_none() && self.had(address)
    }

    fn had(&self, address: IpAddr) -> bool {
        self.addresses.iter().any(|at| at.ip().to_canonical() == address)
    }

    fn outcome(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        match &self.failure {
            Some(why) => Err(io::Error::new(why.kind(), format!("DNS look-up of {host}: {why}"))),
            None => Ok(self.at_port(port)),
        }
    }

    /// Returns a warning if the look-up was worse than the one before.
    fn finish(&mut self, outcome: io::Result<Vec<SocketAddr>>, took: Duration) -> Option<String> {
        let had_failed = self.failure.take().is_some();
        let was_slow = std::mem::replace(&mut self.was_slow, took > SLOW);
        self.ended = Some(Instant::now());

        match outcome {
            Ok(addresses) => {
                self.addresses = addresses;
                self.deleted_at = None;
                self.found_at = self.ended;
                (self.was_slow && !was_slow).then(|| format!("took {} ms", took.as_millis()))
            }
            Err(error) => {
                if error.kind() == io::ErrorKind::NotFound {
                    self.deleted_at.get_or_insert(self.began);
                }
                let error = self.failure.insert(error);
                let last = self.addresses.first().filter(|_| !had_failed)?.ip();
                Some(format!("failed, so this node still connects to {last}: {error}"))
            }
        }
    }
}

#[derive(Default)]
struct State {
    names: BTreeMap<String, watch::Sender<Name>>,
    /// Has each name at most once. While it is not empty, there is a thread.
    queue: VecDeque<(String, watch::Sender<Name>)>,
    threads: usize,
}

type Source = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

struct Resolver {
    source: Box<Source>,
    state: Mutex<State>,
}

impl Resolver {
    fn new(
        source: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self { source: Box::new(source), state: Mutex::new(State::default()) })
    }

    async fn resolve(self: &Arc<Self>, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        if !self.inspect(host, |name| !name.addresses.is_empty()) {
            return self.resolve_current(host, port).await;
        }

        let mut name = self.look_up(host);
        let deadline = name.borrow().began + WAIT_IF_KNOWN;
        _ = timeout_at(deadline, name.wait_for(|name| name.ended.is_some())).await;
        Ok(name.borrow().at_port(port))
    }

    async fn resolve_current(
        self: &Arc<Self>,
        host: &str,
        port: u16,
    ) -> io::Result<Vec<SocketAddr>> {
        if let Some(address) = literal(host) {
            return Ok(vec![SocketAddr::new(address, port)]);
        }

        let mut name = self.look_up(host);
        let name = name.wait_for(|name| name.ended.is_some()).await.map_err(io::Error::other)?;
        name.outcome(host, port)
    }

    async fn resolves_to(self: &Arc<Self>, host: &str, address: IpAddr) -> bool {
        if let Some(literal) = literal(host) {
            return literal.to_canonical() == address;
        }

        let mut name = self.look_up(host);
        let deadline = name.borrow().began + WAIT_FOR_ACCESS;
        _ = timeout_at(deadline, name.wait_for(|name| name.ended.is_some())).await;

        // The name may have moved to this address, so a denial waits for the look-up.
        let decided = name.wait_for(|name| name.has(address) || name.ended.is_some()).await;
        decided.is_ok_and(|name| name.has(address))
    }

    fn was_lost_with(&self, host: &str, address: IpAddr, witnesses: &[String]) -> bool {
        let state = self.state.lock();
        let find = |host: &str| state.names.get(host).map(watch::Sender::borrow);
        let lost = find(host).filter(|name| name.had(address)).and_then(|name| name.deleted_at);
        let Some(lost_at) = lost else { return false };

        // A witness that was found later shows that DNS had the zone, and so `host` is deleted.
        let is_along = |witness: &&String| {
            let name = find(witness).filter(|name| name.deleted_at.is_some());
            name.is_some_and(|name| name.found_at < Some(lost_at))
        };
        2 * witnesses.iter().filter(is_along).count() > witnesses.len()
    }

    fn inspect(&self, host: &str, test: impl FnOnce(&Name) -> bool) -> bool {
        self.state.lock().names.get(host).is_some_and(|name| test(&name.borrow()))
    }

    /// Starts a look-up, unless one is running or has just ended.
    fn look_up(self: &Arc<Self>, host: &str) -> watch::Receiver<Name> {
        let began = Instant::now();
        let mut state = self.state.lock();
        let name = match state.names.get(host) {
            Some(name) if name.borrow().ended.is_none_or(|at| began < at + REUSE) => {
                return name.subscribe();
            }
            Some(name) => {
                name.send_modify(|name| (name.began, name.ended) = (began, None));
                name.clone()
            }
            None => state.add(host, began),
        };

        if state.threads < RESOLVER_THREADS {
            let resolver = Arc::clone(self);
            match thread::Builder::new().name("resolver".to_owned()).spawn(move || resolver.work())
            {
                Ok(_) => state.threads += 1,
                Err(_) if state.threads > 0 => {}
                Err(error) => {
                    let error = io::Error::other(format!("failed to start a thread: {error}"));
                    name.send_modify(|name| _ = name.finish(Err(error), Duration::ZERO));
                    return name.subscribe();
                }
            }
        }
        state.queue.push_back((host.to_owned(), name.clone()));
        name.subscribe()
    }

    fn work(&self) {
        while let Some((host, name)) = self.take_next() {
            let began = Instant::now();
            let outcome = (self.source)(&host);

            let mut warning = None;
            name.send_modify(|name| warning = name.finish(outcome, began.elapsed()));
            if let Some(warning) = warning {
                tracing::warn!("The DNS look-up of {host} {warning}. Check the name servers");
            }
        }
    }

    /// `None` ends the calling thread.
    fn take_next(&self) -> Option<(String, watch::Sender<Name>)> {
        let mut state = self.state.lock();
        let next = state.queue.pop_front();
        state.threads -= usize::from(next.is_none());
        next
    }
}

impl State {
    fn add(&mut self, host: &str, began: Instant) -> watch::Sender<Name> {
        if self.names.len() >= NAMES_MAX {
            let ended = self.names.iter().filter_map(|(host, n)| Some((n.borrow().ended?, host)));
            if let Some(oldest) = ended.min().map(|(_, host)| host.clone()) {
                self.names.remove(&oldest);
            }
        }

        let name = Name {
            addresses: Vec::new(),
            began,
            ended: None,
            failure: None,
            deleted_at: None,
            found_at: None,
            was_slow: false,
        };
        self.names.entry(host.to_owned()).or_insert_with(|| watch::Sender::new(name)).clone()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::mpsc;

    use futures::FutureExt as _;
    use tokio::time::sleep;

    use super::*;

    /// Each look-up lasts until the test sends its outcome.
    fn scripted() -> (Arc<Resolver>, mpsc::Sender<io::Result<Vec<SocketAddr>>>) {
        let (respond, outcomes) = mpsc::channel();
        let outcomes = Mutex::new(outcomes);
        let next = move |_: &str| outcomes.lock().recv().map_err(io::Error::other)?;
        (Resolver::new(next), respond)
    }

    /// Runs `work` while `host` takes 15 s of paused time to resolve to the loopback address.
    /// The resolver is the process's, so each test needs its own name.
    pub(in crate::net) async fn during_slow_look_up<F: Future>(host: &str, work: F) -> F::Output {
        let name = SYSTEM.state.lock().add(host, Instant::now());
        let response = async {
            tokio::time::pause();
            sleep(Duration::from_secs(15)).await;
            // Paused time would skip to the next timeout while a socket is awaited.
            tokio::time::resume();
            name.send_modify(|name| {
                name.addresses = vec![SocketAddr::from(([127, 0, 0, 1], 0))];
                // In the future, so that no real name server is queried.
                name.ended = Some(Instant::now() + Duration::from_secs(3600));
            });
        };
        tokio::join!(response, work).1
    }

    fn at(host: u8) -> Vec<SocketAddr> {
        vec![([192, 0, 2, host], 9).into()]
    }

    #[tokio::test]
    async fn retries_share_one_look_up_and_get_its_late_answer() {
        let (resolver, respond) = scripted();
        for _ in 0..100 {
            assert!(resolver.resolve("a", 9).now_or_never().is_none());
        }
        assert_eq!(resolver.state.lock().threads, 1);

        respond.send(Ok(at(1))).unwrap();
        assert_eq!(resolver.resolve("a", 9).await.unwrap(), at(1));
    }

    #[tokio::test]
    async fn the_last_answer_serves_connections_but_is_not_current() {
        let (resolver, respond) = scripted();
        respond.send(Ok(at(1))).unwrap();
        resolver.resolve("a", 9).await.unwrap();

        sleep(REUSE).await;
        assert_eq!(resolver.resolve("a", 9).await.unwrap(), at(1), "DNS is slow");
        let fail = async { respond.send(Err(io::Error::other("down"))).unwrap() };
        let (current, ()) = tokio::join!(resolver.resolve_current("a", 9), fail);
        assert_eq!(current.unwrap_err().to_string(), "DNS look-up of a: down");
        assert_eq!(resolver.resolve("a", 9).await.unwrap(), at(1), "DNS fails");

        sleep(REUSE).await;
        let change = async { respond.send(Ok(at(2))).unwrap() };
        let (current, ()) = tokio::join!(resolver.resolve_current("a", 9), change);
        assert_eq!(current.unwrap(), at(2));
        assert_eq!(resolver.resolve("a", 9).await.unwrap(), at(2));
    }

    #[tokio::test]
    async fn access_follows_the_last_answer_while_dns_is_slow_or_fails() {
        let (resolver, respond) = scripted();
        let admits = |host| resolver.resolves_to("a", at(host)[0].ip());
        // Ends the running look-up, or a new one.
        let reply_to = async |outcome| {
            sleep(REUSE).await;
            let mut name = resolver.look_up("a");
            respond.send(outcome).unwrap();
            name.wait_for(|name| name.ended.is_some()).await.unwrap();
        };
        let down = || Err(io::Error::other("down"));

        reply_to(Ok(at(1))).await;
        sleep(REUSE).await;
        assert!(admits(1).await, "DNS is slow");
        assert_eq!(admits(2).now_or_never(), None, "the name may have moved");
        reply_to(down()).await;
        assert!(admits(1).await, "DNS fails");

        reply_to(Ok(at(2))).await;
        assert_eq!(tokio::join!(admits(1), admits(2), reply_to(Ok(at(2)))), (false, true, ()));

        reply_to(Err(io::ErrorKind::NotFound.into())).await;
        reply_to(down()).await;
        assert!(!tokio::join!(admits(2), reply_to(down())).0, "an outage revives no deleted name");
        reply_to(Ok(at(2))).await;
        assert!(admits(2).await, "the name is back");
    }

    #[tokio::test]
    async fn a_missing_name_keeps_its_address_only_if_most_witnesses_went_with_it() {
        let (resolver, _respond) = scripted();
        let start = Instant::now();
        let delete = |host: &str, found, deleted| {
            let name = Name {
                addresses: at(1),
                began: start,
                ended: Some(start),
                failure: None,
                deleted_at: Some(start + Duration::from_secs(deleted)),
                found_at: Some(start + Duration::from_secs(found)),
                was_slow: false,
            };
            resolver.state.lock().names.insert(host.to_owned(), watch::Sender::new(name));
        };
        let voters = ["v1", "v2", "v3"].map(str::to_owned);
        let is_kept = |host, address| resolver.was_lost_with(host, at(address)[0].ip(), &voters);

        delete("removed", 0, 30);
        delete("broker", 10, 40);
        delete("v1", 31, 50);
        assert!(!is_kept("broker", 1), "one voter is no majority");

        delete("v2", 35, 60);
        assert!(is_kept("broker", 1));
        assert!(!is_kept("broker", 2), "it never had that address");
        assert!(!is_kept("removed", 1), "an outage revives no deleted name");
    }

    #[test]
    fn only_a_missing_name_is_not_found() {
        let kind = |text| {
            let text = format!("failed to lookup address information: {text}");
            classify(io::Error::other(text)).kind()
        };
        assert_eq!(kind("Name or service not known"), io::ErrorKind::NotFound);
        assert_eq!(kind("Name does not resolve"), io::ErrorKind::NotFound);
        assert_eq!(kind("Temporary failure in name resolution"), io::ErrorKind::Other);
        assert_eq!(kind("Try again"), io::ErrorKind::Other);
        assert_eq!(classify(io::ErrorKind::NotFound.into()).kind(), io::ErrorKind::Other);
    }

    #[tokio::test]
    async fn threads_are_bounded_and_an_address_needs_none() {
        let (resolver, _respond) = scripted();
        (0..100).for_each(|n| drop(resolver.look_up(&format!("host-{n}"))));
        assert_eq!(resolver.state.lock().threads, RESOLVER_THREADS);
        assert_eq!(resolver.resolve("[::1]", 9).await.unwrap()[0].to_string(), "[::1]:9");
    }

    #[test]
    fn prefer_ipv4_stack_in_a_file_leaves_only_ipv4_addresses() {
        use crate::{config::load::container::expand_files, os::OsFs};

        let file = tempfile::NamedTempFile::new().unwrap();
        let both = [at(1)[0], "[::1]:9".parse().unwrap()];
        for (value, count) in [("true", 1), ("TRUE", 1), ("false", 2)] {
            std::fs::write(file.path(), format!("-Djava.net.preferIPv4Stack={value}\n")).unwrap();
            let variables = vec![("KAFKA_OPTS_FILE".to_owned(), file.path().display().to_string())];
            let ipv4_only = prefers_ipv4(&expand_files(variables, &OsFs).unwrap());
            assert_eq!(keep_usable(both.into_iter(), ipv4_only).unwrap(), both[..count]);
        }
        assert!(!prefers_ipv4(&[]));
        assert!(keep_usable(both.into_iter().skip(1), true).is_err());
    }

    #[tokio::test]
    async fn a_slow_name_is_awaited_only_if_no_other_server_has_an_address() {
        let servers = [("slow.invalid".to_owned(), 9), ("127.0.0.1".to_owned(), 9)];
        let work = Box::pin(async {
            await_any(&servers).await;
            assert!(explain_timeout("slow.invalid").is_some());
            await_any(&servers[..1]).await;
            assert_eq!(explain_timeout("slow.invalid"), None);
        });
        during_slow_look_up("slow.invalid", work).await;
    }
}
