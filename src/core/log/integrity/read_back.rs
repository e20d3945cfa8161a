//! Reads a copy back from its disk, before another copy on the same broker is deleted.
//!
//! This is the only source of [`ReadBack`], which the gate requires for that deletion. [`Progress`]
//! records nothing, as a future replica is no replica yet, and it follows a growing log.
//! [`RemoteReadBack`] is the same for a copy in tiered storage.

use std::io;

use super::{Interrupted, LogAccess, ScrubScope, scrub};
use crate::{
    base::{Now, Offset, TopicPartition, ports::OpenMode},
    log::{CorruptRange, Log, LogDir, LogError, log::SegmentPaths, names, segment::walk::Item},
};

/// How much of two replicas is compared at a time.
const COMPARED_BYTES: usize = 1 << 20;

/// Shows that the copy that stays was read to its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadBack(());

/// Shows that tiered storage was just seen to have the records of the oldest local segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoteReadBack {
    /// The offset after them.
    pub(in crate::log) end: Offset,
}

/// The result of a read-back from the bucket that has reached `end`. This crate cannot read a
/// bucket, so `tests/house/deletion.rs` allows only the function that does to call this.
#[must_use]
pub const fn confirm_remote(end: Offset) -> RemoteReadBack {
    RemoteReadBack { end }
}

/// How far one log has been read back.
#[derive(Debug, Default)]
pub struct Progress {
    /// The batches below this offset were intact.
    next: Offset,
    /// The count of the log's truncations for which that holds.
    truncations: u32,
}

impl Progress {
    /// Syncs `log`, and verifies about `bytes_max` more of it. `None` unless that reached its end.
    ///
    /// # Errors
    /// `Unreadable` if it is corrupt, or those of the disk.
    pub fn advance(
        &mut self,
        log: &mut Log,
        bytes_max: usize,
        now: Now,
    ) -> Result<Option<ReadBack>, LogError> {
        log.load(now)?;
        log.flush(now)?;
        if self.truncations != log.truncations {
            *self = Self { next: 0, truncations: log.truncations };
        }
        if self.next >= log.end {
            return Ok(Some(ReadBack(())));
        }

        let first = log.segment_at(self.next).unwrap_or(0);
        let paths = SegmentPaths::of(&log.dir, &log.tp);
        let mut bytes = 0;
        for segment in log.segments.iter_mut().skip(first) {
            // An open descriptor would hide a deleted file, and the page cache a bad write.
            segment.close_files(paths.dir.files());
            segment.log_file(paths)?.evict(0, segment.size);
            let mut walk = segment.walk(paths, self.next)?;
            walk.expect_bytes(bytes_max);

            while let Some(item) =
                walk.next_item().map_err(|e| segment.read_error(paths, &walk, e))?
            {
                match item {
                    Item::Batch(_, header) if header.next_offset() <= self.next => {}
                    Item::Batch(..) if bytes >= bytes_max => return Ok(None),
                    Item::Batch(_, header) => {
                        self.next = header.next_offset();
                        bytes += header.size;
                    }
                    Item::Corrupt(hole) => {
                        return Err(LogError::Unreadable(Box::new(CorruptRange {
                            from: hole.offsets.start,
                            to: hole.offsets.end,
                            file: paths.path(segment.base, names::LOG),
                            cause: hole.cause.to_string(),
                        })));
                    }
                }
            }
        }
        Ok(Some(ReadBack(())))
    }
}

/// Scrubs a replica. `None` if it is corrupt below `end`.
///
/// # Errors
/// As [`scrub`].
pub fn scrub_below(
    log: &impl LogAccess,
    end: Offset,
    now: Now,
    pace: &mut dyn FnMut(u64) -> bool,
) -> Result<Option<ReadBack>, Interrupted> {
    scrub(log, ScrubScope::All, now, pace)?;
    let is_intact = log.with(|log| Ok(log.corruption().iter().all(|range| range.from >= end)))?;
    Ok(is_intact.then_some(ReadBack(())))
}

/// `None` unless each segment of `tp` in `second` equals the start of that segment in `kept`.
///
/// # Errors
/// A segment is missing in `kept`, is shorter there, or cannot be read.
pub fn compare(
    tp: &TopicPartition,
    second: &LogDir,
    kept: &LogDir,
) -> io::Result<Option<ReadBack>> {
    let mut left = vec![0; COMPARED_BYTES];
    let mut right = vec![0; COMPARED_BYTES];
    let segments = second.segment_sizes(tp).map_err(io::Error::other)?;

    for (base, size) in segments.into_iter().filter(|(_, size)| *size > 0) {
        let name = format!("{tp}/{}", names::file(base, names::LOG));
        let second_file = second.fs().open(&second.path().join(&name), OpenMode::Read)?;
        let kept_file = kept.fs().open(&kept.path().join(&name), OpenMode::Read)?;

        for position in (0..size).step_by(COMPARED_BYTES) {
            let count = usize::try_from(size - position).unwrap_or(usize::MAX).min(COMPARED_BYTES);
            second_file.read_exact_at(&mut left[..count], position)?;
            kept_file.read_exact_at(&mut right[..count], position)?;
            if left[..count] != right[..count] {
                return Ok(None);
            }
        }
    }
    Ok(Some(ReadBack(())))
}
