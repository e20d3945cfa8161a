//! One socket that accepts: its options, the accept loop, its graceful end.

use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    net::{TcpListener, TcpSocket, TcpStream},
    sync::{mpsc, watch},
    task::{JoinHandle, JoinSet},
    time::Instant,
};
use tracing::{info, warn};

use super::{
    ConnInfo, ConnLimits, NetError, Service, congestion,
    conn::{self, Stop},
    descriptors::Descriptors,
    handshake::{accept_or_log, revocation},
    memory::Memory,
    quota::{ConnectionQuota, NoPlace},
    resolver,
    stream::Stream,
};
use crate::{
    sched::{Flow, time_slice::TimeSlices},
    security::tls::Server,
};

/// The pause after an accept that failed for want of descriptors or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How often buffers that nobody uses are freed.
const TRIM_INTERVAL: Duration = Duration::from_secs(5);

static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// A listener's configuration.
#[derive(Debug, Clone)]
pub struct ListenerConfig {
    /// Its name, as in `listeners`.
    pub name: Arc<str>,
    /// Host or address to bind; empty for all addresses.
    pub host: String,
    /// Port to bind; 0 for one that the system chooses.
    pub port: u16,
    /// `socket.listen.backlog.size`.
    pub backlog: u32,
    /// `socket.send.buffer.bytes`; `None` (-1) leaves it to the system.
    pub send_buffer_bytes: Option<u32>,
    /// `socket.receive.buffer.bytes`; `None` (-1) leaves it to the system.
    pub receive_buffer_bytes: Option<u32>,
    /// `vltava.listener.tcp.congestion.control`; `None` leaves it to the system, but for peers on
    /// this machine.
    pub congestion_control: Option<String>,
    /// The limits of its connections.
    pub conn: ConnLimits,
    /// How TLS is spoken there; `None` where it is not.
    pub tls: Option<Arc<Server>>,
}

impl ListenerConfig {
    /// A listener with Kafka's defaults.
    pub fn new(name: impl Into<Arc<str>>, host: impl Into<String>, port: u16) -> Self {
        Self {
            name: name.into(),
            host: host.into(),
            port,
            backlog: 50,
            send_buffer_bytes: None,
            receive_buffer_bytes: None,
            congestion_control: None,
            conn: ConnLimits::default(),
            tls: None,
        }
    }
}

/// What all listeners of a process share.
#[derive(Debug, Clone)]
pub struct Shared {
    /// Memory for frames.
    pub memory: Arc<Memory>,
    /// The count of connections.
    pub quota: Arc<ConnectionQuota>,
}

/// A bound socket. Peers can connect and wait; `serve` lets them in.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    address: SocketAddr,
    config: ListenerConfig,
}

impl Listener {
    /// Binds and listens.
    ///
    /// # Errors
    /// `Bind` if no address of the host can be had, `Option` if a socket option is refused.
    pub async fn bind(config: ListenerConfig) -> Result<Self, NetError> {
        let fail = |source| NetError::Bind {
            listener: config.name.to_string(),
            address: format!("{}:{}", config.host, config.port),
            source,
        };
        let mut last =
            io::Error::new(io::ErrorKind::NotFound, "the host name resolves to no address");
        for address in addresses(&config.host, config.port).await.map_err(fail)? {
            let socket = open(&config, address)?.map_err(fail);
            match socket.and_then(|s| {
                let bound = s.local_addr().map_err(fail)?;
                // `0.0.0.0` is reported as it was configured.
                let configured = resolver::literal(&config.host);
                let address = configured.map_or(bound, |ip| SocketAddr::new(ip, bound.port()));
                Ok((s, address))
            }) {
                Ok((socket, address)) => return Ok(Self { socket, address, config }),
                Err(NetError::Bind { source, .. }) => last = source,
                Err(e) => return Err(e),
            }
        }
        Err(fail(last))
    }

    /// The address it has.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The bound socket, for who speaks another protocol.
    #[must_use]
    pub fn into_socket(self) -> TcpListener {
        self.socket
    }

