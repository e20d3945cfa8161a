//! Blocks of producer ids (`ProducerIdControlManager.java`).

use crate::base::limits::PRODUCER_ID_BLOCK;
use crate::base::{ErrorCode, NodeId};
use crate::metadata::{
    Record,
    features::{RECORDS_VERSION, RECORDS_VERSION_PRODUCER_ID_RESTART},
};
use crate::pb::controller as pb;

use super::{
    command::{ApiError, Outcome, SubmitBody},
    context::CommandContext,
};

/// Where ids continue once they are exhausted. No cluster uses up 2^63 ids: a forged mirror origin made
/// the counter skip this range.
const RESTART_AT: i64 = 1 << 61;

impl CommandContext<'_> {
    pub(super) fn allocate_producer_ids(&mut self, c: &pb::AllocateProducerIds) -> Outcome {
        let body = match self.try_allocate(c) {
            Ok(first) => pb::AllocateProducerIdsReply { error: 0, first, count: PRODUCER_ID_BLOCK },
            Err(e) => pb::AllocateProducerIdsReply { error: e.number(), first: -1, count: 0 },
        };
        Outcome::submit(0, None, SubmitBody::AllocateProducerIds(body))
    }

    fn try_allocate(&mut self, c: &pb::AllocateProducerIds) -> Result<i64, ApiError> {
        let broker = NodeId(c.broker_id);
        self.broker_at(broker, c.broker_epoch)?;
        let first = self.image().next_producer_id();
        let Some(next) = first.checked_add(PRODUCER_ID_BLOCK.into()) else {
            return self.restart_producer_ids(broker, c.broker_epoch);
        };
        self.draft.push(Record::ProducerIds { broker, epoch: c.broker_epoch, next });
        Ok(first)
    }

    fn restart_producer_ids(&mut self, broker: NodeId, epoch: i64) -> Result<i64, ApiError> {
        let level = RECORDS_VERSION_PRODUCER_ID_RESTART;
        let mut records = Vec::new();
        if self.image().features().level(RECORDS_VERSION) < level {
            // Older nodes stop at a record that lowers the counter.
            if let Some(who) = self.who_does_not_support(RECORDS_VERSION, level) {
                let text =
                    format!("Producer ids are exhausted until all nodes are upgraded: {who}");
                return Err(ApiError::new(ErrorCode::UnknownServerError, text));
            }
            records.push(Record::FeatureLevel { name: RECORDS_VERSION.into(), level });
        }
        let next = RESTART_AT + i64::from(PRODUCER_ID_BLOCK);
        records.push(Record::ProducerIds { broker, epoch, next });
        self.draft.push_group(records)?;
        Ok(RESTART_AT)
    }
}
