//! `vltava schemas`: the subjects of a schema registry, ours or any that has Confluent's API.

mod configs;
mod copy;
pub(crate) mod remote;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Args, Parser, Subcommand};
use serde_json::{Value, json};
use vltava_registry::{
    Error,
    document::{Document, Reference},
    subject::escape,
};
use vltava_schema::{Form, Format, SOURCE_BYTES_MAX, diff};

use self::{
    configs::OnConflict,
    copy::{Copied, Snapshot},
    remote::{Remote, is_url, local},
};
use crate::{
    args,
    client::files::{read_properties, read_text},
    output,
    table::pretty,
};

/// Manage the schemas of a schema registry.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct Arguments {
    /// The registry's URL [default: schema.registry.url, or http://localhost:8081].
    #[arg(long, visible_alias = "registry-url", global = true)]
    url: Option<String>,
    /// A properties file with basic.auth.user.info, bearer.auth.token or schema.registry.ssl.* keys.
    #[arg(long, global = true, value_name = "FILE")]
    command_config: Option<PathBuf>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the subjects, or the versions of one.
    List {
        subject: Option<String>,
        /// Include what is soft-deleted.
        #[arg(long)]
        deleted: bool,
    },
    /// Print a schema.
    Get {
        #[arg(required_unless_present = "id")]
        subject: Option<String>,
        #[arg(value_name = "VERSION", default_value = "latest")]
        number: String,
        /// Find it by its id.
        #[arg(long)]
        id: Option<i32>,
    },
    /// Register a schema.
    Register(Given),
    /// Exit with 1 unless a schema is valid and compatible. Nothing is changed.
    Check(Given),
    /// Compare two versions, or a version and a file.
    Diff {
        subject: String,
        /// A version number, latest, or a file.
        old: String,
        /// The same.
        #[arg(default_value = "latest")]
        new: String,
    },
    /// Soft-delete a subject or a version. Its records stay readable.
    Delete {
        subject: String,
        #[arg(value_name = "VERSION")]
        number: Option<String>,
        /// Remove what is soft-deleted. Its records can become unreadable.
        #[arg(long)]
        permanent: bool,
    },
    /// Show or change the settings of a subject, or the defaults of a context.
    Config {
        /// A subject, a context such as :.test:, or :.__GLOBAL: for all contexts [default: the default context].
        subject: Option<String>,
        /// NONE, or BACKWARD, FORWARD or FULL, each also with _TRANSITIVE.
        #[arg(long, value_name = "LEVEL")]
        compatibility: Option<String>,
        /// STRICT, or LENIENT, which lets open JSON objects gain properties.
        #[arg(long)]
        policy: Option<String>,
        /// READWRITE, READONLY or IMPORT.
        #[arg(long, conflicts_with_all = ["compatibility", "policy"])]
        mode: Option<String>,
    },
    /// Copy all schemas, with their ids, from another registry or a directory.
    Import(Other),
    /// Copy all schemas, with their ids, to another registry or a directory.
    Export(Other),
}

#[derive(Debug, Args)]
struct Given {
    subject: String,
    file: PathBuf,
    /// AVRO, PROTOBUF or JSON [default: by the extension .avsc, .proto or .json].
    #[arg(long = "type", value_name = "TYPE", value_parser = Format::parse)]
    format: Option<Format>,
    /// A type or an import that another subject has.
    #[arg(long, value_name = "NAME=SUBJECT[@VERSION]")]
    reference: Vec<Reference>,
    /// Ignore the order of properties and options.
    #[arg(long)]
    normalize: bool,
}

#[derive(Debug, Args)]
struct Other {
    #[arg(value_name = "URL|DIRECTORY")]
    place: String,
    /// As --command-config, for the other registry.
    #[arg(long, value_name = "FILE")]
    other_config: Option<PathBuf>,
    /// Look for conflicts, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Replace configs that the target has set or uses, such as its compatibility level.
    #[arg(long)]
    overwrite_configs: bool,
    /// Leave those configs as they are, and copy the rest.
    #[arg(long, conflicts_with = "overwrite_configs")]
    keep_configs: bool,
}

fn open(url: Option<&str>, config: Option<&Path>) -> Result<Remote, Error> {
    let properties = config.map(read_properties).transpose().map_err(local)?;
    Remote::open(url, &properties.unwrap_or_default()).map_err(local)
}

pub(crate) fn read_schema(file: &Path) -> Result<String, Error> {
    read_text(file, SOURCE_BYTES_MAX as u64).map_err(local)
}

/// Runs the tool.
pub fn run(a: &Arguments) -> ExitCode {
    let remote = open(a.url.as_deref(), a.command_config.as_deref());
    output::finish(remote.and_then(|remote| carry_out(&remote, &a.action)).map_err(|e| e.message))
}

