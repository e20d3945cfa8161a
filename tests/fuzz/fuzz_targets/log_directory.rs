//! Any bytes as the files of a log directory: recovery and the scrub end without a panic.
//!
//! `scripts/fuzz/run log_directory`
#![no_main]

use std::{path::Path, sync::Arc};

use libfuzzer_sys::fuzz_target;
use vltava::{
    base::{Mono, Now, ports::Fs},
    log::{FileCache, LogDir, TrashMarks, integrity::scrub_offline},
    record::batch::crc32c,
    testing::fs::SimFs,
};

/// Each file, and whether it gets a valid checksum so that its parser is reached.
const FILES: [(&str, bool); 9] = [
    (".vltava_manifest", true),
    ("t-0/00000000000000000000.summary", true),
    ("t-0/00000000000000000000.corrupt", true),
    ("t-0/00000000000000000000.log", false),
    ("t-0/00000000000000000000.index", false),
    ("t-0/00000000000000000000.timeindex", false),
    ("t-0/00000000000000000000.txnindex", false),
    ("t-0/00000000000000000009.log", false),
    (".kafka_cleanshutdown", false),
];

/// A journal page with a valid checksum.
fn page(payload: &[u8]) -> Vec<u8> {
    let payload = &payload[..payload.len().min(4081)];
    let body = [&[0; 8][..], &[1], &(payload.len() as u16).to_be_bytes(), payload].concat();
    let mut page = [&crc32c(&body).to_be_bytes()[..], &body].concat();
    page.resize(4096, 0);
    page
}

/// A ring of buffered appends without a salt, whose first half has `record` with a valid check.
fn ring(record: &[u8], lanes: usize) -> Vec<u8> {
    let name = record.first_chunk().map_or(0, |length| usize::from(u16::from_be_bytes(*length)));
    let (head, batches) = record.split_at(record.len().min(name + 34));
    let check = crc32c(head).rotate_left(16) ^ crc32c(batches);
    let half = [&(record.len() as u32).to_be_bytes()[..], &check.to_be_bytes(), record].concat();

    let used = (half.len() as u64).to_be_bytes();
    let magic = if lanes == 1 { b"vltava-held-1\n\0\0" } else { b"vltava-held-2\n\0\0" };
    let mut header = [&magic[..], &[0; 8], &used, &used, &[0; 8], &lanes.to_be_bytes()].concat();
    header.resize(4096, 0);
    let unused = vec![0; half.len()];
    [header, half, unused].concat().repeat(lanes)
}

fuzz_target!(|data: &[u8]| {
    let (fs, root) = (Arc::new(SimFs::new(0)), Path::new("/data"));
    fs.create_dir_all(&root.join("t-0")).unwrap();
    for ((name, checksummed), body) in FILES.into_iter().zip(data.split(|b| *b == b'|')) {
        let head = if checksummed { format!("0 {:08x}\n", crc32c(body)) } else { String::new() };
        fs.write_atomic(&root.join(name), &[head.as_bytes(), body].concat()).unwrap();
    }
    let journal = [page(&[]), page(&[]), page(data.rsplit(|b| *b == b'|').next().unwrap())];
    fs.write_atomic(&root.join(".vltava_journal.0"), &journal.concat()).unwrap();
    fs.write_atomic(&root.join(".vltava_journal.1"), data).unwrap();
    let last = data.rsplit(|b| *b == b'|').next().unwrap();
    let held =
        if data.len().is_multiple_of(2) { ring(last, 1 + last.len() % 2) } else { last.to_vec() };
    fs.write_atomic(&root.join("vltava-held-appends"), &held).unwrap();
    _ = TrashMarks::parse(&format!("0 {:08x}\n{}", crc32c(data), String::from_utf8_lossy(data)));
    let (dir, state) = LogDir::open(fs, root, Arc::new(FileCache::new(8))).unwrap();
    let now = Now { mono: Mono(0), wall_ms: 0 };
    let _ = scrub_offline(&dir, &state, &|_| true, now, &mut |_, _| {});
});
