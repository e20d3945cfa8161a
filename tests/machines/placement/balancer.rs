//! Do the balancer, decommissions and undelete keep their bounds, and name what blocks them?

use vltava_app::{
    base::NodeId,
    controller::command::SubmitCommand,
    pb::controller::{self as pb, manage::Action},
};

use super::{
    fleet::{Disk, Fleet, MIB, bytes},
    world::{World, dir, numbers},
};

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in {text:?}");
}

/// Six partitions of 11 MiB on broker 1, and an empty broker 2 with a disk of `total`.
fn pair(total: u64) -> Fleet {
    let mut f = Fleet::new(&["", ""], &[&[1][..]; 6], 11 * MIB);
    f.disks.insert(2, Disk { total, other: 0 });
    f
}

fn auto(f: &mut Fleet) {
    f.w.set("", "vltava.balancer.mode", "auto");
}

#[test]
fn two_directories_on_one_file_system_share_its_space() {
    assert_has(&pair(50 * MIB).manage(Action::Decommission, 1).unwrap_err(), "no log directory");
    let mut f = pair(30 * MIB);
    let plan = f.manage(Action::Plan, -1).unwrap();
    assert_eq!(plan.brokers[1].planned_replicas, 2, "a third is over 85 %");
    assert_has(&plan.blockers.join("\n"), "broker 2 cannot take replicas");
}

#[test]
fn a_drain_that_no_longer_fits_is_reverted_names_the_disk_and_resumes() {
    let mut f = pair(100 * MIB);
    f.manage(Action::Decommission, 1).unwrap();
    f.copied = 50;
    f.live(1000);
    assert_eq!((f.count_on(2), f.blockers().as_str()), (5, ""), "copied bytes count once");

    f.disks.insert(2, Disk { total: 100 * MIB, other: 50 * MIB });
    f.live(1000);
    assert_eq!(f.count_on(2), 2, "the partial copies of the other three still take space");
    assert_has(&f.blockers(), "was reverted: it would fill /data on broker 2 beyond 90 %");
    f.settle(300);
    assert_eq!(f.count_on(2), 3, "83 MiB: a fourth is over 90 %");
    let status = f.manage(Action::Status, -1).unwrap();
    assert_has(&status.decommissions[0].blockers[0], "cannot leave broker 1: no log directory");

    f.disks.insert(2, Disk { total: 100 * MIB, other: 0 });
    f.settle(10);
    assert!(f.manage(Action::Status, -1).unwrap().decommissions[0].is_done);
}

#[test]
fn moves_give_way_to_growing_partitions_and_to_manual_reassignments() {
    let mut f = pair(50 * MIB);
    f.manage(Action::Run, -1).unwrap();
    assert_eq!(f.count_on(2), 3);
    f.sizes.fill(15 * MIB);
    f.live(1000);
    assert_eq!(f.count_on(2), 2, "45 MiB are over 85 %");

    let resting = (0..6).find(|p| !f.w.partition("t", *p).has_replica(NodeId(2))).unwrap();
    f.w.reassign("t", resting, Some(&[2]));
    f.live(1000);
    assert_eq!(f.count_on(2), 2);
    assert!(f.w.partition("t", resting).has_replica(NodeId(2)));
}

#[test]
fn a_queued_move_is_checked_again_when_its_turn_comes() {
    let mut f = pair(100 * MIB);
    f.manage(Action::Decommission, 1).unwrap();
    f.disks.insert(2, Disk { total: 100 * MIB, other: 30 * MIB });
    f.live(1000);
    assert_eq!(f.catch_up(), 5);
    // Before broker 2 reports the replicas that it has just completed.
    f.w.live(500, &[1, 2]);
    assert_eq!(f.count_on(2), 5);
}

#[test]
fn a_move_that_copies_nothing_is_named() {
    let mut f = pair(100 * MIB);
    f.manage(Action::Decommission, 1).unwrap();
    f.live(31_000);
    assert_has(&f.blockers(), "copies nothing: check the log and the disk of broker 2");
}

