//! Who waits for an offset: producers for the high watermark or for the disk. Plain data; the table
//! holds its lock and completes what these return. Fetches wait by `wake_up`.

use std::collections::VecDeque;

use crate::base::Offset;

/// So few waiters are not worth a look for those that are gone.
const SWEEP_MIN: usize = 32;

/// Waiters ordered by the offset they wait for. One word until somebody waits: a broker may have a
/// million partitions that are never written.
#[derive(Debug)]
pub(crate) struct Waiters<T>(Option<Box<Queue<T>>>);

#[derive(Debug)]
struct Queue<T> {
    /// With so many it is worth looking for those that are gone.
    sweep_at: usize,
    parked: VecDeque<(Offset, T)>,
}

impl<T> Default for Waiters<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> Waiters<T> {
    /// Parks `waiter` until [`Waiters::reached`] is called with `offset` or one beyond.
    pub(crate) fn park(&mut self, offset: Offset, waiter: T) {
        let empty = || Box::new(Queue { sweep_at: SWEEP_MIN, parked: VecDeque::new() });
        let parked = &mut self.0.get_or_insert_with(empty).parked;
        // Appends come in order of their offsets, so this is nearly always the end.
        let at = parked.iter().rposition(|(other, _)| *other <= offset).map_or(0, |at| at + 1);
        parked.insert(at, (offset, waiter));
    }

    /// Takes out all who wait for `offset` or one before it, in order of their offsets.
    pub(crate) fn reached(&mut self, offset: Offset) -> Vec<T> {
        std::iter::from_fn(|| self.next_reached(offset)).collect()
    }

    /// The first of [`Waiters::reached`], without an allocation.
    pub(super) fn next_reached(&mut self, offset: Offset) -> Option<T> {
        let parked = &mut self.0.as_mut()?.parked;
        let (_, waiter) = parked.pop_front_if(|(other, _)| *other <= offset)?;
        if parked.is_empty() {
            parked.shrink_to(SWEEP_MIN);
        }
        Some(waiter)
    }

    /// Takes out everybody: the partition is lost to this broker.
    pub(crate) fn all(&mut self) -> Vec<T> {
        self.0.take().into_iter().flat_map(|queue| queue.parked).map(|(_, waiter)| waiter).collect()
    }

    /// Takes out those for whom `gone` holds, as their clients left: whenever the number of waiters
    /// has doubled since, so that it costs nothing in the long run.
    pub(crate) fn make_room(&mut self, mut gone: impl FnMut(&T) -> bool) {
        if let Some(queue) = self.0.as_mut().filter(|queue| queue.parked.len() >= queue.sweep_at) {
            queue.parked.retain(|(_, waiter)| !gone(waiter));
            queue.sweep_at = queue.parked.len().saturating_mul(2).max(SWEEP_MIN);
        }
    }

    /// Waiters parked.
    #[must_use]
    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |queue| queue.parked.len())
    }

    /// Whether nobody waits.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leave_in_order_of_offsets() {
        let mut w = Waiters::default();
        for (offset, name) in [(7, "c"), (3, "a"), (7, "d"), (5, "b"), (i64::MAX, "e")] {
            w.park(offset, name);
        }
        assert!(w.reached(2).is_empty());
        assert_eq!(w.reached(5), ["a", "b"]);
        assert_eq!(w.reached(7), ["c", "d"]);
        assert_eq!(w.reached(i64::MAX), ["e"]);
        assert!(w.is_empty());
    }

    #[test]
    fn who_is_gone_makes_room() {
        let mut w = Waiters::default();
        for n in 0..1000 {
            w.make_room(|n| n % 10 != 0);
            w.park(n, n);
        }
        assert!(w.len() < 250, "{}", w.len());
    }
}
