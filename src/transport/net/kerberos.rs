//! Kerberos service tickets of this process: fetched from the KDC once for each host, shared by all connections
//! to it, and replaced in the background when a connection finds one near its end.
//!
//! The next connection starts the renewal after 80 % of a ticket's lifetime, or after a rejection.
//! The KDCs are tried in order, over TCP and then UDP, beginning with the last one that responded.

use std::{
    collections::BTreeMap,
    fmt, io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpStream, UdpSocket},
    sync::watch,
    task::spawn_blocking,
    time::timeout,
};

use super::login::{nonce, now_ms};
use crate::{
    base::ports::Fs,
    config::{jaas::java_property, kerberos::KerberosLogin, sasl::Login},
    security::{
        kerberos::{Credential, Initiator, Keytab, Krb5Conf, Proof, Stamp, TicketExchange},
        login::Client,
    },
};

/// For one request to one KDC.
const KDC_TIMEOUT: Duration = Duration::from_secs(3);
/// For one ticket, with all files and KDCs.
const FETCH_TIMEOUT: Duration = Duration::from_secs(25);
/// The KDC is not queried for one host more often, however fast connections are retried.
const FETCH_PAUSE_MS: i64 = 1000;
const REPLY_BYTES_MAX: usize = 64 * 1024;
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// Host names come from the metadata of peers.
const HOSTS_MAX: usize = 4096;

/// The variables that locate Kerberos files.
#[derive(Debug, Clone, Default)]
struct Environment {
    java_options: String,
    config: Option<String>,
    cache: Option<String>,
}

/// What is known for one host. Times are milliseconds since the Unix epoch.
#[derive(Default)]
struct Entry {
    ticket: Option<Arc<Credential>>,
    /// Why the last fetch failed.
    failure: Option<String>,
    fetched_ms: i64,
    renew_ms: i64,
    /// Closed when the running fetch ends.
    fetch: Option<watch::Receiver<()>>,
}

impl Entry {
    fn outcome(&self, now: i64) -> Result<Arc<Credential>, String> {
        let valid = self.ticket.as_ref().filter(|ticket| now < ticket.expires_ms());
        let expired = || "the Kerberos ticket has expired: check this host's clock".to_owned();
        valid.cloned().ok_or_else(|| self.failure.clone().unwrap_or_else(expired))
    }

    fn record(&mut self, fetched: Result<Credential, String>, now: i64) {
        (self.fetched_ms, self.renew_ms) = (now, now.saturating_add(FETCH_PAUSE_MS));
        self.failure = fetched.as_ref().err().cloned();
        if let Ok(ticket) = fetched {
            // As Kafka's `sasl.kerberos.ticket.renew.window.factor`.
            let renew_ms = now.saturating_add(ticket.expires_ms().saturating_sub(now) / 5 * 4);
            (self.ticket, self.renew_ms) = (Some(Arc::new(ticket)), self.renew_ms.max(renew_ms));
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Route {
    host: String,
    port: u16,
    is_udp: bool,
}

/// The service tickets of one Kerberos client.
pub struct Tickets {
    login: Arc<KerberosLogin>,
    fs: Arc<dyn Fs>,
    environment: Environment,
    hosts: Mutex<BTreeMap<String, Entry>>,
    /// Tried first, so that a KDC that is down delays one request and not each.
    last_route: Mutex<Option<Route>>,
}

impl fmt::Debug for Tickets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[tickets of {:?}]", self.login)
    }
}

impl PartialEq for Tickets {
    fn eq(&self, other: &Self) -> bool {
        self.login == other.login
    }
}

impl Eq for Tickets {}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

impl Tickets {
    /// Those that `login` needs, if it is by GSSAPI. No file is read until a ticket is needed.
    #[must_use]
    pub fn of(login: &Login, fs: &Arc<dyn Fs>) -> Option<Arc<Self>> {
        let login = Arc::clone(login.kerberos.as_ref()?);
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let environment = Environment {
            java_options: variable("KAFKA_OPTS").unwrap_or_default(),
            config: variable("KRB5_CONFIG"),
            cache: variable("KRB5CCNAME"),
        };
        Some(Self::new(login, Arc::clone(fs), environment))
    }

