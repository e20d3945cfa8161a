//! Lets requests avoid a mutex whose holder is slow. Each waiter for a mutex takes a thread, so once
//! one has waited in vain, the others are better off waiting as tasks.

use std::{
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use super::blocking::{self, Mutex, MutexGuard};

/// Ordinary holders take microseconds.
const BRIEF: Duration = Duration::from_millis(1);

/// The threads that have waited for one mutex more than briefly.
#[derive(Debug, Default)]
pub struct Contention(AtomicU32);

impl Contention {
    /// Whether there are any.
    pub fn is_high(&self) -> bool {
        self.0.load(Relaxed) > 0
    }

    /// As [`blocking::lock_unless`].
    pub fn lock_unless<'a, T>(
        &self,
        mutex: &'a Mutex<T>,
        give_up: impl Fn() -> bool,
    ) -> Option<MutexGuard<'a, T>> {
        let mut guard = mutex.try_lock();
        if guard.is_some() || give_up() {
            return guard;
        }

        guard = mutex.try_lock_for(BRIEF);
        if guard.is_none() {
            self.0.fetch_add(1, Relaxed);
            guard = blocking::call(|| mutex.try_lock_for(blocking::CHECK_INTERVAL))
                .or_else(|| blocking::lock_unless(mutex, give_up));
            self.0.fetch_sub(1, Relaxed);
        }
        guard
    }
}
