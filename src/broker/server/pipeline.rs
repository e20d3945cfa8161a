//! Keeps an idempotent producer's in-flight batches in order after a retriable error.
//!
//! If the cause ends between two pipelined requests, as when this broker becomes the leader, the
//! second batch follows a gap. A log that knows the producer returns OUT_OF_ORDER_SEQUENCE_NUMBER:
//! librdkafka then bumps its epoch and resends in-doubt records of all partitions, as duplicates.
//! A log that does not know it appends the batch, and the first one is lost (KAFKA-15591).
//!
//! So the batch that directly follows a rejected one gets the same error, and the client retries both.
//! If it has given up on the first, its retry of the second no longer follows the last rejected
//! batch, and reaches the log. No clock is needed.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    mem::take,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use crate::{
    base::{ErrorCode, PartitionId},
    record::BatchHeader,
    replica::{partition::ApiError, table::TopicRef},
};

/// A connection remembers at least this many of its latest rejections, and at most twice as many.
const REJECTIONS_KEPT: usize = 4096;

/// The rejected batches of one connection.
#[derive(Debug, Default)]
pub struct Pipeline {
    rejections: Mutex<Rejections>,
    /// An isolated broker has sent the client away: see `api/isolated`.
    is_sent_away: AtomicBool,
}

/// By a hash of topic, partition and producer: the topic may not exist, so its name can have any
/// length. A collision costs one retry.
#[derive(Debug, Default)]
struct Rejections {
    newer: BTreeMap<u64, Rejection>,
    older: BTreeMap<u64, Rejection>,
}

#[derive(Debug, Clone, Copy)]
struct Rejection {
    code: ErrorCode,
    next_sequence: i32,
}

impl Pipeline {
    pub(super) fn note_sent_away(&self) {
        self.is_sent_away.store(true, Ordering::Relaxed);
    }

    pub(super) fn take_sent_away(&self) -> bool {
        self.is_sent_away.swap(false, Ordering::Relaxed)
    }

    /// Calls `append`, unless `records` directly follow a batch that has to be sent again.
    pub(super) fn in_order<T>(
        &self,
        partition: (TopicRef<'_>, PartitionId),
        records: &[u8],
        append: impl FnOnce() -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let Some(header) = BatchHeader::read(records).ok().filter(BatchHeader::has_producer_id)
        else {
            return append();
        };
        let key = || {
            let mut hasher = DefaultHasher::new();
            (partition, header.producer_id, header.producer_epoch).hash(&mut hasher);
            hasher.finish()
        };
        // Not held across the append, which may hang on a disk.
        let lock = || self.rejections.lock().unwrap_or_else(PoisonError::into_inner);
        let before = lock().remove(key).filter(|r| r.next_sequence == header.base_sequence);
        let done = before.map_or_else(append, |before| {
            let message = "the producer's previous batch was rejected: retry both, in order";
            Err(ApiError { message: Some(message.to_owned()), ..before.code.into() })
        });
        // The header of a corrupt batch proves nothing, and librdkafka does not retry it.
        if let Err(ApiError { code, .. }) = done
            && code.is_retriable()
            && code != ErrorCode::CorruptMessage
        {
            let next_sequence = header.last_sequence().wrapping_add(1) & i32::MAX;
            lock().insert(key(), Rejection { code, next_sequence });
        }
        done
    }
}

impl Rejections {
    fn remove(&mut self, key: impl FnOnce() -> u64) -> Option<Rejection> {
        if self.newer.is_empty() && self.older.is_empty() {
            return None;
        }
        let key = key();
        self.newer.remove(&key).or_else(|| self.older.remove(&key))
    }

    fn insert(&mut self, key: u64, rejection: Rejection) {
        if self.newer.len() >= REJECTIONS_KEPT {
            self.older = take(&mut self.newer);
        }
        self.newer.insert(key, rejection);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::batches::Batch;
    use ErrorCode::{KafkaStorageError as FULL, None as OK, OutOfOrderSequenceNumber as GAP};

    /// Sends two records, to which the log would respond with `log`.
    fn send(
        pipeline: &Pipeline,
        partition: PartitionId,
        (id, epoch, sequence): (i64, i16, i32),
        log: ErrorCode,
    ) -> ErrorCode {
        let batch = Batch::of(2, 10, 0).by(id, epoch, sequence).bytes();
        let append = || if log == OK { Ok(()) } else { Err(log.into()) };
        let done = pipeline.in_order((TopicRef::Name("t"), partition), &batch, append);
        done.map_or_else(|error| error.code, |()| OK)
    }

    #[test]
    fn batches_in_flight_get_the_error_of_the_first() {
        let p = Pipeline::default();
        assert_eq!(send(&p, 0, (7, 0, i32::MAX - 1), FULL), FULL);
        for (partition, other) in [(1, (7, 0, 0)), (0, (8, 0, 0)), (0, (7, 1, 0))] {
            assert_eq!(send(&p, partition, other, OK), OK);
        }
        assert_eq!(send(&p, 0, (7, 0, 0), OK), FULL);
        assert_eq!(send(&p, 0, (7, 0, 2), GAP), FULL);
        for sequence in [i32::MAX - 1, 0, 2, 4] {
            assert_eq!(send(&p, 0, (7, 0, sequence), OK), OK);
        }
    }

    #[test]
    fn a_client_that_gave_up_on_the_first_batch_learns_of_the_gap() {
        let p = Pipeline::default();
        assert_eq!(send(&p, 0, (7, 0, 0), FULL), FULL);
        assert_eq!(send(&p, 0, (7, 0, 2), GAP), FULL);
        assert_eq!(send(&p, 0, (7, 0, 2), GAP), GAP);
    }

    #[test]
    fn an_error_that_is_not_retried_is_not_repeated() {
        for code in [ErrorCode::MessageTooLarge, ErrorCode::CorruptMessage] {
            let p = Pipeline::default();
            assert_eq!(send(&p, 0, (7, 0, 0), code), code);
            assert_eq!(send(&p, 0, (7, 0, 2), GAP), GAP);
        }
    }

    #[test]
    fn only_the_latest_rejections_are_kept() {
        let (p, kept) = (Pipeline::default(), i32::try_from(REJECTIONS_KEPT).unwrap());
        for partition in 0..=2 * kept {
            send(&p, partition, (7, 0, 0), FULL);
        }
        assert_eq!(send(&p, kept - 1, (7, 0, 2), OK), OK);
        assert_eq!(send(&p, kept, (7, 0, 2), OK), FULL);
    }
}
