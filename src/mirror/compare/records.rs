//! The records of a copy against those of its source, as a `read_committed` consumer gets them.
//!
//! Equal end offsets do not prove equal records: see [`crate::freshness`]. Both sides are read as a
//! client does, which shares nothing with the replica fetchers that made the copy. Each side of a
//! compacted topic is cleaned at its own pace, so there only the last record of each key that is not
//! deleted counts.
//!
//! Clients are stopped during a promotion, so not everything can be read. Partitions in doubt are
//! read until the promotion times out, and the others, smallest first, for [`BUDGET`]. The report
//! names what was left.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasher as _, RandomState},
    ops::Range,
    time::Duration,
};

use tokio::time::Instant;
use vltava_client::{
    fetched::Message,
    range::{self, Cause, Position, Query, ReadError},
};

use crate::{
    admin::{Admin, AdminError, partitions::TopicPartition},
    base::{ErrorCode, Offset, Uuid},
    reads,
};

/// For the partitions that need not be compared.
const BUDGET: Duration = Duration::from_secs(2);
/// About 140 MB of the broker's memory.
const KEYS_MAX: usize = 7_000_000;

/// What is read of one partition, on both sides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Extent {
    pub(super) topic_id: Uuid,
    pub(super) offsets: Range<Offset>,
    pub(super) is_compacted: bool,
}

/// How one partition compares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Same,
    /// With the number of records that count on each side.
    Different {
        here: u64,
        source: u64,
    },
    TooManyKeys,
    OutOfTime,
}

/// The records that count, in any order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Digest {
    count: u64,
    sum: u64,
}

impl Digest {
    const fn with(self, hash: u64) -> Self {
        Self { count: self.count + 1, sum: self.sum.wrapping_add(hash) }
    }
}

/// Reads partitions, and remembers their verdicts for later rounds and attempts.
#[derive(Debug, Default)]
pub(crate) struct Auditor {
    /// Random, so that no producer can choose keys that collide.
    hasher: RandomState,
    verdicts: BTreeMap<TopicPartition, (Extent, Verdict)>,
}

impl Auditor {
    /// `topic` is copied again.
    pub(crate) fn forget(&mut self, topic: &str) {
        self.verdicts.retain(|tp, _| tp.topic != topic);
    }

    /// The end of [`BUDGET`], if it starts now.
    pub(super) fn optional_deadline() -> Instant {
        Instant::now() + BUDGET
    }

    pub(super) fn known(&self, tp: &TopicPartition, extent: &Extent) -> Option<Verdict> {
        let known = self.verdicts.get(tp).filter(|(read, _)| read == extent);
        known
            .map(|(_, verdict)| *verdict)
            .or_else(|| extent.offsets.is_empty().then_some(Verdict::Same))
    }

    pub(super) async fn compare(
        &mut self,
        (source, here): (&mut Admin, &mut Admin),
        tp: &TopicPartition,
        extent: &Extent,
        deadline: Instant,
    ) -> Result<Verdict, AdminError> {
        if let Some(verdict) = self.known(tp, extent) {
            return Ok(verdict);
        }
        let mut verdict = Verdict::OutOfTime;
        // A cleaner that overtakes the reader can cause one mismatch.
        for _ in 0..2 {
            let theirs = self.digest(source, tp, extent, deadline).await?;
            let ours = match theirs {
                Ok(_) => self.digest(here, tp, extent, deadline).await?,
                unread => unread,
            };
            match (theirs, ours) {
                (Ok(theirs), Ok(ours)) if theirs != ours => {
                    verdict = Verdict::Different { here: ours.count, source: theirs.count };
                    continue;
                }
                (_, Ok(_)) => verdict = Verdict::Same,
                (_, Err(Verdict::OutOfTime)) => {}
                (_, Err(unread)) => verdict = unread,
            }
            break;
        }
        if verdict != Verdict::OutOfTime {
            self.verdicts.insert(tp.clone(), (extent.clone(), verdict));
        }
        Ok(verdict)
    }

    /// The inner error says why it was not read to the end.
    async fn digest(
        &self,
        admin: &mut Admin,
        tp: &TopicPartition,
        extent: &Extent,
        deadline: Instant,
    ) -> Result<Result<Digest, Verdict>, AdminError> {
        let corrupt = |e| AdminError::Rejected {
            code: ErrorCode::CorruptMessage,
            message: Some(format!("{tp}: {e}")),
        };
        let (mut all, mut by_key) = (Digest::default(), HashMap::new());
        let mut next = extent.offsets.start;
        while next < extent.offsets.end {
            if Instant::now() >= deadline {
                return Ok(Err(Verdict::OutOfTime));
            }
            let query = Query {
                positions: [(tp.clone(), Position::new(extent.topic_id, next))].into(),
                is_committed: true,
                bytes_max: reads::FETCH_BYTES,
                may_be_empty: false,
                timeout: deadline.saturating_duration_since(Instant::now()),
            };
            let fetched = match range::read(admin, &query).await {
                Err(ReadError { cause: Cause::Empty | Cause::Throttled, .. }) => None,
                other => other?.remove(tp),
            };
            let Some(fetched) = fetched else { return Ok(Err(Verdict::OutOfTime)) };

            let part = fetched.into_part(tp, next).map_err(corrupt)?;
            for message in part.messages() {
                let Message { offset, timestamp, record, .. } = message.map_err(corrupt)?;
                if offset >= extent.offsets.end {
                    break;
                }
                let headers: Vec<_> = record.headers().collect();
                let hash =
                    self.hasher.hash_one((offset, timestamp, record.key, record.value, headers));
                // The cleaner drops records without a key.
                match (extent.is_compacted, record.key.map(|key| self.hasher.hash_one(key))) {
                    (false, _) => all = all.with(hash),
                    (true, None) => {}
                    (true, Some(key)) if record.value.is_none() => _ = by_key.remove(&key),
                    (true, Some(_)) if by_key.len() >= KEYS_MAX => {
                        return Ok(Err(Verdict::TooManyKeys));
                    }
                    (true, Some(key)) => _ = by_key.insert(key, hash),
                }
            }
            next = part.next;
        }
        Ok(Ok(by_key.into_values().fold(all, Digest::with)))
    }
}
