//! The `quarantine-*` files of a log directory. They expire with their topic's `retention.ms`,
//! counted from when they were set aside: by then their records would be gone from the log too.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use crate::{
    base::{Now, TopicPartition},
    log::{LogDir, gate::Reason, names},
};

/// Partitions that one pass lists, so that a start with many does not load the disk.
const LISTED_MAX: usize = 1000;

#[derive(Debug, Clone)]
pub(super) struct Quarantined {
    tp: TopicPartition,
    path: PathBuf,
    since_ms: i64,
    pub(super) bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct Quarantine {
    files: BTreeMap<PathBuf, Quarantined>,
    /// Partitions that may have files which are not in `files`.
    unlisted: BTreeSet<TopicPartition>,
}

impl Quarantine {
    pub(super) fn bytes(&self) -> u64 {
        self.files.values().map(|file| file.bytes).sum()
    }

    pub(super) fn oldest_first(&self) -> Vec<Quarantined> {
        let mut files: Vec<_> = self.files.values().cloned().collect();
        files.sort_by_key(|file| file.since_ms);
        files
    }
}

impl LogDir {
    /// Has the directory of `tp` searched for quarantine files soon.
    pub(in crate::log) fn expect_quarantined(&self, tp: &TopicPartition) {
        self.ledger.quarantine.lock().unlisted.insert(tp.clone());
    }

    /// Counts the quarantine files of `tp`.
    pub(in crate::log) fn count_quarantined(&self, tp: &TopicPartition) {
        let partition_dir = self.partition_dir(tp);
        for entry in self.fs.read_dir(&partition_dir).unwrap_or_default() {
            let Some(since_ms) = names::quarantined_since(&entry.name) else { continue };
            let (tp, path) = (tp.clone(), partition_dir.join(entry.name));
            let file = Quarantined { tp, path: path.clone(), since_ms, bytes: entry.len };
            self.ledger.quarantine.lock().files.insert(path, file);
        }
    }

    pub(super) fn refresh_quarantine(&self) {
        for _ in 0..LISTED_MAX {
            let Some(tp) = self.ledger.quarantine.lock().unlisted.pop_first() else { break };
            self.count_quarantined(&tp);
        }
        let files = self.ledger.quarantine.lock().oldest_first();
        for file in files.iter().filter(|file| self.is_gone(&file.path)) {
            self.ledger.quarantine.lock().files.remove(&file.path);
        }
    }

    pub(super) fn expire_quarantine(
        &self,
        retention_ms: &dyn Fn(&TopicPartition) -> Option<i64>,
        now: Now,
    ) {
        let files = self.ledger.quarantine.lock().oldest_first();
        for file in files {
            let age = now.wall_ms.saturating_sub(file.since_ms);
            if let Some(ms) = retention_ms(&file.tp).filter(|ms| (0..age).contains(ms)) {
                self.delete_quarantined(&file, Reason::RetentionMs(ms), now);
            }
        }
    }

    pub(super) fn delete_quarantined(&self, file: &Quarantined, reason: Reason, now: Now) {
        let permit = reason.permit(&file.tp, format_args!("{}", file.path.display()));
        // The removal is gradual, and what a crash leaves of it must not look like the whole file.
        let mut to = file.path.clone().into_os_string();
        to.push(names::DELETED);
        let renamed = self.fs.rename(&file.path, to.as_ref());
        let path = if renamed.is_ok() { to.into() } else { file.path.clone() };
        self.schedule_files(&permit, vec![path], now.mono);
        self.ledger.quarantine.lock().files.remove(&file.path);
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        log::fixture::{append, at, new_log, remove_all, sim, small},
        testing::batches::Batch,
    };

    #[test]
    fn quarantine_files_expire_with_the_retention_unless_deletion_is_held() {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        append(&mut log, &Batch::of(2, 100, 0), 0).unwrap();
        log.set_aside_from(0, at(500)).unwrap();
        let (dir, bytes) = (log.dir(), log.size());
        let kept = |is_held, retention_ms, now_ms| {
            dir.free_space(is_held, &|_| Some(retention_ms), at(now_ms));
            dir.account().quarantine
        };
        assert_eq!(
            [kept(false, 1000, 1500), kept(false, -1, 9999), kept(true, 1, 9999)],
            [bytes; 3]
        );
        assert_eq!((kept(false, 1000, 1501), dir.account().removing), (0, bytes));
        remove_all(dir, at(1501));
        assert_eq!(dir.account(), Default::default());
        let files = dir.fs().read_dir(&log.partition_dir()).unwrap();
        assert!(!files.iter().any(|file| file.name.starts_with("quarantine")), "{files:?}");
    }
}
