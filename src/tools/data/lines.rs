//! What `kafka-console-producer` makes of the lines that it reads (`LineMessageReader`). A line is
//! headers, key and value, of which the first two are read only if requested. Bytes stay as they
//! are. Uses nothing.

use std::collections::BTreeMap;

use super::separator::Separator;

/// Why a line is no record, or the properties do not go together.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("{0}")]
pub(super) struct BadLine(String);

/// A header: its key and its value.
pub(super) type Header<'a> = (&'a [u8], Option<&'a [u8]>);

/// What one line says.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Line<'a> {
    pub(super) headers: Vec<Header<'a>>,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
}

/// How lines are read: the properties of `--reader-property`.
#[derive(Debug)]
pub(super) struct LineReader {
    parse_key: bool,
    parse_headers: bool,
    ignore_error: bool,
    key_separator: String,
    headers_delimiter: String,
    headers_separator: Separator,
    headers_key_separator: String,
    null_marker: Option<String>,
    /// Lines so far.
    lines: u64,
}

impl LineReader {
    /// A reader with these properties; unknown ones are let alone, as Kafka's does.
    ///
    /// # Errors
    /// Two of the separators are the same, or one is no regular expression.
    pub(super) fn new(properties: &BTreeMap<String, String>) -> Result<Self, BadLine> {
        let get = |key: &str, default: &str| {
            properties.get(key).map_or_else(|| default.to_owned(), Clone::clone)
        };
        let is = |key: &str| get(key, "").trim().eq_ignore_ascii_case("true");
        let separators = [
            ("key.separator", get("key.separator", "\t")),
            ("headers.delimiter", get("headers.delimiter", "\t")),
            ("headers.separator", get("headers.separator", ",")),
            ("headers.key.separator", get("headers.key.separator", ":")),
        ];
        let null_marker = properties.get("null.marker").cloned();
        // Key and headers may end alike, as they come one after the other.
        let [key, headers @ ..] = &separators;
        let pairs = [(0, 1), (0, 2), (1, 2)];
        let same = pairs.iter().filter_map(|&(a, b)| Some((headers.get(a)?, headers.get(b)?)));
        for ((a, first), (b, second)) in same {
            if first == second {
                return Err(BadLine(format!("{a} and {b} may not be equal")));
            }
        }
        if let Some((name, _)) =
            [key].into_iter().chain(headers).find(|s| Some(&s.1) == null_marker.as_ref())
        {
            return Err(BadLine(format!("null.marker and {name} may not be equal")));
        }
        let [(_, key_separator), (_, headers_delimiter), (_, between), (_, headers_key_separator)] =
            separators;
        let headers_separator = Separator::parse(&between).ok_or_else(|| {
            BadLine(format!("headers.separator={between} is not a regular expression"))
        })?;
        Ok(Self {
            parse_key: is("parse.key"),
            parse_headers: is("parse.headers"),
            ignore_error: is("ignore.error"),
            key_separator,
            headers_delimiter,
            headers_separator,
            headers_key_separator,
            null_marker,
            lines: 0,
        })
    }

    /// Reads the next line, which has no end of line.
    ///
    /// # Errors
    /// A separator is missing, unless `ignore.error` is set.
    pub(super) fn read<'a>(&mut self, line: &'a [u8]) -> Result<Line<'a>, BadLine> {
        self.lines += 1;
        let (headers, rest) = self.part(
            self.parse_headers,
            line,
            line,
            &self.headers_delimiter,
            "headers delimiter",
        )?;
        let (key, value) =
            self.part(self.parse_key, line, rest, &self.key_separator, "key separator")?;
        let headers = match headers.filter(|h| !self.is_null(h)) {
            Some(headers) => self.headers(headers)?,
            None => Vec::new(),
        };
        let present = |bytes: &&[u8]| !self.is_null(bytes);
        Ok(Line { headers, key: key.filter(present), value: Some(value).filter(present) })
    }

    fn is_null(&self, bytes: &[u8]) -> bool {
        self.null_marker.as_ref().is_some_and(|marker| marker.as_bytes() == bytes)
    }

    /// The part of `rest` before `end`, if it is requested, and what follows.
    fn part<'a>(
        &self,
        wanted: bool,
        line: &[u8],
        rest: &'a [u8],
        end: &str,
        name: &str,
    ) -> Result<(Option<&'a [u8]>, &'a [u8]), BadLine> {
        if !wanted {
            return Ok((None, rest));
        }
        match split_once(rest, end.as_bytes()) {
            Some((part, rest)) => Ok((Some(part), rest)),
            None if self.ignore_error => Ok((None, rest)),
            None => Err(BadLine(format!(
                "No {name} found on line number {}: '{}'",
                self.lines,
                String::from_utf8_lossy(line)
            ))),
        }
    }

    fn headers<'a>(&self, text: &'a [u8]) -> Result<Vec<Header<'a>>, BadLine> {
        let mut pairs = self.headers_separator.split(text).map_err(|why| {
            BadLine(format!("Failed to split the headers on line number {}: {why}", self.lines))
        })?;
        // Java's split leaves out what is empty at the end, unless there is nothing else.
        while pairs.len() > 1 && pairs.last().is_some_and(|p| p.is_empty()) {
            pairs.pop();
        }
        pairs.into_iter().map(|pair| self.header(pair)).collect()
    }

    fn header<'a>(&self, pair: &'a [u8]) -> Result<Header<'a>, BadLine> {
        let Some((key, value)) = split_once(pair, self.headers_key_separator.as_bytes()) else {
            if self.ignore_error {
                return Ok((pair, None));
            }
            return Err(BadLine(format!(
                "No header key separator found in pair '{}' on line number {}",
                String::from_utf8_lossy(pair),
                self.lines
            )));
        };
        if self.is_null(key) {
            let marker = self.null_marker.as_deref().unwrap_or_default();
            return Err(BadLine(format!(
                "Header keys should not be equal to the null marker '{marker}' as they can't be \
                 null"
            )));
        }
        Ok((key, Some(value).filter(|v| !self.is_null(v))))
    }
}

