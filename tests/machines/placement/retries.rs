//! Does a broker's retry get the first reply from the next controller, and change nothing?

use bytes::Bytes;
use vltava_app::{
    base::{ErrorCode, Uuid},
    config::mirror::{ORIGIN, STAGE},
    controller::{
        Attempt,
        command::{SubmitBody, SubmitCommand},
    },
    pb::controller as pb,
};

use super::world::{World, assigned, numbers};

fn attempt(request: u8) -> Attempt {
    Attempt { request_id: Uuid([request; 16]), partial: None }
}

fn create(names: &[&str]) -> SubmitCommand {
    let topics = names.iter().map(|name| pb::CreatableTopic {
        name: (*name).to_owned(),
        num_partitions: 1,
        replication_factor: 1,
        configs: vec![pb::ConfigEntry { name: "retention.ms".into(), value: Some("7".into()) }],
        ..Default::default()
    });
    let describable = vec![names[0].to_owned()];
    let topics = topics.collect();
    SubmitCommand::CreateTopics(pb::CreateTopics { topics, describable, validate_only: false })
}

#[test]
fn a_retry_gets_the_first_reply_whatever_came_in_between() {
    let mut w = World::with(true, &[1, 2, 3]);
    w.create("old", &[&[1]]);
    let topic_ids = vec![Bytes::copy_from_slice(&w.topic_id("old").0)];
    let topics =
        vec![pb::CreatePartitionsTopic { name: "old".into(), count: 2, ..Default::default() }];
    let commands = [
        create(&["a", "b", "old"]),
        SubmitCommand::CreatePartitions(pb::CreatePartitions { topics, validate_only: false }),
        SubmitCommand::DeleteTopics(pb::DeleteTopics { topic_ids }),
        SubmitCommand::UnregisterBroker(pb::UnregisterBroker { broker_id: 3 }),
    ];
    let mut executed = Vec::new();
    for (command, request) in commands.into_iter().zip(1u8..) {
        let first = w.submit_once(attempt(request), command.clone());
        executed.push((request, command, first));
    }

    w.activate_from_snapshot();
    let offset = w.image().position.offset;
    for (request, command, first) in executed {
        assert_eq!(w.submit_once(attempt(request), command), pb::SubmitReply { offset, ..first });
    }

    let second = w.submit_once(attempt(9), create(&["a"]));
    let Some(SubmitBody::CreateTopics(body)) = &second.reply else { panic!("{second:?}") };
    assert_eq!(body.topics[0].error, i32::from(ErrorCode::TopicAlreadyExists.code()));
    assert_eq!(second.offset, offset, "a rejection writes nothing");
}

#[test]
fn a_retry_of_a_cancellation_that_waited_leaves_the_next_reassignment_alone() {
    let mut w = World::with(true, &[1, 2, 3]);
    w.create("t", &[&[1]]);
    w.reassign("t", 0, Some(&[2, 3]));
    w.isr("t", 0, &[1, 2]);
    w.hand_over(w.proposal("t", 0, &[], Some(2)));
    w.beat(2);
    let partitions = vec![pb::ReassignablePartition { partition: 0, replicas: None }];
    let cancel = SubmitCommand::AlterPartitionReassignments(pb::AlterPartitionReassignments {
        topics: vec![pb::ReassignableTopic { topic: "t".into(), partitions }],
        allow_replication_factor_change: true,
    });

    let waiting = w.submit_once(attempt(1), cancel.clone());
    assert_eq!(w.confirm("t", 0), ErrorCode::None);
    assert_eq!(w.led("t", 0), (1, vec![1], vec![]));

    w.reassign("t", 0, Some(&[3]));
    w.activate_from_snapshot();
    assert_eq!(w.submit_once(attempt(1), cancel.clone()).reply, waiting.reply);
    assert_eq!(numbers(w.partition("t", 0).removing()), [1]);

    // Only the first attempt itself continues.
    w.submit_once(Attempt { partial: Some(waiting), ..attempt(1) }, cancel);
    assert_eq!(numbers(w.partition("t", 0).removing()), [3]);
}

