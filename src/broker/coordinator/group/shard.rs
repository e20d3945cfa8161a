//! One shard: the groups and offsets of one partition of `__consumer_offsets`. How the shell drives it
//! stands in `machine`. Synchronous.
//!
//! What a call decides is appended, then taken into the state, then told to the caller once the
//! high watermark passes it; until then readers see the offsets as they were. An append that the
//! log refuses changes nothing. An append whose high watermark does not come in time is answered
//! with an error, but stays: it may still be committed, here or by the next leader.
//!
//! A new leader's high watermark is behind at first: what was loaded from above it may have been
//! acknowledged. Lists and descriptions show it at once; who asks for offsets of a group in it is
//! answered when it is committed. Kafka answers as if it were not there.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use super::{
    calls::{Effect, ListedGroup, Reply},
    classic::group::ClassicGroup,
    consumer::groups::{self, ConsumerGroups, Groups},
    offsets::{commits::Offsets, transactions::TxnOffsets},
    records::{Names, Record},
    settings::Settings,
    share::{self, groups::ShareGroups},
    streams::{self, groups::StreamsGroups},
    turn::{Then, Turn},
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
    pub(super) untold: BTreeSet<(Arc<str>, Arc<str>)>,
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
    pub(super) then: Then,
}

#[derive(Debug)]
pub(super) struct Pending {
    pub(super) last_offset: Offset,
    /// The groups that it is about, if it was loaded: clients may have been told of it.
    pub(super) loaded: BTreeSet<Arc<str>>,
    // What readers see until it is committed: all as it was before it, or, if it was loaded, with it.
    pub(super) before: Offsets,
    pub(super) groups_before: Groups,
    pub(super) shares_before: share::groups::Groups,
    pub(super) streams_before: streams::groups::Groups,
    /// When `then` and `reads` fail.
    pub(super) deadline: Mono,
    pub(super) then: Then,
    /// Fetches that have seen it and are answered with it.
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
            untold: BTreeSet::new(),
            converting: BTreeMap::new(),
            offsets: Offsets::default(),
            txns: TxnOffsets::default(),
            writing: BTreeMap::new(),
            next_ticket: 0,
            pending: VecDeque::new(),
            wakes: BTreeSet::new(),
            sweep_at: Mono::NEVER,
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
        self.turn(now, out, |shard, turn| {
            shard.classics_loaded(turn);
            shard.consumers_loaded(turn);
            shard.shares_loaded(turn);
            shard.streams_loaded(turn);
            shard.follow_deleted_topics(turn);
        });
    }

    // Groups of all kinds.

    /// Notes a member's heartbeat, and returns whether its response must have the assignment.
    ///
    /// That holds after a load: the log may hold an assignment that was never sent, and a
    /// coordinator in between may have lacked that record and confirmed the previous one.
    pub(super) fn take_untold(&mut self, group: &Arc<str>, member: &Arc<str>) -> bool {
        self.untold.remove(&(group.clone(), member.clone()))
    }

    /// Has the tasks in `failed` sent with the member's next response. Consumers and share consumers
    /// ask again with a full request after an error, but a streams member has no such request.
    fn note_untold(&mut self, failed: &Reply) {
        if let Reply::StreamsHeartbeat(reply) = failed
            && reply.tasks.is_some()
        {
            let member = &reply.member_id;
            let groups = self.streams.groups.values().filter(|g| g.members.contains_key(member));
            self.untold.extend(groups.map(|group| (group.id.clone(), member.clone())));
        }
    }

    /// Forgets the untold members that have left, and so will send no heartbeat. One that joins
    /// again gets its assignment anyway.
    pub(super) fn prune_untold(&mut self) {
        let Self { untold, consumers, shares, streams, .. } = self;
        untold.retain(|(group, member)| {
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
    pub fn no_such_group(&self, id: &str, kind: &str) -> String {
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
        turn: &mut Turn<'_>,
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
        finish(records, token, Reply::DeleteGroups(codes), turn);
    }

    // What is written, and what waits for it.

    /// Runs `f` and makes effects of what it wants appended.
    pub(super) fn turn(
        &mut self,
        now: Now,
        out: &mut Vec<Effect>,
        f: impl FnOnce(&mut Self, &mut Turn<'_>),
    ) {
        let settings = self.settings.clone();
        let mut turn = Turn { now, settings: &settings, out, appends: Vec::new() };
        f(self, &mut turn);
        let appends = turn.appends;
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
    pub(super) fn written(&mut self, mut write: Write, at: Appended, turn: &mut Turn<'_>) {
        let last = write.rest.is_empty();
        let then = match last {
            true => std::mem::replace(&mut write.then, Then::Nothing),
            false => Then::Nothing,
        };
        self.take_written(at, then, turn, |shard, turn| {
            for record in &*write.records {
                shard.apply(record, turn.now);
                if matches!(record, Record::Group { value: Some(_), .. }) {
                    shard.converted(record.group(), turn);
                }
            }
        });
        if let Some(records) = write.rest.pop_front() {
            self.write(Write { records, ..write }, turn.out);
        }
    }

    /// Takes what was appended into the state, by `apply`; `then` happens once it is committed.
    pub(super) fn take_written(
        &mut self,
        at: Appended,
        then: Then,
        turn: &mut Turn<'_>,
        apply: impl FnOnce(&mut Self, &mut Turn<'_>),
    ) {
        // What is committed is settled first: with fewer states kept from before, less is copied.
        self.pass(at.high_watermark, turn);
        let committed =
            at.last_offset < at.high_watermark || mutant(Mutant::CoordinatorAnswersEarly);
        let deadline = turn.now.mono.after_ms(turn.settings.commit_timeout_ms);
        if !committed {
            self.push_pending(at.last_offset, deadline, Then::Nothing);
        }
        apply(self, turn);
        match self.pending.back_mut() {
            Some(above) if !committed => above.then = then,
            _ => self.settle(then, Ok(()), turn),
        }
    }

    pub(super) fn push_pending(&mut self, last_offset: Offset, deadline: Mono, then: Then) {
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
    pub(super) fn pass(&mut self, high_watermark: Offset, turn: &mut Turn<'_>) {
        while self.pending.front().is_some_and(|p| p.last_offset < high_watermark) {
            let Some(done) = self.pending.pop_front() else { return };
            self.settle(done.then, Ok(()), turn);
            self.settle(Then::Replies(done.reads), Ok(()), turn);
        }
    }

    /// Fails what waits for the high watermark with a deadline up to `until`.
    pub(super) fn fail_pending(&mut self, until: Mono, error: ErrorCode, turn: &mut Turn<'_>) {
        let mut failed = Vec::new();
        for p in self.pending.iter_mut().filter(|p| p.deadline <= until) {
            p.deadline = Mono::NEVER;
            failed.push(std::mem::replace(&mut p.then, Then::Nothing));
            failed.push(Then::Replies(std::mem::take(&mut p.reads)));
        }
        for then in failed {
            self.settle(then, Err(error), turn);
        }
    }

    /// What was waited for has happened, or cannot.
    pub(super) fn settle(
        &mut self,
        then: Then,
        result: Result<(), ErrorCode>,
        turn: &mut Turn<'_>,
    ) {
        let result = result.map_err(append_error);
        let name = match then {
            Then::Nothing => return,
            Then::Replies(replies) => {
                for (token, reply) in replies {
                    let reply = match result {
                        Ok(()) => reply,
                        Err(error) => {
                            self.note_untold(&reply);
                            reply.failed(error)
                        }
                    };
                    turn.reply(token, reply);
                }
                return;
            }
            Then::Initialize(id, reply) => {
                return self.initialization_recorded(id, reply, result, turn);
            }
            Then::Created { ref group, .. } | Then::Assigned { ref group, .. } => group.clone(),
            Then::Replaced(ref replaced) => replaced.group.clone(),
        };
        let Some(group) = self.groups.get_mut(&name) else { return };
        match (then, result) {
            (Then::Created { token, .. }, Err(error)) => group.not_created(token, error, turn),
            (Then::Assigned { generation, assignments, .. }, Ok(())) => {
                group.assigned(generation, &assignments, turn);
            }
            (Then::Assigned { generation, .. }, Err(error)) => {
                group.not_assigned(generation, error, turn);
            }
            (Then::Replaced(replaced), Ok(())) => group.static_stored(&replaced, turn),
            (Then::Replaced(replaced), Err(error)) => {
                group.static_not_stored(&replaced, error, turn);
            }
            _ => {}
        }
        self.arm(&name);
    }

    /// Takes a record that was written. A classic group is not built anew from its record, which is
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

    /// Appends `records` and answers when they are committed; without any, answers when all that
    /// was written before is.
    pub(super) fn conclude(
        &mut self,
        records: Vec<Record>,
        token: Token,
        reply: Reply,
        turn: &mut Turn<'_>,
    ) {
        if records.is_empty() {
            self.reply_after_writes(token, reply, turn);
        } else {
            turn.append(records, Then::Replies(vec![(token, reply)]));
        }
    }

    /// Answers when all that was written before is committed: the reply may tell of it.
    pub(super) fn reply_after_writes(&mut self, token: Token, reply: Reply, turn: &mut Turn<'_>) {
        match self.pending.back_mut() {
            None => turn.reply(token, reply),
            Some(last) => last.reply_after(token, reply, turn),
        }
    }
}

impl Pending {
    /// Answers when it is committed.
    pub(super) fn reply_after(&mut self, token: Token, reply: Reply, turn: &Turn<'_>) {
        if self.deadline == Mono::NEVER {
            self.deadline = turn.now.mono.after_ms(turn.settings.commit_timeout_ms);
        }
        self.reads.push((token, reply));
    }
}

/// Appends `records` and answers when that is committed; with none, answers at once.
pub(super) fn finish(records: Vec<Record>, token: Token, reply: Reply, turn: &mut Turn<'_>) {
    match records.is_empty() {
        true => turn.reply(token, reply),
        false => turn.append(records, Then::Replies(vec![(token, reply)])),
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
            shard.untold.insert((group.into(), stays.clone()));
            shard.untold.insert((group.into(), "left".into()));
        }
        shard.turn(Now::default(), &mut Vec::new(), Shard::sweep);

        let kept: Vec<_> = shard.untold.iter().map(|(g, member)| format!("{g}/{member}")).collect();
        assert_eq!(kept, ["consumer/stays", "share/stays", "streams/stays"]);
    }
}
