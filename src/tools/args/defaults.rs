//! `--profile`, the default cluster and `--output`. They become the options that each tool has anyway,
//! before it parses them.
//!
//! A default never mixes with what a command line names: its credentials go to no other server, and
//! its server gets no file that is for another cluster.

use std::path::Path;

use clap::{Arg, ArgMatches, Command, parser::ValueSource};

use super::format;
use crate::{
    output::note,
    profile::{self, Profile, variable},
};

const SERVER: &str = "bootstrap-server";
const CONFIG: &str = "command-config";
const CONFIGS: [&str; 6] = [
    CONFIG,
    "config-file",
    "admin.config",
    "producer.config",
    "consumer.config",
    "consumer-config",
];
const SCHEMAS: &str = "schemas";
/// Their cluster is not the usual one, or they do not connect to it.
const WITHOUT_DEFAULT: [&str; 5] = ["profile", "takeover", "recover", "restore", "learn"];
/// Any other command says which cluster it was given.
const READ_ONLY: [&str; 5] = ["--list", "--describe", "list", "describe", "status"];

fn option<'c>(command: &'c Command, long: &str) -> Option<&'c Arg> {
    command.get_arguments().find(|arg| arg.get_long() == Some(long))
}

pub(super) fn has_anywhere(command: &Command, long: &str) -> bool {
    option(command, long).is_some()
        || command.get_subcommands().any(|inner| has_anywhere(inner, long))
}

/// Adds `--profile`, `-b` and `--output` to a tool that can use them.
pub fn extend(mut command: Command) -> Command {
    if command.get_name() == SCHEMAS
        || (has_anywhere(&command, SERVER) && !WITHOUT_DEFAULT.contains(&command.get_name()))
    {
        let help = "The cluster of this profile; see vltava profile";
        command = command
            .arg(Arg::new("profile").long("profile").value_name("NAME").global(true).help(help));
    }
    format::extend(add_short_server(command))
}

/// `-b`, as in kcat and `kafka-cluster`.
fn add_short_server(command: Command) -> Command {
    let is_taken = command.get_arguments().any(|arg| arg.get_short() == Some('b'));
    let shorten = |arg: Arg| match arg.get_long() {
        Some(SERVER) if !is_taken => arg.short('b'),
        _ => arg,
    };
    command.mut_args(shorten).mut_subcommands(add_short_server)
}

/// The command and the subcommands that were chosen.
struct Line<'a> {
    levels: Vec<(&'a Command, &'a ArgMatches)>,
    words: &'a mut Vec<String>,
}

