//! Every file of a log under every fault: nothing wrong is served, and a repair restores everything.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::*;
use crate::log::gate::Reason;
use crate::{
    base::{
        Offset, TopicPartition,
        ports::{Fs, OpenMode},
    },
    log::{
        FileCache, Log, LogConfig, LogDir, LogError, OffsetFile,
        clean::clean_test::{clean, compacting, newest, opts, rows},
        fixture::{TOPIC_ID, append, at, new_log, read_all, sim, small},
        names,
    },
    record::{BatchBuilder, batch::batches},
    testing::{batches::Batch, clock::Seeded, fs::SimFs},
};

/// Long after the appends, so that nothing is served unverified.
const LATER: i64 = 50_000;
const DAY: i64 = 86_400_000;

pub(super) struct Local<'a>(pub(super) Vec<&'a RefCell<Log>>);

impl Peers for Local<'_> {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn read(&mut self, peer: usize, offsets: Range<Offset>) -> Option<PeerRead> {
        read_for_peer(self.0[peer], offsets, at(LATER)).ok()
    }
}

/// Plain batches and transactions that span segments, under several epochs.
fn history(log: &mut Log, rounds: Range<i32>) {
    for n in rounds {
        let (ms, epoch) = (i64::from(n) * 10, n / 7);
        append(log, &Batch::of(3, 60, ms).at(0, epoch), ms).unwrap();
        append(log, &Batch::of(2, 60, ms + 3).by(7, 0, n * 2).in_txn().at(0, epoch), ms).unwrap();
        if n % 3 == 2 {
            append(log, &Batch::marker(7, 0, n % 2 == 1, ms + 5).at(0, epoch), ms).unwrap();
        }
    }
}

pub(super) fn replica() -> (SimFs, RefCell<Log>) {
    let fs = sim(1);
    let mut log = new_log(&fs, &small());
    history(&mut log, 0..37);
    (fs, RefCell::new(log))
}

pub(super) fn stop(mut log: Log, cleanly: bool) {
    let tp = log.tp.clone();
    let entry = if cleanly { log.close_clean(at(400)).unwrap() } else { None };
    let points = BTreeMap::from([(tp.clone(), log.recovery_point())]);
    log.dir.write_offsets(OffsetFile::RecoveryPoint, &points).unwrap();
    let line = log.manifest_entry(log.end).unwrap();
    Manifest::write(&log.dir, &[(tp.clone(), line)], true).unwrap();
    if cleanly {
        log.dir.mark_clean(1, &entry.map(|e| (tp, e)).into_iter().collect()).unwrap();
    }
}

/// Starts without a reboot in between.
pub(super) fn start(fs: &SimFs, config: &LogConfig) -> RefCell<Log> {
    let (dir, state) =
        LogDir::open(Arc::new(fs.clone()), Path::new("/data"), Arc::new(FileCache::new(4)))
            .unwrap();
    let (tp, known) = (TopicPartition::new("t", 0), state.partitions.first().and_then(|p| p.known));
    let manifest = Manifest::read(&dir, &state).unwrap();
    let (init, expected) =
        manifest.plan(&state, &tp, Some(TOPIC_ID), known, Arc::new(config.clone()));
    let outline = outline(&manifest, &tp, TOPIC_ID);
    dir.take_marker().unwrap();
    let expected = Expected {
        end: expected.acknowledged,
        writes_survived: true,
        epoch_max: Some(5),
        ..expected
    };
    RefCell::new(Log::open_or_defer(dir, init, expected, outline, at(LATER)).unwrap().0)
}

pub(super) fn file(log: &RefCell<Log>, segment: usize) -> PathBuf {
    Path::new("/data/t-0").join(names::file(log.borrow().segments[segment].base, names::LOG))
}

pub(super) fn edit(fs: &SimFs, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs.read(path, u64::MAX).unwrap();
    change(&mut bytes);
    let file = fs.open(path, OpenMode::ReadWrite).unwrap();
    file.set_len(bytes.len() as u64).unwrap();
    file.write_all_at(&[&bytes], 0).unwrap();
}

