//! What images accept besides one variable for each key: values in files (`NAME_FILE`), Debezium's
//! variables, topics to create, and edits of a generated file. Reads through the `Fs` port.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use super::{
    Origin, Sources, bitnami,
    container::{Container, key_named, value_in},
    environment,
    given::{Given, Reader},
    key_of, properties,
};
use crate::{base::ports::Fs, config::value::split_list};

/// Where Debezium's image has its configuration. Variables override it.
pub(super) const DEBEZIUM_FILE: &str = "/kafka/config/server.properties";
/// wurstmeister's and Debezium's variables for topics to create.
const TOPICS: [&str; 2] = ["KAFKA_CREATE_TOPICS", "CREATE_TOPICS"];
const TOPICS_SEPARATOR: &str = "KAFKA_CREATE_TOPICS_SEPARATOR";
const VOTERS: &str = "controller.quorum.voters";

fn variable<'a>(sources: &'a Sources<'_>, name: &str) -> Option<&'a str> {
    let found = sources.environment.iter().find(|(n, _)| n == name);
    found.map(|(_, value)| value.trim()).filter(|value| !value.is_empty())
}

/// Whether this module reads the `KAFKA_` variable.
pub(super) fn is_variable(name: &str) -> bool {
    [TOPICS[0], TOPICS_SEPARATOR].contains(&name)
}

/// Whether `name` is a variable that we read, with `_FILE` not yet resolved elsewhere.
fn takes_file(name: &str) -> bool {
    const OTHERS: [&str; 4] =
        [environment::JAVA_OPTIONS, "JAVA_TOOL_OPTIONS", "KAFKA_INITIAL_CONTROLLERS", TOPICS[0]];
    OTHERS.contains(&name)
        || bitnami::is_variable(name) && !bitnami::VARIABLES.contains(&name)
        || names_key(name)
}

fn names_key(name: &str) -> bool {
    let ours = || name.strip_prefix(environment::PREFIX).and_then(environment::key_of_variable);
    let key = name.strip_prefix("KAFKA_").map(key_named).or_else(ours);
    key.is_some_and(|key| key_of(&key).is_some() || key == "zookeeper.connect")
}

/// The variables, with `NAME_FILE=path` replaced by `NAME=content`.
///
/// # Errors
/// One line without the content: a file is unreadable or empty, or `NAME` has another value.
pub fn expand_files(
    variables: Vec<(String, String)>,
    files: &dyn Fs,
) -> Result<Vec<(String, String)>, String> {
    let mut out: BTreeMap<_, _> = variables.iter().cloned().collect();
    for (variable, path) in variables {
        let Some(name) = variable.strip_suffix("_FILE").filter(|name| takes_file(name)) else {
            continue;
        };
        // Some keys end in `.file` themselves.
        let path = path.trim();
        if path.is_empty() || names_key(&variable) {
            continue;
        }
        let value = value_in(Some(files), path).map_err(|e| {
            format!("{variable}: {e}; mount the file so that this user can read it, or set {name}")
        })?;
        if value.trim().is_empty() {
            return Err(format!("{variable}: {path} is empty; put the value of {name} there"));
        }
        out.remove(&variable);
        let before = out.insert(name.to_owned(), value.clone());
        if before.is_some_and(|before| !before.is_empty() && before != value) {
            return Err(format!("{name} and {variable} give different values: remove one of them"));
        }
    }
    Ok(out.into_iter().collect())
}

/// The settings of the `KAFKA_` variables, while other variables are added to them.
struct Settings<'a> {
    sources: &'a Sources<'a>,
    given: &'a mut Vec<Given>,
}

