//! Offsets that groups are reset to: for which partitions, from when on, and how they are shown
//! (`OffsetsUtils`). All kinds of groups have them in common.
//!
//! * [`reset`]: of groups that commit offsets. [`plan`]: offsets as CSV.

pub(super) mod plan;
pub(super) mod reset;

use std::collections::{BTreeMap, BTreeSet};

use super::{
    admin::{
        Admin, AdminError,
        partitions::{LATEST, TopicPartition, leaders},
    },
    args,
    output::print,
    table::{Table, Width, json},
};
pub(crate) use crate::admin::partitions::{Offsets, found};
use crate::base::ErrorCode;
use crate::client::partial::{Gap, Partial};

/// What `--topic` names: topics as a whole, and single partitions as in `topic:0,1`.
///
/// # Errors
/// `Usage` for a partition that is no number.
pub(super) fn named(
    topics: &[String],
) -> Result<(Vec<String>, BTreeSet<TopicPartition>), AdminError> {
    let (parts, whole): (Vec<&String>, Vec<&String>) = topics.iter().partition(|t| t.contains(':'));
    let mut partitions = BTreeSet::new();
    for text in parts {
        let mut sides = text.split(':');
        let (Some(topic), Some(list), None) = (sides.next(), sides.next(), sides.next()) else {
            return Err(AdminError::usage(format!(
                "Invalid topic arg '{text}', expected topic name and partitions"
            )));
        };
        for partition in list.split(',') {
            let number = partition.parse().map_err(|_| {
                AdminError::usage(format!(
                    "Invalid partition '{partition}' specified in topic arg '{text}''"
                ))
            })?;
            partitions.insert(TopicPartition::new(topic, number));
        }
    }
    Ok((whole.into_iter().cloned().collect(), partitions))
}

/// The partitions that `--topic` names.
///
/// # Errors
/// See [`AdminError`]; `Usage` for partitions that are not there.
pub(super) async fn partitions(
    admin: &mut Admin,
    topics: &[String],
) -> Result<BTreeSet<TopicPartition>, AdminError> {
    let (whole, partitions) = named(topics)?;
    existing(admin, &whole, partitions).await
}

/// `partitions`, and all partitions of the topics in `whole`.
///
/// # Errors
/// See [`AdminError`]; it names a topic or the partitions that do not exist.
pub(super) async fn existing(
    admin: &mut Admin,
    whole: &[String],
    mut partitions: BTreeSet<TopicPartition>,
) -> Result<BTreeSet<TopicPartition>, AdminError> {
    let names: BTreeSet<&str> =
        whole.iter().map(String::as_str).chain(partitions.iter().map(|tp| &*tp.topic)).collect();
    if names.is_empty() {
        return Ok(partitions);
    }
    let mut all = BTreeSet::new();
    for topic in admin.metadata(Some(&names)).await?.topics {
        let name = topic.name.unwrap_or_default();
        let is_unknown = topic.error_code == ErrorCode::UnknownTopicOrPartition;
        let why = is_unknown.then(|| format!("The topic \"{name}\" does not exist"));
        AdminError::check(topic.error_code, why)?;
        let there = topic.partitions.iter().map(|p| p.partition_index);
        all.extend(there.map(|p| TopicPartition::new(name.as_str(), p)));
    }
    let missing: Vec<&TopicPartition> = partitions.difference(&all).collect();
    if !missing.is_empty() {
        let text = format!("The partitions \"{}\" do not exist", args::joined(missing));
        return Err(AdminError::Usage(text));
    }
    partitions.extend(all.into_iter().filter(|tp| whole.contains(&tp.topic)));
    Ok(partitions)
}

