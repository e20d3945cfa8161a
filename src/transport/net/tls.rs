//! TLS over one socket: bytes of the socket in, bytes for the socket out. Nothing waits here but
//! [`Session::poll_read`]. The handshake is `handshake`'s.

use std::{
    cell::RefCell,
    io::{self, BufRead as _, IoSlice, Write},
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, BytesMut};
use rustls::Connection;
use tokio::{
    io::{AsyncRead, ReadBuf},
    net::TcpStream,
};

use crate::{
    base::Principal,
    security::{
        audit,
        tls::{Admitted, explain},
    },
};

/// Bytes that are read from a socket at most at a time: several records.
const READ_BYTES_MAX: usize = 128 * 1024;
/// No read requests fewer: what is left over waits here.
const READ_BYTES_MIN: usize = 4 * 1024;

thread_local! {
    /// What comes from a socket is decrypted at once: a thread needs one buffer for that.
    static ENCRYPTED: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// The state of TLS on one connection.
#[derive(Debug)]
pub(super) struct Session {
    connection: Connection,
    /// Who the other side is by its certificate.
    pub(super) principal: Principal,
    /// The client's certificate, where CRLs apply.
    pub(super) admitted: Option<Admitted>,
    /// The same of a server, and the generation of the CRLs that it was last checked against.
    pub(super) server: Option<(Admitted, u64)>,
    /// Decrypted bytes for which there was no room: no more than a record, and for a moment.
    left_over: BytesMut,
    /// The other side said that nothing follows.
    ended: bool,
}

impl Session {
    pub(super) fn new(mut connection: Connection) -> Self {
        // How much waits is the writer's to say.
        connection.set_buffer_limit(None);
        Self {
            connection,
            principal: Principal::anonymous(),
            admitted: None,
            server: None,
            left_over: BytesMut::new(),
            ended: false,
        }
    }

    pub(super) fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Takes in what came from the socket. What it says goes to `to`, as far as there is room.
    ///
    /// # Errors
    /// It is not what the other side may send. An alert waits to be sent.
    pub(super) fn take_in(
        &mut self,
        mut encrypted: &[u8],
        to: &mut ReadBuf<'_>,
    ) -> Result<(), rustls::Error> {
        while !encrypted.is_empty() && !self.ended {
            // Reading from memory fails only where decrypted bytes are in the way, and they are not.
            let read = self.connection.read_tls(&mut encrypted);
            read.map_err(|e| rustls::Error::General(e.to_string()))?;
            self.ended = self.connection.process_new_packets()?.peer_has_closed();
            let mut reader = self.connection.reader();
            while let Ok(decrypted) = reader.fill_buf()
                && !decrypted.is_empty()
            {
                let (now, later) = decrypted.split_at(decrypted.len().min(to.remaining()));
                to.put_slice(now);
                self.left_over.extend_from_slice(later);
                let n = decrypted.len();
                reader.consume(n);
            }
        }
        Ok(())
    }

    /// Decrypted bytes that wait to be read.
    pub(super) fn peek(&self) -> &[u8] {
        &self.left_over
    }

    /// Reads from the socket until there are decrypted bytes, or the stream ends.
    pub(super) fn poll_read(
        &mut self,
        socket: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.left_over.is_empty() {
            let n = to.remaining().min(self.left_over.len());
            to.put_slice(self.left_over.get(..n).unwrap_or_default());
            self.left_over.advance(n);
            if self.left_over.is_empty() {
                self.left_over = BytesMut::new();
            }
            return Poll::Ready(Ok(()));
        }
        if to.remaining() == 0 {
            return Poll::Ready(Ok(()));
        }
        let before = to.filled().len();
        while to.filled().len() == before && !ready!(self.poll_more(socket, cx, to))? {}
        Poll::Ready(Ok(()))
    }

    /// Reads from the socket once. What it says goes to `to`, and waits where there is no room. Whether
    /// nothing follows.
    pub(super) fn poll_more(
        &mut self,
        socket: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<bool>> {
        if self.ended {
            return Poll::Ready(Ok(true));
        }
        self.check_server()?;
        let want = to.remaining().clamp(READ_BYTES_MIN, READ_BYTES_MAX);
        ENCRYPTED.with_borrow_mut(|buffer| {
            buffer.resize(buffer.len().max(want), 0);
            let mut encrypted = ReadBuf::new(buffer.get_mut(..want).unwrap_or_default());
            ready!(Pin::new(socket).poll_read(cx, &mut encrypted))?;
            let taken = self.take_in(encrypted.filled(), to);
            taken.map_err(|e| io::Error::new(io::ErrorKind::InvalidData, explain(&e)))?;
            Poll::Ready(Ok(encrypted.filled().is_empty()))
        })
    }

    /// Nothing is read from a server that was revoked since the handshake: it may not have the CRL,
    /// and so would not close the connection. The chain is verified only when the CRLs change.
    fn check_server(&mut self) -> io::Result<()> {
        let Some((server, checked)) = &mut self.server else { return Ok(()) };
        let generation = server.generation();
        if generation != *checked
            && let Some(subject) = server.revoked_subject()
        {
            let why = format!("the certificate of \"{}\" is revoked", audit::sanitize(&subject));
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        *checked = generation;
        Ok(())
    }

    /// Encrypts `pieces`, all of them.
    ///
    /// # Errors
    /// The keys are used up: the connection cannot go on.
    pub(super) fn encrypt(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<()> {
        let bytes: usize = pieces.iter().map(|piece| piece.len()).sum();
        match self.connection.writer().write_vectored(pieces)? {
            n if n == bytes => Ok(()),
            _ => Err(io::ErrorKind::WriteZero.into()),
        }
    }

    /// Whether encrypted bytes wait to be sent.
    pub(super) fn has_output(&self) -> bool {
        self.connection.wants_write()
    }

    /// Sends what waits, as much as the socket takes.
    ///
    /// # Errors
    /// Those of the socket; `WouldBlock` if it is full.
    pub(super) fn send(&mut self, socket: &TcpStream) -> io::Result<usize> {
        self.connection.write_tls(&mut Direct(socket))
    }

    /// Notifies the other side that nothing follows.
    pub(super) fn end(&mut self) {
        self.connection.send_close_notify();
    }
}

/// Writes without waiting.
struct Direct<'a>(&'a TcpStream);

impl Write for Direct<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        super::stream::write_now(self.0, || Ok(rustix::io::writev(self.0, pieces)?))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
