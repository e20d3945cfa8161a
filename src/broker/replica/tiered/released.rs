//! What [`View`] offers only to users of the library. The broker decides on [`LeaderView`].
//!
//! Programs for 0.3.0 and 0.5.0 build a `View` from a literal without `is_held`, and those for
//! 0.4.0 read that field. No struct allows both. So a `View` dereferences to a [`Hold`], which it
//! finds by the allocation of its `topic`. That survives a clone and `View { .., ..view }`.
//!
//! This cannot be in `src/released`: only the crate of a type may implement `Deref` for it.

use std::{
    ops::Deref,
    ptr,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

use super::plan::{LeaderView, View};
use crate::{log::Span, metadata::tiers::Head};

/// The topics of the views that were taken under the deletion hold. An entry keeps its address from
/// being reused, and is removed by the first insertion after its last view is gone.
static HELD_TOPICS: Mutex<Vec<Weak<str>>> = Mutex::new(Vec::new());

fn lock_held_topics() -> MutexGuard<'static, Vec<Weak<str>>> {
    HELD_TOPICS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The field that a [`View`] had in 0.4.0.
#[derive(Debug)]
pub struct Hold {
    /// `vltava.deletion.hold`: nothing leaves the bucket.
    #[deprecated = "false unless `Partition::tier_view` set it; read `LogConfig::is_held`"]
    pub is_held: bool,
}

impl Deref for View {
    type Target = Hold;

    #[expect(deprecated, reason = "this provides the field")]
    fn deref(&self) -> &Hold {
        let is_own = |topic: &Weak<str>| ptr::addr_eq(topic.as_ptr(), Arc::as_ptr(&self.topic));
        let is_held = lock_held_topics().iter().any(is_own);
        if is_held { &Hold { is_held: true } } else { &Hold { is_held: false } }
    }
}

impl View {
    /// The closed segment to upload now. All its transactions are decided.
    #[must_use]
    #[deprecated = "ignores the part of the active segment that is overdue"]
    pub fn next_upload(&self) -> Option<Span> {
        LeaderView::plain(self).next_upload()
    }

    /// The next head, if it needs nothing from the bucket.
    #[must_use]
    #[deprecated = "ignores backups and the deletion hold"]
    pub fn next_start(&self) -> Option<Head> {
        LeaderView::plain(self).next_start()
    }
}

impl LeaderView {
    /// A tiered partition without a backup, a deletion hold or a cut.
    fn plain(base: &View) -> Self {
        Self {
            base: base.clone(),
            is_held: false,
            is_backup: false,
            is_superseded: false,
            becomes_tiered: false,
            tombstone_ms: None,
            high_watermark: base.stable,
            local_bytes: 0,
            cut: None,
        }
    }

    /// The released part, unless it alone would choose another head, and so delete what must stay.
    pub(in crate::replica) fn into_released(self) -> Option<View> {
        if Self::plain(&self.base).next_start() != self.next_start() {
            return None;
        }
        if !self.is_held {
            return Some(self.base);
        }

        // The log shares its own allocation with every other view.
        let topic = Arc::<str>::from(&*self.base.topic);
        let mut held = lock_held_topics();
        held.retain(|known| known.strong_count() > 0);
        held.push(Arc::downgrade(&topic));
        Some(View { topic, ..self.base })
    }
}

#[cfg(test)]
#[expect(deprecated, reason = "as a program for 0.4.0")]
mod tests {
    use super::*;

    /// Of a topic that is no longer tiered.
    fn view(head: Head) -> View {
        View {
            topic: "orders".into(),
            head: Some(head.into()),
            config: None,
            leader_epoch: 3,
            is_elected: false,
            local_start: 0,
            log_end: 10,
            stable: 10,
            from: 0,
            spans: Vec::new(),
            wanted_start: 0,
            overdue_below: 0,
            garbage_delay_ms: 60_000,
            now_ms: 0,
        }
    }

    fn release(base: &View, is_held: bool) -> Option<View> {
        LeaderView { is_held, ..LeaderView::plain(base) }.into_released()
    }

    #[test]
    fn a_view_keeps_the_hold_of_its_moment() {
        let literal = view(Head::empty("orders", 0, 1));
        let held = release(&literal, true).unwrap();
        let lifted = release(&literal, false).unwrap();
        assert!(held.is_held && !lifted.is_held && !literal.is_held);
        assert_eq!(held.topic, literal.topic);

        let later = View { now_ms: 1, ..held.clone() };
        drop(held);
        assert!(release(&literal, true).unwrap().is_held);
        assert!(later.is_held);
    }

    #[test]
    fn no_view_is_released_that_would_delete_under_the_hold() {
        let discarded = view(Head { is_discarded: true, ..Head::empty("orders", 0, 1) });
        assert!(release(&discarded, false).unwrap().next_start().is_some());
        assert!(release(&discarded, true).is_none());
    }
}
