//! What was derived across a hole is rebuilt by its repair, whichever other files were lost.

use std::path::Path;

use super::integrity_test::{assert_whole, edit, file, heal, replica, start, stop};
use crate::{
    base::ports::Fs,
    log::{fixture::small, names},
    testing::fs::SimFs,
};

fn remove_all(fs: &SimFs, suffixes: &[&str]) {
    let folder = Path::new("/data/t-0");
    for entry in fs.read_dir(folder).unwrap() {
        if suffixes.iter().any(|suffix| entry.name.ends_with(suffix)) {
            fs.remove_file(&folder.join(entry.name)).unwrap();
        }
    }
}

#[test]
fn aborts_are_indexed_again_although_the_record_of_the_hole_is_corrupt() {
    let (_, good) = replica();
    let closed_segments = good.borrow().segments.len() - 1;
    for segment in 0..closed_segments {
        let (fs, log) = replica();
        let path = file(&log, segment);
        let record =
            path.with_file_name(names::file(log.borrow().segments[segment].base, names::CORRUPT));
        stop(log.into_inner(), false);
        edit(&fs, &path, |bytes| bytes.truncate(100));
        stop(start(&fs, &small()).into_inner(), true);
        edit(&fs, &record, |bytes| bytes.truncate(5));

        let log = start(&fs, &small());
        heal(&log, &[&good]);
        assert_whole(&log, &good, &format!("segment {segment}"));
    }
}

#[test]
fn an_index_that_was_rebuilt_behind_a_hole_is_rebuilt_again() {
    let (_, good) = replica();
    let closed_segments = good.borrow().segments.len() - 1;
    for segment in 0..closed_segments - 1 {
        let (fs, log) = replica();
        let path = file(&log, segment);
        let next = log.borrow().segments[segment + 1].base;
        stop(log.into_inner(), true);
        edit(&fs, &path, |bytes| bytes.truncate(100));
        let (snapshot, summary) =
            (names::file(next, names::SNAPSHOT), names::file(next, names::SUMMARY));
        remove_all(&fs, &[&snapshot, &summary]);

        let log = start(&fs, &small());
        heal(&log, &[&good]);
        assert_whole(&log, &good, &format!("segment {segment}"));
    }
}
