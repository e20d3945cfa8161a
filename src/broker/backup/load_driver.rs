//! Reads one partition of a point, in order, and checks that its parts join. A restore puts the
//! batches into a log or the tier, and `vltava restore verify` only counts them: all run this code.

use std::ops::Range;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};

use super::{Bucket, names, point};
use crate::{
    base::Offset,
    net::bucket::StoreError,
    pb::{
        backup::{Link, Partition},
        tier::Segment,
    },
    record::batch::{batches, check_crc},
    tier::{
        Tier,
        list::{Summarized as _, is_skipped},
        names::{LOG, PartitionPrefix},
    },
};

/// Pieces are downloaded together up to so many, or so many bytes.
const WINDOW_PIECES: usize = 16;
const WINDOW_BYTES: u64 = 8 << 20;

/// Where the batches go.
pub trait Sink: Send {
    /// Takes whole batches, of which those within `offsets` count. Without any, the log is to reach
    /// the end of `offsets` all the same.
    fn take(&mut self, chunk: Bytes, offsets: Range<Offset>) -> BoxFuture<'_, Result<(), String>>;

    /// The records of `defect` are left out. [`Loaded`] has it only if nothing fails later.
    fn note_skipped(&mut self, _defect: &StoreError) {}
}

/// Why a partition was not read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// An object is missing or corrupt. Only the operator can decide to go on without it.
    #[error(transparent)]
    Defect(StoreError),
    /// Another attempt may succeed.
    #[error("{0}")]
    Failed(String),
}

impl From<StoreError> for LoadError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Archived(..) | StoreError::Failed(..) => Self::Failed(error.to_string()),
            defect => Self::Defect(defect),
        }
    }
}

/// What was read.
#[derive(Debug, Default)]
pub struct Loaded {
    /// Transaction markers included.
    pub records: u64,
    /// Pieces and tiered segments.
    pub parts: u64,
    /// The objects that were left out.
    pub skipped: Vec<StoreError>,
    /// The offset after the last batch.
    next: Option<Offset>,
}

/// See the file's header.
#[derive(Debug, Clone, Copy)]
pub struct Loader<'a> {
    /// The bucket.
    pub tier: &'a Tier,
    /// The partition.
    pub entry: &'a Partition,
    /// What lies below is not needed. From the end of its head on, no tiered segment is read.
    pub from: Offset,
    /// Whether it goes on without what is missing or corrupt.
    pub skips_defects: bool,
}

/// The records and the end of the batches of `chunk` that lie below `end`, which must follow `next`.
fn check(
    chunk: &[u8],
    mut next: Option<Offset>,
    end: Offset,
) -> Result<(u64, Option<Offset>), String> {
    let mut records = 0;
    for batch in batches(chunk) {
        let at = |why: &dyn std::fmt::Display| match next {
            Some(next) => format!("the batch after offset {next}: {why}"),
            None => format!("its first batch: {why}"),
        };
        let (header, bytes) = batch.map_err(|e| at(&e))?;
        // A tiered segment can have more, which an unclean election has superseded.
        if header.base_offset >= end {
            break;
        }
        check_crc(&header, bytes).map_err(|e| at(&e))?;
        if Some(header.base_offset) < next
            || !(header.base_offset..end).contains(&header.last_offset())
        {
            return Err(at(&format_args!("it begins at offset {}", header.base_offset)));
        }
        records += u64::from(header.records_count.unsigned_abs());
        next = Some(header.next_offset());
    }
    Ok((records, next))
}

/// `chunk` without the batches that end below `offset`.
fn reaching(mut chunk: Bytes, offset: Offset) -> Bytes {
    let headers = batches(&chunk).map_while(Result::ok).map(|(header, _)| header);
    let below = headers.take_while(|header| header.last_offset() < offset);
    chunk.split_off(below.map(|header| header.size).sum())
}

impl Bucket<'_> {
    /// The names of the objects that hold the records of `entry`.
    ///
    /// # Errors
    /// As the store's.
    pub async fn record_objects(self, entry: &Partition) -> Result<Vec<String>, StoreError> {
        let mut all = Vec::new();
        if let Some(head) = &entry.head {
            let prefix = PartitionPrefix::of(point::key_of(entry), head);
            let segments = self.0.segments_of(&prefix, head, entry.start).await?;
            let stored = segments.iter().filter(|segment| !is_skipped(segment));
            all.extend(stored.map(|segment| prefix.object(segment, LOG)));
        }

        if let Some(chain) = &entry.chain {
            let links = self.links(chain).await?;
            let needed = links.iter().filter(|link| link.end > point::floor(entry));
            all.extend(needed.map(|link| names::object(names::object_of(link))));
        }
        Ok(all)
    }
}

