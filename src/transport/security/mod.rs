//! Who somebody is, and what they may do. Synchronous; uses `base`, `config` and `metadata`.
//!
//! # Decisions
//! - The Kerberos client is ours (`security/kerberos/kdc`, `net/kerberos`), on the server side's
//!   ciphers and DER codec. `sspi` 0.23 fails for a principal without pre-authentication, which is
//!   MIT's default, has no AES with SHA-2, and queries the KDC for each connection. `libgssapi`
//!   needs the system's shared libraries.

pub mod audit;
pub mod authorizer;
mod decoy;
pub mod groups;
pub mod kerberos;
pub mod login;
pub mod oauth;
pub mod plain;
pub mod quota;
pub mod scram;
pub mod sealed;
pub mod tls;
pub mod tokens;

/// Whether both are the same. How long it takes reveals the length of what was `given`, and nothing
/// of the `secret`.
#[must_use]
pub fn is_same(secret: &[u8], given: &[u8]) -> bool {
    let mut differ = u8::from(secret.len() != given.len());
    for (i, byte) in given.iter().enumerate() {
        let at = i.checked_rem(secret.len()).unwrap_or_default();
        differ |= byte ^ secret.get(at).copied().unwrap_or_default();
        // Kept from being left out once the result is known.
        differ = std::hint::black_box(differ);
    }
    differ == 0
}
