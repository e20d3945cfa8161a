//! The certificates of this node: how others are reached with them, and that they follow their files.

use std::{sync::Arc, time::Duration};

use tokio::sync::Notify;

use crate::{
    base::civil::Civil,
    config::{Layers, ServerConfig},
    net::{Credentials, PeerConfig, Tickets, Tokens},
    node::boot::{NodeError, World},
    quorum::{Dial, LoginDial, TcpDial, TlsDial},
    security::tls::{Certificates, Renewal},
};

/// How often files are looked at.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
const WAIVED: &str = "vltava.security.waived.settings";
const DYNAMIC_TRUSTSTORE: &str = "dynamic.truststore";
const DAY_S: u64 = 86_400;
/// So long before a certificate expires, a daily warning is logged.
const WARN_BEFORE_S: u64 = 30 * DAY_S;

/// How a broker comes in at others.
pub(super) fn between_brokers(config: &ServerConfig, world: &World) -> Credentials {
    let tls = world.certificates.client(&config.inter_broker_listener);
    Credentials { tls, ..Credentials::of(config.broker_login(), &world.fs) }
}

/// How a broker reaches Apache Kafka's controllers.
pub(super) fn to_controllers(config: &ServerConfig, world: &World) -> PeerConfig {
    let listener = config.controller_listener_names.first();
    let tls = listener.and_then(|name| world.certificates.client(name));
    let credentials = Credentials { tls, ..Credentials::of(config.controller_login(), &world.fs) };
    PeerConfig { credentials, ..PeerConfig::new() }
}

/// The way to the controllers.
pub(super) fn dial_controllers(config: &ServerConfig, world: &World) -> Arc<dyn Dial> {
    let listener = config.controller_listener_names.first();
    let tls = listener.and_then(|name| world.certificates.client(name));
    let dial: Arc<dyn Dial> = match tls {
        Some(tls) => Arc::new(TlsDial(tls)),
        None => Arc::new(TcpDial),
    };
    match config.controller_login() {
        Some(login) => {
            let tokens = Tokens::of(&login, &world.fs);
            let tickets = Tickets::of(&login, &world.fs);
            Arc::new(LoginDial { dial, login, tokens, tickets })
        }
        None => dial,
    }
}

/// Has certificates follow their files and what `layers` say, for as long as the node runs; logs
/// those that expire soon. `changed` says when settings did.
pub(super) async fn follow(
    world: World,
    changed: Arc<Notify>,
    layers: impl Fn() -> Layers + Send + Sync + 'static,
) {
    if world.certificates.is_empty() {
        return;
    }
    let mut look = tokio::time::interval(LOOK_INTERVAL);
    let mut logged_day = 0;
    loop {
        tokio::select! {
            _ = look.tick() => {}
            () = changed.notified() => {}
        }
        let now = seconds(&world);
        renew(&world, layers(), now).await;
        if now / DAY_S != logged_day {
            logged_day = now / DAY_S;
            warn_of_ends(&world.certificates, now);
        }
    }
}

/// Applies the dynamic keystores and truststores, before the broker accepts a client.
pub(super) async fn load_dynamic(
    config: &ServerConfig,
    world: &World,
    layers: Layers,
) -> Result<(), NodeError> {
    let now = seconds(world);
    let (certificates, own) = (Arc::clone(&world.certificates), layers.clone());
    let loaded =
        tokio::task::spawn_blocking(move || certificates.load_dynamic_trust(&own, now)).await;
    if let Err(why) = loaded.map_err(std::io::Error::from)? {
        // The config can be corrected only while a controller runs, which may be this node.
        if !layers.get::<Vec<String>>(WAIVED).iter().any(|name| name == DYNAMIC_TRUSTSTORE) {
            return Err(NodeError::Ended(format!(
                "{why}. To start with that one and correct the config, add {DYNAMIC_TRUSTSTORE} \
                 to {WAIVED}"
            )));
        }
        tracing::warn!("Starting because {WAIVED} has {DYNAMIC_TRUSTSTORE}: {why}");
        world.certificates.load_dynamic_trust(&config.layers, now).map_err(NodeError::Ended)?;
    }
    renew(world, layers, now).await;
    Ok(())
}

fn seconds(world: &World) -> u64 {
    u64::try_from(world.clock.now().wall_ms / 1000).unwrap_or(0)
}

async fn renew(world: &World, layers: Layers, now: u64) {
    let certificates = Arc::clone(&world.certificates);
    let renewed = tokio::task::spawn_blocking(move || certificates.renew(&layers, now)).await;
    for (listener, renewal) in renewed.unwrap_or_default() {
        match renewal {
            Renewal::Taken(Some(own)) => tracing::info!(
                listener,
                "Reloaded the certificate of \"{}\", valid until {}; open connections keep \
                     the old one",
                own.subject,
                date(own.until)
            ),
            Renewal::Taken(None) => tracing::info!(listener, "Reloaded the truststore"),
            Renewal::Rejected(why) => {
                tracing::error!(
                    listener,
                    "Failed to reload the certificate; keeping the old one: {why}"
                );
            }
        }
    }
}

fn warn_of_ends(certificates: &Certificates, now: u64) {
    for (listener, own) in certificates.shown().filter(|(_, own)| own.until < now + WARN_BEFORE_S) {
        let (subject, date) = (&own.subject, date(own.until));
        let fix = if certificates.has_keystore_file(listener) {
            "replace the file, which is reloaded without a restart"
        } else {
            "renew it in the Secret or config that it comes from, and restart the node unless \
             that config is dynamic"
        };

        match own.until.checked_sub(now) {
            Some(left) => tracing::warn!(
                listener,
                "The certificate of \"{subject}\" expires in {} days, on {date}: {fix}",
                left / DAY_S
            ),
            None => tracing::error!(
                listener,
                "The certificate of \"{subject}\" expired on {date}, and clients reject it: {fix}"
            ),
        }
    }
}

/// The day of a moment in seconds since the Unix epoch.
fn date(at: u64) -> String {
    let at = Civil::from_unix_ms(i64::try_from(at).unwrap_or(i64::MAX / 1000).saturating_mul(1000));
    format!("{:04}-{:02}-{:02}", at.year, at.month, at.day)
}
