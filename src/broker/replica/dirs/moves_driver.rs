//! Moves replicas between log directories: copies in parts, notifies the controller once a copy has
//! everything, and lets it take the replica's place when the controller knows
//! (`ReplicaAlterLogDirsThread.scala`, KIP-858). One task for all, which moves up to
//! `num.replica.alter.log.dirs.threads` replicas at once; without moves it sleeps.

use std::{collections::BTreeMap, future::poll_fn, sync::Arc, time::Duration};

use futures::future::join_all;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{Misplaced, cancelled_driver};
use crate::{
    base::{PartitionId, Uuid},
    log::LogError,
    replica::{
        fetcher::plan::Key,
        maintenance_driver::Work,
        table::{ReplicaTable, Slot},
    },
};

/// A look at moves that wait for records, or for the controller.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// A controller that has not taken the new directory over is notified again after this.
const NOTIFY_INTERVAL: Duration = Duration::from_secs(10);

/// In which directory a replica of this broker is, as the metadata has it.
pub type AssignedDirLookup = Arc<dyn Fn(Uuid, PartitionId) -> Option<Uuid> + Send + Sync>;

struct Mover {
    table: Arc<ReplicaTable>,
    assigned_dir: AssignedDirLookup,
    misplaced: mpsc::UnboundedSender<Vec<Misplaced>>,
    /// So many replicas are copied at once.
    at_once: usize,
    /// When the controller was last notified of a copy that has everything.
    notified_at: BTreeMap<Key, Instant>,
}

/// What became of one look at a move.
enum Step {
    /// Bytes were copied or read back.
    Copied,
    /// It waits.
    Waits,
    /// The copy has everything; the controller is to know that the replica is in this directory.
    NotifyController(Uuid),
    /// It is given up.
    GivenUp,
    /// The replica is in its new place.
    Done,
}

/// Starts the task; it ends when `stop` turns true. `misplaced` takes the reports for the
/// controller; `at_once` is how many replicas are copied at the same time, at least one.
pub fn start(
    tasks: &mut JoinSet<()>,
    table: Arc<ReplicaTable>,
    assigned_dir: AssignedDirLookup,
    misplaced: mpsc::UnboundedSender<Vec<Misplaced>>,
    at_once: usize,
    mut stop: watch::Receiver<bool>,
) {
    let mover = Mover {
        table,
        assigned_dir,
        misplaced,
        at_once: at_once.max(1),
        notified_at: BTreeMap::new(),
    };
    tasks.spawn(async move {
        tokio::select! {
            () = mover.run() => {}
            _ = stop.wait_for(|s| *s) => {}
        }
    });
}

impl Mover {
    async fn run(mut self) {
        let mut read_backs = JoinSet::new();
        loop {
            poll_fn(|cx| self.table.moves.poll_any(cx)).await;
            self.report(self.table.moves.take_reverted());
            while read_backs.try_join_next().is_some() {}
            for copy in self.table.moves.start_cancelled() {
                read_backs.spawn(cancelled_driver::settle(Arc::clone(&self.table), copy));
            }

            let (mut copied, mut done) = (false, false);
            for keys in self.table.moves.all().chunks(self.at_once) {
                let steps = join_all(keys.iter().map(|key| self.step(*key))).await;
                for (key, step) in keys.iter().zip(steps) {
                    copied |= matches!(step, Step::Copied);
                    done |= matches!(step, Step::Done);
                    self.note(*key, &step);
                }
            }
            if done {
                self.write_checkpoints().await;
            }
            let pause = self.table.moves_pause(self.table.clock.now().mono);
            match pause {
                Some(pause) => sleep(pause).await,
                None if !copied => sleep(LOOK_EVERY).await,
                None => {}
            }
        }
    }

