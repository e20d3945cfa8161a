//! The totals of a search. Synchronous.
//!
//! A long search is a chain of bounded requests that `records.js` makes, so it waits its turn like
//! any other, and ends with its tab. The node keeps nothing in between: each link has these totals.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vltava_search::filter::Evidence;

/// The parameter that carries it.
pub(super) const FIELD: &str = "so-far";
/// The names of exceptions have to fit into a URL, beside the positions.
const EXCEPTIONS_BYTES_MAX: usize = 3_000;
/// The punctuation and the count of each.
const ENTRY_BYTES: usize = 20;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Tally {
    pub(super) found: usize,
    pub(super) examined: usize,
    /// Examined records that could not be decoded or compared, and may match.
    pub(super) opaque: usize,
    /// The partition and offset of the first of those, and why.
    pub(super) first_opaque: Option<(i32, i64, String)>,
    /// The earliest and the latest timestamp of the examined records.
    pub(super) times: Option<(i64, i64)>,
    /// Whether it began at the position of an earlier page, whose totals it lacks.
    pub(super) is_resumed: bool,
    /// Whether a batch was skipped.
    pub(super) has_gaps: bool,
    /// The dead letters among the matches.
    pub(super) exceptions: BTreeMap<String, usize>,
    /// Those whose exceptions did not fit.
    pub(super) other_exceptions: usize,
    /// Ids that the registry lacks, for keys and for values.
    pub(super) misses: [usize; 2],
    pub(super) evidence: Evidence,
}

/// A link can have any numbers.
pub(super) fn increment(count: &mut usize) {
    *count = count.saturating_add(1);
}

impl Tally {
    pub(super) fn add_record(&mut self, timestamp: i64) {
        increment(&mut self.examined);
        if timestamp >= 0 {
            let (first, last) = self.times.unwrap_or((timestamp, timestamp));
            self.times = Some((first.min(timestamp), last.max(timestamp)));
        }
    }

    pub(super) fn add_opaque(&mut self, partition: i32, offset: i64, why: &str) {
        increment(&mut self.opaque);
        self.first_opaque.get_or_insert_with(|| (partition, offset, format!("{why:.200}")));
    }

    pub(super) fn add_match(&mut self, exception: Option<&str>) {
        increment(&mut self.found);
        let Some(name) = exception else { return };
        if let Some(count) = self.exceptions.get_mut(name) {
            return increment(count);
        }

        let used: usize = self.exceptions.keys().map(|name| name.len() + ENTRY_BYTES).sum();
        if used < EXCEPTIONS_BYTES_MAX {
            self.exceptions.insert(name.to_owned(), 1);
        } else {
            increment(&mut self.other_exceptions);
        }
    }
}
