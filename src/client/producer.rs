//! A producer by Java's properties (`KafkaProducer`): takes records and reports each batch's
//! result. Uses `batches`, `cluster`, `sender`, `settings`, `transactions`.

use std::{
    collections::BTreeSet,
    sync::{Arc, PoisonError, atomic::Ordering},
    time::Duration,
};

use tokio::{task::JoinHandle, time::Instant};

use super::{
    ClientError, Partition,
    batches::{BatchConfig, Batches, Identity},
    cluster::Cluster,
    now_ms,
    sender::{self, Listener, Sending, Shared},
    sensors::{self, Metrics},
    settings::{Common, Properties, Reader, bad},
    transactions::Coordinator,
};
pub use super::{batches::Outgoing, sender::Delivery};
use crate::{
    base::{ErrorCode, ports::Entropy as _},
    os::OsEntropy,
    record::{Codec, Compression},
};

/// Sends records. What is not [closed](Self::close) may lose the last of them.
pub struct Producer<T> {
    shared: Arc<Shared<T>>,
    sender: JoinHandle<()>,
    opts: Limits,
    transaction: Option<Transaction>,
    seed: u64,
}

#[derive(Debug, Clone, Copy)]
struct Limits {
    /// How long a record may wait for its topic and for memory.
    block_max: Duration,
    memory: usize,
    transaction_timeout: Duration,
}

struct Transaction {
    coordinator: Coordinator,
    identity: Option<Identity>,
    /// The partitions that it has so far.
    partitions: BTreeSet<Partition>,
}