/// The batch at `offset` and whether `read_committed` drops it; `None` for CORRUPT_MESSAGE.
pub(super) fn fetch(log: &RefCell<Log>, offset: Offset) -> Option<(Vec<u8>, bool)> {
    let mut log = log.borrow_mut();
    let done = log.read(offset, Offset::MAX, 1, true, at(LATER)).and_then(|read| {
        let mut bytes = vec![0; read.bytes];
        read.slices[0].file.read_exact_at(&mut bytes, read.slices[0].pos).unwrap();
        let (h, _) = batches(&bytes).next().unwrap().unwrap();
        let aborted = !log.aborted_transactions(true, offset, offset + 1, at(LATER))?.is_empty();
        Ok((bytes, aborted && h.is_transactional() && !h.is_control()))
    });
    match done {
        Err(LogError::Unreadable(_)) => None,
        done => Some(done.unwrap()),
    }
}

fn by_time(log: &RefCell<Log>, ms: i64) -> Option<Option<Offset>> {
    let found = log.borrow_mut().batch_for_timestamp(ms, at(LATER));
    found.ok().map(|found| found.map(|f| f.header.base_offset))
}

/// Asserts that `log` serves nothing but what `good` has; returns how many reads failed.
fn compare(log: &RefCell<Log>, good: &RefCell<Log>, case: &str) -> usize {
    let (start, end) = (good.borrow().log_start, good.borrow().end);
    let mut errors = 0;
    for offset in (start..end).step_by(2) {
        let received = fetch(log, offset);
        errors += usize::from(received.is_none());
        assert!(received.is_none() || received == fetch(good, offset), "{case}: offset {offset}");
    }
    for ms in (0..400).step_by(33) {
        let received = by_time(log, ms);
        assert!(
            received == by_time(good, ms)
                || (received.is_none() && !log.borrow().corruption().is_empty()),
            "{case}: time {ms}"
        );
    }
    assert_eq!((log.borrow().log_start, log.borrow().end), (start, end), "{case}");
    errors
}

pub(super) fn heal(log: &RefCell<Log>, peers: &[&RefCell<Log>]) -> Repaired {
    scrub(log, ScrubScope::All, at(LATER), &mut |_| true).unwrap();
    repair(log, &mut Local(peers.to_vec()), &[], at(LATER)).unwrap()
}

pub(super) fn assert_whole(log: &RefCell<Log>, good: &RefCell<Log>, case: &str) {
    assert_eq!(log.borrow().corruption(), [], "{case}");
    assert_eq!(compare(log, good, case), 0, "{case}");
    let offsets = good.borrow().log_start..good.borrow().end;
    let state = |log: &RefCell<Log>| {
        let digest = digest(log, offsets.clone(), u64::MAX, at(LATER)).unwrap();
        let mut log = log.borrow_mut();
        (
            digest,
            log.corruption(),
            log.epochs.starts(),
            log.last_stable_offset(offsets.end, at(LATER)).unwrap(),
        )
    };
    assert_eq!(state(log), state(good), "{case}");
}

#[test]
fn any_fault_in_any_file_is_contained_and_repaired() {
    let (_, good) = replica();
    // The last seed flips a bit in the epoch of the last batch.
    for seed in (0..400).chain([2459]) {
        let (mut random, fs) = (Seeded::new(seed), sim(seed));
        let mut log = new_log(&fs, &small());
        let early = 1 + random.below(36) as i32;
        history(&mut log, 0..early);
        stop(log, true);
        let older = fs.killed();
        let mut log = start(&fs, &small()).into_inner();
        history(&mut log, early..37);
        let mode = ["running", "clean stop", "kill"][seed as usize % 3];
        let mut running = Some(RefCell::new(log));
        if let Some(log) = running.take_if(|_| mode != "running") {
            stop(log.into_inner(), mode == "clean stop");
        }
        let list = |dir: &'static str| {
            fs.read_dir(Path::new(dir))
                .unwrap()
                .into_iter()
                .filter(|e| e.len > 0)
                .map(move |e| Path::new(dir).join(e.name))
        };
        let mut files: Vec<_> = list("/data/t-0").chain(list("/data")).collect();
        if random.one_in(3) {
            files.retain(|f| f.extension().is_some_and(|e| e == names::LOG));
        }
        let path = &files[random.below(files.len())];
        let (fault, pos) =
            (random.below(5), random.below(fs.stat(path).unwrap().unwrap().len as usize));
        match fault {
            0 => edit(&fs, path, |b| b[pos] ^= 1 << random.below(8)),
            1 => edit(&fs, path, |b| {
                b.iter_mut().skip(pos / 512 * 512).take(512).for_each(|b| *b = 0)
            }),
            2 => edit(&fs, path, |b| b.truncate(pos)),
            3 => fs.remove_file(path).unwrap(),
            _ => edit(&fs, path, |b| *b = older.read(path, u64::MAX).unwrap_or_default()),
        }
        let case = format!("seed {seed}: {mode}, fault {fault} at {pos} of {}", path.display());
        let mut log = running.unwrap_or_else(|| start(&fs, &small()));
        let errors = compare(&log, &good, &case);
        assert!(errors == 0 || case.ends_with(".log"), "{case}");
        if errors > 0 && random.one_in(2) {
            stop(log.into_inner(), random.one_in(2));
            log = start(&fs, &small());
            assert!(!log.borrow().corruption().is_empty(), "{case}: forgotten by a restart");
            compare(&log, &good, &case);
        }
        heal(&log, &[&good]);
        assert_whole(&log, &good, &case);
        stop(log.into_inner(), random.one_in(2));
        let log = start(&fs, &small());
        assert_eq!(heal(&log, &[&good]), Repaired::default(), "{case}");
        assert_whole(&log, &good, &case);
    }
}

