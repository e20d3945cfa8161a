//! Tells which step of connecting a timeout has interrupted.
//!
//! The step is kept with the future that is timed, so no earlier or concurrent connection can be
//! blamed. A parameter would have to pass through released signatures.

use std::{cell::Cell, time::Duration};

use tokio::time::timeout;

tokio::task_local! {
    static CURRENT: Cell<Option<Step>>;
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
        Running
    }
}

pub(super) struct Running;

impl Drop for Running {
    fn drop(&mut self) {
        _ = CURRENT.try_with(|current| current.set(None));
    }
}

/// Runs `work`, which opens one connection at a time, for at most `limit`.
///
/// # Errors
/// It timed out: in this step, or outside of any.
pub async fn within<F: Future + Unpin>(
    limit: Duration,
    mut work: F,
) -> Result<F::Output, Option<Step>> {
    // The timeout only borrows the work, because dropping it ends its step.
    let timed = async { timeout(limit, &mut work).await.map_err(|_| CURRENT.with(Cell::get)) };
    CURRENT.scope(Cell::new(None), timed).await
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
