//! The parts of a node that numbers and health are read from. They come one after the other while the
//! node starts: what is not there yet is not measured.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use super::recent::Window;
use crate::{
    base::{NodeId, Now, ports::Clock},
    config::ServerConfig,
    log::LogDir,
    quorum::{MetadataSource, Quorum},
    replica::table::ReplicaTable,
    security::tls::Certificates,
    server::{
        Broker, Requests,
        integrity::{MetadataScrubber, ScrubCorruption},
        issuers::Issuers,
    },
};

/// A node, as far as it has started.
#[derive(Debug)]
pub struct Subject {
    /// Its configuration.
    pub settings: Arc<ServerConfig>,
    /// Warnings about its configuration.
    pub warnings: usize,
    /// What its listeners show under TLS.
    pub certificates: Arc<Certificates>,
    /// Where its listeners count requests.
    pub requests: Arc<Requests>,
    pub(crate) registry: OnceLock<Arc<vltava_registry::Registry>>,
    pub(crate) issuers: OnceLock<Arc<Issuers>>,
    /// The id of its cluster.
    pub cluster_id: OnceLock<String>,
    /// Its member of the quorum, if it is a controller.
    pub quorum: OnceLock<Arc<Quorum>>,
    /// Where it learns metadata from.
    pub metadata: OnceLock<Arc<dyn MetadataSource>>,
    /// Scrubs its metadata directory.
    pub metadata_scrubber: OnceLock<Arc<MetadataScrubber>>,
    /// Its open directories as configured, including the metadata directory.
    pub dirs: OnceLock<BTreeMap<String, Arc<LogDir>>>,
    /// Its replicas; logs may still be opened.
    pub replicas: OnceLock<Arc<ReplicaTable>>,
    /// The broker; it may not serve yet.
    pub broker: OnceLock<Arc<Broker>>,
    /// Why a broker that serves is not ready yet.
    pub(crate) unapplied: tokio::sync::watch::Sender<Option<&'static str>>,
    pub(super) window: Window,
    clock: Arc<dyn Clock>,
    began: Now,
    started: OnceLock<Duration>,
    stops: AtomicBool,
}

impl Subject {
    /// What is known of hanging transactions, unless there are none. Does no I/O.
    pub(crate) fn transaction_warning(&self) -> Option<String> {
        crate::server::hanging::warning(self.broker.get()?)
    }

    /// A node that begins to start.
    #[must_use]
    pub fn new(
        settings: Arc<ServerConfig>,
        warnings: usize,
        certificates: Arc<Certificates>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            certificates,
            settings,
            warnings,
            requests: Arc::default(),
            registry: OnceLock::new(),
            issuers: OnceLock::new(),
            cluster_id: OnceLock::new(),
            unapplied: Default::default(),
            window: Window::default(),
            quorum: OnceLock::new(),
            metadata: OnceLock::new(),
            metadata_scrubber: OnceLock::new(),
            dirs: OnceLock::new(),
            replicas: OnceLock::new(),
            broker: OnceLock::new(),
            began: clock.now(),
            clock,
            started: OnceLock::new(),
            stops: AtomicBool::new(false),
        }
    }

    /// It serves from now on.
    pub(crate) fn has_started(&self) {
        // Only the first call counts.
        let _ = self.started.set(self.now().mono.since(self.began.mono));
    }

    /// It begins to stop.
    pub(crate) fn begins_to_stop(&self) {
        self.stops.store(true, Ordering::Relaxed);
    }

    /// Whether it stops.
    #[must_use]
    pub(crate) fn is_stopping(&self) -> bool {
        self.stops.load(Ordering::Relaxed)
    }

    /// How long it took until it served; `None` while it starts.
    #[must_use]
    pub(crate) fn start_took(&self) -> Option<Duration> {
        self.started.get().copied()
    }

    /// When it began, in milliseconds since the Unix epoch.
    #[must_use]
    pub(crate) fn began_ms(&self) -> i64 {
        self.began.wall_ms
    }

    /// The present.
    #[must_use]
    pub fn now(&self) -> Now {
        self.clock.now()
    }

    /// Who leads the controllers, if this node hears of it. A controller remembers a leader until there
    /// is another one: it must have heard of it lately, too.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        let leader = self.metadata.get()?.leadership().borrow().leader?;
        let Some(quorum) = self.quorum.get() else { return Some(leader) };
        let has_contact = || quorum.leader_contact().filter(|(from, _)| *from == leader);
        let is_near = |(_, at)| self.now().mono.since(at) < self.silence_max();
        (leader == self.settings.node_id || has_contact().is_some_and(is_near)).then_some(leader)
    }

    /// [`Subject::leader`], if it is known to be alive. A broker-only node gets the last
    /// leader from controllers that have lost it.
    #[must_use]
    pub(crate) fn active_controller(&self) -> Option<NodeId> {
        let leader = self.leader()?;
        let has_responded = self.metadata.get()?.high_watermark() != i64::MAX;
        let is_alive = has_responded && self.controller_silence().is_none();
        (self.quorum.get().is_some() || is_alive).then_some(leader)
    }

    /// How long this broker's heartbeats have had no response, if that is longer than a session. Its
    /// metadata is then stale: it would not have learned that another broker was fenced.
    #[must_use]
    pub(crate) fn controller_silence(&self) -> Option<Duration> {
        let last_response = (*self.broker.get()?.lifecycle.last_response().borrow())?;
        let session = u64::try_from(self.settings.cluster.session_timeout_ms).unwrap_or(0);
        Some(last_response.elapsed()).filter(|silence| *silence > Duration::from_millis(session))
    }

    /// The oldest data format whose binaries can read its metadata, once it has any.
    #[must_use]
    pub(crate) fn format_level(&self) -> Option<u8> {
        let image = self.metadata.get()?.image();
        image.features().metadata_version().map(|_| image.features().format_level())
    }

    /// A controller that was not heard of for so long does not follow, or lead, the quorum.
    #[must_use]
    pub(crate) fn silence_max(&self) -> Duration {
        Duration::from_millis(self.settings.quorum.fetch_timeout_ms.unsigned_abs().into()) * 2
    }

    /// The known corrupt ranges, by partition; `None` until the logs are open. Does no I/O.
    #[must_use]
    pub fn corruption(&self) -> Option<Vec<ScrubCorruption>> {
        let mut all = self.metadata_scrubber.get()?.corruption();
        if self.settings.roles.broker {
            all.extend(self.broker.get()?.scrubber.corruption());
        }
        Some(all)
    }

    /// The broker, while clients may reach it.
    #[must_use]
    pub(crate) fn serving_broker(&self) -> Option<&Arc<Broker>> {
        self.broker.get().filter(|_| self.start_took().is_some() && !self.is_stopping())
    }
}
