//! The recovered metadata, as a function of the surveys alone.
//!
//! Epochs, the metadata offset and producer ids are raised far above all that the surveys show,
//! because the lost controllers may have issued more of them.
//!
//! The new voters are those of `controller.quorum.voters`, or in a dynamic quorum the controllers
//! that have a survey. No partition is deleted: replicas that the outcome does not assign become
//! strays. Topics with a log in the bucket are tiered again.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    bucket::{self, Adoption},
    mirror, some,
    survey::Survey,
    topics::{self, Ends},
};
use crate::{
    base::{LeaderEpoch, NodeId, Uuid, civil::Civil},
    metadata::{
        History, Image, Position, Record, ResourceType, features::KRAFT_VERSION, hold,
        loader::image_of, management::ManagementRecord,
    },
    quorum::{AtRest, Voter},
    record::{batch::crc32c, bootstrap::DynamicVoter},
};

/// More than the lost controllers can have used beyond what any survivor has seen.
const EPOCH_GAP: LeaderEpoch = 100_000;
const OFFSET_GAP: i64 = 1_000_000_000;
const PRODUCER_ID_GAP: i64 = 1_000_000_000;

/// See the file's header.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(super) cluster_id: String,
    pub(super) history: History,
    pub(super) metadata: AtRest,
    /// The voters, if the quorum is dynamic.
    pub(super) dynamic_voters: Option<Vec<DynamicVoter>>,
    pub(super) ends: Ends,
    /// Registered brokers and configured voters without a survey.
    pub(crate) missing: BTreeSet<i32>,
    /// Why records in the bucket can replace acknowledged ones. It is in the report too.
    pub(crate) replacement_risk: Option<String>,
    /// What it is based on, and what may be lost: a line each.
    pub(crate) report: Vec<String>,
}

/// The recoveries since the surviving metadata, this one included. A broker's stored image may be
/// older than the last recovery, whose gaps must be passed too.
#[derive(Debug, Clone, Copy)]
pub(super) struct Gaps(i32);

impl Gaps {
    pub(super) const fn epoch(self, epoch: LeaderEpoch) -> LeaderEpoch {
        epoch.saturating_add(EPOCH_GAP.saturating_mul(self.0))
    }

    fn of(self, gap: i64) -> i64 {
        gap.saturating_mul(self.0.into())
    }
}

/// An id that follows from `text`.
pub(super) fn derived_id(text: &str) -> Uuid {
    let (sum, mut id) = (crc32c(text.as_bytes()), [0; 16]);
    for (at, part) in id.as_chunks_mut::<4>().0.iter_mut().enumerate() {
        *part = crc32c(format!("{at} {sum} {}", text.len()).as_bytes()).to_be_bytes();
    }
    // Neither reserved nor with a leading dash.
    id[0] = id[0] & 0x3f | 0x40;
    Uuid(id)
}

/// The survey with the metadata to start from. Controllers that were formatted again may have a
/// history with higher epochs, so the histories are first compared by how much of the data they
/// describe.
fn newest(surveys: &[Survey]) -> Result<(&Survey, Image), String> {
    let on_disk: BTreeSet<_> =
        surveys.iter().flat_map(|s| &s.replicas).map(|r| r.topic_id).collect();
    let mut candidates = Vec::new();
    let mut scores = BTreeMap::<Option<History>, (usize, usize)>::new();
    for survey in surveys {
        let image = survey.image()?;
        let known = on_disk.iter().filter(|id| image.topics().by_id(Uuid(**id)).is_some()).count();
        let size = image.topics().len() + image.acls().iter().count();
        let score = scores.entry(History::of(&image)).or_default();
        *score = (*score).max((known, size));
        if image.features().metadata_version().is_some() {
            candidates.push((survey, History::of(&image), known));
        }
    }
    let best = candidates.into_iter().max_by_key(|(survey, history, known)| {
        let generation = history.map_or(0, |history| history.generation);
        // Older versions do not distinguish histories.
        let is_related = history.is_some() || *known > 0;
        (generation, scores.get(history).copied(), is_related, survey.position)
    });
    let (survey, ..) = best.ok_or("no survey has any metadata: add those of the controllers")?;
    Ok((survey, survey.image()?))
}

