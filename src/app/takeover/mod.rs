//! Taking over a stopped node of Apache Kafka in place, and giving it back: its partition directories stay
//! as they are, and its metadata is exchanged for ours, or ours for its. Blocking; nothing may run on the
//! directories meanwhile. Uses `config`, `record`, `wire`, `log`, `metadata`, `quorum`.
//!
//! Every number that only grows goes on above what either system used: offsets and epochs of the metadata
//! log, leader epochs (an equal one would let two leaderships write under one number) and partition epochs.
//!
//! # Takeover
//! 1. `takeover/kafka/log` reads Kafka's newest snapshot and log, or `takeover/zookeeper` its
//!    znodes, into an image. `takeover/plan` and `takeover/survey` check it and the partitions,
//!    `takeover/settings` and `takeover/defaults` the configs, `preflight` the host.
//!    `takeover/convert` writes config files for ZooKeeper-mode brokers.
//! 2. `takeover/exchange` raises every monotonic counter, writes the converted metadata into a
//!    staging directory, and reads it back.
//! 3. `takeover/swap` moves it into place by renames. `takeover.json` records the progress; no node
//!    starts there before the end.
//! 4. The first start finds a checkpoint and ordinary partitions. `coordinator/transaction/recheck`
//!    sends the markers that Kafka skipped. Rollback takes the same steps (`takeover/rollback`).
//!
//! # Decisions
//! - ZooKeeper's TLS goes through a loopback relay to our TLS client (`cli/takeover/zookeeper`).
//!   That of `zookeeper-client` reads only PEM, verifies with webpki, and links a third crypto
//!   library.
//! - A ZooKeeper-mode container claims its ZooKeeper (`takeover/single`): that is the only place
//!   where two such brokers meet. A persistent znode names the broker, and an ephemeral one shows
//!   that it runs.
//! - A takeover lists Kafka's segments from the plug-in's manifests, not from
//!   `__remote_log_metadata`, whose partitions are on other brokers.

pub(crate) mod brokers;
pub(crate) mod convert;
mod defaults;
mod digest;
mod exchange;
#[cfg(test)]
mod exchange_test;
mod exports;
pub(crate) mod join;
pub(crate) mod kafka;
mod plan;
pub(crate) mod rollback;
pub(crate) mod settings;
pub(crate) mod single;
mod survey;
pub(crate) mod swap;
pub(crate) mod tiered;
pub(crate) mod zookeeper;
#[cfg(test)]
mod zookeeper_test;

pub(crate) use exchange::Plan;
pub(crate) use exchange::WAYS_FROM_ZOOKEEPER;
pub(crate) use exchange::{StoppedNode, TakeoverError};
pub(crate) use plan::{Findings, Weight};

use crate::{
    base::ports::Fs,
    config::ServerConfig,
    quorum::{self, QuorumError},
};

/// Whether the node of `config` has metadata of ours. That of Apache Kafka is in the way, unless this is a
/// broker that joins its cluster: then it stays for Kafka's broker, which may come back.
///
/// # Errors
/// As [`quorum::has_metadata`].
pub(crate) fn has_metadata(fs: &dyn Fs, config: &ServerConfig) -> Result<bool, QuorumError> {
    match quorum::has_metadata(fs, &config.metadata_log_dir) {
        Err(QuorumError::Foreign(_)) if config.quorum.takeover_join => Ok(false),
        found => found,
    }
}

/// When the node of `config` was taken over, if no broker of its cluster can be Apache Kafka's.
pub(crate) fn time_ms(fs: &dyn Fs, config: &ServerConfig) -> Option<i64> {
    let ledger = swap::ledger(fs, &config.metadata_log_dir).inspect_err(|e| {
        tracing::warn!(
            "cannot read {}, so markers that Kafka skipped are still missing: {e}",
            swap::LEDGER
        );
    });
    ledger
        .ok()?
        .filter(|l| l.way == swap::Direction::ToVltava && !config.quorum.takeover_join)?
        .time_ms
}
