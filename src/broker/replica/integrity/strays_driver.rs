//! The strays of a partition on this broker, as the last source of a repair. They are only read.
//!
//! A stray is trusted less than a replica, as it may be of any age. It fills a range only with
//! consecutive batches, whose leader epoch the repair compares. It supplies no lost tail, which it
//! may know from before a truncation, and no whole compacted part, whose tombstones it may lack.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::{
    base::{
        Offset,
        ports::{Fs, OpenMode},
    },
    log::{
        Scanner,
        integrity::{PeerRead, Peers},
        names::{self, LeftoverKind},
    },
    record::batch::check_crc,
    replica::table::{ReplicaTable, Slot},
};

/// Bytes in one read, unless a single batch is larger.
const READ_BYTES: usize = 16 << 20;
const WINDOW_BYTES: usize = 8 << 10;
const METADATA_BYTES_MAX: u64 = 4096;

pub(super) struct Strays {
    found: Vec<(Arc<dyn Fs>, PathBuf)>,
    /// Where the lost tail of the replica begins.
    intact_end: Offset,
    is_moving: bool,
    /// The repair wanted a whole compacted part, and has ended without it.
    pub(super) has_declined: bool,
}

impl Strays {
    /// Searches the log directories that work.
    pub(super) fn find(table: &ReplicaTable, slot: &Slot, intact_end: Offset) -> Self {
        let mut found = Vec::new();
        for dir in table.dirs().iter().map(|dir| &dir.log_dir) {
            if dir.is_stalled() || dir.check().is_err() {
                continue;
            }
            for entry in dir.fs().read_dir(dir.path()).unwrap_or_default() {
                let Some((id, LeftoverKind::Stray)) = names::parse_doomed_dir(&entry.name) else {
                    continue;
                };
                let path = dir.path().join(&entry.name);
                if id.partition == slot.partition && is_of_topic(&**dir.fs(), &path, slot) {
                    found.push((Arc::clone(dir.fs()), path));
                }
            }
        }
        Self { found, intact_end, is_moving: slot.target() != slot.dir(), has_declined: false }
    }

    /// What the operator must know before any other advice.
    pub(super) fn caution(&self) -> String {
        let paths: Vec<_> = self.found.iter().map(|(_, path)| path.display().to_string()).collect();
        if self.is_moving {
            "first cancel the move to another log directory, whose future replica may have these \
             records. Otherwise: "
                .to_owned()
        } else if paths.is_empty() {
            String::new()
        } else {
            format!(
                "keep {}, and first look for these records there with `vltava dump-log`: the \
                 repair found none that provably belong to this log. Otherwise: ",
                paths.join(" and ")
            )
        }
    }
}

fn is_of_topic(fs: &dyn Fs, stray: &Path, slot: &Slot) -> bool {
    let text = fs.read(&stray.join(names::PARTITION_METADATA), METADATA_BYTES_MAX);
    text.is_ok_and(|text| {
        names::topic_id_in(&String::from_utf8_lossy(&text)) == Some(slot.topic_id)
    })
}

/// The intact batches at the start of `offsets`. If there are none, `log_start` is where to go on.
fn read_batches(fs: &dyn Fs, stray: &Path, offsets: &Range<Offset>) -> io::Result<PeerRead> {
    let entries = fs.read_dir(stray)?;
    let files = entries.iter().filter_map(|entry| names::parse_file(&entry.name));
    let bases = files.filter(|(_, suffix)| *suffix == names::LOG).map(|(base, _)| base);
    let (before, after): (Vec<Offset>, Vec<Offset>) =
        bases.partition(|base| *base <= offsets.start);

    let log_start = after.into_iter().min().unwrap_or(0);
    let mut read = PeerRead { log_start, next: offsets.start, ..PeerRead::default() };
    let Some(base) = before.into_iter().max() else { return Ok(read) };
    let file = fs.open(&stray.join(names::file(base, names::LOG)), OpenMode::Read)?;
    let len = file.len()?;

    let (mut scanner, mut records) = (Scanner::new(file, 0, len, WINDOW_BYTES), Vec::new());
    while let Some(Ok((pos, header))) = scanner.next_batch()? {
        if header.next_offset() <= read.next {
            continue;
        }
        if header.base_offset > read.next {
            read.log_start = header.base_offset;
            break;
        }
        if header.next_offset() > offsets.end || records.len() >= READ_BYTES {
            break;
        }

        let batch = scanner.body(pos, &header)?;
        if check_crc(&header, batch).is_ok() {
            records.extend_from_slice(batch);
            read.epochs.push((header.partition_leader_epoch, header.base_offset));
            read.next = header.next_offset();
        }
    }
    Ok(PeerRead { log_end: read.next, records: records.into(), ..read })
}

impl Peers for Strays {
    fn count(&self) -> usize {
        self.found.len()
    }

    fn read(&mut self, peer: usize, offsets: Range<Offset>) -> Option<PeerRead> {
        let (fs, path) = self.found.get(peer)?;
        // A repair requests an empty range before it replaces the whole compacted part.
        self.has_declined |= offsets.is_empty();
        if offsets.is_empty() || offsets.end > self.intact_end {
            return None;
        }

        read_batches(&**fs, path, &offsets)
            .inspect_err(|e| tracing::warn!("Failed to read the stray {}: {e}", path.display()))
            .ok()
    }
}
