//! `--describe`: where share groups begin, who is in them, or their state.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{
    super::{
        admin::{
            Address, Admin, AdminError,
            coordinators::Coordinators,
            partitions::{TopicPartition, by_topic},
            share_groups::{described_at_once, starts_at_once},
        },
        args,
        new_offsets::leaderless,
        output::{self, note, print},
        table::{Table, Width, json},
    },
    Arguments, described, wanted,
};
pub(crate) use crate::admin::share_groups::starts;
use crate::client::partial::Gap;
use crate::wire::api::share_groups::{
    DescribeShareGroupOffsetsResponsePartition as Start, ShareGroupDescribed,
};

/// Describes the requested groups.
///
/// # Errors
/// See [`AdminError`]: one group that is not there is enough, as in Kafka.
pub(super) async fn describe(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let ids = wanted(admin, a).await?;
    let coordinators = Coordinators::find(admin, &ids).await?;
    let (mut known, mut groups) = (described_at_once(admin, &coordinators).await, Vec::new());
    for id in &ids {
        groups.push(match known.remove(id) {
            Some(group) => group,
            None => described(admin, id).await?,
        });
    }
    let mut known_starts = match a.members || a.state.is_some() {
        true => BTreeMap::new(),
        false => starts_at_once(admin, &coordinators).await,
    };
    groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
    let mut objects: Vec<Value> = Vec::new();
    let mut without_lag = BTreeSet::new();
    for group in groups {
        let id = group.group_id.as_str();
        let table = if a.members {
            print_state_note(&group);
            members(&group, a.verbose)
        } else if a.state.is_some() {
            print_state_note(&group);
            let at = coordinators.of(admin, id).await?;
            state(&group, &at, a.verbose)
        } else {
            let starts = match known_starts.remove(id) {
                Some(starts) => starts,
                None => starts(admin, id).await?,
            };
            if starts.is_empty() {
                note(&format!("\nShare group '{id}' has no offset information."));
            }
            without_lag.extend(starts.iter().filter(|(_, p)| p.lag < 0).map(|(tp, _)| tp.clone()));
            offsets(id, &starts, a.verbose)
        };
        if a.json {
            objects.extend(table.objects());
        } else if !table.rows.is_empty() {
            _ = print(&format!("\n{}\n", table.lines().join("\n")));
        }
    }

    // A partition that the group has not read yet has no lag either.
    let offline = leaderless(admin, &without_lag).await?;
    output::warn(Gap::partitions(offline));
    if a.json {
        _ = print(&json(objects));
    }
    Ok(())
}

fn print_state_note(group: &ShareGroupDescribed) {
    let id = &group.group_id;
    match group.group_state.as_str() {
        "Dead" => output::missing_group("Share", id),
        "Empty" => note(&format!("\nShare group '{id}' has no active members.")),
        _ => {}
    }
}

fn offsets(id: &str, starts: &[(TopicPartition, Start)], verbose: bool) -> Table {
    let mut columns = vec![
        ("GROUP", Width::AtLeast(15)),
        ("TOPIC", Width::AtLeast(15)),
        ("PARTITION", Width::Fixed(10)),
        ("START-OFFSET", Width::Fixed(13)),
        ("LAG", Width::Fixed(0)),
    ];
    if verbose {
        columns.insert(3, ("LEADER-EPOCH", Width::Fixed(13)));
    }
    let row = |(tp, p): &(TopicPartition, Start)| {
        let known = |n: i64| Some(n).filter(|n| *n >= 0);
        let mut row = vec![
            id.into(),
            tp.topic.as_str().into(),
            tp.partition.into(),
            known(p.start_offset).into(),
            known(p.lag).into(),
        ];
        if verbose {
            row.insert(3, known(p.leader_epoch.into()).into());
        }
        row
    };
    Table { columns, rows: starts.iter().map(row).collect() }
}

