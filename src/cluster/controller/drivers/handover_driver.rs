//! Responds to elections and cancelled reassignments only once their leaders have handed over, by
//! repeating the request for the partitions that wait (`partitions/handover`).

use std::time::Duration;

use tokio::time::Instant;

use crate::{
    base::Backoff,
    controller::{
        command::{SubmitBody, SubmitCommand},
        retries::{accept_reverting, complete, topics_of, waits},
    },
    pb::controller as pb,
};

const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// The request fails for those that still wait if no leader has handed over for so long.
const NO_PROGRESS_MAX: Duration = Duration::from_secs(8);

/// The request for the partitions of `reply` that wait, in their order, and their number.
fn repetition(reply: &pb::SubmitReply) -> Option<(SubmitCommand, usize)> {
    let is_election = matches!(reply.reply, Some(SubmitBody::ElectLeaders(_)));
    let topics = topics_of(reply).iter().filter_map(|t| {
        let partitions: Vec<_> =
            t.partitions.iter().filter(|p| waits(p)).map(|p| p.partition).collect();
        (!partitions.is_empty()).then(|| pb::TopicPartitions { topic: t.topic.clone(), partitions })
    });
    let topics: Vec<_> = topics.collect();
    let count = topics.iter().map(|t| t.partitions.len()).sum();

    let command = if is_election {
        SubmitCommand::ElectLeaders(pb::ElectLeaders { topics, ..pb::ElectLeaders::default() })
    } else {
        let cancel = |partition| pb::ReassignablePartition { partition, replicas: None };
        let topics = topics.into_iter().map(|t| pb::ReassignableTopic {
            topic: t.topic,
            partitions: t.partitions.into_iter().map(cancel).collect(),
        });
        SubmitCommand::AlterPartitionReassignments(pb::AlterPartitionReassignments {
            topics: topics.collect(),
            ..pb::AlterPartitionReassignments::default()
        })
    };
    (count > 0).then_some((command, count))
}

/// Completes `reply`, with `submit` for the repetitions, which also gets the reply so far.
pub(super) async fn settle<F: Future<Output = pb::SubmitReply>>(
    mut reply: pb::SubmitReply,
    submit: impl Fn(SubmitCommand, pb::SubmitReply) -> F,
) -> pb::SubmitReply {
    let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
    let mut fewest = usize::MAX;
    let mut progressed = Instant::now();
    while let Some((command, count)) = repetition(&reply) {
        if count < fewest {
            fewest = count;
            progressed = Instant::now();
        } else if progressed.elapsed() >= NO_PROGRESS_MAX {
            break;
        }
        tokio::time::sleep(backoff.next_delay()).await;

        let next = submit(command, reply.clone()).await;
        if next.error != 0 {
            return next;
        }
        complete(&mut reply, &next);
    }
    accept_reverting(&mut reply);
    reply
}
