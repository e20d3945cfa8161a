//! The balancer, decommissions, deleted topics that can be restored, and tiered storage.

use maud::{Markup, html};

use super::{
    Shown, Viewer,
    cluster::Cluster,
    layout::{
        Column::{Number, Text},
        REFRESH_S, ago, bytes, document, figures, ids, number, seconds, table,
    },
};
use crate::{
    metadata::acls::{CLUSTER, Operation, ResourceKind},
    now_ms,
    wire::{
        manage::{ManageRequest, ManageResponse},
        tier::{TierResponse, TieredTopic},
    },
};

pub(super) async fn maintenance(cluster: &Cluster<'_>, viewer: &Viewer) -> Shown {
    viewer.require(Operation::Describe, ResourceKind::Cluster, CLUSTER)?;
    let status = cluster.local()?.manager().manage(&ManageRequest::default()).await?;
    let states = cluster.local()?.tier_states(false).await?;
    let mode = match (status.is_running, status.is_auto) {
        (true, _) => "running",
        (false, true) => "auto",
        (false, false) => "off",
    };
    let content = html! {
        (figures([
            ("Balancer", html! { (mode) }),
            ("Moves left", html! { (number(status.moves_left)) }),
            ("To copy", html! { (bytes(status.bytes_left)) }),
            ("Time remaining", html! { (seconds(status.seconds_left)) }),
        ]))
        @for why in &status.blockers { p.notice { "Blocked: " (why) } }
        h2 { "Brokers" } (brokers(&status))
        h2 { "Disk space" } (directories(&status))
        h2 { "Moves" } (moves(&status, viewer))
        h2 { "Decommissions" } (removals(&status))
        h2 { "Deleted topics that can be restored" } (deleted(cluster.page, &status, viewer))
        (tiered(&states, viewer))
    };
    Ok(document("/maintenance", "Maintenance", Some(REFRESH_S), &content))
}

fn brokers(status: &ManageResponse) -> Markup {
    let change = |now: i64, planned: i64, show: fn(i64) -> String| {
        html! { (show(now)) @if planned != now { span.quiet { " → " (show(planned)) } } }
    };
    let rows = status.brokers.iter().map(|b| {
        html! {
            tr {
                td { (b.id) }
                td { (b.rack) }
                td { span.good[b.state == "up"].bad[b.state != "up"] { (b.state) } }
                td.n { (change(b.replicas, b.planned_replicas, number)) }
                td.n { (change(b.leaders, b.planned_leaders, number)) }
                td.n { (change(b.bytes, b.planned_bytes, bytes)) }
                td.n { @if b.disk_percent >= 0 { (b.disk_percent) "\u{a0}%" } }
            }
        }
    });
    let [replicas, leaders, size, disk] =
        ["Replicas", "Leaders", "Size", "Fullest disk"].map(Number);
    table([Text("Id"), Text("Rack"), Text("State"), replicas, leaders, size, disk], rows)
}

/// What each log directory holds besides live replicas.
fn directories(status: &ManageResponse) -> Markup {
    let known = |n: i64| html! { @if n >= 0 { (bytes(n)) } @else { span.quiet { "unknown" } } };
    let rows = status.directories.iter().map(|d| {
        html! {
            tr {
                td { (d.broker) }
                td { (d.path) }
                td.n { (bytes(d.free_bytes)) " of " (bytes(d.total_bytes)) }
                td.n { (known(d.preallocated_bytes)) }
                td.n { (known(d.removing_bytes)) }
                td.n { (known(d.quarantine_bytes)) }
                td.n {
                    (bytes(d.deleted_bytes))
                    @if d.is_purge_near { div.bad { "purged soon" } }
                }
                td.n { span.bad[d.strays > 0] { (known(d.stray_bytes)) } }
            }
        }
    });
    let [free, preallocated, removing, quarantine, deleted, strays] =
        ["Free", "Preallocated", "Being removed", "Quarantine", "Deleted topics", "Strays"]
            .map(Number);
    let [broker, path] = ["Broker", "Directory"].map(Text);
    table([broker, path, free, preallocated, removing, quarantine, deleted, strays], rows)
}

