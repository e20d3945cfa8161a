//! A group's config: its own settings over the broker's, within the broker's bounds; and the
//! checks of them in Kafka's words (`GroupConfig`). Uses `describe`, `keys`, `layers`,
//! `share_group`, `value`.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    describe::{self, ConfigEntry, Synonym},
    keys::{Constraint, Key, Mode, groups::KEYS, server_key},
    layers::{ConfigSource, Layers},
    share_group::ShareReset,
    value::{FromValue, Value},
};

/// The value that a key has for a group with these settings of its own. What lies outside of the
/// broker's bounds is brought within them (`GroupConfig.evaluate`); what breaks its rule does not
/// count.
pub(super) fn effective(
    name: &str,
    own: &BTreeMap<String, String>,
    layers: &Layers,
) -> Option<Value> {
    let key = KEYS.iter().find(|key| key.name == name)?;
    let own = own.get(name).and_then(|text| parse(key, text.trim()).ok());
    match (own, key.broker_key.and_then(server_key)) {
        (Some(Value::Number(n)), Some(broker)) => {
            let (min, max) = bounds(broker, layers);
            // As a minimum after a maximum would be, were they crossed.
            Some(Value::Number(n.min(max).max(min)))
        }
        (None, Some(broker)) => layers.value(broker.name),
        (own, _) => own.or_else(|| Value::default_of(key)),
    }
}

/// The lowest and the highest value that a group may set in place of `broker`. Not every key has both.
fn bounds(broker: &Key, layers: &Layers) -> (i64, i64) {
    let (min, mut max) = broker.bounds();
    for beside in broker.beside {
        if let Constraint::AtMost(name) = beside {
            (*name).clone_into(&mut max);
        }
    }
    let value = |name: &str, or| server_key(name).map_or(or, |_| layers.number(name));
    (value(&min, i64::MIN), value(&max, i64::MAX))
}

fn parse(key: &Key, text: &str) -> Result<Value, String> {
    let invalid = || format!("Invalid value {text} for configuration {}", key.name);
    if key.name == "share.auto.offset.reset" && ShareReset::parse(text).is_none() {
        return Err(format!(
            "{}: the value must be either 'earliest', 'latest' or of the format \
             'by_duration:<PnDTnHnMn.nS>'.",
            invalid()
        ));
    }
    Value::parse(key, text).map_err(|why| match key.name {
        "streams.assignor.name" => {
            format!("{}: '{text}' is not a registered task assignor; {why}", invalid())
        }
        _ => format!("{}: {why}", invalid()),
    })
}

/// Whether a group may have exactly these settings.
///
/// # Errors
/// The first rule that is broken, as text.
pub fn validate(own: &BTreeMap<String, String>, layers: &Layers) -> Result<(), String> {
    if let Some(name) = own.keys().find(|name| KEYS.iter().all(|key| key.name != name.as_str())) {
        return Err(format!("Unknown group config name: {name}"));
    }
    for key in KEYS {
        let value = own.get(key.name).map(|text| parse(key, text)).transpose()?;
        let Some(broker) = key.broker_key.and_then(server_key) else { continue };
        if value.is_none() && broker.changes() != Mode::ReadOnly {
            // The broker's own may have moved since it was checked.
            continue;
        }
        let value = i64::from_value(value.or_else(|| layers.value(broker.name)));
        let (least, most) = bounds(broker, layers);
        if !(least..=most).contains(&value) {
            let rule = match (least, most) {
                (i64::MIN, _) => format!("less than or equal to {most}"),
                (_, i64::MAX) => format!("greater than or equal to {least}"),
                _ => format!("in the range {least} to {most} inclusive."),
            };
            return Err(format!("{} must be {rule}", key.name));
        }
    }
    // Other lists lose their duplicates silently; Kafka rejects them in this one.
    let name = "streams.rack.aware.assignment.tags";
    let mut seen = BTreeSet::new();
    let mut tags = own.get(name).into_iter().flat_map(|tags| tags.split(',')).map(str::trim);
    if let Some(tag) = tags.find(|tag| !seen.insert(*tag)) {
        return Err(format!("{name} must not contain duplicate tag keys: remove the second {tag}"));
    }
    for kind in ["consumer", "share", "streams"] {
        let session = format!("{kind}.session.timeout.ms");
        let heartbeat = format!("{kind}.heartbeat.interval.ms");
        let number = |name: &str| i64::from_value(effective(name, own, layers));
        if number(&session) <= number(&heartbeat) {
            return Err(format!("{session} must be greater than {heartbeat}"));
        }
    }
    Ok(())
}

