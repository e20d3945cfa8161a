//! A broker's work on tiered partitions. `plan` decides; `worker_driver` takes one step for one
//! partition, through a [`Host`]; `driver` schedules the steps.

mod copy_driver;
pub mod driver;
pub mod plan;
mod status;
mod worker_driver;

pub use self::{
    copy_driver::Backlog,
    status::{TopicStatus, Work},
    worker_driver::{Host, Job, Worker},
};
