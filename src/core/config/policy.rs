//! Topic policies: the rules in the `vltava.policy.*` keys, and how a topic violates them.
//!
//! Kafka's policy classes see a request, so a default, CreatePartitions, a reassignment or a dropped
//! key gets past them. These rules see a state. A change is rejected for the violations that it adds,
//! so a topic that is older than a rule can still be changed in other respects, or towards the rule.
//!
//! The keys are cluster-wide dynamic configs and nothing else. That way the controllers, the brokers,
//! `vltava doctor` and `vltava apply` all judge by the same rules.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    keys::{self, Key},
    mirror::ORIGIN,
    principals::Pattern,
    retention::{self, Loss},
    roles::Collector,
    server::ServerConfig,
    tier::is_never_tiered,
    value::{Value, split_list},
};

/// What the keys of policies begin with.
pub const PREFIX: &str = "vltava.policy.";
/// The key that names the protected topics.
pub const PROTECTED: &str = "vltava.policy.topic.protected";
const MODE: &str = "vltava.policy.mode";
const NAME: &str = "vltava.policy.topic.name";
const PARTITIONS: &str = "vltava.policy.topic.partitions";
const REPLICAS: &str = "vltava.policy.topic.replicas";
const CONFIGS: &str = "vltava.policy.topic.configs";
const FIXED: &str = "vltava.policy.topic.fixed";
const EXEMPT: &str = "vltava.policy.topic.exempt";

const MIN_ISR: &str = "min.insync.replicas";

type Configs = BTreeMap<String, String>;

/// The `min.insync.replicas` of a topic with `factor` replicas, where nothing sets it.
#[must_use]
pub const fn default_min_isr(factor: usize) -> usize {
    if factor >= 3 { 2 } else { 1 }
}

/// A topic as the rules see it. What is `None` is not judged.
#[derive(Debug, Clone, Copy)]
pub struct TopicState<'a> {
    /// `None` stands for any topic that has only defaults.
    pub name: Option<&'a str>,
    /// Their number.
    pub partitions: Option<usize>,
    /// The replication factor.
    pub replicas: Option<usize>,
    /// Its own configs.
    pub configs: &'a Configs,
}

/// Alternatives, each a value or a range, such as `1|3..5`.
#[derive(Debug)]
struct Allowed {
    text: String,
    ranges: Vec<(f64, f64)>,
    values: Vec<String>,
}

#[derive(Debug)]
struct Names {
    text: String,
    pattern: Pattern,
}

struct Violation<'a> {
    text: String,
    /// The rule and the number that it rejects, for a count or a numeric config.
    number: Option<(&'a Allowed, f64)>,
}

impl Violation<'_> {
    /// Whether this is `old` again, or closer to what the same rule allows.
    fn is_no_worse_than(&self, old: &Self) -> bool {
        let is_closer =
            self.number.zip(old.number).is_some_and(|((rule, to), (old_rule, from))| {
                std::ptr::eq(rule, old_rule) && rule.is_approached(from, to)
            });
        is_closer || self.text == old.text
    }
}

/// The policies of a cluster.
#[derive(Debug, Default)]
pub struct Policies {
    /// Violations are allowed, and logged.
    pub only_logs: bool,
    name: Option<Names>,
    partitions: Option<Allowed>,
    replicas: Option<Allowed>,
    configs: Vec<(&'static Key, Allowed)>,
    fixed: Vec<&'static Key>,
    protected: Option<Names>,
    exempt: Option<Names>,
}

/// One spelling for equal values.
fn canonical(key: &Key, text: &str) -> Result<String, String> {
    Ok(match Value::parse(key, text).map_err(|e| e.to_string())? {
        Value::List(items) => Vec::from_iter(BTreeSet::from_iter(items)).join(","),
        other => other.text(),
    })
}

fn as_number(value: &str, is_unlimited: bool) -> Option<f64> {
    if is_unlimited { Some(f64::INFINITY) } else { value.parse().ok() }
}

fn topic_key(name: &str) -> Result<&'static Key, String> {
    keys::topic_key(name.trim()).ok_or_else(|| format!("{} is not a topic config", name.trim()))
}

