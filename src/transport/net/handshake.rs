//! The beginning of TLS. Its signatures take a processor a hundred times as long as a small request: they
//! are made on threads that may wait, few at a time, so that a thousand clients that come at once do not
//! hold up those that are there.

use std::{io, net::IpAddr, time::Duration};

use rustls::Connection;
use tokio::{
    io::{AsyncReadExt as _, ReadBuf},
    net::TcpStream,
    time::{Instant, timeout_at},
};
use tracing::{debug, warn};

use super::{
    stream::{self, Stream},
    tls::Session,
};
use crate::{
    sched::{Class, Flow, pool::HANDSHAKES},
    security::{
        audit,
        tls::{Client, Server, explain},
    },
};

/// Whoever has not done its part by then is left. The time in our queue does not count.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);
/// Bytes that are taken in at a time: nothing large is held for somebody who is not known.
const STEP_BYTES: usize = 4 * 1024;

/// How often an open connection looks whether the CRLs have changed.
const REVOCATION_INTERVAL: Duration = Duration::from_secs(2);

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The two sides do not agree, or one does not believe the other.
    #[error("{0}")]
    Rejected(String),
    /// The connection broke.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<rustls::Error> for Failure {
    fn from(e: rustls::Error) -> Self {
        Self::Rejected(explain(&e))
    }
}

/// Begins TLS with who connected.
///
/// # Errors
/// Why it does not come about.
pub async fn accept(socket: TcpStream, tls: &Server) -> Result<Stream, Failure> {
    let (socket, mut session) = shake_hands(socket, tls.begin()?.into()).await?;
    let shown = session.connection().peer_certificates();
    (session.principal, session.admitted) =
        (tls.principal(shown).map_err(Failure::Rejected)?, tls.admitted(shown));
    Ok(Stream { socket, tls: Some(Box::new(session)) })
}

/// Begins TLS with the `host` that was connected to.
///
/// # Errors
/// Why it does not come about.
pub async fn connect(socket: TcpStream, host: &str, tls: &Client) -> Result<Stream, Failure> {
    // Taken first: the lists may change during the handshake.
    let checked = tls.crl_generation();
    let (socket, mut session) = shake_hands(socket, tls.begin(host)?.into()).await?;

    let shown = checked.zip(session.connection().peer_certificates());
    session.server = shown.map(|(checked, shown)| (tls.admitted(shown), checked));
    Ok(Stream { socket, tls: Some(Box::new(session)) })
}

/// As [`accept`]; a handshake failure is logged.
pub async fn accept_or_log(socket: TcpStream, tls: &Server, peer: IpAddr) -> Option<Stream> {
    // The peer's port is left out, as it is another each time: its next try is no other cause.
    let listener = tls.listener();
    match accept(socket, tls).await {
        Ok(stream) => return Some(stream),
        Err(Failure::Rejected(why)) => audit::log_handshake_failure(listener, peer, &why),
        // Whoever looks whether the port is open goes away, too.
        Err(Failure::Io(e)) => {
            debug!(listener, %peer, "Connection closed before the SSL handshake: {e}")
        }
    }
    None
}

/// Completes, and logs it, when the certificate that the client of `stream` presented is revoked.
pub fn revocation(stream: &Stream, peer: IpAddr) -> impl Future<Output = ()> + Send + use<> {
    let admitted = stream.tls.as_ref().and_then(|tls| tls.admitted.clone());
    async move {
        let Some(admitted) = admitted else { return std::future::pending().await };
        // The first check is unconditional: the lists may have changed during the handshake.
        let mut checked = 0;
        loop {
            tokio::time::sleep(REVOCATION_INTERVAL).await;
            let generation = admitted.generation();
            if std::mem::replace(&mut checked, generation) == generation {
                continue;
            }
            let admitted = admitted.clone();
            if let Ok(Some(subject)) = HANDSHAKES.run(move || admitted.revoked_subject()).await {
                let subject = audit::sanitize(&subject);
                warn!(%peer, "Closing connection: the certificate of \"{subject}\" is revoked");
                return;
            }
        }
    }
}

async fn shake_hands(
    mut socket: TcpStream,
    connection: Connection,
) -> Result<(TcpStream, Session), Failure> {
    let is_server = matches!(connection, Connection::Server(_));
    // Whoever connects has a timeout of their own.
    let mut deadline = is_server.then(|| Instant::now() + HANDSHAKE_TIMEOUT);
    // Later steps may have an alert to report, or the first request.
    let mut may_cancel = is_server;
    let (mut session, mut received) = (Session::new(connection), vec![0; STEP_BYTES]);
    loop {
        before(deadline, send(&mut session, &socket)).await?;
        if !session.connection().is_handshaking() {
            return Ok((socket, session));
        }
        let n = before(deadline, socket.read(&mut received)).await?;
        if n == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }

        let queued_at = Instant::now();
        let step = HANDSHAKES.run(move || {
            let step = received.get(..n).unwrap_or_default();
            let done = session.take_in(step, &mut ReadBuf::new(&mut []));
            (session, received, done)
        });
        let done;
        (session, received, done) = tokio::select! {
            biased;
            step = Box::pin(step) => step.map_err(io::Error::other)?,
            () = stream::closed(&socket), if may_cancel => {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        };
        deadline = deadline.map(|deadline| deadline + queued_at.elapsed());
        if session.has_output() && std::mem::take(&mut may_cancel) {
            Flow::current().inspect(|flow| flow.set_class(Class::Handshake));
        }

        if let Err(e) = done {
            // The other side is sent the reason, if it still listens.
            _ = session.send(&socket);
            return Err(e.into());
        }
    }
}

async fn before<T>(
    deadline: Option<Instant>,
    io: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    match deadline {
        Some(deadline) => timeout_at(deadline, io).await?,
        None => io.await,
    }
}

async fn send(session: &mut Session, socket: &TcpStream) -> io::Result<()> {
    while session.has_output() {
        match session.send(socket) {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => socket.writable().await?,
            Err(e) if e.kind() != io::ErrorKind::Interrupted => return Err(e),
            _ => {}
        }
    }
    Ok(())
}
