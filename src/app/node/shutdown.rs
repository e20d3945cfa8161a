//! The clean stop: leaders move, clients are let go, logs are closed, the marker is left.

use std::{collections::BTreeMap, future::Future, sync::Arc, time::Duration};

use tokio::time::Instant;

use crate::{
    base::{ErrorCode, blocking::CHECK_INTERVAL},
    controller::BrokerState,
    log::LogDir,
    node::{boot::RunningNode, broker::RunningBroker, buffering, signals::Signals},
    replica::{handover, maintenance_driver, table::ReplicaTable},
    server::Broker,
};

/// Followers have so long to catch up even where the broker is not to wait for replicas.
const DRAIN_MIN: Duration = Duration::from_secs(1);
/// Once a controlled shutdown is forced, or was granted, leaders have so long to move.
const LEADERS_MOVE_MAX: Duration = Duration::from_secs(10);
/// Added for each replica, because the controller writes a record for each.
const LEADERS_MOVE_PER_REPLICA: Duration = Duration::from_micros(30);
/// Requests under way may take so long to finish.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(5);

/// Within this time followers confirm what they confirm at all.
const COMMITTED_MAX: Duration = Duration::from_millis(200);

/// Requests to a controller may take so long: while a leader waits, nobody decides.
const CONTROLLER_CLIENTS_MAX: Duration = Duration::from_millis(500);

/// How long a step may take while a directory is stalled, as it may be waiting for that.
const STALLED_STEP_MAX: Duration = Duration::from_secs(2);

/// Stops everything, in the reverse order of the start: a broker hands over the partitions it leads
/// before a controller hands over the quorum. A further signal of `signals` ends the wait for other
/// replicas, and another one that for leaders to move.
pub(crate) async fn stop(mut node: RunningNode, signals: &mut Signals) {
    let dirs = std::mem::take(&mut node.log_dirs);
    if let Some(broker) = node.broker.take() {
        stop_broker(broker, &dirs, signals).await;
    } else {
        // A broker follows its leaders before its startup completes, and may have buffered appends.
        let dirs_to_close = dirs.clone();
        let closing = tokio::task::spawn_blocking(move || buffering::close(&dirs_to_close));
        unless_stalled(&dirs, closing).await;
    }
    unless_stalled(&dirs, Box::pin(stop_metadata(node))).await;
}

