//! A server's file of the time when Kafka had ZooKeeper: what it is called, and the lines that make it
//! a file of a node without. Synchronous. Uses `endpoint`, `value`.

use std::{collections::BTreeMap, path::Path};

use crate::base::ports::Fs;
use crate::config::{SecurityProtocol, endpoint, value::split_list};

/// The name of the controllers' listener, unless another is given.
pub(super) const CONTROLLER: &str = "CONTROLLER";

/// The message for such a file, with the lines to add; `None` if `given`, all keys with their
/// values, is no such file or no file at all.
pub(super) fn advice(path: &str, given: &BTreeMap<&str, &str>) -> Option<String> {
    let mark = given.keys().find(|k| k.starts_with("zookeeper."));
    let mark = mark.or_else(|| given.get_key_value("broker.id").map(|(k, _)| k))?;
    if path.is_empty() || ["process.roles", "node.id"].iter().any(|key| given.contains_key(key)) {
        return None;
    }
    let head = format!(
        "{path} is a ZooKeeper-mode configuration: it has {mark} and no process.roles. To take \
         over an existing cluster, generate each broker's file with: vltava takeover plan -c \
         {path} --zookeeper HOST:PORT --output DIR"
    );
    let is_replicated = |key: &&str| text(given, key).is_some_and(|value| value != "1");
    let single = REPLICA_COUNTS.into_iter().filter(is_replicated).map(|key| (key, "1".to_owned()));
    let lines = alone_on_loopback(given)
        .into_iter()
        .chain(single)
        .map(|(key, value)| format!("{key}={value}"));
    let lines = lines.collect::<Vec<_>>().join("\n");
    Some(format!(
        "{head}\nFor a new single-node cluster only, append these lines instead:\n{lines}"
    ))
}

/// What one node cannot provide above 1.
const REPLICA_COUNTS: [&str; 7] = [
    "default.replication.factor",
    "min.insync.replicas",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
    "share.coordinator.state.topic.replication.factor",
    "share.coordinator.state.topic.min.isr",
];

/// Rejects a new controller for Kafka's migration from ZooKeeper (KIP-866), which would start an
/// empty cluster. Where a metadata log exists, the key is a harmless leftover.
pub(super) fn migration(given: &BTreeMap<&str, &str>, files: &dyn Fs) -> Option<String> {
    const KEY: &str = "zookeeper.metadata.migration.enable";
    text(given, KEY).filter(|value| value.eq_ignore_ascii_case("true"))?;
    text(given, "process.roles").filter(|roles| roles.contains("controller"))?;
    let named = ["metadata.log.dir", "log.dirs", "log.dir"].iter().find_map(|key| text(given, key));
    let directory = named?.split(',').next()?.trim();
    let log = files.stat(&Path::new(directory).join("__cluster_metadata-0"));
    matches!(log, Ok(None)).then(|| {
        format!(
            "{KEY}=true: this controller would not read ZooKeeper, and would start an empty \
             cluster. To migrate, run: vltava takeover plan -c BROKER_FILE --zookeeper HOST:PORT \
             --output DIR. Otherwise remove the key"
        )
    })
}

/// Keys that `listeners` and `advertised.listeners` replaced in Kafka 3.0.
const ADDRESS_KEYS: [&str; 4] = ["host.name", "port", "advertised.host.name", "advertised.port"];

fn text<'a>(given: &BTreeMap<&str, &'a str>, key: &str) -> Option<&'a str> {
    given.get(key).copied().map(str::trim).filter(|value| !value.is_empty())
}

/// Whether `given` configures a broker for ZooKeeper, and no quorum.
pub(super) fn is_configured(given: &BTreeMap<&str, &str>) -> bool {
    let quorum =
        ["process.roles", "controller.quorum.voters", "controller.quorum.bootstrap.servers"];
    text(given, "zookeeper.connect").is_some() && quorum.iter().all(|k| text(given, k).is_none())
}

