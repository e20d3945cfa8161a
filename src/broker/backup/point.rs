//! A point, and how the next one is put together from its parent and a round's results.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    chain,
    cut::{Cut, Share},
    expiry::Line,
    names,
    round::Collected,
};
use crate::{
    base::{Mutant, NodeId, Offset, Uuid, mutant},
    config::topic::keeping_most,
    metadata::{
        Image,
        backup::Backups,
        tiers::{Head, Key},
    },
    pb::{
        backup::{self as pb, Departed, Group, Hash, Header, Partition, Source},
        tier::{Backup, Config, PartitionHead, Topic},
    },
    tier::ownership::Token,
};

/// So many reasons are kept in a point, and named to the operator.
const DOUBTS_MAX: usize = 10;

/// The age of what no point has had yet. Any record can be that old.
pub(super) const UNKNOWN_AGE_MS: u64 = 10 * 365 * 86_400_000;

/// A point as it was read or written.
#[derive(Debug, Clone, PartialEq)]
pub struct Point {
    /// What `restore list` shows.
    pub header: Header,
    /// The rest.
    pub body: pb::Point,
    /// Of the header, which has that of the body.
    pub(super) hash: Hash,
}

/// Whether every partition, transaction and group offset is as of the cut.
#[must_use]
pub const fn is_exact(header: &Header) -> bool {
    header.is_consistent && header.behind == 0
}

/// The first offset that the chain of `entry` has to provide.
#[must_use]
pub(crate) fn floor(entry: &Partition) -> Offset {
    entry.head.as_ref().map_or(entry.start, |head| head.end().max(entry.start))
}

/// The offset after the last record of `entry`.
#[must_use]
pub fn end(entry: &Partition) -> Offset {
    entry.chain.as_ref().map_or(0, |chain| chain.end).max(floor(entry))
}

/// The bytes of its chain.
#[must_use]
pub fn chain_bytes(entry: &Partition) -> u64 {
    entry.chain.as_ref().map_or(0, chain::bytes)
}

/// The topic id and the index of `entry`.
#[must_use]
pub fn key_of(entry: &Partition) -> Key {
    names::key(&entry.topic_id, entry.index)
}

impl Point {
    /// What names it for good.
    #[must_use]
    pub const fn source(&self) -> Source {
        Source { number: self.header.number, hash: Some(self.hash) }
    }

    /// One partition.
    #[must_use]
    pub fn partition(&self, key: Key) -> Option<&Partition> {
        let all = &self.body.partitions;
        all.get(all.binary_search_by_key(&key, key_of).ok()?)
    }

    /// The partitions of one topic.
    #[must_use]
    pub fn partitions_of(&self, topic: Uuid) -> &[Partition] {
        let all = &self.body.partitions;
        let from = all.partition_point(|entry| key_of(entry).0 < topic);
        &all[from..all.partition_point(|entry| key_of(entry).0 <= topic)]
    }

    /// Its topics.
    #[must_use]
    pub fn topics(&self) -> &[Topic] {
        self.body.metadata.as_ref().map_or(&[], |metadata| &metadata.topics)
    }

    /// How much older than its cut its oldest part can be.
    #[must_use]
    pub(crate) fn behind_ms(&self) -> u64 {
        let partitions = self.body.partitions.iter().map(|entry| entry.behind_ms);
        let all = partitions.filter(|_| !mutant(Mutant::AgeIgnoresBehind));
        all.fold(self.body.groups_behind_ms, u64::max)
    }

    /// Whether it has some state of every partition and group. After a restore, it can lack those
    /// that have been offline ever since, which only the points from before the restore then have.
    pub(super) fn is_complete(&self) -> bool {
        self.behind_ms() < UNKNOWN_AGE_MS
    }

    /// The number of partitions that may still hold records which were deleted before the last
    /// rewrite, or more than a week ago.
    pub(super) fn overdue(&self) -> usize {
        let before_ms = self.body.erase_before_ms;
        let is_overdue = |entry: &&Partition| {
            let mut chains = entry.chain.iter().chain(&entry.next);
            entry.is_stale || chains.any(|chain| chain::has_overdue(chain, floor(entry), before_ms))
        };
        self.body.partitions.iter().filter(is_overdue).count()
    }

