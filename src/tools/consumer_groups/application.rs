//! `kafka-streams-application-reset`: resets a Kafka Streams application, whose instances are a
//! consumer group (`StreamsResetter`). `kafka-streams-groups` does so for those with `group.protocol=streams`.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    process::ExitCode,
};

use clap::Parser;
use serde_json::{Value, json};

use super::super::{
    admin::{self, Admin, AdminError, Bootstrap, ClientProperties, KeyType},
    args,
    new_offsets::{
        Offsets,
        reset::{Reset, ResetOptions},
    },
    output::{self, exit_code, fail, print},
    streams_groups,
    topics::{delete_topics, matching},
};
use crate::{
    admin::partitions::TopicPartition,
    base::ErrorCode,
    wire::api::{
        groups::{LeaveGroupRequest, MemberIdentity},
        metadata::MetadataResponseTopic,
    },
};

/// How the names of internal topics end.
const KINDS: [&str; 4] = [
    "-changelog",
    "-repartition",
    "-subscription-registration-topic",
    "-subscription-response-topic",
];
/// Parts of the names of others, which end with a number and `-topic`.
const JOINS: [&str; 2] =
    ["-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-", "-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-"];

/// This tool resets a Kafka Streams application so that it reprocesses its input from scratch: it
/// resets the offsets of input topics and deletes the application's internal topics. Stop all
/// instances first, and delete their local state afterwards (`KafkaStreams#cleanUp`). Try it with
/// --dry-run first.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
#[command(arg = args::json_flag())]
pub struct Arguments {
    /// The application's application.id.
    #[arg(long, value_name = "ID")]
    application_id: String,
    /// The servers to connect to.
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:9092")]
    bootstrap_server: String,
    /// Comma-separated list of the application's input topics.
    #[arg(long, value_name = "TOPICS", value_delimiter = ',')]
    input_topics: Vec<String>,
    /// (DEPRECATED) The application's intermediate topics: their offsets skip to the end.
    #[arg(long, value_name = "TOPICS", value_delimiter = ',')]
    intermediate_topics: Vec<String>,
    /// Comma-separated list of internal topics to delete. Default: all.
    #[arg(long, value_name = "TOPICS", value_delimiter = ',')]
    internal_topics: Vec<String>,
    /// Reset offsets to a specific offset.
    #[arg(long, value_name = "OFFSET", allow_negative_numbers = true)]
    to_offset: Option<i64>,
    /// Reset offsets to the latest offset.
    #[arg(long)]
    to_latest: bool,
    /// Reset offsets to the earliest offset (the default).
    #[arg(long)]
    to_earliest: bool,
    /// Reset offsets by a duration before the current time: PnDTnHnMnS.
    #[arg(long, value_name = "DURATION")]
    by_duration: Option<String>,
    /// Reset offsets to a datetime: YYYY-MM-DDThh:mm:ss.sss, in UTC or with a UTC offset.
    #[arg(long, value_name = "DATETIME")]
    to_datetime: Option<String>,
    /// Reset offsets to the values in a CSV file.
    #[arg(long, value_name = "FILE")]
    from_file: Option<PathBuf>,
    /// Shift committed offsets by this amount, positive or negative.
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Remove remaining group members of stopped instances.
    #[arg(long)]
    force: bool,
    /// Only show what would be done.
    #[arg(long)]
    dry_run: bool,
    /// (DEPRECATED) The same as --command-config.
    #[arg(long, value_name = "FILE", conflicts_with = "command_config")]
    config_file: Option<PathBuf>,
    /// Property file containing configs to be passed to the client.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    match carry_out(&arguments) {
        Ok(true) => exit_code(),
        Ok(false) => ExitCode::FAILURE,
        Err(AdminError::Usage(text)) => fail(&text),
        Err(e) => fail(&format!("ERROR: {}", e.with_class())),
    }
}

/// What was reset, or would be, for the JSON output.
#[derive(Debug, Default)]
struct Done {
    offsets: Vec<Value>,
    internal_topics: Vec<String>,
}

