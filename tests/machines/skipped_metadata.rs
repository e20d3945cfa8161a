//! A broker that was paused applies many metadata records as one delta. Does it end in the same state?

use std::sync::Arc;

use vltava_app::{
    base::{ErrorCode, NodeId, TopicPartition, Uuid},
    coordinator::{
        Client, Settings,
        group::{
            calls::{Call, Reply},
            offsets::calls::{CommitCall, CommitPartition, CommitTopic, FetchCall},
            share::calls::ShareHeartbeatCall,
        },
    },
    metadata::{
        Delta, Image, PartitionRegistration, Record,
        features::{RECORDS_VERSION, RECORDS_VERSION_MANAGEMENT},
        management::{DeletedTopic, ManagementRecord},
        record::Partition,
    },
    testing::clock::SimClock,
};

use crate::{
    follower::world::{Node, produce},
    group_world::World,
};

fn creation(name: &str, topic_id: Uuid) -> [Record; 2] {
    let broker = [NodeId(1)];
    let state = PartitionRegistration::new(&broker, &[Uuid([9; 16])], &broker);
    [
        Record::Topic { name: name.into(), id: topic_id },
        Record::Partition(Partition { topic_id, partition: 0, state }),
    ]
}

fn image_with(topic_id: Uuid) -> Image {
    let mut delta = Delta::new(&Image::default());
    for record in creation("t", topic_id) {
        delta.replay(&record, 0).unwrap();
    }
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

#[test]
fn a_replica_on_a_new_disk_fetches_only_once_the_metadata_has_its_directory() {
    let node = Node::new(1, &Arc::new(SimClock::new(1_000)), false);
    let (topic_id, brokers) = (Uuid([3; 16]), [NodeId(2), NodeId(1)]);
    let mut before = Image::default();
    for (dir, leader) in [(Uuid([77; 16]), None), (node.table.dirs()[0].id, Some(NodeId(2)))] {
        let state = PartitionRegistration::new(&brokers, &[Uuid([9; 16]), dir], &brokers[..1]);
        let mut delta = Delta::new(&Image::default());
        delta.replay(&Record::Topic { name: "t".into(), id: topic_id }, 0).unwrap();
        delta.replay(&Record::Partition(Partition { topic_id, partition: 0, state }), 0).unwrap();

        let (image, mut settings) = (delta.image().clone(), |_: &str| Arc::clone(&node.settings));
        let published = node.table.publish(&Delta::between(&before, &image), &image, &mut settings);
        assert_eq!(published.following.iter().map(|f| f.leader).collect::<Vec<_>>(), [leader]);
        before = image;
    }
}

/// A shard in which group `g` has offset 42 of topic `t` without a topic id, and share group `s`
/// has state of that topic.
fn shard_with_readers(id: Uuid) -> World {
    let mut world = World::new(Settings::default());
    let level = RECORDS_VERSION_MANAGEMENT;
    world.metadata(&[Record::FeatureLevel { name: RECORDS_VERSION.into(), level }]);
    world.metadata(&creation("t", id));

    let partitions =
        vec![CommitPartition { partition: 0, offset: 42, leader_epoch: -1, metadata: "".into() }];
    world.call(Call::Commit(CommitCall {
        group: "g".into(),
        generation: -1,
        member_id: "".into(),
        instance_id: None,
        retention_ms: None,
        knows_group_id_not_found: true,
        topics: vec![CommitTopic { name: "t".into(), topic_id: Uuid::ZERO, partitions }],
    }));

    world.call(Call::ShareHeartbeat(Box::new(ShareHeartbeatCall {
        group: "s".into(),
        client: Client::default(),
        member_id: "m".into(),
        epoch: 0,
        rack: None,
        topics: Some([Arc::<str>::from("t")].into()),
    })));
    let asked = world.initializations.pop().unwrap();
    world.step(|shard, now, out| {
        shard.shares_initialized(asked.id, vec![ErrorCode::None], now, out);
    });
    world
}

/// All offsets of group `g`, as `topic@offset`.
fn offsets(world: &mut World) -> Vec<String> {
    world.call(Call::Fetch(FetchCall {
        group: "g".into(),
        member_id: None,
        member_epoch: -1,
        topics: None,
        require_stable: false,
    }));
    let Some((_, Reply::Fetch(reply))) = world.replies.pop() else { panic!("no response") };
    reply.topics.iter().map(|t| format!("{}@{}", t.name, t.partitions[0].offset)).collect()
}

#[test]
fn offsets_follow_a_restored_topic_once_their_log_has_enough_replicas() {
    let id = Uuid([3; 16]);
    for is_loading in [true, false] {
        let mut world = shard_with_readers(id);
        let configs = Arc::default();
        let (deleted_ms, expires_ms, is_default) = (1, 2, true);
        let kept =
            DeletedTopic { id, name: "t".into(), configs, deleted_ms, expires_ms, is_default };
        world.metadata(&[
            Record::Management(ManagementRecord::DeletedTopic(Arc::new(kept))),
            Record::RemoveTopic { id },
        ]);
        world.call(Call::TopicsDeleted(vec![("t".into(), id)]));
        world.metadata(&creation("u", id));
        world.metadata(&[Record::Management(ManagementRecord::ForgetDeletedTopic(id))]);

        world.refuse = Some(ErrorCode::NotEnoughReplicas);
        match is_loading {
            true => world.load(),
            false => _ = world.call(Call::TopicsDeleted(Vec::new())),
        }
        assert!(offsets(&mut world).is_empty());

        world.refuse = None;
        world.advance(1000);
        assert_eq!(offsets(&mut world), ["u@42"]);
    }
}

#[test]
fn a_topic_that_one_delta_restores_under_another_name_keeps_its_offsets_and_share_state() {
    let id = Uuid([3; 16]);
    let has_share_state =
        |world: &World| world.shard.as_ref().unwrap().initialized_shares("s").contains_key(&id);

    for is_name_reused in [false, true] {
        let mut world = shard_with_readers(id);
        assert_eq!(offsets(&mut world), ["t@42"]);

        let configs = Arc::default();
        let kept = DeletedTopic {
            id,
            name: "t".into(),
            configs,
            deleted_ms: 1,
            expires_ms: 2,
            is_default: false,
        };
        let mut records = vec![
            Record::Management(ManagementRecord::DeletedTopic(Arc::new(kept))),
            Record::RemoveTopic { id },
        ];
        records.extend(creation("u", id));
        records.push(Record::Management(ManagementRecord::ForgetDeletedTopic(id)));
        if is_name_reused {
            records.extend(creation("t", Uuid([4; 16])));
        }
        world.metadata(&records);
        world.call(Call::TopicsDeleted(vec![("t".into(), id)]));
        assert_eq!(offsets(&mut world), ["u@42"]);
        assert!(has_share_state(&world));

        world.load();
        assert_eq!(offsets(&mut world), ["u@42"], "the move is in the log");
        assert!(has_share_state(&world));

        world.metadata(&[Record::RemoveTopic { id }]);
        world.call(Call::TopicsDeleted(vec![("u".into(), id)]));
        assert!(offsets(&mut world).is_empty());
        assert!(!has_share_state(&world), "a deletion for good purges it");
    }
}
