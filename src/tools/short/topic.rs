//! `vltava topic`.

use std::{collections::BTreeSet, process::ExitCode};

use clap::{ArgGroup, Parser, Subcommand, value_parser};

use super::{Connection, alteration::Alteration, merge, missing, parse_setting};
use crate::{
    admin::{self, Admin, AdminError, changes::Change},
    args,
    base::ErrorCode,
    output::print,
    topics,
    wire::api::metadata::MetadataResponseTopic,
};

/// List, describe, create, alter and delete topics.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true)]
pub struct Arguments {
    #[command(subcommand)]
    verb: Verb,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List the topics.
    #[command(arg = args::json_flag())]
    List {
        /// Include the cluster's internal topics.
        #[arg(long)]
        internal: bool,
    },
    /// Show a topic's configs, partitions and replicas.
    #[command(arg = args::json_flag())]
    Describe {
        /// The topic's name.
        topic: String,
    },
    /// Create a topic.
    Create {
        /// The topic's name.
        name: String,
        /// The number of partitions [default: the cluster's].
        #[arg(long, short, value_name = "N", value_parser = value_parser!(i32).range(1..))]
        partitions: Option<i32>,
        /// The number of replicas of each partition [default: the cluster's].
        #[arg(long, short, value_name = "N", value_parser = value_parser!(i16).range(1..))]
        replication_factor: Option<i16>,
        /// The brokers of each partition, the leader first: 1:2,2:3 for two partitions.
        #[arg(long, value_name = "LIST", conflicts_with_all = ["partitions", "replication_factor"])]
        replica_assignment: Option<String>,
        /// A config, such as retention.ms=7d or retention.bytes=10GiB. Can be repeated.
        #[arg(long, short, value_name = "KEY=VALUE", value_parser = parse_setting)]
        config: Vec<(String, String)>,
        /// Succeed, and change nothing, if the topic exists.
        #[arg(long)]
        if_not_exists: bool,
    },
    /// Change the configs or the replication factor of topics, or add partitions.
    #[command(group(ArgGroup::new("changes").required(true).multiple(true)))]
    Alter {
        /// The names of the topics.
        #[arg(required = true)]
        topic: Vec<String>,
        /// The new total of partitions. Keys then map to other partitions.
        #[arg(long, short, value_name = "N", group = "changes")]
        #[arg(value_parser = value_parser!(i32).range(1..))]
        partitions: Option<i32>,
        /// The new number of replicas of each partition. Waits until they are copied.
        #[arg(long, short, value_name = "N", group = "changes")]
        #[arg(value_parser = value_parser!(i16).range(1..))]
        replication_factor: Option<i16>,
        /// A config, such as retention.ms=7d or retention.bytes=10GiB. Can be repeated.
        #[arg(long, short, value_name = "KEY=VALUE", group = "changes")]
        #[arg(value_parser = parse_setting)]
        config: Vec<(String, String)>,
        /// A config to reset to its default. Can be repeated.
        #[arg(long, value_name = "KEY", group = "changes")]
        delete_config: Vec<String>,
    },
    /// Delete a topic and its records.
    Delete {
        /// The topic's name.
        topic: String,
    },
}

pub fn run(arguments: Arguments) -> ExitCode {
    super::run(arguments, execute)
}

fn execute(Arguments { verb, connection }: Arguments) -> Result<ExitCode, AdminError> {
    match verb {
        Verb::List { internal } => {
            Ok(connection.line("list")?.flag("exclude-internal", !internal).run(topics::run))
        }
        Verb::Describe { topic } => {
            admin::run(find(&mut connection.admin()?, &topic))?;

            // Of the characters in a topic's name, only this one means something in a pattern.
            let pattern = topic.replace('.', r"\.");
            Ok(connection.line("describe")?.values("topic", [pattern]).run(topics::run))
        }
        Verb::Create {
            name,
            partitions,
            replication_factor,
            replica_assignment,
            config,
            if_not_exists,
        } => {
            merge(&config, &[])?;
            let line = connection
                .line("create")?
                .values("topic", [name])
                .values("partitions", partitions)
                .values("replication-factor", replication_factor)
                .values("replica-assignment", replica_assignment)
                .values("config", config.iter().map(|(key, value)| format!("{key}={value}")))
                .flag("if-not-exists", if_not_exists);
            Ok(line.run(topics::run))
        }
        Verb::Alter { topic, partitions, replication_factor, config, delete_config } => {
            let names: BTreeSet<_> = topic.iter().map(String::as_str).collect();
            let configs = merge(&config, &delete_config)?;
            let wanted = Alteration { partitions, factor: replication_factor, configs };
            admin::run(wanted.make(&mut connection.admin()?, &names))?;

            let lines = names.iter().map(|name| format!("Altered topic {name}.\n"));
            Ok(print(&lines.collect::<String>()))
        }
        Verb::Delete { topic } => {
            admin::run(delete(&mut connection.admin()?, &topic))?;
            Ok(print(&format!("Deleted topic {topic}.\n")))
        }
    }
}

/// The topics that the user may describe.
pub(crate) async fn names(admin: &mut Admin) -> Result<Vec<String>, AdminError> {
    Ok(topics::by_name(admin.metadata(None).await?.topics).into_keys().collect())
}

pub(super) async fn find(
    admin: &mut Admin,
    name: &str,
) -> Result<MetadataResponseTopic, AdminError> {
    let found = admin.metadata(Some(&BTreeSet::from([name]))).await?.topics.pop();
    let is_absent = |topic: &MetadataResponseTopic| {
        [ErrorCode::UnknownTopicOrPartition, ErrorCode::InvalidTopicException]
            .contains(&topic.error_code)
    };

    match found.filter(|topic| !is_absent(topic)) {
        Some(topic) => AdminError::check(topic.error_code, None).map(|()| topic),
        None => Err(missing("Topic", name, names(admin).await?.iter().map(String::as_str))),
    }
}

async fn delete(admin: &mut Admin, name: &str) -> Result<(), AdminError> {
    let id = find(admin, name).await?.topic_id;
    admin.change(&Change::DeleteTopic { name: name.to_owned(), id }).await
}
