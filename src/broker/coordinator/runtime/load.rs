//! How the log of a partition is replayed into a shard. Synchronous.

use super::{
    codec::RecordError,
    machine::Machine,
    ports::{Bounds, Chunk},
};
use crate::{
    base::{ErrorCode, Mutant, Offset, mutant},
    record::{
        self, BatchError, BatchHeader, Records, Scratch,
        batch::{batches, check_crc},
        control::EndTxnMarker,
    },
};

/// Bytes that one batch may decompress to: the most that any log accepts.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 30;

/// Why a log cannot be replayed.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// A batch is damaged.
    #[error("corrupt batch at offset {at}: {cause}")]
    Batch {
        /// Where it should begin.
        at: Offset,
        /// What is wrong.
        cause: BatchError,
    },
    /// The records in a batch are damaged.
    #[error("corrupt records in the batch at offset {at}: {cause}")]
    Records {
        /// Where the batch begins.
        at: Offset,
        /// What is wrong.
        cause: record::RecordError,
    },
    /// The log has nothing to read where it should.
    #[error("no complete batch in the log at offset {0}")]
    Empty(Offset),
    /// The log could not be read.
    #[error("failed to read the log: {}", .0.name())]
    Log(ErrorCode),
}

/// What a shard that is being loaded needs next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoadStep {
    /// What the log has from this offset on, for [`Load::chunk`].
    Read(Offset),
    /// That the high watermark passes this offset, for [`Load::committed`].
    Commit(Offset),
    /// Nothing: it may take calls.
    Done,
}

/// What was found in a log.
#[derive(Debug, Clone, Copy, Default)]
pub struct Found {
    /// Records taken.
    pub taken: usize,
    /// Records of kinds that the shard does not keep.
    pub passed_over: usize,
    /// Records that could not be read.
    pub damaged: usize,
    /// Why the first of these could not.
    pub first_damage: Option<RecordError>,
}

/// A shard that is being loaded: all of the log as it is now, and, unless the shard
/// [minds what is not committed](Machine::MINDS_UNCOMMITTED), until that is committed.
#[derive(Debug)]
pub struct Load<M> {
    shard: Box<M>,
    bounds: Bounds,
    /// The offset to read next.
    next: Offset,
    committed: bool,
    found: Found,
    scratch: Scratch,
}

impl<M: Machine> Load<M> {
    /// `shard` is empty and the log has these bounds.
    #[must_use]
    pub fn new(shard: M, bounds: Bounds) -> Self {
        let committed = M::MINDS_UNCOMMITTED || bounds.end <= bounds.start;
        Self {
            shard: Box::new(shard),
            bounds,
            next: bounds.start,
            committed: committed || mutant(Mutant::LoadUncommitted),
            found: Found::default(),
            scratch: Scratch::default(),
        }
    }

    /// What is needed next.
    #[must_use]
    pub const fn next(&self) -> LoadStep {
        if self.next < self.bounds.end {
            LoadStep::Read(self.next)
        } else if self.committed {
            LoadStep::Done
        } else {
            LoadStep::Commit(self.bounds.end - 1)
        }
    }

    /// The offset after all that is replayed.
    #[must_use]
    pub const fn position(&self) -> Offset {
        self.next
    }

    /// Replays the whole batches in `chunk`; a last one that is cut short is left for the next read.
    ///
    /// # Errors
    /// `Batch`, `Records`; `Empty` if there is not one whole batch.
    pub fn chunk(&mut self, chunk: &Chunk, at: M::At) -> Result<(), ReplayError> {
        let from = self.next;
        for batch in batches(&chunk.bytes) {
            let (header, batch) = match batch {
                Ok(found) => found,
                Err(BatchError::Truncated { .. }) => break,
                Err(cause) => return Err(ReplayError::Batch { at: self.next, cause }),
            };
            let begins = header.base_offset;
            check_crc(&header, batch).map_err(|cause| ReplayError::Batch { at: begins, cause })?;
            // The base offset lies outside the CRC, and a wrong one would skip records.
            let overlaps = self.next > from && begins < self.next;
            if overlaps || (self.next < self.bounds.end && header.next_offset() > self.bounds.end) {
                return Err(ReplayError::Log(ErrorCode::CorruptMessage));
            }
            if header.last_offset() >= chunk.high_watermark {
                self.shard.replay_uncommitted(self.bounds.end);
            }
            if header.last_offset() >= self.next {
                let replayed = self.batch(&header, batch, at);
                replayed.map_err(|cause| ReplayError::Records { at: begins, cause })?;
                self.next = header.next_offset();
            }
        }
        match self.next > from {
            true => Ok(()),
            false => Err(ReplayError::Empty(from)),
        }
    }

