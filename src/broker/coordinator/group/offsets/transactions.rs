//! Offsets that are committed in transactions: pending from TxnOffsetCommit until the marker of the
//! transaction, which makes them count or drops them (`OffsetMetadataManager`, KIP-98, KIP-447).
//! Synchronous.
//!
//! Which of two commits of one partition is newer follows from the order of the records, not of the
//! markers: a plain commit that came after a pending one outlives it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    calls::{
        CommitReply, DeleteOffsetsReply, EndTxnCall, FetchCall, FetchReply, TxnCommitCall, TxnWrite,
    },
    commits,
};
use crate::{
    base::{ErrorCode, Mutant, Now, PartitionId, Uuid, mutant},
    coordinator::{
        group::{
            calls::{Effect, Reply},
            classic::group::ClassicGroup,
            context::{AfterAppend, GroupContext},
            records::{OffsetAndMetadata, Record},
            shard::Shard,
            streams::commits as streams,
        },
        runtime::{
            calls::{Ticket, Token},
            ports::Appended,
        },
    },
};

/// Group, topic, partition.
type Key = (Arc<str>, Arc<str>, PartitionId);
type KeyRef<'a> = (&'a Arc<str>, &'a Arc<str>, PartitionId);

/// What is pending for one partition of a group.
#[derive(Debug, Default)]
struct Open {
    producers: BTreeSet<i64>,
    /// When the newest offset that counts was written, as `TxnOffsets::written` counts; 0 if that
    /// was before the first of the pending ones.
    counts_since: u64,
}

/// The pending offsets of a shard.
#[derive(Debug, Default)]
pub(crate) struct TxnOffsets {
    /// Counts commits as they are written: a higher number is a later record.
    written: u64,
    by_producer: BTreeMap<i64, BTreeMap<Key, (u64, OffsetAndMetadata)>>,
    /// The epochs of those producers.
    epochs: BTreeMap<i64, i16>,
    /// What [`TxnOffsets::rename`] gave, until it is appended.
    pub(super) renamed: Vec<TxnWrite>,
    open: BTreeMap<Key, Open>,
    writing: BTreeMap<Ticket, (TxnWrite, AfterAppend)>,
}

impl TxnOffsets {
    pub(crate) fn has_renamed(&self) -> bool {
        !self.renamed.is_empty()
    }

    /// All pending offsets, each with its group, topic and partition.
    pub(super) fn pending(&self) -> impl Iterator<Item = (KeyRef<'_>, &OffsetAndMetadata)> {
        let all = self.by_producer.values().flatten();
        all.map(|((group, topic, partition), (_, value))| ((group, topic, *partition), value))
    }

    pub(crate) fn note_epoch(&mut self, producer_id: i64, epoch: i16) {
        self.epochs.insert(producer_id, epoch);
    }

    /// For each producer, a write that repeats its pending offsets under the topic name that
    /// `renamed` gives them. Adds the tombstones for their present names to `removals`.
    pub(super) fn rename(
        &self,
        renamed: impl Fn(&Arc<str>, &OffsetAndMetadata) -> Option<(Arc<str>, Uuid)>,
        removals: &mut Vec<Record>,
    ) -> Vec<TxnWrite> {
        let mut writes = Vec::new();
        for (&producer_id, &producer_epoch) in &self.epochs {
            let mut records = Vec::new();
            for (key, (at, value)) in self.by_producer.get(&producer_id).into_iter().flatten() {
                let Some((topic, topic_id)) = renamed(&key.1, value) else { continue };
                removals.push(commits::tombstone(&key.0, &key.1, key.2));
                if self.open.get(key).is_some_and(|open| *at > open.counts_since) {
                    let (group, partition) = (Arc::clone(&key.0), key.2);
                    let value = Some(OffsetAndMetadata { topic_id, ..value.clone() });
                    records.push(Record::Offset { group, topic, partition, value });
                }
            }
            if !records.is_empty() {
                let records = records.into();
                writes.push(TxnWrite::Offsets {
                    producer_id,
                    producer_epoch,
                    guard: None,
                    records,
                });
            }
        }
        writes
    }

