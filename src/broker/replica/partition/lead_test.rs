//! What a leader keeps through changes of its role and of the metadata.

use std::{path::Path, sync::Arc, time::Duration};

use super::{Partition, leader::CommittedIsr};
use crate::{
    base::{ErrorCode, LeaderEpoch, Mono, NodeId, Now, TopicPartition, Uuid, ports::Fs as _},
    log::{FileCache, Log, LogConfig, LogDir, LogInit, Recovery, integrity::Expected},
    metadata::{PartitionRegistration, topics::Exceptional},
    record::Rules,
    replica::{
        brokers::Brokers,
        quota::ThrottledReplicas,
        settings::{PartitionSettings, Writers},
        succession::Successor,
    },
    testing::{batches::Batch, fs::SimFs},
};

fn ids(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().map(|id| NodeId(*id)).collect()
}

/// The replica on broker 1, with one uncommitted record of leader epoch 1.
fn replica(min_insync_replicas: usize) -> Partition {
    let config = Arc::new(LogConfig::default());
    let settings = PartitionSettings {
        rules: Rules::default(),
        log: Arc::clone(&config),
        min_insync_replicas: Some(min_insync_replicas),
        lag_max: Duration::from_secs(30),
        followers_serve: false,
        writers: Writers::Clients,
        unclean_leader_election: false,
        throttled: ThrottledReplicas::default(),
    };

    let fs = SimFs::new(1);
    fs.create_dir_all(Path::new("/d")).unwrap();
    let dir = LogDir::open(Arc::new(fs), Path::new("/d"), Arc::new(FileCache::new(16))).unwrap();
    let id = TopicPartition::new("t", 0);
    let mut log = Log::create(dir.0, id, Some(Uuid([1; 16])), config, Now::default());
    log.append_follower(&Batch::of(1, 100, 0).at(0, 1).bytes(), 1, Now::default()).unwrap();
    Partition::new(Brokers::new(NodeId(1)), log, Arc::new(settings), 0)
}

/// A partition on `replicas`, led by the first of `isr`.
fn registered(
    replicas: &[i32],
    isr: &[i32],
    elr: &[i32],
    epoch: LeaderEpoch,
) -> PartitionRegistration {
    let dirs = vec![Uuid::ZERO; replicas.len()];
    let mut p = PartitionRegistration::new(&ids(replicas), &dirs, &ids(replicas));
    p.isr = ids(isr).into();
    p.leader = p.isr.first().copied();
    (p.leader_epoch, p.partition_epoch) = (epoch, epoch);
    p.set_exceptional(Exceptional { elr: ids(elr), ..Exceptional::default() });
    p
}

#[test]
fn a_leader_that_is_elected_again_still_protects_what_it_acknowledged() {
    let (mut partition, now) = (replica(2), Now::default());
    partition.lead(&registered(&[1, 2], &[1], &[2], 1), now);
    assert_eq!(partition.left_behind(), None, "nothing is acknowledged");
    assert!(partition.await_leader_ack(0, now.mono).is_none());

    partition.follow(&registered(&[1, 2], &[], &[1, 2], 2));
    partition.lead(&registered(&[1, 2], &[1], &[2], 3), now);
    assert_eq!(partition.left_behind(), Some(ids(&[2])));
}

#[test]
fn a_successor_below_the_minimum_protects_its_records_from_a_third_replica() {
    let (mut partition, now) = (replica(3), Now::default());
    partition.follow(&registered(&[1, 2, 3], &[2, 1], &[3], 1));
    partition.lead(&registered(&[1, 2, 3], &[1], &[2, 3], 2), now);
    assert_eq!(partition.left_behind(), Some(ids(&[3])));

    assert!(partition.await_leader_ack(0, now.mono).is_none());
    assert_eq!(partition.left_behind(), Some(ids(&[2, 3])));
}

#[test]
fn a_successor_leaves_nobody_behind_if_only_its_predecessor_is_eligible() {
    let mut partition = replica(2);
    partition.follow(&registered(&[1, 2, 3], &[2, 1], &[], 1));
    partition.lead(&registered(&[1, 2, 3], &[1], &[2], 2), Now::default());
    assert_eq!(partition.left_behind(), None);
}