#[test]
fn a_scrub_saves_a_deleted_segment_that_is_still_open() {
    let (fs, log) = replica();
    let path = file(&log, 0);
    let bytes = fs.read(&path, u64::MAX).unwrap();
    fetch(&log, 0).unwrap();
    fs.remove_file(&path).unwrap();

    heal(&log, &[]);
    assert!(log.borrow().corruption().is_empty());
    assert_eq!(fs.read(&path, u64::MAX).unwrap(), bytes);
}

#[test]
fn a_healthy_log_has_no_findings() {
    let (fs, mut log) = replica();
    for cleanly in [false, true, true, false] {
        let start_at = log.borrow().log_start + 29;
        log.get_mut().delete_below(start_at, Reason::DeleteRecords, at(0)).unwrap();
        log.get_mut().delete_expired(Offset::MAX, at(0)).unwrap();
        let end = log.borrow().end - 9;
        log.get_mut().truncate(end, Reason::LostTail, at(0)).unwrap();
        heal(&log, &[]);
        assert_eq!(
            (log.borrow().corruption(), log.borrow().dir.corrupt_logs().rebuilt_files()),
            (vec![], 0)
        );
        stop(log.into_inner(), cleanly);
        log = start(&fs, &small());
    }
}

#[test]
fn a_directory_deleted_under_a_running_log_comes_back() {
    let ((fs, log), (_, good)) = (replica(), replica());
    log.borrow_mut().close_files();
    fs.remove_dir_all(Path::new("/data/t-0")).unwrap();
    assert_eq!(fetch(&log, 0), None);
    heal(&log, &[&good]);
    assert_whole(&log, &good, "");
}

#[test]
fn deleted_records_stay_deleted_without_any_checkpoint() {
    let (fs, log) = replica();
    log.into_inner().delete_below(5, Reason::DeleteRecords, at(0)).unwrap();
    assert_eq!(start(&fs, &small()).borrow().log_start, 5);
}

#[test]
fn a_valid_snapshot_of_another_offset_is_rejected() {
    let ((fs, log), (_, good)) = (replica(), replica());
    let earlier = file(&log, 1).with_extension(names::SNAPSHOT);
    let newest = earlier.with_file_name(names::file(log.borrow().end, names::SNAPSHOT));
    stop(log.into_inner(), true);
    edit(&fs, &newest, |b| *b = fs.read(&earlier, u64::MAX).unwrap());
    assert_whole(&start(&fs, &small()), &good, "");
}

#[test]
fn files_restored_from_a_backup_are_used_without_a_restart() {
    let (_, good) = replica();
    let count = good.borrow().segments.len();
    for lost in [0..1, 1..3, count - 1..count, 0..count] {
        let ((fs, log), case) = (replica(), format!("{lost:?}"));
        stop(log.into_inner(), true);
        let (backup, paths): (_, Vec<_>) = (fs.killed(), lost.map(|n| file(&good, n)).collect());
        paths.iter().for_each(|path| fs.remove_file(path).unwrap());
        // The usual advice for Kafka, which must not hide the loss.
        fs.remove_file(&Path::new("/data").join(OffsetFile::RecoveryPoint.name())).unwrap();
        let log = start(&fs, &small());
        assert!(compare(&log, &good, &case) > 0);
        for path in &paths {
            fs.write_atomic(path, &backup.read(path, u64::MAX).unwrap()).unwrap();
        }
        heal(&log, &[]);
        assert_whole(&log, &good, &case);
    }
}

