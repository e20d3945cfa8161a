//! Cleanings beside crashes, with records that are not yet synced or replicated.

use std::{path::Path, sync::Arc};

use super::clean_test::{
    clean, compacting, end_txn, newest, one, opts, put, reopened, roll, rows, txn,
};
use crate::{
    base::{TopicPartition, ports::Fs as _},
    log::{
        Log, LogInit, Recovery,
        fixture::{at, dir, new_log, sim},
        names,
    },
    testing::{clock::Seeded, corruption::Corruption, fs::SimFs},
};

#[test]
fn every_key_of_the_cleaned_part_survives() {
    for seed in 0..20 {
        let fs = sim(seed);
        let mut log = new_log(&fs, &compacting());
        put(&mut log, one("updated", Some(&[1; 3000]), 1), 1);
        log.flush(at(1)).unwrap();
        // This segment loses no record, so the cleaner does not write it again.
        put(&mut log, one("updated", Some(&[2; 3000]), 2), 2);
        put(&mut log, one("other", Some(&[3; 1000]), 3), 3);
        roll(&mut log, 3);
        let (mut log, _) = clean(log, opts(4));

        let init = LogInit {
            tp: TopicPartition::new("t", 0),
            topic_id: None,
            config: Arc::new(compacting()),
            log_start: 0,
            first_dirty: log.first_dirty(),
            recovery: Recovery::Unclean { recovery_point: 0 },
        };
        let mut recovered = Log::open(dir(&fs.crash()), init, at(5)).unwrap();
        assert_eq!(newest(&rows(&mut recovered)), newest(&rows(&mut log)), "seed {seed}");
    }
}

fn with_two_closed_segments(fs: &SimFs) -> Log {
    let mut log = new_log(fs, &compacting());
    for key in ["a", "b"] {
        put(&mut log, one(key, Some(b"1"), 1), 1);
        roll(&mut log, 1);
    }
    put(&mut log, one("c", Some(b"1"), 1), 1);
    log.flush(at(1)).unwrap();
    log
}

#[test]
fn a_start_that_is_interrupted_completes_no_partial_swap() {
    let partition_dir = Path::new("/data/t-0");
    let mut interrupted = 0;
    for steps in 1.. {
        let fs = sim(1);
        let log = with_two_closed_segments(&fs);
        fs.keep_after(steps);
        drop(clean(log, opts(2)));
        let Some(killed) = fs.kept() else { break };

        let entries = killed.read_dir(partition_dir).unwrap();
        let has = |tail: &str| entries.iter().any(|entry| entry.name.ends_with(tail));
        if !(has(names::SWAP) && has(names::CLEANED)) {
            continue;
        }

        for changes in 1.. {
            let fs = killed.killed();
            fs.keep_after(changes);
            drop(reopened(&fs, &compacting(), 2));
            let Some(left) = fs.kept() else { break };

            let log = reopened(&left, &compacting(), 2);
            assert_eq!(log.segments.len(), 3, "step {steps}, then {changes} changes");
            interrupted += 1;
        }
    }
    assert!(interrupted > 0);
}

#[test]
fn a_merged_segment_that_is_reverted_after_a_power_cut_is_corrupt() {
    let path = |base| Path::new("/data/t-0").join(names::file(base, names::LOG));
    let mut reverted = 0;
    for steps in 1.. {
        let fs = sim(1);
        let log = with_two_closed_segments(&fs);
        let older = Corruption::OlderVersion(fs.killed());

        fs.keep_after(steps);
        drop(clean(log, opts(2)));
        let Some(killed) = fs.kept() else { break };

        for _ in 0..8 {
            let left = killed.crash();
            let is_merged = left.stat(&path(1)).unwrap().is_none();
            if is_merged && left.corrupt(&path(0), &older, &mut Seeded::new(1)).is_ok() {
                let ranges = reopened(&left, &compacting(), 2).corruption();
                let lost: Vec<_> = ranges.iter().map(|r| (r.from, r.to)).collect();
                assert_eq!(lost, [(1, 2)], "step {steps}");
                reverted += 1;
            }
        }
    }
    assert!(reverted > 0);
}

#[test]
fn a_transaction_replaces_nothing_after_a_restart_until_its_marker_is_replicated() {
    let fs = sim(1);
    let mut log = new_log(&fs, &compacting());
    put(&mut log, one("a", Some(b"old"), 1), 1);
    put(&mut log, txn(7, 0, "a", 2), 2);
    roll(&mut log, 2);
    end_txn(&mut log, 7, true, 3);
    roll(&mut log, 3);
    log.flush(at(3)).unwrap();

    let mut log = reopened(&fs.killed(), &compacting(), 3);

    assert!(log.dirty_range(2, at(4)).unwrap().is_none());
    assert_eq!(log.last_stable_offset(3, at(4)).unwrap(), 3);
    assert!(
        log.dirty_range(2, at(4)).unwrap().is_some(),
        "as when a backup holds the cleaner back"
    );
}
