//! The way to another controller's listener, as a port: TCP in production, with TLS or without, and a
//! simulated network in tests. Uses `net`.

use std::{
    fmt,
    future::Future,
    io,
    pin::Pin,
    sync::{Arc, atomic::AtomicUsize},
    task::{Context, Poll},
    time::Duration,
};

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::{
    codegen::{Service, http::Uri},
    transport::{Channel, Endpoint},
};

use crate::{
    net::{
        dial::{self, MoveWatch},
        handshake::{self, Failure},
        resolver,
        steps::{Step, Steps},
    },
    quorum::{settings::QuorumTimeouts, statistics::Metered, types::BadMessage},
    sched::threads,
    security::tls::Client,
};

/// Short, because TCP repeats a lost SYN ever more rarely, and a network that has healed would wait.
const TCP_TIMEOUT: Duration = Duration::from_secs(2);
/// For the look-up, TCP, TLS and SASL together: Kafka's `socket.connection.setup.timeout.ms`.
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);

/// An open connection.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

/// Connects to controllers.
pub trait Dial: Send + Sync + fmt::Debug {
    /// Connects to `authority` (`host:port`). `ConnectionRefused` says that nobody listens there.
    /// The progress is reported to `steps`.
    fn dial(
        &self,
        authority: String,
        steps: Steps,
    ) -> BoxFuture<'static, io::Result<Box<dyn Connection>>>;
}

/// Connects by TCP.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpDial;

impl Dial for TcpDial {
    fn dial(
        &self,
        authority: String,
        steps: Steps,
    ) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        Box::pin(async move {
            let (host, port) = split(&authority)?;
            let stream = connect(host, port, &steps).await?;
            let watch = MoveWatch::start(host, &stream);
            Ok(Box::new(Watched { stream, watch }) as Box<dyn Connection>)
        })
    }
}

/// Connects by TCP and speaks TLS.
#[derive(Debug, Clone)]
pub struct TlsDial(pub Arc<Client>);

impl Dial for TlsDial {
    fn dial(
        &self,
        authority: String,
        steps: Steps,
    ) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let tls = Arc::clone(&self.0);
        Box::pin(async move {
            let (host, port) = split(&authority)?;
            let socket = connect(host, port, &steps).await?;
            let watch = MoveWatch::start(host, &socket);
            let step = steps.begin(Step::Tls);
            match handshake::connect(socket, host, &tls).await.inspect(|_| step.succeed()) {
                Ok(stream) => Ok(Box::new(Watched { stream, watch }) as Box<dyn Connection>),
                Err(Failure::Rejected(why)) => Err(io::Error::new(io::ErrorKind::InvalidData, why)),
                Err(Failure::Io(e)) => Err(e),
            }
        })
    }
}

async fn connect(host: &str, port: u16, steps: &Steps) -> io::Result<tokio::net::TcpStream> {
    let addresses = resolver::resolve(host, port).await?;
    let step = steps.begin(Step::Tcp);
    let opened = tokio::time::timeout(TCP_TIMEOUT, dial::connect_any(addresses, |_| Ok(()))).await;
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, "the TCP connection timed out");
    opened.map_err(late)?.inspect(|_| step.succeed())
}

fn split(authority: &str) -> io::Result<(&str, u16)> {
    let parts = authority.rsplit_once(':');
    let parts =
        parts.and_then(|(host, port)| Some((resolver::unbracketed(host), port.parse().ok()?)));
    parts.ok_or_else(|| io::Error::other(format!("{authority} is not host:port")))
}

/// A connection that breaks when its name has moved, so that its channel connects again.
struct Watched<S> {
    stream: S,
    watch: MoveWatch,
}

impl<S: Connection> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.watch.has_moved() {
            return Poll::Ready(Err(io::Error::other("its name resolves to another address")));
        }
        Pin::new(&mut self.stream).poll_read(cx, to)
    }
}

impl<S: Connection> AsyncWrite for Watched<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

fn timed_out(authority: &str) -> io::Error {
    let dns = split(authority).ok().and_then(|(host, _)| resolver::explain_timeout(host));
    io::Error::new(
        io::ErrorKind::TimedOut,
        dns.as_deref().unwrap_or("the TLS or SASL handshake timed out"),
    )
}

/// Dials for a gRPC channel.
#[derive(Debug, Clone)]
struct Connector {
    dial: Arc<dyn Dial>,
    authority: String,
    timeout: Duration,
    metered: Option<Arc<AtomicUsize>>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Connection>>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let dialled = self.dial.dial(self.authority.clone(), Steps::default());
        let (timeout, metered) = (self.timeout, self.metered.clone());
        let authority = self.authority.clone();
        Box::pin(async move {
            let dialled = tokio::time::timeout(timeout, dialled).await;
            let mut connection = dialled.map_err(|_| timed_out(&authority))??;
            if let Some(received) = metered {
                connection = Box::new(Metered { connection, received });
            }
            Ok(TokioIo::new(connection))
        })
    }
}

/// A channel to `authority` (`host:port`) that connects at its first use and again whenever it
/// broke. With `metered`, its bytes count as traffic of the quorum, and there as they arrive.
///
/// # Errors
/// Host and port make no address.
pub(crate) fn channel(
    dial: &Arc<dyn Dial>,
    authority: &str,
    timeouts: &QuorumTimeouts,
    metered: Option<Arc<AtomicUsize>>,
) -> Result<Channel, BadMessage> {
    // A peer that went silent must not hold a call for longer than a request may take.
    let silence = timeouts.request.max(Duration::from_secs(1));
    let endpoint = Endpoint::from_shared(format!("http://{authority}"))
        .map_err(|_| BadMessage("controller address"))?
        .http2_keep_alive_interval(silence)
        .keep_alive_timeout(silence);
    let (dial, authority) = (Arc::clone(dial), authority.to_owned());
    // Heartbeats share the channel's tasks with whoever needed it first.
    let control = threads::control();
    let _entered = control.enter();
    Ok(endpoint.connect_with_connector_lazy(Connector {
        dial,
        authority,
        timeout: timeouts.request.max(SETUP_TIMEOUT),
        metered,
    }))
}
