//! From the `server.properties` of one broker with ZooKeeper to those of all nodes without it. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    brokers::{self, Address, Registration, address, authority},
    zookeeper::Znodes,
};
use crate::{
    base::NodeId,
    config::{
        SecurityProtocol, Voter,
        endpoint::{listener_prefix, parse_protocol_map, parse_voter},
        keys, legacy,
        load::properties,
        value::split_list,
    },
};

/// All keys of a file.
pub(crate) type Keys = BTreeMap<String, String>;

/// Keys that the new ones replace, or that Kafka rejects without ZooKeeper.
const DROPPED: [&str; 11] = [
    "broker.id",
    "broker.id.generation.enable",
    "reserved.broker.max.id",
    "port",
    "host.name",
    "advertised.host.name",
    "advertised.port",
    "control.plane.listener.name",
    "inter.broker.protocol.version",
    "log.message.format.version",
    "delegation.token.master.key",
];
const VOTERS: usize = 3;

/// The new files.
#[derive(Debug)]
pub(crate) struct Converted {
    /// Their texts, by node.
    pub(crate) files: BTreeMap<NodeId, String>,
    /// What the operator should know.
    pub(crate) notes: Vec<String>,
}

/// What is the same for all nodes.
struct Template {
    keys: Keys,
    listeners: Vec<Address>,
    own: Registration,
    inter_broker: String,
    controller: String,
    is_plaintext: bool,
}

fn text<'a>(keys: &'a Keys, key: &str) -> Option<&'a str> {
    keys.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
}

fn addresses(list: &str) -> Result<Vec<Address>, String> {
    split_list(list).iter().map(|one| address(one)).collect()
}

fn joined(all: &[Address]) -> String {
    let all = all.iter().map(|(name, host, port)| format!("{name}://{}", authority(host, *port)));
    all.collect::<Vec<_>>().join(",")
}

fn named<'a>(all: &'a [Address], name: &str) -> Option<&'a Address> {
    all.iter().find(|(own, ..)| own == name)
}

fn is_wildcard(host: &str) -> bool {
    ["", "0.0.0.0", "::"].contains(&host)
}

impl Template {
    fn new(
        old: &Keys,
        registered: Option<&Registration>,
        notes: &mut Vec<String>,
    ) -> Result<Self, String> {
        let (host, port) =
            (text(old, "host.name").unwrap_or_default(), text(old, "port").unwrap_or("9092"));
        let plain = |host: &str, port: &str| addresses(&format!("PLAINTEXT://{host}:{port}"));
        let listeners = text(old, "listeners").map_or_else(|| plain(host, port), addresses)?;
        let endpoints = match (registered, text(old, "advertised.listeners")) {
            (Some(registered), _) => registered.endpoints.clone(),
            (None, Some(list)) => addresses(list)?,
            (None, None) => match (text(old, "advertised.host.name"), text(old, "advertised.port"))
            {
                (None, None) => listeners.clone(),
                (to, at) => plain(to.unwrap_or(host), at.unwrap_or(port))?,
            },
        };
        let inter_broker = text(old, "inter.broker.listener.name")
            .or_else(|| text(old, "security.inter.broker.protocol"));
        let inter_broker = inter_broker.unwrap_or("PLAINTEXT").to_ascii_uppercase();
        let mut protocols = match text(old, "listener.security.protocol.map") {
            Some(map) => parse_protocol_map(map)?,
            None => listeners
                .iter()
                .filter_map(|(name, ..)| Some((name.clone(), SecurityProtocol::from_name(name)?)))
                .collect(),
        };
        let protocol = *protocols.get(&inter_broker).ok_or_else(|| {
            format!(
                "the inter-broker listener {inter_broker} is not in listeners or \
                 listener.security.protocol.map"
            )
        })?;
        // A control plane listener often has the usual name.
        let controller =
            if named(&listeners, "CONTROLLER").is_some() { "QUORUM" } else { "CONTROLLER" }
                .to_owned();
        protocols.insert(controller.clone(), protocol);
        let mut keys = old.clone();
        keys.retain(|key, _| {
            !DROPPED.contains(&key.as_str()) && !key.starts_with("password.encoder.")
        });
        let (from, to) = (listener_prefix(&inter_broker), listener_prefix(&controller));
        let secured = old.iter().filter_map(|(key, value)| Some((key.strip_prefix(&from)?, value)));
        keys.extend(
            secured
                .filter(|(key, _)| !key.starts_with("max.connection"))
                .map(|(key, value)| (format!("{to}{key}"), value.clone())),
        );
        let mut set = |key: &str, value: &str| _ = keys.insert(key.to_owned(), value.to_owned());
        let map: Vec<_> = protocols
            .iter()
            .map(|(name, protocol)| format!("{name}:{}", protocol.name()))
            .collect();
        set("listener.security.protocol.map", &map.join(","));
        set("controller.listener.names", &controller);
        if protocol.has_sasl() {
            set(
                "sasl.mechanism.controller.protocol",
                text(old, "sasl.mechanism.inter.broker.protocol").unwrap_or("GSSAPI"),
            );
        }
        if text(old, "authorizer.class.name")
            .is_some_and(|class| class.starts_with("kafka.security."))
        {
            set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        }
        if let (Some(secret), None) =
            (text(old, "delegation.token.master.key"), text(old, "delegation.token.secret.key"))
        {
            set("delegation.token.secret.key", secret);
        }
        for (name, value) in old {
            if let Some(min) = keys::server_key(name)
                .filter(|key| {
                    name == "log.segment.bytes" || key.name == "log.flush.interval.messages"
                })
                .and_then(|key| legacy::raised(key, value))
            {
                notes.push(format!("{name}={value} becomes {min}, the minimum since Kafka 4"));
                set(name, &min);
            }
        }
        let own = Registration { endpoints, rack: text(old, "broker.rack").map(str::to_owned) };
        let is_plaintext = protocol == SecurityProtocol::Plaintext;
        Ok(Self { keys, listeners, own, inter_broker, controller, is_plaintext })
    }

