//! `--describe`: where groups stand, who is in them, or their state.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{
    super::{
        admin::{
            Admin, AdminError,
            coordinators::Coordinators,
            groups::{Committed, Group, Member},
            partitions::{LATEST, TopicPartition, by_topic},
        },
        new_offsets::available,
        output::{self, note, print},
        table::{Cell, Table, Width, json},
    },
    Arguments, wanted,
};

/// Describes the requested groups.
///
/// # Errors
/// See [`AdminError`]: one group that is not there is enough, as in Kafka.
pub(super) async fn describe(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let ids = wanted(admin, a).await?;
    let coordinators = Coordinators::find(admin, &ids).await?;
    let groups = admin.describe_groups(&ids, &coordinators).await?;
    let (mut committed, mut ends) = (BTreeMap::new(), BTreeMap::new());
    if !a.members && a.state.is_none() {
        committed = admin.committed_of_groups(&ids, &coordinators).await?;
        let assigned = groups.values().flat_map(|g| &g.members).flat_map(|m| &m.assignment);
        let all = committed.values().flat_map(BTreeMap::keys).chain(assigned).cloned().collect();
        ends = output::accept(available(admin, &all, LATEST).await?);
    }
    let mut objects: Vec<Value> = Vec::new();
    for (id, group) in groups {
        let table = if a.members {
            Some(members(&id, &group, a.verbose))
        } else if a.state.is_some() {
            Some(state(&id, &group, a.verbose))
        } else {
            let committed = committed.remove(&id).unwrap_or_default();
            Some(offsets(&id, &group, &committed, &ends, a.verbose)).filter(|t| !t.rows.is_empty())
        };
        let alive = print_state_note(&id, &group.state);
        // Kafka shows the head of a table of members in any case.
        let Some(table) = table.filter(|_| alive || a.members) else { continue };
        if a.json {
            objects.extend(table.objects());
        } else {
            _ = print(&format!("\n{}\n", table.lines().join("\n")));
        }
    }
    if a.json {
        _ = print(&json(objects));
    }
    Ok(())
}

/// Says what a reader should know of the state; whether there is anything to show.
fn print_state_note(id: &str, state: &str) -> bool {
    match state {
        "Dead" => output::missing_group("Consumer", id),
        "Empty" => note(&format!("\nConsumer group '{id}' has no active members.")),
        "Stable" => {}
        _ => note(&format!("\nWarning: Consumer group '{id}' is rebalancing.")),
    }
    state != "Dead"
}

fn offsets(
    id: &str,
    group: &Group,
    committed: &BTreeMap<TopicPartition, Committed>,
    ends: &BTreeMap<TopicPartition, i64>,
    verbose: bool,
) -> Table {
    let mut columns = vec![
        ("GROUP", Width::AtLeast(15)),
        ("TOPIC", Width::AtLeast(15)),
        ("PARTITION", Width::Fixed(10)),
        ("CURRENT-OFFSET", Width::Fixed(15)),
        ("LOG-END-OFFSET", Width::Fixed(15)),
        ("LAG", Width::Fixed(15)),
        ("CONSUMER-ID", Width::AtLeast(15)),
        ("HOST", Width::AtLeast(15)),
        ("CLIENT-ID", Width::Fixed(0)),
    ];
    if verbose {
        columns.insert(3, ("LEADER-EPOCH", Width::Fixed(15)));
    }
    let row = |tp: &TopicPartition, member: Option<&Member>| {
        let at = committed.get(tp);
        let end = ends.get(tp).copied();
        let lag = at.and_then(|at| Some(end? - at.offset));
        let of_member =
            |value: fn(&Member) -> &String| Cell::from(member.map(|m| value(m).clone()));
        let mut row = vec![
            id.into(),
            tp.topic.as_str().into(),
            tp.partition.into(),
            at.map(|at| at.offset).into(),
            end.into(),
            lag.into(),
            of_member(|m| &m.id),
            of_member(|m| &m.host),
            of_member(|m| &m.client_id),
        ];
        if verbose {
            row.insert(3, at.and_then(|at| at.leader_epoch).into());
        }
        row
    };
    // Who has most comes first, and what nobody has comes last.
    let mut members: Vec<&Member> = group.members.iter().collect();
    members.sort_by_key(|m| std::cmp::Reverse(m.assignment.len()));
    let assigned = members.iter().flat_map(|m| m.assignment.iter().map(|tp| (tp, Some(*m))));
    let taken: BTreeSet<&TopicPartition> = members.iter().flat_map(|m| &m.assignment).collect();
    let free = committed.keys().filter(|tp| !taken.contains(tp)).map(|tp| (tp, None));
    let rows = assigned.chain(free).map(|(tp, member)| row(tp, member)).collect();
    Table { columns, rows }
}

