//! `--reset-offsets`, `--delete-offsets`, `--delete`: what is done to applications that do not run.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    super::{
        admin::{Admin, AdminError, partitions::TopicPartition},
        consumer_groups::{
            application::is_internal,
            delete::{delete_group, delete_offsets, show_deleted},
        },
        new_offsets::{self, reset::Reset},
        output::print,
        topics::delete_topics,
    },
    Arguments,
    describe::{inputs, subtopologies},
    described, error, wanted,
};
use crate::{base::ErrorCode, wire::api::streams_groups::StreamsGroupDescribed};

/// The partitions of input topics that the options name. All are those that others write: what is in
/// internal topics belongs to the state.
async fn partitions(
    admin: &mut Admin,
    a: &Arguments,
    group: &StreamsGroupDescribed,
) -> Result<BTreeSet<TopicPartition>, AdminError> {
    if !a.all_input_topics {
        let named = new_offsets::partitions(admin, &a.input_topic).await?;
        let read = inputs(group);
        if let Some(tp) = named.iter().find(|tp| !read.contains(tp.topic.as_str())) {
            return Err(AdminError::usage(format!(
                "The group '{}' does not read the topic {}. It reads {}.",
                group.group_id,
                tp.topic,
                read.into_iter().collect::<Vec<_>>().join(", ")
            )));
        }
        return Ok(named);
    }
    let sources = sources(group);
    if a.delete_offsets || a.reset.shift_by.is_some() {
        // Only committed offsets can be deleted or shifted.
        let committed = admin.committed(&group.group_id).await?.into_keys();
        return Ok(committed.filter(|tp| sources.contains(tp.topic.as_str())).collect());
    }
    let mut out = BTreeSet::new();
    for (name, topic) in admin.topics(&sources).await? {
        let all = topic.partitions.iter().map(|p| p.partition_index);
        out.extend(all.map(|p| TopicPartition::new(name.as_str(), p)));
    }
    Ok(out)
}

/// The topics that the application reads and others write.
fn sources(group: &StreamsGroupDescribed) -> BTreeSet<&str> {
    subtopologies(group).flat_map(|sub| &sub.source_topics).map(String::as_str).collect()
}

/// Resets offsets, or says which they would be.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn reset(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let mut reset = Reset::new(&a.reset, &a.group)?;
    for id in wanted(admin, a).await? {
        let group = described(admin, &id).await?;
        if !matches!(group.group_state.as_str(), "Empty" | "Dead") {
            reset.refuse(id, &group.group_state);
            continue;
        }
        let partitions = partitions(admin, a, &group).await?;
        let mut internal = match a.delete_all_internal_topics {
            true => internal_topics(&group),
            false => BTreeSet::new(),
        };
        let named = a.delete_internal_topic.iter().map(String::as_str);
        if let Some(odd) = named.clone().find(|name| !internal_topics(&group).contains(name)) {
            let text = format!("{odd} is not an internal topic of the group '{id}'.");
            return Err(AdminError::Usage(text));
        }
        internal.extend(named);
        reset.group(admin, id, partitions).await?;
        delete_internal(admin, &internal).await?;
    }
    reset.show(a.json);
    Ok(())
}

/// Deletes offsets that a group committed.
///
/// # Errors
/// See [`AdminError`]. What one partition is refused is printed.
pub(super) async fn offsets(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let id = a.group.first().cloned().unwrap_or_default();
    let group = described(admin, &id).await?;
    let partitions = partitions(admin, a, &group).await?;
    delete_offsets(admin, &id, partitions, BTreeMap::new(), a.json).await
}

/// Deletes groups, with their internal topics if that is requested.
///
/// # Errors
/// See [`AdminError`]. What one group is refused is printed.
pub(super) async fn groups(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let mut results = BTreeMap::new();
    let mut internal: BTreeSet<String> = BTreeSet::new();
    let mut owners = Vec::new();
    for id in wanted(admin, a).await? {
        // A group of another kind is none of ours to delete.
        let done = match described(admin, &id).await {
            Ok(group) => {
                let done = delete_group(admin, &id).await?;
                let topics = internal_topics(&group);
                if a.delete_all_internal_topics && done.is_ok() && !topics.is_empty() {
                    internal.extend(topics.into_iter().map(str::to_owned));
                    owners.push(format!("'{id}'"));
                }
                done
            }
            Err(e) if e.code() == Some(ErrorCode::GroupIdNotFound) => {
                Err(AdminError::Usage(format!(
                    "java.lang.IllegalArgumentException: Group '{id}' does not exist or is not a \
                 streams group."
                )))
            }
            Err(e) if e.code().is_some() => Err(e),
            Err(e) => return Err(e),
        };
        results.insert(id, done);
    }
    show_deleted("streams", results, a.json);
    let deleted = delete_internal(admin, &internal.iter().map(String::as_str).collect()).await?;
    if deleted && !owners.is_empty() && !a.json {
        _ = print(&format!(
            "Deletion of associated internal topics of the streams groups ({}) was successful.\n",
            owners.join(", ")
        ));
    }
    Ok(())
}

/// Repartition and changelog topics of the application, without its source topics: the changelog of an
/// optimized table is its source, which others write.
fn internal_topics(group: &StreamsGroupDescribed) -> BTreeSet<&str> {
    let sources = sources(group);
    let topics = subtopologies(group)
        .flat_map(|sub| sub.repartition_source_topics.iter().chain(&sub.state_changelog_topics));
    let names = topics.map(|t| t.name.as_str());
    names.filter(|name| !sources.contains(name) && is_internal(name, &group.group_id)).collect()
}

/// Returns whether all of the topics are gone.
async fn delete_internal(admin: &mut Admin, topics: &BTreeSet<&str>) -> Result<bool, AdminError> {
    let mut all = true;
    for (name, done) in delete_topics(admin, topics).await? {
        match done {
            Err(e) if e.code() != Some(ErrorCode::UnknownTopicOrPartition) => {
                error(&format!("The internal topic {name} could not be deleted: {e}"));
                all = false;
            }
            _ => {}
        }
    }
    Ok(all)
}
