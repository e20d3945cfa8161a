//! The messages of token introspection (RFC 7662), by the rules of Strimzi's
//! `OAuthIntrospectionValidator`. `net/fetch/introspection` carries them.

use super::{Bearer, Refused, claims, text};
use crate::config::oauth::{TokenTerms, strimzi::Introspection};

/// The request's body.
pub(crate) fn form(terms: &Introspection, token: &str) -> String {
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.append_pair(&terms.token_parameter, token).finish()
}

/// Whether `response` is a verdict on the token at all, and not, say, a proxy's error page.
pub(crate) fn is_verdict(response: &[u8]) -> bool {
    claims::parse_json(response).is_some_and(|claims| claims["active"].is_boolean())
}

/// The user and the expiry, if the provider's `response` says that the token is valid here.
pub(crate) fn validate(
    response: &[u8],
    terms: &TokenTerms,
    now_ms: i64,
) -> Result<Bearer, Refused> {
    let claims = claims::parse_json(response).unwrap_or_default();
    if claims["active"] != true {
        return Err(Refused::Claims("is not active"));
    }
    let expected = terms.introspection().and_then(|terms| terms.token_type.as_deref());
    if expected.is_some_and(|expected| text(&claims, "token_type") != Some(expected)) {
        return Err(Refused::Claims("has another token_type than oauth.valid.token.type"));
    }
    claims::validate(&claims, terms, now_ms)
}