    fn pend(&mut self, producer_id: i64, key: Key, value: OffsetAndMetadata) {
        self.written += 1;
        self.open.entry(key.clone()).or_default().producers.insert(producer_id);
        let pending = self.by_producer.entry(producer_id).or_default();
        pending.insert(key, (self.written, value));
    }

    /// A record outside of transactions was written: a commit, or a tombstone, which takes what is
    /// pending with it.
    pub(crate) fn plain(
        &mut self,
        group: &Arc<str>,
        topic: &Arc<str>,
        partition: PartitionId,
        is_commit: bool,
    ) {
        if self.open.is_empty() {
            return;
        }
        let key = (group.clone(), topic.clone(), partition);
        if is_commit {
            self.written += 1;
            if let Some(open) = self.open.get_mut(&key) {
                open.counts_since = self.written;
            }
            return;
        }
        for producer_id in self.open.remove(&key).into_iter().flat_map(|o| o.producers) {
            if let Some(pending) = self.by_producer.get_mut(&producer_id) {
                pending.remove(&key);
            }
        }
    }

    /// The producer's transaction ends: gives what counts from now on.
    fn end(&mut self, producer_id: i64, commit: bool) -> Vec<(Key, OffsetAndMetadata)> {
        let mut counts = Vec::new();
        self.epochs.remove(&producer_id);
        for (key, (at, value)) in self.by_producer.remove(&producer_id).unwrap_or_default() {
            let Some(open) = self.open.get_mut(&key) else { continue };
            open.producers.remove(&producer_id);
            let newest = at > open.counts_since;
            if commit && newest {
                open.counts_since = at;
            }
            if open.producers.is_empty() {
                self.open.remove(&key);
            }
            if (commit || mutant(Mutant::AbortedOffsetsCount)) && newest {
                counts.push((key, value));
            }
        }
        counts
    }

    /// The partitions of `group` with something pending.
    fn of_group<'a>(&'a self, group: &'a Arc<str>) -> impl Iterator<Item = &'a Key> {
        let from = (!self.open.is_empty()).then(|| (group.clone(), Arc::default(), i32::MIN));
        from.into_iter()
            .flat_map(|from| self.open.range(from..))
            .map(|(key, _)| key)
            .take_while(move |key| key.0 == *group)
    }

    /// The groups of what is pending in the producer's transaction.
    pub(crate) fn groups_of(&self, producer_id: i64) -> impl Iterator<Item = &Arc<str>> {
        self.by_producer.get(&producer_id).into_iter().flatten().map(|((group, ..), _)| group)
    }

    /// Whether the group has anything pending: it must not go.
    pub(crate) fn has_group(&self, group: &Arc<str>) -> bool {
        self.of_group(group).next().is_some()
    }

    fn has(&self, group: &Arc<str>, topic: &Arc<str>, partition: PartitionId) -> bool {
        !self.open.is_empty() && self.open.contains_key(&(group.clone(), topic.clone(), partition))
    }

    /// Removes from `records`, from index `from` on, the tombstones of partitions with a pending
    /// offset: these do not expire. Returns whether `group` has nothing pending.
    pub(crate) fn spare(&self, group: &Arc<str>, records: &mut Vec<Record>, from: usize) -> bool {
        if !self.has_group(group) {
            return true;
        }
        let expired = records.split_off(from.min(records.len()));
        records.extend(expired.into_iter().filter(|r| match r {
            Record::Offset { group, topic, partition, .. } => !self.has(group, topic, *partition),
            _ => true,
        }));
        false
    }

