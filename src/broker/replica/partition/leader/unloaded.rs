//! A leader whose log a full disk has kept from being loaded.
//!
//! Such a log may end later than it says. Until it is loaded, no follower can prove that it has all
//! committed records, and the high watermark counts as behind.

use super::Leader;
use crate::base::Offset;

impl Leader {
    pub(in crate::replica::partition) fn await_log_end(&mut self) {
        self.epoch_start = Offset::MAX;
    }

    pub(in crate::replica::partition) fn awaits_log_end(&self) -> bool {
        self.epoch_start == Offset::MAX
    }

    pub(in crate::replica::partition) fn learn_log_end(&mut self, end: Offset) {
        self.epoch_start = end;
        self.acked_end = self.acked_end.max(end);
    }
}
