//! What may be read of a partition, and where: records, offsets by timestamp, ends of epochs
//! (`Partition.fetchRecords`, `fetchOffsetForTimestamp`, `lastOffsetForLeaderEpoch`).

use std::ops::ControlFlow;

use super::{
    ApiError, Found, Isolation, Marks, Partition, Reading, Served, TimedOffset,
    timed::{Seek, Work},
};
use crate::{
    base::{ErrorCode, LeaderEpoch, Mutant, Now, Offset, mutant},
    log::{Cursor, EpochEnd, LogError, ReadLimits},
};

impl Partition {
    /// Where the log of a reader at `from` diverges from this one, if it does.
    ///
    /// # Errors
    /// `OffsetOutOfRange`, or the directory failed.
    pub(crate) fn divergence(
        &mut self,
        from: Offset,
        last_epoch: LeaderEpoch,
        now: Now,
    ) -> Result<Option<EpochEnd>, ApiError> {
        if last_epoch < 0 || self.is_remote(from) || mutant(Mutant::SkipEpochTruncation) {
            return Ok(None);
        }
        let end = self.log.end_offset_for(last_epoch, now)?;
        let end = end.filter(|_| from >= self.log.log_start_offset());
        let end = end.ok_or(ErrorCode::OffsetOutOfRange)?;
        Ok((end.epoch < last_epoch || end.end < from).then_some(end))
    }

    /// Where the log stands.
    ///
    /// # Errors
    /// The directory failed.
    pub fn marks(&mut self, now: Now) -> Result<Marks, ApiError> {
        Ok(Marks {
            log_start: self.log_start(),
            high_watermark: self.high_watermark,
            last_stable: self.log.last_stable_offset(self.high_watermark, now)?,
            log_end: self.log.log_end_offset(),
        })
    }

    /// Reads whole batches from `from` on, at most `max_bytes` unless `at_least_one` allows a
    /// first batch that is larger.
    ///
    /// # Errors
    /// `OffsetOutOfRange` and storage errors.
    pub fn read(
        &mut self,
        from: Offset,
        max_bytes: usize,
        at_least_one: bool,
        isolation: Isolation,
        now: Now,
    ) -> Result<Found, ApiError> {
        let may_wait = true;
        self.read_if(Reading { from, max_bytes, at_least_one, isolation, may_wait }, now)
    }

    /// As [`Partition::read`]; where it may not wait for the disk, [`Found::cold`] shows what has
    /// to be in memory first.
    ///
    /// # Errors
    /// As there.
    pub(crate) fn read_if(&mut self, reading: Reading, now: Now) -> Result<Found, ApiError> {
        self.read_on(reading, &mut Cursor::default(), now)
    }

    /// As [`Partition::read_if`], without verifying again what `cursor` has.
    pub(in crate::replica) fn read_on(
        &mut self,
        reading: Reading,
        cursor: &mut Cursor,
        now: Now,
    ) -> Result<Found, ApiError> {
        let Reading { from, isolation, .. } = reading;
        let marks = self.marks(now)?;
        let deleted = from < marks.log_start && !mutant(Mutant::ServeDeleted);
        if deleted || from > marks.log_end {
            let (offset, start, end) = (from, marks.log_start, marks.log_end);
            return Err(LogError::OutOfRange { offset, start, end }.into());
        }
        if self.is_remote(from) {
            return self.read_remote(reading, marks, now).inspect(|found| cursor.spend(found.len));
        }
        let upper = match isolation {
            Isolation::ReadUncommitted if mutant(Mutant::ServePastHighWatermark) => marks.log_end,
            Isolation::ReadCommitted if mutant(Mutant::ServePastLastStable) => marks.high_watermark,
            _ => marks.end(isolation),
        };
        let found = self.read_below(reading, upper, marks, cursor, now);
        found.map_err(|error| self.unless_repairable(error, isolation))
    }