impl Allowed {
    /// Without a `key`, the values are counts.
    fn parse(text: &str, key: Option<&Key>) -> Result<Self, String> {
        let bound = |text: &str, open: f64| match text.trim() {
            "" => Ok(open),
            text => text
                .parse::<f64>()
                .ok()
                .filter(|n| n.is_finite())
                .ok_or_else(|| format!("{text} is not a number")),
        };
        let is_numeric = key.is_none_or(|key| {
            !matches!(key.kind, keys::Kind::List | keys::Kind::String | keys::Kind::Boolean)
        });
        let (mut ranges, mut values) = (Vec::new(), Vec::new());
        for part in text.split('|').map(str::trim) {
            match (part.split_once("..").filter(|_| is_numeric && !part.contains("...")), key) {
                (Some((min, max)), _) => {
                    let (min, max) = (bound(min, f64::NEG_INFINITY)?, bound(max, f64::INFINITY)?);
                    if min > max {
                        return Err(format!("the range {part} is empty"));
                    }
                    ranges.push((min, max));
                }
                (None, Some(key)) => values.push(
                    canonical(key, part)
                        .map_err(|why| format!("{part} for {}: {why}", key.name))?,
                ),
                (None, None) => {
                    let count = part
                        .parse::<usize>()
                        .map_err(|_| "expected a number, or a range such as 1..100 or 3..");
                    values.push(count?.to_string());
                }
            }
        }
        Ok(Self { text: text.trim().to_owned(), ranges, values })
    }

    /// Whether a change between two rejected numbers heads for an allowed one, and passes none.
    fn is_approached(&self, from: f64, to: f64) -> bool {
        // A listed negative value has a special meaning, and no place among the numbers.
        let listed = self.values.iter().filter_map(|text| text.parse().ok()).filter(|n| *n >= 0.0);
        let bounds = self.ranges.iter().flat_map(|(min, max)| [*min, *max]).chain(listed);

        match to > from {
            true => bounds.filter(|n| *n > from).reduce(f64::min).is_some_and(|next| to < next),
            false => bounds.filter(|n| *n < from).reduce(f64::max).is_some_and(|next| to > next),
        }
    }

    fn contains(&self, value: &str, is_unlimited: bool) -> bool {
        self.values.iter().any(|allowed| allowed == value)
            || as_number(value, is_unlimited)
                .is_some_and(|n| self.ranges.iter().any(|(min, max)| (*min..=*max).contains(&n)))
    }
}

impl Policies {
    /// Reads the cluster-wide dynamic configs.
    ///
    /// # Errors
    /// The key, its value, and what is wrong with it.
    pub fn parse(cluster: &Configs) -> Result<Self, String> {
        let mut out = Self::default();
        for (key, text) in
            cluster.iter().filter(|(key, text)| key.starts_with(PREFIX) && !text.trim().is_empty())
        {
            out.set(key, text.trim())
                .map_err(|why| format!("Invalid value {text} for configuration {key}: {why}"))?;
        }
        Ok(out)
    }

    fn set(&mut self, key: &str, text: &str) -> Result<(), String> {
        let names = || {
            Pattern::parse_anchored(text)
                .map(|pattern| Some(Names { text: text.to_owned(), pattern }))
        };
        match key {
            MODE => self.only_logs = text == "log",
            NAME => self.name = names()?,
            PROTECTED => self.protected = names()?,
            EXEMPT => self.exempt = names()?,
            PARTITIONS => self.partitions = Some(Allowed::parse(text, None)?),
            REPLICAS => self.replicas = Some(Allowed::parse(text, None)?),
            FIXED => {
                self.fixed =
                    split_list(text).iter().map(|name| topic_key(name)).collect::<Result<_, _>>()?
            }
            CONFIGS => {
                for rule in text.split([';', '\n']).filter(|rule| !rule.trim().is_empty()) {
                    let (name, allowed) =
                        rule.split_once([':', '=']).ok_or("expected KEY:ALLOWED; KEY:ALLOWED")?;
                    let key = topic_key(name)?;
                    self.configs.push((key, Allowed::parse(allowed, Some(key))?));
                }
            }
            _ => return Err("there is no such policy".to_owned()),
        }
        Ok(())
    }

    /// Whether `cluster` has any policy.
    #[must_use]
    pub fn are_set(cluster: &Configs) -> bool {
        cluster.keys().any(|key| key.starts_with(PREFIX))
    }

    /// Why neither `topic` nor its records may be deleted, if that is so.
    #[must_use]
    pub fn protection(&self, topic: &str) -> Option<String> {
        let rule =
            self.protected.as_ref().filter(|rule| rule.pattern.is_match(topic) != Some(false))?;
        Some(format!(
            "it is protected by {PROTECTED}={}; remove it from that pattern first",
            rule.text
        ))
    }