/// The new voters; the second list too if the quorum is dynamic.
fn voters(
    surveys: &[Survey],
    image: &Image,
) -> Result<(Vec<Voter>, Option<Vec<DynamicVoter>>), String> {
    let all: Vec<_> =
        surveys.iter().filter_map(|s| Some((s.node, s.controller.as_ref()?))).collect();
    let Some((first, reference)) = all.first() else {
        return Err("no survey is of a controller: run `vltava recover plan` on each".to_owned());
    };
    if reference.static_voters.is_empty() || image.features().level(KRAFT_VERSION) > 0 {
        let recorded = all.iter().map(|(id, c)| DynamicVoter {
            id: NodeId(*id),
            directory: Uuid(c.directory),
            listener: c.listener.clone(),
            host: c.host.clone(),
            port: c.port,
        });
        let recorded: Vec<_> = recorded.collect();
        let voter = |v: &DynamicVoter| Voter {
            id: v.id,
            directory_id: v.directory,
            host: v.host.clone(),
            port: v.port,
        };
        return Ok((recorded.iter().map(voter).collect(), Some(recorded)));
    }
    if let Some((other, _)) = all.iter().find(|(_, c)| c.static_voters != reference.static_voters) {
        return Err(format!(
            "controller.quorum.voters differs between nodes {first} and {other}: give all \
             controllers the same list, and run `vltava recover plan` on them again"
        ));
    }
    let voters = reference.static_voters.iter().map(|(id, host, port)| Voter {
        id: NodeId(*id),
        directory_id: Uuid::ZERO,
        host: host.clone(),
        port: *port,
    });
    Ok((voters.collect(), None))
}

/// A record of the old metadata in the new.
fn carried_over(mut record: Record) -> Option<Record> {
    match &mut record {
        Record::RegisterBroker(broker) => {
            (broker.fenced, broker.in_controlled_shutdown) = (true, false)
        }
        Record::Topic { .. }
        | Record::Partition(_)
        | Record::RegisterController(_)
        | Record::Receipt(_)
        | Record::Management(ManagementRecord::BalanceRun(_)) => return None,
        // They follow their topic, whose name may change.
        Record::Config { resource, .. } if resource.kind == ResourceType::Topic => return None,
        _ => {}
    }
    Some(record)
}

