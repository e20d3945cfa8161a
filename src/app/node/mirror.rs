//! This broker's part in a mirror (`vltava mirror`), as the settings of all brokers define it: its
//! leaders of copied topics read from the leaders at the source; and if its id is the lowest of those
//! that are alive, it looks after the rest. What is to be done there, `vltava_mirror` knows.

use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

use vltava_mirror::{Copier, Ending, Leaders, Source, SourceError, Watch, state::SOURCE_ID};

use crate::{
    base::Uuid,
    config::mirror::{Mirror, Stage},
    metadata::{
        ConfigResource, Endpoint, Record, brokers::Brokers, image::Position, loader::image_of,
        record::RegisterBroker,
    },
    replica::fetcher::fetch_driver::{FetcherConfig, Fetchers},
    server::Broker,
};

/// From one look at the source to the next, at least.
const PAUSE: Duration = Duration::from_secs(1);
/// So much longer than the look itself it is.
const PAUSE_SHARE: u32 = 20;
/// After so long without a response nobody knows how far behind a copy is.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// From one look at the source to the next after a switch, at least.
const WATCH_PAUSE: Duration = Duration::from_secs(4);
/// What the source's listener is called here.
const LISTENER: &str = "SOURCE";

/// Starts the tasks. `opts` are those of this cluster's own replication.
pub(super) fn start(tasks: &mut JoinSet<()>, broker: &Arc<Broker>, opts: FetcherConfig) {
    tasks.spawn(read(Arc::clone(broker), opts));
    tasks.spawn(look_after(Arc::clone(broker)));
    tasks.spawn(watch_source(Arc::clone(broker)));
}

/// Lets the clusters rest after a look that began at `begun`: one at thousands of topics is work.
async fn rest(begun: Instant) {
    sleep(pause_after(begun)).await;
}

fn pause_after(begun: Instant) -> Duration {
    begun.elapsed().saturating_mul(PAUSE_SHARE).clamp(PAUSE, SILENCE_MAX)
}

/// The cluster's mirror. There is none under Apache Kafka's controllers, which let anybody with
/// AlterConfigs write its keys.
fn mirror(broker: &Broker) -> Option<Mirror> {
    configured(broker, Mirror::of)
}

/// The mirror that has ended, while its source is watched.
fn watched(broker: &Broker) -> Option<Mirror> {
    configured(broker, Mirror::watched)
}

/// The cluster id that the source must have.
fn pinned(broker: &Broker) -> Option<String> {
    broker.image().configs().keys_of(&ConfigResource::all_brokers()).get(SOURCE_ID).cloned()
}

fn configured(
    broker: &Broker,
    read: fn(&BTreeMap<String, String>) -> Option<Mirror>,
) -> Option<Mirror> {
    if broker.controller.transport().is_some() {
        return None;
    }
    read(&broker.image().configs().keys_of(&ConfigResource::all_brokers()))
}

/// Waits until `find` finds a mirror: nodes without one do nothing for it.
async fn begun(broker: &Broker, find: fn(&Broker) -> Option<Mirror>) -> Mirror {
    let mut published = broker.published.subscribe();
    loop {
        published.mark_unchanged();
        if let Some(mirror) = find(broker) {
            return mirror;
        }
        if published.changed().await.is_err() {
            pending::<()>().await;
        }
    }
}

/// What reads from one source.
struct Reader {
    mirror: Mirror,
    source: Source,
    fetchers: Fetchers,
    /// When the source last said who leads what.
    last_contact: Instant,
    /// This side has no epoch that counts there.
    _epoch: watch::Sender<i64>,
}

impl Reader {
    fn new(broker: &Broker, opts: &FetcherConfig, mirror: Mirror) -> Result<Self, String> {
        let source = Source::open(&mirror)?;
        let opts = FetcherConfig {
            listener: LISTENER.to_owned(),
            credentials: source.credentials().clone(),
            from_source: true,
            ..opts.clone()
        };
        let (kept, epoch) = watch::channel(0);
        let fetchers = Fetchers::new(Arc::clone(&broker.replicas), opts, epoch, Arc::default());
        Ok(Self { mirror, source, fetchers, last_contact: Instant::now(), _epoch: kept })
    }

