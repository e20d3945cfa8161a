//! Buffered appends under kills, power cuts and a full disk.

use std::{io::ErrorKind, path::Path, sync::Arc, time::Duration};

use super::{BufferConfig, PERIOD, RING_FILE, close, enable, ring_in_use, run_cycle};
use crate::{
    base::{
        Offset, TopicPartition, Uuid,
        ports::{Fs, OpenMode},
    },
    log::{
        DirState, FileCache, Log, LogConfig, LogDir, LogError, Recovery,
        dir::Opener,
        fixture::{TOPIC_ID, append, at, dir, new_log, open, read_all, sim},
        gate::Reason,
        integrity::Manifest,
    },
    testing::{
        batches::Batch,
        clock::Seeded,
        fs::{Op, SimFs},
        mapping,
    },
};

const SEGMENT: &str = "/data/t-0/00000000000000000000.log";
type Batches = Vec<(Offset, Vec<u8>)>;
type Length<'a> = &'a dyn Fn(&dyn Fs) -> u64;

fn config() -> LogConfig {
    LogConfig { segment_bytes: 20_000, index_interval_bytes: 500, ..LogConfig::default() }
}

fn opts() -> BufferConfig {
    BufferConfig {
        busy_rate: 20,
        busy_for: Duration::ZERO,
        busy_appends: 2,
        half_bytes: 4096,
        write_bytes: 2000,
        ..BufferConfig::new(mapping::map, 7)
    }
}

/// Batches differ, as their timestamp is their offset.
fn produce(log: &mut Log, count: usize) {
    for _ in 0..count {
        append(log, &Batch::of(1, 100, log.log_end_offset()), 0).unwrap();
    }
}

/// A log that holds its next appends.
fn busy(fs: &SimFs) -> Log {
    let mut log = new_log(fs, &config());
    enable(log.dir(), opts());
    for _ in 0..2 {
        produce(&mut log, 3);
        run_cycle(log.dir(), PERIOD).unwrap();
    }
    log
}

/// A log whose last five batches are not in its segment.
fn buffering(fs: &SimFs) -> Log {
    let mut log = busy(fs);
    let written = segment_bytes(fs);
    produce(&mut log, 5);
    assert_eq!(segment_bytes(fs), written);
    log
}

fn segment_bytes(fs: &SimFs) -> u64 {
    fs.stat(Path::new(SEGMENT)).unwrap().unwrap().len
}

fn recover(fs: &SimFs) -> Batches {
    batches(&mut open(&dir(fs), &config(), Recovery::Unclean { recovery_point: 0 }).unwrap())
}

fn batches(log: &mut Log) -> Batches {
    read_all(log, 0, 1 << 20)
}

fn has_ring(fs: &SimFs) -> bool {
    fs.stat(&Path::new("/data").join(RING_FILE)).unwrap().is_some()
}

#[test]
fn a_turn_writes_many_appends_at_once_and_readers_need_not_wait_for_it() {
    let fs = sim(1);
    let mut log = buffering(&fs);
    _ = fs.take_trace();
    let read = batches(&mut log);
    assert_eq!((read.len(), fs.take_trace().len()), (11, 0));

    run_cycle(log.dir(), PERIOD).unwrap();
    let writes = fs.take_trace().into_iter().filter(|change| change.ends_with(SEGMENT));
    assert_eq!(writes.collect::<Vec<_>>(), [format!("write {SEGMENT}")]);
    assert_eq!(segment_bytes(&fs), log.size());
    assert_eq!(batches(&mut log), read);
}

#[test]
fn a_quiet_directory_and_a_short_burst_get_no_ring() {
    let fs = sim(1);
    let mut log = new_log(&fs, &config());
    enable(log.dir(), BufferConfig { busy_for: 3 * PERIOD, ..opts() });

    for count in [1, 1, 1, 1, 3, 3, 1, 3, 3] {
        produce(&mut log, count);
        run_cycle(log.dir(), PERIOD).unwrap();
        assert!(!has_ring(&fs));
    }
    produce(&mut log, 3);
    run_cycle(log.dir(), PERIOD).unwrap();
    assert!(has_ring(&fs));
}

