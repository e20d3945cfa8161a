//! Data logs and snapshots: a line a batch, and a line a record if requested.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    io::{self, IsTerminal as _},
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use serde_json::{Value, json};

use super::{
    Options,
    decode::{Decoded, Decoder},
};
use crate::{
    base::{Offset, ports::File},
    log::{Scanner, names},
    quorum::voters_named,
    record::{
        BatchHeader, ControlType, EndTxnMarker, Record, Records, Rules, Scratch, batch::check_crc,
        bootstrap::BOOTSTRAP_CHECKPOINT, records::section,
    },
    tools::{
        output::{self, print},
        progress::Progress,
        schema::Schema,
    },
};

/// Bytes that are read at once.
const WINDOW: usize = 1 << 20;
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// What a log has to say for itself after it was printed.
#[derive(Debug, Default)]
pub(super) struct Anomalies {
    /// Offsets that are not followed by the next one, each with the one that follows.
    pub(super) gaps: BTreeMap<Offset, Offset>,
    /// What could not be read, and where.
    pub(super) damage: Vec<String>,
}

/// Prints the log or the snapshot at `path`.
///
/// # Errors
/// The file cannot be read.
pub(super) fn dump(
    path: &Path,
    file: Arc<dyn File>,
    options: &Options,
    decoder: Decoder,
) -> io::Result<Anomalies> {
    let len = file.len()?;
    let end = options.max_bytes.map_or(len, |max| max.min(len));
    let mut batches = Scanner::new(file, 0, end, WINDOW);
    let mut out = Anomalies::default();
    let mut walk = Walk { options, decoder, last: -1, scratch: Scratch::default() };
    let mut progress = Progress::new(!io::stdout().is_terminal());
    while let Some(found) = batches.next_batch()? {
        progress.show(|| format!("{}: {} of {end} bytes", path.display(), batches.pos()));
        let (position, header) = match found {
            Ok(found) => found,
            Err(why) => {
                // A limit cuts a batch as well: that is no damage.
                if options.max_bytes.is_none() {
                    let at = batches.pos();
                    let name = path.file_name().unwrap_or_default().display();
                    _ = print(&format!("Found {} invalid bytes at the end of {name}\n", len - at));
                    out.damage.push(format!("position {at}: {why}"));
                }
                break;
            }
        };
        let batch = batches.body(position, &header)?;
        let valid = check_crc(&header, batch);
        let mut text = output::render(batch_line(&header, position, valid.is_ok()), || {
            batch_json(&header, position, valid.is_ok())
        });
        if let Err(why) = &valid {
            out.damage.push(format!("batch at position {position}: {why}"));
        }
        if options.deep
            && let Err(why) = walk.records(&header, batch, &mut text, &mut out.gaps)
        {
            out.damage.push(format!("batch at position {position}: {why}"));
        }
        _ = print(&text);
    }
    Ok(out)
}

fn batch_line(h: &BatchHeader, position: u64, is_valid: bool) -> String {
    let horizon = h.delete_horizon_ms();
    let horizon =
        horizon.map_or_else(|| "OptionalLong.empty".to_owned(), |ms| format!("OptionalLong[{ms}]"));
    format!(
        "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} \
         producerEpoch: {} partitionLeaderEpoch: {} isTransactional: {} isControl: {} \
         deleteHorizonMs: {horizon} position: {position} {}: {} size: {} magic: 2 \
         compresscodec: {} crc: {} isvalid: {is_valid}\n",
        h.base_offset,
        h.last_offset(),
        h.records_count,
        h.base_sequence,
        h.last_sequence(),
        h.producer_id,
        h.producer_epoch,
        h.partition_leader_epoch,
        h.is_transactional(),
        h.is_control(),
        stamp(h),
        h.max_timestamp,
        h.size,
        CODECS.get(usize::from(h.codec())).unwrap_or(&"unknown"),
        h.crc,
    )
}

