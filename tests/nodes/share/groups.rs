//! Share groups (KIP-932) from end to end, by raw frames as members and administrators send them, on
//! real nodes: members share partitions through kill -9, offsets are shown, moved and deleted, and on
//! three nodes a group outlives its coordinator.

use std::time::{Duration, Instant};

use tokio::time::sleep;
use vltava_app::{
    base::{ErrorCode, Uuid},
    wire::{
        api::{
            groups::{DeleteGroupsRequest, ListGroupsRequest},
            share_groups::{
                AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
                AlterShareGroupOffsetsRequestTopic, DeleteShareGroupOffsetsRequest,
                DeleteShareGroupOffsetsRequestTopic, DescribeShareGroupOffsetsRequest,
                DescribeShareGroupOffsetsRequestGroup, ShareGroupDescribeRequest,
                ShareGroupDescribed, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
            },
        },
        message::Request,
    },
};

use crate::harness::{Cluster, Raw, WAIT_TIMEOUT, requests};

const NONE: ErrorCode = ErrorCode::None;

/// Assigns at once.
const EAGER: &str = "group.share.assignment.interval.ms=0\n";

/// Requests of group `g`'s members and administrators.
impl Cluster {
    /// The port of the group's coordinator.
    async fn coordinator(&self, group: &str) -> u16 {
        let request = requests::find(0, group);
        let start = Instant::now();
        loop {
            for node in &self.nodes {
                let response = call_once(node.port, 6, &request).await;
                if let Some(found) = response.and_then(|a| a.coordinators.into_iter().next())
                    && found.error_code == NONE
                    && self.nodes.iter().any(|n| i32::from(n.port) == found.port)
                {
                    return found.port.try_into().unwrap();
                }
            }
            pause(start, "the coordinator").await;
        }
    }

    /// One heartbeat, sent until the coordinator takes it.
    async fn beat(&self, member: &str, epoch: i32) -> ShareGroupHeartbeatResponse {
        let request = ShareGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: member.into(),
            member_epoch: epoch,
            rack_id: None,
            subscribed_topic_names: (epoch == 0).then(|| vec!["t".into()]),
        };
        let start = Instant::now();
        loop {
            let port = self.coordinator("g").await;
            if let Some(response) = call_once(port, 1, &request).await
                && !response.error_code.is_retriable()
            {
                return response;
            }
            pause(start, "a heartbeat").await;
        }
    }

    /// Heartbeats of these members until each has as many partitions as stated.
    async fn until(&self, members: &mut [Member], sizes: &[usize]) {
        let start = Instant::now();
        loop {
            for member in &mut *members {
                let response = self.beat(member.id, member.epoch).await;
                assert_eq!(response.error_code, NONE, "{:?}", response.error_message);
                member.epoch = response.member_epoch;
                if let Some(assignment) = response.assignment {
                    let topics = assignment.topic_partitions.into_iter();
                    member.has = topics.flat_map(|t| t.partitions).collect();
                }
            }
            if members.iter().map(|m| m.has.len()).eq(sizes.iter().copied()) {
                return;
            }
            pause(start, "partitions").await;
        }
    }

    async fn describe(&self) -> ShareGroupDescribed {
        let request =
            ShareGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
        let start = Instant::now();
        loop {
            let port = self.coordinator("g").await;
            let response = call_once(port, 1, &request).await;
            match response.and_then(|a| a.groups.into_iter().next()) {
                Some(group) if !group.error_code.is_retriable() => return group,
                _ => pause(start, "a description").await,
            }
        }
    }

    /// Partition, start offset and lag of all that the group has.
    async fn offsets(&self) -> Vec<(i32, i64, i64)> {
        let group = DescribeShareGroupOffsetsRequestGroup { group_id: "g".into(), topics: None };
        let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
        let response = call_once(self.coordinator("g").await, 1, &request).await.unwrap();
        assert_eq!(response.groups[0].error_code, NONE);
        let topics = response.groups[0].topics.iter();
        let partitions = topics.flat_map(|t| &t.partitions);
        partitions
            .map(|p| {
                assert_eq!(p.error_code, NONE, "{p:?}");
                (p.partition_index, p.start_offset, p.lag)
            })
            .collect()
    }

    async fn alter(&self, offsets: &[(i32, i64)]) -> Vec<ErrorCode> {
        let partitions = offsets.iter().map(|(partition_index, start_offset)| {
            AlterShareGroupOffsetsRequestPartition {
                partition_index: *partition_index,
                start_offset: *start_offset,
            }
        });
        let topic = AlterShareGroupOffsetsRequestTopic {
            topic_name: "t".into(),
            partitions: partitions.collect(),
        };
        let request = AlterShareGroupOffsetsRequest { group_id: "g".into(), topics: vec![topic] };
        let response = call_once(self.coordinator("g").await, 0, &request).await.unwrap();
        match response.error_code {
            NONE => response.responses[0].partitions.iter().map(|p| p.error_code).collect(),
            error => vec![error],
        }
    }

    async fn delete_group(&self) -> ErrorCode {
        let request = DeleteGroupsRequest { groups_names: vec!["g".into()] };
        let response = call_once(self.coordinator("g").await, 2, &request).await.unwrap();
        response.results[0].error_code
    }
}

struct Member {
    id: &'static str,
    epoch: i32,
    has: Vec<i32>,
}

impl Member {
    const fn new(id: &'static str) -> Self {
        Self { id, epoch: 0, has: Vec::new() }
    }
}

