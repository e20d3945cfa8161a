//! How `kafka-console-consumer` shows a record (`DefaultMessageFormatter` and its siblings). Uses
//! `deserializer`, `schema`.

use std::{collections::BTreeMap, io::Write as _};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use vltava_schema::frame::Part;

use super::{
    deserializer::Deserializer,
    serdes::{self, Decoder, format_of},
};
use crate::{
    client::fetched::Message,
    output::{self, note},
    schema::Written,
};

/// A formatter, by its Java class.
#[derive(Debug)]
pub(super) enum Formatter {
    /// `DefaultMessageFormatter`.
    Default(Columns),
    /// `LoggingMessageFormatter`: shows a record, and logs it.
    Logging(Columns),
    /// `NoOpMessageFormatter`: shows nothing.
    NoOp,
    /// Shows these kinds of records of a coordinator's topic, as `schema` calls it.
    Internal(&'static str, &'static [i16]),
}

/// The formatters of internal topics.
const INTERNAL: [(&str, &str, &[i16]); 4] = [
    ("OffsetsMessageFormatter", "offsets", &[0, 1]),
    ("GroupMetadataMessageFormatter", "offsets", &[2]),
    ("TransactionLogMessageFormatter", "transactions", &[0]),
    ("ShareGroupStateMessageFormatter", "share", &[0, 1]),
];

impl Formatter {
    /// The formatter of this class, with or without its package.
    ///
    /// # Errors
    /// One line if there is none.
    pub(super) fn new(class: &str, properties: &BTreeMap<String, String>) -> Result<Self, String> {
        let name = class.strip_prefix("org.apache.kafka.tools.consumer.").unwrap_or(class);
        // Where it was until Kafka 4.
        let name = name.strip_prefix("kafka.tools.").unwrap_or(name);
        if let Some((_, topic, kinds)) = INTERNAL.iter().find(|(class, ..)| *class == name) {
            return Ok(Self::Internal(topic, kinds));
        }
        match name {
            "DefaultMessageFormatter" => Ok(Self::Default(Columns::new(properties, false)?)),
            "LoggingMessageFormatter" => Ok(Self::Logging(Columns::new(properties, false)?)),
            "NoOpMessageFormatter" => Ok(Self::NoOp),
            _ if format_of(name, "MessageFormatter").is_some() => {
                Ok(Self::Default(Columns::new(properties, true)?))
            }
            _ => Err(format!(
                "--formatter {class}: unsupported formatter; use one of DefaultMessageFormatter, \
                 LoggingMessageFormatter, NoOpMessageFormatter, {}",
                INTERNAL.map(|(class, ..)| class).join(", ")
            )),
        }
    }

    /// Writes `record` to `out`.
    ///
    /// # Errors
    /// A deserializer cannot read its part; `out` may have the parts before it.
    pub(super) fn write(
        &self,
        topic: &str,
        message: &Message<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        match self {
            Self::NoOp => Ok(()),
            Self::Internal(topic, kinds) => {
                // What is none of them is passed over, as it is by Kafka.
                let record = &message.record;
                let read = Written::read(topic, record.key.unwrap_or_default(), record.value);
                if let Some(record) = read.ok().filter(|r| kinds.contains(&r.kind)) {
                    out.extend_from_slice(internal(&record).as_bytes());
                }
                Ok(())
            }
            Self::Default(columns) => columns.write(topic, message, out),
            Self::Logging(columns) => {
                columns.write(topic, message, out)?;
                note(&logged(message));
                Ok(())
            }
        }
    }
}

