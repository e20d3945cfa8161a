//! Vltava: a Kafka-compatible, KRaft-style log cluster.
//!
//! This library is frozen. It exports the paths that versions 0.1.0 to 0.3.0 had, each by name, so
//! that a new `pub` in an internal crate is no promise. Nothing is added here, and nothing in this
//! repository imports it except `tests/house/released`.

/// `module [items] { submodules }` exports those items from the same path in `vltava_app`.
macro_rules! released {
    ($(
        $(#[$attribute:meta])*
        $module:ident [$($(#[$condition:meta])* $item:ident)*] $({ $($inner:tt)* })?
    )*) => {$(
        $(#[$attribute])*
        pub mod $module {
            use super::internal::$module as internal;
            // Through a glob, because a function can have the name of a submodule.
            mod items {
                $($(#[$condition])* pub use super::internal::$item;)*
            }
            pub use items::*;
            $(released! { $($inner)* })?
        }
    )*};
}

#[allow(deprecated, unused_imports, unreachable_pub, reason = "modules can be deprecated or empty")]
mod released {
    pub(super) mod cluster;
    pub(super) mod commands;
    pub(super) mod protocol;
    pub(super) mod storage;
}

pub use released::{cluster::*, commands::*, protocol::*, storage::*};
