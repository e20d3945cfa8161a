//! VltavaTier: the state of this broker's bucket and of its partitions there, the parts of a
//! restore, and the actions of `vltava bucket`.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::future::join_all;
use prost::Message as _;
use tokio::{task::spawn_blocking, time::timeout};

use super::{
    Broker, backup,
    context::{Admin, Caller},
    forward::Failure,
};
use crate::{
    backup::Service,
    base::ErrorCode,
    config::tier::{TierKeys, URL},
    metadata::{
        acls::{Operation, ResourceKind},
        tiers::Key,
    },
    pb::{controller::submit_request::Command, tier::Backup},
    replica::tiered::{
        Worker,
        driver::{TierDriver, is_gone, runs_cleanup},
        order_driver::{NEEDS_DISCARD, Order},
    },
    tier::{
        NotOwner, Tier,
        hold::MAY_BE_IN_POINTS,
        keeper_driver::{Claim, Keeper},
        ownership::{MOVED_NOTICE, has_moved},
    },
    wire::tier::{TierRequest, TierResponse, TieredTopic, action},
};

const RESTORE_TIMEOUT_MS: i32 = 20_000;
/// The console should not wait for a bucket that hangs.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Below a client's request timeout.
const ORDER_TIMEOUT: Duration = Duration::from_secs(25);

fn failed(error_code: ErrorCode, why: impl Into<Option<String>>) -> TierResponse {
    TierResponse { error_code, error_message: why.into(), ..Default::default() }
}

pub(super) async fn tier(broker: &Broker, caller: &Caller, request: TierRequest) -> TierResponse {
    let done = match (request.action, broker.replicas.tiered.tier.get()) {
        (action::STATUS | action::PROBE, _) => return status(broker, caller, &request).await,
        (action::RESTORE, _) => return restore(broker, request).await,
        (action::CLAIM, Some(tier)) => claim(broker, tier, request.execute).await,
        (action::CLEAN, Some(tier)) if request.topic.is_empty() => {
            clean_unknown_topics(broker, tier, &request).await
        }
        (action::REPAIR, Some(_)) if request.topic.is_empty() => Ok(topics_with_heads(broker)),
        (action::REPAIR | action::CLEAN, Some(_)) => Ok(order(broker, &request).await),
        (action::BACKUP_STATUS..=action::BACKUP_STEP, Some(_)) => {
            let backup = Box::pin(backup::respond(broker, request)).await;
            backup.map(|backup| TierResponse { backup, ..Default::default() })
        }
        (action::CLAIM..=action::BACKUP_STEP, None) => {
            Err(format!("Broker {} has no {URL}.", broker.node_id))
        }
        (other, _) => Err(format!("Unknown action {other}.")),
    };
    done.unwrap_or_else(|why| failed(ErrorCode::InvalidRequest, why))
}

async fn restore(broker: &Broker, request: TierRequest) -> TierResponse {
    match Backup::decode(request.backup) {
        Err(e) => failed(ErrorCode::InvalidRequest, e.to_string()),
        Ok(part) => match Admin::submit(broker, Command::Restore(part), RESTORE_TIMEOUT_MS).await {
            Ok(_) => TierResponse::default(),
            Err(Failure { code, message }) => failed(code, message),
        },
    }
}

impl Broker {
    /// The driver of its partitions in `tier`.
    #[must_use]
    pub fn tier_driver(&self, tier: &Arc<Tier>) -> TierDriver {
        let keys = TierKeys::read(|name| self.settings.layers.value(name));
        TierDriver {
            table: Arc::clone(&self.replicas),
            tier: Arc::clone(tier),
            client: self.controller.clone(),
            epoch: self.lifecycle.watch_epoch(),
            interval: Duration::from_millis(keys.interval_ms.unsigned_abs()),
            purge_delay_ms: self.settings.topic_defaults.file_delete_delay_ms,
        }
    }

    /// Its part in the ownership of `tier`.
    #[must_use]
    pub fn tier_keeper<'a>(&'a self, tier: &'a Tier) -> Keeper<'a> {
        let interval_ms = TierKeys::read(|name| self.settings.layers.value(name)).interval_ms;
        Keeper { tier, metadata: &self.controller, node: self.node_id, interval_ms }
    }
}

async fn claim(broker: &Broker, tier: &Tier, force: bool) -> Result<TierResponse, String> {
    Ok(match broker.tier_keeper(tier).claim(force).await? {
        Claim::Done(line) => {
            TierResponse { notes: vec![line], is_owner: true, ..Default::default() }
        }
        Claim::Watching => TierResponse::default(),
    })
}

