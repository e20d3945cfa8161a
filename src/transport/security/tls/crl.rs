//! What a set of certificate revocation lists (CRLs) says of one certificate.
//!
//! OpenSSL's verification decides whether a list vouches for a certificate: its scope, its signer and
//! its extensions (RFC 5280, 6.3.3). It is called link by link, because over a whole chain it stops
//! at the first missing list, which hides a revocation further up, and it checks either no trusted
//! CA or demands a list for each. The safe API has no callback to change that.
//!
//! OpenSSL consults only the newest list in scope. We are stricter: an entry in any list that the
//! issuer has signed revokes, so no order or mix of lists in the file can readmit a certificate.

use std::{
    cmp::Ordering,
    collections::BTreeMap,
    fmt, io,
    sync::{Arc, Mutex, OnceLock, PoisonError},
};

use der::{
    Any, Decode as _, Tagged as _,
    asn1::{ObjectIdentifier as Oid, Uint},
};
use openssl::{
    asn1::Asn1Time,
    ssl::SslFiletype,
    stack::Stack,
    x509::{
        CrlStatus, X509, X509Crl, X509StoreContext,
        store::{X509Lookup, X509Store, X509StoreBuilder},
        verify::X509VerifyFlags,
    },
};
use x509_cert::ext::{Extensions, pkix::IssuingDistributionPoint};

use crate::os::fs::with_path;

const CRL_NUMBER: Oid = Oid::new_unwrap("2.5.29.20");
const ISSUING_DISTRIBUTION_POINT: Oid = Oid::new_unwrap("2.5.29.28");
const AUTHORITY_KEY_IDENTIFIER: Oid = Oid::new_unwrap("2.5.29.35");

// OpenSSL's X509_V_ERR_*.
const UNABLE_TO_GET_CRL: i32 = 3;
const DEPTH_ZERO_SELF_SIGNED_CERT: i32 = 18;
const DIFFERENT_CRL_SCOPE: i32 = 44;
const PERMITTED_VIOLATION: i32 = 47;
const EXCLUDED_VIOLATION: i32 = 48;

/// Why no list vouches for a certificate. Each is a predicate of that certificate.
#[derive(Debug, thiserror::Error)]
pub(super) enum Uncovered {
    #[error("has an issuer without a CRL")]
    NoList,
    #[error(
        "is outside the scope (distribution point, or type of certificate) of its issuer's CRLs"
    )]
    OtherScope,
    #[error("fails the check against its issuer's CRL ({0})")]
    Failed(String),
}

/// The lists that are in force together.
pub(super) struct Lists {
    all: Vec<Arc<List>>,
    /// Of the series that an earlier file had, and these lack. They vouch for nobody.
    absent: Vec<Arc<List>>,
    /// By the certificate of an issuer, in DER: that certificate and its lists.
    stores: Mutex<BTreeMap<Vec<u8>, Arc<X509Store>>>,
}

/// One CRL.
pub(super) struct List {
    crl: X509Crl,
    series: Series,
    /// Big-endian, without leading zeros.
    number: Option<Vec<u8>>,
    covers_all_users: bool,
    /// The public key that its signature was verified with, which hashes the whole list.
    signer: OnceLock<Vec<u8>>,
}

/// What a list has in common with those that it supersedes, each in DER.
#[derive(PartialEq, Eq)]
struct Series {
    issuer: Vec<u8>,
    key_identifier: Option<Vec<u8>>,
    scope: Option<Vec<u8>>,
}

impl fmt::Debug for Lists {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.all.fmt(f)
    }
}

impl fmt::Debug for List {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CRL of {:?}", self.crl.issuer_name())
    }
}

impl Lists {
    /// One CRL in DER, or any number in PEM. An error is a predicate of the file.
    pub(super) fn parse(bytes: Vec<u8>) -> Result<Self, String> {
        let of = |all| Self { all, absent: Vec::new(), stores: Mutex::default() };

        // A SEQUENCE of more than 127 bytes, or one that begins with another SEQUENCE.
        if let [0x30, 0x81..=0x84, ..] | [0x30, _, 0x30, ..] = bytes[..] {
            return Ok(of(vec![Arc::new(List::parse(&bytes)?)]));
        }

        let text = crate::config::load::text::decode(bytes);
        let blocks = super::pem::blocks_of(&text, |label| label == "X509 CRL")?;
        if blocks.is_empty() {
            return Err("has no CRL: the formats are PEM and DER".to_owned());
        }
        let all = blocks.iter().map(|block| List::parse(&block.der).map(Arc::new));
        all.collect::<Result<_, _>>().map(of)
    }

