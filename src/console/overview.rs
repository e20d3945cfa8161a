//! The cluster at a glance: its quorum, what needs attention, how much comes in.

use std::{cmp::Reverse, collections::BTreeMap};

use maud::{Markup, html};
use tokio::time::timeout;
use vltava_client::partial::Gaps;

use super::{
    Page, Shown, Viewer,
    cluster::{Cluster, REQUEST_TIMEOUT, topic_name, unavailable},
    health::Health,
    lag::{add_lags, add_time_lags, group_table, visible_groups},
    layout::{REFRESH_S, ago, bad_if_any, document, figures, ids, needs, number},
    plot::plot,
    query::link,
    table::{
        Cell,
        Column::{Number, Text},
        table, whole_table,
    },
};
use crate::{
    admin::AdminError,
    admin::overload::find_shortages,
    admin::scrubbers::describe_states,
    now_ms,
    wire::api::{
        metadata::MetadataResponseTopic,
        quorum::{
            DescribeQuorumRequest, QuorumPartition, QuorumPartitionRequest, QuorumReplica,
            QuorumTopicRequest,
        },
    },
    wire::scrub::{METADATA_TOPIC, ScrubResponse},
};

/// How soon the page is loaded again while the first checks run, in seconds.
const PENDING_REFRESH_S: u32 = 3;
/// How many groups that are behind are listed.
const BEHIND_MAX: usize = 5;

impl Page {
    pub(super) async fn overview(&self, cluster: &Cluster<'_>, viewer: &Viewer) -> Shown {
        let health = async { if viewer.can_see_cluster() { self.health().await } else { None } };
        let (health, ()) = tokio::join!(health, cluster.probe(|_| true));

        let mut topics = cluster.topics(None).await?;
        let names = topics.iter().map(topic_name);
        let has_findings = health.as_ref().is_some_and(|health| health.is_open_to(viewer, names));
        topics.retain(|topic| viewer.can_see_topic(topic_name(topic)));

        let mut groups = visible_groups(cluster, viewer).await?;
        groups.iter_mut().for_each(|group| group.hide_lag_unless_visible(viewer));
        let mut leaders = add_lags(cluster, &mut groups).await?;
        groups.retain(|group| group.lag().value > 0 || group.lag().is_partial);
        groups.sort_by_cached_key(|group| Reverse(group.lag().value));
        groups.truncate(BEHIND_MAX);
        leaders.retain(|tp, _| groups.iter().any(|group| group.positions.contains_key(tp)));
        add_time_lags(cluster, &leaders, &mut groups).await;
        let (quorum, storage) = match viewer.can_see_cluster() {
            true => {
                // The page already names those that do not respond.
                let mut brokers = cluster.brokers.clone();
                brokers.retain(|broker| broker.is_fenced || !cluster.is_down(broker.broker_id));
                let admin = cluster.local()?;
                let (quorum, storage) =
                    tokio::join!(self.describe_quorum(), describe_states(&admin, &brokers));

                let mut gaps = Gaps::new();
                let storage = storage.accept(&mut gaps);
                for gap in gaps {
                    cluster.add_gap(gap);
                }
                (Some(quorum), storage)
            }
            false => (None, BTreeMap::new()),
        };
        let problems = topics.iter().map(|topic| cluster.count_problems(topic));
        let (offline, lacking) = problems.fold((0, 0), |sum, n| (sum.0 + n.0, sum.1 + n.1));
        let down = cluster.brokers.iter().filter(|b| b.is_fenced || cluster.is_down(b.broker_id));
        let down = down.count();
        let partitions: usize = topics.iter().map(|t| t.partitions.len()).sum();

        let is_calm = down + offline + lacking == 0
            && cluster.warnings().is_empty()
            && quorum.as_ref().is_none_or(Result::is_ok)
            && storage.iter().all(|(id, state)| is_well(*id, state));
        let content = html! {
            @if let Some(health) = &health { (health.render(has_findings, is_calm)) }
            (figures([
                ("Brokers", html! { (cluster.brokers.len()) }),
                ("Fenced or down", bad_if_any(down)),
                ("Topics", html! { (topics.len()) }),
                ("Partitions", html! { (partitions) }),
                ("Offline", bad_if_any(offline)),
                ("Under-replicated", bad_if_any(lacking)),
            ]))
            @if viewer.can_see_cluster() { (overload(cluster, &storage)) }
            (storage_problems(viewer, &storage))
            (plot("Records in per second", &self.with_history(|h| h.rate(viewer)), now_ms()))
            @if !groups.is_empty() {
                h2 { "Groups with the most lag" }
                (group_table(&groups))
            }
            h2 { "Controller quorum" }
            @match quorum {
                Some(Ok(quorum)) => (quorum_table(&quorum)),
                Some(Err(e)) => p.bad { (e) },
                None => (needs("Describe on the cluster")),
            }
            @if offline + lacking > 0 {
                h2 { "Partitions that need attention" }
                (attention(cluster, &topics))
            }
            p.quiet { "Cluster id: " (cluster.id) }
        };

        let is_pending = health.as_ref().is_some_and(Health::is_pending);
        let refresh = if is_pending { PENDING_REFRESH_S } else { REFRESH_S };
        Ok(document("/", "Overview", Some(refresh), &content))
    }

    /// The broker forwards this request, and would wait for an active controller.
    async fn describe_quorum(&self) -> Result<QuorumPartition, AdminError> {
        let unknown = |why: &str| unavailable(format!("Unknown: {why}."));
        if (self.quorum_problem)().is_some() {
            return Err(unknown("there is no active controller"));
        }
        match timeout(REQUEST_TIMEOUT / 2, quorum(self)).await {
            Ok(Err(AdminError::NoNode { .. })) | Err(_) => {
                Err(unknown("the active controller does not respond"))
            }
            Ok(result) => result,
        }
    }
}

