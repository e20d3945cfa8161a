//! Records on their way into batches, by partition (`RecordAccumulator`). Of each partition one batch
//! is on the way to its leader at a time, so order holds through every retry. Waits for nothing itself.
//! Uses `partitioner`.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use tokio::time::Instant;

use super::{Partition, cluster::Topic, partitioner};
use crate::record::{BatchBuilder, BatchFull, Codec, Compression};

/// A record to send. It is copied once, into its batch.
#[derive(Debug, Clone, Copy, Default)]
pub struct Outgoing<'a> {
    pub partition: Option<i32>,
    /// In milliseconds since the Unix epoch; without, the time of sending.
    pub timestamp: Option<i64>,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [(&'a [u8], Option<&'a [u8]>)],
}

/// How records are gathered.
#[derive(Debug, Clone, Copy)]
pub(super) struct BatchConfig {
    pub(super) batch_bytes: usize,
    pub(super) request_bytes_max: usize,
    pub(super) linger: Duration,
    pub(super) compression: Compression,
}

/// The producer that the cluster knows, and its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) id: i64,
    pub(super) epoch: i16,
    pub(super) transactional: bool,
}

/// Records of one partition, and what the caller gave with each.
#[derive(Debug)]
pub(super) struct Batch<T> {
    open: Option<BatchBuilder>,
    sealed: Bytes,
    pub(super) notes: Vec<T>,
    pub(super) since: Instant,
    pub(super) attempts: u32,
    not_before: Option<Instant>,
    size: usize,
}

impl<T> Batch<T> {
    /// The batch as it is sent, the same each time; empty before it was due.
    pub(super) fn bytes(&self) -> Bytes {
        self.sealed.clone()
    }
}

#[derive(Debug)]
struct Queue<T> {
    waiting: VecDeque<Batch<T>>,
    under_way: bool,
    has_failed: bool,
    /// Whose numbers `sequence` counts.
    identity: Option<Identity>,
    sequence: i32,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        let (waiting, identity) = (VecDeque::new(), None);
        Self { waiting, under_way: false, has_failed: false, identity, sequence: 0 }
    }
}

/// What is due.
#[derive(Debug)]
pub(super) struct Due<T> {
    /// By leader.
    pub(super) requests: BTreeMap<i32, Vec<(Partition, Batch<T>)>>,
    /// Topics with partitions that have no known leader.
    pub(super) lost: BTreeSet<Arc<str>>,
    /// Batches that are given up, as one before them has failed.
    pub(super) dropped: Vec<(Partition, Batch<T>)>,
    /// When there is more.
    pub(super) next: Option<Instant>,
}

/// A partition that takes all records without a key until it had as many as a batch has.
#[derive(Debug)]
struct Sticky {
    partition: i32,
    size: usize,
}

/// All batches that are not done with.
#[derive(Debug)]
pub(super) struct Batches<T> {
    opts: BatchConfig,
    queues: BTreeMap<Partition, Queue<T>>,
    /// Where records without a key go, by topic.
    sticky: BTreeMap<Arc<str>, Sticky>,
    /// Batches that are not done with.
    pub(super) count: usize,
    /// Batches that are done with, but whose caller is yet to be notified.
    unreported: usize,
    /// Their bytes.
    pub(super) size: usize,
    /// Whether batches are sent though they are not full.
    pub(super) hurry: bool,
    /// Whether a partition gets nothing more after a batch of it has failed.
    pub(super) stops_at_failure: bool,
    /// A record whose batch alone would be larger than this is compressed.
    pub(super) compress_above: usize,
}

impl<T> Batches<T> {
    pub(super) fn new(opts: BatchConfig) -> Self {
        let (queues, sticky) = (BTreeMap::new(), BTreeMap::new());
        Self {
            opts,
            queues,
            sticky,
            count: 0,
            unreported: 0,
            size: 0,
            hurry: false,
            stops_at_failure: false,
            compress_above: usize::MAX,
        }
    }

