//! A leader that has sent its producers away.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use vltava_app::{
    base::{ErrorCode, Mono},
    record::Scratch,
    replica::{cut_off_driver::reject_waiting, isolation::note_heartbeat},
    testing::{batches::Batch, clock::SimClock},
};

use super::world::{Node, registration};

/// Far from the controller, every lease can end before it arrives.
#[test]
fn producers_may_return_after_a_heartbeat_without_a_lease() {
    let clock = Arc::new(SimClock::new(1_000_000));
    let node = Node::new(1, &clock, false);
    let slot = node.make(0);
    node.learn(&slot, &registration(1, 0));
    node.table.brokers.set_lease(Mono(0));
    let produce = || {
        let records = Bytes::from(Batch::of(1, 10, node.now().wall_ms).bytes());
        let done =
            slot.lock().produce(&records, None, true, 9, node.now(), &mut Scratch::default());
        done.map(|receipt| receipt.last_offset).map_err(|rejection| rejection.code)
    };

    assert_eq!(produce(), Ok(0));
    let _waiting = slot.lock().await_committed(0);
    clock.advance_ms(2000);
    assert_eq!(reject_waiting(&node.table, Duration::from_secs(1)), 1);
    assert_eq!(produce(), Err(ErrorCode::NotLeaderOrFollower));

    note_heartbeat(&node.table);
    assert_eq!(produce(), Ok(1));
}