    /// Queries the leaders, and has the leaders here follow those.
    async fn follow(&mut self, broker: &Broker) -> Result<(), SourceError> {
        let pinned = pinned(broker);
        let reported = self.source.leaders(pinned.as_deref()).await;
        let (leaders, result) = match reported {
            Ok(leaders) => {
                self.last_contact = Instant::now();
                (leaders, Ok(()))
            }
            Err(e @ SourceError::Failed(_)) if self.last_contact.elapsed() < SILENCE_MAX => {
                return Err(e);
            }
            Err(e) => (Leaders::default(), Err(e)),
        };
        let changes = broker.replicas.mirror(&leaders.partitions);
        self.fetchers.update(changes, &registered(leaders));
        result
    }
}

/// The source's brokers as fetchers know brokers.
fn registered(leaders: Leaders) -> Brokers {
    let record = |(id, host, port): (_, String, _)| {
        let name = LISTENER.into();
        Record::RegisterBroker(RegisterBroker {
            id,
            incarnation: Uuid::ZERO,
            epoch: Some(0),
            endpoints: vec![Endpoint { name, host: host.into(), port, security_protocol: 0 }],
            features: Vec::new(),
            rack: None,
            log_dirs: Vec::new(),
            fenced: false,
            in_controlled_shutdown: false,
            cordoned_dirs: None,
        })
    };
    let image = image_of(Position::START, leaders.brokers.into_iter().map(record));
    image.map(|image| image.brokers().clone()).unwrap_or_default()
}

/// Has this broker's leaders of copied topics read what is new at the source.
async fn read(broker: Arc<Broker>, opts: FetcherConfig) {
    let mut reader: Option<Reader> = None;
    loop {
        let looked = Instant::now();
        let partitions = || broker.image().topics().partition_count();
        let known = partitions();
        let Some(mirror) = mirror(&broker).filter(|m| m.stage != Stage::Ending) else {
            if let Some(reader) = reader.take() {
                broker.replicas.mirror(&BTreeMap::new());
                reader.fetchers.stop().await;
            }
            begun(&broker, mirror).await;
            sleep(PAUSE).await;
            continue;
        };
        let is_same =
            |r: &Reader| (&r.mirror.source, &r.mirror.client) == (&mirror.source, &mirror.client);
        if !reader.as_ref().is_some_and(is_same) {
            // Whoever read there before does so no more.
            broker.replicas.mirror(&BTreeMap::new());
            reader = match Reader::new(&broker, &opts, mirror) {
                Ok(reader) => Some(reader),
                Err(e) => {
                    tracing::error!("Failed to create a client for the mirror's source: {e}");
                    None
                }
            };
        }
        if let Some(reader) = &mut reader
            && let Err(e) = reader.follow(&broker).await
        {
            let state = match e {
                SourceError::Replaced(_) => "is not read",
                SourceError::Failed(_) => "is not responding",
            };
            tracing::warn!("The mirror's source {} {state}: {e}", reader.mirror.source);
        }

        // A new partition gets no records before the next look, so it ends a long pause.
        let end = Instant::now() + pause_after(looked);
        sleep(PAUSE).await;
        while Instant::now() < end && partitions() == known {
            sleep_until(end.min(Instant::now() + PAUSE)).await;
        }
    }
}

/// Whether this broker looks after topics, settings and groups.
fn is_first(broker: &Broker) -> bool {
    broker.image().brokers().iter().find(|b| b.is_active()).is_some_and(|b| b.id == broker.node_id)
}

fn own_address(broker: &Broker) -> Result<String, String> {
    let image = broker.image();
    let at = image.brokers().get(broker.node_id);
    let at = at.and_then(|b| b.endpoint(&broker.settings.inter_broker_listener));
    let at = at.ok_or("this broker is not registered")?;
    let is_ipv6 = at.host.contains(':');
    let host = if is_ipv6 { format!("[{}]", at.host) } else { at.host.to_string() };
    Ok(format!("{host}:{}", at.port))
}

/// What is done for the mirror as a whole.
enum MirrorTasks {
    Copying(Box<Copier>),
    Ending(Box<Ending>),
}

