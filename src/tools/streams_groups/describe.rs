//! `--describe`: how far streams groups are behind, who is in them, their state, what they run.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{
    super::{
        admin::{
            Address, Admin, AdminError,
            coordinators::Coordinators,
            groups::Committed,
            partitions::{EARLIEST, LATEST, TopicPartition},
        },
        new_offsets::{Offsets, available},
        output::{accept, note, print},
        table::{Cell, Table, Width, json},
    },
    Arguments, described, topology, wanted,
};
use crate::{
    base::ErrorCode,
    wire::api::{
        metadata::MetadataResponseTopic,
        streams_groups::{
            StreamsAssignment, StreamsDescribedSubtopology, StreamsGroupDescribeRequest,
            StreamsGroupDescribed, StreamsTaskIds,
        },
    },
};

/// Describes the requested groups.
///
/// # Errors
/// See [`AdminError`]: one group that is not there is enough, as in Kafka.
pub(super) async fn describe(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let ids = wanted(admin, a).await?;
    let coordinators = Coordinators::find(admin, &ids).await?;
    let groups = described_all(admin, &ids, &coordinators).await?;
    let (mut committed, mut topics) = (BTreeMap::new(), BTreeMap::new());
    let (mut starts, mut ends) = (Offsets::new(), Offsets::new());
    if !a.topology && !a.members && a.state.is_none() {
        topics = admin.topics(&groups.iter().flat_map(inputs).collect()).await?;
        let all = groups.iter().flat_map(|group| partitions(group, &topics)).collect();
        starts = accept(available(admin, &all, EARLIEST).await?);
        ends = accept(available(admin, &all, LATEST).await?);
        committed = admin.committed_of_groups(&ids, &coordinators).await?;
    }
    let mut objects: Vec<Value> = Vec::new();
    for group in groups {
        if a.topology {
            match a.json {
                true => objects.extend(topology::objects(&group)),
                false => topology::show(&group),
            }
            continue;
        }
        let id = group.group_id.as_str();
        let table = if a.members {
            print_state_note(&group);
            members(&group, a.verbose)
        } else if a.state.is_some() {
            let at = coordinators.of(admin, id).await?;
            state(&group, &at, a.verbose)
        } else {
            print_state_note(&group);
            let committed = committed.get(id).cloned().unwrap_or_default();
            offsets(id, &partitions(&group, &topics), &committed, [&starts, &ends], a.verbose)
        };
        if a.json {
            objects.extend(table.objects());
        } else if !table.rows.is_empty() {
            _ = print(&format!("{}\n", table.lines().join("\n")));
        }
    }
    if a.json {
        _ = print(&json(objects));
    }
    Ok(())
}

/// The groups of `ids`, by name.
async fn described_all(
    admin: &mut Admin,
    ids: &[String],
    coordinators: &Coordinators,
) -> Result<Vec<StreamsGroupDescribed>, AdminError> {
    let request = |group_ids| StreamsGroupDescribeRequest {
        group_ids,
        include_topology_description: true,
        ..Default::default()
    };
    let known = coordinators.call(admin, request).await.into_iter().flat_map(|r| r.groups);
    let known = known.filter(|g| g.error_code == ErrorCode::None);
    let mut known: BTreeMap<_, _> = known.map(|g| (g.group_id.clone(), g)).collect();
    let mut groups = Vec::new();
    for id in ids {
        groups.push(match known.remove(id) {
            Some(group) => group,
            None => described(admin, id).await?,
        });
    }
    groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
    Ok(groups)
}

/// Says what a reader should know of the state.
fn print_state_note(group: &StreamsGroupDescribed) {
    let id = &group.group_id;
    match group.group_state.as_str() {
        "Empty" => note(&format!("\nStreams group '{id}' has no active members.")),
        "Stable" | "Dead" => {}
        _ => note(&format!("\nWarning: Streams group '{id}' is rebalancing.")),
    }
}

pub(super) fn subtopologies(
    group: &StreamsGroupDescribed,
) -> impl Iterator<Item = &StreamsDescribedSubtopology> {
    group.topology.iter().flat_map(|t| t.subtopologies.iter().flatten())
}

/// All topics that the application reads.
pub(super) fn inputs(group: &StreamsGroupDescribed) -> BTreeSet<&str> {
    let mut out = BTreeSet::new();
    for sub in subtopologies(group) {
        out.extend(sub.source_topics.iter().map(String::as_str));
        out.extend(sub.repartition_source_topics.iter().map(|t| t.name.as_str()));
    }
    out
}

