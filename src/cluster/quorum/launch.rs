//! The start of Raft, and the first entry of its log: the voters. Uses `base`.

use std::sync::Arc;

use openraft::{
    async_runtime::watch::WatchReceiver as _,
    errors::{InitializeError, RaftError},
};

use super::{
    machine::{Machine, Raft},
    rpc::network::Network,
    settings::{QuorumError, QuorumSettings},
    storage::log_store::LogStore,
    types,
    voters::{self, recall::keep_epoch},
};
use crate::base::NodeId;

/// Starts Raft and makes sure that the log has its voters.
pub(super) async fn launch(
    settings: &QuorumSettings,
    config: Arc<openraft::Config>,
    network: Network,
    log: LogStore,
    machine: Machine,
) -> Result<Raft, QuorumError> {
    let incomplete = log.is_incomplete();
    let raft = Raft::new(settings.node_id, config, network, log, machine)
        .await
        .map_err(|e| QuorumError::Raft(e.to_string()))?;
    // The voters that an incomplete log names may be outdated: it must not elect itself.
    if !incomplete && let Err(e) = begin(&raft, settings).await {
        // It stops in any case; the error that is returned is the first.
        let _ = raft.shutdown().await;
        return Err(e);
    }
    Ok(raft)
}

/// The first start of a log writes the voters into it; every voter writes the same entry. The only
/// voter does not wait for an election timeout.
async fn begin(raft: &Raft, settings: &QuorumSettings) -> Result<(), QuorumError> {
    let fatal = |e: &dyn std::fmt::Display| QuorumError::Raft(e.to_string());
    if !settings.voters.iter().any(|v| v.id == settings.node_id) {
        return Ok(());
    }
    match raft.initialize(types::peers(&settings.voters)).await {
        Ok(()) => return Ok(()),
        Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
        Err(e) => return Err(fatal(&e)),
    }
    let known = raft.metrics().borrow_watched().membership_config.clone();
    let mut voters: Vec<_> = known.voter_ids().collect();
    let mut configured: Vec<_> = settings.voters.iter().map(|v| v.id).collect();
    voters.sort_unstable();
    configured.sort_unstable();
    if settings.dynamic.is_some() || voters::is_recorded(known.membership()) {
        configured.clone_from(&voters);
    }
    if voters != configured && !voters.is_empty() {
        let list =
            |ids: &[NodeId]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        return Err(QuorumError::Settings(format!(
            "controller.quorum.voters lists {}, but the metadata log was created with {}. The \
             voters of a static quorum cannot change: restore the list, or under Strimzi the \
             `replicas` and `roles` of the node pools",
            list(&configured),
            list(&voters)
        )));
    }
    if configured == [settings.node_id] {
        keep_epoch(raft).await;
        raft.trigger().elect(false).await.map_err(|e| fatal(&e))?;
    }
    Ok(())
}
