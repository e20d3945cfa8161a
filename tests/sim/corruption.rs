//! One broker's disk silently corrupts files, while the broker runs or is down, and the broker scrubs
//! and repairs its logs. Only fully committed logs are struck, so a healthy replica is always left:
//! every other invariant holds unchanged, and a read may fail only within a known corrupt range.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use vltava_app::{
    base::{Now, Offset, ports::Fs as _},
    log::{
        Log, LogError,
        integrity::{
            Interrupted, LogAccess, MANIFEST, PeerRead, Peers, ScrubScope, read_for_peer, repair,
            scrub,
        },
    },
    record::{BatchHeader, batch::crc32c},
    replica::table::Slot,
    testing::{corruption::Corruption, fs::SimFs},
};

use crate::{
    broker::{DATA, End, txn_serve::read_stable},
    clients::txn_clients::TXN_TOPIC,
    net::{Key, Place},
    plan::{MS, SECOND},
    records::Rec,
    world::World,
};

/// A start uses it if a power cut has torn the manifest.
const SYNCED_MANIFEST: &str = ".vltava_manifest.tmp";
const MANIFEST_END_FIELD: usize = 5;
const MANIFEST_EPOCH_FIELD: usize = 9;

/// The state of the disk that corrupts files.
#[derive(Default)]
pub struct BadDisk {
    /// The source of older file versions.
    snapshot: Option<SimFs>,
    /// Whether there may be corruption that no scrub has seen.
    unscrubbed: bool,
    /// The logs with a segment that was reverted or flipped before the manifest had their newest epoch, and
    /// where the manifest ended. Forgotten once the broker has replicated that far again.
    pub struck_unseen: BTreeMap<Key, Offset>,
    /// The logs with a bit flipped in a segment since the broker last opened them.
    pub flipped: BTreeSet<Key>,
    /// The logs with a bit flipped after a power cut had destroyed the manifest, before its first
    /// synced copy.
    pub flipped_without_manifest: BTreeSet<Key>,
    /// The offsets to which a flipped bit has moved a batch, within a gap between its neighbours.
    pub moved_within_gap: Vec<(Key, Range<Offset>)>,
}

fn headers(mut bytes: &[u8]) -> Vec<BatchHeader> {
    let mut found = Vec::new();
    while let Ok(h) = BatchHeader::read(bytes)
        && let Some(rest) = bytes.get(h.size..)
    {
        found.push(h);
        bytes = rest;
    }
    found
}

/// The text of a file in the log directory, if it matches the checksum in its first line.
fn intact_body(fs: &SimFs, name: &str) -> Option<String> {
    let text = String::from_utf8(fs.read(&Path::new(DATA).join(name), u64::MAX).ok()?).ok()?;
    let (head, body) = text.split_once('\n')?;
    (head == format!("0 {:08x}", crc32c(body.as_bytes()))).then(|| body.to_owned())
}

struct Locked<'a>(&'a Slot);

impl LogAccess for Locked<'_> {
    fn with<R>(&self, f: impl FnOnce(&mut Log) -> Result<R, LogError>) -> Result<R, Interrupted> {
        Ok(f(&mut self.0.lock().log)?)
    }
}

/// The other replicas with their brokers' times, or `None` for one that cannot be reached.
struct Others(Vec<Option<(Arc<Slot>, Now)>>);

impl Peers for Others {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn read(&mut self, peer: usize, offsets: Range<Offset>) -> Option<PeerRead> {
        let (slot, now) = self.0[peer].as_ref()?;
        read_for_peer(&Locked(slot), offsets, *now).ok()
    }
}

impl World {
    pub fn has_bad_disk(&self, b: usize) -> bool {
        self.plan.bad_disk == Some(b)
    }

    /// Corrupts files now, or stops the broker: every stop of it corrupts some.
    pub fn strike_bad_disk(&mut self) {
        let Some(b) = self.plan.bad_disk else { return };
        let Some(life) = self.brokers[b].life.as_mut().filter(|life| life.running) else { return };
        match self.rng.below(3) {
            0 => life.stopping = true,
            1 => {
                for other in 0..self.brokers.len() {
                    let down = self.between(50 * MS, SECOND);
                    self.end_broker(other, End::Killed, down);
                }
            }
            _ => {
                self.corrupt_files(b, self.corruptible(b));
                // Recent appends are served from the page cache unverified, and the simulation
                // has no cache that could hide the corruption until the next scrub.
                self.scrub_logs(b, ScrubScope::All);
            }
        }
    }

