//! A shard as its runtime sees it: it is loaded, takes calls and the results of its appends, and
//! wakes for its deadlines. Synchronous.

use super::{
    batches::{Encoding, encode, encode_in_txn},
    calls::{Call, Effect, Reply},
    context::{AfterAppend, GroupContext},
    records::Record,
    shard::{Shard, finish},
};
use crate::{
    base::{ErrorCode, Mono, Now, Offset},
    coordinator::runtime::{
        calls::{Ticket, Token},
        codec::RecordError,
        machine::{Job, Machine},
        ports::Appended,
    },
    metadata::features::METADATA_VERSION_MAX,
    replica::txn::Origin,
};

impl Shard {
    /// The cause and the fix of an append that exceeds the topic's `max.message.bytes`.
    pub(super) fn explain_too_large(&self, ticket: Ticket) -> Option<String> {
        let records = self.writing.get(&ticket)?.records.iter();
        let group = records.max_by_key(|record| record.len_about())?.group();
        Some(format!(
            "the record of group {group:?} is too large. Set offsets.topic.compression.codec, or \
             raise max.message.bytes of __consumer_offsets, which needs no restart"
        ))
    }
}

impl Machine for Shard {
    type Call = Call;
    type Reply = Reply;
    type Effect = Effect;
    type At = Now;

    const MINDS_UNCOMMITTED: bool = true;

    fn replay(
        &mut self,
        _offset: Offset,
        key: &[u8],
        value: Option<&[u8]>,
        now: Now,
    ) -> Result<bool, RecordError> {
        self.replay_record(None, key, value, now)
    }

    fn replay_in_txn(
        &mut self,
        producer_id: i64,
        key: &[u8],
        value: Option<&[u8]>,
        now: Now,
    ) -> Result<bool, RecordError> {
        self.replay_record(Some(producer_id), key, value, now)
    }

    fn replay_timestamp(&mut self, wall_ms: i64) {
        self.replayed_ms = Some(wall_ms);
    }

    fn replay_producer_epoch(&mut self, producer_id: i64, epoch: i16) {
        self.txns.note_epoch(producer_id, epoch);
    }

    fn replay_end_txn(&mut self, producer_id: i64, commit: bool) {
        if let Some(above) = self.pending.front_mut() {
            above.loaded.extend(self.txns.groups_of(producer_id).cloned());
        }
        self.take_end_txn(producer_id, commit);
    }

    fn replay_uncommitted(&mut self, end: Offset) {
        if self.pending.is_empty() {
            self.push_pending(end - 1, Mono::NEVER, AfterAppend::Nothing);
        }
    }

    fn handle(&mut self, token: Token, call: Call, now: Now, out: &mut Vec<Effect>) {
        let refused = self.refused_by_share_group(&call);
        if let Some(reply) = refused.or_else(|| self.refused_by_streams_group(&call)) {
            return out.push(Effect::Reply { token, reply });
        }
        self.with_context(now, out, |shard, ctx| match call {
            Call::ConsumerHeartbeat(call) => shard.consumer_heartbeat(token, &call, ctx),
            Call::StreamsHeartbeat(call) => shard.streams_heartbeat(token, &call, ctx),
            Call::DescribeTopology(call) => shard.describe_topology(token, call, ctx),
            call if shard.is_for_consumers(&call) => shard.consumer_call(token, &call, ctx),
            Call::Join(call) => shard.join(token, &call, ctx),
            Call::Sync(call) => shard.sync(token, &call, ctx),
            Call::Heartbeat(call) => shard.heartbeat(token, &call, ctx),
            Call::Leave(call) => shard.leave(token, &call, ctx),
            Call::Commit(call) => shard.commit(token, &call, ctx),
            Call::Fetch(call) => shard.fetch(token, &call, ctx),
            Call::DeleteGroups(groups) => shard.delete_groups(token, groups, ctx),
            Call::DeleteOffsets(call) => shard.delete_offsets(token, &call, ctx),
            Call::TopicsDeleted(topics) => {
                let records = shard.topics_deleted(&topics, ctx.now);
                finish(records, token, Reply::TopicsDeleted(ErrorCode::None), ctx);
            }
            Call::TxnCommit(call) => shard.txn_commit(token, &call, ctx),
            Call::EndTxn(call) => shard.end_txn(token, call, ctx),
            call => shard.share_call(token, call, ctx),
        });
    }

