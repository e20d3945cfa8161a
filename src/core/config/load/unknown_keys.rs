//! The keys of a configuration that are not in the table. DescribeConfigs lists them, as Kafka's does.

use std::collections::BTreeMap;

use super::{key_of, split_listener_prefix};
use crate::config::keys;

/// By key. A value that may be a secret is not kept, and is empty here.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::config) struct UnknownKeys(BTreeMap<String, String>);

impl UnknownKeys {
    pub(super) fn of(given: &BTreeMap<&str, &str>) -> Self {
        let echo = |(name, value): (&&str, &&str)| {
            let value = match keys::typed_key(split_listener_prefix(name).1) {
                Some(key) if !key.is_sensitive() => value.trim(),
                // It may be a line of a private key that lacks its backslash.
                None if value.trim_matches(['=', ' ']).is_empty() => return None,
                _ => "",
            };
            Some(((*name).to_owned(), value.to_owned()))
        };
        Self(given.iter().filter(|(name, _)| key_of(name).is_none()).filter_map(echo).collect())
    }

    pub(in crate::config) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub(in crate::config) fn get(&self, name: &str) -> Option<&String> {
        self.0.get(name)
    }
}
