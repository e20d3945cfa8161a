//! Loading of a server's settings: file < environment < argument. Text in, settings or a list of
//! problems out; files are read only for `config.providers` and in containers. Uses `container`,
//! `environment`, `given`, `ignored`, `keys`, `providers`, `value`, `zookeeper`.

use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

mod bitnami;
pub mod container;
#[cfg(test)]
mod container_test;
mod corrections;
pub mod data_dir;
mod dialects;
mod environment;
pub mod given;
pub mod java;
pub mod properties;
mod protections;
mod providers;
pub mod text;
pub(super) mod typed;
mod unenforced;
mod unknown_keys;
pub mod warning;
mod zookeeper;

use container::Container;
use given::{Given, Reader};
pub use providers::kubernetes;
use providers::{Declared, Providers};
pub use unenforced::is_custom_class;
use unknown_keys::UnknownKeys;
use warning::Warning;

use super::{
    keys::{self, Key, ignored},
    legacy,
    oauth::strimzi,
    value::{Value, split_list, without_trailing_comma},
};
use crate::base::ports::Fs;

/// Longest JAAS file.
const JAAS_BYTES_MAX: u64 = 1024 * 1024;

/// Where a setting was given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// A line of a file.
    File {
        /// The file as it was named.
        path: Arc<str>,
        /// The line, from 1.
        line: usize,
    },
    /// The environment variable of this name.
    Environment(String),
    /// `--override`.
    Argument,
    /// What an image says where nobody else does.
    Image,
    /// A default that depends on the host.
    Default,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, line } => write!(f, "{path}:{line}"),
            Self::Environment(name) => write!(f, "environment {name}"),
            Self::Argument => f.write_str("--override"),
            Self::Image => f.write_str("added by the image"),
            Self::Default => f.write_str("default"),
        }
    }
}

/// One mistake in a configuration: prints as one line with place, key, value and rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Where the value stands; `None` for a value that is missing or follows from others.
    pub origin: Option<Origin>,
    /// The key.
    pub key: String,
    /// The value, unless it is missing or must not be shown.
    pub value: Option<String>,
    /// The rule that is broken.
    pub rule: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(origin) = &self.origin {
            write!(f, "{origin}: ")?;
        }
        match &self.value {
            Some(value) if !self.key.is_empty() => {
                write!(f, "{}={}: {}", self.key, value.escape_debug(), self.rule)
            }
            _ if self.key.is_empty() => f.write_str(&self.rule),
            _ => write!(f, "{}: {}", self.key, self.rule),
        }
    }
}

impl Problem {
    /// A mistake that is no single key's.
    pub(super) const fn of_all(rule: String) -> Self {
        Self { origin: None, key: String::new(), value: None, rule }
    }
}

/// All mistakes of a configuration, one a line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problems(pub Vec<Problem>);

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, problem) in self.0.iter().enumerate() {
            write!(f, "{}{problem}", if i == 0 { "" } else { "\n" })?;
        }
        Ok(())
    }
}

impl std::error::Error for Problems {}

/// A value as it was given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    /// The text, without spaces at its ends.
    pub value: String,
    /// Where it stands.
    pub origin: Origin,
}

/// Settings by key: names of the table, or `listener.name.<listener>.<key>` with such a name.
/// Every value keeps its key's type and rule.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings(BTreeMap<String, Setting>, Declared, UnknownKeys);

impl Settings {
    pub(super) fn retain(&mut self, keeps: impl Fn(&str) -> bool) {
        self.0.retain(|key, _| keeps(key));
    }

    /// A dynamic secret with its placeholders resolved by the providers of these settings.
    pub(super) fn resolve(&self, value: &str, files: &dyn Fs) -> Option<String> {
        self.1.resolve(value, files)
    }

    /// The keys that were given, but are not in the table.
    pub(super) const fn unknown_keys(&self) -> &UnknownKeys {
        &self.2
    }

    pub(super) fn insert(&mut self, name: String, setting: Setting) {
        self.0.insert(name, setting);
    }

    /// The setting of `name`, if it was given.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Setting> {
        self.0.get(name)
    }

    /// Whether `name` was given.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// All of them, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Setting)> {
        self.0.iter().map(|(k, v)| (k.as_str(), v))
    }
}