/// The partitions that its members process.
fn partitions(
    group: &StreamsGroupDescribed,
    topics: &BTreeMap<String, MetadataResponseTopic>,
) -> BTreeSet<TopicPartition> {
    let mut tasks: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for task in group.members.iter().flat_map(|m| &m.assignment.active_tasks) {
        tasks.entry(&task.subtopology_id).or_default().extend(&task.partitions);
    }
    let mut out = BTreeSet::new();
    for sub in subtopologies(group) {
        let inner = sub.repartition_source_topics.iter().map(|t| &t.name);
        for name in sub.source_topics.iter().chain(inner) {
            // Topics of one part may differ in size.
            let count = topics.get(name).map_or(0, |t| t.partitions.len());
            let own = tasks.get(sub.subtopology_id.as_str()).into_iter().flatten();
            let there = own.filter(|p| usize::try_from(**p).is_ok_and(|p| p < count));
            out.extend(there.map(|p| TopicPartition::new(name.as_str(), *p)));
        }
    }
    out
}

fn offsets(
    id: &str,
    partitions: &BTreeSet<TopicPartition>,
    committed: &BTreeMap<TopicPartition, Committed>,
    [starts, ends]: [&Offsets; 2],
    verbose: bool,
) -> Table {
    let mut columns = vec![
        ("GROUP", Width::AtLeast(15)),
        ("TOPIC", Width::AtLeast(15)),
        ("PARTITION", Width::Fixed(10)),
        ("OFFSET-LAG", Width::Fixed(if verbose { 15 } else { 0 })),
    ];
    if verbose {
        let more = [("CURRENT-OFFSET", 15), ("LEADER-EPOCH", 15), ("LOG-END-OFFSET", 15)];
        columns.splice(3..3, more.map(|(name, width)| (name, Width::Fixed(width))));
    }
    let rows = partitions.iter().map(|tp| {
        let (at, end) = (committed.get(tp), ends.get(tp).copied());
        // Without a committed offset the lag is all that the log still has.
        let from = at.map(|at| at.offset).or_else(|| starts.get(tp).copied());
        let lag = end.zip(from).map(|(end, from)| end - from);
        let mut row = vec![id.into(), tp.topic.as_str().into(), tp.partition.into(), lag.into()];
        if verbose {
            let (offset, epoch) = (at.map(|at| at.offset), at.and_then(|at| at.leader_epoch));
            row.splice(3..3, [offset.into(), epoch.into(), end.into()]);
        }
        row
    });
    Table { columns, rows: rows.collect() }
}

fn members(group: &StreamsGroupDescribed, verbose: bool) -> Table {
    let shown = |column: &str| match column {
        "TARGET-ASSIGNMENT-EPOCH" | "TOPOLOGY-EPOCH" | "MEMBER-PROTOCOL" | "MEMBER-EPOCH" => {
            verbose
        }
        _ => true,
    };
    let columns = [
        ("GROUP", Width::AtLeast(15)),
        ("TARGET-ASSIGNMENT-EPOCH", Width::Fixed(25)),
        ("TOPOLOGY-EPOCH", Width::Fixed(14)),
        ("MEMBER", Width::AtLeast(15)),
        ("MEMBER-PROTOCOL", Width::Fixed(15)),
        ("MEMBER-EPOCH", Width::Fixed(15)),
        ("PROCESS", Width::AtLeast(15)),
        ("CLIENT-ID", Width::AtLeast(15)),
        ("ASSIGNMENTS", Width::Fixed(0)),
    ];
    let columns: Vec<_> = columns.into_iter().filter(|(name, _)| shown(name)).collect();
    let mut rows = Vec::new();
    for m in &group.members {
        let mut tasks = assignment("", &m.assignment);
        if verbose {
            tasks += &assignment("TARGET-", &m.target_assignment);
        }
        let cell = |column: &str| -> Cell {
            match column {
                "GROUP" => group.group_id.as_str().into(),
                "TARGET-ASSIGNMENT-EPOCH" => group.assignment_epoch.into(),
                "TOPOLOGY-EPOCH" => m.topology_epoch.into(),
                "MEMBER" => m.member_id.as_str().into(),
                "MEMBER-PROTOCOL" => if m.is_classic { "classic" } else { "streams" }.into(),
                "MEMBER-EPOCH" => m.member_epoch.into(),
                "PROCESS" => m.process_id.as_str().into(),
                "CLIENT-ID" => m.client_id.as_str().into(),
                _ => tasks.as_str().into(),
            }
        };
        rows.push(columns.iter().map(|(name, _)| cell(name)).collect());
    }
    Table { columns, rows }
}

