//! Segments that Aiven's plug-in has uploaded: its manifest (`SegmentManifestV1`), and a layout
//! from Kafka's indexes.

use std::{collections::BTreeMap, ops::Range};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Buf as _;
use serde::Deserialize;

use super::build::{CHUNK_BYTES, open_from};
use crate::{
    base::{LeaderEpoch, Offset},
    log::{checkpoint, producers::snapshot},
    pb::tier::{Abort, Chunk, Epoch, Extent, Layout},
    record::compress::{Codec, Scratch, decompress},
};

/// Kafka's limit for a segment, and so for all that describes one.
const BYTES_MAX: u64 = i32::MAX as u64;
/// The largest table of compressed chunks, or of leader epochs.
const TABLE_BYTES_MAX: usize = 64 << 20;
const ABORT_BYTES: usize = 34;

#[derive(Debug, Clone, Copy, Deserialize)]
struct Part {
    position: u32,
    size: u32,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Parts {
    offset: Part,
    timestamp: Part,
    producer_snapshot: Part,
    leader_epoch: Option<Part>,
    transaction: Option<Part>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ChunkIndex {
    original_chunk_size: u32,
    original_file_size: u32,
    transformed_chunk_size: Option<u32>,
    final_transformed_chunk_size: Option<u32>,
    transformed_chunks: Option<String>,
}

/// What Kafka knew of a segment.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Described {
    /// Its base offset.
    pub start_offset: Offset,
    /// Inclusive.
    pub end_offset: Offset,
    /// Its highest timestamp.
    pub max_timestamp_ms: i64,
    /// When it was uploaded.
    pub event_timestamp_ms: i64,
    /// Its epochs, and where they begin.
    pub segment_leader_epochs: BTreeMap<LeaderEpoch, Offset>,
}

/// An `.rsm-manifest` object.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    version: String,
    chunk_index: ChunkIndex,
    segment_indexes: Parts,
    compression: bool,
    encryption: Option<serde_json::Value>,
    /// See [`Described`].
    pub remote_log_segment_metadata: Described,
}

/// Where the zstd frames of a compressed segment are.
#[derive(Debug, Clone)]
pub struct Frames {
    /// Of each but the last, decompressed.
    bytes: u64,
    /// Where each begins, and the last one ends.
    bounds: Vec<u64>,
}

impl Frames {
    fn covering(&self, extent: Extent) -> Option<&[u64]> {
        let (first, end) =
            (extent.position / self.bytes, (extent.position + extent.length).div_ceil(self.bytes));
        self.bounds.get(usize::try_from(first).ok()?..=usize::try_from(end).ok()?)
    }

    /// The part of the object that has `extent`.
    #[must_use]
    pub fn range(&self, extent: Extent) -> Option<Range<u64>> {
        let bounds = self.covering(extent)?;
        Some(*bounds.first()?..*bounds.last()?)
    }

    /// `extent`, from the content of [`Frames::range`].
    #[must_use]
    pub fn decompress(&self, extent: Extent, mut content: &[u8]) -> Option<Vec<u8>> {
        let (mut out, mut scratch) = (Vec::new(), Scratch::default());
        for pair in self.covering(extent)?.windows(2) {
            let frame = content.split_off(..usize::try_from(pair[1] - pair[0]).ok()?)?;
            out.extend_from_slice(
                &decompress(Codec::Zstd, frame, self.bytes as usize, &mut scratch).ok()?,
            );
        }
        let from = (extent.position % self.bytes) as usize;
        Some(out.get(from..from + extent.length as usize)?.to_vec())
    }
}

/// `ChunkSizesBinaryCodec`.
fn frame_sizes(text: &str) -> Option<Vec<u64>> {
    let packed = STANDARD.decode(text).ok()?;
    let table = decompress(Codec::Zstd, &packed, TABLE_BYTES_MAX, &mut Scratch::default()).ok()?;
    let (mut rest, mut sizes) = (&table[..], Vec::new());
    let count = rest.try_get_u32().ok()?;
    if count > 1 {
        let (base, width) =
            (rest.try_get_u32().ok()?, rest.try_get_u8().ok().filter(|w| (1..=4).contains(w))?);
        for _ in 1..count {
            sizes.push(u64::from(base) + rest.try_get_uint(width.into()).ok()?);
        }
    }
    sizes.extend((count > 0).then(|| rest.try_get_u32().map(u64::from)).transpose().ok()?);
    Some(sizes)
}

/// The epochs of a log up to the end of a segment, from its [`Manifest::epochs_range`].
pub(super) fn parse_epochs(content: &[u8]) -> Option<Vec<Epoch>> {
    let entry = |(_, line): (usize, &str)| {
        let (epoch, start) = line.split_once(' ')?;
        Some(Epoch { epoch: epoch.parse().ok()?, start: start.parse().ok()? })
    };
    let lines = checkpoint::lines(str::from_utf8(content).ok()?).ok()?;
    let epochs: Vec<_> = lines.into_iter().map(entry).collect::<Option<_>>()?;
    epochs.is_sorted_by(|a, b| a.epoch < b.epoch && a.start <= b.start).then_some(epochs)
}

impl Manifest {
    /// # Errors
    /// Why it cannot be used.
    pub fn parse(content: &[u8]) -> Result<Self, String> {
        let m: Self = serde_json::from_slice(content)
            .map_err(|e| format!("it is no manifest of the kafka format: {e}"))?;
        let (d, index) = (&m.remote_log_segment_metadata, &m.chunk_index);
        if m.encryption.is_some() {
            Err("the segment is encrypted, which is not supported".to_owned())
        } else if m.version != "1" {
            Err(format!("its version is {:?}, and only 1 is supported", m.version))
        } else if !(0..=d.end_offset).contains(&d.start_offset)
            || d.end_offset >= Offset::MAX / 2
            || index.original_chunk_size == 0
            || u64::from(index.original_chunk_size.max(index.original_file_size)) > BYTES_MAX
        {
            Err("its offsets or sizes are out of range".to_owned())
        } else {
            Ok(m)
        }
    }

