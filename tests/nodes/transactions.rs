//! Transactions from end to end, with real nodes: librdkafka as a transactional producer, as a
//! consumer of committed records, and as both in one (consume, transform, produce); zombies; timed
//! out transactions; kill -9 of the coordinator and of leaders in the middle; and raw requests for
//! what librdkafka does not speak yet (an epoch for each transaction, KIP-890).

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    error::{KafkaError, RDKafkaErrorCode},
    message::OwnedMessage,
    producer::{BaseRecord, DefaultProducerContext, Producer as _, ThreadedProducer},
};
use vltava_app::{
    base::ErrorCode,
    testing::batches::Batch,
    wire::api::{
        cluster::InitProducerIdRequest,
        txn::{
            DescribeTransactionsRequest, DescribedTransactionState, EndTxnRequest,
            ListTransactionsRequest, ListedTransactionState, TxnOffsetCommitRequest,
            TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
        },
    },
};

use crate::harness::{Cluster, Raw, WAIT_TIMEOUT, read, requests};

type Transactional = ThreadedProducer<DefaultProducerContext>;

fn transactional(cluster: &Cluster, id: &str, extra: &[(&str, &str)]) -> Transactional {
    let mut config = cluster.client();
    config.set("transactional.id", id).set("transaction.timeout.ms", "60000");
    config.set("linger.ms", "0");
    for (key, value) in extra {
        config.set(*key, *value);
    }
    let producer: Transactional = config.create().unwrap();
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    producer
}

/// All values of `topic` that a consumer sees, at least `count`.
fn values(
    cluster: &Cluster,
    topic: &str,
    partitions: i32,
    isolation: &str,
    count: usize,
) -> Vec<String> {
    let mut config = cluster.client();
    config.set("isolation.level", isolation);
    let records = read(config, topic, partitions, count);
    let value = |r: &OwnedMessage| String::from_utf8(r.payload().unwrap().to_vec()).unwrap();
    let mut values: Vec<_> = records.iter().map(value).collect();
    values.sort();
    values
}

fn send(producer: &Transactional, topic: &str, partition: i32, value: &str) {
    let record = BaseRecord::<str, str>::to(topic).partition(partition).payload(value);
    if let Err((error, _)) = producer.send(record) {
        panic!("{error}");
    }
}

fn code(error: &KafkaError) -> Option<RDKafkaErrorCode> {
    match error {
        KafkaError::Transaction(e) => Some(e.code()),
        e => e.rdkafka_error_code(),
    }
}

#[test]
fn committed_records_are_read_and_aborted_ones_are_not() {
    let cluster = Cluster::of(1, "");
    cluster.create("t", 2);
    let producer = transactional(&cluster, "tx", &[]);
    for (n, commit) in [(0, true), (1, false), (2, true)] {
        producer.begin_transaction().unwrap();
        for partition in 0..2 {
            send(&producer, "t", partition, &format!("{n}-{partition}"));
        }
        if commit {
            producer.commit_transaction(WAIT_TIMEOUT).unwrap();
        } else {
            producer.flush(WAIT_TIMEOUT).unwrap();
            producer.abort_transaction(WAIT_TIMEOUT).unwrap();
        }
    }
    assert_eq!(values(&cluster, "t", 2, "read_committed", 4), ["0-0", "0-1", "2-0", "2-1"]);
    assert_eq!(values(&cluster, "t", 2, "read_uncommitted", 6).len(), 6);

    // What is open is not read, nor is anything behind it.
    producer.begin_transaction().unwrap();
    send(&producer, "t", 0, "open");
    producer.flush(WAIT_TIMEOUT).unwrap();
    let behind = transactional(&cluster, "other", &[]);
    behind.begin_transaction().unwrap();
    send(&behind, "t", 0, "behind");
    behind.commit_transaction(WAIT_TIMEOUT).unwrap();
    assert_eq!(values(&cluster, "t", 1, "read_committed", 2), ["0-0", "2-0"]);
    producer.commit_transaction(WAIT_TIMEOUT).unwrap();
    assert_eq!(values(&cluster, "t", 1, "read_committed", 4), ["0-0", "2-0", "behind", "open"]);
}

#[test]
fn a_zombie_is_fenced_and_its_transaction_aborted() {
    let cluster = Cluster::of(1, "");
    cluster.create("t", 1);
    let zombie = transactional(&cluster, "tx", &[]);
    zombie.begin_transaction().unwrap();
    send(&zombie, "t", 0, "zombie");
    zombie.flush(WAIT_TIMEOUT).unwrap();
    let next = transactional(&cluster, "tx", &[]);
    next.begin_transaction().unwrap();
    send(&next, "t", 0, "next");
    next.commit_transaction(WAIT_TIMEOUT).unwrap();
    let error = zombie.commit_transaction(WAIT_TIMEOUT).unwrap_err();
    let fenced = [RDKafkaErrorCode::Fenced, RDKafkaErrorCode::InvalidProducerEpoch];
    assert!(code(&error).is_some_and(|c| fenced.contains(&c)), "{error:?}");
    assert_eq!(values(&cluster, "t", 1, "read_committed", 1), ["next"]);
}