/// `ACTIVE: 0:[0,1]; 1:[0]; STANDBY: 0:[2]; `.
fn assignment(prefix: &str, tasks: &StreamsAssignment) -> String {
    let shown = |(name, tasks): (&str, &Vec<StreamsTaskIds>)| {
        let one = |t: &StreamsTaskIds| {
            let partitions: Vec<String> = t.partitions.iter().map(ToString::to_string).collect();
            format!("{}:[{}]; ", t.subtopology_id, partitions.join(","))
        };
        let all: String = tasks.iter().map(one).collect();
        if all.is_empty() { all } else { format!("{prefix}{name}: {all}") }
    };
    let roles = [
        ("ACTIVE", &tasks.active_tasks),
        ("STANDBY", &tasks.standby_tasks),
        ("WARMUP", &tasks.warmup_tasks),
    ];
    roles.into_iter().map(shown).collect()
}

fn state(group: &StreamsGroupDescribed, (node, at): &(i32, Address), verbose: bool) -> Table {
    let mut columns = vec![
        ("GROUP", Width::AtLeast(15)),
        ("COORDINATOR (ID)", Width::AtLeast(25)),
        ("ASSIGNOR", Width::AtLeast(15)),
        ("STATE", Width::Fixed(25)),
        ("#MEMBERS", Width::Fixed(0)),
    ];
    let (host, port) = at;
    let mut row: Vec<Cell> = vec![
        group.group_id.as_str().into(),
        format!("{host}:{port} ({node})").into(),
        group.assignor_name.as_deref().into(),
        group.group_state.as_str().into(),
        i64::try_from(group.members.len()).unwrap_or(i64::MAX).into(),
    ];
    if verbose {
        let more = [("GROUP-EPOCH", 15), ("TARGET-ASSIGNMENT-EPOCH", 25)];
        columns.splice(4..4, more.map(|(name, width)| (name, Width::Fixed(width))));
        row.splice(4..4, [group.group_epoch.into(), group.assignment_epoch.into()]);
    }
    Table { columns, rows: vec![row] }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::api::streams_groups::StreamsGroupMember;

    #[test]
    fn tables_are_kafkas() {
        let tasks = |id: &str, partitions: &[i32]| StreamsTaskIds {
            subtopology_id: id.to_owned(),
            partitions: partitions.to_vec(),
        };
        let assignment = StreamsAssignment {
            active_tasks: vec![tasks("0", &[0, 1]), tasks("1", &[0])],
            standby_tasks: vec![tasks("0", &[2])],
            warmup_tasks: vec![],
        };
        let member = StreamsGroupMember {
            member_id: "m".to_owned(),
            process_id: "p".to_owned(),
            client_id: "c".to_owned(),
            assignment,
            ..Default::default()
        };
        let group = StreamsGroupDescribed {
            group_id: "app".to_owned(),
            group_state: "Stable".to_owned(),
            assignor_name: Some("sticky".to_owned()),
            members: vec![member],
            ..Default::default()
        };
        let lines = members(&group, false).lines();
        let head = "GROUP           MEMBER          PROCESS         CLIENT-ID       ASSIGNMENTS";
        assert_eq!(lines[0], head);
        assert!(lines[1].ends_with("c               ACTIVE: 0:[0,1]; 1:[0]; STANDBY: 0:[2]; "));
        let lines = state(&group, &(1, ("h".to_owned(), 9092)), false).lines();
        let head = "GROUP           COORDINATOR (ID)          ASSIGNOR        STATE                     \
                    #MEMBERS";
        assert_eq!(lines[0], head);
        let committed = BTreeMap::from([(
            TopicPartition::new("t", 0),
            Committed { offset: 3, leader_epoch: Some(0), ..Default::default() },
        )]);
        let tp = |p| TopicPartition::new("t", p);
        let partitions = (0..3).map(tp).collect();
        let starts = Offsets::from([(tp(0), 0), (tp(1), 4)]);
        let ends = Offsets::from([(tp(0), 5), (tp(1), 7)]);
        let lines = offsets("app", &partitions, &committed, [&starts, &ends], false).lines();
        assert_eq!(lines[0], "GROUP           TOPIC           PARTITION  OFFSET-LAG");
        assert_eq!(lines[1], "app             t               0          2");
        let lines = offsets("app", &partitions, &committed, [&starts, &ends], true).lines();
        let fields: Vec<&str> = lines[2].split_whitespace().collect();
        assert_eq!(fields[3..], ["-", "-", "7", "3"]);
        let leaderless: Vec<&str> = lines[3].split_whitespace().collect();
        assert_eq!(leaderless[3..], ["-", "-", "-", "-"]);
    }
}
