//! DeleteTopics and CreatePartitions (`ReplicationControlManager`).

use std::collections::{BTreeMap, BTreeSet};

use super::{mirrored, policies::state};
use crate::{
    base::{ErrorCode, PartitionId, limits::PARTITIONS_PER_CREATE_MAX},
    config::policy::TopicState,
    controller::{
        command::{ApiError, Outcome, SubmitBody, error_fields},
        context::{CommandContext, uuid_of},
    },
    pb::controller as pb,
};

impl CommandContext<'_> {
    pub(in crate::controller) fn delete_topics(&mut self, c: &pb::DeleteTopics) -> Outcome {
        let (mut seen, before) = (BTreeSet::new(), self.image().management().clone());
        let mut topics = Vec::with_capacity(c.topic_ids.len());
        for bytes in c.topic_ids.iter().filter(|b| seen.insert(uuid_of(b))) {
            let id = uuid_of(bytes);
            let result = match self.image().topics().by_id(id).cloned() {
                Some(topic) => self.delete(&topic),
                None => Err(ApiError::bare(ErrorCode::UnknownTopicId)),
            };
            let (error, error_message) = error_fields(&result);
            topics.push(pb::DeleteTopicResult { topic_id: bytes.clone(), error, error_message });
        }
        self.bound_deleted(&before);
        Outcome::submit(0, None, SubmitBody::DeleteTopics(pb::DeleteTopicsReply { topics }))
    }

    pub(in crate::controller) fn create_partitions(&mut self, c: &pb::CreatePartitions) -> Outcome {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for t in &c.topics {
            *counts.entry(&t.name).or_default() += 1;
        }
        let (mut seen, mut added, mut validated) = (BTreeSet::new(), 0, 0);
        let mut topics = Vec::with_capacity(c.topics.len());
        for t in c.topics.iter().filter(|t| seen.insert(t.name.as_str())) {
            let result = if counts.get(t.name.as_str()).is_some_and(|n| *n > 1) {
                Err(ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name."))
            } else {
                self.grow(t, c.validate_only, &mut added, &mut validated)
            };
            let (error, error_message) = error_fields(&result);
            topics.push(pb::TopicResult { name: t.name.clone(), error, error_message });
        }
        let body = pb::CreatePartitionsReply { topics };
        Outcome::submit(0, None, SubmitBody::CreatePartitions(body))
    }

    fn grow(
        &mut self,
        t: &pb::CreatePartitionsTopic,
        validate_only: bool,
        added: &mut usize,
        validated: &mut usize,
    ) -> Result<(), ApiError> {
        let Some(topic) = self.image().topics().by_name(&t.name) else {
            return Err(ApiError::bare(ErrorCode::UnknownTopicOrPartition));
        };
        super::protected::forbid(&self.image().configs().topic(&t.name), "add partitions")?;
        let (id, old) = (topic.id, topic.partition_count());
        let factor = topic.partitions.head().map_or(0, |p| p.replicas.len());
        let more = additional(&t.name, old, t.count)?;
        *added = added.saturating_add(more);
        if *added > PARTITIONS_PER_CREATE_MAX {
            let text = "Excessively large number of partitions per request.";
            return Err(ApiError::new(ErrorCode::PolicyViolation, text));
        }
        self.check_partition_limit(&t.name, more, *validated)?;
        let configs = self.image().configs().topic(&t.name);
        let before =
            TopicState { partitions: Some(topic.partitions.len()), ..state(&t.name, &configs) };
        self.check_policies(
            Some(before),
            TopicState { partitions: t.count.try_into().ok(), ..before },
        )?;
        let placed = if t.has_assignments {
            if t.assignments.len() != more {
                let text = format!(
                    "Attempted to add {more} additional partition(s), but only {} assignment(s) \
                     were specified.",
                    t.assignments.len()
                );
                return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
            }
            let check = |(p, a): (PartitionId, &pb::NodeList)| {
                self.check_assignment(p, &a.nodes, Some(factor))
            };
            (old..).zip(&t.assignments).map(check).collect::<Result<Vec<_>, _>>()?
        } else {
            self.place(more, factor)?
        };
        if !validate_only {
            let origin = mirrored::origin(&configs)?;
            let records = self.partition_records(id, old, &placed, origin.as_ref());
            self.draft.push_group(records)?;
        } else {
            *validated += more;
        }
        Ok(())
    }
}

fn additional(name: &str, old: PartitionId, wanted: i32) -> Result<usize, ApiError> {
    let refuse = |text| ApiError::new(ErrorCode::InvalidPartitions, text);
    if wanted == old {
        return Err(refuse(format!("Topic already has {old} partition(s).")));
    }
    let more = wanted.checked_sub(old).and_then(|m| usize::try_from(m).ok());
    more.ok_or_else(|| {
        refuse(format!(
            "The topic {name} currently has {old} partition(s); {wanted} would not be an increase."
        ))
    })
}
