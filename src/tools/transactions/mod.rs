//! `kafka-transactions`: looks at transactions, and ends those that nobody ends (`TransactionsCommand`).
//!
//! * [`hanging`]: finds transactions that their coordinator has forgotten.

pub(crate) mod hanging;

use std::{
    collections::{BTreeMap, BTreeSet},
    process::ExitCode,
};

use clap::{Args, Parser, Subcommand};

use super::{
    admin::{
        self, Admin, AdminError, KeyType,
        partitions::{TopicPartition, address, by_topic},
    },
    args,
    table::{Cell, json, object, pretty},
};
use crate::bootstrap::Servers;
use crate::{
    base::{ErrorCode, ports::Clock as _},
    os::OsClock,
    output,
    wire::api::{
        cluster::InitProducerIdRequest,
        offsets::{
            DescribeProducersRequest, DescribeProducersResponse, DescribeProducersTopic,
            ProducerState,
        },
        txn::{
            DescribeTransactionsRequest, DescribedTransactionState, ListTransactionsRequest,
            WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
        },
    },
};

/// This tool is used to analyze the transactional state of producers in the cluster. It can be used
/// to detect and recover from hanging transactions.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, infer_long_args = true)]
pub struct Arguments {
    #[command(flatten)]
    servers: Servers,
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List transactions.
    List(List),
    /// Describe the state of an active transactional-id.
    Describe {
        /// The transactional id.
        #[arg(long)]
        transactional_id: String,
    },
    /// Describe the states of active producers for a topic partition.
    DescribeProducers {
        #[command(flatten)]
        partition: Partition,
        /// Query this broker's replica instead of the leader.
        #[arg(long)]
        broker_id: Option<i32>,
    },
    /// Find hanging transactions.
    FindHanging(hanging::Scope),
    /// Abort a hanging transaction (requires administrative privileges).
    Abort(Abort),
    /// Force abort an ongoing transaction on transactionalId (requires administrative privileges).
    #[command(name = "forceTerminateTransaction")]
    ForceTerminateTransaction {
        /// The transactional id.
        #[arg(long = "transactionalId", alias = "transactional-id")]
        transactional_id: String,
    },
}

#[derive(Debug, Args)]
struct List {
    /// Only transactions running longer than this, in milliseconds. Negative for all.
    #[arg(long, value_name = "MS", allow_negative_numbers = true, default_value_t = -1)]
    duration_filter: i64,
    /// Only transactional ids that this regular expression (RE2) matches.
    #[arg(long, value_name = "REGEX")]
    transactional_id_pattern: Option<String>,
}

#[derive(Debug, Args)]
struct Partition {
    /// The topic's name.
    #[arg(long)]
    topic: String,
    /// The partition number.
    #[arg(long)]
    partition: i32,
}

#[derive(Debug, Args)]
struct Abort {
    #[command(flatten)]
    partition: Partition,
    /// The start offset of the transaction, as shown by find-hanging.
    #[arg(long, value_name = "OFFSET")]
    start_offset: Option<i64>,
    /// The producer id. Use with the producer and coordinator epochs instead of the start offset.
    #[arg(long, value_name = "ID")]
    producer_id: Option<i64>,
    /// The producer's epoch.
    #[arg(long, value_name = "EPOCH")]
    producer_epoch: Option<i16>,
    /// The coordinator's epoch.
    #[arg(long, value_name = "EPOCH", allow_negative_numbers = true)]
    coordinator_epoch: Option<i32>,
}

/// Runs the tool.
pub fn run(a: &Arguments) -> ExitCode {
    output::finish(carry_out(a).map_err(|e| e.to_string()))
}

fn carry_out(a: &Arguments) -> Result<String, AdminError> {
    let mut admin = a.servers.admin(None)?;
    admin::run(async move {
        match &a.command {
            Command::List(wanted) => {
                with_context("list transactions", list(&mut admin, wanted, a.json).await)
            }
            Command::Describe { transactional_id: id } => {
                let what = format!("describe transaction state of transactional-id `{id}`");
                with_context(&what, describe(&mut admin, id, a.json).await)
            }
            Command::DescribeProducers { partition, broker_id } => {
                let tp = partition.named();
                let on = broker_id.map_or("leader".to_owned(), |id| format!("broker {id}"));
                let found = producers_of(&mut admin, &tp, *broker_id).await;
                let found =
                    with_context(&format!("describe producers for partition {tp} on {on}"), found)?;
                Ok(table(PRODUCERS, found.iter().map(producer).collect(), a.json))
            }
            Command::FindHanging(scope) => hanging::find(&mut admin, scope, a.json).await,
            Command::Abort(wanted) => abort(&mut admin, wanted).await.map(|()| aborted()),
            Command::ForceTerminateTransaction { transactional_id: id } => {
                let what = format!("force terminate transactionalId `{id}`");
                with_context(&what, terminate(&mut admin, id).await).map(|()| aborted())
            }
        }
    })
}

