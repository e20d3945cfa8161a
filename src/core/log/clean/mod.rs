//! Cleaning: a compacted log loses the records that newer ones of their keys replace
//! (`Cleaner.java`).
//!
//! `plan` tells how dirty a log is and what is cleaned together, `pass` does it: it remembers keys in
//! a `map`, follows transactions by `txns`, and has `write` make the new segments. What a log has to
//! do with it is in `log/clean`.
//!
//! Does not know threads, nor which log is next: `replica` does.

#[cfg(test)]
pub(super) mod clean_test;
#[cfg(test)]
mod empty_test;
pub(super) mod map;
pub(super) mod pass;
pub(super) mod plan;
mod txns;
pub(super) mod write;
