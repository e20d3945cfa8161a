//! Metadata and rule sets. The registry stores, merges and hashes them; clients run the rules.

use std::collections::BTreeSet;

use md5::{Digest as _, Md5};
use serde_json::Value;

use crate::error::{Error, INVALID_RULES, fail};

const METADATA: [&str; 3] = ["tags", "properties", "sensitive"];
const RULE_LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];
const KINDS: [&str; 2] = ["TRANSFORM", "CONDITION"];
const MIGRATION_MODES: [&str; 3] = ["UPGRADE", "DOWNGRADE", "UPDOWN"];
const RECORD_MODES: [&str; 3] = ["WRITE", "READ", "WRITEREAD"];
const ENVIRONMENTS: [&str; 5] = ["ALL", "CLIENT", "GATEWAY", "SERVER", "NONE"];
/// In the order in which they are hashed.
const RULE: [&str; 11] = [
    "name",
    "doc",
    "kind",
    "mode",
    "type",
    "tags",
    "params",
    "expr",
    "onSuccess",
    "onFailure",
    "disabled",
];

/// Without what is null, false or empty, and with sets sorted: clients spell the same differently.
pub(crate) fn pruned(value: &Value) -> Option<Value> {
    match value {
        Value::Null | Value::Bool(false) => None,
        Value::Array(items) => {
            let mut items: Vec<_> = items.iter().filter_map(pruned).collect();
            items.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
            items.dedup();
            (!items.is_empty()).then_some(items.into())
        }
        Value::Object(all) => {
            let kept: Value = all.iter().filter_map(|(k, v)| Some((k, pruned(v)?))).collect();
            kept.as_object().is_some_and(|kept| !kept.is_empty()).then_some(kept)
        }
        other => Some(other.clone()),
    }
}

/// Later layers replace properties and tags by key, and rules by name.
pub(crate) fn merged(layers: [Option<&Value>; 3]) -> Option<Value> {
    let mut out = serde_json::Map::new();
    for (key, new) in layers.into_iter().flatten().filter_map(Value::as_object).flatten() {
        match (out.entry(key).or_insert(Value::Null), new.clone()) {
            (_, Value::Null) => {}
            (Value::Object(old), Value::Object(new)) => old.extend(new),
            (Value::Array(old), Value::Array(new)) => {
                let names: BTreeSet<_> =
                    new.iter().filter_map(|rule| rule["name"].as_str()).collect();
                old.retain(|rule| rule["name"].as_str().is_none_or(|name| !names.contains(name)));
                old.extend(new);
            }
            (old, new) => *old = new,
        }
    }
    pruned(&out.into())
}

/// A value of another shape would make the version unreadable for Java clients.
pub(crate) fn check(value: &Value) -> Result<(), Error> {
    let list =
        |v: &Value, is: &dyn Fn(&Value) -> bool| v.as_array().is_some_and(|v| v.iter().all(is));
    let map =
        |v: &Value, is: &dyn Fn(&Value) -> bool| v.as_object().is_some_and(|v| v.values().all(is));
    let strings = |v: &Value| list(v, &Value::is_string);
    let Some(value) = pruned(value) else { return Ok(()) };
    let Some(all) = value.as_object() else {
        return fail(INVALID_RULES, "Metadata and rule sets must be objects.");
    };
    for (key, value) in all {
        let is_rule = |rule: &Value| rule["name"].is_string() && rule["type"].is_string();
        let shape = match key.as_str() {
            "tags" if !map(value, &strings) => "an object with arrays of strings",
            "properties" if !map(value, &|v| !v.is_object() && !v.is_array()) => {
                "an object of strings"
            }
            "sensitive" if !strings(value) => "an array of strings",
            key if RULE_LISTS.contains(&key) && !list(value, &is_rule) => {
                "an array of rules, each with a name and a type"
            }
            _ => continue,
        };
        return fail(INVALID_RULES, format!("\"{key}\" must be {shape}."));
    }
    Ok(())
}

