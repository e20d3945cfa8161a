//! `kafka-topics`: creates, lists, describes, alters and deletes topics (`TopicCommand`).

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    process::ExitCode,
};

use clap::{Args, Parser};

use super::{
    admin::{self, Admin, AdminError, Bootstrap, ClientProperties, repeats},
    args,
    output::{accept, fail, is_short_form, note, print, print_failure},
    table, topics_describe,
};
pub(crate) use crate::admin::topics::filter;
use crate::{
    base::ErrorCode,
    wire::api::{
        metadata::MetadataResponseTopic,
        topics::{
            CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
            CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
            CreateTopicsRequest, DeleteTopicState, DeleteTopicsRequest,
        },
    },
};

/// How long the controller may take, in milliseconds.
const TIMEOUT_MS: i32 = 30_000;

/// This tool helps to create, delete, describe, or change a topic.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub struct Arguments {
    /// The Kafka server to connect to.
    #[arg(long, value_name = "SERVER")]
    bootstrap_server: Option<String>,
    /// Property file containing configs to be passed to the client.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    #[command(flatten)]
    action: Action,
    /// The topic to create, alter, describe or delete. A regular expression, except with --create.
    /// With --alter and --delete, a plain name such as pay.v1 selects only that topic.
    #[arg(long)]
    pub(super) topic: Option<String>,
    /// The topic-id to describe.
    #[arg(long)]
    pub(super) topic_id: Option<String>,
    /// A topic configuration override for the topic being created, as name=value.
    #[arg(long, value_name = "NAME=VALUE")]
    config: Vec<String>,
    /// Has no effect: use kafka-configs to delete configs.
    #[arg(long, value_name = "NAME")]
    delete_config: Vec<String>,
    /// The number of partitions for the topic being created or altered.
    #[arg(long, allow_negative_numbers = true)]
    partitions: Option<i32>,
    /// The replication factor for each partition in the topic being created.
    #[arg(long, allow_negative_numbers = true)]
    replication_factor: Option<i32>,
    /// Manual partition-to-broker assignments: 1:2,2:3 for two partitions.
    #[arg(long)]
    replica_assignment: Option<String>,
    #[command(flatten)]
    pub(super) report: Report,
    /// When altering, deleting or describing topics: do so only if the topic exists.
    #[arg(long)]
    pub(super) if_exists: bool,
    /// When creating topics: do not fail if the topic already exists.
    #[arg(long)]
    if_not_exists: bool,
    /// Exclude internal topics when listing or describing topics.
    #[arg(long)]
    pub(super) exclude_internal: bool,
    /// Print JSON, with --list and --describe.
    #[arg(long)]
    pub(super) json: bool,
    /// The maximum number of partitions per response when describing topics.
    #[arg(long, value_name = "PARTITIONS")]
    pub(super) partition_size_limit_per_response: Option<i32>,
}

/// One of them must be given, and no other.
#[derive(Debug, Args)]
struct Action {
    /// List all available topics.
    #[arg(long)]
    list: bool,
    /// Create a new topic.
    #[arg(long)]
    create: bool,
    /// Delete a topic.
    #[arg(long)]
    delete: bool,
    /// Alter the number of partitions and replica assignment.
    #[arg(long)]
    alter: bool,
    /// List details for the given topics.
    #[arg(long)]
    describe: bool,
}

impl Action {
    /// The name of what shall be done.
    ///
    /// # Errors
    /// One line: nothing, or more than one thing.
    fn name(&self) -> Result<&'static str, String> {
        let all = [
            (self.list, "list"),
            (self.describe, "describe"),
            (self.create, "create"),
            (self.alter, "alter"),
            (self.delete, "delete"),
        ];
        args::one_of(&all).ok_or_else(|| {
            "Command must include exactly one action: --list, --describe, --create, --alter or \
             --delete"
                .to_owned()
        })
    }
}

