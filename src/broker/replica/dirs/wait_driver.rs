//! Waits for a partition's signal, which never comes while its lock is held on a stalled disk.

use std::time::Duration;

use futures::channel::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::{
    base::ErrorCode,
    replica::{partition::Committed, table::Slot},
};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl Slot {
    /// Waits for `signal` of this partition.
    ///
    /// # Errors
    /// Those of the signal, `RequestTimedOut` at `deadline`, `KafkaStorageError` on a stall.
    pub async fn wait(
        &self,
        mut signal: oneshot::Receiver<Committed>,
        deadline: Option<Instant>,
    ) -> Committed {
        // Most partitions of a request are done by the time that its first is.
        if let Ok(Some(outcome)) = signal.try_recv() {
            return outcome;
        }
        loop {
            let stalled = self.is_stalled();
            let check = Instant::now() + if stalled { Duration::ZERO } else { CHECK_INTERVAL };
            let until = deadline.map_or(check, |deadline| deadline.min(check));
            match timeout_at(until, &mut signal).await {
                // A replica that is gone has dropped its waiters.
                Ok(outcome) => return outcome.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)),
                Err(_) if stalled => return Err(ErrorCode::KafkaStorageError),
                Err(_) if deadline == Some(until) => return Err(ErrorCode::RequestTimedOut),
                Err(_) => {}
            }
        }
    }
}
