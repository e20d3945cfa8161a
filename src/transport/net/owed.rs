//! The responses that a connection owes, in the order of its requests.
//!
//! `FuturesOrdered` wakes its own task whenever it has polled all its futures, and the runtime then
//! wakes a second thread: once for every waiting fetch. A connection has few requests in flight, so
//! polling them all is cheaper.

use std::{
    collections::VecDeque,
    future::poll_fn,
    task::{Context, Poll},
};

use super::service::{PendingResponse, Response};
use crate::sched::memory::Claim;

pub(super) enum Slot {
    Ready(Response),
    Pending(PendingResponse, #[expect(dead_code, reason = "held for its memory")] Option<Claim>),
}

/// The first response. Later requests make progress meanwhile.
pub(super) async fn next(owed: &mut VecDeque<Slot>) -> Response {
    poll_fn(|cx| poll_next(owed, cx)).await
}

/// The first response, if the last poll has found it ready.
pub(super) fn take_ready(owed: &mut VecDeque<Slot>) -> Option<Response> {
    let Slot::Ready(response) = owed.front_mut()? else { return None };
    let response = std::mem::take(response);
    owed.pop_front();
    Some(response)
}

fn poll_next(owed: &mut VecDeque<Slot>, cx: &mut Context<'_>) -> Poll<Response> {
    for slot in &mut *owed {
        if let Slot::Pending(future, _) = slot
            && let Poll::Ready(response) = future.as_mut().poll(cx)
        {
            *slot = Slot::Ready(response);
        }
    }
    take_ready(owed).map_or(Poll::Pending, Poll::Ready)
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering::SeqCst},
        },
        task::{Wake, Waker},
    };

    use futures::channel::oneshot;

    use super::*;

    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    #[test]
    fn waiting_wakes_nobody_and_a_later_request_can_end_the_first() {
        let count = Arc::new(Count(AtomicUsize::new(0)));
        let waker = Waker::from(Arc::clone(&count));
        let poll = |owed: &mut _| {
            poll_next(owed, &mut Context::from_waker(&waker)).map(|response| response.close_after)
        };
        let (sender, receiver) = oneshot::channel();
        let first = Box::pin(async { receiver.await.unwrap() });
        let mut owed = VecDeque::from([Slot::Pending(first, None)]);
        assert_eq!((poll(&mut owed), count.0.load(SeqCst)), (Poll::Pending, 0));
        let second = Box::pin(async {
            _ = sender.send(Response::default());
            Response { close_after: true, ..Response::default() }
        });
        owed.push_back(Slot::Pending(second, None));
        assert_eq!((poll(&mut owed), count.0.load(SeqCst)), (Poll::Pending, 1));
        assert_eq!([poll(&mut owed), poll(&mut owed)], [Poll::Ready(false), Poll::Ready(true)]);
    }

    #[test]
    fn one_poll_readies_all_responses_up_to_one_that_waits() {
        let ready = || Slot::Pending(Box::pin(async { Response::default() }), None);
        let waiting = Slot::Pending(Box::pin(std::future::pending()), None);
        let mut owed = VecDeque::from([ready(), ready(), ready(), waiting, ready()]);

        assert!(poll_next(&mut owed, &mut Context::from_waker(Waker::noop())).is_ready());
        assert_eq!(std::iter::from_fn(|| take_ready(&mut owed)).count(), 2);
    }
}
