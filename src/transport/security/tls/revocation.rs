//! The file of certificate revocation lists (CRLs) of a listener, and its reloading. `crl` has what the
//! lists say.
//!
//! - Unknown is not valid: each certificate below the trusted CA needs a CRL that its issuer signed.
//! - The lists are replaced apart from the keystore and the truststore, so that a node loads a CRL
//!   even if it revokes that node, and a rejected or unreadable store delays no revocation.
//! - A file that cannot be used never replaces the lists in force, nor an older list a newer one.
//! - An expired CRL stays in force and is logged. Rejecting every peer would turn a late renewal
//!   into an outage of the whole cluster.

use std::sync::{
    Arc, Mutex, PoisonError,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use arc_swap::ArcSwap;
use openssl::x509::X509;
use rustls::{
    CertificateError,
    pki_types::{CertificateDer, UnixTime},
};

use super::{TlsError, chain::Trusted, crl::Lists, policy::Purpose, store};
use crate::{
    base::ports::Fs,
    config::tls::{CrlFile, Store, Tls},
};

const FILE_BYTES_MAX: u64 = 64 << 20;
const DAY_S: u64 = 86_400;

/// Whether the CRLs of a listener are current.
#[derive(Debug, Clone, Copy)]
pub struct CrlHealth {
    /// When the first of them expires, in seconds since the Unix epoch.
    pub next_update: Option<u64>,
    /// Whether the last reload failed, or found an older list than the one in force.
    pub has_reload_failed: bool,
}

/// The CRLs of one listener.
#[derive(Debug)]
pub(super) struct Revocations {
    file: CrlFile,
    lists: ArcSwap<Lists>,
    /// How often the lists were replaced.
    generation: AtomicU64,
    /// What the last attempt to load them depended on.
    seen: Mutex<Inputs>,
    /// The day on which an expiry was last logged.
    logged_day: AtomicU64,
    has_reload_failed: AtomicBool,
}

#[derive(Debug, PartialEq, Eq)]
struct Inputs {
    file: store::Stamp,
    truststore: Option<Store>,
    truststore_file: store::Stamp,
}

impl Revocations {
    /// Reads `file`, for the truststore of `tls`.
    pub(super) fn open(file: CrlFile, tls: &Tls, fs: &dyn Fs) -> Result<Self, TlsError> {
        let seen = Mutex::new(Inputs::of(&file, tls, fs));
        let lists = ArcSwap::from_pointee(load(&file, tls, &[], fs)?);
        Ok(Self {
            file,
            lists,
            generation: 1.into(),
            seen,
            logged_day: 0.into(),
            has_reload_failed: false.into(),
        })
    }

    /// The lists in force.
    pub(super) fn lists(&self) -> Arc<Lists> {
        self.lists.load_full()
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    pub(super) fn health(&self) -> CrlHealth {
        CrlHealth {
            next_update: self.lists.load().first_expiry().map(|(_, at)| at),
            has_reload_failed: self.has_reload_failed.load(Ordering::Relaxed),
        }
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
            let reloaded = self.reload(tls, in_force, fs);
            self.has_reload_failed.store(reloaded.is_err(), Ordering::Relaxed);
            match reloaded {
                Ok(()) => tracing::info!(listener, "Reloaded the CRLs in {path}"),
                Err(why) => tracing::error!(listener, "{why}"),
            }
        }

        if let Some((expired, _)) = self.lists.load().first_expiry().filter(|(_, at)| *at < now)
            && self.logged_day.swap(now / DAY_S, Ordering::Relaxed) != now / DAY_S
        {
            tracing::error!(
                listener,
                "The {expired:?} in {path} has expired: it still applies, but later revocations \
                 are unknown; replace the file, which is reloaded without a restart"
            );
        }
    }

    /// The caller holds `seen`, so that no other reload comes between the old lists and the new.
    fn reload(&self, tls: &Tls, in_force: &[X509], fs: &dyn Fs) -> Result<(), String> {
        let mut lists = load(&self.file, tls, in_force, fs)
            .map_err(|e| format!("Failed to reload the CRLs; keeping the old ones: {e}"))?;
        // The rest of the file is taken: one stale list must not delay other CAs' revocations.
        let kept = lists.keep_newer_of(&self.lists.load());

        self.lists.store(Arc::new(lists));
        self.generation.fetch_add(1, Ordering::Release);
        self.logged_day.store(0, Ordering::Relaxed);

        kept.map_or(Ok(()), |kept| {
            Err(format!(
                "The {kept:?} in {} is older than the one in force, which still applies until a \
                 restart; replace the file with one that has the newest CRL",
                self.file.path.display()
            ))
        })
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
fn load(file: &CrlFile, tls: &Tls, in_force: &[X509], fs: &dyn Fs) -> Result<Lists, TlsError> {
    let fail = |why: String| TlsError::Store {
        key: file.key.clone(),
        place: format!("={}", file.path.display()),
        why,
    };
    let bytes = fs.read(&file.path, FILE_BYTES_MAX);
    let bytes = bytes.map_err(|e| fail(format!("cannot be read: {e}")))?;
    let lists = Lists::parse(bytes).map_err(fail)?;

    let find_signer = |cas: &[X509]| cas.iter().find(|ca| lists.has_list_of(ca)).cloned();
    let signer = match find_signer(in_force) {
        None => find_signer(store::trusted(tls.trusted.as_ref(), fs)?.cas()),
        found => found,
    };
    let Some(signer) = signer else {
        let why = "has no CRL that a CA in the truststore signed, so every peer would be rejected";
        return Err(fail(why.to_owned()));
    };

    // What would fail every handshake must fail the start.
    lists.store(&signer).map_err(|e| {
        fail(format!(
            "cannot be passed to OpenSSL, which on Linux needs memfd_create and /proc: {e}"
        ))
    })?;
    Ok(lists)
}

/// The certificate of an open connection, to be checked again when the CRLs change.
#[derive(Debug, Clone)]
pub(crate) struct Admitted {
    pub(super) trusted: Arc<Trusted>,
    pub(super) chain: Arc<[CertificateDer<'static>]>,
    /// The time of the handshake: an expiry does not close a connection, nor hide a revocation.
    pub(super) at: UnixTime,
    pub(super) purpose: Purpose,
}

impl Admitted {
    /// Changes with the lists, and is never 0.
    pub(crate) fn generation(&self) -> u64 {
        self.trusted.revocations().map_or(1, |lists| lists.generation())
    }

    /// The subject, if the certificate or one of its CAs is revoked. It verifies signatures.
    pub(crate) fn revoked_subject(&self) -> Option<String> {
        let (own, others) = self.chain.split_first()?;
        let verified = self.trusted.verify(own, others, self.purpose, self.at);
        let is_revoked = matches!(verified, Err(CertificateError::Revoked));
        is_revoked.then(|| super::Certificate::read(own).map(|c| c.subject).unwrap_or_default())
    }
}
