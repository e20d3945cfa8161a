//! Lookups in a segment. An index entry is used only if the log file confirms it; otherwise the
//! lookup starts earlier and the segment is queued for the scrubber, which rebuilds the index.

use std::io;

use super::{
    Segment, Stamp,
    index::{read_offset_entry, read_time_entry},
    walk::{Item, Layout, Walk},
    window::Access,
};
use crate::{
    base::Offset,
    log::{error::LogError, log::SegmentPaths, names},
    record::BatchHeader,
};

impl Segment {
    pub(in crate::log) fn layout(&self) -> Layout {
        Layout {
            base: self.base,
            size: self.size,
            next: self.next,
            contents: Box::as_ref(&self.contents).clone(),
            may_have_gaps: self.may_have_gaps,
            epoch_max: self.epoch_max,
            confirmed_end: Offset::MAX,
        }
    }

    /// A walk that begins at or before the batch with `offset`, and checks CRCs from there on.
    pub(in crate::log) fn walk(
        &mut self,
        paths: SegmentPaths<'_>,
        offset: Offset,
    ) -> Result<Walk, LogError> {
        let access = if paths.may_wait { Access::Blocking } else { Access::Cached };
        let (base, mut walk) = (self.base, Walk::new(self.log_file(paths)?, self.layout(), access));
        walk.check_crc_from(offset);
        if offset <= base {
            return Ok(walk);
        }
        let split = self.offsets.split(paths, base, |e| read_offset_entry(base, e).0 < offset)?;
        let (mut entry, mut back) = (split.before, 1_u32);
        while let Some(place) = entry.map(|e| read_offset_entry(base, &e)) {
            let confirmed =
                if place.0 < offset && place != (base, 0) { walk.seek(place) } else { Ok(false) };
            if confirmed.map_err(|e| self.read_error(paths, &walk, e))? {
                break;
            }
            self.request_scrub(paths);
            back = back.saturating_mul(2);
            entry =
                split.n.checked_sub(back).map(|n| self.offsets.get(paths, base, n)).transpose()?;
        }
        Ok(walk)
    }

    /// Moves `walk` over batches below `stop`, up to `max_bytes`, without reading them. It ends at
    /// an index entry a little before those bounds, or stays if there is none.
    pub(in crate::log) fn jump(
        &mut self,
        paths: SegmentPaths<'_>,
        walk: &mut Walk,
        stop: Offset,
        max_bytes: usize,
    ) -> Result<(), LogError> {
        let limit = walk.pos().saturating_add(max_bytes as u64);
        let Some((_, last)) = self.boundary(paths, limit)? else { return Ok(()) };

        let further = self.walk(paths, last.min(stop))?;
        if (walk.pos() + 1..=limit).contains(&further.pos()) && further.offset() <= stop {
            *walk = further;
        }
        Ok(())
    }

    /// The next item of `walk`. A hole is recorded.
    pub(in crate::log) fn step(
        &mut self,
        paths: SegmentPaths<'_>,
        walk: &mut Walk,
    ) -> Result<Option<Item>, LogError> {
        let item = walk.next_item().map_err(|e| self.read_error(paths, walk, e))?;
        if let Some(Item::Corrupt(hole)) = &item {
            self.add_hole(paths, hole.clone())?;
        }
        Ok(item)
    }

    /// The next readable batch of `walk`, for callers that account for the recorded holes.
    pub(in crate::log) fn next_readable(
        &mut self,
        paths: SegmentPaths<'_>,
        walk: &mut Walk,
    ) -> Result<Option<(u64, BatchHeader)>, LogError> {
        while let Some(item) = self.step(paths, walk)? {
            if let Item::Batch(pos, h) = item {
                return Ok(Some((pos, h)));
            }
        }
        Ok(None)
    }

    pub(in crate::log) fn read_error(
        &self,
        paths: SegmentPaths<'_>,
        walk: &Walk,
        e: io::Error,
    ) -> LogError {
        paths.unread(self.base, names::LOG, walk.ahead(), e)
    }

