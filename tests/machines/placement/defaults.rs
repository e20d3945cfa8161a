//! Are topics safe on nodes whose files say nothing, and are the files obeyed when they do?

use vltava_app::{
    base::ErrorCode,
    metadata::defaults::{FACTOR, GROWS, MIN_ISR, MinIsrSource},
    pb::controller::{self as pb, manage::Action},
};

use super::{
    fleet::{Disk, Fleet},
    reports::upto,
    world::{World, dir},
};

impl World {
    pub(super) fn create_default(&mut self, name: &str, num_partitions: i32) {
        let topic = pb::CreatableTopic { name: name.into(), ..Default::default() };
        let topic = pb::CreatableTopic { num_partitions, replication_factor: -1, ..topic };
        assert_eq!(self.create_with(topic), (ErrorCode::None, None));
    }

    /// The replication factor, and whether it is a default that may rise.
    fn factor(&self, topic: &str) -> (usize, bool) {
        let factor = self.image().topics().by_name(topic).unwrap().replication_factor();
        (factor, self.image().configs().topic(topic).contains_key(GROWS))
    }

    fn min_isr(&self) -> (Option<MinIsrSource>, Option<usize>) {
        (MinIsrSource::of(self.image()), self.image().stored_min_isr())
    }

    fn restart_with(&mut self, broker: i32, lines: &[(&'static str, i32)]) {
        self.kill(broker);
        self.files.insert(broker, lines.to_vec());
        self.restart_clean(broker);
    }

    /// The killed `broker` returns on a new disk, with an empty replica of `t`.
    fn return_empty(&mut self, broker: i32) {
        self.new_disks.push(broker);
        self.start(broker);
        self.assign("t", 0, broker, dir(broker, 3), false);
        self.report_log(broker, pb::LogPosition::default());
    }
}

#[test]
fn a_topic_gets_a_replica_for_each_broker_up_to_three() {
    for (brokers, expected) in [(1, (1, true)), (2, (2, true)), (3, (3, false)), (5, (3, false))] {
        let mut w = World::with_empty_files(&(1..=brokers).collect::<Vec<_>>());
        w.create_default("t", 2);
        assert_eq!(w.factor("t"), expected, "{brokers} brokers");
    }
}

#[test]
fn a_broker_that_is_down_or_stopping_still_counts() {
    let mut w = World::with_empty_files(&[1, 2, 3]);
    w.create("led", &[&[3, 1]]);
    w.beat_with(pb::HeartbeatRequest { want_shut_down: true, ..w.heartbeat(3) });
    w.create_default("stopping", 1);
    w.kill(3);
    w.create_default("down", 1);
    assert_eq!([w.factor("stopping"), w.factor("down")], [(3, false); 2]);
}

#[test]
fn a_factor_in_a_brokers_file_is_chosen_but_not_for_internal_topics() {
    let mut w = World::with_empty_files(&[1, 2]);
    w.restart_with(2, &[(FACTOR, 1)]);
    w.create_default("t", 1);
    assert_eq!(w.factor("t"), (1, false));

    let name = "__consumer_offsets".to_owned();
    let topic = pb::CreatableTopic { name, num_partitions: 1, ..Default::default() };
    w.create_with(pb::CreatableTopic { replication_factor: 1, is_default_factor: true, ..topic });
    assert_eq!(w.factor("__consumer_offsets"), (2, true));
}

#[test]
fn a_default_topic_grows_as_brokers_join_and_a_chosen_one_does_not() {
    let mut fleet = Fleet::with_defaults(6);
    fleet.w.create("chosen", &[&[1]]);
    for (broker, expected) in [(2, (2, true)), (3, (3, false)), (4, (3, false))] {
        fleet.join(broker);
        fleet.w.activate();
        fleet.settle(3);
        assert_eq!(fleet.w.factor("t"), expected, "with broker {broker}");
    }
    assert_eq!(fleet.w.factor("chosen"), (1, false));
}

#[test]
fn growth_does_what_it_can_and_names_what_it_cannot() {
    let mut fleet = Fleet::with_defaults(1);
    fleet.join(2);
    fleet.join(3);
    fleet.disks.insert(3, Disk { total: 1 << 40, other: 1 << 40 });
    fleet.settle(3);
    assert_eq!(fleet.w.factor("t"), (2, true));
    let blockers = fleet.manage(Action::Status, -1).unwrap().growth_blockers;
    assert!(blockers[0].starts_with("t-0 has 2 replica(s), and cannot get more"), "{blockers:?}");

    fleet.disks.insert(3, Disk { total: 1 << 40, other: 0 });
    fleet.settle(13);
    assert_eq!(fleet.w.factor("t"), (3, false));
    assert_eq!(fleet.manage(Action::Status, -1).unwrap().growth_blockers, [""; 0]);
}

#[test]
fn a_reassignment_to_another_factor_ends_the_growth() {
    let mut fleet = Fleet::with_defaults(1);
    fleet.join(2);
    fleet.settle(3);
    fleet.w.reassign("t", 0, Some(&[1]));
    fleet.w.confirm("t", 0);
    fleet.join(3);
    fleet.settle(3);
    assert_eq!(fleet.w.factor("t"), (1, false));
}

#[test]
fn the_default_minimum_is_two_only_with_three_replicas() {
    let mut w = World::with_empty_files(&[1, 2, 3]);
    w.create("t", &[&[1, 2, 3], &[1, 2, 3]]);
    w.create("pair", &[&[1, 2]]);
    [3, 2].into_iter().for_each(|broker| w.kill(broker));
    assert_eq!(w.led("t", 0), (1, vec![1], vec![2]));
    assert_eq!(w.led("pair", 0), (1, vec![1], vec![]));
}

#[test]
fn the_minimum_follows_the_highest_file_until_a_request_sets_it() {
    let mut w = World::with_empty_files(&[1, 2, 3]);
    assert_eq!(w.min_isr(), (Some(MinIsrSource::Default), Some(1)));
    w.restart_with(1, &[(MIN_ISR, 3)]);
    w.restart_with(2, &[(MIN_ISR, 1)]);
    assert_eq!(w.min_isr(), (Some(MinIsrSource::Files(3)), Some(3)));
    w.restart_with(1, &[]);
    assert_eq!(w.min_isr(), (Some(MinIsrSource::Files(1)), Some(1)));

    w.set("", MIN_ISR, "1");
    w.restart_with(2, &[(MIN_ISR, 2)]);
    assert_eq!(w.min_isr(), (Some(MinIsrSource::Request), Some(1)));
    w.alter("", MIN_ISR, None);
    assert_eq!(w.min_isr(), (Some(MinIsrSource::Files(2)), Some(2)));
}

#[test]
fn a_broker_of_0_6_0_turns_the_default_off_and_no_stale_replica_stays_eligible() {
    let mut w = World::with_empty_files(&[1, 2, 3, 4]);
    w.create("t", &[&[1, 2, 3]]);
    w.create("offline", &[&[4, 2, 3]]);
    [3, 2, 4].into_iter().for_each(|broker| w.kill(broker));

    w.files.remove(&5);
    w.start(5);
    assert_eq!(w.min_isr(), (Some(MinIsrSource::Files(1)), Some(1)));
    assert_eq!(w.led("t", 0), (1, vec![1], vec![]));
    assert_eq!(w.led("offline", 0), (-1, vec![], vec![2, 4]));
    w.restart_clean(4);
    assert_eq!(w.led("offline", 0), (4, vec![4], vec![]));

    // It is switched off, but stays registered.
    w.kill(5);
    w.restart_with(4, &[]);
    assert_eq!(w.min_isr(), (Some(MinIsrSource::Default), Some(1)));
    w.restart_clean(5);
    assert_eq!(w.min_isr(), (Some(MinIsrSource::Files(1)), Some(1)));
}

#[test]
fn the_minimum_of_an_internal_topic_follows_a_new_factor() {
    const TOPIC: &str = "__transaction_state";
    for (old, stored, new) in [(&[1, 2, 3][..], "2", &[1, 2][..]), (&[1], "1", &[1, 2, 3])] {
        let mut w = World::with_empty_files(&[1, 2, 3]);
        for topic in [TOPIC, "chosen"] {
            w.create_keys(topic, &[old], &[(MIN_ISR, stored)]);
            w.reassign(topic, 0, Some(new));
        }
        let has_own = |topic| w.image().configs().topic(topic).contains_key(MIN_ISR);
        assert_eq!((has_own(TOPIC), has_own("chosen")), (false, true), "from {old:?}");
    }
}

#[test]
fn an_internal_topic_gets_its_minimum_back_with_its_third_replica() {
    const TOPIC: &str = "__transaction_state";
    let mut w = World::with(true, &[1, 2, 3, 4]);
    w.create_keys(TOPIC, &[&[1, 2, 3]], &[(MIN_ISR, "2")]);
    w.reassign(TOPIC, 0, Some(&[1, 2]));
    w.reassign(TOPIC, 0, Some(&[1, 2, 4]));
    assert_eq!(w.image().configs().topic(TOPIC)[MIN_ISR], "2");
}

#[test]
fn a_changed_file_raises_the_minimum_that_an_internal_topic_has_stored() {
    const TOPIC: &str = "__transaction_state";
    let stored = |w: &World| w.image().configs().topic(TOPIC)[MIN_ISR].clone();
    let mut w = World::with_empty_files(&[1, 2, 3]);
    w.create_keys(TOPIC, &[&[1, 2, 3]], &[(MIN_ISR, "1")]);
    w.restart_with(1, &[("transaction.state.log.min.isr", 2)]);
    assert_eq!(stored(&w), "2");

    w.set(TOPIC, MIN_ISR, "1");
    w.restart_with(1, &[("transaction.state.log.min.isr", 2)]);
    assert_eq!(stored(&w), "1");
}

/// All of `replicas` were killed, the first one last, and it has returned on a new disk.
fn lost_last_leader(replicas: &[i32]) -> World {
    let mut w = World::with_empty_files(replicas);
    w.create("t", &[replicas]);
    replicas.iter().for_each(|broker| w.assign_dir("t", 0, *broker, dir(*broker, 1)));
    replicas.iter().rev().for_each(|broker| w.kill(*broker));
    w.return_empty(replicas[0]);
    w
}

#[test]
fn the_loss_of_the_only_complete_replica_waits_for_a_forced_election() {
    for (replicas, forced) in [(&[1, 2][..], 2), (&[1], 1)] {
        let mut w = lost_last_leader(replicas);
        for broker in &replicas[1..] {
            w.start(*broker);
            w.report_log(*broker, upto(5));
        }
        w.activate();
        w.live(600_000, replicas);
        assert_eq!(w.led("t", 0).0, -1, "{replicas:?}");

        w.elect(1, None);
        assert_eq!(w.led("t", 0).0, forced, "{replicas:?}");
    }
}

#[test]
fn with_three_replicas_one_lost_disk_needs_no_operator_but_all_the_others() {
    let mut w = lost_last_leader(&[1, 2, 3]);
    w.start(2);
    w.kill(2);
    w.start(3);
    w.report_log(3, upto(5));
    w.live(60_000, &[1, 3]);
    assert_eq!(w.led("t", 0).0, -1);

    w.start(2);
    w.report_log(2, upto(9));
    assert_eq!(w.led("t", 0).0, 2);
}

#[test]
fn two_lost_disks_of_three_elect_no_stale_replica() {
    let mut w = lost_last_leader(&[1, 2, 3]);
    w.return_empty(2);
    w.start(3);
    w.report_log(3, upto(5));
    w.live(600_000, &[1, 2, 3]);
    assert_eq!(w.led("t", 0).0, -1);
}
