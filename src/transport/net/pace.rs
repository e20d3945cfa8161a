//! Notices a peer that moves next to no data while its connection holds shared memory.
//!
//! Such a connection is closed only while others wait for that memory. The client then sends its
//! request again, as after any network error.

use std::time::Duration;

use nix::{getsockopt_impl, libc, sockopt_impl, sys::socket::getsockopt};
use tokio::{net::TcpStream, time::Instant};

/// Longer than a few retransmissions, and far shorter than the request timeout of those who wait.
pub(super) const WINDOW: Duration = Duration::from_secs(2);
const BYTES_MIN: u64 = 32 * 1024;

sockopt_impl!(
    /// Linux's `tcp_info`, up to and including `tcpi_bytes_acked`.
    TcpInfo,
    GetOnly,
    libc::IPPROTO_TCP,
    libc::TCP_INFO,
    [u64; 16]
);

/// The bytes that the peer's kernel has received; 0 where the system does not say.
pub(super) fn acknowledged(socket: &TcpStream) -> u64 {
    getsockopt(socket, TcpInfo).map_or(0, |[.., bytes]| bytes)
}

#[derive(Debug, Clone, Copy)]
struct Mark {
    at: Instant,
    moved: u64,
}

#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The last progress; `None` unless the connection waits for its peer.
    mark: Option<Mark>,
    /// At the last deadline.
    acknowledged: u64,
}

impl Pace {
    /// The connection waits for its peer, and has `moved` so many bytes in its life.
    pub(super) fn on_wait(&mut self, moved: u64, now: Instant) {
        if self.mark.is_none_or(|mark| moved >= mark.moved + BYTES_MIN) {
            self.mark = Some(Mark { at: now, moved });
        }
    }

    pub(super) const fn reset(&mut self) {
        self.mark = None;
    }

    /// Whether the peer is too slow. A socket takes no writes until a third of its buffer is free,
    /// so a reader is also judged by the bytes that TCP has `acknowledged`.
    pub(super) const fn on_deadline(&mut self, acknowledged: u64) -> bool {
        self.reset();
        acknowledged < std::mem::replace(&mut self.acknowledged, acknowledged) + BYTES_MIN
    }

    /// When [`Self::on_deadline`] is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.mark.map(|mark| mark.at + WINDOW)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reader_that_drains_the_sockets_buffer_is_not_slow() {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();

        let mut bytes = vec![0; 40_000];
        server.write_all(&bytes).await.unwrap();
        client.read_exact(&mut bytes).await.unwrap();
        // This carries the acknowledgement.
        client.write_u8(0).await.unwrap();
        server.read_u8().await.unwrap();

        let mut pace = Pace::default();
        assert_eq!(acknowledged(&server), 40_000);
        assert_eq!([40_000, 40_100].map(|bytes| pace.on_deadline(bytes)), [false, true]);
    }

    #[test]
    fn a_trickle_is_no_progress() {
        let (mut pace, start) = (Pace::default(), Instant::now());
        (0..10).for_each(|n| pace.on_wait(n * 100, start + Duration::from_secs(n)));
        assert_eq!(pace.deadline(), Some(start + WINDOW));

        pace.on_wait(BYTES_MIN, start + 9 * WINDOW);
        assert_eq!(pace.deadline(), Some(start + 10 * WINDOW));
    }
}
