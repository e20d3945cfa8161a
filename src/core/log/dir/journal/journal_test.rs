//! The journal on a disk that loses power.

use std::{io::ErrorKind, path::Path, sync::Arc};

use super::{FILES, PAGE_BYTES, marker::MARKER};
use crate::{
    base::{
        Offset, TopicPartition, Uuid,
        ports::{Fs, OpenMode},
    },
    log::{
        FlushDriver, Log, LogConfig, LogDir, Recovery,
        fixture::{append, at, dir, new_log, open, read_all, sim},
        gate::Reason,
    },
    testing::{
        batches::Batch,
        fs::{Op, SimFs},
    },
};

const SEGMENT: &str = "/data/t-0/00000000000000000000.log";
type Batches = Vec<(Offset, Vec<u8>)>;

fn config() -> LogConfig {
    LogConfig { flush_messages: 1, segment_bytes: 400_000, ..LogConfig::default() }
}

fn produce(log: &mut Log, bytes: usize) {
    log.use_journal();
    append(log, &Batch::of(1, bytes, 0), 0).unwrap();
    log.flush(at(0)).unwrap();
    log.dir().maintain_journal(64 << 10).unwrap();
}

/// A log whose offsets 2 to 5 are durable only in the journal.
fn journaled(fs: &SimFs) -> Log {
    let mut log = new_log(fs, &config());
    (0..6).for_each(|n| produce(&mut log, 900 + n));
    assert!(log.dir().journal.state.lock().covers(Path::new(SEGMENT)));
    log
}

fn recover(fs: &SimFs) -> Log {
    open(&dir(fs), &config(), Recovery::Unclean { recovery_point: 0 }).unwrap()
}

fn batches(log: &mut Log) -> Batches {
    read_all(log, 0, 1 << 20)
}

fn has_journal(fs: &SimFs) -> bool {
    FILES.iter().any(|name| fs.stat(&Path::new("/data").join(name)).unwrap().is_some())
}

fn assert_survives(fs: &SimFs, expected: &Batches) {
    for _ in 0..10 {
        assert!(batches(&mut recover(&fs.crash())) == *expected);
    }
}

#[test]
fn one_write_and_one_sync_flush_all_partitions() {
    let (fs, driver) = (sim(1), FlushDriver::stepped());
    let (dir, config) = (dir(&fs), Arc::new(config()));
    let (flushed, marks) = std::sync::mpsc::channel();
    let create =
        |p| Log::create(dir.clone(), TopicPartition::new("t", p), None, config.clone(), at(0));
    let mut logs: Vec<_> = (0..20).map(create).collect();
    for _ in 0..3 {
        for (n, log) in logs.iter_mut().enumerate() {
            log.use_journal();
            append(log, &Batch::of(1, 100, 0), 0).unwrap();
            let flushed = flushed.clone();
            let done = move |mark: Result<_, _>| flushed.send((n, mark.unwrap())).unwrap();
            driver.submit(vec![(log.flush_ticket().unwrap().unwrap(), Box::new(done))]);
        }
        _ = fs.take_trace();
        while driver.step() {}
        marks.try_iter().for_each(|(n, mark)| logs[n].flushed(mark, at(0)));
    }
    assert_eq!(fs.take_trace(), ["write /data/.vltava_journal.0", "sync /data/.vltava_journal.0"]);
    assert!(logs.iter().all(|log| log.flushed_offset() == 3));
}