/// Which partitions `--describe` shows.
#[derive(Debug, Default, Args)]
pub(super) struct Report {
    /// Only show under-replicated partitions.
    #[arg(long)]
    pub(super) under_replicated_partitions: bool,
    /// Only show partitions whose leader is not available.
    #[arg(long)]
    pub(super) unavailable_partitions: bool,
    /// Only show partitions whose isr count is less than the configured minimum.
    #[arg(long)]
    pub(super) under_min_isr_partitions: bool,
    /// Only show partitions whose isr count is equal to the configured minimum.
    #[arg(long)]
    pub(super) at_min_isr_partitions: bool,
    /// Only show topics that have overridden configs.
    #[arg(long)]
    pub(super) topics_with_overrides: bool,
}

impl Report {
    /// Whether only some partitions are shown, and no topics.
    pub(super) fn is_of_partitions(&self) -> bool {
        self.under_replicated_partitions
            || self.unavailable_partitions
            || self.under_min_isr_partitions
            || self.at_min_isr_partitions
    }
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    let admin = match check(&arguments).and_then(|()| admin(&arguments).map_err(|e| e.to_string()))
    {
        Ok(admin) => admin,
        Err(e) => return fail(&e),
    };
    if !arguments.delete_config.is_empty() {
        note("--delete-config has no effect: use kafka-configs --alter --delete-config");
    }
    let mut out = String::new();
    let done = carry_out(admin, &arguments, &mut out);
    _ = print(&out);
    done.unwrap_or_else(|e| print_failure("Error while executing topic command : ", &e.to_string()))
}

/// What the arguments must and must not have together.
fn check(a: &Arguments) -> Result<(), String> {
    let action = &a.action;
    let needs = |given: bool, option: &str| {
        if given { Ok(()) } else { Err(format!("Missing required argument \"[{option}]\"")) }
    };
    let doing = action.name()?;
    let cannot = |option: &str, other: &str| {
        Err(format!("Option \"[{option}]\" can't be used with option \"[{other}]\""))
    };
    let only_if = |allowed: bool, given: bool, option: &str| match given && !allowed {
        true => cannot(option, doing),
        false => Ok(()),
    };
    if a.bootstrap_server.is_none() {
        return Err("--bootstrap-server must be specified".to_owned());
    }
    if !action.list && !action.describe {
        needs(a.topic.is_some(), "topic")?;
    }
    if action.alter {
        if !a.config.is_empty() {
            return Err("Option combination \"[bootstrap-server],[config]\" can't be used with \
                        option \"[alter]\" (To alter topic configurations, the kafka-configs tool \
                        can be used.)"
                .to_owned());
        }
        needs(a.partitions.is_some(), "partitions")?;
    }
    if action.describe && a.if_exists && a.topic.is_none() && a.topic_id.is_none() {
        return Err("--topic or --topic-id is required to describe a topic".to_owned());
    }
    let (change, assigned) = (action.create || action.alter, a.replica_assignment.is_some());
    only_if(action.create, !a.config.is_empty(), "config")?;
    only_if(change, a.partitions.is_some(), "partitions")?;
    only_if(change, assigned, "replica-assignment")?;
    only_if(action.create, a.replication_factor.is_some(), "replication-factor")?;
    let counts = [("partitions", a.partitions), ("replication-factor", a.replication_factor)];
    if let Some((count, _)) = counts.iter().find(|(_, n)| action.create && assigned && n.is_some())
    {
        return cannot("replica-assignment", count);
    }
    let reports = [
        (a.report.under_replicated_partitions, "under-replicated-partitions"),
        (a.report.under_min_isr_partitions, "under-min-isr-partitions"),
        (a.report.at_min_isr_partitions, "at-min-isr-partitions"),
        (a.report.unavailable_partitions, "unavailable-partitions"),
    ];
    for (given, report) in reports {
        only_if(action.describe, given, report)?;
        if given && a.report.topics_with_overrides {
            return cannot(report, "topics-with-overrides");
        }
    }
    only_if(action.describe, a.report.topics_with_overrides, "topics-with-overrides")?;
    only_if(!(action.create || action.list), a.if_exists, "if-exists")?;
    only_if(action.create, a.if_not_exists, "if-not-exists")?;
    let shows = action.list || action.describe;
    only_if(shows, a.json, "json")?;
    only_if(shows, a.exclude_internal, "exclude-internal")
}

