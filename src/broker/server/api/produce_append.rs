//! Appends the batches of a Produce request one after the other. Nearly every request is done in one
//! go; the others pause, and hold neither a lock nor a thread meanwhile.

use std::{mem::take, sync::Arc};

use bytes::Bytes;
use tokio::time::Instant;

use super::{
    is_internal,
    produce::{Admitted, Wait, may_write, named, partition_response},
};
use crate::{
    base::{ErrorCode, Now, blocking, wake},
    metadata::backup::Backups,
    record::BatchHeader,
    replica::{
        partition::{ApiError, Receipt, lead::Producer},
        produce::{Produced, Validation, Verdict},
        table::{Acks, Slot},
    },
    sched::{
        pool::{BATCHES, PoolError},
        time_slice,
    },
    server::context::{Broker, Caller},
    wire::api::produce::{
        PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData,
        TopicProduceResponse,
    },
};

/// The client id with which Kafka's admin client may write to internal topics.
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// What the next batch waits for.
pub(super) enum Pause {
    SliceEnded,
    /// A time slice for so many bytes.
    LongSlice(usize),
    Congestion(Arc<Slot>),
    Validation(Box<Validation>),
}

pub(super) struct Appends {
    topics: Vec<TopicProduceData>,
    producer: Producer,
    admitted: Admitted,
    /// The finished topics, and the finished partitions of the next one. Their lengths are the
    /// position of the next batch.
    responses: Vec<TopicProduceResponse>,
    partitions: Vec<PartitionProduceResponse>,
    /// Of the next batch.
    verdict: Option<Verdict>,
    /// Whether the next batch has had its long time slice. It gets one, however often it pauses.
    is_announced: bool,
    waits: Vec<Wait>,
}

/// The appends between two pauses.
struct Run<'a> {
    broker: &'a Broker,
    caller: &'a Caller,
    /// At the last append.
    now: Option<Now>,
    has_advanced: bool,
    flushes: Vec<Arc<Slot>>,
}

impl Appends {
    pub(super) fn new(
        caller: &Caller,
        acks: Acks,
        request: ProduceRequest,
        admitted: Admitted,
    ) -> Self {
        let may_skip_batches = caller.software.is_librdkafka();
        Self {
            responses: Vec::with_capacity(request.topic_data.len()),
            topics: request.topic_data,
            producer: Producer { guard: None, acks, api_version: caller.version, may_skip_batches },
            admitted,
            partitions: Vec::new(),
            verdict: None,
            is_announced: false,
            waits: Vec::new(),
        }
    }

    /// Appends until all batches are done, or one must wait.
    pub(super) fn advance(&mut self, broker: &Broker, caller: &Caller) -> Result<(), Pause> {
        let mut run = Run { broker, caller, now: None, has_advanced: false, flushes: Vec::new() };
        let mut topics = take(&mut self.topics);
        let mut rest = topics.iter_mut().skip(self.responses.len());

        let append_all = || rest.try_for_each(|topic| self.append_topic(topic, &mut run));
        let result = wake::together(|| blocking::call(append_all));

        broker.replicas.flush_all(run.flushes);
        self.topics = topics;
        result
    }

    /// Continues after `pause`, until all batches are done.
    pub(super) async fn finish(
        &mut self,
        broker: &Broker,
        caller: &Caller,
        mut pause: Pause,
    ) -> Result<(), PoolError> {
        loop {
            match pause {
                Pause::SliceEnded => time_slice::renew().await,
                Pause::LongSlice(bytes) => {
                    time_slice::announce(bytes).await;
                    self.is_announced = true;
                }
                Pause::Congestion(slot) => time_slice::wait_while(|| slot.is_congested()).await,
                Pause::Validation(validation) => {
                    let timed = move || {
                        let began = Instant::now();
                        (validation.run(), began.elapsed())
                    };
                    let (verdict, took) = BATCHES.run(timed).await?;
                    caller.allowance.iter().for_each(|allowance| allowance.worked(took));
                    self.verdict = Some(verdict);
                }
            }

            let Err(next) = self.advance(broker, caller) else { return Ok(()) };
            pause = next;
        }
    }

