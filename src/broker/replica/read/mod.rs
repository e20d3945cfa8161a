//! Fetch handling: `session` decides which partitions are meant, `sweep` what is read of each, and
//! `read_driver` waits for the disk and for news.
//!
//! # Fetch
//! 1. `replica/read/session` resolves the fetch session to partitions (KIP-227). It stores what the
//!    client named; topics are looked up on each fetch.
//! 2. `replica/read/sweep` reads each partition. `replica/partition/read` returns *file slices* up
//!    to the high watermark or the last stable offset. A slice keeps its file open, so it survives
//!    deletion. Batches older than a second are verified first, once (`log/log/verified`).
//!    Consumers share a verification for a second (`log/log/shared`).
//! 3. `replica/read/read_driver` does the waiting, for share groups too. A blocking thread reads
//!    uncached index pages, without the partition lock. A fetch with too little data waits on
//!    wake-ups that it registered under each partition's lock (`replica/wake_up`), and rereads only
//!    the partitions that changed.
//! 4. `net/writer` joins slices of up to 32 KiB with their headers into one write, taking recent
//!    batches from the directory's *tail cache* (`log/dir/tail`). Longer slices go by `sendfile`,
//!    or under TLS through a buffer (`net/encrypted`). A blocking thread reads uncached records.

pub mod fetch;
mod members;
pub(crate) mod read_driver;
pub(crate) mod session;
#[cfg(test)]
mod session_test;
pub(super) mod shards;
pub(crate) mod sweep;
