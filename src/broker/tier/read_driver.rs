//! Reads of remote records. They never wait: what is not in the cache is downloaded by a task of
//! its own, which outlives the fetch and then wakes the partition's readers.

use std::{io, sync::Arc};

use bytes::Bytes;
use prost::Message as _;

use super::{
    SegmentIndex, Tier,
    build::CHUNK_BYTES,
    cache::{Id, State},
    list::Summarized as _,
    names::PartitionPrefix,
};
use crate::{
    base::{
        Mutant, Offset, mutant,
        ports::{File, FileSlice},
    },
    log::{AbortedTxn, FoundBatch},
    metadata::tiers::{Head, Key, Summary},
    net::bucket::StoreError,
    pb::tier::{List, Segment},
    record::batch::batches,
    sched::{Flow, memory::RESPONSES},
};

/// Chunks that are read ahead of one reader: 100 MB/s needs ten in flight at 100 ms each.
const AHEAD_MAX: usize = 40;
/// What a list or a layout counts for until it has arrived.
const ESTIMATED_BYTES: u64 = 8 << 10;
/// In memory they take about so many times their encoded length.
const DECODED_FACTOR: u64 = 3;

#[derive(Debug, Clone)]
pub(super) enum Item {
    List(Arc<List>),
    Index(Arc<SegmentIndex>),
    /// With the number of chunks that were read ahead along with it.
    Chunk(Bytes, usize),
}

/// Why there is no result now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Miss {
    /// It is being downloaded, or waits for memory.
    Pending,
    /// Its download has just failed.
    Failed(StoreError),
}

/// Whole batches of one segment.
#[derive(Debug, Default)]
pub(crate) struct RemoteRead {
    /// Empty if the first batch does not fit, or if there is none.
    pub slices: Vec<FileSlice>,
    /// Of all slices.
    pub bytes: usize,
    /// The offset after them. Without a batch it is the remote log's end: compaction leaves gaps.
    pub next: Offset,
    /// The aborted transactions among them, if they were requested.
    pub aborted: Vec<AbortedTxn>,
    /// The markers of further ones may be in the local log.
    pub needs_local_aborts: bool,
}

/// Whether a read lists the aborted transactions.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Aborts {
    Unwanted,
    /// The caller can add those whose markers are at `local_start` or later.
    Wanted {
        local_start: Offset,
    },
}

impl Aborts {
    pub(crate) const fn new(is_wanted: bool, local_start: Offset) -> Self {
        if is_wanted { Self::Wanted { local_start } } else { Self::Unwanted }
    }
}

/// A chunk as a response's writer wants it.
#[derive(Debug)]
struct Memory(Bytes);

impl File for Memory {
    fn read_at(&self, buf: &mut [u8], pos: u64) -> io::Result<usize> {
        let rest = usize::try_from(pos).ok().and_then(|pos| self.0.get(pos..));
        io::Read::read(&mut rest.unwrap_or_default(), buf)
    }

    fn write_all_at(&self, _: &[&[u8]], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn modified_ms(&self) -> io::Result<i64> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn in_memory(&self) -> Option<&Bytes> {
        Some(&self.0)
    }
}

/// A response keeps its chunks after the cache has evicted them, so they count as its memory.
/// `None` if memory is short.
fn counted(chunk: Bytes) -> Option<Bytes> {
    let Some(flow) = Flow::current() else { return Some(chunk) };
    Some(RESPONSES.try_claim_piece(&flow, chunk.len())?.attach(chunk))
}

fn slice(chunk: &Bytes, pos: usize, len: usize) -> FileSlice {
    FileSlice { file: Arc::new(Memory(chunk.clone())), pos: pos as u64, len }
}

impl Tier {
    /// Why the last download has failed, if it was not for its object.
    pub(crate) fn read_failure(&self) -> Option<String> {
        self.failures.lock().of_requests(self.clock.now().mono)
    }

    /// The objects of a partition that readers have lately found missing or corrupt.
    pub(crate) fn bad_objects(&self, key: Key, head: &Head) -> Vec<String> {
        self.failures.lock().of_partition(key, head, self.clock.now().mono)
    }

