//! The memory budget. The [`Plan`] divides it between its uses once, so that no use can keep memory
//! from another, or wait for it. Connections share two of those parts, each a [`Budget`].
//!
//! A claim covers all that its request needs, so a holder never waits for more. It may wait for
//! its peer, though. While others wait, `net/pace` closes connections that hold memory and move no
//! data. Meanwhile small claims use a reserve (`ledger`).
//!
//! Claiming in steps, as the bytes arrive, would waste less on slow senders. But partial requests
//! could then hold the whole budget, and wait for each other.
//!
//! The budget does not cover the batch or response that each thread is working on, requests that
//! hang on a stalled disk, one tiered batch above a quarter of the read cache, and one response for
//! each replica fetcher.

mod budget;
mod ledger;
mod plan;

use std::sync::{Arc, LazyLock};

pub(super) use self::budget::Piece;
pub use self::{
    budget::{Budget, Claim},
    plan::Plan,
};

/// A request or response up to this size takes no budget: it belongs to the cost of a connection.
pub const SMALL_BYTES: usize = 64 * 1024;

/// For the requests on a broker's listeners.
pub static REQUESTS: LazyLock<Arc<Budget>> = LazyLock::new(|| Budget::new(Plan::FULL.requests));
/// For responses in memory. Local records are sent from the page cache, and need none.
pub static RESPONSES: LazyLock<Arc<Budget>> = LazyLock::new(|| Budget::new(Plan::FULL.responses));

/// Sizes the budgets of this process. To be called before it serves.
pub fn apply(plan: &Plan) {
    if *plan != Plan::FULL {
        // DescribeConfigs shows the defaults of the keys, not their scaled values.
        let Plan { requests, responses, remote_cache, compaction, .. } = plan;
        tracing::info!(
            total = plan.total(),
            requests,
            responses,
            remote_cache,
            compaction,
            "Memory budget in bytes"
        );
    }
    REQUESTS.resize(plan.requests);
    RESPONSES.resize(plan.responses);
}
