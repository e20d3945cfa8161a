//! What a node of the quorum keeps on disk: the log and the votes of Raft, checkpoints, and the image
//! as far as it is stored. Only log, vote and checkpoints must survive.

pub(super) mod at_rest;
pub(super) mod checkpoint;
pub(super) mod disk;
pub(super) mod image_keeper;
pub(super) mod image_store;
pub(super) mod log_store;
pub(super) mod origin;
#[cfg(test)]
mod suite_test;
pub(super) mod sync_times;
pub(super) mod vote_file;
