//! The configuration of a container: variables as Apache's, Bitnami's and Confluent's images of Kafka
//! take them (`KafkaDockerWrapper`, `libkafka.sh`, `configure`), a file where those have it mounted,
//! what they add by themselves, and how the first start formats the directories. Reads through the
//! `Fs` port. Uses `environment`, `given`, `zookeeper`.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

pub use super::dialects::{InitialTopic, edits, expand_files, initial_topics};
use super::{
    Origin, Problem, Settings, Sources, bitnami, dialects, environment,
    given::{Given, Reader, is_known},
    key_of, text,
    zookeeper::{self, CONTROLLER},
};
use crate::{
    base::ports::Fs,
    config::{
        ServerConfig,
        keys::Key,
        meta_properties::{Ensemble, META_PROPERTIES},
        value::split_list,
    },
};

/// What an entry point sees besides the sources.
#[derive(Debug, Clone, Copy, Default)]
pub struct Container<'a> {
    /// Where something is mounted.
    pub mounts: &'a [PathBuf],
}

/// Beside this file variables do not count, as in Bitnami's image.
const WHOLE_FILE: &str = "/bitnami/kafka/config/server.properties";
/// With one of these, Bitnami's image generates no configuration.
pub(super) const BITNAMI_FILES: [&str; 2] =
    [WHOLE_FILE, "/opt/bitnami/kafka/config/server.properties"];
/// Where a server's file is looked for.
const FILES: [&str; 5] = [
    "/mnt/shared/config/server.properties",
    WHOLE_FILE,
    BITNAMI_FILES[1],
    "/etc/kafka/docker/server.properties",
    dialects::DEBEZIUM_FILE,
];
/// Where the data is: the directory that Apache's and Confluent's images mount a volume on, and
/// Bitnami's.
pub(super) const DATA: &str = "/var/lib/kafka/data";
const BITNAMI_DATA: &str = "/bitnami/kafka/data";
/// Where certificates and their passwords are.
const SECRETS: &str = "/etc/kafka/secrets";
/// Longest file with one value, in bytes.
const VALUE_BYTES_MAX: u64 = 64 * 1024;

/// Keys that say who the controllers are.
const QUORUM: [&str; 2] = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"];
/// Variables for the id of the cluster.
const CLUSTER_IDS: [&str; 3] = ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];
/// The id that Apache's image gives a cluster.
const APACHES_ID: &str = "5L6g3nShT-eMCtK--X86sw";
/// The variable for the storage tool's extra arguments.
const FORMAT_WORDS: &str = "STORAGE_FORMAT_ARGS";
/// The variable for the first controllers of a dynamic quorum.
const FIRST_CONTROLLERS: &str = "KAFKA_INITIAL_CONTROLLERS";

/// Variables that name files in `SECRETS`, with their keys.
const NAMED_FILES: [(&str, &str); 2] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
];
/// Variables that name files in `SECRETS` whose content is the value.
const NAMED_VALUES: [(&str, &str); 3] = [
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

/// Whether its directory has this name, which a broken link does.
fn is_listed(files: &dyn Fs, path: &Path) -> bool {
    let all = path.parent().and_then(|dir| files.read_dir(dir).ok()).unwrap_or_default();
    all.iter().any(|entry| path.ends_with(&entry.name))
}

/// The server's file that is mounted, if there is one.
///
/// # Errors
/// One line: there are two, one is no file, or a directory cannot be searched.
pub fn mounted_file(files: &dyn Fs) -> Result<Option<&'static str>, String> {
    let mut found = Vec::new();
    for path in FILES {
        match files.stat(Path::new(path)) {
            Ok(Some(entry)) if !entry.is_dir => found.push(path),
            Ok(None) if !is_listed(files, Path::new(path)) => {}
            Err(e) if e.kind() == io::ErrorKind::NotADirectory => {}
            // Starting without the file could drop its security settings.
            Ok(_) => {
                return Err(format!(
                    "{path} is a directory or a broken link, as when the source of its mount is \
                     missing: mount the file, or remove the mount"
                ));
            }
            Err(e) => {
                return Err(format!(
                    "cannot check for {path}: {e}. Make its directories readable for this user, \
                     or run the container as their owner"
                ));
            }
        }
    }
    match found[..] {
        [] => Ok(None),
        [one] => Ok(Some(one)),
        [one, other, ..] => Err(format!("both {one} and {other} exist: mount only one of them")),
    }
}

