//! When a segment's appends are buffered (`dir/buffered`), and what its file is meanwhile.

use std::sync::{Arc, Weak};

use super::Segment;
use crate::{
    log::{
        LogError,
        dir::{
            buffered::{Appended, BufferedFile},
            journal::Anchor,
        },
        log::SegmentPaths,
        names,
    },
    record::BatchHeader,
};

/// Only segments that take small appends in a busy directory have one.
#[derive(Debug, Default)]
pub(super) struct BufferState {
    /// The directory keeps it alive while it holds anything.
    file: Weak<BufferedFile>,
    /// The last batch of the segment.
    last: Option<Anchor>,
    /// The small appends in `period`, and half of the count of the period before.
    period: u32,
    appends: u32,
}

impl BufferState {
    /// Whether this append makes the segment busy, which happens once in a period at most. A single
    /// period would not do: of thousands of slow partitions, some always get several appends.
    fn count(&mut self, period: u32, busy_appends: u32) -> bool {
        let passed = period.wrapping_sub(std::mem::replace(&mut self.period, period));
        if passed > 0 {
            self.appends = self.appends.checked_shr(passed).unwrap_or(0).min(busy_appends - 1);
        }

        self.appends = self.appends.saturating_add(1);
        self.appends == busy_appends
    }
}

impl Segment {
    pub(super) fn buffered_file(&self) -> Option<Arc<BufferedFile>> {
        self.buffer_state.as_ref()?.file.upgrade()
    }

    /// Buffers a small append, if that is worth it. Otherwise it is yet to be written.
    pub(in crate::log) fn buffer(
        &mut self,
        paths: SegmentPaths<'_>,
        parts: &[&[u8]],
    ) -> Result<bool, LogError> {
        let buffers = &paths.dir.buffers;
        if let Some(buffer_state) = &mut self.buffer_state
            && let Some(anchor) = buffer_state.last.filter(|last| last.end() == self.size)
            && let Some(file) = buffer_state.file.upgrade()
        {
            let appended = file.append(buffers, &anchor, parts);
            match appended.map_err(|e| paths.fault("appending to", self.base, names::LOG, e))? {
                Appended::Buffered => return Ok(true),
                Appended::Declined => {}
                Appended::Ended => buffer_state.file = Weak::new(),
            }
        }

        if let Some((period, busy_appends)) = buffers.count_direct() {
            let buffer_state = self.buffer_state.get_or_insert_default();
            if buffer_state.count(period, busy_appends) && buffer_state.file.strong_count() == 0 {
                self.begin_buffering(paths)?;
            }
        }
        Ok(false)
    }

    fn begin_buffering(&mut self, paths: SegmentPaths<'_>) -> Result<(), LogError> {
        let file = self.log_file(paths)?;
        // The stand-in for a deleted file is not cached, and could never take buffered bytes.
        if self.file.is_open()
            && let Some(file) = paths.dir.buffers.admit(paths, self.base, self.size, file)
        {
            self.buffer_state.get_or_insert_default().file = Arc::downgrade(&file);
            // The directory preallocates for it now.
            self.tail_dirty = true;
        }
        Ok(())
    }

    /// Notes a batch that lies at the end, before it is counted.
    pub(super) fn anchor(&mut self, header: &BatchHeader) {
        if let Some(buffer_state) = &mut self.buffer_state {
            buffer_state.last = Some(Anchor::new(self.base, self.size, header));
        }
    }

    /// The file must be opened again, which writes out what is buffered, or have been truncated.
    pub(super) fn stop_buffering(&mut self) {
        if let Some(file) = self.buffered_file() {
            file.close();
        }
        self.buffer_state = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How often a segment with these appends in consecutive periods becomes busy.
    fn times_busy(appends: &[usize]) -> usize {
        let mut buffer_state = BufferState::default();
        let periods = (1..).zip(appends).flat_map(|(period, count)| vec![period; *count]);
        periods.filter(|period| buffer_state.count(*period, 8)).count()
    }

    #[test]
    fn a_steady_rate_is_busy_in_every_period_and_an_outlier_is_not() {
        assert_eq!(times_busy(&[1, 0, 6, 0, 0, 1, 5, 1]), 0);
        assert_eq!(times_busy(&[5, 5, 5, 5, 5]), 3);
        assert_eq!(times_busy(&[100, 100, 100]), 3);
    }
}
