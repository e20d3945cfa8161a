//! Brokers of a mirror's source that do not respond.
//!
//! A partition's lag comes from the last response. If the source's broker freezes, that would say
//! "caught up" until the source elects another leader, which it may never do.

use std::{sync::Arc, time::Duration};

use super::fetch_driver::FetcherConfig;
use crate::{base::NodeId, replica::brokers::Brokers};

/// How much later than its longest wait a response may come.
const GRACE: Duration = Duration::from_secs(3);

/// Lists the source's broker as silent until it is dropped.
#[derive(Debug)]
pub(super) struct Silence {
    brokers: Arc<Brokers>,
    source: NodeId,
}

impl Silence {
    /// How long a fetch may be in flight; `None` for a leader of this cluster.
    pub(super) fn begins_after(opts: &FetcherConfig) -> Option<Duration> {
        let wait = Duration::from_millis(opts.size.wait_ms_max.unsigned_abs().into());
        opts.from_source.then_some(wait + GRACE)
    }

    pub(super) fn of(brokers: &Arc<Brokers>, source: NodeId) -> Self {
        brokers.silent_sources.lock().push(source);
        Self { brokers: Arc::clone(brokers), source }
    }
}

impl Drop for Silence {
    fn drop(&mut self) {
        let mut silent = self.brokers.silent_sources.lock();
        if let Some(at) = silent.iter().position(|source| *source == self.source) {
            silent.swap_remove(at);
        }
    }
}
