//! The whole cluster in one thread: brokers, controllers, clients, disks and the network between
//! them, driven by one seed. Faults strike; then they end, and the cluster must become whole. The
//! same seed gives the same run, event by event.
//!
//! `SEEDS=1000 cargo test --test sim` runs more seeds, `SEED=7 cargo test --test sim one_seed --
//! --nocapture` one of them with all that happens.

#![expect(unreachable_pub, reason = "a test of many files has no outside")]

mod backup;
mod broker;
mod clients;
mod corruption;
mod faults;
mod invariants;
mod management;
#[cfg(feature = "mutants")]
mod mutants;
mod net;
mod oracle;
mod plan;
mod quorum;
mod records;
mod regressions;
mod schema;
mod tiered;
mod trace;
mod txn_log;
mod world;

use std::{
    env, panic,
    sync::atomic::{AtomicU64, AtomicUsize, Ordering},
    sync::{Mutex, PoisonError},
    thread,
};

use plan::{BAD_DISK_SEEDS, BUFFERING_SEEDS, MANAGED_SEEDS, Plan};
use trace::Detail;
use vltava_app::{config::keys::logging::LoggingConfig, telemetry};
use world::{Summary, Violation, World};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs one seed. A panic of the product is a violation too.
fn run(seed: u64, detail: Detail) -> Result<Summary, Violation> {
    let done = panic::catch_unwind(|| World::new(Plan::of(seed), detail).run());
    done.unwrap_or_else(|cause| {
        let text = cause.downcast_ref::<String>().cloned();
        let text = text.or_else(|| cause.downcast_ref::<&str>().map(|s| (*s).to_owned()));
        let text = text.unwrap_or_else(|| "a panic".to_owned());
        Err(Violation { id: "panic", text })
    })
}

fn number(name: &str) -> Option<u64> {
    env::var(name).ok().map(|v| v.parse().unwrap_or_else(|_| panic!("{name} is not a number")))
}

fn replay(seed: u64) -> String {
    format!("replay: SEED={seed} cargo test --test sim one_seed -- --nocapture")
}

#[derive(Debug, Default)]
struct Totals {
    events: AtomicU64,
    acked: AtomicUsize,
    elections: AtomicUsize,
    faults: AtomicUsize,
    txns: AtomicUsize,
    commits: AtomicUsize,
    cleanings: AtomicUsize,
    deliveries: AtomicUsize,
    excused: AtomicU64,
}

/// Runs `count` seeds from `first` on over all cores; the failures.
fn run_all(first: u64, count: u64, jobs: usize) -> Vec<(u64, Violation)> {
    assert!(count > 0 && jobs > 0, "SEEDS and JOBS must be at least 1");
    let (next, totals) = (AtomicU64::new(first), Totals::default());
    let bad = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= first + count {
                        return;
                    }
                    match run(seed, Detail::Counted) {
                        Ok(s) => {
                            totals.events.fetch_add(s.events, Ordering::Relaxed);
                            totals.acked.fetch_add(s.acked, Ordering::Relaxed);
                            totals.elections.fetch_add(s.elections, Ordering::Relaxed);
                            totals.faults.fetch_add(s.faults, Ordering::Relaxed);
                            totals.txns.fetch_add(s.txns, Ordering::Relaxed);
                            totals.commits.fetch_add(s.commits, Ordering::Relaxed);
                            totals.cleanings.fetch_add(s.cleanings, Ordering::Relaxed);
                            totals.deliveries.fetch_add(s.deliveries, Ordering::Relaxed);
                            totals.excused.fetch_add(s.is_excused.into(), Ordering::Relaxed);
                        }
                        Err(v) => {
                            println!("seed {seed}: {}: {}\n  {}", v.id, v.text, replay(seed));
                            bad.lock().unwrap_or_else(PoisonError::into_inner).push((seed, v));
                        }
                    }
                }
            });
        }
    });
    println!("{count} seeds: {totals:?}");
    // A pinned seed that ends early proves nothing.
    let excused_max = if count == 1 { 0 } else { 2 + count / 100 };
    assert!(totals.excused.into_inner() <= excused_max, "too many exceptions from seed {first} on");
    bad.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// The first failure among `count` seeds from `first` on.
#[cfg(feature = "mutants")]
fn run_until_found(first: u64, count: u64, jobs: usize) -> Option<(u64, Violation)> {
    let (next, found) = (AtomicU64::new(first), Mutex::new(None::<(u64, Violation)>));
    thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= first + count || found.lock().unwrap().is_some() {
                        return;
                    }
                    if let Err(v) = run(seed, Detail::Counted) {
                        let mut found = found.lock().unwrap();
                        if found.as_ref().is_none_or(|(s, _)| *s > seed) {
                            *found = Some((seed, v));
                        }
                        return;
                    }
                }
            });
        }
    });
    found.into_inner().unwrap()
}

