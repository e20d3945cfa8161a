//! Cleaning: a compacted log loses the records that newer ones of their keys replace
//! (`Cleaner.java`).
//!
//! `plan` computes how dirty a log is and what is cleaned together, `pass` does it: it remembers
//! keys in a `map`, follows transactions by `txns`, and has `write` make the new segments. What a
//! log has to do with it is in `log/clean`.
//!
//! Does not know threads, nor which log is next: `replica` does.
//!
//! # Compaction
//! 1. `replica/cleaner_driver` picks the dirtiest log (`log/clean/plan`).
//! 2. `log/clean/pass` builds a bounded map of each key's newest offset, then rewrites segments
//!    into `.cleaned` files, without the partition lock.
//! 3. After an fsync, `log/log/clean` swaps them in by renames, under the lock. Startup completes
//!    or rolls back an interrupted swap (`log/recovery/leftovers`).

#[cfg(test)]
pub(super) mod clean_test;
#[cfg(test)]
mod empty_test;
pub(super) mod map;
pub(super) mod pass;
pub(super) mod plan;
#[cfg(test)]
mod power_cut_test;
mod txns;
pub(super) mod write;