    /// Notifies the controller, once in a while.
    fn note(&mut self, key: Key, step: &Step) {
        match *step {
            Step::Copied | Step::Waits => {}
            Step::NotifyController(dir) => {
                if self.notified_at.get(&key).is_none_or(|at| at.elapsed() >= NOTIFY_INTERVAL) {
                    self.notified_at.insert(key, Instant::now());
                    self.report(vec![Misplaced {
                        topic_id: key.0,
                        partition: key.1,
                        dir,
                        whole: true,
                    }]);
                }
            }
            Step::GivenUp | Step::Done => {
                self.notified_at.remove(&key);
            }
        }
    }

    async fn step(&self, key: Key) -> Step {
        let Some(slot) = self.table.by_id(key.0, key.1) else {
            self.table.moves.end(key);
            return Step::Done;
        };
        match self.try_step(key, &slot).await {
            Ok(step) => step,
            // Space may be freed on a full disk.
            Err(e) if e.is_retriable() => {
                tracing::warn!(partition = %slot.id(), "The replica move is delayed: {e}");
                Step::Waits
            }
            Err(e) => {
                tracing::error!(partition = %slot.id(), "The replica move is cancelled: {e}");
                self.table.abandon_move(&slot, self.table.clock.now());
                Step::GivenUp
            }
        }
    }

    async fn try_step(&self, key: Key, slot: &Arc<Slot>) -> Result<Step, LogError> {
        let (now, quota) = (self.table.clock.now().mono, self.table.balancer_quota(key));
        if self.table.moves_pause(now).is_some() || quota.is_some_and(|q| q.is_exceeded(now)) {
            return Ok(Step::Waits);
        }
        let is_balanced = quota.is_some();
        if is_balanced
            && self.work(slot, |table, slot| Ok(table.lacks_space(slot.target()))).await?
        {
            return Ok(Step::Waits);
        }

        // The copy is no longer optional once the controller names its directory.
        let target = self.table.dirs()[slot.target()].id;
        let may_pause = !is_balanced && (self.assigned_dir)(key.0, key.1) != Some(target);
        let copied = self
            .work(slot, move |table, slot| table.copy_more(slot, may_pause, table.clock.now()))
            .await?;
        if copied > 0 {
            self.table.quotas.moves.record(copied, self.table.clock.now().mono);
            quota.inspect(|quota| quota.record(copied, now));
            self.work(slot, |table, slot| table.resume_read_back(slot, table.clock.now())).await?;
            return Ok(Step::Copied);
        }
        let Some((dir, true)) = self.table.move_of(slot) else { return Ok(Step::Waits) };
        // First, as a start trusts a copy in the directory that the controller names.
        if self.work(slot, |table, slot| table.read_back_more(slot, table.clock.now())).await? {
            return Ok(Step::Copied);
        }
        if (self.assigned_dir)(key.0, key.1) != Some(dir) {
            return Ok(Step::NotifyController(dir));
        }
        let done =
            self.work(slot, |table, slot| table.complete_move(slot, table.clock.now())).await?;
        Ok(if done { Step::Done } else { Step::Copied })
    }

    fn report(&self, misplaced: Vec<Misplaced>) {
        if !misplaced.is_empty() {
            // Nobody takes them when the broker stops.
            let _ = self.misplaced.send(misplaced);
        }
    }

    /// Does what may take long where that is allowed.
    async fn work<T: Send + 'static>(
        &self,
        slot: &Arc<Slot>,
        work: impl FnOnce(&ReplicaTable, &Slot) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, LogError> {
        let (table, slot) = (Arc::clone(&self.table), Arc::clone(slot));
        let done = tokio::task::spawn_blocking(move || work(&table, &slot)).await;
        done.unwrap_or_else(|e| {
            let context = "moving a replica".to_owned();
            Err(LogError::Io { context, source: std::io::Error::other(e) })
        })
    }

    /// The offsets of a replica that moved are written down in its new directory.
    async fn write_checkpoints(&self) {
        let table = Arc::clone(&self.table);
        let write = move || {
            for work in [Work::LogStarts, Work::RecoveryPoints, Work::HighWatermarks] {
                work.run_isolated(&table);
            }
        };
        if let Err(e) = tokio::task::spawn_blocking(write).await {
            tracing::error!("Failed to write checkpoints: {e}");
        }
    }
}