fn state(group: &ShareGroupDescribed, at: &(i32, Address), verbose: bool) -> Table {
    let mut columns = vec![
        ("GROUP", Width::AtLeast(15)),
        ("COORDINATOR (ID)", Width::AtLeast(25)),
        ("STATE", Width::Fixed(15)),
        ("#MEMBERS", Width::Fixed(0)),
    ];
    let (node, (host, port)) = at;
    let mut row = vec![
        group.group_id.as_str().into(),
        format!("{host}:{port}  ({node})").into(),
        group.group_state.as_str().into(),
        i64::try_from(group.members.len()).unwrap_or(i64::MAX).into(),
    ];
    if verbose {
        columns.insert(3, ("ASSIGNMENT-EPOCH", Width::Fixed(17)));
        columns.insert(3, ("GROUP-EPOCH", Width::Fixed(12)));
        row.insert(3, group.assignment_epoch.into());
        row.insert(3, group.group_epoch.into());
    }
    Table { columns, rows: vec![row] }
}

fn members(group: &ShareGroupDescribed, verbose: bool) -> Table {
    let mut columns = vec![
        ("GROUP", Width::AtLeast(15)),
        ("CONSUMER-ID", Width::AtLeast(15)),
        ("HOST", Width::AtLeast(15)),
        ("CLIENT-ID", Width::AtLeast(15)),
        ("#PARTITIONS", Width::Fixed(12)),
        ("ASSIGNMENT", Width::Fixed(0)),
    ];
    if verbose {
        columns.insert(5, ("MEMBER-EPOCH", Width::Fixed(13)));
    }
    let mut members: Vec<_> = group.members.iter().collect();
    members.sort_by(|a, b| a.member_id.cmp(&b.member_id));
    let rows = members.into_iter().map(|m| {
        let topics = m.assignment.topic_partitions.iter();
        let has = topics.flat_map(|t| {
            t.partitions.iter().map(|p| TopicPartition::new(t.topic_name.as_str(), *p))
        });
        let has: Vec<TopicPartition> = has.collect();
        let shown = by_topic(has.iter().map(|tp| (tp, ()))).into_iter().map(|(topic, list)| {
            let mut list: Vec<i32> = list.into_iter().map(|(p, ())| p).collect();
            list.sort_unstable();
            format!("{topic}:{}", args::joined(list))
        });
        let mut row = vec![
            group.group_id.as_str().into(),
            m.member_id.as_str().into(),
            m.client_host.as_str().into(),
            m.client_id.as_str().into(),
            i64::try_from(has.len()).unwrap_or(i64::MAX).into(),
            shown.collect::<Vec<_>>().join(";").into(),
        ];
        if verbose {
            row.insert(5, m.member_epoch.into());
        }
        row
    });
    Table { columns, rows: rows.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::api::share_groups::{
        ShareGroupAssignment, ShareGroupMember, ShareGroupTopicPartitions,
    };

    #[test]
    fn groups_have_kafkas_columns() {
        let start = Start { start_offset: 5, leader_epoch: 2, ..Default::default() };
        let starts = [(TopicPartition::new("t", 1), start)];
        let lines = offsets("g", &starts, true).lines();
        assert_eq!(
            lines[0],
            "GROUP           TOPIC           PARTITION  LEADER-EPOCH  START-OFFSET  LAG"
        );
        assert_eq!(lines[1].split_whitespace().collect::<Vec<_>>(), ["g", "t", "1", "2", "5", "-"]);

        let has = ShareGroupTopicPartitions {
            topic_name: "t".to_owned(),
            partitions: vec![2, 0],
            ..Default::default()
        };
        let member = ShareGroupMember {
            member_id: "m".to_owned(),
            member_epoch: 3,
            assignment: ShareGroupAssignment { topic_partitions: vec![has] },
            ..Default::default()
        };
        let group = ShareGroupDescribed {
            group_id: "g".to_owned(),
            group_state: "Stable".to_owned(),
            members: vec![member],
            ..Default::default()
        };
        let line = members(&group, true).lines().remove(1);
        assert_eq!(line.split_whitespace().collect::<Vec<_>>(), ["g", "m", "2", "3", "t:0,2"]);
        let at = (1, ("h".to_owned(), 9092));
        let line = state(&group, &at, false).lines().remove(1);
        assert_eq!(
            line.split_whitespace().collect::<Vec<_>>(),
            ["g", "h:9092", "(1)", "Stable", "1"]
        );
    }
}