    fn read_below(
        &mut self,
        reading: Reading,
        upper: Offset,
        marks: Marks,
        cursor: &mut Cursor,
        now: Now,
    ) -> Result<Found, ApiError> {
        let Reading { from, max_bytes, at_least_one, isolation, may_wait } = reading;
        let mut found = Found::nothing(marks);
        let mut read_to = from;
        if from < upper {
            let limits = ReadLimits::new(upper, max_bytes, at_least_one, may_wait)
                .skipping_empty(isolation != Isolation::LogEnd)
                .spanning_segments(isolation == Isolation::LogEnd);
            let read = match cursor.read(&mut self.log, from, limits, now) {
                Err(LogError::Cold(slice)) => return Ok(Found { cold: Some(slice), ..found }),
                read => read?,
            };
            (found.len, found.available) = (read.bytes, read.available);
            read_to = read.upper;
            found.slices = read.slices;
        }
        if isolation == Isolation::ReadCommitted {
            let aborted = match found.len {
                // If a corrupt range holds the marker, the reader would wait at the last stable
                // offset for ever.
                0 if (upper..marks.high_watermark).contains(&from)
                    && !self.log.corruption().is_empty() =>
                {
                    self.log
                        .aborted_transactions(may_wait, upper, upper + 1, now)
                        .map(|_| Vec::new())
                }
                0 => Ok(Vec::new()),
                _ => self.log.aborted_transactions(may_wait, from, read_to, now),
            };
            if let Err(LogError::Cold(slice)) = aborted {
                return Ok(Found { cold: Some(slice), ..Found::nothing(marks) });
            }
            // What precedes a transaction of unknown outcome can still be served.
            if let Err(LogError::Unreadable(range)) = &aborted
                && (from + 1..upper).contains(&range.from)
            {
                cursor.is_cut = false;
                return self.read_below(reading, range.from, marks, &mut Cursor::default(), now);
            }
            found.aborted = Some(aborted?);
        }
        Ok(found)
    }

    /// Reads for a reader whose last record is of `last_epoch` (-1: it does not say). Where its log
    /// must be cut to be a part of this one it gets the place instead (KIP-595).
    ///
    /// # Errors
    /// `OffsetOutOfRange` outside of the log, or if the epoch is not known. Storage errors.
    pub(in crate::replica) fn serve(
        &mut self,
        reading: Reading,
        last_epoch: LeaderEpoch,
        cursor: &mut Cursor,
        now: Now,
    ) -> Result<Served, ApiError> {
        let diverging = self.divergence(reading.from, last_epoch, now)?;
        let found = match diverging {
            Some(_) => Found::nothing(self.marks(now)?),
            None => self.read_on(reading, cursor, now)?,
        };
        Ok(Served { found, diverging, nearer: None })
    }

    /// The offset that ListOffsets requests. It may wait for the disk: `Slot::offset_for` does so
    /// without the partition's lock.
    ///
    /// # Errors
    /// Storage errors; `UnsupportedVersion` for a special timestamp that has no meaning here;
    /// `OffsetNotAvailable` while a new leader does not know how much earlier ones committed.
    pub fn offset_for(
        &mut self,
        timestamp: i64,
        isolation: Isolation,
        now: Now,
    ) -> Result<TimedOffset, ApiError> {
        Seek::run(timestamp, isolation, |seek| self.seek(seek, now))
    }

