//! The remote tier: segments in a bucket, in the layout of Aiven's plug-in, and the lists of them
//! that a partition's head names. It knows objects, not replicas: `replica/tiered` decides what is
//! uploaded and deleted.

pub mod adopt;
pub mod backup_driver;
pub mod build;
mod cache;
mod driver;
mod edit_driver;
mod failures;
pub mod foreign;
#[doc(hidden)]
pub mod keeper_driver;
pub mod list;
pub mod names;
mod objects_driver;
pub mod owner_driver;
#[doc(hidden)]
pub mod ownership;
mod pace_driver;
mod probe_driver;
mod read_driver;
pub(crate) mod rebuild;
pub(crate) mod rebuild_driver;
mod repair_driver;

pub use self::{
    driver::{Counter, Settings, Tier},
    edit_driver::Edit,
    objects_driver::{Newest, SegmentIndex},
    pace_driver::Pace,
    read_driver::{Miss, Remote, RemoteRead},
};

/// How the problem of a restored partition ends that only the operator can resolve.
#[doc(hidden)]
pub const SKIP_DEFECTS: &str = "repeat `vltava restore run` with --ignore-problems";
