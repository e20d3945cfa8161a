//! `vltava restore`: a new cluster from the bucket alone. `plan` reads what the bucket has, `verify`
//! reads every record too, and `run` passes the plan to a running, newly formatted cluster.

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
