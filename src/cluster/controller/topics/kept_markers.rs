//! Commits what a deleted topic must learn of its transactions: see `metadata/kept_markers`.

use std::sync::Arc;

use crate::{
    base::ErrorCode,
    controller::{
        command::{ApiError, Outcome},
        context::CommandContext,
    },
    metadata::{
        features::RECORDS_VERSION_KEPT_MARKERS,
        kept_markers::{FormerName, KeptMarker},
        management::{DeletedTopic, ManagementRecord},
    },
    pb::metadata as pb,
};

impl CommandContext<'_> {
    pub(in crate::controller) fn keep_marker(&mut self, marker: pb::KeptMarker) -> Outcome {
        super::tiered::outcome(self.try_keep_marker(marker))
    }

    fn try_keep_marker(&mut self, marker: pb::KeptMarker) -> Result<(), ApiError> {
        let marker = KeptMarker::try_from(marker)
            .map_err(|e| ApiError::new(ErrorCode::InvalidRequest, e.to_string()))?;
        let management = self.image().management();
        if management.kept_markers().has(marker.topic_id, marker.last_epoch, marker.producer_id) {
            return Ok(());
        }
        // A late request must not decide a transaction of a later deletion.
        let kept = management.deleted().get(&marker.topic_id);
        if kept.is_none_or(|kept| kept.last_epoch() != marker.last_epoch) {
            let text = format!("Topic {} was restored or purged meanwhile.", marker.topic_id);
            return Err(ApiError::new(ErrorCode::UnknownTopicId, text));
        }
        let records = vec![ManagementRecord::KeptMarker(marker).into()];
        self.write_gated(RECORDS_VERSION_KEPT_MARKERS, "Transactions on deleted topics", records)
    }

    /// Lets the transactions that are still open find `topic` after it is restored as `name`.
    pub(super) fn keep_former_name(&mut self, topic: &DeletedTopic, name: &str) {
        if *topic.name != *name {
            let (topic_id, deleted_ms) = (topic.id, topic.deleted_ms);
            let former = FormerName { topic_id, name: Arc::clone(&topic.name), deleted_ms };
            let records = vec![ManagementRecord::FormerName(former).into()];
            // A stale registration of a node that is gone must not block the restore.
            _ = self.write_gated(RECORDS_VERSION_KEPT_MARKERS, "Renamed topics", records);
        }
    }
}
