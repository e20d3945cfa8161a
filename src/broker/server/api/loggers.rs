//! Levels of logs while the node runs, under the names that Kafka's loggers have
//! (`RuntimeLoggerManager`, KIP-412). They hold until the node ends.

use std::collections::BTreeSet;

use tracing::level_filters::LevelFilter;

use super::preprocess::{Change, DELETE, SET};
use crate::{
    base::{ErrorCode, NodeId},
    config::{ConfigSource, describe::ConfigEntry},
    server::forward::Failure,
    telemetry,
};

const ROOT: &str = "root";
/// `LogLevelConfig`, sorted. What Kafka calls fatal is an error here.
const LEVELS: [(&str, LevelFilter); 6] = [
    ("DEBUG", LevelFilter::DEBUG),
    ("ERROR", LevelFilter::ERROR),
    ("FATAL", LevelFilter::ERROR),
    ("INFO", LevelFilter::INFO),
    ("TRACE", LevelFilter::TRACE),
    ("WARN", LevelFilter::WARN),
];

/// Kafka's loggers and the modules and files whose lines they stand for; the first gives the level.
/// Where a logger lies in a package that is listed too, it names less than that.
const LOGGERS: &[(&str, &[&str])] = &[
    (ROOT, &["vltava"]),
    ("kafka", &["vltava"]),
    ("kafka.authorizer.logger", &["vltava::server::guard", "vltava::security"]),
    ("kafka.cluster.Partition", &["vltava::replica::partition", "vltava::replica::isr_driver"]),
    ("kafka.controller", &["vltava::controller"]),
    ("kafka.controller.KafkaController", &["vltava::controller"]),
    ("kafka.coordinator.group", &GROUPS),
    ("kafka.coordinator.group.GroupCoordinator", &GROUPS),
    ("kafka.coordinator.group.GroupMetadataManager", &GROUPS),
    ("kafka.coordinator.transaction", &TRANSACTIONS),
    ("kafka.coordinator.transaction.TransactionCoordinator", &TRANSACTIONS),
    (
        "kafka.coordinator.transaction.TransactionMarkerChannelManager",
        &["vltava::coordinator::transaction::markers_driver"],
    ),
    ("kafka.coordinator.transaction.TransactionStateManager", &TRANSACTIONS),
    ("kafka.log", &["vltava::log"]),
    ("kafka.log.LogCleaner", &CLEANER),
    ("kafka.log.LogManager", &["vltava::log", "vltava::replica::maintenance_driver"]),
    ("kafka.log.UnifiedLog", &["vltava::log"]),
    ("kafka.network", &["vltava::net"]),
    ("kafka.network.Processor", &["vltava::net::conn"]),
    ("kafka.network.RequestChannel$", &[telemetry::REQUESTS]),
    ("kafka.network.SocketServer", &["vltava::net"]),
    ("kafka.raft", &["vltava::quorum"]),
    ("kafka.raft.KafkaRaftManager", &["vltava::quorum"]),
    ("kafka.request.logger", &[telemetry::REQUESTS]),
    ("kafka.server", &["vltava::server", "vltava::node", "vltava::replica"]),
    ("kafka.server.AddPartitionsToTxnManager", &["vltava::server::txn_verifier"]),
    ("kafka.server.BrokerLifecycleManager", &["vltava::controller::drivers::lifecycle_driver"]),
    ("kafka.server.BrokerServer", &["vltava::node"]),
    ("kafka.server.ControllerApis", &["vltava::server"]),
    ("kafka.server.ControllerServer", &["vltava::node"]),
    ("kafka.server.KafkaApis", &["vltava::server"]),
    ("kafka.server.KafkaRaftServer", &["vltava::node"]),
    ("kafka.server.ReplicaAlterLogDirsThread", &["vltava::replica::dirs::moves_driver"]),
    ("kafka.server.ReplicaFetcherManager", &["vltava::replica::fetcher::fetch_driver"]),
    ("kafka.server.ReplicaFetcherThread", &["vltava::replica::fetcher::fetcher_driver"]),
    ("kafka.server.ReplicaManager", &["vltava::replica"]),
    ("kafka.server.metadata.BrokerMetadataPublisher", &["vltava::node::publish"]),
    ("kafka.server.share.SharePartition", &["vltava::share"]),
    ("kafka.server.share.SharePartitionManager", &["vltava::share"]),
    ("org.apache.kafka", &["vltava"]),
    ("org.apache.kafka.clients.NetworkClient", &["vltava::net::peer"]),
    ("org.apache.kafka.controller", &["vltava::controller"]),
    ("org.apache.kafka.controller.QuorumController", &["vltava::controller"]),
    ("org.apache.kafka.controller.ReplicationControlManager", &["vltava::controller"]),
    ("org.apache.kafka.coordinator.common.runtime", &["vltava::coordinator::runtime"]),
    ("org.apache.kafka.coordinator.group", &GROUPS),
    ("org.apache.kafka.coordinator.group.GroupCoordinatorService", &GROUPS),
    ("org.apache.kafka.coordinator.share", &["vltava::coordinator::share_state"]),
    ("org.apache.kafka.coordinator.transaction", &TRANSACTIONS),
    ("org.apache.kafka.image", &["vltava::metadata", "vltava::node::publish"]),
    ("org.apache.kafka.metadata", &["vltava::metadata"]),
    ("org.apache.kafka.raft", &["vltava::quorum"]),
    ("org.apache.kafka.raft.KafkaRaftClient", &["vltava::quorum"]),
    ("org.apache.kafka.storage.internals.log", &["vltava::log"]),
    ("org.apache.kafka.storage.internals.log.Cleaner", &CLEANER),
    ("org.apache.kafka.storage.internals.log.LogCleaner", &CLEANER),
    ("org.apache.kafka.storage.internals.log.LogManager", &["vltava::log"]),
    ("org.apache.kafka.storage.internals.log.UnifiedLog", &["vltava::log"]),
    ("state.change.logger", &["vltava::replica::publish", "vltava::node::publish"]),
];
const CLEANER: [&str; 2] = ["vltava::replica::cleaner_driver", "vltava::log::clean"];
const GROUPS: [&str; 2] = ["vltava::coordinator::group", "vltava::coordinator::runtime"];
const TRANSACTIONS: [&str; 1] = ["vltava::coordinator::transaction"];

