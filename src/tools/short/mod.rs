//! `vltava topic|group|user|acl VERB NAME`: the daily commands in one grammar.
//!
//! A verb runs one of Kafka's tools, or sends the [`Change`]s that `apply` and the web console send.
//! Unlike in Kafka's tools, a name is never a pattern, values take units, errors go to standard
//! error, and what is missing gives 1. Those tools cannot adopt that: scripts rely on them as they
//! are.

pub mod acl;
mod alteration;
pub mod group;
pub mod topic;
pub mod user;

use std::{fmt::Display, path::PathBuf, process::ExitCode};

use clap::{Args, Parser};

use crate::{
    admin::{
        Admin, AdminError, Bootstrap, ClientProperties, changes::Change,
        node_principals::NodePrincipals, units,
    },
    args, output,
};

/// The cluster of a command.
#[derive(Debug, Args)]
pub(crate) struct Connection {
    /// The brokers to connect to [default: those of the profile].
    #[arg(long, value_name = "HOST:PORT", global = true)]
    bootstrap_server: Option<String>,
    /// A file of client properties.
    #[arg(long, value_name = "FILE", global = true)]
    command_config: Option<PathBuf>,
}

impl Connection {
    fn servers(&self) -> Result<&str, AdminError> {
        let missing = "no cluster is given: pass -b HOST:PORT, or choose one with vltava profile";
        self.bootstrap_server.as_deref().ok_or_else(|| AdminError::usage(missing))
    }

    pub(crate) fn admin(&self) -> Result<Admin, AdminError> {
        let servers = Bootstrap::Servers(self.servers()?.to_owned());
        let properties = ClientProperties::read(self.command_config.as_deref());
        Admin::new(&servers, properties.map_err(AdminError::Usage)?)
    }

    /// The start of a command line for this cluster.
    fn line(&self, action: &str) -> Result<Line, AdminError> {
        let line = Line(vec![format!("--{action}")])
            .values("bootstrap-server", [self.servers()?])
            .values("command-config", self.command_config.iter().map(|file| file.display()));
        Ok(line.flag("json", output::is_json()))
    }
}

/// The arguments for one of Kafka's tools.
#[derive(Debug, Default)]
struct Line(Vec<String>);

impl Line {
    fn flag(mut self, name: &str, is_set: bool) -> Self {
        self.0.extend(is_set.then(|| format!("--{name}")));
        self
    }

    /// With `=`, so that no value is read as an option.
    fn values(mut self, name: &str, values: impl IntoIterator<Item = impl Display>) -> Self {
        self.0.extend(values.into_iter().map(|value| format!("--{name}={value}")));
        self
    }

    fn run<T: Parser>(self, tool: fn(T) -> ExitCode) -> ExitCode {
        let words = std::iter::once("vltava".to_owned()).chain(self.0);
        T::try_parse_from(words).map_or_else(|error| args::report(&error), tool)
    }
}

fn run<T>(arguments: T, execute: fn(T) -> Result<ExitCode, AdminError>) -> ExitCode {
    output::leave_kafkas_conventions();
    execute(arguments).unwrap_or_else(|error| output::fail(&error.to_string()))
}

/// Reads `KEY=VALUE`, and expands the value's unit.
fn parse_setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("use KEY=VALUE")?;
    let key = key.trim();
    Ok((key.to_owned(), units::expand(key, value.trim())?))
}

/// What to set and to remove, for a [`Change`].
fn merge<T: Clone>(
    set: &[(String, T)],
    removed: &[String],
) -> Result<Vec<(String, Option<T>)>, AdminError> {
    let set = set.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
    let all: Vec<_> = set.chain(removed.iter().map(|key| (key.clone(), None))).collect();

    for (at, (key, _)) in all.iter().enumerate() {
        if all[..at].iter().any(|(earlier, _)| earlier == key) {
            return Err(AdminError::Usage(format!("{key} is given twice")));
        }
    }
    Ok(all)
}

/// The error for a name that is not among `known`.
fn missing<'a>(kind: &str, name: &str, known: impl IntoIterator<Item = &'a str>) -> AdminError {
    let hint = args::closest(name, known).map(|meant| format!(" Did you mean {meant}?"));
    AdminError::Usage(format!("{kind} {name} does not exist.{}", hint.unwrap_or_default()))
}

/// Fails if `changes` could lock the nodes out. `tool` makes them even so.
async fn spare_nodes(admin: &mut Admin, changes: &[Change], tool: &str) -> Result<(), AdminError> {
    match NodePrincipals::find_objection(admin, changes).await? {
        None => Ok(()),
        Some(why) => Err(AdminError::Usage(format!(
            "Nothing was changed. {why}. To do it on purpose, use vltava {tool}."
        ))),
    }
}

/// Makes `changes` in order, once the cluster has validated all that it can.
async fn apply(admin: &mut Admin, changes: &[Change]) -> Result<(), AdminError> {
    validate(admin, changes).await?;
    make(admin, changes).await
}

async fn validate(admin: &mut Admin, changes: &[Change]) -> Result<(), AdminError> {
    for change in changes {
        admin.change_all(&[change], true).await?.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(())
}

async fn make(admin: &mut Admin, changes: &[Change]) -> Result<(), AdminError> {
    for (done, change) in changes.iter().enumerate() {
        admin.change(change).await.inspect_err(|_| {
            if done > 0 {
                output::note(&format!("Only {done} of {} changes were made.", changes.len()));
            }
        })?;
    }
    Ok(())
}