#[test]
fn the_drain_of_a_corrupt_sole_replica_names_it_until_it_is_skipped() {
    let mut f = Fleet::new(&["", ""], &[&[1]], MIB);
    f.manage(Action::Decommission, 1).unwrap();
    let corrupt = vec![pb::ReplicaId { topic_id: bytes(f.w.topic_id("t")), partition: 0 }];
    f.w.report(1, pb::ReplicaReport { corrupt, ..Default::default() });
    // While it is being moved, and after the stalled move has been reverted.
    for (ms, moves) in [(1000, 1), (130_000, 0)] {
        f.live(ms);
        let status = f.manage(Action::Status, -1).unwrap();
        assert_eq!(status.moves_left, moves);
        assert_has(&status.decommissions[0].blockers[0], "t-0 cannot be copied");
    }
    f.w.report(1, pb::ReplicaReport::default());
    f.settle(10);
    assert_eq!(numbers(&f.w.partition("t", 0).replicas), [2]);
}

#[test]
fn no_rack_is_not_a_rack() {
    let ring: Vec<[i32; 2]> = (0..24).map(|n| [n % 6 + 1, (n + 1) % 6 + 1]).collect();
    let ring: Vec<&[i32]> = ring.iter().map(|replicas| &replicas[..]).collect();
    let mut f = Fleet::new(&["a", "", "", "", "", ""], &ring, MIB);
    auto(&mut f);
    assert_eq!((f.settle(30), f.count_on(1)), (0, 8));

    // The new broker gets its share and no more.
    let mut f = Fleet::new(
        &["a", "a", "b", "b", ""],
        &[&[1, 3, 2][..], &[4, 2, 3], &[1, 4, 3], &[2, 4, 1]].repeat(5),
        MIB,
    );
    assert_eq!(f.manage(Action::Plan, -1).unwrap().brokers[4].planned_replicas, 12);
}

#[test]
fn known_racks_are_kept_apart_while_a_broker_has_none() {
    let mut f = Fleet::new(&["a", "a", "b", ""], &[&[1, 3][..]; 12], MIB);
    f.manage(Action::Run, -1).unwrap();
    f.settle(20);
    for partition in 0..12 {
        let replicas = numbers(&f.w.partition("t", partition).replicas);
        assert!(replicas.iter().any(|broker| *broker > 2), "{replicas:?}");
    }
    assert_eq!([1, 2, 3, 4].map(|broker| f.count_on(broker)), [6; 4]);
}

/// The moves of `auto` mode in `minutes`, while each partition grows by 8 MiB from its `floor` and
/// then loses a segment.
fn moves_under_retention(floors: [u64; 8], minutes: u64) -> usize {
    let pairs: [&[i32]; 4] = [&[1, 2], &[2, 3], &[3, 4], &[4, 1]];
    let mut f = Fleet::new(&[""; 4], &pairs.repeat(2), 0);
    f.bytes_per_second = 100 << 10;
    auto(&mut f);
    let step = |tick: u64| {
        let size = |(n, floor): (u64, u64)| (floor + (tick + n * n + n / 4) % 8) * MIB;
        f.sizes = (0..).zip(floors).map(size).collect();
        f.live(10_000);
        f.catch_up()
    };
    (0..minutes * 6).map(step).sum()
}

#[test]
fn auto_mode_ignores_the_sawtooth_of_retention_but_not_a_lasting_imbalance() {
    assert_eq!(moves_under_retention([8; 8], 70), 0);
    let skewed = [200, 8, 8, 8, 200, 8, 8, 8];
    let moves = moves_under_retention(skewed, 70);
    assert!(moves > 0);
    assert_eq!(moves_under_retention(skewed, 90), moves, "and then it rests");
}

#[test]
fn a_run_rebuilds_the_replicas_of_a_failed_directory_in_another() {
    let mut f = Fleet::new(&[""; 3], &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]], MIB);
    f.fail_dir(3);
    let epoch = f.w.partition("t", 0).leader_epoch;
    assert!(f.manage(Action::Run, -1).unwrap().is_running);
    for p in (0..3).map(|partition| f.w.partition("t", partition)) {
        assert_eq!((p.directory(NodeId(3)), p.isr.len()), (Some(dir(3, 2)), 2));
    }
    assert_eq!(f.w.partition("t", 0).leader_epoch, epoch + 2, "the leader forgets the old log");
    f.live(10_000);
    assert!(f.manage(Action::Status, -1).unwrap().is_running, "until they are in sync");
    assert_eq!(f.settle(30), 3);
    assert!(!f.manage(Action::Status, -1).unwrap().is_running);
}

