//! What a broker has uploaded for the next point. A small piece is in a partition's chain before its
//! pack is in the bucket, so each partition has a *stored* entry, which names only objects that
//! exist, and perhaps a newer *staged* one. Only stored entries are reported.
//!
//! It outlives a round that writes no point. Otherwise each failed attempt would upload the same
//! records again, into a store that may be failing because it is full.

use std::collections::{BTreeMap, BTreeSet};

use super::point::key_of;
use crate::{
    metadata::tiers::Key,
    pb::backup::{Hash, Partition},
};

/// So many problems are reported.
const PROBLEMS_MAX: usize = 5;

/// Small pieces on their way into one object.
#[derive(Debug)]
pub(super) struct Pack {
    pub(super) id: u64,
    pub(super) content: Vec<u8>,
}

/// A partition's entry, and the round whose cut it was last made for.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) partition: Partition,
    pub(super) round: u64,
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The point that it is for, and that point's parent.
    point: (u64, Option<Hash>),
    stored: BTreeMap<Key, Entry>,
    /// Each with the packs that it waits for.
    staged: BTreeMap<Key, (Entry, BTreeSet<u64>)>,
    open: Option<Pack>,
    /// The packs that are open or in flight, or have failed.
    unstored: BTreeSet<u64>,
    /// Of this round.
    pub(super) bytes: u64,
    pub(super) problems: Vec<String>,
}

impl Progress {
    /// Begins a round for this point.
    pub(super) fn begin(&mut self, number: u64, parent: Option<Hash>) {
        let is_same = self.point == (number, parent);
        let stored = if is_same { std::mem::take(&mut self.stored) } else { BTreeMap::new() };
        *self = Self { point: (number, parent), stored, ..Self::default() };
    }

    pub(super) fn stored(&self, key: Key) -> Option<&Entry> {
        self.stored.get(&key)
    }

    pub(super) fn fail(&mut self, why: String) {
        if self.problems.len() < PROBLEMS_MAX && !self.problems.contains(&why) {
            self.problems.push(why);
        }
    }

    /// Takes a partition's newest entry.
    pub(super) fn update(&mut self, entry: Entry) {
        let key = key_of(&entry.partition);
        let chains = entry.partition.chain.iter().chain(&entry.partition.next);
        let links = chains.flat_map(|chain| &chain.links);
        let awaited: BTreeSet<_> =
            links.map(|link| link.id).filter(|id| self.unstored.contains(id)).collect();

        self.staged.remove(&key);
        if awaited.is_empty() {
            self.stored.insert(key, entry);
        } else {
            self.staged.insert(key, (entry, awaited));
        }
    }

    /// Adds `piece` to the open pack, or to a new one with the id `fresh`. Returns the pack's id and
    /// the piece's position.
    pub(super) fn pack(&mut self, piece: &[u8], fresh: u64) -> (u64, u64) {
        let pack = self.open.get_or_insert_with(|| Pack { id: fresh, content: Vec::new() });
        self.unstored.insert(pack.id);
        let position = pack.content.len() as u64;
        pack.content.extend_from_slice(piece);
        (pack.id, position)
    }

    /// The open pack, if it has at least `bytes`.
    pub(super) fn close_pack(&mut self, bytes: u64) -> Option<Pack> {
        self.open.take_if(|pack| pack.content.len() as u64 >= bytes)
    }

    /// The pack `id` is in the bucket.
    pub(super) fn pack_stored(&mut self, id: u64) {
        self.unstored.remove(&id);
        let is_ready = |_: &Key, (_, awaited): &mut (Entry, BTreeSet<u64>)| {
            awaited.remove(&id);
            awaited.is_empty()
        };
        let ready = self.staged.extract_if(.., is_ready);
        self.stored.extend(ready.map(|(key, (entry, _))| (key, entry)));
    }
}
