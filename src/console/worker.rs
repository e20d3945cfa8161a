//! Runs decompression, decoding and searches away from the threads that serve Kafka clients.

use tokio::sync::Semaphore;

/// The console takes one core at most, also if its browsers have gone away.
static CORE: Semaphore = Semaphore::const_new(1);

/// # Errors
/// The system refuses a thread.
pub(super) async fn run<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    vltava_registry::worker_driver::run(&CORE, crate::query::keep_prefix(work)).await
}
