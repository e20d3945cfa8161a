//! Do recovery and repair keep out wrong records that no CRC and no summary can detect?

use std::{cell::RefCell, ops::Range, path::Path, sync::Arc};

use vltava_app::{
    base::{
        Mono, Now, Offset, TopicPartition,
        ports::{Fs as _, OpenMode},
    },
    log::{
        FileCache, Log, LogConfig, LogDir, LogInit, Recovery,
        gate::Reason,
        integrity::{Expected, PeerRead, Peers, ScrubScope, digest, read_for_peer, repair, scrub},
    },
    testing::{batches::Batch, fs::SimFs},
};

const SEGMENT: &str = "/data/t-0/00000000000000000000.log";
const EPOCHS: &str = "/data/t-0/leader-epoch-checkpoint";
const NOW: Now = Now { mono: Mono(0), wall_ms: 0 };

/// `None` is a replica that is down.
struct Others<'a>(&'a [Option<&'a RefCell<Log>>]);

impl Peers for Others<'_> {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn read(&mut self, peer: usize, offsets: Range<Offset>) -> Option<PeerRead> {
        read_for_peer(self.0[peer]?, offsets, NOW).ok()
    }
}

fn segment(epochs: &[i32]) -> Vec<u8> {
    (0..).zip(epochs).flat_map(|(at, epoch)| Batch::of(1, 10, 0).at(at, *epoch).bytes()).collect()
}

/// What the manifest says of a committed log with one batch for each of `epochs`.
fn manifest(epochs: &[i32]) -> Expected {
    let last = *epochs.last().unwrap();
    let start = epochs.iter().position(|epoch| *epoch == last).unwrap() as Offset;
    let end = epochs.len() as Offset;
    let last_epoch = Some((last, start));
    Expected { start: Some(0), end, acknowledged: end, last_epoch, ..Expected::default() }
}

fn recover(files: &[(&str, &[u8])], expected: Expected) -> RefCell<Log> {
    let fs = SimFs::new(1);
    fs.create_dir_all(Path::new("/data/t-0")).unwrap();
    for (path, bytes) in files {
        fs.open(Path::new(path), OpenMode::Truncate).unwrap().write_all_at(&[bytes], 0).unwrap();
    }

    let files = Arc::new(FileCache::new(16));
    let (dir, _) = LogDir::open(Arc::new(fs), Path::new("/data"), files).unwrap();
    let init = LogInit {
        tp: TopicPartition::new("t", 0),
        topic_id: None,
        config: Arc::new(LogConfig::default()),
        log_start: expected.start.unwrap_or(0),
        first_dirty: None,
        recovery: Recovery::Unclean { recovery_point: 0 },
    };
    RefCell::new(Log::open_expecting(dir, init, expected, NOW).unwrap())
}

fn intact(epochs: &[i32]) -> RefCell<Log> {
    recover(&[(SEGMENT, &segment(epochs))], manifest(epochs))
}

fn corrupt_offsets(log: &RefCell<Log>) -> Vec<Offset> {
    scrub(log, ScrubScope::All, NOW, &mut |_| true).unwrap();
    log.borrow().corruption().iter().flat_map(|range| range.from..range.to).collect()
}

fn assert_equal(log: &RefCell<Log>, good: &RefCell<Log>) {
    let end = good.borrow().log_end_offset();
    let [own, other] = [log, good].map(|log| digest(log, 0..end, u64::MAX, NOW).unwrap());
    assert_eq!(own, other);
}

#[test]
fn a_flipped_epoch_is_found_without_a_neighbour_of_the_same_epoch() {
    let written = [0, 3, 5];
    for (at, bit) in [(0, 30), (0, 2), (1, 4), (2, 5), (2, 0)] {
        let mut found = written;
        found[at] ^= 1 << bit;
        let files = [(SEGMENT, &segment(&found)[..]), (EPOCHS, b"0\n3\n0 0\n3 1\n5 2\n")];
        let log = recover(&files, manifest(&written));
        assert_eq!(corrupt_offsets(&log), [at as Offset], "{found:?}");

        let good = intact(&written);
        repair(&log, &mut Others(&[Some(&good)]), &[], NOW).unwrap();
        assert_equal(&log, &good);
    }
}

#[test]
fn a_flip_in_the_last_batch_is_truncated_where_a_power_cut_has_left_no_evidence() {
    let last =
        |offset, epoch| [segment(&[0, 0]), Batch::of(1, 10, 0).at(offset, epoch).bytes()].concat();
    let end = |bytes: &[u8]| {
        recover(&[(SEGMENT, bytes)], Expected::default()).into_inner().log_end_offset()
    };
    assert_eq!(end(&last(2, 1 << 15)), 2);
    assert_eq!(end(&last(2, 4)), 3, "four elections");
    assert_eq!(end(&last(2 + (1 << 16), 0)), 2);
}

