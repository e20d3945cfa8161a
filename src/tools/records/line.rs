//! One line of `vltava produce`: a whole record in JSON, or only a value.

use std::collections::BTreeMap;

use clap::ValueEnum;
use serde::{
    Deserialize,
    de::{DeserializeOwned, IgnoredAny},
};
use serde_json::Deserializer;
use vltava_search::{
    encoding::Encoding,
    export::{Format, INCOMPLETE},
};

use super::envelope::Envelope;

const FIELDS: [&str; 13] = [
    "key",
    "keyEncoding",
    "keyBytes",
    "keyMessage",
    "value",
    "valueEncoding",
    "valueBytes",
    "valueMessage",
    "headers",
    "partition",
    "offset",
    "timestamp",
    "transaction",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Layout {
    Jsonl,
    Values,
}

impl Layout {
    /// As [`Self::detect`]. What only surrounds the records of a file must not become a value.
    pub(super) fn detect_first(line: &str) -> Result<Self, String> {
        let line = line.trim_start();
        if ["#", "//", "```"].iter().any(|start| line.starts_with(start)) {
            Err("it looks like a comment: remove it, or pass --format values".to_owned())
        } else if line.starts_with('[') && line.contains("\"valueEncoding\"") {
            Err("it is an array of records: split it with jq -c '.[]'".to_owned())
        } else {
            Self::detect(line)
        }
    }

    /// What `line` is if no option says so. A wrong guess would write wrong records, so doubt is an error.
    pub(super) fn detect(line: &str) -> Result<Self, String> {
        let line = line.trim();
        if line == Format::Csv.head().trim() {
            return Err(
                "it begins a download in CSV, which is not exact: use JSON Lines".to_owned()
            );
        } else if !line.starts_with('{') && line != "[" {
            return Ok(Self::Values);
        }

        let members =
            Members::parse(line).map_err(|why| format!("{why}, or pass --format values"))?;
        if members.0.contains_key("valueEncoding")
            || members.failure().is_some()
            || Envelope::of(&members).is_some()
        {
            Ok(Self::Jsonl)
        } else if (members.0.contains_key("value")
            && (members.0.contains_key("key") || members.unknown().is_none()))
            || ["payload", "partition", "offset"].iter().all(|name| members.0.contains_key(*name))
        {
            Err("it can be a record or a value: pass --format jsonl or --format values".to_owned())
        } else {
            Ok(Self::Values)
        }
    }
}

/// The members of an object as they were written. A parsed value would lose the order of its fields, its
/// spaces and the digits of its numbers.
pub(super) struct Members<'a>(pub(super) BTreeMap<String, &'a str>);

/// Takes the JSON value that follows the punctuation at the start of `rest`.
fn take_value<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let text = rest.trim_start().get(1..)?.trim_start();
    let mut values = Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;

    let (value, after) = text.split_at_checked(values.byte_offset())?;
    *rest = after;
    Some(value)
}

impl<'a> Members<'a> {
    pub(super) fn parse(mut line: &'a str) -> Result<Self, String> {
        serde_json::from_str::<BTreeMap<String, IgnoredAny>>(line).map_err(|e| {
            let why = e.to_string().replace("line 1 ", "");
            format!("it is not a JSON object ({why:.200}): write one on each line, as jq -c does")
        })?;

        let mut members = BTreeMap::new();
        while let Some((name, value)) = take_value(&mut line).zip(take_value(&mut line)) {
            if members
                .insert(serde_json::from_str(name).map_err(|e| e.to_string())?, value)
                .is_some()
            {
                return Err(format!("it has the field {name:.60} twice: remove one"));
            }
        }
        Ok(Self(members))
    }

    /// `None` if it is absent or null.
    pub(super) fn get<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, String> {
        let Some(json) = self.0.get(name) else { return Ok(None) };
        serde_json::from_str(json).map_err(|e| {
            format!("{name} {json:.60} is invalid: {}", e.to_string().replace("line 1 ", ""))
        })
    }

    fn unknown(&self) -> Option<&String> {
        self.0.keys().find(|name| !FIELDS.contains(&name.as_str()))
    }

    fn failure(&self) -> Option<String> {
        self.get::<String>("error").ok()?.filter(|text| text.starts_with(INCOMPLETE))
    }

    pub(super) fn field(&self, name: &str) -> Result<Field<'a>, String> {
        let json = self.0.get(name).copied().unwrap_or("null");
        let is_embedded = !json.starts_with('"') && json != "null";
        let exact_name = format!("{name}Bytes");
        let exact = self.get::<String>(&exact_name)?;
        Ok(Field {
            json: Some(json),
            text: if is_embedded { Some(json.to_owned()) } else { self.get(name)? },
            // A null that was edited has no encoding.
            label: self.get(&format!("{name}Encoding"))?.filter(|label: &String| label != "null"),
            message: self.get(&format!("{name}Message"))?,
            exact: exact.map(|text| to_bytes(&exact_name, &text, "base64")).transpose()?,
            is_standard_json: false,
        })
    }
}