    /// The directories of the broker's logs that may be corrupted now.
    pub fn corruptible(&self, b: usize) -> Vec<PathBuf> {
        let life = self.brokers[b].life.as_ref();
        let life = life.filter(|_| self.has_bad_disk(b) && self.healing_since.is_none());
        let slots = life.into_iter().flat_map(|life| life.table.all());
        let committed = slots.filter(|slot| {
            let partition = slot.lock();
            partition.high_watermark() == partition.log.log_end_offset()
        });
        committed.map(|slot| Path::new(DATA).join(slot.id().to_string())).collect()
    }

    pub fn corrupt_files(&mut self, b: usize, directories: Vec<PathBuf>) {
        if directories.is_empty() {
            return;
        }
        let fs = self.brokers[b].fs.clone();
        let older = self.bad_disk.snapshot.replace(fs.killed());
        for directory in directories {
            let suffix = [".log", ".log", ".txnindex", ""][self.rng.below(4)];
            let mut files = fs.read_dir(&directory).unwrap_or_default();
            files.retain(|file| file.name.ends_with(suffix));
            if files.is_empty() {
                continue;
            }
            let log = directory.clone();
            let file = directory.join(&files[self.rng.below(files.len())].name);
            let (name, path, how) = match (self.rng.below(6), &older) {
                (0, _) => ("zeroes a page of", file, Corruption::ZeroedPage),
                (1, _) => ("truncates", file, Corruption::Truncated),
                (2, _) => ("deletes", file, Corruption::Deleted),
                (3, _) => ("deletes", directory, Corruption::Deleted),
                (4, Some(older)) => ("reverts", file, Corruption::OlderVersion(older.clone())),
                _ => ("flips a bit in", file, Corruption::BitFlip),
            };
            let is_segment = path.extension() == Some("log".as_ref());
            let before = match is_segment && matches!(how, Corruption::BitFlip) {
                true => headers(&fs.read(&path, u64::MAX).unwrap_or_default()),
                false => Vec::new(),
            };
            // A new file has no older version.
            if fs.corrupt(&path, &how, &mut self.rng).is_ok() {
                self.note(format_args!("the disk of broker {b} {name} {}", path.display()));
                self.bad_disk.unscrubbed = true;
                if is_segment && matches!(how, Corruption::OlderVersion(_) | Corruption::BitFlip) {
                    let moved = self.move_within_gap(&fs, &path, &before);
                    self.bad_disk.moved_within_gap.extend(moved);
                    let unseen = self.with_unrecorded_epoch(&fs, &log);
                    self.bad_disk.struck_unseen.extend(unseen);

                    let key = self.key_of_directory(&log);
                    let is_flip = matches!(how, Corruption::BitFlip);
                    self.bad_disk.flipped.extend(key.filter(|_| is_flip));

                    let has_manifest = intact_manifest(&fs).is_some();
                    let unrecorded = key.filter(|_| is_flip && !has_manifest);
                    self.bad_disk.flipped_without_manifest.extend(unrecorded);
                }
            }
        }
    }

    /// The new offsets of a batch that has moved since `segment` had the batches `before`, if it
    /// still lies between its neighbours.
    fn move_within_gap(
        &self,
        fs: &SimFs,
        segment: &Path,
        before: &[BatchHeader],
    ) -> Option<(Key, Range<Offset>)> {
        let key = self.key_of_directory(segment.parent()?)?;
        let base: Offset = segment.file_stem()?.to_str()?.parse().ok()?;

        let after = headers(&fs.read(segment, u64::MAX).ok()?);
        let at = before.iter().zip(&after).position(|(a, b)| a.base_offset != b.base_offset)?;
        let from = before[..at].last().map_or(base, BatchHeader::next_offset);
        let to = before.get(at + 1)?.base_offset;
        let moved = after[at].base_offset..after[at].next_offset();
        (from <= moved.start && moved.end <= to).then_some((key, moved))
    }

    fn key_of_directory(&self, directory: &Path) -> Option<Key> {
        let (topic, partition) = directory.file_name()?.to_str()?.rsplit_once('-')?;
        self.key_in(topic, partition.parse().ok()?)
    }

    /// The partition in `directory`, unless the manifest has the epoch of its last committed record.
    fn with_unrecorded_epoch(&self, fs: &SimFs, directory: &Path) -> Option<(Key, Offset)> {
        let (topic, partition) = directory.file_name()?.to_str()?.rsplit_once('-')?;
        let key = self.key_in(topic, partition.parse().ok()?)?;
        let committed = self.oracle.committed.get(&key)?.last()?.epoch;

        let manifest = intact_manifest(fs)?;
        let line = manifest.lines().find(|l| l.starts_with(&format!("{topic} {partition} ")))?;
        let field = |at| line.split(' ').nth(at).and_then(|word| word.parse::<i64>().ok());
        let end = field(MANIFEST_END_FIELD).filter(|end| *end < self.oracle.committed_end(key))?;
        (field(MANIFEST_EPOCH_FIELD) < Some(committed.into())).then_some((key, end))
    }

