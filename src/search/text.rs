//! Bytes of users as text for people: as they are, as JSON with a line a field, or in hexadecimal; and
//! how they are searched. Synchronous.

use std::fmt::Write as _;

use memchr::{memchr, memmem};

use crate::filter::Filter;

/// The largest JSON that is parsed.
pub(crate) const JSON_BYTES_MAX: usize = 2 << 20;
pub(crate) const PREVIEW_BYTES: usize = 240;

/// How bytes are shown and searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    Text,
    Json,
    Hex,
}

impl Form {
    pub const ALL: [Self; 3] = [Self::Text, Self::Json, Self::Hex];

    /// As a form of the page names it; text if it names none.
    pub fn named(name: &str) -> Self {
        Self::ALL.into_iter().find(|form| form.name() == name).unwrap_or(Self::Text)
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Json => "json",
            Self::Hex => "hex",
        }
    }

    /// `bytes` as text, cut after about `limit` bytes, and whether that is indented JSON.
    pub fn show(self, bytes: &[u8], limit: usize) -> (String, bool) {
        let head = bytes.get(..limit).unwrap_or(bytes);
        let json = if self == Self::Json { indented(bytes, limit) } else { None };
        let is_json = json.is_some();
        let (mut out, is_cut) = json.unwrap_or_else(|| {
            let text = if self == Self::Hex {
                dump(head)
            } else {
                String::from_utf8_lossy(head).into_owned()
            };
            (text, head.len() < bytes.len())
        });

        if is_cut {
            let _ = write!(out, "\n… {} bytes in total", bytes.len());
        }
        (out, is_json)
    }

    /// The start of `bytes`, for a record's line.
    pub fn preview(self, bytes: &[u8]) -> String {
        let head = bytes.get(..PREVIEW_BYTES).unwrap_or(bytes);
        let text = if self == Self::Hex {
            hex::encode(head)
        } else {
            String::from_utf8_lossy(head).into_owned()
        };
        if head.len() < bytes.len() { text + "…" } else { text }
    }
}

/// `json` indented, unless that makes it too large to edit.
pub fn pretty(json: &str) -> Option<String> {
    indented(json.as_bytes(), 256 << 10).filter(|(_, is_cut)| !is_cut).map(|(text, _)| text)
}

/// Lines of 8 bytes, so that a phone has room for them: where, in hexadecimal, as text.
fn dump(bytes: &[u8]) -> String {
    let mut out = String::new();
    for (line, part) in bytes.chunks(8).enumerate() {
        let _ = write!(out, "{:06x} ", line * 8);
        for at in 0..8 {
            let _ = match part.get(at) {
                Some(byte) => write!(out, " {byte:02x}"),
                None => write!(out, "   "),
            };
        }
        let seen = |b: &u8| if (0x20..0x7f).contains(b) { char::from(*b) } else { '.' };
        let _ = writeln!(out, "  {}", part.iter().map(seen).collect::<String>());
    }
    out
}

/// JSON with a line for each field, every number and string as it was written; `None` if it is none.
/// Also returns whether it was cut at `limit`: the indentation grows with the square of the nesting.
fn indented(bytes: &[u8], limit: usize) -> Option<(String, bool)> {
    let text = std::str::from_utf8(bytes).ok().filter(|text| text.len() <= JSON_BYTES_MAX)?;
    serde_json::from_str::<serde::de::IgnoredAny>(text).ok()?;
    let (mut out, mut depth, mut quoted, mut escaped) = (String::new(), 0_usize, false, false);
    let mut rest = text.chars().filter(|c| *c >= ' ').peekable();
    let line = |out: &mut String, depth: usize| {
        out.push('\n');
        (0..depth).for_each(|_| out.push_str("  "));
    };
    while let Some(c) = rest.next() {
        if out.len() >= limit {
            return Some((out, true));
        }
        if quoted {
            out.push(c);
            (quoted, escaped) = (escaped || c != '"', !escaped && c == '\\');
            continue;
        }
        match c {
            ' ' => {}
            '{' | '[' => {
                out.push(c);
                while rest.next_if_eq(&' ').is_some() {}
                if rest.peek().is_some_and(|next| !matches!(next, '}' | ']')) {
                    depth += 1;
                    line(&mut out, depth);
                } else {
                    out.extend(rest.next());
                }
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                line(&mut out, depth);
                out.push(c);
            }
            ',' => {
                out.push(c);
                line(&mut out, depth);
            }
            ':' => out.push_str(": "),
            '"' => {
                quoted = true;
                out.push(c);
            }
            other => out.push(other),
        }
    }
    Some((out, false))
}