/// All settings of a group with these of its own, by name. Internal keys are shown only if set.
#[must_use]
pub fn describe_group(own: &BTreeMap<String, String>, layers: &Layers) -> Vec<ConfigEntry> {
    let entry = |key: &Key| {
        let synonym = |value: &str, source| Synonym {
            name: key.name.to_owned(),
            value: Some(value.to_owned()),
            source,
        };
        let (mut synonyms, value) = match key.broker_key {
            Some(name) => (describe::layered(name, layers), layers.value(name).map(|v| v.text())),
            None => {
                let default = key.default.map(|value| synonym(value, ConfigSource::Default));
                (default.into_iter().collect(), key.default.map(str::to_owned))
            }
        };
        let own = own.get(key.name);
        if let Some(value) = own {
            synonyms.insert(0, synonym(value, ConfigSource::Group));
        }
        ConfigEntry {
            name: key.name.to_owned(),
            value: own.cloned().or(value),
            read_only: false,
            source: synonyms.first().map_or(ConfigSource::Default, |s| s.source),
            sensitive: false,
            synonyms,
            kind: key.kind.code(),
            documentation: Some(key.doc),
        }
    };
    let shown = KEYS.iter().filter(|key| key.is_listed() || own.contains_key(key.name));
    let mut entries: Vec<_> = shown.map(entry).collect();
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    entries
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load::{Sources, load};

    #[test]
    fn a_group_stays_within_the_brokers_bounds() {
        let text = "group.consumer.session.timeout.ms=46000";
        let loaded = load(&Sources { path: "f", text, ..Sources::default() }).unwrap();
        let layers = Layers::fixed(loaded.settings);
        let own = |name: &str, value: &str| BTreeMap::from([(name.to_owned(), value.to_owned())]);
        let check = |name, value| validate(&own(name, value), &layers);
        let no = |name, value| check(name, value).unwrap_err();
        assert_eq!(check("consumer.session.timeout.ms", "50000"), Ok(()));
        assert!(no("consumer.session.timeout.ms", "44999").contains("range 45000 to 60000"));
        assert!(no("consumer.heartbeat.interval.ms", "15001").contains("range 5000 to 15000"));
        assert!(no("consumer.assignment.interval.ms", "x").contains("Invalid value x"));
        assert_eq!(check("share.auto.offset.reset", "by_duration:PT1H"), Ok(()));
        assert!(no("share.auto.offset.reset", "none").contains("by_duration:<PnDTnHnMn.nS>"));
        assert!(no("share.isolation.level", "x").contains("Invalid value x"));
        assert!(no("share.record.lock.duration.ms", "14999").contains("range 15000 to 60000"));
        assert!(no("streams.num.standby.replicas", "3").ends_with("less than or equal to 2"));
        assert!(no("streams.task.offset.interval.ms", "1").contains("greater than or equal to 15"));
        assert!(check("share.delivery.count.limit", "11").is_err());
        assert_eq!(check("streams.rack.aware.assignment.tags", "a, b"), Ok(()));
        assert!(no("streams.rack.aware.assignment.tags", "a, a").contains("duplicate tag keys"));
        assert!(no("a", "1").contains("Unknown group config name: a"));
        let all = describe_group(&own("consumer.session.timeout.ms", "50000"), &layers);
        let shown: Vec<_> =
            all.iter().map(|e| (e.name.as_str(), e.value.as_deref(), e.source.code())).collect();
        assert_eq!(
            shown[..3],
            [
                ("consumer.assignment.interval.ms", Some("1000"), 5),
                ("consumer.heartbeat.interval.ms", Some("5000"), 5),
                ("consumer.session.timeout.ms", Some("50000"), 8),
            ]
        );
        assert_eq!(shown.len(), KEYS.iter().filter(|key| key.is_listed()).count());
        assert_eq!(shown[6], ("share.auto.offset.reset", Some("latest"), 5));
        assert_eq!(all[2].synonyms.len(), 3, "own, static, default");
    }
}
