//! Schemas in the console: `registry` finds those of records, and `view` shows the built-in registry.

pub(crate) mod registry;
pub(crate) mod sample;
mod view;

pub use vltava_schema::{Format, Schema, Source};
pub(crate) use vltava_schema::{WEIGHT_MAX, frame::split_frame};