/// Every topic in the bucket, whatever the caller may describe: a list that ACLs have filtered
/// would pass for all. The problems are its partitions without a leader.
fn topics_with_heads(broker: &Broker) -> TierResponse {
    let image = broker.image();
    let has_heads = |id| image.tiers().of_topic(id).next().is_some();
    let topics = image.topics().iter().filter(|topic| has_heads(topic.id)).map(|topic| {
        let leaderless = topic.iter().filter(|(_, p)| p.leader.is_none());
        let problems = leaderless.map(|(n, _)| format!("{}-{n}: it has no leader", topic.name));
        TieredTopic {
            name: topic.name.to_string(),
            problems: problems.collect(),
            ..Default::default()
        }
    });
    TierResponse { topics: topics.collect(), ..Default::default() }
}

/// Has the partitions of the topic that this broker leads carry out the request.
async fn order(broker: &Broker, request: &TierRequest) -> TierResponse {
    let (image, executes) = (broker.image(), request.execute);
    let order = match request.action {
        action::REPAIR => Order::Repair { skips: request.skip, executes },
        _ => Order::Clean { executes, discards: request.skip },
    };
    let heads =
        image.topics().id_of(&request.topic).into_iter().flat_map(|id| image.tiers().of_topic(id));
    let leads = |key: &Key| {
        image.topics().partition(key.0, key.1).is_some_and(|p| p.leader == Some(broker.node_id))
    };
    let keys: Vec<_> = heads.map(|(key, _)| *key).filter(leads).collect();
    let cleans = request.action == action::CLEAN && !keys.is_empty();
    if let Some(service) = Service::of(&broker.replicas).filter(|_| cleans)
        && let Err(why) = service.hold_for_foreign_points().await
    {
        return failed(ErrorCode::InvalidRequest, why.to_string());
    }
    let each: Vec<_> = keys
        .iter()
        .map(|key| timeout(ORDER_TIMEOUT, broker.replicas.tiered.order(*key, order)))
        .collect();
    let mut response = TierResponse::default();
    for (done, key) in join_all(each).await.into_iter().zip(keys) {
        let named = |line: String| format!("{}-{}: {line}", request.topic, key.1);
        let late = || Err("it is busy, or the bucket is slow: run this again".to_owned());
        match done.ok().and_then(Result::ok).unwrap_or_else(late) {
            Ok(outcome) => {
                response.notes.extend(outcome.notes.into_iter().map(named));
                response.problems.extend(outcome.problems.into_iter().map(named));
            }
            Err(why) => response.problems.push(named(why)),
        }
    }
    if let Some(id) =
        image.topics().id_of(&request.topic).filter(|_| request.action == action::REPAIR)
    {
        let table = Arc::clone(&broker.replicas);
        let defects = spawn_blocking(move || table.followers_defects(id)).await;
        response.problems.extend(defects.unwrap_or_default());
    }
    response
}

/// The partitions that have lists in the bucket, but no head.
async fn headless(broker: &Broker, tier: &Tier) -> Result<BTreeSet<Key>, String> {
    let mut keys = tier.listed_partitions().await.map_err(|e| e.to_string())?;
    let image = broker.image();
    keys.retain(|key| !image.tiers().heads().contains_key(key));
    Ok(keys)
}

async fn clean_unknown_topics(
    broker: &Broker,
    tier: &Arc<Tier>,
    request: &TierRequest,
) -> Result<TierResponse, String> {
    let TierRequest { execute: executes, skip: discards, .. } = *request;
    let (mut response, host) = (TierResponse::default(), broker.tier_driver(tier));
    if !runs_cleanup(&broker.image(), broker.node_id) {
        return Ok(response);
    }
    tier.check_deleter(broker.image().tiers()).await.map_err(|e| e.to_string())?;
    let mut keys = headless(broker, tier).await?;
    keys.retain(|key| is_gone(&broker.image(), *key));
    if let Some(service) = Service::of(&broker.replicas) {
        let is_held = service.hold_for_foreign_points().await.map_err(|e| e.to_string())?;
        if is_held && !std::mem::take(&mut keys).is_empty() {
            response.problems.push(format!("the bucket stays as it is: {MAY_BE_IN_POINTS}"));
        }
        response.notes.extend(service.clean_superseded(executes).await?);
    }
    let is_refused = !discards && !keys.is_empty();
    for key in keys {
        match (Worker { host: &host, tier, key }).clean_unknown(executes && discards).await {
            Ok(line) => response.notes.push(line),
            Err(why) => response.problems.push(format!("topic id {}: {why}", key.0)),
        }
    }
    if is_refused {
        let lines = if executes { &mut response.problems } else { &mut response.notes };
        lines.push(NEEDS_DISCARD.to_owned());
    }
    Ok(response)
}

