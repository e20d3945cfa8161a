//! Offset and time indexes, checked against their log; aborted transactions; producers' state.

use std::{collections::BTreeMap, fmt::Write as _, io, path::Path, sync::Arc};

use serde_json::json;

use super::{Options, data::largest_timestamp};
use crate::{
    base::{
        Offset,
        ports::{File, Fs as _, OpenMode},
    },
    log::{
        Scanner, names,
        producers::snapshot::{self, SNAPSHOT_BYTES_MAX},
    },
    os::OsFs,
    tools::output::{self, print},
};

/// Longest index that is read: an offset index cannot have more than 2 GiB of positions.
const INDEX_BYTES_MAX: u64 = 1 << 30;
/// Bytes of a log that are read at once.
const WINDOW: usize = 64 << 10;
const OFFSET_ENTRY: usize = 8;
const TIME_ENTRY: usize = 12;
const TXN_ENTRY: usize = 34;

/// Mismatches by file, which the tool reports at the end (`TimeIndexDumpErrors`).
#[derive(Debug, Default)]
pub(super) struct Mismatches {
    /// Offsets of an offset index, each with the one that its batch ends with; -1 if there is none.
    pub(super) offsets: BTreeMap<Offset, Offset>,
    /// Timestamps of a time index, each with the one that the log has.
    pub(super) timestamps: Vec<(i64, i64)>,
    /// Timestamps that are not larger than the one before, with that one.
    pub(super) order: Vec<(i64, i64)>,
    /// Offsets of a time index that end no batch, each with the one that its batch ends with.
    pub(super) not_found: Vec<(Offset, Offset)>,
}

/// The log beside an index, and what the index begins with.
struct Segment {
    base: Offset,
    log: Arc<dyn File>,
    len: u64,
}

impl Segment {
    fn beside(path: &Path) -> io::Result<Self> {
        let bad = || io::Error::new(io::ErrorKind::InvalidInput, "the file name is not an offset");
        let name = path.file_name().and_then(|n| n.to_str()).ok_or_else(bad)?;
        let (base, _) = names::parse_file(name).ok_or_else(bad)?;
        let beside = path.with_file_name(names::file(base, names::LOG));
        let log = OsFs.open(&beside, OpenMode::Read).map_err(|e| {
            io::Error::new(e.kind(), format!("cannot open its segment {}: {e}", beside.display()))
        })?;
        let len = log.len()?;
        Ok(Self { base, log, len })
    }

    /// The first batch from `position` on that ends at `offset` or later: its last offset and its
    /// largest timestamp. `None` if there is none, or the log is damaged there.
    fn batch(&self, position: u64, offset: Offset) -> io::Result<Option<(Offset, Option<i64>)>> {
        if position >= self.len {
            return Ok(None);
        }
        let mut batches = Scanner::new(Arc::clone(&self.log), position, self.len, WINDOW);
        while let Some(Ok((at, header))) = batches.next_batch()? {
            if header.last_offset() >= offset {
                let time = largest_timestamp(&header, batches.body(at, &header)?);
                return Ok(Some((header.last_offset(), time)));
            }
        }
        Ok(None)
    }
}

/// Entries of an offset index: last offset of a batch and its position.
fn offsets(base: Offset, bytes: &[u8]) -> impl Iterator<Item = (Offset, u64)> {
    bytes.as_chunks::<OFFSET_ENTRY>().0.iter().map(move |[a, b, c, d, p @ ..]| {
        let relative = i32::from_be_bytes([*a, *b, *c, *d]);
        (base.saturating_add(relative.into()), u32::from_be_bytes(*p).into())
    })
}

/// Entries of a time index: timestamp and offset.
fn times(base: Offset, bytes: &[u8]) -> impl Iterator<Item = (i64, Offset)> {
    bytes.as_chunks::<TIME_ENTRY>().0.iter().filter_map(move |entry| {
        let (time, offset) = entry.split_first_chunk::<8>()?;
        let relative = i32::from_be_bytes(*offset.first_chunk()?);
        Some((i64::from_be_bytes(*time), base.saturating_add(relative.into())))
    })
}

/// Prints an offset index, or holds it against its log.
///
/// # Errors
/// A file cannot be read, or the index is damaged.
pub(super) fn dump_offsets(path: &Path, options: &Options) -> io::Result<Mismatches> {
    let mut out = Mismatches::default();
    let segment = Segment::beside(path)?;
    let bytes = OsFs.read(path, INDEX_BYTES_MAX)?;
    if bytes.len() < OFFSET_ENTRY {
        _ = print(&format!("{} is empty.\n", path.display()));
        return Ok(out);
    }
    let last = offsets(segment.base, &bytes).last();
    if options.sanity_only {
        return sane(path, &segment, bytes.len() % OFFSET_ENTRY, last.map(|(o, _)| o))
            .map(|()| out);
    }
    let mut text = String::new();
    for (n, (offset, position)) in offsets(segment.base, &bytes).enumerate() {
        // What was kept free for more entries has zeros.
        if offset == segment.base && n > 0 {
            break;
        }
        let found = segment.batch(position, Offset::MIN)?.map_or(-1, |(last, _)| last);
        if found != offset {
            out.offsets.insert(offset, found);
        }
        if !options.verify_only {
            text += &output::render(
                format!("offset: {offset} position: {position}\n"),
                || json!({ "type": "offsetIndex", "offset": offset, "position": position }),
            );
        }
    }
    _ = print(&text);
    Ok(out)
}

