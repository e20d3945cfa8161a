//! Java's properties of clients, as far as they count here. Uses nothing.

use std::{collections::BTreeMap, str::FromStr, time::Duration};

use super::ClientError;
use crate::{admin::credentials, net::Credentials, sensors::Metrics};

/// Keys of Java's clients, and their values.
pub type Properties = BTreeMap<String, String>;

/// Reads properties by their type.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reader<'a>(pub(super) &'a Properties);

impl Reader<'_> {
    /// The value of `key`, or the default.
    ///
    /// # Errors
    /// `Usage`: it is none of this type.
    pub(super) fn get<T: FromStr>(&self, key: &str, default: T) -> Result<T, ClientError> {
        match self.0.get(key).map(|text| text.trim()) {
            None => Ok(default),
            Some(text) => {
                text.parse().map_err(|_| bad(key, text, "Not a valid value for its type"))
            }
        }
    }

    /// A boolean, in any case.
    ///
    /// # Errors
    /// `Usage`: it is neither true nor false.
    pub(super) fn flag(&self, key: &str, default: bool) -> Result<bool, ClientError> {
        let Some(text) = self.0.get(key).map(|text| text.trim()) else { return Ok(default) };
        let parsed = text.to_ascii_lowercase().parse();
        parsed.map_err(|_| bad(key, text, "Expected value to be either true or false"))
    }

    /// A time in milliseconds.
    ///
    /// # Errors
    /// `Usage`: it is none.
    pub(super) fn ms(&self, key: &str, default: u64) -> Result<Duration, ClientError> {
        self.get(key, default).map(Duration::from_millis)
    }

    /// One of some words, in whatever letters.
    ///
    /// # Errors
    /// `Usage`: it is another one.
    pub(super) fn one_of<T: Copy>(
        &self,
        key: &str,
        words: &[(&str, T)],
        default: T,
    ) -> Result<T, ClientError> {
        let Some(text) = self.0.get(key).map(|text| text.trim()) else { return Ok(default) };
        let found = words.iter().find(|(word, _)| word.eq_ignore_ascii_case(text));
        found.map(|(_, value)| *value).ok_or_else(|| {
            let words: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
            bad(key, text, &format!("String must be one of: {}", words.join(", ")))
        })
    }
}

/// The text of Java's `ConfigException`.
pub(super) fn bad(key: &str, value: &str, rule: &str) -> ClientError {
    ClientError::Usage(format!("Invalid value {value} for configuration {key}: {rule}"))
}

/// What all clients have.
#[derive(Debug, Clone)]
pub(super) struct Common {
    pub(super) credentials: Credentials,
    pub(super) servers: String,
    pub(super) client_id: String,
    pub(super) request_timeout: Duration,
    pub(super) retry_backoff: Duration,
    pub(super) metadata_max_age: Duration,
    pub(super) receive_buffer_bytes: Option<u32>,
    /// Whether a metadata request may create the topics that it names.
    pub(super) creates_topics: bool,
    pub(super) metrics: Metrics,
}

impl Common {
    /// `kind` is the prefix of the client's metric groups.
    ///
    /// # Errors
    /// `Usage`: a value is invalid, or needs an unimplemented feature.
    pub(super) fn new(properties: &Properties, kind: &'static str) -> Result<Self, ClientError> {
        let read = Reader(properties);
        let buffer: i64 = read.get("receive.buffer.bytes", -1)?;
        let client_id: String = read.get("client.id", String::new())?;
        Ok(Self {
            creates_topics: kind == "producer" || read.flag("allow.auto.create.topics", true)?,
            metrics: Metrics::new(kind, &client_id),
            credentials: credentials::of_client(properties).map_err(ClientError::Usage)?,
            servers: read.get("bootstrap.servers", String::new())?,
            client_id,
            request_timeout: read.ms("request.timeout.ms", 30_000)?,
            retry_backoff: read.ms("retry.backoff.ms", 100)?,
            metadata_max_age: read.ms("metadata.max.age.ms", 300_000)?,
            receive_buffer_bytes: u32::try_from(buffer).ok().filter(|n| *n > 0),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn booleans_are_read_in_any_case() {
        let all: Properties =
            [("a", "False"), ("b", "TRUE "), ("c", "1")].map(|(k, v)| (k.into(), v.into())).into();
        let read = Reader(&all);
        assert_eq!((read.flag("a", true), read.flag("b", false)), (Ok(false), Ok(true)));
        assert!(read.flag("c", true).unwrap_err().to_string().ends_with("true or false"));
    }

    #[test]
    fn values_are_read_by_their_type() {
        let all: Properties =
            [("a", " 5 "), ("b", "soon"), ("c", "All")].map(|(k, v)| (k.into(), v.into())).into();
        let read = Reader(&all);
        assert_eq!(read.ms("a", 1), Ok(Duration::from_millis(5)));
        assert_eq!(read.get("d", 7), Ok(7));
        assert!(
            read.get("b", 7).unwrap_err().to_string().contains("value soon for configuration b")
        );
        assert_eq!(read.one_of("c", &[("all", -1), ("1", 1)], 0), Ok(-1));
        let error = read.one_of("b", &[("all", -1), ("1", 1)], 0).unwrap_err().to_string();
        assert!(error.ends_with("String must be one of: all, 1"), "{error}");
    }
}
