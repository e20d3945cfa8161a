//! `kafka-topics --describe`: the requests, and the lines or the JSON that come of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    process::ExitCode,
};

use serde_json::{Value, json};
use vltava_client::partial::{Gap, Partial};

use super::{
    admin::{Admin, AdminError},
    table,
    topics::{Arguments, Report, by_name, ensure_exists, matching},
};
pub(crate) use crate::admin::topics::configs;
use crate::{
    base::{ErrorCode, Uuid},
    wire::api::{
        configs::DescribeConfigsResourceResult,
        metadata::{
            DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponsePartition as Partition,
            DescribeTopicPartitionsResponseTopic as Topic, TopicRequest,
        },
        partitions::{
            ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics,
            OngoingPartitionReassignment as Reassignment,
        },
    },
};

/// DescribeConfigs' source of a value that nobody set.
const DEFAULT_CONFIG: i8 = 5;
/// Partitions in one response if nothing else was requested.
const PARTITIONS_PER_RESPONSE: i32 = 2000;
/// Every page's request repeats all names.
const TOPICS_PER_REQUEST: usize = 500;
const NO_CONTROLLER: &str = "the active controller did not respond in time. Without a controller \
    quorum, leaders and ISRs may be out of date: see vltava doctor";

/// The reassignments of one topic that are under way, by partition.
type Moves = BTreeMap<i32, Reassignment>;

/// What is known of a topic beside its partitions.
struct Seen<'a> {
    entries: &'a [DescribeConfigsResourceResult],
    moves: &'a Moves,
    /// The brokers that are alive.
    live: &'a BTreeSet<i32>,
}

/// Describes the requested topics, or all. Without the controller it prints what the broker knows,
/// and reports a gap: an empty list of offline partitions proves nothing then.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn describe(
    mut admin: Admin,
    a: &Arguments,
    out: &mut String,
) -> Result<ExitCode, AdminError> {
    let names = wanted(&mut admin, a).await?;
    if names.is_empty() {
        out.push_str(&if a.json { table::json(Vec::<Value>::new()) } else { String::new() });
        return Ok(ExitCode::SUCCESS);
    }
    let limit = a.partition_size_limit_per_response.unwrap_or(PARTITIONS_PER_RESPONSE);
    let mut topics = BTreeMap::new();
    for names in names.chunks(TOPICS_PER_REQUEST) {
        topics.append(&mut partitions(&mut admin, names, limit).await?);
    }
    let configs = configs(&mut admin, &names).await?;
    let live = admin.describe_cluster(false).await?.brokers;
    let live: BTreeSet<i32> = live.iter().map(|b| b.broker_id).collect();

    let moves = crate::output::accept(Box::pin(reassignments(&mut admin, &topics)).await?);

    let (none, mut objects) = (Moves::new(), Vec::new());
    for topic in topics.values() {
        let name = topic.name.as_deref().unwrap_or_default();
        let entries = configs.get(name).map(Vec::as_slice).unwrap_or_default();
        let moves = moves.get(name).unwrap_or(&none);
        let seen = Seen { entries, moves, live: &live };
        match a.json {
            true => objects.extend(object(topic, &seen, &a.report)),
            false => topic_lines(topic, &seen, &a.report, out),
        }
    }
    if a.json {
        out.push_str(&table::json(objects));
    }
    Ok(ExitCode::SUCCESS)
}

/// The requested names: an id overrides an expression.
async fn wanted(admin: &mut Admin, a: &Arguments) -> Result<Vec<String>, AdminError> {
    let id = a.topic_id.as_deref().map(str::parse::<Uuid>).transpose();
    let id = id.map_err(|e| AdminError::Usage(e.to_string()))?.filter(|id| !id.is_zero());
    let Some(id) = id else {
        let names: Vec<String> =
            matching(admin, a.topic.as_deref(), a.exclude_internal).await?.into_keys().collect();
        ensure_exists(!names.is_empty(), a)?;
        return Ok(names);
    };

    let mut all = by_name(admin.metadata(None).await?.topics).into_iter();
    let found = all.find(|(_, t)| t.topic_id == id && !(a.exclude_internal && t.is_internal));
    if found.is_none() {
        crate::output::warn(admin.find_hidden_topics().await);
    }
    match found {
        Some((name, _)) => Ok(vec![name]),
        None if a.if_exists => Ok(Vec::new()),
        None => Err(AdminError::Usage(format!("TopicId '{id}' does not exist as expected"))),
    }
}

