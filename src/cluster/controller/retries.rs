//! Makes a broker's retry of a command harmless. After a broken connection or a failover the broker
//! cannot know whether its command was committed. A second execution would report the first one's
//! work as an error, or undo a change that came in between.
//!
//! So all attempts carry one request id. The controller commits its reply, as a *receipt*, in the
//! same log entry as the command's records, and any controller responds to a retry with it. A
//! command that changed nothing has no receipt, and is decided again.
//!
//! Two kinds of change span several entries:
//! - One that waits for leaders to hand over (`drivers/handover_driver`). Its receipt has the
//!   results so far, and a retry continues from them.
//! - A change of the voters, which is an entry of Raft's own. Its receipt comes first, and is
//!   returned only once the change is in effect (`ControllerHandle::change_voters`).
//!
//! Rejected: a cache in the controller's memory, which a failover loses; and recognizing a retry by
//! its effect, which needs a rule per command and cannot distinguish it from a second request.

use prost::Message as _;

use super::{
    command::{ApiError, Outcome, Reply, SubmitBody, SubmitCommand},
    context::CommandContext,
    core::Core,
    draft::Draft,
    partitions::handover::{AWAITS_HANDOVER, AWAITS_READ_BACK},
};
use crate::{
    base::{ErrorCode, Now, Uuid},
    metadata::{
        Record,
        receipts::{REPLY_BYTES_MAX, Receipt},
    },
    pb::controller as pb,
};

/// The request that a command belongs to.
#[derive(Debug, Clone)]
pub struct Attempt {
    /// The same in every attempt.
    pub request_id: Uuid,
    /// The reply so far, if the command is for those of its partitions that wait for a handover.
    pub partial: Option<pb::SubmitReply>,
}

impl Core {
    /// As [`Self::handle`], but a request that was executed before gets the same reply.
    pub fn handle_once(
        &mut self,
        attempt: Attempt,
        command: SubmitCommand,
        draft: &mut Draft,
        now: Now,
    ) -> Outcome {
        let Some(mut ctx) = self.begin_command(draft, now) else {
            return Outcome::refused(&ApiError::bare(ErrorCode::NotController));
        };
        if is_repeatable(&command) {
            return ctx.submit(command);
        }
        if attempt.partial.is_none()
            && let Some(reply) = ctx.stored_reply(attempt.request_id, &command)
        {
            return Outcome::of(Reply::Submit(reply));
        }

        let first_record = ctx.draft.records().len();
        let changes_voters =
            matches!(command, SubmitCommand::AddVoter(_) | SubmitCommand::RemoveVoter(_));
        let outcome = if changes_voters {
            Outcome::submit(0, None, SubmitBody::ChangeVoters(pb::ChangeVotersReply {}))
        } else {
            ctx.submit(command)
        };
        let Some(reply) = outcome.submit_reply() else { return outcome };

        let has_records = ctx.draft.records().len() > first_record;
        let stored = match attempt.partial {
            None if has_records || changes_voters || results(reply).any(waits) => encode(reply),
            Some(mut partial) if has_records => {
                complete(&mut partial, reply);
                encode(&partial)
            }
            _ => return outcome,
        };
        if stored.len() <= REPLY_BYTES_MAX {
            let receipt = Receipt { request_id: attempt.request_id, reply: stored.into() };
            ctx.draft.push(Record::Receipt(receipt));
            ctx.draft.join_from(first_record);
        }
        outcome
    }
}

/// Whether `command` needs no receipt: a node's report of its own state, which incarnations and
/// epochs make safe to repeat. After a failover there are enough to displace all other receipts.
const fn is_repeatable(command: &SubmitCommand) -> bool {
    matches!(
        command,
        SubmitCommand::RegisterBroker(_)
            | SubmitCommand::RegisterController(_)
            | SubmitCommand::AlterPartition(_)
            | SubmitCommand::HandOver(_)
            | SubmitCommand::AssignReplicasToDirs(_)
            | SubmitCommand::ReportUsage(_)
    )
}

