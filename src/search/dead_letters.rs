//! The headers that Spring, Connect, Streams and share groups add to a dead letter. Synchronous.

use super::binary::signed;
use crate::{base::civil::Civil, record::Record};

/// What precedes `topic`, `partition` and `offset`, and whether the numbers are binary.
const ORIGINS: [(&str, bool); 6] = [
    ("kafka_original-", true),
    ("kafka_dlt-original-", true),
    ("x-original-", true),
    ("__connect.errors.", false),
    ("__streams.errors.", false),
    ("__dlq.errors.", false),
];
const OTHERS: [&str; 7] = [
    "kafka_dlt-",
    "kafka_exception-",
    "kafka_key-exception-",
    "kafka_deliveryAttempt",
    "retry_topic-",
    "x-exception-",
    "springDeserializerException",
];
/// The first of these names the failure. Spring wraps every exception of a listener in the same one,
/// so its cause comes first. A share group has only a message.
const EXCEPTIONS: [&str; 10] = [
    "kafka_dlt-exception-cause-fqcn",
    "kafka_dlt-exception-fqcn",
    "kafka_dlt-key-exception-fqcn",
    "kafka_exception-cause-fqcn",
    "kafka_exception-fqcn",
    "kafka_key-exception-fqcn",
    "x-exception-fqcn",
    "__connect.errors.exception.class.name",
    "__streams.errors.exception",
    "__dlq.errors.message",
];
const EXCEPTION_BYTES_MAX: usize = 200;

/// Where a record was before it failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    pub topic: String,
    pub partition: Option<i32>,
    pub offset: Option<i64>,
}

/// Spring repeats the headers with each retry topic: the first are those of the original.
pub fn origin(record: &Record<'_>) -> Option<Origin> {
    ORIGINS.iter().find_map(|(prefix, is_binary)| {
        let header = |rest: &str| {
            record
                .headers()
                .find(|(name, _)| name.strip_prefix(prefix.as_bytes()) == Some(rest.as_bytes()))?
                .1
        };
        let number = |rest| {
            if *is_binary {
                signed(header(rest)?)
            } else {
                str::from_utf8(header(rest)?).ok()?.parse().ok()
            }
        };
        let topic = str::from_utf8(header("topic")?)
            .ok()
            .filter(|name| (1..250).contains(&name.len()))?
            .to_owned();
        Some(Origin {
            topic,
            partition: number("partition").and_then(|n| n.try_into().ok()),
            offset: number("offset"),
        })
    })
}

/// Why a dead letter last failed, on one line; `None` for other records.
pub fn exception(record: &Record<'_>) -> Option<String> {
    record.headers().find(|(name, _)| is_diagnostic(name))?;
    let named = EXCEPTIONS.iter().find_map(|wanted| {
        let value = record.headers().filter(|(name, _)| *name == wanted.as_bytes()).last()?.1?;
        let text = String::from_utf8_lossy(value.get(..EXCEPTION_BYTES_MAX).unwrap_or(value));
        Some(text.replace(char::is_control, " ").trim().to_owned()).filter(|text| !text.is_empty())
    });
    named.or_else(|| origin(record).map(|_| "unknown".to_owned()))
}

/// Whether a header is about the failure. A replay leaves those out, or its retries would be used up.
pub fn is_diagnostic(name: &[u8]) -> bool {
    ORIGINS
        .iter()
        .map(|(prefix, _)| prefix)
        .chain(&OTHERS)
        .any(|prefix| name.starts_with(prefix.as_bytes()))
}

/// The value of one of Spring's binary headers.
pub fn decode(name: &[u8], value: &[u8]) -> Option<String> {
    let number = signed(value).filter(|_| is_diagnostic(name) && !name.starts_with(b"__"))?;
    match name.rsplit(|b| *b == b'-').next()? {
        b"timestamp" if (0..1 << 47).contains(&number) => {
            Some(Civil::from_unix_ms(number).to_string())
        }
        b"partition" | b"offset" | b"attempts" | b"kafka_deliveryAttempt" => {
            Some(number.to_string())
        }
        _ => None,
    }
}