#[test]
fn auto_mode_gives_a_failed_directory_time_and_then_uses_another_broker() {
    let mut f = Fleet::new(&[""; 3], &[&[1, 2], &[2, 3], &[3, 1]], 0);
    f.w.set("", "vltava.balancer.dead.broker.ms", "30000");
    auto(&mut f);
    f.settle(15);
    f.sizes.fill(11 * MIB);
    f.disks.insert(3, Disk { total: 100 * MIB, other: 80 * MIB });
    f.fail_dir(3);
    assert_eq!(f.settle(25), 0);
    assert_eq!((f.settle(10), f.count_on(3)), (2, 0));
}

#[test]
fn an_offline_replica_that_cannot_be_replaced_is_not_balanced() {
    let mut f = Fleet::new(&[""; 2], &[&[1], &[2]], MIB);
    f.fail_dir(2);
    assert_has(&f.manage(Action::Run, -1).unwrap_err(), "t-1 has no leader to copy from");

    let mut f = Fleet::new(&[""; 2], &[&[1, 2]], 50 * MIB);
    f.disks.insert(2, Disk { total: 40 * MIB, other: 0 });
    f.fail_dir(2);
    assert_has(&f.manage(Action::Run, -1).unwrap_err(), "is in a failed log directory");
}

#[test]
fn a_decommission_leaves_enough_brokers_for_internal_topics_that_do_not_exist_yet() {
    let mut f = Fleet::new(&[""; 4], &[&[1]], MIB);
    let (name, key) = ("__consumer_offsets".into(), "offsets.topic.replication.factor".into());
    f.internal_topics = vec![pb::InternalTopic { name, replication_factor: 3, key }];
    f.manage(Action::Decommission, 4).unwrap();
    assert_has(
        &f.manage(Action::Decommission, 3).unwrap_err(),
        "__consumer_offsets does not exist",
    );
    f.w.create("__consumer_offsets", &[&[1, 2]]);
    f.manage(Action::Decommission, 3).unwrap();
}

/// Deletes `t`, decommissions brokers 1 and 2, and restores it. Returns the warnings.
fn undelete_after_decommissions(f: &mut Fleet) -> String {
    let undelete = delete_and_decommission(f);
    f.send(undelete).unwrap().blockers.join("\n")
}

/// Returns the request that restores `t`.
fn delete_and_decommission(f: &mut Fleet) -> pb::Manage {
    f.live(0);
    f.w.set("", "vltava.topic.undelete.ms", "3600000");
    let topic_id = bytes(f.w.topic_id("t"));
    f.w.submit(SubmitCommand::DeleteTopics(pb::DeleteTopics { topic_ids: vec![topic_id.clone()] }));
    for node in [1, 2] {
        let (action, allow_fewer_racks) = (Action::Decommission.into(), true);
        let request = pb::Manage { action, node, allow_fewer_racks, ..Default::default() };
        assert_has(&f.send(request.clone()).unwrap_err(), "replicas of 1 deleted topic(s)");
        f.send(pb::Manage { lose_deleted_topics: true, ..request }).unwrap();
    }
    let (action, name) = (Action::Undelete.into(), "t".to_owned());
    pb::Manage { action, topic_id, name, ..Default::default() }
}

#[test]
fn the_last_registered_copy_of_a_deleted_topic_counts_after_an_unclean_restart() {
    let mut f = Fleet::new(&[""; 5], &[&[1, 2, 3, 4]], MIB);
    let undelete = delete_and_decommission(&mut f);
    for broker in [3, 4, 4] {
        let disk = f.disks.remove(&broker).unwrap();
        f.live(20_000);
        f.w.start_in(broker, None);
        f.disks.insert(broker, disk);
    }

    let removals = f.manage(Action::Decommission, 4).unwrap().decommissions;
    assert_has(&removals[2].blockers.join("\n"), "node 4 has the last copy");
    f.manage(Action::CancelDecommission, 4).unwrap();

    f.send(undelete).unwrap();
    assert_eq!(f.w.led("t", 0), (4, vec![4], vec![]));
}

#[test]
fn an_undelete_replaces_decommissioned_brokers_by_rack_and_space() {
    let racks = ["a", "b", "c", "c", "a", "b", "b"];
    let mut f = Fleet::new(&racks, &[&[1, 2, 3], &[3, 1, 2]], 50 * MIB);
    f.disks.insert(6, Disk { total: 50 * MIB, other: 0 });
    assert_eq!(undelete_after_decommissions(&mut f), "");
    for partition in 0..2 {
        let mut replicas = numbers(&f.w.partition("t", partition).replicas);
        replicas.sort_unstable();
        assert_eq!(replicas, [3, 5, 7]);
        assert_eq!(f.w.led("t", partition), (3, vec![3], vec![]));
    }
}

