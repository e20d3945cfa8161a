//! A broker that was paused applies many metadata records as one delta. Does it end in the same state?

use std::sync::Arc;

use vltava_app::{
    base::{NodeId, TopicPartition, Uuid},
    metadata::{Delta, Image, PartitionRegistration, Record, record::Partition},
    testing::clock::SimClock,
};

use crate::follower::world::{Node, produce};

fn image_with(topic_id: Uuid) -> Image {
    let broker = [NodeId(1)];
    let state = PartitionRegistration::new(&broker, &[Uuid([9; 16])], &broker);
    let mut delta = Delta::new(&Image::default());
    delta.replay(&Record::Topic { name: "t".into(), id: topic_id }, 0).unwrap();
    delta.replay(&Record::Partition(Partition { topic_id, partition: 0, state }), 0).unwrap();
    delta.image().clone()
}

#[test]
fn a_deleted_topic_goes_before_its_successor_comes_whatever_their_ids() {
    for ids in [[3, 4], [4, 3]] {
        let [old_id, new_id] = ids.map(|byte| Uuid([byte; 16]));
        let (old, new) = (image_with(old_id), image_with(new_id));
        let node = Node::new(1, &Arc::new(SimClock::new(1_000)), false);
        let mut settings = |_: &str| Arc::clone(&node.settings);
        node.table.publish(&Delta::between(&Image::default(), &old), &old, &mut settings);
        produce(&node, &node.table.by_id(old_id, 0).unwrap(), 3, 10, 1);

        let published = node.table.publish(&Delta::between(&old, &new), &new, &mut settings);
        let leads: Vec<_> =
            published.leadership_changes.iter().map(|change| change.leads).collect();
        assert_eq!(leads, [false, true], "a coordinator must resign before it is elected");

        produce(&node, &node.table.by_id(new_id, 0).unwrap(), 1, 10, 2);
        let log_dir = &node.table.dirs()[0].log_dir;
        assert_eq!(log_dir.topic_id(&TopicPartition::new("t", 0)).unwrap(), Some(new_id));
        let entries = log_dir.fs().read_dir(log_dir.path()).unwrap();
        assert!(entries.iter().all(|entry| !entry.name.ends_with("-stray")), "{entries:?}");
    }
}
