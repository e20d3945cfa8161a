//! The thread that runs a directory's flush cycles. It sleeps while few small appends come.

use std::{
    io,
    sync::{
        Arc, Weak,
        mpsc::{self, Receiver, RecvTimeoutError},
    },
    thread,
    time::Instant,
};

use super::{BufferConfig, PERIOD, enable, run_cycle};
use crate::log::{LogDir, LogError};

/// Lets `dir` buffer appends whenever it is busy, for as long as it is open.
///
/// # Errors
/// If the thread cannot be started.
pub fn start(dir: &Arc<LogDir>, opts: BufferConfig) -> io::Result<()> {
    let (wake, woken) = mpsc::sync_channel(1);
    let weak = Arc::downgrade(dir);
    thread::Builder::new().name("log-dir-hold".to_owned()).spawn(move || run(&weak, &woken))?;

    dir.buffers.wake_driver.get_or_init(|| wake);
    enable(dir, opts);
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "the simulation makes its own turns")]
fn run(dir: &Weak<LogDir>, woken: &Receiver<()>) {
    let mut last_cycle = Instant::now();
    let mut is_due = false;
    loop {
        let received = match is_due {
            true => woken.recv_timeout(PERIOD.saturating_sub(last_cycle.elapsed())),
            false => woken.recv().map_err(RecvTimeoutError::from),
        };
        let is_open = received != Err(RecvTimeoutError::Disconnected);
        let Some(dir) = dir.upgrade().filter(|_| is_open) else { return };

        let now = Instant::now();
        is_due = match run_cycle(&dir, now - std::mem::replace(&mut last_cycle, now)) {
            Ok(is_due) => is_due,
            Err(LogError::Full(_)) => true,
            // The directory is offline, and has said why.
            Err(_) => return,
        };
    }
}
