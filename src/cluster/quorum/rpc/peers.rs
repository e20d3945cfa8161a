//! Where the other controllers listen, one gRPC channel to each, and whether they respond: shared
//! by all links to peers, so that a changed address is used at once. Uses `base`.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use tokio::sync::watch;
use tonic::{Status, transport::Channel};

use super::{
    distance::Distances,
    foreign_peer::{self, Suspects},
    network::{Caller, OTHER_NODE, rejection_code, status_text},
};
use crate::{
    base::{NodeId, Uuid},
    quorum::{
        settings::{QuorumTimeouts, Voter},
        types::Peer,
    },
};

/// One peer.
#[derive(Debug)]
struct Known {
    voter: Voter,
    channel: Option<Channel>,
    /// Counts the addresses that it was called at.
    line: u64,
    /// Why it did not respond the last time; `None` if it did, or was not called.
    silent: Option<String>,
}

/// Where a configured voter says that it listens, which is not where the configuration has it.
#[derive(Debug)]
struct AdvertisedAddress {
    at: (String, u16),
    /// It is called there, not at the configured address.
    is_used: bool,
}

/// The other controllers by id.
#[derive(Debug)]
pub(crate) struct Peers {
    caller: Caller,
    timeouts: QuorumTimeouts,
    /// Where the configuration says the voters are; it is newer than what the log says.
    configured: Vec<Voter>,
    /// Where voters themselves say that they are: newer still.
    advertised: Mutex<BTreeMap<NodeId, AdvertisedAddress>>,
    known: Mutex<BTreeMap<NodeId, Known>>,
    /// Those that respond, but not as controllers do.
    pub(crate) suspects: Arc<Suspects>,
    pub(crate) distances: Distances,
    /// The leader that another controller has last named. This node's log may not know it yet.
    pub(crate) named_leader: watch::Sender<Option<Voter>>,
    is_closed: watch::Sender<bool>,
}

impl Peers {
    pub(crate) fn new(
        caller: Caller,
        timeouts: QuorumTimeouts,
        configured: Vec<Voter>,
    ) -> Arc<Self> {
        let suspects = Suspects::new(caller.clone(), !configured.is_empty());
        let (advertised, known) = (Mutex::default(), Mutex::default());
        let is_closed = watch::Sender::new(false);
        let distances = Distances::default();
        Arc::new(Self {
            caller,
            timeouts,
            configured,
            advertised,
            known,
            suspects,
            distances,
            named_leader: watch::Sender::default(),
            is_closed,
        })
    }

    /// Ends the calls in flight. Raft would finish them after its shutdown, and keep the log open.
    pub(crate) fn close(&self) {
        self.is_closed.send_replace(true);
    }

