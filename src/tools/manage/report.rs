//! The balancer's status as text and as JSON.

use std::fmt::Write as _;

use serde_json::json;

use crate::{
    args::joined,
    table::{self, Cell, Table, Width},
    wire::manage::{ManageResponse, NodeRemoval},
};

/// Moves that the text lists.
const LISTED_MAX: usize = 20;

pub(super) fn size(bytes: i64) -> String {
    let unit = (bytes.max(1).ilog2() / 10).min(4);
    let name = ["B", "KiB", "MiB", "GiB", "TiB"][unit as usize];
    format!("{:.*} {name}", usize::from(unit > 0), bytes as f64 / (1_u64 << (10 * unit)) as f64)
}

pub(super) fn duration(seconds: i64) -> String {
    match seconds {
        ..120 => format!("{} s", seconds.max(0)),
        120..7200 => format!("{} min", seconds / 60),
        _ => format!("{} h {} min", seconds / 3600, seconds % 3600 / 60),
    }
}

pub(super) fn remaining(status: &ManageResponse) -> String {
    let (bytes, time) = (size(status.bytes_left), duration(status.seconds_left));
    let blocked = if status.blockers.is_empty() { "" } else { " unless blocked" };
    format!("{} move(s), {bytes} to copy, about {time}{blocked}", status.moves_left)
}

/// Why the balancer ignores racks, if only some of the brokers that stay have one.
pub(crate) fn rack_warning(status: &ManageResponse) -> Option<String> {
    let staying = status.brokers.iter().filter(|b| ["up", "down"].contains(&b.state.as_str()));
    let (without, with): (Vec<_>, Vec<_>) = staying.partition(|b| b.rack.is_empty());
    (!with.is_empty() && !without.is_empty()).then(|| {
        format!(
            "only some brokers have a rack, so the balancer does not spread replicas over racks: \
             broker.rack is not set on {}",
            joined(without.iter().map(|b| b.id))
        )
    })
}

pub(super) fn text_table(heads: &[&'static str], rows: Vec<Vec<Cell>>) -> String {
    let columns = heads.iter().map(|head| (*head, Width::AtLeast(head.len() + 1))).collect();
    Table { columns, rows }.lines().iter().map(|line| format!("{}\n", line.trim_end())).collect()
}

pub(super) fn brokers(status: &ManageResponse) -> String {
    let change = |now: String, planned: String| {
        Cell::from(if now == planned { now } else { format!("{now} -> {planned}") })
    };
    let rows = status.brokers.iter().map(|b| {
        vec![
            b.id.into(),
            Some(b.rack.as_str()).filter(|rack| !rack.is_empty()).into(),
            b.state.as_str().into(),
            change(b.replicas.to_string(), b.planned_replicas.to_string()),
            change(b.leaders.to_string(), b.planned_leaders.to_string()),
            change(size(b.bytes), size(b.planned_bytes)),
            format!("{}/s", size(b.bytes_per_second)).into(),
            (b.disk_percent >= 0).then(|| format!("{} %", b.disk_percent)).into(),
        ]
    });
    let heads = ["BROKER", "RACK", "STATE", "REPLICAS", "LEADERS", "SIZE", "PRODUCED", "DISK"];
    text_table(&heads, rows.collect())
}

fn moves(status: &ManageResponse) -> String {
    let rows = status.moves.iter().take(LISTED_MAX).map(|m| {
        vec![
            format!("{}-{}", m.topic, m.partition).into(),
            joined(&m.from).into(),
            if m.directory.is_empty() { joined(&m.to) } else { m.directory.clone() }.into(),
            m.goal.as_str().into(),
            size(m.bytes).into(),
            (m.copied >= 0).then(|| size(m.copied)).into(),
        ]
    });
    let table = text_table(&["PARTITION", "FROM", "TO", "GOAL", "SIZE", "COPIED"], rows.collect());
    match status.moves_left - LISTED_MAX as i64 {
        more @ 1.. => format!("{table}and {more} more\n"),
        _ => table,
    }
}

pub(super) fn removal(removal: &NodeRemoval) -> String {
    let NodeRemoval { node, replicas, .. } = removal;
    if removal.is_done {
        return format!("Node {node} is decommissioned.\n");
    }
    let voter = if removal.is_voter { ", still a voter" } else { "" };
    let blockers: String =
        removal.blockers.iter().map(|why| format!("  blocked: {why}\n")).collect();
    format!("Node {node} is being decommissioned: {replicas} replica(s) left{voter}.\n{blockers}")
}

pub(super) fn text(status: &ManageResponse) -> String {
    let mut out = brokers(status);
    if status.moves_left > 0 {
        _ = write!(out, "\n{}\n{}\n", moves(status), remaining(status));
    }
    out.extend(rack_warning(status).map(|why| format!("warning: {why}\n")));
    out.extend(status.decommissions.iter().map(removal));
    let is_new = |why: &&String| status.decommissions.iter().all(|d| !d.blockers.contains(why));
    out.extend(status.blockers.iter().filter(is_new).map(|why| format!("blocked: {why}\n")));
    out
}

pub(super) fn json(status: &ManageResponse) -> String {
    let brokers = status.brokers.iter().map(|b| {
        json!({
            "id": b.id, "rack": b.rack, "state": b.state, "replicas": b.replicas,
            "leaders": b.leaders, "bytes": b.bytes, "bytesPerSecond": b.bytes_per_second,
            "diskPercent": b.disk_percent, "plannedReplicas": b.planned_replicas,
            "plannedLeaders": b.planned_leaders, "plannedBytes": b.planned_bytes,
        })
    });
    let moves = status.moves.iter().map(|m| {
        json!({
            "topic": m.topic, "partition": m.partition, "from": m.from, "to": m.to,
            "directory": m.directory, "goal": m.goal, "bytes": m.bytes, "copied": m.copied,
        })
    });
    let removals = status.decommissions.iter().map(|d| {
        json!({
            "node": d.node, "done": d.is_done, "replicas": d.replicas, "voter": d.is_voter,
            "blockers": d.blockers,
        })
    });
    table::json(json!({
        "running": status.is_running,
        "auto": status.is_auto,
        "movesLeft": status.moves_left,
        "bytesLeft": status.bytes_left,
        "secondsLeft": status.seconds_left,
        "blockers": status.blockers,
        "warnings": Vec::from_iter(rack_warning(status)),
        "brokers": brokers.collect::<Vec<_>>(),
        "moves": moves.collect::<Vec<_>>(),
        "decommissions": removals.collect::<Vec<_>>(),
    }))
}