#[test]
fn an_idle_segment_is_let_go_and_the_turns_end() {
    let fs = sim(1);
    let mut log = buffering(&fs);
    let cycles = (0..100).take_while(|_| run_cycle(log.dir(), PERIOD).unwrap()).count();
    assert!(cycles < 30, "{cycles}");

    produce(&mut log, 1);
    assert_eq!(segment_bytes(&fs), log.size());
}

#[test]
fn whatever_reads_the_segment_by_its_path_finds_all_of_it() {
    let segment = Path::new(SEGMENT);
    let lengths: [Length<'_>; 3] = [
        &|fs| fs.stat(segment).unwrap().unwrap().len,
        &|fs| fs.open(segment, OpenMode::Read).unwrap().len().unwrap(),
        &|fs| fs.read_dir(segment.parent().unwrap()).unwrap().iter().map(|e| e.len).max().unwrap(),
    ];
    for length in lengths {
        let log = buffering(&sim(1));
        assert_eq!(length(&**log.dir().fs()), log.size());
    }
}

#[test]
fn a_flush_makes_held_appends_durable() {
    for seed in 0..10 {
        let fs = sim(seed);
        let mut log = buffering(&fs);
        // The first flush also writes the epochs, for which it looks at the directory.
        log.flush(at(0)).unwrap();
        produce(&mut log, 3);
        log.flush(at(0)).unwrap();
        assert_eq!(recover(&fs.crash()), batches(&mut log));

        produce(&mut log, 3);
        assert!(log.dir().sync_volume());
        assert_eq!(segment_bytes(&fs), log.size());
    }
}

#[test]
fn a_power_cut_does_not_bring_back_what_was_truncated() {
    for seed in 0..20 {
        let fs = sim(seed);
        let mut log = busy(&fs);
        log.flush(at(0)).unwrap();
        produce(&mut log, 5);
        // The kernel writes the ring back whenever it likes.
        fs.volume(Path::new("/data")).unwrap().sync().unwrap();

        log.truncate(8, Reason::NoLeaderEpoch, at(0)).unwrap();
        assert_eq!(recover(&fs.crash()).len(), 8);
    }
}

#[test]
fn a_deleted_log_gets_nothing_into_its_successor() {
    let fs = sim(1);
    let mut log = buffering(&fs);
    let dir = Arc::clone(log.dir());
    log.close_files();
    dir.delete_log(&TopicPartition::new("t", 0), Reason::NoLeaderEpoch, Uuid([1; 16]), at(0).mono)
        .unwrap();

    // The same first batches, so that the old records would fit behind them.
    let mut log = open(&dir, &config(), Recovery::Clean).unwrap();
    produce(&mut log, 6);
    assert_eq!(recover(&fs.killed()).len(), 6);
}

#[test]
fn an_append_never_waits_for_a_preallocation() {
    let fs = sim(1);
    let mut log = new_log(&fs, &LogConfig::default());
    for _ in 0..5 {
        append(&mut log, &Batch::of(1, 700_000, 0), 0).unwrap();
    }
    assert!(!fs.take_trace().contains(&format!("reserve {SEGMENT}")));
}

#[test]
fn preallocated_space_is_counted_and_freed_after_an_idle_minute_or_a_kill() {
    let fs = sim(1);
    let mut log = buffering(&fs);
    assert!(log.dir().account().preallocated > 0);
    let cut = format!("cut {SEGMENT}");

    let left = fs.killed();
    let recovery = Recovery::Unclean { recovery_point: 0 };
    let replayed = dir(&left);
    assert!(left.take_trace().contains(&cut));
    let mut recovered = open(&replayed, &config(), recovery).unwrap();
    _ = left.take_trace();
    recovered.rest_if_idle(at(0)).unwrap();
    assert!(left.take_trace().contains(&cut));

    _ = fs.take_trace();
    log.rest_if_idle(at(59_999)).unwrap();
    assert!(fs.take_trace().is_empty());
    log.rest_if_idle(at(60_000)).unwrap();
    assert!(fs.take_trace().contains(&cut));
    assert_eq!(log.dir().account().preallocated, 0);
    log.rest_if_idle(at(60_001)).unwrap();
    assert!(fs.take_trace().is_empty());
}

