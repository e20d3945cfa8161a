//! Gives an idempotent producer that has just moved to this leader time to close a sequence gap.
//!
//! librdkafka has a thread per broker, and counts a rejected batch as no longer in flight before it
//! queues it again. The new leader's thread can send the next batch in between. A log that reported
//! this gap would make the client bump its epoch and write duplicates; one that does not know the
//! producer would accept the batch, and the skipped one would count as delivered. After a retriable
//! error the client sends both in order.
//!
//! Only librdkafka gets that error. It does not count it against `retries`, whereas the Java
//! producer does, and would give up on a record that Kafka accepts. Synchronous.

use std::{collections::BTreeMap, time::Duration};

use crate::{base::Mono, log::ProducerEntry, record::BatchHeader};

/// By then every client has found the new leader: the default interval of metadata refreshes.
const MOVING: Duration = Duration::from_secs(300);
/// How long a gap must last to count as real. A starved client thread was seen to take 0.8 s.
const GRACE: Duration = Duration::from_secs(2);
/// Producers with a gap that one leader remembers. Further ones get no grace.
const PRODUCERS_MAX: usize = 1000;

/// The gaps that one leader has seen.
#[derive(Debug, Default)]
pub(in crate::replica) struct Gaps {
    /// When it took over from another broker, as long as that matters.
    elected: Option<Mono>,
    /// By producer id.
    first_seen: BTreeMap<i64, Mono>,
}

impl Gaps {
    pub(super) const fn after_election(now: Mono) -> Self {
        Self { elected: Some(now), first_seen: BTreeMap::new() }
    }

    /// Whether producers may still be moving here.
    pub(super) fn are_expected(&mut self, now: Mono) -> bool {
        if self.elected.is_some_and(|at| now.since(at) > MOVING) {
            *self = Self::default();
        }
        self.elected.is_some()
    }

    /// Whether it took over less than `period` ago, which is at most [`MOVING`].
    pub(super) fn is_elected_within(&self, period: Duration, now: Mono) -> bool {
        self.elected.is_some_and(|at| now.since(at) < period)
    }

    /// Whether `batch` should be retried, as the batch before it may still come. `known` is what the
    /// log has of its producer.
    pub(super) fn defer(
        &mut self,
        batch: &BatchHeader,
        known: Option<&ProducerEntry>,
        now: Mono,
    ) -> bool {
        let last = match known {
            Some(entry) if entry.epoch > batch.producer_epoch => return false,
            Some(entry) if entry.epoch == batch.producer_epoch => entry.last_sequence(),
            _ => -1,
        };
        // Sequences wrap at 2^31: the upper half of the distances are retries of earlier batches.
        let skipped = batch.base_sequence.wrapping_sub(last).wrapping_sub(1) & i32::MAX;
        if !(1..1 << 30).contains(&skipped) {
            return false;
        }
        if self.first_seen.len() < PRODUCERS_MAX {
            self.first_seen.entry(batch.producer_id).or_insert(now);
        }
        self.first_seen.get(&batch.producer_id).is_some_and(|at| now.since(*at) < GRACE)
    }
}