    /// The ids of those among them that are segments.
    pub(crate) fn bad_segments(&self, key: Key) -> Vec<String> {
        self.failures.lock().names(key, self.clock.now().mono)
    }

    /// Forgets them, once the list no longer has them.
    pub(crate) fn forget_bad_objects(&self, key: Key) {
        self.failures.lock().forget(key);
    }

    fn loaded(&self, (key, id, end): (Key, Id, Offset), result: Result<Item, StoreError>) {
        let now = self.clock.now().mono;
        let sized = result.map(|item| {
            let bytes = match &item {
                Item::List(list) => list.encoded_len() as u64 * DECODED_FACTOR,
                Item::Index(index) => index.layout.encoded_len() as u64 * DECODED_FACTOR,
                Item::Chunk(chunk, _) => chunk.len() as u64,
            };
            (item, bytes)
        });
        self.fetches
            .count(sized.as_ref().ok().map(|(_, bytes)| if id.1.is_some() { *bytes } else { 0 }));
        match &sized {
            Ok(_) => self.failures.lock().succeeded(key, &id),
            Err(e) => {
                let news = self.failures.lock().failed((key, &id, end), e, now);
                news.inspect(|why| tracing::error!("Failed to read from tiered storage: {why}"));
            }
        }
        self.cache.lock().complete(id, sized, now);
        self.on_loaded.get().inspect(|wake| wake(key));
    }
}

/// The remote log of one partition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Remote<'a> {
    /// The bucket.
    pub tier: &'a Arc<Tier>,
    /// The partition.
    pub key: Key,
    /// It has segments.
    pub head: &'a Head,
}

