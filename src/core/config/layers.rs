//! The layers of a broker's configuration and what holds at the end: dynamic for this broker over
//! dynamic for all over static over default (`DynamicBrokerConfig`). Uses `keys`, `load`, `value`.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    keys::{self, Key, Mode},
    load::{self, Settings, is_custom_class},
    value::{FromValue, Value},
};

/// Where a value comes from, by the numbers of `DescribeConfigsResponse.ConfigSource`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigSource {
    /// An override of the topic.
    Topic,
    /// Changed for this broker while it runs.
    DynamicBroker,
    /// Changed for all brokers while they run.
    DynamicDefaultBroker,
    /// The file, the environment or an argument.
    StaticBroker,
    /// The table.
    Default,
    /// The level of a logger of the node.
    BrokerLogger,
    /// A setting of the subscription to clients' metrics.
    ClientMetrics,
    /// A setting of the group.
    Group,
}

impl ConfigSource {
    /// The number on the wire.
    #[must_use]
    pub const fn code(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::DynamicBroker => 2,
            Self::DynamicDefaultBroker => 3,
            Self::StaticBroker => 4,
            Self::Default => 5,
            Self::BrokerLogger => 6,
            Self::ClientMetrics => 7,
            Self::Group => 8,
        }
    }
}

/// All layers of one broker. A dynamic value that breaks its key's rule (a later version may have
/// written it) or that may not change in its layer does not count.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Layers {
    /// Dynamic settings of this broker.
    pub dynamic_broker: BTreeMap<String, String>,
    /// Dynamic settings of all brokers.
    pub dynamic_default: BTreeMap<String, String>,
    /// File, environment and arguments.
    pub fixed: Arc<Settings>,
    /// Defaults that depend on the cluster. They replace those of the table.
    pub derived: BTreeMap<&'static str, usize>,
}

impl Layers {
    /// Only the static layer.
    #[must_use]
    pub fn fixed(settings: Settings) -> Self {
        Self { fixed: Arc::new(settings), ..Self::default() }
    }

    /// The value given for `name` in a layer above the defaults, as text.
    #[must_use]
    pub fn given(&self, name: &str) -> Option<(&str, ConfigSource)> {
        let key = load::key_of(name)?;
        let sound =
            |value: &&String| Value::parse(key, value).is_ok() && !is_custom_class(name, value);
        let own = self.dynamic_broker.get(name).filter(|_| key.changes() != Mode::ReadOnly);
        if let Some(value) = own.filter(sound) {
            return Some((value, ConfigSource::DynamicBroker));
        }
        let shared = self.dynamic_default.get(name).filter(|_| key.changes().is_for_all());
        if let Some(value) = shared.filter(sound) {
            return Some((value, ConfigSource::DynamicDefaultBroker));
        }
        let setting = self.fixed.get(name)?;
        Some((&setting.value, ConfigSource::StaticBroker))
    }

    /// The value of a key of the table; `None` is Kafka's null. A name with the prefix of a listener and a
    /// mechanism falls back to that of the listener alone, and then to the plain key.
    #[must_use]
    pub fn value(&self, name: &str) -> Option<Value> {
        let key = table_row(name);
        let of_listener = load::split_listener_prefix(name).0;
        let of_listener = of_listener.map(|l| format!("listener.name.{l}.{}", key.name));
        let wider = || of_listener.as_deref().and_then(|name| self.given(name));
        match self.given(name).or_else(wider).or_else(|| self.given(key.name)) {
            Some((text, _)) => Value::parse(key, text).ok(),
            None => self.default_of(key),
        }
    }

    pub(super) fn default_of(&self, key: &Key) -> Option<Value> {
        let derived = self.derived.get(key.name).and_then(|value| i64::try_from(*value).ok());
        derived.map(Value::Number).or_else(|| Value::default_of(key))
    }

