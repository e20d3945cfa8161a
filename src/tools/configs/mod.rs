//! `kafka-configs`: describes and changes what topics, brokers, their loggers, groups and client
//! metrics are configured with while they run, and the quotas and credentials of clients
//! (`ConfigCommand`).
//!
//! * [`entity`]: what is meant. [`changes`]: how new values are written. [`describe`]: how they are shown.
//! * [`clients`]: users, clients and addresses; [`quotas`] and [`scram`] are what they have.

mod changes;
mod clients;
pub(super) mod describe;
mod entity;
mod quotas;
pub(super) mod scram;

use std::{path::PathBuf, process::ExitCode};

use clap::Parser;

use super::{
    admin::{self, AdminError},
    output::{fail, print},
};
use crate::bootstrap::Nodes;
use entity::{Names, Subject};

/// This tool helps to manipulate and describe entity config for a topic, client, user, broker, ip,
/// client-metrics or group.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub struct Arguments {
    #[command(flatten)]
    nodes: Nodes,
    /// Alter the configuration for the entity.
    #[arg(long)]
    alter: bool,
    /// List configs for the given entity, or for all of its type.
    #[arg(long)]
    describe: bool,
    /// List all configs, static ones and defaults included.
    #[arg(long)]
    all: bool,
    /// Type of entity: topics, clients, users, brokers, ips, broker-loggers, client-metrics or
    /// groups. Combine users and clients to select a user's clients.
    #[arg(long, value_name = "TYPE")]
    entity_type: Vec<String>,
    #[command(flatten)]
    names: Names,
    /// The topic's name.
    #[arg(long)]
    topic: Option<String>,
    /// The broker's ID.
    #[arg(long)]
    broker: Option<String>,
    /// The config defaults for all brokers.
    #[arg(long)]
    broker_defaults: bool,
    /// The broker's ID for its logger config.
    #[arg(long)]
    broker_logger: Option<String>,
    /// The client metrics config resource name.
    #[arg(long)]
    client_metrics: Option<String>,
    /// The group's ID.
    #[arg(long)]
    group: Option<String>,
    /// The client's ID.
    #[arg(long)]
    client: Option<String>,
    /// The config defaults for all clients.
    #[arg(long)]
    client_defaults: bool,
    /// The user's principal name.
    #[arg(long)]
    user: Option<String>,
    /// The config defaults for all users.
    #[arg(long)]
    user_defaults: bool,
    /// The IP address.
    #[arg(long)]
    ip: Option<String>,
    /// The config defaults for all IPs.
    #[arg(long)]
    ip_defaults: bool,
    /// Configs to add: k1=v1,k2=[v1,v2],k3=v3. Square brackets hold values that contain commas. Users
    /// and clients have producer_byte_rate, consumer_byte_rate, request_percentage and
    /// controller_mutation_rate, ips connection_creation_rate, users also
    /// SCRAM-SHA-256=[iterations=8192,password=…] and SCRAM-SHA-512.
    #[arg(long, value_name = "K=V,…")]
    add_config: Option<String>,
    /// A properties file with configs to add.
    #[arg(long, value_name = "FILE")]
    add_config_file: Option<PathBuf>,
    /// Config keys to remove: k1,k2.
    #[arg(long, value_name = "K,…", value_delimiter = ',')]
    delete_config: Vec<String>,
    /// Suppress console prompts. Has no effect: this tool does not prompt.
    #[arg(long)]
    force: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Runs the tool. As in Kafka, an error repeats the `words` of the command line.
pub fn run(arguments: Arguments, words: &[String]) -> ExitCode {
    match carry_out(&arguments) {
        Ok(text) => {
            _ = print(&text);
            crate::output::exit_code()
        }
        Err(AdminError::Usage(text)) => fail(&text),
        Err(e) => {
            let args = redact(words);
            fail(&format!(
                "Error while executing config command with args '{args}'\n{}",
                e.with_class()
            ))
        }
    }
}

fn carry_out(a: &Arguments) -> Result<String, AdminError> {
    let subject = check(a).map_err(AdminError::Usage)?;
    let changes = if a.alter { changes::of(a).map_err(AdminError::Usage)? } else { Vec::new() };
    let mut admin = a.nodes.admin()?;
    let entity = match subject {
        Subject::Entity(entity) => entity,
        Subject::Clients(clients) if a.describe => {
            return admin::run(clients::describe(&mut admin, &clients, a.json));
        }
        Subject::Clients(clients) => {
            return admin::run(clients::alter(&mut admin, &clients, changes));
        }
    };
    if a.describe {
        return admin::run(describe::describe(&mut admin, &entity, a.all, a.json));
    }
    let name = entity.name.clone().unwrap_or_default();
    let done = if name.is_empty() {
        format!("Completed updating default config for {} in the cluster.\n", entity.plural())
    } else {
        format!("Completed updating config for {} {name}.\n", entity.singular())
    };
    admin::run(async move {
        changes::check_loggers(&mut admin, &entity, &changes).await?;
        admin.alter_configs(entity.kind, [(name, changes)]).await
    })?;
    Ok(done)
}

