//! The requester, as in Kafka (`KafkaPrincipal`): a type and a name, such as `User:alice`.

use std::{fmt, str::FromStr, sync::Arc};

/// The type of everyone who is no group or role of somebody's own authenticator.
pub const USER: &str = "User";

/// Who sent a request, or whom a rule is about.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    /// The type; `User` for all that log in here.
    pub kind: Arc<str>,
    /// The name; may hold any character.
    pub name: Arc<str>,
}

impl Principal {
    /// The user of that name.
    pub fn user(name: impl Into<Arc<str>>) -> Self {
        Self { kind: USER.into(), name: name.into() }
    }

    /// Who did not say who they are.
    #[must_use]
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

/// A text that names no principal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected a string in format principalType:principalName but got {0}")]
pub struct NoPrincipal(String);

impl FromStr for Principal {
    type Err = NoPrincipal;

    /// The first colon ends the type (`SecurityUtils.parseKafkaPrincipal`).
    fn from_str(text: &str) -> Result<Self, NoPrincipal> {
        let (kind, name) = text.split_once(':').ok_or_else(|| NoPrincipal(text.to_owned()))?;
        Ok(Self { kind: kind.into(), name: name.into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_colon_ends_the_type() {
        let dn = "User:CN=a:b,O=c";
        let principal: Principal = dn.parse().unwrap();
        assert_eq!((&*principal.kind, &*principal.name), ("User", "CN=a:b,O=c"));
        assert_eq!(principal.to_string(), dn);
        assert!("alice".parse::<Principal>().is_err());
    }
}
