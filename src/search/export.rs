//! A record as a line of JSON Lines or CSV. Nothing is cut, and bytes that are no text become Base64.
//! `vltava produce` gets the same bytes back from JSON Lines. Synchronous.

use std::borrow::Cow;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::de::IgnoredAny;
use serde_json::json;
use vltava_schema::frame::{join, split_frame};

use super::{
    encoding::Encoding,
    reading::{Decoded, Schemas},
};
use crate::record::Record;

const CSV_HEAD: &str =
    "partition,offset,timestamp,key,keyEncoding,value,valueEncoding,headers,transaction\r\n";

/// How the last line of a failed download begins.
pub const INCOMPLETE: &str = "This download is incomplete.";

/// The format of a file of records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    JsonLines,
    Csv,
}

/// What a line is made of.
pub struct Row<'a> {
    pub partition: i32,
    pub offset: i64,
    pub timestamp: i64,
    /// Of a record that is not committed.
    pub mark: Option<&'static str>,
    pub record: &'a Record<'a>,
    pub decoded: &'a [Decoded; 2],
}

/// A key, a value or the value of a header.
struct Part<'a> {
    text: Option<Cow<'a, str>>,
    encoding: &'a str,
}

impl<'a> Part<'a> {
    fn new(raw: Option<&'a [u8]>, decoded: &'a Decoded) -> Self {
        let Some(raw) = raw else { return Self { text: None, encoding: "null" } };
        let (text, encoding) = match (decoded, str::from_utf8(raw)) {
            (Some(Ok((text, label))), _) => (text.into(), label.as_str()),
            (None, Ok(text)) if !text.contains('\0') => (text.into(), "text"),
            _ => (STANDARD.encode(raw).into(), "base64"),
        };
        Self { text: Some(text), encoding }
    }

    /// The members of a line for the key or the value, as `name` says.
    fn to_json(&self, name: &str, raw: Option<&[u8]>, schemas: &Schemas) -> String {
        let label = json!(self.encoding);
        let (Some(text), Some(raw)) = (self.text.as_deref(), raw) else {
            return format!("\"{name}\":null,\"{name}Encoding\":{label}");
        };

        let mut message = None;
        let (json, is_exact) = match Encoding::parse(self.encoding) {
            Some(Encoding::Schema { id, .. }) => {
                let json = one_line(text);
                let schema = schemas.get(&id).and_then(|found| found.as_ref().ok());
                // Its index means another message in a schema that has them in another order.
                let protobuf = schema.filter(|schema| schema.format_name() == "Protobuf");
                message = protobuf.and_then(|schema| schema.record_name(split_frame(raw)?.1));
                // Released versions of `produce` read only Protobuf's JSON mapping.
                let payload = match protobuf {
                    Some(schema) => schema.encode(json.as_bytes(), None).ok(),
                    None => schema.and_then(|of| of.encode_shown(json.as_bytes(), None).ok()),
                };
                // Alone, null stands for a tombstone.
                let is_exact =
                    json != "null" && payload.is_some_and(|bytes| join(id, &bytes) == raw);
                (json, is_exact)
            }
            // Their text does not have their size.
            Some(number @ (Encoding::Integer(_) | Encoding::Float)) => {
                (embed(text), number.to_bytes(text).is_some_and(|bytes| bytes == raw))
            }
            _ => (embed(text), true),
        };

        let mut members = format!("\"{name}\":{json},\"{name}Encoding\":{label}");
        if let Some(message) = message {
            members += &format!(",\"{name}Message\":{}", json!(message));
        }
        if is_exact {
            members
        } else {
            format!("{members},\"{name}Bytes\":\"{}\"", STANDARD.encode(raw))
        }
    }
}

/// An object or an array stays as it was written, so that its numbers stay exact. If a line cannot hold
/// its white space, it becomes a string like any other text.
fn embed(text: &str) -> String {
    let fits = text.starts_with(['{', '['])
        && text.ends_with(['}', ']'])
        && memchr::memchr2(b'\n', b'\r', text.as_bytes()).is_none()
        && serde_json::from_str::<IgnoredAny>(text).is_ok();
    if fits { text.to_owned() } else { json!(text).to_string() }
}

