//! The balancer, decommissions, deleted topics that can be restored, the backup and tiered storage.

use futures::future::join_all;
use maud::{Markup, html};
use tokio::time::timeout;
use vltava_client::partial::Gap;

use super::{
    Shown, Viewer,
    cluster::{Cluster, REQUEST_TIMEOUT, topic_name, unavailable},
    layout::{REFRESH_S, ago, bytes, document, figures, ids, needs, number, seconds},
    table::{
        Cell,
        Column::{Links, Number, Text},
        table,
    },
    total::Total,
};
use crate::{
    admin::AdminError,
    metadata::{
        acls::{CLUSTER, Operation, ResourceKind},
        backup::Status,
    },
    now_ms,
    wire::{
        manage::{ManageRequest, ManageResponse},
        tier::{TierRequest, TierResponse, TieredTopic, action},
    },
};

pub(super) async fn maintenance(cluster: &Cluster<'_>, viewer: &Viewer) -> Shown {
    viewer.require(Operation::Describe, ResourceKind::Cluster, CLUSTER)?;
    let status = cluster.local()?.manager().manage(&ManageRequest::default()).await?;
    let states = tier_states(cluster).await;
    cluster.add_fenced_gaps();
    let can_see_all = viewer.is_unrestricted()
        || cluster.topics(None).await?.iter().all(|topic| viewer.can_see_topic(topic_name(topic)));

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
        (backup(&states, can_see_all))
        h2 { "Brokers" } (brokers(&status))
        h2 { "Disk space" } (directories(&status))
        h2 { "Moves" } (moves(&status, viewer))
        h2 { "Decommissions" } (removals(&status))
        h2 { "Deleted topics that can be restored" } (deleted(cluster.page, &status, viewer))
        (tiered(&states, viewer))
    };
    Ok(document("/maintenance", "Maintenance", Some(REFRESH_S), &content))
}

/// The state of tiered storage on each broker that reports it. The others are gaps of the page.
async fn tier_states(cluster: &Cluster<'_>) -> Vec<(i32, TierResponse)> {
    let mut calls = Vec::new();
    for id in cluster.unfenced() {
        calls.push(async move { (id, Box::pin(tier_state(cluster, id)).await) });
    }

    let mut states = Vec::new();
    for (id, result) in join_all(calls).await {
        match result {
            Ok(state) => states.push((id, state)),
            Err(_) if cluster.is_down(id) => {}
            Err(e) => cluster.add_gap(Gap::unchecked(format!("tiered storage on broker {id}"), e)),
        }
    }
    states
}

async fn tier_state(cluster: &Cluster<'_>, id: i32) -> Result<TierResponse, AdminError> {
    let mut client = cluster.connect(id).await?.manager();
    let request = TierRequest { action: action::STATUS, ..Default::default() };

    // The request needs a connection of its own, which takes time too.
    let response = timeout(2 * REQUEST_TIMEOUT, client.tier(&request)).await;
    response.unwrap_or_else(|_| Err(unavailable("timed out".to_owned())))
}

fn brokers(status: &ManageResponse) -> Markup {
    let change = |now: i64, planned: i64, show: fn(i64) -> String| {
        let shown =
            html! { (show(now)) @if planned != now { span.quiet { " → " (show(planned)) } } };
        Cell::integer(now).shown(shown)
    };
    let [replicas, leaders, size, disk] =
        ["Replicas", "Leaders", "Size", "Fullest disk"].map(Number);
    let columns = [Text("Id"), Text("Rack"), Text("State"), replicas, leaders, size, disk];
    table(columns, &status.brokers, |b| {
        [
            Cell::text(b.id),
            Cell::text(&b.rack),
            Cell::styled(&b.state, if b.state == "up" { "good" } else { "bad" }),
            change(b.replicas, b.planned_replicas, number),
            change(b.leaders, b.planned_leaders, number),
            change(b.bytes, b.planned_bytes, bytes),
            Cell::amount(i64::from(b.disk_percent), |n| format!("{n}\u{a0}%"))
                .only_if(b.disk_percent >= 0),
        ]
    })
}

/// What each log directory holds besides live replicas.
fn directories(status: &ManageResponse) -> Markup {
    let known = |n: i64| Total::from((n >= 0).then_some(n));
    let [free, preallocated, removing, quarantine, deleted, strays] =
        ["Free", "Preallocated", "Being removed", "Quarantine", "Deleted topics", "Strays"]
            .map(Number);
    let [broker, path] = ["Broker", "Directory"].map(Text);
    let columns = [broker, path, free, preallocated, removing, quarantine, deleted, strays];
    table(columns, &status.directories, |d| {
        let free = html! { (bytes(d.free_bytes)) " of " (bytes(d.total_bytes)) };
        let deleted =
            html! { (bytes(d.deleted_bytes)) @if d.is_purge_near { div.bad { "purged soon" } } };
        let strays = html! { span.bad[d.strays > 0] { (known(d.stray_bytes).show(bytes)) } };
        [
            Cell::text(d.broker),
            Cell::text(&d.path),
            Cell::integer(d.free_bytes).shown(free),
            Cell::amount(known(d.preallocated_bytes), bytes),
            Cell::amount(known(d.removing_bytes), bytes),
            Cell::amount(known(d.quarantine_bytes), bytes),
            Cell::integer(d.deleted_bytes).shown(deleted),
            Cell::amount(known(d.stray_bytes), bytes).shown(strays),
        ]
    })
}

