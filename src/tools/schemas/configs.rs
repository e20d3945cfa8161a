//! What a copy does to the configs of its target. A lower compatibility level lets schemas in that
//! break consumers, so every change is listed, and one that the target relies on needs a flag.

use std::{collections::BTreeSet, fmt};

use serde::Serialize;
use serde_json::Value;
use vltava_registry::{LEVELS, subject};

use super::copy::Snapshot;

/// What to do with the configs that the target relies on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OnConflict {
    Refuse,
    Keep,
    Overwrite,
}

/// A key that has another value in the source.
#[derive(Debug, Serialize)]
pub(super) struct Change {
    /// A subject or a context; empty for the default context.
    pub(super) scope: String,
    key: String,
    /// Null if the target does not set it.
    from: Value,
    to: Value,
    /// The target has set the key, or has subjects of its own to which it applies.
    #[serde(skip)]
    is_conflict: bool,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scope = if self.scope.is_empty() { "the default context" } else { self.scope.as_str() };
        let show = |value: &Value| match value {
            Value::Null => "unset".to_owned(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        write!(f, "{} of {scope} from {} to {}", self.key, show(&self.from), show(&self.to))
    }
}

/// The subjects and contexts that contain versions which only `target` has.
fn own_scopes<'a>(source: &Snapshot, target: &'a Snapshot) -> BTreeSet<&'a str> {
    let copied: BTreeSet<_> =
        source.versions.iter().map(|v| (v.subject.as_str(), v.version)).collect();
    let own = target.versions.iter().filter(|v| !copied.contains(&(v.subject.as_str(), v.version)));
    own.flat_map(|v| [v.subject.as_str(), subject::split(&v.subject).0, subject::GLOBAL]).collect()
}

fn differences(source: &Snapshot, target: &Snapshot) -> Vec<Change> {
    let own = own_scopes(source, target);
    let mut all = Vec::new();
    for (scope, config) in &source.configs {
        for (key, to) in config.as_object().into_iter().flatten() {
            let from = target.configs.get(scope).and_then(|config| config.get(key));
            let from = from.cloned().unwrap_or_default();
            if to.is_null() || from == *to {
                continue;
            }

            // A registry reports a default level even if nobody has set one.
            let is_default = from.is_null() || (scope.is_empty() && from == LEVELS[0]);
            all.push(Change {
                scope: scope.clone(),
                key: key.clone(),
                from,
                to: to.clone(),
                is_conflict: !is_default || own.contains(scope.as_str()),
            });
        }
    }
    all
}

/// The changes to make in `target`, or why the copy is refused.
pub(super) fn plan(
    source: &Snapshot,
    target: &Snapshot,
    on_conflict: OnConflict,
) -> Result<Vec<Change>, String> {
    let mut changes = differences(source, target);
    let conflicts: Vec<_> = changes.iter().filter(|change| change.is_conflict).collect();

    match on_conflict {
        OnConflict::Refuse if !conflicts.is_empty() => {
            let named: Vec<_> = conflicts.iter().map(ToString::to_string).collect();
            return Err(format!(
                "it would change the target's {}. Pass --keep-configs or --overwrite-configs",
                named.join(", and ")
            ));
        }
        OnConflict::Keep => {
            let kept: BTreeSet<_> = conflicts.iter().map(|change| change.scope.clone()).collect();
            changes.retain(|change| !kept.contains(&change.scope));
        }
        OnConflict::Refuse | OnConflict::Overwrite => {}
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use vltava_registry::document::Document;

    use super::*;

    fn with_level(scope: &str, level: &str) -> Snapshot {
        let configs = [(scope.to_owned(), json!({ "compatibilityLevel": level }))].into();
        Snapshot { configs, versions: Vec::new() }
    }

    #[test]
    fn a_level_that_the_target_has_set_needs_a_flag() {
        let source = with_level("", "NONE");
        let target = with_level("", "FULL");

        let why = plan(&source, &target, OnConflict::Refuse).unwrap_err();
        assert!(why.contains("of the default context from FULL to NONE"), "{why}");
        assert!(plan(&source, &target, OnConflict::Keep).unwrap().is_empty());
        assert_eq!(plan(&source, &target, OnConflict::Overwrite).unwrap().len(), 1);
    }

    #[test]
    fn a_default_needs_a_flag_once_the_target_has_its_own_versions() {
        for scope in ["", "s", subject::GLOBAL] {
            let source = with_level(scope, "NONE");
            let mut target = with_level("", "BACKWARD");
            assert_eq!(plan(&source, &target, OnConflict::Refuse).unwrap().len(), 1);

            target.versions.push(Document { subject: "s".to_owned(), ..Document::default() });
            assert!(plan(&source, &target, OnConflict::Refuse).is_err(), "{scope}");
        }
    }
}