impl Loader<'_> {
    /// Gives `sink` all batches from `from` on.
    ///
    /// # Errors
    /// See [`LoadError`].
    pub async fn run(self, sink: &mut dyn Sink) -> Result<Loaded, LoadError> {
        let mut loaded = Loaded::default();
        self.load_tier(sink, &mut loaded).await?;

        let from = self.from.max(point::floor(self.entry));
        let links = self.entry.chain.iter().flat_map(|chain| &chain.links);
        let mut pieces = Vec::new();
        for link in links.filter(|link| link.end > from) {
            match Bucket(self.tier).pieces_of(*link).await {
                Ok(own) => pieces.extend(own.into_iter().filter(|piece| piece.end > from)),
                Err(error) => {
                    self.load_pieces(&std::mem::take(&mut pieces), sink, &mut loaded).await?;
                    self.skip(error.into(), link.end, sink, &mut loaded).await?;
                }
            }
        }
        self.load_pieces(&pieces, sink, &mut loaded).await?;
        Ok(loaded)
    }

    /// Goes on at `end` after `error`, if it may.
    async fn skip(
        self,
        error: LoadError,
        end: Offset,
        sink: &mut dyn Sink,
        loaded: &mut Loaded,
    ) -> Result<(), LoadError> {
        match error {
            LoadError::Defect(defect) if self.skips_defects => {
                sink.note_skipped(&defect);
                loaded.skipped.push(defect);
            }
            error => return Err(error),
        }
        sink.take(Bytes::new(), self.entry.start..end).await.map_err(LoadError::Failed)
    }

    /// Checks `chunk` of the object `name`, and passes it on.
    async fn pass(
        self,
        (name, chunk): (String, Bytes),
        end: Offset,
        sink: &mut dyn Sink,
        loaded: &mut Loaded,
    ) -> Result<(), LoadError> {
        let (content, next) = (chunk.clone(), loaded.next);
        let checked = self.tier.offload(move || check(&content, next, end)).await;
        let (records, next) = checked.map_err(|why| self.tier.corrupt(&name, why))?;
        loaded.records += records;
        loaded.next = next;
        sink.take(chunk, self.entry.start..end).await.map_err(LoadError::Failed)
    }

    async fn load_pieces(
        self,
        mut pieces: &[Link],
        sink: &mut dyn Sink,
        loaded: &mut Loaded,
    ) -> Result<(), LoadError> {
        while !pieces.is_empty() {
            let mut bytes = 0;
            let fits = |link: &&Link| {
                let before = bytes;
                bytes += link.length.min(WINDOW_BYTES);
                before < WINDOW_BYTES
            };
            let count = pieces.iter().take(WINDOW_PIECES).take_while(fits).count();
            let (window, rest) = pieces.split_at(count);
            pieces = rest;

            let contents =
                join_all(window.iter().map(|link| Bucket(self.tier).content(link))).await;
            for (link, content) in window.iter().zip(contents) {
                let name = names::object(names::object_of(link));
                let passed = match content {
                    Ok(chunk) => {
                        // The tier, or nobody, has what lies below.
                        let chunk = reaching(chunk, point::floor(self.entry));
                        self.pass((name, chunk), link.end, sink, loaded).await
                    }
                    Err(error) => Err(error.into()),
                };
                match passed {
                    Ok(()) => loaded.parts += 1,
                    Err(error) => self.skip(error, link.end, sink, loaded).await?,
                }
            }
        }
        Ok(())
    }

    async fn load_tier(self, sink: &mut dyn Sink, loaded: &mut Loaded) -> Result<(), LoadError> {
        let from = self.from.max(self.entry.start);
        let Some(head) = self.entry.head.as_ref().filter(|head| from < head.end()) else {
            return Ok(());
        };
        let prefix = PartitionPrefix::of(point::key_of(self.entry), head);

        for segment in self.tier.segments_of(&prefix, head, from).await? {
            let end = segment.sum().end.min(head.end());
            if is_skipped(&segment) {
                sink.take(Bytes::new(), self.entry.start..end).await.map_err(LoadError::Failed)?;
                continue;
            }
            match self.load_segment(&prefix, &segment, end, sink, loaded).await {
                Ok(()) => loaded.parts += 1,
                Err(error) => self.skip(error, end, sink, loaded).await?,
            }
        }
        Ok(())
    }

    async fn load_segment(
        self,
        prefix: &PartitionPrefix,
        segment: &Segment,
        end: Offset,
        sink: &mut dyn Sink,
        loaded: &mut Loaded,
    ) -> Result<(), LoadError> {
        let index = self.tier.load_index(prefix, segment).await?;
        let name = prefix.object(segment, LOG);
        let first = index.layout.chunks.partition_point(|chunk| chunk.offset <= self.from);

        for number in first.saturating_sub(1)..index.layout.chunks.len() {
            let chunk = self.tier.load_chunk(prefix, segment, &index, number).await?;
            // A segment of Apache Kafka may repeat batches of the one before it.
            let chunk = reaching(chunk, loaded.next.unwrap_or(0));
            if !chunk.is_empty() {
                self.pass((name.clone(), chunk), end, sink, loaded).await?;
            }
        }
        Ok(())
    }
}