/// The key that an image makes of `variable`, without `KAFKA_`: `_` is a dot, `__` is `_`, `___` is `-`.
pub(super) fn key_named(variable: &str) -> String {
    let rest = variable.strip_prefix("CFG_").unwrap_or(variable);
    let mut name = rest.to_ascii_lowercase().replace('_', ".");
    name = name.replace("...", "-").replace("..", "_");
    for listener in ["sasl_ssl", "sasl_plaintext"] {
        let dotted = format!("listener.name.{}.", listener.replace('_', "."));
        name = name.replace(&dotted, &format!("listener.name.{listener}."));
    }
    if is_known(&name) {
        return name;
    }
    environment::key_of_variable(rest).unwrap_or(name)
}

/// The settings that the variables of images give.
pub(super) fn settings(sources: &Sources<'_>, reader: &mut Reader) -> Vec<Given> {
    let mut variables: Vec<_> = sources.environment.iter().collect();
    variables.sort_unstable();
    let mut out: Vec<Given> = Vec::new();
    for (variable, value) in variables {
        let Some(rest) = variable.strip_prefix("KAFKA_") else { continue };
        // Two keys are named like a Service's variable, whose value is a URL.
        let is_port =
            ["PORT", "ADVERTISED_PORT", "CFG_PORT", "CFG_ADVERTISED_PORT"].contains(&rest);
        let service = environment::is_kubernetes(rest) && (!is_port || value.contains("://"));
        let elsewhere = environment::is_of_scripts(variable)
            || bitnami::is_variable(variable)
            || dialects::is_variable(variable)
            || CLUSTER_IDS.iter().any(|id| variable.starts_with(id))
            || variable == FIRST_CONTROLLERS;
        if service || elsewhere {
            continue;
        }
        // Compose files set variables to nothing where they have no value; one key knows it as "off".
        if value.trim().is_empty() && !rest.ends_with("SSL_ENDPOINT_IDENTIFICATION_ALGORITHM") {
            continue;
        }
        let origin = Origin::Environment(variable.clone());
        let mut give = |name: &str, value: String| {
            out.push(Given { name: name.to_owned(), value, origin: origin.clone() });
        };
        let of = |table: &[(&str, &'static str)]| {
            table.iter().find(|(name, _)| name == variable).map(|(_, key)| *key)
        };
        let path = format!("{SECRETS}/{value}");
        if let Some(name) = rest.strip_suffix("_COMMAND") {
            let rule = format!(
                "only the entry scripts of the default image run it: set KAFKA_{name} directly"
            );
            reader.problem(None, variable, None, rule);
        } else if let Some(key) = of(&NAMED_FILES) {
            give(key, path);
        } else if let Some(key) = of(&NAMED_VALUES) {
            match value_in(sources.files, &path) {
                Ok(value) => give(key, value),
                Err(e) => reader.problem(None, variable, Some(value), e),
            }
        } else {
            give(&key_named(rest), value.clone());
        }
    }
    dialects::complete(sources, &mut out, reader);
    if sources.path == WHOLE_FILE && !out.is_empty() {
        let text = format!(
            "environment: {} are ignored because {WHOLE_FILE} is the complete configuration, as \
             in Bitnami's image",
            named(out.iter().map(|g| &g.origin))
        );
        reader.warnings.push(text.into());
        out.clear();
    }
    out
}

/// The value that is all there is in the file at `path`.
pub(super) fn value_in(files: Option<&dyn Fs>, path: &str) -> Result<String, String> {
    let Some(files) = files else { return Err(format!("{path} cannot be read here")) };
    let bytes = files.read(Path::new(path), VALUE_BYTES_MAX).map_err(|e| format!("{path}: {e}"))?;
    Ok(text::decode_strict(path, &bytes)?.trim_end_matches(['\r', '\n']).to_owned())
}

/// The variables among `origins`, each once: one may give a key under two names.
fn named<'a>(origins: impl Iterator<Item = &'a Origin>) -> String {
    let name = |origin: &'a Origin| match origin {
        Origin::Environment(name) => Some(name.as_str()),
        Origin::File { .. } | Origin::Argument | Origin::Image | Origin::Default => None,
    };
    origins.filter_map(name).collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(", ")
}

