//! The files of a new cluster, as paths and text. No I/O.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use super::HOST;
use crate::config::{load::properties, registry};

/// The super user of `--secure`. Production's files often declare an `admin`, whose ACLs must apply.
pub(super) const SUPER_USER: &str = "vltava-admin";
pub(super) const MECHANISM: &str = "SCRAM-SHA-512";
/// The key of [`admin_file`] that has `user:password`.
pub(super) const USER_INFO: &str = "schema.registry.basic.auth.user.info";
pub(super) const SCRAM_MODULE: &str =
    "org.apache.kafka.common.security.scram.ScramLoginModule required";
const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const QUORUM_SIZE: u16 = 3;
const GROUP_KINDS: [&str; 3] = ["consumer", "share", "streams"];
const QUICK_HEARTBEAT_MS: u32 = 100;

/// The keys that `--config` cannot set, each with what to use instead.
const OWN_KEYS: [(&[&str], &str); 5] = [
    (&["listeners", "controller.listener.names", "vltava.http.listener"], "--port"),
    (&["listener.security.protocol.map", "inter.broker.listener.name"], "--secure"),
    (&[registry::LISTENER], "--registry-port"),
    (&["log.dirs", "log.dir", "metadata.log.dir", "vltava.log.file"], "--dir"),
    (
        &[
            "node.id",
            "broker.id",
            "process.roles",
            "controller.quorum.voters",
            "controller.quorum.bootstrap.servers",
        ],
        "--nodes",
    ),
];

#[derive(Debug, Clone, Copy)]
pub(super) struct NodePorts {
    pub(super) client: u16,
    pub(super) controller: u16,
    pub(super) http: u16,
}

/// A new cluster.
pub(super) struct Layout<'a> {
    pub(super) dir: &'a Path,
    /// Of the nodes from id 1 on.
    pub(super) ports: &'a [NodePorts],
    /// The super user's, if the cluster is secure. It needs no quoting.
    pub(super) password: Option<&'a str>,
    pub(super) is_for_tests: bool,
    /// Whether the last node has the broker id 0.
    pub(super) has_broker_zero: bool,
}

pub(super) fn server_file(dir: &Path, id: u16) -> PathBuf {
    dir.join(format!("node-{id}")).join("server.properties")
}

/// The super user's client properties. Only a secure cluster has them.
pub(super) fn admin_file(dir: &Path) -> PathBuf {
    dir.join("secrets").join("admin.properties")
}

/// Checks a value of `--config`.
pub(super) fn parse_config(pair: &str) -> Result<String, String> {
    let (key, _) = pair.split_once('=').ok_or("expected KEY=VALUE, such as num.partitions=3")?;
    match OWN_KEYS.iter().find(|(keys, _)| keys.contains(&key.trim())) {
        Some((_, option)) => Err(format!("vltava dev sets {key} itself: omit it, or use {option}")),
        None => Ok(pair.to_owned()),
    }
}

/// The values of `--config` for a secure cluster, which they must leave secure and manageable.
pub(super) fn secure_overrides(pairs: &[String]) -> Result<Vec<String>, String> {
    let own = security("");
    let is_own =
        |key: &str| own.lines().filter_map(|line| line.split_once('=')).any(|(k, _)| k == key);

    let adapt = |pair: &String| match pair.split_once('=').map(|(key, value)| (key.trim(), value)) {
        Some(("super.users", users)) => Ok(format!("super.users=User:{SUPER_USER};{users}")),
        Some((key, _)) if is_own(key) || key.ends_with("sasl.enabled.mechanisms") => {
            Err(format!("--config {key}: a secure cluster sets it itself. Omit it, or --secure"))
        }
        _ => Ok(pair.clone()),
    };
    // Last, and so above the files and the environment.
    let enforced = format!("authorizer.class.name={AUTHORIZER}");
    pairs.iter().map(adapt).chain([Ok(enforced)]).collect()
}

/// Whether this text of a [`server_file`] is from a cluster that was created with `--secure`.
pub(super) fn is_secure(text: &str) -> bool {
    text.contains(&format!("user_{SUPER_USER}="))
}

/// The properties with which a Java client is the super user.
pub(super) fn client_config(password: &str) -> BTreeMap<&'static str, String> {
    let login = format!("{SCRAM_MODULE} username=\"{SUPER_USER}\" password=\"{password}\";");
    BTreeMap::from([
        ("security.protocol", "SASL_PLAINTEXT".to_owned()),
        ("sasl.mechanism", MECHANISM.to_owned()),
        ("sasl.jaas.config", login),
    ])
}

/// All that a client on librdkafka needs, as the super user if there is one.
pub(super) fn librdkafka_config(
    servers: String,
    password: Option<&str>,
) -> BTreeMap<&'static str, String> {
    let mut config = BTreeMap::from([("bootstrap.servers", servers)]);
    if let Some(password) = password {
        let login = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", MECHANISM),
            ("sasl.username", SUPER_USER),
            ("sasl.password", password),
        ];
        config.extend(login.map(|(key, value)| (key, value.to_owned())));
    }
    config
}

/// The text of [`admin_file`].
pub(super) fn admin_properties(password: &str) -> String {
    let mut all = client_config(password);
    all.insert(USER_INFO, format!("{SUPER_USER}:{password}"));
    all.iter().map(|(key, value)| format!("{key}={value}\n")).collect()
}

