//! Whether a change of a topic's configs removes records that the topic keeps now. The controller
//! rejects such a change of a protected topic, and `vltava apply` marks it in its diff.
//!
//! It compares effective values, so it makes no difference whether a key is set, removed or
//! inherited. It does not look at the log: a limit that removes nothing today does so later.

use std::{collections::BTreeMap, fmt};

type Configs = BTreeMap<String, String>;

/// The key that selects the cleanup modes.
pub const POLICY: &str = "cleanup.policy";
/// The cleanup modes, and the configs that limit what each removes. A higher limit keeps more.
pub const MODES: [(&str, [&str; 2]); 2] = [
    ("delete", ["retention.ms", "retention.bytes"]),
    ("compact", ["min.compaction.lag.ms", "delete.retention.ms"]),
];
/// Switching it off deletes the records that are only in the bucket.
const TIERED: &str = "remote.storage.enable";

/// The topic configs that [`losses`] reads.
pub fn keys() -> impl Iterator<Item = &'static str> {
    MODES.into_iter().flat_map(|(_, limits)| limits).chain([POLICY, TIERED])
}

/// A change of one config by which a topic keeps less. `None` is a value that is not known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    key: &'static str,
    old: Option<String>,
    new: Option<String>,
}

impl Loss {
    /// Otherwise it is assumed, because a value is not known.
    #[must_use]
    pub const fn is_certain(&self) -> bool {
        self.old.is_some() && self.new.is_some()
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [old, new] = [&self.old, &self.new].map(|value| match value.as_deref() {
            None => "an unknown default",
            Some("") => "none",
            Some(text) if limit(text) == Some(UNLIMITED) => "unlimited",
            Some(text) => text,
        });
        write!(f, "{} goes from {old} to {new}", self.key)
    }
}

const UNLIMITED: u64 = u64::MAX;

fn limit(text: &str) -> Option<u64> {
    let number: i64 = text.trim().parse().ok()?;
    Some(u64::try_from(number).unwrap_or(UNLIMITED))
}

fn has_mode(configs: &Configs, mode: &str) -> Option<bool> {
    configs.get(POLICY).map(|policy| policy.split(',').any(|item| item.trim() == mode))
}

/// What a topic with the effective configs `old` loses under `new`. A key that both lack does not
/// change. One that only one of them lacks is unknown there, and counts as the worst.
#[must_use]
pub fn losses(old: &Configs, new: &Configs) -> Vec<Loss> {
    let changes = |key: &str| old.get(key) != new.get(key);
    let read = |configs: &Configs, key: &str| configs.get(key).and_then(|text| limit(text));
    let mut keys = Vec::new();

    for (mode, limits) in MODES {
        let is_idle =
            mode == "delete" && limits.iter().all(|key| read(new, key) == Some(UNLIMITED));
        if has_mode(new, mode) == Some(false) || is_idle {
            continue;
        }
        if changes(POLICY) && has_mode(old, mode) != Some(true) {
            keys.push(POLICY);
            continue;
        }
        keys.extend(limits.into_iter().filter(|key| {
            changes(key) && read(new, key).unwrap_or(0) < read(old, key).unwrap_or(UNLIMITED)
        }));
    }

    let is_tiered = |configs: &Configs| {
        configs.get(TIERED).is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
    };
    if is_tiered(old) && !is_tiered(new) {
        keys.push(TIERED);
    }

    keys.dedup();
    let loss = |key| Loss { key, old: old.get(key).cloned(), new: new.get(key).cloned() };
    keys.into_iter().map(loss).collect()
}

/// The losses as one phrase.
#[must_use]
pub fn describe(losses: &[Loss]) -> String {
    losses.iter().map(Loss::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A topic with the defaults and `changes`, in which `?` is unknown.
    fn topic(changes: &str) -> Configs {
        let defaults = "cleanup.policy=delete retention.ms=100 retention.bytes=-1 \
            min.compaction.lag.ms=5 delete.retention.ms=50";
        let pairs = defaults.split(' ').chain(changes.split(' '));
        let pairs = pairs.filter_map(|pair| pair.split_once('='));
        let mut all: Configs = pairs.map(|(key, value)| (key.into(), value.into())).collect();
        all.retain(|_, value| value != "?");
        all
    }

    #[test]
    fn only_what_keeps_less_is_a_loss() {
        const COMPACT: &str = "cleanup.policy=compact";
        for (old, new, key) in [
            ("", "retention.ms=99", "retention.ms"),
            ("", "retention.ms=+100", ""),
            ("", "retention.ms=-1", ""),
            ("retention.ms=-1", "", "retention.ms"),
            ("retention.bytes=-7", "retention.bytes=0", "retention.bytes"),
            ("", "retention.ms=?", "retention.ms"),
            ("retention.ms=?", "retention.ms=-1", ""),
            ("retention.ms=?", "retention.ms=?", ""),
            ("", COMPACT, POLICY),
            (COMPACT, "", POLICY),
            (COMPACT, "retention.ms=-1", ""),
            ("cleanup.policy=compact,delete", COMPACT, ""),
            ("cleanup.policy=", "cleanup.policy=compact,delete", POLICY),
            (COMPACT, "cleanup.policy=compact retention.ms=1", ""),
            (COMPACT, "cleanup.policy=compact min.compaction.lag.ms=0", "min.compaction.lag.ms"),
            (COMPACT, "cleanup.policy=compact delete.retention.ms=0", "delete.retention.ms"),
            ("", "delete.retention.ms=0", ""),
            ("remote.storage.enable=true", "remote.storage.enable=false", TIERED),
        ] {
            let found: String = losses(&topic(old), &topic(new)).iter().map(|l| l.key).collect();
            assert_eq!(found, key, "{old} -> {new}");
        }
    }
}