#[test]
fn a_transaction_that_is_open_for_too_long_is_aborted() {
    let cluster =
        Cluster::of(1, "transaction.abort.timed.out.transaction.cleanup.interval.ms=200\n");
    cluster.create("t", 1);
    let slow = transactional(&cluster, "slow", &[("transaction.timeout.ms", "1000")]);
    slow.begin_transaction().unwrap();
    send(&slow, "t", 0, "slow");
    slow.flush(WAIT_TIMEOUT).unwrap();
    let other = transactional(&cluster, "other", &[]);
    other.begin_transaction().unwrap();
    send(&other, "t", 0, "other");
    other.commit_transaction(WAIT_TIMEOUT).unwrap();
    // It is readable only once the one before it is over.
    assert_eq!(values(&cluster, "t", 1, "read_committed", 1), ["other"]);
    assert!(slow.commit_transaction(WAIT_TIMEOUT).is_err());
}

#[test]
fn offsets_are_committed_with_what_was_made_of_the_records() {
    let mut cluster = Cluster::of(1, "");
    cluster.create("in", 1);
    cluster.create("out", 1);
    let source = transactional(&cluster, "source", &[]);
    source.begin_transaction().unwrap();
    for n in 0..40 {
        send(&source, "in", 0, &n.to_string());
    }
    source.commit_transaction(WAIT_TIMEOUT).unwrap();
    drop(source);

    // One life of the application: it works off what it gets, and dies without notice after so many
    // transactions, in the middle of one.
    let live = |cluster: &Cluster, transactions: usize| {
        let mut config = cluster.client();
        config.set("group.id", "app").set("auto.offset.reset", "earliest");
        config.set("enable.auto.commit", "false").set("isolation.level", "read_committed");
        let consumer: BaseConsumer = config.create().unwrap();
        consumer.subscribe(&["in"]).unwrap();
        let producer = transactional(cluster, "app", &[]);
        let (mut done, start) = (0, Instant::now());
        while done <= transactions {
            assert!(start.elapsed() < WAIT_TIMEOUT, "the application stands still");
            let Some(message) = consumer.poll(Duration::from_millis(100)) else { continue };
            let message = message.unwrap();
            producer.begin_transaction().unwrap();
            let text = String::from_utf8(message.payload().unwrap().to_vec()).unwrap();
            send(&producer, "out", 0, &format!("made of {text:0>2}"));
            let mut at = TopicPartitionList::new();
            at.add_partition_offset("in", 0, Offset::Offset(message.offset() + 1)).unwrap();
            let group = consumer.group_metadata().unwrap();
            producer.send_offsets_to_transaction(&at, &group, WAIT_TIMEOUT).unwrap();
            done += 1;
            match done {
                _ if done > transactions => producer.flush(WAIT_TIMEOUT).unwrap(),
                // Some are given up, and done again.
                _ if done % 5 == 0 => {
                    producer.abort_transaction(WAIT_TIMEOUT).unwrap();
                    consumer.seek("in", 0, Offset::Offset(message.offset()), WAIT_TIMEOUT).unwrap();
                }
                _ => producer.commit_transaction(WAIT_TIMEOUT).unwrap(),
            }
        }
    };
    live(&cluster, 12);
    cluster.nodes[0].kill_and_restart();
    live(&cluster, 12);
    live(&cluster, 19);
    let expected: Vec<_> = (0..36).map(|n| format!("made of {n:0>2}")).collect();
    let made = values(&cluster, "out", 1, "read_committed", expected.len());
    assert_eq!(made, expected, "each once");
}

