//! A client for frames: connects, sends requests, awaits responses in order. For the self-test of
//! listeners, and for requests between brokers.

use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use rustix::net::sockopt;
use tokio::{
    net::TcpSocket,
    time::{Instant, timeout, timeout_at},
};

use super::{
    Credentials, NetError,
    dial::{self, MoveWatch},
    handshake::{self, Failure},
    memory::Memory,
    own_sockets::OwnSocket,
    reader::FrameReader,
    resolver,
    steps::{Step, Steps},
    stream::Stream,
    writer::{Flushed, Writer},
};
use crate::wire::Chunk;

/// A connection on which nothing comes is probed as often.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// It is given up when nothing was acknowledged for so long.
const SILENCE_MS: u32 = 5_000;
/// A response that grows by this within the request timeout gets that time again. On a thin link,
/// its retry would take just as long.
const PROGRESS_BYTES: usize = 64 << 10;

/// The options of a client.
#[derive(Debug, Clone)]
pub struct PeerConfig {
    /// Time to connect, after the name has been looked up.
    pub connect_timeout: Duration,
    /// Time for a response to come whole (`request.timeout.ms`).
    pub request_timeout: Duration,
    /// Longest response, without its length.
    pub frame_bytes_max: usize,
    /// Receive buffer of the socket in bytes (`replica.socket.receive.buffer.bytes`); `None`
    /// leaves it to the system.
    pub receive_buffer_bytes: Option<u32>,
    /// Where the memory of large responses is counted.
    pub memory: Arc<Memory>,
    /// How to come in.
    pub credentials: Credentials,
    /// Where connecting reports its progress.
    pub steps: Steps,
    /// Whether it carries only a broker's own requests, and none of a user.
    pub is_broker: bool,
}

impl PeerConfig {
    /// Ten seconds to connect, thirty for a response of at most 100 MiB, memory of its own.
    #[must_use]
    pub fn new() -> Self {
        let frame_bytes_max = 100 * 1024 * 1024;
        Self {
            connect_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(30),
            frame_bytes_max,
            receive_buffer_bytes: None,
            memory: Arc::new(Memory::new(0, frame_bytes_max)),
            credentials: Credentials::default(),
            steps: Steps::default(),
            is_broker: false,
        }
    }

    /// As [`Self::new`], for a broker that may call itself: see [`super::own_sockets`].
    #[must_use]
    pub fn of_broker() -> Self {
        Self { is_broker: true, ..Self::new() }
    }
}

impl Default for PeerConfig {
    fn default() -> Self {
        Self::new()
    }
}

/// A connection to a peer. After an error it is of no further use; dropping it closes it.
#[derive(Debug)]
pub struct PeerClient {
    address: String,
    origin: Box<Origin>,
    stream: Stream,
    reader: FrameReader,
    writer: Writer,
    /// Correlation ids of the responses that are to come, in order.
    awaited: VecDeque<i32>,
    request_timeout: Duration,
    pub(super) credentials: Credentials,
    /// When to log in again, where logins end after a time.
    pub(super) login_due: Option<Instant>,
}

/// What is needed to connect again.
#[derive(Debug)]
struct Origin {
    host: String,
    port: u16,
    config: PeerConfig,
    watch: MoveWatch,
    _listed: Option<OwnSocket>,
}

impl PeerClient {
    /// Connects to the first address of `host` that responds, and logs in.
    ///
    /// # Errors
    /// `Connect` or `Tls`; with a login those of [`PeerClient::call`], too, and `Login`.
    pub async fn connect(host: &str, port: u16, config: &PeerConfig) -> Result<Self, NetError> {
        let address = format!("{host}:{port}");
        let host = resolver::unbracketed(host);
        let stream = match Box::pin(open(host, port, config)).await {
            Ok(stream) => stream,
            Err(Failure::Rejected(why)) => return Err(NetError::Tls { address, why }),
            Err(Failure::Io(source)) => return Err(NetError::Connect { address, source }),
        };

        let origin = Box::new(Origin {
            host: host.to_owned(),
            port,
            config: config.clone(),
            watch: MoveWatch::default(),
            _listed: config.is_broker.then(|| OwnSocket::register(&stream.socket)).flatten(),
        });
        let mut peer = Self {
            address,
            origin,
            stream,
            reader: FrameReader::new(Arc::clone(&config.memory), config.frame_bytes_max),
            writer: Writer::default(),
            awaited: VecDeque::new(),
            request_timeout: config.request_timeout,
            credentials: config.credentials.clone(),
            login_due: None,
        };
        peer.log_in().await?;
        if let Some(user) = &config.credentials.acts_as {
            Box::pin(peer.act_as(user)).await?;
        }

        // Only now: an authentication cannot continue on another connection.
        peer.origin.watch = MoveWatch::start(host, &peer.stream.socket);
        Ok(peer)
    }

