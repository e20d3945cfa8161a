//! The last line of a switch. Done lets the operator destroy the source, so the command itself syncs
//! the copy first: a failover has no comparison.

use std::time::Duration;

use vltava_mirror::{durability, promotion::DIFFERS};

use crate::{
    admin::{Admin, AdminError},
    output::print,
};

/// Before the second and last check, which gets past a change of leader.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// How a mirror was ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Switch {
    Promotion,
    /// A promotion with `--accept-differences`.
    Accepted,
    Failover,
}

/// Syncs the cluster, whose mirror has ended with `report`, and returns the command's output.
pub(super) async fn conclude(
    here: &mut Admin,
    mut report: String,
    switch: Switch,
) -> Result<String, AdminError> {
    let mut unsynced = durability::sync(here).await;
    if !unsynced.as_ref().is_ok_and(Vec::is_empty) {
        tokio::time::sleep(RETRY_PAUSE).await;
        unsynced = durability::sync(here).await;
    }
    let unsynced = unsynced.unwrap_or_else(|e| vec![format!("failed to sync the replicas: {e}")]);

    if unsynced.is_empty() {
        // The differences of a promotion were accepted.
        let differs = report.lines().any(|line| line.starts_with(DIFFERS));
        let end = match differs && switch == Switch::Failover {
            true => "Clients may write to this cluster, but check the topics that differ\n",
            false => "Done: clients may write to this cluster\n",
        };
        return Ok(report + end);
    }

    for line in unsynced.iter().map(|why| format!("{DIFFERS}{why}\n")) {
        if !report.contains(&line) {
            report += &line;
        }
    }
    let end = "Clients may write to this cluster, but a power cut or a lost disk here can still \
        lose copied records: keep the source's data until all brokers here run and are in sync";
    if switch == Switch::Promotion {
        _ = print(&report);
        return Err(AdminError::usage(format!("the mirror has ended. {end}")));
    }
    Ok(format!("{report}{end}\n"))
}
