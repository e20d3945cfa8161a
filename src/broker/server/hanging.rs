//! Finds hanging transactions: those that are open in a partition that this broker leads, and that no
//! coordinator will end. `read_committed` consumers stop at them.
//!
//! Age proves nothing: a legal transaction may be open for `transaction.max.timeout.ms`, and a hanging
//! one blocks from its first second. So the coordinators are queried. A partition does not know the
//! transactional id, so all of them are.
//!
//! Invariants:
//! - A transaction hangs only if every partition of `__transaction_state` was searched. Otherwise its
//!   state is unknown.
//! - It was open before and after that search. A coordinator forgets a partition only once that has
//!   the marker, so one that ended meanwhile is not reported.
//! - Mirror topics are skipped: their coordinators are in the source cluster.
//!
//! Kafka's ListTransactions would not do: it leaves out, without an error, what ACLs hide and what a
//! coordinator has not loaded.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use futures::future::join_all;
use tokio::time::sleep;

use super::{context::Broker, node_report, txn_verifier::TXN_TOPIC};
use crate::{
    base::{ErrorCode, NodeId, Offset, PartitionId, Uuid},
    metadata::{Image, features::RECORDS_VERSION},
    replica::table::ReplicaTable,
    sched::pool::TRANSACTION_SCANS,
    wire::scrub::{AwaitedMarker, HangingTransaction, ScrubRequest, ScrubResponse, action},
};

/// The background search queries only transactions that stay open for so long.
const INTERVAL: Duration = Duration::from_secs(5);
/// So many transactions are named in a warning.
const NAMED_MAX: usize = 5;

/// The result of a search.
#[derive(Debug, Clone, Default)]
pub(super) struct Search {
    /// Each is certain.
    pub(super) found: Vec<HangingTransaction>,
    /// Why there may be more.
    pub(super) unknown: Option<String>,
}

/// Of the background search.
pub(super) type LastSearch = Mutex<Search>;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct OpenTransaction {
    topic: Arc<str>,
    topic_id: Uuid,
    partition: PartitionId,
    first_offset: Offset,
    producer_id: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// Loads the logs that were not used since a clean shutdown.
    All,
    /// Only partitions that are known to hold consumers back. Needs no I/O.
    Blocked,
}

#[derive(Debug, Default)]
struct Scan {
    open: BTreeSet<OpenTransaction>,
    /// Why a partition is missing.
    unknown: Option<String>,
}

/// What the background search found last, for `/healthz`; `None` if it is sure that none hangs.
#[must_use]
pub fn warning(broker: &Broker) -> Option<String> {
    let search = broker.verifier.hanging.lock().unwrap_or_else(PoisonError::into_inner).clone();
    if search.found.is_empty() {
        return search.unknown.map(|why| format!("unknown whether any hangs: {why}"));
    }

    let place = |txn: &HangingTransaction| {
        format!("{}-{} at offset {}", txn.topic, txn.partition, txn.first_offset)
    };
    let places: Vec<_> = search.found.iter().take(NAMED_MAX).map(place).collect();
    Some(format!(
        "warning: hanging transactions block read_committed consumers: {} ({}); for each, {}",
        search.found.len(),
        places.join(", "),
        HangingTransaction::FIX
    ))
}

/// Searches in the background until the task is dropped.
pub async fn watch(broker: Arc<Broker>) {
    let mut before = BTreeSet::new();
    loop {
        sleep(INTERVAL).await;
        let now = scan(&broker, Scope::Blocked).await;
        let lasting = now.open.intersection(&before).cloned().collect();
        before = now.open;

        let search = judge(&broker, Scan { open: lasting, unknown: now.unknown }).await;
        *broker.verifier.hanging.lock().unwrap_or_else(PoisonError::into_inner) = search;
    }
}

/// Searches every partition that this broker leads.
pub(super) async fn search_all(broker: &Broker) -> Search {
    judge(broker, scan(broker, Scope::All).await).await
}

async fn scan(broker: &Broker, scope: Scope) -> Scan {
    let table = Arc::clone(&broker.replicas);
    let scanned = TRANSACTION_SCANS.run(move || scan_table(&table, scope));
    scanned.await.unwrap_or_else(|e| Scan { unknown: Some(e.to_string()), ..Scan::default() })
}

fn scan_table(table: &ReplicaTable, scope: Scope) -> Scan {
    let now = table.clock.now();
    let mut scan = Scan::default();
    for slot in table.stored() {
        let Some(status) = slot.try_status(now) else {
            scan.unknown = Some(format!("the log directory of {} is stalled", slot.id()));
            continue;
        };
        let is_blocked = status.last_stable.is_some_and(|at| at < status.high_watermark);
        let is_own = status.led.is_some() && status.behind.is_none();
        if !is_own || (scope == Scope::Blocked && !is_blocked) {
            continue;
        }

        let open = slot.producers(now, |producer_id, producer| {
            producer.txn_first_offset.map(|first_offset| OpenTransaction {
                topic: Arc::clone(&slot.topic),
                topic_id: slot.topic_id,
                partition: slot.partition,
                first_offset,
                producer_id,
            })
        });
        match open {
            Ok(open) => scan.open.extend(open.into_iter().flatten()),
            Err(e) => scan.unknown = Some(format!("failed to read {}: {}", slot.id(), e.code)),
        }
    }
    scan
}

