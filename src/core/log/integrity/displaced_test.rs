//! A corrupt base offset, which no CRC covers, where no valid batch precedes it in the walk.

use std::cell::RefCell;

use super::integrity_test::{edit, fetch, file, start, stop};
use crate::{
    base::Offset,
    log::fixture::{at, new_log, sim, small},
    testing::batches::Batch,
};

/// The position of the lowest byte of a batch's base offset.
const OFFSET_BYTE: usize = 7;

/// The offsets that cannot be read after `change` to a segment of 12 batches with 3 records each.
/// `change` also gets the size of a batch. All other offsets must be served as they were written.
fn unreadable_after(change: impl FnOnce(&mut Vec<u8>, usize)) -> Vec<Offset> {
    let batch = |offset: Offset| Batch::of(3, 60, 0).at(offset - offset % 3, 0).bytes();
    let fs = sim(1);
    let mut log = new_log(&fs, &small());
    for offset in (0..36).step_by(3) {
        log.append_follower(&batch(offset), 0, at(0)).unwrap();
    }
    let log = RefCell::new(log);
    let path = file(&log, 0);
    stop(log.into_inner(), true);
    edit(&fs, &path, |bytes| change(bytes, batch(0).len()));

    let log = start(&fs, &small());
    let mut unreadable = Vec::new();
    for offset in 0..36 {
        match fetch(&log, offset) {
            Some((bytes, _)) => assert_eq!(bytes[..], batch(offset)[..], "offset {offset}"),
            None => unreadable.push(offset),
        }
    }
    unreadable
}

#[test]
fn an_index_entry_does_not_confirm_a_batch_that_has_moved_to_its_last_offset() {
    for moved in 1..9_usize {
        let found = unreadable_after(|bytes, size| bytes[moved * size + OFFSET_BYTE] ^= 2);

        let first = 3 * moved as Offset;
        assert_eq!(found, Vec::from_iter(first..first + 3));
    }
}

#[test]
fn a_batch_that_has_moved_does_not_end_the_hole_before_it() {
    // The batch at offset 12 moves to 13, or the one at 15 to 14.
    for (moved, is_zeroed) in [(4_usize, false), (4, true), (5, false), (5, true)] {
        let found = unreadable_after(|bytes, size| {
            let pos = moved * size;
            match is_zeroed {
                true => bytes[pos - size..pos].fill(0),
                false => bytes[pos - 1] ^= 1,
            }
            bytes[pos + OFFSET_BYTE] ^= 1;
        });

        let first = 3 * moved as Offset;
        assert_eq!(found, Vec::from_iter(first - 3..first + 3), "zeroed: {is_zeroed}");
    }
}
