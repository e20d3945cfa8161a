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
const OTHERS: [&str; 6] = [
    "kafka_dlt-",
    "kafka_exception-",
    "kafka_key-exception-",
    "kafka_deliveryAttempt",
    "retry_topic-",
    "x-exception-",
];

/// Where a record was before it failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) topic: String,
    pub(crate) partition: Option<i32>,
    pub(super) offset: Option<i64>,
}

/// Spring repeats the headers with each retry topic: the first are those of the original.
pub(crate) fn origin(record: &Record<'_>) -> Option<Origin> {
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

/// Whether a header is about the failure. A replay leaves those out, or its retries would be used up.
pub(crate) fn is_diagnostic(name: &[u8]) -> bool {
    ORIGINS
        .iter()
        .map(|(prefix, _)| prefix)
        .chain(&OTHERS)
        .any(|prefix| name.starts_with(prefix.as_bytes()))
}

/// The value of one of Spring's binary headers.
pub(super) fn decode(name: &[u8], value: &[u8]) -> Option<String> {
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