impl Settings<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        let given = self.given.iter().find(|g| g.name == key).map(|g| g.value.trim());
        let own = format!("{}{}", environment::PREFIX, environment::variable(key));
        variable(self.sources, &own).or(given)
    }

    fn has_any(&self, keys: &[&str]) -> bool {
        keys.iter().any(|key| self.get(key).is_some())
    }

    fn add(&mut self, key: &str, value: &str, variable: &str) {
        let origin = Origin::Environment(variable.to_owned());
        self.given.push(Given { name: key.to_owned(), value: value.to_owned(), origin });
    }

    fn first(&self, names: &[&'static str]) -> Option<(&'static str, String)> {
        names.iter().find_map(|name| Some((*name, variable(self.sources, name)?.to_owned())))
    }

    /// These names have no prefix and may be meant for another program, so they only fill gaps.
    /// With `NODE_ROLE` they are Debezium's, and a second value is a contradiction.
    fn add_debezium(&mut self) -> Result<(), String> {
        let roles = match variable(self.sources, "NODE_ROLE") {
            Some("combined") => Some("broker,controller"),
            Some("broker") => Some("broker"),
            Some("controller") => Some("controller"),
            Some(other) if self.get("process.roles").is_none() => {
                return Err(format!("NODE_ROLE={other}: must be combined, broker or controller"));
            }
            _ => None,
        };
        let before = self.given.len();
        if let Some((name, id)) = self.first(&["NODE_ID", "BROKER_ID"])
            && (roles.is_some() || !self.has_any(&["node.id", "broker.id"]))
        {
            self.add("node.id", &id, name);
        }
        let has_quorum = self.has_any(&[VOTERS, "controller.quorum.bootstrap.servers"]);
        let set = |list: &str| split_list(list).into_iter().collect::<BTreeSet<_>>();
        match (roles, self.get("process.roles").map(set)) {
            (Some(roles), Some(given)) if given == set(roles) => {}
            // The defaults of a single node apply.
            (Some("broker,controller"), None) if !has_quorum => {}
            (Some(roles), _) => self.add("process.roles", roles, "NODE_ROLE"),
            (None, None) if has_quorum && self.given.len() > before => {
                self.add("process.roles", "broker,controller", "NODE_ID");
            }
            (None, _) => {}
        }
        if let Some((name, address)) = self.first(&["ZOOKEEPER_CONNECT"])
            && !has_quorum
            && !self.has_any(&["process.roles", "zookeeper.connect"])
        {
            self.add("zookeeper.connect", &address, name);
        }
        let named = self.given.get(before).and_then(|g| match &g.origin {
            Origin::Environment(name) => Some(name.clone()),
            _ => None,
        });
        let named = named.or_else(|| {
            self.first(&["NODE_ROLE", "ADVERTISED_HOST_NAME"]).map(|(name, _)| name.to_owned())
        });
        if let Some(name) = named.filter(|_| self.sources.path.is_empty()) {
            self.add_debezium_listeners(&name);
        }
        Ok(())
    }

    fn add_debezium_listeners(&mut self, cause: &str) {
        let roles = self.get("process.roles").map(split_list).unwrap_or_default();
        let host = self.first(&["ADVERTISED_HOST_NAME", "HOST_NAME"]);
        let has_listeners = self.get("listeners").is_some();
        if roles == ["controller"]
            || self.has_any(&["advertised.listeners", "advertised.host.name"])
            || has_listeners && host.is_none()
        {
            return;
        }
        let (name, host) = host.unwrap_or((cause, String::new()));
        let port = variable(self.sources, "ADVERTISED_PORT").unwrap_or("9092");
        self.add("advertised.listeners", &format!("PLAINTEXT://{host}:{port}"), name);
        if !has_listeners && port != "9092" {
            let is_controller = roles.iter().any(|role| role == "controller");
            let controller = if is_controller { ",CONTROLLER://:9093" } else { "" };
            self.add("listeners", &format!("PLAINTEXT://:9092{controller}"), "ADVERTISED_PORT");
        }
    }

    /// Kafka in ZooKeeper mode ignores the voters, and Testcontainers for .NET always sets them. A
    /// broker in a migration to KRaft has other voters than itself.
    fn remove_unused_voters(&mut self) {
        let voters = self.get(VOTERS).map(split_list).unwrap_or_default();
        let id = self.get("node.id").or_else(|| self.get("broker.id"));
        if self.get("zookeeper.connect").is_some()
            && self.get("process.roles").is_none()
            && matches!(&voters[..], [only] if only.split('@').next() == id)
        {
            self.given.retain(|g| g.name != VOTERS);
        }
    }
}

