//! How a waiting fetch is woken: partitions in which it found nothing tell its wake-up when there may be
//! something. A wake-up belongs to a fetch session and outlives its requests, so that each looks only
//! at what told it, however many partitions the session has.

use std::{
    sync::{
        Arc, Mutex, PoisonError, Weak,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
};

use crate::base::wake::Signal;

#[derive(Debug, Default)]
struct News {
    ids: Vec<u64>,
    urgent: bool,
}

/// What partitions tell one fetch session, or one fetch without a session.
#[derive(Debug, Default)]
pub struct WakeUp {
    news: Mutex<News>,
    request: AtomicU64,
    waker: Signal,
}

impl WakeUp {
    /// A wake-up that nobody has told anything.
    #[must_use]
    pub fn new() -> Arc<Self> {
        Arc::new(Self::default())
    }

    fn tell(&self, id: u64, urgent: bool, noted: bool) {
        let mut news = self.news.lock().unwrap_or_else(PoisonError::into_inner);
        if !noted {
            news.ids.push(id);
        }
        news.urgent |= urgent;
        drop(news);
        if urgent {
            self.waker.wake();
        }
    }

    /// Takes the ids of the partitions that told it something since the last time.
    pub fn take(&self) -> Vec<u64> {
        let mut news = self.news.lock().unwrap_or_else(PoisonError::into_inner);
        let ids = std::mem::take(&mut *news).ids;
        // About as many come next time, and growing to that takes several copies.
        news.ids.reserve(ids.len());
        ids
    }

    /// A new request of the session begins: one that still waits is woken, and is to be answered.
    /// Returns the number to wait with.
    pub fn begin_request(&self) -> u64 {
        let request = self.request.fetch_add(1, Ordering::AcqRel) + 1;
        self.waker.wake();
        request
    }

    /// Whether a later request of the session has begun.
    pub fn is_superseded(&self, request: u64) -> bool {
        self.request.load(Ordering::Acquire) != request
    }

    /// Ready when there is something to read, or `request` is superseded.
    pub fn poll_woken(&self, request: u64, cx: &mut Context<'_>) -> Poll<()> {
        // A superseded request must leave the waker to the one that followed.
        if self.is_superseded(request) {
            return Poll::Ready(());
        }
        self.waker.register(cx.waker());
        let loud = self.news.lock().unwrap_or_else(PoisonError::into_inner).urgent;
        if loud || self.is_superseded(request) { Poll::Ready(()) } else { Poll::Pending }
    }
}

#[derive(Debug)]
struct Listener {
    wake_up: Weak<WakeUp>,
    id: u64,
    /// It has told, but nobody has looked yet.
    noted: bool,
}

/// The fetches that listen to one partition.
#[derive(Debug, Default)]
pub struct Listeners(Vec<Listener>);

impl Listeners {
    /// Has `wake_up` told of `id` at the next news. Fetches that are gone make room.
    pub fn add(&mut self, wake_up: &Arc<WakeUp>, id: u64) {
        let new = Arc::downgrade(wake_up);
        self.0.retain(|l| !l.wake_up.ptr_eq(&new) && l.wake_up.strong_count() > 0);
        self.0.push(Listener { wake_up: new, id, noted: false });
    }

    /// There is something to read: wakes all that listen, once.
    pub fn wake(&mut self) {
        for listener in self.0.drain(..) {
            if let Some(wake_up) = listener.wake_up.upgrade() {
                wake_up.tell(listener.id, true, listener.noted);
            }
        }
    }

    /// There is something to tell, but nothing that is worth an answer of its own.
    pub fn note(&mut self) {
        for listener in self.0.iter_mut().filter(|l| !l.noted) {
            listener.noted = true;
            if let Some(wake_up) = listener.wake_up.upgrade() {
                wake_up.tell(listener.id, false, false);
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
    fn the_next_request_ends_the_wait_of_the_last() {
        let wake_up = WakeUp::new();
        let first = wake_up.begin_request();
        assert!(!ready(&wake_up, first));
        let second = wake_up.begin_request();
        assert!(ready(&wake_up, first) && !ready(&wake_up, second));
    }
}
