//! The start of a node, step by step, and its end: directories → quorum → image → logs → broker →
//! listeners; then signals; then all of it in reverse (`KafkaRaftServer.scala`).

use std::{path::PathBuf, sync::Arc, time::Duration};

use crate::{
    base::{
        NodeId, Uuid,
        ports::{Clock, Entropy, Fs},
    },
    config::{ServerConfig, Warning, meta_properties::IdentityError},
    controller::{
        ControllerClient, ControllerDriver, ControllerRegistration, ControllerSettings, Core,
        Policy, Settings as CoreSettings, TopicDefaults, await_older_controller, service_driver,
    },
    http::strimzi::Agent,
    log::LogDir,
    log::LogError,
    metadata::{Endpoint, Position, Record, VersionRange, defaults, features, loader::image_of},
    metrics::Subject,
    net::{Listener, ListenerConfig, ListenerHandle, NetError},
    node::{
        broker::{self, RunningBroker},
        buffering, certificates,
        identity::{self, Directories},
        issuers_driver,
        schema::Schema,
        shutdown,
        signals::{Signals, controller_failure},
        sockets, watchers, witness_driver,
    },
    os::{OsClock, OsEntropy, OsFs, limits, process},
    quorum::{
        Address, ControllerListener, DynamicVoters, Gate, LogPolicy, MetadataSource, Observer,
        ObserverSettings, Quorum, QuorumError, QuorumSettings, QuorumTimeouts, Voter, serve,
    },
    sched::{
        memory::{self, Plan},
        threads::{self, Runtimes},
    },
    security::tls::{Certificates, TlsError},
    server::{
        Controller,
        integrity::MetadataScrubber,
        issuers::Issuers,
        members::{Members, registered},
    },
    takeover::join::{Joined, check_disks},
};

/// Why a node does not start, or ends by itself.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NodeError {
    /// The directories are not formatted, or contradict the configuration.
    #[error(transparent)]
    Identity(IdentityError),
    /// The metadata of a cluster is gone, whose partitions are here.
    #[error(
        "{} has no metadata, nor does any other controller, but the log directories contain \
         {partitions} partitions. Nothing was changed. Restore that directory from a backup, or \
         run `vltava recover`; to start an empty cluster, move the partition directories away",
        log.display()
    )]
    NoMetadata {
        /// The directory of the metadata log.
        log: PathBuf,
        /// How many there are.
        partitions: usize,
    },
    /// No log directory can be used.
    #[error("no log directory is usable: see the errors above")]
    NoUsableDir,
    /// A directory or log failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The quorum member did not start.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// TLS cannot be spoken as it is configured.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Kerberos tickets cannot be taken as it is configured.
    #[error("{0}")]
    Keytab(String),
    /// A listener of the broker cannot be had.
    #[error(transparent)]
    Net(NetError),
    /// An address that a listener needs is another process's.
    #[error("listener {listener}: {address} is in use{}", by(.holder.as_ref()))]
    InUse {
        /// Its name.
        listener: String,
        /// The address.
        address: String,
        /// The process that has the port, by id and name, if the system says.
        holder: Option<(i32, String)>,
    },
    /// A file cannot be read or written.
    #[error("{0}: {1}")]
    Io(PathBuf, #[source] std::io::Error),
    /// The system refuses a thread, a signal handler or a runtime.
    #[error("operating system error: {}{}", .0, limit_hint(.0))]
    System(#[from] std::io::Error),
    /// The bootstrap checkpoint cannot be read.
    #[error("{0}")]
    Bootstrap(String),
    /// The broker could not register in time, or its controller failed for good.
    #[error("{0}")]
    Ended(String),
}

/// A refused thread is only "Resource temporarily unavailable".
fn limit_hint(error: &std::io::Error) -> &'static str {
    match error.kind() {
        std::io::ErrorKind::WouldBlock => ". Raise the limit of processes (ulimit -u, pids.max)",
        _ => "",
    }
}

fn by(holder: Option<&(i32, String)>) -> String {
    match holder {
        Some((pid, name)) => {
            format!(" by process {pid} ({name}): stop that process, or choose another port")
        }
        None => " by a process that this user cannot see, or by an open or recently closed \
                 outgoing connection: find it with `ss -tanp`, or choose a port outside \
                 net.ipv4.ip_local_port_range"
            .to_owned(),
    }
}

