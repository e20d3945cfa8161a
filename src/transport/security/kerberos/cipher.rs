//! The ciphers of Kerberos that are taken: AES with SHA-1 (RFC 3961, 3962) and with SHA-2 (RFC 8009).

use std::fmt;

use aes::{
    Aes128, Aes256,
    cipher::{BlockCipherEncrypt, KeyInit as _},
};
use cts::{CbcCs3, Decrypt as _, Encrypt as _, KeyIvInit as _};
use ring::hmac;

use crate::security::is_same;

/// The length in bytes of a block of AES, and of the confounder before each text.
const BLOCK: usize = 16;

// What a derived key is for (RFC 3961, section 5.3).
const ENCRYPTION: u8 = 0xAA;
const INTEGRITY: u8 = 0x55;
const CHECKSUM: u8 = 0x99;

/// An encryption type that is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cipher {
    Aes128Sha1,
    Aes256Sha1,
    Aes128Sha256,
    Aes256Sha384,
}

impl Cipher {
    /// The type of that number.
    pub(super) const fn from_code(code: i64) -> Option<Self> {
        match code {
            17 => Some(Self::Aes128Sha1),
            18 => Some(Self::Aes256Sha1),
            19 => Some(Self::Aes128Sha256),
            20 => Some(Self::Aes256Sha384),
            _ => None,
        }
    }

    /// Its number.
    pub(super) const fn code(self) -> u8 {
        match self {
            Self::Aes128Sha1 => 17,
            Self::Aes256Sha1 => 18,
            Self::Aes128Sha256 => 19,
            Self::Aes256Sha384 => 20,
        }
    }

    /// The number of its keyed checksum.
    pub(super) const fn checksum_type(self) -> u32 {
        match self {
            Self::Aes128Sha1 => 15,
            Self::Aes256Sha1 => 16,
            Self::Aes128Sha256 => 19,
            Self::Aes256Sha384 => 20,
        }
    }

    /// The length of its keys in bytes.
    const fn key_len(self) -> usize {
        match self {
            Self::Aes128Sha1 | Self::Aes128Sha256 => 16,
            Self::Aes256Sha1 | Self::Aes256Sha384 => 32,
        }
    }

    /// The length in bytes of its message authentication codes and checksums.
    const fn mac_len(self) -> usize {
        match self {
            Self::Aes128Sha1 | Self::Aes256Sha1 => 12,
            Self::Aes128Sha256 => 16,
            Self::Aes256Sha384 => 24,
        }
    }

    const fn has_sha1(self) -> bool {
        matches!(self, Self::Aes128Sha1 | Self::Aes256Sha1)
    }

    fn hash(self) -> hmac::Algorithm {
        match self {
            Self::Aes128Sha1 | Self::Aes256Sha1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            Self::Aes128Sha256 => hmac::HMAC_SHA256,
            Self::Aes256Sha384 => hmac::HMAC_SHA384,
        }
    }
}

/// The name of any encryption type, as the tools of Kerberos write it.
pub(super) fn name(code: i64) -> String {
    let name = match code {
        1 => "des-cbc-crc",
        3 => "des-cbc-md5",
        16 => "des3-cbc-sha1",
        17 => "aes128-cts-hmac-sha1-96",
        18 => "aes256-cts-hmac-sha1-96",
        19 => "aes128-cts-hmac-sha256-128",
        20 => "aes256-cts-hmac-sha384-192",
        23 => "arcfour-hmac (RC4)",
        25 => "camellia128-cts-cmac",
        26 => "camellia256-cts-cmac",
        other => return format!("encryption type {other}"),
    };
    name.to_owned()
}

/// A key, with what it is used by.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Key {
    pub(super) cipher: Cipher,
    bytes: Vec<u8>,
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[key for {:?}]", self.cipher)
    }
}

