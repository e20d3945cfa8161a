//! Stories of reassignments (KIP-455): partitions that move, change their target, or roll back.

use super::world::{World, numbers};
use vltava_app::{base::ErrorCode, controller::command::SubmitCommand, pb::controller as pb};

const NONE: (ErrorCode, Option<String>) = (ErrorCode::None, None);

fn code_and_message(code: ErrorCode, text: &str) -> (ErrorCode, Option<String>) {
    (code, Some(text.to_owned()))
}

/// Replicas, adding, removing.
fn lies(w: &World) -> (Vec<i32>, Vec<i32>, Vec<i32>) {
    let p = w.partition("t", 0);
    (numbers(&p.replicas), numbers(p.adding()), numbers(p.removing()))
}

fn world() -> World {
    let mut w = World::with(true, &[1, 2, 3, 4, 5]);
    w.create("t", &[&[1, 2, 3]]);
    w
}

fn cancel_and_read_back(w: &mut World) {
    assert_eq!(w.reassign("t", 0, None).0, ErrorCode::ReassignmentInProgress);
    assert_eq!(w.confirm("t", 0), ErrorCode::None);
}

/// Cancels without a read-back.
fn abort(w: &mut World) {
    let action = pb::manage::Action::AbortMove.into();
    let abort = pb::Manage { action, name: "t".to_owned(), node: 0, ..Default::default() };
    assert_eq!(w.submit(SubmitCommand::Manage(abort)).error, 0);
}

#[test]
fn a_partition_moves_when_its_new_replicas_are_safe_copies() {
    let mut w = world();
    assert_eq!(w.reassign("t", 0, Some(&[4, 5, 3])), NONE);
    assert_eq!(lies(&w), (vec![4, 5, 3, 1, 2], vec![4, 5], vec![1, 2]));
    assert_eq!(w.led("t", 0), (1, vec![1, 2, 3], vec![]));
    let under_way = ("t".to_owned(), 0, vec![4, 5, 3, 1, 2], vec![4, 5], vec![1, 2]);
    assert_eq!(w.moves(), [under_way]);
    assert_eq!(w.isr("t", 0, &[1, 2, 3, 4]), ErrorCode::None);
    assert_eq!(lies(&w).1, [4, 5], "5 is still missing");
    assert_eq!(w.isr("t", 0, &[1, 2, 3, 4, 5]), ErrorCode::None);
    assert_eq!(w.confirm("t", 0), ErrorCode::None);
    assert_eq!(lies(&w), (vec![4, 5, 3], vec![], vec![]));
    assert_eq!(w.led("t", 0), (4, vec![3, 4, 5], vec![]));
    assert_eq!(w.moves(), []);
}

#[test]
fn only_another_order_takes_effect_at_once() {
    let mut w = world();
    assert_eq!(w.reassign("t", 0, Some(&[3, 2, 1])), NONE);
    assert_eq!(lies(&w), (vec![3, 2, 1], vec![], vec![]));
    assert_eq!(w.led("t", 0).0, 1, "leadership follows with the next preferred election");
    w.elect(0, Some(("t", &[0])));
    w.live(1, &[1]);
    assert_eq!(w.led("t", 0).0, 3);
    assert_eq!(w.reassign("t", 0, Some(&[3, 2, 1])), NONE, "nothing to do is no error");
}

#[test]
fn a_smaller_factor_waits_for_every_target() {
    let mut w = world();
    assert_eq!(w.isr("t", 0, &[1, 2]), ErrorCode::None);
    assert_eq!(w.reassign("t", 0, Some(&[2, 3])), NONE);
    assert_eq!(lies(&w), (vec![2, 3, 1], vec![], vec![1]), "3 is not in sync yet");
    assert_eq!(w.isr("t", 0, &[1, 2, 3]), ErrorCode::None);
    assert_eq!(w.confirm("t", 0), ErrorCode::None);
    assert_eq!(lies(&w), (vec![2, 3], vec![], vec![]));
    assert_eq!(w.led("t", 0), (2, vec![2, 3], vec![]));
}