    /// The topics whose records it does not have.
    pub(super) fn mirror_topics(&self) -> Vec<Uuid> {
        let ids = self.topics().iter().map(|topic| names::uuid(&topic.id));
        ids.filter(|id| self.partitions_of(*id).is_empty()).collect()
    }

    /// The heads of all tiered partitions.
    pub(super) fn heads(&self) -> BTreeMap<Key, Head> {
        let own = self.body.partitions.iter().filter_map(|p| Some((key_of(p), p.head.clone()?)));
        let others = self.body.other_heads.iter();
        let others =
            others.filter_map(|h| Some((names::key(&h.topic_id, h.partition), h.head.clone()?)));
        others.chain(own).collect()
    }

    /// Whether the metadata `image` is a later state of its own, as far as the tier is concerned.
    pub(super) fn is_continued_by(&self, image: &Image) -> bool {
        let tiers = image.tiers();
        let is_known = |(key, head): (&Key, &Head)| {
            let is_void = !head.has_segments() || head.gone_ms > 0;
            is_void || tiers.heads().get(key).is_some_and(|now| now.sequence >= head.sequence)
        };
        self.is_since_last_claim(image) && self.heads().iter().all(is_known)
    }

    /// Whether the cluster of `image` has written it since its last restore or claim.
    pub(super) fn is_since_last_claim(&self, image: &Image) -> bool {
        let tiers = image.tiers();
        let lineage = tiers.owner().map_or("", |token| Token::parse(token).lineage);
        Backups::of(tiers).state().is_some_and(|state| state.timeline == self.body.timeline)
            && self.body.metadata.as_ref().is_some_and(|metadata| metadata.lineage == lineage)
    }

    /// Whether a restore from it would get what one from `other` does.
    pub(super) fn has_nothing_beyond(&self, other: &Self) -> bool {
        let bounds = |p: &Partition| (key_of(p), end(p));
        let records = |point: &Self| point.body.metadata.as_ref().map(|m| m.records.clone());
        let shape = |t: &Topic| Topic { leader_epoch: 0, ..t.clone() };
        self.body.partitions.iter().map(bounds).eq(other.body.partitions.iter().map(bounds))
            && self.topics().iter().map(shape).eq(other.topics().iter().map(shape))
            && self.body.groups == other.body.groups
            && records(self) == records(other)
    }
}

/// What the writer has settled before the round.
#[derive(Debug)]
pub(super) struct Draft<'a> {
    /// Its number, times, writer and round.
    pub(super) header: Header,
    /// The point before it, whose chains it may name.
    pub(super) parent: Option<&'a Point>,
    /// The newest point that can be read. It is the parent, if there is one.
    pub(super) ancestor: Option<&'a Point>,
    /// The lowest number of any point at the last listing, or else its own.
    pub(super) lowest: u64,
    /// There have been points before it, whether or not any is left.
    pub(super) had_points: bool,
    /// How long before this cut that of the ancestor was, at most.
    pub(super) since_ms: u64,
    pub(super) erase_before_ms: i64,
    pub(super) timeline: u64,
    pub(super) retention_ms: i64,
    /// No point from this one on may expire.
    pub(super) needed: u64,
    /// The partitions whose chains in the parent lack an object.
    pub(super) defective: &'a BTreeSet<Key>,
}

