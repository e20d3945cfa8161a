//! What is worth a warning in a configuration that is valid.

use std::fmt;

use super::Origin;

/// Prints as one line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    /// The key and its origin, if the warning is about one setting.
    setting: Option<(String, Origin)>,
    text: String,
}

impl Warning {
    /// A warning about `key`, whose line begins with `origin`.
    pub(in crate::config) fn about(key: &str, origin: &Origin, text: &str) -> Self {
        Self { setting: Some((key.to_owned(), origin.clone())), text: format!("{origin}: {text}") }
    }

    /// Whether it is about a setting whose key starts with `prefix`.
    #[must_use]
    pub fn has_key_prefix(&self, prefix: &str) -> bool {
        self.setting.as_ref().is_some_and(|(key, _)| key.starts_with(prefix))
    }

    /// Where its setting was given.
    #[must_use]
    pub fn origin(&self) -> Option<&Origin> {
        self.setting.as_ref().map(|(_, origin)| origin)
    }
}

impl From<String> for Warning {
    fn from(text: String) -> Self {
        Self { setting: None, text }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The lines of `warnings`.
#[must_use]
pub fn lines(warnings: &[Warning]) -> Vec<String> {
    warnings.iter().map(ToString::to_string).collect()
}
