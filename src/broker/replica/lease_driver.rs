//! Feeds the leader lease from the heartbeats and the metadata, and sends the responses that were
//! delayed while it had lapsed.

use std::{
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use super::{
    lease::{Input, Lease},
    table::ReplicaTable,
};
use crate::{
    base::{Mono, Offset},
    controller::Granted,
    sched::threads,
};

/// Runs until the heartbeats end. `published` follows the metadata that the replicas have applied.
pub async fn run(
    table: Arc<ReplicaTable>,
    mut granted: watch::Receiver<Option<Granted>>,
    mut published: watch::Receiver<Offset>,
) {
    let renewed = Arc::new(Notify::new());
    let _releasing =
        threads::on_requests(release_delayed_acks(Arc::clone(&table), Arc::clone(&renewed)));

    let mut lease = Lease::default();
    granted.mark_changed();
    published.mark_changed();
    loop {
        let input = tokio::select! {
            changed = granted.changed() => match changed {
                Ok(()) => input_of(&table, *granted.borrow_and_update()),
                Err(_) => break,
            },
            changed = published.changed() => match changed {
                Ok(()) => Input::Published(*published.borrow_and_update()),
                Err(_) => break,
            },
        };
        let (until, now) = (lease.step(input), table.clock.now().mono);
        table.brokers.set_lease(until);
        table.brokers.succession.awaits_metadata.store(lease.awaits_metadata(), SeqCst);
        if now < until {
            renewed.notify_one();
        }
    }
    table.brokers.set_lease(Mono(0));
}

/// A task of its own, because it takes the locks of partitions.
async fn release_delayed_acks(table: Arc<ReplicaTable>, renewed: Arc<Notify>) {
    loop {
        renewed.notified().await;
        let now = table.clock.now().mono;
        for id in table.brokers.take_delayed_acks() {
            let slot = table.by_name(&id.topic, id.partition);
            slot.and_then(|slot| slot.update(move |partition| partition.release_delayed_acks(now)));
        }
    }
}

fn input_of(table: &ReplicaTable, granted: Option<Granted>) -> Input {
    let Some(Granted { until, metadata_offset }) = granted else { return Input::Revoked };
    super::isolation::note_heartbeat(table);

    // In this order, a pause between the two readings shortens the lease.
    let now = table.clock.now().mono;
    match until.saturating_duration_since(Instant::now()) {
        // A lease that ends now would be valid for every append that read the clock just before,
        // and that one would release all delayed responses.
        Duration::ZERO => Input::Revoked,
        left => Input::Granted { until: now.after(left), metadata_offset },
    }
}
