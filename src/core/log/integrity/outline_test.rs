//! The manifest as the last evidence: after a power cut has taken a summary, or the manifest itself.

use std::{
    cell::RefCell,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    MANIFEST, Manifest,
    integrity_test::{
        assert_whole, edit, fetch, file, heal, purge, replica, start, stop, with_deleted_key,
    },
    manifest_file::SYNCED,
    scrub_offline,
};
use crate::{
    base::{Offset, ports::Fs},
    log::{
        DirState, FileCache, Log, LogDir, OffsetFile,
        clean::clean_test::compacting,
        fixture::{TOPIC_ID, append, at, dir, new_log, sim, small},
        gate::Reason,
        names,
    },
    testing::{batches::Batch, fs::SimFs},
};

/// The manifest of a log with one batch for each of the epochs 0, 0, 0 and 2.
const SAMPLE: &str = include_str!("../../../../tests/golden/format-14.manifest");

fn with_epochs(epochs: &[i32]) -> (SimFs, RefCell<Log>) {
    let fs = sim(1);
    let mut log = new_log(&fs, &small());
    for (offset, epoch) in (0..).zip(epochs) {
        let batch = Batch::of(1, 10, 0).at(offset, *epoch).bytes();
        log.append_follower(&batch, *epoch, at(0)).unwrap();
    }
    (fs, RefCell::new(log))
}

fn corrupt(log: &RefCell<Log>) -> Vec<Offset> {
    heal(log, &[]);
    log.borrow().corruption().iter().flat_map(|range| range.from..range.to).collect()
}

#[test]
fn a_lost_range_that_is_lost_again_does_not_pass_for_retention() {
    let (fs, log) = with_epochs(&[0, 0, 0]);
    let first = file(&log, 0);
    stop(log.into_inner(), true);
    fs.remove_dir_all(Path::new("/data/t-0")).unwrap();

    // The epochs now begin where the lost range ends.
    let mut log = start(&fs, &small()).into_inner();
    log.append_follower(&Batch::of(1, 10, 0).at(3, 1).bytes(), 1, at(0)).unwrap();
    stop(log, true);
    fs.remove_file(&first).unwrap();
    _ = fs.remove_file(&first.with_extension("index"));

    let log = start(&fs, &small());
    assert_eq!(corrupt(&log), [0, 1, 2]);
    assert_eq!(log.borrow().log_start_offset(), 0);
}

#[test]
fn the_lost_end_of_a_compacted_segment_is_found_without_its_summary() {
    for is_clean in [true, false] {
        let (fs, log) = with_deleted_key();
        let log = RefCell::new(purge(log));
        let (path, end) = (file(&log, 0), log.borrow().segments[1].base);
        log.borrow_mut().flush(at(0)).unwrap();
        stop(log.into_inner(), is_clean);

        fs.remove_file(&path.with_extension(names::SUMMARY)).unwrap();
        edit(&fs, &path, Vec::clear);
        assert_eq!(corrupt(&start(&fs, &compacting())), Vec::from_iter(0..end));
    }
}

#[test]
fn a_gap_that_the_log_had_at_the_end_of_a_segment_is_no_loss() {
    let fs = sim(1);
    let mut log = new_log(&fs, &compacting());
    for offset in [5, 3 << 30] {
        log.append_follower(&Batch::of(1, 9, 0).at(offset, 0).bytes(), 0, at(0)).unwrap();
    }
    let log = RefCell::new(log);
    let summary = file(&log, 0).with_extension(names::SUMMARY);
    stop(log.into_inner(), true);

    fs.remove_file(&summary).unwrap();
    assert!(corrupt(&start(&fs, &compacting())).is_empty());
}

#[test]
fn two_batches_that_overlap_between_gaps_are_both_corrupt() {
    // The second batch moves from offset 6 to 4, or the first from 4 to 6.
    for (moved, batches) in [(1, &[4, 6][..]), (1, &[4, 6, 9]), (0, &[4, 6, 9])] {
        let fs = sim(1);
        let mut log = new_log(&fs, &compacting());
        let bytes = |offset| Batch::of(1, 9, 0).at(offset, 0).bytes();
        for offset in [1].iter().chain(batches) {
            log.append_follower(&bytes(*offset), 0, at(0)).unwrap();
        }
        let log = RefCell::new(log);
        let path = file(&log, 0);
        stop(log.into_inner(), true);

        edit(&fs, &path, |content| content[(1 + moved) * bytes(0).len() + 7] ^= 2);

        let found = corrupt(&start(&fs, &compacting()));
        assert!(found.contains(&4) && found.contains(&6), "{moved} of {batches:?}: {found:?}");
        assert!(!found.contains(&1) && !found.contains(&9), "{moved} of {batches:?}: {found:?}");
    }
}