impl From<NetError> for NodeError {
    fn from(e: NetError) -> Self {
        match e {
            NetError::Bind { listener, address, source }
                if source.kind() == std::io::ErrorKind::AddrInUse =>
            {
                let port = address.rsplit(':').next().and_then(|port| port.parse().ok());
                let holder = port.and_then(process::listener_on);
                Self::InUse { listener, address, holder }
            }
            other => Self::Net(other),
        }
    }
}

/// The ports, made real.
#[derive(Clone)]
pub(crate) struct World {
    pub(crate) fs: Arc<dyn Fs>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    /// Who signs tokens.
    pub(crate) issuers: Arc<Issuers>,
    /// What listeners show and nodes believe under TLS.
    pub(crate) certificates: Arc<Certificates>,
    /// Exposes this node's parts to monitoring; `None` if there is none.
    pub(crate) subject: Option<Arc<Subject>>,
}

/// The controller half of a node.
pub(crate) struct RunningController {
    pub(crate) quorum: Arc<Quorum>,
    pub(crate) driver: ControllerDriver,
    pub(crate) listeners: Vec<ControllerListener>,
    /// Held for as long as the controller runs.
    pub(crate) registration: ControllerRegistration,
    /// The connections to those listeners that speak Kafka.
    pub(crate) clients: Vec<ListenerHandle>,
}

/// Everything that runs.
pub(crate) struct RunningNode {
    pub(crate) controller: Option<RunningController>,
    pub(crate) observer: Option<Arc<Observer>>,
    /// The place of a broker under Apache Kafka's controllers.
    pub(crate) joined: Option<Joined>,
    pub(crate) broker: Option<RunningBroker>,
    pub(crate) metadata_scrubber: Option<Arc<MetadataScrubber>>,
    /// The metadata directory and the log directories.
    pub(crate) log_dirs: Vec<Arc<LogDir>>,
    /// The metadata directory, unless it also holds partitions.
    pub(crate) metadata_only: Option<Arc<LogDir>>,
}

/// Runs a node until a signal ends it; SIGHUP reopens the log file. `warnings` are said once.
/// Calls `ready` when clients are served.
///
/// # Errors
/// Why it did not start, or ended by itself.
pub(crate) fn run(
    config: ServerConfig,
    warnings: &[Warning],
    agent: Option<Agent>,
    ready: impl FnOnce(),
) -> Result<(), NodeError> {
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    memory::apply(&Plan::of(&config.layers));
    Runtimes::start(&config)?.run(async move {
        let mut world = World {
            certificates: Arc::new(Certificates::open(&config, Arc::new(OsFs))?),
            fs: Arc::new(OsFs),
            clock: Arc::new(OsClock::new()),
            entropy: Arc::new(OsEntropy),
            issuers: Arc::default(),
            subject: None,
        };
        let mut signals = Signals::new()?;
        let config = Arc::new(config);
        say_durability(&config);
        let _watched = watchers::begin(&config, warnings.len(), agent, &mut world).await?;
        let registry = watchers::bind_registry(&config).await?;
        let unapplied = super::apply_driver::hold(&config, &world)?;
        let reading = issuers_driver::start(&config, &world.fs, &world.clock, &world.issuers).await;
        let _reading = reading.map_err(NodeError::Keytab)?;
        if let Some(subject) = &world.subject {
            subject.issuers.get_or_init(|| Arc::clone(&world.issuers));
        }
        let (mut node, dirs) =
            threads::spawning_on(threads::control(), Box::pin(begin(&config, &world))).await?;
        let log_dirs = node.log_dirs.clone();
        let mut incompatible = Box::pin(older_controller(&node, &config));
        let failure = controller_failure(&node);
        let interrupted = tokio::select! {
            biased;
            why = &mut incompatible => Some(Err(NodeError::Ended(why))),
            why = failure => Some(Err(NodeError::Ended(why))),
            started = join(&config, &world, &mut node, dirs) => started.map(|()| None)?,
            // It may wait for a controller that never comes.
            () = signals.again() => Some(Ok(())),
        };
        if let Some(ended) = interrupted {
            drop(incompatible);
            watchers::stopping(&world);
            shutdown::stop(node, &mut signals).await;
            tracing::info!("Shut down before startup completed");
            return ended.and_then(|()| Ok(buffering::check_closed(&log_dirs)?));
        }
        let registry = registry.and_then(|bound| watchers::serve_registry(bound, &node));
        let took = world.clock.now().mono.since(crate::base::Mono(0));
        let image = node.source().map(|source| source.image());
        // A new controller has no metadata before its quorum has a leader.
        if let Some(image) = image.filter(|image| image.features().metadata_version().is_some()) {
            tracing::info!("Metadata format level {}", image.features().format_level());
        }
        tracing::info!(node = %config.node_id, ms = took.as_millis(), "started");
        watchers::started(&world);
        let applying = async {
            super::apply_driver::run(&node, &world, unapplied).await;
            watchers::ready();
            ready();
            std::future::pending().await
        };
        let ended = tokio::select! {
            biased;
            never = applying => never,
            ended = signals.wait(&node) => ended,
            why = incompatible => Err(NodeError::Ended(why)),
        };
        drop(registry);
        watchers::stopping(&world);
        shutdown::stop(node, &mut signals).await;
        tracing::info!("stopped");
        ended.and_then(|()| Ok(buffering::check_closed(&log_dirs)?))
    })
}