fn carry_out(remote: &Remote, action: &Action) -> Result<String, Error> {
    Ok(match action {
        Action::List { subject: None, deleted } => {
            let names: Vec<String> = remote.get(&format!("/subjects?deleted={deleted}"))?;
            if output::is_json() {
                crate::table::json(names)
            } else {
                names.into_iter().map(|name| name + "\n").collect()
            }
        }
        Action::List { subject: Some(subject), deleted } => {
            versions(remote, subject, *deleted, output::is_json())?
        }
        Action::Get { subject, number, id } => {
            let subject = subject.as_deref().unwrap_or_default();
            let found: Document = match id {
                Some(id) => {
                    remote.get(&format!("/schemas/ids/{id}?subject={}", escape(subject)))?
                }
                None => remote.version(subject, number)?,
            };
            output::render(diff::pretty(&found.schema) + "\n", || json!(found))
        }
        Action::Register(given) => {
            let done = given.post(remote, "")?;
            let version =
                done.get("version").map(|n| format!(" as version {n}")).unwrap_or_default();
            let text =
                format!("Schema {} is registered under {}{version}.\n", done["id"], given.subject);
            let data = json!({
                "subject": given.subject, "id": done["id"], "version": done["version"],
            });
            output::render(text, || data)
        }
        Action::Check(given) => check(remote, given)?,
        Action::Diff { subject, old, new } => {
            let (old, new) = (side(remote, subject, old)?, side(remote, subject, new)?);
            let lines = diff::lines(&old, &new);
            let text = lines.iter().map(|(mark, line)| format!("{mark} {line}\n")).collect();
            output::render(text, || {
                let lines = lines.iter().map(|(mark, line)| json!({ "mark": mark, "text": line }));
                let lines: Value = lines.collect();
                json!({ "subject": subject, "equal": old == new, "lines": lines })
            })
        }
        Action::Delete { subject, number, permanent } => {
            let version =
                number.as_ref().map(|n| format!("/versions/{}", escape(n))).unwrap_or_default();
            let path = format!("/subjects/{}{version}?permanent={permanent}", escape(subject));
            let verb = if *permanent { "Permanently deleted" } else { "Soft-deleted" };
            let deleted: Value = remote.send("DELETE", &path, "")?;
            output::render(format!("{verb} version(s) {deleted} of {subject}.\n"), || {
                let versions = if deleted.is_array() { deleted } else { json!([deleted]) };
                json!({ "subject": subject, "versions": versions, "permanent": permanent })
            })
        }
        Action::Config { subject, compatibility, policy, mode } => {
            let scope =
                subject.as_ref().map(|name| format!("/{}", escape(name))).unwrap_or_default();
            if subject.is_none() && [compatibility, policy, mode].iter().any(|new| new.is_some()) {
                note_other_contexts(remote);
            }
            let levels = [("compatibility", compatibility), ("compatibilityPolicy", policy)];
            let config = configure(remote, &format!("/config{scope}"), &levels)?;
            let mode = configure(remote, &format!("/mode{scope}"), &[("mode", mode)])?;

            let text = config
                .iter()
                .chain(&mode)
                .map(|(key, value)| format!("{key}={}\n", value.to_string().trim_matches('"')))
                .collect();
            output::render(text, || config.into_iter().chain(mode).collect())
        }
        Action::Import(other) => match other.remote()? {
            Some(source) => other.copy(&Snapshot::of_registry(&source)?, Some(remote))?,
            None => other.copy(&Snapshot::of_directory(Path::new(&other.place))?, Some(remote))?,
        },
        Action::Export(other) => {
            other.copy(&Snapshot::of_registry(remote)?, other.remote()?.as_ref())?
        }
    })
}

/// Older registries lack the route, and contexts too.
fn note_other_contexts(remote: &Remote) {
    let all: Vec<String> = remote.get("/contexts").unwrap_or_default();
    if let Some(other) = all.iter().find(|name| ![".", ".__GLOBAL"].contains(&name.as_str())) {
        output::note(&format!(
            "note: this does not apply to other contexts, such as :{other}:. Name one, or \
             :.__GLOBAL: for all."
        ));
    }
}

fn versions(remote: &Remote, subject: &str, deleted: bool, as_json: bool) -> Result<String, Error> {
    let numbers: Vec<i32> =
        remote.get(&format!("/subjects/{}/versions?deleted={deleted}", escape(subject)))?;
    if as_json {
        let all =
            numbers.iter().map(|number| Ok(json!(remote.version(subject, &number.to_string())?)));
        return all.collect::<Result<Value, Error>>().map(crate::table::json);
    }
    let row = |number: &i32| {
        let found = remote.version(subject, &number.to_string())?;
        let format = found.format().map_or(&found.schema_type[..], |format| format.name());
        Ok([
            number.to_string(),
            found.id.to_string(),
            format.into(),
            found.is_deleted().to_string(),
        ])
    };
    let rows: Vec<_> = numbers.iter().map(row).collect::<Result<_, Error>>()?;
    Ok(pretty(["VERSION", "ID", "TYPE", "DELETED"], &rows))
}

