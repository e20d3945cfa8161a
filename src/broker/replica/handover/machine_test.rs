//! Scenarios of one partition that broker 1 leads.

use super::machine::{Effect, Handover, Lagging, View};
use crate::{
    base::{Mono, NodeId, Offset, Uuid},
    metadata::{PartitionRegistration, topics::Exceptional},
    replica::partition::safe_copy::LogEnd,
};

const END: LogEnd = LogEnd { offset: 100, last_epoch: 0 };

fn ids(numbers: &[i32]) -> Vec<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}

fn proposal(safe_copies: &[i32], successor: Option<i32>) -> [Effect; 1] {
    [Effect::Propose { safe_copies: ids(safe_copies), successor: successor.map(NodeId) }]
}

struct Leader {
    machine: Handover,
    partition_epoch: i32,
    log_end: LogEnd,
    acked_end: Offset,
}

impl Leader {
    fn new(replicas: &[i32], adding: &[i32], removing: &[i32]) -> Self {
        let dirs = vec![Uuid::ONE; replicas.len()];
        let mut p = PartitionRegistration::new(&ids(replicas), &dirs, &ids(replicas));
        let moves =
            Exceptional { adding: ids(adding), removing: ids(removing), ..Default::default() };
        p.set_exceptional(moves);

        let mut machine = Handover::default();
        machine.assign(&p);
        Self { machine, partition_epoch: 0, log_end: END, acked_end: END.offset }
    }

    /// Steps at `ms`, with these log ends on brokers 2 and 3, which are in the ISR.
    fn step(&mut self, ms: i64, [second, third]: [Offset; 2]) -> Vec<Effect> {
        let view = View {
            me: NodeId(1),
            partition_epoch: self.partition_epoch,
            log_end: self.log_end,
            acked_end: self.acked_end,
            isr: &ids(&[1, 2, 3]),
            min_isr: 2,
            ends: &[(NodeId(2), second), (NodeId(3), third)],
        };
        let mut out = Vec::new();
        self.machine.step(&view, Mono(0).after_ms(ms), &mut out);
        out
    }
}

#[test]
fn a_move_waits_until_its_new_replica_has_synced_the_log_end() {
    let mut l = Leader::new(&[1, 3, 2], &[3], &[2]);
    assert_eq!(l.step(0, [100, 11]), [], "in the ISR, at a high watermark that is stuck");
    assert_eq!(l.step(60_000, [100, 100]), [Effect::Sync { broker: NodeId(3), end: END }]);

    l.machine.synced(NodeId(3), 0, LogEnd { offset: 11, ..END });
    l.machine.synced(NodeId(3), -1, END);
    l.machine.synced(NodeId(2), 0, END);
    assert_eq!(l.step(60_001, [100, 100]), [], "responses to other requests prove nothing");

    l.machine.synced(NodeId(3), 0, END);
    assert_eq!(l.step(60_002, [100, 100]), proposal(&[3], None));
    assert_eq!(l.machine.successor(), None);
}

#[test]
fn a_leader_that_is_removed_takes_the_next_candidate_if_the_first_lags() {
    let mut l = Leader::new(&[2, 3, 1], &[3], &[1]);
    l.step(0, [50, 100]);
    l.machine.synced(NodeId(3), 0, END);
    assert_eq!(l.step(9000, [50, 100]), [], "a member that stays lacks old records");

    l.log_end.offset = 120;
    assert_eq!(l.step(9001, [100, 120]), []);
    assert_eq!(l.step(9400, [100, 120]), proposal(&[3], Some(3)));
}

#[test]
fn a_successor_that_does_not_fetch_holds_no_response() {
    let mut l = Leader::new(&[2, 1, 3], &[], &[]);
    l.machine.want(NodeId(2));
    assert_eq!((l.step(0, [50, 100]), l.machine.successor()), (vec![], None));
    assert_eq!(l.step(5000, [50, 100]), [Effect::GaveUp(Lagging(ids(&[2])))]);
}

#[test]
fn responses_are_held_for_a_bounded_time_before_the_proposal() {
    let mut l = Leader::new(&[2, 1, 3], &[], &[]);
    l.machine.want(NodeId(2));
    l.acked_end = 120;
    assert_eq!((l.step(0, [100, 0]), l.machine.successor()), (vec![], Some(NodeId(2))));
    assert_eq!(l.step(5000, [119, 0]), [Effect::GaveUp(Lagging(ids(&[2])))]);
    assert_eq!(l.machine.successor(), None);
}

#[test]
fn after_the_proposal_responses_are_held_until_the_partition_epoch_ends() {
    let mut l = Leader::new(&[2, 1, 3], &[], &[]);
    l.machine.want(NodeId(2));
    assert_eq!(l.step(0, [100, 0]), proposal(&[], Some(2)));
    assert_eq!(l.step(3_600_000, [100, 0]), proposal(&[], Some(2)));
    assert_eq!(l.machine.successor(), Some(NodeId(2)));

    l.partition_epoch += 1;
    assert_eq!((l.step(3_600_001, [100, 0]), l.machine.successor()), (vec![], None));
}

#[test]
fn a_stop_does_not_wait_for_an_election_of_a_lagging_successor() {
    for stop_at in [1, 5001] {
        let mut l = Leader::new(&[2, 1, 3], &[], &[]);
        l.machine.want(NodeId(2));
        l.step(0, [50, 100]);
        l.step(stop_at - 1, [50, 100]);

        l.machine.insist(NodeId(3));
        l.machine.want(NodeId(2));
        assert_eq!(l.step(stop_at, [50, 100]), proposal(&[], Some(3)), "at {stop_at} ms");
    }
}

#[test]
fn a_move_asks_for_the_new_log_end_after_the_log_was_truncated_and_has_grown_again() {
    let mut l = Leader::new(&[1, 3, 2], &[3], &[2]);
    assert_eq!(l.step(0, [100, 100]), [Effect::Sync { broker: NodeId(3), end: END }]);

    l.log_end = LogEnd { offset: 130, last_epoch: 1 };
    assert_eq!(l.step(1, [130, 130]), [Effect::Sync { broker: NodeId(3), end: l.log_end }]);
}

#[test]
fn a_cancelled_move_reads_back_one_original_replica() {
    for (added, original, successor) in [(3, 1, None), (1, 2, Some(2))] {
        let mut l = Leader::new(&[1, 2, 3, 4], &[added], &[added]);
        assert_eq!(l.step(0, [100, 100]), [Effect::Sync { broker: NodeId(original), end: END }]);

        l.machine.synced(NodeId(original), 0, END);
        assert_eq!(l.step(1, [100, 100]), proposal(&[original], successor));
    }
}

#[test]
fn a_cancelled_move_reads_nothing_back_while_it_needs_its_new_replicas() {
    let mut p = PartitionRegistration::new(&ids(&[1, 2, 3, 4]), &[Uuid::ONE; 4], &ids(&[1, 2, 3]));
    let added = ids(&[2, 3]);
    p.set_exceptional(Exceptional { adding: added.clone(), removing: added, ..Default::default() });

    let mut l = Leader::new(&[1], &[], &[]);
    l.machine.assign(&p);
    assert_eq!(l.step(0, [100, 100]), []);
    assert!(!l.machine.lacks_copies(1));
}
