//! Runs a container's ZooKeeper-mode broker as a single KRaft node, for as long as no other broker has
//! its ZooKeeper. `takeover/single` decides; this file waits.

use std::{
    net::IpAddr,
    path::Path,
    process::ExitCode,
    sync::{Arc, OnceLock, mpsc},
    thread,
    time::Duration,
};

use super::{is_due, node, zookeeper::Zookeeper};
use crate::{
    base::{
        Mono, NodeId,
        ports::{Clock as _, Fs as _},
    },
    cli::start_check,
    config::{ServerConfig, Sources, load::container},
    os::{OsClock, OsFs, limits, process},
    takeover::{
        convert::Keys,
        single::{Broker, Verdict},
        swap,
    },
};

/// Created by the image's `zookeeper-server-start`: that ZooKeeper serves this container alone.
const EMBEDDED: &str = "/tmp/vltava-embedded-zookeeper";
/// How long the first start waits for ZooKeeper.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a killed broker's session can last: our timeout, and ZooKeeper's rounding to its ticks.
const SESSION_EXPIRY: Duration = Duration::from_secs(15);
const START_RETRY: Duration = Duration::from_millis(200);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A broker's claim on its ZooKeeper.
pub(in crate::cli) struct Claim {
    address: String,
    keys: Keys,
    config: ServerConfig,
    /// The prefix of the user's variables; `None` with a file.
    prefix: Option<&'static str>,
    broker: Broker,
    session: Option<Zookeeper>,
    is_held: bool,
    clock: OsClock,
    began: Mono,
    /// Since when a broker with the same identity has been seen running.
    busy_since: Option<Duration>,
}

/// Why the claim is not held.
enum Failure {
    /// ZooKeeper cannot be used now.
    Unavailable(String),
    /// A session has yet to expire.
    Busy,
    Rejected(String),
}

fn describe(config: &ServerConfig, keys: &Keys) -> Broker {
    let is_id = |id: &String| id.trim().parse().map(NodeId) == Ok(config.node_id);
    let has_id = ["node.id", "broker.id"].iter().any(|key| keys.get(*key).is_some_and(is_id));
    let found = start_check::ensemble(config);
    let own = found.formatted().find(|(dir, _)| *dir == config.metadata_log_dir);
    Broker::of(config, has_id, &limits::host_name(), own.and_then(|(_, meta)| meta.directory_id))
}

fn is_embedded(address: &str) -> bool {
    let servers = address.split('/').next().unwrap_or_default();
    let host = servers.rsplit_once(':').map_or(servers, |(host, _)| host).trim_matches(['[', ']']);
    let is_local = ["localhost", &limits::host_name()].contains(&host)
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified());
    is_local && matches!(OsFs.stat(Path::new(EMBEDDED)), Ok(Some(_)))
}

impl Claim {
    /// Claims the ZooKeeper of `sources`, before anything is formatted. `None` if there is none to
    /// claim.
    ///
    /// # Errors
    /// The node must not start.
    pub(in crate::cli) fn acquire(
        sources: &Sources<'_>,
        config: &ServerConfig,
    ) -> Result<Option<Self>, String> {
        let keys = node::keys(sources, true)?;
        let Some(address) = container::zookeeper_address(&keys).map(str::to_owned) else {
            return Ok(None);
        };
        // A takeover claims ZooKeeper for good, and its node no longer needs it.
        if is_due(config) || matches!(swap::ledger(&OsFs, &config.metadata_log_dir), Ok(Some(_))) {
            return Ok(None);
        }
        let has = |name: &str| sources.environment.iter().any(|(variable, _)| variable == name);
        let prefix = if has("KAFKA_CFG_ZOOKEEPER_CONNECT") { "KAFKA_CFG_" } else { "KAFKA_" };
        let clock = OsClock::new();
        let mut claim = Self {
            broker: describe(config, &keys),
            prefix: sources.path.is_empty().then_some(prefix),
            config: config.clone(),
            address,
            keys,
            session: None,
            is_held: false,
            began: clock.now().mono,
            clock,
            busy_since: None,
        };
        let is_needed = claim.wait()?;
        tracing::warn!(
            "This broker is configured for ZooKeeper ({}) and starts as a single KRaft node. No \
             metadata is stored in ZooKeeper, and a second broker cannot join. Remove {} to run \
             without ZooKeeper",
            claim.address,
            claim.spell("zookeeper.connect")
        );
        Ok(is_needed.then_some(claim))
    }

    fn elapsed(&self) -> Duration {
        self.clock.now().mono.since(self.began)
    }

