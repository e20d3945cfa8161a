//! Reads that miss the page cache. Each device has its own pool, so that a slow or hung one delays
//! only its own readers.

use std::{collections::BTreeMap, io};

use super::pool::Pool;
use crate::{
    base::{blocking::Mutex, ports::FileSlice},
    os::device,
};

/// Enough to keep the queue of a network volume filled.
pub(super) const THREADS_PER_DEVICE: usize = 16;

/// `None` if it is unknown.
type Device = Option<u64>;

/// A pool is never removed: devices are as few as log directories, and idle threads end.
static POOLS: Mutex<BTreeMap<Device, &'static Pool>> = Mutex::new(BTreeMap::new());

/// Like `sendfile`, it needs the descriptor, for which a segment writes out its buffered appends.
pub fn device_of(slice: &FileSlice) -> Device {
    slice.file.fd().and_then(device::number)
}

fn pool_of(device: Device) -> &'static Pool {
    let create = || Pool::for_disk("cold-reads", || THREADS_PER_DEVICE);
    POOLS.lock().entry(device).or_insert_with(|| Box::leak(Box::new(create())))
}

/// The reads that wait for a thread.
pub(super) fn waiting() -> usize {
    POOLS.lock().values().map(|pool| pool.waiting()).sum()
}

/// Runs `read` on a thread that may wait for `device`.
pub async fn run<T: Send + 'static>(
    device: Device,
    read: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    pool_of(device).run(read).await.map_err(io::Error::other)?
}

/// Reads `slices` into the page cache, in one job for each device. If the slices of all fetches
/// were interleaved, the first would be evicted from a small cache before the last had arrived.
///
/// # Errors
/// Those of the files, and the lack of a thread.
pub async fn prefetch(slices: Vec<FileSlice>) -> io::Result<()> {
    let mut by_device: BTreeMap<Device, Vec<FileSlice>> = BTreeMap::new();
    for slice in slices {
        by_device.entry(device_of(&slice)).or_default().push(slice);
    }
    for (device, slices) in by_device {
        run(device, move || slices.iter().try_for_each(|s| s.file.prefetch(s.pos, s.len))).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, OnceLock};

    use futures::{FutureExt as _, future::join_all};

    use super::*;

    #[tokio::test]
    async fn a_hung_device_does_not_delay_another() {
        let thawed = Arc::new(OnceLock::<()>::new());
        let hang = |_| {
            let thawed = Arc::clone(&thawed);
            Box::pin(pool_of(Some(u64::MAX)).run(move || *thawed.wait()))
        };
        let mut hung: Vec<_> = (0..3 * THREADS_PER_DEVICE).map(hang).collect();
        assert!(hung.iter_mut().all(|read| read.now_or_never().is_none()));

        assert_eq!(pool_of(Some(u64::MAX - 1)).run(|| 7).await.unwrap(), 7);
        assert!(waiting() >= 2 * THREADS_PER_DEVICE);

        thawed.set(()).unwrap();
        assert!(join_all(hung).await.iter().all(Result::is_ok));
    }
}
