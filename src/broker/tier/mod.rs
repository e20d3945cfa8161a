//! The remote tier: segments in a bucket, in the layout of Aiven's plug-in, and the lists of them
//! that a partition's head names. It knows objects, not replicas: `replica/tiered` decides what is
//! uploaded and deleted.
//!
//! # Tiered storage
//! 1. The metadata has one *head* for each tiered partition (`metadata/tiers`): its log start
//!    offset, a summary, and the name of its *root* list in the bucket. Lists and segments are
//!    never overwritten.
//! 2. On the leader, `replica/tiered/plan` decides. `copy_driver` uploads a segment and a new root,
//!    and requests that the controller move the head. That checks the broker epoch, the leader
//!    epoch and the previous head (`controller/topics/tiered`). Replicas delete local segments only
//!    below the end of a committed head, after a read-back (`replica/partition/local_copy`).
//! 3. A fetch below the local log takes chunks from `tier/cache`, and never waits there: a download
//!    wakes it, as an append would.
//! 4. Before its first upload a leader *surveys* the partition's objects
//!    (`replica/tiered/survey_driver`). `verdict` says which a decision has deleted; all others
//!    stay, and those beyond the head stop the uploads unless the log has the same records. A
//!    deletion first commits a head, which makes every upload in flight fail.
//! 5. Lists are only an index: `tier/rebuild_driver` completes or replaces one from the segments'
//!    manifests, for readers, leaders and restores alike.
//! 6. Every write and deletion checks the owner (`tier/owner_driver`). One broker, the *keeper*,
//!    writes the heartbeat and renews the token; `tier/ownership` has the rules.
//! 7. Restore points are in `backup`; `hold` keeps the segments that they name. While they are
//!    off, `node/tier_driver` uploads the metadata and group offsets. `restore` reads all that, and
//!    passes it to a running cluster by VltavaTier (`wire/tier`).
//! 8. A topic that is not tiered can have an *old backup* from a version up to 0.6.0: a head that no
//!    reader uses, and to which nothing is added. While the backup is on, it cannot be given up
//!    before a point is complete. A restore copies it into the logs
//!    (`replica/tiered/download_driver`).
//!
//! # Decisions
//! - Remote segments are listed in the bucket, not in the metadata or a topic. A record per segment
//!   would grow every image, and Kafka's topic is unfenced and grows for ever. The objects have the
//!   layout of Aiven's plug-in, so a takeover and a rollback move none. Our checksums follow its
//!   indexes, where it ignores them.
//! - The bucket wins over an unclean leader, which keeps more acknowledged records than Kafka does.
//!   Its log start offset changes through the controller alone, so retention works while the bucket
//!   is down.
//! - Deletions in the bucket are fenced by a commit, not by epochs in segment ids: that also covers
//!   the ids that Kafka chose, and failed uploads of the current leader.
//! - A backup is not tiering in disguise. New replicas of a tiered topic skip what is uploaded, so
//!   turning such a backup off would delete the only copy of old records.
//! - The read cache is in memory, not in files. A catch-up reads each chunk once, so files would
//!   add a write, and compete with local logs for the disk.

pub mod adopt;
pub mod backup_driver;
pub(crate) mod build;
mod cache;
pub(crate) mod disk_driver;
mod driver;
mod edit_driver;
mod error;
mod failures;
pub mod foreign;
pub(crate) mod hold;
mod keeper;
pub mod keeper_driver;
pub mod list;
pub mod names;
mod objects_driver;
pub mod owner_driver;
pub mod ownership;
mod pace_driver;
pub(crate) mod points_driver;
mod probe_driver;
mod read_driver;
pub(crate) mod rebuild;
pub(crate) mod rebuild_driver;
mod repair_driver;

pub(crate) use self::read_driver::Aborts;
pub use self::{
    driver::{Counter, Settings, Tier},
    edit_driver::Edit,
    error::{NotOwner, TierError},
    read_driver::Miss,
};
pub(crate) use self::{
    objects_driver::{Newest, SegmentIndex},
    pace_driver::Pace,
    read_driver::Remote,
};

/// What a topic's problem names if a remote segment is missing or corrupt.
pub(crate) const REPAIR_COMMAND: &str = "vltava bucket repair";

/// How the problem of a restored partition ends that only the operator can resolve.
pub const SKIP_DEFECTS: &str = "repeat `vltava restore run` with --accept missing-records";
