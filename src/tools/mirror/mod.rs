//! `vltava mirror`: a live copy of another cluster, and the switch to it. The commands only write down
//! what is wanted; brokers carry it out.

mod status;
mod verdict;

use std::{collections::BTreeSet, path::PathBuf, process::ExitCode, time::Duration};

use clap::{Args, Parser, Subcommand};

pub(crate) use status::{stale_topics, stalled, total_lag};
pub(super) use vltava_mirror::access::quotas;
pub use vltava_mirror::{Copier, Ending, Leaders, Source, Watch};
use vltava_mirror::{
    copier,
    fence::Fence,
    named, plan, promotion, schemas, source,
    state::{self, SOURCE_ID, change, mirror},
    topic_count, unused,
};

use self::{
    status::{Timeout, await_end, describe},
    verdict::Switch,
};
use super::{
    admin::{
        self, Admin, AdminError, Bootstrap, ClientProperties,
        configs::{Kind, own_values},
    },
    args,
    output::{finish, note, warn},
    topics::remove,
};
use crate::bootstrap::Servers;
use crate::client::partial::Gap;
use crate::{
    base::ports::Clock as _,
    config::mirror::{CLIENT, LATE, Mirror, PROMOTE, REPORT, SOURCE, STAGE, Stage, TOPICS, WATCH},
    config::policy::Policies,
    os::OsClock,
    wire::{api::metadata::MetadataResponse, frame::ApiKey},
};

/// The first version of Fetch that names topics by their ids.
const FETCH_VERSION_MIN: i16 = 13;
const FENCED_QUIET_SECONDS: u64 = 2;
/// Until the brokers have heard that a mirror is gone, they may make a topic of it once more.
const SETTLE: Duration = Duration::from_secs(2);

/// Mirror another Kafka cluster into this one, and switch over to it.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Start mirroring a cluster: topics, records, configs, ACLs, quotas and group offsets.
    Create(Create),
    /// Show the lag of each topic in records. Exits with 1 if this is no mirror, as after a switch.
    Status {
        #[command(flatten)]
        servers: Servers,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Planned switchover: allow writes here once the mirror has caught up and the clusters match.
    Promote(Promote),
    /// Immediate switchover without the source: allow writes to the data mirrored so far.
    Failover(Servers),
    /// Delete the mirror and its mirror topics.
    Delete(Delete),
}

#[derive(Debug, Args)]
struct Create {
    #[command(flatten)]
    servers: Servers,
    /// Comma-separated list of source brokers, as host:port. This cluster's brokers must also be
    /// able to reach them.
    #[arg(long, value_name = "HOST:PORT")]
    source: String,
    /// Client property file for the source cluster. Files that it references must exist on every
    /// broker of this cluster.
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Regular expression of the topics to mirror, beside the schema registry's. Default: all.
    #[arg(long, value_name = "REGEX", default_value = "")]
    topics: String,
    /// Do not add the schema registry's topic to --topics.
    #[arg(long, requires = "topics")]
    without_schemas: bool,
    /// Mirror into a cluster that producers have used. After the switch, records can be lost if
    /// one of them writes to a mirrored topic without a restart, or with its transactional id.
    #[arg(long)]
    allow_used_cluster: bool,
}

#[derive(Debug, Args)]
struct Promote {
    #[command(flatten)]
    servers: Servers,
    /// Seconds to wait for the mirror to catch up. After a timeout, mirroring continues.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    timeout: u64,
    /// Switch over even if the clusters differ.
    #[arg(long)]
    accept_differences: bool,
    /// Read and compare all records of both clusters, within --timeout. Default: as many as two
    /// seconds allow, and those of compacted topics that may have missed tombstones.
    #[arg(long)]
    compare_records: bool,
    /// Seconds during which the source must receive no records. Default: 10, or longer for topics
    /// with infrequent records.
    #[arg(long, value_name = "SECONDS")]
    quiet: Option<u64>,
    /// Make the source reject all writes to the mirrored topics.
    #[arg(long)]
    fence: bool,
    /// Property file of a client that may alter topic configs at the source, for --fence.
    #[arg(long, value_name = "FILE", requires = "fence")]
    source_config: Option<PathBuf>,
}

