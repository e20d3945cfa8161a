//! Vltava.

pub use vltava_app::*;