#[test]
fn a_mirror_topic_is_recreated_only_when_all_brokers_have_deleted_it() {
    let mut w = World::with(true, &[1, 2]);
    w.set("", STAGE, "copying");
    let id = Uuid([5; 16]);
    let origin = format!("{id}/0/0");
    let topic = || assigned("t", &[&[1, 2]], &[(ORIGIN, &origin)]);
    assert_eq!(w.create_with(topic()).0, ErrorCode::None);

    let topic_ids = vec![id.0.to_vec().into()];
    w.submit(SubmitCommand::DeleteTopics(pb::DeleteTopics { topic_ids }));
    w.beat(1);
    assert_eq!(w.create_with(topic()).0, ErrorCode::TopicAlreadyExists);
    w.live(20_000, &[1]);
    assert!(w.create_with(topic()).1.unwrap().contains("Broker 2"), "although it is fenced");
    w.beat(2);
    assert_eq!(w.create_with(topic()).0, ErrorCode::None);
}

#[test]
fn a_recreated_mirror_topic_waits_for_the_brokers_that_get_its_replicas() {
    let mut w = World::with(true, &[1, 2, 3]);
    w.set("", STAGE, "copying");
    let id = Uuid([5; 16]);
    let origin = format!("{id}/0/0");
    let topic = |replicas: &[i32]| assigned("t", &[replicas], &[(ORIGIN, &origin)]);
    w.create_with(topic(&[1, 2]));

    let topic_ids = vec![id.0.to_vec().into()];
    w.submit(SubmitCommand::DeleteTopics(pb::DeleteTopics { topic_ids }));
    w.beat(1);

    let rejection = w.create_with(topic(&[1, 3])).1.unwrap();
    assert!(rejection.contains("Broker 3"), "it may have had a replica earlier");
    assert_eq!(w.create_with(topic(&[1])).0, ErrorCode::None);
}

#[test]
fn a_compacted_mirror_topic_waits_for_a_broker_that_the_next_controller_has_not_heard() {
    let mut w = World::with(true, &[1, 2]);
    w.set("", STAGE, "copying");
    let topic = |name, id, policy| {
        let origin = format!("{}/0/0", Uuid([id; 16]));
        assigned(name, &[&[1, 2]], &[(ORIGIN, &origin), ("cleanup.policy", policy)])
    };
    assert_eq!(w.create_with(topic("t", 5, "compact")).0, ErrorCode::None);
    let topic_ids = vec![vec![5; 16].into()];
    w.submit(SubmitCommand::DeleteTopics(pb::DeleteTopics { topic_ids }));

    w.activate_from_snapshot();
    w.beat(1);

    assert!(w.create_with(topic("t", 5, "compact")).1.unwrap().contains("Broker 2"));
    assert_eq!(w.create_with(topic("plain", 6, "delete")).0, ErrorCode::None);
    w.beat(2);
    assert_eq!(w.create_with(topic("t", 5, "compact")).0, ErrorCode::None);
}

#[test]
fn a_compacted_replica_is_not_assigned_to_a_broker_that_may_have_an_old_log() {
    let mut w = World::with(true, &[1, 2]);
    w.create_keys("t", &[&[1]], &[("cleanup.policy", "compact")]);
    w.create("plain", &[&[1]]);
    w.live(20_000, &[1]);

    for (topic, replicas) in [("t", vec![1]), ("plain", vec![1, 2])] {
        w.reassign(topic, 0, Some(&[1, 2]));
        assert_eq!(numbers(&w.partition(topic, 0).replicas), replicas, "{topic}");
    }

    w.beat(2);
    w.reassign("t", 0, Some(&[1, 2]));
    assert_eq!(numbers(w.partition("t", 0).adding()), [2]);
}
