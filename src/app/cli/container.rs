//! `vltava container`: what an image starts. Configures the node by variables and mounted files as
//! Kafka's images do, formats its directories at the first start, and runs it in this process.
//! `--check` queries the health of this container's node.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    process::ExitCode,
    thread,
    time::Duration,
};

use vltava_client::files::host_sources;

use super::{
    container_controller,
    container_node::{self, Invocation, Start},
    container_user, kubernetes, server, start_check, storage, strimzi, takeover,
};
use crate::{
    config::{
        ServerConfig, Sources, Warning,
        load::{
            self,
            container::{self, Container, InitialTopic},
            properties,
        },
    },
    os::OsFs,
    telemetry,
    tools::{
        args::{environment, read_lossy},
        health_check,
        output::fail,
        server_file,
    },
};

/// Where the system says what is mounted.
const MOUNTS: &str = "/proc/self/mountinfo";
const MOUNTS_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The image's sample. wurstmeister's image reads a file that is mounted in its place.
const SAMPLE: &str = "/opt/kafka/config/server.properties";
/// How often the creation of a topic is tried while brokers are missing, and the pause between.
const TOPIC_ATTEMPTS: u32 = 1200;
const TOPIC_RETRY: Duration = Duration::from_millis(500);

/// Start a node configured by the container's environment variables; see docs/container.md.
#[derive(Debug, clap::Parser)]
pub(super) struct Arguments {
    /// Check the health of the node in this container, and exit with 0 if it is healthy. After
    /// --strimzi: only check that its configuration lets it start.
    #[arg(long)]
    check: bool,
    /// Write the configuration as a properties file, and start nothing.
    #[arg(long, value_name = "FILE", exclusive = true)]
    write_config: Option<String>,
    /// Start with the changes made to FILE since --write-config wrote it.
    #[arg(long, value_name = "FILE", exclusive = true)]
    edited_config: Option<String>,
    /// Start the node of a pod of Strimzi's operator; see docs/strimzi.md.
    #[arg(long)]
    strimzi: bool,
}

/// What the arguments request.
pub(super) enum Action<'a> {
    /// With the file of `--edited-config`.
    Start(Option<&'a str>),
    Check,
    Write(&'a str),
    Strimzi,
    CheckStrimzi,
}

impl Arguments {
    pub(super) fn action(&self) -> Action<'_> {
        match (self.write_config.as_deref(), self.strimzi, self.check) {
            (Some(file), ..) => Action::Write(file),
            (None, true, true) => Action::CheckStrimzi,
            (None, true, false) => Action::Strimzi,
            (None, false, true) => Action::Check,
            (None, false, false) => Action::Start(self.edited_config.as_deref()),
        }
    }
}

/// Runs the command; returns when the node has stopped.
pub(super) fn run(arguments: Arguments) -> ExitCode {
    let outcome = match arguments.action() {
        Action::Start(edited) => with_config(edited, start),
        Action::Check => check().map(|()| ExitCode::SUCCESS),
        Action::Write(file) => with_sources(|sources| write(sources, file))
            .inspect_err(|_| container_user::retry_as_volume_user()),
        Action::Strimzi => strimzi::start(),
        Action::CheckStrimzi => strimzi::check().map(|()| ExitCode::SUCCESS),
    };
    outcome.unwrap_or_else(|e| fail(&e))
}