/// The quotas and credentials of `user` in the requested format, and whether there are none.
pub(crate) async fn describe_user(
    admin: &mut admin::Admin,
    user: &str,
) -> Result<(String, bool), AdminError> {
    let users = clients::Clients::of(vec!["users"], vec![user.to_owned()], false);
    let users = users.map_err(AdminError::Usage)?;

    let text = clients::describe(admin, &users, crate::output::is_json()).await?;
    let is_empty = ["", "[]"].contains(&text.trim());
    Ok((text, is_empty))
}

/// The arguments as they were given, without what may hold a password.
fn redact(words: &[String]) -> String {
    let hidden = |word: &String| {
        let is_secret = ["password", "secret"].iter().any(|w| word.to_lowercase().contains(w));
        match word.split_once('=') {
            _ if !is_secret => word.clone(),
            Some((option, _)) if option.starts_with("--") => format!("{option}=[hidden]"),
            _ => "[hidden]".to_owned(),
        }
    };
    words.iter().map(hidden).collect::<Vec<_>>().join(" ")
}

/// What the arguments must and must not have together, and what they name.
fn check(a: &Arguments) -> Result<Subject, String> {
    if a.alter == a.describe {
        return Err("Command must include exactly one action: --describe, --alter".to_owned());
    }
    let given = (a.add_config.is_some(), a.add_config_file.is_some(), !a.delete_config.is_empty());
    let subject = Subject::of(a)?;
    match given {
        (false, false, false) if a.alter => {
            Err("At least one of --add-config, --add-config-file, \
                                                 or --delete-config must be specified with --alter"
                .to_owned())
        }
        (true, true, _) if a.alter => {
            Err("Only one of --add-config or --add-config-file must be specified".to_owned())
        }
        (true, ..) if a.describe => {
            Err("Option \"[describe]\" can't be used with option \"[add-config]\"".to_owned())
        }
        (.., true) if a.describe => {
            Err("Option \"[describe]\" can't be used with option \"[delete-config]\"".to_owned())
        }
        _ => Ok(subject),
    }
}

#[cfg(test)]
mod tests {
    use super::{super::admin::configs::Kind, clients::Clients, entity::Entity, *};

    #[test]
    fn arguments_fit_together() {
        let checked = |text: &str| {
            let words = std::iter::once("tool").chain(text.split_whitespace());
            Arguments::try_parse_from(words).map_err(|e| e.to_string()).and_then(|a| check(&a))
        };
        let entity = |kind, name: Option<&str>| {
            Ok(Subject::Entity(Entity { kind, name: name.map(str::to_owned) }))
        };
        let clients = |types: &[&'static str], names: &[&str]| {
            let names = names.iter().map(|name| (*name).to_owned()).collect();
            Clients::of(types.to_vec(), names, false).map(Subject::Clients)
        };
        for (good, expected) in [
            ("--describe --entity-type topics", entity(Kind::Topic, None)),
            ("--describe --topic t --all", entity(Kind::Topic, Some("t"))),
            ("--alter --broker-defaults --add-config a=b", entity(Kind::Broker, Some(""))),
            (
                "--alter --entity-type brokers --entity-name 1 --delete-config a,b",
                entity(Kind::Broker, Some("1")),
            ),
            ("--describe --entity-type groups --entity-name g", entity(Kind::Group, Some("g"))),
            ("--describe --entity-type ips", clients(&["ips"], &[])),
            (
                "--alter --user-defaults --client c --add-config a=b",
                clients(&["clients", "users"], &["c", ""]),
            ),
            (
                "--alter --entity-type users --entity-default --entity-type clients --entity-name c \
                 --delete-config a",
                clients(&["users", "clients"], &["", "c"]),
            ),
            (
                "--describe --entity-type clients --entity-type users --entity-name c",
                clients(&["clients", "users"], &["c"]),
            ),
        ] {
            assert_eq!(checked(good), expected, "{good}");
        }
        for (bad, why) in [
            ("--topic t", "exactly one action"),
            ("--describe", "At least one entity type must be specified"),
            (
                "--describe --entity-type topic",
                "Invalid entity type topic, the entity type must be",
            ),
            ("--describe --topic t --broker 1", "may be specified together"),
            ("--describe --entity-type topics --topic t", "should not be used in conjunction"),
            ("--alter --topic t", "At least one of --add-config"),
            ("--alter --entity-type topics --add-config a=b", "An entity name must be specified"),
            ("--alter --broker x --add-config a=b", "must be a valid integer broker id"),
            ("--describe --entity-type topics --entity-default", "--entity-default must not be"),
            ("--describe --entity-type users --entity-type users", "Duplicate entity type"),
            ("--describe --user u --ip 1", "may be specified together"),
            ("--describe --entity-type ips --entity-name a --entity-name b", "More entity names"),
            ("--alter --entity-type users --add-config a=b", "or default entity must be"),
            (
                "--alter --entity-type users --entity-name u --entity-type clients --add-config a=b",
                "for every entity type",
            ),
        ] {
            let actual = checked(bad).unwrap_err();
            assert!(actual.contains(why), "{bad}: {actual}");
        }
    }

    #[test]
    fn passwords_are_not_told() {
        let words =
            ["--alter", "--add-config", "SCRAM-SHA-256=[password=x]", "--add-config=password=x"];
        let reported = redact(&words.map(str::to_owned));
        assert_eq!(reported, "--alter --add-config [hidden] --add-config=[hidden]");
    }
}
