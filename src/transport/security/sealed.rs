//! Authenticated encryption of small objects under a configured key: AES-256-GCM, with a key of its
//! own for each object, derived by HKDF-SHA256 from a random salt.

use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hkdf::{HKDF_SHA256, Salt},
};

use crate::{base::ports::Entropy, config::jaas::Secret};

const SALT_BYTES: usize = 32;

/// The object's `name` is part of its key, so that no object can stand in for another.
fn key_for(secret: &Secret, salt: &[u8], name: &str) -> Option<LessSafeKey> {
    let (material, info) =
        (Salt::new(HKDF_SHA256, salt).extract(secret.expose().as_bytes()), [name.as_bytes()]);
    Some(LessSafeKey::new(UnboundKey::from(material.expand(&info, &AES_256_GCM).ok()?)))
}

/// Each key encrypts once.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

/// The salt, the ciphertext and its tag; `None` if `plain` is too long for the cipher.
#[must_use]
pub fn seal(secret: &Secret, name: &str, plain: &[u8], entropy: &dyn Entropy) -> Option<Vec<u8>> {
    let (mut salt, mut data) = ([0; SALT_BYTES], plain.to_vec());
    entropy.fill(&mut salt);
    key_for(secret, &salt, name)?
        .seal_in_place_append_tag(nonce(), Aad::empty(), &mut data)
        .ok()?;
    Some([&salt[..], &data].concat())
}

/// `None` if the secret or the name is another, or a byte has changed.
#[must_use]
pub fn open(secret: &Secret, name: &str, sealed: &[u8]) -> Option<Vec<u8>> {
    let (salt, data) = sealed.split_at_checked(SALT_BYTES)?;
    let mut data = data.to_vec();
    let plain =
        key_for(secret, salt, name)?.open_in_place(nonce(), Aad::empty(), &mut data).ok()?;
    Some(plain.to_vec())
}

/// The SHA-256 digest of `content`, by which a sealed object vouches for one that is not.
#[must_use]
pub fn sha256(content: &[u8]) -> [u8; 32] {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(ring::digest::digest(&ring::digest::SHA256, content).as_ref());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::OsEntropy;

    #[test]
    fn only_the_same_secret_name_and_bytes_open() {
        let (secret, other) = (Secret::new("one"), Secret::new("two"));
        let sealed = seal(&secret, "a", b"plain", &OsEntropy).unwrap();
        assert_ne!(sealed, seal(&secret, "a", b"plain", &OsEntropy).unwrap());
        assert_eq!(open(&secret, "a", &sealed).unwrap(), b"plain");
        assert_eq!((open(&other, "a", &sealed), open(&secret, "b", &sealed)), (None, None));
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert_eq!(
                (open(&secret, "a", &changed), open(&secret, "a", &sealed[..at])),
                (None, None)
            );
        }
    }
}
