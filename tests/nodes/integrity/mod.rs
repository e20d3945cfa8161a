//! Bad disks: corruption, lost files, full and stalled directories.

mod behind;
mod buffering;
mod copies;
pub(crate) mod disks;
mod elections;
mod metadata;
mod repair;
mod restores;
pub(crate) mod schema_ids;
mod space;
