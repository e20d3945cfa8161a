//! The records that `kcat -J` and `console-consumer --output json` print.

use serde::Deserialize;

use super::line::{Field, Header, Line, Members, to_bytes};

/// Both have these.
const PLACE: [&str; 4] = ["topic", "partition", "offset", "key"];

#[derive(Clone, Copy)]
pub(super) enum Envelope {
    Kcat,
    ConsoleConsumer,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct ConsoleHeader {
    key: String,
    key_encoding: Option<String>,
    value: Option<String>,
    value_encoding: Option<String>,
}

impl Envelope {
    /// A value may have some of these names too, so a line needs all of them, and no others.
    pub(super) fn of(members: &Members<'_>) -> Option<Self> {
        let has = |own: &[&str], optional: &[&str]| {
            let required = || PLACE.iter().chain(own);
            required().all(|name| members.0.contains_key(*name))
                && members
                    .0
                    .keys()
                    .all(|name| required().chain(optional).any(|known| known == name))
        };
        let of_kcat = [
            "tstype",
            "ts",
            "broker",
            "headers",
            "key_error",
            "payload_error",
            "key_schema_id",
            "value_schema_id",
        ];
        let of_console = ["keyEncoding", "valueEncoding", "deliveryCount"];

        if has(&["payload"], &of_kcat) {
            return Some(Self::Kcat);
        }
        has(&["value", "timestamp", "headers"], &of_console).then_some(Self::ConsoleConsumer)
    }

    pub(super) fn read<'a>(self, members: &Members<'a>) -> Result<Line<'a>, String> {
        for name in ["key_error", "payload_error"] {
            if let Some(why) = members.get::<String>(name)? {
                return Err(format!("kcat could not decode it ({why:.200}): use vltava consume"));
            }
        }

        let (value, timestamp, headers) = match self {
            Self::Kcat => ("payload", "ts", kcat_headers(members)?),
            Self::ConsoleConsumer => ("value", "timestamp", console_headers(members)?),
        };
        Ok(Line {
            key: field(members, "key")?,
            value: field(members, value)?,
            headers,
            partition: members.get("partition")?,
            timestamp: members.get(timestamp)?,
        })
    }
}

/// A string has the bytes of the record. Other JSON is what a deserializer has made of them.
fn field<'a>(members: &Members<'a>, name: &str) -> Result<Field<'a>, String> {
    let mut field = members.field(name)?;
    field.is_standard_json = field.json.is_some_and(|json| !json.starts_with('"'));
    field.label.get_or_insert_with(|| "text".to_owned());
    Ok(field)
}

/// Names and values alternate in an array. Old versions print an object.
fn kcat_headers(members: &Members<'_>) -> Result<Vec<Header>, String> {
    let header = |name: &str, value: Option<String>| Header {
        name: name.into(),
        value: value.map(Vec::from),
    };
    if let Some(json) = members.0.get("headers").filter(|json| json.starts_with('{')) {
        let object = Members::parse(json)?;
        return object.0.keys().map(|name| Ok(header(name, object.get(name)?))).collect();
    }

    let flat: Vec<Option<String>> = members.get("headers")?.unwrap_or_default();
    let pairs = flat.chunks(2).map(|pair| match pair {
        [Some(name), value] => Ok(header(name, value.clone())),
        _ => Err("headers is invalid: each name needs a value after it".to_owned()),
    });
    pairs.collect()
}

fn console_headers(members: &Members<'_>) -> Result<Vec<Header>, String> {
    let bytes = |text: &str, label: Option<String>| {
        to_bytes("a header", text, label.as_deref().unwrap_or("text"))
    };
    let decode = |header: ConsoleHeader| {
        Ok(Header {
            name: bytes(&header.key, header.key_encoding)?,
            value: header.value.map(|text| bytes(&text, header.value_encoding)).transpose()?,
        })
    };
    members.get::<Vec<_>>("headers")?.into_iter().flatten().map(decode).collect()
}