/// What a schema has decoded, as a line has it.
pub fn one_line(json: &str) -> String {
    json.trim().replace(['\n', '\r'], " ")
}

/// Quotes alone do not keep a spreadsheet from evaluating a cell; an apostrophe does. Where the list
/// separator is a semicolon or a tab, spreadsheets ignore our quotes, and a cell also begins after
/// those and after a line break.
fn escape_formulas(text: &str) -> String {
    let mut cell = String::with_capacity(text.len());
    for piece in text.split_inclusive([';', '\t', '\r', '\n']) {
        let is_padding = |c: char| c.is_whitespace() || c.is_control() || "\"\u{feff}".contains(c);
        if piece.trim_start_matches(is_padding).starts_with(|c| "=+-@＝＋－＠".contains(c)) {
            cell.push('\'');
        }
        cell += piece;
    }
    cell
}

/// Text cells, all quoted, up to the end of the line.
fn csv_cells(cells: &[&str]) -> String {
    let mut writer = csv::WriterBuilder::new()
        .quote_style(csv::QuoteStyle::Always)
        .terminator(csv::Terminator::CRLF)
        .from_writer(Vec::new());
    // Writing text to memory cannot fail.
    _ = writer.write_record(cells.iter().map(|cell| escape_formulas(cell)));
    String::from_utf8(writer.into_inner().unwrap_or_default()).unwrap_or_default()
}

fn headers(record: &Record<'_>) -> String {
    let mut list = String::from('[');
    for (name, value) in record.headers() {
        if list.len() > 1 {
            list.push(',');
        }
        let Part { text, encoding } = Part::new(value, &None);
        let shown = String::from_utf8_lossy(name);
        let mut header = json!({ "name": shown, "value": text, "encoding": encoding });
        if shown.as_bytes() != name {
            header["nameBytes"] = STANDARD.encode(name).into();
        }
        list += &header.to_string();
    }
    list + "]"
}

impl Format {
    pub fn parse(name: &str) -> Result<Self, String> {
        match name {
            "jsonl" => Ok(Self::JsonLines),
            "csv" => Ok(Self::Csv),
            _ => Err(format!("Format \"{name}\" is invalid: use jsonl or csv.")),
        }
    }

    pub fn content_type(self) -> &'static str {
        match self {
            Self::JsonLines => "application/jsonl; charset=utf-8",
            Self::Csv => "text/csv; charset=utf-8",
        }
    }

    /// What precedes the first record.
    pub fn head(self) -> &'static str {
        if self == Self::Csv { CSV_HEAD } else { "" }
    }

    /// The last line of a download that has failed.
    pub fn failure(self, why: &str) -> String {
        let text = format!("{INCOMPLETE} {why}");
        match self {
            Self::JsonLines => format!("{}\n", json!({ "error": text })),
            Self::Csv => csv_cells(&[&text]),
        }
    }

    pub fn line(self, row: &Row<'_>, schemas: &Schemas) -> String {
        let Row { partition, offset, timestamp, mark, record, decoded } = *row;
        let key = Part::new(record.key, &decoded[0]);
        let value = Part::new(record.value, &decoded[1]);
        let headers = headers(record);

        if self == Self::Csv {
            let cells = [
                key.text.as_deref().unwrap_or_default(),
                key.encoding,
                value.text.as_deref().unwrap_or_default(),
                value.encoding,
                &headers,
                mark.unwrap_or_default(),
            ];
            return format!("{partition},{offset},{timestamp},{}", csv_cells(&cells));
        }
        format!(
            "{{\"partition\":{partition},\"offset\":{offset},\"timestamp\":{timestamp},\
             {},{},\"headers\":{headers},\"transaction\":{}}}\n",
            key.to_json("key", record.key, schemas),
            value.to_json("value", record.value, schemas),
            json!(mark),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_begins_a_formula() {
        for (text, cell) in [
            ("=1+1", "'=1+1"),
            (" -2", "' -2"),
            ("\t@A1", "\t'@A1"),
            ("a;+1\n\"=1", "a;'+1\n'\"\"=1"),
            ("a=1,\"b\"", "a=1,\"\"b\"\""),
        ] {
            assert_eq!(csv_cells(&[text]), format!("\"{cell}\"\r\n"));
        }
    }
}
