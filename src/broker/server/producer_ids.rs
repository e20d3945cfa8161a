//! Producer ids, for idempotent producers and for transactions: taken from blocks that the controller hands out, so that
//! no id is ever given twice (`RPCProducerIdManager.java`).

use tokio::{sync::Mutex, time::Instant};

use crate::{
    base::ErrorCode,
    config::mirror::is_below_leap,
    net::adaptive_timeout::AdaptiveTimeout,
    pb::controller::{AllocateProducerIds, submit_reply::Reply, submit_request::Command},
    server::context::Broker,
};

/// The block in use.
#[derive(Debug, Default)]
pub struct ProducerIds {
    /// The next id and the end of the block. Held while a block is fetched: others wait for it.
    block: Mutex<(i64, i64)>,
    /// How long a producer waits for a block. Locked only under `block`.
    adaptive_timeout: Mutex<AdaptiveTimeout>,
}

impl ProducerIds {
    /// A fresh id.
    ///
    /// # Errors
    /// `CoordinatorLoadInProgress` if the controller has no block to give now: the client retries.
    pub async fn next(&self, broker: &Broker) -> Result<i64, ErrorCode> {
        let mut block = self.block.lock().await;
        let next = broker.image().next_producer_id();
        if block.0 >= block.1 || is_below_leap(block.1, next) {
            let mut adaptive_timeout = self.adaptive_timeout.lock().await;
            *block = fetch(broker, &mut adaptive_timeout).await?;
        }
        let id = block.0;
        block.0 += 1;
        Ok(id)
    }
}

async fn fetch(
    broker: &Broker,
    adaptive_timeout: &mut AdaptiveTimeout,
) -> Result<(i64, i64), ErrorCode> {
    let command =
        AllocateProducerIds { broker_id: broker.node_id.0, broker_epoch: broker.lifecycle.epoch() };
    let timeout_ms = i32::try_from(adaptive_timeout.timeout().as_millis()).unwrap_or(i32::MAX);

    let began = Instant::now();
    let done = broker.submit(Command::AllocateProducerIds(command), timeout_ms).await;
    adaptive_timeout.record(began.elapsed());

    match done {
        Ok(Reply::AllocateProducerIds(r)) if r.error == 0 && r.count > 0 => {
            Ok((r.first, r.first.saturating_add(i64::from(r.count))))
        }
        _ => Err(ErrorCode::CoordinatorLoadInProgress),
    }
}