impl MirrorTasks {
    fn new(broker: &Broker, mirror: &Mirror) -> Result<Self, String> {
        let (servers, credentials) = (own_address(broker)?, broker.credentials.clone());
        match mirror.stage {
            Stage::Ending => {
                Ending::new(servers, credentials).map(|ending| Self::Ending(Box::new(ending)))
            }
            _ => Copier::new(mirror, servers, credentials)
                .map(|copier| Self::Copying(Box::new(copier))),
        }
    }

    /// Does what is due, and gives what people should know.
    async fn round(&mut self, broker: &Broker, stage: Stage) -> Result<Vec<String>, String> {
        match self {
            Self::Copying(copier) => {
                copier.pin(pinned(broker));
                copier.round(stage == Stage::Promoting).await
            }
            Self::Ending(ending) => ending.round().await.map(|()| Vec::new()),
        }
    }
}

/// Looks after all but the records, if that is for this broker to do.
async fn look_after(broker: Arc<Broker>) {
    let mut mirror_tasks: Option<(Mirror, MirrorTasks)> = None;
    loop {
        if mirror(&broker).is_none() {
            mirror_tasks = None;
        }
        let mirror = begun(&broker, mirror).await;
        let (stage, looked) = (mirror.stage, Instant::now());
        let is_ending = |m: &Mirror| m.stage == Stage::Ending;
        let same = |known: &Mirror| {
            is_ending(known) == is_ending(&mirror) && Mirror { stage, ..known.clone() } == mirror
        };
        let previous = mirror_tasks.take_if(|(known, _)| !same(known) || !is_first(&broker));
        let reported = match &mut mirror_tasks {
            Some((_, mirror_tasks)) => mirror_tasks.round(&broker, stage).await,
            None if !is_first(&broker) => Ok(Vec::new()),
            None => MirrorTasks::new(&broker, &mirror).map(|mut new| {
                if let (MirrorTasks::Ending(ending), Some((_, MirrorTasks::Copying(copier)))) =
                    (&mut new, &previous)
                {
                    ending.succeed(copier);
                }
                mirror_tasks = Some((mirror, new));
                Vec::new()
            }),
        };
        match reported {
            Ok(notes) => notes.iter().for_each(|note| tracing::warn!("mirror: {note}")),
            Err(e) => tracing::warn!("Failed to synchronize the mirror, retrying: {e}"),
        }
        match (stage, &mut mirror_tasks) {
            (Stage::Copying, Some((_, MirrorTasks::Copying(copier)))) => {
                rest_watching(&broker, copier, looked).await;
            }
            (Stage::Copying, _) => rest(looked).await,
            // Somebody waits.
            (Stage::Promoting | Stage::Ending, _) => sleep(PAUSE).await,
        }
    }
}

/// As [`rest`], but it notices a source that becomes degraded, and ends for a promotion.
async fn rest_watching(broker: &Broker, copier: &mut Copier, begun: Instant) {
    let end = Instant::now() + pause_after(begun);
    let mut pause = PAUSE;
    loop {
        sleep_until(end.min(Instant::now() + pause)).await;
        let is_copying = mirror(broker).is_some_and(|mirror| mirror.stage == Stage::Copying);
        if Instant::now() >= end || !is_copying || !is_first(broker) {
            return;
        }

        let checked = Instant::now();
        if let Err(e) = copier.check_source().await {
            tracing::debug!("Failed to check the mirror's source: {e}");
        }
        pause = pause_after(checked);
    }
}

/// Watches the source after a switch, if that is for this broker to do.
async fn watch_source(broker: Arc<Broker>) {
    loop {
        let mirror = begun(&broker, watched).await;
        let mut watch =
            own_address(&broker).and_then(|at| Watch::new(&mirror, at, broker.credentials.clone()));
        while is_first(&broker) && watched(&broker).as_ref() == Some(&mirror) {
            let (Ok(watch), looked) = (&mut watch, Instant::now()) else { break };
            watch.pin(pinned(&broker));
            match watch.round().await {
                Ok(notes) => notes.iter().for_each(|note| tracing::warn!("mirror: {note}")),
                Err(e) => {
                    tracing::warn!("mirror: a post-switch task failed, retrying: {e}")
                }
            }
            tokio::join!(rest(looked), sleep(WATCH_PAUSE));
        }
        sleep(PAUSE).await;
    }
}
