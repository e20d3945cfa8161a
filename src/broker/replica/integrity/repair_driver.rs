//! Repairs the corrupt replicas of one log directory as they are found, and retries what is left.

use std::{ops::Range, sync::PoisonError, time::Duration};

use super::{
    peers_driver::{Connections, RemotePeers},
    scrub_driver::{Replica, Scrubber, Unrepaired},
    strays_driver::Strays,
};
use crate::{
    base::{Now, Offset},
    log::integrity::{self, Interrupted, LogAccess as _, Peers as _, Repaired, ScrubScope},
    replica::table::Slot,
};

const POLL_EVERY: Duration = Duration::from_millis(250);
const RETRY_MIN: Duration = Duration::from_secs(2);
/// A repair that keeps failing takes at most one part in so many of the disk's time.
const RETRY_FACTOR: u32 = 5;
const REPORTED_MAX: usize = 1000;

impl Scrubber {
    pub(super) fn repair_until_stopped(&self, dir: usize) {
        let table = &self.init.table;
        let log_dir = &table.dirs()[dir].log_dir;
        while self.sleep_until(self.now().after(POLL_EVERY)) && log_dir.check().is_ok() {
            if log_dir.is_stalled() {
                continue;
            }
            for tp in log_dir.corrupt_logs().take_suspects() {
                let Some(slot) = table.by_name(&tp.topic, tp.partition) else { continue };
                let done = integrity::scrub(
                    &Replica(self, &slot),
                    ScrubScope::Suspects,
                    table.clock.now(),
                    &mut |_| !self.is_stopping(),
                );
                if let Err(Interrupted::Log(e)) = done {
                    tracing::warn!(partition = %tp, "Failed to rebuild an index: {e}");
                }
            }
            let (corrupt, mut connections) = (log_dir.corrupt_logs().all(), Connections::default());
            self.state().unrepaired.retain(|(at, tp), _| *at != dir || corrupt.contains_key(tp));
            for (tp, ranges) in corrupt {
                let Some(slot) = table.by_name(&tp.topic, tp.partition) else { continue };
                let is_due =
                    |last: &Unrepaired| last.ranges != ranges || last.retry_at <= self.now();
                if self.state().unrepaired.get(&(dir, tp)).is_none_or(is_due) {
                    // The outcome is logged and kept for `vltava scrub`.
                    _ = self.repair(&slot, &[], &mut connections);
                }
            }
        }
    }

    /// Repairs one replica, giving up what no peer has of `skip`.
    pub(super) fn repair(
        &self,
        slot: &Slot,
        skip: &[Range<Offset>],
        connections: &mut Connections,
    ) -> Result<(), Interrupted> {
        let _alone = self.repairing[slot.dir()].lock().unwrap_or_else(PoisonError::into_inner);
        let (replica, began) = (Replica(self, slot), self.init.table.clock.now());
        let mut peers = RemotePeers::new(self, slot, connections);
        let mut found = replica.with(|log| Ok(log.corruption()))?;
        let intact_end = replica.with(|log| Ok(log.intact_end()))?;
        let mut strays = Strays::find(&self.init.table, slot, intact_end);
        let done = repair_from(&replica, &mut peers, &mut strays, skip, began);
        let (ranges, partition) = (replica.with(|log| Ok(log.corruption()))?, slot.id());
        if done.is_ok() && peers.have_all_responded() {
            let lost = ranges.clone();
            slot.update(move |partition| partition.set_lost(lost));
        }
        let mut state = self.state();
        if let Ok(Repaired { segments: segments @ 1.., transferred }) = done {
            found.retain(|f| ranges.iter().all(|left| left.to <= f.from || f.to <= left.from));
            found.truncate(REPORTED_MAX.saturating_sub(state.run.repaired.len()));
            state.run.repaired.extend(found.into_iter().map(|range| (slot.id(), range)));
            state.totals.repaired_segments += segments;
            state.totals.repair_bytes += transferred;
            tracing::info!(
                %partition, segments, fetched_bytes = transferred,
                corrupt_ranges_left = ranges.len(),
                "Repaired corrupt segments. The old files are kept as quarantine-* and may be \
                 deleted"
            );
        }
        let last = state.unrepaired.remove(&(slot.dir(), slot.id()));
        if let Some(first) = ranges.first() {
            let reason = match &done {
                Ok(_) if peers.have_all_responded() => strays.caution() + &peers.explain(),
                Ok(_) => peers.explain(),
                Err(e) => format!("the repair failed and will be retried: {e}"),
            };
            if last.is_none_or(|last| last.reason != reason) {
                tracing::error!(
                    %partition,
                    "Failed to repair the corrupt replica ({first}): {reason}"
                );
            }
            let pause = if done.is_ok() && strays.count() == 0 {
                RETRY_MIN
            } else {
                RETRY_MIN.max(self.now().since(began.mono) * RETRY_FACTOR)
            };
            state.unrepaired.insert(
                (slot.dir(), partition),
                Unrepaired { ranges, reason, retry_at: self.now().after(pause) },
            );
        }
        done.map(drop)
    }
}

/// Strays come after the other replicas, and before anything is given up.
fn repair_from(
    replica: &impl integrity::LogAccess,
    peers: &mut RemotePeers<'_>,
    strays: &mut Strays,
    skip: &[Range<Offset>],
    now: Now,
) -> Result<Repaired, Interrupted> {
    if strays.count() == 0 {
        return integrity::repair(replica, peers, skip, now);
    }

    let mut done = integrity::repair(replica, peers, &[], now)?;
    if peers.have_all_responded() || !skip.is_empty() {
        match integrity::repair(replica, strays, &[], now) {
            Ok(more) => done.segments += more.segments,
            Err(Interrupted::Changed) if strays.has_declined => {}
            Err(e) => return Err(e),
        }
    }
    if !skip.is_empty() {
        done.segments += integrity::repair(replica, peers, skip, now)?.segments;
    }
    Ok(done)
}
