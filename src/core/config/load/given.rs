//! What sources give a configuration, key by key, as it was meant: names in capitals, values with
//! quotation marks, placeholders. Servers' and clients' files are read alike. Uses `container`,
//! `environment`, `ignored`, `load`, `corrections`, `properties`, `providers`.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    Origin, Problem, Sources, container,
    corrections::{correct, is_text},
    environment, key_of, properties,
    protections::is_own_secret,
    providers::{BadProvider, Providers},
    text,
    typed::{is_foreign_comment, unquoted},
    warning::{self, Warning},
};
use crate::config::keys::ignored;

/// The error for invalid text that does not come from a file.
pub const NOT_UTF_8: &str = "the value is not valid UTF-8: convert it to UTF-8";

/// A key and its value as some source gives it.
pub(super) struct Given {
    pub(super) name: String,
    pub(super) value: String,
    pub(super) origin: Origin,
}

/// The values by key; of a key that stands twice the last one counts.
pub(super) fn by_name(given: &[Given]) -> BTreeMap<&str, &str> {
    given.iter().map(|g| (g.name.as_str(), g.value.as_str())).collect()
}

/// Whether a client's file sets `key`, in any spelling that [`client_properties`] corrects. Also
/// true if the file cannot be read.
#[must_use]
pub fn may_set(text: &str, key: &str) -> bool {
    let is_key =
        |entry: &properties::Entry| spelled(unquoted(&entry.key).unwrap_or(&entry.key)) == key;
    properties::read(text).map_or(true, |entries| entries.iter().any(is_key))
}

/// Reads the properties of a client (`--command-config`) as [`load`] reads a server's: keys and
/// values, and what is worth a warning.
///
/// # Errors
/// The first line or value that cannot be used, as one line.
pub fn client_properties(
    sources: &Sources<'_>,
) -> Result<(BTreeMap<String, String>, Vec<String>), String> {
    let mut reader = Reader::default();
    let given = reader.file(sources.path, sources.text);
    let given = reader.checked(given);
    let given: Vec<Given> = given.into_iter().filter_map(|g| reader.correct(g)).collect();
    let mut out = BTreeMap::new();
    match Providers::new(&by_name(&given), sources) {
        Ok(providers) => {
            for g in given {
                if let Some(value) = reader.look_up(&g, &providers) {
                    out.insert(g.name, value);
                }
            }
        }
        Err(bad) => reader.bad_providers(bad, &given),
    }
    match reader.problems.first() {
        Some(problem) => Err(problem.to_string()),
        None => Ok((out, warning::lines(&reader.warnings))),
    }
}

/// Reads sources, and keeps what is to be reported about them.
#[derive(Default)]
pub(super) struct Reader {
    pub(super) warnings: Vec<Warning>,
    pub(super) problems: Vec<Problem>,
}

impl Reader {
    pub(super) fn problem(
        &mut self,
        origin: Option<Origin>,
        key: &str,
        value: Option<&str>,
        rule: String,
    ) {
        let value = value.map(str::to_owned);
        self.problems.push(Problem { origin, key: key.to_owned(), value, rule });
    }

    /// What the sources of a server give, the weakest first.
    pub(super) fn server(&mut self, sources: &Sources<'_>) -> Vec<Given> {
        // Some variables are used without becoming a setting, such as the passwords of users.
        for (variable, value) in &sources.environment {
            if sources.container.is_some()
                && variable.starts_with("KAFKA_")
                && !text::is_valid(value)
            {
                self.problems.push(Problem::of_all(format!("environment {variable}: {NOT_UTF_8}")));
                return Vec::new();
            }
        }

        let mut given = self.file(sources.path, sources.text);
        if sources.container.is_some() {
            given.extend(container::settings(sources, self));
        }
        self.environment(&sources.environment, &mut given);
        self.problems.extend(container::contradictions(&given));
        self.arguments(&sources.overrides, &mut given);
        let given = self.checked(given);
        // Keys of other programs have values by their own rules.
        let ours = |g: &Given| key_of(&spelled(&g.name)).is_some();
        given.into_iter().filter_map(|g| if ours(&g) { self.correct(g) } else { Some(g) }).collect()
    }

