//! One shard: the groups and offsets of one partition of `__consumer_offsets`. Its runtime
//! interface is in `machine`. Synchronous.
//!
//! What a call decides is appended, then taken into the state, then returned to the caller once the
//! high watermark passes it; until then readers see the offsets as they were. An append that the
//! log rejects changes nothing. An append whose high watermark does not come in time completes
//! with an error, but stays: it may still be committed, here or by the next leader.
//!
//! A new leader's high watermark is behind at first: what was loaded from above it may have been
//! acknowledged. Lists and descriptions show it at once; an offset fetch for a group in it
//! completes when it is committed. Kafka responds as if it were not there.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use super::{
    calls::{Effect, ListedGroup, Reply},
    classic::group::ClassicGroup,
    consumer::groups::{self, ConsumerGroups, Groups},
    context::{AfterAppend, GroupContext},
    offsets::{commits::Offsets, expiry::LogStarts, transactions::TxnOffsets},
    records::{Names, Record},
    settings::Settings,
    share::{self, groups::ShareGroups},
    streams::{self, groups::StreamsGroups},
};
use crate::{
    base::{ErrorCode, Mono, Mutant, Now, Offset, mutant},
    coordinator::runtime::{
        calls::{Ticket, Token, append_error, in_appends},
        ports::Appended,
    },
    record::Compression,
};

/// One shard.
#[derive(Debug)]
pub struct Shard {
    pub(super) settings: Arc<Settings>,
    /// `offsets.topic.compression.codec`.
    pub(super) compression: Compression,
    pub(super) groups: BTreeMap<Arc<str>, ClassicGroup>,
    pub(super) consumers: ConsumerGroups,
    pub(super) shares: ShareGroups,
    pub(super) streams: StreamsGroups,
    /// The members that may not know their assignment, by group and id, until their next heartbeat.
    pub(super) unsent: BTreeSet<(Arc<str>, Arc<str>)>,
    /// Consumer groups that become classic ones when their records are written, and whether these
    /// then rebalance.
    pub(super) converting: BTreeMap<Arc<str>, (ClassicGroup, bool)>,
    /// As last written.
    pub(super) offsets: Offsets,
    /// Pending in transactions, as last written.
    pub(super) txns: TxnOffsets,
    /// Appends that have no result yet.
    pub(super) writing: BTreeMap<Ticket, Write>,
    next_ticket: Ticket,
    /// Written, above the high watermark; ascending by offset.
    pub(super) pending: VecDeque<Pending>,
    /// When to wake which group.
    pub(super) wakes: BTreeSet<(Mono, Arc<str>)>,
    /// When to look for what has expired.
    pub(super) sweep_at: Mono,
    /// When the offsets next try to follow their deleted or restored topics.
    pub(super) follow_at: Mono,
    pub(super) log_starts: LogStarts,
    /// The strings of offsets that were read, while the shard is loaded.
    pub(super) names: Names,
    /// When the last record of each consumer or streams group was written. For an empty group that is
    /// when its last member left: the new group epoch is a record that compaction keeps.
    pub(super) changed_ms: BTreeMap<Arc<str>, i64>,
    /// The timestamp of the batch that is being replayed, while the shard is loaded.
    pub(super) replayed_ms: Option<i64>,
}

#[derive(Debug)]
pub(super) struct Write {
    pub(super) records: Arc<[Record]>,
    /// To be appended after it.
    pub(super) rest: VecDeque<Arc<[Record]>>,
    pub(super) then: AfterAppend,
}

#[derive(Debug)]
pub(super) struct Pending {
    pub(super) last_offset: Offset,
    /// The groups that it is about, if it was loaded: clients may have seen it.
    pub(super) loaded: BTreeSet<Arc<str>>,
    // What readers see until it is committed: all as it was before it, or, if it was loaded, with it.
    pub(super) before: Offsets,
    pub(super) groups_before: Groups,
    pub(super) shares_before: share::groups::Groups,
    pub(super) streams_before: streams::groups::Groups,
    /// When `then` and `reads` fail.
    pub(super) deadline: Mono,
    pub(super) then: AfterAppend,
    /// Fetches that have seen it and complete with it.
    pub(super) reads: Vec<(Token, Reply)>,
}

