//! Does the controller leave planned changes to the leader, and accept only what that has confirmed?

use vltava_app::{
    base::{ErrorCode, NodeId},
    controller::command::SubmitCommand,
    pb::controller::{self as pb, manage::Action},
};

use super::{
    fleet::{Fleet, MIB, bytes},
    world::{World, dir, numbers},
};

/// Broker 2 leads a partition that prefers broker 1.
fn imbalanced() -> World {
    let mut w = World::with(true, &[1, 2, 3]);
    w.create("t", &[&[2, 1, 3]]);
    w.reassign("t", 0, Some(&[1, 2, 3]));
    w.beat(2);
    w
}

#[test]
fn an_election_waits_for_the_leader() {
    let mut w = imbalanced();
    let [(_, (code, why))] = &w.elect(0, None)[..] else { panic!() };
    assert_eq!((*code, w.led("t", 0).0), (ErrorCode::RequestTimedOut, 2));
    assert!(why.as_ref().unwrap().starts_with("Broker 1 has not caught up"));

    assert_eq!(w.beat(2).wanted_leaders[0].successor, 1);
    assert_eq!(w.beat(2).wanted_leaders, [], "not with every heartbeat");
    w.live(1000, &[1, 2, 3]);
    assert_eq!(w.led("t", 0), (1, vec![2, 1, 3], vec![]), "it is repeated");
}

#[test]
fn a_rejected_proposal_cannot_be_accepted_later() {
    let mut w = imbalanced();
    let proposal = w.proposal("t", 0, &[], Some(1));
    let mut of_another_incarnation = proposal.clone();
    of_another_incarnation.partitions[0].successor.as_mut().unwrap().broker_epoch += 1;

    assert_eq!(w.hand_over(of_another_incarnation), ErrorCode::IneligibleReplica);
    assert_eq!(w.hand_over(proposal), ErrorCode::InvalidUpdateVersion);
    assert_eq!(w.led("t", 0).0, 2);
}

#[test]
fn a_move_needs_safe_copies_and_a_successor() {
    let mut w = World::with(true, &[1, 2, 3, 4]);
    w.create("t", &[&[1, 2]]);
    w.reassign("t", 0, Some(&[3, 4]));
    w.isr("t", 0, &[1, 2, 3, 4]);
    for (safe_copies, successor) in [(&[3][..], None), (&[3, 4], None), (&[3, 4], Some(2))] {
        w.hand_over(w.proposal("t", 0, safe_copies, successor));
        assert_eq!(numbers(w.partition("t", 0).removing()), [1, 2]);
    }

    assert_eq!(w.hand_over(w.proposal("t", 0, &[3, 4], Some(4))), ErrorCode::None);
    assert_eq!(w.led("t", 0), (4, vec![3, 4], vec![]));
}

#[test]
fn a_cancellation_waits_until_a_new_replica_has_handed_back() {
    let mut w = World::with(true, &[1, 2, 3]);
    w.create("t", &[&[1]]);
    w.reassign("t", 0, Some(&[2, 3]));
    w.isr("t", 0, &[1, 2]);
    w.hand_over(w.proposal("t", 0, &[], Some(2)));
    w.beat(2);

    assert_eq!(w.reassign("t", 0, None).0, ErrorCode::ReassignmentInProgress);
    assert_eq!(w.led("t", 0).0, 2);
    assert_eq!(w.confirm("t", 0), ErrorCode::None);
    assert_eq!(w.led("t", 0), (1, vec![1], vec![]));
}

#[test]
fn a_decommission_changes_only_the_partitions_of_its_node() {
    let mut assignments = vec![&[1, 2, 3][..]; 12];
    assignments.extend([&[1, 2, 4][..], &[4, 1, 2]]);
    let mut f = Fleet::new(&[""; 4], &assignments, MIB);
    f.manage(Action::Decommission, 4).unwrap();
    assert_eq!(f.settle(10), 2);

    assert!(f.manage(Action::Status, -1).unwrap().decommissions[0].is_done);
    for partition in 0..13 {
        let replicas = numbers(&f.w.partition("t", partition).replicas);
        assert_eq!((f.w.led("t", partition).0, replicas), (1, vec![1, 2, 3]));
    }
}

#[test]
fn a_broker_that_waits_to_stop_is_no_successor() {
    let mut w = imbalanced();
    w.create("thin", &[&[2, 1, 3]]);
    w.set("thin", "min.insync.replicas", "2");
    w.isr("thin", 0, &[2, 1]);
    let mut stop = w.heartbeat(1);
    stop.want_shut_down = true;
    w.beat_with(stop);
    assert!(w.image().brokers().is_active(NodeId(1)), "its stop is held");

    assert_eq!(w.hand_over(w.proposal("t", 0, &[], Some(1))), ErrorCode::IneligibleReplica);
    assert_eq!(w.hand_over(w.proposal("t", 0, &[], Some(3))), ErrorCode::None);
}

/// The follower 1 has stopped, and the leader 2 has reported it as behind.
fn left_behind() -> World {
    let mut w = World::with(true, &[1, 2, 3]);
    w.create_keys("t", &[&[1, 2]], &[("min.insync.replicas", "2")]);
    w.assign_dir("t", 0, 2, dir(2, 1));
    w.kill(1);

    let mut notice = w.proposal("t", 0, &[], None);
    notice.partitions[0].behind = vec![1];
    assert_eq!(w.hand_over(notice), ErrorCode::None);
    w
}

fn unregister(w: &mut World, broker_id: i32) {
    let command = SubmitCommand::UnregisterBroker(pb::UnregisterBroker { broker_id });
    assert_eq!(w.submit(command).error, 0);
}

#[test]
fn an_eligible_replica_that_is_behind_waits_while_the_stopped_leader_has_its_log() {
    let endings: [fn(&mut World); 4] = [
        |w| {
            w.restart_clean(2);
            assert_eq!(w.isr("t", 0, &[2, 1]), ErrorCode::None);
        },
        |w| w.start(2),
        |w| _ = w.elect(1, Some(("t", &[0]))),
        |w| unregister(w, 2),
    ];
    for (ending, leader) in endings.into_iter().zip([2, 1, 1, 1]) {
        let mut w = left_behind();
        w.kill(2);
        w.restart_clean(1);
        assert_eq!(w.partition("t", 0).leader, None);

        ending(&mut w);
        assert_eq!(w.led("t", 0).0, leader);
        assert!(w.partition("t", 0).last_known_elr().is_empty());
    }
}

#[test]
fn a_leader_that_cannot_return_is_not_waited_for() {
    let losses: [fn(&mut World); 2] = [
        |w| {
            w.kill(2);
            unregister(w, 2);
        },
        |w| {
            let offline_log_dirs = vec![bytes(dir(2, 1))];
            w.beat_with(pb::HeartbeatRequest { offline_log_dirs, ..w.heartbeat(2) });
        },
    ];
    for loss in losses {
        let mut w = left_behind();
        loss(&mut w);
        w.restart_clean(1);
        assert_eq!(w.led("t", 0).0, 1);
    }
}

#[test]
fn a_replica_stays_behind_while_its_leader_restarts_alone() {
    let mut w = left_behind();
    w.kill(2);
    w.restart_clean(2);
    assert_eq!(w.led("t", 0).0, 2);

    w.kill(2);
    w.restart_clean(1);
    assert_eq!(w.partition("t", 0).leader, None);
}
