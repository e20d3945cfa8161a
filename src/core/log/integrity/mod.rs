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
//!
//! # Files
//! Kafka ignores these files, and losing one only weakens detection until it is written again.
//!
//! | file | content |
//! |---|---|
//! | `.vltava_manifest` | the topic id, start, committed end and latest epochs of every log |
//! | `.vltava_manifest.tmp` | a synced copy of it, as of the last checkpoint |
//! | `.vltava_clean_logs` | the topic id, offsets and size of every log after a clean shutdown |
//! | `.vltava_running` | its own inode number and birth time, which reveal a copy |
//! | `.vltava_assigned` | the metadata position of the last run |
//! | `.vltava_created` | the logs that the last run created |
//! | `.vltava_failed_sync.TAG.FILE` | empty: it names a file that the next start rewrites |
//! | `.vltava_scrub_position` | the progress of the background scrub |
//! | `PARTITION/BASE.summary` | the size, offsets, epochs and checksums of a closed segment |
//! | `PARTITION/BASE.corrupt` | the segment's corrupt ranges |
//! | `PARTITION/vltava-start-BASE-OFFSET` | empty: it names the first segment and log start |
//! | `__cluster_metadata-0/flushed-position` | how far the metadata log was synced |
//!
//! A segment from Kafka or an older version gets its summary at the first scrub.

mod copy;
pub(super) mod corrupt;
#[cfg(test)]
mod displaced_test;
pub(super) mod expected;
mod fetch;
#[cfg(test)]
mod full_disk_test;
mod indexes;
#[cfg(test)]
mod integrity_test;
#[cfg(test)]
mod lost_start_test;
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
#[cfg(test)]
mod taint_test;
mod watermark;

pub use copy::{Accepted, OtherCopies, accept_offline, skip_gaps};
pub use expected::{Expected, MANIFEST, Manifest, outline};
pub use offline::scrub_offline;
pub(crate) use outline::Outline;
pub use peer::{PeerRead, Peers, digest, read_for_peer};
pub use repair::{Repaired, repair};
pub use scrub::{Interrupted, LogAccess, ScrubScope, scrub};
pub use watermark::FiledEpochs;
