//! The keys of a keystore with their certificate chains, and the choice of one for a handshake.
//!
//! A handshake uses a key that the peer supports, and prefers a valid certificate for the requested
//! host name or CA. Metrics and the checks of a renewal cover one certificate: of those that are
//! fit for the purpose and not a CA's, the one that expires last.

use std::{cmp::Reverse, sync::Arc};

use openssl::x509::X509;
use rustls::{
    SignatureScheme,
    client::ResolvesClientCert,
    crypto::KeyProvider as _,
    pki_types::{PrivatePkcs8KeyDer, UnixTime},
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};

use super::{
    certificate::Certificate,
    key,
    policy::{self, Purpose},
    store::KeyEntry,
};

/// A private key and its chain.
#[derive(Debug)]
struct Identity {
    certified: Arc<CertifiedKey>,
    /// The first certificate of the chain.
    certificate: Certificate,
    /// The issuer names along the chain, in DER.
    issuers: Vec<Vec<u8>>,
    /// Its extensions allow the purpose.
    is_for_purpose: bool,
    /// Some guides create the CA's key in the node's keystore.
    is_ca: bool,
}

/// All usable keys of a keystore.
#[derive(Debug)]
pub(super) struct Identities {
    preferred: Identity,
    /// In the order of preference.
    others: Vec<Identity>,
}

impl Identities {
    /// Skips unusable keys, as Java's key manager does.
    ///
    /// # Errors
    /// No key is usable: why the first is not.
    pub(super) fn new(entries: &[KeyEntry], purpose: Purpose) -> Result<Self, String> {
        let (mut usable, mut error) = (Vec::new(), None);
        for entry in entries {
            match Identity::new(entry, purpose) {
                Ok(identity) => usable.push(identity),
                Err(why) => error = error.or(Some(why)),
            }
        }
        usable.sort_by_key(|i| (!i.is_for_purpose, i.is_ca, Reverse(i.certificate.until)));
        let mut usable = usable.into_iter();
        let preferred = usable.next();
        let preferred =
            preferred.ok_or_else(|| error.unwrap_or_else(|| "has no private key".to_owned()))?;
        Ok(Self { preferred, others: usable.collect() })
    }

    /// The certificate that stands for the store in logs, metrics and renewals.
    pub(super) const fn certificate(&self) -> &Certificate {
        &self.preferred.certificate
    }

    /// The best key that can sign with one of `schemes`. Without one the handshake fails later, with the
    /// alert that names the cause.
    fn choose(
        &self,
        schemes: &[SignatureScheme],
        is_wanted: impl Fn(&Identity) -> bool,
    ) -> Arc<CertifiedKey> {
        let now = UnixTime::now().as_secs();
        let all = std::iter::once(&self.preferred).chain(&self.others);
        let able = all.filter(|i| i.certified.key.choose_scheme(schemes).is_some());
        let best = able.min_by_key(|i| {
            let is_valid = (i.certificate.from..=i.certificate.until).contains(&now);
            (!i.is_for_purpose, !is_valid, !is_wanted(i))
        });
        Arc::clone(&best.unwrap_or(&self.preferred).certified)
    }
}

impl ResolvesServerCert for Identities {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let is_for_host =
            |i: &Identity| hello.server_name().is_some_and(|host| i.certificate.is_for_host(host));
        Some(self.choose(hello.signature_schemes(), is_for_host))
    }
}

impl ResolvesClientCert for Identities {
    fn resolve(&self, cas: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.choose(schemes, |i| i.issuers.iter().any(|name| cas.contains(&&name[..]))))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl Identity {
    fn new(entry: &KeyEntry, purpose: Purpose) -> Result<Self, String> {
        key::check_for_signing(&entry.key).map_err(|what| format!("has {what}"))?;
        let all = entry.certificates.iter().map(|der| Certificate::read(der));
        let all = all.collect::<Result<Vec<_>, _>>()?;
        if all.is_empty() {
            return Err("has no certificate".to_owned());
        }
        let own = entry.certificates.iter().position(|der| {
            let public = X509::from_der(der).and_then(|certificate| certificate.public_key());
            public.is_ok_and(|public| public.public_eq(&entry.key))
        });
        let found = own.and_then(|at| Some((at, all.get(at)?, entry.certificates.get(at)?)));
        let (own, certificate, der) =
            found.ok_or("has no certificate that matches its private key")?;
        let order = order_chain(&all, own);
        let chain = order.iter().filter_map(|at| entry.certificates.get(*at).cloned()).collect();
        let pkcs8 = entry.key.private_key_to_pkcs8().map_err(|e| e.to_string())?;
        let signer =
            rustls_openssl::KeyProvider.load_private_key(PrivatePkcs8KeyDer::from(pkcs8).into());
        Ok(Self {
            // Do not use `CertifiedKey::keys_match` or `with_single_cert`: they parse the
            // certificate with webpki, which rejects X.509 v1.
            certified: Arc::new(CertifiedKey::new(chain, signer.map_err(|e| e.to_string())?)),
            certificate: certificate.clone(),
            issuers: order.iter().filter_map(|at| Some(all.get(*at)?.issuer_der.clone())).collect(),
            is_for_purpose: policy::check_purpose(der, purpose).is_ok(),
            is_ca: policy::is_marked_as_ca(der),
        })
    }
}

/// The positions of the certificates from the own one to its root: files have them in any order.
fn order_chain(all: &[Certificate], own: usize) -> Vec<usize> {
    let mut out = vec![own];
    while let Some(last) = out.last().and_then(|at| all.get(*at)).filter(|c| !c.is_self_issued()) {
        let issuer =
            |(at, c): &(usize, &Certificate)| c.subject_der == last.issuer_der && !out.contains(at);
        let Some((at, _)) = all.iter().enumerate().find(issuer) else { break };
        out.push(at);
    }
    out
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn chains_are_put_in_order() {
        let certificate = |subject: u8, issuer: u8| Certificate {
            subject: String::new(),
            names: BTreeSet::new(),
            common_name: None,
            from: 0,
            until: 0,
            subject_der: vec![subject],
            issuer_der: vec![issuer],
        };
        // The root, an unrelated one, the own one, and its issuer.
        let all = [certificate(9, 9), certificate(5, 9), certificate(1, 2), certificate(2, 9)];
        assert_eq!(order_chain(&all, 2), [2, 3, 0]);
        let circle = [certificate(1, 2), certificate(2, 1)];
        assert_eq!(order_chain(&circle, 0), [0, 1]);
    }
}
