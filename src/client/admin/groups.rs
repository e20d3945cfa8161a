//! Requests about groups, each to the group's coordinator: who is in them, what they committed.
//! Classic and consumer groups (KIP-848) are alike to callers (`DescribeConsumerGroupsHandler`).

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Address, Admin, AdminError, KeyType,
    coordinators::Coordinators,
    partitions::{TopicPartition, by_topic},
};
use crate::{
    base::ErrorCode,
    partial::Partial,
    wire::api::{
        consumer_groups::{
            ConsumerGroupDescribeRequest, ConsumerGroupDescribed, ConsumerGroupMember,
            DescribedAssignment,
        },
        group_offsets::{
            OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
            OffsetCommitResponse, OffsetFetchRequest, OffsetFetchRequestGroup,
            OffsetFetchResponseGroup,
        },
        groups::{
            DescribeGroupsRequest, DescribedGroup, DescribedGroupMember, ListGroupsRequest,
            ListedGroup,
        },
    },
};

/// What kinds of groups there are, as Java writes them.
pub(crate) const TYPES: [&str; 4] = ["Classic", "Consumer", "Share", "Streams"];

/// A kind of group as Java writes it, whatever the server makes of it.
pub fn type_name(text: &str) -> &'static str {
    TYPES.iter().find(|known| known.eq_ignore_ascii_case(text)).unwrap_or(&"Unknown")
}

/// A group, however its members speak.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Group {
    /// The coordinator's id and address.
    pub coordinator: (i32, Address),
    /// As Kafka writes it: `Stable`, `Empty`, …
    pub state: String,
    /// Empty if there is none.
    pub assignor: String,
    /// Of consumer groups.
    pub epochs: Option<Epochs>,
    pub members: Vec<Member>,
}

/// What only groups of the newer protocols have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Epochs {
    pub group: i32,
    pub assignment: i32,
}

/// A member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Member {
    pub id: String,
    pub instance_id: Option<String>,
    pub host: String,
    pub client_id: String,
    /// What it has, in order.
    pub assignment: Vec<TopicPartition>,
    /// What it shall have.
    pub target: Vec<TopicPartition>,
    pub epoch: Option<i32>,
    /// In a consumer group: whether it speaks the newer protocol itself.
    pub upgraded: Option<bool>,
}

/// An offset that a group committed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Committed {
    pub offset: i64,
    pub leader_epoch: Option<i32>,
    /// What the consumer wrote beside it.
    pub metadata: String,
}

/// The offsets of a group, as a `read_committed` consumer gets them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StableOffsets {
    pub committed: BTreeMap<TopicPartition, Committed>,
    /// An open transaction may still move these.
    pub pending: BTreeSet<TopicPartition>,
}

