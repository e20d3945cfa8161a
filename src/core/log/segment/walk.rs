//! A verifying iterator over a segment file. Corruption is an item, never the end: the walk reports
//! which offsets are unreadable and continues at the next valid batch.

use std::{io, sync::Arc};

use super::{
    holes::{Cause, Hole},
    summary::Contents,
    window::{Access, CHUNK_BYTES, Window},
};
use crate::{
    base::{
        LeaderEpoch, Mutant, Offset,
        limits::BATCH_HEADER_BYTES,
        mutant,
        ports::{File, FileSlice},
    },
    record::{
        BatchError, BatchHeader,
        batch::{CRC_FROM, MAGIC, crc32c},
    },
};

const MAGIC_AT: usize = 16;
/// From this size on, compaction hardly ever leaves a gap that looks like one flipped bit.
pub(in crate::log) const SUSPECT_GAP: Offset = 256;

/// What a segment file is checked against.
#[derive(Debug, Clone)]
pub(in crate::log) struct Layout {
    pub(in crate::log) base: Offset,
    pub(in crate::log) size: u64,
    /// The base of the following segment.
    pub(in crate::log) next: Option<Offset>,
    pub(in crate::log) contents: Contents,
    /// Where `contents` does not say: whether compaction may have left gaps.
    pub(in crate::log) may_have_gaps: bool,
    /// No batch can have a higher epoch.
    pub(in crate::log) epoch_max: LeaderEpoch,
    /// Nothing vouches for the offsets from here on.
    pub(in crate::log) confirmed_end: Offset,
}

#[derive(Debug)]
pub(in crate::log) enum Item {
    /// A valid batch and its position.
    Batch(u64, BatchHeader),
    Corrupt(Hole),
}

/// Why a batch is corrupt.
#[derive(Debug, Clone, Copy)]
enum Flaw {
    WrongEpoch,
    Invalid(&'static str),
}

#[derive(Debug)]
pub(in crate::log) struct Walk {
    window: Window,
    layout: Layout,
    pos: u64,
    /// The offset after the previous item.
    expected: Offset,
    previous_epoch: Option<LeaderEpoch>,
    crc_from: Offset,
}

impl Walk {
    /// A walk from the start that checks every CRC.
    pub(in crate::log) fn new(file: Arc<dyn File>, layout: Layout, access: Access) -> Self {
        let (window, expected) = (Window::new(file, layout.size, access), layout.base);
        Self { window, layout, pos: 0, expected, previous_epoch: None, crc_from: 0 }
    }

    /// Skips the CRC of data batches below `offset` whose successor confirms their framing.
    pub(in crate::log) fn check_crc_from(&mut self, offset: Offset) {
        self.crc_from = offset;
    }

    /// About `bytes` will be read in sequence.
    pub(in crate::log) fn expect_bytes(&mut self, bytes: usize) {
        self.window.read_ahead = self.window.read_ahead.max(bytes.min(CHUNK_BYTES));
        self.window.horizon = self.layout.size;
    }

    /// Reads no further ahead than `bytes` from here, and the header after them.
    pub(in crate::log) fn expect_at_most(&mut self, bytes: usize) {
        self.window.horizon = (self.pos + BATCH_HEADER_BYTES as u64).saturating_add(bytes as u64);
    }

    /// Where the next item begins.
    pub(in crate::log) fn pos(&self) -> u64 {
        self.pos
    }

    /// All batches before [`Walk::pos`] are below this offset, and no others.
    pub(in crate::log) fn offset(&self) -> Offset {
        self.expected
    }

    /// Moves to the batch of an index entry. False, and back at the start, if the file does not
    /// confirm the entry.
    pub(super) fn seek(&mut self, (offset, pos): (Offset, u64)) -> io::Result<bool> {
        if let Ok(first) = self.header_at(pos)? {
            (self.pos, self.expected) = (pos, first.base_offset.max(self.layout.base));
            // Kafka indexes a follower's append by its first position and its last offset.
            while let Ok(h) = self.check()?
                && h.base_offset <= offset
            {
                if h.last_offset() == offset || h.base_offset == offset {
                    // A corrupt base offset can match the entry, with no predecessor to refute it.
                    match self.offset_claimed_at(self.pos + h.size as u64)? {
                        Some(following) if h.next_offset() <= following => return Ok(true),
                        None if h.last_offset() == offset => return Ok(true),
                        _ => break,
                    }
                }
                self.advance(&h);
            }
        }
        (self.pos, self.expected, self.previous_epoch) = (0, self.layout.base, None);
        Ok(false)
    }