    /// Lets connections in and has `service` serve them, in tasks of the current runtime.
    #[must_use = "dropping the handle ends the listener and its connections"]
    pub fn serve<S: Service>(self, service: Arc<S>, shared: Shared) -> ListenerHandle {
        let (stop, stopped) = watch::channel(None);
        let (name, address) = (Arc::clone(&self.config.name), self.address);
        let accepting =
            Accepting { config: self.config, shared, stop: stopped, conns: JoinSet::new() };
        let task = tokio::spawn(accepting.run(Source::Socket(self.socket), service));
        ListenerHandle { name, address, stop, task }
    }
}

/// Serves connections that another accepted: on a controller's listener, those that do not speak
/// HTTP/2. `address` is where they were accepted; of `config` the name and the limits of
/// connections count. Where there is TLS, it has begun.
#[must_use = "dropping the handle ends the connections"]
pub fn serve_accepted<S: Service>(
    config: ListenerConfig,
    address: SocketAddr,
    accepted: mpsc::Receiver<Accepted>,
    service: Arc<S>,
    shared: Shared,
) -> ListenerHandle {
    let (stop, stopped) = watch::channel(None);
    let name = Arc::clone(&config.name);
    let accepting = Accepting { config, shared, stop: stopped, conns: JoinSet::new() };
    let task = tokio::spawn(accepting.run(Source::Accepted(accepted), service));
    ListenerHandle { name, address, stop, task }
}

/// Where connections come from.
enum Source {
    Socket(TcpListener),
    Accepted(mpsc::Receiver<Accepted>),
}

impl Source {
    async fn accept(&mut self) -> io::Result<Accepted> {
        match self {
            Self::Socket(socket) => {
                socket.accept().await.map(|(socket, peer)| (socket.into(), canonical(peer)))
            }
            Self::Accepted(accepted) => match accepted.recv().await {
                Some(connection) => Ok(connection),
                // Whoever accepted has ended: nothing comes any more.
                None => std::future::pending().await,
            },
        }
    }
}

/// An IPv4 peer of a wildcard listener has a mapped IPv6 address. This gives the IPv4 address.
#[must_use]
pub fn canonical(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

/// What to bind, in the order of preference. A wildcard takes both families, as in Java.
async fn addresses(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if is_wildcard(host) {
        return Ok(wildcards(port, resolver::is_ipv4_only()));
    }

    let mut found = resolver::resolve(host, port).await?;
    // As in Java. Clients use 127.0.0.1 for localhost too, and many hosts list ::1 first.
    if host == "localhost" && found.iter().any(SocketAddr::is_ipv4) {
        found.retain(SocketAddr::is_ipv4);
    }
    Ok(found)
}

fn wildcards(port: u16, ipv4_only: bool) -> Vec<SocketAddr> {
    let ipv4 = SocketAddr::from(([0u8; 4], port));
    if ipv4_only { vec![ipv4] } else { vec![([0u16; 8], port).into(), ipv4] }
}

/// Whether a listener on `host` takes IPv6 beside IPv4, if the port is free there.
#[must_use]
pub fn is_wildcard(host: &str) -> bool {
    matches!(host, "" | "0.0.0.0")
}

/// The outer error ends the attempt to bind, the inner one only this address.
fn open(config: &ListenerConfig, at: SocketAddr) -> Result<io::Result<TcpListener>, NetError> {
    let socket = match if at.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() } {
        Ok(socket) => socket,
        Err(e) => return Ok(Err(e)),
    };
    let refused = |option, value: &dyn ToString, source| NetError::Option {
        listener: config.name.to_string(),
        option,
        value: value.to_string(),
        source,
    };
    // Accepted sockets inherit all of these.
    if let Some(n) = config.send_buffer_bytes {
        let done = socket.set_send_buffer_size(n);
        done.map_err(|e| refused("socket.send.buffer.bytes", &n, e))?;
    }
    if let Some(n) = config.receive_buffer_bytes {
        let done = socket.set_recv_buffer_size(n);
        done.map_err(|e| refused("socket.receive.buffer.bytes", &n, e))?;
    }
    if let Some(name) = &config.congestion_control {
        let done = super::system::set_congestion_control(&socket, name);
        let key = "vltava.listener.tcp.congestion.control";
        done.map_err(|e| refused(key, name, e))?;
    }
    Ok((|| {
        if at.is_ipv6() && is_wildcard(&config.host) {
            // Whatever net.ipv6.bindv6only says.
            rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
        }
        socket.set_reuseaddr(true)?;
        socket.set_nodelay(true)?;
        socket.set_keepalive(true)?;
        socket.bind(at)?;
        socket.listen(config.backlog)
    })())
}

