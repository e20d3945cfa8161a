//! How many descriptors are in use: connections are refused while logs still have some to open. Out
//! of them a broker could neither write nor recover.

use std::os::fd::{AsFd, AsRawFd as _};

use rustix::process::{Resource, getrlimit};

use crate::base::limits::{descriptors_for_clients, descriptors_for_nodes};

/// Descriptors of this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Descriptors {
    /// How many are open.
    pub open: u64,
    /// How many there may be (`ulimit -n`).
    pub limit: u64,
}

impl Descriptors {
    /// What the number of `newest`, which was opened just now, reveals: the system gives the lowest
    /// that is free.
    #[must_use]
    pub fn by(newest: &impl AsFd) -> Self {
        let number = u64::try_from(newest.as_fd().as_raw_fd()).unwrap_or(0);
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        Self { open: number.saturating_add(1), limit }
    }

    /// Whether another client would take what logs and other nodes need.
    #[must_use]
    pub(crate) fn too_few_for_clients(self) -> bool {
        self.open > descriptors_for_clients(self.limit)
    }

    /// Whether another node would take what logs need.
    #[must_use]
    pub fn too_few_for_nodes(self) -> bool {
        self.open > descriptors_for_nodes(self.limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::limits::open_log_files_max;

    #[test]
    fn logs_and_nodes_have_a_share_that_no_client_takes() {
        for limit in [128, 200, 256, 1024, 65_536, 1 << 30] {
            let (clients, nodes) = (descriptors_for_clients(limit), descriptors_for_nodes(limit));
            assert!(clients >= limit / 2 && clients < nodes, "{limit}: {clients} {nodes}");
            assert!(nodes + open_log_files_max(limit) < limit, "{limit}");
            assert!(Descriptors { open: clients + 1, limit }.too_few_for_clients());
            assert!(!Descriptors { open: clients + 1, limit }.too_few_for_nodes());
        }
    }
}
