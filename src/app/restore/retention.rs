//! The bucket has the only copy of the records, so a restore must not start their deletion: not by
//! another broker default than the old cluster had, and not unasked because time has passed.

use std::collections::BTreeMap;

use super::{Plan, Problem};
use crate::{
    config::{keys, topic::keeping_most},
    metadata::{Record, ResourceType},
    pb::tier::{BrokerDefaults, Config, Topic},
};

const RETENTION_MS: &str = "retention.ms";

/// The cluster that is restored into.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    /// What topics inherit on each of its brokers.
    pub(crate) defaults: Vec<BTreeMap<String, String>>,
    /// `--keep-expired`.
    pub(crate) keeps_expired: bool,
    pub(crate) now_ms: i64,
}

fn value<'a>(configs: &'a [Config], key: &str) -> Option<&'a str> {
    configs.iter().find(|config| config.key == key).map(|config| &*config.value)
}

fn has_expired(topic: &Topic, inherited: &[Config], now_ms: i64) -> bool {
    let effective = |key| value(&topic.configs, key).or_else(|| value(inherited, key));
    let limit = effective(RETENTION_MS).and_then(|ms| ms.trim().parse::<i64>().ok());
    let heads = topic.heads.iter().filter_map(|h| h.head.as_ref()).filter(|h| h.has_segments());
    let newest = heads.map(|head| head.summary().newest_ms).max();
    effective("cleanup.policy").is_none_or(|policy| policy.contains("delete"))
        && limit.zip(newest).is_some_and(|(ms, at)| ms >= 0 && at < now_ms.saturating_sub(ms))
}

impl Plan {
    /// The cluster-wide config that is restored for the topic config `name`, if there is one.
    fn restored_default(&self, name: &str) -> Option<&str> {
        let broker_key = keys::topic_key(name)?.broker_key?;
        self.records.iter().find_map(|record| match record {
            Record::Config { resource, key, value }
                if resource.kind == ResourceType::Broker && &**key == broker_key =>
            {
                value.as_deref()
            }
            _ => None,
        })
    }

    /// The backup has one broker's defaults, but each leader applied its own.
    pub(super) fn merge_retention(&mut self, brokers: &[(i32, BrokerDefaults)]) {
        let registered = brokers.iter().filter(|(id, _)| self.backup.brokers.contains(id));
        for (_, defaults) in registered {
            for config in &mut self.backup.retention {
                if let Some(theirs) = value(&defaults.retention, &config.key) {
                    config.value = keeping_most(&config.key, &config.value, theirs);
                }
            }
        }
    }

    pub(super) fn keep_retention(&mut self, target: &Target) {
        let inherited = self.backup.retention.clone();
        for old in &inherited {
            let differs = match self.restored_default(&old.key) {
                Some(new) => new != old.value,
                None => target.defaults.iter().any(|new| new.get(&old.key) != Some(&old.value)),
            };
            if !differs {
                continue;
            }
            let topics = self.backup.topics.iter_mut();
            let heirs = topics.filter(|topic| value(&topic.configs, &old.key).is_none());
            if let count @ 1.. = heirs.map(|topic| topic.configs.push(old.clone())).count() {
                self.notes.push(format!(
                    "{count} topics get the config {}={}, which they had from the old brokers",
                    old.key, old.value
                ));
            }
        }
        for topic in &mut self.backup.topics {
            if !has_expired(topic, &inherited, target.now_ms) {
                continue;
            }
            let what = format!("all records of topic {} are past {RETENTION_MS}", topic.name);
            if target.keeps_expired {
                topic.configs.retain(|config| config.key != RETENTION_MS);
                topic.configs.push(Config { key: RETENTION_MS.into(), value: "-1".into() });
                self.notes.push(format!("{what}, so it gets {RETENTION_MS}=-1"));
            } else {
                let text = format!("{what}, and would be deleted: pass --keep-expired");
                self.problems.push(Problem::with_fix(text));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        metadata::{
            ConfigResource,
            tiers::{Head, Summary},
        },
        pb::tier::PartitionHead,
    };

    /// The topic's configs and the number of problems. Its newest record is from the time 0.
    fn restore(
        records: Vec<Record>,
        new: &str,
        now_ms: i64,
        keeps_expired: bool,
    ) -> (String, usize) {
        let all = Some(Summary { segments: 1, newest_ms: 0, ..Summary::empty(9) });
        let head = Some(Head { all, first: all, root: "root".into(), ..Head::empty("t", 0, 1) });
        let mut plan = Plan { records, ..Plan::default() };
        plan.backup.retention = vec![Config { key: RETENTION_MS.into(), value: "100".into() }];
        let heads = vec![PartitionHead { head, ..Default::default() }];
        plan.backup.topics = vec![Topic { heads, ..Default::default() }];
        let defaults = ["100", new].map(|ms| [(RETENTION_MS.to_owned(), ms.to_owned())].into());
        plan.keep_retention(&Target { defaults: defaults.to_vec(), keeps_expired, now_ms });
        let configs = plan.backup.topics[0].configs.iter().map(|config| &*config.value);
        (configs.collect(), plan.problems.len())
    }

    #[test]
    fn the_old_default_is_set_only_where_a_topic_would_inherit_another() {
        let cluster_wide = |ms: &str| {
            let (resource, value) = (ConfigResource::all_brokers(), Some(ms.into()));
            vec![Record::Config { resource, key: "log.retention.ms".into(), value }]
        };
        assert_eq!(restore(vec![], "100", 0, false), (String::new(), 0));
        assert_eq!(restore(vec![], "5", 50, false), ("100".into(), 0));
        assert_eq!(restore(cluster_wide("100"), "5", 50, false), (String::new(), 0));
        assert_eq!(restore(cluster_wide("5"), "100", 50, false), ("100".into(), 0));
    }

    #[test]
    fn the_longest_retention_of_the_registered_brokers_is_kept() {
        let retention = |ms: &str| vec![Config { key: RETENTION_MS.into(), value: ms.into() }];
        let broker = |id, ms| (id, BrokerDefaults { retention: retention(ms) });
        let mut plan = Plan::default();
        plan.backup.retention = retention("100");
        plan.backup.brokers = vec![1, 2, 3];
        plan.merge_retention(&[broker(2, "700"), broker(3, "50"), broker(4, "-1")]);
        assert_eq!(plan.backup.retention, retention("700"));
    }

    #[test]
    fn a_topic_that_has_expired_is_a_problem_unless_it_is_kept() {
        assert_eq!(restore(vec![], "100", 100, true), (String::new(), 0));
        assert_eq!(restore(vec![], "100", 101, false), (String::new(), 1));
        assert_eq!(restore(vec![], "5", 101, true), ("-1".into(), 0));
    }
}