#[test]
fn a_directory_lost_before_the_upgrade_is_noticed() {
    let ((fs, log), (_, good)) = (replica(), replica());
    let log = log.into_inner();
    log.dir.write_offsets(OffsetFile::HighWatermark, &[(log.tp.clone(), log.end)].into()).unwrap();
    stop(log, true);
    fs.remove_file(&Path::new("/data").join(MANIFEST)).unwrap();
    fs.remove_dir_all(Path::new("/data/t-0")).unwrap();
    assert!(compare(&start(&fs, &small()), &good, "") > 0);
}

#[test]
fn every_bit_outside_the_crc_costs_only_its_batch() {
    let (_, good) = replica();
    let first = read_all(&mut good.borrow_mut(), 0, 1)[0].1.len();
    for bit in 0..17 * 8 {
        for killed in [false, true] {
            let (fs, mut log) = replica();
            edit(&fs, &file(&log, 0), |b| b[first + bit / 8] ^= 1 << (bit % 8));
            if killed {
                stop(log.into_inner(), false);
                fs.remove_file(&file(&good, 0).with_extension(names::SUMMARY)).unwrap();
                log = start(&fs, &small());
            }
            let unreadable: Vec<_> = (0..20).filter(|at| fetch(&log, *at).is_none()).collect();
            assert_eq!(unreadable, [3, 4], "bit {bit}, killed: {killed}");
        }
    }
}

#[test]
fn groups_of_deleted_files_come_back() {
    let (_, good) = replica();
    let stem = |segment| file(&good, segment).file_stem().unwrap().to_str().unwrap().to_owned();
    let (first, second, third, last) =
        (stem(0), stem(1), stem(2), stem(good.borrow().segments.len() - 1));
    let groups: [&[&str]; 8] = [
        &["index"],
        &["index", "summary", "snapshot"],
        &["snapshot"],
        &[&first],
        &[&second, &third],
        &[&last],
        &[".log"],
        &[""],
    ];
    for (parts, cleanly) in groups.into_iter().flat_map(|g| [(g, true), (g, false)]) {
        let (fs, log) = replica();
        stop(log.into_inner(), cleanly);
        let partition_dir = Path::new("/data/t-0");
        for entry in fs.read_dir(partition_dir).unwrap() {
            if parts.iter().any(|part| entry.name.contains(part)) {
                fs.remove_file(&partition_dir.join(entry.name)).unwrap();
            }
        }
        let (log, case) = (start(&fs, &small()), format!("{parts:?}, clean: {cleanly}"));
        assert_eq!(
            compare(&log, &good, &case) == 0,
            ["index", "snapshot"].contains(&parts[0]),
            "{case}"
        );
        heal(&log, &[&good]);
        assert_whole(&log, &good, &case);
    }
}

#[test]
fn three_replicas_with_overlapping_corruption_end_up_whole() {
    let ((_, good), all) = (replica(), [replica(), replica(), replica()]);
    for ((fs, log), bytes) in all.iter().zip([100..3000, 100..900, 2000..3000]) {
        edit(fs, &file(log, 1), |b| b[bytes].fill(0));
    }
    for (n, (fs, log)) in all.iter().enumerate() {
        let bad = fs.read(&file(log, 1), u64::MAX).unwrap();
        assert_eq!(heal(log, &[&all[(n + 1) % 3].1, &all[(n + 2) % 3].1]).segments, 1);
        assert_whole(log, &good, "");
        let kept =
            Path::new("/data/t-0").join(names::quarantined(log.borrow().segments[1].base, LATER));
        assert_eq!(fs.read(&kept, u64::MAX).unwrap(), bad);
    }
}