/// Completes the settings of the `KAFKA_` variables.
pub(super) fn complete(sources: &Sources<'_>, given: &mut Vec<Given>, reader: &mut Reader) {
    // Testcontainers for .NET ends the list with a comma.
    for list in given.iter_mut().filter(|g| g.name == "advertised.listeners") {
        list.value = list.value.trim_end().trim_end_matches(',').to_owned();
    }
    let mut settings = Settings { sources, given };
    if ["", DEBEZIUM_FILE].contains(&sources.path)
        && let Err(rule) = settings.add_debezium()
    {
        reader.problem(None, "", None, rule);
    }
    if sources.path.is_empty() {
        settings.remove_unused_voters();
    }
}

/// Where Debezium's or wurstmeister's image has the data, if a volume is mounted for that.
pub(super) fn data_directory(
    given: &BTreeMap<&str, &str>,
    sources: &Sources<'_>,
    container: Container<'_>,
) -> Option<String> {
    let is_mounted = |path: &str| container.mounts.iter().any(|mount| mount == Path::new(path));
    let id = given.get("node.id").or_else(|| given.get("broker.id")).map_or("1", |id| id.trim());
    if is_mounted("/kafka/data") {
        return Some(format!("/kafka/data/{id}"));
    }
    let host = variable(sources, "HOSTNAME").filter(|_| is_mounted("/kafka"))?;
    Some(format!("/kafka/kafka-logs-{host}"))
}

/// A topic that is created after the start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialTopic {
    /// Its name.
    pub name: String,
    /// The number of partitions.
    pub partitions: i32,
    /// The replication factor.
    pub replicas: i16,
    /// `cleanup.policy`, unless it is the default.
    pub cleanup_policy: Option<String>,
}

/// The topics of `KAFKA_CREATE_TOPICS` and `CREATE_TOPICS`.
///
/// # Errors
/// One line: an entry is malformed.
pub fn initial_topics(sources: &Sources<'_>) -> Result<Vec<InitialTopic>, String> {
    let separator = sources.environment.iter().find(|(name, _)| name == TOPICS_SEPARATOR);
    // Compose files write a line break as the shell does.
    let separators = separator.map_or_else(|| ",".to_owned(), |(_, s)| s.replace("$'\\n'", "\n"));
    let parse = |entry: &str| {
        let mut fields = entry.split(':').map(str::trim);
        let topic = InitialTopic {
            name: fields.next().filter(|name| !name.is_empty())?.to_owned(),
            partitions: fields.next()?.parse().ok().filter(|count| *count > 0)?,
            replicas: fields.next()?.parse().ok().filter(|count| *count > 0)?,
            cleanup_policy: fields.next().filter(|policy| !policy.is_empty()).map(str::to_owned),
        };
        fields.next().is_none().then_some(topic)
    };
    let mut out = Vec::new();
    for name in TOPICS {
        let entries = variable(sources, name).unwrap_or_default().split(|c| separators.contains(c));
        for entry in entries.map(|e| e.trim().trim_matches('"')).filter(|e| !e.is_empty()) {
            out.push(parse(entry).ok_or_else(|| {
                format!(
                    "{name}: \"{}\" must have the form NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY]",
                    entry.escape_debug()
                )
            })?);
        }
    }
    Ok(out)
}

/// The settings that were added to the file `path` or changed in it since it had the text
/// `generated`, each as `key=value`.
///
/// # Errors
/// One line: the file is malformed, or a key was removed, which its variable would set again.
pub fn edits(path: &str, generated: &str, text: &str) -> Result<Vec<String>, String> {
    let parse = |text| -> Result<BTreeMap<_, _>, String> {
        let entries = properties::read(text).map_err(|e| format!("{path}:{}: {}", e.line, e.rule));
        Ok(entries?.into_iter().map(|entry| (entry.key, entry.value)).collect())
    };
    let (before, after) = (parse(generated)?, parse(text)?);
    if let Some(key) = before.keys().find(|key| !after.contains_key(*key)) {
        return Err(format!(
            "{key} was removed from {path}, but the variables still apply: unset {} instead, or \
             give the key another value",
            environment::like("KAFKA_", key)
        ));
    }
    let changed = after.iter().filter(|(key, value)| before.get(*key) != Some(value));
    Ok(changed.map(|(key, value)| format!("{key}={value}")).collect())
}
