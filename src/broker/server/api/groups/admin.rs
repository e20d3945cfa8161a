//! Admin requests about groups of all kinds: ListGroups, DescribeGroups, DeleteGroups.

use std::sync::Arc;

use crate::{
    base::ErrorCode,
    coordinator::{
        Coordinators,
        group::{calls::ListedGroup, classic::calls::DescribedGroup},
    },
    server::{
        api::allowed,
        budget::{EXCEEDED, Tally},
        context::{Broker, Caller},
    },
    wire::api::groups::{
        self as wire, DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
        DescribeGroupsRequest, DescribeGroupsResponse, ListGroupsRequest, ListGroupsResponse,
    },
};

/// ListGroups.
pub(crate) fn list_groups(
    broker: &Broker,
    _caller: &Caller,
    request: ListGroupsRequest,
) -> ListGroupsResponse {
    broker.groups.list_groups(request)
}

/// DescribeGroups.
pub(crate) fn describe_groups(
    broker: &Broker,
    caller: &Caller,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let with_operations = request.include_authorized_operations;
    let groups = Tally::new(&broker.settings, caller).entries(
        request.groups,
        |group| broker.groups.describe_group(group, caller.version),
        |group, error_message| wire::DescribedGroup {
            error_message,
            ..not_described(&group, EXCEEDED)
        },
    );
    let mut response = DescribeGroupsResponse { groups, ..Default::default() };
    for group in &mut response.groups {
        let is_shown = with_operations && group.error_code == ErrorCode::None;
        group.authorized_operations =
            if is_shown { allowed::GROUP } else { allowed::NOT_REQUESTED };
    }
    response
}

/// DeleteGroups.
pub(crate) async fn delete_groups(
    broker: &Broker,
    _caller: &Caller,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    broker.groups.delete_groups(request).await
}

impl Coordinators {
    /// ListGroups: the groups of all shards here. One that loads makes the whole an error, so that
    /// nobody takes the list for complete.
    #[must_use]
    pub fn list_groups(&self, request: ListGroupsRequest) -> ListGroupsResponse {
        let filter = list_filter(request);
        match self.collect(|shard| shard.list(&filter)) {
            Ok(found) => ListGroupsResponse {
                groups: found.iter().map(listed).collect(),
                ..Default::default()
            },
            Err(error_code) => ListGroupsResponse { error_code, ..Default::default() },
        }
    }

    /// DescribeGroups, for all the groups it names. Authorized operations are the handler's.
    #[must_use]
    pub fn describe_groups(
        &self,
        request: DescribeGroupsRequest,
        version: i16,
    ) -> DescribeGroupsResponse {
        let groups = request.groups.into_iter().map(|g| self.describe_group(g, version)).collect();
        DescribeGroupsResponse { groups, ..Default::default() }
    }

    fn describe_group(&self, group: String, version: i16) -> wire::DescribedGroup {
        let group = Arc::from(group);
        match self.inspect(self.partition_of(&group), |shard| shard.describe(&group)) {
            Ok(found) => described(found, version),
            Err(error) => not_described(&group, error),
        }
    }

    /// DeleteGroups, for all the groups it names; each once.
    pub async fn delete_groups(&self, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
        let deleted = self.delete(request.groups_names.into_iter().map(Arc::from)).await;
        let result = |(group, error_code): (Arc<str>, ErrorCode)| DeletableGroupResult {
            group_id: group.to_string(),
            error_code,
            error_message: None,
        };
        let results = deleted.into_iter().map(result).collect();
        DeleteGroupsResponse { results, ..Default::default() }
    }
}

/// Which groups a ListGroups requests: by state (version 4) and by type (version 5), without
/// regard to case.
fn list_filter(request: ListGroupsRequest) -> impl Fn(&ListedGroup) -> bool {
    let lower = |list: Vec<String>| -> Vec<String> {
        list.into_iter().map(|s| s.trim().to_ascii_lowercase()).collect()
    };
    let (states, types) = (lower(request.states_filter), lower(request.types_filter));
    let has = |list: &[String], name: &str| {
        list.is_empty() || list.iter().any(|l| l.eq_ignore_ascii_case(name))
    };
    move |group| has(&states, group.state) && has(&types, group.group_type)
}

fn listed(group: &ListedGroup) -> wire::ListedGroup {
    wire::ListedGroup {
        group_id: group.group.to_string(),
        protocol_type: group.protocol_type.to_string(),
        group_state: group.state.to_owned(),
        group_type: group.group_type.to_owned(),
    }
}

/// An unknown group is an error from version 6 on, and a dead group before.
fn described(group: DescribedGroup, version: i16) -> wire::DescribedGroup {
    let missing = group.missing.filter(|_| version >= 6);
    let members = group.members.into_iter().map(|m| wire::DescribedGroupMember {
        member_id: m.member_id.to_string(),
        group_instance_id: m.instance_id.map(|i| i.to_string()),
        client_id: m.client.id.to_string(),
        client_host: m.client.host.to_string(),
        member_metadata: m.metadata,
        member_assignment: m.assignment,
    });
    wire::DescribedGroup {
        error_code: match missing {
            Some(_) => ErrorCode::GroupIdNotFound,
            None => ErrorCode::None,
        },
        error_message: missing,
        group_id: group.group.to_string(),
        group_state: group.state.to_owned(),
        protocol_type: group.protocol_type.to_string(),
        protocol_data: group.protocol.to_string(),
        members: members.collect(),
        ..Default::default()
    }
}

/// A group that could not be queried.
fn not_described(group: &str, error_code: ErrorCode) -> wire::DescribedGroup {
    wire::DescribedGroup { error_code, group_id: group.to_owned(), ..Default::default() }
}