#[test]
fn an_undelete_with_too_few_brokers_lowers_the_replication_factor_and_says_so() {
    let mut f = Fleet::new(&[""; 4], &[&[1, 2, 3]], MIB);
    assert_has(&undelete_after_decommissions(&mut f), "t-0 has 2 replica(s) instead of 3");
    assert_eq!(numbers(&f.w.partition("t", 0).replicas), [4, 3]);
}

/// A move from [3, 4] to [5, 1], with 5 in sync, whose topic is deleted while `removed` leave.
fn undeleted_in_a_move(removed: &[i32]) -> Fleet {
    let mut f = Fleet::new(&[""; 5], &[&[3, 4]], MIB);
    f.w.reassign("t", 0, Some(&[5, 1]));
    f.w.isr("t", 0, &[3, 4, 5]);
    f.live(0);
    f.w.set("", "vltava.topic.undelete.ms", "3600000");
    let topic_id = bytes(f.w.topic_id("t"));
    f.w.submit(SubmitCommand::DeleteTopics(pb::DeleteTopics { topic_ids: vec![topic_id.clone()] }));
    for &node in removed {
        let action = Action::Decommission.into();
        f.send(pb::Manage { action, node, lose_deleted_topics: true, ..Default::default() })
            .unwrap();
    }

    let (action, name) = (Action::Undelete.into(), "t".to_owned());
    f.send(pb::Manage { action, topic_id, name, ..Default::default() }).unwrap();
    f
}

#[test]
fn a_move_that_an_undelete_resumes_keeps_an_old_replica_for_a_removed_target() {
    let mut f = undeleted_in_a_move(&[1, 2]);
    f.w.confirm("t", 0);
    assert_eq!(numbers(&f.w.partition("t", 0).replicas), [5, 4]);
}

#[test]
fn a_move_that_an_undelete_resumes_waits_for_the_replacement_of_a_removed_target() {
    let mut f = undeleted_in_a_move(&[1]);
    f.w.confirm("t", 0);
    assert_eq!(numbers(&f.w.partition("t", 0).replicas), [5, 2, 3, 4]);

    f.w.isr("t", 0, &[3, 4, 5, 2]);
    f.w.confirm("t", 0);
    assert_eq!(numbers(&f.w.partition("t", 0).replicas), [5, 2]);
}

#[test]
fn an_eligible_leader_replica_does_not_replace_the_in_sync_copy_of_a_deleted_topic() {
    let mut f = Fleet::new(&[""; 3], &[&[1, 2]], MIB);
    f.w.set("t", "min.insync.replicas", "2");
    f.w.isr("t", 0, &[1]);
    assert_eq!(f.w.led("t", 0), (1, vec![1], vec![2]));
    f.w.set("", "vltava.topic.undelete.ms", "3600000");
    let topic_ids = vec![bytes(f.w.topic_id("t"))];
    f.w.submit(SubmitCommand::DeleteTopics(pb::DeleteTopics { topic_ids }));

    let removal = f.manage(Action::Decommission, 1).unwrap().decommissions.remove(0);
    assert!(!removal.is_done);
    assert_has(&removal.blockers.join("\n"), "node 1 has the last copy of the deleted topic t");
}

#[test]
fn an_undelete_keeps_the_eligible_leader_replicas() {
    let mut f = Fleet::new(&[""; 3], &[&[1, 2]], MIB);
    f.w.set("t", "min.insync.replicas", "2");
    f.w.isr("t", 0, &[1]);
    f.w.set("", "vltava.topic.undelete.ms", "3600000");
    let topic_id = bytes(f.w.topic_id("t"));
    f.w.submit(SubmitCommand::DeleteTopics(pb::DeleteTopics { topic_ids: vec![topic_id.clone()] }));

    let (action, name) = (Action::Undelete.into(), "t".to_owned());
    f.send(pb::Manage { action, topic_id, name, ..Default::default() }).unwrap();
    assert_eq!(f.w.led("t", 0), (1, vec![1], vec![2]));
}