/// Topics with their partitions, requested page by page.
async fn partitions(
    admin: &mut Admin,
    names: &[String],
    limit: i32,
) -> Result<BTreeMap<String, Topic>, AdminError> {
    let mut found: BTreeMap<String, Topic> = BTreeMap::new();
    let mut request = DescribeTopicPartitionsRequest {
        topics: names.iter().map(|name| TopicRequest { name: name.clone() }).collect(),
        response_partition_limit: limit,
        cursor: None,
    };
    loop {
        let response = admin.call(&request, |_| ErrorCode::None).await?;
        for topic in response.topics {
            AdminError::check(topic.error_code, None)?;
            let name = topic.name.clone().unwrap_or_default();
            match found.get_mut(&name) {
                Some(begun) => begun.partitions.extend(topic.partitions),
                None => _ = found.insert(name, topic),
            }
        }
        if response.next_cursor.is_none() || response.next_cursor == request.cursor {
            return Ok(found);
        }
        request.cursor = response.next_cursor;
    }
}

/// The reassignments under way; none where the cluster does not report them. Only this request
/// needs the controller. It gets the client's whole timeout, since a busy controller looks like
/// none.
async fn reassignments(
    admin: &mut Admin,
    topics: &BTreeMap<String, Topic>,
) -> Result<Partial<BTreeMap<String, Moves>>, AdminError> {
    let all = topics.iter().map(|(name, topic)| ListPartitionReassignmentsTopics {
        name: name.clone(),
        partition_indexes: topic.partitions.iter().map(|p| p.partition_index).collect(),
    });
    let request =
        ListPartitionReassignmentsRequest { topics: Some(all.collect()), ..Default::default() };
    let response = match admin.call(&request, |r| r.error_code).await {
        Ok(response) if response.error_code != ErrorCode::RequestTimedOut => response,
        Ok(_) | Err(AdminError::NoNode { .. }) => {
            let gap = Gap::unchecked("ongoing reassignments", NO_CONTROLLER);
            return Ok(Partial::new(BTreeMap::new(), [gap]));
        }
        Err(AdminError::Unsupported(_)) => return Ok(Partial::default()),
        Err(e) => return Err(e),
    };
    match response.error_code {
        ErrorCode::ClusterAuthorizationFailed => return Ok(Partial::default()),
        code => AdminError::check(code, response.error_message)?,
    }
    let moves = |list: Vec<Reassignment>| list.into_iter().map(|r| (r.partition_index, r));
    let by_topic = response.topics.into_iter().map(|t| (t.name, moves(t.partitions).collect()));
    Ok(Partial::new(by_topic.collect(), None))
}

/// How many replicas a partition has when its reassignment, if there is one, counts not at all.
fn replication_factor(p: &Partition, moves: &Moves) -> usize {
    let of_move = moves.get(&p.partition_index).filter(|m| {
        // It may have ended between the two requests.
        let changing = m.adding_replicas.iter().chain(&m.removing_replicas);
        changing.into_iter().any(|id| p.replica_nodes.contains(id))
    });
    of_move
        .map_or(p.replica_nodes.len(), |m| m.replicas.len().saturating_sub(m.adding_replicas.len()))
}

/// What was set for the topic, or for all.
fn set(entries: &[DescribeConfigsResourceResult]) -> impl Iterator<Item = (&str, &str)> {
    let set = entries.iter().filter(|e| e.config_source != DEFAULT_CONFIG);
    set.map(|e| (e.name.as_str(), e.value.as_deref().unwrap_or("null")))
}

