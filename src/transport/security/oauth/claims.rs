//! Validation of a token's claims, by the rules of Kafka's two validators or of Strimzi's.
//!
//! Kafka's rules for signed tokens require `exp` and `iat`, and allow the configured skew for `exp`
//! and `nbf`; `iat` may be in the future, but not after `exp`. Under Strimzi's rules, `exp` has no
//! skew and `iat` is optional.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{AuthError, Bearer, text};
use crate::config::oauth::{
    TokenConfig,
    strimzi::{StrimziConfig, UsernameClaim},
};

/// Strimzi ignores `nbf` and has no option for clock skew. RFC 7519 requires the check, so it is made
/// with Kafka's default skew.
const STRIMZI_NBF_SKEW_MS: i64 = 30_000;

const NO_SUBJECT: AuthError = AuthError::Claims("has no claim with a user name");

/// A time in milliseconds since the Unix epoch; claims have seconds, perhaps with a fraction.
pub(super) fn time(claims: &Value, name: &str) -> Option<i64> {
    let seconds = claims.get(name)?.as_f64().filter(|s| (0.0..1e12).contains(s))?;
    Some((seconds * 1000.0) as i64)
}

/// The elements of an array, or the value itself.
fn elements<'a>(claims: &'a Value, name: &str) -> &'a [Value] {
    match claims.get(name) {
        None | Some(Value::Null) => &[],
        Some(Value::Array(all)) => all,
        Some(one) => std::slice::from_ref(one),
    }
}

/// Java's `String.trim`. Rust's also removes Unicode spaces, which would give two subjects one principal.
fn trim(text: &str) -> &str {
    text.trim_matches(|c| c <= ' ')
}

/// A registered claim of the wrong type must not count as absent (RFC 7519, section 4.1).
fn check_types(claims: &Value) -> Result<(), AuthError> {
    let given = |name: &str| claims.get(name).filter(|value| !value.is_null());
    if ["nbf", "iat"].iter().any(|name| given(name).is_some() && time(claims, name).is_none()) {
        return Err(AuthError::Token("nbf or iat is not a time in seconds"));
    }
    let others = ["iss", "sub", "jti"].into_iter().filter_map(given);
    if !elements(claims, "aud").iter().chain(others).all(Value::is_string) {
        return Err(AuthError::Token("aud, iss, sub or jti is not a string"));
    }
    Ok(())
}

/// The user and the expiry, if the claims are valid now.
pub(super) fn validate(
    claims: &Value,
    opts: &TokenConfig,
    now_ms: i64,
) -> Result<Bearer, AuthError> {
    check_types(claims)?;
    let expires = check_times(claims, opts, now_ms)?;
    check_audience(claims, opts)?;
    if opts.issuer.as_deref().is_some_and(|issuer| text(claims, "iss") != Some(issuer)) {
        return Err(AuthError::Claims("is from another issuer (iss)"));
    }
    if let Some(strimzi) = &opts.strimzi {
        check_token_type(claims, strimzi)?;
        return Ok((username(claims, &strimzi.usernames)?, expires));
    }
    let subject = text(claims, &opts.subject).map(trim).filter(|name| !name.is_empty());
    let subject = subject.ok_or(NO_SUBJECT)?;
    check_scopes(claims, opts)?;
    Ok((subject.to_owned(), expires))
}

/// Returns the expiry.
fn check_times(claims: &Value, opts: &TokenConfig, now_ms: i64) -> Result<i64, AuthError> {
    let is_signed = opts.keys.is_some();
    // The validators of signed tokens drop fractions of a second.
    let time = |name| time(claims, name).map(|ms| if is_signed { ms - ms % 1000 } else { ms });
    let skew = i64::try_from(opts.skew.as_millis()).unwrap_or(i64::MAX);
    let expires = time("exp").ok_or(AuthError::Claims("has no expiry (exp)"))?;
    if now_ms.saturating_sub(skew) >= expires {
        return Err(AuthError::Claims("has expired"));
    }
    let nbf_skew = if opts.strimzi.is_some() { STRIMZI_NBF_SKEW_MS } else { skew };
    if time("nbf").is_some_and(|at| at > now_ms.saturating_add(nbf_skew) || at > expires) {
        return Err(AuthError::Claims("is not valid yet (nbf)"));
    }
    if opts.strimzi.is_some() {
        return Ok(expires);
    }
    match time("iat") {
        None if is_signed => Err(AuthError::Claims("has no issue time (iat)")),
        Some(at) if at > expires => Err(AuthError::Claims("expires before its issue time (iat)")),
        // Only the unsecured validator compares it with the clock.
        Some(at) if !is_signed && at > now_ms.saturating_add(skew) => {
            Err(AuthError::Claims("was issued in the future (iat)"))
        }
        _ => Ok(expires),
    }
}

