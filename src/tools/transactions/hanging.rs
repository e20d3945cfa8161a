//! `find-hanging`: transactions that are open in a partition, for longer than any may be, and that no
//! coordinator will end. Consumers that read committed records wait for them.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;

use super::{
    super::admin::{Admin, AdminError, partitions::TopicPartition},
    producers_of_each, state_of, table,
};
use crate::{
    base::{ErrorCode, ports::Clock as _},
    client::partial::{Gap, Gaps},
    os::OsClock,
    output,
    wire::{
        api::{offsets::ProducerState, txn::ListTransactionsRequest},
        scrub::HangingTransaction,
    },
};

const MINUTE_MS: i64 = 60_000;
/// As in Kafka's tool.
const PARTITIONS_PER_REQUEST: usize = 500;

/// Where to look.
#[derive(Debug, Args)]
pub(super) struct Scope {
    /// Only partitions on this broker.
    #[arg(long)]
    broker_id: Option<i32>,
    /// The maximum transaction timeout in minutes.
    #[arg(long, value_name = "MINUTES", default_value_t = 15)]
    max_transaction_timeout: i64,
    /// Only partitions of this topic.
    #[arg(long)]
    topic: Option<String>,
    /// Only this partition, with --topic.
    #[arg(long)]
    partition: Option<i32>,
}

/// An open transaction.
type Open = (TopicPartition, ProducerState);

/// The table of hanging transactions.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn find(
    admin: &mut Admin,
    scope: &Scope,
    as_json: bool,
) -> Result<String, AdminError> {
    if scope.topic.is_none() && scope.broker_id.is_none() {
        return Err(AdminError::usage(
            "The `find-hanging` command requires either --topic or --broker-id to limit the scope \
             of the search",
        ));
    }
    if scope.partition.is_some() && scope.topic.is_none() {
        let text = "The --partition argument requires --topic to be provided";
        return Err(AdminError::usage(text));
    }
    let now = OsClock::new().now().wall_ms;
    let limit = now - scope.max_transaction_timeout.saturating_mul(MINUTE_MS);
    let all = partitions(admin, scope).await?;
    let mut open = open_in(admin, &all, scope.broker_id).await?;
    open.retain(|(_, p)| p.last_timestamp < limit);
    let hanging = without_coordinator(admin, open, None).await?;
    let heads = [
        "Topic",
        "Partition",
        "ProducerId",
        "ProducerEpoch",
        "CoordinatorEpoch",
        "StartOffset",
        "LastTimestamp",
        "Duration(min)",
    ];
    let row = |(tp, p): Open| {
        [
            tp.topic.into(),
            tp.partition.into(),
            p.producer_id.into(),
            p.producer_epoch.into(),
            p.coordinator_epoch.into(),
            p.current_txn_start_offset.into(),
            p.last_timestamp.into(),
            ((now - p.last_timestamp) / MINUTE_MS).into(),
        ]
    };
    Ok(table(heads, hanging.into_iter().map(row).collect(), as_json))
}

async fn open_in(
    admin: &mut Admin,
    partitions: &[TopicPartition],
    broker: Option<i32>,
) -> Result<Vec<Open>, AdminError> {
    let mut open = Vec::new();
    for chunk in partitions.chunks(PARTITIONS_PER_REQUEST) {
        let chunk = chunk.iter().cloned().collect();
        for (tp, producers) in producers_of_each(admin, &chunk, broker).await? {
            let begun = producers.into_iter().filter(|p| p.current_txn_start_offset >= 0);
            open.extend(begun.map(|p| (tp.clone(), p)));
        }
    }
    Ok(open)
}

/// What to do about a line of [`of_any_age`].
pub(crate) const FIX: &str = HangingTransaction::FIX;

/// A line for each hanging transaction in `partitions`, however young. Coordinators may know
/// their topic by its `former_name`.
pub(crate) async fn of_any_age(
    admin: &mut Admin,
    partitions: &[TopicPartition],
    former_name: Option<&str>,
) -> Result<Vec<String>, AdminError> {
    let key = |(tp, p): &Open| (tp.clone(), p.producer_id, p.current_txn_start_offset);
    let open = open_in(admin, partitions, None).await?;
    let suspects: BTreeSet<_> =
        without_coordinator(admin, open, former_name).await?.iter().map(key).collect();
    // One that ended between the two requests only looks like it.
    let again: BTreeSet<_> = suspects.iter().map(|(tp, ..)| tp.clone()).collect();
    let still = open_in(admin, &Vec::from_iter(again), None).await?;
    let line = |(tp, producer, offset)| {
        format!(
            "{tp} has a hanging transaction of producer {producer} at offset {offset}: no \
             coordinator will end it, and read_committed consumers stop there"
        )
    };
    Ok(still.iter().map(key).filter(|found| suspects.contains(found)).map(line).collect())
}

async fn partitions(admin: &mut Admin, scope: &Scope) -> Result<Vec<TopicPartition>, AdminError> {
    let topics = match &scope.topic {
        Some(name) => admin.topics(&[name.as_str()].into()).await?.into_values().collect(),
        None => output::accept(admin.visible_topics(None).await?),
    };
    let mut out = Vec::new();
    for topic in topics {
        let name = topic.name.unwrap_or_default();
        let there = topic.partitions.iter().filter(|p| {
            scope.partition.is_none_or(|wanted| wanted == p.partition_index)
                && scope.broker_id.is_none_or(|id| p.replica_nodes.contains(&id))
        });
        out.extend(there.map(|p| TopicPartition::new(name.as_str(), p.partition_index)));
    }
    Ok(out)
}

/// Those of `open` that no coordinator has among its own.
async fn without_coordinator(
    admin: &mut Admin,
    open: Vec<Open>,
    former_name: Option<&str>,
) -> Result<Vec<Open>, AdminError> {
    if open.is_empty() {
        return Ok(open);
    }
    let request = ListTransactionsRequest {
        producer_id_filters: open.iter().map(|(_, p)| p.producer_id).collect(),
        ..Default::default()
    };
    let mut ids: BTreeMap<i64, String> = BTreeMap::new();
    let mut gaps = Gaps::new();
    for response in admin.call_coordinators(&request).await?.accept(&mut gaps).into_values() {
        ids.extend(
            response.transaction_states.into_iter().map(|t| (t.producer_id, t.transactional_id)),
        );
    }

    // A gap can only hide a producer that was not found.
    if open.iter().all(|(_, p)| ids.contains_key(&p.producer_id)) {
        gaps.clear();
    }
    let is_outage = gaps.iter().any(Gap::is_outage);
    output::warn(gaps);
    if is_outage {
        let why = "it is unknown whether a transaction hangs, as a transaction coordinator is down \
                   or has just moved: start all brokers, and try again";
        AdminError::check(ErrorCode::CoordinatorNotAvailable, Some(why.to_owned()))?;
    }

    let mut hanging = Vec::new();
    for (tp, producer) in open {
        let known = match ids.get(&producer.producer_id) {
            None => false,
            Some(id) => match state_of(admin, id).await {
                // It still sends a marker to the partitions that it names.
                Ok(state) => state
                    .topics
                    .iter()
                    .filter(|t| t.topic == tp.topic || former_name == Some(&*t.topic))
                    .any(|t| t.partitions.contains(&tp.partition)),
                Err(e) if e.code() == Some(ErrorCode::TransactionalIdNotFound) => false,
                Err(e) => return Err(e),
            },
        };
        if !known {
            hanging.push((tp, producer));
        }
    }
    Ok(hanging)
}
