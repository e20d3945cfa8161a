//! Copies of partitions that move into a directory: each lies in a directory of its own,
//! `<topic>-<partition>.<id>-future`, until it takes the partition's place by a rename
//! (`LogManager.replaceCurrentWithFutureLog`). No partition has both its log and a copy of it in
//! the same log directory.

use std::{collections::BTreeMap, path::PathBuf, sync::PoisonError};

use super::LogDir;
use crate::{
    base::{Mono, Now, Offset, TopicPartition, Uuid},
    log::{
        ProducerEntry,
        error::{LogError, is_missing},
        gate::Reason,
        log::Log,
        names::{self, LeftoverKind},
        producers::snapshot,
    },
};

/// The longest name of a directory.
const NAME_LEN_MAX: usize = 255;

/// The copies in one log directory, by partition: the names of their directories.
pub(super) type Futures = BTreeMap<TopicPartition, String>;

impl LogDir {
    fn futures(&self) -> std::sync::MutexGuard<'_, Futures> {
        self.futures.lock().unwrap_or_else(PoisonError::into_inner)
    }

    // Never build a partition's path from its name: the log may be in a `-future` directory.
    /// Where the files of `tp` are: in its copy's directory as long as there is one here.
    pub(in crate::log) fn partition_dir(&self, tp: &TopicPartition) -> PathBuf {
        match self.futures().get(tp) {
            Some(name) => self.path().join(name),
            None => self.path().join(tp.to_string()),
        }
    }

    /// Lets the log of `tp` that is made here from now on be a copy, in a directory named with
    /// `unique`. Returns whether that name is short enough.
    pub fn begin_future(&self, tp: &TopicPartition, unique: Uuid) -> bool {
        let name = names::doomed_dir(tp, unique, LeftoverKind::Future);
        let fits = name.len() <= NAME_LEN_MAX;
        if fits {
            self.futures().insert(tp.clone(), name);
        }
        fits
    }

    /// Takes over a copy that an earlier run left as `name`.
    pub fn adopt_future(&self, tp: &TopicPartition, name: &str) {
        self.futures().insert(tp.clone(), name.to_owned());
    }

    /// The copy of `tp` becomes its log, durably. The files of its `Log` must be closed.
    ///
    /// # Errors
    /// `Full`: it is still a copy. `Io`, `Offline`.
    pub fn promote_future(&self, tp: &TopicPartition) -> Result<(), LogError> {
        self.check()?;
        let mut futures = self.futures();
        let Some(name) = futures.get(tp) else { return Ok(()) };
        let (from, to) = (self.path().join(name), self.path().join(tp.to_string()));
        match self.fs().rename(&from, &to) {
            // Nothing was ever appended.
            Err(e) if is_missing(&e) => {}
            done => done.map_err(|e| self.fault("renaming", &from, e))?,
        }
        futures.remove(tp);
        drop(futures);
        self.sync_dir(self.path())
    }

    fn delete_future(
        &self,
        tp: &TopicPartition,
        name: &str,
        unique: Uuid,
        reason: Reason,
        due: Mono,
    ) -> Result<(), LogError> {
        self.check()?;
        let from = self.path().join(name);
        let permit = reason.permit(tp, format_args!("{}", from.display()));
        let to = self.path().join(names::doomed_dir(tp, unique, LeftoverKind::Delete));
        match self.fs().rename(&from, &to) {
            Err(e) if is_missing(&e) => return Ok(()),
            done => done.map_err(|e| self.fault("renaming", &from, e))?,
        }
        self.sync_dir(self.path())?;
        self.schedule_dirs(&permit, vec![to], due);
        Ok(())
    }

    /// Gives up the copy of `tp`, but keeps its files under the name of a stray, which a crash
    /// makes them. `unique` is a fresh id, and names them for [`Self::keep_set_aside`] or
    /// [`Self::drop_set_aside`].
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`: it keeps its name.
    pub fn set_aside(&self, tp: &TopicPartition, unique: Uuid) -> Result<(), LogError> {
        let Some(name) = self.futures().remove(tp) else { return Ok(()) };
        self.check()?;

        let from = self.path().join(name);
        let to = self.path().join(names::doomed_dir(tp, unique, LeftoverKind::Stray));
        match self.fs().rename(&from, &to) {
            Err(e) if is_missing(&e) => return Ok(()),
            done => done.map_err(|e| self.fault("renaming", &from, e))?,
        }
        self.sync_dir(self.path())
    }

    /// Reports a copy that was set aside as a stray.
    pub fn keep_set_aside(&self, tp: &TopicPartition, unique: Uuid) {
        let stray = names::doomed_dir(tp, unique, LeftoverKind::Stray);
        if matches!(self.fs().stat(&self.path().join(&stray)), Ok(Some(_))) {
            tracing::warn!(
                partition = %tp,
                "Keeping the future replica as {stray}: the current one is offline, corrupt or gone"
            );
            self.note_stray(&stray);
        }
    }

    /// Removes a copy that was set aside when `due` has come.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`: the next start finds a stray.
    pub fn drop_set_aside(
        &self,
        tp: &TopicPartition,
        unique: Uuid,
        reason: Reason,
        due: Mono,
    ) -> Result<(), LogError> {
        let stray = names::doomed_dir(tp, unique, LeftoverKind::Stray);
        self.forget_stray(&stray);
        self.delete_future(tp, &stray, unique, reason, due)
    }
}

