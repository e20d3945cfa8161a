//! The CPU time of this process, and what the machine has left.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use super::system;

/// What all threads of this process have used since its start.
#[must_use]
pub fn used() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

/// What the calling thread has used since its start.
#[must_use]
pub fn used_by_thread() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// How long the machine's cores have been idle, in sum. `None` where the system does not say.
#[must_use]
pub fn idle() -> Option<Duration> {
    let line = system::read_kernel_line("/proc/stat").ok()?;

    let ticks_per_second = u32::try_from(rustix::param::clock_ticks_per_second()).ok()?;
    Duration::from_secs(idle_ticks(&line)?).checked_div(ticks_per_second)
}

/// `idle` and `iowait` in the first line of `/proc/stat`. Sandboxes such as gVisor show zeros.
fn idle_ticks(line: &str) -> Option<u64> {
    let mut fields = line.strip_prefix("cpu ")?.split_whitespace().skip(3);
    let mut next = || fields.next()?.parse::<u64>().ok();
    next()?.checked_add(next()?).filter(|ticks| *ticks > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_core_that_waits_for_a_disk_is_idle_and_zeros_are_unknown() {
        assert_eq!(idle_ticks("cpu  10 20 30 400 50 0 6 0 0 0\n"), Some(450));
        assert_eq!(idle_ticks("cpu  0 0 0 0 0 0 0 0 0 0\n"), None);
        assert_eq!(idle_ticks("cpu0 10 20 30 400 50\n"), None);
    }
}