fn admin(a: &Arguments) -> Result<Admin, AdminError> {
    let properties = ClientProperties::read(a.command_config.as_deref());
    let properties = properties.map_err(AdminError::Usage)?;
    let servers = a.bootstrap_server.clone().unwrap_or_default();
    Admin::new(&Bootstrap::Servers(servers), properties)
}

fn carry_out(mut admin: Admin, a: &Arguments, out: &mut String) -> Result<ExitCode, AdminError> {
    admin::run(async move {
        let action = &a.action;
        let done = if action.create {
            create(&mut admin, a, out).await.map_err(|e| repeats::explain(&admin, e))
        } else if action.list {
            let names: Vec<String> = matching(&mut admin, a.topic.as_deref(), a.exclude_internal)
                .await?
                .into_keys()
                .collect();
            out.push_str(&if a.json { table::json(names) } else { names.join("\n") + "\n" });
            Ok(())
        } else if action.delete {
            crate::output::begin_change();
            delete(&mut admin, a).await.map_err(|e| repeats::explain(&admin, e))
        } else if action.alter {
            crate::output::begin_change();
            alter(&mut admin, a).await.map_err(|e| repeats::explain(&admin, e))
        } else {
            return Box::pin(topics_describe::describe(admin, a, out)).await;
        };
        done.map(|()| ExitCode::SUCCESS)
    })
}

async fn create(admin: &mut Admin, a: &Arguments, out: &mut String) -> Result<(), AdminError> {
    let name = a.topic.clone().unwrap_or_default();
    let assignments = assignments(a.replica_assignment.as_deref())?;
    let configs = a.config.iter().map(|text| config(text)).collect::<Result<Vec<_>, _>>()?;
    if name.contains(['.', '_']) && !is_short_form() {
        out.push_str(
            "WARNING: Due to limitations in metric names, topics with a period ('.') or \
             underscore ('_') could collide. To avoid issues it is best to use either, but not \
             both.\n",
        );
    }
    let factor = a.replication_factor.map(|n| i16::try_from(n).ok().filter(|n| *n > 0));
    if factor == Some(None) {
        let text = "The replication factor must be between 1 and 32767 inclusive";
        return Err(AdminError::Usage(text.to_owned()));
    }
    if a.partitions.is_some_and(|n| n < 1) {
        return Err(AdminError::Usage("The partitions must be greater than 0".to_owned()));
    }
    let topic = CreatableTopic {
        name: name.clone(),
        num_partitions: a.partitions.unwrap_or(-1),
        replication_factor: factor.flatten().unwrap_or(-1),
        assignments: (0..)
            .zip(assignments)
            .map(|(partition_index, broker_ids)| CreatableReplicaAssignment {
                partition_index,
                broker_ids,
            })
            .collect(),
        configs,
    };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, ..Default::default() };
    let error = |code: Option<ErrorCode>| code.unwrap_or(ErrorCode::None);
    let response = admin.call(&request, |r| error(r.topics.first().map(|t| t.error_code))).await?;
    for topic in response.topics {
        if topic.error_code == ErrorCode::TopicAlreadyExists && a.if_not_exists {
            return Ok(());
        }
        AdminError::check(topic.error_code, topic.error_message)?;
    }
    out.push_str(&format!("Created topic {name}.\n"));
    Ok(())
}

fn config(text: &str) -> Result<CreatableTopicConfig, AdminError> {
    let pair = text.split_once('=').filter(|(_, value)| !value.trim().is_empty());
    let (name, value) = pair.ok_or_else(|| {
        AdminError::Usage(
            "requirement failed: Invalid topic config: all configs to be added must be in the \
             format \"key=val\"."
                .to_owned(),
        )
    })?;
    let (name, value) = (name.trim().to_owned(), Some(value.trim().to_owned()));
    Ok(CreatableTopicConfig { name, value })
}