    /// The next step of a search; it does not wait for the disk unless allowed to.
    pub(in crate::replica) fn seek(
        &mut self,
        seek: &mut Seek,
        now: Now,
    ) -> Result<ControlFlow<TimedOffset, Work>, ApiError> {
        let marks = self.marks(now)?;
        let end = marks.end(seek.isolation);
        let lagging = seek.isolation != Isolation::LogEnd
            && self.leader().is_some_and(|l| l.epoch_start() > marks.high_watermark);
        let (timestamp, offset) = match seek.timestamp {
            // Latest. What earlier leaders committed may not be known as such yet.
            -1 if lagging => return Err(ErrorCode::OffsetNotAvailable.into()),
            -1 => {
                let leader_epoch = self.leader_epoch;
                let latest = TimedOffset { timestamp: -1, offset: end, leader_epoch };
                return Ok(ControlFlow::Break(latest));
            }
            -2 | -6..=-4 => {
                let (offset, leader_epoch) = self.tier_bound(seek.timestamp, now)?;
                return Ok(ControlFlow::Break(TimedOffset { timestamp: -1, offset, leader_epoch }));
            }
            -3 | 0.. => {
                if !seek.is_over {
                    seek.from = seek.from.max(marks.log_start);
                    seek.end = end;
                    if let Some(work) = self.batch_for(seek, now)? {
                        return Ok(ControlFlow::Continue(work));
                    }
                }
                below(seek.end, lagging, seek.found)?
            }
            _ => return Err(ErrorCode::UnsupportedVersion.into()),
        };
        let epoch = if offset >= 0 { self.log.epoch_at(offset, now)? } else { None };
        let leader_epoch = epoch.unwrap_or(if offset >= 0 { seek.epoch } else { -1 });
        Ok(ControlFlow::Break(TimedOffset { timestamp, offset, leader_epoch }))
    }

    /// The next batch that may have the record, or what must be read to find it.
    fn batch_for(&mut self, seek: &Seek, now: Now) -> Result<Option<Work>, ApiError> {
        let timestamp = Some(seek.timestamp).filter(|timestamp| *timestamp >= 0);
        if let Some(batch) = self.remote_batch(timestamp, seek.from, now)? {
            return Ok(Some(Work::Search(batch)));
        }
        let from = seek.from.max(self.log.log_start_offset());
        let found = match seek.timestamp {
            -3 => self.log.batch_with_max_timestamp(seek.may_wait, now),
            ts => self.log.batch_for_timestamp_from(seek.may_wait, ts, from, now),
        };
        match found {
            Err(LogError::Cold(slice)) => Ok(Some(Work::Read(slice))),
            found => Ok(found?.map(Work::Search)),
        }
    }

    /// The largest epoch up to `epoch` and where it ends; (-1, -1) if there is none.
    ///
    /// # Errors
    /// Storage errors.
    pub(crate) fn epoch_end(
        &mut self,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<(LeaderEpoch, Offset), ApiError> {
        let end = self.log.end_offset_for(epoch, now)?;
        Ok(end.map_or((-1, -1), |e| (e.epoch, e.end)))
    }

    /// Raises the log start offset (DeleteRecords); -1 stands for the high watermark. Returns the
    /// offset that `before` stood for: the log begins there, or beyond.
    ///
    /// # Errors
    /// `PolicyViolation` if records of the topic must not be deleted, `OffsetOutOfRange` beyond the
    /// high watermark.
    pub fn delete_records(&mut self, before: Offset, now: Now) -> Result<Offset, ApiError> {
        if self.settings.log.compact && !self.settings.log.delete {
            return Err(ErrorCode::PolicyViolation.into());
        }
        let to = if before == -1 { self.high_watermark } else { before };
        if to < 0 || to > self.high_watermark {
            return Err(ErrorCode::OffsetOutOfRange.into());
        }
        if self.is_tiered() {
            self.want_start(to);
        } else if self.log.delete_below(to, crate::log::gate::Reason::DeleteRecords, now)? {
            self.log_start_moved();
        }
        Ok(to)
    }
}

/// What a search found, if it may be returned: below `end`. While the leader is `lagging` what lies
/// above may be committed all the same.
fn below(
    end: Offset,
    lagging: bool,
    found: Option<(i64, Offset)>,
) -> Result<(i64, Offset), ApiError> {
    match found {
        Some(found) if found.1 < end => Ok(found),
        Some(_) if lagging => Err(ErrorCode::OffsetNotAvailable.into()),
        _ => Ok((-1, -1)),
    }
}
