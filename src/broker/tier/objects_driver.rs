//! Reads objects past the cache, and verifies them.

use std::{collections::BTreeSet, ops::Range};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;

use super::{
    Tier,
    adopt::Candidate,
    build::open_from,
    foreign::{Frames, Manifest},
    list::{self, Summarized as _, is_gap, is_skipped},
    names::{self, INDEXES, LOG, MANIFEST, PartitionPrefix},
};
use crate::{
    base::{Offset, Uuid},
    log::{ProducerEntry, gate::Reason, producers::snapshot},
    metadata::tiers::{Head, Key},
    net::bucket::{StoreError, UPLOAD_BYTES_MAX},
    pb::tier::{Extent, Layout, List, Segment},
    record::batch::{batches, check_crc, crc32c},
};

/// Requests that one operation has in flight.
pub(super) const CONCURRENCY: usize = 16;
/// No part of an object is longer than Kafka's largest segment.
const EXTENT_BYTES_MAX: u64 = i32::MAX as u64;

/// A read-back has so many requests in flight, which together take half the memory of one upload.
const READ_BACK_REQUESTS: usize = 2;
const READ_BACK_BYTES: u64 = (UPLOAD_BYTES_MAX / 2 / READ_BACK_REQUESTS) as u64;

/// Groups adjacent `extents` into requests.
fn coalesce(extents: impl Iterator<Item = Extent>) -> Vec<(Range<u64>, Vec<Extent>)> {
    let mut requests: Vec<(Range<u64>, Vec<Extent>)> = Vec::new();
    for extent in extents {
        let end = extent.position.saturating_add(extent.length);
        match requests.last_mut() {
            Some((range, parts))
                if range.end == extent.position && end - range.start <= READ_BACK_BYTES =>
            {
                range.end = end;
                parts.push(extent);
            }
            _ => requests.push((extent.position..end, vec![extent])),
        }
    }
    requests
}

/// How a segment is read.
#[derive(Debug)]
pub struct SegmentIndex {
    /// Its chunks and aborted transactions.
    pub layout: Layout,
    /// Transactions that begin below this offset have their markers in the segment. A restore or
    /// an unclean election may have aborted the others since the upload.
    pub(super) decided_below: Offset,
    frames: Option<Frames>,
}

/// The newest root of a partition in the bucket.
#[derive(Debug, Default)]
pub struct Newest {
    /// The highest sequence in the name of any list.
    pub sequence: u64,
    /// Its head, but for the sequence; its list; and all its segments.
    pub found: Option<(Head, List, Vec<Segment>)>,
    /// The objects that it lacks.
    pub problems: Vec<StoreError>,
}

impl Tier {
    pub(crate) fn corrupt(&self, name: &str, why: impl ToString) -> StoreError {
        StoreError::Corrupt(self.store.url(name), why.to_string())
    }

