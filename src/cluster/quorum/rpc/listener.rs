//! The controller listener: one port that speaks gRPC and Kafka. The first four bytes decide which:
//! `PRI ` opens HTTP/2, `NODE` the login before it where nodes have to log in (`login`), anything else is
//! a Kafka frame. All may come under TLS. Uses `net`, `security`.

use std::{
    future::pending,
    io::{self, IoSlice},
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::{
    StreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
    sync::{mpsc, oneshot, watch},
    task::JoinSet,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    service::{InterceptorLayer, Routes},
    transport::{self, server::Connected},
};

use crate::{
    base::Principal,
    metadata::acls::ResourceKind,
    net::{
        Descriptors, Stream,
        handshake::{self, accept_or_log},
        listener::canonical,
    },
    quorum::rpc::{
        login::{self, Gate, Security},
        unknown_host::{self, CallCheck, UnknownHost},
    },
    security::{
        audit::{self, Attempt},
        tls::Server,
    },
};

/// Takes a connection whose first bytes are a Kafka frame; nothing was read from it yet.
pub type KafkaConnections = Arc<dyn Fn(Stream, SocketAddr) + Send + Sync>;

/// How HTTP/2 begins.
const HTTP2: &[u8; 4] = b"PRI ";
/// A connection that has not sent four bytes by then is closed.
const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after `accept` failed (out of descriptors).
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Connections that may wait for their first bytes at a time.
const UNKNOWN_MAX: usize = 1024;
/// How often the permission of an open connection is checked.
const RECHECK: Duration = Duration::from_secs(1);
/// How long calls in flight may go on after the connection's token has expired.
const EXPIRY_GRACE: Duration = Duration::from_secs(5);

/// A running controller listener. Stops when dropped.
#[derive(Debug)]
pub struct ControllerListener {
    local_addr: SocketAddr,
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

/// Serves `routes` to nodes that `gate` lets in, and hands all other connections to `kafka`; under `tls`,
/// if it is spoken there.
///
/// # Errors
/// The listener has no local address.
pub fn serve(
    listener: TcpListener,
    tls: Option<Arc<Server>>,
    gate: Option<Arc<dyn Gate>>,
    routes: Routes,
    kafka: KafkaConnections,
) -> io::Result<ControllerListener> {
    let local_addr = listener.local_addr()?;
    let (stop, stopping) = watch::channel(false);
    let (grpc, incoming) = mpsc::channel::<io::Result<Caller>>(64);
    let mut tasks = JoinSet::new();
    let acceptor =
        Acceptor { tls, gate, grpc, kafka, routes: routes.clone(), stopping: stopping.clone() };
    tasks.spawn(accept(listener, acceptor, stopping.clone()));
    let incoming = ReceiverStream::new(incoming).boxed();
    tasks.spawn(serve_grpc(routes, CallCheck(None), incoming, Box::pin(wait_for_stop(stopping))));
    Ok(ControllerListener { local_addr, stop, tasks })
}

async fn serve_grpc(
    routes: Routes,
    check: CallCheck,
    incoming: BoxStream<'static, io::Result<Caller>>,
    until: BoxFuture<'static, ()>,
) {
    let server = transport::Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(5)))
        .http2_keepalive_timeout(Some(Duration::from_secs(5)))
        .layer(InterceptorLayer::new(check))
        .add_routes(routes);
    if let Err(e) = server.serve_with_incoming_shutdown(incoming, until).await {
        tracing::error!("The gRPC server of the controller listener failed: {e}");
    }
}

async fn wait_for_stop(mut stopping: watch::Receiver<bool>) {
    // An error means that the sender is gone: stop as well.
    let _ = stopping.wait_for(|stop| *stop).await;
}

/// What becomes of connections.
#[derive(Clone)]
struct Acceptor {
    tls: Option<Arc<Server>>,
    gate: Option<Arc<dyn Gate>>,
    grpc: mpsc::Sender<io::Result<Caller>>,
    kafka: KafkaConnections,
    routes: Routes,
    stopping: watch::Receiver<bool>,
}

