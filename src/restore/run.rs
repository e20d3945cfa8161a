//! Passes a plan to the new cluster. The cluster gets the bucket's token last: until then it
//! uploads and deletes nothing, so a run that was interrupted can be repeated.

use std::collections::BTreeMap;

use prost::Message as _;
use vltava_client::admin::{
    Admin, AdminError,
    groups::Committed,
    partitions::{TopicPartition, found},
};

use super::Plan;
use crate::{
    base::Uuid,
    config::tier::URL,
    metadata::record::encode_batch,
    pb::tier::Backup,
    tier::{Tier, owner_driver::CHECK_LASTS_MS},
    wire::{
        api::metadata::MetadataRequest,
        tier::{TierRequest, action},
    },
};

/// Records in one request.
const RECORDS_MAX: usize = 1000;

fn text(e: AdminError) -> String {
    e.to_string()
}

/// Fails unless the cluster can take `plan`. Returns its id.
async fn check_cluster(admin: &mut Admin, tier: &Tier, plan: &Plan) -> Result<String, String> {
    let (states, url) = (admin.tier_states(false).await.map_err(text)?, tier.store.url(""));
    let brokers = states.len();
    for (id, state) in states {
        let state = state.map_err(|e| format!("broker {id}: {e}"))?;
        if state.url != url {
            return Err(format!("broker {id} has {URL}={}, but the backup is in {url}", state.url));
        } else if state.is_owner {
            return Err(format!(
                "this cluster already uses {url}: it is the old one, or was restored"
            ));
        }
    }
    let metadata =
        admin.ask(&MetadataRequest::default(), |_| Default::default()).await.map_err(text)?;
    let ids: BTreeMap<_, Uuid> =
        metadata.topics.iter().filter_map(|t| Some((t.name.as_ref()?, t.topic_id))).collect();
    for topic in &plan.backup.topics {
        if ids.get(&topic.name).is_some_and(|id| id.0[..] != topic.id) {
            return Err(format!(
                "this cluster has another topic {}: delete it, or use a newly formatted cluster",
                topic.name
            ));
        } else if usize::try_from(topic.replication_factor).is_ok_and(|factor| factor > brokers) {
            return Err(format!(
                "topic {} has the replication factor {}, but {brokers} brokers are running: start \
                 more, or pass --max-replication-factor {brokers}",
                topic.name, topic.replication_factor
            ));
        }
    }
    Ok(metadata.cluster_id.unwrap_or_default())
}

async fn send(manager: &mut Admin, plan: &Plan, part: Backup) -> Result<(), String> {
    let backup =
        Backup { next_producer_id: plan.backup.next_producer_id, ..part }.encode_to_vec().into();
    manager.tier(&TierRequest { action: action::RESTORE, backup }).await.map(drop).map_err(text)
}

/// Compares where the partitions start and end with the plan.
async fn verify(admin: &mut Admin, plan: &Plan) -> Result<(), String> {
    let partitions: std::collections::BTreeSet<TopicPartition> =
        plan.heads().map(|(partition, _)| partition).collect();
    let mut ask =
        async |timestamp| {
            admin.offsets(&partitions, timestamp).await.and_then(found).map_err(|e| format!(
                "the restored partitions do not respond yet ({e}): see `vltava doctor`, and run \
                 this again"
        ))
        };
    let (starts, ends) = (ask(-2).await?, ask(-1).await?);
    // Retention may have taken some since, and markers of aborts follow the end.
    let differs = |(partition, head): &(TopicPartition, &crate::metadata::tiers::Head)| {
        starts.get(partition) < Some(&head.start) || ends.get(partition) < Some(&head.end())
    };
    plan.heads().find(differs).map_or(Ok(()), |(partition, head)| {
        Err(format!(
            "{partition} should have the offsets {} to {}, but has {:?} to {:?}",
            head.start,
            head.end(),
            starts.get(&partition),
            ends.get(&partition)
        ))
    })
}

/// Restores, with at most `factor_max` replicas. `accept` sees each plan before anything is done
/// for it.
pub(crate) async fn run(
    admin: &mut Admin,
    tier: &Tier,
    factor_max: i32,
    accept: impl Fn(&Plan) -> Result<(), String>,
) -> Result<Plan, String> {
    let read = async || {
        let mut plan = Plan::read(tier).await?;
        plan.backup
            .topics
            .iter_mut()
            .for_each(|t| t.replication_factor = t.replication_factor.min(factor_max));
        accept(&plan).map(|()| plan)
    };
    let (first, mut manager) = (read().await?, admin.manager());
    let cluster_id = check_cluster(admin, tier, &first).await?;
    // An empty part fails if the cluster has been in use, or the caller lacks a permission.
    send(&mut manager, &first, Backup::default()).await?;
    let token = tier.entropy.uuid().to_string();
    let before = tier.owners().await.map_err(|e| e.to_string())?.pop();
    let owner =
        tier.claim(before.as_ref(), &cluster_id, &token).await.map_err(|e| e.to_string())?;
    if owner.is_none_or(|owner| owner.token != token) {
        return Err("another restore from this bucket is running".to_owned());
    }
    // An old cluster that still runs goes on until its next check.
    tokio::time::sleep(std::time::Duration::from_millis(CHECK_LASTS_MS.unsigned_abs())).await;
    let plan = read().await?;
    // ACLs before topics, so that no topic is open to all meanwhile.
    for records in plan.records.chunks(RECORDS_MAX) {
        send(&mut manager, &plan, Backup { records: encode_batch(records), ..Backup::default() })
            .await?;
    }
    for topic in &plan.backup.topics {
        send(&mut manager, &plan, Backup { topics: vec![topic.clone()], ..Backup::default() })
            .await?;
    }
    verify(admin, &plan).await?;
    for (group, offsets) in &plan.offsets {
        let committed = |(partition, offset): (&TopicPartition, &i64)| {
            (
                partition.clone(),
                Committed { offset: *offset, leader_epoch: None, metadata: String::new() },
            )
        };
        let done = admin.commit(group, &offsets.iter().map(committed).collect()).await;
        done.map_err(|e| format!("group {group}: {e}. Stop its consumers, and run this again"))?;
    }
    send(&mut manager, &plan, Backup { owner: token, ..Backup::default() }).await.map(|()| plan)
}
