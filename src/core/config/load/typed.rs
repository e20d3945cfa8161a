//! Lines of a properties file that Java's syntax would silently misread, so that a setting is lost
//! or changed: odd spaces, full-width signs and misplaced backslashes. Each is an error.

use super::{
    properties::{BLANK, split},
    text,
};

/// A line that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {rule}")]
pub struct BadLine {
    /// The line, from 1.
    pub line: usize,
    /// What is wrong with it, and the fix. It never has the value, which may be a secret.
    pub rule: String,
}

impl BadLine {
    /// The error for `entry`, which begins with its key.
    pub(super) fn new(line: usize, entry: &str, rule: &str) -> Self {
        let is_of_key = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        let key = entry.split(|c| !is_of_key(c)).next().unwrap_or_default();
        // A word without a dot may be a stray part of a secret.
        let rule = if key.contains('.') { format!("{key}: {rule}") } else { rule.to_owned() };
        Self { line, rule }
    }
}

pub(super) const ODD_SPACE: &str = "contains a non-breaking or invisible space: retype the line";
pub(super) const WIDE: &str = "contains a full-width character or a long dash: retype it in ASCII";
const SPACE_AFTER: &str =
    "a space follows the backslash, so the next line does not continue this one: remove the space";
const COMMENT: &str = "comments start with #, so this backslash continues the line: use #";
const WINDOWS: &str = "a single backslash is an escape, as in Java: use a path with /, not a \
                       Windows path, and write any other backslash as \\\\";

/// Whether `c` is invisible, or looks like a space and is none to Java. Both come with text that is
/// copied from web pages. Joiners belong to letters, and are not included.
pub(super) fn is_odd_space(c: char) -> bool {
    let is_invisible = matches!(
        c,
        '\u{ad}'
            | '\u{200b}'
            | '\u{200e}'
            | '\u{200f}'
            | '\u{202a}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}'
            | '\u{feff}'
    );
    is_invisible || c.is_whitespace() && !matches!(c, ' ' | '\t' | '\n' | '\r' | '\u{c}')
}

/// Whether `c` is a wide or a long form of an ASCII character.
pub(super) const fn is_wide(c: char) -> bool {
    matches!(c, '！'..='～' | '\u{2010}'..='\u{2015}' | '\u{2212}' | '、')
}

/// Checks all lines but the comments. What is inside a value is left to `corrections`.
///
/// # Errors
/// The first line that would be misread.
pub(super) fn check(text: &str) -> Result<(), BadLine> {
    // A carriage return ends a line with or without a newline after it.
    let unix = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut lines = unix.split('\n').zip(1..).peekable();
    let (mut entry, mut is_continued) = ("", false);
    while let Some((line, number)) = lines.next() {
        // Without a final newline in the UTF-16, appended lines become part of its last one.
        let hides_lines = ["\n", "="].iter().all(|marker| text::has_appended_ascii(line, marker));
        if hides_lines || line.contains(text::SWAPPED_MARK) {
            return Err(BadLine { line: number, rule: text::MIXED.to_owned() });
        }

        let line = line.trim_start_matches(BLANK);
        if !is_continued {
            if line.starts_with(['#', '!']) {
                continue;
            }
            entry = line;
        }

        let (key, value) = if is_continued { ("", line) } else { split(line) };
        let next = lines.peek().map_or("", |(next, _)| *next);
        if let Some(rule) = broken_rule(key, value, next) {
            return Err(BadLine::new(number, entry, rule));
        }
        is_continued = is_open(line);
    }
    Ok(())
}

/// Whether `key` begins a comment of another syntax, which Java reads as an unknown key.
pub(super) fn is_foreign_comment(key: &str) -> bool {
    key.starts_with(['/', ';', '*'])
}

/// `key` is empty on a continuation line.
fn broken_rule(key: &str, value: &str, next_line: &str) -> Option<&'static str> {
    let trimmed = value.trim_end_matches(BLANK);
    let is_continuation = !next_line.trim().is_empty() && !begins_a_setting(next_line);
    if key.contains('\0') || value.contains('\0') {
        Some(text::HAS_NUL)
    } else if text::has_appended_ascii(key, "=") {
        Some(text::MIXED)
    } else if !text::is_valid(key) && !is_foreign_comment(key) {
        Some(text::NOT_TEXT)
    } else if key.contains(is_odd_space)
        || value.starts_with(is_odd_space)
        || trimmed.ends_with(is_odd_space)
    {
        Some(ODD_SPACE)
    } else if key.contains(is_wide) || value.starts_with(['＝', '：']) {
        Some(WIDE)
    } else if trimmed != value && is_open(trimmed) && is_continuation {
        Some(SPACE_AFTER)
    } else if is_foreign_comment(key) && (is_open(key) || is_open(value)) {
        Some(COMMENT)
    } else {
        is_windows_path(key, value).then_some(WINDOWS)
    }
}

