//! `vltava recover`: new metadata for a cluster whose quorum has lost its majority for good.
//! Blocking.
//!
//! Each stopped node writes a [`Survey`] of its metadata and replicas. From the same surveys every
//! controller computes the same [`Outcome`] and installs it, so they need not talk to each other.
//! Brokers need no step: the outcome's history, offsets and epochs supersede theirs.
//!
//! # A lost quorum
//! A metadata *history* has an id and a generation (`metadata/history`), which every call to a
//! controller names (`quorum/lineage`). `recover/survey` describes each stopped node.
//! `recover/outcome` is a function of the surveys, so the controllers need not talk: each installs
//! the same checkpoint (`recover/install`), with the next generation and without any partition
//! leader. `recover/topic_outcomes` decides between old metadata and the disks on each topic's name and
//! existence. `recover/mirror` drops a mirror that the disks show has ended. The checkpoint turns
//! on the deletion hold (`metadata/hold`).

mod bucket;
mod confirm;
mod install;
mod liveness;
mod mirror;
mod outcome;
#[cfg(test)]
mod outcome_test;
mod replicas;
mod survey;
mod topic_outcomes;
mod topics;
mod verify;
mod writers;

pub(crate) use confirm::{lift_hold, pending_deletions};
pub(crate) use install::{install, is_installed};
pub(crate) use liveness::check_quorum_is_lost;
pub(crate) use outcome::Outcome;
pub(crate) use survey::Survey;
pub(crate) use verify::verify;
pub(crate) use writers::{newest_roots, writer_of};

/// An error that names its file.
fn at<E: std::fmt::Display>(path: &std::path::Path) -> impl FnOnce(E) -> String {
    move |e| format!("{}: {e}", path.display())
}

/// `a, b, c and 7 more`.
fn some<T: ToString>(all: impl IntoIterator<Item = T>) -> String {
    let mut all = all.into_iter();
    let named = all.by_ref().take(10).map(|one| one.to_string()).collect::<Vec<_>>().join(", ");
    match all.count() {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
