//! What the logs have ever committed, and whether every kept point has that.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use vltava_app::{
    backup::{
        Bucket, Loader, Service, Sink,
        point::{self, Point, is_exact},
    },
    base::{Offset, ports::Clock as _},
    metadata::tiers::Key,
    replica::{partition::Isolation, table::Slot},
    testing::clock::SimEntropy,
    tier::{Settings, Tier},
};

use super::{
    broker::{AGE_MS, RETENTION_MS},
    cluster::{COMPACTED, Cluster, PLAIN, SAVED, TIERED},
    load::{AT_LEAST_ONCE, EXACTLY_ONCE, Load},
};
use crate::{
    records::{self, Kind, Rec},
    tiered::{cluster::NODES, oracle::bytes_of},
};

pub type Records = BTreeMap<Offset, Rec>;

/// One partition.
#[derive(Default)]
struct History {
    /// Each log that it has had, without any deletion. The last is the present one.
    branches: Vec<Records>,
    /// When the present one had which end.
    ends: Vec<(i64, Offset)>,
}

#[derive(Default)]
pub struct Oracle {
    histories: BTreeMap<Key, History>,
    /// The kept points, each with a time before its cut.
    pub points: BTreeMap<u64, (Point, i64)>,
    last_seen_ms: i64,
    pub exact: usize,
    /// The wall clock has gone back, so a broker that missed a round cannot know the age.
    pub has_clock_gone_back: bool,
}

struct Collect(Records);

impl Sink for Collect {
    fn take(&mut self, chunk: Bytes, offsets: Range<Offset>) -> BoxFuture<'_, Result<(), String>> {
        let all = records::decode(&chunk).unwrap().into_iter();
        self.0.extend(all.filter(|(offset, _)| offsets.contains(offset)));
        Box::pin(async { Ok(()) })
    }
}

/// The bucket as it is now.
pub fn frozen(cluster: &Cluster) -> Arc<Tier> {
    let settings = Settings {
        cluster_id: String::new(),
        cache_bytes: 0,
        encryption_key: None,
        is_single_threaded: true,
    };
    let (store, entropy) = (Arc::new(cluster.store.frozen()), Arc::new(SimEntropy::new(0)));
    Tier::new(store, settings, cluster.time.clone(), entropy)
}

pub fn at_once<T>(future: impl Future<Output = T>) -> T {
    tokio::task::unconstrained(future).now_or_never().unwrap()
}

/// What a restore gets of one partition.
pub fn load(tier: &Tier, point: &Point, key: Key) -> Records {
    let (entry, mut sink) = (point.partition(key).unwrap(), Collect(Records::new()));
    let loaded =
        at_once(Loader { tier, entry, from: entry.start, skips_defects: false }.run(&mut sink));
    loaded.unwrap_or_else(|e| panic!("point {} cannot be restored: {e}", point.header.number));
    sink.0
}

/// The committed records of a leader's local log, from `from` on.
pub fn read(cluster: &Cluster, slot: &Slot, from: Offset) -> Records {
    let (mut partition, mut all) = (slot.lock(), Records::new());
    let mut at = from.max(partition.log.log_start_offset()).max(partition.log_start());
    let first = at;
    while at < partition.high_watermark() {
        let found =
            partition.read(at, 1 << 20, true, Isolation::ReadUncommitted, cluster.time.now());
        let bytes = bytes_of(&found.unwrap());
        let headers = vltava_app::record::batch::batches(&bytes).map(|batch| batch.unwrap().0);
        let Some(last) = headers.last() else { break };
        all.extend(
            records::decode(&bytes).unwrap().into_iter().filter(|(offset, _)| *offset >= first),
        );
        at = last.next_offset();
    }
    all
}

fn end_of(records: &Records) -> Offset {
    records.last_key_value().map_or(0, |(offset, _)| offset + 1)
}

fn state<'a>(records: impl Iterator<Item = &'a Rec>) -> BTreeMap<u64, u64> {
    let last: BTreeMap<_, _> = records.map(|record| (record.key, record)).collect();
    last.into_iter().filter(|(_, r)| !r.tombstone).map(|(key, r)| (key, r.value)).collect()
}