#[test]
fn nothing_is_held_that_a_full_disk_would_not_take() {
    let fs = sim(1);
    let mut log = buffering(&fs);
    log.set_config(Arc::new(LogConfig { segment_bytes: 1 << 30, ..config() }));
    fs.fill_disk();

    let error = loop {
        run_cycle(log.dir(), Duration::ZERO).unwrap();
        assert_eq!(segment_bytes(&fs), log.size());
        if let Some(error) = (0..3).find_map(|_| append(&mut log, &Batch::of(1, 900, 0), 0).err()) {
            break error;
        }
    };
    assert!(matches!(error, LogError::Full(_)) && log.size() > 200_000, "{error}");
    assert_eq!(segment_bytes(&fs), log.size());
}

#[test]
fn a_failed_write_takes_the_directory_offline_and_loses_nothing() {
    for kind in [ErrorKind::Other, ErrorKind::StorageFull] {
        let fs = sim(1);
        let mut log = buffering(&fs);
        let all = batches(&mut log);

        fs.fail_next(Op::Write, SEGMENT, kind);
        assert!(matches!(run_cycle(log.dir(), PERIOD), Err(LogError::Io { .. })));
        assert!(log.dir().offline_reason().is_some());
        assert_eq!(recover(&fs.killed()), all);
    }
}

#[test]
fn a_clean_shutdown_leaves_no_ring() {
    let fs = sim(1);
    let mut log = buffering(&fs);
    let all = batches(&mut log);
    log.flush(at(0)).unwrap();
    log.dir().mark_clean(1, &Default::default()).unwrap();
    assert!(!run_cycle(log.dir(), Duration::ZERO).unwrap());

    let left = fs.crash();
    assert!(!has_ring(&left));
    assert_eq!(recover(&left), all);
}

#[test]
fn a_ring_can_be_closed_under_a_log_that_goes_on() {
    let fs = sim(1);
    let mut log = buffering(&fs);
    close(log.dir()).unwrap();
    assert!(!has_ring(&fs) && ring_in_use(log.dir()).is_none());

    produce(&mut log, 5);
    assert_eq!(segment_bytes(&fs), log.size());
    assert_eq!(recover(&fs.killed()), batches(&mut log));
}

#[test]
fn a_ring_that_is_deleted_in_use_is_replaced_at_the_next_turn() {
    let fs = sim(1);
    let mut log = buffering(&fs);
    fs.remove_file(&Path::new("/data").join(RING_FILE)).unwrap();

    // Flush cycles end the ring, create one, admit the segment, and preallocate for it.
    for _ in 0..4 {
        run_cycle(log.dir(), PERIOD).unwrap();
        produce(&mut log, 3);
        assert_eq!(recover(&fs.killed()), batches(&mut log));
    }
    assert!(has_ring(&fs) && segment_bytes(&fs) < log.size());
}

/// What a kill leaves of a log that holds appends, and that the manifest knows.
fn killed_with_manifest() -> SimFs {
    let fs = sim(1);
    fs.set_cache_id(1);
    let mut log = new_log(&fs, &config());
    produce(&mut log, 1);
    let entry = log.manifest_entry(1).unwrap();
    Manifest::write(log.dir(), &[(TopicPartition::new("t", 0), entry)], false).unwrap();

    enable(log.dir(), opts());
    for _ in 0..2 {
        produce(&mut log, 3);
        run_cycle(log.dir(), PERIOD).unwrap();
    }
    produce(&mut log, 5);

    let left = fs.killed();
    left.set_cache_id(1);
    left
}

fn try_open(opener: Opener, fs: &SimFs) -> Result<(Arc<LogDir>, DirState), LogError> {
    opener.open(Arc::new(fs.clone()), Path::new("/data"), Arc::new(FileCache::new(16)))
}

