//! Counters of the whole process, for events deep in code that has no handle to the metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use super::ErrorCode;

/// A count that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    const fn new() -> Self {
        Self(AtomicU64::new(0))
    }

    /// Adds to it.
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// Its value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Partition leader elections while this node was the active controller.
pub static ELECTIONS: Counter = Counter::new();
/// The unclean ones among them.
pub static UNCLEAN_ELECTIONS: Counter = Counter::new();
/// Logs that the cleaner compacted.
pub static CLEANINGS: Counter = Counter::new();
/// Bytes that it freed.
pub static CLEANED_BYTES: Counter = Counter::new();
/// Its failures.
pub static CLEANER_FAILURES: Counter = Counter::new();

/// By error code plus one: the lowest is -1.
static ERRORS: [Counter; 256] = [const { Counter::new() }; 256];

/// Counts an error code that is written into a response.
pub(crate) fn count_error(code: ErrorCode) {
    let index =
        usize::try_from(code.code().saturating_add(1)).ok().filter(|_| code != ErrorCode::None);
    if let Some(counter) = index.and_then(|index| ERRORS.get(index)) {
        counter.add(1);
    }
}

/// The error codes that responses had, and how often.
pub fn errors() -> impl Iterator<Item = (ErrorCode, u64)> {
    let all =
        (-1..).zip(&ERRORS).map(|(code, counter)| (ErrorCode::from_code(code), counter.get()));
    all.filter(|(_, count)| *count > 0)
}
