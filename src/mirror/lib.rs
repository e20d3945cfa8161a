//! What brokers do for a mirror, apart from fetching its records.
//!
//! * [`source`]: who leads what there, for the brokers that read it.
//! * [`copier`]: all but the records, for the one broker that looks after it. [`plan`] says what is
//!   missing of topics, [`configs`] of their configs; [`groups`] copies offsets, [`access`] rules and quotas.
//!   [`holders`] asks the brokers that have a topic; [`freshness`] notices a copy that missed tombstones.
//! * [`promotion`]: when a planned switch may happen, by [`compare`]. [`fence`] stops the source's producers.
//! * [`ending`]: how a copy becomes a cluster of its own. [`transactions`] ends what is open.
//! * [`watch`]: what remains to do afterwards.
//! * [`state`]: its state in the brokers' configs.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

pub mod access;
mod compare;
mod configs;
pub mod copier;
mod ending;
pub mod fence;
pub mod freshness;
mod groups;
mod holders;
mod outcome;
pub mod plan;
pub mod promotion;
mod reads;
pub mod source;
pub mod state;
mod transactions;
mod watch;

use vltava_client::{admin, base, config, net, os, record, wire};

pub use self::{
    copier::Copier,
    ending::Ending,
    source::{Leaders, Source},
    watch::Watch,
};

/// Most topics that are named in one line.
const NAMED: usize = 10;

/// The first topics, for a message.
pub fn named(topics: &[String]) -> String {
    let first = topics.iter().take(NAMED).cloned().collect::<Vec<_>>().join(", ");
    match topics.len().saturating_sub(NAMED) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}
