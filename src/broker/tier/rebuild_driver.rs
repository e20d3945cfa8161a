//! What a partition's prefixes hold: its list as far as that can be read, completed from the
//! segments (`rebuild`). Nothing here writes, so readers and read-only clusters use it too.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;

use super::{
    Newest, Tier,
    adopt::Candidate,
    edit_driver::head_of,
    foreign,
    list::{self, Summarized as _, is_gap, is_skipped},
    names::{self, INDEXES, LOG, MANIFEST, PartitionPrefix, ROOT},
    objects_driver::CONCURRENCY,
    rebuild::{self, History},
};
use crate::{
    base::{Offset, Uuid},
    metadata::tiers::{Head, Key},
    net::bucket::StoreError,
    pb::tier::{Epoch, Extent, Layout, List, Segment},
    record::batch::crc32c,
};

/// A segment's base offset and id.
pub(crate) type SegmentKey = (Offset, Uuid);

/// The key of an entry.
pub(crate) fn key_of(segment: &Segment) -> SegmentKey {
    (segment.base, segment.id.parse().unwrap_or_default())
}

const fn key_of_candidate(candidate: &Candidate) -> SegmentKey {
    (candidate.described.start_offset, candidate.id)
}

/// The objects of a partition.
#[derive(Debug)]
pub(crate) struct Inventory {
    pub(crate) prefix: PartitionPrefix,
    /// The names of its lists, in order.
    pub(crate) lists: Vec<String>,
    /// The sizes of each segment's objects, finished or not, by suffix.
    pub(crate) segments: BTreeMap<SegmentKey, BTreeMap<String, u64>>,
}

impl Inventory {
    fn size(&self, key: SegmentKey, suffix: &str) -> Option<u64> {
        self.segments.get(&key)?.get(suffix).copied()
    }

    /// Whether an upload has finished all objects of the segment.
    pub(crate) fn is_complete(&self, key: SegmentKey) -> bool {
        names::SUFFIXES.iter().all(|suffix| self.size(key, suffix).is_some())
    }

    pub(crate) fn name(&self, (base, id): SegmentKey, suffix: &str) -> String {
        self.prefix.object(&Segment { base, id: id.to_string(), ..Segment::default() }, suffix)
    }

    /// The names of the segment's objects, the manifest first: without it a half-deleted segment
    /// is not taken for a complete one.
    pub(crate) fn names(&self, key: SegmentKey) -> Vec<String> {
        let suffixes = self.segments.get(&key).into_iter().flat_map(BTreeMap::keys);
        suffixes.rev().map(|suffix| self.name(key, suffix)).collect()
    }

    /// The highest sequence in the name of any list.
    pub(crate) fn sequence(&self) -> u64 {
        self.lists.iter().filter_map(|name| names::sequence_of(name)).max().unwrap_or(0)
    }
}

/// The offsets that a list is wanted for.
#[derive(Debug, Clone)]
pub(crate) struct Wanted<'a> {
    /// The root to begin with; otherwise, or if it is lost, the newest.
    pub(crate) root: &'a str,
    /// The list has all of these, as gaps if need be.
    pub(crate) offsets: Range<Offset>,
    /// It begins no earlier than the root, and goes on as far as segments do.
    pub(crate) is_open: bool,
    /// Without a root it begins with its first segment: nobody knows where the log started.
    pub(crate) is_start_unknown: bool,
    pub(crate) history: History,
}

impl<'a> Wanted<'a> {
    /// Exactly what `head` has.
    pub(crate) fn of(head: &'a Head) -> Self {
        let offsets = head.start..head.end();
        Self {
            root: &head.root,
            offsets,
            is_open: false,
            is_start_unknown: false,
            history: History::of(head),
        }
    }
}

/// A list, and what it was made from.
#[derive(Debug)]
pub(crate) struct Found {
    /// It has no pages.
    pub(crate) list: List,
    /// The root that names exactly these segments, with its name.
    pub(crate) root: Option<(String, List)>,
    pub(crate) inventory: Inventory,
    /// Lists that cannot be read, and what the segments that were left out at the end lack.
    pub(crate) problems: Vec<StoreError>,
}

