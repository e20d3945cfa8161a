//! Passes a plan to the cluster. Without points, the cluster gets the bucket's token last: until
//! then it uploads and deletes nothing, so a run that was interrupted can be repeated.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use prost::Message as _;
use tokio::time::{Instant, sleep};
use vltava_client::admin::{
    Admin, AdminError,
    groups::Committed,
    partitions::{TopicPartition, found},
    scram, share_groups,
};
use vltava_mirror::durability;

use super::{
    Choices, Plan, PointChoice, Problem, Risk, Target, access, advice, destination, watch,
};
use crate::{
    base::Uuid,
    config::tier::{READ_ONLY, URL},
    metadata::{
        Record,
        backup::{Restore, Stage},
        record::encode_batch,
    },
    pb::{
        backup::{Selection, Status, change},
        tier::Backup,
    },
    tier::{Tier, owner_driver::CHECK_LASTS_MS, ownership::Liveness},
    tools::output,
    wire::{
        api::metadata::MetadataRequest,
        tier::{TierRequest, action},
    },
};

/// Records in one request.
const RECORDS_MAX: usize = 1000;
const PROBLEMS_MAX: usize = 10;
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Backups are copied into the replicas no slower than this.
const DOWNLOAD_BYTES_PER_SECOND: u64 = 2 << 20;
const DEFECT_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The options of `vltava restore run`.
#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) replication_factor_max: i32,
    pub(crate) ignores_problems: bool,
    pub(crate) keeps_expired: bool,
    /// `--force`: the bucket is taken from an owner that runs.
    pub(crate) forces: bool,
    pub(crate) choices: Choices,
}

impl Options {
    /// Whether the brokers go on without objects that are missing or corrupt.
    fn skips_defects(&self) -> bool {
        self.ignores_problems || self.choices.accepted.contains(&Risk::MissingRecords)
    }
}

fn text(e: AdminError) -> String {
    e.to_string()
}

