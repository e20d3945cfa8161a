//! A broker's work on the partitions that are tiered or backed up. `plan` and `verdict` decide;
//! the `Worker` takes one step for one partition, through a [`Host`]; `driver` schedules the steps.

mod backup_driver;
mod copy_driver;
pub mod driver;
pub(crate) mod order_driver;
pub mod plan;
mod released;
mod reupload_driver;
mod status;
mod survey_driver;
mod trim_driver;
mod verdict;
mod worker_driver;

pub use self::{
    copy_driver::Backlog,
    status::{TopicStatus, Work},
    worker_driver::{Host, Job, Worker},
};
