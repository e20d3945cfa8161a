//! The replicas of this broker: who leads, what is committed, who waits for it, and who reads.
//! Machines are pure; `table.rs` and `slot.rs` hold the locks; drivers wait and do the periodic
//! work. Uses `base`, `config`, `record`, `log`, `metadata`.
//!
//! # Produce
//! 1. `net/conn` claims memory for the frame and reads it.
//! 2. `server/dispatch` finds the API's row in `server/api/mod.rs`, checks the version and decodes;
//!    batches stay `Bytes`.
//! 3. `replica/produce` locks the partition. `record/validate` checks the batch, a costly one in a
//!    pool without the lock. `log/producers` checks for duplicates and sequence gaps.
//! 4. `log/log/append` writes once, or buffers: a patched 16-byte prefix (base offset, length,
//!    leader epoch, all outside the CRC), then the rest from the request's buffer. The lock is
//!    released. So far everything runs in connection order, and for a small request in the time
//!    slice that read it.
//! 5. acks=0 completes, and acks=1 if the broker has its lease (`replica/lease`) and is not handing
//!    over (`replica/handover`). acks=all waits in `replica/waiters` for the high watermark, and in
//!    durable mode for the flushed offset too.
//! 6. `net/conn` sends responses in request order.
//!
//! # Decisions
//! - One lock per partition, held briefly and synchronously, not an actor per partition. Only
//!   `replica` takes it; other modules call the methods of `replica/slot`.
//! - The request path avoids node-wide locks. The tables of replicas and coordinators are behind
//!   sharded read locks, and fetch sessions, stall tracking and the tail cache are sharded. Still
//!   shared, and held for one map operation: share sessions and their timers, the pool of large
//!   request buffers, and each quota entity.
//! - A partition that was never written has no files and no periodic cost. Retention, checkpoints,
//!   cleaner and scrubber walk `LogDir::stored_logs`, not the table of replicas.
//! - A clean stop syncs the file system twice instead of nine times per log
//!   (`replica/close_driver`). If that fails, or there are few logs, each log syncs its own files.
//! - A new leader responds to librdkafka's sequence gap with a retriable error at first
//!   (`replica/partition/gaps`): it can skip a rejected batch when it moves to another broker, with
//!   the same result. Other clients would spend their retries.

pub(crate) mod backup;
pub mod brokers;
pub mod cleaner_driver;
mod close_driver;
mod conditional;
pub mod cut_off_driver;
pub mod dirs;
pub mod fetcher;
mod flushes;
pub mod handover;
pub(crate) mod incarnation_gate;
pub mod integrity;
pub mod isolation;
pub mod isr_driver;
pub(crate) mod isr_queue;
pub mod kept_markers_driver;
pub mod late_txns_driver;
pub mod lease;
pub mod lease_driver;
pub(crate) mod lost_driver;
pub mod maintenance_driver;
pub mod partition;
mod partition_map;
pub mod produce;
pub mod publish;
pub mod quota;
pub mod read;
pub mod safe_copy_driver;
pub mod settings;
pub mod slot;
pub(crate) mod succession;
mod succession_driver;
pub mod table;
pub mod tiered;
pub mod traffic;
pub mod txn;
pub(crate) mod waiters;
pub(crate) mod wake_up;
