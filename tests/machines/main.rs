//! Do the state machines decide correctly? Stories list each step and its whole trace, histories
//! are random and keep invariants. Logs are in memory, and the clock is manual.

mod catch_up;
mod consumer_histories;
mod consumer_stories;
mod controller;
mod follower;
mod group_coordinators;
mod group_histories;
mod group_stories;
mod group_world;
mod lost_evidence;
mod memory_log;
mod placement;
mod replication;
mod share_histories;
mod skipped_metadata;
mod streams_histories;
mod txn_histories;
mod txn_stories;
mod txn_world;
