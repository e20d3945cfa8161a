//! Decides whether a ZooKeeper-mode broker may run as a single KRaft node. Two brokers of one ZooKeeper
//! mean one cluster, so only the broker that holds the claim there may run. Pure.

use serde_json::{Value, json};

use super::{
    brokers::{CONTROLLER, authority},
    zookeeper::{Znodes, children, json},
};
use crate::{
    base::Uuid,
    config::{SecurityProtocol, ServerConfig},
};

/// The persistent znode that names the broker. While it runs, it also holds [`CONTROLLER`].
pub(crate) const CLAIM: &str = "/vltava-broker";

/// Where Kafka keeps what users created: the root, what it is, and the depth of an entry below the root.
const CONTENTS: [(&str, &str, usize); 6] = [
    ("/brokers/topics", "topics", 1),
    ("/kafka-acl", "ACLs", 2),
    ("/kafka-acl-extended", "ACLs", 3),
    ("/config/users", "users", 1),
    ("/config/clients", "quotas", 1),
    ("/config/brokers", "broker configs", 1),
];

/// A broker, as its claim describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Broker {
    /// `None` if Kafka would generate it.
    id: Option<i32>,
    /// The id of its metadata directory, once that is formatted.
    pub(crate) directory: Option<String>,
    /// The advertised address of its inter-broker listener.
    host: String,
    port: u16,
    /// The ports of its broker listeners.
    ports: Vec<u16>,
}

/// What a broker may do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Write the claim, and run.
    Free,
    /// Run: the session of its own last process has not expired yet.
    OwnSession,
    /// A broker with the same identity runs, or was killed a moment ago.
    Busy(Broker),
    /// Another broker has the claim.
    Second(Broker),
    /// ZooKeeper belongs to another cluster; the text says how that shows, and the fix.
    Foreign(String),
}

impl Broker {
    /// `has_id`: the user has set the id. `host_name` stands in for an empty advertised host.
    pub(crate) fn of(
        config: &ServerConfig,
        has_id: bool,
        host_name: &str,
        directory: Option<Uuid>,
    ) -> Self {
        let mut advertised = config.advertised_listeners.iter();
        let own = advertised.find(|listener| listener.name == config.inter_broker_listener);
        let host = own.map(|own| own.host.as_str()).filter(|host| !host.is_empty());
        let listeners = config.listeners.iter().filter(|listener| !listener.for_controllers);
        Self {
            id: has_id.then_some(config.node_id.0),
            directory: directory.map(|id| id.to_string()),
            host: host.unwrap_or(host_name).to_owned(),
            port: own.map_or(0, |own| own.port),
            ports: listeners.map(|listener| listener.endpoint.port).collect(),
        }
    }

    /// The content of [`CLAIM`].
    pub(crate) fn claim(&self) -> String {
        let Self { id, directory, host, port, ports } = self;
        json!({"id": id, "directory": directory, "host": host, "port": port, "ports": ports})
            .to_string()
    }

    /// The content of [`CONTROLLER`], which keeps a Kafka broker from electing itself.
    pub(crate) fn controller(&self) -> String {
        json!({"version": 1, "brokerid": self.node_id(), "timestamp": "0"}).to_string()
    }

    fn parse(claim: &Value) -> Option<Self> {
        let port = |value: &Value| u16::try_from(value.as_u64()?).ok();
        Some(Self {
            id: claim["id"].as_i64().and_then(|id| i32::try_from(id).ok()),
            directory: claim["directory"].as_str().map(str::to_owned),
            host: claim["host"].as_str()?.to_owned(),
            port: port(&claim["port"])?,
            ports: claim["ports"].as_array()?.iter().map(port).collect::<Option<_>>()?,
        })
    }

    fn node_id(&self) -> i32 {
        self.id.unwrap_or(1)
    }

