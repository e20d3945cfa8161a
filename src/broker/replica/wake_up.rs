//! How a waiting fetch is woken: partitions in which it found nothing notify its wake-up when there
//! may be something. A wake-up belongs to a fetch session and outlives its requests, so that each
//! looks only at what notified it, however many partitions the session has.
//!
//! While records flow to a follower, high watermarks travel with the next records of their partition,
//! or after [`POSTPONED_MAX`]. An entry of their own would double the partitions in each response.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use crate::base::{Mono, wake::Signal};

/// Less than an idle follower waits for a high watermark (`replica.fetch.wait.max.ms`).
const POSTPONED_MAX: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
struct Notifications {
    ids: Vec<u64>,
    urgent: bool,
    /// Partitions of which only the high watermark is new.
    raised: Vec<u64>,
    postponed_since: Option<Mono>,
}

/// Partitions' notifications for one fetch session, or for one fetch without a session.
#[derive(Debug, Default)]
pub struct WakeUp {
    notifications: Mutex<Notifications>,
    request: AtomicU64,
    waker: Signal,
}

impl WakeUp {
    /// A wake-up without notifications.
    #[must_use]
    pub fn new() -> Arc<Self> {
        Arc::new(Self::default())
    }

    fn notifications(&self) -> MutexGuard<'_, Notifications> {
        self.notifications.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A response with records leaves. Returns whether it may omit partitions without any, which
    /// then go to [`WakeUp::note_raised`].
    pub(super) fn postpone_high_watermarks(&self, now: Mono) -> bool {
        let mut notifications = self.notifications();
        // The response that begins a period has all that the last one postponed.
        let was_postponing = notifications.postponed_since.is_some();
        if now.since(*notifications.postponed_since.get_or_insert(now)) >= POSTPONED_MAX {
            notifications.postponed_since = None;
        }
        was_postponing
    }

    /// The next [`WakeUp::take`] returns the postponed partitions too.
    pub(super) fn release_high_watermarks(&self) {
        self.notifications().postponed_since = None;
    }

    pub(super) fn note_raised(&self, id: u64) {
        self.notifications().raised.push(id);
    }

    fn notify(&self, id: u64, urgent: bool, noted: bool) {
        let mut notifications = self.notifications();
        if !noted {
            notifications.ids.push(id);
        }
        notifications.urgent |= urgent;
        drop(notifications);
        if urgent {
            self.waker.wake();
        }
    }

    /// Takes the ids of the partitions that notified it since the last time.
    pub fn take(&self) -> Vec<u64> {
        let mut notifications = self.notifications();
        notifications.urgent = false;
        // A copy, so that the list keeps its capacity.
        let mut ids = notifications.ids.clone();
        notifications.ids.clear();
        if notifications.postponed_since.is_none() {
            ids.append(&mut notifications.raised);
        }
        ids
    }

    /// A new request of the session begins: one that still waits is woken, and must respond.
    /// Returns the number to wait with.
    pub(crate) fn begin_request(&self) -> u64 {
        let request = self.request.fetch_add(1, Ordering::AcqRel) + 1;
        self.waker.wake();
        request
    }

    /// Whether a later request of the session has begun.
    pub(crate) fn is_superseded(&self, request: u64) -> bool {
        self.request.load(Ordering::Acquire) != request
    }

    /// Ready when there is something to read, or `request` is superseded.
    pub(crate) fn poll_woken(&self, request: u64, cx: &mut Context<'_>) -> Poll<()> {
        // A superseded request must leave the waker to the one that followed.
        if self.is_superseded(request) {
            return Poll::Ready(());
        }
        self.waker.register(cx.waker());
        let loud = self.notifications().urgent;
        if loud || self.is_superseded(request) { Poll::Ready(()) } else { Poll::Pending }
    }
}

#[derive(Debug)]
struct Listener {
    wake_up: Weak<WakeUp>,
    id: u64,
    /// It has notified, but nobody has checked yet.
    noted: bool,
    /// The same for a high watermark.
    raised: bool,
}

