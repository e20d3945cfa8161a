//! JSON Web Key Sets (RFC 7517): parsing, choosing the key for a token, and verifying its signature
//! (RFC 7518).
//!
//! As in Kafka, the first key that fits the token's `kid`, `alg` and `x5t` is chosen, and a token
//! without `kid` works if the set has one key of that type. Strimzi's rules need an exact `kid`.
//! HS256 is rejected: a key set is public, so its shared secret would be too.

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD},
};
use openssl::{
    bn::BigNum,
    ec::{EcGroup, EcKey},
    ecdsa::EcdsaSig,
    error::ErrorStack,
    hash::MessageDigest,
    nid::Nid,
    pkey::PKey,
    rsa::{Padding, Rsa},
    sign::{RsaPssSaltlen, Verifier},
    x509::X509,
};
use ring::{
    digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, SHA512, digest},
    signature::{self, RsaPublicKeyComponents, UnparsedPublicKey},
};
use serde_json::Value;

use super::{AuthError, text};
use crate::config::oauth::strimzi::StrimziConfig;

/// At most this many characters of a key id are logged.
const KEY_ID_MAX: usize = 1000;
/// At most this many keys of one issuer are kept.
const KEYS_MAX: usize = 1000;
/// The size of a coordinate of P-521, and of each half of a signature.
const P521_BYTES: usize = 66;
/// The fields by which a header can name a certificate, with their digests.
const THUMBPRINTS: [(&str, &ring::digest::Algorithm); 2] =
    [("x5t", &SHA1_FOR_LEGACY_USE_ONLY), ("x5t#S256", &SHA256)];

#[derive(Debug, Clone, PartialEq, Eq)]
enum PublicKey {
    Rsa {
        n: Vec<u8>,
        e: Vec<u8>,
    },
    P256(Vec<u8>),
    P384(Vec<u8>),
    P521 {
        x: Vec<u8>,
        y: Vec<u8>,
    },
    Ed25519(Vec<u8>),
    /// Verifies nothing, but takes part in the choice of a key as it does in Kafka.
    OtherCurve,
}

/// What becomes of RSA keys of under 2,048 bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ShortRsa {
    /// On listeners, as in Kafka.
    Rejected,
    /// At the console, where 0.5.0 accepted them.
    Accepted,
}

/// One key of a set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Key {
    id: Option<String>,
    key_type: String,
    usage: Option<String>,
    algorithm: Option<String>,
    /// Whether `key_ops` is absent or has `verify`.
    may_verify: bool,
    thumbprints: [Option<String>; 2],
    public: PublicKey,
}

/// The keys of an issuer, in the order in which it publishes them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeySet {
    keys: Vec<Key>,
    loaded_ms: Option<i64>,
}

/// Some providers pad these fields or use the standard alphabet, and Kafka accepts both.
fn decode(jwk: &Value, field: &str) -> Option<Vec<u8>> {
    let encoded = text(jwk, field)?.trim_end_matches('=').replace('+', "-").replace('/', "_");
    URL_SAFE_NO_PAD.decode(encoded).ok()
}

/// A number without leading zeros. Java's `BigInteger.toByteArray` adds one for the sign.
fn integer(jwk: &Value, field: &str) -> Option<Vec<u8>> {
    Some(decode(jwk, field)?.into_iter().skip_while(|byte| *byte == 0).collect())
}

/// The uncompressed point, with coordinates of `size` bytes.
fn point(jwk: &Value, size: usize) -> Option<Vec<u8>> {
    let mut point = vec![4];
    for field in ["x", "y"] {
        let coordinate = integer(jwk, field)?;
        point.extend(std::iter::repeat_n(0, size.checked_sub(coordinate.len())?));
        point.extend(coordinate);
    }
    Some(point)
}

impl PublicKey {
    fn is_certified_by(&self, certificate: &[u8]) -> Result<bool, ErrorStack> {
        let key = X509::from_der(certificate)?.public_key()?;
        // The encoding of the other types ends with the point.
        let ends_with = |point: &[u8]| Ok(key.public_key_to_der()?.ends_with(point));
        match self {
            Self::Rsa { n, e } => key.rsa().map(|k| k.n().to_vec() == *n && k.e().to_vec() == *e),
            Self::P256(point) | Self::P384(point) | Self::Ed25519(point) => ends_with(point),
            Self::P521 { y, .. } => ends_with(y),
            Self::OtherCurve => Ok(true),
        }
    }
}

