//! The messages of token introspection (RFC 7662), by the rules of Strimzi's
//! `OAuthIntrospectionValidator`. `net/fetch/introspection` carries them.

use serde_json::Value;

use super::{AuthError, Bearer, claims, text};
use crate::config::oauth::{TokenConfig, strimzi::Introspection};

const OTHER_PURPOSES: [&str; 5] = ["refresh", "refresh_token", "offline", "id", "id_token"];

/// The request's body.
pub(crate) fn form(opts: &Introspection, token: &str) -> String {
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.append_pair(&opts.token_parameter, token).finish()
}

/// Whether `response` is a verdict on the token at all, and not, say, a proxy's error page.
pub(crate) fn is_verdict(response: &[u8]) -> bool {
    claims::parse_json(response).is_some_and(|claims| claims["active"].is_boolean())
}

/// The user and the expiry, if the provider's `response` says that the token is valid here.
pub(crate) fn validate(
    response: &[u8],
    opts: &TokenConfig,
    now_ms: i64,
) -> Result<Bearer, AuthError> {
    let claims = claims::parse_json(response).unwrap_or_default();
    if claims["active"] != true {
        return Err(AuthError::Claims("is not active"));
    }
    let expected = opts.introspection().and_then(|opts| opts.token_type.as_deref());
    // RFC 6749, 5.1: the value is case-insensitive.
    if expected.is_some_and(|expected| !has(&claims, "token_type", expected)) {
        return Err(AuthError::Claims("has another token_type than oauth.valid.token.type"));
    }

    let checks_type = opts.strimzi.as_ref().is_some_and(|opts| opts.checks_token_type);
    if (checks_type || expected.is_some()) && has_other_purpose(&claims, expected) {
        return Err(AuthError::Claims(
            "is a refresh token or an ID token, by its token_use or typ",
        ));
    }
    claims::validate(&claims, opts, now_ms)
}

fn has(claims: &Value, name: &str, wanted: &str) -> bool {
    text(claims, name).is_some_and(|value| value.eq_ignore_ascii_case(wanted))
}

/// `token_type` says how a token is presented, so some providers report Bearer for all their tokens.
/// They name the purpose in `token_use` or in `typ`.
fn has_other_purpose(claims: &Value, expected: Option<&str>) -> bool {
    let is_other = |purpose: &&str| !expected.is_some_and(|e| e.eq_ignore_ascii_case(purpose));
    let mut others = OTHER_PURPOSES.into_iter().filter(is_other);
    others.any(|other| has(claims, "token_use", other) || has(claims, "typ", other))
}