/// All rules of a rule set.
pub(crate) fn rules(rule_set: &Value) -> impl Iterator<Item = &Value> {
    RULE_LISTS.iter().filter_map(|key| rule_set[key].as_array()).flatten()
}

/// Whether clients can read and run the rules. Java's fail on every record of a schema that has
/// another word or type here, and a rule with the mode of another list never runs.
pub(crate) fn check_rules(rule_set: &Value) -> Result<(), Error> {
    let Some(rule_set) = pruned(rule_set) else { return Ok(()) };
    if let Err(why) = check_word(&rule_set, "enableAt", &ENVIRONMENTS) {
        return fail(INVALID_RULES, format!("The rule set is invalid: {why}."));
    }

    // Other keys may be those of a newer client.
    let is_misspelt = |key: &&String| {
        let resembles =
            |list: &&str| key.to_lowercase().starts_with(list.trim_end_matches("Rules"));
        !RULE_LISTS.contains(&key.as_str()) && RULE_LISTS.iter().any(resembles)
    };
    if let Some(key) = rule_set.as_object().and_then(|all| all.keys().find(is_misspelt)) {
        let lists = RULE_LISTS.join(", ");
        return fail(INVALID_RULES, format!("{key:.100} is no list of rules: those are {lists}."));
    }

    for list in RULE_LISTS {
        let mut names = BTreeSet::from([""]);
        for rule in rule_set[list].as_array().into_iter().flatten() {
            let name = rule["name"].as_str().unwrap_or_default();
            let checked = match names.insert(name) {
                true => check_rule(rule, list == "migrationRules"),
                false => Err("it needs a name of its own".to_owned()),
            };
            if let Err(why) = checked {
                return fail(
                    INVALID_RULES,
                    format!("The rule {name:.100} in {list} is invalid: {why}."),
                );
            }
        }
    }
    Ok(())
}

fn check_rule(rule: &Value, is_migration: bool) -> Result<(), String> {
    check_word(rule, "kind", &KINDS)?;
    check_word(rule, "mode", if is_migration { &MIGRATION_MODES } else { &RECORD_MODES })?;
    // The default is WRITEREAD.
    if is_migration && rule["mode"].is_null() {
        return Err(format!("it needs a mode: one of {}", MIGRATION_MODES.join(", ")));
    }

    let is_scalar = |value: &Value| !value.is_object() && !value.is_array();
    for (key, value) in rule.as_object().into_iter().flatten() {
        let shape = match key.as_str() {
            "doc" | "expr" | "onSuccess" | "onFailure" if !is_scalar(value) => "a string",
            "tags" if !value.as_array().is_some_and(|tags| tags.iter().all(is_scalar)) => {
                "an array of strings"
            }
            "params" if !value.as_object().is_some_and(|all| all.values().all(is_scalar)) => {
                "an object of strings"
            }
            "disabled" if !value.is_boolean() => "true or false",
            _ => continue,
        };
        return Err(format!("{key} must be {shape}"));
    }
    Ok(())
}

fn check_word(object: &Value, key: &str, words: &[&str]) -> Result<(), String> {
    let value = &object[key];
    if value.is_null() || words.iter().any(|word| value == word) {
        return Ok(());
    }
    Err(format!("{key} is {:.40}, and must be one of {}", value.to_string(), words.join(", ")))
}

/// Adds metadata or a rule set to a GUID.
pub(crate) fn hash(value: &Value, md5: &mut Md5) {
    fn add(value: &Value, md5: &mut Md5) {
        match value {
            Value::String(text) => md5.update(text),
            Value::Number(number) => md5.update(number.to_string()),
            Value::Bool(true) => md5.update([1]),
            Value::Array(items) => items.iter().for_each(|item| add(item, md5)),
            Value::Object(all) => all.iter().for_each(|(key, value)| {
                md5.update(key);
                add(value, md5);
            }),
            Value::Null | Value::Bool(false) => {}
        }
    }
    md5.update([1]);
    METADATA.iter().for_each(|key| add(&value[key], md5));
    for rule in rules(value) {
        RULE.iter().for_each(|key| add(&rule[key], md5));
    }
}