#[test]
fn a_power_cut_at_any_step_of_a_repair_loses_nothing() {
    let (_, good) = replica();
    for step in 1.. {
        let (fs, log) = replica();
        edit(&fs, &file(&log, 2), |b| b[900..1900].fill(0));
        stop(log.into_inner(), true);
        let log = start(&fs, &small());
        fs.keep_after(step);
        heal(&log, &[&good]);
        let Some(left) = fs.kept() else { return assert!(step > 10) };
        let (log, case) = (start(&left.crash(), &small()), format!("step {step}"));
        compare(&log, &good, &case);
        heal(&log, &[&good]);
        assert_whole(&log, &good, &case);
    }
}

#[test]
fn a_replica_with_another_history_is_no_source() {
    let ((fs, log), mut other) = (replica(), new_log(&sim(2), &small()));
    for _ in 0..50 {
        append(&mut other, &Batch::of(1, 9, 0).at(0, 9), 0).unwrap();
    }
    edit(&fs, &file(&log, 0), |b| b[100] ^= 1);
    assert_eq!(heal(&log, &[&RefCell::new(other)]).segments, 0);
    assert_eq!(fetch(&log, 0), None);
}

#[test]
fn skipping_gives_up_only_the_named_range_and_keeps_aborts() {
    let ((fs, log), (_, good)) = (replica(), replica());
    edit(&fs, &file(&log, 0), |b| {
        b[1300..1600].fill(0);
        b[3000] ^= 1;
    });
    heal(&log, &[]);
    let [lost, other] = &log.borrow().corruption()[..] else { panic!("two ranges") };
    let lost = lost.from..lost.to;
    assert!(lost.contains(&15), "the first abort marker");
    repair(&log, &mut Local(vec![]), std::slice::from_ref(&lost), at(LATER)).unwrap();
    stop(log.into_inner(), false);
    let log = start(&fs, &small());
    assert_eq!(fetch(&log, other.from), None);
    heal(&log, &[&good]);
    for offset in 0..60 {
        let received = fetch(&log, offset).unwrap();
        let (h, _) = batches(&received.0).next().unwrap().unwrap();
        match lost.contains(&offset) {
            true => {
                assert_eq!((h.is_control(), h.records_count), (offset == 15, (offset == 15).into()))
            }
            false => assert_eq!(Some(received), fetch(&good, offset)),
        }
    }
}

/// A key that is written in the first segment and deleted in a later one.
pub(super) fn with_deleted_key() -> (SimFs, Log) {
    let fs = sim(1);
    let mut log = new_log(&fs, &compacting());
    for n in 0..40 {
        let key = if n == 1 || n == 25 { "deleted".to_owned() } else { n.to_string() };
        let mut batch = BatchBuilder::default();
        batch.append(n, Some(key.as_bytes()), (n != 25).then_some(&[7; 400][..]), &[]).unwrap();
        let mut bytes = batch.finish().to_vec();
        crate::record::batch::assign(&mut bytes, n, 0);
        log.append_follower(&bytes, 0, at(n)).unwrap();
    }
    (fs, log)
}

pub(super) fn purge(log: Log) -> Log {
    let mut log = clean(log, opts(100)).0;
    log.first_dirty = None;
    clean(log, opts(2 * DAY)).0
}

#[test]
fn a_compacted_log_that_loses_its_files_twice_stays_corrupt() {
    let (fs, log) = with_deleted_key();
    let log = RefCell::new(purge(log));
    let partition_dir = Path::new("/data/t-0");
    for _ in 0..3 {
        log.borrow_mut().close_files();
        for entry in fs.read_dir(partition_dir).unwrap() {
            fs.remove_file(&partition_dir.join(entry.name)).unwrap();
        }
        heal(&log, &[]);
    }

    stop(log.into_inner(), true);
    let log = start(&fs, &compacting());
    heal(&log, &[]);
    assert_eq!(log.borrow().corruption().first().map(|range| range.from), Some(0));
}

#[test]
fn a_repair_between_differently_compacted_replicas_revives_no_key() {
    for local_is_purged in [true, false] {
        let ((fs, local), (_, peer)) = (with_deleted_key(), with_deleted_key());
        let (local, peer) =
            if local_is_purged { (purge(local), peer) } else { (local, purge(peer)) };
        let (local, peer) = (RefCell::new(local), RefCell::new(peer));
        let segment = local.borrow().segment_at(if local_is_purged { 1 } else { 25 }).unwrap();
        edit(&fs, &file(&local, segment), |b| b.fill(0));
        heal(&local, &[&peer]);
        let live: Vec<_> = newest(&rows(&mut local.borrow_mut()))
            .into_values()
            .filter(|row| row.3.is_some())
            .collect();
        assert_eq!(live.len(), 38, "local is purged: {local_is_purged}");
    }
}

