//! Tiered storage and the backup: whether all brokers can use the same bucket, and what a restore
//! would lose.

use std::{collections::BTreeSet, time::Duration};

use tokio::task::JoinSet;
use vltava_client::{
    admin::{Admin, AdminError, backup::checked_status, partitions::address},
    partial::Gaps,
};

use super::{Check, Depth, Finding};
use crate::{
    base::ports::Entropy as _,
    config::tier::{BACKUP_AGE, READ_ONLY},
    metadata::backup::Status,
    os::OsEntropy,
    wire::{
        api::metadata::DescribeClusterBroker,
        tier::{TierRequest, TierResponse, TieredTopic, action},
    },
};

/// An upload that is due for so long is stuck.
const LAG_SECONDS_MAX: i64 = 900;
/// For the listing of a large bucket. The other findings are not printed meanwhile.
const CHECK_WAIT: Duration = Duration::from_secs(120);
const SLOW_UPLOADS: &str = "look for an open transaction, and at remote.log.copy.disable and \
     remote.log.manager.copy.max.bytes.per.second";

fn of_topic(broker: i32, state: &TierResponse, topic: &TieredTopic) -> Vec<Finding> {
    let TieredTopic { name, lag_segments, lag_seconds, unsaved_ms, unknown_objects, .. } = topic;
    let mut out = Vec::new();
    if !topic.problems.is_empty() && state.problem.is_empty() {
        let what = format!("tiered storage of topic {name} fails on broker {broker}");
        out.extend(topic.problems.iter().map(|why| Finding::new(&what, why)));
    } else if *lag_seconds > LAG_SECONDS_MAX && !state.is_read_only {
        let what = format!(
            "broker {broker} has {lag_segments} segments of topic {name} that have waited \
             {lag_seconds} s for their upload"
        );
        out.push(Finding::new(what, SLOW_UPLOADS));
    } else if (0..*unsaved_ms).contains(&state.backup_age_ms)
        && state.problem.is_empty()
        && Status::read(&state.backup).problems.is_empty()
    {
        let what = format!(
            "a restore would lose records of topic {name} that are {} s old, although \
             {BACKUP_AGE}={}",
            unsaved_ms / 1000,
            state.backup_age_ms
        );
        out.push(Finding::new(what, SLOW_UPLOADS));
    }
    out.extend((*unknown_objects > 0).then(|| {
        Finding::note(format!(
            "broker {broker} has found {unknown_objects} unknown objects of topic {name} in the \
             bucket. They stay until they expire, or `vltava bucket clean` removes them"
        ))
    }));
    out
}

/// What a restore would lose. `is_complete`: every broker has responded.
fn exposure(states: &[(i32, TierResponse)], is_complete: bool) -> Vec<Finding> {
    let writers = || states.iter().map(|(_, s)| s).filter(|s| !s.url.is_empty() && !s.is_read_only);
    let oldest = writers().flat_map(|state| &state.topics).max_by_key(|topic| topic.unsaved_ms);
    let age = oldest.map(|topic| match topic.unsaved_ms {
        0 if !is_complete => "no record waits for its upload on the brokers that respond".into(),
        0 => "no record waits for its upload. `vltava restore verify` checks the objects".into(),
        1..1000 => format!(
            "a restore would lose records of topic {}, which wait for their upload",
            topic.name
        ),
        ms => format!(
            "the oldest record that a restore would lose is {} s old, in topic {}",
            ms / 1000,
            topic.name
        ),
    });
    let partial = writers()
        .any(|state| state.backup_age_ms < 0)
        .then(|| format!("only tiered topics are in the bucket. To back up all, set {BACKUP_AGE}"));
    age.into_iter().chain(partial).map(Finding::note).collect()
}

/// The responses of `brokers` to `request`, by id.
async fn query_all(
    client: &Admin,
    brokers: &[DescribeClusterBroker],
    request: &TierRequest,
    out: &mut Vec<Finding>,
) -> Vec<(i32, TierResponse)> {
    let mut calls = JoinSet::new();
    for broker in brokers.iter().cloned() {
        let mut client = client.manager();
        let request = request.clone();
        calls.spawn(async move {
            let response = async {
                let response = client.call_node(&address(&broker)?, &request).await?;
                AdminError::check(response.error_code, response.error_message.clone())?;
                Ok::<_, AdminError>(response)
            };
            (broker.broker_id, response.await)
        });
    }
    let mut responses = calls.join_all().await;
    responses.sort_by_key(|(id, _)| *id);

    let conclude = |(id, response)| {
        Some((id, Check::of(&format!("the bucket of broker {id}")).conclude(response, out)?))
    };
    responses.into_iter().filter_map(conclude).collect()
}

