//! Openraft's settings from Kafka's, and what must hold between those. Uses `base`.

use std::time::Duration;

use openraft::SnapshotPolicy;

use super::settings::{QuorumError, QuorumSettings};

/// Whether the settings fit one another.
pub(crate) fn check(settings: &QuorumSettings) -> Result<(), QuorumError> {
    let mut ids: Vec<_> = settings.voters.iter().map(|v| v.id).collect();
    ids.sort_unstable();
    let fault = if ids.windows(2).any(|w| w.first() == w.last()) {
        "controller.quorum.voters: a node id appears twice".to_owned()
    } else if settings.dynamic.is_none() && !ids.contains(&settings.node_id) {
        format!("controller.quorum.voters: node.id {} is not among the voters", settings.node_id)
    } else {
        return Ok(());
    };
    Err(QuorumError::Settings(fault))
}

/// How long a majority's silence is borne: by its leader before it resigns, and by a follower
/// before it may vote for another. Elections come after that, so that both together end within
/// `controller.quorum.fetch.timeout.ms`.
pub(crate) fn lease(settings: &QuorumSettings) -> Duration {
    let t = settings.timeouts;
    t.election.min(t.fetch / 2).max(Duration::from_millis(20))
}

/// Openraft's settings from Kafka's.
pub(crate) fn raft_config(settings: &QuorumSettings) -> Result<openraft::Config, QuorumError> {
    let ms = |d: Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
    let lease = ms(lease(settings));
    let config = openraft::Config {
        cluster_name: settings.cluster_id.clone(),
        election_timeout_min: lease - lease / 4,
        // Also the leader's lease.
        election_timeout_max: lease,
        heartbeat_interval: (lease / 5).clamp(1, 500),
        install_snapshot_timeout: ms(settings.timeouts.request).max(1),
        max_payload_entries: 1024,
        // Checkpoints are made by bytes and by time, as `keep_checkpoints` says.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: settings.log.entries_kept,
        purge_batch_size: 1,
        api_channel_size: Some(1024),
        notification_channel_size: Some(1024),
        enable_pre_vote: Some(true),
        // Nothing is to be timed where nobody else votes, ever.
        enable_tick: settings.voters.len() > 1 || settings.dynamic.is_some(),
        // A leader that restarts may have lost entries that were not yet durable here but reached
        // others: it must be re-elected, in another epoch.
        enable_leader_restore: Some(false),
        // A member stands for election once it knows that it has what it promised: see `status`.
        enable_elect: false,
        // A follower whose disk was replaced or restored is sent the log again. It knows itself that
        // it must not vote before it has that.
        allow_log_reversion: Some(true),
        ..openraft::Config::default()
    };
    config.validate().map_err(|e| QuorumError::Raft(e.to_string()))
}