fn jobs() -> usize {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    number("JOBS").map_or(cores, |n| usize::try_from(n).unwrap())
}

#[test]
fn seeds_hold() {
    let (first, count) = (number("SEED").unwrap_or(1), number("SEEDS").unwrap_or(300));
    let bad = run_all(first, count, jobs());
    assert!(bad.is_empty(), "{} of {count} seeds fail: {:?}", bad.len(), bad.first());
}

#[test]
fn seeds_with_held_appends_hold() {
    let count = number("SEEDS").unwrap_or(300).div_ceil(3);
    let bad =
        run_all(BUFFERING_SEEDS + number("SEED").unwrap_or(1) % BUFFERING_SEEDS, count, jobs());
    assert!(bad.is_empty(), "{} of {count} seeds fail: {:?}", bad.len(), bad.first());
}

#[test]
fn seeds_with_a_bad_disk_hold() {
    let count = number("SEEDS").unwrap_or(300).div_ceil(5);
    let bad = run_all(BAD_DISK_SEEDS + number("SEED").unwrap_or(1) % BAD_DISK_SEEDS, count, jobs());
    assert!(bad.is_empty(), "{} of {count} seeds fail: {:?}", bad.len(), bad.first());
}

#[test]
fn seeds_of_a_cluster_that_manages_itself_hold() {
    let count = number("SEEDS").unwrap_or(300).div_ceil(3);
    let bad = run_all(MANAGED_SEEDS + number("SEED").unwrap_or(1) % BAD_DISK_SEEDS, count, jobs());
    assert!(bad.is_empty(), "{} of {count} seeds fail: {:?}", bad.len(), bad.first());
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in [3, 4, 5, BUFFERING_SEEDS, BAD_DISK_SEEDS, MANAGED_SEEDS] {
        let (a, b) = (run(seed, Detail::Hashed), run(seed, Detail::Hashed));
        assert_eq!(a, b, "seed {seed}");
    }
}

#[test]
fn a_leader_that_crashes_and_registers_again_has_planned_no_handover() {
    assert!(run_all(106, 1, 1).is_empty());
}

#[test]
fn a_reverted_move_keeps_the_replicas_that_acknowledged() {
    for seed in [6049, 6093] {
        assert!(run_all(MANAGED_SEEDS + seed, 1, 1).is_empty());
    }
}

#[test]
fn a_deleted_topic_survives_crashes_and_decommissions() {
    for seed in [7075, 8268, 8409] {
        assert!(run_all(MANAGED_SEEDS + seed, 1, 1).is_empty());
    }
}

#[test]
fn a_journal_replay_is_repeated_after_its_sync_failed() {
    assert!(run_all(6223, 1, 1).is_empty());
}

#[test]
fn a_lost_first_segment_is_noticed_without_manifest_and_epochs() {
    assert!(run_all(BAD_DISK_SEEDS + 6072, 1, 1).is_empty());
}

#[test]
fn seeds_with_a_bad_disk_that_once_failed() {
    #[rustfmt::skip]
    let seeds = [
        // The disk fails while the oracle reads around a corrupt range.
        710_188, 710_440, 710_644,
        // The last batch of a compacted segment has a wrong base offset.
        710_355,
        // The directory of a compacted log is deleted again before its repair.
        710_462,
        // The last leader loses records that are newer than its manifest, and the other replica
        // stays down: the first exception of `acknowledged`.
        710_584,
        // An unclean recovery times out.
        710_700,
        // A coordinator loads a corrupt log.
        710_860,
    ];
    let bad: Vec<_> = seeds.iter().flat_map(|seed| run_all(BAD_DISK_SEEDS + seed, 1, 1)).collect();
    assert_eq!(bad, []);
}

/// A replica was moved away from a full disk, whose manifest kept it. When it was assigned back, a
/// start took its records for lost.
#[test]
fn a_managed_seed_that_once_failed() {
    assert_eq!(run_all(MANAGED_SEEDS + 710_418, 1, 1), []);
}

#[test]
fn a_controller_that_hears_no_broker_may_postpone_fencing() {
    for seed in [840_000, 840_010, 840_017, 840_019, 840_023, 840_058] {
        assert_eq!(run_all(MANAGED_SEEDS + seed, 1, 1), []);
    }
}

#[test]
fn one_seed() {
    let seed = number("SEED").unwrap_or(1);
    println!("{:#?}", Plan::of(seed));
    // The subscriber is global, and other tests may run in this process.
    if env::args().any(|word| word == "one_seed") {
        let config = LoggingConfig { level: "info".into(), format: "plain".into(), file: None };
        telemetry::init(&config).unwrap();
    }
    match run(seed, Detail::Printed) {
        Ok(summary) => println!("{summary:?}"),
        Err(v) => panic!("seed {seed}: {}: {}", v.id, v.text),
    }
}
