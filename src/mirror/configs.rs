//! The configs of copied topics. A copy must behave as its source does, so what counts is the effective
//! value, wherever the source has it from. Uses `admin`, `config`.

use std::collections::BTreeMap;

use super::{
    fence,
    holders::{TOPICS_AT_ONCE, is_own},
};
use crate::{
    admin::topics::{self, Configs},
    admin::{
        Admin, AdminError,
        configs::{Change, Kind, topic_defaults},
    },
    config::{ConfigSource, keys, legacy, value::Value},
    wire::api::{configs::DescribeConfigsResourceResult as Entry, metadata::MetadataResponse},
};

/// Prefixes of keys that are no part of a copy: they name brokers, or belong to one cluster.
const OWN_KEYS: [&str; 7] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
    "remote.",
    "local.retention.",
    "internal.",
    "vltava.",
    "confluent.",
];
pub(super) const MIN_ISR: &str = "min.insync.replicas";

/// Values by key.
pub(super) type Values = BTreeMap<String, String>;
/// The configs of each broker, by id.
pub(super) type Brokers = BTreeMap<i32, Vec<Entry>>;

/// What the copy of a topic should have.
#[derive(Debug, Default)]
pub(super) struct Wanted {
    /// The effective values that must be topic configs.
    pub(super) overrides: Values,
    /// Where it is meant to differ from the source.
    pub(super) notes: Vec<String>,
    is_fenced: bool,
}

/// The configs of these topics, by any broker: only their own are the same on all.
pub(super) async fn describe(admin: &mut Admin, names: &[String]) -> Result<Configs, AdminError> {
    let mut all = Configs::new();
    for names in names.chunks(TOPICS_AT_ONCE) {
        all.extend(topics::configs(admin, names).await?);
    }
    Ok(all)
}

/// The configs of all running brokers.
pub(super) async fn of_brokers(
    admin: &mut Admin,
    known: &MetadataResponse,
) -> Result<Brokers, AdminError> {
    let mut all = Brokers::new();
    for id in known.brokers.iter().map(|b| b.node_id) {
        all.insert(id, admin.configs(Kind::Broker, &id.to_string(), false).await?);
    }
    Ok(all)
}

/// The configs that a topic of this cluster inherits, where all brokers agree on them.
pub(super) async fn defaults(
    here: &mut Admin,
    known: &MetadataResponse,
) -> Result<Values, AdminError> {
    common_defaults(&of_brokers(here, known).await?)
}

/// The same, of brokers whose configs were read.
pub(super) fn common_defaults(brokers: &Brokers) -> Result<Values, AdminError> {
    let mut common: Option<Values> = None;
    for entries in brokers.values() {
        let mut own = topic_defaults(entries)?;
        if has_default_min_isr(entries) {
            own.remove(MIN_ISR);
        }
        let common = common.get_or_insert_with(|| own.clone());
        common.retain(|key, value| own.get(key) == Some(value));
    }
    Ok(common.unwrap_or_default())
}

/// Whether the minimum among `entries` follows the replication factor, and so is no fixed value.
pub(super) fn has_default_min_isr(entries: &[Entry]) -> bool {
    entries.iter().any(|e| e.name == MIN_ISR && e.config_source == ConfigSource::Default.code())
}

pub(super) fn is_copied(entry: &Entry) -> bool {
    !OWN_KEYS.iter().any(|own| entry.name.starts_with(own))
}

/// The values that belong to a copy, of entries that `keep` selects.
fn values(entries: &[Entry], keep: impl Fn(&Entry) -> bool) -> Values {
    let selected = entries.iter().filter(|e| is_copied(e) && keep(e));
    selected.filter_map(|e| Some((e.name.clone(), e.value.clone()?))).collect()
}

/// The effective values of a topic, converted to this version and without the fence, and what had
/// to change for that.
pub(super) fn effective(entries: &[Entry]) -> (Values, Vec<String>) {
    let mut all = values(entries, |_| true);
    let is_fenced = fence::is_set(&all);
    all.retain(|key, _| !(is_fenced && fence::has_key(key)));
    let changes = legacy::translate_topic(&mut all, false);
    for (name, value) in &mut all {
        if let Some(Ok(parsed)) = keys::topic_key(name).map(|key| Value::parse(key, value)) {
            *value = parsed.text();
        }
    }
    (all, changes)
}