fn is_well(id: i32, state: &ScrubResponse) -> bool {
    state.corrupt.is_empty()
        && state.stalled_dirs.is_empty()
        && state.full_dirs.is_empty()
        && find_shortages(id, &state.resources).is_empty()
}

/// The resources that brokers are short of; nothing if all unfenced brokers report none.
fn overload(cluster: &Cluster<'_>, states: &BTreeMap<i32, ScrubResponse>) -> Markup {
    let mut shortages = Vec::new();
    let mut unknown = Vec::new();
    for id in cluster.brokers.iter().filter(|b| !b.is_fenced).map(|b| b.broker_id) {
        match states.get(&id) {
            Some(state) => shortages.extend(find_shortages(id, &state.resources)),
            None if cluster.is_down(id) => unknown.push((id, "it does not respond")),
            None => unknown.push((id, "it could not be checked")),
        }
    }

    html! {
        @for shortage in &shortages {
            p.bad { "Overload: " (shortage.cause) }
            ul {
                @for line in &shortage.users { li { (line) } }
                li { "fix: " (shortage.fix) }
            }
        }
        @for (id, why) in unknown {
            p.quiet { "The load of broker " (id) " is unknown: " (why) }
        }
    }
}

/// Corrupt replicas, and stalled or full directories; nothing if there are none.
fn storage_problems(viewer: &Viewer, brokers: &BTreeMap<i32, ScrubResponse>) -> Markup {
    let mut corrupt: Vec<_> =
        brokers.iter().flat_map(|(id, s)| s.corrupt.iter().map(move |c| (id, c))).collect();
    corrupt.retain(|(_, c)| c.topic == METADATA_TOPIC || viewer.can_see_topic(&c.topic));
    let columns = ["Partition", "Broker", "Offsets", "File", "Repair"].map(Text);
    let rows = (!corrupt.is_empty()).then(|| {
        table(columns, corrupt, |(id, c)| {
            [
                Cell::styled(format!("{}-{}", c.topic, c.partition), "bad"),
                Cell::text(id),
                Cell::text(c.offsets()),
                Cell::text(&c.file).shown(html! { (c.file) br; span.quiet { (c.cause) } }),
                Cell::text(c.next_step()),
            ]
        })
    });

    html! {
        @for (id, state) in brokers {
            @let all = [(&state.stalled_dirs, "stalled"), (&state.full_dirs, "full")];
            @for (dirs, status) in all {
                @for dir in dirs {
                    p.bad { "Log directory " (dir) " of broker " (id) " is " (status) "." }
                }
            }
        }
        @if let Some(rows) = rows { h2 { "Corrupt replicas" } (rows) }
    }
}

/// Partitions without a leader, or with replicas that are not in sync.
fn attention(cluster: &Cluster<'_>, topics: &[MetadataResponseTopic]) -> Markup {
    let ill = topics
        .iter()
        .flat_map(|t| t.partitions.iter().map(move |p| (t, p)))
        .filter(|(_, p)| cluster.is_offline(p) || !cluster.lagging_replicas(p).is_empty());
    let mut ill: Vec<_> = ill.collect();
    ill.sort_by_key(|(t, p)| (!cluster.is_offline(p), t.is_internal));
    let columns = ["Partition", "Leader", "Replicas out of sync or down"].map(Text);
    table(columns, ill, |(t, p)| {
        let name = t.name.as_deref().unwrap_or_default();
        [
            Cell::link(format!("{name}-{}", p.partition_index), &link("/topic", &[("name", name)])),
            cluster.show_leader(p),
            Cell::text(ids(&cluster.lagging_replicas(p))),
        ]
    })
}

async fn quorum(page: &Page) -> Result<QuorumPartition, AdminError> {
    let request = DescribeQuorumRequest {
        topics: vec![QuorumTopicRequest {
            topic_name: "__cluster_metadata".to_owned(),
            partitions: vec![QuorumPartitionRequest { partition_index: 0 }],
        }],
    };
    let response = page.admin()?.call(&request, |r| r.error_code).await?;
    AdminError::check(response.error_code, response.error_message)?;
    let found = response.topics.into_iter().flat_map(|t| t.partitions).next().unwrap_or_default();
    AdminError::check(found.error_code, found.error_message.clone())?;
    Ok(found)
}

fn quorum_table(quorum: &QuorumPartition) -> Markup {
    let now = now_ms();
    let row = |replica: &QuorumReplica, voter: bool| {
        let leads = replica.replica_id == quorum.leader_id;
        let behind = quorum.high_watermark.saturating_sub(replica.log_end_offset);
        let role = if voter { "voter" } else { "observer" };
        let at = replica.last_caught_up_timestamp;
        let age = Cell::integer(now.saturating_sub(at)).shown(html! { (ago(now, at)) " ago" });
        [
            Cell::text(replica.replica_id),
            Cell::text(if leads { "leader" } else { role }),
            Cell::amount(behind.max(0), number),
            age.only_if(at > 0 && !leads),
        ]
    };
    let voters = quorum.current_voters.iter().map(|r| row(r, true));
    let rows = voters.chain(quorum.observers.iter().map(|r| row(r, false)));
    let columns = [Text("Node"), Text("Role"), Number("Records behind"), Text("Caught up")];
    html! {
        (whole_table(columns, rows))
        p.quiet {
            "Epoch " (quorum.leader_epoch) ", committed up to offset "
            (number(quorum.high_watermark))
        }
    }
}