    /// The header of the next batch, unverified.
    pub(in crate::log) fn peek(&mut self) -> io::Result<Option<BatchHeader>> {
        Ok(self.header_at(self.pos)?.ok())
    }

    pub(in crate::log) fn next_item(&mut self) -> io::Result<Option<Item>> {
        let (pos, from) = (self.pos, self.expected);
        let Layout { size, next, .. } = self.layout;
        let end = self.layout.contents.end;
        if pos >= size {
            let end = end.or_else(|| next.filter(|_| !self.layout.may_have_gaps));
            let Some(end) = end.filter(|end| from < *end) else { return Ok(None) };
            self.expected = next.unwrap_or(end).max(end);
            return Ok(Some(Item::Corrupt(Hole::missing(from..self.expected, size))));
        }
        let flaw = match self.check()? {
            Ok(h) => {
                self.advance(&h);
                return Ok(Some(Item::Batch(pos, h)));
            }
            Err(flaw) => flaw,
        };
        let mut resumed = self.find_next_batch(pos)?;
        if let Some((following, _)) = resumed
            && self.is_either_displaced(following)?
        {
            resumed = self.find_next_batch(following)?;
        }
        let (resumed, skipped) = self.skip_doubtful(resumed)?;
        (self.pos, self.expected) = match (resumed, next.or(end)) {
            (Some(found), _) => found,
            // Bytes behind the last batch, such as preallocated space, hold no record.
            (None, Some(to)) if from >= end.unwrap_or(to) => {
                self.pos = size;
                return Ok(None);
            }
            (None, Some(to)) => (size, to),
            (None, None) => (size, from.saturating_add(self.offsets_claimed(pos)? + skipped)),
        };
        let cause = match flaw {
            _ if self.window.eof < self.pos => Cause::Other(format!(
                "the file was deleted or truncated: it should have {size} bytes"
            )),
            Flaw::WrongEpoch => Cause::WrongEpoch { position: pos },
            Flaw::Invalid(what) => Cause::Other(format!("{what} at position {pos}")),
        };
        Ok(Some(Item::Corrupt(Hole::new(from..self.expected, pos..self.pos, cause))))
    }

    /// Verifies and passes the buffered batches below `stop`, up to `max_bytes`, in one tight loop.
    ///
    /// It only takes batches that have records, and continue the previous one's offsets and epoch.
    /// [`Walk::check`] accepts those whatever follows them. All else, and so every verdict of
    /// corruption, is left to [`Walk::next_item`].
    pub(in crate::log) fn pass_buffered(&mut self, stop: Offset, max_bytes: usize) {
        let Some(epoch) = self.previous_epoch else { return };
        let epoch_end = self.layout.contents.epoch_end(epoch, self.expected);
        let stop = stop.min(epoch_end).min(self.offset_limit());
        let buffered = self.window.buffered(self.pos);
        let buffered = &buffered[..buffered.len().min(max_bytes)];

        let mut rest = buffered;
        while let Some(header) = rest.first_chunk::<BATCH_HEADER_BYTES>()
            && let Ok(h) = BatchHeader::read(header)
            && let Some((batch, after)) = rest.split_at_checked(h.size)
            && h.base_offset == self.expected
            && h.partition_leader_epoch == epoch
            && h.last_offset_delta >= 0
            && h.next_offset() <= stop
            && h.records_count > 0
            && crc32c(&batch[CRC_FROM..]) == h.crc
        {
            self.layout.may_have_gaps |= h.records_count <= h.last_offset_delta;
            self.expected = h.next_offset();
            rest = after;
        }
        self.pos += (buffered.len() - rest.len()) as u64;
    }

    /// The bytes of a batch that the walk returned.
    pub(in crate::log) fn body(&mut self, pos: u64, h: &BatchHeader) -> io::Result<&[u8]> {
        self.window.bytes(pos, h.size)
    }

    pub(in crate::log) fn file(&self) -> &Arc<dyn File> {
        &self.window.file
    }

