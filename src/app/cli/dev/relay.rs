//! The ports on which `dev` itself listens, and the one URL of a registry that all nodes serve.
//!
//! A list of URLs would need no relay, but many clients take only one.

use std::{collections::BTreeMap, io, net::Ipv4Addr, time::Duration};

use tokio::{
    io::copy_bidirectional,
    net::{TcpSocket, TcpStream},
    sync::watch,
    time::sleep,
};

const BACKLOG: u32 = 1024;
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Serves each connection to a reserved port in a task, until the process ends. An error only closes
/// its connection, which the client sees as it would without us.
pub(super) fn listen<F>(
    port: u16,
    serve: impl Fn(TcpStream) -> F + Send + 'static,
) -> Result<(), String>
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let bind = || {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.set_nodelay(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
        socket.listen(BACKLOG)
    };
    let listener = bind().map_err(|e| format!("cannot listen on port {port}: {e}"))?;

    tokio::spawn(async move {
        loop {
            match listener.accept().await {
                Ok((client, _)) => _ = tokio::spawn(serve(client)),
                // Such as a lack of file descriptors, which ends with other connections.
                Err(_) => sleep(ACCEPT_BACKOFF).await,
            }
        }
    });
    Ok(())
}

pub(super) async fn connect(port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Passes the registry's connections to a node that runs. The default has no nodes, and does nothing.
#[derive(Default)]
pub(super) struct RegistryRelay {
    /// By node.
    ports: BTreeMap<i32, u16>,
    /// Of the nodes that are up; first the one that has been so for longest, as it is ready.
    available: watch::Sender<Vec<u16>>,
}

impl RegistryRelay {
    pub(super) fn start(port: u16, ports: BTreeMap<i32, u16>) -> Result<Self, String> {
        let (available, receiver) = watch::channel(Vec::new());
        listen(port, move |client| relay(client, receiver.clone()))?;
        Ok(Self { ports, available })
    }

    pub(super) fn offer(&self, node: i32) {
        self.available.send_modify(|available| {
            let port = self.ports.get(&node).filter(|port| !available.contains(port));
            available.extend(port);
        });
    }

    /// Also closes the node's connections: a client that keeps one to a paused node would hang.
    pub(super) fn withdraw(&self, node: i32) {
        let own = self.ports.get(&node);
        self.available.send_modify(|available| available.retain(|port| Some(port) != own));
    }
}

async fn relay(mut client: TcpStream, mut available: watch::Receiver<Vec<u16>>) -> io::Result<()> {
    let ports = available.borrow().clone();
    for port in ports {
        // It may have been killed by hand.
        let Ok(mut node) = connect(port).await else { continue };
        return tokio::select! {
            copied = copy_bidirectional(&mut client, &mut node) => copied.map(drop),
            _ = available.wait_for(|ports| !ports.contains(&port)) => Ok(()),
        };
    }
    Ok(())
}
