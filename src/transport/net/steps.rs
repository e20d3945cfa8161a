//! The timeout of a probe on a new connection. It is short, to skip a frozen peer, and grows with
//! the measured round trip, so that a distant one can meet it. It reports which step it
//! interrupted.
//!
//! Each client has its own [`Steps`], so no concurrent connection can be blamed.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::{Instant, timeout_at};

/// A request with TLS and SCRAM takes eight, and each lost packet a few more.
const ROUND_TRIPS: u32 = 24;
const EXTENSION_MAX: Duration = Duration::from_secs(12);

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

/// The progress of one client, which opens one connection at a time. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Steps(Arc<Mutex<Progress>>);

#[derive(Debug, Default)]
struct Progress {
    current: Option<Step>,
    /// The longest step that has succeeded.
    round_trip: Duration,
}

impl Steps {
    /// The step lasts until the result is dropped.
    #[must_use]
    pub fn begin(&self, step: Step) -> Running<'_> {
        self.lock().current = Some(step);
        Running { steps: self, began: Instant::now() }
    }

    /// Runs `work`, whose client reports here, for `limit` and its round trips.
    ///
    /// # Errors
    /// It timed out: in this step, or outside of any.
    pub async fn within<F: Future + Unpin>(
        self,
        limit: Duration,
        mut work: F,
    ) -> Result<F::Output, Option<Step>> {
        // An earlier connection may have led to another peer.
        *self.lock() = Progress::default();

        let earliest = Instant::now() + limit;
        let deadline = || earliest + (self.lock().round_trip * ROUND_TRIPS).min(EXTENSION_MAX);
        loop {
            // The timeout only borrows the work, because dropping it ends its step.
            if let Ok(output) = timeout_at(deadline(), &mut work).await {
                return Ok(output);
            }
            if deadline() <= Instant::now() {
                return Err(self.lock().current);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A step that is under way.
#[derive(Debug)]
pub struct Running<'a> {
    steps: &'a Steps,
    began: Instant,
}

impl Running<'_> {
    /// Ends the step, and counts its duration as a round trip.
    pub fn succeed(self) {
        let mut progress = self.steps.lock();
        progress.round_trip = progress.round_trip.max(self.began.elapsed());
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.steps.lock().current = None;
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::net::TcpListener;

    use super::*;
    use crate::{
        config::tls::Tls,
        net::{Credentials, PeerClient, PeerConfig},
        os::OsFs,
    };

    #[tokio::test(start_paused = true)]
    async fn a_distant_peer_has_longer_than_a_frozen_one() {
        let (ms, steps) = (Duration::from_millis, Steps::default());
        for (round_trip, rest, is_in_time) in
            [(300, 8000, true), (0, 2100, false), (300, 9000, false), (1900, 12_200, false)]
        {
            let probe = Box::pin(async {
                let step = steps.begin(Step::Tcp);
                tokio::time::sleep(ms(round_trip)).await;
                step.succeed();
                tokio::time::sleep(ms(rest)).await;
            });
            let outcome = steps.clone().within(ms(2000), probe).await;
            assert_eq!(outcome.is_ok(), is_in_time, "{round_trip}, {rest}");
        }
    }

    #[tokio::test]
    async fn a_timeout_names_only_its_own_unfinished_step() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let tls = Tls::of(&|_| None).unwrap();
        let credentials = Credentials::default().under(&tls, &OsFs).unwrap();
        let config = PeerConfig { credentials, ..PeerConfig::new() };
        let (second, third) = (Steps::default(), Steps::default());

        let in_tls = Box::pin(PeerClient::connect("127.0.0.1", port, &config));
        let in_tcp = Box::pin(async {
            let _step = second.begin(Step::Tcp);
            pending::<()>().await;
        });
        let connected = Box::pin(async {
            drop(third.begin(Step::Tcp));
            pending::<()>().await;
        });

        let limit = Duration::from_millis(500);
        let (in_tls, in_tcp, connected) = tokio::join!(
            config.steps.clone().within(limit, in_tls),
            second.clone().within(limit, in_tcp),
            third.clone().within(limit, connected),
        );
        assert_eq!(in_tls.err(), Some(Some(Step::Tls)));
        assert_eq!(in_tcp.err(), Some(Some(Step::Tcp)));
        assert_eq!(connected, Err(None));
    }
}
