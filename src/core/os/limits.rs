//! What the system says of this process and machine: limits, host name.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::system;

/// Raises the soft limit of open files as far as it goes, and returns the new limit.
#[must_use]
pub fn raise_open_files() -> u64 {
    let now = getrlimit(Resource::Nofile);
    let [soft, hard] = [now.current, now.maximum].map(|limit| limit.unwrap_or(u64::MAX));
    let highest = hard.min(std::cmp::max(soft, system::OPEN_FILES_MAX));

    let wanted = Rlimit { current: (highest < u64::MAX).then_some(highest), ..now };
    let actual =
        if setrlimit(Resource::Nofile, wanted).is_ok() { wanted.current } else { now.current };
    actual.unwrap_or(1 << 20)
}

/// The name of this machine.
#[must_use]
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