impl Layout<'_> {
    /// The text of [`server_file`] for each node.
    pub(super) fn server_properties(&self) -> Vec<String> {
        let mut shared = self.replication();
        if let Some(password) = self.password {
            shared += &security(password);
        }
        if self.is_for_tests {
            shared += &quick_groups();
        }

        (1..).zip(self.ports).map(|(id, ports)| self.identity(id, *ports) + &shared).collect()
    }

    fn count(&self) -> u16 {
        u16::try_from(self.ports.len()).unwrap_or(u16::MAX)
    }

    fn broker_id(&self, number: u16) -> u16 {
        if self.has_broker_zero { number % self.count() } else { number }
    }

    fn identity(&self, id: u16, ports: NodePorts) -> String {
        let controllers = if self.count() >= QUORUM_SIZE { QUORUM_SIZE } else { 1 };
        let voters: Vec<_> = (1..=controllers)
            .zip(self.ports)
            .map(|(id, ports)| format!("{}@{HOST}:{}", self.broker_id(id), ports.controller))
            .collect();

        let protocol = if self.password.is_some() { "SASL_PLAINTEXT" } else { "PLAINTEXT" };
        let mut listeners = format!("{protocol}://{HOST}:{}", ports.client);
        let mut roles = "broker";
        if id <= controllers {
            listeners += &format!(",CONTROLLER://{HOST}:{}", ports.controller);
            roles = "broker,controller";
        }

        let file = server_file(self.dir, id);
        let path = |key, name| properties::line(key, &file.with_file_name(name).to_string_lossy());
        format!(
            "node.id={broker_id}\n\
             process.roles={roles}\n\
             controller.quorum.voters={voters}\n\
             controller.listener.names=CONTROLLER\n\
             listeners={listeners}\n\
             vltava.http.listener={HOST}:{http}\n\
             vltava.http.page=true\n\
             vltava.http.page.writes=true\n\
             {log_dirs}\n\
             {log_file}\n",
            broker_id = self.broker_id(id),
            voters = voters.join(","),
            http = ports.http,
            log_dirs = path("log.dirs", "data"),
            log_file = path("vltava.log.file", "server.log"),
        )
    }

    fn replication(&self) -> String {
        let replicas = self.count().min(3);
        let min_isr = if replicas == 3 { 2 } else { 1 };

        let mut out = format!(
            "default.replication.factor={replicas}\n\
             min.insync.replicas={min_isr}\n\
             group.initial.rebalance.delay.ms=0\n\
             vltava.topic.undelete.ms=0\n\
             offsets.topic.replication.factor={replicas}\n"
        );
        for topic in ["transaction.state.log", "share.coordinator.state.topic"] {
            out += &format!("{topic}.replication.factor={replicas}\n{topic}.min.isr={min_isr}\n");
        }

        // Kafka's 50 take longer to create than the cluster to start.
        if self.is_for_tests {
            for topic in ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"]
            {
                out += &format!("{topic}.num.partitions={replicas}\n");
            }
            // An idle follower learns of deleted records only when its fetch ends, which a reset awaits.
            out += "replica.fetch.wait.max.ms=50\n";
        }
        out
    }
}

/// Nodes authenticate with PLAIN, as a controller has no SCRAM users before the first election.
fn security(password: &str) -> String {
    let plain = format!(
        "{PLAIN_MODULE} username=\"{SUPER_USER}\" password=\"{password}\" \
         user_{SUPER_USER}=\"{password}\";"
    );
    format!(
        "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\n\
         inter.broker.listener.name=SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256,PLAIN\n\
         sasl.mechanism.inter.broker.protocol=PLAIN\n\
         sasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config={SCRAM_MODULE};\n\
         listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config={SCRAM_MODULE};\n\
         listener.name.sasl_plaintext.plain.sasl.jaas.config={plain}\n\
         listener.name.controller.sasl.enabled.mechanisms=PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config={plain}\n\
         authorizer.class.name={AUTHORIZER}\n\
         super.users=User:{SUPER_USER}\n"
    )
}

/// The overrides that keep the heartbeats of [`quick_groups`] within the bounds of `--config`.
pub(super) fn fit_heartbeats(pairs: &[String]) -> Vec<String> {
    let given: BTreeMap<_, _> =
        pairs.iter().filter_map(|pair| pair.split_once('=')).map(|(k, v)| (k.trim(), v)).collect();

    let fit = |kind: &str| {
        let key = |bound: &str| format!("group.{kind}.{bound}heartbeat.interval.ms");
        let value = |bound| given.get(key(bound).as_str())?.trim().parse::<u32>().ok();
        let least = value("min.").filter(|ms| *ms > QUICK_HEARTBEAT_MS);
        let most = value("max.").filter(|ms| *ms < QUICK_HEARTBEAT_MS);

        let ms = least.or(most).filter(|_| !given.contains_key(key("").as_str()))?;
        Some(format!("{}={ms}", key("")))
    };
    GROUP_KINDS.into_iter().filter_map(fit).collect()
}

/// In the newer group protocols a member learns its assignment from a heartbeat, by default after 5 s.
fn quick_groups() -> String {
    let mut out = "group.streams.initial.rebalance.delay.ms=0\n".to_owned();
    for kind in GROUP_KINDS {
        out += &format!(
            "group.{kind}.min.heartbeat.interval.ms=1\n\
             group.{kind}.heartbeat.interval.ms={QUICK_HEARTBEAT_MS}\n\
             group.{kind}.assignment.interval.ms=0\n"
        );
    }
    out
}
