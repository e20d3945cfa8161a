//! Offsets by timestamp (`UnifiedLog.fetchOffsetByTimestamp`): the search of a log in steps, and the
//! record inside a batch (`FileRecords.searchForTimestamp`, `DefaultRecordBatch.offsetOfMaxTimestamp`).

use std::ops::ControlFlow;

use super::results::{ApiError, Found, Isolation, TimedOffset};
use crate::{
    base::{ErrorCode, Offset, limits::BATCH_HEADER_BYTES, ports::FileSlice},
    log::FoundBatch,
    record::{BatchHeader, Records, Rules, Scratch, records},
};

/// So often the disk is waited for between the steps. Where memory is short, what was read may be
/// gone again each time.
const READS_MAX: u32 = 10_000;

/// A ListOffsets query. A step looks at the partition (`Partition::seek`) and is short; between
/// two of them the disk is read and batches are decompressed, for which nobody needs its lock.
#[derive(Debug)]
pub(in crate::replica) struct Seek {
    pub(in crate::replica) timestamp: i64,
    pub(in crate::replica) isolation: Isolation,
    /// Only records from here on count.
    pub(in crate::replica) from: Offset,
    /// What was visible when the last batch was found: nothing of that can be truncated.
    pub(in crate::replica) end: Offset,
    /// Timestamp and offset of the record.
    pub(in crate::replica) found: Option<(i64, Offset)>,
    /// The leader epoch of its batch.
    pub(in crate::replica) epoch: i32,
    /// Whether no batch is left to look into.
    pub(in crate::replica) is_over: bool,
    pub(in crate::replica) may_wait: bool,
    reads: u32,
}

/// What is to be done before the next step.
#[derive(Debug)]
pub(in crate::replica) enum Work {
    /// Having this read into memory.
    Read(FileSlice),
    /// Looking for the record in this batch.
    Search(FoundBatch),
}

impl Seek {
    /// All steps, each done by `step`, and the work between them.
    pub(in crate::replica) fn run(
        timestamp: i64,
        isolation: Isolation,
        mut step: impl FnMut(&mut Self) -> Result<ControlFlow<TimedOffset, Work>, ApiError>,
    ) -> Result<TimedOffset, ApiError> {
        let mut seek = Self {
            timestamp,
            isolation,
            from: 0,
            end: 0,
            found: None,
            epoch: -1,
            is_over: false,
            may_wait: false,
            reads: 0,
        };
        loop {
            match step(&mut seek)? {
                ControlFlow::Break(found) => return Ok(found),
                ControlFlow::Continue(Work::Read(slice)) => seek.read(&slice),
                ControlFlow::Continue(Work::Search(batch)) => seek.search(&batch)?,
            }
        }
    }

    fn read(&mut self, slice: &FileSlice) {
        self.reads += 1;
        // What fails here fails again in the next step, and is reported there.
        let read = slice.file.prefetch(slice.pos, slice.len);
        self.may_wait = read.is_err() || self.reads >= READS_MAX;
    }

    fn search(&mut self, batch: &FoundBatch) -> Result<(), ErrorCode> {
        let by_time = self.timestamp >= 0;
        let timestamp = if by_time { self.timestamp } else { batch.header.max_timestamp };
        self.found = first_at_or_after(batch, timestamp, self.from)?;
        self.epoch = batch.header.partition_leader_epoch;
        // A batch may have lost the record that its largest timestamp speaks of to compaction.
        self.is_over = self.found.is_some() || !by_time;
        self.from = self.from.max(batch.header.next_offset());
        Ok(())
    }
}

/// The first record that a `read_committed` consumer has yet to see.
#[derive(Debug)]
pub(in crate::replica) struct Unread;

/// Stands for the timestamp of a record that is not there; -1 is that of a record without one.
pub(crate) const NONE_YET: i64 = -2;
/// So many markers and aborted batches in a row are looked past.
const PASSED_MAX: u32 = 1000;

impl Unread {
    /// Looks at what `read` gives from `from` on, one batch at a time. Gives the record's timestamp,
    /// [`NONE_YET`] if there is none, and the last stable offset.
    pub(in crate::replica) fn run(
        mut from: Offset,
        mut read: impl FnMut(Offset) -> Result<Found, ApiError>,
    ) -> Result<TimedOffset, ApiError> {
        let mut at = TimedOffset { timestamp: NONE_YET, offset: -1, leader_epoch: -1 };
        for _ in 0..PASSED_MAX {
            let Found { slices, aborted, marks, .. } = read(from)?;
            at.offset = marks.last_stable;
            let Some(slice) = slices.into_iter().next() else { return Ok(at) };
            let mut head = [0; BATCH_HEADER_BYTES];
            let header = slice.file.read_exact_at(&mut head, slice.pos).ok();
            let header = header.and_then(|()| BatchHeader::read(&head).ok());
            let Some(header) = header else { return Err(ErrorCode::KafkaStorageError.into()) };
            let next = header.next_offset();
            let is_aborted = header.is_transactional()
                && aborted.iter().flatten().any(|a| {
                    a.producer_id == header.producer_id && a.first_offset <= header.base_offset
                });
            let slice = FileSlice { len: header.size, ..slice };
            let batch = FoundBatch { header, slice };
            if !batch.header.is_control()
                && !is_aborted
                && let Some((timestamp, _)) = first_at_or_after(&batch, i64::MIN, from)?
            {
                return Ok(TimedOffset { timestamp, ..at });
            }
            from = from.max(next);
        }
        Ok(at)
    }
}

/// Timestamp and offset of the first record of `batch` from `start` on whose timestamp is not
/// below `timestamp`; `None` if there is none.
fn first_at_or_after(
    batch: &FoundBatch,
    timestamp: i64,
    start: Offset,
) -> Result<Option<(i64, Offset)>, ErrorCode> {
    let header = &batch.header;
    if header.records_count == 0 {
        return Ok(None);
    }
    // Unless compaction took some, there is a record at every offset.
    let whole = header.records_count == header.last_offset_delta.saturating_add(1);
    if header.is_log_append_time() && whole {
        let first = header.base_offset.max(start);
        let fits = header.max_timestamp >= timestamp && first <= header.last_offset();
        return Ok(fits.then_some((header.max_timestamp, first)));
    }
    let mut bytes = vec![0; batch.slice.len];
    batch
        .slice
        .file
        .read_exact_at(&mut bytes, batch.slice.pos)
        .map_err(|_| ErrorCode::KafkaStorageError)?;
    let limit = Rules::STORED_DECOMPRESSED_BYTES_MAX;
    let mut scratch = Scratch::default();
    let section = records::section(header, &bytes, limit, &mut scratch)
        .map_err(|_| ErrorCode::CorruptMessage)?;
    Records::new(&section, header.records_count)
        .map(|r| {
            let r = r.map_err(|_| ErrorCode::CorruptMessage)?;
            let at = match header.is_log_append_time() {
                true => header.max_timestamp,
                false => header.base_timestamp.saturating_add(r.timestamp_delta),
            };
            Ok((at, header.base_offset.saturating_add(i64::from(r.offset_delta))))
        })
        .find(|found| !found.is_ok_and(|(at, offset)| at < timestamp || offset < start))
        .transpose()
}
