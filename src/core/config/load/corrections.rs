//! Values as deployment guides write them: with quotes, or with a trailing comment. Java takes both
//! literally; here they are removed, with a warning. Other likely mistakes, such as full-width signs
//! and paths that only a shell or Windows understands, are errors. Values whose literal text may be
//! intended (passwords, JAAS, rules with patterns) are never changed.

use super::{
    data_dir, key_of, providers, text,
    typed::{ODD_SPACE, WIDE, is_odd_space, is_wide, unquoted},
};
use crate::config::keys::Shape;

/// A value, and why it is not the text that was given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CorrectedValue {
    /// The value.
    pub(super) value: String,
    /// What was passed over or replaced; empty for a value that was taken literally.
    pub(super) why: Vec<&'static str>,
}

const QUOTES: &str = "quotation marks are not part of the value";
const COMMENT: &str = "a comment must be on its own line";
const COMMAS: &str = "separate directories with ASCII commas";

/// Whether the value of `name`, a key of a server or a client, must never be shown.
#[must_use]
pub(super) fn is_secret(name: &str) -> bool {
    match key_of(name) {
        Some(key) => key.is_sensitive(),
        None => {
            let name = name.to_ascii_lowercase();
            ["password", "secret", "jaas", "token", "credential", "private"]
                .iter()
                .any(|part| name.contains(part))
        }
    }
}

/// What kind of text the value of `name` is, a key of a server or a client.
fn shape(name: &str) -> Shape {
    if is_secret(name) || providers::is_about_providers(name) {
        return Shape::Literal;
    }
    match key_of(name) {
        Some(key) => key.shape,
        None if name.ends_with(".location") => Shape::Path,
        None if matches!(name, "client.rack" | "client.id") => Shape::Name,
        None => Shape::Plain,
    }
}

/// Without what Java's `trim` takes away: spaces and control characters.
fn trim(text: &str) -> &str {
    text.trim_matches(|c| c <= ' ')
}

/// Whether `raw` is valid text as the value of `name`. A trailing comment may be in any encoding.
pub(super) fn is_text(name: &str, raw: &str) -> bool {
    if text::is_valid(raw) {
        return true;
    }
    let shape = shape(name);
    shape != Shape::Literal && text::is_valid(without_comment(trim(raw), shape))
}

fn without_comment(value: &str, shape: Shape) -> &str {
    let at = comment(value, shape).filter(|_| unquoted(value).is_none());
    at.map_or(value, |at| trim(&value[..at]))
}

/// What is meant by `raw` as the value of `name`, a key of a server or a client.
///
/// # Errors
/// The rule that the value breaks, with what helps.
pub(super) fn correct(name: &str, raw: &str) -> Result<CorrectedValue, String> {
    let shape = shape(name);
    let (typed, mut why) = (trim(raw), Vec::new());
    if shape == Shape::Literal {
        return Ok(CorrectedValue { value: typed.to_owned(), why });
    }

    let mut value = without_comment(typed, shape).to_owned();
    if value != typed {
        why.push(COMMENT);
    }
    if let Some(inner) = without_quotes(&value, shape) {
        value = inner;
        why.push(QUOTES);
    }

    match shape {
        _ if value.contains(is_odd_space) => return Err(ODD_SPACE.to_owned()),
        Shape::Plain if value.contains(is_wide) => return Err(WIDE.to_owned()),
        Shape::Path => path(data_dir::without_placeholder(name, &value))?,
        Shape::Paths => {
            value
                .split(',')
                .try_for_each(|one| path(data_dir::without_placeholder(name, trim(one))))?;
            if has_other_separator(&value) {
                return Err(COMMAS.to_owned());
            }
        }
        Shape::Plain | Shape::Name | Shape::Literal => {}
    }
    Ok(CorrectedValue { value, why })
}

/// A warning for what looks like a comment in `super.users`. It is not removed: `#` is valid in a
/// distinguished name, and the shorter name could be somebody else's.
pub(super) fn kept_comment(name: &str, value: &str) -> Option<String> {
    let at = (name == "super.users").then(|| comment(value, Shape::Name)).flatten()?;
    Some(format!("{name}: \"{}\" is read as part of the principals; {COMMENT}", &value[at..]))
}

/// Where a comment begins behind the value: `#` or `//` between spaces. `/mnt/disk #2` has none.
fn comment(value: &str, shape: Shape) -> Option<usize> {
    let signs = value.char_indices().filter(|(_, c)| matches!(c, '#' | '＃' | '/'));
    let begins = |at: usize| {
        let (before, rest) = value.split_at(at);
        let spaced = before.is_empty() || before.ends_with([' ', '\t']);
        let text = match rest.strip_prefix("//") {
            Some(text) => return spaced && (text.is_empty() || text.starts_with([' ', '\t'])),
            None => rest.strip_prefix(['#', '＃']),
        };
        let named =
            |text: &str| shape != Shape::Plain && text.starts_with(|c: char| c.is_ascii_digit());
        spaced && text.is_some_and(|text| !named(text))
    };
    signs.map(|(at, _)| at).find(|at| begins(*at))
}

/// The value without quotation marks around it, or around each entry of a list.
fn without_quotes(value: &str, shape: Shape) -> Option<String> {
    if let Some(inner) = unquoted(value) {
        return Some(inner.to_owned());
    }
    if !matches!(shape, Shape::Plain | Shape::Paths) || !value.contains(',') {
        return None;
    }
    let entries: Vec<_> = value.split(',').map(trim).collect();
    let any = entries.iter().any(|e| unquoted(e).is_some());
    any.then(|| entries.iter().map(|e| unquoted(e).unwrap_or(e)).collect::<Vec<_>>().join(","))
}

