//! Ports that stay free until a node binds them, and again while that node is down.
//!
//! A reservation is an idle connection that was accepted on the port, by a listener that is closed
//! again. To Linux and BSD alike that is a server during its restart. They give the port to nobody
//! who requests a free one, let the node bind it by number, and refuse connections while no node
//! listens, which is how the others notice a killed node.
//!
//! A socket that is only bound would do on Linux, but BSD lets no listener bind beside it.
//! Probing a port and closing it would race with parallel clusters. Port 0 in the node's file would
//! not do for a voter's address, nor survive a restart.

use std::{
    collections::BTreeMap,
    io,
    net::{Ipv4Addr, TcpStream, UdpSocket},
};

use tokio::net::TcpSocket;

use super::layout::NodePorts;

/// The client port of a cluster for people.
pub(super) const DEFAULT_PORT: u16 = 9092;
const DEFAULT_REGISTRY_PORT: u16 = 8081;
const PORTS_PER_NODE: u16 = 3;
const BACKLOG: u32 = 128;

/// The reservations of a cluster. Dropping it ends them.
#[derive(Debug, Default)]
pub(super) struct Ports {
    /// Both ends of each connection, by port.
    reserved: BTreeMap<u16, [TcpStream; 2]>,
    /// A reservation does not exclude another by number. Of two clusters that start at once, the one
    /// with this lock gets the registry's default port.
    registry_lock: Option<UdpSocket>,
}

impl Ports {
    /// Reserves `port`, or any free one for 0, and returns it.
    pub(super) fn reserve(&mut self, port: u16) -> io::Result<u16> {
        if self.reserved.contains_key(&port) {
            return Err(io::Error::other("this cluster uses it already"));
        }

        // With SO_REUSEADDR, BSD would take the port of another reservation for a free one.
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(port != 0)?;
        socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
        socket.set_reuseaddr(true)?;
        // Without TIME_WAIT, the port is free as soon as the cluster has ended.
        socket.set_zero_linger()?;
        let listener = socket.listen(BACKLOG)?.into_std()?;
        listener.set_nonblocking(false)?;

        let address = listener.local_addr()?;
        let own = TcpStream::connect(address)?;
        loop {
            // A client that waits for the cluster may have come first.
            let (accepted, peer) = listener.accept()?;
            if peer == own.local_addr()? {
                self.reserved.insert(address.port(), [accepted, own]);
                return Ok(address.port());
            }
        }
    }

    /// The ports of nodes with these client ports. All others are free ones.
    pub(super) fn for_clients(&mut self, wanted: &[u16]) -> Result<Vec<NodePorts>, String> {
        // The fixed ones first, so that none of them is taken as a free one.
        for port in wanted.iter().filter(|port| **port != 0) {
            self.reserve(*port)
                .map_err(|e| format!("cannot use port {port}: {e}. Choose other ports"))?;
        }

        let complete = |port: &u16| {
            let client = if *port == 0 { self.any()? } else { *port };
            Ok(NodePorts { client, controller: self.any()?, http: self.any()? })
        };
        wanted.iter().map(complete).collect()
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

    pub(super) fn any(&mut self) -> Result<u16, String> {
        self.reserve(0).map_err(|e| format!("cannot find a free port on 127.0.0.1: {e}"))
    }
}