fn refuse(text: impl Into<String>) -> Failure {
    Failure::new(ErrorCode::InvalidRequest, text.into())
}

fn targets(logger: &str) -> Option<&'static [&'static str]> {
    LOGGERS.iter().find(|(name, _)| *name == logger).map(|(_, targets)| *targets)
}

/// All loggers with their levels.
///
/// # Errors
/// `InvalidRequest`: they are another node's.
pub(super) fn describe(me: NodeId, name: &str) -> Result<Vec<ConfigEntry>, Failure> {
    if name.is_empty() {
        return Err(refuse("Broker id must not be empty"));
    }
    match name.parse::<i32>() {
        Err(_) => Err(refuse(format!("Broker id must be an integer, but it is: {name}"))),
        Ok(id) if id != me.0 => {
            Err(refuse(format!("Unexpected broker id, expected {me} but received {name}")))
        }
        Ok(_) => Ok(LOGGERS.iter().map(|(name, targets)| entry(name, targets)).collect()),
    }
}

fn entry(name: &str, targets: &[&str]) -> ConfigEntry {
    let level = targets.first().map_or(LevelFilter::OFF, |target| telemetry::level_of(target));
    ConfigEntry {
        name: name.to_owned(),
        value: Some(level.to_string().to_ascii_uppercase()),
        read_only: false,
        source: ConfigSource::BrokerLogger,
        sensitive: false,
        synonyms: Vec::new(),
        kind: 0,
        documentation: None,
    }
}

/// Changes levels, all or none of them; none if `validate_only`.
///
/// # Errors
/// `InvalidRequest`, `InvalidConfig`, in Kafka's words.
pub(super) fn alter(
    me: NodeId,
    name: &str,
    changes: &[Change<'_>],
    validate_only: bool,
) -> Result<(), Failure> {
    let checked = check(me, name, changes)?;
    if !validate_only {
        for ((logger, ..), (targets, level)) in changes.iter().zip(checked) {
            match level {
                Some(level) => tracing::warn!("Set the log level of {logger} to {level}"),
                None => tracing::warn!("Reset the log level of {logger}"),
            }
            telemetry::change_level(logger, targets, level);
        }
    }
    Ok(())
}

/// What each change amounts to: which lines, and their level; none takes it back.
type Checked = (&'static [&'static str], Option<LevelFilter>);

