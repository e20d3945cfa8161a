//! The fallbacks for `linux`, in POSIX calls.

use std::{
    io::{self, IoSlice},
    os::fd::{AsFd, BorrowedFd},
};

use tokio::net::{TcpSocket, TcpStream};

/// What the socket does not take of one copy is read again.
const COPY_BYTES_MAX: usize = 128 << 10;

/// Rust's runtime ignores SIGPIPE.
pub(crate) fn send(
    socket: &TcpStream,
    pieces: &[IoSlice<'_>],
    _has_more: bool,
) -> io::Result<usize> {
    Ok(rustix::io::writev(socket, pieces)?)
}

pub(crate) fn send_file(
    socket: &TcpStream,
    file: BorrowedFd<'_>,
    pos: u64,
    count: usize,
) -> io::Result<usize> {
    let mut bytes = vec![0; count.min(COPY_BYTES_MAX)];
    let read = rustix::io::pread(file, &mut bytes[..], pos)?;
    bytes.truncate(read);
    Ok(rustix::io::write(socket, &bytes)?)
}

/// Only Linux is known to wake the reactor for a request that arrived before the mark was lowered.
pub(crate) fn set_low_watermark(_: &TcpStream, _bytes: usize) {}

pub(crate) fn congestion_control(_: &TcpStream) -> Option<String> {
    None
}

pub(crate) fn set_congestion_control(_: &impl AsFd, _name: &str) -> io::Result<()> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "this option requires Linux"))
}

/// Keepalives and request timeouts remain.
pub(crate) fn set_user_timeout(_: &TcpSocket, _millis: u32) -> io::Result<()> {
    Ok(())
}
