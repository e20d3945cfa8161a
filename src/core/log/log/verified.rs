//! Verifies batches before they are served. A fetch reads the same range again and again: in steps,
//! and at every append while it waits. Its [`Cursor`] lets each read continue the previous one.
//! Consumers also skip what another one has just verified (`shared`).

use std::sync::Arc;

use super::{
    Log, SegmentPaths,
    read::{Limits, ReadSlices},
    shared::Version,
};
use crate::{
    base::{
        Mono, Now, Offset,
        ports::{File, FileSlice},
    },
    log::{
        error::LogError,
        segment::{
            Segment,
            walk::{Item, Walk},
        },
    },
    record::BatchHeader,
};

/// What one reader has verified of a log. The default reads in one step.
#[derive(Debug, Default)]
pub struct Cursor {
    /// The bytes that the next read may verify, plus one batch. It subtracts those that it did.
    pub allowance: Option<usize>,
    /// Set by a read that has ended for lack of allowance.
    pub is_cut: bool,
    /// Whether reads that skip empty batches share their verifications. Skipping what is shared
    /// takes little of the allowance, which then does not bound the size of the result.
    pub shares: bool,
    prefix: Option<Box<Prefix>>,
    restarts: u8,
}

/// After so many restarts a cursor reads in one step, or it might never finish.
const RESTARTS_MAX: u8 = 4;

/// The last result, and what it depended on.
#[derive(Debug)]
struct Prefix {
    read: ReadSlices,
    from: Offset,
    max_bytes: usize,
    segment: Offset,
    rewrites: (u32, u64),
}

impl Prefix {
    /// Whether a read of `file` up to `stop` would begin with these batches.
    fn fits(&self, file: &Arc<dyn File>, stop: Offset, limits: Limits) -> bool {
        let is_first_batch = limits.at_least_one && self.read.bytes > self.max_bytes;
        (self.read.bytes <= limits.max_bytes || is_first_batch)
            && self.read.upper <= stop
            && self.read.slices.first().is_some_and(|slice| Arc::ptr_eq(&slice.file, file))
    }
}

impl Cursor {
    /// Reads `allowance` bytes at a time.
    #[must_use]
    pub const fn with_allowance(allowance: usize) -> Self {
        Self { allowance: Some(allowance), is_cut: false, shares: false, prefix: None, restarts: 0 }
    }

    /// As [`Log::read_if`]. The result begins at `from`, whatever was read before.
    ///
    /// # Errors
    /// As there.
    pub fn read(
        &mut self,
        log: &mut Log,
        from: Offset,
        limits: Limits,
        now: Now,
    ) -> Result<ReadSlices, LogError> {
        log.read_limited(from, limits, self, now)
    }

    /// Subtracts `bytes` from the allowance.
    pub fn spend(&mut self, bytes: usize) {
        self.allowance = self.allowance.map(|allowance| allowance.saturating_sub(bytes));
    }

    /// How much it has verified.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.prefix.as_ref().map_or(0, |prefix| prefix.read.bytes)
    }
}

impl ReadSlices {
    /// Adds the batch at `pos`, which follows the others in `file`.
    fn push(&mut self, file: &Arc<dyn File>, pos: u64, h: &BatchHeader) {
        if self.bytes == 0 {
            self.base_offset = h.base_offset;
        }
        (self.bytes, self.upper) = (self.bytes + h.size, h.next_offset());
        match self.slices.last_mut().filter(|last| last.pos + last.len as u64 == pos) {
            Some(last) => last.len += h.size,
            None => self.slices.push(FileSlice { file: Arc::clone(file), pos, len: h.size }),
        }
    }

    /// Adds all that `walk` has passed since the last batch here, and returns its size.
    fn extend_to(&mut self, walk: &Walk) -> usize {
        let Some(last) = self.slices.last_mut() else { return 0 };
        let added = (walk.pos() - last.pos) as usize - last.len;

        last.len += added;
        (self.bytes, self.upper) = (self.bytes + added, walk.offset());
        added
    }
}

/// A jump searches the index, which takes about as long as verifying so many bytes.
const JUMP_BYTES: usize = 32 << 10;

/// Takes many batches at a time for one read, and counts the work of that read.
struct Stride {
    allowance: usize,
    spent: usize,
    max_bytes: usize,
    /// The batches from the start of the read up to here need no verification.
    verified_to: Offset,
    has_jumped: bool,
}

impl Stride {
    /// The bytes that may still be verified and added to `out`.
    fn room(&self, out: &ReadSlices) -> usize {
        self.max_bytes.saturating_sub(out.bytes).min(self.allowance.saturating_sub(self.spent))
    }