fn check(me: NodeId, name: &str, changes: &[Change<'_>]) -> Result<Vec<Checked>, Failure> {
    let keys: BTreeSet<&str> = changes.iter().map(|(key, ..)| *key).collect();
    if keys.len() < changes.len() {
        return Err(refuse("Error due to duplicate config keys"));
    }
    let nulls = changes.iter().filter(|(_, op, value)| *op != DELETE && value.is_none());
    let nulls: Vec<&str> = nulls.map(|(key, ..)| *key).collect();
    if !nulls.is_empty() {
        return Err(refuse(format!("Null value not supported for : {}", nulls.join(", "))));
    }
    match name.parse::<i32>() {
        Err(_) => return Err(refuse(format!("Node id must be an integer, but it is: {name}"))),
        Ok(id) if id != me.0 => {
            return Err(refuse(format!("Unexpected node id. Expected {me}, but received {id}")));
        }
        Ok(_) => {}
    }
    changes.iter().map(check_one).collect()
}

fn check_one((logger, operation, value): &Change<'_>) -> Result<Checked, Failure> {
    let operation = match *operation {
        SET | DELETE => *operation,
        2 => return Err(not_for_loggers("APPEND operation")),
        3 => return Err(not_for_loggers("SUBTRACT operation")),
        other => return Err(not_for_loggers(&format!("Unknown operation type {other}"))),
    };
    let invalid = |text| Failure::new(ErrorCode::InvalidConfig, text);
    let targets =
        targets(logger).ok_or_else(|| invalid(format!("Logger {logger} does not exist!")))?;
    if operation == DELETE {
        if *logger == ROOT {
            return Err(refuse("Removing the log level of the root logger is not allowed"));
        }
        return Ok((targets, None));
    }
    let value = value.unwrap_or_default();
    match LEVELS.iter().find(|(name, _)| *name == value) {
        Some((_, level)) => Ok((targets, Some(*level))),
        None => Err(invalid(format!(
            "Cannot set the log level of {logger} to {value} as it is not a supported log level. \
             Valid log levels are {}",
            LEVELS.map(|(name, _)| name).join(", ")
        ))),
    }
}

fn not_for_loggers(what: &str) -> Failure {
    refuse(format!("{what} is not allowed for the BROKER_LOGGER resource"))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{base::ports::Fs as _, os::OsFs};

    #[test]
    fn loggers_stand_for_files_that_there_are() {
        let exists = |path: String| {
            let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
            let crates = ["app", "core", "transport", "cluster", "broker"];
            crates.iter().any(|name| OsFs.stat(&src.join(name).join(&path)).unwrap().is_some())
        };
        for (logger, targets) in LOGGERS {
            assert!(!targets.is_empty(), "{logger}");
            for target in targets.iter().filter(|t| **t != telemetry::REQUESTS) {
                let path = target.replace("::", "/").replacen("vltava", ".", 1);
                assert!(exists(path.clone()) || exists(path + ".rs"), "{logger}: {target}");
            }
        }
        assert!(LOGGERS.iter().skip(1).is_sorted_by_key(|(name, _)| name));
    }

    #[test]
    fn what_is_wrong_is_said_in_kafkas_words() {
        const LOGGER: &str = "kafka.server.ReplicaManager";
        let change = |change| check(NodeId(1), "1", &[change]).map_err(|f| (f.code, f.message));
        let debug = &["vltava::replica"][..];
        assert_eq!(
            change((LOGGER, SET, Some("DEBUG"))),
            Ok(vec![(debug, Some(LevelFilter::DEBUG))])
        );
        assert_eq!(change((LOGGER, DELETE, None)), Ok(vec![(debug, None)]));
        for (wrong, code, text) in [
            (
                ("kafka.server.Nothing", SET, Some("INFO")),
                ErrorCode::InvalidConfig,
                "does not exist!",
            ),
            (("kafka.server.Nothing", DELETE, None), ErrorCode::InvalidConfig, "does not exist!"),
            (
                (LOGGER, SET, Some("debug")),
                ErrorCode::InvalidConfig,
                "DEBUG, ERROR, FATAL, INFO, TRACE",
            ),
            ((LOGGER, SET, None), ErrorCode::InvalidRequest, "Null value not supported"),
            ((ROOT, DELETE, None), ErrorCode::InvalidRequest, "Removing the log level of the root"),
            (
                (LOGGER, 2, Some("INFO")),
                ErrorCode::InvalidRequest,
                "APPEND operation is not allowed",
            ),
        ] {
            let no = change(wrong).unwrap_err();
            assert!(no.0 == code && no.1.as_deref().unwrap().contains(text), "{no:?}");
        }
        let info = [(LOGGER, SET, Some("INFO"))];
        let of = |name: &str| check(NodeId(1), name, &info).unwrap_err().message.unwrap();
        assert_eq!(of("2"), "Unexpected node id. Expected 1, but received 2");
        assert_eq!(of(""), "Node id must be an integer, but it is: ");
    }
}
