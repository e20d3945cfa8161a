//! The broker half of a node: waits for the image, loads the logs, publishes, registers, and opens
//! its listeners once it is unfenced.

use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use arc_swap::ArcSwap;
use tokio::{
    sync::{Notify, mpsc, watch},
    task::{JoinHandle, JoinSet},
};

use crate::{
    base::Uuid,
    config::{ServerConfig, keys::logs::LogsConfig},
    controller::{BrokerLifecycle, BrokerSettings, BrokerState, ControllerClient},
    coordinator::{
        Transactions,
        group::{self, settings::Settings as GroupSettings},
        transaction::settings::TxnSettings,
    },
    log::FlushDriver,
    metadata::{Delta, Endpoint, Image, ResourceType, Update, defaults, features},
    net::{self, Credentials, ListenerHandle},
    node::{
        NodeError,
        boot::World,
        certificates, dirs,
        identity::Directories,
        leader_tasks, loading, mirror,
        offsets_log::{OFFSETS_TOPIC, ReplicaOffsetsLog, TRANSACTIONS_TOPIC},
        publish::{Publisher, watch_stalls},
        selftest, share_broker, sockets, tier_driver,
        txn_broker::LateBroker,
        usage_driver, watchers,
    },
    os::limits,
    quorum::{MetadataSource, Subscription},
    replica::{
        cleaner_driver::{CleanerDriver, CleanerSettings},
        dirs::{moves_driver, space_driver},
        fetcher::{
            fetch_driver::{FetcherConfig, Fetchers},
            frames::FetchSize,
        },
        integrity::{ScrubSettings, Scrubber, ScrubberInit},
        maintenance_driver::{self, Intervals},
        table::{Dir, ReplicaTable},
    },
    sched::memory::Plan,
    security::quota::{Quotas, Window},
    server::{
        Broker, api::creation::Creations, client_metrics::ClientMetrics, context,
        integrity::MetadataScrubber, members::registered, producer_ids::ProducerIds,
        producer_queues::ProducerQueues, txn_verifier::Verifier,
    },
};

/// Threads that sync files, for each log directory.
const SYNC_THREADS: usize = 2;

/// The first image is looked at so often, beside each update.
const FIRST_IMAGE_LOOK: Duration = Duration::from_millis(20);

/// A broker that runs.
pub(crate) struct RunningBroker {
    pub(crate) broker: Arc<Broker>,
    pub(crate) registry: Arc<vltava_registry::Registry>,
    pub(crate) listeners: Vec<ListenerHandle>,
    pub(crate) stop: watch::Sender<bool>,
    /// Ends by itself on `stop`: then nothing is appended by replication any more.
    pub(crate) following: JoinHandle<()>,
    pub(crate) cleaner: Arc<CleanerDriver>,
    pub(crate) tasks: JoinSet<()>,
    /// Why the broker cannot go on.
    pub(crate) fatal: watch::Receiver<Option<String>>,
}

impl RunningBroker {
    /// Waits until the broker must end: it could not register in time, or lost its disks.
    pub(crate) async fn ended(&self) -> String {
        let mut state = self.broker.lifecycle.state();
        let mut fatal = self.fatal.clone();
        let ended = state.wait_for(|s| *s == BrokerState::ShuttingDown);
        tokio::select! {
            _ = ended => "the broker could not register with the controller in time, or was asked \
                          to shut down; see above"
                .to_owned(),
            Ok(why) = fatal.wait_for(Option::is_some) => why.clone().unwrap_or_default(),
        }
    }
}