/// Returns why `node` must stop if it has started under a controller that is too old.
fn older_controller(
    node: &RunningNode,
    config: &ServerConfig,
) -> impl Future<Output = String> + use<> {
    // In a takeover the controllers are Apache Kafka's.
    let source = node.source().filter(|_| node.joined.is_none());
    let client = source.map(|source| ControllerClient::new(source, timeouts(config)));
    async move {
        match client {
            Some(client) => await_older_controller(client).await,
            None => std::future::pending().await,
        }
    }
}

/// Fewer open files are worth a word.
const FEW_OPEN_FILES: u64 = 4096;

/// The two durability modes are named at boot, so that nobody need guess.
fn say_durability(config: &ServerConfig) {
    if !config.roles.broker {
        return;
    }
    if config.topic_defaults.flush_messages == 1 {
        tracing::info!(
            "durability: writes are flushed to disk before they are acknowledged \
             (flush.messages=1)"
        );
    } else {
        tracing::info!(
            "durability: page cache; acknowledged writes survive a process crash, and a host \
             crash through replication. Set flush.messages=1 to flush before acknowledging"
        );
    }
}

/// Opens the directories and starts what waits for no other node: the controller, or the observer.
pub(super) async fn begin(
    config: &Arc<ServerConfig>,
    world: &World,
) -> Result<(RunningNode, Directories), NodeError> {
    let open_files = limits::raise_open_files();
    if open_files < FEW_OPEN_FILES {
        tracing::warn!(
            "The limit of {open_files} open files (ulimit -n, LimitNOFILE) allows few \
             connections: raise it to 100000 or more"
        );
    }
    let (fs, clock, entropy) = (&world.fs, &*world.clock, &*world.entropy);
    let dirs = identity::open(config, fs, clock, entropy, open_files)?;
    watchers::announce(config, &dirs.cluster_id);
    let log_dirs = dirs.logs.iter().map(|(_, _, dir, _)| dir).chain([&dirs.metadata.1]);
    let log_dirs: Vec<_> = log_dirs.cloned().collect();
    let stall_timeout = Duration::from_millis(config.replica.dir_stall_timeout_ms as u64);
    log_dirs.iter().try_for_each(|dir| dir.start_monitor(stall_timeout))?;
    if let Some((_, _, dir, _)) = dirs.logs.first() {
        buffering::start(config, dir, entropy)?;
    }
    let voters = voters(config, &**fs)?;
    identity::check_metadata_is_there(&dirs, &voters, config)?;
    identity::keep_metadata_private(&**fs, &config.metadata_log_dir);
    let paths: std::collections::BTreeSet<_> = log_dirs.iter().map(|dir| dir.path()).collect();
    paths.into_iter().for_each(identity::close_to_others);
    let controller = match config.roles.controller {
        true => Some(start_controller(config, world, &dirs, voters.clone()).await?),
        false => None,
    };
    let (mut observer, mut joined) = (None, None);
    if controller.is_none() {
        let settings = observer_settings(config, world, &dirs, voters);
        if config.quorum.takeover_join {
            joined = Some(Joined::start(settings, certificates::to_controllers(config, world))?);
        } else {
            observer = Some(Arc::new(Observer::start(settings)?));
        }
    }
    // Directories with partitions are marked once those are loaded.
    let has_partitions = config.roles.broker && config.log_dirs.contains(&config.metadata_log_dir);
    let metadata_only = (!has_partitions).then(|| Arc::clone(&dirs.metadata.1));
    metadata_only.iter().try_for_each(|dir| dir.mark_running())?;
    let mut node = RunningNode {
        metadata_only,
        controller,
        observer,
        joined,
        broker: None,
        metadata_scrubber: None,
        log_dirs,
    };
    if let Some(source) = node.source() {
        let is_shared = config.log_dirs.contains(&config.metadata_log_dir);
        let own_dir = (!is_shared).then(|| Arc::clone(&dirs.metadata.1));
        let settings = broker::scrub_settings(config);
        let interval = settings.enabled.then_some(settings.interval);
        node.metadata_scrubber =
            Some(MetadataScrubber::start(Arc::downgrade(&source), own_dir, interval)?);
    }
    watchers::quorum(world, &node, &dirs);
    if !config.roles.broker {
        // Nothing changes the settings of a controller while it runs.
        let fixed = config.layers.clone();
        tokio::spawn(certificates::follow(world.clone(), Arc::default(), move || fixed.clone()));
    }
    Ok((node, dirs))
}

