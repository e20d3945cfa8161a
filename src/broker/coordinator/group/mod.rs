//! Groups and committed offsets, kept in `__consumer_offsets`.
//!
//! One partition of the topic is one [`shard::Shard`]; `machine` is how the runtime drives it,
//! `driver` what it needs beside. Groups of four kinds live in a shard: `classic` ones, `consumer`
//! groups (KIP-848), `share` groups (KIP-932) and `streams` groups (KIP-1071). `offsets` are those of all
//! but share groups; `assignor` shares partitions out.
//!
//! Invariants: an id names one group of one kind. Offsets never stand without a group. What a call
//! decides becomes records, and the state follows from these; readers see what is committed, and of
//! what another coordinator has written no less than its clients have seen.
//!
//! Does not know API versions, but for the few that change its rules, nor who may see which topic.

pub(crate) mod assignor;
pub mod batches;
pub mod calls;
pub mod classic;
pub mod consumer;
mod context;
pub mod driver;
mod machine;
pub mod offsets;
pub mod records;
pub mod regexes;
pub mod settings;
pub mod shard;
pub mod share;
pub mod status;
pub mod streams;
