//! Planned changes lose no `acks=1` record. A frozen follower stays in the ISR, as one does that is
//! cut off from its leader alone.

use std::{
    thread::{scope, sleep},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use vltava_app::{
    base::ErrorCode,
    testing::batches::Batch,
    wire::{
        api::{
            offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
            partitions::ElectLeadersRequest,
            produce::ProduceRequest,
        },
        safe_copy::{SyncReplica, SyncRequest},
    },
};

use crate::{
    harness::{Cluster, Node, WAIT_TIMEOUT, eventually, requests},
    healing::{assert_fails, tool},
};

/// More than one fetch brings.
pub(super) const RECORDS: i64 = 8;

/// Writes [`RECORDS`] of 500 KB with `acks=1`.
pub(super) fn write(leader: &Node) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    let batch = Batch::of(1, 500_000, i64::try_from(now).unwrap());
    let request = ProduceRequest { acks: 1, ..requests::produce("t", &batch, None) };
    for _ in 0..RECORDS {
        let response = leader.call(&request, 12);
        assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::None);
    }
}

#[track_caller]
fn assert_leads_with_all_records(node: &Node) {
    eventually("it leads", || node.partition("t", 0).is_some_and(|p| p.leader_id == node.id));
    assert_eq!(log_end(node), RECORDS);
}

fn log_end(node: &Node) -> i64 {
    let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "t".to_owned(), partitions }];
    // This replica id gets the log end instead of the high watermark.
    let request = ListOffsetsRequest { replica_id: -2, topics, ..Default::default() };
    node.call(&request, 6).topics[0].partitions[0].offset
}

#[test]
fn an_election_waits_until_the_preferred_replica_has_caught_up() {
    let cluster = Cluster::with_brokers(2, "");
    let [leader, preferred] = [2, 3].map(|id| cluster.node(id));
    leader.place("t", &[&[2, 3]]);
    leader.reassign("t", &[3, 2]);
    preferred.freeze();
    write(leader);

    scope(|scope| {
        let request =
            ElectLeadersRequest { topic_partitions: None, timeout_ms: 30_000, election_type: 0 };
        let election = scope.spawn(move || leader.call(&request, 2));
        sleep(Duration::from_secs(1));
        let meanwhile = leader.partition("t", 0).unwrap().leader_id;
        preferred.thaw();

        let result = &election.join().unwrap().replica_election_results[0].partition_result[0];
        assert_eq!((meanwhile, result.error_code), (2, ErrorCode::None));
    });
    assert_eq!(leader.partition("t", 0).unwrap().leader_id, 3, "by the time of the response");
    assert_leads_with_all_records(preferred);
}

#[test]
fn a_stop_hands_over_to_the_follower_that_has_everything() {
    let mut cluster = Cluster::with_brokers(3, "");
    cluster.node(2).place("t", &[&[2, 3, 4]]);
    cluster.node(3).freeze();
    write(cluster.node(2));

    cluster.node(2).terminate();
    eventually("the leader changes", || cluster.node(4).partition("t", 0).unwrap().leader_id != 2);
    cluster.node(3).thaw();
    assert_leads_with_all_records(cluster.node(4));
    assert!(cluster.node_mut(2).ended().success());
    assert_eq!(cluster.node(2).log_lines("at risk"), [""; 0]);
}

#[test]
fn a_stop_without_a_successor_logs_the_offsets_at_risk() {
    let mut cluster = Cluster::with_brokers(2, "");
    cluster.node(2).place("t", &[&[2, 3]]);
    cluster.node(3).freeze();
    write(cluster.node(2));

    cluster.node(2).terminate();
    cluster.node(2).await_log("offsets 0 to 7 at risk: the replicas on brokers [3] lack them");
    cluster.node(3).thaw();
    assert!(cluster.node_mut(2).ended().success());
}

/// The high watermark is 0, so every replica is in sync with its first fetch.
fn below_min_isr(brokers: usize, settings: &str) -> Cluster {
    let mut cluster = Cluster::with_brokers(brokers, &format!("min.insync.replicas=2\n{settings}"));
    cluster.node(2).place("t", &[&[2, 3]]);
    cluster.node_mut(3).kill();
    eventually("the ISR shrinks", || cluster.node(2).partition("t", 0).unwrap().isr_nodes == [2]);
    write(cluster.node(2));
    cluster
}

#[test]
fn a_move_below_min_isr_takes_the_records_above_the_high_watermark() {
    let cluster = below_min_isr(3, "");
    cluster.node(2).reassign("t", &[4]);
    assert_leads_with_all_records(cluster.node(4));
}

#[test]
fn a_move_that_would_end_below_min_isr_waits_until_that_is_lowered() {
    let cluster = below_min_isr(3, "");
    let leader = cluster.node(2);
    leader.reassign("t", &[4, 3]);
    leader.await_log("fewer than min.insync.replicas of its target replicas are in sync");
    assert_eq!(leader.partition("t", 0).unwrap().leader_id, 2);

    tool(leader, "configs --alter --topic t --add-config min.insync.replicas=1").unwrap();
    assert_leads_with_all_records(cluster.node(4));
}