/// The producers of the records before `start`. A transaction stays open only if `log` shows that it
/// is unstable or aborted: its marker may have been compacted or skipped, and would then never come.
fn producers_at(
    log: &mut Log,
    start: Offset,
    now: Now,
) -> Result<Vec<(i64, ProducerEntry)>, LogError> {
    let mut producers = snapshot::decode(&log.snapshot_at(start, now)?).unwrap_or_default();
    let aborted = log.aborted_between(true, start, start + 1)?;

    for (_, entry) in &mut producers {
        entry.txn_first_offset.take_if(|first| {
            !log.producers.is_unstable(*first) && aborted.iter().all(|t| t.first_offset != *first)
        });
    }
    Ok(producers)
}

impl Log {
    /// Moves the start of this log to that of `current`, and begins it again there if it has no
    /// later record.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`.
    pub fn follow_start(&mut self, current: &mut Self, now: Now) -> Result<(), LogError> {
        current.load(now)?;
        let start = current.log_start;
        let is_segment_base = current.segments.first().is_some_and(|first| first.base == start);
        // Nothing confirms the copy's own producer state then: its last batches may have been truncated.
        let is_spent = is_segment_base && self.end == start && self.log_start < start;
        if self.end >= start && !is_spent {
            return self.delete_below(start, Reason::FutureReplica, now).map(drop);
        }

        // Transactions of remote records can end in the copy, which must index those that are aborted.
        // A start inside a segment is that of the whole log, so no remote record precedes it.
        let producers = match is_segment_base && current.config.tier.is_some() {
            true => producers_at(current, start, now)?,
            false => Vec::new(),
        };
        self.truncate_fully(start, None, Reason::FutureReplica, now)?;
        self.adopt_producers(producers)
    }

    /// Takes the place of `other`, both being logs of one partition: a flush of that one that is
    /// still under way proves nothing about this.
    pub fn succeed(&mut self, other: &Self) {
        self.truncations = other.truncations.wrapping_add(1);
        self.integrity.committed_epoch = other.integrity.committed_epoch;
        self.integrity.is_sole_replica = other.integrity.is_sole_replica;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixture::{append, at, new_log, sim, small};
    use crate::testing::batches::Batch;
    use crate::{config::tier::TierConfig, log::LogConfig};

    /// The transaction that is open in a new copy, if the log starts after its first batch.
    /// `commits`: what its marker says, if the log has one.
    fn open_in_copy(config: &LogConfig, commits: Option<bool>) -> Option<Offset> {
        let (mut current, mut copy) = (new_log(&sim(1), config), new_log(&sim(2), config));
        let open = Batch::of(2, 10, 0).by(7, 0, 0).in_txn().at(0, 0);
        current.append_follower(&open.bytes(), 0, at(0)).unwrap();
        current.roll(2, at(0)).unwrap();
        if let Some(commits) = commits {
            let marker = Batch::marker(7, 0, commits, 0).at(2, 0);
            current.append_follower(&marker.bytes(), 0, at(0)).unwrap();
            current.producers.on_high_watermark(3);
        }
        current.delete_below(2, Reason::DeleteRecords, at(0)).unwrap();
        current.delete_expired(2, at(0)).unwrap();

        copy.follow_start(&mut current, at(0)).unwrap();
        copy.producer(7, at(0)).unwrap()?.txn_first_offset
    }

    #[test]
    fn only_the_copy_of_a_tiered_log_begins_with_the_producers_of_earlier_records() {
        let tier = Some(TierConfig {
            retention_ms: -1,
            retention_bytes: -1,
            local_ms: -1,
            local_bytes: -1,
            copies: true,
            copy_lag_ms: 0,
            copy_lag_bytes: 0,
            max_age_ms: -1,
        });
        let tiered = LogConfig { tier, ..small() };
        assert_eq!(open_in_copy(&tiered, None), Some(0));
        assert_eq!(open_in_copy(&tiered, Some(false)), Some(0));
        assert_eq!(open_in_copy(&tiered, Some(true)), None, "its marker may be gone");
        assert_eq!(open_in_copy(&small(), None), None);
    }

    #[test]
    fn a_copy_forgets_the_producers_that_the_current_log_has_dropped() {
        let (mut current, mut copy) = (new_log(&sim(1), &small()), new_log(&sim(2), &small()));
        for log in [&mut current, &mut copy] {
            append(log, &Batch::of(2, 10, 0).by(7, 0, 0), 0).unwrap();
        }
        current.truncate_fully(2, None, Reason::LeaderLogStart(2), at(0)).unwrap();

        copy.follow_start(&mut current, at(0)).unwrap();
        assert!(copy.producer(7, at(0)).unwrap().is_none());
    }
}