    /// Frees the records.
    pub(super) fn into_results(self) -> (ProduceResponse, Vec<Wait>) {
        assert_eq!(self.responses.len(), self.topics.len(), "every batch has a result");
        (ProduceResponse { responses: self.responses, ..Default::default() }, self.waits)
    }

    fn append_topic(
        &mut self,
        topic: &mut TopicProduceData,
        run: &mut Run<'_>,
    ) -> Result<(), Pause> {
        let Run { broker, caller, .. } = *run;
        let named = named(topic, caller.version);
        let may = may_write(broker, caller, named);
        let rest = topic.partition_data.iter().skip(self.partitions.len());
        self.partitions.reserve_exact(rest.len());
        let empty = Bytes::new();

        for data in rest {
            if run.has_advanced && time_slice::is_over() {
                return Err(Pause::SliceEnded);
            }

            let records = data.records.bytes().unwrap_or(&empty);
            if self.must_announce(records) {
                return Err(Pause::LongSlice(records.len()));
            }

            let done = caller.pipeline.in_order((named, data.index), records, || {
                let slot =
                    may.and_then(|()| broker.replicas.find(named, data.index, &broker.image))?;
                self.append(slot, records, run)
            });
            let done = match done {
                Ok(appended) => Ok(appended?),
                Err(error) => Err(error),
            };

            self.partitions.push(partition_response(data.index, done));
            self.verdict = None;
            self.is_announced = false;
            run.has_advanced = true;
        }

        self.responses.push(TopicProduceResponse {
            name: take(&mut topic.name),
            topic_id: topic.topic_id,
            partition_responses: take(&mut self.partitions),
        });
        Ok(())
    }

    /// A large compressed batch is validated on the pool first, and appended in a later time slice.
    fn must_announce(&self, records: &Bytes) -> bool {
        let is_plain = || BatchHeader::read(records).is_ok_and(|header| header.codec() == 0);
        !self.is_announced
            && time_slice::must_announce(records.len())
            && (self.verdict.is_some() || is_plain())
    }

    fn append(
        &mut self,
        slot: Arc<Slot>,
        records: &Bytes,
        run: &mut Run<'_>,
    ) -> Result<Result<Receipt, Pause>, ApiError> {
        run.check_writable(&slot)?;
        let (topic, partition) = (self.responses.len(), self.partitions.len());
        let guard = self.admitted.get(&(topic, partition)).cloned().unwrap_or(Ok(None))?;
        if slot.is_congested() {
            return Ok(Err(Pause::Congestion(slot)));
        }

        let producer = Producer { guard, ..self.producer };
        let batch = (records, self.verdict.take());
        let now = run.now(producer.acks);
        match run.broker.replicas.produce(producer, &slot, batch, now, &mut run.flushes)? {
            Produced::Deferred(validation) => Ok(Err(Pause::Validation(validation))),
            Produced::Appended(receipt, wait) => {
                self.waits.extend(wait.map(|wait| (topic, partition, slot, wait)));
                Ok(Ok(receipt))
            }
        }
    }
}

impl Run<'_> {
    /// A run reads the clock once. But `acks=1` relies on the lease, which may have ended while an
    /// earlier append waited for the disk.
    fn now(&mut self, acks: Acks) -> Now {
        let known = self.now.filter(|_| acks != Acks::Leader);
        *self.now.insert(known.unwrap_or_else(|| self.broker.clock.now()))
    }

    fn check_writable(&self, slot: &Slot) -> Result<(), ApiError> {
        if is_internal(&slot.topic) && &*self.caller.client_id != ADMIN_CLIENT_ID {
            return Err(ErrorCode::InvalidTopicException.into());
        }
        // Its partitions open one by one, and an abort of the restore removes them all.
        if Backups::of(self.broker.image.load().tiers()).is_loading(slot.topic_id) {
            let why =
                format!("Topic {} is being restored: see `vltava backup status`.", slot.topic);
            return Err(ApiError { message: Some(why), ..ErrorCode::LeaderNotAvailable.into() });
        }
        Ok(())
    }
}
