//! How many nodes run at a time. Tests run side by side, one a core; each of them waits here until
//! there is room for its cluster, so that its nodes answer in time.

use std::{
    collections::HashMap,
    sync::{Condvar, LazyLock, Mutex},
    thread::{self, ThreadId, available_parallelism},
};

const NODES_A_CORE: usize = 3;

static ROOM: LazyLock<Room> =
    LazyLock::new(|| Room::new(NODES_A_CORE * available_parallelism().map_or(1, usize::from)));

#[derive(Default)]
struct Use {
    /// By the thread of each test.
    running: HashMap<ThreadId, usize>,
    /// Those of the running nodes whose test waits to start more.
    blocked: usize,
}

struct Room {
    nodes: usize,
    used: Mutex<Use>,
    ended: Condvar,
    /// Held by the one that waits: small clusters do not overtake a large one for ever.
    next: Mutex<()>,
}

impl Room {
    fn new(nodes: usize) -> Self {
        Self { nodes, used: Mutex::default(), ended: Condvar::new(), next: Mutex::new(()) }
    }

    /// A test that starts a second cluster keeps its first. So it must not queue behind a test that
    /// waits for that room, and goes on once no other test would end a node.
    fn enter(&'static self, nodes: usize) -> Turn {
        let test = thread::current().id();
        let own = self.used.lock().unwrap().running.get(&test).copied().unwrap_or(0);
        let _next = (own == 0).then(|| self.next.lock().unwrap());

        let mut used = self.used.lock().unwrap();
        used.blocked += own;
        let must_wait = |used: &mut Use| {
            let running: usize = used.running.values().sum();
            let can_end = if own == 0 { running } else { running.saturating_sub(used.blocked) };
            running + nodes > self.nodes && can_end > 0
        };
        let mut used = self.ended.wait_while(used, must_wait).unwrap();

        used.blocked -= own;
        *used.running.entry(test).or_default() += nodes;
        Turn { room: self, test, nodes }
    }
}

/// Room for so many nodes, until it is dropped.
pub(crate) struct Turn {
    room: &'static Room,
    test: ThreadId,
    nodes: usize,
}

impl Turn {
    pub(crate) fn of(nodes: usize) -> Self {
        ROOM.enter(nodes)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        *self.room.used.lock().unwrap().running.entry(self.test).or_default() -= self.nodes;
        self.room.ended.notify_all();
    }
}

#[test]
fn tests_that_start_a_second_cluster_do_not_wait_for_each_other() {
    let room: &Room = Box::leak(Box::new(Room::new(6)));
    let both_run = &std::sync::Barrier::new(2);

    thread::scope(|scope| {
        for nodes in [1, 3] {
            scope.spawn(move || {
                let _first = room.enter(nodes);
                both_run.wait();
                drop(room.enter(3));
            });
        }
    });

    assert_eq!(room.used.lock().unwrap().running.values().sum::<usize>(), 0);
}