fn aborted() -> String {
    output::render(String::new(), || serde_json::json!({ "aborted": true }))
}

/// The result, or what failed and why.
fn with_context<T>(what: &str, result: Result<T, AdminError>) -> Result<T, AdminError> {
    result.map_err(|e| AdminError::usage(format!("Failed to {what}: {e}.")))
}

/// The table of `rows`, or the same as JSON.
fn table<const N: usize>(heads: [&str; N], rows: Vec<[Cell; N]>, as_json: bool) -> String {
    if !as_json {
        return pretty(heads, &rows);
    }
    json(rows.iter().map(|row| object(&heads, row)).collect::<Vec<_>>())
}

impl Partition {
    fn named(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }
}

async fn list(admin: &mut Admin, a: &List, as_json: bool) -> Result<String, AdminError> {
    let request = ListTransactionsRequest {
        duration_filter: a.duration_filter,
        transactional_id_pattern: a.transactional_id_pattern.clone(),
        ..Default::default()
    };
    let mut rows = Vec::new();
    for (broker, response) in output::accept(admin.call_coordinators(&request).await?) {
        rows.extend(response.transaction_states.into_iter().map(|t| {
            [
                t.transactional_id.into(),
                broker.into(),
                t.producer_id.into(),
                t.transaction_state.into(),
            ]
        }));
    }
    Ok(table(["TransactionalId", "Coordinator", "ProducerId", "TransactionState"], rows, as_json))
}

/// The state of a transactional id, from its coordinator.
async fn state_of(admin: &mut Admin, id: &str) -> Result<DescribedTransactionState, AdminError> {
    let request = DescribeTransactionsRequest { transactional_ids: vec![id.to_owned()] };
    let response = admin.call_coordinator(KeyType::Transaction, id, &request, |r| {
        r.transaction_states.first().map_or(ErrorCode::None, |s| s.error_code)
    });
    let state = response.await?.transaction_states.into_iter().next().unwrap_or_default();
    let missing = (state.error_code == ErrorCode::TransactionalIdNotFound).then(|| {
        format!(
            "DescribeTransactions request for transactionalId `{id}` failed because the ID could \
             not be found"
        )
    });
    AdminError::check(state.error_code, missing)?;
    Ok(state)
}

async fn describe(admin: &mut Admin, id: &str, as_json: bool) -> Result<String, AdminError> {
    let state = state_of(admin, id).await?;
    let (coordinator, _) = admin.coordinator(KeyType::Transaction, id).await?;
    let now = OsClock::new().now().wall_ms;
    let begun = Some(state.transaction_start_time_ms).filter(|ms| *ms >= 0);
    let or_none = |ms: Option<i64>| ms.map_or_else(|| "None".into(), Cell::from);
    let partitions = state
        .topics
        .iter()
        .flat_map(|t| t.partitions.iter().map(|p| TopicPartition::new(t.topic.as_str(), *p)));
    let row = [
        coordinator.into(),
        id.into(),
        state.producer_id.into(),
        i32::from(state.producer_epoch).into(),
        state.transaction_state.as_str().into(),
        state.transaction_timeout_ms.into(),
        or_none(begun),
        or_none(begun.map(|ms| now - ms)),
        args::joined(partitions).into(),
    ];
    let heads = [
        "CoordinatorId",
        "TransactionalId",
        "ProducerId",
        "ProducerEpoch",
        "TransactionState",
        "TransactionTimeoutMs",
        "CurrentTransactionStartTimeMs",
        "TransactionDurationMs",
        "TopicPartitions",
    ];
    Ok(table(heads, vec![row], as_json))
}

const PRODUCERS: [&str; 6] = [
    "ProducerId",
    "ProducerEpoch",
    "LatestCoordinatorEpoch",
    "LastSequence",
    "LastTimestamp",
    "CurrentTransactionStartOffset",
];

fn producer(p: &ProducerState) -> [Cell; 6] {
    let start = Some(p.current_txn_start_offset).filter(|offset| *offset >= 0);
    [
        p.producer_id.into(),
        p.producer_epoch.into(),
        p.coordinator_epoch.into(),
        p.last_sequence.into(),
        p.last_timestamp.into(),
        start.map_or_else(|| "None".into(), Cell::from),
    ]
}

/// What the leader of `tp` remembers of producers, or the replica on `broker`.
async fn producers_of(
    admin: &mut Admin,
    tp: &TopicPartition,
    broker: Option<i32>,
) -> Result<Vec<ProducerState>, AdminError> {
    let found = producers_of_each(admin, &BTreeSet::from([tp.clone()]), broker).await?;
    Ok(found.into_values().next().unwrap_or_default())
}

