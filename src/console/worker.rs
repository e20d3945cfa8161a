//! Runs decompression, decoding and searches away from the threads that serve Kafka clients.

use crate::sched::pool::CONSOLE;

/// # Errors
/// The system refuses a thread.
pub(super) async fn run<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    vltava_registry::worker_driver::run(&CONSOLE, crate::query::keep_prefix(work)).await
}