#[test]
fn a_leader_gives_way_only_to_another_in_a_later_epoch_and_until_its_next_one() {
    let (mut partition, now) = (replica(2), Now::default());
    let led = registered(&[1, 2], &[1, 2], &[], 2);
    partition.lead(&led, now);
    let reports = [(Some(2), 1), (Some(2), 2), (Some(1), 3), (Some(2), 3), (None, 3)];
    let proofs = reports.map(|(leader, epoch)| {
        partition.is_succeeded_by(Successor { leader: leader.map(NodeId), epoch })
    });
    assert_eq!(proofs, [false, false, false, true, true]);

    let rejected = Err(ErrorCode::NotLeaderOrFollower);
    let mut producer = partition.await_committed(0).unwrap();
    assert!(partition.give_way());
    assert_eq!(producer.try_recv(), Ok(Some(Err(ErrorCode::NotLeaderOrFollower))));
    assert_eq!([partition.check_leader(-1), partition.check_replica(2)], [rejected; 2]);

    partition.lead(&PartitionRegistration { partition_epoch: 3, ..led }, now);
    assert_eq!(partition.check_leader(-1), rejected, "that metadata precedes the election");
    partition.lead(&registered(&[1, 2], &[1, 2], &[], 4), now);
    assert_eq!(partition.check_leader(-1), Ok(()));
}

/// A partition of broker 1 whose expansion to broker 2 is cancelled.
fn reverting(isr: &[i32], elr: &[i32], partition_epoch: i32) -> PartitionRegistration {
    let mut p = PartitionRegistration { partition_epoch, ..registered(&[1, 2], isr, &[], 1) };
    let (adding, removing) = (ids(&[2]), ids(&[2]));
    p.set_exceptional(Exceptional { adding, removing, elr: ids(elr), ..Exceptional::default() });
    p
}

#[test]
fn a_leader_commits_nothing_that_an_eligible_replica_of_a_cancelled_move_lacks() {
    let (mut partition, now) = (replica(2), Now::default());
    partition.lead(&reverting(&[1, 2], &[], 1), now);
    partition.lead(&reverting(&[1], &[2], 2), now);
    assert_eq!(partition.high_watermark(), 0);

    partition.lead(&reverting(&[1], &[], 3), now);
    assert_eq!(partition.high_watermark(), 1);
}

#[test]
fn after_its_own_shrink_of_a_cancelled_move_a_leader_waits_to_see_the_elr() {
    for (elr, committed) in [(vec![2], 0), (vec![], 1)] {
        let mut partition = replica(2);
        partition.lead(&reverting(&[1, 2], &[], 1), Now::default());

        let later = Now { mono: Mono(0).after_ms(60_000), wall_ms: 60_000 };
        let proposal = partition.isr_proposal(later).unwrap();
        let result = CommittedIsr { leader_epoch: 1, partition_epoch: 2, isr: ids(&[1]) };
        partition.on_isr_response(&proposal, Ok(result), later);
        assert_eq!(partition.high_watermark(), 0);

        partition.lead(&reverting(&[1], &elr, 2), later);
        assert_eq!(partition.high_watermark(), committed, "{elr:?}");
    }
}

#[test]
fn a_producer_whose_last_batch_may_be_corrupt_waits_for_the_repair() {
    let fs = SimFs::new(1);
    fs.create_dir_all(Path::new("/d")).unwrap();
    let dir = LogDir::open(Arc::new(fs), Path::new("/d"), Arc::new(FileCache::new(16))).unwrap();
    let init = LogInit {
        tp: TopicPartition::new("t", 0),
        topic_id: Some(Uuid([1; 16])),
        config: Arc::default(),
        log_start: 0,
        first_dirty: None,
        recovery: Recovery::Unclean { recovery_point: 0 },
    };
    let expected = Expected { start: Some(0), end: 2, acknowledged: 2, ..Expected::default() };
    let mut partition = replica(1);
    partition.log = Log::open_expecting(dir.0, init, expected, Now::default()).unwrap();
    partition.lead(&registered(&[1, 2], &[1], &[], 2), Now::default());

    let mut produce = |batch: Batch, seconds| {
        let now = Now { mono: Mono(0).after(Duration::from_secs(seconds)), wall_ms: 0 };
        let done =
            partition.produce(&batch.bytes().into(), None, true, 11, now, &mut Default::default());
        done.map(|receipt| receipt.base_offset).map_err(|rejection| rejection.code)
    };
    assert_eq!(produce(Batch::of(2, 10, 0).by(7, 0, 0), 1), Err(ErrorCode::KafkaStorageError));
    assert_eq!(produce(Batch::of(2, 10, 0), 1), Ok(2), "without idempotence");
    assert_eq!(produce(Batch::of(2, 10, 0).by(7, 0, 0), 30), Ok(4), "the other replica stays down");
}