    fn spell(&self, key: &str) -> String {
        self.prefix.map_or_else(
            || key.to_owned(),
            |prefix| format!("{prefix}{}", key.to_ascii_uppercase().replace('.', "_")),
        )
    }

    /// Waits until the node may start. False if its ZooKeeper is the image's stand-in.
    fn wait(&mut self) -> Result<bool, String> {
        let mut is_logged = false;
        while !is_embedded(&self.address) {
            let cause = match self.attempt() {
                Ok(()) => return Ok(true),
                Err(Failure::Rejected(e)) => return Err(e),
                // It has been a cluster before, and is checked when ZooKeeper is back.
                Err(Failure::Unavailable(_)) if self.broker.directory.is_some() => return Ok(true),
                Err(Failure::Unavailable(e)) if self.elapsed() >= CONNECT_TIMEOUT => {
                    return Err(format!(
                        "{e}\nThe first start needs ZooKeeper to check that this is the only \
                         broker. If it is, remove {}",
                        self.spell("zookeeper.connect")
                    ));
                }
                Err(Failure::Unavailable(e)) => e,
                Err(Failure::Busy) => "the session of an earlier broker is still open".to_owned(),
            };
            if !std::mem::replace(&mut is_logged, true) {
                tracing::info!("Waiting to check that this is the only broker: {cause}");
            }
            thread::sleep(START_RETRY);
        }
        Ok(false)
    }

    fn attempt(&mut self) -> Result<(), Failure> {
        self.is_held = false;
        // A session that is not connected may belong to a ZooKeeper that has lost its data.
        let session = match self.session.take().filter(Zookeeper::is_connected) {
            Some(session) => session,
            None => Zookeeper::connect_as_broker(&self.address, &self.keys)
                .map_err(Failure::Unavailable)?,
        };
        let verdict =
            session.claim_alone(&self.broker, &self.keys).map_err(Failure::Unavailable)?;
        self.session = Some(session);
        let (now, since) = (self.elapsed(), self.busy_since.take());
        let cause = match verdict {
            Verdict::Free | Verdict::OwnSession => {
                self.is_held = verdict == Verdict::Free;
                return Ok(());
            }
            Verdict::Busy(_) if now.saturating_sub(since.unwrap_or(now)) < SESSION_EXPIRY => {
                self.busy_since = since.or(Some(now));
                return Err(Failure::Busy);
            }
            Verdict::Busy(first) | Verdict::Second(first) => {
                self.broker.rejection(&first, &self.config, |key| self.spell(key))
            }
            Verdict::Foreign(cause) => cause,
        };
        Err(Failure::Rejected(format!("Cannot use ZooKeeper at {}: {cause}", self.address)))
    }

    /// Runs `serve` and keeps the claim meanwhile: ZooKeeper may be down now, or lose its data. Stops
    /// the node if another broker has the claim by then.
    pub(in crate::cli) fn hold_during(
        mut self,
        serve: impl FnOnce() -> ExitCode,
    ) -> Result<ExitCode, String> {
        // The directory has an id now, by which the next start recognizes the claim.
        self.broker = describe(&self.config, &self.keys);
        if self.is_held
            && let Err(Failure::Rejected(e)) = self.attempt()
        {
            return Err(e);
        }
        let rejection = Arc::new(OnceLock::new());
        let ((stop, stopped), (running, ended)) = (mpsc::channel(), mpsc::channel::<()>());
        let cause = Arc::clone(&rejection);
        let keep = move || {
            self.keep(&stopped, &cause);
            drop(running);
        };
        thread::Builder::new()
            .name("zookeeper".to_owned())
            .spawn(keep)
            .map_err(|e| e.to_string())?;
        let code = serve();
        drop(stop);
        // An unreachable ZooKeeper must not delay the exit.
        _ = ended.recv_timeout(CHECK_INTERVAL);
        rejection.get().map_or(Ok(code), |cause| Err(cause.clone()))
    }

    fn keep(&mut self, stopped: &mpsc::Receiver<()>, rejection: &OnceLock<String>) {
        while stopped.recv_timeout(CHECK_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
            if self.is_held && self.session.as_ref().is_some_and(Zookeeper::is_connected) {
                continue;
            }
            if let Err(Failure::Rejected(cause)) = self.attempt() {
                tracing::error!("Stopping: another cluster uses ZooKeeper at {}", self.address);
                _ = rejection.set(cause);
                let own = i32::try_from(std::process::id()).unwrap_or_default();
                _ = process::signal(own, process::Signal::TERM);
                return;
            }
        }
        self.session.iter().for_each(Zookeeper::release);
    }
}