impl Key {
    fn parse(jwk: &Value) -> Option<Self> {
        let key_type = text(jwk, "kty")?;
        let public = match (key_type, text(jwk, "crv").unwrap_or_default()) {
            ("RSA", _) => PublicKey::Rsa { n: integer(jwk, "n")?, e: integer(jwk, "e")? },
            ("EC", "P-256") => PublicKey::P256(point(jwk, 32)?),
            ("EC", "P-384") => PublicKey::P384(point(jwk, 48)?),
            ("EC", "P-521") => PublicKey::P521 { x: integer(jwk, "x")?, y: integer(jwk, "y")? },
            ("OKP", "Ed25519") => PublicKey::Ed25519(decode(jwk, "x")?),
            ("EC" | "OKP", _) => PublicKey::OtherCurve,
            _ => return None,
        };
        let owned = |field| text(jwk, field).map(str::to_owned);
        // Kafka skips a key that contradicts its own certificate.
        let certificate = match jwk.pointer("/x5c/0") {
            None => None,
            Some(encoded) => {
                let encoded: String = encoded.as_str()?.split_whitespace().collect();
                let der = STANDARD_NO_PAD.decode(encoded.trim_end_matches('=')).ok();
                Some(der.filter(|der| public.is_certified_by(der).unwrap_or(false))?)
            }
        };
        let thumbprints = THUMBPRINTS.map(|(field, algorithm)| {
            let derive = |der: &Vec<u8>| URL_SAFE_NO_PAD.encode(digest(algorithm, der));
            owned(field).or_else(|| certificate.as_ref().map(derive))
        });
        let has_verify = |all: &Vec<Value>| all.iter().any(|operation| operation == "verify");
        Some(Self {
            id: owned("kid"),
            key_type: key_type.to_owned(),
            usage: owned("use"),
            algorithm: owned("alg"),
            may_verify: jwk.get("key_ops").and_then(Value::as_array).is_none_or(has_verify),
            thumbprints,
            public,
        })
    }

    fn has_curve_of(&self, algorithm: &str) -> bool {
        matches!(
            (&self.public, algorithm),
            (PublicKey::Rsa { .. }, _)
                | (PublicKey::P256(_), "ES256")
                | (PublicKey::P384(_), "ES384")
                | (PublicKey::P521 { .. }, "ES512")
                | (PublicKey::Ed25519(_), "EdDSA")
        )
    }

    /// Verifies that `signature` is that of `signed` by `algorithm`, which must fit this key.
    pub(super) fn verify(
        &self,
        algorithm: &str,
        signed: &[u8],
        signature: &[u8],
        short_rsa: ShortRsa,
    ) -> Result<(), AuthError> {
        let by = |algorithm: &'static dyn signature::VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(algorithm, key).verify(signed, signature).is_ok()
        };
        let is_valid = match (&self.public, algorithm) {
            (PublicKey::Rsa { n, e }, _) => {
                let unused_bits = n.first().map_or(0, |byte| byte.leading_zeros() as usize);
                if n.len() * 8 - unused_bits < 2048 {
                    if short_rsa == ShortRsa::Rejected {
                        return Err(AuthError::Claims(
                            "is signed by an RSA key of under 2048 bits",
                        ));
                    }
                    return match verify_short_rsa(n, e, algorithm, signed, signature) {
                        Ok(true) => Ok(()),
                        _ => {
                            Err(AuthError::Claims("does not match its RSA key of under 2048 bits"))
                        }
                    };
                }
                let algorithm = match algorithm {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return Err(AuthError::Signature),
                };
                RsaPublicKeyComponents { n, e }.verify(algorithm, signed, signature).is_ok()
            }
            (PublicKey::P256(key), "ES256") => by(&signature::ECDSA_P256_SHA256_FIXED, key),
            (PublicKey::P384(key), "ES384") => by(&signature::ECDSA_P384_SHA384_FIXED, key),
            (PublicKey::P521 { x, y }, "ES512") => {
                verify_es512(x, y, signed, signature).unwrap_or(false)
            }
            (PublicKey::Ed25519(key), "EdDSA") => by(&signature::ED25519, key),
            _ => false,
        };
        if is_valid { Ok(()) } else { Err(AuthError::Signature) }
    }
}

/// Uses OpenSSL, because ring lacks most algorithms for such keys.
fn verify_short_rsa(
    n: &[u8],
    e: &[u8],
    algorithm: &str,
    signed: &[u8],
    signature: &[u8],
) -> Result<bool, ErrorStack> {
    // With an exponent of 1, anyone could sign.
    if n.is_empty() || matches!(e, [] | [1]) {
        return Ok(false);
    }
    let hash = match algorithm {
        "RS256" | "PS256" => MessageDigest::sha256(),
        "RS384" | "PS384" => MessageDigest::sha384(),
        "RS512" | "PS512" => MessageDigest::sha512(),
        _ => return Ok(false),
    };

    let key = Rsa::from_public_components(BigNum::from_slice(n)?, BigNum::from_slice(e)?)?;
    let key = PKey::from_rsa(key)?;
    let mut verifier = Verifier::new(hash, &key)?;
    if algorithm.starts_with("PS") {
        verifier.set_rsa_padding(Padding::PKCS1_PSS)?;
        verifier.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
    }
    verifier.verify_oneshot(signature, signed)
}