    /// The controllers that every broker arrives at, from the registrations alone.
    fn voters(
        &self,
        ids: &BTreeSet<NodeId>,
        known: &BTreeMap<NodeId, Registration>,
        host_name: &str,
    ) -> Result<Vec<Voter>, String> {
        let mut taken: BTreeSet<(&str, u16)> = known
            .values()
            .flat_map(|b| &b.endpoints)
            .map(|(_, host, port)| (host.as_str(), *port))
            .collect();
        let count = if ids.len() < VOTERS { 1 } else { VOTERS };
        let mut voters = Vec::new();
        for id in ids.iter().take(count) {
            let (_, host, port) = known
                .get(id)
                .and_then(|b| named(&b.endpoints, &self.inter_broker))
                .ok_or_else(|| {
                    format!(
                        "broker {id} has replicas but is not running, so its address is unknown: \
                         run this while Kafka is running, or specify --controllers ID@HOST:PORT,…"
                    )
                })?;
            let is_own_port =
                |port: u16| ids.len() == 1 && self.listeners.iter().any(|(.., own)| *own == port);
            let port = (*port..=u16::MAX)
                .find(|port| !is_own_port(*port) && taken.insert((host.as_str(), *port)));
            let port =
                port.ok_or("no port is free for the controller listener: use --controllers")?;
            let host = match host.as_str() {
                _ if ids.len() == 1 && self.is_plaintext => "127.0.0.1",
                host if is_wildcard(host) => host_name,
                host => host,
            };
            voters.push(Voter { id: *id, host: host.to_owned(), port });
        }
        Ok(voters)
    }

    fn file(&self, id: NodeId, broker: &Registration, voters: &[Voter]) -> Keys {
        // Another broker binds what it advertises, wherever this one does.
        let bound = |(name, host, port): &Address| match (
            named(&self.own.endpoints, name),
            named(&broker.endpoints, name),
        ) {
            (Some(own), Some(other)) if own != other => (
                name.clone(),
                if is_wildcard(host) || own.1 == other.1 { host.clone() } else { other.1.clone() },
                if *port == own.2 { other.2 } else { *port },
            ),
            _ => (name.clone(), host.clone(), *port),
        };
        let mut listeners: Vec<_> = self.listeners.iter().map(bound).collect();
        let voter = voters.iter().find(|voter| voter.id == id);
        if let Some(voter) = voter {
            let usual = named(&listeners, &self.inter_broker).map(|(_, host, _)| host.as_str());
            // Without authentication it is not opened on all interfaces.
            let host = match usual.filter(|host| !is_wildcard(host)) {
                Some(host) if voter.host != "127.0.0.1" => host,
                None if !self.is_plaintext => "",
                _ => &voter.host,
            };
            listeners.push((self.controller.clone(), host.to_owned(), voter.port));
        }
        let quorum: Vec<_> =
            voters.iter().map(|v| format!("{}@{}", v.id, authority(&v.host, v.port))).collect();
        let mut keys = self.keys.clone();
        keys.remove("broker.rack");
        let own = [
            ("node.id", Some(id.to_string())),
            (
                "process.roles",
                Some(if voter.is_some() { "broker,controller" } else { "broker" }.to_owned()),
            ),
            ("controller.quorum.voters", Some(quorum.join(","))),
            ("listeners", Some(joined(&listeners))),
            ("advertised.listeners", Some(joined(&broker.endpoints))),
            ("broker.rack", broker.rack.clone()),
        ];
        keys.extend(own.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
        keys
    }
}

fn written(keys: &Keys, from: NodeId) -> String {
    let lines = |for_zookeeper: bool| -> String {
        let selected =
            keys.iter().filter(|(key, _)| key.starts_with("zookeeper.") == for_zookeeper);
        selected
            .map(|(key, value)| properties::line(key, value).replace("\\:", ":") + "\n")
            .collect()
    };
    format!(
        "# Written by vltava takeover plan, from the file of broker {from}.\n{}\n\
         # Only for vltava takeover run. Remove these afterwards.\n{}",
        lines(false),
        lines(true)
    )
}

/// The files of all brokers whose addresses are known. `old` is that of broker `own`, on the machine
/// `host_name`; `controllers` are the voters, if the operator has chosen them.
pub(crate) fn convert(
    old: &Keys,
    (own, host_name): (NodeId, &str),
    znodes: &Znodes,
    controllers: Option<&str>,
) -> Result<Converted, String> {
    let (mut ids, mut known, mut notes) =
        (brokers::all(znodes), brokers::registered(znodes)?, Vec::new());
    ids.insert(own);
    let template = Template::new(old, known.get(&own), &mut notes)?;
    known.insert(own, template.own.clone());
    let voters = match controllers.map(str::to_owned).or_else(|| brokers::claimed_voters(znodes)) {
        Some(list) => split_list(&list)
            .iter()
            .map(|one| parse_voter(one))
            .collect::<Result<_, _>>()
            .map_err(|e| format!("--controllers {list}: {e}"))?,
        None => template.voters(&ids, &known, host_name)?,
    };
    let (name, like) = (&template.controller, &template.inter_broker);
    notes.push(match (template.is_plaintext, ids.len()) {
        (true, 2..) => format!(
            "the new listener {name} has no authentication, like {like}: keep clients away from \
             its port"
        ),
        (true, _) => format!("the new listener {name} has no authentication, like {like}"),
        (false, _) => format!("the new listener {name} is secured like {like}"),
    });
    for id in ids.iter().filter(|id| !known.contains_key(id)) {
        notes.push(format!(
            "broker {id} is not running, so no file is written for it: run this command on its \
             host, with the same controllers"
        ));
    }
    let file = |(id, broker): (&NodeId, &Registration)| {
        (*id, written(&template.file(*id, broker, &voters), own))
    };
    Ok(Converted { files: known.iter().map(file).collect(), notes })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        config::{ServerConfig, Sources, load},
        takeover::{Findings, zookeeper::Znode},
    };