/// Whether all topics that were named are there.
fn carry_out(a: &Arguments) -> Result<bool, AdminError> {
    if a.config_file.is_some() {
        _ = print(
            "Option --config-file has been deprecated and will be removed in a future version. Use \
             --command-config instead.\n",
        );
    }
    let to = a.scenario();
    to.check(true, "").map_err(AdminError::Usage)?;
    let file = a.command_config.as_deref().or(a.config_file.as_deref());
    let properties = ClientProperties::read(file).map_err(AdminError::Usage)?;
    let mut admin = Admin::new(&Bootstrap::Servers(a.bootstrap_server.clone()), properties)?;
    admin::run(async move {
        free_of_members(&mut admin, a).await?;
        let topics = matching(&mut admin, None, false).await?;
        if a.dry_run {
            _ = print(
                "----Dry run displays the actions which will be performed when running Streams \
                 Reset Tool----\n",
            );
        }

        let mut done = Done::default();
        let found_all = reset(&mut admin, a, &to, &topics, &mut done).await?;
        let is_ok = delete(&mut admin, a, &topics, &mut done).await? && found_all;

        _ = output::report_json(|| {
            json!({
                "ok": is_ok, "dryRun": a.dry_run, "offsets": done.offsets,
                "internalTopics": done.internal_topics,
            })
        });
        Ok(is_ok)
    })
}

impl Arguments {
    fn scenario(&self) -> ResetOptions {
        let named = self.to_offset.is_some()
            || self.to_latest
            || self.by_duration.is_some()
            || self.to_datetime.is_some()
            || self.from_file.is_some()
            || self.shift_by.is_some();
        ResetOptions {
            execute: !self.dry_run,
            to_offset: self.to_offset,
            from_file: self.from_file.clone(),
            to_datetime: self.to_datetime.clone(),
            by_duration: self.by_duration.clone(),
            to_earliest: self.to_earliest || !named,
            to_latest: self.to_latest,
            shift_by: self.shift_by,
            ..ResetOptions::default()
        }
    }
}

/// Sees to it that nobody is in the group.
async fn free_of_members(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let id = &a.application_id;
    let members = match admin.describe_group(id).await {
        Ok(group) => group.members,
        Err(e) if e.code() == Some(ErrorCode::GroupIdNotFound) => Vec::new(),
        Err(e) => return Err(e),
    };
    // Kafka's tool takes it for one that is not there, and deletes topics of an application that runs.
    if members.is_empty() && streams_groups::described(admin, id).await.is_ok() {
        return Err(AdminError::Usage(format!(
            "ERROR: '{id}' is a streams group (group.protocol=streams). Use kafka-streams-groups \
             --reset-offsets --group {id} --all-input-topics --to-earliest --execute \
             --delete-all-internal-topics"
        )));
    }
    if members.is_empty() {
        return Ok(());
    }
    if !a.force {
        let shown = members.iter().map(|m| format!("{} on {} ({})", m.client_id, m.host, m.id));
        return Err(AdminError::Usage(format!(
            "ERROR: Consumer group '{id}' is still active and has following members: {}. Make sure \
             to stop all running application instances before running the reset tool. Use option \
             '--force' to remove active members from the group.",
            shown.collect::<Vec<_>>().join(", ")
        )));
    }
    _ = print(&format!("Force deleting all active members in the group: {id}\n"));
    let members = members.into_iter().map(|m| MemberIdentity {
        member_id: m.id,
        group_instance_id: m.instance_id,
        reason: Some("application reset".to_owned()),
    });
    let request = LeaveGroupRequest {
        group_id: id.clone(),
        members: members.collect(),
        ..Default::default()
    };
    let response = admin.call_coordinator(KeyType::Group, id, &request, |r| r.error_code).await?;
    AdminError::check(response.error_code, None)
}

/// Resets the offsets of the topics that are read; whether all are there.
async fn reset(
    admin: &mut Admin,
    a: &Arguments,
    to: &ResetOptions,
    topics: &BTreeMap<String, MetadataResponseTopic>,
    done: &mut Done,
) -> Result<bool, AdminError> {
    if a.input_topics.is_empty() && a.intermediate_topics.is_empty() {
        _ = print("No input or intermediate topics specified. Skipping seek.\n");
        return Ok(true);
    }
    let id = &a.application_id;
    let end = ResetOptions { to_latest: true, execute: !a.dry_run, ..ResetOptions::default() };
    let kinds = [
        (&a.input_topics, "Reset-offsets for", "input", to),
        (&a.intermediate_topics, "Seek-to-end for", "intermediate", &end),
    ];
    for (names, what, kind, _) in kinds.iter().filter(|(names, ..)| !names.is_empty()) {
        _ = print(&format!("{what} {kind} topics [{}]\n", names.join(", ")));
    }
    let mut found_all = true;
    for (names, _, kind, _) in kinds {
        let missing = names.iter().filter(|name| !topics.contains_key(*name));
        let missing: String = missing.map(|name| format!("Topic: {name}\n")).collect();
        if !missing.is_empty() {
            found_all = false;
            _ = print(&format!("Following {kind} topics are not found, skipping them\n{missing}"));
        }
    }
    for (names, _, kind, to) in kinds {
        let found = names.iter().filter_map(|name| Some((name, topics.get(name)?)));
        let partitions: BTreeSet<TopicPartition> = found
            .flat_map(|(name, topic)| {
                let all = topic.partitions.iter().map(|p| p.partition_index);
                all.map(|p| TopicPartition::new(name.as_str(), p))
            })
            .collect();
        if partitions.is_empty() {
            continue;
        }
        let groups = [id.clone()];
        let mut reset = Reset::new(to, &groups)?;
        reset.group(admin, id.clone(), partitions).await?;
        let offsets = reset.into_offsets();
        for (TopicPartition { topic, partition }, offset) in &offsets {
            let object = json!({ "topic": topic, "partition": partition, "newOffset": offset });
            done.offsets.push(object);
        }

        let place = if kind == "input" { "to" } else { "to end" };
        _ = print(&format!(
            "Following {kind} topics offsets will be reset {place} (for consumer group {id})\n{}",
            shown(&offsets)
        ));
    }
    _ = print("Done.\n");
    Ok(found_all)
}