    fn new(login: Arc<KerberosLogin>, fs: Arc<dyn Fs>, environment: Environment) -> Arc<Self> {
        let (hosts, last_route) = (Mutex::default(), Mutex::default());
        Arc::new(Self { login, fs, environment, hosts, last_route })
    }

    /// Begins to authenticate at `address` (`host:port`). Returns the first message, too.
    ///
    /// # Errors
    /// Why there is no ticket, and the fix.
    pub async fn begin(self: &Arc<Self>, address: &str) -> Result<(Client, Vec<u8>), String> {
        let ticket = self.ticket(host_of(address)).await?;
        let (initiator, first) =
            Initiator::new(&ticket, Stamp { now_ms: now_ms(), nonce: &nonce() })?;
        Ok((initiator.into(), first))
    }

    /// A valid ticket for the service on `host`. Waits for the KDC only if there is none.
    async fn ticket(self: &Arc<Self>, host: &str) -> Result<Arc<Credential>, String> {
        let mut fetch = {
            let (mut hosts, now) = (lock(&self.hosts), now_ms());
            if hosts.len() >= HOSTS_MAX && !hosts.contains_key(host) {
                hosts.pop_first();
            }
            let entry = hosts.entry(host.to_owned()).or_default();
            entry.fetch.take_if(|fetch| fetch.has_changed().is_err());
            // The clock may have been set back.
            if entry.fetch.is_none() && !(entry.fetched_ms..entry.renew_ms).contains(&now) {
                entry.fetch = Some(self.spawn_fetch(host.to_owned()));
            }
            match (entry.outcome(now), &entry.fetch) {
                (Err(_), Some(fetch)) => fetch.clone(),
                (outcome, _) => return outcome,
            }
        };
        _ = fetch.changed().await;
        let outcome = lock(&self.hosts).get(host).map(|entry| entry.outcome(now_ms()));
        outcome
            .unwrap_or_else(|| Err(format!("tickets are needed for more than {HOSTS_MAX} hosts")))
    }

    /// Has the ticket for `address` replaced soon: the server's key may have changed.
    pub fn mark_rejected(&self, address: &str) {
        if let Some(entry) = lock(&self.hosts).get_mut(host_of(address)) {
            entry.renew_ms = entry.fetched_ms.saturating_add(FETCH_PAUSE_MS);
        }
    }

    /// In a task of its own, because a caller may time out or, as gRPC's client, not be polled for long.
    fn spawn_fetch(self: &Arc<Self>, host: String) -> watch::Receiver<()> {
        let (this, (running, fetch)) = (Arc::clone(self), watch::channel(()));
        tokio::spawn(async move {
            let timed_out = |_| Err(format!("timed out after {} s", FETCH_TIMEOUT.as_secs()));
            let fetched = timeout(FETCH_TIMEOUT, this.fetch(&host)).await.unwrap_or_else(timed_out);
            let service = &this.login.service;
            let fetched = fetched.map_err(|why| {
                let why = format!("Failed to get a Kerberos ticket for {service}/{host}: {why}");
                tracing::warn!("{why}");
                why
            });
            if let Some(entry) = lock(&this.hosts).get_mut(&host) {
                entry.record(fetched, now_ms());
            }
            drop(running);
        });
        fetch
    }

    /// Reads all files again, so that a new keytab, ticket cache or KDC applies without a restart.
    async fn fetch(self: &Arc<Self>, host: &str) -> Result<Credential, String> {
        let this = Arc::clone(self);
        let read = spawn_blocking(move || {
            let conf = this.read_conf()?;
            this.read_proof(&conf).map(|proof| (conf, proof))
        });
        let (conf, proof) = read.await.map_err(|e| e.to_string())??;
        let mut exchange = TicketExchange::new(proof, &self.login.service, host, &conf);
        loop {
            let (realm, request) = exchange.request(Stamp { now_ms: now_ms(), nonce: &nonce() })?;
            if let Some(ticket) = exchange.receive(&self.send(&conf, &realm, &request).await?)? {
                return Ok(ticket);
            }
        }
    }

