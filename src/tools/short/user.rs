//! `vltava user`: SCRAM users and their quotas. No option takes a password, which the process list
//! and the shell's history would show.

use std::{
    io::{self, IsTerminal as _, Read as _},
    process::ExitCode,
};

use clap::{ArgGroup, Parser, Subcommand};
use serde_json::Value;

use super::{Connection, apply, merge, missing, parse_setting, spare_nodes};
use crate::{
    admin::{self, Admin, AdminError, changes::Change, scram},
    args,
    base::ports::Entropy as _,
    config::jaas::Secret,
    configs,
    metadata::credentials::ScramMechanism,
    os::OsEntropy,
    output::{self, note, print},
    security::scram::ITERATIONS_MIN,
};

const PASSWORD_BYTES_MAX: usize = 4096;
const GENERATED_BYTES: usize = 16;

/// List, describe, create, alter and delete SCRAM users. `vltava acl add` grants them access.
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
    /// List the SCRAM users.
    #[command(arg = args::json_flag())]
    List,
    /// Show a user's mechanisms and quotas.
    #[command(arg = args::json_flag())]
    Describe {
        /// The user's name.
        #[arg(value_parser = parse_name)]
        user: String,
    },
    /// Create a user for SCRAM-SHA-256 and SCRAM-SHA-512, and print a generated password.
    Create {
        /// The user's name.
        #[arg(value_parser = parse_name)]
        name: String,
        /// Read the password from standard input instead.
        #[arg(long)]
        password_stdin: bool,
    },
    /// Change a user's password or quotas.
    #[command(group(ArgGroup::new("changes").required(true).multiple(true)))]
    Alter {
        /// The user's name.
        #[arg(value_parser = parse_name)]
        user: String,
        /// Generate a new password, and print it.
        #[arg(long, group = "changes", conflicts_with = "password_stdin")]
        new_password: bool,
        /// Read a new password from standard input.
        #[arg(long, group = "changes")]
        password_stdin: bool,
        /// A quota on each broker, such as producer_byte_rate=10MiB. Can be repeated.
        #[arg(long, value_name = "KEY=VALUE", group = "changes", value_parser = parse_quota)]
        quota: Vec<(String, f64)>,
        /// A quota to remove. Can be repeated.
        #[arg(long, value_name = "KEY", group = "changes")]
        delete_quota: Vec<String>,
    },
    /// Delete a user's passwords. Its ACLs and quotas stay.
    Delete {
        /// The user's name.
        #[arg(value_parser = parse_name)]
        user: String,
    },
}

/// Takes a principal too, as `vltava acl` prints it.
fn parse_name(text: &str) -> Result<String, &'static str> {
    let name = text.strip_prefix("User:").unwrap_or(text);
    match name.is_empty() || name.trim() != name {
        true => Err("a name is not empty, and has no space at either end"),
        false => Ok(name.to_owned()),
    }
}

fn parse_quota(text: &str) -> Result<(String, f64), String> {
    let (key, value) = parse_setting(text)?;
    let limit = value.parse().ok().filter(|limit: &f64| limit.is_finite() && *limit > 0.0);
    Ok((key, limit.ok_or("a quota is a positive number")?))
}

pub fn run(arguments: Arguments) -> ExitCode {
    super::run(arguments, execute)
}

fn execute(Arguments { verb, connection }: Arguments) -> Result<ExitCode, AdminError> {
    let admin = &mut connection.admin()?;
    match verb {
        Verb::List => {
            let names = admin::run(names(admin))?;
            let text: String = names.iter().map(|name| format!("{name}\n")).collect();
            Ok(output::report(&text, || Value::from(names)))
        }
        Verb::Describe { user } => {
            let (text, is_empty) = admin::run(configs::describe_user(admin, &user))?;
            match is_empty {
                true => admin::run(async { Err(unknown(admin, &user).await) }),
                false => Ok(print(&text)),
            }
        }
        Verb::Create { name, password_stdin } => {
            let password = Password::obtain(password_stdin)?;
            admin::run(create(admin, &name, &password))?;
            Ok(password.confirm(&format!("Created user {name}.")))
        }
        Verb::Alter { user, new_password, password_stdin, quota, delete_quota } => {
            let limits = merge(&quota, &delete_quota)?;
            let password =
                (new_password || password_stdin).then(|| Password::obtain(password_stdin));
            let password = password.transpose()?;
            admin::run(alter(admin, &user, password.as_ref(), limits))?;

            let done = format!("Altered user {user}.");
            Ok(password.map_or_else(|| print(&format!("{done}\n")), |new| new.confirm(&done)))
        }
        Verb::Delete { user } => {
            admin::run(delete(admin, &user))?;
            Ok(print(&format!("Deleted user {user}. Its ACLs and quotas stay.\n")))
        }
    }
}

struct Password {
    secret: Secret,
    is_generated: bool,
}

