//! Detection, recording and repair of corruption in partition logs.
//!
//! Reads, recovery and [`scrub()`] find corrupt ranges; [`repair()`] fills them from other replicas.
//! Threads, pacing and the network are `replica`'s.
//!
//! # Corruption
//! 1. Every reader of a segment uses `log/segment/walk`, which returns batches and *holes*. Segment
//!    summaries and the directory's manifest (`log/integrity/expected`) record what must exist.
//! 2. A hole is recorded in its segment, on disk, and in the directory's registry, which health
//!    checks read without locks. The log end offset never goes back because of one.
//! 3. `node/report_driver` sends corrupt replicas, full and stalled directories, and the log
//!    positions of leaderless partitions with the heartbeats. They are soft state of the active
//!    controller (`controller/brokers/reports`), which elects by them
//!    (`controller/partitions/recovery`). `replica/partition/truncation` guards a follower's
//!    committed records.
//! 4. `replica/integrity` runs `log/integrity/scrub` and `repair`. Peers serve ranges by
//!    VltavaScrub (`wire/scrub`, `server/integrity`), an API that only `vltava scrub` sees in
//!    ApiVersions. The new segment is swapped in as a cleaned one is.
//! 5. `quorum/integrity` does the same for the metadata log: a new checkpoint supersedes corrupt
//!    files, and lost entries are recorded as owed in `quorum-state`.
//! 6. `log/dir/copy` recognizes a file copy of a running node; `log/integrity/copy` and
//!    `quorum/integrity/copy` then take its files as they are.

mod copy;
pub(super) mod corrupt;
pub(super) mod expected;
mod fetch;
#[cfg(test)]
mod full_disk_test;
mod indexes;
#[cfg(test)]
mod integrity_test;
pub(super) mod manifest_file;
mod offline;
mod outline;
#[cfg(test)]
mod outline_test;
mod peer;
pub mod read_back;
mod repair;
mod rewrite;
mod scrub;
pub(super) mod state;

#[doc(hidden)]
pub use copy::{Accepted, Elsewhere, accept_offline, skip_gaps};
pub use expected::{Expected, MANIFEST, Manifest, ManifestEntry, outline};
pub use offline::scrub_offline;
pub use outline::Outline;
pub use peer::{PeerRead, Peers, digest, read_for_peer};
pub use repair::{Repaired, repair};
pub use scrub::{Interrupted, LogAccess, ScrubScope, scrub};