/// Fails only if a request did. A bad object becomes one of the `problems`.
fn unless_bad<T>(
    result: Result<T, StoreError>,
    problems: &mut Vec<StoreError>,
) -> Result<Option<T>, StoreError> {
    match result {
        Err(e) if e.is_request_failure() => Err(e),
        other => Ok(other.map_err(|e| problems.push(e)).ok()),
    }
}

impl Tier {
    pub(crate) async fn inventory(
        &self,
        prefix: PartitionPrefix,
        lists: Vec<String>,
    ) -> Result<Inventory, StoreError> {
        let mut segments = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (name, size) in self.store.sizes(&prefix.segments(), &|_| true).await? {
            if let Some((base, id, suffix)) = names::parse_object(&name) {
                segments.entry((base, id)).or_default().insert(suffix.to_owned(), size);
            }
        }
        Ok(Inventory { prefix, lists, segments })
    }

    pub(crate) async fn lists_of(
        &self,
        prefix: &PartitionPrefix,
    ) -> Result<Vec<String>, StoreError> {
        self.store.list(&prefix.lists(), &|name| names::sequence_of(name).is_some()).await
    }

    /// The newest root of a partition that can be read, or an empty list.
    ///
    /// # Errors
    /// A request failed.
    pub async fn newest_root(&self, key: Key) -> Result<List, StoreError> {
        let prefix = PartitionPrefix { topic: String::new(), key };
        for name in self.store.list(&prefix.lists(), &names::is_root).await?.iter().rev() {
            if let Some(root) = unless_bad(self.load_list(&prefix, name).await, &mut Vec::new())? {
                return Ok(root);
            }
        }
        Ok(List::default())
    }

    pub(super) fn gap_error(&self, prefix: &PartitionPrefix, gap: &Segment) -> StoreError {
        let (url, last) = (self.store.url(&prefix.segments()), gap.sum().end - 1);
        StoreError::Missing(format!("a segment for offsets {} to {last} in {url}", gap.base))
    }

    /// Why the records of `segment` cannot be read, as far as the names and sizes show.
    pub(crate) fn defect(&self, inventory: &Inventory, segment: &Segment) -> Option<StoreError> {
        if is_gap(segment) {
            return Some(self.gap_error(&inventory.prefix, segment));
        }
        // Only their manifests have the sizes of the plug-in's objects. Ours need no manifest.
        let least = match segment.layout {
            _ if is_skipped(segment) => return None,
            Some(at) => vec![(LOG, segment.sum().bytes), (INDEXES, at.position + at.length)],
            None => vec![(LOG, 1), (INDEXES, 1), (MANIFEST, 1)],
        };
        least.into_iter().find_map(|(suffix, least)| {
            let name = inventory.prefix.object(segment, suffix);
            match inventory.size(key_of(segment), suffix) {
                None => Some(StoreError::Missing(self.store.url(&name))),
                Some(size) => (size < least)
                    .then(|| self.corrupt(&name, format!("it is truncated to {size} bytes"))),
            }
        })
    }

    /// The segments of `keys` whose manifests can be read, each with where its indexes end.
    pub(crate) async fn describe(
        &self,
        inventory: &Inventory,
        keys: Vec<SegmentKey>,
    ) -> Result<Vec<(Candidate, u64)>, StoreError> {
        let load = |key: SegmentKey| async move {
            let manifest = self.load_manifest(&inventory.name(key, MANIFEST)).await;
            let manifest = unless_bad(manifest, &mut Vec::new())?;
            let manifest = manifest.filter(|m| m.remote_log_segment_metadata.start_offset == key.0);
            Ok(manifest.map(|manifest| {
                let (bytes, indexes_end) = (manifest.bytes(), manifest.indexes_end());
                let described = manifest.remote_log_segment_metadata;
                (Candidate { id: key.1, bytes, described }, indexes_end)
            }))
        };
        let all = stream::iter(keys).map(load).buffered(CONCURRENCY);
        Ok(all.try_collect::<Vec<_>>().await?.into_iter().flatten().collect())
    }