#[test]
fn a_lost_compacted_log_may_span_more_offsets_than_a_segment() {
    let (fs, offsets) = (sim(1), [5, 3 << 30, 9 << 30]);
    let [log, good] = [&fs, &sim(2)].map(|fs| {
        let mut log = new_log(fs, &compacting());
        for offset in offsets {
            log.append_follower(&Batch::of(1, 9, 0).at(offset, 0).bytes(), 0, at(0)).unwrap();
        }
        log
    });
    stop(log, true);
    fs.remove_dir_all(Path::new("/data/t-0")).unwrap();
    let log = start(&fs, &compacting());
    heal(&log, &[&RefCell::new(good)]);
    assert_eq!(rows(&mut log.borrow_mut()).iter().map(|row| row.0).collect::<Vec<_>>(), offsets);
    assert!(log.borrow().segments.iter().all(|s| s.contents.end <= Some(s.base + (1 << 31))));
}

#[test]
fn a_known_loss_in_a_compacted_log_outlives_its_summary() {
    let (fs, mut log) = with_deleted_key();
    log.flush(at(0)).unwrap();
    log.close_files();
    fs.remove_dir_all(Path::new("/data/t-0")).unwrap();
    let log = RefCell::new(log);
    heal(&log, &[]);
    stop(log.into_inner(), false);
    let log = start(&fs, &compacting());
    heal(&log, &[]);
    assert!((0..40).all(|offset| fetch(&log, offset).is_none()));
    assert_eq!(log.borrow().intact_end(), 0);
}

#[test]
fn tombstones_stay_while_a_replica_may_lack_them() {
    for hold in [true, false] {
        let (_, mut log) = with_deleted_key();
        log.hold_tombstones(hold);
        assert_eq!(rows(&mut purge(log)).iter().any(|row| row.3.is_none()), hold);
    }
}

#[test]
fn a_wrong_clock_or_file_time_deletes_no_fresh_record() {
    let (now, old) = (20_000 * DAY, 19_900 * DAY);
    for (stamps, kept) in [([now, now], true), ([now, now * 2], true), ([old, now * 2], false)] {
        let mut log = new_log(&sim(1), &small());
        for stamp in stamps {
            append(&mut log, &Batch::of(1, 9, stamp), now - 30 * DAY).unwrap();
            log.config = Arc::new(LogConfig { segment_ms: i64::MAX, ..small() });
        }
        assert_eq!(log.delete_expired(2, at(now + 5000)).unwrap().is_none(), kept, "{stamps:?}");
    }
}

#[test]
fn a_snapshot_above_64_mib_is_read() {
    use crate::log::producers::{ProducerEntry, snapshot};
    let (fs, path, entry) = (sim(1), Path::new("/data/snapshot"), ProducerEntry::new(0, 0, 0));
    fs.open(path, OpenMode::Create)
        .unwrap()
        .write_all_at(&[&snapshot::encode((0..1_458_889).map(|id| (id, &entry)))], 0)
        .unwrap();
    assert_eq!(snapshot::read(&fs, path, None).unwrap().unwrap().len(), 1_458_889);
}

#[test]
fn a_segment_stays_preallocated_after_its_topic_has_turned_that_off() {
    for torn_bytes in [0, 30, 100] {
        let fs = sim(1);
        let mut log = new_log(&fs, &LogConfig { preallocate: true, ..small() });
        let batch = Batch::of(2, 200, 0);
        append(&mut log, &batch, 0).unwrap();
        let end = log.size() as usize;
        stop(log, false);

        let next = batch.at(2, 0).bytes();
        edit(&fs, Path::new("/data/t-0/00000000000000000000.log"), |bytes| {
            bytes[end..end + torn_bytes].copy_from_slice(&next[..torn_bytes]);
        });

        let log = start(&fs, &LogConfig { segment_bytes: 8192, ..small() });
        assert_eq!(log.borrow().log_end_offset(), 2, "{torn_bytes}");
        assert!(log.borrow().segments[0].holes().is_empty(), "{torn_bytes}");
    }
}
