//! Reads the keys with which others sign tokens (`RefreshingHttpsJwks`): at the start, again after a
//! while, and when a token names one that is not known. Keytabs have to be there at the start, and are followed
//! when their files change.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    task::{AbortHandle, spawn_blocking},
    time::{sleep, timeout},
};

use crate::{
    base::{
        Backoff,
        ports::{Clock, Fs},
    },
    config::{ServerConfig, kerberos::KerberosConfig, oauth::TokenConfig},
    net::{self, fetch::introspection::Introspector},
    preflight::keytab,
    security::oauth::KeySet,
    server::issuers::Issuers,
};

/// A document is no longer than this, in bytes.
const DOCUMENT_MAX: usize = 1024 * 1024;
/// The least time between a load and a reload that a client causes, which any client can do.
const RELOAD_PAUSE: Duration = Duration::from_secs(3);
/// How long the start waits for the first load. Until then clients with tokens are disconnected, but a
/// provider that hangs must not keep the other listeners closed.
const FIRST_LOAD_TIMEOUT: Duration = Duration::from_secs(3);
/// After a failure it is read again, ever later (`sasl.oauthbearer.jwks.endpoint.retry.backoff.*`).
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));

/// How often keytabs are looked at.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// Ends the reading when it is dropped.
#[derive(Debug)]
pub(crate) struct Reading(Vec<AbortHandle>);

impl Drop for Reading {
    fn drop(&mut self) {
        self.0.iter().for_each(AbortHandle::abort);
    }
}

/// Reads what the listeners of `config` name, again and again.
///
/// # Errors
/// A keytab is missing, or has no key for its listener; or the settings of an introspection endpoint
/// cannot be used.
pub(crate) async fn start(
    config: &ServerConfig,
    fs: &Arc<dyn Fs>,
    clock: &Arc<dyn Clock>,
    issuers: &Arc<Issuers>,
) -> Result<Reading, String> {
    for listener in &config.listeners {
        let name = &listener.endpoint.name;
        let Some(opts) = listener.sasl.as_ref().and_then(|s| s.tokens.as_ref()) else { continue };
        let opened = Introspector::open(opts, fs).await;
        if let Some(introspector) = opened.map_err(|why| format!("listener {name}: {why}"))? {
            issuers.set_introspector(name, introspector);
        }
    }
    let mut urls = BTreeMap::<&str, &TokenConfig>::new();
    for opts in config.listeners.iter().filter_map(|l| l.sasl.as_ref()?.tokens.as_ref()) {
        let Some(url) = &opts.keys else { continue };
        // Listeners with the same URL share its keys, which must be fresh enough for all.
        let chosen = urls.entry(url).or_insert(opts);
        if opts.refresh < chosen.refresh {
            *chosen = opts;
        }
    }
    let (first_loads, pending) = watch::channel(());
    let spawn = |(url, opts): (&str, &TokenConfig)| {
        let loader = JwksLoader {
            url: url.to_owned(),
            opts: opts.clone(),
            fs: Arc::clone(fs),
            clock: Arc::clone(clock),
            issuers: Arc::clone(issuers),
        };
        tokio::spawn(loader.run(pending.clone())).abort_handle()
    };
    let mut all: Vec<_> = urls.into_iter().map(spawn).collect();
    drop(pending);
    if timeout(FIRST_LOAD_TIMEOUT, first_loads.closed()).await.is_err() {
        tracing::warn!(
            "A JWKS has not been loaded yet, and clients that need it are disconnected until it \
             is. Check the JWKS endpoint and the name servers"
        );
    }
    for opts in config.listeners.iter().filter_map(|l| l.sasl.as_ref()?.kerberos.as_ref()) {
        issuers.renew(&opts.keytab, keytab(opts, &**fs)?);
        let (opts, fs, issuers) = (opts.clone(), Arc::clone(fs), Arc::clone(issuers));
        all.push(tokio::spawn(follow_keytab(opts, fs, issuers)).abort_handle());
    }
    Ok(Reading(all))
}

async fn follow_keytab(opts: KerberosConfig, fs: Arc<dyn Fs>, issuers: Arc<Issuers>) {
    loop {
        sleep(LOOK_INTERVAL).await;
        let (requested, fs) = (opts.clone(), Arc::clone(&fs));
        match spawn_blocking(move || keytab(&requested, &*fs)).await {
            Ok(Ok(new)) if issuers.keytab(&opts.keytab).is_none_or(|old| *old != new) => {
                tracing::info!("Reloaded the keytab {}", opts.keytab);
                issuers.renew(&opts.keytab, new);
            }
            Ok(Err(why)) => {
                tracing::error!("Failed to reload the keytab; keeping the old keys: {why}")
            }
            _ => {}
        }
    }
}

/// Keeps the keys of one JWKS endpoint current.
struct JwksLoader {
    url: String,
    opts: TokenConfig,
    fs: Arc<dyn Fs>,
    clock: Arc<dyn Clock>,
    issuers: Arc<Issuers>,
}

impl JwksLoader {
    /// Drops `pending` after the first attempt, whatever its outcome.
    async fn run(self, pending: watch::Receiver<()>) {
        let mut result = self.load().await;
        drop(pending);
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        loop {
            let requested = async {
                sleep(RELOAD_PAUSE).await;
                self.issuers.reload_requested(&self.url).await;
            };
            if let Err(why) = result {
                tracing::warn!("Failed to load the JWKS from {}: {why}", self.url);
                _ = timeout(backoff.next_delay(), requested).await;
            } else {
                backoff.reset();
                _ = timeout(self.opts.refresh, requested).await;
            }
            result = self.load().await;
        }
    }

    async fn load(&self) -> Result<(), String> {
        let (url, tls) = (&self.url, &self.opts.tls);
        let authorization = net::fetch::authorization(&self.opts, &self.fs).await?;
        let authorization = authorization.as_deref();
        let document =
            net::fetch::fetch_authorized(url, authorization, tls, &self.fs, DOCUMENT_MAX);
        let keys = KeySet::parse(&document.await?)?.loaded_at(self.clock.now().wall_ms);
        let is_empty = keys.is_empty();
        // An empty set replaces the old one too, or revoked keys would stay valid.
        self.issuers.publish(url, keys);
        match is_empty {
            true => Err("it has no RSA, P-256, P-384, P-521 or Ed25519 key".to_owned()),
            false => Ok(()),
        }
    }
}
