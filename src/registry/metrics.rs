//! The registry's numbers for the metrics page.

use std::sync::atomic::{AtomicU64, Ordering};

/// Each has a series from the start, so that `increase()` sees its first response.
const STATUSES: [u16; 12] = [200, 204, 400, 401, 403, 404, 405, 408, 409, 422, 429, 500];

/// Of one broker.
#[derive(Debug)]
pub struct Metrics {
    /// The memory that counts against [`crate::Limits::total`].
    pub bytes: usize,
    /// Of all subjects, with the soft-deleted ones.
    pub versions: usize,
    /// See [`crate::SchemaLog::is_read_only`].
    pub is_read_only: bool,
    /// Whether the last read of its topic has succeeded.
    pub is_available: bool,
    /// By HTTP status.
    pub responses: Vec<(u16, u64)>,
}

#[derive(Debug, Default)]
pub(crate) struct Responses([AtomicU64; STATUSES.len()]);

impl Responses {
    /// Any other status counts as 500.
    pub(crate) fn count(&self, status: u16) {
        let index = STATUSES.iter().position(|known| *known == status);
        self.0[index.unwrap_or(STATUSES.len() - 1)].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn counts(&self) -> Vec<(u16, u64)> {
        STATUSES.into_iter().zip(self.0.iter().map(|count| count.load(Ordering::Relaxed))).collect()
    }
}
