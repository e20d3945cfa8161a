//! The timeout of a probe on a new connection. It is short, to skip a frozen peer, and grows with
//! the measured round trip, so that a distant one can meet it. It tells which step it interrupted.
//!
//! The step is kept with the future that is timed, so no earlier or concurrent connection can be
//! blamed. A parameter would have to pass through released signatures.

use std::{cell::Cell, time::Duration};

use tokio::time::{Instant, timeout_at};

/// A request with TLS and SCRAM takes eight, and each lost packet a few more.
const ROUND_TRIPS: u32 = 24;
const EXTENSION_MAX: Duration = Duration::from_secs(12);

tokio::task_local! {
    static CURRENT: Cell<Option<Step>>;
    /// The longest step that has succeeded.
    static ROUND_TRIP: Cell<Duration>;
}

/// A step that has not finished. Look-ups outlive their callers: see `resolver::explain_timeout`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Step {
    /// No address has accepted yet.
    #[error("the TCP connection was not established")]
    Tcp,
    /// The connection is open.
    #[error("the TLS handshake has not finished")]
    Tls,
}

impl Step {
    /// The step lasts until the result is dropped.
    pub(super) fn begin(self) -> Running {
        _ = CURRENT.try_with(|current| current.set(Some(self)));
        Running(Instant::now())
    }
}

pub(super) struct Running(Instant);

impl Running {
    pub(super) fn succeed(self) {
        _ = ROUND_TRIP.try_with(|longest| longest.set(longest.get().max(self.0.elapsed())));
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        _ = CURRENT.try_with(|current| current.set(None));
    }
}

/// Runs `work`, which opens one connection at a time, for `limit` and its round trips.
///
/// # Errors
/// It timed out: in this step, or outside of any.
pub async fn within<F: Future + Unpin>(
    limit: Duration,
    mut work: F,
) -> Result<F::Output, Option<Step>> {
    let timed = async {
        let earliest = Instant::now() + limit;
        let deadline = || earliest + (ROUND_TRIP.with(Cell::get) * ROUND_TRIPS).min(EXTENSION_MAX);
        loop {
            // The timeout only borrows the work, because dropping it ends its step.
            if let Ok(output) = timeout_at(deadline(), &mut work).await {
                return Ok(output);
            }
            if deadline() <= Instant::now() {
                return Err(CURRENT.with(Cell::get));
            }
        }
    };
    CURRENT.scope(Cell::new(None), ROUND_TRIP.scope(Cell::default(), timed)).await
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::net::TcpListener;

    use super::*;
    use crate::{
        config::tls::Tls,
        net::{dial, handshake},
        os::OsFs,
        security::tls::Client,
    };

    #[tokio::test(start_paused = true)]
    async fn a_distant_peer_has_longer_than_a_frozen_one() {
        let ms = Duration::from_millis;
        for (round_trip, rest, is_in_time) in
            [(0, 2100, false), (300, 8000, true), (300, 9000, false), (1900, 12_200, false)]
        {
            let probe = Box::pin(async {
                let step = Step::Tcp.begin();
                tokio::time::sleep(ms(round_trip)).await;
                step.succeed();
                tokio::time::sleep(ms(rest)).await;
            });
            assert_eq!(within(ms(2000), probe).await.is_ok(), is_in_time, "{round_trip}, {rest}");
        }
    }

    #[tokio::test]
    async fn a_timeout_names_only_its_own_unfinished_step() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let socket = dial::connect("127.0.0.1", port).await.unwrap();
        let tls = Client::open(&Tls::of(&|_| None).unwrap(), &OsFs).unwrap();

        let in_tls = Box::pin(handshake::connect(socket, "localhost", &tls));
        let in_tcp = Box::pin(async {
            let _step = Step::Tcp.begin();
            pending::<()>().await;
        });
        let connected = Box::pin(async {
            drop(Step::Tcp.begin());
            pending::<()>().await;
        });

        let limit = Duration::from_millis(1);
        let (in_tls, in_tcp, connected) =
            tokio::join!(within(limit, in_tls), within(limit, in_tcp), within(limit, connected));
        assert_eq!(in_tls.err(), Some(Some(Step::Tls)));
        assert_eq!(in_tcp.err(), Some(Some(Step::Tcp)));
        assert_eq!(connected, Err(None));
    }
}