/// What stands before and behind the first `at`.
fn split_once<'a>(text: &'a [u8], at: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    if at.is_empty() {
        return Some((&[], text));
    }
    let found = text.windows(at.len()).position(|w| w == at)?;
    Some((text.get(..found)?, text.get(found + at.len()..)?))
}

/// Takes the first whole line from `buffer`: how many bytes it has, and how many with its end, which
/// is `\n`, `\r` or both. `last`: nothing follows the buffer.
pub(super) fn first_line(buffer: &[u8], last: bool) -> Option<(usize, usize)> {
    let Some(end) = buffer.iter().position(|b| matches!(b, b'\n' | b'\r')) else {
        return (last && !buffer.is_empty()).then_some((buffer.len(), buffer.len()));
    };
    match (buffer.get(end), buffer.get(end + 1)) {
        (Some(b'\r'), Some(b'\n')) => Some((end, end + 2)),
        // Whether `\n` follows is not known yet.
        (Some(b'\r'), None) if !last => None,
        _ => Some((end, end + 1)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(properties: &[&str]) -> Result<LineReader, BadLine> {
        let pair = |p: &&str| {
            let (k, v) = p.split_once('=').unwrap();
            (k.to_owned(), v.to_owned())
        };
        LineReader::new(&properties.iter().map(pair).collect())
    }

    fn read<'a>(properties: &[&str], line: &'a str) -> Result<Line<'a>, String> {
        reader(properties).unwrap().read(line.as_bytes()).map_err(|e| e.to_string())
    }

    fn line<'a>(
        headers: Vec<Header<'a>>,
        key: Option<&'a str>,
        value: Option<&'a str>,
    ) -> Line<'a> {
        Line { headers, key: key.map(str::as_bytes), value: value.map(str::as_bytes) }
    }

    #[test]
    fn a_line_is_headers_key_and_value() {
        let (keys, headers) = ("parse.key=true", "parse.headers=TRUE ");
        assert_eq!(read(&[], "a\tb"), Ok(line(vec![], None, Some("a\tb"))));
        assert_eq!(read(&[keys], "a\tb\tc"), Ok(line(vec![], Some("a"), Some("b\tc"))));
        let h: Vec<Header<'_>> = vec![(b"h", Some(b"1")), (b"i", Some(b""))];
        let all = read(&[keys, headers, "key.separator=::"], "h:1,i:,\tk::v");
        assert_eq!(all, Ok(line(h, Some("k"), Some("v"))));
        let nulls = [keys, headers, "null.marker=NULL"];
        let h: Vec<Header<'_>> = vec![(b"h", None)];
        assert_eq!(read(&nulls, "h:NULL\tNULL\tNULL"), Ok(line(h, None, None)));
        assert_eq!(read(&nulls, "NULL\tk\tv"), Ok(line(vec![], Some("k"), Some("v"))));
    }

    #[test]
    fn a_missing_separator_is_told_or_ignored() {
        let keys = "parse.key=true";
        let message = Err("No key separator found on line number 1: 'abc'".to_owned());
        assert_eq!(read(&[keys], "abc"), message);
        assert_eq!(read(&[keys, "ignore.error=true"], "abc"), Ok(line(vec![], None, Some("abc"))));
        let headers = "parse.headers=true";
        let message = "No header key separator found in pair 'h' on line number 1";
        assert_eq!(read(&[headers], "h\tv"), Err(message.to_owned()));
        let message =
            "Header keys should not be equal to the null marker 'N' as they can't be null";
        assert_eq!(read(&[headers, "null.marker=N"], "N:1\tv"), Err(message.to_owned()));
    }

    #[test]
    fn separators_must_differ() {
        for (bad, why) in [
            (["headers.delimiter=,", "a=b"], "headers.delimiter and headers.separator"),
            (["headers.delimiter=:", "a=b"], "headers.delimiter and headers.key.separator"),
            (["headers.separator=:", "a=b"], "headers.separator and headers.key.separator"),
            (["null.marker=x", "key.separator=x"], "null.marker and key.separator"),
            (["null.marker=,", "a=b"], "null.marker and headers.separator"),
        ] {
            let error = reader(&bad).unwrap_err().to_string();
            assert_eq!(error, format!("{why} may not be equal"));
        }
        assert!(reader(&["headers.separator=("]).is_err());
    }

    #[test]
    fn lines_end_as_in_java() {
        let mut text: &[u8] = b"a\r\n\rb\nc";
        let mut lines = Vec::new();
        while let Some((line, all)) = first_line(text, true) {
            lines.push(&text[..line]);
            text = &text[all..];
        }
        assert_eq!(lines, [&b"a"[..], b"", b"b", b"c"]);
        assert_eq!(first_line(b"a\r", false), None);
        assert_eq!(first_line(b"a", false), None);
    }
}