/// Uses OpenSSL, because ring has no P-521.
fn verify_es512(x: &[u8], y: &[u8], signed: &[u8], signature: &[u8]) -> Result<bool, ErrorStack> {
    if signature.len() != 2 * P521_BYTES {
        return Ok(false);
    }
    let group = EcGroup::from_curve_name(Nid::SECP521R1)?;
    let (x, y) = (BigNum::from_slice(x)?, BigNum::from_slice(y)?);
    let key = EcKey::from_public_key_affine_coordinates(&group, &x, &y)?;
    let (r, s) = signature.split_at(P521_BYTES);
    let (r, s) = (BigNum::from_slice(r)?, BigNum::from_slice(s)?);
    EcdsaSig::from_private_components(r, s)?.verify(digest(&SHA512, signed).as_ref(), &key)
}

fn unknown_key(header: &Value) -> AuthError {
    AuthError::UnknownKey(
        text(header, "kid").unwrap_or_default().chars().take(KEY_ID_MAX).collect(),
    )
}

impl KeySet {
    /// Parses the document that an issuer publishes (`{"keys":[…]}`), skipping malformed keys and
    /// unknown key types. The result can be empty: the issuer may have revoked all its keys.
    ///
    /// # Errors
    /// The document is not a key set.
    pub fn parse(document: &[u8]) -> Result<Self, String> {
        let document: Value = serde_json::from_slice(document)
            .map_err(|e| format!("the response is not JSON: {e}"))?;
        let keys = document.get("keys").and_then(Value::as_array);
        let keys = keys.ok_or("the response has no \"keys\" array")?.iter().take(KEYS_MAX);
        Ok(Self { keys: keys.filter_map(Key::parse).collect(), loaded_ms: None })
    }

    /// Records when the set was loaded, in milliseconds since the Unix epoch. Without this it does not
    /// expire.
    #[must_use]
    pub fn loaded_at(self, now_ms: i64) -> Self {
        Self { loaded_ms: Some(now_ms), ..self }
    }

    /// Whether it has no key of a supported type.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys.iter().all(|key| key.public == PublicKey::OtherCurve)
    }

    /// Whether this only stands in for a set that has never been loaded.
    pub(crate) fn is_missing(&self) -> bool {
        self.loaded_ms.is_none() && self.keys.is_empty()
    }

    /// The key that Kafka chooses (jose4j's `VerificationJwkSelector`). Trying the other candidates
    /// too would accept tokens that Kafka rejects.
    pub(super) fn select(&self, header: &Value) -> Result<&Key, AuthError> {
        let (id, algorithm) = (text(header, "kid"), text(header, "alg").unwrap_or_default());
        let key_type = match algorithm.get(..2) {
            Some("RS" | "PS") => "RSA",
            Some("ES") => "EC",
            Some("Ed") => "OKP",
            _ => return Err(AuthError::Signature),
        };
        let is_candidate = |key: &&Key| {
            let mut thumbprints = THUMBPRINTS.iter().zip(&key.thumbprints);
            id.is_none_or(|id| key.id.as_deref() == Some(id))
                && key.key_type == key_type
                && key.usage.as_deref().is_none_or(|usage| usage == "sig")
                && key.may_verify
                && thumbprints.all(|((field, _), own)| {
                    text(header, field).zip(own.as_deref()).is_none_or(|(named, own)| named == own)
                })
        };
        let mut candidates: Vec<_> = self.keys.iter().filter(is_candidate).collect();
        if candidates.len() > 1 {
            candidates.retain(|key| key.algorithm.as_deref().is_none_or(|own| own == algorithm));
        }
        if candidates.len() > 1 && key_type != "OKP" {
            candidates.retain(|key| key.has_curve_of(algorithm));
        }
        candidates.first().copied().ok_or_else(|| unknown_key(header))
    }

    /// The key that Strimzi chooses (`JWTSignatureValidator`): the last one with exactly this id.
    pub(super) fn select_as_strimzi(
        &self,
        header: &Value,
        opts: &StrimziConfig,
        now_ms: i64,
    ) -> Result<&Key, AuthError> {
        let expiry_ms = i64::try_from(opts.key_expiry.as_millis()).unwrap_or(i64::MAX);
        if self.loaded_ms.is_some_and(|at| now_ms.saturating_sub(at) >= expiry_ms) {
            return Err(AuthError::Claims(
                "cannot be verified: the JWKS is older than oauth.jwks.expiry.seconds",
            ));
        }
        let found = self.keys.iter().rfind(|key| {
            key.id.as_deref() == text(header, "kid")
                && key.key_type != "OKP"
                && (opts.ignores_key_use || key.usage.as_deref() == Some("sig"))
        });
        found
            .filter(|key| key.may_verify || opts.ignores_key_use)
            .ok_or_else(|| unknown_key(header))
    }
}
