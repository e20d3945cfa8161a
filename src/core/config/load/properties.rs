//! The syntax of Java properties files (`java.util.Properties`), with line numbers: comments,
//! continued lines, `=`, `:` or white space between key and value, escapes. Text in, entries out,
//! and the writer's direction. Uses `text`, `typed`.
//!
//! Not a crate: entries need their line numbers, and `typed` checks lines before their escapes are
//! resolved.

use std::fmt::Write as _;

pub use super::text::decode;
use super::{
    text,
    typed::{self, BadLine, is_open},
};

/// One key and value of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The key, escapes resolved.
    pub key: String,
    /// The value, escapes resolved.
    pub value: String,
    /// Number of the line on which it begins, from 1.
    pub line: usize,
}

/// As [`strict`], but also rejects lines that Java would silently misread (`typed`).
///
/// # Errors
/// The first line that cannot be read.
pub fn parse(text: &str) -> Result<Vec<Entry>, BadLine> {
    typed::check(text)?;
    strict(text)
}

/// As [`parse`], but the caller checks that values are valid text: they may end in a comment.
pub(super) fn read(text: &str) -> Result<Vec<Entry>, BadLine> {
    typed::check(text)?;
    logical_lines(text).iter().map(|(line, logical)| entry(*line, logical)).collect()
}

/// The entry of `key` in a file with Java's syntax. Its value may not be valid text, and neither
/// need those of other keys be.
///
/// # Errors
/// A line has NUL bytes or a malformed escape, so that it could be the entry.
pub(super) fn find(text: &str, key: &str) -> Result<Option<Entry>, BadLine> {
    let mut found = None;
    for (line, logical) in logical_lines(text) {
        if logical.contains('\0') {
            return Err(BadLine::new(line, &logical, text::HAS_NUL));
        }
        found = Some(entry(line, &logical)?).filter(|entry| entry.key == key).or(found);
    }
    Ok(found)
}

/// Reads a whole file with exactly Java's syntax. A key that is set twice yields two entries; the
/// later one applies.
///
/// # Errors
/// The first entry that is not valid text, or that has a malformed escape.
pub fn strict(text: &str) -> Result<Vec<Entry>, BadLine> {
    let checked = |(line, logical): &(usize, String)| {
        if logical.contains('\0') {
            Err(BadLine::new(*line, logical, text::HAS_NUL))
        } else if text::is_valid(logical) {
            entry(*line, logical)
        } else {
            Err(BadLine::new(*line, logical, text::NOT_TEXT))
        }
    };
    logical_lines(text).iter().map(checked).collect()
}

fn entry(line: usize, logical: &str) -> Result<Entry, BadLine> {
    let (key, value) = split(logical);
    let resolve = |raw| unescape(raw).ok_or_else(|| BadLine { line, rule: BAD_ESCAPE.to_owned() });
    Ok(Entry { key: resolve(key)?, value: resolve(value)?, line })
}

const BAD_ESCAPE: &str = "\\u must be followed by four hexadecimal digits";

pub(super) const BLANK: [char; 3] = [' ', '\t', '\u{c}'];

/// The lines that hold an entry, continued lines joined, with the number of the first.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    // A carriage return ends a line with or without a newline after it.
    let unix = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut lines = unix.split('\n').enumerate();
    let mut out = Vec::new();
    while let Some((n, line)) = lines.next() {
        let line = line.trim_start_matches(BLANK);
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let mut whole = line.to_owned();
        while is_open(&whole) {
            whole.pop();
            let Some((_, next)) = lines.next() else { break };
            whole.push_str(next.trim_start_matches(BLANK));
        }
        out.push((n + 1, whole));
    }
    out
}

/// Cuts at the first `=`, `:` or white space that no backslash precedes.
pub(super) fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|c: char| {
        if escaped {
            escaped = false;
            return false;
        }
        escaped = c == '\\';
        c == '=' || c == ':' || BLANK.contains(&c)
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(BLANK);
    let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (key, rest.trim_start_matches(BLANK))
}