fn shown(offsets: &Offsets) -> String {
    let line = |(tp, offset): (&TopicPartition, &i64)| {
        format!("Topic: {} Partition: {} Offset: {offset}\n", tp.topic, tp.partition)
    };
    offsets.iter().map(line).collect()
}

/// Deletes the internal topics that are meant; whether all could be.
async fn delete(
    admin: &mut Admin,
    a: &Arguments,
    topics: &BTreeMap<String, MetadataResponseTopic>,
    done: &mut Done,
) -> Result<bool, AdminError> {
    let names = topics.keys().map(String::as_str);
    let internal: BTreeSet<&str> =
        names.filter(|name| is_internal(name, &a.application_id)).collect();
    let (which, meant) = match a.internal_topics.is_empty() {
        true => ("inferred", internal),
        false => {
            let named: BTreeSet<&str> = a.internal_topics.iter().map(String::as_str).collect();
            if let Some(odd) = named.difference(&internal).next() {
                return Err(AdminError::Usage(format!(
                    "ERROR: Invalid topic specified in the --internal-topics option: {odd} is not \
                     an internal topic of {}. Do a dry run without the --internal-topics option \
                     to see the list of all internal topics that can be deleted.",
                    a.application_id
                )));
            }
            ("specified", named)
        }
    };
    let list: Vec<&str> = meant.iter().copied().collect();
    _ = print(&format!("Deleting {which} internal topics [{}]\n", list.join(", ")));
    done.internal_topics = list.into_iter().map(str::to_owned).collect();

    let mut deleted_all = true;
    if !a.dry_run {
        for (name, done) in delete_topics(admin, &meant).await? {
            if let Err(e) = done {
                deleted_all = false;
                _ = fail(&format!("ERROR: Deleting internal topic {name} failed: {e}"));
            }
        }
    }
    _ = print("Done.\n");
    Ok(deleted_all)
}

/// Whether the application made the topic for itself (`StreamsResetter.matchesInternalTopicFormat`).
pub(crate) fn is_internal(topic: &str, application: &str) -> bool {
    let rest = topic.strip_prefix(application).filter(|rest| rest.starts_with('-'));
    let is_of_join = |rest: &str| {
        let number = JOINS.iter().find_map(|join| Some(rest.split_once(join)?.1));
        let number = number.and_then(|text| text.strip_suffix("-topic"));
        number.is_some_and(|n| !n.is_empty() && n.bytes().all(|b| b.is_ascii_digit()))
    };
    rest.is_some_and(|rest| KINDS.iter().any(|kind| rest.ends_with(kind)) || is_of_join(rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn internal_topics_are_those_of_the_application() {
        for name in [
            "app-a-changelog",
            "app-a-repartition",
            "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000012-topic",
            "app-x-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-1-topic",
        ] {
            assert!(is_internal(name, "app"), "{name}");
        }
        for name in ["app-out", "app2-a-changelog", "appchangelog", "other-a-repartition"] {
            assert!(!is_internal(name, "app"), "{name}");
        }
    }

    #[test]
    fn offsets_go_to_the_start_if_nothing_else_is_said() {
        let of = |text: &str| {
            let words = std::iter::once("reset").chain(text.split_whitespace());
            Arguments::try_parse_from(words).unwrap().scenario().check(true, "")
        };
        assert_eq!(of("--application-id a"), Ok(()));
        assert_eq!(of("--application-id a --shift-by -3"), Ok(()));
        let both = of("--application-id a --to-latest --to-earliest").unwrap_err();
        assert!(both.contains("can't be used with"), "{both}");
    }
}
