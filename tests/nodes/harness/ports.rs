//! Ports for the processes that tests start.

use std::{
    io::ErrorKind,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::{Mutex, PoisonError},
};

use tokio::net::TcpSocket;

/// A port of 127.0.0.1 for a process to listen on, as often as it is started. Until the test's own
/// process ends nobody else is given it: a socket is bound to it that does not listen, which only
/// those who name the port may ignore.
pub(crate) fn free_port() -> u16 {
    static HELD: Mutex<Vec<TcpSocket>> = Mutex::new(Vec::new());
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let port = socket.local_addr().unwrap().port();
    HELD.lock().unwrap_or_else(PoisonError::into_inner).push(socket);
    port
}

/// Does not connect, which would count in the metrics and logs that tests check.
pub(super) fn is_listening(port: u16) -> bool {
    let is_in_use = |socket: TcpSocket, host: IpAddr| {
        socket.set_reuseaddr(true).unwrap();
        socket.bind((host, port).into()).is_err_and(|e| e.kind() == ErrorKind::AddrInUse)
    };
    is_in_use(TcpSocket::new_v4().unwrap(), Ipv4Addr::UNSPECIFIED.into())
        || TcpSocket::new_v6().is_ok_and(|socket| is_in_use(socket, Ipv6Addr::LOCALHOST.into()))
}
