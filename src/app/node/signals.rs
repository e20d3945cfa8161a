//! Signals, and the failures that end a node.

use tokio::signal::unix::{SignalKind, signal};

use super::boot::{NodeError, RunningNode};
use crate::telemetry;

/// Linux's number, on amd64 and arm64.
const SIGXFSZ: i32 = 25;

/// What ends a node.
pub(crate) struct Signals {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
}

impl Signals {
    pub(super) fn new() -> Result<Self, NodeError> {
        // In a task of its own: logs are also rotated while a node starts or stops.
        let mut hang_up = signal(SignalKind::hangup())?;
        tokio::spawn(async move {
            while hang_up.recv().await.is_some() {
                if let Err(e) = telemetry::reopen() {
                    tracing::error!("Failed to reopen the log file: {e}");
                }
            }
        });
        // Its handler stays, so a write beyond `ulimit -f` fails with an error, as in the JVM.
        drop(signal(SignalKind::from_raw(SIGXFSZ))?);
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for another SIGTERM or SIGINT.
    pub(crate) async fn again(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }

    /// Waits for SIGTERM or SIGINT, or for a failure that the node cannot go on with.
    pub(super) async fn wait(&mut self, node: &RunningNode) -> Result<(), NodeError> {
        let controller = controller_failure(node);
        let broker = async {
            match &node.broker {
                Some(b) => b.ended().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = self.again() => Ok(()),
            why = controller => Err(NodeError::Ended(why)),
            why = broker => Err(NodeError::Ended(why)),
        }
    }
}

/// Waits until the node's controller has failed, and returns why. It does not borrow `node`.
pub(super) fn controller_failure(node: &RunningNode) -> impl Future<Output = String> + use<> {
    let failed = node.controller.as_ref().map(|controller| controller.driver.failed());
    async move {
        let Some(mut failed) = failed else { return std::future::pending().await };
        let why = failed.wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
        format!("the controller failed: {}", why.as_deref().unwrap_or("its task exited"))
    }
}
