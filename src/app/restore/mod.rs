//! `vltava restore`: a new cluster from the bucket alone. `plan` reads what the bucket has, `verify`
//! reads every record too, and `run` passes the plan to a running, newly formatted cluster.
//!
//! # Decisions
//! - A restore goes into a running cluster, from a backup without brokers, and takes the newest
//!   roots. So the new cluster may differ in size, and gets what was uploaded after the backup. A
//!   token in `vltava/owner` says whose bucket it is: clusters often share an id. Writers check it
//!   every 2 s, which is no strict fence.

mod plan;
mod retention;
mod run;
mod transactions;
mod verify;

pub(crate) use self::{
    plan::{Choices, Plan},
    retention::Target,
    run::{Options, run},
    verify::verify,
};
