//! Topic and broker configs, as each broker of both clusters reports them. It does not use the
//! merged values or the overrides that the copier works with.

use std::collections::{BTreeMap, BTreeSet};

use super::Comparison;
use crate::{
    config::ConfigSource,
    configs::{Brokers, MIN_ISR, Wanted, effective, has_default_min_isr, is_copied, is_safer},
    holders::{Described, is_own},
    named,
    wire::api::configs::DescribeConfigsResourceResult as Entry,
};

const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
const OFFSETS_RETENTION: &str = "offsets.retention.minutes";
const SUPER_USERS: &str = "super.users";

/// A config on one broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Setting<'a> {
    Unset,
    /// Kafka returns no value for passwords, nor for keys that it does not know, such as those of
    /// its authorizer.
    Hidden,
    Value(&'a str),
}

/// The different settings of `key` among the brokers.
pub(super) fn settings<'a>(brokers: &'a Brokers, key: &str) -> BTreeSet<Setting<'a>> {
    let setting = |entries: &'a Vec<Entry>| match entries.iter().find(|e| e.name == key) {
        Some(Entry { value: Some(value), .. }) => Setting::Value(value.trim()),
        Some(entry) if entry.config_source != ConfigSource::Default.code() => Setting::Hidden,
        _ => Setting::Unset,
    };
    brokers.values().map(setting).collect()
}

/// The brokers that have each value of each key.
type Holders = BTreeMap<String, BTreeMap<String, Vec<String>>>;

fn by_value(topic: &Described) -> Holders {
    let mut all = Holders::new();
    for (id, entries) in &topic.by_broker {
        for (key, value) in effective(entries).0 {
            all.entry(key).or_default().entry(value).or_default().push(id.to_string());
        }
    }
    all
}

fn shown(values: &BTreeMap<String, Vec<String>>) -> String {
    let each = values.iter().map(|(value, ids)| {
        let value = if value.is_empty() { "empty" } else { value };
        if values.len() == 1 {
            value.to_owned()
        } else {
            format!("{value} (broker {})", named(ids))
        }
    });
    each.collect::<Vec<_>>().join(" or ")
}

/// The keys that turn schema validation on.
fn validations(entries: &[Entry]) -> impl Iterator<Item = &str> {
    let is_on = |entry: &&Entry| {
        entry.name.ends_with(".schema.validation") && entry.value.as_deref() == Some("true")
    };
    entries.iter().filter(is_on).map(|entry| entry.name.as_str())
}

impl Comparison {
    pub(super) fn topic_configs(
        &mut self,
        source: &BTreeMap<String, Described>,
        here: &BTreeMap<String, Described>,
    ) {
        let (mut notes, mut unknown) = <(BTreeMap<_, Vec<_>>, BTreeMap<_, Vec<_>>)>::default();
        for (name, there) in source {
            let own = here.get(name).filter(|own| !own.by_broker.is_empty());
            let Some((own, first)) = own.zip(there.by_broker.values().next()) else {
                self.differences.push(format!(
                    "topic {name}: configs not compared: no broker with a replica describes them"
                ));
                continue;
            };
            let mut not_compared = |what| unknown.entry(what).or_default().push(name.clone());
            for entry in first.iter().filter(|e| is_copied(e) && is_own(e) && e.value.is_none()) {
                not_compared(format!("{}, whose value the source hides", entry.name));
            }
            let validated_here: Vec<_> =
                own.by_broker.values().flat_map(|entries| validations(entries)).collect();
            for key in validations(first).filter(|key| !validated_here.contains(key)) {
                self.differences.push(format!(
                    "topic {name}: {key} is true at the source, and is not copied: set it here"
                ));
            }
            let mut note = |note| notes.entry(note).or_default().push(name.clone());
            Wanted::new(first, &BTreeMap::new()).notes.into_iter().for_each(&mut note);
            let (ours, unset) = (by_value(own), BTreeMap::from([("unset".to_owned(), Vec::new())]));
            for (key, theirs) in by_value(there) {
                let ours = ours.get(&key).unwrap_or(&unset);
                let line = || {
                    format!("{key} is {} here and {} at the source", shown(ours), shown(&theirs))
                };
                let is_inherited = !first.iter().any(|e| e.name == key && is_own(e));
                let mut pairs = ours.keys().flat_map(|a| theirs.keys().map(move |b| (a, b)));
                if pairs.clone().all(|(a, b)| a == b) {
                    continue;
                }
                // The factors are compared by themselves.
                let mut both = own.by_broker.values().chain(there.by_broker.values());
                let follows_factor = key == MIN_ISR && both.all(|all| has_default_min_isr(all));
                if follows_factor || (is_inherited && pairs.all(|(a, b)| is_safer(&key, a, b))) {
                    note(line());
                } else {
                    self.differences.push(format!("topic {name}: {}", line()));
                }
            }
        }
        let line = |(text, topics): (String, Vec<String>)| format!("{text} ({})", named(&topics));
        self.notes.extend(notes.into_iter().map(line));
        self.not_compared.extend(unknown.into_iter().map(line));
    }

