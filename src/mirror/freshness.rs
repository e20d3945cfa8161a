//! Whether the copy of a compacted topic can have missed tombstones or transaction markers.
//!
//! The source keeps both for `delete.retention.ms` only, and does not wait for a mirror as it does
//! for its own replicas. A copy that falls behind for longer (a pause, expired credentials, a slow
//! first copy) reaches the same end offsets, but keeps deleted keys and commits aborted records.
//!
//! So each such topic has a [`Checkpoint`]: a time at which the source's end offsets were read,
//! all of which the copy has since reached. Whatever the copy lacks was written after that time. If
//! the next checkpoint is not reached within the retention, the topic is stale. It stays so until
//! its records were compared with the source's, or it is deleted here and copied again. A compacted
//! topic without a checkpoint is stale too.
//!
//! The state is a topic config, so that it survives restarts and `failover` needs no source. It is
//! written only a few times per retention, and an old value errs towards stale.
//!
//! A stale partition is not truncated and fetched again: its local followers would see the same
//! epochs and offsets and keep their old records, and the source may be gone before the copy is whole.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use crate::{
    admin::partitions::{Offsets, TopicPartition},
    config::mirror::STALE,
};

/// How often a checkpoint is stored within the retention.
const WRITES_PER_RETENTION: i64 = 4;
/// An idle topic with a short retention must not write metadata in every round.
const IDLE_PERIOD_MIN_MS: i64 = 60_000;

/// What a stale topic means, after its name.
pub const STALE_NOTICE: &str = "may keep deleted keys and aborted records: it is compacted, and \
    its copy may have been behind for longer than delete.retention.ms";

/// The copy has all that the source had at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Checkpoint {
    at_ms: i64,
    /// The sum of the end offsets then.
    total: i64,
    /// `delete.retention.ms` then.
    retention_ms: i64,
}

impl Checkpoint {
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, '/').map(|part| part.parse().ok());
        Some(Self { at_ms: parts.next()??, total: parts.next()??, retention_ms: parts.next()?? })
    }

    /// Whether a copy whose end offsets sum to `total` at `now_ms` has missed nothing.
    fn covers(self, total: i64, now_ms: i64) -> bool {
        total == self.total || now_ms.saturating_sub(self.at_ms) < self.retention_ms
    }
}

impl fmt::Display for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.at_ms, self.total, self.retention_ms)
    }
}

/// Whether this value of a topic's config marks it as stale.
pub fn is_marked_stale(stored: &str) -> bool {
    Checkpoint::parse(stored).is_none()
}

fn of_topic<'a>(
    ends: &'a Offsets,
    topic: &str,
) -> impl Iterator<Item = (&'a TopicPartition, &'a i64)> + use<'a> {
    ends.range(TopicPartition::new(topic, i32::MIN)..=TopicPartition::new(topic, i32::MAX))
}

fn total(ends: &Offsets, topic: &str) -> i64 {
    of_topic(ends, topic).fold(0, |sum, (_, end)| sum.saturating_add(*end))
}

/// Whether a compacted copy with these `ends` and this config may have missed something.
pub(super) fn is_in_doubt(topic: &str, stored: Option<&str>, ends: &Offsets, now_ms: i64) -> bool {
    match stored {
        Some(text) => Checkpoint::parse(text).is_none_or(|c| !c.covers(total(ends, topic), now_ms)),
        None => total(ends, topic) > 0,
    }
}

/// End offsets of a topic at the source, and a time before they were read.
#[derive(Debug)]
struct Sample {
    at_ms: i64,
    ends: Offsets,
}

#[derive(Debug)]
struct Topic {
    /// `None` if it is stale.
    checkpoint: Option<Checkpoint>,
    awaited: Option<Sample>,
    /// `None` if it was never seen compacted.
    retention_ms: Option<i64>,
    stored: Option<String>,
}

/// See the file's header.
#[derive(Debug, Default)]
pub(super) struct Freshness(BTreeMap<String, Topic>);

impl Freshness {
    /// `topic` is about to be created, empty.
    pub(super) fn created(&mut self, topic: &str, now_ms: i64) {
        let checkpoint = Some(Checkpoint { at_ms: now_ms, total: 0, retention_ms: i64::MAX });
        let state = Topic { checkpoint, awaited: None, retention_ms: None, stored: None };
        self.0.insert(topic.to_owned(), state);
    }

    /// Takes the `stored` config of a copy, and its source's retention if that is compacted.
    pub(super) fn configure(&mut self, topic: &str, stored: Option<&str>, retention: Option<i64>) {
        let state = self.0.entry(topic.to_owned()).or_insert_with(|| {
            let checkpoint = stored.and_then(Checkpoint::parse);
            let retention_ms = stored.map(|_| checkpoint.map_or(0, |c| c.retention_ms));
            Topic { checkpoint, awaited: None, retention_ms, stored: stored.map(str::to_owned) }
        });
        state.retention_ms = retention.or(state.retention_ms);
        if let Some((checkpoint, ms)) = state.checkpoint.as_mut().zip(retention) {
            checkpoint.retention_ms = checkpoint.retention_ms.min(ms);
        }
    }

    /// Forgets all topics but these.
    pub(super) fn retain(&mut self, topics: &BTreeSet<String>) {
        self.0.retain(|name, _| topics.contains(name));
    }

    /// Whether [`Self::observe`] needs the end offsets of `topic`.
    pub(super) fn follows(&self, topic: &str) -> bool {
        self.0.get(topic).is_some_and(|t| t.retention_ms.is_some() && t.checkpoint.is_some())
    }