    /// Whether this broker is `other` in a new container, perhaps with a new volume.
    fn replaces(&self, other: &Self) -> bool {
        let is_at_same_address = (&self.host, self.port) == (&other.host, other.port);
        self.id == other.id && (self.id.is_some() || is_at_same_address)
    }

    /// Judges `znodes`, which this broker holds no session in.
    pub(crate) fn judge(&self, znodes: &Znodes) -> Verdict {
        let running: Vec<_> = children(znodes, "/brokers/ids").map(|(_, id)| id).collect();
        if !running.is_empty() {
            return Verdict::Foreign(format!(
                "Apache Kafka brokers are running there (ids {}), and Vltava cannot join them. \
                 Take over the whole cluster: see docs/takeover.md",
                running.join(", ")
            ));
        }
        if let Some(kind) = contents(znodes).filter(|_| self.directory.is_none()) {
            return Verdict::Foreign(format!(
                "it holds the {kind} of an Apache Kafka cluster, but this broker's volume is \
                 empty. Mount the broker's data and set VLTAVA_TAKEOVER=true, or start with an \
                 empty ZooKeeper"
            ));
        }
        let is_running = znodes.contains_key(CONTROLLER);
        if !znodes.contains_key(CLAIM) {
            return match is_running {
                true => Verdict::Foreign(format!(
                    "its znode {CONTROLLER} names the controller of another cluster. Configure \
                     this node for that cluster's quorum, or start with an empty ZooKeeper"
                )),
                false => Verdict::Free,
            };
        }
        let Some(first) = json(znodes, CLAIM).as_ref().and_then(Self::parse) else {
            return Verdict::Foreign(format!(
                "its znode {CLAIM} is corrupt. Delete it if no other broker uses this ZooKeeper"
            ));
        };
        let has_same_data = self.directory.is_some() && self.directory == first.directory;
        match (has_same_data, self.replaces(&first), is_running) {
            (false, false, _) => Verdict::Second(first),
            (_, _, false) => Verdict::Free,
            (true, _, true) => Verdict::OwnSession,
            (false, true, true) => Verdict::Busy(first),
        }
    }

    /// Why this broker of `config` may not run beside `first`, and the settings of a quorum of both.
    /// `spell` turns a key into what the user writes.
    pub(crate) fn rejection(
        &self,
        first: &Self,
        config: &ServerConfig,
        spell: impl Fn(&str) -> String,
    ) -> String {
        let is_free = |port: &u16| !self.ports.contains(port) && !first.ports.contains(port);
        let mut free = (9093..=u16::MAX).filter(is_free);
        let first_port = free.next().unwrap_or_default();
        let port =
            if self.host == first.host { free.next().unwrap_or_default() } else { first_port };
        let first_id = first.node_id();
        let id = self.id.filter(|id| *id != first_id).unwrap_or_else(|| first_id.saturating_add(1));
        let voters = format!(
            "{first_id}@{},{id}@{}",
            authority(&first.host, first_port),
            authority(&self.host, port)
        );
        let own = config.listeners.iter().filter(|l| !l.for_controllers).map(|l| &l.endpoint);
        let listeners: String =
            own.clone().map(|l| format!("{}://{},", l.name, authority(&l.host, l.port))).collect();
        let protocols: String = own.map(|l| format!("{}:{},", l.name, l.protocol.name())).collect();
        let protocol = config.inter_broker_protocol;
        let settings = [
            ("process.roles", "broker,controller".to_owned()),
            ("node.id", id.to_string()),
            ("controller.quorum.voters", voters),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            ("listeners", format!("{listeners}CONTROLLER://:{port}")),
            (
                "listener.security.protocol.map",
                format!("{protocols}CONTROLLER:{}", protocol.name()),
            ),
        ];
        let lines: String =
            settings.iter().map(|(key, value)| format!("{}={value}\n", spell(key))).collect();
        let secured = match protocol {
            SecurityProtocol::Plaintext => String::new(),
            _ => format!(
                "Give the listener CONTROLLER the certificates and credentials of {}; with SASL, \
                 set {}. ",
                config.inter_broker_listener,
                spell("sasl.mechanism.controller.protocol")
            ),
        };
        format!(
            "it belongs to the broker at {}, which runs as a single KRaft node, so this broker \
             would be a separate cluster. For a cluster, remove {} and {} from every broker and \
             start all on empty volumes with these settings. Each broker has its own id and \
             listeners, and one entry in the voters:\n{lines}{secured}If this broker replaces the \
             other one, stop that and delete the znode {CLAIM}",
            authority(&first.host, first.port),
            spell("zookeeper.connect"),
            spell("broker.id"),
        )
    }
}