    /// Chooses the record's partition. `seed` decides where the first record without a key goes.
    pub(super) fn partition(
        &mut self,
        topic: &Topic,
        record: &Outgoing<'_>,
        seed: u64,
    ) -> Partition {
        let count = topic.leaders.len();
        if let Some(partition) = record.partition {
            return (Arc::clone(&topic.name), partition);
        }
        if let Some(key) = record.key {
            return (Arc::clone(&topic.name), partitioner::of_key(key, count));
        }
        let sticky = self.sticky.entry(Arc::clone(&topic.name)).or_insert_with(|| {
            let count = u64::try_from(count.max(1)).unwrap_or(1);
            Sticky { partition: i32::try_from(seed % count).unwrap_or_default(), size: 0 }
        });
        let partition = (Arc::clone(&topic.name), sticky.partition);
        let last = self.queues.get(&partition).and_then(|q| q.waiting.back());
        // Batches that leave before they are full move it on, too.
        let had_its_share = sticky.size >= self.opts.batch_bytes;
        sticky.size += size_of(record);
        if !last.map_or(had_its_share, |b| is_full(b, record, &self.opts)) {
            return partition;
        }
        // The next one that has a leader.
        let led = |p: &i32| {
            usize::try_from(*p).is_ok_and(|p| topic.leaders.get(p).is_some_and(|l| *l >= 0))
        };
        let end = i32::try_from(count).unwrap_or(i32::MAX);
        let now = sticky.partition;
        let next = (now + 1..end).chain(0..now).find(led).unwrap_or(now);
        *sticky = Sticky { partition: next, size: size_of(record) };
        (Arc::clone(&topic.name), next)
    }

    /// Adds a record. Returns whether a new batch began, whose time has to be watched.
    ///
    /// # Errors
    /// The record alone is too large for a request. `note` comes back.
    pub(super) fn append(
        &mut self,
        partition: &Partition,
        record: &Outgoing<'_>,
        (timestamp, now): (i64, Instant),
        note: T,
    ) -> Result<bool, (BatchFull, T)> {
        let opts = self.opts;
        if !self.queues.contains_key(partition) {
            self.queues.insert(partition.clone(), Queue::default());
        }
        let Some(queue) = self.queues.get_mut(partition) else { return Ok(false) };
        let begins = queue.waiting.back().is_none_or(|b| is_full(b, record, &opts));
        if begins {
            let open = BatchBuilder::new(opts.compression).limit(opts.request_bytes_max);
            queue.waiting.push_back(Batch {
                open: Some(open),
                sealed: Bytes::new(),
                notes: Vec::new(),
                since: now,
                attempts: 0,
                not_before: None,
                size: 0,
            });
            self.count += 1;
        }
        let Some(batch) = queue.waiting.back_mut() else { return Ok(false) };
        let Some(open) = &mut batch.open else { return Ok(false) };
        if let Err(e) = open.append(timestamp, record.key, record.value, record.headers) {
            if begins {
                queue.waiting.pop_back();
                self.count -= 1;
            }
            return Err((e, note));
        }
        if begins && open.size() > self.compress_above {
            let mut packed =
                BatchBuilder::new(Compression::of(Codec::Zstd)).limit(opts.request_bytes_max);
            if packed.append(timestamp, record.key, record.value, record.headers).is_ok() {
                *open = packed;
            }
        }

        let size = open.size();
        self.size += size - batch.size;
        batch.size = size;
        batch.notes.push(note);
        Ok(begins || size >= opts.batch_bytes)
    }

    /// Takes what can be sent now: one batch a partition, for leaders that are not `busy`.
    pub(super) fn due(
        &mut self,
        now: Instant,
        identity: Option<Identity>,
        busy: &BTreeSet<i32>,
        leader: impl Fn(&Partition) -> Option<i32>,
    ) -> Due<T> {
        let dropped = match self.stops_at_failure {
            true => self.give_up_where(|queue| queue.has_failed),
            false => Vec::new(),
        };
        let mut due = Due { requests: BTreeMap::new(), lost: BTreeSet::new(), dropped, next: None };
        let mut sizes: BTreeMap<i32, usize> = BTreeMap::new();
        for (partition, queue) in self.queues.iter_mut().filter(|(_, q)| !q.under_way) {
            let several = queue.waiting.len() > 1;
            let Some(first) = queue.waiting.front() else { continue };
            let full = several || first.size >= self.opts.batch_bytes || first.open.is_none();
            let lingers =
                if full || self.hurry { first.since } else { first.since + self.opts.linger };
            let at = first.not_before.map_or(lingers, |until| until.max(lingers));
            if at > now {
                due.next = Some(due.next.map_or(at, |next| next.min(at)));
                continue;
            }
            let Some(leader) = leader(partition) else {
                due.lost.insert(Arc::clone(&partition.0));
                continue;
            };
            let size = sizes.entry(leader).or_default();
            let fits = *size == 0 || *size + first.size <= self.opts.request_bytes_max;
            if busy.contains(&leader) || !fits {
                continue;
            }
            *size += first.size;
            let Some(mut batch) = queue.waiting.pop_front() else { continue };
            // Sent again it has the same numbers, or the next batch would seem to leave a gap.
            if let Some(open) = batch.open.take() {
                let open = match identity {
                    Some(identity) => queue.number(open, identity),
                    None => open,
                };
                batch.sealed = open.finish();
            }
            queue.under_way = true;
            due.requests.entry(leader).or_default().push((partition.clone(), batch));
        }
        due
    }

