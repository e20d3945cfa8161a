//! The ports made real: the only module that touches clocks, files, processes and entropy. Uses
//! `base`.

pub mod access;
pub mod clock;
pub mod cpu;
pub mod device;
pub mod fs;
pub mod installation;
pub mod limits;
pub mod mapping;
pub mod marker;
pub mod memory;
pub mod overlay;
pub mod process;
pub(crate) mod retrying;
pub mod service;
mod system;

pub use clock::{OsClock, OsEntropy};
pub use fs::OsFs;
pub use retrying::RetryingFs;
