//! Keeps requests on as few threads as their load needs.
//!
//! The runtime wakes a second worker whenever two tasks are ready. For requests of microseconds the
//! wake-up costs more than the request, connections move between cores, and replication runs in
//! more and smaller rounds. So workers that the load does not need are *dormant*: each runs a task
//! that blocks, and the runtime has nobody to wake. `demand` decides how many, `driver` observes the
//! runtime, and `dormant` blocks the workers.
//!
//! Invariants:
//! - One worker is always active.
//! - All workers are active within three ticks after the active ones have stopped making progress,
//!   for a blocked disk or a long request.
//! - A quiet node has no dormant worker, and no ticks.
//!
//! A runtime for each core, with connections assigned to them, would wake another thread for every
//! follower fetch. And one long request would delay all connections of its thread.

mod demand;
mod dormant;
mod driver;

pub(super) use self::driver::Governor;
