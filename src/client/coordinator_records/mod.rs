//! The records of Kafka's internal topics as JSON, as Kafka's tools print them (`JsonConverter`): what
//! they are made of stands in `records.txt`. Reads no more than the bytes at hand.

use std::fmt::Write as _;

use base64::{Engine as _, engine::general_purpose::STANDARD};

use crate::{
    base::{Uuid, varint},
    wire::api::txn::STATES,
};

const RECORDS: &str = include_str!("records.txt");
/// The first fields of a classic group's value name the protocol whose members' bytes can be read.
const CONSUMER: &str = "\"consumer\"";

/// Why bytes are not the record that they should be; names the field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    /// The bytes end early, or a length or a text is none.
    #[error("{0} is truncated or malformed")]
    Field(&'static str),
    /// A version of the record that Kafka 4.3 does not have.
    #[error("unknown record version {0}")]
    Version(i16),
    /// Not in the table.
    #[error("unknown record type {0}")]
    Kind(i16),
}

/// A record that a coordinator wrote, in JSON: its key begins with the kind, its value with the version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    /// Which record it is.
    pub kind: i16,
    /// What it is about.
    pub key: String,
    /// The version and the content; `None` takes away what was there.
    pub value: Option<(i16, String)>,
}

impl Written {
    /// Reads a record of `offsets`, `transactions` or `share`, as the table calls their topics.
    ///
    /// # Errors
    /// See [`Unreadable`].
    pub fn read(topic: &str, key: &[u8], value: Option<&[u8]>) -> Result<Self, Unreadable> {
        let (kind, key) = numbered(key, "the key's type")?;
        let schema = |part| Schema::find(topic, kind, part).ok_or(Unreadable::Kind(kind));
        let content = |value| {
            let (version, value) = numbered(value, "the value's version")?;
            Ok((version, schema("value")?.json(version, value)?))
        };
        Ok(Self { kind, key: schema("key")?.json(0, key)?, value: value.map(content).transpose()? })
    }
}

/// The number in front, and what follows.
fn numbered<'a>(bytes: &'a [u8], what: &'static str) -> Result<(i16, &'a [u8]), Unreadable> {
    let (number, rest) = bytes.split_first_chunk::<2>().ok_or(Unreadable::Field(what))?;
    Ok((i16::from_be_bytes(*number), rest))
}

/// What a line of the table says.
#[derive(Debug)]
pub struct Schema {
    newest: i16,
    flexible_from: Option<i16>,
    fields: Vec<Field>,
}

#[derive(Debug)]
struct Field {
    name: &'static str,
    kind: Kind,
    is_nullable: bool,
    from: i16,
    to: i16,
    tag: Option<u32>,
}

#[derive(Debug)]
enum Kind {
    Plain(&'static str),
    Struct(Vec<Field>),
    /// Each element is of the kind.
    Array(Box<Self>),
}

impl Schema {
    /// The line of the table for records of `topic` with this number; `part` is `key` or `value`.
    pub fn find(topic: &str, number: i16, part: &str) -> Option<Self> {
        let number = number.to_string();
        RECORDS.lines().find_map(|line| {
            let mut words = line.split(' ');
            let head = [words.next()?, words.next()?, words.next()?];
            if head != [topic, &number, part] {
                return None;
            }
            let newest = words.next()?.parse().ok()?;
            let flexible_from = words.next()?.parse().ok();
            Some(Self { newest, flexible_from, fields: fields(&mut words).0 })
        })
    }

    /// The record in `bytes`, which has `version`, as JSON. What stands behind its fields is passed over.
    ///
    /// # Errors
    /// See [`Unreadable`].
    pub fn json(&self, version: i16, bytes: &[u8]) -> Result<String, Unreadable> {
        if !(0..=self.newest).contains(&version) {
            return Err(Unreadable::Version(version));
        }
        let is_flexible = self.flexible_from.is_some_and(|from| version >= from);
        let mut reader = Reader { rest: bytes, version, is_flexible, protocol: String::new() };
        reader.fields(&self.fields)
    }
}

/// Reads fields up to the end of their struct; the second value is what follows the brace that ends it.
fn fields(words: &mut std::str::Split<'static, char>) -> (Vec<Field>, &'static str) {
    let mut out = Vec::new();
    while let Some(word) = words.next() {
        if word.starts_with('}') {
            return (out, word.trim_start_matches(['}', ']']));
        }
        let Some((name, rest)) = word.split_once(':') else { continue };
        let (kind, marks) = match rest {
            "{" | "[{" => {
                let (inner, marks) = fields(words);
                let kind = Kind::Struct(inner);
                (if rest == "{" { kind } else { Kind::Array(Box::new(kind)) }, marks)
            }
            _ => {
                let end = rest.find(['?', '@', '#']).unwrap_or(rest.len());
                let (name, marks) = rest.split_at(end);
                let plain = Kind::Plain(name.trim_matches(['[', ']']));
                let is_array = name.starts_with('[');
                (if is_array { Kind::Array(Box::new(plain)) } else { plain }, marks)
            }
        };
        let tag = marks.split_once('#').and_then(|(_, tag)| tag.parse().ok());
        let versions = marks.split_once('@').map_or("", |(_, versions)| versions);
        let (from, to) = versions.split_once('-').unwrap_or((versions, ""));
        let (from, to) = (from.parse().unwrap_or(0), to.parse().unwrap_or(i16::MAX));
        out.push(Field { name, kind, is_nullable: marks.starts_with('?'), from, to, tag });
    }
    (out, "")
}

struct Reader<'a> {
    rest: &'a [u8],
    version: i16,
    is_flexible: bool,
    /// What a classic group calls its protocol, as JSON.
    protocol: String,
}