    /// Host and port as they were given.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Responses that are to come.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.awaited.len()
    }

    /// Sends a request frame, its length in front, and awaits the response to it: a frame without
    /// its length, which begins with the correlation id.
    ///
    /// # Errors
    /// `TimedOut`, `Broken`, `BadResponse`.
    pub async fn call(&mut self, request: Vec<Chunk>) -> Result<Bytes, NetError> {
        self.send(request).await?;
        self.receive().await
    }

    /// Sends a request frame, its length in front, without awaiting the response.
    ///
    /// # Errors
    /// `TimedOut`, `Broken`; `BadResponse` if `request` is no request; `Login`.
    pub async fn send(&mut self, request: Vec<Chunk>) -> Result<(), NetError> {
        if self.awaited.is_empty() && self.origin.watch.has_moved() {
            self.follow_move().await;
        }
        if self.awaited.is_empty() && self.login_due.is_some_and(|at| at <= Instant::now()) {
            self.login_due = None;
            let watch = std::mem::take(&mut self.origin.watch);
            Box::pin(self.log_in()).await?;
            self.origin.watch = watch;
        }
        let Some(id) = correlation_id(&request) else {
            return Err(self.bad_response("nothing: the request has no header".to_owned()));
        };
        self.writer.push(request);
        let within = self.request_timeout;
        match timeout(within, flush(&mut self.writer, &mut self.stream)).await {
            Ok(Ok(())) => self.awaited.push_back(id),
            Ok(Err(source)) => return Err(self.broken(source)),
            Err(_) => return Err(timed_out(self.address.clone(), within)),
        }
        Ok(())
    }

    /// Awaits the response to the oldest request that has none.
    ///
    /// # Errors
    /// `TimedOut`, `Broken`; `BadResponse` if nothing was sent, or another response comes.
    pub async fn receive(&mut self) -> Result<Bytes, NetError> {
        let Some(want) = self.awaited.front().copied() else {
            return Err(self.bad_response("nothing: no request is awaiting a response".to_owned()));
        };
        let within = self.request_timeout;
        let frame = loop {
            let before = self.reader.held_len();
            if let Ok(frame) = timeout(within, self.frame()).await {
                break frame?;
            }
            if self.reader.held_len() < before + PROGRESS_BYTES {
                return Err(timed_out(self.address.clone(), within));
            }
        };
        self.awaited.pop_front();
        match frame.first_chunk().map(|b| i32::from_be_bytes(*b)) {
            Some(id) if id == want => Ok(frame),
            id => Err(self
                .bad_response(format!("a response with correlation ID {id:?} instead of {want}"))),
        }
    }

    /// Replaces the connection with one to the name's new address, or keeps it if that fails.
    /// Boxed, because connecting sends requests.
    fn follow_move(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Origin { host, port, config, watch, .. } = &mut *self.origin;
            *watch = MoveWatch::start(host, &self.stream.socket);
            let connecting = Self::connect(host, *port, config);
            let replaced = timeout(dial::MOVE_TIMEOUT, connecting).await;
            if let Ok(Ok(peer)) = replaced {
                *self = peer;
            }
        })
    }

    async fn frame(&mut self) -> Result<Bytes, NetError> {
        loop {
            match self.reader.next_frame() {
                // The budget covers reading; what is kept of the response is the caller's.
                Ok(Some(frame)) => return Ok(frame.bytes),
                Ok(None) => {}
                Err(e) => return Err(self.bad_response(e.to_string())),
            }
            match self.reader.fill(&mut self.stream).await {
                Ok(0) => return Err(self.broken(io::ErrorKind::UnexpectedEof.into())),
                Ok(_) => {}
                Err(source) => return Err(self.broken(source)),
            }
        }
    }

    fn broken(&self, source: io::Error) -> NetError {
        // Only after a client thinks that it is in may a server say that its certificate does not do.
        if source.kind() == io::ErrorKind::InvalidData {
            return NetError::Tls { address: self.address.clone(), why: source.to_string() };
        }
        NetError::Broken { address: self.address.clone(), source }
    }

    pub(super) fn bad_response(&self, what: String) -> NetError {
        NetError::BadResponse { address: self.address.clone(), what }
    }
}

fn timed_out(address: String, within: Duration) -> NetError {
    NetError::TimedOut { address, ms: within.as_millis() }
}

async fn open(host: &str, port: u16, config: &PeerConfig) -> Result<Stream, Failure> {
    let addresses = resolver::resolve(host, port).await?;
    let deadline = Instant::now() + config.connect_timeout;
    let late = |step: &str| {
        let ms = config.connect_timeout.as_millis();
        io::Error::new(io::ErrorKind::TimedOut, format!("the {step} timed out after {ms} ms"))
    };

    let prepare = |socket: &TcpSocket| {
        if let Some(bytes) = config.receive_buffer_bytes {
            socket.set_recv_buffer_size(bytes)?;
        }
        notice_silence(socket)
    };
    let step = config.steps.begin(Step::Tcp);
    let socket = timeout_at(deadline, dial::connect_any(addresses, prepare)).await;
    let socket = socket.map_err(|_| late("TCP connection"))??;
    step.succeed();

    let Some(tls) = &config.credentials.tls else { return Ok(socket.into()) };
    let step = config.steps.begin(Step::Tls);
    let stream = timeout_at(deadline, handshake::connect(socket, host, tls)).await;
    stream.map_err(|_| late("TLS handshake"))?.inspect(|_| step.succeed())
}

/// Has the connection end soon after the other side falls silent. TCP alone tries ever more rarely: after
/// a network was cut for 13 s, its next try may be 12 s after it is whole again.
fn notice_silence(socket: &TcpSocket) -> io::Result<()> {
    socket.set_keepalive(true)?;
    sockopt::set_tcp_keepidle(socket, PROBE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(socket, PROBE_INTERVAL)?;
    super::system::set_user_timeout(socket, SILENCE_MS)
}

async fn flush(writer: &mut Writer, stream: &mut Stream) -> io::Result<()> {
    loop {
        match writer.flush(&stream.socket, stream.tls.as_deref_mut())? {
            Flushed::Done => return Ok(()),
            Flushed::Full => stream.socket.writable().await?,
            Flushed::SliceEnded => tokio::task::yield_now().await,
            Flushed::Cold => writer.warm().await?,
        }
    }
}

/// The correlation id of a request frame: after length, API key and version.
fn correlation_id(request: &[Chunk]) -> Option<i32> {
    let Some(Chunk::Bytes(head)) = request.first() else { return None };
    head.get(8..)?.first_chunk().map(|b| i32::from_be_bytes(*b))
}
