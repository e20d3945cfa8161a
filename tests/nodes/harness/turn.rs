//! How many nodes run at a time. Tests run side by side, one a core; each of them waits here until
//! there is room for its cluster, so that its nodes answer in time.

use std::{
    sync::{Condvar, Mutex},
    thread::available_parallelism,
};

const NODES_A_CORE: usize = 3;

static RUNNING: Mutex<usize> = Mutex::new(0);
static ENDED: Condvar = Condvar::new();
/// Held by the one that waits: small clusters do not overtake a large one for ever.
static NEXT: Mutex<()> = Mutex::new(());

/// Room for so many nodes, until it is dropped.
pub(crate) struct Turn(usize);

impl Turn {
    pub(crate) fn of(nodes: usize) -> Self {
        let room = NODES_A_CORE * available_parallelism().map_or(1, usize::from);
        let nodes = nodes.min(room);
        let _next = NEXT.lock().unwrap();
        let running = RUNNING.lock().unwrap();
        *ENDED.wait_while(running, |running| *running + nodes > room).unwrap() += nodes;
        Self(nodes)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        *RUNNING.lock().unwrap() -= self.0;
        ENDED.notify_all();
    }
}