#[derive(Debug, Args)]
struct Delete {
    #[command(flatten)]
    servers: Servers,
    /// Perform the deletion. Without this option, the topics are only listed.
    #[arg(long)]
    execute: bool,
}

/// Runs the tool.
pub fn run(a: &Arguments) -> ExitCode {
    finish(carry_out(&a.action).map_err(|e| e.to_string()))
}

fn carry_out(action: &Action) -> Result<String, AdminError> {
    let servers = match action {
        Action::Create(Create { servers, .. })
        | Action::Status { servers, .. }
        | Action::Promote(Promote { servers, .. })
        | Action::Failover(servers)
        | Action::Delete(Delete { servers, .. }) => servers,
    };
    let mut here = servers.admin(None)?;
    admin::run(async move {
        match action {
            Action::Create(a) => create(&mut here, a).await,
            Action::Status { json, .. } => describe(&mut here, *json).await,
            Action::Promote(a) => promote(&mut here, a).await,
            Action::Failover(_) => {
                // Its own connections: the request may be abandoned halfway.
                let loss = status::loss(&mut servers.admin(None)?).await;
                set_stage(&mut here, Stage::Ending, None).await?;
                note(&loss.notice);
                let report = loss.differences + &await_end(&mut here, None).await?;
                verdict::conclude(&mut here, report, Switch::Failover).await
            }
            Action::Delete(a) => delete(&mut here, a.execute).await,
        }
    })
}

async fn create(here: &mut Admin, a: &Create) -> Result<String, AdminError> {
    if let Some(mirror) = mirror(here).await? {
        let text =
            format!("a mirror of {} already exists: see vltava mirror status", mirror.source);
        return Err(AdminError::Usage(text));
    }
    copier::pattern(&a.topics)?;
    let all = a.source_config.as_deref().map(args::read_properties).transpose();
    let properties = source::properties(all.map_err(AdminError::Usage)?.unwrap_or_default())?;
    let client = serde_json::to_string(&properties.all);
    let client = client.map_err(|e| AdminError::usage(e.to_string()))?;
    let mut source = Admin::new(&Bootstrap::Servers(a.source.clone()), properties.within(5_000))?;
    let there = source.metadata(None).await.map_err(|e| unreachable(a, &e))?;
    let known = here.metadata(None).await?;
    if plan::is_one_cluster(&there, &known) {
        let text = format!("{} is this cluster itself: specify the source cluster", a.source);
        return Err(AdminError::Usage(text));
    }
    let served = source.versions().await?.api_keys;
    let fetch = served.iter().find(|k| k.api_key == ApiKey::Fetch.code());
    if fetch.is_none_or(|k| k.max_version < FETCH_VERSION_MIN) {
        let text = "the source is older than Apache Kafka 3.1 and cannot be mirrored: upgrade it, \
                    or see vltava takeover";
        return Err(AdminError::usage(text));
    }
    let topics = selection(a, &mut source, &there, &known).await?;
    let selected = plan::select(&there, &copier::pattern(&topics)?)?;
    let plan = plan::plan(&there, &known, &BTreeSet::new(), &selected);
    if !plan.others.is_empty() {
        let text = format!(
            "topics to be mirrored already exist here with different data: {}. Delete them here, \
             or exclude them with --topics",
            named(&plan.others)
        );
        return Err(AdminError::Usage(text));
    }
    if !plan.without_id.is_empty() {
        return Err(AdminError::Usage(format!(
            "these topics have no topic id at the source, so they cannot be mirrored: {}. Set \
             inter.broker.protocol.version to 2.8 or later there, or exclude them with --topics",
            named(&plan.without_id)
        )));
    }
    if !a.allow_used_cluster
        && let Some(evidence) = unused::evidence_of_use(here, &known).await?
    {
        return Err(AdminError::Usage(format!(
            "this cluster is in use: {evidence}. Its producers may share their ids with those of \
             the source, so their records could be dropped as duplicates. Use a new cluster, or \
             add --allow-used-cluster and keep these producers away from the mirrored topics"
        )));
    }
    let stage = Stage::Copying.text().to_owned();
    let keys = [(SOURCE, &a.source), (CLIENT, &client), (TOPICS, &topics), (STAGE, &stage)];
    let [source, client, topics, stage] =
        keys.map(|(key, value)| (key, Some(value.clone()).filter(|v| !v.is_empty())));
    let pin = (SOURCE_ID, there.cluster_id.clone());
    change(here, [source, pin, client, topics, stage, (REPORT, None), (LATE, None)]).await?;
    Ok(format!(
        "Started mirroring {} of {}: see vltava mirror status\n",
        topic_count(plan.create.len()),
        a.source
    ))
}

