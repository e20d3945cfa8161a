//! The bytes of a `.snapshot` file (`ProducerSnapshot.json`, `ProducerStateManager.writeSnapshot`):
//! version, CRC-32C of what follows it, count, then entries of 46 bytes with one batch each.
//!
//! Kafka writes one entry per producer, so after a load it rejects a retry of the four batches
//! before the last, which is fatal for librdkafka. We write one entry per remembered batch, oldest
//! first. Kafka and Vltava up to 0.5.0 put the entries into a map in that order, and so end up with
//! the entry that they would have written. A second file was rejected: it could disagree with the
//! snapshot, and would have to follow it through every deletion, move and upload.

use std::{io, path::Path};

use super::{ProducerEntry, SeenBatch};
use crate::{
    base::ports::{Fs, OpenMode},
    record::batch::crc32c,
};

const VERSION: i16 = 1;
const HEADER_BYTES: usize = 10;
const CRC_FROM: usize = 6;
const ENTRY_BYTES: usize = 46;
/// The largest snapshot that is read: the largest that the format can describe.
pub const SNAPSHOT_BYTES_MAX: u64 = HEADER_BYTES as u64 + i32::MAX as u64 * ENTRY_BYTES as u64;

/// The bytes of a snapshot with these producers.
#[must_use]
pub fn encode<'a>(producers: impl Iterator<Item = (i64, &'a ProducerEntry)>) -> Vec<u8> {
    let mut out = vec![0; HEADER_BYTES];
    let mut count = 0i32;
    for (id, e) in producers {
        let none = SeenBatch { last_sequence: -1, last_offset: -1, offset_delta: 0, timestamp: 0 };
        let (last, earlier) = e.batches().split_last().unwrap_or((&none, &[]));
        for batch in earlier {
            // Kafka expires each entry by itself while it loads: none may outlive the last.
            let timestamp = batch.timestamp.min(e.last_timestamp);
            encode_entry(&mut out, id, e, SeenBatch { timestamp, ..*batch });
            count += 1;
        }
        encode_entry(&mut out, id, e, SeenBatch { timestamp: e.last_timestamp, ..*last });
        count += 1;
    }

    out[..2].copy_from_slice(&VERSION.to_be_bytes());
    out[CRC_FROM..HEADER_BYTES].copy_from_slice(&count.to_be_bytes());
    let crc = crc32c(&out[CRC_FROM..]);
    out[2..CRC_FROM].copy_from_slice(&crc.to_be_bytes());
    out
}

fn encode_entry(out: &mut Vec<u8>, id: i64, producer: &ProducerEntry, batch: SeenBatch) {
    out.extend_from_slice(&id.to_be_bytes());
    out.extend_from_slice(&producer.epoch.to_be_bytes());
    out.extend_from_slice(&batch.last_sequence.to_be_bytes());
    out.extend_from_slice(&batch.last_offset.to_be_bytes());
    out.extend_from_slice(&batch.offset_delta.to_be_bytes());
    out.extend_from_slice(&batch.timestamp.to_be_bytes());
    out.extend_from_slice(&producer.coordinator_epoch.to_be_bytes());
    out.extend_from_slice(&producer.txn_first_offset.unwrap_or(-1).to_be_bytes());
}

/// Reads a snapshot; `None` if it is torn, of another version or otherwise damaged.
#[must_use]
pub fn decode(bytes: &[u8]) -> Option<Vec<(i64, ProducerEntry)>> {
    let mut producers: Vec<(i64, ProducerEntry)> = Vec::new();
    for (id, entry) in entries(bytes)? {
        match producers.last_mut() {
            Some((known_id, known)) if *known_id == id => {
                known.set_epoch(entry.epoch);
                entry.batches().iter().for_each(|batch| known.push(*batch));
                *known = ProducerEntry { batches: known.batches, count: known.count, ..entry };
            }
            _ => producers.push((id, entry)),
        }
    }
    Some(producers)
}

/// As [`decode`], but entry by entry, as Kafka reads them.
#[must_use]
pub fn entries(bytes: &[u8]) -> Option<impl Iterator<Item = (i64, ProducerEntry)>> {
    let version = i16::from_be_bytes(*bytes.first_chunk()?);
    let crc = stored_crc(bytes)?;
    let count = i32::from_be_bytes(*bytes.get(CRC_FROM..)?.first_chunk()?);
    let body = bytes.get(HEADER_BYTES..)?;
    let fits = usize::try_from(count).ok()?.checked_mul(ENTRY_BYTES)? == body.len();
    if version != VERSION || !fits || crc32c(bytes.get(CRC_FROM..)?) != crc {
        return None;
    }
    Some(body.as_chunks::<ENTRY_BYTES>().0.iter().filter_map(|entry| decode_entry(entry)))
}

/// The CRC in a snapshot's header.
pub(in crate::log) fn stored_crc(bytes: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(*bytes.get(2..)?.first_chunk()?))
}