/// Whether the value `here` risks less data than the value `there`.
pub(super) fn is_safer(key: &str, here: &str, there: &str) -> bool {
    let numbers = here.parse::<i64>().ok().zip(there.parse::<i64>().ok());
    match key {
        MIN_ISR => numbers.is_some_and(|(here, there)| here > there),
        "flush.messages" | "flush.ms" => numbers.is_some_and(|(here, there)| here < there),
        _ => false,
    }
}

impl Wanted {
    /// For a topic with these entries at the source, in a cluster with these `defaults`.
    pub(super) fn new(there: &[Entry], defaults: &Values) -> Self {
        let (all, mut notes) = effective(there);
        let is_fenced = fence::is_set(&values(there, |_| true));
        let own = values(there, is_own);
        let set = values(there, |e| e.config_source != ConfigSource::Default.code());
        notes.retain(|note| note.split_once('=').is_some_and(|(key, _)| set.contains_key(key)));
        if is_fenced {
            notes.push(
                "the fence at the source hides max.message.bytes and compression.type: using the \
                 last copied values or this cluster's defaults"
                    .to_owned(),
            );
        }
        if there
            .iter()
            .any(|e| e.name == "remote.storage.enable" && e.value.as_deref() == Some("true"))
        {
            notes.push("it is tiered at the source, but all its records are local here".to_owned());
        }
        let mut overrides = all;
        // An unset minimum follows the copy's own factor. Only a stricter choice overrides that.
        let is_chosen = own.contains_key(MIN_ISR) || set.get(MIN_ISR).is_some_and(|n| n != "1");
        if !is_chosen && !defaults.contains_key(MIN_ISR) {
            overrides.remove(MIN_ISR);
        }
        overrides.retain(|name, value| {
            let default = defaults.get(name).filter(|_| !own.contains_key(name));
            !default.is_some_and(|default| default == value || is_safer(name, default, value))
        });
        Self { overrides, notes, is_fenced }
    }

    /// What to change of a copy with these entries.
    pub(super) fn changes(&self, here: &[Entry]) -> Vec<Change> {
        let here = values(here, is_own);
        let set = self.overrides.iter().filter(|(key, value)| here.get(*key) != Some(*value));
        let set = set.map(|(key, value)| (key.clone(), Some(value.clone())));
        let is_kept =
            |key: &str| self.overrides.contains_key(key) || (self.is_fenced && fence::has_key(key));
        let gone = here.keys().filter(|key| !is_kept(key));
        set.chain(gone.map(|key| (key.clone(), None))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(rows: &[(&str, &str, ConfigSource)]) -> Vec<Entry> {
        let entry = |(name, value, source): &(&str, &str, ConfigSource)| Entry {
            name: (*name).to_owned(),
            value: Some((*value).to_owned()),
            config_source: source.code(),
            ..Default::default()
        };
        rows.iter().map(entry).collect()
    }

    #[test]
    fn a_min_isr_is_copied_only_if_somebody_has_set_it() {
        use ConfigSource::{Default, DynamicDefaultBroker, StaticBroker, Topic};
        let is_copied = |value, source, here: Option<&str>| {
            let defaults = here.map(|n| (MIN_ISR.to_owned(), n.to_owned())).into_iter().collect();
            !Wanted::new(&entries(&[(MIN_ISR, value, source)]), &defaults).changes(&[]).is_empty()
        };

        assert!(!is_copied("2", Default, None));
        assert!(!is_copied("1", DynamicDefaultBroker, None));
        assert!(is_copied("1", Topic, None));
        assert!(is_copied("2", StaticBroker, None));
        assert!(is_copied("2", Default, Some("1")));
    }

    #[test]
    fn a_copy_gets_the_effective_values_of_its_source() {
        use ConfigSource::{Default, StaticBroker, Topic};
        let defaults = [("retention.ms", "7"), ("segment.ms", "9"), ("min.insync.replicas", "2")];
        let defaults = defaults.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
        let there = entries(&[
            ("retention.ms", "-1", StaticBroker),
            ("segment.ms", "9", Default),
            ("min.insync.replicas", "1", Default),
            ("message.format.version", "3.0-IV1", Default),
            ("leader.replication.throttled.replicas", "*", Topic),
        ]);
        let wanted = Wanted::new(&there, &defaults);
        let here = entries(&[
            ("retention.ms", "7", Default),
            ("segment.ms", "9", Default),
            ("min.insync.replicas", "2", StaticBroker),
            ("flush.ms", "1", Topic),
            ("vltava.mirror.origin", "x", Topic),
        ]);
        let changes =
            [("retention.ms".to_owned(), Some("-1".to_owned())), ("flush.ms".to_owned(), None)];
        assert_eq!(wanted.changes(&here), changes);
    }
}
