//! The schema registry's topic. Losing its records makes those of other topics unreadable, so only one
//! explicit value ends its protection: a config that is merely left out does not.

use super::ApiError;
use crate::{
    base::ErrorCode,
    config::registry::{OFF, PROTECTION},
    metadata::{configs::Properties, tiers::is_tiered},
};

fn is_protected(configs: &Properties) -> bool {
    configs.get(PROTECTION).is_some_and(|value| value.trim() != OFF)
}

/// Refuses to do `what` to a protected topic.
pub(super) fn forbid(configs: &Properties, what: &str) -> Result<(), ApiError> {
    if !is_protected(configs) {
        return Ok(());
    }
    let text =
        format!("The topic holds the schema registry. To {what}, first set {PROTECTION}={OFF}.");
    Err(ApiError::new(ErrorCode::PolicyViolation, text))
}

/// Judges the configs that a creation or a change results in.
pub(in crate::controller) fn check_configs(
    new: &Properties,
    old: &Properties,
) -> Result<(), ApiError> {
    if !new.contains_key(PROTECTION) {
        return forbid(old, "remove its protection");
    }
    let is_compacted = new.get("cleanup.policy").is_some_and(|policy| policy.trim() == "compact");
    match is_compacted && !is_tiered("", new) {
        true => Ok(()),
        false => forbid(new, "tier it, or give it a cleanup.policy other than compact"),
    }
}