/// Whether a start takes the last end for a kill, after a tool has opened the directory.
fn writes_survived(fs: &SimFs) -> bool {
    drop(dir(fs));
    let (dir, state) = try_open(Opener::Node, fs).unwrap();
    let manifest = Manifest::read(&dir, &state).unwrap();
    let tp = TopicPartition::new("t", 0);
    manifest.plan(&state, &tp, Some(TOPIC_ID), None, Arc::new(config())).1.writes_survived
}

fn corrupt_ring(fs: &SimFs) {
    let file = fs.open(&Path::new("/data").join(RING_FILE), OpenMode::ReadWrite).unwrap();
    file.write_all_at(&[b"x"], 4096 + 100).unwrap();
}

#[test]
fn a_start_without_the_ring_counts_as_a_power_cut_and_no_tool_goes_first() {
    assert!(writes_survived(&killed_with_manifest()));

    let fs = killed_with_manifest();
    fs.remove_file(&Path::new("/data").join(RING_FILE)).unwrap();
    let error = try_open(Opener::Tool, &fs).unwrap_err().to_string();
    assert!(error.contains("vltava-held-appends is missing"), "{error}");

    assert!(!writes_survived(&fs));
    try_open(Opener::Tool, &fs).unwrap();
}

#[test]
fn a_corrupt_ring_stops_the_start_after_a_kill_but_not_after_a_power_cut() {
    let fs = killed_with_manifest();
    corrupt_ring(&fs);
    let error = try_open(Opener::Node, &fs).unwrap_err().to_string();
    assert!(error.contains(RING_FILE) && error.contains("corrupt"), "{error}");
    assert!(has_ring(&fs));

    fs.set_cache_id(2);
    assert!(!writes_survived(&fs));
}

#[test]
fn a_segment_that_is_lost_after_a_kill_is_reported_and_is_no_power_cut() {
    let harms: [fn(&SimFs); 2] = [
        |fs| fs.remove_dir_all(Path::new("/data/t-0")).unwrap(),
        |fs| fs.open(Path::new(SEGMENT), OpenMode::ReadWrite).unwrap().set_len(0).unwrap(),
    ];
    for harm in harms {
        let fs = killed_with_manifest();
        harm(&fs);
        let error = try_open(Opener::Tool, &fs).unwrap_err().to_string();
        assert!(error.contains("last records of t-0") && has_ring(&fs), "{error}");
        assert!(writes_survived(&fs));

        let fs = killed_with_manifest();
        harm(&fs);
        fs.set_cache_id(2);
        try_open(Opener::Tool, &fs).unwrap();
    }
}

#[test]
fn zeroed_states_are_corruption() {
    let fs = killed_with_manifest();
    let file = fs.open(&Path::new("/data").join(RING_FILE), OpenMode::ReadWrite).unwrap();
    file.write_all_at(&[&[0; 16]], 32).unwrap();

    let error = try_open(Opener::Node, &fs).unwrap_err().to_string();
    assert!(error.contains("it is corrupt") && has_ring(&fs), "{error}");
}

#[test]
fn a_directory_that_kafka_rejects_stays_until_the_ring_is_replayed() {
    let fs = killed_with_manifest();
    let stops_kafka = || {
        let entries = fs.read_dir(Path::new("/data")).unwrap();
        entries.iter().any(|e| e.is_dir && TopicPartition::from_dir_name(&e.name).is_none())
    };
    assert!(stops_kafka());

    try_open(Opener::Tool, &fs).unwrap();
    assert!(!stops_kafka());
}

#[test]
fn a_declared_copy_may_have_a_torn_ring() {
    let fs = killed_with_manifest();
    corrupt_ring(&fs);
    try_open(Opener::AcceptCopy, &fs).unwrap();
    assert!(!has_ring(&fs));
}