    /// What to prefetch after `WouldBlock`.
    pub(super) fn ahead(&self) -> FileSlice {
        self.window.ahead(self.window.read_ahead * 32)
    }

    /// Whether the bytes from `pos` on are what a killed append leaves: the beginning of a batch,
    /// or the zeros of a segment that was created while its topic had `preallocate=true`.
    pub(in crate::log) fn is_partial_write(&mut self, pos: u64) -> io::Result<bool> {
        let size = self.layout.size;
        Ok(match self.header_at(pos)? {
            // A whole batch with a corrupt length still has its CRC.
            Ok(h) => {
                let end = pos + h.size as u64;
                (end > size || self.is_unwritten(end)?)
                    && !self.window.has_crc(pos + CRC_FROM as u64..size, h.crc)?
            }
            Err(_) => {
                let end = pos + BATCH_HEADER_BYTES as u64;
                end > size || self.is_unwritten(end)?
            }
        })
    }

    /// Whether the file has more bytes from `pos` on, and they begin and end with zeros.
    fn is_unwritten(&mut self, pos: u64) -> io::Result<bool> {
        const SAMPLE_BYTES: usize = 4096;
        let size = self.layout.size;
        let last = size.saturating_sub(SAMPLE_BYTES as u64).max(pos);

        let mut is_zeros = |at| -> io::Result<bool> {
            Ok(self.window.bytes(at, SAMPLE_BYTES)?.iter().all(|byte| *byte == 0))
        };
        Ok(pos < size && is_zeros(pos)? && is_zeros(last)?)
    }

    fn advance(&mut self, h: &BatchHeader) {
        self.layout.may_have_gaps |=
            h.base_offset > self.expected || h.records_count <= h.last_offset_delta;
        self.pos += h.size as u64;
        self.expected = h.next_offset();
        self.previous_epoch = Some(h.partition_leader_epoch);
    }

    fn header_at(&mut self, pos: u64) -> io::Result<Result<BatchHeader, BatchError>> {
        Ok(BatchHeader::read(self.window.bytes(pos, BATCH_HEADER_BYTES)?))
    }

    /// The unverified base offset of the batch at `pos`, or the segment's end offset at its end.
    fn offset_claimed_at(&mut self, pos: u64) -> io::Result<Option<Offset>> {
        Ok(match pos < self.layout.size {
            true => self.header_at(pos)?.ok().map(|h| h.base_offset),
            false => self.layout.contents.end.or(self.layout.next),
        })
    }

    fn has_valid_crc(&mut self, pos: u64, h: &BatchHeader) -> io::Result<bool> {
        let end = pos + h.size as u64;
        let valid =
            self.window.has_crc(pos + CRC_FROM as u64..end, h.crc)? && end <= self.window.eof;
        Ok(valid || mutant(Mutant::CrcUnchecked) || mutant(Mutant::RecoveryTrustsTail))
    }

    fn offset_limit(&self) -> Offset {
        let Layout { base, next, contents, .. } = &self.layout;
        next.or(contents.end).unwrap_or(base + (1 << 31))
    }

    fn has_valid_offsets(&self, h: &BatchHeader) -> bool {
        let limit = self.offset_limit();
        h.last_offset_delta >= 0 && h.base_offset >= self.expected && h.next_offset() <= limit
    }

    /// The batch at the current position, or why it is corrupt.
    fn check(&mut self) -> io::Result<Result<BatchHeader, Flaw>> {
        let pos = self.pos;
        let Ok(h) = self.header_at(pos)? else {
            return Ok(Err(Flaw::Invalid("invalid batch header")));
        };
        let end = pos + h.size as u64;
        if end > self.layout.size {
            return Ok(Err(Flaw::Invalid("batch length beyond the end of the file")));
        }
        if !self.has_valid_offsets(&h) {
            return Ok(Err(Flaw::Invalid("batch offsets out of order")));
        }
        let wanted = h.last_offset() >= self.crc_from || h.is_control();
        if wanted && !self.has_valid_crc(pos, &h)? {
            return Ok(Err(Flaw::Invalid("CRC mismatch")));
        }
        let following = if end < self.layout.size { self.header_at(end)?.ok() } else { None };
        let adjacent = following.filter(|f| f.base_offset == h.next_offset());
        if !wanted && adjacent.is_none() && !self.has_valid_crc(pos, &h)? {
            return Ok(Err(Flaw::Invalid("CRC mismatch")));
        }
        if self.is_displaced(&h, following.as_ref()) {
            return Ok(Err(Flaw::Invalid("batch offsets out of order")));
        }
        if self.has_wrong_epoch(&h, adjacent.map(|f| f.partition_leader_epoch)) {
            return Ok(Err(Flaw::WrongEpoch));
        }
        Ok(Ok(h))
    }

