//! A change of a partition's lists. Nothing is overwritten: it writes new objects, and gives the
//! head that names them. They count once the controller has committed that head.

use prost::Message as _;

use super::{
    Tier,
    list::{self, Expiry, PAGE_SEGMENTS, Summarized as _},
    names::{self, PAGE, PartitionPrefix, ROOT, SUFFIXES},
};
use crate::{
    base::{LeaderEpoch, Offset},
    metadata::tiers::{Head, Summary},
    net::bucket::StoreError,
    pb::tier::{Epoch, List, Page, Segment},
};

/// See the file's header.
#[derive(Debug)]
pub struct Edit<'a> {
    tier: &'a Tier,
    prefix: PartitionPrefix,
    /// Of the new head, and of its leader.
    version: (u64, LeaderEpoch),
    root: List,
    first: Option<Summary>,
    /// The head that it began with.
    base: Head,
    /// Retention or DeleteRecords has dropped what lies below.
    decided: Offset,
    /// The objects that the new head no longer names.
    garbage: Vec<String>,
}

/// The head of the root `name`, whose oldest segment is `first`.
pub(super) fn head_of(root: &List, name: &str, first: Summary, sequence: u64) -> Head {
    let all = list::total(root).unwrap_or_else(|| Summary::empty(root.start));
    Head {
        start_epoch: list::epoch_at(&root.epochs, root.start),
        end_epoch: list::epoch_at(&root.epochs, all.end - 1),
        root: name.to_owned(),
        all: Some(all),
        first: Some(first),
        ..Head::empty(&root.folder, root.start, sequence)
    }
}

impl<'a> Edit<'a> {
    /// Begins with what `head` has.
    ///
    /// # Errors
    /// As the store's.
    pub async fn of(
        tier: &'a Tier,
        prefix: PartitionPrefix,
        head: &Head,
        epoch: LeaderEpoch,
    ) -> Result<Self, StoreError> {
        let (root, garbage) = match head.has_segments() {
            true => {
                let root = tier.list_or_rebuilt(&prefix, head, &head.root).await?;
                (root, vec![prefix.list(&head.root)])
            }
            false => Default::default(),
        };
        let root = List { folder: prefix.topic.clone(), start: head.start, ..root };
        Ok(Self {
            tier,
            prefix,
            version: (head.sequence + 1, epoch),
            root,
            first: head.first,
            base: head.clone(),
            decided: 0,
            garbage,
        })
    }

    /// Replaces the lists of `head` by `list`, which has no pages. `sequence` is the highest in
    /// the name of any list: a restore begins with the root that sorts last.
    pub(crate) fn replacing(
        tier: &'a Tier,
        prefix: PartitionPrefix,
        head: &Head,
        (sequence, epoch): (u64, LeaderEpoch),
        list: List,
    ) -> Self {
        Self {
            tier,
            version: (head.sequence.max(sequence) + 1, epoch),
            first: list.segments.first().map(Segment::sum),
            root: List { folder: prefix.topic.clone(), ..list },
            prefix,
            base: head.clone(),
            decided: 0,
            garbage: Vec::new(),
        }
    }

    /// The epochs of its segments.
    #[must_use]
    pub(crate) fn epochs(&self) -> &[Epoch] {
        &self.root.epochs
    }

    /// Adds segments, which have the offsets from `from` on, in `epochs`.
    pub fn append(&mut self, from: Offset, segments: Vec<Segment>, epochs: &[Epoch]) {
        let Some((first, last)) = segments.first().zip(segments.last()) else { return };
        if self.first.is_none() {
            (self.first, self.root.start) = (Some(first.sum()), self.root.start.max(from));
        }
        let known = self.root.epochs.last().map_or(-1, |e| e.epoch);
        let new = list::epochs_between(epochs, from, last.sum().end);
        self.root.epochs.extend(new.into_iter().filter(|e| e.epoch > known));
        self.root.segments.extend(segments);
    }

    /// Drops the oldest of `segments` as far as they have expired.
    fn trim(&mut self, segments: &mut Vec<Segment>, expiry: &mut Expiry) -> usize {
        let count = segments.iter().take_while(|segment| expiry.takes(segment.sum())).count();
        for segment in segments.drain(..count) {
            self.root.start = self.root.start.max(segment.sum().end);
            self.decided = segment.sum().end;
            self.garbage.extend(SUFFIXES.map(|suffix| self.prefix.object(&segment, suffix)));
        }
        self.first = segments.first().map(Segment::sum);
        count
    }

    /// Drops the segments that have expired.
    ///
    /// # Errors
    /// As the store's.
    pub async fn expire(&mut self, mut expiry: Expiry) -> Result<(), StoreError> {
        while let Some(name) = self.root.pages.first().map(|page| page.name.clone()) {
            let mut segments = self.tier.load_list(&self.prefix, &name).await?.segments;
            if self.trim(&mut segments, &mut expiry) == 0 {
                return Ok(());
            }
            self.garbage.push(self.prefix.list(&name));
            if !segments.is_empty() {
                self.root.pages[0] = self.write_page(segments).await?;
                return Ok(());
            }
            self.root.pages.remove(0);
        }
        let mut segments = std::mem::take(&mut self.root.segments);
        self.trim(&mut segments, &mut expiry);
        self.root.segments = segments;
        Ok(())
    }

    async fn write(&self, list: &List, suffix: &str) -> Result<String, StoreError> {
        let (content, (sequence, epoch)) = (list.encode_to_vec(), self.version);
        let random = self.tier.entropy.uuid();
        let id = self.tier.writer.lock().map_or(random, |writer| writer.apply(random));
        let name = names::list_name(sequence, epoch, id, &content, suffix);
        self.tier.store.put(&self.prefix.list(&name), content.into()).await?;
        Ok(name)
    }

    async fn write_page(&self, segments: Vec<Segment>) -> Result<Page, StoreError> {
        let page = List { segments, ..List::default() };
        Ok(Page { name: self.write(&page, PAGE).await?, summary: list::total(&page) })
    }

    /// Writes the lists. Returns the new head, and what is garbage once that is committed.
    ///
    /// # Errors
    /// As the store's.
    pub async fn finish(mut self) -> Result<(Head, Vec<String>), StoreError> {
        let Some(first) = self.first else {
            let empty = Head::empty(&self.prefix.topic, self.root.start, self.version.0);
            return Ok((self.base.followed_by(empty, self.decided), self.garbage));
        };
        let mut segments = std::mem::take(&mut self.root.segments).into_iter();
        while segments.len() > PAGE_SEGMENTS {
            let page = self.write_page(segments.by_ref().take(PAGE_SEGMENTS).collect()).await?;
            self.root.pages.push(page);
        }
        (self.root.segments, self.root.is_backup) = (segments.collect(), self.base.is_backup);
        self.root.epochs = list::epochs_between(&self.root.epochs, self.root.start, Offset::MAX);
        let name = self.write(&self.root, ROOT).await?;
        let head = head_of(&self.root, &name, first, self.version.0);
        Ok((self.base.followed_by(head, self.decided), self.garbage))
    }
}
