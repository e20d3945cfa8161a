//! Share fetches and acknowledgements (KIP-932) from end to end, by raw frames to a real node: who gets
//! which records, how often, and what a kill -9, a lost connection or a lock that ends does to them.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use vltava_app::{
    base::{ErrorCode, Uuid},
    testing::batches::Batch,
    wire::api::{
        cluster::{InitProducerIdRequest, InitProducerIdResponse},
        offsets::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
        share_fetch::{
            AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
            ShareFetchPartition, ShareFetchRequest, ShareFetchResponse, ShareFetchTopic,
            SharePartitionData,
        },
        share_groups::{
            AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
            AlterShareGroupOffsetsRequestTopic,
        },
        topics::{DeleteTopicState, DeleteTopicsRequest},
        txn::EndTxnRequest,
    },
};

use super::{GROUP, append, append_as, make_shared};
use crate::harness::{Cluster, Node, Raw, WAIT_TIMEOUT, requests};

pub(super) const ACCEPT: i8 = 1;
pub(super) const RELEASE: i8 = 2;
pub(super) const REJECT: i8 = 3;
const RENEW: i8 = 4;

pub(super) struct Member {
    pub(super) raw: Raw,
    id: String,
    epoch: i32,
}

/// First and last offset, and how often they were handed out.
type AcquiredRanges = Vec<(i64, i64, i16)>;

fn acquired_ranges(data: &SharePartitionData) -> AcquiredRanges {
    let one = data.acquired_records.iter();
    one.map(|a| (a.first_offset, a.last_offset, a.delivery_count)).collect()
}

fn ack_batches(acks: &[(i64, i64, &[i8])]) -> Vec<AcknowledgementBatch> {
    let one = |&(first_offset, last_offset, types): &(i64, i64, &[i8])| AcknowledgementBatch {
        first_offset,
        last_offset,
        acknowledge_types: types.to_vec(),
    };
    acks.iter().map(one).collect()
}

impl Member {
    pub(super) async fn of(node: &Node, id: &str) -> Self {
        Self { raw: Raw::connect(node).await, id: id.to_owned(), epoch: 0 }
    }

    fn request(&mut self, topic: Uuid, acks: &[(i64, i64, &[i8])]) -> ShareFetchRequest {
        let p =
            ShareFetchPartition { partition_index: 0, acknowledgement_batches: ack_batches(acks) };
        let topics = vec![ShareFetchTopic { topic_id: topic, partitions: vec![p] }];
        let share_session_epoch = self.epoch;
        self.epoch += 1;
        ShareFetchRequest {
            group_id: Some(GROUP.to_owned()),
            member_id: Some(self.id.clone()),
            share_session_epoch,
            max_wait_ms: 20_000,
            min_bytes: 1,
            max_records: 500,
            batch_size: 500,
            topics,
            ..Default::default()
        }
    }

    /// Acquires up to `max` records, and waits for them.
    pub(super) async fn fetch(&mut self, topic: Uuid, max: i32) -> AcquiredRanges {
        let request = ShareFetchRequest { max_records: max, ..self.request(topic, &[]) };
        let response = self.raw.call(&request, 2).await;
        assert_eq!(response.error_code, ErrorCode::None);
        let data = only(&response);
        assert_eq!((data.error_code, data.acknowledge_error_code), Default::default());
        acquired_ranges(data)
    }

    /// Acquires records until it has the one at `last`; gives their offsets.
    async fn fetch_up_to(&mut self, topic: Uuid, last: i64) -> BTreeSet<i64> {
        let mut all = BTreeSet::new();
        while !all.contains(&last) {
            all.extend(self.fetch(topic, 100).await.into_iter().flat_map(|(a, b, _)| a..=b));
        }
        all
    }

