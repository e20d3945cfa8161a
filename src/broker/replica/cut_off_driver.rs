//! A leader that is cut off from everybody but its clients. The controller has given its partitions to
//! others by then, and no metadata can reach it; its clients would go on writing to it, and get
//! timeouts, which are no reason for them to look for another leader. So once no controller has
//! responded for a session, whoever waits for followers that are silent as well is notified
//! that this is not the leader. Where only the controllers are away, followers fetch, and nothing
//! changes. (Kafka's brokers leave such clients to their own `metadata.max.age.ms`.)

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, task::JoinSet, time::Instant};

use super::table::ReplicaTable;

/// Followers that have not fetched for so long are silent.
const SILENT: Duration = Duration::from_secs(3);
/// How often those who wait are looked for while no controller responds.
const EVERY: Duration = Duration::from_millis(200);

/// Starts the task; it ends when `stop` turns true. `last_response`: when a controller last
/// responded; `session`: `broker.session.timeout.ms`.
pub fn start(
    tasks: &mut JoinSet<()>,
    table: Arc<ReplicaTable>,
    last_response: watch::Receiver<Option<Instant>>,
    session: Duration,
    mut stop: watch::Receiver<bool>,
) {
    tasks.spawn(async move {
        tokio::select! {
            () = run(table, last_response, session) => {}
            _ = stop.wait_for(|s| *s) => {}
        }
    });
}

async fn run(
    table: Arc<ReplicaTable>,
    mut last_response: watch::Receiver<Option<Instant>>,
    session: Duration,
) {
    loop {
        let Ok(Some(last)) = last_response.wait_for(Option::is_some).await.map(|at| *at) else {
            return;
        };
        tokio::time::sleep_until(last + session).await;
        let mut is_logged = false;
        while *last_response.borrow() == Some(last) {
            let notified = reject_waiting(&table, SILENT);
            if notified > 0 && !std::mem::replace(&mut is_logged, true) {
                tracing::warn!(
                    partitions = notified,
                    "Network partition: no controller and no follower responds; rejecting \
                     produce requests as not the leader"
                );
            }
            tokio::time::sleep(EVERY).await;
        }
    }
}

/// Rejects the producers that wait for followers which have not fetched for `silence`. Returns how
/// many partitions had any.
pub fn reject_waiting(table: &ReplicaTable, silence: Duration) -> usize {
    let now = table.clock.now().mono;
    let mut notified = 0;
    for slot in table.stored() {
        let Ok(mut partition) = slot.try_lock() else { continue };
        if partition.waits_in_vain(now, silence) {
            partition.give_up_producers();
            notified += 1;
        }
    }
    notified
}