async fn pause(start: Instant, what: &str) {
    assert!(start.elapsed() < WAIT_TIMEOUT, "{what}: not in time");
    sleep(Duration::from_millis(20)).await;
}

/// One request over a connection of its own; nothing if the node does not respond.
async fn call_once<R: Request>(port: u16, version: i16, request: &R) -> Option<R::Response> {
    let mut raw = Raw::dial(port, Duration::from_secs(20)).await.ok()?;
    raw.try_call(request, version).await.ok()
}

#[tokio::test]
async fn members_share_partitions_and_administrators_see_and_move_offsets() {
    let mut cluster = Cluster::of(1, EAGER);
    cluster.nodes[0].create("t", 3);
    let mut members = [Member::new("a"), Member::new("b")];
    cluster.until(&mut members[..1], &[3]).await;
    cluster.until(&mut members, &[2, 1]).await;
    let shown = cluster.describe().await;
    assert_eq!((&*shown.group_state, &*shown.assignor_name), ("Stable", "simple"));
    assert_eq!(shown.members.len(), 2);
    assert_eq!(shown.members[0].assignment.topic_partitions[0].topic_name, "t");
    let list = ListGroupsRequest { types_filter: vec!["share".into()], ..Default::default() };
    let listed = call_once(cluster.coordinator("g").await, 5, &list).await.unwrap();
    let listed: Vec<_> = listed.groups.iter().map(|g| (&*g.group_id, &*g.protocol_type)).collect();
    assert_eq!(listed, [("g", "share")]);
    let unread: Vec<_> = (0..3).map(|p| (p, -1, -1)).collect();
    assert_eq!(cluster.offsets().await, unread, "nobody has read yet");
    assert_eq!(cluster.alter(&[(0, 5)]).await, [ErrorCode::NonEmptyGroup]);
    assert_eq!(cluster.delete_group().await, ErrorCode::NonEmptyGroup);

    // What the group sets for itself.
    let interval = [("share.heartbeat.interval.ms", Some("6000"))];
    let done = cluster.nodes[0].alter((requests::GROUP, "g"), &interval);
    assert_eq!(done.error_code, NONE, "{done:?}");
    let start = Instant::now();
    while cluster.beat("a", members[0].epoch).await.heartbeat_interval_ms != 6_000 {
        pause(start, "the group's own interval").await;
    }

    // Nobody has to rejoin after the coordinator died.
    cluster.nodes[0].kill_and_restart();
    let again = cluster.describe().await;
    assert_eq!(again, shown);
    cluster.until(&mut members, &[2, 1]).await;
    assert_eq!(cluster.describe().await.group_epoch, shown.group_epoch);

    for member in ["a", "b"] {
        assert_eq!(cluster.beat(member, -1).await.error_code, NONE);
    }
    assert_eq!(cluster.describe().await.group_state, "Empty");
    let unknown = ErrorCode::UnknownTopicOrPartition;
    assert_eq!(cluster.alter(&[(0, 0), (3, 0), (2, 0)]).await, [NONE, unknown, NONE]);
    assert_eq!(cluster.offsets().await, [(0, 0, 0), (1, -1, -1), (2, 0, 0)]);
    let topics =
        ["t", "u"].map(|name| DeleteShareGroupOffsetsRequestTopic { topic_name: name.into() });
    let request = DeleteShareGroupOffsetsRequest { group_id: "g".into(), topics: topics.to_vec() };
    let response = call_once(cluster.coordinator("g").await, 0, &request).await.unwrap();
    let codes: Vec<_> = response.responses.iter().map(|t| (&*t.topic_name, t.error_code)).collect();
    assert_eq!((response.error_code, codes), (NONE, vec![("t", NONE), ("u", unknown)]));
    assert_ne!(response.responses[0].topic_id, Uuid::default());
    assert_eq!(cluster.offsets().await, []);

    // It starts over, and is gone for good once it is deleted.
    let mut member = [Member::new("c")];
    cluster.until(&mut member, &[3]).await;
    assert_eq!(cluster.beat("c", -1).await.error_code, NONE);
    assert_eq!(cluster.delete_group().await, NONE);
    assert_eq!(cluster.describe().await.error_code, ErrorCode::GroupIdNotFound);
    assert_eq!(cluster.beat("c", 4).await.error_code, ErrorCode::GroupIdNotFound);
}

#[tokio::test]
async fn a_group_outlives_its_coordinator_and_its_lag_is_told_by_all_leaders() {
    let mut cluster = Cluster::of(3, EAGER);
    cluster.nodes[0].create("t", 6);
    let start = Instant::now();
    while cluster.alter(&[0, 1, 2, 3, 4, 5].map(|p| (p, 0))).await != [NONE; 6] {
        pause(start, "altered offsets").await;
    }
    let all: Vec<_> = (0..6).map(|p| (p, 0, 0)).collect();
    assert_eq!(cluster.offsets().await, all);
    let mut members = [Member::new("a"), Member::new("b")];
    cluster.until(&mut members, &[3, 3]).await;
    let shown = cluster.describe().await;

    let coordinator = cluster.coordinator("g").await;
    cluster.nodes.iter_mut().find(|n| n.port == coordinator).unwrap().kill();
    let start = Instant::now();
    while cluster.coordinator("g").await == coordinator {
        pause(start, "another coordinator").await;
    }
    assert_eq!(cluster.describe().await.members, shown.members);
    cluster.until(&mut members, &[3, 3]).await;
    let mut third = [Member::new("c")];
    cluster.until(&mut third, &[2]).await;
}