    pub(super) fn bad_providers(&mut self, bad: Vec<BadProvider>, given: &[Given]) {
        for BadProvider { key, rule } in bad {
            let origin = given.iter().rev().find(|g| g.name == key).map(|g| g.origin.clone());
            self.problem(origin, &key, None, rule);
        }
    }

    fn file(&mut self, path: &str, text: &str) -> Vec<Given> {
        let entries = match properties::read(text) {
            Ok(read) => read,
            Err(e) => {
                self.problems.push(Problem::of_all(format!("{path}:{}: {}", e.line, e.rule)));
                return Vec::new();
            }
        };
        let path: Arc<str> = path.into();
        let given = |e: properties::Entry| {
            let origin = Origin::File { path: Arc::clone(&path), line: e.line };
            Given { name: e.key, value: e.value, origin }
        };
        entries.into_iter().map(given).collect()
    }

    pub(super) fn warn(&mut self, key: &str, origin: &Origin, text: &str) {
        self.warnings.push(Warning::about(key, origin, text));
    }

    /// Reports and drops the values that are not valid text, and removes quotes around keys.
    fn checked(&mut self, mut given: Vec<Given>) -> Vec<Given> {
        given.retain_mut(|Given { name, value, origin }| {
            if let Some(inner) = unquoted(name).map(str::to_owned) {
                self.warn(&inner, origin, "quotes around the key are ignored");
                *name = inner;
            }
            if is_foreign_comment(name) && !(text::is_valid(name) && text::is_valid(value)) {
                return false;
            }
            if text::is_valid(value) || is_text(&spelled(name), value) {
                return true;
            }
            let is_file = matches!(origin, Origin::File { .. });
            let rule = if is_file { text::NOT_TEXT } else { NOT_UTF_8 };
            self.problem(Some(origin.clone()), name, None, rule.to_owned());
            false
        });
        given
    }

    /// Settings of the environment. What others set under the same prefix is let alone.
    fn environment(&mut self, variables: &[(String, String)], given: &mut Vec<Given>) {
        for (variable, value) in variables {
            let Some(rest) = variable.strip_prefix(environment::PREFIX) else { continue };
            if let Some(name) = environment::key_of_variable(rest) {
                let origin = Origin::Environment(variable.clone());
                given.push(Given { name, value: value.clone(), origin });
            } else if let Some(near) = environment::near_miss(rest) {
                if environment::is_protection(&near) {
                    let rule = format!("no such configuration key; did you mean {near}?");
                    self.problems.push(Problem::of_all(format!("environment {variable}: {rule}")));
                    continue;
                }
                self.warnings.push(Warning::from(format!(
                    "environment {variable} is ignored: no such configuration key; did you mean \
                     {near}?"
                )));
            }
        }
    }

    fn arguments(&mut self, overrides: &[String], given: &mut Vec<Given>) {
        for text in overrides {
            match text.split_once('=') {
                Some((name, value)) if !name.trim().is_empty() => given.push(Given {
                    name: name.trim().to_owned(),
                    value: value.to_owned(),
                    origin: Origin::Argument,
                }),
                _ => self.problem(
                    Some(Origin::Argument),
                    "",
                    None,
                    format!("\"{text}\" is not of the form key=value"),
                ),
            }
        }
    }

    /// The key and the value that were plainly meant, with a warning where others were written.
    fn correct(&mut self, given: Given) -> Option<Given> {
        let Given { name: typed, value: raw, origin } = given;
        // "Listeners:" over some lines is a heading.
        let name = if raw.trim().is_empty() { typed.clone() } else { spelled(&typed) };
        if name != typed {
            self.warn(&name, &origin, &format!("{typed} is interpreted as {name}"));
        }
        match correct(&name, &raw) {
            Ok(corrected) => {
                if !corrected.why.is_empty() {
                    let why = corrected.why.join("; ");
                    // What nobody here knows may be a secret.
                    let value =
                        key_of(&name).map(|_| format!(" is interpreted as {}", corrected.value));
                    let value = value.unwrap_or_default();
                    self.warn(&name, &origin, &format!("{name}{value}: {why}"));
                }
                Some(Given { name, value: corrected.value, origin })
            }
            Err(rule) => {
                let is_public = key_of(&name).is_some() || name.ends_with(".location");
                self.problem(Some(origin), &name, is_public.then(|| raw.trim()), rule);
                None
            }
        }
    }