    /// Runs work that may block, or takes long.
    pub(crate) async fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if self.settings.is_single_threaded {
            return work();
        }
        match self.runtime.spawn_blocking(work).await {
            Ok(done) => done,
            // The runtime is shutting down, and drops this task too.
            Err(_) => std::future::pending().await,
        }
    }

    async fn extent(&self, name: &str, extent: Option<Extent>) -> Result<Bytes, StoreError> {
        let extent = extent.filter(|e| e.position.max(e.length) <= EXTENT_BYTES_MAX);
        let Extent { position, length, crc } =
            extent.ok_or_else(|| self.corrupt(name, "its layout is invalid"))?;
        let content = self.store.get(name, Some(position..position + length)).await?;
        match crc32c(&content) == crc {
            true => Ok(content),
            false => Err(self.corrupt(
                name,
                format!("the checksum of {length} bytes at position {position} is wrong"),
            )),
        }
    }

    /// A root or a page.
    ///
    /// # Errors
    /// As the store's.
    pub(crate) async fn load_list(
        &self,
        prefix: &PartitionPrefix,
        name: &str,
    ) -> Result<List, StoreError> {
        let object = prefix.list(name);
        list::decode(name, &self.store.get(&object, None).await?)
            .map_err(|why| self.corrupt(&object, why))
    }

    /// The segments of `root` that reach beyond `from`.
    ///
    /// # Errors
    /// As the store's.
    pub(crate) async fn load_segments(
        &self,
        prefix: &PartitionPrefix,
        root: &List,
        from: Offset,
    ) -> Result<Vec<Segment>, StoreError> {
        let mut all = Vec::new();
        for page in root.pages.iter().filter(|page| page.sum().end > from) {
            all.extend(self.load_list(prefix, &page.name).await?.segments);
        }
        all.extend(root.segments.iter().cloned());
        all.retain(|segment| segment.sum().end > from);
        Ok(all)
    }

    pub(super) async fn load_manifest(&self, name: &str) -> Result<Manifest, StoreError> {
        Manifest::parse(&self.store.get(name, None).await?).map_err(|why| self.corrupt(name, why))
    }

    /// # Errors
    /// As the store's.
    pub async fn load_index(
        &self,
        prefix: &PartitionPrefix,
        segment: &Segment,
    ) -> Result<SegmentIndex, StoreError> {
        let name = prefix.object(segment, INDEXES);
        if is_gap(segment) {
            return Err(self.gap_error(prefix, segment));
        } else if is_skipped(segment) {
            return Ok(SegmentIndex { layout: Layout::default(), decided_below: 0, frames: None });
        } else if segment.layout.is_some() {
            let layout = Layout::decode(self.extent(&name, segment.layout).await?);
            let layout = layout.map_err(|e| self.corrupt(&name, e))?;
            let decided_below = match layout.open_from {
                _ if segment.is_cut => 0,
                Some(offset) => offset,
                None => open_from(&self.load_snapshot(&name, &layout).await?),
            };
            return Ok(SegmentIndex { layout, decided_below, frames: None });
        }
        let described = prefix.object(segment, MANIFEST);
        let (manifest, indexes) =
            futures::try_join!(self.load_manifest(&described), self.store.get(&name, None))?;
        let frames = manifest.frames().map_err(|why| self.corrupt(&described, why))?;
        let (mut layout, open_from) =
            manifest.layout(&indexes).map_err(|why| self.corrupt(&name, why))?;
        layout.aborts.retain(|abort| abort.last_offset < segment.sum().end);
        let by_markers = layout.aborts.last().map_or(0, |abort| abort.last_stable_offset);
        let decided_below = if segment.is_cut { by_markers } else { open_from };
        Ok(SegmentIndex { layout, decided_below, frames })
    }

    /// The whole, intact batches of one chunk.
    ///
    /// # Errors
    /// As the store's.
    pub async fn load_chunk(
        &self,
        prefix: &PartitionPrefix,
        segment: &Segment,
        index: &SegmentIndex,
        chunk: usize,
    ) -> Result<Bytes, StoreError> {
        let name = prefix.object(segment, LOG);
        let extent = index.layout.chunks.get(chunk).and_then(|chunk| chunk.extent);
        self.fetch_pace.take(extent.map_or(0, |extent| extent.length)).await;
        let Some(extent) = extent.filter(|_| segment.layout.is_none()) else {
            return self.extent(&name, extent).await;
        };
        let undecodable = || {
            self.corrupt(
                &name,
                format!("the chunk at position {} does not inflate", extent.position),
            )
        };
        let content = match index.frames.clone() {
            None => {
                self.store
                    .get(&name, Some(extent.position..extent.position + extent.length))
                    .await?
            }
            Some(frames) => {
                let content = self
                    .store
                    .get(&name, Some(frames.range(extent).ok_or_else(undecodable)?))
                    .await?;
                self.offload(move || frames.decompress(extent, &content))
                    .await
                    .ok_or_else(undecodable)?
                    .into()
            }
        };
        // The base offset is outside a batch's checksum. Only compaction leaves gaps, and then the
        // next batch still cannot begin before this one ends.
        let bounds = |at: usize| index.layout.chunks.get(at).map(|chunk| chunk.offset);
        let (mut next, end) = (
            segment.base,
            bounds(chunk + 1)
                .unwrap_or_else(|| if segment.is_cut { Offset::MAX } else { segment.sum().end }),
        );
        for batch in batches(&content) {
            let at = |e: &dyn std::fmt::Display| {
                self.corrupt(&name, format!("the batch after offset {next}: {e}"))
            };
            let (h, bytes) = batch.map_err(|e| at(&e))?;
            check_crc(&h, bytes).map_err(|e| at(&e))?;
            if h.base_offset < next || h.last_offset_delta < 0 || h.next_offset() > end {
                return Err(at(&"its offsets are out of order"));
            }
            next = h.next_offset();
        }
        Ok(content)
    }

    /// Verifies the chunks of `segment` that have `offsets`. It does not take the consumers' quota,
    /// which may be lower than the rate at which the disks fill.
    pub(crate) async fn read_back(
        &self,
        prefix: &PartitionPrefix,
        segment: &Segment,
        offsets: Range<Offset>,
    ) -> Result<(), StoreError> {
        let index = self.load_index(prefix, segment).await?;
        let chunks = &index.layout.chunks;
        let first = chunks.partition_point(|chunk| chunk.offset <= offsets.start).saturating_sub(1);
        let end = chunks.partition_point(|chunk| chunk.offset < offsets.end).max(first);
        let memory = segment.sum().bytes.min(UPLOAD_BYTES_MAX as u64 / 2) as u32;
        let _memory = self.read_back_memory.acquire_many(memory).await;

        // Apache Kafka's segments have checksums only in their batches, and do take the quota.
        if segment.layout.is_none() {
            for number in first..end {
                self.load_chunk(prefix, segment, &index, number).await?;
            }
            return Ok(());
        }

        let name = &prefix.object(segment, LOG);
        let requests = coalesce(chunks[first..end].iter().filter_map(|chunk| chunk.extent));
        let check =
            |(range, parts): (Range<u64>, Vec<Extent>)| self.check_extents(name, range, parts);
        stream::iter(requests).map(check).buffered(READ_BACK_REQUESTS).try_collect().await
    }

    async fn check_extents(
        &self,
        name: &str,
        range: Range<u64>,
        parts: Vec<Extent>,
    ) -> Result<(), StoreError> {
        if range.end - range.start > EXTENT_BYTES_MAX {
            return Err(self.corrupt(name, "its layout is invalid"));
        }
        let content = self.store.get(name, Some(range.clone())).await?;

        for Extent { position, length, crc } in parts {
            let rest = content.get((position - range.start) as usize..).unwrap_or_default();
            if rest.get(..length as usize).map(crc32c) != Some(crc) {
                let why = format!("the checksum of {length} bytes at position {position} is wrong");
                return Err(self.corrupt(name, why));
            }
        }
        Ok(())
    }

    async fn load_snapshot(
        &self,
        name: &str,
        layout: &Layout,
    ) -> Result<Vec<(i64, ProducerEntry)>, StoreError> {
        snapshot::decode(&self.extent(name, layout.snapshot).await?)
            .ok_or_else(|| self.corrupt(name, "its producer snapshot is corrupt"))
    }

    /// The producers at the end of `segment`.
    pub(crate) async fn producers_after(
        &self,
        prefix: &PartitionPrefix,
        segment: &Segment,
    ) -> Result<Vec<(i64, ProducerEntry)>, StoreError> {
        let index = self.load_index(prefix, segment).await?;
        self.load_snapshot(&prefix.object(segment, INDEXES), &index.layout).await
    }

    /// The producers at the end of the remote log.
    ///
    /// # Errors
    /// As the store's.
    pub async fn load_producers(
        &self,
        prefix: &PartitionPrefix,
        head: &Head,
    ) -> Result<Vec<(i64, ProducerEntry)>, StoreError> {
        let last = self.segments_of(prefix, head, head.end() - 1).await?.pop();
        // The snapshot of a cut segment is for another offset.
        match last.filter(|last| !last.is_cut) {
            Some(last) => self.producers_after(prefix, &last).await,
            None => Ok(Vec::new()),
        }
    }

    /// The segments of `prefix` that have a manifest, or the newest `count` of them.
    ///
    /// # Errors
    /// As the store's.
    pub async fn load_candidates(
        &self,
        prefix: &PartitionPrefix,
        count: usize,
    ) -> Result<Vec<Candidate>, StoreError> {
        let is_manifest =
            |name: &str| names::parse_object(name).is_some_and(|(.., suffix)| suffix == MANIFEST);
        let all = self.store.list(&prefix.segments(), &is_manifest).await?;
        let load = |name: String| async move {
            let id = names::parse_object(&name).map_or(Uuid::ZERO, |(_, id, _)| id);
            let manifest = self.load_manifest(&format!("{}/{name}", prefix.segments())).await?;
            Ok(Candidate {
                id,
                bytes: manifest.bytes(),
                described: manifest.remote_log_segment_metadata,
            })
        };
        stream::iter(all.into_iter().rev().take(count))
            .map(load)
            .buffered(CONCURRENCY)
            .try_collect()
            .await
    }

    /// Deletes lists before segments, so that no root is left that names a deleted object.
    ///
    /// # Errors
    /// A request failed.
    pub(crate) async fn delete_objects(
        &self,
        partition: &str,
        names: &[String],
        reason: Reason,
    ) -> Result<(), StoreError> {
        let Some(first) = names.first() else { return Ok(()) };
        let (count, first) = (names.len(), self.store.url(first));
        let _permit = reason.permit(&partition, format_args!("{count} objects, such as {first}"));
        let kind = |name: &String| (!name.ends_with(names::ROOT), !name.starts_with(names::LISTS));
        for phase in [(false, false), (true, false), (true, true)] {
            let some: Vec<_> = names.iter().filter(|name| kind(name) == phase).cloned().collect();
            if !some.is_empty() {
                let done = self.store.delete(some).await;
                self.deletions.count(done.as_ref().ok().map(|()| 0));
                done?;
            }
        }
        Ok(())
    }

    /// The partitions that have lists in the bucket.
    pub(crate) async fn listed_partitions(&self) -> Result<BTreeSet<Key>, StoreError> {
        let lists = self.store.list(names::LISTS, &|_| true).await?;
        Ok(lists.iter().filter_map(|name| names::key_of_list(name)).collect())
    }

    /// The objects in `prefix` that `head` does not name. Names that are not ours are left out.
    ///
    /// # Errors
    /// As the store's.
    pub async fn unlisted(
        &self,
        prefix: &PartitionPrefix,
        head: Option<&Head>,
    ) -> Result<Vec<String>, StoreError> {
        let (mut lists, mut ids) = (BTreeSet::new(), BTreeSet::<Uuid>::new());
        if let Some(head) = head.filter(|head| head.has_segments()) {
            let root = self.load_list(prefix, &head.root).await?;
            for page in &root.pages {
                let segments = self.load_list(prefix, &page.name).await?.segments;
                ids.extend(segments.iter().flat_map(|segment| segment.id.parse::<Uuid>()));
            }
            ids.extend(root.segments.iter().flat_map(|segment| segment.id.parse::<Uuid>()));
            lists.extend(root.pages.into_iter().map(|page| page.name).chain([head.root.clone()]));
        }
        let is_spare_list =
            |name: &str| names::sequence_of(name).is_some() && !lists.contains(name);
        let is_spare = |name: &str| {
            names::parse_object(name)
                .is_some_and(|(_, id, suffix)| !ids.contains(&id) || suffix.contains('#'))
        };
        let lists = self.store.list(&prefix.lists(), &is_spare_list).await?;
        let segments = self.store.list(&prefix.segments(), &is_spare).await?;
        let segments = segments.iter().map(|name| format!("{}/{name}", prefix.segments()));
        Ok(lists.iter().map(|name| prefix.list(name)).chain(segments).collect())
    }
}