#[test]
fn a_move_is_taken_back() {
    let mut w = world();
    let code = ErrorCode::NoReassignmentInProgress;
    let idle = code_and_message(code, "No partition reassignment is in progress.");
    assert_eq!(w.reassign("t", 0, None), idle);
    assert_eq!(w.reassign("t", 0, Some(&[4, 2, 3])), NONE);
    assert_eq!(w.isr("t", 0, &[1, 2, 3]), ErrorCode::None);
    cancel_and_read_back(&mut w);
    assert_eq!(lies(&w), (vec![2, 3, 1], vec![], vec![]));
    assert_eq!(w.led("t", 0), (1, vec![1, 2, 3], vec![]));
    assert_eq!(w.reassign("t", 0, None), idle);
}

#[test]
fn a_move_that_only_new_replicas_survive_is_taken_back_uncleanly_or_not_at_all() {
    let mut w = World::with(false, &[1, 2, 4]);
    w.create("t", &[&[1]]);
    assert_eq!(w.reassign("t", 0, Some(&[2, 4])), NONE);
    assert_eq!(w.isr("t", 0, &[1, 2]), ErrorCode::None);
    w.kill(1);
    assert_eq!(w.led("t", 0), (2, vec![2], vec![]));
    assert_eq!(lies(&w).1, [2, 4]);
    let text = "Unable to revert partition assignment for t:0 because it would require an unclean \
                leader election.";
    let refused = code_and_message(ErrorCode::InvalidReplicaAssignment, text);
    assert_eq!(w.reassign("t", 0, None), refused);
    w.start(1);
    w.set("t", "unclean.leader.election.enable", "true");
    abort(&mut w);
    assert_eq!(lies(&w), (vec![1], vec![], vec![]));
    assert_eq!(w.led("t", 0), (1, vec![1], vec![]));
}

#[test]
fn another_target_replaces_the_first() {
    let mut w = world();
    assert_eq!(w.reassign("t", 0, Some(&[4, 2, 3])), NONE);
    assert_eq!(w.reassign("t", 0, Some(&[2, 5, 4])), NONE);
    assert_eq!(lies(&w), (vec![2, 5, 4, 1, 3], vec![4, 5], vec![1, 3]));
    assert_eq!(w.reassign("t", 0, Some(&[1, 2, 3])), NONE, "back by naming where it was");
    assert_eq!(w.confirm("t", 0), ErrorCode::None);
    assert_eq!(lies(&w), (vec![1, 2, 3], vec![], vec![]));
    assert_eq!(w.led("t", 0), (1, vec![1, 2, 3], vec![]));
}

#[test]
fn wrong_targets_are_refused() {
    let mut w = world();
    let text = "The manual partition assignment includes broker 9, but no such broker is \
                registered.";
    let refused = code_and_message(ErrorCode::InvalidReplicaAssignment, text);
    assert_eq!(w.reassign("t", 0, Some(&[1, 9])), refused);
    let text = "The manual partition assignment includes an empty replica list.";
    let refused = code_and_message(ErrorCode::InvalidReplicaAssignment, text);
    assert_eq!(w.reassign("t", 0, Some(&[])), refused);
    let code = ErrorCode::UnknownTopicOrPartition;
    assert_eq!(
        w.reassign("t", 3, Some(&[1])),
        code_and_message(code, "Unable to find partition t:3.")
    );
    assert_eq!(
        w.reassign("x", 0, Some(&[1])),
        code_and_message(code, "Unable to find a topic named x.")
    );
    let text = "The replication factor is changed from 3 to 2";
    let refused = code_and_message(ErrorCode::InvalidReplicationFactor, text);
    assert_eq!(w.reassign_keeping("t", 0, Some(&[1, 2]), true), refused);
    assert_eq!(w.reassign_keeping("t", 0, Some(&[1, 2, 4]), true), NONE);
    let text = "The replication factor is changed from 3 to 4";
    let refused = code_and_message(ErrorCode::InvalidReplicationFactor, text);
    assert_eq!(w.reassign_keeping("t", 0, Some(&[1, 2, 4, 5]), true), refused, "while it moves");
    assert_eq!(lies(&w), (vec![1, 2, 4, 3], vec![4], vec![3]));
}

