//! When the leader of a moving partition requests safe copies.

use std::sync::Arc;

use vltava_app::{
    base::NodeId,
    metadata::topics::Exceptional,
    replica::{handover::schedule::Schedule, partition::leader::CommittedIsr},
    testing::clock::SimClock,
};

use super::world::{Node, registration};

#[test]
fn a_move_resumes_when_the_awaited_replica_joins_and_the_response_precedes_the_metadata() {
    let clock = Arc::new(SimClock::new(1_000));
    let [mut leader, awaited] = [1, 2].map(|id| Node::new(id, &clock, false));
    Arc::get_mut(&mut leader.settings).unwrap().min_insync_replicas = Some(2);
    let (led, followed) = (leader.make(0), awaited.make(0));

    let mut p = registration(1, 1);
    let (adding, removing) = (vec![NodeId(1)], vec![NodeId(3)]);
    p.set_exceptional(Exceptional { adding, removing, ..Exceptional::default() });
    p.isr = [NodeId(1), NodeId(3)].into();
    leader.learn(&led, &p);
    let mut schedule = Schedule::default();
    assert_eq!(schedule.run(&leader.table).syncs.len(), 0);

    awaited.learn(&followed, &p);
    awaited.catch_up(&followed, &leader, &led);
    let proposal = led.lock().isr_proposal(leader.now()).unwrap();
    p.isr = proposal.isr.iter().map(|(id, _)| *id).collect();
    p.partition_epoch = 2;
    let reply = CommittedIsr { leader_epoch: 1, partition_epoch: 2, isr: p.isr.to_vec() };
    led.lock().on_isr_response(&proposal, Ok(reply), leader.now());
    leader.learn(&led, &p);
    assert_eq!(schedule.run(&leader.table).syncs.len(), 1);
}
