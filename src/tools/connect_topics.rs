//! `connect-internal-topics` (KIP-1209): makes the topics in which the workers of a Kafka Connect cluster keep
//! offsets, configurations and states, as the workers' own file specifies
//! (`ConnectInternalTopics`).

use std::{collections::BTreeMap, path::PathBuf, process::ExitCode, str::FromStr};

use clap::{Args, Parser, Subcommand};

use super::{
    admin::{self, Admin, AdminError, Bootstrap, ClientProperties},
    args,
    output::{fail, print},
};
use crate::{
    base::ErrorCode,
    wire::api::topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
};

const TIMEOUT_MS: i32 = 30_000;
const FACTOR: i16 = 3;
// Exit codes.
const CONFIG: u8 = 2;
const FAILED: u8 = 3;

/// Manage the internal topics of Kafka Connect clusters.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create the internal topics named in the worker configuration.
    Create(Create),
}

#[derive(Debug, Args)]
struct Create {
    /// The worker configuration file, with the topic names and connection settings.
    #[arg(long, value_name = "FILE")]
    worker_config: PathBuf,
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    let Command::Create(create) = arguments.command;
    let failed = |code: u8, text: &str| {
        _ = fail(text);
        ExitCode::from(code)
    };
    let worker = match args::read_properties(&create.worker_config) {
        Ok(worker) => worker,
        Err(why) => return failed(CONFIG, &why),
    };
    _ = print("Parsed arguments and loaded worker properties\nSubcommand: create\n");
    let topics = match topics(&worker) {
        Ok(topics) => topics,
        Err(why) => return failed(CONFIG, &why),
    };
    _ = print("Running create command for internal topics\n");
    match make(worker, topics) {
        Ok(()) => print("Command executed successfully\n"),
        Err(e) => failed(FAILED, &format!("Unexpected error: {e}")),
    }
}

fn make(worker: BTreeMap<String, String>, topics: [Internal; 3]) -> Result<(), AdminError> {
    let Some(servers) = worker.get("bootstrap.servers").cloned() else {
        return Err(AdminError::usage("the worker configuration has no bootstrap.servers"));
    };
    let properties = ClientProperties::of(worker).map_err(AdminError::Usage)?;
    let mut admin = Admin::new(&Bootstrap::Servers(servers), properties)?;
    _ = print("Admin properties loaded for topic admin\n");
    admin::run(async move {
        for Internal { topic, ignored } in topics {
            _ = print(&ignored);
            let name = topic.name.clone();
            let topics = vec![topic];
            let request =
                CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
            let code = |topic: Option<ErrorCode>| topic.unwrap_or(ErrorCode::None);
            let response = admin.call(&request, |r| code(r.topics.first().map(|t| t.error_code)));
            let made = response.await?.topics.into_iter().next();
            let (code, why) =
                made.map_or((ErrorCode::None, None), |t| (t.error_code, t.error_message));
            if code == ErrorCode::TopicAlreadyExists {
                _ = print(&format!("Internal topic already exists: {name}\n"));
                continue;
            }
            AdminError::check(
                code,
                why.map(|why| format!("Unable to create topic(s) '{name}': {why}")),
            )?;
            _ = print(&format!("Created internal topic: {name}\n"));
        }
        Ok(())
    })
}

/// A topic that is to be, and what of its settings does not count, in lines.
#[derive(Debug)]
struct Internal {
    topic: CreatableTopic,
    ignored: String,
}

/// The topics in the order in which they are made. Others than that of configurations may have several
/// partitions.
///
/// # Errors
/// One line: the key, and what is wrong with it.
fn topics(worker: &BTreeMap<String, String>) -> Result<[Internal; 3], String> {
    Ok([
        internal(worker, "offset.storage.", Some(25))?,
        internal(worker, "config.storage.", None)?,
        internal(worker, "status.storage.", Some(5))?,
    ])
}

fn internal(
    worker: &BTreeMap<String, String>,
    prefix: &str,
    partitions: Option<i32>,
) -> Result<Internal, String> {
    let key = format!("{prefix}topic");
    let name = worker.get(&key).map(|name| name.trim()).ok_or_else(|| {
        format!("Missing required configuration \"{key}\" which has no default value.")
    })?;
    if name.is_empty() {
        return Err(format!(
            "Must specify non-empty value for required internal topic config: '{key}'."
        ));
    }
    let mut ignored = String::new();
    let mut configs = vec![config("cleanup.policy", "compact")];
    let own = worker.iter().filter_map(|(key, value)| Some((key.strip_prefix(prefix)?, value)));
    for (key, value) in own {
        match key {
            "topic" | "replication.factor" => {}
            "partitions" if partitions.is_some() => {}
            "partitions" => {
                ignored += &format!(
                    "Ignoring '{prefix}{key}={value}' setting, since config topic partitions is \
                     always 1\n"
                );
            }
            "cleanup.policy" => {
                ignored += &format!(
                    "Ignoring '{prefix}{key}={value}' setting, since compaction is always used\n"
                );
            }
            _ => configs.push(config(key, value)),
        }
    }
    let topic = CreatableTopic {
        name: name.to_owned(),
        num_partitions: match partitions {
            Some(default) => number(worker, prefix, "partitions", "INT")?.unwrap_or(default),
            None => 1,
        },
        replication_factor: number(worker, prefix, "replication.factor", "SHORT")?
            .unwrap_or(FACTOR),
        configs,
        ..Default::default()
    };
    Ok(Internal { topic, ignored })
}

fn config(name: &str, value: &str) -> CreatableTopicConfig {
    CreatableTopicConfig { name: name.to_owned(), value: Some(value.to_owned()) }
}

fn number<T: FromStr>(
    worker: &BTreeMap<String, String>,
    prefix: &str,
    key: &str,
    kind: &str,
) -> Result<Option<T>, String> {
    let Some(text) = worker.get(&format!("{prefix}{key}")) else { return Ok(None) };
    text.trim().parse().map(Some).map_err(|_| {
        format!("Invalid value {text} for configuration {prefix}{key}: Not a number of type {kind}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_as_the_workers_want_them() {
        let worker = |text: &str| -> BTreeMap<String, String> {
            let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect()
        };
        let names = "offset.storage.topic=o config.storage.topic=c status.storage.topic=s";
        let more = "offset.storage.partitions=9 config.storage.partitions=4 \
                    config.storage.replication.factor=1 config.storage.retention.ms=5 \
                    status.storage.cleanup.policy=delete";
        let all = topics(&worker(&format!("{names} {more}"))).unwrap();
        let sizes = all.each_ref().map(|i| (i.topic.num_partitions, i.topic.replication_factor));
        assert_eq!(sizes, [(9, 3), (1, 1), (5, 3)]);
        assert_eq!(all[1].topic.configs[1], config("retention.ms", "5"));
        assert!(all[1].ignored.contains("'config.storage.partitions=4'"));
        assert!(all[2].ignored.contains("compaction is always used"));
        assert_eq!(all[2].topic.configs, [config("cleanup.policy", "compact")]);
        for (wrong, why) in [
            ("offset.storage.topic=o", "Missing required configuration \"config.storage.topic\""),
            (&format!("{names} offset.storage.partitions=x"), "Not a number of type INT"),
            (&names.replace("=s", "="), "Must specify non-empty value"),
        ] {
            let error = topics(&worker(wrong)).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }
}
