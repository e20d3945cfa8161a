//! Fetches, answered: `session` tells which partitions are meant, `fetch` what is read of each, and
//! `read_driver` waits for the disk and for news.

pub mod fetch;
pub mod read_driver;
pub mod session;
#[cfg(test)]
mod session_test;
pub(super) mod shards;
