//! The socket, and its connection limits: small requests, quick responses. The connection count
//! is limited; one more ends the one that has been there longest, so that silent ones keep nobody out.

use std::{
    collections::VecDeque,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use axum::Router;
use hyper::{
    Request,
    body::Incoming,
    server::conn::http1,
    service::{Service as _, service_fn},
};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use tokio::{
    net::{TcpListener, TcpStream},
    task::{AbortHandle, JoinSet},
};

use crate::{
    base::Principal,
    net::{
        Listener, ListenerConfig, NetError, Stream,
        handshake::{accept_or_log, revocation},
    },
    security::tls::Server,
};

/// The key that names the address; the listener's name in messages.
const KEY: &str = "vltava.http.listener";
/// Connections at a time.
const CONNECTIONS_MAX: usize = 32;
/// A request has to be here within this time.
const REQUEST_TIME: Duration = Duration::from_secs(5);
/// And its response read within this, or the next chunk of a download.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest request, in bytes.
pub(super) const REQUEST_BYTES_MAX: usize = 16 * 1024;
/// A kept connection ends after this, so that an expired certificate or a removed CA stops working.
const CONNECTION_TIME: Duration = Duration::from_secs(300);
/// The pause after an accept that failed, as for want of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The other end of a connection; an extension of each request.
#[derive(Debug, Clone)]
pub(super) struct Peer {
    pub(super) address: IpAddr,
    /// Anonymous without a client certificate.
    pub(super) principal: Principal,
    has_progressed: Arc<AtomicBool>,
}

impl Peer {
    /// Keeps the connection open for another [`WRITE_TIMEOUT`].
    pub(super) fn note_progress(&self) {
        self.has_progressed.store(true, Ordering::Relaxed);
    }
}

/// Takes the address; connections wait until they are served.
///
/// # Errors
/// `Bind` if the address cannot be had.
pub async fn bind(host: &str, port: u16) -> Result<Bound, NetError> {
    Bound::named(KEY, host, port).await
}

/// What differs between listeners.
#[derive(Clone, Copy)]
pub(super) struct ListenerOptions {
    pub(super) connections_max: usize,
    /// How long an idle connection stays open; `None` for one request each.
    pub(super) keep_alive: Option<Duration>,
}

/// A socket that is bound and not served yet.
#[derive(Debug)]
pub struct Bound {
    address: SocketAddr,
    socket: TcpListener,
}

/// A listener that serves. Dropping it ends it, its connections, and what runs beside it.
#[derive(Debug)]
pub struct HttpListener {
    tasks: JoinSet<()>,
}

impl HttpListener {
    /// Has `work` go on for as long as the listener serves.
    pub(super) fn beside(mut self, work: impl Future<Output = ()> + Send + 'static) -> Self {
        self.tasks.spawn(work);
        self
    }
}

impl Bound {
    /// As [`bind`], for the address that `key` configures.
    pub(crate) async fn named(key: &str, host: &str, port: u16) -> Result<Self, NetError> {
        let listener = Listener::bind(ListenerConfig::new(key, host, port)).await?;
        Ok(Self { address: listener.address(), socket: listener.into_socket() })
    }

    /// The address that it has.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves `routes`, in tasks of the current runtime.
    pub(super) fn serve_routes(self, routes: Router, tls: Option<Arc<Server>>) -> HttpListener {
        self.serve_with(
            routes,
            tls,
            ListenerOptions { connections_max: CONNECTIONS_MAX, keep_alive: None },
        )
    }

    pub(super) fn serve_with(
        self,
        routes: Router,
        tls: Option<Arc<Server>>,
        opts: ListenerOptions,
    ) -> HttpListener {
        HttpListener { tasks: JoinSet::new() }.beside(accept(self.socket, routes, tls, opts))
    }
}

async fn accept(
    socket: TcpListener,
    routes: Router,
    tls: Option<Arc<Server>>,
    opts: ListenerOptions,
) {
    // Otherwise axum turns the handler into a service again for each request.
    let routes = routes.with_state(());
    // They end with this task.
    let mut connections = JoinSet::new();
    let mut open: VecDeque<AbortHandle> = VecDeque::new();
    loop {
        let (stream, from) = match socket.accept().await {
            Ok(accepted) => accepted,
            Err(e) => {
                tracing::debug!("{KEY}: failed to accept a connection: {e}");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        while connections.try_join_next().is_some() {}
        open.retain(|connection| !connection.is_finished());
        if open.len() >= opts.connections_max
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
        }
        open.push_back(connections.spawn(serve_request(
            stream,
            from.ip().to_canonical(),
            routes.clone(),
            tls.clone(),
            opts,
        )));
    }
}

async fn serve_request(
    socket: TcpStream,
    address: IpAddr,
    routes: Router,
    tls: Option<Arc<Server>>,
    opts: ListenerOptions,
) {
    _ = socket.set_nodelay(true);
    // This listener opens before the metadata is known, so that health checks can follow a start.
    let is_provisional = tls.as_ref().is_some_and(|tls| tls.is_provisional());
    let stream = match tls {
        Some(tls) => accept_or_log(socket, &tls, address).await,
        None => Some(Stream::from(socket)),
    };
    let Some(stream) = stream else { return };
    let principal = if is_provisional { Principal::anonymous() } else { stream.principal() };
    let peer = Peer { address, principal, has_progressed: Arc::default() };

    let revoked = revocation(&stream, address);
    tokio::select! {
        () = serve(stream, peer, routes, opts) => {}
        () = revoked => {}
    }
}

async fn serve(stream: Stream, peer: Peer, routes: Router, opts: ListenerOptions) {
    let has_progressed = Arc::clone(&peer.has_progressed);
    let routes = TowerToHyperService::new(routes);
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(peer.clone());
        routes.call(request)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(opts.keep_alive.unwrap_or(REQUEST_TIME));
    http.keep_alive(opts.keep_alive.is_some()).max_buf_size(REQUEST_BYTES_MAX);
    let connection = http.serve_connection(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection);
    if opts.keep_alive.is_some() {
        if tokio::time::timeout(CONNECTION_TIME, connection.as_mut()).await.is_ok() {
            return;
        }
        connection.as_mut().graceful_shutdown();
    }

    let ended = loop {
        let ended = tokio::time::timeout(WRITE_TIMEOUT, connection.as_mut()).await;
        if ended.is_ok() || !has_progressed.swap(false, Ordering::Relaxed) {
            break ended;
        }
    };
    match ended {
        Ok(Ok(())) => {}
        Ok(Err(e)) => tracing::debug!("{KEY}: connection closed: {e}"),
        Err(_) => tracing::debug!("{KEY}: connection closed: timed out sending the response"),
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    async fn served() -> (SocketAddr, HttpListener) {
        let bound = bind("127.0.0.1", 0).await.unwrap();
        let address = bound.address();
        let routes = Router::new().route("/", get(|| async { "hello" }));
        (address, bound.serve_routes(routes, None))
    }

    /// What comes back for `request`, up to the end of the connection.
    async fn http_exchange(address: SocketAddr, request: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = Vec::new();
        // The end may be a reset, where more was sent than was read.
        let _ = stream.read_to_end(&mut response).await;
        String::from_utf8(response).unwrap()
    }

    #[tokio::test]
    async fn silent_clients_keep_nobody_out() {
        let (address, _held) = served().await;
        let mut silent = Vec::new();
        for _ in 0..3 * CONNECTIONS_MAX {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        let response = http_exchange(address, "GET / HTTP/1.1\r\nHost: a\r\n\r\n").await;
        assert!(response.starts_with("HTTP/1.1 200 ") && response.ends_with("hello"), "{response}");
        let first = silent.first_mut().unwrap();
        assert_eq!(first.read(&mut [0]).await.unwrap_or(0), 0, "the oldest was let go");
    }

    #[tokio::test]
    async fn long_requests_are_refused() {
        let (address, _held) = served().await;
        let long = Arc::<str>::from("x".repeat(2 * REQUEST_BYTES_MAX));
        let response =
            http_exchange(address, &format!("GET /{long} HTTP/1.1\r\nHost: a\r\n\r\n")).await;
        assert!(response.is_empty() || response.starts_with("HTTP/1.1 4"), "{response}");
        let response = http_exchange(address, "\0\0\0\u{5}hello, I speak Kafka\r\n\r\n").await;
        assert!(response.is_empty() || response.starts_with("HTTP/1.1 400 "), "{response}");
    }
}
