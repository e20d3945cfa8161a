//! A connection as it is or under TLS, for whoever reads and writes it as one stream of bytes.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use super::tls::Session;
use crate::base::Principal;

/// A socket, and what TLS remembers of it.
#[derive(Debug)]
pub struct Stream {
    pub(super) socket: TcpStream,
    /// `None` where bytes go as they are.
    pub(super) tls: Option<Box<Session>>,
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Self {
        Self { socket, tls: None }
    }
}

impl Stream {
    /// Who the other side is by its certificate; nobody known without one.
    #[must_use]
    pub fn principal(&self) -> Principal {
        self.tls.as_ref().map_or_else(Principal::anonymous, |tls| tls.principal.clone())
    }

    /// Whether the first bytes that come are `word`. None is taken.
    ///
    /// # Errors
    /// The stream ends or breaks before.
    pub async fn begins_with(&mut self, word: &[u8]) -> io::Result<bool> {
        let Self { socket, tls } = self;
        let Some(tls) = tls else { return peek(socket, word).await };
        while tls.peek().len() < word.len() && word.starts_with(tls.peek()) {
            let more = poll_fn(|cx| tls.poll_more(socket, cx, &mut ReadBuf::new(&mut [])));
            if more.await? && tls.peek().len() < word.len() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(tls.peek().starts_with(word))
    }

    /// Sends what is encrypted already.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(tls) = &mut self.tls else { return Poll::Ready(Ok(())) };
        while tls.has_output() {
            match tls.send(&self.socket) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    ready!(self.socket.poll_write_ready(cx))?;
                }
                Err(e) if e.kind() != io::ErrorKind::Interrupted => return Poll::Ready(Err(e)),
                _ => {}
            }
        }
        Poll::Ready(Ok(()))
    }
}

async fn peek(socket: &TcpStream, word: &[u8]) -> io::Result<bool> {
    let mut first = vec![0; word.len()];
    loop {
        let n = socket.peek(&mut first).await?;
        let seen = first.get(..n).unwrap_or_default();
        if n == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if n == word.len() || !word.starts_with(seen) {
            return Ok(seen == word);
        }
        // A part of the word is there: readiness would be reported at once, so pause.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { socket, tls } = &mut *self;
        match tls {
            None => Pin::new(socket).poll_read(cx, to),
            Some(tls) => tls.poll_read(socket, cx, to),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.tls.is_none() {
            return Pin::new(&mut self.socket).poll_write_vectored(cx, pieces);
        }
        ready!(self.poll_send(cx))?;
        let Some(tls) = &mut self.tls else { return Poll::Ready(Ok(0)) };
        tls.encrypt(pieces)?;
        // What the socket does not take now goes with the next write, or when it is flushed.
        if let Poll::Ready(Err(e)) = self.poll_send(cx) {
            return Poll::Ready(Err(e));
        }
        Poll::Ready(Ok(pieces.iter().map(|piece| piece.len()).sum()))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(tls) = &mut self.tls {
            tls.end();
        }
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

/// Completes soon after the peer has closed `socket`, without reading from it.
pub(super) async fn closed(socket: &TcpStream) {
    // Unread requests keep the socket ready, so it is polled. Short work is never cancelled.
    const PAUSE: Duration = Duration::from_millis(250);
    loop {
        tokio::time::sleep(PAUSE).await;
        let ready = socket.ready(tokio::io::Interest::READABLE).await;
        if !ready.is_ok_and(|ready| !ready.is_read_closed()) {
            return;
        }
    }
}

/// Calls `write`, even if the reactor has the socket as full. The kernel reports a socket as writable
/// only when a third of its buffer is free, so a slow reader would look like a stalled one (`pace`).
pub(super) fn write_now(
    socket: &TcpStream,
    mut write: impl FnMut() -> io::Result<usize>,
) -> io::Result<usize> {
    let mut is_tried = false;
    let result = socket.try_io(tokio::io::Interest::WRITABLE, || {
        is_tried = true;
        write()
    });
    if is_tried { result } else { write() }
}