    fn read_conf(&self) -> Result<Krb5Conf, String> {
        let property = |name| java_property(&self.environment.java_options, name);
        let realm = property("java.security.krb5.realm");
        if let Some((realm, kdcs)) = realm.zip(property("java.security.krb5.kdc")) {
            return Ok(Krb5Conf::of_realm(realm, kdcs));
        }
        let listed = self.environment.config.as_deref().unwrap_or("/etc/krb5.conf");
        let paths = property("java.security.krb5.conf")
            .map_or_else(|| listed.split(':').collect(), |path| vec![path]);
        let exists = |path: &&Path| !matches!(self.fs.stat(path), Ok(None));
        let found: Vec<_> = paths.iter().map(Path::new).filter(exists).collect();
        if found.is_empty() {
            return Err(format!(
                "{} does not exist: set the path of krb5.conf in KRB5_CONFIG, or with \
                 -Djava.security.krb5.conf in KAFKA_OPTS",
                paths.join(":")
            ));
        }
        let mut conf = Krb5Conf::default();
        found.iter().try_for_each(|path| conf.load(path, &*self.fs)).map(|()| conf)
    }

    /// The ticket cache if it is enabled and usable, else the keytab, as in `Krb5LoginModule`.
    fn read_proof(&self, conf: &Krb5Conf) -> Result<Proof, String> {
        let login = &*self.login;
        let cached = login.uses_ticket_cache.then(|| self.read_cache());
        match (cached, login.keytab.as_ref().zip(login.principal.as_ref())) {
            (Some(Ok(proof)), _) => Ok(proof),
            (_, Some((path, principal))) => self
                .read(path)
                .and_then(|content| Keytab::parse(&content))
                .and_then(|keytab| Proof::from_keytab(&keytab, principal, conf))
                .map_err(|why| format!("keytab {path}: {why}")),
            (Some(failure), None) => failure,
            (None, None) => Err("the login module has neither keytab nor ticket cache".to_owned()),
        }
    }

    fn read_cache(&self) -> Result<Proof, String> {
        let default = format!("/tmp/krb5cc_{}", rustix::process::getuid().as_raw());
        let named = self.login.ticket_cache.as_ref().or(self.environment.cache.as_ref());
        let name = named.unwrap_or(&default);
        let content = match name.split_once(':') {
            Some((kind, path)) if kind.eq_ignore_ascii_case("FILE") => self.read(path),
            Some((kind, _)) if !kind.contains('/') => {
                Err("only FILE caches are supported".to_owned())
            }
            _ => self.read(name),
        };
        let principal = self.login.principal.as_deref();
        content.and_then(|content| Proof::from_cache(&content, principal, now_ms())).map_err(
            |why| {
                format!(
                    "ticket cache {name}: {why}; set KRB5CCNAME=FILE:<path> and run kinit, or use \
                 useKeyTab=true with keyTab and principal"
                )
            },
        )
    }

    fn read(&self, path: &str) -> Result<Vec<u8>, String> {
        self.fs.read(Path::new(path), FILE_BYTES_MAX).map_err(|e| e.to_string())
    }