/// What settings are made of.
#[derive(Debug, Clone, Default)]
pub struct Sources<'a> {
    /// The file's name, for messages.
    pub path: &'a str,
    /// The file's text.
    pub text: &'a str,
    /// The environment. Settings have the prefix `VLTAVA_`.
    pub environment: Vec<(String, String)>,
    /// Where values are looked up that a provider takes from a file; nowhere if not given.
    pub files: Option<&'a dyn Fs>,
    /// Reads the Secrets and ConfigMaps that providers name. The settings keep it, for dynamic
    /// secrets.
    pub kubernetes: Option<Arc<dyn kubernetes::Reader>>,
    /// `key=value` of each `--override`, in order.
    pub overrides: Vec<String>,
    /// Where the variables of Kafka's images count as well.
    pub container: Option<Container<'a>>,
    /// What `${data.dir}` stands for; left as it is if not given.
    pub data_dir: Option<PathBuf>,
}

/// Settings, and what is worth a warning.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Loaded {
    /// The settings.
    pub settings: Settings,
    /// One line each: ignored keys with the reason, keys that stand twice.
    pub warnings: Vec<Warning>,
}

/// The base key of `name` and its prefix `listener.name.<listener>.` if it has one
/// (a mechanism may stand between: `listener.name.sasl_ssl.plain.sasl.jaas.config`).
#[must_use]
pub fn split_listener_prefix(name: &str) -> (Option<&str>, &str) {
    let Some(rest) = name.strip_prefix("listener.name.") else { return (None, name) };
    let Some((listener, base)) = rest.split_once('.') else { return (None, name) };
    let of_mechanism = keys::server_keys().filter(|key| key.per_mechanism).find(|key| {
        let mechanism = base.strip_suffix(key.name).and_then(|rest| rest.strip_suffix('.'));
        mechanism.is_some_and(|name| !name.contains('.'))
    });
    (Some(listener), of_mechanism.map_or(base, |key| key.name))
}

/// The row of the table for `name`, through a listener prefix too.
#[must_use]
pub fn key_of(name: &str) -> Option<&'static Key> {
    keys::server_key(split_listener_prefix(name).1)
}

/// Puts the sources above each other and checks every value by its row.
///
/// # Errors
/// Every bad value and malformed line, in the order of the sources.
pub fn load(sources: &Sources<'_>) -> Result<Loaded, Problems> {
    let mut loader = Loader::default();
    let mut given = loader.reader.server(sources);
    if let Some(container) = sources.container {
        let known = given::by_name(&given);
        let more = container::additions(&known, sources, container);
        if zookeeper::is_configured(&known) {
            given.retain(|one| !zookeeper::is_applied(&one.name));
        }
        given.extend(more);
        match bitnami::settings(&given::by_name(&given), sources, &mut loader.reader.warnings) {
            Ok(more) => given.extend(more),
            Err(rule) => loader.reader.problems.push(Problem::of_all(rule)),
        }
    }
    data_dir::apply(&mut given, sources, &mut loader.reader);
    given.extend(timestamp_bounds(&given));
    let known = given::by_name(&given);
    if let Some(advice) = zookeeper::advice(sources.path, &known) {
        loader.reader.problems.insert(0, Problem::of_all(advice));
    }
    let migration = sources.files.and_then(|files| zookeeper::migration(&known, files));
    loader.reader.problems.extend(migration.map(Problem::of_all));
    loader.reader.problems.extend(unenforced::problems(&known, sources));
    loader.unknown_keys = UnknownKeys::of(&known);
    loader.providers = Declared::new(&known, sources);
    match Providers::new(&known, sources) {
        Ok(providers) => given.into_iter().for_each(|g| loader.accept(g, &providers)),
        Err(bad) => loader.reader.bad_providers(bad, &given),
    }
    if let Some(files) = sources.files {
        loader.jaas(&sources.environment, files);
    }
    let values = loader.settings.values().map(|setting| setting.value.as_str());
    if let Some(value) = strimzi::overrides(values, &sources.environment) {
        let origin = Origin::Environment("OAUTH_*".to_owned());
        if !text::is_valid(&value) {
            loader.reader.problem(Some(origin.clone()), "", None, given::NOT_UTF_8.to_owned());
        }
        loader.settings.insert(strimzi::OVERRIDES.to_owned(), Setting { value, origin });
    }
    let has_log_file = loader.settings.contains_key("vltava.log.file");
    let without_effect = environment::without_effect(
        &sources.environment,
        has_log_file,
        sources.container.is_some(),
    );
    loader.reader.warnings.extend(without_effect.map(Warning::from));
    loader.finish()
}