    pub(super) fn request_scrub(&mut self, paths: SegmentPaths<'_>) {
        // A known hole explains entries that cannot be confirmed.
        if self.holes().is_empty() && !std::mem::replace(&mut self.suspect, true) {
            paths.dir.corrupt_logs().suspect(paths.tp);
        }
    }

    /// Position and header of the first batch that ends at or after `offset`.
    pub(in crate::log) fn locate(
        &mut self,
        paths: SegmentPaths<'_>,
        offset: Offset,
    ) -> Result<Option<(u64, BatchHeader)>, LogError> {
        self.first_batch(paths, offset, i64::MIN)
    }

    /// Position and header of the first batch at or after offset `from` whose largest timestamp
    /// is at least `timestamp`.
    pub(in crate::log) fn locate_timestamp(
        &mut self,
        paths: SegmentPaths<'_>,
        timestamp: i64,
        from: Offset,
    ) -> Result<Option<(u64, BatchHeader)>, LogError> {
        let base = self.base;
        // Up to the last entry below `timestamp`, every batch is older.
        let split = self.times.split(paths, base, |e| read_time_entry(base, e).0 < timestamp)?;
        let (_, after) = self.confirm_stamp(paths, split.before)?;
        self.first_batch(paths, after.max(from), timestamp)
    }

    fn first_batch(
        &mut self,
        paths: SegmentPaths<'_>,
        from: Offset,
        timestamp: i64,
    ) -> Result<Option<(u64, BatchHeader)>, LogError> {
        let mut walk = self.walk(paths, from)?;
        while let Some(item) = self.step(paths, &mut walk)? {
            match item {
                Item::Batch(pos, h) if h.last_offset() >= from && h.max_timestamp >= timestamp => {
                    return Ok(Some((pos, h)));
                }
                Item::Corrupt(hole) if hole.offsets.end > from => {
                    return Err(hole.error(paths, self.base));
                }
                Item::Batch(..) | Item::Corrupt(_) => {}
            }
        }
        Ok(None)
    }

    /// A time index entry if its batch has that timestamp; otherwise the start of the segment.
    fn confirm_stamp(
        &mut self,
        paths: SegmentPaths<'_>,
        entry: Option<[u8; 12]>,
    ) -> Result<Stamp, LogError> {
        let Some(entry) = entry else { return Ok((-1, self.base)) };
        let (timestamp, offset) = read_time_entry(self.base, &entry);
        match self.locate(paths, offset) {
            Ok(Some((_, h))) if h.max_timestamp == timestamp => return Ok((timestamp, offset)),
            Ok(_) | Err(LogError::Unreadable(_)) => self.request_scrub(paths),
            Err(e) => return Err(e),
        }
        Ok((-1, self.base))
    }

    /// The largest timestamp of a readable batch, and the last offset of that batch.
    pub(in crate::log) fn max_stamp(&mut self, paths: SegmentPaths<'_>) -> Result<Stamp, LogError> {
        if let Some(max) = self.max {
            return Ok(max);
        }
        let last = self.times.last(paths, self.base)?;
        let mut max = self.confirm_stamp(paths, last)?;
        // The index may have lost its last entries. This is usually one batch, and a longer walk must
        // not start again for every page that is not cached.
        let paths = SegmentPaths { may_wait: true, ..paths };
        let mut walk = self.walk(paths, max.1)?;
        walk.check_crc_from(Offset::MAX);
        while let Some((_, h)) = self.next_readable(paths, &mut walk)? {
            if h.max_timestamp > max.0 {
                max = (h.max_timestamp, h.last_offset());
            }
        }
        self.max = Some(max);
        Ok(max)
    }

    /// The largest timestamp of the first readable batch; -1 if there is none.
    pub(in crate::log) fn first_timestamp(
        &mut self,
        paths: SegmentPaths<'_>,
    ) -> Result<i64, LogError> {
        if let Some(first) = self.first_timestamp {
            return Ok(first);
        }
        let mut walk = self.walk(paths, self.base)?;
        let first = self.next_readable(paths, &mut walk)?.map_or(-1, |(_, h)| h.max_timestamp);
        self.first_timestamp = (self.size > 0).then_some(first);
        Ok(first)
    }
}