/// Starts the broker. Returns once its listeners are open.
pub(crate) async fn start(
    config: &Arc<ServerConfig>,
    world: &World,
    dirs: &mut Directories,
    client: ControllerClient,
    metadata_scrubber: Arc<MetadataScrubber>,
) -> Result<RunningBroker, NodeError> {
    // Bound early, so that port 0 is known before it is advertised; accepted from late.
    let bound = sockets::bind(config, &world.certificates).await?;
    watchers::status("Waiting for a majority of the controllers");
    let subscription = first_image(client.source(), config).await?;
    let layers = context::layers(config, config.node_id, &subscription.image);
    certificates::load_dynamic(config, world, layers).await?;
    watchers::status("Loading logs and registering with the controller");
    let tier = tier_driver::of_broker(config, world, &dirs.cluster_id, &subscription.image)?;
    let replicas = load(config, world, dirs, &subscription.image)?;
    tier.into_iter().for_each(|tier| tier_driver::attach(tier, &replicas));
    let log = Arc::new(ReplicaOffsetsLog(Arc::clone(&replicas), OFFSETS_TOPIC));
    let (clock, entropy) = (Arc::clone(&world.clock), Arc::clone(&world.entropy));
    let late = Arc::new(LateBroker::default());
    let (share_states, share_persister) = share_broker::start(config, world, &replicas, &late);
    let (share, streams) = (config.share.clone(), config.streams.clone());
    let settings = GroupSettings {
        keeps_usable_offsets: config.layers.given("offsets.retention.minutes").is_none(),
        ..GroupSettings::new(config.node_id, &config.group, share, streams)
    };
    let groups = group::driver::start(log, clock, entropy, settings, config.group.offsets_codec);
    groups.set_share_persister(share_persister.clone());
    let transactions = start_transactions(config, world, &replicas, &late);
    let share = share_broker::serve(config, world, &replicas, share_persister.clone(), &late);
    groups.hold();
    transactions.hold();
    share_states.hold();
    let (misplaced, found) = mpsc::unbounded_channel();
    let to_assign = misplaced.clone();
    let publisher = Publisher {
        misplaced,
        node_id: config.node_id,
        settings: Arc::clone(config),
        replicas: Arc::clone(&replicas),
        groups: groups.clone(),
        transactions: transactions.clone(),
        share_states: share_states.clone(),
        share: share.clone(),
    };
    let image = Arc::clone(&subscription.image);
    let mut settings = registration(config, world, dirs, &bound);
    settings.features.extend(registered::features(config, dirs.metadata.0));
    settings.features.extend(defaults::file_features(&config.layers));
    let has_bucket = replicas.tiered.tier.get().map(|_| crate::tier::keeper_driver::FEATURE);
    settings.features.extend(has_bucket.map(|range| (features::REMOTE_STORAGE.to_owned(), range)));
    replicas.incarnation_gate.begin(settings.incarnation);
    let following = publisher.publish(&Delta::between(&Image::default(), &image), &image);
    replicas.settled();
    let published = Arc::new(watch::Sender::new(image.position.offset));
    let lifecycle = BrokerLifecycle::start(settings, client.clone(), published.subscribe());
    let (stop, stopping) = watch::channel(false);
    let opts = fetcher_config(config, certificates::between_brokers(config, world), &image);
    let source = Arc::clone(client.source());
    let scrubber = Scrubber::start(ScrubberInit {
        table: Arc::clone(&replicas),
        settings: scrub_settings(config),
        opts: opts.clone(),
        image: Box::new(move || source.image()),
        stop: stopping.clone(),
    })?;
    let broker = Arc::new(Broker {
        node_id: config.node_id,
        cluster_id: dirs.cluster_id.as_str().into(),
        settings: Arc::clone(config),
        certificates: Arc::clone(&world.certificates),
        credentials: opts.credentials.clone(),
        scrubber,
        metadata_scrubber,
        replicas: Arc::clone(&replicas),
        image: ArcSwap::new(Arc::clone(&image)),
        published,
        lost_leaders: Arc::default(),
        controller: client,
        lifecycle,
        groups,
        transactions,
        share_states,
        share_persister,
        share,
        producer_ids: ProducerIds::default(),
        verifier: Verifier::default(),
        producer_queues: ProducerQueues::default(),
        schemas: Default::default(),
        client_metrics: ClientMetrics::default(),
        creations: Creations::default(),
        issuers: Arc::clone(&world.issuers),
        quotas: Arc::new(client_quotas(config)),
        connections: Arc::default(),
        config_rejections: AtomicU64::new(0),
        clock: Arc::clone(&world.clock),
        entropy: Arc::clone(&world.entropy),
    });
    late.is(&broker);
    let registry = super::registry_driver::start(&broker, dirs.copied_ms);
    if let Some(subject) = &world.subject {
        // As with the replicas.
        let _ = subject.registry.set(Arc::clone(&registry));
        let _ = subject.broker.set(Arc::clone(&broker));
    }
    let mut tasks = JoinSet::new();
    let (failing, fatal) = watch::channel(None);
    set_quota_windows(config, &replicas);
    reconfigure(&broker, &broker.image());
    tasks.spawn(dirs::watch(Arc::clone(&broker), failing));
    tasks.spawn(dirs::assign(Arc::clone(&broker), found));
    let epoch = broker.lifecycle.watch_epoch();
    let lost = Arc::clone(&broker.lost_leaders);
    mirror::start(&mut tasks, &broker, opts.clone());
    let mut fetchers = Fetchers::new(Arc::clone(&replicas), opts, epoch, lost);
    fetchers.update(following, image.brokers());
    let backup = crate::server::backup::service(&broker, limits::host_name());
    let cleaning = cleaner_settings(&broker, &broker.image());
    let cleaner = Arc::new(CleanerDriver::start(Arc::clone(&replicas), cleaning)?);
    let (reconfigured, own) = (Arc::new(Notify::new()), Arc::clone(&broker));
    let layers = move || context::layers(&own.settings, own.node_id, &own.image());
    tasks.spawn(certificates::follow(world.clone(), Arc::clone(&reconfigured), layers));
    let (recoveries, recovered) = mpsc::unbounded_channel();
    tasks.spawn(watch_stalls(Arc::clone(&broker), recoveries));
    let follower = Follower {
        recovered,
        publisher,
        fetchers,
        broker: Arc::clone(&broker),
        cleaner: Arc::clone(&cleaner),
        reconfigured: Arc::clone(&reconfigured),
    };
    let following = tokio::spawn(follower.run(subscription, stopping.clone()));
    leader_tasks::start(&mut tasks, &broker, &stopping);
    let whose = Arc::clone(&broker);
    let describe = move |topic, partition| {
        let image = whose.image();
        image.topics().partition(topic, partition)?.directory(whose.node_id)
    };
    let (table, describe) = (Arc::clone(&replicas), Arc::new(describe));
    let at_once = match config.logs.alter_dirs_threads {
        // Not set.
        0 => dirs.logs.len(),
        threads => threads,
    };
    moves_driver::start(&mut tasks, table, describe, to_assign, at_once, stopping.clone());
    let own = Arc::clone(&broker);
    space_driver::start(&mut tasks, &replicas, move || own.image(), &stopping);
    maintenance_driver::start(&mut tasks, replicas, intervals(config), stopping);
    serve_when_unfenced(&broker).await?;
    // Coordinators load only after unfencing. Earlier, a restarted broker could act on a leadership
    // of its previous incarnation and append in an old epoch over records that it lost.
    broker.groups.serve();
    broker.transactions.serve();
    broker.share_states.serve();
    let listeners = sockets::open(config, bound, &broker, &watchers::requests(world));
    tasks.spawn(selftest::dial_back(Arc::clone(&broker)));
    tier_driver::start(&mut tasks, &broker, backup);
    tasks.spawn(usage_driver::run(Arc::clone(&broker)));
    tasks.spawn(crate::server::idle_offsets::run(Arc::clone(&broker)));
    leader_tasks::watch_peers(&mut tasks, &broker);
    Ok(RunningBroker { broker, registry, listeners, stop, following, cleaner, tasks, fatal })
}

