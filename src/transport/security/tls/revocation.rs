//! Certificate revocation lists (CRLs) from a file. OpenSSL parses them, verifies their signatures
//! and looks up certificates. Its store's own check is not used: it reads files past the `Fs` port,
//! and `chain` builds a store for each handshake.
//!
//! - Unknown is not valid: each certificate below the trusted CA needs a CRL that its issuer signed.
//! - The lists are replaced apart from the keystore and the truststore, so that a node loads a CRL
//!   even if it revokes that node, and a rejected or unreadable store delays no revocation.
//! - A file that cannot be used never replaces the lists in force.
//! - An expired CRL stays in force and is logged. Rejecting every peer would turn a late renewal
//!   into an outage of the whole cluster.

use std::{
    fmt,
    sync::{
        Arc, Mutex, OnceLock, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwap;
use der::{Any, Decode as _, Tagged as _, asn1::ObjectIdentifier as Oid};
use openssl::{
    asn1::Asn1Time,
    x509::{CrlStatus, X509, X509Crl},
};
use rustls::{
    CertificateError,
    pki_types::{CertificateDer, UnixTime},
};
use x509_cert::ext::{Extensions, pkix::IssuingDistributionPoint};

use super::{TlsError, chain::Trusted, policy::Purpose, store};
use crate::{
    base::ports::Fs,
    config::tls::{CrlFile, Store, Tls},
};

const FILE_BYTES_MAX: u64 = 64 << 20;
const DAY_S: u64 = 86_400;
const ISSUING_DISTRIBUTION_POINT: Oid = Oid::new_unwrap("2.5.29.28");

/// What the lists say of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Status {
    /// No list of its issuer covers it.
    Unknown,
    Good,
    Revoked,
}

/// The CRLs of one listener.
#[derive(Debug)]
pub(super) struct Revocations {
    file: CrlFile,
    lists: ArcSwap<Vec<List>>,
    /// How often the lists were replaced.
    generation: AtomicU64,
    /// What the last attempt to load them depended on.
    seen: Mutex<Inputs>,
    /// The day on which an expiry was last logged.
    logged_day: AtomicU64,
}

#[derive(Debug, PartialEq, Eq)]
struct Inputs {
    file: store::Stamp,
    truststore: Option<Store>,
    truststore_file: store::Stamp,
}

struct List {
    crl: X509Crl,
    /// False if its issuing distribution point says `onlyContainsUserCerts`.
    covers_cas: bool,
    /// The public key that its signature was verified with, which hashes the whole list.
    signer: OnceLock<Vec<u8>>,
}

impl fmt::Debug for List {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CRL of {:?}", self.crl.issuer_name())
    }
}

impl Revocations {
    /// Reads `file`, for the truststore of `tls`.
    pub(super) fn open(file: CrlFile, tls: &Tls, fs: &dyn Fs) -> Result<Self, TlsError> {
        let seen = Mutex::new(Inputs::of(&file, tls, fs));
        let lists = ArcSwap::from_pointee(load(&file, tls, &[], fs)?);
        Ok(Self { file, lists, generation: 1.into(), seen, logged_day: 0.into() })
    }

    /// The key of the configuration that names the file.
    pub(super) fn key(&self) -> &str {
        &self.file.key
    }

    /// Reloads the file if it or the truststore has changed, and logs the outcome. `now` is in seconds
    /// since the Unix epoch.
    pub(super) fn refresh(
        &self,
        listener: &str,
        tls: &Tls,
        in_force: &[X509],
        fs: &dyn Fs,
        now: u64,
    ) {
        let (inputs, path) = (Inputs::of(&self.file, tls, fs), self.file.path.display());
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        if *seen != inputs {
            *seen = inputs;
            match load(&self.file, tls, in_force, fs) {
                Ok(lists) => {
                    self.lists.store(Arc::new(lists));
                    self.generation.fetch_add(1, Ordering::Release);
                    self.logged_day.store(0, Ordering::Relaxed);
                    tracing::info!(listener, "Reloaded the CRLs in {path}");
                }
                Err(e) => {
                    tracing::error!(
                        listener,
                        "Failed to reload the CRLs; keeping the old ones: {e}"
                    );
                }
            }
        }
        if let Some(expired) = self.lists.load().iter().find(|list| list.has_expired(now))
            && self.logged_day.swap(now / DAY_S, Ordering::Relaxed) != now / DAY_S
        {
            tracing::error!(
                listener,
                "The {expired:?} in {path} has expired: it still applies, but later revocations \
                 are unknown; replace the file, which is reloaded without a restart"
            );
        }
    }

    pub(super) fn status(&self, certificate: &X509, issuer: &X509, is_ca: bool) -> Status {
        let lists = self.lists.load();
        let status = |list: &List| match list.crl.get_by_cert(certificate) {
            CrlStatus::Revoked(_) => Status::Revoked,
            _ if is_ca && !list.covers_cas => Status::Unknown,
            _ => Status::Good,
        };
        let of_issuer = lists.iter().filter(|list| list.is_signed_by(issuer));
        of_issuer.map(status).max().unwrap_or(Status::Unknown)
    }
}

impl Inputs {
    fn of(file: &CrlFile, tls: &Tls, fs: &dyn Fs) -> Self {
        let truststore_file = store::stamps(&Tls { own: None, ..tls.clone() }, fs).pop().flatten();
        Self {
            file: store::stamp(&file.path, fs),
            truststore: tls.trusted.clone(),
            truststore_file,
        }
    }
}