    /// Adds the batches below `stop` that need no step of their own. `out` ends where `walk` is.
    fn extend(
        &mut self,
        out: &mut ReadSlices,
        walk: &mut Walk,
        segment: &mut Segment,
        paths: SegmentPaths<'_>,
        stop: Offset,
    ) -> Result<(), LogError> {
        walk.pass_buffered(stop, self.room(out));
        self.spent += out.extend_to(walk);

        let stop = stop.min(self.verified_to);
        let space = self.max_bytes.saturating_sub(out.bytes);
        if !self.has_jumped && out.upper < stop && space > JUMP_BYTES {
            segment.jump(paths, walk, stop, space)?;
            walk.check_crc_from(self.verified_to);
            walk.expect_bytes(space);
            out.extend_to(walk);
            self.spent += JUMP_BYTES;
            self.has_jumped = true;
        }
        Ok(())
    }
}

/// Empty batches that one read skips at most, as it holds the partition's lock: 4 MB.
pub(super) const SKIPPED_MAX: usize = 65_536;

/// The empty batches that a read has left out.
#[derive(Debug, Default)]
pub(super) struct Skipped {
    pub(super) count: usize,
    pub(super) last: Option<ReadSlices>,
}

impl Log {
    /// The verified batches of segment `at` from `from` on; `None` if it has none.
    pub(super) fn read_verified(
        &mut self,
        at: usize,
        from: Offset,
        limits: Limits,
        skipped: &mut Skipped,
        cursor: &mut Cursor,
        now: Mono,
    ) -> Result<Option<ReadSlices>, LogError> {
        let Limits { upper, max_bytes, at_least_one, may_wait, skips_empty, .. } = limits;
        let paths = SegmentPaths { may_wait, ..SegmentPaths::of(&self.dir, &self.tp) };
        let rewrites = self.rewrites();
        let segment = &mut self.segments[at];
        let (base, mut stop) = (segment.base, upper);
        if let Some(hole) = segment.holes().iter().find(|h| h.overlaps(&(from..upper))) {
            if hole.offsets.start <= from.max(base) {
                return Err(hole.error(paths, base));
            }
            stop = hole.offsets.start;
        }
        let mut out = ReadSlices { base_offset: from, upper: from, ..ReadSlices::default() };
        if max_bytes == 0 && !at_least_one {
            return Ok(Some(out));
        }

        if let Some(prefix) = cursor.prefix.as_deref().filter(|prefix| prefix.segment == base) {
            let is_current = prefix.from == from && prefix.rewrites == rewrites;
            match is_current && prefix.fits(&segment.log_file(paths)?, stop, limits) {
                true => out = ReadSlices { available: 0, ..prefix.read.clone() },
                false => cursor.restarts = cursor.restarts.saturating_add(1),
            }
        }
        let allowance =
            cursor.allowance.filter(|_| cursor.restarts < RESTARTS_MAX).unwrap_or(usize::MAX);
        let (start, known_bytes) = (out.upper, out.bytes);

        let mut walk = segment.walk(paths, start)?;
        if known_bytes > 0 {
            walk.expect_bytes(max_bytes.saturating_sub(known_bytes));
        }

        // A disk that has returned wrong bytes once gets no benefit of the doubt.
        let is_sound = segment.holes().is_empty() && !segment.suspect;
        let shares = cursor.shares && skips_empty && is_sound;
        let version = shares.then(|| Version::new(walk.file(), rewrites));
        let shared = &mut self.integrity.shared;
        let verified_to = version.as_ref().map_or(start, |v| shared.verified_to(v, start, now));
        walk.check_crc_from(verified_to);

        let mut stride = Stride { allowance, spent: 0, max_bytes, verified_to, has_jumped: false };
        // The offset after the last batch that was taken or skipped.
        let mut passed = start;
        while passed < stop && skipped.count < SKIPPED_MAX {
            let needs_body = walk.offset() >= verified_to;
            walk.expect_at_most(if needs_body { stride.room(&out) } else { 0 });

            // A batch that does not fit is not worth verifying.
            let next = walk.peek().map_err(|e| segment.read_error(paths, &walk, e))?;
            let too_large =
                next.is_some_and(|h| h.last_offset() >= start && out.bytes + h.size > max_bytes);
            if too_large && (out.bytes > 0 || !at_least_one) {
                out.available = max_bytes;
                break;
            }
            if stride.spent >= allowance.max(1) {
                cursor.is_cut = true;
                break;
            }
            match segment.step(paths, &mut walk)? {
                Some(Item::Batch(_, h)) if h.last_offset() < start => {}
                Some(Item::Batch(pos, h)) => {
                    let forced = out.bytes == 0 && at_least_one && h.base_offset < upper;
                    if h.next_offset() > upper && !forced {
                        break;
                    }
                    passed = h.next_offset();
                    if skips_empty && h.records_count == 0 {
                        let mut alone = ReadSlices { available: usize::MAX, ..Default::default() };
                        alone.push(walk.file(), pos, &h);
                        *skipped = Skipped { count: skipped.count + 1, last: Some(alone) };
                        continue;
                    }
                    if out.bytes == 0 {
                        walk.expect_bytes(max_bytes);
                    }
                    out.push(walk.file(), pos, &h);
                    stride.spent += h.size;
                    stride.extend(&mut out, &mut walk, segment, paths, stop)?;
                    passed = out.upper;
                }
                Some(Item::Corrupt(hole)) if hole.offsets.end <= start => {}
                Some(Item::Corrupt(hole)) if out.bytes == 0 && hole.offsets.start < upper => {
                    return Err(hole.error(paths, base));
                }
                Some(Item::Corrupt(_)) => stop = passed,
                None if out.bytes == 0 => return Ok(None),
                None => break,
            }
        }
        // A jump could not leave empty batches out.
        if let Some(version) = version.filter(|_| skipped.count == 0) {
            shared.add(version, verified_to..out.upper, now);
        }

        // Only empty batches, and not for lack of space.
        if out.bytes == 0 && out.available == 0 && skipped.count > 0 {
            return Ok(if stop < upper { skipped.last.take() } else { None });
        }
        let ends_early = stop < upper || cursor.is_cut || skipped.count >= SKIPPED_MAX;
        if max_bytes > 0 && (ends_early || segment.next.is_some_and(|next| next < upper)) {
            out.available = usize::MAX;
        }
        out.available = out.available.max(out.bytes);

        if cursor.allowance.is_some() && out.bytes > known_bytes {
            cursor.spend(stride.spent);
            let prefix = Prefix { read: out.clone(), from, max_bytes, segment: base, rewrites };
            cursor.prefix = Some(Box::new(prefix));
        }
        Ok(Some(out))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{
        log::{
            LogConfig,
            fixture::{append, at, new_log, sim, small},
        },
        testing::batches::Batch,
    };

    /// Reads when no batch is fresh. Returns the result, and the bytes that each step verified.
    fn read(
        log: &mut Log,
        cursor: &mut Cursor,
        from: Offset,
        limits: Limits,
    ) -> (String, Vec<usize>) {
        let mut steps = Vec::new();
        loop {
            (cursor.allowance, cursor.is_cut) = (Some(300), false);
            let read = cursor.read(log, from, limits, at(60_000)).unwrap();
            steps.push(300 - cursor.allowance.unwrap());
            if !cursor.is_cut {
                return (summary(&read), steps);
            }
        }
    }

    fn summary(read: &ReadSlices) -> String {
        let slices: Vec<_> = read.slices.iter().map(|slice| (slice.pos, slice.len)).collect();
        format!("{:?}", (slices, read.bytes, read.base_offset, read.upper, read.available))
    }

    #[test]
    fn a_waiting_reader_verifies_each_batch_once() {
        let mut log = new_log(&sim(1), &LogConfig::default());
        let mut cursor = Cursor::default();
        let limits = Limits::new(Offset::MAX, 1 << 20, true, true);

        let mut verified = 0;
        for _ in 0..100 {
            append(&mut log, &Batch::of(1, 50, 0), 0).unwrap();
            verified += read(&mut log, &mut cursor, 0, limits).1.iter().sum::<usize>();
        }
        assert_eq!(verified as u64, log.size());
        assert!(read(&mut log, &mut Cursor::default(), 0, limits).1.len() > 30);
    }

    proptest! {
        #[test]
        fn a_cursor_never_changes_the_result(
            from in 0..10_i64,
            changes in prop::collection::vec((0..8_u8, 0..4000_usize, 0..9_i64, any::<bool>()), 1..30),
        ) {
            let mut log = new_log(&sim(1), &small());
            let mut cursor = Cursor::default();
            (0..5).for_each(|_| _ = append(&mut log, &Batch::of(2, 20, 0), 0).unwrap());

            for (change, max_bytes, lag, at_least_one) in changes {
                if change == 0 {
                    log.truncate(10, crate::log::gate::Reason::LostTail, at(0)).unwrap();
                }
                append(&mut log, &Batch::of(2, max_bytes / 20, 0), 0).unwrap();

                let limits = Limits::new(log.end - lag, max_bytes, at_least_one, true);
                let whole = Cursor::default().read(&mut log, from, limits, at(60_000)).unwrap();
                prop_assert_eq!(read(&mut log, &mut cursor, from, limits).0, summary(&whole));
            }
        }
    }
}