async fn judge(broker: &Broker, Scan { mut open, unknown }: Scan) -> Search {
    if open.is_empty() {
        return Search { found: Vec::new(), unknown };
    }

    let image = broker.image();
    let producers: BTreeSet<_> = open.iter().map(|txn| txn.producer_id).collect();
    let awaited = match call_coordinators(broker, &image, Vec::from_iter(producers)).await {
        Ok(awaited) => awaited,
        Err(why) => return Search { found: Vec::new(), unknown: Some(why) },
    };
    let awaited = by_topic_id(&image, &awaited);
    open.retain(|txn| !awaited.contains(&(txn.producer_id, txn.topic_id, txn.partition)));
    if open.is_empty() {
        return Search { found: Vec::new(), unknown };
    }

    // Their logs are loaded by now. One that is still above the high watermark blocks nobody yet.
    let still = scan(broker, Scope::Blocked).await;
    let found = open.intersection(&still.open).map(|txn| HangingTransaction {
        topic: txn.topic.to_string(),
        partition: txn.partition,
        first_offset: txn.first_offset,
    });
    Search { found: found.collect(), unknown: unknown.or(still.unknown) }
}

/// Producer id, topic id and partition of each marker. A coordinator can know an undeleted topic by
/// its former name.
fn by_topic_id(image: &Image, markers: &[AwaitedMarker]) -> BTreeSet<(i64, Uuid, PartitionId)> {
    let mut all = BTreeSet::new();
    for marker in markers {
        let name: Arc<str> = marker.topic.as_str().into();
        let former = image.management().kept_markers().formerly(&name).map(|(id, _)| id);
        let ids = former.chain(image.topics().id_of(&name));
        all.extend(ids.map(|id| (marker.producer_id, id, marker.partition)));
    }
    all
}

async fn call_coordinators(
    broker: &Broker,
    image: &Image,
    producer_ids: Vec<i64>,
) -> Result<Vec<AwaitedMarker>, String> {
    let Some(topic) = image.topics().by_name(TXN_TOPIC) else { return Ok(Vec::new()) };
    let leaders: BTreeSet<_> = topic.iter().filter_map(|(_, p)| p.leader).collect();
    let request = ScrubRequest { action: action::TRANSACTIONS, producer_ids, ..Default::default() };
    let calls: Vec<_> = leaders.iter().map(|id| query(broker, image, *id, &request)).collect();

    let mut searched = BTreeSet::<PartitionId>::new();
    let mut awaited = Vec::new();
    for (id, response) in leaders.iter().zip(join_all(calls).await) {
        let response = response.map_err(|why| format!("the coordinator on broker {id}: {why}"))?;
        searched.extend(response.coordinated);
        awaited.extend(response.awaited_markers);
    }

    match (0..topic.partition_count()).find(|partition| !searched.contains(partition)) {
        Some(partition) => Err(format!("{TXN_TOPIC}-{partition} has no coordinator")),
        None => Ok(awaited),
    }
}

async fn query(
    broker: &Broker,
    image: &Image,
    id: NodeId,
    request: &ScrubRequest,
) -> Result<ScrubResponse, String> {
    let peer = image.brokers().get(id).ok_or("it is not registered")?;
    let response = if id == broker.node_id {
        awaited_markers(broker, &request.producer_ids)
    } else if peer.features.contains_key(RECORDS_VERSION) {
        node_report::call(broker, peer, request).await.map_err(|e| e.to_string())?
    } else {
        return Err("it runs Apache Kafka".to_owned());
    };

    match response.error_code {
        ErrorCode::None => Ok(response),
        code => Err(response.error_message.unwrap_or_else(|| code.to_string())),
    }
}

/// The coordinator's side: responds to [`action::TRANSACTIONS`].
pub(super) fn awaited_markers(broker: &Broker, producer_ids: &[i64]) -> ScrubResponse {
    let producers: BTreeSet<_> = producer_ids.iter().collect();
    let mut response = ScrubResponse::default();
    for partition in broker.transactions.served() {
        // Under one lock, so that a shard counts as searched only if all of it was.
        let searched = broker.transactions.inspect(partition, |shard| {
            let listed = shard.list(|txn| producers.contains(&txn.producer_id));
            listed.iter().filter_map(|txn| shard.describe(&txn.id)).collect::<Vec<_>>()
        });
        let Ok(transactions) = searched else { continue };

        response.coordinated.push(partition);
        for txn in transactions {
            let producer_id = txn.producer.id;
            response.awaited_markers.extend(txn.partitions.into_iter().map(
                |(topic, partition)| AwaitedMarker {
                    producer_id,
                    topic: topic.to_string(),
                    partition,
                },
            ));
        }
    }
    response
}