    /// Whether there is nothing to acquire now.
    pub(super) async fn finds_nothing(&mut self, topic: Uuid) -> bool {
        let request = ShareFetchRequest { max_wait_ms: 100, ..self.request(topic, &[]) };
        let response = self.raw.call(&request, 2).await;
        assert_eq!(response.error_code, ErrorCode::None);
        response.responses.iter().flat_map(|t| &t.partitions).all(|p| p.acquired_records.is_empty())
    }

    /// Says what became of records, outside of a fetch.
    pub(super) async fn say(&mut self, topic: Uuid, acks: &[(i64, i64, &[i8])]) -> ErrorCode {
        let p =
            AcknowledgePartition { partition_index: 0, acknowledgement_batches: ack_batches(acks) };
        let topics = vec![AcknowledgeTopic { topic_id: topic, partitions: vec![p] }];
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP.to_owned()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.epoch,
            is_renew_ack: acks.iter().any(|(.., types)| types.contains(&RENEW)),
            topics,
        };
        let response = self.raw.call(&request, 2).await;
        if response.error_code != ErrorCode::None {
            return response.error_code;
        }
        self.epoch += 1;
        response.responses[0].partitions[0].error_code
    }
}

fn only(response: &ShareFetchResponse) -> &SharePartitionData {
    let [topic] = &response.responses[..] else { panic!("{response:?}") };
    let [partition] = &topic.partitions[..] else { panic!("{response:?}") };
    partition
}

#[tokio::test]
async fn members_share_records_and_what_they_say_outlives_the_node() {
    let mut node = Node::alone("");
    let (mut a, mut b) = (Member::of(&node, "a").await, Member::of(&node, "b").await);
    let topic = make_shared(&mut a.raw, "orders", 1).await;
    for n in 0..3 {
        append(&mut a.raw, "orders", Batch::of(10, 20, n)).await;
    }
    let request = ShareFetchRequest { max_records: 10, ..a.request(topic, &[]) };
    let response = a.raw.call(&request, 2).await;
    let data = only(&response);
    assert_eq!(acquired_ranges(data), [(0, 9, 1)]);
    assert_eq!(response.acquisition_lock_timeout_ms, 30_000);
    let bytes = data.records.bytes().unwrap();
    assert_eq!(bytes.len(), Batch::of(10, 20, 0).bytes().len(), "one batch of the three");
    assert_eq!(b.fetch(topic, 15).await, [(10, 29, 1)]);

    // Each says something else, one within its next fetch.
    let types = [ACCEPT, ACCEPT, RELEASE, REJECT, ACCEPT, ACCEPT, ACCEPT, ACCEPT, ACCEPT, ACCEPT];
    assert_eq!(a.say(topic, &[(0, 9, &types)]).await, ErrorCode::None);
    assert_eq!(a.say(topic, &[(0, 9, &types)]).await, ErrorCode::InvalidRecordState);
    let request = b.request(topic, &[(10, 19, &[ACCEPT]), (25, 29, &[RELEASE])]);
    let response = b.raw.call(&request, 2).await;
    assert_eq!(only(&response).acknowledge_error_code, ErrorCode::None);
    let mut again = acquired_ranges(only(&response));
    // The fetch may have found one before the other was written.
    while again.iter().map(|(from, to, _)| to - from + 1).sum::<i64>() < 6 {
        again.extend(b.fetch(topic, 100).await);
    }
    assert_eq!(again, [(2, 2, 2), (25, 29, 2)]);
    assert_eq!(b.say(topic, &[(2, 2, &[ACCEPT]), (20, 24, &[ACCEPT])]).await, ErrorCode::None);

    // Unacknowledged records are redelivered.
    node.kill_and_restart();
    let mut c = Member::of(&node, "c").await;
    assert_eq!(c.fetch(topic, 100).await, [(25, 29, 2)]);
    assert_eq!(c.say(topic, &[(25, 29, &[ACCEPT])]).await, ErrorCode::None);
    assert!(c.finds_nothing(topic).await);
}