    /// Adds tombstones for the partitions of `group` that `wanted` picks and that have only a
    /// pending offset. Committed offsets have theirs among `records` already.
    pub(crate) fn delete(
        &self,
        group: &Arc<str>,
        wanted: impl Fn(&Arc<str>, PartitionId) -> bool,
        records: &mut Vec<Record>,
    ) {
        let gone = |r: &Record| match r {
            Record::Offset { group: g, topic, partition, value: None } if g == group => {
                Some((topic.clone(), *partition))
            }
            _ => None,
        };
        let mut gone: BTreeSet<_> = match self.has_group(group) {
            true => records.iter().filter_map(gone).collect(),
            false => return,
        };
        for (_, topic, partition) in self.of_group(group) {
            if wanted(topic, *partition) && gone.insert((topic.clone(), *partition)) {
                let (group, topic, partition) = (group.clone(), topic.clone(), *partition);
                records.push(Record::Offset { group, topic, partition, value: None });
            }
        }
    }

    /// As [`TxnOffsets::delete`], for the partitions that OffsetDelete reports without an error.
    pub(super) fn delete_named(
        &self,
        group: &Arc<str>,
        reply: &DeleteOffsetsReply,
        records: &mut Vec<Record>,
    ) {
        let wanted = |topic: &Arc<str>, partition| {
            let of = reply.topics.iter().filter(|(name, _)| name == topic);
            of.flat_map(|(_, codes)| codes).any(|c| *c == (partition, ErrorCode::None))
        };
        self.delete(group, wanted, records);
    }

    /// As [`TxnOffsets::delete`], for all partitions of `topics`.
    pub(crate) fn delete_topics(&self, topics: &[(Arc<str>, Uuid)], records: &mut Vec<Record>) {
        let groups: BTreeSet<_> = self.open.keys().map(|(group, ..)| group.clone()).collect();
        for group in groups {
            self.delete(&group, |topic, _| topics.iter().any(|(name, _)| name == topic), records);
        }
    }

    /// What a reader that wants stable offsets gets: none where one is pending (KIP-447).
    pub(crate) fn stable(&self, call: &FetchCall, mut reply: FetchReply) -> FetchReply {
        if !self.has_group(&call.group) {
            return reply;
        }
        for topic in &mut reply.topics {
            for p in &mut topic.partitions {
                if self.has(&call.group, &topic.name, p.partition) {
                    (p.offset, p.leader_epoch) = (-1, -1);
                    p.metadata = Arc::default();
                    p.error = ErrorCode::UnstableOffsetCommit;
                }
            }
        }
        reply
    }

    /// What waits for appends that have no result yet; for the end of the shard.
    pub(crate) fn take_waiting(&mut self) -> impl Iterator<Item = AfterAppend> {
        std::mem::take(&mut self.writing).into_values().map(|(_, then)| then)
    }
}

impl ClassicGroup {
    /// Whether a transactional commit may come in: of a member of this generation, or of a producer
    /// that names no membership (`ClassicGroup.validateOffsetCommit`). The state of the group does
    /// not matter.
    ///
    /// # Errors
    /// `UnknownMemberId`, `FencedInstanceId`, `IllegalGeneration`.
    fn accept_txn_commit(&self, call: &TxnCommitCall) -> Result<(), ErrorCode> {
        let call = &call.commit;
        let nobody = call.member_id.is_empty() && call.instance_id.is_none();
        if call.generation < 0 && (self.is_empty() || nobody) {
            return Ok(());
        }
        self.check_member(&call.member_id, call.instance_id.as_deref())?;
        match call.generation == self.generation {
            true => Ok(()),
            false => Err(ErrorCode::IllegalGeneration),
        }
    }
}

impl Shard {
    /// Makes a classic group if there is none: a client may commit without being a member, and
    /// offsets always belong to a group.
    pub(crate) fn ensure_group(&mut self, group: &Arc<str>, now: Now) {
        let has = self.consumers.has(group) || self.streams.has(group);
        if !has && !self.groups.contains_key(group) {
            self.groups.insert(group.clone(), ClassicGroup::new(group.clone(), now));
        }
    }

    /// Whether the group has offsets, committed or pending.
    pub(crate) fn has_offsets(&self, group: &Arc<str>) -> bool {
        self.offsets.has(group) || self.txns.has_group(group)
    }