fn batch_json(h: &BatchHeader, position: u64, is_valid: bool) -> Value {
    json!({
        "type": "batch", "position": position, "size": h.size, "count": h.records_count,
        "baseOffset": h.base_offset, "lastOffset": h.last_offset(),
        "baseSequence": h.base_sequence, "lastSequence": h.last_sequence(),
        "producerId": h.producer_id, "producerEpoch": h.producer_epoch,
        "partitionLeaderEpoch": h.partition_leader_epoch, "deleteHorizonMs": h.delete_horizon_ms(),
        "transactional": h.is_transactional(), "control": h.is_control(),
        "timestampType": stamp(h), "maxTimestamp": h.max_timestamp,
        "compression": CODECS.get(usize::from(h.codec())), "crc": h.crc, "valid": is_valid,
    })
}

/// What a batch's timestamps are.
fn stamp(header: &BatchHeader) -> &'static str {
    if header.is_log_append_time() { "LogAppendTime" } else { "CreateTime" }
}

/// The largest timestamp of a batch's records; `None` if they cannot be read.
pub(super) fn largest_timestamp(header: &BatchHeader, batch: &[u8]) -> Option<i64> {
    let mut scratch = Scratch::default();
    let section =
        section(header, batch, Rules::decompressed_bytes_for(header.size), &mut scratch).ok()?;
    let mut largest = -1;
    for record in Records::new(&section, header.records_count) {
        largest = timestamp(header, &record.ok()?).max(largest);
    }
    Some(largest)
}

fn timestamp(header: &BatchHeader, record: &Record<'_>) -> i64 {
    match header.is_log_append_time() {
        true => header.max_timestamp,
        false => header.base_timestamp.saturating_add(record.timestamp_delta),
    }
}

/// A walk over the records of all batches.
struct Walk<'a> {
    options: &'a Options,
    decoder: Decoder,
    last: Offset,
    scratch: Scratch,
}

impl Walk<'_> {
    fn records(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        out: &mut String,
        gaps: &mut BTreeMap<Offset, Offset>,
    ) -> Result<(), String> {
        let most = Rules::decompressed_bytes_for(header.size);
        let section = section(header, batch, most, &mut self.scratch);
        let section = section.map_err(|e| e.to_string())?;
        for record in Records::new(&section, header.records_count) {
            let record = record.map_err(|e| e.to_string())?;
            let offset = header.base_offset.saturating_add(record.offset_delta.into());
            if self.last.checked_add(1) != Some(offset) {
                gaps.insert(self.last, offset);
            }
            self.last = offset;
            if output::is_json() {
                let mut object = record_json(header, &record, offset);
                if self.options.print && !header.is_control() {
                    let decoded = self.decoder.decode(&record, offset);
                    object["key"] = decoded.key.into();
                    object["payloads"] = decoded.values.into();
                }
                let _ = writeln!(out, "{object}");
                continue;
            }

            let mut line = String::new();
            if !self.options.skip_record_metadata {
                line += &record_line(header, &record, offset);
                if header.is_control() {
                    line += &control(&record, batch);
                }
            }
            if self.options.print && !header.is_control() {
                content(&self.decoder.decode(&record, offset), &mut line);
            }
            *out += &line;
            out.push('\n');
        }
        Ok(())
    }
}

fn record_json(header: &BatchHeader, record: &Record<'_>, offset: Offset) -> Value {
    let keys: Value = record.headers().map(|(key, _)| String::from_utf8_lossy(key)).collect();
    let mut object = json!({
        "type": "record", "offset": offset, "timestamp": timestamp(header, record),
        "keySize": record.key.map(<[u8]>::len), "valueSize": record.value.map(<[u8]>::len),
        "headerKeys": keys,
    });

    if header.is_control() {
        object["controlType"] = record.key.and_then(ControlType::read).map(ControlType::id).into();
        if let Some(marker) = EndTxnMarker::read(record) {
            object["endTxnMarker"] = if marker.commit { "COMMIT" } else { "ABORT" }.into();
            object["coordinatorEpoch"] = marker.coordinator_epoch.into();
        }
    }
    object
}