fn unescape(raw: &str) -> Option<String> {
    let mut units: Vec<u16> = Vec::with_capacity(raw.len());
    let mut chars = raw.chars();
    let mut buf = [0; 2];
    while let Some(c) = chars.next() {
        let plain = match c {
            '\\' => match chars.next() {
                None => break,
                Some('u') => {
                    let digits: String = chars.by_ref().take(4).collect();
                    let hex = digits.len() == 4 && digits.bytes().all(|b| b.is_ascii_hexdigit());
                    units.push(u16::from_str_radix(&digits, 16).ok().filter(|_| hex)?);
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some(other) => other,
            },
            c => c,
        };
        units.extend_from_slice(plain.encode_utf16(&mut buf));
    }
    Some(String::from_utf16_lossy(&units))
}

/// The line `key=value` that reads back as these two, without its newline.
#[must_use]
pub fn line(key: &str, value: &str) -> String {
    let mut out = String::with_capacity(key.len() + value.len() + 1);
    escape(key, true, &mut out);
    out.push('=');
    escape(value, false, &mut out);
    out
}

fn escape(text: &str, key: bool, out: &mut String) {
    for (i, c) in text.chars().enumerate() {
        match c {
            ' ' if key || i == 0 => out.push_str("\\ "),
            '\t' => out.push_str("\\t"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\u{c}' => out.push_str("\\f"),
            '\\' | '=' | ':' | '#' | '!' => {
                out.push('\\');
                out.push(c);
            }
            ' '..='~' => out.push(c),
            other => {
                for unit in other.encode_utf16(&mut [0; 2]) {
                    let _ = write!(out, "\\u{unit:04X}");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pairs(text: &str) -> Vec<(String, String, usize)> {
        parse(text).unwrap().into_iter().map(|e| (e.key, e.value, e.line)).collect()
    }

    #[test]
    fn a_key_is_found_beside_values_in_other_encodings() {
        let file = decode(b"a=1\nb=Z\xfcrich\na=2\n");
        assert_eq!(find(&file, "a").unwrap().unwrap().value, "2");
        assert!(!text::is_valid(&find(&file, "b").unwrap().unwrap().value));
        assert_eq!(find(&file, "c").unwrap(), None);
        assert_eq!(find("c=1\na\0=\0", "c").unwrap_err().line, 2);
    }

    #[test]
    fn separators_comments_and_line_numbers() {
        let text = "# c\n  ! c\n\na=1\nb : 2\r\nc   3\rd\n  e=\nf==x\n";
        let actual = pairs(text);
        let want = [("a", "1", 4), ("b", "2", 5), ("c", "3", 6), ("d", "", 7), ("e", "", 8)];
        for (g, w) in actual.iter().zip(want) {
            assert_eq!((g.0.as_str(), g.1.as_str(), g.2), w);
        }
        assert_eq!(actual[5], ("f".into(), "=x".into(), 9));
    }

    #[test]
    fn continuations_and_escapes() {
        let text = "fruits  apple, \\\n    pear, \\\r\n # fig\nnext\\ key=a\\tb\\u00e9\\ud83d\\ude00\n\
                    path=C\\:\\\\tmp\\\\\nlast=x\\";
        let actual = pairs(text);
        assert_eq!(actual[0], ("fruits".into(), "apple, pear, # fig".into(), 1));
        assert_eq!(actual[1], ("next key".into(), "a\tbé😀".into(), 4));
        assert_eq!(actual[2], ("path".into(), "C:\\tmp\\".into(), 5));
        assert_eq!(actual[3], ("last".into(), "x".into(), 6));
    }

    #[test]
    fn a_bad_escape_names_its_line() {
        let bad = |line| Err(BadLine { line, rule: BAD_ESCAPE.to_owned() });
        assert_eq!(parse("a=1\nb=\\u12"), bad(2));
        assert_eq!(parse("b=\\u12+4"), bad(1));
    }

    #[test]
    fn only_comments_may_be_in_another_encoding() {
        assert_eq!(strict(&decode(b"# f\xfcr\na=1")).unwrap().len(), 1);
        let bad = strict(&decode(b"a=1\nkey.password=s\\\n  \xe9cret")).unwrap_err();
        assert_eq!(bad.to_string(), format!("line 2: key.password: {}", text::NOT_TEXT));
    }

    proptest! {
        #[test]
        fn what_is_written_reads_back(key in "\\PC{1,12}", value in "(\\PC|[\n\r\t\\\\ ]){0,20}") {
            let actual = strict(&line(&key, &value)).unwrap();
            prop_assert_eq!(actual, vec![Entry { key, value, line: 1 }]);
        }

        #[test]
        fn any_text_is_read_or_refused(text in "(\\PC|[\n\r\\\\=: ]){0,200}") {
            let _ = (parse(&text), strict(&text));
        }
    }
}
