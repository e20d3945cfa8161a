//! The user, password and TLS variables of Bitnami's image (`libkafka.sh`), translated to settings.
//! As there, an explicit setting overrides a translated one. Its default password is not applied:
//! the image is only inferred from the variables, and a wrong guess must not create a well-known user.

use std::{collections::BTreeMap, path::Path};

use super::{
    Origin, Sources,
    container::{BITNAMI_FILES, value_in},
    environment,
    given::Given,
};
use crate::config::{
    Layers, SecurityProtocol,
    endpoint::listener_prefix,
    sasl::{Mechanism, module_key},
    value::split_list,
};

const CLIENT_USERS: &str = "KAFKA_CLIENT_USERS";
const CLIENT_PASSWORDS: &str = "KAFKA_CLIENT_PASSWORDS";
const CERTIFICATE_PASSWORD: &str = "KAFKA_CERTIFICATE_PASSWORD";
const TLS_TYPE: &str = "KAFKA_TLS_TYPE";
const CLIENT_AUTH: &str = "KAFKA_TLS_CLIENT_AUTH";
const TRUSTSTORE: &str = "KAFKA_TLS_TRUSTSTORE_FILE";
const MOUNTED_DIR: &str = "KAFKA_MOUNTED_CONF_DIR";
const BOOTSTRAP_SCRAM: &str = "KAFKA_KRAFT_BOOTSTRAP_SCRAM_USERS";
const MECHANISMS: &str = "sasl.enabled.mechanisms";

/// Each can also be given as `<name>_FILE`.
pub(super) const VARIABLES: &[&str] = &[
    CLIENT_USERS,
    CLIENT_PASSWORDS,
    BROKER.user,
    BROKER.password,
    CONTROLLER.user,
    CONTROLLER.password,
    CERTIFICATE_PASSWORD,
    TLS_TYPE,
    CLIENT_AUTH,
    TRUSTSTORE,
    BOOTSTRAP_SCRAM,
];

/// The variables and the key that define how nodes authenticate to each other.
struct NodeAccount {
    user: &'static str,
    default_user: &'static str,
    password: &'static str,
    mechanism: &'static str,
}

const BROKER: NodeAccount = NodeAccount {
    user: "KAFKA_INTER_BROKER_USER",
    default_user: "user",
    password: "KAFKA_INTER_BROKER_PASSWORD",
    mechanism: "sasl.mechanism.inter.broker.protocol",
};
const CONTROLLER: NodeAccount = NodeAccount {
    user: "KAFKA_CONTROLLER_USER",
    default_user: "controller_user",
    password: "KAFKA_CONTROLLER_PASSWORD",
    mechanism: "sasl.mechanism.controller.protocol",
};

/// Whether this module reads the variable.
pub(super) fn is_variable(name: &str) -> bool {
    VARIABLES.iter().any(|known| matches!(name.strip_prefix(known), Some("" | "_FILE")))
        || name.starts_with("KAFKA_TLS_") && name.ends_with("_CLIENT_AUTH")
        || name == MOUNTED_DIR
}

/// The variables that are set, with `_FILE` resolved.
struct Variables(BTreeMap<String, String>);