/// The topic with the requested partitions; nothing where none of it is.
fn object(topic: &Topic, seen: &Seen<'_>, report: &Report) -> Option<Value> {
    let min_isr = min_isr(seen.entries);
    let partition = |p: &Partition| {
        let moving = seen.moves.get(&p.partition_index);
        json!({
            "partition": p.partition_index,
            "leader": Some(p.leader_id).filter(|id| *id >= 0),
            "replicas": p.replica_nodes,
            "isr": p.isr_nodes,
            "addingReplicas": moving.map_or(&[][..], |m| &m.adding_replicas),
            "removingReplicas": moving.map_or(&[][..], |m| &m.removing_replicas),
            "elr": p.eligible_leader_replicas,
            "lastKnownElr": p.last_known_elr,
        })
    };
    let all = topic.partitions.iter();
    let partitions: Vec<Value> =
        all.filter(|p| shown(p, seen, report, min_isr)).map(partition).collect();
    let configs: BTreeMap<&str, &str> = set(seen.entries).collect();
    let nothing = (report.topics_with_overrides && configs.is_empty())
        || (report.is_of_partitions() && partitions.is_empty());
    (!nothing).then(|| {
        json!({
            "topic": topic.name,
            "topicId": topic.topic_id.to_string(),
            "configs": configs,
            "partitions": partitions,
        })
    })
}

fn topic_lines(topic: &Topic, seen: &Seen<'_>, report: &Report, out: &mut String) {
    let Seen { entries, moves, .. } = seen;
    let name = topic.name.as_deref().unwrap_or_default();
    let set: Vec<String> = set(entries).map(|(name, value)| format!("{name}={value}")).collect();
    let left_out = report.topics_with_overrides && set.is_empty();
    if !(report.is_of_partitions() || left_out) {
        let factor = topic.partitions.first().map_or(0, |p| replication_factor(p, moves));
        out.push_str(&format!(
            "Topic: {name}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {factor}\t\
             Configs: {}\n",
            topic.topic_id,
            topic.partitions.len(),
            set.join(",")
        ));
    }
    if report.topics_with_overrides {
        return;
    }
    let min_isr = min_isr(entries);
    for p in topic.partitions.iter().filter(|p| shown(p, seen, report, min_isr)) {
        out.push_str(&partition_line(name, p, moves.get(&p.partition_index)));
    }
}

/// How many replicas must be in sync for writes with acks=all.
pub(super) fn min_isr(entries: &[DescribeConfigsResourceResult]) -> usize {
    let min_isr = entries.iter().find(|e| e.name == "min.insync.replicas");
    min_isr.and_then(|e| e.value.as_deref()?.parse().ok()).unwrap_or(1)
}

/// The `min.insync.replicas` that somebody has set. The default follows the replication factor.
pub(super) fn stated_min_isr(entries: &[DescribeConfigsResourceResult]) -> Option<usize> {
    let min_isr = entries.iter().find(|e| e.name == "min.insync.replicas")?;
    let is_default = min_isr.config_source == crate::config::ConfigSource::Default.code();
    min_isr.value.as_deref().filter(|_| !is_default)?.parse().ok()
}

fn shown(p: &Partition, seen: &Seen<'_>, report: &Report, min_isr: usize) -> bool {
    let (isr, led) = (p.isr_nodes.len(), p.leader_id >= 0);
    !report.is_of_partitions()
        || (report.under_replicated_partitions && isr < replication_factor(p, seen.moves))
        || (report.unavailable_partitions && !(led && seen.live.contains(&p.leader_id)))
        || (report.under_min_isr_partitions && (!led || isr < min_isr))
        || (report.at_min_isr_partitions && isr == min_isr)
}

