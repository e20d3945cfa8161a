//! The metadata quorum: a Raft member over `__cluster_metadata-0` that orders metadata records,
//! applies them to the image and hands every change, in commit order, to who subscribed; and the
//! observer, for nodes that only follow. Every openraft type stays inside this module. Uses `base`,
//! `record`, `log`, `metadata`.
//!
//! ```text
//! propose -> Raft -> log_store (one writer thread: log and vote) -> disk
//!                 -> network / service (peers)
//!                 -> machine -> image -> source (subscribers) -> observe/service (observers)
//! ```
//!
//! # Decisions
//! - The metadata log is an ordinary log. Raft entries are in `__cluster_metadata-0`, written by
//!   the `log` module with group-committed fsync (offset = Raft index, leader epoch = term). The
//!   vote is a small file, replaced by write, fsync, rename and directory fsync.
//! - openraft 0.10 for streaming append, leader transfer and heartbeat metrics.
//!   Every openraft type stays inside `quorum`.
//! - redb caches the applied image, not sled: sled 0.34 has had no release since 2021 and its flush
//!   lost data in tests; redb is maintained, pure Rust and crash-safe. Durability does not depend
//!   on it: it is rebuilt from checkpoint and log.
//! - The quorum stores records, not commands. Decision code may change between versions without
//!   diverging.
//! - Brokers follow by a gRPC stream, not as Raft learners; they store their image (`image.redb`)
//!   and start from it.
//! - A checkpoint is written once the log tail is twice the size of the last one
//!   (`quorum/machine`), besides Kafka's limits: startup reads both.

mod describe;
mod entry;
mod integrity;
mod launch;
mod lineage;
mod machine;
mod maintenance;
mod member;
mod observe;
mod options;
mod rpc;
mod settings;
mod statistics;
mod storage;
mod types;
mod voters;

pub use entry::voters_named;
pub use integrity::copy::{CopyFoundBy, accept_copy};
pub use integrity::{MetadataFinding, small_files::set_aside_corrupt_bootstrap, verify_at_rest};
pub(crate) use maintenance::handover::Successor;
pub use member::Quorum;
pub use observe::{
    observer::Observer,
    relay::{Relay, UNRELATED, continues},
    source::{MetadataSource, Subscription},
};
pub(crate) use rpc::network::status_text;
pub(crate) use rpc::peer_check::PeerCheck;
pub(crate) use rpc::unknown_host::reject_presumed_voter;
pub use rpc::{
    dial::{Connection, Dial, TcpDial, TlsDial},
    listener::{ControllerListener, KafkaConnections, serve},
    login::{Gate, LoginDial, Security},
    network::Caller,
    probe::probe,
};
pub use settings::{
    Address, ControllerEndpoint, DynamicVoters, Leadership, LogPolicy, METADATA_DIR_NAME,
    ObserverSettings, ProposeError, QuorumDescription, QuorumError, QuorumSettings, QuorumTimeouts,
    ReplicaDescription, Voter, VoterChangeError, VoterKey,
};
pub use statistics::{Election, STATISTICS};
pub use storage::{
    at_rest::{AtRest, begin_with, read_at_rest, salvage},
    origin::has_metadata,
    sync_times::slow_sync_time,
};

/// A channel to a controller that connects at its first use; `None` if its address is none.
pub(crate) fn channel_to(
    voter: &Voter,
    timeouts: &QuorumTimeouts,
    caller: &Caller,
) -> Option<tonic::transport::Channel> {
    match caller.unmetered_channel(&voter.authority(), timeouts) {
        Ok(channel) => Some(channel),
        Err(e) => {
            tracing::error!(controller = voter.id.0, address = voter.authority(), "{e}");
            None
        }
    }
}
