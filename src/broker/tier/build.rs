//! What is uploaded with a segment's batches: Kafka's five indexes, our layout, and the manifest of
//! Aiven's plug-in. They are built from the very bytes that are uploaded, which are verified.

use bytes::{BufMut as _, Bytes};
use prost::Message as _;
use serde_json::json;

use super::{list::epochs_between, names::PartitionPrefix};
use crate::{
    base::{NodeId, Offset, Uuid},
    log::{AbortEntry, ProducerEntry, checkpoint, producers},
    metadata::tiers::Summary,
    pb::tier::{Abort, Chunk, Epoch, Extent, Layout, Segment},
    record::batch::{batches, check_crc, crc32c},
};

/// A consumer with the default `max.partition.fetch.bytes` takes one chunk with each fetch.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;
/// Only Kafka reads these indexes, after a rollback. It downloads whole chunks anyway.
const INDEX_INTERVAL_BYTES: u64 = 64 << 10;
/// The unit in which the plug-in reads.
const PLUGIN_CHUNK_BYTES: u64 = 4 << 20;

/// What a log knows about the offsets `from..end`, besides their batches.
#[derive(Debug, Clone, Default)]
pub(crate) struct Facts {
    /// The first offset.
    pub from: Offset,
    /// Where a local segment ends.
    pub end: Offset,
    /// The time from which retention counts.
    pub newest_ms: i64,
    /// The epochs up to `end`, at least from `from` on.
    pub epochs: Vec<Epoch>,
    /// See `Log::abort_entries`.
    pub aborts: Vec<AbortEntry>,
    /// The producers at `end`.
    pub snapshot: Vec<u8>,
}

/// A segment whose batches are being uploaded.
#[derive(Debug)]
pub(crate) struct Builder {
    facts: Facts,
    base: Offset,
    next: Offset,
    bytes: u64,
    chunks: Vec<Chunk>,
    offset_index: Vec<u8>,
    time_index: Vec<u8>,
    indexed_at: u64,
    /// The highest timestamp with the end of its batch, and the last one in `time_index`.
    max: (i64, Offset),
    indexed_timestamp: i64,
}

/// A segment, and its objects other than the batches.
#[derive(Debug)]
pub(crate) struct Built {
    /// For the list.
    pub segment: Segment,
    /// The `.indexes` object.
    pub indexes: Bytes,
    /// The `.rsm-manifest` object.
    pub manifest: Bytes,
}

fn extent(position: usize, content: &[u8]) -> Extent {
    Extent { position: position as u64, length: content.len() as u64, crc: crc32c(content) }
}

/// The first offset of any open transaction of `producers`.
pub(super) fn open_from(producers: &[(i64, ProducerEntry)]) -> Offset {
    producers.iter().filter_map(|(_, p)| p.txn_first_offset).min().unwrap_or(Offset::MAX)
}

impl Builder {
    /// `base` is below `facts.from` only if the log starts inside a batch.
    #[must_use]
    pub(crate) const fn new(facts: Facts, base: Offset) -> Self {
        Self {
            facts,
            base,
            next: base,
            bytes: 0,
            chunks: Vec::new(),
            offset_index: Vec::new(),
            time_index: Vec::new(),
            indexed_at: 0,
            max: (-1, base),
            indexed_timestamp: -1,
        }
    }

    /// For a segment whose facts are known only after its last chunk.
    pub(crate) fn with_facts(self, facts: Facts) -> Self {
        Self { facts, ..self }
    }

    /// The offset after the last batch.
    #[must_use]
    pub(crate) const fn next_offset(&self) -> Offset {
        self.next
    }

    fn index_time(&mut self) {
        if self.max.0 > self.indexed_timestamp {
            self.indexed_timestamp = self.max.0;
            self.time_index.put_i64(self.max.0);
            self.time_index.put_u32((self.max.1 - self.base) as u32);
        }
    }

    /// Takes the next whole batches as one chunk.
    ///
    /// # Errors
    /// What is wrong with one of them.
    pub(crate) fn add(&mut self, chunk: &[u8]) -> Result<(), String> {
        let (offset, position, mut max_timestamp) = (self.next, self.bytes, -1);
        for batch in batches(chunk) {
            let at = |e| format!("the batch at offset {} is corrupt: {e}", self.next);
            let (h, content) = batch.map_err(at)?;
            check_crc(&h, content).map_err(at)?;
            if h.base_offset < self.next
                || !(h.base_offset..self.facts.end).contains(&h.last_offset())
            {
                return Err(format!("the batch after offset {} is out of order", self.next));
            }
            if h.max_timestamp > self.max.0 {
                self.max = (h.max_timestamp, h.last_offset());
            }
            if self.bytes - self.indexed_at >= INDEX_INTERVAL_BYTES {
                self.indexed_at = self.bytes;
                // A local segment has the same limits.
                self.offset_index.put_u32((h.last_offset() - self.base) as u32);
                self.offset_index.put_u32(self.bytes as u32);
                self.index_time();
            }
            max_timestamp = max_timestamp.max(h.max_timestamp);
            (self.next, self.bytes) = (h.next_offset(), self.bytes + h.size as u64);
        }
        let extent = Some(Extent { position, ..extent(0, chunk) });
        self.chunks.push(Chunk { offset, extent, max_timestamp });
        Ok(())
    }

