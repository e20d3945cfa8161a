//! Waits for groups of any protocol, and ends groups and transactions.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use tokio::time::{Instant, sleep};
use vltava_client::admin::{
    Admin, AdminError, KeyType,
    partitions::{EARLIEST, Offsets, TopicPartition, found},
    share_groups,
};

use super::{Client, POLL};
use crate::{
    base::ErrorCode,
    wire::{
        Reader, Ver,
        api::{
            cluster::InitProducerIdRequest,
            consumer_groups::ConsumerGroupDescribeRequest,
            groups::{DeleteGroupsRequest, DescribeGroupsRequest},
            streams_groups::StreamsGroupDescribeRequest,
            txn::ListTransactionsRequest,
        },
        fields::Field as _,
    },
};

const LAST_LOOK: Duration = Duration::from_secs(5);
const STABLE: &str = "Stable";
const ONGOING: &str = "Ongoing";
/// The states of a transaction whose markers are not all written.
const UNFINISHED: [&str; 4] = [ONGOING, "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];

/// The end of a wait. It is checked between two looks, so that the error can say what was seen.
pub(in crate::cli::dev) struct Deadline {
    began: Instant,
    timeout: Duration,
}

impl Deadline {
    pub(in crate::cli::dev) fn after(timeout: Duration) -> Self {
        Self { began: Instant::now(), timeout }
    }

    /// For a look that never ends, as at a partition without a leader.
    pub(in crate::cli::dev) const fn hard_limit(&self) -> Duration {
        self.timeout.saturating_add(LAST_LOOK)
    }

    async fn pause(&self, awaited: &str) -> Result<(), AdminError> {
        if self.began.elapsed() >= self.timeout {
            let seconds = self.timeout.as_secs_f64();
            let why = format!("timed out after {seconds} s, waiting for {awaited}");
            return Err(AdminError::usage(why));
        }
        sleep(POLL * 2).await;
        Ok(())
    }
}

#[derive(Default)]
struct Group {
    state: String,
    members: usize,
    /// Those that a member has partitions of.
    topics: BTreeSet<String>,
    /// Empty for a streams group, which has tasks.
    assigned: BTreeSet<TopicPartition>,
    /// The topics that members have subscribed to by name. They need not exist.
    subscribed: BTreeSet<String>,
    is_share: bool,
}

impl Group {
    fn new(state: String, members: usize, assigned: BTreeSet<TopicPartition>) -> Self {
        let topics = assigned.iter().map(|partition| partition.topic.clone()).collect();
        Self { state, members, topics, assigned, ..Self::default() }
    }

    fn describe(group: Option<&Self>) -> String {
        match group {
            None => "it does not exist".to_owned(),
            Some(Self { state, members, topics, .. }) => {
                let topics = Vec::from_iter(topics);
                format!(
                    "it is {state}, with {members} member(s) and the assigned topics {topics:?}"
                )
            }
        }
    }
}

impl Client {
    /// Waits until the group is stable and has all partitions of its topics, with exactly so many
    /// members if given.
    pub(in crate::cli::dev) async fn await_assigned(
        &mut self,
        id: &str,
        members: Option<usize>,
        deadline: &Deadline,
    ) -> Result<(), AdminError> {
        let to = members.map(|count| format!(" to {count} member(s)")).unwrap_or_default();
        let is_assigned = |group: &Group| {
            let is_complete = members.is_none_or(|count| count == group.members);
            group.state == STABLE && is_complete && !group.topics.is_empty()
        };

        self.awaited = format!("the coordinator of group {id}");
        loop {
            let group = find_group(&mut self.admin, id).await?;
            let mut seen = Group::describe(group.as_ref());
            if let Some(group) = group.filter(is_assigned) {
                match self.unassigned(&group).await?.first() {
                    Some(partition) => seen += &format!(", but no member has {partition}"),
                    None => return Ok(()),
                }
            }
            self.awaited = format!("group {id} to be assigned{to}: {seen}");
            deadline.pause(&self.awaited).await?;
        }
    }

    /// The partitions of the group's topics that no member has. A group is stable without them between
    /// the two rounds of a cooperative rebalance, and until it learns of a new topic or partition.
    async fn unassigned(&mut self, group: &Group) -> Result<BTreeSet<TopicPartition>, AdminError> {
        let assigned = group.assigned.iter().map(|partition| &partition.topic);
        let names: BTreeSet<&str> = assigned.chain(&group.subscribed).map(String::as_str).collect();
        let views = self.views(Some(&names)).await.map_err(AdminError::usage)?;

        let mut all = BTreeSet::new();
        for topic in views.into_iter().flat_map(|view| view.topics) {
            let name = topic.name.unwrap_or_default();
            let indexes = topic.partitions.iter().map(|p| p.partition_index);
            all.extend(indexes.map(|index| TopicPartition::new(&name, index)));
        }
        Ok(all.difference(&group.assigned).cloned().collect())
    }

    /// Waits until the group has committed the records that `topics` have now. Without any, those are
    /// the topics that it has subscribed to, is assigned or has offsets for.
    pub(in crate::cli::dev) async fn await_caught_up(
        &mut self,
        id: &str,
        topics: &BTreeSet<String>,
        deadline: &Deadline,
    ) -> Result<(), AdminError> {
        self.awaited = format!("the coordinator of group {id}");
        let partitions = match topics.is_empty() {
            true => {
                let own = self.await_topics(id, deadline).await?;
                self.partitions_of(&own).await?
            }
            false => self.partitions_of(topics).await?,
        };
        let ends = self.await_replicated(&partitions).await?;

        self.awaited = format!("the coordinator of group {id}");
        loop {
            let group = find_group(&mut self.admin, id).await?;
            let committed = positions(&mut self.admin, id, group.as_ref()).await?;
            let starts = found(self.admin.offsets(&partitions, EARLIEST).await?)?;

            let mut lags = String::new();
            for (partition, end) in &ends {
                let position = committed.get(partition);
                let from = position.max(starts.get(partition)).copied().unwrap_or(0);
                if let Some(rest) = self.find_unread(partition, from..*end).await? {
                    let at = position.map_or_else(|| "nothing".to_owned(), i64::to_string);
                    lags += &format!("{partition} has committed {at} of {end}, before {rest}; ");
                }
            }
            if lags.is_empty() && group.is_some() {
                return Ok(());
            }

            let seen = Group::describe(group.as_ref());
            self.awaited = format!("group {id} to catch up: {lags}{seen}");
            deadline.pause(&self.awaited).await?;
        }
    }

    /// The topics of the group, once it has some. During a rebalance they are not all known.
    async fn await_topics(
        &mut self,
        id: &str,
        deadline: &Deadline,
    ) -> Result<BTreeSet<String>, AdminError> {
        loop {
            let group = find_group(&mut self.admin, id).await?;
            self.awaited = format!("group {id} to catch up: {}", Group::describe(group.as_ref()));

            if let Some(mut group) = group.filter(|g| g.state == STABLE || g.members == 0) {
                let committed = positions(&mut self.admin, id, Some(&group)).await?;
                let others = committed.into_keys().chain(self.unassigned(&group).await?);
                group.topics.extend(others.map(|partition| partition.topic));
                if !group.topics.is_empty() {
                    return Ok(group.topics);
                }
            }
            deadline.pause(&self.awaited).await?;
        }
    }

    /// Deletes the groups without members, with their offsets.
    pub(in crate::cli::dev) async fn delete_empty_groups(&mut self) -> Result<(), AdminError> {
        self.awaited = "the groups to be deleted".to_owned();
        for group in self.admin.groups(&[], &[]).await?.complete()? {
            let id = group.group_id;
            let request = DeleteGroupsRequest { groups_names: vec![id.clone()] };
            let response = self.admin.call_coordinator(KeyType::Group, &id, &request, |response| {
                response.results.first().map_or(ErrorCode::None, |result| result.error_code)
            });

            for result in response.await?.results {
                match result.error_code {
                    ErrorCode::NonEmptyGroup | ErrorCode::GroupIdNotFound => {}
                    code => AdminError::check(code, result.error_message)?,
                }
            }
        }
        Ok(())
    }

    /// Aborts the open transactions by fencing their producers, and waits for all markers.
    pub(in crate::cli::dev) async fn end_transactions(&mut self) -> Result<(), AdminError> {
        let state_filters = UNFINISHED.map(str::to_owned).to_vec();
        let list = ListTransactionsRequest { state_filters, ..Default::default() };

        self.awaited = "the transaction coordinators".to_owned();
        loop {
            let lists = self.admin.call_coordinators(&list).await?.complete()?;
            let mut all = lists.into_values().flat_map(|list| list.transaction_states);
            let Some(transaction) = all.next() else { return Ok(()) };

            let id = transaction.transactional_id;
            self.awaited = format!("the transaction of {id} to end");
            if transaction.transaction_state != ONGOING {
                sleep(POLL).await;
                continue;
            }

            let fence = InitProducerIdRequest {
                transactional_id: Some(id.clone()),
                transaction_timeout_ms: 1,
                ..Default::default()
            };
            let response =
                self.admin.call_coordinator(KeyType::Transaction, &id, &fence, |r| r.error_code);
            AdminError::check(response.await?.error_code, None)?;
        }
    }
}

async fn positions(
    admin: &mut Admin,
    id: &str,
    group: Option<&Group>,
) -> Result<Offsets, AdminError> {
    if !group.is_some_and(|group| group.is_share) {
        let committed = admin.committed(id).await?.into_iter();
        return Ok(committed.map(|(partition, at)| (partition, at.offset)).collect());
    }

    // The stored start offset trails the acknowledgements, and the lag does not.
    let starts = share_groups::starts(admin, id).await?.into_iter();
    let known = starts.filter(|(_, start)| start.start_offset >= 0);
    Ok(known.map(|(at, s)| (at, if s.lag == 0 { i64::MAX } else { s.start_offset })).collect())
}

/// Each protocol has a request of its own, to which a group of another does not exist.
async fn find_group(admin: &mut Admin, id: &str) -> Result<Option<Group>, AdminError> {
    if let Some(group) = if_exists(admin.describe_group(id).await)? {
        let subscribed = subscribed_topics(admin, id, group.epochs.is_none()).await?;
        let members = group.members.len();
        let assigned = group.members.into_iter().flat_map(|member| member.assignment).collect();
        return Ok(Some(Group { subscribed, ..Group::new(group.state, members, assigned) }));
    }

    if let Some(group) = if_exists(share_groups::described(admin, id).await)? {
        let members = group.members.len();
        let (mut assigned, mut subscribed) = (BTreeSet::new(), BTreeSet::new());
        for member in group.members {
            subscribed.extend(member.subscribed_topic_names);
            for topic in member.assignment.topic_partitions {
                let indexes = topic.partitions.iter().copied();
                assigned.extend(indexes.map(|index| TopicPartition::new(&topic.topic_name, index)));
            }
        }
        let group = Group::new(group.group_state, members, assigned);
        return Ok(Some(Group { subscribed, is_share: true, ..group }));
    }

    if_exists(describe_streams_group(admin, id).await)
}

/// Of a group of consumers. One that has just ended has no members, and so no topics.
async fn subscribed_topics(
    admin: &mut Admin,
    id: &str,
    is_classic: bool,
) -> Result<BTreeSet<String>, AdminError> {
    let ids = vec![id.to_owned()];
    if is_classic {
        let request = DescribeGroupsRequest { groups: ids, ..Default::default() };
        let response = admin.call_coordinator(KeyType::Group, id, &request, |response| {
            response.groups.first().map_or(ErrorCode::None, |group| group.error_code)
        });
        let members = response.await?.groups.into_iter().flat_map(|group| group.members);
        return Ok(members.flat_map(|member| classic_topics(&member.member_metadata)).collect());
    }

    let request = ConsumerGroupDescribeRequest { group_ids: ids, ..Default::default() };
    let response = admin.call_coordinator(KeyType::Group, id, &request, |response| {
        response.groups.first().map_or(ErrorCode::None, |group| group.error_code)
    });
    let members = response.await?.groups.into_iter().flat_map(|group| group.members);
    Ok(members.flat_map(|member| member.subscribed_topic_names).collect())
}

/// Every `ConsumerProtocolSubscription` begins with its version and its topics. During a rebalance
/// a member is described without one.
fn classic_topics(subscription: &Bytes) -> Vec<String> {
    let plain = Ver { v: 0, flexible: false };
    let mut reader = Reader::new(subscription);
    let topics =
        i16::read(&mut reader, plain).and_then(|_| Vec::<String>::read(&mut reader, plain));
    topics.unwrap_or_default()
}

async fn describe_streams_group(admin: &mut Admin, id: &str) -> Result<Group, AdminError> {
    let request =
        StreamsGroupDescribeRequest { group_ids: vec![id.to_owned()], ..Default::default() };
    let response = admin.call_coordinator(KeyType::Group, id, &request, |response| {
        response.groups.first().map_or(ErrorCode::None, |group| group.error_code)
    });
    let group = response.await?.groups.into_iter().next().unwrap_or_default();
    AdminError::check(group.error_code, group.error_message)?;

    let tasks = group.members.iter().flat_map(|member| &member.assignment.active_tasks);
    let active: BTreeSet<_> = tasks.map(|task| &task.subtopology_id).collect();
    let parts = group.topology.and_then(|topology| topology.subtopologies).unwrap_or_default();
    let mut topics = BTreeSet::new();
    for part in parts.into_iter().filter(|part| active.contains(&part.subtopology_id)) {
        topics.extend(part.source_topics);
        topics.extend(part.repartition_source_topics.into_iter().map(|topic| topic.name));
    }
    Ok(Group { state: group.group_state, members: group.members.len(), topics, ..Group::default() })
}

/// The protocol may also be turned off.
fn if_exists<T>(described: Result<T, AdminError>) -> Result<Option<T>, AdminError> {
    match described.as_ref().err().and_then(AdminError::code) {
        Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion) => Ok(None),
        _ => described.map(Some),
    }
}