#[test]
fn replicas_that_went_are_not_eligible() {
    let mut w = World::with(true, &[1, 2, 3, 4]);
    w.create_keys("t", &[&[1, 2, 3]], &[("min.insync.replicas", "3")]);
    w.kill(2);
    assert_eq!(w.led("t", 0), (1, vec![1, 3], vec![2]));
    assert_eq!(w.reassign("t", 0, Some(&[1, 3])), NONE);
    assert_eq!(w.confirm("t", 0), ErrorCode::None);
    assert_eq!(lies(&w), (vec![1, 3], vec![], vec![]));
    assert_eq!(w.led("t", 0), (1, vec![1, 3], vec![]), "2 holds nothing any more");
}

#[test]
fn a_move_that_ends_with_only_the_new_replica_in_sync_is_a_clean_election() {
    let mut w = World::with(true, &[1, 2, 3]);
    w.create("t", &[&[1, 2]]);
    w.kill(2);
    assert_eq!(w.reassign("t", 0, Some(&[3, 2])), NONE);
    assert_eq!(w.isr("t", 0, &[1, 3]), ErrorCode::None);
    assert_eq!(w.confirm("t", 0), ErrorCode::None);
    assert_eq!((w.led("t", 0), w.partition("t", 0).unclean_epoch()), ((3, vec![3], vec![]), None));
}

#[test]
fn an_abort_that_removes_the_whole_isr_is_an_unclean_election() {
    let mut w = World::with(true, &[1, 2, 3, 4]);
    w.create_keys("t", &[&[1, 2]], &[("unclean.leader.election.enable", "true")]);
    assert_eq!(w.reassign("t", 0, Some(&[3, 4])), NONE);
    assert_eq!(w.isr("t", 0, &[1, 3]), ErrorCode::None);
    w.kill(1);
    w.restart_clean(1);
    abort(&mut w);
    let p = w.partition("t", 0);
    assert_eq!((w.led("t", 0).0, p.unclean_epoch()), (1, Some(p.leader_epoch)));
}

#[test]
fn a_cancellation_leaves_acknowledged_records_on_min_insync_replicas() {
    let mut w = world();
    w.set("t", "min.insync.replicas", "2");
    assert_eq!(w.reassign("t", 0, Some(&[1, 4, 5])), NONE);

    // Broker 4 is in the ISR, and then an eligible leader replica.
    for isr in [&[1, 4][..], &[1]] {
        assert_eq!(w.isr("t", 0, isr), ErrorCode::None);
        let (code, text) = w.reassign("t", 0, None);
        assert_eq!(code, ErrorCode::InvalidReplicaAssignment);
        assert!(text.unwrap().contains("without the new replicas [4]"));
        assert_eq!(lies(&w).1, [4, 5]);
    }

    assert_eq!(w.isr("t", 0, &[1, 2, 4]), ErrorCode::None);
    cancel_and_read_back(&mut w);
    assert_eq!(lies(&w), (vec![1, 2, 3], vec![], vec![]));
}

/// Broker 4 is in the ISR of a move to `[1, 4, 5]`, which has been cancelled twice.
fn reverting() -> World {
    let mut w = world();
    w.set("t", "min.insync.replicas", "2");
    w.reassign("t", 0, Some(&[1, 4, 5]));
    w.isr("t", 0, &[1, 2, 4]);

    for _ in 0..2 {
        assert_eq!(w.reassign("t", 0, None).0, ErrorCode::ReassignmentInProgress);
        assert_eq!(lies(&w), (vec![1, 4, 5, 2, 3], vec![4, 5], vec![4, 5]));
    }
    w
}