/// Whether `found` has the state of `branch` at `end`. It may lack a key's last record if a replica has
/// compacted it in favor of one which an unclean election has then truncated: the log has lost it
/// too, and shows an older value or none.
fn has_state(found: &Records, branch: &Records, end: Offset, branches: &[Records]) -> bool {
    let is_lost = |key: u64| {
        let last = branch.range(..end).rfind(|(_, record)| record.key == key).unwrap().0;
        let mut later = branches.iter().flat_map(|other| other.range(last + 1..));
        !found.contains_key(last)
            && later.any(|(offset, record)| record.key == key && branch.get(offset) != Some(record))
    };

    let actual = state(found.values());
    let expected = state(branch.range(..end).map(|(_, record)| record));
    let mut keys = actual.keys().chain(expected.keys());
    keys.all(|key| actual.get(key) == expected.get(key) || is_lost(*key))
}

/// The values of the committed transactions.
fn committed<'a>(records: impl Iterator<Item = &'a Rec>) -> Vec<u64> {
    let (mut all, mut open) = (Vec::new(), Vec::new());
    for record in records {
        match record.kind {
            Kind::InTxn => open.push(record.value),
            Kind::Marker { commit: true, .. } => all.append(&mut open),
            Kind::Marker { .. } => open.clear(),
            _ => {}
        }
    }
    all
}

pub fn offset_of(point: &Point, group: &str) -> Option<Offset> {
    point.body.groups.iter().find(|g| g.name == group).map(|group| group.commits[0].offset)
}

impl Oracle {
    /// Notes what the leaders have committed.
    pub fn observe(&mut self, cluster: &Cluster) {
        for key in SAVED {
            let History { branches, ends } = self.histories.entry(key).or_default();
            branches.resize_with(branches.len().max(1), Records::new);
            let Some(slot) = cluster.leader(key) else { continue };
            let branch = branches.last_mut().unwrap();
            branch.extend(read(cluster, &slot, end_of(branch)));
            ends.push((cluster.time.ms(), end_of(branch)));
        }
    }

    /// The partition goes on from the log of its new leader, which has `records` and ends at `end`.
    pub fn fork(&mut self, key: Key, records: &Records, end: Offset) {
        let History { branches, ends } = self.histories.get_mut(&key).unwrap();
        let shared = |branch: &Records| {
            let differs =
                records.iter().find(|(offset, record)| branch.get(offset) != Some(record));
            differs.map_or(end, |(offset, _)| *offset).min(end_of(branch))
        };
        let mut branch = branches.iter().max_by_key(|branch| shared(branch)).unwrap().clone();
        let cut = shared(&branch);
        branch.split_off(&cut);
        branch.extend(records.range(cut..));
        branches.push(branch);
        ends.clear();
    }

    /// The log that `point` has of the partition, without any deletion.
    fn check_partition(&self, tier: &Tier, point: &Point, key: Key) -> &Records {
        let (entry, found) = (point.partition(key).unwrap(), load(tier, point, key));
        let end = point::end(entry);
        let branches = &self.histories[&key].branches;
        let is_it = |branch: &&Records| match key {
            _ if end == entry.start => true,
            _ if end > end_of(branch) => false,
            COMPACTED => {
                found.iter().all(|(offset, record)| branch.get(offset) == Some(record))
                    && has_state(&found, branch, end, branches)
            }
            _ => found.iter().eq(branch.range(entry.start..end)),
        };
        let branch = branches.iter().find(is_it);
        branch.unwrap_or_else(|| {
            panic!("point {} has a log that {key:?} never had", point.header.number)
        })
    }

