//! Who may protect a topic as the schema registry's. Nobody can delete such a topic, so permissions on
//! the topic alone are not enough. The name cannot decide: controllers need not know the registry's.

use super::Access;
use crate::{
    config::registry::{OFF, PROTECTION},
    metadata::acls::Operation,
};

/// The error message for a caller who may not.
pub(super) const DENIED: &str = "vltava.registry.protection is for the schema registry's topic: \
    a value other than off needs AlterConfigs on the cluster.";

impl Access {
    /// Whether the caller may make these changes to `topic`, as far as its protection is concerned.
    pub(super) fn may_protect(&self, topic: &str, changes: &[(&str, Option<&str>)]) -> bool {
        // Tools send back what they have read.
        let is_current = |value: &str| {
            let configs = self.image.configs().topic(topic);
            configs.get(PROTECTION).is_some_and(|current| current.trim() == value)
        };
        let protects = changes.iter().any(|(key, value)| {
            *key == PROTECTION && value.map(str::trim).is_some_and(|v| v != OFF && !is_current(v))
        });
        !protects || self.cluster(Operation::AlterConfigs)
    }
}