impl Key {
    /// `None`: the key has another length.
    pub(super) fn new(cipher: Cipher, bytes: &[u8]) -> Option<Self> {
        (bytes.len() == cipher.key_len()).then(|| Self { cipher, bytes: bytes.to_vec() })
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Another key of the same kind. It is as secret as this one, and new with each `nonce`.
    pub(super) fn subkey(&self, nonce: &str) -> Self {
        let hash = keyed_hash(hmac::HMAC_SHA512, &self.bytes, &[b"subkey", nonce.as_bytes()]);
        Self { cipher: self.cipher, bytes: hash.into_iter().take(self.bytes.len()).collect() }
    }

    /// The key for one purpose of one `usage`.
    fn derived(&self, usage: u32, purpose: u8) -> Vec<u8> {
        let [a, b, c, d] = usage.to_be_bytes();
        let constant = [a, b, c, d, purpose];
        if self.cipher.has_sha1() {
            let (mut block, mut out) = (n_fold(constant), Vec::new());
            while out.len() < self.bytes.len() {
                encrypt_block(&self.bytes, &mut block);
                out.extend_from_slice(&block);
            }
            return out;
        }
        let len = match purpose {
            ENCRYPTION => self.cipher.key_len(),
            _ => self.cipher.mac_len(),
        };
        let bits = u32::try_from(len * 8).unwrap_or(0).to_be_bytes();
        let parts = [&[0, 0, 0, 1][..], &constant, &[0], &bits];
        let mut key = keyed_hash(self.cipher.hash(), &self.bytes, &parts);
        key.truncate(len);
        key
    }

    /// The message authentication code of `text`, which only who has the key can make.
    fn mac(&self, usage: u32, purpose: u8, text: &[&[u8]]) -> Vec<u8> {
        let mut mac = keyed_hash(self.cipher.hash(), &self.derived(usage, purpose), text);
        mac.truncate(self.cipher.mac_len());
        mac
    }

    /// The checksum of `text`, which is sent as it stands.
    pub(super) fn checksum(&self, usage: u32, text: &[&[u8]]) -> Vec<u8> {
        self.mac(usage, CHECKSUM, text)
    }

    /// Whether `checksum` is that of `text`.
    pub(super) fn verify(&self, usage: u32, text: &[&[u8]], checksum: &[u8]) -> bool {
        is_same(&self.checksum(usage, text), checksum)
    }

    /// Decrypts what somebody with this key encrypted; `None`: it was another key, or the text was changed.
    pub(super) fn decrypt(&self, usage: u32, encrypted: &[u8]) -> Option<Vec<u8>> {
        let len = encrypted.len().checked_sub(self.cipher.mac_len()).filter(|len| *len > BLOCK)?;
        let (text, mac) = encrypted.split_at(len);
        let (mut plain, key, iv) = (text.to_vec(), self.derived(usage, ENCRYPTION), [0; BLOCK]);
        match self.cipher.key_len() {
            16 => CbcCs3::<Aes128>::new_from_slices(&key, &iv).ok()?.decrypt(&mut plain).ok()?,
            _ => CbcCs3::<Aes256>::new_from_slices(&key, &iv).ok()?.decrypt(&mut plain).ok()?,
        }
        let expected = self.mac_of_encrypted(usage, &plain, text);
        is_same(&expected, mac).then(|| plain.split_off(BLOCK))
    }

    /// Encrypts `text`. `nonce` is new each time.
    pub(super) fn encrypt(&self, usage: u32, text: &[u8], nonce: &str) -> Option<Vec<u8>> {
        let confounder =
            keyed_hash(hmac::HMAC_SHA256, &self.bytes, &[b"confounder", nonce.as_bytes()]);
        let plain = [confounder.get(..BLOCK)?, text].concat();
        let (mut out, key, iv) = (plain.clone(), self.derived(usage, ENCRYPTION), [0; BLOCK]);
        if out.len() <= BLOCK {
            return None;
        }
        match self.cipher.key_len() {
            16 => CbcCs3::<Aes128>::new_from_slices(&key, &iv).ok()?.encrypt(&mut out).ok()?,
            _ => CbcCs3::<Aes256>::new_from_slices(&key, &iv).ok()?.encrypt(&mut out).ok()?,
        }
        let mac = self.mac_of_encrypted(usage, &plain, &out);
        out.extend(mac);
        Some(out)
    }

    /// The older types authenticate the plain text, the newer ones the encrypted one.
    fn mac_of_encrypted(&self, usage: u32, plain: &[u8], encrypted: &[u8]) -> Vec<u8> {
        match self.cipher.has_sha1() {
            true => self.mac(usage, INTEGRITY, &[plain]),
            false => self.mac(usage, INTEGRITY, &[&[0; BLOCK], encrypted]),
        }
    }
}

fn keyed_hash(hash: hmac::Algorithm, key: &[u8], text: &[&[u8]]) -> Vec<u8> {
    let mut context = hmac::Context::with_key(&hmac::Key::new(hash, key));
    text.iter().for_each(|part| context.update(part));
    context.sign().as_ref().to_vec()
}

fn encrypt_block(key: &[u8], block: &mut [u8; BLOCK]) {
    if let Ok(cipher) = Aes128::new_from_slice(key) {
        cipher.encrypt_block(block.into());
    } else if let Ok(cipher) = Aes256::new_from_slice(key) {
        cipher.encrypt_block(block.into());
    }
}

/// `n-fold` of RFC 3961, section 5.1, from 40 to 128 bits: copies of the constant, each turned by 13 bits more,
/// are added in ones' complement.
fn n_fold(constant: [u8; 5]) -> [u8; BLOCK] {
    const BITS: u32 = 40;
    let text = constant.iter().fold(0, |all: u64, byte| (all << 8) | u64::from(*byte));
    let copies = (0..16).flat_map(|copy| {
        let by = 13 * copy % BITS;
        let turned = ((text >> by) | (text << (BITS - by))) & ((1 << BITS) - 1);
        turned.to_be_bytes().into_iter().skip(3)
    });
    let copies: Vec<u8> = copies.collect();
    let sum = copies.chunks(BLOCK).fold(0, |sum: u128, part| {
        let part = part.iter().fold(0, |all: u128, byte| (all << 8) | u128::from(*byte));
        let (sum, carries) = sum.overflowing_add(part);
        sum + u128::from(carries)
    });
    sum.to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        let digits: Vec<u8> =
            hex.chars().filter_map(|c| c.to_digit(16)).map(|d| u8::try_from(d).unwrap()).collect();
        digits.chunks(2).map(|pair| pair[0] * 16 + pair[1]).collect()
    }

