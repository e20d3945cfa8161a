//! `vltava container --strimzi`: the start of a node in a pod of Strimzi's operator.
//!
//! The operator mounts the node's file, and compares DescribeConfigs with it at each reconciliation. So
//! nothing here adds or changes one of Kafka's keys. Strimzi's own script deletes `quorum-state`, and
//! a metadata log on another volume; this start deletes nothing.

mod fields;
mod kafka;

use std::{collections::BTreeMap, path::Path, process::ExitCode, sync::Arc};

use vltava_client::files::host_sources;

use super::{container_user, kubernetes, server, start_check, storage};
use crate::{
    config::{
        Problems, SecurityProtocol, ServerConfig, Sources, Warning, load,
        meta_properties::METADATA_LOG,
    },
    http::strimzi::Agent,
    node::identity::holds_stray_metadata,
    os::OsFs,
    quorum::{self, QuorumError},
    security::tls::Server,
    takeover, telemetry,
    tools::{
        args::{environment, read_lossy, read_text},
        output::note,
        server_file::CONFIG_BYTES_MAX,
    },
};

/// Where the operator mounts the node's ConfigMap.
const DIRECTORY: &str = "/opt/kafka/custom-config";

/// All keys of the node's file and environment, with their placeholders.
type Keys = BTreeMap<String, String>;

/// Returns when the node has stopped.
pub(super) fn start() -> Result<ExitCode, String> {
    with_sources(|sources, keys| {
        kafka::start_if_its_node(keys, sources.text)?;

        let (config, warnings) =
            kubernetes::with_retries(sources, |sources| configure(sources, keys))?;
        container_user::ensure_writable(&config)?;
        start_check::check_files(&config)?;
        let agent = agent(&config, sources, keys)?;
        prepare_directories(&config)?;
        start_check::check_directories(&config, Path::new(sources.path))?;

        telemetry::init(&config.logging).map_err(|e| e.to_string())?;
        Ok(server::serve(config, &warnings, Some(agent), || ()))
    })
}

/// Fails if the configuration would stop a start. It does not look at the directories.
pub(super) fn check() -> Result<(), String> {
    with_sources(|sources, keys| {
        let (config, warnings) = configure(sources, keys)?;
        warnings.iter().for_each(|warning| note(&warning.to_string()));
        start_check::check_files(&config)
    })
}

fn with_sources<T>(
    then: impl FnOnce(&Sources<'_>, &Keys) -> Result<T, String>,
) -> Result<T, String> {
    let path = format!("{DIRECTORY}/server.config");
    let text = read_lossy(Path::new(&path), CONFIG_BYTES_MAX)?;
    let mut environment = environment();
    // The operator always sets it, so its warning would name nothing to fix.
    environment.retain(|(name, _)| name != "KAFKA_HEAP_OPTS");

    let sources = Sources {
        path: &path,
        text: &text,
        environment,
        overrides: vec!["vltava.quorum.fixed.voters=true".to_owned()],
        ..host_sources()
    };
    then(&sources, &load::raw(&sources, false).map_err(fields::explain)?)
}

fn configure(sources: &Sources<'_>, keys: &Keys) -> Result<(ServerConfig, Vec<Warning>), String> {
    let mut problems = fields::required_classes(keys);

    match ServerConfig::load(sources) {
        Ok((config, warnings)) => {
            problems.extend(config.not_built_yet());
            problems.extend(fields::overridden(&config));
            problems.extend(fields::reserved_ports(&config));
            if problems.is_empty() {
                return Ok((config, fields::warnings(warnings, keys, &sources.environment)));
            }
        }
        Err(Problems(others)) => problems.extend(others),
    }
    Err(fields::explain(Problems(problems)))
}

fn agent(config: &ServerConfig, sources: &Sources<'_>, keys: &Keys) -> Result<Agent, String> {
    // Strimzi's agent has the certificate, the CA and the client authentication of that listener.
    let open = |tls| Server::open("broker-state", SecurityProtocol::Ssl, tls, &OsFs);
    let tls = config.controller_tls.as_deref().map(open).transpose().map_err(|e| e.to_string())?;

    let has_exporter = fields::is_true(&sources.environment, "KAFKA_JMX_EXPORTER_ENABLED");
    let has_reporter = keys.contains_key("prometheus.metrics.reporter.listener");
    Ok(Agent { tls: tls.map(Arc::new), has_metrics: has_exporter || has_reporter })
}

/// Formats new volumes, unless the others belong to another server or cluster.
fn prepare_directories(config: &ServerConfig) -> Result<(), String> {
    if let Err(QuorumError::Foreign(file)) = takeover::has_metadata(&OsFs, config) {
        return Err(format!(
            "{} was written by Apache Kafka, and a change of the image does not move a cluster. \
             Nothing was changed. Set spec.kafka.image back to what it was, which restores this \
             node, and then follow \"Move an existing cluster\" in docs/strimzi.md",
            file.display()
        ));
    }

    let mut others = config.log_dirs.iter().filter(|dir| **dir != config.metadata_log_dir);
    if let Some(dir) = others.find(|dir| holds_stray_metadata(&OsFs, config, dir)) {
        if quorum::has_metadata(&OsFs, &config.metadata_log_dir).map_err(|e| e.to_string())? {
            return Err(format!(
                "both {} and {} have a metadata log. Nothing was changed. That of a volume which \
                 was out of the node pool is outdated: set `kraftMetadata: shared` on the other \
                 volume, run `vltava-hold on` in this pod, move the outdated {METADATA_LOG} to \
                 the root of its volume, and run `vltava-hold off`",
                dir.display(),
                config.metadata_log_dir.display()
            ));
        }
        return Err(format!(
            "the metadata log is in {}, but the node pool now selects {} for it. Nothing was \
             changed. In the KafkaNodePool's spec.storage, set `kraftMetadata: shared` on the \
             volume that has the log, and on no other",
            dir.display(),
            config.metadata_log_dir.display()
        ));
    }

    let read = |name| read_text(&Path::new(DIRECTORY).join(name), CONFIG_BYTES_MAX);
    let cluster_id = read("cluster.id")?;
    let ensemble = start_check::ensemble(config);
    ensemble.verify(Some(cluster_id.trim()), Some(config.node_id)).map_err(|e| {
        format!(
            "{e}\nNothing was changed. If these volumes are of an earlier Kafka resource, set \
             status.clusterId to their id, as Strimzi's guide to recovery from volumes describes"
        )
    })?;
    if ensemble.unformatted().is_empty() {
        return Ok(());
    }

    let release = format!("--release-version={}", read("metadata.version")?.trim());
    storage::format_for(config, cluster_id.trim(), &[release, "--ignore-formatted".to_owned()])
}
