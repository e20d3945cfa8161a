//! Checks a running cluster against the surveys that it was recovered from.

use std::{collections::BTreeSet, time::Duration};

use tokio::time::{Instant, sleep};
use vltava_client::admin::{
    Admin, AdminError,
    partitions::{LATEST, TopicPartition},
};

use super::{Outcome, some};
use crate::tools::output::note;

const POLL: Duration = Duration::from_millis(500);

/// What is wrong after `timeout`, a line each; nothing as soon as all is well.
pub(crate) async fn verify(
    client: &mut Admin,
    outcome: &Outcome,
    timeout: Duration,
) -> Result<Vec<String>, AdminError> {
    let (found, expected) = (client.describe_cluster(false).await?.cluster_id, &outcome.cluster_id);
    if found != *expected {
        return Err(AdminError::Usage(format!(
            "the surveys are of cluster {expected}, not of {found}"
        )));
    }
    let deadline = Instant::now() + timeout;
    let mut is_logged = false;
    loop {
        let problems = problems(client, outcome).await?;
        if problems.is_empty() || Instant::now() >= deadline {
            return Ok(problems);
        }
        if !std::mem::replace(&mut is_logged, true) {
            let what = problems.iter().filter_map(|problem| problem.lines().next());
            note(&format!("waiting up to {} s; {}", timeout.as_secs(), some(what)));
        }
        sleep(POLL).await;
    }
}

async fn problems(client: &mut Admin, outcome: &Outcome) -> Result<Vec<String>, AdminError> {
    let (mut absent, mut old, mut offline, mut short): (Vec<_>, Vec<_>, Vec<_>, Vec<_>) =
        Default::default();
    let (topics, mut led) = (client.metadata(None).await?.topics, BTreeSet::new());
    let mut seen = BTreeSet::new();
    for topic in &topics {
        let Some(recovered) = outcome.metadata.image.topics().by_id(topic.topic_id) else {
            continue;
        };
        seen.insert(&recovered.name);
        for p in &topic.partitions {
            let Some(first) = recovered.partition(p.partition_index) else { continue };
            let tp = TopicPartition::new(&*recovered.name, p.partition_index);
            match (p.leader_id >= 0, p.leader_epoch >= first.leader_epoch) {
                (true, true) => _ = led.insert(tp),
                (true, false) => old.push(tp.to_string()),
                (false, _) => offline.push(tp.to_string()),
            }
        }
    }
    absent.extend(outcome.ends.keys().filter(|name| !seen.contains(name)).map(ToString::to_string));
    let mut unserved = Vec::new();
    for (tp, found) in client.offsets(&led, LATEST).await? {
        let ends = outcome.ends.get(tp.topic.as_str());
        let expected = ends.and_then(|ends| ends.get(usize::try_from(tp.partition).ok()?)).copied();
        match (found, expected.unwrap_or(0)) {
            (Ok(end), expected) if end >= expected => {}
            (Ok(end), expected) => short.push(format!("{tp} at {end} instead of {expected}")),
            (Err(e), _) => unserved.push(format!("{tp} ({e})")),
        }
    }
    let kinds = [
        (
            absent,
            "missing topics",
            "check that this is the recovered cluster, and that the user may describe them",
        ),
        (old, "not recovered", "run `vltava recover run` on every controller, with these surveys"),
        (offline, "without a leader", "start all brokers; if one is lost, run an unclean election"),
        (
            unserved,
            "not served by their leaders",
            "run `vltava doctor`: a tiered partition waits until its leader may use the bucket",
        ),
        (
            short,
            "readable only in part",
            "start all brokers: the last records count once min.insync.replicas have them",
        ),
    ];
    let found = kinds.into_iter().filter(|(names, ..)| !names.is_empty());
    Ok(found.map(|(names, what, fix)| format!("{what}: {}\n  fix: {fix}", some(names))).collect())
}
