//! Audit lines and counters for failed authentication and denied operations; `server/audit` logs changes.
//! The counters belong to the process, as the log does.

use std::{
    collections::BTreeMap,
    fmt::Display,
    net::IpAddr,
    sync::{Mutex, MutexGuard, PoisonError},
};

use super::{
    authorizer::{Decision, Requester},
    scram,
};
use crate::{
    config::sasl::Mechanism,
    metadata::acls::{Operation, ResourceKind},
};

/// Below `telemetry::AUDIT`, whose level applies.
const AUTHENTICATION: &str = "vltava::audit::authentication";
/// Operators raise the level of this target to collect input for `acls learn`.
const AUTHORIZATION: &str = "vltava::server::guard";
/// Longer text from a client is truncated.
const TEXT_CHARS_MAX: usize = 1024;

/// Totals since the start.
#[derive(Debug, Clone)]
pub struct Totals {
    /// Failed authentications, by listener.
    pub failures: BTreeMap<String, u64>,
    /// Denied operations, by resource type.
    pub denials: BTreeMap<ResourceKind, u64>,
}

fn lock_totals() -> MutexGuard<'static, Totals> {
    static TOTALS: Mutex<Totals> =
        Mutex::new(Totals { failures: BTreeMap::new(), denials: BTreeMap::new() });
    TOTALS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The current totals.
#[must_use]
pub fn totals() -> Totals {
    lock_totals().clone()
}

/// Bounds a client's text, and escapes what could pass for another line, for a field (`a="b"`), or for a
/// decision of the authorizer (`Principal = …`), from which `acls learn` proposes ACLs.
#[must_use]
pub fn sanitize(text: &str) -> String {
    let (mut out, mut chars) = (String::new(), text.chars());
    for _ in 0..TEXT_CHARS_MAX {
        match chars.next() {
            None => return out,
            Some('=') if chars.as_str().starts_with([' ', '"']) => out.extend('='.escape_unicode()),
            // Line separators and bidirectional overrides act like control characters.
            Some(c @ ('\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')) => {
                out.extend(c.escape_unicode())
            }
            Some(c) if c.is_control() => out.extend(c.escape_debug()),
            Some(c) => out.push(c),
        }
    }
    out.extend(chars.next().map(|_| '…'));
    out
}

/// What a client has claimed so far in an authentication.
#[derive(Debug, Clone, Default)]
pub struct Attempt {
    /// The SASL mechanism, or the console's method.
    pub mechanism: Option<&'static str>,
    /// The user name, which is not verified.
    pub user: Option<String>,
}

impl Attempt {
    /// Notes the user that the first SASL message names.
    pub fn observe(&mut self, mechanism: Mechanism, message: &[u8]) {
        if self.mechanism.replace(mechanism.name()).is_some() {
            return;
        }
        self.user = match mechanism {
            // In a malformed message any part may be the password.
            Mechanism::Plain => match message.splitn(4, |b| *b == 0).collect::<Vec<_>>()[..] {
                [_, user, [_, ..]] => Some(String::from_utf8_lossy(user).into_owned()),
                _ => None,
            },
            Mechanism::ScramSha256 | Mechanism::ScramSha512 => {
                scram::ClientFirst::read(message).ok().map(|client_first| client_first.user)
            }
            Mechanism::OauthBearer | Mechanism::Gssapi => None,
        };
    }

    /// Logs and counts its failure. `reason` must hold no credential.
    pub fn log_failure(&self, listener: &str, peer: IpAddr, reason: &str) {
        let principal = self.user.as_ref().map(|user| format!("User:{}", sanitize(user)));
        let message = count_failure(listener, peer, reason);
        let mechanism = self.mechanism;
        tracing::info!(target: AUTHENTICATION, listener, mechanism, principal, "{message}");
    }
}

/// Logs and counts a failed TLS handshake.
pub(crate) fn log_handshake_failure(listener: &str, peer: IpAddr, reason: &str) {
    let message = count_failure(listener, peer, &format!("SSL handshake failed: {reason}"));
    tracing::warn!(target: AUTHENTICATION, listener, mechanism = "SSL", "{message}");
}

/// Returns the message, in the words of Kafka's `Selector`.
fn count_failure(listener: &str, peer: IpAddr, reason: &str) -> String {
    *lock_totals().failures.entry(listener.to_owned()).or_default() += 1;
    format!("Failed authentication with /{} ({})", peer.to_canonical(), sanitize(reason))
}

/// Counts a denial that the caller logs itself.
pub fn count_denial(kind: ResourceKind) {
    *lock_totals().denials.entry(kind).or_default() += 1;
}

/// Logs a decision as Kafka's authorizer does, and counts it if it is a denial.
pub fn log_decision(
    Requester { principal, host }: Requester<'_>,
    (operation, kind, name): (Operation, ResourceKind, &str),
    request: &dyn Display,
    Decision { allowed, why }: &Decision,
) {
    let line = |verdict: &str| {
        format!(
            "Principal = {} is {verdict} operation = {operation} from host = {host} on resource = \
             {}:LITERAL:{} for request = {request} with resourceRefCount = 1 based on rule {why}",
            sanitize(&principal.to_string()),
            kind.log_name(),
            sanitize(name),
        )
    };
    if *allowed {
        tracing::debug!(target: AUTHORIZATION, "{}", line("Allowed"));
    } else {
        count_denial(kind);
        tracing::info!(target: AUTHORIZATION, "{}", line("Denied"));
    }
}
