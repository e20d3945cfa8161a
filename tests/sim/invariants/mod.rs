//! What must hold, one invariant a file. Each has an id, which a violation names.

pub mod acknowledged;
mod agreement;
mod announced;
pub mod compaction;
mod enough;
mod equal;
mod high_watermark;
mod isr_has_it;
pub mod kept;
mod leader_epoch;
mod lease;
mod metadata;
pub mod names;
mod one_value;
pub mod planned;
mod progress;
mod sequences;
mod sessions;
pub mod shares;
mod transactions;
mod visible;
