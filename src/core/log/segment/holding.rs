//! When a segment's appends are held back (`dir/held`), and what its file is meanwhile.

use std::sync::{Arc, Weak};

use super::Segment;
use crate::{
    log::{
        LogError,
        dir::{
            held::{Appended, HeldFile},
            journal::Anchor,
        },
        log::Home,
        names,
    },
    record::BatchHeader,
};

/// Only segments that take small appends in a busy directory have one.
#[derive(Debug, Default)]
pub(super) struct Holder {
    /// The directory keeps it alive while it holds anything.
    file: Weak<HeldFile>,
    /// The last batch of the segment.
    last: Option<Anchor>,
    /// The small appends in `period`, and half of the count of the period before.
    period: u32,
    appends: u32,
}

impl Holder {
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
    pub(super) fn held_file(&self) -> Option<Arc<HeldFile>> {
        self.holder.as_ref()?.file.upgrade()
    }

    /// Holds back a small append, if that is worth it. Otherwise it is yet to be written.
    pub(in crate::log) fn hold(
        &mut self,
        home: Home<'_>,
        parts: &[&[u8]],
    ) -> Result<bool, LogError> {
        let holds = &home.dir.holds;
        if let Some(holder) = &mut self.holder
            && let Some(anchor) = holder.last.filter(|last| last.end() == self.size)
            && let Some(file) = holder.file.upgrade()
        {
            let appended = file.append(holds, &anchor, parts);
            match appended.map_err(|e| home.fault("appending to", self.base, names::LOG, e))? {
                Appended::Held => return Ok(true),
                Appended::Declined => {}
                Appended::Ended => holder.file = Weak::new(),
            }
        }

        if let Some((period, busy_appends)) = holds.count_direct() {
            let holder = self.holder.get_or_insert_default();
            if holder.count(period, busy_appends) && holder.file.strong_count() == 0 {
                self.begin_holding(home)?;
            }
        }
        Ok(false)
    }

    fn begin_holding(&mut self, home: Home<'_>) -> Result<(), LogError> {
        let file = self.log_file(home)?;
        // The stand-in for a deleted file is not cached, and could never take what is held.
        if self.file.is_open()
            && let Some(file) = home.dir.holds.admit(home, self.base, self.size, file)
        {
            self.holder.get_or_insert_default().file = Arc::downgrade(&file);
            // The directory preallocates for it now.
            self.tail_dirty = true;
        }
        Ok(())
    }

    /// Notes a batch that lies at the end, before it is counted.
    pub(super) fn anchor(&mut self, header: &BatchHeader) {
        if let Some(holder) = &mut self.holder {
            holder.last = Some(Anchor::new(self.base, self.size, header));
        }
    }

    /// The file must be opened again, which writes out what is still held, or have been truncated.
    pub(super) fn stop_holding(&mut self) {
        if let Some(file) = self.held_file() {
            file.close();
        }
        self.holder = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How often a segment with these appends in consecutive periods becomes busy.
    fn times_busy(appends: &[usize]) -> usize {
        let mut holder = Holder::default();
        let periods = (1..).zip(appends).flat_map(|(period, count)| vec![period; *count]);
        periods.filter(|period| holder.count(*period, 8)).count()
    }

    #[test]
    fn a_steady_rate_is_busy_in_every_period_and_an_outlier_is_not() {
        assert_eq!(times_busy(&[1, 0, 6, 0, 0, 1, 5, 1]), 0);
        assert_eq!(times_busy(&[5, 5, 5, 5, 5]), 3);
        assert_eq!(times_busy(&[100, 100, 100]), 3);
    }
}
