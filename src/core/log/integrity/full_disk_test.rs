//! A full disk may delay the record of a loss or of a deletion, but must not change the outcome.

use std::{collections::BTreeSet, io, path::Path};

use super::{
    Manifest,
    integrity_test::{assert_whole, edit, fetch, file, heal, replica, start, stop},
};
use crate::{
    base::{TopicPartition, ports::Fs},
    log::{
        DirState, Log, LogError,
        fixture::{TOPIC_ID, append, at, new_log, sim, small},
        gate::Reason,
    },
    testing::{batches::Batch, fs::Op},
};

#[test]
fn a_log_that_has_lost_files_is_loaded_once_the_disk_has_space() {
    let (_, good) = replica();
    for is_whole_directory in [true, false] {
        let (fs, log) = replica();
        let first = file(&log, 0);
        stop(log.into_inner(), false);
        match is_whole_directory {
            true => fs.remove_dir_all(Path::new("/data/t-0")).unwrap(),
            false => fs.remove_file(&first).unwrap(),
        }
        fs.fail_always(Op::Create, "t-0", io::ErrorKind::StorageFull);

        let log = start(&fs, &small());
        assert!(log.borrow().is_postponed());
        assert_eq!(log.borrow().log_end_offset(), good.borrow().log_end_offset());
        assert!(matches!(log.borrow_mut().latest_epoch(at(0)), Err(LogError::Full(_))));
        assert!(log.borrow_mut().close_clean(at(0)).is_err(), "the next start must recover it");

        fs.heal();
        heal(&log, &[&good]);
        assert_whole(&log, &good, "loaded late");
    }
}

#[test]
fn aborts_behind_a_hole_are_indexed_again_although_the_hole_was_never_recorded() {
    let (_, good) = replica();
    let closed_segments = good.borrow().segments.len() - 1;
    for segment in 0..closed_segments {
        let (fs, log) = replica();
        let path = file(&log, segment);
        stop(log.into_inner(), false);
        edit(&fs, &path, |bytes| bytes.fill(0));

        fs.fail_always(Op::Create, ".corrupt", io::ErrorKind::StorageFull);
        stop(start(&fs, &small()).into_inner(), true);
        fs.heal();

        let log = start(&fs, &small());
        heal(&log, &[&good]);
        assert_whole(&log, &good, &format!("segment {segment}"));
    }
}

#[test]
fn a_replica_leaves_the_manifest_of_a_full_disk() {
    let (fs, log) = replica();
    let mut log = log.into_inner();
    let (moved, kept) = (TopicPartition::new("t", 0), TopicPartition::new("t", 1));
    let entry = log.manifest_entry(log.end).unwrap();
    Manifest::write(&log.dir, &[(moved.clone(), entry), (kept.clone(), entry)], true).unwrap();

    fs.fill_disk();
    Manifest::forget(&log.dir, &BTreeSet::from([moved.clone()])).unwrap();

    let dir = crate::log::fixture::dir(&fs.crash());
    let manifest = Manifest::read(&dir, &DirState::default()).unwrap();
    assert!(manifest.has(&kept, TOPIC_ID) && !manifest.has(&moved, TOPIC_ID));
}

#[test]
fn a_replica_that_leaves_before_recovery_does_not_hide_a_power_cut() {
    let (fs, log) = replica();
    let mut log = log.into_inner();
    let (moved, kept) = (TopicPartition::new("t", 0), TopicPartition::new("t", 1));
    let entry = log.manifest_entry(log.end).unwrap();
    fs.set_cache_id(1);
    Manifest::write(&log.dir, &[(moved.clone(), entry), (kept.clone(), entry)], true).unwrap();

    fs.set_cache_id(2);
    Manifest::forget(&log.dir, &BTreeSet::from([moved])).unwrap();

    let state = DirState::default();
    let manifest = Manifest::read(&log.dir, &state).unwrap();
    let (_, expected) = manifest.plan(&state, &kept, Some(TOPIC_ID), None, small().into());
    assert!(!expected.writes_survived && expected.acknowledged == log.end);
}

