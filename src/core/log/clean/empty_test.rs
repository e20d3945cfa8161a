//! Batches without records: replicas get all of them, consumers only one that nothing follows.

use super::clean_test::{clean, compacting, opts};
use crate::{
    base::Offset,
    log::{
        Cursor, Log, Origin, ReadLimits,
        fixture::{at, new_log, sim},
    },
    record::{BatchBuilder, BatchHeader, batch::batches},
};

/// Each key by a producer of its own, whose last batch stays as a header. `|` ends a segment.
fn cleaned(keys: &str) -> Log {
    let mut log = new_log(&sim(1), &compacting());
    for (producer, key) in (0..).zip(keys.bytes().chain(*b"|")) {
        if key == b'|' {
            log.roll(log.log_end_offset(), at(1)).unwrap();
            continue;
        }
        let mut batch = BatchBuilder::default().producer(producer, 0, 0).leader_epoch(1);
        batch.append(1, Some(&[key]), Some(&[0; 200]), &[]).unwrap();
        let bytes = batch.finish();
        let header = BatchHeader::read(&bytes).unwrap();
        log.append_leader(&bytes, &header, 1, Origin::Client(None), at(1)).unwrap();
    }
    clean(log, opts(1)).0
}

/// The responses of a consumer that reads up to `upper`: base offset and records of each batch.
fn consume(log: &mut Log, upper: Offset, max_bytes: usize) -> Vec<Vec<(Offset, i32)>> {
    let (mut responses, mut from) = (Vec::new(), 0);
    while from < upper {
        let limits = ReadLimits::new(upper, max_bytes, true, true).skipping_empty(true);
        let read = Cursor::default().read(log, from, limits, at(2)).unwrap();
        let mut bytes = Vec::new();
        for slice in &read.slices {
            let mut part = vec![0; slice.len];
            slice.file.read_exact_at(&mut part, slice.pos).unwrap();
            bytes.extend(part);
        }
        assert!(bytes.len() == read.bytes && read.upper > from, "no progress at {from}");
        let headers = batches(&bytes).map(|batch| batch.unwrap().0);
        responses.push(headers.map(|h| (h.base_offset, h.records_count)).collect());
        from = read.upper;
    }
    responses
}

#[test]
fn consumers_get_no_empty_batch_before_between_or_after_records() {
    for keys in ["kkakkbkkk", "kk|akk|bkk|k", "k|k|a|k|k|b|k|k|k"] {
        for max_bytes in [1, 100, 400, 1 << 20] {
            let responses = consume(&mut cleaned(keys), 9, max_bytes);
            assert_eq!(responses.concat(), [(2, 1), (5, 1), (8, 1)], "{keys}, {max_bytes} bytes");
        }
    }
}

#[test]
fn the_last_empty_batch_moves_the_position_to_the_end() {
    for keys in ["akkk", "ak|k|k"] {
        assert_eq!(consume(&mut cleaned(keys), 3, 1 << 20), [[(0, 1)], [(2, 0)]], "{keys}");
    }
}

#[test]
fn followers_get_the_producer_state() {
    let read = cleaned("kk").read(0, 1, 1 << 20, true, at(2)).unwrap();
    assert_eq!((read.base_offset, read.bytes), (0, 61));
}