    /// A batch is done with, whatever became of it. `broken`: the next one needs another identity, as
    /// the numbers of this one may be missing.
    pub(super) fn done(&mut self, partition: &Partition, size: usize, broken: bool) {
        self.count -= 1;
        self.unreported += 1;
        self.size -= size;
        if let Some(queue) = self.queues.get_mut(partition) {
            queue.under_way = false;
            if broken {
                queue.identity = None;
                queue.has_failed = true;
            }
        }
    }

    /// The caller knows what became of a batch.
    pub(super) fn mark_reported(&mut self) {
        self.unreported -= 1;
    }

    /// Whether the caller knows what became of every record.
    pub(super) fn is_settled(&self) -> bool {
        self.count == 0 && self.unreported == 0
    }

    /// A batch has to be sent again, no sooner than `at`.
    pub(super) fn again(&mut self, partition: &Partition, mut batch: Batch<T>, at: Instant) {
        batch.not_before = Some(at);
        if let Some(queue) = self.queues.get_mut(partition) {
            queue.under_way = false;
            queue.waiting.push_front(batch);
        }
    }

    /// When the oldest batch that waits began.
    pub(super) fn oldest(&mut self) -> Option<Instant> {
        self.queues.values().filter_map(|queue| Some(queue.waiting.front()?.since)).min()
    }

    /// Gives up what waits.
    pub(super) fn give_up(&mut self) -> Vec<(Partition, Batch<T>)> {
        self.give_up_where(|_| true)
    }

    fn give_up_where(
        &mut self,
        is_chosen: impl Fn(&Queue<T>) -> bool,
    ) -> Vec<(Partition, Batch<T>)> {
        let mut out = Vec::new();
        for (partition, queue) in self.queues.iter_mut().filter(|(_, queue)| is_chosen(queue)) {
            queue.has_failed |= !queue.waiting.is_empty();
            for batch in queue.waiting.drain(..) {
                self.count -= 1;
                self.unreported += 1;
                self.size -= batch.size;
                out.push((partition.clone(), batch));
            }
        }
        out
    }
}

impl<T> Batch<T> {
    /// What [`Batches::done`] wants to know.
    pub(super) fn size(&self) -> usize {
        self.size
    }
}

impl<T> Queue<T> {
    /// Gives the records of a batch their numbers.
    fn number(&mut self, open: BatchBuilder, identity: Identity) -> BatchBuilder {
        if self.identity != Some(identity) {
            (self.identity, self.sequence) = (Some(identity), 0);
        }
        let first = self.sequence;
        // From the largest number it goes on with 0.
        self.sequence = first.wrapping_add(open.count()) & i32::MAX;
        let open = open.producer(identity.id, identity.epoch, first);
        if identity.transactional { open.transactional() } else { open }
    }
}

/// Bytes of a record in a batch, at most.
fn size_of(record: &Outgoing<'_>) -> usize {
    /// Lengths and deltas.
    const OVERHEAD: usize = 36;
    let field = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = record.headers.iter().map(|(key, value)| key.len() + field(*value) + 10);
    field(record.key) + field(record.value) + headers.sum::<usize>() + OVERHEAD
}