#[test]
fn a_flipped_offset_behind_a_corrupt_batch_does_not_move_the_log_end() {
    let size = Batch::of(1, 10, 0).bytes().len();
    for epochs in [&[0; 3][..], &[0; 4], &[0; 6]] {
        let ((fs, log), (_, good)) = (with_epochs(epochs), with_epochs(epochs));
        let path = file(&log, 0);
        stop(log.into_inner(), false);

        // The second batch fails its CRC, and the third moves from offset 2 to 8194.
        edit(&fs, &path, |content| {
            content[2 * size - 1] ^= 1;
            content[2 * size + 6] ^= 0x20;
        });

        let log = start(&fs, &small());
        assert_eq!(log.borrow().end, good.borrow().end, "{epochs:?}");
        assert_eq!(corrupt(&log), [1, 2], "{epochs:?}");
        heal(&log, &[&good]);
        assert_whole(&log, &good, &format!("{epochs:?}"));
    }
}

#[test]
fn the_manifest_overrules_the_epoch_file_within_a_lost_tail() {
    let epochs = [1, 1, 5, 5];
    for flipped in ["0\n2\n1 0\n7 2\n", "0\n2\n3 0\n5 2\n", "0\n2\n1 0\n5 3\n"] {
        let ((fs, log), (_, good)) = (with_epochs(&epochs), with_epochs(&epochs));
        let path = file(&log, 0);
        log.borrow_mut().flush(at(0)).unwrap();
        stop(log.into_inner(), false);

        edit(&fs, &path, |bytes| bytes.fill(0));
        edit(&fs, &path.with_file_name(names::EPOCHS), |bytes| *bytes = flipped.into());

        let log = start(&fs, &small());
        assert_eq!(log.borrow().epochs.starts(), [(1, 0), (5, 2)], "{flipped:?}");
        heal(&log, &[&good]);
        assert_whole(&log, &good, flipped);
    }
}

#[test]
fn an_older_version_of_the_active_segment_is_found_from_where_it_diverges() {
    let committed = [0, 0, 0, 2];
    let (_, good) = with_epochs(&committed);
    for older in [&[0, 0, 1, 1][..], &[0, 0, 1]] {
        let ((fs, log), (older_fs, _)) = (with_epochs(&committed), with_epochs(older));
        let path = file(&log, 0);
        stop(log.into_inner(), false);
        edit(&fs, &path, |bytes| *bytes = older_fs.read(&path, u64::MAX).unwrap());

        let log = start(&fs, &small());
        assert_eq!(corrupt(&log), [2, 3], "{older:?}");
        heal(&log, &[&good]);
        assert_whole(&log, &good, &format!("{older:?}"));
    }
}

#[test]
fn an_older_version_of_a_segment_that_was_closed_after_the_manifest_is_found() {
    let ((fs, log), (older_fs, _)) = (with_epochs(&[0, 1, 1]), with_epochs(&[0, 0]));
    let path = file(&log, 0);
    let mut log = log.into_inner();
    log.roll(3, at(0)).unwrap();
    log.append_follower(&Batch::of(1, 10, 0).at(3, 1).bytes(), 1, at(0)).unwrap();
    let entry = log.manifest_entry(1).unwrap();
    Manifest::write(&log.dir, &[(log.tp.clone(), entry)], false).unwrap();
    drop(log);

    edit(&fs, &path, |bytes| *bytes = older_fs.read(&path, u64::MAX).unwrap());
    assert_eq!(corrupt(&start(&fs, &small())), [1, 2]);
}