/// Starts the broker, if this node is one: it joins the cluster, and waits for a controller.
pub(super) async fn join(
    config: &Arc<ServerConfig>,
    world: &World,
    node: &mut RunningNode,
    mut dirs: Directories,
) -> Result<(), NodeError> {
    let metadata = node.source().zip(node.metadata_scrubber.clone());
    let Some((source, scrubber)) = metadata.filter(|_| config.roles.broker) else { return Ok(()) };
    if let Some(joined) = &node.joined {
        joined.admitted().await.map_err(NodeError::Ended)?;
        check_disks(joined, Arc::clone(&world.fs), config).await.map_err(NodeError::Ended)?;
    }
    let transport = node.joined.as_ref().map(Joined::transport);
    let controllers = ControllerClient::with_transport(transport, source, timeouts(config));
    let mut running = broker::start(config, world, &mut dirs, controllers, scrubber).await?;
    running.tasks.spawn(crate::server::hanging::watch(Arc::clone(&running.broker)));
    node.broker = Some(running);
    Ok(())
}

impl RunningNode {
    /// Where this node learns metadata from.
    pub(crate) fn source(&self) -> Option<Arc<dyn MetadataSource>> {
        let of_quorum = self.controller.as_ref().map(|c| Arc::clone(&c.quorum) as _);
        let observed = || self.observer.as_ref().map(|o| Arc::clone(o) as _);
        of_quorum.or_else(observed).or_else(|| self.joined.as_ref().map(Joined::source))
    }
}

pub(crate) fn timeouts(config: &ServerConfig) -> QuorumTimeouts {
    let ms = |n: i32| Duration::from_millis(u64::try_from(n).unwrap_or(0));
    QuorumTimeouts {
        election: ms(config.quorum.election_timeout_ms),
        fetch: ms(config.quorum.fetch_timeout_ms),
        request: ms(config.quorum.request_timeout_ms),
        retry_backoff: ms(config.quorum.retry_backoff_ms),
    }
}

/// The controllers: those of `controller.quorum.voters`, or those that formatting with
/// `--standalone` or `--initial-controllers` wrote down.
fn voters(config: &ServerConfig, fs: &dyn Fs) -> Result<Vec<Voter>, NodeError> {
    if !config.voters.is_empty() {
        let voter = |v: &crate::config::Voter| Voter {
            id: v.id,
            directory_id: Uuid::ZERO,
            host: v.host.clone(),
            port: v.port,
        };
        return Ok(config.voters.iter().map(voter).collect());
    }
    identity::written_voters(fs, &config.metadata_log_dir)
}

