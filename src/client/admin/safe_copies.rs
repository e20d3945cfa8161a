//! Which replicas of a partition are safe copies: they have every record up to the leader's log end
//! at the time of the query, and have synced them. A tool that says "safe" or "done" checks here,
//! since the ISR and the high watermark prove neither.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use tokio::{task::JoinSet, time::Instant};

use super::{Admin, AdminError, log_ends, partitions::address};
use crate::{
    base::{ErrorCode, Uuid},
    wire::{
        api::metadata::DescribeClusterBroker,
        frame::ApiKey,
        safe_copy::{REPLICAS_MAX, SyncReplica, SyncRequest, SyncResult},
    },
};

/// The pause before replicas that are behind are queried again.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The replicas of one partition that are to be checked.
#[derive(Debug, Clone)]
pub struct Replicas {
    pub topic_id: Uuid,
    pub partition: i32,
    /// Negative if there is none.
    pub leader: i32,
    /// The leader is synced only if it is among them.
    pub brokers: Vec<i32>,
}

/// What is known of one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CopyState {
    Safe,
    /// It reaches the leader's log end, but its broker cannot sync on request. Never safe.
    Unsynced,
    /// It lacks so many offsets; 0 if it has other records in their place.
    Behind(i64),
    /// It could not be checked, and why.
    Unknown(String),
}

/// Reads as the end of a sentence about a broker.
impl fmt::Display for CopyState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Safe => f.write_str("has a safe copy"),
            Self::Unsynced => f.write_str("runs Apache Kafka, and cannot confirm a sync"),
            Self::Behind(0) => f.write_str("has a log that differs from the leader's"),
            Self::Behind(offsets) => write!(f, "lacks the leader's last {offsets} offsets"),
            Self::Unknown(why) => write!(f, "cannot confirm its copy: {why}"),
        }
    }
}

/// The replicas of one partition, compared with its leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Copies {
    /// The leader's, when it was queried.
    pub log_end: i64,
    pub high_watermark: i64,
    /// Has every broker that was requested.
    pub by_broker: BTreeMap<i32, CopyState>,
}

impl Copies {
    pub fn safe(&self) -> usize {
        self.by_broker.values().filter(|state| **state == CopyState::Safe).count()
    }
}

