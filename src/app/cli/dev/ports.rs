//! Ports that stay free until a node binds them, and again while that node is down.
//!
//! A reservation is a socket that is bound with `SO_REUSEADDR` and never listens. Linux gives its
//! port to nobody who binds port 0 or connects, lets the node's listener bind it by number, and
//! refuses connections while no node listens, which is how the others notice a killed node.
//!
//! Probing a port and closing it would race with parallel clusters. Port 0 in the node's file would
//! not do for a voter's address, nor survive a restart.

use std::{
    io,
    net::{Ipv4Addr, UdpSocket},
};

use tokio::net::TcpSocket;

use super::layout::NodePorts;

/// The client port of a cluster for people.
pub(super) const DEFAULT_PORT: u16 = 9092;
const DEFAULT_REGISTRY_PORT: u16 = 8081;
const PORTS_PER_NODE: u16 = 3;

/// The reservations of a cluster. Dropping it ends them.
#[derive(Debug, Default)]
pub(super) struct Ports {
    reserved: Vec<TcpSocket>,
    /// A reservation does not exclude another by number. Of two clusters that start at once, the one
    /// with this lock gets the registry's default port.
    registry_lock: Option<UdpSocket>,
}

impl Ports {
    /// Reserves `port`, or any free one for 0, and returns it.
    pub(super) fn reserve(&mut self, port: u16) -> io::Result<u16> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, port).into())?;

        let port = socket.local_addr()?.port();
        self.reserved.push(socket);
        Ok(port)
    }

    /// The ports of `count` nodes: in a row from `first`, or free ones.
    pub(super) fn for_nodes(
        &mut self,
        count: u16,
        first: Option<u16>,
    ) -> Result<Vec<NodePorts>, String> {
        let mut reserve = |offset: u16| match first.map(|first| first + offset) {
            Some(port) => self
                .reserve(port)
                .map_err(|e| format!("cannot use port {port}: {e}. Choose another with --port")),
            None => self.any(),
        };

        let mut nodes = Vec::new();
        for offset in (0..count).map(|index| index * PORTS_PER_NODE) {
            nodes.push(NodePorts {
                client: reserve(offset)?,
                controller: reserve(offset + 1)?,
                http: reserve(offset + 2)?,
            });
        }
        Ok(nodes)
    }

    /// The registry's port. Only the cluster on the default port prefers the one that other
    /// registries use.
    pub(super) fn for_registry(
        &mut self,
        wanted: Option<u16>,
        prefers_default: bool,
    ) -> Result<u16, String> {
        if let Some(port) = wanted {
            return self.reserve(port).map_err(|e| {
                format!("cannot use port {port}: {e}. Choose another with --registry-port")
            });
        }
        if prefers_default
            && let Ok(lock) = UdpSocket::bind((Ipv4Addr::LOCALHOST, DEFAULT_REGISTRY_PORT))
            && let Ok(port) = self.reserve(DEFAULT_REGISTRY_PORT)
        {
            self.registry_lock = Some(lock);
            return Ok(port);
        }
        self.any()
    }

    fn any(&mut self) -> Result<u16, String> {
        self.reserve(0).map_err(|e| format!("cannot find a free port on 127.0.0.1: {e}"))
    }
}
