//! Fetches from leaders, for the partitions that this broker follows: `fetch_driver` deals partitions
//! out to fetchers, `fetcher_driver` is one of them, `plan` is what it requests next, and `frames`
//! are its messages.
//!
//! # Replication
//! 1. `replica/fetcher/fetch_driver` runs `num.replica.fetchers` tasks per leader;
//!    `replica/fetcher/fetcher_driver` fetches with the last record's epoch.
//! 2. On the leader, `replica/partition/lead` returns the diverging epoch or reads up to the log
//!    end, and records the follower's position.
//! 3. `replica/partition/leader` advances the high watermark over the maximal ISR: committed plus
//!    proposed members (KIP-497). `replica/isr_driver` sends changes as one AlterPartition.
//! 4. `replica/partition/follow` appends, truncates by epoch, or backs off.

mod backoff;
mod end;
pub mod fetch_driver;
mod fetcher_driver;
pub mod frames;
pub mod plan;
mod silence;
mod supervisor_driver;
mod versions_driver;
