//! Transactions: what is open, for how long, and over which partitions.

use std::collections::BTreeMap;

use maud::html;

use super::{
    Shown, Viewer,
    cluster::Cluster,
    layout::{document, duration, finder},
    query::Query,
    table::{
        Cell,
        Column::{Number, Text},
        table,
    },
};
use crate::{
    base::ErrorCode,
    metadata::acls::{Operation, ResourceKind},
    now_ms,
    wire::api::txn::{DescribeTransactionsRequest, ListTransactionsRequest},
};

/// The coordinator keeps the start time of a transaction after its end.
fn is_open(state: &str) -> bool {
    state == "Ongoing" || state.starts_with("Prepare")
}

pub(super) async fn transactions(cluster: &Cluster<'_>, viewer: &Viewer, query: &Query) -> Shown {
    let find = query.get("find");
    let mut listed = Vec::new();
    for (id, response) in cluster.call_coordinators::<ListTransactionsRequest>().await? {
        listed.extend(response.transaction_states.into_iter().map(|t| (id, t)));
    }
    listed.retain(|(_, t)| {
        let id = &t.transactional_id;
        query.finds(id) && viewer.may(Operation::Describe, ResourceKind::TransactionalId, id)
    });
    listed
        .sort_by_cached_key(|(_, t)| (!is_open(&t.transaction_state), t.transactional_id.clone()));
    let mut requests: BTreeMap<i32, DescribeTransactionsRequest> = BTreeMap::new();
    for (id, t) in &listed {
        requests.entry(*id).or_default().transactional_ids.push(t.transactional_id.clone());
    }
    let responses = cluster.call_each(requests.into_iter().collect()).await;
    let described = responses.iter().flat_map(|(_, response)| &response.transaction_states);
    let described = described.filter(|t| t.error_code == ErrorCode::None);
    let described: BTreeMap<_, _> = described.map(|t| (&t.transactional_id, t)).collect();

    let columns = [
        Text("Transactional id"),
        Text("State"),
        Number("Open for"),
        Number("Producer id"),
        Text("Topics (partitions)"),
    ];
    let rows = table(columns, &listed, |(_, t)| {
        // The state and the times come from one response, because a transaction can end in between.
        let details = described.get(&t.transactional_id);
        let state = details.map_or(&t.transaction_state, |d| &d.transaction_state);
        let topics =
            details.iter().flat_map(|d| &d.topics).filter(|t| viewer.can_see_topic(&t.topic));
        let topics: Vec<_> =
            topics.map(|t| format!("{} ({})", t.topic, t.partitions.len())).collect();
        let began = details.map(|d| d.transaction_start_time_ms).filter(|at| *at > 0);
        let age = match is_open(state) {
            true => Cell::amount(began.map(|at| (now_ms() - at).max(0) / 1000), duration),
            false => Cell::EMPTY.shown(html! { span.quiet { "–" } }),
        };
        [
            Cell::text(&t.transactional_id),
            Cell::text(state),
            age,
            Cell::integer(t.producer_id),
            Cell::text(topics.join(", ")).only_if(is_open(state)),
        ]
    });

    let content = html! {
        (finder("/transactions", find, "Filter by name"))
        (rows)
    };
    Ok(document("/transactions", "Transactions", None, &content))
}
