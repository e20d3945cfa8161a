//! Coordinators: what a broker keeps as the leader of partitions of internal topics.
//!
//! - [`group`]: groups of all kinds and their committed offsets, in `__consumer_offsets`.
//! - [`transaction`]: transactional ids, and the ends of transactions, in `__transaction_state`.
//! - [`share_state`]: how far share groups are with each record, in `__share_group_state`.
//! - [`runtime`]: what the three run on.
//!
//! Invariants: no client sees anything that another leader could still take back, but by lists
//! and descriptions of groups; a new leader never reports less than the one before. `runtime`
//! names none of the other modules, `transaction` and `share_state` name `runtime` alone, and
//! `group` reaches the share coordinators through the port [`SharePersister`].
//!
//! Does not know the wire: `server/api` makes calls of requests, and responses of replies. Only
//! what coordinators send to other brokers (markers, share state) is written as requests here.
//!
//! # Groups, transactions, share state
//! 1. Each partition of `__consumer_offsets`, `__transaction_state` or `__share_group_state` is a
//!    *shard*: a state machine. Its leader is the coordinator.
//! 2. A call reads the last written state and returns records for one append. The state changes
//!    after the append; the response waits for the high watermark.
//! 3. A new leader replays the log into a new shard (`coordinator/runtime`).
//! 4. Transactions: after a commit or abort, `markers_driver` sends markers to the partition
//!    leaders, one request per broker. The transaction is complete when all are written. A
//!    producer's first batch of a transaction waits on the leader until `server/txn_verifier` has
//!    checked with the coordinator.
//! 5. Share groups: ShareFetch goes to the partition leader. `share/fetch_driver` reads the log;
//!    `share/partition` acquires records for members and tracks delivery state by range.
//!    Acknowledgements complete when the share coordinator has written them (`share/table_driver`).
//!    A record that a group gives up on goes to its dead-letter queue (`server/dead_letters`)
//!    before it is archived.

pub mod group;
pub mod runtime;
pub mod share_state;
pub mod transaction;

pub use group::{
    calls::Client,
    driver::Coordinators,
    settings::{ConsumerSettings, Settings},
    status::GroupStatus,
};
pub use runtime::{
    ports::{Appended, Bounds, Chunk, ShardLog},
    table::partition_for,
};
pub use share_state::{driver::ShareStates, persister::SharePersister};
pub use transaction::driver::Transactions;
