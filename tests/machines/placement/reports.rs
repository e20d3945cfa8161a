//! Do elections follow what brokers report about their logs and disks?

use bytes::Bytes;
use vltava_app::{base::ErrorCode, pb::controller as pb};

use super::world::{World, dir, numbers};

/// A log that ends at `end`, with its epochs and their start offsets, newest first.
fn log(epochs: &[(i32, i64)], end: i64) -> pb::LogPosition {
    let epochs = epochs.iter().map(|&(epoch, start_offset)| pb::EpochStart { epoch, start_offset });
    pb::LogPosition {
        epochs: epochs.collect(),
        intact_end: end,
        log_end: end,
        ..Default::default()
    }
}

pub(super) fn upto(end: i64) -> pb::LogPosition {
    log(&[(0, 0)], end)
}

impl World {
    fn id_bytes(&self) -> Bytes {
        Bytes::copy_from_slice(&self.topic_id("t").0)
    }

    pub(super) fn report_log(&mut self, broker: i32, log: pb::LogPosition) {
        let (topic_id, leader_epoch) = (self.id_bytes(), self.partition("t", 0).leader_epoch);
        let logs = vec![pb::LogPosition { topic_id, leader_epoch, ..log }];
        self.report(broker, pb::ReplicaReport { logs, ..Default::default() });
    }

    fn report_corrupt(&mut self, broker: i32) {
        let corrupt = vec![pb::ReplicaId { topic_id: self.id_bytes(), partition: 0 }];
        self.report(broker, pb::ReplicaReport { corrupt, ..Default::default() });
    }

    fn report_full(&mut self, broker: i32, dirs: &[i32]) {
        let full_dirs = dirs.iter().map(|n| Bytes::copy_from_slice(&dir(broker, *n).0)).collect();
        self.report(broker, pb::ReplicaReport { full_dirs, ..Default::default() });
    }

    fn leader(&self) -> i32 {
        self.led("t", 0).0
    }
}

fn cluster(elr: bool, min_isr: &str) -> World {
    let mut w = World::with(elr, &[1, 2, 3]);
    w.create_keys("t", &[&[1, 2, 3]], &[("min.insync.replicas", min_isr)]);
    (1..=3).for_each(|b| w.report(b, pb::ReplicaReport::default()));
    w
}

/// All were killed, the leader 1 last, and `back` have restarted.
fn crashed(elr: bool, back: &[i32]) -> World {
    let mut w = cluster(elr, "1");
    (1..=3).rev().for_each(|b| w.kill(b));
    back.iter().for_each(|b| w.start(*b));
    w
}

#[test]
fn unclean_recovery_elects_the_most_complete_log() {
    let lost_tail = |high_watermark| pb::LogPosition { intact_end: 2, high_watermark, ..upto(9) };
    let cases = [
        ("equal logs", [upto(9), upto(9), upto(9)], 1),
        ("the longest", [upto(3), upto(8), upto(9)], 3),
        ("an emptied leader", [log(&[], 0), upto(9), upto(8)], 2),
        ("epoch before length", [upto(3), log(&[(1, 4), (0, 0)], 5), upto(9)], 2),
        ("a branch that the last leader overruled", [upto(9), log(&[(1, 4)], 5), upto(9)], 1),
        ("a lost tail", [lost_tail(8), upto(8), upto(7)], 2),
        ("committed offsets are not reused", [lost_tail(9), upto(8), upto(7)], 1),
        ("a flipped epoch", [log(&[(16, 0)], 9), upto(9), upto(8)], 2),
        ("an epoch that two logs have", [log(&[(16, 0)], 9), log(&[(16, 0)], 8), upto(9)], 1),
        ("all records expired", [log(&[], 9), upto(8), upto(7)], 1),
    ];
    for elr in [true, false] {
        for (name, logs, winner) in cases.clone() {
            let mut w = crashed(elr, &[1, 2, 3]);
            for (broker, log) in (1..).zip(logs) {
                assert_eq!(w.leader(), -1, "{name}: {broker} has not reported");
                w.report_log(broker, log);
            }
            assert_eq!(w.led("t", 0), (winner, vec![winner], vec![]), "{name}");
            let p = w.partition("t", 0);
            assert_eq!((p.unclean_epoch(), p.last_known_elr()), (Some(p.leader_epoch), &[][..]));
            assert_eq!(w.isr("t", 0, &[1, 2, 3]), ErrorCode::None);
            assert_eq!(w.partition("t", 0).unclean_epoch(), None);
        }
    }
}