fn members(id: &str, group: &Group, verbose: bool) -> Table {
    let any = |test: fn(&Member) -> bool| group.members.iter().any(test);
    let named = any(|m| m.instance_id.as_ref().is_some_and(|id| !id.is_empty()));
    // While a group goes from the classic protocol to the newer one.
    let mixed = any(|m| m.upgraded == Some(true)) && any(|m| m.upgraded == Some(false));
    let shown = |column: &str| match column {
        "GROUP-INSTANCE-ID" => named,
        "CURRENT-EPOCH" | "CURRENT-ASSIGNMENT" | "TARGET-EPOCH" | "TARGET-ASSIGNMENT" => verbose,
        "UPGRADED" => verbose && mixed,
        _ => true,
    };
    // As the last column it has its space all the same.
    let partitions = Width::Fixed(if verbose { 15 } else { 16 });
    let columns = [
        ("GROUP", Width::AtLeast(15)),
        ("CONSUMER-ID", Width::AtLeast(15)),
        ("GROUP-INSTANCE-ID", Width::AtLeast(17)),
        ("HOST", Width::AtLeast(15)),
        ("CLIENT-ID", Width::AtLeast(15)),
        ("#PARTITIONS", partitions),
        ("CURRENT-EPOCH", Width::Fixed(15)),
        ("CURRENT-ASSIGNMENT", Width::AtLeast(20)),
        ("TARGET-EPOCH", Width::Fixed(15)),
        ("TARGET-ASSIGNMENT", Width::AtLeast(20)),
        ("UPGRADED", Width::Fixed(0)),
    ];
    let columns: Vec<_> = columns.into_iter().filter(|(name, _)| shown(name)).collect();
    let count = |m: &Member| i64::try_from(m.assignment.len()).unwrap_or(i64::MAX);
    let cell = |m: &Member, column: &str| match column {
        "GROUP" => id.into(),
        "CONSUMER-ID" => m.id.as_str().into(),
        "GROUP-INSTANCE-ID" => m.instance_id.as_deref().unwrap_or_default().into(),
        "HOST" => m.host.as_str().into(),
        "CLIENT-ID" => m.client_id.as_str().into(),
        "#PARTITIONS" => count(m).into(),
        "CURRENT-EPOCH" => m.epoch.into(),
        "CURRENT-ASSIGNMENT" => assignment(&m.assignment),
        "TARGET-EPOCH" => group.epochs.map(|e| e.assignment).into(),
        "TARGET-ASSIGNMENT" => assignment(&m.target),
        "UPGRADED" => m.upgraded.map(|yes| yes.to_string()).into(),
        _ => "".into(),
    };
    let row = |m: &Member| columns.iter().map(|(name, _)| cell(m, name)).collect();
    let rows = group.members.iter().map(row).collect();
    Table { columns, rows }
}

/// `topic:0,1;other:0`.
fn assignment(partitions: &[TopicPartition]) -> Cell {
    let topics = by_topic(partitions.iter().map(|tp| (tp, ()))).into_iter();
    let shown = topics.map(|(topic, list)| {
        let list: Vec<String> = list.iter().map(|(p, ())| p.to_string()).collect();
        format!("{topic}:{}", list.join(","))
    });
    let shown = shown.collect::<Vec<_>>().join(";");
    Some(shown).filter(|s| !s.is_empty()).into()
}

