//! When a topic's configs may change, if the cluster's defaults change in the same run.
//!
//! The two changes are separate requests, and a run can stop between them. The topic then has some old
//! values and some new ones: `cleanup.policy=delete` from the files, say, with a short retention that
//! never applied while it was compacted. An order is safe if, in each state that it passes through,
//! every cleanup mode runs with the limits that it has before or after the run.

use super::state::Configs;
use crate::config::{
    keys,
    retention::{MODES, POLICY},
};

/// Configs before and after the run.
#[derive(Clone, Copy)]
pub(super) struct Transition<'a> {
    pub(super) old: &'a Configs,
    pub(super) new: &'a Configs,
}

/// A topic at one moment.
#[derive(Clone, Copy)]
struct Effective<'a> {
    own: &'a Configs,
    defaults: &'a Configs,
}

impl<'a> Effective<'a> {
    /// `None` is the broker's own default, which is unknown but does not change.
    fn get(self, key: &str) -> Option<&'a String> {
        self.own.get(key).or_else(|| self.defaults.get(keys::topic_key(key)?.broker_key?))
    }

    fn has(self, mode: &str) -> Option<bool> {
        self.get(POLICY).map(|policy| policy.contains(mode))
    }

    fn removes_no_more_than(self, ends: [Self; 2]) -> bool {
        MODES.iter().filter(|(mode, _)| self.has(mode) != Some(false)).all(|(mode, limits)| {
            let has_mode =
                |end: &&Self| end.has(mode) == Some(true) || end.get(POLICY) == self.get(POLICY);
            limits
                .iter()
                .all(|key| ends.iter().filter(has_mode).any(|end| end.get(key) == self.get(key)))
        })
    }
}

/// The configs that the topic is to have while the defaults change; `None` if no order is safe.
pub(super) fn meanwhile(topic: Transition<'_>, defaults: Transition<'_>) -> Option<Configs> {
    if defaults.old == defaults.new {
        return Some(topic.new.clone());
    }
    let ends = [
        Effective { own: topic.old, defaults: defaults.old },
        Effective { own: topic.new, defaults: defaults.new },
    ];
    // Preferred: a value that is set may exempt the topic from the new default, and one that goes must
    // not fall back to the old default.
    let mut both = topic.old.clone();
    both.extend(topic.new.clone());
    [both, topic.old.clone(), topic.new.clone()].into_iter().find(|own| {
        let is_safe = |defaults| Effective { own, defaults }.removes_no_more_than(ends);
        is_safe(defaults.old) && is_safe(defaults.new)
    })
}