fn with_config<T>(
    edited: Option<&str>,
    then: impl FnOnce(&Sources<'_>, ServerConfig, Vec<Warning>) -> Result<T, String>,
) -> Result<T, String> {
    let loaded = with_variables(environment(), edited, |sources| {
        let (config, warnings) = kubernetes::with_retries(sources, load)?;
        Ok(then(sources, config, warnings))
    });
    loaded.inspect_err(|_| container_user::retry_as_volume_user())?
}

fn check() -> Result<(), String> {
    let Some(Invocation { start, environment, directory }) = container_node::find() else {
        return with_config(None, |_, config, _| health_check::probe(&config));
    };
    // The node's paths may be relative.
    std::env::set_current_dir(&directory).map_err(|e| format!("{}: {e}", directory.display()))?;
    let (config, _) = match start {
        Start::Container(edited) => with_variables(environment, edited.as_deref(), load)?,
        Start::Server(started) => load(&Sources {
            path: &started.file.display().to_string(),
            text: &read_config(&started.file)?,
            environment,
            overrides: started.overrides(),
            ..host_sources()
        })?,
    };
    health_check::probe(&config)
}

fn read_config(path: impl AsRef<Path>) -> Result<String, String> {
    read_lossy(path.as_ref(), server_file::CONFIG_BYTES_MAX)
}

/// The copy of a generated file, by which later edits are recognized.
fn original_of(file: &str) -> String {
    format!("{file}.generated")
}

fn write(sources: &Sources<'_>, file: &str) -> Result<ExitCode, String> {
    let mut keys = load::raw(sources, false).map_err(|e| e.to_string())?;
    // With the settings of a single KRaft node, `kafka-server-start` would run the file without
    // checking that ZooKeeper has no other broker. Problems are left to the start, since edits of
    // the file may solve them.
    if container::zookeeper_address(&keys).is_none()
        && let Ok(loaded) = load::load(sources)
    {
        for (key, setting) in loaded.settings.iter().filter(|(key, _)| *key != "broker.id") {
            keys.entry(key.to_owned()).or_insert_with(|| setting.value.clone());
        }
    }
    let text: String =
        keys.iter().map(|(key, value)| properties::line(key, value) + "\n").collect();
    let create = |path: &str| -> io::Result<()> {
        // It has passwords. The group is the one that user 1001 shares.
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o640);
        options.open(path)?.write_all(text.as_bytes())
    };
    for path in [file, &original_of(file)] {
        create(path).map_err(|e| format!("cannot write {path}: {e}"))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The lines of Apache Kafka's log that Testcontainers and start scripts wait for.
pub(super) fn ready_lines(config: &ServerConfig, is_for_zookeeper: bool) -> Vec<String> {
    let id = config.node_id;
    let running =
        format!("[BrokerLifecycleManager id={id}] Transitioning from RECOVERY to RUNNING");
    let lines = [
        config.roles.broker.then_some(running),
        is_for_zookeeper
            .then(|| format!("[KafkaServer id={id}] started (kafka.server.KafkaServer)")),
        Some(format!("[KafkaRaftServer nodeId={id}] Kafka Server started")),
    ];
    lines.into_iter().flatten().collect()
}

fn create_topics(config: &ServerConfig, mut topics: Vec<InitialTopic>) {
    for _ in 0..TOPIC_ATTEMPTS {
        topics.retain(|topic| match health_check::create_topic(config, topic) {
            Ok(exists) => !exists,
            Err(e) => {
                tracing::error!("Failed to create topic {}: {e}", topic.name);
                false
            }
        });
        if topics.is_empty() {
            return;
        }
        thread::sleep(TOPIC_RETRY);
    }
    for InitialTopic { name, replicas, .. } in topics {
        tracing::error!("Failed to create topic {name}: fewer than {replicas} brokers are active");
    }
}

/// Where something is mounted, as far as this process can see it.
fn mounts() -> Vec<PathBuf> {
    let text = read_lossy(Path::new(MOUNTS), MOUNTS_BYTES_MAX).unwrap_or_default();
    let points = text.lines().filter_map(|line| line.split(' ').nth(4));
    points.map(|point| PathBuf::from(point.replace("\\040", " "))).collect()
}

/// Loads a configuration, with the names of variables in its errors.
pub(super) fn load(sources: &Sources<'_>) -> Result<(ServerConfig, Vec<Warning>), String> {
    ServerConfig::load(sources).map_err(|mut problems| {
        problems.0.iter_mut().for_each(container::explain);
        problems.to_string()
    })
}

/// Hands what configures this container to `then`.
pub(super) fn with_sources<T>(
    then: impl FnOnce(&Sources<'_>) -> Result<T, String>,
) -> Result<T, String> {
    with_variables(environment(), None, then)
}

fn with_variables<T>(
    environment: Vec<(String, String)>,
    edited: Option<&str>,
    then: impl FnOnce(&Sources<'_>) -> Result<T, String>,
) -> Result<T, String> {
    let mounts = mounts();
    let is_replaced =
        container_node::is_in_image() && mounts.iter().any(|m| m == Path::new(SAMPLE));
    let path = container::mounted_file(&OsFs)?.or_else(|| is_replaced.then_some(SAMPLE));
    let edits = |file: &str| {
        let original = original_of(file);
        let exists = fs::exists(&original).map_err(|e| format!("{original}: {e}"))?;
        let generated = if exists { read_config(original)? } else { String::new() };
        container::edits(file, &generated, &read_config(file)?)
    };

    let text = path.map(read_config).transpose()?.unwrap_or_default();
    let environment = container::expand_files(environment, &OsFs)?;
    crate::net::resolver::configure(&environment);
    then(&Sources {
        path: path.unwrap_or_default(),
        text: &text,
        environment,
        overrides: edited.map(edits).transpose()?.unwrap_or_default(),
        container: Some(Container { mounts: &mounts }),
        ..host_sources()
    })
}

fn start(
    sources: &Sources<'_>,
    config: ServerConfig,
    mut warnings: Vec<Warning>,
) -> Result<ExitCode, String> {
    container_user::ensure_writable(&config)?;
    let config = match container_controller::secured(sources, &config) {
        Some(secured) => {
            let outdated = config.host_admission_warning();
            warnings.retain(|warning| Some(warning) != outdated.as_ref());
            load(&secured)?.0
        }
        None => config,
    };
    start_check::check_files(&config)?;
    let topics = container::initial_topics(sources)?;
    // Before formatting, which would hide a volume that is not mounted.
    if container::wants_takeover(sources)? {
        takeover::at_start(sources)?;
    }
    let formatting = container::formatting(sources, &config, &start_check::ensemble(&config))?;
    telemetry::init(&config.logging).map_err(|e| e.to_string())?;
    for line in container::account(&config.layers.fixed) {
        tracing::info!("{line}");
    }
    let claim = takeover::Claim::acquire(sources, &config)?;
    if let Some(formatting) = formatting {
        let id = &formatting.cluster_id;
        if formatting.by_default {
            let text = format!(
                "no cluster id is set; using the default of the Apache Kafka image, {id}. Set \
                 CLUSTER_ID to distinguish this cluster from others"
            );
            warnings.push(text.into());
        }
        storage::format_for(&config, id, &formatting.words)?;
    }
    start_check::check_directories(&config, Path::new(sources.path)).map_err(|e| {
        match takeover::is_due(&config) {
            true => format!(
                "{e}\nin a container: set VLTAVA_TAKEOVER=true, or run vltava takeover without -c"
            ),
            false => e,
        }
    })?;
    let unsaved = container::without_volume(&config, sources.container.unwrap_or_default());
    warnings.extend(unsaved.into_iter().map(Warning::from));
    let keys = load::raw(sources, false).map_err(|e| e.to_string())?;
    let lines = ready_lines(&config, container::zookeeper_address(&keys).is_some());
    let creator = (config.roles.broker && !topics.is_empty()).then(|| config.clone());
    let ready = || {
        lines.iter().for_each(|line| tracing::info!("{line}"));
        if let Some(config) = creator
            && let Err(e) = thread::Builder::new().spawn(move || create_topics(&config, topics))
        {
            tracing::error!("Failed to create the initial topics: {e}");
        }
    };
    let serve = || server::serve(config, &warnings, None, ready);
    match claim {
        Some(claim) => claim.hold_during(serve),
        None => Ok(serve()),
    }
}
