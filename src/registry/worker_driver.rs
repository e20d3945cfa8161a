//! Runs parsing, decoding and searches away from the threads that serve Kafka clients.

use vltava_schema::STACK_BYTES;

use crate::sched::pool::{DEEP_STACK_BYTES, Pool};

const _: () = assert!(STACK_BYTES <= DEEP_STACK_BYTES);

/// Runs `work` in `pool`, which must be one with the stack that schemas need.
///
/// # Errors
/// The system refuses a thread.
pub async fn run<T: Send + 'static>(
    pool: &'static Pool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    pool.run(work).await.map_err(|e| e.to_string())
}