/// Omits the effective configs of new topics, which are many times the size of their records.
fn encode(reply: &pb::SubmitReply) -> Vec<u8> {
    let Some(SubmitBody::CreateTopics(body)) = &reply.reply else { return reply.encode_to_vec() };
    let topics = body.topics.iter().map(|topic| pb::CreatableTopicResult {
        name: topic.name.clone(),
        topic_id: topic.topic_id.clone(),
        error_message: topic.error_message.clone(),
        configs: Vec::new(),
        ..*topic
    });
    let body = SubmitBody::CreateTopics(pb::CreateTopicsReply { topics: topics.collect() });
    let error_message = reply.error_message.clone();
    pb::SubmitReply { error_message, reply: Some(body), ..*reply }.encode_to_vec()
}

impl CommandContext<'_> {
    /// Reads the draft's image, since the first attempt may be in the same round.
    fn stored_reply(&self, request_id: Uuid, command: &SubmitCommand) -> Option<pb::SubmitReply> {
        let stored = self.image().stored_reply(request_id)?;
        let mut reply = pb::SubmitReply::decode(stored.clone()).unwrap_or_else(|e| {
            let text = format!("The request was executed, but its result cannot be read: {e}");
            pb::SubmitReply {
                error: ErrorCode::UnknownServerError.code().into(),
                error_message: Some(text),
                ..pb::SubmitReply::default()
            }
        });

        if let (SubmitCommand::CreateTopics(request), Some(SubmitBody::CreateTopics(body))) =
            (command, &mut reply.reply)
        {
            self.add_shown_configs(request, body);
        }
        Some(reply)
    }
}

/// The topics of a reply whose partitions may wait for a handover.
pub(super) fn topics_of(reply: &pb::SubmitReply) -> &[pb::TopicPartitionResults] {
    match &reply.reply {
        Some(SubmitBody::ElectLeaders(body)) => &body.topics,
        Some(SubmitBody::AlterPartitionReassignments(body)) => &body.topics,
        _ => &[],
    }
}

fn results(reply: &pb::SubmitReply) -> impl Iterator<Item = &pb::PartitionResult> {
    topics_of(reply).iter().flat_map(|topic| &topic.partitions)
}

pub(super) fn waits(result: &pb::PartitionResult) -> bool {
    result.error == i32::from(AWAITS_HANDOVER.code()) || awaits_read_back(result)
}

fn awaits_read_back(result: &pb::PartitionResult) -> bool {
    result.error == i32::from(AWAITS_READ_BACK.code())
}

/// Reports success for the cancellations in `reply` that only wait for a read-back, which can take
/// longer than any request.
pub(super) fn accept_reverting(reply: &mut pb::SubmitReply) {
    let Some(SubmitBody::AlterPartitionReassignments(body)) = &mut reply.reply else { return };
    let all = body.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for result in all.filter(|result| awaits_read_back(result)) {
        *result = pb::PartitionResult { partition: result.partition, ..Default::default() };
    }
}

/// Replaces the results in `partial` that wait by those of `next`, in their order.
pub(super) fn complete(partial: &mut pb::SubmitReply, next: &pb::SubmitReply) {
    partial.offset = next.offset;
    let topics = match &mut partial.reply {
        Some(SubmitBody::ElectLeaders(body)) => &mut body.topics,
        Some(SubmitBody::AlterPartitionReassignments(body)) => &mut body.topics,
        _ => return,
    };

    let old = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for (old, new) in old.filter(|p| waits(p)).zip(results(next)) {
        let done = match awaits_read_back(old) {
            true => ErrorCode::NoReassignmentInProgress,
            false => ErrorCode::ElectionNotNeeded,
        };
        *old = match new.error == i32::from(done.code()) {
            true => pb::PartitionResult { partition: new.partition, ..Default::default() },
            false => new.clone(),
        };
    }
}
