//! TLS of one listener. Uses `store`, `trust`, `certificate`.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use arc_swap::ArcSwap;
use rustls::{
    ServerConfig, ServerConnection,
    pki_types::{CertificateDer, UnixTime},
    server::{
        NoClientAuth, NoServerSessionStorage, ResolvesServerCert, danger::ClientCertVerifier,
    },
};

use super::{
    Certificate, TlsError,
    chain::Trusted,
    no_suite,
    policy::Purpose,
    provider,
    revocation::{Admitted, Revocations},
    store,
    trust::OfClients,
    versions,
};
use crate::{
    base::{Principal, ports::Fs},
    config::{
        SecurityProtocol,
        principals::PrincipalRules,
        tls::{ClientAuth, Tls},
    },
};

/// What a listener shows of itself and requires of clients.
#[derive(Debug)]
pub struct Server {
    listener: String,
    /// How a client's certificate names it; `None` where a login does.
    names: Option<PrincipalRules>,
    now: ArcSwap<Shown>,
    is_provisional: AtomicBool,
}

/// What it shows and requires now.
#[derive(Debug)]
struct Shown {
    config: Arc<ServerConfig>,
    certificate: Arc<Certificate>,
    /// What verifies clients, if they are checked against CRLs.
    with_crls: Option<Arc<Trusted>>,
}

impl Server {
    /// Reads the certificates that `tls` names for `listener`.
    ///
    /// # Errors
    /// What is wrong with them, or what is missing.
    pub fn open(
        listener: &str,
        protocol: SecurityProtocol,
        tls: &Tls,
        fs: &dyn Fs,
    ) -> Result<Self, TlsError> {
        Self::open_with(listener, protocol, tls, None, fs)
    }

    /// Like [`Server::open`], and rejects what `crls` list.
    pub(super) fn open_with(
        listener: &str,
        protocol: SecurityProtocol,
        tls: &Tls,
        crls: Option<&Arc<Revocations>>,
        fs: &dyn Fs,
    ) -> Result<Self, TlsError> {
        let Some(own) = &tls.own else {
            let why = "a TLS listener requires a certificate and its private key".to_owned();
            return Err(TlsError::Settings { key: "ssl.keystore.location".to_owned(), why });
        };
        let identities = store::identities(own, fs, Purpose::Server)?;
        let certificate = Arc::new(identities.certificate().clone());
        Self::new(listener, protocol, tls, crls, fs, (Arc::new(identities), certificate))
    }

    /// One with the same certificates, and otherwise as `tls` says.
    pub(super) fn with_truststore(
        &self,
        protocol: SecurityProtocol,
        tls: &Tls,
        fs: &dyn Fs,
    ) -> Result<Self, TlsError> {
        let now = self.now.load();
        let own = (Arc::clone(&now.config.cert_resolver), Arc::clone(&now.certificate));
        let crls = now.with_crls.as_ref().and_then(|trusted| trusted.revocations());
        Self::new(&self.listener, protocol, tls, crls, fs, own)
    }

    fn new(
        listener: &str,
        protocol: SecurityProtocol,
        tls: &Tls,
        crls: Option<&Arc<Revocations>>,
        fs: &dyn Fs,
        (identities, certificate): (Arc<dyn ResolvesServerCert>, Arc<Certificate>),
    ) -> Result<Self, TlsError> {
        let (provider, mut with_crls) = (provider(tls), None);
        let clients: Arc<dyn ClientCertVerifier> = match tls.client_auth {
            ClientAuth::None => Arc::new(NoClientAuth),
            // Public CAs sign for anyone, so the system's must not decide who is a client.
            _ if tls.trusted.is_none() => {
                let why = "ssl.client.auth requests client certificates, but no CA is trusted: \
                           set it to a file with the clients' CA"
                    .to_owned();
                let key = "ssl.truststore.location".to_owned();
                return Err(TlsError::Settings { key, why });
            }
            client_auth => {
                let trusted =
                    Arc::new(store::trusted(tls.trusted.as_ref(), fs)?.unless_revoked(crls));
                with_crls = crls.map(|_| Arc::clone(&trusted));
                Arc::new(OfClients { trusted, is_mandatory: client_auth == ClientAuth::Required })
            }
        };
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions(tls))
            .map_err(|e| no_suite(&e))?
            .with_client_cert_verifier(clients)
            .with_cert_resolver(identities);
        if with_crls.is_some() {
            // A resumed session is not verified again.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        let names = (protocol == SecurityProtocol::Ssl).then(|| tls.principals.clone());
        let now = Shown { config: Arc::new(config), certificate, with_crls };
        Ok(Self {
            listener: listener.to_owned(),
            names,
            now: ArcSwap::from_pointee(now),
            is_provisional: AtomicBool::new(false),
        })
    }

    /// Has connections that begin from here on find what `other` shows and requires.
    pub(super) fn become_like(&self, other: &Self) {
        self.now.store(other.now.load_full());
    }

    /// What verifies clients now, if they are checked against CRLs.
    pub(super) fn trusted(&self) -> Option<Arc<Trusted>> {
        self.now.load().with_crls.clone()
    }

    pub(super) fn set_provisional(&self, is_provisional: bool) {
        self.is_provisional.store(is_provisional, Ordering::Release);
    }

    /// Whether a dynamic truststore may still replace the static one at this start.
    #[must_use]
    pub fn is_provisional(&self) -> bool {
        self.is_provisional.load(Ordering::Acquire)
    }

    /// The certificate that clients are shown.
    #[must_use]
    pub fn certificate(&self) -> Arc<Certificate> {
        Arc::clone(&self.now.load().certificate)
    }

    /// The listener's name.
    #[must_use]
    pub fn listener(&self) -> &str {
        &self.listener
    }

    /// A connection that begins.
    ///
    /// # Errors
    /// There is no memory or entropy for it.
    pub fn begin(&self) -> Result<ServerConnection, rustls::Error> {
        ServerConnection::new(Arc::clone(&self.now.load().config))
    }

    /// What is needed to notice that a client's certificate is revoked later; `None` without CRLs.
    pub(crate) fn admitted(&self, shown: Option<&[CertificateDer<'static>]>) -> Option<Admitted> {
        let trusted = self.trusted()?;
        Some(Admitted {
            trusted,
            chain: shown?.into(),
            at: UnixTime::now(),
            purpose: Purpose::Client,
        })
    }

    /// Who showed these certificates, the own one first.
    ///
    /// # Errors
    /// No rule of `ssl.principal.mapping.rules` fits: the client is not let in.
    pub fn principal(&self, shown: Option<&[CertificateDer<'_>]>) -> Result<Principal, String> {
        let (Some(rules), Some([own, ..])) = (&self.names, shown) else {
            return Ok(Principal::anonymous());
        };
        let subject = Certificate::read(own)?.subject;
        let name = rules.apply(&subject);
        name.map(Principal::user)
            .ok_or_else(|| format!("no rule in ssl.principal.mapping.rules matches \"{subject}\""))
    }
}
