//! Who may write the keys of a mirror. Brokers act on them under their own identity, and copy the
//! source's ACLs, so whoever chooses the source controls the cluster.

use super::Access;
use crate::{
    config::mirror::{
        CAUGHT_UP, LATE, ORIGIN, REPORT, SOURCE_ID, STAGE, Stage, TOPICS, UNFINISHED, WATCH,
        is_mirror_key,
    },
    metadata::acls::{Operation, ResourceKind},
    security::audit,
};

/// The error message for a caller who may not.
pub(super) const DENIED: &str =
    "The vltava.mirror.* keys are managed by vltava mirror, run as one of super.users.";

impl Access {
    /// Whether the caller may make these changes to one resource, as far as mirrors are concerned.
    /// `None` deletes a key.
    pub(super) fn may_change_mirror(&self, changes: &[(&str, Option<&str>)]) -> bool {
        let mut own = changes.iter().filter(|(key, _)| is_mirror_key(key)).peekable();
        if own.peek().is_none() || self.authorizer.is_super_user(&self.principal) {
            return true;
        }
        // Brokers need not be super users. They create the copies and end the mirror.
        let is_brokers_step = own.all(|change| match *change {
            (STAGE, Some(stage)) => stage == Stage::Ending.text(),
            // Deleting only the pattern would select all topics.
            (TOPICS, None) => changes.contains(&(STAGE, None)),
            (ORIGIN | UNFINISHED | CAUGHT_UP | REPORT | WATCH | LATE | SOURCE_ID, _)
            | (_, None) => true,
            _ => false,
        });
        if !is_brokers_step {
            audit::count_denial(ResourceKind::Cluster);
            let (principal, host) = (audit::sanitize(&self.principal.to_string()), self.host);
            tracing::info!(%principal, %host, "Denied: only super.users may manage a mirror");
        }
        is_brokers_step && self.cluster(Operation::ClusterAction)
    }
}
