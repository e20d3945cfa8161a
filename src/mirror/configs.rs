//! The configs of copied topics. A copy must behave as its source does, so what counts is the effective
//! value, wherever the source has it from. Uses `admin`, `config`.

use std::collections::BTreeMap;

use super::fence;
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
/// Topics in one DescribeConfigs request.
const TOPICS_AT_ONCE: usize = 500;

/// Values by key.
pub(super) type Values = BTreeMap<String, String>;

/// What the copy of a topic should have.
#[derive(Debug, Default)]
pub(super) struct Wanted {
    /// Its effective values.
    values: Values,
    /// Those that must be topic configs.
    pub(super) overrides: Values,
    /// Where it is meant to differ from the source.
    pub(super) notes: Vec<String>,
    is_fenced: bool,
}

/// The configs of these topics.
pub(super) async fn describe(admin: &mut Admin, names: &[String]) -> Result<Configs, AdminError> {
    let mut all = Configs::new();
    for names in names.chunks(TOPICS_AT_ONCE) {
        all.extend(topics::configs(admin, names).await?);
    }
    Ok(all)
}

/// The configs of the broker with the lowest id.
pub(super) async fn of_broker(
    admin: &mut Admin,
    known: &MetadataResponse,
) -> Result<Vec<Entry>, AdminError> {
    let broker = known.brokers.iter().map(|b| b.node_id).min();
    let broker = broker.ok_or_else(|| AdminError::usage("no broker is available"))?;
    admin.configs(Kind::Broker, &broker.to_string(), false).await
}

/// The effective configs of a topic of this cluster that has none of its own.
pub(super) async fn defaults(
    here: &mut Admin,
    known: &MetadataResponse,
) -> Result<Values, AdminError> {
    topic_defaults(&of_broker(here, known).await?)
}

/// The values that belong to a copy, of entries that `keep` selects.
fn values(entries: &[Entry], keep: impl Fn(i8) -> bool) -> Values {
    let is_copied = |e: &&Entry| !OWN_KEYS.iter().any(|own| e.name.starts_with(own));
    let selected = entries.iter().filter(is_copied).filter(|e| keep(e.config_source));
    selected.filter_map(|e| Some((e.name.clone(), e.value.clone()?))).collect()
}

fn is_own(source: i8) -> bool {
    source == ConfigSource::Topic.code()
}

/// Whether the value `here` risks less data than the value `there`.
fn is_safer(key: &str, here: &str, there: &str) -> bool {
    let numbers = here.parse::<i64>().ok().zip(there.parse::<i64>().ok());
    match key {
        "min.insync.replicas" => numbers.is_some_and(|(here, there)| here > there),
        "flush.messages" | "flush.ms" => numbers.is_some_and(|(here, there)| here < there),
        _ => false,
    }
}

impl Wanted {
    /// For a topic with these entries at the source, in a cluster with these `defaults`.
    pub(super) fn new(there: &[Entry], defaults: &Values) -> Self {
        let mut all = values(there, |_| true);
        let is_fenced = fence::is_set(&all);
        all.retain(|key, _| !(is_fenced && fence::has_key(key)));
        let (own, set) =
            (values(there, is_own), values(there, |s| s != ConfigSource::Default.code()));
        let mut notes = legacy::translate_topic(&mut all, false);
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
        let mut overrides = Values::new();
        for (name, value) in &mut all {
            if let Some(Ok(parsed)) = keys::topic_key(name).map(|key| Value::parse(key, value)) {
                *value = parsed.text();
            }
            match defaults.get(name).filter(|_| !own.contains_key(name)) {
                Some(default) if default == value => {}
                Some(default) if is_safer(name, default, value) => {
                    notes.push(format!("{name} is {default} here and {value} at the source"));
                    value.clone_from(default);
                }
                _ => _ = overrides.insert(name.clone(), value.clone()),
            }
        }
        Self { values: all, overrides, notes, is_fenced }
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

    /// Where a copy with these entries behaves differently.
    pub(super) fn differences(&self, here: &[Entry]) -> Vec<String> {
        let here = values(here, |_| true);
        let different = self.values.iter().filter(|(key, value)| here.get(*key) != Some(*value));
        let line = |(key, value): (&String, &String)| {
            format!(
                "{key} is {} here and {value} at the source",
                here.get(key).map_or("unset", |v| v)
            )
        };
        different.map(line).collect()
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
        assert_eq!(wanted.notes, ["min.insync.replicas is 2 here and 1 at the source"]);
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
        assert_eq!(wanted.differences(&here), ["retention.ms is 7 here and -1 at the source"]);
    }
}