impl Outcome {
    /// `surveys` are in the order of their nodes.
    pub(crate) fn of(surveys: &[Survey]) -> Result<Self, String> {
        let (source, image) = newest(surveys)?;
        source.check_cluster(surveys)?;
        let (voters, dynamic_voters) = voters(surveys, &image)?;

        let max = |of: fn(&Survey) -> i64| surveys.iter().map(of).max().unwrap_or(0);
        let generation = surveys.iter().map(|s| s.generation).max().unwrap_or(0).saturating_add(1);
        let id = derived_id(
            &surveys.iter().map(|s| derived_id(&s.json()).to_string()).collect::<String>(),
        );
        let history = History { generation, id };
        let since = generation.saturating_sub(History::of(&image).map_or(0, |h| h.generation));
        let gaps = Gaps(i32::try_from(since).unwrap_or(i32::MAX).max(1));
        let topics = topics::recover(&image, surveys, gaps)?;
        let epoch =
            gaps.epoch(surveys.iter().map(|s| s.epoch.max(s.position.0)).max().unwrap_or(0));
        let position =
            Position { offset: max(|s| s.position.1).saturating_add(gaps.of(OFFSET_GAP)), epoch };
        // By the clock too, in case that no survivor has the counter.
        let next = image.next_producer_id().checked_add(gaps.of(PRODUCER_ID_GAP)).unwrap_or(0);
        let by_clock = max(|s| s.taken_ms).saturating_mul(1000);
        let by_clock = by_clock.saturating_add(PRODUCER_ID_GAP.saturating_mul(generation.into()));
        let next = next.max(by_clock).max(image.next_producer_id());

        let kraft = Record::FeatureLevel { name: KRAFT_VERSION.into(), level: 1 };
        let records = image.to_records().filter_map(carried_over).chain(topics.records);
        let mirror = mirror::Verdict::of(&image, surveys);
        let records = records.filter_map(|record| mirror.applied(record));
        let records = records.chain(dynamic_voters.is_some().then_some(kraft));
        let ids = Record::ProducerIds { broker: NodeId(-1), epoch: -1, next };
        let recovered = image_of(position, records.chain([ids, hold::record(), history.record()]));
        let contradiction = |e| format!("the surveys contradict each other: {e}");
        let with = |image: &Image, more: Vec<Record>| {
            image_of(position, image.to_records().chain(more)).map_err(contradiction)
        };
        let mut recovered = recovered.map_err(contradiction)?;
        let (found, in_bucket) = bucket::recover(&recovered, surveys);
        if !found.is_empty() {
            recovered = with(&recovered, found)?;
        }
        let Adoption { records: heads, ignored, risk } =
            bucket::unsettle(&image, &recovered, surveys);
        if !heads.is_empty() {
            recovered = with(&recovered, heads)?;
        }

        let is_gone = |id: &NodeId| image.management().decommission(*id).is_some_and(|d| d.is_done);
        let expected = image.brokers().iter().map(|b| b.id).chain(voters.iter().map(|v| v.id));
        let missing = expected.filter(|id| !is_gone(id) && surveys.iter().all(|s| s.node != id.0));
        let kind = if dynamic_voters.is_some() { "dynamic" } else { "static" };
        let mut report = vec![
            format!("cluster {}, recovery {generation} (history {history})", source.cluster_id),
            format!("surveys: nodes {}", some(surveys.iter().map(|s| s.node))),
            format!("new {kind} quorum: nodes {}", some(voters.iter().map(|v| v.id))),
        ];
        report.extend(origin(source, &image));
        report.push(
            "on hold until `vltava recover confirm`: retention, compaction and all other \
             automatic deletion"
                .to_owned(),
        );
        let findings = surveys.iter().flat_map(|s| s.findings.iter().map(|f| (s.node, f)));
        report.extend(
            findings.map(|(node, finding)| format!("unreadable on node {node}: {finding}")),
        );
        report.extend(mirror.line);
        report
            .extend(topics.report.into_iter().chain(in_bucket).chain(ignored).chain(risk.clone()));
        Ok(Self {
            cluster_id: source.cluster_id.clone(),
            history,
            missing: missing.map(|id| id.0).collect(),
            metadata: AtRest { epoch, image: Arc::new(recovered), voters },
            dynamic_voters,
            ends: topics.ends,
            replacement_risk: risk,
            report,
        })
    }
}

fn origin(source: &Survey, image: &Image) -> [String; 2] {
    let (epoch, offset) = source.position;
    if offset < 0 {
        return [
            "metadata: none is left, so topics are rebuilt from the partition directories"
                .to_owned(),
            "lost: all configs, ACLs, users, quotas and delegation tokens".to_owned(),
        ];
    }
    [
        format!(
            "metadata: from node {} (surveyed {}), up to offset {offset} in epoch {epoch}, with {} \
             topic(s) and {} ACL(s)",
            source.node,
            Civil::from_unix_ms(source.taken_ms).java_date(),
            image.topics().len(),
            image.acls().iter().count()
        ),
        "may be lost: metadata changes after that offset. Check ACLs, users and configs: deleted \
         ones may be back"
            .to_owned(),
    ]
}
