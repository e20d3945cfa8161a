//! The open connections that this process has made as a broker. A broker that calls itself is
//! recognized by both addresses, because a proxy on its host has the same IP address.

use std::{collections::BTreeSet, net::SocketAddr};

use tokio::net::TcpStream;

use super::listener::canonical;
use crate::base::blocking::Mutex;

type Ends = (SocketAddr, SocketAddr);

static OPEN: Mutex<BTreeSet<Ends>> = Mutex::new(BTreeSet::new());

/// Keeps a connection listed. Drop it before its socket, whose port another process may get.
#[derive(Debug)]
pub(super) struct OwnSocket(Ends);

impl OwnSocket {
    pub(super) fn register(socket: &TcpStream) -> Option<Self> {
        let ends = (canonical(socket.local_addr().ok()?), canonical(socket.peer_addr().ok()?));
        OPEN.lock().insert(ends);
        Some(Self(ends))
    }
}

impl Drop for OwnSocket {
    fn drop(&mut self) {
        OPEN.lock().remove(&self.0);
    }
}

/// Whether the connection between these addresses is one of them.
#[must_use]
pub fn contains(from: SocketAddr, to: SocketAddr) -> bool {
    OPEN.lock().contains(&(canonical(from), canonical(to)))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::net::{PeerClient, PeerConfig};

    #[tokio::test]
    async fn only_the_open_connections_of_a_broker_are_listed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let to = listener.local_addr().unwrap();
        for (config, is_listed) in [(PeerConfig::of_broker(), true), (PeerConfig::new(), false)] {
            let peer = PeerClient::connect("127.0.0.1", to.port(), &config).await.unwrap();
            let (_socket, from) = listener.accept().await.unwrap();
            assert_eq!(contains(from, to), is_listed);
            drop(peer);
            assert!(!contains(from, to));
        }
    }
}
