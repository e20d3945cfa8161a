//! Linux's own calls for sockets.

use std::{
    io::{self, IoSlice},
    os::fd::{AsFd, BorrowedFd},
};

use nix::{libc, setsockopt_impl, sockopt_impl, sys::socket::setsockopt};
use rustix::net::{SendAncillaryBuffer, SendFlags, sockopt};
use tokio::net::{TcpSocket, TcpStream};

sockopt_impl!(
    /// How many bytes must be there before a socket's waiter is notified.
    ReceiveLowWater,
    SetOnly,
    libc::SOL_SOCKET,
    libc::SO_RCVLOWAT,
    usize
);

/// With `has_more`, the pieces wait for what follows.
#[inline]
pub(crate) fn send(
    socket: &TcpStream,
    pieces: &[IoSlice<'_>],
    has_more: bool,
) -> io::Result<usize> {
    let flags = if has_more { SendFlags::NOSIGNAL | SendFlags::MORE } else { SendFlags::NOSIGNAL };
    let mut control = SendAncillaryBuffer::default();
    Ok(rustix::net::sendmsg(socket, pieces, &mut control, flags)?)
}

/// Sends at most `count` bytes from `pos`; 0 at the end of the file.
#[inline]
pub(crate) fn send_file(
    socket: &TcpStream,
    file: BorrowedFd<'_>,
    mut pos: u64,
    count: usize,
) -> io::Result<usize> {
    Ok(rustix::fs::sendfile(socket, file, Some(&mut pos), count)?)
}

/// Hides fewer than `bytes` from the reactor. Lowering it reports what has arrived meanwhile.
#[inline]
pub(crate) fn set_low_watermark(socket: &TcpStream, bytes: usize) {
    // Where this cannot be set, waiting costs more and works all the same.
    let _ = setsockopt(socket, ReceiveLowWater, &bytes);
}

pub(crate) fn congestion_control(socket: &TcpStream) -> Option<String> {
    sockopt::tcp_congestion(socket).ok()
}

pub(crate) fn set_congestion_control(socket: &impl AsFd, name: &str) -> io::Result<()> {
    Ok(sockopt::set_tcp_congestion(socket, name)?)
}

/// Ends the connection when nothing was acknowledged for so long.
pub(crate) fn set_user_timeout(socket: &TcpSocket, millis: u32) -> io::Result<()> {
    Ok(sockopt::set_tcp_user_timeout(socket, millis)?)
}