/// The first kind of Kafka's metadata that a new cluster would lack.
fn contents(znodes: &Znodes) -> Option<&'static str> {
    let has_entry = |root: &str, depth: usize| {
        let below = znodes.range(format!("{root}/")..format!("{root}0"));
        below.map(|(path, _)| &path[root.len()..]).any(|rest| rest.matches('/').count() >= depth)
    };
    CONTENTS.iter().find(|(root, _, depth)| has_entry(root, *depth)).map(|(_, kind, _)| *kind)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::takeover::zookeeper::Znode;

    fn broker(id: Option<i32>, host: &str, directory: Option<&str>) -> Broker {
        let directory = directory.map(str::to_owned);
        Broker { id, directory, host: host.to_owned(), port: 9092, ports: vec![9092] }
    }

    fn znodes(all: &[(&str, &str)]) -> Znodes {
        let znode = |data: &str| Znode { data: data.as_bytes().to_vec(), version: 0, created: 0 };
        all.iter().map(|(path, data)| ((*path).to_owned(), znode(data))).collect()
    }

    #[test]
    fn only_the_first_broker_and_its_replacements_may_run() {
        for id in [Some(1), None] {
            let first = broker(id, "a", Some("d1"));
            let claim = first.claim();
            let stopped = znodes(&[(CLAIM, &claim)]);
            let running = znodes(&[(CLAIM, &claim), (CONTROLLER, "")]);
            let verdicts = |broker: Broker| [broker.judge(&stopped), broker.judge(&running)];
            let second = [Verdict::Second(first.clone()), Verdict::Second(first.clone())];
            let replacement = [Verdict::Free, Verdict::Busy(first.clone())];
            assert_eq!(verdicts(broker(id, "b", Some("d1"))), [Verdict::Free, Verdict::OwnSession]);
            assert_eq!(verdicts(broker(id, "a", None)), replacement);
            assert_eq!(verdicts(broker(Some(2), "b", None)), second);
            assert_eq!(verdicts(broker(Some(2), "b", Some("d2"))), second);
            // Scaled replicas of one service have no id.
            let same_id = verdicts(broker(id, "b", None));
            assert_eq!(same_id, if id.is_some() { replacement } else { second });
        }
    }

    #[test]
    fn metadata_of_kafka_is_never_left_behind() {
        let new = broker(Some(1), "a", None);
        let skeleton = ["/cluster/id", "/brokers/topics", "/config/users", "/kafka-acl/Topic"];
        assert_eq!(new.judge(&znodes(&skeleton.map(|path| (path, "")))), Verdict::Free);
        for (path, cause) in [
            ("/brokers/ids/2", "running there (ids 2)"),
            ("/brokers/topics/orders", "the topics"),
            ("/kafka-acl/Topic/orders", "the ACLs"),
            ("/kafka-acl-extended/prefixed/Topic/o", "the ACLs"),
            ("/config/users/alice", "the users"),
            (CONTROLLER, "another cluster"),
            (CLAIM, "corrupt"),
        ] {
            let verdict = new.judge(&znodes(&[(path, "")]));
            assert!(matches!(&verdict, Verdict::Foreign(e) if e.contains(cause)), "{verdict:?}");
        }
    }
}