/// Two variables that give one key different values: one line each.
pub(super) fn contradictions(given: &[Given]) -> Vec<Problem> {
    let mut first: BTreeMap<&str, (&str, &str)> = BTreeMap::new();
    let mut out = Vec::new();
    for Given { name, value, origin } in given {
        let Origin::Environment(variable) = origin else { continue };
        let (other, before) = *first.entry(name).or_insert((variable, value));
        if before.trim() != value.trim() {
            let shown = |variable: &str, value: &str| match key_of(name) {
                Some(key) if !key.is_sensitive() => format!("{variable}={value}"),
                _ => variable.to_owned(),
            };
            out.push(Problem::of_all(format!(
                "{} and {} set conflicting values for {name}: remove one of them",
                shown(other, before),
                shown(variable, value)
            )));
        }
    }
    out
}

/// What an image adds to what was `given` (all keys with their values): nothing that would change a
/// configuration that is whole.
pub(super) fn additions(
    given: &BTreeMap<&str, &str>,
    sources: &Sources<'_>,
    container: Container<'_>,
) -> Vec<Given> {
    let text = |key| given.get(key).copied().map(str::trim).filter(|value| !value.is_empty());
    let mut out: Vec<(&'static str, String)> = Vec::new();
    if text("log.dirs").or_else(|| text("log.dir")).is_none() {
        let bitnamis = |mount: &PathBuf| {
            Path::new(BITNAMI_DATA).starts_with(mount) && mount.starts_with("/bitnami")
        };
        let bitnamis = container.mounts.iter().any(bitnamis).then(|| BITNAMI_DATA.to_owned());
        // Earlier releases used `DATA` also beside a volume on /kafka.
        let is_used = sources.files.is_some_and(|files| {
            matches!(files.stat(&Path::new(DATA).join(META_PROPERTIES)), Ok(Some(_)))
        });
        let others = || dialects::data_directory(given, sources, container).filter(|_| !is_used);
        out.push(("log.dirs", bitnamis.or_else(others).unwrap_or_else(|| DATA.to_owned())));
    }
    if text("vltava.log.level").is_none() {
        let level = environment::root_log_level(&sources.environment);
        // Testcontainers waits for the lines that `cli` logs when the node is ready.
        out.extend(level.map(|level| ("vltava.log.level", format!("{level},cli=info"))));
    }
    if zookeeper::is_configured(given) {
        out.extend(zookeeper::single_node(given));
    } else if sources.path.is_empty() {
        if text("process.roles").is_some() || QUORUM.iter().any(|key| text(key).is_some()) {
            out.extend(of_cluster(given));
        } else {
            out.extend(zookeeper::alone(given));
            if text("listeners").or_else(|| text("advertised.listeners")).is_none() {
                out.push(("advertised.listeners", "PLAINTEXT://localhost:9092".to_owned()));
            }
        }
    }
    let given = |(name, value): (&str, String)| Given {
        name: name.to_owned(),
        value,
        origin: Origin::Image,
    };
    out.into_iter().map(given).collect()
}

/// The value of `zookeeper.connect`, if `keys` configure a broker for ZooKeeper. A container runs it as a
/// single KRaft node.
#[must_use]
pub fn zookeeper_address(keys: &BTreeMap<String, String>) -> Option<&str> {
    let given = keys.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    keys.get("zookeeper.connect").filter(|_| zookeeper::is_configured(&given)).map(|at| at.trim())
}

/// What follows for a node whose part in a cluster is given: listeners from those that are advertised,
/// and the controllers' one.
fn of_cluster(given: &BTreeMap<&str, &str>) -> Vec<(&'static str, String)> {
    let text = |key| given.get(key).copied().map(str::trim).filter(|value| !value.is_empty());
    let list = |key| text(key).map(split_list).unwrap_or_default();
    let mut out = Vec::new();
    let mut names = list("controller.listener.names");
    if names.is_empty() {
        names.push(CONTROLLER.to_owned());
        out.push(("controller.listener.names", CONTROLLER.to_owned()));
    }
    if text("listeners").is_some() {
        return out;
    }
    let roles = list("process.roles");
    let has_role = |role: &str| roles.iter().any(|r| r == role);
    let mut listeners = zookeeper::anywhere(text("advertised.listeners").unwrap_or_default());
    if listeners.is_empty() && has_role("broker") {
        listeners.push("PLAINTEXT://:9092".to_owned());
    }
    let begins = |listener: &String| {
        listener.split("://").next().is_some_and(|name| name.eq_ignore_ascii_case(&names[0]))
    };
    if has_role("controller") && !listeners.iter().any(begins) {
        let id = text("node.id").or_else(|| text("broker.id")).unwrap_or_default();
        let voters = list("controller.quorum.voters");
        let own = voters.iter().find(|v| v.split('@').next() == Some(id));
        let port = own.and_then(|v| v.rsplit(':').next()).unwrap_or("9093");
        listeners.push(format!("{}://:{port}", names[0]));
    }
    out.push(("listeners", listeners.join(",")));
    out
}

/// Where the configuration comes from: the variables that count, and what the image added.
#[must_use]
pub fn account(settings: &Settings) -> Vec<String> {
    let variables = named(settings.iter().map(|(_, setting)| &setting.origin));
    let added = settings.iter().filter(|(_, setting)| setting.origin == Origin::Image);
    let added: Vec<_> = added.map(|(name, setting)| format!("{name}={}", setting.value)).collect();
    let line = |what: &str, list: String| (!list.is_empty()).then(|| format!("{what}: {list}"));
    let lines =
        [line("configured by", variables), line("defaults added by the image", added.join(", "))];
    lines.into_iter().flatten().collect()
}

/// One line about each directory of `config` that ends with the container.
#[must_use]
pub fn without_volume(config: &ServerConfig, container: Container<'_>) -> Vec<String> {
    let kept = |dir: &PathBuf| {
        container.mounts.iter().any(|mount| mount != Path::new("/") && dir.starts_with(mount))
    };
    let line = |dir: &PathBuf| {
        let dir = dir.display();
        format!(
            "{dir} is not on a volume: its data is lost when the container is removed. Mount a \
             volume there, or unset log.dirs to store the data in {DATA}"
        )
    };
    config.all_directories().iter().filter(|dir| !kept(dir)).map(line).collect()
}

/// How the directories are formatted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Formatting {
    /// The cluster's id.
    pub cluster_id: String,
    /// Whether nobody gave it.
    pub by_default: bool,
    /// The storage tool's extra arguments.
    pub words: Vec<String>,
}

