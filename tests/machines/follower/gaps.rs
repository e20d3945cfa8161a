//! An idempotent producer that skips a batch when it moves to a new leader.

use std::sync::Arc;

use bytes::Bytes;
use vltava_app::{
    base::{
        ErrorCode::{self, NotLeaderOrFollower as RETRY, OutOfOrderSequenceNumber as GAP},
        Offset,
    },
    record::Scratch,
    replica::table::Slot,
    testing::{batches::Batch, clock::SimClock},
};

use super::world::{Node, registration};

struct Leader(Node, Arc<Slot>);

impl Leader {
    fn send(&self, producer: i64, sequence: i32) -> Result<Offset, ErrorCode> {
        let now = self.0.now();
        let records = Bytes::from(Batch::of(1, 10, now.wall_ms).by(producer, 0, sequence).bytes());
        let done = self.1.lock().produce(&records, None, false, 11, now, &mut Scratch::default());
        done.map(|receipt| receipt.base_offset).map_err(|rejection| rejection.code)
    }
}

/// The second leader of a partition, which has the first batch of producer 7.
fn second_leader() -> (Leader, Arc<SimClock>) {
    let clock = Arc::new(SimClock::new(1_000_000));
    let [old, new] = [1, 2].map(|id| {
        let node = Node::new(id, &clock, false);
        let slot = node.make(0);
        node.learn(&slot, &registration(1, 0));
        Leader(node, slot)
    });
    assert_eq!([old.send(7, 0), old.send(7, 2)], [Ok(0), Err(GAP)], "no leader came before it");
    new.0.catch_up(&new.1, &old.0, &old.1);
    new.0.learn(&new.1, &registration(2, 1));
    (new, clock)
}

#[test]
fn the_skipped_batch_is_written_first() {
    let (leader, clock) = second_leader();
    // A quiet client learns of the election late.
    clock.advance_ms(200_000);
    assert_eq!([leader.send(7, 2), leader.send(8, 1)], [Err(RETRY); 2]);
    assert_eq!([0, 1, 2].map(|sequence| leader.send(7, sequence)), [Ok(0), Ok(1), Ok(2)]);
    assert_eq!([0, 1].map(|sequence| leader.send(8, sequence)), [Ok(3), Ok(4)]);
}

#[test]
fn a_gap_that_lasts_is_handled_as_in_kafka() {
    let (leader, clock) = second_leader();
    for wait_ms in [1999, 1] {
        assert_eq!([leader.send(7, 2), leader.send(8, 1)], [Err(RETRY); 2]);
        clock.advance_ms(wait_ms);
    }
    assert_eq!([leader.send(7, 2), leader.send(8, 1)], [Err(GAP), Ok(1)]);
}

#[test]
fn long_after_the_election_nothing_is_deferred() {
    let (leader, clock) = second_leader();
    clock.advance_ms(300_001);
    assert_eq!([leader.send(7, 2), leader.send(8, 1)], [Err(GAP), Ok(1)]);
}

#[test]
fn a_retry_of_a_forgotten_batch_is_no_gap() {
    let (leader, _) = second_leader();
    for sequence in 1..7 {
        assert_eq!(leader.send(7, sequence), Ok(sequence.into()));
    }
    assert_eq!(leader.send(7, 0), Err(GAP));
}