#[test]
fn a_power_cut_at_any_change_keeps_what_was_flushed() {
    // Batches that span pages, fill a file, bypass the journal, and roll the segment.
    let sizes = [10, 5000, 300, 20_000, 50, 140_000, 70, 9000, 61_000, 1];
    for changes in 1.. {
        let fs = sim(changes as u64);
        let mut log = new_log(&fs, &config());
        fs.keep_after(changes);
        let mut rounds = sizes.iter().cycle().take(24).enumerate();
        let Some((flushed, kept)) = rounds.find_map(|(flushed, bytes)| {
            produce(&mut log, *bytes);
            Some((flushed, fs.kept()?))
        }) else {
            return assert!(changes > 90, "only {changes} changes");
        };
        // The power fails again during the replay.
        let once = kept.crash();
        once.keep_after(1 + changes % 7);
        drop(dir(&once));
        let found = batches(&mut recover(&once.kept().unwrap_or(once).crash()));
        assert!(found.len() >= flushed && batches(&mut log).starts_with(&found), "{changes}");
    }
}

#[test]
fn a_followers_batches_are_journaled() {
    let all = batches(&mut journaled(&sim(1)));
    let fs = sim(2);
    let mut follower = new_log(&fs, &config());
    follower.use_journal();
    for fetched in all.chunks(2) {
        _ = fs.take_trace();
        follower.append_follower(&[&*fetched[0].1, &fetched[1].1].concat(), 0, at(0)).unwrap();
        follower.flush(at(0)).unwrap();
        follower.dir().maintain_journal(64 << 10).unwrap();
    }
    assert!(!fs.take_trace().contains(&format!("sync {SEGMENT}")));
    assert_survives(&fs, &all);
}

#[test]
fn truncated_records_do_not_come_back() {
    let fs = sim(1);
    let mut log = journaled(&fs);
    log.truncate(3, Reason::LostTail, at(0)).unwrap();
    for _ in 0..4 {
        assert_survives(&fs, &batches(&mut log));
        produce(&mut log, 40);
    }
}

#[test]
fn a_renamed_directory_has_all_its_records() {
    for seed in 0..10 {
        let fs = sim(seed);
        let mut log = journaled(&fs);
        let expected = fs.read(Path::new(SEGMENT), 1 << 20).unwrap();
        log.close_files();
        log.dir().keep_as_stray(log.topic_partition(), Uuid([1; 16])).unwrap();
        let after = fs.crash();
        let entries = after.read_dir(Path::new("/data")).unwrap();
        let stray = entries.into_iter().find(|entry| entry.is_dir).unwrap().name;
        let path = SEGMENT.replace("t-0", &stray);
        assert!(after.read(Path::new(&path), 1 << 20).unwrap() == expected);
    }
}

#[test]
fn a_clean_shutdown_leaves_only_segments() {
    let fs = sim(1);
    let mut log = journaled(&fs);
    log.dir().mark_clean(1, &Default::default()).unwrap();
    assert!(!has_journal(&fs.crash()));
    assert_survives(&fs, &batches(&mut log));
}

#[test]
fn an_outdated_journal_changes_nothing() {
    let rewrites: [fn(&mut Log); 3] = [
        |log| produce(log, 7),
        |log| log.roll(3, at(0)).unwrap(),
        |log| {
            log.truncate(0, Reason::LostTail, at(0)).unwrap();
            [901, 900].into_iter().for_each(|bytes| produce(log, bytes));
        },
    ];
    for rewrite in rewrites {
        let fs = sim(1);
        drop(journaled(&fs));
        let path = Path::new("/data").join(FILES[0]);
        let outdated = fs.read(&path, 1 << 20).unwrap();
        let mut log = recover(&fs);
        log.truncate(3, Reason::LostTail, at(0)).unwrap();
        rewrite(&mut log);
        drop(log);
        let expected = fs.read(Path::new(SEGMENT), 1 << 20).unwrap();
        fs.write_atomic(&path, &outdated).unwrap();
        drop(dir(&fs));
        assert!(fs.read(Path::new(SEGMENT), 1 << 20).unwrap() == expected && !has_journal(&fs));
    }
}

