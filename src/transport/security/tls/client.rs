//! TLS towards other nodes. Uses `store`, `trust`.

use std::{net::Ipv4Addr, sync::Arc};

use arc_swap::ArcSwap;
use rustls::{
    ClientConfig, ClientConnection,
    client::Resumption,
    pki_types::{CertificateDer, ServerName, UnixTime},
};

use super::{
    TlsError,
    chain::Trusted,
    no_suite,
    policy::Purpose,
    provider,
    revocation::{Admitted, Revocations},
    store,
    trust::OfServers,
    versions,
};
use crate::{base::ports::Fs, config::tls::Tls};

/// Whom a client believes, and what it shows of itself.
#[derive(Debug)]
pub struct Client {
    now: ArcSwap<ClientConfig>,
    /// The truststore of `now`.
    trusted: ArcSwap<Trusted>,
}

/// Each is one of its own.
impl PartialEq for Client {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Client {}

impl Client {
    /// Reads the certificates that `tls` names.
    ///
    /// # Errors
    /// What is wrong with them, or what is missing.
    pub fn open(tls: &Tls, fs: &dyn Fs) -> Result<Self, TlsError> {
        Self::open_with(tls, None, fs)
    }

    /// Like [`Client::open`], and rejects what `crls` list.
    pub(super) fn open_with(
        tls: &Tls,
        crls: Option<&Arc<Revocations>>,
        fs: &dyn Fs,
    ) -> Result<Self, TlsError> {
        let provider = provider(tls);
        let own = tls.own.as_ref().map(|own| store::identities(own, fs, Purpose::Client));
        let trusted = Arc::new(store::trusted(tls.trusted.as_ref(), fs)?.unless_revoked(crls));
        let judge = OfServers { trusted: Arc::clone(&trusted), checks_host: tls.checks_host };
        let config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions(tls))
            .map_err(|e| no_suite(&e))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(judge));
        let mut config = match own.transpose()? {
            Some(own) => config.with_client_cert_resolver(Arc::new(own)),
            None => config.with_no_client_auth(),
        };
        if crls.is_some() {
            // A resumed session is not verified again.
            config.resumption = Resumption::disabled();
        }
        Ok(Self { now: ArcSwap::from_pointee(config), trusted: ArcSwap::new(trusted) })
    }

    /// What verifies servers now.
    pub(super) fn trusted(&self) -> Arc<Trusted> {
        self.trusted.load_full()
    }

    /// Changes with the CRLs; `None` without any.
    pub(crate) fn crl_generation(&self) -> Option<u64> {
        Some(self.trusted.load().revocations()?.generation())
    }

    /// What is needed to notice that a server's certificate is revoked later.
    pub(crate) fn admitted(&self, shown: &[CertificateDer<'static>]) -> Admitted {
        let trusted = self.trusted();
        Admitted { trusted, chain: shown.into(), at: UnixTime::now(), purpose: Purpose::Server }
    }

    /// One with the same certificates, and otherwise as `tls` says.
    pub(super) fn with_truststore(&self, tls: &Tls, fs: &dyn Fs) -> Result<Self, TlsError> {
        let trusted = self.trusted.load_full();
        let new = Self::open_with(&Tls { own: None, ..tls.clone() }, trusted.revocations(), fs)?;
        let mut config = ClientConfig::clone(&new.now.load());
        config.client_auth_cert_resolver = Arc::clone(&self.now.load().client_auth_cert_resolver);
        new.now.store(Arc::new(config));
        Ok(new)
    }

    /// Has connections that begin from here on believe and show what `other` does.
    pub(super) fn become_like(&self, other: &Self) {
        self.now.store(other.now.load_full());
        self.trusted.store(other.trusted.load_full());
    }

    /// A connection for an in-memory handshake, in which there is no host name to check.
    pub(super) fn begin_without_host(&self) -> Result<ClientConnection, rustls::Error> {
        let mut config = ClientConfig::clone(&self.now.load());
        let verifier = OfServers { trusted: self.trusted.load_full(), checks_host: false };
        config.dangerous().set_certificate_verifier(Arc::new(verifier));
        // A resumed session would skip the verification that is being tried.
        config.resumption = Resumption::disabled();
        ClientConnection::new(Arc::new(config), Ipv4Addr::UNSPECIFIED.into())
    }

    /// The current configuration, for libraries that open their own connections.
    #[must_use]
    pub fn config(&self) -> Arc<ClientConfig> {
        self.now.load_full()
    }

    /// A connection to `host` that begins.
    ///
    /// # Errors
    /// `host` is no name that a certificate could have.
    pub fn begin(&self, host: &str) -> Result<ClientConnection, rustls::Error> {
        let name = ServerName::try_from(host.to_owned());
        let name = name.map_err(|_| rustls::Error::UnsupportedNameType)?;
        ClientConnection::new(self.now.load_full(), name)
    }
}