    /// Of the segment's batches.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.chunk_index.original_file_size.into()
    }

    /// Where the plug-in's indexes end in the `.indexes` object.
    pub(super) fn indexes_end(&self) -> u64 {
        let p = &self.segment_indexes;
        let all = [p.offset, p.timestamp, p.producer_snapshot].into_iter();
        let all = all.chain(p.leader_epoch).chain(p.transaction);
        all.map(|part| u64::from(part.position) + u64::from(part.size)).max().unwrap_or(0)
    }

    /// The part of the `.indexes` object that has the leader epochs.
    pub(super) fn epochs_range(&self) -> Option<Range<u64>> {
        let Part { position, size } = self.segment_indexes.leader_epoch?;
        let is_valid = (1..=TABLE_BYTES_MAX).contains(&(size as usize));
        is_valid.then(|| position.into()..u64::from(position) + u64::from(size))
    }

    /// `None` if the segment is stored as it is.
    ///
    /// # Errors
    /// The table is corrupt.
    pub fn frames(&self) -> Result<Option<Frames>, String> {
        if !self.compression {
            return Ok(None);
        }
        let index = &self.chunk_index;
        let bytes = u64::from(index.original_chunk_size);
        let count = self.bytes().div_ceil(bytes) as usize;
        let fixed = || {
            let (each, last) =
                index.transformed_chunk_size.zip(index.final_transformed_chunk_size)?;
            let all = std::iter::repeat_n(each, count.saturating_sub(1).min(TABLE_BYTES_MAX / 8));
            Some(all.chain([last]).map(u64::from).collect())
        };
        let sizes = index.transformed_chunks.as_deref().map_or_else(fixed, frame_sizes);
        let sizes =
            sizes.filter(|sizes| sizes.len() == count).ok_or("its chunk index is corrupt")?;
        let mut bounds = vec![0];
        sizes.iter().for_each(|size| bounds.push(bounds[bounds.len() - 1] + size));
        Ok(Some(Frames { bytes, bounds }))
    }

    /// The layout, and the first offset of any transaction that is open at the segment's end.
    ///
    /// # Errors
    /// What is wrong with the `.indexes` object.
    pub fn layout(&self, indexes: &[u8]) -> Result<(Layout, Offset), String> {
        let part = |p: Part| {
            let (from, size) = (p.position as usize, p.size as usize);
            indexes.get(from..from + size).ok_or("it is truncated")
        };
        let (parts, d) = (&self.segment_indexes, &self.remote_log_segment_metadata);
        let mut starts = vec![(d.start_offset, 0)];
        for mut entry in part(parts.offset)?.as_chunks::<8>().0.iter().map(|entry| &entry[..]) {
            let (offset, position) =
                (d.start_offset + i64::from(entry.get_u32()), u64::from(entry.get_u32()));
            let last = starts[starts.len() - 1];
            // A little less than a fetch takes, as the next entry comes some batches later.
            if offset > last.0
                && (last.1 + CHUNK_BYTES as u64 / 8 * 7..self.bytes()).contains(&position)
            {
                starts.push((offset, position));
            }
        }
        let time =
            |mut entry: &[u8]| (entry.get_i64(), d.start_offset + i64::from(entry.get_u32()));
        let mut times =
            part(parts.timestamp)?.as_chunks::<12>().0.iter().map(|entry| time(entry)).peekable();
        let ends = starts.iter().skip(1).copied().chain([(Offset::MAX, self.bytes())]);
        let chunks = starts.iter().zip(ends).map(|((offset, position), (next, end))| {
            // An entry has the highest timestamp up to its offset.
            while times.next_if(|(_, at)| *at < next).is_some() {}
            let max_timestamp =
                times.peek().map_or(d.max_timestamp_ms, |(timestamp, _)| *timestamp);
            let extent = Some(Extent { position: *position, length: end - position, crc: 0 });
            Chunk { offset: *offset, extent, max_timestamp }
        });
        let chunks = chunks.collect();
        let entries = parts.transaction.map(part).transpose()?.unwrap_or_default();
        let abort = |mut entry: &[u8]| {
            let (version, [producer_id, first_offset, last_offset, last_stable_offset]) =
                (entry.try_get_i16().ok()?, [(); 4].map(|()| entry.try_get_i64().unwrap_or(-1)));
            let is_valid =
                version == 0 && (0..last_offset).contains(&first_offset) && last_stable_offset >= 0;
            is_valid.then_some(Abort { producer_id, first_offset, last_offset, last_stable_offset })
        };
        let aborts = entries.chunks(ABORT_BYTES).map(abort).collect::<Option<_>>();
        let aborts = aborts.ok_or("its transaction index is corrupt")?;
        let content = part(parts.producer_snapshot)?;
        let producers = snapshot::decode(content).ok_or("its producer snapshot is corrupt")?;
        let open_from = open_from(&producers);
        let (position, crc) =
            (parts.producer_snapshot.position.into(), crate::record::batch::crc32c(content));
        let snapshot = Some(Extent { position, length: content.len() as u64, crc });
        Ok((Layout { chunks, aborts, snapshot, open_from: Some(open_from) }, open_from))
    }
}