/// Whether a container that runs such a broker applies `key`, which is otherwise ignored.
pub(super) fn is_applied(key: &str) -> bool {
    key == "zookeeper.connect" || ADDRESS_KEYS.contains(&key)
}

/// The settings that run such a broker as a single KRaft node.
pub(super) fn single_node(given: &BTreeMap<&str, &str>) -> Vec<(&'static str, String)> {
    let [host, port, advertised_host, advertised_port] = ADDRESS_KEYS.map(|key| text(given, key));
    let (host, port) = (host.unwrap_or_default(), port.unwrap_or("9092"));
    let address = |host: &str, port: &str| match host.contains(':') {
        true => format!("PLAINTEXT://[{host}]:{port}"),
        false => format!("PLAINTEXT://{host}:{port}"),
    };
    let (bound, mut given) = (address(host, port), given.clone());
    let lacks_advertised = text(&given, "advertised.listeners").is_none();
    let advertised = (lacks_advertised && advertised_host.or(advertised_port).is_some())
        .then(|| address(advertised_host.unwrap_or(host), advertised_port.unwrap_or(port)));
    if lacks_advertised && text(&given, "listeners").is_none() {
        given.insert("listeners", &bound);
    }
    let mut out = alone_on_loopback(&given);
    out.extend(advertised.map(|listener| ("advertised.listeners", listener)));
    out
}

/// As [`alone`], with a controller listener that other hosts cannot reach: it does not authenticate.
fn alone_on_loopback(given: &BTreeMap<&str, &str>) -> Vec<(&'static str, String)> {
    let mut out = alone(given);
    for (_, listeners) in out.iter_mut().filter(|(key, _)| *key == "listeners") {
        *listeners = listeners
            .replace(&format!(",{CONTROLLER}://:"), &format!(",{CONTROLLER}://localhost:"));
    }
    out
}

/// The settings that make broker and controller of a node without roles, in a cluster of its own. They
/// take the place of what was given.
pub(super) fn alone(given: &BTreeMap<&str, &str>) -> Vec<(&'static str, String)> {
    let text = |key| text(given, key);
    let mut out = vec![("process.roles", "broker,controller".to_owned())];
    let id = text("node.id").or_else(|| text("broker.id")).and_then(|id| id.parse::<u32>().ok());
    if id.is_none() && given.contains_key("broker.id") {
        out.push(("broker.id", "1".to_owned()));
    }
    let id = id.unwrap_or(1);
    if text("node.id").is_none() {
        out.push(("node.id", id.to_string()));
    }
    let names = text("controller.listener.names").map(split_list).unwrap_or_default();
    let name =
        names.first().map_or_else(|| CONTROLLER.to_owned(), |name| name.to_ascii_uppercase());
    let mut listeners = text("listeners").map(split_list).unwrap_or_default();
    if listeners.is_empty() {
        listeners = text("advertised.listeners").map(anywhere).unwrap_or_default();
    }
    if listeners.is_empty() {
        listeners.push("PLAINTEXT://:9092".to_owned());
    }
    let parts = |l: &String| {
        let (name, address) = l.split_once("://")?;
        let (host, port) = endpoint::parse_host_port(address).ok()?;
        Some((name.to_ascii_uppercase(), host, port))
    };
    let bound: Vec<_> = listeners.iter().filter_map(parts).collect();
    let own = bound.iter().find(|(bound, ..)| *bound == name);
    let (host, port) = match own {
        Some((_, host, port)) if !host.is_empty() && host != "0.0.0.0" => (host.as_str(), *port),
        Some((.., port)) => ("localhost", *port),
        None => {
            let free = |port: &u16| bound.iter().all(|(.., taken)| taken != port);
            ("localhost", (9093..).find(free).unwrap_or(9093))
        }
    };
    if own.is_none() {
        listeners.push(format!("{name}://:{port}"));
    }
    out.push(("listeners", listeners.join(",")));
    // Kafka's default map has no controller listener beside one with SSL or SASL.
    let protocols = bound.iter().filter_map(|(name, ..)| SecurityProtocol::from_name(name));
    let default = protocols
        .clone()
        .any(|p| p != SecurityProtocol::Plaintext)
        .then(|| protocols.map(|p| format!("{0}:{0}", p.name())).collect::<Vec<_>>().join(","));
    if let Some(map) = text("listener.security.protocol.map").or(default.as_deref())
        && !split_list(&map.to_ascii_uppercase()).iter().any(|e| e.starts_with(&format!("{name}:")))
    {
        out.push(("listener.security.protocol.map", format!("{map},{name}:PLAINTEXT")));
    }
    if names.is_empty() {
        out.push(("controller.listener.names", name));
    }
    out.push(("controller.quorum.voters", format!("{id}@{host}:{port}")));
    out
}

