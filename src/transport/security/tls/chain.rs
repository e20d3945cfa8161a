//! Verifies a peer's certificate chain. OpenSSL builds and validates the path; `policy` and `key` add the
//! rules in which Java differs from it.

use std::{collections::BTreeSet, sync::Arc};

use openssl::{
    error::ErrorStack,
    stack::Stack,
    x509::{
        X509, X509Ref, X509StoreContext, X509VerifyResult, store::X509StoreBuilder,
        verify::X509VerifyFlags,
    },
};
use rustls::{
    CertificateError, DistinguishedName, OtherError,
    pki_types::{CertificateDer, UnixTime},
};

use super::{
    certificate::Certificate,
    crl::Lists,
    key,
    policy::{self, Digest, Purpose},
    revocation::Revocations,
};
use crate::security::audit::sanitize;

/// Java's limit (`jdk.tls.maxCertificateChainLength`).
const CHAIN_LENGTH_MAX: usize = 10;

/// A rejection for which rustls has no variant.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Rejection(String);

/// The content of a truststore.
#[derive(Debug)]
pub(super) struct Trusted {
    /// Those that may issue certificates.
    cas: Vec<X509>,
    /// All of them, byte for byte: each authenticates its own holder.
    pinned: BTreeSet<Vec<u8>>,
    subjects: Vec<DistinguishedName>,
    /// Public CAs no longer sign with SHA-1, so under the system's roots it can only be a forgery.
    allows_sha1: bool,
    revocations: Option<Arc<Revocations>>,
}

