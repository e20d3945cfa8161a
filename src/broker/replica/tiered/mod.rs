//! A broker's work on the partitions that are tiered, or have an old backup (see `tier`). `plan` and
//! `verdict` decide; the `Worker` takes one step for one partition, through a [`Host`]; `driver`
//! schedules the steps.

mod copy_driver;
mod download_driver;
pub mod driver;
pub(crate) mod order_driver;
pub mod plan;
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