impl Shard {
    /// A shard without groups, to be filled by [`Machine::replay`].
    #[must_use]
    pub fn new(settings: Arc<Settings>) -> Self {
        Self {
            settings,
            compression: Compression::None,
            groups: BTreeMap::new(),
            consumers: ConsumerGroups::new(),
            shares: ShareGroups::default(),
            streams: StreamsGroups::default(),
            unsent: BTreeSet::new(),
            converting: BTreeMap::new(),
            offsets: Offsets::default(),
            txns: TxnOffsets::default(),
            writing: BTreeMap::new(),
            next_ticket: 0,
            pending: VecDeque::new(),
            wakes: BTreeSet::new(),
            sweep_at: Mono::NEVER,
            follow_at: Mono::NEVER,
            log_starts: LogStarts::default(),
            names: Names::default(),
            changed_ms: BTreeMap::new(),
            replayed_ms: None,
        }
    }

    // Loading.

    /// Takes a record of the log, in the log's order.
    pub(super) fn take(&mut self, record: &Record, now: Now) {
        if let Record::Group { group, value: Some(value) } = record {
            self.consumers.remove(group);
            self.streams.groups.remove(group);
            let loaded = ClassicGroup::from_record(group.clone(), value, now);
            self.groups.insert(group.clone(), loaded);
        } else {
            self.apply(record, now);
        }
    }

    /// All records are replayed: sessions begin, and calls may come.
    pub fn loaded(&mut self, now: Now, out: &mut Vec<Effect>) {
        self.names = Names::default();
        self.replayed_ms = None;
        match self.pending.front_mut() {
            Some(above) if mutant(Mutant::LoadedUnseen) => above.loaded.clear(),
            Some(above) => {
                above.before = self.offsets.clone();
                above.groups_before = self.consumers.groups.clone();
                above.shares_before = self.shares.groups.clone();
                above.streams_before = self.streams.groups.clone();
            }
            None => {}
        }
        self.sweep_at = now.mono.after_ms(self.settings.retention_check_interval_ms);
        self.with_context(now, out, |shard, ctx| {
            shard.classics_loaded(ctx);
            shard.consumers_loaded(ctx);
            shard.shares_loaded(ctx);
            shard.streams_loaded(ctx);
            shard.follow_deleted_topics(ctx);
        });
    }

    // Groups of all kinds.

    /// Notes a member's heartbeat, and returns whether its response must have the assignment.
    ///
    /// That holds after a load: the log may hold an assignment that was never sent, and a
    /// coordinator in between may have lacked that record and confirmed the previous one.
    pub(super) fn take_unsent(&mut self, group: &Arc<str>, member: &Arc<str>) -> bool {
        self.unsent.remove(&(group.clone(), member.clone()))
    }

    /// Has the tasks in `failed` sent with the member's next response. Consumers and share consumers
    /// retry with a full request after an error, but a streams member has no such request.
    fn mark_unsent(&mut self, failed: &Reply) {
        if let Reply::StreamsHeartbeat(reply) = failed
            && reply.tasks.is_some()
        {
            let member = &reply.member_id;
            let groups = self.streams.groups.values().filter(|g| g.members.contains_key(member));
            self.unsent.extend(groups.map(|group| (group.id.clone(), member.clone())));
        }
    }

    /// Forgets the untold members that have left, and so will send no heartbeat. One that joins
    /// again gets its assignment anyway.
    pub(super) fn prune_unsent(&mut self) {
        let Self { unsent, consumers, shares, streams, .. } = self;
        unsent.retain(|(group, member)| {
            consumers.get(group).is_some_and(|g| g.members.contains_key(member))
                || shares.get(group).is_some_and(|g| g.members.contains_key(member))
                || streams.get(group).is_some_and(|g| g.members.contains_key(member))
        });
    }

    /// The groups that `keep` lets through, by id.
    pub fn list(&self, keep: impl Fn(&ListedGroup) -> bool) -> Vec<ListedGroup> {
        let classic = self.groups.values().map(ClassicGroup::list);
        let all = classic.chain(groups::list(self.committed_consumers()));
        let all = all.chain(self.list_shares()).chain(self.list_streams());
        all.filter(|g| keep(g)).collect()
    }