    /// Whether the gap before `h` comes from a corrupt base offset and not from compaction.
    fn is_displaced(&self, h: &BatchHeader, following: Option<&BatchHeader>) -> bool {
        let Layout { contents, next, may_have_gaps, .. } = &self.layout;
        if h.base_offset == self.expected {
            return false;
        }
        if contents.complete && !contents.compacted {
            return true;
        }
        let is_last = self.pos + h.size as u64 == self.layout.size;
        let in_place = self.expected.saturating_add(i64::from(h.last_offset_delta) + 1);
        match following {
            Some(f) => (in_place..h.next_offset()).contains(&f.base_offset),
            // A batch with the last byte also has the last offset.
            None if is_last && contents.complete => contents.end != Some(h.next_offset()),
            // The last batch of a log under recovery has nothing to confirm it.
            None => {
                let one_bit = (h.base_offset ^ self.expected).count_ones() == 1;
                // Recovery judges the file's last batch by the manifest, but not one before garbage.
                let is_far = !is_last
                    && h.next_offset() > self.layout.confirmed_end
                    && h.base_offset - self.expected >= SUSPECT_GAP;
                one_bit && (!may_have_gaps || is_far) && next.or(contents.end).is_none()
            }
        }
    }

    /// Whether the current batch overlaps the one at `pos`, and the gap after that one explains it
    /// as well as the gap before this one. No CRC shows which has the corrupt base offset.
    fn is_either_displaced(&mut self, pos: u64) -> io::Result<bool> {
        let (Ok(h), Ok(f)) = (self.header_at(self.pos)?, self.header_at(pos)?) else {
            return Ok(false);
        };
        let is_adjacent = self.pos + h.size as u64 == pos;
        if !is_adjacent || !self.has_valid_offsets(&h) {
            return Ok(false);
        }

        let gap_end = self.offset_claimed_at(pos + f.size as u64)?;
        let gap = gap_end.map_or(0, |gap_end| gap_end.saturating_sub(f.next_offset()));
        let overlap = h.next_offset() - f.base_offset;
        Ok((1..=gap).contains(&overlap) && self.has_valid_crc(self.pos, &h)?)
    }

    /// The first batch from `found` on at which the current hole can end. No valid predecessor
    /// vouches for the base offset of such a batch, so its neighbours' headers must not refute it.
    /// Also returns how many offsets the refuted batches have.
    fn skip_doubtful(
        &mut self,
        mut found: Option<(u64, Offset)>,
    ) -> io::Result<(Option<(u64, Offset)>, i64)> {
        let Some((first, _)) = found else { return Ok((None, 0)) };
        let Layout { contents, may_have_gaps, .. } = &self.layout;
        let has_gaps = contents.compacted || (!contents.complete && *may_have_gaps);

        // The corrupt batch's header counts if its length and both of its record counts fit.
        let mut before = self
            .lenient_header(self.pos)?
            .filter(|h| self.pos + h.size as u64 == first)
            .filter(|h| h.records_count == h.last_offset_delta.wrapping_add(1))
            .map(|h| self.expected.saturating_add(i64::from(h.records_count)));

        let mut skipped = 0;
        while let Some((pos, _)) = found
            && let Ok(h) = self.header_at(pos)?
        {
            let after = self.offset_claimed_at(pos + h.size as u64)?;
            let is_confirmed = before == Some(h.base_offset) || after == Some(h.next_offset());
            let is_flipped = |before: Offset| {
                (h.base_offset ^ before).count_ones() == 1
                    && (!has_gaps || h.base_offset.saturating_sub(before) >= SUSPECT_GAP)
            };
            let is_refuted = before.is_some_and(|before| h.base_offset < before)
                || match after {
                    Some(after) => after < h.next_offset() || !has_gaps,
                    None => before.is_some_and(is_flipped),
                };
            if is_confirmed || !is_refuted {
                break;
            }

            let count = i64::from(h.last_offset_delta) + 1;
            skipped += count;
            before = Some(before.unwrap_or(h.base_offset).saturating_add(count));
            found = self.find_next_batch(pos)?;
        }
        Ok((found, skipped))
    }

