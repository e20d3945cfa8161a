//! What was derived across a hole is rebuilt by its repair, whichever other files were lost.

use std::{cell::RefCell, path::Path};

use super::{
    integrity_test::{Local, assert_whole, edit, fetch, file, heal, replica, start, stop},
    repair,
};
use crate::log::gate::Reason;
use crate::{
    base::ports::Fs,
    log::{
        Log, Recovery,
        fixture::{append, at, dir, new_log, open, sim, small},
        names,
    },
    record::{BatchHeader, batch::batches},
    testing::{batches::Batch, fs::SimFs},
};

fn remove_all(fs: &SimFs, suffixes: &[&str]) {
    let partition_dir = Path::new("/data/t-0");
    for entry in fs.read_dir(partition_dir).unwrap() {
        if suffixes.iter().any(|suffix| entry.name.ends_with(suffix)) {
            fs.remove_file(&partition_dir.join(entry.name)).unwrap();
        }
    }
}

/// The position and header of each batch in a segment file.
fn headers(fs: &SimFs, path: &Path) -> Vec<(usize, BatchHeader)> {
    let bytes = fs.read(path, u64::MAX).unwrap();
    let (mut out, mut pos) = (Vec::new(), 0);
    for (h, _) in batches(&bytes).flatten() {
        out.push((pos, h));
        pos += h.size;
    }
    out
}

/// A batch of `producer` in a transaction, the abort marker of producer 7, and a large batch.
fn with_abort(fs: &SimFs, producer: i64) -> Log {
    let mut log = new_log(fs, &small());
    append(&mut log, &Batch::of(1, 10, 0).by(producer, 0, 0).in_txn(), 0).unwrap();
    append(&mut log, &Batch::marker(7, 0, false, 0), 0).unwrap();
    append(&mut log, &Batch::of(1, 3000, 0), 0).unwrap();
    log
}

#[test]
fn aborts_are_indexed_again_although_the_record_of_the_hole_is_corrupt() {
    let (_, good) = replica();
    let closed_segments = good.borrow().segments.len() - 1;
    for segment in 0..closed_segments {
        let (fs, log) = replica();
        let path = file(&log, segment);
        let record =
            path.with_file_name(names::file(log.borrow().segments[segment].base, names::CORRUPT));
        stop(log.into_inner(), false);
        edit(&fs, &path, |bytes| bytes.truncate(100));
        stop(start(&fs, &small()).into_inner(), true);
        edit(&fs, &record, |bytes| bytes.truncate(5));

        let log = start(&fs, &small());
        heal(&log, &[&good]);
        assert_whole(&log, &good, &format!("segment {segment}"));
    }
}

#[test]
fn an_index_that_was_rebuilt_behind_a_hole_is_rebuilt_again() {
    let (_, good) = replica();
    let closed_segments = good.borrow().segments.len() - 1;
    for segment in 0..closed_segments - 1 {
        let (fs, log) = replica();
        let path = file(&log, segment);
        let next = log.borrow().segments[segment + 1].base;
        stop(log.into_inner(), true);
        edit(&fs, &path, |bytes| bytes.truncate(100));
        let (snapshot, summary) =
            (names::file(next, names::SNAPSHOT), names::file(next, names::SUMMARY));
        remove_all(&fs, &[&snapshot, &summary]);

        let log = start(&fs, &small());
        heal(&log, &[&good]);
        assert_whole(&log, &good, &format!("segment {segment}"));
    }
}

#[test]
fn a_replay_takes_no_producer_from_a_corrupt_header() {
    const PRODUCER_ID_AT: usize = 43;
    let (good_fs, good) = replica();
    let path = file(&good, 0);
    for (pos, _) in headers(&good_fs, &path).into_iter().filter(|(_, h)| h.has_producer_id()) {
        let (fs, log) = replica();
        stop(log.into_inner(), true);
        edit(&fs, &path, |bytes| bytes[pos + PRODUCER_ID_AT] ^= 1);
        remove_all(&fs, &[names::SNAPSHOT]);

        let log = start(&fs, &small());
        heal(&log, &[&good]);
        assert_whole(&log, &good, &format!("position {pos}"));
    }
}

#[test]
fn an_aborted_batch_is_not_served_although_the_record_of_the_hole_is_deleted() {
    let (_, good) = replica();
    for is_replayed_by_recovery in [true, false] {
        let (fs, log) = replica();
        let path = file(&log, 0);
        let all = headers(&fs, &path);
        let (_, aborted) = all.iter().find(|(_, h)| h.is_transactional()).unwrap();
        let (pos, marker) = all.iter().find(|(_, h)| h.is_control()).unwrap();
        stop(log.into_inner(), !is_replayed_by_recovery);
        edit(&fs, &path, |bytes| bytes[pos + marker.size - 1] ^= 1);
        fs.remove_file(&path.with_extension(names::TXN_INDEX)).unwrap();

        let log = start(&fs, &small());
        assert_eq!(fetch(&log, aborted.base_offset), None);
        stop(log.into_inner(), true);
        remove_all(&fs, &[names::CORRUPT]);

        let log = start(&fs, &small());
        assert_eq!(fetch(&log, aborted.base_offset), None, "{is_replayed_by_recovery}");
        heal(&log, &[&good]);
        assert_whole(&log, &good, &format!("{is_replayed_by_recovery}"));
    }
}