#[tokio::test]
async fn a_share_partition_moves_with_its_leader() {
    let mut nodes = Cluster::of(3, "").nodes;
    let mut raw = Raw::connect(&nodes[0]).await;
    let topic = make_shared(&mut raw, "orders", 3).await;
    let leader = super::leader(&mut raw, "orders", None).await;
    let mut a = Member::of(&nodes[leader], "a").await;
    append(&mut a.raw, "orders", Batch::of(20, 20, 0)).await;
    assert_eq!(a.fetch(topic, 20).await, [(0, 19, 1)]);
    assert_eq!(a.say(topic, &[(0, 9, &[ACCEPT]), (10, 14, &[RELEASE])]).await, ErrorCode::None);

    // Another broker says who leads.
    let other = (leader + 1) % 3;
    let mut b = Member::of(&nodes[other], "b").await;
    let request = b.request(topic, &[]);
    let response = b.raw.call(&request, 2).await;
    let data = only(&response);
    assert_eq!(data.error_code, ErrorCode::NotLeaderOrFollower);
    assert_eq!(data.current_leader.leader_id, i32::try_from(leader).unwrap() + 1);
    assert_eq!(response.node_endpoints[0].port, i32::from(nodes[leader].port));

    nodes[leader].kill();
    let next = super::leader(&mut b.raw, "orders", Some(leader)).await;
    let mut c = Member::of(&nodes[next], "c").await;
    let (start, mut seen) = (Instant::now(), Vec::new());
    while seen.iter().map(|(from, to, _): &(i64, i64, _)| to - from + 1).sum::<i64>() < 10 {
        let request = ShareFetchRequest { max_wait_ms: 500, ..c.request(topic, &[]) };
        let response = c.raw.call(&request, 2).await;
        assert_eq!(response.error_code, ErrorCode::None);
        let parts = response.responses.iter().flat_map(|t| &t.partitions);
        seen.extend(parts.flat_map(acquired_ranges));
        assert!(start.elapsed() < WAIT_TIMEOUT, "{response:?}");
    }
    assert_eq!(seen, [(10, 14, 2), (15, 19, 1)], "what was not said anything of counts anew");
}

#[tokio::test]
async fn a_fetch_waits_for_records_new_ones_or_such_as_come_back() {
    let node = Node::alone("");
    let (mut a, mut b) = (Member::of(&node, "a").await, Member::of(&node, "b").await);
    let topic = make_shared(&mut a.raw, "orders", 1).await;
    let mut other = Raw::connect(&node).await;
    assert!(a.finds_nothing(topic).await);
    let (first, ()) = tokio::join!(a.fetch(topic, 10), async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        append(&mut other, "orders", Batch::of(5, 9, 0)).await;
    });
    assert_eq!(first, [(0, 4, 1)]);
    // The connection of a member is lost: what it had goes to the next.
    let (second, ()) = tokio::join!(b.fetch(topic, 10), async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        drop(a);
    });
    assert_eq!(second, [(0, 4, 2)]);
    // A member that leaves gives back what it does not speak of.
    let mut c = Member::of(&node, "c").await;
    let leaving =
        ShareFetchRequest { share_session_epoch: -1, ..b.request(topic, &[(0, 1, &[1])]) };
    let (third, response) = tokio::join!(c.fetch(topic, 10), async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        b.raw.call(&leaving, 1).await
    });
    assert_eq!(only(&response).acknowledge_error_code, ErrorCode::None);
    assert_eq!(third, [(2, 4, 3)]);
}

