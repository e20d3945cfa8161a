//! Does leadership leave a broker that reaches the controller, but that no other broker can reach?

use vltava_app::{base::ErrorCode, pb::controller as pb};

use super::world::World;

fn world() -> World {
    let mut w = World::with_witnesses(&[1, 2, 3]);
    w.create_keys("t", &[&[1, 2, 3], &[2, 1, 3]], &[("min.insync.replicas", "2")]);
    w.create("sole", &[&[1]]);
    w
}

/// For `ms`, each broker names the others among `silent`. Returns whether broker 1 gets a lease.
fn witness(w: &mut World, silent: &[i32], ms: u64) -> bool {
    let mut has_lease = true;
    for _ in 0..ms / 250 {
        for broker in [3, 2, 1] {
            let others = silent.iter().filter(|id| **id != broker);
            let member = |id: &i32| pb::IsrMember {
                broker_id: *id,
                broker_epoch: w.heartbeat(*id).broker_epoch,
            };
            let witness = Some(pb::WitnessReport { silent: others.map(member).collect() });
            let reply = w.beat_with(pb::HeartbeatRequest { witness, ..w.heartbeat(broker) });
            has_lease = reply.lease.is_none_or(|lease| lease.duration_ms > 0);
        }
        w.live(250, &[]);
    }
    has_lease
}

#[test]
fn it_first_loses_its_lease_and_then_the_partitions_that_others_can_lead() {
    let mut w = world();
    assert!(!witness(&mut w, &[1], 8000));
    assert_eq!(w.isr("t", 0, &[1]), ErrorCode::OperationNotAttempted);
    assert_eq!(w.led("t", 0), (1, vec![1, 2, 3], vec![]));

    assert!(witness(&mut w, &[1], 2000));
    assert_eq!([w.led("t", 0), w.led("t", 1)], [0, 1].map(|_| (2, vec![2, 3], vec![])));
    assert_eq!(w.led("sole", 0).0, 1);
    assert_eq!(w.isr("t", 0, &[2, 3, 1]), ErrorCode::IneligibleReplica);

    witness(&mut w, &[], 500);
    assert_eq!(w.isr("t", 0, &[2, 3, 1]), ErrorCode::None);
}

#[test]
fn a_short_fault_or_one_between_all_brokers_changes_nothing() {
    let mut w = world();
    for _ in 0..2 {
        witness(&mut w, &[1], 8000);
        assert!(witness(&mut w, &[], 500));
    }
    for _ in 0..3 {
        assert!(witness(&mut w, &[1, 2, 3], 5000));
    }
    assert_eq!(w.led("t", 0), (1, vec![1, 2, 3], vec![]));
}

#[test]
fn a_late_witness_does_not_give_the_lease_back() {
    let mut w = world();
    assert!(!witness(&mut w, &[1], 2000));
    w.live(1100, &[]);
    let witness = Some(pb::WitnessReport::default());
    let reply = w.beat_with(pb::HeartbeatRequest { witness, ..w.heartbeat(1) });
    assert_eq!(reply.lease.map(|lease| lease.duration_ms), Some(0));
}

#[test]
fn the_heartbeat_that_moves_its_partitions_brings_no_lease() {
    let mut w = world();
    witness(&mut w, &[1], 8000);
    while w.led("t", 0).0 == 1 {
        assert!(!witness(&mut w, &[1], 250));
    }
}

#[test]
fn a_leader_that_a_follower_had_lost_earlier_is_not_fenced_before_its_session_ends() {
    let mut w = world();
    let named = pb::IsrMember { broker_id: 1, broker_epoch: w.heartbeat(1).broker_epoch };
    // Each broker that reaches the controller, and whether it names broker 1.
    for step in [&[(3, false), (2, true), (1, false)][..], &[(3, true), (2, true)]] {
        for _ in 0..12 {
            for (broker, names) in step {
                let silent = names.then_some(named).into_iter().collect();
                let witness = Some(pb::WitnessReport { silent });
                w.beat_with(pb::HeartbeatRequest { witness, ..w.heartbeat(*broker) });
            }
            w.live(250, &[]);
        }
    }
    assert_eq!(w.led("t", 0).0, 1);
}
