//! A corrupt base offset, which no CRC covers, where no valid batch precedes it in the walk.

use std::cell::RefCell;

use super::{
    Manifest, ScrubScope,
    integrity_test::{edit, fetch, file, start, stop},
    scrub,
};
use crate::{
    base::Offset,
    log::{
        Log, LogConfig,
        fixture::{at, new_log, sim, small},
    },
    testing::batches::Batch,
};

/// The position of the lowest byte of a batch's base offset.
const OFFSET_BYTE: usize = 7;
/// The same for its leader epoch.
const EPOCH_BYTE: usize = 15;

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

#[test]
fn a_committed_batch_behind_a_suspect_gap_survives_zeros_after_it() {
    let config = LogConfig { compact: true, ..small() };
    let fs = sim(1);
    let mut log = new_log(&fs, &config);
    for offset in [0, 1 + 512] {
        log.append_follower(&Batch::of(1, 60, 0).at(offset, 0).bytes(), 0, at(0)).unwrap();
    }
    let log = RefCell::new(log);
    let path = file(&log, 0);
    stop(log.into_inner(), false);
    edit(&fs, &path, |bytes| bytes.extend([0; 200]));

    let log = start(&fs, &LogConfig { preallocate: true, ..config });
    assert_eq!((log.borrow().corruption(), log.borrow().log_end_offset()), (vec![], 514));
}

#[test]
fn a_lower_epoch_in_its_first_batch_does_not_cut_the_active_segment() {
    let fs = sim(1);
    let mut log = new_log(&fs, &small());
    let append = |log: &mut Log, offset| {
        log.append_follower(&Batch::of(1, 60, 0).at(offset, 5).bytes(), 5, at(0)).unwrap();
    };
    append(&mut log, 0);
    let line = log.manifest_entry(1).unwrap();
    Manifest::write(&log.dir, &[(log.tp.clone(), line)], true).unwrap();
    log.close_active(at(0)).unwrap();
    (1..4).for_each(|offset| append(&mut log, offset));
    let path = file(&RefCell::new(log), 1);
    edit(&fs, &path, |bytes| bytes[EPOCH_BYTE] ^= 1);

    assert_eq!(start(&fs, &small()).borrow().log_end_offset(), 4);
}

#[test]
fn a_known_flip_in_the_last_batch_behind_a_gap_outlasts_a_crash() {
    let config = LogConfig { compact: true, ..small() };
    for bit in [4, 8, 16] {
        let fs = sim(1);
        let mut log = new_log(&fs, &config);
        log.append_follower(&Batch::of(1, 60, 0).at(0, 0).bytes(), 0, at(0)).unwrap();
        let size = log.size() as usize;
        log.append_follower(&Batch::of(1, 60, 0).at(3, 0).bytes(), 0, at(0)).unwrap();
        let log = RefCell::new(log);
        edit(&fs, &file(&log, 0), |bytes| bytes[size + OFFSET_BYTE] ^= bit);
        scrub(&log, ScrubScope::All, at(50_000), &mut |_| true).unwrap();
        stop(log.into_inner(), false);

        let log = start(&fs, &config).into_inner();

        let ranges: Vec<_> = log.corruption().iter().map(|range| range.from..range.to).collect();
        assert_eq!((ranges, log.log_end_offset()), (vec![1..4; 1], 4), "bit {bit}");
    }
}
