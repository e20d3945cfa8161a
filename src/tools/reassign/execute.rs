//! `--execute` and `--cancel`: moves begin, and are taken back.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tokio::time::Instant;

use super::{
    super::{
        admin::{
            Admin, AdminError,
            partitions::{TopicPartition, address, by_topic},
        },
        args,
        output::{note, print},
    },
    Arguments, moves,
    plan::Plan,
    replicas::{self, Replica},
    throttles,
};
use crate::{
    base::ErrorCode,
    wire::api::{
        cluster::{AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest},
        partitions::{
            AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
        },
    },
    wire::manage::{ManageRequest, action},
};

/// Moves between directories begin within this time, if no other was given.
const DIRS_TIMEOUT_MS: u64 = 10_000;
const AGAIN: Duration = Duration::from_millis(100);

/// Starts to make it as `wanted` says.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn execute(
    admin: &mut Admin,
    a: &Arguments,
    wanted: Plan,
) -> Result<(), AdminError> {
    let under_way = moves(admin).await?;
    if !under_way.is_empty() && !a.additional {
        return Err(AdminError::usage(
            "Cannot execute because there is an existing partition assignment.  Use --additional \
             to override this and create a new partition assignment in addition to the existing \
             one. The --additional flag can also be used to change the throttle by resubmitting \
             the current reassignment.",
        ));
    }
    let known: BTreeSet<i32> =
        admin.describe_cluster(false).await?.brokers.iter().map(|b| b.broker_id).collect();
    if let Some(id) = wanted.replicas.values().flatten().find(|id| !known.contains(id)) {
        return Err(AdminError::usage(format!("Error: Unknown broker id {id}")));
    }
    let names = wanted.replicas.keys().map(|tp| tp.topic.as_str()).collect();
    let mut current = replicas::current(admin, &names).await?;
    current.retain(|tp, _| wanted.replicas.contains_key(tp));
    let missing: Vec<_> = wanted.replicas.keys().filter(|tp| !current.contains_key(tp)).collect();
    if !missing.is_empty() {
        let missing: Vec<String> = missing.iter().map(ToString::to_string).collect();
        let text = Some(format!("Unable to find partition: {}", missing.join(", ")));
        return AdminError::check(ErrorCode::UnknownTopicOrPartition, text);
    }
    let dirs = replicas::dirs(admin, &current).await?;
    let dirs = dirs.into_iter().filter_map(|(r, dirs)| Some((r, dirs.current?))).collect();
    let old = Plan { replicas: current.clone(), dirs };
    _ = print(&format!(
        "Current partition replica assignment\n\n{}\n\nSave this to use as the \
         --reassignment-json-file option during rollback\n",
        old.text()
    ));
    if a.throttle.is_some() || a.replica_alter_log_dirs_throttle.is_some() {
        _ = print(
            "Warning: You must run --verify periodically, until the reassignment completes, to \
             ensure the throttle is removed.\n",
        );
    }
    if let Some(rate) = a.throttle {
        throttles::between_brokers(admin, rate, &under_way, &wanted.replicas, &current).await?;
    }
    if let Some(rate) = a.replica_alter_log_dirs_throttle {
        let brokers = wanted.dirs.keys().map(|r| r.broker).collect();
        throttles::between_dirs(admin, rate, &brokers).await?;
    }
    let all = wanted.replicas.iter().map(|(tp, ids)| (tp, Some(ids.clone())));
    let errors = alter(admin, all, !a.disallow_replication_factor_change).await?;
    if !errors.is_empty() {
        let text = format!("Error reassigning partition(s):\n{}", errors.join("\n"));
        return Err(AdminError::usage(text));
    }
    let s = if wanted.replicas.len() == 1 { "" } else { "s" };
    let names = args::joined(wanted.replicas.keys());
    _ = print(&format!("Successfully started partition reassignment{s} for {names}\n"));
    move_dirs(admin, wanted.dirs, a.timeout).await
}

/// Takes the moves of `wanted` back that are under way.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn cancel(
    admin: &mut Admin,
    a: &Arguments,
    wanted: &Plan,
) -> Result<(), AdminError> {
    let mut active = moves(admin).await?;
    active.retain(|tp, _| wanted.replicas.contains_key(tp));
    let s = if active.len() == 1 { "" } else { "s" };
    if active.is_empty() {
        _ = print("None of the specified partition reassignments are active.\n");
    } else {
        let errors = match a.allow_data_loss {
            true => abort(admin, active.keys()).await?,
            false => alter(admin, active.keys().map(|tp| (tp, None)), true).await?,
        };
        if !errors.is_empty() {
            return Err(AdminError::usage(format!(
                "Error cancelling partition reassignment{s} for:\n{}",
                errors.join("\n")
            )));
        }
        let names = args::joined(active.keys());
        _ = print(&format!("Successfully cancelled partition reassignment{s} for: {names}\n"));

        let mut left = moves(admin).await?;
        left.retain(|tp, _| active.contains_key(tp));
        if !left.is_empty() {
            note(&format!(
                "The new replicas of {} stay until an original replica has been read back. If \
                 --list keeps showing them, the leader's log says why.",
                args::joined(left.keys())
            ));
        }
    }
    let dirs = match wanted.dirs.is_empty() {
        true => BTreeMap::new(),
        false => replicas::dirs(admin, &wanted.replicas).await?,
    };
    // Back to where they are.
    let moving =
        dirs.into_iter().filter(|(r, dirs)| dirs.future.is_some() && wanted.dirs.contains_key(r));
    let moving: BTreeMap<Replica, String> =
        moving.filter_map(|(r, dirs)| Some((r, dirs.current?))).collect();
    if moving.is_empty() {
        // Kafka has no end of a line here.
        _ = print("None of the specified partition moves are active.");
    }
    move_dirs(admin, moving, a.timeout).await?;
    if !a.preserve_throttles {
        throttles::clear(admin, &wanted.replicas).await?;
    }
    Ok(())
}