#[test]
fn a_torn_write_is_cut_although_the_record_of_holes_is_corrupt() {
    let fs = sim(1);
    let mut log = new_log(&fs, &small());
    for _ in 0..2 {
        append(&mut log, &Batch::of(1, 100, 0), 0).unwrap();
    }
    drop(log);
    let path = Path::new("/data/t-0").join(names::file(0, names::LOG));
    edit(&fs, &path, |bytes| bytes.truncate(bytes.len() - 10));
    fs.write_atomic(&path.with_extension(names::CORRUPT), b"unreadable").unwrap();

    let log = open(&dir(&fs), &small(), Recovery::Unclean { recovery_point: 0 }).unwrap();
    assert_eq!((log.log_end_offset(), log.corruption()), (1, vec![]));
}

#[test]
fn recovery_keeps_no_snapshot_from_behind_a_hole_that_is_gone() {
    let fs = sim(1);
    let log = RefCell::new(with_abort(&fs, 7));
    let path = file(&log, 0);
    let marker_end = headers(&fs, &path)[2].0;
    let flip = || edit(&fs, &path, |bytes| bytes[marker_end - 1] ^= 1);
    stop(log.into_inner(), false);
    flip();
    let mut log = start(&fs, &small()).into_inner();
    append(&mut log, &Batch::of(1, 10, 0), 0).unwrap();
    stop(log, false);
    flip();

    let mut log = start(&fs, &small()).into_inner();
    log.truncate(3, Reason::LostTail, at(0)).unwrap();
    assert_eq!(log.last_stable_offset(3, at(0)).unwrap(), 3);
}

#[test]
fn the_producers_of_another_logs_segment_go_with_its_repair() {
    let (fs, other_fs) = (sim(1), sim(2));
    let [log, good, _other] = [(&fs, 7), (&sim(3), 7), (&other_fs, 8)].map(|(fs, producer)| {
        let mut log = with_abort(fs, producer);
        append(&mut log, &Batch::of(1, 3000, 0), 0).unwrap();
        RefCell::new(log)
    });
    let path = file(&log, 0);
    stop(log.into_inner(), true);
    edit(&fs, &path, |bytes| *bytes = other_fs.read(&path, u64::MAX).unwrap());
    remove_all(&fs, &[names::SNAPSHOT]);

    let log = start(&fs, &small());
    heal(&log, &[&good]);
    assert_whole(&log, &good, "");
}

#[test]
fn skipping_a_commit_marker_that_no_replay_has_missed_keeps_its_transaction_committed() {
    let fs = sim(1);
    let mut log = new_log(&fs, &small());
    for (sequence, commit) in [(0, true), (1, false)] {
        append(&mut log, &Batch::of(1, 10, 0).by(7, 0, sequence).in_txn(), 0).unwrap();
        append(&mut log, &Batch::marker(7, 0, commit, 0), 0).unwrap();
    }
    // A truncation leaves the summary incomplete, as a hole does.
    append(&mut log, &Batch::of(1, 10, 0), 0).unwrap();
    log.truncate(4, Reason::LostTail, at(0)).unwrap();
    for _ in 0..2 {
        append(&mut log, &Batch::of(1, 3000, 0), 0).unwrap();
    }
    stop(log, true);

    let path = Path::new("/data/t-0").join(names::file(0, names::LOG));
    let marker_end = headers(&fs, &path)[2].0;
    edit(&fs, &path, |bytes| bytes[marker_end - 1] ^= 1);
    let log = start(&fs, &small());
    heal(&log, &[]);
    let lost = 1..2;
    repair(&log, &mut Local(vec![]), std::slice::from_ref(&lost), at(0)).unwrap();

    assert_eq!(log.borrow().corruption(), []);
    let is_aborted = [0, 2].map(|offset| fetch(&log, offset).map(|(_, aborted)| aborted));
    assert_eq!(is_aborted, [Some(false), Some(true)]);
}

#[test]
fn a_clean_start_without_snapshots_finds_the_producers_of_a_segment_that_it_knows_nothing_of() {
    let retry = Batch::of(1, 3000, 0).by(7, 0, 0);
    let filled = |fs: &SimFs| {
        let mut log = new_log(fs, &small());
        append(&mut log, &retry, 0).unwrap();
        for _ in 0..2 {
            append(&mut log, &Batch::of(1, 3000, 0), 0).unwrap();
        }
        RefCell::new(log)
    };
    let good = filled(&sim(2));

    for case in ["emptied", "deleted", "no summary"] {
        let fs = sim(1);
        let log = filled(&fs);
        let path = file(&log, 0);
        stop(log.into_inner(), true);
        remove_all(&fs, &[names::SNAPSHOT]);
        match case {
            "emptied" => edit(&fs, &path, Vec::clear),
            "deleted" => fs.remove_file(&path).unwrap(),
            _ => fs.remove_file(&path.with_extension(names::SUMMARY)).unwrap(),
        }

        let log = start(&fs, &small());
        heal(&log, &[&good]);
        let appended = append(&mut log.into_inner(), &retry, 0).unwrap();
        assert!(appended.duplicate_of.is_some(), "{case}");
    }
}