    pub(crate) async fn closed(&self) {
        _ = self.is_closed.subscribe().wait_for(|is_closed| *is_closed).await;
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<NodeId, Known>> {
        // A panic aborts the process in production; in tests the value is as good as before.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Where `id` listens: by the log, if that records voters with their directories; or else by its
    /// own word, or by the configuration.
    pub(crate) fn voter(&self, id: NodeId, node: &Peer) -> Voter {
        let configured = self.configured.iter().find(|v| v.id == id);
        let (host, port) = match (self.advertised(id), configured) {
            (Some(advertised), _) if node.directory_id == Uuid::ZERO => advertised,
            (None, Some(v)) if node.directory_id == Uuid::ZERO => (v.host.clone(), v.port),
            _ => (node.host.clone(), node.port),
        };
        Voter { id, directory_id: node.directory_id, host, port }
    }

    /// Where `id` says that it listens, if it is called there.
    pub(crate) fn advertised(&self, id: NodeId) -> Option<(String, u16)> {
        self.lock_advertised().get(&id).filter(|t| t.is_used).map(|t| t.at.clone())
    }

    fn lock_advertised(&self) -> MutexGuard<'_, BTreeMap<NodeId, AdvertisedAddress>> {
        self.advertised.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A configured voter says where it listens. So controllers can move one after the other, and
    /// each one's `controller.quorum.voters` is edited when it is restarted in any case. The word is
    /// taken where it does not respond at the configured address: it may be `localhost`.
    pub(crate) fn hear(&self, from: &Voter) {
        let configured = self.configured.iter().find(|v| v.id == from.id);
        let is_silent = self.known().get(&from.id).is_none_or(|k| k.silent.is_some());
        let Some(configured) = configured.filter(|_| !from.host.is_empty() && from.port != 0)
        else {
            return;
        };
        let at = (from.host.clone(), from.port);
        {
            let mut advertised = self.lock_advertised();
            if (&configured.host, configured.port) == (&at.0, at.1) {
                advertised.remove(&from.id);
            } else {
                let known = advertised.get(&from.id).is_some_and(|t| t.at == at && t.is_used);
                advertised.insert(from.id, AdvertisedAddress { at, is_used: known || is_silent });
            }
        }
        self.look_up(from.id);
    }

    /// `id` does not respond: it is called at its other address next, if it has two.
    fn try_other(&self, id: NodeId, line: u64) {
        if !self.lock_advertised().contains_key(&id) {
            return;
        }
        // Of several calls that fail there, only the first leaves the address.
        match self.known().get_mut(&id) {
            Some(peer) if peer.line == line => peer.line += 1,
            _ => return,
        }
        if let Some(one) = self.lock_advertised().get_mut(&id) {
            one.is_used = !one.is_used;
        }
        self.look_up(id);
    }

    /// Calls a configured voter from now on where it is thought to be.
    fn look_up(&self, id: NodeId) {
        if self.address(id).is_none_or(|v| v.directory_id == Uuid::ZERO) {
            self.learn(id, &Peer::default());
        }
    }

    /// The log says where `id` listens, and with which directory.
    pub(crate) fn learn(&self, id: NodeId, node: &Peer) {
        let voter = self.voter(id, node);
        let mut known = self.known();
        if known.get(&id).is_some_and(|k| k.voter == voter) {
            return;
        }
        let channel = match self.caller.channel(&voter.authority(), &self.timeouts) {
            Ok(channel) => Some(channel),
            Err(e) => {
                tracing::error!(peer = id.0, address = voter.authority(), "{e}");
                None
            }
        };
        let before = known.get(&id);
        let line = before.map_or(0, |k| k.line + 1);
        let silent = before.and_then(|k| k.silent.clone());
        known.insert(id, Known { voter, channel, line, silent });
    }

    /// The channel to `id`, the directory that it is expected to have, and what distinguishes this
    /// channel from those to its other addresses; `None` if its address is none.
    pub(crate) fn channel(&self, id: NodeId) -> Option<(Channel, Uuid, u64)> {
        let known = self.known();
        let peer = known.get(&id)?;
        Some((peer.channel.clone()?, peer.voter.directory_id, peer.line))
    }

    /// Whether `id` is still called on this line. What becomes of a call on another one comes late, and
    /// says nothing of the address that it has now.
    pub(crate) fn is_in_use(&self, id: NodeId, line: u64) -> bool {
        self.known().get(&id).is_some_and(|k| k.line == line)
    }

    /// Where `id` listens.
    pub(crate) fn address(&self, id: NodeId) -> Option<Voter> {
        self.known().get(&id).map(|k| k.voter.clone())
    }

    /// `id` refused a call, or there was none to take it; whether that is news.
    pub(crate) fn failed(&self, id: NodeId, line: u64, status: &Status) -> bool {
        if !self.is_in_use(id, line) {
            return false;
        }
        let suspect = foreign_peer::is_suspect(status);
        if suspect && let Some(voter) = self.address(id) {
            self.suspects.look(voter.authority(), status);
        }
        let news = self.note(id, Some(status_text(status)), suspect);
        let is_there = std::error::Error::source(status).is_none();
        if !is_there || rejection_code(status) == OTHER_NODE {
            self.try_other(id, line);
        }
        news
    }

    /// `id` responded, or not, and why.
    pub(crate) fn record_contact(&self, id: NodeId, line: u64, silent: Option<String>) {
        if !self.is_in_use(id, line) {
            return;
        }
        let is_silent = silent.is_some();
        self.note(id, silent, false);
        if is_silent {
            self.try_other(id, line);
        }
    }

    fn note(&self, id: NodeId, silent: Option<String>, is_reported: bool) -> bool {
        let mut known = self.known();
        let Some(peer) = known.get_mut(&id) else { return false };
        let at = peer.voter.authority();
        match (&peer.silent, &silent) {
            (None, Some(_)) if is_reported => {}
            (None, Some(why)) => {
                tracing::warn!(controller = id.0, at, "Controller does not respond: {why}")
            }
            (Some(_), None) => tracing::info!(controller = id.0, at, "Controller responds again"),
            _ => {}
        }
        let news = peer.silent != silent;
        peer.silent = silent;
        news
    }

    /// Those of `ids` that did not respond when they were last called, and why.
    pub(crate) fn silent(&self, ids: &[NodeId]) -> Vec<String> {
        let known = self.known();
        let silent = ids.iter().filter_map(|id| {
            let peer = known.get(id)?;
            let why = peer.silent.as_ref()?;
            Some(format!("{id} ({}: {why})", peer.voter.authority()))
        });
        silent.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_is_not_recorded_says_where_it_listens() {
        let at = |host: &str, port| Voter {
            id: NodeId(2),
            directory_id: Uuid::ZERO,
            host: host.into(),
            port,
        };
        let dial = Arc::new(crate::quorum::rpc::dial::TcpDial);
        let caller = Caller::new("c", NodeId(1), Uuid::ONE, dial).unwrap();
        let peers = Peers::new(caller, QuorumTimeouts::default(), vec![at("new", 2)]);
        let node = Peer { host: "old".into(), port: 1, directory_id: Uuid::ZERO };
        let authority = |id| peers.voter(NodeId(id), &node).authority();
        assert_eq!((authority(2), authority(3)), ("new:2".into(), "old:1".into()));
        peers.learn(NodeId(2), &node);
        peers.hear(&at("localhost", 4));
        assert_eq!(authority(2), "new:2", "it answers there");
        let line = || peers.channel(NodeId(2)).unwrap().2;
        let first = line();
        peers.record_contact(NodeId(2), first, Some("refused".into()));
        assert_eq!((authority(2), authority(3)), ("localhost:4".into(), "old:1".into()));
        peers.record_contact(NodeId(2), first, Some("no answer in time".into()));
        assert_eq!(authority(2), "localhost:4", "that was at the address before");
        peers.record_contact(NodeId(2), line(), Some("refused".into()));
        assert_eq!(authority(2), "new:2", "each in turn");
        peers.hear(&at("newer", 4));
        assert_eq!(peers.advertised(NodeId(2)), Some(("newer".into(), 4)));
        let recorded = Peer { directory_id: Uuid::ONE, ..node.clone() };
        assert_eq!(peers.voter(NodeId(2), &recorded).authority(), "old:1");
        peers.hear(&at("new", 2));
        assert_eq!((authority(2), peers.advertised(NodeId(2))), ("new:2".into(), None));
    }
}
