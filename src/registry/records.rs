//! The records of `_schemas`. Compaction compares the bytes of keys, so ours are Confluent's exactly.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::base::Offset;

/// The subject of a counter's `NOOP` record, before its context.
const COUNTER: &str = "__vltava_ids";

/// A key and a value, or a tombstone.
pub(crate) type Record = (Vec<u8>, Option<String>);

/// What a record is about. The empty subject is the default context.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Schema(String, i32),
    Setting(Setting, String),
    DeleteSubject(String),
    ClearSubject(String),
    Counter(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Setting {
    Config,
    Mode,
}

/// The highest id that a context has given.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Counter {
    pub(crate) id: i32,
    /// Of the log at that time.
    pub(crate) lineage: Option<String>,
    /// How often the log may have lost ids by then.
    pub(crate) skips: i32,
    /// The sum of the ids of all counters with these `skips`. Older versions do not write it.
    pub(crate) total: Option<i64>,
}

#[derive(Deserialize)]
struct StoredKey {
    keytype: String,
    subject: Option<String>,
    version: Option<i32>,
    /// The offset that Redpanda expected. A record at another has lost a race.
    seq: Option<Offset>,
}

impl Key {
    /// `None` for a record that has no effect. `offset` is `None` for a tombstone.
    pub(crate) fn parse(bytes: &[u8], offset: Option<Offset>) -> serde_json::Result<Option<Self>> {
        let StoredKey { keytype, subject, version, seq } = serde_json::from_slice(bytes)?;
        let subject = subject.unwrap_or_default();
        Ok(match keytype.as_str() {
            _ if seq.zip(offset).is_some_and(|(seq, offset)| seq != offset) => None,
            "SCHEMA" => version.map(|version| Self::Schema(subject, version)),
            "CONFIG" => Some(Self::Setting(Setting::Config, subject)),
            "MODE" => Some(Self::Setting(Setting::Mode, subject)),
            "DELETE_SUBJECT" => Some(Self::DeleteSubject(subject)),
            "CLEAR_SUBJECT" => Some(Self::ClearSubject(subject)),
            "NOOP" => subject.strip_prefix(COUNTER).map(|context| Self::Counter(context.into())),
            _ => None,
        })
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let (keytype, subject) = match self {
            Self::Schema(subject, _) => ("SCHEMA", subject.clone()),
            Self::Setting(Setting::Config, subject) => ("CONFIG", subject.clone()),
            Self::Setting(Setting::Mode, subject) => ("MODE", subject.clone()),
            Self::DeleteSubject(subject) => ("DELETE_SUBJECT", subject.clone()),
            Self::ClearSubject(subject) => ("CLEAR_SUBJECT", subject.clone()),
            Self::Counter(context) => ("NOOP", [COUNTER, context].concat()),
        };
        let subject = Value::from(Some(subject).filter(|subject| !subject.is_empty()));
        let rest = match self {
            Self::Schema(_, version) => &format!(r#""version":{version},"magic":1"#),
            _ => r#""magic":0"#,
        };
        format!(r#"{{"keytype":"{keytype}","subject":{subject},{rest}}}"#).into_bytes()
    }
}