/// The first image that is worth serving from: one in which the cluster has its features.
/// Fails only if the registration timeout is set: the first node of a cluster may wait for long.
async fn first_image(
    source: &Arc<dyn MetadataSource>,
    config: &ServerConfig,
) -> Result<Subscription, NodeError> {
    const KEY: &str = "initial.broker.registration.timeout.ms";
    let ms = config.cluster.initial_registration_timeout_ms;
    let limit = config.layers.given(KEY).map(|_| Duration::from_millis(ms.unsigned_abs().into()));
    let (mut subscription, began) = (source.subscribe(), tokio::time::Instant::now());
    loop {
        let has_no_leader = source.high_watermark() == i64::MAX;
        if has_no_leader && limit.is_some_and(|limit| began.elapsed() > limit) {
            return Err(NodeError::Ended(format!(
                "no active controller responded within {ms} ms ({KEY}); start a majority of the \
                 controllers, or check their addresses"
            )));
        }
        let caught_up = subscription.image.position.offset + 1 >= source.high_watermark();
        if subscription.image.features().metadata_version().is_some() && caught_up {
            return Ok(subscription);
        }
        // What is committed may become known without an update.
        match tokio::time::timeout(FIRST_IMAGE_LOOK, subscription.updates.recv()).await {
            Ok(Some(update)) => subscription.image = update.image,
            Ok(None) => return Ok(subscription),
            Err(_) => {}
        }
    }
}