#[test]
fn a_leader_that_crashed_does_not_replace_the_eligible_copy_of_a_deleted_topic() {
    let mut f = Fleet::new(&[""; 3], &[&[1, 2]], MIB);
    f.w.set("t", "min.insync.replicas", "2");
    let disks = [2, 1].map(|broker| {
        let disk = f.disks.remove(&broker).unwrap();
        f.live(20_000);
        disk
    });
    f.w.start(1);
    f.disks.insert(1, disks[1]);
    assert_eq!(numbers(f.w.partition("t", 0).elr()), [2]);
    f.w.set("", "vltava.topic.undelete.ms", "3600000");
    let topic_ids = vec![bytes(f.w.topic_id("t"))];
    f.w.submit(SubmitCommand::DeleteTopics(pb::DeleteTopics { topic_ids }));

    let removal = f.manage(Action::Decommission, 2).unwrap().decommissions.remove(0);
    assert!(!removal.is_done);
    assert_has(&removal.blockers.join("\n"), "node 2 has the last copy of the deleted topic t");
}

/// Brokers 4 and 5 replace the dead brokers 2 and 3, and records are acknowledged by 1 and 4.
fn half_evacuated() -> Fleet {
    let mut f = Fleet::new(&[""; 5], &[&[1, 2, 3]], MIB);
    f.w.set("t", "min.insync.replicas", "2");
    for broker in [2, 3] {
        f.disks.remove(&broker);
    }
    f.live(20_000);
    for broker in [2, 3] {
        f.manage(Action::Decommission, broker).unwrap();
    }
    f.live(3000);
    assert_eq!(numbers(f.w.partition("t", 0).adding()), [4, 5]);
    f.w.isr("t", 0, &[1, 4]);
    f
}

fn cancel_evacuation(f: &mut Fleet) {
    for broker in [2, 3] {
        f.manage(Action::CancelDecommission, broker).unwrap();
    }
    f.live(1000);
}

#[test]
fn a_cancelled_move_completes_with_the_replica_that_acknowledged() {
    let mut f = half_evacuated();
    cancel_evacuation(&mut f);
    assert_eq!((f.count_on(4), f.count_on(5)), (1, 0));

    f.w.confirm("t", 0);
    f.live(1000);
    let p = f.w.partition("t", 0);
    assert_eq!((p.replicas.len(), numbers(&p.isr)), (3, vec![1, 4]));
    assert!(f.w.image().management().moves().is_empty());
}

#[test]
fn a_cancelled_move_keeps_an_eligible_replica_until_it_stalls() {
    let mut f = half_evacuated();
    f.w.isr("t", 0, &[1]);
    cancel_evacuation(&mut f);
    assert_eq!(f.count_on(4), 1);

    f.live(130_000);
    assert_eq!((f.count_on(4), f.w.partition("t", 0).replicas.len()), (0, 3));
}

#[test]
fn a_reverted_move_claims_no_space_and_keeps_its_new_replica_until_the_read_back() {
    let mut f = pair(50 * MIB);
    f.w.reads_back = false;
    f.manage(Action::Run, -1).unwrap();
    f.sizes.fill(15 * MIB);
    f.live(1000);
    f.live(1000);

    let is_reverted = |p: &i32| numbers(f.w.partition("t", *p).removing()) == [2];
    let reverted: Vec<_> = (0..6).filter(is_reverted).collect();
    assert_eq!((reverted.len(), f.count_on(2)), (1, 3));

    f.w.confirm("t", reverted[0]);
    f.live(1000);
    // Broker 1 also balances its own directories.
    let moves = f.w.image().management().moves().values();
    let between_brokers = moves.filter(|m| m.directory.is_none()).count();
    assert_eq!((f.count_on(2), between_brokers), (2, 2));
}

#[test]
fn a_drain_names_the_dead_broker_that_it_waits_for_and_ends_when_that_leaves_too() {
    let mut f = Fleet::new(&[""; 4], &[&[1, 2]], MIB);
    f.w.set("t", "min.insync.replicas", "2");
    f.manage(Action::Decommission, 1).unwrap();
    f.disks.remove(&2);
    f.live(20_000);
    f.w.isr("t", 0, &[1, 3]);
    f.w.confirm("t", 0);
    assert_has(&f.blockers(), "waits for broker 2: start it");

    f.manage(Action::Decommission, 2).unwrap();
    f.w.confirm("t", 0);
    assert_eq!(numbers(&f.w.partition("t", 0).replicas), [3, 1]);

    f.settle(10);
    assert_eq!([1, 2, 3, 4].map(|broker| f.count_on(broker)), [0, 0, 1, 1]);
}