async fn accept(listener: TcpListener, acceptor: Acceptor, stopping: watch::Receiver<bool>) {
    let mut unknown = JoinSet::new();
    let mut stop = std::pin::pin!(wait_for_stop(stopping));
    let mut fails = false;
    loop {
        while unknown.try_join_next().is_some() {}
        let accepted = tokio::select! {
            () = &mut stop => return,
            _ = unknown.join_next(), if unknown.len() >= UNKNOWN_MAX => continue,
            accepted = listener.accept(), if unknown.len() < UNKNOWN_MAX => accepted,
        };
        match accepted {
            // Logs need those that are left.
            Ok((stream, from)) if Descriptors::by(&stream).too_few_for_nodes() => {
                let peer = from.ip();
                tracing::warn!(
                    %peer,
                    "Rejected a connection: too few file descriptors (ulimit -n)"
                );
            }
            Ok((stream, from)) => {
                fails = false;
                let from = canonical(from);
                let acceptor = acceptor.clone();
                unknown.spawn(async move {
                    let sorted = sort(stream, from, &acceptor);
                    if tokio::time::timeout(FIRST_BYTES_TIMEOUT, sorted).await.is_err() {
                        tracing::debug!(%from, "Closing a connection: first read timed out");
                    }
                });
            }
            Err(e) => {
                if !std::mem::replace(&mut fails, true) {
                    tracing::warn!("Failed to accept a connection on the controller listener: {e}");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn sort(socket: TcpStream, from: SocketAddr, acceptor: &Acceptor) {
    let Acceptor { tls, gate, grpc, kafka, .. } = acceptor;
    let _ = socket.set_nodelay(true);
    let mut stream = match tls {
        None => Stream::from(socket),
        Some(tls) => match accept_or_log(socket, tls, from.ip()).await {
            Some(stream) => stream,
            None => return,
        },
    };
    match identify(&mut stream, from, gate.as_ref()).await {
        Ok(Peer::Node { revoked, lifetime: None }) => {
            // The receiver is gone only when the server stops.
            _ = grpc.send(Ok(Caller { stream, cut: Some(revoked) })).await;
        }
        Ok(Peer::Node { revoked, lifetime: Some(lifetime) }) => {
            serve_alone(stream, CallCheck(None), revoked, lifetime, acceptor);
        }
        Ok(Peer::Unknown(host)) => {
            let check = CallCheck(Some(Arc::clone(&host)));
            let unproven = Box::pin(async move { host.await_timeout().await });
            serve_alone(stream, check, unproven, Duration::MAX, acceptor);
        }
        Ok(Peer::Client) => kafka(stream, from),
        Ok(Peer::Rejected) => {}
        Err(e) => tracing::debug!(%from, "Connection closed before the first request: {e}"),
    }
}

/// Gives the connection a server of its own, whose shutdown sends GOAWAY after `lifetime`. Cutting
/// it at once would lose the replies to commands that were carried out.
fn serve_alone(
    stream: Stream,
    check: CallCheck,
    revoked: Cut,
    lifetime: Duration,
    acceptor: &Acceptor,
) {
    let (open, closed) = oneshot::channel::<()>();
    let cut: Cut = Box::pin(async move {
        _ = tokio::time::timeout(lifetime.saturating_add(EXPIRY_GRACE), revoked).await;
        drop(open);
    });
    let incoming = stream::iter([Ok(Caller { stream, cut: Some(cut) })]).chain(stream::pending());
    let stopping = acceptor.stopping.clone();
    let until = Box::pin(async move {
        tokio::select! {
            () = wait_for_stop(stopping) => {}
            _ = tokio::time::timeout(lifetime, closed) => {}
        }
    });
    tokio::spawn(serve_grpc(acceptor.routes.clone(), check, incoming.boxed(), until));
}

/// Completes when a connection has to be closed.
type Cut = BoxFuture<'static, ()>;

/// Who has connected.
enum Peer {
    Node { revoked: Cut, lifetime: Option<Duration> },
    Unknown(Arc<UnknownHost>),
    Client,
    Rejected,
}

async fn identify(
    stream: &mut Stream,
    from: SocketAddr,
    gate: Option<&Arc<dyn Gate>>,
) -> io::Result<Peer> {
    let peer = from.ip();
    let reject_connection = |why: &str| {
        let why = audit::sanitize(why);
        tracing::warn!(%peer, "Failed authentication or authorization of a node on the controller \
                     listener: {why}");
        Ok(Peer::Rejected)
    };
    let mut excluded: Cut = Box::pin(pending());
    if let Some(gate) = gate
        && !gate.is_required()
        && stream.principal() == Principal::anonymous()
    {
        let is_grpc = stream.begins_with(HTTP2).await?;
        let is_provisional = gate.security() != Security::Secured;
        if !gate.admits_anonymous(peer).await {
            if is_grpc {
                return Ok(Peer::Unknown(UnknownHost::new(gate, from, is_provisional)));
            }
            if is_provisional {
                tracing::debug!(%peer, "Closing a connection: the controller has not caught up");
            } else {
                unknown_host::log_rejection(peer);
            }
            return Ok(Peer::Rejected);
        }
        if is_provisional {
            let gate = Arc::clone(gate);
            excluded = Box::pin(async move { unknown_host::await_exclusion(&*gate, peer).await });
        }
    }

    let mut attempt = Attempt::default();
    let (principal, lifetime) = match gate {
        Some(gate) if gate.is_required() && stream.begins_with(login::NODE).await? => {
            match login::accept(stream, &**gate, &mut attempt).await? {
                Ok(identity) => (identity.principal.clone(), gate.session_lifetime(&identity)),
                Err(why) => {
                    attempt.log_failure(gate.listener(), peer, &why);
                    return reject_connection(&why);
                }
            }
        }
        _ if !stream.begins_with(HTTP2).await? => return Ok(Peer::Client),
        Some(gate) if gate.is_required() => {
            attempt.log_failure(gate.listener(), peer, "gRPC without SASL");
            return reject_connection(
                "it did not authenticate; set its sasl.mechanism.controller.protocol",
            );
        }
        _ => (stream.principal(), None),
    };
    let revoked: Cut = match gate {
        Some(gate) if gate.is_member(&principal, from) => {
            Box::pin(revocation(Arc::clone(gate), principal, from))
        }
        Some(gate) if !gate.admits_host(peer).await => {
            audit::count_denial(ResourceKind::Cluster);
            return reject_connection(&format!(
                "{principal} lacks CLUSTER_ACTION on the cluster; if it is a node, run \
                 kafka-acls.sh --add --cluster --operation ClusterAction --allow-principal \
                 {principal} --allow-host {}",
                peer.to_canonical()
            ));
        }
        // A host is checked once: an outage of DNS must not break the quorum.
        _ => Box::pin(pending()),
    };
    let by_crl = handshake::revocation(stream, peer);
    let revoked = Box::pin(async move {
        tokio::select! {
            () = revoked => {}
            () = by_crl => {}
            () = excluded => {}
        }
    });
    Ok(Peer::Node { revoked, lifetime })
}

/// Completes when `principal` is no longer admitted.
async fn revocation(gate: Arc<dyn Gate>, principal: Principal, from: SocketAddr) {
    while gate.is_member(&principal, from) {
        tokio::time::sleep(RECHECK).await;
    }
    let peer = from.ip();
    if gate.admits_host(peer).await {
        pending::<()>().await;
    }
    audit::count_denial(ResourceKind::Cluster);
    tracing::warn!(%peer, "Closing a node's connection: {principal} has lost CLUSTER_ACTION");
}

/// A connection as gRPC's server takes it.
struct Caller {
    stream: Stream,
    /// `None` once it has completed.
    cut: Option<Cut>,
}

impl Connected for Caller {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Caller {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // The server always waits for the next frame, so this also ends idle connections.
        if self.cut.as_mut().is_none_or(|cut| cut.as_mut().poll(cx).is_ready()) {
            self.cut = None;
            return Poll::Ready(Err(io::ErrorKind::PermissionDenied.into()));
        }
        Pin::new(&mut self.stream).poll_read(cx, to)
    }
}

impl AsyncWrite for Caller {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl ControllerListener {
    /// Where it listens.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Stops accepting, ends all streams, and waits until the tasks are gone.
    pub async fn shutdown(mut self) {
        // Nobody listens any more if the tasks have ended already.
        let _ = self.stop.send(true);
        // Open streams have no end of their own.
        let deadline = tokio::time::sleep(Duration::from_millis(200));
        tokio::pin!(deadline);
        loop {
            tokio::select! {
                next = self.tasks.join_next() => if next.is_none() { return },
                () = &mut deadline => break,
            }
        }
        self.tasks.shutdown().await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn frames_are_told_from_http2() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (seen, mut frames) = mpsc::unbounded_channel();
        let kafka: KafkaConnections = Arc::new(move |stream, _| seen.send(stream).unwrap());
        let serving = serve(listener, None, None, Routes::default(), kafka).unwrap();
        let mut frame = TcpStream::connect(serving.local_addr()).await.unwrap();
        frame.write_all(b"PR").await.unwrap();
        frame.write_all(b"Xrest").await.unwrap();
        let mut received = frames.recv().await.unwrap();
        let mut bytes = [0; 7];
        received.read_exact(&mut bytes).await.unwrap();
        assert_eq!(&bytes, b"PRXrest", "nothing was taken");

        let mut http = TcpStream::connect(serving.local_addr()).await.unwrap();
        http.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
        http.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
        let mut settings = [0; 9];
        http.read_exact(&mut settings).await.unwrap();
        assert_eq!(settings[3], 4, "the server sends its SETTINGS frame");
        serving.shutdown().await;
    }
}