fn load(
    config: &ServerConfig,
    world: &World,
    dirs: &mut Directories,
    image: &Image,
) -> Result<Arc<ReplicaTable>, NodeError> {
    let (mut parts, mut states) = (Vec::new(), Vec::new());
    for (path, id, log_dir, state) in &mut dirs.logs {
        parts.push(Dir {
            log_dir: Arc::clone(log_dir),
            id: *id,
            name: path.display().to_string(),
            flusher: Arc::new(FlushDriver::start(SYNC_THREADS)?),
        });
        states.push(std::mem::take(state));
    }
    dirs.previous_epoch = states.iter().filter_map(|s| s.broker_epoch).max();
    if states.iter().any(|s| s.broker_epoch.is_none()) {
        dirs.previous_epoch = None;
    }
    let (clock, entropy) = (Arc::clone(&world.clock), Arc::clone(&world.entropy));
    let slots = config.replica.fetch_session_slots;
    let table = Arc::new(ReplicaTable::new(config.node_id, parts, slots, clock, entropy));
    if let Some(subject) = &world.subject {
        table.count_traffic();
        // A broker starts once.
        let _ = subject.replicas.set(Arc::clone(&table));
    }
    if !dirs::all_opened(config, dirs) {
        table.lacks_a_dir();
    }
    let threads = recovery_threads(config, image);
    let mut settings = Publisher::settings_of(config, config.node_id, image);
    loading::load_all(&table, &states, image, threads, &mut settings);
    Ok(table)
}

/// `num.recovery.threads.per.data.dir`. What it was changed to while the broker ran holds from the
/// next start on, as that is when logs are recovered.
pub(super) fn recovery_threads(config: &ServerConfig, image: &Image) -> usize {
    let layers = context::layers(config, config.node_id, image);
    layers.get::<usize>("num.recovery.threads.per.data.dir").max(1)
}

fn start_transactions(
    config: &ServerConfig,
    world: &World,
    replicas: &Arc<ReplicaTable>,
    broker: &Arc<LateBroker>,
) -> Transactions {
    let mut settings = TxnSettings::new(&config.transaction, &config.net);
    settings.credentials = certificates::between_brokers(config, world);
    settings.takeover_ms = crate::takeover::time_ms(&*world.fs, config);
    let log = Arc::new(ReplicaOffsetsLog(Arc::clone(replicas), TRANSACTIONS_TOPIC));
    Transactions::start(
        log,
        broker.clone(),
        Some(broker.clone()),
        Arc::clone(&world.clock),
        settings,
    )
}

fn registration(
    config: &ServerConfig,
    world: &World,
    dirs: &Directories,
    bound: &sockets::Bound,
) -> BrokerSettings {
    let endpoints = config.advertised_listeners.iter().map(|e| Endpoint {
        name: e.name.as_str().into(),
        host: if e.host.is_empty() { limits::host_name().into() } else { e.host.as_str().into() },
        port: if e.port == 0 { bound.port_of(&e.name).unwrap_or(0) } else { e.port },
        security_protocol: e.protocol.code(),
    });
    let ms = |n: i32| Duration::from_millis(u64::try_from(n).unwrap_or(0));
    let mut log_dirs: Vec<Uuid> = dirs.logs.iter().map(|(_, id, ..)| *id).collect();
    log_dirs.sort_unstable();
    BrokerSettings {
        node_id: config.node_id,
        cluster_id: dirs.cluster_id.clone(),
        incarnation: world.entropy.uuid(),
        endpoints: endpoints.collect(),
        features: features::supported().map(|(n, r)| (n.to_owned(), r)).collect(),
        rack: config.cluster.rack.clone(),
        log_dirs,
        previous_broker_epoch: dirs.previous_epoch.unwrap_or(-1),
        heartbeat_interval: ms(config.cluster.heartbeat_interval_ms),
        registration_timeout: ms(config.cluster.initial_registration_timeout_ms),
    }
}

pub(super) fn scrub_settings(config: &ServerConfig) -> ScrubSettings {
    ScrubSettings {
        enabled: config.logs.scrub,
        interval: Duration::from_millis(config.logs.scrub_interval_ms.unsigned_abs()),
        bytes_per_second_max: config.logs.scrub_max_bytes_per_second.unsigned_abs(),
    }
}

