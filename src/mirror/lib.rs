//! What brokers do for a mirror, apart from fetching its records.
//!
//! * [`remote`]: the connection to the source, pinned to its cluster id. [`view`]: every read of it,
//!   with what could not be seen. [`lineage`] notices a source that has lost its metadata.
//! * [`source`]: who leads what there, for the brokers that read it.
//! * [`copier`]: all but the records, for the one broker that looks after it. [`plan`] says what is
//!   missing of topics, [`configs`] of their configs; [`groups`] copies offsets, [`access`] rules and quotas.
//!   [`holders`] queries the brokers that have a topic; [`freshness`] notices a copy that missed
//!   tombstones.
//!   [`policies`], [`replicas`] and [`schemas`] carry over what guards the topics and their records.
//! * [`promotion`]: when a planned switch may happen, by [`compare`]. [`fence`] stops the source's producers.
//!   [`durability`] syncs the copy.
//! * [`ending`]: how a copy becomes a cluster of its own. [`transactions`] ends what is open.
//! * [`unused`]: whether a cluster may become a mirror.
//! * [`watch`]: what remains to do afterwards.
//! * [`state`]: its state in the brokers' configs. [`shortfalls`] stores there what the copy lacks.
//!
//! # Mirroring
//! 1. `vltava mirror create` (`tools/mirror`) writes cluster-wide broker configs (`config/mirror`):
//!    the source, its client settings, the mirror's state. Every broker applies them
//!    (`node/mirror`).
//! 2. The live broker with the lowest id creates the topics with their source ids, and syncs
//!    configs, ACLs and group offsets (`mirror/copier`). It reads configs from the brokers that
//!    hold the topic (`mirror/holders`), and records when each compacted topic was last caught up
//!    (`mirror/freshness`). A topic config marks a mirror topic as read-only. The controller starts
//!    its leader epochs, and all later producer ids, far above the source's
//!    (`controller/topics/mirrored`).
//! 3. Leaders fetch from the source as consumers, using the replica fetchers, and append as
//!    followers do, preserving offsets, epochs and bytes (`replica/partition/mirror`). They resume
//!    from their log end offset. Local followers replicate as usual.
//! 4. For `promote` that broker, which has the source's credentials, compares the clusters
//!    (`mirror/compare`) and writes the result into the configs, where the command reads it.
//! 5. `mirror/ending` resolves open transactions across partitions and removes the topic configs.
//!    `mirror/watch` keeps checking the source.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

pub mod access;
mod compare;
mod configs;
pub mod copier;
pub mod durability;
mod ending;
pub mod fence;
pub mod freshness;
mod groups;
mod holders;
mod lineage;
mod outcome;
pub mod plan;
mod policies;
pub mod promotion;
mod reads;
mod remote;
mod replicas;
pub mod schemas;
mod shortfalls;
pub mod source;
pub mod state;
mod transactions;
pub mod unused;
mod view;
pub mod watch;

use vltava_client::{admin, base, config, net, os, record, wire};

pub use self::{
    copier::Copier,
    ending::Ending,
    remote::SourceError,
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

/// A number of topics, for a message.
pub fn topic_count(count: usize) -> String {
    format!("{count} topic{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    #[test]
    fn one_topic_is_singular() {
        assert_eq!([0, 1, 2].map(super::topic_count), ["0 topics", "1 topic", "2 topics"]);
    }
}