impl<T: Send + 'static> Producer<T> {
    /// A producer that has sent nothing yet. `listener` is notified of each batch; it must not
    /// wait.
    ///
    /// # Errors
    /// `Usage`: a property is none.
    pub fn new(
        properties: &Properties,
        listener: impl Fn(Delivery<'_>, Vec<T>) + Send + Sync + 'static,
    ) -> Result<Self, ClientError> {
        Self::with_credentials(properties, None, listener)
    }

    /// The same, with `credentials` in place of those that the properties name.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn with_credentials(
        properties: &Properties,
        credentials: Option<crate::net::Credentials>,
        listener: impl Fn(Delivery<'_>, Vec<T>) + Send + Sync + 'static,
    ) -> Result<Self, ClientError> {
        let (read, common) = (Reader(properties), Common::new(properties, "producer")?);
        let credentials = credentials.unwrap_or(common.credentials);
        let cluster = Cluster::new(Common { credentials, ..common })?;
        let (opts, sending) = (gathering(read)?, sending(read)?);
        let limits = Limits {
            block_max: read.ms("max.block.ms", 60_000)?,
            memory: read.get("buffer.memory", 33_554_432)?,
            transaction_timeout: read.ms("transaction.timeout.ms", 60_000)?,
        };
        let measured = &cluster.common.metrics;
        for counter in [sensors::SENT, sensors::RETRIED, sensors::FAILED, sensors::BUFFER_WAIT] {
            measured.record(counter, 0.0);
        }
        measured.record(sensors::BUFFER_TOTAL, sensors::number(limits.memory));
        let transaction = sending.transactional_id.clone().map(|id| Transaction {
            coordinator: Coordinator::new(cluster.clone(), id, limits.block_max),
            identity: None,
            partitions: BTreeSet::new(),
        });
        let listener: Listener<T> = Box::new(listener);
        let shared = Arc::new(Shared::new(cluster, sending, Batches::new(opts), listener));
        let sender = tokio::spawn(sender::run(Arc::clone(&shared)));
        let seed = OsEntropy.u64();
        Ok(Self { shared, sender, opts: limits, transaction, seed })
    }

    /// Takes a record for `topic`. `note` comes back with what became of it.
    ///
    /// # Errors
    /// The topic is not there, or there is no memory, for `max.block.ms`. `note` comes back, too.
    pub async fn send(
        &mut self,
        topic: &str,
        record: Outgoing<'_>,
        note: T,
    ) -> Result<(), (ClientError, T)> {
        let done = self.append(topic, record, note).await;
        done.inspect_err(|_| self.shared.count_failed(&topic.into(), 1))
    }

    /// Sends nothing more to a partition after a failure there, so that the rest can be sent again
    /// in order. Java's producer goes on.
    pub fn stop_at_failure(&self) {
        self.shared.with(|all| all.stops_at_failure = true);
    }

    /// Uses zstd for a record whose batch would otherwise have more than `bytes`.
    pub fn compress_above(&self, bytes: usize) {
        self.shared.with(|all| all.compress_above = bytes);
    }

    /// The number of records so far that it rejected or gave up.
    pub fn failed_records(&self) -> u64 {
        self.shared.failed.load(Ordering::Relaxed)
    }

    /// Its measurements, which continue to be updated.
    pub fn metrics(&self) -> Metrics {
        let available = self.opts.memory.saturating_sub(self.shared.with(|all| all.size));
        self.shared.metrics().record(sensors::BUFFER_AVAILABLE, sensors::number(available));
        self.shared.metrics().clone()
    }

    async fn append(
        &mut self,
        topic: &str,
        record: Outgoing<'_>,
        note: T,
    ) -> Result<(), (ClientError, T)> {
        let topic = match self.shared.cluster.topic(topic) {
            Some(topic) => topic,
            None => match self.shared.cluster.await_topic(topic, self.opts.block_max).await {
                Ok(topic) => topic,
                Err(e) => return Err((e, note)),
            },
        };
        let limit = self.opts.memory;
        if self.shared.with(|all| all.size >= limit) {
            let room = self.shared.until(|all| all.size < limit);
            let begun = Instant::now();
            let waited = tokio::time::timeout(self.opts.block_max, room).await;
            self.shared.metrics().record(sensors::BUFFER_WAIT, sensors::nanos(begun.elapsed()));
            if waited.is_err() {
                let ms = self.opts.block_max.as_millis();
                let text = format!(
                    "Failed to allocate memory within the configured max blocking time {ms} ms."
                );
                return Err((ClientError::TimedOut(text), note));
            }
        }
        let seed = self.seed;
        let partition = self.shared.with(|all| all.partition(&topic, &record, seed));
        if let Some(transaction) = &mut self.transaction
            && !transaction.partitions.contains(&partition)
        {
            let Some(identity) = transaction.identity else {
                let text = "Cannot perform a 'send' before completing a call to initTransactions";
                return Err((ClientError::Usage(text.to_owned()), note));
            };
            if let Err(e) = transaction.coordinator.add(identity, &partition).await {
                return Err((e, note));
            }
            transaction.partitions.insert(partition.clone());
        }
        let times = (record.timestamp.unwrap_or_else(now_ms), Instant::now());
        match self.shared.with(|all| all.append(&partition, &record, times, note)) {
            Ok(true) => self.shared.work.notify_one(),
            Ok(false) => {}
            Err((full, note)) => {
                let message = format!(
                    "The message is {} bytes when serialized which is larger than {}, which is the \
                     value of the max.request.size configuration.",
                    full.record, full.limit
                );
                let code = ErrorCode::MessageTooLarge;
                return Err((ClientError::Rejected { code, message: Some(message) }, note));
            }
        }
        Ok(())
    }

    /// Waits until every record so far is acknowledged or given up, and the listener knows.
    pub async fn flush(&self) {
        let begun = Instant::now();
        self.shared.with(|all| all.hurry = true);
        self.shared.work.notify_one();
        self.shared.until(|all| all.is_settled()).await;
        self.shared.with(|all| all.hurry = false);
        self.shared.metrics().record(sensors::FLUSH_TIME, sensors::nanos(begun.elapsed()));
    }

    /// Flushes, and ends.
    pub async fn close(self) {
        self.flush().await;
    }

    /// Fences earlier producers of the same transactional id. To be done first, and once.
    ///
    /// # Errors
    /// What the coordinator says, or that it says nothing.
    pub async fn init_transactions(&mut self) -> Result<(), ClientError> {
        let timeout = self.opts.transaction_timeout;
        let Some(transaction) = &mut self.transaction else { return Err(no_transactions()) };
        let identity = transaction.coordinator.init(timeout).await?;
        transaction.identity = Some(identity);
        transaction.partitions.clear();
        self.shared.set_identity(Some(identity));
        Ok(())
    }

    /// Sends what waits, and commits it. Another transaction begins with the next record.
    ///
    /// # Errors
    /// A record was not taken: then the transaction is aborted. Or what the coordinator says.
    pub async fn commit_transaction(&mut self) -> Result<(), ClientError> {
        self.flush().await;
        let failure = self.shared.failure.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some(failure) = failure else { return self.end_transaction().await };
        // That aborts it, and gives a new epoch in which sequences restart.
        self.init_transactions().await?;
        Err(failure)
    }

    async fn end_transaction(&mut self) -> Result<(), ClientError> {
        let Some(transaction) = &mut self.transaction else { return Err(no_transactions()) };
        if std::mem::take(&mut transaction.partitions).is_empty() {
            return Ok(());
        }
        let identity = transaction.identity.ok_or_else(no_transactions)?;
        transaction.coordinator.commit(identity).await
    }
}

