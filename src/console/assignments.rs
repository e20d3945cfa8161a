//! The partitions that members have. One without a commit would otherwise be missing from the lag, and a
//! consumer that is stuck on its first record would look healthy.

use std::collections::BTreeMap;

use crate::{
    admin::{
        groups::{self, Epochs, Member, classic_assignment},
        partitions::TopicPartition,
    },
    base::ErrorCode,
    cluster::Cluster,
    lag::{Group, Position},
    wire::api::{
        consumer_groups::ConsumerGroupDescribeRequest,
        groups::DescribeGroupsRequest,
        streams_groups::{StreamsGroupDescribeRequest, StreamsGroupDescribed},
    },
};

fn has_members(group: &Group) -> bool {
    group.kind != "Share" && !["Empty", "Dead"].contains(&&*group.state)
}

/// A request for each coordinator. A group of an unknown kind is in those of all kinds.
fn requests<R>(groups: &[Group], kind: &str, request: impl Fn(Vec<String>) -> R) -> Vec<(i32, R)> {
    let mut ids = BTreeMap::<i32, Vec<String>>::new();
    for group in groups
        .iter()
        .filter(|group| has_members(group) && [kind, "", "Unknown"].contains(&group.kind))
    {
        ids.entry(group.coordinator).or_default().push(group.id.clone());
    }
    ids.into_iter().map(|(coordinator, ids)| (coordinator, request(ids))).collect()
}

fn streams_members(group: &StreamsGroupDescribed) -> Vec<Member> {
    let parts = group.topology.iter().flat_map(|topology| &topology.subtopologies).flatten();
    let member = |m: &crate::wire::api::streams_groups::StreamsGroupMember| {
        let mut assignment = Vec::new();
        for tasks in &m.assignment.active_tasks {
            let own = parts.clone().filter(|part| part.subtopology_id == tasks.subtopology_id);
            for topic in own.flat_map(|part| {
                part.source_topics
                    .iter()
                    .chain(part.repartition_source_topics.iter().map(|t| &t.name))
            }) {
                assignment.extend(tasks.partitions.iter().map(|p| TopicPartition::new(topic, *p)));
            }
        }
        Member {
            id: m.member_id.clone(),
            instance_id: m.instance_id.clone(),
            host: m.client_host.clone(),
            client_id: m.client_id.clone(),
            assignment,
            ..Member::default()
        }
    };
    group.members.iter().map(member).collect()
}

/// A streams group, described like a consumer group.
pub(super) async fn streams_group(
    cluster: &Cluster<'_>,
    coordinator: i32,
    id: &str,
) -> Option<groups::Group> {
    let request =
        StreamsGroupDescribeRequest { group_ids: vec![id.to_owned()], ..Default::default() };
    let group = cluster
        .call(coordinator, &request)
        .await
        .ok()?
        .groups
        .pop()
        .filter(|g| g.error_code == ErrorCode::None)?;
    Some(groups::Group {
        coordinator: (coordinator, Default::default()),
        members: streams_members(&group),
        epochs: Some(Epochs { group: group.group_epoch, assignment: group.assignment_epoch }),
        state: group.group_state,
        assignor: group.assignor_name.unwrap_or_default(),
    })
}

/// Adds a position of -1 for each assigned partition that has none.
pub(super) async fn add_uncommitted(cluster: &Cluster<'_>, groups: &mut [Group]) {
    let mut assigned = BTreeMap::<String, Vec<TopicPartition>>::new();
    let classic = requests(groups, "Classic", |groups| DescribeGroupsRequest {
        groups,
        ..Default::default()
    });
    for group in cluster.call_each(classic).await.into_iter().flat_map(|(_, r)| r.groups) {
        // During a rebalance the assignment is not known.
        if group.error_code == ErrorCode::None && ["Stable", "Empty"].contains(&&*group.group_state)
        {
            let consumers = group.members.iter().filter(|_| group.protocol_type == "consumer");
            assigned.insert(
                group.group_id,
                consumers
                    .filter_map(|m| classic_assignment(&m.member_assignment))
                    .flatten()
                    .collect(),
            );
        }
    }
    // A cluster can lack these two APIs, which is not worth a warning.
    for (id, request) in requests(groups, "Consumer", |group_ids| ConsumerGroupDescribeRequest {
        group_ids,
        ..Default::default()
    }) {
        for group in cluster
            .call(id, &request)
            .await
            .into_iter()
            .flat_map(|r| r.groups)
            .filter(|g| g.error_code == ErrorCode::None)
        {
            let topics = group.members.iter().flat_map(|m| &m.assignment.topic_partitions);
            assigned.insert(
                group.group_id,
                topics
                    .flat_map(|t| {
                        t.partitions.iter().map(|p| TopicPartition::new(&t.topic_name, *p))
                    })
                    .collect(),
            );
        }
    }
    for (id, request) in requests(groups, "Streams", |group_ids| StreamsGroupDescribeRequest {
        group_ids,
        ..Default::default()
    }) {
        for group in cluster
            .call(id, &request)
            .await
            .into_iter()
            .flat_map(|r| r.groups)
            .filter(|g| g.error_code == ErrorCode::None)
        {
            let partitions = streams_members(&group).into_iter().flat_map(|m| m.assignment);
            assigned.insert(group.group_id, partitions.collect());
        }
    }
    for group in groups.iter_mut().filter(|group| group.is_complete && has_members(group)) {
        let partitions = assigned.remove(&group.id);
        group.is_complete = partitions.is_some();
        for tp in partitions.into_iter().flatten() {
            group
                .positions
                .entry(tp)
                .or_insert_with(|| Position { committed: -1, ..Position::default() });
        }
    }
}