fn observer_settings(
    config: &ServerConfig,
    world: &World,
    dirs: &Directories,
    voters: Vec<Voter>,
) -> ObserverSettings {
    ObserverSettings {
        cluster_id: dirs.cluster_id.clone(),
        node_id: config.node_id,
        directory_id: dirs.metadata.0,
        voters,
        bootstrap: bootstrap_servers(config),
        dir: Some(Arc::clone(&dirs.metadata.1)),
        dial: certificates::dial_controllers(config, world),
        timeouts: timeouts(config),
    }
}

fn bootstrap_servers(config: &ServerConfig) -> Vec<Address> {
    let address = |(host, port): &(String, u16)| Address { host: host.clone(), port: *port };
    config.bootstrap_servers.iter().map(address).collect()
}

/// How the voters change, unless they are configured. `port` is where the controller listener was
/// bound.
fn dynamic_voters(config: &ServerConfig, port: u16) -> Option<DynamicVoters> {
    if !config.voters.is_empty() {
        return None;
    }
    let listener = config.advertised_controller_listeners.first()?;
    let host = if listener.host.is_empty() { limits::host_name() } else { listener.host.clone() };
    let advertised = Address { host, port: if listener.port == 0 { port } else { listener.port } };
    Some(DynamicVoters {
        bootstrap: bootstrap_servers(config),
        advertised,
        auto_join: config.quorum.auto_join,
    })
}

async fn start_controller(
    config: &Arc<ServerConfig>,
    world: &World,
    dirs: &Directories,
    voters: Vec<Voter>,
) -> Result<RunningController, NodeError> {
    let controllers = config.voters.iter().map(|v| v.id).collect();
    let bootstrap = identity::bootstrap_records(
        &*world.fs,
        &config.metadata_log_dir,
        config.voters.is_empty(),
    )?;
    let mut bound = Vec::new();
    for listener in config.listeners.iter().filter(|l| l.for_controllers) {
        let at = &listener.endpoint;
        let host = if at.host.is_empty() { "0.0.0.0" } else { at.host.as_str() };
        let opts =
            ListenerConfig { backlog: 1024, ..ListenerConfig::new(&*at.name, host, at.port) };
        bound.push((at.name.clone(), Listener::bind(opts).await?.into_socket()));
    }
    let port = bound.first().and_then(|(_, s)| s.local_addr().ok()).map_or(0, |a| a.port());
    let settings = QuorumSettings {
        cluster_id: dirs.cluster_id.clone(),
        node_id: config.node_id,
        directory_id: dirs.metadata.0,
        voters,
        dynamic: dynamic_voters(config, port),
        listener_name: config.controller_listener_names.first().cloned().unwrap_or_default(),
        timeouts: timeouts(config),
        log: log_policy(config),
        dial: certificates::dial_controllers(config, world),
    };
    let dir = Arc::clone(&dirs.metadata.1);
    let (partitions, clock) = (dirs.partitions(), Arc::clone(&world.clock));
    let quorum = Arc::new(Quorum::start(partitions, settings, dir, clock).await?);
    let first = image_of(Position::START, bootstrap.iter().cloned());
    let first = Arc::new(first.map_err(|e| NodeError::Bootstrap(e.to_string()))?);
    let core = Core::new(core_settings(config, world, dirs, controllers, bootstrap))
        .with_partitions_max(config.cluster.max_partitions)
        .with_policy(policy(config, world))
        .with_fixed_voters(config.layers.get("vltava.quorum.fixed.voters"));
    let (driver, handle) =
        ControllerDriver::start(core, Arc::clone(&quorum), Arc::clone(&world.clock));
    let controller = Arc::new(Controller {
        node_id: config.node_id,
        cluster_id: dirs.cluster_id.as_str().into(),
        settings: Arc::clone(config),
        handle: handle.clone(),
        clock: Arc::clone(&world.clock),
        issuers: Arc::clone(&world.issuers),
    });
    let (mut listeners, mut clients) = (Vec::new(), Vec::new());
    for (name, socket) in bound {
        let routes = service_driver::add_to(quorum.routes(), handle.clone());
        let at = socket.local_addr()?;
        let requests = watchers::requests(world);
        let (kafka, served) =
            sockets::open_controller(config, &name, at, &controller, &*quorum, requests);
        let gate: Arc<dyn Gate> = Arc::new(Members::at(
            &controller,
            Arc::clone(&quorum) as _,
            &name,
            &first,
            dirs.metadata.0,
        ));
        let tls = world.certificates.server(&name);
        listeners.push(serve(socket, tls, Some(gate), routes, kafka)?);
        clients.push(served);
    }
    let client = ControllerClient::new(Arc::clone(&quorum) as _, timeouts(config));
    let mut settings = registration(config, world, port);
    settings.features.extend(registered::features(config, dirs.metadata.0));
    let registration = ControllerRegistration::start(settings, client);
    Ok(RunningController { quorum, driver, listeners, clients, registration })
}

