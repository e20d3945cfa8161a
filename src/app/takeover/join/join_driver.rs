//! Starts and ends what ties a broker to Apache Kafka's controllers. Uses `net`, `quorum`.

use std::sync::{Arc, Mutex};

use tokio::{sync::watch, task::JoinHandle};

use super::{Lead, Verdict, follow_driver::Follower, tail::Tail, transport_driver::KafkaTransport};
use crate::{
    controller::ControllerTransport,
    net::PeerConfig,
    quorum::{MetadataSource, ObserverSettings, QuorumError, Relay},
};

/// A broker's place beside those of Apache Kafka.
#[derive(Debug)]
pub(crate) struct Joined {
    relay: Arc<Relay>,
    transport: Arc<KafkaTransport>,
    verdict: watch::Receiver<Verdict>,
    task: JoinHandle<()>,
}

impl Joined {
    /// Begins to follow the controllers that `settings` name, which `peer` says how to reach.
    ///
    /// # Errors
    /// `settings` have a cluster id that cannot be sent.
    pub(crate) fn start(settings: ObserverSettings, peer: PeerConfig) -> Result<Self, QuorumError> {
        let relay = Arc::new(Relay::new(&settings)?);
        let (lead, known) = watch::channel(Lead::Unknown);
        let (verdict, verdict_rx) = watch::channel(Verdict::Open);
        let timeout = settings.timeouts.fetch;
        let transport = KafkaTransport { peer: peer.clone(), lead: known, idle: Mutex::default() };
        let follower = Follower {
            settings,
            peer: PeerConfig { connect_timeout: timeout, request_timeout: timeout, ..peer },
            relay: Arc::clone(&relay),
            lead,
            verdict,
            tail: Tail::default(),
            found_unrelated: false,
        };
        let task = tokio::spawn(follower.run());
        Ok(Self { relay, transport: Arc::new(transport), verdict: verdict_rx, task })
    }

    /// Where the broker learns metadata from.
    #[must_use]
    pub(crate) fn source(&self) -> Arc<dyn MetadataSource> {
        Arc::clone(&self.relay) as _
    }

    /// The way to the controllers.
    #[must_use]
    pub(crate) fn transport(&self) -> Arc<dyn ControllerTransport> {
        Arc::clone(&self.transport) as _
    }

    /// Waits until it is known whether this broker can join.
    ///
    /// # Errors
    /// Why it cannot, and what to do.
    pub(crate) async fn admitted(&self) -> Result<(), String> {
        let mut verdict = self.verdict.clone();
        let known = verdict.wait_for(|v| *v != Verdict::Open).await;
        match known.as_deref() {
            Ok(Verdict::Rejected(why)) => Err(why.clone()),
            _ => Ok(()),
        }
    }

    /// Ends it, and all subscriptions.
    pub(crate) async fn shutdown(self) {
        self.task.abort();
        // It was aborted: the error says just that.
        let _ = self.task.await;
        self.relay.close();
    }
}