fn moves(status: &ManageResponse, viewer: &Viewer) -> Markup {
    let [partition, from, to, goal] = ["Partition", "From", "To", "Goal"].map(Text);
    let columns = [partition, from, to, goal, Number("Size"), Number("Copied")];
    table(columns, status.moves.iter().filter(|m| viewer.can_see_topic(&m.topic)), |m| {
        [
            Cell::text(format!("{}-{}", m.topic, m.partition)),
            Cell::text(ids(&m.from)),
            if m.directory.is_empty() { Cell::text(ids(&m.to)) } else { Cell::text(&m.directory) },
            Cell::text(&m.goal),
            Cell::amount(m.bytes, bytes),
            Cell::amount(m.copied, |n| if n < 0 { "waiting".to_owned() } else { bytes(n) }),
        ]
    })
}

fn removals(status: &ManageResponse) -> Markup {
    let columns = [Text("Node"), Text("State"), Number("Replicas left")];
    table(columns, &status.decommissions, |d| {
        let state = match &d.blockers[..] {
            _ if d.is_done => Cell::styled("done", "good"),
            [] => Cell::text("in progress"),
            all => Cell::text("blocked").shown(html! { @for why in all { div.bad { (why) } } }),
        };
        [Cell::text(d.node), state, Cell::amount(d.replicas, number)]
    })
}

fn deleted(page: &super::Page, status: &ManageResponse, viewer: &Viewer) -> Markup {
    let now = now_ms();
    let [partitions, size, at, until] = ["Partitions", "Size", "Deleted", "Expires"].map(Number);
    let columns = [Text("Topic"), Text("Id"), partitions, size, at, until, Links];
    table(columns, status.deleted.iter().filter(|t| viewer.can_see_topic(&t.name)), |t| {
        let id = t.topic_id.to_string();
        let values = [("topic", &*id), ("as", &t.name)];
        [
            Cell::text(&t.name),
            Cell::text(&id),
            Cell::integer(t.partitions),
            Cell::amount(t.bytes, bytes),
            Cell::integer(now - t.deleted_ms).shown(html! { (ago(now, t.deleted_ms)) " ago" }),
            Cell::integer(t.expires_ms).shown(html! { "in " (ago(t.expires_ms, now)) }),
            Cell::EMPTY.shown(page.offer(viewer, &[("undelete-topic", "Restore")], &values)),
        ]
    })
}

/// Nothing if no broker has a bucket. The lines about restore points name topics in free text.
fn backup(states: &[(i32, TierResponse)], can_see_all_topics: bool) -> Markup {
    let known = || states.iter().map(|(_, state)| state).filter(|state| !state.url.is_empty());
    let points = Status::most_informative(known().map(|state| Status::read(&state.backup)));

    html! {
        @if known().next().is_some() {
            h2 { "Bucket and backup" }
            @for (id, state) in states {
                @let why = &state.problem;
                @if !why.is_empty() { p.notice { "Broker " (id) ": " (why) } }
            }
            @if known().all(|state| state.backup_age_ms < 0) { p { "The backup is off." } }
            @if can_see_all_topics {
                @for why in &points.problems { p.notice { "Backup: " (why) } }
                @for note in &points.notes { p { "Backup: " (note) } }
            } @else {
                @if !points.problems.is_empty() { p.notice { "The backup needs attention." } }
                (needs("Describe on all topics for the restore points"))
            }
        }
    }
}

/// Nothing if no broker has a bucket.
fn tiered(states: &[(i32, TierResponse)], viewer: &Viewer) -> Markup {
    let known = || states.iter().map(|(_, state)| state);
    let mut all: Vec<_> =
        known().flat_map(|state| &state.topics).filter(|t| viewer.can_see_topic(&t.name)).collect();
    all.sort_by_key(|topic| &topic.name);

    let [local, remote, segments, lag, waiting] =
        ["Local", "Tiered", "Tiered segments", "Upload lag", "Waiting for"].map(Number);
    let columns = [Text("Topic"), local, remote, segments, lag, waiting];
    let rows = table(columns, all.chunk_by(|a, b| a.name == b.name), |parts| {
        let sum = |of: fn(&TieredTopic) -> i64| parts.iter().map(|part| of(part)).sum::<i64>();
        let name = html! {
            (parts[0].name)
            @for why in parts.iter().flat_map(|part| &part.problems) { div.bad { (why) } }
        };
        [
            Cell::text(&parts[0].name).shown(name),
            Cell::amount(sum(|t| t.local_bytes), bytes),
            Cell::amount(sum(|t| t.remote_bytes), bytes),
            Cell::amount(sum(|t| t.remote_segments), number),
            Cell::amount(sum(|t| t.lag_bytes), bytes),
            Cell::amount(parts.iter().map(|part| part.lag_seconds).max(), seconds),
        ]
    });

    html! {
        @if known().any(|state| !state.url.is_empty()) {
            h2 { "Tiered storage" }
            (rows)
            p.quiet { "Tiered sizes do not include what restore points hold." }
        }
    }
}