#[test]
fn the_winner_first_deletes_what_the_last_leader_has_deleted() {
    let from = |start, end| pb::LogPosition { log_start: Some(start), ..upto(end) };
    let mut w = crashed(true, &[1, 2, 3]);
    w.report_log(1, from(5, 7));
    w.report_log(2, from(6, 8));
    w.report_log(3, from(0, 9));
    assert_eq!(w.leader(), -1);

    let mut wanted = |broker| w.beat(broker).wanted_starts.first().map(|s| s.log_start);
    assert_eq!([wanted(1), wanted(2), wanted(3)], [None, None, Some(5)]);
    w.report_log(3, from(5, 9));
    assert_eq!(w.leader(), 3);
}

#[test]
fn a_winner_that_reports_no_log_start_is_not_waited_for() {
    let mut w = crashed(true, &[1, 2, 3]);
    w.report_log(1, pb::LogPosition { log_start: Some(5), ..upto(7) });
    w.report_log(2, upto(8));
    w.report_log(3, upto(9));
    assert_eq!(w.leader(), 3);
}

#[test]
fn the_wait_for_missing_replicas_is_bounded() {
    let mut w = crashed(true, &[1]);
    w.report_log(1, upto(9));
    w.live(8_999, &[1]);
    assert_eq!(w.leader(), -1);
    w.live(1, &[1]);
    assert_eq!(w.leader(), 1);
}

#[test]
fn time_alone_never_elects_a_log_that_is_known_to_be_short() {
    let lost_tail = pb::LogPosition { intact_end: 2, high_watermark: 9, ..upto(9) };
    let unconfirmed = pb::LogPosition { high_watermark: 0, ..lost_tail.clone() };
    let alone = [log(&[], 0), lost_tail, unconfirmed].map(|last| (last, None));
    for (last, other) in alone.into_iter().chain([(upto(5), Some(upto(9)))]) {
        let mut w = crashed(true, &[1, 2]);
        if let Some(longer) = other {
            w.report_log(2, longer);
        }
        w.kill(2);
        w.report_log(1, last);
        w.live(400_000, &[1]);
        assert_eq!(w.leader(), -1);

        w.elect(1, None);
        assert_eq!(w.leader(), 1);
    }
}

#[test]
fn a_log_that_retention_has_emptied_beats_a_longer_one_of_an_older_epoch() {
    let mut w = crashed(true, &[1, 2, 3]);
    let emptied = pb::LogPosition { deleted_epoch: Some(2), high_watermark: 7, ..log(&[], 7) };
    w.report_log(1, emptied.clone());
    w.report_log(2, upto(9));
    w.report_log(3, emptied);
    assert_eq!(w.leader(), 1);
}

#[test]
fn only_an_operator_ends_the_wait_for_the_last_leader() {
    let mut w = crashed(true, &[1, 2, 3]);
    w.kill(1);
    w.report_log(2, upto(5));
    w.report_log(3, upto(6));
    w.live(400_000, &[2, 3]);
    assert_eq!(w.leader(), -1);
    w.elect(1, None);
    assert_eq!(w.leader(), 3);
}

#[test]
fn a_new_controller_waits_for_the_reports_again() {
    for elr in [true, false] {
        let mut w = crashed(elr, &[1, 2, 3]);
        w.report_log(1, upto(1));
        w.report_log(2, upto(9));
        w.activate();
        w.tick();
        w.report_log(3, upto(5));
        let bare = pb::HeartbeatRequest { report: None, ..w.heartbeat(1) };
        assert_eq!((w.beat_with(bare).report_version, w.leader()), (0, -1));
        w.live(1, &[1, 2]);
        assert_eq!(w.leader(), 2);
    }
}