fn intervals(config: &ServerConfig) -> Intervals {
    let ms = |n: i64| Duration::from_millis(u64::try_from(n).unwrap_or(1).max(1));
    let logs = &config.logs;
    Intervals {
        retention: ms(logs.retention_check_interval_ms),
        high_watermarks: ms(config.replica.high_watermark_checkpoint_interval_ms),
        recovery_points: ms(i64::from(logs.flush_offset_checkpoint_interval_ms)),
        log_starts: ms(i64::from(logs.flush_start_offset_checkpoint_interval_ms)),
        producers: ms(i64::from(logs.producer_id_expiration_check_interval_ms)),
    }
}

/// Follows the metadata.
struct Follower {
    /// Log directories that are no longer stalled.
    recovered: mpsc::UnboundedReceiver<usize>,
    publisher: Publisher,
    fetchers: Fetchers,
    broker: Arc<Broker>,
    cleaner: Arc<CleanerDriver>,
    /// Notified when settings of the broker changed, as its certificates may differ then.
    reconfigured: Arc<Notify>,
}

impl Follower {
    /// Publishes every update in order, the image last, until `stop`.
    async fn run(mut self, mut subscription: Subscription, mut stop: watch::Receiver<bool>) {
        loop {
            let update = tokio::select! {
                update = subscription.updates.recv() => update,
                Some(dir) = self.recovered.recv() => {
                    let image = self.broker.image();
                    let following = self.publisher.recover(&self.broker, dir, &image);
                    self.fetchers.update(following, image.brokers());
                    continue;
                }
                _ = stop.wait_for(|s| *s) => None,
            };
            let Some(update) = update else { break };
            let following = self.publisher.publish(&update.delta, &update.image);
            self.fetchers.update(following, update.image.brokers());
            if update.delta.changed_configs().any(|c| c.kind == ResourceType::Broker) {
                self.resize(&update.image);
            }
            self.show(update);
        }
        self.fetchers.stop().await;
    }

    /// Has as many fetchers follow each leader as `num.replica.fetchers` says under `image`.
    fn resize(&mut self, image: &Image) {
        let fetchers = fetchers(&self.broker.settings, image);
        let before = self.fetchers.size();
        if fetchers != before {
            tracing::info!("Changed num.replica.fetchers from {before} to {fetchers}");
            self.fetchers.resize(fetchers, image.brokers());
        }
    }

    /// Lets requests see the image of `update`.
    fn show(&self, update: Update) {
        let broker = &self.broker;
        let offset = update.image.position.offset;
        let other_stops = update
            .delta
            .changed_brokers()
            .filter_map(|(.., new)| new)
            .any(|b| b.in_controlled_shutdown && !b.fenced && b.id != broker.node_id);
        let reconfigured = update.delta.changed_configs().any(|c| c.kind == ResourceType::Broker);
        if reconfigured || update.delta.quotas_changed() {
            reconfigure(broker, &update.image);
        }
        if reconfigured {
            self.cleaner.configure(cleaner_settings(broker, &update.image));
        }
        broker.image.store(update.image);
        if reconfigured {
            self.reconfigured.notify_one();
        }
        broker.published.send_replace(offset);
        if other_stops {
            // It waits until every broker has read that it leads nothing any longer.
            broker.lifecycle.report();
        }
    }
}

fn fetchers(config: &ServerConfig, image: &Image) -> usize {
    let layers = context::layers(config, config.node_id, image);
    layers.get("num.replica.fetchers")
}

fn fetcher_config(config: &ServerConfig, credentials: Credentials, image: &Image) -> FetcherConfig {
    let r = &config.replica;
    let ms = |n: i32| Duration::from_millis(u64::try_from(n).unwrap_or(0));
    FetcherConfig {
        fetchers: fetchers(config, image),
        listener: config.inter_broker_listener.clone(),
        credentials,
        size: FetchSize {
            partition_bytes_max: r.fetch_max_bytes,
            response_bytes_max: r.fetch_response_max_bytes,
            bytes_min: r.fetch_min_bytes,
            wait_ms_max: r.fetch_wait_max_ms,
        },
        backoff: ms(r.fetch_backoff_ms),
        socket_timeout: ms(r.socket_timeout_ms),
        // Kafka's default of 64 KiB would slow fetches from afar: unless a size was configured, the
        // system tunes it.
        receive_buffer_bytes: config
            .layers
            .given("replica.socket.receive.buffer.bytes")
            .and_then(|_| u32::try_from(r.socket_receive_buffer_bytes).ok()),
        from_source: false,
    }
}