impl Remote<'_> {
    /// `end` is the offset after the records that need the item.
    fn get<F>(
        &self,
        (id, end): (&Id, Offset),
        (bytes, is_ahead): (u64, bool),
        load: impl FnOnce(Arc<Tier>, PartitionPrefix) -> F,
    ) -> Result<Item, Miss>
    where
        F: Future<Output = Result<Item, StoreError>> + Send + 'static,
    {
        let mut cache = self.tier.cache.lock();
        match cache.get(id, self.tier.clock.now().mono) {
            Some(State::Ready(item)) => {
                if id.1.is_none() {
                    cache.release(id);
                }
                return Ok(item);
            }
            Some(State::Failed(error)) => return Err(Miss::Failed(error)),
            None if cache.admit(id.clone(), bytes, is_ahead) => drop(cache),
            Some(State::Loading) | None => return Err(Miss::Pending),
        }
        let (tier, key, id) = (Arc::clone(self.tier), self.key, id.clone());
        let loading = load(Arc::clone(&tier), PartitionPrefix::of(key, self.head));
        self.tier.runtime.spawn(async move {
            let permit = tier.downloads.acquire().await;
            let result = loading.await;
            drop(permit);
            tier.loaded((key, id, end), result);
        });
        Err(Miss::Pending)
    }

    fn list(&self, name: &str, end: Offset) -> Result<Arc<List>, Miss> {
        let load = |tier: Arc<Tier>, prefix| {
            let (name, head) = (name.to_owned(), self.head.clone());
            async move { Ok(Item::List(tier.list_or_rebuilt(&prefix, &head, &name).await?.into())) }
        };
        match self.get((&(name.to_owned(), None), end), (ESTIMATED_BYTES, false), load)? {
            Item::List(list) => Ok(list),
            _ => Err(Miss::Pending),
        }
    }

    fn index(&self, segment: &Segment) -> Result<Arc<SegmentIndex>, Miss> {
        let load = |tier: Arc<Tier>, prefix| {
            let segment = segment.clone();
            async move { Ok(Item::Index(tier.load_index(&prefix, &segment).await?.into())) }
        };
        let id = (segment.id.clone(), None);
        match self.get((&id, segment.sum().end), (ESTIMATED_BYTES, false), load)? {
            Item::Index(index) => Ok(index),
            _ => Err(Miss::Pending),
        }
    }

    /// With the number of chunks that were read `ahead` when it was first requested.
    fn chunk(
        &self,
        segment: &Segment,
        index: &Arc<SegmentIndex>,
        number: usize,
        ahead: usize,
    ) -> Result<(Bytes, usize), Miss> {
        let load = |tier: Arc<Tier>, prefix| {
            let (segment, index) = (segment.clone(), Arc::clone(index));
            async move {
                Ok(Item::Chunk(tier.load_chunk(&prefix, &segment, &index, number).await?, ahead))
            }
        };
        let bytes = index.layout.chunks[number].extent.map_or(0, |extent| extent.length);
        let id = (segment.id.clone(), Some(number));
        match self.get((&id, segment.sum().end), (bytes, ahead > 0), load)? {
            Item::Chunk(chunk, ahead) => Ok((chunk, ahead)),
            _ => Err(Miss::Pending),
        }
    }

    fn release(&self, segment: &Segment, number: usize) {
        self.tier.cache.lock().release(&(segment.id.clone(), Some(number)));
    }

    /// The first segment that reaches beyond `from` and has a timestamp of at least `timestamp`.
    fn segment(&self, from: Offset, timestamp: i64) -> Result<Option<Segment>, Miss> {
        let fits = |run: Summary| run.max_timestamp >= timestamp;
        let first_in = |list: &List| {
            let at = list.segments.partition_point(|segment| segment.sum().end <= from);
            list.segments[at..].iter().find(|segment| fits(segment.sum())).cloned()
        };
        let root = self.list(&self.head.root, self.head.end())?;
        let at = root.pages.partition_point(|page| page.sum().end <= from);
        for page in root.pages[at..].iter().filter(|page| fits(page.sum())) {
            if let Some(segment) = first_in(&*self.list(&page.name, page.sum().end)?) {
                return Ok(Some(segment));
            }
        }
        Ok(first_in(&root))
    }

    /// Downloads `count` chunks, from chunk `number` of `segment` on.
    fn read_ahead(&self, mut segment: Segment, mut number: usize, count: usize) -> Option<()> {
        let mut left = count;
        loop {
            let mut taken = segment.sum().bytes.div_ceil(CHUNK_BYTES as u64).max(1) as usize;
            if let Ok(index) = self.index(&segment) {
                let numbers = (number..index.layout.chunks.len()).take(left);
                taken = numbers.inspect(|n| _ = self.chunk(&segment, &index, *n, count)).count();
            }
            left = left.checked_sub(taken).filter(|left| *left > 0)?;
            (segment, number) = (self.segment(segment.sum().end, i64::MIN).ok()??, 0);
        }
    }

    /// Fills `out` from `segment`. Returns whether that has a batch from `from` on.
    fn read_in(
        &self,
        segment: &Segment,
        from: Offset,
        (max_bytes, at_least_one): (usize, bool),
        aborts: Aborts,
        out: &mut RemoteRead,
    ) -> Result<bool, Miss> {
        let index = self.index(segment)?;
        let chunks = &index.layout.chunks;
        let (first, mut ahead) =
            (chunks.partition_point(|c| c.offset <= from).saturating_sub(1), 0);
        let (mut unread, mut is_full) = (first, false);
        while unread < chunks.len() && !is_full && out.bytes < max_bytes.max(1) {
            let (chunk, its_ahead) = match self.chunk(segment, &index, unread, 0) {
                Err(_) if out.bytes > 0 => break,
                found => found?,
            };
            let (bytes_before, next_before) = (out.bytes, out.next);
            let (mut start, mut end) = (0, 0);
            for (h, _) in batches(&chunk)
                .map_while(Result::ok)
                .take_while(|(h, _)| h.base_offset < segment.sum().end)
            {
                if h.last_offset() < from {
                    start += h.size;
                } else if out.bytes + h.size <= max_bytes || (out.bytes == 0 && at_least_one) {
                    (out.bytes, out.next) = (out.bytes + h.size, h.next_offset());
                } else {
                    is_full = true;
                    break;
                }
                end += h.size;
            }
            if end > start {
                match counted(chunk) {
                    Some(chunk) => out.slices.push(slice(&chunk, start, end - start)),
                    None if bytes_before == 0 => return Err(Miss::Pending),
                    None => (out.bytes, out.next, is_full) = (bytes_before, next_before, true),
                }
            }
            ahead = ahead.max(its_ahead);
            if !is_full {
                unread += 1;
            }
        }

        // The chunks stay held until nothing else is missing, or that download could evict them.
        if let Aborts::Wanted { local_start } = aborts
            && out.bytes > 0
        {
            self.collect_aborts(segment.clone(), Arc::clone(&index), from, local_start, out)?;
        }
        (first..unread).for_each(|number| self.release(segment, number));

        if out.bytes > 0 {
            // It grows while a reader goes on, so that a look at one record costs little.
            self.read_ahead(segment.clone(), unread, (ahead * 4 + 4).min(AHEAD_MAX));
        }
        Ok(out.bytes > 0 || is_full)
    }

    /// Kafka indexes an abort where its marker is, which may be segments later.
    fn collect_aborts(
        &self,
        mut segment: Segment,
        mut index: Arc<SegmentIndex>,
        from: Offset,
        local_start: Offset,
        out: &mut RemoteRead,
    ) -> Result<(), Miss> {
        loop {
            let is_missed = |marker| mutant(Mutant::TierAbortMissed) && marker >= segment.sum().end;
            let among = index.layout.aborts.iter().filter(|a| {
                a.last_offset >= from && a.first_offset < out.next && !is_missed(a.last_offset)
            });
            out.aborted.extend(
                among.map(|a| AbortedTxn {
                    producer_id: a.producer_id,
                    first_offset: a.first_offset,
                }),
            );
            if index.decided_below >= out.next || mutant(Mutant::TierAbortMissed) {
                return Ok(());
            }
            let end = segment.sum().end;
            let next = self.segment(end, i64::MIN)?;
            (index, segment) = match next.map(|next| (self.index(&next), next)) {
                Some((Ok(index), next)) => (index, next),
                Some((Err(miss), _)) if miss == Miss::Pending || end < local_start => {
                    return Err(miss);
                }
                // A bad object must not stop a reader while the local log has its markers.
                Some((Err(_), _)) | None => {
                    out.needs_local_aborts = true;
                    return Ok(());
                }
            };
        }
    }

    /// Whole batches from the one that has `from` on: at most `limit.0` bytes, or with `limit.1` at
    /// least one batch.
    ///
    /// # Errors
    /// See [`Miss`].
    pub(crate) fn read(
        &self,
        from: Offset,
        limit: (usize, bool),
        aborts: Aborts,
    ) -> Result<RemoteRead, Miss> {
        let (mut out, mut at) = (RemoteRead { next: from, ..RemoteRead::default() }, from);
        if limit == (0, false) {
            return Ok(out);
        }
        while let Some(segment) = self.segment(at, i64::MIN)? {
            if self.read_in(&segment, at, limit, aborts, &mut out)? {
                return Ok(out);
            }
            at = segment.sum().end;
        }
        Ok(RemoteRead { next: at, ..out })
    }

    /// The first batch that reaches `from` and has a timestamp of at least `timestamp`.
    ///
    /// # Errors
    /// See [`Miss`].
    pub(crate) fn batch_for_timestamp(
        &self,
        timestamp: i64,
        mut from: Offset,
    ) -> Result<Option<FoundBatch>, Miss> {
        if from >= self.head.end() || self.head.summary().max_timestamp < timestamp {
            return Ok(None);
        }
        while let Some(segment) = self.segment(from, timestamp)? {
            let (index, end) = (self.index(&segment)?, segment.sum().end);
            let chunks = &index.layout.chunks;
            let first = chunks.partition_point(|c| c.offset <= from).saturating_sub(1);
            for number in (first..chunks.len()).filter(|n| chunks[*n].max_timestamp >= timestamp) {
                let ((chunk, _), mut pos) = (self.chunk(&segment, &index, number, 0)?, 0);
                self.release(&segment, number);
                for (header, _) in batches(&chunk).map_while(Result::ok) {
                    if (from..end).contains(&header.last_offset())
                        && header.max_timestamp >= timestamp
                    {
                        return Ok(Some(FoundBatch {
                            slice: slice(&chunk, pos, header.size),
                            header,
                        }));
                    }
                    pos += header.size;
                }
            }
            from = end;
        }
        Ok(None)
    }
}
