//! The fields that filters and columns name: those in the JSON of a record's key, value and headers,
//! and `@key`, `@value`, `@header.NAME` and `@exception`.

use std::borrow::Cow;

use crate::{
    Decoded, dead_letters, decode_header, json, readable,
    record::Record,
    text::{Form, JSON_BYTES_MAX},
};

/// How many headers of a record a search can name.
const HEADERS_NAMED: usize = 10_000;

/// What a field holds.
#[derive(Clone, Copy)]
pub(crate) enum Value<'a> {
    /// As it was written.
    Json(&'a [u8]),
    Text(&'a [u8]),
}

impl<'a> Value<'a> {
    fn of_part(bytes: Option<&'a [u8]>) -> Self {
        match bytes {
            None => Self::Json(b"null"),
            // A schema's string has quotes.
            Some(json @ [b'"', .., b'"']) if json::select(json, &[], |_, _| {}).is_ok() => {
                Self::Json(json)
            }
            Some(text) => Self::Text(text),
        }
    }

    /// Without the quotes and escapes of a string.
    pub(crate) fn text(self) -> Cow<'a, [u8]> {
        match self {
            Self::Json(string @ [b'"', ..]) => json::unquote(string),
            Self::Json(bytes) | Self::Text(bytes) => bytes.into(),
        }
    }
}

/// The steps of `path` within its part.
pub(crate) fn steps(path: &str) -> Vec<&str> {
    if matches!(path, "@key" | "@value") { Vec::new() } else { path.split('.').collect() }
}

/// Takes the values of a record, one part after the other.
pub(crate) trait Visitor {
    /// `column` is 0 for the key, 1 for the value, and `None` for a header.
    fn begin_part(&mut self, _column: Option<usize>) {}

    /// `index` is that of the path.
    fn visit(&mut self, index: usize, value: Value<'_>);

    /// The values of a part that turns out to be malformed must not decide a search.
    fn end_part(&mut self, _is_valid: bool) {}
}

/// Passes values on, and clears the paths that had one.
struct Remaining<'a, V> {
    paths: Vec<String>,
    visitor: &'a mut V,
}

impl<V: Visitor> Visitor for Remaining<'_, V> {
    fn begin_part(&mut self, column: Option<usize>) {
        self.visitor.begin_part(column);
    }

    fn visit(&mut self, index: usize, value: Value<'_>) {
        self.paths[index].clear();
        self.visitor.visit(index, value);
    }

    fn end_part(&mut self, is_valid: bool) {
        self.visitor.end_part(is_valid);
    }
}

/// A path may follow either notation of Protobuf's well-known types. The `short` one comes first.
///
/// # Errors
/// Why a part that may have these fields could not be read. The others were visited.
pub(crate) fn visit(
    paths: &[String],
    record: &Record<'_>,
    decoded: &[Decoded; 2],
    short: Option<&[Decoded; 2]>,
    visitor: &mut impl Visitor,
) -> Result<(), String> {
    let Some(short) = short else { return visit_parts(paths, record, decoded, visitor) };
    let mut remaining = Remaining { paths: paths.to_vec(), visitor };
    let outcome = visit_parts(paths, record, short, &mut remaining);

    let Remaining { paths, visitor } = remaining;
    if paths.iter().all(String::is_empty) {
        return outcome;
    }
    let of_rest = visit_parts(&paths, record, decoded, visitor);
    outcome.and(of_rest)
}

fn visit_parts(
    paths: &[String],
    record: &Record<'_>,
    decoded: &[Decoded; 2],
    visitor: &mut impl Visitor,
) -> Result<(), String> {
    let key = readable(record.key, &decoded[0]);
    let value = readable(record.value, &decoded[1]);
    let headers = || record.headers().take(HEADERS_NAMED);

    let mut needs_json = false;
    for (index, path) in paths.iter().enumerate() {
        let mut visit_part = |column: Option<usize>, bytes: Option<&[u8]>| {
            visitor.begin_part(column);
            visitor.visit(index, Value::of_part(bytes));
            visitor.end_part(true);
        };
        match (path.as_str(), path.strip_prefix("@header.")) {
            ("@key", _) => visit_part(Some(0), key),
            ("@value", _) => visit_part(Some(1), value),
            (_, Some(wanted)) => {
                for (name, raw) in headers().filter(|(name, _)| *name == wanted.as_bytes()) {
                    let text = decode_header(Form::Json, name, raw);
                    visit_part(None, text.as_deref().map(str::as_bytes).or(raw));
                }
            }
            ("@exception", _) => {
                if let Some(name) = dead_letters::exception(record) {
                    visit_part(None, Some(name.as_bytes()));
                }
            }
            _ => needs_json = true,
        }
    }
    if !needs_json {
        return Ok(());
    }

    let mut outcome = Ok(());
    let mut room = 2 * JSON_BYTES_MAX;
    let parts = [(Some(0), key), (Some(1), value)].into_iter();
    for (column, bytes) in parts.chain(headers().map(|(_, raw)| (None, raw))) {
        let Some(bytes) = bytes else { continue };
        visitor.begin_part(column);
        let visited = visit_json(paths, bytes, &mut room, visitor);
        outcome = outcome.and(visited);
    }
    outcome
}

fn visit_json(
    paths: &[String],
    bytes: &[u8],
    room: &mut usize,
    visitor: &mut impl Visitor,
) -> Result<(), String> {
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    if !matches!(bytes.trim_ascii_start(), [b'{' | b'[', ..]) {
        return Ok(());
    }
    let left = room.checked_sub(bytes.len()).filter(|_| bytes.len() <= JSON_BYTES_MAX);
    *room = left.ok_or("Too large for a search in JSON")?;

    let read = json::select(bytes, paths, |index, json| visitor.visit(index, Value::Json(json)));
    visitor.end_part(read.is_ok());

    // Other parsers accept more than ours, such as NaN, so what begins like an object must not count
    // as having no fields.
    read.or_else(|at| {
        let start = bytes.iter().filter(|b| !b.is_ascii_whitespace()).skip_while(|b| **b == b'[');
        let is_object = start.take(2).eq(b"{\"") && bytes.contains(&b':');
        if is_object { Err(format!("Not valid JSON at byte {}", at + 1)) } else { Ok(()) }
    })
}