/// What compaction may use under `image`.
fn cleaner_settings(broker: &Broker, image: &Image) -> CleanerSettings {
    let layers = context::layers(&broker.settings, broker.node_id, image);
    let logs = LogsConfig::read(|name| layers.value(name));
    CleanerSettings {
        threads: if logs.cleaner { logs.cleaner_threads } else { 0 },
        dedupe_bytes: Plan::of(&layers).compaction,
        load_factor: logs.cleaner_io_buffer_load_factor,
        buffer_bytes: logs.cleaner_io_buffer_bytes,
        bytes_per_second: logs.cleaner_io_max_bytes_per_second,
        backoff: Duration::from_millis(u64::try_from(logs.cleaner_backoff_ms).unwrap_or(0)),
    }
}

fn client_quotas(config: &ServerConfig) -> Quotas {
    let seconds = u64::try_from(config.replica.client_quota_sample_seconds).unwrap_or(1);
    let samples = u32::try_from(config.replica.client_quota_samples).unwrap_or(u32::MAX);
    let window = Window { samples, length: Duration::from_secs(seconds) };

    let given = |key| config.layers.given(key).and_then(|(value, _)| value.trim().parse().ok());
    let mutation_window = Window {
        samples: given("controller.quota.window.num").unwrap_or(samples),
        length: given("controller.quota.window.size.seconds")
            .map_or(window.length, |seconds| Duration::from_secs(seconds.into())),
    };
    Quotas::new(window, mutation_window)
}

fn set_quota_windows(config: &ServerConfig, replicas: &ReplicaTable) {
    let (r, quotas) = (&config.replica, &replicas.quotas);
    let seconds = |n: i32| Duration::from_secs(n.try_into().unwrap_or(1));
    for quota in [&quotas.leader, &quotas.follower] {
        quota.set_window(r.quota_samples, seconds(r.quota_sample_seconds));
    }
    quotas.moves.set_window(r.moves_quota_samples, seconds(r.moves_quota_sample_seconds));
}

/// Has those settings of the broker take effect that change while it runs: `cordoned.log.dirs`, and
/// the limits of connections and of replication.
fn reconfigure(broker: &Broker, image: &Image) {
    let layers = context::layers(&broker.settings, broker.node_id, image);
    net::limits::configure(&broker.connections, &broker.settings, &layers, false);
    broker.connections.set_rates(sockets::address_rates(image));
    tier_driver::reconfigure(&broker.replicas, &layers);
    let rates = ServerConfig::replication_rates(&layers);
    broker.replicas.quotas.leader.set_bound(rates.leader);
    broker.replicas.quotas.follower.set_bound(rates.follower);
    broker.replicas.quotas.moves.set_bound(rates.moves);
    let dirs: Vec<_> = broker.replicas.dirs().iter().map(|d| (d.name.clone(), d.id)).collect();
    let cordoned = dirs::cordoned(&broker.settings, broker.node_id, image, &dirs);
    broker.replicas.set_cordoned(cordoned.clone());
    broker.lifecycle.set_cordoned_dirs(cordoned);
}

/// Notifies the controller that this broker can serve, and waits until it may.
async fn serve_when_unfenced(broker: &Broker) -> Result<(), NodeError> {
    broker.lifecycle.set_ready();
    let mut state = broker.lifecycle.state();
    let reached = state
        .wait_for(|s| matches!(s, BrokerState::Running | BrokerState::ShuttingDown))
        .await
        .map(|s| *s);
    match reached {
        Ok(BrokerState::Running) => {
            seen_unfenced(broker).await;
            Ok(())
        }
        _ => Err(NodeError::Ended(
            "the broker could not register with the controller; see above".to_owned(),
        )),
    }
}

/// Waits until this broker's own image shows it unfenced: a client that learns of no brokers may
/// not retry for long. The controller's reply may be here before the metadata is.
async fn seen_unfenced(broker: &Broker) {
    let mut published = broker.published.subscribe();
    loop {
        if broker.image().brokers().get(broker.node_id).is_some_and(|b| !b.fenced) {
            return;
        }
        if published.changed().await.is_err() {
            return;
        }
    }
}
