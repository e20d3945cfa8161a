//! `vltava undelete`.

use std::{process::ExitCode, time::Duration};

use clap::Parser;
use serde_json::json;

use super::{
    report::{duration, size, text_table},
    restored::{self, Verdict},
    when_reported,
};
use crate::{
    admin::{Admin, AdminError},
    args::joined,
    base::{ErrorCode, ports::Clock as _},
    bootstrap::Nodes,
    os::OsClock,
    output::{accept, fail, note, print},
    wire::manage::{ManageRequest, RestorableTopic, action},
};

const KEPT_WHEN: &str = "Deleted topics are kept for vltava.topic.undelete.ms, which is a day by \
                         default, or until they are purged";

/// Restore a deleted topic with its records, configs and group offsets. Without a topic, list those
/// that can be restored.
#[derive(Debug, Parser)]
pub struct Arguments {
    /// The name of the deleted topic, or its id if several had that name.
    topic: Option<String>,
    #[command(flatten)]
    nodes: Nodes,
    /// Restore it under this name.
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    name: Option<String>,
    /// Remove its data now, for good.
    #[arg(long, requires = "topic", conflicts_with = "name")]
    purge: bool,
    /// Seconds to wait until the restored topic can be read and written, and again for its scrub.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    timeout: u64,
    /// Print the list as JSON.
    #[arg(long, conflicts_with = "topic")]
    json: bool,
}

/// Runs the tool.
pub fn run(a: &Arguments) -> ExitCode {
    super::run(a, &a.nodes, undelete)
}

fn list(topics: &[RestorableTopic]) -> String {
    if topics.is_empty() {
        return format!("No topic can be restored. {KEPT_WHEN}.\n");
    }
    let now = OsClock::new().now().wall_ms;
    let rows = topics.iter().map(|t| {
        vec![
            t.name.as_str().into(),
            t.topic_id.to_string().into(),
            t.partitions.into(),
            size(t.bytes).into(),
            format!("{} ago", duration(now.saturating_sub(t.deleted_ms) / 1000)).into(),
            format!("in {}", duration(t.expires_ms.saturating_sub(now) / 1000)).into(),
        ]
    });
    text_table(&["TOPIC", "ID", "PARTITIONS", "SIZE", "DELETED", "EXPIRES"], rows.collect())
}

fn choose<'t>(all: &'t [RestorableTopic], wanted: &str) -> Result<&'t RestorableTopic, String> {
    let is_meant = |t: &&RestorableTopic| t.name == wanted || t.topic_id.to_string() == wanted;
    match all.iter().filter(is_meant).collect::<Vec<_>>()[..] {
        [topic] => Ok(topic),
        [] => Err(format!("No deleted topic {wanted} can be restored. {KEPT_WHEN}.")),
        ref several => Err(format!(
            "{} deleted topics had the name {wanted}. Specify one by its id, oldest first: {}",
            several.len(),
            joined(several.iter().map(|t| t.topic_id))
        )),
    }
}

fn conclude(name: &str, partitions: i32, verdict: Verdict) -> ExitCode {
    match verdict {
        Verdict::Works { ends } => {
            note(&format!(
                "not checked: whether its logs end where they did at the deletion, which only the \
                 brokers' disks record. The end offsets add up to {ends}"
            ));
            print(&format!("Restored topic {name} with {partitions} partition(s).\n"))
        }
        Verdict::Unchecked(why) => print(&format!(
            "Topic {name} exists again with {partitions} partition(s). Not checked whether it can \
             be read and written: {why}\n"
        )),
        Verdict::Lacks(what) => fail(&format!(
            "Topic {name} exists again, but does not work yet: {what}. See \
             `vltava doctor` and `vltava topics --describe --topic {name}`."
        )),
    }
}

async fn undelete(a: &Arguments, mut client: Admin) -> Result<ExitCode, AdminError> {
    let mut all = client.manage(&ManageRequest::default()).await?.deleted;
    all.sort_by_key(|topic| topic.deleted_ms);
    if a.json {
        let object = |t: &RestorableTopic| {
            json!({
                "topic": t.name, "id": t.topic_id.to_string(), "partitions": t.partitions,
                "bytes": t.bytes, "deletedMs": t.deleted_ms, "expiresMs": t.expires_ms,
            })
        };
        return Ok(print(&crate::table::json(all.iter().map(object).collect::<Vec<_>>())));
    }
    let Some(wanted) = &a.topic else { return Ok(print(&list(&all))) };
    let topic = choose(&all, wanted).map_err(AdminError::Usage)?;
    let name = a.name.as_ref().unwrap_or(&topic.name);
    let request = ManageRequest {
        action: if a.purge { action::PURGE } else { action::UNDELETE },
        topic_id: topic.topic_id,
        name: name.clone(),
        ..Default::default()
    };
    match when_reported(&mut client, &request).await {
        Err(e) if e.code() == Some(ErrorCode::TopicAlreadyExists) => {
            Err(AdminError::Usage(format!(
                "Topic {name} exists. Delete it first, or restore the old one under another name \
                 with --as NAME."
            )))
        }
        Err(e) => Err(e),
        Ok(_) if a.purge => Ok(print(&format!("Purged the deleted topic {name}.\n"))),
        Ok(reply) => {
            reply.blockers.iter().for_each(|why| note(&format!("warning: {why}")));
            let verdict = restored::check(&client, name, topic, Duration::from_secs(a.timeout));
            Ok(conclude(name, topic.partitions, accept(verdict.await)))
        }
    }
}
