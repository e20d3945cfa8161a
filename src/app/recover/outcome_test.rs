//! What is recovered from surveys that disagree.

use super::{Outcome, Survey, replicas::Replica, survey::Controller};
use crate::{
    base::{NodeId, Uuid},
    metadata::{
        History, Image, PartitionRegistration, Position, Record,
        features::{ELR_VERSION, METADATA_VERSION},
        loader::image_of,
        record::Partition,
    },
};

const T: Uuid = Uuid([7; 16]);

fn dir(node: i32) -> Uuid {
    Uuid([0x40 + node as u8; 16])
}

/// With topic `t` on these brokers, of which the first is in sync.
fn image(history: u8, (epoch, offset): (i32, i64), replicas: &[i32]) -> Image {
    let level = |name: &str, level| Record::FeatureLevel { name: name.into(), level };
    let history = History { generation: 0, id: Uuid([history; 16]) };
    let mut records = vec![level(METADATA_VERSION, 33), level(ELR_VERSION, 1), history.record()];
    if !replicas.is_empty() {
        let (ids, dirs): (Vec<_>, Vec<_>) = replicas.iter().map(|n| (NodeId(*n), dir(*n))).unzip();
        let state = PartitionRegistration::new(&ids, &dirs, &ids[..1]);
        records.push(Record::Topic { name: "t".into(), id: T });
        records.push(Record::Partition(Partition { topic_id: T, partition: 0, state }));
    }
    image_of(Position { epoch, offset }, records).unwrap()
}

/// Each log is a topic, its id, a partition, the last epoch and the end.
fn node(id: i32, image: &Image, logs: &[(&str, Uuid, i32, i32, i64)]) -> Survey {
    let replica =
        |&(topic, topic_id, partition, last_epoch, end): &(&str, Uuid, _, _, _)| Replica {
            topic: topic.to_owned(),
            topic_id: topic_id.0,
            partition,
            directory: dir(id).0,
            last_epoch,
            end,
            is_shelved: topic == "shelved",
        };
    let mut survey = Survey {
        node: id,
        cluster_id: "c".to_owned(),
        taken_ms: 1_800_000_000_000,
        controller: Some(Controller { directory: dir(id).0, ..Controller::default() }),
        log_dirs: vec![dir(id).0],
        replicas: logs.iter().map(replica).collect(),
        internal_partitions: [("__consumer_offsets".to_owned(), 50)].into(),
        ..Survey::default()
    };
    survey.set_image(image);
    survey
}

fn first(outcome: &Outcome, topic: &str) -> PartitionRegistration {
    (*outcome.metadata.image.topics().by_name(topic).unwrap().partitions[0]).clone()
}

#[test]
fn an_empty_history_with_higher_epochs_loses_and_every_counter_passes_it() {
    let (real, empty) = (image(1, (3, 90), &[1, 2]), image(2, (50, 700), &[]));
    let surveys = [node(1, &real, &[("t", T, 0, 4, 10)]), node(2, &empty, &[("t", T, 0, 6, 8)])];
    let outcome = Outcome::of(&surveys).unwrap();
    assert!(outcome.report[3].starts_with("metadata: from node 1"), "{:?}", outcome.report);
    let (p, recovered) = (first(&outcome, "t"), &outcome.metadata.image);
    assert!(p.needs_unclean_recovery());
    assert_eq!((p.last_known_elr(), p.leader_epoch), (&[NodeId(2)][..], 100_006));
    assert_eq!(recovered.position, Position { epoch: 100_050, offset: 1_000_000_700 });
    assert_eq!(recovered.next_producer_id(), 1_800_001_000_000_000);
    assert_eq!(Outcome::of(&surveys).unwrap().metadata, outcome.metadata);
    assert_ne!(Outcome::of(&surveys[..1]).unwrap().history, outcome.history);
}