impl Variables {
    fn read(sources: &Sources<'_>) -> Result<Self, String> {
        let set = sources.environment.iter().filter(|(n, v)| is_variable(n) && !v.is_empty());
        let mut values: BTreeMap<_, _> = set.cloned().collect();
        for name in VARIABLES {
            if let Some(path) = values.remove(&format!("{name}_FILE")) {
                let value = value_in(sources.files, &path);
                let value = value.map_err(|e| format!("{name}_FILE: {e}"))?;
                if value.is_empty() {
                    return Err(format!("{name}_FILE: {path} is empty"));
                }
                values.insert((*name).to_owned(), value);
            }
        }
        Ok(Self(values))
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    fn clients(&self) -> Result<Vec<(&str, &str)>, String> {
        fn split(list: &str) -> Vec<&str> {
            list.split([',', ';']).flat_map(str::split_ascii_whitespace).collect()
        }
        let Some(passwords) = self.get(CLIENT_PASSWORDS).map(split) else {
            return self.get(CLIENT_USERS).map_or(Ok(Vec::new()), |_| Err(unset(CLIENT_PASSWORDS)));
        };
        let users = split(self.get(CLIENT_USERS).unwrap_or("user"));
        if users.len() != passwords.len() {
            return Err(format!(
                "{CLIENT_USERS} has {} entries and {CLIENT_PASSWORDS} has {}: give one password \
                 for each user; commas, semicolons and spaces separate them",
                users.len(),
                passwords.len()
            ));
        }
        Ok(users.into_iter().zip(passwords).collect())
    }

    fn account(&self, node: &NodeAccount) -> Option<(&str, &str)> {
        Some((self.get(node.user).unwrap_or(node.default_user), self.get(node.password)?))
    }
}

fn unset(password: &str) -> String {
    format!("{password} is not set, and Bitnami's default password is not applied: set it")
}

/// The settings that the variables add to those `given`.
///
/// # Errors
/// One line without any secret: a variable is invalid, or a password or a file is missing.
pub(super) fn settings(
    given: &BTreeMap<&str, &str>,
    sources: &Sources<'_>,
    warnings: &mut Vec<super::Warning>,
) -> Result<Vec<Given>, String> {
    let variables = Variables::read(sources)?;
    let is_bitnami = !variables.0.is_empty()
        || sources.environment.iter().any(|(name, _)| name.starts_with("KAFKA_CFG_"));
    let mut image = Translation { given, sources, variables: &variables, added: Vec::new() };
    if let Some(dir) = variables.get(MOUNTED_DIR)
        && let file = Path::new(dir).join("server.properties")
        && file != Path::new(sources.path)
        && image.exists(&file)?
    {
        let usual = BITNAMI_FILES[0];
        return Err(format!("{MOUNTED_DIR}: {} is not read: mount it at {usual}", file.display()));
    }
    let jaas_file = image.find("kafka_jaas.conf")?;
    if let Some(path) = &jaas_file {
        image.add_default(environment::JAAS_FILE, path);
    }
    if BITNAMI_FILES.contains(&sources.path) {
        let names: Vec<_> = variables.0.keys().map(String::as_str).collect();
        if !names.is_empty() {
            let text = format!(
                "environment: {} add no settings to {}, as in Bitnami's image",
                names.join(", "),
                sources.path
            );
            warnings.push(text.into());
        }
    } else if is_bitnami {
        image.add_tls()?;
        image.add_sasl(jaas_file.is_some())?;
    }
    Ok(image.added)
}

/// The storage tool's arguments that create the SCRAM users.
///
/// # Errors
/// As [`settings`].
pub(super) fn scram_arguments(
    sources: &Sources<'_>,
    layers: &Layers,
) -> Result<Vec<String>, String> {
    let variables = Variables::read(sources)?;
    let requested = variables.get(BOOTSTRAP_SCRAM).map(str::to_ascii_lowercase);
    let requested = matches!(requested.as_deref(), Some("true" | "yes" | "1"));
    if BITNAMI_FILES.contains(&sources.path) && !requested {
        return Ok(Vec::new());
    }
    let mut arguments = Vec::new();
    for mechanism in [Mechanism::ScramSha256, Mechanism::ScramSha512].map(Mechanism::name) {
        let mut users = BTreeMap::new();
        if layers.get::<Vec<String>>(MECHANISMS).iter().any(|enabled| enabled == mechanism) {
            users.extend(variables.clients()?);
        }
        for node in [BROKER, CONTROLLER].iter().filter(|n| layers.text(n.mechanism) == mechanism) {
            let account = variables.account(node);
            if account.is_some_and(|(user, password)| user.contains(',') || password.contains(','))
            {
                let NodeAccount { user, password, .. } = node;
                return Err(format!(
                    "{user} and {password} must not contain a comma for {mechanism}"
                ));
            }
            users.extend(account);
        }
        arguments.extend(users.iter().map(|(user, password)| {
            format!("--add-scram={mechanism}=[name=\"{user}\",password=\"{password}\"]")
        }));
    }
    Ok(arguments)
}

struct Translation<'a> {
    given: &'a BTreeMap<&'a str, &'a str>,
    sources: &'a Sources<'a>,
    variables: &'a Variables,
    added: Vec<Given>,
}