/// What the controller registers with. `port` is where its first listener was bound.
fn registration(config: &ServerConfig, world: &World, port: u16) -> ControllerSettings {
    let endpoint = |e: &crate::config::Endpoint| Endpoint {
        name: e.name.as_str().into(),
        host: if e.host.is_empty() { limits::host_name().into() } else { e.host.as_str().into() },
        port: if e.port == 0 { port } else { e.port },
        security_protocol: e.protocol.code(),
    };
    let supported = features::supported().map(|(n, r)| (n.to_owned(), r));
    let supported = supported.chain(defaults::file_features(&config.layers));
    let release = format!("{}{}", features::RELEASE_PREFIX, crate::version::VERSION);
    ControllerSettings {
        node_id: config.node_id,
        incarnation: world.entropy.uuid(),
        endpoints: config.advertised_controller_listeners.iter().map(endpoint).collect(),
        features: supported.chain([(release, VersionRange { min: 0, max: 0 })]).collect(),
    }
}

fn policy(config: &ServerConfig, world: &World) -> Policy {
    let c = &config.cluster;
    Policy {
        is_auto: c.balancer_mode == "auto",
        throttle: c.balancer_throttle.unsigned_abs(),
        dead_broker_ms: c.balancer_dead_broker_ms,
        undelete_ms: c.undelete_ms,
        is_undelete_default: config.layers.given("vltava.topic.undelete.ms").is_none(),
        trusts_witnesses: witness_driver::is_enabled(config),
        history_id: Some(world.entropy.uuid()),
    }
}

fn log_policy(config: &ServerConfig) -> LogPolicy {
    let q = &config.quorum;
    LogPolicy {
        segment_bytes: u32::try_from(q.segment_bytes).unwrap_or(1 << 30),
        checkpoint_bytes: u64::try_from(q.max_record_bytes_between_snapshots).unwrap_or(1),
        checkpoint_interval: Duration::from_millis(
            u64::try_from(q.max_snapshot_interval_ms).unwrap_or(0),
        ),
        ..LogPolicy::default()
    }
}

fn core_settings(
    config: &Arc<ServerConfig>,
    world: &World,
    dirs: &Directories,
    controllers: Vec<NodeId>,
    bootstrap: Vec<Record>,
) -> CoreSettings {
    let mut seed = [0; 32];
    world.entropy.fill(&mut seed);
    let c = &config.cluster;
    CoreSettings {
        node: config.node_id,
        cluster_id: dirs.cluster_id.as_str().into(),
        controllers,
        session_timeout_ms: i64::from(c.session_timeout_ms),
        rebalance_interval_ms: c
            .auto_leader_rebalance
            .then(|| c.leader_imbalance_check_interval_seconds.saturating_mul(1000)),
        unclean_interval_ms: c.unclean_leader_election_interval_ms,
        token_interval_ms: config.security.token_expiry_check_interval_ms,
        defaults: TopicDefaults {
            num_partitions: c.num_partitions,
            replication_factor: config
                .layers
                .given(defaults::FACTOR)
                .map(|_| i16::try_from(c.default_replication_factor).unwrap_or(i16::MAX)),
            min_insync_replicas: defaults::given(&config.layers, defaults::MIN_ISR),
            unclean_leader_election: c.unclean_leader_election,
        },
        bootstrap,
        schema: Arc::new(Schema { settings: Arc::clone(config) }),
        seed,
    }
}
