//! Planted bugs, for proving that the tests which guard against them would find them. Each place
//! calls [`mutant`]; without the feature `mutants`, which only tests set, the result is a constant
//! `false` that costs nothing.

/// A bug that can be planted: one at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Mutant {
    /// The leader acknowledges acks=all as soon as it has appended.
    AckBeforeIsr = 1,
    /// The leader's high watermark is its own log end.
    HighWatermarkIsLogEnd,
    /// A follower whose log diverges from its leader's goes on without truncating.
    SkipEpochTruncation,
    /// The batches of a producer are forgotten with a restart.
    DedupeLostOnRestart,
    /// Batches of a producer epoch that has been superseded are appended.
    AcceptOldProducerEpoch,
    /// A consumer is given what lies above the high watermark.
    ServePastHighWatermark,
    /// The leader drops a follower from the ISR without asking the controller.
    ShrinkWithoutController,
    /// A leader that was deposed goes on appending and responding.
    StaleLeaderServes,
    /// Batches are appended whatever their checksum says.
    CrcUnchecked,
    /// A sync that failed is tried again, and believed.
    RetryFailedSync,
    /// A reassignment is over before the new replicas are in sync.
    DropReplicaEarly,
    /// Sessions of brokers are measured by the wall clock.
    WallClockSessions,
    /// Recovery keeps what follows a damaged batch.
    RecoveryTrustsTail,
    /// An acknowledgement in the durable mode does not wait for the disk.
    AckBeforeSync,
    /// A broker whose last life ended uncleanly stays eligible to lead.
    UncleanStaysEligible,
    /// A coordinator replies as soon as it has appended.
    CoordinatorAnswersEarly,
    /// A coordinator replies as if it had not loaded what lies above the high watermark.
    LoadedUnseen,
    /// Transactions are loaded, and their markers written, from what is not committed.
    LoadUncommitted,
    /// A marker of a coordinator that was superseded is appended.
    AcceptStaleCoordinator,
    /// A reader of committed data is given what lies above the last stable offset.
    ServePastLastStable,
    /// A transaction begins in a partition without its coordinator's word.
    SkipVerification,
    /// The offsets of an aborted transaction count.
    AbortedOffsetsCount,
    /// A consumer is given a partition that another still has.
    TwoOwners,
    /// A consumer commits under an epoch that is over.
    AcceptStaleMember,
    /// The cleaner drops the newest record of a key too.
    CompactionDropsNewest,
    /// The cleaner drops tombstones before their horizon.
    TombstoneTooEarly,
    /// The cleaner counts records of transactions that are aborted or still open.
    CompactionCountsAborted,
    /// A cleaned segment takes the place of its sources before it is on disk.
    CleanedUnsynced,
    /// A share partition responds to acknowledgements before they are written.
    ShareAckBeforeWrite,
    /// A share partition hands out what another member has.
    ShareTwoAcquirers,
    /// The share coordinator takes what a leader writes that was superseded.
    ShareFenceSkipped,
    /// A share partition forgets what it holds for a member when a write fails.
    ShareLostWithWrite,
    /// A share partition stays when another broker led between two epochs of this one.
    ShareOutlivesEpoch,
    /// A write of share state that comes late takes the start offset back.
    ShareStartGoesBack,
    /// Segments are deleted while `retention.bytes` still retains them.
    RetentionTooEarly,
    /// Records are served that were deleted.
    ServeDeleted,
    /// A topic that is created again has its old id.
    TopicIdReused,
    /// A flush that comes after its partition was deleted takes the log directory offline.
    FlushAfterDeletion,
    /// Several logs that wait to be synced together are reported as synced.
    VolumeSyncSkipped,
    /// A read skips a corrupt range without an error.
    CorruptionSkipped,
    /// A missing or corrupt transaction index is read as an empty one.
    TxnIndexTrusted,
    /// With an empty ISR and ELR, the last known leader is elected without comparing logs.
    ShortReplicaElected,
    /// The controller takes a head from any broker, on any previous one.
    TierUnfenced,
    /// A sweep deletes without a commit that proves its leadership.
    TierSweepsUnfenced,
    /// Local retention does not wait for the upload.
    TierDeletesEarly,
    /// Segments above the last stable offset are uploaded.
    TierUploadsUnstable,
    /// Remote reads miss the aborts whose markers are in later segments.
    TierAbortMissed,
    /// The log start offset is that of the local log.
    TierStartIsLocal,
    /// A leader keeps a log that is shorter than the remote one, or differs.
    TierLogWins,
    /// A replica that skips the remote records does not get their producers.
    TierSnapshotSkipped,
    /// A commit of the journal is not synced.
    JournalUnsynced,
    /// A checkpoint empties the journal without syncing the segments.
    JournalEmptiedEarly,
    /// Entries stay in the journal when their segment is truncated or renamed.
    JournalOutlivesSegment,
    /// A sweep also deletes objects that are numbered after the oldest kept point.
    SweepIgnoresNumbers,
    /// A chain is continued whatever batch the log has at its end.
    ChainIgnoresFork,
    /// Compaction does not wait for the points.
    CleanerIgnoresPoints,
    /// Pieces are merged from a log that no longer has their bytes.
    MergeUnchecked,
    /// A cut counts as consistent although commits went on.
    CutIgnoresCommits,
    /// A round reads the ends before the group offsets.
    CutReadsEndsFirst,
    /// A cut ends at the high watermark although records above it were acknowledged.
    CutIgnoresAcks,
    /// The age of a point leaves out its partitions that are behind.
    AgeIgnoresBehind,
    /// Points age by the wall clock.
    ExpiryByWallClock,
    /// The tier deletes segments that a kept point names.
    TierIgnoresPoints,
    /// A load ends on the word of a broker that no longer leads.
    RestoreUnfenced,
    /// A restored partition opens with the transactions that the cut has left open.
    RestoreLeavesTransactionsOpen,
    /// A copy of the cluster's disks takes the bucket without watching the heartbeat.
    KeeperSkipsWatch,
    /// The ring's state does not include the records of buffered appends.
    BufferUncommitted,
    /// A flush cycle empties a half of the ring without writing out buffered bytes.
    BufferReleasedEarly,
    /// A power cut brings back the ring's records of a segment that was truncated.
    BufferOutlivesSegment,
    /// A sync leaves out buffered bytes.
    BufferUnsynced,
    /// A cancelled move drops its new replicas without a read-back.
    RevertWithoutReadBack,
    /// A controller suspects itself although it hears some brokers.
    DoubtDespiteHeartbeats,
}

/// Whether that bug is planted.
#[cfg(not(feature = "mutants"))]
#[must_use]
#[inline]
pub const fn mutant(_: Mutant) -> bool {
    false
}

#[cfg(feature = "mutants")]
mod planted {
    use std::sync::{
        LazyLock,
        atomic::{AtomicU8, Ordering},
    };

    use super::Mutant;

    static PLANTED: AtomicU8 = AtomicU8::new(0);
    /// `tests/planted-bugs` plants one in the process of any test.
    static NAMED: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("PLANT").ok());

    /// Whether that bug is planted.
    #[must_use]
    pub fn mutant(which: Mutant) -> bool {
        PLANTED.load(Ordering::Relaxed) == which as u8
            || NAMED.as_ref().is_some_and(|name| *name == format!("{which:?}"))
    }

    /// Plants a bug in this process, or none.
    pub fn plant(which: Option<Mutant>) {
        PLANTED.store(which.map_or(0, |m| m as u8), Ordering::Relaxed);
    }
}

#[cfg(feature = "mutants")]
pub use planted::{mutant, plant};