#[tokio::test]
async fn records_that_are_only_on_disk_and_such_as_are_few_are_handed_out_too() {
    let node = Node::alone("");
    let mut a = Member::of(&node, "a").await;
    let topic = make_shared(&mut a.raw, "orders", 1).await;
    for n in 0..200 {
        append(&mut a.raw, "orders", Batch::of(5, 4000, n)).await;
    }
    node.cool("orders-0");
    let mut next = 0;
    while next < 1000 {
        for (first, last, times) in a.fetch(topic, 120).await {
            assert_eq!((first, times), (next, 1));
            next = last + 1;
        }
    }
    append(&mut a.raw, "orders", Batch::of(5, 9, 0)).await;
    let patient = ShareFetchRequest { min_bytes: 1 << 20, ..a.request(topic, &[]) };
    let response = a.raw.call(&ShareFetchRequest { max_wait_ms: 0, ..patient }, 2).await;
    assert_eq!(acquired_ranges(only(&response)), [(1000, 1004, 1)], "the time is over at once");
}

#[tokio::test]
async fn sessions_and_requests_are_checked() {
    let node = Node::alone("group.share.max.size=2\ngroup.share.max.share.sessions=2\n");
    let mut a = Member::of(&node, "a").await;
    let topic = make_shared(&mut a.raw, "orders", 1).await;
    append(&mut a.raw, "orders", Batch::of(4, 9, 0)).await;
    let fails = async |m: &mut Member, request: &ShareFetchRequest, code| {
        assert_eq!(m.raw.call(request, 2).await.error_code, code, "{request:?}");
    };
    let first = a.request(topic, &[]);
    let not_found = ErrorCode::ShareSessionNotFound;
    for (bad, code) in [
        (ShareFetchRequest { group_id: None, ..first.clone() }, ErrorCode::InvalidRequest),
        (
            ShareFetchRequest { member_id: Some(String::new()), ..first.clone() },
            ErrorCode::InvalidRequest,
        ),
        (
            ShareFetchRequest { member_id: Some("x".repeat(37)), ..first.clone() },
            ErrorCode::InvalidRequest,
        ),
        (ShareFetchRequest { share_session_epoch: 1, ..first.clone() }, not_found),
        (ShareFetchRequest { share_session_epoch: -1, ..first.clone() }, not_found),
        (ShareFetchRequest { is_renew_ack: true, ..first.clone() }, ErrorCode::InvalidRequest),
    ] {
        fails(&mut a, &bad, code).await;
    }
    assert_eq!(acquired_ranges(only(&a.raw.call(&first, 2).await)), [(0, 3, 1)]);
    let wrong = ShareFetchRequest { share_session_epoch: 5, ..first.clone() };
    fails(&mut a, &wrong, ErrorCode::InvalidShareSessionEpoch).await;

    // Acknowledgements that cannot be read, or are of nothing.
    let invalid = ErrorCode::InvalidRequest;
    for (acks, code) in [
        (&[(3_i64, 2_i64, &[1_i8][..])][..], invalid),
        (&[(0, 3, &[])], invalid),
        (&[(0, 3, &[1, 1])], invalid),
        (&[(0, 3, &[5])], invalid),
        (&[(2, 3, &[1]), (0, 1, &[1])], invalid),
        (&[(0, 7, &[1])], invalid),
    ] {
        assert_eq!(a.say(topic, acks).await, code, "{acks:?}");
    }
    assert_eq!(a.say(Uuid::ONE, &[(0, 3, &[1])]).await, ErrorCode::UnknownTopicId);
    let mut b = Member::of(&node, "b").await;
    assert!(b.finds_nothing(topic).await);
    assert_eq!(b.say(topic, &[(0, 3, &[1])]).await, ErrorCode::InvalidRecordState, "not its own");
    assert_eq!(a.say(topic, &[(0, 3, &[RENEW])]).await, ErrorCode::None);

    // One more than there may be waits for its error.
    let mut c = Member::of(&node, "c").await;
    let third = ShareFetchRequest { max_wait_ms: 10, ..c.request(topic, &[]) };
    fails(&mut c, &third, ErrorCode::ShareSessionLimitReached).await;
    assert_eq!(a.say(topic, &[(0, 3, &[1])]).await, ErrorCode::None, "it is as it was");

    // The topic goes, and the log's start before.
    append(&mut a.raw, "orders", Batch::of(6, 9, 0)).await;
    let cut = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: "orders".to_owned(),
            partitions: vec![DeleteRecordsPartition { partition_index: 0, offset: 7 }],
        }],
        timeout_ms: 30_000,
    };
    a.raw.call(&cut, 2).await;
    let fetched = a.fetch(topic, 10).await;
    assert_eq!(fetched, [(7, 9, 1)]);
    let gone = DeleteTopicState { name: Some("orders".to_owned()), ..Default::default() };
    let delete =
        DeleteTopicsRequest { topics: vec![gone], timeout_ms: 30_000, ..Default::default() };
    a.raw.call(&delete, 6).await;
    let request = a.request(topic, &[]);
    assert_eq!(only(&a.raw.call(&request, 2).await).error_code, ErrorCode::UnknownTopicId);
}

