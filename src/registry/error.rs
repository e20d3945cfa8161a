//! The errors of the REST API, with Confluent's codes. Clients act on them.

use serde_json::json;

pub(crate) const BAD_REQUEST: u32 = 400;
pub(crate) const FORBIDDEN: u32 = 40301;
pub(crate) const NO_ROUTE: u32 = 404;
pub(crate) const NO_SUBJECT: u32 = 40401;
pub(crate) const NO_VERSION: u32 = 40402;
pub(crate) const NO_SCHEMA: u32 = 40403;
pub(crate) const SUBJECT_DELETED: u32 = 40404;
pub(crate) const SUBJECT_NOT_DELETED: u32 = 40405;
pub(crate) const VERSION_DELETED: u32 = 40406;
pub(crate) const VERSION_NOT_DELETED: u32 = 40407;
pub(crate) const NO_CONFIG: u32 = 40408;
pub(crate) const NO_MODE: u32 = 40409;
pub(crate) const WRONG_METHOD: u32 = 405;
pub(crate) const INCOMPATIBLE: u32 = 409;
pub(crate) const INVALID_SCHEMA: u32 = 42201;
pub(crate) const INVALID_VERSION: u32 = 42202;
pub(crate) const INVALID_CONFIG: u32 = 42203;
pub(crate) const INVALID_MODE: u32 = 42204;
pub(crate) const REFERENCED: u32 = 42206;
pub(crate) const INVALID_SUBJECT: u32 = 42208;
pub(crate) const INVALID_RULES: u32 = 42210;
pub(crate) const CONTEXT_NOT_EMPTY: u32 = 42211;
pub(crate) const THROTTLED: u32 = 42901;

/// A response other than 200.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// It begins with the HTTP status.
    pub code: u32,
    /// The cause and the fix.
    pub message: String,
}

impl Error {
    /// The mode or the state of the topic forbids the write.
    pub const NOT_PERMITTED: u32 = 42205;
    /// The schema or its record is too large, or there is no space for it.
    pub const TOO_LARGE: u32 = 42209;
    /// The topic cannot be read or written. Clients retry.
    pub const STORE: u32 = 50001;
    /// It is unknown whether a write was applied.
    pub(crate) const TIMEOUT: u32 = 50002;

    /// An error with this code.
    pub fn new(code: u32, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// The HTTP status.
    #[must_use]
    pub const fn status(&self) -> u16 {
        (if self.code < 1000 { self.code } else { self.code / 100 }) as u16
    }

    /// The body. Older Java clients fail on any further field.
    #[must_use]
    pub fn to_json(&self) -> String {
        json!({"error_code": self.code, "message": self.message}).to_string()
    }
}

pub(crate) fn fail<T>(code: u32, message: impl Into<String>) -> Result<T, Error> {
    Err(Error::new(code, message))
}
