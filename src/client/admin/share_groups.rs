//! Members and start offsets of share groups.

use std::collections::BTreeMap;

use super::{
    Admin, AdminError, KeyType,
    coordinators::Coordinators,
    partitions::{Offsets, TopicPartition, by_topic},
};
use crate::{
    base::ErrorCode,
    wire::api::share_groups::{
        AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
        AlterShareGroupOffsetsRequestTopic, DescribeShareGroupOffsetsRequest,
        DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsResponseGroup,
        DescribeShareGroupOffsetsResponsePartition as Start, ShareGroupDescribeRequest,
        ShareGroupDescribed,
    },
};

/// One share group, from its coordinator.
pub async fn described(admin: &mut Admin, id: &str) -> Result<ShareGroupDescribed, AdminError> {
    let request = ShareGroupDescribeRequest {
        group_ids: vec![id.to_owned()],
        include_authorized_operations: false,
    };
    let response = admin.call_coordinator(KeyType::Group, id, &request, |r| {
        r.groups.first().map_or(ErrorCode::None, |g| g.error_code)
    });
    let group = response.await?.groups.into_iter().next().unwrap_or_default();
    AdminError::check(group.error_code, group.error_message.clone())?;
    Ok(group)
}

/// Where a group begins in each partition that it reads.
///
/// # Errors
/// See [`AdminError`].
pub async fn starts(
    admin: &mut Admin,
    id: &str,
) -> Result<Vec<(TopicPartition, Start)>, AdminError> {
    let group = DescribeShareGroupOffsetsRequestGroup { group_id: id.to_owned(), topics: None };
    let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
    let response = admin.call_coordinator(KeyType::Group, id, &request, |r| {
        r.groups.first().map_or(ErrorCode::None, |g| g.error_code)
    });
    starts_in(response.await?.groups.into_iter().next().unwrap_or_default())
}

/// What [`described`] returns, for those groups of `coordinators` that have no error.
pub async fn described_at_once(
    admin: &mut Admin,
    coordinators: &Coordinators,
) -> BTreeMap<String, ShareGroupDescribed> {
    let request = |group_ids| ShareGroupDescribeRequest { group_ids, ..Default::default() };
    let groups = coordinators.call(admin, request).await.into_iter().flat_map(|r| r.groups);
    groups.filter(|g| g.error_code == ErrorCode::None).map(|g| (g.group_id.clone(), g)).collect()
}

/// What [`starts`] returns, for those groups of `coordinators` that have no error.
pub async fn starts_at_once(
    admin: &mut Admin,
    coordinators: &Coordinators,
) -> BTreeMap<String, Vec<(TopicPartition, Start)>> {
    let group = |group_id| DescribeShareGroupOffsetsRequestGroup { group_id, topics: None };
    let request = |ids: Vec<String>| DescribeShareGroupOffsetsRequest {
        groups: ids.into_iter().map(group).collect(),
    };
    let groups = coordinators.call(admin, request).await.into_iter().flat_map(|r| r.groups);
    groups.filter_map(|g| Some((g.group_id.clone(), starts_in(g).ok()?))).collect()
}

fn starts_in(
    group: DescribeShareGroupOffsetsResponseGroup,
) -> Result<Vec<(TopicPartition, Start)>, AdminError> {
    AdminError::check(group.error_code, group.error_message)?;
    let mut out = Vec::new();
    for topic in group.topics {
        for p in topic.partitions {
            AdminError::check(p.error_code, p.error_message.clone())?;
            out.push((TopicPartition::new(topic.topic_name.as_str(), p.partition_index), p));
        }
    }
    out.sort_by(|(a, _), (b, _)| a.cmp(b));
    Ok(out)
}

/// Sets the start offsets of a group without members.
pub async fn alter(admin: &mut Admin, id: &str, offsets: &Offsets) -> Result<(), AdminError> {
    let partition = |(partition_index, offset): (i32, &i64)| {
        AlterShareGroupOffsetsRequestPartition { partition_index, start_offset: *offset }
    };
    let topics =
        by_topic(offsets).into_iter().map(|(name, list)| AlterShareGroupOffsetsRequestTopic {
            topic_name: name.to_owned(),
            partitions: list.into_iter().map(partition).collect(),
        });
    let request =
        AlterShareGroupOffsetsRequest { group_id: id.to_owned(), topics: topics.collect() };
    let response = admin.call_coordinator(KeyType::Group, id, &request, |r| r.error_code).await?;
    AdminError::check(response.error_code, response.error_message)?;
    let mut all = response.responses.into_iter().flat_map(|t| t.partitions);
    all.try_for_each(|p| AdminError::check(p.error_code, p.error_message))
}
