//! TLS: from the configuration to connections. rustls runs the protocol and `ring` encrypts the records;
//! OpenSSL handles keys, signatures and certificate chains, because it accepts the ones that Java accepts.
//! No socket is touched here, and files are read through the `Fs` port.

mod certificate;
mod certificates;
mod chain;
mod client;
mod crl;
mod failures;
mod identity;
mod jks;
mod key;
mod pem;
mod pkcs12;
mod policy;
mod revocation;
mod server;
mod signature;
mod store;
mod trust;

use std::sync::Arc;

use rustls::{
    SupportedProtocolVersion,
    crypto::{CryptoProvider, ring},
    version::{TLS12, TLS13},
};

pub(crate) use self::revocation::Admitted;
pub(crate) use self::revocation::CrlHealth;
pub use self::{
    certificate::Certificate,
    certificates::{Certificates, Renewal},
    client::Client,
    failures::explain,
    key::check_openssl,
    server::Server,
};
use crate::config::tls::{Tls, Version};

/// Why TLS cannot be spoken as it is configured.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TlsError {
    /// A file or text of certificates is not what it should be.
    #[error("{key}{place}: {why}")]
    Store {
        /// The key of the configuration.
        key: String,
        /// `=` and the file; empty where the text itself is configured.
        place: String,
        /// What is wrong.
        why: String,
    },
    /// What is configured does not fit together.
    #[error("{key}: {why}")]
    Settings {
        /// The key of the configuration.
        key: String,
        /// What is wrong.
        why: String,
    },
}

/// What does the cryptography, with the cipher suites that `tls` allows.
#[expect(
    deprecated,
    reason = "key exchange that outlives quantum computers needs a library of 3 MB"
)]
fn provider(tls: &Tls) -> Arc<CryptoProvider> {
    let mut provider = ring::default_provider();
    if !tls.suites.is_empty() {
        provider.cipher_suites.retain(|suite| {
            let name = suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_");
            tls.suites.contains(&name.as_str())
        });
    }
    Arc::new(provider)
}

fn versions(tls: &Tls) -> Vec<&'static SupportedProtocolVersion> {
    let version = |version: &Version| match version {
        Version::V12 => &TLS12,
        Version::V13 => &TLS13,
    };
    tls.versions.iter().map(version).collect()
}

fn no_suite(e: &rustls::Error) -> TlsError {
    let why = format!("none of the cipher suites matches a version in ssl.enabled.protocols ({e})");
    TlsError::Settings { key: "ssl.cipher.suites".to_owned(), why }
}