impl Admin {
    /// All groups of the cluster that pass the filters, by name.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn groups(
        &mut self,
        states: &[String],
        types: &[String],
    ) -> Result<Partial<Vec<ListedGroup>>, AdminError> {
        let request =
            ListGroupsRequest { states_filter: states.to_vec(), types_filter: types.to_vec() };
        let listed = self.call_coordinators(&request).await?;
        Ok(listed.map(|responses| {
            let groups = responses.into_values().flat_map(|response| response.groups);
            let by_name: BTreeMap<_, _> = groups.map(|g| (g.group_id.clone(), g)).collect();
            by_name.into_values().collect()
        }))
    }

    /// The names of all groups of consumers, classic or not, and of those that only commit offsets.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn consumer_groups(
        &mut self,
        states: &[String],
        types: &[String],
    ) -> Result<Partial<Vec<ListedGroup>>, AdminError> {
        Ok(self.groups(states, types).await?.map(|mut groups| {
            groups.retain(|g| matches!(g.protocol_type.as_str(), "" | "consumer"));
            groups
        }))
    }

    /// One group of consumers.
    ///
    /// # Errors
    /// See [`AdminError`]; `Rejected` if there is no such group.
    pub async fn describe_group(&mut self, id: &str) -> Result<Group, AdminError> {
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![id.to_owned()],
            include_authorized_operations: false,
        };
        let first =
            |g: Option<&ConsumerGroupDescribed>| g.map_or(ErrorCode::None, |g| g.error_code);
        let response =
            self.call_coordinator(KeyType::Group, id, &request, |r| first(r.groups.first()));
        let found = match response.await {
            Ok(response) => response.groups.into_iter().next(),
            Err(AdminError::Unsupported(_)) => None,
            Err(e) => return Err(e),
        };
        let classic = [ErrorCode::GroupIdNotFound, ErrorCode::UnsupportedVersion];
        let mut group = match found.filter(|g| !classic.contains(&g.error_code)) {
            Some(found) => {
                AdminError::check(found.error_code, found.error_message.clone())?;
                consumer(found)
            }
            None => self.describe_classic(id).await?,
        };
        let coordinator = self.coordinator(KeyType::Group, id).await?;
        group.coordinator = coordinator;
        Ok(group)
    }

    /// [`Admin::describe_group`] for each of `ids`, in a few requests to their `coordinators`.
    ///
    /// # Errors
    /// That of the first group that has one.
    pub async fn describe_groups(
        &mut self,
        ids: &[String],
        coordinators: &Coordinators,
    ) -> Result<BTreeMap<String, Group>, AdminError> {
        let request = |group_ids| ConsumerGroupDescribeRequest { group_ids, ..Default::default() };
        let responses = coordinators.call(self, request).await.into_iter().flat_map(|r| r.groups);
        let (mut found, mut failed) = (BTreeMap::new(), BTreeSet::new());
        for group in responses {
            match group.error_code {
                ErrorCode::None => _ = found.insert(group.group_id.clone(), consumer(group)),
                ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion => {}
                _ => _ = failed.insert(group.group_id),
            }
        }
        let classic = coordinators.only(|id| !found.contains_key(id) && !failed.contains(id));
        let request = |groups| DescribeGroupsRequest { groups, ..Default::default() };
        for group in classic.call(self, request).await.into_iter().flat_map(|r| r.groups) {
            let is_of_consumers = matches!(group.protocol_type.as_str(), "" | "consumer");
            // Kafka before 4.0 calls a group of the other protocol dead.
            if group.error_code == ErrorCode::None && is_of_consumers && group.group_state != "Dead"
            {
                found.insert(group.group_id.clone(), classic_group(group));
            }
        }
        for id in ids {
            match found.get_mut(id) {
                Some(group) => group.coordinator = coordinators.of(self, id).await?,
                None => _ = found.insert(id.clone(), self.describe_group(id).await?),
            }
        }
        Ok(found)
    }

    /// [`Admin::committed`] for each of `ids`, in a few requests to their `coordinators`.
    ///
    /// # Errors
    /// That of the first group that has one.
    pub async fn committed_of_groups(
        &mut self,
        ids: &[String],
        coordinators: &Coordinators,
    ) -> Result<BTreeMap<String, BTreeMap<TopicPartition, Committed>>, AdminError> {
        let group = |group_id| OffsetFetchRequestGroup { group_id, ..Default::default() };
        let request = |ids: Vec<String>| OffsetFetchRequest {
            groups: ids.into_iter().map(group).collect(),
            ..Default::default()
        };
        let groups = coordinators.call(self, request).await.into_iter().flat_map(|r| r.groups);
        let groups = groups.filter_map(|g| Some((g.group_id.clone(), committed_in(g).ok()?)));
        let mut found: BTreeMap<_, _> = groups.collect();
        for id in ids {
            if !found.contains_key(id) {
                found.insert(id.clone(), self.committed(id).await?);
            }
        }
        Ok(found)
    }

    async fn describe_classic(&mut self, id: &str) -> Result<Group, AdminError> {
        let request = DescribeGroupsRequest {
            groups: vec![id.to_owned()],
            include_authorized_operations: false,
        };
        let first = |g: Option<&DescribedGroup>| g.map_or(ErrorCode::None, |g| g.error_code);
        let response =
            self.call_coordinator(KeyType::Group, id, &request, |r| first(r.groups.first()));
        let missing = AdminError::Rejected { code: ErrorCode::GroupIdNotFound, message: None };
        let found = response.await?.groups.into_iter().next().ok_or(missing)?;
        AdminError::check(found.error_code, found.error_message.clone())?;
        if !matches!(found.protocol_type.as_str(), "" | "consumer") {
            return Err(AdminError::usage(format!(
                "GroupId {id} is not a consumer group ({}).",
                found.protocol_type
            )));
        }
        Ok(classic_group(found))
    }

    /// The offsets that a group committed; a group that does not exist has none.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn committed(
        &mut self,
        id: &str,
    ) -> Result<BTreeMap<TopicPartition, Committed>, AdminError> {
        committed_in(self.fetch_offsets(id, false).await?)
    }

    /// [`Admin::committed`], without the partitions for which a transaction has an offset pending.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn stable_offsets(&mut self, id: &str) -> Result<StableOffsets, AdminError> {
        let group = self.fetch_offsets(id, true).await?;

        let mut pending = BTreeSet::new();
        for topic in &group.topics {
            let unstable =
                topic.partitions.iter().filter(|p| p.error_code == ErrorCode::UnstableOffsetCommit);
            pending.extend(unstable.map(|p| TopicPartition::new(&topic.name, p.partition_index)));
        }
        Ok(StableOffsets { committed: committed_in(group)?, pending })
    }

    async fn fetch_offsets(
        &mut self,
        id: &str,
        require_stable: bool,
    ) -> Result<OffsetFetchResponseGroup, AdminError> {
        let group = OffsetFetchRequestGroup { group_id: id.to_owned(), ..Default::default() };
        let request = OffsetFetchRequest {
            group_id: id.to_owned(),
            groups: vec![group],
            require_stable,
            ..Default::default()
        };
        let response = self
            .call_coordinator(KeyType::Group, id, &request, |r| {
                r.groups.first().map_or(r.error_code, |g| g.error_code)
            })
            .await?;
        Ok(response.groups.into_iter().next().unwrap_or_default())
    }

    /// Commits offsets for a group without members.
    ///
    /// # Errors
    /// See [`AdminError`]; `Rejected` with `UnknownMemberId` if it has members.
    pub async fn commit(
        &mut self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, Committed>,
    ) -> Result<(), AdminError> {
        if offsets.is_empty() {
            return Ok(());
        }
        let partition = |(partition_index, at): (i32, &Committed)| OffsetCommitRequestPartition {
            partition_index,
            committed_offset: at.offset,
            committed_leader_epoch: at.leader_epoch.unwrap_or(-1),
            committed_metadata: Some(at.metadata.clone()),
        };
        let topics = by_topic(offsets).into_iter().map(|(name, list)| OffsetCommitRequestTopic {
            name: name.to_owned(),
            partitions: list.into_iter().map(partition).collect(),
            ..Default::default()
        });
        let request = OffsetCommitRequest {
            group_id: group.to_owned(),
            topics: topics.collect(),
            ..Default::default()
        };
        let first = |r: &OffsetCommitResponse| {
            let mut codes = r.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code);
            codes.find(|code| *code != ErrorCode::None).unwrap_or_default()
        };
        let response = self.call_coordinator(KeyType::Group, group, &request, first).await?;
        AdminError::check(first(&response), None)
    }
}

