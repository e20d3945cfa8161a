//! The regular expressions of a JSON schema.
//!
//! The engine expands a counted repetition into copies, and a Unicode class into hundreds of states,
//! so `^\p{L}{1,255}$` takes megabytes. It reports no size, so a pattern is tried with rising limits,
//! and weighs as much as the limit that it needed.
//!
//! `\b` and `\s` cover all of Unicode, and `&&` in a class is Java's intersection.

use std::collections::BTreeMap;

use fancy_regex::{CompileError, Error, Regex, RegexBuilder};

use crate::limits::Weight;

/// The limit of the first attempt. Nearly all patterns take a small part of it.
const USUAL_BYTES_MAX: usize = 1 << 20;
const LARGER_BYTES_MAX: [usize; 2] = [4 << 20, 16 << 20];
/// Of all attempts with a larger limit, which also bounds their time.
const LARGER_TOTAL_BYTES_MAX: usize = 64 << 20;
const BACKTRACKS_MAX: usize = 10_000;

/// By their text, each with the reason if it cannot be used. That is no error here, because other
/// registries have stored such schemas.
pub(super) type Patterns = BTreeMap<String, Result<Regex, String>>;

pub(super) fn compile<'a>(
    texts: impl Iterator<Item = &'a String>,
    weight: &mut Weight,
) -> Result<Patterns, String> {
    let mut patterns = Patterns::new();
    let mut attempted_bytes = 0;
    let mut kept_bytes = 0;

    for text in texts {
        if patterns.contains_key(text) {
            continue;
        }
        weight.add(USUAL_BYTES_MAX / 8)?;

        let mut built = build(text, USUAL_BYTES_MAX);
        for limit in LARGER_BYTES_MAX {
            if built.as_ref().is_err_and(is_too_large)
                && attempted_bytes + limit <= LARGER_TOTAL_BYTES_MAX
            {
                attempted_bytes += limit;
                built = build(text, limit);
                kept_bytes += if built.is_ok() { limit } else { 0 };
            }
        }
        patterns.insert(text.clone(), built.map_err(|error| explain(text, &error)));
    }

    // Not by `Weight::add`, whose limit a stored schema must not begin to exceed.
    weight.0 += kept_bytes;
    Ok(patterns)
}

fn build(text: &str, bytes_max: usize) -> Result<Regex, Error> {
    let mut builder = RegexBuilder::new(&with_standard_classes(text));
    builder.backtrack_limit(BACKTRACKS_MAX).delegate_size_limit(bytes_max).build()
}

fn is_too_large(error: &Error) -> bool {
    let Error::CompileError(error) = error else { return false };
    matches!(&**error, CompileError::InnerError(inner) if inner.size_limit().is_some())
}

fn explain(text: &str, error: &Error) -> String {
    match is_too_large(error) {
        true => format!(
            "the pattern {text:.100} is too large: state its length with minLength and maxLength \
             instead of a repetition count"
        ),
        false => format!("the pattern {text:.100} is not supported: {error}"),
    }
}

/// Rewrites what ECMAScript and Java agree on, and this engine does not: `\d`, `\w`, their opposites,
/// `.`, and the operators that only it has. Unicode's classes would also be a hundred times as large.
fn with_standard_classes(pattern: &str) -> String {
    let keeps_dot = pattern.contains("(?s");
    let mut out = String::with_capacity(pattern.len());
    let mut is_in_class = false;

    let mut rest = pattern.chars();
    while let Some(next) = rest.next() {
        match next {
            '\\' => match rest.next() {
                Some('d') => out.push_str("[0-9]"),
                Some('w') => out.push_str("[0-9A-Za-z_]"),
                Some('D') => out.push_str("[^0-9]"),
                Some('W') => out.push_str("[^0-9A-Za-z_]"),
                Some(literal @ ('<' | '>')) => out.push(literal),
                other => out.extend(['\\'].into_iter().chain(other)),
            },
            '.' if !is_in_class && !keeps_dot => out.push_str(r"[^\n\r\x{2028}\x{2029}]"),
            '~' if is_in_class => out.push_str(r"\x7e"),
            '-' if is_in_class && out.ends_with('-') && !out.ends_with(r"\-") => {
                out.push_str(r"\x2d")
            }
            _ => {
                is_in_class = next == '[' || (is_in_class && next != ']');
                out.push(next);
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_are_those_of_ecmascript() {
        for (pattern, text, matches) in [
            ("^.$", "\r", false),
            ("^.$", "\u{2028}", false),
            ("^.$", "ž", true),
            ("(?s)^.$", "\r", true),
            (r"^[.]\.$", "..", true),
            (r"^[\].].$", "ab", false),
            (r"^\d$", "٣", false),
            (r"^[\w\W]*$", "Dvořák", true),
            (r"^[\d\D]$", "٣", true),
            (r"^[^\W_]+$", "é", false),
            (r"^[^\W_]+$", "e", true),
            (r"^\<a\>$", "<a>", true),
            ("^[a-z~~]$", "~", true),
            ("^[+--]$", ",", true),
            (r"^[a\--z]$", "b", true),
            (r"^\\d$", r"\d", true),
        ] {
            let regex = build(pattern, USUAL_BYTES_MAX).unwrap();
            assert_eq!(regex.is_match(text).unwrap(), matches, "{pattern} on {text:?}");
        }
    }
}