#[test]
fn what_the_metadata_lacks_is_taken_from_the_disks() {
    let old = image(1, (3, 90), &[1]);
    let (new, offsets) = (Uuid([8; 16]), Uuid([10; 16]));
    let surveys = [
        node(1, &old, &[("new", new, 2, 0, 5)]),
        node(
            2,
            &old,
            &[("t", T, 0, 1, 20), ("t", T, 1, 0, 3), ("__consumer_offsets", offsets, 7, 0, 1)],
        ),
    ];
    let outcome = Outcome::of(&surveys).unwrap();
    let ends: Vec<_> = outcome.ends.iter().map(|(name, ends)| (&**name, ends.len())).collect();
    assert_eq!(ends, [("__consumer_offsets", 50), ("new", 3), ("t", 2)]);
    assert_eq!(*first(&outcome, "t").replicas, [NodeId(2)], "it was reassigned");
    let setting = |topic, key| outcome.metadata.image.topic_setting(topic, key, "");
    assert_eq!(setting("new", "retention.ms"), Some("-1"));
    assert_eq!(setting("__consumer_offsets", "cleanup.policy"), Some("compact"));
}

#[test]
fn a_partition_waits_for_its_only_in_sync_replica_or_is_named_as_lost() {
    let old = image(1, (3, 90), &[1, 2]);
    let behind = node(2, &old, &[("t", T, 0, 0, 5)]);
    let outcome = Outcome::of(std::slice::from_ref(&behind)).unwrap();
    assert_eq!(first(&outcome, "t").last_known_elr(), [NodeId(1)]);
    assert!(outcome.report.last().unwrap().starts_with("offline until"), "{:?}", outcome.report);

    let formatted = Survey { log_dirs: vec![dir(9).0], ..node(1, &old, &[]) };
    let outcome = Outcome::of(&[formatted, behind]).unwrap();
    assert_eq!(first(&outcome, "t").last_known_elr(), [NodeId(2)]);
    assert!(outcome.report.last().unwrap().starts_with("may be lost: records of t-0"));
}

#[test]
fn surveys_of_another_cluster_and_changed_files_are_rejected() {
    let own = node(1, &image(1, (3, 90), &[1]), &[]);
    let foreign = Survey { node: 2, cluster_id: "d".to_owned(), ..own.clone() };
    assert!(Outcome::of(&[own.clone(), foreign]).unwrap_err().contains("belongs to cluster"));

    let json = own.json();
    let text =
        format!("vltava-survey-1 {}\r\n{json}\r\n", crate::record::batch::crc32c(json.as_bytes()));
    assert_eq!(Survey::parse(&text), Ok(own));
    for cut in 0..text.trim_end().len() {
        assert!(Survey::parse(&text[..cut]).is_err(), "{cut}");
    }
}

#[test]
fn metadata_from_before_the_last_recovery_passes_the_counters_of_that_too() {
    let stale = Survey { generation: 1, ..node(1, &image(1, (3, 90), &[1]), &[]) };
    let outcome = Outcome::of(&[stale]).unwrap();
    assert_eq!(outcome.metadata.image.position, Position { epoch: 200_003, offset: 2_000_000_090 });
    assert_eq!((outcome.history.generation, first(&outcome, "t").leader_epoch), (2, 200_000));
}

#[test]
fn a_deleted_topic_that_the_metadata_lacks_stays_restorable() {
    let id = Uuid([8; 16]);
    let outcome =
        Outcome::of(&[node(1, &image(1, (3, 90), &[]), &[("shelved", id, 1, 0, 5)])]).unwrap();
    let recovered = &outcome.metadata.image;
    assert!(recovered.topics().is_empty() && outcome.ends.is_empty());
    let kept = &recovered.management().deleted()[&id];
    assert_eq!((&*kept.topic.name, kept.partitions.len()), ("shelved", 2));
    assert_eq!(recovered.features().format_level(), 5);
}

/// The live topics with their ids, and the ids of the deleted ones.
fn topics(surveys: &[Survey]) -> (Vec<(String, Uuid)>, Vec<Uuid>) {
    let image = Outcome::of(surveys).unwrap().metadata.image;
    assert!(image.holds_deletion());
    let mut live: Vec<_> = image.topics().iter().map(|t| (t.name.to_string(), t.id)).collect();
    live.sort();
    (live, image.management().deleted().keys().copied().collect())
}