/// Whether a semicolon, a colon, a full-width comma or only a space precedes another directory.
fn has_other_separator(value: &str) -> bool {
    value.match_indices([';', ':', '，', '、', '；', ' ']).any(|(at, sign)| {
        value[..at].trim_end().ends_with(|c| !matches!(c, ',' | ':' | '/'))
            && value[at..].trim_start_matches(sign).trim_start().starts_with('/')
    })
}

/// Rejects what is a path elsewhere: here it would silently become a directory of that name.
fn path(value: &str) -> Result<(), String> {
    let drive = matches!(value.as_bytes(), [d, b':', rest @ ..]
        if d.is_ascii_alphabetic() && matches!(rest.first(), None | Some(b'/' | b'\\')));
    if drive || value.contains('\\') {
        return Err(
            "is a Windows path; use a path on this system, such as /var/lib/kafka (in WSL, \
             C:\\kafka is /mnt/c/kafka)"
                .to_owned(),
        );
    }
    let placeholder = value.starts_with("${") && value.contains(':');
    if value == "~" || value.starts_with("~/") || value.starts_with('$') && !placeholder {
        return Err("~ and $ are not expanded in this file; use the full path".to_owned());
    }
    if value.starts_with("file:") {
        return Err("must be a path, not a URL; remove file://".to_owned());
    }
    let mark = |c: char| matches!(c, '"' | '“' | '”');
    if value.starts_with(mark) != value.ends_with(mark) {
        return Err("has an unmatched quotation mark; remove it".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(name: &str, raw: &str) -> String {
        correct(name, raw).unwrap().value
    }

    #[test]
    fn a_comment_after_super_users_is_kept_and_reported() {
        let typed = "User:admin # operators";
        assert_eq!(value("super.users", typed), typed);
        assert!(kept_comment("super.users", typed).unwrap().contains("\"# operators\""));
        assert_eq!(kept_comment("super.users", "User:CN=node #2;User:1.2=#16"), None);
    }

    #[test]
    fn what_is_plainly_meant_counts_and_says_why() {
        for (name, raw, plain) in [
            ("log.dirs", "\"/data/kafka\"", "/data/kafka"),
            ("log.dirs", "“/data/kafka”", "/data/kafka"),
            ("log.dirs", "'/a','/b'", "/a,/b"),
            ("log.dirs", "\"/a,/b\"", "/a,/b"),
            ("log.dirs", "/data/kafka # the new disk", "/data/kafka"),
            ("log.dirs", "/data/kafka #new", "/data/kafka"),
            ("num.partitions", "3 # three", "3"),
            ("num.partitions", "3 // three", "3"),
            ("num.partitions", "3 # 三个，够了", "3"),
            (
                "listeners",
                "\"PLAINTEXT://:9092\", \"CONTROLLER://:9093\"",
                "PLAINTEXT://:9092,CONTROLLER://:9093",
            ),
            ("broker.rack", "\"r 1\"", "r 1"),
        ] {
            let actual = correct(name, raw).unwrap();
            assert_eq!(actual.value, plain, "{name}={raw}");
            assert!(!actual.why.is_empty(), "{name}={raw}");
        }
    }

    #[test]
    fn what_may_well_be_meant_literally_stays() {
        for (name, raw) in [
            ("ssl.key.password", "\"a # b\""),
            ("sasl.jaas.config", "x required password=\"a #b\";"),
            ("listener.name.a.plain.sasl.jaas.config", "\"x\""),
            ("my.truststore.password", "'x'"),
            ("ssl.principal.mapping.rules", "RULE:^CN=(.*?) # (.*)$/$1/L"),
            ("log.dirs", "/mnt/disk #2/kafka,/mnt/my disk"),
            ("log.dirs", "/data/a#b,/c//d,data"),
            ("log.dirs", "${env:DATA}/kafka"),
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://[::1]:9093"),
            ("broker.rack", "机架：1"),
            ("client.id", "bob's"),
        ] {
            let literal = CorrectedValue { value: raw.to_owned(), why: Vec::new() };
            assert_eq!(correct(name, raw), Ok(literal), "{name}={raw}");
        }
        assert_eq!(value("num.partitions", " 3\u{1a} "), "3");
    }

    #[test]
    fn other_mistakes_are_errors() {
        for (name, raw, rule) in [
            ("log.dirs", "/a;/b", COMMAS),
            ("log.dirs", "/a:/b", COMMAS),
            ("log.dirs", "/a，/b", COMMAS),
            ("log.dirs", "/data/\u{200b}kafka", ODD_SPACE),
            ("num.partitions", "３", WIDE),
            ("log.retention.ms", "–1", WIDE),
            ("listeners", "PLAINTEXT：//:9092", WIDE),
        ] {
            assert_eq!(correct(name, raw), Err(rule.to_owned()), "{name}={raw}");
        }
    }

    #[test]
    fn paths_of_elsewhere_are_refused() {
        for (raw, rule) in [
            ("C:\\kafka\\data", "Windows path"),
            ("/a,C:/kafka", "Windows path"),
            ("\\\\server\\share", "Windows path"),
            ("/data\\kafka", "Windows path"),
            ("~/kafka", "use the full path"),
            ("$HOME/kafka", "use the full path"),
            ("file:///data", "not a URL"),
            ("\"/data", "unmatched quotation mark"),
        ] {
            let actual = correct("log.dirs", raw).unwrap_err();
            assert!(actual.contains(rule), "{raw}: {actual}");
        }
    }
}
