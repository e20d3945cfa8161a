//! `vltava restore`: a new cluster from the bucket alone. `plan` reads what the bucket has, `verify`
//! reads every record too, and `run` passes the plan to a running, newly formatted cluster.
//!
//! From restore points (`choice`, `point_plan`) the brokers restore by themselves, and the command
//! only watches (`watch`). From the backup of 0.4.0, or from tiered topics alone, the command takes
//! each step.
//!
//! # Decisions
//! - A restore goes into a running cluster, from a backup without brokers, and takes the newest
//!   roots. So the new cluster may differ in size, and gets what was uploaded after the backup. A
//!   token in `vltava/owner` says whose bucket it is: clusters often share an id. Writers check it
//!   every 2 s, which is no strict fence.

mod access;
mod choice;
mod destination;
mod other_cluster;
mod plan;
mod point_plan;
mod problem;
mod retention;
mod run;
mod transactions;
mod verify;
pub(crate) mod watch;

pub(crate) use self::{
    choice::{PointChoice, list},
    plan::{Choices, Plan},
    problem::{Problem, Risk, advice},
    retention::Target,
    run::{Options, Origin, run},
    verify::verify,
};
