//! A cluster whose producer ids were exhausted by a forged mirror origin recovers.

use vltava_app::{
    base::NodeId,
    metadata::{Position, Record, VersionRange, features},
};

use super::world::World;

fn load(world: &mut World, record: Record) {
    let at = Position { offset: world.image().position.offset + 1, epoch: 1 };
    let update = world.loader.load_batch(at, &[record]).unwrap().unwrap();
    world.core.committed(&update.delta);
}

#[test]
fn exhausted_producer_ids_restart_once_all_nodes_are_upgraded() {
    let mut world = World::new();
    world.run("activate");
    world.run("register 1");
    load(&mut world, Record::ProducerIds { broker: NodeId(-1), epoch: -1, next: i64::MAX });
    world.run("ids 1");
    assert_eq!(world.image().next_producer_id(), i64::MAX, "broker 1 could not replay it");

    let registered = world.image().to_records().find(|r| matches!(r, Record::RegisterBroker(_)));
    let Some(Record::RegisterBroker(mut broker)) = registered else { panic!("{}", world.out) };
    broker.features = features::supported().map(|(name, range)| (name.into(), range)).collect();
    load(&mut world, Record::RegisterBroker(broker));
    for used in [1000, 2000] {
        world.run("ids 1");
        assert_eq!(world.image().next_producer_id(), (1 << 61) + used, "{}", world.out);
    }
    assert_eq!(world.image().features().level(features::RECORDS_VERSION), 2);
}

#[test]
fn a_fenced_broker_of_an_older_release_does_not_block_a_records_level() {
    let mut world = World::new();
    world.run("activate");
    world.run("register 1");
    let registered = world.image().to_records().find(|r| matches!(r, Record::RegisterBroker(_)));
    let Some(Record::RegisterBroker(mut broker)) = registered else { panic!("{}", world.out) };
    let older = |name| if name == features::RECORDS_VERSION { 1 } else { i16::MAX };
    broker.features = features::supported()
        .map(|(name, range)| {
            (name.into(), VersionRange { max: range.max.min(older(name)), ..range })
        })
        .collect();
    broker.fenced = true;
    load(&mut world, Record::RegisterBroker(broker));
    load(&mut world, Record::ProducerIds { broker: NodeId(-1), epoch: -1, next: i64::MAX });

    world.run("ids 1");

    assert_eq!(world.image().features().level(features::RECORDS_VERSION), 2, "{}", world.out);
}
