//! `vltava scrub` on a running cluster: `scan` has the brokers verify and repair their replicas,
//! `compare` compares those by digest, `skip` gives up what no replica has. The arguments and the
//! scrub of a stopped node are `cli`'s.

mod compare;
mod report;
mod scan;
mod skip;

use std::{collections::BTreeSet, ops::Range, path::Path, process::ExitCode, time::Duration};

use self::brokers::Brokers;
pub use self::report::{CorruptOffsets, Report, Scanned};
use super::{
    admin::{self, Admin, AdminError, Bootstrap, ClientProperties},
    args::joined,
    output::fail,
    quorum,
};
pub(crate) use crate::admin::scrubbers as brokers;
use crate::{
    base::{ErrorCode, Offset, Uuid},
    wire::{api::metadata::MetadataResponsePartition, scrub::ScrubRange},
};

/// What is scrubbed, and how fast.
#[derive(Debug, clap::Args)]
pub struct Scope {
    /// Scrub only this topic.
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub topic: Option<String>,
    /// Scrub only this partition of the topic.
    #[arg(long, requires = "topic", value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
    /// Maximum read rate per log directory. Unlimited by default.
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(i64).range(1024..))]
    pub max_bytes_per_second: Option<i64>,
}

impl Scope {
    /// Whether the partition is to be scrubbed.
    #[must_use]
    pub fn contains(&self, topic: &str, partition: i32) -> bool {
        self.topic.as_ref().is_none_or(|t| t == topic)
            && self.partition.is_none_or(|p| p == partition)
    }
}

/// The options for records that cannot be repaired.
#[derive(Debug, clap::Args)]
pub struct SkipOptions {
    /// Print the corrupt offsets of the partition that no replica has.
    #[arg(long, requires = "partition")]
    skip: bool,
    /// With --skip: discard those records permanently, so that consumers can read past them.
    #[arg(long, requires = "skip")]
    execute: bool,
    /// With --skip: proceed even if replicas that may have the records cannot be checked.
    #[arg(long, requires = "skip")]
    ignore_unavailable_replicas: bool,
}

struct Partition {
    /// `topic-0`.
    name: String,
    topic_id: Uuid,
    state: MetadataResponsePartition,
}

impl Partition {
    fn range(&self, offsets: &Range<Offset>) -> ScrubRange {
        ScrubRange {
            topic_id: self.topic_id,
            partition: self.state.partition_index,
            from: offsets.start,
            to: offsets.end,
        }
    }
}

/// Scrubs the cluster at `servers` and prints the result.
pub fn run(servers: &str, config: Option<&Path>, scope: &Scope, options: &SkipOptions) -> ExitCode {
    let done = admin::run(async {
        let properties = ClientProperties::read(config).map_err(AdminError::Usage)?;
        let mut admin = Admin::new(&Bootstrap::Servers(servers.to_owned()), properties)?;
        match options.skip {
            true => skip::run(&mut admin, scope, options).await,
            false => Ok(scrub(&mut admin, scope).await?.print()),
        }
    });
    done.unwrap_or_else(|e| fail(&e.to_string()))
}

async fn partitions(admin: &mut Admin, scope: &Scope) -> Result<Vec<Partition>, AdminError> {
    let names = scope.topic.as_deref().map(|topic| BTreeSet::from([topic]));
    let mut out = Vec::new();
    for topic in admin.metadata(names.as_ref()).await?.topics {
        let (name, count) = (topic.name.unwrap_or_default(), topic.partitions.len());
        AdminError::check(topic.error_code, None)
            .map_err(|e| AdminError::Usage(format!("Failed to describe topic {name}: {e}")))?;
        let wanted =
            topic.partitions.into_iter().filter(|p| scope.contains(&name, p.partition_index));
        out.extend(wanted.map(|state| Partition {
            name: format!("{name}-{}", state.partition_index),
            topic_id: topic.topic_id,
            state,
        }));
        if let Some(partition) = scope.partition.filter(|_| out.is_empty()) {
            return Err(AdminError::Usage(format!(
                "Topic {name} has no partition {partition}: its partition count is {count}"
            )));
        }
    }
    Ok(out)
}

/// The brokers of `partitions`; all brokers if the scope includes their metadata.
async fn connect(
    admin: &mut Admin,
    scope: &Scope,
    partitions: &[Partition],
) -> Result<Brokers, AdminError> {
    let nodes = admin.describe_cluster(true).await?.brokers;
    let mut ids: BTreeSet<i32> =
        partitions.iter().flat_map(|p| &p.state.replica_nodes).copied().collect();
    if scope.topic.is_none() {
        ids.extend(nodes.iter().map(|node| node.broker_id));
    }
    Ok(Brokers::new(admin, &nodes, ids))
}

