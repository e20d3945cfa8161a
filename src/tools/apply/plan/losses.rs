//! Which changes of configs remove records.

use super::{Configs, Planner, Topic};
use crate::config::{
    keys,
    retention::{self, Loss, POLICY},
};

/// The configs that decide what a topic keeps at one moment.
#[derive(Clone, Copy)]
pub(super) struct Moment<'a> {
    pub(super) own: &'a Configs,
    /// The cluster-wide dynamic configs.
    pub(super) cluster: &'a Configs,
}

/// The end of the line of a step.
pub(super) fn mark(losses: &[Loss], whose: &str) -> String {
    if losses.is_empty() {
        return String::new();
    }
    let verb = if losses.iter().any(Loss::is_certain) { "removes" } else { "may remove" };
    format!("; {verb} records{whose}: {}", retention::describe(losses))
}

impl Planner<'_> {
    /// What topics inherit for `key` under the configs `cluster`, given what they inherit `now`.
    fn inherited(&self, key: &str, cluster: &Configs, now: Option<&String>) -> Option<String> {
        let Some(name) = keys::topic_key(key)?.broker_key else { return now.cloned() };
        match cluster.get(name) {
            Some(value) => Some(value.clone()),
            // The value in the brokers' files is hidden behind the one that is pruned.
            None if self.cluster.configs.contains_key(name) => None,
            None => now.cloned(),
        }
    }

    /// The effective values, without those that are unknown.
    fn effective(&self, topic: &Topic, Moment { own, cluster }: Moment<'_>) -> Configs {
        let value = |key: &str| {
            let now = topic.inherited.get(key).or_else(|| self.cluster.inherited.get(key));
            own.get(key).cloned().or_else(|| self.inherited(key, cluster, now))
        };
        retention::keys().filter_map(|key| Some((key.to_owned(), value(key)?))).collect()
    }

    pub(super) fn losses(&self, topic: &Topic, old: Moment<'_>, new: Moment<'_>) -> Vec<Loss> {
        retention::losses(&self.effective(topic, old), &self.effective(topic, new))
    }

    /// Of any topic that inherits the defaults, also one that has its own cleanup policy.
    pub(super) fn losses_by_defaults(&self, new: &Configs) -> Vec<Loss> {
        let mut all = Vec::new();
        for policy in [None, Some("compact,delete")] {
            let own = &policy.iter().map(|text| (POLICY.to_owned(), (*text).to_owned())).collect();
            let before = Moment { own, cluster: &self.cluster.configs };
            for loss in self.losses(&Topic::default(), before, Moment { own, cluster: new }) {
                if !all.contains(&loss) {
                    all.push(loss);
                }
            }
        }
        all
    }
}