    fn job(&self, effect: Effect, now: Now) -> Job<Self> {
        let version = self.consumers.image.features().metadata_version();
        let metadata_version = version.unwrap_or(METADATA_VERSION_MAX);
        let encoding = Encoding { metadata_version, compression: self.compression };
        match effect {
            Effect::Reply { token, reply } => Job::Reply(token, reply),
            Effect::Append { ticket, records } => {
                Job::Append(ticket, encode(&records, encoding, now.wall_ms), Origin::Group(None))
            }
            Effect::AppendInTxn { ticket, write } => {
                Job::Append(ticket, encode_in_txn(&write, encoding, now.wall_ms), write.origin())
            }
            effect => Job::Own(effect),
        }
    }

    fn appended(
        &mut self,
        ticket: Ticket,
        result: Result<Appended, ErrorCode>,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let write = self.writing.remove(&ticket);
        self.with_context(now, out, |shard, ctx| match (write, result) {
            (None, result) => shard.appended_in_txn(ticket, result, ctx),
            (Some(write), Ok(at)) => shard.written(write, at, ctx),
            (Some(write), Err(error)) => {
                for record in write.records.iter().chain(write.rest.iter().flat_map(|r| &**r)) {
                    shard.converting.remove(record.group());
                }
                shard.settle(write.then, Err(error), ctx);
            }
        });
        if self.txns.has_renamed() {
            self.with_context(now, out, Self::write_renamed);
        }
    }

    fn committed(&mut self, high_watermark: Offset, now: Now, out: &mut Vec<Effect>) {
        self.with_context(now, out, |shard, ctx| shard.pass(high_watermark, ctx));
    }

    fn commit_lost(&mut self, error: ErrorCode, now: Now, out: &mut Vec<Effect>) {
        self.with_context(now, out, |shard, ctx| shard.fail_pending(Mono::NEVER, error, ctx));
    }

    fn first_uncommitted(&self) -> Option<Offset> {
        self.pending.front().map(|p| p.last_offset)
    }

    fn next_deadline(&self) -> Mono {
        let wake = self.wakes.first().map(|(at, _)| *at);
        // Deadlines ascend, except that a fetch of loaded offsets can renew the first.
        let armed = self.pending.iter().map(|p| p.deadline).filter(|at| *at != Mono::NEVER);
        let late = armed.take(2).min();
        let consumers = self.consumers.timers.next();
        wake.into_iter()
            .chain(late)
            .chain([consumers, self.follow_at])
            .fold(self.sweep_at, Mono::min)
    }

    fn on_deadline(&mut self, now: Now, out: &mut Vec<Effect>) {
        self.with_context(now, out, |shard, ctx| {
            shard.classic_deadlines(ctx);
            shard.consumer_deadlines(ctx);
            shard.fail_pending(now.mono, ErrorCode::RequestTimedOut, ctx);
            if shard.follow_at <= now.mono {
                shard.follow_deleted_topics(ctx);
            }
            if shard.sweep_at <= now.mono {
                shard.sweep(ctx);
            }
        });
    }

    fn unload(&mut self, now: Now, out: &mut Vec<Effect>) {
        let error = ErrorCode::NotCoordinator;
        let settings = self.settings.clone();
        let mut ctx = GroupContext { now, settings: &settings, out, appends: Vec::new() };
        for group in self.groups.values_mut() {
            group.unload(error, &mut ctx);
        }
        let written = std::mem::take(&mut self.pending);
        let pending = std::mem::take(&mut self.writing).into_values().map(|w| w.then);
        let pending: Vec<_> = pending.chain(self.txns.take_waiting()).collect();
        let waiting = written.into_iter().flat_map(|p| [p.then, AfterAppend::Replies(p.reads)]);
        for then in waiting.chain(pending) {
            if let AfterAppend::Replies(_) | AfterAppend::Initialize(..) = then {
                self.settle(then, Err(error), &mut ctx);
            }
        }
        let waiters = self.take_share_waiters();
        self.settle(AfterAppend::Replies(waiters), Err(error), &mut ctx);
    }

    fn size(&self) -> String {
        let others = self.shares.groups.len() + self.streams.groups.len();
        let groups = self.groups.len() + self.consumers.groups.len() + others;
        format!("{groups} groups and {} offsets", self.offsets.len())
    }
}

impl Shard {
    /// Takes a record of the log, which a producer may have written in a transaction.
    fn replay_record(
        &mut self,
        producer_id: Option<i64>,
        key: &[u8],
        value: Option<&[u8]>,
        now: Now,
    ) -> Result<bool, RecordError> {
        let record = Record::decode_among(&mut self.names, key, value)?;
        let Some(record) = record else { return Ok(false) };
        if let Some(above) = self.pending.front_mut() {
            above.loaded.insert(record.group().clone());
        }
        match producer_id {
            Some(producer_id) => self.take_in_txn(producer_id, &record, now),
            None => self.take(&record, now),
        }
        Ok(true)
    }
}
