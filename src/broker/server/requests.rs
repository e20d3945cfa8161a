//! How many requests came, by API, and how long responses took: counted where they may be read.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use crate::{
    base::{Durations, durations::Counted},
    wire::frame::ApiKey,
};

/// Counts of requests. One for all listeners of a node.
#[derive(Debug)]
pub struct Requests {
    /// By the number of the API.
    by_api: Box<[Durations]>,
    unserved: AtomicU64,
}

impl Default for Requests {
    fn default() -> Self {
        let last = ApiKey::ALL.iter().map(|key| key.code()).max().unwrap_or(0);
        let by_api = (0..=last).map(|_| Durations::default()).collect();
        Self { by_api, unserved: AtomicU64::new(0) }
    }
}

impl Requests {
    /// A request of API number `api` got its response, or needs none, after so long. What it waited
    /// for counts too: other replicas, or records to fetch.
    pub(crate) fn record_response(&self, api: i16, took: Duration) {
        if let Some(durations) = usize::try_from(api).ok().and_then(|api| self.by_api.get(api)) {
            durations.count(took);
        }
    }

    /// A request could not be read, or its API or version is not served: its connection was closed.
    pub(crate) fn unserved(&self) {
        self.unserved.fetch_add(1, Ordering::Relaxed);
    }

    /// What was counted of each requested API.
    pub fn by_api(&self) -> impl Iterator<Item = (ApiKey, Counted)> {
        let all = ApiKey::ALL.iter().filter_map(|key| {
            let durations = self.by_api.get(usize::try_from(key.code()).ok()?)?;
            Some((*key, durations.counted()))
        });
        all.filter(|(_, counted)| counted.total() > 0)
    }

    /// How many requests closed their connection, as nothing here serves them.
    #[must_use]
    pub fn unserved_total(&self) -> u64 {
        self.unserved.load(Ordering::Relaxed)
    }
}
