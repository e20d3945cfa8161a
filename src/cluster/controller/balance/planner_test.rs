//! Plans for generated clusters.

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::{
    capacity::Disk,
    model::{Broker, Dir, Load, Model, Partition, Place, State},
    planner::{Change, Obstacle, Plan, Scope, plan},
    sizes::SizeVariation,
};
use crate::{
    base::{NodeId, Uuid},
    metadata::management::Goal,
};

const GIB: u64 = 1 << 30;

fn dir(n: usize, disk: usize) -> Dir {
    let id = Uuid((n as u128 + 1000).to_be_bytes());
    Dir { id, disk, is_reported: true, ..Dir::default() }
}

/// `brokers` in `racks`; the partitions are on the first `filled` of them, one after the other.
fn cluster((brokers, filled): (usize, usize), racks: usize, partitions: usize, seed: u64) -> Model {
    let (mut model, mut rng) = (Model::default(), StdRng::seed_from_u64(seed));
    model.brokers.extend((0..brokers).map(|n| Broker {
        rack: Some(n % racks),
        state: State::Up,
        dirs: vec![dir(n, 0)],
        disks: vec![Disk { total: 1 << 50, ..Disk::default() }],
        ..Broker::new(NodeId(n as i32))
    }));
    for n in 0..partitions {
        let places = (n..n + 3).map(|at| Place { broker: at % filled, dir: Some(0) }).collect();
        let bytes = rng.random_range(1..20_u64).pow(2) * GIB / 100;
        let key = (Uuid::ONE, n as i32);
        model.add(Partition {
            key,
            places,
            bytes,
            variation: SizeVariation::default(),
            traffic: 0,
            move_blocker: None,
        });
    }
    model.brokers.iter_mut().for_each(|b| b.disks[0].used = b.dirs[0].bytes);
    model
}

fn copied(plan: &Plan) -> u64 {
    plan.steps.iter().map(|step| step.bytes * step.receivers().len() as u64).sum()
}

fn assert_even(model: &Model, what: &str) {
    let up: Vec<_> =
        model.brokers.iter().filter(|b| b.state == State::Up).map(|b| b.load).collect();
    for of in [|l: &Load| l.replicas, |l: &Load| l.bytes, |l: &Load| l.leaders] {
        let mean = up.iter().map(of).sum::<u64>() as f64 / up.len() as f64;
        let worst = up.iter().map(|load| (of(load) as f64 - mean).abs()).fold(0.0, f64::max);
        assert!(worst <= (mean / 10.0).max(1.0), "{what}: {up:?}");
    }
}

#[test]
fn a_cluster_grows_and_shrinks_with_few_moves_and_then_rests() {
    for seed in 0..40 {
        let what = format!("seed {seed}");
        let model = cluster((5, 3), 1, 30 + seed as usize * 10, seed);
        let total: u64 = model.brokers.iter().map(|b| b.load.bytes).sum();
        let grown = plan(model, Scope::Run);
        assert_even(&grown.after, &what);
        assert!(copied(&grown) as f64 <= total as f64 * 0.4 * 1.2, "{what}");
        assert_eq!(plan(grown.after.clone(), Scope::Run).steps, [], "{what}");

        let mut model = grown.after;
        model.brokers[3..].iter_mut().for_each(|b| b.state = State::Leaving);
        let necessary: u64 = model.brokers[3..].iter().map(|b| b.load.bytes).sum();
        let shrunk = plan(model, Scope::Drain);
        assert_eq!((copied(&shrunk), &shrunk.obstacles[..]), (necessary, &[][..]), "{what}");
        assert_even(&shrunk.after, &what);
    }
}

#[test]
fn a_hundred_brokers_with_200000_replicas_are_planned() {
    let grown = plan(cluster((100, 60), 4, 66_667, 1), Scope::Run);
    assert_even(&grown.after, "100 brokers");
    assert_eq!(plan(grown.after, Scope::Run).steps, []);
}

#[test]
fn racks_come_first_and_are_never_given_up() {
    let mut model = cluster((6, 3), 1, 60, 2);
    model.brokers.iter_mut().enumerate().for_each(|(n, b)| b.rack = Some(n / 2));
    let planned = plan(model, Scope::Run);
    assert_eq!(planned.steps[0].goal, Goal::Racks);
    for p in &planned.after.partitions {
        let mut racks: Vec<_> = p.places.iter().map(|place| place.broker / 2).collect();
        racks.sort_unstable();
        assert_eq!(racks, [0, 1, 2]);
    }
    assert_even(&planned.after, "racks");
}

#[test]
fn a_full_disk_is_relieved_within_its_broker() {
    let mut model = cluster((3, 3), 1, 60, 3);
    let used = model.brokers[0].disks[0].used;
    model.brokers[0].disks[0].total = used / 95 * 100;
    model.brokers[0].dirs.push(dir(9, 1));
    model.brokers[0].disks.push(Disk { total: used, ..Disk::default() });
    let planned = plan(model, Scope::Run);
    assert_eq!(planned.steps[0].goal, Goal::FullDisk);
    assert!(planned.steps.iter().all(|s| matches!(s.change, Change::Directory(NodeId(0), _))));
    let [first, second] = &planned.after.brokers[0].dirs[..] else { panic!() };
    assert!(first.bytes.abs_diff(second.bytes) < used / 8, "{first:?} {second:?}");
}

#[test]
fn busy_leaders_are_spread_without_a_copy() {
    let mut model = cluster((3, 3), 1, 60, 4);
    for at in (0..60).step_by(3) {
        model.count(at, u64::saturating_sub);
        model.partitions[at].traffic = 1 << 20;
        model.count(at, u64::saturating_add);
    }
    let planned = plan(model, Scope::Run);
    assert_eq!(copied(&planned), 0);
    assert!(planned.after.brokers.iter().all(|b| (6..=7).contains(&(b.load.traffic >> 20))));
    assert_even(&planned.after, "traffic");
}

#[test]
fn obstacles_are_named_and_nothing_moves_past_them() {
    let mut few = cluster((3, 3), 1, 5, 5);
    few.brokers[0].state = State::Leaving;
    let planned = plan(few, Scope::Drain);
    assert!(
        planned.steps.is_empty() && matches!(planned.obstacles[0], Obstacle::TooFewBrokers(..))
    );

    let mut full = cluster((4, 3), 1, 5, 5);
    full.brokers[0].state = State::Leaving;
    full.brokers[3].disks[0].used = full.brokers[3].disks[0].total;
    let planned = plan(full, Scope::Drain);
    assert!(planned.steps.is_empty() && matches!(planned.obstacles[0], Obstacle::NoSpace(..)));

    let mut down = cluster((5, 3), 1, 30, 5);
    down.brokers[1].state = State::Down;
    assert_eq!(plan(down, Scope::Run).steps, [], "a broker that is expected back");
}