fn committed_in(
    group: OffsetFetchResponseGroup,
) -> Result<BTreeMap<TopicPartition, Committed>, AdminError> {
    AdminError::check(group.error_code, None)?;
    let mut out = BTreeMap::new();
    for topic in group.topics {
        for p in topic.partitions.into_iter().filter(|p| p.committed_offset >= 0) {
            AdminError::check(p.error_code, None)?;
            let leader_epoch = Some(p.committed_leader_epoch).filter(|e| *e >= 0);
            let metadata = p.metadata.unwrap_or_default();
            let committed = Committed { offset: p.committed_offset, leader_epoch, metadata };
            out.insert(TopicPartition::new(topic.name.clone(), p.partition_index), committed);
        }
    }
    Ok(out)
}

fn consumer(group: ConsumerGroupDescribed) -> Group {
    let member = |m: ConsumerGroupMember| Member {
        id: m.member_id,
        instance_id: m.instance_id,
        host: m.client_host,
        client_id: m.client_id,
        assignment: partitions(&m.assignment),
        target: partitions(&m.target_assignment),
        epoch: Some(m.member_epoch),
        upgraded: (m.member_type >= 0).then_some(m.member_type == 1),
    };
    Group {
        coordinator: Default::default(),
        state: group.group_state,
        assignor: group.assignor_name,
        epochs: Some(Epochs { group: group.group_epoch, assignment: group.assignment_epoch }),
        members: group.members.into_iter().map(member).collect(),
    }
}