#[test]
fn a_drain_says_how_to_end_a_cancelled_move_whose_original_broker_is_dead() {
    let mut f = Fleet::new(&[""; 3], &[&[1]], MIB);
    f.w.reads_back = false;
    f.w.set("t", "unclean.leader.election.enable", "true");
    f.w.reassign("t", 0, Some(&[2]));
    f.w.isr("t", 0, &[1, 2]);
    f.disks.remove(&1);
    f.live(20_000);
    f.w.reassign("t", 0, None);

    f.manage(Action::Decommission, 1).unwrap();
    let status = f.manage(Action::Status, -1).unwrap();
    assert_has(&status.decommissions[0].blockers.join("\n"), "cancelled reassignment of t-0");

    f.w.reassign("t", 0, Some(&[2]));
    f.w.confirm("t", 0);
    assert_eq!(numbers(&f.w.partition("t", 0).replicas), [2]);
}

#[test]
fn a_run_ends_although_sizes_change_faster_than_its_moves_complete() {
    let brokers: [&[i32]; 4] = [&[1], &[2], &[3], &[4]];
    let mut f = Fleet::new(&[""; 4], &brokers.repeat(6), MIB);
    f.sizes[0] = 100 * MIB;
    f.sizes[4] = 100 * MIB;
    assert!(f.manage(Action::Run, -1).unwrap().is_running);

    for tick in 0..200_u64 {
        f.sizes = (0..24).map(|n| (1 + (tick * (n + 1) + n * n) % 29) * MIB).collect();
        f.live(2500);

        let moves = f.w.image().management().moves().clone();
        let Some(((_, partition), m)) = moves.into_iter().next() else { continue };
        f.complete(partition, &m);
    }
    assert_eq!(f.w.image().management().run(), None);
}

#[test]
fn a_copy_of_a_deleted_topic_counts_only_once_its_broker_has_reported_since() {
    for has_crashed in [false, true] {
        let mut f = Fleet::new(&[""; 3], &[&[1, 2]], MIB);
        f.w.set("", "vltava.topic.undelete.ms", "3600000");
        f.manage(Action::Decommission, 2).unwrap();
        let is_done = |f: &Fleet| f.w.image().brokers().get(NodeId(2)).is_none();

        let disk = f.disks.remove(&1).unwrap();
        let topic_ids = vec![bytes(f.w.topic_id("t"))];
        f.w.submit(SubmitCommand::DeleteTopics(pb::DeleteTopics { topic_ids }));
        f.live(1000);
        assert!(!is_done(&f));

        if has_crashed {
            f.live(20_000);
            f.w.start(1);
        }
        f.disks.insert(1, disk);
        f.live(1000);
        assert_eq!(is_done(&f), !has_crashed);
    }
}

/// Creates `count` topics of 1,000 partitions, and deletes them in one request. Returns how many
/// topics are kept then.
fn create_and_delete(w: &mut World, count: usize) -> usize {
    let create = |n| {
        w.create(&format!("t{n}"), &[&[1][..]; 1000]);
        bytes(w.topic_id(&format!("t{n}")))
    };
    let topic_ids = (0..count).map(create).collect();
    w.submit(SubmitCommand::DeleteTopics(pb::DeleteTopics { topic_ids }));
    assert_eq!(w.image().topics().iter().count(), 0);
    w.image().management().deleted().len()
}

#[test]
fn the_topics_that_are_kept_by_default_are_bounded_but_one_request_stays_whole() {
    let mut w = World::with_default_undelete(&[1]);
    assert_eq!([9, 1, 1, 12, 1].map(|count| create_and_delete(&mut w, count)), [9, 10, 10, 12, 12]);

    w.set("", "vltava.topic.undelete.ms", "3600000");
    assert_eq!(create_and_delete(&mut w, 1), 13);
}

#[test]
fn by_default_a_broker_without_undelete_fails_no_deletion() {
    let mut w = World::with_default_undelete(&[1]);
    w.submit(SubmitCommand::RegisterBroker(pb::RegisterBroker {
        broker_id: 2,
        cluster_id: "cluster".into(),
        incarnation_id: bytes(dir(2, 9)),
        features: [("metadata.version", 7, 30), ("eligible.leader.replicas.version", 0, 1)]
            .map(|(name, min, max)| pb::FeatureRange { name: name.into(), min, max })
            .into(),
        log_dirs: vec![bytes(dir(2, 1))],
        previous_broker_epoch: -1,
        ..Default::default()
    }));

    assert_eq!(create_and_delete(&mut w, 1), 0);
}
