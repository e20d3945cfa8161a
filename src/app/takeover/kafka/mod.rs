//! Apache Kafka's metadata on disk: its log and snapshots as an image of ours, and an image of ours as a
//! snapshot that Kafka reads.

pub(crate) mod decode;
pub(super) mod encode;
pub(crate) mod fold;
pub(crate) mod log;
pub(crate) mod snapshot;