/// What is looked for in keys, values and headers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wanted {
    /// Any bytes.
    All,
    /// This text, which is in lower case, in any case.
    Text(Vec<u8>),
    /// Exactly these bytes.
    Bytes(Vec<u8>),
    /// Fields of JSON.
    Field(Filter),
}

impl Wanted {
    /// What `text` looks for in this form.
    ///
    /// # Errors
    /// One line: it is no hexadecimal, or no query.
    pub fn parse(form: Form, text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Ok(Self::All);
        }
        match form {
            Form::Text => Ok(Self::Text(fold_case(text.as_bytes()))),
            Form::Hex => parse_hex(text).map(Self::Bytes),
            Form::Json => Filter::parse(text).map(Self::Field),
        }
    }
}

/// With the letters of any alphabet in lower case. What is not UTF-8 stays as it is.
pub(crate) fn fold_case(bytes: &[u8]) -> Vec<u8> {
    if bytes.is_ascii() {
        return bytes.to_ascii_lowercase();
    }

    let mut folded = Vec::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let mut rest = chunk.valid();
        while let Some(at) = rest.bytes().position(|byte| !byte.is_ascii()) {
            let mut chars = rest[at..].chars();
            let mut buffer = [0; 4];
            // These share their capitals with other small letters.
            let lower: &str = match chars.next().unwrap_or_default() {
                'ς' => "σ",
                'ı' => "i",
                'ß' | 'ẞ' => "ss",
                other => other.to_lowercase().next().unwrap_or(other).encode_utf8(&mut buffer),
            };
            folded.extend(&rest.as_bytes()[..at]);
            folded.extend(lower.as_bytes());
            rest = chars.as_str();
        }
        folded.extend(rest.as_bytes());
        folded.extend(chunk.invalid());
    }
    folded.make_ascii_lowercase();
    folded
}

/// Whether `bytes` have the text `folded` in any case, also in JSON's escapes.
pub(crate) fn contains_folded(bytes: &[u8], folded: &[u8]) -> bool {
    let has = |bytes: &[u8]| memmem::find(&fold_case(bytes), folded).is_some();
    has(bytes) || unescaped(bytes).is_some_and(|plain| has(&plain))
}

/// With JSON's escapes decoded; `None` without a backslash. By default Python escapes all but ASCII,
/// Go the symbols of HTML, and PHP slashes.
pub(crate) fn unescaped(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    while let Some(at) = memchr(b'\\', rest) {
        let (c, length) = escape(&rest[at..]).unwrap_or(('\\', 1));
        text.extend(&rest[..at]);
        text.extend(c.encode_utf8(&mut [0; 4]).bytes());
        rest = &rest[at + length..];
    }
    (!text.is_empty()).then(|| [&text, rest].concat())
}

/// The character of the escape that `bytes` begin with, and its length.
fn escape(bytes: &[u8]) -> Option<(char, usize)> {
    const UNIT_BYTES: usize = r"\u0000".len();
    if let Some(symbol @ (b'"' | b'\\' | b'/')) = bytes.get(1) {
        return Some((char::from(*symbol), 2));
    }

    let units = bytes.as_chunks::<UNIT_BYTES>().0.iter().map_while(|unit| {
        u16::from_str_radix(str::from_utf8(unit.strip_prefix(br"\u")?).ok()?, 16).ok()
    });
    let c = char::decode_utf16(units).next()?.ok()?;
    Some((c, c.len_utf16() * UNIT_BYTES))
}