#[test]
fn a_name_goes_to_the_topic_that_had_it_last() {
    let (old, again) = (image(1, (3, 90), &[1, 2]), Uuid([9; 16]));
    let named = |name: &str, id| (name.to_owned(), id);
    let (first, second) = (("t", T, 0, 0, 10), ("t", again, 0, 0, 60));
    let recreated = (vec![named("t", again)], vec![T]);
    // The old logs are trashed, removed, or on a broker that missed the deletion.
    assert_eq!(topics(&[node(1, &old, &[("shelved", T, 0, 0, 10), second])]), recreated);
    assert_eq!(topics(&[node(1, &old, &[]), node(2, &old, &[second])]), recreated);
    assert_eq!(topics(&[node(1, &old, &[second]), node(2, &old, &[first])]), recreated);
    // A broker that was out of sync may have a topic from before the metadata.
    assert_eq!(
        topics(&[node(1, &old, &[first]), node(2, &old, &[second])]),
        (vec![named("t", T), named("t-recovered-1", again)], vec![])
    );
    assert_eq!(topics(&[node(1, &old, &[("u", T, 0, 0, 10)])]), (vec![named("u", T)], vec![]));
}

#[test]
fn a_broker_that_missed_decisions_does_not_undo_them() {
    let (old, new) = (image(1, (3, 90), &[1, 2]), image(1, (3, 95), &[]));
    let missed_deletion = [node(1, &old, &[("t", T, 0, 0, 10)]), node(2, &new, &[])];
    assert_eq!(topics(&missed_deletion), (vec![], vec![T]));
    let missed_undelete =
        [node(1, &old, &[("t", T, 0, 0, 10)]), node(2, &old, &[("shelved", T, 0, 0, 10)])];
    assert_eq!(topics(&missed_undelete), (vec![("t".to_owned(), T)], vec![]));
}

/// With topic `t` deleted, but restorable.
fn with_deleted_topic(replicas: &[i32]) -> Image {
    use crate::metadata::management::{DeletedTopic, ManagementRecord};

    let (live, configs) = (image(1, (3, 90), replicas), std::sync::Arc::default());
    let kept = DeletedTopic {
        id: T,
        name: "t".into(),
        configs,
        deleted_ms: 1,
        expires_ms: 2,
        is_default: false,
    };
    let gone = [ManagementRecord::DeletedTopic(kept.into()).into(), Record::RemoveTopic { id: T }];
    image_of(live.position, live.to_records().chain(gone)).unwrap()
}

#[test]
fn a_restored_topic_gets_no_replica_on_a_broker_that_was_removed_before() {
    let (old, log) = (with_deleted_topic(&[1, 5]), [("t", T, 0, 2, 20)]);
    let replicas = |surveys: &[Survey]| first(&Outcome::of(surveys).unwrap(), "t").replicas;

    let surveys = [node(1, &old, &log), node(2, &old, &[]), node(3, &old, &log)];
    assert_eq!(*replicas(&surveys), [NodeId(1), NodeId(3)]);
    assert_eq!(*replicas(&surveys[..2]), [NodeId(1), NodeId(2)]);
    assert_eq!(*replicas(&surveys[..1]), [NodeId(1)]);

    // Unless only that broker was in sync.
    let old = with_deleted_topic(&[5, 1]);
    let surveys = [node(1, &old, &[("t", T, 0, 0, 5), ("t", T, 1, 0, 1)]), node(2, &old, &[])];
    assert_eq!(*replicas(&surveys), [NodeId(5), NodeId(1)]);
}

#[test]
fn a_topic_that_was_restored_and_deleted_again_keeps_what_the_disks_have() {
    let old = with_deleted_topic(&[1]);
    let logs = [("shelved", T, 0, 5, 20), ("shelved", T, 1, 0, 3)];

    let outcome = Outcome::of(&[node(1, &old, &[]), node(2, &old, &logs)]).unwrap();

    let kept = &outcome.metadata.image.management().deleted()[&T];
    assert_eq!((kept.partitions.len(), kept.last_epoch()), (2, 100_005));
    assert_eq!(*kept.partitions[0].replicas, [NodeId(2)]);
}

#[test]
fn a_deleted_topic_of_an_ended_mirror_is_an_ordinary_one() {
    let (live, resource) = (image(1, (3, 90), &[1]), crate::metadata::ConfigResource::topic("t"));
    let (key, value) = (crate::config::mirror::ORIGIN.to_owned(), Some(format!("{T}/0/0")));
    let origin = Record::Config { resource, key, value };
    let old = image_of(live.position, live.to_records().chain([origin])).unwrap();

    let outcome = Outcome::of(&[node(1, &old, &[("shelved", T, 0, 1_000_000, 5)])]).unwrap();

    assert!(outcome.metadata.image.management().deleted()[&T].topic.configs.is_empty());
}
