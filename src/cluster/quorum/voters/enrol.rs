//! A controller of a dynamic quorum makes itself known: until the leader sends it the log, whenever
//! it listens elsewhere than is recorded, and with `controller.quorum.auto.join.enable` until it is
//! a voter. Uses `base`, `pb`.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::VoterChanges;
use crate::{
    pb::quorum::{self as pb, raft_client::RaftClient},
    quorum::{
        rpc::network::{Caller, status_text},
        settings::{Address, DynamicVoters, Leadership, QuorumTimeouts, Voter},
        types,
    },
};

/// Pause between attempts.
const EVERY: Duration = Duration::from_millis(500);
/// A member that knows no leader for so long may have been removed while it was away.
const LOST_AFTER: Duration = Duration::from_secs(5);
/// The leader lets a new voter catch up before it responds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// See the file's head.
pub(crate) struct Enrolment {
    pub(crate) changes: Arc<VoterChanges>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) settings: DynamicVoters,
    /// This node.
    pub(crate) own: Voter,
    pub(crate) caller: Caller,
    pub(crate) timeouts: QuorumTimeouts,
}

/// Why a call brought nothing.
enum Failed {
    /// Another node leads.
    Elsewhere(Voter),
    /// It was rejected, or there was no response.
    Rejected(String),
}

impl Enrolment {
    /// Never ends.
    pub(crate) async fn run(self) {
        let mut led = Instant::now();
        let mut attempts = 0;
        // Each controller's response, so that it is not logged again.
        let mut logged: BTreeMap<String, String> = BTreeMap::new();
        loop {
            tokio::time::sleep(EVERY).await;
            if self.leadership.borrow().leader.is_some() {
                led = Instant::now();
            }
            if self.is_known() && led.elapsed() < LOST_AFTER {
                continue;
            }
            let whom = self.whom(attempts);
            attempts += 1;
            let Some(mut whom) = whom else { continue };
            let mut result = self.send_request(&whom).await;
            if let Err(Failed::Elsewhere(leader)) = result {
                whom = leader.authority();
                self.changes.peers.named_leader.send_replace(Some(leader));
                result = self.send_request(&whom).await;
            }
            let why = match result {
                Ok(()) => {
                    logged.clear();
                    continue;
                }
                Err(Failed::Elsewhere(leader)) => format!("node {} is the leader", leader.id),
                Err(Failed::Rejected(why)) => why,
            };
            if logged.get(&whom) != Some(&why) {
                tracing::info!(
                    controller = whom,
                    "This controller is not a quorum member yet: {why}"
                );
                logged.insert(whom, why);
            }
        }
    }

    /// Whether what the log says of this node is as it should be.
    fn is_known(&self) -> bool {
        let members = self.changes.members();
        let recorded = members.get_node(&self.own.id) == Some(&types::peer(&self.own));
        let votes = members.voter_ids().any(|id| id == self.own.id);
        recorded && (votes || !self.settings.auto_join)
    }

    /// The leader if one is known, else each voter and each bootstrap server in turn.
    fn whom(&self, attempts: usize) -> Option<String> {
        let voters = self.changes.voters();
        let leader = self.leadership.borrow().leader;
        if let Some(leader) = voters.iter().find(|v| Some(v.id) == leader) {
            return Some(leader.authority());
        }
        let others = voters.iter().filter(|v| v.id != self.own.id).map(Voter::authority);
        let bootstrap = self.settings.bootstrap.iter().map(Address::authority);
        let all: Vec<_> = others.chain(bootstrap).collect();
        all.get(attempts % all.len().max(1)).cloned()
    }

    async fn send_request(&self, whom: &str) -> Result<(), Failed> {
        let refused = |why: String| Failed::Rejected(why);
        let channel =
            self.caller.channel(whom, &self.timeouts).map_err(|e| refused(e.to_string()))?;
        let request = self.caller.sign(pb::EnrolRequest {
            node: Some(types::voter_to_pb(&self.own)),
            as_voter: self.settings.auto_join,
        });
        let mut client = RaftClient::new(channel);
        let reply = timeout(RESPONSE_TIMEOUT, client.enrol(request)).await;
        let reply = reply.map_err(|_| refused("no response in time".to_owned()))?;
        let reply = reply.map_err(|status| refused(status_text(&status)))?.into_inner();
        if reply.done {
            return Ok(());
        }
        match reply.leader.and_then(|v| types::voter_from_pb(v).ok()) {
            Some(leader) => Err(Failed::Elsewhere(leader)),
            None if reply.refused.is_empty() => Err(refused("no leader is known".to_owned())),
            None => Err(refused(reply.refused)),
        }
    }
}