/// The bytes of the field `name`, for an encoding without a schema.
pub(super) fn to_bytes(name: &str, text: &str, label: &str) -> Result<Vec<u8>, String> {
    let encoding = Encoding::parse(label).ok_or_else(|| {
        format!(
            "the encoding \"{label:.60}\" of {name} is invalid: use text, base64, hex, int16, \
             int32, int64, float or uuid"
        )
    })?;
    encoding.to_bytes(text).ok_or_else(|| format!("{name} \"{text:.60}\" is not valid {label}"))
}

/// A key or a value.
#[derive(Default)]
pub(super) struct Field<'a> {
    /// As it was written, if the line is a whole record.
    pub(super) json: Option<&'a str>,
    /// The content of a string, or any other JSON as it is; `None` for null.
    pub(super) text: Option<String>,
    /// The name of its encoding.
    pub(super) label: Option<String>,
    /// The full name of its Protobuf message.
    pub(super) message: Option<String>,
    /// The original bytes, where the text does not determine them.
    pub(super) exact: Option<Vec<u8>>,
    /// Whether it is in the JSON encoding of its schema's format, and not as the console shows it.
    pub(super) is_standard_json: bool,
}

impl Field<'_> {
    pub(super) fn plain(text: &str) -> Self {
        Self { text: Some(text.to_owned()), ..Self::default() }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct WrittenHeader {
    name: String,
    name_bytes: Option<String>,
    value: Option<String>,
    encoding: Option<String>,
}

pub(super) struct Header {
    pub(super) name: Vec<u8>,
    pub(super) value: Option<Vec<u8>>,
}

impl WrittenHeader {
    fn decode(self) -> Result<Header, String> {
        let field = format!("header {:.60}", self.name);
        let label = self.encoding.as_deref().filter(|label| *label != "null").unwrap_or("text");
        let exact =
            self.name_bytes.map(|text| to_bytes("nameBytes", &text, "base64")).transpose()?;
        let exact = exact.filter(|bytes| String::from_utf8_lossy(bytes) == self.name);
        Ok(Header {
            name: exact.unwrap_or_else(|| self.name.into_bytes()),
            value: self.value.map(|text| to_bytes(&field, &text, label)).transpose()?,
        })
    }
}

#[derive(Default)]
pub(super) struct Line<'a> {
    pub(super) key: Field<'a>,
    pub(super) value: Field<'a>,
    pub(super) headers: Vec<Header>,
    pub(super) partition: Option<i32>,
    pub(super) timestamp: Option<i64>,
}

impl<'a> Line<'a> {
    /// `None` for a record of an aborted transaction.
    pub(super) fn parse(text: &'a str, layout: Layout) -> Result<Option<Self>, String> {
        // Whatever format was expected, the last line of a failed export is no record.
        let start = text.strip_prefix(r#"{"error":"#).unwrap_or(text).trim_start_matches('"');
        if layout == Layout::Values && start.starts_with(INCOMPLETE) {
            return Err(start.trim_end_matches(['"', '}']).to_owned());
        }
        if layout == Layout::Values {
            return Ok(Some(Self { value: Field::plain(text), ..Self::default() }));
        }

        let members = Members::parse(text)?;
        if let Some(failure) = members.failure() {
            return Err(failure);
        } else if let Some(envelope) = Envelope::of(&members) {
            return envelope.read(&members).map(Some);
        } else if let Some(name) = members.unknown() {
            return Err(format!("the field \"{name:.60}\" is unknown: use {}", FIELDS.join(", ")));
        } else if !members.0.contains_key("value") {
            return Err("it has no value: write \"value\":null for a tombstone".to_owned());
        }

        match members.get::<String>("transaction")?.as_deref() {
            None => {}
            Some("aborted") => return Ok(None),
            Some(mark) => {
                return Err(format!(
                    "transaction is \"{mark:.60}\", so the record may have been aborted since: \
                     download it again, or remove that field"
                ));
            }
        }

        let headers: Vec<WrittenHeader> = members.get("headers")?.unwrap_or_default();
        Ok(Some(Self {
            key: members.field("key")?,
            value: members.field("value")?,
            headers: headers.into_iter().map(WrittenHeader::decode).collect::<Result<_, _>>()?,
            partition: members.get("partition")?,
            timestamp: members.get("timestamp")?,
        }))
    }
}

/// The JSON of the value that `vltava produce` finds in a whole record, for its fuzz target.
#[must_use]
pub fn value_in_line(text: &str) -> Option<&str> {
    let layout = Layout::detect_first(text).unwrap_or(Layout::Jsonl);
    Line::parse(text, layout).ok()??.value.json
}
