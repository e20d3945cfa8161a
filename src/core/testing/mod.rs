//! Seeded and crashable doubles of the ports.

pub mod batches;
pub mod clock;
pub mod corruption;
pub mod fs;
#[cfg(test)]
mod fs_test;
pub mod mapping;
mod nodes;