    /// Why `topic` must not change so that it has these `losses`, if that is so.
    #[must_use]
    pub fn retention_violation(&self, topic: &str, losses: &[Loss]) -> Option<String> {
        let protection = self.protection(topic).filter(|_| !losses.is_empty())?;
        Some(format!("{}, which removes records, but {protection}", retention::describe(losses)))
    }

    /// The violations of `new` that `old` does not have, or has to a lesser degree. `defaults` are
    /// by the names of topic configs, and lack a `min.insync.replicas` that follows the factor.
    #[must_use]
    pub fn added(
        &self,
        old: Option<TopicState<'_>>,
        new: TopicState<'_>,
        defaults: &Configs,
    ) -> Vec<String> {
        // A mirror must copy its source as it is.
        if new.configs.contains_key(ORIGIN) {
            return Vec::new();
        }

        let before = old.map(|old| self.judge(old, defaults)).unwrap_or_default();
        let mut after = self.judge(new, defaults);
        after.retain(|found| !before.iter().any(|old| found.is_no_worse_than(old)));
        after.into_iter().map(|found| found.text).collect()
    }

    /// Each names the value, the rule and what it allows.
    #[must_use]
    pub fn violations(&self, topic: TopicState<'_>, defaults: &Configs) -> Vec<String> {
        self.judge(topic, defaults).into_iter().map(|found| found.text).collect()
    }