/// Checks `partitions`, and gives replicas that are behind `wait` to catch up. Returns a result for
/// each, in their order: an error says why the leader's log end is unknown.
pub async fn check(
    admin: &Admin,
    nodes: &[DescribeClusterBroker],
    partitions: &[Replicas],
    wait: Duration,
) -> Vec<Result<Copies, String>> {
    let mut brokers = Brokers { admin, nodes, clients: BTreeMap::new(), older: BTreeSet::new() };
    let describe = |p: &Replicas| SyncReplica {
        topic_id: p.topic_id,
        partition: p.partition,
        ..SyncReplica::default()
    };
    let of_leaders =
        brokers.call(partitions.iter().map(|p| (p.leader, describe(p))).collect()).await;

    let mut all = Vec::with_capacity(partitions.len());
    let mut open = Vec::new();
    for (at, (p, result)) in partitions.iter().zip(of_leaders).enumerate() {
        all.push(of_leader(p.leader, result).map(|leader| {
            let replica = SyncReplica {
                log_end: leader.log_end,
                last_epoch: leader.last_epoch,
                ..describe(p)
            };
            open.extend(p.brokers.iter().map(|broker| (at, *broker, replica.clone())));
            Copies {
                log_end: leader.log_end,
                high_watermark: leader.high_watermark,
                by_broker: BTreeMap::new(),
            }
        }));
    }

    let deadline = Instant::now() + wait;
    loop {
        let requested = open.iter().map(|(_, id, replica)| (*id, replica.clone())).collect();
        let results = brokers.call(requested).await;
        let mut behind = Vec::new();
        for ((at, broker, replica), result) in open.into_iter().zip(results) {
            let state = state_of(&replica, result, brokers.older.contains(&broker));
            if matches!(state, CopyState::Behind(_)) {
                behind.push((at, broker, replica));
            }
            if let Ok(copies) = &mut all[at] {
                copies.by_broker.insert(broker, state);
            }
        }

        if behind.is_empty() || Instant::now() >= deadline {
            return all;
        }
        open = behind;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn of_leader(leader: i32, result: Result<SyncResult, String>) -> Result<SyncResult, String> {
    match result {
        _ if leader < 0 => Err("it has no leader".to_owned()),
        Ok(result) if result.is_leader => Ok(result),
        Ok(_) => Err(format!("its leader has just changed from broker {leader}")),
        Err(why) => Err(format!("its leader, broker {leader}, cannot report its log end: {why}")),
    }
}

fn state_of(
    requested: &SyncReplica,
    result: Result<SyncResult, String>,
    is_older: bool,
) -> CopyState {
    match result {
        Ok(result) if result.is_safe => CopyState::Safe,
        Ok(result) if is_older && result.log_end >= requested.log_end => CopyState::Unsynced,
        Ok(result) => CopyState::Behind(requested.log_end.saturating_sub(result.log_end).max(0)),
        Err(why) => CopyState::Unknown(why),
    }
}

/// Connections to the brokers. One that has failed is not tried again, so its timeout is paid once.
struct Brokers<'a> {
    admin: &'a Admin,
    nodes: &'a [DescribeClusterBroker],
    clients: BTreeMap<i32, Result<Admin, String>>,
    /// Those without VltavaSync.
    older: BTreeSet<i32>,
}

impl Brokers<'_> {
    /// Sends each replica to its broker, to all brokers in parallel. The results keep the order.
    async fn call(&mut self, replicas: Vec<(i32, SyncReplica)>) -> Vec<Result<SyncResult, String>> {
        let mut by_broker: BTreeMap<i32, (Vec<usize>, Vec<SyncReplica>)> = BTreeMap::new();
        for (at, (broker, replica)) in replicas.into_iter().enumerate() {
            let (positions, replicas) = by_broker.entry(broker).or_default();
            positions.push(at);
            replicas.push(replica);
        }

        let mut calls = JoinSet::new();
        for (broker, (positions, replicas)) in by_broker {
            let client = self.clients.remove(&broker).unwrap_or_else(|| self.connect(broker));
            calls.spawn(async move { (broker, positions, call(client, replicas).await) });
        }

        let mut all = BTreeMap::new();
        for (broker, positions, done) in calls.join_all().await {
            let client = match done {
                Ok((client, results)) => {
                    self.older.extend((!client.serves(ApiKey::VltavaSync)).then_some(broker));
                    all.extend(positions.into_iter().zip(results.into_iter().map(checked)));
                    Ok(client)
                }
                Err(why) => {
                    all.extend(positions.into_iter().map(|at| (at, Err(why.clone()))));
                    Err(why)
                }
            };
            self.clients.insert(broker, client);
        }
        all.into_values().collect()
    }

    fn connect(&self, broker: i32) -> Result<Admin, String> {
        let node = self.nodes.iter().find(|node| node.broker_id == broker && !node.is_fenced);
        let at = address(node.ok_or("it is down")?).map_err(|e| e.to_string())?;
        Ok(self.admin.sync_client(at))
    }
}

async fn call(
    client: Result<Admin, String>,
    replicas: Vec<SyncReplica>,
) -> Result<(Admin, Vec<SyncResult>), String> {
    let mut client = client?;
    let mut results = Vec::with_capacity(replicas.len());
    for chunk in replicas.chunks(REPLICAS_MAX) {
        let request = SyncRequest { replicas: chunk.to_vec() };
        let response = match client.call(&request, |_| ErrorCode::None).await {
            Err(AdminError::Unsupported(_)) => {
                let results = log_ends::describe(&mut client, &replicas).await.map_err(explain)?;
                return Ok((client, results));
            }
            other => other.map_err(explain)?,
        };
        AdminError::check(response.error_code, response.error_message).map_err(explain)?;
        if response.replicas.len() != chunk.len() {
            return Err("its response does not match the request".to_owned());
        }
        results.extend(response.replicas);
    }
    Ok((client, results))
}

fn checked(result: SyncResult) -> Result<SyncResult, String> {
    match result.error_code {
        ErrorCode::None => Ok(result),
        ErrorCode::CorruptMessage => Err("its log is corrupt (see `vltava scrub`)".to_owned()),
        ErrorCode::KafkaStorageError => Err("its log directory is stalled or offline".to_owned()),
        ErrorCode::ReplicaNotAvailable => Err("it has no such replica".to_owned()),
        other => Err(other.to_string()),
    }
}

fn explain(error: AdminError) -> String {
    match error {
        AdminError::NoNode { last, .. } => format!("it is unreachable: {last}"),
        other => other.to_string(),
    }
}