#[test]
fn without_space_for_a_commit_the_segments_are_synced() {
    let fs = sim(1);
    let mut log = journaled(&fs);
    fs.fail_always(Op::Write, "journal", ErrorKind::StorageFull);
    (0..3).for_each(|_| produce(&mut log, 10));
    fs.heal();
    assert!(!has_journal(&fs));
    assert_survives(&fs, &batches(&mut log));
    log.dir().checkpoint_journal().unwrap();
    (0..3).for_each(|_| produce(&mut log, 10));
    assert!(has_journal(&fs));
    assert_survives(&fs, &batches(&mut log));
}

#[test]
fn a_failed_sync_takes_the_directory_offline_and_keeps_the_journal() {
    for part in ["journal", ".log"] {
        let fs = sim(1);
        let mut log = journaled(&fs);
        let flushed = batches(&mut log);
        append(&mut log, &Batch::of(1, 10, 0), 0).unwrap();
        let ticket = log.flush_ticket().unwrap().unwrap();
        fs.fail_next(Op::Sync, part, ErrorKind::Other);
        assert!(log.dir().checkpoint_journal().is_err() && ticket.sync().is_err());
        assert!(batches(&mut recover(&fs.crash())).starts_with(&flushed));
    }
}

#[test]
fn a_replay_survives_a_corrupt_header_and_a_full_disk() {
    let fs = sim(1);
    let expected = batches(&mut journaled(&fs));
    let file = |path: &str| fs.open(Path::new(path), OpenMode::ReadWrite).unwrap();
    file(SEGMENT).set_len((expected[0].1.len() + expected[1].1.len()) as u64).unwrap();
    file("/data/.vltava_journal.0").write_all_at(&[&[7; PAGE_BYTES]], 0).unwrap();
    fs.fail_next(Op::Write, ".log", ErrorKind::StorageFull);
    assert!(batches(&mut recover(&fs)) == expected);
    assert!(fs.take_trace().contains(&"cut /data/.vltava_journal.1".to_owned()));
}

#[test]
fn a_corrupt_journal_is_kept_until_an_operator_gives_its_records_up() {
    let fs = sim(1);
    let all = batches(&mut journaled(&fs));
    let file = |path: &str| fs.open(Path::new(path), OpenMode::ReadWrite).unwrap();
    file(SEGMENT).set_len((all[0].1.len() + all[1].1.len()) as u64).unwrap();
    file("/data/.vltava_journal.0").write_all_at(&[b"x"], 3 * PAGE_BYTES as u64 + 20).unwrap();
    for _ in 0..2 {
        let opened = LogDir::complete_segments(&(Arc::new(fs.clone()) as _), Path::new("/data"));
        assert!(opened.unwrap_err().to_string().contains("known gaps: [t-0]"));
    }
    FILES.iter().for_each(|name| fs.remove_file(&Path::new("/data").join(name)).unwrap());
    assert!(batches(&mut recover(&fs)) == all[..3]);
}

#[test]
fn a_journal_without_its_headers_is_not_taken_for_empty() {
    let fs = sim(1);
    let all = batches(&mut journaled(&fs));
    let file = |path: &str| fs.open(Path::new(path), OpenMode::ReadWrite).unwrap();
    file(SEGMENT).set_len((all[0].1.len() + all[1].1.len()) as u64).unwrap();
    file("/data/.vltava_journal.0").write_all_at(&[&[0; 2 * PAGE_BYTES]], 0).unwrap();
    let opened = LogDir::complete_segments(&(Arc::new(fs.clone()) as _), Path::new("/data"));
    assert!(opened.unwrap_err().to_string().contains("it is corrupt"));
    assert!(batches(&mut recover(&fs)) == all);
}

#[test]
fn a_missing_journal_stops_the_start_until_an_operator_gives_it_up() {
    let data = Path::new("/data");
    for lost in [&FILES[..], &FILES[..1], &FILES[1..]] {
        let fs = sim(1);
        drop(journaled(&fs));
        let fs = fs.crash();
        lost.iter().for_each(|name| fs.remove_file(&data.join(name)).unwrap());

        for _ in 0..2 {
            let opened = LogDir::complete_segments(&(Arc::new(fs.clone()) as _), data);
            assert!(opened.unwrap_err().to_string().contains("cp -a dir/. target"));
        }

        fs.remove_file(&data.join(MARKER)).unwrap();
        assert!(batches(&mut recover(&fs)).len() >= 2);
    }
}