/// Those of `partitions` that exist and have no leader. A ListOffsets for one of them would be
/// retried until the timeout.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn leaderless(
    admin: &mut Admin,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<BTreeSet<TopicPartition>, AdminError> {
    let names: BTreeSet<&str> = partitions.iter().map(|tp| tp.topic.as_str()).collect();
    if names.is_empty() {
        return Ok(BTreeSet::new());
    }
    let metadata = admin.metadata(Some(&names)).await?;
    let led: BTreeSet<_> = leaders(&metadata, partitions).into_values().flatten().collect();
    let existing = metadata.topics.iter().flat_map(|topic| {
        let name = topic.name.as_deref().unwrap_or_default();
        topic.partitions.iter().map(move |p| TopicPartition::new(name, p.partition_index))
    });
    Ok(existing.filter(|tp| partitions.contains(tp) && !led.contains(tp)).collect())
}

/// Fails at once if a partition has no leader (KAFKA-19500).
///
/// # Errors
/// See [`AdminError`]; `Rejected` names the partitions.
pub(super) async fn require_leaders(
    admin: &mut Admin,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<(), AdminError> {
    let offline = leaderless(admin, partitions).await?;
    if offline.is_empty() {
        return Ok(());
    }
    let message = format!("The partitions \"{}\" have no leader", args::joined(&offline));
    Err(AdminError::Rejected { code: ErrorCode::LeaderNotAvailable, message: Some(message) })
}

/// The offsets at `timestamp` of the partitions that have a leader: a description shows the others
/// without one (KAFKA-19435).
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn available(
    admin: &mut Admin,
    partitions: &BTreeSet<TopicPartition>,
    timestamp: i64,
) -> Result<Partial<Offsets>, AdminError> {
    let offline = leaderless(admin, partitions).await?;
    let led = partitions - &offline;
    let offsets = found(admin.offsets(&led, timestamp).await?)?;
    Ok(Partial::new(offsets, Gap::partitions(offline)))
}

/// The first offsets since `ms`, in milliseconds since the Unix epoch. Where nothing came since,
/// the user is warned, and it is the log's end.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn since(
    admin: &mut Admin,
    partitions: &BTreeSet<TopicPartition>,
    ms: i64,
) -> Result<Offsets, AdminError> {
    let mut offsets = found(admin.offsets(partitions, ms).await?)?;
    let none = offsets.iter().filter(|(_, offset)| **offset < 0).map(|(tp, _)| tp.clone());
    let none: BTreeSet<TopicPartition> = none.collect();
    for TopicPartition { topic, partition } in &none {
        _ = print(&format!(
            "\nWarn: Partition {partition} from topic {topic} is empty. Falling back to latest \
             known offset.\n"
        ));
    }
    offsets.extend(found(admin.offsets(&none, LATEST).await?)?);
    Ok(offsets)
}

/// The table of new offsets by group.
pub(super) fn text(groups: BTreeMap<String, Offsets>, as_json: bool) -> String {
    let columns = vec![
        ("GROUP", Width::AtLeast(15)),
        ("TOPIC", Width::AtLeast(15)),
        ("PARTITION", Width::Fixed(10)),
        ("NEW-OFFSET", Width::Fixed(0)),
    ];
    let rows = groups.into_iter().flat_map(|(group, offsets)| {
        let row = move |(tp, offset): (TopicPartition, i64)| {
            vec![group.as_str().into(), tp.topic.into(), tp.partition.into(), offset.into()]
        };
        offsets.into_iter().map(row)
    });
    let table = Table { columns, rows: rows.collect() };
    if as_json { json(table.objects()) } else { format!("\n{}\n", table.lines().join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_named_whole_or_by_partition() {
        let named = |text: &str| named(&text.split(' ').map(str::to_owned).collect::<Vec<_>>());
        let (whole, parts) = named("a b:0,2").unwrap();
        assert_eq!(whole, ["a"]);
        assert_eq!(parts.iter().map(ToString::to_string).collect::<Vec<_>>(), ["b-0", "b-2"]);
        assert!(named("b:x").unwrap_err().to_string().starts_with("Invalid partition 'x'"));
        assert!(named("b:").is_err() && named("b:1:2").is_err());
    }
}