#[test]
fn safe_to_stop_does_not_trust_a_member_of_the_isr_that_is_behind() {
    // Each of its fetches waits for more bytes than there are, and brings one record.
    let slow = "replica.fetch.max.bytes=1\nreplica.fetch.min.bytes=100000000\n\
                replica.fetch.response.max.bytes=200000000\nreplica.fetch.wait.max.ms=1000\n";
    let mut cluster = below_min_isr(2, slow);
    cluster.node_mut(3).restart();
    let leader = cluster.node(2);
    eventually("the ISR grows", || leader.partition("t", 0).unwrap().isr_nodes.len() == 2);

    let send = || tool(leader, "safe-to-stop 2 --allow-unavoidable");
    assert_fails(send(), "t-0 may lose records: broker 3 lacks the leader's last");
    eventually("it has caught up", || send().is_ok());
    cluster.node_mut(2).kill();
    assert_leads_with_all_records(cluster.node(3));
}

#[test]
fn a_safe_copy_has_the_log_end_in_its_epoch() {
    let node = Node::alone("");
    let topic_id = node.make(&requests::create("t", 1, 1));
    eventually("it is led", || node.partition("t", 0).is_some_and(|p| p.leader_id == node.id));
    write(&node);

    let cases = [(0, -1, -1), (0, RECORDS, 0), (0, RECORDS + 1, 0), (0, RECORDS, 1), (1, 0, -1)];
    let replicas = cases.map(|(partition, log_end, last_epoch)| SyncReplica {
        topic_id,
        partition,
        log_end,
        last_epoch,
        ..Default::default()
    });
    let results = node.call(&SyncRequest { replicas: replicas.to_vec() }, 0).replicas;

    let are_safe: Vec<_> = results.iter().map(|result| result.is_safe).collect();
    assert_eq!(are_safe, [false, true, false, false, false]);
    assert_eq!((results[0].is_leader, results[0].log_end), (true, RECORDS));
    assert_eq!(results[4].error_code, ErrorCode::ReplicaNotAvailable);
}

#[test]
fn a_follower_that_stopped_first_and_starts_first_waits_for_its_leader() {
    let mut cluster = Cluster::with_brokers(2, "min.insync.replicas=2\n");
    cluster.node(2).place("t", &[&[2, 3]]);
    cluster.node_mut(3).stop();
    eventually("the ISR shrinks", || cluster.node(2).partition("t", 0).unwrap().isr_nodes == [2]);
    write(cluster.node(2));
    cluster.node_mut(2).stop();
    assert_follower_waits_for_leader(&mut cluster);
}

/// Starts the follower 3 before the leader 2.
fn assert_follower_waits_for_leader(cluster: &mut Cluster) {
    cluster.node_mut(3).restart();
    eventually("broker 3 is unfenced", || {
        cluster.node(3).metadata().is_some_and(|m| m.brokers.iter().any(|b| b.node_id == 3))
    });
    cluster.node_mut(2).restart();
    assert_leads_with_all_records(cluster.node(2));
}

#[test]
fn a_follower_also_waits_for_what_its_leader_acknowledged_while_waiting_to_stop() {
    let settings = "min.insync.replicas=2\nvltava.controlled.shutdown.wait.ms=5000\n";
    let mut cluster = Cluster::with_brokers(3, settings);
    let isr = |cluster: &Cluster| cluster.node(2).partition("t", 0).unwrap().isr_nodes;
    cluster.node(2).place("t", &[&[2, 3, 4]]);
    cluster.node_mut(4).kill();
    eventually("the ISR shrinks", || isr(&cluster).len() == 2);
    cluster.node_mut(3).stop();
    eventually("the leader is alone", || isr(&cluster) == [2]);

    cluster.node(2).terminate();
    // Its first drain has ended by then.
    sleep(Duration::from_millis(500));
    write(cluster.node(2));
    assert!(cluster.node_mut(2).ended().success());
    assert_follower_waits_for_leader(&mut cluster);
}

#[test]
fn a_follower_does_not_wait_for_records_that_nobody_acknowledged() {
    let mut cluster = Cluster::with_brokers(2, "min.insync.replicas=2\n");
    let leads = |node: &Node| node.partition("t", 0).is_some_and(|p| p.leader_id == node.id);
    cluster.node(2).place("t", &[&[2, 3]]);
    cluster.node_mut(3).stop();
    eventually("the ISR shrinks", || cluster.node(2).partition("t", 0).unwrap().isr_nodes == [2]);

    // It stays above the high watermark, as does one with `acks=all` whose follower has stopped.
    let producer: BaseProducer = cluster.node(2).client().set("acks", "0").create().unwrap();
    producer.send(BaseRecord::<str, str>::to("t").payload("v")).unwrap();
    producer.flush(WAIT_TIMEOUT).unwrap();
    eventually("the record arrives", || log_end(cluster.node(2)) == 1);
    drop(producer);

    cluster.node_mut(2).stop();
    cluster.node_mut(2).restart();
    eventually("broker 2 takes over", || leads(cluster.node(2)));
    cluster.node_mut(2).stop();
    cluster.node_mut(3).restart();
    eventually("broker 3 leads", || leads(cluster.node(3)));
}