fn record_line(header: &BatchHeader, record: &Record<'_>, offset: Offset) -> String {
    let size = |part: Option<&[u8]>| part.map_or_else(|| "-1".to_owned(), |p| p.len().to_string());
    let sequence = match header.base_sequence {
        none if none < 0 => -1,
        first => first.wrapping_add(record.offset_delta) & i32::MAX,
    };
    let keys = record.headers().map(|(key, _)| String::from_utf8_lossy(key).into_owned());
    format!(
        "| offset: {offset} {}: {} keySize: {} valueSize: {} sequence: {sequence} headerKeys: [{}]",
        stamp(header),
        timestamp(header, record),
        size(record.key),
        size(record.value),
        keys.collect::<Vec<_>>().join(","),
    )
}

/// Key and value behind what the line has already; further values each have a line.
fn content(decoded: &Decoded, line: &mut String) {
    let mut prefix = if line.is_empty() { "| " } else { " " };
    if let Some(key) = &decoded.key {
        let _ = write!(line, "{prefix}key: {key}");
        prefix = " ";
    }
    for value in &decoded.values {
        let _ = write!(line, "{prefix}payload: {value}");
        prefix = "\n| ";
    }
}

/// What a control record says. The metadata log's own are not Kafka's: of those the voters are shown.
fn control(record: &Record<'_>, batch: &[u8]) -> String {
    if let Some(marker) = EndTxnMarker::read(record) {
        let kind = if marker.commit { "COMMIT" } else { "ABORT" };
        return format!(" endTxnMarker: {kind} coordinatorEpoch: {}", marker.coordinator_epoch);
    }
    let kind = record.key.and_then(ControlType::read);
    let (number, name) = match kind {
        Some(ControlType::LeaderChange) => (2, "LeaderChange:"),
        Some(ControlType::SnapshotHeader) => (3, "SnapshotHeader"),
        Some(ControlType::SnapshotFooter) => (4, "SnapshotFooter"),
        Some(ControlType::KRaftVersion) => (5, "KRaftVersion"),
        Some(ControlType::KRaftVoters) => (6, "KRaftVoters"),
        other => {
            let id = other.map_or(-1, ControlType::id);
            return format!(" controlType: UNKNOWN({id})");
        }
    };
    let value = record.value.unwrap_or_default();
    // Kafka's begin with their version; protobuf never does with a zero.
    if let [0, version, ..] = value {
        let schema = Schema::find("control", number, "value");
        let json = schema.and_then(|s| s.json((*version).into(), value).ok());
        return format!(" {name} {}", json.unwrap_or_else(|| "?".to_owned()));
    }
    let voters = voters_named(&Bytes::copy_from_slice(batch)).ok().flatten();
    let voters = voters.map(|all| {
        let one = |(id, directory): &(_, _)| {
            format!(r#"{{"voterId":{id},"voterDirectoryId":"{directory}"}}"#)
        };
        format!(r#" {{"voters":[{}]}}"#, all.iter().map(one).collect::<Vec<_>>().join(","))
    });
    format!(" {name}{}", voters.unwrap_or_default())
}

/// The line about what a log or a snapshot begins or ends with, by its name.
///
/// # Errors
/// The name is none that Kafka gives.
pub(super) fn title(name: &str) -> Result<String, String> {
    if let Some((base, names::LOG)) = names::parse_file(name) {
        return Ok(format!("Log starting offset: {base}\n"));
    }
    if name == BOOTSTRAP_CHECKPOINT {
        return Ok("KRaft bootstrap snapshot\n".to_owned());
    }
    let place = name.split_once('.').and_then(|(stem, _)| stem.split_once('-'));
    let place = place.and_then(|(o, e)| Some((o.parse::<i64>().ok()?, e.parse::<i32>().ok()?)));
    let (offset, epoch) = place.ok_or("the file name does not contain a base offset")?;
    Ok(format!("Snapshot end offset: {offset}, epoch: {epoch}\n"))
}
