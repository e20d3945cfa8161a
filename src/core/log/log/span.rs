//! A follower's read goes on beyond the end of a segment. If it syncs after each fetch, it could
//! otherwise never catch up with a log that rolls more often than its disk syncs.
//!
//! Consumers wait for no sync, so their reads stay within a segment.

use super::{
    Log,
    read::{Limits, ReadSlices},
    verified::Cursor,
};
use crate::base::Now;

/// A read that spans segments verifies the later ones in one go, under the partition's lock.
const SPANNED_BYTES_MAX: usize = 1 << 20;
const SPANNED_SEGMENTS_MAX: usize = 16;

impl Log {
    /// Continues `read` in the next segments.
    pub(super) fn read_following(&mut self, read: &mut ReadSlices, limits: Limits, now: Now) {
        // Apache Kafka's followers reject an append that exceeds a segment.
        let segment_bytes = usize::try_from(self.config.segment_bytes).unwrap_or(usize::MAX);
        let bytes_max = limits.max_bytes.min(SPANNED_BYTES_MAX).min(segment_bytes);

        let mut base_offset = read.base_offset;
        for _ in 1..SPANNED_SEGMENTS_MAX {
            let Some(segment) = self.segment_at(base_offset).map(|at| &self.segments[at]) else {
                return;
            };
            let is_at_end =
                read.slices.last().is_some_and(|s| s.pos + s.len as u64 == segment.size);
            // Lost offsets at the end of a segment take no bytes.
            let next = segment.next.filter(|next| *next <= read.upper && *next < limits.upper);
            let Some(next) = next.filter(|_| is_at_end) else { return };

            // Slices keep their files open, beyond the bound of the cache.
            if !self.segment_at(next).is_some_and(|at| self.segments[at].is_open()) {
                return;
            }

            let max_bytes = bytes_max.saturating_sub(read.bytes);
            let rest = Limits::new(limits.upper, max_bytes, false, limits.may_wait);
            // The next fetch begins there, and gets the error.
            let more = self.read_stored(next, rest, &mut Cursor::default(), now);
            let Some(more) = more.ok().filter(|more| more.bytes > 0) else { return };

            base_offset = more.base_offset;
            read.slices.extend(more.slices);
            read.bytes += more.bytes;
            read.upper = more.upper;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{
        log::{
            LogConfig,
            fixture::{append, at, new_log, sim, small},
            log::SegmentPaths,
        },
        testing::batches::Batch,
    };

    #[test]
    fn a_followers_read_spans_segments_but_no_lost_range() {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        for n in 0..4 {
            append(&mut log, &Batch::of(1, 50, n), 0).unwrap();
            append(&mut log, &Batch::of(1, 50, n), 0).unwrap();
            log.close_active(at(0)).unwrap();
        }
        let size = log.size() as usize / 8;
        let batches = |log: &mut Log, max_bytes, ms| {
            let limits = Limits::new(8, max_bytes, true, true).spanning_segments(true);
            Cursor::default().read(log, 1, limits, at(ms)).unwrap().bytes / size
        };

        // Fresh, and then verified.
        for ms in [0, 5000] {
            assert_eq!(batches(&mut log, 1 << 20, ms), 7);
            assert_eq!(batches(&mut log, 4 * size + 1, ms), 4);
            assert_eq!(batches(&mut log, 1, ms), 1);
        }

        log.set_config(Arc::new(LogConfig { segment_bytes: 5 * size as u64, ..small() }));
        assert_eq!(batches(&mut log, 1 << 20, 5000), 5);

        log.segments[1]
            .log_file(SegmentPaths::of(&log.dir, &log.tp))
            .unwrap()
            .set_len(size as u64)
            .unwrap();
        assert_eq!(batches(&mut log, 1 << 20, 5000), 2);
    }

    #[test]
    fn a_follower_merges_the_segments_of_several_weeks_only_if_it_compacts() {
        let week_ms = small().segment_ms;
        let batch = |n: i64| Batch::of(1, 50, n * (week_ms + 1)).at(n, 0).bytes();

        for (compact, segments) in [(false, 3), (true, 1)] {
            let mut log = new_log(&sim(1), &LogConfig { compact, ..small() });
            log.append_follower(&[batch(0), batch(1), batch(2)].concat(), 0, at(0)).unwrap();
            assert_eq!(log.segments.len(), segments);
        }
    }
}