/// The pattern to mirror: `--topics`, and the topic that holds the schemas of their records.
async fn selection(
    a: &Create,
    source: &mut Admin,
    there: &MetadataResponse,
    here: &MetadataResponse,
) -> Result<String, AdminError> {
    let name = schemas::topic_of(source).await;
    let is_in = |cluster: &MetadataResponse| {
        cluster.topics.iter().any(|topic| topic.name.as_ref() == Some(&name))
    };
    let is_selected = copier::pattern(&a.topics)?.is_match(&name).map_err(AdminError::Usage)?;
    // If this cluster has its own, `status` and `promote` report the clash of ids.
    if a.without_schemas || is_selected || is_in(here) {
        return Ok(a.topics.clone());
    }

    if is_in(there) {
        note(&format!(
            "also mirroring {name}, so that the schema ids in the records keep their meaning; \
             --without-schemas leaves it out"
        ));
    }
    Ok(schemas::pattern_with(&a.topics, &name))
}

/// The source did not respond.
fn unreachable(a: &Create, e: &AdminError) -> AdminError {
    let hint = match (e, &a.source_config) {
        (AdminError::NoNode { .. }, None) => {
            ". Is it running at that address? If it requires authentication or TLS, pass \
             --source-config FILE"
        }
        _ => "",
    };
    AdminError::Usage(format!("failed to access the source {}: {e}{hint}", a.source))
}

async fn promote(here: &mut Admin, a: &Promote) -> Result<String, AdminError> {
    let mirror = existing(here).await?;
    if let Some(why) = status::stopped(&state::settings(here).await?) {
        return Err(AdminError::Usage(format!("not promoted: {why}")));
    }
    // The source's brokers need a moment to apply the fence.
    let quiet_seconds = a.quiet.or_else(|| a.fence.then_some(FENCED_QUIET_SECONDS));
    let options = promotion::Options {
        accept_differences: a.accept_differences,
        compare_records: a.compare_records,
        quiet_seconds,
        timeout_seconds: Some(a.timeout),
        begun_ms: OsClock::new().now().wall_ms,
    };
    let options = serde_json::to_string(&options).map_err(|e| AdminError::usage(e.to_string()))?;
    let timeout = Timeout::new(Duration::from_secs(a.timeout))?;
    let mut fence = None;
    if a.fence {
        let properties =
            ClientProperties::read(a.source_config.as_deref()).map_err(AdminError::Usage)?;
        let source =
            Admin::new(&Bootstrap::Servers(mirror.source.clone()), properties.within(10_000))?;
        fence = Some(Fence::new(source));
    }
    let done = async {
        if let Some(fence) = &mut fence {
            fence.set(here).await.map_err(|e| {
                AdminError::Usage(format!(
                    "the source {} cannot be fenced: {e}. --source-config FILE must name a \
                     client with AlterConfigs on the topics",
                    mirror.source
                ))
            })?;
            note(&fence.instructions());
        }
        set_stage(here, Stage::Promoting, Some(options)).await?;
        await_end(here, Some(timeout)).await
    };
    let mut signals = Timeout::new(Duration::MAX)?;
    let done = tokio::select! {
        done = done => done,
        error = signals.abandoned() => Err(error),
    };
    // Without a response from this cluster the promotion may still happen, so the fence stays.
    if let (Err(AdminError::Usage(_) | AdminError::Rejected { .. }), Some(fence)) =
        (&done, &mut fence)
    {
        match fence.lift().await {
            Ok(()) => note("no fence set by this command remains at the source"),
            Err(e) => note(&format!("failed to lift the fence: {e}. {}", fence.instructions())),
        }
    } else if let (Err(_), Some(fence)) = (&done, &fence) {
        note(&format!(
            "the fence stays, as the promotion may still happen: see vltava mirror status. {}",
            fence.instructions()
        ));
    }

    let switch = if a.accept_differences { Switch::Accepted } else { Switch::Promotion };
    verdict::conclude(here, done?, switch).await
}

