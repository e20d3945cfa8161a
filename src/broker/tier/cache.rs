//! What was downloaded, within a budget that also counts downloads in flight. An item is *held*
//! until it has been read, so that many readers cannot evict each other's items before any is
//! served: those who find no space wait.
//!
//! A chunk has at least one batch, so it can be too large to ever fit beside the read-ahead of
//! others. One such chunk at a time is kept outside of the budget.
//!
//! Not a cache crate: those evict to make space, while readers here must wait for it.

use std::collections::BTreeMap;

use crate::{base::Mono, net::bucket::StoreError};

/// An item that nobody comes for is held for so long.
const HOLD_MS: i64 = 5000;
/// A failed download is not repeated for so long.
const FAILURE_MS: i64 = 1000;
/// What any item counts for, which bounds their number.
const BYTES_MIN: u64 = 4096;

/// A list's name or a segment's id, and the number of a chunk.
pub(super) type Id = (String, Option<usize>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum State<T> {
    Loading,
    Ready(T),
    Failed(StoreError),
}

#[derive(Debug)]
struct Entry<T> {
    state: State<T>,
    bytes: u64,
    /// Its place in `by_use`.
    used: u64,
    held_until: Option<Mono>,
}

#[derive(Debug)]
pub(super) struct Cache<T> {
    budget: u64,
    bytes: u64,
    held_bytes: u64,
    entries: BTreeMap<Id, Entry<T>>,
    /// The entries that are not held, least recently used first.
    by_use: BTreeMap<u64, Id>,
    /// The held entries that have arrived.
    by_hold: BTreeMap<(Mono, u64), Id>,
    uses: u64,
    /// The chunk outside of the budget. It may have been evicted.
    overdraft: Option<Id>,
}

impl<T: Clone> Cache<T> {
    pub(super) fn new(budget: u64) -> Self {
        let (entries, by_use, by_hold) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { budget, bytes: 0, held_bytes: 0, entries, by_use, by_hold, uses: 0, overdraft: None }
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn get(&mut self, id: &Id, now: Mono) -> Option<State<T>> {
        self.end_holds(now);
        self.entries.get(id).map(|entry| entry.state.clone())
    }

    /// The item has been read: it is no longer held, and the last to be evicted.
    pub(super) fn release(&mut self, id: &Id) {
        let Some(entry) = self.entries.get_mut(id).filter(|e| matches!(e.state, State::Ready(_)))
        else {
            return;
        };
        let id = match entry.held_until.take() {
            Some(until) => {
                self.held_bytes -= entry.bytes;
                self.by_hold.remove(&(until, entry.used))
            }
            None => self.by_use.remove(&entry.used),
        };
        self.uses += 1;
        entry.used = self.uses;
        self.by_use.extend(id.map(|id| (self.uses, id)));
    }

    fn end_holds(&mut self, now: Mono) {
        while let Some(first) = self.by_hold.first_entry().filter(|first| first.key().0 <= now) {
            let id = first.remove();
            let Some(entry) = self.entries.get_mut(&id) else { continue };
            (entry.held_until, self.held_bytes) = (None, self.held_bytes - entry.bytes);
            if matches!(entry.state, State::Failed(_)) {
                self.bytes -= entry.bytes;
                self.entries.remove(&id);
            } else {
                self.by_use.insert(entry.used, id);
            }
        }
    }

    fn evict(&mut self) {
        while self.bytes > self.budget
            && let Some((_, id)) = self.by_use.pop_first()
        {
            self.bytes -= self.entries.remove(&id).map_or(0, |entry| entry.bytes);
        }
    }

    /// Gives the overdraft to `id`, unless its chunk is still held.
    fn take_overdraft(&mut self, id: &Id) -> bool {
        if let Some(entry) = self.overdraft.as_ref().and_then(|last| self.entries.get(last)) {
            let Some(last) = self.by_use.remove(&entry.used) else { return false };
            self.bytes -= entry.bytes;
            self.entries.remove(&last);
        }
        self.overdraft = Some(id.clone());
        true
    }

    fn counted(&self, id: &Id, bytes: u64) -> u64 {
        if self.overdraft.as_ref() == Some(id) { BYTES_MIN } else { bytes.max(BYTES_MIN) }
    }

    /// Frees space for the download of an absent item. Read-ahead may hold only half of the budget,
    /// and records leave an eighth to the lists and layouts that lead to them.
    pub(super) fn admit(&mut self, id: Id, bytes: u64, is_ahead: bool) -> bool {
        self.overdraft.take_if(|evicted| *evicted == id);
        let eighths = if is_ahead {
            4
        } else if id.1.is_some() {
            7
        } else {
            8
        };
        let fits =
            self.held_bytes.saturating_add(bytes.max(BYTES_MIN)) <= self.budget / 8 * eighths;
        let is_huge = !is_ahead && bytes > self.budget / 4;
        if !(fits || (is_huge && self.take_overdraft(&id))) {
            return false;
        }

        let bytes = self.counted(&id, bytes);
        (self.bytes, self.held_bytes, self.uses) =
            (self.bytes + bytes, self.held_bytes + bytes, self.uses + 1);
        self.entries
            .insert(id, Entry { state: State::Loading, bytes, used: self.uses, held_until: None });
        self.evict();
        true
    }

    /// Ends a download, with the item's real size.
    pub(super) fn complete(&mut self, id: Id, result: Result<(T, u64), StoreError>, now: Mono) {
        let (state, bytes, hold_ms) = match result {
            Ok((item, bytes)) => (State::Ready(item), self.counted(&id, bytes), HOLD_MS),
            Err(error) => (State::Failed(error), BYTES_MIN, FAILURE_MS),
        };
        let Some(entry) = self.entries.get_mut(&id) else { return };
        self.bytes = self.bytes - entry.bytes + bytes;
        self.held_bytes = self.held_bytes - entry.bytes + bytes;
        let until = now.after_ms(hold_ms);
        *entry = Entry { state, bytes, used: entry.used, held_until: Some(until) };
        self.by_hold.insert((until, entry.used), id);
        self.evict();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn id(n: usize) -> Id {
        ("s".to_owned(), Some(n))
    }

    #[test]
    fn what_is_unread_is_not_evicted_until_its_reader_has_left() {
        let mut cache = Cache::new(8 * MIB);
        let admitted = |cache: &mut Cache<u8>, from, is_ahead| {
            (from..from + 10).take_while(|n| cache.admit(id(*n), MIB, is_ahead)).count()
        };
        assert_eq!((admitted(&mut cache, 0, true), admitted(&mut cache, 4, false)), (4, 3));
        (0..7).for_each(|n| cache.complete(id(n), Ok((0, MIB)), Mono(0)));
        assert_eq!(admitted(&mut cache, 10, false), 0);
        [3, 2].iter().for_each(|n| cache.release(&id(*n)));
        assert_eq!(admitted(&mut cache, 10, false), 2);
        assert_eq!(
            (cache.get(&id(3), Mono(0)), cache.get(&id(2), Mono(0))),
            (None, Some(State::Ready(0)))
        );
        cache.get(&id(0), Mono(0).after_ms(HOLD_MS));
        assert_eq!((admitted(&mut cache, 20, false), cache.bytes()), (5, 8 * MIB));
    }

    #[test]
    fn huge_chunks_wait_only_for_each_other() {
        let mut cache = Cache::new(8 * MIB);
        assert!(cache.admit(id(0), MIB, true) && cache.admit(id(1), 30 * MIB, false));
        cache.complete(id(1), Ok((0, 30 * MIB)), Mono(0));
        assert!(cache.admit(id(2), MIB, false) && !cache.admit(id(3), 30 * MIB, false));

        cache.release(&id(1));
        assert!(!cache.admit(id(3), 30 * MIB, true) && cache.admit(id(3), 30 * MIB, false));
        assert_eq!((cache.get(&id(1), Mono(0)), cache.bytes()), (None, 2 * MIB + BYTES_MIN));
    }

    #[test]
    fn a_failure_is_remembered_briefly() {
        let (mut cache, error) = (Cache::<u8>::new(8 * MIB), StoreError::Missing("s".into()));
        assert!(cache.admit(id(0), 100 * MIB, false));
        cache.complete(id(0), Err(error.clone()), Mono(0));
        assert_eq!(cache.get(&id(0), Mono(0)), Some(State::Failed(error)));
        assert_eq!((cache.get(&id(0), Mono(0).after_ms(FAILURE_MS)), cache.bytes()), (None, 0));
    }
}