    /// Our own layout follows the plug-in's indexes. Without it a segment is read as one of Kafka.
    async fn with_layout(
        &self,
        inventory: &Inventory,
        segment: Segment,
        position: u64,
    ) -> Result<Segment, StoreError> {
        let size = inventory.size(key_of(&segment), INDEXES).unwrap_or(0);
        if size <= position {
            return Ok(segment);
        }
        let name = inventory.name(key_of(&segment), INDEXES);
        let read = self.store.get(&name, Some(position..size));
        let content = unless_bad(read.await, &mut Vec::new())?.unwrap_or_default();
        let is_whole = Layout::decode(content.clone()).is_ok_and(|layout| {
            let lengths = layout.chunks.iter().map(|c| c.extent.unwrap_or_default().length);
            layout.snapshot.is_some() && lengths.fold(0, u64::saturating_add) == segment.sum().bytes
        });
        let layout = Extent { position, length: size - position, crc: crc32c(&content) };
        Ok(Segment { layout: is_whole.then_some(layout), ..segment })
    }

    /// The first root that can be read, and the segments of those of its pages that can.
    async fn first_root(
        &self,
        prefix: &PartitionPrefix,
        names: Vec<&str>,
        wanted: &Wanted<'_>,
        problems: &mut Vec<StoreError>,
    ) -> Result<Option<(String, List, Vec<Segment>)>, StoreError> {
        for name in names {
            let Some(root) = unless_bad(self.load_list(prefix, name).await, problems)? else {
                continue;
            };
            if name != wanted.root && !wanted.history.has_root(&root) {
                continue;
            }
            let mut segments = Vec::new();
            for page in &root.pages {
                let page = unless_bad(self.load_list(prefix, &page.name).await, problems)?;
                segments.extend(page.unwrap_or_default().segments);
            }
            segments.extend(root.segments.iter().cloned());
            return Ok(Some((name.to_owned(), root, segments)));
        }
        Ok(None)
    }

    /// The epoch index of the latest of `all`. It is empty if it is archived, corrupt, or contradicts
    /// its manifest: it has no checksum.
    async fn epoch_index(
        &self,
        inventory: &Inventory,
        all: &[Candidate],
    ) -> Result<Vec<Epoch>, StoreError> {
        let size = |candidate| inventory.size(key_of_candidate(candidate), INDEXES);
        let Some(latest) = rebuild::latest(all.iter().filter(|c| size(c).is_some())) else {
            return Ok(Vec::new());
        };
        let name = |suffix| inventory.name(key_of_candidate(latest), suffix);

        let manifest = unless_bad(self.load_manifest(&name(MANIFEST)).await, &mut Vec::new())?;
        let range = manifest.and_then(|manifest| manifest.epochs_range());
        let Some(range) = range.filter(|range| Some(range.end) <= size(latest)) else {
            return Ok(Vec::new());
        };

        let content = match self.store.get(&name(INDEXES), Some(range)).await {
            Err(StoreError::Archived(..)) => None,
            read => unless_bad(read, &mut Vec::new())?,
        };
        let index = content.and_then(|content| foreign::parse_epochs(&content)).unwrap_or_default();
        let agrees = latest.agrees_until(&index) > latest.described.end_offset;
        Ok(if agrees { index } else { Vec::new() })
    }