/// The replicas of each partition: `1:2,2:3`.
fn assignments(text: Option<&str>) -> Result<Vec<Vec<i32>>, AdminError> {
    let mut out: Vec<Vec<i32>> = Vec::new();
    for (i, list) in text.unwrap_or_default().split(',').enumerate() {
        if list.is_empty() && i == 0 {
            break;
        }
        let ids: Result<Vec<i32>, _> = list.split(':').map(|id| id.trim().parse()).collect();
        let ids = ids.map_err(|_| AdminError::Usage(format!("For input string: \"{list}\"")))?;
        let twice = ids.iter().enumerate().find(|(at, id)| ids.iter().take(*at).any(|o| o == *id));
        if let Some((_, id)) = twice {
            return Err(AdminError::Usage(format!(
                "Partition replica lists may not contain duplicate entries: {id}"
            )));
        }
        if out.first().is_some_and(|first| first.len() != ids.len()) {
            return Err(AdminError::Usage(format!(
                "Partition {i} has different replication factor: {ids:?}"
            )));
        }
        out.push(ids);
    }
    Ok(out)
}

pub(super) fn by_name(
    topics: Vec<MetadataResponseTopic>,
) -> BTreeMap<String, MetadataResponseTopic> {
    topics.into_iter().filter_map(|t| Some((t.name.clone()?, t))).collect()
}

/// All topics, or those whose names `topic` fits. Warns of topics that ACLs hide.
///
/// # Errors
/// See [`AdminError`]; `Usage` if it is no regular expression.
pub(super) async fn matching(
    admin: &mut Admin,
    topic: Option<&str>,
    exclude_internal: bool,
) -> Result<BTreeMap<String, MetadataResponseTopic>, AdminError> {
    let filter = topic.map(filter).transpose()?;
    let named = by_name(accept(admin.visible_topics(topic).await?)).into_iter();
    let mut named: Vec<_> = named.filter(|(_, t)| !(exclude_internal && t.is_internal)).collect();
    if let Some(filter) = filter {
        let names = named.iter().map(|(name, _)| name.as_str());
        let selected = filter.select(names).map_err(AdminError::Usage)?;
        named.retain(|(name, _)| selected.contains(name));
    }
    Ok(named.into_iter().collect())
}

/// The topics to alter or delete.
async fn targets(
    admin: &mut Admin,
    a: &Arguments,
) -> Result<BTreeMap<String, MetadataResponseTopic>, AdminError> {
    let topic = a.topic.as_deref().unwrap_or_default();
    let pattern = admin::topics::targets(topic)?;
    let mut found = by_name(accept(admin.visible_topics(Some(topic)).await?));
    let selected = pattern.select(found.keys().map(String::as_str)).map_err(AdminError::Usage)?;
    found.retain(|name, _| selected.contains(name));
    Ok(found)
}

/// The error if a topic was named and none is there.
pub(super) fn ensure_exists(found: bool, a: &Arguments) -> Result<(), AdminError> {
    match &a.topic {
        Some(topic) if !found && !topic.is_empty() && !a.if_exists => {
            Err(AdminError::Usage(format!("Topic '{topic}' does not exist as expected")))
        }
        _ => Ok(()),
    }
}

async fn alter(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let assigned = assignments(a.replica_assignment.as_deref())?;
    let found = targets(admin, a).await?;
    ensure_exists(!found.is_empty(), a)?;
    if found.is_empty() {
        return Ok(());
    }
    let topics = found.into_iter().map(|(name, topic)| CreatePartitionsTopic {
        name,
        count: a.partitions.unwrap_or(0),
        assignments: (!assigned.is_empty()).then(|| {
            // Partitions that are there keep their replicas.
            let new = assigned.iter().skip(topic.partitions.len());
            new.map(|ids| CreatePartitionsAssignment { broker_ids: ids.clone() }).collect()
        }),
    });
    let request = CreatePartitionsRequest {
        topics: topics.collect(),
        timeout_ms: TIMEOUT_MS,
        validate_only: false,
    };
    let first = |code: Option<ErrorCode>| code.unwrap_or(ErrorCode::None);
    let response = admin.call(&request, |r| first(r.results.first().map(|t| t.error_code))).await?;
    let checked = |code, message| AdminError::check(code, message);
    response.results.into_iter().try_for_each(|t| checked(t.error_code, t.error_message))
}

async fn delete(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let found = targets(admin, a).await?;
    ensure_exists(!found.is_empty(), a)?;
    if found.is_empty() {
        return Ok(());
    }
    remove(admin, found.into_keys().collect()).await
}