    /// Adds the lists of `old` of which these have only older editions, and returns one of them.
    pub(super) fn keep_newer_of(&mut self, old: &Self) -> Option<Arc<List>> {
        let is_rolled_back = |known: &&Arc<List>| {
            let mut editions = self.all.iter().filter(|new| new.series == known.series).peekable();
            editions.peek().is_some() && editions.all(|new| new.is_older_than(known))
        };
        let known = || old.all.iter().chain(&old.absent);
        let kept: Vec<_> = known().filter(is_rolled_back).cloned().collect();

        // Or a file without a series would let the next one bring an older edition.
        let is_absent = |known: &&Arc<List>| self.all.iter().all(|new| new.series != known.series);
        self.absent = known().filter(is_absent).cloned().collect();

        self.all.extend(kept.iter().cloned());
        self.stores = Mutex::default();
        kept.into_iter().next()
    }

    /// The list that expires first, and when, in seconds since the Unix epoch. One that has
    /// a successor does not count.
    pub(super) fn first_expiry(&self) -> Option<(&List, u64)> {
        let is_newest = |list: &&Arc<List>| {
            !self.all.iter().any(|other| other.series == list.series && list.is_older_than(other))
        };
        let expiries = self
            .all
            .iter()
            .filter(is_newest)
            .filter_map(|list| Some((&**list, list.next_update()?)));
        expiries.min_by_key(|(_, at)| *at)
    }

    /// Whether `ca` has signed one of them.
    pub(super) fn has_list_of(&self, ca: &X509) -> bool {
        self.of(ca).next().is_some()
    }

    /// Whether a list of `issuer` names `certificate`.
    pub(super) fn revokes(&self, certificate: &X509, issuer: &X509) -> bool {
        self.of(issuer)
            .any(|list| matches!(list.crl.get_by_cert(certificate), CrlStatus::Revoked(_)))
    }

    /// Has OpenSSL verify `certificate` against the lists of `issuer`. Both are from a validated path.
    pub(super) fn verify(&self, certificate: &X509, issuer: &X509) -> Result<(), Uncovered> {
        if !self.has_list_of(issuer) {
            return Err(Uncovered::NoList);
        }

        let store = self.store(issuer).map_err(|e| Uncovered::Failed(e.to_string()))?;
        let run = || {
            let no_intermediates = Stack::<X509>::new()?;
            X509StoreContext::new()?.init(&store, certificate, &no_intermediates, |context| {
                Ok((!context.verify_cert()?).then(|| context.error()))
            })
        };
        let Some(error) = run().map_err(|e| Uncovered::Failed(e.to_string()))? else {
            return Ok(());
        };

        match error.as_raw() {
            // Names are checked after the lists, and here a CA's common name passes for a host name.
            PERMITTED_VIOLATION | EXCLUDED_VIOLATION => Ok(()),
            // OpenSSL takes a certificate with its issuer's subject for self-signed, and checks no list.
            DEPTH_ZERO_SELF_SIGNED_CERT if self.of(issuer).any(|list| list.covers_all_users) => {
                Ok(())
            }
            DEPTH_ZERO_SELF_SIGNED_CERT | DIFFERENT_CRL_SCOPE => Err(Uncovered::OtherScope),
            UNABLE_TO_GET_CRL => Err(Uncovered::NoList),
            _ => Err(Uncovered::Failed(error.error_string().to_owned())),
        }
    }