/// Waits for `step`, but not for long while one of `dirs` is stalled.
async fn unless_stalled<T>(dirs: &[Arc<LogDir>], step: impl Future<Output = T>) -> Option<T> {
    let stalled = async {
        tokio::time::sleep(STALLED_STEP_MAX).await;
        while !dirs.iter().any(|dir| dir.is_stalled()) {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    };
    tokio::select! {
        done = step => Some(done),
        () = stalled => None,
    }
}

async fn stop_metadata(node: RunningNode) {
    if let Some(observer) = node.observer {
        observer.shutdown().await;
    }
    if let Some(joined) = node.joined {
        joined.shutdown().await;
    }
    if let Some(controller) = node.controller {
        drop(controller.registration);
        // While this one leads and does not decide, nobody does.
        if controller.quorum.hand_over().await {
            for clients in controller.clients {
                clients.stop(CONTROLLER_CLIENTS_MAX).await;
            }
            controller.driver.shutdown().await;
        } else {
            controller.driver.abandon();
        }
        controller.quorum.shutdown().await;
        for listener in controller.listeners {
            listener.shutdown().await;
        }
    }
    if let Some(dir) = node.metadata_only {
        // A failure takes the directory offline, which logs it.
        _ = tokio::task::spawn_blocking(move || dir.mark_stopped()).await;
    }
}

async fn stop_broker(running: RunningBroker, dirs: &[Arc<LogDir>], signals: &mut Signals) {
    let RunningBroker { broker, listeners, stop, following, cleaner, mut tasks, .. } = running;
    let cluster = &broker.settings.cluster;
    let is_forced = !cluster.controlled_shutdown || cluster.controlled_shutdown_force;
    write_last_point(&broker, is_forced, signals).await;
    if broker.settings.cluster.controlled_shutdown {
        leave(&broker, signals).await;
    } else {
        handover::drain::log_records_at_risk(&broker.replicas);
    }
    let replicas = Arc::clone(&broker.replicas);
    tokio::select! {
        () = async {
            for listener in listeners {
                unless_stalled(dirs, listener.stop(IN_FLIGHT_MAX)).await;
            }
        } => {}
        () = reject_waiting(&replicas) => {}
    }
    broker.groups.stop();
    broker.transactions.stop();
    broker.share.stop();
    broker.share_states.stop();
    stop.send_replace(true);
    let epoch = broker.lifecycle.epoch();
    broker.lifecycle.close().await;
    if let Some(Err(e)) = unless_stalled(dirs, following).await {
        tracing::error!("Failed to apply metadata: {e}");
    }
    unless_stalled(dirs, tasks.shutdown()).await;
    // What is still on its way from the source of a mirror is passed over.
    replicas.mirror(&BTreeMap::new());
    unless_stalled(dirs, tokio::task::spawn_blocking(move || cleaner.stop())).await;
    let closed = tokio::task::spawn_blocking(move || {
        maintenance_driver::close_responsive(&replicas, epoch);
        if replicas.dirs().iter().any(|dir| dir.log_dir.is_stalled()) {
            // Dropping the table would join the directory's sync threads.
            std::mem::forget(replicas);
        }
    })
    .await;
    if let Err(e) = closed {
        tracing::error!("Failed to close the logs cleanly: {e}");
    }
}

/// Nobody moved the leaders of partitions that this broker leads still, and their followers may be
/// gone: producers that wait for them are sent elsewhere. Never ends.
async fn reject_waiting(replicas: &ReplicaTable) {
    loop {
        tokio::time::sleep(COMMITTED_MAX).await;
        for slot in replicas.stored() {
            slot.dismiss(ErrorCode::NotLeaderOrFollower);
        }
    }
}

/// Lets the followers catch up, and has the controller move what this broker leads.
async fn leave(broker: &Broker, signals: &mut Signals) {
    let cluster = &broker.settings.cluster;
    let state = broker.lifecycle.state();
    let wait = u64::try_from(cluster.controlled_shutdown_wait_ms).unwrap_or(0);
    let wait = Duration::from_millis(if cluster.controlled_shutdown_force { 0 } else { wait });

    let began = Instant::now();
    let drain = handover::driver::drain(&broker.replicas);
    let is_hurried = matches!(within(wait.max(DRAIN_MIN), signals, drain).await, End::Signal);
    handover::drain::log_records_at_risk(&broker.replicas);

    if !cluster.controlled_shutdown_force && !is_hurried {
        broker.lifecycle.begin_controlled_shutdown();
        let mut allowed = state.clone();
        let allowed = allowed.wait_for(|s| {
            matches!(s, BrokerState::PendingControlledShutdown | BrokerState::ShuttingDown)
        });
        // The controller may allow the stop at any moment, and then moves the leaders at once.
        let allowed = async {
            tokio::select! {
                _ = allowed => {}
                () = handover::driver::keep_draining(&broker.replicas) => {}
            }
        };
        match within(wait.saturating_sub(began.elapsed()), signals, allowed).await {
            End::Done => {}
            End::TimeUp => {
                tracing::warn!("Stopping although partitions fall below min.insync.replicas");
                write_last_point(broker, true, signals).await;
                drain_and_force(broker).await;
            }
            End::Signal => {
                tracing::info!(
                    "Received a second stop signal: no longer waiting for other replicas"
                );
                drain_and_force(broker).await;
            }
        }
    } else {
        broker.lifecycle.force_controlled_shutdown();
    }
    let mut gone = state;
    let gone = gone.wait_for(|s| *s == BrokerState::ShuttingDown);
    let replicas = u32::try_from(broker.replicas.len()).unwrap_or(u32::MAX);
    match within(LEADERS_MOVE_MAX + LEADERS_MOVE_PER_REPLICA * replicas, signals, gone).await {
        End::Done => {}
        End::TimeUp => {
            tracing::warn!("Controlled shutdown timed out; stopping anyway");
        }
        End::Signal => {
            tracing::info!("Received a second stop signal: no longer waiting for leaders to move")
        }
    }
}

/// Ends the wait for other replicas, during which `acks=1` records may have been acknowledged.
async fn drain_and_force(broker: &Broker) {
    _ = tokio::time::timeout(DRAIN_MIN, handover::driver::drain(&broker.replicas)).await;
    broker.lifecycle.force_controlled_shutdown();
}

async fn write_last_point(broker: &Broker, is_forced: bool, signals: &mut Signals) {
    let written = crate::server::backup::write_last(broker, is_forced);
    // It has timeouts of its own.
    within(Duration::from_secs(3600), signals, written).await;
}

/// What ended a wait.
enum End {
    Done,
    TimeUp,
    /// Another signal came.
    Signal,
}

async fn within(time: Duration, signals: &mut Signals, done: impl Future) -> End {
    tokio::select! {
        biased;
        _ = done => End::Done,
        () = signals.again() => End::Signal,
        () = tokio::time::sleep(time) => End::TimeUp,
    }
}