/// Deletes topics.
///
/// # Errors
/// See [`AdminError`]: the first rejection.
pub(super) async fn remove(admin: &mut Admin, names: Vec<String>) -> Result<(), AdminError> {
    let names = names.iter().map(String::as_str).collect();
    delete_topics(admin, &names).await?.into_iter().try_for_each(|(_, done)| done)
}

/// Deletes these topics; the inner error is what one is refused.
///
/// # Errors
/// See [`AdminError`]: no node was reachable.
pub(super) async fn delete_topics(
    admin: &mut Admin,
    names: &BTreeSet<&str>,
) -> Result<Vec<(String, Result<(), AdminError>)>, AdminError> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let state =
        |name: &&str| DeleteTopicState { name: Some((*name).to_owned()), ..Default::default() };
    let request = DeleteTopicsRequest {
        topics: names.iter().map(state).collect(),
        topic_names: names.iter().map(|name| (*name).to_owned()).collect(),
        timeout_ms: TIMEOUT_MS,
    };
    let first = |code: Option<ErrorCode>| code.unwrap_or(ErrorCode::None);
    let response =
        admin.call(&request, |r| first(r.responses.first().map(|t| t.error_code))).await?;
    let done = response.responses.into_iter().map(|t| {
        let name = t.name.unwrap_or_default();
        (name, AdminError::check(t.error_code, t.error_message))
    });
    Ok(done.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<Arguments, String> {
        let words = std::iter::once("kafka-topics").chain(text.split_whitespace());
        let arguments = Arguments::try_parse_from(words).map_err(|e| e.to_string())?;
        check(&arguments).map(|()| arguments)
    }

    #[test]
    fn arguments_fit_together() {
        for good in [
            "--bootstrap-server h:1 --create --topic t --partitions 3 --replication-factor 1",
            "--bootstrap-server=h:1 --list",
            "--boot h:1 --desc --under-rep",
            "--bootstrap-server h:1 --alter --topic t --partitions 4 --replica-assignment 1:2,2:1",
            "--bootstrap-server h:1 --delete --topic a.*,b --if-exists",
        ] {
            assert!(parsed(good).is_ok(), "{good}: {:?}", parsed(good));
        }
        for (bad, why) in [
            ("--list", "--bootstrap-server must be specified"),
            ("--bootstrap-server h:1", "exactly one action"),
            ("--bootstrap-server h:1 --list --create", "exactly one action"),
            ("--bootstrap-server h:1 --create", "Missing required argument \"[topic]\""),
            ("--bootstrap-server h:1 --alter --topic t", "\"[partitions]\""),
            ("--bootstrap-server h:1 --alter --topic t --partitions 1 --config a=b", "[alter]"),
            (
                "--bootstrap-server h:1 --list --partitions 1",
                "can't be used with option \"[list]\"",
            ),
            ("--bootstrap-server h:1 --list --if-not-exists", "Option \"[if-not-exists]\" can't"),
        ] {
            let actual = parsed(bad).unwrap_err();
            assert!(actual.contains(why), "{bad}: {actual}");
        }
    }

    #[test]
    fn assignments_are_checked() {
        assert_eq!(assignments(Some("0:1,1:2")).unwrap(), [[0, 1], [1, 2]]);
        assert!(assignments(None).unwrap().is_empty());
        for (bad, why) in [
            ("1:1", "duplicate entries: 1"),
            ("1:2,1", "Partition 1 has different replication factor: [1]"),
            ("1:x", "For input string"),
        ] {
            let actual = assignments(Some(bad)).unwrap_err().to_string();
            assert!(actual.contains(why), "{bad}: {actual}");
        }
    }

    #[test]
    fn topics_are_named_by_whole_expressions() {
        let fits = |pattern, name| filter(pattern).unwrap().is_match(name).unwrap();
        assert!(fits("a.*, b", "abc") && fits("a.*, b", "b") && !fits("a.*, b", "bc"));
        assert!(!fits("b", "ab") && fits("(?!_).*", "ab") && !fits("(?!_).*", "_b"));
        assert_eq!(filter("(").unwrap_err().to_string(), "( is an invalid regex.");
    }
}