    /// Takes a record of a transactional batch, in the log's order.
    pub(crate) fn take_in_txn(&mut self, producer_id: i64, record: &Record, now: Now) {
        match record {
            Record::Offset { group, topic, partition, value: Some(value) } => {
                self.ensure_group(group, now);
                let key = (group.clone(), topic.clone(), *partition);
                self.txns.pend(producer_id, key, value.clone());
            }
            record => self.take(record, now),
        }
    }

    /// Takes a marker of the log.
    pub(crate) fn take_end_txn(&mut self, producer_id: i64, commit: bool) {
        for ((group, topic, partition), value) in self.txns.end(producer_id, commit) {
            self.offsets.replay(&group, &topic, partition, Some(&value));
        }
    }

    pub(crate) fn txn_commit(
        &mut self,
        token: Token,
        call: &TxnCommitCall,
        ctx: &mut GroupContext<'_>,
    ) {
        let accepted = match self.groups.get(&call.commit.group) {
            Some(group) => group.accept_txn_commit(call),
            None if self.consumers.has(&call.commit.group) => {
                self.consumers.accept_txn_commit(&call.commit)
            }
            None if self.streams.has(&call.commit.group) => {
                streams::accept_commit(&self.streams.groups, &call.commit, true)
            }
            None if call.commit.generation < 0 => Ok(()),
            None if call.commit.knows_group_id_not_found => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
        };
        if let Err(error) = accepted {
            return ctx.reply(token, Reply::Commit(CommitReply::error(error)));
        }
        let (records, reply) = commits::commit(&call.commit, ctx.now, ctx.settings);
        let reply = Reply::Commit(reply);
        if records.is_empty() {
            return ctx.reply(token, reply);
        }
        let write = TxnWrite::Offsets {
            producer_id: call.producer_id,
            producer_epoch: call.producer_epoch,
            guard: call.guard,
            records: records.into(),
        };
        self.write_in_txn(write, AfterAppend::Replies(vec![(token, reply)]), ctx);
    }

    pub(crate) fn end_txn(&mut self, token: Token, call: EndTxnCall, ctx: &mut GroupContext<'_>) {
        let reply = Reply::EndTxn(ErrorCode::None);
        self.write_in_txn(TxnWrite::End(call), AfterAppend::Replies(vec![(token, reply)]), ctx);
    }

    /// Appends the renamed pending offsets once the plain records of that change are in the log: a
    /// plain commit that came later would override them.
    pub(crate) fn write_renamed(&mut self, ctx: &mut GroupContext<'_>) {
        if self.writing.is_empty() {
            for write in std::mem::take(&mut self.txns.renamed) {
                self.write_in_txn(write, AfterAppend::Nothing, ctx);
            }
        }
    }

    fn write_in_txn(&mut self, write: TxnWrite, then: AfterAppend, ctx: &mut GroupContext<'_>) {
        let ticket = self.take_ticket();
        ctx.out.push(Effect::AppendInTxn { ticket, write: write.clone() });
        self.txns.writing.insert(ticket, (write, then));
    }

    /// What came of an [`Effect::AppendInTxn`].
    pub(crate) fn appended_in_txn(
        &mut self,
        ticket: Ticket,
        result: Result<Appended, ErrorCode>,
        ctx: &mut GroupContext<'_>,
    ) {
        let Some((write, then)) = self.txns.writing.remove(&ticket) else { return };
        let at = match result {
            Ok(at) => at,
            Err(error) => return self.settle(then, Err(error), ctx),
        };
        self.take_written(at, then, ctx, |shard, ctx| match &write {
            TxnWrite::Offsets { producer_id, producer_epoch, records, .. } => {
                shard.txns.note_epoch(*producer_id, *producer_epoch);
                for record in &**records {
                    shard.take_in_txn(*producer_id, record, ctx.now);
                }
            }
            TxnWrite::End(call) => shard.take_end_txn(call.producer_id, call.commit),
        });
    }
}