async fn set_stage(
    here: &mut Admin,
    stage: Stage,
    options: Option<String>,
) -> Result<(), AdminError> {
    match existing(here).await?.stage {
        // There is no way back: something may have been aborted.
        Stage::Ending => Ok(()),
        Stage::Copying | Stage::Promoting => {
            change(
                here,
                [(STAGE, Some(stage.text().to_owned())), (PROMOTE, options), (REPORT, None)],
            )
            .await
        }
    }
}

/// The brokers finish a switch without its command, so an operator who repeats an interrupted one
/// must learn that it has happened.
async fn existing(here: &mut Admin) -> Result<Mirror, AdminError> {
    let set = state::settings(here).await?;
    let former = Mirror::watched(&set).filter(|former| !former.source.is_empty());
    Mirror::of(&set).ok_or_else(|| match former {
        Some(Mirror { source, .. }) => AdminError::Usage(format!(
            "this cluster is not a mirror any more: an earlier command has switched over from \
             {source}. vltava mirror status prints its report"
        )),
        None => none(),
    })
}

fn none() -> AdminError {
    AdminError::usage("this cluster is not a mirror: create one with vltava mirror create")
}

async fn delete(here: &mut Admin, execute: bool) -> Result<String, AdminError> {
    let set = state::settings(here).await?;
    if let Some(former) = Mirror::watched(&set).filter(|m| !m.source.is_empty()) {
        // The exit code is released. After this command, nothing names those records.
        if let Some(late) = set.get(LATE) {
            note(&format!("Warning: keep the source's disks unless you have saved these: {late}"));
        }
        warn([Gap::OutOfReach(status::WATCH_LIMITS.to_owned())]);
        if !execute {
            return Ok(format!(
                "The mirror has ended. --execute stops watching {} and deletes no topics\n",
                former.source
            ));
        }
        // The broker removes the last key once no transaction is left to finish.
        let [source, pin, client, topics, late] =
            [SOURCE, SOURCE_ID, CLIENT, TOPICS, LATE].map(|key| (key, None));
        change(here, [source, pin, client, topics, late, (WATCH, Some("0".to_owned()))]).await?;
        return Ok(format!("{} is no longer watched\n", former.source));
    }
    let is_mirror = Mirror::of(&set).is_some();
    let known = here.metadata(None).await?;
    let copies = copier::copies(here, &known).await?;
    if !is_mirror && copies.is_empty() {
        return Err(none());
    }
    let names: Vec<String> = copies.into_iter().collect();
    // Once the mirror has ended, a topic that cannot be deleted would stay read-only.
    let cluster = own_values(Kind::Broker, here.configs(Kind::Broker, "", false).await?);
    let policies = Policies::parse(&cluster).map_err(AdminError::Usage)?;
    let protected = names.iter().find_map(|name| Some((name, policies.protection(name)?)));
    if let Some((name, why)) = protected.filter(|_| !policies.only_logs) {
        return Err(AdminError::Usage(format!(
            "Nothing was changed. The topic {name} cannot be deleted: {why}, or keep the topics \
             with vltava mirror failover"
        )));
    }
    if !execute {
        status::stopped(&set).iter().for_each(|why| note(why));
        return Ok(format!(
            "{} topics would be deleted here: {}. Add --execute to delete them, or keep them with \
             vltava mirror failover\n",
            names.len(),
            named(&names)
        ));
    }
    let keys = [SOURCE, SOURCE_ID, CLIENT, TOPICS, STAGE, PROMOTE, REPORT, WATCH];
    change(here, keys.map(|key| (key, None))).await?;
    tokio::time::sleep(SETTLE).await;
    let known = here.metadata(None).await?;
    let names: Vec<String> = copier::copies(here, &known).await?.into_iter().collect();
    if !names.is_empty() {
        remove(here, names.clone()).await.map_err(|e| {
            AdminError::Usage(format!(
                "{e}\nThe mirror has ended, and some of its topics may be deleted. The others stay \
                 read-only until this command succeeds."
            ))
        })?;
    }
    Ok(format!("Deleted the mirror and {}\n", topic_count(names.len())))
}