/// The line of `CoordinatorRecordMessageFormatter`; Kafka's has no end, which JSON does not need.
fn internal(Written { kind, key, value }: &Written) -> String {
    let value = value.as_ref().map_or_else(
        || "null".to_owned(),
        |(version, data)| format!(r#"{{"version":{version},"data":{data}}}"#),
    );
    format!("{{\"key\":{{\"type\":{kind},\"data\":{key}}},\"value\":{value}}}\n")
}

/// The line of `LoggingMessageFormatter`.
fn logged(message: &Message<'_>) -> String {
    let record = &message.record;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let key = record.key.map_or_else(|| "null ".to_owned(), |k| text(k) + ", ");
    let value = record.value.map_or_else(|| "null".to_owned(), text);
    format!("{}:{}, key:{key}value:{value}", time_of(message), message.timestamp)
}

/// Whose time a timestamp is.
fn time_of(message: &Message<'_>) -> &'static str {
    if message.append_time { "LogAppendTime" } else { "CreateTime" }
}

/// What `DefaultMessageFormatter` prints, and what stands between.
#[derive(Debug)]
pub(super) struct Columns {
    timestamp: bool,
    partition: bool,
    offset: bool,
    delivery: bool,
    epoch: bool,
    headers: bool,
    key: bool,
    value: bool,
    key_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
    key_deserializer: Deserializer,
    value_deserializer: Deserializer,
    headers_deserializer: Deserializer,
    /// With the parts that it decodes: those without a plain deserializer.
    schemas: Option<(Decoder, Vec<Part>)>,
}

impl Columns {
    fn new(properties: &BTreeMap<String, String>, decodes: bool) -> Result<Self, String> {
        let mut parts = vec![Part::Key, Part::Value];
        let decodes = decodes || properties.contains_key(serdes::URL);
        let has_schema = |class: &str| decodes && format_of(class, "Deserializer").is_some();
        parts.retain(|part| {
            let class = properties.get(&format!("{}.deserializer", part.name()));
            class.map_or(decodes, |class| has_schema(class))
        });
        let schemas =
            if parts.is_empty() { None } else { Some((Decoder::new(properties)?, parts)) };
        let is = |name: &str, default: bool| {
            let given = properties.get(name);
            given.map_or(default, |v| v.trim().eq_ignore_ascii_case("true"))
        };
        let text = |key: &str, default: &str| {
            properties.get(key).map_or_else(|| default.to_owned(), Clone::clone)
        };
        let deserializer = |key: &str| {
            let class = properties.get(key).map_or("", String::as_str);
            let class = if has_schema(class) { "" } else { class };
            Deserializer::of(class).unwrap_or_else(|| {
                note(&format!("{key}={class}: unsupported deserializer; printing raw bytes"));
                Deserializer::Bytes
            })
        };
        Ok(Self {
            schemas,
            timestamp: is("print.timestamp", false),
            partition: is("print.partition", false),
            offset: is("print.offset", false),
            delivery: is("print.delivery", false),
            epoch: is("print.epoch", false),
            headers: is("print.headers", false),
            key: is("print.key", false),
            value: is("print.value", true),
            key_separator: text("key.separator", "\t"),
            line_separator: text("line.separator", "\n"),
            headers_separator: text("headers.separator", ","),
            null_literal: text("null.literal", "null"),
            key_deserializer: deserializer("key.deserializer"),
            value_deserializer: deserializer("value.deserializer"),
            headers_deserializer: deserializer("headers.deserializer"),
        })
    }

    /// The whole record as one line. It is assembled as text, so that decoded numbers keep all digits.
    fn write_json(
        &self,
        topic: &str,
        message: &Message<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let record = &message.record;
        let mut members = vec![
            member("topic", json!(topic)),
            member("partition", message.partition),
            member("offset", message.offset),
            member("timestamp", message.timestamp),
        ];
        members.extend(message.deliveries.map(|count| member("deliveryCount", count)));

        for (part, deserializer, bytes) in [
            (Part::Key, self.key_deserializer, record.key),
            (Part::Value, self.value_deserializer, record.value),
        ] {
            let decoded = match self.schemas.as_ref().filter(|(_, parts)| parts.contains(&part)) {
                Some((decoder, _)) => decoder.decode(topic, part, record)?,
                None => None,
            };
            members.push(match decoded {
                // In JSON, a line break is never more than white space.
                Some(json) => member(part.name(), json.replace(['\n', '\r'], " ")),
                None => bytes_member(part.name(), deserializer, bytes)?,
            });
        }

        let mut headers = Vec::new();
        for (key, value) in record.headers() {
            let key = bytes_member("key", Deserializer::Bytes, Some(key))?;
            let value = bytes_member("value", self.headers_deserializer, value)?;
            headers.push(format!("{{{key},{value}}}"));
        }
        members.push(member("headers", format!("[{}]", headers.join(","))));

        let _ = writeln!(out, "{{{}}}", members.join(","));
        Ok(())
    }

    fn write(&self, topic: &str, message: &Message<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        if output::is_json() {
            return self.write_json(topic, message, out);
        }

        let field = |deserializer: Deserializer, bytes: Option<&[u8]>, out: &mut Vec<u8>| {
            match bytes {
                None => out.extend_from_slice(self.null_literal.as_bytes()),
                Some(bytes) => {
                    out.extend_from_slice(&deserializer.read(bytes).map_err(|e| e.to_string())?)
                }
            }
            Ok::<_, String>(())
        };
        // A column ends with the separator of columns while others follow.
        let mut left = [
            self.timestamp,
            self.partition,
            self.offset,
            self.delivery,
            self.epoch,
            self.headers,
            self.key,
            self.value,
        ]
        .into_iter()
        .filter(|printed| *printed)
        .count();
        let mut end = |out: &mut Vec<u8>| {
            left -= 1;
            let separator = if left > 0 { &self.key_separator } else { &self.line_separator };
            out.extend_from_slice(separator.as_bytes());
        };
        if self.timestamp {
            let _ = write!(out, "{}:{}", time_of(message), message.timestamp);
            end(out);
        }
        if self.partition {
            let _ = write!(out, "Partition:{}", message.partition);
            end(out);
        }
        if self.offset {
            let _ = write!(out, "Offset:{}", message.offset);
            end(out);
        }
        if self.delivery {
            let _ = match message.deliveries {
                Some(n) => write!(out, "Delivery:{n}"),
                None => write!(out, "Delivery:NOT_PRESENT"),
            };
            end(out);
        }
        if self.epoch {
            // Kafka's consumers do not hand the epoch on to their formatters.
            out.extend_from_slice(b"Epoch:NOT_PRESENT");
            end(out);
        }
        if self.headers {
            if message.record.headers_count == 0 {
                out.extend_from_slice(b"NO_HEADERS");
            }
            for (i, (key, value)) in message.record.headers().enumerate() {
                if i > 0 {
                    out.extend_from_slice(self.headers_separator.as_bytes());
                }
                out.extend_from_slice(key);
                out.push(b':');
                field(self.headers_deserializer, value, out)?;
            }
            end(out);
        }
        let parts = [
            (self.key, Part::Key, self.key_deserializer, message.record.key),
            (self.value, Part::Value, self.value_deserializer, message.record.value),
        ];
        for (_, part, deserializer, bytes) in parts.into_iter().filter(|(is_shown, ..)| *is_shown) {
            let json = match self.schemas.as_ref().filter(|(_, parts)| parts.contains(&part)) {
                Some((decoder, _)) => decoder.decode(topic, part, &message.record)?,
                None => None,
            };
            field(deserializer, json.as_deref().map(str::as_bytes).or(bytes), out)?;
            end(out);
        }
        Ok(())
    }
}

fn member(name: &str, json: impl std::fmt::Display) -> String {
    format!("\"{name}\":{json}")
}

/// A string or null. What is not UTF-8 becomes Base64, and a second member says so.
fn bytes_member(
    name: &str,
    deserializer: Deserializer,
    bytes: Option<&[u8]>,
) -> Result<String, String> {
    let Some(bytes) = bytes else { return Ok(member(name, "null")) };
    let bytes = deserializer.read(bytes).map_err(|e| e.to_string())?;
    Ok(match str::from_utf8(&bytes) {
        Ok(text) => member(name, json!(text)),
        Err(_) => format!(r#""{name}":"{}","{name}Encoding":"base64""#, STANDARD.encode(&bytes)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        client::fetched::{Part, Wanted},
        record::{BatchBuilder, Codec, Compression},
    };

    /// Key, value, headers.
    type RecordParts<'a> = (Option<&'a [u8]>, Option<&'a [u8]>, &'a [(&'a [u8], Option<&'a [u8]>)]);

    /// A part with these records.
    fn part(records: &[RecordParts<'_>]) -> Part {
        let mut batch = BatchBuilder::new(Compression::of(Codec::Zstd)).base_offset(70);
        for (key, value, headers) in records {
            batch.append(1000, *key, *value, headers).unwrap();
        }
        Part::read(("t".into(), 3), &batch.finish(), Wanted::default()).unwrap()
    }

    fn record() -> Part {
        part(&[(Some(b"k"), Some(b"v"), &[(b"h", Some(b"1")), (b"i", None)])])
    }

    fn shown(properties: &str, part: &Part) -> Result<String, String> {
        let pairs = properties.split_whitespace().map(|p| p.split_once('=').unwrap());
        let properties = pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect();
        let formatter = Formatter::new("DefaultMessageFormatter", &properties).unwrap();
        let mut out = Vec::new();
        formatter.write("t", &part.messages().next().unwrap().unwrap(), &mut out)?;
        Ok(String::from_utf8(out).unwrap())
    }

    #[test]
    fn columns_come_in_kafkas_order() {
        let whole = record();
        assert_eq!(shown("", &whole).unwrap(), "v\n");
        let all = "print.value=true print.key=true print.headers=true print.epoch=true \
                   print.delivery=true print.offset=true print.partition=true \
                   print.timestamp=TRUE";
        let line = "CreateTime:1000\tPartition:3\tOffset:70\tDelivery:NOT_PRESENT\t\
                    Epoch:NOT_PRESENT\th:1,i:null\tk\tv\n";
        assert_eq!(shown(all, &whole).unwrap(), line);
        let odd = "print.key=true print.value=false line.separator=; print.headers=true \
                   key.separator=| headers.separator=& null.literal=-";
        assert_eq!(shown(odd, &whole).unwrap(), "h:1&i:-|k;");
        assert_eq!(
            shown("print.headers=true", &part(&[(None, None, &[])])).unwrap(),
            "NO_HEADERS\tnull\n"
        );
    }

    #[test]
    fn values_are_read_by_their_deserializer() {
        let long = "value.deserializer=org.apache.kafka.common.serialization.LongDeserializer";
        assert_eq!(
            shown(long, &part(&[(None, Some(&[0, 0, 0, 0, 0, 0, 1, 0]), &[])])).unwrap(),
            "256\n"
        );
        assert!(shown(long, &record()).is_err());
        assert_eq!(shown(long, &part(&[(None, None, &[])])).unwrap(), "null\n");
    }

    #[test]
    fn records_of_coordinators_are_json() {
        let mut key = vec![0, 2, 0, 1, b'g'];
        let line = |class: &str, key: &[u8]| {
            let formatter = Formatter::new(class, &BTreeMap::new()).unwrap();
            let (mut out, part) = (Vec::new(), part(&[(Some(key), None, &[])]));
            formatter.write("t", &part.messages().next().unwrap().unwrap(), &mut out).unwrap();
            String::from_utf8(out).unwrap()
        };
        let shown = "{\"key\":{\"type\":2,\"data\":{\"group\":\"g\"}},\"value\":null}\n";
        assert_eq!(line("GroupMetadataMessageFormatter", &key), shown);
        assert_eq!(line("OffsetsMessageFormatter", &key), "", "it is of another kind");
        key.pop();
        assert_eq!(line("GroupMetadataMessageFormatter", &key), "", "it is cut short");
    }

    #[test]
    fn formatters_go_by_their_class() {
        let new = |class: &str| Formatter::new(class, &BTreeMap::new());
        let full = "org.apache.kafka.tools.consumer.LoggingMessageFormatter";
        assert!(matches!(new(full), Ok(Formatter::Logging(_))));
        assert!(matches!(new("kafka.tools.NoOpMessageFormatter"), Ok(Formatter::NoOp)));
        assert!(new("com.example.Mine").unwrap_err().contains("com.example.Mine"));
        let line = |part: &Part| logged(&part.messages().next().unwrap().unwrap());
        assert_eq!(line(&record()), "CreateTime:1000, key:k, value:v");
        assert_eq!(line(&part(&[(None, None, &[])])), "CreateTime:1000, key:null value:null");
    }
}
