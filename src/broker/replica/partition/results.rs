//! A partition's results: positions, runs of records, and API errors.

use crate::{
    base::{ErrorCode, LeaderEpoch, NodeId, Offset, ports::FileSlice},
    log::{AbortedTxn, EpochEnd, LogError},
    record::{BatchRejection, RecordIssue},
};

/// Why a partition rejects a request, as reported to the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    /// Kafka's code.
    pub code: ErrorCode,
    /// What more there is to say.
    pub message: Option<String>,
    /// Records at fault.
    pub issues: Vec<RecordIssue>,
}

impl From<ErrorCode> for ApiError {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None, issues: Vec::new() }
    }
}

impl From<BatchRejection> for ApiError {
    fn from(r: BatchRejection) -> Self {
        Self { code: r.code, message: Some(r.message), issues: r.issues }
    }
}

impl From<LogError> for ApiError {
    fn from(e: LogError) -> Self {
        let code = match &e {
            LogError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            LogError::Corrupt(_) | LogError::Unreadable(_) => ErrorCode::CorruptMessage,
            LogError::TooLarge { .. } => ErrorCode::RecordListTooLarge,
            LogError::ProducerFenced { .. } => ErrorCode::InvalidProducerEpoch,
            LogError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            LogError::InvalidTxnState { .. } | LogError::Unverified { .. } => {
                ErrorCode::InvalidTxnState
            }
            LogError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
            // A full disk is retriable for every client by the same code.
            LogError::Full(_)
            | LogError::Io { .. }
            | LogError::Cold(_)
            | LogError::Offline { .. }
            | LogError::UnexpectedOffset { .. }
            | LogError::InconsistentTopicId { .. }
            | LogError::Locked(_) => ErrorCode::KafkaStorageError,
        };
        Self { code, message: Some(e.to_string()), issues: Vec::new() }
    }
}

/// Up to where a reader sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// `read_uncommitted`: the high watermark.
    ReadUncommitted,
    /// `read_committed`: the last stable offset.
    ReadCommitted,
    /// A replica: the log end.
    LogEnd,
}

/// A batch that was appended, or one that had been before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// Offset of its last record.
    pub last_offset: Offset,
    /// The append time in milliseconds, where the topic stamps it; else -1.
    pub log_append_time_ms: i64,
    /// The partition's log start offset.
    pub log_start_offset: Offset,
}

/// Where a partition's log stands, for responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marks {
    /// First offset that may be read.
    pub log_start: Offset,
    /// End of what consumers see.
    pub high_watermark: Offset,
    /// End of what `read_committed` consumers see.
    pub last_stable: Offset,
    /// Offset of the next record.
    pub log_end: Offset,
}

impl Marks {
    /// The end of what a reader sees.
    #[must_use]
    pub const fn end(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable,
            Isolation::LogEnd => self.log_end,
        }
    }

    /// Whether `offset` may be read from: it lies within the log, or is its end.
    #[must_use]
    pub const fn has(&self, offset: Offset) -> bool {
        self.log_start <= offset && offset <= self.log_end
    }
}

/// What is to be read of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reading {
    /// From here on.
    pub from: Offset,
    /// At most so many bytes.
    pub max_bytes: usize,
    /// Whether a first batch that is longer comes all the same.
    pub at_least_one: bool,
    /// Up to where.
    pub isolation: Isolation,
    /// Whether it may wait for the disk; if not, [`Found::cold`] shows where it would.
    pub may_wait: bool,
}

/// What a read found.
#[derive(Debug, Clone)]
pub struct Found {
    /// Runs of whole batches.
    pub slices: Vec<FileSlice>,
    /// Their length in bytes.
    pub len: usize,
    /// What counts for a reader who waits for more: see `ReadSlices::available`.
    pub available: usize,
    /// Where the log stands.
    pub marks: Marks,
    /// Aborted transactions among the records, for a `read_committed` reader.
    pub aborted: Option<Vec<AbortedTxn>>,
    /// There may be records, but where they are is only on disk: have this read, and retry.
    pub cold: Option<FileSlice>,
}

impl Found {
    pub(in crate::replica) const fn nothing(marks: Marks) -> Self {
        Self { slices: Vec::new(), len: 0, available: 0, marks, aborted: None, cold: None }
    }
}

/// The result for a consumer or a follower: records, or why there are none for it here.
#[derive(Debug, Clone)]
pub struct Served {
    /// Records, and where the log stands.
    pub found: Found,
    /// Where the reader's log diverges from this one: the end of the last epoch that both may have
    /// in common. Then there are no records.
    pub diverging: Option<EpochEnd>,
    /// A replica that is nearer to the reader. Then there are no records.
    pub nearer: Option<NodeId>,
}

impl Served {
    /// Whether the reader has to go on elsewhere, and at once.
    #[must_use]
    pub(crate) const fn sends_away(&self) -> bool {
        self.diverging.is_some() || self.nearer.is_some()
    }
}

/// An offset found by a timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimedOffset {
    /// The record's timestamp; -1 where none was looked for.
    pub timestamp: i64,
    /// The offset; -1 if there is none.
    pub offset: Offset,
    /// The epoch of the record at it; -1 if unknown.
    pub leader_epoch: LeaderEpoch,
}
