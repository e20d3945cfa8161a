//! OAUTHBEARER (RFC 7628): a token that somebody issued says who comes, and for how long
//! (`OAuthBearerSaslServer`, `BrokerJwtValidator`). Signatures are checked by the keys that the issuer
//! publishes (RFC 7517, 7518).
//!
//! Not a JWT crate: the choice of the key and the checks of the claims must be Kafka's or
//! Strimzi's. The signature algorithms are a library's.

use std::collections::BTreeMap;

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use serde_json::Value;

pub use self::keys::KeySet;
use self::{claims::time, keys::ShortRsa};
use crate::config::oauth::{TokenClient, TokenConfig, strimzi::StrimziConfig};

mod claims;
pub(crate) mod introspection;
mod keys;
#[cfg(test)]
mod validation_test;

/// Why a token does not do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// The message is none of OAUTHBEARER.
    #[error("Invalid OAUTHBEARER client first message{0}")]
    Malformed(&'static str),
    /// Acting for somebody else is not offered.
    #[error("the authorization ID differs from the authenticated user")]
    ForAnother,
    /// A token that is none.
    #[error("the token is malformed: {0}")]
    Token(&'static str),
    /// It was signed by a key that is not known.
    #[error("the token is signed by unknown key {0:?}")]
    UnknownKey(String),
    /// It was changed, or signed by somebody else.
    #[error("the token's signature is invalid")]
    Signature,
    /// It is not for us, not yet or no longer good.
    #[error("the token {0}")]
    Claims(&'static str),
    /// It lacks a scope.
    #[error("the token lacks a required scope")]
    Scope,
}

impl AuthError {
    /// What the client is sent about it, as JSON (RFC 7628, section 3.2.2); `None` where it is sent
    /// nothing.
    #[must_use]
    pub const fn status(&self) -> Option<&'static str> {
        match self {
            Self::Malformed(_) | Self::ForAnother => None,
            Self::Scope => Some(r#"{"status":"insufficient_scope"}"#),
            _ => Some(r#"{"status":"invalid_token"}"#),
        }
    }

    /// Whether a newer JWKS could change the outcome. A provider that rotates a key without changing
    /// its id, or that uses no ids, causes a wrong signature.
    #[must_use]
    pub(crate) const fn suggests_new_key(&self) -> bool {
        matches!(self, Self::UnknownKey(_) | Self::Signature)
    }
}

/// Who a token speaks for, and until when, in milliseconds since the Unix epoch.
pub type Bearer = (String, i64);

fn text<'a>(value: &'a Value, field: &str) -> Option<&'a str> {
    value.get(field)?.as_str()
}

/// The token of the client's message, and for whom it wants to act.
///
/// # Errors
/// `Malformed`.
pub(crate) fn token_of(message: &[u8]) -> Result<(&str, &str), AuthError> {
    let malformed = || AuthError::Malformed("");
    let message = str::from_utf8(message).map_err(|_| malformed())?;
    let (header, pairs) = message.split_once('\x01').ok_or_else(malformed)?;
    let acts_for = header.strip_prefix("n,").and_then(|rest| rest.strip_suffix(','));
    let acts_for = match acts_for.ok_or_else(malformed)? {
        "" => "",
        named => named.strip_prefix("a=").ok_or_else(malformed)?,
    };
    let pairs = pairs.strip_suffix("\x01\x01").ok_or_else(malformed)?;
    let mut token = None;
    for pair in pairs.split('\x01') {
        let (key, value) = pair.split_once('=').ok_or_else(malformed)?;
        if key.is_empty() || !key.bytes().all(|b| b.is_ascii_alphabetic()) {
            return Err(malformed());
        }
        if key == "auth" {
            token = Some(value);
        }
    }
    let value = token.ok_or(AuthError::Malformed(": 'auth' not specified"))?;
    let (scheme, token) =
        value.split_once(' ').ok_or(AuthError::Malformed(": invalid 'auth' format"))?;
    if !scheme.eq_ignore_ascii_case("bearer") {
        return Err(AuthError::Malformed(": the scheme is not Bearer"));
    }
    Ok((acts_for, token.trim_start()))
}

/// Checks a token: who it speaks for. `keys` are those of its issuer.
///
/// # Errors
/// Why it does not do.
pub fn check(
    token: &str,
    opts: &TokenConfig,
    keys: &KeySet,
    now_ms: i64,
) -> Result<Bearer, AuthError> {
    // Such options have no keys, which below would mean that no signature is needed.
    if opts.introspection().is_some() {
        return Err(AuthError::Token("it is too long for introspection"));
    }
    let keys = opts.keys.is_some().then_some(keys);
    let jwt = decode(token, keys, opts.strimzi.as_ref(), ShortRsa::Rejected, now_ms)?;
    claims::validate(&jwt.claims, opts, now_ms)
}

/// The content of a JWT.
pub struct Jwt {
    /// The JOSE header.
    pub header: Value,
    /// None of them has been validated.
    pub claims: Value,
}

/// The content of a token that one of `keys` has signed. The caller must validate the claims.
/// Unlike [`check`], it accepts RSA keys of under 2,048 bits.
///
/// # Errors
/// It is malformed, or has no such signature.
pub fn verify_signature(token: &str, keys: &KeySet, now_ms: i64) -> Result<Jwt, AuthError> {
    decode(token, Some(keys), None, ShortRsa::Accepted, now_ms)
}

/// Without `keys`, the token must be unsigned.
fn decode(
    token: &str,
    keys: Option<&KeySet>,
    strimzi: Option<&StrimziConfig>,
    short_rsa: ShortRsa,
    now_ms: i64,
) -> Result<Jwt, AuthError> {
    let parts: Vec<&str> = token.split('.').collect();
    let [header, claims, signature] = parts[..] else {
        return Err(AuthError::Token("expected three parts"));
    };
    let json = |part: &str| -> Option<Value> {
        claims::parse_json(&URL_SAFE_NO_PAD.decode(part.trim_end_matches('=')).ok()?)
    };
    let fields = json(header)
        .ok_or(AuthError::Token("its header is not valid JSON, or has a duplicate name"))?;
    // No extension is implemented, so none may be critical (RFC 7515, section 4.1.11).
    if fields.get("crit").is_some() {
        return Err(AuthError::Token("its header has critical extensions (crit)"));
    }
    let algorithm = text(&fields, "alg").unwrap_or_default();
    if let Some(keys) = keys {
        let is_text = |name: &&str| fields.get(name).is_none_or(|v| v.is_string() || v.is_null());
        if !["kid", "cty", "x5t", "x5t#S256"].iter().all(is_text) {
            return Err(AuthError::Token("kid, cty or a thumbprint in its header is not a string"));
        }
        let content_type = text(&fields, "cty").unwrap_or_default().to_ascii_lowercase();
        if matches!(content_type.as_str(), "jwt" | "application/jwt") {
            return Err(AuthError::Token("nested tokens (cty) are not supported"));
        }
        let key = match strimzi {
            None => keys.select(&fields)?,
            Some(strimzi) => keys.select_as_strimzi(&fields, strimzi, now_ms)?,
        };
        let proof = URL_SAFE_NO_PAD.decode(signature).map_err(|_| AuthError::Signature)?;
        let signed = token.len() - signature.len() - 1;
        key.verify(algorithm, &token.as_bytes()[..signed], &proof, short_rsa)?;
    } else if algorithm != "none" || !signature.is_empty() {
        return Err(AuthError::Token(
            "it is signed, but this listener accepts only unsigned tokens",
        ));
    }
    let claims = json(claims)
        .ok_or(AuthError::Token("its claims are not valid JSON, or have a duplicate name"))?;
    Ok(Jwt { header: fields, claims })
}

/// The claims of a JWT that has been verified.
#[must_use]
pub(crate) fn claims_of(token: &str) -> Option<Value> {
    let part = token.split('.').nth(1)?.trim_end_matches('=');
    claims::parse_json(&URL_SAFE_NO_PAD.decode(part).ok()?)
}

/// A client's message with `token`.
#[must_use]
pub fn message(token: &str) -> Vec<u8> {
    format!("n,,\x01auth=Bearer {token}\x01\x01").into_bytes()
}

/// A token that nobody signed, for listeners that take such (`OAuthBearerUnsecuredLoginCallbackHandler`).
#[must_use]
pub fn unsigned(claims: &BTreeMap<String, Value>) -> String {
    let claims = serde_json::to_vec(claims).unwrap_or_default();
    let encode = |part: &[u8]| URL_SAFE_NO_PAD.encode(part);
    format!("{}.{}.", encode(br#"{"alg":"none"}"#), encode(&claims))
}

/// What a client sends to whoever issues tokens: the header `Authorization`, and a form (RFC 6749,
/// section 4.4.2).
#[must_use]
pub fn request(client: &TokenClient) -> (String, String) {
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.append_pair("grant_type", "client_credentials");
    if let Some(scope) = &client.scope {
        form.append_pair("scope", scope);
    }
    if let Some(audience) = &client.audience {
        form.append_pair("audience", audience);
    }
    let authorize = if client.is_encoded { client_authorization } else { basic_authorization };
    (authorize(&client.id, client.secret.expose()), form.finish())
}

/// HTTP Basic authentication of an OAuth client, which encodes both parts (RFC 6749, section 2.3.1).
#[must_use]
pub fn client_authorization(id: &str, secret: &str) -> String {
    let encode = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    basic_authorization(&encode(id), &encode(secret))
}

/// The value of an `Authorization` header for HTTP Basic authentication.
#[must_use]
pub fn basic_authorization(id: &str, secret: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{id}:{secret}")))
}

/// The token in the response to that, and when it ends, in milliseconds since the Unix epoch.
///
/// # Errors
/// There is none.
pub(crate) fn granted(response: &[u8]) -> Result<(String, i64), String> {
    let response: Value =
        serde_json::from_slice(response).map_err(|_| "the response is not JSON")?;
    // As `JwtResponseParser` looks for it.
    let token = ["access_token", "id_token"].into_iter().find_map(|field| text(&response, field));
    issued(token.ok_or("the response has no access_token")?)
}

/// A token that is not a JWT and its lifetime in milliseconds, if the response has both.
pub(crate) fn granted_opaque(response: &[u8]) -> Option<(String, i64)> {
    let response: Value = serde_json::from_slice(response).ok()?;
    Some((text(&response, "access_token")?.to_owned(), time(&response, "expires_in")?))
}

/// Why there is none, as whoever issues them says it (section 5.2).
#[must_use]
pub fn denied(response: &[u8]) -> Option<String> {
    let response: Value = serde_json::from_slice(response).ok()?;
    let message =
        ["error", "error_description"].into_iter().filter_map(|field| text(&response, field));
    let message = message.collect::<Vec<_>>().join(": ");
    (!message.is_empty()).then(|| message.chars().take(500).collect())
}

/// A token that somebody issued, and when it ends, in milliseconds since the Unix epoch. Whether it is good
/// is for the server to say.
///
/// # Errors
/// It is none.
pub(crate) fn issued(token: &str) -> Result<(String, i64), String> {
    let claims = token.split('.').nth(1).and_then(|part| URL_SAFE_NO_PAD.decode(part).ok());
    let claims = claims.and_then(|part| serde_json::from_slice::<Value>(&part).ok());
    let claims = claims.ok_or("the token is not a JWT")?;
    let ends = time(&claims, "exp").ok_or("the token has no expiry (exp)")?;
    Ok((token.to_owned(), ends))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;
    use ring::{
        rand::SystemRandom,
        signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _},
    };

    use super::*;
    use crate::config::tls::Tls;

    pub(super) const NOW: i64 = 1_700_000_000_000;

    pub(super) fn opts() -> TokenConfig {
        TokenConfig {
            keys: Some("file:/keys".to_owned()),
            tls: Tls::of(&|_| None).unwrap(),
            refresh: Duration::ZERO,
            audience: vec!["kafka".to_owned()],
            issuer: Some("us".to_owned()),
            skew: Duration::from_secs(30),
            subject: "sub".to_owned(),
            scopes: "scope".to_owned(),
            required: Vec::new(),
            strimzi: None,
        }
    }

    /// An issuer, and the keys that it publishes.
    fn issuer() -> (EcdsaKeyPair, KeySet) {
        let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let document = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &random).unwrap();
        let point = pair.public_key().as_ref();
        let [x, y] = [&point[1..33], &point[33..]].map(|part| URL_SAFE_NO_PAD.encode(part));
        let keys = format!(
            r#"{{"keys":[{{"kty":"oct"}},{{"kty":"EC","crv":"P-256","kid":"k","x":"{x}","y":"{y}"}}]}}"#
        );
        (pair, KeySet::parse(keys.as_bytes()).unwrap())
    }

    fn signed(pair: &EcdsaKeyPair, header: &str, claims: &str) -> String {
        let [header, claims] = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part));
        let text = format!("{header}.{claims}");
        let signature = pair.sign(&SystemRandom::new(), text.as_bytes()).unwrap();
        format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    #[test]
    fn a_signed_token_lets_its_subject_in() {
        const HEADER: &str = r#"{"alg":"ES256","kid":"k"}"#;
        const GOOD: &str =
            r#"{"sub":"alice","iss":"us","aud":["x","kafka"],"iat":1699999990,"exp":1700000060}"#;
        let (pair, keys) = issuer();
        let send =
            |header: &str, claims: &str| check(&signed(&pair, header, claims), &opts(), &keys, NOW);
        assert_eq!(send(HEADER, GOOD), Ok(("alice".to_owned(), 1_700_000_060_000)));
        for (claims, why) in [
            (GOOD.replace("1700000060", "1699999960"), "has expired"),
            (GOOD.replace("1699999990", "1700000070"), "expires before its issue time (iat)"),
            (GOOD.replace("kafka", "others"), "is for another audience (aud)"),
            (GOOD.replace("us", "them"), "is from another issuer (iss)"),
            (GOOD.replace("alice", " "), "has no claim with a user name"),
            (GOOD.replace("\"exp\"", "\"end\""), "has no expiry (exp)"),
        ] {
            assert_eq!(send(HEADER, &claims), Err(AuthError::Claims(why)), "{claims}");
        }
        assert_eq!(send(r#"{"alg":"none","kid":"k"}"#, GOOD), Err(AuthError::Signature));
        let other_type = send(r#"{"alg":"RS256","kid":"k"}"#, GOOD);
        assert_eq!(other_type, Err(AuthError::UnknownKey("k".to_owned())));
        let unknown = send(r#"{"alg":"ES256","kid":"other"}"#, GOOD);
        assert_eq!(unknown, Err(AuthError::UnknownKey("other".to_owned())));
        let (stranger, _) = issuer();
        let forged = signed(&stranger, HEADER, GOOD);
        assert_eq!(check(&forged, &opts(), &keys, NOW), Err(AuthError::Signature));
        let claims = serde_json::from_str(GOOD).unwrap();
        assert!(check(&unsigned(&claims), &opts(), &keys, NOW).is_err());
        let open = TokenConfig { keys: None, ..opts() };
        assert!(check(&unsigned(&claims), &open, &keys, NOW).is_ok());
        let strict = TokenConfig { required: vec!["write".to_owned()], ..open };
        assert_eq!(check(&unsigned(&claims), &strict, &keys, NOW), Err(AuthError::Scope));
    }

    #[test]
    fn messages_are_read_as_kafkas() {
        assert_eq!(token_of(&message("a.b.c")), Ok(("", "a.b.c")));
        let extended = b"n,a=alice,\x01auth=BEARER  x\x01trace=1\x01\x01";
        assert_eq!(token_of(extended), Ok(("alice", "x")));
        for message in [
            &b"n,,\x01\x01"[..],
            b"n,,\x01auth=Basic x\x01\x01",
            b"n,,\x01auth=Bearer x\x01",
            b"y,,\x01auth=Bearer x\x01\x01",
            b"n,,\x01a1=Bearer x\x01\x01",
            b"",
        ] {
            assert!(token_of(message).is_err(), "{message:?}");
        }
    }

    proptest! {
        #[test]
        fn no_text_is_taken_for_a_token(text in "[a-zA-Z0-9._=-]{0,60}", bytes: Vec<u8>) {
            let _ = (token_of(&bytes), KeySet::parse(&bytes));
            prop_assert!(check(&text, &opts(), &KeySet::default(), NOW).is_err());
        }
    }
}