#[test]
fn a_cancellation_keeps_the_new_replicas_until_an_original_one_is_read_back() {
    let mut w = reverting();
    assert_eq!(w.hand_over(w.proposal("t", 0, &[4], None)), ErrorCode::IneligibleReplica);

    // Broker 3 is not in sync, and is not waited for.
    assert_eq!(w.hand_over(w.proposal("t", 0, &[1], None)), ErrorCode::None);
    assert_eq!(lies(&w), (vec![1, 2, 3], vec![], vec![]));
}

#[test]
fn a_new_replica_that_is_needed_after_the_cancellation_goes_only_by_an_override() {
    let mut w = reverting();
    w.isr("t", 0, &[1, 4]);
    assert_eq!(w.confirm("t", 0), ErrorCode::IneligibleReplica);

    abort(&mut w);
    assert_eq!(lies(&w), (vec![1, 2, 3], vec![], vec![]));
}

/// A topic on brokers 1 and 2 allows unclean elections, and moves to `[3, 4]`. Its ISR is `[1, 3]`.
fn moving_with_unclean_elections(min_isr: &str) -> World {
    let mut w = World::with(true, &[1, 2, 3, 4]);
    let keys = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", min_isr)];
    w.create_keys("t", &[&[1, 2]], &keys);
    assert_eq!(w.reassign("t", 0, Some(&[3, 4])), NONE);
    assert_eq!(w.isr("t", 0, &[1, 3]), ErrorCode::None);
    w
}

#[test]
fn a_cancellation_keeps_the_only_in_sync_replica_although_unclean_elections_are_allowed() {
    let mut w = moving_with_unclean_elections("1");
    w.kill(1);
    assert_eq!(w.reassign("t", 0, None).0, ErrorCode::ReassignmentInProgress);
    assert_eq!(lies(&w), (vec![3, 4, 1, 2], vec![3, 4], vec![3, 4]));
    assert_eq!(w.led("t", 0), (3, vec![3], vec![]));

    assert_eq!(w.isr("t", 0, &[3, 2]), ErrorCode::None);
    assert_eq!(w.hand_over(w.proposal("t", 0, &[2], Some(2))), ErrorCode::None);
    assert_eq!(lies(&w), (vec![1, 2], vec![], vec![]));
    assert_eq!((w.led("t", 0).0, w.partition("t", 0).unclean_epoch()), (2, None));
}

#[test]
fn a_needed_replica_stays_eligible_after_a_cancellation() {
    let mut w = moving_with_unclean_elections("2");
    assert_eq!(w.isr("t", 0, &[1]), ErrorCode::None);
    assert_eq!(w.reassign("t", 0, None).0, ErrorCode::ReassignmentInProgress);
    assert_eq!(w.led("t", 0), (1, vec![1], vec![3]));
    assert_eq!(w.confirm("t", 0), ErrorCode::IneligibleReplica);
}

#[test]
fn an_unclean_election_prefers_an_original_replica_to_a_cancelled_one() {
    let mut w = moving_with_unclean_elections("1");
    w.kill(1);
    assert_eq!(w.reassign("t", 0, None).0, ErrorCode::ReassignmentInProgress);
    w.kill(3);
    assert_eq!(w.led("t", 0).0, 2);
}

/// A topic on brokers 1 and 2 with a minimum of 3 moves to `[1, 3]`, and all three are in sync.
fn moving_below_its_minimum() -> World {
    let mut w = World::with(true, &[1, 2, 3]);
    w.create_keys("t", &[&[1, 2]], &[("min.insync.replicas", "3")]);
    w.reassign("t", 0, Some(&[1, 3]));
    assert_eq!(w.isr("t", 0, &[1, 2, 3]), ErrorCode::None);
    w
}