    /// The broker configs that decide who has access and how long offsets last. No topic config
    /// carries them.
    pub(super) fn broker_configs(&mut self, there: &Brokers, own: &Brokers) {
        let both = |key| [there, own].map(|brokers| settings(brokers, key));
        let is_true =
            |s: &Setting<'_>| matches!(s, Setting::Value(v) if v.eq_ignore_ascii_case("true"));
        let [theirs, ours] = both(ALLOW_EVERYONE);
        if theirs.contains(&Setting::Hidden) {
            self.differences.push(format!(
                "{ALLOW_EVERYONE} is not compared: it is set at the source, which hides its value, \
                 and is {} here. Check the source's server.properties",
                ours.iter().any(is_true)
            ));
        } else if ours.iter().any(is_true) && !theirs.iter().all(is_true) {
            self.differences.push(format!(
                "{ALLOW_EVERYONE} is true here, and the source does not report that: a topic \
                 without ACLs is open to every client"
            ));
        } else if theirs.iter().any(is_true) && !ours.iter().all(is_true) {
            self.differences.push(format!("{ALLOW_EVERYONE} is false here and true at the source"));
        }

        let [theirs, ours] = both(SUPER_USERS);
        if theirs.contains(&Setting::Hidden) {
            self.not_compared.push(format!("{SUPER_USERS}, whose value the source hides"));
        } else if theirs != ours {
            self.notes.push(format!("{SUPER_USERS} is not the same as at the source"));
        }

        let minutes = |setting: &Setting<'_>| match setting {
            Setting::Value(value) => value.parse::<i64>().ok(),
            Setting::Unset | Setting::Hidden => None,
        };
        let [theirs, ours] =
            both(OFFSETS_RETENTION).map(|all| all.iter().map(minutes).collect::<Option<Vec<_>>>());
        let longest = theirs.and_then(|all| all.into_iter().max());
        match longest.zip(ours.and_then(|all| all.into_iter().min())) {
            Some((theirs, ours)) if ours < theirs => self.differences.push(format!(
                "{OFFSETS_RETENTION} is {ours} here and {theirs} at the source: idle groups lose \
                 their offsets sooner"
            )),
            Some(_) => {}
            None => self.not_compared.push(format!("{OFFSETS_RETENTION}, which a broker hides")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A broker for each item, with `key` in its file.
    fn brokers(key: &str, values: &[Option<&str>]) -> Brokers {
        let entry = |value: &Option<&str>| Entry {
            name: key.to_owned(),
            value: value.map(str::to_owned),
            config_source: ConfigSource::StaticBroker.code(),
            ..Default::default()
        };
        (1..).zip(values.iter().map(|value| vec![entry(value)])).collect()
    }

    fn differences(key: &str, there: &[Option<&str>], here: &[Option<&str>]) -> String {
        let mut found = Comparison::default();
        found.broker_configs(&brokers(key, there), &brokers(key, here));
        found.differences.join("\n")
    }

    #[test]
    fn a_hidden_value_is_unknown_and_every_broker_counts() {
        let (yes, no) = (Some("true"), Some("false"));
        for here in [yes, no] {
            assert!(differences(ALLOW_EVERYONE, &[None], &[here]).contains("is not compared"));
            assert_eq!(differences(ALLOW_EVERYONE, &[here], &[here, here]), "");
        }
        assert!(differences(ALLOW_EVERYONE, &[no], &[no, yes]).contains("is true here"));
        assert!(differences(ALLOW_EVERYONE, &[no, yes], &[no]).contains("is false here"));
        let (short, long) = (Some("5"), Some("10"));
        let found = differences(OFFSETS_RETENTION, &[short, long], &[long, short]);
        assert!(found.contains("is 5 here and 10 at the source"), "{found}");
    }
}