    /// The value of the strongest of `names` that is given, else the first default among them; with
    /// the milliseconds in a unit of these names, by their endings.
    #[must_use]
    pub(crate) fn strongest(&self, names: &[&str]) -> Option<(Value, i64)> {
        let given = names.iter().find_map(|name| {
            let (text, _) = self.given(name)?;
            Some((*name, Value::parse(table_row(name), text).ok()?))
        });
        let (name, value) = given.or_else(|| {
            names.iter().find_map(|name| Some((*name, self.default_of(table_row(name))?)))
        })?;
        let unit = match name.rsplit('.').next() {
            Some("hours") => 3_600_000,
            Some("minutes") => 60_000,
            _ => 1,
        };
        Some((value, unit))
    }

    /// The value of a key of the table as the type that it is wanted as.
    #[must_use]
    pub fn get<T: FromValue>(&self, name: &str) -> T {
        T::from_value(self.value(name))
    }

    pub(super) fn number(&self, name: &str) -> i64 {
        self.get(name)
    }

    pub(super) fn text(&self, name: &str) -> String {
        self.get(name)
    }

    pub(super) fn list(&self, name: &str) -> Vec<String> {
        self.get(name)
    }

    /// The effective time in milliseconds behind a key with names in several units.
    pub(super) fn millis(&self, name: &str) -> i64 {
        match self.strongest(keys::server_synonyms(name)) {
            Some((Value::Number(n), unit)) => n.saturating_mul(unit),
            _ => 0,
        }
    }
}

/// The row behind a name that our own code looks up.
fn table_row(name: &str) -> &'static Key {
    match load::key_of(name) {
        Some(row) => row,
        None => panic!("{name} is not in the table of keys"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load::{Sources, load};

    fn layers(text: &str) -> Layers {
        let loaded = load(&Sources { path: "f", text, ..Sources::default() }).unwrap();
        Layers::fixed(loaded.settings)
    }

    #[test]
    fn the_stronger_layer_counts() {
        let mut l = layers("log.segment.bytes=2000000\nnum.partitions=3\n");
        assert_eq!(l.number("log.segment.bytes"), 2_000_000);
        l.dynamic_default.insert("log.segment.bytes".into(), "3000000".into());
        assert_eq!(l.number("log.segment.bytes"), 3_000_000);
        l.dynamic_broker.insert("log.segment.bytes".into(), "4000000".into());
        assert_eq!(l.number("log.segment.bytes"), 4_000_000);
        l.dynamic_broker.insert("log.segment.bytes".into(), "4".into());
        assert_eq!(l.number("log.segment.bytes"), 3_000_000, "a bad value does not count");
        l.dynamic_broker.insert("num.partitions".into(), "9".into());
        assert_eq!(l.number("num.partitions"), 3, "this key needs a restart");
    }

    #[test]
    fn units_of_the_same_setting_go_by_strength() {
        let millis = |text| layers(text).millis("log.retention.ms");
        assert_eq!(millis(""), 604_800_000);
        assert_eq!(millis("log.retention.hours=1"), 3_600_000);
        assert_eq!(millis("log.retention.hours=1\nlog.retention.minutes=1"), 60_000);
        assert_eq!(millis("log.retention.ms=7\nlog.retention.minutes=1"), 7);
        assert_eq!(layers("").millis("log.flush.interval.ms"), i64::MAX);
        let flush = layers("log.flush.scheduler.interval.ms=50");
        assert_eq!(flush.millis("log.flush.interval.ms"), 50);
    }

    #[test]
    fn a_listener_prefix_beats_the_plain_key() {
        let l = layers("max.connections=10\nlistener.name.inner.max.connections=5");
        assert_eq!(l.number("listener.name.inner.max.connections"), 5);
        assert_eq!(l.number("listener.name.outer.max.connections"), 10);
        let key = "connections.max.reauth.ms";
        let l = layers(&format!("{key}=1\nlistener.name.a.{key}=2\nlistener.name.a.plain.{key}=3"));
        for (name, ms) in [("a.plain", 3), ("a.gssapi", 2), ("b.plain", 1)] {
            assert_eq!(l.number(&format!("listener.name.{name}.{key}")), ms, "{name}");
        }
    }
}
