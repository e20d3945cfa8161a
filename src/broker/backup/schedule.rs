//! Which broker writes the next point, and when. Each has a rank, and waits the longer the higher
//! that is. So the last writer goes on while it can, and another takes over when it cannot.

use crate::{
    base::{Mono, NodeId},
    metadata::{Image, features::REMOTE_STORAGE},
};

const RANK_DELAY_MS_MIN: i64 = 500;
const RANK_DELAY_MS_MAX: i64 = 15_000;
/// After a failure a broker rests at most so long, and then as long again as two ranks.
const RETRY_MS_MAX: i64 = 10_000;

/// The live brokers that have a bucket, by id.
pub(super) fn members(image: &Image) -> Vec<NodeId> {
    let able = image.brokers().alive().filter(|b| b.features.contains_key(REMOTE_STORAGE));
    let mut ids: Vec<_> = able.map(|broker| broker.id).collect();
    ids.sort_unstable();
    ids
}

/// The place of `me` if `first` comes first, and the others by id; `None` if it is not alive.
pub(super) fn rank(image: &Image, first: Option<NodeId>, me: NodeId) -> Option<usize> {
    let mut ids = members(image);
    ids.sort_by_key(|id| Some(*id) != first);
    ids.iter().position(|id| *id == me)
}

/// What a broker knows when it decides.
#[derive(Debug, Clone, Copy)]
pub(super) struct WriterSchedule {
    pub(super) rank: usize,
    pub(super) interval_ms: i64,
    /// When it learned of the newest point, or that there is none.
    pub(super) learned_at: Mono,
    /// The point's age then.
    pub(super) age_ms: i64,
    /// When its own last round failed.
    pub(super) failed_at: Option<Mono>,
}

impl WriterSchedule {
    /// When it begins a round, unless another broker has by then.
    pub(super) fn due(&self) -> Mono {
        let step_ms = (self.interval_ms / 8).clamp(RANK_DELAY_MS_MIN, RANK_DELAY_MS_MAX);
        let delay_ms = step_ms.saturating_mul(i64::try_from(self.rank).unwrap_or(i64::MAX));
        let left_ms = self.interval_ms.saturating_sub(self.age_ms).max(0);
        let regular = self.learned_at.after_ms(left_ms).after_ms(delay_ms);

        // Long enough for the next rank to try, and different for each, so that two do not collide
        // for ever.
        let rest_ms = self.interval_ms.min(RETRY_MS_MAX) + 2 * step_ms;
        self.failed_at.map_or(regular, |at| regular.max(at.after_ms(rest_ms).after_ms(delay_ms)))
    }
}
