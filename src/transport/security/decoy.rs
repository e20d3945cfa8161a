//! The SCRAM salt and iteration count that an unknown user is shown. Each tool writes salts in its own
//! format, so a decoy imitates one of the cluster's real credentials.
//!
//! A decoy can be recognized: it imitates only the first 128 credentials, and changes when the
//! broker with the lowest id gets another first log directory.

use ring::hmac;

use super::scram::ITERATIONS_MIN;
use crate::{
    base::Uuid,
    metadata::{
        Image,
        credentials::{ScramCredential, ScramCredentials, ScramMechanism},
    },
};

/// How many credentials are candidates for imitation; bounds the hashing per login.
const MODELS_MAX: usize = 128;
const BASE_36: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
const BASE_64: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// A random value that all nodes share, that survives restarts and that no unauthenticated client sees.
/// It must not derive from a password: decoys would let anybody test guesses offline.
pub(super) fn key(image: &Image) -> [u8; 16] {
    let first = image.brokers().iter().next();
    first.map_or(Uuid::ZERO, |b| b.log_dirs.first().copied().unwrap_or(b.incarnation)).0
}

/// The decoy for `user`: the same at each attempt and on each node.
pub(super) fn decoy(
    mechanism: ScramMechanism,
    key: &[u8],
    user: &str,
    real: &ScramCredentials,
) -> ScramCredential {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    let seed = hmac::sign(&key, format!("{},{user}", mechanism.name()).as_bytes());
    let seed = hmac::Key::new(hmac::HMAC_SHA256, seed.as_ref());
    let hash = |text: &[u8]| hmac::sign(&seed, text).as_ref().to_vec();
    // Rendezvous hashing: adding or deleting a user changes few decoys.
    let models = real.iter().filter(|(_, of, _)| *of == mechanism).take(MODELS_MAX);
    let model = models.min_by_key(|(name, ..)| hash(name.as_bytes())).map(|(.., model)| model);
    let mut random = (0_u64..).flat_map(|block| hash(&block.to_be_bytes()));
    let (salt, iterations) = match model {
        Some(model) => (salt_like(&model.salt, &mut random), model.iterations),
        None => (java_salt(&mut random), ITERATIONS_MIN),
    };
    let key = vec![0; mechanism.key_len()];
    ScramCredential { salt, stored_key: key.clone(), server_key: key, iterations }
}

fn salt_like(model: &[u8], random: &mut impl Iterator<Item = u8>) -> Vec<u8> {
    let is_of = |alphabet: &[u8]| model.iter().all(|byte| alphabet.contains(byte));
    if (23..=26).contains(&model.len()) && is_of(BASE_36) {
        return java_salt(random);
    }
    // `storage format --add-scram` writes a UUID.
    if model.len() == 22 && str::from_utf8(model).is_ok_and(|text| text.parse::<Uuid>().is_ok()) {
        loop {
            let bytes = std::array::from_fn(|_| random.next().unwrap_or_default());
            if let Some(id) = Uuid::random_from(bytes) {
                return id.to_string().into_bytes();
            }
        }
    }
    let alphabet = [&BASE_36[..16], &BASE_36[..], BASE_64].into_iter().find(|a| is_of(a));
    let draw = |byte: u8| alphabet.map_or(byte, |a| a[usize::from(byte) % a.len()]);
    random.take(model.len()).map(draw).collect()
}

/// A number of 130 bits in base 36 (`ScramFormatter.secureRandomString`).
fn java_salt(random: &mut impl Iterator<Item = u8>) -> Vec<u8> {
    let mut digits: Vec<u8> = Vec::new();
    for byte in random.take(130) {
        let mut carry = byte & 1;
        for digit in &mut digits {
            let doubled = *digit * 2 + carry;
            (*digit, carry) = (doubled % 36, doubled / 36);
        }
        digits.extend((carry > 0).then_some(carry));
    }
    digits.iter().rev().map(|digit| BASE_36[usize::from(*digit)]).collect()
}