/// `in_force` are the CAs that admit peers now. The truststore of `tls` may never replace them.
fn load(file: &CrlFile, tls: &Tls, in_force: &[X509], fs: &dyn Fs) -> Result<Vec<List>, TlsError> {
    let fail = |why: String| TlsError::Store {
        key: file.key.clone(),
        place: format!("={}", file.path.display()),
        why,
    };
    let bytes = fs.read(&file.path, FILE_BYTES_MAX);
    let lists = parse(bytes.map_err(|e| fail(format!("cannot be read: {e}")))?).map_err(fail)?;
    let have_signed = |cas: &[X509]| lists.iter().any(|l| cas.iter().any(|ca| l.is_signed_by(ca)));
    if !have_signed(in_force) && !have_signed(store::trusted(tls.trusted.as_ref(), fs)?.cas()) {
        let why = "has no CRL that a CA in the truststore signed, so every peer would be rejected";
        return Err(fail(why.to_owned()));
    }
    Ok(lists)
}

/// One CRL in DER, or any number in PEM.
fn parse(bytes: Vec<u8>) -> Result<Vec<List>, String> {
    // A SEQUENCE of more than 127 bytes, or one that begins with another SEQUENCE.
    if let [0x30, 0x81..=0x84, ..] | [0x30, _, 0x30, ..] = bytes[..] {
        return Ok(vec![List::parse(&bytes)?]);
    }
    let text = crate::config::load::text::decode(bytes);
    let blocks = super::pem::blocks_of(&text, |label| label == "X509 CRL")?;
    if blocks.is_empty() {
        return Err("has no CRL: the formats are PEM and DER".to_owned());
    }
    blocks.iter().map(|block| List::parse(&block.der)).collect()
}

impl List {
    fn parse(der: &[u8]) -> Result<Self, String> {
        let corrupt = |e: &dyn fmt::Display| format!("has a corrupt CRL: {e}");
        let crl = X509Crl::from_der(der).map_err(|e| corrupt(&e))?;
        let mut covers_cas = true;
        for extension in extensions(der).map_err(|e| corrupt(&e))? {
            let is_supported = if extension.extn_id == ISSUING_DISTRIBUTION_POINT {
                let point = IssuingDistributionPoint::from_der(extension.extn_value.as_bytes());
                let point = point.map_err(|e| corrupt(&e))?;
                covers_cas = !point.only_contains_user_certs;
                point.only_some_reasons.is_none()
                    && !point.indirect_crl
                    && !point.only_contains_ca_certs
                    && !point.only_contains_attribute_certs
            } else {
                !extension.critical
            };
            if !is_supported {
                return Err(format!(
                    "has a delta, indirect or partial CRL (extension {}): use a complete CRL",
                    extension.extn_id
                ));
            }
        }
        Ok(Self { crl, covers_cas, signer: OnceLock::new() })
    }

    fn is_signed_by(&self, ca: &X509) -> bool {
        if !self.crl.issuer_name().try_cmp(ca.subject_name()).is_ok_and(std::cmp::Ordering::is_eq) {
            return false;
        }
        let Ok(key) = ca.public_key() else { return false };
        let Ok(der) = key.public_key_to_der() else { return false };
        if self.signer.get() == Some(&der) {
            return true;
        }
        let is_signed = self.crl.verify(&key).unwrap_or(false);
        if is_signed {
            _ = self.signer.set(der);
        }
        is_signed
    }

    fn has_expired(&self, now: u64) -> bool {
        let now = now.try_into().ok().and_then(|now| Asn1Time::from_unix(now).ok());
        self.crl.next_update().zip(now).is_some_and(|(next, now)| next < now)
    }
}

/// The `openssl` crate does not list a CRL's extensions, and `x509_cert` rejects version 1, which
/// `openssl ca -gencrl` writes without a `crlnumber` file.
fn extensions(der: &[u8]) -> der::Result<Extensions> {
    let outer = Vec::<Any>::from_der(der)?;
    let fields: Vec<Any> = outer.first().map_or_else(|| Ok(Vec::new()), Any::decode_as)?;
    let tagged = fields.last().filter(|field| field.tag().is_context_specific());
    tagged.map_or_else(|| Ok(Vec::new()), |field| Extensions::from_der(field.value()))
}

/// The certificate of an open connection, to be checked again when the CRLs change.
#[derive(Debug, Clone)]
pub(crate) struct Admitted {
    pub(super) trusted: Arc<Trusted>,
    pub(super) chain: Arc<[CertificateDer<'static>]>,
    /// The time of the handshake: an expiry does not close a connection, nor hide a revocation.
    pub(super) at: UnixTime,
}

impl Admitted {
    /// Changes with the lists, and is never 0.
    pub(crate) fn generation(&self) -> u64 {
        self.trusted.revocations().map_or(1, |lists| lists.generation.load(Ordering::Acquire))
    }

    /// The subject, if the certificate or one of its CAs is revoked. It verifies signatures.
    pub(crate) fn revoked_subject(&self) -> Option<String> {
        let (own, others) = self.chain.split_first()?;
        let verified = self.trusted.verify(own, others, Purpose::Client, self.at);
        let is_revoked = matches!(verified, Err(CertificateError::Revoked));
        is_revoked.then(|| super::Certificate::read(own).map(|c| c.subject).unwrap_or_default())
    }
}