    /// Why there is no group of this kind (`classic`, `consumer` and on) by that name, as tools show it
    /// (`GroupMetadataManager.group`, `consumerGroup` and on).
    #[must_use]
    pub(crate) fn no_such_group(&self, id: &str, kind: &str) -> String {
        let kinds = [
            ("classic", self.groups.contains_key(id)),
            ("consumer", self.consumers.has(id)),
            ("share", self.shares.has(id)),
            ("streams", self.streams.has(id)),
        ];
        match kinds.iter().any(|(other, is)| *is && *other != kind) {
            true => format!("Group {id} is not a {kind} group."),
            false => format!("Group {id} not found."),
        }
    }

    /// DeleteGroups, once the share coordinators have forgotten what they kept.
    pub(super) fn delete_groups(
        &mut self,
        token: Token,
        groups: Vec<Arc<str>>,
        ctx: &mut GroupContext<'_>,
    ) {
        let (mut records, mut codes) = (Vec::new(), Vec::new());
        for id in groups {
            let error = match self.groups.get(&id) {
                None => self.delete_consumer_group(&id, &mut records),
                Some(group) if !group.is_empty() => ErrorCode::NonEmptyGroup,
                Some(_) => {
                    self.offsets.delete_group(&id, &mut records);
                    self.txns.delete(&id, |_, _| true, &mut records);
                    records.push(Record::Group { group: id.clone(), value: None });
                    ErrorCode::None
                }
            };
            codes.push((id, error));
        }
        finish(records, token, Reply::DeleteGroups(codes), ctx);
    }

    // What is written, and what waits for it.