    /// The first reply from a KDC of `realm`. UDP comes last: tickets with a PAC do not fit into it.
    async fn send(&self, conf: &Krb5Conf, realm: &str, request: &[u8]) -> Result<Vec<u8>, String> {
        let by = |is_udp| {
            conf.kdcs(realm).into_iter().map(move |(host, port)| Route { host, port, is_udp })
        };
        let mut routes: Vec<_> = by(false).chain(by(true)).collect();
        if routes.is_empty() {
            return Err(format!(
                "krb5.conf has no KDC for realm {realm}: add \"kdc = HOST\" to that realm under \
                 [realms] (KDCs are not looked up in DNS)"
            ));
        }

        // A tool does not retry a failed authentication, so it would never use a late result.
        super::resolver::await_any(&conf.kdcs(realm)).await;

        let last = lock(&self.last_route).clone();
        routes.sort_by_key(|route| Some(route) != last.as_ref());
        let mut failures = Vec::new();
        for route in routes {
            let timed_out = |_| Err(io::ErrorKind::TimedOut.into());
            match timeout(KDC_TIMEOUT, route.exchange(request)).await.unwrap_or_else(timed_out) {
                Ok(reply) => {
                    // A route over UDP is not kept, or replies too large for it would fail for good.
                    *lock(&self.last_route) = Some(route).filter(|route| !route.is_udp);
                    return Ok(reply);
                }
                Err(e) => {
                    let protocol = if route.is_udp { "udp" } else { "tcp" };
                    failures.push(format!("{}:{}/{protocol}: {e}", route.host, route.port));
                }
            }
        }
        Err(format!("cannot contact any KDC for realm {realm} ({})", failures.join("; ")))
    }
}

impl Route {
    async fn exchange(&self, request: &[u8]) -> io::Result<Vec<u8>> {
        let addresses = super::resolver::resolve(&self.host, self.port).await?;
        let exchange = move |address| async move {
            match self.is_udp {
                true => exchange_udp(address, request).await,
                false => exchange_tcp(address, request).await,
            }
        };
        super::dial::race(addresses, exchange).await
    }
}

async fn exchange_tcp(address: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(address).await?;
    let len = u32::try_from(request.len()).map_err(io::Error::other)?;
    stream.write_all(&[&len.to_be_bytes()[..], request].concat()).await?;
    let len = usize::try_from(stream.read_u32().await?).unwrap_or(usize::MAX);
    if len > REPLY_BYTES_MAX {
        return Err(io::Error::other(format!("a reply of {len} bytes exceeds {REPLY_BYTES_MAX}")));
    }
    let mut reply = vec![0; len];
    stream.read_exact(&mut reply).await?;
    Ok(reply)
}

async fn exchange_udp(address: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let any: SocketAddr = match address {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(any).await?;
    socket.connect(address).await?;
    socket.send(request).await?;
    let mut reply = vec![0; REPLY_BYTES_MAX];
    let len = socket.recv(&mut reply).await?;
    reply.truncate(len);
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::{net::TcpListener, task::JoinHandle};

    use super::*;
    use crate::{
        net::resolver::tests::during_slow_look_up, security::kerberos::client_tests::Kdc,
        testing::fs::SimFs,
    };

    /// Serves a KDC on a port of its own, and counts the requests.
    async fn serve() -> (u16, Arc<AtomicUsize>, JoinHandle<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, requests) =
            (listener.local_addr().unwrap().port(), Arc::<AtomicUsize>::default());
        let counted = Arc::clone(&requests);
        let server = tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request =
                    vec![0; usize::try_from(stream.read_u32().await.unwrap()).unwrap()];
                stream.read_exact(&mut request).await.unwrap();
                counted.fetch_add(1, Ordering::SeqCst);
                let reply = Kdc::at(now_ms()).reply(&request);
                stream.write_u32(u32::try_from(reply.len()).unwrap()).await.unwrap();
                stream.write_all(&reply).await.unwrap();
            }
        });
        (port, requests, server)
    }

    fn login() -> KerberosLogin {
        KerberosLogin {
            service: "kafka".to_owned(),
            principal: Some("alice@HOME".to_owned()),
            keytab: Some("/keytab".to_owned()),
            uses_ticket_cache: false,
            ticket_cache: None,
        }
    }

    fn tickets(login: KerberosLogin, ports: &[u16]) -> Arc<Tickets> {
        let fs = SimFs::new(1);
        let kdcs: Vec<_> = ports.iter().map(|port| format!("kdc = 127.0.0.1:{port}\n")).collect();
        let conf = format!("[realms]\nHOME = {{\n{}}}\n", kdcs.concat());
        fs.write_atomic(Path::new("/krb5.conf"), conf.as_bytes()).unwrap();
        fs.write_atomic(Path::new("/keytab"), &Kdc::at(0).keytab("alice@HOME")).unwrap();
        let config = Some("/absent:/krb5.conf".to_owned());
        Tickets::new(
            Arc::new(login),
            Arc::new(fs),
            Environment { config, ..Environment::default() },
        )
    }

    /// Lets the next call begin a fetch, makes that call, and waits for the fetch.
    async fn renew(tickets: &Arc<Tickets>) -> Arc<Credential> {
        lock(&tickets.hosts).get_mut("host").unwrap().fetched_ms -= 2 * FETCH_PAUSE_MS;
        tickets.mark_rejected("host:9092");
        let current = tickets.ticket("host").await.unwrap();
        let fetch = lock(&tickets.hosts)["host"].fetch.clone();
        _ = fetch.unwrap().changed().await;
        current
    }

    #[tokio::test]
    async fn connections_share_a_ticket_that_outlasts_the_kdc() {
        let (port, requests, server) = serve().await;
        let tickets = tickets(login(), &[port]);
        let (first, second) = tokio::join!(tickets.ticket("host"), tickets.ticket("host"));
        let first = first.unwrap();
        assert!(Arc::ptr_eq(&first, &second.unwrap()));
        assert!(Arc::ptr_eq(&first, &tickets.ticket("host").await.unwrap()));
        assert_eq!(requests.load(Ordering::SeqCst), 2, "one AS and one TGS request");

        assert!(Arc::ptr_eq(&first, &renew(&tickets).await), "nobody waits for a renewal");
        let renewed = tickets.ticket("host").await.unwrap();
        assert!(!Arc::ptr_eq(&first, &renewed));

        let error = tickets.ticket("unknown").await.unwrap_err();
        assert!(error.contains("for kafka/unknown@HOME: server not found"), "{error}");
        lock(&tickets.hosts).get_mut("unknown").unwrap().renew_ms += 60_000;
        assert_eq!(tickets.ticket("unknown").await.unwrap_err(), error);
        assert_eq!(requests.load(Ordering::SeqCst), 6, "a failure is remembered");

        server.abort();
        _ = server.await;
        renew(&tickets).await;
        assert!(Arc::ptr_eq(&renewed, &tickets.ticket("host").await.unwrap()));
    }

    #[tokio::test]
    async fn a_silent_kdc_delays_one_request() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, _, _server) = serve().await;
        let tickets = tickets(login(), &[silent.local_addr().unwrap().port(), port]);
        tickets.ticket("host").await.unwrap();
        silent.accept().await.unwrap();
        assert!(timeout(Duration::from_millis(10), silent.accept()).await.is_err());
    }

    #[tokio::test]
    async fn errors_name_the_fix() {
        let cached = |name: &str| KerberosLogin {
            keytab: None,
            uses_ticket_cache: true,
            ticket_cache: Some(name.to_owned()),
            ..login()
        };
        for (login, why) in [
            (login(), "no KDC for realm HOME: add \"kdc = HOST\""),
            (
                KerberosLogin { principal: Some("bob@HOME".into()), ..login() },
                "no key for bob@HOME",
            ),
            (cached("KEYRING:persistent:0"), "only FILE caches are supported; set KRB5CCNAME"),
            (cached("FILE:/absent"), "run kinit"),
            (KerberosLogin { keytab: login().keytab, ..cached("/absent") }, "no KDC for realm"),
        ] {
            let error = tickets(login, &[]).ticket("host").await.unwrap_err();
            assert!(error.contains(why), "{why}: {error}");
        }
    }

    #[tokio::test]
    async fn the_first_ticket_outlasts_a_slow_look_up() {
        let (port, _, _server) = serve().await;
        let tickets = tickets(login(), &[]);
        let conf = format!("[realms]\nHOME = {{\nkdc = kdc.invalid:{port}\n}}\n");
        tickets.fs.write_atomic(Path::new("/krb5.conf"), conf.as_bytes()).unwrap();

        during_slow_look_up("kdc.invalid", tickets.ticket("host")).await.unwrap();
    }
}