    fn znodes(brokers: &[(i32, &str)]) -> Znodes {
        let znode = |(id, at): &(i32, &str)| {
            let data = format!(r#"{{"endpoints":["{at}"],"rack":"r{id}"}}"#).into_bytes();
            (format!("/brokers/ids/{id}"), Znode { data, ..Znode::default() })
        };
        brokers.iter().map(znode).collect()
    }

    fn configs(text: &str, own: i32, znodes: &Znodes) -> Vec<ServerConfig> {
        let sources = |text| Sources { path: "f", text, ..Sources::default() };
        let old = load::raw(&sources(text), false).unwrap();
        let files = convert(&old, (NodeId(own), "host"), znodes, None).unwrap().files;
        files
            .values()
            .map(|text| {
                ServerConfig::load(&Sources { path: "f", text, ..Sources::default() }).unwrap().0
            })
            .collect()
    }

    #[test]
    fn a_single_broker_keeps_its_generated_id_and_old_address_keys() {
        let all = configs("zookeeper.connect=z\nport=9093\nhost.name=old\n", 1001, &Znodes::new());
        let [config] = &all[..] else { panic!("one file") };
        let bound: Vec<_> =
            config.listeners.iter().map(|l| (&*l.endpoint.host, l.endpoint.port)).collect();
        assert_eq!((config.node_id.0, bound), (1001, vec![("old", 9093), ("127.0.0.1", 9094)]));
        assert_eq!(config.layers.given("offsets.topic.replication.factor"), None);
    }

    #[test]
    fn all_brokers_get_one_quorum_that_is_secured_like_them() {
        let text = "broker.id=2\nlisteners=IN://:9092\ninter.broker.listener.name=IN\n\
             listener.security.protocol.map=IN:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
             sasl.mechanism.inter.broker.protocol=PLAIN\n\
             listener.name.in.plain.sasl.jaas.config=\
             org.apache.kafka.common.security.plain.PlainLoginModule \
             required username=a password=b user_a=b;";
        let mut znodes = znodes(&[
            (1, "IN://a:9092"),
            (2, "IN://b:9092"),
            (3, "IN://c:9092"),
            (4, "IN://d:9092"),
        ]);
        let all = configs(text, 2, &znodes);
        let roles: Vec<_> =
            all.iter().map(|c| (c.roles.controller, &*c.advertised_listeners[0].host)).collect();
        assert_eq!(roles, [(true, "a"), (true, "b"), (true, "c"), (false, "d")]);
        assert!(all.iter().all(|c| c.voters == all[0].voters && c.controller_login().is_some()));

        let data = brokers::claim(&all[0], 1).into_bytes();
        znodes.insert(brokers::CONTROLLER.to_owned(), Znode { data, ..Znode::default() });
        let rejections = |config| {
            let mut findings = Findings::default();
            brokers::judge(&znodes, config, false, &mut findings);
            findings.rejections()
        };
        assert_eq!(rejections(&all[3]), "");
        let alone = configs("broker.id=2", 2, &Znodes::new());
        assert!(rejections(&alone[0]).contains("a second cluster with the same id"));
    }
}