    /// Adds the unlisted segments that have `offsets` which `list` lacks, and their epochs.
    async fn complete(
        &self,
        list: &mut List,
        inventory: &Inventory,
        offsets: Range<Offset>,
        listed_end: Offset,
        history: History,
    ) -> Result<(), StoreError> {
        let lacking = rebuild::uncovered(&list.segments, offsets);
        let listed: BTreeSet<_> = list.segments.iter().map(key_of).collect();
        let until = lacking.last().map_or(0, |range| range.end);
        // A manifest is written last, so its epochs count although another object is lost.
        let unlisted = inventory.segments.keys().copied().filter(|key| {
            key.0 < until && !listed.contains(key) && inventory.size(*key, MANIFEST).is_some()
        });
        let mut described = self.describe(inventory, unlisted.collect()).await?;
        described.retain(|(candidate, _)| history.has_segment(candidate));
        let positions: BTreeMap<_, _> = described.iter().map(|(c, at)| (c.id, *at)).collect();
        let mut all: Vec<_> = described.into_iter().map(|(candidate, _)| candidate).collect();
        let index = self.epoch_index(inventory, &all).await?;
        list.epochs = rebuild::history(&list.epochs, listed_end, &all, &index);
        all.retain(|candidate| inventory.is_complete(key_of_candidate(candidate)));
        let chosen: Vec<_> =
            lacking.into_iter().flat_map(|at| rebuild::cover(&all, &list.epochs, at)).collect();
        let added = stream::iter(chosen).map(|segment| {
            let position = positions.get(&key_of(&segment).1).copied().unwrap_or(u64::MAX);
            self.with_layout(inventory, segment, position)
        });
        list.segments.extend(added.buffered(CONCURRENCY).try_collect::<Vec<_>>().await?);
        list.segments.sort_by_key(|segment| segment.sum().end);
        Ok(())
    }

    /// The list of `prefix`. A root names its own prefix, so the topic there may be unknown.
    pub(crate) async fn find(
        &self,
        prefix: &PartitionPrefix,
        wanted: Wanted<'_>,
    ) -> Result<Found, StoreError> {
        let (lists, mut problems) = (self.lists_of(prefix).await?, Vec::new());
        let others = lists.iter().rev().filter(|name| names::is_root(name) && *name != wanted.root);
        let roots = Some(wanted.root).filter(|name| !name.is_empty());
        let roots = roots.into_iter().chain(others.map(String::as_str)).collect();
        let first = self.first_root(prefix, roots, &wanted, &mut problems).await?;
        let (name, root, mut listed) = first.unwrap_or_default();
        let topic = if name.is_empty() { &prefix.topic } else { &root.folder }.clone();
        let inventory = self.inventory(PartitionPrefix { topic, key: prefix.key }, lists).await?;
        let Range { mut start, end } = wanted.offsets;
        let limit = if wanted.is_open { Offset::MAX } else { end };
        if wanted.is_open {
            start = start.max(root.start);
        }
        listed.retain(|segment| segment.sum().end > start);
        let mut list = List { epochs: root.epochs.clone(), ..List::default() };
        let is_within = |segment: &&Segment| !is_gap(segment) && segment.sum().end <= limit;
        list.segments = listed.iter().filter(is_within).cloned().collect();
        let listed_end = list::total(&root).map_or(0, |all| all.end);
        self.complete(&mut list, &inventory, start..limit, listed_end, wanted.history).await?;
        // A bucket that was copied while the cluster ran can have a list without its last segment.
        while let Some(last) = list.segments.last().filter(|last| last.sum().end > end)
            && let Some(missing @ StoreError::Missing(_)) = self.defect(&inventory, last)
        {
            problems.push(missing);
            list.segments.pop();
        }
        if wanted.is_start_unknown && name.is_empty() {
            start = list.segments.first().map_or(start, |first| first.base.max(start));
        }
        let end = list.segments.last().map_or(end, |last| last.sum().end.max(end));
        let now_ms = self.clock.now().wall_ms;
        rebuild::add_gaps(&mut list.segments, start..end, now_ms, || self.entropy.uuid());
        (list.folder, list.start) = (inventory.prefix.topic.clone(), start);
        list.epochs = list::epochs_between(&list.epochs, start, end);
        let is_same = !name.is_empty() && rebuild::is_same(&listed, &list.segments);
        Ok(Found { root: is_same.then_some((name, root)), list, inventory, problems })
    }

