//! The beginning of TLS. Its signatures take a processor a hundred times as long as a small request: they
//! are made on threads that may wait, few at a time, so that a thousand clients that come at once do not
//! hold up those that are there.

use std::{io, net::IpAddr, sync::LazyLock, thread::available_parallelism, time::Duration};

use rustls::Connection;
use tokio::{
    io::{AsyncReadExt as _, ReadBuf},
    net::TcpStream,
    sync::Semaphore,
    time::timeout,
};
use tracing::{debug, warn};

use super::{stream::Stream, tls::Session};
use crate::security::{
    audit,
    tls::{Client, Server, explain},
};

/// Whoever has not done its part by then is left.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);
/// Bytes that are taken in at a time: nothing large is held for somebody who is not known.
const STEP_BYTES: usize = 4 * 1024;

/// How often an open connection looks whether the CRLs have changed.
const REVOCATION_INTERVAL: Duration = Duration::from_secs(2);

/// Half of the processors, at least one, may be at it.
static AT_ONCE: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new((available_parallelism().map_or(1, usize::from) / 2).max(1)));

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The two sides do not agree, or one does not believe the other.
    #[error("{0}")]
    Refused(String),
    /// The connection broke.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<rustls::Error> for Failure {
    fn from(e: rustls::Error) -> Self {
        Self::Refused(explain(&e))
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
        (tls.principal(shown).map_err(Failure::Refused)?, tls.admitted(shown));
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

/// As [`accept`], in time; what keeps TLS from coming about is told.
pub async fn accept_or_tell(socket: TcpStream, tls: &Server, peer: IpAddr) -> Option<Stream> {
    // The peer's port is left out, as it is another each time: its next try is no other cause.
    let listener = tls.listener();
    match timeout(HANDSHAKE_TIMEOUT, accept(socket, tls)).await {
        Ok(Ok(stream)) => return Some(stream),
        Ok(Err(Failure::Refused(why))) => audit::log_handshake_failure(listener, peer, &why),
        // Whoever looks whether the port is open goes away, too.
        Ok(Err(Failure::Io(e))) => {
            debug!(listener, %peer, "Connection closed before the SSL handshake: {e}")
        }
        Err(_) => {
            debug!(listener, %peer, "Connection closed: timed out waiting for the SSL handshake")
        }
    }
    None
}

/// Completes, and logs it, when the certificate that the client of `stream` presented is revoked.
#[doc(hidden)]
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
            // In a task of its own, like a step of the handshake.
            let check = tokio::spawn(async move {
                let _turn = AT_ONCE.acquire().await;
                tokio::task::spawn_blocking(move || admitted.revoked_subject()).await
            });
            if let Ok(Ok(Some(subject))) = check.await {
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
    let (mut session, mut received) = (Session::new(connection), vec![0; STEP_BYTES]);
    loop {
        send(&mut session, &socket).await?;
        if !session.connection().is_handshaking() {
            return Ok((socket, session));
        }
        let n = socket.read(&mut received).await?;
        if n == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        // In a task of its own: who waits for a connection may leave its future alone for a while, which
        // must not keep the turn of others meanwhile.
        let step = tokio::spawn(async move {
            let _turn = AT_ONCE.acquire().await;
            tokio::task::spawn_blocking(move || {
                let step = received.get(..n).unwrap_or_default();
                let done = session.take_in(step, &mut ReadBuf::new(&mut []));
                (session, received, done)
            })
            .await
        });
        let done;
        (session, received, done) =
            step.await.map_err(io::Error::other)?.map_err(io::Error::other)?;
        if let Err(e) = done {
            // The other side is told why, if it still listens.
            _ = session.send(&socket);
            return Err(e.into());
        }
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