/// The successors of `log.message.timestamp.difference.max.ms` that take its value, as in Kafka 3.9.
fn timestamp_bounds(given: &[Given]) -> Vec<Given> {
    let find = |name: &str| given.iter().rfind(|g| g.name.strip_prefix("log.") == Some(name));
    let Some(old) = find(legacy::TIMESTAMP_DIFFERENCE) else { return Vec::new() };
    let unset = legacy::TIMESTAMP_BOUNDS.into_iter().filter(|name| find(name).is_none());
    let new = |name| Given {
        name: format!("log.{name}"),
        value: old.value.trim().to_owned(),
        origin: old.origin.clone(),
    };
    unset.map(new).collect()
}

/// Every key of the sources with its value, also those that [`load`] ignores. Placeholders of
/// `config.providers` are resolved only if `resolve` is set.
///
/// # Errors
/// A line cannot be read.
pub fn raw(sources: &Sources<'_>, resolve: bool) -> Result<BTreeMap<String, String>, Problems> {
    let mut reader = Reader::default();
    let given = reader.server(sources);
    let known = given::by_name(&given);
    let providers = Providers::new(&known, sources).ok();
    let mut all = BTreeMap::new();
    for one in &given {
        let found = providers.as_ref().filter(|_| resolve).and_then(|p| reader.look_up(one, p));
        all.insert(one.name.clone(), found.unwrap_or_else(|| one.value.clone()));
    }
    if reader.problems.is_empty() { Ok(all) } else { Err(Problems(reader.problems)) }
}

#[derive(Default)]
struct Loader {
    reader: Reader,
    settings: BTreeMap<String, Setting>,
    providers: Declared,
    unknown_keys: UnknownKeys,
    /// Keys without a meaning here, with the line that says so.
    ignored: BTreeMap<String, Warning>,
    /// Ignored keys that were meant as a protection, with their origin and its name.
    mistaken: BTreeMap<String, (Setting, &'static str)>,
}

impl Loader {
    fn accept(&mut self, given: Given, providers: &Providers<'_>) {
        if providers::is_about_providers(&given.name) {
            return;
        }
        let Some(key) = key_of(&given.name) else { return self.unknown(&given) };
        let Some(value) = self.reader.look_up(&given, providers) else { return };
        let Given { name, value: typed, origin } = given;
        let value = match key.kind {
            keys::Kind::List => without_trailing_comma(&value).to_owned(),
            _ => value,
        };
        let parsed = match Value::parse(key, &value) {
            Ok(parsed) => parsed,
            Err(rule) => {
                // Of what a provider gave only the placeholder is shown.
                let shown = (!key.is_sensitive()).then_some(typed.as_str());
                return self.reader.problem(Some(origin), &name, shown, rule.to_string());
            }
        };
        if let (Value::List(list), all) = (&parsed, split_list(&value))
            && list.len() < all.len()
        {
            let list = list.join(",");
            self.reader.warn(
                &name,
                &origin,
                &format!("{name} has duplicate entries; using {list}"),
            );
        }
        let comment = corrections::kept_comment(&name, &typed);
        self.reader.warnings.extend(comment.map(|text| Warning::about(&name, &origin, &text)));
        let other = self.settings.get(&name).filter(|before| before.value != value);
        if let (Some(_), Origin::File { .. }) = (other, &origin) {
            self.reader.warn(&name, &origin, &format!("{name} is set twice; using this line"));
        }
        self.settings.insert(name, Setting { value, origin });
    }

    /// The JAAS file that the configuration names, or else Java's options.
    fn jaas(&mut self, variables: &[(String, String)], files: &dyn Fs) {
        let options = environment::jaas_file(variables);
        let (key, own) = ("vltava.jaas.config", environment::JAAS_FILE);
        if self.settings.contains_key(key) {
            return;
        }
        let (name, path, origin) = match (self.settings.get(own), options) {
            (Some(set), _) => (own, set.value.clone(), set.origin.clone()),
            (None, Some(path)) => {
                let origin = Origin::Environment(environment::JAVA_OPTIONS.to_owned());
                ("java.security.auth.login.config", path.to_owned(), origin)
            }
            (None, None) => return,
        };
        let read = files.read(Path::new(&path), JAAS_BYTES_MAX);
        let text = read.map(text::decode).map_err(|e| format!("cannot be read: {e}"));
        match text.and_then(|text| super::jaas::expand_properties(&text, variables)) {
            Ok(value) => {
                let origin = Origin::File { path: path.as_str().into(), line: 1 };
                self.settings.insert(key.to_owned(), Setting { value, origin });
            }
            Err(rule) => self.reader.problem(Some(origin), name, Some(&path), rule),
        }
    }

