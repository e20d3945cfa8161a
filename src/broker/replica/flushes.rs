//! Hands the flushes of replicas to their directory's group commit, and their results back.

use std::{
    mem::take,
    sync::{Arc, Weak},
};

use super::table::{ReplicaTable, Slot};
use crate::{
    base::{Durations, Mono, blocking, ports::Clock},
    log::{FlushDone, FlushDriver, FlushMark, LogError},
};

/// What the flushes that begin together share.
struct Round {
    flusher: Weak<FlushDriver>,
    waits: Arc<Durations>,
    clock: Arc<dyn Clock>,
    began: Mono,
}

impl ReplicaTable {
    /// Requests a flush of `slot`; waiters are notified when it is done. While one is under way
    /// the request joins the next, which covers all that came meanwhile: group commit.
    pub fn flush(&self, slot: &Arc<Slot>) {
        begin(&self.dirs()[slot.dir()].flusher, &self.clock, vec![Arc::clone(slot)]);
    }

    /// Flushes the partitions of one request. If the first began alone, the others would have to
    /// wait for its commit and then for their own.
    pub fn flush_all(&self, mut slots: Vec<Arc<Slot>>) {
        while let Some(dir) = slots.first().map(|slot| slot.dir()) {
            let others = slots.extract_if(1.., |slot| slot.dir() != dir).collect();
            begin(&self.dirs()[dir].flusher, &self.clock, take(&mut slots));
            slots = others;
        }
    }

    /// As [`ReplicaTable::flush`], for a task that must not hang: beginning a flush opens files.
    pub(super) fn flush_isolated(&self, slot: &Arc<Slot>) {
        if blocking::Replaceable::current().is_some() {
            return self.flush(slot);
        }
        let flusher = Arc::downgrade(&self.dirs()[slot.dir()].flusher);
        let (slots, clock) = (vec![Arc::clone(slot)], Arc::clone(&self.clock));
        slot.log_dir().run(move || flusher.upgrade().map(|driver| begin(&driver, &clock, slots)));
    }
}

fn begin(driver: &Arc<FlushDriver>, clock: &Arc<dyn Clock>, slots: Vec<Arc<Slot>>) {
    let round = Arc::new(Round {
        flusher: Arc::downgrade(driver),
        waits: Arc::clone(&driver.waits),
        clock: Arc::clone(clock),
        began: clock.now().mono,
    });
    let mut requests: Vec<(_, FlushDone)> = Vec::with_capacity(slots.len());
    for slot in slots {
        // The end of a stall flushes what is due.
        let ticket = slot.lock_for_io().ok().and_then(|mut partition| partition.begin_flush());
        if let Some(ticket) = ticket {
            let round = Arc::clone(&round);
            requests.push((ticket, Box::new(move |done| round.end(slot, done))));
        }
    }
    driver.submit(requests);
}

impl Round {
    fn end(&self, slot: Arc<Slot>, done: Result<FlushMark, LogError>) {
        let now = self.clock.now();
        if done.is_ok() {
            self.waits.count(now.mono.since(self.began));
        }
        let again = slot.lock().end_flush(done, now);
        // Without a driver the process is stopping; the clean stop flushes.
        if again && let Some(driver) = self.flusher.upgrade() {
            begin(&driver, &self.clock, vec![slot]);
        }
    }
}