impl<T> Drop for Producer<T> {
    fn drop(&mut self) {
        self.sender.abort();
    }
}

fn no_transactions() -> ClientError {
    let text = "Cannot use transactional methods without enabling transactions by setting the \
                transactional.id configuration property";
    ClientError::Usage(text.to_owned())
}

fn gathering(read: Reader<'_>) -> Result<BatchConfig, ClientError> {
    let codecs = [
        ("none", Codec::None),
        ("gzip", Codec::Gzip),
        ("snappy", Codec::Snappy),
        ("lz4", Codec::Lz4),
        ("zstd", Codec::Zstd),
    ];
    Ok(BatchConfig {
        batch_bytes: read.get("batch.size", 16_384)?,
        request_bytes_max: read.get("max.request.size", 1_048_576)?,
        linger: read.ms("linger.ms", 5)?,
        compression: Compression::of(read.one_of("compression.type", &codecs, Codec::None)?),
    })
}

fn sending(read: Reader<'_>) -> Result<Sending, ClientError> {
    let acks = read.one_of("acks", &[("all", -1), ("-1", -1), ("0", 0), ("1", 1)], -1)?;
    let retries: u32 = read.get("retries", i32::MAX.unsigned_abs())?;
    let transactional_id = read.0.get("transactional.id").cloned();
    let requested: Option<bool> = match read.0.contains_key("enable.idempotence") {
        true => Some(read.flag("enable.idempotence", true)?),
        false => None,
    };
    let possible = acks == -1 && retries > 0;
    if requested == Some(true) && !possible {
        return Err(bad(
            "enable.idempotence",
            "true",
            "it requires acks=all and retries greater than 0",
        ));
    }
    let idempotent = requested.unwrap_or(possible);
    if transactional_id.is_some() && !idempotent {
        let text = "Cannot set a transactional.id without also enabling idempotence.";
        return Err(ClientError::Usage(text.to_owned()));
    }
    let delivery_timeout = read.ms("delivery.timeout.ms", 120_000)?;
    Ok(Sending { acks, retries, idempotent, transactional_id, delivery_timeout })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Result<Sending, ClientError> {
        let pairs = text.split_whitespace().map(|p| p.split_once('=').unwrap());
        let all: Properties = pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect();
        sending(Reader(&all))
    }

    #[test]
    fn idempotence_is_on_where_it_can_be() {
        assert!(of("").unwrap().idempotent);
        assert!(!of("acks=1").unwrap().idempotent);
        assert!(!of("retries=0").unwrap().idempotent);
        assert!(of("acks=1 enable.idempotence=true").is_err());
        assert!(of("acks=1 transactional.id=x").is_err());
        assert!(of("acks=2").unwrap_err().to_string().contains("configuration acks"));
    }
}
