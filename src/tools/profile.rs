//! `vltava profile`: named clusters. A profile is a client's properties file with `bootstrap.servers`.

use std::{
    collections::BTreeMap,
    fs::{DirBuilder, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Parser, Subcommand};
use serde_json::json;

use crate::{
    admin::ClientProperties, args, base::ports::Fs as _, client::files::FILE_BYTES_MAX,
    config::load::properties, os::OsFs, output, table,
};

const SERVERS: &str = "bootstrap.servers";
const REGISTRY: &str = "schema.registry.url";
const CURRENT: &str = "current";
const EXTENSION: &str = ".properties";

/// Store the addresses and credentials of clusters, for the other commands.
#[derive(Debug, Parser)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a profile, or replace all of it.
    Set {
        name: String,
        /// Its brokers.
        #[arg(long, value_name = "HOST:PORT")]
        bootstrap_server: String,
        /// Client properties, which are copied into the profile.
        #[arg(long, value_name = "FILE")]
        command_config: Option<PathBuf>,
        /// Its schema registry.
        #[arg(long, value_name = "URL")]
        registry_url: Option<String>,
        /// Keep the stored properties, such as credentials, that this command does not set.
        #[arg(long)]
        keep: bool,
    },
    /// Make a profile the default.
    Use {
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Have no default.
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// List the profiles, without their credentials.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show a profile, without its secrets.
    #[command(arg = args::json_flag())]
    Show {
        /// By default that of VLTAVA_PROFILE, or of `vltava profile use`.
        name: Option<String>,
    },
    /// Remove a profile.
    Delete { name: String },
}

pub(crate) struct Profile {
    pub(crate) file: PathBuf,
    pub(crate) servers: String,
    pub(crate) registry: Option<String>,
}

pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn directory() -> Result<PathBuf, String> {
    let base = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")? + "/.config"));
    Ok(Path::new(&base.ok_or("profiles need HOME or XDG_CONFIG_HOME")?).join("vltava/profiles"))
}

fn file_of(name: &str) -> Result<PathBuf, String> {
    if !name.starts_with(char::is_alphanumeric)
        || name.contains(|c: char| !c.is_alphanumeric() && !"._-".contains(c))
    {
        return Err(format!(
            "invalid profile name \"{name}\": use letters, digits, '.', '_' and '-'"
        ));
    }
    Ok(directory()?.join(format!("{name}{EXTENSION}")))
}

fn existing(name: &str) -> Result<PathBuf, String> {
    Some(file_of(name)?)
        .filter(|file| file.exists())
        .ok_or_else(|| format!("there is no profile {name}: see vltava profile list"))
}

/// With the placeholders of config providers, so that their secrets are not copied.
fn unresolved(file: &Path) -> Result<BTreeMap<String, String>, String> {
    let entries = properties::strict(&args::read_lossy(file, FILE_BYTES_MAX)?);
    let entries = entries.map_err(|e| format!("{}:{}: {}", file.display(), e.line, e.rule))?;
    Ok(entries.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

/// Whether a client's file says itself which cluster it is for.
pub(crate) fn names_a_cluster(file: &Path) -> bool {
    may_set(file, SERVERS)
}

pub(crate) fn names_a_registry(file: &Path) -> bool {
    may_set(file, REGISTRY)
}

/// Also true for a file that cannot be read: a profile's address must not replace the file's.
fn may_set(file: &Path, key: &str) -> bool {
    let lacks_key = |text: String| !crate::config::load::given::may_set(&text, key);
    // A pipe can be read only once.
    file.is_file() && !args::read_lossy(file, FILE_BYTES_MAX).is_ok_and(lacks_key)
}

impl Profile {
    pub(crate) fn load(name: &str) -> Result<Self, String> {
        let file = existing(name)?;
        let mut all = unresolved(&file)?;
        let servers =
            all.remove(SERVERS).ok_or_else(|| format!("{} has no {SERVERS}", file.display()))?;
        Ok(Self { file, servers, registry: all.remove(REGISTRY) })
    }

    /// The name that `vltava profile use` has stored.
    pub(crate) fn current() -> Option<String> {
        let name = args::read_text(&directory().ok()?.join(CURRENT), FILE_BYTES_MAX).ok()?;
        Some(name.trim().to_owned()).filter(|name| !name.is_empty())
    }
}

/// Only its owner can ever read it.
fn store(file: &Path, text: &str) -> Result<(), String> {
    let (dir, new) = (directory()?, file.with_extension(std::process::id().to_string()));
    let write = || -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        let mut out = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?;
        out.write_all(text.as_bytes())?;
        out.sync_all()?;
        OsFs.rename(&new, file)
    };
    write().map_err(|e| format!("{}: {e}", file.display()))
}

/// Runs the tool.
pub fn run(a: &Arguments) -> ExitCode {
    output::finish(carry_out(&a.action))
}

fn carry_out(action: &Action) -> Result<String, String> {
    match action {
        Action::Set { name, bootstrap_server, command_config, registry_url, keep } => {
            let file = file_of(name)?;
            crate::client::bootstrap::parse(SERVERS, bootstrap_server)?;
            ClientProperties::read(command_config.as_deref().filter(|file| file.is_file()))?;
            let mut all =
                command_config.as_deref().map(unresolved).transpose()?.unwrap_or_default();
            // The profile is used from any directory.
            for (_, path) in all.iter_mut().filter(|(key, _)| key.ends_with(".location")) {
                if let Some(whole) =
                    std::path::absolute(path.trim()).ok().filter(|whole| whole.exists())
                {
                    *path = whole.display().to_string();
                }
            }
            all.insert(SERVERS.to_owned(), bootstrap_server.clone());
            if let Some(url) = registry_url {
                crate::schemas::remote::Remote::open(Some(url), &BTreeMap::new())?;
                all.insert(REGISTRY.to_owned(), url.clone());
            }

            let mut dropped = Vec::new();
            if *keep {
                all = unresolved(&existing(name)?)?.into_iter().chain(all).collect();
            } else if let Ok(old) = unresolved(&file) {
                dropped.extend(old.into_keys().filter(|key| !all.contains_key(key)));
            }

            store(
                &file,
                &all.iter()
                    .map(|(key, value)| properties::line(key, value) + "\n")
                    .collect::<String>(),
            )?;
            if !dropped.is_empty() {
                output::note(&format!(
                    "warning: profile {name} was replaced, and no longer has {}. To change only a \
                     part of a profile, pass --keep",
                    dropped.join(", ")
                ));
            }
            Ok(format!("Stored profile {name} in {}.\n", file.display()))
        }
        Action::Use { name, .. } => {
            let profile = name.as_deref().map(Profile::load).transpose()?;
            store(&directory()?.join(CURRENT), name.as_deref().unwrap_or_default())?;
            Ok(format!(
                "The default cluster is {}.\n",
                profile.map_or_else(|| "not set".to_owned(), |p| p.servers)
            ))
        }
        Action::List { json } => list(*json),
        Action::Show { name } => show(name.clone()),
        Action::Delete { name } => {
            let file = existing(name)?;
            if Profile::current().as_ref() == Some(name) {
                store(&directory()?.join(CURRENT), "")?;
            }
            OsFs.remove_file(&file).map_err(|e| format!("{}: {e}", file.display()))?;
            Ok(format!("Deleted profile {name}.\n"))
        }
    }
}

pub(crate) fn names() -> Result<Vec<String>, String> {
    let dir = directory()?;
    if !dir.exists() {
        return Ok(Vec::new());
    }

    let entries = OsFs.read_dir(&dir).map_err(|e| format!("{}: {e}", dir.display()))?;
    let names = entries.iter().filter_map(|entry| entry.name.strip_suffix(EXTENSION));
    Ok(names.map(str::to_owned).collect())
}

fn list(as_json: bool) -> Result<String, String> {
    let (current, mut rows, mut objects) = (Profile::current(), Vec::new(), Vec::new());
    for name in names()?.iter().map(String::as_str) {
        let (Profile { servers, registry, .. }, is_default) =
            (Profile::load(name)?, current.as_deref() == Some(name));
        objects.push(json!({
            "name": name, "servers": servers, "registry": registry, "default": is_default,
        }));
        rows.push([name.to_owned(), servers, registry.unwrap_or_default(), is_default.to_string()]);
    }
    Ok(if as_json {
        table::json(objects)
    } else {
        table::pretty(["NAME", "SERVERS", "REGISTRY", "DEFAULT"], &rows)
    })
}

/// Only what is known to be no secret: a misspelled key may hold a password too.
fn is_public(key: &str, value: &str) -> bool {
    const ENDINGS: [&str; 7] =
        [".protocol", ".mechanism", ".location", ".type", ".algorithm", ".class", ".ms"];
    match key {
        SERVERS | "client.id" => true,
        REGISTRY => !value.contains('@'),
        _ => ENDINGS.iter().any(|ending| key.ends_with(ending)),
    }
}

fn show(name: Option<String>) -> Result<String, String> {
    let name = name.or_else(|| variable("VLTAVA_PROFILE")).or_else(Profile::current);
    let name = name.ok_or("there is no default profile: name one of vltava profile list")?;
    let file = existing(&name)?;

    let mut all = unresolved(&file)?;
    for (_, value) in all.iter_mut().filter(|(key, value)| !is_public(key, value)) {
        "[hidden]".clone_into(value);
    }

    let file = file.display().to_string();
    let lines: String = all.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
    Ok(output::render(
        format!("# Profile {name}, in {file}\n{lines}"),
        || json!({ "name": name, "file": file, "properties": all }),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_names_its_cluster_whatever_else_it_has() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (bytes, expected) in [
            (&b"bootstrap.servers=staging:9092\nclient.id=a # f\xfcr\n"[..], true),
            (b"bootstrap.servers=staging:9092\nclient.id=C:\\users\n", true),
            (b"bootstrap-servers=staging:9092\n", true),
            (b"\xff\xfe#\0\r\nbootstrap.servers=staging:9092\r\n", true),
            (b"\xff\xfe#\0\n\0\xfe\xff\0a\0=\0b", true),
            (b"BOOTSTRAP_SERVERS=staging:9092\n", true),
            (b"\"Bootstrap.Servers\"=staging:9092\n", true),
            (b"\xff\xfea\0\n\0bootstrap.servers=staging:9092\r\n", true),
            (b"client.id=a # f\xfcr\n", false),
        ] {
            std::fs::write(file.path(), bytes).unwrap();
            assert_eq!(names_a_cluster(file.path()), expected, "{}", bytes.escape_ascii());
        }
    }
}