impl Draft<'_> {
    /// What it has of the ancestor stands in for a part that is missing, unless a restore has come
    /// between them.
    fn is_continued(&self, point: &Point) -> bool {
        point.body.timeline == self.timeline
    }

    fn line(&mut self, is_complete: bool, is_exact: bool) -> Line {
        let Header { number, clock_ms, .. } = self.header;
        let mut line = match self.ancestor {
            Some(point) => {
                // An operator may have expired more.
                let oldest = point.header.oldest.max(self.lowest.min(number));
                Line { oldest, generations: point.body.generations.clone() }
            }
            // Points that cannot be read, as with another key, get a whole retention more.
            None => Line { oldest: self.lowest, generations: Vec::new() },
        };
        self.header.expires_ms = line.add(number, clock_ms, self.retention_ms);

        // Only an exact point replaces the last exact one.
        let last_exact = self.ancestor.map(|point| point.header.last_exact);
        let last_exact = last_exact.filter(|last| !is_exact && *last >= line.oldest.max(1));
        if is_complete {
            line.expire(clock_ms, self.needed.min(last_exact.unwrap_or(number)));
        }
        line
    }

    /// Remembers that the oldest points are gone, which [`Draft::line`] takes as it finds.
    fn shortened(&self) -> Option<pb::Shortened> {
        let Header { number, clock_ms, .. } = self.header;
        let is_shortened = match self.parent {
            Some(parent) => self.lowest > parent.header.oldest,
            None => self.had_points && self.lowest == number,
        };

        let until_ms = clock_ms.saturating_add(self.retention_ms);
        let latest = match is_shortened {
            true => pb::Shortened { before: self.lowest, until_ms },
            false => self.ancestor?.body.shortened?,
        };
        (clock_ms < latest.until_ms).then_some(latest)
    }

    fn partitions(&self, collected: &mut Collected) -> Vec<Partition> {
        let mut reported = BTreeMap::<(NodeId, Key), Partition>::new();
        for (broker, upload) in &mut collected.uploads {
            let entries = upload.iter_mut().flat_map(|upload| upload.partitions.drain(..));
            reported.extend(entries.map(|entry| ((*broker, key_of(&entry)), entry)));
        }

        let parent = self.parent.filter(|parent| self.is_continued(parent));
        let entry = |(key, share): (&Key, &Share)| {
            let old = parent.and_then(|parent| parent.partition(*key));
            let empty = Partition {
                topic_id: names::id_bytes(key.0),
                index: key.1,
                ..Partition::default()
            };
            let new = match *share {
                Share::Led(broker) => reported.remove(&(broker, *key)),
                Share::Unsettled(broker) => reported
                    .remove(&(broker, *key))
                    .map(|entry| Partition { is_behind: true, ..entry }),
                Share::Empty => Some(empty.clone()),
                Share::Missing => None,
            };

            let mut entry = new.unwrap_or_else(|| {
                let old = old.cloned().unwrap_or(empty);
                let is_stale = old.is_stale || self.defective.contains(key);
                Partition { is_behind: true, is_stale, ..old }
            });
            let before_ms = parent.map_or(UNKNOWN_AGE_MS, |_| old.map_or(0, |old| old.behind_ms));
            let behind_ms = before_ms.saturating_add(self.since_ms);
            entry.behind_ms = if entry.is_behind { behind_ms } else { 0 };
            entry
        };
        collected.cut.partitions.iter().map(entry).collect()
    }

    /// The groups, and how much older than the cut some of them are.
    fn groups(&self, cut: &mut Cut) -> (Vec<Group>, u64) {
        let mut groups = std::mem::take(&mut cut.groups);
        let ancestor = self.ancestor.filter(|ancestor| self.is_continued(ancestor));
        let is_unread = |group: &&Group| cut.unread_shards.contains(&(group.is_share, group.shard));
        groups.extend(ancestor.iter().flat_map(|old| &old.body.groups).filter(is_unread).cloned());
        groups.sort_by(|a, b| (a.is_share, &a.name, a.shard).cmp(&(b.is_share, &b.name, b.shard)));

        let before_ms = ancestor.map_or(UNKNOWN_AGE_MS, |old| old.body.groups_behind_ms);
        let is_behind = !cut.unread_shards.is_empty();
        (groups, if is_behind { before_ms.saturating_add(self.since_ms) } else { 0 })
    }

    fn departed(&self, metadata: &Backup, oldest: u64) -> Vec<Departed> {
        let Some(ancestor) = self.ancestor else { return Vec::new() };
        let last_point = ancestor.header.number;
        let latest = ancestor.topics().iter().map(|topic| Departed {
            id: topic.id.clone(),
            name: topic.name.clone(),
            last_point,
        });

        let live: BTreeSet<_> = metadata.topics.iter().map(|topic| &topic.id).collect();
        let all = ancestor.body.departed.iter().cloned().chain(latest);
        all.filter(|gone| gone.last_point >= oldest && !live.contains(&gone.id))
            // A copy, as a slice would keep the whole point in memory.
            .map(|gone| Departed { id: names::id_bytes(names::uuid(&gone.id)), ..gone })
            .collect()
    }

    /// Each leader applied its own defaults, so a restore takes those that keep most.
    fn retention(&self, cut: &Cut, own: Vec<Config>) -> Vec<Config> {
        let is_anyone_absent = cut.retention.len() < cut.image.brokers().iter().count();
        let before = self.ancestor.and_then(|old| old.body.metadata.as_ref());
        let before = before.filter(|_| is_anyone_absent).map(|metadata| &metadata.retention);

        let mut merged = own;
        for other in cut.retention.iter().chain(before).flatten() {
            for config in merged.iter_mut().filter(|config| config.key == other.key) {
                config.value = keeping_most(&config.key, &config.value, &other.value);
            }
        }
        merged
    }

    /// Puts the point together. `before` is the metadata from before the cut, and `metadata` is of
    /// that after it.
    pub(super) fn finish(
        mut self,
        before: &Image,
        mut metadata: Backup,
        mut collected: Collected,
    ) -> (Header, pb::Point) {
        let mut partitions = self.partitions(&mut collected);
        let (groups, groups_behind_ms) = self.groups(&mut collected.cut);
        let cut = &collected.cut;

        let mut ages = partitions.iter().map(|entry| entry.behind_ms).chain([groups_behind_ms]);
        let is_complete = ages.all(|ms| ms < UNKNOWN_AGE_MS);
        let is_exact = cut.is_consistent && !partitions.iter().any(|entry| entry.is_behind);
        let Line { oldest, generations } = self.line(is_complete, is_exact);
        for entry in partitions.iter_mut().filter(|entry| entry.forked_after < oldest) {
            entry.forked_after = 0;
        }

        let image = &cut.image;
        let is_whole = |topic: &Topic| {
            let id = names::uuid(&topic.id);
            image.topics().by_id(id).is_some() && !Backups::of(image.tiers()).is_loading(id)
        };
        metadata.topics.retain(is_whole);
        metadata.topics.iter_mut().for_each(|topic| topic.heads.clear());
        metadata.deleted.clear();
        metadata.taken_ms = self.header.taken_ms;
        metadata.retention = self.retention(cut, std::mem::take(&mut metadata.retention));

        // From before the cut, so that no later point has an older head.
        let with_heads: BTreeSet<_> =
            partitions.iter().filter(|entry| entry.head.is_some()).map(key_of).collect();
        let others = before.tiers().heads().iter();
        let others = others.filter(|(key, head)| !head.is_backup && !with_heads.contains(key));
        let other_heads =
            others.map(|(key, head)| PartitionHead::of(*key, Some(Head::clone(head))));

        let number = self.header.number;
        let continued = self.ancestor.filter(|old| old.is_continued_by(image));
        let first_own = if self.lowest == number { 0 } else { number };
        let body = pb::Point {
            departed: self.departed(&metadata, oldest),
            metadata: Some(metadata),
            other_heads: other_heads.collect(),
            erase_before_ms: self.erase_before_ms,
            timeline: self.timeline,
            own_from: continued.map_or(first_own, |old| old.body.own_from),
            doubts: doubts(&collected),
            shortened: self.shortened(),
            partitions,
            groups,
            groups_behind_ms,
            generations,
        };
        (self.header_of(&body, cut.is_consistent, oldest), body)
    }

    fn header_of(&self, body: &pb::Point, is_consistent: bool, oldest: u64) -> Header {
        let behind = body.partitions.iter().filter(|entry| entry.is_behind).count();
        let before = self.ancestor.map(|old| old.header).unwrap_or_default();
        let mut header = Header {
            oldest,
            is_consistent,
            behind: u32::try_from(behind).unwrap_or(u32::MAX),
            record_bytes: body.partitions.iter().map(chain_bytes).fold(0, u64::saturating_add),
            was_complete: before.was_complete
                || (behind == 0 && body.groups_behind_ms < UNKNOWN_AGE_MS),
            last_exact: if before.last_exact >= oldest { before.last_exact } else { 0 },
            last_exact_ms: before.last_exact_ms.saturating_add(self.since_ms),
            ..self.header
        };
        if is_exact(&header) {
            header.last_exact = header.number;
            header.last_exact_ms = 0;
        }
        header
    }
}

/// Why the point is not exact, or a chain was not tidied.
fn doubts(collected: &Collected) -> Vec<String> {
    let of_cut = collected.cut.doubts.iter().map(ToString::to_string);
    let of_uploads = collected.uploads.iter().flat_map(|(broker, upload)| match upload {
        Ok(uploaded) => {
            uploaded.problems.iter().map(|why| format!("broker {broker}: {why}")).collect()
        }
        Err(why) => vec![format!("broker {broker} did not report its uploads: {why}")],
    });
    of_cut.chain(of_uploads).take(DOUBTS_MAX).collect()
}
