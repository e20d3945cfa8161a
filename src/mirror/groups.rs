//! Offsets that groups commit at the source, committed here. Uses `admin`.

use std::collections::{BTreeMap, BTreeSet};

use super::{shortfalls::Shortfalls, view::View};
use crate::{
    admin::partitions::{Offsets, found},
    admin::share_groups::{alter, starts},
    admin::{
        Admin, AdminError,
        groups::{Committed, StableOffsets},
        partitions::{LATEST, TopicPartition},
    },
    base::ErrorCode,
    wire::api::groups::ListedGroup,
};

type Commits = BTreeMap<TopicPartition, Committed>;

/// What was committed here last, by group.
#[derive(Debug, Default)]
pub(super) struct Groups(BTreeMap<String, Commits>);

impl Groups {
    /// Commits what is new of the groups' offsets in `partitions`, for groups without members here.
    pub(super) async fn copy(
        &mut self,
        source: &mut View<'_>,
        here: &mut Admin,
        partitions: &BTreeSet<TopicPartition>,
        shortfalls: &mut Shortfalls,
    ) -> Result<(), AdminError> {
        let groups = source.groups().await?;
        shortfalls.group_gaps.clear();
        shortfalls.denied_groups.clear();
        let groups = groups.accept(&mut shortfalls.group_gaps);
        if groups.is_empty() || partitions.is_empty() {
            return Ok(());
        }
        let ends = found(here.offsets(partitions, LATEST).await?)?;
        for group in groups.into_values() {
            let id = &group.group_id;
            let wanted = match positions(source.client(), &group).await {
                Ok(positions) => within(positions, &ends),
                Err(e) if e.code() == Some(ErrorCode::GroupAuthorizationFailed) => {
                    shortfalls.denied_groups.push(id.clone());
                    continue;
                }
                // One group must not hold up the others. `promote` reports it.
                Err(AdminError::Rejected { .. } | AdminError::Unsupported(_)) => continue,
                Err(e) => return Err(e),
            };
            let known = self.0.entry(id.clone()).or_default();
            let new: Commits =
                wanted.iter().filter(|(tp, at)| known.get(tp) != Some(*at)).map(owned).collect();
            let done = match is_share(&group) && !new.is_empty() {
                true => {
                    alter(here, id, &new.into_iter().map(|(tp, at)| (tp, at.offset)).collect())
                        .await
                }
                false => here.commit(id, &new).await,
            };
            // A group with members here commits by itself, and is tried again.
            if done.is_ok() {
                *known = wanted;
            }
        }
        Ok(())
    }
}

fn is_share(group: &ListedGroup) -> bool {
    group.protocol_type == "share"
}

/// The committed offsets of a group, or the start offsets of a share group.
pub(super) async fn positions(
    admin: &mut Admin,
    group: &ListedGroup,
) -> Result<Commits, AdminError> {
    if !is_share(group) {
        return admin.committed(&group.group_id).await;
    }
    let all = starts(admin, &group.group_id).await?.into_iter();
    let begun = all.filter(|(_, start)| start.start_offset >= 0);
    Ok(begun
        .map(|(tp, start)| (tp, Committed { offset: start.start_offset, ..Committed::default() }))
        .collect())
}

/// [`positions`], and those that an open transaction may still move.
pub(super) async fn stable_positions(
    admin: &mut Admin,
    group: &ListedGroup,
) -> Result<StableOffsets, AdminError> {
    if !is_share(group) {
        return admin.stable_offsets(&group.group_id).await;
    }
    Ok(StableOffsets { committed: positions(admin, group).await?, pending: BTreeSet::new() })
}

fn owned((tp, at): (&TopicPartition, &Committed)) -> (TopicPartition, Committed) {
    (tp.clone(), at.clone())
}

/// The offsets in partitions that are copied, none beyond what is here: a consumer would start
/// over.
fn within(committed: Commits, ends: &Offsets) -> Commits {
    let bound = |(tp, at): (TopicPartition, Committed)| {
        let end = *ends.get(&tp)?;
        let offset = at.offset.min(end);
        Some((tp, Committed { offset, ..at }))
    };
    committed.into_iter().filter_map(bound).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_lie_within_what_is_copied() {
        let tp = |p| TopicPartition::new("t", p);
        let at = |offset| Committed { offset, leader_epoch: Some(2), metadata: "m".to_owned() };
        let committed = [(tp(0), at(5)), (tp(1), at(9)), (tp(2), at(1))].into();
        let ends = [(tp(0), 7), (tp(1), 7)].into();
        assert_eq!(within(committed, &ends), [(tp(0), at(5)), (tp(1), at(7))].into());
    }
}
