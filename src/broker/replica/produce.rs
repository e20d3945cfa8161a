//! Appends a producer's batch. A small one is validated under the partition's lock. A costly one is
//! returned as a [`Validation`], and appended by a second call that has the verdict.

use std::{cell::RefCell, sync::Arc};

use bytes::Bytes;
use futures::channel::oneshot;

use super::{
    partition::{ApiError, Committed, Receipt, lead::Producer},
    table::{Acks, ReplicaTable, Slot},
};
use crate::{
    base::{ErrorCode, Now},
    record::{
        self, BatchHeader, Codec, ProduceContext, Rules, Scratch, Validated, validate::validate,
    },
};

thread_local! {
    /// Decompression buffer, per thread: no batch allocates its own.
    static SCRATCH: RefCell<Scratch> = RefCell::default();
}

/// The result of a [`Validation`].
pub type Verdict = Result<Validated, record::BatchRejection>;

/// The check of a batch that takes too long for a worker or a partition's lock.
#[derive(Debug)]
pub struct Validation {
    records: Bytes,
    rules: Rules,
    context: ProduceContext,
}

impl Validation {
    /// Checks the batch on this thread.
    pub fn run(&self) -> Verdict {
        SCRATCH
            .with_borrow_mut(|scratch| validate(&self.records, &self.rules, self.context, scratch))
    }
}

/// The outcome of [`ReplicaTable::produce`].
#[derive(Debug)]
pub enum Produced {
    /// With what the response must wait for, if anything.
    Appended(Receipt, Option<oneshot::Receiver<Committed>>),
    /// Nothing was written.
    Deferred(Box<Validation>),
}

impl ReplicaTable {
    /// Appends the batch of one partition of a Produce request. Adds `slot` to `flushes` if it
    /// needs [`ReplicaTable::flush_all`].
    ///
    /// # Errors
    /// The client's error; nothing was written. `InvalidTxnState` if the batch would begin a
    /// transaction without the coordinator's verification.
    pub fn produce(
        &self,
        producer: Producer,
        slot: &Arc<Slot>,
        (records, verdict): (&Bytes, Option<Verdict>),
        now: Now,
        flushes: &mut Vec<Arc<Slot>>,
    ) -> Result<Produced, ApiError> {
        let done = self.append_produced(producer, slot, (records, verdict), now, flushes);
        if let Some(traffic) = &slot.traffic {
            match &done {
                Ok(Produced::Appended(receipt, _)) => traffic.produced(records.len(), Ok(receipt)),
                Ok(Produced::Deferred(_)) => {}
                Err(error) => traffic.produced(records.len(), Err(error)),
            }
        }
        done
    }

    fn append_produced(
        &self,
        producer: Producer,
        slot: &Arc<Slot>,
        (records, verdict): (&Bytes, Option<Verdict>),
        now: Now,
        flushes: &mut Vec<Arc<Slot>>,
    ) -> Result<Produced, ApiError> {
        let mut partition = slot.lock_for_io()?;
        let context = partition.admit(producer, now)?;

        let rules = &partition.settings().rules;
        let verdict = match verdict {
            // Append times must not go back in the log.
            Some(verdict) => Some(verdict.map(|batch| batch.renew_append_time(rules, context))),
            None => SCRATCH.with_borrow_mut(|s| validate_briefly(records, rules, context, s)),
        };
        let Some(verdict) = verdict else {
            let validation = Validation { records: records.clone(), rules: rules.clone(), context };
            return Ok(Produced::Deferred(Box::new(validation)));
        };

        let receipt = partition.append_produced(producer, &verdict?, now)?;
        let wait = match producer.acks {
            Acks::None => None,
            Acks::Leader => partition.await_leader_ack(receipt.last_offset, now.mono),
            Acks::All => partition.await_committed(receipt.last_offset),
        };
        let (durable, lags) = (partition.flush_due(now), partition.begins_to_lag(now));
        drop(partition);

        if lags {
            self.isr.watch(slot);
        }
        if durable {
            flushes.push(Arc::clone(slot));
        }
        Ok(Produced::Appended(receipt, wait))
    }
}

/// As [`validate`], if that takes about a millisecond at most; otherwise `None`.
fn validate_briefly(
    records: &Bytes,
    rules: &Rules,
    context: ProduceContext,
    scratch: &mut Scratch,
) -> Option<Verdict> {
    const PLAIN_BYTES_MAX: usize = 2 << 20;
    const DECOMPRESSED_BYTES_MAX: usize = 256 << 10;

    let codec = BatchHeader::read(records).ok().and_then(|h| Codec::from_id(h.codec()).ok());
    let Some(codec) = codec.filter(|_| records.len() <= rules.batch_bytes_max) else {
        return Some(validate(records, rules, context, scratch));
    };
    let bytes_max = if codec == Codec::None { PLAIN_BYTES_MAX } else { DECOMPRESSED_BYTES_MAX / 4 };
    if records.len() > bytes_max || rules.compression.is_some_and(|to| to.codec() != codec) {
        return None;
    }

    // The size of a compressed batch does not bound its content.
    let decompressed_bytes_max = rules.decompressed_bytes_max.min(DECOMPRESSED_BYTES_MAX);
    match validate(records, &Rules { decompressed_bytes_max, ..*rules }, context, scratch) {
        Err(error) if error.code == ErrorCode::MessageTooLarge => None,
        verdict => Some(verdict),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{BatchBuilder, Compression};

    #[test]
    fn only_cheap_batches_are_validated_under_the_lock() {
        let check = |codec, value_bytes, compression| {
            let mut builder = BatchBuilder::new(Compression::of(codec));
            builder.append(1, None, Some(&vec![0; value_bytes]), &[]).unwrap();
            let rules = Rules { compression, ..Rules::default() };
            let context = ProduceContext { now_ms: 1, api_version: 9 };
            let verdict =
                validate_briefly(&builder.finish(), &rules, context, &mut Scratch::default());
            verdict.map(|verdict| verdict.is_ok())
        };

        assert_eq!(check(Codec::None, 1_000_000, None), Some(true));
        assert_eq!(check(Codec::None, 3_000_000, None), Some(false));
        assert_eq!(check(Codec::None, 10, Some(Compression::of(Codec::Gzip))), None);
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            assert_eq!(
                check(codec, 100_000, Some(Compression::of(codec))),
                Some(true),
                "{codec:?}"
            );
            assert_eq!(check(codec, 1_000_000, None), None, "{codec:?}");
        }
    }
}
