//! A record as a line of JSON Lines or CSV. Nothing is cut, and bytes that are no text become Base64.
//! Synchronous.

use std::borrow::Cow;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::de::IgnoredAny;
use serde_json::json;

use super::{lane::Entry, scan::Decoded};
use crate::record::Record;

const CSV_HEAD: &str =
    "partition,offset,timestamp,key,keyEncoding,value,valueEncoding,headers,transaction\r\n";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    JsonLines,
    Csv,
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

    /// An object or an array is embedded as it was written, so that its numbers stay exact.
    fn to_json(&self) -> String {
        let is_json = |text: &&str| {
            text.starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok()
        };
        match self.text.as_deref().filter(is_json) {
            Some(text) => text.replace(['\n', '\r'], " "),
            None => json!(self.text).to_string(),
        }
    }
}

/// Quotes alone do not keep a spreadsheet from evaluating a cell; an apostrophe does. Where the list
/// separator is a semicolon or a tab, spreadsheets ignore our quotes, and a cell also begins after
/// those and after a line break.
fn csv_cell(text: &str) -> String {
    let mut cell = String::from('"');
    for piece in text.split_inclusive([';', '\t', '\r', '\n']) {
        let is_padding = |c: char| c.is_whitespace() || c.is_control() || "\"\u{feff}".contains(c);
        if piece.trim_start_matches(is_padding).starts_with(|c| "=+-@＝＋－＠".contains(c)) {
            cell.push('\'');
        }
        cell += &piece.replace('"', "\"\"");
    }
    cell + "\""
}

fn headers(record: &Record<'_>) -> String {
    let mut list = String::from('[');
    for (name, value) in record.headers() {
        if list.len() > 1 {
            list.push(',');
        }
        let Part { text, encoding } = Part::new(value, &None);
        let name = String::from_utf8_lossy(name);
        list += &json!({ "name": name, "value": text, "encoding": encoding }).to_string();
    }
    list + "]"
}

impl Format {
    pub(crate) fn parse(name: &str) -> Result<Self, String> {
        match name {
            "jsonl" => Ok(Self::JsonLines),
            "csv" => Ok(Self::Csv),
            _ => Err(format!("Format \"{name}\" is invalid: use jsonl or csv.")),
        }
    }

    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Self::JsonLines => "application/jsonl; charset=utf-8",
            Self::Csv => "text/csv; charset=utf-8",
        }
    }

    pub(crate) fn head(self) -> &'static str {
        if self == Self::Csv { CSV_HEAD } else { "" }
    }

    /// The last line of a download that has failed.
    pub(crate) fn failure(self, why: &str) -> String {
        let text = format!("This download is incomplete. {why}");
        match self {
            Self::JsonLines => format!("{}\n", json!({ "error": text })),
            Self::Csv => csv_cell(&text) + "\r\n",
        }
    }

    pub(super) fn line(
        self,
        partition: i32,
        entry: &Entry,
        record: &Record<'_>,
        decoded: &[Decoded; 2],
    ) -> String {
        let Entry { offset, timestamp, outcome, .. } = entry;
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
                outcome.mark().unwrap_or_default(),
            ];
            let cells = cells.map(csv_cell).join(",");
            return format!("{partition},{offset},{timestamp},{cells}\r\n");
        }
        format!(
            "{{\"partition\":{partition},\"offset\":{offset},\"timestamp\":{timestamp},\
             \"key\":{},\"keyEncoding\":{},\"value\":{},\"valueEncoding\":{},\
             \"headers\":{headers},\"transaction\":{}}}\n",
            key.to_json(),
            json!(key.encoding),
            value.to_json(),
            json!(value.encoding),
            json!(outcome.mark()),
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
            assert_eq!(csv_cell(text), format!("\"{cell}\""));
        }
    }
}