/// Fails unless the cluster can take `plan`. Returns its id, and the names of its topics.
async fn check_cluster(
    admin: &mut Admin,
    tier: &Tier,
    plan: &Plan,
    is_whole: bool,
) -> Result<(String, Vec<String>), String> {
    let states = output::accept(admin.tier_states(false).await.map_err(text)?);
    let url = tier.store.url("");
    let brokers = states.len();
    for (id, state) in states {
        let state = state.map_err(|e| format!("broker {id}: {e}"))?;
        if state.url != url {
            return Err(format!("broker {id} has {URL}={}, but the backup is in {url}", state.url));
        } else if is_whole && state.is_read_only != tier.is_read_only() {
            return Err(format!(
                "broker {id} has {READ_ONLY}={}, unlike the file: give all brokers the same, and \
                 pass the file of one",
                state.is_read_only
            ));
        } else if is_whole && state.is_owner {
            return Err(format!(
                "this cluster already uses {url}: it is the old one, or was restored. To get one \
                 topic back, pass --topic and --as"
            ));
        }
    }
    let metadata =
        admin.call(&MetadataRequest::default(), |_| Default::default()).await.map_err(text)?;
    let ids: BTreeMap<_, Uuid> =
        metadata.topics.iter().filter_map(|t| Some((t.name.as_ref()?, t.topic_id))).collect();
    for topic in &plan.backup.topics {
        if !is_whole && ids.contains_key(&topic.name) {
            return Err(format!("--as {}: this cluster has a topic of that name", topic.name));
        } else if ids.get(&topic.name).is_some_and(|id| id.0[..] != topic.id) {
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
    let names = ids.into_keys().cloned().collect();
    Ok((metadata.cluster_id.unwrap_or_default(), names))
}

async fn send(manager: &mut Admin, plan: &Plan, part: Backup) -> Result<(), String> {
    let backup =
        Backup { next_producer_id: plan.backup.next_producer_id, ..part }.encode_to_vec().into();
    manager
        .tier(&TierRequest { action: action::RESTORE, backup, ..Default::default() })
        .await
        .map(drop)
        .map_err(text)
}

/// Compares where the partitions start and end with the plan.
async fn verify(admin: &mut Admin, plan: &Plan) -> Result<(), String> {
    let partitions: BTreeSet<TopicPartition> =
        plan.heads().map(|(partition, _)| partition).collect();
    let copied = plan.heads().filter(|(_, head)| head.is_restoring).map(|(_, head)| head.summary());
    let seconds = copied.map(|all| all.bytes / DOWNLOAD_BYTES_PER_SECOND + all.segments / 4).sum();
    let deadline = Instant::now() + START_TIMEOUT + Duration::from_secs(seconds);
    // The brokers learn of the topics, and load each partition's producers or backup.
    loop {
        let mut send =
            async |timestamp| admin.offsets(&partitions, timestamp).await.and_then(found);
        let why = match (send(-2).await, send(-1).await) {
            (Ok(starts), Ok(ends)) => {
                // Retention may have taken some since, and markers of aborts follow the end.
                let differs =
                    |(partition, head): &(TopicPartition, &crate::metadata::tiers::Head)| {
                        starts.get(partition) < Some(&head.start)
                            || ends.get(partition) < Some(&head.end())
                    };
                let Some((partition, head)) = plan.heads().find(differs) else { return Ok(()) };
                format!(
                    "{partition} should have the offsets {} to {}, but has {:?} to {:?}",
                    head.start,
                    head.end(),
                    starts.get(&partition),
                    ends.get(&partition)
                )
            }
            (Err(e), _) | (_, Err(e)) => {
                format!("the restored partitions do not respond yet ({e})")
            }
        };
        if Instant::now() >= deadline {
            let advice = match plan.sources {
                Some(_) => "The restore has ended: see `vltava doctor`, and restore what is lost",
                None => "See `vltava doctor`, and run this again",
            };
            return Err(format!("{why}. {advice}"));
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// The objects for want of which the brokers that respond cannot copy a backup.
async fn find_defects(admin: &mut Admin) -> Vec<String> {
    let states = output::accept(admin.tier_states(false).await.unwrap_or_default()).into_iter();
    let topics = states.filter_map(|(_, state)| state.ok()).flat_map(|state| state.topics);
    topics.map(|topic| topic.restore_defect).filter(|defect| !defect.is_empty()).collect()
}

/// Returns once a broker cannot copy a backup for want of an object, unless it is to skip that.
async fn first_defect(admin: &mut Admin, skips: bool) -> String {
    loop {
        sleep(DEFECT_PAUSE).await;
        let first = find_defects(admin).await.into_iter().next();
        if !skips && let Some(defect) = first {
            return defect;
        }
    }
}

fn failed(error: crate::net::bucket::StoreError) -> String {
    error.to_string()
}

/// Fails if the old cluster still runs.
async fn await_silence(tier: &Tier, forces: bool) -> Result<(), String> {
    let mut is_announced = false;
    // Older versions leave no heartbeat.
    let watches = !forces && tier.has_heartbeat().await.map_err(failed)?;
    while watches && let state = tier.watch_owner(0).await.map_err(failed)? {
        match state {
            Liveness::Silent => break,
            Liveness::Alive => {
                return Err(format!(
                    "a cluster that uses {} is running. For a drill or a second cluster beside it, \
                     set {READ_ONLY}=true on the new brokers. Otherwise stop it, or pass --force",
                    tier.store.url("")
                ));
            }
            Liveness::Unknown(ms) if !std::mem::replace(&mut is_announced, true) => {
                eprintln!("Waiting {} s to see whether the old cluster still runs", ms / 1000);
            }
            Liveness::Unknown(_) => sleep(RETRY_PAUSE).await,
        }
    }
    Ok(())
}

/// Makes the bucket the new cluster's, and returns the token for it.
async fn take_bucket(tier: &Tier, cluster_id: &str) -> Result<String, String> {
    let token = tier.entropy.uuid().to_string();
    let before = tier.owners().await.map_err(failed)?.pop();
    let owner = tier.claim(before.as_ref(), cluster_id, &token).await.map_err(failed)?;
    if owner.is_none_or(|owner| owner.token != token) {
        return Err("another restore from this bucket is running".to_owned());
    }
    // An old cluster that still runs goes on until its next check.
    sleep(Duration::from_millis(CHECK_LASTS_MS.unsigned_abs())).await;
    Ok(token)
}

/// Leaves out the users that the cluster has: an old password must not replace a new one, with
/// which the brokers may authenticate.
async fn keep_passwords(admin: &mut Admin, plan: &mut Plan) -> Result<(), String> {
    let present = scram::find(admin, &[]).await.map_err(text)?;
    let present: BTreeSet<_> = present.into_iter().map(|found| found.user).collect();
    let is_present = |record: &mut Record| user_of(record).is_some_and(|u| present.contains(u));
    let left_out: Vec<_> = plan.records.extract_if(.., is_present).collect();
    let users: BTreeSet<_> = left_out.iter().filter_map(user_of).collect();
    let note = |user| format!("user {user:?} keeps the password that it has in this cluster");
    plan.notes.extend(users.into_iter().map(note));
    Ok(())
}

fn user_of(record: &Record) -> Option<&str> {
    match record {
        Record::ScramCredential { user, .. } => Some(user),
        _ => None,
    }
}

fn check_problems(plan: &Plan, options: &Options) -> Result<(), String> {
    let open = plan.open_problems(&options.choices.accepted);
    if options.ignores_problems || open.is_empty() {
        return Ok(());
    }

    let mut lines: Vec<_> = open.iter().take(PROBLEMS_MAX).map(ToString::to_string).collect();
    if open.len() > PROBLEMS_MAX {
        lines.push("`vltava restore verify` lists all problems of the bucket".to_owned());
    }
    lines.push(advice(&open));
    Err(lines.join("\n"))
}

/// For a plan that has passed [`check_problems`]. A plan is read twice, hence `warned`.
fn warn_of_ignored(plan: &Plan, options: &Options, warned: &mut BTreeSet<String>) {
    for problem in plan.open_problems(&options.choices.accepted) {
        if warned.insert(problem.to_string()) {
            problem.warn_ignored();
        }
    }
}

/// For the `defects` at which an earlier run has stopped. No plan has them: only brokers read
/// those objects.
fn warn_of_skipped(defects: Vec<String>) {
    for defect in defects.into_iter().filter(|defect| !defect.is_empty()) {
        Problem::missing(defect).warn_ignored();
    }
}

/// Fails if the objects of `plan` cannot be read. This takes a request for each.
async fn check_objects(tier: &Tier, plan: &mut Plan, options: &Options) -> Result<(), String> {
    plan.check_readable(tier).await;
    check_problems(plan, options)?;

    Box::pin(plan.check_kept_segments(tier)).await.map_err(failed)?;
    check_problems(plan, options)
}

/// How a restore has ended.
#[derive(Debug)]
pub(crate) struct Restored {
    pub(crate) origin: Origin,
    /// By this run or another, so records may be missing.
    pub(crate) has_ignored_problems: bool,
}

/// Which run has begun a restore.
#[derive(Debug)]
pub(crate) enum Origin {
    Planned(Box<Plan>),
    /// An earlier one, from this point.
    Resumed(u64),
}

/// Waits for the restore `id`, and compares its result with `plan`: a partition that was loaded
/// early may have been lost since. Returns whether it has ignored problems.
async fn finish(admin: &mut Admin, id: u64, plan: &Plan) -> Result<bool, String> {
    let has_ignored_problems = watch::wait(admin, id).await?;
    verify(admin, plan).await.map(|()| has_ignored_problems)
}

/// Waits for the restore that the cluster is carrying out, if there is one.
async fn resume(
    admin: &mut Admin,
    tier: &Tier,
    target: &Target,
    options: &Options,
    statuses: Vec<Status>,
) -> Result<Option<Restored>, String> {
    let defects: Vec<_> = statuses.iter().map(|status| status.restore_defect.clone()).collect();
    let Some((restore, names)) = watch::unfinished(statuses) else { return Ok(None) };

    // Without --point the newest is meant, and there may be a newer one by now.
    let number = restore.source.map_or(0, |source| source.number);
    let point = options.choices.point.or(Some(PointChoice::Number(number)));
    let plan = Plan::read(tier, target, &Choices { point, ..options.choices.clone() }).await;
    let same = plan.ok().filter(|plan| {
        let origin = |selection: &Selection| (selection.source, selection.source_id.clone());
        restore.is_whole == options.choices.copy.is_none()
            && plan.selections().iter().map(origin).eq(restore.topics.iter().map(origin))
            && plan.backup.topics.iter().map(|topic| &topic.name).eq(&names)
    });
    let Some(plan) = same else {
        return Err(format!(
            "another restore, from point {number}, is unfinished: repeat its command to wait for \
             it, or pass --abort"
        ));
    };

    eprintln!("Waiting for the restore from point {number}, which an earlier run has begun");
    if options.ignores_problems {
        warn_of_skipped(defects);
    }
    if options.skips_defects() && !restore.skips_defects {
        watch::change(admin, change::Kind::SkipDefects(restore.id)).await?;
    }
    let has_ignored_problems = finish(admin, restore.id, &plan).await?;
    Ok(Some(Restored { origin: Origin::Resumed(number), has_ignored_problems }))
}

/// Says so if the cluster's last restore had the same destination, and has succeeded. The brokers
/// go on without the command, so an operator who repeats an interrupted one may not know that.
fn describe_finished(statuses: &[Status], choices: &Choices) -> Option<String> {
    statuses.iter().find_map(|status| {
        let restore = status.restore.as_ref()?;
        let what = match (&choices.copy, restore.is_whole) {
            (None, true) => "this cluster".to_owned(),
            (Some((_, name)), false) if status.topics.contains(name) => format!("topic {name}"),
            _ => return None,
        };

        let number = restore.source?.number;
        let has_succeeded = restore.stage() == Stage::Done && restore.failure.is_empty();
        has_succeeded
            .then(|| format!("An earlier restore of {what}, from point {number}, has finished"))
    })
}

/// Has the brokers restore from the points of `plan`, and continues as [`finish`].
async fn from_points(
    admin: &mut Admin,
    tier: &Tier,
    plan: &Plan,
    options: &Options,
) -> Result<bool, String> {
    let is_whole = options.choices.copy.is_none();
    let mut restore = Restore {
        id: tier.entropy.u64().max(1),
        source: plan.sources.as_ref().map(|sources| sources.point.source()),
        topics: plan.selections(),
        is_whole,
        skips_defects: options.skips_defects(),
        next_producer_id: plan.backup.next_producer_id,
        ..Restore::default()
    };
    if is_whole && !tier.is_read_only() {
        restore.token = tier.entropy.uuid().to_string();
        let owner = tier.owners().await.map_err(failed)?.pop();
        restore.owner_generation = owner.map_or(0, |owner| owner.generation);
    }

    let id = restore.id;
    watch::change(admin, change::Kind::Begin(restore)).await?;
    finish(admin, id, plan).await
}

pub(crate) async fn run(
    admin: &mut Admin,
    tier: &Tier,
    options: &Options,
) -> Result<Restored, String> {
    let brokers = destination::brokers(admin).await?;
    let target = Target {
        defaults: brokers.iter().map(|broker| broker.defaults.clone()).collect(),
        keeps_expired: options.keeps_expired,
        now_ms: tier.clock.now().wall_ms,
    };

    // A failure repeats in later requests.
    let statuses = watch::statuses(admin).await.unwrap_or_default();
    let finished = describe_finished(&statuses, &options.choices);
    if let Some(restored) = resume(admin, tier, &target, options, statuses).await? {
        return Ok(restored);
    }

    let read = async |admin: &mut Admin| {
        let mut plan = Plan::read(tier, &target, &options.choices).await?;
        let has_problems = !plan.open_problems(&options.choices.accepted).is_empty();
        let wider = access::problem(admin, &plan, &brokers).await.map_err(text)?;
        // First, so that nobody ignores it unseen for the sake of another.
        plan.problems.splice(..0, wider.map(|why| Risk::WiderAccess.problem(why)));
        for topic in &mut plan.backup.topics {
            topic.replication_factor = topic.replication_factor.min(options.replication_factor_max);
            let heads = topic.heads.iter_mut().filter_map(|h| h.head.as_mut());
            heads
                .for_each(|head| head.skips_defects = head.is_restoring && options.skips_defects());
        }
        if has_problems { check_problems(&plan, options).map(|()| plan) } else { Ok(plan) }
    };

    let is_whole = options.choices.copy.is_none();
    let mut first = read(admin).await?;
    let is_repeated = |names: &[String]| {
        first.sources.is_some() && first.backup.topics.iter().any(|t| names.contains(&t.name))
    };
    let (cluster_id, existing) =
        match (check_cluster(admin, tier, &first, is_whole).await, finished) {
            (Err(why), Some(finished)) => return Err(format!("{why}\n{finished}")),
            // A cluster that only reads the bucket.
            (Ok((_, names)), Some(finished)) if is_repeated(&names) => {
                return Err(format!("{finished}. To restore again, use a newly formatted cluster"));
            }
            (checked, _) => checked?,
        };
    first.check_space(&brokers, &existing);
    check_problems(&first, options)?;
    let mut warned = BTreeSet::new();
    warn_of_ignored(&first, options, &mut warned);
    if is_whole {
        // An empty part fails if the cluster has been in use, or the caller lacks a permission.
        send(&mut admin.manager(), &first, Backup::default()).await?;
    }

    let (mut plan, mut token) = (first, String::new());
    if is_whole && !tier.is_read_only() {
        await_silence(tier, options.forces).await?;
        if plan.sources.is_none() {
            // The claim fences a running cluster, which a restore that then stops must not do.
            check_objects(tier, &mut plan, options).await?;
            token = take_bucket(tier, &cluster_id).await?;
        }
        // The old cluster may have written more meanwhile.
        plan = read(admin).await?;
        check_problems(&plan, options)?;
    }
    check_objects(tier, &mut plan, options).await?;
    warn_of_ignored(&plan, options, &mut warned);

    keep_passwords(admin, &mut plan).await?;
    let has_ignored_problems = match plan.sources {
        Some(_) => from_points(admin, tier, &plan, options).await?,
        None => {
            without_points(admin, &plan, token, options).await.map(|()| options.skips_defects())?
        }
    };
    Ok(Restored { origin: Origin::Planned(Box::new(plan)), has_ignored_problems })
}

/// Passes `plan` on, part by part.
async fn without_points(
    admin: &mut Admin,
    plan: &Plan,
    token: String,
    options: &Options,
) -> Result<(), String> {
    if options.ignores_problems {
        warn_of_skipped(find_defects(admin).await);
    }

    let mut manager = admin.manager();
    // A user's credentials go together, as a repeated run leaves that user out.
    let is_same_user = |a: &Record, b: &Record| user_of(a).is_some() && user_of(a) == user_of(b);
    let runs: Vec<_> = plan.records.chunk_by(is_same_user).collect();
    // ACLs before topics, so that no topic is open to all meanwhile.
    for some in runs.chunks(RECORDS_MAX) {
        let records = encode_batch(&some.concat());
        send(&mut manager, plan, Backup { records, ..Backup::default() }).await?;
    }
    for topic in &plan.backup.topics {
        send(&mut manager, plan, Backup { topics: vec![topic.clone()], ..Backup::default() })
            .await?;
    }
    if plan.heads().any(|(_, head)| head.is_restoring && head.has_segments()) {
        eprintln!("Waiting until the backups are copied into the replicas");
    }
    let mut watcher = admin.manager();
    tokio::select! {
        verified = verify(admin, plan) => verified?,
        problem = first_defect(&mut watcher, options.skips_defects()) => return Err(problem),
    }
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
    for (group, offsets) in &plan.share_offsets {
        let done = share_groups::alter(admin, group, offsets).await;
        done.map_err(|e| format!("group {group}: {e}. Stop its consumers, and run this again"))?;
    }

    // The restore is complete without this, so a broker that is down does not fail it.
    for why in durability::sync(admin).await.unwrap_or_else(|e| vec![text(e)]) {
        output::note(&format!("Warning: a power cut can still lose what was restored: {why}"));
    }
    send(&mut manager, plan, Backup { owner: token, ..Backup::default() }).await
}