/// The startup check for whether an index has to be rebuilt (`sanityCheck`).
fn sane(path: &Path, segment: &Segment, rest: usize, last: Option<Offset>) -> io::Result<()> {
    let damaged = |why: String| Err(io::Error::new(io::ErrorKind::InvalidData, why));
    if rest != 0 {
        return damaged(format!("{rest} trailing bytes after the last entry"));
    }
    if let Some(last) = last.filter(|last| *last < segment.base) {
        return damaged(format!(
            "the last offset {last} is less than the base offset {}",
            segment.base
        ));
    }
    _ = print(&format!("{} passed sanity check.\n", path.display()));
    Ok(())
}

/// Prints a time index, or holds it against its log.
///
/// # Errors
/// A file cannot be read, or the index is damaged.
pub(super) fn dump_times(path: &Path, options: &Options) -> io::Result<Mismatches> {
    let mut out = Mismatches::default();
    let segment = Segment::beside(path)?;
    let bytes = OsFs.read(path, INDEX_BYTES_MAX)?;
    if options.sanity_only {
        let last = times(segment.base, &bytes).last().map(|(_, offset)| offset);
        return sane(path, &segment, bytes.len() % TIME_ENTRY, last).map(|()| out);
    }
    let beside = path.with_file_name(names::file(segment.base, names::INDEX));
    let index = OsFs.read(&beside, INDEX_BYTES_MAX).unwrap_or_default();
    let mut positions: Vec<_> = offsets(segment.base, &index).collect();
    // What was kept free for more entries has zeros.
    let kept = positions.iter().skip(1).position(|(offset, _)| *offset == segment.base);
    positions.truncate(kept.map_or(positions.len(), |n| n + 1));
    let (mut text, mut before) = (String::new(), -1);
    for (n, (time, offset)) in times(segment.base, &bytes).enumerate() {
        if offset == segment.base && n > 0 {
            break;
        }
        let at = positions.partition_point(|(last, _)| *last <= offset);
        let position = at.checked_sub(1).and_then(|n| positions.get(n)).map_or(0, |(_, p)| *p);
        match segment.batch(position, offset)? {
            Some((last, largest)) if last == offset => {
                if let Some(largest) = largest.filter(|largest| *largest != time) {
                    out.timestamps.push((time, largest));
                }
                if before >= time {
                    out.order.push((time, before));
                }
            }
            found => out.not_found.push((offset, found.map_or(-1, |(last, _)| last))),
        }
        if !options.verify_only {
            text += &output::render(
                format!("timestamp: {time} offset: {offset}\n"),
                || json!({ "type": "timeIndex", "timestamp": time, "offset": offset }),
            );
        }
        before = time;
    }
    _ = print(&text);
    Ok(out)
}

/// Prints the aborted transactions of a segment.
///
/// # Errors
/// The file cannot be read, or has another version.
pub(super) fn dump_transactions(path: &Path) -> io::Result<()> {
    let damaged = |why: String| Err(io::Error::new(io::ErrorKind::InvalidData, why));
    let bytes = OsFs.read(path, INDEX_BYTES_MAX)?;
    let (entries, rest) = bytes.as_chunks::<TXN_ENTRY>();
    let mut text = String::new();
    for (n, entry) in entries.iter().enumerate() {
        let (version, fields) = entry.split_at(2);
        if version != [0, 0] {
            _ = print(&text);
            return damaged(format!("position {}: unsupported entry version", n * TXN_ENTRY));
        }
        let names = ["producerId", "firstOffset", "lastOffset", "lastStableOffset"];
        let mut line = "version: 0".to_owned();
        let mut object = json!({ "type": "abortedTransaction" });
        for (name, field) in names.iter().zip(fields.as_chunks::<8>().0) {
            let value = i64::from_be_bytes(*field);
            let _ = write!(line, " {name}: {value}");
            object[name] = value.into();
        }
        text += &output::render(line + "\n", || object);
    }
    _ = print(&text);
    match rest.len() {
        0 => Ok(()),
        left => damaged(format!("the last entry is truncated: {left} of {TXN_ENTRY} bytes")),
    }
}

/// Prints what a log remembers of its producers: a line per entry, as Kafka's tool does.
///
/// # Errors
/// The file cannot be read, or is damaged.
pub(super) fn dump_producers(path: &Path) -> io::Result<()> {
    let bytes = OsFs.read(path, SNAPSHOT_BYTES_MAX)?;
    let producers = snapshot::entries(&bytes).ok_or_else(|| {
        let why = "the snapshot is truncated or has a checksum mismatch";
        io::Error::new(io::ErrorKind::InvalidData, why)
    })?;
    let mut text = String::new();
    for (id, producer) in producers {
        if output::is_json() {
            let last = producer.batches().last();
            let object = json!({
                "type": "producer", "producerId": id, "producerEpoch": producer.epoch,
                "coordinatorEpoch": producer.coordinator_epoch,
                "currentTxnFirstOffset": producer.txn_first_offset,
                "lastTimestamp": producer.last_timestamp,
                "lastSequence": last.map(|batch| batch.last_sequence),
                "lastOffset": last.map(|batch| batch.last_offset),
            });
            let _ = writeln!(text, "{object}");
            continue;
        }

        let _ = write!(
            text,
            "producerId: {id} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {} \
             lastTimestamp: {}",
            producer.epoch,
            producer.coordinator_epoch,
            // As Java prints a number that may not be there.
            producer.txn_first_offset.map_or_else(
                || "OptionalLong.empty".to_owned(),
                |offset| format!("OptionalLong[{offset}]")
            ),
            producer.last_timestamp,
        );
        if let Some(batch) = producer.batches().last() {
            let _ = write!(
                text,
                " firstSequence: {} lastSequence: {} lastOffset: {} offsetDelta: {} timestamp: {}",
                batch.first_sequence(),
                batch.last_sequence,
                batch.last_offset,
                batch.offset_delta,
                batch.timestamp,
            );
        }
        text.push('\n');
    }
    _ = print(&text);
    Ok(())
}