    /// A key without a row in the table. Reporters, tools and other systems have keys of their own in
    /// a server's file, and Kafka passes them by; our own it cannot know.
    fn unknown(&mut self, given: &Given) {
        let (name, origin) = (given.name.as_str(), given.origin.clone());
        let (prefix, base) = split_listener_prefix(name);
        if let Some(key) = protections::find_intended(base) {
            let setting = Setting { value: given.value.clone(), origin: origin.clone() };
            self.mistaken.insert(name.to_owned(), (setting, key));
        }

        if let Some(why) = ignored::find(base) {
            let instead = why.instead.map(|k| format!("; see {k}")).unwrap_or_default();
            let line = format!("{name} is ignored: {}{instead}", why.reason);
            self.ignored
                .entry(name.to_owned())
                .or_insert_with(|| Warning::about(name, &origin, &line));
            return;
        }
        let hint = match (keys::nearest(base), prefix, &origin) {
            _ if let Some(line) = protections::converted_line(base, &given.value) => {
                format!("; did you mean {line}?")
            }
            (Some(near), Some(_), _) => format!("; did you mean …{near}?"),
            (Some(near), None, Origin::Environment(variable)) => {
                format!("; did you mean {}?", environment::like(variable, near))
            }
            (Some(near), None, _) => format!("; did you mean {near}?"),
            (None, ..) => String::new(),
        };
        if base.starts_with("vltava.") {
            return self.reader.problem(
                Some(origin),
                name,
                None,
                format!("no such configuration key{hint}"),
            );
        }

        // A lone word may be a password, or a line of a private key that lacks its backslash.
        let is_word = !name.contains('.') && given.value.trim_matches(['=', ' ']).is_empty();
        let line = match name {
            "" => "a line without a key is ignored".to_owned(),
            _ if is_word => "the line is ignored: it is not of the form key=value".to_owned(),
            _ => format!("{name} is ignored: no such configuration key{hint}"),
        };
        self.ignored.entry(name.to_owned()).or_insert_with(|| Warning::about(name, &origin, &line));
    }

