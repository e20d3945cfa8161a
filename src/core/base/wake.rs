//! Wakes a task once for a request, not once for each of its partitions.
//!
//! A fetch that the first append of a request wakes runs on another core at once, and returns one
//! partition. Its client then needs a second round trip for the others.

use std::{
    cell::{Cell, RefCell},
    sync::Arc,
    task::Waker,
};

use futures::task::AtomicWaker;

thread_local! {
    static IS_DEFERRING: Cell<bool> = const { Cell::new(false) };
    static DEFERRED: RefCell<Vec<Arc<AtomicWaker>>> = const { RefCell::new(Vec::new()) };
}

/// The waker of one task.
#[derive(Debug, Default)]
pub struct Signal(Arc<AtomicWaker>);

impl Signal {
    /// Replaces the task to wake.
    pub fn register(&self, waker: &Waker) {
        self.0.register(waker);
    }

    /// Wakes the task: at once, or at the end of [`together`]. It stays registered until then, so
    /// that other threads still wake it if this one hangs on a stalled disk.
    pub fn wake(&self) {
        if !IS_DEFERRING.get() {
            return self.0.wake();
        }
        DEFERRED.with_borrow_mut(|deferred| {
            // A duplicate is harmless, so the search may be short.
            if !deferred.iter().rev().take(8).any(|other| Arc::ptr_eq(other, &self.0)) {
                deferred.push(Arc::clone(&self.0));
            }
        });
    }
}

/// Runs `work`, and then wakes the tasks that it has signalled.
pub fn together<T>(work: impl FnOnce() -> T) -> T {
    if IS_DEFERRING.replace(true) {
        return work();
    }
    let result = work();
    IS_DEFERRING.set(false);
    while let Some(waker) = DEFERRED.with_borrow_mut(Vec::pop) {
        waker.wake();
    }
    result
}

#[cfg(test)]
mod tests {
    use std::{
        sync::atomic::{AtomicUsize, Ordering::SeqCst},
        task::Wake,
    };

    use super::*;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    #[test]
    fn only_this_thread_waits_for_the_end_of_the_outer_scope() {
        let (signal, count) = (Signal::default(), Arc::new(Count::default()));
        let waker = Waker::from(Arc::clone(&count));
        signal.register(&waker);
        together(|| {
            together(|| signal.wake());
            assert_eq!(count.0.load(SeqCst), 0);
            std::thread::scope(|scope| _ = scope.spawn(|| signal.wake()));
            assert_eq!(count.0.load(SeqCst), 1);
            signal.register(&waker);
        });
        assert_eq!(count.0.load(SeqCst), 2);
    }
}
