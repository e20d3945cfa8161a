//! Ports for the processes that tests start.

use std::sync::{Mutex, PoisonError};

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