/// The same for several partitions, with one request for each broker.
async fn producers_of_each(
    admin: &mut Admin,
    partitions: &BTreeSet<TopicPartition>,
    broker: Option<i32>,
) -> Result<BTreeMap<TopicPartition, Vec<ProducerState>>, AdminError> {
    let request = |partitions: &BTreeSet<TopicPartition>| {
        let topics = by_topic(partitions.iter().map(|tp| (tp, ()))).into_iter();
        let topics = topics.map(|(name, partitions)| DescribeProducersTopic {
            name: name.to_owned(),
            partition_indexes: partitions.into_iter().map(|(index, ())| index).collect(),
        });
        DescribeProducersRequest { topics: topics.collect() }
    };
    let each = |response: DescribeProducersResponse| {
        response.topics.into_iter().flat_map(|topic| {
            let named = move |index| TopicPartition::new(topic.name.as_str(), index);
            topic.partitions.into_iter().map(move |p| (named(p.partition_index), p))
        })
    };
    let Some(id) = broker else {
        let results = admin.call_leaders(partitions, request, |response| {
            each(response).map(|(tp, p)| (tp, p.error_code, p.active_producers)).collect()
        });
        return results.await?.into_iter().map(|(tp, found)| Ok((tp, found?))).collect();
    };
    let brokers = admin.describe_cluster(false).await?.brokers;
    let found = brokers.iter().find(|b| b.broker_id == id);
    let found =
        found.ok_or_else(|| AdminError::usage(format!("broker {id} is down or does not exist")))?;
    each(admin.call_node(&address(found)?, &request(partitions)).await?)
        .map(|(tp, p)| {
            AdminError::check(p.error_code, p.error_message).map(|()| (tp, p.active_producers))
        })
        .collect()
}

async fn abort(admin: &mut Admin, a: &Abort) -> Result<(), AdminError> {
    let tp = a.partition.named();
    let (producer_id, producer_epoch, coordinator_epoch) = match (a.start_offset, a.producer_id) {
        (Some(start), _) => {
            let found = producers_of(admin, &tp, None).await;
            let found =
                with_context(&format!("validate producer state for partition {tp}"), found)?;
            let open = found.into_iter().find(|p| p.current_txn_start_offset == start);
            let open = open.ok_or_else(|| {
                AdminError::usage(format!(
                    "Could not find any open transactions starting at offset {start} on partition \
                     {tp}"
                ))
            })?;
            (
                open.producer_id,
                i16::try_from(open.producer_epoch).unwrap_or(-1),
                open.coordinator_epoch,
            )
        }
        (None, Some(id)) => {
            let missing =
                |option| AdminError::usage(format!("Missing required argument --{option}"));
            let epoch = a.producer_epoch.ok_or_else(|| missing("producer-epoch"))?;
            (id, epoch, a.coordinator_epoch.ok_or_else(|| missing("coordinator-epoch"))?)
        }
        (None, None) => {
            return Err(AdminError::usage(
                "The transaction to abort must be identified either with --start-offset (for \
                 brokers on 3.0 or above) or with --producer-id, --producer-epoch, and \
                 --coordinator-epoch (for older brokers)",
            ));
        }
    };
    // A producer that never had a marker has no coordinator's epoch.
    let coordinator_epoch = coordinator_epoch.max(0);
    let request = |_: &BTreeSet<TopicPartition>| WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker {
            producer_id,
            producer_epoch,
            transaction_result: false,
            topics: vec![WritableTxnMarkerTopic {
                name: tp.topic.clone(),
                partition_indexes: vec![tp.partition],
            }],
            coordinator_epoch,
            transaction_version: 0,
        }],
    };
    let one = BTreeSet::from([tp.clone()]);
    let results = admin.call_leaders(&one, request, |response| {
        let topics = response.markers.into_iter().flat_map(|m| m.topics);
        topics.flat_map(|t| t.partitions).map(|p| (tp.clone(), p.error_code, ())).collect()
    });
    let done = results.await?.into_values().collect::<Result<(), _>>();
    with_context(
        &format!(
            "abort transaction AbortTransactionSpec(topicPartition={tp}, producerId={producer_id}, \
             producerEpoch={producer_epoch}, coordinatorEpoch={coordinator_epoch})"
        ),
        done,
    )
}

/// Ends whatever runs under `id` by a new producer in its place.
async fn terminate(admin: &mut Admin, id: &str) -> Result<(), AdminError> {
    let request = InitProducerIdRequest {
        transactional_id: Some(id.to_owned()),
        transaction_timeout_ms: 30_000,
        producer_epoch: -1,
        ..Default::default()
    };
    let response = admin.call_coordinator(KeyType::Transaction, id, &request, |r| r.error_code);
    AdminError::check(response.await?.error_code, None)
}