fn partitions(assignment: &DescribedAssignment) -> Vec<TopicPartition> {
    let of = assignment
        .topic_partitions
        .iter()
        .flat_map(|t| t.partitions.iter().map(|p| TopicPartition::new(t.topic_name.clone(), *p)));
    let mut out: Vec<_> = of.collect();
    out.sort();
    out
}

fn classic_group(group: DescribedGroup) -> Group {
    let member = |m: DescribedGroupMember| Member {
        id: m.member_id,
        instance_id: m.group_instance_id,
        host: m.client_host,
        client_id: m.client_id,
        assignment: classic_assignment(&m.member_assignment).unwrap_or_default(),
        ..Member::default()
    };
    Group {
        coordinator: Default::default(),
        state: group.group_state,
        assignor: group.protocol_data,
        epochs: None,
        members: group.members.into_iter().map(member).collect(),
    }
}

/// What a member of a classic group has (`ConsumerProtocolAssignment`); `None` for bytes that say
/// nothing of the kind.
pub fn classic_assignment(bytes: &[u8]) -> Option<Vec<TopicPartition>> {
    fn take<'a, const N: usize>(rest: &mut &'a [u8]) -> Option<&'a [u8; N]> {
        let (head, tail) = rest.split_first_chunk()?;
        *rest = tail;
        Some(head)
    }
    let mut rest = bytes;
    let _version: &[u8; 2] = take(&mut rest)?;
    let mut out = Vec::new();
    for _ in 0..i32::from_be_bytes(*take(&mut rest)?) {
        let length = usize::try_from(i16::from_be_bytes(*take(&mut rest)?)).ok()?;
        let (name, tail) = rest.split_at_checked(length)?;
        rest = tail;
        let name = String::from_utf8_lossy(name);
        for _ in 0..i32::from_be_bytes(*take(&mut rest)?) {
            let partition = i32::from_be_bytes(*take(&mut rest)?);
            out.push(TopicPartition::new(name.clone(), partition));
        }
    }
    out.sort();
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_classic_member_has_is_read_to_its_last_byte_and_no_further() {
        let mut bytes = vec![0, 1, 0, 0, 0, 2];
        for (name, partitions) in [("b", vec![0]), ("a", vec![3, 1])] {
            bytes.extend([
                0,
                1,
                name.as_bytes()[0],
                0,
                0,
                0,
                u8::try_from(partitions.len()).unwrap(),
            ]);
            partitions.into_iter().for_each(|p| bytes.extend([0, 0, 0, p]));
        }
        bytes.extend([0xff; 4]);
        let shown: Vec<String> =
            classic_assignment(&bytes).unwrap().iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["a-1", "a-3", "b-0"]);
        assert_eq!(classic_assignment(&bytes[..12]), None);
        assert_eq!(classic_assignment(&[0, 0, 0x7f, 0xff, 0xff, 0xff]), None);
        assert_eq!(classic_assignment(&[]), None);
    }
}
