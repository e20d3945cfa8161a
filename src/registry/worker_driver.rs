//! Runs parsing, decoding and searches away from the threads that serve Kafka clients.

use tokio::sync::{Semaphore, oneshot};

use crate::schema::STACK_BYTES;

/// Runs `work` with the stack that schemas need. It holds one of `cores` to its end, also if its
/// client has gone away.
///
/// # Errors
/// The system refuses a thread.
pub async fn run<T: Send + 'static>(
    cores: &'static Semaphore,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    let permit = cores.acquire().await.map_err(|e| e.to_string())?;
    let (sender, receiver) = oneshot::channel();
    let thread = std::thread::Builder::new().name("schemas".to_owned()).stack_size(STACK_BYTES);
    let spawned = thread.spawn(move || {
        let _permit = permit;
        // Nobody waits for the result of a cancelled request.
        let _ = sender.send(work());
    });
    spawned.map_err(|e| format!("Failed to start a thread: {e}"))?;
    receiver.await.map_err(|_| "A thread ended without a result.".to_owned())
}
