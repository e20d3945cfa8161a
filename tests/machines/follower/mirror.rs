//! Leaders that copy what they read of another cluster, and the followers of those.

use std::sync::Arc;

use super::world::{Node, bytes_upto, ends, produce, registration};
use vltava_app::{
    base::{ErrorCode, LeaderEpoch, NodeId},
    log::gate::Reason,
    metadata::PartitionRegistration,
    replica::{
        partition::follower::Followed,
        settings::{PartitionSettings, Writers},
        table::Slot,
    },
    testing::{batches::Batch, clock::SimClock},
};

/// The epoch in which a copy begins.
const FIRST: LeaderEpoch = 1_000_000;

/// A broker of the source, which leads in epoch 1, and two of the copy, of which the first leads.
fn copied() -> ([Node; 3], [Arc<Slot>; 3]) {
    let clock = Arc::new(SimClock::new(1_000));
    let mut nodes = [1, 2, 3].map(|n| Node::new(n, &clock, false));
    for node in &mut nodes[1..] {
        node.settings = written_by(node, Writers::Source);
    }
    let slots = [0, 1, 2].map(|n| nodes[n].make(0));
    nodes[0].learn(&slots[0], &registration(1, 1));
    for (node, slot) in nodes.iter().zip(&slots).skip(1) {
        node.learn(slot, &led_by(2, FIRST));
    }
    assert!(slots[1].lock().mirror(Some((NodeId(1), 1))));
    assert!(!slots[1].lock().mirror(Some((NodeId(1), 1))), "nothing is new");
    assert!(!slots[2].lock().mirror(Some((NodeId(1), 1))), "it follows its leader here");
    (nodes, slots)
}

fn written_by(node: &Node, writers: Writers) -> Arc<PartitionSettings> {
    Arc::new(PartitionSettings { writers, ..PartitionSettings::clone(&node.settings) })
}

/// The copy, led by 2 or 3.
fn led_by(leader: i32, epoch: LeaderEpoch) -> PartitionRegistration {
    let both = [NodeId(2), NodeId(3)];
    let registration = registration(leader, epoch);
    PartitionRegistration { replicas: both.into(), isr: both.into(), ..registration }
}

fn rejection(node: &Node, slot: &Slot) -> Option<ErrorCode> {
    let batch = Batch::of(1, 10, node.now().wall_ms).bytes().into();
    let done = slot.lock().produce(&batch, None, true, 9, node.now(), &mut Default::default());
    done.err().map(|rejection| rejection.code)
}

#[test]
fn a_copy_has_the_bytes_and_epochs_of_its_source_and_others_follow_it() {
    let ([there, here, other], [source, copy, follower]) = copied();
    produce(&there, &source, 9, 100, 1);
    here.catch_up(&copy, &there, &source);
    assert_eq!(ends(&copy), (0, 0, 9), "its follower has nothing yet");
    other.catch_up(&follower, &here, &copy);
    assert_eq!(ends(&copy), (0, 9, 9));
    there.learn(&source, &registration(1, 4));
    produce(&there, &source, 2, 100, 2);
    assert!(copy.lock().mirror(Some((NodeId(1), 4))));
    here.catch_up(&copy, &there, &source);
    assert_eq!(copy.lock().lag(), Some(0));

    // Another leader goes on from its own log.
    for (node, slot) in [(&here, &copy), (&other, &follower)] {
        node.learn(slot, &led_by(3, FIRST + 1));
    }
    assert!(follower.lock().mirror(Some((NodeId(1), 4))));
    other.catch_up(&follower, &there, &source);
    produce(&there, &source, 2, 100, 3);
    other.catch_up(&follower, &there, &source);
    here.catch_up(&copy, &other, &follower);
    let want = bytes_upto(&there, &source, 13);
    for (node, slot) in [(&here, &copy), (&other, &follower)] {
        assert!(bytes_upto(node, slot, 13) == want);
        assert_eq!(slot.lock().log.latest_epoch(node.now()).unwrap(), Some(4));
    }

    // Clients write in the leader's own epoch.
    assert_eq!(rejection(&other, &follower), Some(ErrorCode::PolicyViolation));
    follower.lock().configure(written_by(&other, Writers::Clients));
    assert_eq!(rejection(&other, &follower), None);
    assert_eq!(follower.lock().log.epoch_at(13, other.now()).unwrap(), Some(FIRST + 1));
    assert_eq!(follower.lock().log.epoch_at(12, other.now()).unwrap(), Some(4));
    assert_eq!(follower.lock().next_fetch(other.now()), None, "it reads there no more");
}

#[test]
fn a_copy_is_cut_with_its_source_but_outlives_it() {
    let ([there, here, other], [source, copy, follower]) = copied();
    produce(&there, &source, 5, 100, 1);
    produce(&there, &source, 5, 100, 2);
    here.catch_up(&copy, &there, &source);
    other.catch_up(&follower, &here, &copy);

    // An unclean election at the source lost the second batch.
    source.lock().log.truncate(5, Reason::LeaderLogEnd(5), there.now()).unwrap();
    there.learn(&source, &registration(1, 2));
    produce(&there, &source, 1, 100, 3);
    copy.lock().mirror(Some((NodeId(1), 2)));
    here.catch_up(&copy, &there, &source);
    other.catch_up(&follower, &here, &copy);
    let want = bytes_upto(&there, &source, 6);
    assert!(bytes_upto(&here, &copy, 6) == want && bytes_upto(&other, &follower, 6) == want);

    // Its disk is new, and it begins again.
    source.lock().log.truncate_fully(0, None, Reason::LeaderLogEnd(0), there.now()).unwrap();
    there.learn(&source, &registration(1, 3));
    produce(&there, &source, 1, 100, 4);
    copy.lock().mirror(Some((NodeId(1), 3)));
    let lost = Followed::Failed(ErrorCode::OffsetOutOfRange);
    assert_eq!(here.pull(&copy, &there, &source), lost);
    assert!(bytes_upto(&here, &copy, 6) == want, "the copy is what remains");
    assert_eq!(copy.lock().lag(), None);
}