/// Any bytes as one line that can be edited: with `\xff` for what is no text, and `\N` for null.
pub fn to_escaped(bytes: Option<&[u8]>) -> String {
    let Some(bytes) = bytes else { return r"\N".to_owned() };
    let spell = |byte: &u8| format!(r"\x{byte:02x}");

    let mut line = String::new();
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if c == '\\' || c.is_control() {
                line.extend(c.encode_utf8(&mut [0; 4]).as_bytes().iter().map(spell));
            } else {
                line.push(c);
            }
        }
        line.extend(chunk.invalid().iter().map(spell));
    }
    line
}

/// The reverse of [`to_escaped`].
pub fn parse_escaped(line: &str) -> Result<Option<Vec<u8>>, String> {
    if line == r"\N" {
        return Ok(None);
    }

    let mut pieces = line.split('\\');
    let mut bytes = Vec::from(pieces.next().unwrap_or_default());
    for piece in pieces {
        let split = piece.strip_prefix('x').and_then(|rest| rest.split_at_checked(2));
        let (digits, text) = split.ok_or_else(|| {
            format!(r"\{piece:.10} is invalid: write a byte as in \xff, and a backslash as \x5c")
        })?;
        bytes.extend(parse_hex(digits)?);
        bytes.extend(text.as_bytes());
    }
    Ok(Some(bytes))
}

pub fn parse_hex(text: &str) -> Result<Vec<u8>, String> {
    let digits: String = text.chars().filter(|c| !c.is_whitespace()).collect();
    let digits = digits.strip_prefix("0x").unwrap_or(&digits);
    hex::decode(digits).map_err(|_| {
        format!("{text} is not valid hexadecimal: use two digits per byte, as in 0a ff")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHOWN_BYTES: usize = 4_096;

    fn show(form: Form, bytes: &[u8]) -> String {
        form.show(bytes, SHOWN_BYTES).0
    }

    #[test]
    fn deep_json_is_cut_while_it_is_indented() {
        let deep = "[".repeat(30_000) + &"]".repeat(30_000);
        let (text, is_cut) = indented(deep.as_bytes(), SHOWN_BYTES).unwrap();
        assert!(is_cut && text.len() < 2 * SHOWN_BYTES);
    }

    #[test]
    fn bytes_are_shown_in_each_form() {
        assert_eq!(show(Form::Text, b"a\xff"), "a\u{fffd}");
        assert_eq!(show(Form::Json, b"no json"), "no json");
        let hex = show(Form::Hex, b"Vltava \x00 0123456789");
        assert!(
            hex.starts_with("000000  56 6c 74 61 76 61 20 00  Vltava .\n000008  20 30 "),
            "{hex}"
        );
        assert!(hex.ends_with("000010  37 38 39                 789\n"), "{hex}");
        let long = show(Form::Text, &vec![b'x'; SHOWN_BYTES + 1]);
        assert!(long.ends_with("x\n… 4097 bytes in total"));
        assert!(show(Form::Json, format!("[\"{}\"]", "é".repeat(5_000)).as_bytes()).len() < 5_000);
    }

    #[test]
    fn json_has_a_line_for_each_field_and_its_numbers_as_written() {
        let text = r#"{"a":1.10,"b":[ ],"c":{"d":"x, \" {","e":[123456789012345678901,true]}}"#;
        let shown = "{\n  \"a\": 1.10,\n  \"b\": [],\n  \"c\": {\n    \"d\": \"x, \\\" {\",\n    \"e\": [\n      \
                     123456789012345678901,\n      true\n    ]\n  }\n}";
        assert_eq!(show(Form::Json, text.as_bytes()), shown);
    }
}