#[test]
fn a_last_batch_that_begins_an_epoch_cannot_exceed_the_metadata_after_a_power_cut() {
    let power_cut = Expected { epoch_max: Some(2), ..manifest(&[0, 0]) };
    let ending_in = |epoch: i32, expected: Expected| {
        recover(&[(SEGMENT, &segment(&[0, 0, epoch])), (EPOCHS, b"0\n2\n0 0\n2 2\n")], expected)
    };
    assert_eq!(ending_in(2, power_cut).into_inner().log_end_offset(), 3);
    for bit in 2..10 {
        let log = ending_in(2 + (1 << bit), power_cut).into_inner();
        assert_eq!(log.log_end_offset(), 2, "bit {bit}");
    }

    // After a kill, both the epoch file and the metadata may have missed epoch 3.
    let log = ending_in(3, Expected { writes_survived: true, ..power_cut });
    assert!(corrupt_offsets(&log).is_empty());
    assert_eq!(log.into_inner().log_end_offset(), 3);
}

#[test]
fn an_implausible_epoch_in_the_only_batch_of_an_unrecorded_epoch_is_found_after_a_kill() {
    let kill = Expected { epoch_max: Some(6), writes_survived: true, ..manifest(&[5, 5]) };
    let corrupt = |epoch: i32| {
        let files = [(SEGMENT, &segment(&[5, 5, epoch])[..]), (EPOCHS, b"0\n1\n5 0\n")];
        corrupt_offsets(&recover(&files, kill))
    };

    assert!(corrupt(6).is_empty());
    for bit in [1, 2].into_iter().chain(10..32) {
        assert_eq!(corrupt(6 ^ (1 << bit)), [2], "bit {bit}");
    }
}

#[test]
fn metadata_that_is_older_than_the_log_refutes_no_epoch() {
    let written = [0, 0, 2];
    let expected = Expected { epoch_max: Some(1), writes_survived: true, ..manifest(&written) };
    let log = recover(&[(SEGMENT, &segment(&written))], expected);
    assert!(corrupt_offsets(&log).is_empty());
}

#[test]
fn a_flipped_epoch_file_makes_no_batch_corrupt() {
    let written = [0, 2, 3, 3, 7];
    let text = *b"0\n4\n0 0\n2 1\n3 2\n7 4\n";
    for bit in 0..text.len() * 8 {
        let mut text = text;
        text[bit / 8] ^= 1 << (bit % 8);
        let log = recover(&[(SEGMENT, &segment(&written)), (EPOCHS, &text)], manifest(&written));
        assert!(corrupt_offsets(&log).is_empty(), "bit {bit}");
    }
}

#[test]
fn a_stale_epoch_file_refutes_no_batch_below_the_log_start() {
    let written = [0, 2, 2, 2];
    let expected =
        Expected { start: Some(3), end: 0, last_epoch: Some((2, 3)), ..manifest(&written) };
    let log = recover(&[(SEGMENT, &segment(&written)), (EPOCHS, b"0\n1\n0 0\n")], expected);
    assert_eq!(log.borrow().log_end_offset(), 4);
    assert!(corrupt_offsets(&log).is_empty());
}

#[test]
fn an_older_version_of_a_segment_is_found_although_it_is_as_long() {
    let log = recover(&[(SEGMENT, &segment(&[0, 0, 0]))], manifest(&[0, 3, 3]));
    assert_eq!(corrupt_offsets(&log), [1, 2]);
}

#[test]
fn a_lost_log_is_not_repaired_with_records_that_were_never_committed() {
    let committed = [0, 1, 2];
    let good = intact(&committed);
    for former_leader in [intact(&[0, 0, 0]), intact(&[0, 0])] {
        let log = recover(&[], manifest(&committed));
        repair(&log, &mut Others(&[Some(&former_leader), None]), &[], NOW).unwrap();
        assert_eq!(corrupt_offsets(&log), [0, 1, 2]);

        repair(&log, &mut Others(&[Some(&former_leader), Some(&good)]), &[], NOW).unwrap();
        assert_equal(&log, &good);
    }
}

#[test]
fn truncating_a_corrupt_range_keeps_the_log_start() {
    let expected = Expected { start: Some(2), ..manifest(&[0; 5]) };
    let mut log = recover(&[], expected).into_inner();
    log.truncate(3, Reason::NoLeaderEpoch, NOW).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (2, 2));
}

#[test]
fn the_metadata_refutes_the_epoch_of_a_logs_only_batch() {
    let killed = Expected { writes_survived: true, epoch_max: Some(3), ..Expected::default() };
    let files = [(SEGMENT, &segment(&[2 + 256])[..])];
    assert_eq!(corrupt_offsets(&recover(&files, killed)), [0]);

    let power_cut = Expected { writes_survived: false, ..killed };
    assert_eq!(recover(&files, power_cut).borrow().log_end_offset(), 0);
    assert_eq!(recover(&[(SEGMENT, &segment(&[3]))], power_cut).borrow().log_end_offset(), 1);
}
