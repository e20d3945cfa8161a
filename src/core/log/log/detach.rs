//! The end of a log whose directory is renamed: for deletion, as a stray, or for undelete.
//!
//! A log finds its files by the partition's name, and a recreated topic or a returning replica takes
//! that name at once. Retention, the cleaner and the scrubber may still hold the old log then. They
//! must neither change the new log's files nor create the directory again.

use super::{Log, Presence};
use crate::log::error::LogError;

impl Log {
    /// Closes the files of this log for good. Whatever needs them afterwards fails with `Offline`.
    pub fn detach(&mut self) {
        self.close_files();
        self.segments.clear();
        self.recent.clear();
        self.integrity.postponed = None;
        self.presence = Presence::Detached;
    }

    pub(super) fn detached(&self) -> LogError {
        LogError::Offline {
            path: self.partition_dir(),
            reason: "the replica was removed".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::RefCell, path::Path};

    use super::*;
    use crate::{
        base::{Uuid, ports::Fs as _},
        log::{
            LogConfig,
            fixture::{append, at, new_log, read_all, sim, small},
            gate::Reason,
            integrity::{ScrubScope, scrub},
        },
        testing::batches::Batch,
    };

    #[test]
    fn a_detached_log_leaves_its_successor_alone() {
        let (fs, config) = (sim(1), LogConfig { retention_ms: 1000, ..small() });
        let mut old = new_log(&fs, &config);
        for n in 0..5 {
            append(&mut old, &Batch::of(1, 1500, n), n).unwrap();
        }
        old.detach();
        old.dir.delete_log(&old.tp, Reason::NoLeaderEpoch, Uuid([1; 16]), at(0).mono).unwrap();

        let (dir, tp) = (old.dir.clone(), old.tp.clone());
        let mut new = Log::create(dir, tp, Some(Uuid([2; 16])), old.config.clone(), at(9000));
        append(&mut new, &Batch::of(1, 10, 9000), 9000).unwrap();
        let files = || fs.read_dir(Path::new("/data/t-0")).unwrap();
        let before = files();

        _ = old.delete_expired(5, at(9000));
        _ = old.flush(at(9000));
        assert!(matches!(old.read(2, 5, 9999, true, at(9000)), Err(LogError::Offline { .. })));
        assert!(append(&mut old, &Batch::of(1, 10, 0), 9000).is_err());
        assert!(scrub(&RefCell::new(old), ScrubScope::All, at(9000), &mut |_| true).is_err());

        assert_eq!(files(), before);
        assert_eq!(read_all(&mut new, 0, 9999).len(), 1);
        assert_eq!(new.dir.offline_reason(), None);
    }
}