fn state(id: &str, group: &Group, verbose: bool) -> Table {
    let mut columns = vec![
        ("GROUP", Width::AtLeast(15)),
        ("COORDINATOR (ID)", Width::AtLeast(25)),
        ("ASSIGNMENT-STRATEGY", Width::Fixed(20)),
        ("STATE", Width::Fixed(20)),
        ("#MEMBERS", Width::Fixed(0)),
    ];
    let (node, (host, port)) = &group.coordinator;
    let assignor = Some(group.assignor.as_str()).filter(|name| !name.is_empty());
    let mut row = vec![
        id.into(),
        format!("{host}:{port}  ({node})").into(),
        assignor.into(),
        group.state.as_str().into(),
        i64::try_from(group.members.len()).unwrap_or(i64::MAX).into(),
    ];
    if verbose {
        columns.insert(4, ("TARGET-ASSIGNMENT-EPOCH", Width::Fixed(25)));
        columns.insert(4, ("GROUP-EPOCH", Width::Fixed(15)));
        row.insert(4, group.epochs.map(|e| e.assignment).into());
        row.insert(4, group.epochs.map(|e| e.group).into());
    }
    Table { columns, rows: vec![row] }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group() -> Group {
        let member = |id: &str, partitions: &[i32]| Member {
            id: id.to_owned(),
            host: "/127.0.0.1".to_owned(),
            client_id: "c".to_owned(),
            assignment: partitions.iter().map(|p| TopicPartition::new("t", *p)).collect(),
            ..Member::default()
        };
        Group {
            coordinator: (1, ("h".to_owned(), 9092)),
            state: "Stable".to_owned(),
            members: vec![member("one", &[2]), member("two", &[0, 1])],
            ..Group::default()
        }
    }

    #[test]
    fn offsets_are_shown_by_member_and_then_those_of_none() {
        let at = |offset| Committed { offset, leader_epoch: Some(4), ..Default::default() };
        let tp = |p| TopicPartition::new("t", p);
        let committed = BTreeMap::from([(tp(0), at(3)), (tp(3), at(1))]);
        let ends = BTreeMap::from([(tp(0), 10), (tp(1), 7), (tp(2), 0), (tp(3), 1)]);
        let lines = offsets("g", &group(), &committed, &ends, false).lines();
        let fields: Vec<Vec<&str>> = lines.iter().map(|l| l.split_whitespace().collect()).collect();
        assert_eq!(fields[1], ["g", "t", "0", "3", "10", "7", "two", "/127.0.0.1", "c"]);
        assert_eq!(fields[2], ["g", "t", "1", "-", "7", "-", "two", "/127.0.0.1", "c"]);
        assert_eq!(fields[3][2..7], ["2", "-", "0", "-", "one"]);
        assert_eq!(fields[4], ["g", "t", "3", "1", "1", "0", "-", "-", "-"]);
        let head =
            "GROUP           TOPIC           PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG    ";
        assert!(lines[0].starts_with(head), "{}", lines[0]);
        let verbose = offsets("g", &group(), &committed, &ends, true).lines();
        assert_eq!(verbose[1].split_whitespace().nth(3), Some("4"));
    }

    #[test]
    fn members_and_states_have_kafkas_columns() {
        let plain = members("g", &group(), false).lines();
        assert!(plain[0].ends_with("CLIENT-ID       #PARTITIONS     "), "{}|", plain[0]);
        let mut group = group();
        group.members[0].upgraded = Some(true);
        group.members[1].upgraded = Some(false);
        let verbose = members("g", &group, true).lines();
        assert!(verbose[0].ends_with("TARGET-ASSIGNMENT    UPGRADED"), "{}", verbose[0]);
        let fields: Vec<&str> = verbose[2].split_whitespace().collect();
        assert_eq!(fields[4..], ["2", "-", "t:0,1", "-", "-", "false"]);
        let state = state("g", &group, false).lines();
        assert_eq!(
            state[1].split_whitespace().collect::<Vec<_>>(),
            ["g", "h:9092", "(1)", "-", "Stable", "2"]
        );
    }
}