#[test]
fn no_replica_stays_eligible_while_a_cancellation_lets_the_leader_commit_without_it() {
    let mut w = moving_below_its_minimum();
    // The new replica does not raise the minimum, so the leader commits with these two.
    w.isr("t", 0, &[1, 3]);
    assert!(w.partition("t", 0).elr().is_empty());
    assert_eq!(w.reassign("t", 0, None).0, ErrorCode::InvalidReplicaAssignment);

    let mut w = moving_below_its_minimum();
    assert_eq!(w.reassign("t", 0, None).0, ErrorCode::ReassignmentInProgress);
    assert_eq!(w.isr("t", 0, &[1, 3]), ErrorCode::None);
    assert!(w.partition("t", 0).elr().is_empty());
}

#[test]
fn a_move_leaves_acknowledged_records_on_min_insync_replicas() {
    let mut w = World::with(true, &[1, 2, 3]);
    w.create_keys("t", &[&[2, 3]], &[("min.insync.replicas", "2")]);
    w.kill(3);
    assert_eq!(w.reassign("t", 0, Some(&[1, 3])), NONE);
    assert_eq!(w.isr("t", 0, &[2, 1]), ErrorCode::None);
    assert_eq!(w.confirm("t", 0), ErrorCode::IneligibleReplica);

    w.kill(2);
    assert_eq!(w.led("t", 0), (1, vec![1], vec![2]));
    assert_eq!(w.confirm("t", 0), ErrorCode::IneligibleReplica, "2 still has the second copy");

    w.start(3);
    assert_eq!(w.isr("t", 0, &[1, 3]), ErrorCode::None);
    assert_eq!(w.confirm("t", 0), ErrorCode::None);
    assert_eq!(lies(&w), (vec![1, 3], vec![], vec![]));
}

#[test]
fn two_dead_brokers_are_replaced_one_at_a_time() {
    for (has_elr, min_isr) in [(true, "2"), (true, "3"), (false, "2"), (false, "3")] {
        let mut w = World::with(has_elr, &[1, 2, 3, 4]);
        w.create_keys("t", &[&[1, 2, 3]], &[("min.insync.replicas", min_isr)]);
        w.kill(2);
        w.kill(3);

        assert_eq!(w.reassign("t", 0, Some(&[1, 2, 4])), NONE);
        assert_eq!(w.isr("t", 0, &[1, 4]), ErrorCode::None);
        assert_eq!(w.confirm("t", 0), ErrorCode::None);
        assert_eq!(lies(&w), (vec![1, 2, 4], vec![], vec![]));
    }
}

fn delete_and_undelete(w: &mut World) {
    w.set("", "vltava.topic.undelete.ms", "3600000");
    let topic_id = super::fleet::bytes(w.topic_id("t"));
    w.submit(SubmitCommand::DeleteTopics(pb::DeleteTopics { topic_ids: vec![topic_id.clone()] }));

    let (action, name) = (pb::manage::Action::Undelete.into(), "t".to_owned());
    w.submit(SubmitCommand::Manage(pb::Manage { action, topic_id, name, ..Default::default() }));
}

#[test]
fn an_undelete_in_a_move_keeps_the_replication_factor() {
    let mut w = world();
    assert_eq!(w.reassign("t", 0, Some(&[1, 4, 5])), NONE);
    delete_and_undelete(&mut w);
    assert_eq!(lies(&w), (vec![1, 2, 3], vec![], vec![]), "no new replica was in sync");

    assert_eq!(w.reassign("t", 0, Some(&[1, 4, 5])), NONE);
    assert_eq!(w.isr("t", 0, &[1, 2, 3, 4]), ErrorCode::None);
    delete_and_undelete(&mut w);
    assert_eq!(lies(&w), (vec![1, 4, 5, 2, 3], vec![4, 5], vec![2, 3]));

    assert_eq!(w.isr("t", 0, &[1, 2, 3, 4, 5]), ErrorCode::None);
    assert_eq!(w.confirm("t", 0), ErrorCode::None);
    assert_eq!(lies(&w), (vec![1, 4, 5], vec![], vec![]));
}