    /// After the last chunk. `history` has the epochs of the earlier remote segments.
    #[must_use]
    pub(crate) fn finish(
        mut self,
        prefix: &PartitionPrefix,
        id: Uuid,
        history: &[Epoch],
        by: (NodeId, i64),
    ) -> Built {
        self.index_time();
        let Facts { end, newest_ms, epochs, aborts, snapshot, .. } = self.facts;
        let own = epochs_between(&epochs, self.base, end);
        let mut history = history.to_vec();
        history.extend(
            own.iter()
                .filter(|e| history.last().is_none_or(|last| e.epoch > last.epoch))
                .collect::<Vec<_>>(),
        );
        let epoch_text =
            checkpoint::text(history.iter().map(|e| format!("{} {}", e.epoch, e.start)));
        let mut txn_index = Vec::new();
        for entry in aborts.iter().filter(|[_, _, marker, _]| *marker < end) {
            txn_index.put_i16(0);
            entry.iter().for_each(|field| txn_index.put_i64(*field));
        }
        let mut indexes = Vec::new();
        let parts = [
            &self.offset_index[..],
            &self.time_index,
            &snapshot,
            epoch_text.as_bytes(),
            &txn_index,
        ];
        let extents = parts.map(|part| {
            indexes.extend_from_slice(part);
            extent(indexes.len() - part.len(), part)
        });
        let abort = |[producer_id, first_offset, last_offset, last_stable_offset]: AbortEntry| {
            Abort { producer_id, first_offset, last_offset, last_stable_offset }
        };
        let aborts = aborts.into_iter().map(abort).collect();
        let open_from = producers::snapshot::decode(&snapshot).map(|all| open_from(&all));
        let layout = Layout { chunks: self.chunks, aborts, snapshot: Some(extents[2]), open_from };
        let layout = layout.encode_to_vec();
        let summary =
            Summary { end, bytes: self.bytes, segments: 1, max_timestamp: self.max.0, newest_ms };
        let segment = Segment {
            base: self.base,
            id: id.to_string(),
            summary: Some(summary),
            layout: Some(extent(indexes.len(), &layout)),
            is_cut: false,
        };
        // The plug-in ignores bytes after its indexes, but fails on an unknown field in the
        // manifest.
        indexes.extend(layout);
        let [offset, timestamp, producers, epoch, txn] =
            extents.map(|e| json!({"position": e.position, "size": e.length}));
        let last_chunk = self.bytes.checked_sub(1).map_or(0, |last| last % PLUGIN_CHUNK_BYTES + 1);
        let own: serde_json::Map<_, _> =
            own.iter().map(|e| (e.epoch.to_string(), e.start.into())).collect();
        let partition = json!({"topic": prefix.topic, "partition": prefix.key.1});
        let manifest = json!({
            "version": "1",
            "chunkIndex": {
                "type": "fixed", "originalChunkSize": PLUGIN_CHUNK_BYTES,
                "originalFileSize": self.bytes,
                "transformedChunkSize": PLUGIN_CHUNK_BYTES, "finalTransformedChunkSize": last_chunk,
            },
            "segmentIndexes": {
                "offset": offset, "timestamp": timestamp, "producerSnapshot": producers,
                "leaderEpoch": epoch, "transaction": (!txn_index.is_empty()).then_some(txn),
            },
            "compression": false,
            "remoteLogSegmentMetadata": {
                "remoteLogSegmentId": {
                    "topicIdPartition": {
                        "topicId": prefix.key.0.to_string(),
                        "topicPartition": partition,
                    },
                    "id": segment.id,
                },
                "startOffset": self.base, "endOffset": end - 1, "maxTimestampMs": self.max.0,
                "brokerId": by.0.0, "eventTimestampMs": by.1, "segmentLeaderEpochs": own,
            },
        });
        Built { segment, indexes: indexes.into(), manifest: manifest.to_string().into() }
    }
}
