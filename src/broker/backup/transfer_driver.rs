//! Restores a tiered partition from the bucket into the bucket. It may be many times larger than
//! the disks, so its records pass through memory only.
//!
//! The elected leader cuts the loader's batches into segments, and commits a head for each. Every
//! replica then skips to the end of that head, as a new one does.
//!
//! # Invariants
//! - The head is the only progress. Any leader continues at its end, with the producer snapshot of
//!   its last segment, and the controller fences the earlier ones.
//! - A segment may end within a transaction. As in Apache Kafka's segments, an abort is indexed
//!   where its marker is, and the snapshot tells readers to look further.
//!
//! # Rejected alternatives
//! - Appending to the log and uploading from there needs a segment of each partition on every
//!   replica's disk, and stops at a transaction that is larger than the disk.
//! - A copy cannot share or clone the objects of its original: its batches get other producer ids,
//!   and the original's retention deletes them.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::sync::SemaphorePermit;

use super::{LoadError, Loader, Service, Sink, point, restore};
use crate::{
    base::{LeaderEpoch, Offset, Uuid},
    log::{LogConfig, producers::ProducerTracker},
    metadata::tiers::{Head, Key},
    net::bucket::{StoreError, UPLOAD_BYTES_MAX, Upload},
    pb::tier::{Epoch, Segment},
    record::batch::{BatchHeader, batches},
    tier::{
        Edit, NotOwner, Tier,
        build::{Builder, CHUNK_BYTES, Facts},
        names::{INDEXES, LOG, MANIFEST, PartitionPrefix},
        ownership::{Ownership, Token},
    },
};

/// A failure repeats at most so much, and other uploads wait for memory no longer than this takes.
const SEGMENT_BYTES_MAX: u64 = 128 << 20;

fn text(error: impl ToString) -> String {
    error.to_string()
}

/// A replica that is elected, and waits for its records.
pub(super) struct Elected {
    pub(super) key: Key,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) log_end: Offset,
    pub(super) config: Arc<LogConfig>,
}

/// A segment that is being uploaded.
struct OpenSegment<'a> {
    id: Uuid,
    upload: Box<dyn Upload>,
    builder: Builder,
    /// Of the batches so far. The snapshot is added at the end.
    facts: Facts,
    /// Whole batches that neither `builder` nor `upload` has yet.
    chunk: Vec<u8>,
    bytes: u64,
    memory: SemaphorePermit<'a>,
}

impl OpenSegment<'_> {
    fn add(&mut self, header: &BatchHeader, batch: &[u8]) {
        let epoch = header.partition_leader_epoch;
        if epoch > self.facts.epochs.last().map_or(-1, |last| last.epoch) {
            self.facts.epochs.push(Epoch { epoch, start: self.facts.end });
        }
        self.facts.end = header.next_offset();
        self.facts.newest_ms = self.facts.newest_ms.max(header.max_timestamp);

        self.chunk.extend_from_slice(batch);
        self.bytes += batch.len() as u64;
    }

    /// Uploads the chunk. A failure aborts the upload.
    async fn flush(mut self, tier: &Tier) -> Result<Self, String> {
        let chunk = Bytes::from(std::mem::take(&mut self.chunk));
        tier.copy_pace.take(chunk.len() as u64).await;

        let mut written = self.builder.add(&chunk);
        if written.is_ok() {
            written = self.upload.write(chunk).await.map_err(text);
        }
        if let Err(why) = written {
            tier.copies.count(None);
            self.upload.abort().await;
            return Err(why);
        }
        Ok(self)
    }
}

/// The remote log of a partition that waits for its records.
struct TierSink<'a> {
    service: &'a Service,
    replica: &'a Elected,
    is_copy: bool,
    /// As it is committed.
    head: Head,
    producers: ProducerTracker,
    /// It has a batch. `None` after a failure of this sink, which then takes nothing more.
    open: Option<OpenSegment<'a>>,
}

impl<'a> TierSink<'a> {
    fn segment_bytes(&self) -> u64 {
        self.replica.config.segment_bytes.min(SEGMENT_BYTES_MAX)
    }

    async fn begin_segment(&mut self, first: &BatchHeader) -> Result<OpenSegment<'a>, String> {
        let service = self.service;
        let tier = &service.tier;
        let permits = self.segment_bytes().min(UPLOAD_BYTES_MAX as u64) as u32;
        let memory = tier.upload_memory.acquire_many(permits).await.map_err(text)?;

        // DeleteRecords can leave the log start within a batch.
        let from = self.head.end();
        let base = first.base_offset.min(from);
        let id = tier.entropy.uuid();
        let segment = Segment { base, id: id.to_string(), ..Segment::default() };
        let name = PartitionPrefix::of(self.replica.key, &self.head).object(&segment, LOG);
        let upload = tier.store.upload(&name).await.map_err(text)?;

