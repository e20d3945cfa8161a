//! Opens TCP connections to nodes, for the quorum, brokers, the mirror and the tools.
//!
//! A name's addresses are tried as in RFC 8305, so a silent one costs a quarter of a second.
//!
//! While DNS lags, a name can lead to another node, which keeps the connection open and rejects every
//! request. Kafka's protocol does not say who responds, and the other end may be no node at all. So
//! a [`MoveWatch`] compares a new connection with DNS, instead of interpreting errors.

use std::{io, net::SocketAddr, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::{
    net::{TcpSocket, TcpStream},
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

use super::resolver;

/// The Connection Attempt Delay of RFC 8305.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// A connection's name is checked after a tenth of its age, but no more often than this.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(2);
/// Look-ups in a row that must lack the address: some name servers rotate their results.
const MISSES_MIN: u32 = 3;
/// Longer than DNS lags.
const CHECKED_FOR: Duration = Duration::from_secs(2 * 3600);
/// For a connection to the new address of a name.
pub(super) const MOVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to `host`. Has no timeout.
///
/// # Errors
/// That of the look-up or of an address. `ConnectionRefused` means that no address accepted.
pub async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    connect_any(resolver::resolve(host, port).await?, |_| Ok(())).await
}

/// As [`connect`], but never to an address from an earlier look-up: its refusal would prove nothing.
///
/// # Errors
/// As [`connect`].
pub async fn connect_current(host: &str, port: u16) -> io::Result<TcpStream> {
    connect_any(resolver::resolve_current(host, port).await?, |_| Ok(())).await
}

/// Connects to the first of `addresses` that accepts, with the options that `prepare` sets.
///
/// # Errors
/// As [`connect`].
pub async fn connect_any(
    addresses: Vec<SocketAddr>,
    prepare: impl Fn(&TcpSocket) -> io::Result<()> + Copy,
) -> io::Result<TcpStream> {
    let attempt = move |at: SocketAddr| async move {
        let socket = if at.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.set_nodelay(true)?;
        prepare(&socket)?;
        socket.connect(at).await
    };
    race(addresses, attempt).await
}

/// The first `attempt` that succeeds. Each starts when the one before has failed, or is slow.
pub(super) async fn race<T, F: Future<Output = io::Result<T>>>(
    addresses: Vec<SocketAddr>,
    attempt: impl Fn(SocketAddr) -> F,
) -> io::Result<T> {
    let mut untried = alternate_families(addresses).into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut error = io::Error::new(io::ErrorKind::NotFound, "the host name resolves to no address");

    loop {
        attempts.extend(untried.next().map(&attempt));
        tokio::select! {
            biased;
            ended = attempts.next() => match ended {
                Some(Ok(connection)) => return Ok(connection),
                // "Connection refused" says more than an address family without a route.
                Some(Err(_)) if error.kind() == io::ErrorKind::ConnectionRefused => {}
                Some(Err(latest)) => error = latest,
                None => return Err(error),
            },
            () = sleep(ATTEMPT_DELAY), if untried.len() > 0 => {}
        }
    }
}

/// Keeps the system's order within each family. IPv4 is first, as in Java: ACLs and limits by host
/// name the addresses that nodes have used so far.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let mut counts = [0; 2];
    let mut ranked = Vec::new();
    for address in addresses {
        let count = &mut counts[usize::from(address.is_ipv4())];
        *count += 1;
        ranked.push((*count, address));
    }

    ranked.sort_by_key(|(rank, address)| (*rank, address.is_ipv6()));
    ranked.into_iter().map(|(_, address)| address).collect()
}

/// Notices that the name behind a connection now leads elsewhere.
#[derive(Debug, Default)]
pub struct MoveWatch(Option<JoinHandle<()>>);

impl MoveWatch {
    /// `socket` was opened to `host`.
    #[must_use]
    pub fn start(host: &str, socket: &TcpStream) -> Self {
        let can_move = resolver::literal(host).is_none() && host != "localhost";
        let peer = socket.peer_addr().ok().filter(|_| can_move);
        Self(peer.map(|peer| tokio::spawn(until_moved(host.to_owned(), peer))))
    }

    /// Whether the connection should be replaced.
    #[must_use]
    pub fn has_moved(&self) -> bool {
        self.0.as_ref().is_some_and(JoinHandle::is_finished)
    }
}

impl Drop for MoveWatch {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

async fn until_moved(host: String, peer: SocketAddr) {
    let opened = Instant::now();
    let mut misses = 0;
    while opened.elapsed() < CHECKED_FOR {
        let is_confirming = (1..MISSES_MIN).contains(&misses);
        let by_age = if is_confirming { Duration::ZERO } else { opened.elapsed() / 10 };
        sleep(CHECK_INTERVAL_MIN.max(by_age)).await;

        let Ok(addresses) = resolver::resolve_current(&host, peer.port()).await else { continue };
        let is_listed = addresses.iter().any(|address| address.ip() == peer.ip());
        misses = if is_listed { 0 } else { misses + 1 };
        if misses < MISSES_MIN {
            continue;
        }

        // A wrong record must not cost a connection that works.
        if let Ok(Ok(_)) = timeout(MOVE_TIMEOUT, connect_any(addresses, |_| Ok(()))).await {
            tracing::info!("Reconnecting to {host}, which no longer resolves to {}", peer.ip());
            return;
        }
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    fn parse(list: &str) -> Vec<SocketAddr> {
        list.split(' ').map(|address| address.parse().unwrap()).collect()
    }

    #[test]
    fn families_alternate() {
        let sorted = alternate_families(parse("[::1]:1 [::1]:2 [::1]:3 127.0.0.1:4 127.0.0.1:5"));
        assert_eq!(sorted.iter().map(SocketAddr::port).collect::<Vec<_>>(), [4, 1, 5, 2, 3]);
    }

    #[tokio::test]
    async fn a_silent_address_hides_no_other_and_a_slow_one_still_counts() {
        let addresses = || parse("127.0.0.1:1 [::1]:2");
        let silent_first = async |at: SocketAddr| match at.is_ipv4() {
            true => pending().await,
            false => Ok(at.port()),
        };
        assert_eq!(race(addresses(), silent_first).await.unwrap(), 2);

        let slow_first = async |at: SocketAddr| {
            if at.is_ipv6() {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            sleep(2 * ATTEMPT_DELAY).await;
            Ok(at.port())
        };
        assert_eq!(race(addresses(), slow_first).await.unwrap(), 1);
    }

    #[tokio::test]
    async fn a_refusal_is_reported_before_a_missing_route() {
        let fail = |at: SocketAddr| match at.is_ipv4() {
            true => ready(Err::<(), _>(io::ErrorKind::ConnectionRefused.into())),
            false => ready(Err(io::ErrorKind::NetworkUnreachable.into())),
        };
        let error = race(parse("127.0.0.1:1 [::1]:1"), fail).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
