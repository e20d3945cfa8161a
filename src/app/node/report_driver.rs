//! Keeps the replica report in this broker's heartbeats up to date. Log positions need partition
//! locks, so a blocking task per directory reads them: a stalled disk cannot hold up the report that
//! names it.

use std::{sync::Arc, time::Duration};

use tokio::{task::JoinHandle, time::Instant};

use crate::{base::Now, pb::controller as pb, replica::table::Slot, server::Broker};

/// How long a report waits for one directory's log positions. Late ones go into a later report.
const READ_TIMEOUT: Duration = Duration::from_millis(20);
/// A recovery that takes longer is logged.
const SLOW_RECOVERY: Duration = Duration::from_secs(5);

/// The log positions of one directory.
#[derive(Default)]
struct Positions {
    latest: Vec<pb::LogPosition>,
    reading: Option<JoinHandle<Vec<pb::LogPosition>>>,
}

impl Positions {
    /// Applies the `missed` deletions first, so that the positions show them.
    async fn refresh(
        &mut self,
        slots: Vec<Arc<Slot>>,
        missed: Vec<(Arc<Slot>, pb::WantedStart)>,
        now: Now,
    ) {
        if slots.is_empty() {
            self.latest = Vec::new();
            return;
        }
        let read = move || {
            missed.iter().for_each(|(slot, wanted)| slot.adopt_start(wanted, now));
            slots.iter().filter_map(|slot| slot.log_position(now)).collect()
        };
        let reading = self.reading.get_or_insert_with(|| tokio::task::spawn_blocking(read));
        if let Ok(done) = tokio::time::timeout(READ_TIMEOUT, reading).await {
            // The task fails only when the runtime shuts down.
            self.latest = done.unwrap_or_default();
            self.reading = None;
        }
    }
}

/// Builds the reports of one broker.
#[derive(Default)]
pub(super) struct Reporter {
    dirs: Vec<Positions>,
    waiting_since: Option<Instant>,
    logged: bool,
}

impl Reporter {
    /// Builds a report, which is sent at once if it differs from the last.
    pub(super) async fn refresh(&mut self, broker: &Broker) {
        let table = &broker.replicas;
        let reporting = table.reporting();
        let wanted = broker.lifecycle.wanted_starts().into_iter();
        let missed: Vec<_> = wanted.filter_map(|w| Some((table.slot_of(&w)?, w))).collect();
        self.dirs.resize_with(table.dirs().len(), Positions::default);
        for (at, (dir, positions)) in table.dirs().iter().zip(&mut self.dirs).enumerate() {
            let usable = !dir.log_dir.is_stalled() && dir.log_dir.offline_reason().is_none();
            let slots = reporting.iter().filter(|slot| usable && slot.dir() == at);
            let missed = missed.iter().filter(|(slot, _)| slot.dir() == at).cloned().collect();
            positions.refresh(slots.cloned().collect(), missed, table.clock.now()).await;
        }
        let logs = self.dirs.iter().flat_map(|dir| dir.latest.iter().cloned());
        broker.lifecycle.set_replica_report(table.report(logs));
        self.log_slow_recovery(&reporting);
    }

    fn log_slow_recovery(&mut self, waiting: &[Arc<Slot>]) {
        let Some(first) = waiting.first() else {
            (self.waiting_since, self.logged) = (None, false);
            return;
        };
        let slow = self.waiting_since.get_or_insert_with(Instant::now).elapsed() >= SLOW_RECOVERY;
        if slow && !std::mem::replace(&mut self.logged, true) {
            tracing::warn!(
                "{} partition(s), such as {}, are waiting for unclean recovery, which compares the \
                 logs of all replicas. Start the missing brokers, or risk losing their records \
                 with kafka-leader-election.sh --election-type unclean",
                waiting.len(),
                first.id(),
            );
        }
    }
}
