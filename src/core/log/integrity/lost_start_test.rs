//! Without a manifest, a lost first segment must still not pass for retention.

use std::path::Path;

use super::{
    MANIFEST,
    integrity_test::{edit, file, heal, replica, start, stop},
};
use crate::{
    base::ports::{Fs, OpenMode},
    log::{
        fixture::{at, small},
        gate::Reason,
        names,
    },
    record::batch::batches,
    testing::fs::SimFs,
};

fn without_manifest_and_first_segment() -> SimFs {
    let (fs, log) = replica();
    let first = file(&log, 0);
    stop(log.into_inner(), false);
    fs.remove_file(&first).unwrap();
    fs.remove_file(&Path::new("/data").join(MANIFEST)).unwrap();
    fs
}

fn assert_loss_is_noticed(fs: &SimFs, case: &str) {
    let log = start(fs, &small()).into_inner();
    let corrupt_from = log.corruption().first().map(|range| range.from);
    assert_eq!((log.log_start_offset(), corrupt_from), (0, Some(0)), "{case}");
}

#[test]
fn epochs_that_begin_late_do_not_move_the_log_start() {
    let fs = without_manifest_and_first_segment();
    let epochs = fs.open(&Path::new("/data/t-0").join(names::EPOCHS), OpenMode::Truncate).unwrap();
    epochs.write_all_at(&[b"0\n1\n0 3\n"], 0).unwrap();

    assert_loss_is_noticed(&fs, "the first epoch begins at 3");
}

#[test]
fn the_start_marker_alone_shows_a_lost_first_segment() {
    let (fs, partition_dir) = (without_manifest_and_first_segment(), Path::new("/data/t-0"));
    for entry in fs.read_dir(partition_dir).unwrap() {
        if matches!(names::parse_file(&entry.name), Some((0, _))) {
            fs.remove_file(&partition_dir.join(entry.name)).unwrap();
        }
    }
    assert_loss_is_noticed(&fs.killed(), "no file of the segment is left");

    // What a full disk leaves of a directory that was deleted while in use.
    fs.remove_file(&partition_dir.join(names::EPOCHS)).unwrap();
    assert_loss_is_noticed(&fs, "nor are the epochs");
}

#[test]
fn an_index_that_kafkas_retention_left_behind_is_no_loss() {
    let good = replica().1.into_inner();
    let (kept, mut epochs) = (good.segments[1].base, good.epochs.clone());
    epochs.truncate_start(kept);

    // After a rollback, Kafka updates the epochs, but not the start marker.
    let (fs, partition_dir) = (without_manifest_and_first_segment(), Path::new("/data/t-0"));
    fs.write_atomic(&partition_dir.join(names::EPOCHS), epochs.text().as_bytes()).unwrap();

    let was_corrupt = fs.killed();
    was_corrupt
        .write_atomic(&partition_dir.join(names::file(0, names::CORRUPT)), b"holes")
        .unwrap();
    assert_loss_is_noticed(&was_corrupt, "the epochs of a corrupt segment may be unknown");

    let log = start(&fs, &small()).into_inner();
    assert_eq!((log.log_start_offset(), log.corruption()), (kept, vec![]));
}

#[test]
fn a_log_that_kafkas_retention_has_emptied_is_no_loss() {
    let end = replica().1.into_inner().log_end_offset();
    let (fs, partition_dir) = (without_manifest_and_first_segment(), Path::new("/data/t-0"));
    for entry in fs.read_dir(partition_dir).unwrap() {
        if names::parse_file(&entry.name).is_some() {
            fs.remove_file(&partition_dir.join(entry.name)).unwrap();
        }
    }
    fs.write_atomic(&partition_dir.join(names::file(end, names::LOG)), b"").unwrap();
    // Kafka's next start drops the epoch that begins at the log end, and a follower adds none.
    fs.write_atomic(&partition_dir.join(names::EPOCHS), b"0\n0\n").unwrap();

    let log = start(&fs, &small()).into_inner();
    assert_eq!((log.log_start_offset(), log.corruption()), (end, vec![]));
}

#[test]
fn an_empty_epoch_file_excuses_no_loss_in_a_log_with_records() {
    let fs = without_manifest_and_first_segment();
    fs.write_atomic(&Path::new("/data/t-0").join(names::EPOCHS), b"0\n0\n").unwrap();

    assert_loss_is_noticed(&fs, "the epoch file is from before the first append");
}

#[test]
fn a_start_that_is_interrupted_at_any_step_keeps_the_signs_of_the_loss() {
    let broken = without_manifest_and_first_segment();
    for changes in 1.. {
        let fs = broken.killed();
        fs.keep_after(changes);
        drop(start(&fs, &small()));

        let Some(left) = fs.kept() else { break };
        assert_loss_is_noticed(&left, &format!("killed after {changes} changes"));
    }
}

#[test]
fn a_scrub_restores_a_deleted_start_marker() {
    let (fs, log) = replica();
    log.borrow_mut().delete_below(3, Reason::DeleteRecords, at(0)).unwrap();
    let marker = Path::new("/data/t-0/vltava-start-0-3");
    fs.remove_file(marker).unwrap();

    heal(&log, &[]);
    assert!(fs.stat(marker).unwrap().is_some());
}

#[test]
fn a_segment_that_is_repaired_from_the_log_start_does_not_count_as_compacted() {
    let [(fs, log), (_, good)] = [replica(), replica()];
    for log in [&log, &good] {
        // Inside the third batch.
        log.borrow_mut().delete_below(6, Reason::DeleteRecords, at(400)).unwrap();
    }
    let first = file(&log, 0);
    stop(log.into_inner(), true);
    fs.remove_file(&first).unwrap();

    let log = start(&fs, &small());
    assert_eq!(heal(&log, &[&good]).segments, 1);
    assert_eq!(log.borrow_mut().uncompacted_from(at(400)).unwrap(), 6);
}

#[test]
fn a_repair_keeps_no_deleted_record_before_a_range_that_it_cannot_fill() {
    let [(fs, log), (_, good)] = [replica(), replica()];
    for log in [&log, &good] {
        log.borrow_mut().delete_below(6, Reason::DeleteRecords, at(400)).unwrap();
    }
    let first = file(&log, 0);
    stop(log.into_inner(), true);
    let first_batch = |bytes: &[u8]| batches(bytes).next().unwrap().unwrap().0;
    edit(&fs, &first, |bytes| bytes.truncate(first_batch(bytes).size));

    assert_eq!(heal(&start(&fs, &small()), &[&good]).segments, 1);
    let kept = first_batch(&fs.read(&first, u64::MAX).unwrap());
    assert!((kept.base_offset..kept.next_offset()).contains(&6), "{kept:?}");
}
