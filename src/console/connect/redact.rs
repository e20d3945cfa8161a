//! What may be shown of a connector's config and traces. Synchronous.
//!
//! Both go by allow-lists. Masking keys such as `*password*` would miss JDBC URLs and HTTP headers.
//! Masking the config's values in a trace would miss those that are encoded, that an earlier config
//! had, or that a config provider supplies, which the REST API never returns. So a trace keeps its
//! exception classes and frames, and of its messages only the words in `words.txt`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use serde::Deserialize;

const HIDDEN: &str = "[hidden]";
const VALUE_BYTES_MAX: usize = 4096;
const TRACE_BYTES_MAX: usize = 64 << 10;

/// Keys that Connect itself defines, whose values are names, classes, numbers or switches.
const PUBLIC_KEYS: &[&str] = &[
    "config.action.reload",
    "connector.class",
    "connector.plugin.version",
    "errors.deadletterqueue.context.headers.enable",
    "errors.deadletterqueue.topic.name",
    "errors.deadletterqueue.topic.replication.factor",
    "errors.log.enable",
    "errors.log.include.messages",
    "errors.retry.delay.max.ms",
    "errors.retry.timeout",
    "errors.tolerance",
    "exactly.once.support",
    "header.converter",
    "key.converter",
    "key.converter.schemas.enable",
    "name",
    "offsets.storage.topic",
    "predicates",
    "tasks.max",
    "topics",
    "topics.regex",
    "transaction.boundary",
    "transforms",
    "value.converter",
    "value.converter.schemas.enable",
];

static WORDS: LazyLock<BTreeSet<&str>> =
    LazyLock::new(|| include_str!("words.txt").split_whitespace().collect());

/// A connector's config. Its hidden values do not leave this file.
#[derive(Deserialize)]
pub(super) struct Config(BTreeMap<String, Option<String>>);

impl Config {
    fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (&**key, value.as_deref().unwrap_or_default()))
    }

    pub(super) fn public(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entries().filter(|(key, value)| is_public(key, value))
    }

    pub(super) fn count_hidden(&self) -> usize {
        self.0.len() - self.public().count()
    }
}

fn is_public(key: &str, value: &str) -> bool {
    PUBLIC_KEYS.contains(&key) && value.len() <= VALUE_BYTES_MAX
}

/// Redacts the traces of one connector. The default, for an unknown config, hides all messages.
#[derive(Default)]
pub(super) struct Redactor<'a> {
    /// Those of [`WORDS`] that no hidden value has: a password can be a common word.
    words: BTreeSet<&'static str>,
    /// Config keys and public values.
    names: BTreeSet<&'a str>,
    /// The hidden values that a name of an exception could be a part of.
    secrets: Vec<&'a str>,
}

impl<'a> Redactor<'a> {
    pub(super) fn new(config: &'a Config) -> Self {
        let mut words = WORDS.clone();
        let keys = config.entries().map(|(key, _)| key).filter(|key| key.contains('.'));
        let values = config.public().flat_map(|(_, value)| value.split(',')).map(str::trim);
        let mut names: BTreeSet<_> = keys.chain(values).collect();

        let mut secrets = Vec::new();
        let is_separator = |c: char| !c.is_alphanumeric();
        for (_, value) in config.entries().filter(|(key, value)| !is_public(key, value)) {
            names.remove(value);
            if value.contains("Exception") || value.contains("Error") {
                secrets.push(value);
            }
            // What precedes `=` names a parameter, as in a JDBC URL.
            for part in value.split_inclusive(is_separator).filter(|part| !part.ends_with('=')) {
                let word = part.trim_end_matches(is_separator);
                words.remove(&*word.to_lowercase());
                names.remove(word);
            }
        }
        Self { words, names, secrets }
    }

    pub(super) fn trace(&self, trace: &str) -> String {
        let kept = &trace[..trace.floor_char_boundary(TRACE_BYTES_MAX)];
        let mut lines: Vec<_> = kept.lines().map(|line| self.line(line)).collect();
        if kept.len() < trace.len() {
            lines.push("[truncated]".to_owned());
        }
        lines.join("\n")
    }

    fn line(&self, line: &str) -> String {
        let text = line.trim_start_matches('\t');
        if text.len() < line.len() && is_frame(text) {
            return format!("    {text}");
        }

        let lead = ["Caused by:", "Suppressed:"].into_iter().find(|lead| text.starts_with(lead));
        let tokens = text[lead.map_or(0, str::len)..].split_whitespace();
        let tokens = tokens.map(|token| if self.allows(token) { token } else { HIDDEN });
        let mut shown: Vec<_> = lead.into_iter().chain(tokens).collect();
        shown.dedup_by(|a, b| *a == HIDDEN && *b == HIDDEN);
        shown.join(" ")
    }

    /// A token is judged whole, so that no part of a URL or of `key=value` is shown.
    fn allows(&self, token: &str) -> bool {
        let word = token.trim_start_matches(['(', '"', '\'']);
        let word = word.trim_end_matches([')', '"', '\'', '.', ',', ':', ';']);
        (is_exception(word) && !self.secrets.iter().any(|secret| secret.contains(word)))
            || self.names.contains(word)
            || self.words.contains(&*word.to_lowercase())
    }
}

fn is_java_name(text: &str, symbols: &str) -> bool {
    text.contains('.') && text.chars().all(|c| c.is_ascii_alphanumeric() || symbols.contains(c))
}

fn is_exception(word: &str) -> bool {
    is_java_name(word, "._$") && ["Exception", "Error"].iter().any(|end| word.ends_with(end))
}

/// `at a.B.c(B.java:1)` or `... 3 more`, as `Throwable.printStackTrace` writes them.
fn is_frame(text: &str) -> bool {
    let is_number = |text: &str| text.parse::<u16>().is_ok();
    if let Some(omitted) = text.strip_prefix("... ") {
        return omitted.strip_suffix(" more").is_some_and(is_number);
    }

    let call = text.strip_prefix("at ").and_then(|call| call.strip_suffix(')')?.split_once('('));
    let Some((method, place)) = call else { return false };
    let (file, line) = place.split_once(':').unwrap_or((place, "0"));
    let is_file = is_java_name(file, "._$") || ["Native Method", "Unknown Source"].contains(&file);
    is_java_name(method, "._$/<>") && is_file && is_number(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_hidden_even_if_it_looks_like_an_exception() {
        let config: Config = serde_json::from_str(r#"{"password": "my.Secret1Error"}"#).unwrap();
        let trace = Redactor::new(&config).trace("java.io.IOException: my.Secret1Error");
        assert_eq!(trace, "java.io.IOException: [hidden]");
    }
}
