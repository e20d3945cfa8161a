//! Detection, recording and repair of corruption in partition logs.
//!
//! Reads, recovery and [`scrub()`] find corrupt ranges; [`repair()`] fills them from other replicas.
//! Threads, pacing and the network are `replica`'s.

mod copy;
pub(super) mod corrupt;
pub(super) mod expected;
mod fetch;
mod indexes;
#[cfg(test)]
mod integrity_test;
mod offline;
mod peer;
mod repair;
mod rewrite;
mod scrub;
pub(super) mod state;

#[doc(hidden)]
pub use copy::{Accepted, Elsewhere, accept_offline, skip_gaps};
pub use expected::{Expected, MANIFEST, Manifest, ManifestEntry};
pub use offline::scrub_offline;
pub use peer::{PeerRead, Peers, digest, read_for_peer};
pub use repair::{Repaired, repair};
pub use scrub::{Interrupted, LogAccess, ScrubScope, scrub};