/// A listener that serves. Dropping it ends the listener and its connections at once.
#[derive(Debug)]
pub struct ListenerHandle {
    name: Arc<str>,
    address: SocketAddr,
    stop: watch::Sender<Option<Instant>>,
    task: JoinHandle<()>,
}

impl ListenerHandle {
    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The address it has.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops accepting at once and reads no further request. Connections end as soon as all they
    /// owe is sent, at the latest after `grace`. Returns when the last one ended.
    pub async fn stop(mut self, grace: Duration) {
        self.stop.send_replace(Some(Instant::now() + grace));
        // The task ends by itself; that it was cancelled or panicked changes nothing here.
        _ = (&mut self.task).await;
    }
}

impl Drop for ListenerHandle {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Accepting {
    config: ListenerConfig,
    shared: Shared,
    stop: Stop,
    conns: JoinSet<()>,
}

/// A connection that was accepted.
pub type Accepted = (Stream, SocketAddr);

impl Accepting {
    async fn run<S: Service>(mut self, mut source: Source, service: Arc<S>) {
        let mut stop = self.stop.clone();
        let mut trim = tokio::time::interval(TRIM_INTERVAL);
        let (name, quota) = (Arc::clone(&self.config.name), Arc::clone(&self.shared.quota));
        let mut failing = false;
        // While one waits for a place, no other is accepted.
        let mut waits: Option<Accepted> = None;
        let until = loop {
            tokio::select! {
                biased;
                until = conn::stopped(&mut stop) => break until,
                Some(_) = self.conns.join_next(), if !self.conns.is_empty() => {}
                _ = trim.tick() => {
                    self.shared.memory.trim();
                    quota.settle();
                    if let Some(turned_away) = quota.shortage_ended() {
                        info!(turned_away, "Enough file descriptors are available again");
                    }
                }
                () = quota.room(&name), if waits.is_some() => {
                    if let Some(accepted) = waits.take() {
                        waits = self.admit(accepted, &service);
                    }
                }
                accepted = source.accept(), if waits.is_none() => match accepted {
                    Ok(accepted) => {
                        failing = false;
                        waits = self.admit(accepted, &service);
                    }
                    // A peer that went away while it waited.
                    Err(e) if e.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(e) => {
                        if !failing {
                            warn!(listener = %name, "Failed to accept a connection, retrying: {e}");
                        }
                        failing = true;
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        };
        drop(source);
        self.finish(until).await;
    }

    /// Serves the connection; gives it back if there is no place for it yet.
    fn admit<S: Service>(
        &mut self,
        (stream, peer): Accepted,
        service: &Arc<S>,
    ) -> Option<Accepted> {
        let (listener, quota) = (&self.config.name, &self.shared.quota);
        let slot = match quota.enter(listener, peer.ip()) {
            Ok(slot) => slot,
            Err(NoPlace::Yet) => return Some((stream, peer)),
            Err(NoPlace::OfAddress(max)) => {
                let peer = peer.ip();
                warn!(%listener, %peer, "Rejected a connection: its address already has {max} \
                     (max.connections.per.ip)");
                return None;
            }
            Err(NoPlace::TooSoon(at)) => {
                // It is kept waiting, so that its next try is no sooner either.
                if self.has_descriptors(&stream.socket, peer) {
                    self.conns.spawn(async move {
                        tokio::time::sleep_until(at).await;
                        drop(stream);
                    });
                }
                return None;
            }
        };
        if !self.has_descriptors(&stream.socket, peer) {
            return None;
        }
        let Ok(local) = stream.socket.local_addr().map(canonical) else { return None };
        if self.config.congestion_control.is_none() && peer.ip() == local.ip() {
            congestion::set_for_local_peer(&stream.socket);
        }
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let principal = stream.principal();
        let mut info = ConnInfo { id, listener: Arc::clone(listener), peer, local, principal };
        let has_congestion_control = self.config.congestion_control.is_some();
        let opts = conn::ConnOptions { limits: self.config.conn, has_congestion_control };
        let (stop, tls) = (self.stop.clone(), self.config.tls.clone());
        let (memory, service) = (Arc::clone(&self.shared.memory), Arc::clone(service));
        let place = slot.id();
        let mut serving = Box::pin(async move {
            let mut stream = stream;
            if let Some(tls) = tls {
                let mut stop = stop.clone();
                let done = tokio::select! {
                    _ = conn::stopped(&mut stop) => None,
                    done = Box::pin(accept_or_log(stream.socket, &tls, peer.ip())) => done,
                };
                let Some(done) = done else { return };
                (info.principal, stream) = (done.principal(), done);
            }
            let revoked = revocation(&stream, peer.ip());
            tokio::select! {
                biased;
                () = revoked => {}
                () = conn::serve(stream, info, service, opts, memory, &slot.idle, stop) => {}
            }
            drop(slot);
        });
        let slices = TimeSlices::new(Flow::new());
        quota.runs(place, self.conns.spawn(async move { slices.run(serving.as_mut()).await }));
        None
    }

    /// Whether the logs have enough descriptors beside `stream`, perhaps because idle connections are
    /// closed for it.
    fn has_descriptors(&self, stream: &TcpStream, peer: SocketAddr) -> bool {
        let (listener, quota) = (&self.config.name, &self.shared.quota);
        let used = Descriptors::by(stream);
        let short = match quota.is_protected(listener) {
            true => used.too_few_for_nodes(),
            false => used.too_few_for_clients(),
        };
        if !short {
            return true;
        }
        let room = quota.make_room(peer.ip());
        if quota.short_of_descriptors(!room) {
            let Descriptors { open, limit } = used;
            warn!(
                %listener,
                "{open} of {limit} file descriptors are in use (ulimit -n): closing idle \
                 connections and rejecting new ones, to keep enough for the logs"
            );
        }
        room
    }

    /// Waits for the connections to end, and ends those that do not.
    async fn finish(&mut self, until: Instant) {
        let all = async { while self.conns.join_next().await.is_some() {} };
        if tokio::time::timeout_at(until, all).await.is_err() {
            let listener = &self.config.name;
            info!(
                %listener,
                "{} connections did not close before the shutdown timeout", self.conns.len()
            );
        }
        self.conns.shutdown().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_wildcard_takes_both_families_and_reports_plain_addresses() {
        let has_ipv6 = TcpListener::bind("[::1]:0").await.is_ok();
        for wildcard in ["", "0.0.0.0"] {
            let listener = Listener::bind(ListenerConfig::new("L", wildcard, 0)).await.unwrap();
            let port = listener.address().port();
            let mut source = Source::Socket(listener.into_socket());

            for host in ["127.0.0.1"].into_iter().chain(has_ipv6.then_some("::1")) {
                let _client = crate::net::dial::connect(host, port).await.unwrap();
                assert_eq!(source.accept().await.unwrap().1.ip().to_string(), host);
            }
        }
    }

    #[test]
    fn prefer_ipv4_stack_keeps_a_wildcard_off_ipv6() {
        assert_eq!(wildcards(9, true), [SocketAddr::from(([0u8; 4], 9))]);
    }
}