    /// OpenSSL's store with `issuer` and its lists, which is built at its first use.
    pub(super) fn store(&self, issuer: &X509) -> io::Result<Arc<X509Store>> {
        let key = issuer.to_der()?;
        let mut stores = self.stores.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(store) = stores.get(&key) {
            return Ok(Arc::clone(store));
        }

        let mut store = X509StoreBuilder::new()?;
        store.add_cert(issuer.clone())?;
        // Without the check of times, an expired list stays in force.
        store.set_flags(
            X509VerifyFlags::CRL_CHECK
                | X509VerifyFlags::PARTIAL_CHAIN
                | X509VerifyFlags::NO_CHECK_TIME,
        )?;
        for list in self.of(issuer) {
            // The safe API takes a CRL only by a path, and the configured file may have changed.
            with_path(&list.crl.to_der()?, |path| {
                store.add_lookup(X509Lookup::file())?.load_crl_file(path, SslFiletype::ASN1)?;
                Ok(())
            })?;
        }

        // Peers send the intermediate CAs, and a CA can have any number of certificates.
        if stores.len() > 4 * self.all.len() {
            stores.clear();
        }
        let store = Arc::new(store.build());
        stores.insert(key, Arc::clone(&store));
        Ok(store)
    }

    fn of<'a>(&'a self, issuer: &'a X509) -> impl Iterator<Item = &'a Arc<List>> {
        self.all.iter().filter(move |list| list.is_signed_by(issuer))
    }
}

impl List {
    fn parse(der: &[u8]) -> Result<Self, String> {
        let corrupt = |e: &dyn fmt::Display| format!("has a corrupt CRL: {e}");
        let crl = X509Crl::from_der(der).map_err(|e| corrupt(&e))?;
        let extensions = extensions(der).map_err(|e| corrupt(&e))?;
        let value = |id: Oid| {
            let found = extensions.iter().find(|extension| extension.extn_id == id);
            found.map(|extension| extension.extn_value.as_bytes())
        };
        let point = value(ISSUING_DISTRIBUTION_POINT).map(IssuingDistributionPoint::from_der);
        let point = point.transpose().map_err(|e| corrupt(&e))?;

        // OpenSSL would ignore these, and the operator would not learn that they revoke nothing.
        let is_unsupported = point.as_ref().is_some_and(|point| {
            point.only_some_reasons.is_some()
                || point.indirect_crl
                || point.only_contains_attribute_certs
        });
        let unsupported = extensions.iter().find(|extension| {
            let is_point = extension.extn_id == ISSUING_DISTRIBUTION_POINT;
            if is_point { is_unsupported } else { extension.critical }
        });
        if let Some(extension) = unsupported {
            return Err(format!(
                "has a delta, indirect or partial CRL (extension {}): use a complete CRL",
                extension.extn_id
            ));
        }

        let series = Series {
            issuer: crl.issuer_name().to_der().map_err(|e| corrupt(&e))?,
            key_identifier: value(AUTHORITY_KEY_IDENTIFIER).map(<[u8]>::to_vec),
            scope: value(ISSUING_DISTRIBUTION_POINT).map(<[u8]>::to_vec),
        };
        let number = value(CRL_NUMBER).and_then(|der| Uint::from_der(der).ok());
        Ok(Self {
            crl,
            series,
            number: number.map(|number| number.as_bytes().to_vec()),
            covers_all_users: point
                .is_none_or(|p| p.distribution_point.is_none() && !p.only_contains_ca_certs),
            signer: OnceLock::new(),
        })
    }

    fn is_signed_by(&self, ca: &X509) -> bool {
        if !self.crl.issuer_name().try_cmp(ca.subject_name()).is_ok_and(Ordering::is_eq) {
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

    /// By CRL number (RFC 5280, 5.2.3), and by the time of issue where that does not decide.
    fn is_older_than(&self, other: &Self) -> bool {
        match self.number.as_ref().zip(other.number.as_ref()) {
            Some((own, theirs)) if own != theirs => (own.len(), own) < (theirs.len(), theirs),
            _ => self.crl.last_update() < other.crl.last_update(),
        }
    }

    fn next_update(&self) -> Option<u64> {
        let since_epoch = Asn1Time::from_unix(0).ok()?.diff(self.crl.next_update()?).ok()?;
        let seconds = i64::from(since_epoch.days) * 86_400 + i64::from(since_epoch.secs);
        Some(u64::try_from(seconds).unwrap_or(0))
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
