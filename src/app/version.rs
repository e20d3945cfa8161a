//! The version and commit of this build.
//!
//! The binary passes its commit in at startup. Compiled in here, each commit would rebuild this crate.

use std::sync::OnceLock;

/// From `[workspace.package]` in the root manifest.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Only the first call has an effect.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

pub(crate) fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or("unknown")
}