        Ok(OpenSegment {
            id,
            upload,
            builder: Builder::new(Facts { end: Offset::MAX, ..Facts::default() }, base),
            facts: Facts { from, end: base, newest_ms: -1, ..Facts::default() },
            chunk: Vec::new(),
            bytes: 0,
            memory,
        })
    }

    /// Completes the open segment, and commits a head that has it.
    async fn commit_segment(&mut self) -> Result<(), String> {
        let Some(open) = self.open.take() else { return Ok(()) };
        let service = self.service;
        let tier = &service.tier;
        let Elected { key, leader_epoch, .. } = *self.replica;

        let OpenSegment { id, upload, builder, mut facts, bytes, memory, .. } =
            open.flush(tier).await?;
        let finished = upload.finish().await;
        drop(memory);
        tier.copies.count(finished.is_ok().then_some(bytes));
        finished.map_err(text)?;

        let now_ms = service.now().wall_ms;
        facts.newest_ms = self.replica.config.newest_ms_of_append(facts.newest_ms, now_ms);
        let expiration_ms = self.replica.config.producer_id_expiration_ms;
        facts.snapshot = self.producers.snapshot(now_ms, expiration_ms);
        let epochs = facts.epochs.clone();

        tier.check_owner(service.host.image().tiers()).await.map_err(text)?;
        let prefix = PartitionPrefix::of(key, &self.head);
        let edit = Edit::of(tier, prefix.clone(), &self.head, leader_epoch).await;
        let mut edit = edit.map_err(text)?;
        let author = (service.table.node_id, now_ms);
        let built = builder.with_facts(facts).finish(&prefix, id, edit.epochs(), author);
        for (suffix, content) in [(INDEXES, built.indexes), (MANIFEST, built.manifest)] {
            let name = prefix.object(&built.segment, suffix);
            tier.store.put(&name, content).await.map_err(text)?;
        }

        // The leader's survey deletes the superseded lists once the partition is open.
        edit.append(self.head.end(), vec![built.segment], &epochs);
        let (head, _) = edit.finish().await.map_err(text)?;
        service.host.commit_head(key, leader_epoch, self.head.sequence, head.clone()).await?;
        self.head = head;
        Ok(())
    }

    async fn append(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), String> {
        let service = self.service;
        let bytes_max = self.segment_bytes();
        let is_full = self.open.as_ref().is_some_and(|open| {
            let exceeds_index = header.last_offset() - open.facts.from > i64::from(i32::MAX);
            exceeds_index || open.bytes + batch.len() as u64 > bytes_max
        });
        if is_full {
            self.commit_segment().await?;
        }

        let mut open = match self.open.take() {
            Some(open) => open,
            None => self.begin_segment(header).await?,
        };
        if !open.chunk.is_empty() && open.chunk.len() + batch.len() > CHUNK_BYTES {
            open = open.flush(&service.tier).await?;
        }

        open.add(header, batch);
        open.facts.aborts.extend(self.producers.apply(header, batch));
        self.open = Some(open);
        Ok(())
    }

    async fn append_all(&mut self, mut chunk: Bytes, end: Offset) -> Result<(), String> {
        let service = self.service;
        if self.is_copy {
            chunk = service.tier.offload(move || restore::with_copied_producers(&chunk)).await;
        }

        let headers: Vec<_> = batches(&chunk).map_while(Result::ok).map(|(h, _)| h).collect();
        for header in headers {
            let batch = chunk.split_to(header.size);
            if header.last_offset() >= self.head.end() && header.next_offset() <= end {
                self.append(&header, &batch).await?;
            }
        }

        let bytes = self.head.summary().bytes + self.open.as_ref().map_or(0, |open| open.bytes);
        service.memory.lock().restoring.transferred.insert(self.replica.key, bytes);
        Ok(())
    }
}

impl Sink for TierSink<'_> {
    /// Offsets without batches need no placeholder: readers of the tier skip them.
    fn take(&mut self, chunk: Bytes, offsets: Range<Offset>) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.append_all(chunk, offsets.end))
    }

    fn note_skipped(&mut self, defect: &StoreError) {
        self.service.log_skipped(self.replica.key, defect);
    }
}

impl Service {
    /// `false` if the bucket is another cluster's, and an error if only this attempt has failed.
    async fn may_upload(&self) -> Result<bool, String> {
        let image = self.host.image();
        let why = match self.tier.check_owner(image.tiers()).await {
            Ok(()) => return Ok(true),
            Err(NotOwner::Denied(why)) => why,
            Err(waiting @ NotOwner::Waiting) => return Err(waiting.to_string()),
        };

        let token = Token::parse(image.tiers().owner().map_or("", |token| token));
        let ownership = self.tier.ownership_of(token).await.map_err(text)?;
        let is_foreign =
            token.is_copy() || matches!(ownership, Ownership::Foreign | Ownership::Forked);
        if is_foreign { Ok(false) } else { Err(why) }
    }

    /// Writes the records of `loader` to the remote log of `replica`, if they belong there. Returns
    /// whether that now ends beyond the local log, which has to skip there before it opens.
    pub(super) async fn transfer(
        &self,
        replica: &Elected,
        loader: Loader<'_>,
    ) -> Result<bool, LoadError> {
        let key = replica.key;
        let is_copy = point::key_of(loader.entry) != key;
        let uploads = replica.config.tier.is_some_and(|tier| tier.copies);
        if !restore::bypasses_disks(loader.entry, is_copy, uploads && !self.tier.is_read_only())
            || replica.log_end >= point::end(loader.entry)
        {
            return Ok(false);
        }

        // With an outdated head, a segment would be uploaded only to be fenced.
        self.host.catch_up().await.map_err(LoadError::Failed)?;
        let head = self.host.image().tiers().heads().get(&key).cloned();
        let Some(head) = head else { return Ok(false) };
        if head.end() != replica.log_end {
            return Ok(head.end() > replica.log_end);
        }
        if !self.may_upload().await.map_err(LoadError::Failed)? {
            return Ok(false);
        }

        let producers = self.tier.load_producers(&PartitionPrefix::of(key, &head), &head).await?;
        let mut sink = TierSink {
            service: self,
            replica,
            is_copy,
            head: Head::clone(&head),
            producers: ProducerTracker::new(producers),
            open: None,
        };
        let loaded = loader.run(&mut sink).await;
        // Also after a failed download, so that the next attempt begins there.
        let committed = sink.commit_segment().await;
        self.memory.lock().restoring.transferred.remove(&key);

        loaded?;
        committed.map_err(LoadError::Failed)?;
        Ok(sink.head.end() > replica.log_end)
    }
}