fn check_audience(claims: &Value, opts: &TokenConfig) -> Result<(), AuthError> {
    let is_expected = |name: &str| opts.audience.iter().any(|expected| expected == name);
    let matches = match text(claims, "aud") {
        // Strimzi reads a string as a list.
        Some(names) if opts.strimzi.is_some() => names.split(' ').any(is_expected),
        _ => elements(claims, "aud").iter().filter_map(Value::as_str).any(is_expected),
    };
    match matches || opts.audience.is_empty() {
        true => Ok(()),
        false => Err(AuthError::Claims("is for another audience (aud)")),
    }
}

fn check_scopes(claims: &Value, opts: &TokenConfig) -> Result<(), AuthError> {
    let scopes = elements(claims, &opts.scopes);
    // Kafka ignores a claim that is neither a string nor an array (`ClaimValidationUtils`).
    let is_list = claims.get(&opts.scopes).is_some_and(|v| v.is_string() || v.is_array());
    if opts.keys.is_some() && is_list {
        let names = scopes.iter().filter_map(Value::as_str).map(trim);
        let distinct: BTreeSet<_> = names.filter(|name| !name.is_empty()).collect();
        if distinct.len() < scopes.len() {
            return Err(AuthError::Token("a scope is empty, repeated or not a string"));
        }
    }
    match opts.required.iter().all(|required| scopes.iter().any(|scope| scope == required)) {
        true => Ok(()),
        false => Err(AuthError::Scope),
    }
}

/// Keeps ID tokens and refresh tokens out, which Keycloak signs with the same keys.
fn check_token_type(claims: &Value, opts: &StrimziConfig) -> Result<(), AuthError> {
    let token_type = claims.get("typ").or_else(|| claims.get("token_type"));
    match !opts.checks_token_type || token_type.is_some_and(|name| name == "Bearer") {
        true => Ok(()),
        false => Err(AuthError::Claims(
            "has no claim typ or token_type with the value Bearer; if the provider sets neither, \
             use oauth.check.access.token.type=false",
        )),
    }
}

/// The first of `candidates` that has a value (Strimzi's `PrincipalExtractor`).
fn username(claims: &Value, candidates: &[UsernameClaim]) -> Result<String, AuthError> {
    for claim in candidates {
        let name = match claim.path.iter().try_fold(claims, |object, name| object.get(name)) {
            None | Some(Value::Array(_) | Value::Object(_)) => continue,
            Some(Value::String(name)) if claim.is_json_path => trim(name).to_owned(),
            Some(Value::String(name)) => name.clone(),
            Some(Value::Number(id)) if !id.is_f64() => id.to_string(),
            // Strimzi would make a user of "null" or "true", so the fallback must not apply.
            Some(_) => return Err(NO_SUBJECT),
        };
        if !name.is_empty() {
            return Ok(format!("{}{name}", claim.prefix));
        }
    }
    Err(NO_SUBJECT)
}

/// Parses a token's header or claims. As in Kafka, an object must not repeat a name: the issuer and the
/// broker could read different values.
pub(super) fn parse_json(text: &[u8]) -> Option<Value> {
    fn count_members(value: &Value) -> usize {
        match value {
            Value::Object(members) => members.values().map(|v| 1 + count_members(v)).sum(),
            Value::Array(items) => items.iter().map(count_members).sum(),
            _ => 0,
        }
    }
    let value = serde_json::from_slice(text).ok()?;
    // In valid JSON each member has exactly one colon outside of strings.
    let (mut colons, mut is_in_string, mut bytes) = (0, false, text.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b':' if !is_in_string => colons += 1,
            _ => {}
        }
    }
    (colons == count_members(&value)).then_some(value)
}