    fn finish(mut self) -> Result<Loaded, Problems> {
        for (name, (Setting { value, origin }, key)) in self.mistaken {
            let base = split_listener_prefix(&name).1;
            let intended = format!("{}{key}", name.strip_suffix(base).unwrap_or_default());
            let given = |wanted: &str| {
                let own = self.settings.get(&intended).filter(|_| wanted == key);
                own.or_else(|| self.settings.get(wanted)).map(|setting| setting.value.as_str())
            };
            // A misspelled line may have been meant to replace the right one, as in a sample file.
            let is_replaced =
                keys::topic_key(base).is_some() && self.settings.contains_key(&intended);
            if is_replaced || !protections::would_protect_more((base, &value), key, given) {
                continue;
            }
            let fix = match &origin {
                _ if let Some(line) = protections::converted_line(base, &value) => line,
                Origin::Environment(variable) => environment::like(variable, &intended),
                _ => intended,
            };
            let rule = format!(
                "no such server configuration key, so a weaker value would apply; did you mean {fix}?"
            );
            self.reader.problem(Some(origin), &name, None, rule);
        }

        if !self.reader.problems.is_empty() {
            return Err(Problems(self.reader.problems));
        }
        self.reader.warnings.extend(self.ignored.into_values());
        // Each of the two names fills the other (`AbstractKafkaConfig.populateSynonyms`).
        for (from, to) in [("node.id", "broker.id"), ("broker.id", "node.id")] {
            if let (Some(given), false) = (self.settings.get(from), self.settings.contains_key(to))
            {
                self.settings.insert(to.to_owned(), given.clone());
            }
        }
        Ok(Loaded {
            settings: Settings(self.settings, self.providers, self.unknown_keys),
            warnings: self.reader.warnings,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Layers, describe::describe_broker};

    fn from_text(text: &str) -> Result<Loaded, Problems> {
        load(&Sources { path: "server.properties", text, ..Sources::default() })
    }

    #[test]
    fn later_sources_win() {
        let loaded = load(&Sources {
            path: "f",
            text: "num.partitions=1\nnum.io.threads=4\nlog.dirs=/a\n",
            environment: vec![
                ("VLTAVA_NUM_PARTITIONS".into(), "2".into()),
                ("VLTAVA_NUM_IO_THREADS".into(), "5".into()),
                ("PATH".into(), "/bin".into()),
                ("VLTAVA_LISTENER_NAME_SASL_SSL_SSL_KEYSTORE_TYPE".into(), "PEM".into()),
                ("VLTAVA_LOG_LEVEL".into(), "debug".into()),
            ],
            overrides: vec!["num.partitions=3".into()],
            ..Sources::default()
        })
        .unwrap();
        let get = |k: &str| loaded.settings.get(k).unwrap().value.clone();
        assert_eq!(get("num.partitions"), "3");
        assert_eq!(get("num.io.threads"), "5");
        assert_eq!(get("log.dirs"), "/a");
        assert_eq!(get("listener.name.sasl_ssl.ssl.keystore.type"), "PEM");
        assert_eq!(get("vltava.log.level"), "debug");
        assert_eq!(warning::lines(&loaded.warnings), Vec::<String>::new());
    }

    #[test]
    fn all_mistakes_are_told_at_once_with_their_lines() {
        let problems = load(&Sources {
            path: "server.properties",
            text: "vltava.log.levle=a\nnum.partitions=none\nlisteners=A://:1,,A://:1\n\
                   ssl.key.password=\n",
            overrides: vec!["oops".into(), "num.io.threads=0".into()],
            ..Sources::default()
        })
        .unwrap_err();
        let text = problems.to_string();
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(
            lines,
            [
                "--override: \"oops\" is not of the form key=value",
                "server.properties:1: vltava.log.levle: no such configuration key; did you mean \
                 vltava.log.level?",
                "server.properties:2: num.partitions=none: Not a number of type INT",
                "server.properties:3: listeners=A://:1,,A://:1: values must not be empty",
                "--override: num.io.threads=0: Value must be at least 1",
            ]
        );
    }

    #[test]
    fn keys_without_meaning_are_listed_once_with_the_reason() {
        let loaded = from_text(
            "node.id=1\nzookeeper.connect=a\nzookeeper.connect=b\nsegment.bytes=5\n\
             num.partitions=1\nnum.partitions=2\ncruise.control.metrics.topic=x\n\
             num.io.treads=8\nstrimzi.authorization=y\nstrimzi.authorization=\"~/z\n",
        )
        .unwrap();
        assert_eq!(
            warning::lines(&loaded.warnings),
            [
                "server.properties:6: num.partitions is set twice; using this line",
                "server.properties:7: cruise.control.metrics.topic is ignored: no such \
                 configuration key",
                "server.properties:8: num.io.treads is ignored: no such configuration key; did \
                 you mean num.io.threads?",
                "server.properties:4: segment.bytes is ignored: it is a topic config, not a server \
                 config; see log.segment.bytes",
                "server.properties:9: strimzi.authorization is ignored: no such configuration key",
                "server.properties:2: zookeeper.connect is ignored: ZooKeeper is not used; the \
                 controller quorum replaces it; see controller.quorum.voters",
            ]
        );
    }

    #[test]
    fn stray_lines_of_a_private_key_are_not_quoted() {
        let warnings =
            warning::lines(&from_text("MIIEvQIBADANBg\nkqhkiG9w0BAQ==").unwrap().warnings);
        let rule = "the line is ignored: it is not of the form key=value";
        let expected = |line| format!("server.properties:{line}: {rule}");
        assert_eq!(warnings, [1, 2].map(expected));
    }

    #[test]
    fn variables_of_others_are_let_alone() {
        let loaded = |names: &[&str]| {
            let environment =
                names.iter().map(|n| ((*n).to_owned(), "tcp://10.0.0.1:1".to_owned()));
            let environment = environment.collect();
            load(&Sources { path: "f", text: "node.id=1", environment, ..Sources::default() })
                .unwrap()
        };
        let names =
            ["VLTAVA_PORT", "VLTAVA_SERVICE_HOST", "VLTAVA_PORT_9092_TCP_ADDR", "VLTAVA_HOME"];
        assert_eq!(loaded(&names), loaded(&[]));
        assert_eq!(
            warning::lines(&loaded(&["VLTAVA_NUM_IO_TREADS"]).warnings),
            ["environment VLTAVA_NUM_IO_TREADS is ignored: no such configuration key; did you \
              mean VLTAVA_NUM_IO_THREADS?"]
        );
        let environment = vec![("VLTAVA_SSL_CRL_LOCATON".to_owned(), "crl.pem".to_owned())];
        let error = load(&Sources { environment, ..Sources::default() }).unwrap_err();
        assert!(error.to_string().contains("did you mean VLTAVA_SSL_CRL_LOCATION?"), "{error}");
    }

    #[test]
    fn values_that_stand_elsewhere_are_looked_up() {
        let load = |text: &str| {
            let text = format!(
                "node.id=1\nconfig.providers=env\nconfig.providers.env.class=\
                 org.apache.kafka.common.config.provider.EnvVarConfigProvider\n{text}"
            );
            let environment = vec![("RACK".to_owned(), "\"r\" # 1".to_owned())];
            load(&Sources { path: "f", text: &text, environment, ..Sources::default() })
        };
        let loaded = load("broker.rack=${env:RACK}\nssl.key.password=${env:NONE}").unwrap();
        assert_eq!(loaded.settings.get("broker.rack").unwrap().value, "\"r\" # 1", "as it stands");
        assert_eq!(loaded.settings.get("ssl.key.password").unwrap().value, "${env:NONE}");
        assert!(
            warning::lines(&loaded.warnings)[0]
                .starts_with("f:5: ssl.key.password: cannot resolve")
        );
        let secret = load("ssl.key.password=${env:RACK}").unwrap().settings;
        assert_eq!(secret.get("ssl.key.password").unwrap().value, "\"r\" # 1");
        let shown = describe_broker(&Layers::fixed(secret));
        let shown = shown.iter().find(|e| e.name == "ssl.key.password").unwrap();
        assert!(shown.value.is_none() && shown.synonyms.iter().all(|s| s.value.is_none()));
        let wrong = load("num.partitions=${env:RACK}").unwrap_err().to_string();
        assert_eq!(wrong, "f:4: num.partitions=${env:RACK}: Not a number of type INT", "no secret");
    }

    #[test]
    fn what_was_plainly_meant_counts_with_a_warning() {
        let loaded = from_text(
            "[server]\nNODE.ID=1\nlog_dirs=\"/a\"\n\
             Listener.Name.INNER_1.Max.Connections=5 # five\nLISTENERS:\n",
        )
        .unwrap();
        let get = |k: &str| loaded.settings.get(k).unwrap().value.clone();
        assert_eq!((get("node.id"), get("log.dirs")), ("1".to_owned(), "/a".to_owned()));
        assert_eq!(get("listener.name.inner_1.max.connections"), "5");
        assert_eq!(
            warning::lines(&loaded.warnings),
            [
                "server.properties:2: NODE.ID is interpreted as node.id",
                "server.properties:3: log_dirs is interpreted as log.dirs",
                "server.properties:3: log.dirs is interpreted as /a: quotation marks are not part \
                 of the value",
                "server.properties:4: Listener.Name.INNER_1.Max.Connections is interpreted as \
                 listener.name.inner_1.max.connections",
                "server.properties:4: listener.name.inner_1.max.connections is interpreted as 5: \
                 a comment must be on its own line",
                "server.properties:5: the line is ignored: it is not of the form key=value",
                "server.properties:1: the line is ignored: it is not of the form key=value",
            ]
        );
    }

    #[test]
    fn listener_prefixes_are_understood() {
        let base = |n| split_listener_prefix(n).1.to_owned();
        assert_eq!(base("listener.name.a.max.connections"), "max.connections");
        assert_eq!(base("listener.name.a.plain.sasl.jaas.config"), "sasl.jaas.config");
        assert_eq!(base("listener.name.a.sasl.jaas.config"), "sasl.jaas.config");
        let warnings =
            warning::lines(&from_text("listener.name.a.max.conections=5").unwrap().warnings);
        assert!(warnings[0].ends_with("did you mean …max.connections?"), "{warnings:?}");
        let wrong = from_text("listener.name.a.max.connections=x").unwrap_err().to_string();
        assert!(wrong.contains("listener.name.a.max.connections=x"), "{wrong}");
    }
}
