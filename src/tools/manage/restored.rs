//! Checks an undeleted topic as its clients will find it. The controller has only written metadata:
//! whether the brokers still had the logs, and whether enough replicas are in sync, shows here.

use std::{collections::BTreeSet, time::Duration};

use tokio::time::{Instant, sleep, timeout};

use crate::{
    admin::{
        Admin, AdminError,
        partitions::{LATEST, TopicPartition},
        scrubbers::describe_states,
    },
    base::ErrorCode,
    client::partial::{Gap, Gaps, Partial},
    config::registry::renamed_subjects,
    output::note,
    scrub, topics_describe,
    transactions::hanging,
    wire::manage::RestorableTopic,
};

const POLL: Duration = Duration::from_millis(100);
/// A longer wait is explained.
const QUIET: Duration = Duration::from_secs(3);
/// For one round of requests.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) enum Verdict {
    /// Every partition has a leader that serves its log, and accepts `acks=all`. With the sum of
    /// the end offsets.
    Works { ends: i64 },
    /// What is missing.
    Lacks(String),
    /// Why this client cannot check.
    Unchecked(String),
}

async fn examine(
    client: &mut Admin,
    name: &str,
    deleted: &RestorableTopic,
    gaps: &mut Gaps,
) -> Result<Verdict, AdminError> {
    let topic = client.topics(&BTreeSet::from([name])).await?.remove(name);
    let Some(topic) = topic.filter(|topic| topic.topic_id == deleted.topic_id) else {
        return Ok(Verdict::Lacks("the broker does not list it".to_owned()));
    };
    let configs = topics_describe::configs(client, &[name.to_owned()]).await?;
    let configs = configs.get(name).map_or(&[][..], Vec::as_slice);
    let min_isr = topics_describe::min_isr(configs);
    for p in &topic.partitions {
        let (number, isr) = (p.partition_index, p.isr_nodes.len());
        if p.leader_id < 0 {
            return Ok(Verdict::Lacks(format!("{name}-{number} has no leader")));
        }
        if isr < min_isr.min(p.replica_nodes.len()) {
            return Ok(Verdict::Lacks(format!(
                "{name}-{number} has {isr} in-sync replica(s) and min.insync.replicas={min_isr}, \
                 so it rejects acks=all and may hide its last records"
            )));
        }
    }
    // A leader responds only once its high watermark has reached the log that it was elected with.
    let all = (0..deleted.partitions).map(|number| TopicPartition::new(name, number)).collect();
    let mut ends = 0_i64;
    for (partition, end) in client.offsets(&all, LATEST).await? {
        match end {
            Ok(end) => ends = ends.saturating_add(end),
            Err(e) => {
                let what = format!("the leader of {partition} does not serve it: {e}");
                return Ok(Verdict::Lacks(what));
            }
        }
    }
    let mut leaders = client.describe_cluster(true).await?.brokers;
    leaders.retain(|broker| topic.partitions.iter().any(|p| p.leader_id == broker.broker_id));
    let leads = |id, number| {
        topic.partitions.iter().any(|p| (p.leader_id, p.partition_index) == (id, number))
    };
    for (id, state) in describe_states(client, &leaders).await.accept(gaps) {
        if let Some(c) = state.corrupt.iter().find(|c| c.topic == name && leads(id, c.partition)) {
            let what = format!("its leader has a corrupt replica of {c}; {}", c.next_step());
            return Ok(Verdict::Lacks(what));
        }
    }
    match hanging::of_any_age(client, &Vec::from_iter(all), Some(&deleted.name)).await {
        Ok(lines) if lines.is_empty() => {}
        Ok(lines) => return Ok(Verdict::Lacks(format!("{}; {}", lines.join("; "), hanging::FIX))),
        Err(e) if e.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            gaps.insert(Gap::unchecked("hanging transactions", "that needs Read on the topic"));
        }
        Err(e) if e.code() == Some(ErrorCode::CoordinatorNotAvailable) => {
            gaps.insert(Gap::unchecked(
                "hanging transactions",
                "a transaction coordinator is down",
            ));
        }
        Err(e) => return Err(e),
    }
    let get = |key: &str| configs.iter().find(|entry| entry.name == key)?.value.as_deref();
    Ok(match renamed_subjects(name, &deleted.name, get) {
        Some(why) => Verdict::Unchecked(why),
        None => Verdict::Works { ends },
    })
}

/// Scrubs the topic, since nothing has read its logs while it was deleted. Describes a range that
/// could not be repaired, if there is one.
async fn find_corruption(client: &Admin, name: &str, limit: Duration) -> Partial<Option<String>> {
    let mut admin = client.manager();
    let (corrupt, reasons) = match timeout(limit, scrub::verify_topic(&mut admin, name)).await {
        Ok(Ok(report)) => (report.corrupt.into_iter().next(), report.unchecked),
        Ok(Err(e)) => (None, vec![e.to_string()]),
        Err(_) => (None, vec!["the scrub exceeds --timeout".to_owned()]),
    };

    let found = corrupt.map(|(what, fix)| format!("it has a corrupt replica on {what}; {fix}"));
    let gap = |why: String| {
        Gap::unchecked("its checksums", format!("{why}. Run `vltava scrub --topic {name}`"))
    };
    Partial::new(found, reasons.into_iter().map(gap))
}

fn unchecked(why: &str) -> Partial<Verdict> {
    Partial::new(Verdict::Unchecked(why.to_owned()), [Gap::unchecked("the topic", why)])
}

/// Waits up to `limit` for the topic `deleted` to work under `name`.
pub(super) async fn check(
    client: &Admin,
    name: &str,
    deleted: &RestorableTopic,
    limit: Duration,
) -> Partial<Verdict> {
    crate::output::begin_change();
    if client.speaks_to_controllers() {
        return unchecked("that needs --bootstrap-server.");
    }
    let (began, mut is_noted) = (Instant::now(), false);
    loop {
        let mut gaps = Gaps::new();
        // A cancelled attempt would leave a response unread, so each has its own connection.
        let attempt =
            timeout(ATTEMPT_TIMEOUT, examine(&mut client.manager(), name, deleted, &mut gaps))
                .await;
        let lacks = match attempt {
            Ok(Ok(Verdict::Lacks(what))) => what,
            Ok(Ok(works @ Verdict::Works { .. })) => {
                let found = Box::pin(find_corruption(client, name, limit)).await.accept(&mut gaps);
                return Partial::new(found.map_or(works, Verdict::Lacks), gaps);
            }
            Ok(Ok(Verdict::Unchecked(why))) => {
                let verdict = unchecked(&why).accept(&mut gaps);
                return Partial::new(verdict, gaps);
            }
            Ok(Err(e)) if e.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                return unchecked("that needs Describe and DescribeConfigs on the topic.");
            }
            Ok(Err(e)) => e.to_string(),
            Err(_) => "a broker does not respond".to_owned(),
        };
        if began.elapsed() >= limit {
            return Partial::new(Verdict::Lacks(lacks), gaps);
        }
        if began.elapsed() >= QUIET && !std::mem::replace(&mut is_noted, true) {
            note(&format!("waiting: {lacks}"));
        }
        sleep(POLL).await;
    }
}