    /// The list `name` of `head`, or all its segments in place of one that is missing or corrupt.
    pub(crate) async fn list_or_rebuilt(
        &self,
        prefix: &PartitionPrefix,
        head: &Head,
        name: &str,
    ) -> Result<List, StoreError> {
        match self.load_list(prefix, name).await {
            Err(StoreError::Missing(_) | StoreError::Corrupt(..)) => {
                Ok(self.find(prefix, Wanted::of(head)).await?.list)
            }
            loaded => loaded,
        }
    }

    /// The segments of `head` that reach beyond `from`.
    ///
    /// # Errors
    /// A request failed.
    pub async fn segments_of(
        &self,
        prefix: &PartitionPrefix,
        head: &Head,
        from: Offset,
    ) -> Result<Vec<Segment>, StoreError> {
        if !head.has_segments() {
            return Ok(Vec::new());
        }
        let root = self.list_or_rebuilt(prefix, head, &head.root).await?;
        let mut segments = match self.load_segments(prefix, &root, from).await {
            Err(StoreError::Missing(_) | StoreError::Corrupt(..)) => {
                self.find(prefix, Wanted::of(head)).await?.list.segments
            }
            loaded => loaded?,
        };
        segments.retain(|segment| segment.sum().end > from);
        Ok(segments)
    }

    /// For when the metadata does not know. Every complete segment has only committed records,
    /// whether or not a head has named it.
    ///
    /// # Errors
    /// A request failed.
    pub async fn newest(&self, prefix: &PartitionPrefix) -> Result<Newest, StoreError> {
        self.newest_within(prefix, None).await
    }

    /// As [`Tier::newest`], for a log that starts at `known.start` or later, and ends at
    /// `known.end` or later. If no root has this list, the head names one that does not exist:
    /// readers then rebuild it, until its leader has written one.
    ///
    /// # Errors
    /// A request failed.
    pub async fn newest_within(
        &self,
        prefix: &PartitionPrefix,
        known: Option<Range<Offset>>,
    ) -> Result<Newest, StoreError> {
        self.newest_after(prefix, known, &Head::default()).await
    }

    async fn newest_in(
        &self,
        prefix: &PartitionPrefix,
        known: Option<Range<Offset>>,
        history: History,
    ) -> Result<Newest, StoreError> {
        let (is_start_unknown, offsets) = (known.is_none(), known.unwrap_or(0..0));
        let wanted = Wanted { root: "", offsets, is_open: true, is_start_unknown, history };
        let Found { list, root, inventory, mut problems } = self.find(prefix, wanted).await?;
        let sequence = inventory.sequence();
        // A list that is lost costs nothing.
        let lists = self.store.url(&prefix.lists());
        let is_list = |e: &StoreError| {
            let (StoreError::Missing(url)
            | StoreError::Corrupt(url, _)
            | StoreError::Archived(url, _)
            | StoreError::Failed(url, _)) = e;
            url.starts_with(&lists)
        };
        problems.retain(|e| !is_list(e));
        problems.extend(list.segments.iter().filter_map(|s| self.defect(&inventory, s)));
        let unwritten = || names::list_name(sequence, 0, self.entropy.uuid(), &[], ROOT);
        let head = list.segments.first().map(|first| match &root {
            Some((name, root)) if root.start == list.start => head_of(root, name, first.sum(), 1),
            _ => head_of(&list, &unwritten(), first.sum(), 1),
        });
        let found = head.filter(Head::is_valid).map(|head| {
            let segments = list.segments.clone();
            (head, list, segments)
        });
        Ok(Newest { sequence, found, problems })
    }

    /// As [`Tier::newest_within`], without the uploads that a restore of `head` has left behind.
    ///
    /// # Errors
    /// A request failed.
    pub async fn newest_after(
        &self,
        prefix: &PartitionPrefix,
        known: Option<Range<Offset>>,
        head: &Head,
    ) -> Result<Newest, StoreError> {
        self.newest_in(prefix, known, History::after(head)).await
    }
}
