//! Records for people: decoding, searches, and the notations in which they are shown and typed. The
//! web console and the tools both use it, so a search or a line means the same in either. No I/O:
//! the caller fetches the records, and what a [`Search`] needs of a registry.
//!
//! * [`Search`] decodes a record, with a schema or a [`decoder`], and compares it.
//! * [`filter`]: comparisons of fields; [`text`]: substrings, and bytes as text.
//! * [`export`]: JSON Lines and CSV; [`encoding`]: the way back; [`time`], [`number`]: typed input.
//! * [`dead_letters`]: the headers of a failure.
//!
//! A record that cannot be compared is never a mismatch: the caller gets the reason, and counts it.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

mod binary;
pub mod dead_letters;
pub mod decoder;
pub mod encoding;
pub mod export;
mod fields;
pub mod filter;
mod json;
pub mod number;
mod reading;
#[cfg(test)]
mod symbols_test;
pub mod text;
pub mod time;

use vltava_client::{base, record};

pub use self::reading::{
    Decoded, HEADERS_SHOWN, Lookup, Missing, Needed, Search, decode_header, readable,
};
