//! Memory for frames, over all connections: a budget for those above 64 KiB (`sched/memory`), and a
//! few large buffers that go from hand to hand so that their pages stay warm.

use std::sync::{Arc, Mutex, PoisonError};

use bytes::BytesMut;

use crate::sched::memory::{Budget, Plan, SMALL_BYTES};

/// A buffer above this is given back to the system rather than kept.
const POOLED_BUFFER_BYTES_MAX: usize = 8 << 20;

/// The memory that all connections share.
#[derive(Debug)]
pub struct Memory {
    pub(super) budget: Arc<Budget>,
    pool: Mutex<Vec<BytesMut>>,
    pool_bytes_max: usize,
}

/// Memory within `budget`, which keeps up to `pool_bytes_max` of unused buffers.
#[must_use]
pub fn within(budget: Arc<Budget>, pool_bytes_max: usize) -> Memory {
    Memory { budget, pool: Mutex::default(), pool_bytes_max }
}

impl Memory {
    /// A budget of its own, of `bytes` or one frame of `frame_bytes_max`, whichever is more.
    #[must_use]
    pub fn new(bytes: usize, frame_bytes_max: usize) -> Self {
        let capacity = bytes.max(frame_bytes_max.saturating_add(SMALL_BYTES));
        within(Budget::new(capacity), Plan::FULL.buffers)
    }

    /// Bytes of the budget that are not taken.
    #[must_use]
    pub fn available_bytes(&self) -> usize {
        self.budget.capacity().saturating_sub(self.budget.used())
    }

    fn pool(&self) -> std::sync::MutexGuard<'_, Vec<BytesMut>> {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The empty buffer of at least `bytes` that was given last, if there is one.
    pub(super) fn buffer(&self, bytes: usize) -> Option<BytesMut> {
        let mut pool = self.pool();
        let at = pool.iter().rposition(|b| b.capacity() >= bytes)?;
        Some(pool.remove(at))
    }

    /// Gives an empty buffer back.
    pub(super) fn give(&self, buffer: BytesMut) {
        let size = buffer.capacity();
        if size <= SMALL_BYTES || size > POOLED_BUFFER_BYTES_MAX || !buffer.is_empty() {
            return;
        }
        let mut pool = self.pool();
        let held: usize = pool.iter().map(BytesMut::capacity).sum();
        if held.saturating_add(size) <= self.pool_bytes_max {
            pool.push(buffer);
        }
    }

    /// Frees half of the buffers that wait, those longest unused. Called now and then, so that an
    /// idle process holds none.
    pub fn trim(&self) {
        let mut pool = self.pool();
        let n = pool.len().div_ceil(2);
        pool.drain(..n);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_holds_the_largest_frame() {
        let memory = Memory::new(0, 10 << 20);
        assert!(memory.available_bytes() >= 10 << 20);
        let _all = memory.budget.charge(11 << 20);
        assert_eq!(memory.available_bytes(), 0);
    }

    #[test]
    fn the_pool_is_bounded_and_warm_buffers_come_first() {
        let memory = Memory::new(0, 0);
        memory.give(BytesMut::with_capacity(SMALL_BYTES));
        memory.give(BytesMut::with_capacity(POOLED_BUFFER_BYTES_MAX + 1));
        assert!(memory.buffer(1).is_none(), "neither small nor huge ones are kept");
        for _ in 0..40 {
            memory.give(BytesMut::with_capacity(1 << 20));
        }
        assert_eq!(memory.pool().len(), 32);
        memory.give(BytesMut::with_capacity(100_000));
        assert!(memory.buffer(2 << 20).is_none());
        for left in [16, 8, 4, 2, 1, 0, 0] {
            memory.trim();
            assert_eq!(memory.pool().len(), left);
        }
    }
}