#[test]
fn a_read_finds_a_deleted_segment_although_its_file_cannot_be_created() {
    let (_, good) = replica();
    for is_whole_directory in [true, false] {
        let (fs, log) = replica();
        log.borrow_mut().close_files();
        match is_whole_directory {
            true => fs.remove_dir_all(Path::new("/data/t-0")).unwrap(),
            false => fs.remove_file(&file(&log, 0)).unwrap(),
        }
        fs.fill_disk();

        assert_eq!(fetch(&log, 0), None);
        assert_eq!(log.borrow().corruption()[0].from, 0);
        assert_eq!(log.borrow().dir.offline_reason(), None);

        fs.free_disk();
        heal(&log, &[&good]);
        assert_whole(&log, &good, "after the disk had space again");
    }
}

#[test]
fn a_recent_batch_is_verified_if_its_file_was_closed() {
    for is_reopened in [false, true] {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        append(&mut log, &Batch::of(2, 50, 0), 0).unwrap();
        log.segments[0].close_files(log.dir.files());
        fs.remove_file(Path::new("/data/t-0/00000000000000000000.log")).unwrap();
        if is_reopened {
            append(&mut log, &Batch::of(2, 50, 0), 0).unwrap();
        }

        let read = log.read(0, 2, 1 << 20, true, at(0));
        assert!(matches!(read, Err(LogError::Unreadable(_))), "{read:?}");
    }
}

#[test]
fn a_truncation_into_a_deleted_segment_goes_back_to_its_base() {
    let (fs, log) = replica();
    log.borrow_mut().close_files();
    let base = log.borrow().segments[1].base;
    fs.remove_dir_all(Path::new("/data/t-0")).unwrap();
    fs.fill_disk();

    let mut log = log.into_inner();
    log.set_aside_from(base + 4, at(0)).unwrap();
    log.truncate(base + 4, Reason::NoLeaderEpoch, at(0)).unwrap();
    assert_eq!((log.log_end_offset(), log.dir.offline_reason()), (base, None));
}

#[test]
fn no_operation_on_a_deleted_partition_directory_takes_the_log_directory_offline() {
    type Operation = fn(&mut Log) -> Result<(), LogError>;
    let operations: [(&str, Operation); 10] = [
        ("append", |log| append(log, &Batch::of(2, 50, 0).at(0, 9), 0).map(drop)),
        ("roll", |log| log.close_active(at(0))),
        ("flush", |log| log.flush(at(0))),
        ("truncate", |log| log.truncate(50, Reason::NoLeaderEpoch, at(0)).map(drop)),
        ("reset", |log| log.truncate_fully(999, None, Reason::LostTail, at(0)).map(drop)),
        ("quarantine", |log| log.set_aside_from(50, at(0))),
        ("delete records", |log| {
            log.delete_below(100, Reason::DeleteRecords, at(0))?;
            log.delete_expired(log.end, at(0)).map(drop)
        }),
        ("rest", |log| log.rest_if_idle(at(999_999))),
        ("close", |log| log.close_clean(at(0)).map(drop)),
        ("close in steps", |log| {
            log.begin_close()?.map_or(Ok(()), |closing| log.continue_close(&closing))
        }),
    ];

    let mut offline = Vec::new();
    for (first, second) in operations.iter().flat_map(|a| operations.iter().map(move |b| (a, b))) {
        for (is_closed, is_full) in [(false, false), (false, true), (true, false), (true, true)] {
            let (fs, log) = replica();
            let mut log = log.into_inner();
            if is_closed {
                log.close_files();
            }
            fs.remove_dir_all(Path::new("/data/t-0")).unwrap();
            if is_full {
                fs.fill_disk();
            }

            _ = first.1(&mut log);
            fs.free_disk();
            _ = second.1(&mut log);
            let why = log.dir.offline_reason().map(str::to_owned);
            offline.extend(why.map(|why| (first.0, second.0, is_full, why)));
        }
    }
    assert_eq!(offline, []);
}
