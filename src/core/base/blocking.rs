//! Calls that normally take microseconds but never return on a stalled disk. They run on the
//! caller's thread, because a thread switch costs more than an append. If one hangs, the runtime
//! replaces the thread ([`call`]), lock waiters give up ([`lock_unless`]), and the task's owner
//! replaces the task ([`Replaceable`]).

use std::{
    cell::{Cell, RefCell},
    fmt,
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
    time::Duration,
};

// The standard mutex has no timed wait.
pub use parking_lot::{Mutex, MutexGuard};

/// How often a waiter checks whether it should give up.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Calls its argument exactly once, on the current thread.
pub type Hook = fn(&mut dyn FnMut());

static HOOK: OnceLock<Hook> = OnceLock::new();

thread_local! {
    static IS_IN_CALL: Cell<bool> = const { Cell::new(false) };
    static CURRENT: RefCell<Option<Arc<Replaceable>>> = const { RefCell::new(None) };
}

/// Routes every [`call`] of this process through `hook`. The first hook stays.
pub fn set_hook(hook: Hook) {
    HOOK.get_or_init(|| hook);
}

/// Runs `work` on this thread without holding up other tasks if it blocks. `work` must not use the
/// async runtime. Calls within it cost nothing, so a request wraps all its appends in one.
pub fn call<T>(mut work: impl FnMut() -> T) -> T {
    let mut result = None;
    if let Some(hook) = HOOK.get().filter(|_| !IS_IN_CALL.replace(true)) {
        hook(&mut || result = Some(work()));
        IS_IN_CALL.set(false);
    }
    result.unwrap_or_else(work)
}

/// Locks a mutex whose holder may be doing I/O.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.try_lock().unwrap_or_else(|| call(|| mutex.lock()))
}

/// As [`lock`], but returns `None` if the mutex is held and `give_up` is or becomes true.
pub(crate) fn lock_unless<T>(
    mutex: &Mutex<T>,
    give_up: impl Fn() -> bool,
) -> Option<MutexGuard<'_, T>> {
    let mut guard = mutex.try_lock();
    while guard.is_none() && !give_up() {
        guard = call(|| mutex.try_lock_for(CHECK_INTERVAL));
    }
    guard
}

/// A task whose work another task can take over: a connection or a fetcher.
pub struct Replaceable {
    abandoned: AtomicBool,
    replace: Box<dyn Fn() + Send + Sync>,
}

impl fmt::Debug for Replaceable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replaceable").field("abandoned", &self.abandoned).finish()
    }
}

impl Replaceable {
    /// Polls `task`. If it hangs on a stalled disk, `replace` is called once from another thread,
    /// and the task is not polled again.
    pub fn run<F: Future>(
        mut task: Pin<&mut F>,
        replace: impl Fn() + Send + Sync + 'static,
    ) -> impl Future<Output = Option<F::Output>> {
        let this = Arc::new(Self { abandoned: AtomicBool::new(false), replace: Box::new(replace) });
        poll_fn(move |cx| {
            let outer = CURRENT.replace(Some(Arc::clone(&this)));
            let polled = task.as_mut().poll(cx);
            CURRENT.set(outer);
            match this.abandoned.load(Ordering::Acquire) {
                true => Poll::Ready(None),
                false => polled.map(Some),
            }
        })
    }

    /// The task that this thread is polling, if it is replaceable.
    #[must_use]
    pub fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(|task| task.borrow().clone()).ok().flatten()
    }

    /// Has the task replaced.
    pub fn abandon(&self) {
        if !self.abandoned.swap(true, Ordering::AcqRel) {
            (self.replace)();
        }
    }
}

/// Whether the current task was replaced. It must start nothing new, as its successor may have done
/// that already.
#[must_use]
pub fn is_abandoned() -> bool {
    CURRENT.with_borrow(|task| task.as_ref().is_some_and(|t| t.abandoned.load(Ordering::Acquire)))
}