    fn scrub_logs(&mut self, b: usize, scope: ScrubScope) {
        let Some(life) = &self.brokers[b].life else { return };
        let now = life.table.clock.now();
        let fails = |slot: &&Arc<Slot>| scrub(&Locked(slot), scope, now, &mut |_| true).is_err();
        let failures = life.table.all().iter().filter(fails).count();
        self.bad_disk.unscrubbed &= failures > 0 || scope != ScrubScope::All;
    }

    /// A new `read_committed` consumer. The others are at the log end, far from most corruption.
    fn reread_committed(&mut self, slot: &Slot, now: Now) {
        let mut position = slot.lock().log.log_start_offset();
        loop {
            let Ok(given) = read_stable(&mut slot.lock(), position, now) else { return };
            let next = self.check_stable((slot.topic_id, slot.partition), position, &given);
            if std::mem::replace(&mut position, next) == next {
                return;
            }
        }
    }

    /// What the scrubber and the repair driver do periodically.
    pub fn scrub_and_repair(&mut self, b: usize, round: u64) {
        let life = self.brokers[b].life.as_ref().filter(|_| self.has_bad_disk(b));
        let Some(life) = life else { return };
        let (table, image) = (Arc::clone(&life.table), Arc::clone(life.loader.image()));
        if self.bad_disk.unscrubbed {
            for slot in table.all().iter().filter(|slot| *slot.topic == *TXN_TOPIC) {
                self.reread_committed(slot, table.clock.now());
            }
        }
        let all = self.bad_disk.unscrubbed && round % 4 == 3;
        self.scrub_logs(b, if all { ScrubScope::All } else { ScrubScope::Suspects });
        for slot in table.all() {
            let ranges = slot.lock().log.corruption();
            if ranges.is_empty() {
                continue;
            }
            let is_cut = |o| self.net.cut.contains(&(Place::Broker(b), Place::Broker(o)));
            let partition = image.topics().partition(slot.topic_id, slot.partition);
            let replicas = partition.into_iter().flat_map(|p| p.replicas.iter());
            let peers = replicas.map(|id| self.index_of(*id)).filter(|o| *o != b).map(|o| {
                let table = &self.brokers[o].life.as_ref().filter(|_| !is_cut(o))?.table;
                Some((table.by_id(slot.topic_id, slot.partition)?, table.clock.now()))
            });
            let mut peers = Others(peers.collect());
            let done = repair(&Locked(&slot), &mut peers, &[], table.clock.now());
            self.note(format_args!("broker {b} repairs {} {ranges:?}: {done:?}", slot.id()));
        }
    }

    /// The content of a log that failed to read, with the committed records in place of a corrupt
    /// range. `None` if no such range explains the failure.
    pub fn content_around_corruption(
        &mut self,
        b: usize,
        slot: &Slot,
        offsets: Range<Offset>,
    ) -> Option<Vec<(Offset, Rec)>> {
        let ranges = slot.lock().log.corruption();
        let range = ranges.iter().find(|r| r.from < offsets.end && offsets.start < r.to);
        let range = range.filter(|_| self.has_bad_disk(b))?;
        let lost = range.from.max(offsets.start)..range.to.min(offsets.end);
        let mut content = self.content(b, slot, offsets.start, lost.start);
        let committed = self.oracle.committed.get(&(slot.topic_id, slot.partition))?;
        content.extend((0..).zip(committed.iter().copied()).filter(|(at, _)| lost.contains(at)));
        content.extend(self.content(b, slot, lost.end, offsets.end));
        // A failed disk has returned nothing for the parts around the range.
        self.is_readable(b).then_some(content)
    }

    /// Whether a read has just failed to load a log, which must replace lost files on a full disk.
    /// `progress` checks that it is loaded later.
    pub fn awaits_space(&self, b: usize, slot: &Slot) -> bool {
        self.has_bad_disk(b) && self.healing_since.is_none() && slot.lock().log.is_deferred()
    }

    /// What is still to be scrubbed or repaired.
    pub fn corruption_left(&self) -> Option<String> {
        let table = &self.brokers[self.plan.bad_disk?].life.as_ref()?.table;
        let (corrupt, unscrubbed) =
            (table.dirs()[0].log_dir.corrupt_logs().all(), self.bad_disk.unscrubbed);
        (unscrubbed || !corrupt.is_empty())
            .then(|| format!("unscrubbed {unscrubbed}, corrupt {corrupt:?}"))
    }
}

fn intact_manifest(fs: &SimFs) -> Option<String> {
    [MANIFEST, SYNCED_MANIFEST].iter().find_map(|name| intact_body(fs, name))
}