    fn batch(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        at: M::At,
    ) -> Result<(), record::RecordError> {
        self.shard.replay_timestamp(header.max_timestamp);
        let section =
            record::records::section(header, batch, DECOMPRESSED_BYTES_MAX, &mut self.scratch)?;
        for record in Records::new(&section, header.records_count) {
            let record = record?;
            let offset = header.base_offset.saturating_add(i64::from(record.offset_delta));
            if offset < self.next {
                continue;
            }
            if header.is_control() {
                if let Some(marker) = EndTxnMarker::read(&record) {
                    self.shard.replay_end_txn(header.producer_id, marker.commit);
                }
                continue;
            }
            let key = record.key.unwrap_or_default();
            let taken = match header.is_transactional() {
                true => {
                    self.shard.replay_producer_epoch(header.producer_id, header.producer_epoch);
                    self.shard.replay_in_txn(header.producer_id, key, record.value, at)
                }
                false => self.shard.replay(offset, key, record.value, at),
            };
            match taken {
                Ok(true) => self.found.taken += 1,
                Ok(false) => self.found.passed_over += 1,
                Err(cause) => {
                    self.found.damaged += 1;
                    self.found.first_damage.get_or_insert(cause);
                }
            }
        }
        Ok(())
    }

    /// The high watermark has passed the end.
    pub const fn committed(&mut self) {
        self.committed = true;
    }

    /// The shard, and what was found in its log.
    #[must_use]
    pub fn done(self) -> (Box<M>, Found) {
        (self.shard, self.found)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{
        base::{Mono, Now},
        coordinator::{
            Settings,
            group::{batches, records::Record, shard::Shard},
            transaction::{
                calls::At,
                records::{TxnRecord, encode},
                settings::TxnSettings,
                shard::TxnShard,
            },
        },
    };

    const NOW: Now = Now { mono: Mono(0), wall_ms: 0 };

    #[test]
    fn a_shard_is_loaded_when_all_that_was_read_is_committed() {
        let shard = || TxnShard::new(Arc::new(TxnSettings::default()), 0);
        let tombstone = TxnRecord { id: "a".into(), value: None };
        let bytes = encode(&[tombstone.clone(), tombstone], 1, 0).unwrap();
        let mut load = Load::new(shard(), Bounds { start: 0, end: 2 });
        assert_eq!(load.next(), LoadStep::Read(0));
        let at = At { now: NOW, transaction_version: 2 };
        load.chunk(&Chunk { bytes, high_watermark: 0 }, at).unwrap();
        assert_eq!(load.next(), LoadStep::Commit(1));
        load.committed();
        assert_eq!(load.next(), LoadStep::Done);
        assert_eq!(load.done().1.taken, 2);
        let empty = Load::new(shard(), Bounds { start: 5, end: 5 });
        assert_eq!(empty.next(), LoadStep::Done);
    }

    #[test]
    fn a_shard_that_minds_what_is_not_committed_is_loaded_without_waiting() {
        let shard = Shard::new(Arc::new(Settings::default()));
        let tombstone = Record::Group { group: "g".into(), value: None };
        let encoding = batches::Encoding {
            metadata_version: crate::metadata::features::METADATA_VERSION_MAX,
            compression: record::Compression::None,
        };
        let bytes = batches::encode(&[tombstone], encoding, 0).unwrap();
        let mut load = Load::new(shard, Bounds { start: 0, end: 1 });
        load.chunk(&Chunk { bytes, high_watermark: 0 }, NOW).unwrap();
        assert_eq!(load.next(), LoadStep::Done);
        assert_eq!(load.done().0.first_uncommitted(), Some(0));
    }
}
