//! Carries out what share groups have the share coordinators do (`state` decides it): partitions are
//! initialized, and forgotten before offsets or groups are deleted. May wait.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::join_all;

use super::calls::{DeleteShareOffsetsCall, DeleteShareOffsetsReply, ShareInitialization};
use crate::{
    base::{ErrorCode, PartitionId, Uuid},
    coordinator::{
        group::{
            calls::{Call, Reply},
            consumer::{heartbeat::ApiError, records::Partitions},
            driver::Coordinators,
        },
        runtime::{bounded_driver::join_bounded, calls::expect_reply},
        share_state::persister::ShareKey,
    },
};

/// What became of the offsets of a topic: its id and a code; `None` if there were none.
pub(crate) type Deleted = Option<(Uuid, ErrorCode)>;

impl Coordinators {
    /// Has the share coordinators reinitialize partitions; returns a code for each.
    pub(crate) async fn initialize_shares(
        &self,
        requested: &ShareInitialization,
    ) -> Vec<ErrorCode> {
        let codes = match self.share_persister() {
            Err(error) => vec![error; requested.offsets.len()],
            Ok(persister) => {
                let each = requested.offsets.iter().map(|(topic, partition, offset)| {
                    let group = requested.group.clone();
                    let key = ShareKey { group, topic: *topic, partition: *partition };
                    persister.initialize(key, requested.state_epoch, *offset)
                });
                let done = join_all(each).await.into_iter();
                done.map(|done| done.err().unwrap_or(ErrorCode::None)).collect()
            }
        };
        if let Some(error) = codes.iter().find(|c| **c != ErrorCode::None) {
            let (group, error) = (&*requested.group, error.name());
            tracing::warn!(group, error, "Failed to initialize share partitions");
        }
        codes
    }

    /// The partitions of a share group that are initialized.
    ///
    /// # Errors
    /// `NotCoordinator`, `CoordinatorLoadInProgress`.
    pub fn initialized_shares(&self, group: &str) -> Result<Partitions, ErrorCode> {
        self.inspect(self.partition_of(group), |shard| shard.initialized_shares(group))
    }

    /// DeleteShareGroupOffsets. What is not done after an error is done on a retry.
    ///
    /// # Errors
    /// The request's top-level error.
    pub(crate) async fn delete_share_offsets(
        &self,
        call: DeleteShareOffsetsCall,
    ) -> Result<Vec<(Arc<str>, Deleted)>, ApiError> {
        let (group, partition) = (call.group.clone(), self.partition_of(&call.group));
        let begun = expect_reply!(
            self.call(partition, Call::DeleteShareOffsets(call)).await,
            Reply::DeleteShareOffsets,
            |error| DeleteShareOffsetsReply::error(error, None)
        );
        if begun.error != ErrorCode::None {
            return Err(ApiError { error: begun.error, message: begun.message });
        }
        let forgets = begun.topics.into_iter().map(|(name, kept)| {
            let group = &group;
            async move {
                let Some((id, partitions)) = kept else { return (name, None) };
                let code = self.forget(group, id, &partitions).await;
                (name, Some((id, code)))
            }
        });
        let topics = join_bounded(forgets).await;
        let done = topics.iter().filter_map(|(_, deleted)| match deleted {
            Some((id, ErrorCode::None)) => Some(*id),
            _ => None,
        });
        let done: Vec<Uuid> = done.collect();
        if !done.is_empty() {
            let result = self.call(partition, Call::ShareOffsetsDeleted(group, done)).await;
            let error = expect_reply!(result, Reply::ShareOffsetsDeleted, |error| error);
            if error != ErrorCode::None {
                return Err(error.into());
            }
        }
        Ok(topics)
    }

    /// Has the share coordinators forget partitions of one topic; returns the first error.
    async fn forget(
        &self,
        group: &Arc<str>,
        topic: Uuid,
        partitions: &BTreeSet<PartitionId>,
    ) -> ErrorCode {
        let Ok(persister) = self.share_persister() else {
            return ErrorCode::CoordinatorNotAvailable;
        };
        let deletes = partitions.iter().map(|partition| {
            let (group, partition) = (group.clone(), *partition);
            persister.delete(ShareKey { group, topic, partition })
        });
        let failed = join_all(deletes).await.into_iter().find_map(Result::err);
        failed.unwrap_or(ErrorCode::None)
    }

    /// Has the share coordinators forget the share groups among `groups`, which are all kept by
    /// `partition`. Gives the groups that can be deleted, and why others cannot.
    pub(crate) async fn forget_share_groups(
        &self,
        partition: PartitionId,
        groups: Vec<Arc<str>>,
    ) -> (Vec<Arc<str>>, Vec<(Arc<str>, ErrorCode)>) {
        let call = Call::BeginShareDeletions(groups.clone());
        let deletions = match self.call(partition, call).await {
            Ok(Reply::ShareDeletions(deletions)) => deletions,
            Ok(other) => unreachable!("a call was answered with {other:?}"),
            Err(error) => return (Vec::new(), groups.into_iter().map(|g| (g, error)).collect()),
        };
        let done = deletions.into_iter().map(|(group, partitions)| async move {
            let code = match partitions {
                Err(error) => error,
                Ok(partitions) => {
                    let topics = partitions.iter().map(|(t, ps)| self.forget(&group, *t, ps));
                    let codes = join_all(topics).await;
                    codes.into_iter().find(|c| *c != ErrorCode::None).unwrap_or(ErrorCode::None)
                }
            };
            (group, code)
        });
        let refused: Vec<_> =
            join_bounded(done).await.into_iter().filter(|(_, c)| *c != ErrorCode::None).collect();
        let stay: BTreeSet<_> = refused.iter().map(|(group, _)| group).collect();
        let left = groups.into_iter().filter(|group| !stay.contains(group)).collect();
        (left, refused)
    }
}
