//! Deletes a group, or some of its offsets, if those are still as the preview has shown them.

use std::collections::BTreeMap;

use maud::html;

use super::{
    Action, Binding, Call, Needs, Outcome,
    form::{Input::Line, required},
    offsets::partitions,
};
use crate::{
    admin::{
        AdminError, KeyType,
        groups::Committed,
        partitions::{TopicPartition, by_topic},
    },
    base::ErrorCode,
    cluster::unavailable,
    layout::{count, number},
    metadata::acls::{Operation, ResourceKind},
    query::{href, link},
    table::{
        Cell,
        Column::{Number, Text},
        table,
    },
    wire::api::{
        group_offsets::{
            OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
        },
        groups::DeleteGroupsRequest,
    },
};

pub(super) const ACTIONS: &[Action] = &[
    Action {
        name: "delete-group",
        title: "Delete a group",
        section: "/groups",
        needs: Needs::Group(Operation::Delete),
        fields: &[required("group", "Group", Line(""))],
        danger: Some("All its offsets are deleted, also in topics that you may not describe."),
        binding: Binding::None,
        has_preview: true,
        command: |q| format!("vltava consumer-groups --delete --group {}", q.word("group")),
        run: |call| Box::pin(delete_consumer_group(call)),
    },
    Action {
        name: "delete-share-group",
        title: "Delete a share group",
        section: "/groups",
        needs: Needs::Group(Operation::Delete),
        fields: &[required("group", "Group", Line(""))],
        danger: Some("Its start offsets and acknowledgements are deleted."),
        binding: Binding::None,
        has_preview: false,
        command: |q| format!("vltava share-groups --delete --group {}", q.word("group")),
        run: |call| Box::pin(delete_share_group(call)),
    },
    Action {
        name: "delete-offsets",
        title: "Delete offsets",
        section: "/groups",
        needs: Needs::Group(Operation::Delete),
        fields: &[
            required("group", "Group", Line("")),
            required("topic", "Topic", Line("orders, or orders:0,1")),
        ],
        danger: Some("Consumers of these partitions start again at their auto.offset.reset."),
        binding: Binding::None,
        has_preview: true,
        command: |q| {
            let [group, topic] = ["group", "topic"].map(|name| q.word(name));
            format!("vltava consumer-groups --delete-offsets --group {group} --topic {topic}")
        },
        run: |call| Box::pin(delete_offsets(call)),
    },
];

/// `None` if the user has confirmed exactly these offsets.
fn preview(call: &Call<'_>, offsets: &BTreeMap<TopicPartition, Committed>) -> Option<Outcome> {
    let plan: Vec<_> = offsets.iter().map(|(tp, at)| format!("{tp}:{}", at.offset)).collect();
    let plan = plan.join(" ");
    if call.plan == Some(&plan) {
        return None;
    }

    let rows = table([Text("Partition"), Number("Committed")], offsets, |(tp, at)| {
        [Cell::text(tp), Cell::amount(at.offset, number)]
    });
    Some(Outcome::Preview(html! { p { "The offsets that will be deleted:" } (rows) }, plan))
}

fn check(group: &str, code: ErrorCode) -> Result<(), AdminError> {
    let is_in_use = matches!(code, ErrorCode::NonEmptyGroup | ErrorCode::GroupSubscribedToTopic);
    let hint = || format!("Nothing was changed: {group} has members. Stop them first.");
    AdminError::check(code, is_in_use.then(hint))
}

async fn delete_consumer_group(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let offsets = call.admin.committed(call.input.get("group")).await?;
    match preview(call, &offsets) {
        Some(preview) => Ok(preview),
        None => delete_group(call, !offsets.is_empty()).await,
    }
}

async fn delete_share_group(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    // DeleteGroups would also take a consumer group, whose offsets this form has not shown.
    crate::admin::share_groups::described(&mut call.admin, call.input.get("group")).await?;
    delete_group(call, true).await
}

async fn delete_group(call: &mut Call<'_>, has_existed: bool) -> Result<Outcome, AdminError> {
    let group = call.input.get("group");
    let request = DeleteGroupsRequest { groups_names: vec![group.to_owned()] };
    let response = call.admin.call_coordinator(KeyType::Group, group, &request, |response| {
        response.results.first().map_or(ErrorCode::None, |result| result.error_code)
    });
    let result = response.await?.results.pop();
    let code = result.map_or(ErrorCode::RequestTimedOut, |result| result.error_code);

    // The request is retried, and an attempt that seemed to fail may have taken effect.
    if code == ErrorCode::GroupIdNotFound && has_existed {
        return Err(unavailable(format!("The coordinator no longer finds {group}.")));
    }
    check(group, code)?;
    Ok(Outcome::Done(format!("Deleted group {group}."), href("/groups")))
}

async fn delete_offsets(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let group = call.input.get("group");
    let scope = call.input.get("topic").trim();
    call.viewer.require(Operation::Delete, ResourceKind::Group, group)?;

    let chosen = partitions(call, scope).await?;
    let mut offsets = call.admin.committed(group).await?;
    offsets.retain(|tp, _| chosen.contains(tp));
    if offsets.is_empty() {
        return Err(AdminError::Usage(format!("{group} has no committed offsets in {scope}.")));
    }
    if let Some(preview) = preview(call, &offsets) {
        return Ok(preview);
    }

    let mut request = OffsetDeleteRequest { group_id: group.to_owned(), topics: Vec::new() };
    for (name, list) in by_topic(offsets.iter()) {
        let partition = |(partition_index, _)| OffsetDeleteRequestPartition { partition_index };
        let partitions = list.into_iter().map(partition).collect();
        request.topics.push(OffsetDeleteRequestTopic { name: name.to_owned(), partitions });
    }
    let response =
        call.admin.call_coordinator(KeyType::Group, group, &request, |r| r.error_code).await?;
    check(group, response.error_code)?;
    for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
        check(group, partition.error_code)?;
    }

    let done = format!("Deleted {} of {group}.", count(offsets.len(), "offset"));
    *call.partial = Some(done.clone());
    let left = call.admin.committed(group).await?;
    if let Some(tp) = offsets.keys().find(|tp| left.contains_key(tp)) {
        return Err(AdminError::Usage(format!(
            "The offset of {tp} was committed again at once: a consumer is running."
        )));
    }
    Ok(Outcome::Done(done, link("/groups", &[("find", group)])))
}