    /// The value with what providers give for its placeholders; `None` after a problem.
    pub(super) fn look_up(&mut self, given: &Given, providers: &Providers<'_>) -> Option<String> {
        let Given { name, value, origin } = given;
        match providers.resolve(value) {
            Ok(found) if !text::is_valid(&found.value) => {
                self.problem(Some(origin.clone()), name, None, NOT_UTF_8.to_owned());
                None
            }
            Ok(found)
                if !found.unknown.is_empty()
                    && key_of(name).is_some_and(|key| is_own_secret(key.name, value)) =>
            {
                let rule = "a ${provider:key} placeholder cannot be resolved, and would itself be \
                            the secret: check config.providers, and the variable or file";
                self.problem(Some(origin.clone()), name, None, rule.to_owned());
                None
            }
            Ok(found) => {
                for placeholder in found.unknown {
                    let text = format!(
                        "{name}: cannot resolve {placeholder}, so it is used literally; see \
                         config.providers"
                    );
                    self.warn(name, origin, &text);
                }
                Some(found.value.trim_matches(|c| c <= ' ').to_owned())
            }
            Err(rule) => {
                self.problem(Some(origin.clone()), name, None, rule);
                None
            }
        }
    }
}

/// The name of the table that `typed` is in capitals, or with `_` or `-` for the dots.
fn spelled(typed: &str) -> String {
    let lower = typed.to_ascii_lowercase();
    let dotted = lower.replace(['_', '-'], ".");
    // Listeners' names have `_` and are written in small letters here.
    let prefixed = lower.starts_with("listener.name.");
    let names = if prefixed { [lower.as_str(), typed, typed] } else { [typed, &lower, &dotted] };
    names.into_iter().find(|name| is_known(name)).unwrap_or(typed).to_owned()
}

/// Whether the table has a row for `name`, or says why it has none.
pub(super) fn is_known(name: &str) -> bool {
    key_of(name).is_some() || ignored::find(name).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clients_file_is_read_alike() {
        let read = |text: &str| {
            client_properties(&Sources { path: "f", text, ..Sources::default() }).map(|(p, _)| p)
        };
        let received =
            read("client.id='me'\nssl.key.password='x'\nrequest.timeout.ms=5 # s").unwrap();
        let want = [("client.id", "me"), ("ssl.key.password", "'x'"), ("request.timeout.ms", "5")];
        assert_eq!(received, want.map(|(k, v)| (k.to_owned(), v.to_owned())).into());
        let quoted = read("\"security.protocol\"=SSL").unwrap();
        assert_eq!(quoted["security.protocol"], "SSL");
    }

    #[test]
    fn a_value_in_latin_1_fails_by_name() {
        let read = |bytes: &[u8]| {
            client_properties(&Sources {
                path: "f",
                text: &text::decode(bytes),
                ..Sources::default()
            })
        };
        let (actual, _) = read(b"# f\xfcr\nclient.id=a # f\xfcr").unwrap();
        assert_eq!(actual["client.id"], "a");
        for (line, key) in [
            (&b"\nclient.id=Z\xfcrich"[..], "client.id"),
            (b"\nssl.key.password=a # f\xfcr", "ssl.key.password"),
        ] {
            assert_eq!(read(line), Err(format!("f:2: {key}: {}", text::NOT_TEXT)));
        }
    }

    #[test]
    fn a_variable_that_is_not_utf_8_fails_by_name() {
        let environment = vec![("VLTAVA_BROKER_RACK".to_owned(), "Z\u{fffd}rich".to_owned())];
        let mut reader = Reader::default();
        assert!(reader.server(&Sources { environment, ..Sources::default() }).is_empty());
        let expected = format!("environment VLTAVA_BROKER_RACK: broker.rack: {NOT_UTF_8}");
        assert_eq!(reader.problems[0].to_string(), expected);
    }
}