/// Transactions of one record for each of 3 partitions, while nodes are killed.
#[test]
fn transactions_are_whole_when_coordinators_and_leaders_are_killed() {
    let mut cluster = Cluster::of(3, "broker.session.timeout.ms=3000\n");
    cluster.create("t", 3);
    let (mut committed, mut aborted) = (BTreeSet::new(), BTreeSet::new());
    let (mut life, mut unknown) = (0, BTreeSet::new());
    let mut producer = transactional(&cluster, "tx", &[]);
    let mut down: Option<usize> = None;
    for n in 0..60 {
        if n % 10 == 3 {
            // While its transaction may be anywhere.
            cluster.nodes[life % 3].kill();
            down = Some(life % 3);
            life += 1;
        }
        if n % 10 == 8
            && let Some(node) = down.take()
        {
            cluster.nodes[node].restart();
        }
        let done = one_transaction(&producer, n);
        match done {
            Ok(true) => _ = committed.insert(n),
            Ok(false) => _ = aborted.insert(n),
            Err(_) => {
                unknown.insert(n);
                producer = transactional(&cluster, "tx", &[]);
            }
        }
    }
    if let Some(node) = down.take() {
        cluster.nodes[node].restart();
    }
    assert!(committed.len() >= 30, "{} were committed, {unknown:?} unknown", committed.len());
    // Whatever is open is ended by the next life.
    drop(producer);
    drop(transactional(&cluster, "tx", &[]));
    let seen = values(&cluster, "t", 3, "read_committed", committed.len() * 3);
    let mut counts: BTreeMap<i32, usize> = BTreeMap::new();
    for value in &seen {
        *counts.entry(value.split('-').next().unwrap().parse().unwrap()).or_default() += 1;
    }
    for n in 0..60 {
        match counts.get(&n).copied().unwrap_or(0) {
            3 => assert!(!aborted.contains(&n), "{n} was aborted"),
            0 => assert!(!committed.contains(&n), "{n} was committed"),
            some => panic!("{some} records of transaction {n}"),
        }
    }
}

/// Whether it was committed; an error if that cannot be known with this producer.
fn one_transaction(producer: &Transactional, n: i32) -> Result<bool, KafkaError> {
    producer.begin_transaction()?;
    for partition in 0..3 {
        send(producer, "t", partition, &format!("{n}-{partition}"));
    }
    let commit = n % 7 != 0;
    let mut ended =
        if commit { producer.commit_transaction(WAIT_TIMEOUT) } else { abort(producer) };
    loop {
        match ended {
            Ok(()) => return Ok(commit),
            Err(KafkaError::Transaction(ref e)) if e.is_retriable() => {
                ended = if commit {
                    producer.commit_transaction(WAIT_TIMEOUT)
                } else {
                    abort(producer)
                };
            }
            Err(KafkaError::Transaction(ref e)) if e.txn_requires_abort() => {
                abort(producer)?;
                return Ok(false);
            }
            Err(e) => return Err(e),
        }
    }
}

fn abort(producer: &Transactional) -> Result<(), KafkaError> {
    loop {
        match producer.abort_transaction(WAIT_TIMEOUT) {
            Err(KafkaError::Transaction(ref e)) if e.is_retriable() => {}
            done => return done,
        }
    }
}

// Raw requests.

