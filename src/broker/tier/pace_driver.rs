//! A limit of bytes a second that callers wait for.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tokio::{sync::Mutex, time::Instant};

/// How soon a changed limit takes effect.
const PAUSE_MAX_SECONDS: f64 = 0.5;

/// The default has no limit.
#[derive(Debug, Default)]
pub struct Pace {
    /// 0 for none.
    rate: AtomicU64,
    /// Bytes that were taken ahead of the rate, as of some time. Callers queue for it.
    debt: Mutex<Option<(f64, Instant)>>,
}

impl Pace {
    /// `i64::MAX` is no limit.
    pub fn set(&self, bytes_per_second: i64) {
        let rate = if bytes_per_second == i64::MAX { 0 } else { bytes_per_second.unsigned_abs() };
        self.rate.store(rate, Ordering::Relaxed);
    }

    /// Waits until earlier bytes are paid for, and counts these.
    pub async fn take(&self, bytes: u64) {
        let mut debt = self.debt.lock().await;
        loop {
            let (rate, now) = (self.rate.load(Ordering::Relaxed) as f64, Instant::now());
            let left = debt.map_or(0.0, |(bytes, at)| bytes - rate * (now - at).as_secs_f64());
            if rate == 0.0 || left <= 0.0 {
                *debt = (rate > 0.0).then_some((bytes as f64, now));
                return;
            }
            *debt = Some((left, now));
            tokio::time::sleep(Duration::from_secs_f64(
                (left / rate).clamp(0.001, PAUSE_MAX_SECONDS),
            ))
            .await;
        }
    }
}
