//! `--delete` and `--delete-offsets`.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    super::{
        admin::{
            Admin, AdminError, KeyType,
            partitions::{TopicPartition, by_topic},
        },
        new_offsets::named,
        output::{print, record_failure},
        table::{Cell, Table, Width, json},
    },
    Arguments, error, wanted,
};
use crate::{
    base::ErrorCode,
    wire::api::{
        group_offsets::{
            OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
        },
        groups::DeleteGroupsRequest,
    },
};

/// Deletes groups.
///
/// # Errors
/// See [`AdminError`]. What one group is refused is printed.
pub(super) async fn groups(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let mut results = BTreeMap::new();
    for id in wanted(admin, a).await? {
        let done = delete_group(admin, &id).await?;
        results.insert(id, done);
    }
    show_deleted("consumer", results, a.json);
    Ok(())
}

/// Deletes one group; the inner error is what it is refused.
///
/// # Errors
/// See [`AdminError`]: no node was reachable.
pub(crate) async fn delete_group(
    admin: &mut Admin,
    id: &str,
) -> Result<Result<(), AdminError>, AdminError> {
    let request = DeleteGroupsRequest { groups_names: vec![id.to_owned()] };
    let response = admin.call_coordinator(KeyType::Group, id, &request, |r| {
        r.results.first().map_or(ErrorCode::None, |r| r.error_code)
    });
    let code = response.await?.results.first().map_or(ErrorCode::None, |r| r.error_code);
    Ok(AdminError::check(code, None))
}

/// Prints which groups of this kind were deleted, and which were not.
pub(crate) fn show_deleted(
    kind: &str,
    results: BTreeMap<String, Result<(), AdminError>>,
    as_json: bool,
) {
    if results.values().any(Result::is_err) {
        record_failure();
    }
    if as_json {
        let columns = vec![("GROUP", Width::Fixed(0)), ("ERROR", Width::Fixed(0))];
        let why = |done: Result<(), AdminError>| done.err().map(|e| e.to_string()).into();
        let rows = results.into_iter().map(|(id, done)| vec![id.into(), why(done)]);
        _ = print(&json(Table { columns, rows: rows.collect() }.objects()));
        return;
    }
    let (done, failed): (BTreeMap<_, _>, BTreeMap<_, _>) =
        results.into_iter().partition(|(_, result)| result.is_ok());
    let done = done.into_keys().map(|id| format!("'{id}'")).collect::<Vec<_>>().join(", ");
    if failed.is_empty() {
        _ = print(&format!("Deletion of requested {kind} groups ({done}) was successful.\n"));
        return;
    }
    error(&format!("Deletion of some {kind} groups failed:"));
    for (id, why) in failed {
        let why = why.err().map(|e| e.with_class()).unwrap_or_default();
        _ = print(&format!("* Group '{id}' could not be deleted due to: {why}\n"));
    }
    if !done.is_empty() {
        _ = print(&format!("\nThese {kind} groups were deleted successfully: {done}\n"));
    }
}

/// Deletes offsets that a group committed.
///
/// # Errors
/// See [`AdminError`]. What one partition is refused is printed.
pub(super) async fn offsets(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let group = a.group.first().cloned().unwrap_or_default();
    let (whole, parts) = named(&a.topic)?;
    let mut partitions: BTreeSet<TopicPartition> = parts;
    let mut results: BTreeMap<TopicPartition, Result<(), AdminError>> = BTreeMap::new();
    let names: BTreeSet<&str> = whole.iter().map(String::as_str).collect();
    if !names.is_empty() {
        for topic in admin.metadata(Some(&names)).await?.topics {
            let name = topic.name.unwrap_or_default();
            if let Err(e) = AdminError::check(topic.error_code, None) {
                // It has no partitions to name.
                results.insert(TopicPartition::new(name, -1), Err(e));
                continue;
            }
            let of = |p| TopicPartition::new(name.clone(), p);
            partitions.extend(topic.partitions.iter().map(|p| of(p.partition_index)));
        }
    }
    delete_offsets(admin, &group, partitions, results, a.json).await
}

/// Deletes what a group committed to these partitions, and shows it beside the `results` there are.
///
/// # Errors
/// As for [`offsets`].
pub(crate) async fn delete_offsets(
    admin: &mut Admin,
    group: &str,
    partitions: BTreeSet<TopicPartition>,
    mut results: BTreeMap<TopicPartition, Result<(), AdminError>>,
    as_json: bool,
) -> Result<(), AdminError> {
    let topics = by_topic(partitions.iter().map(|tp| (tp, ()))).into_iter();
    let partition = |(partition_index, ())| OffsetDeleteRequestPartition { partition_index };
    let request = OffsetDeleteRequest {
        group_id: group.to_owned(),
        topics: topics
            .map(|(name, list)| OffsetDeleteRequestTopic {
                name: name.to_owned(),
                partitions: list.into_iter().map(partition).collect(),
            })
            .collect(),
    };
    let response =
        admin.call_coordinator(KeyType::Group, group, &request, |r| r.error_code).await?;
    let whole = AdminError::check(response.error_code, None);
    for topic in response.topics {
        for p in topic.partitions {
            let tp = TopicPartition::new(topic.name.clone(), p.partition_index);
            results.insert(tp, AdminError::check(p.error_code, None));
        }
    }
    if whole.is_err() {
        results.extend(partitions.into_iter().map(|tp| (tp, whole.clone())));
    }
    print_results(group, whole, results, as_json);
    Ok(())
}

fn print_results(
    group: &str,
    whole: Result<(), AdminError>,
    results: BTreeMap<TopicPartition, Result<(), AdminError>>,
    as_json: bool,
) {
    if whole.is_err() || results.values().any(Result::is_err) {
        record_failure();
    }
    let refused = results.iter().filter(|(tp, _)| tp.partition >= 0).any(|(_, r)| r.is_err());
    match whole {
        _ if as_json => {}
        Err(e) => error(&e.to_string()),
        Ok(()) if refused => {
            error("Encountered some partition-level error, see the follow-up details.");
        }
        Ok(()) => {
            _ = print(&format!("Request succeeded for deleting offsets from group {group}.\n"))
        }
    }
    let columns = vec![
        ("TOPIC", Width::AtLeast(15)),
        ("PARTITION", Width::Fixed(10)),
        ("STATUS", Width::Fixed(15)),
    ];
    let rows = results.into_iter().map(|(tp, result)| {
        let status = match result {
            Ok(()) => "Successful".to_owned(),
            Err(e) => format!("Error: {}", e.with_class()),
        };
        let partition: Cell = Some(tp.partition).filter(|p| *p >= 0).into();
        vec![tp.topic.into(), partition, status.into()]
    });
    let table = Table { columns, rows: rows.collect() };
    _ = print(&if as_json {
        json(table.objects())
    } else {
        format!("\n{}\n", table.lines().join("\n"))
    });
}
