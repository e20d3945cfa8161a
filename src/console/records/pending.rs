//! The fetches of a scan, one for each lane at most. They proceed while the scan examines records.

use std::{collections::BTreeMap, pin::pin};

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};

pub(super) struct Pending<'a, T> {
    running: FuturesUnordered<BoxFuture<'a, (usize, T)>>,
    /// By lane; `None` while the fetch is running.
    responses: BTreeMap<usize, Option<T>>,
}

impl<'a, T> Pending<'a, T> {
    pub(super) fn new() -> Self {
        Self { running: FuturesUnordered::new(), responses: BTreeMap::new() }
    }

    /// How many fetches were started and not yet taken.
    pub(super) fn count(&self) -> usize {
        self.responses.len()
    }

    /// Does nothing if the lane has a fetch already.
    pub(super) fn start(&mut self, lane: usize, fetch: impl Future<Output = T> + Send + 'a) {
        self.responses.entry(lane).or_insert_with(|| {
            self.running.push(fetch.map(move |response| (lane, response)).boxed());
            None
        });
    }

    /// Waits for `work` only. A fetch that nobody polled meanwhile would time out.
    pub(super) async fn during<R>(&mut self, work: impl Future<Output = R>) -> R {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                biased;
                result = &mut work => return result,
                Some((lane, response)) = self.running.next() => {
                    self.responses.insert(lane, Some(response));
                }
            }
        }
    }

    /// Waits for the responses of `lanes` only.
    pub(super) async fn take(&mut self, lanes: &[usize]) -> Vec<(usize, T)> {
        while lanes.iter().any(|lane| matches!(self.responses.get(lane), Some(None)))
            && let Some((lane, response)) = self.running.next().await
        {
            self.responses.insert(lane, Some(response));
        }
        lanes.iter().filter_map(|lane| Some((*lane, self.responses.remove(lane)??))).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn fetches_proceed_during_work_and_a_stalled_one_delays_no_other() {
        let (sender, receiver) = oneshot::channel();
        let mut fetches = Pending::new();
        fetches.start(0, pending());
        fetches.start(1, async { sender.send(()).map(|()| "ahead").unwrap() });
        fetches.during(receiver).await.unwrap();

        fetches.start(1, ready("repeated"));
        fetches.start(2, ready("needed"));
        assert_eq!(fetches.take(&[1, 2]).await, [(1, "ahead"), (2, "needed")]);
        assert_eq!(fetches.count(), 1);

        fetches.start(1, ready("next"));
        assert_eq!(fetches.take(&[1]).await, [(1, "next")]);
    }
}