#[tokio::test]
async fn locks_end_and_records_are_handed_out_so_often_and_no_more() {
    let node = Node::alone(
        "group.share.min.record.lock.duration.ms=1000\ngroup.share.record.lock.duration.ms=1000\n\
         group.share.delivery.count.limit=2\n",
    );
    let (mut a, mut b) = (Member::of(&node, "a").await, Member::of(&node, "b").await);
    let topic = make_shared(&mut a.raw, "orders", 1).await;
    append(&mut a.raw, "orders", Batch::of(3, 9, 0)).await;
    assert_eq!(a.fetch(topic, 10).await, [(0, 2, 1)]);
    assert_eq!(b.fetch(topic, 10).await, [(0, 2, 2)], "as the lock ended");
    assert_eq!(a.say(topic, &[(0, 2, &[ACCEPT])]).await, ErrorCode::InvalidRecordState);
    append(&mut a.raw, "orders", Batch::of(1, 9, 0)).await;
    assert_eq!(b.say(topic, &[(0, 0, &[ACCEPT])]).await, ErrorCode::None);
    let mut seen = b.fetch(topic, 10).await;
    tokio::time::sleep(Duration::from_millis(1200)).await;
    seen.extend(a.fetch(topic, 10).await);
    assert_eq!(seen, [(3, 3, 1), (3, 3, 2)], "the others are archived");
}

#[tokio::test]
async fn groups_that_read_committed_get_nothing_of_aborted_transactions() {
    let node = Node::alone("");
    let mut a = Member::of(&node, "a").await;
    let topic = make_shared(&mut a.raw, "orders", 1).await;
    let committed = [("share.isolation.level", Some("read_committed"))];
    let done = node.alter((requests::GROUP, GROUP), &committed);
    assert_eq!(done.error_code, ErrorCode::None);
    for (n, commits) in [(0, true), (1, false), (2, true)] {
        let id = format!("t{n}");
        let InitProducerIdResponse { producer_id, producer_epoch, .. } =
            init(&mut a.raw, &id).await;
        let batch = Batch::of(5, 9, n).by(producer_id, producer_epoch, 0).in_txn();
        append_as(&mut a.raw, "orders", batch, Some(&id)).await;
        if n == 2 {
            let mut other = Member::of(&node, "b").await;
            let seen = other.fetch_up_to(topic, 11).await;
            let expected: BTreeSet<_> = (0..=5).chain([11]).collect();
            assert_eq!(seen, expected, "nothing aborted, nor what is open");
        }
        let end = EndTxnRequest {
            transactional_id: id.clone(),
            producer_id,
            producer_epoch,
            committed: commits,
        };
        assert_eq!(a.raw.call(&end, 4).await.error_code, ErrorCode::None);
        // Done once the marker is in the log.
        init(&mut a.raw, &id).await;
    }
    let mut seen = a.fetch_up_to(topic, 17).await;
    if !seen.contains(&11) {
        // What the other had comes as its connection is found closed.
        seen.extend(a.fetch_up_to(topic, 11).await);
    }
    assert_eq!(seen, (0..=5).chain(11..=17).collect());
}