/// A killed log with a closed segment of the epochs 0, 1 and 1, which has no summary, and a batch of
/// epoch 2. The manifest ends at `high_watermark`.
fn killed_on_a_full_disk(high_watermark: Offset) -> (SimFs, PathBuf) {
    let (fs, log) = with_epochs(&[0, 1, 1]);
    let path = file(&log, 0);
    let mut log = log.into_inner();
    log.roll(3, at(0)).unwrap();
    log.append_follower(&Batch::of(1, 10, 0).at(3, 2).bytes(), 2, at(0)).unwrap();
    log.save_epochs(4, false).unwrap();
    let entry = log.manifest_entry(high_watermark).unwrap();
    Manifest::write(&log.dir, &[(log.tp.clone(), entry)], false).unwrap();

    edit(&fs, &path.with_extension(names::SUMMARY), Vec::clear);
    (fs, path)
}

#[test]
fn an_older_version_of_a_closed_segment_without_a_summary_is_found() {
    for high_watermark in [0, 1] {
        let ((fs, path), (older_fs, _)) =
            (killed_on_a_full_disk(high_watermark), with_epochs(&[0, 0]));
        edit(&fs, &path, |bytes| *bytes = older_fs.read(&path, u64::MAX).unwrap());
        assert_eq!(corrupt(&start(&fs, &small())), [1, 2], "{high_watermark}");
    }
}

#[test]
fn a_stale_epoch_file_does_not_refute_the_intact_part_of_a_truncated_segment() {
    let ((fs, path), (shorter_fs, _)) = (killed_on_a_full_disk(1), with_epochs(&[0, 1]));
    edit(&fs, &path, |bytes| *bytes = shorter_fs.read(&path, u64::MAX).unwrap());
    edit(&fs, &path.with_file_name(names::EPOCHS), |bytes| *bytes = b"0\n2\n0 0\n4 1\n".into());
    assert_eq!(corrupt(&start(&fs, &small())), [2]);
}

#[test]
fn a_clean_shutdown_completes_a_manifest_that_a_full_disk_kept_it_from_writing() {
    let manifest = Path::new("/data").join(MANIFEST);
    for high_watermark in [1, 3] {
        let (fs, log) = with_epochs(&[0, 0, 0]);
        let mut log = log.into_inner();
        let (tp, entry) = (log.tp.clone(), log.manifest_entry(high_watermark).unwrap());
        let stale = Manifest::text("another boot", &[(tp.clone(), entry)]);
        let marks = [(tp.clone(), 3)].into();
        log.dir.write_offsets(OffsetFile::HighWatermark, &marks).unwrap();
        stop(log, true);
        edit(&fs, &manifest, |bytes| *bytes = stale.into());
        fs.remove_dir_all(Path::new("/data/t-0")).unwrap();

        let files = Arc::new(FileCache::new(4));
        let (dir, state) = LogDir::open(Arc::new(fs), Path::new("/data"), files).unwrap();
        let read = Manifest::read(&dir, &state).unwrap();
        let (_, expected) = read.plan(&state, &tp, Some(TOPIC_ID), None, Arc::new(small()));
        assert_eq!(expected.end, 3, "recorded at {high_watermark}");
    }
}

#[test]
fn an_empty_log_that_loses_its_directory_keeps_its_end_offset() {
    for is_clean in [true, false] {
        let (fs, log) = with_epochs(&[0, 0, 0]);
        let mut log = log.into_inner();
        log.delete_below(3, Reason::LogStart(3), at(0)).unwrap();
        stop(log, is_clean);
        fs.remove_dir_all(Path::new("/data/t-0")).unwrap();

        stop(start(&fs, &small()).into_inner(), is_clean);
        let mut log = start(&fs, &small()).into_inner();
        let appended = append(&mut log, &Batch::of(1, 10, 0), 0).unwrap();
        assert_eq!((log.log_start_offset(), appended.base_offset), (3, 3));
    }
}

#[test]
fn the_epochs_that_a_repair_brings_back_survive_a_power_cut() {
    let ((fs, log), (_, good)) = (with_epochs(&[0, 1, 2]), with_epochs(&[0, 1, 2]));
    let partition_dir = Path::new("/data/t-0");
    stop(log.into_inner(), true);
    fs.remove_dir_all(partition_dir).unwrap();

    let log = start(&fs, &small());
    heal(&log, &[&good]);

    let stored = fs.crash().read(&partition_dir.join(names::EPOCHS), u64::MAX).unwrap();
    assert_eq!(String::from_utf8(stored).unwrap(), good.borrow().epochs.text());
}