    /// Whether `topic` is or was compacted, and the copy is not known to be right up to `ends`.
    pub(super) fn doubts(&self, topic: &str, ends: &Offsets) -> bool {
        let state = self.0.get(topic).filter(|state| state.retention_ms.is_some());
        state.is_some_and(|state| state.checkpoint.is_none_or(|c| c.total != total(ends, topic)))
    }

    /// Takes end offsets that were read between `from_ms` and `to_ms`: those of the `source`, for
    /// whole topics, and then those `here`.
    pub(super) fn observe(&mut self, source: &Offsets, here: &Offsets, from_ms: i64, to_ms: i64) {
        let is_reached =
            |s: &mut Sample| s.ends.iter().all(|(tp, end)| here.get(tp).is_some_and(|e| e >= end));
        for (name, state) in &mut self.0 {
            let Some(retention_ms) = state.retention_ms else { continue };
            let ends: Offsets =
                of_topic(source, name).map(|(tp, end)| (tp.clone(), *end)).collect();
            let mut new = (!ends.is_empty()).then_some(Sample { at_ms: from_ms, ends });
            let reached = [state.awaited.take_if(is_reached), new.take_if(is_reached)];
            for Sample { at_ms, ends } in reached.into_iter().flatten() {
                let total = total(&ends, name);
                let before = state.checkpoint.filter(|before| before.covers(total, to_ms));
                state.checkpoint = before.map(|_| Checkpoint { at_ms, total, retention_ms });
            }
            state.awaited = state.awaited.take().or(new);
        }
    }

    /// The records of `topic` up to `ends`, which were read after `at_ms`, match the source's.
    pub(super) fn verified(&mut self, topic: &str, ends: &Offsets, at_ms: i64) {
        let Some(state) = self.0.get_mut(topic) else { return };
        let Some(retention_ms) = state.retention_ms else { return };
        state.checkpoint = Some(Checkpoint { at_ms, total: total(ends, topic), retention_ms });
        state.awaited = None;
    }

    /// The topics whose config is due to be written, with its value.
    pub(super) fn due(&self) -> BTreeMap<String, String> {
        let value = |state: &Topic| {
            state.retention_ms?;
            let stored = state.stored.as_deref();
            let Some(new) = state.checkpoint else {
                return (stored != Some(STALE)).then(|| STALE.to_owned());
            };
            let is_recent = stored.and_then(Checkpoint::parse).is_some_and(|old| {
                let min_ms = if old.total == new.total { IDLE_PERIOD_MIN_MS } else { 0 };
                let period_ms = min_ms.max(new.retention_ms / WRITES_PER_RETENTION);
                old.retention_ms == new.retention_ms
                    && new.at_ms.saturating_sub(old.at_ms) <= period_ms
            });
            (!is_recent).then(|| new.to_string())
        };
        self.0.iter().filter_map(|(name, state)| Some((name.clone(), value(state)?))).collect()
    }

    /// `value` was written.
    pub(super) fn stored(&mut self, topic: &str, value: String) {
        if let Some(state) = self.0.get_mut(topic) {
            state.stored = Some(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ends(end: i64) -> Offsets {
        [(TopicPartition::new("t", 0), end)].into()
    }

    /// The config after observations of (time, end at the source, end here), with a retention of 100.
    fn after(stored: Option<&str>, observations: &[(i64, i64, i64)]) -> String {
        let mut freshness = Freshness::default();
        if stored.is_none() {
            freshness.created("t", 0);
        }
        freshness.configure("t", stored, Some(100));
        for (ms, source, here) in observations {
            freshness.observe(&ends(*source), &ends(*here), *ms, *ms);
        }
        freshness.due().remove("t").or_else(|| stored.map(str::to_owned)).unwrap()
    }

    #[test]
    fn a_copy_is_stale_if_it_is_behind_for_longer_than_the_retention() {
        assert_eq!(after(None, &[(10, 5, 0), (50, 9, 5), (99, 20, 9)]), "50/9/100", "it lags");
        assert_eq!(after(None, &[(10, 5, 0), (100, 5, 5)]), STALE, "a slow first copy");
        assert_eq!(after(Some("0/5/100"), &[(90_000, 5, 5)]), "90000/5/100", "an idle source");
        assert_eq!(after(Some("0/5/100"), &[(900, 6, 6), (901, 6, 6)]), STALE, "a pause");
        assert_eq!(after(Some("0/5/9999"), &[(900, 6, 6)]), STALE, "a lowered retention");
        assert_eq!(after(Some("0/5/10"), &[(50, 6, 6)]), STALE, "a raised retention");
        assert_eq!(after(Some(STALE), &[(1, 6, 6)]), STALE);
    }

    #[test]
    fn without_a_checkpoint_only_a_comparison_ends_the_doubt() {
        let mut freshness = Freshness::default();
        freshness.configure("t", None, None);
        assert!(!freshness.doubts("t", &ends(5)) && freshness.due().is_empty());
        freshness.configure("t", None, Some(100));
        assert!(freshness.doubts("t", &ends(5)));
        freshness.verified("t", &ends(5), 7);
        assert!(!freshness.doubts("t", &ends(5)) && freshness.doubts("t", &ends(6)));
    }

    #[test]
    fn a_failover_doubts_records_that_no_checkpoint_covers() {
        let doubts = |stored, end, now_ms| is_in_doubt("t", stored, &ends(end), now_ms);
        assert!(!doubts(Some("0/5/100"), 9, 99) && !doubts(Some("0/5/100"), 5, 900));
        assert!(doubts(Some("0/5/100"), 9, 100) && doubts(Some(STALE), 5, 0));
        assert!(doubts(None, 5, 0) && !doubts(None, 0, 0));
    }
}
