//! The names of subjects: `name` in the default context, and `:.context:name` in another.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::error::{Error, INVALID_SUBJECT, fail};

/// Its settings apply to all contexts.
pub const GLOBAL: &str = ":.__GLOBAL:";
/// The prefix that lists all contexts.
pub const ALL_CONTEXTS: &str = ":*:";
const BYTES_MAX: usize = 1_000;

/// The context with its colons, which is empty for the default one, and the name.
#[must_use]
pub fn split(subject: &str) -> (&str, &str) {
    let end = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    subject.split_at(end.map_or(0, |colon| colon + 3))
}

/// `subject` in its own context if it names one, and otherwise in that of `parent`.
#[must_use]
pub fn qualify(subject: &str, parent: &str) -> String {
    match split(subject) {
        ("", name) => [split(parent).0, name].concat(),
        (":.:", name) => name.to_owned(),
        _ => subject.to_owned(),
    }
}

/// The prefix of the context that the API calls `.name`.
#[must_use]
pub(crate) fn context_prefix(name: &str) -> String {
    qualify(&format!(":.{}:", name.trim_matches(':').trim_start_matches('.')), "")
}

/// As a part of a URL.
#[must_use]
pub fn escape(subject: &str) -> String {
    utf8_percent_encode(subject, NON_ALPHANUMERIC).to_string()
}

/// Whether `subject` can have settings, and versions if it `needs_name`.
pub(crate) fn check(subject: &str, needs_name: bool) -> Result<(), Error> {
    let rule = match split(subject) {
        _ if subject.len() > BYTES_MAX => &format!("it is longer than {BYTES_MAX} bytes"),
        _ if subject.contains(char::is_control) => "it has a control character",
        (_, "") | (GLOBAL, _) if needs_name => "it is a context",
        // No URL can name the last two.
        (_, "__GLOBAL" | "__EMPTY" | "." | "..") => "the name is reserved",
        _ if subject.starts_with(ALL_CONTEXTS) => "the name is reserved",
        _ => return Ok(()),
    };
    fail(INVALID_SUBJECT, format!("The subject '{subject:.100}' is not valid: {rule}."))
}
