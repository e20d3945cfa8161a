//! The tasks that a broker needs to lead partitions.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, task::JoinSet};

use super::{isolation_driver, witness_driver};
use crate::{
    replica::{
        cut_off_driver, handover::driver::HandoverDriver, isr_driver::IsrDriver,
        kept_markers_driver, late_txns_driver, lease_driver,
    },
    sched::threads,
    server::Broker,
};

/// Starts those that must run before the broker is unfenced.
pub(super) fn start(tasks: &mut JoinSet<()>, broker: &Broker, stopping: &watch::Receiver<bool>) {
    let config = &broker.settings;
    let lifecycle = &broker.lifecycle;
    let table = || Arc::clone(&broker.replicas);

    let isr = IsrDriver {
        table: table(),
        client: broker.controller.clone(),
        epoch: lifecycle.watch_epoch(),
        lag_max: Duration::from_millis(config.replica.lag_time_max_ms.try_into().unwrap_or(0)),
    };
    isr.start(tasks, stopping.clone());

    let handovers = HandoverDriver {
        table: table(),
        scrubber: Arc::clone(&broker.scrubber),
        client: broker.controller.clone(),
        epoch: lifecycle.watch_epoch(),
        listener: config.inter_broker_listener.to_string(),
        credentials: broker.credentials.clone(),
    };
    tasks.spawn(handovers.run(lifecycle.wanted_leaders()));

    let session = Duration::from_millis(config.cluster.session_timeout_ms.try_into().unwrap_or(0));
    cut_off_driver::start(tasks, table(), lifecycle.last_response(), session, stopping.clone());
    let lease = lease_driver::run(table(), lifecycle.lease(), broker.published.subscribe());
    tasks.spawn_on(lease, &threads::control());

    let timeout_max_ms = i64::from(config.transaction.max_timeout_ms);
    late_txns_driver::start(tasks, table(), timeout_max_ms, stopping.clone());
    tasks.spawn(kept_markers_driver::run(table(), broker.published.subscribe()));
}

/// Starts those that find out which other nodes the broker reaches.
pub(super) fn watch_peers(tasks: &mut JoinSet<()>, broker: &Arc<Broker>) {
    let (sender, unreachable) = watch::channel(Vec::new());
    tasks.spawn(isolation_driver::run(Arc::clone(broker), unreachable));
    if witness_driver::is_enabled(&broker.settings) {
        tasks.spawn_on(witness_driver::run(Arc::clone(broker), sender), &threads::control());
    }
}