/// The fetches that listen to one partition.
#[derive(Debug, Default)]
pub(crate) struct Listeners(Vec<Listener>);

impl Listeners {
    /// Notifies `wake_up` of `id` at the next change. Fetches that are gone are dropped.
    pub(crate) fn add(&mut self, wake_up: &Arc<WakeUp>, id: u64) {
        let new = Arc::downgrade(wake_up);
        self.0.retain(|l| !l.wake_up.ptr_eq(&new) && l.wake_up.strong_count() > 0);
        self.0.push(Listener { wake_up: new, id, noted: false, raised: false });
    }

    /// There is something to read: wakes all that listen, once.
    pub(crate) fn wake(&mut self) {
        for listener in self.0.drain(..) {
            if let Some(wake_up) = listener.wake_up.upgrade() {
                wake_up.notify(listener.id, true, listener.noted);
            }
        }
    }

    /// As [`Listeners::note`], for a high watermark.
    pub(super) fn note_raised(&mut self) {
        for listener in self.0.iter_mut().filter(|l| !l.noted && !l.raised) {
            listener.raised = true;
            if let Some(wake_up) = listener.wake_up.upgrade() {
                wake_up.note_raised(listener.id);
            }
        }
    }

    /// There is something to report, but nothing that is worth a response of its own.
    pub(crate) fn note(&mut self) {
        for listener in self.0.iter_mut().filter(|l| !l.noted) {
            listener.noted = true;
            if let Some(wake_up) = listener.wake_up.upgrade() {
                wake_up.notify(listener.id, false, false);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    fn ready(wake_up: &WakeUp, request: u64) -> bool {
        wake_up.poll_woken(request, &mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn news_before_the_wait_are_not_lost_and_come_once() {
        let (wake_up, mut all) = (WakeUp::new(), Listeners::default());
        let request = wake_up.begin_request();
        all.add(&wake_up, 7);
        assert!(!ready(&wake_up, request));
        all.note();
        all.note();
        assert!(!ready(&wake_up, request), "nothing to read");
        all.wake();
        all.wake();
        assert!(ready(&wake_up, request));
        assert_eq!((wake_up.take(), wake_up.take()), (vec![7], vec![]));
        assert!(!ready(&wake_up, request));
    }

    #[test]
    fn who_listens_again_is_there_once_and_who_is_gone_is_not() {
        let (wake_up, mut all) = (WakeUp::new(), Listeners::default());
        all.add(&wake_up, 7);
        all.note();
        all.add(&wake_up, 7);
        all.add(&WakeUp::new(), 8);
        all.add(&wake_up, 7);
        assert_eq!(all.0.len(), 1);
        all.note();
        assert_eq!(wake_up.take(), [7, 7], "looked at in between");
    }

    #[test]
    fn high_watermarks_wait_for_the_end_of_a_period_but_records_do_not() {
        let (wake_up, mut all, start) = (WakeUp::new(), Listeners::default(), Mono::default());
        assert!(!wake_up.postpone_high_watermarks(start));
        all.add(&wake_up, 7);
        all.note_raised();
        assert!(wake_up.postpone_high_watermarks(start) && wake_up.take().is_empty());
        all.wake();
        assert_eq!(wake_up.take(), [7]);
        assert!(wake_up.postpone_high_watermarks(start.after(POSTPONED_MAX)));
        assert_eq!(wake_up.take(), [7]);
        assert!(!wake_up.postpone_high_watermarks(start.after(POSTPONED_MAX)));
        wake_up.note_raised(8);
        wake_up.release_high_watermarks();
        assert_eq!(wake_up.take(), [8]);
    }

    #[test]
    fn the_next_request_ends_the_wait_of_the_last() {
        let wake_up = WakeUp::new();
        let first = wake_up.begin_request();
        assert!(!ready(&wake_up, first));
        let second = wake_up.begin_request();
        assert!(ready(&wake_up, first) && !ready(&wake_up, second));
    }
}
