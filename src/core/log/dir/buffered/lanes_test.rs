//! A ring of several lanes, with a partition in each.

use std::{collections::BTreeSet, path::Path, sync::Arc, time::Duration};

use super::{BufferConfig, PERIOD, RING_FILE, close, enable, run_cycle};
use crate::{
    base::{
        Offset, TopicPartition,
        ports::{Fs, OpenMode},
    },
    log::{
        FileCache, Log, LogConfig, LogDir, LogInit, Recovery,
        dir::Opener,
        fixture::{TOPIC_ID, append, at, dir, read_all, sim},
        integrity::Manifest,
    },
    testing::{batches::Batch, clock::Seeded, fs::SimFs, mapping},
};

const LANES: usize = 4;
const PARTITIONS: i32 = 8;
const HALF_BYTES: usize = 4096;
const LANE_BYTES: usize = 4096 + 2 * HALF_BYTES;
const RING: &str = "/data/vltava-held-appends";
type Batches = Vec<Vec<(Offset, Vec<u8>)>>;
type Harm<'a> = &'a dyn Fn(&mut Vec<u8>);

fn open_all(dir: &Arc<LogDir>, recovery: Recovery) -> Vec<Log> {
    let open = |partition| {
        let init = LogInit {
            tp: TopicPartition::new("t", partition),
            topic_id: Some(TOPIC_ID),
            config: Arc::new(LogConfig::default()),
            log_start: 0,
            first_dirty: None,
            recovery,
        };
        Log::open(Arc::clone(dir), init, at(0)).unwrap()
    };
    (0..PARTITIONS).map(open).collect()
}

fn produce(log: &mut Log) {
    append(log, &Batch::of(1, 100, log.log_end_offset()), 0).unwrap();
}

/// Logs whose last batches are only in the ring.
fn buffering(fs: &SimFs) -> Vec<Log> {
    let dir = dir(fs);
    let mut logs = open_all(&dir, Recovery::Clean);
    logs.iter_mut().for_each(produce);
    let entry = |(partition, log): (i32, &mut Log)| {
        (TopicPartition::new("t", partition), log.manifest_entry(1).unwrap())
    };
    let entries: Vec<_> = (0..).zip(&mut logs).map(entry).collect();
    Manifest::write(&dir, &entries, false).unwrap();

    let opts = BufferConfig { half_bytes: HALF_BYTES, ..BufferConfig::new(mapping::map, 7) };
    enable(&dir, opts.at_rate(0).on_cores(4 * LANES));
    for _ in 0..3 {
        run_cycle(&dir, PERIOD).unwrap();
        for _ in 0..3 {
            logs.iter_mut().for_each(produce);
        }
    }
    logs
}

fn batches(logs: &mut [Log]) -> Batches {
    logs.iter_mut().map(|log| read_all(log, 0, 1 << 20)).collect()
}

fn recover(fs: &SimFs) -> Batches {
    batches(&mut open_all(&dir(fs), Recovery::Unclean { recovery_point: 0 }))
}

fn read_ring(fs: &SimFs) -> Vec<u8> {
    fs.read(Path::new(RING), 1 << 20).unwrap()
}

fn has_records(lane: &[u8]) -> bool {
    lane[4096..].iter().any(|byte| *byte != 0)
}

#[test]
fn a_host_with_up_to_four_cores_has_one_lane() {
    let lanes =
        [1, 4, 5, 32, 200].map(|cores| BufferConfig::new(mapping::map, 7).on_cores(cores).lanes);
    assert_eq!(lanes, [1, 1, 2, 8, 8]);
}

#[test]
fn partitions_use_all_lanes_and_a_kill_loses_none() {
    let fs = sim(1);
    let all = batches(&mut buffering(&fs));
    let ring = read_ring(&fs);
    assert_eq!(ring.chunks(LANE_BYTES).map(has_records).collect::<Vec<_>>(), [true; LANES]);
    assert_eq!(recover(&fs.killed()), all);

    let without_ring = fs.killed();
    without_ring.remove_file(Path::new(RING)).unwrap();
    let lengths: BTreeSet<_> = recover(&without_ring).iter().map(Vec::len).collect();
    assert_eq!(lengths, [all[0].len() - 3].into());
}

#[test]
fn the_sample_of_format_15_is_written_and_replayed() {
    let fs = sim(1);
    let all = batches(&mut buffering(&fs));
    let sample = include_bytes!("../../../../../tests/golden/format-15.held");
    assert!(read_ring(&fs) == sample);

    let left = fs.killed();
    left.write_atomic(Path::new(RING), sample).unwrap();
    assert_eq!(recover(&left), all);
}

#[test]
fn a_corrupt_or_missing_lane_stops_the_start_after_a_kill() {
    let start_after = |harm: Harm<'_>| {
        let fs = sim(1);
        fs.set_cache_id(1);
        let _logs = buffering(&fs);
        let left = fs.killed();
        left.set_cache_id(1);

        let mut ring = read_ring(&left);
        harm(&mut ring);
        let file = left.open(Path::new(RING), OpenMode::Truncate).unwrap();
        file.write_all_at(&[&ring], 0).unwrap();
        let files = Arc::new(FileCache::new(16));
        Opener::Node.open(Arc::new(left), Path::new("/data"), files).map(drop)
    };
    start_after(&|_| ()).unwrap();

    for start in (0..LANES).map(|lane| lane * LANE_BYTES) {
        let harms: [Harm<'_>; 5] = [
            &|ring| ring.truncate(start),
            &|ring| ring[start..][..LANE_BYTES].fill(0),
            &|ring| ring[start + 32..][..16].fill(0),
            &|ring| ring[start + 4096..][..2 * HALF_BYTES].fill(0),
            &|ring| ring[24..32].fill(0xff),
        ];
        for harm in harms {
            let error = start_after(harm).unwrap_err().to_string();
            assert!(error.contains(RING_FILE) && error.contains("corrupt"), "{start}: {error}");
        }
    }
}

#[test]
fn idle_turns_erase_all_lanes_and_a_shutdown_removes_them() {
    let fs = sim(1);
    let logs = buffering(&fs);
    (0..5).for_each(|_| _ = run_cycle(logs[0].dir(), PERIOD).unwrap());
    assert!(!read_ring(&fs).chunks(LANE_BYTES).any(has_records));

    close(logs[0].dir()).unwrap();
    assert!(fs.stat(Path::new(RING)).unwrap().is_none());
}

#[test]
fn a_kill_inside_a_turn_or_an_append_loses_nothing_and_a_power_cut_invents_nothing() {
    let is_prefix = |shorter: &Batches, longer: &Batches| {
        shorter.iter().zip(longer).all(|(shorter, longer)| longer.starts_with(shorter))
    };

    let (fs, mut rng) = (sim(1), Seeded::new(1));
    let mut logs = buffering(&fs);
    let mut before = batches(&mut logs);
    for step in 0..100 {
        let is_cycle = rng.one_in(4);
        fs.keep_after(1 + rng.below(if is_cycle { 12 } else { 2 }));
        match is_cycle {
            true => _ = run_cycle(logs[0].dir(), Duration::ZERO).unwrap(),
            false => produce(&mut logs[rng.below(PARTITIONS as usize)]),
        }

        let after = batches(&mut logs);
        let left = fs.kept().unwrap_or_else(|| fs.killed());
        assert!(is_prefix(&recover(&left.crash()), &after), "{step}");
        let killed = recover(&left);
        assert!(is_prefix(&before, &killed) && is_prefix(&killed, &after), "{step}");
        before = after;
    }
}