fn check(remote: &Remote, given: &Given) -> Result<String, Error> {
    let (verdict, file, subject) =
        (given.post(remote, "/compatibility")?, given.file.display(), &given.subject);
    let is_compatible = verdict["is_compatible"] == true;
    let messages = &verdict["messages"];
    _ = output::report_json(
        || json!({ "subject": subject, "compatible": is_compatible, "reasons": messages }),
    );

    if !is_compatible {
        let reasons = messages.as_array().into_iter().flatten().filter_map(Value::as_str);
        let reasons: String = reasons.map(|reason| format!("\n  {reason}")).collect();
        return Err(local(format!("{file} is not compatible with {subject}:{reasons}")));
    }
    Ok(match remote.find::<Value>(&format!("/subjects/{}/versions", escape(subject)))? {
        Some(_) => format!("{file} is compatible with {subject}.\n"),
        None => format!("{file} is valid. The subject {subject} has no version to compare with.\n"),
    })
}

/// A file is printed as the registry would store it, with the references of the latest version.
fn side(remote: &Remote, subject: &str, name: &str) -> Result<String, Error> {
    if name == "latest" || name.parse::<i32>().is_ok() {
        return Ok(remote.version(subject, name)?.to_lines());
    }
    let file =
        Document { schema: read_schema(Path::new(name))?, ..remote.version(subject, "latest")? };
    Ok(Document { schema: remote.compile(&file)?.print(Form::Canonical), ..file }.to_lines())
}

/// Returns the effective settings at `path`, after `changes`.
fn configure(
    remote: &Remote,
    path: &str,
    changes: &[(&str, &Option<String>)],
) -> Result<serde_json::Map<String, Value>, Error> {
    let body: Value =
        changes.iter().filter_map(|(key, value)| Some((*key, value.as_deref()?))).collect();
    if body != json!({}) {
        remote.send::<Value>("PUT", path, &body.to_string())?;
    }
    remote.get(&format!("{path}?defaultToGlobal=true"))
}

impl Given {
    fn post(&self, remote: &Remote, prefix: &str) -> Result<Value, Error> {
        let schema = read_schema(&self.file)?;
        let is_avro =
            || serde_json::from_str::<Value>(&schema).is_ok_and(|all| all["type"] == "record");
        let extension = self.file.extension().unwrap_or_default().to_string_lossy().to_lowercase();
        let format = match (self.format, extension.as_str()) {
            (Some(format), _) => format,
            (None, "proto") => Format::Protobuf,
            (None, "json") if !is_avro() => Format::Json,
            (None, "json" | "avsc" | "avro") => Format::Avro,
            _ => return Err(local(format!("{}: name its type with --type", self.file.display()))),
        };
        let (schema_type, references) = (format.name().to_owned(), self.reference.clone());
        let body = Document { schema, schema_type, references, ..Document::default() };
        let query = format!("verbose=true&normalize={}", self.normalize);
        remote.send(
            "POST",
            &format!("{prefix}/subjects/{}/versions?{query}", escape(&self.subject)),
            &body.to_json(),
        )
    }
}

impl Other {
    fn remote(&self) -> Result<Option<Remote>, Error> {
        // `host:8081` is no directory that anybody means.
        let has_port =
            self.place.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        let is_remote = is_url(&self.place) || has_port || self.place.contains("://");
        is_remote.then(|| open(Some(&self.place), self.other_config.as_deref())).transpose()
    }

    const fn on_conflict(&self) -> OnConflict {
        match (self.overwrite_configs, self.keep_configs) {
            (true, _) => OnConflict::Overwrite,
            (_, true) => OnConflict::Keep,
            _ => OnConflict::Refuse,
        }
    }

    fn copy(&self, all: &Snapshot, target: Option<&Remote>) -> Result<String, Error> {
        let (verb, summary) = (if self.dry_run { "Would copy" } else { "Copied" }, all.summary());
        let scope = "The source lists only the subjects that its user may see, and unless it is \
                     Vltava, no aliases or other subjects without versions.";
        Ok(match target {
            Some(remote) => {
                let Copied { versions, configs } =
                    all.write_to_registry(remote, self.on_conflict(), self.dry_run)?;
                _ = output::report_json(
                    || json!({ "dryRun": self.dry_run, "missing": versions, "configs": configs }),
                );

                let changed = if self.dry_run { "Would change" } else { "Changed" };
                let lines: String =
                    configs.iter().map(|one| format!("{changed} {one}.\n")).collect();
                format!("{verb} the {versions} that were missing of {summary}. {scope}\n{lines}")
            }
            None => {
                all.write_to_directory(Path::new(&self.place), self.dry_run)?;
                _ = output::report_json(
                    || json!({ "dryRun": self.dry_run, "directory": self.place }),
                );
                format!("{verb} {summary} to {}. {scope}\n", self.place)
            }
        })
    }
}