impl<'a> Reader<'a> {
    fn take(&mut self, field: &'static str, n: usize) -> Result<&'a [u8], Unreadable> {
        let (head, rest) = self.rest.split_at_checked(n).ok_or(Unreadable::Field(field))?;
        self.rest = rest;
        Ok(head)
    }

    fn array<const N: usize>(&mut self, field: &'static str) -> Result<[u8; N], Unreadable> {
        let bytes = self.take(field, N)?.first_chunk::<N>().copied();
        bytes.ok_or(Unreadable::Field(field))
    }

    fn uvarint(&mut self, field: &'static str) -> Result<u32, Unreadable> {
        varint::read_u32(&mut self.rest).map_err(|_| Unreadable::Field(field))
    }

    /// A length; `None` for null. Texts of old versions have theirs in two bytes.
    fn length(&mut self, field: &'static str, text: bool) -> Result<Option<usize>, Unreadable> {
        let length = match (self.is_flexible, text) {
            (true, _) => i64::from(self.uvarint(field)?) - 1,
            (false, true) => i16::from_be_bytes(self.array(field)?).into(),
            (false, false) => i32::from_be_bytes(self.array(field)?).into(),
        };
        match length {
            -1 => Ok(None),
            _ => usize::try_from(length).map(Some).map_err(|_| Unreadable::Field(field)),
        }
    }

    fn fields(&mut self, fields: &[Field]) -> Result<String, Unreadable> {
        let mut values: Vec<Option<String>> = Vec::with_capacity(fields.len());
        for field in fields {
            let is_there = (field.from..=field.to).contains(&self.version) && field.tag.is_none();
            values.push(is_there.then(|| self.value(field)).transpose()?);
            if let ("protocolType", Some(Some(value))) = (field.name, values.last()) {
                self.protocol.clone_from(value);
            }
        }
        if self.is_flexible {
            for _ in 0..self.uvarint("tags")? {
                let tag = self.uvarint("tag")?;
                let len = usize::try_from(self.uvarint("tag")?).unwrap_or(usize::MAX);
                let bytes = self.take("tag", len)?;
                let known = fields.iter().zip(&mut values).find(|(f, _)| f.tag == Some(tag));
                if let Some((field, value)) = known {
                    let protocol = String::new();
                    let mut inner = Reader { rest: bytes, protocol, ..*self };
                    *value = Some(inner.value(field)?);
                }
            }
        }
        let there = fields.iter().zip(values).filter_map(|(f, v)| Some((f.name, v?)));
        let there: Vec<_> = there.map(|(name, value)| format!("\"{name}\":{value}")).collect();
        Ok(format!("{{{}}}", there.join(",")))
    }

    fn value(&mut self, field: &Field) -> Result<String, Unreadable> {
        if let (Kind::Struct(_), true) = (&field.kind, field.is_nullable)
            && i8::from_be_bytes(self.array(field.name)?) < 1
        {
            return Ok("null".to_owned());
        }
        self.of_kind(field.name, &field.kind)
    }

    fn of_kind(&mut self, name: &'static str, kind: &Kind) -> Result<String, Unreadable> {
        let plain = match kind {
            Kind::Struct(fields) => return self.fields(fields),
            Kind::Array(each) => {
                let Some(count) = self.length(name, false)? else { return Ok("null".to_owned()) };
                let mut out = String::from("[");
                for n in 0..count {
                    // Each element takes bytes, so that a lying count ends soon.
                    let element = self.of_kind(name, each)?;
                    let comma = if n == 0 { "" } else { "," };
                    let _ = write!(out, "{comma}{element}");
                }
                out.push(']');
                return Ok(out);
            }
            Kind::Plain(plain) => *plain,
        };
        Ok(match plain {
            "int8" => i8::from_be_bytes(self.array(name)?).to_string(),
            "status" => {
                let code = i8::from_be_bytes(self.array(name)?);
                let known = usize::try_from(code).ok().and_then(|code| STATES.get(code));
                known.map_or_else(|| code.to_string(), |status| format!("\"{status}\""))
            }
            "int16" => i16::from_be_bytes(self.array(name)?).to_string(),
            "uint16" => u16::from_be_bytes(self.array(name)?).to_string(),
            "int32" => i32::from_be_bytes(self.array(name)?).to_string(),
            "int64" => i64::from_be_bytes(self.array(name)?).to_string(),
            "uuid" => format!("\"{}\"", Uuid(self.array(name)?)),
            _ => {
                let Some(length) = self.length(name, plain == "string")? else {
                    return Ok("null".to_owned());
                };
                let bytes = self.take(name, length)?;
                match plain {
                    "string" => {
                        let text = std::str::from_utf8(bytes);
                        quoted(text.map_err(|_| Unreadable::Field(name))?)
                    }
                    "subscription" => self.of_member(0, bytes),
                    "assignment" => self.of_member(1, bytes),
                    _ => encoded(bytes),
                }
            }
        })
    }

    /// What a member of a classic group gave or got; bytes that only its assignor knows stay bytes.
    fn of_member(&self, number: i16, bytes: &[u8]) -> String {
        let read = || {
            let (version, body) = bytes.split_first_chunk::<2>()?;
            let schema = Schema::find("member", number, "value")?;
            // Newer versions only add fields at the end.
            let version = i16::from_be_bytes(*version).min(schema.newest);
            schema.json(version, body).ok()
        };
        let read = if self.protocol == CONSUMER { read() } else { None };
        read.unwrap_or_else(|| encoded(bytes))
    }
}

fn encoded(bytes: &[u8]) -> String {
    format!("\"{}\"", STANDARD.encode(bytes))
}

/// `text` as JSON.
pub fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            c if c < ' ' => {
                let _ = write!(out, "\\u{:04X}", u32::from(c));
            }
            c => out.push(c),
        }
    }
    out.push('"');
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_of_the_table_is_read_whole() {
        let lines = RECORDS.lines().filter(|l| !l.is_empty() && !l.starts_with('#'));
        let mut count = 0;
        for line in lines {
            let words: Vec<_> = line.split(' ').collect();
            let schema = Schema::find(words[0], words[1].parse().unwrap(), words[2]).unwrap();
            let shown = format!("{schema:?}");
            let names = words[5..].iter().filter_map(|w| w.split_once(':'));
            for (name, _) in names {
                assert!(shown.contains(&format!("name: \"{name}\"")), "{line}: {name}");
            }
            count += 1;
        }
        assert!(count > 40, "{count}");
    }

    #[test]
    fn versions_tags_and_null_are_told_apart() {
        let offset = Schema::find("offsets", 1, "value").unwrap();
        let mut v3 = vec![0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 4, 0, 1, b'"'];
        v3.extend([0, 0, 0, 0, 0, 0, 0, 7]);
        let want = r#"{"offset":9,"leaderEpoch":4,"metadata":"\"","commitTimestamp":7}"#;
        assert_eq!(offset.json(3, &v3).unwrap(), want);
        for cut in 0..v3.len() {
            assert!(offset.json(3, &v3[..cut]).is_err(), "{cut}");
        }
        let mut v4 = vec![0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 4, 1, 0, 0, 0, 0, 0, 0, 0, 7, 1, 0, 16];
        v4.extend([1; 16]);
        assert!(offset.json(4, &v4).unwrap().ends_with(r#","topicId":"AQEBAQEBAQEBAQEBAQEBAQ"}"#));
        assert_eq!(offset.json(5, &v4), Err(Unreadable::Version(5)));
        let transaction = Schema::find("transactions", 0, "value").unwrap();
        let mut bytes = vec![0; 8 + 2 + 4 + 1];
        bytes.extend([0xff; 4]);
        bytes.extend([0; 16]);
        assert!(transaction.json(0, &bytes).unwrap().contains(r#""transactionPartitions":null"#));
    }

    #[test]
    fn a_lying_count_ends_with_the_bytes() {
        let epochs = Schema::find("offsets", 16, "value").unwrap();
        assert_eq!(
            epochs.json(0, &[0xff, 0xff, 0xff, 0xff, 0xf, 1]),
            Err(Unreadable::Field("topics"))
        );
    }
}