#[test]
fn only_a_start_gives_up_the_records_of_a_missing_segment() {
    let fs = sim(1);
    drop(journaled(&fs));
    let fs = fs.crash();
    fs.remove_file(Path::new(SEGMENT)).unwrap();

    let opened = LogDir::complete_segments(&(Arc::new(fs.clone()) as _), Path::new("/data"));
    assert!(opened.unwrap_err().to_string().contains("last records of t-0") && has_journal(&fs));

    drop(dir(&fs));
    assert!(!has_journal(&fs));
}

#[test]
fn a_marker_that_an_older_version_left_behind_is_dropped() {
    let data = Path::new("/data");
    let running = data.join(".vltava_running");
    let identity = |id| crate::log::checkpoint::checksummed(id).into_bytes();
    for (trace, content) in
        [(data.join(".kafka_cleanshutdown"), Vec::new()), (running.clone(), identity("8 2.0"))]
    {
        let fs = sim(1);
        fs.write_atomic(&running, &identity("7 1.0")).unwrap();
        drop(journaled(&fs));
        FILES.iter().for_each(|name| fs.remove_file(&data.join(name)).unwrap());
        assert!(LogDir::complete_segments(&(Arc::new(fs.clone()) as _), data).is_err());

        fs.write_atomic(&trace, &content).unwrap();
        drop(dir(&fs));
        assert!(fs.stat(&data.join(MARKER)).unwrap().is_none());
    }
}

#[test]
fn a_power_cut_leaves_no_torn_snapshot_behind() {
    let snapshots = |fs: &SimFs| {
        let entries = fs.read_dir(Path::new("/data/t-0")).unwrap().into_iter();
        let names = entries.filter(|entry| entry.name.ends_with(".snapshot"));
        names.map(|entry| Path::new("/data/t-0").join(entry.name)).collect::<Vec<_>>()
    };
    let is_torn = |fs: &SimFs, path: &Path| {
        crate::log::producers::snapshot::decode(&fs.read(path, 1 << 20).unwrap()).is_none()
    };

    let fs = sim(1);
    let mut log = new_log(&fs, &config());
    for sequence in 0..4 {
        append(&mut log, &Batch::of(1, 300_000, 0).by(7, 0, sequence), 0).unwrap();
        log.flush(at(0)).unwrap();
    }

    let mut torn = 0;
    for _ in 0..20 {
        let after = fs.crash();
        torn += snapshots(&after).iter().filter(|path| is_torn(&after, path)).count();
        drop(recover(&after));
        assert!(!snapshots(&after).iter().any(|path| is_torn(&after, path)));
    }
    assert!(torn > 0, "no power cut tore a snapshot");
}

#[test]
fn deleted_records_stay_deleted() {
    let fs = sim(1);
    let mut log = journaled(&fs);
    log.delete_below(4, Reason::DeleteRecords, at(0)).unwrap();
    (0..10).for_each(|_| assert_eq!(recover(&fs.crash()).log_start_offset(), 4));
}

#[test]
fn the_sample_of_format_8_is_replayed() {
    let fs = sim(1);
    let expected = batches(&mut journaled(&fs));
    let path = Path::new("/data").join(FILES[0]);
    fs.write_atomic(&path, include_bytes!("../../../../../tests/golden/format-8.journal")).unwrap();
    let segment = fs.open(Path::new(SEGMENT), OpenMode::ReadWrite).unwrap();
    segment.set_len((expected[0].1.len() + expected[1].1.len()) as u64).unwrap();
    assert!(batches(&mut recover(&fs)) == expected);
}