impl Password {
    fn obtain(from_stdin: bool) -> Result<Self, AdminError> {
        let text = match from_stdin {
            true => read_password().map_err(|why| format!("--password-stdin: {why}")),
            false => Ok(generate_password()),
        };
        let text = text.map_err(AdminError::Usage)?;
        Ok(Self { secret: Secret::new(text.as_str()), is_generated: !from_stdin })
    }

    /// A generated password is alone on standard output, for a script to capture.
    fn confirm(&self, done: &str) -> ExitCode {
        if !self.is_generated {
            return print(&format!("{done}\n"));
        }
        note(&format!("{done} The password is shown only now:"));
        print(&format!("{}\n", self.secret.expose()))
    }

    fn change(&self, user: &str, (mechanism, iterations): (ScramMechanism, u32)) -> Change {
        let password = Some((self.secret.clone(), iterations));
        Change::Password { user: user.to_owned(), mechanism, password }
    }
}

/// Hexadecimal, which needs no quotes in a shell, a properties file or a URL.
fn generate_password() -> String {
    let mut bytes = [0; GENERATED_BYTES];
    OsEntropy.fill(&mut bytes);
    format!("{:032x}", u128::from_be_bytes(bytes))
}

fn read_password() -> Result<String, String> {
    if io::stdin().is_terminal() {
        return Err("a terminal would show the password: use a pipe or a file".to_owned());
    }

    let mut text = String::new();
    let limit = PASSWORD_BYTES_MAX as u64 + 1;
    io::stdin().take(limit).read_to_string(&mut text).map_err(|e| e.to_string())?;

    let line = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
    if line.is_empty() || line.contains('\n') || text.len() > PASSWORD_BYTES_MAX {
        return Err(format!("expected one line of 1 to {PASSWORD_BYTES_MAX} bytes"));
    }
    Ok(line.to_owned())
}

pub(crate) async fn names(admin: &mut Admin) -> Result<Vec<String>, AdminError> {
    let mut names: Vec<_> = scram::find(admin, &[]).await?.into_iter().map(|u| u.user).collect();
    names.sort();
    Ok(names)
}

async fn unknown(admin: &mut Admin, user: &str) -> AdminError {
    match names(admin).await {
        Ok(known) => missing("SCRAM user", user, known.iter().map(String::as_str)),
        Err(error) => error,
    }
}

/// The user's mechanisms, with their iterations.
async fn find(admin: &mut Admin, user: &str) -> Result<Vec<(ScramMechanism, u32)>, AdminError> {
    let found = scram::find(admin, &[user.to_owned()]).await?;
    let known = found.iter().flat_map(|user| &user.credential_infos).filter_map(|info| {
        Some((ScramMechanism::from_code(info.mechanism.into())?, info.iterations.unsigned_abs()))
    });
    Ok(known.collect())
}

async fn require(admin: &mut Admin, user: &str) -> Result<Vec<(ScramMechanism, u32)>, AdminError> {
    let mechanisms = find(admin, user).await?;
    if mechanisms.is_empty() {
        return Err(unknown(admin, user).await);
    }
    Ok(mechanisms)
}

async fn create(admin: &mut Admin, user: &str, password: &Password) -> Result<(), AdminError> {
    if !find(admin, user).await?.is_empty() {
        return Err(AdminError::Usage(format!(
            "User {user} already exists. To change its password, use vltava user alter."
        )));
    }

    let changes = ScramMechanism::ALL.map(|each| password.change(user, (each, ITERATIONS_MIN)));
    apply(admin, &changes).await
}

async fn alter(
    admin: &mut Admin,
    user: &str,
    password: Option<&Password>,
    limits: Vec<(String, Option<f64>)>,
) -> Result<(), AdminError> {
    let mut changes = Vec::new();
    if !limits.is_empty() {
        let entity = [("user".to_owned(), Some(user.to_owned()))].into();
        changes.push(Change::Quotas { entity, limits });
    }

    match password {
        // The old password must not go on working with another mechanism.
        Some(password) => {
            let mechanisms = require(admin, user).await?;
            changes.extend(mechanisms.into_iter().map(|each| password.change(user, each)));
        }
        // Users of other mechanisms have quotas too, and the cluster has no list of them.
        None if find(admin, user).await.is_ok_and(|found| found.is_empty()) => {
            note(&format!("{user} is no SCRAM user. Quotas apply to any principal of that name."));
        }
        None => {}
    }

    spare_nodes(admin, &changes, "configs").await?;
    apply(admin, &changes).await
}

async fn delete(admin: &mut Admin, user: &str) -> Result<(), AdminError> {
    let removal = |(mechanism, _): (ScramMechanism, u32)| Change::Password {
        user: user.to_owned(),
        mechanism,
        password: None,
    };
    let changes: Vec<_> = require(admin, user).await?.into_iter().map(removal).collect();

    spare_nodes(admin, &changes, "configs").await?;
    apply(admin, &changes).await
}
