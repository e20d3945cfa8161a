//! Types that every module shares: ids, offsets, epochs, time, ports, Kafka error codes, limits.
//! Pure; uses no other module.

pub mod backoff;
pub mod blocking;
pub mod civil;
pub mod contention;
pub mod counters;
pub mod durations;
pub mod error_code;
pub mod ids;
pub mod limits;
pub mod mapping;
pub mod mutant;
pub mod ports;
pub mod principal;
pub mod re2;
pub mod repeats;
pub mod space;
pub mod time;
pub mod varint;
pub mod wake;

pub use backoff::Backoff;
pub use durations::Durations;
pub use error_code::ErrorCode;
pub use ids::{LeaderEpoch, NodeId, Offset, PartitionId, TopicPartition, Uuid};
pub use mutant::{Mutant, mutant};
pub use principal::Principal;
pub use time::{Mono, Now};