#[test]
fn a_log_that_is_not_loaded_yet_keeps_its_last_epoch_in_the_manifest() {
    let (fs, log) = with_epochs(&[0, 0, 2]);
    stop(log.into_inner(), true);

    let log = start(&fs, &small()).into_inner();
    let tp = log.tp.clone();
    assert!(log.is_deferred());
    stop(log, false);

    let manifest = Manifest::read(&dir(&fs), &DirState::default()).unwrap();
    assert_eq!(manifest.last_epoch(&tp), Some(2));
}

#[test]
fn a_power_cut_leaves_a_manifest() {
    let (fs, log) = replica();
    let mut log = log.into_inner();
    for (high_watermark, durable) in [(10, true), (20, false)] {
        let entry = log.manifest_entry(high_watermark).unwrap();
        Manifest::write(&log.dir, &[(log.tp.clone(), entry)], durable).unwrap();
    }

    for _ in 0..50 {
        let manifest = Manifest::read(&dir(&fs.crash()), &DirState::default()).unwrap();
        assert!(manifest.has(&log.tp, TOPIC_ID));
    }
}

#[test]
fn a_corrupt_manifest_is_no_sign_of_a_power_cut_without_a_reboot() {
    let (fs, log) = with_epochs(&[0, 0, 0]);
    fs.set_cache_id(1);
    let tp = log.borrow().tp.clone();
    stop(log.into_inner(), false);
    edit(&fs, &Path::new("/data").join(MANIFEST), |bytes| bytes.fill(b'x'));

    for (cache_id, end) in [(1, 3), (2, 0)] {
        fs.set_cache_id(cache_id);
        let state = DirState::default();
        let manifest = Manifest::read(&dir(&fs), &state).unwrap();
        let (_, expected) = manifest.plan(&state, &tp, Some(TOPIC_ID), None, Arc::new(small()));
        assert_eq!(expected.end, end);
    }
}

#[test]
fn an_offline_scrub_finds_the_lost_end_of_a_compacted_segment() {
    let (fs, log) = with_deleted_key();
    let log = RefCell::new(purge(log));
    let path = file(&log, 0);
    stop(log.into_inner(), true);
    fs.remove_file(&path.with_extension(names::SUMMARY)).unwrap();
    edit(&fs, &path, Vec::clear);

    let files = Arc::new(FileCache::new(4));
    let (dir, state) = LogDir::open(Arc::new(fs), Path::new("/data"), files).unwrap();
    let found = scrub_offline(&dir, &state, &|_| true, at(0), &mut |_, _| {}).unwrap();
    assert_eq!(found.into_values().flatten().map(|range| range.from).collect::<Vec<_>>(), [0]);
}

#[test]
fn the_synced_copy_is_not_read_alone() {
    let (fs, log) = replica();
    stop(log.into_inner(), false);
    fs.remove_file(&Path::new("/data").join(MANIFEST)).unwrap();

    assert!(!Manifest::read(&dir(&fs), &DirState::default()).unwrap().is_valid());
    assert_eq!(fs.stat(&Path::new("/data").join(SYNCED)).unwrap(), None);
}

#[test]
fn the_sample_of_format_14_is_read_and_written() {
    let (_, log) = with_epochs(&[0, 0, 0, 2]);
    let mut log = log.into_inner();
    let entry = log.manifest_entry(log.end).unwrap();

    assert_eq!(Manifest::parse(SAMPLE, None).unwrap().logs[&log.tp], entry);
    let written = Manifest::text("", &[(log.tp.clone(), entry)]);
    assert_eq!(written.lines().last(), SAMPLE.lines().last());
}

#[test]
fn a_lost_tail_comes_from_the_replica_that_has_its_committed_epoch() {
    let with_last_epoch = |last| {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        for epoch in [4, 4, last] {
            append(&mut log, &Batch::of(1, 9, 0).at(0, epoch), 0).unwrap();
        }
        (fs, RefCell::new(log))
    };
    let [(fs, log), (_, good), (_, divergent)] = [4, 4, 5].map(with_last_epoch);
    let path = file(&log, 0);
    stop(log.into_inner(), false);
    edit(&fs, &path, Vec::clear);

    let log = start(&fs, &small());
    heal(&log, &[&divergent, &good]);
    assert_eq!(fetch(&log, 2), fetch(&good, 2));
}