/// Has the brokers verify and repair their replicas of `topic`, without comparing them.
pub(crate) async fn verify_topic(admin: &mut Admin, topic: &str) -> Result<Report, AdminError> {
    let scope =
        Scope { topic: Some(topic.to_owned()), partition: None, max_bytes_per_second: None };
    let partitions = partitions(admin, &scope).await?;
    let mut brokers = connect(admin, &scope, &partitions).await?;

    let mut report = Report::default();
    scan::Scan::run(&mut brokers, &scope).await.report(&mut report);
    report.unchecked.extend(brokers.failed.iter().map(|(id, why)| format!("broker {id}: {why}")));
    Ok(report)
}

async fn scrub(admin: &mut Admin, scope: &Scope) -> Result<Report, AdminError> {
    let at_start = partitions(admin, scope).await?;
    let mut brokers = connect(admin, scope, &at_start).await?;
    let (mut report, mut scan) = (Report::default(), scan::Scan::run(&mut brokers, scope).await);
    // The scan may have taken hours.
    let current = partitions(admin, scope).await?;
    compare::run(&mut brokers, &current, &scan, scope, &mut report).await;
    // The comparison reads the logs again, and may have found more.
    scan.wait(&mut brokers, scope).await;
    scan.report(&mut report);
    for (id, state) in &scan.states {
        let count =
            |all: &[Partition]| all.iter().filter(|p| p.state.replica_nodes.contains(id)).count();
        let visible = count(&at_start).max(count(&current));
        if usize::try_from(state.partitions_total).is_ok_and(|total| total > visible) {
            report.unchecked.push(format!(
                "broker {id}: only {visible} of its {} replicas were compared; the user needs \
                 Describe on all topics",
                state.partitions_total
            ));
        }
    }
    // A broker may hold an empty log in place of one whose disk is gone.
    let leaderless = current.iter().filter(|p| p.state.leader_id < 0);
    report.unchecked.extend(leaderless.map(|p| {
        format!("{}: it has no leader; is a broker down, or a disk not mounted?", p.name)
    }));
    report.unchecked.extend(brokers.failed.iter().map(|(id, why)| format!("broker {id}: {why}")));
    if scope.topic.is_none() && !scan.states.is_empty() {
        note_omissions(admin, &brokers, &mut report).await;
    }
    Ok(report)
}

/// How long the quorum may take to respond once a request to the controller has timed out.
const QUORUM_AFTER_TIMEOUT: Duration = Duration::from_secs(10);

/// Adds what a scrub of the whole cluster leaves out, which only the active controller knows.
async fn note_omissions(admin: &mut Admin, brokers: &Brokers, report: &mut Report) {
    let mut timeout = Duration::MAX;
    match admin.manager().manage(&Default::default()).await {
        Ok(status) if !status.deleted.is_empty() => report.notes.push(format!(
            "{} deleted topics are not part of this scrub: undelete them to check them",
            status.deleted.len()
        )),
        // Apache Kafka has no deleted topics.
        Ok(_) | Err(AdminError::Unsupported(_)) => {}
        Err(e) => {
            report.notes.push(format!(
                "any deleted topics are not part of this scrub, and could not be listed: {e}"
            ));
            // A busy controller still describes its quorum at once.
            if matches!(e, AdminError::NoNode { .. })
                || e.code() == Some(ErrorCode::RequestTimedOut)
            {
                timeout = QUORUM_AFTER_TIMEOUT;
            }
        }
    }

    let Ok(described) = tokio::time::timeout(timeout, quorum::describe(admin)).await else {
        let gap =
            "the controllers: no response; check that a majority of the controllers is running";
        return report.unchecked.push(gap.to_owned());
    };
    match described {
        Ok((quorum, _)) => {
            let voters = quorum.current_voters.iter().map(|voter| voter.replica_id);
            let others = joined(
                voters.filter(|id| !brokers.is_available(*id) && !brokers.failed.contains_key(id)),
            );
            report.notes.extend((!others.is_empty()).then(|| {
                format!(
                    "controller-only nodes ({others}) are not part of this scrub. They scrub \
                     their metadata in the background: see their /healthz?integrity"
                )
            }));
        }
        Err(e) => report.unchecked.push(format!("the controllers: {e}")),
    }
}