/// The `advertised` listeners, bound on every interface.
pub(super) fn anywhere(advertised: &str) -> Vec<String> {
    let one = |listener: &String| {
        let (name, address) = listener.split_once("://")?;
        Some(format!("{name}://:{}", address.rsplit_once(':')?.1))
    };
    split_list(advertised).iter().filter_map(one).collect()
}

#[cfg(test)]
mod tests {
    use crate::config::{ServerConfig, Sources};

    /// The lines that are printed for `text` make it a file that loads.
    fn works(text: &str) -> ServerConfig {
        let load = |text: &str| {
            let sources = Sources { path: "server.properties", text, ..Sources::default() };
            ServerConfig::load(&sources).map(|(config, _)| config).map_err(|e| e.to_string())
        };
        let error = load(text).unwrap_err();
        assert!(
            error.starts_with("server.properties is a ZooKeeper-mode configuration"),
            "{error}"
        );
        let lines = error.lines().filter(|l| !l.contains(' ')).collect::<Vec<_>>().join("\n");
        assert!(lines.starts_with("process.roles="), "{error}");
        load(&format!("{text}\n{lines}")).unwrap_or_else(|e| panic!("{lines}: {e}"))
    }

    #[test]
    fn only_a_new_migration_controller_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let given = [
            ("zookeeper.metadata.migration.enable", "true"),
            ("process.roles", "controller"),
            ("log.dirs", directory.path().to_str().unwrap()),
        ];
        let problem = || super::migration(&given.into(), &crate::os::OsFs);
        assert!(problem().unwrap().contains("vltava takeover plan"));
        std::fs::create_dir(directory.path().join("__cluster_metadata-0")).unwrap();
        assert_eq!(problem(), None);
    }

    #[test]
    fn the_printed_lines_leave_no_replication_that_one_node_cannot_give() {
        let config = works("broker.id=0\ndefault.replication.factor=3\nmin.insync.replicas=2");
        for key in super::REPLICA_COUNTS {
            assert!(config.layers.given(key).is_none_or(|(value, _)| value == "1"), "{key}");
        }
    }

    #[test]
    fn the_printed_lines_make_it_a_file_that_loads() {
        let config = works("broker.id=0\nlog.dirs=/tmp/a\nzookeeper.connect=localhost:2181\n");
        assert_eq!(config.node_id.0, 0);
        assert_eq!(config.listener("CONTROLLER").unwrap().endpoint.host, "localhost");
        let config = works(
            "broker.id=-1\nzookeeper.connect=a:2181/kafka\nlisteners=IN://:9093,OUT://:9092\n\
             inter.broker.listener.name=IN\nadvertised.listeners=IN://a:9093,OUT://b:9092\n\
             listener.security.protocol.map=IN:PLAINTEXT,OUT:PLAINTEXT\n",
        );
        assert_eq!((config.node_id.0, config.listeners.len()), (1, 3));
        works("zookeeper.connect=localhost:2181\n");
        works("broker.id=4");
        works(
            "broker.id=4\nadvertised.listeners=OUT://me:9093\ninter.broker.listener.name=OUT\n\
               listener.security.protocol.map=OUT:PLAINTEXT",
        );
    }
}
