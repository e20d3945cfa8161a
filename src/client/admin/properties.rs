//! What a client's file (`--command-config`) says, as far as these tools heed it.

use std::{collections::BTreeMap, path::Path, time::Duration};

use super::credentials;
use crate::net::Credentials;

/// Properties of a client (`--command-config`), of which these count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientProperties {
    /// The file's keys and values.
    pub all: BTreeMap<String, String>,
    pub(super) credentials: Credentials,
    pub(super) client_id: String,
    pub(super) request_timeout: Duration,
    pub(super) api_timeout: Duration,
    pub(super) retry_backoff: Duration,
}

impl ClientProperties {
    /// Reads the file, if one is given.
    ///
    /// # Errors
    /// One line: the file cannot be read, or a value is none.
    pub fn read(file: Option<&Path>) -> Result<Self, String> {
        Self::of(file.map(crate::files::read_properties).transpose()?.unwrap_or_default())
    }

    /// As [`Self::read`], of what the file would say.
    ///
    /// # Errors
    /// As there.
    pub fn of(all: BTreeMap<String, String>) -> Result<Self, String> {
        let ms = |key: &str, default: u64| match all.get(key) {
            None => Ok(Duration::from_millis(default)),
            Some(text) => text.trim().parse().map(Duration::from_millis).map_err(|_| {
                format!("Invalid value {text} for configuration {key}: Not a number of ms")
            }),
        };
        Ok(Self {
            credentials: credentials::of_client(&all)?,
            client_id: all.get("client.id").cloned().unwrap_or_else(|| "adminclient-1".to_owned()),
            request_timeout: ms("request.timeout.ms", 30_000)?,
            api_timeout: ms("default.api.timeout.ms", 60_000)?,
            retry_backoff: ms("retry.backoff.ms", 100)?,
            all,
        })
    }

    /// With `credentials` in place of those that the file names.
    pub fn coming_in(mut self, credentials: Credentials) -> Self {
        self.credentials = credentials;
        self
    }

    /// How it comes in.
    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// With `ms` for each request, as tools have it that take `--timeout`.
    pub fn within(mut self, ms: u64) -> Self {
        self.api_timeout = Duration::from_millis(ms);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_that_cannot_be_served_are_refused() {
        let of = |key: &str, value: &str| {
            ClientProperties::of(BTreeMap::from([(key.to_owned(), value.to_owned())]))
        };
        assert!(of("security.protocol", "TLS").unwrap_err().contains("security.protocol"));
        assert!(of("request.timeout.ms", "soon").unwrap_err().contains("request.timeout.ms"));
        assert_eq!(of("client.id", "me").unwrap().client_id, "me");
    }
}
