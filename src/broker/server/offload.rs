//! Builds responses whose size follows the cluster's in a pool, where they delay no other request.

use std::sync::Arc;

use tokio::{runtime::Handle, time::Instant};

use super::{context::Caller, dispatch::Outcome};
use crate::{
    sched::{
        Mute, OnClose,
        memory::{RESPONSES, SMALL_BYTES},
        pool::Pool,
    },
    wire::{Chunk, message::Message},
};

/// Waits for `expected_bytes` of memory, and then for a thread. The connection's next request waits
/// too, so it cannot take effect before this one.
pub(super) fn respond<M: Message>(
    pool: &'static Pool,
    expected_bytes: usize,
    caller: Caller,
    build: impl FnOnce(&Caller) -> M + Send + 'static,
) -> Outcome {
    let encode = move || {
        let began = Instant::now();
        let response = build(&caller);
        caller.allowance.iter().for_each(|allowance| allowance.worked(began.elapsed()));
        caller.chunks(&response)
    };
    run(pool, expected_bytes, Box::new(encode))
}

fn run(
    pool: &'static Pool,
    expected_bytes: usize,
    encode: Box<dyn FnOnce() -> Vec<Chunk> + Send>,
) -> Outcome {
    let mute = Mute::new(OnClose::Cancel);
    Outcome::Later(Box::pin(async move {
        let _mute = mute;
        // The encoded response is counted by its real size before this is released.
        let _claim = match expected_bytes {
            0..=SMALL_BYTES => None,
            _ => Some(Arc::clone(&RESPONSES).claim(expected_bytes).await),
        };

        let runtime = Handle::current();
        let job = move || {
            let _entered = runtime.enter();
            encode()
        };
        pool.run(job).await.unwrap_or_else(|error| {
            tracing::warn!("Closing a connection without a response: {error}");
            Vec::new()
        })
    }))
}