impl Translation<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        let added = self.added.iter().find(|g| g.name == key).map(|g| g.value.as_str());
        added.or_else(|| self.given.get(key).copied()).map(str::trim).filter(|v| !v.is_empty())
    }

    fn of_listener(&self, listener: &str, key: &str) -> Option<&str> {
        self.get(&format!("{}{key}", listener_prefix(listener))).or_else(|| self.get(key))
    }

    fn upper_list(&self, key: &str) -> Vec<String> {
        split_list(&self.get(key).unwrap_or_default().to_ascii_uppercase())
    }

    fn add(&mut self, key: &str, value: &str, origin: Origin) {
        if self.get(key).is_none() {
            self.added.push(Given { name: key.to_owned(), value: value.to_owned(), origin });
        }
    }

    /// Not for secrets: the start logs these values.
    fn add_default(&mut self, key: &str, value: &str) {
        self.add(key, value, Origin::Image);
    }

    fn add_variable(&mut self, key: &str, variable: &str) {
        if let Some(value) = self.variables.get(variable) {
            self.add(key, value, Origin::Environment(variable.to_owned()));
        }
    }

    /// The listeners that this node binds or connects to.
    fn listeners(&self, wanted: fn(SecurityProtocol) -> bool) -> Vec<(String, SecurityProtocol)> {
        let map = self.upper_list("listener.security.protocol.map");
        let map = map.iter().filter_map(|entry| entry.split_once(':'));
        let map: BTreeMap<_, _> = map.map(|(name, to)| (name.trim(), to.trim())).collect();
        let entries = ["listeners", "controller.listener.names"].map(|key| self.upper_list(key));
        let with_protocol = |entry: &String| {
            let name = entry.split(':').next()?;
            let protocol = SecurityProtocol::from_name(map.get(name).unwrap_or(&name))?;
            wanted(protocol).then(|| (name.to_owned(), protocol))
        };
        entries.iter().flatten().filter_map(with_protocol).collect()
    }

    fn exists(&self, path: &Path) -> Result<bool, String> {
        let entry = self.sources.files.map_or(Ok(None), |files| files.stat(path));
        Ok(entry.map_err(|e| format!("{}: {e}", path.display()))?.is_some())
    }

    /// Bitnami's image copies the first directory over the second.
    fn paths(&self, name: &str) -> [String; 2] {
        let mounted = self.variables.get(MOUNTED_DIR).unwrap_or("/bitnami/kafka/config");
        [mounted, "/opt/bitnami/kafka/config"].map(|dir| format!("{dir}/{name}"))
    }

    fn find(&self, name: &str) -> Result<Option<String>, String> {
        for path in self.paths(name) {
            if self.exists(Path::new(&path))? {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    fn add_tls(&mut self) -> Result<(), String> {
        let listeners = self.listeners(SecurityProtocol::has_tls);
        if listeners.is_empty() {
            return Ok(());
        }
        let kind = self.variables.get(TLS_TYPE).unwrap_or("JKS");
        let extension = kind.to_ascii_lowercase();
        if !["jks", "pem"].contains(&extension.as_str()) {
            return Err(format!("{TLS_TYPE}={kind}: must be JKS or PEM"));
        }
        let [keystore, truststore] =
            ["keystore", "truststore"].map(|store| format!("certs/kafka.{store}.{extension}"));
        self.add_stores(&keystore, &truststore, extension == "pem")?;
        self.add_variable("ssl.client.auth", CLIENT_AUTH);
        self.add_default("ssl.client.auth", "required");
        for (name, protocol) in listeners {
            let own = format!("{}ssl.client.auth", listener_prefix(&name));
            self.add_variable(&own, &format!("KAFKA_TLS_{name}_CLIENT_AUTH"));
            let has = |keys: [&str; 2]| keys.iter().any(|k| self.of_listener(&name, k).is_some());
            let prefix = format!("{name}:");
            if !self.upper_list("listeners").iter().any(|bound| bound.starts_with(&prefix)) {
                continue;
            }
            if !has(["ssl.keystore.location", "ssl.keystore.key"]) {
                let paths = self.paths(&keystore).join(" or ");
                return Err(format!("listener {name} needs a keystore: mount it at {paths}"));
            }
            let is_own = protocol.has_sasl() || self.get(&own).is_some();
            let key = if is_own { own.as_str() } else { "ssl.client.auth" };
            let requires_auth = |g: &Given| g.name == key && !g.value.eq_ignore_ascii_case("none");
            // Otherwise every public CA could issue a client certificate.
            if self.added.iter().any(requires_auth)
                && !has(["ssl.truststore.location", "ssl.truststore.certificates"])
            {
                return Err(format!(
                    "listener {name} needs a truststore for client certificates: mount it at {}, \
                     or set KAFKA_TLS_{name}_CLIENT_AUTH=none",
                    self.paths(&truststore).join(" or ")
                ));
            }
        }
        Ok(())
    }

    fn add_stores(&mut self, keystore: &str, truststore: &str, is_pem: bool) -> Result<(), String> {
        if self.get("ssl.keystore.location").or_else(|| self.get("ssl.keystore.key")).is_none()
            && let Some(path) = self.find(keystore)?
        {
            if is_pem {
                let key = self.find("certs/kafka.keystore.key")?;
                let key = key.ok_or_else(|| {
                    format!("{path} needs kafka.keystore.key in the same directory")
                })?;
                for (name, path) in [("key", key), ("certificate.chain", path)] {
                    let text = value_in(self.sources.files, &path)?;
                    let origin = Origin::File { path: path.into(), line: 1 };
                    self.add(&format!("ssl.keystore.{name}"), &text, origin);
                }
            } else {
                self.add_default("ssl.keystore.location", &path);
            }
        }
        if self.get("ssl.truststore.certificates").is_none() {
            self.add_variable("ssl.truststore.location", TRUSTSTORE);
            if let Some(path) = self.find(truststore)? {
                self.add_default("ssl.truststore.location", &path);
            }
        }
        self.add_variable("ssl.key.password", CERTIFICATE_PASSWORD);
        for store in ["ssl.keystore", "ssl.truststore"] {
            self.add_variable(&format!("{store}.type"), TLS_TYPE);
            if !is_pem && self.get(&format!("{store}.location")).is_some() {
                self.add_variable(&format!("{store}.password"), CERTIFICATE_PASSWORD);
            }
        }
        Ok(())
    }

    fn add_sasl(&mut self, has_jaas_file: bool) -> Result<(), String> {
        let listeners = self.listeners(SecurityProtocol::has_sasl);
        let named_file = environment::jaas_file(&self.sources.environment);
        let has_own_jaas = self.given.keys().any(|key| key.contains(".jaas."))
            || named_file.is_some() && !has_jaas_file;
        let passwords = [CLIENT_PASSWORDS, BROKER.password, CONTROLLER.password];
        let has_passwords = passwords.iter().any(|name| self.variables.get(name).is_some());
        if listeners.is_empty() || has_own_jaas && !has_passwords {
            return Ok(());
        }
        self.add_default(MECHANISMS, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512");
        // Older images generated this file, and compose files still name it. Java never opens it.
        if let Some(path) = named_file
            && self.get(environment::JAAS_FILE).is_none()
            && !self.exists(Path::new(path))?
        {
            self.add_default("vltava.jaas.config", "");
        }
        for (name, _) in listeners {
            let is = |key| self.upper_list(key).contains(&name);
            let is_controller = is("controller.listener.names");
            let is_broker =
                is("inter.broker.listener.name") || is("security.inter.broker.protocol");
            let node = if is_controller { Some(&CONTROLLER) } else { is_broker.then_some(&BROKER) };
            if is_controller && let Some(only) = self.get(CONTROLLER.mechanism).map(str::to_owned) {
                self.add_default(&format!("{}{MECHANISMS}", listener_prefix(&name)), &only);
            }
            let enabled = split_list(self.of_listener(&name, MECHANISMS).unwrap_or_default());
            for mechanism in [Mechanism::Plain, Mechanism::ScramSha256, Mechanism::ScramSha512] {
                if !has_jaas_file && enabled.iter().any(|name| name == mechanism.name()) {
                    self.add_login_module(&name, mechanism, node, !is_controller)?;
                }
            }
        }
        Ok(())
    }

    fn add_login_module(
        &mut self,
        listener: &str,
        mechanism: Mechanism,
        node: Option<&NodeAccount>,
        admits_clients: bool,
    ) -> Result<(), String> {
        let key = module_key(listener, mechanism);
        if self.get(&key).is_some() {
            return Ok(());
        }
        let account = node.and_then(|node| self.variables.account(node));
        let (mut options, mut source) = (Vec::new(), CLIENT_PASSWORDS);
        match (node, account) {
            (Some(node), Some((user, password))) => {
                options.extend([jaas_option("username", user), jaas_option("password", password)]);
                source = node.password;
            }
            (Some(node), None) if self.get(node.mechanism) == Some(mechanism.name()) => {
                return Err(unset(node.password));
            }
            _ => {}
        }
        if mechanism == Mechanism::Plain {
            let clients = if admits_clients { self.variables.clients()? } else { Vec::new() };
            for (user, password) in clients.into_iter().chain(account) {
                options.push(jaas_option(&format!("user_{user}"), password));
            }
            if options.is_empty() {
                return Err(unset(node.map_or(CLIENT_PASSWORDS, |node| node.password)));
            }
        }
        if !options.is_empty() {
            let module = format!("{} required {};", mechanism.module(), options.join(" "));
            self.add(&key, &module, Origin::Environment(source.to_owned()));
        }
        Ok(())
    }
}

fn jaas_option(name: &str, value: &str) -> String {
    let escape = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
    format!("\"{}\"=\"{}\"", escape(name), escape(value))
}