async fn init(raw: &mut Raw, id: &str) -> InitProducerIdResponse {
    raw.coordinator(1, id).await;
    let request = InitProducerIdRequest {
        transactional_id: Some(id.to_owned()),
        transaction_timeout_ms: 60_000,
        producer_id: -1,
        producer_epoch: -1,
    };
    let start = Instant::now();
    loop {
        let response = raw.call(&request, 4).await;
        if response.error_code == ErrorCode::None {
            return response;
        }
        assert!(start.elapsed() < WAIT_TIMEOUT, "{response:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn a_corrupt_batch_is_an_error_and_is_not_acquired() {
    use std::os::unix::fs::FileExt as _;

    let node = Node::alone("");
    let mut a = Member::of(&node, "a").await;
    let topic = make_shared(&mut a.raw, "orders", 1).await;
    // The tail cache has intact copies of these, but a slice of so many is sent from the file.
    for n in 0..5 {
        append(&mut a.raw, "orders", Batch::of(10, 1200, n)).await;
    }
    let segment = node.data.join("orders-0/00000000000000000000.log");
    let segment = std::fs::File::options().write(true).open(segment).unwrap();
    segment.write_all_at(b"bad", segment.metadata().unwrap().len() * 3 / 10).unwrap();
    assert_eq!(a.fetch(topic, 100).await, [(0, 9, 1)]);
    // More often than the delivery count limit.
    for _ in 0..7 {
        let request = a.request(topic, &[]);
        let response = a.raw.call(&request, 2).await;
        assert_eq!(
            (only(&response).error_code, acquired_ranges(only(&response))),
            (ErrorCode::CorruptMessage, vec![])
        );
    }
}

/// Resets the group, which is empty: no [`Member`] sends heartbeats.
async fn reset(raw: &mut Raw, start_offset: i64) {
    raw.coordinator(0, GROUP).await;
    let partition = AlterShareGroupOffsetsRequestPartition { partition_index: 0, start_offset };
    let topic = AlterShareGroupOffsetsRequestTopic {
        topic_name: "orders".into(),
        partitions: vec![partition],
    };
    let request = AlterShareGroupOffsetsRequest { group_id: GROUP.into(), topics: vec![topic] };
    let start = Instant::now();
    loop {
        let response = raw.call(&request, 0).await;
        if response.error_code == ErrorCode::None {
            return assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::None);
        }
        assert!(start.elapsed() < WAIT_TIMEOUT, "{response:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn a_reset_applies_while_dropped_members_are_connected() {
    let node = Node::alone("");
    let mut a = Member::of(&node, "a").await;
    let topic = make_shared(&mut a.raw, "orders", 1).await;
    for n in 0..4 {
        append(&mut a.raw, "orders", Batch::of(10, 9, n)).await;
    }
    assert_eq!(a.fetch(topic, 10).await, [(0, 9, 1)]);
    assert_eq!(a.say(topic, &[(0, 9, &[ACCEPT])]).await, ErrorCode::None);

    reset(&mut a.raw, 30).await;
    let mut b = Member::of(&node, "b").await;
    assert_eq!(b.fetch(topic, 10).await, [(30, 39, 1)], "forwards, while nothing is locked");

    reset(&mut a.raw, 0).await;
    let mut c = Member::of(&node, "c").await;
    assert_eq!(c.fetch(topic, 10).await, [(0, 9, 1)], "backwards, while b holds locks");
    assert_eq!(b.say(topic, &[(30, 39, &[ACCEPT])]).await, ErrorCode::InvalidRequest);

    let mut d = Member::of(&node, "d").await;
    assert_eq!(d.fetch(topic, 10).await, [(10, 19, 1)], "without a reset, c keeps its locks");
    assert_eq!(c.say(topic, &[(0, 9, &[ACCEPT])]).await, ErrorCode::None);
}