/// How to format what is not formatted yet, `None` if all is.
///
/// # Errors
/// One line: the directories are those of another cluster, variables contradict each other, or it is
/// not said who the first controllers are.
pub fn formatting(
    sources: &Sources<'_>,
    config: &ServerConfig,
    found: &Ensemble,
) -> Result<Option<Formatting>, String> {
    let (given, theirs) = (cluster_id(sources)?, formatted_id(found));
    check_cluster_id(sources, found)?;
    if found.unformatted().is_empty() {
        return Ok(None);
    }
    let id = given.map(|(_, id)| id).or_else(|| theirs.map(|(_, id)| id.clone()));
    let mut words = vec!["--ignore-formatted".to_owned()];
    words.extend(bitnami::scram_arguments(sources, &config.layers)?);
    let set = |name: &str| {
        let variable = sources.environment.iter().find(|(n, _)| n == name);
        variable.map(|(_, value)| value.trim()).filter(|value| !value.is_empty())
    };
    if let Some(given_words) = set(FORMAT_WORDS) {
        words.extend(given_words.split_whitespace().map(str::to_owned));
    } else if let Some(controllers) = set(FIRST_CONTROLLERS) {
        words.push(format!("--initial-controllers={controllers}"));
    } else if config.roles.controller && config.voters.is_empty() {
        if config.bootstrap_servers.len() > 1 {
            return Err(
                "controller.quorum.bootstrap.servers does not define the initial controllers: \
                 replace it with KAFKA_CONTROLLER_QUORUM_VOTERS=id@host:port,… or add \
                 KAFKA_INITIAL_CONTROLLERS=id@host:port:directory-id,…, with the same value on \
                 each node"
                    .to_owned(),
            );
        }
        words.push("--standalone".to_owned());
    }
    let by_default = id.is_none();
    let cluster_id = id.unwrap_or_else(|| APACHES_ID.to_owned());
    Ok(Some(Formatting { cluster_id, by_default, words }))
}

