//! `vltava restore`: a new cluster from the bucket alone. `plan` reads what the bucket has, and
//! `run` passes it to a running, newly formatted cluster.

mod plan;
mod retention;
mod run;

pub(crate) use self::{
    plan::Plan,
    retention::Target,
    run::{Options, run},
};
