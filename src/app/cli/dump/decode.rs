//! What keys and values of records mean: text, numbers, or the records of an internal topic.

use super::metadata;
use crate::{
    base::Offset,
    record::Record,
    tools::schema::{Unreadable, Written},
};

/// How the records of a log are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decoder {
    /// What a program wrote: how its keys and values are read.
    Plain(Plain, Plain),
    /// `__consumer_offsets`, `__transaction_state` or `__share_group_state`, by its name in the table.
    Coordinator(&'static str),
    /// `__cluster_metadata`.
    Metadata,
}

/// How plain bytes are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Plain {
    /// As UTF-8.
    Text,
    /// As a number of four bytes.
    Integer,
    /// As a number of eight bytes.
    Long,
    /// As they are, in hexadecimal digits.
    Bytes,
}

/// A key and its values: a record of the metadata log has several.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Decoded {
    pub(super) key: Option<String>,
    pub(super) values: Vec<String>,
}

impl Plain {
    /// The decoder that Kafka's tool knows under the name of this class, with or without its package.
    ///
    /// # Errors
    /// One line: there is none.
    pub(super) fn of_class(name: &str) -> Result<Self, String> {
        match name.rsplit('.').next().unwrap_or_default() {
            "StringDecoder" => Ok(Self::Text),
            "IntegerDecoder" => Ok(Self::Integer),
            "LongDecoder" => Ok(Self::Long),
            "DefaultDecoder" => Ok(Self::Bytes),
            _ => Err(format!(
                "unsupported decoder {name}: this tool cannot load Java classes. Use \
                 StringDecoder, IntegerDecoder, LongDecoder or DefaultDecoder (hexadecimal)"
            )),
        }
    }

    fn show(self, bytes: &[u8]) -> String {
        let hexadecimal = || hex::encode(bytes);
        let number = match self {
            Self::Text => return String::from_utf8_lossy(bytes).into_owned(),
            Self::Integer => bytes.try_into().ok().map(|b| i32::from_be_bytes(b).to_string()),
            Self::Long => bytes.try_into().ok().map(|b| i64::from_be_bytes(b).to_string()),
            Self::Bytes => None,
        };
        number.unwrap_or_else(hexadecimal)
    }
}

impl Decoder {
    pub(super) fn decode(self, record: &Record<'_>, offset: Offset) -> Decoded {
        match self {
            Self::Plain(key, value) => Decoded {
                key: record.key.map(|b| key.show(b)),
                values: record.value.map(|b| value.show(b)).into_iter().collect(),
            },
            Self::Metadata => {
                let values = metadata::json(record.value.unwrap_or_default());
                let values =
                    values.unwrap_or_else(|e| vec![format!("Error at {offset}, skipping. {e}")]);
                Decoded { key: None, values }
            }
            Self::Coordinator(topic) => coordinator(topic, record).unwrap_or_else(|e| {
                let text = match e {
                    Unreadable::Kind(kind) => {
                        format!("Unknown record type {kind} at offset {offset}, skipping.")
                    }
                    e => format!("Error at offset {offset}, skipping. {e}"),
                };
                Decoded { key: Some(text), values: Vec::new() }
            }),
        }
    }
}

fn coordinator(topic: &'static str, record: &Record<'_>) -> Result<Decoded, Unreadable> {
    let Written { kind, key, value } =
        Written::read(topic, record.key.unwrap_or_default(), record.value)?;
    let value = value.map_or_else(
        || "<DELETE>".to_owned(),
        |(version, data)| format!(r#"{{"version":"{version}","data":{data}}}"#),
    );
    let key = format!(r#"{{"type":"{kind}","data":{key}}}"#);
    Ok(Decoded { key: Some(key), values: vec![value] })
}