    /// RFC 8009, appendix A.
    #[test]
    fn keys_are_derived_as_the_rfc_shows() {
        for (cipher, base, keys) in [
            (
                Cipher::Aes128Sha256,
                "3705D96080C17728A0E800EAB6E0D23C",
                [
                    "9B197DD1E8C5609D6E67C3E37C62C72E",
                    "9FDA0E56AB2D85E1569A688696C26A6C",
                    "B31A018A48F54776F403E9A396325DC3",
                ],
            ),
            (
                Cipher::Aes256Sha384,
                "6D404D37FAF79F9DF0D33568D320669800EB4836472EA8A026D16B7182460C52",
                [
                    "56AB22BEE63D82D7BC5227F6773F8EA7A5EB1C825160C38312980C442E5C7E49",
                    "69B16514E3CD8E56B82010D5C73012B622C4D00FFC23ED1F",
                    "EF5718BE86CC84963D8BBB5031E9F5C4BA41F28FAF69E73D",
                ],
            ),
        ] {
            let key = Key::new(cipher, &bytes(base)).unwrap();
            let actual = [ENCRYPTION, INTEGRITY, CHECKSUM].map(|for_| key.derived(2, for_));
            assert_eq!(actual, keys.map(bytes), "{cipher:?}");
        }
    }

    /// What MIT Kerberos 1.20 makes of a text, with a key that counts from 0.
    #[test]
    fn what_others_encrypt_can_be_read() {
        for (code, len, encrypted) in [
            (
                17,
                16,
                "bf88690a31bcf9578f28d0e2e273721077bd6935c8caddcacf44ba2ce2bac1921e7c639a5c34b31e696f10e1\
                 bdada52b",
            ),
            (
                18,
                32,
                "48c264e74a91b2df43b7d1d29feb33be4120e67b4e7bf0867060dbf94fabe41f82be9c45764118167688b9a8\
                 1f044603",
            ),
            (
                19,
                16,
                "1b70afbd0378cc36ae4756b9616e65989c33afa323d1b96a88bbafde1dcd18c40453b98f5ecce6defff28a8d\
                 9d2c5543d633f877",
            ),
            (
                20,
                32,
                "c9697260cae79c461ad4d5400a47eb8ba32a52a9828ce70a22a1de6b42a76188786ca6cabbf43709a559a2d9\
                 917cb66205cd3bf9072525e064fb667f",
            ),
        ] {
            let key = Key::new(Cipher::from_code(code).unwrap(), &Vec::from_iter(0..len)).unwrap();
            let text = key.decrypt(2, &bytes(encrypted));
            assert_eq!(text.as_deref(), Some(&b"a ticket of the test"[..]), "{code}");
        }
    }

    #[test]
    fn what_is_encrypted_needs_its_key() {
        for code in 17..=20 {
            let cipher = Cipher::from_code(code).unwrap();
            let key = Key::new(cipher, &vec![7; cipher.key_len()]).unwrap();
            assert_eq!(i64::from(cipher.code()), code);
            for len in [1, 15, 16, 17, 31, 32, 33, 100] {
                let text = vec![5; len];
                let encrypted = key.encrypt(11, &text, "a").unwrap();
                assert_ne!(encrypted, key.encrypt(11, &text, "b").unwrap());
                assert_eq!(key.decrypt(11, &encrypted), Some(text), "{cipher:?} {len}");
                assert_eq!(key.decrypt(12, &encrypted), None);
                assert_eq!(key.subkey("a").decrypt(11, &encrypted), None);
                for at in 0..encrypted.len() {
                    let mut changed = encrypted.clone();
                    changed[at] ^= 1;
                    assert_eq!(key.decrypt(11, &changed), None, "{cipher:?} {len} {at}");
                }
                assert_eq!(key.decrypt(11, &encrypted[..encrypted.len().min(28)]), None);
            }
        }
    }
}