/// Reports the topics that are in the bucket although the metadata does not say so.
async fn report_headless(
    broker: &Broker,
    caller: &Caller,
    tier: &Tier,
    response: &mut TierResponse,
) -> Result<(), String> {
    let ids: BTreeSet<_> = headless(broker, tier).await?.into_iter().map(|key| key.0).collect();
    let image = broker.image();
    let live = ids.iter().filter_map(|id| image.topics().by_id(*id));
    let live = live.filter(|t| caller.may(Operation::Describe, ResourceKind::Topic, &t.name));
    response.problems.extend(live.map(|topic| {
        format!(
            "it has records of topic {} that the cluster does not serve: set \
             remote.storage.enable=true and the retention that the topic had",
            topic.name
        )
    }));
    let unknown = ids.iter().filter(|id| is_gone(&image, (**id, 0))).count();
    response.notes.extend((unknown > 0).then(|| {
        format!(
            "the bucket has objects of {unknown} topics that this cluster does not know. They stay \
             until `vltava bucket clean` removes them"
        )
    }));
    Ok(())
}

/// Fills in what concerns the bucket as a whole. Fails with what keeps this broker from using it.
async fn check(
    broker: &Broker,
    caller: &Caller,
    (tier, request): (&Tier, &TierRequest),
    response: &mut TierResponse,
) -> Result<(), String> {
    let (image, probes) = (broker.image(), request.action == action::PROBE);
    if tier.is_read_only() {
        return if probes {
            tier.newest_backup().await.map(drop).map_err(|e| e.to_string())
        } else {
            Ok(())
        };
    }
    let owned = match tier.check_owner(image.tiers()).await {
        Ok(()) => Ok(()),
        Err(waiting @ NotOwner::Waiting) => {
            response.notes.push(waiting.to_string());
            Ok(())
        }
        Err(NotOwner::Denied(why)) => Err(why),
    };
    response.is_owner = owned.is_ok() && image.tiers().owner().is_some();
    let nonce = &request.nonce;
    if probes && !nonce.is_empty() && !request.execute {
        // Before the owner: a broker with another store lacks the owner object too.
        tier.nonce_problem(nonce).await.map_err(|e| e.to_string())?.map_or(Ok(()), Err)?;
    }
    owned?;
    if probes && request.execute {
        response.notes.extend(tier.write_nonce(nonce).await.map_err(|e| e.to_string())?);
        response.has_written = true;
        response.problems.extend(has_moved(image.tiers()).then(|| MOVED_NOTICE.to_owned()));
        report_headless(broker, caller, tier, response).await?;
    } else if probes {
        tier.probe().await.map_err(|e| e.to_string())?;
    }
    Ok(())
}

async fn status(broker: &Broker, caller: &Caller, request: &TierRequest) -> TierResponse {
    let (table, image, mut response) =
        (Arc::clone(&broker.replicas), broker.image(), TierResponse::default());
    if let Some(tier) = table.tiered.tier.get() {
        let late =
            |_| Err(format!("{} has not responded within {CHECK_TIMEOUT:?}", tier.store.url("")));
        let checked = check(broker, caller, (tier, request), &mut response);
        let checked = timeout(CHECK_TIMEOUT, Box::pin(checked)).await.unwrap_or_else(late);
        let round = || tier.round_failures.lock().iter().flatten().next().cloned();
        response.problem =
            checked.err().or_else(|| tier.read_failure()).or_else(round).unwrap_or_default();
        (response.url, response.is_read_only) = (tier.store.url(""), tier.is_read_only());
        response.backup_age_ms = tier.backup_age_ms.load(Ordering::Relaxed);
        response.backup = backup::status_for(broker, caller, request).await;
    }
    let read = move || (table.tier_status_with_defects(&image), table.restore_defects(&image));
    let (topics, mut defects) = spawn_blocking(read).await.unwrap_or_default();
    let signed = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
    let seen = topics
        .into_iter()
        .filter(|(name, _)| caller.may(Operation::Describe, ResourceKind::Topic, name));
    response.topics.extend(seen.map(|(name, (t, bad_objects))| TieredTopic {
        name: name.to_string(),
        local_bytes: signed(t.local_bytes),
        remote_bytes: signed(t.remote_bytes),
        remote_segments: signed(t.remote_segments),
        lag_bytes: signed(t.lag_bytes),
        lag_segments: signed(t.lag_segments),
        lag_seconds: signed(t.lag_seconds),
        problems: t.problems,
        defects: Some(bad_objects),
        unsaved_ms: signed(t.unsaved_ms),
        unknown_objects: signed(t.unknown_objects),
        restore_defect: defects.remove(&name).unwrap_or_default(),
    }));
    response
}
