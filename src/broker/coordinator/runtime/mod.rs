//! What every coordinator runs on: the shards of one internal topic, each loaded from its partition's
//! log and fed with calls, deadlines and what became of its appends.
//!
//! - `machine` is what a shard must be able to do; `load` replays a log into one.
//! - `shards_driver` is the part that waits: one [`shards_driver::CoordinatorRuntime`] a topic.
//! - `table` holds the shards behind their locks; `ports` is the log, as the broker gives it.
//! - `calls` and `codec` are what callers and records of all topics have in common.
//!
//! Invariants: a shard changes in steps, with its slot locked and without waiting; what a step decides
//! is appended before the next one begins; a shard has one leader epoch at a time, and the log refuses
//! what is of an older one.
//!
//! Does not know what a shard keeps: no group, transaction or share partition is named here.

pub(crate) mod bounded_driver;
pub mod calls;
pub(crate) mod codec;
pub mod load;
pub mod machine;
pub mod ports;
pub mod shards_driver;
pub mod table;