impl Trusted {
    /// Skips certificates that cannot be decoded, which then authenticate nobody.
    pub(super) fn new(certificates: &[CertificateDer<'_>], is_system_store: bool) -> Self {
        let (mut cas, mut pinned, mut subjects) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for der in certificates {
            let Ok(certificate) = X509::from_der(der) else { continue };
            subjects.extend(certificate.subject_name().to_der().ok());
            if pinned.insert(der.to_vec()) && policy::may_issue(der) {
                cas.push(certificate);
            }
        }
        let subjects = subjects.into_iter().map(DistinguishedName::from).collect();
        Self { cas, pinned, subjects, allows_sha1: !is_system_store, revocations: None }
    }

    /// The same, except for what `revocations` list.
    pub(super) fn unless_revoked(self, revocations: Option<&Arc<Revocations>>) -> Self {
        Self { revocations: revocations.cloned(), ..self }
    }

    pub(super) const fn revocations(&self) -> Option<&Arc<Revocations>> {
        self.revocations.as_ref()
    }

    pub(super) fn cas(&self) -> &[X509] {
        &self.cas
    }

    /// The names that a server sends with its request for a certificate.
    pub(super) fn subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    /// Verifies `own`, which the peer sent with `others`.
    pub(super) fn verify(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<Certificate, CertificateError> {
        if others.len() >= CHAIN_LENGTH_MAX {
            let length = others.len() + 1;
            return Err(other(format!(
                "the peer sent {length} certificates; at most {CHAIN_LENGTH_MAX} are allowed"
            )));
        }
        let certificate = Certificate::read(own).map_err(other)?;
        check_validity(&certificate, now)?;
        let leaf = X509::from_der(own).map_err(|_| CertificateError::BadEncoding)?;
        check_key(&leaf)?;
        if self.pinned.contains(own.as_ref()) {
            self.check_revocation(&[leaf])?;
            return Ok(certificate);
        }
        let path = self.find_path(&leaf, others, now)?;
        policy::check_purpose(own, purpose).map_err(|why| reject(&leaf, &why))?;
        let (ca, issued) = path.split_last().ok_or(CertificateError::UnknownIssuer)?;
        check_key(ca)?;
        issued.iter().try_for_each(|link| self.check_link(link))?;
        self.check_revocation(&path)?;
        Ok(certificate)
    }

    /// `path` ends with a certificate of the truststore, which needs no CRL but can be on one.
    fn check_revocation(&self, path: &[X509]) -> Result<(), CertificateError> {
        let Some(revocations) = &self.revocations else { return Ok(()) };
        let anchor = path.last().ok_or(CertificateError::UnknownIssuer)?;
        let lists = revocations.lists();
        let mut links = path.iter().zip(path.iter().skip(1));

        // Revocations come first, because only they close open connections.
        if links.clone().any(|(certificate, issuer)| lists.revokes(certificate, issuer))
            || self.is_revoked_in_truststore(anchor, &lists)
        {
            return Err(CertificateError::Revoked);
        }

        links.try_for_each(|(certificate, issuer)| {
            let verified = lists.verify(certificate, issuer);
            verified.map_err(|why| reject(certificate, &format!("{why} in {}", revocations.key())))
        })
    }

    /// Whether `anchor` is revoked, or any CA of the truststore above it, by whatever path.
    fn is_revoked_in_truststore(&self, anchor: &X509, lists: &Lists) -> bool {
        // Each is visited once: CAs can certify each other.
        let mut reached = vec![anchor];
        let mut pending = vec![anchor];
        while let Some(certificate) = pending.pop() {
            for issuer in self.cas.iter().filter(|ca| *ca != certificate) {
                if !is_issued_by(certificate, issuer) {
                    continue;
                }
                if lists.revokes(certificate, issuer) {
                    return true;
                }
                if !reached.contains(&issuer) {
                    reached.push(issuer);
                    pending.push(issuer);
                }
            }
        }
        false
    }

    /// The validated path from `leaf` to a trusted CA.
    ///
    /// OpenSSL commits to the first CA of the right name, which fails while an old and a new CA share one.
    /// So each candidate is tried in a store of its own.
    fn find_path(
        &self,
        leaf: &X509,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<Vec<X509>, CertificateError> {
        let (mut intermediates, mut error) = (Vec::new(), CertificateError::UnknownIssuer);
        for der in others.iter().filter(|der| !self.pinned.contains(der.as_ref())) {
            let decoded = X509::from_der(der).map_err(|_| CertificateError::BadEncoding)?;
            match Certificate::read(der).map(|read| check_validity(&read, now)) {
                Ok(Ok(())) => intermediates.push(decoded),
                Ok(Err(_)) => error = reject(&decoded, "has expired or is not yet valid"),
                Err(why) => error = other(why),
            }
        }
        let is_candidate = |ca: &&X509| {
            let mut sent = std::iter::once(leaf).chain(&intermediates);
            sent.any(|certificate| ca.issued(certificate) == X509VerifyResult::OK)
        };
        for ca in self.cas.iter().filter(is_candidate) {
            match validate(leaf, &intermediates, ca) {
                Ok(Ok(path)) => return Ok(path),
                Ok(Err(CertificateError::UnknownIssuer)) if is_issued_by_namesake(leaf, ca) => {
                    return Ok(vec![leaf.clone(), ca.clone()]);
                }
                Ok(Err(CertificateError::UnknownIssuer)) => {}
                Ok(Err(invalid)) => error = invalid,
                Err(failure) => error = other(format!("cannot verify the chain: {failure}")),
            }
        }
        Err(error)
    }

    fn check_link(&self, link: &X509Ref) -> Result<(), CertificateError> {
        check_key(link)?;
        let der = link.to_der().map_err(|_| CertificateError::BadEncoding)?;
        if policy::check_issued(&der).map_err(|why| reject(link, &why))? == Digest::Sha1 {
            let weak = "is signed with SHA-1, which is weak: issue it again with SHA-256";
            if !self.allows_sha1 {
                return Err(reject(link, weak));
            }
            tracing::warn!("The certificate of \"{}\" {weak}", subject(link));
        }
        Ok(())
    }
}

/// Whether `ca` signed `leaf` and has the same subject. Without key identifiers OpenSSL takes such
/// a leaf for self-signed and never tries the CA's key; Java does.
fn is_issued_by_namesake(leaf: &X509Ref, ca: &X509Ref) -> bool {
    leaf.subject_name().try_cmp(ca.subject_name()).is_ok_and(std::cmp::Ordering::is_eq)
        && ca.issued(leaf) == X509VerifyResult::OK
        && is_issued_by(leaf, ca)
}

/// By name and signature. Key identifiers may name another certificate of the same CA.
fn is_issued_by(certificate: &X509Ref, ca: &X509Ref) -> bool {
    certificate.issuer_name().try_cmp(ca.subject_name()).is_ok_and(std::cmp::Ordering::is_eq)
        && ca.public_key().and_then(|key| certificate.verify(&key)).unwrap_or(false)
}

fn validate(
    leaf: &X509Ref,
    intermediates: &[X509],
    ca: &X509,
) -> Result<Result<Vec<X509>, CertificateError>, ErrorStack> {
    /// X509_V_ERR_*: issuer not found (2, 20, 21), bad signature (7), untrusted root (18, 19).
    const OTHER_ISSUER: [i32; 6] = [2, 7, 18, 19, 20, 21];
    let mut store = X509StoreBuilder::new()?;
    store.add_cert(ca.clone())?;
    // As in Java, a trusted CA need not be a root and its own validity period is ignored. The caller has
    // checked the periods of all others.
    store.set_flags(
        X509VerifyFlags::PARTIAL_CHAIN
            | X509VerifyFlags::NO_CHECK_TIME
            | X509VerifyFlags::POLICY_CHECK,
    )?;
    let mut untrusted = Stack::new()?;
    intermediates.iter().try_for_each(|certificate| untrusted.push(certificate.clone()))?;
    X509StoreContext::new()?.init(&store.build(), leaf, &untrusted, |context| {
        if context.verify_cert()? {
            return Ok(Ok(context.chain().into_iter().flatten().map(X509Ref::to_owned).collect()));
        }
        let error = context.error();
        if OTHER_ISSUER.contains(&error.as_raw()) {
            return Ok(Err(CertificateError::UnknownIssuer));
        }
        let why = format!("fails chain validation: {}", error.error_string());
        Ok(Err(reject(context.current_cert().unwrap_or(leaf), &why)))
    })
}

const fn check_validity(certificate: &Certificate, now: UnixTime) -> Result<(), CertificateError> {
    match now.as_secs() {
        now if now < certificate.from => Err(CertificateError::NotValidYet),
        now if now > certificate.until => Err(CertificateError::Expired),
        _ => Ok(()),
    }
}

fn check_key(certificate: &X509Ref) -> Result<(), CertificateError> {
    let key = certificate.public_key().map_err(|_| reject(certificate, "has a malformed key"))?;
    key::check_strength(&key).map_err(|what| reject(certificate, &format!("has {what}")))
}

/// The subject, safe for a log line.
fn subject(certificate: &X509Ref) -> String {
    let read = certificate.to_der().ok().and_then(|der| Certificate::read(&der).ok());
    read.map_or_else(|| "an unreadable name".to_owned(), |read| sanitize(&read.subject))
}

fn reject(certificate: &X509Ref, why: &str) -> CertificateError {
    other(format!("the certificate of \"{}\" {why}", subject(certificate)))
}

fn other(why: String) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(Rejection(why))))
}
