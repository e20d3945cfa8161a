//! Private keys, and the key types and sizes that are accepted. OpenSSL does the decoding.

use std::sync::LazyLock;

use der::Any;
use openssl::{
    hash::{MessageDigest, hash},
    nid::Nid,
    pkey::{HasParams, HasPublic, Id, PKey, PKeyRef, Private},
    provider::Provider,
};

/// The smallest RSA or DSA key. Java still accepts 1024 bits.
const MODULUS_BITS_MIN: u32 = 2048;
/// The curves that Java 17 supports.
const CURVES: [Nid; 3] = [Nid::X9_62_PRIME256V1, Nid::SECP384R1, Nid::SECP521R1];

/// Checks that OpenSSL has algorithms. It loads the host's configuration, which can select a
/// provider that this build lacks. Every key then looks malformed.
///
/// # Errors
/// The cause and the fix.
pub fn check_openssl() -> Result<(), String> {
    if hash(MessageDigest::sha256(), b"probe").is_ok() {
        return Ok(());
    }
    let file = std::env::var_os("OPENSSL_CONF").map_or_else(
        || "the host's openssl.cnf".to_owned(),
        |path| format!("OPENSSL_CONF={}", path.to_string_lossy()),
    );
    Err(format!(
        "{file} leaves OpenSSL without algorithms, as a FIPS configuration does. Vltava has no \
         FIPS mode: set OPENSSL_CONF=/dev/null for it"
    ))
}

/// Makes DES, RC2 and RC4 available: old tools encrypted keys and stores with them.
pub(super) fn enable_legacy_ciphers() {
    // Without the provider only such files fail, and their error says so.
    static LEGACY: LazyLock<Option<Provider>> =
        LazyLock::new(|| Provider::try_load(None, "legacy", true).ok());
    LazyLock::force(&LEGACY);
}

/// Decodes an unencrypted key: PKCS#8, PKCS#1 or SEC 1.
pub(super) fn decode(der: &[u8]) -> Result<PKey<Private>, String> {
    PKey::private_key_from_der(der)
        .map_err(|_| "the private key is corrupt, or of an unknown type".to_owned())
}

/// Decodes an encrypted PKCS#8 key.
pub(super) fn decrypt(der: &[u8], password: &str) -> Result<PKey<Private>, String> {
    enable_legacy_ciphers();
    // The callback takes any bytes, while the passphrase variant panics on a NUL.
    let supply = |buffer: &mut [u8]| {
        let length = password.len().min(buffer.len());
        buffer.iter_mut().zip(password.bytes()).for_each(|(to, byte)| *to = byte);
        Ok(length)
    };
    PKey::private_key_from_pkcs8_callback(der, supply).map_err(|_| {
        "cannot decrypt the private key: ssl.key.password is incorrect, or the cipher is not \
         supported (openssl pkcs8 -topk8 -v2 aes-256-cbc converts it)"
            .to_owned()
    })
}

/// The fields of a DER sequence that has exactly `N`.
pub(super) fn fields<const N: usize>(sequence: &Any) -> Option<[Any; N]> {
    sequence.decode_as::<Vec<Any>>().ok()?.try_into().ok()
}

/// The named curve of an EC key.
pub(super) fn curve<T: HasParams>(key: &PKeyRef<T>) -> Option<Nid> {
    key.ec_key().ok()?.group().curve_name()
}

/// Checks a key of a certificate chain. The error is a noun phrase.
pub(super) fn check_strength<T: HasPublic + HasParams>(key: &PKeyRef<T>) -> Result<(), String> {
    let bits = key.bits();
    match key.id() {
        id @ (Id::RSA | Id::RSA_PSS | Id::DSA) if bits < MODULUS_BITS_MIN => {
            let name = if id == Id::DSA { "DSA" } else { "RSA" };
            Err(format!(
                "a {bits}-bit {name} key, which is too weak: issue a certificate for a key of \
                 at least {MODULUS_BITS_MIN} bits"
            ))
        }
        Id::RSA | Id::RSA_PSS | Id::DSA | Id::ED25519 | Id::ED448 => Ok(()),
        Id::EC if curve(key).is_some_and(|curve| CURVES.contains(&curve)) => Ok(()),
        Id::EC => {
            let name = curve(key).and_then(|curve| curve.short_name().ok());
            let name = name.unwrap_or("explicit parameters");
            Err(format!("an EC key on an unsupported curve ({name}): use P-256, P-384 or P-521"))
        }
        _ => Err("a key of an unsupported type: use RSA, EC or Ed25519".to_owned()),
    }
}

/// Checks a key that is to sign handshakes. The error is a noun phrase.
pub(super) fn check_for_signing(key: &PKeyRef<Private>) -> Result<(), String> {
    let name = match key.id() {
        Id::DSA => "DSA",
        Id::RSA_PSS => "RSASSA-PSS",
        _ => return check_strength(key),
    };
    Err(format!(
        "a {name} key, which cannot sign TLS handshakes here: create an RSA or EC key (keytool \
         -genkeypair -keyalg RSA)"
    ))
}