impl Raw {
    /// Retries what is to be retried.
    async fn init(&mut self, version: i16, claim: (i64, i16)) -> (ErrorCode, i64, i16) {
        let request = InitProducerIdRequest {
            transactional_id: Some("tx".to_owned()),
            transaction_timeout_ms: 60_000,
            producer_id: claim.0,
            producer_epoch: claim.1,
        };
        let start = Instant::now();
        loop {
            let r = self.call(&request, version).await;
            if !r.error_code.is_retriable() {
                return (r.error_code, r.producer_id, r.producer_epoch);
            }
            assert!(start.elapsed() < WAIT_TIMEOUT, "{:?}", r.error_code);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn produce(&mut self, producer: (i64, i16), sequence: i32) -> ErrorCode {
        let batch = Batch::of(1, 10, now_ms()).by(producer.0, producer.1, sequence);
        let request = requests::produce("t", &batch.in_txn(), Some("tx"));
        let start = Instant::now();
        loop {
            let r = self.call(&request, 12).await;
            let code = r.responses[0].partition_responses[0].error_code;
            if !code.is_retriable() || start.elapsed() > WAIT_TIMEOUT {
                return code;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn commit_offset(&mut self, producer: (i64, i16), offset: i64) -> ErrorCode {
        let request = TxnOffsetCommitRequest {
            transactional_id: "tx".to_owned(),
            group_id: "tx".to_owned(),
            producer_id: producer.0,
            producer_epoch: producer.1,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: "t".to_owned(),
                partitions: vec![TxnOffsetCommitRequestPartition {
                    committed_offset: offset,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let start = Instant::now();
        loop {
            let code = self.call(&request, 5).await.topics[0].partitions[0].error_code;
            if !code.is_retriable() || start.elapsed() > WAIT_TIMEOUT {
                return code;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn end(&mut self, producer: (i64, i16), committed: bool) -> (ErrorCode, i64, i16) {
        let request = EndTxnRequest {
            transactional_id: "tx".to_owned(),
            producer_id: producer.0,
            producer_epoch: producer.1,
            committed,
        };
        let start = Instant::now();
        loop {
            let r = self.call(&request, 5).await;
            if !r.error_code.is_retriable() {
                return (r.error_code, r.producer_id, r.producer_epoch);
            }
            assert!(start.elapsed() < WAIT_TIMEOUT, "{:?}", r.error_code);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn describe(&mut self) -> DescribedTransactionState {
        let request = DescribeTransactionsRequest { transactional_ids: vec!["tx".to_owned()] };
        self.call(&request, 0).await.transaction_states.remove(0)
    }

    async fn list(&mut self, request: ListTransactionsRequest) -> Vec<ListedTransactionState> {
        self.call(&request, 2).await.transaction_states
    }
}

fn now_ms() -> i64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    i64::try_from(now.as_millis()).unwrap()
}

#[tokio::test]
async fn a_lowered_message_size_does_not_block_a_marker() {
    let cluster = Cluster::of(1, "");
    cluster.create("t", 1);
    let mut raw = Raw::connect(&cluster.nodes[0]).await;
    raw.coordinator(1, "tx").await;
    let (_, id, _) = raw.init(5, (-1, -1)).await;
    assert_eq!(raw.produce((id, 0), 0).await, ErrorCode::None);
    let lowered = cluster.nodes[0].alter((2, "t"), &[("max.message.bytes", Some("10"))]);
    assert_eq!(lowered.error_code, ErrorCode::None);
    assert_eq!(raw.end((id, 0), true).await.0, ErrorCode::None);
    // A new epoch begins only after the markers are written.
    assert_eq!(raw.init(5, (-1, -1)).await.0, ErrorCode::None);
}

#[tokio::test]
async fn each_transaction_has_an_epoch_and_partitions_are_added_by_brokers() {
    let mut cluster = Cluster::of(1, "");
    cluster.create("t", 1);
    let mut raw = Raw::connect(&cluster.nodes[0]).await;
    raw.coordinator(0, "tx").await;
    raw.coordinator(1, "tx").await;
    let (code, id, epoch) = raw.init(5, (-1, -1)).await;
    assert_eq!((code, epoch), (ErrorCode::None, 0));
    assert_eq!(raw.describe().await.transaction_state, "Empty");

    // The producer adds nothing itself.
    assert_eq!(raw.produce((id, 0), 0).await, ErrorCode::None);
    assert_eq!(raw.commit_offset((id, 0), 7).await, ErrorCode::None);
    let open = raw.describe().await;
    assert_eq!((open.transaction_state.as_str(), open.producer_epoch), ("Ongoing", 0));
    let topics: Vec<_> = open.topics.iter().map(|t| t.topic.as_str()).collect();
    assert_eq!(topics, ["__consumer_offsets", "t"]);
    let ongoing = ListTransactionsRequest {
        state_filters: vec!["Ongoing".to_owned()],
        transactional_id_pattern: Some("t.".to_owned()),
        ..Default::default()
    };
    assert_eq!(raw.list(ongoing.clone()).await.len(), 1);
    let none = ListTransactionsRequest { transactional_id_pattern: Some("t".into()), ..ongoing };
    assert_eq!(raw.list(none.clone()).await, []);
    let bad = ListTransactionsRequest { transactional_id_pattern: Some("(".into()), ..none };
    assert_eq!(raw.call(&bad, 2).await.error_code, ErrorCode::InvalidRegularExpression);

    // The next transaction has the next epoch; the one before is over for good. A repeated end
    // gets the same response.
    assert_eq!(raw.end((id, 0), true).await, (ErrorCode::None, id, 1));
    assert_eq!(raw.end((id, 0), true).await, (ErrorCode::None, id, 1));
    assert_eq!(raw.produce((id, 0), 1).await, ErrorCode::InvalidProducerEpoch);
    assert_eq!(raw.end((id, 0), false).await.0, ErrorCode::InvalidTxnState);
    assert_eq!(raw.produce((id, 1), 0).await, ErrorCode::None);

    // The node dies with a transaction open, and another just decided.
    cluster.nodes[0].kill_and_restart();
    let mut raw = Raw::connect(&cluster.nodes[0]).await;
    raw.coordinator(1, "tx").await;
    assert_eq!(raw.end((id, 1), false).await, (ErrorCode::None, id, 2));
    // An abort of nothing takes an epoch too.
    assert_eq!(raw.end((id, 2), false).await, (ErrorCode::None, id, 3));
    assert_eq!(raw.end((id, 3), true).await.0, ErrorCode::InvalidTxnState);
    // A producer that lost its state says what it was.
    assert_eq!(raw.init(5, (id, 3)).await, (ErrorCode::None, id, 4));
    assert_eq!(raw.init(5, (id, 3)).await, (ErrorCode::None, id, 4));
    assert_eq!(raw.init(5, (id, 1)).await.0, ErrorCode::ProducerFenced);
    assert_eq!(raw.init(3, (id, 1)).await.0, ErrorCode::InvalidProducerEpoch);
    assert_eq!(raw.init(5, (-1, 3)).await.0, ErrorCode::InvalidRequest);
    let committed = values(&cluster, "t", 1, "read_committed", 1);
    assert_eq!(committed.len(), 1, "the first transaction's record alone");
}
