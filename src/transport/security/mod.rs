//! Who somebody is, and what they may do. Synchronous; uses `base`, `config` and `metadata`.

pub mod audit;
pub mod authorizer;
mod decoy;
pub mod kerberos;
pub mod login;
pub mod oauth;
pub mod plain;
pub mod quota;
pub mod scram;
pub mod sealed;
pub mod tls;
pub mod tokens;

/// Whether both are the same. How long it takes tells the length of what was `given`, and nothing of
/// the `secret`.
fn is_same(secret: &[u8], given: &[u8]) -> bool {
    let mut differ = u8::from(secret.len() != given.len());
    for (i, byte) in given.iter().enumerate() {
        let at = i.checked_rem(secret.len()).unwrap_or_default();
        differ |= byte ^ secret.get(at).copied().unwrap_or_default();
        // Kept from being left out once the answer is known.
        differ = std::hint::black_box(differ);
    }
    differ == 0
}