/// Whether `record` does not go into `batch` any more.
fn is_full<T>(batch: &Batch<T>, record: &Outgoing<'_>, opts: &BatchConfig) -> bool {
    let size = batch.size + size_of(record);
    batch.open.is_none() || batch.attempts > 0 || size > opts.batch_bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{base::Uuid, record::BatchHeader};

    const OPTIONS: BatchConfig = BatchConfig {
        batch_bytes: 200,
        request_bytes_max: 1000,
        linger: Duration::from_millis(5),
        compression: Compression::None,
    };
    const ME: Identity = Identity { id: 7, epoch: 1, transactional: false };

    fn topic(leaders: &[i32]) -> Topic {
        Topic::with_leaders("t", Uuid::ONE, leaders.to_vec())
    }

    fn add(all: &mut Batches<u32>, topic: &Topic, size: usize, note: u32) -> Partition {
        let value = vec![0; size];
        let record = Outgoing { value: Some(&value), ..Outgoing::default() };
        let partition = all.partition(topic, &record, 0);
        all.append(&partition, &record, (0, topic_time(topic)), note).unwrap();
        partition
    }

    fn topic_time(topic: &Topic) -> Instant {
        topic.known_since()
    }

    fn due(all: &mut Batches<u32>, at: Instant) -> Vec<(Partition, Batch<u32>)> {
        let due = all.due(at, Some(ME), &BTreeSet::new(), |_| Some(1));
        due.requests.into_values().flatten().collect()
    }

    #[test]
    fn batches_go_when_full_or_old_and_one_at_a_time() {
        let (mut all, topic) = (Batches::new(OPTIONS), topic(&[1]));
        let begun = topic_time(&topic);
        let partition = add(&mut all, &topic, 10, 0);
        assert!(due(&mut all, begun).is_empty());
        for (size, note) in [(60, 1), (40, 2), (40, 3)] {
            add(&mut all, &topic, size, note);
        }
        let first = due(&mut all, begun).remove(0).1;
        assert_eq!(first.notes, [0, 1]);
        assert!(due(&mut all, begun + OPTIONS.linger).is_empty(), "one is under way");
        all.again(&partition, first, begun);
        let first = due(&mut all, begun).remove(0).1;
        let head = |batch: &Batch<u32>| BatchHeader::read(&batch.bytes()).unwrap();
        assert_eq!((head(&first).producer_id, head(&first).base_sequence), (7, 0));
        all.done(&partition, first.size(), false);
        let second = due(&mut all, begun + OPTIONS.linger).remove(0).1;
        assert_eq!((head(&second).base_sequence, all.count), (2, 1));
        all.done(&partition, second.size(), true);
        assert_eq!((all.count, all.size), (0, 0));
        all.mark_reported();
        assert!(!all.is_settled(), "who flushes waits until both are told of");
        all.mark_reported();
        assert!(all.is_settled());
        add(&mut all, &topic, 1, 9);
        assert_eq!(head(&due(&mut all, begun + OPTIONS.linger)[0].1).base_sequence, 0);
    }

    #[test]
    fn records_without_a_key_change_partitions_with_the_batch() {
        let (mut all, topic) = (Batches::new(OPTIONS), topic(&[1, -1, 1]));
        let all: Vec<i32> = (0..6).map(|n| add(&mut all, &topic, 45, n).1).collect();
        assert_eq!(all, [0, 0, 2, 2, 0, 0]);
    }

    #[test]
    fn slow_records_without_a_key_reach_all_partitions() {
        let (mut all, topic) = (Batches::new(OPTIONS), topic(&[1, 1]));
        let mut at = topic_time(&topic);
        let mut send = |n| {
            let partition = add(&mut all, &topic, 45, n);
            at += OPTIONS.linger;
            let batch = due(&mut all, at).remove(0).1;
            all.done(&partition, batch.size(), false);
            partition.1
        };
        assert_eq!((0..8).map(&mut send).collect::<Vec<_>>(), [0, 0, 0, 1, 1, 1, 0, 0]);
    }

    #[test]
    fn a_record_may_be_larger_than_a_batch_and_not_than_a_request() {
        let (mut all, topic) = (Batches::new(OPTIONS), topic(&[1]));
        add(&mut all, &topic, 900, 0);
        let value = vec![0; 1000];
        let record = Outgoing { value: Some(&value), ..Outgoing::default() };
        let partition = all.partition(&topic, &record, 0);
        let refused = all.append(&partition, &record, (0, topic_time(&topic)), 5);
        assert_eq!(refused.unwrap_err().1, 5);
        assert_eq!(all.count, 1);
    }
}
