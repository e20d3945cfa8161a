//! librdkafka against the nodes of a test.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    config::RDKafkaLogLevel,
    consumer::{BaseConsumer, Consumer as _},
    error::KafkaError,
    message::OwnedMessage,
};

use super::WAIT_TIMEOUT;

/// A client that is soon back after a fault.
pub(super) fn config(servers: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", servers);
    config.set("retry.backoff.ms", "20").set("reconnect.backoff.max.ms", "200");
    // See "Known client issues" in docs/compatibility.md.
    config.set("metadata.recovery.strategy", "none");
    config.set_log_level(RDKafkaLogLevel::Emerg);
    config
}

/// All records of a topic from its beginning to its end, which is not reached before there are
/// `count`. In the order in which they came.
pub(crate) fn read(
    mut config: ClientConfig,
    topic: &str,
    partitions: i32,
    count: usize,
) -> Vec<OwnedMessage> {
    config.set("group.id", "none").set("enable.auto.commit", "false");
    // The end is known when a fetch there returns.
    config.set("enable.partition.eof", "true").set("fetch.wait.max.ms", "10");
    let consumer: BaseConsumer = config.create().unwrap();
    let mut all = TopicPartitionList::new();
    for partition in 0..partitions {
        all.add_partition_offset(topic, partition, Offset::Beginning).unwrap();
    }
    consumer.assign(&all).unwrap();
    let (mut seen, mut unread) = (Vec::new(), (0..partitions).collect::<BTreeSet<_>>());
    let start = Instant::now();
    while seen.len() < count || !unread.is_empty() {
        assert!(start.elapsed() < WAIT_TIMEOUT, "{} of {count} records came: {seen:?}", seen.len());
        match consumer.poll(Duration::from_millis(100)) {
            Some(Ok(record)) => {
                unread.insert(record.partition());
                seen.push(record.detach());
            }
            Some(Err(KafkaError::PartitionEOF(partition))) => _ = unread.remove(&partition),
            // It goes on by itself.
            Some(Err(_)) | None => {}
        }
    }
    seen
}