    /// Without a record of the epochs, only a single batch that breaks their order is blamed.
    fn has_wrong_epoch(&self, h: &BatchHeader, following: Option<LeaderEpoch>) -> bool {
        let epoch = h.partition_leader_epoch;
        if let Some(known) = self.layout.contents.epoch_at(h.base_offset) {
            return epoch != known;
        }
        let neighbours = [self.previous_epoch, following];
        if neighbours.contains(&Some(epoch)) {
            return false;
        }
        let (low, high) =
            (self.previous_epoch.unwrap_or(-1), following.unwrap_or(self.layout.epoch_max));
        let one_bit = neighbours.iter().flatten().any(|n| (n ^ epoch).count_ones() == 1);
        // The first batch of an epoch has no neighbour to resemble if it also ends the log.
        let ends_log = self.layout.next.is_none() && self.pos + h.size as u64 == self.layout.size;
        let is_lowered = ends_log
            && (0..low).contains(&epoch)
            && (0..LeaderEpoch::BITS - 1).any(|bit| (low..=high).contains(&(epoch | 1 << bit)));
        epoch < -1 || is_lowered || (one_bit && low <= high && !(low..=high).contains(&epoch))
    }

    /// Position and base offset of the first valid batch after the corrupt one at `pos`.
    fn find_next_batch(&mut self, pos: u64) -> io::Result<Option<(u64, Offset)>> {
        // The length is usually intact, and then no record's value is taken for a batch.
        if let Some(h) = self.lenient_header(pos)?
            && let Some(found) = self.batch_at(pos + h.size as u64)?
        {
            return Ok(Some(found));
        }
        self.expect_bytes(CHUNK_BYTES);
        let mut at = pos + 1;
        while at + BATCH_HEADER_BYTES as u64 <= self.window.eof {
            let magics = self.window.bytes(at, 1024)?.get(MAGIC_AT..).unwrap_or_default();
            // `contains` is vectorized, and zeroed space can be gigabytes.
            if !magics.contains(&MAGIC.cast_unsigned()) {
                at += magics.len() as u64;
                continue;
            }
            at += magics.iter().take_while(|b| b.cast_signed() != MAGIC).count() as u64;
            if let Some(found) = self.batch_at(at)?
                && self.is_followed(at)?
            {
                return Ok(Some(found));
            }
            at += 1;
        }
        Ok(None)
    }

    fn batch_at(&mut self, pos: u64) -> io::Result<Option<(u64, Offset)>> {
        let Ok(h) = self.header_at(pos)? else { return Ok(None) };
        let plausible = pos + h.size as u64 <= self.layout.size
            && h.base_offset > self.expected
            && self.has_valid_offsets(&h);
        Ok((plausible && self.has_valid_crc(pos, &h)?).then_some((pos, h.base_offset)))
    }

    /// A batch that a user stored as a record's value is not followed by another one.
    fn is_followed(&mut self, pos: u64) -> io::Result<bool> {
        let Ok(h) = self.header_at(pos)? else { return Ok(false) };
        let end = pos + h.size as u64;
        Ok(end == self.layout.size
            || self.header_at(end)?.is_ok_and(|f| f.base_offset >= h.next_offset()))
    }

    /// The header at `pos`, whatever its magic byte is.
    fn lenient_header(&mut self, pos: u64) -> io::Result<Option<BatchHeader>> {
        let bytes = self.window.bytes(pos, BATCH_HEADER_BYTES)?;
        let Some(mut bytes) = bytes.first_chunk::<BATCH_HEADER_BYTES>().copied() else {
            return Ok(None);
        };
        bytes[MAGIC_AT] = MAGIC.cast_unsigned();
        Ok(BatchHeader::read(&bytes).ok())
    }

    /// How many offsets the corrupt last batch of a log had at least.
    fn offsets_claimed(&mut self, pos: u64) -> io::Result<i64> {
        let h = self.lenient_header(pos)?;
        let agreed = h.filter(|h| h.records_count == h.last_offset_delta.wrapping_add(1));
        Ok(agreed.map_or(1, |h| h.records_count.max(1).into()))
    }
}