    fn check_point(&self, tier: &Tier, point: &Point, load: &Load) {
        let is_first_life = point.body.metadata.as_ref().unwrap().cluster_id == "first";
        // The tier of old disks names segments that its later life has deleted.
        let keys = SAVED.into_iter().filter(|key| is_first_life || *key != TIERED);
        let logs: BTreeMap<_, _> =
            keys.map(|key| (key, self.check_partition(tier, point, key))).collect();
        if !is_first_life || !is_exact(&point.header) {
            return;
        }

        let (number, end) = (point.header.number, |key| point::end(point.partition(key).unwrap()));
        let [plain, tiered] =
            [PLAIN, TIERED].map(|key| committed(logs[&key].range(..end(key)).map(|(_, r)| r)));
        assert_eq!(plain, tiered, "point {number} has a part of a transaction");
        assert!(load.committed.lock().unwrap().starts_with(&plain), "point {number} lacks one");
        let offset = offset_of(point, EXACTLY_ONCE).map(|offset| offset as u64);
        assert_eq!(offset, plain.last().copied(), "the offset in point {number}");
        let offset = offset_of(point, AT_LEAST_ONCE);
        assert!(offset <= Some(end(PLAIN)), "point {number} has an offset beyond the output");
    }

    /// Checks the new points and the oldest, or with `all` every kept one.
    pub fn check_bucket(&mut self, cluster: &Cluster, load: &Load, all: bool) {
        let tier = frozen(cluster);
        let newest = at_once(Bucket(&tier).newest()).unwrap();
        let Some(oldest) = newest.point.map(|point| point.header.oldest) else { return };

        let kept = self.points.split_off(&oldest);
        for (number, (_, ms)) in std::mem::replace(&mut self.points, kept) {
            let lived_ms = cluster.time.ms() - ms;
            assert!(lived_ms >= RETENTION_MS - 2 * AGE_MS, "point {number} lived {lived_ms} ms");
        }
        for (number, (point, _)) in &self.points {
            assert!(newest.numbers.contains(number), "point {number} is gone");
            if all || *number == oldest {
                assert_eq!(&at_once(Bucket(&tier).point(*number)).unwrap(), point);
                self.check_point(&tier, point, load);
            }
        }

        let known = self.points.last_key_value().map_or(0, |(number, _)| *number);
        for number in
            newest.numbers.into_iter().filter(|number| *number > known && *number >= oldest)
        {
            let point = at_once(Bucket(&tier).point(number)).unwrap();
            let writer = &point.body.metadata.as_ref().unwrap().cluster_id;
            assert_ne!(writer, "clone", "a copy of a running cluster has written point {number}");
            if writer != "restored" {
                self.check_point(&tier, &point, load);
            }
            self.exact += usize::from(is_exact(&point.header));
            self.points.insert(number, (point, self.last_seen_ms));
        }
        if self.points.last_key_value().is_some_and(|(number, _)| *number > known) {
            // It is the time of the last look that found no point after this one's parent.
            self.last_seen_ms = cluster.time.ms() - 2 * super::CHECK_EVERY_MS;
        }
    }

    /// The age that each broker reports must be no less than that of any record that its point lacks.
    pub fn check_ages(&self, cluster: &Cluster) {
        for id in NODES.into_iter().filter(|_| !self.has_clock_gone_back) {
            let Some(gauges) = Service::of(&cluster.broker(id).table).and_then(|s| s.gauges())
            else {
                continue;
            };
            let Some((point, _)) = self.points.get(&gauges.number) else { continue };
            let then_ms = cluster.time.ms() - gauges.age_ms as i64;
            for key in SAVED {
                let ends = &self.histories[&key].ends;
                let had = ends[..ends.partition_point(|(ms, _)| *ms < then_ms)].last();
                let has = point::end(point.partition(key).unwrap());
                assert!(
                    had.is_none_or(|(_, end)| *end <= has),
                    "broker {id} reports {gauges:?}, but {key:?} ends at {has}, and had {had:?}"
                );
            }
        }
    }

    /// Whether the newest point is exact, and has all that is committed.
    pub fn is_all_saved(&self) -> bool {
        self.points.last_key_value().is_some_and(|(_, (point, _))| {
            let is_saved = |key: Key| {
                let present = self.histories[&key].branches.last().unwrap();
                point::end(point.partition(key).unwrap()) == end_of(present)
            };
            is_exact(&point.header) && SAVED.into_iter().all(is_saved)
        })
    }
}