/// What the brokers report of the restore points, once they have checked the bucket.
async fn examine_points(
    client: &Admin,
    brokers: &[DescribeClusterBroker],
    states: &[(i32, TierResponse)],
) -> Vec<Finding> {
    let mut out = Vec::new();
    let mut all = Vec::new();
    for (id, state) in states {
        let Some(broker) = brokers.iter().find(|broker| broker.broker_id == *id) else { continue };
        let mut gaps = Gaps::new();
        let status = checked_status(client.manager(), broker, state, CHECK_WAIT).await;
        all.push(status.accept(&mut gaps));
        out.extend(gaps.iter().map(|gap| Finding::failed("the backup", gap)));
    }

    let points = Status::most_informative(all);
    out.extend(points.problems.iter().map(|why| Finding::new("the backup needs attention", why)));
    out.extend(points.notes.into_iter().map(Finding::note));
    out
}

/// Has one broker write to the bucket. Returns its response, and the request by which all read that.
async fn write_probe(client: &Admin, out: &mut Vec<Finding>) -> (TierResponse, TierRequest) {
    let nonce = OsEntropy.uuid().to_string();
    let write = TierRequest { action: action::PROBE, nonce, execute: true, ..Default::default() };
    let written = client.manager().tier(&write).await;
    let writer = Check::of("writes to the bucket").conclude(written, out).unwrap_or_default();

    let nonce = if writer.has_written { write.nonce } else { String::new() };
    (writer, TierRequest { action: action::PROBE, nonce, ..Default::default() })
}

/// `brokers` are those that respond.
pub(super) async fn examine(
    client: &Admin,
    brokers: &[DescribeClusterBroker],
    all_respond: bool,
    depth: Depth,
) -> Vec<Finding> {
    let mut out = Vec::new();
    let (writer, read) = match depth {
        Depth::Full => write_probe(client, &mut out).await,
        Depth::Routine => {
            (TierResponse::default(), TierRequest { action: action::STATUS, ..Default::default() })
        }
    };
    let states = query_all(client, brokers, &read, &mut out).await;
    if depth == Depth::Routine && states.iter().any(|(_, state)| !state.url.is_empty()) {
        out.push(Finding::note("only `vltava doctor` probes the bucket and checks its objects"));
    }

    for (id, state) in &states {
        if !state.problem.is_empty() {
            out.push(Finding::new(format!("broker {id} cannot use its bucket"), &state.problem));
        }
        out.extend(state.topics.iter().flat_map(|topic| of_topic(*id, state, topic)));
    }
    let is_reported = states.iter().any(|(_, state)| !state.problem.is_empty());
    let problems = writer.problems.iter().chain((!is_reported).then_some(&writer.problem));
    let problems = problems.filter(|why| !why.is_empty());
    out.extend(problems.map(|why| Finding::new("the bucket needs attention", why)));
    let urls: BTreeSet<_> = states.iter().map(|(_, state)| &state.url).collect();
    if urls.len() > 1 {
        out.push(Finding::new(
            format!("the brokers have different buckets: {urls:?}"),
            "give all the same vltava.remote.storage.url",
        ));
    }
    if states.windows(2).any(|pair| pair[0].1.is_read_only != pair[1].1.is_read_only) {
        let fix = format!("give all the same {READ_ONLY}");
        out.push(Finding::new("only some brokers may write to the bucket", fix));
    }
    let notes = states.iter().flat_map(|(_, state)| &state.notes).chain(&writer.notes);
    out.extend(notes.collect::<BTreeSet<_>>().into_iter().map(Finding::note));
    out.extend(Box::pin(examine_points(client, brokers, &states)).await);
    let is_complete = all_respond && states.len() == brokers.len();
    out.extend(exposure(&states, is_complete).into_iter().filter(|_| !is_reported));
    out
}