/// Reads the snapshot at `path`; `None` if it is corrupt or does not have the expected `crc`.
pub(in crate::log) fn read(
    fs: &dyn Fs,
    path: &Path,
    crc: Option<u32>,
) -> io::Result<Option<Vec<(i64, ProducerEntry)>>> {
    let file = fs.open(path, OpenMode::Read)?;
    let (len, mut count) = (file.len()?, [0; 4]);
    if len < HEADER_BYTES as u64 {
        return Ok(None);
    }
    // Nothing is allocated for a length that the header does not confirm.
    file.read_exact_at(&mut count, CRC_FROM as u64)?;
    if len != HEADER_BYTES as u64 + u64::from(u32::from_be_bytes(count)) * ENTRY_BYTES as u64 {
        return Ok(None);
    }
    let bytes = fs.read(path, len)?;
    Ok(decode(&bytes).filter(|_| crc.is_none() || crc == stored_crc(&bytes)))
}

fn decode_entry(b: &[u8]) -> Option<(i64, ProducerEntry)> {
    let i64_at = |at: usize| Some(i64::from_be_bytes(*b.get(at..)?.first_chunk()?));
    let i32_at = |at: usize| Some(i32::from_be_bytes(*b.get(at..)?.first_chunk()?));
    let epoch = i16::from_be_bytes(*b.get(8..)?.first_chunk()?);
    let timestamp = i64_at(26)?;
    let mut entry = ProducerEntry::new(epoch, i32_at(34)?, timestamp);
    entry.txn_first_offset = Some(i64_at(38)?).filter(|o| *o >= 0);
    let last_offset = i64_at(14)?;
    if last_offset >= 0 {
        let (last_sequence, offset_delta) = (i32_at(10)?, i32_at(22)?);
        entry.push(SeenBatch { last_sequence, last_offset, offset_delta, timestamp });
    }
    Some((i64_at(0)?, entry))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_kafkas() {
        let mut e = ProducerEntry::new(3, -1, 1000);
        e.push(SeenBatch { last_sequence: 9, last_offset: 99, offset_delta: 4, timestamp: 1000 });
        let bytes = encode([(7, &e)].into_iter());
        let mut want = vec![0, 1, 0, 0, 0, 0, 0, 0, 0, 1];
        want.extend([0, 0, 0, 0, 0, 0, 0, 7, 0, 3, 0, 0, 0, 9]);
        want.extend([0, 0, 0, 0, 0, 0, 0, 99, 0, 0, 0, 4]);
        want.extend([0, 0, 0, 0, 0, 0, 3, 232, 255, 255, 255, 255]);
        want.extend([255; 8]);
        let crc = crc32c(&want[6..]).to_be_bytes();
        want[2..6].copy_from_slice(&crc);
        assert_eq!(bytes, want);
        assert_eq!(decode(&bytes).unwrap(), [(7, e)]);
    }

    /// A producer in a transaction, with a batch at each of these times.
    fn producer(timestamps: &[i64]) -> ProducerEntry {
        let mut producer = ProducerEntry::new(3, 2, *timestamps.last().unwrap());
        producer.txn_first_offset = Some(0);
        for (last_sequence, &timestamp) in (0i32..).zip(timestamps) {
            let last_offset = i64::from(last_sequence);
            producer.push(SeenBatch { last_sequence, last_offset, offset_delta: 0, timestamp });
        }
        producer
    }

    #[test]
    fn every_remembered_batch_survives() {
        let all = [
            (1, producer(&[10, 20, 30, 40, 50, 60])),
            (2, ProducerEntry::new(0, 5, 1)),
            (3, producer(&[10, 20])),
        ];
        let bytes = encode(all.iter().map(|(id, producer)| (*id, producer)));
        assert_eq!(decode(&bytes).unwrap(), all);
    }

    #[test]
    fn kafka_loads_the_last_batch_or_expires_the_producer() {
        let written = producer(&[10, 90, 30]);
        let bytes = encode([(7, &written)].into_iter());
        let read: Vec<_> = entries(&bytes).unwrap().map(|(_, entry)| entry).collect();

        assert_eq!(read[2].batches(), &written.batches()[2..]);
        assert!(read.iter().map(|entry| entry.last_timestamp).eq([10, 30, 30]));
        assert!(read.iter().all(|entry| entry.txn_first_offset == Some(0)));
    }

    #[test]
    fn the_sample_of_format_12_is_read() {
        let mut in_transaction = ProducerEntry::new(3, 2, 1004);
        in_transaction.txn_first_offset = Some(100);
        for n in 0..5i32 {
            in_transaction.push(SeenBatch {
                last_sequence: 1 + 2 * n,
                last_offset: 101 + 2 * i64::from(n),
                offset_delta: 1,
                timestamp: 1000 + i64::from(n),
            });
        }
        let without_batches = ProducerEntry::new(0, 5, 2000);

        let sample = include_bytes!("../../../../tests/golden/format-12.snapshot");
        assert_eq!(decode(sample).unwrap(), [(7, in_transaction), (8, without_batches)]);
    }

    #[test]
    fn damage_is_seen() {
        let e = ProducerEntry::new(0, 5, 1);
        let good = encode([(1, &e), (2, &e)].into_iter());
        assert_eq!(decode(&good).unwrap().len(), 2);
        for cut in 0..good.len() {
            assert_eq!(decode(&good[..cut]), None, "cut at {cut}");
        }
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 0x40;
            assert_eq!(decode(&bad), None, "flipped at {at}");
        }
        let mut long = good;
        long.push(0);
        assert_eq!(decode(&long), None);
    }
}
