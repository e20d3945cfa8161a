//! Tells the group coordinator where the logs start on which idle groups have offsets
//! (`coordinator/group/offsets/expiry`). Their leaders are mostly other brokers.

use std::{sync::Arc, time::Duration};

use super::{Broker, end_offsets};

/// Runs until it is dropped. Sends nothing while no offset is past its retention time.
pub async fn run(broker: Arc<Broker>) {
    let interval_ms = broker.groups.settings().retention_check_interval_ms;
    loop {
        tokio::time::sleep(Duration::from_millis(interval_ms.unsigned_abs())).await;

        let wanted = broker.groups.wanted_log_starts().into_iter().collect();
        let starts = end_offsets::earliest(&broker, wanted, end_offsets::TIMEOUT).await;
        let known = starts.into_iter().filter_map(|(name, start)| Some((name, start.ok()?)));
        broker.groups.set_log_starts(&known.collect());
    }
}