    /// Runs `f` and makes effects of what it wants appended.
    pub(super) fn with_context(
        &mut self,
        now: Now,
        out: &mut Vec<Effect>,
        f: impl FnOnce(&mut Self, &mut GroupContext<'_>),
    ) {
        let settings = self.settings.clone();
        let mut ctx = GroupContext { now, settings: &settings, out, appends: Vec::new() };
        f(self, &mut ctx);
        let appends = ctx.appends;
        for (records, then) in appends {
            let appends = in_appends(records, Record::len_about).into_iter();
            let mut rest: VecDeque<Arc<[Record]>> = appends.map(Into::into).collect();
            let Some(records) = rest.pop_front() else { continue };
            self.write(Write { records, rest, then }, out);
        }
    }

    fn write(&mut self, write: Write, out: &mut Vec<Effect>) {
        let ticket = self.take_ticket();
        out.push(Effect::Append { ticket, records: write.records.clone() });
        self.writing.insert(ticket, write);
    }

    pub(super) fn take_ticket(&mut self) -> Ticket {
        self.next_ticket += 1;
        self.next_ticket
    }

    /// The log took a part of a write: the next one follows, or what waits for it.
    pub(super) fn written(&mut self, mut write: Write, at: Appended, ctx: &mut GroupContext<'_>) {
        let last = write.rest.is_empty();
        let then = match last {
            true => std::mem::replace(&mut write.then, AfterAppend::Nothing),
            false => AfterAppend::Nothing,
        };
        self.take_written(at, then, ctx, |shard, ctx| {
            for record in &*write.records {
                shard.apply(record, ctx.now);
                if matches!(record, Record::Group { value: Some(_), .. }) {
                    shard.converted(record.group(), ctx);
                }
            }
        });
        if let Some(records) = write.rest.pop_front() {
            self.write(Write { records, ..write }, ctx.out);
        }
    }

    /// Takes what was appended into the state, by `apply`; `then` happens once it is committed.
    pub(super) fn take_written(
        &mut self,
        at: Appended,
        then: AfterAppend,
        ctx: &mut GroupContext<'_>,
        apply: impl FnOnce(&mut Self, &mut GroupContext<'_>),
    ) {
        // What is committed is settled first: with fewer states kept from before, less is copied.
        self.pass(at.high_watermark, ctx);
        let committed =
            at.last_offset < at.high_watermark || mutant(Mutant::CoordinatorAnswersEarly);
        let deadline = ctx.now.mono.after_ms(ctx.settings.commit_timeout_ms);
        if !committed {
            self.push_pending(at.last_offset, deadline, AfterAppend::Nothing);
        }
        apply(self, ctx);
        match self.pending.back_mut() {
            Some(above) if !committed => above.then = then,
            _ => self.settle(then, Ok(()), ctx),
        }
    }

    pub(super) fn push_pending(&mut self, last_offset: Offset, deadline: Mono, then: AfterAppend) {
        self.pending.push_back(Pending {
            last_offset,
            loaded: BTreeSet::new(),
            before: self.offsets.clone(),
            groups_before: self.consumers.groups.clone(),
            shares_before: self.shares.groups.clone(),
            streams_before: self.streams.groups.clone(),
            deadline,
            then,
            reads: Vec::new(),
        });
    }

    /// Settles what the high watermark has passed.
    pub(super) fn pass(&mut self, high_watermark: Offset, ctx: &mut GroupContext<'_>) {
        while self.pending.front().is_some_and(|p| p.last_offset < high_watermark) {
            let Some(done) = self.pending.pop_front() else { return };
            self.settle(done.then, Ok(()), ctx);
            self.settle(AfterAppend::Replies(done.reads), Ok(()), ctx);
        }
    }

    /// Fails what waits for the high watermark with a deadline up to `until`.
    pub(super) fn fail_pending(
        &mut self,
        until: Mono,
        error: ErrorCode,
        ctx: &mut GroupContext<'_>,
    ) {
        let mut failed = Vec::new();
        for p in self.pending.iter_mut().filter(|p| p.deadline <= until) {
            p.deadline = Mono::NEVER;
            failed.push(std::mem::replace(&mut p.then, AfterAppend::Nothing));
            failed.push(AfterAppend::Replies(std::mem::take(&mut p.reads)));
        }
        for then in failed {
            self.settle(then, Err(error), ctx);
        }
    }

    /// What was waited for has happened, or cannot.
    pub(super) fn settle(
        &mut self,
        then: AfterAppend,
        result: Result<(), ErrorCode>,
        ctx: &mut GroupContext<'_>,
    ) {
        let result = result.map_err(append_error);
        let name = match then {
            AfterAppend::FollowedTopics if result.is_err() => {
                return self.follow_deleted_topics_later(ctx.now);
            }
            AfterAppend::Nothing | AfterAppend::FollowedTopics => return,
            AfterAppend::Replies(replies) => {
                for (token, reply) in replies {
                    let reply = match result {
                        Ok(()) => reply,
                        Err(error) => {
                            self.mark_unsent(&reply);
                            if matches!(reply, Reply::TopicsDeleted(_)) {
                                self.follow_deleted_topics_later(ctx.now);
                            }
                            reply.failed(error)
                        }
                    };
                    ctx.reply(token, reply);
                }
                return;
            }
            AfterAppend::Initialize(id, reply) => {
                return self.initialization_recorded(id, reply, result, ctx);
            }
            AfterAppend::Created { ref group, .. } | AfterAppend::Assigned { ref group, .. } => {
                group.clone()
            }
            AfterAppend::Replaced(ref replaced) => replaced.group.clone(),
        };
        let Some(group) = self.groups.get_mut(&name) else { return };
        match (then, result) {
            (AfterAppend::Created { token, .. }, Err(error)) => {
                group.not_created(token, error, ctx)
            }
            (AfterAppend::Assigned { generation, assignments, .. }, Ok(())) => {
                group.assigned(generation, &assignments, ctx);
            }
            (AfterAppend::Assigned { generation, .. }, Err(error)) => {
                group.not_assigned(generation, error, ctx);
            }
            (AfterAppend::Replaced(replaced), Ok(())) => group.static_stored(&replaced, ctx),
            (AfterAppend::Replaced(replaced), Err(error)) => {
                group.static_not_stored(&replaced, error, ctx);
            }
            _ => {}
        }
        self.arm(&name);
    }

    /// Takes a record that was written. A classic group is not rebuilt from its record, which is
    /// a copy of what is in memory.
    fn apply(&mut self, record: &Record, now: Now) {
        if matches!(record, Record::Consumer(_) | Record::Streams(_)) {
            self.changed_ms.insert(record.group().clone(), self.replayed_ms.unwrap_or(now.wall_ms));
        }
        match record {
            Record::Offset { group, topic, partition, value } => {
                if value.is_some() {
                    self.ensure_group(group, now);
                }
                self.txns.plain(group, topic, *partition, value.is_some());
                self.offsets.replay(group, topic, *partition, value.as_ref());
            }
            Record::Group { value: Some(_), .. } => {}
            Record::Consumer(record) => self.apply_consumer(record, now),
            Record::Share(record) => self.apply_share(record),
            Record::Streams(record) => self.apply_streams(record, now),
            // Offsets never stand without a group.
            Record::Group { group, value: None } if self.has_offsets(group) => {
                self.groups.insert(group.clone(), ClassicGroup::new(group.clone(), now));
            }
            Record::Group { group, value: None } => {
                self.groups.remove(group);
            }
        }
    }

    /// Appends `records` and replies when they are committed; without any, replies when all that
    /// was written before is.
    pub(super) fn conclude(
        &mut self,
        records: Vec<Record>,
        token: Token,
        reply: Reply,
        ctx: &mut GroupContext<'_>,
    ) {
        if records.is_empty() {
            self.reply_after_writes(token, reply, ctx);
        } else {
            ctx.append(records, AfterAppend::Replies(vec![(token, reply)]));
        }
    }

    /// Replies when all that was written before is committed: the reply may expose it.
    pub(super) fn reply_after_writes(
        &mut self,
        token: Token,
        reply: Reply,
        ctx: &mut GroupContext<'_>,
    ) {
        match self.pending.back_mut() {
            None => ctx.reply(token, reply),
            Some(last) => last.reply_after(token, reply, ctx),
        }
    }
}

impl Pending {
    /// Replies when it is committed.
    pub(super) fn reply_after(&mut self, token: Token, reply: Reply, ctx: &GroupContext<'_>) {
        if self.deadline == Mono::NEVER {
            self.deadline = ctx.now.mono.after_ms(ctx.settings.commit_timeout_ms);
        }
        self.reads.push((token, reply));
    }
}

/// Appends `records` and replies when that is committed; with none, replies at once.
pub(super) fn finish(records: Vec<Record>, token: Token, reply: Reply, ctx: &mut GroupContext<'_>) {
    match records.is_empty() {
        true => ctx.reply(token, reply),
        false => ctx.append(records, AfterAppend::Replies(vec![(token, reply)])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::group::{
        consumer::{group::ConsumerGroup, member::ConsumerMember},
        share::group::{ShareGroup, ShareMember},
        streams::{group::StreamsGroup, member::StreamsMember},
    };

    #[test]
    fn a_sweep_forgets_only_the_untold_members_that_have_left() {
        let mut shard = Shard::new(Arc::new(Settings::default()));
        let stays: Arc<str> = "stays".into();

        let mut group = ConsumerGroup::new("consumer".into());
        group.members.insert(stays.clone(), Arc::new(ConsumerMember::new(stays.clone())));
        shard.consumers.groups.insert("consumer".into(), Arc::new(group));
        let mut group = ShareGroup::new("share".into());
        group.members.insert(stays.clone(), Arc::new(ShareMember::new(stays.clone())));
        shard.shares.groups.insert("share".into(), Arc::new(group));
        let mut group = StreamsGroup::new("streams".into());
        group.members.insert(stays.clone(), Arc::new(StreamsMember::new(stays.clone())));
        shard.streams.groups.insert("streams".into(), Arc::new(group));

        for group in ["consumer", "share", "streams", "deleted"] {
            shard.unsent.insert((group.into(), stays.clone()));
            shard.unsent.insert((group.into(), "left".into()));
        }
        shard.with_context(Now::default(), &mut Vec::new(), Shard::sweep);

        let kept: Vec<_> = shard.unsent.iter().map(|(g, member)| format!("{g}/{member}")).collect();
        assert_eq!(kept, ["consumer/stays", "share/stays", "streams/stays"]);
    }
}