fn moves(status: &ManageResponse, viewer: &Viewer) -> Markup {
    let rows = status.moves.iter().filter(|m| viewer.sees_topic(&m.topic)).map(|m| {
        html! {
            tr {
                td { (m.topic) "-" (m.partition) }
                td { (ids(&m.from)) }
                td { @if m.directory.is_empty() { (ids(&m.to)) } @else { (m.directory) } }
                td { (m.goal) }
                td.n { (bytes(m.bytes)) }
                td.n { @if m.copied < 0 { span.quiet { "waiting" } } @else { (bytes(m.copied)) } }
            }
        }
    });
    let [partition, from, to, goal] = ["Partition", "From", "To", "Goal"].map(Text);
    table([partition, from, to, goal, Number("Size"), Number("Copied")], rows)
}

fn removals(status: &ManageResponse) -> Markup {
    let rows = status.decommissions.iter().map(|d| {
        html! {
            tr {
                td { (d.node) }
                td {
                    @if d.is_done { span.good { "done" } }
                    @else if d.blockers.is_empty() { "in progress" }
                    @else { @for why in &d.blockers { div.bad { (why) } } }
                }
                td.n { (number(d.replicas)) }
            }
        }
    });
    table([Text("Node"), Text("State"), Number("Replicas left")], rows)
}

fn deleted(page: &super::Page, status: &ManageResponse, viewer: &Viewer) -> Markup {
    let now = now_ms();
    let rows = status.deleted.iter().filter(|t| viewer.sees_topic(&t.name)).map(|t| {
        let restore = page.offer(
            viewer,
            &[("undelete-topic", "Restore")],
            &[("topic", &t.topic_id.to_string()), ("as", &t.name)],
        );
        html! {
            tr {
                td { (t.name) }
                td { (t.topic_id) }
                td.n { (t.partitions) }
                td.n { (bytes(t.bytes)) }
                td.n { (ago(now, t.deleted_ms)) " ago" }
                td.n { "in " (ago(t.expires_ms, now)) }
            td.links { (restore) }
            }
        }
    });
    let [partitions, size, at, until] = ["Partitions", "Size", "Deleted", "Expires"].map(Number);
    table([Text("Topic"), Text("Id"), partitions, size, at, until, Text("")], rows)
}

/// Nothing if no broker has a bucket.
fn tiered<E: std::fmt::Display>(
    states: &[(i32, Result<TierResponse, E>)],
    viewer: &Viewer,
) -> Markup {
    let known = || states.iter().filter_map(|(_, state)| state.as_ref().ok());
    let mut all: Vec<_> =
        known().flat_map(|state| &state.topics).filter(|t| viewer.sees_topic(&t.name)).collect();
    all.sort_by_key(|topic| &topic.name);
    let rows = all.chunk_by(|a, b| a.name == b.name).map(|parts| {
        let sum = |of: fn(&TieredTopic) -> i64| parts.iter().map(|part| of(part)).sum();
        html! {
            tr {
                td {
                            (parts[0].name)
                            @for why in parts.iter().flat_map(|part| &part.problems) {
                                div.bad { (why) }
                            }
                        }
                td.n { (bytes(sum(|t| t.local_bytes))) }
                td.n { (bytes(sum(|t| t.remote_bytes))) }
                td.n { (number(sum(|t| t.remote_segments))) }
                td.n { (bytes(sum(|t| t.lag_bytes))) }
                td.n { (seconds(parts.iter().map(|part| part.lag_seconds).max().unwrap_or(0))) }
            }
        }
    });
    let [local, remote, segments, lag, waiting] =
        ["Local", "Remote", "Remote segments", "Upload lag", "Waiting for"].map(Number);
    html! {
        @if known().any(|state| !state.url.is_empty()) {
            h2 { "Tiered storage" }
            @for (id, state) in states {
                @let why = state.as_ref().map_or_else(ToString::to_string, |s| s.problem.clone());
                @if !why.is_empty() { p.notice { "Broker " (id) ": " (why) } }
            }
            (table([Text("Topic"), local, remote, segments, lag, waiting], rows))
        }
    }
}