    fn judge(&self, topic: TopicState<'_>, defaults: &Configs) -> Vec<Violation<'_>> {
        let mut found = Vec::new();
        if let Some(name) = topic.name {
            let matches = |rule: &&Names| rule.pattern.is_match(name) == Some(true);
            if is_never_tiered(name)
                || name == "_schemas"
                || self.exempt.iter().any(|rule| matches(&rule))
            {
                return found;
            }
            let broken = self.name.iter().filter(|rule| !matches(rule));
            found.extend(broken.map(|rule| Violation {
                text: format!("its name is {name}, but {NAME} allows {}", rule.text),
                number: None,
            }));
        }

        for (key, rule, what, count) in [
            (PARTITIONS, &self.partitions, "partitions", topic.partitions),
            (REPLICAS, &self.replicas, "replicas", topic.replicas),
        ] {
            let broken =
                rule.as_ref().zip(count).filter(|(rule, n)| !rule.contains(&n.to_string(), false));
            found.extend(broken.map(|(rule, n)| Violation {
                text: format!("its number of {what} is {n}, but {key} allows {}", rule.text),
                number: Some((rule, n as f64)),
            }));
        }

        let read = |key: &Key, name: &str, from: &Configs| {
            from.get(name).map(|text| canonical(key, text).unwrap_or_else(|_| text.clone()))
        };
        // Some keys are described only where they are set.
        let default = |key: &Key, name: &str| {
            let factor = topic.replicas.filter(|_| name == MIN_ISR);
            read(key, name, defaults)
                .or_else(|| factor.map(|factor| default_min_isr(factor).to_string()))
                .or_else(|| canonical(key, key.default.filter(|_| key.broker_key.is_none())?).ok())
        };
        let effective =
            |key: &Key, name: &str| read(key, name, topic.configs).or_else(|| default(key, name));
        for (key, rule) in &self.configs {
            let value = match (effective(key, key.name), key.name.strip_prefix("local.")) {
                (Some(value), Some(total)) if value == "-2" && !rule.values.contains(&value) => {
                    effective(key, total)
                }
                (value, _) => value,
            };
            let Some(value) = value else { continue };
            let is_unlimited = key.name.contains("retention.") && value.starts_with('-');
            if !rule.contains(&value, is_unlimited) {
                let meaning = if is_unlimited { " (unlimited)" } else { "" };
                found.push(Violation {
                    text: format!(
                        "{} is {value}{meaning}, but {CONFIGS} allows {}",
                        key.name, rule.text
                    ),
                    number: as_number(&value, is_unlimited).map(|n| (rule, n)),
                });
            }
        }

        for key in &self.fixed {
            let default = match default(key, key.name) {
                // The factor is not known yet.
                None if key.name == MIN_ISR => continue,
                default => default.unwrap_or_default(),
            };
            let other = read(key, key.name, topic.configs).filter(|own| *own != default);
            found.extend(other.map(|own| Violation {
                text: format!(
                    "{} is {own}, but {FIXED} allows only the default, {default}",
                    key.name
                ),
                number: None,
            }));
        }
        found
    }
}

/// In a file a policy or the deletion hold would look enforced, and not be.
pub(super) fn check(config: &ServerConfig, out: &mut Collector<'_>) {
    const HOLD: &str = "vltava.deletion.hold";
    let hold = config.layers.fixed.get(HOLD);
    out.require(hold.is_none_or(|set| !set.value.eq_ignore_ascii_case("true")), HOLD, || {
        "the hold is a cluster-wide dynamic config: remove this key, and set it with vltava configs"
            .to_owned()
    });

    for key in keys::policy::KEYS {
        out.require(config.layers.fixed.get(key.name).is_none(), key.name, || {
            "a policy is a cluster-wide dynamic config: set it with vltava configs or vltava apply"
                .to_owned()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(key: &str, value: &str) -> Configs {
        [(key.to_owned(), value.to_owned())].into()
    }

    #[test]
    fn values_are_judged_by_their_meaning() {
        for (rule, key, value, is_allowed) in [
            ("retention.ms:..1000", "retention.ms", "-1", false),
            ("retention.ms:..1000|-1", "retention.ms", "-1", true),
            ("retention.ms:1000..", "retention.ms", "-1", true),
            ("retention.bytes:..1000", "retention.bytes", "-7", false),
            ("retention.ms:..1000", "retention.ms", " +1000", true),
            ("retention.ms:..1000", "segment.ms", "1", false),
            ("local.retention.ms:..1000", "local.retention.ms", "-2", false),
            ("cleanup.policy=delete|compact,delete", "cleanup.policy", "delete, compact", true),
            ("cleanup.policy:delete", "cleanup.policy", "compact", false),
            ("confluent.value.schema.validation:true", "segment.ms", "1", false),
            ("preallocate:false", "preallocate", "TRUE", false),
        ] {
            let topic = TopicState {
                name: Some("t"),
                partitions: None,
                replicas: None,
                configs: &one(key, value),
            };
            let found = Policies::parse(&one(CONFIGS, rule))
                .unwrap()
                .violations(topic, &one("retention.ms", "1001"));
            assert_eq!(found.is_empty(), is_allowed, "{rule} {value}: {found:?}");
        }
    }

    #[test]
    fn an_older_topic_can_move_towards_a_rule_but_not_past_it() {
        let none = Configs::new();
        let topic =
            TopicState { name: Some("t"), partitions: None, replicas: None, configs: &none };

        for (rule, from, to, is_allowed) in [
            ("3..", 1, 2, true),
            ("3..", 2, 1, false),
            ("3..", 3, 2, false),
            ("3", 6, 4, true),
            ("3", 6, 2, false),
        ] {
            let policies = Policies::parse(&one(REPLICAS, rule)).unwrap();
            let [old, new] = [from, to].map(|n| TopicState { replicas: Some(n), ..topic });
            assert_eq!(policies.added(Some(old), new, &none).is_empty(), is_allowed, "{from} {to}");
        }

        for (rule, from, to, is_allowed) in [
            ("retention.ms:..30", "-1", "60", true),
            ("retention.ms:..30", "60", "-1", false),
            ("retention.ms:..30", "60", "61", false),
            ("retention.ms:10..30", "-1", "5", false),
            ("retention.ms:10..|-1", "5", "4", false),
            ("retention.ms:..30;retention.ms:10..", "60", "5", false),
        ] {
            let policies = Policies::parse(&one(CONFIGS, rule)).unwrap();
            let configs = [from, to].map(|value| one("retention.ms", value));
            let [old, new] = configs.each_ref().map(|configs| TopicState { configs, ..topic });
            assert_eq!(policies.added(Some(old), new, &none).is_empty(), is_allowed, "{from} {to}");
        }
    }

    #[test]
    fn a_rule_that_cannot_be_enforced_is_an_error() {
        for (key, value) in [
            (NAME, "("),
            (PARTITIONS, "5..1"),
            (PARTITIONS, "1-5"),
            (PARTITIONS, "0...5"),
            (FIXED, "retention"),
            (CONFIGS, "retention.ms"),
            (CONFIGS, "retention.ms:1h..2h"),
            (CONFIGS, "cleanup.policy:1..2"),
            ("vltava.policy.other", "1"),
        ] {
            assert!(Policies::parse(&one(key, value)).unwrap_err().contains(key), "{value}");
        }
    }
}
