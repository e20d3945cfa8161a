//! The follower side of replication: replicas that follow each other by direct calls, transactions
//! included, and a fetcher that follows a leader over a socket.

mod cut_off;
mod direct;
mod fetcher;
mod gaps;
mod mirror;
mod moves;
mod transactions;
pub(crate) mod world;
