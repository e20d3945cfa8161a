//! `--reset-offsets`, `--delete-offsets`, `--delete`: what is done to share groups without members.

use std::collections::BTreeMap;

use super::{
    super::{
        admin::{
            Admin, AdminError, KeyType,
            partitions::{EARLIEST, LATEST},
        },
        new_offsets::{
            self, found, plan,
            reset::{offsets_of_file, within_logs},
        },
        output::{print, record_failure},
        table::{Table, Width, json},
        when,
    },
    Arguments,
    describe::starts,
    described, error, share_groups, wanted,
};
use crate::admin::share_groups::alter;
use crate::{
    base::ErrorCode,
    client::partial::Gaps,
    wire::api::{
        groups::DeleteGroupsRequest,
        share_groups::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic},
    },
};

/// Resets where a group begins, or says where it would be.
///
/// # Errors
/// See [`AdminError`]; `Usage` if the group has members.
pub(super) async fn reset(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let id = a.group.first().cloned().unwrap_or_default();
    match described(admin, &id).await {
        Ok(group) if !matches!(group.group_state.as_str(), "Empty" | "Dead") => {
            return Err(AdminError::usage(format!("Share group '{id}' is not empty.")));
        }
        // Offsets can be set before a group is first used (KAFKA-19662). The broker rejects them
        // for a group of another type.
        Err(e) if e.code() != Some(ErrorCode::GroupIdNotFound) => return Err(e),
        _ => {}
    }
    let read = starts(admin, &id).await?;
    let partitions = match a.all_topics {
        true => read.iter().map(|(tp, _)| tp.clone()).collect(),
        false => new_offsets::partitions(admin, &a.topic).await?,
    };
    new_offsets::require_leaders(admin, &partitions).await?;
    let offsets = if let Some(file) = &a.from_file {
        let planned = offsets_of_file(file, &id).map_err(AdminError::Usage)?;
        new_offsets::existing(admin, &[], planned.keys().cloned().collect()).await?;
        within_logs(admin, planned).await?
    } else if let Some(text) = &a.to_datetime {
        let ms = when::datetime_ms(text).map_err(AdminError::Usage)?;
        new_offsets::since(admin, &partitions, ms).await?
    } else if let Some(offset) = a.to_offset {
        within_logs(admin, partitions.into_iter().map(|tp| (tp, offset)).collect()).await?
    } else {
        let end = if a.to_earliest { EARLIEST } else { LATEST };
        let mut offsets = found(admin.offsets(&partitions, end).await?)?;
        if a.to_current {
            // Where the group has not begun, it is the end.
            let begun = read.into_iter().filter(|(_, start)| start.start_offset >= 0);
            for (tp, start) in begun {
                offsets.entry(tp).and_modify(|offset| *offset = start.start_offset);
            }
        }
        offsets
    };
    if a.execute {
        alter(admin, &id, &offsets).await?;
    }
    let offsets = BTreeMap::from([(id, offsets)]);
    _ = print(&match a.export && !a.json {
        true => plan::text(&offsets, false) + "\n",
        false => new_offsets::text(offsets, a.json),
    });
    Ok(())
}

/// Has a group forget topics.
///
/// # Errors
/// See [`AdminError`]. What is refused is printed.
pub(super) async fn delete_offsets(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let id = a.group.first().cloned().unwrap_or_default();
    let topic = |name: &String| DeleteShareGroupOffsetsRequestTopic { topic_name: name.clone() };
    let request = DeleteShareGroupOffsetsRequest {
        group_id: id.clone(),
        topics: a.topic.iter().map(topic).collect(),
    };
    let response = admin.call_coordinator(KeyType::Group, &id, &request, |r| r.error_code).await?;
    let whole = AdminError::check(response.error_code, response.error_message);
    let mut results: BTreeMap<String, Result<(), AdminError>> =
        a.topic.iter().map(|name| (name.clone(), whole.clone())).collect();
    for t in response.responses {
        results.insert(t.topic_name, AdminError::check(t.error_code, t.error_message));
    }
    if results.values().any(Result::is_err) {
        record_failure();
    }
    if let Err(e) = whole {
        error(&e.to_string());
    }
    let columns = vec![("TOPIC", Width::AtLeast(15)), ("STATUS", Width::Fixed(0))];
    let rows = results.into_iter().map(|(topic, result)| {
        let status = result.map_or_else(|e| format!("Error: {e}"), |()| "Successful".to_owned());
        vec![topic.into(), status.into()]
    });
    let table = Table { columns, rows: rows.collect() };
    _ = print(&if a.json {
        json(table.objects())
    } else {
        format!("\n{}\n", table.lines().join("\n"))
    });
    Ok(())
}

/// Deletes groups.
///
/// # Errors
/// See [`AdminError`]. What one group is refused is printed.
pub(super) async fn delete(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let mut gaps = Gaps::new();
    let listed = share_groups(admin, &[]).await?.accept(&mut gaps);
    let known: BTreeMap<String, String> =
        listed.into_iter().map(|g| (g.group_id, g.group_state)).collect();

    let (mut done, mut failed) = (Vec::new(), BTreeMap::new());
    for id in wanted(admin, a).await? {
        let not_empty = || {
            let text = Some(format!("Share group '{id}' is not EMPTY."));
            AdminError::check(ErrorCode::NonEmptyGroup, text)
        };
        let result = match known.get(&id).map(String::as_str) {
            // Only its coordinator can say that it is no share group.
            None if !gaps.is_empty() => match described(admin, &id).await {
                Ok(_) => delete_one(admin, &id).await,
                Err(e) => Err(e),
            },
            None => {
                let text = Some(format!("Group '{id}' is not a share group."));
                AdminError::check(ErrorCode::GroupIdNotFound, text)
            }
            Some("Empty") => delete_one(admin, &id).await,
            Some(_) => not_empty(),
        };
        match result {
            Ok(()) => done.push(format!("'{id}'")),
            Err(e) => _ = failed.insert(id, e.with_class()),
        }
    }
    let done = done.join(", ");
    if failed.is_empty() {
        _ = print(&format!("Deletion of requested share groups ({done}) was successful.\n"));
        return Ok(());
    }
    error("Deletion of some share groups failed:");
    for (id, why) in failed {
        _ = print(&format!("* Group '{id}' could not be deleted due to: {why}\n"));
    }
    if !done.is_empty() {
        _ = print(&format!("\nThese share groups were deleted successfully: {done}\n"));
    }
    Ok(())
}

async fn delete_one(admin: &mut Admin, id: &str) -> Result<(), AdminError> {
    let request = DeleteGroupsRequest { groups_names: vec![id.to_owned()] };
    let response = admin.call_coordinator(KeyType::Group, id, &request, |r| {
        r.results.first().map_or(ErrorCode::None, |r| r.error_code)
    });
    AdminError::check(
        response.await?.results.first().map_or(ErrorCode::None, |r| r.error_code),
        None,
    )
}
