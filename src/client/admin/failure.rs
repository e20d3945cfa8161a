//! Which errors of a request are worth another attempt.

use super::AdminError;
use crate::net::NetError;

/// Why one attempt failed.
pub(super) enum Failure {
    /// Trying again, or another node, can help.
    Passing(String),
    Final(AdminError),
}

impl Failure {
    pub(super) fn of(error: NetError) -> Self {
        // That is all that a SASL listener does about a client without credentials.
        let was_closed = matches!(&error, NetError::Broken { source, .. }
            if source.kind() == std::io::ErrorKind::UnexpectedEof);

        match error.authentication() {
            Some(class) => Self::Final(AdminError::NotLetIn { class, why: error.to_string() }),
            None if was_closed => Self::Passing(format!(
                "{error} (the node has stopped, or its listener needs SASL or TLS: check \
                 security.protocol)"
            )),
            None => Self::Passing(error.to_string()),
        }
    }
}