impl Line<'_> {
    fn given(&self, is_meant: impl Fn(&Arg) -> bool) -> Option<String> {
        self.levels.iter().find_map(|(command, matches)| {
            let mut ids = command
                .get_arguments()
                .filter(|arg| is_meant(arg))
                .map(|arg| arg.get_id().as_str());
            let id = ids.find(|id| matches.value_source(id) == Some(ValueSource::CommandLine))?;
            Some(matches.get_raw(id)?.next()?.to_string_lossy().into_owned())
        })
    }

    fn value(&self, longs: &[&str]) -> Option<String> {
        self.given(|arg| arg.get_long().is_some_and(|long| longs.contains(&long)))
    }

    /// False if no level has this option.
    fn add(&mut self, long: &str, value: Option<&str>) -> bool {
        let Some(level) =
            self.levels.iter().position(|(command, _)| option(command, long).is_some())
        else {
            return false;
        };
        let name = self.levels[level].0.get_name();
        let at = self
            .words
            .iter()
            .position(|word| level > 0 && name.starts_with(word))
            .map_or(0, |at| at + 1);
        self.words.insert(
            at,
            format!("--{long}{}", value.map(|value| format!("={value}")).unwrap_or_default()),
        );
        true
    }

    fn add_cluster(&mut self) -> Result<(), String> {
        let tool = self.levels[0].0.get_name();
        let (named, config) = (
            self.value(&["profile"]),
            self.value(&CONFIGS).or_else(|| self.value(&["config"]).filter(|_| tool == "cluster")),
        );
        let has_server = self.value(&[SERVER, "bootstrap-controller", "url"]).is_some()
            || self.words.iter().any(|word| word.contains("bootstrap.servers="));
        let is_local =
            ["doctor", "scrub"].contains(&tool) && self.given(Arg::is_positional).is_some();
        let is_of_file = config
            .as_ref()
            .is_some_and(|file| tool == SCHEMAS || profile::names_a_cluster(Path::new(file)));
        if named.is_none() && (has_server || is_local || is_of_file) {
            return Ok(());
        }
        let (name, server) =
            match (named, variable("VLTAVA_PROFILE"), variable("VLTAVA_BOOTSTRAP_SERVER")) {
                (None, Some(_), Some(_)) => {
                    return Err(
                        "VLTAVA_PROFILE and VLTAVA_BOOTSTRAP_SERVER are both set: unset one"
                            .to_owned(),
                    );
                }
                (None, None, Some(server)) => (None, Some(server)),
                (named, chosen, _) => (named.or(chosen).or_else(Profile::current), None),
            };
        let (long, address) = match name.as_deref().map(Profile::load).transpose()? {
            None if tool == SCHEMAS && server.is_some() => {
                return Err(
                    "VLTAVA_BOOTSTRAP_SERVER names no schema registry: pass --url".to_owned()
                );
            }
            None => (SERVER, server),
            Some(Profile { file, servers, registry }) => {
                let file = file.to_string_lossy();
                if config.is_none() {
                    self.add(CONFIG, Some(&file));
                }
                // Another user's file must not turn off the schemas of `vltava produce`.
                if registry.is_some()
                    && ["produce", "consume"].contains(&tool)
                    && self.value(&["registry-url"]).is_none()
                    && config.as_ref().is_some_and(|own| !profile::names_a_registry(own.as_ref()))
                {
                    self.add("registry-url", registry.as_deref());
                }
                let uses_schemas =
                    self.words.iter().any(|word| word.contains("schema.registry.url="))
                        || self.value(&["formatter", "line-reader"]).is_some_and(|class| {
                            ["Avro", "Protobuf", "JsonSchema"]
                                .iter()
                                .any(|format| class.contains(format))
                        });
                if uses_schemas
                    && self.value(&["formatter-config", "reader-config"]).is_none()
                    && self
                        .words
                        .iter()
                        .filter_map(|word| word.split_once("schema.registry.url="))
                        .all(|(_, url)| registry.as_deref() == Some(url))
                {
                    _ = self.add("formatter-config", Some(&file))
                        || self.add("reader-config", Some(&file));
                }
                match registry {
                    _ if tool != SCHEMAS => (SERVER, Some(servers)),
                    None if !has_server => {
                        return Err(format!("{file} has no schema.registry.url: pass --url"));
                    }
                    url => ("url", url),
                }
            }
        };
        let Some(address) = address.filter(|_| !has_server) else { return Ok(()) };
        let action = self.levels.get(1).map(|(command, _)| command.get_name());
        let only_reads = self
            .words
            .iter()
            .map(String::as_str)
            .filter(|word| word.starts_with("--"))
            .chain(action)
            .chain([tool])
            .any(|word| READ_ONLY.contains(&word));
        if self.add(long, Some(&address)) && !only_reads {
            let source = name.map_or_else(
                || "VLTAVA_BOOTSTRAP_SERVER".to_owned(),
                |name| format!("profile {name}"),
            );
            note(&format!("Cluster: {address} ({source})"));
        }
        Ok(())
    }
}

/// Adds to `words` what those options and the defaults stand for.
pub(super) fn fill_in(command: &Command, words: &mut Vec<String>) -> Result<(), String> {
    // The real parse reports mistakes.
    let lenient = command.clone().ignore_errors(true).no_binary_name(true);
    let Ok(matches) = lenient.try_get_matches_from(words.iter()) else { return Ok(()) };
    let levels = std::iter::successors(Some((command, &matches)), |(command, matches)| {
        let (name, inner) = matches.subcommand()?;
        Some((command.find_subcommand(name)?, inner))
    });
    let mut line = Line { levels: levels.collect(), words };
    let wants_json =
        line.given(|arg| arg.get_id() == format::OUTPUT_ID).is_some_and(|format| format == "json");
    if wants_json && line.value(&["json"]).is_none() && !line.add("json", None) {
        return Err("--output json is for the commands that list or describe".to_owned());
    }
    if option(command, "profile").is_some() { line.add_cluster() } else { Ok(()) }
}