#[test]
fn the_turns_end_only_once_the_ring_has_no_trace_of_a_record() {
    let fs = sim(1);
    let mut log = buffering(&fs);
    run_cycle(log.dir(), PERIOD).unwrap();
    produce(&mut log, 2);
    let has_traces = || {
        let ring = fs.read(&Path::new("/data").join(RING_FILE), 1 << 20).unwrap();
        ring[4096..].iter().any(|byte| *byte != 0)
    };
    assert!(has_traces());

    log.dir().uncover(Path::new(SEGMENT)).unwrap();
    assert!((0..9).any(|_| !run_cycle(log.dir(), PERIOD).unwrap()));
    assert!(!has_traces());
}

#[test]
fn a_full_disk_gets_the_space_of_the_ring_before_the_manifest_needs_any() {
    let fs = sim(1);
    let mut log = buffering(&fs);
    let entry = log.manifest_entry(1).unwrap();
    Manifest::write(log.dir(), &[(TopicPartition::new("t", 0), entry)], false).unwrap();
    log.flush(at(0)).unwrap();

    fs.fail_next(Op::Write, "manifest", ErrorKind::StorageFull);
    log.dir().mark_clean(1, &Default::default()).unwrap();

    let manifest = fs.read(Path::new("/data/.vltava_manifest"), 1 << 20).unwrap();
    assert!(!has_ring(&fs) && !String::from_utf8(manifest).unwrap().contains(" held"));
}

#[test]
fn the_sample_of_format_11_is_replayed() {
    let fs = sim(1);
    let all = batches(&mut buffering(&fs));
    let left = fs.killed();
    let sample = include_bytes!("../../../../../tests/golden/format-11.held");
    left.write_atomic(&Path::new("/data").join(RING_FILE), sample).unwrap();
    assert_eq!(recover(&left), all);
}

/// One random step. Returns whether it may have removed records.
fn step(log: &mut Log, rng: &mut Seeded, number: i64) -> bool {
    let end = log.log_end_offset();
    match rng.below(40) {
        0..5 => _ = run_cycle(log.dir(), Duration::ZERO).unwrap(),
        5 => log.flush(at(0)).unwrap(),
        6 => _ = append(log, &Batch::of(1, 9000, number), 0).unwrap(),
        7 if rng.one_in(3) => log.close_files(),
        8 if rng.one_in(3) => log.release_preallocated().unwrap(),
        9 if rng.one_in(2) => {
            let to = (end - rng.below(8) as i64).max(0);
            log.truncate(to, Reason::NoLeaderEpoch, at(0)).unwrap();
            return true;
        }
        10..18 => {
            let batch = |n| Batch::of(1, 30, number).at(end + n, 0).bytes();
            log.append_follower(&(0..3).flat_map(batch).collect::<Vec<_>>(), 0, at(0)).unwrap();
        }
        _ => _ = append(log, &Batch::of(1, 1 + rng.below(300), number), 0).unwrap(),
    }
    false
}

#[test]
fn a_kill_after_any_change_loses_nothing_and_a_power_cut_invents_nothing() {
    let mut buffered_steps = 0;
    for seed in 0..8 {
        let (fs, mut rng) = (sim(seed), Seeded::new(seed));
        let mut log = busy(&fs);
        let mut before = batches(&mut log);

        for number in 100..220 {
            let flushed = usize::try_from(log.flushed_offset()).unwrap();
            fs.keep_after(1 + rng.below(3));
            _ = fs.take_trace();
            let has_truncated = step(&mut log, &mut rng, number);
            buffered_steps += usize::from(fs.take_trace().iter().all(|c| c.ends_with(RING_FILE)));

            let after = batches(&mut log);
            let (fewer, more) = if has_truncated { (&after, &before) } else { (&before, &after) };
            let left = fs.kept().unwrap_or_else(|| fs.killed());

            let cut = recover(&left.crash());
            assert!(
                more.starts_with(&cut) && cut.len() >= flushed.min(fewer.len()),
                "{seed} {number}"
            );
            let killed = recover(&left);
            assert!(killed.starts_with(fewer) && more.starts_with(&killed), "{seed} {number}");
            before = after;
        }
    }
    assert!(buffered_steps > 200, "{buffered_steps}");
}