/// Whether the next line belongs to this one: an odd number of backslashes ends it.
pub(super) fn is_open(line: &str) -> bool {
    line.bytes().rev().take_while(|b| *b == b'\\').count() % 2 == 1
}

/// Keys of servers have a dot; what continues a value (`username="x"`) has none.
fn begins_a_setting(line: &str) -> bool {
    line.trim_start().starts_with(['#', '!'])
        || line.split_once('=').is_some_and(|(key, _)| key.contains('.') && !key.contains('"'))
}

/// Whether `value` is a path with single backslashes, which Java drops.
fn is_windows_path(key: &str, value: &str) -> bool {
    let path = value.trim_start_matches(|c| QUOTES.contains(c)).as_bytes();
    let has_drive = matches!(path, [drive, b':', b'\\', rest @ ..]
        if drive.is_ascii_alphabetic() && rest.first() != Some(&b'\\'));

    // `\\data` is escaped well, and `\u0064ata` is a letter.
    let is_separator =
        |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphanumeric() && c != 'u');
    let is_log_dir = key.ends_with("log.dirs") || key.ends_with("log.dir");
    has_drive || is_log_dir && value.replace(r"\\", "").split('\\').skip(1).any(is_separator)
}

/// Quotation marks that people type or that word processors put in their place.
const QUOTES: &str = "\"'`“”„‟‘’‚‛«»＂＇「」";

/// What is between quotation marks; `None` if there are none, or more of the same.
#[must_use]
pub(super) fn unquoted(text: &str) -> Option<&str> {
    let (first, last) = (text.chars().next()?, text.chars().next_back()?);
    let inner = text.strip_prefix(first)?.strip_suffix(last)?;
    let whole = QUOTES.contains(first) && QUOTES.contains(last) && !inner.contains([first, last]);
    whole.then(|| inner.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn javas_syntax_passes() {
        for text in [
            "# c\na=1\n\n b : 2 \\\n  # 3\nc\\=d=\\u00e9\\\\\nurl=http://x//y;z#q\nacks all\nd.e\n",
            "# \u{fffd}\0＝\u{a0}\\\nnode.id=1",
            "[server]\nMy first server\n// a comment\n; another\n",
            "escaped=C:\\\\kafka\nalso=C\\:\\\\a\nlog.dirs=/\\u0061\nssl.key.password=a\\b",
            "broker.rack=a\\ \nnum.partitions=3",
        ] {
            assert_eq!(check(text), Ok(()), "{text:?}");
        }
    }

    #[test]
    fn a_line_that_java_would_misread_is_an_error() {
        for (line, rule) in [
            ("ssl.key.password＝secret", WIDE),
            ("ssl.key.password：secret", WIDE),
            ("ssl.key.password ＝ secret", WIDE),
            ("ssl.key.password\u{a0}=secret", ODD_SPACE),
            ("ssl.key.password=\u{a0}secret", ODD_SPACE),
            ("ssl.key.password=secret\u{200b} ", ODD_SPACE),
            ("\u{3000}ssl.key.password=secret", ODD_SPACE),
            ("ssl.key.\u{200b}password=secret", ODD_SPACE),
            ("\u{feff}ssl.key.password=secret", ODD_SPACE),
            ("ssl.key.password\u{fffd}=secret", text::NOT_TEXT),
            ("s\0s\0l\0", text::HAS_NUL),
            ("super.users=User:a;\\ \n  User:b", SPACE_AFTER),
            ("// a comment\\\nssl.client.auth=required", COMMENT),
            ("ssl.keystore.location=\"C:\\users\\kafka\"", WINDOWS),
            ("log.dirs=\\data\\kafka", WINDOWS),
        ] {
            let bad = check(&format!("node.id=1\r\n{line}\n")).unwrap_err();
            assert_eq!(bad.line, 2, "{line:?}");
            assert!(bad.rule.ends_with(rule) && !bad.rule.contains("secret"), "{line:?}: {bad}");
        }
        assert!(check("log.dirs=C:\\a").unwrap_err().rule.starts_with("log.dirs: "));
    }
}