fn formatted_id(found: &Ensemble) -> Option<(&Path, &String)> {
    found.formatted().find_map(|(dir, meta)| Some((dir, meta.cluster_id.as_ref()?)))
}

/// Checks that the directories are of the cluster that the environment names.
///
/// # Errors
/// One line: they are not, or variables contradict each other.
pub fn check_cluster_id(sources: &Sources<'_>, found: &Ensemble) -> Result<(), String> {
    match (cluster_id(sources)?, formatted_id(found)) {
        (Some((variable, id)), Some((dir, theirs))) if id != *theirs => Err(format!(
            "{variable}={id}, but {} contains data of cluster {theirs}: mount this cluster's \
             volume there, or set {variable}={theirs}",
            dir.display()
        )),
        _ => Ok(()),
    }
}

/// The id that the environment gives the cluster, with the variable.
fn cluster_id(sources: &Sources<'_>) -> Result<Option<(String, String)>, String> {
    let mut found: Option<(String, String)> = None;
    for name in CLUSTER_IDS {
        for (variable, value) in sources.environment.iter().filter(|(_, v)| !v.trim().is_empty()) {
            let id = match variable.strip_prefix(name) {
                Some("") => value.trim().to_owned(),
                Some("_FILE") => {
                    value_in(sources.files, value.trim()).map_err(|e| format!("{variable}: {e}"))?
                }
                _ => continue,
            };
            match &found {
                Some((other, before)) if *before != id => {
                    return Err(format!(
                        "{other}={before} and {variable}={id} conflict: remove one of them"
                    ));
                }
                _ => found = Some((variable.clone(), id)),
            }
        }
    }
    Ok(found)
}

/// Names the variables that would give what `problem` misses.
pub fn explain(problem: &mut Problem) {
    if problem.origin.is_none()
        // Its fix names another key.
        && super::unenforced::class_row(&problem.key).is_none()
        && let Some(Key { name, .. }) = key_of(&problem.key)
    {
        problem.rule = format!("{} ({})", problem.rule, environment::like("KAFKA_", name));
    }
}

/// The variable that has a single node take Kafka's directories over at its start.
pub(crate) const TAKEOVER: &str = "VLTAVA_TAKEOVER";

/// Whether [`TAKEOVER`] is true.
///
/// # Errors
/// It is neither true nor false.
pub fn wants_takeover(sources: &Sources<'_>) -> Result<bool, String> {
    let Some((_, value)) = sources.environment.iter().find(|(name, _)| name == TAKEOVER) else {
        return Ok(false);
    };
    match value.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "1" => Ok(true),
        "false" | "no" | "0" | "" => Ok(false),
        _ => Err(format!("{TAKEOVER}={value}: must be true or false")),
    }
}