fn partition_line(topic: &str, p: &Partition, moving: Option<&Reassignment>) -> String {
    let list = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    let optional = |ids: &Option<Vec<i32>>| ids.as_deref().map_or_else(|| "N/A".to_owned(), list);
    let leader = if p.leader_id < 0 { "none".to_owned() } else { p.leader_id.to_string() };
    let moving = moving.map_or(String::new(), |m| {
        let (adding, removing) = (list(&m.adding_replicas), list(&m.removing_replicas));
        format!("\tAdding Replicas: {adding}\tRemoving Replicas: {removing}")
    });
    format!(
        "\tTopic: {topic}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}{moving}\tElr: \
         {}\tLastKnownElr: {}\n",
        p.partition_index,
        list(&p.replica_nodes),
        list(&p.isr_nodes),
        optional(&p.eligible_leader_replicas),
        optional(&p.last_known_elr),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic() -> Topic {
        let partition = |partition_index, leader_id, isr: &[i32]| Partition {
            partition_index,
            leader_id,
            replica_nodes: vec![1, 2],
            isr_nodes: isr.to_vec(),
            eligible_leader_replicas: Some(Vec::new()),
            ..Default::default()
        };
        Topic {
            name: Some("t".to_owned()),
            topic_id: Uuid::ONE,
            partitions: vec![partition(0, 1, &[1, 2]), partition(1, -1, &[2])],
            ..Default::default()
        }
    }

    fn lines(report: &Report) -> String {
        lines_while(&Moves::new(), report)
    }

    fn lines_while(moves: &Moves, report: &Report) -> String {
        let entry = |name: &str, value: &str, config_source| DescribeConfigsResourceResult {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            config_source,
            ..Default::default()
        };
        let entries = [
            entry("cleanup.policy", "delete", DEFAULT_CONFIG),
            entry("min.insync.replicas", "2", 1),
            entry("segment.bytes", "1048576", 4),
        ];
        let mut out = String::new();
        let live = BTreeSet::from([1, 2]);
        topic_lines(&topic(), &Seen { entries: &entries, moves, live: &live }, report, &mut out);
        out
    }

    #[test]
    fn a_topic_and_its_partitions_are_kafkas_lines() {
        let expected = "\
Topic: t\tTopicId: AAAAAAAAAAAAAAAAAAAAAQ\tPartitionCount: 2\tReplicationFactor: 2\tConfigs: \
min.insync.replicas=2,segment.bytes=1048576
\tTopic: t\tPartition: 0\tLeader: 1\tReplicas: 1,2\tIsr: 1,2\tElr: \tLastKnownElr: N/A
\tTopic: t\tPartition: 1\tLeader: none\tReplicas: 1,2\tIsr: 2\tElr: \tLastKnownElr: N/A
";
        assert_eq!(lines(&Report::default()), expected);
    }

    #[test]
    fn the_same_is_told_as_json() {
        let (moves, live) = (Moves::new(), BTreeSet::from([1, 2]));
        let seen = Seen { entries: &[], moves: &moves, live: &live };
        let whole = object(&topic(), &seen, &Report::default()).unwrap();
        assert_eq!(whole["topicId"], "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(whole["partitions"][0]["isr"], json!([1, 2]));
        assert_eq!(whole["partitions"][1]["leader"], Value::Null);
        let report = Report { at_min_isr_partitions: true, ..Report::default() };
        let some = object(&topic(), &seen, &report).unwrap();
        assert_eq!(some["partitions"].as_array().map(Vec::len), Some(1));
        let report = Report { topics_with_overrides: true, ..Report::default() };
        assert_eq!(object(&topic(), &seen, &report), None);
    }

    #[test]
    fn reports_show_only_their_partitions() {
        let of = |report: Report| -> Vec<char> {
            let text = lines(&report);
            let at = text.lines().map(|l| l.split("Partition: ").nth(1));
            at.map(|p| p.and_then(|p| p.chars().next()).unwrap()).collect()
        };
        let none = Report::default;
        assert_eq!(of(Report { under_replicated_partitions: true, ..none() }), ['1']);
        assert_eq!(of(Report { unavailable_partitions: true, ..none() }), ['1']);
        assert_eq!(of(Report { under_min_isr_partitions: true, ..none() }), ['1']);
        assert_eq!(of(Report { at_min_isr_partitions: true, ..none() }), ['0']);
        let overrides = lines(&Report { topics_with_overrides: true, ..none() });
        assert_eq!(overrides.lines().count(), 1);
    }

    #[test]
    fn a_reassignment_shows_and_does_not_count_as_under_replicated() {
        let to_two = Reassignment {
            partition_index: 1,
            replicas: vec![2, 1],
            adding_replicas: vec![1],
            removing_replicas: Vec::new(),
        };
        let moves = Moves::from([(1, to_two)]);
        let text = lines_while(&moves, &Report::default());
        let line = "Isr: 2\tAdding Replicas: 1\tRemoving Replicas: \tElr: ";
        assert!(text.lines().nth(2).unwrap().contains(line), "{text}");
        let under = Report { under_replicated_partitions: true, ..Report::default() };
        assert_eq!(lines_while(&moves, &under), "");
    }
}