#[test]
fn a_sole_replica_waits_for_no_report() {
    let mut w = World::with(true, &[1, 2]);
    w.create("t", &[&[1, 2]]);
    w.create("alone", &[&[1]]);
    w.report(1, pb::ReplicaReport::default());
    w.kill(2);
    w.kill(1);
    w.start(1);
    w.report_log(1, upto(9));
    assert_eq!((w.led("alone", 0).0, w.leader()), (1, -1));
    w.start(2);
    w.report_log(2, upto(9));
    assert_eq!(w.leader(), 1);
}

#[test]
fn a_leader_that_a_follower_finds_short_is_replaced() {
    for elr in [true, false] {
        let mut w = cluster(elr, "2");
        let complete = pb::LogPosition { high_watermark: 9, ..upto(9) };
        w.report_log(2, pb::LogPosition { leader_is_short: true, ..complete.clone() });
        assert_eq!(w.leader(), -1);
        w.report_log(1, log(&[(1, 3), (0, 0)], 4));
        w.report_log(2, complete);
        w.report_log(3, upto(8));
        assert_eq!(w.leader(), 2);
    }
}

#[test]
fn an_unfit_replica_leaves_and_returns_only_when_fit() {
    let mut w = cluster(true, "1");
    w.report_corrupt(1);
    assert_eq!(w.led("t", 0), (2, vec![2, 3], vec![]));
    assert_eq!(w.isr("t", 0, &[2, 3, 1]), ErrorCode::IneligibleReplica);
    w.isr("t", 0, &[2]);
    assert_eq!(w.isr("t", 0, &[2, 1, 3]), ErrorCode::None);
    assert_eq!(w.led("t", 0).1, [2, 3], "it does not hold up a fit one");
    w.report(1, pb::ReplicaReport::default());
    assert_eq!(w.isr("t", 0, &[2, 3, 1]), ErrorCode::None);
    w.elect(0, None);
    w.live(1, &[1, 2, 3]);
    assert_eq!(w.leader(), 1);
}

#[test]
fn unfit_replicas_keep_a_partition_writable() {
    let mut w = cluster(true, "2");
    w.report_corrupt(2);
    w.report_corrupt(1);
    assert_eq!(w.led("t", 0), (3, vec![1, 3], vec![]));
    assert_eq!(w.elect(0, None)[0].1.0, ErrorCode::PreferredLeaderNotAvailable);
    w.kill(1);
    assert_eq!(w.isr("t", 0, &[3, 2]), ErrorCode::None, "needed for min.insync.replicas");
    w.report_corrupt(3);
    assert_eq!(w.led("t", 0), (3, vec![3, 2], vec![]));
    w.report_full(3, &[1, 2]);
    assert_eq!(w.leader(), 2, "a corrupt replica still accepts writes");
}

#[test]
fn a_full_directory_loses_its_leaders_and_a_full_broker_gets_no_new_replicas() {
    let mut w = cluster(true, "2");
    w.report_full(1, &[2]);
    w.assign_dir("t", 0, 1, dir(1, 1));
    assert_eq!(w.leader(), 1);
    w.report_full(1, &[1, 2]);
    assert_eq!(w.led("t", 0), (2, vec![2, 3], vec![]));
    for (name, replication_factor) in [("two", 2), ("three", 3)] {
        let topic = pb::CreatableTopic { name: name.into(), ..Default::default() };
        w.create_with(pb::CreatableTopic { num_partitions: 6, replication_factor, ..topic });
        for p in (0..6).map(|p| w.partition(name, p)) {
            assert!(!numbers(&p.replicas[..2]).contains(&1) && *p.isr == p.replicas[..2], "{p:?}");
        }
    }
}
