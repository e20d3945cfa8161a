//! Those whose word counts for who somebody is: the keys that sign tokens, by where these are published, and
//! the keytabs that open tickets, by their files. `node` reads them, and again when a token names a key that is
//! not known.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use tokio::sync::Notify;

use crate::{
    config::sasl::ListenerSasl,
    net::fetch::introspection::Introspector,
    security::{
        kerberos::{Keytab, ReplayCache},
        login::Exchange,
        oauth::KeySet,
    },
};

/// The keys of all issuers that listeners name.
#[derive(Debug, Default)]
pub struct Issuers {
    keys: Mutex<BTreeMap<String, Arc<KeySet>>>,
    /// By JWKS URL. Each keeps a request that arrives while its loader is busy.
    reloads: Mutex<BTreeMap<String, Arc<Notify>>>,
    /// By listener.
    introspectors: Mutex<BTreeMap<String, Arc<Introspector>>>,
    keytabs: Mutex<BTreeMap<String, Arc<Keytab>>>,
    /// What was sent with tickets, at whatever listener.
    pub(super) replays: ReplayCache,
}

impl Issuers {
    /// By listener, the introspections that the provider has failed.
    #[must_use]
    pub fn introspection_failures(&self) -> Vec<(String, u64)> {
        let all = self.introspectors.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter()
            .map(|(listener, introspector)| (listener.clone(), introspector.failures()))
            .collect()
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<String, Arc<KeySet>>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The keys that are published at `url`, as they were last read.
    #[must_use]
    pub fn keys(&self, url: &str) -> Arc<KeySet> {
        self.all().get(url).map(Arc::clone).unwrap_or_default()
    }

    /// These are published at `url` now.
    pub fn publish(&self, url: &str, keys: KeySet) {
        self.all().insert(url.to_owned(), Arc::new(keys));
    }

    /// Has the tokens of `listener` validated by `introspector`.
    pub fn set_introspector(&self, listener: &str, introspector: Introspector) {
        let mut all = self.introspectors.lock().unwrap_or_else(PoisonError::into_inner);
        all.insert(listener.to_owned(), Arc::new(introspector));
    }

    /// The response of the provider of `listener` about `token`.
    pub(super) async fn introspect(&self, listener: &str, token: &str) -> Result<Vec<u8>, String> {
        let all = || self.introspectors.lock().unwrap_or_else(PoisonError::into_inner);
        let introspector = all().get(listener).cloned().ok_or("the node is still starting")?;
        let verdict = introspector.introspect(token).await;
        verdict.inspect_err(|why| {
            tracing::warn!(listener, "Closing connection: token introspection failed: {why}");
        })
    }

    /// The content of the keytab `path`, as it was last read.
    #[must_use]
    pub fn keytab(&self, path: &str) -> Option<Arc<Keytab>> {
        let keytabs = self.keytabs.lock().unwrap_or_else(PoisonError::into_inner);
        keytabs.get(path).map(Arc::clone)
    }

    /// The keytab `path` has these keys now.
    pub fn renew(&self, path: &str, keytab: Keytab) {
        let mut keytabs = self.keytabs.lock().unwrap_or_else(PoisonError::into_inner);
        keytabs.insert(path.to_owned(), Arc::new(keytab));
    }

    /// See [`ReplayCache::begin`].
    pub fn begin(&self, now_ms: i64) {
        self.replays.begin(u64::try_from(now_ms).unwrap_or(0));
    }

    /// Requests a reload of the listener's JWKS if the last message of `exchange` calls for one.
    pub fn reload_if_needed(&self, listener: &ListenerSasl, exchange: &Exchange) {
        let url = listener.tokens.as_ref().and_then(|opts| opts.keys.as_deref());
        if let Some(url) = url.filter(|_| exchange.needs_jwks_reload()) {
            self.reload_signal(url).notify_one();
        }
    }

    /// Waits until a reload of the JWKS at `url` is requested.
    pub async fn reload_requested(&self, url: &str) {
        self.reload_signal(url).notified().await;
    }

    fn reload_signal(&self, url: &str) -> Arc<Notify> {
        let mut reloads = self.reloads.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(reloads.entry(url.to_owned()).or_default())
    }
}