/// Cancels reassignments without a read-back. Returns a line for each that is rejected.
async fn abort<'a>(
    admin: &Admin,
    partitions: impl Iterator<Item = &'a TopicPartition>,
) -> Result<Vec<String>, AdminError> {
    let mut manager = admin.manager();
    let mut errors = Vec::new();
    for tp in partitions {
        let request = ManageRequest {
            action: action::ABORT_MOVE,
            name: tp.topic.clone(),
            node: tp.partition,
            ..Default::default()
        };
        match manager.manage(&request).await {
            Ok(_) => {}
            Err(e @ AdminError::Rejected { .. }) => errors.push(format!("{tp}: {e}")),
            Err(e) => return Err(e),
        }
    }
    Ok(errors)
}

/// Gives partitions new replicas, or takes that back; a line for each that is refused.
async fn alter<'a>(
    admin: &mut Admin,
    partitions: impl Iterator<Item = (&'a TopicPartition, Option<Vec<i32>>)>,
    allow_replication_factor_change: bool,
) -> Result<Vec<String>, AdminError> {
    let partition =
        |(partition_index, replicas)| ReassignablePartition { partition_index, replicas };
    let topics = by_topic(partitions).into_iter().map(|(name, list)| ReassignableTopic {
        name: name.to_owned(),
        partitions: list.into_iter().map(partition).collect(),
    });
    let request = AlterPartitionReassignmentsRequest {
        allow_replication_factor_change,
        topics: topics.collect(),
        ..Default::default()
    };
    let response = admin.call(&request, |r| r.error_code).await?;
    AdminError::check(response.error_code, response.error_message)?;
    let mut errors = Vec::new();
    for topic in response.responses {
        for p in topic.partitions {
            let tp = TopicPartition::new(topic.name.as_str(), p.partition_index);
            let result = AdminError::check(p.error_code, p.error_message);
            errors.extend(result.err().map(|e| format!("{tp}: {e}")));
        }
    }
    Ok(errors)
}

/// Has replicas move to other directories. A broker that does not have a replica yet is retried.
async fn move_dirs(
    admin: &mut Admin,
    mut left: BTreeMap<Replica, String>,
    timeout_ms: Option<u64>,
) -> Result<(), AdminError> {
    let deadline = Instant::now() + Duration::from_millis(timeout_ms.unwrap_or(DIRS_TIMEOUT_MS));
    while !left.is_empty() {
        let brokers = admin.describe_cluster(false).await?.brokers;
        for (replica, dir) in left.clone() {
            let Some(broker) = brokers.iter().find(|b| b.broker_id == replica.broker) else {
                continue;
            };
            let topic = AlterReplicaLogDirTopic {
                name: replica.tp.topic.clone(),
                partitions: vec![replica.tp.partition],
            };
            let dirs = vec![AlterReplicaLogDir { path: dir.clone(), topics: vec![topic] }];
            let request = AlterReplicaLogDirsRequest { dirs };
            let response = admin.call_node(&address(broker)?, &request).await?;
            let first = response.results.iter().flat_map(|t| &t.partitions).next();
            match first.map_or(ErrorCode::None, |p| p.error_code) {
                ErrorCode::None => {
                    let (tp, id) = (&replica.tp, replica.broker);
                    // The space at the end is Kafka's.
                    _ = print(&format!(
                        "Successfully started moving log directory to {dir} for replica {tp} with \
                         broker {id} \n"
                    ));
                    left.remove(&replica);
                }
                ErrorCode::ReplicaNotAvailable => {}
                code => {
                    let why = AdminError::Rejected { code, message: None };
                    let text = format!("Error: Failed to alter dir for {replica}: {why}");
                    return Err(AdminError::Usage(text));
                }
            }
        }
        if !left.is_empty() {
            if Instant::now() >= deadline {
                let (s, all) = (if left.len() == 1 { "" } else { "s" }, args::joined(left.keys()));
                let text =
                    format!("Timed out before log directory move{s} could be started for: {all}");
                return Err(AdminError::Usage(text));
            }
            tokio::time::sleep(AGAIN).await;
        }
    }
    Ok(())
}
