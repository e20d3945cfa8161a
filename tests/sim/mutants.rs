//! Planted bugs: each must be found by the seeds, within its budget. A simulation that misses one
//! proves nothing of the real ones like it.

use std::{collections::BTreeSet, sync::Mutex};

use vltava_app::base::mutant::{Mutant, plant};

use crate::{
    jobs, number,
    plan::{BAD_DISK_SEEDS, BUFFERING_SEEDS, MANAGED_SEEDS},
    run_all, run_until_found,
};

/// Every bug that the simulation must find, and the first seed that met it when it was last looked for:
/// the search begins there. That seed must hold without the bug: most lie beyond those that CI runs,
/// so the same bug in the product would pass otherwise.
const ALL: [(Mutant, u64); 41] = [
    (Mutant::AckBeforeIsr, 1),
    (Mutant::HighWatermarkIsLogEnd, 1),
    (Mutant::SkipEpochTruncation, 3),
    (Mutant::DedupeLostOnRestart, 2),
    (Mutant::AcceptOldProducerEpoch, 121),
    (Mutant::ServePastHighWatermark, 1),
    (Mutant::ShrinkWithoutController, 1),
    (Mutant::StaleLeaderServes, 1),
    (Mutant::CrcUnchecked, 13),
    (Mutant::RetryFailedSync, 366),
    (Mutant::DropReplicaEarly, 146),
    (Mutant::RevertWithoutReadBack, MANAGED_SEEDS + 1),
    (Mutant::WallClockSessions, 4),
    (Mutant::DoubtDespiteHeartbeats, MANAGED_SEEDS + 27),
    (Mutant::RecoveryTrustsTail, 22),
    (Mutant::AckBeforeSync, 21),
    (Mutant::UncleanStaysEligible, 486),
    (Mutant::CoordinatorAnswersEarly, 1),
    (Mutant::ServePastLastStable, 1),
    (Mutant::SkipVerification, 2),
    (Mutant::AbortedOffsetsCount, 9),
    (Mutant::TwoOwners, 2),
    (Mutant::CompactionDropsNewest, 1),
    (Mutant::TombstoneTooEarly, 10),
    (Mutant::CleanedUnsynced, 10),
    (Mutant::CompactionCountsAborted, 128),
    (Mutant::ShareAckBeforeWrite, 13),
    (Mutant::ShareTwoAcquirers, 6),
    (Mutant::ShareFenceSkipped, 1514),
    (Mutant::ShareLostWithWrite, 135),
    (Mutant::RetentionTooEarly, 32),
    (Mutant::ServeDeleted, 1),
    (Mutant::TopicIdReused, 26),
    (Mutant::VolumeSyncSkipped, 18),
    (Mutant::JournalUnsynced, 5),
    (Mutant::JournalEmptiedEarly, 2),
    (Mutant::BufferUncommitted, BUFFERING_SEEDS + 2),
    (Mutant::BufferReleasedEarly, BUFFERING_SEEDS + 2),
    (Mutant::CorruptionSkipped, BAD_DISK_SEEDS + 1),
    (Mutant::TxnIndexTrusted, BAD_DISK_SEEDS + 26),
    (Mutant::ShortReplicaElected, BAD_DISK_SEEDS + 38),
];

/// Bugs that seeds rarely meet. `tests/planted-bugs` names the test that finds each.
const RARE: [Mutant; 10] = [
    Mutant::FlushAfterDeletion,
    Mutant::JournalOutlivesSegment,
    Mutant::BufferOutlivesSegment,
    Mutant::BufferUnsynced,
    Mutant::LoadedUnseen,
    Mutant::LoadUncommitted,
    Mutant::AcceptStaleCoordinator,
    Mutant::AcceptStaleMember,
    Mutant::ShareOutlivesEpoch,
    Mutant::ShareStartGoesBack,
];

/// One bug at a time is planted in this process.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

#[test]
fn every_planted_bug_is_found() {
    let _alone = ONE_AT_A_TIME.lock().unwrap();
    let budget = number("SEEDS").unwrap_or(600);
    let mut missed = Vec::new();
    let mut winners = BTreeSet::new();
    // `MUTANT=TwoOwners` tries one alone.
    let only = std::env::var("MUTANT").ok();
    let wanted = |bug: &Mutant| match &only {
        Some(name) => *name == format!("{bug:?}"),
        None => !RARE.contains(bug),
    };
    let rare = RARE.into_iter().map(|bug| (bug, 1));
    for (bug, first) in ALL.into_iter().chain(rare).filter(|(bug, _)| wanted(bug)) {
        plant(Some(bug));
        let found = run_until_found(first, budget, jobs());
        plant(None);
        match found {
            Some((seed, v)) => {
                println!("{bug:?}: seed {seed}: {}: {}", v.id, v.text);
                winners.insert(seed);
            }
            None => {
                println!("{bug:?}: not found by {budget} seeds");
                missed.push(bug);
            }
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
    assert!(!winners.is_empty(), "MUTANT names no planted bug");

    let bad: Vec<_> = winners.into_iter().flat_map(|seed| run_all(seed, 1, 1)).collect();
    assert!(bad.is_empty(), "without a planted bug: {bad:?}");
}

/// Each with the first seed that met it, where the search begins.
#[test]
fn every_planted_bug_of_restore_points_is_found() {
    let _alone = ONE_AT_A_TIME.lock().unwrap();
    let bugs = [
        (Mutant::SweepIgnoresNumbers, 1),
        (Mutant::ChainIgnoresFork, 77),
        (Mutant::CleanerIgnoresPoints, 16),
        (Mutant::MergeUnchecked, 15),
        (Mutant::CutIgnoresCommits, 3),
        (Mutant::CutReadsEndsFirst, 2),
        (Mutant::CutIgnoresAcks, 2),
        (Mutant::AgeIgnoresBehind, 6),
        (Mutant::ExpiryByWallClock, 11),
        (Mutant::TierIgnoresPoints, 1),
        (Mutant::RestoreUnfenced, 18),
        (Mutant::RestoreLeavesTransactionsOpen, 6),
        (Mutant::KeeperSkipsWatch, 8),
    ];
    let is_missed = |(bug, first): &(Mutant, u64)| {
        plant(Some(*bug));
        let seeds = *first..first + number("SEEDS").unwrap_or(100);
        let found =
            seeds.into_iter().find_map(|seed| Some((seed, crate::backup::run(seed).err()?)));
        plant(None);
        println!("{bug:?}: {found:?}");
        found.is_none_or(|(seed, _)| crate::backup::run(seed).is_err())
    };
    assert_eq!(bugs.into_iter().filter(is_missed).collect::<Vec<_>>(), [], "not found");
}

#[test]
fn every_planted_bug_of_tiered_storage_is_found() {
    let _alone = ONE_AT_A_TIME.lock().unwrap();
    let bugs = [
        Mutant::TierUnfenced,
        Mutant::TierSweepsUnfenced,
        Mutant::TierDeletesEarly,
        Mutant::TierUploadsUnstable,
        Mutant::TierAbortMissed,
        Mutant::TierStartIsLocal,
        Mutant::TierLogWins,
        Mutant::TierSnapshotSkipped,
    ];
    let is_missed = |bug: &Mutant| {
        plant(Some(*bug));
        let found = (1..=100).find_map(|seed| Some((seed, crate::tiered::run(seed).err()?)));
        plant(None);
        println!("{bug:?}: {found:?}");
        found.is_none_or(|(seed, _)| crate::tiered::run(seed).is_err())
    };
    assert_eq!(bugs.into_iter().filter(is_missed).collect::<Vec<_>>(), [], "not found");
}
